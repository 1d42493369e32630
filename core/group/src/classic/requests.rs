//! SyncGroup, Heartbeat, LeaveGroup, and the fencing of offset commits, for a classic group.
//!
//! A rebalance has a join phase (PreparingRebalance), whose end raises the generation, and a sync phase
//! (CompletingRebalance). In the sync phase, each member asks for its assignment with SyncGroup. The request
//! is *parked*, without a response, until the leader's own SyncGroup brings all assignments.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use minikafka_coordinator::{Outcome, SeededBug};
use minikafka_model::group::{GroupState, GroupType, RebalanceCause};
use minikafka_model::{ErrorCode, Ticket, seeded_bug};
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::leave_group::LeavingMember;
use minikafka_wire::offset_commit::OffsetCommitRequest;
use minikafka_wire::sync_group::{MemberAssignment, SyncGroupRequest, SyncGroupResponse};

use super::state::{ClassicGroup, ClassicMember};
use crate::message::Response;
use crate::operation::{Operation, Reply};
use crate::session::{identify, identify_leaver};

impl ClassicGroup {
    /// Checks that the sender is a member of this generation, and renews its session.
    fn current_member(
        &mut self,
        op: &mut Operation,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<&mut ClassicMember, ErrorCode> {
        let member = identify(&mut self.members, id, instance)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.renew(op);
        Ok(member)
    }

    /// Returns a member's assignment, or parks the request until the leader has sent it.
    pub(crate) fn sync(&mut self, op: &mut Operation, ticket: Ticket, request: &SyncGroupRequest) -> Reply {
        let state = self.state;
        // Requests before version 5 name neither the protocol nor its type.
        let same_protocol = request.protocol_type.as_ref().is_none_or(|sent| *sent == self.protocol_type)
            && (request.protocol_name.is_none() || request.protocol_name == self.protocol);
        let member = self.current_member(
            op,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;
        if !same_protocol {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if state == GroupState::PreparingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }

        member.must_sync = false;
        if state == GroupState::Stable {
            let assignment = member.assignment.clone();
            return Ok(self.sync_response(assignment));
        }

        debug_assert_eq!(state, GroupState::CompletingRebalance, "only the sync phase parks a SyncGroup");
        // A retry takes the place of the earlier request.
        member.fail_parked(op, ErrorCode::RebalanceInProgress);
        member.syncing = Some(ticket);
        if self.is_leader(&request.member_id) {
            self.distribute(op, &request.assignments);
        }
        Ok(Outcome::Parked)
    }

    /// Builds the SyncGroup response, which is held until the generation is committed. Otherwise the next
    /// coordinator could load the previous generation, and accept the former owner of a partition that has
    /// moved.
    fn sync_response(&self, assignment: Bytes) -> Outcome<Response> {
        Outcome::AfterCommit(Response::Sync(SyncGroupResponse {
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            assignment,
            ..SyncGroupResponse::default()
        }))
    }

    /// Stores the leader's assignment and completes the parked SyncGroup requests. A member that the leader
    /// left out gets an empty assignment. If the record is too large, the group rebalances again.
    fn distribute(&mut self, op: &mut Operation, assignments: &[MemberAssignment]) {
        let given: BTreeMap<_, _> =
            assignments.iter().map(|entry| (&entry.member_id, &entry.assignment)).collect();
        let mut previous = Vec::new();
        for (id, member) in &mut self.members {
            // The member keeps a copy, because a slice would keep the entire network buffer alive.
            let assignment = given.get(id).map(|bytes| Bytes::copy_from_slice(bytes)).unwrap_or_default();
            previous.push(mem::replace(&mut member.assignment, assignment));
        }

        self.enter(op, GroupState::Stable);
        let must_store = true;
        seeded_bug!(op.cx.seeded, GenerationNotStored => let must_store = false);
        if must_store && let Err(code) = self.store(op) {
            for (member, assignment) in self.members.values_mut().zip(previous) {
                member.assignment = assignment;
            }
            self.fail_syncs(op, code);
            op.record_rebalance(self.generation, RebalanceCause::TooLarge, None, None);
            self.rebalance(op);
            return;
        }

        op.record_assignment(GroupType::Classic, self.generation, self.members.len());
        self.complete_syncs(op);
        self.assert_invariants();
    }

    /// Gives each waiting member its assignment, and a new session, as the wait may have used it up.
    fn complete_syncs(&mut self, op: &mut Operation) {
        let mut waiting = Vec::new();
        for member in self.members.values_mut() {
            if let Some(ticket) = member.syncing.take() {
                member.renew(op);
                waiting.push((ticket, member.assignment.clone()));
            }
        }

        for (ticket, assignment) in waiting {
            op.cx.complete(ticket, Ok(self.sync_response(assignment)));
        }
    }

    /// Renews a member's session. In the join phase, the error is what tells the member to rejoin.
    pub(crate) fn heartbeat(&mut self, op: &mut Operation, request: &HeartbeatRequest) -> Reply {
        self.current_member(
            op,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;
        match self.state {
            GroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(Outcome::Now(Response::Done(()))),
        }
    }

    /// Removes members, with one rebalance for all of them. Returns a code for each, in order.
    pub(crate) fn leave(&mut self, op: &mut Operation, leavers: &[LeavingMember]) -> Vec<ErrorCode> {
        let size_before = self.members.len();
        let codes = leavers.iter().map(|leaver| self.remove_leaver(op, leaver)).collect();

        if self.members.len() < size_before {
            self.rebalance(op);
        }
        // The join phase may have waited only for a client that has now given back its id.
        self.try_complete_join(op);
        codes
    }

    /// Removes a member, or a client that was given a member id and has not joined with it.
    fn remove_leaver(&mut self, op: &mut Operation, leaver: &LeavingMember) -> ErrorCode {
        if self.pending.remove(&leaver.member_id).is_some() {
            return ErrorCode::None;
        }

        match identify_leaver(&mut self.members, leaver) {
            Ok(id) => {
                self.remove(op, &id, RebalanceCause::Left, leaver.reason.as_deref());
                ErrorCode::None
            }
            Err(code) => code,
        }
    }

    /// Checks that the sender may commit offsets, and counts the request as a heartbeat.
    ///
    /// Members may commit until the join phase ends, which lets them save their progress before they rejoin.
    /// In the sync phase they have the new generation, but do not know yet which partitions are theirs.
    pub(crate) fn check_commit(
        &mut self,
        op: &mut Operation,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let generation = request.generation_id_or_member_epoch;
        self.current_member(op, &request.member_id, request.group_instance_id.as_deref(), generation)?;
        match self.state {
            GroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }
}
