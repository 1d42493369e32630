//! Appends batches to the active segment, and rolls a new segment where `roll_plan.rs` calls for one.
//!
//! The log end, the epochs and the producer state advance only after a write has succeeded. The bytes of a
//! failed write are removed, so an append that meets a full disk can be retried.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_model::batch::{Batch, BatchHeader, Stored};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use super::removal::Removal;
use super::roll_plan::{ActiveSegment, MAX_SEGMENT_BYTES, RollPlan, segment_base};
use super::{EpochCheckpoint, Log};
use crate::error::{At, DiskOp, LogError, best_effort, is_resource_exhaustion};
use crate::segment::tail::{Tail, create_segment};

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Bytes written.
    pub bytes: u64,
    /// Whether a new segment was rolled. A sync up to its base is then due, which Kafka does in the
    /// background.
    pub rolled: bool,
    /// Whether the epoch history changed. If so, the caller must write [`Log::epoch_checkpoint`].
    pub epochs_changed: bool,
    /// Whether `flush.messages` calls for a sync.
    pub sync_due: bool,
}

impl Log {
    /// Appends ordered batches that start at or after the log end. Gaps are allowed, for followers of
    /// compacted logs. A leader passes `Batch<Assigned>` and a follower `Batch<Replicated>`. Segments roll
    /// where they would if each batch were appended alone, up to a limit on the number of rolls. Each segment
    /// gets one vectored write, unless its index is nearly full.
    ///
    /// A follower's empty log may be given a batch that begins before its end and reaches beyond it (the
    /// leader's log start lies in the middle of a batch): the log then restarts with that batch.
    ///
    /// Returns `Ok(None)` if `batches` is empty.
    ///
    /// # Errors
    /// After resource exhaustion, the batches that were already written stay in the log (see
    /// [`Log::end_offset`]), and the rest can be retried. After [`LogError::NotBehindEnd`] and
    /// [`LogError::BadBatch`] nothing was written. Otherwise see [`LogError::reach`].
    pub fn append<S: Stored>(
        &mut self,
        batches: &[Batch<S>],
        now: WallMs,
    ) -> Result<Option<Appended>, LogError> {
        self.append_fetched(batches, Offset::ZERO, now)
    }

