//! The main loop of a fetcher thread. It keeps a stream to its leader open while it has partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_explain::ThreadState;
use minikafka_node::platform::current_thread_cpu;
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::StreamEnd;
use super::state::Fetcher;
use super::stream::LeaderStream;

/// Initial reconnect delay. It doubles up to `replica.fetch.backoff.ms`.
const FIRST_BACKOFF: Duration = Duration::from_millis(50);

impl Fetcher {
    /// Fetches until the manager stops the thread. A stream that fails is opened again after a backoff.
    pub(super) async fn run(mut self) {
        let faults = Arc::clone(&self.context.faults);
        let mut backoff = FIRST_BACKOFF;
        loop {
            let Some(commands) = self.inbox.take() else {
                // If this thread was blocked and replaced, it may have restarted a partition's fetch after
                // its successor did. That raises the fetch generation, so the replica ignores the responses
                // to the successor's fetch. These updates make the current owners restart their fetches.
                for at in &self.partitions {
                    self.context.replicas.fetcher_updates.put(*at);
                }
                return;
            };
            self.apply_commands(&commands);
            if self.partitions.is_empty() {
                self.inbox.changed().await;
                continue;
            }

            let faults_changed = faults.changed();
            if let Some(until) = faults.fetching_stopped() {
                self.report("fetching is stopped by an injected fault");
                self.traffic.set_paused(true);
                self.traffic.times.lock().enter(self.context.clock.mono(), ThreadState::BackingOff);
                tokio::select! {
                    () = sleep_until(Instant::from_std(until)) => {}
                    () = faults_changed => {}
                    () = self.inbox.changed() => {}
                }
                continue;
            }
            self.traffic.set_paused(false);

            self.max_in_flight = self.context.max_in_flight.load(Ordering::Relaxed);
            let connecting = ThreadState::Waiting { is_throttled: false };
            self.traffic.times.lock().enter(self.context.clock.mono(), connecting);
            let end = match LeaderStream::open(&self).await {
                Ok(stream) => {
                    self.report("opened a stream");
                    let (end, responses) = stream.run(&mut self).await;
                    if responses > 0 {
                        backoff = FIRST_BACKOFF;
                    }
                    end
                }
                Err(end) => end,
            };
            self.traffic.times.lock().record_end_of_stream(self.context.clock.mono(), current_thread_cpu);
            if let StreamEnd::Stop = end {
                continue;
            }

            self.traffic.record_error(end.to_string());
            self.report(&format!("{end}; partitions waiting: {}", self.partitions.len()));
            tokio::select! {
                () = sleep(backoff) => {}
                () = self.inbox.stopped() => {}
            }
            backoff = (backoff * 2).min(self.context.settings.replica_fetch_backoff.max(FIRST_BACKOFF));
        }
    }
}
