//! The input of the rules in `rules/`: everything that was seen of a topic, a group or the cluster.
//!
//! The *collector* is whoever gathers this input: a minikafka node that queries the other nodes, or the
//! `explain` command, which samples any Kafka cluster through the standard protocol. It fills in the
//! [`Evidence`], and records a [`Gap`] for whatever it could not get.
//!
//! The types are modelled on Kafka's responses, such as Metadata, ListOffsets and DescribeGroups, so that
//! both collectors can fill them in. Times are ages or durations in milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::BrokerId;
use minikafka_model::group_progress::{GroupProgress, GroupReports};
use serde::{Deserialize, Serialize};

use crate::client_problems::FailedWrites;
use crate::disk_evidence::DiskEvidence;
use crate::explanation::{Cause, Diagnosis, Explanation, Problem};
use crate::incident::{ExaminedPartition, Survey, are_independent};
use crate::log_evidence::{CleanupSettings, LogEvidence};
use crate::past_failures::PastFailures;
use crate::stability::Stability;

/// What the user has asked about.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Subject {
    #[default]
    Cluster,
    /// A topic, with the groups that read it.
    Topic(String),
    /// A group, with the topics that it reads.
    Group(String),
}

/// The kind of cluster, which decides the settings that the advice may name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Product {
    #[default]
    Minikafka,
    /// Apache Kafka, or whatever else speaks its protocol.
    Kafka,
    Redpanda,
}

/// Everything that was seen of a subject.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    pub subject: Subject,
    pub product: Product,
    /// Whether the user who asks may not describe the subject.
    pub is_subject_denied: bool,
    /// The diagnosis of the subject from the nodes' reports, such as that of [`diagnose`](crate::diagnose).
    pub verdict: Option<SubjectVerdict>,
    /// The faults of nodes and links in those reports.
    pub problems: Vec<Problem>,
    /// A delay that is too short to count as a problem; see [`brief_delay`](crate::brief_delay).
    pub brief_delay: Option<Problem>,
    /// Which nodes are silent, unreachable or not ready.
    pub survey: Survey,
    /// The predicted outcome of a write to each of a few representative partitions. If `verdict` is about a
    /// partition, that partition comes first.
    pub examined: Vec<ExaminedPartition>,
    /// The writes and offset commits that have failed in the last minutes because too few replicas were in
    /// sync.
    pub past_failures: Vec<PastFailures>,
    pub addresses: Vec<AdvertisedAddress>,
    pub refused_clients: Vec<RefusedClient>,
    pub failed_writes: Vec<FailedWrites>,
    /// One entry for each client and broker.
    pub clients: Vec<ClientEvidence>,
    /// One entry for each broker that reports it.
    pub disks: Vec<DiskEvidence>,
    pub topics: BTreeMap<String, TopicEvidence>,
    /// The topics that a broker knows to have lost committed records, or that may have.
    pub topics_with_losses: BTreeSet<String>,
    pub groups: GroupReports,
    /// How many partitions of the offsets topic have no leader, so that their groups are unknown.
    pub missing_coordinators: usize,
    /// For some committed offsets: the offset of the next record, past any markers and aborted records. If
    /// there is no such record, the value is the last stable offset or higher.
    pub next_records: BTreeMap<LogPosition, i64>,
    /// Set if the collector has sampled the cluster as a client, and so has no history from the brokers.
    pub watch: Option<Watch>,
    pub gaps: Vec<Gap>,
}

/// The period in which a collector has sampled the cluster as a client. Nothing earlier is known, so even a
/// condition that has lasted for minutes appears to be no older than the watch.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// The length of the watch.
    pub ms: u64,
    /// How long each group's current rebalance has lasted within the watch.
    pub rebalancing_ms: BTreeMap<String, u64>,
    /// The age of the next record at some committed offsets, by its timestamp.
    pub record_ages: BTreeMap<LogPosition, u64>,
}

impl Watch {
    /// The default length of a watch: two of a consumer's default commit intervals, and more than a broker's
    /// session.
    pub const DEFAULT_MS: u64 = 10_000;
}

/// The diagnosis of the subject itself.
#[derive(Debug, Clone)]
pub struct SubjectVerdict {
    pub problem: Problem,
    /// The partition that a write was predicted for.
    pub partition: Option<i32>,
}

impl SubjectVerdict {
    pub fn of_write(explanation: &Explanation, partition: i32) -> SubjectVerdict {
        let problem = Problem { cause: explanation.cause, node: None, text: explanation.text.clone() };
        SubjectVerdict { problem, partition: Some(partition) }
    }

