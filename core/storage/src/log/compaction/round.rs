//! One compaction round, as a series of short steps.
//!
//! The round maps each dirty key to its latest offset. It then replaces the closed segments, its *sources*,
//! with copies that lack the superseded records. One copy may merge several sources.
//!
//! ```text
//! Map -> AllowGaps -> Start -> DryRun -> Copy -> Swap -> Release
//!                      | ^       | no copy needed           |
//!                      | +-------+--------------------------+
//!                      +-> Finish -> Ended     when no source is left
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, FilterError};

use super::backlog::{Backlog, LastRound, Source};
use super::copy::{SegmentCopy, temporary_path};
use super::error::CompactionError;
use super::key_map::KeyMap;
use super::rules::Rules;
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::guarded_dir::GuardedDir;
use crate::log::removal::{Removal, remove};
use crate::log::{Cleaned, Extent, Log};
use crate::segment::Segment;
use crate::segment::walk::Place;

/// What a round has done so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundStats {
    /// The size of the processed segments before compaction.
    pub bytes_before: u64,
    /// Their size afterwards.
    pub bytes_after: u64,
    /// The number of records removed.
    pub removed_records: u64,
    /// The bytes read and written.
    pub io_bytes: u64,
    /// Whether the keys filled the buffer, so that the round covers only a part of the backlog.
    pub buffer_full: bool,
}

/// The step that a round takes next. The module documentation shows the transitions.
#[derive(Debug)]
enum Phase {
    /// Mapping the keys of the dirty records.
    Map,
    /// Waiting for the log to record the offset below which records may be removed (`../extent.rs`). Without
    /// that, the gaps would count as damage.
    AllowGaps,
    /// About to copy the next segments.
    Start,
    /// Finding out, without writing, whether the next segment needs a copy.
    DryRun(Box<SegmentCopy>, Place),
    /// Writing the copy. As in a dry run, the place is where the scan of the current source resumes.
    Copy(Box<SegmentCopy>, Place),
    /// Waiting for the log to replace this many segments with their copy.
    Swap(usize, Arc<Segment>),
    /// Deleting the files of the segments that the swap replaced. The fields are those of `Swap`.
    Release(usize, Arc<Segment>),
    /// Waiting for the log to record the first dirty offset.
    Finish,
    /// The round is complete, or a step has failed.
    Ended,
}

/// Where the scan of a segment stopped.
enum ScanStop {
    /// The step has read its share of bytes, and the next resumes here.
    Paused(Place),
    /// The visitor returned false.
    Stopped,
    /// Every batch was visited.
    End,
}

/// A copy has filled the disk. The round continues with smaller copies, which may free space.
#[derive(Debug)]
struct DiskFull {
    /// The error of that copy. The round ends with it if a segment was skipped.
    error: LogError,
    /// A segment whose copy would be larger is skipped.
    max_copy_bytes: u64,
    /// Whether a segment was skipped, and so still has superseded records. The first dirty offset must then
    /// not advance. Otherwise the tombstones for those records would expire, and the deleted values would
    /// reappear.
    skipped: bool,
}

/// A compaction round. Call [`Round::work`] without the log's lock, and [`Log::advance_round`] whenever
/// [`Round::needs_log`]. A round can be dropped at any point, and must be dropped after an error. A log may
/// have only one round at a time.
#[derive(Debug)]
pub struct Round {
    disk: Arc<dyn Disk>,
    dir: Arc<GuardedDir>,
    config: LogConfig,
    /// The log's count of truncations when the backlog's snapshot was taken.
    generation: u64,
    /// The log's own counter of truncations.
    current_generation: Arc<AtomicU64>,
    /// The segments left to process. Dropping a replaced one frees its space.
    sources: VecDeque<Source>,
    /// Retention has deleted the sources below this offset.
    first_segment: Offset,
    /// Set once a copy has filled the disk.
    no_space: Option<DiskFull>,
    rules: Rules,
    phase: Phase,
    /// The files that the last swap replaced, until they are deleted.
    replaced: Removal,
    stats: RoundStats,
}

