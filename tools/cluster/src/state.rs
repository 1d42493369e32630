//! The parts of a node's `/v1/state` response that the commands read.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The state of the roles that a node runs.
#[derive(Debug, Deserialize)]
pub struct NodeState {
    pub broker: Option<Broker>,
    pub controller: Option<Controller>,
    pub raft: Option<Raft>,
    #[serde(default)]
    pub replicas: Vec<Replica>,
    #[serde(default)]
    pub fetchers: Vec<Fetcher>,
    /// The number of passes of the log scrub. It is absent in builds that have no scrub.
    pub scrub_passes: Option<u64>,
}

/// A broker, as it sees itself or as a controller has registered it.
#[derive(Debug, Deserialize)]
pub struct Broker {
    pub id: i32,
    pub broker_epoch: Option<i64>,
    pub fenced: bool,
    #[serde(default)]
    broker_addresses: Vec<(String, u16)>,
    #[serde(default)]
    node_hosts: BTreeMap<i32, String>,
    pub metadata_offset: Option<i64>,
}

/// A controller's view of the metadata.
#[derive(Debug, Deserialize)]
pub struct Controller {
    pub active: bool,
    pub brokers: Vec<Broker>,
    #[serde(default)]
    broker_addresses: Vec<(String, u16)>,
    #[serde(default)]
    node_hosts: BTreeMap<i32, String>,
    pub directory: Option<String>,
    pub metadata_offset: Option<i64>,
    pub partitions: u64,
}

/// A controller's view of the quorum.
#[derive(Debug, Deserialize)]
pub struct Raft {
    pub term: i64,
    pub voters: Vec<Voter>,
    pub waiting_for: Option<String>,
}

/// A member of the quorum.
#[derive(Debug, Deserialize)]
pub struct Voter {
    pub id: i32,
    /// Whether the voter's acknowledgements and votes count. They do if its directory id is the one that the
    /// quorum has committed.
    pub counts: bool,
    pub directory: Option<String>,
}

/// A broker's replica of a partition.
#[derive(Debug, Deserialize)]
pub struct Replica {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub isr: Vec<i32>,
    pub partition_epoch: Option<i32>,
    pub log_start_offset: Option<i64>,
    pub log_end_offset: Option<i64>,
    pub high_watermark: Option<i64>,
    pub last_stable_offset: Option<i64>,
    pub offline_reason: Option<String>,
    pub repair: Option<Repair>,
}

/// A repair that is under way.
#[derive(Debug, Deserialize)]
pub struct Repair {
    pub stage: String,
}

impl Replica {
    pub fn repair_stage(&self) -> Option<&str> {
        self.repair.as_ref().map(|repair| repair.stage.as_str())
    }
}

impl NodeState {
    pub fn is_active_controller(&self) -> bool {
        self.controller.as_ref().is_some_and(|controller| controller.active)
    }

    /// The advertised hosts and ports of the registered brokers.
    pub fn broker_addresses(&self) -> impl Iterator<Item = &(String, u16)> {
        let of_broker = self.broker.iter().flat_map(|it| &it.broker_addresses);
        of_broker.chain(self.controller.iter().flat_map(|it| &it.broker_addresses))
    }

    /// The host at which this node reaches each node of its cluster.
    pub fn node_hosts(&self) -> BTreeMap<i32, String> {
        let of_broker = self.broker.as_ref().map(|it| it.node_hosts.clone());
        of_broker.or_else(|| self.controller.as_ref().map(|it| it.node_hosts.clone())).unwrap_or_default()
    }

    pub fn replica(&self, topic: &str, partition: i32) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.topic == topic && replica.partition == partition)
    }
}

/// A fetcher thread, with the number of its partitions.
#[derive(Debug, Deserialize)]
pub struct Fetcher {
    pub thread: String,
    pub partitions: u64,
}
