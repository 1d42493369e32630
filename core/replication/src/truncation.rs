//! Truncates a follower's log after a divergence (KIP-101, KIP-279) or OFFSET_OUT_OF_RANGE.
//!
//! After an election, a follower may have records that the new leader never got. The leader sees that from the
//! epoch in the follower's fetch, and responds with the offset at which that epoch ends in its own log. The
//! follower removes its records from there on.

use minikafka_model::{ErrorCode, Now, Offset, WallMs, seeded_bug};
use minikafka_storage::{Cut, LogError, Truncated};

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
    /// Records that the log's present records may come from a backup or another directory. The high watermark
    /// does not tell whether those were committed, so a truncation keeps them for the operator. Otherwise:
    ///
    /// 1. All brokers lose their disks, and start empty.
    /// 2. The operator restores 100 records on the leader, and the partition goes on with those.
    /// 3. The operator restores 200 on a follower, whose high watermark is 100 at most. It truncates the only
    ///    copy of 100 committed records as if they were the tail of a failover, which expires.
    pub fn mark_records_restored(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.restored_end = online.state.log.end_offset();
        }
    }

    /// Whether some of the restored records are not known to be committed yet.
    pub fn has_restored_tail(&self) -> bool {
        self.state().is_some_and(|state| state.high_watermark < state.restored_end)
    }

    /// Applies the leader's log bounds, which [`Next::RequestBounds`] requested after OFFSET_OUT_OF_RANGE.
    /// `generation` is the fetch generation of that request. Returns the fetcher's next step.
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
    /// `leader_end` is the leader's largest epoch that is not above the follower's last, and its end offset.
    /// One round may not be enough (KIP-279), because each log can have epochs that the other never saw:
    ///
    /// ```text
    /// offset      0      1      2      3
    /// leader      a/1    x/3    y/5
    /// follower    a/1    b/2    c/2    d/4
    /// ```
    ///
    /// 1. The follower sends epoch 4, and learns that epoch 3 ends at 2. It has no epoch 3, so it removes
    ///    `d`. Stopping at offset 2 would keep `b` where the leader has `x`, forever.
    /// 2. It sends epoch 2, and learns that epoch 1 ends at 1. It removes `b` and `c`.
    ///
    /// Each round removes an epoch or reaches a common one, so the rounds end.
    pub(crate) fn truncate_to_common_prefix(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        leader_end: Divergence,
        out: &mut Vec<Effect>,
    ) -> Result<Next, LogError> {
        let log_end = replica.log.end_offset();
        let last_epoch = replica.log.last_epoch();

        let target = match replica.end_offset_for_epoch(leader_end.epoch) {
            // Both logs have this epoch. They agree as far as the shorter one has it.
            Some(own) if own.epoch == leader_end.epoch => own.end_offset.min(leader_end.end_offset),
            // This log lacks the epoch, so nothing after its next lower epoch is the leader's.
            Some(own) => own.end_offset,
            // This log has no epochs, or only older ones.
            None => leader_end.end_offset,
        };
        replica.truncate(target.min(log_end), now.wall, Reason::EpochsPart, out)?;

        let is_unchanged = replica.log.end_offset() == log_end && replica.log.last_epoch() == last_epoch;
        if is_unchanged {
            // The same fetch would get the same response. Back off to avoid a busy loop.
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

        let leader = match bounds {
            Ok(bounds) => bounds,
            Err(code) => {
                let event =
                    ReplicaEvent::fetch_error(code, Reason::BoundsNotTold, self.leader, replica.leader_epoch);
                out.push(Effect::Emit(event));
                return Ok(self.back_off(replica, now.mono));
            }
        };

        if let Some(epoch) = replica.log.last_epoch()
            && epoch > replica.leader_epoch
        {
            // A batch's CRC does not cover its leader epoch, so a corrupt epoch passes that check.
            let reason = format!("the log ends in leader epoch {epoch}, which the partition has not reached");
            replica.mark_damaged(None, reason, Severity::ReadOnly, out);
            return Ok(Next::Stop);
        }

        let log_end = replica.log.end_offset();
        if log_end > leader.log_end {
            replica.truncate(leader.log_end, now.wall, Reason::LeaderEndsEarlier, out)?;
        } else if log_end < leader.log_start {
            replica.restart_log_at(leader.log_start, now.wall, out)?;
            out.push(Effect::Emit(ReplicaEvent::StartedAnew {
                from: log_end,
                at: leader.log_start,
                after_compaction: false,
            }));
        } else {
            // The offset is in range, or the leader does not know the epoch. The error may repeat.
            return Ok(self.back_off(replica, now.mono));
        }
        Ok(self.fetch_again(replica))
    }
}

