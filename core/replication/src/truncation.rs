//! Truncates a follower's log after divergence (KIP-101, KIP-279) or OFFSET_OUT_OF_RANGE.

use minikafka_model::{ErrorCode, Now, Offset, WallMs};
use minikafka_storage::{LogError, Truncated};

use crate::follower::{Fetching, LeaderBounds, Next};
use crate::replica::{Online, Role};
use crate::{Divergence, Effect, Reason, ReplicaEvent, SeededBug, Severity};

impl Online {
    /// One round of the KIP-279 loop: truncates to the common prefix that the response indicates and fetches
    /// again. The loop terminates because each round removes the newest epoch or the part that the leader
    /// lacks.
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
            // The leader's epoch is unknown locally, so records after the next lower epoch are not the
            // leader's.
            Some(own) => own.end_offset,
            None => leaders.end_offset,
        };
        self.truncate(target.min(end), now.wall, Reason::EpochsPart, out)?;
        if (self.log.end_offset(), self.log.last_epoch()) == (end, newest) {
            // Nothing was truncated. Back off to avoid a busy loop.
            return Ok(self.back_off(now.mono));
        }
        Ok(self.restart_fetch().map_or(Next::Stop, Next::Ask))
    }

    /// Truncates the log and lowers the high watermark. Emits an event if records were removed.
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

    /// Truncates the log and the epoch history, even if no record is removed (KAFKA-10706). An offset below
    /// the log start restarts the log there.
    pub(crate) fn cut(&mut self, to: Offset, now: WallMs, out: &mut Vec<Effect>) -> Result<(), LogError> {
        let start = self.log.start_offset();
        let cut = if to < start {
            self.log.truncate_fully_at(to, now)?
        } else if self.log.truncation_loses_keys(to, self.high_watermark) {
            // An unclean election discards committed records. The values that they superseded are current
            // again, and only the leader still has them.
            self.log.truncate_fully_at(start, now)?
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
            self.restart_log_at(leader_start, now, out)?;
        }
        Ok(())
    }

    /// Empties the log and restarts it at an offset below which the leader has deleted everything.
    pub(crate) fn restart_log_at(
        &mut self,
        at: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        // The truncation needs a new file. If it fails, the committed segments can still be deleted.
        out.extend(
            self.log.advance_start(self.high_watermark.min(self.log.end_offset()))?.map(Effect::SaveEpochs),
        );
        let cut = self.log.truncate_fully_at(at, now)?;
        self.after_cut(cut, out);
        self.high_watermark = at;
        Ok(())
    }

    /// Empties a log from an earlier assignment that the leader would continue with compacted records. Markers
    /// are kept only for assigned replicas, so an open transaction in this log might never learn its outcome,
    /// and a key might miss its tombstone. A log that continues without a gap is kept, as in Kafka.
    pub(crate) fn discard_old_log(
        &mut self,
        now: WallMs,
        leader_start: Offset,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let from = self.log.end_offset();
        let cut = self.log.truncate_fully_at(leader_start, now)?;
        self.after_cut(cut, out);
        (self.high_watermark, self.predates_assignment) = (leader_start, false);
        out.push(Effect::Emit(ReplicaEvent::StartedAnew { from, at: leader_start }));
        Ok(self.restart_fetch().map_or(Next::Stop, Next::Ask))
    }

    pub(crate) fn after_cut(&mut self, cut: Truncated, out: &mut Vec<Effect>) {
        out.extend(cut.epochs.map(Effect::SaveEpochs));
        if !cut.removal.is_empty() {
            out.push(Effect::RemoveFiles(cut.removal));
        }
    }

    /// Handles the leader's log bounds after OFFSET_OUT_OF_RANGE, which is never fatal (KAFKA-7414).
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
            self.restart_log_at(bounds.log_start, now.wall, out)?;
            out.push(Effect::Emit(ReplicaEvent::StartedAnew { from: end, at: bounds.log_start }));
        } else {
            // The offset is in range, or the leader does not know the epoch. Back off, as the error may
            // repeat.
            return Ok(self.back_off(now.mono));
        }
        Ok(self.restart_fetch().map_or(Next::Stop, Next::Ask))
    }
}
