//! JoinGroup.

use std::time::Duration;

use bytes::Bytes;
use minikafka_coordinator::Outcome;
use minikafka_model::group::{GroupState, RebalanceCause};
use minikafka_model::{ErrorCode, Ticket};
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse, Protocol};

use super::state::{ClassicGroup, ClassicMember, shares_protocol, subscription_topics};
use crate::config::millis;
use crate::limits::{MAX_NAME_BYTES, MAX_PENDING_MEMBERS, MAX_PROTOCOLS, MAX_STRING_BYTES};
use crate::message::{Caller, Response};
use crate::operation::{Operation, Reply};
use crate::session::{Session, holder, identify};

/// A client that retries without a member id leaves a member behind each time, so new members expire even
/// while their request is parked (KAFKA-7610).
const NEW_MEMBER_TIMEOUT: Duration = Duration::from_secs(300);

/// The first version in which a new member must repeat its request with an id (KIP-394).
const MEMBER_ID_REQUIRED: i16 = 4;

/// The first version in which a leader can be told not to assign (KIP-814).
const SKIP_ASSIGNMENT: i16 = 9;

/// Checks the limits of a request, fills in its defaults and detaches it from the network buffer.
pub(crate) fn normalize_join(
    op: &Operation,
    caller: &Caller,
    request: &mut JoinGroupRequest,
) -> Result<(), ErrorCode> {
    if request.protocol_type.is_empty() || request.protocols.is_empty() {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let protocols = request.protocols.iter().map(|it| &it.name);
    let names =
        protocols.chain([&caller.client_id, &request.protocol_type]).chain(&request.group_instance_id);
    if names.map(String::len).max() > Some(MAX_NAME_BYTES)
        || request.member_id.len() > MAX_STRING_BYTES
        || request.protocols.len() > MAX_PROTOCOLS
    {
        return Err(ErrorCode::InvalidRequest);
    }
    op.check_size(request.protocols.iter().map(|it| it.name.len() + it.metadata.len()).sum())?;
    for protocol in &mut request.protocols {
        protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
    }
    if request.rebalance_timeout_ms < 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    Ok(())
}

/// Gives the request a new member id. Returns a response if the client must first repeat the request with it.
pub(crate) fn issue_member_id(
    op: &mut Operation,
    caller: &Caller,
    request: &mut JoinGroupRequest,
) -> Option<Response> {
    request.member_id = op.new_member_id(request.group_instance_id.as_ref().unwrap_or(&caller.client_id));
    (request.group_instance_id.is_none() && caller.version >= MEMBER_ID_REQUIRED).then(|| {
        Response::Join(JoinGroupResponse {
            error_code: ErrorCode::MemberIdRequired.code(),
            member_id: request.member_id.clone(),
            ..JoinGroupResponse::default()
        })
    })
}

impl ClassicMember {
    fn update(&mut self, caller: &Caller, request: &JoinGroupRequest) {
        self.client_id.clone_from(&caller.client_id);
        self.client_host = caller.host();
        self.session_timeout_ms = request.session_timeout_ms;
        self.rebalance_timeout_ms = request.rebalance_timeout_ms;
        self.protocols.clone_from(&request.protocols);
    }
}

impl ClassicGroup {
    pub(crate) fn join(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        caller: &Caller,
        mut request: JoinGroupRequest,
    ) -> Reply {
        let anonymous = request.member_id.is_empty();
        let replaced = holder(&self.members, request.group_instance_id.as_deref().filter(|_| anonymous));
        self.admit(op, replaced.as_ref().unwrap_or(&request.member_id), &request)?;
        if anonymous && let Some(response) = issue_member_id(op, caller, &mut request) {
            if self.pending.len() == MAX_PENDING_MEMBERS {
                let earliest = self.pending.values().min().copied();
                self.pending.retain(|_, expiry| Some(*expiry) != earliest);
            }
            self.pending.insert(request.member_id, op.deadline(millis(request.session_timeout_ms)));
            return Ok(Outcome::Now(response));
        }
        if let Some(old_id) = replaced {
            return self.replace_static(op, ticket, caller, &request, old_id);
        }
        if anonymous
            || (request.group_instance_id.is_none() && self.pending.remove(&request.member_id).is_some())
        {
            self.add(op, caller, &request);
            return self.park_join(op, ticket, &request, RebalanceCause::Joined);
        }
        let is_leader = self.is_leader(&request.member_id);
        let member = identify(&mut self.members, &request.member_id, request.group_instance_id.as_deref())?;
        let unchanged = member.protocols == request.protocols;
        // Metadata also changes with the owned partitions, and a failover keeps only the chosen protocol.
        let topics = |list: &[Protocol]| list.first().and_then(|it| subscription_topics(&it.metadata));
        let resubscribed =
            self.protocol_type == PROTOCOL_TYPE && topics(&member.protocols) != topics(&request.protocols);
        member.update(caller, &request);
        member.renew(op);
        // An unchanged member has merely lost its response, but a leader rejoins to assign new partitions.
        let repeated =
            self.state == GroupState::CompletingRebalance || (self.state == GroupState::Stable && !is_leader);
        if unchanged && repeated {
            return Ok(Outcome::Now(Response::Join(self.join_response(&request.member_id))));
        }
        let cause = if resubscribed { RebalanceCause::SubscriptionChanged } else { RebalanceCause::Rejoined };
        self.park_join(op, ticket, &request, cause)
    }

    /// Checks the group's size and protocols. `id` is the joiner's current member id, if it has one.
    fn admit(&mut self, op: &mut Operation, id: &str, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let limit = op.config.classic_max_size;
        // During a rebalance only those who have rejoined count, so that an oversized group shrinks.
        let preparing = self.state == GroupState::PreparingRebalance;
        let counts = |member: &&ClassicMember| !preparing || member.joining.is_some();
        if self.members.len() >= limit
            && self.members.get(id).filter(counts).is_none()
            && self.members.values().filter(counts).count() >= limit
        {
            if self.members.contains_key(id) {
                self.remove(op, id, RebalanceCause::TooLarge, None);
                self.rebalance(op);
            }
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let compatible = self.members.is_empty()
            || (request.protocol_type == self.protocol_type
                && shares_protocol(&request.protocols, self.members.values().map(|it| &it.protocols)));
        if compatible { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    fn add(&mut self, op: &mut Operation, caller: &Caller, request: &JoinGroupRequest) {
        let mut member = ClassicMember {
            instance_id: request.group_instance_id.clone(),
            session: Session::start(op, NEW_MEMBER_TIMEOUT),
            is_new: true,
            ..ClassicMember::default()
        };
        member.update(caller, request);
        self.members.insert(request.member_id.clone(), member);
        self.protocol_type.clone_from(&request.protocol_type);
        self.leader.get_or_insert_with(|| request.member_id.clone());
        if let Some(delay) = &mut self.initial_delay {
            delay.grew = true;
        }
    }

    /// Moves a restarted static member to its new id, without a rebalance if the group is stable (KIP-345).
    fn replace_static(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
        old_id: String,
    ) -> Reply {
        let id = &request.member_id;
        let mut member = self.members.remove(&old_id).ok_or(ErrorCode::UnknownMemberId)?;
        member.fail_parked(op, ErrorCode::FencedInstanceId);
        member.update(caller, request);
        member.renew(op);
        self.members.insert(id.clone(), member);
        let is_leader = self.is_leader(&old_id);
        if is_leader {
            self.leader = Some(id.clone());
        }
        // Before the group is stable, the leader may be assigning to the old id (KAFKA-9801). The new id is
        // stored, or the next coordinator would fence it (KAFKA-10284).
        if self.state != GroupState::Stable
            || self.elect_protocol() != self.protocol
            || self.store(op).is_err()
        {
            return self.park_join(op, ticket, request, RebalanceCause::Rejoined);
        }
        let mut response = self.join_response(id);
        response.skip_assignment = is_leader && caller.version >= SKIP_ASSIGNMENT;
        if is_leader && !response.skip_assignment {
            // An older client refrains from assigning only if it believes that it is a follower.
            response.leader = old_id;
            response.members = Vec::new();
        }
        Ok(Outcome::AfterCommit(Response::Join(response)))
    }

    fn park_join(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        request: &JoinGroupRequest,
        cause: RebalanceCause,
    ) -> Reply {
        let member = identify(&mut self.members, &request.member_id, None)?;
        member.fail_parked(op, ErrorCode::RebalanceInProgress);
        member.joining = Some(ticket);
        if self.state != GroupState::PreparingRebalance || cause == RebalanceCause::Joined {
            op.record_rebalance(self.generation, cause, Some(&request.member_id), request.reason.as_deref());
        }
        self.rebalance(op);
        Ok(Outcome::Parked)
    }
}