impl Log {
    /// Starts a round on a backlog of this log, with at most `buffer_bytes` for keys. `seed` must be random,
    /// so that producers cannot choose keys whose hashes collide.
    pub fn start_round(&self, backlog: Backlog, buffer_bytes: usize, seed: u128) -> Round {
        Round {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&self.dir),
            config: self.config.clone(),
            generation: backlog.candidate.reader.generation,
            current_generation: Arc::clone(&self.generation),
            rules: Rules::new(&backlog, &self.producers, KeyMap::new(buffer_bytes, seed)),
            sources: backlog.sources.into(),
            first_segment: self.first_segment(),
            no_space: None,
            // A round that only removes expired tombstones skips the mapping. Mapping would give more
            // tombstones a delete horizon, and each horizon triggers another round.
            phase: if backlog.expiry_only { Phase::AllowGaps } else { Phase::Map },
            replaced: Removal::default(),
            stats: RoundStats::default(),
        }
    }

    /// Takes the round's next step if that needs the log's lock. Such a step only renames files. Returns
    /// whether the round is complete.
    ///
    /// # Errors
    /// The log has changed or a rename fails. After resource exhaustion the log is as it was.
    pub fn advance_round(&mut self, round: &mut Round) -> Result<bool, CompactionError> {
        let is_same_log = Arc::ptr_eq(&self.dir, &round.dir);
        if !self.config.compact || !is_same_log || round.is_stale() {
            return Err(CompactionError::Interrupted);
        }

        round.first_segment = self.first_segment();
        round.phase = match &round.phase {
            Phase::AllowGaps => {
                let compacted_below =
                    self.compacted_below().max(round.end_offset()).max(round.rules.mapped_batches_end);
                let superseding_below =
                    self.superseding_below.max(round.rules.later_markers_end().unwrap_or(Offset::ZERO));
                let extent = Extent { compacted_below, superseding_below, ..self.current_extent() };
                self.modify(|log| log.save_extent(extent))?;
                self.dir.set_compacted_below(compacted_below);
                self.superseding_below = superseding_below;
                Phase::Start
            }
            // Retention has deleted a source meanwhile, so the copy is abandoned.
            Phase::Swap(_, copy) if copy.base < round.first_segment => Phase::Start,
            Phase::Swap(count, copy) => {
                // Retention deletes from the front, so the other sources exist if the first does.
                let first =
                    self.segments.iter().position(|segment| Arc::ptr_eq(segment, &round.sources[0].segment));
                let first = first.ok_or(CompactionError::Interrupted)?;
                let path = temporary_path(&self.dir);
                round.replaced = self.modify(|log| log.swap(first..first + count, copy, &path))?;
                Phase::Release(*count, Arc::clone(copy))
            }
            Phase::Finish => {
                // This round has skipped the undecided transactions, so the log stays dirty from the first of
                // them on.
                let first_dirty = round.end_offset().min(round.rules.undecided.last_stable);
                let cleaned = Cleaned { first_dirty, next_horizon: round.rules.next_horizon };
                self.modify(|log| log.save_cleaned(cleaned))?;
                self.last_round =
                    Some(LastRound { undecided: round.rules.undecided.clone(), end: round.end_offset() });
                Phase::Ended
            }
            _ => return Ok(false),
        };
        Ok(matches!(round.phase, Phase::Ended))
    }
}

impl Round {
    /// What the round has done so far.
    pub fn stats(&self) -> RoundStats {
        self.stats
    }

    /// The offset up to which the keys are mapped.
    pub fn end_offset(&self) -> Offset {
        self.rules.mapped_end
    }

    /// The memory that the keys take.
    pub fn buffer_bytes(&self) -> usize {
        self.rules.keys.bytes_used()
    }

    /// Whether the next step is [`Log::advance_round`].
    pub fn needs_log(&self) -> bool {
        matches!(self.phase, Phase::AllowGaps | Phase::Swap(..) | Phase::Finish)
    }

    /// Whether the log was truncated since the round's snapshot of it.
    fn is_stale(&self) -> bool {
        self.current_generation.load(Ordering::Acquire) != self.generation
    }

    /// Takes one step, which reads or decompresses about `max_bytes` and at least one batch.
    ///
    /// # Errors
    /// See [`CompactionError`].
    pub fn work(&mut self, max_bytes: u64) -> Result<(), CompactionError> {
        let next = match std::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Map => self.map(max_bytes),
            Phase::Start => self.start_copy(),
            Phase::DryRun(copy, place) => self.dry_run(copy, place, max_bytes),
            Phase::Copy(copy, place) => self.copy(copy, place, max_bytes),
            Phase::Release(count, copy) => self.delete_replaced(count, &copy),
            waiting => Ok(waiting),
        };

