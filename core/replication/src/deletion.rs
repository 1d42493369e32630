//! DeleteRecords: a leader's log begins later (Kafka semantics 10). Its followers hear of it with their next fetch and follow.

use minikafka_model::Offset;

use crate::replica::{Replica, Role};
use crate::{Effect, NotServed};

/// What became of a wish to delete records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// The log begins here or later. It is done once [`Replica::low_watermark`] is there.
    Begun(Offset),
    /// Above the high watermark: OFFSET_OUT_OF_RANGE (1).
    OutOfRange,
    /// The topic's `cleanup.policy` is to keep the last value of each key: POLICY_VIOLATION (44).
    Compacted,
    /// Not served.
    Refused(NotServed),
}

impl Replica {
    /// Deletes what lies below an offset, at most the high watermark; none: all that is committed.
    pub fn delete_records(&mut self, below: Option<Offset>, out: &mut Vec<Effect>) -> Deletion {
        self.run(out, |online, out| {
            if online.is_read_only() {
                return Ok(Deletion::Refused(NotServed::Offline));
            }
            let Role::Leader(leader) = &mut online.role else {
                return Ok(Deletion::Refused(NotServed::NotLeader));
            };
            if !online.log.config().delete {
                return Ok(Deletion::Compacted);
            }
            let below = below.unwrap_or(online.high_watermark);
            if below < Offset::ZERO || below > online.high_watermark {
                return Ok(Deletion::OutOfRange);
            }
            out.extend(online.log.advance_start(below)?.map(Effect::SaveEpochs));
            leader.wake_streams(out);
            Ok(Deletion::Begun(below))
        })
        .unwrap_or(Deletion::Refused(NotServed::Offline))
    }

    /// The lowest log start of the leader and its living followers; none where this replica does not lead, or while one of them has not
    /// told its own.
    pub fn low_watermark(&self) -> Option<Offset> {
        let online = self.online()?;
        let Role::Leader(leader) = &online.role else { return None };
        let lives = |id| online.context.brokers.get(id).is_some_and(|broker| broker.eligible);
        leader
            .progress
            .iter()
            .filter(|(id, _)| lives(*id))
            .try_fold(online.log.start_offset(), |low, (_, progress)| Some(low.min(progress.log_start?)))
    }
}
