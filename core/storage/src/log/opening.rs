//! What is known of a log before it is checked: its checkpoints, and the files in its directory.

use std::sync::Arc;

use minikafka_model::{Offset, WallMs};

use super::copy_source::CopySource;
use super::extent::Extent;
use crate::segment::Segment;

/// A log's checkpointed offsets and shutdown state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Opening {
    /// The last shutdown was clean, so the files are trusted.
    pub clean: bool,
    /// The offset below which the log is known to be durable. Damage below it is an error, whereas damage
    /// above it is a torn write that ends the log.
    pub recovery_point: Option<Offset>,
    /// Checkpointed log start offset.
    pub start_offset: Option<Offset>,
    /// Checkpointed high watermark.
    pub high_watermark: Option<Offset>,
    /// The current wall-clock time.
    pub now: WallMs,
}

/// The files of a partition directory, not yet checked. Files that the log had deleted, but that a copy of
/// the directory has kept, are left out (`leftovers.rs`).
#[derive(Default)]
pub(super) struct LogFiles {
    pub(super) segments: Vec<Arc<Segment>>,
    /// This many segments, from the first on, are known to end where the next begins.
    pub(super) chained: usize,
    /// The offsets that the segments must cover, if the directory has an extent file (`extent.rs`).
    pub(super) extent: Option<Extent>,
    /// The log start offset, if the directory has a start file (`start_file.rs`).
    pub(super) saved_start: Option<Offset>,
    /// The sources that have a file (`copy_source.rs`).
    pub(super) copy_sources: Vec<CopySource>,
}
