//! The members of a share group, and ShareGroupHeartbeat.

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

const JOIN: i32 = 0;
const LEAVE: i32 = -1;

#[derive(Debug, Default)]
pub(crate) struct ShareMember {
    metadata: ShareMemberMetadata,
    /// The group epoch of its last heartbeat. It is not stored, because an old epoch owns nothing.
    epoch: i32,
    pub(crate) assigned: Partitions,
    session: Session,
}

impl From<ShareMemberMetadata> for ShareMember {
    fn from(metadata: ShareMemberMetadata) -> ShareMember {
        ShareMember { metadata, ..ShareMember::default() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    pub(crate) epoch: i32,
    pub(crate) metadata_hash: i64,
    pub(crate) members: BTreeMap<String, ShareMember>,
    pub(crate) states: BTreeMap<Partition, StoredState>,
    /// The partitions that start at `share.auto.offset.reset`, unless they have a state by now.
    pub(crate) unstarted: Partitions,
    /// The topics version at which the hash of the subscribed topics was last checked.
    pub(crate) hashed_version: Option<u64>,
}

/// Runs the checks that do not depend on the group.
pub(crate) fn validate_heartbeat(caller: &Caller, request: &Request) -> Result<(), Rejection> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let mut names = topics.iter().chain(&request.rack_id).chain([&caller.client_id]);
    let problem = match request.member_epoch {
        _ if request.member_id.len() > MAX_SHARE_MEMBER_ID_BYTES => {
            format!("MemberId can't be longer than {MAX_SHARE_MEMBER_ID_BYTES} bytes.")
        }
        _ if names.any(|name| name.len() > MAX_NAME_BYTES) => {
            format!("Names can't be longer than {MAX_NAME_BYTES} bytes.")
        }
        _ if request.rack_id.as_ref().is_some_and(|it| it.trim().is_empty()) => {
            "RackId can't be empty.".to_owned()
        }
        JOIN if topics.is_empty() => "SubscribedTopicNames must be set in first request.".to_owned(),
        epoch if epoch < LEAVE => "MemberEpoch is invalid.".to_owned(),
        _ => return Ok(()),
    };
    Err((ErrorCode::InvalidRequest, problem))
}

impl ShareGroup {
    pub(crate) fn create(op: &mut Operation) -> ShareGroup {
        let mut group = ShareGroup::default();
        group.raise_epoch(op);
        group
    }

    /// Starts the timers and computes the assignment.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        let timeout = op.setting(&GroupKey::SHARE_SESSION_TIMEOUT);
        self.members.values_mut().for_each(|member| member.session = Session::start(op, timeout));
        self.assign(op.cx.image);
        self.follow_topics(op);
    }

    /// Writes tombstones for the records of a group without members.
    pub(crate) fn erase(&mut self, op: &mut Operation) {
        self.delete_states(op, |_| true);
        op.tombstone(Key::Group(SHARE_GROUP));
    }

