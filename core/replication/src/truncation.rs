//! Truncates a follower's log after a divergence (KIP-101, KIP-279) or OFFSET_OUT_OF_RANGE.

use minikafka_model::{ErrorCode, Now, Offset, WallMs, seeded_bug};
use minikafka_storage::{Log, LogError, Truncated};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::follower::{Follower, LeaderBounds, Next, Phase};
use crate::invariant::invariant;
use crate::outcome::Divergence;
use crate::reason::Reason;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Applies the leader's log bounds, requested by [`Next::AskBounds`].
    pub fn leader_bounds(
        &mut self,
        now: Now,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
        out: &mut Vec<Effect>,
    ) -> Next {
        self.run_as_follower(now.mono, out, |follower, replica, out| {
            follower.handle_out_of_range(replica, now, generation, bounds, out)
        })
    }
}

impl Follower {
    /// Removes the records that the leader does not have, and fetches again.
    ///
    /// `leaders` is the leader's largest epoch that is not above the follower's last one, and its end offset.
    /// One round may not be enough (KIP-279), because each log can have epochs that the other never saw:
    ///
    /// ```text
    /// offset      0      1      2      3
    /// leader      a/1    x/3    y/5
    /// follower    a/1    b/2    c/2    d/4
    /// ```
    ///
    /// 1. The follower sends epoch 4, and learns that epoch 3 ends at 2. It has no epoch 3, so it removes `d`.
    ///    Stopping at offset 2 would keep `b` where the leader has `x`, forever.
    /// 2. It sends epoch 2, and learns that epoch 1 ends at 1. It removes `b` and `c`.
    ///
    /// Each round removes an epoch or reaches a common one, so the rounds end.
    pub(crate) fn truncate_to_common_prefix(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        leaders: Divergence,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let log_end = replica.log.end_offset();
        let last_epoch = replica.log.last_epoch();
        let target = match replica.end_offset_for_epoch(leaders.epoch) {
            // Both logs have this epoch. They agree as far as the shorter one has it.
            Some(own) if own.epoch == leaders.epoch => own.end_offset.min(leaders.end_offset),
            // This log lacks the epoch, so nothing after its next lower epoch is the leader's.
            Some(own) => own.end_offset,
            None => leaders.end_offset,
        };
        replica.truncate(target.min(log_end), now.wall, Reason::EpochsPart, out)?;
        if (replica.log.end_offset(), replica.log.last_epoch()) == (log_end, last_epoch) {
            // Nothing was truncated. Back off to avoid a busy loop.
            return Ok(self.back_off(replica, now.mono));
        }
        Ok(self.fetch_again(replica))
    }

    /// Moves the log end into the leader's range. OFFSET_OUT_OF_RANGE is never fatal (KAFKA-7414): retention
    /// may have overtaken this follower, or an unclean election has chosen a leader with a shorter log.
    fn handle_out_of_range(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let is_current = generation == replica.fetch_generation;
        seeded_bug!(replica.config, StaleAnswerApplied => let is_current = true);
        if !is_current || !matches!(self.phase, Phase::ListingOffsets) {
            return Ok(Next::Ignore);
        }
        let leaders = match bounds {
            Ok(bounds) => bounds,
            Err(code) => {
                let event =
                    ReplicaEvent::fetch_error(code, Reason::BoundsNotTold, self.leader, replica.leader_epoch);
                out.push(Effect::Emit(event));
                return Ok(self.back_off(replica, now.mono));
            }
        };
        if let Some(epoch) = replica.log.last_epoch().filter(|epoch| *epoch > replica.leader_epoch) {
            // The epoch of a batch is outside its CRC.
            let reason = format!("the log ends in leader epoch {epoch}, which the partition has not reached");
            replica.mark_damaged(None, reason, Severity::ReadOnly, out);
            return Ok(Next::Stop);
        }
        let log_end = replica.log.end_offset();
        if log_end > leaders.log_end {
            replica.truncate(leaders.log_end, now.wall, Reason::LeaderEndsEarlier, out)?;
        } else if log_end < leaders.log_start {
            replica.restart_log_at(leaders.log_start, now.wall, out)?;
            out.push(Effect::Emit(ReplicaEvent::StartedAnew { from: log_end, at: leaders.log_start }));
        } else {
            // The offset is in range, or the leader does not know the epoch. The error may repeat.
            return Ok(self.back_off(replica, now.mono));
        }
        Ok(self.fetch_again(replica))
    }
}

