//! Self-repair of a damaged replica.
//!
//! 1. The replica resigns. The controller agrees only if another replica leads afterwards.
//! 2. Once the committed metadata shows that it cannot be elected, it sets its files aside and starts empty.
//! 3. It copies from the leader as any follower does. The old files are removed when it is back in the ISR.

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{LeaderEpoch, TopicPartition, Uuid};
use minikafka_replication::{IsrProposal, Replica};
use minikafka_storage::LogError;

use super::{Condition, Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage, RepairStatus};
use crate::metadata::Unelectable;
use crate::runtime::Runtime;
use crate::store::Source;
use crate::tasks::{Garbage, Task};

impl<H: Clone> LogManager<H> {
    /// Starts the repair of a replica that has reported damage or gone offline.
    pub(super) fn inspect(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, at: TopicPartition) {
        let Some(hosted) = logs.hosted.get(&at).filter(|_| !logs.unhealthy.contains_key(&at)) else { return };
        let reason = rt.update(&hosted.handle, |replica, _| {
            replica.damage().map(|damage| damage.reason.clone()).or_else(|| replica.status().offline_reason)
        });
        let Some(reason) = reason else { return };
        let fetched_in = logs.image.partition(at).map(|state| state.leader_epoch);
        self.record_damage(rt, logs, at, reason, fetched_in);
        self.advance_repairs(rt, logs, |it| it == at);
    }

    pub(super) fn record_damage(
        &self,
        rt: &impl Runtime,
        logs: &mut Logs<H>,
        at: TopicPartition,
        reason: String,
        fetched_in: Option<LeaderEpoch>,
    ) {
        let topic = logs.image.topic_name(at.topic).map(ToString::to_string).unwrap_or_default();
        self.set_stage(rt, at, RepairStage::Resigning, &reason);
        rt.emit(LogEvent::ReplicaDamaged { topic, partition: at.partition.0, reason: reason.clone() });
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
        let copying = logs.damaged_copies.keys().filter(|at| !logs.unhealthy.contains_key(at));
        let partitions: Vec<_> =
            logs.unhealthy.keys().chain(copying).copied().filter(|at| selected(*at)).collect();
        for at in partitions {
            let Some(hosted) = logs.hosted.get(&at).cloned() else { continue };
            let Some(state) = logs.image.partition(at).cloned() else { continue };
            let result = match logs.unhealthy.get(&at).cloned() {
                Some(Condition::Damaged { reason, fetched_in }) => {
                    let forged = Unelectable::forged(self.config.has(SeededBug::RepairWhileElectable));
                    match Unelectable::of(me, &state, fetched_in).or(forged) {
                        Some(proof) => self.start_copying(rt, logs, &hosted, &state, &reason, proof),
                        None => {
                            self.await_successor(rt, logs, &hosted, &state, reason);
                            Ok(())
                        }
                    }
                }
                Some(Condition::Unopened(_))
                    if state.isr.contains(&me) && self.has_successor(logs, &state) =>
                {
                    self.resign(rt, at, &state);
                    Ok(())
                }
                None if state.isr.contains(&me) => self.finish(rt, logs, &hosted, &state),
                Some(Condition::Unopened(_)) | None => Ok(()),
            };
            if let Err(error) = result {
                self.directory_error(rt, &error);
            }
        }
    }

    /// Whether another live replica is known to hold every committed record.
    fn has_successor(&self, logs: &Logs<H>, state: &PartitionState) -> bool {
        state.isr.iter().chain(&state.elr).any(|id| *id != self.config.broker && logs.image.is_active(*id))
    }

    fn resign(&self, rt: &impl Runtime, at: TopicPartition, state: &PartitionState) {
        if state.replicas.len() > 1 && !self.config.has(SeededBug::DamagedReplicaStays) {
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
    ) {
        // A new copy is better, because damage below the log start can still stop the cleaner.
        if !self.has_successor(logs, state) && rt.update(&hosted.handle, Replica::clear_deleted_damage) {
            logs.unhealthy.remove(&hosted.at);
            return self.repaired(rt, hosted, "the damaged records are below the log start offset");
        }
        // Also without a successor: the topic may allow an unclean election.
        self.resign(rt, hosted.at, state);
        if self.has_successor(logs, state) {
            self.set_stage(rt, hosted.at, RepairStage::Resigning, &reason);
        } else if self.set_stage(rt, hosted.at, RepairStage::Blocked, &reason) {
            let (topic, partition) = (hosted.topic.to_string(), hosted.at.partition.0);
            rt.emit(LogEvent::RepairBlocked { topic, partition, reason });
            // Writes continue. Crash recovery truncates at damage above the recovery point, so move the recovery
            // point past the damaged segment.
            let now = rt.now().wall;
            rt.update(&hosted.handle, |replica, out| replica.with_log(out, |log, _| log.roll_now(now)));
            self.push(rt, Task::SyncAll, hosted.at);
            lock(&self.timers).checkpoint_recovery_points_next();
        }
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
        let (at, directory, id) = (hosted.at, &self.store.directory, Uuid(rt.random()));
        drop(hosted.take_log(rt));
        let copies = logs.damaged_copies.entry(at).or_default();
        // A leader from an unclean election may lack records that these files hold: keep them for good.
        let path = if state.recovery == Recovery::Recovering {
            directory.set_stray(&hosted.topic, at.partition, id)?
        } else {
            directory
                .set_damaged(&hosted.topic, at.partition, id)
                .inspect(|path| copies.push(path.clone()))?
        };
        self.set_stage(rt, at, RepairStage::Copying, reason);
        rt.emit(LogEvent::RepairStarted {
            topic: hosted.topic.to_string(),
            partition: at.partition.0,
            leader: state.leader,
            path: path.display().to_string(),
        });
        self.open_logs(rt, logs, vec![(at, Source::New)]);
        logs.assign_roles(rt, [&at]);
        Ok(())
    }

    fn finish(
        &self,
        rt: &impl Runtime,
        logs: &mut Logs<H>,
        hosted: &Hosted<H>,
        state: &PartitionState,
    ) -> Result<(), LogError> {
        // An unclean election puts a replica into the ISR without it having caught up.
        let caught_up = state.recovery == Recovery::Recovered;
        for path in logs.damaged_copies.get(&hosted.at).into_iter().flatten() {
            if caught_up {
                lock(&self.tasks).discard(rt.now().mono, Garbage::Directory(path.clone()));
            } else {
                self.store.keep_as_stray(path)?;
            }
        }
        logs.damaged_copies.remove(&hosted.at);
        self.push(rt, Task::SyncAll, hosted.at);
        let reason = if caught_up {
            "it has caught up and rejoined the ISR"
        } else {
            "it won an unclean election before it caught up; its old files are kept as *-stray"
        };
        self.repaired(rt, hosted, reason);
        Ok(())
    }

    fn repaired(&self, rt: &impl Runtime, hosted: &Hosted<H>, reason: &str) {
        let (topic, partition) = (hosted.topic.to_string(), hosted.at.partition.0);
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
