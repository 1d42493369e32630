//! Opens a log. After a clean shutdown its files are trusted; otherwise they are verified from the recovery
//! point on.
//!
//! An invalid batch at or above the recovery point is a torn write, and the log is truncated there. Below
//! that point the data had been synced, so an invalid batch is damage and the log does not open.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use minikafka_model::{Offset, WallMs};

use super::epoch_file::create_if_missing;
use super::epoch_recovery::{find_wrong_epoch, recover_epochs};
use super::failure::FirstFailure;
use super::leftovers::{Listing, StaleFiles};
use super::opening::{LogFiles, Opening};
use super::recovery::{RecoveryReport, Scanned, TornTail, scan};
use super::removal::remove;
use super::snapshots::Replayed;
use super::transactions::replace_aborted;
use super::truncate::{read_truncation_marker, truncation_marker_path};
use super::{Cleaned, CopySource, Extent, Log, start_file, torn_tail};
use crate::checkpoint::sync_parent;
use crate::config::LogConfig;
use crate::disk::{Disk, EntryKind, OpenMode};
use crate::epoch_history::EpochHistory;
use crate::error::{At, Damage, DiskOp, LogError, best_effort, unless_damaged};
use crate::guarded_dir::GuardedDir;
use crate::producer::ProducerStates;
use crate::segment::Segment;
use crate::segment::names::{DELETED, SegmentFile};
use crate::segment::tail::{Tail, create_segment, is_prepared};
use crate::segment::walk::{NEVER, Place};

/// Kafka's log cleaner keeps this file in every log directory.
const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";

/// The offset below which the log must be complete: the checkpointed recovery point, or a later truncation.
fn synced_upto(disk: &dyn Disk, dir: &Path, opening: &Opening) -> Result<Offset, LogError> {
    let checkpointed = opening.recovery_point.unwrap_or(Offset::ZERO).max(Offset::ZERO);
    let truncated_to = if opening.clean { None } else { read_truncation_marker(disk, dir)? };
    Ok(truncated_to.map_or(checkpointed, |offset| offset.min(checkpointed)))
}

