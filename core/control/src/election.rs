//! Computes a partition's next state, like Kafka's `PartitionChangeBuilder`: a pure function that elects the
//! leader and updates the epochs, the ISR and the eligible leader replicas (ELR, KIP-966).

use std::collections::BTreeSet;

use minikafka_metadata::{PartitionState, Recovery};
use minikafka_model::{BrokerId, DirectoryId};

use crate::seeded::{Faults, SeededBug};

/// The strategy for choosing a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionKind {
    /// Keep the current leader if possible, otherwise elect the first in-sync replica.
    Online,
    /// Elect the first replica if it is in sync.
    Preferred,
    /// Like `Online`, but fall back to any live replica.
    Unclean,
}

/// The requested changes to a partition. `None` leaves a field unchanged.
#[derive(Debug, Clone, Default)]
pub struct PartitionUpdate {
    /// The ISR.
    pub isr: Option<Vec<BrokerId>>,
    /// The recovery state.
    pub recovery: Option<Recovery>,
    /// The replicas with their directories.
    pub replicas: Option<Vec<(BrokerId, Option<DirectoryId>)>>,
    /// The replicas being added.
    pub adding: Option<Vec<BrokerId>>,
    /// The replicas being removed.
    pub removing: Option<Vec<BrokerId>>,
    /// Brokers that may have lost records: they are in no ELR any more.
    pub unclean_shutdown: Vec<BrokerId>,
}

impl PartitionUpdate {
    /// Requests only a new ISR.
    pub fn isr(isr: Vec<BrokerId>) -> PartitionUpdate {
        PartitionUpdate { isr: Some(isr), ..PartitionUpdate::default() }
    }
}

/// The constraints on a partition change.
pub struct ElectionRules<'a> {
    /// The election strategy.
    pub kind: ElectionKind,
    /// Whether the cluster keeps eligible leader replicas.
    pub elr: bool,
    /// The effective min ISR.
    pub min_isr: usize,
    /// Whether a broker may lead: active, and its directory of this replica is online.
    pub acceptable: &'a dyn Fn(BrokerId) -> bool,
    /// Brokers that cannot append. One is elected only if no other is equally eligible, and never as the
    /// preferred leader.
    pub avoided: &'a BTreeSet<BrokerId>,
    /// Seeded bugs, enabled only in tests.
    pub faults: Faults,
}

/// How a leader was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Elected {
    /// In the ISR.
    FromIsr,
    /// In the ELR, the ISR being empty: it holds every committed record.
    FromElr,
    /// The last known leader, ISR and ELR being empty: records may be lost.
    LastKnownLeader,
    /// Any live replica: records may be lost.
    Unclean,
}

impl Elected {
    /// Records may be lost.
    pub fn is_unclean(self) -> bool {
        matches!(self, Elected::LastKnownLeader | Elected::Unclean)
    }
}

/// The next state of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The state.
    pub after: PartitionState,
    /// How the new leader was chosen, if one was elected.
    pub elected: Option<Elected>,
    /// A reassignment was completed by it.
    pub completed_reassignment: bool,
}

/// The next state, or none where nothing changes.
pub fn change_partition(
    before: &PartitionState,
    update: PartitionUpdate,
    rules: &ElectionRules<'_>,
) -> Option<Change> {
    let mut after = before.clone();
    let mut isr = update.isr.unwrap_or_else(|| before.isr.clone());
    if let Some(recovery) = update.recovery {
        after.recovery = recovery;
    }
    if let Some(replicas) = update.replicas {
        (after.replicas, after.directories) = replicas.into_iter().unzip();
    }
    if let Some(adding) = update.adding {
        after.adding = adding;
    }
    if let Some(removing) = update.removing {
        after.removing = removing;
    }
    let completed_reassignment = complete_reassignment(&mut after, &mut isr);
    let mut elr = if rules.elr {
        target_elr(before, &after.replicas, &isr, &update.unclean_shutdown, rules)
    } else {
        Vec::new()
    };

    let found = elect(before, &after.replicas, &isr, &elr, rules);
    let leader = found.map(|(leader, _)| leader);
    let elected = found.filter(|_| leader != before.leader).map(|(_, how)| how);
    match found {
        Some((leader, Elected::FromElr)) => {
            elr.retain(|id| *id != leader);
            isr = vec![leader];
        }
        Some((leader, Elected::LastKnownLeader | Elected::Unclean)) => {
            elr.clear();
            isr = vec![leader];
            after.recovery = Recovery::Recovering;
        }
        Some((_, Elected::FromIsr)) => {}
        None => {}
    }
    if isr.is_empty() && !rules.elr {
        // Without ELR the last member stays in the ISR, to record which replica has all committed records.
        isr = before.isr.iter().copied().filter(|id| after.replicas.contains(id)).collect();
    }
    after.last_known_elr = last_known_leader(before, leader, &isr, rules.elr);
    after.leader = leader;
    after.isr = isr;
    after.elr = elr;

    if after == *before {
        return None;
    }
    let lost_replicas = !rules.faults.has(SeededBug::EpochStaysOnRemoval)
        && before.replicas.iter().any(|id| !after.replicas.contains(id));
    // An unclean election starts a new epoch even if it chooses the same leader.
    let elected_again =
        leader.is_some() && leader == before.leader && found.is_some_and(|(_, how)| how.is_unclean());
    if leader != before.leader || lost_replicas || elected_again {
        after.leader_epoch = before.leader_epoch.next();
    }
    after.partition_epoch = before.partition_epoch.next();
    Some(Change { after, elected, completed_reassignment })
}

