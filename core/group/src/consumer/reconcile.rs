//! Computes the target assignment of a consumer group (KIP-848), and moves members towards it, one step per
//! heartbeat. A partition goes to its new owner only after the old one has revoked it or has been removed.
//!
//! ```text
//!                               member A                     member B
//!                               epoch  assigned  revoking    epoch  assigned
//! A is alone                      2    {0, 1}
//! B joins. Its target is {1}      2    {0, 1}                  3    {}, incomplete
//! A is told to keep only 0        2    {0}       {1}           3    {}, incomplete
//! A reports that it owns {0}      3    {0}                     3    {}, incomplete
//! B sends a heartbeat             3    {0}                     3    {1}
//! ```
//!
//! A member *holds* the partitions that it is assigned or is revoking. It *owns* those that it reports
//! having.

use std::collections::BTreeMap;

use minikafka_coordinator::SeededBug;
use minikafka_metadata::Image;
use minikafka_model::config::GroupKey;
use minikafka_model::group::GroupType;
use minikafka_model::{Uuid, seeded_bug};

use super::assignor::{Subscriber, assign};
use super::invariants::{assert_complete_assignment, assert_safe_step, assert_takes_only_free};
use super::member::{Held, Member, Progress};
use super::partitions::Partitions;
use super::state::ConsumerGroup;
use crate::config::{Assignor, GroupConfig};
use crate::operation::Operation;
use crate::record::{CURRENT, Key};
use crate::session::Instance;

impl ConsumerGroup {
    /// The assignor that most members ask for. The configured order breaks ties.
    pub(super) fn assignor(&self, config: &GroupConfig) -> Assignor {
        let requested =
            || self.members.values().filter_map(|member| member.metadata.server_assignor.as_deref());
        let votes = |assignor: &Assignor| requested().filter(|name| *name == assignor.name()).count();
        // Of equal elements, `max_by_key` returns the last.
        config.assignors.iter().copied().rev().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// The existing topics that a member subscribes to, by id, with their numbers of partitions.
    fn partition_counts(&self, member: &Member, image: &Image) -> BTreeMap<Uuid, i32> {
        let topics = self.topics_of(member).filter_map(|name| image.topic_by_name(name));
        topics.map(|topic| (topic.id.0, topic.partitions.len() as i32)).collect()
    }

    /// Computes a new target if the group has changed and the assignment interval has passed.
    pub(super) fn update_target(&mut self, op: &mut Operation) {
        self.follow_topics(op);

        // A forced rebalance keeps the targets empty until every partition has been revoked.
        if self.held.is_empty() {
            self.revoking_all = false;
        }
        let is_outdated = self.assignment_epoch < self.epoch;
        let is_due = self.next_assignment <= op.cx.now.mono;
        if is_outdated && is_due && !self.revoking_all {
            self.assign_targets(op);
        }
    }

    /// Runs the assignor for the current group epoch, and stores the targets that have changed.
    fn assign_targets(&mut self, op: &mut Operation) {
        // Static members come first and are ordered by instance id, so that their ranges survive a restart.
        let mut members = Vec::from_iter(&self.members);
        members.sort_by_key(|&(_, member)| (member.instance_id().is_none(), member.instance_id()));

        let mut ids = Vec::with_capacity(members.len());
        let mut subscribers = Vec::with_capacity(members.len());
        for (id, member) in members {
            let topics = self.partition_counts(member, op.cx.image);
            ids.push(id.clone());
            subscribers.push(Subscriber { topics, previous: &member.target });
        }
        let targets = assign(self.assignor(op.config), &subscribers);
        assert_complete_assignment(&subscribers, &targets);

        for (id, target) in ids.iter().zip(targets) {
            let member = self.members.get_mut(id).expect("targets are computed only for members");
            if member.target != target {
                member.target = target;
                member.store_target(op, id);
            }
        }

        self.store_assignment_epoch(op);
        self.next_assignment = op.cx.now.mono.after(op.setting(&GroupKey::ASSIGNMENT_INTERVAL));
        op.record_assignment(GroupType::Consumer, self.epoch, self.members.len());
    }

    /// Moves a member one step towards its target. Returns whether its assigned partitions changed.
    ///
    /// `owned` is `None` if the request omits the member's partitions. A member that has `resubscribed`
    /// gives up the topics that it has dropped without waiting for the next target.
    pub(super) fn reconcile(
        &mut self,
        op: &mut Operation,
        id: &str,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> bool {
        let member = &self.members[id];
        let current = &member.progress;
        let is_still_revoking = may_own_any(owned, &current.revoking);
        let is_settled = current.is_stable_at(self.assignment_epoch) && !resubscribed;
        if is_still_revoking || is_settled {
            return false;
        }

        // The target may be older than the member's subscription, or than the deletion of a topic.
        let topics = self.partition_counts(member, op.cx.image);
        let target: Partitions =
            member.target.iter().copied().filter(|(topic, _)| topics.contains_key(topic)).collect();
        let next = self.next_progress(op, current, &target, owned);

        assert_safe_step(current, &next, &target, owned);
        // The tests must find this seeded bug by its effect on the members.
        if op.cx.seeded != Some(SeededBug::AssignBeforeRevocation) {
            assert_takes_only_free(current, &next, &self.held);
        }

        let changed = next.assigned != current.assigned;
        self.set_progress(op, id, next);
        changed
    }

    /// The next step of a member that has given up all of `current.revoking`. If it owns partitions outside
    /// its target, it stays at its epoch to revoke them. Otherwise it advances to the target's epoch, and
    /// gets those partitions of the target that no other member holds.
    fn next_progress(
        &self,
        op: &Operation,
        current: &Progress,
        target: &Partitions,
        owned: Option<&Partitions>,
    ) -> Progress {
        let (assigned, revoking): (Held, Held) =
            current.assigned.iter().partition(|(partition, _)| target.contains(*partition));
        let epoch = current.epoch;
        let mut next = Progress { epoch, previous_epoch: epoch, assigned, revoking, incomplete: false };
        if may_own_any(owned, &next.revoking) {
            return next;
        }

        next.revoking.clear();
        next.epoch = self.assignment_epoch;
        for partition in target {
            // `held` still lists what this member has just revoked, which a newer target may give back to it.
            let free = !self.held.contains(partition) || current.revoking.contains_key(partition);
            seeded_bug!(op.cx.seeded, AssignBeforeRevocation => let free = true);
            if free {
                next.assigned.entry(*partition).or_insert(next.epoch);
            }
        }
        next.incomplete = next.assigned.len() < target.len();
        next
    }

    /// Stores a member's progress if it has changed. This frees the partitions that it no longer holds, and
    /// gives it one rebalance timeout for those that it must revoke.
    pub(super) fn set_progress(&mut self, op: &mut Operation, id: &str, next: Progress) {
        let member = self.members.get_mut(id).expect("the caller has looked up the member");
        if member.progress == next {
            return;
        }

        for partition in member.progress.held() {
            self.held.remove(partition);
        }
        self.held.extend(next.held());
        op.write(Key::Item(CURRENT, id), &next.to_record());

        member.deadline = None;
        if !next.revoking.is_empty() {
            member.start_deadline(op);
        }
        member.progress = next;
    }
}

/// Whether a member may still be reading one of `partitions`. Without a report, it may be reading all.
fn may_own_any(owned: Option<&Partitions>, partitions: &Held) -> bool {
    match owned {
        Some(owned) => partitions.keys().any(|partition| owned.contains(partition)),
        None => !partitions.is_empty(),
    }
}
