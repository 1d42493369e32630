//! Shrinks and expands the in-sync replica set (ISR). The leader only proposes: a change counts once the
//! controller has committed it (AlterPartition, KIP-497).
//!
//! A leader that could shrink the ISR by itself would be unsafe in a network partition. It would remove the
//! followers that it cannot reach and acknowledge writes alone, while the controller elects one of them.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Mono, Offset, PartitionEpoch, seeded_bug};

use crate::effect::{Effect, IsrProposal, IsrResponse};
use crate::event::{IsrDecision, ReplicaEvent};
use crate::invariant::invariant;
use crate::isr::Isr;
use crate::leader::Leader;
use crate::metadata::PartitionMetadata;
use crate::reason::{LaggingReplica, Reason};
use crate::replica::{Online, Replica};
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Handles the controller's response to an ISR proposal.
    pub fn handle_isr_response(
        &mut self,
        now: Mono,
        proposal: &IsrProposal,
        response: IsrResponse,
        out: &mut Vec<Effect>,
    ) {
        self.run_as_leader(out, |leader, replica, out| {
            leader.handle_isr_response(replica, now, proposal, response, out);
            leader.handle_stragglers(replica, now, out);
        });
    }

    /// Postpones an ISR check that is overdue by a full interval. Call it before a tick.
    ///
    /// The leader itself has then been paused, or has waited for its disk, and could serve no fetch. Its
    /// followers would all seem to lag. The next check is made however late it is, so that a slow leader
    /// still shrinks its ISR.
    pub fn postpone_late_isr_check(&mut self, now: Mono) {
        let Some(Online { role, state }) = self.online_mut() else { return };
        let Some(leader) = role.as_leader_mut() else { return };
        seeded_bug!(state.config, OwnStallCountsAsLag => return);

        // The same pause would make followers look like stragglers.
        if let Some(limit) = state.config.straggler_wait {
            leader.watched_writes.postpone_after_pause(now, limit);
        }

        let interval = state.config.isr_check_interval();
        let is_overdue = now.since(leader.next_isr_check) >= interval;
        if is_overdue && !leader.is_isr_check_postponed {
            leader.next_isr_check = now.after(interval);
            leader.is_isr_check_postponed = true;
        }
    }
}

impl Leader {
    /// Proposes to remove the members that have not caught up within `replica.lag.time.max.ms`, so that they
    /// stop delaying writes. The check runs twice within that time: with 30 s, a member is removed after
    /// 30 to 45 s.
    ///
    /// The high watermark keeps waiting for them until the controller has committed the change: until then it
    /// may elect them. Without a controller, writes therefore time out.
    pub(crate) fn maybe_shrink_isr(&mut self, replica: &ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        if now < self.next_isr_check {
            return;
        }
        self.next_isr_check = now.after(replica.config.isr_check_interval());
        self.is_isr_check_postponed = false;

        // Only one change may be pending at a time.
        if self.isr.in_flight() {
            return;
        }

        let mut out_of_sync = BTreeSet::new();
        for (follower, progress) in &mut self.followers {
            if self.isr.committed().contains(follower) {
                progress.refresh_caught_up(&self.samples);
                if progress.is_out_of_sync(now, replica.log.end_offset(), replica.config.lag_time_max) {
                    out_of_sync.insert(*follower);
                }
            }
        }

        if out_of_sync.is_empty() {
            self.maybe_expand_isr_with_parked(replica, now, out);
        } else {
            self.propose_shrink(replica, now, out_of_sync, Reason::LagTime, out);
        }
    }

    /// Proposes to add a follower that has every committed record, since it could then be elected.
    pub(crate) fn maybe_expand_isr(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        follower: BrokerId,
        out: &mut Vec<Effect>,
    ) {
        // A broker that is fenced or shutting down may not join (KIP-841). Nor may a follower that the leader
        // keeps out for a while because it has delayed writes (`straggler_holds.rs`).
        let is_barred = !replica.is_eligible(follower) || self.holds.contains(follower);
        if self.isr.in_flight() || self.isr.committed().contains(&follower) || is_barred {
            return;
        }

        // A parked stream can outlive its follower's assignment.
        let Some(progress) = self.followers.get(&follower) else { return };
        let Some(log_end) = progress.acknowledged else { return };

        // The progress must be that of the running process (KIP-903). A broker that has restarted since its
        // last fetch may have come back with an empty disk.
        let is_current = progress.broker_epoch == replica.brokers.get(&follower).map(|broker| broker.epoch);
        seeded_bug!(replica.config, JoinWithoutBrokerEpoch => let is_current = true);

        // Reaching the high watermark is not enough, because a new leader's may be stale (KAFKA-7128):
        //
        // 1. Leader 1 commits up to offset 10 and dies. Broker 2 has those records, but high watermark 5.
        // 2. Broker 2 is elected. Follower 3 reaches offset 5 and joins.
        // 3. Broker 2 dies. Broker 3 is elected, without the offsets from 5 to 9.
        //
        // Everything that earlier leaders committed lies below the start of this epoch.
        let has_earlier_epochs = log_end >= self.epoch_start;
        seeded_bug!(replica.config, JoinWithoutEpochStart => let has_earlier_epochs = true);

        // A follower that cannot append, as on a full disk, would soon be removed again. It joins only if the
        // ISR is below the minimum and the follower has uncommitted records. Its membership then lets the
        // high watermark advance, so that those records can be deleted.
        let is_useful =
            !progress.cannot_append || (self.is_under_min_isr(replica) && log_end > replica.high_watermark);

        if is_current && log_end >= replica.high_watermark && has_earlier_epochs && is_useful {
            self.propose_expansion(replica, now, follower, log_end, out);
        }
    }

