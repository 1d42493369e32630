//! Deletes segments that exceed `retention.ms` or `retention.bytes`, or lie below the log start offset.
//!
//! Only whole segments are deleted, oldest first. Their files are renamed here, and the caller removes them
//! later.
//!
//! The renames must run under the log's lock. Without it, the topic could be deleted and created again
//! meanwhile, and the same paths would name the new topic's files. To hold the lock only briefly, a broker
//! deletes segments in small *groups* ([`Log::retain_group`]), and lets writes proceed in between.

use std::sync::Arc;

use minikafka_model::{Offset, WallMs};

use super::removal::Removal;
use super::{EpochCheckpoint, Log, SnapshotSync};
use crate::error::{LogError, best_effort};
use crate::segment::Segment;
use crate::segment::names::SegmentFile;

/// The maximum number of segments that are deleted in one group. Their renames take a few milliseconds.
pub(super) const GROUP_SEGMENTS: usize = 16;
/// The group size while the producer snapshots are not durable yet. Each group then waits for a snapshot to
/// be synced, so with small groups a slow disk would delete segments more slowly than they roll.
pub(super) const UNSYNCED_GROUP_SEGMENTS: usize = 256;

/// Why a segment was deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionReason {
    /// The segment is older than `retention.ms`, going by its largest timestamp, or by its modification time
    /// if its records have no timestamps.
    Time {
        /// The timestamp that was compared with the retention time.
        largest: WallMs,
    },
    /// The log exceeded `retention.bytes` by this many bytes.
    Size {
        /// The bytes above the limit.
        excess: u64,
    },
    /// The segment lies entirely below the log start offset.
    LogStart,
}

/// A segment that retention has deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeletedSegment {
    pub base: Offset,
    /// The segment's size in bytes.
    pub size: u64,
    pub reason: DeletionReason,
}

/// The result of retention.
#[derive(Debug, Default)]
pub struct Retained {
    /// The deleted segments, oldest first.
    pub deleted: Vec<DeletedSegment>,
    /// The renamed files of those segments, which the caller must remove.
    pub removal: Removal,
    /// The epoch history to be written, if it changed.
    pub epochs: Option<EpochCheckpoint>,
    pub remainder: Remainder,
}

/// What is left to do after a group of segments.
#[derive(Debug, Default)]
pub enum Remainder {
    #[default]
    Nothing,
    /// More segments are due.
    NextGroup,
    /// More segments are due, and can be deleted once this sync has made their producer state durable.
    AfterSnapshot(SnapshotSync),
}

impl Log {
    /// Renames expired segments for deletion, except those that reach `high_watermark`. The active segment is
    /// rolled and deleted only if it is non-empty and fully expired.
    ///
    /// # Errors
    /// A disk operation fails, or a segment is damaged. A full disk prevents at most the deletion of the
    /// newest segment.
    pub fn retain(&mut self, now: WallMs, high_watermark: Offset) -> Result<Retained, LogError> {
        self.modify(|log| {
            log.save_pending_snapshot()?;
            let due = log.deletable_segments(now, high_watermark, usize::MAX)?;
            log.delete_all(due, now)
        })
    }

    /// Like [`Log::retain`], but only for the oldest few segments, and without waiting for a sync. Call it
    /// again as [`Retained::remainder`] says.
    ///
    /// # Errors
    /// As [`Log::retain`].
    pub fn retain_group(&mut self, now: WallMs, high_watermark: Offset) -> Result<Retained, LogError> {
        self.modify(|log| {
            log.save_pending_snapshot()?;
            // One segment more than a group shows whether another group must follow.
            let due = log.deletable_segments(now, high_watermark, log.group_size() + 1)?;
            log.delete_group(due, now)
        })
    }

