//! When a record is committed: the leader's rule for the high watermark.
//!
//! The controller may elect any member of the ISR. A record is therefore committed only when every replica
//! that the controller *might* regard as a member has it. That includes a follower that the leader has
//! proposed to add, because the controller may accept the proposal before the leader gets the response.

use minikafka_model::{BrokerId, Mono, Offset, seeded_bug};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::ProduceDone;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Leader {
    /// Advances the high watermark, and completes the writes and fetches that wait for it. On a leader it
    /// never decreases.
    ///
    /// It stands still while the ISR is below `min.insync.replicas` (KIP-966). The controller relies on that
    /// when it elects from the ELR, the replicas that left such an ISR. Otherwise:
    ///
    /// 1. Follower 2 leaves, so leader 1 is alone and below the minimum. Broker 2 is now in the ELR.
    /// 2. Broker 1 commits record `x`, and a consumer reads it.
    /// 3. Broker 1 dies. Broker 2 is elected from the ELR, without `x`.
    pub(crate) fn maybe_increment_high_watermark(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        out: &mut Vec<Effect>,
    ) {
        let under_min_isr = self.is_under_min_isr(replica);
        seeded_bug!(replica.config, HighWatermarkBelowMinIsr => let under_min_isr = false);
        if under_min_isr {
            return;
        }
        // If this log may be an old copy, a later leader may have replaced its uncommitted records. This
        // leader can be alone in the ISR, and would then commit those records although no other replica has
        // them.
        let has_doubtful_tail = replica.severity().is_some_and(Severity::may_have_replaced_tail);
        seeded_bug!(replica.config, OldTailCommitted => let has_doubtful_tail = false);
        if has_doubtful_tail {
            return;
        }

        if let Some(replicated) = self.replicated_offset(replica, now)
            && replicated > replica.high_watermark
        {
            self.commit(replica, replicated, out);
        }
    }

    /// The smallest log end offset in the maximal ISR, or `None` if a member has not fetched in this epoch.
    ///
    /// The maximal ISR is the committed one plus a replica whose addition is pending (KIP-497). The leader
    /// learns of the controller's decision late, so waiting for the committed ISR alone loses data:
    ///
    /// 1. Leader 1 proposes to expand the ISR from {1, 2} to {1, 2, 3}. The controller commits that, and its
    ///    response is delayed.
    /// 2. Record `x` reaches brokers 1 and 2, and is acknowledged.
    /// 3. Broker 1 dies. The controller elects broker 3 from its ISR, without `x`.
    fn replicated_offset(&mut self, replica: &ReplicaState, now: Mono) -> Option<Offset> {
        let mut smallest = replica.flushed_end();
        for (follower, progress) in &mut self.followers {
            if self.isr.maximal_contains(*follower) {
                progress.refresh_caught_up(&self.samples);
            }
        }
        for (follower, progress) in &self.followers {
            seeded_bug!(replica.config, HighWatermarkOverCommittedIsr => if !self.isr.committed().contains(follower) { continue });
            if self.is_awaited(replica, now, *follower) {
                smallest = smallest.min(progress.acknowledged?);
            }
        }
        Some(smallest)
    }

    /// Whether the high watermark waits for this follower.
    pub(crate) fn is_awaited(&self, replica: &ReplicaState, now: Mono, follower: BrokerId) -> bool {
        // A follower must reach the high watermark to join the ISR. If the high watermark did not wait for a
        // follower that is nearly there, a busy leader that is alone in its ISR would always stay ahead, and
        // the follower could never join.
        let is_about_to_join = || {
            self.followers[&follower].caught_up_within(now, replica.config.lag_time_max)
                && self.may_join(replica, follower)
        };
        self.isr.maximal_contains(follower) || is_about_to_join()
    }

    /// Whether the follower could join the ISR as soon as it has caught up. It cannot if its broker is
    /// inactive, or if it is throttled, kept out for having delayed writes, or unable to append. The high
    /// watermark must not wait for such a follower (KAFKA-15021).
    pub(crate) fn may_join(&self, replica: &ReplicaState, follower: BrokerId) -> bool {
        replica.is_eligible(follower)
            && !self.throttled.contains(&follower)
            && !self.is_held(replica, follower)
            && self.followers.get(&follower).is_some_and(|progress| !progress.cannot_append)
    }

    fn commit(&mut self, replica: &mut ReplicaState, high_watermark: Offset, out: &mut Vec<Effect>) {
        replica.high_watermark = high_watermark;
        replica.assert_offset_order();
        replica.log.forget_stable_transactions(high_watermark);
        self.batch_cache.drop_below(high_watermark);

        // Kafka checks this too. It cannot fail while the high watermark stands still below the minimum.
        let enough_replicas = self.isr.maximal_len() >= replica.effective_min_isr();
        while let Some((ticket, written, required_isr)) = self.purgatory.pop_below(high_watermark) {
            let done = if enough_replicas && self.has_required_copies(written, required_isr) {
                ProduceDone::Committed(written)
            } else {
                ProduceDone::TooFewAfterAppend(written)
            };
            out.push(Effect::Produced { ticket, done });
        }
        self.wake_streams(out);
        replica.wake_consumers_below_high_watermark(out);
    }
}