    pub fn of(diagnosis: &Diagnosis) -> SubjectVerdict {
        let problem = Problem { cause: diagnosis.cause, node: None, text: diagnosis.text.clone() };
        SubjectVerdict { problem, partition: None }
    }
}

/// An offset in a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

#[derive(Debug, Clone, Default)]
pub struct TopicEvidence {
    pub cleanup: Option<CleanupSettings>,
    pub partition_count: usize,
    /// The partitions by index. Some are left out if the question is about only one.
    pub partitions: BTreeMap<i32, PartitionEvidence>,
}

#[derive(Debug, Clone, Default)]
pub struct PartitionEvidence {
    pub leader: Option<BrokerId>,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub elr: Vec<BrokerId>,
    /// The replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// `None` if the leader has not reported it.
    pub log: Option<LogEvidence>,
    /// Whether a new leader refuses to give its high watermark, and cannot raise it because the ISR is too
    /// small.
    pub is_end_unavailable: bool,
    /// The coordinators' view of the transaction that holds back the last stable offset. It is looked up only
    /// for the few partitions that have waited longest.
    pub stability: Option<Stability>,
}

/// Where a broker tells clients to connect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedAddress {
    pub broker: BrokerId,
    /// The listener's name. A client does not know it, and sees only the listener that it came through.
    pub listener: Option<String>,
    pub host: String,
    pub port: u16,
    /// Why a client on the collector's machine could not use the address. Set only if a connection was tried,
    /// and the broker is not known to be down.
    pub failure: Option<AddressFailure>,
}

/// Why a client cannot use an advertised address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressFailure {
    #[error("{0}")]
    Unreachable(String),
    /// Another broker or cluster responds.
    #[error("another broker responds there")]
    OtherBroker,
    /// TLS or the login fails.
    #[error("{0}")]
    Rejected(String),
    /// The broker responds, but not at this IP address of its host name.
    #[error("nothing listens at {0}")]
    Partial(std::net::IpAddr),
}

/// Connections or requests of one client that a broker has refused for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedClient {
    pub kind: ClientRefusal,
    /// The client's IP address.
    pub host: String,
    /// The broker's reason, as in its log.
    pub reason: String,
    /// The topic that the refusal concerns, if any.
    pub topic: Option<String>,
    /// The group that the refusal concerns, if any.
    pub group: Option<String>,
    pub count: u64,
    pub ms_ago: u64,
}

/// The reason for which a broker has refused a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientRefusal {
    /// TLS or SASL has failed, or the client has not used it.
    Handshake,
    Acl,
    /// `max.connections`, or its limit for one address.
    ConnectionLimit,
    /// A join that is invalid for any group.
    Join,
    /// A request that is too large, malformed or of an unsupported version. Also any unknown kind.
    #[serde(other)]
    Request,
}

/// What one broker has seen a client do. Processes with the same id on one host count as one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientEvidence {
    pub client_id: String,
    pub host: String,
    pub groups: BTreeSet<String>,
    pub produces_to: BTreeSet<String>,
    pub transactional_ids: BTreeSet<String>,
    /// How often the client was told that its producer epoch is outdated.
    pub fencings: u64,
    /// The time since the last of those fencings.
    pub fenced_ms_ago: Option<u64>,
    pub readings: Vec<Reading>,
    pub missing_topics: Vec<MissingTopic>,
}

/// A topic that does not exist, and whose metadata a client has requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingTopic {
    pub topic: String,
    pub count: u64,
    pub ms_ago: u64,
}

/// The range of offsets at which one connection has fetched from a partition. A consumer fetches ahead, so it
/// may not have processed all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    pub topic: String,
    pub partition: i32,
    pub first_offset: i64,
    pub started_ms_ago: u64,
    pub latest_offset: i64,
}

/// A kind of evidence. Each rule declares the kinds that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EvidenceKind {
    /// Each node's report of itself and its peers.
    Nodes,
    /// Leaders, ISRs and advertised addresses.
    Metadata,
    /// Connections to the advertised addresses, from where the command runs.
    Addresses,
    /// The connections, requests and writes that brokers have refused.
    Refusals,
    /// The leaders' offsets, segments and followers, and their history.
    Logs,
    Transactions,
    Groups,
    /// Reassignments.
    Moves,
    /// The ISR changes that happened before the query.
    IsrHistory,
    /// The rebalances, refusals and expiries that happened before the query.
    GroupHistory,
    /// The segments of the logs, and how far they are compacted.
    Segments,
    /// A kind that a later release has added.
    #[serde(other)]
    Other,
}

/// Evidence that is missing or incomplete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub evidence: EvidenceKind,
    pub reason: String,
    /// Whether the Kafka protocol never shows this evidence. Such a gap says nothing about the cluster.
    #[serde(default)]
    pub is_inherent: bool,
}

