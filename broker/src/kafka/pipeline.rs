//! Tells a request when its *turn* has come: when the connection has responded to all earlier ones.
//!
//! Kafka starts each request in its turn. Here a write may be appended earlier, as far as
//! [`WriteWindow`](minikafka_replication::WriteWindow) allows. Other requests never overlap with writes.
//!
//! Appending early must not fail a write that Kafka would have accepted. For example, this broker may become
//! the partition's leader while the earlier requests finish. So a write that cannot be appended yet waits for
//! its turn, and is tried again. The exceptions, which fail at once, are authorization errors, format errors,
//! and the first write that finds the disk full.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;

/// Tells whether the turn of a connection's current request has come. The response writer updates it, and the
/// handlers read it.
///
/// It applies only to the request that is being started, whose own response is not queued yet. There is one
/// such request at a time, so one flag and one waker are enough. If several Produce requests are started
/// together to share an append, the flag describes the first of them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turn(Arc<Backlog>);

#[derive(Debug, Default)]
struct Backlog {
    /// Whether the connection has queued responses that are not completely sent.
    has_responses: AtomicBool,
    /// Whether the latest write had `acks=all` without idempotence, so that its retry would be stored again.
    risks_duplicates: AtomicBool,
    /// Wakes the request that waits for its turn.
    waker: AtomicWaker,
}

impl Turn {
    pub(crate) fn has_come(&self) -> bool {
        !self.0.has_responses.load(Ordering::Acquire)
    }

    /// Waits until the responses to all earlier requests are sent.
    pub(crate) async fn wait(&self) {
        poll_fn(|context| {
            // Registered before the check, so that a wake-up right after it is not missed.
            self.0.waker.register(context.waker());
            if self.has_come() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Records whether a retry of the latest write would be stored as a duplicate. The response writer passes
    /// this to the write window, which then lets fewer writes be in flight at once.
    pub(crate) fn set_risks_duplicates(&self, risks_duplicates: bool) {
        self.0.risks_duplicates.store(risks_duplicates, Ordering::Relaxed);
    }

    pub(super) fn risks_duplicates(&self) -> bool {
        self.0.risks_duplicates.load(Ordering::Relaxed)
    }

    pub(super) fn response_queued(&self) {
        self.0.has_responses.store(true, Ordering::Release);
    }

    pub(super) fn all_responses_sent(&self) {
        self.0.has_responses.store(false, Ordering::Release);
        self.0.waker.wake();
    }
}
