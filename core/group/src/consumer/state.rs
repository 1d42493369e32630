//! The membership and the group epoch of a consumer group.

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

#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    pub(crate) epoch: i32,
    /// The group epoch that the members' targets were computed for.
    pub(crate) assignment_epoch: i32,
    /// A hash of the subscribed topics' ids and partition counts at the group epoch.
    pub(crate) metadata_hash: i64,
    pub(crate) members: BTreeMap<String, Member>,
    /// The members' regular expressions.
    pub(crate) patterns: BTreeMap<String, Pattern>,
    /// The partitions that some member has been given and has not revoked.
    pub(crate) held: Partitions,
    /// The topics version at which `metadata_hash` was last checked.
    pub(crate) hashed_version: Option<u64>,
    /// The earliest time for the next target assignment.
    pub(crate) next_assignment: Mono,
    /// Whether the next target assignment waits until no partition is held. It is not stored: a new
    /// coordinator assigns at once.
    pub(crate) revoking_all: bool,
    /// The group epoch at which a downgrade was last attempted.
    pub(crate) downgrade_epoch: Option<i32>,
}

impl ConsumerGroup {
    /// Creates and stores a group whose members have reached `epoch`.
    pub(crate) fn create(op: &mut Operation, epoch: i32, members: BTreeMap<String, Member>) -> ConsumerGroup {
        let mut group = ConsumerGroup { epoch, members, ..ConsumerGroup::default() };
        group.store_epoch(op);
        group.members.iter().for_each(|(id, member)| member.store(op, id));
        group.store_assignment_epoch(op);
        group.activate(op);
        group
    }

    /// Builds the indexes and starts the timers.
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
        self.members.keys().for_each(|id| Member::erase(op, id));
        op.tombstone(Key::Group(TARGET_EPOCH));
        self.patterns.keys().for_each(|regex| op.tombstone(Key::Item(REGEX, regex)));
        op.tombstone(Key::Group(CONSUMER_GROUP));
    }

    pub(crate) fn state(&self) -> GroupState {
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.epoch > self.assignment_epoch {
            GroupState::Assigning
        } else if self.members.values().all(|it| it.progress.is_stable_at(self.assignment_epoch)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    /// The topics that a member subscribes to by name or by regular expression.
    pub(super) fn topics_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let pattern = member.regex().and_then(|regex| self.patterns.get(regex));
        member.metadata.subscribed_topic_names.iter().chain(pattern.into_iter().flat_map(|it| &it.topics))
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&String> {
        let mut topics = BTreeSet::new();
        self.members.values().for_each(|member| topics.extend(self.topics_of(member)));
        topics
    }

    fn hash_topics(&mut self, op: &Operation) -> i64 {
        self.hashed_version = Some(op.topics_version);
        if self.members.is_empty() {
            return 0;
        }
        hash_topics(self.subscribed_topics(), op.cx.image)
    }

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

    fn rebalance(&mut self, op: &mut Operation, cause: RebalanceCause, member: Option<&str>) {
        op.record_rebalance(self.epoch, cause, member, None);
        self.raise_epoch(op);
    }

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

    pub(crate) fn raise_epoch(&mut self, op: &mut Operation) {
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

    /// Matches a member's expression with its permissions, unless those of another subscriber are in use.
    /// Keeping one subscriber prevents members with different ACLs from causing endless rebalances.
    pub(super) fn authorize_pattern(&mut self, id: &str, requester: &Requester) {
        let regex_of = |id: &str| self.members.get(id).and_then(Member::regex);
        let Some(pattern) = regex_of(id).and_then(|regex| self.patterns.get_mut(regex)) else { return };
        if pattern.subscriber.as_ref().is_none_or(|(other, _)| other == id || regex_of(other) != regex_of(id))
        {
            pattern.set_subscriber(id, requester);
        }
    }

    /// Runs one step of matching, and schedules the next. Returns whether a subscription changed.
    fn match_patterns(&mut self, op: &mut Operation) -> bool {
        let Some((regex, pattern)) = self.patterns.iter_mut().find(|(_, it)| !it.is_current(op)) else {
            return false;
        };
        op.wake_by(op.cx.now.mono);
        pattern.step(op, regex)
    }

    /// Raises the group epoch if the subscribed topics have changed.
    pub(super) fn follow_topics(&mut self, op: &mut Operation) {
        let unchecked = self.hashed_version != Some(op.topics_version) && !self.members.is_empty();
        if self.match_patterns(op) || (unchecked && self.hash_topics(op) != self.metadata_hash) {
            self.rebalance(op, RebalanceCause::TopicsChanged, None);
        }
    }

    /// Adds or updates a member, which takes over from the static member `replaced` if there is one. Returns
    /// whether its subscription changed. Nothing changes on an error.
    pub(super) fn upsert(
        &mut self,
        op: &mut Operation,
        id: &str,
        replaced: Option<&str>,
        mut metadata: MemberMetadata,
    ) -> Result<bool, ErrorCode> {
        metadata.subscribed_topic_names.sort();
        metadata.subscribed_topic_names.dedup();
        let cause = match self.members.get(replaced.unwrap_or(id)).map(|it| &it.metadata) {
            None if self.members.len() >= op.config.consumer_max_size => {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
            None => Some(RebalanceCause::Joined),
            Some(old) if *old == metadata && replaced.is_none() => return Ok(false),
            Some(old) => (old.subscribed_topic_names != metadata.subscribed_topic_names
                || old.subscribed_topic_regex != metadata.subscribed_topic_regex
                || old.server_assignor != metadata.server_assignor)
                .then_some(RebalanceCause::SubscriptionChanged),
        };
        if replaced.is_some_and(|old| old != id) && self.members.contains_key(id) {
            return Err(ErrorCode::FencedInstanceId);
        }
        let value = embedded::encode(&metadata, 0, true).map_err(|_| ErrorCode::InvalidRequest)?;
        op.check_size(value.len() + id.len())?;
        if let Some((old_id, mut member)) = replaced.and_then(|old| self.members.remove_entry(old)) {
            Member::erase(op, &old_id);
            member.progress.epoch = JOIN;
            member.progress.previous_epoch = JOIN;
            member.store(op, id);
            self.members.insert(id.to_owned(), member);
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

    /// Removes a member. The caller must then call [`Self::finish_removals`].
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

    /// Raises the epoch once for any number of removals, because that visits every subscription.
    pub(super) fn finish_removals(&mut self, op: &mut Operation) {
        self.sync_patterns(op);
        self.raise_epoch(op);
        if self.members.is_empty() {
            self.store_assignment_epoch(op);
            self.next_assignment = Mono(0);
        }
    }

    /// LeaveGroup, from a classic member or an administrator.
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

    pub(crate) fn tick(&mut self, op: &mut Operation) {
        let mut expired = Vec::new();
        for (id, member) in &self.members {
            if op.expired(member.session.expires) {
                expired.push((id.clone(), RebalanceCause::SessionTimeout));
            } else if member.deadline.is_some_and(|deadline| op.expired(deadline)) {
                expired.push((id.clone(), RebalanceCause::RebalanceTimeout));
            }
        }
        expired.iter().for_each(|(id, cause)| self.remove(op, id, *cause, None));
        if !expired.is_empty() {
            self.finish_removals(op);
        }
        self.follow_topics(op);
    }
}