/// One partition, with its name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Partition<'a> {
    pub(crate) topic: &'a str,
    pub(crate) index: i32,
    pub(crate) state: &'a PartitionEvidence,
}

impl std::fmt::Display for Partition<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl Evidence {
    /// Copies to `problems` the faults that show only in the examination of a partition, such as a cut link
    /// between a follower and its leader.
    pub fn add_problems_of_partitions(&mut self) {
        let problems = self.examined.iter().flat_map(|partition| &partition.problems);
        for problem in problems.filter(|problem| problem.cause != Cause::FollowerSilent) {
            if self.problems.iter().all(|known| are_independent(known, problem)) {
                self.problems.push(problem.clone());
            }
        }
    }

    pub fn add_gap(&mut self, evidence: EvidenceKind, reason: String) {
        self.push_gap(Gap { evidence, reason, is_inherent: false });
    }

    pub(crate) fn add_inherent_gap(&mut self, evidence: EvidenceKind, reason: String) {
        self.push_gap(Gap { evidence, reason, is_inherent: true });
    }

    fn push_gap(&mut self, gap: Gap) {
        if !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }
    }

    /// Says what follows from the topic's partition count. This is a hint for mistakes inside a producer,
    /// which no broker sees.
    pub fn describe_partitions(&self, topic: &str) -> Option<String> {
        Some(match self.topics.get(topic)?.partition_count {
            0 | 1 => {
                format!("{topic} has only partition 0. A write that names another fails in the producer.")
            }
            count => format!(
                "{topic} has partitions 0 to {}. Records keep their order only within one, so related records need \
                 the same key and the same partitioner (librdkafka matches Java with partitioner=murmur2_random).",
                count - 1
            ),
        })
    }

    /// All partitions. Internal topics, which have many, come last.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = Partition<'_>> {
        let topics =
            |internal| self.topics.iter().filter(move |(name, _)| name.starts_with("__") == internal);
        topics(false).chain(topics(true)).flat_map(|(topic, evidence)| {
            evidence.partitions.iter().map(move |(index, state)| Partition { topic, index: *index, state })
        })
    }

    /// The partitions whose leader has reported its log.
    pub(crate) fn logs(&self) -> impl Iterator<Item = (Partition<'_>, &LogEvidence)> {
        self.partitions().filter_map(|partition| Some((partition, partition.state.log.as_ref()?)))
    }

    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<Partition<'_>> {
        let (topic, evidence) = self.topics.get_key_value(topic)?;
        Some(Partition { topic, index, state: evidence.partitions.get(&index)? })
    }

    /// The groups whose members commit offsets.
    pub(crate) fn consumer_groups(&self) -> impl Iterator<Item = &GroupProgress> {
        self.groups.groups.iter().filter(|group| group.commits_offsets)
    }

    /// Whether an incident of a group belongs in the answer. A refused client may name a group that does not
    /// exist.
    pub(crate) fn concerns_group(&self, id: &str) -> bool {
        match &self.subject {
            Subject::Cluster => true,
            Subject::Group(group) => group == id,
            Subject::Topic(_) => self.groups.groups.iter().any(|group| group.id == id),
        }
    }

    /// Finds the most recent [`Reading`] of `partition` by a client of `group`, among those that began at
    /// least `min_age_ms` ago. A Fetch request names no group, so the client is recognized by its id and
    /// host.
    pub(crate) fn reading(&self, group: &str, partition: Partition<'_>, min_age_ms: u64) -> Option<&Reading> {
        let is_of_group = |client: &ClientEvidence| {
            let mut same =
                self.clients.iter().filter(|it| it.client_id == client.client_id && it.host == client.host);
            same.any(|it| it.groups.contains(group))
        };
        let is_wanted = |it: &&Reading| {
            it.partition == partition.index && it.topic == partition.topic && it.started_ms_ago >= min_age_ms
        };
        let latest = self.clients.iter().filter_map(|client| {
            let reading = client.readings.iter().filter(is_wanted).min_by_key(|it| it.started_ms_ago)?;
            is_of_group(client).then_some(reading)
        });
        latest.min_by_key(|it| it.started_ms_ago)
    }

    /// The partitions that a transaction holds back, the longest wait first.
    pub fn blocked_partitions(&self) -> Vec<(String, i32)> {
        let mut blocked = Vec::from_iter(self.logs().filter(|(_, log)| log.last_stable < log.high_watermark));
        blocked.sort_by_key(|(_, log)| std::cmp::Reverse(log.unstable_ms));
        blocked.into_iter().map(|(partition, _)| (partition.topic.to_owned(), partition.index)).collect()
    }
}
