//! Consumer groups (KIP-848). A change raises the group epoch, the coordinator computes a target assignment
//! for that epoch, and each member converges on it through its heartbeats without stopping the others.
//!
//! `heartbeat.rs` handles the request. It calls `state.rs` for the membership and the group epoch, and then
//! `reconcile.rs`, which moves the partitions and is the file to read first.

mod assignor;
mod classic_members;
mod describe;
mod heartbeat;
mod invariants;
mod member;
mod offset_fencing;
pub(crate) mod partitions;
mod pattern;
mod reconcile;
mod state;

pub(crate) use heartbeat::validate_heartbeat;
pub(crate) use member::{Member, Progress};
pub(crate) use pattern::Pattern;
pub use pattern::compile as compile_regex;
pub(crate) use state::ConsumerGroup;
