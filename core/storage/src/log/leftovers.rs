//! Finds *leftovers*: files that a log had deleted, but that still exist in a copy of its directory.
//!
//! An operator who moves a node copies its directory while it runs, and again once it has stopped. Unless the
//! second pass deletes (`rsync --delete`), the copy keeps whatever the log removed in between. Below, each
//! range is a segment, and the leftovers are in parentheses:
//!
//! ```text
//! retention     (0..100) (100..170)  400..500  500..600
//! compaction    0..300  (100..200) (200..230)  300..400
//! truncation    0..100  100..150  (200..300)
//! ```
//!
//! If the log still has a file of some name, the second pass has overwritten it, so that file is current.
//! This applies to the checkpoints. It also applies to a segment whose base offset is the end of a current
//! segment, so the current segments can be followed as a *chain* from the first one.
//!
//! The hard part is to choose the first segment. Its base offset is in the name of the extent file
//! (`extent.rs`), but each pass may have left such a file. The highest is not always right, because a topic
//! that was deleted and created again begins *below* its leftovers. The checkpoints decide between them.
//!
//! A related case is a backup that is copied over a new, empty log. There the empty segment and the
//! checkpoints of the log directory are outdated. It is recognised by `leader-epoch-checkpoint`, which came
//! with the backup and so matches the backup's batches.
//!
//! The checkpoints may themselves be damaged or come from another log. A leftover segment with records is
//! therefore renamed to `*.torn`, and never deleted.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use minikafka_model::Offset;

use super::epoch_recovery::read_epochs;
use super::extent::rename_or_create;
use super::opening::{LogFiles, Opening};
use super::removal::{remove, segment_files};
use super::torn_tail::unused_path;
use super::{Extent, start_file};
use crate::disk::Disk;
use crate::epoch_history::EpochHistory;
use crate::error::{At, DiskOp, LogError, unless_damaged};
use crate::guarded_dir::GuardedDir;
use crate::segment::Segment;

/// The leftovers that were found when a log was opened, and what became of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leftovers {
    /// The `*.torn` files that the segments have become.
    pub kept: Vec<PathBuf>,
    /// The empty files that were removed.
    pub removed: Vec<PathBuf>,
}

impl Leftovers {
    /// Whether nothing was left over.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.removed.is_empty()
    }
}

impl fmt::Display for Leftovers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Found files that the log had deleted, as a copy made without --delete keeps them")?;
        match &self.kept[..] {
            [] => {}
            [only] => write!(f, ". Set aside 1 segment as {}", only.display())?,
            [first, rest @ ..] => {
                let count = rest.len() + 1;
                write!(f, ". Set aside {count} segments as *.torn files, the first as {}", first.display())?;
            }
        }

        let names = self.removed.iter().filter_map(|path| path.file_name()?.to_str());
        match names.collect::<Vec<_>>().join(", ") {
            names if names.is_empty() => Ok(()),
            names => write!(f, ". Removed these empty files: {names}"),
        }
    }
}

/// The files of a partition directory that may be leftovers.
#[derive(Clone)]
pub(super) struct Listing {
    /// Ordered by base offset.
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) extents: Vec<Extent>,
    /// The log start offsets in the names of the start files (`start_file.rs`).
    pub(super) starts: Vec<Offset>,
}

/// The leftovers in a [`Listing`].
#[derive(Default)]
pub(super) struct StaleFiles {
    segments: Vec<Arc<Segment>>,
    extents: Vec<Extent>,
    starts: Vec<Offset>,
    /// The result of merging several extent files, if it still needs a file of its own.
    merged: Option<Extent>,
}

/// What the checkpoints say about the log.
struct Checkpoints<'a> {
    opening: &'a Opening,
    recovery_point: Offset,
    /// Empty if `leader-epoch-checkpoint` is unusable.
    epochs: EpochHistory,
}

/// The result of following the segments from an assumed first one: which are current, and which are
/// leftovers.
#[derive(Default)]
struct Chain {
    current: Vec<Arc<Segment>>,
    stale: Vec<Arc<Segment>>,
    /// How many of the `current` segments, from the first on, end exactly where the next begins.
    chained: usize,
}

