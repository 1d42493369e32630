//! What a broker reports about the transactions of a partition, as its leader or as their coordinator.

use minikafka_model::{BrokerId, LeaderEpoch, Offset, ProducerId};
use serde::{Deserialize, Serialize};

/// What one broker knows about the transactions of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDiagnostics {
    pub broker: BrokerId,
    /// Set if this broker leads the partition.
    pub leader: Option<StableOffsetDiagnostics>,
    /// The unfinished transactions that it coordinates and that include the partition.
    pub coordinated: Vec<CoordinatedTransaction>,
    /// The number of partitions of `__transaction_state` for which `coordinated` is complete.
    pub listed_shards: usize,
    /// The number of partitions of `__transaction_state`.
    pub total_shards: usize,
}

/// A partition's last stable offset, as its leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StableOffsetDiagnostics {
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// The transaction that keeps the last stable offset below the high watermark.
    pub oldest: Option<LoggedTransaction>,
}

/// A transaction in a leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedTransaction {
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its marker, if that waits for replication.
    pub marker_offset: Option<Offset>,
    /// The time since the producer last wrote to the partition.
    pub idle_ms: i64,
}

/// A transaction as its coordinator sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatedTransaction {
    pub transactional_id: String,
    pub producer_id: ProducerId,
    /// The time until the coordinator aborts it, or `None` once its outcome is decided.
    pub times_out_in_ms: Option<u64>,
}
