//! Chooses which partitions a fetch reads first when the response budget (`response_budget.rs`) has no space
//! for all of them. Otherwise the last partitions of a request could starve.
//!
//! The client cannot be relied on to rotate its partitions, because by its own limits they all fit. The
//! broker cannot simply continue after the last partition that it served either: some clients shuffle their
//! partitions, and most leave out those for which they have just received records. So each connection
//! remembers when each partition was last served, and reads the one that has waited longest first.

use std::sync::Arc;

use foldhash::HashMap;
use minikafka_model::TopicPartition;
use parking_lot::Mutex;
use rand::RngExt;

/// The read order that the fetches of one connection share.
pub(crate) type ReadOrderOfConnection = Arc<Mutex<ReadOrder>>;

/// Remembers when each partition was last served.
#[derive(Debug, Default)]
pub(crate) struct ReadOrder {
    /// For each partition, the number of the last response that served it.
    last_served: HashMap<TopicPartition, u64>,
    /// How many responses have been recorded.
    responses: u64,
    /// The size of `last_served` when the partitions that this broker no longer hosts were last removed.
    len_after_sweep: usize,
}

impl ReadOrder {
    /// Sorts `reads` so that the partition that has waited longest comes first. Ties start at a random place,
    /// or a client that keeps reconnecting would always get the same partitions.
    pub(crate) fn sort<T>(&self, reads: &mut [T], partition: impl Fn(&T) -> TopicPartition) {
        if reads.len() > 1 {
            reads.rotate_left(rand::rng().random_range(0..reads.len()));
            // The sort is stable, and `None` comes first: a partition that has never been served.
            reads.sort_by_cached_key(|read| self.last_served.get(&partition(read)).copied());
        }
    }

    /// Records the partitions that a response has served.
    pub(crate) fn record(&mut self, served: &[TopicPartition], is_hosted: impl Fn(TopicPartition) -> bool) {
        self.responses += 1;
        self.last_served.extend(served.iter().map(|at| (*at, self.responses)));

        // Remove the partitions that are no longer hosted. Doing so only when the table has doubled keeps the
        // cost per partition constant.
        if self.last_served.len() > 2 * self.len_after_sweep {
            self.last_served.retain(|at, _| is_hosted(*at));
            self.len_after_sweep = self.last_served.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    /// Changes the partitions of a request, given its number and those of the last response.
    type Listing = fn(&mut Vec<TopicPartition>, usize, &[TopicPartition]);

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex(index) }
    }

    #[test]
    fn each_partition_has_one_turn_in_a_round_whatever_the_client_lists() {
        let listings: [Listing; 4] = [
            |_, _, _| {},
            |listed, request, _| listed.rotate_left(request),
            |listed, request, _| listed[request % 3..].reverse(),
            |listed, _, buffered| listed.retain(|at| !buffered.contains(at)),
        ];
        for list in listings {
            let mut order = ReadOrder::default();
            let mut served = Vec::new();
            for _round in 0..3 {
                let mut in_round = BTreeSet::new();
                for request in 0..6 {
                    let mut listed = Vec::from_iter((0..12).map(partition));
                    list(&mut listed, request, &served);
                    order.sort(&mut listed, |at| *at);
                    served = listed[..2].to_vec();
                    order.record(&served, |_| true);
                    in_round.extend(served.iter().copied());
                }
                assert_eq!(in_round.len(), 12);
            }
        }
    }

    #[test]
    fn new_connections_start_at_different_partitions() {
        let first = |_| {
            let mut listed = [0, 1, 2].map(partition);
            ReadOrder::default().sort(&mut listed, |at| *at);
            listed[0]
        };
        assert_eq!((0..200).map(first).collect::<BTreeSet<_>>().len(), 3);
    }

    #[test]
    fn deleted_partitions_are_forgotten() {
        let mut order = ReadOrder::default();
        for at in (0..1000).map(partition) {
            order.record(&[at], |hosted| hosted == at);
        }
        assert!(order.last_served.len() < 5);
    }
}
