//! Decides which configuration variables the nodes inherit from the supervisor.
//!
//! A variable such as `KAFKA_NODE_ID` describes one node. A cluster that is started inside that node's
//! container must not inherit it.

use minikafka_node::key_of_variable;

/// Keys for the identity, listeners and directories of a node. `layout.rs` decides them.
const PER_NODE_KEYS: [&str; 16] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "minikafka.cluster.id",
    "minikafka.http.listen",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
];

/// The configuration that nodes take from the supervisor's environment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Environment {
    /// Every key except those that describe a single node.
    ClusterWide,
    /// No key, so that a run depends only on its arguments.
    Isolated,
}

impl Environment {
    /// The variables of this process that the nodes must not see.
    pub(crate) fn hidden_variables(self) -> Vec<String> {
        let hidden = |key: String| self == Self::Isolated || PER_NODE_KEYS.contains(&key.as_str());
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        names.filter(|name| key_of_variable(name).is_some_and(hidden)).collect()
    }
}
