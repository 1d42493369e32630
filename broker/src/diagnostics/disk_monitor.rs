//! Chooses the thread for the tasks that use the disk or wait for a replica's lock.
//!
//! They normally run on a network thread, because a hand-off costs ten times as much as a write. The executor
//! replaces a thread that blocks, but only after a moment. While blocking is to be expected, because a file or a
//! coordinator is slow, the tasks are therefore polled on the blocking pool.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use minikafka_explain::SLOW_APPEND_MS;
use minikafka_model::Mono;
use minikafka_node::{Clock, Executor, FaultKind, Faults, IoMonitor};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, Semaphore};

/// An append that takes this long indicates a slow disk.
pub(crate) const SLOW_APPEND: Duration = Duration::from_millis(SLOW_APPEND_MS);
/// How long a slow append counts if no other follows.
const RELEVANCE: Duration = Duration::from_secs(10);
/// The maximum number of tasks that are polled on the blocking pool at once.
const MAX_THREADS: u32 = 256;
/// A busy task keeps its thread there while fewer than this many are in use.
const MAX_KEPT_THREADS: usize = 32;
/// It gives the thread up after waiting this long, or after this long in all. Only then can it be cancelled.
const MAX_IDLE: Duration = Duration::from_millis(10);
const MAX_STAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct DiskMonitor {
    pub(crate) io: Arc<IoMonitor>,
    pub(crate) executor: Arc<Executor>,
    /// Whether an operation is slow and has not timed out, so that requests wait for it.
    is_stalled: AtomicBool,
    clock: Clock,
    /// The start of an injected delay in progress, in microseconds of the monotonic clock, or 0.
    started: AtomicU64,
    /// The duration of the last one if it was slow, or 0.
    slow_ms: AtomicU64,
    slow_until: AtomicU64,
    /// Until when a coordinator counts as slow, or 0.
    coordinator_slow_until: AtomicU64,
    faults: Arc<Faults>,
    threads: Arc<Semaphore>,
}

/// Wakes a task that was last polled on the blocking pool, whether or not its thread still waits for it.
#[derive(Default)]
struct PoolWaker {
    state: Mutex<PoolWakerState>,
    thread: Condvar,
    executor: Notify,
}

#[derive(Default)]
struct PoolWakerState {
    is_woken: bool,
    has_left_thread: bool,
}

impl Wake for PoolWaker {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        state.is_woken = true;
        if state.has_left_thread {
            self.executor.notify_one();
        } else {
            self.thread.notify_one();
        }
    }
}

impl PoolWaker {
    /// Polls a task, and again whenever it is woken soon and `stays` holds. A consumer that is catching up would
    /// otherwise change threads twice for each request, and find its buffers in no processor's cache.
    fn poll_while<F: Future>(
        self: &Arc<Self>,
        mut task: Pin<&mut F>,
        stays: impl Fn() -> bool,
    ) -> Poll<F::Output> {
        let waker = Waker::from(Arc::clone(self));
        let started = Instant::now();
        loop {
            if let Poll::Ready(output) = task.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }
            let may_stay = started.elapsed() < MAX_STAY && stays();
            let mut state = self.state.lock();
            if may_stay {
                self.thread.wait_while_for(&mut state, |it| !it.is_woken, MAX_IDLE);
            }
            if !(may_stay && std::mem::take(&mut state.is_woken)) {
                state.has_left_thread = true;
                if state.is_woken {
                    self.executor.notify_one();
                }
                return Poll::Pending;
            }
        }
    }
}

impl DiskMonitor {
    pub(crate) fn new(clock: Clock, faults: Arc<Faults>, io: Arc<IoMonitor>, threads: usize) -> DiskMonitor {
        DiskMonitor {
            io,
            executor: Executor::new(threads),
            is_stalled: AtomicBool::new(false),
            clock,
            started: AtomicU64::new(0),
            slow_ms: AtomicU64::new(0),
            slow_until: AtomicU64::new(0),
            coordinator_slow_until: AtomicU64::new(0),
            faults,
            threads: Arc::new(Semaphore::new(MAX_THREADS as usize)),
        }
    }

    /// Blocks the thread for the lab's disk delay, as a slow disk would.
    pub(crate) fn apply_injected_delay(&self) {
        let Some(delay) = self.faults.disk_delay() else { return };
        let started = self.clock.mono();
        // Of concurrent appends, the oldest is kept.
        let _ = self.started.compare_exchange(0, started.0, Relaxed, Relaxed);
        std::thread::sleep(delay);
        let now = self.clock.mono();
        let took = now.since(started);
        self.slow_until.store(now.after(RELEVANCE).0, Relaxed);
        self.slow_ms.store(if took >= SLOW_APPEND { took.as_millis() as u64 } else { 0 }, Relaxed);
        let _ = self.started.compare_exchange(started.0, 0, Relaxed, Relaxed);
    }

    fn last_slow_ms(&self) -> Option<u64> {
        let ms = self.slow_ms.load(Relaxed);
        (ms > 0 && self.faults.has(FaultKind::Disk) && self.clock.mono().0 < self.slow_until.load(Relaxed))
            .then_some(ms)
    }

    /// Returns how long the last injected delay took, or the current one has taken, if that is slow.
    pub(crate) fn injected_delay_ms(&self) -> Option<u64> {
        let started = Some(self.started.load(Relaxed)).filter(|started| *started > 0);
        let so_far = started.map(|started| self.clock.mono().0.saturating_sub(started) / 1000);
        so_far.filter(|ms| *ms >= SLOW_APPEND_MS).max(self.last_slow_ms())
    }

