//! Finds what keeps a group from consuming a partition, for the fields `obstacle` and `obstacles` of the
//! routes for groups.
//!
//! The fields exist for programs that were written for releases up to 0.4.0. The pages show the findings of
//! `explain` instead, which cover more causes.

use std::collections::BTreeMap;

use minikafka_lab_engine::{State, led};
use minikafka_watch::partition_key;
use serde::Serialize;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Obstacle {
    NoLeader,
    /// The group has reached the last stable offset.
    OpenTransaction,
    /// The committed offset is below the log start.
    Deleted,
    /// The committed offset is above the log end, as after a truncation.
    BeyondEnd,
    /// The group has members, but none owns the partition.
    Unassigned,
}

/// One kind of obstacle, with the number of partitions that have it and the first of those partitions.
#[derive(Serialize)]
pub(super) struct Obstructed {
    pub(super) code: Obstacle,
    pub(super) count: usize,
    pub(super) topic: String,
    pub(super) partition: i32,
}

/// The worst obstacle for a group that has `committed` this offset in the partition. `is_unowned` means that
/// the group is stable, and no member has the partition.
pub(super) fn of_partition(
    state: &State,
    (topic, partition): (&str, i32),
    committed: Option<i64>,
    is_unowned: bool,
) -> Option<Obstacle> {
    let key = partition_key(topic, partition);
    let leader = state.view.partitions.get(&key)?.state.leader;
    if !leader.is_some_and(|id| state.view.responds(id)) {
        return Some(Obstacle::NoLeader);
    }

    let (log, committed) = led(&state.observed, &state.view, &key).zip(committed)?;
    // In a growing log, a commit beyond the log end may only mean that the leader's report is older.
    let is_growing = state.observed.nodes.values().any(|node| node.records_per_s.contains_key(&key));
    // A marker may lie between the group's last record and the open transaction.
    let is_at_transaction = log.unstable_from.is_some_and(|from| (from - 1..=from).contains(&committed));

    if committed < log.log_start {
        Some(Obstacle::Deleted)
    } else if committed > log.log_end && !is_growing {
        Some(Obstacle::BeyondEnd)
    } else if is_at_transaction {
        Some(Obstacle::OpenTransaction)
    } else {
        (is_unowned && committed < log.high_watermark).then_some(Obstacle::Unassigned)
    }
}

/// Groups the partitions by their obstacle, worst obstacle first.
pub(super) fn summarize<'a>(
    partitions: impl Iterator<Item = (&'a str, i32, Option<Obstacle>)>,
) -> Vec<Obstructed> {
    let mut found = BTreeMap::new();
    for (topic, partition, obstacle) in partitions {
        if let Some(code) = obstacle {
            let first = || Obstructed { code, count: 0, topic: topic.to_owned(), partition };
            found.entry(code).or_insert_with(first).count += 1;
        }
    }
    found.into_values().collect()
}
