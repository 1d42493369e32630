//! Applies `follower.replication.throttled.rate` to one fetcher's stream.
//!
//! A leader sends records for every partition in the fetch session. Throttled partitions therefore wait
//! outside the session, and take turns: each is *released* into the session for one response.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use minikafka_model::{Mono, TopicPartition};

use super::state::FetcherContext;
use crate::replica_manager::THROTTLE_INTERVAL;

/// A first-in, first-out queue from which any partition can be removed in logarithmic time.
#[derive(Default)]
struct Waiting {
    by_turn: BTreeMap<u64, TopicPartition>,
    /// The inverse of `by_turn`.
    turns: BTreeMap<TopicPartition, u64>,
}

impl Waiting {
    /// Adds a partition at the back. One that already waits keeps its turn.
    fn push(&mut self, at: TopicPartition) {
        let next = self.by_turn.last_key_value().map_or(0, |(last, _)| last + 1);
        let turn = *self.turns.entry(at).or_insert(next);
        self.by_turn.insert(turn, at);
    }

    fn pop(&mut self) -> Option<TopicPartition> {
        let (_, at) = self.by_turn.pop_first()?;
        self.turns.remove(&at);
        Some(at)
    }

    fn remove(&mut self, at: TopicPartition) {
        if let Some(turn) = self.turns.remove(&at) {
            self.by_turn.remove(&turn);
        }
    }

    fn is_empty(&self) -> bool {
        self.by_turn.is_empty()
    }
}

/// The throttled partitions of one stream.
pub(super) struct ThrottleQueue {
    context: Arc<FetcherContext>,
    waiting: Waiting,
    /// Released partitions whose response has not arrived.
    in_flight: BTreeSet<TopicPartition>,
    /// When to check next whether any waiting partition is no longer throttled.
    next_check: Mono,
    /// Whether the last [`ThrottleQueue::release`] has found less than one full response in the throttle.
    is_used_up: bool,
}

impl ThrottleQueue {
    pub(super) fn new(context: Arc<FetcherContext>) -> ThrottleQueue {
        ThrottleQueue {
            context,
            waiting: Waiting::default(),
            in_flight: BTreeSet::new(),
            next_check: Mono(0),
            is_used_up: false,
        }
    }

    /// Whether the replica is throttled and outside the ISR. Throttling the ISR would delay `acks=all`
    /// writes.
    fn must_wait(&self, at: TopicPartition) -> bool {
        let FetcherContext { id, replicas, metadata, .. } = &*self.context;
        replicas.follower_throttle.applies(at, *id)
            && metadata.load().partition(at).is_some_and(|state| !state.isr.contains(id))
    }

    /// Queues the partition if it is throttled and out of sync. Returns whether it did.
    pub(super) fn delay(&mut self, at: TopicPartition) -> bool {
        let delayed = self.must_wait(at);
        if delayed {
            self.waiting.push(at);
        }
        delayed
    }

    pub(super) fn remove(&mut self, at: TopicPartition) {
        self.waiting.remove(at);
        self.in_flight.remove(&at);
    }

    /// Charges the throttle for received records, including those that are then discarded.
    pub(super) fn record(&self, at: TopicPartition, bytes: usize) {
        let FetcherContext { id, replicas, clock, .. } = &*self.context;
        if replicas.follower_throttle.applies(at, *id) {
            replicas.follower_throttle.bucket.lock().record(clock.mono(), bytes, !self.must_wait(at));
        }
    }

    /// Ends the turn of a released partition.
    pub(super) fn responded(&mut self, at: TopicPartition) {
        self.in_flight.remove(&at);
    }

    /// Takes the partitions that may fetch now. Each response is assumed to have the maximum size.
    pub(super) fn release(&mut self, now: Mono) -> VecDeque<TopicPartition> {
        let mut released = VecDeque::new();
        if self.waiting.is_empty() {
            self.is_used_up &= !self.in_flight.is_empty();
            return released;
        }

        // A partition that has joined the ISR, or whose throttle was removed, needs no turn.
        if self.next_check <= now {
            self.next_check = now.after(THROTTLE_INTERVAL);
            released.extend(self.waiting.by_turn.values().filter(|at| !self.must_wait(**at)));
            for at in &released {
                self.waiting.remove(*at);
            }
        }

        // The others take turns, as many at once as the available bytes allow.
        let available = self.context.replicas.follower_throttle.bucket.lock().available(now);
        let max_in_flight = available.div_ceil(self.context.settings.replica_fetch_max_bytes.max(1));
        self.is_used_up = max_in_flight <= 1;
        while self.in_flight.len() < max_in_flight
            && let Some(at) = self.waiting.pop()
        {
            self.in_flight.insert(at);
            released.push_back(at);
        }
        released
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.is_used_up
    }

    /// When to call [`ThrottleQueue::release`] again, if any partition waits.
    pub(super) fn next_wake(&self) -> Option<Mono> {
        if self.waiting.is_empty() { None } else { Some(self.next_check) }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    #[test]
    fn partitions_leave_in_the_order_of_arrival() {
        let at = |index| TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(index) };
        let mut waiting = Waiting::default();
        for index in [3, 1, 2, 3] {
            waiting.push(at(index));
        }
        waiting.remove(at(1));
        waiting.push(at(1));
        assert_eq!(std::iter::from_fn(|| waiting.pop()).collect::<Vec<_>>(), [3, 2, 1].map(at));
        assert!(waiting.turns.is_empty());
    }
}
