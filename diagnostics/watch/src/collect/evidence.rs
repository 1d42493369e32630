//! Gathers the [`Evidence`] from which `explain` derives its findings about a *subject*: the cluster, a topic
//! or a group.
//!
//! The evidence comes from the metadata and from a fixed number of rounds of queries to the brokers: the
//! groups from their coordinators, the logs from their leaders, and then the open transactions and the
//! records at which consumers resume.
//!
//! The groups are read before the logs, so that a committed offset is never ahead of its log merely because
//! it was read later. Whatever cannot be found out is recorded as a *gap* in the evidence.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join, join_all};
use minikafka_explain::{
    AdvertisedAddress, Evidence, EvidenceKind, PartitionEvidence, Stability, Subject, TopicEvidence,
    diagnose_stability, positions_to_read, some_names,
};
use minikafka_metadata::{Image, TopicImage};
use minikafka_model::BrokerId;
use minikafka_model::group::{OFFSETS_TOPIC, coordinator_partition};
use minikafka_model::group_progress::GroupReports;
use minikafka_report::history::{FAILURES_KEPT_FOR, LOSSES_KEPT_FOR};
use minikafka_report::{
    BrokerQuery, CoordinatedGroups, Elapsed, GapCause, LedLogs, LogPosition, PartitionQuery,
    TransactionDiagnostics,
};
use std::time::Duration;

use super::fetchers::query_fetchers;
use super::roll_call::Nodes;

/// The most partitions whose blocking transaction is looked up. Each costs a query of every broker.
const MAX_TRANSACTIONS: usize = 8;
/// The most committed offsets at which one leader is asked to read its log.
const MAX_READS_PER_BROKER: usize = 1000;

/// Collects the evidence about `subject`. If `partition` is set, only that partition of a topic is included.
pub(super) async fn gather(
    nodes: &Nodes<'_>,
    image: &Image,
    subject: Subject,
    partition: Option<i32>,
) -> Evidence {
    let mut evidence = Evidence { subject, addresses: addresses(image), ..Evidence::default() };
    let reason = "the advertised addresses were not tried; `minikafka explain -b ADDRESS` does that from where it runs";
    evidence.add_gap(EvidenceKind::Addresses, reason.to_owned());

    evidence.groups = group_reports(nodes, image, &mut evidence).await;
    add_topics(image, &mut evidence, partition);
    add_logs(nodes, &mut evidence).await;
    if !matches!(evidence.subject, Subject::Group(_)) {
        (_, evidence.bottlenecks) = query_fetchers(nodes).await;
    }
    recheck_offsets_below_log_start(nodes, image, &mut evidence).await;

    let (stabilities, next_records) =
        join(stabilities(nodes, &evidence), next_records(nodes, &evidence)).await;
    for ((topic, index), stability) in stabilities {
        if let Some(topic) = evidence.topics.get_mut(&topic)
            && let Some(partition) = topic.partitions.get_mut(&index)
        {
            partition.stability = stability;
        }
    }
    for result in next_records {
        match result {
            Ok(answers) => add_next_records(&mut evidence, answers),
            Err(reason) => evidence.add_gap(EvidenceKind::Logs, reason),
        }
    }
    evidence
}

/// The address of each listener of the unfenced brokers.
fn addresses(image: &Image) -> Vec<AdvertisedAddress> {
    let unfenced = image.brokers().values().filter(|broker| !broker.fenced);
    let addresses = unfenced.flat_map(|broker| {
        broker.advertised().map(|listener| AdvertisedAddress {
            broker: broker.id,
            listener: Some(listener.name.clone()),
            host: listener.host.clone(),
            port: listener.port,
            failure: None,
        })
    });
    addresses.collect()
}

