//! A queue of deliveries between two futures of one task: one sends records, and the other awaits their results.
//!
//! A channel would do, but its atomic operations take a tenth of the time of a small record.
//!
//! The queue's limit follows the rate of the deliveries. A fast cluster needs many pending records to fill its
//! batches, or each batch waits for `linger.ms`. Behind a quota or a slow link, that many would time out in the buffer.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

use minikafka_client::Delivery;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The limit is this fraction of the recent deliveries, which is 125 to 250 ms of work at a steady rate. It is small,
/// because a quota lets eleven seconds' worth of records pass at once before it throttles.
const RECENT_PER_PENDING: usize = 8;

/// The deliveries that have yet to be awaited, oldest first.
#[derive(Debug)]
pub struct Deliveries<T = Delivery> {
    queue: RefCell<VecDeque<T>>,
    /// The values that `limit` may take.
    limits: RangeInclusive<usize>,
    limit: Cell<usize>,
    /// The number of deliveries that were taken. It is halved every second.
    recent: Cell<usize>,
    halved_at: Cell<Instant>,
    is_closed: Cell<bool>,
    /// Wakes `push` from a full queue, or `pop` from an empty one. They never both wait.
    changed: Notify,
}

impl<T> Deliveries<T> {
    /// Creates a queue whose limit stays within `limits`, which must not include 0.
    pub fn new(limits: RangeInclusive<usize>) -> Self {
        Deliveries {
            queue: RefCell::default(),
            limit: Cell::new(*limits.start()),
            limits,
            recent: Cell::new(0),
            halved_at: Cell::new(Instant::now()),
            is_closed: Cell::new(false),
            changed: Notify::new(),
        }
    }

    /// Adds a delivery once there is space for it.
    pub async fn push(&self, delivery: T) {
        while self.is_full() {
            self.changed.notified().await;
        }
        if self.len() == 0 {
            // The input may have paused, so the rate that set the limit may be out of date.
            self.limit.set(*self.limits.start());
            self.changed.notify_waiters();
        }
        self.queue.borrow_mut().push_back(delivery);
    }

    /// Waits for the oldest delivery. Returns `None` once the queue is closed and empty.
    pub async fn pop(&self) -> Option<T> {
        while self.len() == 0 && !self.is_closed.get() {
            self.changed.notified().await;
        }
        if self.len() >= self.limit.get() {
            self.changed.notify_waiters();
        }
        self.recent.update(|recent| recent + 1);
        self.queue.borrow_mut().pop_front()
    }

    /// Announces that no more deliveries will be added.
    pub fn close(&self) {
        self.is_closed.set(true);
        self.changed.notify_waiters();
    }

    /// Reads the clock only at the limit, which it then renews.
    fn is_full(&self) -> bool {
        if self.len() < self.limit.get() {
            return false;
        }

        let seconds = self.halved_at.get().elapsed().as_secs();
        if seconds > 0 {
            self.recent.update(|recent| recent.unbounded_shr(seconds as u32));
            self.halved_at.set(Instant::now());
        }
        let limit = self.recent.get() / RECENT_PER_PENDING;
        self.limit.set(limit.clamp(*self.limits.start(), *self.limits.end()));
        self.len() >= self.limit.get()
    }

    fn len(&self) -> usize {
        self.queue.borrow().len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::stream::{FuturesUnordered, StreamExt};
    use futures::{FutureExt, future::LocalBoxFuture};
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn everything_arrives_in_order_whichever_side_is_slower() {
        for (limit, push_every, pop_every) in [(1, 1, 1), (1, 7, 2), (3, 1, 50), (3, 50, 1), (200, 9, 4)] {
            let queue = Deliveries::new(1..=limit);
            let mut popped = Vec::new();
            let pushing = async {
                for number in 0..100 {
                    queue.push(number).await;
                    assert!(queue.len() <= limit);
                    if number % push_every == 0 {
                        yield_now().await;
                    }
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
                queue.close();
            };
            let popping = async {
                while let Some(number) = queue.pop().await {
                    popped.push(number);
                    if number % pop_every == 0 {
                        yield_now().await;
                    }
                }
            };

            // Unlike `join!`, this polls only a future that was woken.
            let both: [LocalBoxFuture<'_, ()>; 2] = [popping.boxed_local(), pushing.boxed_local()];
            let done = FuturesUnordered::from_iter(both).count();
            tokio::time::timeout(Duration::from_secs(60), done).await.expect("no wake-up is lost");
            assert_eq!(popped, Vec::from_iter(0..100));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_limit_follows_the_rate_of_deliveries() {
        let queue = Deliveries::new(10..=1000);
        let fill = || while queue.push(()).now_or_never().is_some() {};
        let deliver = async |per_second, seconds| {
            for _ in 0..seconds {
                tokio::time::advance(Duration::from_secs(1)).await;
                for _ in 0..per_second {
                    fill();
                    queue.pop().await;
                }
            }
            fill();
            queue.len()
        };

        assert_eq!(deliver(20, 100).await, 10);
        assert!((100..=200).contains(&deliver(800, 10).await));
        assert_eq!(deliver(20_000, 1).await, 1000);

        // The input pauses for a minute.
        while queue.pop().now_or_never().is_some() {}
        tokio::time::advance(Duration::from_secs(60)).await;
        fill();
        assert_eq!(queue.len(), 10);
    }
}
