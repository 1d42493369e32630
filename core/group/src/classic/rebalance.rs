//! The phases and timers of a classic rebalance. The request handlers start a rebalance whenever a member
//! joins, changes or leaves.
//!
//! ```text
//!         a member joins                         all have joined,
//! Empty ─────────────────► PreparingRebalance ── or the time is up ──► CompletingRebalance
//!       ◄─────────────────    (join phase)    ◄───── a change ────────     (sync phase)
//!         nobody is left           ▲                                            │
//!                                  └──── a change ──── Stable ◄── the leader's SyncGroup
//! ```
//!
//! In the join phase, heartbeats fail with REBALANCE_IN_PROGRESS, which makes each member send JoinGroup.
//! These requests are *parked*: they get no response until the phase ends and a new generation begins. In the
//! sync phase, SyncGroup requests are parked until the leader sends the assignment (`requests.rs`).
//!
//! Neither phase is stored. A new coordinator continues from the last Stable or Empty generation.

use std::time::Duration;

use minikafka_coordinator::Outcome;
use minikafka_model::group::{GroupState, RebalanceCause};
use minikafka_model::{ErrorCode, Ticket};
use minikafka_wire::join_group::{JoinGroupResponse, JoinedMember};

use super::state::{ClassicGroup, ClassicMember, InitialDelay};
use crate::message::Response;
use crate::operation::Operation;

/// The shortest time by which a join phase is extended. Without it, a group of absent static members with a
/// tiny rebalance timeout would busy-wait.
const MIN_EXTENSION: Duration = Duration::from_secs(1);

impl ClassicGroup {
    /// Starts the sessions of a loaded or downgraded group, and rebalances if it is too large or leaderless.
    pub(crate) fn activate(&mut self, op: &mut Operation) {
        for member in self.members.values_mut() {
            member.renew(op);
        }

        let cause = if self.members.len() > op.config.classic_max_size {
            RebalanceCause::TooLarge
        } else if !self.members.is_empty() && self.leader.is_none() {
            // A downgrade from a consumer group leaves out the leader to ask for this rebalance.
            RebalanceCause::Downgraded
        } else {
            return;
        };
        op.record_rebalance(self.generation, cause, None, None);
        self.rebalance(op);
    }

    /// Makes the members rejoin although nothing has changed. The lab uses it to test applications.
    pub(crate) fn force_rebalance(&mut self, op: &mut Operation) {
        op.record_rebalance(self.generation, RebalanceCause::Forced, None, None);
        self.rebalance(op);
    }

    /// Starts the join phase unless it is running, and completes it if nobody is missing.
    pub(super) fn rebalance(&mut self, op: &mut Operation) {
        if self.state != GroupState::PreparingRebalance {
            self.start_join_phase(op);
        }
        self.try_complete_join(op);
    }

    /// Moves the group to PreparingRebalance, and sets the deadline by which the members must rejoin.
    fn start_join_phase(&mut self, op: &mut Operation) {
        // The assignment that the parked SyncGroup requests wait for would already be outdated.
        self.fail_syncs(op, ErrorCode::RebalanceInProgress);

        // The instances of an application tend to start together. The first member waits for the others, so
        // that they do not cause one rebalance each (KIP-134).
        let timeout = self.rebalance_timeout();
        let delay = op.config.initial_rebalance_delay;
        if self.state == GroupState::Empty && !delay.is_zero() {
            self.initial_delay = Some(InitialDelay { limit: op.cx.now.mono.after(timeout), grew: false });
            self.deadline = Some(op.deadline(delay));
        } else {
            self.initial_delay = None;
            self.deadline = Some(op.deadline(timeout));
        }
        self.enter(op, GroupState::PreparingRebalance);
    }

    /// Fails the parked SyncGroup requests. Their senders get a new session, as the wait may have used it up.
    pub(super) fn fail_syncs(&mut self, op: &mut Operation, code: ErrorCode) {
        for member in self.members.values_mut().filter(|member| member.syncing.is_some()) {
            member.fail_parked(op, code);
            member.renew(op);
        }
    }

    /// Ends the join phase before its deadline if it is running and there is nobody to wait for.
    pub(super) fn try_complete_join(&mut self, op: &mut Operation) {
        // A pending client has just been given a member id, and is about to join with it.
        let expects_more = self.initial_delay.is_some() || !self.pending.is_empty();
        let all_joined = !expects_more && self.members.values().all(|member| member.joining.is_some());
        if self.state == GroupState::PreparingRebalance && (all_joined || self.members.is_empty()) {
            self.complete_join(op);
        }
        self.assert_invariants();
    }

