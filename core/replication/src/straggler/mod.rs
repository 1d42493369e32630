//! Lets writes go on without a follower that is slower than the others (`minikafka.replica.straggler.ms`).
//! Kafka has no such rule, and it is off by default.
//!
//! ```text
//!  0 ms  The leader appends a write. The ISR is {1, 2, 3}.
//!  1 ms  Follower 2 has it. That would be enough, so the wait for follower 3 begins.
//! 31 ms  The write is overdue. The leader holds follower 3, and proposes the ISR {1, 2}.
//! 34 ms  The controller has committed that ISR. The write is acknowledged.
//!  5 s   The hold ends, and follower 3 may join again.
//! ```
//!
//! The rule decides only when to propose an ordinary ISR change. The high watermark still waits for the maximal ISR,
//! so every replica that can be elected has every acknowledged record.

mod holds;
mod watched_writes;

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Mono, Offset, seeded_bug};

use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::leader::Leader;
use crate::reason::Reason;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;
pub(crate) use holds::Holds;
pub(crate) use watched_writes::WatchedWrites;

/// Even with `min.insync.replicas=1`, a short delay is no reason to keep only one copy.
const MIN_COPIES: usize = 2;

impl Leader {
    /// Starts to time a write that waits for the high watermark.
    pub(crate) fn watch_write(&mut self, replica: &ReplicaState, now: Mono, last_offset: Offset) {
        let has_spare_replica = replica.replicas.len() > enough_replicas(replica);
        if replica.config.straggler_wait.is_some() && has_spare_replica {
            self.watched_writes.watch(now, last_offset);
        }
    }

    /// Applies the rule. Call it when a replica has advanced, or the time, the ISR or the settings have changed.
    pub(crate) fn handle_stragglers(&mut self, replica: &mut ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        self.release_due_followers(replica, now, out);
        let Some(limit) = replica.config.straggler_wait else {
            self.watched_writes = WatchedWrites::default();
            return;
        };

        self.watched_writes.forget_committed(replica.high_watermark);
        let reached = self.reached_by_enough(replica);
        self.watched_writes.start_waits(now, reached, limit);

        // Only one ISR change can be pending. This runs again when the controller has decided.
        if let Some(overdue) = self.watched_writes.last_overdue()
            && !self.isr.in_flight()
        {
            self.stop_waiting(replica, now, overdue, out);
        }
    }

    /// The offset below which the leader and enough followers have every record. A held follower counts, because
    /// it can take the place of a member.
    fn reached_by_enough(&self, replica: &ReplicaState) -> Offset {
        let eligible = self.followers.iter().filter(|(id, _)| replica.is_eligible(**id));
        let ends = eligible.filter_map(|(_, progress)| progress.acknowledged);
        let copies_below = |end: Offset| 1 + ends.clone().filter(|other| *other >= end).count();

        let reached = ends.clone().filter(|end| copies_below(*end) >= enough_replicas(replica)).max();
        reached.unwrap_or(Offset::ZERO).min(replica.flushed_end())
    }

    /// Takes the next step towards an ISR whose members all have the overdue record.
    fn stop_waiting(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        overdue: Offset,
        out: &mut Vec<Effect>,
    ) {
        let stragglers = self.stragglers(replica, now, overdue);
        let leaving: BTreeSet<BrokerId> = stragglers.intersection(self.isr.committed()).copied().collect();

        let enough_remain = self.isr.committed().len() - leaving.len() >= enough_replicas(replica);
        seeded_bug!(replica.config, StragglerShrinksBelowMinIsr => let enough_remain = true);
        if !enough_remain {
            self.recall_held_followers(replica, now, overdue, out);
            return;
        }

        for broker in stragglers {
            if let Some(hold) = self.holds.begin(now, broker) {
                let hold_ms = hold.as_millis() as u64;
                let reason = Reason::Straggler;
                out.push(Effect::Emit(ReplicaEvent::StragglerHeld {
                    reason,
                    broker,
                    offset: overdue,
                    hold_ms,
                }));
            }
        }
        if leaving.is_empty() {
            // The stragglers were only about to join. The controller cannot elect them, so it need not know.
            self.maybe_increment_high_watermark(replica, now, out);
        } else {
            self.propose_shrink(replica, now, leaving, Reason::Straggler, out);
        }
    }

    /// The followers that the overdue record waits for. Those that a reassignment needs in the ISR are spared: a
    /// move to a distant broker would otherwise never complete.
    fn stragglers(&self, replica: &ReplicaState, now: Mono, overdue: Offset) -> BTreeSet<BrokerId> {
        let is_straggler = |follower: &BrokerId| {
            !self.follower_has(*follower, overdue)
                && self.is_awaited(replica, now, *follower)
                && !replica.needed_by_reassignment.contains(follower)
        };
        self.followers.keys().copied().filter(is_straggler).collect()
    }

    /// Lets the held followers that have the overdue record join, after which the new straggler can leave. With a
    /// minimum of two, the ISR goes from {1, 2} over {1, 2, 3} to {1, 3}.
    fn recall_held_followers(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        overdue: Offset,
        out: &mut Vec<Effect>,
    ) {
        seeded_bug!(replica.config, NeededStragglerStaysHeld => return);
        for (follower, _) in self.holds.current() {
            if self.follower_has(follower, overdue) {
                self.release(replica, now, follower, Reason::ReplacesStraggler, out);
            }
        }
    }

    fn release_due_followers(&mut self, replica: &ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        for (follower, until) in self.holds.current() {
            let is_isr_too_small = self.isr.committed().len() < enough_replicas(replica);
            seeded_bug!(replica.config, NeededStragglerStaysHeld => let is_isr_too_small = false);

            let reason = if now >= until || replica.config.straggler_wait.is_none() {
                Reason::HoldEnded
            } else if is_isr_too_small {
                Reason::IsrTooSmall
            } else if replica.needed_by_reassignment.contains(&follower) {
                Reason::NeededByReassignment
            } else {
                continue;
            };
            self.release(replica, now, follower, reason, out);
        }
    }

    fn release(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        broker: BrokerId,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) {
        self.holds.end(now, broker);
        out.push(Effect::Emit(ReplicaEvent::StragglerReleased { reason, broker }));
        // A follower that has everything sends no further fetch that could trigger this.
        self.maybe_expand_isr(replica, now, broker, out);
    }

    fn follower_has(&self, follower: BrokerId, offset: Offset) -> bool {
        self.followers.get(&follower).is_some_and(|progress| progress.acknowledged > Some(offset))
    }
}

/// The smallest ISR that this rule leaves.
fn enough_replicas(replica: &ReplicaState) -> usize {
    replica.effective_min_isr().max(MIN_COPIES)
}
