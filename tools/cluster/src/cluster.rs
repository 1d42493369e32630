//! A cluster's configuration, data directory and child processes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use minikafka_model::ClusterId;
use minikafka_node::ConfigProblems;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use crate::data_dir::DataDir;
use crate::environment::Environment;
use crate::error::Error;
use crate::http::{Health, Http};
use crate::layout::{self, HOST, Node, Shape};
use crate::ports;
use crate::process::{Exit, Process};

const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Describes the cluster to create.
#[derive(Debug, Clone)]
pub struct Spec {
    /// The `minikafka` executable that runs the nodes.
    pub program: PathBuf,
    /// The number of nodes of each role.
    pub shape: Shape,
    /// The Kafka port of the first broker. The other ports follow from it.
    pub base_port: u16,
    /// Holds the configuration, data and logs of all nodes.
    pub data_dir: PathBuf,
    /// Whether to remove an earlier cluster from the data directory.
    pub fresh: bool,
    /// Configuration for all nodes. The last value of a key wins.
    pub settings: Vec<(String, String)>,
    /// Which configuration variables the nodes inherit.
    pub environment: Environment,
}

impl Spec {
    /// Validates the configuration of every node, and passes each distinct warning to `warn`.
    fn validate(&self, warn: impl FnMut(String)) -> Result<(), Error> {
        let nodes = layout::nodes(self.shape, self.base_port, &self.data_dir);
        let placeholder = ClusterId("new".to_owned());
        let (mut problems, mut warnings) = (BTreeSet::new(), BTreeSet::new());
        let hidden = self.environment.hidden_variables();
        if self.environment == Environment::ClusterWide && !hidden.is_empty() {
            warnings
                .insert(format!("{} describe one node and have no effect on a cluster", hidden.join(", ")));
        }
        for node in &nodes {
            let text = layout::properties(node, &nodes, &placeholder, &[]);
            let name = format!("{node}, as generated");
            let variables = std::env::vars().filter(|(name, _)| !hidden.contains(name));
            match minikafka_node::load_config_text(&name, &text, variables, &self.settings) {
                Ok(loaded) => warnings.extend(loaded.notes.iter().map(ToString::to_string)),
                Err(ConfigProblems(found)) => problems.extend(found),
            }
        }
        warnings.into_iter().for_each(warn);
        if problems.is_empty() { Ok(()) } else { Err(Error::Config(problems.into_iter().collect())) }
    }
}

/// A local cluster. Dropping it kills the nodes that still run, and keeps the data directory.
#[derive(Debug)]
pub struct Cluster {
    spec: Spec,
    id: ClusterId,
    nodes: Vec<Node>,
    /// The latest process of each node. Declared before `data`, so that the lock outlives the processes.
    processes: Mutex<BTreeMap<i32, Process>>,
    data: DataDir,
}

impl Cluster {
    /// Locks the data directory and writes the nodes' configuration. It starts no process.
    ///
    /// The configuration, the directory and the ports are checked before any data is changed.
    pub fn create(spec: Spec, warn: impl FnMut(String)) -> Result<Self, Error> {
        spec.validate(warn)?;
        let data = DataDir::lock(&spec.data_dir)?;
        let nodes = layout::nodes(spec.shape, spec.base_port, data.path());
        ports::check_free(&nodes)?;
        if spec.fresh {
            data.clear()?;
        }
        let id = data.initialize(spec.shape)?;
        for node in &nodes {
            data.add_node(node, &layout::properties(node, &nodes, &id, &spec.settings))?;
        }
        Ok(Self { spec, id, nodes, processes: Mutex::default(), data })
    }

    /// What the cluster was created from.
    pub fn spec(&self) -> &Spec {
        &self.spec
    }

    /// The cluster id.
    pub fn id(&self) -> &ClusterId {
        &self.id
    }

    /// The absolute path of the data directory.
    pub fn data_dir(&self) -> &Path {
        self.data.path()
    }

    /// All nodes, controllers first.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Looks up a node by its `node.id`.
    pub fn node(&self, id: i32) -> Result<&Node, Error> {
        self.nodes.iter().find(|node| node.id == id).ok_or(Error::UnknownNode(id))
    }

    /// The value of `bootstrap.servers` for clients.
    pub fn bootstrap(&self) -> String {
        let ports = self.nodes.iter().filter_map(|node| node.kafka);
        ports.map(|port| format!("{HOST}:{port}")).collect::<Vec<_>>().join(",")
    }

    /// Starts a node with `overrides` on top of its configuration, after killing its previous process.
    ///
    /// Call this on the main thread: the kernel terminates the node when the *thread* that started it exits.
    pub fn start(&self, node: &Node, overrides: &[(&str, String)]) -> Result<(), Error> {
        let Spec { program, environment, .. } = &self.spec;
        let mut processes = self.processes.lock();
        processes.remove(&node.id);
        let process = Process::spawn(program, node, *environment, overrides)
            .map_err(|source| Error::Spawn { node: node.to_string(), program: program.clone(), source })?;
        processes.insert(node.id, process);
        Ok(())
    }

    /// The process id of a node that is running.
    pub fn pid(&self, node: &Node) -> Option<u32> {
        self.processes.lock().get_mut(&node.id)?.running_pid()
    }

    /// The id of the node's latest process, even if that has exited.
    pub fn latest_pid(&self, node: &Node) -> Option<u32> {
        self.processes.lock().get(&node.id).map(Process::pid)
    }

    /// Like [`Cluster::exit`], without reading the node's log.
    pub fn exit_status(&self, node: &Node) -> Option<ExitStatus> {
        self.processes.lock().get_mut(&node.id)?.status()
    }

    /// Sends a signal to a node, if it is running.
    pub fn signal(&self, node: &Node, signal: Signal) {
        if let Some(process) = self.processes.lock().get_mut(&node.id) {
            process.signal(signal);
        }
    }

    /// How the node's latest process exited, if it has.
    pub fn exit(&self, node: &Node) -> Option<Exit> {
        self.processes.lock().get_mut(&node.id)?.exit(node)
    }

    /// Waits until a node that matches `filter` has exited. Cancel safe.
    pub async fn wait_for_exit(&self, filter: impl Fn(&Node) -> bool) -> Result<Exit, Error> {
        let mut child_events = signal(SignalKind::child()).map_err(Error::SignalHandler)?;
        loop {
            if let Some(exit) = self.nodes.iter().filter(|node| filter(node)).find_map(|node| self.exit(node))
            {
                return Ok(exit);
            }
            child_events.recv().await;
        }
    }

    /// Waits until a node is ready. Fails as soon as it exits.
    pub async fn wait_until_ready(&self, node: &Node, timeout: Duration) -> Result<(), Error> {
        let started = Instant::now();
        loop {
            let reason = match Http::new(node.http).health().await {
                Health::Ready => return Ok(()),
                Health::NotReady(reasons) => reasons.join("; "),
                Health::Unreachable => "its HTTP server does not respond".to_owned(),
            };
            if let Some(exit) = self.exit(node) {
                return Err(Error::Exited(Box::new(exit)));
            }
            if started.elapsed() > timeout {
                return Err(Error::NotReady { node: node.to_string(), timeout, reason });
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Kills all nodes at once and waits until they have exited.
    pub fn kill_all(&self) {
        let mut processes = self.processes.lock();
        processes.values_mut().for_each(|process| process.signal(Signal::KILL));
        processes.clear();
    }
}
