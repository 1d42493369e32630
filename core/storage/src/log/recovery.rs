//! Verifies segments at startup and reports the repairs made.

use std::fmt;
use std::path::PathBuf;

use minikafka_model::{LeaderEpoch, Offset};

use super::read::each_header;
use super::removal::Removal;
use super::{Leftovers, Log};
use crate::epoch_history::EpochHistory;
use crate::error::LogError;
use crate::segment::Segment;
use crate::segment::index::Indexes;
use crate::segment::walk::Place;

/// An incomplete log tail that recovery truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub path: PathBuf,
    /// The byte position of the truncation.
    pub position: u64,
    /// The log end offset after the truncation.
    pub offset: Offset,
    /// The number of bytes removed from the file.
    pub bytes: u64,
    /// The reason the data was invalid.
    pub why: String,
    /// Whether batches followed the bad one. If so, pages reached the disk out of order, or the bytes were
    /// damaged.
    pub batches_follow: bool,
    /// The base offset and size of each later segment that was dropped with the tail.
    pub later_segments: Vec<(Offset, u64)>,
    /// The files in which those batches were kept.
    pub kept: Vec<PathBuf>,
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const HOW_TO_READ: &str = "which `minikafka log dump --export` prints";
        let TornTail { path, position, offset, bytes, why, .. } = self;
        write!(f, "{bytes} bytes of {} from {position} on ({why})", path.display())?;
        if !self.later_segments.is_empty() {
            write!(f, ", and {} later segments", self.later_segments.len())?;
        }
        write!(f, "; the log ends at {offset}")?;

        let removed_data = *bytes > 0 || self.later_segments.iter().any(|(_, size)| *size > 0);
        match &self.kept[..] {
            [] if self.batches_follow && removed_data => {
                write!(f, ". There was no space to keep the batches that followed")
            }
            [] => Ok(()),
            [only] => write!(f, ". The batches that followed are kept in {}, {HOW_TO_READ}", only.display()),
            [first, rest @ ..] => {
                let first = first.display();
                let count = rest.len();
                write!(
                    f,
                    ". The batches that followed are kept in {first} and {count} more *.torn files, {HOW_TO_READ}"
                )
            }
        }
    }
}

/// The findings and repairs from opening a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether the last shutdown was clean.
    pub clean: bool,
    /// First offset that may be read.
    pub log_start: Option<Offset>,
    pub log_end: Option<Offset>,
    /// The high watermark with which the replica starts. See `Log::initial_high_watermark`.
    pub high_watermark: Option<Offset>,
    /// Segments whose batches were all verified.
    pub scanned_segments: usize,
    /// The size of the valid batches in those segments.
    pub scanned_bytes: u64,
    /// The truncated tail, if any.
    pub torn: Option<TornTail>,
    /// The files that were no longer part of the log.
    pub leftovers: Leftovers,
    /// Bytes removed because they predate a truncation and overlap a later segment.
    pub stale_bytes: u64,
    /// Why the epoch history was rebuilt from the batches, if it was.
    pub epochs_rebuilt: Option<String>,
    /// Producer snapshots that could not be used.
    pub bad_snapshots: usize,
    /// The offset at which the log was restarted empty, if it ended below its saved start offset.
    pub began_anew: Option<Offset>,
    /// Files for log maintenance to delete.
    pub removal: Removal,
}

/// A batch that is the first of its segment, or has another leader epoch than the batch before it.
#[derive(Clone, Copy)]
pub(super) struct EpochChange {
    pub(super) epoch: Option<LeaderEpoch>,
    pub(super) offset: Offset,
}

/// The result of scanning one segment.
pub(super) struct Scanned {
    /// The position and offset after the last valid batch.
    pub(super) end: Place,
    /// Rebuilt from the valid batches.
    pub(super) indexes: Indexes,
    pub(super) epochs: Vec<EpochChange>,
    /// Set if the log must end in this segment.
    pub(super) torn: Option<TornTail>,
    /// The number of trailing bytes whose offsets belong to the next segment.
    pub(super) stale: u64,
}

/// Verifies a segment's batches up to the next segment's base offset. An invalid batch at or above
/// `recovery_point` is a torn write; below it, an error.
///
/// Batches that overlap the next segment predate a truncation that did not become durable, although the new
/// segment did.
///
/// `from` is where the previous segment ended. The batch at offset `wrong_epoch` counts as invalid.
pub(super) fn scan(
    segment: &Segment,
    index_interval: u32,
    from: Offset,
    next: Option<Offset>,
    recovery_point: Offset,
    wrong_epoch: Option<Offset>,
) -> Result<Scanned, LogError> {
    let start = Place { position: 0, offset: segment.base.max(from) };
    let mut scan = segment.batches_from(start);
    let mut indexes = Indexes::default();
    let mut epochs: Vec<EpochChange> = Vec::new();
    let mut bytes_since_entry = 0;
    let mut torn = None;
    let mut end = scan.place();

    loop {
        let batch = match scan.next() {
            Ok(Some((position, header, _))) if Some(header.base_offset) == wrong_epoch => {
                Err(segment.wrong_epoch(position, &header))
            }
            batch => batch,
        };
        match batch {
            Ok(Some((_, header, _))) if next.is_some_and(|next| header.last_offset() >= next) => break,
            Ok(Some((position, header, _))) => {
                end = scan.place();
                indexes.batch(segment.base, position, &header, &mut bytes_since_entry, index_interval);
                let epoch = header.leader_epoch;
                if epochs.last().is_none_or(|last| last.epoch != epoch) {
                    epochs.push(EpochChange { epoch, offset: header.base_offset });
                }
            }
            Ok(None) => break,
            Err(LogError::Unreadable(damage)) if damage.offset < recovery_point => {
                return Err(LogError::Damaged { recovery_point, damage });
            }
            Err(LogError::Unreadable(damage)) => {
                torn = Some(TornTail {
                    path: damage.path,
                    position: damage.position,
                    offset: damage.offset,
                    bytes: segment.size() - damage.position,
                    why: damage.why,
                    batches_follow: segment.next_intact(end, &[])?.is_some(),
                    later_segments: Vec::new(),
                    kept: Vec::new(),
                });
                break;
            }
            Err(error) => return Err(error),
        }
    }

    indexes.close_times();
    let stale = if torn.is_none() { segment.size() - end.position } else { 0 };
    Ok(Scanned { end, indexes, epochs, torn, stale })
}

impl Log {
    /// Prepends the epochs of early batches if the history is empty or starts after the log start. This
    /// happens when a crash loses an advance of the log start. Returns whether anything changed.
    pub(super) fn fill_history(&mut self) -> Result<bool, LogError> {
        let first = self.epochs.entries().first().map_or(self.end, |first| first.start);
        if first <= self.start {
            return Ok(false);
        }

        let mut history = EpochHistory::default();
        // The log may start in a gap, which then belongs to the epoch of the first batch.
        let in_gap = self.start < self.dir.compacted_below();
        each_header(&self.segments, self.start, |_, _, header| {
            let follows_gap = history.is_empty() && in_gap;
            if let Some(epoch) = header.leader_epoch
                && (header.base_offset < first || follows_gap)
            {
                let start = if follows_gap { self.start } else { header.base_offset };
                history.assign(epoch, start.max(self.start));
            }
            Ok(header.base_offset < first)
        })?;

        for entry in self.epochs.entries() {
            history.assign(entry.epoch, entry.start);
        }
        let changed = history != self.epochs;
        self.epochs = history;
        Ok(changed)
    }
}
