//! Syncs the log for `flush.messages`.
//!
//! A leader requests the sync as an effect and keeps appending, so all writes that arrive during one sync
//! share the next. Until then it neither acknowledges nor commits them. A follower syncs in place, once per
//! fetch response, because its next fetch acknowledges its entire log.

use minikafka_model::{Mono, Offset};
use minikafka_storage::{LogError, SyncUpto};

use crate::replica::{Online, Replica, Role};
use crate::{Effect, ProduceDone};

impl Replica {
    /// Completes the writes that waited for a sync. Call it after performing [`Effect::SyncDue`].
    pub fn log_synced(&mut self, now: Mono, out: &mut Vec<Effect>) {
        self.run(out, |online, out| {
            online.log_synced(now, out);
            Ok(())
        });
    }
}

impl Online {
    /// The offset below which no record waits for a sync.
    pub(crate) fn flushed_end(&self) -> Offset {
        self.awaiting_sync.as_ref().map_or(self.log.end_offset(), |range| range.start)
    }

    /// Ensures that the records from `from` to the log end are synced before they are acknowledged.
    pub(crate) fn flush(&mut self, from: Offset, out: &mut Vec<Effect>) -> Result<(), LogError> {
        if self.group_commit && matches!(self.role, Role::Leader(_)) {
            self.awaiting_sync = Some(from.min(self.flushed_end())..self.log.end_offset());
            out.push(Effect::SyncDue(SyncUpto::End));
            return Ok(());
        }
        match self.log.sync() {
            // The append synced the directory, and the records are synced first. Only files that recovery can
            // rebuild remain.
            Err(error) if error.is_resource_exhaustion() => out.push(Effect::SyncDue(SyncUpto::End)),
            result => result?,
        }
        Ok(())
    }

    fn log_synced(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let Some(range) = self.awaiting_sync.take() else { return };
        let rest = range.start.max(self.log.recovery_point())..range.end;
        self.awaiting_sync = Some(rest).filter(|rest| !rest.is_empty());
        let flushed = self.flushed_end();
        if let Role::Leader(leader) = &mut self.role {
            for (ticket, waiter) in leader.waiters.flushed(flushed) {
                out.push(Effect::Produced { ticket, done: ProduceDone::Committed(waiter.written) });
            }
        }
        self.raise_high_watermark(now, out);
    }
}
