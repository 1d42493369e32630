//! Runs connections, replication streams and other tasks that use the disk or wait for a replica's lock.
//!
//! These tasks normally run on a network thread, because handing a write to another thread costs ten times as
//! much as the write itself. If a network thread blocks, the executor replaces it, but only after a moment in
//! which its other tasks wait. So while blocking is likely, because a file or a coordinator is slow, the
//! tasks are polled on tokio's blocking pool instead.
//!
//! If every pool thread is stuck on a hung file, the remaining tasks return to the network threads.
//!
//! A caller can also declare its task *busy*. It is then polled on the pool too, and may keep its pool thread
//! between polls.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use minikafka_log_manager::IoPurpose;
use minikafka_node::Executor;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, OwnedSemaphorePermit};

use crate::diagnostics::DiskMonitor;
use crate::watched_semaphore::WatchedSemaphore;

/// The maximum number of tasks that are polled on the blocking pool at once.
const MAX_THREADS: u32 = 256;
/// A busy task keeps its pool thread between polls while fewer than this many are in use.
const MAX_KEPT_THREADS: usize = 32;
/// A busy task gives up its pool thread if it is not woken within this time.
const MAX_IDLE: Duration = Duration::from_millis(10);
/// The longest that a busy task keeps a pool thread, because it cannot be cancelled while it is on one.
const MAX_STAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Scheduler {
    /// Owns the network threads.
    pub(crate) executor: Arc<Executor>,
    disk: Arc<DiskMonitor>,
    /// One permit for each task that may be polled on the blocking pool.
    pool_threads: WatchedSemaphore,
}

impl Scheduler {
    pub(crate) fn new(disk: Arc<DiskMonitor>, network_threads: usize) -> Arc<Scheduler> {
        Arc::new(Scheduler {
            executor: Executor::new(network_threads),
            disk,
            pool_threads: WatchedSemaphore::new(MAX_THREADS as usize),
        })
    }

    /// Starts a task that may block on the disk. Dropping the returned future cancels it.
    pub(crate) fn isolate<F>(self: &Arc<Self>, task: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.isolate_while(task, || false)
    }

    /// Like [`Scheduler::isolate`], but also uses the blocking pool while `is_busy` returns true. `is_busy`
    /// is called before each poll.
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

    /// Like [`Scheduler::isolate`], for a short task that nothing waits for.
    pub(crate) fn detach(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn_detached(self.choose_thread(task, || false));
    }

    /// Wraps a task so that the thread is chosen again before each poll.
    fn choose_thread<F, B>(
        self: &Arc<Self>,
        task: F,
        is_busy: B,
    ) -> impl Future<Output = F::Output> + use<F, B>
    where
        F: Future<Output: Send> + Send + 'static,
        B: Fn() -> bool + Send + Sync + 'static,
    {
        let scheduler = Arc::clone(self);
        let mut task = Box::pin(task);
        let is_busy = Arc::new(is_busy);

        async move {
            loop {
                // The task stays on the network thread until it ends, or until its next poll may block.
                let on_network_thread = poll_fn(|context| {
                    let may_block = is_busy() || scheduler.disk.is_slow();
                    if may_block { Poll::Ready(None) } else { task.as_mut().poll(context).map(Some) }
                });
                if let Some(output) = on_network_thread.await {
                    return output;
                }

                let Some(permit) = scheduler.take_pool_thread().await else {
                    match poll_once_and_wait(task.as_mut()).await {
                        Some(output) => return output,
                        None => continue,
                    }
                };

                let pool_waker = Arc::new(PoolWaker::default());
                let waker = Arc::clone(&pool_waker);
                let is_busy = Arc::clone(&is_busy);
                let on_pool = tokio::task::spawn_blocking(move || {
                    let in_use = || MAX_THREADS as usize - permit.semaphore().available_permits();
                    let keeps_thread = || in_use() < MAX_KEPT_THREADS && is_busy();
                    (waker.poll_while(task.as_mut(), keeps_thread), task)
                });

                task = match on_pool.await {
                    Ok((Poll::Ready(output), _)) => return output,
                    Ok((Poll::Pending, task)) => task,
                    // The task panicked or the runtime is shutting down. Either stops the broker.
                    Err(_) => return std::future::pending().await,
                };
                pool_waker.executor.notified().await;
            }
        }
    }

    /// Waits for a pool thread. Returns `None` if all are taken, and even the last to start is stuck.
    async fn take_pool_thread(&self) -> Option<OwnedSemaphorePermit> {
        let acquire = Arc::clone(&self.pool_threads.permits).acquire_owned();
        let is_stuck = |age| self.disk.stuck_work.is_stuck(IoPurpose::Serving, age);
        match self.pool_threads.unless_stuck(acquire, is_stuck).await? {
            Ok(permit) => Some(permit),
            // After `drain`, the task is never polled again.
            Err(_closed) => std::future::pending().await,
        }
    }

