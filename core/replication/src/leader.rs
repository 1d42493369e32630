//! The leader role: the ISR, follower progress and pending writes.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{BrokerId, LeaderEpoch, Mono, Offset, PartitionEpoch};

use crate::acks::Waiters;
use crate::batch_cache::BatchCache;
use crate::progress::{CaughtUpSamples, Progress};
use crate::replica::{Context, Online, Role};
use crate::succession::LogEnd;
use crate::verification::RecentMarkers;
use crate::{
    Effect, Isr, IsrDecision, PartitionMetadata, ProduceDone, Reason, Recovery, ReplicaEvent, SeededBug,
    StreamId,
};

/// The maximum number of parked streams per follower.
const MAX_PARKED_STREAMS: usize = 8;

/// Leader state for one leader epoch.
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) epoch: LeaderEpoch,
    /// The log end offset when this epoch began.
    pub(crate) epoch_start: Offset,
    /// Whether writes are accepted, which requires the epoch's start offset to be on disk.
    pub(crate) admitted: bool,
    pub(crate) isr: Isr,
    pub(crate) progress: BTreeMap<BrokerId, Progress>,
    pub(crate) samples: CaughtUpSamples,
    /// Throttled followers whose last fetch did not reach the log end, and followers that have not fetched
    /// since their registration changed.
    pub(crate) throttled: BTreeSet<BrokerId>,
    pub(crate) waiters: Waiters,
    pub(crate) markers: RecentMarkers,
    /// Batches of this epoch that some in-sync replica still lacks.
    pub(crate) recent: BatchCache,
    /// Follower streams that wait for this partition to change.
    pub(crate) parked_streams: BTreeMap<BrokerId, BTreeSet<StreamId>>,
    pub(crate) next_isr_check: Mono,
    /// The partition epoch of the last NOT_ENOUGH_REPLICAS event, so that retries do not flood the event log.
    pub(crate) refusal_reported: Option<PartitionEpoch>,
    /// When the pending ISR change was proposed.
    pub(crate) isr_proposed_at: Mono,
    /// The storage error, if the last write failed for lack of space.
    pub(crate) no_room: Option<String>,
    /// On a read-only leader: the last epoch and log end of each follower.
    pub(crate) reported_ends: BTreeMap<BrokerId, LogEnd>,
    /// On a read-only leader: since when it has waited for those reports.
    pub(crate) seeking_successor_since: Mono,
}

impl Leader {
    fn new(now: Mono, context: &Context, facts: &PartitionMetadata, epoch_start: Offset) -> Leader {
        let followers = facts.replicas.iter().filter(|broker| **broker != context.me);
        Leader {
            epoch: facts.leader_epoch,
            epoch_start,
            admitted: false,
            isr: Isr::committed_at(facts.isr.clone(), facts.partition_epoch),
            progress: followers
                .map(|broker| (*broker, Progress::at_epoch_start(facts.isr.contains(broker), now)))
                .collect(),
            samples: CaughtUpSamples::default(),
            throttled: BTreeSet::new(),
            waiters: Waiters::default(),
            markers: RecentMarkers::default(),
            recent: BatchCache::new(facts.leader_epoch, &context.config.recent),
            parked_streams: BTreeMap::new(),
            next_isr_check: now.after(context.config.isr_check_interval()),
            refusal_reported: None,
            isr_proposed_at: now,
            no_room: None,
            reported_ends: BTreeMap::new(),
            seeking_successor_since: now,
        }
    }

    /// The effective minimum ISR: `min.insync.replicas`, capped at the number of replicas.
    pub(crate) fn needed(&self, context: &Context) -> usize {
        context.config.min_insync_replicas.min(context.replicas.len())
    }

    /// Whether the committed ISR is smaller than the effective minimum.
    pub(crate) fn below_min_isr(&self, context: &Context) -> bool {
        self.isr.committed().len() < self.needed(context)
    }

    /// Updates a follower's last caught-up time from its acknowledged offset and the log end samples.
    pub(crate) fn refresh_caught_up(&mut self, broker: BrokerId) {
        let Some(progress) = self.progress.get_mut(&broker) else { return };
        if let Some(acknowledged) = progress.acknowledged {
            progress.caught_up = progress.caught_up.max(self.samples.covered_by(acknowledged));
        }
    }

    /// Applies an assignment: drops the progress of removed replicas and starts new ones as unknown.
    fn set_replicas(&mut self, me: BrokerId, replicas: &[BrokerId]) {
        let wanted: BTreeSet<BrokerId> = replicas.iter().copied().filter(|broker| *broker != me).collect();
        self.progress.retain(|broker, _| wanted.contains(broker));
        for broker in wanted {
            self.progress.entry(broker).or_default();
        }
    }