    /// Like [`Log::append`], for batches that a follower has fetched. `high_watermark` is the leader's. Pass
    /// zero for batches that were not fetched.
    ///
    /// The high watermark is used only if the leader's compaction has removed records from these batches. The
    /// superseding records then lie below that offset, which [`Log::truncation_loses_keys`] needs to know.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn append_fetched<S: Stored>(
        &mut self,
        batches: &[Batch<S>],
        high_watermark: Offset,
        now: WallMs,
    ) -> Result<Option<Appended>, LogError> {
        let outcome = self.modify(|log| log.append_batches(batches, high_watermark, now));
        if outcome.as_ref().is_err_and(LogError::is_resource_exhaustion) {
            // Remember the refused batches, so that a producer's next pipelined batch is not accepted before
            // their retry.
            batches.iter().for_each(|batch| self.batch_refused(batch.header()));

            // `record_gaps` runs before the writes, so it may have allowed gaps beyond the log end.
            self.dir.limit_gaps(self.end);

            // Some batches may have been written before the failure. A follower's next fetch acknowledges
            // them, so they must be synced first if `flush.messages` calls for it.
            if self.flush_due(0) {
                best_effort(self.sync())?;
            }
        }
        outcome
    }

    /// Validates all batches, and then alternates between rolling and writing until none is left.
    fn append_batches<S: Stored>(
        &mut self,
        batches: &[Batch<S>],
        high_watermark: Offset,
        now: WallMs,
    ) -> Result<Option<Appended>, LogError> {
        let Some(first) = batches.first() else { return Ok(None) };
        let base_offset = first.header().base_offset;
        let straddles_empty_log =
            base_offset < self.end && self.is_empty() && first.header().last_offset() >= self.end;
        if straddles_empty_log {
            check_offsets_and_sizes(batches, base_offset)?;
            self.truncate_fully_at(base_offset, now)?.removal.run(&*self.disk)?;
        } else {
            check_offsets_and_sizes(batches, self.end)?;
        }

        self.discard_partial_write()?;
        self.record_gaps(batches, high_watermark)?;
        let records = batches.iter().map(|batch| batch.header().count.max(0) as u64).sum();
        let sync_due = self.flush_due(records);

        let mut plan = RollPlan::new(batches.iter().map(Batch::header), &self.config, now);
        let mut rest = batches;
        while let Some(first) = rest.first() {
            let mut segment = self.active_segment();
            if plan.next_roll(&segment, first.header(), &self.config).is_some() {
                self.roll(segment_base(self.end, first.header()), now)?;
                self.rolled = true;
                segment = self.active_segment();
            }

            // Syncing the directory needs a file descriptor and may need space, so do it while the write can
            // still be refused.
            if sync_due {
                self.sync_directory()?;
            }

            let write = plan.next_write(&segment, rest.iter().map(Batch::header), &self.config);
            let (run, later) = rest.split_at(write.batches);
            self.write(run, write.bytes)?;
            self.record_written(run, now)?;
            rest = later;
        }

        Ok(Some(Appended {
            base_offset,
            last_offset: Offset(self.end.0 - 1),
            bytes: batches.iter().map(|batch| batch.header().size as u64).sum(),
            rolled: std::mem::take(&mut self.rolled),
            epochs_changed: std::mem::take(&mut self.epochs_changed),
            sync_due,
        }))
    }

    /// Whether `flush.messages` calls for a sync after this many more records.
    pub(super) fn flush_due(&self, records: u64) -> bool {
        self.config.flush_messages.is_some_and(|limit| self.unsynced_records + records >= limit)
    }

    /// Syncs the directory if files were created or renamed since its last sync.
    pub(super) fn sync_directory(&mut self) -> Result<(), LogError> {
        if self.names_changed > self.names_durable {
            self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir)?;
            self.names_durable = self.names_changed;
        }
        Ok(())
    }

    /// If these batches skip offsets, as those of a compacted leader do, durably records in the extent file
    /// (`extent.rs`) up to where gaps are allowed. Reads and recovery would otherwise take a gap between
    /// batches for damage.
    fn record_gaps<S: Stored>(
        &mut self,
        batches: &[Batch<S>],
        high_watermark: Offset,
    ) -> Result<(), LogError> {
        let mut end = self.end;
        let mut extent = None;
        for header in batches.iter().map(Batch::header) {
            // A batch spans `last_offset_delta + 1` offsets. It has fewer records only after compaction.
            let lacks_records = header.count <= header.last_offset_delta;
            if header.base_offset > end || lacks_records {
                let extent = extent.get_or_insert_with(|| self.current_extent());
                extent.compacted_below =
                    if lacks_records { header.next_offset() } else { header.base_offset };
                extent.superseding_below = extent.superseding_below.max(high_watermark);

                // The gap is too wide for a segment's index, so it will lie between two segments.
                if segment_base(end, header) > end {
                    extent.contiguous_from = header.base_offset;
                }
            }
            end = header.next_offset();
        }

        let Some(extent) = extent else { return Ok(()) };
        self.save_extent(extent)?;
        self.sync_directory()?;
        self.dir.set_contiguous_from(extent.contiguous_from);
        self.dir.set_compacted_below(extent.compacted_below);
        self.superseding_below = extent.superseding_below;
        Ok(())
    }

    /// Removes the bytes that a failed write has left after the last batch, if there are any.
    pub(super) fn discard_partial_write(&mut self) -> Result<(), LogError> {
        self.tail.discard_partial_write(&self.segments[self.segments.len() - 1])
    }

    /// Whether these batches, at the offsets that follow the log end, would be appended with one write. With
    /// `log_append_time`, their timestamps will be `now`.
    pub fn fits_active_segment<'a>(
        &self,
        batches: impl Iterator<Item = &'a BatchHeader>,
        log_append_time: bool,
        now: WallMs,
    ) -> bool {
        let mut segment = self.active_segment();
        let mut base_offset = self.end;
        for header in batches {
            let max_timestamp = if log_append_time { now.0 } else { header.max_timestamp };
            let header = BatchHeader { base_offset, max_timestamp, ..*header };
            let needs_roll = segment.roll_for(&header, &self.config, now).is_some();
            segment.add(&header);
            base_offset = header.next_offset();
            if needs_roll || segment.bytes > u64::from(self.config.segment_bytes) {
                return false;
            }
        }
        true
    }

    /// What the rules for rolling need to know about the active segment.
    fn active_segment(&self) -> ActiveSegment {
        let newest = self.newest();
        ActiveSegment {
            base: newest.base,
            bytes: newest.size(),
            created: self.tail.created,
            first_timestamp: self.tail.first_timestamp,
            free_index_entries: self.tail.free_index_entries(newest, &self.config),
        }
    }

    /// Writes batches, `bytes` in total, at the end of the active segment. Readers see them only after
    /// [`Log::record_written`].
    fn write<S: Stored>(&mut self, run: &[Batch<S>], bytes: u64) -> Result<(), LogError> {
        let newest = self.newest();
        let position = newest.size();
        let written = match run {
            [one] => newest.log.write_at(one.bytes(), position),
            several => {
                let mut parts: Vec<IoSlice<'_>> =
                    several.iter().map(|batch| IoSlice::new(batch.bytes())).collect();
                newest.log.write_vectored_at(&mut parts, position)
            }
        };
        let Err(source) = written else { return Ok(()) };

        // A part may have reached the file. If it cannot be removed here, the next append tries again.
        let path = newest.path.clone();
        self.tail.partial_write = true;
        let discarded = best_effort(self.discard_partial_write());
        if !is_resource_exhaustion(&source) {
            return Err(LogError::Io { op: DiskOp::Write, path, source });
        }
        discarded?;
        Err(LogError::OutOfSpace { path, wanted: bytes })
    }

    /// Applies written batches to the epochs, the producer state, the log end and the indexes.
    fn record_written<S: Stored>(&mut self, run: &[Batch<S>], now: WallMs) -> Result<(), LogError> {
        let newest = Arc::clone(self.newest());
        let mut has_aborts = false;
        for batch in run {
            let header = batch.header();
            assert!(
                header.base_offset >= self.end,
                "batch {} overlaps the log end {}",
                header.base_offset,
                self.end
            );

            if let Some(epoch) = header.leader_epoch {
                let is_new_epoch = self.epochs.assign(epoch, header.base_offset);
                if is_new_epoch {
                    self.epochs_changed = true;
                    self.epoch_file.changed();
                }
            }
            self.track_unsynced_marker(header);
            if let Some(aborted) = self.producers.appended_at(header, batch.bytes(), now) {
                newest.aborted().push(aborted);
                has_aborts = true;
            }
            self.end = header.next_offset();
            self.unsynced_records += header.count.max(0) as u64;
        }

        self.tail.appended(&newest, &self.config, run.iter().map(Batch::header))?;
        if let Some(range) = self.tail.next_allocation(newest.size(), self.config.segment_bytes) {
            newest.log.allocate_ahead(range);
        }
        if has_aborts { newest.save_aborted() } else { Ok(()) }
    }

    /// Starts a new segment, unless the active one is empty. This works even if the active segment is damaged
    /// or its file was deleted.
    ///
    /// # Errors
    /// The new segment's file cannot be created.
    pub fn roll_now(&mut self, now: WallMs) -> Result<(), LogError> {
        self.modify(|log| if log.newest().size() == 0 { Ok(()) } else { log.roll(log.end, now) })
    }

    /// Starts a new segment for a batch at offset `next`. Syncing the old one is left to [`Log::sync_plan`].
    pub(super) fn roll(&mut self, next: Offset, now: WallMs) -> Result<(), LogError> {
        self.discard_partial_write()?;
        let old = Arc::clone(self.newest());
        let base = next.max(self.end);
        let segment = create_segment(&self.disk, &self.dir, base, &self.config, self.prepared.take())?;
        Arc::make_mut(&mut self.segments).push(segment);
        self.activate(Tail::new(now))?;

        old.seal()?;
        old.log.release_ahead();
        if old.size() == 0 {
            // An empty segment is rolled if its base is too far below the batch for the index. Remove it.
            let mut removal = Removal::default();
            removal.take_segment(&old)?;
            Arc::make_mut(&mut self.segments).retain(|segment| segment.base != old.base);
            self.stray_snapshots = true;
            removal.run(&*self.disk)?;
        }

        self.save_pending_snapshot()?;
        self.write_snapshot(base)
    }

    /// Directs appends to the last segment, preallocates its index files, and updates the extent file.
    pub(super) fn activate(&mut self, tail: Tail) -> Result<(), LogError> {
        self.tail = tail;
        self.names_changed += 1;
        self.newest().save_indexes(self.config.segment_index_bytes)?;
        self.save_first_segment(self.first_segment())
    }

    /// Records the start of an epoch in memory. A new leader calls this with its log end, and a follower
    /// before the first batch of a new epoch. Returns the checkpoint, or `None` if nothing changed. The
    /// caller must write the checkpoint, without the lock, before it appends records of the epoch.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) -> Option<EpochCheckpoint> {
        if !self.epochs.assign(epoch, start) {
            return None;
        }
        self.epoch_file.changed();
        Some(self.epoch_checkpoint())
    }
}

