//! Queues the partitions whose writes wait for a sync, until `flusher.rs` starts that sync.

use std::collections::{BTreeSet, VecDeque};

use minikafka_model::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The partitions that need a sync, each at most once, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct FlushQueue {
    queue: Mutex<Queue>,
    pub(super) changed: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    order: VecDeque<TopicPartition>,
    /// The partitions in `order`, for a quick look-up.
    members: BTreeSet<TopicPartition>,
}

impl FlushQueue {
    /// Queues a partition and wakes the flusher, unless it is queued already.
    pub(super) fn put(&self, at: TopicPartition) {
        let mut queue = self.queue.lock();
        let is_new = queue.members.insert(at);
        if is_new {
            queue.order.push_back(at);
            self.changed.notify_one();
        }
    }

    /// Takes the first partition that has no sync running. The others keep their places.
    pub(super) fn take_except(&self, running: &BTreeSet<TopicPartition>) -> Option<TopicPartition> {
        let mut queue = self.queue.lock();
        let index = queue.order.iter().position(|at| !running.contains(at))?;
        let at = queue.order.remove(index)?;
        queue.members.remove(&at);
        Some(at)
    }
}
