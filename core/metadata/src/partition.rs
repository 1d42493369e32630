//! Partition state and changes to it.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::directory::Displacement;
use crate::error::Violation;

/// How many epochs are skipped after a loss of metadata. The margin is large, because a broker that is down
/// may have seen higher epochs than any that was reported.
pub const SKIPPED_EPOCHS: i32 = 100_000;

/// The smallest step that counts as a skip of epochs. The controller skips every partition that is at least
/// this far below its target epoch.
const MIN_EPOCH_SKIP: i32 = SKIPPED_EPOCHS / 2;

/// The `LeaderRecoveryState` of a partition (KIP-704).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recovery {
    /// The normal state.
    Recovered,
    /// After an unclean election, until the leader has reported itself recovered with an ISR proposal.
    Recovering,
}

/// The committed state of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionState {
    /// The assigned replicas, including those being added or removed. Elections try them in this order, so
    /// the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`. `None` where it is not known.
    pub directories: Vec<Option<DirectoryId>>,
    /// The in-sync replicas. Their order carries no meaning.
    pub isr: Vec<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader epoch, which rises at least at every change of leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which rises at every change of this state.
    pub partition_epoch: PartitionEpoch,
    /// Whether the leader came from an unclean election and has not recovered yet.
    pub recovery: Recovery,
    /// Replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966): outside the ISR, but known to hold every committed record.
    pub elr: Vec<BrokerId>,
    /// The last leader of a partition that has none (Kafka's LastKnownElr).
    pub last_known_elr: Option<BrokerId>,
    /// The replicas whose newest log is in another directory. It is stored in a record of its own.
    #[serde(skip)]
    pub displacement: Displacement,
}

impl PartitionState {
    /// A new partition, with both epochs at 0 and no reassignment. The first member of `isr` leads.
    pub fn created(
        replicas: Vec<BrokerId>,
        directories: Vec<Option<DirectoryId>>,
        isr: Vec<BrokerId>,
    ) -> PartitionState {
        PartitionState {
            leader: isr.first().copied(),
            replicas,
            directories,
            isr,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: PartitionEpoch::ZERO,
            recovery: Recovery::Recovered,
            adding: Vec::new(),
            removing: Vec::new(),
            elr: Vec::new(),
            last_known_elr: None,
            displacement: Displacement::default(),
        }
    }

    /// The ISR as a set.
    pub fn isr_set(&self) -> BTreeSet<BrokerId> {
        self.isr.iter().copied().collect()
    }

    /// The broker that should lead where possible: the first of the replicas.
    pub fn preferred_leader(&self) -> Option<BrokerId> {
        self.replicas.first().copied()
    }

    /// The directory of this broker's replica, if it is known.
    pub fn directory(&self, broker: BrokerId) -> Option<DirectoryId> {
        let index = self.replicas.iter().position(|id| *id == broker)?;
        self.directories.get(index).copied().flatten()
    }

    /// Whether this broker will be elected even if its log has lost records: it is the last known leader, or the
    /// only member of the ISR.
    pub fn leads_next(&self, broker: BrokerId) -> bool {
        self.last_known_elr == Some(broker) || self.isr == [broker]
    }

    /// Whether the partition has lost its leader `broker`, which alone may have had some committed records. Only
    /// the end of that log can then show that another replica has them all.
    pub fn needs_final_log_end(&self, broker: BrokerId) -> bool {
        self.leader.is_none()
            && self.leads_next(broker)
            && self.replicas.len() > 1
            && self.displacement.complete_followers.is_empty()
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// Checks the invariants of a single partition (docs/internals/invariants.md, M2).
    ///
    /// # Errors
    /// Returns the first rule that is broken.
    pub fn check(&self) -> Result<(), Violation> {
        let replicas = distinct(&self.replicas).ok_or(Violation::ReplicaTwice)?;
        if replicas.is_empty() {
            return Err(Violation::NoReplicas);
        }
        if self.directories.len() != self.replicas.len() {
            return Err(Violation::DirectoriesDoNotMatchReplicas);
        }

        let isr = distinct(&self.isr).ok_or(Violation::IsrMemberTwice)?;
        let elr = distinct(&self.elr).ok_or(Violation::ElrMemberTwice)?;
        if !isr.is_subset(&replicas) {
            return Err(Violation::IsrOutsideReplicas);
        }
        if !elr.is_subset(&replicas) {
            return Err(Violation::ElrOutsideReplicas);
        }
        if !isr.is_disjoint(&elr) {
            return Err(Violation::ElrInsideIsr);
        }

        if self.leader.is_some_and(|leader| !isr.contains(&leader)) {
            return Err(Violation::LeaderOutsideIsr);
        }
        if self.recovery == Recovery::Recovering && isr.len() > 1 {
            return Err(Violation::RecoveringWithFollowersInIsr);
        }

        let adding = distinct(&self.adding).ok_or(Violation::ReassignmentOutsideReplicas)?;
        let removing = distinct(&self.removing).ok_or(Violation::ReassignmentOutsideReplicas)?;
        let are_replicas = adding.is_subset(&replicas) && removing.is_subset(&replicas);
        if !are_replicas || !adding.is_disjoint(&removing) {
            return Err(Violation::ReassignmentOutsideReplicas);
        }
        Ok(())
    }
}

/// Returns the ids as a set, or `None` if one occurs twice.
fn distinct(ids: &[BrokerId]) -> Option<BTreeSet<BrokerId>> {
    let set: BTreeSet<BrokerId> = ids.iter().copied().collect();
    (set.len() == ids.len()).then_some(set)
}

/// A partition change: the new epochs and the updated fields. Absent fields keep their values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionChange {
    pub at: TopicPartition,
    /// The partition epoch after the change: one more than before, unless epochs are skipped.
    pub partition_epoch: PartitionEpoch,
    /// The leader epoch after the change: unchanged, or one higher if `leader` is present or replicas are
    /// removed. It rises further if epochs are skipped.
    pub leader_epoch: LeaderEpoch,
    /// The leader after the change, which may be the same broker. `Some(None)` means that there is no leader.
    pub leader: Option<Option<BrokerId>>,
    /// The new ISR.
    pub isr: Option<Vec<BrokerId>>,
    /// The new replica list.
    pub replicas: Option<Vec<BrokerId>>,
    /// The new log directory of each replica, in the order of the replica list.
    pub directories: Option<Vec<Option<DirectoryId>>>,
    /// The new recovery state.
    pub recovery: Option<Recovery>,
    /// The replicas that a reassignment adds.
    pub adding: Option<Vec<BrokerId>>,
    /// The replicas that a reassignment removes.
    pub removing: Option<Vec<BrokerId>>,
    /// The new ELR.
    pub elr: Option<Vec<BrokerId>>,
    /// The new last known leader. `Some(None)` clears it.
    pub last_known_elr: Option<Option<BrokerId>>,
}