impl Listing {
    /// Separates the log's current files from the leftovers, and writes nothing. `dir` must allow every gap
    /// that any of the extents allows. Damage is left for the caller to find.
    pub(super) fn separate(
        self,
        disk: &dyn Disk,
        dir: &GuardedDir,
        opening: &Opening,
        recovery_point: Offset,
    ) -> Result<(LogFiles, StaleFiles), LogError> {
        let checkpoints =
            Checkpoints { opening, recovery_point, epochs: read_epochs(disk, dir)?.unwrap_or_default() };
        let (found, stale) = self.clone().separate_by(&checkpoints)?;

        // Detect a backup that was copied over an empty log: the first segment is empty, and the epoch
        // history belongs to other segments. A history that begins at the base of the empty segment is no
        // sign of that. An empty log has such an entry once it has been the leader, and a leftover segment
        // may contain that offset by chance.
        let first_epoch_start = checkpoints.epochs.entries().first().map(|first| first.start);
        let is_empty_without_epoch =
            |segment: &&Arc<Segment>| segment.size() == 0 && Some(segment.base) != first_epoch_start;
        match found.segments.first().filter(is_empty_without_epoch) {
            Some(empty) if checkpoints.epochs_begin_in(&self.segments)? => {
                self.separate_restored(empty, &checkpoints)
            }
            _ => Ok((found, stale)),
        }
    }

    /// Separates again, without the segment of the `empty` log that a backup was copied over.
    fn separate_restored(
        mut self,
        empty: &Arc<Segment>,
        checkpoints: &Checkpoints<'_>,
    ) -> Result<(LogFiles, StaleFiles), LogError> {
        self.segments.retain(|segment| segment.base != empty.base);
        let empty_extents = Vec::from_iter(self.extents.extract_if(.., |extent| extent.first == empty.base));

        let (found, mut stale) = self.separate_by(checkpoints)?;
        stale.segments.push(Arc::clone(empty));
        stale.extents.extend(empty_extents);
        Ok((found, stale))
    }

    /// Picks the first segment, follows the chain of segments from there, and then picks the extent and the
    /// start file that fit it. Everything else is stale.
    fn separate_by(self, checkpoints: &Checkpoints<'_>) -> Result<(LogFiles, StaleFiles), LogError> {
        let first = self.choose_first_base(checkpoints)?;
        let (deleted, rest) = self.segments.split_at(self.stale_below(first, checkpoints)?);
        let chain = checkpoints.chain(rest)?;

        // A clean shutdown at offset 0 contradicts segments with records. The checkpoints are then those of
        // an empty log, and their high watermark does not apply to the backup that was copied over it.
        let mut opening = *checkpoints.opening;
        let has_records = chain.current.iter().any(|segment| segment.size() > 0);
        if opening.clean && checkpoints.recovery_point == Offset::ZERO && has_records {
            opening.high_watermark = None;
        }

        let extent = first.and_then(|first| self.merged_extent(first, &opening));
        let mut stale = StaleFiles {
            segments: [deleted, &chain.stale].concat(),
            extents: self.extents.iter().copied().filter(|other| Some(*other) != extent).collect(),
            starts: Vec::new(),
            merged: extent.filter(|merged| !self.extents.contains(merged)),
        };

        // Keep the highest start file that can belong to this log.
        let has_leftovers = !stale.segments.is_empty() || !stale.extents.is_empty() || self.starts.len() > 1;
        let mut saved_start = None;
        for start in &self.starts {
            if checkpoints.allows_start(*start, &chain, has_leftovers)? {
                saved_start = saved_start.max(Some(*start));
            }
        }
        stale.starts = self.starts.into_iter().filter(|start| Some(*start) != saved_start).collect();

        let Chain { current: segments, chained, .. } = chain;
        Ok((LogFiles { segments, chained, extent, saved_start, ..LogFiles::default() }, stale))
    }

    /// The index of the segment with this base offset.
    fn position(&self, base: Offset) -> Option<usize> {
        self.segments.binary_search_by_key(&base, |segment| segment.base).ok()
    }

