//! What the brokers know about their clients, and the risks that follow from it.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::client_problems::Throttling;
use crate::explanation::Explanation;
use crate::query::PartitionQuery;
use crate::stalled_writes::{self, Stall, StalledWrites};

/// The most partitions that are diagnosed for one client list. Each diagnosis queries every node.
const MAX_DIAGNOSES: usize = 12;
/// A client that started at least this many producers, with few writes each, probably starts one per record.
const MANY_PRODUCERS: u64 = 20;
/// A client gets a warning once this many of its requests have failed with an error in [`REMOVED`].
const MANY_REMOVALS: u64 = 3;
/// The errors with which a member learns that its group has removed it.
const REMOVED: [&str; 3] = ["UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "FENCED_MEMBER_EPOCH"];

/// Identifies a client. Connections that agree in all these fields count as one client.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientIdentity {
    /// `client.id`.
    pub client_id: String,
    /// The IP address.
    pub host: String,
    /// The authenticated identity, such as `User:alice`.
    pub principal: String,
    /// The software name, if the client sends one (KIP-511).
    pub library: Option<String>,
    /// The software version.
    pub version: Option<String>,
}

/// What a client has done since a broker first saw it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientActivity {
    /// The open connections.
    pub connections: u64,
    /// The time since its last request.
    pub idle_ms: u64,
    /// The topics that it writes to.
    pub produces_to: BTreeSet<String>,
    /// The `acks` values of its writes, with -1 for all.
    pub acks: BTreeSet<i16>,
    /// Whether all of its writes were idempotent, if it writes.
    pub idempotent: Option<bool>,
    /// The transactional ids of its writes.
    pub transactional_ids: BTreeSet<String>,
    /// The topics of its transactional writes. Other producers may have the same identity.
    #[serde(default)]
    pub transactional_topics: BTreeSet<String>,
    /// The topics that it reads.
    pub consumes_from: BTreeSet<String>,
    /// Whether all of its reads were `read_committed`, if it reads.
    pub read_committed: Option<bool>,
    /// The topics that it reads with `read_uncommitted`.
    #[serde(default)]
    pub read_uncommitted_topics: BTreeSet<String>,
    /// The groups that it joins or commits for.
    pub groups: BTreeSet<String>,
    /// The traffic of the last ten seconds.
    pub per_second: Rates,
    /// The number of Produce requests.
    pub produce_requests: u64,
    /// The number of InitProducerId requests.
    pub producers_started: u64,
    /// The batches that failed with a non-retriable error, or with an injected error.
    pub rejected_writes: u64,
    /// The commits without a generation, such as those of a consumer that uses `assign()`.
    #[serde(default)]
    pub commits_without_member: u64,
    /// The responses with an error, by the first error in each.
    pub errors: Vec<ClientError>,
    /// The quotas that have throttled it in the last minute.
    #[serde(default)]
    pub throttled: Vec<Throttling>,
    /// The writes that wait or are retried at present.
    #[serde(default)]
    pub stalled_writes: Vec<StalledWrites>,
}

/// Amounts of traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rates {
    /// Requests of any API.
    pub requests: u64,
    /// The bytes of those requests.
    pub bytes_in: u64,
    /// The bytes of their responses.
    pub bytes_out: u64,
}

/// One kind of error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientError {
    /// Kafka's name of the API.
    pub api: String,
    /// Kafka's name of the error.
    pub error: String,
    /// The number of responses.
    pub count: u64,
    /// The time since the last one.
    pub ms_ago: u64,
}

/// One broker's report of its clients.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BrokerClients {
    pub broker: BrokerId,
    pub clients: Vec<(ClientIdentity, ClientActivity)>,
    /// The topics that these clients read with `read_uncommitted`, and whose logs have aborted transactions.
    /// The producers of those transactions may be long gone.
    #[serde(default)]
    pub topics_with_aborts: BTreeSet<String>,
}

