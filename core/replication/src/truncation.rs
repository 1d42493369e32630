//! Where a follower cuts its log: divergence (Kafka semantics 4.5) and out of range (5.5).

use minikafka_model::{ErrorCode, Now, Offset, WallMs};
use minikafka_storage::{LogError, Truncated};

use crate::follower::{Fetching, LeaderBounds, Next};
use crate::replica::{Online, Role};
use crate::{Divergence, Effect, Reason, ReplicaEvent, SeededBug, Severity};

impl Online {
    /// One round of the KIP-279 loop: cut at the end of what is surely common as far as this answer shows, then ask again. Each
    /// round takes away the newest epoch or the part of it that the leader does not have, so the rounds end.
    pub(crate) fn truncate_to_common(
        &mut self,
        now: Now,
        leaders: Divergence,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let (end, newest) = (self.log.end_offset(), self.log.last_epoch());
        let own = self.log_end_offset_for(leaders.epoch);
        let target = match own {
            Some(own) if own.epoch == leaders.epoch => leaders.end_offset.min(own.end_offset),
            // The leader's epoch is unknown here: what came after the epoch below it cannot be the leader's.
            Some(own) => own.end_offset,
            None => leaders.end_offset,
        };
        self.truncate(target.min(end), now.wall, Reason::EpochsPart, out)?;
        if (self.log.end_offset(), self.log.last_epoch()) == (end, newest) {
            // Nothing was left to cut: not a round of the loop, so it must not become a busy one.
            return Ok(self.back_off(now.mono));
        }
        Ok(self.ask_anew().map_or(Next::Stop, Next::Ask))
    }

    /// Cuts the log and takes the high watermark along, with an event if records went.
    fn truncate(
        &mut self,
        to: Offset,
        now: WallMs,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let (from, high_watermark) = (self.log.end_offset(), self.high_watermark);
        self.cut(to, now, out)?;
        let end = self.log.end_offset();
        self.high_watermark = high_watermark.min(end);
        if end < from {
            out.push(Effect::Emit(ReplicaEvent::Truncation {
                reason,
                from,
                to: end,
                high_watermark,
                below_high_watermark: end < high_watermark,
                leader_epoch: self.leader_epoch(),
            }));
        }
        Ok(())
    }

    /// Cuts the log, the epoch history with it, also where no record goes (KAFKA-10706). Below its start it begins anew.
    pub(crate) fn cut(&mut self, to: Offset, now: WallMs, out: &mut Vec<Effect>) -> Result<(), LogError> {
        let cut = if to < self.log.start_offset() {
            self.log.truncate_fully_at(to, now)?
        } else {
            self.log.truncate_to(to, now)?
        };
        self.after_cut(cut, out);
        Ok(())
    }

    /// Empties a log that ends where the leader's starts and has an uncommitted tail from an earlier epoch.
    /// The leader cannot tell whether that tail diverged, and a crash could lower the log start and expose it.
    pub(crate) fn drop_unverifiable(
        &mut self,
        leader_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        if self.log.end_offset() == leader_start
            && self.high_watermark < leader_start
            && self.log.last_epoch() < Some(self.leader_epoch())
        {
            let cut = self.log.truncate_fully_at(leader_start, now)?;
            self.after_cut(cut, out);
            self.high_watermark = leader_start;
        }
        Ok(())
    }

    fn after_cut(&mut self, cut: Truncated, out: &mut Vec<Effect>) {
        out.extend(cut.epochs.map(Effect::SaveEpochs));
        if !cut.removal.is_empty() {
            out.push(Effect::RemoveFiles(cut.removal));
        }
    }

    /// The leader's bounds, after it said OFFSET_OUT_OF_RANGE. Never fatal (KAFKA-7414).
    pub(crate) fn leader_bounds(
        &mut self,
        now: Now,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let Role::Follower(follower) = &self.role else { return Ok(Next::Ignore) };
        let current = generation == self.generation || self.context.config.has(SeededBug::StaleAnswerApplied);
        if !current || !matches!(follower.state, Fetching::AskingBounds) {
            return Ok(Next::Ignore);
        }
        let bounds = match bounds {
            Ok(bounds) => bounds,
            Err(code) => {
                let (leader, leader_epoch) = (follower.leader, follower.epoch);
                let reason = Reason::BoundsNotTold;
                out.push(Effect::Emit(ReplicaEvent::fetch_error(code, reason, leader, leader_epoch)));
                return Ok(self.back_off(now.mono));
            }
        };
        if let Some(epoch) = self.log.last_epoch().filter(|epoch| *epoch > self.leader_epoch()) {
            // The epoch of a batch is outside its CRC.
            let reason = format!("the log ends in leader epoch {epoch}, which the partition has not reached");
            self.mark_damaged(reason, Severity::ReadOnly, out);
            return Ok(Next::Stop);
        }
        let end = self.log.end_offset();
        if bounds.log_end < end {
            self.truncate(bounds.log_end, now.wall, Reason::LeaderEndsEarlier, out)?;
        } else if bounds.log_start > end {
            let cut = self.log.truncate_fully_at(bounds.log_start, now.wall)?;
            self.after_cut(cut, out);
            self.high_watermark = bounds.log_start;
            out.push(Effect::Emit(ReplicaEvent::StartedAnew { from: end, at: bounds.log_start }));
        } else {
            // In range after all, or the epoch is unknown to the leader: paced, as the same answer may come again.
            return Ok(self.back_off(now.mono));
        }
        Ok(self.ask_anew().map_or(Next::Stop, Next::Ask))
    }
}
