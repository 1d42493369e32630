//! Truncates a log, advances its start offset, or restarts it at a new offset.
//!
//! A truncation first prepares the new state, then changes the files, and only then installs that state. On a
//! full disk it therefore fails before any record is removed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_model::{Offset, WallMs};

use super::removal::{NewNames, Removal, remove, retire_keeping, segment_files};
use super::{Cleaned, EpochCheckpoint, Log};
use crate::checkpoint::{FileWrite, entries, malformed, parse_int, read_text};
use crate::disk::Disk;
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::segment::Segment;
use crate::segment::names::SegmentFile;
use crate::segment::tail::{Tail, create_log_file};
use crate::segment::walk::Place;

/// The result of a truncation.
#[derive(Debug)]
pub struct Truncated {
    /// The log end offset before the truncation.
    pub from: Offset,
    /// The new log end offset: the requested offset, or the base of the batch that held it.
    pub end: Offset,
    /// The number of bytes removed.
    pub bytes: u64,
    /// Files of segments that were dropped as a whole.
    pub removal: Removal,
    /// The epoch history, if it changed. Write it without the log's lock, as Kafka does in the background.
    pub epochs: Option<EpochCheckpoint>,
}

/// The name of the *truncation marker*, a file that records a truncation below the checkpointed recovery
/// point. Kafka has no such file. Its three lines are the version 0, the count 1 and the offset.
///
/// The marker is written before the truncation, and removed by [`Log::recovery_point_saved`] once the
/// checkpoint has been lowered. Without it, a crash in between would leave a log that ends below its recovery
/// point, which looks like the loss of durable data.
pub(super) const TRUNCATION_NOTE: &str = "minikafka-truncation-checkpoint";

pub(super) fn truncation_marker_path(dir: &Path) -> PathBuf {
    dir.join(TRUNCATION_NOTE)
}

/// Reads the offset in the truncation marker. A malformed marker is ignored, which errs on the safe side: a
/// log that ends below its recovery point then counts as damaged.
pub(super) fn read_truncation_marker(disk: &dyn Disk, dir: &Path) -> Result<Option<Offset>, LogError> {
    let path = truncation_marker_path(dir);
    let offsets = read_text(disk, &path).and_then(|text| {
        entries(&path, &text.unwrap_or_default(), |line, fields| match fields {
            [offset] => parse_int(&path, line, offset, "offset").map(Offset),
            _ => Err(malformed(&path, line, "expected an offset")),
        })
    });

    match offsets {
        Err(LogError::Malformed { .. } | LogError::NewerFormat { .. }) => Ok(None),
        offsets => Ok(offsets?.first().copied().filter(|offset| offset.0 >= 0)),
    }
}

impl Log {
    /// Truncates the log to `to`, or to the base offset of the batch that contains it. At or beyond the log
    /// end, only epochs that start there are removed (KAFKA-10706). Below the oldest segment, the log
    /// restarts at `to`. The recovery point is lowered with the log end.
    ///
    /// # Errors
    /// A disk operation fails or the log is damaged. After resource exhaustion no record was removed.
    pub fn truncate_to(&mut self, to: Offset, now: WallMs) -> Result<Truncated, LogError> {
        self.truncate_keeping(to, &NewNames::new(), now)
    }

    /// Like [`Log::truncate_to`], but the `kept` segments are renamed instead of removed.
    pub(super) fn truncate_keeping(
        &mut self,
        to: Offset,
        kept: &NewNames,
        now: WallMs,
    ) -> Result<Truncated, LogError> {
        self.check_online()?;
        if to >= self.end {
            let from = self.end;
            let end = self.end;
            let epochs = if self.drop_empty_epochs() { Some(self.epoch_checkpoint()) } else { None };
            return Ok(Truncated { from, end, bytes: 0, removal: Removal::default(), epochs });
        }
        if to < self.first_segment() {
            return self.restart_keeping(to, kept, now);
        }
        self.modify(|log| log.truncate_in_segment(to, kept, now))
    }

    /// Drops the epochs that begin at the log end and so have no record. Such an epoch is left by a leader
    /// that wrote nothing, or by a failed append of the epoch's first batch. Changes only memory, and returns
    /// whether any epoch was dropped.
    pub fn drop_empty_epochs(&mut self) -> bool {
        let changed = self.epochs.truncate_end(self.end);
        if changed {
            self.epoch_file.changed();
        }
        changed
    }

