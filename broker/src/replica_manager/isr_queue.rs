//! Queues ISR changes from leaders until the controller link sends them.

use std::collections::BTreeMap;

use minikafka_model::TopicPartition;
use minikafka_replication::{Effect, IsrProposal};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// ISR proposals that the link has not sent yet: at most one for each partition.
#[derive(Debug, Default)]
pub(crate) struct IsrQueue {
    queue: Mutex<BTreeMap<TopicPartition, IsrProposal>>,
    changed: Notify,
}

impl IsrQueue {
    /// Performs and removes the effects that concern this queue. The caller must hold the replica's lock.
    /// Otherwise one thread's late effect could withdraw or replace a newer proposal from another thread, and
    /// the leader would wait for its response forever.
    pub(super) fn absorb(&self, at: TopicPartition, effects: &mut Vec<Effect>) {
        let is_about_isr =
            |effect: &mut Effect| matches!(effect, Effect::ProposeIsr(_) | Effect::WithdrawIsr);
        for effect in effects.extract_if(.., is_about_isr) {
            match effect {
                Effect::ProposeIsr(proposal) => self.put(at, proposal),
                _ => self.withdraw(at),
            }
        }
    }

    fn put(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().insert(at, proposal);
        self.changed.notify_one();
    }

    /// Queues a proposal, unless the partition already has one that is unsent.
    pub(super) fn put_if_absent(&self, at: TopicPartition, proposal: IsrProposal) {
        self.queue.lock().entry(at).or_insert(proposal);
        self.changed.notify_one();
    }

    fn withdraw(&self, at: TopicPartition) {
        self.queue.lock().remove(&at);
    }

    /// Takes up to `max` proposals, in partition order.
    pub(crate) fn take(&self, max: usize) -> BTreeMap<TopicPartition, IsrProposal> {
        let mut queue = self.queue.lock();
        let first_left_over = queue.keys().nth(max).copied();
        let rest = match first_left_over {
            Some(at) => queue.split_off(&at),
            None => BTreeMap::new(),
        };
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

#[cfg(test)]
mod tests {
    use minikafka_model::{LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId, Uuid};

    use super::*;

    #[test]
    fn no_isr_effect_is_left_to_overtake_a_newer_proposal() {
        let at = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
        let proposal = |epoch| IsrProposal::resignation(LeaderEpoch(0), PartitionEpoch(epoch));
        let queue = IsrQueue::default();
        let mut earlier =
            vec![Effect::ProposeIsr(proposal(1)), Effect::FetchStateChanged, Effect::WithdrawIsr];
        queue.absorb(at, &mut earlier);
        assert!(queue.is_empty() && matches!(earlier[..], [Effect::FetchStateChanged]));
        queue.absorb(at, &mut vec![Effect::WithdrawIsr, Effect::ProposeIsr(proposal(2))]);
        assert_eq!(queue.take(1)[&at].partition_epoch, PartitionEpoch(2));
    }
}
