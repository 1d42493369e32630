//! The replicas that a running broker hosts, and what is wrong with any of them.
//!
//! [`Logs`] is the state behind the log manager's main lock. Background work takes a clone of a [`Hosted`]
//! out of it, so that it need not hold that lock while it waits for one log's files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::{DirectoryKind, PartitionState};
use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, TopicPartition};
use minikafka_replication::{PartitionMetadata, ReplicaMetadata, brokers_of};
use minikafka_storage::{CheckpointName, Log, LogConfig};

use crate::event::RepairStatus;
use crate::marked_logs::MarkedLogs;
use crate::metadata::RegisteredImage;
use crate::repair::Copying;
use crate::replica_update::{ReplicaUpdate, take_log};
use crate::runtime::Runtime;
use crate::store::Source;
use crate::topic_settings::TopicSettings;

/// The replicas, with the metadata that assigns them.
#[derive(Debug)]
pub(super) struct Logs<H> {
    /// This broker.
    pub(super) broker: BrokerId,
    /// The metadata that was applied last.
    pub(super) image: RegisteredImage,
    /// Every replica that is assigned to this broker, even if its log could not be opened, except for
    /// those in `uncreated`.
    pub(super) hosted: BTreeMap<TopicPartition, Hosted<H>>,
    /// The new replicas that wait for their turn, because one change has assigned very many.
    pub(super) uncreated: BTreeSet<TopicPartition>,
    /// The hosted replicas whose logs are unopened or damaged.
    pub(super) unhealthy: BTreeMap<TopicPartition, Condition>,
    /// The replicas that have set their damaged files aside, and copy the leader's log.
    pub(super) copying: BTreeMap<TopicPartition, Copying>,
    /// The logs that were written under metadata that the controllers have since lost (`lost_metadata.rs`). A
    /// log stays here until it leads or has been copied again.
    pub(super) unverified: BTreeSet<TopicPartition>,
    /// The replicated logs that may have been restored from a backup. A log stays here until it leads or has
    /// caught up.
    ///
    /// This is `Some` for as long as the disk holds the evidence that would make the next start suspect a
    /// backup again: a stale clean shutdown marker, or the broker epoch `outdated_since` in the history file.
    pub(super) older_copies: Option<BTreeSet<TopicPartition>>,
    /// The broker epoch of the last run on this directory, if the broker has run elsewhere since.
    pub(super) outdated_since: Option<BrokerEpoch>,
    /// The replicated logs of which this broker has had a newer version in another log directory
    /// (`former_directory.rs`). A log stays here until it leads or has caught up.
    pub(super) superseded: MarkedLogs,
    /// The logs that were absent at start-up, but may still exist in another directory
    /// (`displaced.rs`). A log stays here until it is in sync.
    pub(super) new_logs: MarkedLogs,
    /// The logs that the operator has copied files over. A log stays here until its restored records are
    /// committed or truncated. See `Replica::mark_records_restored`.
    pub(super) restored: MarkedLogs,
    /// Damaged files of replicas that are no longer assigned, until they are renamed to `*-stray`.
    pub(super) orphaned_copies: Vec<PathBuf>,
    /// Directories of no assigned replica that have yet to be renamed. Their names are not free for new logs.
    pub(super) leaving: BTreeMap<CheckpointName, Departure>,
    /// Removed replicas that still wait for a disk operation. Their directories stay in `leaving` meanwhile.
    pub(super) closing: Vec<Hosted<H>>,
    /// The hosted replicas that have no directory, because another topic's directory has the same name. The
    /// value is the reason that is reported.
    pub(super) name_conflicts: BTreeMap<TopicPartition, String>,
    /// The replicas that a reassignment is adding, each with the leader epoch in its assignment checkpoint.
    pub(super) being_added: BTreeMap<TopicPartition, Option<LeaderEpoch>>,
}

