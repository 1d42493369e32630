//! Lets a replica under repair use the log that it has set aside.
//!
//! Any prefix of that log is a valid follower log: the next fetch finds a divergence as it always does. A
//! compacted part is not, because the new log may hold a record whose tombstone or marker has expired there.

use bytes::Bytes;
use minikafka_model::batch::{Batch, split_batches};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use crate::Effect;
use crate::follower::skips_records;
use crate::replica::{Replica, Role};

/// Batches of the set-aside log that continue the new one.
#[derive(Debug)]
pub struct SetAsideBatches {
    /// Complete batches. The first one holds the new log's end offset, or follows it.
    pub records: Bytes,
    /// The log start offset of the set-aside log.
    pub log_start: Offset,
    /// Its high watermark.
    pub high_watermark: Offset,
}

impl Replica {
    /// Reports to leaders where the committed records of the set-aside log end, and the epoch of the last one.
    pub fn report_set_aside(&mut self, end: Option<(LeaderEpoch, Offset)>) {
        if let Some(online) = self.online_mut() {
            online.set_aside = end;
        }
    }

    /// Whether a fetch has failed with KAFKA_STORAGE_ERROR since the last call.
    pub fn take_leader_storage_error(&mut self) -> bool {
        match self.online_mut().map(|online| &mut online.role) {
            Some(Role::Follower(follower)) => std::mem::take(&mut follower.leader_storage_error),
            _ => false,
        }
    }

    /// Appends on a follower, and restarts its fetch. Returns whether the log grew, which it does not if
    /// compaction has removed records among the batches.
    pub fn append_set_aside(&mut self, now: WallMs, read: SetAsideBatches, out: &mut Vec<Effect>) -> bool {
        let grown = self.run(out, |online, out| {
            if online.is_read_only() || !matches!(online.role, Role::Follower(_)) {
                return Ok(false);
            }
            online.drop_held();
            online.generation += 1;
            out.push(Effect::AskChanged);
            let start = online.log.start_offset().max(read.log_start);
            if start > online.log.end_offset() {
                let truncated = online.log.truncate_fully_at(start, now)?;
                online.after_cut(truncated, out);
                online.high_watermark = start;
            }
            let end = online.log.end_offset();
            let batches = split_batches(read.records).map_while(|it| it.and_then(Batch::from_leader).ok());
            let batches: Vec<_> = batches.collect();
            // A fetch has appended since the read.
            if batches.first().is_some_and(|it| it.header().base_offset < end && !online.log.is_empty()) {
                return Ok(false);
            }
            if skips_records(end, &batches) {
                return Ok(false);
            }
            let appended = online.log.append_fetched(&batches, read.high_watermark, now)?;
            online.after_append(appended, out)?;
            let committed = read.high_watermark.max(start).min(online.log.end_offset());
            online.high_watermark = online.high_watermark.max(committed);
            out.extend(online.log.advance_start(start.min(committed))?.map(Effect::SaveEpochs));
            Ok(online.log.end_offset() > end)
        });
        grown == Some(true)
    }
}
