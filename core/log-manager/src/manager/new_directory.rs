//! Starts a broker without its logs, as after a disk was replaced or was not mounted.
//!
//! The records may still be on the previous disk, so each absent log is marked as
//! *new* until it is in sync. If so many of a partition's logs are new that a committed record could be
//! missing from all the remaining logs, the leader takes no writes. It waits until the brokers return with
//! their previous directories, or until the operator *releases* the partition, which gives those records up.
//! `new_directories.rs` in `minikafka_replication` makes that decision. This file keeps the marks, passes on
//! a release and reports the wait.
//!
//! - The marks survive a restart. They are dropped if the operator copies the previous directory over the new
//!   one, which brings the previous directory id back.
//! - A partition that never had records waits too, because no node can tell that it was empty.
//! - A single new log among several replicas normally blocks nothing, but a leader that has seen several at once may keep waiting
//!   for the last of them. It remembers this only in memory, so that wait ends if the leader restarts on its
//!   new directory.

use std::collections::BTreeSet;

use minikafka_model::TopicPartition;
use minikafka_replication::{Release, ReleaseScope};

use super::{Hosted, LogManager, Logs};
use crate::event::{LogEvent, RepairStage};
use crate::marked_logs::MarkedLogs;
use crate::runtime::Runtime;
use crate::store::Source;

/// Marks the logs that were not found at start-up, if the broker may have them in another directory. If the
/// file of marks is damaged, all logs are marked. Marks of logs that are no longer assigned are dropped.
pub(super) fn mark_new_logs(
    new_logs: &mut MarkedLogs,
    sources: &[(TopicPartition, Source)],
    had_other_directory: bool,
) {
    let assigned = BTreeSet::from_iter(sources.iter().map(|(at, _)| *at));
    if new_logs.is_damaged() {
        new_logs.extend(&assigned);
    } else if had_other_directory {
        let absent = sources.iter().filter(|(_, source)| !matches!(source, Source::Existing(_)));
        new_logs.extend(&absent.map(|(at, _)| *at).collect());
    }
    new_logs.retain(|at| assigned.contains(at));
}

impl<H: Clone> LogManager<H> {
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
        let reason = "the log starts empty, because this broker lacks it and no other replica has reported";
        rt.emit(LogEvent::records_lost(&hosted.topic, at, reason.to_owned()));
        self.repaired(rt, hosted, reason);

        // With any of these marks, the empty log would wait again for the followers that have just failed to
        // report.
        logs.superseded.retain(|other| *other != at);
        logs.unverified.remove(&at);
        if let Some(older_copies) = &mut logs.older_copies {
            older_copies.remove(&at);
        }

        drop(hosted.take_log(rt));
        self.open_logs(rt, logs, vec![(at, Source::New)]);
        logs.update_replicas(rt, [&at]);
    }

    /// Unmarks the new logs that are in sync. An unhealthy or stalled replica keeps its mark, because it may
    /// not know whether it is in sync.
    pub(super) fn forget_synced_new_logs(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        let is_new = |hosted: &Hosted<H>| {
            rt.is_stalled(&hosted.handle) || rt.update(&hosted.handle, |replica, _| replica.is_new())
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
