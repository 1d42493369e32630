//! Computes the target assignment and moves members towards it. A partition is given to its new owner only
//! after the old one has revoked it or has been removed.

use std::collections::BTreeMap;

use minikafka_coordinator::SeededBug;
use minikafka_metadata::Image;
use minikafka_model::config::GroupKey;
use minikafka_model::group::GroupType;
use minikafka_model::{Uuid, seeded_bug};

use super::assignor::{Subscriber, assign};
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
        let requested = || self.members.values().filter_map(|it| it.metadata.server_assignor.as_deref());
        let votes = |assignor: &Assignor| requested().filter(|name| *name == assignor.name()).count();
        config.assignors.iter().copied().rev().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    fn partition_counts(&self, member: &Member, image: &Image) -> BTreeMap<Uuid, i32> {
        let topics = self.topics_of(member).filter_map(|name| image.topic_by_name(name));
        topics.map(|topic| (topic.id.0, topic.partitions.len() as i32)).collect()
    }

    /// Computes a new target if the group has changed and the assignment interval has passed.
    pub(super) fn update_target(&mut self, op: &mut Operation) {
        self.follow_topics(op);
        self.revoking_all &= !self.held.is_empty();
        if self.revoking_all || self.assignment_epoch >= self.epoch || op.cx.now.mono < self.next_assignment {
            return;
        }
        // Static members are ordered by instance id, so that their ranges survive a restart.
        let mut members = Vec::from_iter(&self.members);
        members.sort_by_key(|&(_, member)| (member.instance_id().is_none(), member.instance_id()));
        let (ids, subscribers): (Vec<_>, Vec<_>) = members
            .into_iter()
            .map(|(id, it)| {
                (
                    id.clone(),
                    Subscriber { topics: self.partition_counts(it, op.cx.image), previous: &it.target },
                )
            })
            .unzip();
        for (id, target) in ids.iter().zip(assign(self.assignor(op.config), &subscribers)) {
            if let Some(member) = self.members.get_mut(id).filter(|member| member.target != target) {
                member.target = target;
                member.store_target(op, id);
            }
        }
        self.store_assignment_epoch(op);
        self.next_assignment = op.cx.now.mono.after(op.setting(&GroupKey::ASSIGNMENT_INTERVAL));
        op.record_assignment(GroupType::Consumer, self.epoch, self.members.len());
    }

    /// Advances a member that has reported the partitions it owns, or has reported nothing. Returns whether
    /// its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        op: &mut Operation,
        id: &str,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> bool {
        let member = &self.members[id];
        let current = &member.progress;
        let still_owns = |held: &Held| held.keys().any(|it| owned.is_none_or(|owned| owned.contains(it)));
        if still_owns(&current.revoking) || (current.is_stable_at(self.assignment_epoch) && !resubscribed) {
            return false;
        }
        let topics = self.partition_counts(member, op.cx.image);
        let target: Partitions =
            member.target.iter().copied().filter(|it| topics.contains_key(&it.0)).collect();
        let (assigned, revoking): (Held, Held) =
            current.assigned.iter().partition(|(it, _)| target.contains(*it));
        let epoch = current.epoch;
        let mut next = Progress { epoch, previous_epoch: epoch, assigned, revoking, incomplete: false };
        if !still_owns(&next.revoking) {
            next.revoking.clear();
            next.epoch = self.assignment_epoch;
            for partition in &target {
                let free = !self.held.contains(partition) || current.revoking.contains_key(partition);
                seeded_bug!(op.cx.seeded, AssignBeforeRevocation => let free = true);
                if free {
                    next.assigned.entry(*partition).or_insert(next.epoch);
                }
            }
            next.incomplete = next.assigned.len() < target.len();
        }
        let changed = next.assigned != current.assigned;
        self.set_progress(op, id, next);
        changed
    }

    pub(super) fn set_progress(&mut self, op: &mut Operation, id: &str, next: Progress) {
        let Some(member) = self.members.get_mut(id).filter(|member| member.progress != next) else { return };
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
