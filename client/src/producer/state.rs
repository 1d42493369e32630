//! The state that producer handles share with the sender task.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};

use super::accumulator::Accumulator;
use super::durability::DurabilityCache;
use super::rules::Rules;
use crate::shared::Shared;

/// The shared state of a producer.
pub(crate) struct ProducerState {
    /// The client's configuration, connections and metadata cache.
    pub(super) shared: Arc<Shared>,
    pub(super) rules: Rules,
    pub(super) accumulator: Mutex<Accumulator>,
    /// One permit for each free byte of `buffer.memory`.
    pub(super) memory: Semaphore,
    /// Wakes the sender.
    pub(super) wake: Notify,
    /// Signals that a batch has completed.
    pub(super) resolved: Notify,
    /// The number of callers waiting for buffer memory.
    pub(super) memory_waiters: AtomicUsize,
    pub(super) durability_cache: DurabilityCache,
    /// Whether `close` was called, after which records are refused.
    pub(super) closing: AtomicBool,
}

impl ProducerState {
    pub(super) fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock().unwrap_or_else(PoisonError::into_inner)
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
