//! Types shared by all minikafka crates: ids, offsets, epochs, time, error codes, record batches,
//! configuration and metric definitions.

#[macro_use]
mod coded_enum;

pub mod acl;
pub mod batch;
pub mod checksum;
pub mod config;
pub mod encoding;
mod error_code;
pub mod error_text;
mod founding;
pub mod group;
pub mod group_progress;
mod ids;
pub mod metric;
pub mod pattern;
pub mod properties;
mod reason;
pub mod scram;
mod seeded_bug;
mod spare_capacity;
mod steady_clock;
pub mod text;
mod time;
pub mod topic;
mod trace;

pub use error_code::ErrorCode;
pub use founding::{Founding, FoundingMismatch};
pub use ids::{
    BrokerEpoch, BrokerId, ClusterId, ControllerId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset,
    Offset, ParseUuidError, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Term,
    Ticket, TopicId, TopicPartition, Uuid,
};
pub use seeded_bug::SeededBugs;
pub use spare_capacity::{SpareCapacity, reduced_capacity};
pub use steady_clock::{ClockJump, SteadyClock};
pub use time::{ControllerTime, Mono, Now, WallMs};
pub use trace::{ParseTraceIdError, TraceId};
