//! The request and response of `POST /v1/watch`, with which the UI server polls a node.
//!
//! A response contains only what the request selects, so polling stays cheap with many partitions. Maps of
//! partitions are keyed by [`partition_key`]. The format is internal and may change between releases.
//!
//! [`safe_to_stop`] predicts from the same [`Metadata`] what stopping a node would lose, and [`collect`]
//! gathers the evidence for `explain`.

pub mod collect;
mod failover;
mod log_page;
mod replica_histories;
mod stop;

use std::collections::{BTreeMap, BTreeSet};

pub use failover::majority;
pub use log_page::{LogPage, LogRange, TransactionOutcome};
use minikafka_metadata::{ConfigResource, Image};
use minikafka_model::BrokerId;
use minikafka_model::config::keys::topic::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
use minikafka_model::config::{Resolved, TopicKey};
use minikafka_model::group::GroupSummary;
use minikafka_report::{
    AddressFault, BrokerFetchers, FailedWrites, NodeDiagnostics, PartitionQuery, Step, TransactionDiagnostics,
};
pub use replica_histories::ReplicaHistories;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
pub use stop::{
    Risk, RiskKind, StopError, StopLeases, StopQuery, StopVerdict, announce_stop, decide_stop, safe_to_stop,
};

/// The maximum number of partitions that are watched in detail.
pub const MAX_WATCHED: usize = 16;

/// Formats a partition as `topic:index`.
pub fn partition_key(topic: &str, partition: i32) -> String {
    format!("{topic}:{partition}")
}

/// Selects what a node reports.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchRequest {
    /// The [`Report::incarnation`] of the node process that `after` refers to. If the node has restarted
    /// since, it ignores `after` and returns its events from the oldest.
    pub incarnation: u64,
    /// The sequence number of the last event received.
    pub after: u64,
    /// The node returns its metadata only if that is newer than this offset.
    pub metadata_offset: Option<i64>,
    /// Whether to return the offsets of all partitions that the node leads, and the groups it coordinates.
    pub led: bool,
    /// The *watched* partitions, which the node reports in detail.
    pub questions: Vec<PartitionQuery>,
    /// The id of a trace whose steps to return.
    pub trace: Option<String>,
}

impl WatchRequest {
    /// Calls `response` for each of the first [`MAX_WATCHED`] watched partitions, and collects the results by
    /// [`partition_key`].
    pub fn evaluate<T>(&self, response: impl Fn(&PartitionQuery) -> Option<T>) -> BTreeMap<String, T> {
        let entry = |it: &PartitionQuery| Some((partition_key(&it.topic, it.partition), response(it)?));
        self.questions.iter().take(MAX_WATCHED).filter_map(entry).collect()
    }
}

/// A node's response. Its HTTP server supplies all fields but `roles`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(from = "FlatReport")]
pub struct Report {
    /// Differs for each start of the node.
    pub incarnation: u64,
    pub not_ready: Vec<String>,
    pub events: Vec<Map<String, Value>>,
    pub faults: Vec<Fault>,
    #[serde(flatten)]
    pub roles: Roles,
}

/// The wire form of a [`Report`], used only for deserializing. With `#[serde(flatten)]`, serde would first
/// copy all of the flattened content.
#[derive(Deserialize)]
struct FlatReport {
    incarnation: u64,
    not_ready: Vec<String>,
    events: Vec<Map<String, Value>>,
    faults: Vec<Fault>,
    broker: Option<BrokerReport>,
    controller: Option<ControllerReport>,
}

impl From<FlatReport> for Report {
    fn from(report: FlatReport) -> Report {
        let FlatReport { incarnation, not_ready, events, faults, broker, controller } = report;
        Report { incarnation, not_ready, events, faults, roles: Roles { broker, controller } }
    }
}

/// The report of each role that a node has.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Roles {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<ControllerReport>,
}

