//! Request outcomes, one enum per operation. The handlers map them to Kafka error codes and gRPC statuses.

use std::fmt;

use minikafka_model::batch::BatchRefusal;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};

use minikafka_storage::ProducerRefusal;
use serde::Serialize;

use crate::reason::{LaggingReplica, LaggingReplicas};

/// Why a replica cannot serve a request: its role, its leader epoch (KIP-320) or the state of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotServed {
    /// NOT_LEADER_OR_FOLLOWER (6).
    NotLeader,
    /// FENCED_LEADER_EPOCH (74): the request's epoch is older than ours.
    FencedEpoch {
        /// This replica's leader epoch.
        ours: LeaderEpoch,
    },
    /// UNKNOWN_LEADER_EPOCH (75): the request's epoch is newer, or its sender is not yet a known replica.
    UnknownEpoch {
        /// This replica's leader epoch.
        ours: LeaderEpoch,
    },
    /// KAFKA_STORAGE_ERROR (56): the log is offline, or is damaged or may lack committed records.
    Offline,
}

impl NotServed {
    /// The Kafka error code for the response.
    pub const fn code(self) -> ErrorCode {
        match self {
            NotServed::NotLeader => ErrorCode::NotLeaderOrFollower,
            NotServed::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            NotServed::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            NotServed::Offline => ErrorCode::KafkaStorageError,
        }
    }
}

impl fmt::Display for NotServed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotServed::NotLeader => f.write_str("this broker does not lead the partition"),
            NotServed::FencedEpoch { ours } => {
                write!(f, "the request's leader epoch is older than the current epoch {ours}")
            }
            NotServed::UnknownEpoch { ours } => {
                write!(f, "the request's leader epoch is newer than the current epoch {ours}")
            }
            NotServed::Offline => f.write_str("the replica's log is offline"),
        }
    }
}

/// How long a producer waits (`acks`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acks {
    /// 0: no response is sent.
    None,
    /// 1: the response is sent when the leader has the batch.
    Leader,
    /// -1: the response is sent when every in-sync replica has the batch.
    All,
}

/// The position of an accepted batch in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// Offset of its first record.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The assigned timestamp, with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<WallMs>,
    /// The log start offset at that moment.
    pub log_start_offset: Offset,
    /// Whether the batch repeats an earlier producer id, epoch and sequence range, and was not appended
    /// again.
    pub duplicate: bool,
}

/// The immediate result of a produce request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Produced {
    /// The write is complete; respond now.
    Done(Written),
    /// Appended and waiting for the high watermark or a sync. [`Effect::Produced`](crate::Effect::Produced)
    /// completes it.
    Waiting(Written),
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND (20): the batch is committed already, but on fewer in-sync replicas
    /// than its producer requires.
    TooFewCopies(Written),
    /// Nothing was written.
    Refused(ProduceRefusal),
}

/// Why a batch was not appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProduceRefusal {
    /// NOT_LEADER_OR_FOLLOWER (6), or KAFKA_STORAGE_ERROR (56) if the log is offline or read-only.
    NotServed(NotServed),
    /// NOT_ENOUGH_REPLICAS (19).
    NotEnoughReplicas(TooFewReplicas),
    /// The batch failed validation, which runs before the lock is taken.
    Batch(BatchRefusal),
    /// RECORD_LIST_TOO_LARGE (18): the batch exceeds the segment size.
    LargerThanSegment {
        /// The batch size in bytes.
        size: usize,
        /// `segment.bytes`.
        limit: usize,
    },
    /// KAFKA_STORAGE_ERROR (56): a resource such as disk space ran out. The log is unchanged.
    NotWritten {
        /// The storage error message.
        why: String,
    },
    /// INVALID_PRODUCER_EPOCH (47) or OUT_OF_ORDER_SEQUENCE_NUMBER (45): the batch does not follow its
    /// producer's previous one.
    Producer {
        /// The idempotence check that failed.
        refusal: ProducerRefusal,
        /// The log start offset for the response.
        log_start_offset: Offset,
    },
}

impl fmt::Display for ProduceRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProduceRefusal::NotServed(refused) => refused.fmt(f),
            ProduceRefusal::NotEnoughReplicas(details) => details.fmt(f),
            ProduceRefusal::Batch(refusal) => refusal.fmt(f),
            ProduceRefusal::LargerThanSegment { size, limit } => {
                write!(f, "a batch of {size} bytes exceeds the segment size (segment.bytes={limit})")
            }
            ProduceRefusal::NotWritten { why } => write!(f, "the batch could not be written: {why}"),
            ProduceRefusal::Producer { refusal, .. } => refusal.fmt(f),
        }
    }
}

/// The details of a NOT_ENOUGH_REPLICAS error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TooFewReplicas {
    /// The committed ISR.
    pub isr: Vec<BrokerId>,
    /// The effective `min.insync.replicas`, or the producer's requirement if that is higher.
    pub needed: usize,
    /// `min.insync.replicas` as configured.
    pub configured: usize,
    /// Whether `needed` is the producer's `require.min.insync.replicas`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub required_by_producer: bool,
    /// The replicas outside the ISR.
    pub missing: Vec<LaggingReplica>,
}

