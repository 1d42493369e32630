//! The members of a share group, and ShareGroupHeartbeat.
//!
//! This runs on the group's coordinator. Members share partitions, so none has to revoke one before another
//! gets it, and a rebalance is a single step. When the members, their subscriptions or the subscribed topics
//! change, the group raises its epoch and assigns again. Each member learns of that at its next heartbeat.
//!
//! `offsets.rs` has the methods for the group's progress in each partition.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::Image;
use minikafka_model::config::GroupKey;
use minikafka_model::group::{
    GroupState, GroupStatus, GroupType, MemberStatus, Rebalance, RebalanceCause, listing_order,
};
use minikafka_model::{ErrorCode, Mono};
use minikafka_wire::consumer_offsets::{ShareGroupMetadata, ShareMemberMetadata};
use minikafka_wire::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest as Request, ShareGroupHeartbeatResponse as Response,
    TopicPartitions,
};
use minikafka_wire::{embedded, share_group_describe};

use super::assignor::assign;
use super::stored::StoredState;
use crate::consumer::partitions::{Partition, Partitions, by_id, hash_topics, named};
use crate::limits::{MAX_NAME_BYTES, MAX_SHARE_MEMBER_ID_BYTES};
use crate::message::{Caller, Rejection};
use crate::operation::Operation;
use crate::record::{Key, SHARE_GROUP, SHARE_MEMBER};
use crate::session::Session;

/// The member epochs with which a heartbeat joins and leaves the group.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

/// A member of a share group, as its coordinator sees it.
#[derive(Debug, Default)]
pub(crate) struct ShareMember {
    /// The client and its subscription. This is all that is stored of a member.
    metadata: ShareMemberMetadata,
    /// The group epoch at the member's last heartbeat. It is not stored: members do not own partitions
    /// exclusively, so one with an old epoch does no harm and need not be fenced.
    epoch: i32,
    /// The member's partitions in the group's present epoch, which it may not have received yet.
    pub(crate) assigned: Partitions,
    /// The member is removed when this expires.
    session: Session,
}

impl ShareMember {
    fn assignment(&self) -> Assignment {
        let topics = by_id(&self.assigned).into_iter();
        let topics =
            topics.map(|topic| TopicPartitions { topic_id: topic.topic_id, partitions: topic.partitions });
        Assignment { topic_partitions: topics.collect() }
    }

    fn describe(&self, id: &str, image: &Image) -> share_group_describe::DescribedMember {
        use share_group_describe::{Assignment, DescribedMember, TopicPartitions};

        let topics = named(by_id(&self.assigned), image).map(|(topic_name, topic)| TopicPartitions {
            topic_id: topic.topic_id,
            topic_name,
            partitions: topic.partitions,
        });
        DescribedMember {
            member_id: id.to_owned(),
            rack_id: self.metadata.rack_id.clone(),
            member_epoch: self.epoch,
            client_id: self.metadata.client_id.clone(),
            client_host: self.metadata.client_host.clone(),
            subscribed_topic_names: self.metadata.subscribed_topic_names.clone(),
            assignment: Assignment { topic_partitions: topics.collect() },
        }
    }

    fn status(&self, id: &str, now: Mono) -> MemberStatus {
        MemberStatus {
            member_id: id.to_owned(),
            instance_id: None,
            client_id: self.metadata.client_id.clone(),
            client_host: self.metadata.client_host.clone(),
            session_timeout_ms: self.session.timeout_ms(),
            rebalance_timeout_ms: 0,
            silent_ms: self.session.silent_ms(now),
        }
    }
}

impl From<ShareMemberMetadata> for ShareMember {
    fn from(metadata: ShareMemberMetadata) -> ShareMember {
        ShareMember { metadata, ..ShareMember::default() }
    }
}

/// A share group on its coordinator: the members, and the stored progress in each partition.
#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    /// The group epoch. It rises whenever the assignment may have changed.
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics' ids and partition counts when the epoch was last raised.
    pub(crate) metadata_hash: i64,
    pub(crate) members: BTreeMap<String, ShareMember>,
    /// The delivery state of each partition in which the group has a start offset.
    pub(crate) states: BTreeMap<Partition, StoredState>,
    /// The subscribed partitions whose start offset the leader has yet to resolve from
    /// `share.auto.offset.reset`. An entry is obsolete once the partition is in `states`.
    pub(crate) unstarted: Partitions,
    /// The [`Operation::topics_version`] at which `metadata_hash` was last checked. While the version stays
    /// the same, no topic has changed.
    pub(crate) hashed_version: Option<u64>,
}