/// An injected fault, as `/v1/faults` lists it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fault {
    pub kind: String,
    pub peer: String,
    pub delay_ms: u64,
    /// The limit of a slow link.
    pub bytes_per_s: Option<u64>,
    pub expires_in_ms: u64,
}

/// What a node reports in its role as a broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct BrokerReport {
    /// The broker id.
    pub id: i32,
    /// The advertised address of the inter-broker listener.
    pub address: Option<String>,
    /// The name and the advertised address of each listener.
    pub listeners: Vec<(String, String)>,
    /// The security protocol at each advertised address.
    pub protocols: BTreeMap<String, String>,
    pub registered: bool,
    pub stopping: bool,
    /// The interval of the broker's heartbeats to the controller.
    pub heartbeat_ms: u64,
    /// `replica.lag.time.max.ms`.
    pub lag_ms: u64,
    pub metadata: Option<Metadata>,
    /// The partitions that the broker leads, if the request has set `led`.
    pub led: Option<BTreeMap<String, Led>>,
    /// The groups that the broker coordinates, if the request has set `led`.
    pub groups: Vec<GroupSummary>,
    /// The broker's diagnostics for each watched partition.
    #[serde(rename = "facts")]
    pub partitions: BTreeMap<String, NodeDiagnostics>,
    /// The log of each watched partition that has a replica on this broker.
    pub logs: BTreeMap<String, Log>,
    pub transactions: BTreeMap<String, TransactionDiagnostics>,
    /// The broker's fetcher threads, if the request has set `led`.
    #[serde(default)]
    pub fetcher_threads: Option<BrokerFetchers>,
    /// The UI server of release 0.8.0 requires the field.
    #[serde(skip_deserializing)]
    pub fetchers: [u8; 0],
    /// The broker's steps of the requested trace.
    pub steps: Vec<Step>,
    pub failed_writes: Vec<FailedWrites>,
    /// The broker's `min.insync.replicas` for a topic without its own.
    pub default_min_isr: usize,
    /// The broker's state for the cluster's health check.
    pub condition: NodeCondition,
}

/// The state of a broker or controller that does not concern a particular partition. The health of the
/// cluster is derived from these.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeCondition {
    /// The response to [`PartitionQuery::without_partition`].
    pub diagnostics: NodeDiagnostics,
    pub address_faults: Vec<AddressFault>,
}

/// The offsets and the size of a partition that the reporting broker leads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Led {
    pub log_start: i64,
    pub log_end: i64,
    pub high_watermark: i64,
    /// The last stable offset, if it is below the high watermark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unstable_from: Option<i64>,
    /// Whether `cleanup.policy` includes `compact`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compacted: bool,
    pub bytes: u64,
    /// The ISR members that have held back the high watermark for a noticeable time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<i32>,
}

/// What [`NodeDiagnostics`] omits about a watched replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Log {
    pub log_start: i64,
    /// The newest leader epochs, each with its first offset.
    pub epochs: Vec<(i32, i64)>,
    pub waiting_writes: usize,
    /// On a leader: the time until it next looks for lagging followers.
    pub isr_check_in_ms: Option<u64>,
}

/// What a node reports in its role as a controller./// What a node reports in its role as a controller.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ControllerReport {
    /// The controller id.
    pub id: i32,
    pub raft: Raft,
    pub voters: usize,
    /// The ids of the voters.
    pub voter_ids: Vec<i32>,
    /// The timeout of a broker's session.
    pub session_ms: u64,
    /// The time that voters may take to replace a failed leader, including one split vote.
    pub election_ms: u64,
    /// `minikafka.fast.failover.enable`.
    pub fast_failover: bool,
    /// On the active controller: each broker's id, and the time until its session expires.
    pub sessions_ms: Vec<(i32, u64)>,
    /// On the active controller: the time until it next moves leaderships back to the preferred replicas.
    pub rebalance_in_ms: Option<u64>,
    pub metadata: Option<Metadata>,
    /// The controller's diagnostics for each watched partition.
    #[serde(rename = "facts")]
    pub partitions: BTreeMap<String, NodeDiagnostics>,
    /// The controller's `unclean.leader.election.enable` for a topic without its own.
    pub default_unclean: bool,
    /// The controller's state for the cluster's health check.
    pub condition: NodeCondition,
}

