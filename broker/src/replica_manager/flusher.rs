//! Runs the syncs that writes wait for (`flush.messages`) on blocking threads, one at a time per partition.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use minikafka_model::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::replicas::ReplicaManager;

/// A file system can combine concurrent syncs into one journal commit.
const MAX_CONCURRENT_SYNCS: usize = 16;

/// The partitions that need a sync, each at most once, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct FlushQueue {
    queue: Mutex<(VecDeque<TopicPartition>, BTreeSet<TopicPartition>)>,
    changed: Notify,
}

impl FlushQueue {
    pub(super) fn put(&self, at: TopicPartition) {
        let (order, members) = &mut *self.queue.lock();
        if members.insert(at) {
            order.push_back(at);
            self.changed.notify_one();
        }
    }

    fn take_except(&self, running: &BTreeSet<TopicPartition>) -> Option<TopicPartition> {
        let (order, members) = &mut *self.queue.lock();
        members.take(&order.remove(order.iter().position(|at| !running.contains(at))?)?)
    }
}

impl ReplicaManager {
    pub(crate) async fn run_flushes(self: Arc<Self>) {
        let (mut tasks, mut running) = (JoinSet::new(), BTreeSet::new());
        loop {
            while running.len() < MAX_CONCURRENT_SYNCS
                && let Some(at) = self.flushes.take_except(&running)
            {
                let Some(hosted) = self.get(at) else { continue };
                let this = Arc::clone(&self);
                running.insert(at);
                tasks.spawn_blocking(move || {
                    this.logs.flush(&*this, at, &hosted);
                    at
                });
            }
            tokio::select! {
                () = self.flushes.changed.notified() => {}
                // A task fails only by a panic, which stops the broker.
                Some(Ok(at)) = tasks.join_next() => {
                    running.remove(&at);
                }
            }
        }
    }
}
