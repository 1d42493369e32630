//! Deletes records at a partition's leader.

use minikafka_model::{Offset, PartitionIndex};
use minikafka_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use super::handle::{Admin, millis};
use super::offsets::{left_out, partition_result};
use crate::connection::Lane;
use crate::error::Error;

impl Admin {
    /// Deletes the records below `before`, and returns the lowest log start offset of the live replicas.
    ///
    /// # Errors
    /// The partition has no leader, or the request times out or is rejected. It is safe to repeat.
    pub async fn delete_records(&self, topic: &str, partition: i32, before: Offset) -> Result<Offset, Error> {
        let place = (topic.to_owned(), PartitionIndex(partition));
        let config = &self.shared.config;
        let limit = config.default_api_timeout.min(config.request_timeout);
        let partitions = vec![DeleteRecordsPartition { partition_index: partition, offset: before.0 }];
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: topic.to_owned(), partitions }],
            timeout_ms: millis(limit),
        };
        let attempt = async {
            let (leader, _) = self.shared.leader(topic, place.1, limit).await?;
            let connection = self.shared.broker(leader.id, Lane::Control).await?;
            let response = connection.call(&request, config.request_timeout).await?;
            let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let found = found.ok_or_else(|| left_out(&place, leader.id))?;
            partition_result(&place, found.error_code, Offset(found.low_watermark))
        };
        attempt.await.inspect_err(|error| {
            if error.refreshes_metadata() {
                self.shared.metadata_cache.refresh();
            }
        })
    }
}
