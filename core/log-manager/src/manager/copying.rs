//! The last stage of a repair: the replica copies from the leader, and its old log is set aside.
//!
//! Until the copy has caught up, the old log may hold the only copy of committed records:
//!
//! - Where the leader cannot read a batch, the replica takes it from the old log.
//! - If the replica is elected first, it has lost its source. It restores the old log before it leads.
//! - The old files are deleted only if the copy has all their committed records. Otherwise they become
//!   `*-stray`.

use std::path::PathBuf;

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{LeaderEpoch, Offset, PartitionEpoch, Uuid, WallMs, seeded_bug};
use minikafka_replication::{Replica, SetAsideBatches, Severity};
use minikafka_storage::{Checkpoint, LogConfig, LogError, Reach, ReadLimit};

use super::{Condition, Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::runtime::Runtime;
use crate::set_aside::{Lineage, SetAside};
use crate::store::{Source, Store, restored_reason};
use crate::tasks::{Garbage, Task};

const READ_BYTES: usize = 1 << 20;
/// Bounds how long metadata waits for one step.
const READS_PER_STEP: usize = 32;

/// The state of one replica in this stage.
#[derive(Debug, Default)]
pub(super) struct Copying {
    /// Several if the copy was damaged too.
    pub(super) set_aside: Vec<SetAside>,
    /// Directories that were found at start-up and have not been read yet.
    pub(super) unread: Vec<PathBuf>,
    /// The last metadata, as long as this process has seen a clean leader in every epoch since the damage.
    pub(super) clean_until: Option<(LeaderEpoch, PartitionEpoch)>,
    /// The replica has been in the ISR with everything that its leader had committed.
    pub(super) caught_up: bool,
}

impl Copying {
    pub(super) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.set_aside.iter().map(|it| &it.path).chain(&self.unread)
    }

    /// Reads the directories that were found at start-up.
    pub(super) fn load(&mut self, store: &Store, config: &LogConfig, now: WallMs) -> Result<(), LogError> {
        while let Some(path) = self.unread.last() {
            self.set_aside.push(SetAside::load(store, path, config, now)?);
            self.unread.pop();
        }
        Ok(())
    }

    pub(super) fn observe(&mut self, state: &PartitionState) {
        let clean = self.clean_until.is_some_and(|(leader_epoch, partition_epoch)| {
            // A skipped change may have been an unclean election.
            let complete =
                state.leader_epoch == leader_epoch || state.partition_epoch == partition_epoch.next();
            complete && state.leader.is_some() && state.recovery == Recovery::Recovered
        });
        self.clean_until = clean.then_some((state.leader_epoch, state.partition_epoch));
    }

    /// The most complete of the set-aside logs that `wanted` selects.
    fn best(&self, wanted: impl Fn(&SetAside) -> bool) -> Option<usize> {
        let candidates = self.set_aside.iter().enumerate().filter(|(_, it)| wanted(it));
        candidates.max_by_key(|(_, it)| (it.restorable_end(), it.lineage.end)).map(|(index, _)| index)
    }
}

/// The outcome of one step of appending from a set-aside log.
#[derive(Debug, PartialEq, Eq)]
enum Appended {
    All,
    Some,
    /// The next batch is damaged or compacted, or there is no space for it.
    Stuck,
}

