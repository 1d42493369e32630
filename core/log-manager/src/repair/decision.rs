//! Decides the next step of a repair, which `manager/repair.rs` then performs.
//!
//! A damaged replica resigns from the ISR, sets its *old* log aside, and fetches a new *copy* from the
//! leader, its *source*. Most rules here are for the cases in which there is no source, or it is lost midway.

use std::path::PathBuf;

use minikafka_model::Offset;
use minikafka_replication::Severity;

use super::copying::{Copying, Progress};
use crate::metadata::Unelectable;
use crate::set_aside::{Elections, Lineage, Records};

/// Where a replica stands in its repair. A *successor* is another live replica with every committed record.
/// `damage` is the text for the operator, and `severity` is `None` for a replica that is offline.
#[derive(Debug)]
pub(crate) enum State<'a> {
    /// The log could not be opened for lack of space, descriptors or a free directory name.
    Unopened { has_successor: bool },
    /// The replica is damaged, can be elected, and has no successor.
    Irreplaceable { damage: String, severity: Option<Severity>, has_most_complete_log: bool },
    /// The replica leads although its log is missing or known to be outdated, and the loss of records is
    /// accepted. It still waits for one broker session, in case an absent broker returns with a better log.
    AwaitingAbsentBrokers,
    /// The wait for absent brokers is over. The replica leads without a log, and no follower could take over.
    LeftWithoutLog,
    /// The replica is damaged, can be elected, and has a successor.
    Replaceable { damage: String },
    /// The replica is damaged, and the committed metadata shows that it cannot be elected.
    Unelectable {
        damage: String,
        severity: Option<Severity>,
        has_unverified_records: bool,
        proof: Unelectable,
    },
    /// The replica has set its log aside, and follows the leader with a new one.
    Copying { copying: &'a Copying, copy: Lineage, leader_cannot_read: bool },
    /// The new log has everything that the leader has committed.
    CaughtUp,
    /// The replica was elected while it was copying.
    Elected { copying: &'a Copying, copy: Lineage },
}

/// What the metadata says about the replica and its topic.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Context {
    pub(crate) in_isr: bool,
    /// Whether the replica leads, while the metadata says that its newest log is in another directory.
    pub(crate) leads_displaced: bool,
    /// Whether `min.insync.replicas` keeps the other replicas from committing without this one.
    pub(crate) needed_to_commit: bool,
    pub(crate) unclean_elections: bool,
    pub(crate) compacted: bool,
    pub(crate) origin: Origin,
}

/// The metadata that a log was written under.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    KnownMetadata,
    /// The controllers lost the metadata, and the operator accepted that. Epochs may have been used twice.
    LostMetadata,
}

/// What the replica does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Waits for space or descriptors. The files are intact, so nothing is set aside.
    AwaitResources,
    /// Leaves the ISR while it waits for space or descriptors.
    LeaveIsr,
    /// Waits for the followers to report whether they have more records.
    AwaitFollowers,
    /// Asks the controller to record that the partition goes on without the log in another directory.
    RecordRelease,
    /// Creates an empty log in place of the missing one, and leads with it.
    StartEmpty,
    /// Reports the repair as blocked, unless the log start has passed the damage.
    AwaitSuccessor { damage: String },
    /// Asks the controller to make the replica unelectable.
    Resign { damage: String },
    /// Goes on with the log as it is.
    AcceptLogEnd(Ending),
    /// Renames the log to `*-damaged` and starts an empty one.
    SetAside { damage: String, proof: Unelectable },
    /// Keeps fetching, deletes the old logs that lie below `log_start`, and appends the `salvage` batches.
    Follow { log_start: Offset, salvage: Option<Salvage> },
    /// Syncs the copy, then deletes or keeps the old logs.
    Finish,
    /// Becomes the leader.
    Lead(Takeover),
}

/// Why a repair is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    FollowsMoreCompleteReplica,
    NoReplicaHasMore,
    UncleanElectionsAllowed,
    DamageDeleted,
    CaughtUp,
    SourceLost,
}

