//! The embedded cluster: it starts and stops the nodes, each with its own directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use minikafka_broker::{Broker, RequestFaults};
use minikafka_client::{Client, ClientBuilder};
use minikafka_node::net::ReservedPort;
use minikafka_node::{Faults, PanicScope, Proxy, platform};
use minikafka_wire::ApiKey;
use tempfile::TempDir;

use crate::error::{NodePanic, StartError};
use crate::node::{Layout, NodeConfig, Running};
use crate::script::When;

/// The timeout of every wait, such as that for all brokers to become ready.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The id of the first separate controller, as in `minikafka up`.
const FIRST_CONTROLLER: i32 = 101;
/// How many events of each broker and controller a failed test prints.
const PRINTED_EVENTS: usize = 30;

/// Configures a [`TestCluster`].
#[derive(Debug, Clone)]
#[must_use]
pub struct ClusterBuilder {
    /// The number of nodes.
    nodes: i32,
    /// The number of separate controllers. With 0, each node is also a controller.
    controllers: i32,
    /// The broker configs that override the defaults.
    set: Vec<(String, String)>,
}

impl ClusterBuilder {
    /// Sets the number of nodes. Ids start at 1. Three nodes tolerate the loss of one.
    pub fn nodes(mut self, count: i32) -> ClusterBuilder {
        self.nodes = count;
        self
    }

    /// Adds separate controllers, with ids from 101, and makes the other nodes plain brokers. An ISR can then
    /// shrink however many brokers crash. Without them, crashing two of three nodes also ends the quorum.
    pub fn controllers(mut self, count: i32) -> ClusterBuilder {
        self.controllers = count;
        self
    }

    /// Sets a broker config on all nodes, for example `min.insync.replicas`.
    pub fn set(mut self, key: &str, value: impl Into<String>) -> ClusterBuilder {
        self.set.push((key.to_owned(), value.into()));
        self
    }

    /// Starts the cluster and waits until every broker is ready. Must be called inside a tokio runtime. The
    /// nodes run on their own threads.
    ///
    /// # Errors
    /// The configuration is invalid, or ports, files or threads are unavailable.
    pub async fn start(self) -> Result<TestCluster, StartError> {
        TestCluster::build(&self).await
    }
}

/// What a node keeps across restarts.
struct Node {
    config: NodeConfig,
    /// Clients connect here, so that the broker's address stays the same across restarts. A separate
    /// controller has none.
    proxy: Option<Proxy>,
    faults: Arc<Faults>,
    running: Option<Running>,
    /// Shared by the broker and the controller, which fail together as in a real process.
    panics: PanicScope,
}

/// An embedded cluster, which stops when dropped. If the test panics, it prints the latest events of each
/// running node.
pub struct TestCluster {
    nodes: BTreeMap<i32, Node>,
    /// The broker configs that override those of each node.
    set: Vec<(String, String)>,
    /// Shared by all brokers, so that a rule counts requests over the entire cluster.
    rules: Arc<RequestFaults>,
    /// Keeps the controllers' ports reserved while a node is stopped, where the system allows that.
    _controller_ports: Vec<ReservedPort>,
    /// The data of all nodes. It is the last field, so that it is removed last.
    _directory: TempDir,
}

impl TestCluster {
    /// Starts a cluster with the test defaults. Use [`TestCluster::builder`] to change them.
    ///
    /// # Errors
    /// As [`ClusterBuilder::start`].
    pub async fn start(nodes: i32) -> Result<TestCluster, StartError> {
        TestCluster::builder().nodes(nodes).start().await
    }