/// One replica of this broker. A clone keeps the handle and the settings of the moment when it was taken.
#[derive(Debug, Clone)]
pub(super) struct Hosted<H> {
    pub(super) at: TopicPartition,
    pub(super) topic: Arc<str>,
    /// How the runtime finds the replica.
    pub(super) handle: H,
    pub(super) settings: Arc<TopicSettings>,
    /// The log's part of `settings`, with its own share of `segment.jitter.ms`.
    pub(super) log_config: LogConfig,
    /// When `flush.ms` last queued a sync, or else when the log was opened.
    pub(super) last_flush: Mono,
    /// When this process created the log. `None` for a log from an earlier process.
    pub(super) created_at: Option<Mono>,
}

/// Why a replica is unhealthy.
#[derive(Debug, Clone)]
pub(super) enum Condition {
    /// The log could not be opened for lack of space, descriptors or a free name. This never leads to repair.
    Unopened(Source),
    /// The log is damaged, and needs repair. `fetched_in` is the last leader epoch in which this process may
    /// have fetched the partition.
    Damaged { reason: String, fetched_in: Option<LeaderEpoch> },
}

/// What becomes of a directory whose replica is not assigned to this broker.
#[derive(Debug, Clone, Copy)]
pub(super) enum Departure {
    /// The broker saw the deletion or reassignment: the files are removed after this delay.
    Delete(Duration),
    /// The metadata merely does not mention the log, or it may be the last copy of some records: the files
    /// are kept.
    Stray,
}

impl<H> Logs<H> {
    /// Creates the state of a broker that hosts nothing yet.
    pub(super) fn new(broker: BrokerId, image: RegisteredImage) -> Logs<H> {
        Logs {
            broker,
            image,
            hosted: BTreeMap::new(),
            uncreated: BTreeSet::new(),
            unhealthy: BTreeMap::new(),
            copying: BTreeMap::new(),
            unverified: BTreeSet::new(),
            older_copies: None,
            outdated_since: None,
            superseded: MarkedLogs::default(),
            new_logs: MarkedLogs::default(),
            restored: MarkedLogs::default(),
            orphaned_copies: Vec::new(),
            leaving: BTreeMap::new(),
            closing: Vec::new(),
            name_conflicts: BTreeMap::new(),
            being_added: BTreeMap::new(),
        }
    }

    /// Whether this broker may have had a newer version of the log, because the files are from a backup or a
    /// former directory. False during a repair, which has its own rules for becoming the leader.
    pub(super) fn is_older_copy(&self, at: TopicPartition) -> bool {
        let may_be_backup = self.older_copies.as_ref().is_some_and(|copies| copies.contains(&at));
        let has_old_files =
            self.image.directory(self.broker).is_some_and(|it| it.kind != DirectoryKind::Empty)
                && self.image.partition(at).is_some_and(|state| state.displacement.contains(self.broker));
        (may_be_backup || has_old_files || self.superseded.contains(at)) && !self.copying.contains_key(&at)
    }

    /// Whether a repair in progress keeps an earlier log of this replica in a `*-damaged` directory.
    pub(super) fn has_set_aside(&self, at: TopicPartition) -> bool {
        self.copying.get(&at).is_some_and(|copying| copying.paths().next().is_some())
    }

    /// Asserts that the tables agree about one partition, with each other and with the published `repairs`.
    pub(super) fn assert_consistent(
        &self,
        at: TopicPartition,
        repairs: &BTreeMap<TopicPartition, RepairStatus>,
    ) {
        let condition = self.unhealthy.get(&at);
        let is_unopened = matches!(condition, Some(Condition::Unopened(_)));
        let is_damaged = matches!(condition, Some(Condition::Damaged { .. }));
        let has_next_step = condition.is_some() || self.copying.contains_key(&at);

        let is_listed = has_next_step || self.unverified.contains(&at) || self.being_added.contains_key(&at);
        debug_assert!(
            !is_listed || self.hosted.contains_key(&at),
            "{at:?}: only a hosted replica is unhealthy, copying, unverified or being added"
        );
        debug_assert!(
            !self.name_conflicts.contains_key(&at) || is_unopened,
            "{at:?}: a replica whose directory belongs to another topic stays unopened"
        );

        let is_reported = repairs.contains_key(&at);
        debug_assert!(!is_damaged || is_reported, "{at:?}: a damaged replica has a repair status");
        debug_assert!(!is_reported || has_next_step, "{at:?}: a repair status ends with its repair");
    }
}