impl Ending {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Ending::FollowsMoreCompleteReplica => "it follows a more complete replica",
            Ending::NoReplicaHasMore => {
                "no follower has reported more records; one that is down will drop any that it has"
            }
            Ending::UncleanElectionsAllowed => "the topic allows unclean elections",
            Ending::DamageDeleted => "the damaged records are below the log start offset",
            Ending::CaughtUp => "it has caught up and rejoined the ISR",
            Ending::SourceLost => "it lost its source, and leads with the records of its old and new files",
        }
    }
}

/// Batches that the copy takes from an old log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Salvage {
    pub(crate) from: PathBuf,
    pub(crate) amount: Amount,
}

/// How much is taken from an old log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Amount {
    OneBatch,
    Below(Offset),
}

/// How a replica that was copying becomes the leader.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Takeover {
    pub(crate) log: LeaderLog,
    pub(crate) writes: Writes,
    pub(crate) ending: Ending,
}

/// The log that an elected replica leads with.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LeaderLog {
    /// The copy as it is: no old log is more complete.
    Copy,
    /// The copy, continued from an old log. That log is restored instead if it cannot be read to its end.
    Completed(Salvage),
    /// This old log, with its damage.
    Restored(PathBuf),
}

/// Whether the new leader takes writes, and why.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    Allowed(Grounds),
    /// The leader takes no writes until the operator accepts the loss.
    Blocked,
}

/// Why a new leader may take writes. See [`writes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grounds {
    CaughtUp,
    OnlyCleanElections,
    NothingCommittedMeanwhile,
    TopicAcceptsLoss,
    OperatorAcceptedLoss,
}

/// Decides the next step. A displaced leader goes on only after the controllers have recorded that. Otherwise:
///
/// 1. Broker 1 has the only replica. It starts on an empty directory, is released, and writes offsets 0 to 199.
/// 2. It returns to its old directory, which the metadata still names as the one with the newest log.
/// 3. That log ends at offset 100, so offsets 100 to 199 are used again, and nobody learns of it.
pub(crate) fn decide(state: State<'_>, context: Context) -> Step {
    match next_step(state, context) {
        Step::AcceptLogEnd(_) | Step::StartEmpty if context.leads_displaced => Step::RecordRelease,
        step => step,
    }
}

/// A replica gives up its log only when it is [`Unelectable`]. Otherwise:
///
/// 1. Broker 1, in the ISR {1, 2}, finds one bad batch and starts again with an empty log.
/// 2. Leader 2 dies, and broker 1 is elected.
/// 3. Broker 2 returns, and truncates everything to match its leader.
fn next_step(state: State<'_>, context: Context) -> Step {
    match state {
        State::Unopened { has_successor: true } if context.in_isr => Step::LeaveIsr,
        State::Unopened { .. } => Step::AwaitResources,
        State::Irreplaceable { damage, severity, has_most_complete_log } => match severity {
            Some(severity) if severity.awaits_followers() && has_most_complete_log => {
                Step::AcceptLogEnd(Ending::NoReplicaHasMore)
            }
            Some(Severity::Shortened | Severity::Outdated) => Step::AwaitFollowers,
            // A follower has reported a newer log, and takes over with its next fetch.
            Some(Severity::Superseded) if context.unclean_elections => Step::AwaitFollowers,
            Some(Severity::Restored) if context.unclean_elections => {
                Step::AcceptLogEnd(Ending::UncleanElectionsAllowed)
            }
            _ => Step::AwaitSuccessor { damage },
        },
        State::AwaitingAbsentBrokers => Step::AwaitFollowers,
        State::LeftWithoutLog => Step::StartEmpty,
        State::Replaceable { damage } => Step::Resign { damage },
        // These logs have intact files, and may only lack records. Another replica leads now, so they can
        // catch up like any follower. That is unsafe for records that were written under lost metadata.
        State::Unelectable {
            severity: Some(Severity::Shortened | Severity::Outdated | Severity::Superseded),
            has_unverified_records: false,
            ..
        } => Step::AcceptLogEnd(Ending::FollowsMoreCompleteReplica),
        State::Unelectable { damage, proof, .. } => Step::SetAside { damage, proof },

        State::Copying { copying, copy, leader_cannot_read } => {
            let is_stuck = leader_cannot_read && !context.in_isr;
            let salvage = if is_stuck { salvage(copying, &copy, context) } else { None };
            Step::Follow { log_start: copy.start, salvage }
        }
        State::CaughtUp => Step::Finish,
        State::Elected { copying, copy } => Step::Lead(Takeover {
            log: leader_log(copying, &copy),
            writes: writes(copying, context),
            ending: if copying.progress == Progress::CaughtUp {
                Ending::CaughtUp
            } else {
                Ending::SourceLost
            },
        }),
    }
}