/// Collects the group reports from all leaders of the offsets topic, or only from the coordinator if the
/// subject is one group. Missing reports are added to `evidence` as gaps.
pub(super) async fn group_reports(nodes: &Nodes<'_>, image: &Image, evidence: &mut Evidence) -> GroupReports {
    let mut all = GroupReports::default();
    let Some(offsets) = image.topic_by_name(OFFSETS_TOPIC) else { return all };
    let (group, topic) = match evidence.subject.clone() {
        Subject::Cluster => (None, None),
        Subject::Topic(topic) => (None, Some(topic)),
        Subject::Group(group) => (Some(group), None),
    };

    // If the subject is one group, only the partition of the offsets topic that holds it matters.
    let group_partition = group.as_ref().map(|group| coordinator_partition(group, offsets.partitions.len()));
    let wanted =
        offsets.partitions.iter().filter(|(index, _)| group_partition.is_none_or(|only| only == **index));
    let leaders = BTreeSet::from_iter(wanted.map(|(_, state)| state.leader));
    if leaders.contains(&None) {
        evidence.missing_coordinators =
            offsets.partitions.values().filter(|state| state.leader.is_none()).count();
        evidence.add_gap(EvidenceKind::Groups, format!("a partition of {OFFSETS_TOPIC} has no leader"));
    }

    let query = &BrokerQuery::Groups { group, topic };
    let coordinators = Vec::from_iter(leaders.into_iter().flatten());
    let responses = join_all(coordinators.iter().map(|id| nodes.query_broker(*id, query))).await;
    for (id, response) in coordinators.iter().zip(responses) {
        match response {
            Ok(CoordinatedGroups { reports, is_complete }) => {
                all.groups.extend(reports.groups);
                all.refusals.extend(reports.refusals);
                all.expiries.extend(reports.expiries);
                if !is_complete {
                    let reason = format!("a coordinator on broker {id} is loading, or waits for its disk");
                    evidence.add_gap(EvidenceKind::Groups, reason);
                }
            }
            Err(reason) => evidence.add_gap(EvidenceKind::Groups, reason),
        }
    }

    // Two brokers may both report a group whose coordinator is moving. `settled_ms` is the time since the
    // coordinator became active or the group last rebalanced, so keep the report in which it is lowest.
    all.groups.sort_by(|a, b| a.id.cmp(&b.id).then(a.settled_ms.cmp(&b.settled_ms)));
    all.groups.dedup_by(|a, b| a.id == b.id);
    if group_partition.is_some() && all.groups.iter().any(|group| !group.commits_offsets) {
        let reason =
            "the group commits no offsets, so its progress is unknown; `minikafka group describe` shows more";
        evidence.add_gap(EvidenceKind::Groups, reason.to_owned());
    }
    all
}

/// Adds the metadata of the subject's topics. For a group, those are the topics that it reads or subscribes
/// to.
fn add_topics(image: &Image, evidence: &mut Evidence, only_partition: Option<i32>) {
    let names: BTreeSet<&str> = match &evidence.subject {
        Subject::Cluster => image.topics_by_name().map(|topic| &*topic.name).collect(),
        Subject::Topic(topic) => [topic.as_str()].into(),
        Subject::Group(_) => {
            let groups = &evidence.groups.groups;
            let read = groups.iter().flat_map(|group| &group.topics).map(|it| &it.topic);
            read.chain(groups.iter().flat_map(|group| group.subscribed.iter().flatten()))
                .map(String::as_str)
                .collect()
        }
    };

    let existing = names.into_iter().filter_map(|name| image.topic_by_name(name));
    evidence.topics =
        existing.map(|topic| (topic.name.to_string(), describe_topic(topic, only_partition))).collect();
}

/// A topic as the metadata has it.
pub(super) fn describe_topic(topic: &TopicImage, only_partition: Option<i32>) -> TopicEvidence {
    let wanted =
        topic.partitions.iter().filter(|(index, _)| only_partition.is_none_or(|only| only == index.0));
    let partitions = wanted.map(|(index, state)| {
        let partition = PartitionEvidence {
            leader: state.leader,
            replicas: state.replicas.clone(),
            isr: state.isr.clone(),
            elr: state.elr.clone(),
            adding: state.adding.clone(),
            removing: state.removing.clone(),
            ..PartitionEvidence::default()
        };
        (index.0, partition)
    });
    TopicEvidence { cleanup: None, partition_count: topic.partitions.len(), partitions: partitions.collect() }
}

