//! Log compaction: removes the records that a later record with the same key supersedes.
//!
//! A [`Candidate`] is assessed to a [`Backlog`]. If that is due, a [`Round`] maps the keys of the dirty
//! records and then rewrites the segments, oldest first. The log is locked only to rename files.

mod backlog;
mod copy;
mod error;
mod key_map;
mod round;
mod rules;
mod transactions;

pub(super) use backlog::LastRound;
pub use backlog::{Backlog, Candidate};
pub use error::CompactionError;
pub use round::{Round, RoundStats};
