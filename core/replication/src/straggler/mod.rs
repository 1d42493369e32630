//! Removes a *straggler* from the ISR: a follower that delays a write for longer than
//! `minikafka.replica.straggler.ms` after enough other replicas have it. Kafka has no such rule, and it is
//! off by default. With a limit of 30 ms and `min.insync.replicas=2`:
//!
//! ```text
//!  0 ms  The leader appends a write. The ISR is {1, 2, 3}.
//!  1 ms  Follower 2 has it. Two copies are enough, so the wait for follower 3 begins.
//! 31 ms  The write is overdue. The leader holds follower 3, and proposes the ISR {1, 2}.
//! 34 ms  The controller has committed that ISR. The write is acknowledged.
//!  5 s   The hold ends, and follower 3 may join again.
//! ```
//!
//! To *hold* a follower is to keep it out of the ISR although it may have caught up. The leader's state for
//! this rule is in `straggler_holds.rs` and `watched_writes.rs`.
//!
//! The rule decides only when to propose an ordinary ISR change. The high watermark still waits for the
//! maximal ISR, so every replica that can be elected has every acknowledged record.

mod planned_stop;
mod tally;

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_model::{BrokerId, Mono, Offset, seeded_bug};

use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::isr::IsrState;
use crate::leader::Leader;
use crate::reason::Reason;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;
use crate::watched_writes::WatchedWrites;
pub use planned_stop::PlannedStop;
pub use tally::{CommonStraggler, StragglerTally};

/// The rule never shrinks the ISR below this size. Even with `min.insync.replicas=1`, a short delay is no
/// reason to keep only one copy.
const MIN_COPIES: usize = 2;

impl Replica {
    /// Stops waiting for a follower that has delayed other partitions, before it delays this one too. Does
    /// nothing if `minikafka.replica.straggler.ms` is unset for this topic, or is longer than the delay that
    /// those partitions have seen.
    pub fn hold_straggler(&mut self, now: Mono, straggler: CommonStraggler, out: &mut Vec<Effect>) {
        self.run_as_leader(out, |leader, replica, out| {
            let is_too_slow = replica.config.straggler_wait.is_some_and(|limit| limit <= straggler.waited);
            if is_too_slow && !replica.is_read_only() {
                leader.common_straggler = Some(straggler.follower);
                leader.handle_stragglers(replica, now, out);
            }
        });
    }
}

impl Leader {
    /// Whether a hold keeps the follower out of the ISR. Holds do not apply while the ISR is too small.
    pub(crate) fn is_held(&self, replica: &ReplicaState, follower: BrokerId) -> bool {
        seeded_bug!(replica.config, NeededStragglerStaysHeld => return self.holds.contains(follower));
        self.holds.contains(follower) && self.isr.committed().len() >= smallest_allowed_isr(replica)
    }

    /// The followers that this rule has taken out of the ISR, or is taking out, and that have not returned.
    pub(crate) fn absent_stragglers(&self) -> impl Iterator<Item = BrokerId> {
        self.holds.absent().filter(|follower| self.followers.contains_key(follower))
    }

    /// Starts to time a write that waits for the high watermark, if the rule is on and the partition could
    /// do without one of its replicas.
    pub(crate) fn watch_write(&mut self, replica: &ReplicaState, now: Mono, last_offset: Offset) {
        let has_spare_replica = replica.replicas.len() > smallest_allowed_isr(replica);
        if self.straggler_wait(replica).is_some() && has_spare_replica {
            self.watched_writes.watch(now, last_offset);
        }
    }

    /// Ends the holds that are due, times the waiting writes, and acts against the followers that delay them.
    /// Call it when a replica has advanced, or the time, the ISR or the settings have changed.
    pub(crate) fn handle_stragglers(&mut self, replica: &mut ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        // No writes are timed while the rule is suspended for a broker's planned stop. When the suspension
        // ends, start timing the newest waiting write.
        if self.holds.maybe_resume(now)
            && let Some(last_offset) = self.purgatory.last_awaiting_commit()
        {
            self.watch_write(replica, now, last_offset);
        }
        self.release_due_followers(replica, now, out);
        if !self.isr.in_flight() {
            self.holds.record_isr(self.isr.committed());
        }

        let Some(limit) = self.straggler_wait(replica) else {
            self.watched_writes = WatchedWrites::default();
            self.common_straggler = None;
            return;
        };

        self.watched_writes.forget_committed(replica.high_watermark);
        let reached = self.offset_with_enough_copies(replica);
        self.watched_writes.start_waits(now, reached, limit);

        // Only one ISR change can be pending. This runs again when the controller has decided.
        if self.isr.in_flight() {
            return;
        }

        // An overdue write of this partition takes precedence over what other partitions have found.
        let common_straggler = self.common_straggler.take();
        if let Some(overdue) = self.watched_writes.last_overdue() {
            let end = overdue.next();
            let stragglers =
                self.removable_followers(replica, now, |follower| !self.has_reached(follower, end));
            self.stop_waiting(replica, now, &stragglers, end, Reason::Straggler, out);
        } else if let Some(common) = common_straggler {
            let stragglers = self.removable_followers(replica, now, |follower| follower == common);
            self.stop_waiting(
                replica,
                now,
                &stragglers,
                replica.high_watermark,
                Reason::StragglerElsewhere,
                out,
            );

            // The straggler can leave only after its replacement has joined, so a later call tries again.
            let is_replacement_joining = matches!(self.isr.state(), IsrState::Growing { .. });
            if is_replacement_joining {
                self.common_straggler = Some(common);
            }
        }
    }