/// Adds each partition's log as its leader reports it, and a gap for the logs that nobody reported.
async fn add_logs(nodes: &Nodes<'_>, evidence: &mut Evidence) {
    let topics = match evidence.subject {
        Subject::Cluster => None,
        Subject::Topic(_) | Subject::Group(_) => Some(evidence.topics.keys().cloned().collect()),
    };
    let query = BrokerQuery::Logs { topics, with_segments: matches!(evidence.subject, Subject::Topic(_)) };

    let mut failures = BTreeMap::new();
    for (id, response) in nodes.brokers().zip(nodes.query_brokers::<LedLogs>(&query).await) {
        match response {
            Ok(logs) => add_led_logs(evidence, id, logs),
            Err(reason) => {
                evidence.add_gap(EvidenceKind::Refusals, reason.clone());
                failures.insert(id, reason);
            }
        }
    }

    // Explain each missing log by the failure of its leader's query, or else list the partition by name.
    let mut reasons = BTreeSet::new();
    let mut unreported = Vec::new();
    for (name, topic) in &evidence.topics {
        for (index, partition) in topic.partitions.iter().filter(|(_, partition)| partition.log.is_none()) {
            if let Some(reason) = partition.leader.and_then(|leader| failures.get(&leader)) {
                reasons.insert(reason.clone());
            } else {
                unreported.push(format!("{name}-{index}"));
            }
        }
    }
    if !unreported.is_empty() {
        reasons.insert(format!("no leader has reported the log of {}", some_names(&unreported)));
    }
    for reason in reasons {
        evidence.add_gap(EvidenceKind::Logs, reason);
    }
}

/// Names the latest gap in a broker's memories, for as long as they would reach back to it.
fn add_history_gaps(evidence: &mut Evidence, broker: BrokerId, gaps: Option<Vec<(u64, GapCause)>>) {
    let (ms_ago, since, cause) = match gaps.map(|gaps| gaps.into_iter().min_by_key(|(ms_ago, _)| *ms_ago)) {
        Some(Some((ms_ago, cause))) => (ms_ago, format!("{} ago", Elapsed(ms_ago)), cause),
        Some(None) => return,
        None => (0, "its start".to_owned(), GapCause::InMemory),
    };
    for (kind, kept_for) in
        [(EvidenceKind::Losses, LOSSES_KEPT_FOR), (EvidenceKind::Failures, FAILURES_KEPT_FOR)]
    {
        if Duration::from_millis(ms_ago) < kept_for {
            let reason =
                format!("broker {broker} may not know of losses and failures before {since}: {cause}");
            evidence.add_gap(kind, reason);
        }
    }
}

/// Adds one broker's response. The ISR in the evidence comes from this node's metadata, so a log is taken
/// only from the broker that leads it according to that metadata.
fn add_led_logs(evidence: &mut Evidence, broker: BrokerId, response: LedLogs) {
    add_history_gaps(evidence, broker, response.gaps);
    evidence.refused_clients.extend(response.refused_clients);
    evidence.failed_writes.extend(response.failed_writes);
    evidence.past_failures.extend(response.past_failures);
    evidence.clients.extend(response.clients);
    evidence.disks.extend(response.disk);
    evidence.histories.extend(response.histories);
    for reported in response.topics {
        let Some(topic) = evidence.topics.get_mut(&reported.name) else { continue };
        topic.cleanup = Some(reported.cleanup);
        for log in reported.logs {
            if let Some(partition) = topic.partitions.get_mut(&log.partition)
                && partition.leader == Some(broker)
            {
                partition.log = Some(log);
            }
        }
    }
}