    /// Chooses the base offset of the oldest current segment among those that the extent files name. Returns
    /// `None` if there is no extent file.
    ///
    /// If the files disagree, the candidates are ranked by these criteria, most important first:
    ///
    /// 1. The chain of segments from the candidate reaches the checkpointed offsets.
    /// 2. The epoch history does not begin below the candidate.
    /// 3. The candidate is higher, as it is after a later run of retention.
    ///
    /// If no candidate is acceptable, the lowest is used.
    fn choose_first_base(&self, checkpoints: &Checkpoints<'_>) -> Result<Option<Offset>, LogError> {
        let firsts = || self.extents.iter().map(|extent| extent.first);
        if firsts().min() == firsts().max() {
            return Ok(firsts().max());
        }

        let mut best = None;
        for first in firsts() {
            let is_complete = match self.position(first) {
                Some(index) => checkpoints.is_complete(&checkpoints.chain(&self.segments[index..])?)?,
                None => false,
            };
            // After a crash, the epoch checkpoint may predate the last deletion of segments. A complete chain
            // is then acceptable even though the history begins below it.
            let fits_epochs = checkpoints.may_begin_at(first);
            if fits_epochs || (is_complete && !checkpoints.opening.clean) {
                // Tuples compare from left to right, which gives the ranking above.
                best = best.max(Some((is_complete, fits_epochs, first)));
            }
        }
        Ok(best.map(|(_, _, first)| first).or(firsts().min()))
    }

    /// Counts the leftovers at the front of the listing, given that the log begins at offset `first`. Either
    /// all segments below `first` are leftovers, or none is.
    fn stale_below(&self, first: Option<Offset>, checkpoints: &Checkpoints<'_>) -> Result<usize, LogError> {
        let Some(first) = first else { return Ok(0) };
        let count = self.segments.partition_point(|segment| segment.base < first);
        if count == 0 || count == self.segments.len() {
            return Ok(0);
        }

        // No segment begins at `first`. Either that segment is lost, which the caller then finds, or the
        // extent belongs to another log.
        if self.segments[count].base > first {
            let end = unless_damaged(self.segments[count - 1].stored_end())?;
            let is_lost = checkpoints.may_begin_at(first) && end.is_some_and(|end| end <= first);
            return Ok(if is_lost { count } else { 0 });
        }

        // An older extent file shows that the lower segments come from an earlier pass of the copy.
        if self.extents.iter().any(|other| other.first < first) {
            return Ok(count);
        }
        // If the epoch history begins below `first`, the log still uses the lower segments.
        if !checkpoints.may_begin_at(first) {
            return Ok(0);
        }

        // Retention renames the extent file before it deletes segments. If the lower segments lead up to
        // `first` without a gap, retention may just have been interrupted between those steps, so the
        // segments stay in the log.
        let up_to_first = checkpoints.chain(&self.segments[..=count])?;
        Ok(if up_to_first.chained == count { 0 } else { count })
    }

    /// Merges the extents that begin at `first`. Nothing says which of them is the newest, so the result
    /// allows the gaps of each, and compaction resumes from the lowest offset.
    fn merged_extent(&self, first: Offset, opening: &Opening) -> Option<Extent> {
        let same_first = self.extents.iter().copied().filter(|extent| extent.first == first);
        same_first.reduce(|one, other| {
            // At start-up, records below `superseding_below` and `compacted_below` are taken as committed. An
            // outdated extent must not cause that for records above the checkpointed high watermark.
            let committed = opening.high_watermark.unwrap_or(Offset(i64::MAX));
            let mut merged = one.allowing_gaps_of(other);
            merged.superseding_below = one.superseding_below.max(other.superseding_below).min(committed);
            if opening.clean {
                merged.compacted_below = merged.compacted_below.min(committed);
            }

            merged.cleaned.first_dirty = one.cleaned.first_dirty.min(other.cleaned.first_dirty);
            // The earlier of the two delete horizons, or the only one.
            merged.cleaned.next_horizon =
                one.cleaned.next_horizon.into_iter().chain(other.cleaned.next_horizon).min();
            merged
        })
    }
}

