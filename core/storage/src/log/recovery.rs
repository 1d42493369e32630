//! What a start finds in a folder, and what it does about it (Kafka semantics 10.4).

use std::fmt;
use std::path::PathBuf;

use minikafka_model::{LeaderEpoch, Offset};

use super::Log;
use super::read::each_header;
use super::removal::Removal;
use crate::epoch_history::EpochHistory;
use crate::error::LogError;
use crate::segment::Segment;
use crate::segment::index::Indexes;
use crate::segment::walk::Place;

/// The end of a log that was cut off because it holds no whole batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub path: PathBuf,
    /// Where it was cut.
    pub position: u64,
    /// The log end offset since.
    pub offset: Offset,
    /// Bytes cut off that file.
    pub bytes: u64,
    /// What did not fit there.
    pub why: String,
    /// A whole batch follows the bad one: not what a crash leaves behind, but Kafka's rule above the recovery point is the same.
    pub batches_follow: bool,
    /// Later segments that were dropped with it, with their bytes.
    pub later_segments: Vec<(Offset, u64)>,
}

impl fmt::Display for TornTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TornTail { path, position, offset, bytes, why, .. } = self;
        write!(f, "{bytes} bytes of {} from {position} on ({why})", path.display())?;
        if !self.later_segments.is_empty() {
            write!(f, ", and {} later segments", self.later_segments.len())?;
        }
        write!(f, "; the log ends at {offset}")
    }
}

/// What the opening of a log found and did.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether the folder was trusted.
    pub clean: bool,
    /// First offset that may be read.
    pub log_start: Option<Offset>,
    /// Log end offset.
    pub log_end: Option<Offset>,
    /// The checkpointed high watermark, clamped into the log.
    pub high_watermark: Option<Offset>,
    /// Segments whose batches were all verified.
    pub scanned_segments: usize,
    /// Bytes of these.
    pub scanned_bytes: u64,
    /// A cut, if one was needed.
    pub torn: Option<TornTail>,
    /// Bytes of a time before a truncation that were found below a later segment and cut off.
    pub stale_bytes: u64,
    /// Why the epoch history was rebuilt from the batches, if it was.
    pub epochs_rebuilt: Option<String>,
    /// Producer snapshots that could not be used.
    pub bad_snapshots: usize,
    /// The log ended below its start and began anew there.
    pub began_anew: Option<Offset>,
    /// Files to be removed by the janitor.
    pub removal: Removal,
}

/// What one segment's scan gives.
pub(super) struct Scanned {
    pub(super) end: Place,
    pub(super) indexes: Indexes,
    /// Each change of the epoch.
    pub(super) epochs: Vec<(Option<LeaderEpoch>, Offset)>,
    pub(super) torn: Option<TornTail>,
    /// Bytes at the end whose offsets the next segment holds.
    pub(super) stale: u64,
}

/// Verifies all batches of a segment up to the base of the next one. What does not hold at or above `recovery_point` is told as torn,
/// below as an error.
///
/// Batches whose offsets the next segment holds are of a time before a truncation: the cut was not durable, the segment that was begun
/// there was.
pub(super) fn scan(
    segment: &Segment,
    interval: u32,
    from: Offset,
    next: Option<Offset>,
    recovery_point: Offset,
    wrong_epoch: Option<Offset>,
) -> Result<Scanned, LogError> {
    let start = Place { position: 0, offset: segment.base.max(from) };
    let mut scan = segment.batches_from(start);
    let mut indexes = Indexes::default();
    let mut epochs: Vec<(Option<LeaderEpoch>, Offset)> = Vec::new();
    let mut since = 0;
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
                indexes.batch(segment.base, position, &header, &mut since, interval);
                let epoch = header.leader_epoch;
                if epochs.last().is_none_or(|(last, _)| *last != epoch) {
                    epochs.push((epoch, header.base_offset));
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
    /// A history that begins behind the log start (or is empty) was cut at a log start that was lost in a crash: the epochs of the
    /// batches before are put in front. Whether anything changed.
    pub(super) fn fill_history(&mut self) -> Result<bool, LogError> {
        let first = self.epochs.entries().first().map_or(self.end, |first| first.start);
        if first <= self.start {
            return Ok(false);
        }
        let mut history = EpochHistory::default();
        each_header(&self.segments, self.start, |_, _, header| {
            if let Some(epoch) = header.leader_epoch
                && header.base_offset < first
            {
                history.assign(epoch, header.base_offset.max(self.start));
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