impl ReplicaState {
    /// Truncates the log and lowers the high watermark, which only an unclean election makes necessary.
    fn truncate(
        &mut self,
        to: Offset,
        now: WallMs,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let old_end = self.log.end_offset();
        let high_watermark = self.high_watermark;
        self.truncate_log(to, now, out)?;
        let new_end = self.log.end_offset();
        invariant!("I9", new_end <= old_end, "a truncation moved the log end from {old_end} to {new_end}");
        self.high_watermark = high_watermark.min(new_end);
        if new_end < old_end {
            out.push(Effect::Emit(ReplicaEvent::Truncation {
                reason,
                from: old_end,
                to: new_end,
                high_watermark,
                below_high_watermark: new_end < high_watermark,
                leader_epoch: self.leader_epoch,
            }));
        }
        Ok(())
    }

    /// Truncates the log and the epoch history, even if no record is removed (KAFKA-10706). An offset below
    /// the log start restarts the log there.
    pub(crate) fn truncate_log(
        &mut self,
        to: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let log_start = self.log.start_offset();
        let high_watermark = self.high_watermark;
        let truncate = |log: &mut Log| {
            if to < log_start {
                log.truncate_fully_at(to, now)
            } else if log.truncation_loses_keys(to, high_watermark) {
                // An unclean election discards committed records. The values that they superseded are current
                // again, and only the leader still has them.
                log.truncate_fully_at(log_start, now)
            } else {
                log.truncate_to(to, now)
            }
        };

        // The operator may have accepted the loss on the wrong replica, and this one has the last copy.
        let cuts_committed = to.max(log_start) < high_watermark;
        let truncated =
            if cuts_committed { self.log.keep_truncated(to, truncate)? } else { truncate(&mut self.log)? };
        schedule_cleanup(truncated, out);
        Ok(())
    }

    /// Empties a log that ends where the leader's starts and has an uncommitted tail from an earlier epoch.
    /// The leader cannot tell whether that tail diverged, and a crash could lower the log start and expose it.
    pub(crate) fn drop_unverifiable_tail(
        &mut self,
        leader_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        if self.log.end_offset() == leader_start
            && self.high_watermark < leader_start
            && self.log.last_epoch() < Some(self.leader_epoch)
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
        let committed = self.high_watermark.min(self.log.end_offset());
        out.extend(self.log.advance_start(committed)?.map(Effect::SaveEpochs));
        self.truncate_fully_at(at, now, out)
    }

    /// Empties an older copy, or a log from an earlier assignment, that the leader would continue with
    /// compacted records. Markers are kept only until the assigned replicas have them, so an open transaction in
    /// this log might never learn its outcome, and a key might miss its tombstone. A log that continues without
    /// a gap is kept, as in Kafka.
    pub(crate) fn discard_old_log(
        &mut self,
        leader_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let old_end = self.log.end_offset();
        self.truncate_fully_at(leader_start, now, out)?;
        self.predates_assignment = false;
        self.is_older_copy = false;
        out.push(Effect::Emit(ReplicaEvent::StartedAnew { from: old_end, at: leader_start }));
        Ok(())
    }

    pub(crate) fn truncate_fully_at(
        &mut self,
        at: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        schedule_cleanup(self.log.truncate_fully_at(at, now)?, out);
        self.high_watermark = at;
        Ok(())
    }
}

fn schedule_cleanup(truncated: Truncated, out: &mut Vec<Effect>) {
    out.extend(truncated.epochs.map(Effect::SaveEpochs));
    if !truncated.removal.is_empty() {
        out.push(Effect::RemoveFiles(truncated.removal));
    }
}