    /// Parks a follower's stream until the partition changes. A follower can briefly have several: after a
    /// partition moves between streams, the old stream's request may be served last, and the new stream must
    /// still be woken.
    pub(crate) fn park_stream(&mut self, broker: BrokerId, stream: StreamId, out: &mut Vec<Effect>) {
        let parked = self.parked_streams.entry(broker).or_default();
        parked.insert(stream);
        if parked.len() > MAX_PARKED_STREAMS
            && let Some(oldest) = parked.iter().copied().find(|it| *it != stream)
        {
            // The oldest stream is probably closed. If not, it fetches and parks again.
            parked.remove(&oldest);
            out.push(Effect::WakeStream { stream: oldest });
        }
    }

    /// Wakes all parked follower streams.
    pub(crate) fn wake_streams(&mut self, out: &mut Vec<Effect>) {
        let parked = std::mem::take(&mut self.parked_streams);
        out.extend(parked.into_values().flatten().map(|stream| Effect::WakeStream { stream }));
    }
}

impl Online {
    /// Becomes the leader. The new epoch is recorded at the log end before it has any records (KAFKA-7415).
    pub(crate) fn become_leader(&mut self, now: Mono, facts: &PartitionMetadata, out: &mut Vec<Effect>) {
        let epoch_start = self.log.end_offset();
        if !self.is_read_only() && !self.context.config.has(SeededBug::EpochNotAssigned) {
            // The checkpoint written below includes the change.
            let _ = self.log.assign_epoch(facts.leader_epoch, epoch_start);
        }
        let leader = Leader::new(now, &self.context, facts, epoch_start);
        let before = std::mem::replace(&mut self.role, Role::Leader(Box::new(leader)));
        if self.context.config.has(SeededBug::ProgressKept)
            && let (Role::Leader(old), Role::Leader(new)) = (before, &mut self.role)
        {
            new.progress = old.progress;
        }
        let unclean = facts.recovery == Recovery::Recovering;
        out.push(Effect::Emit(ReplicaEvent::Election {
            reason: if unclean { Reason::ElectedUnclean } else { Reason::Elected },
            leader_epoch: facts.leader_epoch,
            partition_epoch: facts.partition_epoch,
            epoch_start,
            high_watermark: self.high_watermark,
            isr: facts.isr.clone(),
            unclean,
        }));
        if !self.is_read_only() {
            out.push(self.write_epochs());
        }
        self.raise_high_watermark(now, out);
    }

    /// Applies newer metadata within the same leader epoch, which resolves any pending ISR change.
    pub(crate) fn update_leader_metadata(
        &mut self,
        now: Mono,
        facts: &PartitionMetadata,
        out: &mut Vec<Effect>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        leader.set_replicas(self.context.me, &facts.replicas);
        if facts.partition_epoch > leader.isr.partition_epoch() {
            let was_in_flight = leader.isr.in_flight();
            let changed = *leader.isr.committed() != facts.isr;
            let reason = IsrDecision::of(&leader.isr, &facts.isr);
            leader.isr = Isr::committed_at(facts.isr.clone(), facts.partition_epoch);
            if was_in_flight {
                out.push(Effect::WithdrawIsr);
            }
            if changed {
                let below_min_isr = leader.below_min_isr(&self.context);
                out.push(Effect::Emit(ReplicaEvent::IsrCommitted {
                    reason,
                    isr: facts.isr.clone(),
                    partition_epoch: facts.partition_epoch,
                    below_min_isr,
                }));
            }
        }
        self.raise_high_watermark(now, out);
        self.expand_by_waiting(now, out);
    }

    /// Steps down: completes pending writes with `done` and wakes parked streams and consumers.
    pub(crate) fn step_down(&mut self, out: &mut Vec<Effect>, done: fn(crate::Written) -> ProduceDone) {
        if let Role::Leader(leader) = &mut self.role {
            let ack = self.context.config.has(SeededBug::AckOnLeadershipLoss);
            for (ticket, waiter) in leader.waiters.drain() {
                let done = if ack { ProduceDone::Committed } else { done };
                out.push(Effect::Produced { ticket, done: done(waiter.written) });
            }
            leader.wake_streams(out);
            if leader.isr.in_flight() {
                out.push(Effect::WithdrawIsr);
            }
        }
        self.wake_consumers(out);
    }
}
