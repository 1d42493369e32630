//! The server-side assignors of consumer groups (KIP-848), `range` and `uniform`. They compute the target
//! assignment, to which `reconcile.rs` then moves the members.
//!
//! A member is identified by its index in the input. Its *load* is the number of its partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use minikafka_model::Uuid;

use super::partitions::{Partition, Partitions};
use crate::config::Assignor;

/// The most rounds of [`balance`] in one assignment. Only members with different subscriptions need several.
const MAX_ROUNDS: usize = 16;

/// What an assignor knows of a member.
pub(super) struct Subscriber<'a> {
    /// The subscribed topics with their partition counts.
    pub(super) topics: BTreeMap<Uuid, i32>,
    /// The member's last target, which may include partitions that it no longer subscribes to.
    pub(super) previous: &'a Partitions,
}

impl Subscriber<'_> {
    /// Whether the partition exists and belongs to a subscribed topic.
    pub(super) fn subscribes_to(&self, (topic, index): &Partition) -> bool {
        self.topics.get(topic).is_some_and(|count| (0..*count).contains(index))
    }
}

/// The indexes of the subscribers of each topic, by topic id and partition count.
type Topics = BTreeMap<(Uuid, i32), Vec<usize>>;

/// Orders members by their load, and then by their index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    partitions: usize,
    member: usize,
}

impl Load {
    fn of(member: usize, targets: &[Partitions]) -> Load {
        Load { partitions: targets[member].len(), member }
    }
}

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

/// Divides each topic among its subscribers in order: 7 partitions among 3 give 0-2, 3-4 and 5-6. Topics
/// with the same size and subscribers are divided alike, which lets an application join them by key.
fn range(topics: Topics, member_count: usize) -> Vec<Partitions> {
    let mut targets = vec![Partitions::new(); member_count];
    for ((id, count), subscribers) in topics {
        let mut partitions = (0..count).map(|index| (id, index));
        let share = partitions.len() / subscribers.len();
        let remainder = partitions.len() % subscribers.len();

        for (rank, member) in subscribers.into_iter().enumerate() {
            let length = if rank < remainder { share + 1 } else { share };
            targets[member].extend(partitions.by_ref().take(length));
        }
    }
    targets
}

/// Keeps the previous owners, gives the other partitions to the least loaded subscribers, then balances.
fn uniform(topics: Topics, members: &[Subscriber<'_>]) -> Vec<Partitions> {
    // The previous targets can overlap if they come from a classic group. The first owner then wins.
    let mut kept = Partitions::new();
    let mut targets: Vec<Partitions> = Vec::new();
    for member in members {
        let subscribed = member.previous.iter().copied().filter(|partition| member.subscribes_to(partition));
        targets.push(subscribed.filter(|partition| kept.insert(*partition)).collect());
    }

    // The topics with the fewest subscribers leave the least choice, so they go first.
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, subscribers)| subscribers.len());
    for ((id, count), subscribers) in topics {
        let mut loads: BinaryHeap<_> =
            subscribers.iter().map(|&member| Reverse(Load::of(member, &targets))).collect();
        for partition in (0..count).map(|index| (id, index)).filter(|partition| !kept.contains(partition)) {
            let Reverse(lowest) = loads.pop().expect("a listed topic has a subscriber");
            targets[lowest.member].insert(partition);
            loads.push(Reverse(Load::of(lowest.member, &targets)));
        }
    }

    for _ in 0..MAX_ROUNDS {
        if !balance(&mut targets, members) {
            break;
        }
    }
    targets
}

/// Moves partitions from the most loaded members to the least loaded ones. Returns whether any moved.
///
/// A member that can give nothing away drops out of this round. Later moves may lower the load of another
/// member, which could then take a partition from it. So a further round can find more moves.
fn balance(targets: &mut [Partitions], members: &[Subscriber<'_>]) -> bool {
    let mut loads: BTreeSet<Load> = (0..targets.len()).map(|member| Load::of(member, targets)).collect();
    let mut moved = false;
    while let Some(giver) = loads.pop_last() {
        // With a difference of one, a move would only swap the two loads.
        let mut takers = loads.iter().take_while(|taker| taker.partitions + 1 < giver.partitions);
        let possible_move = takers.find_map(|taker| {
            let partition = pick_partition(&targets[giver.member], &members[taker.member], taker.partitions)?;
            Some((*taker, partition))
        });
        let Some((taker, partition)) = possible_move else { continue };

        targets[giver.member].remove(&partition);
        targets[taker.member].insert(partition);
        loads.remove(&taker);
        loads.extend([Load::of(taker.member, targets), Load::of(giver.member, targets)]);
        moved = true;
    }
    moved
}

/// Picks the last of the `offered` partitions of a topic that `taker` subscribes to.
///
/// The taker's `load` selects the topic that is tried first. Since the load rises with each move, the taker
/// takes from its topics in turn, which spreads each topic over the members.
fn pick_partition(offered: &Partitions, taker: &Subscriber<'_>, load: usize) -> Option<Partition> {
    if taker.topics.is_empty() {
        return None;
    }

    let first = load % taker.topics.len();
    let mut rotated = taker.topics.keys().skip(first).chain(taker.topics.keys().take(first));
    rotated.find_map(|&topic| offered.range((topic, 0)..=(topic, i32::MAX)).next_back().copied())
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
        let indexes: Vec<Vec<i32>> =
            result.iter().map(|target| target.iter().map(|(_, index)| *index).collect()).collect();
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
                        let mut others = (0..size).filter(|other| topics[*other].contains_key(id));
                        assert!(others.all(|other| result[other].len() + 1 >= owned.len()), "seed {seed}");
                    }
                    assert!(!same || owner == size - 1 || owned.is_subset(&previous[owner]), "seed {seed}");
                }
                previous = result;
            }
        }
    }
}