    /// Checks whether a follower with a parked fetch can join the ISR, one proposal at a time.
    ///
    /// A fetch is parked when the follower has every record. That follower reports no new offset, so the
    /// usual check does not run. Call this whenever another condition for joining may have changed.
    pub(crate) fn maybe_expand_isr_with_parked(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        out: &mut Vec<Effect>,
    ) {
        // A follower can have several parked streams. The list is sorted, so they are adjacent.
        let mut parked: Vec<BrokerId> = self.parked_streams.iter().map(|parked| parked.follower).collect();
        parked.dedup();
        for follower in parked {
            self.maybe_expand_isr(replica, now, follower, out);
        }
    }

    /// Proposes to remove a follower that has run out of disk space or file descriptors, if the others can
    /// commit without it. It does not wait for `replica.lag.time.max.ms`.
    pub(crate) fn maybe_remove_full_follower(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        follower: BrokerId,
        out: &mut Vec<Effect>,
    ) {
        let isr = self.isr.committed();
        let others_can_commit = isr.len() > replica.effective_min_isr();
        if !self.isr.in_flight() && isr.contains(&follower) && others_can_commit {
            self.propose_shrink(replica, now, [follower].into(), Reason::CannotAppend, out);
        }
    }

    /// Marks the removal of `leaving` as pending and sends it to the controller. No other change may be
    /// pending.
    pub(crate) fn propose_shrink(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        leaving: BTreeSet<BrokerId>,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) {
        invariant!(
            "I5",
            !leaving.contains(&replica.broker_id),
            "the leader would remove itself from the ISR"
        );

        let behind = leaving.iter().map(|id| LaggingReplica::of(*id, &self.followers[id], now)).collect();
        self.isr.shrink(leaving);
        self.isr_proposed_at = now;

        out.push(Effect::Emit(ReplicaEvent::IsrShrink {
            reason,
            from: self.isr.committed().clone(),
            to: self.isr.proposed(),
            log_end: replica.log.end_offset(),
            high_watermark: replica.high_watermark,
            behind,
        }));
        out.push(Effect::ProposeIsr(self.pending_proposal(replica)));
    }

    /// Marks the addition of `follower` as pending and sends it to the controller. No other change may be
    /// pending. The high watermark waits for the follower from here on.
    pub(crate) fn propose_expansion(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        follower: BrokerId,
        follower_log_end: Offset,
        out: &mut Vec<Effect>,
    ) {
        invariant!(
            "I5",
            self.followers.contains_key(&follower),
            "broker {follower} is not an assigned follower"
        );

        self.isr.grow(follower);
        self.isr_proposed_at = now;

        out.push(Effect::Emit(ReplicaEvent::IsrExpand {
            reason: Reason::CaughtUp,
            from: self.isr.committed().clone(),
            to: self.isr.proposed(),
            follower_log_end,
            high_watermark: replica.high_watermark,
        }));
        out.push(Effect::ProposeIsr(self.pending_proposal(replica)));
    }

    /// The pending change, with the broker epoch at which each member was in sync.
    fn pending_proposal(&self, replica: &ReplicaState) -> IsrProposal {
        invariant!("I3", self.isr.in_flight(), "no ISR change is pending");

        let broker_epoch = |member: BrokerId| {
            if member == replica.broker_id {
                replica.brokers.get(&member).map(|broker| broker.epoch)
            } else {
                self.followers.get(&member).and_then(|progress| progress.broker_epoch)
            }
        };
        IsrProposal {
            leader_epoch: replica.leader_epoch,
            partition_epoch: self.isr.partition_epoch(),
            isr: self.isr.proposed().into_iter().map(|member| (member, broker_epoch(member))).collect(),
            releases: replica.has_given_up_records || self.accepted_directories(replica).is_some(),
        }
    }