impl Checkpoints<'_> {
    /// Whether the oldest segment may begin at `offset`. The epoch history begins at the log start, so the
    /// oldest segment cannot begin above the history's first entry.
    fn may_begin_at(&self, offset: Offset) -> bool {
        self.epochs.entries().first().is_none_or(|first| offset <= first.start)
    }

    /// Whether the epoch history begins at a batch of one of these segments, in that batch's epoch. If all
    /// records were deleted, the history begins at the end of the last segment instead.
    fn epochs_begin_in(&self, segments: &[Arc<Segment>]) -> Result<bool, LogError> {
        let Some(first) = self.epochs.entries().first() else { return Ok(false) };
        let Some(segment) = segments.iter().rfind(|segment| segment.base <= first.start) else {
            return Ok(false);
        };
        match unless_damaged(segment.locate_unloaded(first.start))?.flatten() {
            Some((_, batch)) => Ok(self.epochs.matches(&batch)),
            None => Ok(unless_damaged(segment.stored_end())? == Some(first.start)),
        }
    }

    /// Whether a start file with the offset `start` can belong to this log. A start file that is left from a
    /// deleted topic of the same name would hide or erase the new topic's records.
    ///
    /// A start at or below the checkpointed one is always accepted. After a crash the checkpoints may be
    /// older than the start file, so a higher start is then checked only if the directory has other
    /// leftovers.
    fn allows_start(&self, start: Offset, chain: &Chain, has_leftovers: bool) -> Result<bool, LogError> {
        let is_checkpointed = self.opening.start_offset.is_some_and(|checkpointed| start <= checkpointed);
        let needs_check = self.opening.clean || has_leftovers;
        if is_checkpointed || !needs_check {
            return Ok(true);
        }
        let is_beyond_end = self.opening.clean && start > self.recovery_point && self.is_complete(chain)?;
        Ok(self.may_begin_at(start) && !is_beyond_end)
    }

    /// Splits segments into current ones and leftovers, assuming that the first is current. The successor of
    /// a current segment is the one whose base offset equals its end offset.
    fn chain(&self, mut rest: &[Arc<Segment>]) -> Result<Chain, LogError> {
        let mut chain = Chain::default();
        while let Some((segment, later)) = rest.split_first() {
            let end = if later.is_empty() { None } else { unless_damaged(segment.stored_end())? };
            let stale = match end {
                Some(end) => self.count_stale_after(segment, end, later)?,
                None => 0,
            };
            chain.stale.extend_from_slice(&later[..stale]);
            rest = &later[stale..];

            let is_continued = rest.first().is_some_and(|next| Some(next.base) == end);
            let has_no_gap_so_far = chain.chained == chain.current.len();
            if is_continued && has_no_gap_so_far {
                chain.chained += 1;
            }
            chain.current.push(Arc::clone(segment));
        }
        Ok(chain)
    }

    /// How many of the `later` segments are leftovers, given that `segment` is current and ends at `end`.
    fn count_stale_after(
        &self,
        segment: &Segment,
        end: Offset,
        later: &[Arc<Segment>],
    ) -> Result<usize, LogError> {
        let overlapped = later.partition_point(|other| other.base < end);
        let next = later.get(overlapped).filter(|next| next.base == end);

        // A clean shutdown checkpoints the log end as the recovery point. If `segment` ends there, all later
        // segments are leftovers, unless the next one is empty or was written after that shutdown. This does
        // not apply below `contiguous_from`, where Kafka's cleaner may have left a gap after the segment.
        if self.opening.clean && end == self.recovery_point && end >= segment.dir.contiguous_from() {
            let continues_at_next = match next {
                Some(next) => next.size() == 0 || self.is_newer_than_checkpoint(next)?,
                None => false,
            };
            return Ok(if continues_at_next { overlapped } else { later.len() });
        }

        // The overlapped segments are leftovers only if the log can continue or end at `end` without them.
        // Otherwise `segment` itself is the wrong one.
        let may_be_log_end =
            if self.opening.clean { end == self.recovery_point } else { end >= self.recovery_point };
        let is_plausible_end = next.is_some() || may_be_log_end;
        if overlapped > 0 && is_plausible_end && !self.may_follow_truncation(&later[0], segment)? {
            return Ok(overlapped);
        }
        Ok(0)
    }

    /// Whether a segment at the recovery point was written in an epoch that began there or later. The
    /// shutdown marker is then a leftover itself: the broker has run again, and has crashed.
    fn is_newer_than_checkpoint(&self, segment: &Segment) -> Result<bool, LogError> {
        let Some(Some((_, batch))) = unless_damaged(segment.headers_from(segment.start()).next())? else {
            return Ok(false);
        };
        let mut since_checkpoint = self.epochs.entries().iter().filter(|entry| entry.start >= segment.base);
        Ok(since_checkpoint.any(|entry| Some(entry.epoch) == batch.leader_epoch))
    }

    /// Whether two segments may overlap because a power loss has undone the truncation of `earlier`, while
    /// `later`, which was created after that truncation, has survived. `later` is then no leftover.
    ///
    /// That is possible only from the recovery point on, where nothing is compacted. It is ruled out if the
    /// epoch history agrees with `earlier` and contradicts `later`.
    fn may_follow_truncation(&self, later: &Segment, earlier: &Segment) -> Result<bool, LogError> {
        if self.opening.clean || later.base < self.recovery_point.max(later.dir.compacted_below()) {
            return Ok(false);
        }

        let fits_epochs = |segment: &Segment| -> Result<bool, LogError> {
            let found = unless_damaged(segment.locate_unloaded(later.base))?.flatten();
            Ok(found.is_none_or(|(_, batch)| self.epochs.matches(&batch)))
        };
        Ok(fits_epochs(later)? || !fits_epochs(earlier)?)
    }

    /// Whether the chain reaches the recovery point and the checkpointed high watermark without a gap. After
    /// a clean shutdown it must instead end exactly at the recovery point.
    fn is_complete(&self, chain: &Chain) -> Result<bool, LogError> {
        let Some(last) = chain.current.get(chain.chained) else { return Ok(false) };
        // The log may end in a torn write.
        let end = match last.stored_end() {
            Err(LogError::Unreadable(damage)) => damage.offset,
            end => end?,
        };

        Ok(if self.opening.clean {
            end == self.recovery_point
        } else {
            end >= self.recovery_point && Some(end) >= self.opening.high_watermark
        })
    }
}

