//! Requests to group and transaction coordinators, shared by consumers, producers and the admin client.

mod link;
mod offsets;
mod partitions;
mod revocations;
mod transactions;

pub(crate) use link::Coordinator;
pub use offsets::CommittedOffset;
pub(crate) use offsets::{Identity, Offsets};
pub use partitions::TopicPartition;
pub(crate) use partitions::{Partitions, by_topic, decode_assignment, flatten, from_protocol, to_protocol};
pub(crate) use revocations::Revocations;
pub use transactions::GroupMetadata;
pub(crate) use transactions::{Session, TransactionProtocol};
