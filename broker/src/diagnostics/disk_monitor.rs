//! Times the leader's appends, and keeps the network threads responsive while the disk is slow.
//!
//! Appends normally run on a network thread, because a hand-off costs ten times as much as the write. While
//! the disk is slow, the tasks that append or wait for a replica's lock are polled on the blocking pool
//! instead. A connection then waits only for its own requests. The same applies while a coordinator is slow.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use minikafka_explain::SLOW_APPEND_MS;
use minikafka_model::Mono;
use minikafka_node::{Clock, FaultKind, Faults};
use tokio::sync::{Notify, Semaphore};

/// An append that takes this long indicates a slow disk.
const SLOW_APPEND: Duration = Duration::from_millis(SLOW_APPEND_MS);
/// How long a slow append counts if no other follows.
const RELEVANCE: Duration = Duration::from_secs(10);
/// The maximum number of tasks that are polled on the blocking pool at once.
const MAX_THREADS: u32 = 256;

#[derive(Debug)]
pub(crate) struct DiskMonitor {
    clock: Clock,
    /// The start of an append in progress, in microseconds of the monotonic clock, or 0.
    started: AtomicU64,
    /// The duration of the last append if it was slow, or 0.
    slow_ms: AtomicU64,
    slow_until: AtomicU64,
    /// Until when a coordinator counts as slow, or 0.
    coordinator_slow_until: AtomicU64,
    faults: Arc<Faults>,
    threads: Semaphore,
}

struct NotifyWaker(Notify);

impl Wake for NotifyWaker {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl DiskMonitor {
    pub(crate) fn new(clock: Clock, faults: Arc<Faults>) -> DiskMonitor {
        DiskMonitor {
            clock,
            started: AtomicU64::new(0),
            slow_ms: AtomicU64::new(0),
            slow_until: AtomicU64::new(0),
            coordinator_slow_until: AtomicU64::new(0),
            faults,
            threads: Semaphore::new(MAX_THREADS as usize),
        }
    }

    /// Records the start of an append. Pass the result to [`DiskMonitor::end_append`].
    pub(crate) fn start_append(&self) -> Mono {
        let now = self.clock.mono();
        // Of concurrent appends, the oldest is kept.
        let _ = self.started.compare_exchange(0, now.0, Relaxed, Relaxed);
        now
    }

    pub(crate) fn end_append(&self, started: Mono) {
        let now = self.clock.mono();
        let took = now.since(started);
        self.slow_until.store(now.after(RELEVANCE).0, Relaxed);
        self.slow_ms.store(if took >= SLOW_APPEND { took.as_millis() as u64 } else { 0 }, Relaxed);
        let _ = self.started.compare_exchange(started.0, 0, Relaxed, Relaxed);
    }

    fn last_slow_ms(&self) -> Option<u64> {
        let ms = self.slow_ms.load(Relaxed);
        (ms > 0 && self.clock.mono().0 < self.slow_until.load(Relaxed)).then_some(ms)
    }

    /// Returns how long the last append took, or the current one has taken, if that is slow.
    pub(crate) fn slow_append_ms(&self) -> Option<u64> {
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

    fn is_slow(&self) -> bool {
        let until = self.coordinator_slow_until.load(Relaxed);
        self.faults.has(FaultKind::Disk)
            || self.slow_append_ms().is_some()
            || (until > 0 && self.clock.mono().0 < until)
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

    /// Runs a task that may block on the disk: in place normally, on the blocking pool while it is slow.
    pub(crate) fn isolate<F>(self: &Arc<Self>, task: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.isolate_while(task, || false)
    }

    /// Like [`DiskMonitor::isolate`], and also uses the blocking pool while `is_busy` returns true.
    pub(crate) fn isolate_while<F, B>(
        self: &Arc<Self>,
        task: F,
        is_busy: B,
    ) -> impl Future<Output = F::Output> + use<F, B>
    where
        F: Future<Output: Send> + Send + 'static,
        B: Fn() -> bool + Send + Sync,
    {
        let (monitor, mut task) = (Arc::clone(self), Box::pin(task));
        async move {
            loop {
                let in_place = poll_fn(|context| {
                    if monitor.is_slow() || is_busy() {
                        Poll::Ready(None)
                    } else {
                        task.as_mut().poll(context).map(Some)
                    }
                });
                if let Some(output) = in_place.await {
                    return output;
                }
                let woken = Arc::new(NotifyWaker(Notify::new()));
                let waker = Waker::from(Arc::clone(&woken));
                let permit = monitor.threads.acquire().await;
                let polling = tokio::task::spawn_blocking(move || {
                    (task.as_mut().poll(&mut Context::from_waker(&waker)), task)
                });
                task = match polling.await {
                    Ok((Poll::Ready(output), _)) => return output,
                    Ok((Poll::Pending, task)) => task,
                    // The task panicked or the runtime is shutting down. Either stops the broker.
                    Err(_) => return std::future::pending().await,
                };
                drop(permit);
                woken.0.notified().await;
            }
        }
    }

    /// Waits for the polls on the blocking pool and allows no more. They need the runtime's timers, so call
    /// this before the runtime shuts down.
    pub(crate) async fn drain(&self) {
        if let Ok(permits) = self.threads.acquire_many(MAX_THREADS).await {
            permits.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_leaves_its_thread_as_soon_as_a_disk_fault_is_injected() {
        let faults = Arc::new(Faults::new());
        let monitor = Arc::new(DiskMonitor::new(Clock::new(), Arc::clone(&faults)));
        let spec = r#"{"kind": "disk", "action": "slow", "delay_ms": 1000, "for_ms": 60000}"#;
        faults.set(serde_json::from_str(spec).expect("a fault")).expect("valid");
        let thread = monitor.isolate(async { std::thread::current().id() }).await;
        assert_ne!(thread, std::thread::current().id());
    }

    #[tokio::test]
    async fn a_task_leaves_its_thread_after_a_slow_append_and_returns_when_that_is_old() {
        let monitor = Arc::new(DiskMonitor::new(Clock::new(), Arc::default()));
        let disk = Arc::clone(&monitor);
        let home = std::thread::current().id();
        let at_home = move || async move {
            tokio::task::yield_now().await;
            std::thread::current().id() == home
        };
        let task = async move {
            let before = at_home().await;
            let started = disk.start_append();
            std::thread::sleep(SLOW_APPEND);
            disk.end_append(started);
            let during = at_home().await;
            disk.slow_until.store(0, Relaxed);
            [before, during, at_home().await]
        };
        assert_eq!(monitor.isolate(task).await, [true, false, true]);
    }
}
