//! Performs the steps of a repair that use or remove a set-aside log. [`crate::repair`] has their rules.
//!
//! A damaged replica renames its log to `*-damaged`, the *set-aside* or *old* log, and fetches a new *copy*
//! from the leader, its *source*. If the source is lost meanwhile, the old log may be the best that is left.

use std::path::Path;
use std::time::Duration;

use minikafka_model::{Offset, Uuid, WallMs, seeded_bug};
use minikafka_replication::{Replica, SetAsideBatches, Severity};
use minikafka_storage::{Checkpoint, LogConfig, LogError, Reach, ReadLimit, SyncUpto};

use super::syncs::sync_now;
use super::{Condition, Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::garbage::Garbage;
use crate::repair::{
    Amount, Copying, Ending, Fate, Health, LeaderLog, Progress, Salvage, Takeover, Writes, fate,
};
use crate::runtime::Runtime;
use crate::set_aside::{Lineage, RepairCheckpoint, SetAside};
use crate::store::{Source, restored_reason};
use crate::sync_queue::SyncTask;

/// The size of one read from a set-aside log.
const READ_BYTES: usize = 1 << 20;
/// The most reads in one step. A step holds the main lock, so this bounds how long new metadata waits.
const READS_PER_STEP: usize = 32;

/// The outcome of one step of appending from a set-aside log.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AppendOutcome {
    /// The copy has reached the wanted offset.
    Complete,
    /// The step has used up its reads. The next one continues.
    Partial,
    /// The next batch is damaged or compacted, or there is no space for it.
    Stuck,
}

