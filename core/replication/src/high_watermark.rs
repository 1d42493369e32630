//! Advances a leader's high watermark and wakes the requests that wait for it.

use minikafka_model::{Mono, Offset};

use crate::invariant::invariant;
use crate::replica::{Online, Role, eligible};
use crate::{Effect, ProduceDone, SeededBug};

impl Online {
    /// Advances the high watermark to the smallest log end offset among the maximal ISR and the caught-up
    /// replicas that could join it. It never decreases on a leader, and does not advance while the committed
    /// ISR is below the effective minimum.
    pub(crate) fn raise_high_watermark(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let Some(candidate) = self.high_watermark_candidate(now) else { return };
        if candidate <= self.high_watermark {
            return;
        }
        self.high_watermark = candidate;
        self.log.forget_stable_transactions(candidate);
        self.check_offset_order();
        let Role::Leader(leader) = &mut self.role else { return };
        leader.recent.drop_below(self.high_watermark);
        let enough = leader.needed(&self.context) <= leader.isr.maximal_len();
        for (ticket, waiter) in leader.waiters.below(self.high_watermark) {
            let done = if waiter.leader_epoch != leader.epoch {
                ProduceDone::LeadershipLost(waiter.written)
            } else if enough {
                ProduceDone::Committed(waiter.written)
            } else {
                ProduceDone::TooFewAfterAppend(waiter.written)
            };
            out.push(Effect::Produced { ticket, done });
        }
        leader.wake_streams(out);
        self.wake_consumers_below_high_watermark(out);
    }

    fn high_watermark_candidate(&mut self, now: Mono) -> Option<Offset> {
        let mut candidate = self.flushed_end();
        let Role::Leader(leader) = &mut self.role else { return None };
        let context = &self.context;
        if leader.below_min_isr(context) && !context.config.has(SeededBug::HighWatermarkBelowMinIsr) {
            return None;
        }
        let brokers: Vec<_> = leader.progress.keys().copied().collect();
        for broker in brokers {
            leader.refresh_caught_up(broker);
            let progress = leader.progress[&broker];
            let member = if context.config.has(SeededBug::HighWatermarkOverCommittedIsr) {
                leader.isr.committed().contains(&broker)
            } else {
                leader.isr.may_contain(broker)
            };
            // Also wait for replicas that are about to join. Otherwise no follower could catch up with a busy
            // leader that is alone in its ISR. Ineligible replicas do not count (KAFKA-15021).
            let could_join = progress.caught_up_within(now, context.config.lag_time_max)
                && eligible(&context.brokers, broker)
                && !leader.throttled.contains(&broker)
                && !progress.cannot_append
                && !context.config.has(SeededBug::HighWatermarkOverCommittedIsr);
            if member || could_join {
                candidate = candidate.min(progress.acknowledged?);
            }
        }
        Some(candidate)
    }

    /// Asserts log start <= high watermark <= log end (invariants I1 and I2) after any of them changes.
    pub(crate) fn check_offset_order(&self) {
        let (start, high_watermark, end) =
            (self.log.start_offset(), self.high_watermark, self.log.end_offset());
        invariant!(
            "I1",
            start <= high_watermark,
            "log start {start} is above the high watermark {high_watermark}"
        );
        invariant!("I2", high_watermark <= end, "high watermark {high_watermark} is above the log end {end}");
    }

    pub(crate) fn wake_consumers(&mut self, out: &mut Vec<Effect>) {
        let parked = std::mem::take(&mut self.parked_consumers);
        out.extend(parked.into_iter().map(|(_, ticket)| Effect::WakeFetch { ticket }));
    }

    pub(crate) fn wake_consumers_below_high_watermark(&mut self, out: &mut Vec<Effect>) {
        while let Some((from, ticket)) = self.parked_consumers.first().copied()
            && from < self.high_watermark
        {
            self.parked_consumers.remove(&(from, ticket));
            out.push(Effect::WakeFetch { ticket });
        }
    }
}