    /// Shortens the segment that holds `to`, and removes all later ones.
    fn truncate_in_segment(
        &mut self,
        to: Offset,
        kept: &NewNames,
        now: WallMs,
    ) -> Result<Truncated, LogError> {
        let from = self.end;
        let size = self.size();
        let keep = self.segments.partition_point(|segment| segment.base <= to);
        assert!(keep > 0 && to < from, "offset {to} is not in a segment");

        // Prepare the state after the truncation, and list the files to remove.
        let segment = Arc::clone(&self.segments[keep - 1]);
        let position = segment.locate(to)?.map_or(segment.size(), |(position, _)| position);
        let end = segment.offset_at(position)?;
        let shortened = Arc::new(segment.prefix(Place { position, offset: end })?);
        let tail = Tail::resume(&shortened, now)?;
        let segments = [&self.segments[..keep - 1], &[Arc::clone(&shortened)]].concat();
        let producers = self.replay(&segments, end..end, now)?.producers;
        let mut files: Vec<PathBuf> =
            self.snapshot_files(|offset| offset > end)?.into_iter().map(|(_, path)| path).collect();
        files.extend(self.segments[keep..].iter().rev().flat_map(|segment| segment_files(segment)));

        // Lower the saved offsets first, so that a crash cannot leave them above the log end.
        self.last_round = None;
        if end < self.cleaned.first_dirty {
            self.save_cleaned(Cleaned::NOTHING)?;
        }
        self.lower_saved_start(end)?;
        self.write_truncation_marker(end)?;
        self.recovery_point = self.recovery_point.min(end);

        let removal = self.replace_segments(keep - 1, &files, kept, || {
            // Outdated entries must not survive if the index files cannot be rewritten.
            for kind in SegmentFile::INDEXES {
                remove(&*segment.disk, &kind.path(&segment.dir, segment.base))?;
            }
            shortened.cut_file()
        })?;

        // The records are gone. Install the new state.
        self.segments = Arc::new(segments);
        self.producers = producers;
        self.pending_snapshot.take_if(|pending| pending.offset > end);
        self.start = self.start.min(end);
        self.end = end;
        self.dir.limit_gaps(end);
        self.activate(tail)?;
        shortened.save_aborted()?;

        let epochs = if self.drop_empty_epochs() { Some(self.epoch_checkpoint()) } else { None };
        Ok(Truncated { from, end, bytes: size - self.size(), removal, epochs })
    }

    /// Deletes all records and restarts the log at `offset`. Used by a follower whose fetch offset is out of
    /// range.
    ///
    /// # Errors
    /// A disk operation fails or the log is damaged. After resource exhaustion no record was removed.
    pub fn truncate_fully_at(&mut self, offset: Offset, now: WallMs) -> Result<Truncated, LogError> {
        self.restart_keeping(offset, &NewNames::new(), now)
    }

    /// Like [`Log::truncate_fully_at`], but the `kept` segments are renamed instead of removed.
    pub(super) fn restart_keeping(
        &mut self,
        offset: Offset,
        kept: &NewNames,
        now: WallMs,
    ) -> Result<Truncated, LogError> {
        self.modify(|log| log.drop_all(offset, kept, now))
    }

