//! Self-repair of a damaged replica.
//!
//! 1. The replica resigns. The controller agrees only if a replica with every committed record leads afterwards.
//! 2. Once the committed metadata shows that it cannot be elected, it sets its files aside and starts empty.
//! 3. It copies from the leader as any follower does (see `copying`).

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{LeaderEpoch, Offset, TopicPartition, Uuid, seeded_bug};
use minikafka_replication::{IsrProposal, Replica, Severity};
use minikafka_storage::{Checkpoint, LogError};

use super::copying::Copying;
use super::{Condition, Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage, RepairStatus};
use crate::metadata::Unelectable;
use crate::runtime::Runtime;
use crate::set_aside::{Lineage, RepairCheckpoint, SetAside};
use crate::store::Source;
use crate::tasks::Task;

impl<H: Clone> LogManager<H> {
    /// Starts the repair of a replica that has reported damage or gone offline.
    pub(super) fn inspect(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, at: TopicPartition) {
        let Some(hosted) = logs.hosted.get(&at).filter(|_| !logs.unhealthy.contains_key(&at)) else { return };
        let reason = rt.update(&hosted.handle, |replica, _| {
            replica.damage().map(|damage| damage.reason.clone()).or_else(|| replica.status().offline_reason)
        });
        let Some(reason) = reason else { return };
        // Crash recovery truncates at damage above the recovery point, and opens the log read-only if the
        // damage is in the segment with the recovery point. So move the recovery point past that segment.
        let now = rt.now().wall;
        rt.update(&hosted.handle, |replica, out| replica.with_log(out, |log, _| log.roll_now(now)));
        self.push(rt, Task::SyncAll, at);
        lock(&self.timers).checkpoint_recovery_points_next();

        let severity = hosted.severity(rt);
        let fetched_in = logs.image.partition(at).map(|it| it.leader_epoch);
        self.record_damage(rt, logs, at, reason, severity, fetched_in);
        self.advance_repairs(rt, logs, |it| it == at);
    }

