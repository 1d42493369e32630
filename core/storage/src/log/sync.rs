//! Syncs and closes a log. A failed sync of log data is never retried.
//!
//! A sync has three steps, so that appends need not wait for the disk. [`Log::sync_plan`] lists the files
//! under the log's lock, [`SyncPlan::run`] syncs them without it, and [`Log::synced`] advances the recovery
//! point.
//!
//! `Log::epoch_checkpoint` returns such a plan too. A plan made before a truncation cannot raise the recovery
//! point afterwards. These cases do sync under the lock:
//!
//! - A follower syncs for `flush.messages` inside the append, and a leader when it steps down. Otherwise
//!   leaders use group commit, and sync only the directory under the lock.
//! - A truncation is made durable at once. Otherwise a crash could bring records back, or look like data
//!   loss.
//! - A follower syncs the directory before it appends compacted batches.
//! - Retention syncs a producer snapshot if the segment that becomes the oldest has no durable one.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use minikafka_model::Offset;

use super::{EpochCheckpoint, Log};
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError, Reach};
use crate::guarded_dir::GuardedDir;
use crate::segment::Segment;
use crate::segment::names::SegmentFile;

/// How far to sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncUpto {
    /// To the base of the newest segment: what a roll calls for.
    Sealed,
    /// To the log end.
    End,
}

/// Syncs to run outside the log's lock. Pass the result to [`Log::synced`].
#[derive(Debug)]
pub struct SyncPlan {
    disk: Arc<dyn Disk>,
    dir: Arc<GuardedDir>,
    /// The log's flag, which takes it offline after a disk failure.
    failed: Arc<AtomicBool>,
    segments: Vec<SegmentSync>,
    /// Index files and snapshots of sealed segments.
    paths: Vec<PathBuf>,
    /// The segments before the active one whose index files are not durable yet.
    sealed: Vec<Arc<Segment>>,
    /// The segments whose transaction index has changed.
    aborted: Vec<Arc<Segment>>,
    /// The epoch history, if its file is outdated.
    epochs: Option<EpochCheckpoint>,
    /// Whether the directory needs a sync, because files were created or renamed.
    names_due: bool,
    /// The log's count of such changes when the plan was made.
    names: u64,
    /// The recovery point after the sync.
    upto: Offset,
    /// The number of records that stop counting towards `flush.messages`.
    records: u64,
    /// The log's count of truncations when the plan was made.
    generation: u64,
}

/// A segment whose batches a plan syncs.
#[derive(Debug)]
struct SegmentSync {
    segment: Arc<Segment>,
    /// How many of the segment's truncations the sync makes durable.
    truncations: u64,
}

/// What a [`SyncPlan`] made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "pass it to Log::synced"]
pub struct Synced {
    upto: Offset,
    records: u64,
    names: u64,
    generation: u64,
}

impl Synced {
    /// Everything below is durable, if the log was not truncated since.
    pub fn upto(&self) -> Offset {
        self.upto
    }
}

impl SyncPlan {
    /// Performs the syncs.
    ///
    /// # Errors
    /// [`LogError::Deleted`] if nothing is left to sync. After resource exhaustion the plan can be run again.
    /// Any other disk error is final: the dirty pages may be gone, and the next sync would report success.
    pub fn run(&self) -> Result<Synced, LogError> {
        let _exclusive = self.dir.lock_sync();
        if self.failed.load(Ordering::Acquire) {
            return Err(LogError::Offline { dir: self.dir.to_path_buf() });
        }

        let outcome = self.sync().map_err(|error| self.dir.classify(&*self.disk, error));
        if let Err(error) = &outcome
            && error.reach() == Reach::Directory
        {
            self.failed.store(true, Ordering::Release);
        }
        outcome
    }

    /// Syncs the batches, then the files that are derived from them, and last the directory.
    fn sync(&self) -> Result<Synced, LogError> {
        for SegmentSync { segment, truncations } in &self.segments {
            segment.log.sync().at(DiskOp::Sync, &segment.path)?;
            segment.cuts_synced.fetch_max(*truncations, Ordering::AcqRel);
        }

        self.sealed.iter().try_for_each(|segment| segment.save_indexes(0))?;
        self.aborted.iter().try_for_each(|segment| segment.sync_aborted())?;
        self.dir.within(|| self.sync_names())?;

        for segment in &self.sealed {
            segment.indexes_synced.store(true, Ordering::Release);
        }
        Ok(Synced { upto: self.upto, records: self.records, names: self.names, generation: self.generation })
    }

    /// Runs the syncs that access files by path.
    fn sync_names(&self) -> Result<(), LogError> {
        for path in &self.paths {
            match self.disk.open(path, OpenMode::ReadWrite) {
                // These files are checked when they are read, so lost pages are no worse than a failed write.
                Ok(file) => file.sync().at(DiskOp::Write, path)?,
                // Retention may have deleted the file since the plan was made.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => return Err(LogError::Io { op: DiskOp::Open, path: path.clone(), source }),
            }
        }

        // The epoch history must cover all durable data, because recovery does not scan below the recovery
        // point.
        if let Some(epochs) = &self.epochs {
            epochs.run_within()?;
        }
        if self.names_due {
            self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir)?;
        }
        Ok(())
    }
}

