//! Queues ISR changes from leaders until the controller link sends them.

use std::collections::BTreeMap;

use minikafka_model::TopicPartition;
use minikafka_replication::IsrProposal;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// ISR proposals that the link has not sent yet: at most one for each partition.
#[derive(Debug, Default)]
pub(crate) struct IsrQueue {
    queue: Mutex<BTreeMap<TopicPartition, IsrProposal>>,
    changed: Notify,
}

impl IsrQueue {
    pub(super) fn put(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().insert(at, proposal);
        self.changed.notify_one();
    }

    pub(super) fn put_if_absent(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().entry(at).or_insert(proposal);
        self.changed.notify_one();
    }

    pub(super) fn withdraw(&self, at: TopicPartition) {
        self.queue.lock().remove(&at);
    }

    /// Takes up to `max` proposals.
    pub(crate) fn take(&self, max: usize) -> BTreeMap<TopicPartition, IsrProposal> {
        let mut queue = self.queue.lock();
        let rest = queue.keys().nth(max).copied().map(|at| queue.split_off(&at)).unwrap_or_default();
        std::mem::replace(&mut *queue, rest)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Completes when something has been queued.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}
