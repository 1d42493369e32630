//! Observes damaged replicas, and performs the steps that [`crate::repair`] decides on.
//!
//! 1. The replica resigns. The controller agrees only if a replica with every committed record leads
//!    afterwards.
//! 2. Once the committed metadata shows that it cannot be elected, it sets its files aside and starts empty.
//! 3. It copies from the leader as any follower does (see `copying`).
//!
//! To *resign* is to ask the controller for removal from the ISR and the ELR. A repair takes one step
//! whenever its partition's metadata changes, and several a second from log maintenance.

use std::collections::BTreeSet;

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{LeaderEpoch, Offset, TopicPartition, Uuid, seeded_bug};
use minikafka_replication::{IsrProposal, Replica, Severity};
use minikafka_storage::{Checkpoint, LogError, SyncUpto};

use super::syncs::sync_now;
use super::{Condition, Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage, RepairStatus};
use crate::metadata::Unelectable;
use crate::repair::{CleanUntil, Context, Copying, Ending, Origin, Progress, State, Step, decide};
use crate::runtime::Runtime;
use crate::set_aside::{Lineage, RepairCheckpoint, SetAside};
use crate::store::{Source, shortened_reason};
use crate::sync_queue::SyncTask;
use crate::tasks::Task;

impl<H: Clone> LogManager<H> {
    /// Starts the repair of a replica that has reported damage or gone offline.
    pub(super) fn inspect(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, at: TopicPartition) {
        if logs.unhealthy.contains_key(&at) {
            return;
        }
        let Some(hosted) = logs.hosted.get(&at) else { return };
        let reason = rt.update(&hosted.handle, |replica, _| {
            replica.damage().map(|damage| damage.reason.clone()).or_else(|| replica.status().offline_reason)
        });
        let Some(reason) = reason else { return };

        // Crash recovery truncates at damage above the recovery point, and opens the log read-only if the
        // damage is in the segment with the recovery point. So move the recovery point past that segment.
        let now = rt.now().wall;
        rt.update(&hosted.handle, |replica, out| replica.with_log(out, |log, _| log.roll_now(now)));
        self.queue_sync(rt, SyncTask::AllAndCheckpoint, at);

        let severity = hosted.severity(rt);
        let fetched_in = logs.image.partition(at).map(|state| state.leader_epoch);
        self.record_damage(rt, logs, at, reason, severity, fetched_in);
        self.advance_repairs(rt, logs, |partition| partition == at);
    }

    /// Lists a replica as damaged, and reports that. `severity` is `None` if it is offline. `fetched_in` is
    /// the last leader epoch in which it may have fetched, or `None` if it has just been opened.
    pub(super) fn record_damage(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        at: TopicPartition,
        reason: String,
        severity: Option<Severity>,
        fetched_in: Option<LeaderEpoch>,
    ) {
        let topic = logs.image.topic_name(at.topic).map(ToString::to_string).unwrap_or_default();
        let partition = at.partition.0;
        // Only damage that was found at run time lacks the count of the records after it. Opening a log has
        // already put that count into the reason.
        let report = match (logs.hosted.get(&at), fetched_in) {
            (Some(hosted), Some(_)) => hosted.with_records_after_damage(rt, &reason),
            _ => reason.clone(),
        };
        self.set_stage(rt, at, RepairStage::Resigning, &report);

        // A log that only has to be compared with its followers has intact files.
        rt.emit(if severity.is_some_and(Severity::awaits_followers) {
            let reason = format!("Looking for a more complete replica: {reason}");
            LogEvent::LogRecovered { topic, partition, reason }
        } else {
            LogEvent::ReplicaDamaged { topic, partition, reason: report }
        });
        logs.unhealthy.insert(at, Condition::Damaged { reason, fetched_in });
    }

    /// Takes the next step for each selected replica that is offline, damaged or copying.
    pub(super) fn advance_repairs(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        selected: impl Fn(TopicPartition) -> bool,
    ) {
        let copying = logs.copying.keys().filter(|at| !logs.unhealthy.contains_key(at));
        let partitions: Vec<_> =
            logs.unhealthy.keys().chain(copying).copied().filter(|at| selected(*at)).collect();
        for at in partitions {
            self.advance_repair(rt, logs, at);
            self.assert_consistent(logs, at);
        }
    }

