//! The `simple` assignor. Members need not revoke a partition, so an assignment depends only on the members
//! and their topics. It is never stored: a new coordinator computes the same one.
//! Moving a partition costs nothing, because a member keeps its record locks.

use std::collections::BTreeMap;

use minikafka_model::Uuid;

use crate::consumer::partitions::Partitions;

/// Assigns partitions to members. `members` has the id and partition count of each member's topics. Returns
/// the assignments in the same order. Every subscriber of a topic gets at least one of its partitions, and
/// all partitions of a topic get the same number of members.
///
/// With three members and two partitions, each partition needs two members. The list 0, 0, 1, 1 is dealt out
/// in turn, which gives {0, 1}, {0} and {1}.
pub(super) fn assign(members: &[Vec<(Uuid, i32)>]) -> Vec<Partitions> {
    let mut topics = BTreeMap::<(Uuid, i32), Vec<usize>>::new();
    for (member, subscribed) in members.iter().enumerate() {
        for topic in subscribed {
            topics.entry(*topic).or_default().push(member);
        }
    }

    let mut assignments = vec![Partitions::new(); members.len()];
    // `dealt` is not reset between topics, so that the first member does not get the extra partition of each.
    let mut dealt = 0;
    for ((id, count), subscribers) in topics {
        let members_per_partition = subscribers.len().div_ceil(count.max(1) as usize);
        for index in (0..count).flat_map(|index| std::iter::repeat_n(index, members_per_partition)) {
            let member = subscribers[dealt % subscribers.len()];
            assignments[member].insert((id, index));
            dealt += 1;
        }
    }
    assignments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_and_every_partition_is_used_evenly() {
        for (members, partitions) in (1..12).flat_map(|members| (1..12).map(move |count| (members, count))) {
            let assignments = assign(&vec![vec![(Uuid(1), partitions), (Uuid(2), partitions)]; members]);
            let sizes: Vec<_> = assignments.iter().map(Partitions::len).collect();
            assert!(sizes.iter().all(|size| *size >= 2 && size.abs_diff(sizes[0]) <= 1), "{sizes:?}");
            for index in 0..partitions {
                let sharing = assignments.iter().filter(|owned| owned.contains(&(Uuid(2), index))).count();
                assert_eq!(sharing, members.div_ceil(partitions as usize));
            }
        }
    }
}
