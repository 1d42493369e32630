//! Reserves `buffer.memory` for records. Sends that must wait for memory are served in FIFO order.
//!
//! A semaphore has one permit for each free byte. A `send` does not wait on it directly: the semaphore
//! assigns permits to its first waiter even if the application has stopped polling that future, and the
//! memory would then be stuck. Instead, a background task acquires the permits and *offers* them to the
//! `send`. It takes them back if the `send` does not claim them in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::enqueue_error::EnqueueError;
use super::send_queue::UNPOLLED_AFTER;
use super::state::ProducerState;

/// Bytes of `buffer.memory` that a send holds. Dropping the value frees them.
pub(super) struct Reserved<'a> {
    state: &'a ProducerState,
    bytes: usize,
}

impl Reserved<'_> {
    /// Hands the bytes over to a batch. The sender frees them when the batch completes.
    pub(super) fn into_bytes(mut self) -> usize {
        std::mem::take(&mut self.bytes)
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.state.release(self.bytes);
    }
}

/// Bytes that were acquired for a send, which has not claimed them yet. They are freed if the send is
/// cancelled.
struct Offer {
    state: Arc<ProducerState>,
    bytes: AtomicUsize,
}

impl Offer {
    /// Claims the bytes. Every call after the first returns 0.
    fn take(&self) -> usize {
        self.bytes.swap(0, Ordering::AcqRel)
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.state.release(self.take());
    }
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

impl ProducerState {
    /// Reserves the bytes if they are free now.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Reserved<'_>> {
        self.memory.try_acquire_many(permits(bytes)).ok()?.forget();
        Some(Reserved { state: self, bytes })
    }

    /// Waits until the bytes are reserved. Fails at `deadline`, or when the producer is closed.
    pub(super) async fn reserve(
        self: &Arc<Self>,
        bytes: usize,
        deadline: Instant,
    ) -> Result<Reserved<'_>, EnqueueError> {
        let config = &self.shared.config;
        let buffer_full =
            || EnqueueError::BufferFull { limit: config.buffer_memory, after: config.max_block };
        loop {
            if let Some(reserved) = self.try_reserve(bytes) {
                return Ok(reserved);
            }
            if Instant::now() >= deadline {
                // An earlier send may have given up just now. Let its task return the bytes that it has gathered.
                tokio::task::yield_now().await;
                return self.try_reserve(bytes).ok_or_else(buffer_full);
            }

            let (offer_tx, mut offer_rx) = oneshot::channel();
            self.runtime.spawn(self.clone().offer_memory(bytes, offer_tx));
            let offer = if let Ok(offer) = timeout_at(deadline, &mut offer_rx).await {
                offer.map_err(|_| EnqueueError::Closed)?
            } else {
                // If memory has become free just now, let the offering task run before giving up.
                tokio::task::yield_now().await;
                offer_rx.try_recv().map_err(|_| buffer_full())?
            };
            // The offer is empty if it was taken back, and the send then waits again.
            if offer.take() == bytes {
                return Ok(Reserved { state: self, bytes });
            }
        }
    }

    /// Waits for memory on behalf of a send, and offers it. Frees the memory again if the send has not
    /// claimed it within [`UNPOLLED_AFTER`].
    async fn offer_memory(self: Arc<Self>, bytes: usize, mut offer_tx: oneshot::Sender<Arc<Offer>>) {
        // While a send waits, the sender ignores `linger.ms`, which frees memory sooner.
        self.memory_waiters.fetch_add(1, Ordering::Relaxed);
        self.wake.notify_one();
        let acquired = select! {
            acquired = self.memory.acquire_many(permits(bytes)) => acquired.ok(),
            () = offer_tx.closed() => None,
        };
        self.memory_waiters.fetch_sub(1, Ordering::Relaxed);
        let Some(acquired) = acquired else { return };
        acquired.forget();

        let offer = Arc::new(Offer { state: self.clone(), bytes: AtomicUsize::new(bytes) });
        let unclaimed = Arc::downgrade(&offer);
        drop(offer_tx.send(offer));
        sleep(UNPOLLED_AFTER).await;
        self.release(unclaimed.upgrade().map_or(0, |offer| offer.take()));
    }

    /// Returns bytes to `buffer.memory`, which lets waiting `send` calls continue.
    pub(super) fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.memory.add_permits(bytes);
        }
    }

    /// Whether a `send` is waiting for buffer memory. Batches then do not linger.
    pub(super) fn is_short_of_memory(&self) -> bool {
        self.memory_waiters.load(Ordering::Relaxed) > 0
    }
}
