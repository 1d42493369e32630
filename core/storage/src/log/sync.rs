//! Plans the syncs of a log, and closes it. A failed sync of log data is never retried.
//!
//! A sync has three steps, so that appends need not wait for the disk. [`Log::sync_plan`] lists the files
//! under the log's lock, [`SyncPlan::run`] syncs them without it, and [`Log::synced`] advances the recovery
//! point.
//!
//! [`Log::epoch_checkpoint`] likewise returns work to run without the lock.
//!
//! In the following cases, a sync does run under the lock:
//!
//! - For `flush.messages`, a follower syncs right after its append, and a leader when it steps down. At other
//!   times a leader syncs only the directory under the lock, and syncs its appends together without the lock.
//! - A truncation is made durable at once. Otherwise a crash could bring records back, or look like data
//!   loss.
//! - A follower syncs the directory before it appends compacted batches, so that the extent file, which
//!   allows their gaps, is durable first.
//! - Retention writes and syncs a producer snapshot for the segment that becomes the oldest, if the existing
//!   snapshot is missing or damaged.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_model::Offset;

use super::Log;
use super::sync_plan::{Step, SyncPlan, Synced};
use crate::error::LogError;
use crate::segment::names::SegmentFile;

/// How far to sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncUpto {
    /// Up to the base offset of the active segment, which is what a roll calls for.
    Sealed,
    /// To the log end.
    End,
}

impl Log {
    /// Plans a sync. Returns `None` if the data is already durable.
    pub fn sync_plan(&self, upto: SyncUpto) -> Option<SyncPlan> {
        let upto = match upto {
            SyncUpto::Sealed => self.newest().base,
            SyncUpto::End => self.end,
        };

        let derived_steps = self.index_steps();
        let is_durable = upto <= self.recovery_point && derived_steps.is_empty();
        if self.dir.is_read_only() || is_durable {
            return None;
        }
        Some(self.plan_upto(upto, derived_steps))
    }

    /// Plans to sync the batches below `upto`, then the files that are derived from them, and last the
    /// directory.
    fn plan_upto(&self, upto: Offset, derived_steps: Vec<Step>) -> SyncPlan {
        let mut steps = self.batch_steps(upto);
        steps.extend(derived_steps);
        if !self.epoch_checkpoint_is_current() {
            steps.push(Step::Epochs(self.epoch_checkpoint()));
        }

        let mut plan = self.plan_of(steps);
        plan.needs_directory_sync = self.names_changed > self.names_durable;
        plan.target.names = self.names_changed;
        plan.target.upto = upto.max(self.recovery_point);
        // The count for `flush.messages` is reduced only by a sync that reaches the log end.
        plan.target.records = if upto == self.end { self.unsynced_records } else { 0 };
        plan
    }

    /// A plan that performs these steps, and leaves the recovery point where it is.
    pub(super) fn plan_of(&self, steps: Vec<Step>) -> SyncPlan {
        let sealed = steps.iter().filter_map(|step| match step {
            Step::SaveIndexes(segment) => Some(segment.clone()),
            Step::Batches { .. } | Step::TransactionIndex(_) | Step::File(_) | Step::Epochs(_) => None,
        });
        SyncPlan {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&self.dir),
            failure: self.failure.clone(),
            sealed: sealed.collect(),
            steps,
            needs_directory_sync: false,
            target: Synced {
                upto: self.recovery_point,
                records: 0,
                names: self.names_durable,
                generation: self.generation.load(Ordering::Acquire),
                is_partial: false,
            },
        }
    }

    /// The syncs of the segments that must be durable for the recovery point to reach `upto`.
    fn batch_steps(&self, upto: Offset) -> Vec<Step> {
        let mut steps = Vec::new();
        for (index, segment) in self.segments.iter().enumerate() {
            let passes_recovery_point =
                self.segments.get(index + 1).is_none_or(|next| next.base > self.recovery_point);
            let is_unsynced = passes_recovery_point && segment.base < upto;
            // A truncation must be durable before the recovery point passes it, or the removed data could
            // reappear.
            if is_unsynced || segment.has_unsynced_truncation() {
                let truncations = segment.truncations.load(Ordering::Acquire);
                steps.push(Step::Batches { segment: Arc::downgrade(segment), truncations });
            }
        }
        steps
    }

    /// The syncs of the transaction indexes that have changed, and of the indexes and producer snapshots of
    /// newly closed segments.
    fn index_steps(&self) -> Vec<Step> {
        // A retired segment, one that is marked as removed, cannot write its index. It is still in the log's
        // list only if its removal has failed and was not undone.
        let with_new_aborts =
            self.segments.iter().filter(|segment| segment.aborted().needs_sync() && !segment.is_retired());
        let mut steps =
            Vec::from_iter(with_new_aborts.map(|segment| Step::TransactionIndex(Arc::downgrade(segment))));

        for (segment, next) in self.segments.iter().zip(&self.segments[1..]) {
            if !segment.indexes_synced.load(Ordering::Acquire) {
                steps.push(Step::SaveIndexes(Arc::downgrade(segment)));
                steps.extend(self.file_steps(SegmentFile::INDEXES, segment.base));
                // The producer snapshot at the end of a segment is named after the base of the next.
                steps.extend(self.file_steps(SegmentFile::PRODUCER_STATE, next.base));
            }
        }
        steps
    }

    /// The syncs of the files that are named after `offset`.
    pub(super) fn file_steps(&self, kinds: [SegmentFile; 2], offset: Offset) -> [Step; 2] {
        kinds.map(|kind| Step::File(kind.path(&self.dir, offset)))
    }

    /// Advances the recovery point after a sync. The recovery point does not move if the log was truncated
    /// since the plan was made, because the synced offsets may then hold other records.
    pub fn synced(&mut self, synced: Synced) {
        self.names_durable = self.names_durable.max(synced.names);
        if synced.generation != self.generation.load(Ordering::Acquire) {
            return;
        }
        self.recovery_point = self.recovery_point.max(synced.upto.min(self.end));
        self.unsynced_records = self.unsynced_records.saturating_sub(synced.records);
        self.forget_synced_markers();
    }

    /// Syncs up to the log end without releasing the log's lock. This is for callers that must wait for the
    /// sync anyway, such as the owner of the metadata log.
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

        // If the log is already durable to its end, no batches need a sync, so the plan goes only up to the
        // first segment's base. A plan still includes any segment with an unsynced truncation. That matters
        // here, because a start after a clean shutdown trusts the file sizes.
        let mut derived_steps = self.index_steps();
        let upto = if self.end > self.recovery_point { self.end } else { self.first_segment() };

        // `index_steps` covers only closed segments. Add the active segment's indexes and the snapshot that
        // was just written.
        derived_steps.extend(self.file_steps(SegmentFile::INDEXES, self.newest().base));
        derived_steps.extend(self.file_steps(SegmentFile::PRODUCER_STATE, self.end));
        let mut plan = self.plan_upto(upto, derived_steps);
        plan.needs_directory_sync = true;

        // The truncation marker stays until the recovery point is checkpointed. The next clean startup
        // removes it.
        plan.run().map(|synced| synced.upto)
    }
}