    pub(crate) fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }

    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&String> {
        self.members.values().flat_map(|it| &it.metadata.subscribed_topic_names).collect()
    }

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
        let is_full = request.subscribed_topic_names.is_some();
        self.upsert(op, caller, request)?;
        self.follow_topics(op);
        let member = self.members.get_mut(&id).expect("it exists or was just added");
        member.epoch = self.epoch;
        member.session = Session::start(op, op.setting(&GroupKey::SHARE_SESSION_TIMEOUT));
        let topics = || by_id(&member.assigned).into_iter();
        let assignment = (is_full || epoch != member.epoch).then(|| Assignment {
            topic_partitions: topics()
                .map(|it| TopicPartitions { topic_id: it.topic_id, partitions: it.partitions })
                .collect(),
        });
        Ok(Response {
            member_id: Some(id),
            member_epoch: member.epoch,
            heartbeat_interval_ms: op.setting(&GroupKey::SHARE_HEARTBEAT_INTERVAL).as_millis() as i32,
            assignment,
            ..Response::default()
        })
    }

    fn upsert(&mut self, op: &mut Operation, caller: &Caller, request: Request) -> Result<(), Rejection> {
        let id = request.member_id;
        let limit = op.config.share_max_size;
        let old = self.members.get(&id).map(|it| &it.metadata);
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
            Some(old) => (old.subscribed_topic_names != metadata.subscribed_topic_names)
                .then_some(RebalanceCause::SubscriptionChanged),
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

    fn remove(&mut self, op: &mut Operation, id: &str, cause: RebalanceCause) {
        self.members.remove(id);
        op.tombstone(Key::Item(SHARE_MEMBER, id));
        op.record_rebalance(self.epoch, cause, Some(id), None);
    }

    pub(crate) fn tick(&mut self, op: &mut Operation) {
        let expired = self.members.iter().filter(|(_, member)| op.expired(member.session.expires));
        let expired: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
        expired.iter().for_each(|id| self.remove(op, id, RebalanceCause::SessionTimeout));
        if !expired.is_empty() {
            self.raise_epoch(op);
        }
    }

    fn hash_topics(&mut self, op: &Operation) -> i64 {
        self.hashed_version = Some(op.topics_version);
        hash_topics(self.subscribed_topics(), op.cx.image)
    }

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

    pub(super) fn store_metadata(&mut self, op: &mut Operation) {
        self.unstarted.retain(|key| !self.states.contains_key(key));
        let ShareGroup { epoch, metadata_hash, .. } = *self;
        let mut metadata = ShareGroupMetadata { epoch, metadata_hash, unstarted: by_id(&self.unstarted) };
        // The next coordinator then takes them for added partitions, or for those of a new topic.
        if !op.fits_segment(&metadata) {
            metadata.unstarted.clear();
        }
        op.write(Key::Group(SHARE_GROUP), &metadata);
    }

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

    fn assign(&mut self, image: &Image) {
        let topics = |member: &ShareMember| {
            let known =
                member.metadata.subscribed_topic_names.iter().filter_map(|it| image.topic_by_name(it));
            known.map(|topic| (topic.id.0, topic.partitions.len() as i32)).collect()
        };
        let assignments = assign(&self.members.values().map(topics).collect::<Vec<_>>());
        self.members.values_mut().zip(assignments).for_each(|(member, it)| member.assigned = it);
    }

    pub(crate) fn describe(&self, image: &Image) -> share_group_describe::DescribedGroup {
        use share_group_describe::{Assignment, DescribedGroup, DescribedMember, TopicPartitions};
        let member = |(id, it): (&String, &ShareMember)| DescribedMember {
            member_id: id.clone(),
            rack_id: it.metadata.rack_id.clone(),
            member_epoch: it.epoch,
            client_id: it.metadata.client_id.clone(),
            client_host: it.metadata.client_host.clone(),
            subscribed_topic_names: it.metadata.subscribed_topic_names.clone(),
            assignment: Assignment {
                topic_partitions: named(by_id(&it.assigned), image)
                    .map(|(topic_name, it)| TopicPartitions {
                        topic_id: it.topic_id,
                        topic_name,
                        partitions: it.partitions,
                    })
                    .collect(),
            },
        };
        let mut members: Vec<_> = self.members.iter().map(member).collect();
        members.sort_by_cached_key(|it| listing_order(&it.member_id));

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
        let member = |(id, it): (&String, &ShareMember)| MemberStatus {
            member_id: id.clone(),
            instance_id: None,
            client_id: it.metadata.client_id.clone(),
            client_host: it.metadata.client_host.clone(),
            session_timeout_ms: it.session.timeout_ms(),
            rebalance_timeout_ms: 0,
            silent_ms: it.session.silent_ms(now),
        };
        GroupStatus {
            group_type: GroupType::Share,
            state: self.state(),
            epoch: self.epoch,
            leader: None,
            members: self.members.iter().map(member).collect(),
            waits: Vec::new(),
            rebalances,
        }
    }
}
