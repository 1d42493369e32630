//! The `log-cleaner` thread, which compacts logs.
//!
//! There is one such thread, unless its step hangs on the disk. Another one then takes over the other logs, and the
//! first ends when its step returns.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use minikafka_node::{in_background, spawn_named};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::partition::Logs;
use crate::replica_manager::ReplicaManager;

/// Each hung thread may hold a buffer of `log.cleaner.dedupe.buffer.size`.
const MAX_THREADS: usize = 4;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct LogCleaner {
    logs: Arc<Logs>,
    replicas: Arc<ReplicaManager>,
    /// How long a step may take before it counts as hung.
    io_timeout: Duration,
    /// The last one takes the steps.
    threads: Vec<CleanerThread>,
}

struct CleanerThread {
    thread: JoinHandle<()>,
    /// Nothing is sent on it. Dropping it ends the thread after its step.
    running: Option<Sender<()>>,
    /// When the step in progress began.
    step_began: Arc<Mutex<Option<Instant>>>,
}

impl LogCleaner {
    pub(crate) fn new(logs: Arc<Logs>, replicas: Arc<ReplicaManager>, io_timeout: Duration) -> LogCleaner {
        LogCleaner { logs, replicas, io_timeout, threads: Vec::new() }
    }

    /// Starts the thread, and replaces it whenever it hangs. It never returns.
    pub(crate) async fn run(&mut self) {
        loop {
            self.threads.retain(|it| it.running.is_some() || !it.thread.is_finished());
            let is_hung =
                |it: &CleanerThread| it.step_began.lock().is_some_and(|at| at.elapsed() >= self.io_timeout);
            if self.threads.last().is_none_or(is_hung)
                && self.threads.len() < MAX_THREADS
                && let Err(error) = self.replace_thread()
            {
                tracing::warn!("cannot start the log cleaner: {error}");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until every thread has finished its step.
    pub(crate) fn stop(self) {
        for CleanerThread { thread, running, .. } in self.threads.into_iter().rev() {
            drop(running);
            thread.join().expect("the log cleaner panicked");
        }
    }

    fn replace_thread(&mut self) -> std::io::Result<()> {
        let (running, stopped) = channel();
        let step_began = Arc::new(Mutex::new(None));
        let shared = (Arc::clone(&self.logs), Arc::clone(&self.replicas), Arc::clone(&step_began));
        let thread = spawn_named("log-cleaner", move || clean(&shared.0, &shared.1, &shared.2, &stopped))?;

        self.threads.iter_mut().for_each(|hung| hung.running = None);
        self.threads.push(CleanerThread { thread, running: Some(running), step_began });
        Ok(())
    }
}

/// Compacts logs, with the pauses that the log manager sets, until the sender of `stopped` is dropped.
fn clean(
    logs: &Logs,
    replicas: &ReplicaManager,
    step_began: &Mutex<Option<Instant>>,
    stopped: &Receiver<()>,
) {
    loop {
        *step_began.lock() = Some(Instant::now());
        let pause = in_background(|| logs.clean(replicas));
        *step_began.lock() = None;

        if pause.is_none_or(|pause| stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout)) {
            return;
        }
    }
}