impl StaleFiles {
    /// Renames the leftover segments to `*.torn`, and removes the leftover files that are empty. The extent
    /// files are removed last, so that the next start reaches the same decision if this is interrupted.
    pub(super) fn set_aside(
        self,
        disk: &dyn Disk,
        dir: &GuardedDir,
        leftovers: &mut Leftovers,
    ) -> Result<(), LogError> {
        if self.segments.is_empty() && self.extents.is_empty() && self.starts.is_empty() {
            return Ok(());
        }

        let mut remove_empty = |path: PathBuf| remove(disk, &path).map(|()| leftovers.removed.push(path));
        for start in self.starts {
            remove_empty(start_file::path(dir, start))?;
        }

        for segment in &self.segments {
            if segment.size() == 0 {
                remove_empty(segment.path.clone())?;
            } else {
                let path = unused_path(segment, segment.base)?;
                disk.rename(&segment.path, &path).at(DiskOp::Rename, &segment.path)?;
                leftovers.kept.push(path);
            }
            // The `.log` file is gone by now, so this removes only the segment's indexes.
            segment_files(segment).iter().try_for_each(|path| remove(disk, path))?;
        }

        if let Some(merged) = self.merged {
            let old = self.extents.first().map(|old| old.path(dir));
            rename_or_create(disk, old.as_deref(), &merged.path(dir))?;
        }
        disk.sync_dir(dir).at(DiskOp::SyncDir, dir)?;

        // A file name omits the fields that do not apply, so the merged extent may have the same name as a
        // stale one. That file must stay.
        let merged = self.merged.map(|merged| merged.path(dir));
        let mut paths =
            self.extents.iter().map(|extent| extent.path(dir)).filter(|path| Some(path) != merged.as_ref());
        paths.try_for_each(remove_empty)?;
        disk.sync_dir(dir).at(DiskOp::SyncDir, dir)
    }
}
