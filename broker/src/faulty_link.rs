//! Applies the lab's faults to one direction of a replication stream.
//!
//! The delays of consecutive messages overlap, as on a long link. If each waited for the one before it, eight
//! fetches in flight would take eight times as long.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use minikafka_model::BrokerId;
use minikafka_node::{Blocked, Direction, FaultKind, Faults};

/// A message has about 1 MiB at most, unless it is a single batch.
const MAX_MESSAGES: usize = 64;

pub(crate) struct FaultyLink<T> {
    faults: Arc<Faults>,
    peer: BrokerId,
    direction: Direction,
    delayed: FuturesOrdered<BoxFuture<'static, Result<T, Blocked>>>,
}

impl<T: Send + 'static> FaultyLink<T> {
    pub(crate) fn new(faults: &Arc<Faults>, peer: BrokerId, direction: Direction) -> FaultyLink<T> {
        FaultyLink { faults: Arc::clone(faults), peer, direction, delayed: FuturesOrdered::new() }
    }

    /// Returns the message if it passes at once. Otherwise it comes from [`FaultyLink::poll_next`].
    pub(crate) fn pass(&mut self, message: T) -> Option<T> {
        if self.delayed.is_empty() && !self.faults.is_active() {
            return Some(message);
        }
        let FaultyLink { peer, direction, .. } = *self;
        let faults = Arc::clone(&self.faults);
        self.delayed.push_back(Box::pin(async move {
            faults.pass(FaultKind::Replication, peer.0, direction).await.map(|()| message)
        }));
        None
    }

    /// While it is full, the caller makes no further messages.
    pub(crate) fn is_full(&self) -> bool {
        self.delayed.len() >= MAX_MESSAGES
    }

    /// Poll it again after each [`FaultyLink::pass`].
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Blocked>> {
        match (!self.delayed.is_empty()).then(|| self.delayed.poll_next_unpin(context)) {
            Some(Poll::Ready(Some(passed))) => Poll::Ready(passed),
            _ => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn delays_overlap_and_keep_the_order() {
        let faults = Arc::new(Faults::new());
        let mut link = FaultyLink::new(&faults, BrokerId(2), Direction::Out);
        assert_eq!(link.pass(0), Some(0));
        let spec = r#"{"kind": "replication", "action": "delay", "delay_ms": 1000, "for_ms": 600000}"#;
        faults.set(serde_json::from_str(spec).expect("a fault")).expect("valid");
        let started = tokio::time::Instant::now();
        assert_eq!([1, 2, 3].map(|message| link.pass(message)), [None; 3]);
        for message in 1..=3 {
            assert_eq!(poll_fn(|context| link.poll_next(context)).await.ok(), Some(message));
        }
        assert_eq!(started.elapsed().as_secs(), 1);
    }
}
