//! SyncGroup, Heartbeat, LeaveGroup, and the fencing of offset commits.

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

    pub(crate) fn sync(&mut self, op: &mut Operation, ticket: Ticket, request: &SyncGroupRequest) -> Reply {
        let state = self.state;
        let consistent = request.protocol_type.as_ref().is_none_or(|it| *it == self.protocol_type)
            && (request.protocol_name.is_none() || request.protocol_name == self.protocol);
        let member = self.current_member(
            op,
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id,
        )?;
        if !consistent {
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
        member.fail_parked(op, ErrorCode::RebalanceInProgress);
        member.syncing = Some(ticket);
        if self.is_leader(&request.member_id) {
            self.distribute(op, &request.assignments);
        }
        Ok(Outcome::Parked)
    }

    /// No member learns its assignment before the generation is committed.
    fn sync_response(&self, assignment: Bytes) -> Outcome<Response> {
        Outcome::AfterCommit(Response::Sync(SyncGroupResponse {
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            assignment,
            ..SyncGroupResponse::default()
        }))
    }

    /// Stores the leader's assignment and completes the parked SyncGroup requests.
    fn distribute(&mut self, op: &mut Operation, assignments: &[MemberAssignment]) {
        let given: BTreeMap<_, _> = assignments.iter().map(|it| (&it.member_id, &it.assignment)).collect();
        let mut previous = Vec::new();
        for (id, member) in &mut self.members {
            let assignment = given.get(id).map(|it| Bytes::copy_from_slice(it)).unwrap_or_default();
            previous.push(mem::replace(&mut member.assignment, assignment));
        }
        self.enter(op, GroupState::Stable);
        let must_store = true;
        seeded_bug!(op.cx.seeded, GenerationNotStored => let must_store = false);
        if must_store && let Err(code) = self.store(op) {
            self.members.values_mut().zip(previous).for_each(|(member, old)| member.assignment = old);
            self.fail_syncs(op, code);
            op.record_rebalance(self.generation, RebalanceCause::TooLarge, None, None);
            return self.rebalance(op);
        }
        op.record_assignment(GroupType::Classic, self.generation, self.members.len());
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

    pub(crate) fn leave(&mut self, op: &mut Operation, leavers: &[LeavingMember]) -> Vec<ErrorCode> {
        let size = self.members.len();
        let mut leave = |leaver: &LeavingMember| {
            if self.pending.remove(&leaver.member_id).is_none() {
                let id = identify_leaver(&mut self.members, leaver)?;
                self.remove(op, &id, RebalanceCause::Left, leaver.reason.as_deref());
            }
            Ok(())
        };
        let codes = leavers.iter().map(|leaver| leave(leaver).err().unwrap_or(ErrorCode::None)).collect();
        if self.members.len() < size {
            self.rebalance(op);
        }
        self.try_complete_join(op);
        codes
    }

    /// Members may commit until the join phase ends, which lets them save their progress before they rejoin.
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