/// Runs the checks that do not depend on the group.
pub(crate) fn validate_heartbeat(caller: &Caller, request: &Request) -> Result<(), Rejection> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let mut names = topics.iter().chain(&request.rack_id).chain([&caller.client_id]);

    let problem = if request.member_id.len() > MAX_SHARE_MEMBER_ID_BYTES {
        format!("MemberId can't be longer than {MAX_SHARE_MEMBER_ID_BYTES} bytes.")
    } else if names.any(|name| name.len() > MAX_NAME_BYTES) {
        format!("Names can't be longer than {MAX_NAME_BYTES} bytes.")
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        "RackId can't be empty.".to_owned()
    } else if request.member_epoch == JOIN && topics.is_empty() {
        "SubscribedTopicNames must be set in first request.".to_owned()
    } else if request.member_epoch < LEAVE {
        "MemberEpoch is invalid.".to_owned()
    } else {
        return Ok(());
    };
    Err((ErrorCode::InvalidRequest, problem))
}

impl ShareGroup {
    pub(crate) fn create(op: &mut Operation) -> ShareGroup {
        let mut group = ShareGroup::default();
        group.raise_epoch(op);
        group
    }

    /// After a load, starts the sessions and computes the assignment, neither of which is stored.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        let timeout = op.setting(&GroupKey::SHARE_SESSION_TIMEOUT);
        for member in self.members.values_mut() {
            member.session = Session::start(op, timeout);
        }

