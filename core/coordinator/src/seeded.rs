//! Deliberate bugs in the coordinators, behind a cargo feature. The simulator must detect each one.

use strum::VariantArray;

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

/// A bug that a test can enable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
#[non_exhaustive]
pub enum SeededBug {
    /// Responses do not wait for the high watermark.
    RespondBeforeCommit,
    /// A new leader loads only up to its high watermark, which may lag behind acknowledged writes.
    LoadToHighWatermark,
    /// A partition is assigned while its previous owner still holds it.
    AssignBeforeRevocation,
    /// A classic group's assignment is distributed without being stored.
    GenerationNotStored,
    /// After the first marker of a commit, the other partitions get abort markers.
    AbortRemainingPartitions,
    /// A new leader aborts a transaction whose commit was already decided.
    AbortPreparedOnLoad,
    /// A share group's acknowledgement is confirmed before its state is stored.
    ShareConfirmBeforeWrite,
    /// A deposed partition leader may still write a share group's state.
    ShareWriteNotFenced,
}

impl SeededBug {
    /// All seeded bugs.
    pub const ALL: &[Self] = Self::VARIANTS;
}
