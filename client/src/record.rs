//! Producer records.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::batch::{BatchBuilder, Header};
use minikafka_model::{PartitionIndex, WallMs};

/// A record to be sent.
///
/// ```
/// use minikafka_client::Record;
///
/// let record = Record::to("orders").key("customer-7").value("{}").header("trace", "abc");
/// assert_eq!(&*record.topic, "orders");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Record {
    /// The topic. Clone one `Arc<str>` to avoid an allocation per record.
    pub topic: Arc<str>,
    /// The partition, or `None` to let the partitioner choose.
    pub partition: Option<PartitionIndex>,
    /// The key: records of one key go to one partition.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers in order; keys may repeat.
    pub headers: Vec<Header>,
    /// The timestamp, or `None` for the time of `send`.
    pub timestamp: Option<WallMs>,
}

impl Record {
    /// A record for this topic, with no key and no value yet.
    pub fn to(topic: impl Into<Arc<str>>) -> Record {
        Record {
            topic: topic.into(),
            partition: None,
            key: None,
            value: None,
            headers: Vec::new(),
            timestamp: None,
        }
    }

    /// Sets the key.
    pub fn key(mut self, key: impl Into<Bytes>) -> Record {
        self.key = Some(key.into());
        self
    }

    /// Sets the value.
    pub fn value(mut self, value: impl Into<Bytes>) -> Record {
        self.value = Some(value.into());
        self
    }

    /// Sets the partition, overriding the partitioner.
    pub fn partition(mut self, partition: i32) -> Record {
        self.partition = Some(PartitionIndex(partition));
        self
    }

    /// Adds a header.
    pub fn header(mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Record {
        self.headers.push(Header { key: key.into(), value: Some(value.into()) });
        self
    }

    /// Sets the timestamp, in milliseconds since 1970.
    pub fn timestamp(mut self, millis: i64) -> Record {
        self.timestamp = Some(WallMs(millis));
        self
    }

    /// An upper bound on the encoded size in bytes.
    pub(crate) fn size(&self) -> usize {
        BatchBuilder::size_of_record(self.key.as_deref(), self.value.as_deref(), &self.headers)
    }
}