    pub(super) fn record_damage(
        &self,
        rt: &impl Runtime,
        logs: &mut Logs<H>,
        at: TopicPartition,
        reason: String,
        severity: Option<Severity>,
        fetched_in: Option<LeaderEpoch>,
    ) {
        let topic = logs.image.topic_name(at.topic).map(ToString::to_string).unwrap_or_default();
        let partition = at.partition.0;
        self.set_stage(rt, at, RepairStage::Resigning, &reason);
        rt.emit(if severity == Some(Severity::Shortened) {
            let reason = format!("Looking for a more complete replica: {reason}");
            LogEvent::LogRecovered { topic, partition, reason }
        } else {
            LogEvent::ReplicaDamaged { topic, partition, reason: reason.clone() }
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
        let me = self.config.broker;
        let copying = logs.copying.keys().filter(|at| !logs.unhealthy.contains_key(at));
        let partitions: Vec<_> =
            logs.unhealthy.keys().chain(copying).copied().filter(|at| selected(*at)).collect();
        for at in partitions {
            let Some(hosted) = logs.hosted.get(&at).cloned() else { continue };
            let Some(state) = logs.image.partition(at).cloned() else { continue };
            if let Some(copying) = logs.copying.get_mut(&at) {
                copying.observe(&state);
            }
            // Metadata for all partitions would wait. The step is retried.
            if rt.is_stalled(&hosted.handle) {
                continue;
            }
            let result = match logs.unhealthy.get(&at).cloned() {
                Some(Condition::Unopened(_)) => {
                    if state.isr.contains(&me) && self.has_successor(logs, &state) {
                        self.resign(rt, at, &state);
                    }
                    Ok(())
                }
                Some(_) if state.leader == Some(me) && logs.has_set_aside(at) => {
                    self.prepare_to_lead(rt, logs, &hosted, &state)
                }
                Some(Condition::Damaged { reason, fetched_in }) => {
                    let proof = Unelectable::of(me, &state, fetched_in);
                    seeded_bug!(self.config, RepairWhileElectable => let proof = Unelectable::forged());
                    let needs_copy = logs.unverified.contains(&at)
                        && hosted.lineage(rt).is_some_and(|it| it.start < it.end);
                    match proof {
                        Some(_) if hosted.severity(rt) == Some(Severity::Shortened) && !needs_copy => {
                            self.accept_log_end(rt, logs, &hosted, "it follows a more complete replica")
                        }
                        Some(proof) => self.start_copying(rt, logs, &hosted, &state, &reason, proof),
                        None => self.await_successor(rt, logs, &hosted, &state, reason),
                    }
                }
                None if state.leader == Some(me) => self.prepare_to_lead(rt, logs, &hosted, &state),
                None => self.continue_copying(rt, logs, &hosted, &state),
            };
            if let Err(error) = result {
                self.replica_error(rt, &hosted.handle, &error);
            }
        }
    }

    /// Whether another live replica is known to hold every committed record.
    fn has_successor(&self, logs: &Logs<H>, state: &PartitionState) -> bool {
        state.isr.iter().chain(&state.elr).any(|id| *id != self.config.broker && logs.image.is_active(*id))
    }

    fn resign(&self, rt: &impl Runtime, at: TopicPartition, state: &PartitionState) {
        seeded_bug!(self.config, DamagedReplicaStays => return);
        if state.replicas.len() > 1 {
            rt.resign(at, IsrProposal::resignation(state.leader_epoch, state.partition_epoch));
        }
    }

    fn await_successor(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        reason: String,
    ) -> Result<(), LogError> {
        let has_successor = self.has_successor(logs, state);
        seeded_bug!(self.config, ResignsWithoutSuccessor => if !has_successor { self.resign(rt, hosted.at, state) });
        if has_successor {
            self.resign(rt, hosted.at, state);
            self.set_stage(rt, hosted.at, RepairStage::Resigning, &reason);
            return Ok(());
        }
        let now = rt.now().mono;
        let most_complete = rt.update(&hosted.handle, |replica, _| replica.has_most_complete_log(now));
        match hosted.severity(rt) {
            Some(Severity::Shortened) if most_complete => {
                self.accept_log_end(rt, logs, hosted, "no other replica has more records")?;
            }
            Some(Severity::Shortened) => {}
            Some(Severity::Restored) if hosted.settings.unclean_elections => {
                self.accept_log_end(rt, logs, hosted, "the topic allows unclean elections")?;
            }
            // Only without a successor: damage below the log start can still stop the cleaner.
            _ if rt.update(&hosted.handle, Replica::clear_deleted_damage) => {
                logs.unhealthy.remove(&hosted.at);
                self.repaired(rt, hosted, "the damaged records are below the log start offset");
            }
            _ if self.set_stage(rt, hosted.at, RepairStage::Blocked, &reason) => {
                let topic = hosted.topic.to_string();
                let partition = hosted.at.partition.0;
                rt.emit(LogEvent::RepairBlocked { topic, partition, reason });
            }
            _ => {}
        }
        Ok(())
    }

    /// Ends the repair of a log whose files are intact.
    fn accept_log_end(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        reason: &str,
    ) -> Result<(), LogError> {
        self.store.set_restored(&self.store.path_of(&hosted.topic, hosted.at.partition), false)?;
        logs.unhealthy.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        rt.update(&hosted.handle, Replica::accept_log_end);
        if logs.copying.contains_key(&hosted.at) {
            self.set_stage(rt, hosted.at, RepairStage::Copying, reason);
        } else {
            self.repaired(rt, hosted, reason);
        }
        // Worse damage may have been found meanwhile.
        self.push(rt, Task::InspectDamage, hosted.at);
        Ok(())
    }

    fn start_copying(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        reason: &str,
        _: Unelectable,
    ) -> Result<(), LogError> {
        let at = hosted.at;
        let dir = self.store.path_of(&hosted.topic, hosted.at.partition);
        let exists = self.store.exists(&dir)?;
        if exists {
            self.run_task(rt, hosted, Task::SyncAll)?;
        }
        let lineage = hosted.lineage(rt).unwrap_or_default();
        let mut checkpoint = self.repair_checkpoint(rt, hosted, state, &lineage);
        if logs.unverified.contains(&at) {
            // Any of its records may be committed, and the leader's election may only look clean.
            checkpoint.high_watermark = checkpoint.high_watermark.max(lineage.end);
            checkpoint.source_epoch = None;
        }
        if exists {
            checkpoint.write(&*self.store.disk, &dir)?;
        }
        drop(hosted.take_log(rt));
        let path = self.store.directory.set_damaged(&hosted.topic, at.partition, Uuid(rt.random()))?;
        let clean_until = checkpoint.source_epoch.map(|epoch| (epoch, state.partition_epoch));
        let copying = logs.copying.entry(at).or_insert_with(|| Copying { clean_until, ..Copying::default() });
        copying.caught_up = false;
        copying.set_aside.extend(exists.then(|| SetAside::new(path.clone(), checkpoint, lineage)));
        self.set_stage(rt, at, RepairStage::Copying, reason);
        rt.emit(LogEvent::RepairStarted {
            topic: hosted.topic.to_string(),
            partition: at.partition.0,
            leader: state.leader,
            path: path.display().to_string(),
        });
        // On a full disk the old files can go only when a new log learns that the log start has passed them.
        self.reserve.create_partition(&dir, || self.open_logs(rt, logs, vec![(at, Source::New)]));
        logs.assign_roles(rt, [&at]);
        Ok(())
    }

    /// The checkpoints of a read-only log are evidence of what it has lost, so they count if they are higher.
    fn repair_checkpoint(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
        lineage: &Lineage,
    ) -> RepairCheckpoint {
        let at_least = |checkpoint, offset: Option<Offset>| {
            let stored = self.store.directory.checkpointed(checkpoint, &hosted.topic, hosted.at.partition);
            stored.max(offset).unwrap_or(Offset::ZERO)
        };
        let (recovery_point, bounds) = rt.update(&hosted.handle, |replica, _| {
            (replica.log().map(|it| it.recovery_point()), replica.bounds())
        });
        RepairCheckpoint {
            topic: hosted.at.topic,
            start: lineage.start,
            recovery_point: at_least(Checkpoint::RecoveryPoint, recovery_point),
            high_watermark: at_least(Checkpoint::HighWatermark, bounds.map(|it| it.high_watermark)),
            end: lineage.end,
            damaged_at: match hosted.severity(rt) {
                Some(Severity::Unreadable(offset)) => offset,
                _ => lineage.start,
            },
            source_epoch: (state.recovery == Recovery::Recovered).then_some(state.leader_epoch),
            needed_to_commit: hosted.settings.replica.min_insync_replicas >= state.replicas.len(),
        }
    }

    pub(super) fn repaired(&self, rt: &impl Runtime, hosted: &Hosted<H>, reason: &str) {
        let topic = hosted.topic.to_string();
        let partition = hosted.at.partition.0;
        rt.emit(LogEvent::RepairCompleted { topic, partition, reason: reason.to_owned() });
        lock(&self.repairs).remove(&hosted.at);
    }

    /// Publishes the stage of a repair. Returns whether it changed.
    pub(super) fn set_stage(
        &self,
        rt: &impl Runtime,
        at: TopicPartition,
        stage: RepairStage,
        reason: &str,
    ) -> bool {
        let mut repairs = lock(&self.repairs);
        let changed = repairs.get(&at).is_none_or(|status| status.stage != stage);
        if changed {
            repairs.insert(at, RepairStatus { stage, reason: reason.to_owned(), since: rt.now().mono });
        }
        changed
    }
}

impl<H> Hosted<H> {
    fn severity(&self, rt: &impl Runtime<Handle = H>) -> Option<Severity> {
        rt.update(&self.handle, |replica, _| replica.damage().map(|damage| damage.severity))
    }
}
