//! The phases and timers of a classic rebalance.

use std::time::Duration;

use minikafka_coordinator::Outcome;
use minikafka_model::ErrorCode;
use minikafka_model::group::{GroupState, RebalanceCause};
use minikafka_wire::join_group::{JoinGroupResponse, JoinedMember};

use super::state::{ClassicGroup, ClassicMember, InitialDelay};
use crate::message::Response;
use crate::operation::Operation;

/// Keeps a group of absent static members with a tiny rebalance timeout from busy-waiting.
const MIN_EXTENSION: Duration = Duration::from_secs(1);

impl ClassicGroup {
    /// Starts the sessions of a loaded or downgraded group.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        self.members.values_mut().for_each(|member| member.renew(op));
        let cause = match self.members.len() {
            size if size > op.config.classic_max_size => RebalanceCause::TooLarge,
            1.. if self.leader.is_none() => RebalanceCause::Downgraded,
            _ => return,
        };
        op.record_rebalance(self.generation, cause, None, None);
        self.rebalance(op);
    }

    pub(crate) fn force_rebalance(&mut self, op: &mut Operation) {
        op.record_rebalance(self.generation, RebalanceCause::Forced, None, None);
        self.rebalance(op);
    }

    /// Starts the join phase unless it is running, and completes it if nobody is missing.
    pub(super) fn rebalance(&mut self, op: &mut Operation) {
        if self.state != GroupState::PreparingRebalance {
            self.fail_syncs(op, ErrorCode::RebalanceInProgress);
            let timeout = self.rebalance_timeout();
            let delay = op.config.initial_rebalance_delay;
            let delayed = self.state == GroupState::Empty && !delay.is_zero();
            self.initial_delay =
                delayed.then(|| InitialDelay { limit: op.cx.now.mono.after(timeout), grew: false });
            self.deadline = Some(op.deadline(if delayed { delay } else { timeout }));
            self.enter(op, GroupState::PreparingRebalance);
        }
        self.try_complete_join(op);
    }

    pub(super) fn fail_syncs(&mut self, op: &mut Operation, code: ErrorCode) {
        for member in self.members.values_mut().filter(|it| it.syncing.is_some()) {
            member.fail_parked(op, code);
            member.renew(op);
        }
    }

    pub(super) fn try_complete_join(&mut self, op: &mut Operation) {
        let expects_more = self.initial_delay.is_some() || !self.pending.is_empty();
        let complete = self.members.is_empty()
            || (!expects_more && self.members.values().all(|it| it.joining.is_some()));
        if self.state == GroupState::PreparingRebalance && complete {
            self.complete_join(op);
        }
    }

    fn complete_join(&mut self, op: &mut Operation) {
        assert_eq!(self.state, GroupState::PreparingRebalance, "only a rebalance starts a generation");
        self.initial_delay = None;
        // Static members stay until their session expires.
        self.remove_where(op, RebalanceCause::RebalanceTimeout, |_, it| {
            it.joining.is_none() && it.instance_id.is_none()
        });
        if self.members.is_empty() {
            self.generation += 1;
            self.protocol = None;
            self.leader = None;
            self.deadline = None;
            return self.store_empty(op);
        }
        let joined: Vec<_> =
            self.members.iter().filter_map(|(id, it)| Some((id.clone(), it.joining?))).collect();
        let Some((leader, _)) = joined.iter().find(|(id, _)| self.is_leader(id)).or(joined.first()) else {
            self.deadline = Some(op.deadline(self.rebalance_timeout().max(MIN_EXTENSION)));
            return;
        };
        self.leader = Some(leader.clone());
        self.generation += 1;
        self.protocol = self.elect_protocol();
        self.deadline = Some(op.deadline(self.rebalance_timeout()));
        self.enter(op, GroupState::CompletingRebalance);
        for member in self.members.values_mut() {
            member.must_sync = true;
            member.is_new = false;
            if member.joining.take().is_some() {
                member.renew(op);
            }
        }
        for (id, ticket) in joined {
            op.cx.complete(ticket, Ok(Outcome::Now(Response::Join(self.join_response(&id)))));
        }
    }

    pub(super) fn join_response(&self, id: &str) -> JoinGroupResponse {
        let joined = |(id, member): (&String, &ClassicMember)| JoinedMember {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(self.protocol.as_deref()),
        };
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: id.to_owned(),
            members: if self.is_leader(id) { self.members.iter().map(joined).collect() } else { Vec::new() },
            ..JoinGroupResponse::default()
        }
    }

    /// Removes a member. The caller must start a rebalance.
    pub(super) fn remove(
        &mut self,
        op: &mut Operation,
        id: &str,
        cause: RebalanceCause,
        reason: Option<&str>,
    ) {
        if let Some(mut member) = self.members.remove(id) {
            member.fail_parked(op, ErrorCode::UnknownMemberId);
            if self.is_leader(id) {
                self.leader = self.members.keys().next().cloned();
            }
            op.record_rebalance(self.generation, cause, Some(id), reason);
        }
    }

    /// Returns whether any member was removed.
    fn remove_where(
        &mut self,
        op: &mut Operation,
        cause: RebalanceCause,
        test: impl Fn(&mut Operation, &ClassicMember) -> bool,
    ) -> bool {
        let ids: Vec<_> =
            self.members.iter().filter(|(_, it)| test(op, it)).map(|(id, _)| id.clone()).collect();
        ids.iter().for_each(|id| self.remove(op, id, cause, None));
        !ids.is_empty()
    }

    pub(crate) fn tick(&mut self, op: &mut Operation) {
        self.pending.retain(|_, deadline| !op.expired(*deadline));
        let silent = |op: &mut Operation, member: &ClassicMember| {
            let parked = member.joining.is_some() || member.syncing.is_some();
            (member.is_new || !parked) && op.expired(member.session.expires)
        };
        if self.remove_where(op, RebalanceCause::SessionTimeout, silent) {
            self.rebalance(op);
        }
        self.try_complete_join(op);
        if self.deadline.take_if(|deadline| op.expired(*deadline)).is_none() {
            return;
        }
        let now = op.cx.now.mono;
        if let Some(delay) = self.initial_delay.as_mut().filter(|it| it.grew && it.limit > now) {
            delay.grew = false;
            self.deadline = Some(op.deadline(op.config.initial_rebalance_delay.min(delay.limit.since(now))));
        } else if self.state == GroupState::PreparingRebalance {
            self.complete_join(op);
        } else if self.remove_where(op, RebalanceCause::RebalanceTimeout, |_, it| it.must_sync) {
            self.rebalance(op);
        }
    }
}
