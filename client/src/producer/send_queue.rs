//! Keeps the sends to a topic in the order of their first poll, whatever they wait for.
//!
//! tokio wakes the futures that wait for metadata, or for their task's budget, in no particular order. So a send that
//! cannot buffer its record at once takes a *place* in its topic's queue, and buffers it only when it is first.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

#[derive(Default)]
struct State {
    last_number: u64,
    /// The places of each topic that has any, by number, with the waker of each that waits for its turn.
    topics: BTreeMap<Arc<str>, BTreeMap<u64, Option<Waker>>>,
}

#[derive(Default)]
pub(super) struct SendQueue {
    state: Mutex<State>,
    /// The number of places. While it is zero, a send takes no lock.
    length: AtomicUsize,
}

impl SendQueue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_empty_for(&self, topic: &str) -> bool {
        self.length.load(Ordering::Acquire) == 0 || !self.state().topics.contains_key(topic)
    }

    pub(super) fn join<'a>(&'a self, topic: &'a Arc<str>) -> Place<'a> {
        let mut state = self.state();
        state.last_number += 1;
        let number = state.last_number;
        state.topics.entry(topic.clone()).or_default().insert(number, None);
        self.length.fetch_add(1, Ordering::Release);
        Place { queue: self, topic, number }
    }
}

/// Dropping it lets the next send go on, also if this one was cancelled.
pub(super) struct Place<'a> {
    queue: &'a SendQueue,
    topic: &'a str,
    number: u64,
}

impl Place<'_> {
    /// Waits until all earlier sends to the topic have left the queue.
    pub(super) async fn turn(&self) {
        std::future::poll_fn(|context| {
            let mut state = self.queue.state();
            let places = state.topics.get_mut(self.topic).expect("it has this place");
            if places.keys().next() == Some(&self.number) {
                return Poll::Ready(());
            }
            places.insert(self.number, Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        let places = state.topics.get_mut(self.topic).expect("it has this place");
        places.remove(&self.number);
        let next = places.values_mut().next().and_then(Option::take);
        if places.is_empty() {
            state.topics.remove(self.topic);
        }
        self.queue.length.fetch_sub(1, Ordering::Release);
        drop(state);

        if let Some(waker) = next {
            waker.wake();
        }
    }
}
