//! The share consumer (KIP-932): members share partitions, and acknowledge each record.

mod consumer;
mod heartbeat;
mod session;

pub use consumer::{ShareConsumer, ShareConsumerBuilder};
pub use session::{AcknowledgeType, ShareRecord};
