//! A group member of either protocol. It subscribes to two topics of one partition each, so a topic's name
//! identifies a partition.

use std::collections::BTreeMap;

use bytes::Bytes;
use minikafka_group::{Body, Response};
use minikafka_metadata::Image;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{ErrorCode, Mono, TopicId};
use minikafka_wire::codec::Codec;
use minikafka_wire::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use minikafka_wire::consumer_protocol::{self, Assignment, PROTOCOL_TYPE, Subscription};
use minikafka_wire::embedded;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{JoinGroupRequest, JoinedMember, Protocol};
use minikafka_wire::leave_group::LeavingMember;
use minikafka_wire::sync_group::{MemberAssignment, SyncGroupRequest};

use crate::admin::ARCHIVE;
use crate::context::{Context, GroupObservation};

const TOPICS: [&str; 2] = [ARCHIVE, OFFSETS_TOPIC];
const TIMEOUT_MS: i32 = 1000;

/// The next request of a classic member.
#[derive(Default)]
enum Phase {
    #[default]
    Join,
    Sync(Vec<MemberAssignment>),
    Heartbeat,
}

#[derive(Default)]
pub(crate) struct Member {
    classic: bool,
    id: String,
    epoch: i32,
    phase: Phase,
    assigned: Vec<String>,
    /// Whether it acts like librdkafka: its KIP-848 heartbeats carry only what has changed, even after a
    /// timeout, and it gives up on some responses that carry an assignment.
    terse: bool,
    /// What it owned in its last heartbeat that succeeded.
    reported: Vec<String>,
    /// The partitions in use, and since when. Revocation lags behind `assigned`.
    pub(crate) owned: BTreeMap<String, Mono>,
}

fn encode(value: &impl Codec) -> Bytes {
    embedded::encode(value, 0, false).expect("the names are short")
}

/// Deals the partitions out at random, so that a repeated generation gets different owners.
fn assign(cx: &Context, members: Vec<JoinedMember>) -> Vec<MemberAssignment> {
    let mut shares = BTreeMap::<String, Assignment>::new();
    for (member, topic) in cx.shuffled(members).iter().cycle().zip(TOPICS) {
        let partitions = consumer_protocol::TopicPartitions { topic: topic.into(), partitions: vec![0] };
        shares.entry(member.member_id.clone()).or_default().assigned_partitions.push(partitions);
    }
    shares
        .into_iter()
        .map(|(member_id, it)| MemberAssignment { member_id, assignment: encode(&it) })
        .collect()
}

impl Member {
    pub(super) fn new(classic: bool) -> Member {
        Member { classic, ..Member::default() }
    }

    pub(super) fn next_request(&mut self, cx: &Context, image: &Image, finishing: bool) -> Body {
        if !finishing && cx.chance(3) {
            let member_id = std::mem::replace(self, Member::new(self.classic)).id;
            return Body::Leave(vec![LeavingMember { member_id, ..Default::default() }]);
        }
        if self.classic { self.classic_request() } else { self.consumer_heartbeat(cx, image) }
    }

    fn classic_request(&mut self) -> Body {
        let (member_id, generation_id) = (self.id.clone(), self.epoch);
        match &self.phase {
            Phase::Join => {
                self.owned.clear();
                let metadata =
                    encode(&Subscription { topics: TOPICS.map(String::from).into(), ..Default::default() });
                Body::Join(JoinGroupRequest {
                    member_id,
                    session_timeout_ms: TIMEOUT_MS,
                    protocol_type: PROTOCOL_TYPE.into(),
                    protocols: vec![Protocol { name: "random".into(), metadata }],
                    ..Default::default()
                })
            }
            Phase::Sync(assignments) => Body::Sync(SyncGroupRequest {
                member_id,
                generation_id,
                assignments: assignments.clone(),
                ..Default::default()
            }),
            Phase::Heartbeat => {
                Body::Heartbeat(HeartbeatRequest { member_id, generation_id, ..Default::default() })
            }
        }
    }

    fn consumer_heartbeat(&mut self, cx: &Context, image: &Image) -> Body {
        if self.id.is_empty() {
            self.id = format!("member-{}", cx.next_id());
            self.terse = cx.chance(50);
        }
        self.owned.retain(|topic, _| self.assigned.contains(topic) || cx.chance(60));
        let owned = self.owned.keys().filter_map(|topic| image.topic_id(topic));
        let has_changed = !self.owned.keys().eq(&self.reported);
        let is_full = !self.terse || self.epoch == 0;
        Body::ConsumerHeartbeat(ConsumerGroupHeartbeatRequest {
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_full { TIMEOUT_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| TOPICS.map(String::from).into()),
            topic_partitions: (is_full || has_changed)
                .then(|| owned.map(|id| TopicPartitions { topic_id: id.0, partitions: vec![0] }).collect()),
            ..Default::default()
        })
    }

    fn accept(&mut self, cx: &Context, assigned: Vec<String>) {
        for topic in &assigned {
            self.owned.entry(topic.clone()).or_insert(cx.now());
        }
        self.assigned = assigned;
    }

    /// A successful heartbeat confirms what the member owned when it was `sent`.
    pub(super) fn receive(
        &mut self,
        cx: &Context,
        image: &Image,
        sent: Mono,
        result: Result<Response, ErrorCode>,
    ) -> Option<GroupObservation> {
        let confirmed =
            GroupObservation::Owned { since: self.owned.clone(), until: sent, generation: self.epoch };
        match result {
            Ok(Response::Done(())) => return Some(confirmed),
            Ok(Response::ConsumerHeartbeat(it)) if self.terse && it.assignment.is_some() && cx.chance(30) => {
            }
            Ok(Response::ConsumerHeartbeat(it)) if it.error_code == 0 => {
                self.epoch = it.member_epoch;
                self.reported = self.owned.keys().cloned().collect();
                assert!(self.terse || it.assignment.is_some(), "a full request gets the assignment");
                if let Some(assignment) = it.assignment {
                    let name = |it: &TopicPartitions| image.topics()[&TopicId(it.topic_id)].name.to_string();
                    self.accept(cx, assignment.topic_partitions.iter().map(name).collect());
                }
                return Some(confirmed);
            }
            // A consumer group refuses a member without naming it.
            Ok(Response::Join(it)) if it.member_id.is_empty() => {
                let is_unknown = it.error_code == ErrorCode::UnknownMemberId.code();
                if is_unknown {
                    *self = Member::new(self.classic);
                }
            }
            Ok(Response::Join(it)) => {
                (self.id, self.epoch) = (it.member_id, it.generation_id);
                if it.error_code == 0 {
                    self.phase = Phase::Sync(assign(cx, it.members));
                }
            }
            Ok(Response::Sync(it)) => {
                let assignment: Assignment = embedded::decode(&it.assignment, false).unwrap_or_default();
                self.accept(cx, assignment.assigned_partitions.into_iter().map(|it| it.topic).collect());
                self.phase = Phase::Heartbeat;
            }
            Ok(Response::ConsumerHeartbeat(_)) | Err(ErrorCode::UnknownMemberId) => {
                *self = Member::new(self.classic);
            }
            Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => self.phase = Phase::Join,
            _ => {}
        }
        None
    }
}
