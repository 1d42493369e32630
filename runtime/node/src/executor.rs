//! An executor for tasks that do blocking disk I/O directly on the thread that polls them.
//!
//! A write to the page cache takes microseconds, far less than a hand-off to another thread. (tokio's
//! `block_in_place` would cost such a hand-off for every append.) But any write may hang, and a tokio worker
//! that hangs also stalls its sockets, timers and queued tasks. This executor avoids that in two ways:
//!
//! - Its workers share one single-threaded tokio runtime for sockets and timers. A worker *drives* that
//!   runtime (is inside `block_on`) only while it checks or waits for events, and polls tasks outside of it.
//!   If a worker hangs in a task, another can drive the runtime.
//! - A watchdog thread notices a blocked worker within 40 ms, and starts a replacement.
//!
//! While a file is known to be slow, the broker's scheduler (`broker/src/scheduler.rs`) runs such tasks on up
//! to 256 pool threads instead.

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::io;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::thread::JoinHandle;
use std::time::Duration;

use async_task::{Runnable, Task};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::runtime::Runtime;

use crate::threads::Unstarted;
use crate::{PanicScope, spawn_named};

/// How often the watchdog looks for blocked threads. A thread is blocked once a poll has lasted from one
/// check to the next.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// After this many task polls, a worker checks the sockets and timers even if more tasks are ready. The value
/// is tokio's default.
const EVENT_INTERVAL: u32 = 61;
/// Beyond this many blocked threads, no more are replaced.
const MAX_BLOCKED: usize = 512;

/// A queue of tasks, and the threads that share it and one tokio runtime.
#[derive(Debug)]
pub struct Executor {
    /// How many threads should be free to poll tasks.
    size: usize,
    state: Mutex<State>,
    /// Wakes an idle worker.
    has_work: Condvar,
    /// Wakes the watchdog when the executor closes.
    closed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    ready: VecDeque<Runnable>,
    /// The number of workers, including the blocked ones.
    threads: usize,
    /// The number of checks that the watchdog has made, which serves as its clock.
    checks: u64,
    /// For each poll in progress, the value of `checks` at its start.
    poll_starts: Vec<u64>,
    /// Whether a worker is driving the runtime.
    is_driven: bool,
    /// Wakes the worker that is driving the runtime, so that it returns to poll a task.
    driver_waker: Option<Waker>,
    is_closed: bool,
}

impl State {
    /// The number of workers whose poll has lasted for a complete check interval. A poll may have started
    /// just before a check, so it counts only from the second check after its start.
    fn blocked(&self) -> usize {
        self.poll_starts.iter().filter(|started| **started + 1 < self.checks).count()
    }

    fn unblocked(&self) -> usize {
        self.threads - self.blocked()
    }
}

impl Executor {
    /// Creates an executor of `size` threads. Tasks wait until [`Executor::start`].
    pub fn new(size: usize) -> Arc<Executor> {
        Arc::new(Executor {
            size: size.max(1),
            state: Mutex::default(),
            has_work: Condvar::new(),
            closed: Condvar::new(),
        })
    }

    /// Starts a task, which is cancelled when the returned future is dropped.
    pub fn spawn<F>(self: &Arc<Self>, future: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = self.new_task(future).fallible();
        async move {
            match task.await {
                Some(output) => output,
                // The task has panicked or the executor has closed. In both cases the node is stopping, and
                // the caller is about to be dropped.
                None => pending().await,
            }
        }
    }

    /// Starts a short task that nothing waits for.
    pub fn spawn_detached(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        self.new_task(future).detach();
    }

