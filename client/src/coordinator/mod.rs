//! Requests to a group coordinator, shared by the group consumer and the admin client.

mod link;
mod offsets;
mod partitions;

pub(crate) use link::Coordinator;
pub use offsets::CommittedOffset;
pub(crate) use offsets::{Identity, Offsets};
pub use partitions::TopicPartition;
pub(crate) use partitions::{Partitions, by_topic, decode_assignment, flatten, from_protocol, to_protocol};