impl PartitionChange {
    /// Returns the change from `before` to `after`. `leader` is set even if only the leader epoch changed.
    pub fn between(at: TopicPartition, before: &PartitionState, after: &PartitionState) -> PartitionChange {
        fn changed<T: PartialEq + Clone>(before: &T, after: &T) -> Option<T> {
            (before != after).then(|| after.clone())
        }

        let leader_changed = before.leader_epoch != after.leader_epoch || before.leader != after.leader;
        PartitionChange {
            at,
            partition_epoch: after.partition_epoch,
            leader_epoch: after.leader_epoch,
            leader: leader_changed.then_some(after.leader),
            isr: changed(&before.isr, &after.isr),
            replicas: changed(&before.replicas, &after.replicas),
            directories: changed(&before.directories, &after.directories),
            recovery: changed(&before.recovery, &after.recovery),
            adding: changed(&before.adding, &after.adding),
            removing: changed(&before.removing, &after.removing),
            elr: changed(&before.elr, &after.elr),
            last_known_elr: changed(&before.last_known_elr, &after.last_known_elr),
        }
    }

    /// Whether both epochs rise by the same large amount, as they do after a loss of metadata.
    fn skips_epochs(&self, before: &PartitionState) -> bool {
        let step = self.leader_epoch.0.saturating_sub(before.leader_epoch.0);
        step >= MIN_EPOCH_SKIP && before.partition_epoch.0.checked_add(step) == Some(self.partition_epoch.0)
    }

    /// Applies the change to `before`, and returns the new state.
    ///
    /// # Errors
    /// Returns an error if an epoch does not follow from `before`, or if the new state breaks a rule.
    pub fn onto(&self, before: &PartitionState) -> Result<PartitionState, Violation> {
        let skips_epochs = self.skips_epochs(before);
        let partition_epoch_follows = skips_epochs || self.partition_epoch == before.partition_epoch.next();
        if !partition_epoch_follows {
            return Err(Violation::PartitionEpochNotNext {
                before: before.partition_epoch,
                after: self.partition_epoch,
            });
        }

        // The leader epoch may rise under the same leader, but the leader never changes within an epoch.
        let leader_epoch_rises = skips_epochs || self.leader_epoch == before.leader_epoch.next();
        let leader_changes = self.leader.is_some_and(|leader| leader != before.leader);
        let keeps_leader_and_epoch = !leader_changes && self.leader_epoch == before.leader_epoch;
        if !leader_epoch_rises && !keeps_leader_and_epoch {
            return Err(Violation::LeaderEpochDoesNotFollow {
                before: before.leader_epoch,
                after: self.leader_epoch,
            });
        }

        let mut after = before.clone();
        after.partition_epoch = self.partition_epoch;
        after.leader_epoch = self.leader_epoch;
        set(&mut after.leader, self.leader.as_ref());
        set(&mut after.isr, self.isr.as_ref());
        set(&mut after.replicas, self.replicas.as_ref());
        set(&mut after.directories, self.directories.as_ref());
        set(&mut after.recovery, self.recovery.as_ref());
        set(&mut after.adding, self.adding.as_ref());
        set(&mut after.removing, self.removing.as_ref());
        set(&mut after.elr, self.elr.as_ref());
        set(&mut after.last_known_elr, self.last_known_elr.as_ref());

        after.check()?;
        Ok(after)
    }
}

/// Overwrites `field` if the change has a value for it.
fn set<T: Clone>(field: &mut T, value: Option<&T>) {
    if let Some(value) = value {
        field.clone_from(value);
    }
}
