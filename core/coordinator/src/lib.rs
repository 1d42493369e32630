//! Runs a [`StateMachine`] on one partition of a replicated internal topic.
//!
//! The group coordinator and the transaction coordinator are such state machines. This crate has what both
//! need, as Kafka's `CoordinatorRuntime` does: loading, batching, and waiting for replication. The
//! coordinator of one partition is a [`Shard`]. Read `shard.rs` first.
//!
//! The crate is synchronous and deterministic. The runtime passes in the time, the metadata and a
//! [`PartitionLog`], and sends or logs the [`Output`]s.
//!
//! # One offset commit
//!
//! 1. [`Shard::submit`] (`shard.rs`) passes the request to [`StateMachine::handle`] (`machine.rs`).
//! 2. The state machine changes its state at once, writes a record to its [`Context`] (`context.rs`), and
//!    returns [`Outcome::AfterCommit`].
//! 3. `batches.rs` adds the record to a batch that many operations share. The response waits in `held.rs`.
//! 4. The next [`Shard::poll`] appends that batch to the leader's log, through [`Append::to`] (`log.rs`).
//! 5. The followers fetch it. A later poll finds the high watermark past the record, and releases the
//!    response as [`Output::Respond`].
//!
//! # When something fails
//!
//! | Failure | The shard | Its waiting requests |
//! |---|---|---|
//! | The leadership ends | Drops its state. The next leader replays the log | NOT_COORDINATOR |
//! | An append fails | Rolls back by loading the log again, after a backoff | NOT_COORDINATOR |
//! | The high watermark stops | Keeps its state | Held responses time out with COORDINATOR_NOT_AVAILABLE |
//!
//! In each case, the records of a failed request may still commit.
//!
//! Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped.

mod batches;
mod context;
mod held;
mod log;
mod machine;
mod seeded;
mod shard;

pub use context::{Context, Outcome};
pub use log::{Append, Content, LeaderLog, PartitionLog, ShardError, read_step};
pub use machine::StateMachine;
pub use seeded::SeededBug;
pub use shard::{Output, Shard, ShardConfig};