    /// Waits for the running polls on the blocking pool and allows no new ones. The polls need the runtime's
    /// timers, so call this before the runtime shuts down.
    pub(crate) async fn drain(&self) {
        let _all = self.pool_threads.permits.acquire_many(MAX_THREADS).await;
        self.pool_threads.permits.close();
    }
}

/// Polls a task on this thread. Unless that completes it, returns `None` when the task is woken.
async fn poll_once_and_wait<F: Future>(mut task: Pin<&mut F>) -> Option<F::Output> {
    let mut is_polled = false;
    poll_fn(|context| {
        if is_polled {
            return Poll::Ready(None);
        }
        is_polled = true;
        task.as_mut().poll(context).map(Some)
    })
    .await
}

/// Wakes a task that was last polled on the blocking pool, whether or not its thread still waits for it.
#[derive(Default)]
struct PoolWaker {
    state: Mutex<PoolWakerState>,
    /// Wakes the pool thread while it waits for the task.
    thread: Condvar,
    /// Wakes the task on the executor, after it has left the pool thread.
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
    /// Polls a task on this thread, and again each time that it is woken within [`MAX_IDLE`] while
    /// `may_keep_thread` returns true. A consumer that is catching up would otherwise change threads twice
    /// for each request, and lose its buffers from the processor's cache.
    fn poll_while<F: Future>(
        self: &Arc<Self>,
        mut task: Pin<&mut F>,
        may_keep_thread: impl Fn() -> bool,
    ) -> Poll<F::Output> {
        let waker = Waker::from(Arc::clone(self));
        let started = Instant::now();
        loop {
            if let Poll::Ready(output) = task.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }

            let may_stay = started.elapsed() < MAX_STAY && may_keep_thread();
            let mut state = self.state.lock();
            if may_stay {
                self.thread.wait_while_for(&mut state, |it| !it.is_woken, MAX_IDLE);
            }
            if may_stay && state.is_woken {
                state.is_woken = false;
                continue;
            }

            // Give up the thread. A wake-up that has already arrived is passed on to the executor.
            state.has_left_thread = true;
            if state.is_woken {
                self.executor.notify_one();
            }
            return Poll::Pending;
        }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_node::{Clock, Faults, IoMonitor};

    use super::*;
    use crate::diagnostics::SLOW_APPEND;
    use crate::stuck_work::STUCK_CHECK_INTERVAL;

    fn scheduler(faults: Arc<Faults>) -> Arc<Scheduler> {
        Scheduler::new(
            Arc::new(DiskMonitor::new(Clock::new(), faults, IoMonitor::new(SLOW_APPEND), Duration::MAX)),
            1,
        )
    }

    #[tokio::test]
    async fn a_task_leaves_its_thread_as_soon_as_a_disk_fault_is_injected() {
        let faults = Arc::new(Faults::new());
        let scheduler = scheduler(Arc::clone(&faults));
        let spec = r#"{"kind": "disk", "action": "slow", "delay_ms": 1000, "for_ms": 60000}"#;
        faults.set(serde_json::from_str(spec).expect("a fault")).expect("valid");
        let thread = scheduler.choose_thread(async { std::thread::current().id() }, || false).await;
        assert_ne!(thread, std::thread::current().id());
    }

    #[tokio::test]
    async fn a_task_goes_on_while_every_pool_thread_is_stuck() {
        let scheduler = scheduler(Arc::default());
        scheduler.disk.set_stalled(true);
        let _hung = scheduler.pool_threads.permits.acquire_many(MAX_THREADS).await;

        let stuck_work = Arc::clone(&scheduler.disk.stuck_work);
        tokio::spawn(async move {
            while !stuck_work.take_probe_request() {
                tokio::time::sleep(STUCK_CHECK_INTERVAL).await;
            }
            stuck_work.record_quick_probe();
        });
        let task = scheduler.choose_thread(tokio::task::yield_now(), || false);
        tokio::time::timeout(Duration::from_secs(60), task)
            .await
            .expect("the task does not wait for the pool");
    }

    #[tokio::test]
    async fn a_task_leaves_its_thread_during_a_stall_and_returns_after_it() {
        let scheduler = scheduler(Arc::default());
        let disk = Arc::clone(&scheduler.disk);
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
        assert_eq!(scheduler.choose_thread(task, || false).await, [true, false, true]);
    }
}