/// The body of `/v1/clients`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClientList {
    /// The clients of all brokers, sorted by id.
    pub clients: Vec<ListedClient>,
    /// The brokers that did not respond.
    pub silent_brokers: Vec<BrokerId>,
}

impl ClientList {
    /// Picks the stalled writes to diagnose for [`ClientList::explain_stalls`]. Their number is limited, so
    /// every client's first stalled write is picked before any client's second.
    pub fn stall_queries(&self) -> Vec<PartitionQuery> {
        let of_rank =
            |rank: usize| self.clients.iter().filter_map(move |it| it.activity.stalled_writes.get(rank));
        let mut queries = Vec::new();
        for query in (0..MAX_DIAGNOSES).flat_map(of_rank).map(StalledWrites::query) {
            if queries.len() < MAX_DIAGNOSES && !queries.contains(&query) {
                queries.push(query);
            }
        }
        queries
    }

    /// Adds the diagnosed reason to each stalled write, and removes the stalls whose cause has ended.
    pub fn explain_stalls(&mut self, diagnoses: &[(PartitionQuery, Explanation)]) {
        for client in &mut self.clients {
            stalled_writes::explain(&mut client.activity.stalled_writes, diagnoses);
        }
    }
}

/// One client, with its activity merged over all brokers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ListedClient {
    /// The client's id, host, principal and software.
    #[serde(flatten)]
    pub identity: ClientIdentity,
    /// The client's activity on all brokers.
    #[serde(flatten)]
    pub activity: ClientActivity,
    /// The risks that follow from that activity.
    pub warnings: Vec<ClientWarning>,
}

/// Risky behaviour of a client.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClientWarning {
    /// A stable name, such as `acks_1`.
    pub code: String,
    /// The risk and its remedy.
    pub text: String,
}

/// Merges the brokers' reports into one entry per client. A broker in `brokers` that has no report is listed
/// as silent.
pub fn merge_clients(brokers: impl Iterator<Item = BrokerId>, reports: Vec<BrokerClients>) -> ClientList {
    let silent_brokers: Vec<_> = brokers.filter(|id| reports.iter().all(|it| it.broker != *id)).collect();
    // Reading uncommitted is a risk only in a topic with aborted records or a transactional producer.
    let mut transactional: BTreeSet<String> =
        reports.iter().flat_map(|it| it.topics_with_aborts.clone()).collect();

    let mut merged: BTreeMap<ClientIdentity, ClientActivity> = BTreeMap::new();
    for (identity, activity) in reports.into_iter().flat_map(|it| it.clients) {
        let idle_ms = activity.idle_ms;
        merged
            .entry(identity)
            .or_insert_with(|| ClientActivity { idle_ms, ..Default::default() })
            .add(activity);
    }
    for activity in merged.values_mut() {
        // A `NoLeader` stall is inferred from Metadata requests, which consumers send too. So a client that
        // reads keeps this stall only for topics that it is known to write to. Any other client keeps it for
        // all topics, because it may be a producer whose writes only the lost leader has seen.
        let reads = !activity.consumes_from.is_empty() || !activity.groups.is_empty();
        activity.stalled_writes.retain(|it| {
            !matches!(it.stall, Stall::NoLeader { .. }) || !reads || activity.produces_to.contains(&it.topic)
        });
        stalled_writes::keep_representatives(&mut activity.stalled_writes, &silent_brokers);
    }

    transactional.extend(merged.values().flat_map(|it| it.transactional_topics.clone()));
    let clients = merged.into_iter().map(|(identity, activity)| ListedClient {
        warnings: activity.warnings(&transactional),
        identity,
        activity,
    });
    ClientList { clients: clients.collect(), silent_brokers }
}

