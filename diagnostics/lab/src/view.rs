//! The state of the cluster as the UI shows it. The web UI receives these types as rows of an event stream.

use std::collections::BTreeMap;

use minikafka_explain::{ListedThread, WordedBottleneck};
use minikafka_explain::{TransactionStatus, Verdict};
use minikafka_model::group::{OFFSETS_TOPIC, coordinator_partition};
use minikafka_report::FailedWrites;
use minikafka_report::{Activities, ThreadFigures};
use minikafka_watch::{Partition, Raft, partition_key};
use serde::{Deserialize, Serialize};

/// The earliest and the latest time of an expected change.
pub type Window = [u64; 2];

/// The cluster at one moment, merged from the reports of all nodes.
#[derive(Debug, Clone, Default)]
pub struct View {
    pub cluster: Cluster,
    pub health: Health,
    pub nodes: BTreeMap<i32, Node>,
    /// The controllers without a vote.
    pub observers: Vec<i32>,
    /// All partitions, by `topic:index`.
    pub partitions: BTreeMap<String, PartitionRow>,
    /// The details of the watched partitions, which are the few that the nodes are asked to report in full.
    pub details: BTreeMap<String, Detail>,
    /// `Observed::version`, and the ids of the responding nodes. The rows of unwatched partitions depend on
    /// nothing else, so they can be reused while this stays the same.
    pub basis: (u64, Vec<i32>),
}

impl View {
    pub fn responds(&self, node: i32) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.state.responds())
    }

    /// The broker that leads the offsets partition of a group, with the partition.
    pub fn coordinator(&self, group: &str) -> Option<(i32, &Partition)> {
        let count = self.partitions.values().filter(|it| it.state.topic == OFFSETS_TOPIC).count();
        let row =
            self.partitions.get(&partition_key(OFFSETS_TOPIC, coordinator_partition(group, count).0))?;
        Some((row.state.leader?, &row.state))
    }

    /// For how much longer the leader of the watched partition `key` keeps `broker` out of the ISR as a
    /// straggler, as of its last report. A straggler is a follower that has delayed writes by more than
    /// `minikafka.replica.straggler.ms`.
    pub fn hold_left_ms(&self, key: &str, broker: i32) -> Option<u64> {
        let leader = self.nodes.get(&self.partitions.get(key)?.state.leader?)?;
        let replica = self.details.get(key)?.replicas.iter().find(|it| it.broker == broker)?;
        Some(replica.held_until_ms?.saturating_sub(leader.seen_at_ms?))
    }

    pub fn voters(&self) -> impl Iterator<Item = i32> {
        self.nodes
            .values()
            .filter(|node| node.role != Role::Broker && !self.observers.contains(&node.id))
            .map(|node| node.id)
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.role != Role::Controller)
    }
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct Cluster {
    pub id: String,
    pub combined: bool,
    pub timers: Timers,
    /// Whether any controller fences a crashed broker without waiting for its session to expire.
    pub fast_failover: bool,
    pub quorum: Quorum,
    /// When the active controller next moves leaderships back to the preferred replicas, to the second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance_at_ms: Option<u64>,
}

/// The cluster's configured timers, from which the lab predicts when something happens.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Timers {
    pub session_ms: u64,
    pub heartbeat_ms: u64,
    pub lag_ms: u64,
    pub election_ms: u64,
}

impl Timers {
    /// The interval at which the controller looks for expired sessions.
    pub fn sweep_ms(self) -> u64 {
        self.session_ms / 8
    }
}

#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Quorum {
    pub voters: usize,
    pub responding: usize,
    pub needed: usize,
    /// The active controller, provided that a majority responds.
    pub active: Option<i32>,
    pub term: i32,
}

/// The worst problem of the cluster.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Health {
    pub status: Severity,
    /// The first reason for which the cluster is not healthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem_zh: Option<String>,
    /// The number of partitions with this status.
    pub count: usize,
    pub partitions: usize,
    /// The nodes that are not running normally.
    pub nodes: Vec<i32>,
    /// The writes of real clients that were rejected in the last seconds, most recent first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_writes: Vec<FailedWrites>,
}

