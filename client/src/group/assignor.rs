//! The assignors that the leader of a classic group runs.
//!
//! They have the protocol names of Kafka's assignors, so a group can mix clients. A member is identified by
//! its index in `members`, and its *share* is the list of partitions that it gets.

use std::collections::{BTreeMap, BTreeSet};

use crate::coordinator::{Partitions, TopicPartition};

/// The number of partitions of each topic, by name.
pub(super) type PartitionCounts = BTreeMap<String, usize>;

/// A member's subscription.
#[derive(Debug, Default)]
pub(super) struct Subscriber {
    pub(super) topics: BTreeSet<String>,
    /// The partitions that the member claims to own when it joins.
    pub(super) owned: Partitions,
    /// The generation in which it owned those partitions, or -1.
    pub(super) generation: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assignor {
    Range,
    RoundRobin,
    CooperativeSticky,
}

impl Assignor {
    /// Accepts a protocol name or the class name of the Java client.
    pub(super) fn named(name: &str) -> Option<Assignor> {
        match name.trim().trim_start_matches("org.apache.kafka.clients.consumer.") {
            "range" | "RangeAssignor" => Some(Assignor::Range),
            "roundrobin" | "RoundRobinAssignor" => Some(Assignor::RoundRobin),
            "cooperative-sticky" | "CooperativeStickyAssignor" => Some(Assignor::CooperativeSticky),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Returns the partitions of each member, in the order of `members`.
    pub(super) fn assign(self, members: &[Subscriber], counts: &PartitionCounts) -> Vec<Partitions> {
        let mut shares = vec![Vec::new(); members.len()];
        match self {
            Assignor::Range => range(members, counts, &mut shares),
            Assignor::RoundRobin => round_robin(members, counts, &mut shares),
            Assignor::CooperativeSticky => cooperative_sticky(members, counts, &mut shares),
        }
        shares.into_iter().map(Partitions::from_iter).collect()
    }
}

/// Lists the partitions of one entry of [`PartitionCounts`].
fn partitions((topic, count): (&String, &usize)) -> impl Iterator<Item = TopicPartition> {
    (0..).take(*count).map(|index| (topic.clone(), index))
}

/// The indexes of the members that subscribe to `topic`.
fn subscribers(members: &[Subscriber], topic: &str) -> impl Iterator<Item = usize> {
    (0..members.len()).filter(move |index| members[*index].topics.contains(topic))
}

/// Splits each topic into consecutive ranges. Seven partitions for three subscribers give 0-2, 3-4 and 5-6.
fn range(members: &[Subscriber], counts: &PartitionCounts, shares: &mut [Vec<TopicPartition>]) {
    for (topic, count) in counts {
        let mut unassigned = partitions((topic, count));
        let subscriber_count = subscribers(members, topic).count();

        for (rank, member) in subscribers(members, topic).enumerate() {
            let even_share = count / subscriber_count;
            let gets_extra = rank < count % subscriber_count;
            let size = if gets_extra { even_share + 1 } else { even_share };
            shares[member].extend(unassigned.by_ref().take(size));
        }
    }
}

/// Gives the partitions of all topics to the members in turn, skipping those that do not subscribe.
fn round_robin(members: &[Subscriber], counts: &PartitionCounts, shares: &mut [Vec<TopicPartition>]) {
    let mut turns = (0..members.len()).cycle();
    for (topic, index) in counts.iter().flat_map(partitions) {
        let mut one_lap = turns.by_ref().take(members.len());
        if let Some(member) = one_lap.find(|member| members[*member].topics.contains(&topic)) {
            shares[member].push((topic, index));
        }
    }
}

/// Leaves partitions with their owners as far as the balance allows (KIP-429).
fn cooperative_sticky(members: &[Subscriber], counts: &PartitionCounts, shares: &mut [Vec<TopicPartition>]) {
    let owners = current_owners(members);

    // An owner keeps a partition if it still subscribes to the topic.
    let mut free = Vec::new();
    for partition in counts.iter().flat_map(partitions) {
        match owners.get(&partition) {
            Some(&owner) if members[owner].topics.contains(&partition.0) => shares[owner].push(partition),
            _ => free.push(partition),
        }
    }

    // Each remaining partition goes to the subscriber that has the fewest partitions.
    for partition in free {
        if let Some(member) = subscribers(members, &partition.0).min_by_key(|member| shares[*member].len()) {
            shares[member].push(partition);
        }
    }

    while let Some(Move { from, index, to }) = balancing_move(members, shares) {
        let partition = shares[from].remove(index);
        shares[to].push(partition);
    }

    // A partition that moves stays unassigned until its owner has revoked it, or two members would read it.
    // That owner then rejoins, and the next rebalance finds the partition free.
    for (member, share) in shares.iter_mut().enumerate() {
        share.retain(|partition| owners.get(partition).is_none_or(|owner| *owner == member));
    }
}

/// The member that claims each partition. Of conflicting claims, the one from the latest generation wins.
fn current_owners(members: &[Subscriber]) -> BTreeMap<&TopicPartition, usize> {
    let mut by_generation: Vec<usize> = (0..members.len()).collect();
    by_generation.sort_by_key(|member| members[*member].generation);

    let mut owners = BTreeMap::new();
    for member in by_generation {
        owners.extend(members[member].owned.iter().map(|partition| (partition, member)));
    }
    owners
}

/// Passes the partition at `index` in the share of member `from` to member `to`.
struct Move {
    from: usize,
    index: usize,
    to: usize,
}

/// Finds a partition to move to a subscriber whose share is smaller by at least two, trying the largest share
/// first. With a difference of one, the partition would move back and forth forever.
fn balancing_move(members: &[Subscriber], shares: &[Vec<TopicPartition>]) -> Option<Move> {
    let mut by_load: Vec<usize> = (0..members.len()).collect();
    by_load.sort_by_key(|member| shares[*member].len());

    for &from in by_load.iter().rev() {
        for &to in by_load.iter().take_while(|to| shares[**to].len() + 1 < shares[from].len()) {
            // Search from the end: a share begins with the partitions that its member already owns.
            let movable = shares[from].iter().rposition(|(topic, _)| members[to].topics.contains(topic));
            if let Some(index) = movable {
                return Some(Move { from, index, to });
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Assigns topics `a` and `b` of three partitions. A member is its topics and its partitions of `a`.
    fn assign(assignor: Assignor, members: &[(&str, &[i32])]) -> Vec<String> {
        let members = (0..).zip(members).map(|(generation, (topics, owned))| Subscriber {
            topics: topics.chars().map(String::from).collect(),
            owned: owned.iter().map(|index| ("a".to_owned(), *index)).collect(),
            generation,
        });
        let shares =
            assignor.assign(&members.collect::<Vec<_>>(), &[("a".to_owned(), 3), ("b".to_owned(), 3)].into());
        shares
            .iter()
            .map(|share| share.iter().map(|(topic, index)| format!("{topic}{index}")).collect())
            .collect()
    }

    #[test]
    fn range_keeps_equal_indexes_together_and_round_robin_alternates() {
        let members: [(&str, &[i32]); 3] = [("ab", &[]), ("", &[]), ("ab", &[])];
        assert_eq!(assign(Assignor::Range, &members), ["a0a1b0b1", "", "a2b2"]);
        assert_eq!(assign(Assignor::RoundRobin, &members), ["a0a2b1", "", "a1b0b2"]);
    }

    #[test]
    fn a_cooperative_move_takes_two_rebalances() {
        let sticky = |members: &[(&str, &[i32])]| assign(Assignor::CooperativeSticky, members);
        assert_eq!(sticky(&[("a", &[0, 1, 2]), ("a", &[])]), ["a0a1", ""]);
        assert_eq!(sticky(&[("a", &[0, 1]), ("a", &[])]), ["a0a1", "a2"]);
        assert_eq!(sticky(&[("b", &[0]), ("a", &[])]), ["b0b1b2", "a1a2"], "the owner has unsubscribed");
        assert_eq!(sticky(&[("a", &[0, 1]), ("a", &[1, 2, 9])]), ["a0", "a1a2"], "the later claim wins");
        assert_eq!(sticky(&[("ab", &[]), ("a", &[])]), ["b0b1b2", "a0a1a2"]);
    }
}
