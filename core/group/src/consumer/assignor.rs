//! The server-side assignors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use minikafka_model::Uuid;

use super::partitions::{Partition, Partitions};
use crate::config::Assignor;

/// Limits the balancing of groups whose members have different subscriptions.
const MAX_ROUNDS: usize = 16;

pub(super) struct Subscriber<'a> {
    /// The subscribed topics with their partition counts.
    pub(super) topics: BTreeMap<Uuid, i32>,
    pub(super) previous: &'a Partitions,
}

/// The indexes of the subscribers of each topic, by topic id and partition count.
type Topics = BTreeMap<(Uuid, i32), Vec<usize>>;

/// Assigns each partition to one of its topic's subscribers. The result is in the order of `members`.
pub(super) fn assign(assignor: Assignor, members: &[Subscriber<'_>]) -> Vec<Partitions> {
    let mut topics = Topics::new();
    for (index, member) in members.iter().enumerate() {
        for (id, count) in &member.topics {
            topics.entry((*id, *count)).or_default().push(index);
        }
    }
    match assignor {
        Assignor::Range => range(topics, members.len()),
        Assignor::Uniform => uniform(topics, members),
    }
}

fn range(topics: Topics, members: usize) -> Vec<Partitions> {
    let mut result = vec![Partitions::new(); members];
    for ((id, count), subscribers) in topics {
        let mut partitions = (0..count).map(|index| (id, index));
        let share = partitions.len() / subscribers.len();
        let extra = partitions.len() % subscribers.len();
        for (rank, member) in subscribers.into_iter().enumerate() {
            result[member].extend(partitions.by_ref().take(share + usize::from(rank < extra)));
        }
    }
    result
}

/// Keeps the previous owners, gives the other partitions to the least loaded subscribers, then balances.
fn uniform(topics: Topics, members: &[Subscriber<'_>]) -> Vec<Partitions> {
    let mut taken = Partitions::new();
    let mut result: Vec<Partitions> = Vec::new();
    for member in members {
        let valid =
            |(id, index): &Partition| member.topics.get(id).is_some_and(|count| (0..*count).contains(index));
        result.push(member.previous.iter().copied().filter(|it| valid(it) && taken.insert(*it)).collect());
    }
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, subscribers)| subscribers.len());
    for ((id, count), subscribers) in topics {
        let mut loads: BinaryHeap<_> =
            subscribers.iter().map(|&it| Reverse((result[it].len(), it))).collect();
        for partition in (0..count).map(|index| (id, index)).filter(|it| !taken.contains(it)) {
            let Reverse((load, member)) = loads.pop().expect("a listed topic has a subscriber");
            result[member].insert(partition);
            loads.push(Reverse((load + 1, member)));
        }
    }
    for _ in 0..MAX_ROUNDS {
        if !balance(&mut result, members) {
            break;
        }
    }
    result
}

/// Moves partitions from the most loaded members to the least loaded ones. Returns whether any moved.
fn balance(result: &mut [Partitions], members: &[Subscriber<'_>]) -> bool {
    let mut loads: BTreeSet<(usize, usize)> = result.iter().map(Partitions::len).zip(0..).collect();
    let mut moved = false;
    while let Some((high, from)) = loads.pop_last() {
        let movable = |&(low, to): &(usize, usize)| {
            let last_of = |id: &Uuid| result[from].range((*id, 0)..=(*id, i32::MAX)).next_back();
            // Starting at a different topic each time spreads every topic over the members.
            let topics = members[to].topics.keys();
            let first = low.checked_rem(topics.len())?;
            Some((low, to, *topics.clone().skip(first).chain(topics.take(first)).find_map(last_of)?))
        };
        if let Some((low, to, partition)) =
            loads.iter().take_while(|(low, _)| low + 1 < high).find_map(movable)
        {
            result[from].remove(&partition);
            result[to].insert(partition);
            loads.remove(&(low, to));
            loads.extend([(low + 1, to), (high - 1, from)]);
            moved = true;
        }
    }
    moved
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(assignor: Assignor, topics: &[BTreeMap<Uuid, i32>], previous: &[Partitions]) -> Vec<Partitions> {
        let members =
            topics.iter().cloned().zip(previous).map(|(topics, previous)| Subscriber { topics, previous });
        assign(assignor, &members.collect::<Vec<_>>())
    }

    #[test]
    fn range_keeps_equal_partition_numbers_together() {
        let topics = BTreeMap::from([(Uuid(1), 7), (Uuid(2), 7)]);
        let result = run(Assignor::Range, &vec![topics; 3], &vec![Partitions::new(); 3]);
        let indexes: Vec<Vec<i32>> = result.iter().map(|it| it.iter().map(|p| p.1).collect()).collect();
        assert_eq!(indexes, [vec![0, 1, 2, 0, 1, 2], vec![3, 4, 3, 4], vec![5, 6, 5, 6]]);
    }

    #[test]
    fn uniform_is_complete_balanced_and_sticky() {
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let all: BTreeMap<_, _> = (1..5).map(|id| (Uuid(id), rng.i32(1..12))).collect();
            let same = seed % 2 == 0;
            let mut topics = Vec::<BTreeMap<_, _>>::new();
            let mut previous = Vec::new();
            for size in 1..8 {
                topics.push(all.clone().into_iter().filter(|_| same || rng.bool()).collect());
                previous.push(Partitions::new());
                let result = run(Assignor::Uniform, &topics, &previous);
                let wanted: Partitions = topics
                    .iter()
                    .flatten()
                    .flat_map(|(id, count)| (0..*count).map(|index| (*id, index)))
                    .collect();
                let mut assigned: Vec<_> = result.iter().flatten().copied().collect();
                assigned.sort();
                assert!(assigned.iter().eq(&wanted), "seed {seed}");
                for (owner, owned) in result.iter().enumerate() {
                    for (id, _) in owned {
                        assert!(topics[owner].contains_key(id));
                        let mut others = (0..size).filter(|it| topics[*it].contains_key(id));
                        assert!(others.all(|it| result[it].len() + 1 >= owned.len()), "seed {seed}");
                    }
                    assert!(!same || owner == size - 1 || owned.is_subset(&previous[owner]), "seed {seed}");
                }
                previous = result;
            }
        }
    }
}
