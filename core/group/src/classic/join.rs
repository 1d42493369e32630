//! JoinGroup for a classic group. What the request means depends on its ids:
//!
//! | Member id | Instance id | The sender |
//! |---|---|---|
//! | Empty | None | Is new. From version 4, it only gets a *pending* id to repeat the request with |
//! | Pending | None | Is new, and has repeated its request |
//! | Empty | Unknown | Is a new static member |
//! | Empty | Known | Is a static member that has restarted, and replaces its former self |
//! | Known | Its own, or none | Rejoins |
//!
//! Most requests start a rebalance and are *parked*: the member keeps the request's ticket, and
//! `rebalance.rs` responds when the join phase ends.

use std::collections::BTreeSet;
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

/// How long a new member may wait for its first join to complete. A client that retries without a member id
/// leaves a member behind each time, so new members expire even while their request is parked (KAFKA-7610).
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

    let protocol_names = request.protocols.iter().map(|protocol| &protocol.name);
    let names =
        protocol_names.chain([&caller.client_id, &request.protocol_type]).chain(&request.group_instance_id);
    let longest_name = names.map(String::len).max().unwrap_or(0);
    if longest_name > MAX_NAME_BYTES
        || request.member_id.len() > MAX_STRING_BYTES
        || request.protocols.len() > MAX_PROTOCOLS
    {
        return Err(ErrorCode::InvalidRequest);
    }
    op.check_size(request.protocols.iter().map(|offer| offer.name.len() + offer.metadata.len()).sum())?;

    // The member keeps its metadata, and a slice would keep the entire buffer alive.
    for protocol in &mut request.protocols {
        protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
    }

    // Version 0 has no rebalance timeout.
    if request.rebalance_timeout_ms < 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    Ok(())
}

/// Gives the request a new member id. Returns a response if the client must first repeat the request with it.
///
/// That keeps a client whose joins time out from adding a member with each retry. A static member need not
/// repeat, because its instance id identifies the retries.
pub(crate) fn issue_member_id(
    op: &mut Operation,
    caller: &Caller,
    request: &mut JoinGroupRequest,
) -> Option<Response> {
    request.member_id = op.new_member_id(request.group_instance_id.as_ref().unwrap_or(&caller.client_id));
    if request.group_instance_id.is_some() || caller.version < MEMBER_ID_REQUIRED {
        return None;
    }

    Some(Response::Join(JoinGroupResponse {
        error_code: ErrorCode::MemberIdRequired.code(),
        member_id: request.member_id.clone(),
        ..JoinGroupResponse::default()
    }))
}

/// The topics in a consumer's subscription for its preferred protocol.
fn preferred_topics(protocols: &[Protocol]) -> Option<BTreeSet<String>> {
    subscription_topics(&protocols.first()?.metadata)
}

impl ClassicMember {
    /// Takes over the client's identity, timeouts and protocols from its latest JoinGroup.
    fn update(&mut self, caller: &Caller, request: &JoinGroupRequest) {
        self.client_id.clone_from(&caller.client_id);
        self.client_host = caller.host();
        self.session_timeout_ms = request.session_timeout_ms;
        self.rebalance_timeout_ms = request.rebalance_timeout_ms;
        self.protocols.clone_from(&request.protocols);
    }
}

