//! Lets a transaction notice that its consumer has given up a partition since the transaction began.
//!
//! The coordinator's check of the generation is not enough. A member that loses its partitions and rejoins an
//! unchanged group keeps its generation, but reads the uncommitted records a second time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::partitions::{Partitions, TopicPartition};

#[derive(Debug, Default)]
struct State {
    /// How often the consumer has given up partitions.
    count: u64,
    /// The number of each partition's last revocation, counted from 1.
    last: BTreeMap<TopicPartition, u64>,
}

/// The revocations of one consumer. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Revocations(Arc<Mutex<State>>);

impl Revocations {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count(&self) -> u64 {
        self.state().count
    }

    /// Records one revocation, or loss, of these partitions.
    pub(crate) fn add(&self, partitions: &Partitions) {
        let State { count, last } = &mut *self.state();
        *count += 1;
        last.extend(partitions.iter().map(|partition| (partition.clone(), *count)));
    }

    /// Whether a partition was revoked after [`Revocations::count`] had returned `count`.
    pub(crate) fn is_revoked_since(&self, count: u64, partition: &TopicPartition) -> bool {
        self.state().last.get(partition).is_some_and(|last| *last > count)
    }
}

impl PartialEq for Revocations {
    fn eq(&self, other: &Revocations) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Revocations {}
