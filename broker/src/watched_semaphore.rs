//! A semaphore whose waiters notice when all of its permits are held by stuck work (`stuck_work.rs`).
//!
//! It serves its waiters in order, which `disk_slots.rs` does not. In return it can tell only whether all
//! permits are stuck.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::stuck_work::STUCK_CHECK_INTERVAL;

#[derive(Debug)]
pub(crate) struct WatchedSemaphore {
    pub(crate) permits: Arc<Semaphore>,
    /// When [`WatchedSemaphore::unless_stuck`] last got a permit.
    last_acquired: Mutex<Instant>,
}

impl WatchedSemaphore {
    pub(crate) fn new(permits: usize) -> WatchedSemaphore {
        WatchedSemaphore {
            permits: Arc::new(Semaphore::new(permits)),
            last_acquired: Mutex::new(Instant::now()),
        }
    }

    /// Waits for `acquire`, which takes a permit. Returns `None` if none is free, and `is_stuck` holds for the
    /// age of the newest one.
    pub(crate) async fn unless_stuck<T>(
        &self,
        acquire: impl Future<Output = T>,
        is_stuck: impl Fn(Duration) -> bool,
    ) -> Option<T> {
        let mut acquire = pin!(acquire);
        loop {
            let is_full = self.permits.available_permits() == 0 && !self.permits.is_closed();
            let age = self.last_acquired.lock().elapsed();
            if is_full && is_stuck(age) {
                return None;
            }
            if let Ok(permit) = timeout(STUCK_CHECK_INTERVAL, &mut acquire).await {
                *self.last_acquired.lock() = Instant::now();
                return Some(permit);
            }
        }
    }
}