/// Completes a reassignment once all added replicas are in sync or, if none are added, once a remaining
/// replica is. If the replication factor decreases, all remaining replicas must be in sync (KAFKA-15665).
fn complete_reassignment(after: &mut PartitionState, isr: &mut Vec<BrokerId>) -> bool {
    if !after.is_reassigning() {
        return false;
    }
    let stays = |id: &BrokerId| !after.removing.contains(id);
    let target: Vec<BrokerId> = after.replicas.iter().copied().filter(stays).collect();
    let target_isr: Vec<BrokerId> = isr.iter().copied().filter(stays).collect();
    let shrinks = after.removing.len() > after.adding.len();
    let complete = !target.is_empty()
        && !target_isr.is_empty()
        && after.adding.iter().all(|id| target_isr.contains(id))
        && (!shrinks || target.iter().all(|id| target_isr.contains(id)));
    if !complete {
        return false;
    }
    after.directories = target.iter().map(|id| after.directory(*id)).collect();
    after.replicas = target;
    after.adding.clear();
    after.removing.clear();
    *isr = target_isr;
    true
}

/// Computes the ELR. Nothing is committed while the ISR is below the minimum, so replicas that were members
/// when it fell below have every committed record (KIP-966).
fn target_elr(
    before: &PartitionState,
    replicas: &[BrokerId],
    isr: &[BrokerId],
    unclean_shutdown: &[BrokerId],
    rules: &ElectionRules<'_>,
) -> Vec<BrokerId> {
    let enough = isr.len() >= rules.min_isr.min(replicas.len());
    if enough && !rules.faults.has(SeededBug::ElrNeverCleared) {
        return Vec::new();
    }
    let mut elr: Vec<BrokerId> = Vec::new();
    for id in before.elr.iter().chain(&before.isr) {
        let out = isr.contains(id)
            || (unclean_shutdown.contains(id) && !rules.faults.has(SeededBug::UncleanStaysInElr))
            || !replicas.contains(id);
        if !out && !elr.contains(id) {
            elr.push(*id);
        }
    }
    elr
}

fn elect(
    before: &PartitionState,
    replicas: &[BrokerId],
    isr: &[BrokerId],
    elr: &[BrokerId],
    rules: &ElectionRules<'_>,
) -> Option<(BrokerId, Elected)> {
    let valid = |id: BrokerId| {
        if !(rules.acceptable)(id) {
            None
        } else if isr.contains(&id) {
            Some((id, Elected::FromIsr))
        } else if rules.elr
            && (isr.is_empty() || rules.faults.has(SeededBug::ElrBeforeIsr))
            && elr.contains(&id)
        {
            Some((id, Elected::FromElr))
        } else {
            None
        }
    };
    let current = || before.leader.and_then(valid);
    let can_append = |id: &BrokerId| !rules.avoided.contains(id);
    let first_choice = match rules.kind {
        ElectionKind::Preferred => {
            replicas.first().copied().filter(can_append).and_then(valid).or_else(current)
        }
        ElectionKind::Online | ElectionKind::Unclean => current(),
    };
    first_choice
        .or_else(|| replicas.iter().copied().filter(can_append).find_map(valid))
        .or_else(|| replicas.iter().copied().find_map(valid))
        .or_else(|| {
            let last = before.last_known_elr.filter(|_| rules.elr && isr.is_empty() && elr.is_empty());
            last.filter(|id| replicas.contains(id) && (rules.acceptable)(*id))
                .map(|id| (id, Elected::LastKnownLeader))
        })
        .or_else(|| {
            let any = replicas.iter().copied().find(|id| (rules.acceptable)(*id));
            any.filter(|_| {
                rules.kind == ElectionKind::Unclean || rules.faults.has(SeededBug::UncleanWithoutLeave)
            })
            .map(|id| (id, Elected::Unclean))
        })
}

/// The last known leader is set when a partition loses its leader and cleared when it gets one.
fn last_known_leader(
    before: &PartitionState,
    leader: Option<BrokerId>,
    isr: &[BrokerId],
    elr: bool,
) -> Option<BrokerId> {
    if leader.is_some() || !elr {
        None
    } else if isr.is_empty() && before.leader.is_some() {
        before.leader
    } else if isr.is_empty() && before.last_known_elr.is_none() {
        // The partition lost its leader before ELR was enabled, so the last ISR member was the leader.
        before.isr.first().copied()
    } else {
        before.last_known_elr
    }
}

#[cfg(test)]
#[path = "election_tests.rs"]
mod tests;