/// Chooses what a follower takes from an old log when its leader cannot read a batch. Without this, two
/// replicas that are damaged in different places could never repair each other.
///
/// Nothing is taken from a log that was written under metadata that the controllers have lost. Such a log was
/// set aside because it may differ from the leader's. Its stored high watermark was raised to its end to keep
/// it from being deleted, and does not show that its records were committed.
fn salvage(copying: &Copying, copy: &Lineage, context: Context) -> Option<Salvage> {
    if context.origin == Origin::LostMetadata {
        return None;
    }

    let old = copying.best(|old| {
        old.checkpoint.is_some() && !old.lies_below(copy.start) && copy.is_prefix_of(&old.lineage)
    })?;

    // Take all committed records if they are sure to match the leader's, and otherwise only the one batch
    // that the leader cannot read. Above its high watermark the old log may diverge from the leader's, and
    // the leader of a compacted topic may have removed records that the old log still has.
    let matches_leader = old.committed_end() > copy.end && !context.compacted;
    let amount = if matches_leader { Amount::Below(old.committed_end()) } else { Amount::OneBatch };
    Some(Salvage { from: old.path.clone(), amount })
}

/// Chooses the log that an elected replica leads with: the most complete that it has. Otherwise:
///
/// 1. Broker 1 sets 100 records aside, and copies 30 from leader 2.
/// 2. Broker 2 loses its disk. Broker 1 is elected, and leads with the copy.
/// 3. Records 30 to 99 are lost, although all but one batch of them can be read on broker 1.
fn leader_log(copying: &Copying, copy: &Lineage) -> LeaderLog {
    let counted = match copying.progress {
        Progress::CaughtUp => Records::Committed,
        Progress::Behind | Progress::SyncFailed => Records::All,
    };
    let Some(old) = copying.best(|old| old.is_ahead_of(copy, counted)) else { return LeaderLog::Copy };
    assert!(old.lineage.end > copy.end, "{} would shorten the log", old.path.display());

    // A copy that has passed the bad batch can be completed, which gives a log without damage.
    let is_past_damage = old.checkpoint.is_some_and(|checkpoint| checkpoint.damaged_at < copy.end);
    if is_past_damage && copy.is_prefix_of(&old.lineage) {
        LeaderLog::Completed(Salvage { from: old.path.clone(), amount: Amount::Below(old.lineage.end) })
    } else {
        LeaderLog::Restored(old.path.clone())
    }
}

/// Decides whether an elected replica takes writes. If it may have missed committed records, it takes none
/// unless that loss is accepted. Otherwise:
///
/// 1. Broker 1 sets 100 records aside. Leader 2 commits `x` at offset 100, and a consumer reads it.
/// 2. Broker 2 loses its disk. Broker 1 is elected, and restores its old log.
/// 3. Broker 1 writes `y` at offset 100. The consumer skips `y`, and nobody learns that `x` is gone.
///
/// Writes are safe if `min.insync.replicas` has been at least the replication factor since the log was set
/// aside, because the lost leader could commit nothing without this replica. An election that an operator
/// requests does not count as accepting the loss.
fn writes(copying: &Copying, context: Context) -> Writes {
    let was_always_needed = context.needed_to_commit
        && copying
            .set_aside
            .iter()
            .all(|old| old.checkpoint.is_some_and(|checkpoint| checkpoint.needed_to_commit));

    if copying.progress == Progress::CaughtUp {
        Writes::Allowed(Grounds::CaughtUp)
    } else if copying.elections() == Elections::AllClean {
        Writes::Allowed(Grounds::OnlyCleanElections)
    } else if was_always_needed {
        Writes::Allowed(Grounds::NothingCommittedMeanwhile)
    } else if context.unclean_elections {
        Writes::Allowed(Grounds::TopicAcceptsLoss)
    } else if context.origin == Origin::LostMetadata {
        Writes::Allowed(Grounds::OperatorAcceptedLoss)
    } else {
        Writes::Blocked
    }
}
