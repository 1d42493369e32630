//! A lab cluster that lasts for one scenario.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use minikafka_client::Client;
use minikafka_cluster::{Cluster, Environment, HOST, PortRange, Shape, Spec};
use minikafka_command::{Failure, Outcome};
use minikafka_ui::{Launcher, Options, Server};
use tempfile::TempDir;

use super::server::LabServer;
use crate::ui::listen;

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Shorter timers than Kafka's, which give the same events in the same order.
const SETTINGS: [(&str, &str); 4] = [
    ("broker.heartbeat.interval.ms", "300"),
    ("broker.session.timeout.ms", "4000"),
    ("replica.lag.time.max.ms", "6000"),
    ("minikafka.lab.faults.enable", "true"),
];

/// Dropping it kills the nodes and deletes their data.
pub(super) struct TemporaryCluster {
    server: Server,
    cluster: Arc<Cluster>,
    _ports: PortRange,
    _directory: TempDir,
}

impl TemporaryCluster {
    /// Must run in a single-threaded runtime on the main thread, because the lab calls [`Cluster::start`].
    pub(super) async fn start(combined: bool) -> Outcome<Self> {
        let shape = Shape { brokers: 3, controllers: 3, combined };
        let ports = PortRange::reserve(shape)?;
        let directory = TempDir::with_prefix("minikafka-scenario-")
            .map_err(|error| Failure::error(format!("cannot create a temporary directory: {error}")))?;
        let spec = Spec {
            program: std::env::current_exe().map_err(Failure::error)?,
            shape,
            base_port: ports.base(),
            data_dir: directory.path().join("cluster"),
            fresh: true,
            settings: SETTINGS.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            environment: Environment::Isolated,
        };
        let options = Options {
            lab: true,
            secure: false,
            client: Client::builder(),
            launcher: Launcher::Up,
            allowed_hosts: Vec::new(),
            assets: None,
        };
        let this = Self {
            server: Server::start(listen(&format!("{HOST}:0"))?, options),
            cluster: Arc::new(Cluster::create(spec, drop)?),
            _ports: ports,
            _directory: directory,
        };
        let cluster = &this.cluster;
        cluster.nodes().iter().try_for_each(|node| cluster.start(node, &[]))?;
        try_join_all(cluster.nodes().iter().map(|node| cluster.wait_until_ready(node, START_TIMEOUT)))
            .await?;
        this.server.add_cluster(cluster);
        Ok(this)
    }

    pub(super) fn lab(&self) -> Outcome<LabServer> {
        LabServer::at(self.server.url().to_owned())
    }
}

impl Drop for TemporaryCluster {
    fn drop(&mut self) {
        self.server.abort();
        self.cluster.kill_all();
    }
}
