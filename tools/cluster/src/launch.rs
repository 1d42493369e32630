//! Launches a cluster: chooses its ports, starts its nodes, and waits until clients can use it.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;

use crate::cluster::{Cluster, READY_POLL_INTERVAL};
use crate::environment::Environment;
use crate::error::Error;
use crate::external::ExternalHost;
use crate::http::HttpError;
use crate::layout::{Node, Shape};
use crate::ports::PortRange;
use crate::spec::{NodeSettings, Spec};

/// The highest base port that leaves room for the ports of the largest cluster.
const MAX_BASE_PORT: u16 = 65186;
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// A node's reason for not being ready is reported once it has lasted this long.
const REPORT_REASON_AFTER: Duration = Duration::from_millis(700);

/// Where a cluster listens.
#[derive(Debug, Clone, Copy)]
pub enum Ports {
    /// On free ports, which stay reserved while nodes are down.
    Free,
    /// The first broker has this Kafka port, and the other ports follow from it.
    Fixed(u16),
}

/// How clients log in.
#[derive(Debug, Clone, Copy)]
pub enum Security {
    /// Clients do not log in, unless the data directory holds a cluster that was secured before.
    AsRecorded,
    /// Clients log in with generated passwords, over TLS.
    Passwords,
    /// Like `Passwords`, but clients may also use tokens from the cluster's own OAuth endpoint.
    OAuth { token_lifetime: Duration },
}

/// Describes the cluster to launch. The fields that [`Spec`] also has are documented there.
#[derive(Debug, Clone)]
pub struct Launch {
    pub program: PathBuf,
    pub shape: Shape,
    pub data_dir: PathBuf,
    pub fresh: bool,
    pub settings: Vec<(String, String)>,
    pub node_settings: NodeSettings,
    pub external_host: Option<ExternalHost>,
    pub environment: Environment,
    pub rotates_logs: bool,
    pub ports: Ports,
    pub security: Security,
}

impl Launch {
    /// A cluster on free ports, whose nodes inherit no configuration.
    pub fn new(program: PathBuf, shape: Shape, data_dir: PathBuf) -> Self {
        Self {
            program,
            shape,
            data_dir,
            fresh: false,
            settings: Vec::new(),
            node_settings: NodeSettings::new(),
            external_host: None,
            environment: Environment::Isolated,
            rotates_logs: false,
            ports: Ports::Free,
            security: Security::AsRecorded,
        }
    }

    /// Adds configuration for all nodes. The last value of a key wins.
    pub fn set(mut self, settings: &[(impl ToString, impl ToString)]) -> Self {
        self.settings.extend(settings.iter().map(|(key, value)| (key.to_string(), value.to_string())));
        self
    }

    /// Prepares the ports and the data directory, and passes warnings to `warn`. It starts no process.
    pub fn create(self, warn: impl FnMut(String)) -> Result<LaunchedCluster, Error> {
        let (base_port, reserved) = match self.ports {
            Ports::Free => PortRange::reserve(self.shape).map(|range| (range.base(), Some(range)))?,
            Ports::Fixed(port @ 1..=MAX_BASE_PORT) => (port, None),
            Ports::Fixed(port) => return Err(Error::BasePort { port, max: MAX_BASE_PORT }),
        };

        let spec = Spec {
            program: self.program,
            shape: self.shape,
            base_port,
            data_dir: self.data_dir,
            fresh: self.fresh,
            settings: self.settings,
            node_settings: self.node_settings,
            external_host: self.external_host,
            environment: self.environment,
            rotates_logs: self.rotates_logs,
        };
        let cluster = match self.security {
            Security::AsRecorded => Cluster::create(spec, warn),
            Security::Passwords => Cluster::create_secure(spec, warn),
            Security::OAuth { token_lifetime } => Cluster::create_with_oauth(spec, token_lifetime, warn),
        }?;
        Ok(LaunchedCluster { cluster: Arc::new(cluster), _reserved: reserved })
    }
}

/// Owns a [`Cluster`]. Dropping it kills the nodes and frees all ports, even if tasks still share the cluster.
/// The data directory stays.
#[derive(Debug)]
pub struct LaunchedCluster {
    cluster: Arc<Cluster>,
    _reserved: Option<PortRange>,
}

impl LaunchedCluster {
    /// Starts all nodes as they are configured, and waits up to a minute until the cluster is ready.
    pub async fn start_all(&self) -> Result<(), Error> {
        self.spawn_all(|_| Ok::<_, Error>(Vec::new()))?;
        self.wait_until_all_ready(START_TIMEOUT, |_, _| {}).await
    }

