//! The temporary cluster that `minikafka lab scenario` starts if it does not use a running cluster.

use std::sync::Arc;

use minikafka_client::Client;
use minikafka_cluster::{FAST_QUORUM_TIMERS, Launch, LaunchedCluster, Shape};
use minikafka_command::{Failure, Outcome};
use minikafka_lab_engine::Lab;
use tempfile::TempDir;

/// The settings that scenarios need. The timers are shorter than Kafka's, but give the same events in the
/// same order.
const SETTINGS: [(&str, &str); 5] = [
    ("broker.heartbeat.interval.ms", "300"),
    ("broker.session.timeout.ms", "4000"),
    ("replica.lag.time.max.ms", "6000"),
    ("minikafka.lab.faults.enable", "true"),
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
];

/// Three brokers and three controllers with a lab. Dropping it kills the nodes and then deletes their data.
pub(super) struct TemporaryCluster {
    pub(super) lab: Arc<Lab>,
    _cluster: LaunchedCluster,
    _directory: TempDir,
}

impl TemporaryCluster {
    /// Starts the cluster. It must be called in a single-threaded runtime on the main thread (see
    /// [`Lab::add_cluster`]).
    pub(super) async fn start(combined: bool) -> Outcome<Self> {
        let shape = Shape { brokers: 3, controllers: 3, combined };
        let directory = TempDir::with_prefix("minikafka-scenario-")
            .map_err(|error| Failure::error(format!("cannot create a temporary directory: {error}")))?;
        let program = std::env::current_exe().map_err(Failure::error)?;
        let mut launch = Launch::new(program, shape, directory.path().join("cluster"))
            .set(FAST_QUORUM_TIMERS)
            .set(&SETTINGS);
        for (broker, rack) in [(1, "a"), (2, "b"), (3, "c")] {
            launch.node_settings.insert(broker, vec![("broker.rack".to_owned(), rack.to_owned())]);
        }
        let cluster = launch.create(drop)?;
        cluster.start_all().await?;
        Ok(Self {
            lab: Lab::of_cluster(&cluster, Client::builder()),
            _cluster: cluster,
            _directory: directory,
        })
    }
}

impl Drop for TemporaryCluster {
    fn drop(&mut self) {
        self.lab.abort();
    }
}