    /// Observes one replica, decides on its next step, and performs it.
    fn advance_repair(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, at: TopicPartition) {
        let Some(hosted) = logs.hosted.get(&at).cloned() else { return };
        let Some(state) = logs.image.partition(at).cloned() else { return };
        if let Some(copying) = logs.copying.get_mut(&at) {
            copying.observe(&state);
        }

        // Waiting for this replica's disk would hold up the metadata of all partitions. The step is retried.
        if rt.is_stalled(&hosted.handle) {
            return;
        }

        let origin = logs.origin(at);
        seeded_bug!(self.config, UnverifiedLogSalvaged => let origin = Origin::KnownMetadata);
        let leads_displaced = state.leader == Some(self.config.broker) && self.is_displaced(&state);
        seeded_bug!(self.config, ReleaseNotRecorded => let leads_displaced = false);
        let context = Context {
            leads_displaced,
            in_isr: state.isr.contains(&self.config.broker),
            needed_to_commit: hosted.is_needed_to_commit(&state),
            unclean_elections: hosted.settings.unclean_elections,
            compacted: hosted.settings.compaction.is_some(),
            origin,
        };

        let Some(observed) = self.observe(rt, logs, &hosted, &state) else { return };
        let step = decide(observed, context);
        if let Err(error) = self.perform(rt, logs, &hosted, &state, step) {
            self.replica_error(rt, &hosted.handle, &error);
        }
    }

    /// Removes the marks that put a log under suspicion at start-up, once the log leads or has caught up. A
    /// log is marked if it may come from a backup (an *older copy*), is in a log directory that the broker
    /// had left for another (*superseded*), was absent (*new*), or has grown (*restored*).
    ///
    /// When the last older copy is unmarked, this also removes the evidence that would make the next start
    /// mark the logs again: the stale clean shutdown marker, and the old broker epoch in the history file.
    pub(super) fn unmark_compared_logs(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        let is_older_copy = |hosted: &Hosted<H>| {
            seeded_bug!(self.config, StaleMarkerRemovedBeforeCatchUp => return false);
            rt.is_stalled(&hosted.handle)
                || rt.update(&hosted.handle, |replica, _| replica.is_older_copy() || replica.is_superseded())
        };
        let is_pending = |at: &TopicPartition| {
            logs.unhealthy.contains_key(at) || logs.hosted.get(at).is_some_and(is_older_copy)
        };
        logs.superseded.retain(is_pending);
        if let Some(older_copies) = &mut logs.older_copies {
            older_copies.retain(is_pending);
        }
        self.forget_synced_new_logs(rt, logs);

        let has_restored_tail = |hosted: &Hosted<H>| {
            rt.is_stalled(&hosted.handle)
                || rt.update(&hosted.handle, |replica, _| replica.has_restored_tail())
        };
        logs.restored.retain(|at| {
            logs.unhealthy.contains_key(at) || logs.hosted.get(at).is_some_and(has_restored_tail)
        });

        self.save_marks(rt, logs);
        if logs.older_copies.as_ref().is_some_and(BTreeSet::is_empty) {
            match self.store.directory.remove_stale_marker() {
                Ok(()) => logs.older_copies = None,
                Err(error) => self.directory_error(rt, &error),
            }
            if logs.outdated_since.take().is_some() {
                self.checkpoint_history(rt, logs);
            }
        }
    }

