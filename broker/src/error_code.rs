//! Maps replica results to Kafka error codes. The matches have no wildcard arm, so a new result does not
//! compile until it has a code.

use minikafka_model::ErrorCode;
use minikafka_model::batch::BatchRefusal;
use minikafka_replication::{
    Deletion, EpochEndResult, ListOffsetsResult, NotServed, ProduceDone, ProduceRefusal,
};

/// A result that has a Kafka error code.
pub(crate) trait HasErrorCode {
    fn code(&self) -> ErrorCode;
}

impl HasErrorCode for NotServed {
    fn code(&self) -> ErrorCode {
        match self {
            NotServed::NotLeader => ErrorCode::NotLeaderOrFollower,
            NotServed::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            NotServed::UnknownEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            NotServed::Offline => ErrorCode::KafkaStorageError,
        }
    }
}

impl HasErrorCode for BatchRefusal {
    fn code(&self) -> ErrorCode {
        BatchRefusal::code(self)
    }
}

impl HasErrorCode for ProduceRefusal {
    fn code(&self) -> ErrorCode {
        match self {
            ProduceRefusal::NotServed(refused) => HasErrorCode::code(refused),
            ProduceRefusal::NotEnoughReplicas(_) => ErrorCode::NotEnoughReplicas,
            ProduceRefusal::Batch(refusal) => HasErrorCode::code(refusal),
            ProduceRefusal::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            ProduceRefusal::NotWritten { .. } => ErrorCode::KafkaStorageError,
            ProduceRefusal::Producer { refusal, .. } => refusal.code(),
        }
    }
}

impl HasErrorCode for ProduceDone {
    fn code(&self) -> ErrorCode {
        match self {
            ProduceDone::Committed(_) => ErrorCode::None,
            ProduceDone::TimedOut(_) | ProduceDone::ExpiredEarly(_) => ErrorCode::RequestTimedOut,
            ProduceDone::LeadershipLost(_) => ErrorCode::NotLeaderOrFollower,
            ProduceDone::TooFewAfterAppend(_) => ErrorCode::NotEnoughReplicasAfterAppend,
            ProduceDone::Offline(_) => ErrorCode::KafkaStorageError,
            ProduceDone::Deleted(_) => ErrorCode::UnknownTopicOrPartition,
        }
    }
}

impl HasErrorCode for ListOffsetsResult {
    fn code(&self) -> ErrorCode {
        match self {
            ListOffsetsResult::At { .. } | ListOffsetsResult::NotFound | ListOffsetsResult::Lookup(_) => {
                ErrorCode::None
            }
            ListOffsetsResult::NotAvailable => ErrorCode::OffsetNotAvailable,
            ListOffsetsResult::Refused(refused) => HasErrorCode::code(refused),
        }
    }
}

impl HasErrorCode for Deletion {
    fn code(&self) -> ErrorCode {
        match self {
            Deletion::Begun(_) => ErrorCode::None,
            Deletion::OutOfRange => ErrorCode::OffsetOutOfRange,
            Deletion::Compacted => ErrorCode::PolicyViolation,
            Deletion::Refused(refused) => refused.code(),
        }
    }
}

impl HasErrorCode for EpochEndResult {
    fn code(&self) -> ErrorCode {
        match self {
            EpochEndResult::Found(_) | EpochEndResult::Unknown => ErrorCode::None,
            EpochEndResult::Refused(refused) => HasErrorCode::code(refused),
        }
    }
}
