//! The queue between appends and the flusher.

use std::collections::{BTreeSet, VecDeque};

use minikafka_model::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The partitions that need a sync, each at most once, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct FlushQueue {
    queue: Mutex<(VecDeque<TopicPartition>, BTreeSet<TopicPartition>)>,
    pub(super) changed: Notify,
}

impl FlushQueue {
    pub(super) fn put(&self, at: TopicPartition) {
        let (order, members) = &mut *self.queue.lock();
        if members.insert(at) {
            order.push_back(at);
            self.changed.notify_one();
        }
    }

    pub(super) fn take_except(&self, running: &BTreeSet<TopicPartition>) -> Option<TopicPartition> {
        let (order, members) = &mut *self.queue.lock();
        members.take(&order.remove(order.iter().position(|at| !running.contains(at))?)?)
    }
}
