//! Shrinks and expands a leader's ISR, and handles the controller's AlterPartition response.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Mono, Offset};

use crate::leader::Leader;
use crate::replica::{Context, Online, Role, eligible};
use crate::{Behind, Effect, Isr, IsrDecision, IsrProposal, IsrResponse, Reason, ReplicaEvent, SeededBug};

impl Leader {
    /// Builds the pending proposal, with the broker epoch at which each member was in sync.
    fn proposal(&self, context: &Context) -> IsrProposal {
        let epoch_of = |broker: BrokerId| {
            if broker == context.me {
                context.brokers.get(&broker).map(|facts| facts.epoch)
            } else {
                self.progress.get(&broker).and_then(|progress| progress.broker_epoch)
            }
        };
        IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            isr: self.isr.proposed().into_iter().map(|broker| (broker, epoch_of(broker))).collect(),
        }
    }
}

impl Online {
    /// Proposes to remove lagging members; runs twice per `replica.lag.time.max.ms`. Keeps any member whose
    /// log end equals the leader's, and does nothing while a change is pending.
    pub(crate) fn check_isr(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let log_end = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else { return };
        if now < leader.next_isr_check {
            return;
        }
        leader.next_isr_check = now.after(self.context.config.isr_check_interval());
        if leader.isr.in_flight() {
            return;
        }
        let limit = self.context.config.lag_time_max;
        let mut leaving = BTreeSet::new();
        for broker in leader.isr.committed().clone() {
            leader.refresh_caught_up(broker);
            if leader.progress.get(&broker).is_some_and(|progress| progress.out_of_sync(now, log_end, limit))
            {
                leaving.insert(broker);
            }
        }
        if leaving.is_empty() {
            self.expand_by_waiting(now, out);
            return;
        }
        self.propose_shrink(now, leaving, Reason::LagTime, out);
    }

    /// Proposes to remove a follower that cannot append without waiting for the lag time, if the others can
    /// commit without it.
    pub(crate) fn remove_unable_member(&mut self, now: Mono, broker: BrokerId, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &self.role else { return };
        let isr = leader.isr.committed();
        if !leader.isr.in_flight() && isr.contains(&broker) && isr.len() > leader.needed(&self.context) {
            self.propose_shrink(now, [broker].into(), Reason::CannotAppend, out);
        }
    }

    fn propose_shrink(
        &mut self,
        now: Mono,
        leaving: BTreeSet<BrokerId>,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) {
        let log_end = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else { return };
        let from = leader.isr.committed().clone();
        leader.isr.shrink(leaving.clone());
        leader.isr_proposed_at = now;
        out.push(Effect::Emit(ReplicaEvent::IsrShrink {
            reason,
            from,
            to: leader.isr.proposed(),
            log_end,
            high_watermark: self.high_watermark,
            behind: leaving
                .into_iter()
                .map(|broker| Behind::of(broker, &leader.progress[&broker], now))
                .collect(),
        }));
        out.push(Effect::ProposeIsr(leader.proposal(&self.context)));
    }

    /// Proposes to add a follower that has reached both the high watermark and the start of the leader epoch.
    /// It must be eligible (KIP-841) with a current broker epoch (KIP-903), and no change may be pending.
    pub(crate) fn maybe_expand(&mut self, now: Mono, broker: BrokerId, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let context = &self.context;
        if leader.isr.in_flight() || leader.isr.committed().contains(&broker) {
            return;
        }
        if !eligible(&context.brokers, broker) {
            return;
        }
        let Some(progress) = leader.progress.get(&broker) else { return };
        let registered = context.brokers.get(&broker).map(|facts| facts.epoch);
        if progress.broker_epoch != registered && !context.config.has(SeededBug::JoinWithoutBrokerEpoch) {
            return;
        }
        let Some(acknowledged) = progress.acknowledged else { return };
        let has_epoch_start =
            acknowledged >= leader.epoch_start || context.config.has(SeededBug::JoinWithoutEpochStart);
        if acknowledged < self.high_watermark || !has_epoch_start {
            return;
        }
        // A follower that cannot append would leave again. It joins only to commit the records that it has, so
        // that they can be deleted.
        if progress.cannot_append && !(leader.below_min_isr(context) && acknowledged > self.high_watermark) {
            return;
        }
        self.propose_expansion(now, broker, acknowledged, out);
    }

    pub(crate) fn propose_expansion(
        &mut self,
        now: Mono,
        broker: BrokerId,
        acknowledged: Offset,
        out: &mut Vec<Effect>,
    ) {
        let (Role::Leader(leader), context) = (&mut self.role, &self.context) else { return };
        let from = leader.isr.committed().clone();
        leader.isr.grow(broker);
        leader.isr_proposed_at = now;
        out.push(Effect::Emit(ReplicaEvent::IsrExpand {
            reason: Reason::CaughtUp,
            from,
            to: leader.isr.proposed(),
            follower_log_end: acknowledged,
            high_watermark: self.high_watermark,
        }));
        out.push(Effect::ProposeIsr(leader.proposal(context)));
    }

    /// Rechecks parked followers for expansion, one proposal at a time. They are caught up and will not
    /// report their offset again, so this runs whenever another condition for joining may have changed.
    pub(crate) fn expand_by_waiting(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &self.role else { return };
        let waiting: Vec<BrokerId> = leader.parked_streams.keys().copied().collect();
        waiting.into_iter().for_each(|broker| self.maybe_expand(now, broker, out));
    }

    /// Handles the AlterPartition response, unless the state it refers to has been replaced.
    pub(crate) fn isr_answered(
        &mut self,
        now: Mono,
        asked: &IsrProposal,
        answer: IsrResponse,
        out: &mut Vec<Effect>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let wanted: BTreeSet<BrokerId> = asked.isr.keys().copied().collect();
        let current = leader.epoch == asked.leader_epoch
            && leader.isr.partition_epoch() == asked.partition_epoch
            && leader.isr.in_flight()
            && leader.isr.proposed() == wanted;
        if !current {
            return;
        }
        let refused = |reason| {
            Effect::Emit(ReplicaEvent::IsrRefused {
                reason,
                wanted: wanted.clone(),
                partition_epoch: asked.partition_epoch,
            })
        };
        match answer {
            IsrResponse::Accepted { isr, leader_epoch, partition_epoch } => {
                // An equal partition epoch means that the ISR already matched the proposal (KAFKA-12751).
                let decided = leader_epoch == leader.epoch
                    && (partition_epoch > asked.partition_epoch
                        || (partition_epoch == asked.partition_epoch && isr == wanted));
                if !decided {
                    leader.isr.leave_to_metadata();
                    out.push(refused(Reason::OtherState));
                    return;
                }
                let reason = IsrDecision::of(&leader.isr, &isr);
                leader.isr = Isr::committed_at(isr.clone(), partition_epoch);
                let below_min_isr = leader.below_min_isr(&self.context);
                out.push(Effect::Emit(ReplicaEvent::IsrCommitted {
                    reason,
                    isr,
                    partition_epoch,
                    below_min_isr,
                }));
                self.raise_high_watermark(now, out);
                self.expand_by_waiting(now, out);
            }
            IsrResponse::NotApplied => {
                leader.isr.revert();
                out.push(refused(Reason::NotApplied));
                self.raise_high_watermark(now, out);
            }
            IsrResponse::AwaitMetadata => {
                leader.isr.leave_to_metadata();
                out.push(refused(Reason::AwaitsMetadata));
            }
            IsrResponse::TryAgain => {
                if leader.isr.sendable() {
                    out.push(Effect::ProposeIsr(leader.proposal(&self.context)));
                }
            }
        }
    }
}
