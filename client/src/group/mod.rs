//! The group consumer. It wraps a plain consumer and runs two tasks.
//!
//! The membership task speaks the `classic` or the `consumer_protocol` and decides which partitions are
//! owned. The `rebalancer` task applies those decisions: it pauses delivery at the `gate`, commits, runs the
//! callback and changes the consumer's partitions. Heartbeats therefore continue during slow processing.
//! The `session` makes time for them if that processing blocks the runtime.
//!
//! With `partition_streams`, the `workers` do for each partition what the gate does for the single stream.

mod assignor;
mod classic;
mod consumer;
mod consumer_protocol;
mod gate;
mod handle;
mod membership;
mod offset_store;
mod partition_streams;
mod rebalancer;
mod resets;
mod session;
mod subscription;
mod workers;

pub use consumer::{GroupConsumer, GroupConsumerBuilder};
pub(crate) use consumer_protocol::random_id;
pub use handle::Group;
pub use offset_store::OffsetStore;
pub use partition_streams::{PartitionStream, PartitionStreams};
pub use rebalancer::{Rebalance, RebalanceKind};