impl ClientActivity {
    /// Merges what another broker reports of the same client.
    fn add(&mut self, other: ClientActivity) {
        self.connections += other.connections;
        self.idle_ms = self.idle_ms.min(other.idle_ms);
        self.per_second.requests += other.per_second.requests;
        self.per_second.bytes_in += other.per_second.bytes_in;
        self.per_second.bytes_out += other.per_second.bytes_out;

        self.produces_to.extend(other.produces_to);
        self.acks.extend(other.acks);
        self.idempotent = all_known(self.idempotent, other.idempotent);
        self.transactional_ids.extend(other.transactional_ids);
        self.transactional_topics.extend(other.transactional_topics);
        self.produce_requests += other.produce_requests;
        self.producers_started += other.producers_started;
        self.rejected_writes += other.rejected_writes;
        self.stalled_writes.extend(other.stalled_writes);

        self.consumes_from.extend(other.consumes_from);
        self.read_committed = all_known(self.read_committed, other.read_committed);
        self.read_uncommitted_topics.extend(other.read_uncommitted_topics);
        self.groups.extend(other.groups);
        self.commits_without_member += other.commits_without_member;

        for error in other.errors {
            match self.errors.iter_mut().find(|it| it.api == error.api && it.error == error.error) {
                Some(known) => {
                    known.count += error.count;
                    known.ms_ago = known.ms_ago.min(error.ms_ago);
                }
                None => self.errors.push(error),
            }
        }

        // For the same quota, add up the counts and take the other fields from the more recent report.
        for throttling in other.throttled {
            match self.throttled.iter_mut().find(|it| it.quota == throttling.quota) {
                Some(known) if known.ms_ago <= throttling.ms_ago => known.count += throttling.count,
                Some(known) => *known = Throttling { count: known.count + throttling.count, ..throttling },
                None => self.throttled.push(throttling),
            }
        }
    }

    /// Lists the client's risky behaviour. `transactional` has the topics with aborted records or a
    /// transactional producer.
    fn warnings(&self, transactional: &BTreeSet<String>) -> Vec<ClientWarning> {
        let mut warnings = Vec::new();
        let mut warn = |code: &str, text: &str| {
            warnings.push(ClientWarning { code: code.to_owned(), text: text.to_owned() });
        };

        if self.acks.contains(&0) {
            warn("acks_0", "writes with acks=0, so it never learns of a failed write: set acks=all");
        }
        if self.acks.contains(&1) {
            warn(
                "acks_1",
                "writes with acks=1, so a leader's crash loses acknowledged records: set acks=all",
            );
        }
        if self.idempotent == Some(false) && self.acks.iter().any(|acks| *acks != 0) {
            warn(
                "not_idempotent",
                "is not idempotent, so retries can duplicate and reorder records: set enable.idempotence=true",
            );
        }
        let rejected = self.rejected_writes;
        if rejected > 0 {
            let text =
                format!("had {rejected} of its batches rejected: make sure that it checks delivery results");
            warn("writes_rejected", &text);
        }

        if let Some(topic) = self.read_uncommitted_topics.intersection(transactional).next() {
            let text =
                format!("can read aborted transactions in {topic:?}: set isolation.level=read_committed");
            warn("read_uncommitted", &text);
        }

        // Subtract the commits of non-members, which get the same error as those of a removed member.
        let outside_commits = self.rejected_commits_without_member();
        let membership_errors = self.errors.iter().filter(|it| REMOVED.contains(&&*it.error));
        let removals = membership_errors.map(|it| it.count).sum::<u64>() - outside_commits;
        if removals >= MANY_REMOVALS {
            let text = format!(
                "had {removals} requests rejected because its group had moved on without it: poll more \
                 often, or raise max.poll.interval.ms and session.timeout.ms"
            );
            warn("removed_from_group", &text);
        }
        if outside_commits > 0 {
            let text = format!(
                "had {outside_commits} commits rejected because it is no member of a group that has members: \
                 with assign(), use another group.id"
            );
            warn("group_id_shared", &text);
        }

        let producers = self.producers_started;
        if producers >= MANY_PRODUCERS && self.produce_requests <= 2 * producers {
            let text = format!(
                "started {producers} producers that wrote little, and brokers remember each: reuse one"
            );
            warn("many_producers", &text);
        }
        for throttling in &self.throttled {
            warn("throttled", &format!("{throttling}: raise the quota or slow down"));
        }
        warnings
    }

