//! The membership and the group epoch of a consumer group (KIP-848).
//!
//! A rebalance of such a group only raises its epoch. This file does that when a member joins, leaves or
//! expires, or when a subscription or a subscribed topic changes. A later heartbeat sees that the assignment
//! epoch is behind, and computes each member's *target*: the partitions that it should own (`reconcile.rs`).
//!
//! A *pattern* is a regular expression that members subscribe with, together with the topics that match it.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::Requester;
use minikafka_model::group::{GroupState, RebalanceCause};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::consumer_offsets::{ConsumerGroupMetadata, MemberMetadata, TargetAssignmentMetadata};
use minikafka_wire::embedded;
use minikafka_wire::leave_group::LeavingMember;

use super::member::{JOIN, Member};
use super::partitions::{Partitions, hash_topics};
use super::pattern::Pattern;
use crate::operation::Operation;
use crate::record::{CONSUMER_GROUP, Key, MEMBER, REGEX, TARGET_EPOCH};
use crate::session::identify_leaver;

/// A group whose partitions the coordinator assigns.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// The group epoch. It rises with each change that needs a new target assignment.
    pub(crate) epoch: i32,
    /// The group epoch that the members' targets were computed for.
    pub(crate) assignment_epoch: i32,
    /// A hash of the subscribed topics' ids and partition counts at the group epoch.
    pub(crate) metadata_hash: i64,
    /// By member id.
    pub(crate) members: BTreeMap<String, Member>,
    /// The members' patterns, by the text of the expression.
    pub(crate) patterns: BTreeMap<String, Pattern>,
    /// The partitions that some member has been given and has not revoked.
    pub(crate) held: Partitions,
    /// The [`Operation::topics_version`] at which `metadata_hash` was last checked.
    pub(crate) hashed_version: Option<u64>,
    /// The earliest time for the next target assignment.
    pub(crate) next_assignment: Mono,
    /// Whether a forced rebalance is waiting for the members to revoke all partitions, before the next target
    /// assignment is computed. It is not stored, so a new coordinator assigns at once.
    pub(crate) revoking_all: bool,
    /// The group epoch at which a downgrade was last attempted.
    pub(crate) downgrade_epoch: Option<i32>,
}

impl ConsumerGroup {
    /// Creates and stores a group whose members have reached `epoch`.
    pub(crate) fn create(op: &mut Operation, epoch: i32, members: BTreeMap<String, Member>) -> ConsumerGroup {
        let mut group = ConsumerGroup { epoch, members, ..ConsumerGroup::default() };
        group.store_epoch(op);
        for (id, member) in &group.members {
            member.store(op, id);
        }
        group.store_assignment_epoch(op);

        group.activate(op);
        group
    }

