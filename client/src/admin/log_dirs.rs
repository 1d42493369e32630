//! The log directories of a broker and the replicas in them.

use minikafka_model::{BrokerId, PartitionIndex};
use minikafka_wire::describe_log_dirs::{DescribeLogDirsRequest, LogDirResult};

use super::handle::{Admin, RetryPolicy};
use crate::connection::Lane;
use crate::error::{BrokerError, Error};

/// One log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDir {
    /// Its path on the broker.
    pub path: String,
    /// Why the directory cannot be used, if it cannot.
    pub error: Option<BrokerError>,
    /// The replicas in it.
    pub replicas: Vec<LogDirReplica>,
    /// The size of the volume in bytes, if reported.
    pub total_bytes: Option<i64>,
    /// Bytes free on its volume.
    pub usable_bytes: Option<i64>,
}

/// One replica in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogDirReplica {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: PartitionIndex,
    /// The total size of the segments in bytes.
    pub size: i64,
    /// How far its log end is behind the high watermark.
    pub offset_lag: i64,
    /// Whether this is a future replica that is being moved into the directory.
    pub is_future: bool,
}

impl LogDir {
    fn from_wire(found: LogDirResult) -> LogDir {
        let known = |bytes: i64| (bytes >= 0).then_some(bytes);
        let replicas = found.topics.into_iter().flat_map(|topic| {
            let name = topic.name;
            topic.partitions.into_iter().map(move |replica| LogDirReplica {
                topic: name.clone(),
                partition: PartitionIndex(replica.partition_index),
                size: replica.partition_size,
                offset_lag: replica.offset_lag,
                is_future: replica.is_future_key,
            })
        });
        LogDir {
            path: found.log_dir,
            error: BrokerError::from_wire(found.error_code, None),
            replicas: replicas.collect(),
            total_bytes: known(found.total_bytes),
            usable_bytes: known(found.usable_bytes),
        }
    }
}

impl Admin {
    /// Returns the log directories of a broker.
    ///
    /// # Errors
    /// The broker is unreachable, times out or rejects the request.
    pub async fn describe_log_dirs(&self, broker: BrokerId) -> Result<Vec<LogDir>, Error> {
        let shared = self.shared.clone();
        self.any_broker("describing log directories", RetryPolicy::ReadOnly, |_, left| {
            let shared = shared.clone();
            async move {
                let connection = shared.find_broker(broker, Lane::Control).await?;
                let response = connection.call(&DescribeLogDirsRequest { topics: None }, left).await?;
                BrokerError::check(response.error_code, None)
                    .map_err(|error| Error::broker(format!("broker {broker}"), error))?;
                Ok(response.results.into_iter().map(LogDir::from_wire).collect())
            }
        })
        .await
    }
}