/// The status of the cluster or a partition, worst first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    #[default]
    Unreachable,
    NoLeader,
    NoQuorum,
    LeaderSilent,
    /// The partition takes no writes until a previous data directory returns, or the operator releases it.
    AwaitingDirectory,
    BelowMinIsr,
    Waiting,
    UnderReplicated,
    NodeDown,
    /// A node runs but has a problem, such as a full or hung disk.
    NodeProblem,
    Healthy,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    #[default]
    Broker,
    Controller,
    Combined,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Running,
    Starting,
    Fenced,
    Stopping,
    Paused,
    Silent,
    Exited,
}

impl State {
    pub fn responds(self) -> bool {
        !matches!(self, Self::Paused | Self::Silent | Self::Exited)
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Starting => "starting",
            Self::Fenced => "fenced",
            Self::Stopping => "stopping",
            Self::Paused => "paused",
            Self::Silent => "silent",
            Self::Exited => "exited",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Node {
    pub id: i32,
    pub role: Role,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    pub state: State,
    pub pid: Option<u32>,
    /// The signal or the exit code, if the process has exited.
    pub exit: Option<String>,
    /// When the lab will resume or start the process, to the second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returns_at_ms: Option<u64>,
    pub seen_at_ms: Option<u64>,
    /// Why the node is silent or not ready.
    pub reason: Option<String>,
    /// Why the node's broker cannot append, if it lacks disk space or file descriptors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortage: Option<String>,
    /// Whether the node is down and has left the cluster, as after `cluster remove`. `Health` ignores it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    pub fenced: bool,
    /// When the broker will be fenced. It is set only while the broker's heartbeats are overdue.
    pub fenced_at_ms: Option<Window>,
    /// The number of partitions that the node leads.
    pub leads: usize,
    pub raft: Option<Raft>,
    pub fetchers: Vec<FetcherRow>,
    /// The broker's `num.replica.fetchers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetchers_per_leader: Option<usize>,
    /// What limits the broker as a follower, if it is behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bottleneck: Option<WordedBottleneck>,
    pub faults: Vec<Fault>,
}

impl Node {
    /// The node's fault of this kind. If there are several, the one with the longest delay.
    pub fn fault(&self, kind: &str) -> Option<&Fault> {
        self.faults.iter().filter(|fault| fault.kind == kind).max_by_key(|fault| fault.delay_ms)
    }

    /// Whether a fault blocks replication between the two nodes, in both directions.
    pub fn is_cut_from(&self, other: &Node) -> bool {
        self.blocks(other.id) || other.blocks(self.id)
    }

    fn blocks(&self, peer: i32) -> bool {
        self.faults_on_link_to(peer).any(|fault| !fault.slows_link())
    }

    /// How the faults of both nodes slow replication between them. Their delays add up.
    pub fn link_to(&self, other: &Node) -> Link {
        // A fault that was set through the node's own API can have any delay, so cap it to avoid an overflow.
        let delay_ms = |node: &Node, peer| {
            let longest = node.faults_on_link_to(peer).map(|fault| fault.delay_ms).max();
            longest.unwrap_or(0).min(u32::MAX.into())
        };
        let one_way_ms = delay_ms(self, other.id) + delay_ms(other, self.id);
        let faults = self.faults_on_link_to(other.id).chain(other.faults_on_link_to(self.id));
        Link {
            round_trip_ms: 2 * one_way_ms,
            bytes_per_s: faults.filter_map(|fault| fault.bytes_per_s).min(),
        }
    }

    fn faults_on_link_to(&self, peer: i32) -> impl Iterator<Item = &Fault> {
        let replication = self.faults.iter().filter(|fault| fault.kind == "replication");
        replication.filter(move |fault| fault.peer == "*" || fault.peer.parse() == Ok(peer))
    }
}

/// The injected slowness of replication between two brokers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Link {
    pub round_trip_ms: u64,
    pub bytes_per_s: Option<u64>,
}

impl Link {
    pub fn is_slow(self) -> bool {
        self.round_trip_ms > 0 || self.bytes_per_s.is_some()
    }
}

/// One fetcher thread of a node.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FetcherRow {
    /// The leader that it fetches from.
    pub source: i32,
    pub index: usize,
    pub partitions: usize,
    pub lag: u64,
    pub bytes_per_s: u64,
    pub round_trip_us: Option<u64>,
    pub cpu_percent: Option<u8>,
    pub shares: Activities<u8>,
}

impl From<&ListedThread> for FetcherRow {
    fn from(thread: &ListedThread) -> FetcherRow {
        let ThreadFigures { bytes_per_s, round_trip_us, cpu_percent, shares, .. } = thread.figures;
        FetcherRow {
            source: thread.leader.0,
            index: thread.index,
            partitions: thread.partitions.len(),
            lag: thread.lag,
            bytes_per_s,
            round_trip_us,
            cpu_percent,
            shares,
        }
    }
}

