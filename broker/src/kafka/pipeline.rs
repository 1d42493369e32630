//! Tells a request when its *turn* has come: when the connection has responded to all earlier ones.
//!
//! [`WriteWindow`](minikafka_replication::WriteWindow) decides how many writes may start before their turn.
//! Other requests never overlap with writes. The refusal of a write waits for its turn, except for errors of
//! authorization or format, and for the first write that finds the disk full.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::task::AtomicWaker;

/// Shows the request that a connection is starting whether all earlier responses have been sent.
///
/// A refusal that depends on the partition's state waits for those responses, except the first on a disk that
/// has just filled. Authorization and format errors are decided on arrival.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turn(Arc<Backlog>);

#[derive(Debug, Default)]
struct Backlog {
    has_responses: AtomicBool,
    risks_duplicates: AtomicBool,
    waker: AtomicWaker,
}

impl Turn {
    pub(crate) fn has_come(&self) -> bool {
        !self.0.has_responses.load(Ordering::Acquire)
    }

    pub(crate) async fn wait(&self) {
        poll_fn(|context| {
            self.0.waker.register(context.waker());
            if self.has_come() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Reports the kind of the latest write to the connection's window.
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