    /// Ends the join phase without the dynamic members that have not rejoined. If only absent static members
    /// remain, none of them could compute an assignment, so the phase is extended instead.
    fn complete_join(&mut self, op: &mut Operation) {
        assert_eq!(self.state, GroupState::PreparingRebalance, "only a rebalance starts a generation");
        self.initial_delay = None;

        // Static members stay until their session expires.
        self.remove_where(op, RebalanceCause::RebalanceTimeout, |_, member| {
            member.joining.is_none() && member.instance_id.is_none()
        });
        if self.members.is_empty() {
            self.start_empty_generation(op);
            return;
        }

        let joined: Vec<_> =
            self.members.iter().filter_map(|(id, member)| Some((id.clone(), member.joining?))).collect();
        let rejoined_leader = joined.iter().find(|(id, _)| self.is_leader(id));
        match rejoined_leader.or(joined.first()) {
            Some((leader, _)) => self.start_generation(op, leader, &joined),
            None => self.deadline = Some(op.deadline(self.rebalance_timeout().max(MIN_EXTENSION))),
        }
    }

    /// Starts a generation without members. It needs no assignment, so it is stored at once.
    fn start_empty_generation(&mut self, op: &mut Operation) {
        self.generation += 1;
        self.protocol = None;
        self.leader = None;
        self.deadline = None;
        self.store_empty(op);
    }

    /// Starts the sync phase of the next generation, and responds to the parked JoinGroup requests. `joined`
    /// has the member id and the ticket of each.
    fn start_generation(&mut self, op: &mut Operation, leader: &str, joined: &[(String, Ticket)]) {
        self.leader = Some(leader.to_owned());
        self.generation += 1;
        self.protocol = self.elect_protocol();
        self.deadline = Some(op.deadline(self.rebalance_timeout()));
        self.enter(op, GroupState::CompletingRebalance);

        for member in self.members.values_mut() {
            member.must_sync = true;
            member.is_new = false;
            // The session of an absent static member keeps running out.
            if member.joining.take().is_some() {
                member.renew(op);
            }
        }

        // These responses give nobody a partition, so they need not wait for a commit.
        for (id, ticket) in joined {
            op.cx.complete(*ticket, Ok(Outcome::Now(Response::Join(self.join_response(id)))));
        }
    }

    /// Describes the current generation to a member. Only the leader gets the members' subscriptions, from
    /// which it computes the assignment.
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

    /// Removes a member, and replaces it as leader. The caller must start a rebalance. `reason` is the
    /// explanation that the client sent, if any.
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

    /// Removes the members for which `must_go` holds. Returns whether there were any, in which case the group
    /// must rebalance.
    fn remove_where(
        &mut self,
        op: &mut Operation,
        cause: RebalanceCause,
        must_go: impl Fn(&mut Operation, &ClassicMember) -> bool,
    ) -> bool {
        let leaving = self.members.iter().filter(|(_, member)| must_go(op, member));
        let ids: Vec<_> = leaving.map(|(id, _)| id.clone()).collect();
        for id in &ids {
            self.remove(op, id, cause, None);
        }
        !ids.is_empty()
    }

    /// Handles the group's timer: expires unused member ids, sessions and the current phase. `op.expired`
    /// sets the timer again for each deadline that is still ahead.
    pub(crate) fn tick(&mut self, op: &mut Operation) {
        self.pending.retain(|_, deadline| !op.expired(*deadline));

        // A member that waits for a response sends no heartbeats, so its session does not expire. A new
        // member expires even while it waits, because its client may have retried under another id.
        let is_silent = |op: &mut Operation, member: &ClassicMember| {
            (member.is_new || !member.is_parked()) && op.expired(member.session.expires)
        };
        if self.remove_where(op, RebalanceCause::SessionTimeout, is_silent) {
            self.rebalance(op);
        }
        // An unused member id may have been all that the join phase waited for.
        self.try_complete_join(op);

        if self.deadline.is_some_and(|deadline| op.expired(deadline)) {
            self.deadline = None;
            self.handle_phase_timeout(op);
        }

        self.assert_invariants();
        debug_assert!(
            self.deadline.is_none_or(|deadline| op.wake.is_some_and(|wake| wake <= deadline)),
            "the group's timer fires by the deadline of its phase"
        );
    }

    /// Handles the deadline of the current phase:
    ///
    /// - The initial delay is extended while new members keep arriving.
    /// - The join phase ends without the members that have not rejoined.
    /// - Otherwise the members that have not sent SyncGroup are removed. The group may already be Stable,
    ///   with partitions assigned to a member that does not know of them.
    fn handle_phase_timeout(&mut self, op: &mut Operation) {
        let now = op.cx.now.mono;
        if let Some(delay) = &mut self.initial_delay
            && delay.grew
            && now < delay.limit
        {
            delay.grew = false;
            let extension = op.config.initial_rebalance_delay.min(delay.limit.since(now));
            self.deadline = Some(op.deadline(extension));
        } else if self.state == GroupState::PreparingRebalance {
            self.complete_join(op);
        } else if self.remove_where(op, RebalanceCause::RebalanceTimeout, |_, member| member.must_sync) {
            self.rebalance(op);
        }
    }
}