impl<H: Clone> LogManager<H> {
    /// The next step of a follower.
    pub(super) fn continue_copying(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> Result<(), LogError> {
        let (Some(copying), Some(copy)) = (logs.copying.get_mut(&hosted.at), hosted.lineage(rt)) else {
            return Ok(());
        };
        let in_isr = state.isr.contains(&self.config.broker);
        // A leader that has lost its log puts a successor into the ISR without serving it.
        let served = || rt.update(&hosted.handle, |replica, _| replica.status().lag == Some(0));
        copying.caught_up |= in_isr && served();
        seeded_bug!(self.config, SetAsideLogForgotten => copying.caught_up |= in_isr);
        if copying.caught_up {
            return self.finish_copying(rt, logs, hosted, "it has caught up and rejoined the ISR");
        }
        // Retention and DeleteRecords must free this space too, or the copy might never fit.
        for obsolete in copying.set_aside.extract_if(.., |it| it.lies_below(copy.start)) {
            let path = self.store.mark_deleted(&obsolete.path);
            lock(&self.tasks).discard(rt.now().mono, Garbage::Directory(path));
        }
        if rt.update(&hosted.handle, |replica, _| replica.take_leader_storage_error())
            && !in_isr
            && let Some(best) = copying.best(|it| it.checkpoint.is_some() && copy.is_prefix_of(&it.lineage))
        {
            let set_aside = &mut copying.set_aside[best];
            // Beyond its high watermark the log may diverge from the leader's, and the leader of a compacted
            // topic may have removed records that are still here. Then take one batch at a time.
            let compacted = hosted.settings.compaction.is_some();
            let upto = Some(set_aside.committed_end()).filter(|end| *end > copy.end && !compacted);
            self.append_set_aside(rt, hosted, set_aside, upto)?;
        }
        Ok(())
    }

    /// The next step of a replica that was elected. It gets its role once it has the most complete log.
    pub(super) fn prepare_to_lead(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> Result<(), LogError> {
        let Some(copying) = logs.copying.get_mut(&hosted.at) else { return Ok(()) };
        let status = rt.update(&hosted.handle, |replica, _| replica.status());
        let followed_last_leader =
            status.lag == Some(0) && status.leader_epoch.map(LeaderEpoch::next) == Some(state.leader_epoch);
        copying.caught_up |=
            state.recovery == Recovery::Recovered && (state.isr.len() > 1 || followed_last_leader);

        // A lost source may have committed records that this replica never saw. Writes would reuse their
        // offsets, so they wait for the operator.
        let nothing_committed = hosted.settings.replica.min_insync_replicas >= state.replicas.len()
            && copying.set_aside.iter().all(|it| it.checkpoint.is_some_and(|it| it.needed_to_commit));
        let complete = copying.caught_up || copying.clean_until.is_some() || nothing_committed;
        let accepts_loss = hosted.settings.unclean_elections || logs.unverified.contains(&hosted.at);
        let blocked = !(complete || accepts_loss);
        seeded_bug!(self.config, SetAsideLogForgotten => let blocked = false);

        let copy = hosted.lineage(rt).unwrap_or_default();
        let best = copying.best(|it| it.is_ahead_of(&copy, copying.caught_up));
        seeded_bug!(self.config, SetAsideLogForgotten => let best = None::<usize>);
        if let Some(best) = best {
            let set_aside = &mut copying.set_aside[best];
            // A copy that has passed the bad batch can be completed, which gives a log without damage.
            let past_damage = set_aside.checkpoint.is_some_and(|it| it.damaged_at < copy.end);
            let appended = if past_damage && copy.is_prefix_of(&set_aside.lineage) {
                self.append_set_aside(rt, hosted, set_aside, Some(set_aside.lineage.end))?
            } else {
                Appended::Stuck
            };
            match appended {
                Appended::All => {}
                Appended::Some => return Ok(()),
                Appended::Stuck => return self.restore(rt, logs, hosted, best, blocked),
            }
        }
        let reason = if copying.caught_up {
            "it has caught up and rejoined the ISR"
        } else {
            "it lost its source, and leads with the records of its old and new files"
        };
        if blocked {
            self.store.set_restored(&self.store.path_of(&hosted.topic, hosted.at.partition), true)?;
        }
        self.finish_copying(rt, logs, hosted, reason)?;
        if !logs.copying.contains_key(&hosted.at) {
            if blocked {
                let reason = restored_reason(hosted.lineage(rt).unwrap_or_default().end);
                rt.update(&hosted.handle, |replica, out| {
                    replica.mark_damaged(reason, Severity::Restored, out);
                });
            }
            logs.assign_roles(rt, [&hosted.at]);
        }
        Ok(())
    }

    /// Continues the copy with the batches of `set_aside` below `upto`, or with one batch.
    fn append_set_aside(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        set_aside: &mut SetAside,
        upto: Option<Offset>,
    ) -> Result<Appended, LogError> {
        let now = rt.now().wall;
        let log_start = set_aside.lineage.start;
        let high_watermark = set_aside.committed_end();
        let (reads, max_bytes) = if upto.is_some() { (READS_PER_STEP, READ_BYTES) } else { (1, 0) };
        let limit = ReadLimit { max_bytes, upto: upto.unwrap_or(set_aside.lineage.end), at_least_one: true };
        let reader = match set_aside.open(&self.store, &hosted.settings.log, now) {
            Err(error) if error.reach() == Reach::Replica => return Ok(Appended::Stuck),
            log => log?.reader(),
        };
        for _ in 0..reads {
            let Some(from) = hosted.lineage(rt).map(|copy| copy.end) else { return Ok(Appended::Stuck) };
            if from >= limit.upto {
                return Ok(Appended::All);
            }
            let records = match reader.read(from.max(log_start), limit) {
                Err(error) if error.reach() == Reach::Directory => return Err(error),
                Err(_) => return Ok(Appended::Stuck),
                Ok(read) => read.records,
            };
            let batches = SetAsideBatches { records, log_start, high_watermark };
            let append = |replica: &mut Replica, out: &mut _| {
                // A fetch may have changed the log since it was compared.
                let copy = replica.log().map(Lineage::of);
                copy.is_some_and(|it| it.end == from && it.is_prefix_of(&set_aside.lineage))
                    && replica.append_set_aside(now, batches, out)
            };
            if !rt.update(&hosted.handle, append) {
                return Ok(Appended::Stuck);
            }
        }
        Ok(Appended::Some)
    }

    /// Puts a set-aside log back. The incomplete copy is kept as `*-stray`: it may hold a batch that is
    /// damaged in that log.
    fn restore(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        index: usize,
        blocked: bool,
    ) -> Result<(), LogError> {
        let Some(copying) = logs.copying.get_mut(&hosted.at) else { return Ok(()) };
        let SetAside { path, checkpoint: Some(checkpoint), .. } = &copying.set_aside[index] else {
            return Ok(());
        };
        let path = path.clone();
        let checkpoint = *checkpoint;
        let directory = &self.store.directory;
        let save_offsets = || {
            [
                (Checkpoint::RecoveryPoint, checkpoint.recovery_point),
                (Checkpoint::HighWatermark, checkpoint.high_watermark),
                (Checkpoint::LogStart, checkpoint.start),
            ]
            .map(|(file, offset)| directory.save(file, [(hosted.name(), Some(offset))]))
            .into_iter()
            .collect::<Result<(), LogError>>()
        };
        // First, because without its recovery point the log would be truncated at the damage.
        save_offsets()?;
        self.store.set_restored(&path, blocked)?;
        for other in copying.set_aside.iter().filter(|it| it.path != path) {
            self.store.keep_as_stray(&other.path)?;
        }
        copying.set_aside.retain(|it| it.path == path);

        let start = hosted.lineage(rt).unwrap_or_default().start;
        drop(hosted.take_log(rt));
        // A periodic checkpoint may have replaced the offsets meanwhile.
        let saved = save_offsets();
        let restored = directory.restore_damaged(&path, &hosted.topic, hosted.at, Uuid(rt.random()));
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
        logs.assign_roles(rt, [&hosted.at]);
        saved
    }

    /// Deletes the set-aside files once the copy is synced, or keeps them for good.
    fn finish_copying(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        reason: &str,
    ) -> Result<(), LogError> {
        let Some(copying) = logs.copying.get_mut(&hosted.at) else { return Ok(()) };
        let copy = hosted.lineage(rt).unwrap_or_default();
        let needed = copying.set_aside.iter().map(|it| it.lineage.end.min(copy.end)).max();
        let synced = hosted.with_log(rt, |log| log.recovery_point().max(log.start_offset()));
        let durable = synced >= needed;
        let leads = logs.image.partition(hosted.at).is_some_and(|it| it.leader == Some(self.config.broker));
        self.push(rt, Task::SyncAll, hosted.at);
        if !durable && !leads {
            return Ok(());
        }
        if !durable && let Err(error) = self.run_task(rt, hosted, Task::SyncAll) {
            // Leading must not wait for space, so the files are kept instead.
            self.replica_error(rt, &hosted.handle, &error);
            copying.caught_up = false;
        }
        let healthy = !logs.unhealthy.contains_key(&hosted.at);
        let clean = copying.clean_until.is_some();
        let mut reason = reason.to_owned();
        while let Some(set_aside) = copying.set_aside.last_mut() {
            let replaced = healthy
                && copying.caught_up
                && set_aside.is_replaced_by(&copy, clean)
                && (!logs.unverified.contains(&hosted.at)
                    || self.has_copied_last_batch(rt, hosted, set_aside));
            seeded_bug!(self.config, SetAsideLogForgotten => let replaced = true);
            if replaced {
                let path = self.store.mark_deleted(&set_aside.path);
                lock(&self.tasks).discard(rt.now().mono, Garbage::Directory(path));
            } else {
                let stray = self.store.keep_as_stray(&set_aside.path)?;
                reason +=
                    &format!("; {} is kept, because it may hold records that are lost", stray.display());
            }
            copying.set_aside.pop();
        }
        logs.copying.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        rt.update(&hosted.handle, |replica, _| replica.report_set_aside(None));
        if healthy {
            self.repaired(rt, hosted, &reason);
        }
        Ok(())
    }
}

impl<H> Hosted<H> {
    /// `None` if the replica is offline.
    pub(super) fn lineage(&self, rt: &impl Runtime<Handle = H>) -> Option<Lineage> {
        rt.update(&self.handle, |replica, _| replica.log().map(Lineage::of))
    }
}