    /// `minikafka.replica.straggler.ms`. `None` if it is unset, or if the rule is suspended because a member
    /// of the ISR is about to stop (`planned_stop.rs`).
    pub(crate) fn straggler_wait(&self, replica: &ReplicaState) -> Option<Duration> {
        if self.holds.is_suspended() { None } else { replica.config.straggler_wait }
    }

    /// The offset below which every record is on at least `smallest_allowed_isr` replicas, the leader
    /// included. Such records could be committed without the other followers. A held follower counts too,
    /// because it can take the place of a slow member.
    fn offset_with_enough_copies(&self, replica: &ReplicaState) -> Offset {
        let eligible = self.followers.iter().filter(|(id, _)| replica.is_eligible(**id));
        let ends = eligible.filter_map(|(_, progress)| progress.acknowledged);
        // The leader's own log is the first copy.
        let copies_below = |end: Offset| 1 + ends.clone().filter(|other| *other >= end).count();

        let reached = ends.clone().filter(|end| copies_below(*end) >= smallest_allowed_isr(replica)).max();
        reached.unwrap_or(Offset::ZERO).min(replica.flushed_end())
    }

    /// The slow followers that writes wait for. Those that a reassignment needs in the ISR are spared: a move
    /// to a distant broker would otherwise never complete.
    fn removable_followers(
        &self,
        replica: &ReplicaState,
        now: Mono,
        is_slow: impl Fn(BrokerId) -> bool,
    ) -> BTreeSet<BrokerId> {
        let is_removable = |follower: &BrokerId| {
            is_slow(*follower)
                && self.is_awaited(replica, now, *follower)
                && !replica.needed_by_reassignment.contains(follower)
        };
        self.followers.keys().copied().filter(is_removable).collect()
    }

    /// Holds the stragglers, and proposes an ISR without them.
    ///
    /// If that ISR would be too small, the stragglers stay for now. The leader instead releases the held
    /// followers that could replace them, which are those that have the records below `end`.
    fn stop_waiting(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        stragglers: &BTreeSet<BrokerId>,
        end: Offset,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) {
        let leaving: BTreeSet<BrokerId> = stragglers.intersection(self.isr.committed()).copied().collect();
        let enough_remain = self.isr.committed().len() - leaving.len() >= smallest_allowed_isr(replica);
        seeded_bug!(replica.config, StragglerShrinksBelowMinIsr => let enough_remain = true);
        if !enough_remain {
            self.recall_held_followers(replica, now, end, out);
            return;
        }

        let straggler_ms = replica.config.straggler_wait.unwrap_or_default().as_millis() as u64;
        for &broker in stragglers {
            if let Some(hold) = self.holds.begin(now, broker) {
                let hold_ms = hold.as_millis() as u64;
                out.push(Effect::Emit(ReplicaEvent::StragglerHeld { reason, broker, straggler_ms, hold_ms }));
            }
        }

        if leaving.is_empty() {
            // None of the stragglers is in the ISR: writes waited for them only because they were about to
            // join. The controller cannot elect them, so the high watermark can advance without a proposal.
            self.maybe_increment_high_watermark(replica, now, out);
        } else {
            self.propose_shrink(replica, now, leaving, reason, out);
        }
    }

    /// Lets the held followers that have reached `end` join, after which the new straggler can leave. With a
    /// minimum of two, the ISR goes from {1, 2} to {1, 2, 3}, and then to {1, 3}.
    fn recall_held_followers(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        end: Offset,
        out: &mut Vec<Effect>,
    ) {
        seeded_bug!(replica.config, NeededStragglerStaysHeld => return);
        for (follower, _) in self.holds.current() {
            if self.has_reached(follower, end) {
                self.release(replica, now, follower, Reason::ReplacesStraggler, out);
            }
        }
    }

    /// Ends each hold whose time is over, or whose follower is needed by the ISR or a reassignment. All
    /// holds end when the rule is switched off or suspended.
    fn release_due_followers(&mut self, replica: &ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        for (follower, until) in self.holds.current() {
            let reason = if !self.is_held(replica, follower) {
                Reason::IsrTooSmall
            } else if replica.needed_by_reassignment.contains(&follower) {
                Reason::NeededByReassignment
            } else if now >= until || self.straggler_wait(replica).is_none() {
                // The follower may still be frozen. Marking it as throttled keeps the high watermark from
                // waiting for it until it has fetched again.
                self.throttled.insert(follower);
                if self.holds.is_suspended() { Reason::PlannedStop } else { Reason::HoldEnded }
            } else {
                continue;
            };
            self.release(replica, now, follower, reason, out);
        }
    }

    /// Ends a follower's hold, and proposes it for the ISR if it has caught up.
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

    /// Whether the follower has acknowledged every record below `end` in this leader epoch.
    fn has_reached(&self, follower: BrokerId, end: Offset) -> bool {
        self.followers.get(&follower).is_some_and(|progress| progress.acknowledged >= Some(end))
    }
}

/// The smallest ISR that this rule leaves.
fn smallest_allowed_isr(replica: &ReplicaState) -> usize {
    replica.effective_min_isr().max(MIN_COPIES)
}
