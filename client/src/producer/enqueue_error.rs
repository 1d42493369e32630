//! The errors with which a producer refuses a record.

use std::time::Duration;

use minikafka_model::{ErrorCode, PartitionIndex};

use crate::error::Error;

/// Why a record could not be queued. Nothing was sent.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum EnqueueError {
    /// The record is larger than `max.request.size` or `buffer.memory`.
    #[error("the record takes up to {size} bytes, more than {key}={limit}")]
    TooLarge {
        /// An upper bound on the record's size in bytes.
        size: usize,
        /// The config key whose limit was exceeded.
        key: &'static str,
        /// The limit in bytes.
        limit: usize,
    },
    /// `buffer.memory` was full for `max.block.ms` (or is full now, for `try_send`).
    #[error("buffer.memory ({limit} bytes) is full of records that are not delivered yet{}", waited(*after))]
    BufferFull {
        /// `buffer.memory`.
        limit: usize,
        /// How long the call waited.
        after: Duration,
    },
    /// The topic's metadata was not available within `max.block.ms`.
    #[error("{error}")]
    Metadata {
        /// The topic.
        topic: String,
        /// The cause of the failure.
        error: Error,
    },
    /// `try_send` has no metadata for the topic, or no current `min.insync.replicas`. `send` waits for them.
    #[error("no metadata for topic {topic} yet")]
    NotKnownYet {
        /// The topic.
        topic: String,
    },
    /// The topic has no such partition.
    #[error("topic {topic} has no partition {partition}, only 0 to {}", count - 1)]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The requested partition.
        partition: PartitionIndex,
        /// The number of partitions in the topic.
        count: usize,
    },
    /// The topic's effective min ISR is below `require.min.insync.replicas`.
    #[error(
        "topic {topic} promises {effective} in-sync replica(s) for acks=all \
         (min.insync.replicas={configured}, {replicas} replica(s)), but \
         require.min.insync.replicas={required}; the topic needs at least that minimum and that many replicas"
    )]
    PromiseTooWeak {
        /// The topic.
        topic: String,
        /// The minimum number of replicas that have an acknowledged record.
        effective: u16,
        /// Its `min.insync.replicas`.
        configured: u16,
        /// The replication factor.
        replicas: u16,
        /// The value of `require.min.insync.replicas`.
        required: u16,
    },
    /// The producer was closed, or the runtime in which it was created has shut down.
    #[error("the producer is closed, or its runtime has shut down")]
    Closed,
    /// `transactional.id` is set, but this is a plain producer, which would write outside of any transaction.
    #[error("transactional.id is set, but this producer does not use transactions")]
    NotTransactional,
    /// The custom partitioner panicked, or chose a partition that does not exist.
    #[error("topic {topic}: the custom partitioner {problem}")]
    #[non_exhaustive]
    Partitioner {
        /// The topic.
        topic: String,
        /// What the partitioner did.
        problem: String,
    },
}

/// The end of the `BufferFull` message, which is empty if the call did not wait.
fn waited(after: Duration) -> String {
    if after.is_zero() { String::new() } else { format!(", for {} ms", after.as_millis()) }
}

impl EnqueueError {
    /// Whether sending the record again may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            EnqueueError::BufferFull { .. } | EnqueueError::NotKnownYet { .. } => true,
            EnqueueError::Metadata { error, .. } => error.is_retriable(),
            _ => false,
        }
    }

    /// Whether the record itself is the problem. See [`SendError::is_record_at_fault`](crate::SendError::is_record_at_fault).
    pub fn is_record_at_fault(&self) -> bool {
        matches!(self, EnqueueError::TooLarge { .. })
            || self.kafka_code() == Some(ErrorCode::InvalidTopicException)
    }

    /// Returns the broker's error code, if any.
    pub fn kafka_code(&self) -> Option<ErrorCode> {
        match self {
            EnqueueError::Metadata { error, .. } => error.kafka_code(),
            _ => None,
        }
    }
}