impl Log {
    /// Opens the log in a directory, creating both if necessary.
    ///
    /// # Errors
    /// Returns [`LogError::Damaged`] if data below the recovery point is corrupt or missing.
    /// `Log::open_damaged` can then read what is intact. Any other error comes from a disk operation. A full
    /// disk does not keep an existing log from opening.
    pub fn open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        config: LogConfig,
        opening: Opening,
    ) -> Result<(Log, RecoveryReport), LogError> {
        if !disk.exists(dir).at(DiskOp::List, dir)? {
            disk.create_dir(dir).at(DiskOp::CreateDir, dir)?;
            // If the sync fails, remove the directory again. A retry would otherwise find it and skip the
            // sync.
            sync_parent(&**disk, dir).inspect_err(|_| drop(disk.remove_dir(dir)))?;
        }

        let recovery_point = synced_upto(&**disk, dir, &opening)?;
        let dir = Arc::new(GuardedDir::new(dir));
        Log::recover(disk, &dir, config, opening, recovery_point).map_err(|error| match error {
            LogError::Unreadable(damage) => LogError::Damaged { recovery_point, damage },
            error => error,
        })
    }

    /// Checks and repairs the files of an existing directory, and restores the log's state from them.
    fn recover(
        disk: &Arc<dyn Disk>,
        dir: &Arc<GuardedDir>,
        config: LogConfig,
        opening: Opening,
        recovery_point: Offset,
    ) -> Result<(Log, RecoveryReport), LogError> {
        let mut report = RecoveryReport { clean: opening.clean, ..RecoveryReport::default() };
        super::swap::resolve(disk, dir, opening.clean, &mut report.leftovers)?;
        remove_temporary_files(&**disk, dir)?;
        let (files, stale) = LogFiles::list(disk, dir, &config, &opening, recovery_point)?;
        let extent = files.extent;
        let saved_start = files.saved_start;
        let copy_sources = files.copy_sources.clone();
        let opening = Opening { start_offset: saved_start.or(opening.start_offset), ..opening };

        let CheckedLog { mut segments, end, epochs, epochs_changed } =
            files.check(dir, &config, &opening, recovery_point, &mut report)?;
        stale.set_aside(&**disk, dir, &mut report.leftovers)?;
        dir.limit_gaps(end);
        if segments.is_empty() {
            segments.push(create_segment(disk, dir, end, &config, None)?);
        }
        if epochs.entries().is_empty() {
            best_effort(create_if_missing(&**disk, dir))?;
        }

        // Free the space that is still preallocated for closed segments. A roll normally frees it, but the
        // roll may have been interrupted, or made by an earlier release.
        segments[..segments.len() - 1].iter().for_each(|segment| segment.log.release_ahead());
        let tail = Tail::resume(&segments[segments.len() - 1], opening.now)?;

        let mut log = Log::assemble(config, segments, end, epochs, opening.now);
        log.extent = extent;
        log.saved_start = saved_start;
        log.load_copy_source(copy_sources);
        if let Some(extent) = extent {
            log.superseding_below = extent.superseding_below;
            // The active segment is never compacted, so a first dirty offset above its base is outdated.
            if extent.cleaned.first_dirty <= log.newest().base {
                log.cleaned = extent.cleaned;
            }
        }
        log.activate(tail)?;
        if epochs_changed {
            log.epoch_file.changed();
        }

        log.has_truncation_marker = disk.exists(&truncation_marker_path(dir)).at(DiskOp::List, dir)?;
        if opening.clean {
            log.remove_truncation_marker()?;
        }

        log.recovery_point = if opening.clean { log.end } else { recovery_point.min(log.end) };
        log.recover_start(&opening, &mut report)?;
        log.recover_producers(&opening, &mut report)?;
        log.sync_recovered_tail()?;

        report.log_start = Some(log.start);
        report.log_end = Some(log.end);
        report.high_watermark = Some(log.initial_high_watermark(opening.high_watermark));
        Ok((log, report))
    }

    /// The high watermark with which a replica of this log starts: the checkpointed one, raised to cover the
    /// deleted and compacted offsets, and capped at the log end.
    ///
    /// Raising it is safe, because only committed records are deleted or compacted. It is needed because
    /// compaction may have removed a key's old value below an outdated checkpoint. Consumers would then see
    /// neither that value nor the newer one above the checkpoint.
    pub fn initial_high_watermark(&self, checkpointed: Option<Offset>) -> Offset {
        let committed = self.start.max(self.compacted_below()).max(self.superseding_below);
        checkpointed.unwrap_or(Offset::ZERO).max(committed).min(self.end)
    }

    /// Counts the records above the recovery point, and syncs them if `flush.messages` calls for it. A
    /// crashed process may have written them without a sync. They must then be durable before a retry is
    /// acknowledged as a duplicate, or a fetch reports them to the leader.
    fn sync_recovered_tail(&mut self) -> Result<(), LogError> {
        self.unsynced_records = self.end.since(self.recovery_point.max(self.start)).max(0).unsigned_abs();
        if self.unsynced_records > 0 && self.flush_due(0) {
            best_effort(self.sync())?;
        }
        Ok(())
    }

    /// Builds a log around at least one segment, without I/O. The caller restores the rest of its state.
    pub(super) fn assemble(
        config: LogConfig,
        segments: Vec<Arc<Segment>>,
        end: Offset,
        epochs: EpochHistory,
        now: WallMs,
    ) -> Log {
        Log {
            may_have_unconfirmed_tails: true,
            last_unconfirmed_cut: None,
            disk: Arc::clone(&segments[0].disk),
            dir: Arc::clone(&segments[0].dir),
            config,
            start: segments[0].base,
            saved_start: None,
            start_file_enabled: false,
            copy_source: None,
            saved_copy_sources: Vec::new(),
            segments: Arc::new(segments),
            tail: Tail::new(now),
            prepared: None,
            end,
            recovery_point: Offset::ZERO,
            epochs,
            epoch_file: Arc::default(),
            producers: ProducerStates::default(),
            unsynced_markers: Vec::new(),
            transactions_lost: None,
            generation: Arc::new(AtomicU64::new(0)),
            failure: FirstFailure::default(),
            names_changed: 0,
            names_durable: 0,
            unsynced_records: 0,
            has_truncation_marker: false,
            extent: None,
            superseding_below: Offset::ZERO,
            cleaned: Cleaned::NOTHING,
            last_round: None,
            pending_snapshot: None,
            stray_snapshots: true,
            rolled: false,
            epochs_changed: false,
        }
    }

    /// Restores the log start offset, and fits the epoch history to the log. A log that ends below its saved
    /// start is emptied and restarts there.
    fn recover_start(&mut self, opening: &Opening, report: &mut RecoveryReport) -> Result<(), LogError> {
        let start = opening.start_offset.unwrap_or(Offset::ZERO).max(self.first_segment());
        if start > self.end {
            let truncated = self.truncate_fully_at(start, opening.now)?;
            report.removal.join(truncated.removal);
            report.began_anew = Some(start);
            return Ok(());
        }

        self.start = start;
        let mut changed = self.epochs.truncate_start(start);
        changed |= self.fill_history()?;
        changed |= self.epochs.truncate_end(self.end);
        if changed {
            self.epoch_file.changed();
        }
        Ok(())
    }

    /// Restores the producer state and the transaction indexes. Snapshots above the first scanned segment's
    /// base are not trusted, so the scanned segments are replayed, and a snapshot of the log end is written.
    fn recover_producers(&mut self, opening: &Opening, report: &mut RecoveryReport) -> Result<(), LogError> {
        let first_scanned = self.segments.len().saturating_sub(report.scanned_segments);
        let trusted = self.base_or_end(first_scanned);
        // A snapshot inside a segment may be left over from records that have since been replaced.
        let is_inside_segment = |offset| offset < self.end && self.is_stray_snapshot(offset);
        self.remove_snapshots(|offset| offset > trusted || is_inside_segment(offset))?;

        let Replayed { producers, aborted, unusable } =
            self.replay(&self.segments, trusted..self.end, opening.now)?;
        self.load_aborted(first_scanned, opening.now)?;
        replace_aborted(&self.segments[first_scanned..], aborted)?;
        self.producers = producers;
        self.track_recovered_markers();

        self.remove_snapshots(|offset| unusable.contains(&offset))?;
        report.bad_snapshots = unusable.len();

        if report.scanned_segments > 0 && self.end > self.newest().base {
            self.write_snapshot(self.end)?;
        }
        Ok(())
    }
}