/// Reads the groups again if a committed offset is below its log start, and corrects the offsets that have
/// advanced since.
///
/// An application may delete the records that it has just committed, as Kafka Streams does. For example, the
/// group is read at offset 10, then commits 20 and deletes up to 20, and then the log is read. The log start
/// only seems to have overtaken the group.
async fn recheck_offsets_below_log_start(nodes: &Nodes<'_>, image: &Image, evidence: &mut Evidence) {
    let log_start = |topics: &BTreeMap<String, TopicEvidence>, topic: &str, partition: i32| {
        Some(topics.get(topic)?.partitions.get(&partition)?.log.as_ref()?.log_start)
    };
    let is_any_below_start = evidence.groups.groups.iter().flat_map(|group| &group.topics).any(|topic| {
        let mut committed = topic.positions.iter().filter(|position| position.committed.is_some());
        committed.any(|position| {
            position.committed < log_start(&evidence.topics, &topic.topic, position.partition)
        })
    });
    if !is_any_below_start {
        return;
    }

    let later = group_reports(nodes, image, evidence).await;
    let mut later_offsets = BTreeMap::new();
    for group in &later.groups {
        for topic in &group.topics {
            later_offsets.extend(
                topic.positions.iter().map(|it| ((&group.id, &topic.topic, it.partition), it.committed)),
            );
        }
    }
    for group in &mut evidence.groups.groups {
        for topic in &mut group.topics {
            for position in topic.positions.iter_mut().filter(|it| it.committed.is_some()) {
                let start = log_start(&evidence.topics, &topic.topic, position.partition);
                let latest =
                    later_offsets.get(&(&group.id, &topic.topic, position.partition)).copied().flatten();
                // Raise the offset to the later one, but no further than the log start: `latest` was read
                // after the log, and may be beyond the end that the evidence has. `None` orders below any
                // offset, so the offset stays as it is if either value is missing.
                position.committed = position.committed.max(latest.min(start));
            }
        }
    }
}

/// Looks up a partition's last stable offset, and the transaction that holds it back. A query with an empty
/// topic name is about no partition, and gives `None`.
pub(super) async fn stability(nodes: &Nodes<'_>, query: &PartitionQuery) -> Option<Stability> {
    if query.topic.is_empty() {
        return None;
    }
    let responses = nodes.query_brokers(&BrokerQuery::Transactions(query.clone())).await;
    let transactions: Vec<TransactionDiagnostics> = responses.into_iter().flatten().collect();
    diagnose_stability(&query.topic, query.partition, &transactions)
}

/// Looks up the [`stability`] of the first few blocked partitions, by topic and partition.
async fn stabilities(nodes: &Nodes<'_>, evidence: &Evidence) -> Vec<((String, i32), Option<Stability>)> {
    let look_up = |(topic, index): (String, i32)| async move {
        let stability = stability(nodes, &PartitionQuery::new(&topic, index)).await;
        ((topic, index), stability)
    };
    join_all(evidence.blocked_partitions().into_iter().take(MAX_TRANSACTIONS).map(look_up)).await
}

/// A committed offset, and where the next record is, if its leader has found out.
type NextRecord = (LogPosition, Option<i64>);

/// Asks each leader where the next record is after the committed offsets in its logs. There is one result per
/// leader.
///
/// A group can seem to lag although only transaction markers and aborted records follow its offset. The
/// position of the next real record tells the two cases apart.
async fn next_records(nodes: &Nodes<'_>, evidence: &Evidence) -> Vec<Result<Vec<NextRecord>, String>> {
    let mut by_leader = BTreeMap::<BrokerId, Vec<LogPosition>>::new();
    for position in positions_to_read(evidence) {
        let partition =
            evidence.topics.get(&position.topic).and_then(|it| it.partitions.get(&position.partition));
        if let Some(leader) = partition.and_then(|it| it.leader) {
            by_leader.entry(leader).or_default().push(position);
        }
    }

    let read = |(leader, positions): (BrokerId, Vec<LogPosition>)| async move {
        let query = BrokerQuery::NextRecords(positions.iter().take(MAX_READS_PER_BROKER).cloned().collect());
        let mut answers: Vec<Option<i64>> = nodes.query_broker(leader, &query).await?;
        // The positions beyond `MAX_READS_PER_BROKER` were not sent, and stay unknown.
        answers.resize(positions.len(), None);
        Ok(positions.into_iter().zip(answers).collect())
    };
    join_all(by_leader.into_iter().map(read)).await
}

/// Adds one leader's next records, and a gap for those that it did not find out.
fn add_next_records(evidence: &mut Evidence, answers: Vec<NextRecord>) {
    let unknown = answers.iter().filter(|(_, next)| next.is_none());
    let unknown = Vec::from_iter(unknown.map(|(it, _)| format!("{}-{}", it.topic, it.partition)));
    if !unknown.is_empty() {
        let reason = format!(
            "it is unknown whether the lag in {} is records, or only aborted ones",
            some_names(&unknown)
        );
        evidence.add_gap(EvidenceKind::Logs, reason);
    }
    evidence.next_records.extend(answers.into_iter().filter_map(|(position, next)| Some((position, next?))));
}