/// Checks that the batches ascend from `end` without overlap, and that each can be stored in a segment.
fn check_offsets_and_sizes<S: Stored>(batches: &[Batch<S>], mut end: Offset) -> Result<(), LogError> {
    for batch in batches {
        let header = batch.header();
        let base = header.base_offset;
        if base < end {
            return Err(LogError::NotBehindEnd { base, end });
        }
        let overflows = base.0.checked_add(i64::from(header.last_offset_delta) + 1).is_none();
        if header.last_offset_delta < 0 || overflows {
            return Err(LogError::BadBatch { base, why: "its offsets are invalid" });
        }
        if header.size as u64 > MAX_SEGMENT_BYTES || header.size != batch.bytes().len() {
            return Err(LogError::BadBatch { base, why: "its size is invalid" });
        }
        end = header.next_offset();
    }
    Ok(())
}

impl Log {
    /// Takes a snapshot of the log, which can be read without the log's lock.
    pub fn reader(&self) -> super::LogReader {
        super::LogReader {
            segments: Arc::clone(&self.segments),
            start: self.start,
            end: self.end,
            epochs: self.epochs.clone(),
            transactions_lost: self.transactions_lost.clone(),
            generation: self.generation.load(Ordering::Acquire),
            current: Arc::clone(&self.generation),
        }
    }
}
