//! Decides whether tasks are likely to block, so that the scheduler can keep them off the network threads.
//!
//! There are three causes: a slow operation on a log file, a coordinator that has recently held its lock for
//! long, and a disk delay that `minikafka lab` injects.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use minikafka_explain::SLOW_APPEND_MS;
use minikafka_model::Mono;
use minikafka_node::{Clock, FaultKind, Faults, IoMonitor};

use crate::stuck_work::StuckWork;

/// An append that takes this long indicates a slow disk.
pub(crate) const SLOW_APPEND: Duration = Duration::from_millis(SLOW_APPEND_MS);
/// How long a slow coordinator operation or an injected delay still counts after it has ended.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct DiskMonitor {
    /// Times the operations on the log directory's files.
    pub(crate) io: Arc<IoMonitor>,
    pub(crate) stuck_work: Arc<StuckWork>,
    clock: Clock,
    faults: Arc<Faults>,
    /// Whether an operation is slow and has not timed out, so that requests wait for it.
    is_stalled: AtomicBool,
    /// Until when a coordinator counts as slow.
    coordinator_slow_until: AtomicMoment,
    /// The start of the oldest injected delay that is in progress.
    delay_started: AtomicMoment,
    /// The duration of the last injected delay. It is reset when the fault ends.
    last_delay_ms: AtomicU64,
    /// Until when the last injected delay is reported.
    last_delay_until: AtomicMoment,
}

/// An `Option<Mono>` that needs no lock, because the scheduler reads it before every poll.
#[derive(Debug, Default)]
struct AtomicMoment(AtomicU64);

impl AtomicMoment {
    const NONE: u64 = 0;

    fn get(&self) -> Option<Mono> {
        let micros = self.0.load(Relaxed);
        (micros != Self::NONE).then_some(Mono(micros))
    }

    fn set(&self, moment: Mono) {
        self.0.store(moment.0, Relaxed);
    }

    fn set_if_none(&self, moment: Mono) {
        let _ = self.0.compare_exchange(Self::NONE, moment.0, Relaxed, Relaxed);
    }

    /// Clears the value, unless another thread has set a different moment.
    fn clear_if(&self, moment: Mono) {
        let _ = self.0.compare_exchange(moment.0, Self::NONE, Relaxed, Relaxed);
    }
}

impl DiskMonitor {
    pub(crate) fn new(
        clock: Clock,
        faults: Arc<Faults>,
        io: Arc<IoMonitor>,
        io_timeout: Duration,
    ) -> DiskMonitor {
        DiskMonitor {
            io,
            stuck_work: Arc::new(StuckWork::new(io_timeout)),
            clock,
            faults,
            is_stalled: AtomicBool::new(false),
            coordinator_slow_until: AtomicMoment::default(),
            delay_started: AtomicMoment::default(),
            last_delay_ms: AtomicU64::new(0),
            last_delay_until: AtomicMoment::default(),
        }
    }

    /// Whether a task that uses the disk or a coordinator is likely to block.
    pub(crate) fn is_slow(&self) -> bool {
        let has_slow_file = || self.is_stalled.load(Relaxed) || self.io.has_slow_segment();
        self.faults.has(FaultKind::Disk) || has_slow_file() || self.is_in_future(&self.coordinator_slow_until)
    }

    /// Whether `end` is set and lies in the future.
    fn is_in_future(&self, end: &AtomicMoment) -> bool {
        end.get().is_some_and(|end| self.clock.mono() < end)
    }

    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Relaxed);
    }

    /// Records how long an operation held the lock of a coordinator shard. The cost of an operation grows
    /// with its group, so more slow operations are likely to follow, and any task may have to wait for that
    /// lock.
    pub(crate) fn record_coordinator_operation(&self, started: Mono, ended: Mono) {
        if ended.since(started) >= SLOW_APPEND {
            self.coordinator_slow_until.set(ended.after(REMEMBERED_FOR));
        }
    }

    /// Blocks the thread for the lab's disk delay, as a slow disk would.
    pub(crate) fn apply_injected_delay(&self) {
        let Some(delay) = self.faults.disk_delay() else { return };
        let started = self.clock.mono();
        self.delay_started.set_if_none(started);

        std::thread::sleep(delay);

        let now = self.clock.mono();
        self.last_delay_until.set(now.after(REMEMBERED_FOR));
        self.last_delay_ms.store(now.since(started).as_millis() as u64, Relaxed);
        self.delay_started.clear_if(started);
    }

    /// Returns the duration of the current or the last injected delay, whichever is longer. Returns `None` if
    /// that is below `SLOW_APPEND_MS`.
    pub(crate) fn injected_delay_ms(&self) -> Option<u64> {
        let current =
            self.delay_started.get().map(|started| self.clock.mono().since(started).as_millis() as u64);
        let is_last_relevant = self.faults.has(FaultKind::Disk) && self.is_in_future(&self.last_delay_until);
        let last = is_last_relevant.then(|| self.last_delay_ms.load(Relaxed));
        current.max(last).filter(|ms| *ms >= SLOW_APPEND_MS)
    }

    /// Watches the injected faults, and clears the last measured delay when the disk fault ends, so that it
    /// is no longer reported. It never returns.
    pub(crate) async fn follow_faults(self: Arc<Self>) {
        let mut had_fault = false;
        loop {
            let changed = self.faults.changed();
            let on_disk = self.faults.list().into_iter().filter(|fault| fault.spec.kind == FaultKind::Disk);
            let expires_in_ms = on_disk.map(|fault| fault.expires_in_ms).max();

            let has_fault = expires_in_ms.is_some();
            if had_fault && !has_fault {
                self.last_delay_ms.store(0, Relaxed);
            }
            had_fault = has_fault;

            // Also wake up when the fault expires. The extra millisecond ensures that it has expired by then.
            match expires_in_ms {
                Some(ms) => drop(tokio::time::timeout(Duration::from_millis(ms + 1), changed).await),
                None => changed.await,
            }
        }
    }
}
