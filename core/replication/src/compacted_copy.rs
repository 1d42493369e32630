//! Decides whether a follower may continue its log with batches that the leader has compacted.
//!
//! Each replica compacts on its own schedule, so one may still have a transaction whose records and marker
//! another has long removed. A replica that copies the start from the first, and the rest from the second,
//! never gets the marker:
//!
//! ```text
//! offset       0      1       2      3
//! broker 1     a      ABORT   b      COMMIT
//! broker 2                    b      COMMIT
//! the copy     a              b      COMMIT     `a` from broker 1 now counts as committed
//! ```
//!
//! In the same way it can copy a value and miss its tombstone. The follower cannot see what a gap once held,
//! so it discards such a log at the first gap, and copies everything from the current leader.
//!
//! Two kinds of log are continued over gaps. No replica removes a marker while another is outside the ISR,
//! so neither can miss one:
//!
//! - A copy of the current leader's log. That leader had a transaction's marker when it sent the records.
//! - A log that has reached the high watermark. It has all markers that were removed before it fell behind.
//!
//! A discarded log is never needed for a clean election. Only committed records are compacted, so a gap at
//! or above its end shows that it lacks some.

use minikafka_model::batch::{Batch, Replicated};
use minikafka_model::{BrokerId, Offset, WallMs, seeded_bug};
use minikafka_storage::{CopySource, LogError};

use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Records that the log has lost committed records from its end. It may have been in sync while the other
    /// replicas removed the markers among those, so it is not continued with compacted batches.
    pub fn mark_shortened(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.has_unknown_source = true;
        }
    }
}

impl ReplicaState {
    /// Records that the log, which lacks committed records, is about to be continued from `leader`.
    pub(crate) fn continue_copy(&mut self, leader: BrokerId) -> Result<(), LogError> {
        let source = self.source_continued_from(leader);
        self.has_unknown_source = false;
        self.log.set_copy_source(source)
    }

    /// Records that the log is no unfinished copy: it has reached the leader's high watermark, or is empty.
    pub(crate) fn finish_copy(&mut self) -> Result<(), LogError> {
        self.has_unknown_source = false;
        self.log.set_copy_source(None)
    }

    /// The source of the log once it has batches of `leader` too. `None` if it is no unfinished copy.
    fn source_continued_from(&self, leader: BrokerId) -> Option<CopySource> {
        let current = CopySource::Leader { broker: leader, epoch: self.leader_epoch };
        // A transaction stays open when retention deletes its records.
        let has_open_transaction = self.log.oldest_unstable_transaction(self.log.end_offset()).is_some();
        if self.log.is_empty() && !has_open_transaction {
            return Some(current);
        }
        if self.has_unknown_source {
            return Some(CopySource::Unknown);
        }

        let CopySource::Leader { broker, epoch } = self.log.copy_source()? else {
            return Some(CopySource::Unknown);
        };
        // If a third replica has led in between, the broker may have replaced its log with a copy of that
        // one's, as after a repair.
        let has_led_throughout = self.leader_epoch == epoch || self.leader_epoch == epoch.next();
        let has_same_log = broker == leader && (has_led_throughout || !self.has_third_replica());
        seeded_bug!(self.config, CopyContinuedFromAnotherLeader => let has_same_log = true);
        Some(if has_same_log { current } else { CopySource::Unknown })
    }

    /// Distrusts a copy that was found at start-up without a source, if more than one replica may have served
    /// it. Releases before 0.8.0 store no source.
    pub(crate) fn distrust_copy_without_source(&mut self, is_being_added: bool) {
        let is_first_copy = (is_being_added || self.is_displaced) && !self.in_isr;
        if is_first_copy && self.log.copy_source().is_none() && self.has_third_replica() {
            self.has_unknown_source = true;
        }
    }

    /// Whether the partition has a replica besides this follower and its leader.
    fn has_third_replica(&self) -> bool {
        self.replicas.len() > 2
    }

    /// Whether the leader may have removed tombstones or markers that belong to the records in this log.
    pub(crate) fn may_miss_markers(&self) -> bool {
        let is_older_copy = self.is_older_copy;
        seeded_bug!(self.config, OlderCopyContinuedOverGap => let is_older_copy = false);
        is_older_copy || self.predates_assignment || self.log.copy_source() == Some(CopySource::Unknown)
    }

    /// Empties the log, so that all of it is copied from the current leader.
    pub(crate) fn start_copy_again(
        &mut self,
        leader_start: Offset,
        now: WallMs,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let old_end = self.log.end_offset();
        self.truncate_fully_at(leader_start, now, out)?;
        self.finish_copy()?;
        self.predates_assignment = false;
        self.is_older_copy = false;
        out.push(Effect::Emit(ReplicaEvent::StartedAnew {
            from: old_end,
            at: leader_start,
            after_compaction: true,
        }));
        Ok(())
    }
}

/// Whether compaction has removed records from batches that are to be appended at `end`.
pub(crate) fn skips_records<'a>(
    mut end: Offset,
    batches: impl IntoIterator<Item = &'a Batch<Replicated>>,
) -> bool {
    for batch in batches {
        let header = batch.header();
        let has_gap_before = header.base_offset > end;
        // A batch without gaps has `last_offset_delta + 1` records.
        let has_gap_inside = header.count <= header.last_offset_delta;
        end = header.next_offset();

        if has_gap_before || has_gap_inside {
            return true;
        }
    }
    false
}
