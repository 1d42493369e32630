//! Applies the follower throttle to one stream.
//!
//! A leader sends records for every partition in the fetch session. Throttled partitions therefore wait
//! outside it, and take turns to join it for one response.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use minikafka_model::{Mono, TopicPartition};

use super::state::FetcherContext;
use crate::replica_manager::THROTTLE_INTERVAL;

pub(super) struct ThrottleQueue {
    context: Arc<FetcherContext>,
    waiting: VecDeque<TopicPartition>,
    /// Released partitions whose response has not arrived.
    in_flight: BTreeSet<TopicPartition>,
    next_check: Mono,
}

impl ThrottleQueue {
    pub(super) fn new(context: Arc<FetcherContext>) -> ThrottleQueue {
        ThrottleQueue { context, waiting: VecDeque::new(), in_flight: BTreeSet::new(), next_check: Mono(0) }
    }

    fn must_wait(&self, at: TopicPartition) -> bool {
        let FetcherContext { id, replicas, metadata, .. } = &*self.context;
        replicas.follower_throttle.applies(at, *id)
            && metadata.load().partition(at).is_some_and(|state| !state.isr.contains(id))
    }

    /// Queues the partition if it is throttled and out of sync. Returns whether it did.
    pub(super) fn delay(&mut self, at: TopicPartition) -> bool {
        let delayed = self.must_wait(at);
        self.waiting.extend(delayed.then_some(at));
        delayed
    }

    pub(super) fn remove(&mut self, at: TopicPartition) {
        self.waiting.retain(|waiting| *waiting != at);
        self.in_flight.remove(&at);
    }

    /// Charges the throttle for received records, including those that are then discarded.
    pub(super) fn record(&self, at: TopicPartition, bytes: usize) {
        let FetcherContext { id, replicas, clock, .. } = &*self.context;
        if replicas.follower_throttle.applies(at, *id) {
            replicas.follower_throttle.bucket.lock().record(clock.mono(), bytes, !self.must_wait(at));
        }
    }

    pub(super) fn responded(&mut self, at: TopicPartition) {
        self.in_flight.remove(&at);
    }

    /// Takes the partitions that may fetch now. Each response is assumed to have the maximum size.
    pub(super) fn release(&mut self, now: Mono) -> VecDeque<TopicPartition> {
        let mut released = VecDeque::new();
        if self.waiting.is_empty() {
            return released;
        }
        if self.next_check <= now {
            self.next_check = now.after(THROTTLE_INTERVAL);
            (self.waiting, released) = self.waiting.iter().copied().partition(|at| self.must_wait(*at));
        }
        let available = self.context.replicas.follower_throttle.bucket.lock().available(now);
        while self.in_flight.len() < available.div_ceil(self.context.settings.replica_fetch_max_bytes.max(1))
            && let Some(at) = self.waiting.pop_front()
        {
            self.in_flight.insert(at);
            released.push_back(at);
        }
        released
    }

    /// When to call [`ThrottleQueue::release`] again, if any partition waits.
    pub(super) fn next_wake(&self) -> Option<Mono> {
        (!self.waiting.is_empty()).then_some(self.next_check)
    }
}
