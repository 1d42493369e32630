//! Serves the classic protocol to members of a consumer group during a migration. Each such member sees its
//! member epoch as the generation, and is never the leader.
//!
//! Three requests share the work of one ConsumerGroupHeartbeat, and none waits for another member:
//!
//! 1. Heartbeat fails with REBALANCE_IN_PROGRESS when the member can get closer to its target assignment.
//! 2. JoinGroup reports the partitions that the member owns, and moves it one step.
//! 3. SyncGroup returns the partitions that it has after that step.
//!
//! A member that does not send the next of these within its rebalance timeout is removed.

use minikafka_coordinator::Outcome;
use minikafka_model::ErrorCode;
use minikafka_wire::consumer_offsets::{ClassicMemberMetadata, MemberMetadata};
use minikafka_wire::consumer_protocol::{PROTOCOL_TYPE, Subscription};
use minikafka_wire::embedded;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use minikafka_wire::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::member::Member;
use super::partitions::from_names;
use super::state::ConsumerGroup;
use crate::classic::{issue_member_id, shares_protocol};
use crate::message::{Caller, Response};
use crate::operation::{Operation, Reply};
use crate::session::{holder, identify};

impl ConsumerGroup {
    /// Adds or updates a classic member, and moves it towards its target. The request has passed
    /// `normalize_join`, so it offers at least one protocol.
    pub(crate) fn classic_join(
        &mut self,
        op: &mut Operation,
        caller: &Caller,
        mut request: JoinGroupRequest,
    ) -> Reply {
        self.admit_classic(op, &request)?;

        // Issued ids need not be remembered, because a consumer group lets any dynamic member join with an
        // unknown id.
        let mut replaced = None;
        if request.member_id.is_empty() {
            if let Some(response) = issue_member_id(op, caller, &mut request) {
                return Ok(Outcome::Now(response));
            }
            replaced = holder(&self.members, request.group_instance_id.as_deref());
        } else if request.group_instance_id.is_some() {
            identify(&mut self.members, &request.member_id, request.group_instance_id.as_deref())?;
        }

        let protocol = request.protocols[0].clone();
        let subscription: Subscription =
            embedded::decode(&protocol.metadata, false).map_err(|_| ErrorCode::InconsistentGroupProtocol)?;
        let metadata = MemberMetadata {
            instance_id: request.group_instance_id,
            rack_id: subscription.rack_id,
            client_id: caller.client_id.clone(),
            client_host: caller.host(),
            subscribed_topic_names: subscription.topics,
            subscribed_topic_regex: Some(String::new()),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            server_assignor: None,
            classic: Some(ClassicMemberMetadata {
                session_timeout_ms: request.session_timeout_ms,
                supported_protocols: request.protocols,
            }),
        };

        let id = request.member_id;
        let resubscribed = self.upsert(op, &id, replaced.as_deref(), metadata)?;
        self.update_target(op);
        let owned = from_names(&subscription.owned_partitions, op.cx.image);
        self.reconcile(op, &id, Some(&owned), resubscribed);

        // Restart the rebalance timeout, which now limits the wait for the member's SyncGroup.
        let member = identify(&mut self.members, &id, None)?;
        member.renew(op);
        member.deadline = None;
        member.start_deadline(op);
        Ok(Outcome::AfterCommit(Response::Join(JoinGroupResponse {
            generation_id: member.progress.epoch,
            protocol_type: Some(request.protocol_type),
            protocol_name: Some(protocol.name),
            member_id: id,
            ..JoinGroupResponse::default()
        })))
    }

    /// Checks the migration policy, the group's size, and that the classic members keep a common protocol,
    /// which they need after a downgrade.
    fn admit_classic(&self, op: &Operation, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let may_migrate = op.config.may_upgrade || op.config.may_downgrade;
        if !may_migrate {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        let is_member = self.members.contains_key(&request.member_id)
            || holder(&self.members, request.group_instance_id.as_deref()).is_some();
        if !is_member && self.members.len() >= op.config.consumer_max_size {
            return Err(ErrorCode::GroupMaxSizeReached);
        }

        let classic_members = self.members.values().filter_map(|member| member.metadata.classic.as_ref());
        let offers = classic_members.map(|classic| &classic.supported_protocols);
        if request.protocol_type != PROTOCOL_TYPE || !shares_protocol(&request.protocols, offers) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Checks that the sender is a classic member at this epoch, and renews its session.
    fn classic_member(
        &mut self,
        op: &mut Operation,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<&mut Member, ErrorCode> {
        let member = identify(&mut self.members, id, instance)?;
        if !member.is_classic() {
            return Err(ErrorCode::UnknownMemberId);
        }
        if generation != member.progress.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.renew(op);
        Ok(member)
    }

    /// Returns the member's assigned partitions, or makes it rejoin if there is a newer target by now.
    pub(crate) fn classic_sync(&mut self, op: &mut Operation, request: SyncGroupRequest) -> Reply {
        let outdated = request.generation_id < self.assignment_epoch;
        let member = self.classic_member(
            op,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;

        let mut offers = member.metadata.classic.iter().flat_map(|classic| &classic.supported_protocols);
        let is_consumer = request.protocol_type.as_ref().is_none_or(|sent| sent == PROTOCOL_TYPE);
        let is_offered =
            request.protocol_name.as_ref().is_none_or(|name| offers.any(|offer| offer.name == *name));
        if !is_consumer || !is_offered {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        // A cooperative member stays at its old epoch until it has revoked, and learns only from this
        // response what to revoke.
        if outdated && member.progress.revoking.is_empty() {
            return Err(ErrorCode::RebalanceInProgress);
        }

        member.deadline = None;
        Ok(Outcome::AfterCommit(Response::Sync(SyncGroupResponse {
            protocol_type: request.protocol_type,
            protocol_name: request.protocol_name,
            assignment: member
                .classic_assignment(member.progress.assigned.keys(), op.cx.image)
                .ok_or(ErrorCode::InconsistentGroupProtocol)?,
            ..SyncGroupResponse::default()
        })))
    }

    /// Handles a classic member's Heartbeat. REBALANCE_IN_PROGRESS asks the member to rejoin whenever that
    /// would bring it closer to its target.
    pub(crate) fn classic_heartbeat(&mut self, op: &mut Operation, request: &HeartbeatRequest) -> Reply {
        self.classic_member(
            op,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;
        self.update_target(op);

        let member = identify(&mut self.members, &request.member_id, None)?;
        let progress = &member.progress;
        let is_behind = progress.epoch < self.assignment_epoch;
        let must_revoke = !progress.revoking.is_empty();
        // A member that waits for partitions rejoins only once, when the last of them is free.
        let is_available =
            |partition| progress.assigned.contains_key(partition) || !self.held.contains(partition);
        let can_complete = progress.incomplete && member.target.iter().all(is_available);
        if is_behind || must_revoke || can_complete {
            member.start_deadline(op);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(Outcome::Now(Response::Done(())))
    }
}
