//! The group coordinator: it divides partitions among the members of a group, and stores their offsets.
//!
//! [`Groups`] holds the groups of one partition of `__consumer_offsets`. It is a synchronous, deterministic
//! state machine, which a [`Shard`](minikafka_coordinator::Shard) runs on the leader of that partition. A
//! request changes the state at once, and writes records from which the next leader can rebuild it. The shard
//! appends them, and holds back the responses that depend on them until they are committed.
//!
//! | Kind of group | Who assigns | Read first |
//! |---|---|---|
//! | Classic | One of the members, after all have rejoined | `classic/rebalance.rs` |
//! | Consumer (KIP-848) | The coordinator, without stopping the members | `consumer/reconcile.rs` |
//! | Share (KIP-932) | The coordinator. Several members may read one partition | [`share`] |
//!
//! # One consumer joins
//!
//! 1. The broker submits a ConsumerGroupHeartbeat as a [`Request`]. `groups.rs` finds the group and starts an
//!    *operation* (`operation.rs`), through which the next steps write records and set the group's timer.
//! 2. `group.rs` creates the group if there is none. If it is a classic one, `migration.rs` converts it.
//! 3. `consumer/heartbeat.rs` checks the sender. `consumer/state.rs` adds it, and raises the group epoch.
//! 4. `consumer/reconcile.rs` gets a target assignment for that epoch from `consumer/assignor.rs`, and gives
//!    the member those of its partitions that nobody holds. The others follow in later heartbeats, after
//!    their owners have revoked them.
//! 5. The shard sends the [`Response`] once the high watermark has passed the records of these steps.
//!
//! The member then fetches and commits offsets through `offset_requests.rs`. If it falls silent, the group's
//! timer removes it. If the broker fails, the next leader replays the partition into a [`Loader`]
//! (`loader.rs`), and the member goes on with the same epoch and partitions.
//!
//! # Layers
//!
//! From the top:
//!
//! 1. `groups`, `loader`: route requests and timers, and load the log.
//! 2. `group`, `migration`, `offset_requests`, `incidents`, `progress`: what applies to all kinds of group.
//! 3. `classic`, `consumer`, `share`, `offsets`: the three group protocols and the offset table.
//! 4. `operation`, `pending`, `record`, `session`, `commit_history`, `config`, `limits`, `message`: shared
//!    types.
//!
//! # Conventions
//!
//! Kafka defines the group protocols in terms of their messages and error codes, so this crate uses the wire
//! types directly. Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can
//! be skipped. The invariants are listed in `docs/internals/invariants.md`.

mod classic;
mod commit_history;
mod config;
mod consumer;
mod group;
mod groups;
mod incidents;
mod limits;
mod loader;
mod message;
mod migration;
mod offset_requests;
mod offsets;
mod operation;
mod pending;
mod progress;
mod record;
mod session;
pub mod share;

pub use config::{Assignor, GroupConfig};
pub use consumer::compile_regex;
pub use groups::Groups;
pub use loader::{Loader, ReplayError};
pub use message::{Body, Caller, GroupEvent, Request, Response};