        // A concurrent truncation looks like damage, so this check comes before the step's own error.
        if self.is_stale() {
            return Err(CompactionError::Interrupted);
        }
        self.phase = next?;
        Ok(())
    }

    /// Maps the keys of the next dirty batches, and returns the next phase. If the key map fills up, the
    /// round is limited to the sources that it has reached.
    fn map(&mut self, max_bytes: u64) -> Result<Phase, CompactionError> {
        let from = self.rules.mapped_end;
        let index = self.sources.partition_point(|source| source.end <= from);
        let Some(Source { segment, .. }) = self.sources.get(index) else { return Ok(Phase::AllowGaps) };
        let place = match segment.locate(from)? {
            Some((position, header)) => Place::of(position, &header),
            None => Place { position: segment.size(), offset: from },
        };

        match self.scan(index, place, max_bytes, Rules::map)? {
            ScanStop::Paused(_) => {}
            // A gap at the end of a segment counts as cleaned (KAFKA-8764).
            ScanStop::End => self.rules.mapped_end = self.sources[index].end,
            ScanStop::Stopped => {
                self.stats.buffer_full = true;
                self.sources.retain(|source| source.segment.base < self.rules.mapped_end);
                return Ok(Phase::AllowGaps);
            }
        }
        Ok(Phase::Map)
    }

    /// Begins the dry run of the next source that retention has not deleted, or ends the round if none is
    /// left.
    fn start_copy(&mut self) -> Result<Phase, CompactionError> {
        let deleted = self.sources.partition_point(|source| source.segment.base < self.first_segment);
        self.sources.drain(..deleted);
        // An abandoned copy still takes space.
        if deleted > 0 || self.no_space.is_some() {
            self.dir.within(|| remove(&*self.disk, &temporary_path(&self.dir)))?;
        }

        let Some(Source { segment, .. }) = self.sources.front() else {
            return match self.no_space.take() {
                Some(DiskFull { error, skipped: true, .. }) => Err(error.into()),
                _ => Ok(Phase::Finish),
            };
        };

        self.rules.transactions.forget_below(segment.base);
        Ok(Phase::DryRun(
            Box::new(SegmentCopy::dry_run(&self.dir, segment.base, &self.config)),
            segment.start(),
        ))
    }

    /// Filters the next batches without writing. Starts a copy if the first source changes or the second fits
    /// beside it, and otherwise leaves the first source as it is.
    fn dry_run(
        &mut self,
        mut copy: Box<SegmentCopy>,
        place: Place,
        max_bytes: u64,
    ) -> Result<Phase, CompactionError> {
        // One changed record in the first source shows that it needs a copy, so the scan can stop there. If
        // the disk is short of space, the scan goes on to measure the size of the copy.
        let needs_size = self.no_space.is_some();
        let scanned = self.scan(copy.sources, place, max_bytes, |rules, header, bytes| {
            copy.add(header, bytes, rules.filter(header, bytes)?, rules.needs_header(header));
            let is_first_source = copy.sources == 0;
            let keep_scanning =
                if is_first_source { needs_size || !copy.changes_records() } else { !copy.overflows() };
            Ok(keep_scanning)
        })?;

        let first = Arc::clone(&self.sources[0].segment);
        let needs_copy = match scanned {
            ScanStop::Paused(place) => return Ok(Phase::DryRun(copy, place)),
            // A stop in the first source means that it changes, and needs a copy. A stop in the second means
            // that the first is unchanged and the second does not fit beside it.
            ScanStop::Stopped => copy.sources == 0,
            ScanStop::End => {
                copy.end_source();
                if copy.equals(&first)
                    && let Some(place) = self.next_to_merge(&copy)?
                {
                    return Ok(Phase::DryRun(copy, place));
                }
                !copy.equals(&first)
            }
        };

        if needs_copy {
            match &mut self.no_space {
                Some(no_space) if copy.size() > no_space.max_copy_bytes => no_space.skipped = true,
                _ => {
                    let real_copy = SegmentCopy::create(&first, &self.config)?;
                    return Ok(Phase::Copy(Box::new(real_copy), first.start()));
                }
            }
        }

        self.stats.bytes_before += first.size();
        self.stats.bytes_after += first.size();
        self.sources.pop_front();
        Ok(Phase::Start)
    }

    /// The start of the next source, if the copy should continue with it.
    fn next_to_merge(&self, copy: &SegmentCopy) -> Result<Option<Place>, LogError> {
        let Some(next) = self.sources.get(copy.sources) else { return Ok(None) };
        if self.no_space.is_none() && copy.accepts(next)? { Ok(Some(next.segment.start())) } else { Ok(None) }
    }

    /// Filters the next batches into the copy, and finishes it when no further source fits. The first time
    /// that the disk fills up, it starts the source again with a limit on the size of copies.
    fn copy(
        &mut self,
        mut copy: Box<SegmentCopy>,
        place: Place,
        max_bytes: u64,
    ) -> Result<Phase, CompactionError> {
        let scanned = self.scan(copy.sources, place, max_bytes, |rules, header, bytes| {
            copy.add(header, bytes, rules.filter(header, bytes)?, rules.needs_header(header));
            Ok(!copy.overflows())
        })?;

        match copy.write() {
            Err(CompactionError::Log(error)) if error.is_resource_exhaustion() && self.no_space.is_none() => {
                // Later copies may take three quarters of what fitted. The rest is left to producers.
                self.no_space =
                    Some(DiskFull { error, max_copy_bytes: copy.written() / 4 * 3, skipped: false });
                return self.start_copy();
            }
            written => self.stats.io_bytes += written?,
        }

        match scanned {
            ScanStop::Paused(place) => return Ok(Phase::Copy(copy, place)),
            ScanStop::End => {
                copy.end_source();
                if let Some(place) = self.next_to_merge(&copy)? {
                    return Ok(Phase::Copy(copy, place));
                }
            }
            // The current source does not fit, so the copy ends before it.
            ScanStop::Stopped => {}
        }
        self.finish_copy(*copy)
    }

    /// Makes a copy durable and ready to replace its sources.
    fn finish_copy(&mut self, copy: SegmentCopy) -> Result<Phase, CompactionError> {
        let count = copy.sources;
        let first = &*self.sources[0].segment;
        self.stats.removed_records += copy.removed_records();
        let segment = copy.finish(first)?;
        self.merge_aborted(count, &segment)?;
        self.stats.bytes_before +=
            self.sources.range(..count).map(|source| source.segment.size()).sum::<u64>();
        self.stats.bytes_after += segment.size();

        // Records without timestamps expire by the file's modification time, so the copy inherits it. A
        // failure only delays their expiry.
        let last = &self.sources[count - 1].segment.path;
        let _ = self
            .dir
            .within(|| self.disk.copy_modified(last, &temporary_path(&self.dir)).at(DiskOp::Write, last));

        // The extent file, renamed in `AllowGaps`, must be durable before the gaps appear.
        self.sync_directory()?;
        Ok(Phase::Swap(count, Arc::new(segment)))
    }

    /// Gives a copy the transaction index of its sources. The files are written after the swap.
    fn merge_aborted(&self, count: usize, copy: &Segment) -> Result<(), LogError> {
        let mut entries = Vec::new();
        let mut has_files = false;
        for source in self.sources.range(..count) {
            let index = source.segment.aborted();
            has_files |= index.has_files;
            entries.extend(index.entries.iter().filter(|entry| self.rules.transactions.keeps_entry(entry)));
        }

        if has_files {
            // The index file of the first source has the same name as that of the copy. Invalidate it, so
            // that a start after a crash rebuilds it, whether or not the swap has happened.
            self.sources[0].segment.invalidate_aborted()?;
            let mut index = copy.aborted();
            index.has_files = true;
            index.replace(entries);
        }
        Ok(())
    }

    /// Makes a swap durable, deletes the `count` sources that it replaced, and writes the copy's indexes.
    fn delete_replaced(&mut self, count: usize, copy: &Segment) -> Result<Phase, CompactionError> {
        self.sync_directory()?;
        self.dir.within(|| self.replaced.run(&*self.disk))?;
        self.replaced = Removal::default();
        self.sources.drain(..count);

        copy.save_indexes(0)?;
        best_effort(copy.sync_aborted())?;
        Ok(Phase::Start)
    }

    fn sync_directory(&self) -> Result<(), LogError> {
        self.dir.within(|| self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir))
    }

    /// Visits the batches of a source until `visit` returns false. They are verified as for a fetch, because
    /// a copy would give damaged data a valid checksum and make missing data look compacted.
    fn scan(
        &mut self,
        index: usize,
        from: Place,
        max_bytes: u64,
        mut visit: impl FnMut(&mut Rules, &BatchHeader, &Bytes) -> Result<bool, FilterError>,
    ) -> Result<ScanStop, CompactionError> {
        let Source { segment, end } = &self.sources[index];
        let decoded_before = self.rules.decoded_bytes;
        let mut scan = segment.batches_from(from);
        while let Some((position, header, bytes)) = scan.next()? {
            if !self.rules.epochs.matches(&header) {
                return Err(segment.wrong_epoch(position, &header).into());
            }
            if header.last_offset() >= *end {
                return Err(segment.overlap(position, &header).into());
            }

            self.stats.io_bytes += bytes.len() as u64;
            let visited = visit(&mut self.rules, &header, &bytes);
            if !visited.map_err(|error| CompactionError::Batch(header.base_offset, error))? {
                return Ok(ScanStop::Stopped);
            }

            let decoded = self.rules.decoded_bytes - decoded_before;
            let read = scan.place().position - from.position;
            if decoded.max(read) >= max_bytes {
                return Ok(ScanStop::Paused(scan.place()));
            }
        }

        segment.check_gap(scan.place(), *end)?;
        Ok(ScanStop::End)
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        // Remove the unfinished copy and the replaced files. If that fails, they are removed when the log is
        // next opened.
        let _ = self
            .dir
            .within(|| remove(&*self.disk, &temporary_path(&self.dir)).and(self.replaced.run(&*self.disk)));
    }
}