/// The contents of a partition directory after verification and repair.
struct CheckedLog {
    segments: Vec<Arc<Segment>>,
    end: Offset,
    epochs: EpochHistory,
    /// Whether `leader-epoch-checkpoint` must be written again.
    epochs_changed: bool,
}

impl LogFiles {
    /// Opens the segment files, and determines where gaps are allowed. Returns the log's current files, and
    /// separately those that a copy of the directory has left over (`leftovers.rs`). Writes nothing.
    pub(super) fn list(
        disk: &Arc<dyn Disk>,
        dir: &Arc<GuardedDir>,
        config: &LogConfig,
        opening: &Opening,
        recovery_point: Offset,
    ) -> Result<(LogFiles, StaleFiles), LogError> {
        let mode = if dir.is_read_only() { OpenMode::Read } else { OpenMode::ReadWrite };
        let mut segments = Vec::new();
        let mut extents = Vec::new();
        let mut starts = Vec::new();
        let mut copy_sources = Vec::new();
        let mut with_aborts = BTreeSet::new();
        for entry in disk.list(dir).at(DiskOp::List, dir)? {
            let file = SegmentFile::parse(&entry.name);
            if let Some((base, kind)) = file
                && SegmentFile::TRANSACTIONS.contains(&kind)
            {
                with_aborts.insert(base);
            }
            extents.extend(Extent::parse(&entry.name));
            starts.extend(start_file::parse(&entry.name));
            copy_sources.extend(CopySource::parse(&entry.name));
            if let (Some((base, SegmentFile::Log)), EntryKind::File) = (file, entry.kind) {
                let path = dir.join(&entry.name);
                let file = disk.open(&path, mode).at(DiskOp::Open, &path)?;
                let size = file.size().at(DiskOp::Read, &path)?;
                segments.push(Arc::new(Segment::new(
                    disk,
                    dir,
                    base,
                    file,
                    size,
                    config.index_interval_bytes,
                    None,
                )));
            }
        }

        for segment in &segments {
            segment.aborted().has_files = with_aborts.contains(&segment.base);
        }

        allow_gaps(&**disk, dir, config, extents.iter().copied().reduce(Extent::allowing_gaps_of))?;
        let listing = Listing { segments, extents, starts };
        let (files, stale) = listing.separate(&**disk, dir, opening, recovery_point)?;
        if files.extent.is_some() {
            allow_gaps(&**disk, dir, config, files.extent)?;
        }
        Ok((LogFiles { copy_sources, ..files }, stale))
    }

