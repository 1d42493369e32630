//! Runs a [`StateMachine`] on one partition of a replicated internal topic.
//!
//! A [`Shard`] replays the log when the local replica becomes the leader, and drops its state when the leader
//! epoch ends. An operation changes the state at once and writes records that describe the change. The
//! records of many operations are appended as one batch, and a response that depends on them is held until
//! the high watermark has passed them. If an append fails, the shard rolls back by loading the log again.

mod batches;
mod context;
mod log;
mod machine;
mod seeded;
mod shard;

pub use context::{Context, Outcome};
pub use log::{Append, Content, LeaderLog, PartitionLog, ShardError, read_step};
pub use machine::StateMachine;
pub use seeded::SeededBug;
pub use shard::{Output, Shard, ShardConfig};