    /// Estimates how many commits were rejected because the client had not joined the group, as with
    /// `assign()`.
    fn rejected_commits_without_member(&self) -> u64 {
        let rejected =
            self.errors.iter().filter(|it| it.api == "OffsetCommit" && it.error == "UNKNOWN_MEMBER_ID");
        rejected.map(|it| it.count).sum::<u64>().min(self.commits_without_member)
    }
}

/// Whether a property holds on both brokers. A broker that has not seen such a request does not count.
fn all_known(one: Option<bool>, other: Option<bool>) -> Option<bool> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one && other),
        _ => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes(activities: Vec<(&str, ClientActivity)>) -> Vec<Vec<String>> {
        let report = |(id, activity): (&str, _)| BrokerClients {
            broker: BrokerId(1),
            clients: vec![(ClientIdentity { client_id: id.to_owned(), ..Default::default() }, activity)],
            topics_with_aborts: BTreeSet::new(),
        };
        let list = merge_clients(
            [BrokerId(1), BrokerId(2)].into_iter(),
            activities.into_iter().map(report).collect(),
        );
        assert_eq!(list.silent_brokers, [BrokerId(2)]);
        list.clients.into_iter().map(|it| it.warnings.into_iter().map(|it| it.code).collect()).collect()
    }

    fn producer(acks: i16, idempotent: bool) -> ClientActivity {
        let produces_to = ["orders".to_owned()].into();
        ClientActivity {
            acks: [acks].into(),
            idempotent: Some(idempotent),
            produces_to,
            ..Default::default()
        }
    }

    #[test]
    fn one_risky_connection_marks_the_client() {
        assert_eq!(codes(vec![("a", producer(-1, true))]), [[""; 0]]);
        assert_eq!(codes(vec![("a", producer(0, false))]), [["acks_0"]]);
        assert_eq!(
            codes(vec![("a", producer(1, false)), ("a", producer(-1, true))]),
            [["acks_1", "not_idempotent"]]
        );
    }

    #[test]
    fn read_uncommitted_is_a_risk_only_beside_transactions() {
        let orders = || ["orders".to_owned()].into();
        let consumer = ClientActivity { read_uncommitted_topics: orders(), ..Default::default() };
        assert!(codes(vec![("a", consumer.clone()), ("b", producer(-1, true))])[0].is_empty());
        let transactional = ClientActivity { transactional_topics: orders(), ..producer(-1, true) };
        assert_eq!(codes(vec![("a", consumer), ("b", transactional)])[0], ["read_uncommitted"]);
    }

    #[test]
    fn a_quota_that_throttles_on_several_brokers_is_one_warning() {
        let by = |quota: &str| ClientActivity {
            throttled: vec![Throttling { quota: quota.to_owned(), ..Default::default() }],
            ..Default::default()
        };
        assert_eq!(codes(vec![("a", by("x")), ("a", by("x")), ("a", by("y"))]), [["throttled"; 2]]);
    }

    #[test]
    fn counts_add_up_over_brokers_before_they_are_judged() {
        let error = ClientError { api: "Heartbeat".into(), error: REMOVED[0].into(), count: 2, ms_ago: 0 };
        let half = ClientActivity { errors: vec![error], producers_started: 10, ..Default::default() };
        assert_eq!(codes(vec![("a", half.clone())]), [[""; 0]]);
        assert_eq!(codes(vec![("a", half.clone()), ("a", half)]), [["removed_from_group", "many_producers"]]);
    }
}