    /// Commits, reverts, keeps or resends the pending change. A response to any other proposal is ignored.
    ///
    /// A pending change ends only on proof of what the controller did. After a timeout it may have been
    /// committed, so going back to the old ISR could drop a replica that the controller can elect.
    ///
    /// An ISR below the controller's minimum stays pending until it arrives in the metadata, together with
    /// that minimum. The response can overtake a change of the setting:
    ///
    /// 1. The operator raises `min.insync.replicas` from 1 to 2. Leader 1 has not received that yet.
    /// 2. Leader 1 proposes to remove follower 2. The ISR is now below the minimum, so broker 2 enters the ELR.
    /// 3. With the new ISR and its old minimum, broker 1 would commit `x` alone. If it then dies, broker 2 is
    ///    elected without `x`.
    fn handle_isr_response(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        proposal: &IsrProposal,
        response: IsrResponse,
        out: &mut Vec<Effect>,
    ) {
        let proposed: BTreeSet<BrokerId> = proposal.isr.keys().copied().collect();
        let is_pending = replica.leader_epoch == proposal.leader_epoch
            && self.isr.partition_epoch() == proposal.partition_epoch
            && self.isr.in_flight()
            && self.isr.proposed() == proposed;
        if !is_pending {
            return;
        }

        let rejected = |reason| {
            let wanted = proposed.clone();
            let partition_epoch = proposal.partition_epoch;
            Effect::Emit(ReplicaEvent::IsrRefused { reason, wanted, partition_epoch })
        };
        match response {
            IsrResponse::Accepted { isr, leader_epoch, partition_epoch, is_below_min_isr } => {
                seeded_bug!(replica.config, SmallIsrBeforeItsMinimum => let is_below_min_isr = false);
                let is_changed = partition_epoch > proposal.partition_epoch;
                // An equal partition epoch means that the ISR already matched the proposal (KAFKA-12751).
                let already_matched = partition_epoch == proposal.partition_epoch && isr == proposed;
                let is_accepted = leader_epoch == replica.leader_epoch && (is_changed || already_matched);

                if is_accepted && is_changed && is_below_min_isr {
                    self.isr.await_metadata();
                } else if is_accepted {
                    let event = self.commit_isr(replica, now, isr, partition_epoch);
                    out.push(Effect::Emit(event));
                    self.maybe_increment_high_watermark(replica, now, out);
                    self.maybe_expand_isr_with_parked(replica, now, out);
                } else {
                    self.isr.await_metadata();
                    out.push(rejected(Reason::OtherState));
                }
            }
            IsrResponse::NotApplied => {
                self.isr.revert();
                // If the proposal was to remove a slow follower, the write that it delayed is still overdue.
                // Restart that wait, or the leader would repeat the proposal at once.
                self.watched_writes.restart_waits();
                out.push(rejected(Reason::NotApplied));
                self.maybe_increment_high_watermark(replica, now, out);
            }
            IsrResponse::AwaitMetadata => {
                self.isr.await_metadata();
                out.push(rejected(Reason::AwaitsMetadata));
            }
            IsrResponse::TryAgain => {
                if self.isr.sendable() {
                    out.push(Effect::ProposeIsr(self.pending_proposal(replica)));
                }
            }
        }
    }

    /// Applies metadata within the same leader epoch. A newer partition epoch resolves any pending ISR change.
    pub(crate) fn update_assignment_and_isr(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        metadata: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) {
        // A reassignment may have removed or added followers.
        self.followers.retain(|follower, _| metadata.replicas.contains(follower));
        for follower in metadata.replicas.iter().filter(|id| **id != replica.broker_id) {
            self.followers.entry(*follower).or_default();
        }

        if metadata.partition_epoch > self.isr.partition_epoch() {
            if self.isr.in_flight() {
                out.push(Effect::WithdrawIsr);
            }
            let members_changed = *self.isr.committed() != metadata.isr;
            let event = self.commit_isr(replica, now, metadata.isr.clone(), metadata.partition_epoch);
            if members_changed {
                out.push(Effect::Emit(event));
            }
        }

        self.maybe_increment_high_watermark(replica, now, out);
        self.maybe_expand_isr_with_parked(replica, now, out);
        self.handle_stragglers(replica, now, out);
    }

    /// Adopts an ISR that the controller has committed, and returns the event that reports it.
    fn commit_isr(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        isr: BTreeSet<BrokerId>,
        partition_epoch: PartitionEpoch,
    ) -> ReplicaEvent {
        invariant!(
            "I6",
            partition_epoch >= self.isr.partition_epoch(),
            "the ISR would go back to {partition_epoch}"
        );

        // Caught-up times advance with appends and fetches, so they can be old on an idle partition. A member
        // that leaves the ISR with every record was caught up until now.
        for (id, progress) in &mut self.followers {
            let leaves = self.isr.committed().contains(id) && !isr.contains(id);
            if leaves && progress.acknowledged == Some(replica.log.end_offset()) {
                progress.caught_up = Some(now);
            }
        }

        let reason = IsrDecision::of(&self.isr, &isr);
        self.isr = Isr::committed_at(isr.clone(), partition_epoch);
        ReplicaEvent::IsrCommitted {
            reason,
            isr,
            partition_epoch,
            below_min_isr: self.is_under_min_isr(replica),
        }
    }
}
