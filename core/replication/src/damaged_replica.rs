//! What a replica may still do once its log is known to be damaged.
//!
//! A damaged replica keeps serving the records that are intact, because it may be the last replica that can
//! be elected. `damage.rs` lists the kinds of damage.
//!
//! This file also tracks two weaker doubts about a log whose files are intact. Both end when the replica is
//! back in the ISR with a writable log:
//!
//! - An *older copy* may be an earlier state of the replica, such as a restored backup.
//! - A *superseded* log has had a newer version in another data directory of its broker.

use minikafka_model::seeded_bug;
use minikafka_storage::{Log, Reach};

use crate::damage::{ReplicaDamage, Severity};
use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::ProduceDone;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Records damage and reports it with [`Effect::LogFailed`], unless damage at least as severe is known.
    pub fn mark_damaged(&mut self, reason: String, severity: Severity, out: &mut Vec<Effect>) {
        self.run(out, |role, replica, out| {
            replica.mark_damaged(role.as_leader_mut(), reason, severity, out);
            Ok(())
        });
    }

    /// The known damage, if any.
    pub fn damage(&self) -> Option<&ReplicaDamage> {
        self.state()?.damage.as_ref()
    }

    /// Whether committed records may be missing, so that the end of this log is not that of the partition.
    pub fn has_lost_tail(&self) -> bool {
        self.state().is_some_and(ReplicaState::has_lost_tail)
    }

    /// Records that the log may be an older copy. Until the replica is in sync, it serves no consumer as a
    /// follower. It also discards its log if the leader has compacted the records that follow it, because
    /// tombstones that this log needs may be gone.
    pub fn mark_older_copy(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.is_older_copy = true;
        }
    }

    /// Whether [`Replica::mark_older_copy`] still applies.
    pub fn is_older_copy(&self) -> bool {
        self.state().is_some_and(|replica| replica.is_older_copy)
    }

    /// Records that the log has had a newer version in another directory. If an unclean election chooses the
    /// replica before it is in sync, it is marked as [`Severity::Superseded`], with `reason` as the
    /// explanation.
    pub fn mark_superseded(&mut self, reason: String) {
        if let Some(online) = self.online_mut() {
            online.state.superseded = Some(reason);
        }
    }

    /// Whether [`Replica::mark_superseded`] still applies.
    pub fn is_superseded(&self) -> bool {
        self.state().is_some_and(|replica| replica.superseded.is_some())
    }

    /// Whether this replica leads, and its log is writable or is expected to become so. A leader that is only
    /// waiting for its followers to report their log ends becomes writable, unless one of them has a more
    /// complete log and takes over.
    pub fn expects_writes(&self) -> bool {
        let Some((_, replica)) = self.as_leader() else { return false };
        seeded_bug!(replica.config, NotCoordinatorWhileAwaitingFollowers => return !replica.is_read_only());
        !replica.is_read_only() || replica.awaits_followers()
    }

    /// Clears the damage and returns true if retention or DeleteRecords has deleted the unreadable batch.
    pub fn clear_deleted_damage(&mut self, out: &mut Vec<Effect>) -> bool {
        let cleared = self.run(out, |_, replica, _| {
            let log_start = replica.log.start_offset();
            let Some(damage) = &replica.damage else { return Ok(false) };
            let Severity::Unreadable(damaged_at) = damage.severity else { return Ok(false) };
            if damaged_at >= log_start {
                return Ok(false);
            }

            // Damage that begins below the log start can extend beyond it.
            let is_first_batch_intact = replica.log.reader().verify(log_start, 1).is_ok();
            if is_first_batch_intact {
                replica.damage = None;
            }
            Ok(is_first_batch_intact)
        });

        let is_cleared = cleared.unwrap_or(false);
        if is_cleared {
            // The damage may have kept the replica from fetching.
            out.push(Effect::FetchStateChanged);
        }
        is_cleared
    }

    /// Accepts the log end as it is, although records may be missing, and clears the damage. A leader then
    /// starts to accept writes. Does nothing unless the files are intact.
    pub fn accept_log_end(&mut self, out: &mut Vec<Effect>) {
        self.run(out, |role, replica, out| {
            let has_intact_files =
                replica.awaits_followers() || replica.severity() == Some(Severity::Restored);
            if !has_intact_files {
                return Ok(());
            }

            replica.damage = None;
            replica.clear_doubts_if_in_sync();

            if let Some(leader) = role.as_leader() {
                // A leader accepts writes once the start of its epoch is on disk. `write_epochs` builds its
                // own checkpoint, so the one that `assign_epoch` returns is not needed.
                let _ = replica.log.assign_epoch(replica.leader_epoch, leader.epoch_start);
                out.push(replica.write_epochs());
            }
            out.push(Effect::FetchStateChanged);
            Ok(())
        });
    }

    /// The log, unless the replica is offline or its files must not be changed.
    pub fn writable_log(&self) -> Option<&Log> {
        self.state().filter(|replica| !replica.is_read_only()).map(|replica| &replica.log)
    }
}

impl ReplicaState {
    /// Clears `is_older_copy`, `superseded` and `is_displaced` once the replica is in sync.
    ///
    /// A read-only replica keeps them even while it is in the ISR. It stays a member only until another
    /// replica can take over, so its membership proves nothing about its log.
    pub(crate) fn clear_doubts_if_in_sync(&mut self) {
        let is_in_sync = self.in_isr && !self.is_read_only();
        seeded_bug!(self.config, OlderCopyTrustedInIsr => let is_in_sync = self.in_isr);
        if is_in_sync {
            self.is_older_copy = false;
            self.superseded = None;
            self.is_displaced = false;
        }
    }

    /// Called when this replica leads after an unclean election, or while it is displaced. Marks a superseded log as
    /// damaged, so that the leader compares it with its followers' logs before it takes writes. The controller elects
    /// the first live replica, even if another live replica has an up-to-date log.
    pub(crate) fn distrust_if_superseded(&mut self, out: &mut Vec<Effect>) {
        if !self.is_read_only()
            && let Some(reason) = self.superseded.clone()
        {
            self.mark_damaged(None, reason, Severity::Superseded, out);
        }
    }

    /// Records and reports damage, unless damage at least as severe is known. If the log is then read-only,
    /// the replica stops fetching and writing. `leader` is this replica's role, if it leads.
    pub(crate) fn mark_damaged(
        &mut self,
        leader: Option<&mut Leader>,
        reason: String,
        severity: Severity,
        out: &mut Vec<Effect>,
    ) {
        if self.damage.as_ref().is_some_and(|known| known.severity >= severity) {
            return;
        }

        let found_in = self.damage.as_ref().map_or(self.leader_epoch, |known| known.found_in);
        self.damage = Some(ReplicaDamage { reason: reason.clone(), severity, found_in });

        if self.is_read_only() {
            // Responses to the fetches in flight must not be appended.
            self.fetch_generation += 1;
            if let Some(leader) = leader {
                leader.accepts_writes = false;
                leader.fail_waiting_writes(ProduceDone::Offline, out);
            }
            out.push(Effect::FetchStateChanged);
        }
        if self.has_lost_tail() {
            // Parked consumers must get an error. An empty response would say that they have read everything.
            self.wake_all_consumers(out);
        }

        out.push(Effect::LogFailed { error: reason, reach: Reach::Replica });
    }
}
