//! Performs the syncs that a log has planned, without its lock.
//!
//! Retention and truncation continue while a plan runs. The plan holds only weak references to segments,
//! because an open file would keep its disk space after it is unlinked. If a segment is gone by the time of
//! its step, the plan skips it and syncs the directory at the end. Without that sync, this could happen:
//!
//! 1. Retention renames the unsynced segment 0, and the plan skips it.
//! 2. The recovery point passes the segment and is checkpointed.
//! 3. A power loss undoes the rename. Segment 0 is back, torn and below the recovery point, which means
//!    damage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use minikafka_model::Offset;

use super::EpochCheckpoint;
use super::failure::FirstFailure;
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError, Reach};
use crate::guarded_dir::GuardedDir;
use crate::segment::Segment;

/// Syncs to run outside the log's lock. Pass the result to [`Log::synced`](super::Log::synced).
#[derive(Debug)]
pub struct SyncPlan {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: Arc<GuardedDir>,
    /// Takes the log offline after a disk failure.
    pub(super) failure: FirstFailure,
    /// The batches come first, and then the files that are derived from them.
    pub(super) steps: Vec<Step>,
    /// The segments before the active one whose index files the steps make durable.
    pub(super) sealed: Vec<Weak<Segment>>,
    /// Whether the directory needs a sync after the steps, because files were created or renamed.
    pub(super) needs_directory_sync: bool,
    /// The result if every step is performed.
    pub(super) target: Synced,
}

/// One file operation of a [`SyncPlan`].
#[derive(Debug)]
pub(super) enum Step {
    /// Syncs a segment's `.log` file. `truncations` is how often the file had been truncated when the plan
    /// was made. The sync makes those truncations durable too.
    Batches { segment: Weak<Segment>, truncations: u64 },
    /// Writes the index entries that could not be written earlier, because the disk was full.
    SaveIndexes(Weak<Segment>),
    /// Syncs a segment's transaction index.
    TransactionIndex(Weak<Segment>),
    /// Syncs an index file or a producer snapshot.
    File(PathBuf),
    /// Writes the epoch history. It must cover all durable data, because recovery does not scan below the
    /// recovery point.
    Epochs(EpochCheckpoint),
}

/// What a [`SyncPlan`] made durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "pass it to Log::synced"]
pub struct Synced {
    /// The recovery point after the sync.
    pub(super) upto: Offset,
    /// The number of records that stop counting towards `flush.messages`.
    pub(super) records: u64,
    /// The value of the log's `names_changed` counter when the plan was made. The file creations and renames
    /// that it had counted by then are durable.
    pub(super) names: u64,
    /// The log's count of truncations when the plan was made.
    pub(super) generation: u64,
    /// See [`Synced::is_partial()`].
    pub(super) is_partial: bool,
}

impl Synced {
    /// The offset below which the log is durable, unless it was truncated since the plan was made.
    pub fn upto(&self) -> Offset {
        self.upto
    }

    /// Whether the sync fell short because it met a segment in the middle of its removal. A new plan
    /// completes it.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }
}

/// How far a plan has come.
#[derive(Debug)]
struct Progress {
    next_step: usize,
    needs_directory_sync: bool,
    result: Synced,
}

/// A [`SyncPlan`] that is performed one file at a time. The log's other syncs may run between its steps.
#[derive(Debug)]
pub struct SyncInProgress {
    plan: SyncPlan,
    progress: Progress,
}

impl SyncInProgress {
    /// Syncs the next file. Returns the result once there is none left.
    ///
    /// # Errors
    /// As [`SyncPlan::run`]. After any error this sync must be dropped.
    pub fn step(&mut self) -> Result<Option<Synced>, LogError> {
        self.plan.exclusively(|| self.plan.advance(&mut self.progress))
    }
}

impl SyncPlan {
    /// Performs the syncs.
    ///
    /// # Errors
    /// [`LogError::Deleted`] if the log was deleted. After resource exhaustion the plan can be run again. Any
    /// other disk error is final: the dirty pages may be gone, and the next sync would report success.
    pub fn run(&self) -> Result<Synced, LogError> {
        let mut progress = self.initial_progress();
        self.exclusively(|| {
            loop {
                if let Some(synced) = self.advance(&mut progress)? {
                    return Ok(synced);
                }
            }
        })
    }

