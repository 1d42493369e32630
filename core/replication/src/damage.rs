//! The kinds of damage that a replica's log can have.
//!
//! Damage covers more than corrupt bytes: a log with intact files is also damaged if it may lack committed
//! records. Every kind except `Unreadable` makes the log read-only. If such a replica is elected, it compares
//! its log end with those in its followers' fetches, and hands over to a follower whose log is good enough
//! (`succession.rs`).

use minikafka_model::{LeaderEpoch, Offset};

/// How much of a damaged log is usable, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The batch at this offset cannot be read. Appends are still safe, and continue in a new segment.
    /// Neither consumers nor followers can fetch that batch. They can fetch later ones if its length or the
    /// index locates them.
    Unreadable(Offset),
    /// The files are intact, but a crash has cut off committed records. As a leader, the replica takes writes
    /// only if no follower reports a longer log.
    Shortened,
    /// The files, or the controllers' metadata, may be an older copy, as after restoring a backup. The log is
    /// treated like a `Shortened` one, except that a follower whose log ends in a later leader epoch counts
    /// as more complete even if it is shorter: the leader of that epoch has replaced the end of this log.
    Outdated,
    /// The broker has had a newer version of the log in another data directory, so this one is a former
    /// directory or an older copy. The log is compared with the followers' logs as for `Outdated`. But it is *known*
    /// to be old, so the wait for the followers has no time limit.
    Superseded,
    /// A repair had moved the damaged files aside to copy the log from another replica, and has put them back
    /// because that replica was lost. The lost replica may have committed more records, so this one leads
    /// only if the operator accepts their loss.
    Restored,
    /// The log end is known, but the files must not be changed. A bad batch that is found at start-up has
    /// at least this severity, whereas one that a running broker reads is usually only `Unreadable`.
    ReadOnly,
    /// Records are missing at the end. Appending would reuse their offsets, and followers that still have
    /// them would truncate. The log is known to have reached this offset.
    TailLost(Offset),
}

impl Severity {
    /// Whether a leader with this log waits for its followers to report their log ends. It then uses the log
    /// as it is, unless a follower has a more complete one.
    pub fn awaits_followers(self) -> bool {
        self.awaits_followers_briefly() || self == Severity::Superseded
    }

    /// Whether a leader waits only a few seconds for its followers to report their log ends, and then goes on
    /// without the missing reports.
    pub(crate) fn awaits_followers_briefly(self) -> bool {
        matches!(self, Severity::Shortened | Severity::Outdated)
    }

    /// Whether a later leader may have replaced the records above the high watermark.
    pub(crate) fn may_have_replaced_tail(self) -> bool {
        matches!(self, Severity::Outdated | Severity::Superseded)
    }
}

/// Damage that was found in a replica's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaDamage {
    /// The file, the position and what is wrong there.
    pub reason: String,
    /// What the replica can still do.
    pub severity: Severity,
    /// The leader epoch in which damage was first found. The replica does not fetch in later epochs.
    pub(crate) found_in: LeaderEpoch,
}
