//! Decides which replicas move, and which replica is each partition's preferred leader. It does no I/O.
//!
//! Both decisions are made by [`spread`], which takes one [`Demand`] for each partition: how many brokers the
//! partition needs, which it must keep, and which it may choose from.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_command::reassignment::{Assignment, Partition};
use minikafka_model::BrokerId;

use super::spread::{Demand, spread};

#[derive(Debug, Clone, Default)]
pub(super) struct Broker {
    /// The broker's rack. All brokers without a rack are treated as one additional rack.
    pub(super) rack: Option<String>,
    /// Whether the broker can get new replicas: it runs, and is neither cordoned nor being drained. A broker
    /// that is down or cordoned keeps its replicas, unless it is drained.
    pub(super) accepts_replicas: bool,
}

#[derive(Debug, Clone)]
pub(super) enum Goal {
    /// Moves the replicas of these brokers, and no others.
    Drain(BTreeSet<BrokerId>),
    /// Evens out replicas and preferred leaders, and gives each partition at least `min_replicas` replicas.
    Balance { min_replicas: usize },
}

impl Goal {
    pub(super) fn drains(&self, broker: BrokerId) -> bool {
        matches!(self, Goal::Drain(brokers) if brokers.contains(&broker))
    }

    /// Whether a partition with these replicas may have to move.
    pub(super) fn concerns(&self, replicas: &[BrokerId]) -> bool {
        matches!(self, Goal::Balance { .. }) || replicas.iter().any(|id| self.drains(*id))
    }
}

/// A partition has more replicas than there are brokers for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooFewBrokers {
    pub(super) partition: Partition,
    pub(super) needed: usize,
    pub(super) available: usize,
}

/// Returns the new replicas of the partitions that change.
pub(super) fn plan(
    brokers: &BTreeMap<BrokerId, Broker>,
    current: &Assignment,
    goal: &Goal,
) -> Result<Assignment, TooFewBrokers> {
    // `spread` works on indexes, so number the brokers, racks and topics in sorted order.
    let ids = distinct(brokers.keys().chain(current.values().flatten()).copied());
    let rack = |id: &BrokerId| brokers.get(id).and_then(|it| it.rack.as_deref());
    let rack_names = distinct(ids.iter().map(rack));
    let racks: Vec<_> = ids.iter().map(|id| index(&rack_names, &rack(id))).collect();
    let topics = distinct(current.keys().map(|(topic, _)| topic));
    let before: Vec<Vec<_>> =
        current.values().map(|replicas| replicas.iter().map(|id| index(&ids, id)).collect()).collect();

    // A drain moves only the replicas of the drained brokers. A balance may move any, except those on a
    // broker that is down or cordoned.
    let accepts_new = |broker: &usize| {
        !goal.drains(ids[*broker]) && brokers.get(&ids[*broker]).is_some_and(|it| it.accepts_replicas)
    };
    let keeps_replicas = |broker: &usize| match goal {
        Goal::Drain(drained) => !drained.contains(&ids[*broker]),
        Goal::Balance { .. } => !accepts_new(broker),
    };
    let accepting: Vec<_> = (0..ids.len()).filter(accepts_new).collect();

    // First choose the replicas of each partition.
    let mut demands = Vec::new();
    for (partition, replicas) in current.keys().zip(&before) {
        let fixed: Vec<_> = replicas.iter().copied().filter(keeps_replicas).collect();
        let count = match goal {
            Goal::Drain(_) => replicas.len(),
            Goal::Balance { min_replicas } => replicas.len().max(*min_replicas),
        };
        let available = accepting.len() + fixed.iter().filter(|broker| !accepts_new(broker)).count();
        if available < count {
            return Err(TooFewBrokers { partition: partition.clone(), needed: count, available });
        }
        let topic = index(&topics, &&partition.0);
        demands.push(Demand { topic, fixed, count, candidates: &accepting, current: replicas });
    }
    place_user_topics_first(&racks, &topics, &mut demands);
    let after = spread(&racks, &demands);

    // Then choose the preferred leaders among those replicas. `spread` solves that too: each partition needs
    // one broker and currently has its first replica, and all brokers count as one rack.
    let electable: Vec<Vec<_>> =
        after.iter().map(|it| it.iter().copied().filter(accepts_new).collect()).collect();
    for (demand, candidates) in demands.iter_mut().zip(&electable) {
        let current = demand.current.get(..1).unwrap_or_default();
        let fixed = current.iter().copied().filter(keeps_replicas).collect();
        *demand = Demand { topic: demand.topic, fixed, count: current.len(), candidates, current };
    }
    let leaders = spread(&vec![0; ids.len()], &demands);

    // List the leader first, then the other old replicas in their old order, then the new ones.
    let mut changes = Assignment::new();
    for (n, (partition, mut replicas)) in current.keys().zip(after).enumerate() {
        let old_position =
            |broker: &usize| before[n].iter().position(|it| it == broker).unwrap_or(usize::MAX);
        let is_follower = |broker: &usize| !leaders[n].contains(broker);
        replicas.sort_by_key(|broker| (is_follower(broker), old_position(broker)));
        if replicas != before[n] {
            changes.insert(partition.clone(), replicas.into_iter().map(|broker| ids[broker]).collect());
        }
    }
    Ok(changes)
}

/// If any user topic gains replicas, places the user topics alone, and marks the result as fixed.
///
/// Internal topics such as `__consumer_offsets` have many small partitions, which count as much as large
/// ones. If all topics were placed together with the fewest moves, the user topics would get only the brokers
/// that the internal topics have not filled.
fn place_user_topics_first(racks: &[usize], topics: &[&String], demands: &mut [Demand<'_>]) {
    let is_user_topic = |it: &Demand<'_>| !topics[it.topic].starts_with("__");
    let user_demands: Vec<_> = demands.iter().filter(|it| is_user_topic(it)).cloned().collect();
    if user_demands.iter().any(|it| it.count > it.current.len()) {
        for (demand, brokers) in
            demands.iter_mut().filter(|it| is_user_topic(it)).zip(spread(racks, &user_demands))
        {
            demand.fixed = brokers;
        }
    }
}

/// Returns the items sorted and without duplicates.
fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    BTreeSet::from_iter(items).into_iter().collect()
}

/// Returns the position of an item that is known to be in `sorted`.
fn index<T: Ord>(sorted: &[T], item: &T) -> usize {
    sorted.partition_point(|it| it < item)
}

#[cfg(test)]
#[path = "planner_tests.rs"]
mod tests;