    /// Checks that nothing is missing between the log start and the base of segment `last`.
    fn check_closed(&self, last: usize, start: Offset) -> Result<(), LogError> {
        if let Some(extent) = self.extent {
            let first = &self.segments[0];
            first.check_gap(Place { position: 0, offset: extent.first.max(start) }, first.base)?;
        }

        for pair in self.segments.windows(2).take(last).skip(self.chained) {
            let next_base = pair[1].base;
            if next_base > start {
                pair[0].check_reaches(next_base)?;
            }
        }
        Ok(())
    }

    /// Finds the log end and the epoch history, verifying untrusted data. Nothing on disk changes until
    /// verification is complete.
    fn check(
        mut self,
        dir: &Path,
        config: &LogConfig,
        opening: &Opening,
        recovery_point: Offset,
        report: &mut RecoveryReport,
    ) -> Result<CheckedLog, LogError> {
        let Some(newest) = self.segments.last() else {
            return LogFiles::empty_log(dir, opening, recovery_point);
        };

        // Decide which segments to scan: those from the index `first` on, and none if the files are trusted.
        let trusted = opening.clean && load_and_check_active(newest)?;
        let first = if trusted { self.segments.len() } else { self.first_to_scan(opening, recovery_point)? };
        if !opening.clean && first > 0 {
            // The previous process may have truncated the last segment that is not scanned, exactly at the
            // recovery point, and crashed before syncing it. Count a truncation, so that the next sync
            // includes the segment.
            self.segments[first - 1].truncations.fetch_add(1, Ordering::AcqRel);
        }

        // The check for missing segments is skipped if the log has no checkpoint at all. That is how a log is
        // opened after the operator has accepted a loss with an `accept-data-loss` file.
        let has_checkpoint = opening.recovery_point.is_some() || opening.high_watermark.is_some();
        if opening.clean || has_checkpoint {
            self.check_closed(first, opening.start_offset.unwrap_or(Offset::ZERO))?;
        }

        // The checksum does not cover a batch's leader epoch. If the scan shows a damaged one, scan again
        // with that batch counted as invalid.
        let mut scans = self.scan_from(first, config, recovery_point, None)?;
        if let Some(offset) = find_wrong_epoch(&self.segments[0], &scans)? {
            scans = self.scan_from(first, config, recovery_point, Some(offset))?;
        }
        report.scanned_segments = scans.len();
        report.scanned_bytes = scans.iter().map(|scanned| scanned.end.position).sum();

        // Find the log end. It must not lie below the recovery point, where the data had been synced.
        let mut end = scans.last().map_or(Offset::ZERO, |last| last.end.offset);
        if trusted {
            let newest = &self.segments[self.segments.len() - 1];
            end = newest.offset_at(newest.size())?;
        }
        if end < recovery_point {
            let newest = &self.segments[self.segments.len() - 1];
            let damage = Damage {
                path: newest.path.clone(),
                position: newest.size(),
                offset: end,
                why: "the file ends".to_owned(),
            };
            return Err(LogError::Damaged { recovery_point, damage });
        }

        // The scan stops at a torn segment, and the segments after it leave the log.
        let dropped = self.segments.split_off(first + scans.len());
        let mut epoch_changes = Vec::new();
        for (segment, scanned) in self.segments[first..].iter().zip(&mut scans) {
            segment.set_size(scanned.end.position);
            segment.set_indexes(std::mem::take(&mut scanned.indexes));
            for change in &scanned.epochs {
                if let Some(epoch) = change.epoch {
                    epoch_changes.push((epoch, change.offset));
                }
            }
        }
        let synced = if opening.clean { end } else { recovery_point };
        let (epochs, epochs_changed) = recover_epochs(&self.segments, synced, first, &epoch_changes, report)?;

        self.repair(first, &scans, &dropped, report)?;
        Ok(CheckedLog { segments: self.segments, end, epochs, epochs_changed })
    }

