//! Holds back the responses to clients while this broker may no longer be entitled to send them. There are
//! two cases:
//!
//! - The process was frozen for so long that its session has ended, and another process may have registered
//!   with its id. Each heartbeat moves the gate's deadline ahead, so after such a freeze the gate is closed
//!   until the next heartbeat ends.
//! - The controller has evidence that this cluster was created by mistake in place of an older one, and has
//!   *suspended* the service to clients.
//!
//! The gate is checked just before a response is written to the socket, so it also covers waiting writes,
//! offset commits and transactions.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use minikafka_model::Mono;
use minikafka_node::Clock;
use tokio::sync::{Notify, watch};

/// Responses are sent only while the gate is open. It is open until its deadline, unless the service is
/// suspended or the gate is closed for good.
#[derive(Debug)]
pub(crate) struct ResponseGate {
    clock: Clock,
    /// The [`Mono`] time at which the gate closes, unless the broker lifecycle extends it.
    open_until: AtomicU64,
    is_closed_for_good: AtomicBool,
    /// Notified when the gate may have opened.
    may_have_opened: Notify,
    /// The controller's reason for the suspension, if any. The listeners then close their connections.
    suspension: watch::Sender<Option<String>>,
    /// Whether `suspension` has a reason. It can be read without a lock.
    is_suspended: AtomicBool,
}

impl ResponseGate {
    /// Creates an open gate.
    pub(crate) fn new(clock: Clock) -> ResponseGate {
        ResponseGate {
            clock,
            open_until: u64::MAX.into(),
            is_closed_for_good: false.into(),
            may_have_opened: Notify::new(),
            suspension: watch::Sender::default(),
            is_suspended: false.into(),
        }
    }

    /// Sets the time at which the gate closes.
    pub(crate) fn open_until(&self, end: Mono) {
        self.open_until.store(end.0, Ordering::Release);
        self.may_have_opened.notify_waiters();
    }

    pub(crate) fn close_for_good(&self) {
        self.is_closed_for_good.store(true, Ordering::Release);
    }

    /// Suspends the service to clients for `reason`, or resumes it for `None`. A change is logged.
    pub(crate) fn set_suspension(&self, reason: Option<String>) {
        if *self.suspension.borrow() == reason {
            return;
        }
        match &reason {
            Some(reason) => tracing::error!("{reason}"),
            None => tracing::info!("serving clients again, because the claim of the older cluster has ended"),
        }
        self.is_suspended.store(reason.is_some(), Ordering::Release);
        self.suspension.send_replace(reason);
        self.may_have_opened.notify_waiters();
    }

    pub(crate) fn suspension(&self) -> watch::Receiver<Option<String>> {
        self.suspension.subscribe()
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    pub(crate) fn is_open(&self) -> bool {
        self.clock.mono().0 < self.open_until.load(Ordering::Acquire)
            && !self.is_closed_for_good.load(Ordering::Acquire)
            && !self.is_suspended()
    }

    /// Waits until the gate is open.
    pub(crate) async fn opened(&self) {
        loop {
            let may_have_opened = self.may_have_opened.notified();
            if self.is_open() {
                return;
            }
            may_have_opened.await;
        }
    }
}
