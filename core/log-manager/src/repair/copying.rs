//! What a damaged replica remembers while it fetches a new copy of its log from the leader.
//!
//! Its old log stays on disk, *set aside*. Whether that can be deleted in the end depends on how far the copy
//! has come, and on whether an unclean election may have lost records meanwhile.

use std::path::{Path, PathBuf};

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{LeaderEpoch, Offset, PartitionEpoch};

use crate::set_aside::{Elections, Lineage, SetAside};

/// A replica that has set its log aside.
#[derive(Debug, Default)]
pub(crate) struct Copying {
    /// The old logs. There are several if a copy was damaged too.
    pub(crate) set_aside: Vec<SetAside>,
    /// Directories that were found at start-up and have not been read yet.
    pub(crate) unread: Vec<PathBuf>,
    /// The latest metadata up to which every election since the damage is known to have been clean. `None`
    /// once an election may have been unclean, and after a restart, because the broker may have missed one.
    pub(crate) clean_until: Option<CleanUntil>,
    /// How complete the copy is known to be.
    pub(crate) progress: Progress,
    /// Whether the last process stopped cleanly, and this replica is in the ISR or the ELR. Cleared when the
    /// copy is opened.
    pub(crate) stopped_in_sync: bool,
}

/// The epochs of a partition's metadata. Comparing them with those of the next update shows whether this
/// broker has skipped a change, which may have been an unclean election.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CleanUntil {
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
}

impl CleanUntil {
    pub(crate) fn of(partition: &PartitionState) -> CleanUntil {
        CleanUntil { leader_epoch: partition.leader_epoch, partition_epoch: partition.partition_epoch }
    }
}

/// How complete the copy is known to be.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The copy is not known to have every committed record.
    #[default]
    Behind,
    /// The replica has been in the ISR with everything that its leader had committed.
    CaughtUp,
    /// The final sync has failed, so a power loss could still take records from the copy.
    SyncFailed,
}

impl Copying {
    /// The directories of all old logs, read or not.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.set_aside.iter().map(|old| &old.path).chain(&self.unread)
    }

    /// The old log in the directory `path`, which must be one of `set_aside`.
    pub(crate) fn log_at(&mut self, path: &Path) -> &mut SetAside {
        self.set_aside.iter_mut().find(|old| old.path == path).expect("the step was decided from these logs")
    }

    /// Advances `clean_until` to this metadata if it has a cleanly elected leader and no election can have
    /// been missed. Otherwise `clean_until` becomes `None`, and stays so.
    pub(crate) fn observe(&mut self, partition: &PartitionState) {
        // A skipped change may have been an unclean election.
        let saw_every_election = self.clean_until.is_some_and(|last| {
            partition.leader_epoch == last.leader_epoch
                || partition.partition_epoch == last.partition_epoch.next()
        });
        let has_clean_leader = partition.leader.is_some() && partition.recovery == Recovery::Recovered;
        self.clean_until =
            if saw_every_election && has_clean_leader { Some(CleanUntil::of(partition)) } else { None };
    }

    pub(crate) fn elections(&self) -> Elections {
        if self.clean_until.is_some() { Elections::AllClean } else { Elections::MaybeUnclean }
    }

    /// Marks the copy as caught up if its election proves that.
    ///
    /// The replica may be elected before any step has seen it caught up. `without_lag_in` is the epoch of the
    /// leader that it last followed, if it has all of that leader's committed records.
    ///
    /// A clean election alone proves nothing. A leader that has lost its log hands over to a follower without
    /// having sent it any records, and that follower is then alone in the ISR. So the ISR must have another
    /// member, or this replica must have had no lag under the previous leader.
    pub(crate) fn elected(&mut self, partition: &PartitionState, without_lag_in: Option<LeaderEpoch>) {
        let followed_last_leader = without_lag_in.map(LeaderEpoch::next) == Some(partition.leader_epoch);
        if partition.recovery == Recovery::Recovered && (partition.isr.len() > 1 || followed_last_leader) {
            self.progress = Progress::CaughtUp;
        }
    }

    /// Marks a copy that was found at start-up as caught up, if the broker stopped cleanly with this replica
    /// in sync and the copy has all committed records of the old logs.
    ///
    /// The repair had then already ended, and the `*-damaged` directories may be leftovers: if an operator
    /// copies the log directory twice without deleting files, the result keeps what the broker removed in
    /// between. Without this check, the last leader would restart as a replica that was elected in the middle
    /// of a repair.
    pub(crate) fn opened(&mut self, copy: &Lineage) {
        let replaces = |old: &SetAside| {
            copy.end >= old.high_watermark() && copy.contains(&old.lineage, old.committed_end())
        };
        if std::mem::take(&mut self.stopped_in_sync) && self.set_aside.iter().all(replaces) {
            self.progress = Progress::CaughtUp;
        }
    }

    /// How far `copy` must be synced before the old logs can go. `None` if there is no old log.
    pub(crate) fn must_be_synced_to(&self, copy: &Lineage) -> Option<Offset> {
        self.set_aside.iter().map(|old| old.lineage.end.min(copy.end)).max()
    }

    /// The most complete of the set-aside logs that `wanted` selects.
    pub(super) fn best(&self, wanted: impl Fn(&SetAside) -> bool) -> Option<&SetAside> {
        self.set_aside
            .iter()
            .filter(|old| wanted(old))
            .max_by_key(|old| (old.restorable_end(), old.lineage.end))
    }
}
