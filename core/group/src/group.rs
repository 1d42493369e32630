//! A group of any kind. `groups.rs` passes each member's request to `Group`, which dispatches it to the code
//! for the group's kind.
//!
//! All kinds share one namespace of ids, so a joining member may find a group of another kind:
//!
//! | The group is | JoinGroup | ConsumerGroupHeartbeat | ShareGroupHeartbeat |
//! |---|---|---|---|
//! | Absent | Creates it | Creates it | Creates it |
//! | Classic | Joins | Upgrades it, or replaces it if empty | Is refused |
//! | Consumer | Joins as a classic member, or replaces it if empty | Joins | Is refused |
//! | Share | Is refused | Is refused | Joins |
//!
//! Committed offsets are kept apart from the group, and survive an upgrade or a replacement.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use minikafka_coordinator::Outcome;
use minikafka_metadata::Image;
use minikafka_model::group::{GroupState, GroupType};
use minikafka_model::{ErrorCode, PartitionIndex, Ticket, TopicId};
use minikafka_wire::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use minikafka_wire::consumer_protocol::{Assignment, PROTOCOL_TYPE};
use minikafka_wire::embedded;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use minikafka_wire::leave_group::LeavingMember;
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use minikafka_wire::sync_group::SyncGroupRequest;

use crate::classic::{ClassicGroup, normalize_join};
use crate::consumer::{ConsumerGroup, validate_heartbeat};
use crate::message::{Caller, Rejection, Response};
use crate::migration::{downgrade, upgrade};
use crate::operation::{Operation, Reply};
use crate::record::{CLASSIC_GROUP, Key};
use crate::share::{self, ShareGroup};

/// The member epoch with which a member joins a consumer or share group. The epochs for leaving are negative.
const JOIN_EPOCH: i32 = 0;

/// The epoch of a new consumer group, before its first member raises it.
const FIRST_GROUP_EPOCH: i32 = 1;

/// What a group id currently stands for.
#[derive(Debug, Default)]
pub(crate) enum Group {
    /// The group does not exist. It is in this state only during an operation.
    #[default]
    Absent,
    /// A group that uses JoinGroup and SyncGroup, or that only stores offsets.
    Classic(ClassicGroup),
    /// A group whose partitions the coordinator assigns (KIP-848).
    Consumer(ConsumerGroup),
    /// A group whose members share partitions, and acknowledge single records (KIP-932).
    Share(ShareGroup),
}

/// The error for a group that is absent, or is not of the `wanted` type.
pub(crate) fn not_found(id: &str, group: &Group, wanted: GroupType) -> Rejection {
    let text = match group {
        Group::Absent => format!("Group {id} not found."),
        _ => format!("Group {id} is not a {wanted} group."),
    };
    (ErrorCode::GroupIdNotFound, text)
}

/// Decodes the existing partitions in a classic consumer's assignment. A client wrote the assignment, so it
/// may be malformed. The result is then empty.
fn decode_assignment(assignment: &Bytes, image: &Image) -> Vec<(TopicId, i32)> {
    let Ok(assignment) = embedded::decode::<Assignment>(assignment, false) else { return Vec::new() };

    let mut partitions = Vec::new();
    for assigned in assignment.assigned_partitions {
        let Some(topic) = image.topic_by_name(&assigned.topic) else { continue };
        let exists = |index: &i32| topic.partitions.contains_key(&PartitionIndex(*index));
        partitions.extend(assigned.partitions.into_iter().filter(exists).map(|index| (topic.id, index)));
    }
    partitions
}

impl Group {
    pub(crate) fn has_members(&self) -> bool {
        self.member_count() > 0
    }

    /// Returns the type, the state and the protocol type.
    pub(crate) fn summary(&self) -> Option<(GroupType, GroupState, &str)> {
        match self {
            Group::Absent => None,
            Group::Classic(group) => Some((GroupType::Classic, group.state, &group.protocol_type)),
            Group::Consumer(group) => Some((GroupType::Consumer, group.state(), PROTOCOL_TYPE)),
            Group::Share(group) => Some((GroupType::Share, group.state(), "share")),
        }
    }

    pub(crate) fn member_count(&self) -> usize {
        match self {
            Group::Absent => 0,
            Group::Classic(group) => group.members.len(),
            Group::Consumer(group) => group.members.len(),
            Group::Share(group) => group.members.len(),
        }
    }

    /// Returns the existing partitions that the members hold, as DescribeGroups would list them.
    pub(crate) fn assigned_partitions(&self, image: &Image) -> Vec<(String, i32)> {
        let assigned =
            BTreeSet::from_iter(self.owned_partitions(image).into_iter().map(|(_, partition)| partition));
        assigned
            .into_iter()
            .filter_map(|(id, index)| Some((image.topic_name(id)?.to_string(), index)))
            .collect()
    }

