//! The group consumer. It wraps a plain consumer, whose partitions the group assigns, and commits its
//! offsets.
//!
//! Two tasks run beside that consumer's fetcher. The *membership* task talks to the coordinator, and decides
//! which partitions are owned. The *rebalancer* applies those decisions, for which it must wait for the
//! application. Because they are separate, heartbeats continue during slow processing.
//!
//! ```text
//! coordinator ◄──► membership ── Assign, Retain ──► rebalancer ── closes, opens ──► gate ◄── application
//! ```
//!
//! # One partition, from assignment to revocation
//!
//! 1. `consumer.rs` checks the settings and starts the tasks. `subscription.rs` resolves the topics.
//! 2. `membership.rs` joins through `classic.rs` or `consumer_protocol.rs` (KIP-848). The leader of a classic
//!    group also runs `assignor.rs`.
//! 3. `rebalancer.rs` fetches the partition's committed offset, assigns it and runs the callback.
//! 4. Each record passes `gate.rs`, which counts it as processed when the application polls again.
//! 5. `commit.rs` commits the processed offsets, periodically or when the application calls it.
//! 6. The group moves the partition. The rebalancer closes the gate, waits for the current record, runs the
//!    callback, commits and removes the partition. Only then does the membership task report it as given up.
//!
//! # The other files
//!
//! | File | Job |
//! |---|---|
//! | `handle.rs` | [`Group`], the state that the application and both tasks share |
//! | `session.rs` | Makes time for heartbeats if processing blocks the runtime, and notices an expiry |
//! | `offset_store.rs` | Lets the application say when a record is processed, in place of step 4 |
//! | `partition_streams.rs` | Gives each partition its own stream |
//! | `workers.rs` | Tracks the record in progress on each partition's stream, in place of the gate |
//! | `resets.rs` | Keeps `auto.offset.reset=latest` from skipping records after a rebalance |

mod assignor;
mod classic;
mod commit;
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
