//! The share consumer (KIP-932): members share partitions, and acknowledge each record.
//!
//! # One record
//!
//! 1. `heartbeat.rs` joins the group in the background, and publishes the assigned partitions.
//! 2. [`ShareConsumer::poll`] (`consumer.rs`) starts a ShareFetch at each of their leaders, and waits for a
//!    response in `fetches.rs`. The broker has locked that response's records for this member.
//! 3. `session.rs` decodes the records, and marks each as not yet acknowledged.
//! 4. The application may accept, release or reject a record with [`ShareConsumer::acknowledge`].
//! 5. The next poll or commit sends the acknowledgements, and accepts the records that have none.

mod consumer;
mod fetches;
mod heartbeat;
mod session;

pub use consumer::{ShareConsumer, ShareConsumerBuilder};
pub use session::{AcknowledgeType, ShareRecord};