    /// Returns a builder. The default is one node.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder { nodes: 1, controllers: 0, set: Vec::new() }
    }

    async fn build(requested: &ClusterBuilder) -> Result<TestCluster, StartError> {
        platform::raise_open_file_limit();
        let directory = TempDir::with_prefix("minikafka-testing-")?;
        if !(1..FIRST_CONTROLLER).contains(&requested.nodes) {
            return Err(StartError::Config(format!("a cluster has 1 to 100 nodes, not {}", requested.nodes)));
        }
        let brokers = 1..requested.nodes + 1;
        let voters = match requested.controllers {
            ..=0 => brokers.clone(),
            count => FIRST_CONTROLLER..FIRST_CONTROLLER.saturating_add(count),
        };
        let ports = voters.clone().map(|_| ReservedPort::new()).collect::<io::Result<Vec<_>>>()?;
        let layout = Layout {
            brokers: brokers.len(),
            voters: voters.clone().zip(ports.iter().map(ReservedPort::port)).collect(),
            directory: directory.path(),
        };
        let ids = Vec::from_iter(BTreeSet::from_iter(brokers.clone().chain(voters)));

        let mut nodes = BTreeMap::new();
        for &id in &ids {
            let proxy = brokers.contains(&id).then(Proxy::start).transpose()?;
            let config = layout.properties(id, proxy.as_ref().map(|proxy| proxy.address().port()));
            let node = Node {
                config,
                proxy,
                faults: Arc::default(),
                running: None,
                panics: PanicScope::current_or_new(),
            };
            nodes.insert(id, node);
        }
        let mut cluster = TestCluster {
            nodes,
            set: requested.set.clone(),
            rules: Arc::default(),
            _controller_ports: ports,
            _directory: directory,
        };

        if let Err(error) = cluster.start_nodes(&ids).await {
            // A node's panic explains the failure better than the start error, so return that if there is
            // one. Then remove the nodes, or dropping the cluster would report the panic again.
            let error = cluster.check().map_or_else(StartError::from, |()| error);
            cluster.shut_down();
            cluster.nodes.clear();
            return Err(error);
        }
        Ok(cluster)
    }

    /// Starts nodes concurrently and waits until they are ready.
    async fn start_nodes(&mut self, ids: &[i32]) -> Result<(), StartError> {
        let mut starting = Vec::new();
        for &id in ids {
            let node = self.node(id);
            let config = node.config.clone();
            let faults = Arc::clone(&node.faults);
            let set = self.set.clone();
            let panics = node.panics.clone();
            let rules = Arc::clone(&self.rules);
            let start = move || {
                let _entered = panics.enter();
                Running::start(id, &config, faults, rules, &set)
            };
            starting.push((id, tokio::task::spawn_blocking(start)));
        }

        // Wait for all nodes even if one fails, so that every started node is stopped with the cluster.
        let mut failed = None;
        for (id, started) in starting {
            match started.await.map_err(|panic| StartError::Node { id, reason: panic.to_string() }) {
                Ok(Ok(running)) => {
                    let node = self.nodes.get_mut(&id).expect("it was there a moment ago");
                    if let (Some(proxy), Some(broker)) = (&node.proxy, &running.broker) {
                        proxy.set_target(broker.addresses().listeners.get("INSIDE").copied());
                    }
                    node.running = Some(running);
                }
                Ok(Err(error)) | Err(error) => failed = failed.or(Some(error)),
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }

        for id in ids {
            let Some(broker) = self.broker(*id) else { continue };
            let ready = tokio::time::timeout(TIMEOUT, broker.wait_ready()).await;
            let reason = match ready {
                Ok(Ok(())) => continue,
                Ok(Err(reason)) => reason,
                Err(_) => format!("not ready after {} s", TIMEOUT.as_secs()),
            };
            return Err(StartError::Node { id: *id, reason });
        }

        // A ready broker has seen its own unfencing, but perhaps not that of the others. Wait until all have
        // the newest metadata, so that each lists all brokers.
        self.wait_for_metadata_of(ids).await
    }

    /// Waits until every running broker has the metadata that any of them has now. Call it after a client has
    /// seen a change, such as a new topic or ISR, if the next step depends on the other brokers knowing it.
    ///
    /// # Errors
    /// A broker is still behind after 30 s, for example because a fault holds its metadata.
    pub async fn wait_for_metadata(&self) -> Result<(), StartError> {
        self.wait_for_metadata_of(&Vec::from_iter(self.nodes.keys().copied())).await
    }

    /// Waits until each running broker among these nodes has reached the highest metadata offset among them.
    async fn wait_for_metadata_of(&self, ids: &[i32]) -> Result<(), StartError> {
        let offset = |id: &i32| {
            let state = self.broker(*id)?.surface().state();
            state.pointer("/broker/metadata_offset")?.as_i64()
        };
        let highest = ids.iter().filter_map(offset).max();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while let Some(id) = ids.iter().find(|id| self.broker(**id).is_some() && offset(id) < highest) {
            if tokio::time::Instant::now() > deadline {
                let reason = format!("its metadata is still behind after {} s", TIMEOUT.as_secs());
                return Err(StartError::Node { id: *id, reason });
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// The node's broker, if it has one and is running.
    fn broker(&self, id: i32) -> Option<&Broker> {
        self.node(id).running.as_ref()?.broker.as_ref()
    }

    pub(crate) fn running_brokers(&self) -> impl Iterator<Item = (i32, &Broker)> {
        self.nodes.keys().filter_map(|id| Some((*id, self.broker(*id)?)))
    }

    fn node(&self, id: i32) -> &Node {
        let ids: Vec<i32> = self.nodes.keys().copied().collect();
        self.nodes.get(&id).unwrap_or_else(|| panic!("there is no node {id}, only {ids:?}"))
    }

    /// `bootstrap.servers` for any Kafka client.
    pub fn bootstrap(&self) -> String {
        let proxies = self.nodes.values().filter_map(|node| node.proxy.as_ref());
        Vec::from_iter(proxies.map(|proxy| proxy.address().to_string())).join(",")
    }

    /// Returns a client builder with `bootstrap.servers` set.
    pub fn client(&self) -> ClientBuilder {
        Client::builder().bootstrap(self.bootstrap())
    }

    /// Starts a fault rule for client requests to an API; see [`Then`](crate::Then).
    pub fn when(&self, api: impl Into<ApiKey>) -> When<'_> {
        When::new(&self.rules, api.into())
    }

    /// Removes all rules added with [`TestCluster::when`].
    pub fn clear_rules(&self) {
        self.rules.clear();
    }

    /// Returns a node's fault injector, which can delay, drop or hold inter-node traffic and slow the disk.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn faults(&self, id: i32) -> &Faults {
        &self.node(id).faults
    }

    /// Checks that no node has panicked.
    ///
    /// # Errors
    /// The panic of the node with the lowest id.
    pub fn check(&self) -> Result<(), NodePanic> {
        self.nodes.iter().try_for_each(|(&id, node)| match node.panics.message() {
            Some(message) => Err(NodePanic { id, message: message.to_owned() }),
            None => Ok(()),
        })
    }

    /// Waits for a panic that the test provoked with [`Faults::inject_panic`]. The node then counts as
    /// crashed: it can be restarted, and dropping the cluster does not fail the test.
    ///
    /// # Panics
    /// If there is no such node.
    pub async fn expect_panic(&mut self, id: i32) -> NodePanic {
        let message = self.node(id).panics.wait().await;
        self.crash(id).await;
        self.nodes.entry(id).and_modify(|node| node.panics = PanicScope::current_or_new());
        NodePanic { id, message }
    }

    /// Stops a node with a controlled shutdown, which moves its leaderships first.
    ///
    /// # Panics
    /// If there is no such node.
    pub async fn stop(&mut self, id: i32) {
        self.stop_node(id, /* is_controlled */ true).await;
    }

    /// Stops a node without notifying the others, like a process crash. Written data is kept.
    ///
    /// # Panics
    /// If there is no such node.
    pub async fn crash(&mut self, id: i32) {
        self.stop_node(id, /* is_controlled */ false).await;
    }

    /// Stops a node if it is running, with a controlled shutdown if `is_controlled`.
    async fn stop_node(&mut self, id: i32, is_controlled: bool) {
        // Panics if there is no such node.
        self.node(id);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(running) = node.running.take() else { return };
        if is_controlled && node.panics.message().is_none() {
            running.controlled_shutdown().await;
        }
        if let Some(proxy) = &node.proxy {
            proxy.set_target(None);
        }
        let panics = node.panics.clone();
        let stopped = tokio::task::spawn_blocking(move || running.stop(&panics)).await;
        if let Err(panic) = stopped {
            tracing::error!("node {id} did not shut down cleanly: {panic}");
        }
    }

    /// Restarts a stopped or crashed node with its existing data.
    ///
    /// # Errors
    /// The node fails to start, or a node has panicked.
    ///
    /// # Panics
    /// If there is no such node.
    pub async fn restart(&mut self, id: i32) -> Result<(), StartError> {
        self.check()?;
        if self.node(id).running.is_some() {
            return Ok(());
        }
        self.start_nodes(&[id]).await
    }

    fn print_events(&self) {
        for (id, node) in &self.nodes {
            let Some(running) = &node.running else { continue };
            let controller = running.controller.iter().map(|it| ("controller", it.surface()));
            for (role, handler) in controller.chain(running.broker.iter().map(|it| ("broker", it.surface())))
            {
                let events = handler.events(0, usize::MAX);
                eprintln!("latest events of minikafka {role} {id}:");
                for event in &events[events.len().saturating_sub(PRINTED_EVENTS)..] {
                    eprintln!("  {} {}", event["time_ms"], event["text"].as_str().unwrap_or_default());
                }
            }
        }
    }

    /// Stops all proxies, and then all running nodes in parallel.
    fn shut_down(&mut self) {
        self.nodes.values_mut().filter_map(|node| node.proxy.as_mut()).for_each(Proxy::stop);
        // Stopping blocks, so it must run outside the test's runtime.
        std::thread::scope(|scope| {
            let running =
                self.nodes.values_mut().filter_map(|node| Some((node.running.take()?, &node.panics)));
            let stopping: Vec<_> = running.map(|(node, panics)| scope.spawn(|| node.stop(panics))).collect();
            for thread in stopping {
                // A panic is recorded in the node's `PanicScope`, where `check` finds it.
                let _ = thread.join();
            }
        });
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_events();
        }
        self.shut_down();
        match self.check() {
            Ok(()) => {}
            // A second panic would abort the process, and the test has already failed.
            Err(panic) if std::thread::panicking() => eprintln!("{panic}"),
            Err(panic) => panic!("{panic}"),
        }
    }
}

impl std::fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TestCluster").field("bootstrap", &self.bootstrap()).finish_non_exhaustive()
    }
}