        self.assign(op.cx.image);
        self.follow_topics(op);
    }

    /// Writes tombstones for the records of a group without members.
    pub(crate) fn erase(&mut self, op: &mut Operation) {
        debug_assert!(self.members.is_empty(), "only a share group without members is deleted");
        self.delete_states(op, |_| true);
        op.tombstone(Key::Group(SHARE_GROUP));
    }

    pub(crate) fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&String> {
        self.members.values().flat_map(|member| &member.metadata.subscribed_topic_names).collect()
    }

    /// Handles ShareGroupHeartbeat. An old member epoch is not an error: the member gets the current
    /// assignment.
    pub(crate) fn heartbeat(
        &mut self,
        op: &mut Operation,
        caller: &Caller,
        request: Request,
    ) -> Result<Response, Rejection> {
        let id = request.member_id.clone();
        let epoch = request.member_epoch;
        if epoch != JOIN && !self.members.contains_key(&id) {
            let text = format!("Member {id} is not a member of group {}.", op.group_id);
            return Err((ErrorCode::UnknownMemberId, text));
        }

        if epoch == LEAVE {
            self.remove(op, &id, RebalanceCause::Left);
            self.raise_epoch(op);
            return Ok(Response { member_id: Some(id), member_epoch: LEAVE, ..Response::default() });
        }
        if epoch > self.epoch {
            let text = format!("Member {id} has an epoch above that of the group. It must rejoin.");
            return Err((ErrorCode::FencedMemberEpoch, text));
        }

        let repeats_subscription = request.subscribed_topic_names.is_some();
        self.upsert(op, caller, request)?;
        self.follow_topics(op);

        let member = self.members.get_mut(&id).expect("it exists or was just added");
        member.epoch = self.epoch;
        member.session = Session::start(op, op.setting(&GroupKey::SHARE_SESSION_TIMEOUT));

        // A client repeats its subscription after an error, when it may have missed an assignment.
        let needs_assignment = repeats_subscription || epoch != member.epoch;
        let assignment = if needs_assignment { Some(member.assignment()) } else { None };
        Ok(Response {
            member_id: Some(id),
            member_epoch: member.epoch,
            heartbeat_interval_ms: op.setting(&GroupKey::SHARE_HEARTBEAT_INTERVAL).as_millis() as i32,
            assignment,
            ..Response::default()
        })
    }

    /// Adds a member, or stores what has changed about it. Only a new member or subscription rebalances.
    fn upsert(&mut self, op: &mut Operation, caller: &Caller, request: Request) -> Result<(), Rejection> {
        let id = request.member_id;
        let limit = op.config.share_max_size;
        let old = self.members.get(&id).map(|member| &member.metadata);

        // A heartbeat leaves out the fields that have not changed.
        let topics = request.subscribed_topic_names.or_else(|| Some(old?.subscribed_topic_names.clone()));
        let metadata = ShareMemberMetadata {
            rack_id: request.rack_id.or_else(|| old?.rack_id.clone()),
            client_id: caller.client_id.clone(),
            client_host: caller.host(),
            subscribed_topic_names: Vec::from_iter(BTreeSet::from_iter(topics.unwrap_or_default())),
        };

        let cause = match old {
            None if self.members.len() >= limit => {
                let text = format!("The share group has reached its maximum capacity of {limit} members.");
                return Err((ErrorCode::GroupMaxSizeReached, text));
            }
            None => Some(RebalanceCause::Joined),
            Some(old) if *old == metadata => return Ok(()),
            Some(old) if old.subscribed_topic_names == metadata.subscribed_topic_names => None,
            Some(_) => Some(RebalanceCause::SubscriptionChanged),
        };

        let value = embedded::encode(&metadata, 0, true).ok();
        let Some(value) = value.filter(|value| op.check_size(value.len() + id.len()).is_ok()) else {
            let limit = op.cx.max_batch_bytes;
            let text = format!("The subscription exceeds max.message.bytes of the offsets topic ({limit}).");
            return Err((ErrorCode::InvalidRequest, text));
        };
        op.write_encoded(Key::Item(SHARE_MEMBER, &id), Ok(Some(value)));
        self.members.entry(id.clone()).or_default().metadata = metadata;

        if let Some(cause) = cause {
            op.record_rebalance(self.epoch, cause, Some(&id), None);
            self.raise_epoch(op);
        }
        Ok(())
    }

    /// Removes a member. The caller must raise the epoch afterwards, which it can do once for several
    /// removals.
    fn remove(&mut self, op: &mut Operation, id: &str, cause: RebalanceCause) {
        let removed = self.members.remove(id);
        debug_assert!(removed.is_some(), "only a member leaves a share group");
        op.tombstone(Key::Item(SHARE_MEMBER, id));
        op.record_rebalance(self.epoch, cause, Some(id), None);
    }

    /// Removes the members whose session has expired. `op.expired` sets the timer for the live sessions.
    pub(crate) fn tick(&mut self, op: &mut Operation) {
        let expired = self.members.iter().filter(|(_, member)| op.expired(member.session.expires));
        let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();

        for id in &expired {
            self.remove(op, id, RebalanceCause::SessionTimeout);
        }
        if !expired.is_empty() {
            self.raise_epoch(op);
        }
    }

    /// Hashes the subscribed topics, and notes that this version of the cluster's topics has been checked.
    fn hash_topics(&mut self, op: &Operation) -> i64 {
        self.hashed_version = Some(op.topics_version);
        hash_topics(self.subscribed_topics(), op.cx.image)
    }

    /// Rebalances if a subscribed topic was created, deleted or given more partitions. Even without a
    /// rebalance, it decides where the group starts in each subscribed partition that is new to it.
    pub(super) fn follow_topics(&mut self, op: &mut Operation) {
        if self.hashed_version == Some(op.topics_version) {
            return;
        }

        if self.hash_topics(op) != self.metadata_hash {
            op.record_rebalance(self.epoch, RebalanceCause::TopicsChanged, None, None);
            self.raise_epoch(op);
        } else if self.initialize_partitions(op) {
            self.store_metadata(op);
        }
    }

    /// Writes the group's own record: its epoch, its hash and its unstarted partitions.
    pub(super) fn store_metadata(&mut self, op: &mut Operation) {
        self.unstarted.retain(|key| !self.states.contains_key(key));
        let ShareGroup { epoch, metadata_hash, .. } = *self;
        let mut metadata = ShareGroupMetadata { epoch, metadata_hash, unstarted: by_id(&self.unstarted) };

        // If the log refused this record, the coordinator would fail for every group in this partition of the
        // offsets topic. So an `unstarted` list that is too long is left out. After a failover, those
        // partitions start at offset 0 if the group has a state for another partition of their topic, and
        // otherwise become unstarted again.
        if !op.fits_segment(&metadata) {
            metadata.unstarted.clear();
        }
        op.write(Key::Group(SHARE_GROUP), &metadata);
    }

    /// Rebalances: stores the next epoch, and computes its assignment.
    fn raise_epoch(&mut self, op: &mut Operation) {
        self.epoch += 1;
        self.metadata_hash = self.hash_topics(op);
        self.initialize_partitions(op);
        self.store_metadata(op);

        self.assign(op.cx.image);
        if !self.members.is_empty() {
            op.record_assignment(GroupType::Share, self.epoch, self.members.len());
        }
    }

    /// Computes every member's partitions from the subscriptions.
    fn assign(&mut self, image: &Image) {
        let topics = |member: &ShareMember| {
            let names = member.metadata.subscribed_topic_names.iter();
            let known = names.filter_map(|name| image.topic_by_name(name));
            known.map(|topic| (topic.id.0, topic.partitions.len() as i32)).collect()
        };
        let assignments = assign(&self.members.values().map(topics).collect::<Vec<_>>());
        debug_assert_eq!(assignments.len(), self.members.len(), "every member gets an assignment");

        for (member, partitions) in self.members.values_mut().zip(assignments) {
            member.assigned = partitions;
        }
    }

    pub(crate) fn describe(&self, image: &Image) -> share_group_describe::DescribedGroup {
        use share_group_describe::DescribedGroup;

        let mut members: Vec<_> =
            self.members.iter().map(|(id, member)| member.describe(id, image)).collect();
        members.sort_by_cached_key(|member| listing_order(&member.member_id));

        DescribedGroup {
            group_state: self.state().to_string(),
            group_epoch: self.epoch,
            assignment_epoch: self.epoch,
            assignor_name: "simple".to_owned(),
            members,
            ..DescribedGroup::default()
        }
    }

    pub(crate) fn status(&self, now: Mono, rebalances: Vec<Rebalance>) -> GroupStatus {
        GroupStatus {
            group_type: GroupType::Share,
            state: self.state(),
            epoch: self.epoch,
            leader: None,
            members: self.members.iter().map(|(id, member)| member.status(id, now)).collect(),
            waits: Vec::new(),
            rebalances,
        }
    }
}
