//! Decides when a pool of disk work may start more than its size, because some of its work is *stuck*: it has
//! stalled although the disk serves other files, or has timed out ([`SlowIo::is_stuck`]).
//!
//! The disk watchdog provides the evidence. It probes the disk when a full pool asks for that, and reports
//! the probes that return quickly.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use minikafka_log_manager::{IoPurpose, LONG_STALL, SlowIo};
use parking_lot::Mutex;

/// How often those who wait for a full pool look whether its work has become stuck.
pub(crate) const STUCK_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How much disk work of one kind runs at once.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PoolLimits {
    /// The most work that runs and is not stuck.
    pub(crate) size: usize,
    /// The most stuck work that is left out of that count. This bounds the pool's threads and memory.
    pub(crate) max_stuck: usize,
    /// [`IoPurpose::Bulk`] for work that takes seconds on a healthy disk too.
    pub(crate) purpose: IoPurpose,
}

/// What a broker knows about its disk, for all of its pools.
#[derive(Debug)]
pub(crate) struct StuckWork {
    io_timeout: Duration,
    /// When the last probe ended that took less than [`LONG_STALL`].
    last_quick_probe: Mutex<Option<Instant>>,
    /// Whether a quick probe would show that some work is stuck.
    needs_probe: AtomicBool,
}

impl StuckWork {
    pub(crate) fn new(io_timeout: Duration) -> StuckWork {
        StuckWork { io_timeout, last_quick_probe: Mutex::default(), needs_probe: AtomicBool::new(false) }
    }

    /// Whether a pool may start more work. `running` has the start time of each piece of its work.
    pub(crate) fn has_room(
        &self,
        limits: PoolLimits,
        running: impl ExactSizeIterator<Item = Instant>,
    ) -> bool {
        let count = running.len();
        if count < limits.size {
            return true;
        }
        if count >= limits.size + limits.max_stuck {
            return false;
        }
        running.filter(|started| !self.is_stuck(limits.purpose, started.elapsed())).count() < limits.size
    }

    /// Whether work that has run for `elapsed` is stuck. Asks for a probe if that could change the answer.
    pub(crate) fn is_stuck(&self, purpose: IoPurpose, elapsed: Duration) -> bool {
        let work = SlowIo { purpose, partition: None, elapsed };
        let quick_probe_age = self.last_quick_probe.lock().map(|ended| ended.elapsed());
        let is_stuck = work.is_stuck(self.io_timeout, quick_probe_age);
        if !is_stuck && work.has_timed_out(LONG_STALL) {
            self.needs_probe.store(true, Relaxed);
        }
        is_stuck
    }

    /// Whether a pool has asked for a probe since the last call.
    pub(crate) fn take_probe_request(&self) -> bool {
        self.needs_probe.swap(false, Relaxed)
    }

    pub(crate) fn record_quick_probe(&self) {
        *self.last_quick_probe.lock() = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: PoolLimits = PoolLimits { size: 2, max_stuck: 3, purpose: IoPurpose::Serving };

    fn has_room(work: &StuckWork, stalled: usize, new: usize) -> bool {
        let long_ago = Instant::now().checked_sub(2 * LONG_STALL).expect("the machine has run that long");
        let running = [vec![long_ago; stalled], vec![Instant::now(); new]].concat();
        work.has_room(LIMITS, running.into_iter())
    }

    #[test]
    fn a_stalled_pool_grows_only_after_a_quick_probe_and_up_to_its_bound() {
        let work = StuckWork::new(Duration::MAX);
        assert!(has_room(&work, 1, 0));
        assert!(!work.take_probe_request(), "nothing waits");
        assert!(!has_room(&work, 2, 0));
        assert!(work.take_probe_request());

        work.record_quick_probe();
        assert!(has_room(&work, 3, 1));
        assert!(!has_room(&work, 2, 2));
        assert!(!has_room(&work, 5, 0));
    }
}