    /// Replaces all segments with an empty one at `offset`, and forgets the producers, epochs and compaction.
    fn drop_all(&mut self, offset: Offset, kept: &NewNames, now: WallMs) -> Result<Truncated, LogError> {
        let from = self.end;
        let bytes = self.size();
        let mut files: Vec<PathBuf> = self.extent.iter().map(|extent| extent.path(&self.dir)).collect();
        let snapshots = self.snapshot_files(|_| true)?;
        files.extend(self.segments.iter().rev().flat_map(|segment| segment_files(segment)));
        files.extend(snapshots.into_iter().map(|(_, path)| path));

        // The new segment starts under a temporary name, because an old one may have the same base offset.
        let temporary = self.dir.join("segment.tmp");
        let file = create_log_file(&*self.disk, &temporary, &self.config)?;
        let interval = self.config.index_interval_bytes;
        let segment =
            Segment::new(&self.disk, &self.dir, offset, file, 0, interval, Some(Default::default()));

        self.lower_saved_start(offset)?;
        // Until the new segment has its name, a crash leaves an empty directory: a log that ends at 0.
        self.write_truncation_marker(Offset::ZERO)?;
        self.recovery_point = Offset::ZERO;
        let removal = self.replace_segments(0, &files, kept, || {
            segment.disk.rename(&temporary, &segment.path).at(DiskOp::Rename, &segment.path)
        })?;

        self.segments = Arc::new(vec![Arc::new(segment)]);
        self.start = offset;
        self.end = offset;
        // The old state would reject the next batch of every producer that wrote between `from` and `offset`.
        self.producers.clear();
        self.extent = None;
        self.pending_snapshot = None;
        self.dir.limit_gaps(Offset::ZERO);
        self.last_round = None;
        self.cleaned = Cleaned::NOTHING;
        self.superseding_below = Offset::ZERO;
        self.activate(Tail::new(now))?;

        let mut epochs = None;
        if self.epochs.clear() {
            self.epoch_file.changed();
            epochs = Some(self.epoch_checkpoint());
        }
        Ok(Truncated { from, end: offset, bytes, removal, epochs })
    }

    /// Advances the log start offset; the next [`Log::retain`] deletes the segments below it. `to` must not
    /// exceed the high watermark. Returns the epoch history to write, if it changed.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`] if `to` is beyond the log end, or the disk fails. A full disk is no error.
    pub fn advance_start(&mut self, to: Offset) -> Result<Option<EpochCheckpoint>, LogError> {
        if to > self.end {
            return Err(LogError::OutOfRange { asked: to, start: self.start, end: self.end });
        }
        if to <= self.start {
            return Ok(None);
        }

        // A start at the first segment's base needs no file, because the segment's name records it.
        if to > self.first_segment() {
            best_effort(self.save_start(to)).map_err(|error| self.dir.classify(&*self.disk, error))?;
        }
        self.start = to;

        if !self.epochs.truncate_start(to) {
            return Ok(None);
        }
        self.epoch_file.changed();
        Ok(Some(self.epoch_checkpoint()))
    }

    /// Invalidates the readers, retires the segments from index `from` on, and renames `files` for deletion.
    /// Once the renames are durable it runs `commit`, the step that cannot be undone. After resource
    /// exhaustion, [`retire_keeping`] restores the files.
    fn replace_segments(
        &mut self,
        from: usize,
        files: &[PathBuf],
        kept: &NewNames,
        commit: impl FnOnce() -> Result<(), LogError>,
    ) -> Result<Removal, LogError> {
        self.names_changed += 1;
        self.generation.fetch_add(1, Ordering::AcqRel);
        retire_keeping(&self.segments[from..], files, kept, |renamed| {
            if renamed {
                self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir)?;
            }
            commit()
        })
    }

    /// Writes the truncation marker if `end` is below the recovery point, or lowers an existing one to `end`.
    fn write_truncation_marker(&mut self, end: Offset) -> Result<(), LogError> {
        if end >= self.recovery_point && !self.has_truncation_marker {
            return Ok(());
        }

        let known =
            if self.has_truncation_marker { read_truncation_marker(&*self.disk, &self.dir)? } else { None };
        if known.is_some_and(|known| known <= end) {
            // The marker is low enough, but the attempt that wrote it may have failed to sync the directory.
            return self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir);
        }

        self.has_truncation_marker = true;
        FileWrite { path: truncation_marker_path(&self.dir), bytes: format!("0\n1\n{end}\n").into_bytes() }
            .run(&*self.disk)
    }

    /// Records that the checkpoint holds a recovery point no higher than `offset`. If the log is durable that
    /// far, the truncation marker is not needed and is removed.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn recovery_point_saved(&mut self, offset: Offset) -> Result<(), LogError> {
        if self.has_truncation_marker && offset <= self.recovery_point {
            self.remove_truncation_marker()
        } else {
            Ok(())
        }
    }

    /// Removes the truncation marker, if there is one.
    pub(super) fn remove_truncation_marker(&mut self) -> Result<(), LogError> {
        if self.has_truncation_marker {
            remove(&*self.disk, &truncation_marker_path(&self.dir))?;
            self.has_truncation_marker = false;
        }
        Ok(())
    }
}
