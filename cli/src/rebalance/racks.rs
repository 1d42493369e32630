//! Warns if a plan leaves partitions in fewer racks, or if only some brokers have a rack.

use std::collections::BTreeSet;

use minikafka_command::reassignment::{Assignment, join, name};
use minikafka_model::BrokerId;

use super::planner::Goal;
use super::snapshot::Snapshot;

pub(super) fn warnings(snapshot: &Snapshot, targets: &Assignment, goal: &Goal) -> Vec<String> {
    lost_racks(snapshot, targets, goal).into_iter().chain(missing_racks(snapshot, goal)).collect()
}

/// Returns a warning if the plan leaves some partition in fewer racks than it has now.
fn lost_racks(snapshot: &Snapshot, targets: &Assignment, goal: &Goal) -> Option<String> {
    let rack = |id: &BrokerId| snapshot.brokers.get(id)?.rack.as_deref();
    let racks = |replicas: &[BrokerId]| BTreeSet::from_iter(replicas.iter().filter_map(rack));
    let narrowed =
        targets.iter().filter(|(key, after)| racks(after).len() < racks(&snapshot.assignment[key]).len());
    let narrowed: Vec<_> = narrowed.collect();
    let (first, _) = narrowed.first()?;

    // Look for brokers that are down or cordoned, in a rack that one of these partitions will lack.
    let adds_rack = |id: &BrokerId| {
        rack(id).is_some_and(|rack| narrowed.iter().any(|(_, after)| !racks(after).contains(rack)))
    };
    let unavailable =
        snapshot.brokers.iter().filter(|(id, broker)| !broker.accepts_replicas && !goal.drains(**id));
    let useful_brokers: Vec<_> = unavailable.map(|(id, _)| *id).filter(adds_rack).collect();
    let remedy = if useful_brokers.is_empty() {
        "add a broker in another rack".to_owned()
    } else {
        format!("start or uncordon broker {}", join(useful_brokers))
    };
    Some(format!(
        "{} partition(s), such as {}, end up in fewer racks; to restore the spread, {remedy}, and run `minikafka cluster \
         balance`",
        narrowed.len(),
        name(first)
    ))
}

/// Returns a warning if some of the remaining brokers have a rack and others do not.
fn missing_racks(snapshot: &Snapshot, goal: &Goal) -> Option<String> {
    let staying = snapshot.brokers.iter().filter(|(id, _)| !goal.drains(**id));
    let (with_rack, without): (Vec<_>, Vec<_>) = staying.partition(|(_, broker)| broker.rack.is_some());
    if with_rack.is_empty() || without.is_empty() {
        return None;
    }
    let ids = join(without.into_iter().map(|(id, _)| id));
    Some(format!(
        "broker {ids} has no broker.rack, and counts as a further rack; set it and restart that broker"
    ))
}