    /// Records an operation under a shard's lock. Its cost grows with its group, so after a slow one more
    /// will follow, and any task may have to wait for that lock.
    pub(crate) fn record_coordinator_operation(&self, started: Mono, ended: Mono) {
        if ended.since(started) >= SLOW_APPEND {
            self.coordinator_slow_until.store(ended.after(RELEVANCE).0, Relaxed);
        }
    }

    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Relaxed);
    }

    pub(crate) fn has_slow_file(&self) -> bool {
        self.is_stalled.load(Relaxed) || self.io.has_slow_segment()
    }

    fn is_slow(&self) -> bool {
        let until = self.coordinator_slow_until.load(Relaxed);
        self.faults.has(FaultKind::Disk) || self.has_slow_file() || (until > 0 && self.clock.mono().0 < until)
    }

    /// Forgets the slow appends of an injected disk fault when it ends.
    pub(crate) async fn follow_faults(self: Arc<Self>) {
        let (faults, mut injected) = (&self.faults, false);
        loop {
            let changed = faults.changed();
            let on_disk = faults.list().into_iter().filter(|fault| fault.spec.kind == FaultKind::Disk);
            let expires_in_ms = on_disk.map(|fault| fault.expires_in_ms).max();
            if std::mem::replace(&mut injected, expires_in_ms.is_some()) && expires_in_ms.is_none() {
                self.slow_ms.store(0, Relaxed);
            }
            match expires_in_ms {
                Some(ms) => drop(tokio::time::timeout(Duration::from_millis(ms + 1), changed).await),
                None => changed.await,
            }
        }
    }

    /// Starts a task that may block on the disk. Dropping the returned future cancels it.
    pub(crate) fn isolate<F>(self: &Arc<Self>, task: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.isolate_while(task, || false)
    }

    /// Like [`DiskMonitor::isolate`], and also uses the blocking pool while `is_busy` returns true. It is called
    /// before each poll.
    pub(crate) fn isolate_while<F, B>(
        self: &Arc<Self>,
        task: F,
        is_busy: B,
    ) -> impl Future<Output = F::Output> + use<F, B>
    where
        F: Future<Output: Send> + Send + 'static,
        B: Fn() -> bool + Send + Sync + 'static,
    {
        self.executor.spawn(self.choose_thread(task, is_busy))
    }

    /// Like [`DiskMonitor::isolate`], for a short task that nothing waits for.
    pub(crate) fn detach(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn_detached(self.choose_thread(task, || false));
    }

    fn choose_thread<F, B>(
        self: &Arc<Self>,
        task: F,
        is_busy: B,
    ) -> impl Future<Output = F::Output> + use<F, B>
    where
        F: Future<Output: Send> + Send + 'static,
        B: Fn() -> bool + Send + Sync + 'static,
    {
        let (monitor, mut task) = (Arc::clone(self), Box::pin(task));
        let is_busy = Arc::new(is_busy);
        async move {
            loop {
                let in_place = poll_fn(|context| {
                    if is_busy() || monitor.is_slow() {
                        Poll::Ready(None)
                    } else {
                        task.as_mut().poll(context).map(Some)
                    }
                });
                if let Some(output) = in_place.await {
                    return output;
                }
                let woken = Arc::new(PoolWaker::default());
                let waker = Arc::clone(&woken);
                let is_busy = Arc::clone(&is_busy);
                let Ok(permit) = Arc::clone(&monitor.threads).acquire_owned().await else {
                    return std::future::pending().await;
                };
                let polling = tokio::task::spawn_blocking(move || {
                    let in_use = || MAX_THREADS as usize - permit.semaphore().available_permits();
                    (waker.poll_while(task.as_mut(), || in_use() < MAX_KEPT_THREADS && is_busy()), task)
                });
                task = match polling.await {
                    Ok((Poll::Ready(output), _)) => return output,
                    Ok((Poll::Pending, task)) => task,
                    // The task panicked or the runtime is shutting down. Either stops the broker.
                    Err(_) => return std::future::pending().await,
                };
                woken.executor.notified().await;
            }
        }
    }

    /// Waits for the polls on the blocking pool and allows no more. They need the runtime's timers, so call
    /// this before the runtime shuts down.
    pub(crate) async fn drain(&self) {
        let _all = self.threads.acquire_many(MAX_THREADS).await;
        self.threads.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_leaves_its_thread_as_soon_as_a_disk_fault_is_injected() {
        let faults = Arc::new(Faults::new());
        let monitor =
            Arc::new(DiskMonitor::new(Clock::new(), Arc::clone(&faults), IoMonitor::new(SLOW_APPEND), 1));
        let spec = r#"{"kind": "disk", "action": "slow", "delay_ms": 1000, "for_ms": 60000}"#;
        faults.set(serde_json::from_str(spec).expect("a fault")).expect("valid");
        let thread = monitor.choose_thread(async { std::thread::current().id() }, || false).await;
        assert_ne!(thread, std::thread::current().id());
    }

    #[tokio::test]
    async fn a_task_leaves_its_thread_during_a_stall_and_returns_after_it() {
        let monitor =
            Arc::new(DiskMonitor::new(Clock::new(), Arc::default(), IoMonitor::new(SLOW_APPEND), 1));
        let disk = Arc::clone(&monitor);
        let home = std::thread::current().id();
        let at_home = move || async move {
            tokio::task::yield_now().await;
            std::thread::current().id() == home
        };
        let task = async move {
            let before = at_home().await;
            disk.set_stalled(true);
            let during = at_home().await;
            disk.set_stalled(false);
            [before, during, at_home().await]
        };
        assert_eq!(monitor.choose_thread(task, || false).await, [true, false, true]);
    }
}
