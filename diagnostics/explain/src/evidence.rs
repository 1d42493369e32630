//! The input of the rules in `rules/`: everything that was seen of a topic, a group or the cluster.
//!
//! The *collector* is whoever gathers this input: a minikafka node that queries the other nodes, or the
//! `explain` command, which samples any Kafka cluster through the standard protocol. It fills in the
//! [`Evidence`], and records a [`Gap`] for whatever it could not get.
//!
//! The types are modelled on Kafka's responses, such as Metadata, ListOffsets and DescribeGroups, so that
//! both collectors can fill them in. Times are ages or durations in milliseconds.

use std::collections::BTreeMap;

use minikafka_model::BrokerId;
use minikafka_model::group_progress::{GroupProgress, GroupReports};
use minikafka_report::{
    ClientEvidence, DiskEvidence, FailedWrites, LogEvidence, LogPosition, PastFailures, Reading,
    RefusedClient, ReplicaHistory,
};
use serde::{Deserialize, Serialize};

use crate::cause::Cause;
use crate::examined::ExaminedPartition;
use crate::fetchers::Bottleneck;
use crate::fetchers::limit::Remedy;
use crate::partition_evidence::{Partition, TopicEvidence};
use crate::statement::{Doubt, Problem};
use crate::subject::{AddressFailure, EvidenceKind, Product, Subject};
use crate::survey::Survey;
use crate::text::Wording;
use crate::verdict::Verdict;

/// Everything that was seen of a subject.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    pub subject: Subject,
    pub product: Product,
    /// Whether the user who asks may not describe the subject.
    pub is_subject_denied: bool,
    /// The diagnosis of the subject from the nodes' reports, such as that of [`diagnose`](crate::diagnose).
    pub verdict: Option<Verdict>,
    /// The faults of nodes and links in those reports.
    pub problems: Vec<Problem>,
    /// A delay that is too short to count as a problem; see [`brief_delay`](crate::brief_delay).
    pub brief_delay: Option<Verdict>,
    /// Which nodes are silent, unreachable or not ready.
    pub survey: Survey,
    /// The predicted outcome of a write to each of a few representative partitions. If `verdict` is about a
    /// partition, that partition comes first.
    pub examined: Vec<ExaminedPartition>,
    /// The writes and offset commits that have failed in the last minutes because too few replicas were in
    /// sync.
    pub past_failures: Vec<PastFailures>,
    pub addresses: Vec<AdvertisedAddress>,
    /// What each of the addresses that the user has given says of its cluster.
    pub bootstrap_servers: Vec<BootstrapServer>,
    pub refused_clients: Vec<RefusedClient>,
    pub failed_writes: Vec<FailedWrites>,
    /// One entry for each client and broker.
    pub clients: Vec<ClientEvidence>,
    /// One entry for each broker that reports it.
    pub disks: Vec<DiskEvidence>,
    /// What limits each follower that is behind.
    pub bottlenecks: Vec<Bottleneck>,
    pub topics: BTreeMap<String, TopicEvidence>,
    /// What the brokers remember of their replicas.
    pub histories: Vec<ReplicaHistory>,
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

/// The Metadata response of a bootstrap address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BootstrapServer {
    /// As the user has given it.
    pub address: String,
    pub cluster_id: Option<String>,
    /// The brokers that it lists, each with its advertised address.
    pub brokers: BTreeMap<BrokerId, String>,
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

/// Evidence that is missing or incomplete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub evidence: EvidenceKind,
    pub reason: String,
    /// Whether the Kafka protocol never shows this evidence. Such a gap says nothing about the cluster.
    pub is_inherent: bool,
}

impl Evidence {
    pub(crate) fn has_dropped_records(&self, topic: &str) -> bool {
        self.histories.iter().any(|it| it.topic == topic && !it.losses.is_empty())
    }

    /// What the threads of these followers show about a fault or finding with this `code`. If they show a remedy
    /// for each follower, that replaces the general fix of the catalog.
    pub(crate) fn bottlenecks_of(&self, code: Cause, followers: &[BrokerId]) -> Option<Vec<&Bottleneck>> {
        let is_about_speed =
            matches!(code, Cause::FollowerSlow | Cause::FollowerDiskSlow | Cause::ReplicaFallingBehind);
        if !is_about_speed || followers.is_empty() {
            return None;
        }
        let known = || self.bottlenecks.iter().filter(|it| it.remedy != Remedy::Unknown);
        followers.iter().map(|id| known().find(|it| it.follower == *id)).collect()
    }

    /// Whether the problem only delays a write briefly.
    pub(crate) fn is_brief(&self, problem: &Problem) -> bool {
        self.brief_delay.as_ref().is_some_and(|delay| delay.names(problem))
    }

    pub fn add_gap(&mut self, evidence: EvidenceKind, reason: String) {
        self.push_gap(Gap { evidence, reason, is_inherent: false });
    }

    /// Adds a gap for the nodes that were not checked.
    pub fn add_doubt(&mut self, doubt: &Doubt) {
        self.add_gap(EvidenceKind::Nodes, doubt.text().english().to_owned());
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
