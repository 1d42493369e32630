//! Log compaction: removes the records that a later record with the same key supersedes.
//!
//! 1. A [`Candidate`] is a snapshot of a log. Assessing it gives the [`Backlog`]: the segments that may be
//!    compacted, and whether that is due (`backlog.rs`).
//! 2. A [`Round`] reads the dirty records, which no earlier round has covered, and maps each key to its
//!    latest offset (`round.rs`, `key_map.rs`).
//! 3. It copies the segments, oldest first, without the superseded records (`rules.rs`, `copy.rs`).
//! 4. Each copy replaces its segments (`../swap.rs`). The log is locked only to rename files.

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
