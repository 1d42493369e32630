//! Adds the *survey* to the evidence for `explain`: which nodes are down, unreachable or not ready.
//!
//! This file also *examines* a few partitions, which means querying all nodes about a partition and
//! predicting what a write to it would do. From the survey and these predictions, `minikafka_explain`
//! recognises incidents such as a broker outage.
//!
//! A node is *late* if it did not respond in time but may be running. Nothing is concluded that depends on
//! such a node.

use std::collections::BTreeSet;

use futures::future::join_all;
use minikafka_explain::{
    Evidence, ExaminedPartition, Problem, RegisteredBroker, Subject, Survey, examine, partitions_to_examine,
    self_evident_problems,
};
use minikafka_metadata::{BrokerRegistration, Image, TRANSACTION_TOPIC};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_report::PartitionQuery;

use super::evidence::describe_topic;
use super::roll_call::{Nodes, Reports};

/// The default of `offsets.commit.timeout.ms`.
const COMMIT_TIMEOUT_MS: u64 = 5000;
/// After an election or a pause, a healthy follower fetches again within this time.
const SETTLING_MS: u64 = 1000;

/// Adds the survey, and examines further partitions. If late nodes put a partition in doubt, only what the
/// others report of themselves is added.
///
/// Call it once `evidence` has its problems, and the partitions that were examined for the verdict.
pub(super) async fn add_survey(nodes: &Nodes<'_>, image: &Image, reports: &Reports, evidence: &mut Evidence) {
    if !reports.lacks_controllers() {
        evidence.survey = survey(nodes, image, reports);
    }

    // A topic or group without problems needs no further partitions. For a topic with problems, the caller
    // has examined the topic's own partitions, so only those of the internal topics are added.
    let queries = match evidence.subject {
        Subject::Topic(_) | Subject::Group(_) if evidence.problems.is_empty() => Vec::new(),
        Subject::Topic(_) => partitions_to_examine(&internal_topics(image)),
        Subject::Group(_) | Subject::Cluster => partitions_to_examine(evidence),
    };
    let examined = join_all(queries.into_iter().map(|query| examine_partition(nodes, image, query))).await;
    for result in examined {
        match result {
            Ok(partition) => evidence.examined.extend(partition),
            Err(problems) => evidence.add_problems(problems),
        }
    }
}

/// Describes the nodes from their reports and from the brokers' registrations.
fn survey(nodes: &Nodes<'_>, image: &Image, reports: &Reports) -> Survey {
    let assumed = nodes.client.broker_listener().unwrap_or_default();
    let brokers_with_replicas =
        BTreeSet::from_iter(image.partitions().flat_map(|(_, state)| &state.replicas));
    let describe = |broker: &BrokerRegistration| {
        let listener = broker.inter_broker_listener(&assumed);
        let address = listener.map(|listener| {
            let is_ipv6 = listener.host.contains(':');
            if is_ipv6 {
                format!("[{}]:{}", listener.host, listener.port)
            } else {
                format!("{}:{}", listener.host, listener.port)
            }
        });
        RegisteredBroker {
            listener: listener.map(|it| it.name.clone()),
            address,
            has_replicas: brokers_with_replicas.contains(&broker.id),
        }
    };

    let mut survey = Survey::of(&reports.known);
    survey.collector = nodes.client.own_node();
    survey.may_be_cut_off = survey.lacks_majority() && nodes.are_all_absences_unanswered();
    survey.brokers = image.brokers().iter().map(|(id, broker)| (*id, describe(broker))).collect();
    survey
}

/// Evidence with only the metadata of the offsets and transaction topics, without their logs.
fn internal_topics(image: &Image) -> Evidence {
    let topics = [OFFSETS_TOPIC, TRANSACTION_TOPIC].into_iter().filter_map(|name| image.topic_by_name(name));
    let topics = topics.map(|topic| (topic.name.to_string(), describe_topic(topic, None))).collect();
    Evidence { topics, ..Evidence::default() }
}

/// Queries all nodes about one partition, and examines it. If its state is in doubt, the error has the problems
/// that are certain nevertheless.
async fn examine_partition(
    nodes: &Nodes<'_>,
    image: &Image,
    mut query: PartitionQuery,
) -> Result<Option<ExaminedPartition>, Vec<Problem>> {
    // The group coordinator writes to this topic, so predict the write with its timeout.
    if query.topic == OFFSETS_TOPIC {
        query.timeout_ms = COMMIT_TIMEOUT_MS;
    }
    let reports = settled_reports(nodes, &query).await;
    match reports.doubt_about(image, &query) {
        None => Ok(examine(&query, &reports.known)),
        Some(_) => Err(self_evident_problems(&query, &reports.known)),
    }
}

/// Collects the reports of all nodes on a partition.
///
/// If they show that writes wait for a replica that is running, that may be the normal moment after an
/// election or a pause. The nodes are then queried again after [`SETTLING_MS`], so that a passing delay is
/// not reported as a fault.
pub(super) async fn settled_reports(nodes: &Nodes<'_>, query: &PartitionQuery) -> Reports {
    let reports = nodes.reports(query).await;
    if !examine(query, &reports.known).is_some_and(|partition| partition.waits_for_running_replica()) {
        return reports;
    }

    let mut waited_ms = 0;
    while waited_ms < SETTLING_MS {
        let Some(paused_ms) = nodes.client.pause().await else { return reports };
        // Count at least 1 ms, so that the loop always ends.
        waited_ms += paused_ms.max(1);
    }
    nodes.reports(query).await
}