impl Log {
    /// Plans a sync. Returns `None` if the data is already durable.
    pub fn sync_plan(&self, upto: SyncUpto) -> Option<SyncPlan> {
        let newest = self.newest().base;
        let upto = match upto {
            SyncUpto::Sealed => newest,
            SyncUpto::End => self.end,
        };

        let segments = self.segments_to_sync(upto);
        let has_unsynced_indexes = |segment: &&Arc<Segment>| {
            segment.base < newest && !segment.indexes_synced.load(Ordering::Acquire)
        };
        let sealed: Vec<Arc<Segment>> =
            self.segments.iter().filter(has_unsynced_indexes).map(Arc::clone).collect();
        let aborted: Vec<_> =
            self.segments.iter().filter(|segment| segment.aborted().needs_sync()).cloned().collect();
        let is_durable = upto <= self.recovery_point && sealed.is_empty() && aborted.is_empty();
        if self.dir.is_read_only() || is_durable {
            return None;
        }

        // The producer snapshot at the end of a segment is named after the base of the next.
        let mut paths: Vec<PathBuf> = Vec::new();
        for segment in &sealed {
            let next = self.segments[self.segments.partition_point(|other| other.base <= segment.base)].base;
            paths.extend(SegmentFile::INDEXES.map(|kind| kind.path(&self.dir, segment.base)));
            paths.extend(SegmentFile::PRODUCER_STATE.map(|kind| kind.path(&self.dir, next)));
        }

        Some(SyncPlan {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&self.dir),
            failed: Arc::clone(&self.failed),
            segments,
            paths,
            sealed,
            aborted,
            epochs: self.unwritten_epochs(),
            names_due: self.names_changed > self.names_durable,
            names: self.names_changed,
            upto: upto.max(self.recovery_point),
            records: if upto == self.end { self.unsynced_records } else { 0 },
            generation: self.generation.load(Ordering::Acquire),
        })
    }

    /// The segments that must be synced for the recovery point to reach `upto`.
    fn segments_to_sync(&self, upto: Offset) -> Vec<SegmentSync> {
        let mut due = Vec::new();
        for (at, segment) in self.segments.iter().enumerate() {
            let passes_recovery_point =
                self.segments.get(at + 1).is_none_or(|next| next.base > self.recovery_point);
            let is_unsynced = passes_recovery_point && segment.base < upto;
            // A truncation must be durable before the recovery point passes it, or the removed data could
            // reappear.
            if is_unsynced || segment.cut_pending() {
                let truncations = segment.cuts.load(Ordering::Acquire);
                due.push(SegmentSync { segment: Arc::clone(segment), truncations });
            }
        }
        due
    }

    /// The epoch history to write, or `None` if its file is up to date.
    fn unwritten_epochs(&self) -> Option<EpochCheckpoint> {
        if self.epoch_checkpoint_is_current() { None } else { Some(self.epoch_checkpoint()) }
    }

    /// Advances the recovery point after a sync. It stays if the log was truncated since the plan was made,
    /// because the synced offsets may then hold other records.
    pub fn synced(&mut self, synced: Synced) {
        self.names_durable = self.names_durable.max(synced.names);
        if synced.generation != self.generation.load(Ordering::Acquire) {
            return;
        }
        self.recovery_point = self.recovery_point.max(synced.upto.min(self.end));
        self.unsynced_records = self.unsynced_records.saturating_sub(synced.records);
    }

    /// Syncs up to the log end in place: for a log whose owner waits for it anyway (the metadata log).
    ///
    /// # Errors
    /// As [`SyncPlan::run`].
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        if let Some(plan) = self.sync_plan(SyncUpto::End) {
            let synced = plan.run()?;
            self.synced(synced);
        }
        Ok(())
    }

    /// Closes the log cleanly: completes and trims the indexes, writes a producer snapshot and the epoch
    /// history, and syncs everything. Returns the recovery point to checkpoint, which is the log end.
    ///
    /// # Errors
    /// A disk operation fails: the directory must not be marked as cleanly stopped.
    pub fn close(mut self) -> Result<Offset, LogError> {
        self.modify(|log| {
            log.discard_partial_write()?;
            log.newest().seal()?;
            log.save_pending_snapshot()?;
            if log.end > log.first_segment() { log.write_snapshot(log.end) } else { Ok(()) }
        })?;

        // No ordinary plan includes the active segment's indexes or the last snapshot.
        let indexes = SegmentFile::INDEXES.map(|kind| kind.path(&self.dir, self.newest().base));
        let snapshot = SegmentFile::PRODUCER_STATE.map(|kind| kind.path(&self.dir, self.end));
        let mut plan = self.sync_plan(SyncUpto::End).unwrap_or_else(|| SyncPlan {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&self.dir),
            failed: Arc::clone(&self.failed),
            segments: Vec::new(),
            paths: Vec::new(),
            sealed: Vec::new(),
            aborted: Vec::new(),
            epochs: self.unwritten_epochs(),
            names_due: false,
            names: self.names_changed,
            upto: self.end,
            records: 0,
            generation: self.generation.load(Ordering::Acquire),
        });
        plan.paths.extend(indexes.into_iter().chain(snapshot));

        // A clean start trusts the file sizes, so a truncation at the recovery point must be durable too.
        if plan.segments.is_empty() {
            let cut = self.segments.iter().filter(|segment| segment.cut_pending());
            plan.segments
                .extend(cut.map(|segment| SegmentSync { segment: Arc::clone(segment), truncations: 0 }));
        }
        plan.names_due = true;

        // The truncation marker stays until the recovery point is checkpointed. The next clean startup
        // removes it.
        plan.run().map(|synced| synced.upto)
    }
}