impl<H: Clone> Logs<H> {
    /// Gives these replicas the current image: their roles and settings, and the brokers' registrations. Their
    /// effects are performed in one batch, so that their epoch checkpoints are written together.
    pub(super) fn update_replicas<'a>(
        &self,
        rt: &impl Runtime<Handle = H>,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) {
        let brokers = Arc::new(brokers_of(&self.image));
        let effects = partitions.into_iter().filter_map(|at| {
            let Hosted { handle, settings, log_config, .. } = self.hosted.get(at)?;
            let state = self.image.partition(*at)?;
            if state.leader == Some(self.broker) && self.has_set_aside(*at) {
                // The set-aside log may be more complete. `take_over` chooses, and then updates the replica.
                rt.updates(handle).withhold();
                return None;
            }

            let update = ReplicaUpdate::Assigned(Box::new(ReplicaMetadata {
                partition: PartitionMetadata::from(&**state),
                brokers: Arc::clone(&brokers),
                config: settings.replica.clone(),
                log_config: log_config.clone(),
            }));
            Some((handle.clone(), rt.updates(handle).submit(rt, handle, update)))
        });
        rt.perform(effects.collect());
    }
}

impl<H> Hosted<H> {
    /// The topic name and partition index, which identify the directory and the checkpoint entries.
    pub(super) fn name(&self) -> CheckpointName {
        (self.topic.to_string(), self.at.partition)
    }

    /// Runs `work` under the replica's lock. Returns `None` if the log is offline, read-only, removed
    /// or [unavailable](Runtime::wait_until_available).
    pub(super) fn with_log<T>(
        &self,
        rt: &impl Runtime<Handle = H>,
        work: impl FnOnce(&mut Log) -> T,
    ) -> Option<T> {
        if !rt.wait_until_available(&self.handle) {
            return None;
        }
        rt.update(&self.handle, |replica, out| replica.with_log(out, |log, _| Ok(work(log))))
    }
}

impl<H: Clone> Hosted<H> {
    /// Ends the replica. If its disk is stalled, that may happen later.
    pub(super) fn remove(&self, rt: &impl Runtime<Handle = H>) {
        let effects = rt.updates(&self.handle).submit(rt, &self.handle, ReplicaUpdate::Removal);
        if !effects.is_empty() {
            rt.perform(vec![(self.handle.clone(), effects)]);
        }
    }

    /// Shuts the replica down and fails the requests that wait on it. Returns its log if the log is writable.
    pub(super) fn take_log(&self, rt: &impl Runtime<Handle = H>) -> Option<Log> {
        rt.update(&self.handle, take_log)
    }
}

/// Whether other replicas will truncate to the log of `broker`, although they may have kept more.
pub(super) fn others_will_follow(broker: BrokerId, state: &PartitionState) -> bool {
    state.leads_next(broker) && state.replicas.len() > 1
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;
    use crate::event::RepairStage;

    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex::ZERO };

    fn no_logs() -> Logs<()> {
        Logs::new(BrokerId(1), RegisteredImage::empty())
    }

    #[test]
    #[should_panic(expected = "only a hosted replica")]
    fn a_removed_replica_must_not_stay_unhealthy() {
        let mut logs = no_logs();
        logs.unhealthy.insert(AT, Condition::Unopened(Source::New));
        logs.assert_consistent(AT, &BTreeMap::new());
    }

    #[test]
    #[should_panic(expected = "stays unopened")]
    fn a_name_conflict_needs_an_unopened_replica() {
        let mut logs = no_logs();
        logs.name_conflicts.insert(AT, String::new());
        logs.assert_consistent(AT, &BTreeMap::new());
    }

    #[test]
    #[should_panic(expected = "ends with its repair")]
    fn a_repair_status_must_not_be_left_behind() {
        let status =
            RepairStatus { stage: RepairStage::Copying, reason: String::new(), since: Mono::default() };
        no_logs().assert_consistent(AT, &BTreeMap::from([(AT, status)]));
    }
}