    /// Like [`Log::retain`], but ignores the retention settings. It deletes only the segments that have no
    /// record at or above the log start, which may include the active segment.
    ///
    /// # Errors
    /// As [`Log::retain`].
    pub fn delete_below_start(&mut self, now: WallMs) -> Result<Retained, LogError> {
        let due = self.deletable_below_start(usize::MAX);
        if due.is_empty() { Ok(Retained::default()) } else { self.modify(|log| log.delete_all(due, now)) }
    }

    /// [`Log::delete_below_start`] in groups, like [`Log::retain_group`].
    ///
    /// # Errors
    /// As [`Log::retain`].
    pub fn delete_group_below_start(&mut self, now: WallMs) -> Result<Retained, LogError> {
        let due = self.deletable_below_start(self.group_size() + 1);
        if due.is_empty() { Ok(Retained::default()) } else { self.modify(|log| log.delete_group(due, now)) }
    }

    /// Detects a timestamp in the future that noticeably delays retention by time. Returns the oldest
    /// segment's base offset and largest timestamp, if that is more than `retention.ms` after `now`. The
    /// tolerance is clamped to between a minute and an hour, the range of a skewed clock.
    pub fn future_timestamp(&self, now: WallMs) -> Option<(Offset, WallMs)> {
        const MINUTE_MS: i64 = 60_000;
        if !self.config.delete {
            return None;
        }
        let tolerance_ms = self.config.retention_ms?.clamp(MINUTE_MS, 60 * MINUTE_MS);
        let oldest = &self.segments[0];
        let largest = oldest.largest().ok()??.time();
        (largest.0.saturating_sub(now.0) > tolerance_ms).then_some((oldest.base, largest))
    }

    /// Whether [`Log::delete_below_start`] would delete anything.
    pub fn has_segments_below_start(&self) -> bool {
        !self.segments_below_start().is_empty()
    }

    /// The segments that have no record at or above the log start.
    fn segments_below_start(&self) -> &[Arc<Segment>] {
        if self.is_empty() && self.newest().size() > 0 {
            return &self.segments;
        }

        // A segment ends where the next begins.
        let count = self.segments[1..].partition_point(|next| next.base <= self.start);
        &self.segments[..count]
    }

    fn deletable_below_start(&self, limit: usize) -> Vec<DeletedSegment> {
        let deleted = |segment: &Arc<Segment>| DeletedSegment {
            base: segment.base,
            size: segment.size(),
            reason: DeletionReason::LogStart,
        };
        self.segments_below_start().iter().take(limit).map(deleted).collect()
    }

    /// At most `limit` of the oldest segments, up to the first that must stay, each with the reason to delete
    /// it.
    fn deletable_segments(
        &self,
        now: WallMs,
        high_watermark: Offset,
        limit: usize,
    ) -> Result<Vec<DeletedSegment>, LogError> {
        let mut excess = match self.config.retention_bytes {
            Some(bytes) if self.config.delete => self.size().saturating_sub(bytes),
            _ => 0,
        };

        let mut due = Vec::new();
        for (index, segment) in self.segments.iter().enumerate().take(limit) {
            let next = self.segments.get(index + 1).map(|next| next.base);
            let size = segment.size();
            let has_uncommitted = next.unwrap_or(self.end) > high_watermark;
            let is_empty_active = next.is_none() && size == 0;
            if has_uncommitted || is_empty_active {
                break;
            }

            let reason = if next.is_some_and(|next| next <= self.start) {
                DeletionReason::LogStart
            } else if let Some(largest) = self.expired(segment, now)? {
                DeletionReason::Time { largest }
            } else if size > 0 && excess >= size {
                DeletionReason::Size { excess }
            } else {
                break;
            };
            excess = excess.saturating_sub(size);
            due.push(DeletedSegment { base: segment.base, size, reason });
        }
        Ok(due)
    }

    /// The segment's latest timestamp if `retention.ms` has passed since, and otherwise `None`.
    fn expired(&self, segment: &Segment, now: WallMs) -> Result<Option<WallMs>, LogError> {
        if !self.config.delete {
            return Ok(None);
        }
        let Some(retention_ms) = self.config.retention_ms else { return Ok(None) };
        Ok(segment.latest_time()?.filter(|largest| now.0.saturating_sub(largest.0) > retention_ms))
    }