/// A controller's own view of its place in the quorum.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Raft {
    pub role: String,
    pub term: i32,
    pub active: bool,
}

/// The committed state of all brokers and partitions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Metadata {
    pub cluster_id: String,
    pub offset: Option<i64>,
    pub unfenced: Vec<i32>,
    /// The unfenced brokers that are in a controlled shutdown.
    pub shutting_down: Vec<i32>,
    /// The rack of each broker that has one.
    #[serde(default)]
    pub racks: BTreeMap<i32, String>,
    /// The id of each topic, by its name.
    #[serde(default)]
    pub topic_ids: BTreeMap<String, String>,
    pub partitions: Vec<Partition>,
    /// The topics that override a default.
    pub overrides: TopicOverrides,
}

/// The topics that have their own value of a setting. Other topics use a default, which may vary by node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TopicOverrides {
    pub min_isr: BTreeSet<String>,
    pub unclean: BTreeSet<String>,
}

/// One partition in the [`Metadata`], with the settings that decide its failover.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Partition {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub elr: Vec<i32>,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// `min.insync.replicas`, limited to the number of replicas.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
    /// Whether `minikafka.replica.straggler.ms` is on.
    pub removes_stragglers: bool,
}

impl Metadata {
    /// Summarizes `image` if it is newer than the metadata offset `known`, which the poller already has.
    /// `node` is the configuration of the reporting node, which supplies the topic defaults.
    pub fn summarize(known: Option<i64>, image: &Image, node: &Resolved) -> Option<Self> {
        let offset = image.offset().map(|offset| offset.0);
        if offset <= known {
            return None;
        }

        let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let mut partitions = Vec::new();
        for topic in image.topics_by_name() {
            let config = image.replication_config(topic.id, node);
            partitions.extend(topic.partitions.iter().map(|(index, state)| Partition {
                topic: topic.name.to_string(),
                partition: index.0,
                replicas: ids(&state.replicas),
                isr: ids(&state.isr),
                elr: ids(&state.elr),
                leader: state.leader.map(|id| id.0),
                leader_epoch: state.leader_epoch.0,
                partition_epoch: state.partition_epoch.0,
                min_isr: config.min_isr(state.replicas.len()),
                unclean: config.unclean_leader_election,
                removes_stragglers: config.removes_stragglers,
            }));
        }

        let topics_overriding = |key: TopicKey| {
            let topics = image.topics().values();
            let topics =
                topics.filter(|topic| image.config(ConfigResource::Topic(topic.id), key.name()).is_some());
            topics.map(|topic| topic.name.to_string()).collect()
        };
        let overrides = TopicOverrides {
            min_isr: topics_overriding(MIN_INSYNC_REPLICAS),
            unclean: topics_overriding(UNCLEAN_LEADER_ELECTION_ENABLE),
        };

        let unfenced_brokers = || image.brokers().values().filter(|broker| !broker.fenced);
        let unfenced = unfenced_brokers().map(|broker| broker.id.0).collect();
        let shutting_down = unfenced_brokers()
            .filter(|broker| broker.in_controlled_shutdown)
            .map(|broker| broker.id.0)
            .collect();
        Some(Self {
            cluster_id: image.cluster().0.clone(),
            offset,
            unfenced,
            shutting_down,
            racks: image.brokers().values().filter_map(|it| Some((it.id.0, it.rack.clone()?))).collect(),
            topic_ids: image.topics_by_name().map(|it| (it.name.to_string(), it.id.to_string())).collect(),
            partitions,
            overrides,
        })
    }
}