    fn new_task<F>(self: &Arc<Self>, future: F) -> Task<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let executor = Arc::clone(self);
        let (runnable, task) = async_task::spawn(future, move |runnable| executor.schedule(runnable));
        if !self.state.lock().is_closed {
            runnable.schedule();
        }
        task
    }

    /// Queues a task that was woken.
    ///
    /// If a worker is waiting inside the runtime, it is woken. Otherwise some worker is already awake and
    /// will take the task next, so an idle worker is woken only for a second ready task. This saves a context
    /// switch.
    fn schedule(&self, runnable: Runnable) {
        let mut state = self.state.lock();
        state.ready.push_back(runnable);
        if let Some(driver) = state.driver_waker.take() {
            drop(state);
            driver.wake();
        } else if state.ready.len() > 1 {
            self.has_work.notify_one();
        }
    }

    /// Runs until `main` returns or a thread of the [`PanicScope`] panics, and then drops all tasks. `main`
    /// and what is passed to `tokio::spawn` run inside the runtime, and must not block.
    ///
    /// # Errors
    /// Threads or file descriptors are exhausted.
    pub fn start(
        self: &Arc<Self>,
        name: &'static str,
        main: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let mut unstarted = Unstarted::new(&format!("{name}-pool"), 1)?;
        let executor = Arc::clone(self);
        spawn_named(&format!("{name}-watch"), move || {
            let runtime = Arc::new(unstarted.take());
            let scope = PanicScope::current_or_new();
            runtime.spawn(Arc::clone(&executor).close_after(main, scope.clone()));
            let threads = executor.replace_blocked_threads(name, &runtime, &scope);
            executor.close();
            // The results can be ignored, because the `PanicScope` has already recorded any panic.
            threads.into_iter().for_each(|thread| drop(thread.join()));
            // Dropping the runtime can wake tasks, so the queue is emptied afterwards. The tasks are dropped
            // in the runtime's context, in case their destructors use it.
            let handle = runtime.handle().clone();
            drop(runtime);
            let _context = handle.enter();
            std::iter::from_fn(|| executor.state.lock().ready.pop_front()).for_each(drop);
        })
    }

    async fn close_after(self: Arc<Self>, main: impl Future<Output = ()>, scope: PanicScope) {
        tokio::select! {
            () = main => {}
            _ = scope.wait() => {}
        }
        self.close();
    }

    fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.driver_waker.take().into_iter().for_each(Waker::wake);
        self.has_work.notify_all();
        self.closed.notify_all();
    }

    /// The watchdog. Keeps `size` threads unblocked until the executor closes or a thread panics, and then
    /// returns the threads to join.
    fn replace_blocked_threads(
        self: &Arc<Self>,
        name: &str,
        runtime: &Arc<Runtime>,
        scope: &PanicScope,
    ) -> Vec<JoinHandle<()>> {
        let mut threads = Vec::<JoinHandle<()>>::new();
        let mut state = self.state.lock();
        while !state.is_closed && scope.message().is_none() {
            state.checks += 1;
            while state.unblocked() < self.size && state.threads < self.size + MAX_BLOCKED {
                let executor = Arc::clone(self);
                let runtime = Arc::clone(runtime);
                // If no thread can be started now, the next check tries again.
                let Ok(thread) = spawn_named(name, move || executor.work(&runtime)) else { break };
                threads.retain(|it| !it.is_finished());
                threads.push(thread);
                state.threads += 1;
            }
            self.closed.wait_for(&mut state, CHECK_INTERVAL);
        }
        threads
    }

    /// The loop of a worker: polls ready tasks, and drives the runtime if no other thread does. It exits when
    /// the executor closes, or when a blocked thread has returned and there is one thread too many.
    fn work(&self, runtime: &Runtime) {
        let _context = runtime.enter();
        let mut budget = EVENT_INTERVAL;
        let mut state = self.state.lock();
        while !state.is_closed && state.unblocked() <= self.size {
            if budget == 0 {
                budget = EVENT_INTERVAL;
                if !state.is_driven {
                    drive(&mut state, runtime, tokio::task::yield_now());
                }
            } else if let Some(runnable) = state.ready.pop_front() {
                let was_woken_during_poll = poll(&mut state, runnable);
                // A task that was woken during its own poll has usually yielded. Check the sockets and timers
                // next, so that a busy task cannot starve them.
                budget = if was_woken_during_poll { 0 } else { budget - 1 };
            } else if state.is_driven {
                self.has_work.wait(&mut state);
            } else {
                drive(&mut state, runtime, self.until_ready());
            }
        }
        state.threads -= 1;
        self.has_work.notify_one();
    }

    /// Completes when a task is ready or the executor has closed.
    fn until_ready(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            let mut state = self.state.lock();
            if state.is_closed || !state.ready.is_empty() {
                return Poll::Ready(());
            }
            state.driver_waker = Some(context.waker().clone());
            Poll::Pending
        })
    }
}

/// Polls a task with the state unlocked. Returns whether the task was woken during the poll.
fn poll(state: &mut MutexGuard<'_, State>, runnable: Runnable) -> bool {
    let started = state.checks;
    state.poll_starts.push(started);
    let was_woken = MutexGuard::unlocked(state, || runnable.run());
    let position = state.poll_starts.iter().rposition(|it| *it == started).expect("it was added above");
    state.poll_starts.swap_remove(position);
    was_woken
}

/// Runs the sockets, timers and tasks of the runtime.
fn drive(state: &mut MutexGuard<'_, State>, runtime: &Runtime, until: impl Future<Output = ()>) {
    state.is_driven = true;
    MutexGuard::unlocked(state, || runtime.block_on(until));
    state.is_driven = false;
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use tokio::task::{JoinSet, yield_now};
    use tokio::time::sleep;

    use super::*;

    fn run<F: Future<Output = ()> + Send + 'static>(size: usize, main: impl FnOnce(Arc<Executor>) -> F) {
        let executor = Executor::new(size);
        executor.start("test", main(Arc::clone(&executor))).unwrap().join().unwrap();
    }

    #[test]
    fn blocked_threads_are_replaced_and_exit_when_they_return() {
        for size in [1, 3] {
            run(size, async move |executor| {
                let all_block = Arc::new(Barrier::new(5));
                let mut tasks = JoinSet::new();
                for barrier in std::iter::repeat_n(all_block, 5) {
                    tasks.spawn(executor.spawn(async move { barrier.wait() }));
                    sleep(CHECK_INTERVAL).await;
                }
                tasks.join_all().await;
                while executor.state.lock().threads > size {
                    executor.spawn(sleep(CHECK_INTERVAL)).await;
                }
            });
        }
    }

    #[test]
    fn a_busy_task_starves_no_timer_and_is_dropped_at_the_end() {
        let held = Arc::new(());
        let in_task = Arc::clone(&held);
        run(1, async move |executor| {
            tokio::spawn(executor.spawn(async move {
                while Arc::strong_count(&in_task) > 1 {
                    yield_now().await;
                }
            }));
            executor.spawn(sleep(CHECK_INTERVAL)).await;
        });
        assert_eq!(Arc::strong_count(&held), 1);
    }

    #[test]
    fn a_panic_stops_the_executor() {
        let scope = PanicScope::current_or_new();
        let _entered = scope.enter();
        run(1, async |executor| executor.spawn(async { panic!("broken") }).await);
        assert!(scope.message().is_some_and(|it| it.ends_with("broken")));
    }
}
