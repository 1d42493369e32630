//! Lets a transaction notice that its consumer has given up a partition since the transaction began.
//!
//! The coordinator's check of the generation is not enough. A member that loses its partitions and rejoins an
//! unchanged group keeps its generation, but reads the uncommitted records a second time.
//!
//! A recreated topic and a truncated log count as revocations too, because the offsets that were read no
//! longer apply.

use std::collections::BTreeMap;

use crate::coordinator::TopicPartition;

#[derive(Debug, Default)]
pub(super) struct Revocations {
    /// How many partitions the consumer has given up.
    count: u64,
    /// For each partition, the value of `count` just after its last revocation.
    last: BTreeMap<TopicPartition, u64>,
}

impl Revocations {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn add(&mut self, topic: &str, partition: i32) {
        self.count += 1;
        self.last.insert((topic.to_owned(), partition), self.count);
    }

    /// Whether a partition was revoked after [`Revocations::count`] had returned `count`.
    pub(super) fn is_revoked_since(&self, count: u64, partition: &TopicPartition) -> bool {
        self.last.get(partition).is_some_and(|last| *last > count)
    }
}