    /// Returns pairs of an owner and a partition. The owner is the member's index in the order of the ids.
    ///
    /// The owners in a classic group are known only while it is stable, and only if they are consumers.
    pub(crate) fn owned_partitions(&self, image: &Image) -> Vec<(usize, (TopicId, i32))> {
        let mut owned = Vec::new();
        match self {
            Group::Classic(group)
                if group.state == GroupState::Stable && group.protocol_type == PROTOCOL_TYPE =>
            {
                for (owner, member) in group.members.values().enumerate() {
                    let assigned = decode_assignment(&member.assignment, image);
                    owned.extend(assigned.into_iter().map(|partition| (owner, partition)));
                }
            }
            Group::Consumer(group) => {
                for (owner, member) in group.members.values().enumerate() {
                    owned.extend(member.progress.held().map(|&(id, index)| (owner, (TopicId(id), index))));
                }
            }
            Group::Share(group) => {
                for (owner, member) in group.members.values().enumerate() {
                    owned.extend(member.assigned.iter().map(|&(id, index)| (owner, (TopicId(id), index))));
                }
            }
            Group::Absent | Group::Classic(_) => {}
        }
        owned
    }

    /// Returns the topics that the members subscribe to, or `None` if that is unknown. A share group has no
    /// committed offsets for a subscription to protect, and also returns `None`.
    pub(crate) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match self {
            Group::Absent | Group::Share(_) => None,
            Group::Classic(group) => group.subscribed_topics(),
            Group::Consumer(group) => Some(group.subscribed_topics().into_iter().cloned().collect()),
        }
    }

    /// Deletes a group without members, but not its offsets.
    pub(crate) fn erase(&mut self, op: &mut Operation) {
        debug_assert!(!self.has_members(), "only a group without members is deleted");
        match std::mem::take(self) {
            Group::Absent => {}
            Group::Classic(_) => op.tombstone(Key::Group(CLASSIC_GROUP)),
            Group::Consumer(group) => group.erase(op),
            Group::Share(mut group) => group.erase(op),
        }
    }

    /// Starts the timers of a loaded group. Each member gets a full session to find this coordinator.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        match self {
            Group::Absent => {}
            Group::Classic(group) => group.activate(op),
            Group::Consumer(group) => group.activate(op),
            Group::Share(group) => group.activate(op),
        }
    }

    /// Handles the group's timer, which may fire before anything is due.
    pub(crate) fn tick(&mut self, op: &mut Operation) {
        match self {
            Group::Absent => {}
            Group::Classic(group) => group.tick(op),
            Group::Consumer(group) => group.tick(op),
            Group::Share(group) => group.tick(op),
        }
    }

    /// Makes a consumer group a classic one if only classic members remain and the settings allow it.
    pub(crate) fn downgrade_if_due(&mut self, op: &mut Operation) {
        if let Group::Consumer(group) = self
            && let Some(classic) = downgrade(op, group)
        {
            *self = Group::Classic(classic);
        }
    }

    /// Handles JoinGroup.
    pub(crate) fn join(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        caller: &Caller,
        mut request: JoinGroupRequest,
    ) -> Reply {
        // When a join returns `Err`, the broker usually copies the request's member id into the error
        // response. Only a classic group should do that. For the other kinds, `refuse` builds a response
        // without the id.
        let refuse = |code: ErrorCode| {
            let response = JoinGroupResponse { error_code: code.code(), ..JoinGroupResponse::default() };
            Ok(Outcome::Now(Response::Join(response)))
        };
        let normalized = normalize_join(op, caller, &mut request);

        match self {
            Group::Consumer(group) if !group.members.is_empty() => {
                normalized.and_then(|()| group.classic_join(op, caller, request)).or_else(refuse)
            }
            Group::Share(_) => refuse(ErrorCode::InconsistentGroupProtocol),
            Group::Classic(group) => normalized.and_then(|()| group.join(op, ticket, caller, request)),
            Group::Absent | Group::Consumer(_) => {
                normalized?;
                // Only a new member creates a group. This error makes the client retry without an id.
                if !request.member_id.is_empty() {
                    return Err(ErrorCode::UnknownMemberId);
                }

                self.erase(op);
                let mut group = ClassicGroup::default();
                group.store_empty(op);
                let reply = group.join(op, ticket, caller, request);
                *self = Group::Classic(group);
                reply
            }
        }
    }

    /// Handles SyncGroup.
    pub(crate) fn sync(&mut self, op: &mut Operation, ticket: Ticket, request: SyncGroupRequest) -> Reply {
        match self {
            Group::Absent | Group::Share(_) => Err(ErrorCode::UnknownMemberId),
            Group::Classic(group) => group.sync(op, ticket, &request),
            Group::Consumer(group) => group.classic_sync(op, request),
        }
    }

    /// Handles the Heartbeat of the classic protocol.
    pub(crate) fn heartbeat(&mut self, op: &mut Operation, request: &HeartbeatRequest) -> Reply {
        match self {
            Group::Absent | Group::Share(_) => Err(ErrorCode::UnknownMemberId),
            Group::Classic(group) => group.heartbeat(op, request),
            Group::Consumer(group) => group.classic_heartbeat(op, request),
        }
    }

    /// Handles LeaveGroup. The response has a code for each leaver.
    pub(crate) fn leave(&mut self, op: &mut Operation, leavers: &[LeavingMember]) -> Outcome<Response> {
        Outcome::AfterCommit(Response::Codes(match self {
            Group::Absent | Group::Share(_) => vec![ErrorCode::UnknownMemberId; leavers.len()],
            Group::Classic(group) => group.leave(op, leavers),
            Group::Consumer(group) => group.leave(op, leavers),
        }))
    }

    /// Makes the members of a classic or consumer group rebalance although nothing has changed.
    pub(crate) fn force_rebalance(&mut self, op: &mut Operation) -> Reply {
        match self {
            Group::Classic(group) if !group.members.is_empty() => group.force_rebalance(op),
            Group::Consumer(group) if !group.members.is_empty() => group.force_rebalance(op),
            _ => return Err(ErrorCode::GroupIdNotFound),
        }
        Ok(Outcome::AfterCommit(Response::Done(())))
    }

    /// Handles ConsumerGroupHeartbeat. The member learns its epoch and partitions only once they are
    /// committed, so the next coordinator knows them too. A refusal is sent at once, with its message.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        op: &mut Operation,
        caller: &Caller,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Outcome<Response> {
        let result = validate_heartbeat(op, caller, &request)
            .and_then(|()| self.consumer_group(op, &request)?.heartbeat(op, caller, request));
        match result {
            Ok(response) => Outcome::AfterCommit(Response::ConsumerHeartbeat(response)),
            Err((code, message)) => {
                Outcome::Now(Response::ConsumerHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code: code.code(),
                    error_message: Some(message),
                    ..ConsumerGroupHeartbeatResponse::default()
                }))
            }
        }
    }

    /// Handles ShareGroupHeartbeat. A response waits until its records are committed, and a refusal is sent
    /// at once.
    pub(crate) fn share_heartbeat(
        &mut self,
        op: &mut Operation,
        caller: &Caller,
        request: ShareGroupHeartbeatRequest,
    ) -> Outcome<Response> {
        let result = share::validate_heartbeat(caller, &request).and_then(|()| {
            if matches!(self, Group::Absent) && request.member_epoch > JOIN_EPOCH {
                return Err((ErrorCode::GroupIdNotFound, format!("Share group {} not found.", op.group_id)));
            }
            if request.member_epoch == JOIN_EPOCH {
                self.create_share_group_if_absent(op);
            }
            self.share_group(op)?.heartbeat(op, caller, request)
        });

        match result {
            Ok(response) => Outcome::AfterCommit(Response::ShareHeartbeat(response)),
            Err((code, message)) => Outcome::Now(Response::ShareHeartbeat(ShareGroupHeartbeatResponse {
                error_code: code.code(),
                error_message: Some(message),
                ..ShareGroupHeartbeatResponse::default()
            })),
        }
    }

    /// Creates a share group if the id is unused. As in Kafka, a group of another kind never becomes a share
    /// group, even if it is empty.
    pub(crate) fn create_share_group_if_absent(&mut self, op: &mut Operation) {
        if matches!(self, Group::Absent) {
            *self = Group::Share(ShareGroup::create(op));
        }
    }

    /// Returns the share group, or GROUP_ID_NOT_FOUND if this is not one.
    pub(crate) fn share_group(&mut self, op: &Operation) -> Result<&mut ShareGroup, Rejection> {
        match self {
            Group::Share(group) => Ok(group),
            other => Err(not_found(op.group_id, other, GroupType::Share)),
        }
    }

    /// Returns the consumer group, which a joining member creates or upgrades if necessary.
    fn consumer_group(
        &mut self,
        op: &mut Operation,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<&mut ConsumerGroup, Rejection> {
        match self {
            Group::Consumer(_) | Group::Share(_) => {}
            Group::Absent if request.member_epoch > JOIN_EPOCH => {
                return Err((
                    ErrorCode::GroupIdNotFound,
                    format!("Consumer group {} not found.", op.group_id),
                ));
            }
            // Only a join creates or converts a group. Any other request is refused below.
            _ if request.member_epoch != JOIN_EPOCH => {}
            Group::Classic(group) if !group.members.is_empty() => {
                *self = Group::Consumer(upgrade(op, group, request.instance_id.as_deref())?);
            }
            Group::Absent | Group::Classic(_) => {
                self.erase(op);
                *self = Group::Consumer(ConsumerGroup::create(op, FIRST_GROUP_EPOCH, BTreeMap::new()));
            }
        }

        match self {
            Group::Consumer(group) => Ok(group),
            other => Err(not_found(op.group_id, other, GroupType::Consumer)),
        }
    }
}