    /// Derives `held` and `patterns` from the members of a new or loaded group, and starts their timeouts.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        for member in self.members.values_mut() {
            self.held.extend(member.progress.held());
            member.renew(op);
            if !member.progress.revoking.is_empty() {
                member.start_deadline(op);
            }
        }
        self.sync_patterns(op);
    }

    /// Writes tombstones for all of the group's records.
    pub(crate) fn erase(&self, op: &mut Operation) {
        for id in self.members.keys() {
            Member::erase(op, id);
        }
        op.tombstone(Key::Group(TARGET_EPOCH));
        for regex in self.patterns.keys() {
            op.tombstone(Key::Item(REGEX, regex));
        }
        op.tombstone(Key::Group(CONSUMER_GROUP));
    }

    /// Derives the group's state from its epochs and the progress of its members.
    pub(crate) fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|member| member.progress.is_stable_at(self.assignment_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// The topics that a member subscribes to by name or by regular expression.
    pub(super) fn topics_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let pattern = member.regex().and_then(|regex| self.patterns.get(regex));
        let matched = pattern.into_iter().flat_map(|pattern| &pattern.topics);
        member.metadata.subscribed_topic_names.iter().chain(matched)
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&String> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(self.topics_of(member));
        }
        topics
    }

    /// Hashes the subscribed topics, and notes that this version of the metadata needs no further check.
    fn hash_topics(&mut self, op: &Operation) -> i64 {
        self.hashed_version = Some(op.topics_version);
        if self.members.is_empty() {
            return 0;
        }
        hash_topics(self.subscribed_topics(), op.cx.image)
    }

    /// Writes the group epoch, with the hash of the subscribed topics. By comparing that hash, this
    /// coordinator or a later one notices that the topics have changed.
    fn store_epoch(&mut self, op: &mut Operation) {
        self.metadata_hash = self.hash_topics(op);
        op.write(
            Key::Group(CONSUMER_GROUP),
            &ConsumerGroupMetadata { epoch: self.epoch, metadata_hash: self.metadata_hash },
        );
    }

    /// Records that the targets are those of the current group epoch.
    pub(super) fn store_assignment_epoch(&mut self, op: &mut Operation) {
        self.assignment_epoch = self.epoch;
        let record = TargetAssignmentMetadata {
            assignment_epoch: self.epoch,
            assignment_timestamp: if self.members.is_empty() { 0 } else { op.cx.now.wall.0 },
        };
        op.write(Key::Group(TARGET_EPOCH), &record);
    }

    /// Raises the epoch, and records the cause for diagnostics.
    fn rebalance(&mut self, op: &mut Operation, cause: RebalanceCause, member: Option<&str>) {
        op.record_rebalance(self.epoch, cause, member, None);
        self.raise_epoch(op);
    }

    /// Makes every member revoke all its partitions. The lab uses it to test applications.
    ///
    /// A new epoch alone would move no partition. So the members get an empty target first, and the real one
    /// in the epoch after it.
    pub(crate) fn force_rebalance(&mut self, op: &mut Operation) {
        self.rebalance(op, RebalanceCause::Forced, None);
        for (id, member) in &mut self.members {
            member.target.clear();
            member.store_target(op, id);
        }
        self.store_assignment_epoch(op);

        self.raise_epoch(op);
        self.revoking_all = true;
    }

    /// Makes the current targets outdated.
    pub(crate) fn raise_epoch(&mut self, op: &mut Operation) {
        debug_assert!(
            self.patterns.keys().eq(BTreeSet::from_iter(self.members.values().filter_map(Member::regex))),
            "each epoch has the patterns of its members, and no others"
        );

        self.epoch += 1;
        self.store_epoch(op);
    }

    /// Makes `patterns` hold exactly the members' expressions.
    fn sync_patterns(&mut self, op: &mut Operation) {
        let used: BTreeSet<&String> = self.members.values().filter_map(Member::regex).collect();
        for (regex, _) in self.patterns.extract_if(.., |regex, _| !used.contains(regex)) {
            op.tombstone(Key::Item(REGEX, &regex));
        }
        for regex in used {
            self.patterns.entry(regex.clone()).or_default();
        }
    }

    /// Chooses whose ACLs limit the topics that this member's pattern matches. It is this member, unless
    /// another current subscriber of the pattern was chosen before. If members with different ACLs took
    /// turns, the matching topics would keep changing, and the group would rebalance forever.
    pub(super) fn authorize_pattern(&mut self, id: &str, requester: &Requester) {
        let regex_of = |id: &str| self.members.get(id).and_then(Member::regex);
        let Some(pattern) = regex_of(id).and_then(|regex| self.patterns.get_mut(regex)) else { return };

        let subscriber = pattern.subscriber.as_ref();
        let belongs_to_other =
            subscriber.is_some_and(|(other, _)| other != id && regex_of(other) == regex_of(id));
        if !belongs_to_other {
            pattern.set_subscriber(id, requester);
        }
    }

    /// Runs one step of matching for the first outdated pattern. Returns whether its topics changed.
    fn match_patterns(&mut self, op: &mut Operation) -> bool {
        let outdated = self.patterns.iter_mut().find(|(_, pattern)| !pattern.is_current(op));
        let Some((regex, pattern)) = outdated else { return false };

        // The timer runs the next step as soon as other requests have had their turn.
        op.wake_by(op.cx.now.mono);
        pattern.step(op, regex)
    }

    /// Raises the group epoch if a pattern matches other topics than before, or a subscribed topic was
    /// created, deleted or given more partitions.
    pub(super) fn follow_topics(&mut self, op: &mut Operation) {
        let may_have_changed = self.hashed_version != Some(op.topics_version) && !self.members.is_empty();
        if self.match_patterns(op) || (may_have_changed && self.hash_topics(op) != self.metadata_hash) {
            self.rebalance(op, RebalanceCause::TopicsChanged, None);
        }
    }

    /// Adds or updates a member, which takes over from the static member `replaced` if there is one. Nothing
    /// changes on an error.
    ///
    /// Returns whether the group epoch rose, because the member is new or has another subscription.
    pub(super) fn upsert(
        &mut self,
        op: &mut Operation,
        id: &str,
        replaced: Option<&str>,
        mut metadata: MemberMetadata,
    ) -> Result<bool, ErrorCode> {
        // The same topics in another order are no change.
        metadata.subscribed_topic_names.sort();
        metadata.subscribed_topic_names.dedup();

        let old_metadata = self.members.get(replaced.unwrap_or(id)).map(|member| &member.metadata);
        let cause = match old_metadata {
            None if self.members.len() >= op.config.consumer_max_size => {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
            None => Some(RebalanceCause::Joined),
            Some(old) if *old == metadata && replaced.is_none() => return Ok(false),
            Some(old) if affects_assignment(old, &metadata) => Some(RebalanceCause::SubscriptionChanged),
            Some(_) => None,
        };

        // Clients choose their own member ids, so a returning static member could send an id that belongs to
        // another member.
        if replaced.is_some_and(|old_id| old_id != id) && self.members.contains_key(id) {
            return Err(ErrorCode::FencedInstanceId);
        }
        let value = embedded::encode(&metadata, 0, true).map_err(|_| ErrorCode::InvalidRequest)?;
        op.check_size(value.len() + id.len())?;

        if let Some(old_id) = replaced {
            self.replace_static(op, old_id, id);
        }
        op.write_encoded(Key::Item(MEMBER, id), Ok(Some(value)));
        self.members.entry(id.to_owned()).or_default().metadata = metadata;

        if let Some(cause) = cause {
            self.sync_patterns(op);
            self.match_patterns(op);
            self.rebalance(op, cause, Some(id));
        }
        Ok(cause.is_some())
    }

    /// Moves a static member's target and partitions to its new id, at the epoch of a joining member.
    fn replace_static(&mut self, op: &mut Operation, old_id: &str, new_id: &str) {
        let mut member = self.members.remove(old_id).expect("the holder of an instance id is a member");
        Member::erase(op, old_id);

        member.progress.epoch = JOIN;
        member.progress.previous_epoch = JOIN;
        member.store(op, new_id);
        let overwritten = self.members.insert(new_id.to_owned(), member);
        debug_assert!(overwritten.is_none(), "a static member replaces only its former self");
    }

    /// Removes a member and frees its partitions. The caller must then call [`Self::finish_removals`].
    pub(super) fn remove(
        &mut self,
        op: &mut Operation,
        id: &str,
        cause: RebalanceCause,
        reason: Option<&str>,
    ) {
        let Some(member) = self.members.remove(id) else { return };
        for partition in member.progress.held() {
            self.held.remove(partition);
        }
        Member::erase(op, id);
        op.record_rebalance(self.epoch, cause, Some(id), reason);
    }

    /// Raises the epoch after one or more calls of [`Self::remove`]. It is a separate step because it visits
    /// every subscription, which should happen only once for many removals.
    pub(super) fn finish_removals(&mut self, op: &mut Operation) {
        self.sync_patterns(op);
        self.raise_epoch(op);

        // In an empty group, no heartbeat will compute the target, so it counts as computed. The next member
        // to join should not have to wait for the assignment interval.
        if self.members.is_empty() {
            debug_assert!(self.held.is_empty(), "only members hold partitions");
            self.store_assignment_epoch(op);
            self.next_assignment = Mono(0);
        }
    }

    /// Handles LeaveGroup from a classic member or an administrator. Returns a code for each leaver, in
    /// order.
    pub(crate) fn leave(&mut self, op: &mut Operation, leavers: &[LeavingMember]) -> Vec<ErrorCode> {
        let leave = |leaver: &LeavingMember| match identify_leaver(&mut self.members, leaver) {
            Ok(id) => {
                self.remove(op, &id, RebalanceCause::Left, leaver.reason.as_deref());
                ErrorCode::None
            }
            Err(code) => code,
        };
        let codes: Vec<_> = leavers.iter().map(leave).collect();

        if codes.contains(&ErrorCode::None) {
            self.finish_removals(op);
        }
        codes
    }

    /// Handles the group's timer: removes the members that are silent or have missed their rebalance timeout,
    /// and goes on matching patterns. `op.expired` sets the timer again for each deadline that remains.
    pub(crate) fn tick(&mut self, op: &mut Operation) {
        let mut expired = Vec::new();
        for (id, member) in &self.members {
            if op.expired(member.session.expires) {
                expired.push((id.clone(), RebalanceCause::SessionTimeout));
            } else if member.deadline.is_some_and(|deadline| op.expired(deadline)) {
                expired.push((id.clone(), RebalanceCause::RebalanceTimeout));
            }
        }

        for (id, cause) in &expired {
            self.remove(op, id, *cause, None);
        }
        if !expired.is_empty() {
            self.finish_removals(op);
        }

        self.follow_topics(op);
    }
}

/// Whether a member has changed an input of the target assignment. The assignors ignore racks.
fn affects_assignment(old: &MemberMetadata, new: &MemberMetadata) -> bool {
    old.subscribed_topic_names != new.subscribed_topic_names
        || old.subscribed_topic_regex != new.subscribed_topic_regex
        || old.server_assignor != new.server_assignor
}
