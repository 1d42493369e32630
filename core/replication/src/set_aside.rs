//! Lets a replica under repair use the log that it has set aside.
//!
//! Any prefix of that log is a valid follower log: the next fetch finds a divergence as it always does. A
//! compacted part is not, because the new log may hold a record whose tombstone or marker has expired there.

use bytes::Bytes;
use minikafka_model::batch::{Batch, split_batches};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use crate::effect::Effect;
use crate::fetch_response::skips_records;
use crate::replica::Replica;

/// Batches of the set-aside log that continue the new one.
#[derive(Debug)]
pub struct SetAsideBatches {
    /// Complete batches. The first one holds the new log's end offset, or follows it.
    pub records: Bytes,
    /// The log start offset of the set-aside log.
    pub log_start: Offset,
    pub high_watermark: Offset,
}

impl Replica {
    /// Reports to leaders where the committed records of the set-aside log end, and the epoch of the last one.
    pub fn report_set_aside(&mut self, end: Option<(LeaderEpoch, Offset)>) {
        if let Some(online) = self.online_mut() {
            online.state.set_aside = end;
        }
    }

    /// Whether a fetch has failed with KAFKA_STORAGE_ERROR since the last call.
    pub fn take_leader_storage_error(&mut self) -> bool {
        let follower = self.online_mut().and_then(|online| online.role.as_follower_mut());
        follower.is_some_and(|follower| std::mem::take(&mut follower.leader_storage_error))
    }

    /// Appends on a follower, and restarts its fetch. Returns whether the log grew, which it does not if
    /// compaction has removed records among the batches.
    pub fn append_set_aside(&mut self, now: WallMs, read: SetAsideBatches, out: &mut Vec<Effect>) -> bool {
        let grown = self.run(out, |role, replica, out| {
            let Some(follower) = role.as_follower_mut().filter(|_| !replica.is_read_only()) else {
                return Ok(false);
            };
            follower.drop_held(replica);
            replica.fetch_generation += 1;
            out.push(Effect::AskChanged);
            let start = replica.log.start_offset().max(read.log_start);
            if start > replica.log.end_offset() {
                replica.truncate_fully_at(start, now, out)?;
            }
            let end = replica.log.end_offset();
            let batches = split_batches(read.records).map_while(|it| it.and_then(Batch::from_leader).ok());
            let batches: Vec<_> = batches.collect();
            // A fetch has appended since the read.
            if batches.first().is_some_and(|it| it.header().base_offset < end && !replica.log.is_empty()) {
                return Ok(false);
            }
            if skips_records(end, &batches) {
                return Ok(false);
            }
            let appended = replica.log.append_fetched(&batches, read.high_watermark, now)?;
            if replica.after_append(appended, out).is_some() {
                replica.flush(out)?;
            }
            let committed = read.high_watermark.max(start).min(replica.log.end_offset());
            replica.high_watermark = replica.high_watermark.max(committed);
            out.extend(replica.log.advance_start(start.min(committed))?.map(Effect::SaveEpochs));
            Ok(replica.log.end_offset() > end)
        });
        grown == Some(true)
    }
}