    fn delete_all(&mut self, mut due: Vec<DeletedSegment>, now: WallMs) -> Result<Retained, LogError> {
        self.keep_an_active_segment(&mut due, now)?;
        self.delete(due, now)
    }

    /// The most segments in the next group.
    fn group_size(&self) -> usize {
        let waits_for_snapshot =
            self.segments.len() > GROUP_SEGMENTS && self.needs_snapshot_sync(GROUP_SEGMENTS);
        if waits_for_snapshot { UNSYNCED_GROUP_SEGMENTS } else { GROUP_SEGMENTS }
    }

    /// Deletes one group of the segments that are `due`. A segment can be deleted only if a durable producer
    /// snapshot follows it, since its batches can no longer be replayed. If some segments of the group must
    /// stay for that reason, the result tells the caller to sync a snapshot first.
    fn delete_group(&mut self, mut due: Vec<DeletedSegment>, now: WallMs) -> Result<Retained, LogError> {
        let has_next_group = due.len() > self.group_size();
        due.truncate(self.group_size());
        self.keep_an_active_segment(&mut due, now)?;

        // Find the most segments that can be deleted now. Deleting `count` of them makes the segment with
        // that index the oldest, so the snapshot at its base is the one that must be durable.
        let ready = (1..=due.len()).rfind(|count| !self.needs_snapshot_sync(*count)).unwrap_or(0);
        let remainder = if ready < due.len() {
            Remainder::AfterSnapshot(self.snapshot_sync(due.len()))
        } else if has_next_group {
            Remainder::NextGroup
        } else {
            Remainder::Nothing
        };

        due.truncate(ready);
        let retained = self.delete(due, now)?;
        let lacks_resources = retained.deleted.len() < ready;
        Ok(if lacks_resources { retained } else { Retained { remainder, ..retained } })
    }

    /// Rolls a new segment if the active one is `due` too. If the roll fails for lack of space or file
    /// descriptors, the active segment is taken off the list, or the call fails if no other segment is due.
    fn keep_an_active_segment(&mut self, due: &mut Vec<DeletedSegment>, now: WallMs) -> Result<(), LogError> {
        if due.len() == self.segments.len() {
            match self.roll(self.end, now) {
                Err(error) if error.is_resource_exhaustion() && due.len() > 1 => due.truncate(due.len() - 1),
                rolled => rolled?,
            }
        }
        Ok(())
    }

    /// Deletes the oldest segments, which `due` lists, and advances the log start. For lack of space or file
    /// descriptors, it may delete fewer.
    fn delete(&mut self, mut due: Vec<DeletedSegment>, now: WallMs) -> Result<Retained, LogError> {
        if due.is_empty() {
            return Ok(Retained::default());
        }

        // First save the producer state. Also record the new first segment, so that a restart does not take
        // the deleted segments for lost data.
        self.preserve_producers(due.len(), now)?;
        self.save_first_segment(self.segments[due.len()].base)?;

        let mut removal = Removal::default();
        let mut taken = 0;
        for segment in &self.segments[..due.len()] {
            if best_effort(removal.take_segment(segment))?.is_none() {
                break;
            }
            taken += 1;
        }
        due.truncate(taken);
        Arc::make_mut(&mut self.segments).drain(..taken);
        self.names_changed += 1;
        let epochs = self.advance_start(self.first_segment())?;

        // Remove the producer snapshots of the deleted segments by name. Listing the directory to find others
        // would make each group slow in a long log, so those are left to the next roll.
        for segment in &due {
            for kind in SegmentFile::PRODUCER_STATE {
                let taken = best_effort(removal.take(&*self.disk, &kind.path(&self.dir, segment.base)))?;
                self.stray_snapshots |= taken.is_none();
            }
        }
        Ok(Retained { deleted: due, removal, epochs, remainder: Remainder::Nothing })
    }
}