    /// The index of the first segment to verify. After a clean shutdown that is the active one, and after a
    /// crash the one that holds the recovery point, or its predecessor if the two overlap.
    fn first_to_scan(&self, opening: &Opening, recovery_point: Offset) -> Result<usize, LogError> {
        if opening.clean {
            return Ok(self.segments.len() - 1);
        }

        let first = self.segments.partition_point(|segment| segment.base <= recovery_point).saturating_sub(1);
        if first > 0 && overlaps(&self.segments[first - 1], self.segments[first].base)? {
            return Ok(first - 1);
        }
        Ok(first)
    }

    /// Scans the segments from index `first` up to the first torn one. The batch at offset `wrong_epoch`
    /// counts as invalid.
    fn scan_from(
        &self,
        first: usize,
        config: &LogConfig,
        recovery_point: Offset,
        wrong_epoch: Option<Offset>,
    ) -> Result<Vec<Scanned>, LogError> {
        let mut scans: Vec<Scanned> = Vec::new();
        let mut end = Offset::ZERO;
        for (index, segment) in self.segments.iter().enumerate().skip(first) {
            if let Some(last) = scans.last_mut()
                && segment.base > end.max(segment.dir.contiguous_from())
            {
                end_log_at_gap(last, &self.segments[index - 1], segment.base, recovery_point)?;
                break;
            }

            let next = self.segments.get(index + 1).map(|next| next.base);
            let scanned = scan(segment, config.index_interval_bytes, end, next, recovery_point, wrong_epoch)?;
            end = scanned.end.offset;
            let torn = scanned.torn.is_some();
            scans.push(scanned);
            if torn {
                break;
            }
        }
        Ok(scans)
    }

    /// Handles a directory without segments. It is an empty log, unless the recovery point shows that records
    /// are lost.
    fn empty_log(dir: &Path, opening: &Opening, recovery_point: Offset) -> Result<CheckedLog, LogError> {
        let end = opening.start_offset.unwrap_or(Offset::ZERO);
        if end < recovery_point {
            let damage = Damage {
                path: SegmentFile::Log.path(dir, end),
                position: 0,
                offset: end,
                why: "the directory holds no segment".to_owned(),
            };
            return Err(LogError::Damaged { recovery_point, damage });
        }
        Ok(CheckedLog { segments: Vec::new(), end, epochs: EpochHistory::default(), epochs_changed: false })
    }

    /// Removes the torn tail from the disk and rewrites the indexes of the closed segments that were scanned.
    fn repair(
        &self,
        first: usize,
        scans: &[Scanned],
        dropped: &[Arc<Segment>],
        report: &mut RecoveryReport,
    ) -> Result<(), LogError> {
        let newest = &self.segments[self.segments.len() - 1];
        report.torn = scans.last().and_then(|last| last.torn.clone());
        if let Some(torn) = &mut report.torn {
            torn.later_segments = dropped.iter().map(|segment| (segment.base, segment.size())).collect();
            torn_tail::keep(torn, newest, dropped)?;
            dropped.iter().rev().try_for_each(|segment| report.removal.take_segment(segment))?;
            newest.disk.sync_dir(&newest.dir).at(DiskOp::SyncDir, &newest.dir)?;
        }

        for (segment, scanned) in self.segments[first..].iter().zip(scans) {
            report.stale_bytes += scanned.stale;
            if scanned.stale > 0 || scanned.torn.is_some() {
                segment.cut_file()?;
            }
            if segment.base < newest.base {
                segment.save_indexes(0)?;
            }
        }
        Ok(())
    }
}

