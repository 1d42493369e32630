//! Typical requests. Classic sessions last 10 s, and rebalances may take 30 s.

use bytes::Bytes;
use minikafka_group::Body;
use minikafka_model::ErrorCode;
use minikafka_wire::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest as Beat, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use minikafka_wire::consumer_protocol::{self, Assignment, Subscription};
use minikafka_wire::embedded;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse, Protocol};
use minikafka_wire::leave_group::LeavingMember;
use minikafka_wire::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};
use minikafka_wire::offset_fetch::{FetchedGroupTopic, RequestGroup, RequestGroupTopic};
use minikafka_wire::sync_group::{MemberAssignment, SyncGroupRequest, SyncGroupResponse};

use crate::fixture::{Fixture, TOPIC};

pub(crate) const ALL: &[i32] = &[0, 1, 2, 3, 4, 5];

fn of_topic(partitions: &[i32]) -> Vec<consumer_protocol::TopicPartitions> {
    vec![consumer_protocol::TopicPartitions { topic: "t".into(), partitions: partitions.into() }]
}

pub(crate) fn assignment(partitions: &[i32]) -> Bytes {
    embedded::encode(&Assignment { assigned_partitions: of_topic(partitions), user_data: None }, 1, false)
        .unwrap()
}

pub(crate) fn join(id: &str, owned: &[i32]) -> JoinGroupRequest {
    let subscription =
        Subscription { topics: vec!["t".into()], owned_partitions: of_topic(owned), ..Default::default() };
    JoinGroupRequest {
        member_id: id.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: embedded::encode(&subscription, 1, false).unwrap(),
        }],
        ..Default::default()
    }
}

pub(crate) fn static_join(id: &str) -> JoinGroupRequest {
    JoinGroupRequest { group_instance_id: Some("instance".into()), ..join(id, &[]) }
}

pub(crate) fn sync(id: &str, generation_id: i32, assignments: &[(&str, Bytes)]) -> Body {
    let assignments = assignments
        .iter()
        .cloned()
        .map(|(id, assignment)| MemberAssignment { member_id: id.into(), assignment })
        .collect();
    Body::Sync(SyncGroupRequest {
        member_id: id.into(),
        generation_id,
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments,
        ..Default::default()
    })
}

pub(crate) fn first_beat(id: &str) -> Beat {
    Beat {
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..beat(id, 0)
    }
}

pub(crate) fn beat(id: &str, member_epoch: i32) -> Beat {
    Beat { member_id: id.into(), member_epoch, ..Default::default() }
}

pub(crate) fn owning(id: &str, epoch: i32, partitions: &[i32]) -> Beat {
    Beat {
        topic_partitions: Some(vec![TopicPartitions { topic_id: TOPIC, partitions: partitions.into() }]),
        ..beat(id, epoch)
    }
}

pub(crate) fn commit(
    id: &str,
    epoch: i32,
    partition_index: i32,
    committed_offset: i64,
) -> OffsetCommitRequest {
    let partitions = vec![CommitPartition { partition_index, committed_offset, ..Default::default() }];
    let topics = vec![CommitTopic { name: "t".into(), topic_id: TOPIC, partitions }];
    OffsetCommitRequest {
        member_id: id.into(),
        generation_id_or_member_epoch: epoch,
        topics,
        ..Default::default()
    }
}

pub(crate) fn fetch(require_stable: bool) -> Body {
    let topics =
        Some(vec![RequestGroupTopic { name: "t".into(), partition_indexes: vec![0], ..Default::default() }]);
    Body::Fetch { request: RequestGroup { topics, ..Default::default() }, require_stable }
}

impl Fixture {
    #[track_caller]
    pub(crate) fn join(&mut self, request: JoinGroupRequest) -> Result<JoinGroupResponse, ErrorCode> {
        self.call(Body::Join(request))
    }

    #[track_caller]
    pub(crate) fn joined(&mut self, call: usize) -> JoinGroupResponse {
        self.result(call).unwrap().try_into().unwrap()
    }

    /// Obtains a member id and sends JoinGroup with it.
    pub(crate) fn start_member(&mut self) -> (String, usize) {
        let id = self.join(join("", &[])).unwrap().member_id;
        (id.clone(), self.send(Body::Join(join(&id, &[]))))
    }

    #[track_caller]
    pub(crate) fn sync(
        &mut self,
        id: &str,
        generation: i32,
        assignments: &[(&str, Bytes)],
    ) -> Result<Bytes, ErrorCode> {
        self.call(sync(id, generation, assignments)).map(|it: SyncGroupResponse| it.assignment)
    }

    /// Makes a classic group in generation 1, whose only member has all partitions.
    pub(crate) fn stable_member(&mut self) -> String {
        let (id, _) = self.start_member();
        self.sync(&id, 1, &[(&id, assignment(ALL))]).unwrap();
        id
    }

    pub(crate) fn heartbeat(&mut self, id: &str, generation_id: i32) -> Result<(), ErrorCode> {
        self.call(Body::Heartbeat(HeartbeatRequest {
            member_id: id.into(),
            generation_id,
            ..Default::default()
        }))
    }

    /// Lets time pass while a classic member keeps its session alive.
    pub(crate) fn keep_alive(&mut self, id: &str, generation: i32, seconds: u64) {
        for _ in 0..seconds {
            assert!(matches!(self.heartbeat(id, generation), Ok(()) | Err(ErrorCode::RebalanceInProgress)));
            self.advance(1);
        }
    }

    pub(crate) fn leave(&mut self, id: &str) {
        let leaver = LeavingMember { member_id: id.into(), ..Default::default() };
        assert_eq!(self.call(Body::Leave(vec![leaver])), Ok(vec![ErrorCode::None]));
    }

    /// Returns the member epoch, and the partition indexes if the response has an assignment.
    pub(crate) fn beat(&mut self, request: Beat) -> Result<(i32, Option<Vec<i32>>), ErrorCode> {
        let response: ConsumerGroupHeartbeatResponse = self.call(Body::ConsumerHeartbeat(request))?;
        let assignment = response
            .assignment
            .map(|it| it.topic_partitions.into_iter().flat_map(|it| it.partitions).collect());
        match response.error_code {
            0 => Ok((response.member_epoch, assignment)),
            code => Err(ErrorCode::from_code(code).unwrap()),
        }
    }

    pub(crate) fn commit(&mut self, request: OffsetCommitRequest) -> ErrorCode {
        self.call(Body::Commit(request)).map_or_else(|code| code, |codes: Vec<ErrorCode>| codes[0])
    }

    /// The committed offset of partition 0.
    #[track_caller]
    pub(crate) fn offset(&mut self) -> i64 {
        self.call::<Vec<FetchedGroupTopic>>(fetch(false)).unwrap()[0].partitions[0].committed_offset
    }
}