impl<H: Clone> LogManager<H> {
    /// Loads the `*-damaged` directories that were found at start-up and have not been read yet.
    pub(super) fn load_set_aside(
        &self,
        copying: &mut Copying,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<(), LogError> {
        while let Some(path) = copying.unread.last() {
            copying.set_aside.push(SetAside::load(&self.store, path, config, now)?);
            copying.unread.pop();
        }
        Ok(())
    }

    /// Deletes the old logs whose records all lie below `log_start`. Retention and DeleteRecords must free
    /// this space too, or the copy might never fit.
    pub(super) fn delete_set_aside_below(
        &self,
        rt: &impl Runtime,
        copying: &mut Copying,
        hosted: &Hosted<H>,
        log_start: Offset,
    ) {
        // After a failure the log stays in the list, and the next step tries again.
        copying
            .set_aside
            .retain(|old| !old.lies_below(log_start) || self.delete_set_aside(rt, hosted, old).is_err());
    }

    /// Deletes an old log. Its `*.torn` files hold records that were once cut off its end. The leader cannot
    /// supply those, so the files are first moved to the new copy's directory. If that fails, the old log is
    /// kept as `*-stray`.
    fn delete_set_aside(
        &self,
        rt: &impl Runtime,
        hosted: &Hosted<H>,
        old: &SetAside,
    ) -> Result<(), LogError> {
        if self.store.take_over_torn_files(&old.path, &hosted.topic, hosted.at).is_err() {
            return self.store.keep_as_stray(&old.path).map(drop);
        }
        let path = self.store.mark_deleted(&old.path);
        self.discard(rt, Duration::ZERO, Garbage::Directory(path));
        Ok(())
    }

    /// Gives the leader role to a replica that was elected during its repair. `takeover` says whether it
    /// leads with the copy, with the copy extended from an old log, or with the old log itself. Extending the
    /// copy can take several calls, and only the last assigns the role.
    pub(super) fn take_over(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        takeover: Takeover,
    ) -> Result<(), LogError> {
        let Takeover { log, writes, ending } = takeover;
        seeded_bug!(self.config, SetAsideLogForgotten => let log = LeaderLog::Copy);
        match log {
            LeaderLog::Copy => {}
            LeaderLog::Completed(salvage) => {
                match self.append_set_aside(rt, logs.copying_of(hosted), hosted, &salvage)? {
                    AppendOutcome::Complete => {}
                    AppendOutcome::Partial => return Ok(()),
                    AppendOutcome::Stuck => return self.restore(rt, logs, hosted, &salvage.from, writes),
                }
            }
            LeaderLog::Restored(path) => return self.restore(rt, logs, hosted, &path, writes),
        }

        // The replica leads with the copy. If it must refuse writes, a marker file records that before the
        // repair ends, so that a restart does not lift the block.
        let is_blocked = writes == Writes::Blocked;
        seeded_bug!(self.config, SetAsideLogForgotten => let is_blocked = false);
        if is_blocked {
            self.store.mark_restored(&self.store.path_of(&hosted.topic, hosted.at.partition))?;
        }
        self.finish_copying(rt, logs, hosted, ending)?;
        assert!(!logs.copying.contains_key(&hosted.at), "{:?} leads while it is copying", hosted.at);

        if is_blocked {
            let reason = restored_reason(hosted.lineage(rt).unwrap_or_default().end);
            rt.update(&hosted.handle, |replica, out| replica.mark_damaged(reason, Severity::Restored, out));
        }
        logs.update_replicas(rt, [&hosted.at]);
        Ok(())
    }

    /// Continues the copy with batches of an old log.
    pub(super) fn append_set_aside(
        &self,
        rt: &impl Runtime<Handle = H>,
        copying: &mut Copying,
        hosted: &Hosted<H>,
        salvage: &Salvage,
    ) -> Result<AppendOutcome, LogError> {
        let set_aside = copying.log_at(&salvage.from);
        assert!(set_aside.checkpoint.is_some(), "{} may be of another topic", salvage.from.display());

        let now = rt.now().wall;
        let log_start = set_aside.lineage.start;
        let high_watermark = set_aside.committed_end();
        let reads = if salvage.amount == Amount::OneBatch { 1 } else { READS_PER_STEP };
        let limit = match salvage.amount {
            Amount::OneBatch => ReadLimit { max_bytes: 0, upto: set_aside.lineage.end, at_least_one: true },
            Amount::Below(upto) => ReadLimit { max_bytes: READ_BYTES, upto, at_least_one: true },
        };
        let reader = match set_aside.open(&self.store, &hosted.settings.log, now) {
            Err(error) if error.reach() == Reach::Replica => return Ok(AppendOutcome::Stuck),
            log => log?.reader(),
        };

        for _ in 0..reads {
            let Some(from) = hosted.lineage(rt).map(|copy| copy.end) else { return Ok(AppendOutcome::Stuck) };
            if from >= limit.upto {
                return Ok(AppendOutcome::Complete);
            }
            let records = match reader.read(from.max(log_start), limit) {
                Err(error) if error.reach() == Reach::Directory => return Err(error),
                Err(_) => return Ok(AppendOutcome::Stuck),
                Ok(read) => read.records,
            };

            let batches = SetAsideBatches { records, log_start, high_watermark };
            let append = |replica: &mut Replica, out: &mut _| {
                // A fetch may have changed the log since it was compared.
                let copy = replica.log().map(Lineage::of);
                copy.is_some_and(|copy| copy.end == from && copy.is_prefix_of(&set_aside.lineage))
                    && replica.append_set_aside(now, batches, out)
            };
            if !rt.update(&hosted.handle, append) {
                return Ok(AppendOutcome::Stuck);
            }
        }
        Ok(AppendOutcome::Partial)
    }

    /// Puts a set-aside log back. The incomplete copy is kept as `*-stray`: it may hold an intact version of
    /// a batch that is damaged in the restored log.
    fn restore(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        path: &Path,
        writes: Writes,
    ) -> Result<(), LogError> {
        let copying = logs.copying_of(hosted);
        let checkpoint = copying.log_at(path).checkpoint.expect("only a log of this topic is restored");

        // Restore the offsets first: without its recovery point, the log would be truncated at the damage.
        self.restore_offsets(hosted, &checkpoint)?;
        match writes {
            Writes::Blocked => self.store.mark_restored(path)?,
            Writes::Allowed(_) => self.store.clear_restored(path)?,
        }
        for other in copying.set_aside.iter().filter(|old| old.path != path) {
            self.store.keep_as_stray(&other.path)?;
        }
        copying.set_aside.retain(|old| old.path == path);

        // Swap the directories. If that fails, the replica stays unopened, and opening it is retried.
        let start = hosted.lineage(rt).unwrap_or_default().start;
        drop(hosted.take_log(rt));
        // A periodic checkpoint may have replaced the offsets meanwhile.
        let saved = self.restore_offsets(hosted, &checkpoint);
        let restored =
            self.store.directory.restore_damaged(path, &hosted.topic, hosted.at, Uuid(rt.random()));
        let source = Source::Existing(self.store.dir_of(&hosted.topic, hosted.at));
        logs.unhealthy.insert(hosted.at, Condition::Unopened(source.clone()));
        let stray = restored?;

        logs.copying.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        lock(&self.repairs).remove(&hosted.at);
        rt.emit(LogEvent::RepairAbandoned {
            topic: hosted.topic.to_string(),
            partition: hosted.at.partition.0,
            path: stray.display().to_string(),
        });

        self.open_logs(rt, logs, vec![(hosted.at, source)]);
        if let Some(reopened) = logs.hosted.get(&hosted.at) {
            // Records that were deleted during the copy stay deleted.
            rt.update(&reopened.handle, |replica, out| {
                replica.with_log(out, |log, high_watermark| log.advance_start(start.min(high_watermark)))
            });
        }
        logs.update_replicas(rt, [&hosted.at]);

        // As after a restart, the reopened log counts as healthy until something reads its damaged batch.
        // Start the scrub, the background search for damage, so that this happens soon.
        lock(&self.timers).scrub_next();
        rt.wake();
        saved
    }

    /// Puts an old log's offsets back into the checkpoints of the log directory. All three are attempted, and
    /// the first error is returned.
    fn restore_offsets(&self, hosted: &Hosted<H>, checkpoint: &RepairCheckpoint) -> Result<(), LogError> {
        let offsets = [
            (Checkpoint::RecoveryPoint, checkpoint.recovery_point),
            (Checkpoint::HighWatermark, checkpoint.high_watermark),
            (Checkpoint::LogStart, checkpoint.start),
        ];
        let results =
            offsets.map(|(file, offset)| self.store.directory.save(file, [(hosted.name(), Some(offset))]));
        results.into_iter().collect()
    }

    /// Ends a repair: deletes each old log that the copy replaces, and keeps the others as `*-stray`.
    ///
    /// The copy must be synced first, or a power loss could destroy its records after the old log is gone. A
    /// follower waits for the background sync, and a later step calls this again. A leader syncs at once.
    pub(super) fn finish_copying(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        ending: Ending,
    ) -> Result<(), LogError> {
        let leads =
            logs.image.partition(hosted.at).is_some_and(|state| state.leader == Some(self.config.broker));
        let health = if logs.unhealthy.contains_key(&hosted.at) { Health::Damaged } else { Health::Healthy };
        let origin = logs.origin(hosted.at);
        let copying = logs.copying_of(hosted);
        let copy = hosted.lineage(rt).unwrap_or_default();

        let synced = hosted.with_log(rt, |log| log.recovery_point().max(log.start_offset()));
        self.queue_sync(rt, SyncTask::All, hosted.at);
        // `None` sorts first: an offline copy counts as unsynced, and without old logs no sync is needed.
        let needs_sync = synced < copying.must_be_synced_to(&copy);
        if needs_sync {
            if !leads {
                return Ok(());
            }
            if let Err(error) = sync_now(rt, &hosted.handle, SyncUpto::End) {
                // A leader cannot wait until the disk has space for the sync. It goes on, and `SyncFailed`
                // makes the loop below keep the old logs.
                self.replica_error(rt, &hosted.handle, &error);
                copying.progress = Progress::SyncFailed;
            }
        }

        let mut reason = ending.reason().to_owned();
        // Each log stays in the list until it is renamed, so that a retry continues with it.
        for last in (0..copying.set_aside.len()).rev() {
            let fate = fate(&copying.set_aside[last], copying, &copy, health, origin);
            let old = &mut copying.set_aside[last];
            let is_replaced = match fate {
                Fate::Delete => true,
                Fate::DeleteIfLastBatchMatches => self.has_copied_last_batch(rt, hosted, old),
                Fate::Keep(_) => false,
            };
            let is_complete = copying.progress == Progress::CaughtUp && copy.end >= old.high_watermark();
            assert!(is_complete || !is_replaced, "{} may hold the last copy", old.path.display());
            seeded_bug!(self.config, SetAsideLogForgotten => let is_replaced = true);

            if is_replaced {
                self.delete_set_aside(rt, hosted, old)?;
            } else {
                let stray = self.store.keep_as_stray(&old.path)?;
                reason += &format!(
                    "; {} is kept, because it may hold records that are lost, which `minikafka log dump --export` prints",
                    stray.display()
                );
            }
            copying.set_aside.pop();
        }

        logs.copying.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        rt.update(&hosted.handle, |replica, _| replica.report_set_aside(None));
        if health == Health::Healthy {
            self.repaired(rt, hosted, &reason);
        }
        Ok(())
    }
}

impl<H> Logs<H> {
    /// Returns the repair state of a replica, which must be copying and have its new log open.
    pub(super) fn copying_of(&mut self, hosted: &Hosted<H>) -> &mut Copying {
        let copying = self.copying.get_mut(&hosted.at).expect("the replica is copying");
        assert!(copying.unread.is_empty(), "{:?} is repaired before its old logs are read", hosted.at);
        copying
    }
}

impl<H> Hosted<H> {
    /// The offsets and epochs of the replica's log, or `None` if it is offline.
    pub(super) fn lineage(&self, rt: &impl Runtime<Handle = H>) -> Option<Lineage> {
        rt.update(&self.handle, |replica, _| replica.log().map(Lineage::of))
    }
}