    /// Turns the plan into a sync that handles one file per call, for a caller that has other work to do in
    /// between.
    pub fn in_steps(self) -> SyncInProgress {
        SyncInProgress { progress: self.initial_progress(), plan: self }
    }

    fn initial_progress(&self) -> Progress {
        Progress { next_step: 0, needs_directory_sync: self.needs_directory_sync, result: self.target }
    }

    /// Runs `work` while holding the lock that excludes other syncs of this log. A disk failure takes the log
    /// offline before that lock is released, so that no later sync can report success for lost pages.
    fn exclusively<T>(&self, work: impl FnOnce() -> Result<T, LogError>) -> Result<T, LogError> {
        let _exclusive = self.dir.lock_sync();
        self.failure.check(&self.dir)?;

        let outcome = work().map_err(|error| self.dir.classify(&*self.disk, error));
        if let Err(error) = &outcome
            && error.reach() == Reach::Directory
        {
            self.failure.record(error);
        }
        outcome
    }

    /// Performs steps until one has synced a file, and returns `None` if work remains. After the last step it
    /// syncs the directory if necessary, and returns the result.
    fn advance(&self, progress: &mut Progress) -> Result<Option<Synced>, LogError> {
        while let Some(step) = self.steps.get(progress.next_step) {
            let has_synced = self.perform(step, progress)?;
            progress.next_step += 1;

            let has_more = progress.next_step < self.steps.len() || progress.needs_directory_sync;
            if has_synced && has_more {
                return Ok(None);
            }
        }

        self.dir.within(|| {
            if progress.needs_directory_sync {
                self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir)?;
            }
            Ok(())
        })?;
        for segment in self.sealed.iter().filter_map(Weak::upgrade) {
            segment.indexes_synced.store(true, Ordering::Release);
        }
        Ok(Some(progress.result))
    }

    /// Performs one step, and returns whether it has synced anything.
    fn perform(&self, step: &Step, progress: &mut Progress) -> Result<bool, LogError> {
        match step {
            Step::Batches { segment, truncations } => {
                let Some(segment) = progress.segment_if_present(segment) else { return Ok(false) };
                segment.log.sync().at(DiskOp::Sync, &segment.path)?;
                segment.truncations_synced.fetch_max(*truncations, Ordering::AcqRel);
                Ok(true)
            }
            Step::SaveIndexes(segment) => {
                if let Some(segment) = segment.upgrade() {
                    segment.save_indexes(0)?;
                }
                Ok(false)
            }
            Step::TransactionIndex(segment) => {
                let Some(segment) = progress.segment_if_present(segment) else { return Ok(false) };
                let is_durable = segment.sync_aborted()?;
                if !is_durable {
                    progress.stop_at(segment.base);
                }
                Ok(is_durable)
            }
            Step::File(path) => self.sync_file(path),
            Step::Epochs(epochs) => self.dir.within(|| epochs.run_within()).map(|()| true),
        }
    }

    /// Syncs a file, or returns false if it does not exist. Retention may have renamed it since the plan was
    /// made.
    fn sync_file(&self, path: &Path) -> Result<bool, LogError> {
        let file = self.dir.within(|| match self.disk.open(path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.at(DiskOp::Open, path).map(Some),
        })?;
        let Some(file) = file else { return Ok(false) };

        // These files are checked when they are read, so lost pages are no worse than a failed write.
        file.sync().at(DiskOp::Write, path)?;
        Ok(true)
    }
}

impl Progress {
    /// Returns the segment if it still exists, and otherwise schedules a sync of the directory.
    ///
    /// A log drops a segment only after it has renamed its files, so syncing the directory makes the removal
    /// durable. A segment that is only marked as removed (retired) is returned and synced like any other,
    /// because its removal may still fail and be undone.
    fn segment_if_present(&mut self, segment: &Weak<Segment>) -> Option<Arc<Segment>> {
        let segment = segment.upgrade();
        self.needs_directory_sync |= segment.is_none();
        segment
    }

    /// Keeps the recovery point from passing `offset`.
    fn stop_at(&mut self, offset: Offset) {
        self.result.upto = self.result.upto.min(offset);
        self.result.records = 0;
        self.result.is_partial = true;
    }
}
