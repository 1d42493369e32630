//! A temporary local cluster for a benchmark.

use std::path::Path;
use std::time::{Duration, Instant};

use minikafka_cluster::state::NodeState;
use minikafka_cluster::{Launch, LaunchedCluster, Node, Shape, Signal};
use minikafka_command::{Failure, Kind, Outcome, errln};
use tokio::signal::unix::SignalKind;

/// The longest wait for a node to start or exit, or for an election.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest pause between two polls of [`wait_for`].
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often [`remove`] tries to delete a directory, and how long it pauses after a failure.
const REMOVE_ATTEMPTS: u32 = 20;
const REMOVE_BACKOFF: Duration = Duration::from_millis(50);

/// Settings of one node, which take precedence over those of its cluster.
pub(crate) type Overrides = Vec<(&'static str, String)>;
/// A callback that returns a broker's own settings, given its id and client port. The cluster leaves
/// `port + 1` free, so the settings can put a second listener there.
pub(crate) type PerBroker<'a> = &'a mut dyn FnMut(i32, u16) -> Outcome<Overrides>;

/// A cluster whose processes and data are removed when it is dropped.
pub(crate) struct BenchCluster {
    cluster: LaunchedCluster,
    pub(crate) bootstrap: String,
}

/// Runs a benchmark. SIGINT or SIGTERM cancels it, which drops its clusters and so removes them.
pub(crate) fn run<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    minikafka_command::run(async {
        let mut terminated = tokio::signal::unix::signal(SignalKind::terminate()).map_err(Failure::error)?;
        tokio::select! {
            outcome = work => outcome,
            _ = terminated.recv() => Err(Failure::of(Kind::Interrupted, "terminated")),
        }
    })
}

impl BenchCluster {
    /// Starts three brokers and the given number of controllers, and waits until they are ready.
    pub(crate) async fn start(
        controllers: u16,
        settings: &[(&str, String)],
        per_broker: PerBroker<'_>,
    ) -> Outcome<BenchCluster> {
        let shape = Shape { brokers: 3, controllers, combined: false };
        let name = format!("minikafka-bench-{}-{}", std::process::id(), rand::random::<u32>());
        let program = std::env::current_exe().map_err(Failure::error)?;
        let launch = Launch::new(program, shape, tempfile::env::temp_dir().join(name)).set(settings);
        let cluster = launch.create(|warning| errln!("note: {warning}"))?;
        let bench = BenchCluster { bootstrap: cluster.bootstrap(), cluster };
        bench
            .cluster
            .spawn_all(|node| node.kafka.map_or(Ok(Vec::new()), |port| per_broker(node.id, port)))?;
        bench.cluster.wait_until_all_ready(TIMEOUT, |_, _| {}).await?;
        Ok(bench)
    }

    /// Looks up a node. Broker ids start at 1, controller ids at 101.
    pub(crate) fn node(&self, id: i32) -> Outcome<&Node> {
        Ok(self.cluster.node(id)?)
    }

    pub(crate) fn pid(&self, id: i32) -> Outcome<u32> {
        self.cluster.pid(self.node(id)?).ok_or_else(|| Failure::error(format!("node {id} is not running")))
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.cluster.nodes().iter().filter_map(|node| self.cluster.pid(node)).collect()
    }

    pub(crate) async fn state(&self, id: i32) -> Outcome<NodeState> {
        self.cluster.http(self.node(id)?).state().await.map_err(Failure::error)
    }

    /// Waits until a controller is active and returns its id.
    pub(crate) async fn active_controller(&self) -> Outcome<i32> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            for node in self.cluster.nodes().iter().filter(|node| node.controller.is_some()) {
                if self.state(node.id).await.is_ok_and(|state| state.is_active_controller()) {
                    return Ok(node.id);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(timed_out("an active controller"))
    }

    pub(crate) fn signal(&self, id: i32, signal: Signal) -> Outcome {
        self.cluster.signal(self.node(id)?, signal);
        Ok(())
    }

    /// Waits until a node has exited.
    pub(crate) async fn wait_for_exit(&mut self, id: i32) -> Outcome {
        let exit = tokio::time::timeout(TIMEOUT, self.cluster.wait_for_exit(|node| node.id == id));
        exit.await.map_err(|_| timed_out(&format!("node {id} to exit")))??;
        Ok(())
    }

    /// Starts a node with `overrides` on top of its configuration, and waits until it is ready.
    pub(crate) async fn restart(&mut self, id: i32, overrides: &[(&str, String)]) -> Outcome {
        let node = self.node(id)?;
        self.cluster.start(node, overrides)?;
        Ok(self.cluster.wait_until_ready(node, TIMEOUT).await?)
    }
}

impl Drop for BenchCluster {
    fn drop(&mut self) {
        self.cluster.kill_all();
        remove(self.cluster.data_dir());
    }
}

/// Removes a directory, with retries because a process that was just killed may still write to it.
pub(crate) fn remove(directory: &Path) {
    for _ in 0..REMOVE_ATTEMPTS {
        if std::fs::remove_dir_all(directory).is_ok() || !directory.exists() {
            return;
        }
        std::thread::sleep(REMOVE_BACKOFF);
    }
}

/// Polls until a condition holds. After [`TIMEOUT`], it fails with an error that names `what`.
pub(crate) async fn wait_for(what: &str, condition: impl AsyncFn() -> Outcome<bool>) -> Outcome {
    let started = Instant::now();
    while !condition().await? {
        if started.elapsed() > TIMEOUT {
            return Err(timed_out(what));
        }
        tokio::time::sleep(poll_backoff(started.elapsed())).await;
    }
    Ok(())
}

/// Returns the pause before the next poll: a tenth of the time waited so far, within limits. A short wait
/// thus ends promptly, and a long one polls less often.
fn poll_backoff(waited: Duration) -> Duration {
    (waited / 10).clamp(POLL_INTERVAL, MAX_POLL_INTERVAL)
}

fn timed_out(what: &str) -> Failure {
    Failure::of(Kind::TimedOut, format!("timed out after {} s waiting for {what}", TIMEOUT.as_secs()))
}
