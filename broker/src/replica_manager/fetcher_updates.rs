//! Queues changes that the fetcher manager must apply.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use minikafka_model::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Partitions whose leader or fetch position changed, each at most once, and the latest thread count.
#[derive(Debug, Default)]
pub(crate) struct FetcherUpdates {
    partitions: Mutex<BTreeSet<TopicPartition>>,
    /// `num.replica.fetchers`, or 0 until it is set.
    threads: AtomicUsize,
    changed: Notify,
}

impl FetcherUpdates {
    /// Makes the manager check which thread should own the partition, and restart its fetch.
    pub(crate) fn put(&self, at: TopicPartition) {
        self.partitions.lock().insert(at);
        self.changed.notify_one();
    }

    /// Sets `num.replica.fetchers`.
    pub(crate) fn put_threads(&self, per_source: usize) {
        self.threads.store(per_source, Ordering::Release);
        self.changed.notify_one();
    }

    /// Returns the thread count per source broker, or `None` if it was never set dynamically.
    pub(crate) fn threads(&self) -> Option<usize> {
        match self.threads.load(Ordering::Acquire) {
            0 => None,
            threads => Some(threads),
        }
    }

    /// Removes and returns the queued partitions.
    pub(crate) fn take(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.partitions.lock())
    }

    /// Completes when something has been queued.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