impl fmt::Display for TooFewReplicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: Vec<String> = self.isr.iter().map(ToString::to_string).collect();
        let TooFewReplicas { needed, configured, .. } = self;
        write!(f, "The in-sync replicas are [{}] (ISR size {}), but ", members.join(", "), self.isr.len())?;
        if self.required_by_producer {
            write!(f, "the producer has require.min.insync.replicas={needed}")?;
        } else {
            write!(f, "acks=all requires {needed}")?;
        }
        write!(f, " (min.insync.replicas is {configured}).")?;

        if !self.missing.is_empty() {
            write!(f, " Missing: {}.", LaggingReplicas(&self.missing))?;
        }
        Ok(())
    }
}

/// The outcome of a write that waited for replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProduceDone {
    /// Every in-sync replica has the batch or, with acks=1, the leader has synced it.
    Committed(Written),
    /// REQUEST_TIMED_OUT (7): the batch stays in the log and may still be committed.
    TimedOut(Written),
    /// Not a result yet: a pipelined write reached its provisional deadline, but its real timeout counts from
    /// the response to the request before it. [`crate::Replica::resume_write`] lets it wait again.
    ExpiredEarly(Written),
    /// NOT_LEADER_OR_FOLLOWER (6): another broker leads, or may have led in between.
    LeadershipLost(Written),
    /// NOT_ENOUGH_REPLICAS_AFTER_APPEND (20): the high watermark has passed the batch, but the ISR is now
    /// smaller than the topic or the producer requires.
    TooFewAfterAppend(Written),
    /// KAFKA_STORAGE_ERROR (56): the log failed.
    Offline(Written),
    /// UNKNOWN_TOPIC_OR_PARTITION (3): the partition was deleted.
    Deleted(Written),
}

impl ProduceDone {
    /// The Kafka error code for the response.
    pub const fn code(&self) -> ErrorCode {
        match self {
            ProduceDone::Committed(_) => ErrorCode::None,
            ProduceDone::TimedOut(_) | ProduceDone::ExpiredEarly(_) => ErrorCode::RequestTimedOut,
            ProduceDone::LeadershipLost(_) => ErrorCode::NotLeaderOrFollower,
            ProduceDone::TooFewAfterAppend(_) => ErrorCode::NotEnoughReplicasAfterAppend,
            ProduceDone::Offline(_) => ErrorCode::KafkaStorageError,
            ProduceDone::Deleted(_) => ErrorCode::UnknownTopicOrPartition,
        }
    }

    /// Where the batch was put.
    pub const fn written(&self) -> Written {
        match self {
            ProduceDone::Committed(written)
            | ProduceDone::TimedOut(written)
            | ProduceDone::ExpiredEarly(written)
            | ProduceDone::LeadershipLost(written)
            | ProduceDone::TooFewAfterAppend(written)
            | ProduceDone::Offline(written)
            | ProduceDone::Deleted(written) => *written,
        }
    }
}

impl fmt::Display for ProduceDone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Written { base_offset, last_offset, .. } = self.written();
        write!(f, "offsets {base_offset} to {last_offset} ")?;
        f.write_str(match self {
            ProduceDone::Committed(_) => "are committed",
            ProduceDone::TimedOut(_) | ProduceDone::ExpiredEarly(_) => {
                "were not committed in time, but may be committed later"
            }
            ProduceDone::LeadershipLost(_) => "were not committed before this broker lost its leadership",
            ProduceDone::TooFewAfterAppend(_) => {
                "are committed, but the ISR fell below the required size after the append"
            }
            ProduceDone::Offline(_) => "were not committed before the log failed",
            ProduceDone::Deleted(_) => "were deleted with the partition",
        })
    }
}

/// Where two logs diverge: the largest local epoch not above the requested one, and its end offset (KIP-279).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Divergence {
    pub epoch: LeaderEpoch,
    /// The offset after the last record of `epoch`.
    pub end_offset: Offset,
}

/// The bounds of a log at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

/// Why a write or a marker was rejected. Nothing was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionRefusal {
    /// The replica does not lead, or is offline.
    #[error("{0}")]
    NotServed(NotServed),
    /// The producer's epoch or sequence is wrong.
    #[error(transparent)]
    Producer(ProducerRefusal),
    /// The write was not verified, or its transaction has ended since.
    #[error("the batch is not part of an ongoing transaction")]
    NotOngoing,
    /// The write was verified under an earlier leadership, or too long ago. A retry is verified again.
    #[error("the partition changed while the transaction was being verified; retry the write")]
    GuardExpired,
    /// A producer with an open transaction sent a batch outside it.
    #[error("producer {0} has an open transaction, but its batch is not transactional")]
    NotTransactional(ProducerId),
    /// A version 2 marker arrived after the producer's next transaction had begun, and would end it.
    #[error("the marker is late: producer {0} has begun another transaction in epoch {1}")]
    LateMarker(ProducerId, ProducerEpoch),
    /// A newer coordinator has written a marker for the producer.
    #[error("coordinator epoch {epoch} is older than the current epoch {current}")]
    CoordinatorFenced {
        /// The coordinator epoch of the marker.
        epoch: i32,
        /// The coordinator epoch of the producer's last marker.
        current: i32,
    },
}

impl TransactionRefusal {
    /// The error code.
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::NotServed(refused) => refused.code(),
            Self::Producer(refusal) => refusal.code(),
            Self::NotOngoing | Self::NotTransactional(_) => ErrorCode::InvalidTxnState,
            // Kafka's code for a verification that should be retried.
            Self::GuardExpired => ErrorCode::NotEnoughReplicas,
            Self::LateMarker(..) => ErrorCode::InvalidProducerEpoch,
            Self::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}