    /// Starts the token endpoint, and each node with its `overrides`. Call this on the main thread (see
    /// [`Cluster::start`]).
    pub fn spawn_all<E: From<Error>>(
        &self,
        mut overrides: impl FnMut(&Node) -> Result<Vec<(&'static str, String)>, E>,
    ) -> Result<(), E> {
        if let Some(endpoint) = self.token_endpoint() {
            endpoint.start()?;
        }
        for node in self.nodes() {
            self.start(node, &overrides(node)?)?;
        }
        Ok(())
    }

    /// Returns when every node is ready and every broker lists all brokers in its Metadata responses. Fails
    /// as soon as a node exits. `on_waiting` is told why a node is not ready, once the same reasons have
    /// lasted for a moment.
    pub async fn wait_until_all_ready(
        &self,
        timeout: Duration,
        on_waiting: impl Fn(&Node, &[String]),
    ) -> Result<(), Error> {
        let started = Instant::now();
        let ready = async {
            try_join_all(self.nodes().iter().map(|node| self.report_until_ready(node, timeout, &on_waiting)))
                .await?;
            self.wait_for_metadata(started, timeout).await
        };
        tokio::select! {
            result = Box::pin(ready) => result,
            exit = self.wait_for_exit(|_| true) => Err(Error::Exited(Box::new(exit?))),
        }
    }

    /// Waits until `node` is ready. Reasons that last for [`REPORT_REASON_AFTER`] are passed to `on_waiting`,
    /// once.
    async fn report_until_ready(
        &self,
        node: &Node,
        timeout: Duration,
        on_waiting: impl Fn(&Node, &[String]),
    ) -> Result<(), Error> {
        let mut current = Vec::new();
        let mut since = Instant::now();
        let mut reported = Vec::new();
        let report = |reasons: &[String]| {
            if reasons != current {
                current = reasons.to_vec();
                since = Instant::now();
            } else if !reasons.is_empty() && since.elapsed() >= REPORT_REASON_AFTER && reasons != reported {
                on_waiting(node, reasons);
                reported = reasons.to_vec();
            }
        };
        self.poll_until_ready(node, timeout, report).await
    }

    /// Waits until every broker has reached the highest metadata offset among them. A ready broker has seen
    /// its own unfencing, so that offset includes the unfencing of all brokers.
    async fn wait_for_metadata(&self, started: Instant, timeout: Duration) -> Result<(), Error> {
        let brokers = self.nodes().iter().filter(|node| node.kafka.is_some());
        let offsets = try_join_all(brokers.clone().map(|node| self.metadata_offset(node))).await?;
        let Some(&highest) = offsets.iter().flatten().max() else { return Ok(()) };
        for (node, mut offset) in brokers.zip(offsets) {
            while offset.is_some_and(|offset| offset < highest) {
                if started.elapsed() > timeout {
                    let reason = format!("its metadata has not reached offset {highest}");
                    return Err(Error::NotReady { node: node.to_string(), timeout, reason });
                }
                tokio::time::sleep(READY_POLL_INTERVAL).await;
                offset = self.metadata_offset(node).await?;
            }
        }
        Ok(())
    }

    /// The metadata offset that `broker` has reached. Returns `None` if the broker does not show its state,
    /// for example because it requires HTTPS.
    async fn metadata_offset(&self, broker: &Node) -> Result<Option<i64>, Error> {
        let reason = match self.http(broker).state().await.map(|state| state.broker?.metadata_offset) {
            Ok(Some(offset)) => return Ok(Some(offset)),
            Err(HttpError::Status { .. } | HttpError::NoResponse { .. }) => return Ok(None),
            Ok(None) => "it is ready, but reports no metadata offset".to_owned(),
            Err(error @ HttpError::Json { .. }) => error.to_string(),
        };
        Err(Error::MalformedState { node: broker.to_string(), reason })
    }
}

impl Deref for LaunchedCluster {
    type Target = Arc<Cluster>;

    fn deref(&self) -> &Arc<Cluster> {
        &self.cluster
    }
}

impl Drop for LaunchedCluster {
    fn drop(&mut self) {
        if let Some(endpoint) = self.token_endpoint() {
            endpoint.stop();
        }
        self.kill_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape = Shape { brokers: 1, controllers: 1, combined: false };

    #[tokio::test]
    async fn the_next_cluster_can_use_the_port_of_the_token_endpoint_at_once() {
        let range = PortRange::reserve(SHAPE).unwrap();
        for _ in 0..2 {
            let directory = tempfile::tempdir().unwrap();
            let mut launch = Launch::new("unused".into(), SHAPE, directory.path().to_owned());
            launch.ports = Ports::Fixed(range.base());
            launch.security = Security::OAuth { token_lifetime: Duration::from_secs(60) };
            let cluster = launch.create(drop).unwrap();
            assert_eq!(cluster.node(1).unwrap().kafka, Some(range.base()));
            cluster.token_endpoint().unwrap().start().unwrap();
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn a_base_port_must_leave_room_for_the_cluster() {
        for port in [0, MAX_BASE_PORT + 1, u16::MAX] {
            let mut launch = Launch::new("unused".into(), SHAPE, "unused".into());
            launch.ports = Ports::Fixed(port);
            assert!(matches!(launch.create(drop), Err(Error::BasePort { .. })));
        }
    }
}
