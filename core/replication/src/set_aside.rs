//! Lets a replica under repair reuse the intact records of its damaged log.
//!
//! A repair moves the damaged log aside, and fills a new log from the leader. Intact batches of the
//! *set-aside* log can be appended to the new one too, instead of being fetched.
//!
//! That is safe because any prefix of the old log is a valid follower log: if it diverges from the leader's,
//! the next fetch detects that as usual. The exception is a compacted part of the old log. Compaction may
//! have removed a tombstone or transaction marker there that belongs to a record already in the new log, so
//! that record would never be deleted or resolved.

use bytes::Bytes;
use minikafka_model::batch::{Batch, split_batches};
use minikafka_model::{LeaderEpoch, Offset, WallMs};
use minikafka_storage::LogError;

use crate::compacted_copy::skips_records;
use crate::effect::Effect;
use crate::replica::Replica;
use crate::state::ReplicaState;

/// Batches of the set-aside log that continue the new one.
#[derive(Debug)]
pub struct SetAsideBatches {
    /// Complete batches. The first one holds the new log's end offset, or follows it.
    pub records: Bytes,
    /// The log start offset of the set-aside log.
    pub log_start: Offset,
    /// The high watermark of the set-aside log.
    pub high_watermark: Offset,
}

impl Replica {
    /// Sets what this replica's fetches tell the leader about the set-aside log: the epoch of its last
    /// committed record, and the offset at which its committed records end.
    pub fn report_set_aside(&mut self, end: Option<(LeaderEpoch, Offset)>) {
        if let Some(online) = self.online_mut() {
            online.state.set_aside = end;
        }
    }

    /// Whether a fetch has failed with KAFKA_STORAGE_ERROR since the last call.
    pub fn take_leader_storage_error(&mut self) -> bool {
        let Some(online) = self.online_mut() else { return false };
        let Some(follower) = online.role.as_follower_mut() else { return false };
        std::mem::take(&mut follower.leader_storage_error)
    }

    /// Appends batches of the set-aside log to a follower's new log, and restarts its fetch. Returns whether
    /// the log grew. Nothing is appended if compaction has removed records among the batches.
    pub fn append_set_aside(&mut self, now: WallMs, read: SetAsideBatches, out: &mut Vec<Effect>) -> bool {
        let grown = self.run(out, |role, replica, out| {
            let Some(follower) = role.as_follower_mut() else { return Ok(false) };
            if replica.is_read_only() {
                return Ok(false);
            }

            // Batches that were fetched for the present log end will not fit after the append.
            follower.drop_held(replica);
            replica.fetch_generation += 1;
            out.push(Effect::FetchStateChanged);

            // The batches stand in for those that the leader cannot read, so the log remains a copy of its.
            if let Some(leader) = follower.leader {
                replica.continue_copy(leader)?;
            }
            replica.append_set_aside(now, read, out)
        });
        grown == Some(true)
    }
}

impl ReplicaState {
    /// Appends the batches up to the first invalid one, and adopts the high watermark and the log start of
    /// the set-aside log as far as this log reaches. Returns whether any batch was appended.
    fn append_set_aside(
        &mut self,
        now: WallMs,
        read: SetAsideBatches,
        out: &mut Vec<Effect>,
    ) -> Result<bool, LogError> {
        let log_start = self.log.start_offset().max(read.log_start);
        if log_start > self.log.end_offset() {
            self.truncate_fully_at(log_start, now, out)?;
        }

        let old_end = self.log.end_offset();
        let batches: Vec<_> =
            split_batches(read.records).map_while(|bytes| bytes.and_then(Batch::from_leader).ok()).collect();
        // The batches overlap the log if a fetch has appended since they were read.
        let overlaps_log =
            batches.first().is_some_and(|first| first.header().base_offset < old_end && !self.log.is_empty());
        if overlaps_log || skips_records(old_end, &batches) {
            return Ok(false);
        }

        let appended = self.log.append_fetched(&batches, read.high_watermark, now)?;
        let first_unsynced = self.after_append(appended, out);
        if first_unsynced.is_some() {
            self.flush(out)?;
        }

        let committed = read.high_watermark.max(log_start).min(self.log.end_offset());
        self.high_watermark = self.high_watermark.max(committed);
        if let Some(epochs) = self.log.advance_start(log_start.min(committed))? {
            out.push(Effect::SaveEpochs(epochs));
        }
        Ok(self.log.end_offset() > old_end)
    }
}