impl ReplicaState {
    /// Truncates the log, and emits an event if records were removed. The high watermark is lowered if it
    /// lies beyond the new end, which only an unclean election causes.
    fn truncate(
        &mut self,
        to: Offset,
        now: WallMs,
        reason: Reason,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let old_end = self.log.end_offset();
        let high_watermark = self.high_watermark;
        let restored = self.removes_restored_records(to);
        let unclean = self.has_unclean_leader || (!restored && self.removes_released_records(to));
        let diverging_epoch = self.log.epochs().epoch_at(to);
        self.truncate_log(to, now, out)?;

        let new_end = self.log.end_offset();
        invariant!("I9", new_end <= old_end, "a truncation moved the log end from {old_end} to {new_end}");
        self.high_watermark = high_watermark.min(new_end);

        if new_end < old_end {
            out.push(Effect::Emit(ReplicaEvent::Truncation {
                reason,
                from: old_end,
                to: new_end,
                diverges_at: to,
                diverging_epoch,
                high_watermark,
                below_high_watermark: new_end < high_watermark,
                unclean,
                restored,
                leader_epoch: self.leader_epoch,
            }));
        }
        Ok(())
    }

    /// Truncates the log and the epoch history, even if no record is removed (KAFKA-10706). An offset below
    /// the log start restarts the log there.
    ///
    /// The removed records are kept in `*.torn` files. This may be their last copy: the leader may have won an
    /// unclean election, or the operator may have accepted a loss on the wrong replica.
    pub(crate) fn truncate_log(
        &mut self,
        to: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let log_start = self.log.start_offset();
        let high_watermark = self.high_watermark;
        let restart_at = if to < log_start {
            Some(to)
        } else if self.log.truncation_loses_keys(to, high_watermark) {
            // An unclean election discards committed records, so the values that they superseded are
            // current again. Compaction may have removed those here, so the whole log is fetched again.
            Some(log_start)
        } else {
            None
        };

        let may_be_committed =
            self.has_unclean_leader || self.removes_released_records(to) || self.removes_restored_records(to);
        let truncated = self.log.cut(Cut { to, restart_at, high_watermark, may_be_committed }, now)?;
        self.restored_end = self.restored_end.min(self.log.end_offset());
        schedule_cleanup(truncated, out);
        Ok(())
    }

    /// A crash leaves no trace of where the log ended. But a replica that has been in sync since a release had
    /// dropped all that the release gave up, so any such record has been copied in since.
    fn removes_restored_records(&self, to: Offset) -> bool {
        let has_rejoined = self.release.as_ref().is_some_and(|it| !it.not_rejoined.contains(&self.broker_id));
        to.max(self.log.start_offset()) < self.restored_end
            || (has_rejoined && self.removes_released_records(to))
    }

    /// Whether the records from `to` on were written before the partition was last released.
    fn removes_released_records(&self, to: Offset) -> bool {
        let Some(release) = &self.release else { return false };
        let first_removed = to.max(self.log.start_offset());
        first_removed < self.log.end_offset()
            && self.log.epochs().epoch_at(first_removed).is_some_and(|epoch| epoch < release.leader_epoch)
    }

    /// Empties a log that ends where the leader's starts and has an uncommitted tail from an earlier epoch.
    /// The leader has deleted those offsets, so it cannot tell whether the tail diverged. If the tail were
    /// kept, a crash could lower the log start and expose it.
    pub(crate) fn drop_unverifiable_tail(
        &mut self,
        leader_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let ends_at_leader_start = self.log.end_offset() == leader_start;
        let has_uncommitted_tail = self.high_watermark < self.log.end_offset();
        let ends_in_earlier_epoch = self.log.last_epoch().is_none_or(|epoch| epoch < self.leader_epoch);

        if ends_at_leader_start && has_uncommitted_tail && ends_in_earlier_epoch {
            self.restart_log_at(leader_start, now, out)?;
        }
        Ok(())
    }

    /// Empties the log and restarts it at an offset below which the leader has deleted everything. Nothing is
    /// kept, because retention or DeleteRecords has asked every replica to delete those offsets.
    pub(crate) fn restart_log_at(
        &mut self,
        new_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        // The truncation needs a new file, so it can fail on a full disk. The log start is advanced first,
        // which lets retention delete the committed segments even then.
        let committed = self.high_watermark.min(self.log.end_offset());
        if let Some(epochs) = self.log.advance_start(committed)? {
            out.push(Effect::SaveEpochs(epochs));
        }

        self.truncate_fully_at(new_start, now, out)
    }

    /// Removes every record. The log start, the high watermark and the log end are then all
    /// `new_start`.
    pub(crate) fn truncate_fully_at(
        &mut self,
        new_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let truncated = self.log.truncate_fully_at(new_start, now)?;
        schedule_cleanup(truncated, out);
        self.high_watermark = new_start;
        self.restored_end = Offset::ZERO;
        Ok(())
    }
}

/// Leaves the rest of a truncation to the runtime: saving the epoch history, and deleting the removed files.
fn schedule_cleanup(truncated: Truncated, out: &mut Vec<Effect>) {
    if let Some(epochs) = truncated.epochs {
        out.push(Effect::SaveEpochs(epochs));
    }
    if !truncated.removal.is_empty() {
        out.push(Effect::RemoveFiles(truncated.removal));
    }
}
