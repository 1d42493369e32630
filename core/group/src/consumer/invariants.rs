//! The invariants that hold for each decision of `reconcile.rs`. Debug builds check them.
//!
//! These rules ensure that no step gives a partition a second owner. They check the steps and not the state,
//! because an upgraded group may have inherited two owners from the leader of a classic group. Such a
//! partition counts as free as soon as either owner gives it up.

use std::collections::BTreeMap;

use super::assignor::Subscriber;
use super::member::Progress;
use super::partitions::Partitions;

/// Checks an assignor's result: each subscribed partition is in the target of exactly one of its subscribers.
pub(super) fn assert_complete_assignment(members: &[Subscriber<'_>], targets: &[Partitions]) {
    if !cfg!(debug_assertions) {
        return;
    }

    let mut assigned = Partitions::new();
    let mut partition_counts = BTreeMap::new();
    for (member, target) in members.iter().zip(targets) {
        for partition in target {
            debug_assert!(member.subscribes_to(partition), "a target has only subscribed partitions");
            let is_first_owner = assigned.insert(*partition);
            debug_assert!(is_first_owner, "no partition is in two targets");
        }
        partition_counts.extend(&member.topics);
    }

    let subscribed: usize = partition_counts.into_values().map(|count: &i32| *count as usize).sum();
    debug_assert_eq!(assigned.len(), subscribed, "each subscribed partition is in a target");
}

/// Checks a member's step from `current` to `next`. `owned` has the partitions that it reported, if it did.
pub(super) fn assert_safe_step(
    current: &Progress,
    next: &Progress,
    target: &Partitions,
    owned: Option<&Partitions>,
) {
    debug_assert!(
        next.assigned.keys().all(|partition| target.contains(partition))
            && next.revoking.keys().all(|partition| !target.contains(partition)),
        "a member is assigned only partitions of its target, and revokes only others"
    );

    let is_given_up = |partition| owned.is_some_and(|owned| !owned.contains(partition));
    debug_assert!(
        current.held().all(|partition| next.holds(partition) || is_given_up(partition)),
        "a member holds a partition until it reports that it has given it up"
    );

    if !next.revoking.is_empty() {
        debug_assert!(
            next.epoch == current.epoch && next.held().all(|partition| current.holds(partition)),
            "a member that must revoke gets neither a new epoch nor a new partition"
        );
    }
}

/// Checks that a member's step takes no partition from another member. `held` has the partitions that all
/// members held before the step.
pub(super) fn assert_takes_only_free(current: &Progress, next: &Progress, held: &Partitions) {
    debug_assert!(
        next.held().all(|partition| current.holds(partition) || !held.contains(partition)),
        "a member gets no partition that another one holds"
    );
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use minikafka_model::Uuid;

    use super::*;

    const TOPIC: Uuid = Uuid(1);

    fn partitions(indexes: &[i32]) -> Partitions {
        indexes.iter().map(|index| (TOPIC, *index)).collect()
    }

    #[test]
    #[should_panic(expected = "no partition is in two targets")]
    fn overlapping_targets_are_noticed() {
        let previous = Partitions::new();
        let member = || Subscriber { topics: [(TOPIC, 2)].into(), previous: &previous };
        assert_complete_assignment(&[member(), member()], &[partitions(&[0, 1]), partitions(&[1])]);
    }

    #[test]
    #[should_panic(expected = "until it reports")]
    fn a_skipped_revocation_is_noticed() {
        let owned = partitions(&[0, 1]);
        let target = partitions(&[0]);
        assert_safe_step(&Progress::stable(1, &owned), &Progress::stable(2, &target), &target, Some(&owned));
    }

    #[test]
    #[should_panic(expected = "that another one holds")]
    fn a_second_owner_is_noticed() {
        let held = partitions(&[0]);
        assert_takes_only_free(&Progress::default(), &Progress::stable(2, &held), &held);
    }
}
