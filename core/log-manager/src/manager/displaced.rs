//! A broker's part in the rule for replicas on the wrong directory, which is in `displaced.rs` of
//! `minikafka_replication`. This file gives the controllers their evidence, passes on a release and reports the wait.
//!
//! The metadata says which replicas are *displaced*. A log that the broker has started without is also marked as
//! *new* in the directory itself, for two purposes:
//!
//! - If files appear in its place, the operator has restored them. That ends the wait, like a release.
//! - Until the cluster is finalized, the metadata says nothing, and the mark stands in for it.
//!
//! The marks are dropped if the operator copies the previous directory over the new one, which brings the previous
//! directory id back.

use minikafka_metadata::{FinalLogEnd, PartitionState};
use minikafka_model::{IncarnationId, TopicPartition, seeded_bug};
use minikafka_replication::{IsrProposal, Release, ReleaseScope};
use minikafka_storage::LogError;

use super::{Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::event::{LogEvent, RepairStage};
use crate::metadata::RegisteredImage;
use crate::runtime::Runtime;
use crate::store::Source;

impl<H: Clone> LogManager<H> {
    /// Stores the id of this process in the directory. Call it before the broker registers. A full disk is no
    /// error, but a copy that was made before this run then passes for the directory itself.
    ///
    /// # Errors
    /// The disk has failed.
    pub fn store_incarnation(&self, own: IncarnationId) -> Result<(), LogError> {
        seeded_bug!(self.config, IncarnationNotStored => return Ok(()));
        match lock(&self.incarnations).append(&*self.store.disk, own) {
            Err(error) if error.is_resource_exhaustion() => Ok(()),
            result => result,
        }
    }

    /// The incarnations that have stored their ids in the directory, for the registration.
    pub fn stored_incarnations(&self) -> Option<Vec<IncarnationId>> {
        lock(&self.incarnations).stored()
    }

    /// Forgets the earlier incarnations, now that the metadata has this one.
    pub(super) fn confirm_incarnation(&self, rt: &impl Runtime, image: &RegisteredImage) {
        if let Some(registered) = image.broker(self.config.broker)
            && let Err(error) = lock(&self.incarnations).confirm(&*self.store.disk, registered.incarnation)
        {
            self.directory_error(rt, &error);
        }
    }

    /// Whether the controllers have checked which of this broker's replicas are displaced.
    pub(super) fn is_tracked(&self, image: &RegisteredImage) -> bool {
        image.directory(self.config.broker).is_some()
    }

    /// Whether the metadata says that this broker's newest log of a partition is in another directory.
    pub(super) fn is_displaced(&self, state: &PartitionState) -> bool {
        seeded_bug!(self.config, DisplacementIgnored => return false);
        state.displacement.contains(self.config.broker)
    }

    /// In a controlled shutdown: the ends of the logs that this broker has led last, and could commit to alone.
    /// If it returns on another directory, they show whether the other replicas have every record.
    pub fn final_log_ends(&self) -> Vec<(TopicPartition, FinalLogEnd)> {
        lock(&self.final_log_ends).iter().map(|(at, end)| (*at, *end)).collect()
    }

    /// Adds those of these partitions to [`LogManager::final_log_ends`] that the shutdown has left without a leader.
    pub(super) fn note_final_log_ends<'a>(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &Logs<H>,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) {
        let broker = self.config.broker;
        if !logs.image.broker(broker).is_some_and(|own| own.in_controlled_shutdown) {
            return;
        }
        for hosted in partitions.filter_map(|at| logs.hosted.get(at)) {
            if logs.image.partition(hosted.at).is_some_and(|state| state.needs_final_log_end(broker))
                && !rt.is_stalled(&hosted.handle)
                && let Some(end) = rt.update(&hosted.handle, |replica, _| replica.final_log_end())
            {
                lock(&self.final_log_ends).insert(hosted.at, end);
            }
        }
    }

    /// Asks the controller to record that a displaced leader goes on with the log that it has. The request may be
    /// lost, so each step of the repair sends it again.
    pub(super) fn record_release(&self, rt: &impl Runtime, at: TopicPartition, state: &PartitionState) {
        rt.propose(at, IsrProposal::release(self.config.broker, state.leader_epoch, state.partition_epoch));
    }

    /// Unmarks a new log that this broker is about to create, because its files must not pass for restored ones.
    /// The mark stays if the metadata cannot say that the replica is displaced.
    pub(super) fn unmark_new_log(&self, rt: &impl Runtime, logs: &mut Logs<H>, at: TopicPartition) {
        if self.is_tracked(&logs.image) && logs.new_logs.contains(at) {
            logs.new_logs.retain(|other| *other != at);
            self.save_marks(rt, logs);
        }
    }

    /// Lets the selected partitions that this broker leads go on without the previous directories of their
    /// replicas. Returns an outcome for each partition that was waiting for such a directory.
    pub fn release(
        &self,
        rt: &impl Runtime<Handle = H>,
        scope: ReleaseScope,
        is_selected: impl Fn(TopicPartition) -> bool,
    ) -> Vec<(TopicPartition, Release)> {
        let damaged = self.with_logs(|logs| {
            let selected = logs.unhealthy.keys().filter(|at| is_selected(**at));
            Vec::from_iter(selected.filter_map(|at| logs.hosted.get(at).cloned()))
        });

        let available = damaged.into_iter().flatten().filter(|hosted| rt.can_lock(&hosted.handle));
        let outcomes = available.filter_map(|hosted| {
            let release = rt.update(&hosted.handle, |replica, out| replica.release(scope, out))?;
            Some((hosted.at, release))
        });
        outcomes.collect()
    }

    /// Gives a leader whose log is missing an empty one, because no follower is left that could take over.
    pub(super) fn start_empty(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, hosted: &Hosted<H>) {
        let at = hosted.at;
        let reason = "the log starts empty, because this broker lacks it and no other replica has taken over";
        rt.emit(LogEvent::records_lost(&hosted.topic, at, reason.to_owned()));
        self.repaired(rt, hosted, reason);

        // With any of these marks, the empty log would wait again for the followers that have just failed to
        // report.
        logs.superseded.retain(|other| *other != at);
        logs.unverified.remove(&at);
        if let Some(older_copies) = &mut logs.older_copies {
            older_copies.remove(&at);
        }

        self.unmark_new_log(rt, logs, at);
        drop(hosted.take_log(rt));
        self.open_logs(rt, logs, vec![(at, Source::New)]);
        logs.update_replicas(rt, [&at]);
    }

    /// Unmarks the new logs that are in sync. An unhealthy or stalled replica keeps its mark, because it may
    /// not know whether it is in sync.
    pub(super) fn forget_synced_new_logs(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        let is_new = |hosted: &Hosted<H>| {
            rt.is_stalled(&hosted.handle) || rt.update(&hosted.handle, |replica, _| replica.is_displaced())
        };
        logs.new_logs.retain(|at| logs.unhealthy.contains_key(at) || logs.hosted.get(at).is_some_and(is_new));
    }

    /// Returns whether a blocked leader waits for previous directories. Emits an event whenever the set of
    /// awaited directories changes.
    pub(super) fn report_awaited_directories(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
    ) -> bool {
        let Some(new) = rt.update(&hosted.handle, |replica, _| replica.awaited_directories()) else {
            return false;
        };

        let reason = new.to_string();
        if self.publish_reason(rt, hosted.at, RepairStage::Blocked, &reason) {
            let topic = hosted.topic.to_string();
            rt.emit(LogEvent::RepairBlocked { topic, partition: hosted.at.partition.0, reason });
        }
        true
    }

    /// Returns whether a leader resigns without the previous directories that it awaited, and warns once.
    pub(super) fn report_given_up_directories(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
    ) -> bool {
        let Some(new) = rt.update(&hosted.handle, |replica, _| replica.accepted_directories()) else {
            return false;
        };

        let reason = format!("the partition goes on without any records in {}", new.describe_loss());
        if self.publish_reason(rt, hosted.at, RepairStage::Resigning, &reason) {
            rt.emit(LogEvent::records_lost(&hosted.topic, hosted.at, reason));
        }
        true
    }

    /// Publishes the stage of a repair and its reason. Returns whether the reason has changed.
    fn publish_reason(
        &self,
        rt: &impl Runtime,
        at: TopicPartition,
        stage: RepairStage,
        reason: &str,
    ) -> bool {
        let is_known = self.repair_status(at).is_some_and(|status| status.reason == reason);
        self.set_stage(rt, at, stage, reason);
        !is_known
    }
}
