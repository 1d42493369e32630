//! ElectLeaders: forwarded to the active controller (KIP-460). The response keeps the request's topic order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use minikafka_metadata::Image;
use minikafka_model::ErrorCode;
use minikafka_proto::cluster::{ElectLeaders, PartitionName};
use minikafka_wire::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, ElectionResult, PartitionResult, TopicPartitions,
};

use super::outcome::{ApiError, api_error, of_item};
use super::waiting_partitions;
use crate::controller_link::Forwarder;
use crate::diagnostics::explain::Explainer;

// The election types of a request.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Runs the elections. A null partition list means all partitions. The response then lists every topic, with
/// only the partitions that needed an election.
pub(crate) async fn handle(
    request: ElectLeadersRequest,
    image: Arc<Image>,
    forwarder: Forwarder,
    explainer: Explainer,
) -> ElectLeadersResponse {
    let wanted = request.topic_partitions;
    if wanted.as_ref().is_some_and(Vec::is_empty) {
        return ElectLeadersResponse::default();
    }
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let text = format!("Unknown election type {}", request.election_type);
        return error_response(wanted, &(ErrorCode::InvalidRequest, Some(text)));
    }

    let command = ElectLeaders {
        unclean: request.election_type == UNCLEAN,
        partitions: wanted.iter().flatten().flat_map(partition_names).collect(),
        all: wanted.is_none(),
    };

    // Each partition has a queue of outcomes, because a request may name it several times.
    let mut results: BTreeMap<(String, i32), VecDeque<ApiError>> = BTreeMap::new();
    match forwarder.forward(command, request.timeout_ms).await {
        Ok(response) => response.partitions.into_iter().for_each(|entry| {
            results.entry((entry.topic, entry.partition)).or_default().push_back(of_item(entry.outcome));
        }),
        Err(error) => return error_response(wanted, &api_error(&error)),
    }

    if request.election_type == UNCLEAN {
        add_waiting_partitions(&explainer, wanted.is_some(), &mut results).await;
    }

    // For a request without a partition list, respond with every topic and the partitions that have an
    // outcome.
    let wanted = wanted.unwrap_or_else(|| {
        let mut all: BTreeMap<String, Vec<i32>> =
            image.topics_by_name().map(|topic| (topic.name.to_string(), Vec::new())).collect();
        results.keys().for_each(|(topic, partition)| all.entry(topic.clone()).or_default().push(*partition));
        all.into_iter().map(|(topic, partitions)| TopicPartitions { topic, partitions }).collect()
    });
    let outcome = |topic: &str, partition: i32| {
        let api_error = results.get_mut(&(topic.to_owned(), partition)).and_then(VecDeque::pop_front);
        api_error.unwrap_or((ErrorCode::UnknownServerError, None))
    };
    ElectLeadersResponse {
        replica_election_results: results_by_topic(wanted, outcome),
        ..ElectLeadersResponse::default()
    }
}

/// Extends an unclean election to the partitions that have a leader, but wait for records that the leader may
/// lack. The controller does not know of that wait, so this queries the leaders (`waiting_partitions.rs`),
/// and their results replace the controller's outcomes in `results`.
///
/// `lists_partitions` is whether the request lists its partitions. Only such a request ends their wait.
async fn add_waiting_partitions(
    broker: &Explainer,
    lists_partitions: bool,
    results: &mut BTreeMap<(String, i32), VecDeque<ApiError>>,
) {
    let has_code = |outcomes: &VecDeque<ApiError>, wanted| outcomes.iter().any(|(code, _)| *code == wanted);
    let with_leader = results
        .iter()
        .filter(|(_, it)| has_code(it, ErrorCode::None) || has_code(it, ErrorCode::ElectionNotNeeded));
    let with_leader = Vec::from_iter(with_leader.map(|(name, _)| name.clone()));
    // This broker may not have received the result of the election yet, and needs it to find the leaders.
    broker.metadata.until_led(&with_leader).await;

    for (name, outcome) in
        waiting_partitions::release_or_report(broker, lists_partitions.then_some(with_leader)).await
    {
        let outcomes = results.entry(name).or_default();
        let was_elected_and_released = lists_partitions && has_code(outcomes, ErrorCode::None);
        if !was_elected_and_released {
            // Replace every outcome, because a request may name a partition several times. In a request for
            // all partitions, the controller may have reported none, so add at least one.
            *outcomes = vec![outcome; outcomes.len().max(1)].into();
        }
    }
}

fn partition_names(topic: &TopicPartitions) -> impl Iterator<Item = PartitionName> {
    topic.partitions.iter().map(|&partition| PartitionName { topic: topic.topic.clone(), partition })
}

/// Fails the entire request, with the error at the top level and on each partition.
fn error_response(wanted: Option<Vec<TopicPartitions>>, api_error: &ApiError) -> ElectLeadersResponse {
    ElectLeadersResponse {
        error_code: api_error.0.code(),
        replica_election_results: results_by_topic(wanted.unwrap_or_default(), |_, _| api_error.clone()),
        ..ElectLeadersResponse::default()
    }
}

/// Builds the results of `topics` in order, calling `outcome` for each partition.
fn results_by_topic(
    topics: Vec<TopicPartitions>,
    mut outcome: impl FnMut(&str, i32) -> ApiError,
) -> Vec<ElectionResult> {
    topics
        .into_iter()
        .map(|TopicPartitions { topic, partitions }| {
            let mut result = |partition_id| {
                let (code, error_message) = outcome(&topic, partition_id);
                PartitionResult { partition_id, error_code: code.code(), error_message }
            };
            let partition_result = partitions.into_iter().map(&mut result).collect();
            ElectionResult { topic, partition_result }
        })
        .collect()
}
