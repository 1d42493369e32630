//! What a replica may still do once its log is known to be damaged.
//!
//! A damaged replica keeps serving what is intact, because it may be the last eligible one. It never fetches
//! in a later leader epoch, so once the controller has removed it from the ISR it cannot return unrepaired.

use minikafka_model::{LeaderEpoch, Offset};
use minikafka_storage::{Log, Reach};

use crate::replica::{Online, Replica, Role};
use crate::{Effect, ProduceDone};

/// How much of a damaged log is usable, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The batch at this offset cannot be read. Appends are still safe.
    Unreadable(Offset),
    /// The files are intact, but a crash has cut off committed records. The replica leads with them only if
    /// no follower has more.
    Shortened,
    /// The files were restored after the source of a repair was lost, and that source may have committed more.
    /// The replica leads with them only if the operator accepts that.
    Restored,
    /// The log end is known, but the files must not be changed.
    ReadOnly,
    /// Records are missing at the end. Appending would reuse their offsets, and followers that still have
    /// them would truncate. The log is known to have reached this offset.
    TailLost(Offset),
}

/// Damage that was found in a replica's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaDamage {
    /// The file, the position and what is wrong there.
    pub reason: String,
    /// What the replica can still do.
    pub severity: Severity,
    found_in: LeaderEpoch,
}

impl Replica {
    /// Records damage and reports it with [`Effect::LogFailed`]. Repeated reports have no effect.
    pub fn mark_damaged(&mut self, reason: String, severity: Severity, out: &mut Vec<Effect>) {
        self.run(out, |online, out| {
            online.mark_damaged(reason, severity, out);
            Ok(())
        });
    }

    /// The known damage, if any.
    pub fn damage(&self) -> Option<&ReplicaDamage> {
        self.online()?.damage.as_ref()
    }

    /// Forgets damage that retention or DeleteRecords has removed from the log. Returns whether it did.
    pub fn clear_deleted_damage(&mut self, out: &mut Vec<Effect>) -> bool {
        let cleared = self.run(out, |online, _| {
            let start = online.log.start_offset();
            Ok(online.damage.take_if(|it| {
                // Damage that begins below the log start can extend beyond it.
                matches!(it.severity, Severity::Unreadable(at) if at < start)
                    && online.log.reader().verify(start, 1).is_ok()
            }))
        });
        cleared.flatten().inspect(|_| out.push(Effect::AskChanged)).is_some()
    }

    /// Takes a [`Severity::Shortened`] or [`Severity::Restored`] log as it is. A leader starts to accept writes.
    pub fn accept_log_end(&mut self, out: &mut Vec<Effect>) {
        self.run(out, |online, out| {
            let intact =
                |it: &mut ReplicaDamage| matches!(it.severity, Severity::Shortened | Severity::Restored);
            if online.damage.take_if(intact).is_none() {
                return Ok(());
            }
            if let Role::Leader(leader) = &online.role {
                // The checkpoint written below includes the change.
                let _ = online.log.assign_epoch(leader.epoch, leader.epoch_start);
                out.push(online.write_epochs());
            }
            out.push(Effect::AskChanged);
            Ok(())
        });
    }

    /// The log, unless the replica is offline or its files must not be changed.
    pub fn writable_log(&self) -> Option<&Log> {
        self.online().filter(|online| !online.is_read_only()).map(|online| &online.log)
    }
}

impl Online {
    pub(crate) fn mark_damaged(&mut self, reason: String, severity: Severity, out: &mut Vec<Effect>) {
        if self.damage.as_ref().is_some_and(|known| known.severity >= severity) {
            return;
        }
        let found_in = self.damage.as_ref().map_or(self.leader_epoch(), |known| known.found_in);
        self.damage = Some(ReplicaDamage { reason: reason.clone(), severity, found_in });
        if self.is_read_only() {
            self.generation += 1;
            if let Role::Leader(leader) = &mut self.role {
                leader.admitted = false;
                for (ticket, waiter) in leader.waiters.drain() {
                    out.push(Effect::Produced { ticket, done: ProduceDone::Offline(waiter.written) });
                }
            }
            out.push(Effect::AskChanged);
        }
        out.push(Effect::LogFailed { error: reason, reach: Reach::Replica });
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.damage.as_ref().is_some_and(|damage| damage.severity >= Severity::Shortened)
    }

    pub(crate) fn has_lost_tail(&self) -> bool {
        self.damage.as_ref().is_some_and(|damage| {
            matches!(damage.severity, Severity::Shortened | Severity::Restored | Severity::TailLost(_))
        })
    }

    pub(crate) fn may_fetch(&self) -> bool {
        !self.is_read_only() && self.damage.as_ref().is_none_or(|it| it.found_in == self.leader_epoch())
    }
}