    /// Determines the repair state of an unhealthy or copying replica. Returns `None` if the copy has gone
    /// offline and has not been inspected yet.
    fn observe<'a>(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &'a mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> Option<State<'a>> {
        let is_elected = state.leader == Some(self.config.broker);
        // Even a damaged copy is compared with the old logs before it leads.
        let must_choose_log = is_elected && logs.has_set_aside(hosted.at);
        match logs.unhealthy.get(&hosted.at).cloned() {
            Some(Condition::Unopened(_)) => {
                Some(State::Unopened { has_successor: self.has_successor(logs, state) })
            }
            Some(Condition::Damaged { reason, fetched_in }) if !must_choose_log => {
                Some(self.observe_damaged(rt, logs, hosted, state, reason, fetched_in))
            }
            _ if is_elected => Some(Self::observe_elected(rt, logs.copying_of(hosted), hosted, state)),
            _ => self.observe_follower(rt, logs.copying_of(hosted), hosted, state),
        }
    }

    /// Determines whether a damaged replica may give up its log, can resign for a successor, or must stay.
    fn observe_damaged(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        damage: String,
        fetched_in: Option<LeaderEpoch>,
    ) -> State<'static> {
        let proof = Unelectable::of(self.config.broker, state, fetched_in);
        seeded_bug!(self.config, RepairWhileElectable => let proof = Unelectable::forged());
        let has_unverified_records =
            logs.unverified.contains(&hosted.at) && hosted.lineage(rt).is_some_and(|log| log.start < log.end);
        if let Some(proof) = proof {
            return State::Unelectable {
                damage,
                severity: hosted.severity(rt),
                has_unverified_records,
                proof,
            };
        }

        if self.has_successor(logs, state) {
            return State::Replaceable { damage };
        }

        seeded_bug!(self.config, ResignsWithoutSuccessor => self.resign(rt, hosted.at, state));
        let now = rt.now().mono;
        if rt.update(&hosted.handle, |replica, _| replica.awaits_absent_brokers_briefly(now)) {
            return State::AwaitingAbsentBrokers;
        }
        // An empty log may take the place only of a directory that does not exist. Giving up existing files,
        // however damaged, is the operator's decision.
        let lacks_files = || {
            matches!(self.store.exists(&self.store.path_of(&hosted.topic, hosted.at.partition)), Ok(false))
        };
        if rt.update(&hosted.handle, |replica, _| replica.is_left_without_log(now)) && lacks_files() {
            return State::LeftWithoutLog;
        }

        let has_most_complete_log =
            rt.update(&hosted.handle, |replica, _| replica.has_most_complete_log(now));
        State::Irreplaceable { damage, severity: hosted.severity(rt), has_most_complete_log }
    }

    /// Observes a follower that is copying the leader's log. It has caught up once it is in the ISR and its
    /// last fetch showed no lag. Returns `None` if the copy is offline.
    fn observe_follower<'a>(
        &self,
        rt: &impl Runtime<Handle = H>,
        copying: &'a mut Copying,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> Option<State<'a>> {
        let copy = hosted.lineage(rt)?;
        if state.isr.contains(&self.config.broker) {
            // Being in the ISR is not enough. A leader that has lost its own log adds a follower to the ISR
            // to hand over to it, without having sent it any records.
            let has_no_lag = rt.update(&hosted.handle, |replica, _| replica.status().lag == Some(0));
            seeded_bug!(self.config, SetAsideLogForgotten => let has_no_lag = true);
            if has_no_lag {
                copying.progress = Progress::CaughtUp;
            }
        }

        if copying.progress == Progress::CaughtUp {
            return Some(State::CaughtUp);
        }
        let leader_cannot_read = rt.update(&hosted.handle, |replica, _| replica.take_leader_storage_error());
        Some(State::Copying { copying, copy, leader_cannot_read })
    }

    /// Observes a copying replica that the metadata has made the leader, and notes whether it had caught up.
    fn observe_elected<'a>(
        rt: &impl Runtime<Handle = H>,
        copying: &'a mut Copying,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> State<'a> {
        let status = rt.update(&hosted.handle, |replica, _| replica.status());
        let without_lag_in = if status.lag == Some(0) { status.leader_epoch } else { None };
        copying.elected(state, without_lag_in);
        State::Elected { copying, copy: hosted.lineage(rt).unwrap_or_default() }
    }

    /// Performs one step. After an error, the next step is decided from what has been done so far.
    fn perform(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        step: Step,
    ) -> Result<(), LogError> {
        match step {
            Step::AwaitResources | Step::AwaitFollowers => {}
            Step::RecordRelease => self.record_release(rt, hosted.at, state),
            Step::StartEmpty => self.start_empty(rt, logs, hosted),
            Step::LeaveIsr => self.resign(rt, hosted.at, state),
            Step::AwaitSuccessor { damage } => self.await_successor(rt, logs, hosted, &damage),
            Step::Resign { damage } => {
                self.resign(rt, hosted.at, state);
                if !self.report_given_up_directories(rt, hosted) {
                    self.set_stage(rt, hosted.at, RepairStage::Resigning, &damage);
                }
            }

            Step::AcceptLogEnd(ending) => {
                if state.leader == Some(self.config.broker) {
                    self.report_loss(rt, logs, hosted);
                }
                self.accept_log_end(rt, logs, hosted, ending.reason())?;
            }

            Step::SetAside { damage, proof } => {
                self.start_copying(rt, logs, hosted, state, &damage, proof)?;
            }
            Step::Follow { log_start, salvage } => {
                let copying = logs.copying_of(hosted);
                self.delete_set_aside_below(rt, copying, hosted, log_start);
                if let Some(salvage) = salvage {
                    self.append_set_aside(rt, copying, hosted, &salvage)?;
                }
            }
            Step::Finish => self.finish_copying(rt, logs, hosted, Ending::CaughtUp)?,
            Step::Lead(takeover) => {
                assert_eq!(state.leader, Some(self.config.broker), "only a leader restores an old log");
                self.take_over(rt, logs, hosted, takeover)?;
            }
        }
        Ok(())
    }

    /// Whether another live replica is known to hold every committed record.
    fn has_successor(&self, logs: &Logs<H>, state: &PartitionState) -> bool {
        state.isr.iter().chain(&state.elr).any(|id| *id != self.config.broker && logs.image.is_active(*id))
    }

    /// Sends a resignation, unless this is the only replica. It may be lost, so each step sends it again.
    fn resign(&self, rt: &impl Runtime, at: TopicPartition, state: &PartitionState) {
        seeded_bug!(self.config, DamagedReplicaStays => return);
        if state.replicas.len() > 1 {
            rt.propose(at, IsrProposal::resignation(state.leader_epoch, state.partition_epoch));
        }
    }

    /// Reports once that the repair is blocked. If the log start has passed the damage, it clears the damage
    /// instead.
    fn await_successor(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        damage: &str,
    ) {
        if self.report_awaited_directories(rt, hosted) {
            return;
        }

        let reason = hosted.with_records_after_damage(rt, damage);
        // Damage below the log start offset affects only deleted records, but can still stop the cleaner. So
        // it is repaired like any other damage if another replica can lead. Here no other replica can, so the
        // damage is dismissed.
        if rt.update(&hosted.handle, Replica::clear_deleted_damage) {
            logs.unhealthy.remove(&hosted.at);
            self.report_damage_cleared(rt, logs, hosted, Ending::DamageDeleted.reason());
        } else if self.set_stage(rt, hosted.at, RepairStage::Blocked, &reason) {
            let topic = hosted.topic.to_string();
            rt.emit(LogEvent::RepairBlocked { topic, partition: hosted.at.partition.0, reason });
        }
    }

    /// Warns if a leader is about to take writes with a log that is known, or likely, to be incomplete.
    fn report_loss(&self, rt: &impl Runtime<Handle = H>, logs: &Logs<H>, hosted: &Hosted<H>) {
        let Some(Lineage { end, .. }) = hosted.lineage(rt) else { return };
        let committed = self.store.committed_end(&hosted.topic, hosted.at);
        let (given_up, is_superseded) =
            rt.update(&hosted.handle, |replica, _| (replica.accepted_directories(), replica.is_superseded()));
        // A displaced log that was compared with all others, and has given up none, has every record.
        let is_proven =
            hosted.severity(rt) == Some(Severity::Superseded) && !logs.superseded.contains(hosted.at);

        let reason = if end < committed {
            shortened_reason(end, committed)
        } else if let Some(missing) = given_up {
            format!("the log goes on from offset {end}, without any records in {}", missing.describe_loss())
        } else if is_superseded && !is_proven {
            format!(
                "the log goes on from offset {end}, without any records that only the broker's other directory or a \
                 missing replica has"
            )
        } else if hosted.severity(rt) == Some(Severity::Restored) {
            format!(
                "the log goes on from offset {end}, without any records that the source of its repair had added"
            )
        } else {
            return;
        };
        rt.update(&hosted.handle, |replica, _| replica.mark_records_given_up());
        rt.emit(LogEvent::records_lost(&hosted.topic, hosted.at, reason));
    }

    /// Ends the repair of a log whose files are intact.
    fn accept_log_end(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        reason: &str,
    ) -> Result<(), LogError> {
        self.store.clear_restored(&self.store.path_of(&hosted.topic, hosted.at.partition))?;
        logs.unhealthy.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        rt.update(&hosted.handle, Replica::accept_log_end);
        self.report_damage_cleared(rt, logs, hosted, reason);

        // Inspect the replica again, because worse damage may have been found meanwhile.
        self.queue_task(rt, Task::InspectDamage, hosted.at);
        Ok(())
    }

    /// Reports that a log is no longer damaged. If it is the copy of an earlier repair, that repair goes on.
    fn report_damage_cleared(&self, rt: &impl Runtime, logs: &Logs<H>, hosted: &Hosted<H>, reason: &str) {
        if logs.copying.contains_key(&hosted.at) {
            self.set_stage(rt, hosted.at, RepairStage::Copying, reason);
        } else {
            self.repaired(rt, hosted, reason);
        }
    }

    /// Renames the damaged log to `*-damaged`, and follows the leader with an empty one.
    fn start_copying(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        reason: &str,
        _: Unelectable,
    ) -> Result<(), LogError> {
        let is_electable = state.isr.contains(&self.config.broker) || state.elr.contains(&self.config.broker);
        seeded_bug!(self.config, RepairWhileElectable => let is_electable = false);
        assert!(!is_electable, "{:?} gives up its log while it can be elected", hosted.at);

        // The old log may be needed again, so it is synced and gets a checkpoint of its own. The directory
        // does not exist if the damage is that it was lost.
        let at = hosted.at;
        let dir = self.store.path_of(&hosted.topic, hosted.at.partition);
        let exists = self.store.exists(&dir)?;
        if exists {
            sync_now(rt, &hosted.handle, SyncUpto::End)?;
        }
        let lineage = hosted.lineage(rt).unwrap_or_default();
        let mut checkpoint = self.repair_checkpoint(rt, hosted, state, &lineage);
        if logs.unverified.contains(&at) {
            // The controllers have lost the metadata that this log was written under. Any of its records may
            // have been committed, and an election that they consider clean may have chosen a leader without
            // those records.
            checkpoint.high_watermark = checkpoint.high_watermark.max(lineage.end);
            checkpoint.source_epoch = None;
        }
        if exists {
            checkpoint.write(&*self.store.disk, &dir)?;
        }

        drop(hosted.take_log(rt));
        let path = self.store.directory.set_damaged(&hosted.topic, at.partition, Uuid(rt.random()))?;
        let clean_until = checkpoint.source_epoch.map(|_| CleanUntil::of(state));
        let copying = logs.copying.entry(at).or_insert_with(|| Copying { clean_until, ..Copying::default() });
        copying.progress = Progress::Behind;
        if exists {
            copying.set_aside.push(SetAside::new(path.clone(), checkpoint, lineage));
        }

        self.set_stage(rt, at, RepairStage::Copying, reason);
        rt.emit(LogEvent::RepairStarted {
            topic: hosted.topic.to_string(),
            partition: at.partition.0,
            leader: state.leader,
            path: path.display().to_string(),
        });

        // The new log may use the reserved disk space. Otherwise a full disk could block the repair for good:
        // the old files are deleted early only when the new log learns from the leader that the log start has
        // passed them.
        self.unmark_new_log(rt, logs, at);
        self.reserve.create_partition(&dir, || self.open_logs(rt, logs, vec![(at, Source::New)]));
        logs.update_replicas(rt, [&at]);
        Ok(())
    }

    /// Collects the offsets to store with a log that is set aside. For the recovery point and the high
    /// watermark it takes the higher of the replica's value and the checkpointed one. A log that has lost its
    /// tail reports less than it once had, and the checkpoint is the only record of that.
    fn repair_checkpoint(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        lineage: &Lineage,
    ) -> RepairCheckpoint {
        let max_with_checkpoint = |checkpoint, offset: Option<Offset>| {
            let stored = self.store.directory.checkpointed(checkpoint, &hosted.topic, hosted.at.partition);
            stored.max(offset).unwrap_or(Offset::ZERO)
        };
        let (recovery_point, bounds) = rt.update(&hosted.handle, |replica, _| {
            (replica.log().map(|log| log.recovery_point()), replica.bounds())
        });
        let has_clean_leader = state.recovery == Recovery::Recovered;

        RepairCheckpoint {
            topic: hosted.at.topic,
            start: lineage.start,
            recovery_point: max_with_checkpoint(Checkpoint::RecoveryPoint, recovery_point),
            high_watermark: max_with_checkpoint(
                Checkpoint::HighWatermark,
                bounds.map(|bounds| bounds.high_watermark),
            ),
            end: lineage.end,
            damaged_at: match hosted.severity(rt) {
                Some(Severity::Unreadable(offset)) => offset,
                _ => lineage.start,
            },
            source_epoch: if has_clean_leader { Some(state.leader_epoch) } else { None },
            needed_to_commit: hosted.is_needed_to_commit(state),
        }
    }

    /// Reports the end of a repair, and removes its status.
    pub(super) fn repaired(&self, rt: &impl Runtime, hosted: &Hosted<H>, reason: &str) {
        let topic = hosted.topic.to_string();
        let partition = hosted.at.partition.0;
        rt.emit(LogEvent::RepairCompleted { topic, partition, reason: reason.to_owned() });
        lock(&self.repairs).remove(&hosted.at);
    }

    /// Publishes the stage of a repair and its reason. Returns whether the stage changed.
    pub(super) fn set_stage(
        &self,
        rt: &impl Runtime,
        at: TopicPartition,
        stage: RepairStage,
        reason: &str,
    ) -> bool {
        let mut repairs = lock(&self.repairs);
        if let Some(status) = repairs.get_mut(&at).filter(|status| status.stage == stage) {
            reason.clone_into(&mut status.reason);
            return false;
        }
        repairs.insert(at, RepairStatus { stage, reason: reason.to_owned(), since: rt.now().mono });
        true
    }
}

impl<H> Hosted<H> {
    /// Whether `min.insync.replicas` keeps the other replicas from committing without this one.
    fn is_needed_to_commit(&self, state: &PartitionState) -> bool {
        self.settings.replica.min_insync_replicas >= state.replicas.len()
    }

    /// If the damage is one unreadable batch, appends to `reason` how many records follow it. Such a log
    /// still takes writes, so the number changes. Other kinds of damage stop the writes, and their reason
    /// already includes the number.
    fn with_records_after_damage(&self, rt: &impl Runtime<Handle = H>, reason: &str) -> String {
        let following = rt.update(&self.handle, |replica, _| match replica.damage()?.severity {
            Severity::Unreadable(offset) => {
                replica.log().map(|log| log.records_after_damage(offset, Offset::ZERO))
            }
            _ => None,
        });
        following.map_or_else(|| reason.to_owned(), |following| format!("{reason}; {following}"))
    }

    /// The severity of the replica's damage, or `None` if it reports none.
    fn severity(&self, rt: &impl Runtime<Handle = H>) -> Option<Severity> {
        rt.update(&self.handle, |replica, _| replica.damage().map(|damage| damage.severity))
    }
}
