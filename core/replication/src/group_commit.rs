//! Syncs the log for `flush.messages`.
//!
//! A leader requests the sync as an effect and keeps appending, so all writes that arrive during one sync
//! share the next. It neither acknowledges nor commits a write before its sync. A follower blocks on one sync
//! per fetch response, because its next fetch acknowledges its entire log.

use minikafka_model::{Mono, Offset};
use minikafka_storage::{LogError, SyncUpto};

use crate::effect::Effect;
use crate::outcome::ProduceDone;
use crate::replica::Replica;
use crate::state::ReplicaState;

impl Replica {
    /// Enables group commit, for a runtime that calls [`Replica::log_synced`]. Without it, an append that
    /// reaches `flush.messages` syncs before it returns.
    #[must_use]
    pub fn with_group_commit(mut self) -> Replica {
        if let Some(online) = self.online_mut() {
            online.state.group_commit = true;
        }
        self
    }

    /// Completes the writes that waited for a sync. Call it after performing [`Effect::SyncDue`].
    pub fn log_synced(&mut self, now: Mono, out: &mut Vec<Effect>) {
        self.run_as_leader(out, |leader, replica, out| {
            let Some(awaited) = replica.awaiting_sync.take() else { return };

            // Records that were appended during the sync may have to wait for the next one.
            let synced_end = replica.log.recovery_point();
            let unsynced = awaited.start.max(synced_end)..awaited.end;
            if !unsynced.is_empty() {
                replica.awaiting_sync = Some(unsynced);
            }

            // An `acks=1` write waits only for the sync. An `acks=all` write waits for the high watermark.
            for (ticket, written) in leader.purgatory.take_synced(replica.flushed_end()) {
                out.push(Effect::Produced { ticket, done: ProduceDone::Committed(written) });
            }
            leader.maybe_increment_high_watermark(replica, now, out);
            leader.handle_stragglers(replica, now, out);
        });
    }
}

impl ReplicaState {
    /// The offset below which no record waits for a sync.
    pub(crate) fn flushed_end(&self) -> Offset {
        self.awaiting_sync.as_ref().map_or(self.log.end_offset(), |range| range.start)
    }

    /// Ensures that the records from `from` to the log end are synced before they are acknowledged.
    pub(crate) fn flush_as_leader(&mut self, from: Offset, out: &mut Vec<Effect>) -> Result<(), LogError> {
        if !self.group_commit {
            return self.flush(out);
        }

        // Earlier records may still be waiting for their sync.
        let first_unsynced = from.min(self.flushed_end());
        self.awaiting_sync = Some(first_unsynced..self.log.end_offset());
        out.push(Effect::SyncDue(SyncUpto::End));
        Ok(())
    }

    /// Syncs the log before it returns.
    pub(crate) fn flush(&mut self, out: &mut Vec<Effect>) -> Result<(), LogError> {
        match self.log.sync() {
            // A lack of space or file descriptors does not endanger the records: they are synced first, and
            // the append has synced the directory. Only files that recovery can rebuild are left for a retry.
            Err(error) if error.is_resource_exhaustion() => out.push(Effect::SyncDue(SyncUpto::End)),
            result => result?,
        }
        Ok(())
    }
}