/// Tells `dir` where the segments may have gaps, according to the log's extent file (`extent.rs`) if it has
/// one.
fn allow_gaps(
    disk: &dyn Disk,
    dir: &GuardedDir,
    config: &LogConfig,
    extent: Option<Extent>,
) -> Result<(), LogError> {
    let cleaner = dir.with_file_name(CLEANER_CHECKPOINT);
    dir.set_contiguous_from(match extent {
        Some(extent) => extent.contiguous_from,

        // Kafka's cleaner may have compacted this log, so a gap is allowed anywhere.
        None if config.compact || disk.exists(&cleaner).at(DiskOp::List, &cleaner)? => NEVER,
        None => Offset::ZERO,
    });
    dir.set_compacted_below(extent.map_or(Offset::ZERO, |extent| extent.compacted_below));
    Ok(())
}

/// Marks a segment as torn because it ends before `next`, the base offset of the following segment. Below the
/// recovery point that is damage.
///
/// Kafka accepts such a gap, but only compaction leaves valid gaps, and compacted data is always synced.
fn end_log_at_gap(
    scanned: &mut Scanned,
    segment: &Segment,
    next: Offset,
    recovery_point: Offset,
) -> Result<(), LogError> {
    let Place { position, offset } = scanned.end;
    let why = format!("the segment ends and the next one begins at offset {next}");
    if offset < recovery_point {
        let damage = Damage { path: segment.path.clone(), position, offset, why };
        return Err(LogError::Damaged { recovery_point, damage });
    }

    scanned.torn = Some(TornTail {
        path: segment.path.clone(),
        position,
        offset,
        bytes: 0,
        why,
        batches_follow: true,
        later_segments: Vec::new(),
        kept: Vec::new(),
    });
    Ok(())
}

/// Whether a trusted segment overlaps the next one, which means that a truncation was not durable. An
/// unreadable segment is also scanned, to locate the damage.
fn overlaps(segment: &Segment, next: Offset) -> Result<bool, LogError> {
    Ok(unless_damaged(segment.offset_at(segment.size()))?.is_none_or(|end| end > next))
}

/// Loads the active segment's indexes. Returns whether they are consistent with the batches after the last
/// index entry, so that the segment needs no scan.
fn load_and_check_active(newest: &Segment) -> Result<bool, LogError> {
    let Some(indexes) = newest.load()? else { return Ok(false) };
    newest.set_indexes(indexes);

    // The log end is taken from the last batch, so that one is verified.
    let checked = newest.offset_at(newest.size()).and_then(|end| {
        if let Some((position, last)) = newest.locate(Offset(end.0 - 1))? {
            newest.batches_from(Place::of(position, &last)).next()?;
        }
        newest.largest()
    });
    Ok(unless_damaged(checked)?.is_some())
}

/// Removes temporary files, files of deleted segments, and indexes without a segment.
fn remove_temporary_files(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let entries = disk.list(dir).at(DiskOp::List, dir)?;
    let names = || entries.iter().filter(|entry| entry.kind == EntryKind::File).map(|entry| &entry.name);
    let files: BTreeSet<_> = names().filter_map(|name| SegmentFile::parse(name)).collect();
    for name in names() {
        // A producer snapshot needs no segment of its name: a shutdown writes one at the log end.
        let orphan = SegmentFile::parse(name).is_some_and(|(base, kind)| {
            !SegmentFile::PRODUCER_STATE.contains(&kind) && !files.contains(&(base, SegmentFile::Log))
        });
        if orphan || name.ends_with(DELETED) || name.ends_with(".tmp") || is_prepared(name) {
            remove(disk, &dir.join(name))?;
        }
    }
    Ok(())
}
