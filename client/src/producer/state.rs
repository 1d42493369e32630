//! The state that producer handles share with the sender task.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};
use tokio_util::sync::CancellationToken;

use super::ledger::Ledger;
use super::promise::Promises;
use super::rules::Rules;
use crate::shared::Shared;

/// What the handles and the sender share.
pub(crate) struct Core {
    pub(super) shared: Arc<Shared>,
    pub(super) rules: Rules,
    pub(super) ledger: Mutex<Ledger>,
    /// One permit for each free byte of `buffer.memory`.
    pub(super) memory: Semaphore,
    /// Something new for the sender.
    pub(super) wake: Notify,
    /// A batch has its verdict.
    pub(super) resolved: Notify,
    /// Callers that wait for memory.
    pub(super) short: std::sync::atomic::AtomicUsize,
    pub(super) promises: Promises,
    pub(super) closing: CancellationToken,
}

impl Core {
    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.memory.add_permits(bytes);
        }
    }

    pub(super) fn is_short_of_memory(&self) -> bool {
        self.short.load(std::sync::atomic::Ordering::Relaxed) > 0
    }
}