/// A fault that is injected into a node.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Fault {
    pub kind: String,
    /// The other end of the affected links: a broker id, `controller-ID`, `controllers`, or `*` for all.
    pub peer: String,
    pub delay_ms: u64,
    /// The limit of a slow link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_s: Option<u64>,
    pub ends_at_ms: u64,
}

impl Fault {
    /// The prefix of a `peer` that names a single controller, as in `controller-101`.
    pub const CONTROLLER_PREFIX: &str = "controller-";

    /// Converts a fault from a node's report, which arrived at `at_ms`.
    pub fn reported(fault: &minikafka_watch::Fault, at_ms: u64) -> Fault {
        Fault {
            kind: fault.kind.clone(),
            peer: fault.peer.clone(),
            delay_ms: fault.delay_ms,
            bytes_per_s: fault.bytes_per_s,
            ends_at_ms: at_ms + fault.expires_in_ms,
        }
    }

    /// Whether the fault delays or limits replication instead of blocking it.
    pub fn slows_link(&self) -> bool {
        self.kind == "replication" && (self.delay_ms > 0 || self.bytes_per_s.is_some())
    }

    /// Whether the fault is a slow link or a slow disk. Those belong to the machine, and not to the process.
    pub fn outlasts_restart(&self) -> bool {
        self.slows_link() || (self.kind == "disk" && self.delay_ms > 0)
    }

    /// The one controller that the fault is limited to.
    pub fn controller(&self) -> Option<i32> {
        self.peer.strip_prefix(Self::CONTROLLER_PREFIX)?.parse().ok()
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PartitionRow {
    #[serde(flatten)]
    pub state: Partition,
    pub log_end: Option<i64>,
    pub high_watermark: Option<i64>,
    /// The members of the ISR that do not respond, or that the leader is waiting for.
    pub waiting_for: Vec<i32>,
    pub status: Severity,
    /// Whether the log grew between the last two reports in which the leader listed all its partitions.
    #[serde(skip)]
    pub growing: bool,
}

/// What the UI shows only for a watched partition.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Detail {
    pub waiting_writes: usize,
    pub proposed_isr: Option<Vec<i32>>,
    pub replicas: Vec<Replica>,
    pub verdict: Option<Verdict>,
    pub last_stable_offset: Option<i64>,
    pub transaction: Option<Transaction>,
}

/// The transaction that keeps the last stable offset below the high watermark.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Transaction {
    pub status: TransactionStatus,
    pub producer_id: i64,
    pub transactional_id: Option<String>,
    pub times_out_at_ms: Option<u64>,
}

/// A replica as its own broker last reported it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Replica {
    pub broker: i32,
    pub role: Option<minikafka_report::Role>,
    pub log_start: Option<i64>,
    pub log_end: Option<i64>,
    pub high_watermark: Option<i64>,
    /// Each leader epoch with its start offset.
    pub epochs: Vec<(i32, i64)>,
    /// The log end offset that the leader knows, which trails by one fetch.
    pub leader_sees: Option<i64>,
    pub leaves_isr: Option<Countdown>,
    /// When the replica may rejoin the ISR, if the leader keeps it out for having delayed writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_until_ms: Option<u64>,
    pub cause: Option<LagCause>,
    /// What to expect of a replica that is in trouble, if no countdown says so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outlook: Option<Outlook>,
}

/// What happens next to a replica that is in trouble.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outlook {
    /// It stays in the ISR, because no controller is active.
    Frozen,
    /// It still acts as the leader, although it was replaced.
    Deposed,
    /// It has every record, so only fencing removes it from the ISR.
    Complete,
    /// It is behind but fetches, and stays in the ISR unless its lag grows to the limit.
    Fetching,
}

/// When and how a replica will leave the ISR unless it recovers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(tag = "by", content = "at_ms", rename_all = "snake_case")]
pub enum Countdown {
    Fencing(Window),
    Lag(Window),
}

/// Why a replica is behind its leader.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LagCause {
    Silent,
    Fenced,
    Offline,
    FetchingStopped,
    LinkCut,
    LinkSlow,
    DiskSlow,
    /// The replica was removed for delaying writes. Only the waiting period now keeps it out of the ISR.
    Held,
    CatchingUp,
}