impl ClassicGroup {
    /// Handles a request that has passed [`normalize_join`].
    pub(crate) fn join(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        caller: &Caller,
        mut request: JoinGroupRequest,
    ) -> Reply {
        let needs_id = request.member_id.is_empty();
        let replaced =
            if needs_id { holder(&self.members, request.group_instance_id.as_deref()) } else { None };
        self.enforce_max_size(op, replaced.as_ref().unwrap_or(&request.member_id))?;
        if !self.supports_protocols(&request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        if needs_id && let Some(response) = issue_member_id(op, caller, &mut request) {
            self.add_pending(op, request.member_id, millis(request.session_timeout_ms));
            return Ok(Outcome::Now(response));
        }
        if let Some(old_id) = replaced {
            return self.replace_static(op, ticket, caller, &request, old_id);
        }

        let is_dynamic = request.group_instance_id.is_none();
        let is_new = needs_id || (is_dynamic && self.pending.remove(&request.member_id).is_some());
        if is_new {
            self.add(op, caller, &request);
            self.park_join(op, ticket, &request, RebalanceCause::Joined)
        } else {
            self.rejoin(op, ticket, caller, &request)
        }
    }

    /// Handles a known member's request. The group rebalances unless the member has only lost a response.
    fn rejoin(
        &mut self,
        op: &mut Operation,
        ticket: Ticket,
        caller: &Caller,
        request: &JoinGroupRequest,
    ) -> Reply {
        let member = identify(&mut self.members, &request.member_id, request.group_instance_id.as_deref())?;
        let is_unchanged = member.protocols == request.protocols;
        // `resubscribed` only selects the cause that is recorded for diagnostics. It compares the topics,
        // because the protocols can differ without a new subscription: their metadata also lists the owned
        // partitions, and after a failover the coordinator knows only the elected protocol.
        let resubscribed = self.protocol_type == PROTOCOL_TYPE
            && preferred_topics(&member.protocols) != preferred_topics(&request.protocols);
        member.update(caller, request);
        member.renew(op);

        let is_retry = match self.state {
            GroupState::CompletingRebalance => is_unchanged,
            // A leader rejoins unchanged when it has seen new partitions to assign.
            GroupState::Stable => is_unchanged && !self.is_leader(&request.member_id),
            _ => false,
        };
        if is_retry {
            return Ok(Outcome::Now(Response::Join(self.join_response(&request.member_id))));
        }

        let cause = if resubscribed { RebalanceCause::SubscriptionChanged } else { RebalanceCause::Rejoined };
        self.park_join(op, ticket, request, cause)
    }

    /// Refuses a join that would exceed `group.max.size`, and removes the sender if it is already a member.
    /// `id` is its current member id, if it has one.
    ///
    /// In the join phase, only the members that have rejoined count towards the limit. A group that was
    /// loaded after the limit was lowered thus shrinks to the members that rejoin first.
    fn enforce_max_size(&mut self, op: &mut Operation, id: &str) -> Result<(), ErrorCode> {
        let limit = op.config.classic_max_size;
        let in_join_phase = self.state == GroupState::PreparingRebalance;
        let is_counted = |member: &ClassicMember| !in_join_phase || member.joining.is_some();
        let fits = self.members.len() < limit
            || self.members.get(id).is_some_and(is_counted)
            || self.members.values().filter(|member| is_counted(member)).count() < limit;
        if fits {
            return Ok(());
        }

        if self.members.contains_key(id) {
            self.remove(op, id, RebalanceCause::TooLarge, None);
            self.rebalance(op);
        }
        Err(ErrorCode::GroupMaxSizeReached)
    }

    /// Whether the joiner is the same kind of client as the members, and offers a protocol that all support.
    fn supports_protocols(&self, request: &JoinGroupRequest) -> bool {
        let offers = self.members.values().map(|member| &member.protocols);
        self.members.is_empty()
            || (request.protocol_type == self.protocol_type && shares_protocol(&request.protocols, offers))
    }

    /// Remembers an issued id until its client joins with it. If the group already has the maximum of pending
    /// ids, it forgets the ones that would expire first.
    fn add_pending(&mut self, op: &mut Operation, id: String, timeout: Duration) {
        if self.pending.len() == MAX_PENDING_MEMBERS {
            let earliest = self.pending.values().min().copied();
            self.pending.retain(|_, expiry| Some(*expiry) != earliest);
        }

        self.pending.insert(id, op.deadline(timeout));
        debug_assert!(self.pending.len() <= MAX_PENDING_MEMBERS, "the pending member ids are bounded");
    }

    /// Adds a member, whose request the caller must park. The first one becomes the leader.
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

        // Before the group is stable, the leader may be assigning to the old id (KAFKA-9801).
        let keeps_assignment = self.state == GroupState::Stable && self.elect_protocol() == self.protocol;
        // The new id must be stored, or the next coordinator would fence it (KAFKA-10284).
        if !keeps_assignment || self.store(op).is_err() {
            return self.park_join(op, ticket, request, RebalanceCause::Rejoined);
        }

        // A stable group would ignore a new assignment, so a leader must not compute one.
        let mut response = self.join_response(id);
        response.skip_assignment = is_leader && caller.version >= SKIP_ASSIGNMENT;
        if is_leader && !response.skip_assignment {
            // An older client refrains from assigning only if it believes that it is a follower.
            response.leader = old_id;
            response.members = Vec::new();
        }
        Ok(Outcome::AfterCommit(Response::Join(response)))
    }

    /// Parks the request, fails any earlier parked request of the same member, and rebalances. If all members
    /// have now joined, the ticket is completed before this returns.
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

        // A member that rejoins during the join phase only reacts to the rebalance, so it is not recorded as
        // a further cause.
        if self.state != GroupState::PreparingRebalance || cause == RebalanceCause::Joined {
            op.record_rebalance(self.generation, cause, Some(&request.member_id), request.reason.as_deref());
        }
        self.rebalance(op);
        Ok(Outcome::Parked)
    }
}
