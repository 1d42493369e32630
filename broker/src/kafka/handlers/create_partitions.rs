//! CreatePartitions: forwarded to the active controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_metadata::{Image, TRANSACTION_TOPIC};
use minikafka_model::ErrorCode;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_proto::cluster::{CreatePartitions, NewPartitions, Replicas, TopicOutcome};
use minikafka_wire::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, PartitionsTopic, TopicResult,
};

use super::outcome::{ApiError, api_error, of_item};
use crate::controller_link::{Forwarded, Forwarder};

/// Forwards the request to the controller, which does all validation. `image` is the metadata from before the
/// request.
pub(crate) async fn handle(
    request: CreatePartitionsRequest,
    image: Arc<Image>,
    forwarder: Forwarder,
) -> CreatePartitionsResponse {
    let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();

    // If a first attempt takes effect and its response is lost, the controller refuses the retry with this
    // message. For a topic that had too few partitions before, that refusal is a success.
    let growing = request.topics.iter().filter(|topic| !request.validate_only && may_grow(topic, &image));
    let message = |topic: &PartitionsTopic| format!("Topic already has {} partition(s).", topic.count);
    let already_grown: BTreeMap<_, _> = growing.map(|topic| (topic.name.clone(), message(topic))).collect();

    let command = CreatePartitions {
        topics: request.topics.into_iter().map(to_new_partitions).collect(),
        validate_only: request.validate_only,
    };
    let Forwarded { response, resent, throttle_time_ms } =
        match forwarder.forward_with_retry(command, None, request.timeout_ms).await {
            Ok(forwarded) => forwarded,
            Err(error) => {
                let results = names.into_iter().map(|name| result(name, api_error(&error))).collect();
                return CreatePartitionsResponse { results, throttle_time_ms: 0 };
            }
        };

    let topic_result = |reported: TopicOutcome| match of_item(reported.outcome) {
        (ErrorCode::InvalidPartitions, Some(why))
            if resent && already_grown.get(&reported.topic) == Some(&why) =>
        {
            result(reported.topic, (ErrorCode::None, None))
        }
        outcome => result(reported.topic, outcome),
    };
    let results = response.topics.into_iter().map(topic_result).collect();
    CreatePartitionsResponse { results, throttle_time_ms }
}

/// Whether `image` has the topic with fewer partitions than requested. The offsets and transaction topics
/// never count, because the controller refuses to grow them.
fn may_grow(topic: &PartitionsTopic, image: &Image) -> bool {
    let count = usize::try_from(topic.count).unwrap_or(0);
    ![OFFSETS_TOPIC, TRANSACTION_TOPIC].contains(&topic.name.as_str())
        && image.topic_by_name(&topic.name).is_some_and(|known| known.partitions.len() < count)
}

fn to_new_partitions(topic: PartitionsTopic) -> NewPartitions {
    let assigned = topic.assignments.is_some();
    let replicas = topic.assignments.into_iter().flatten().map(|it| Replicas { brokers: it.broker_ids });
    NewPartitions { topic: topic.name, count: topic.count, assignments: replicas.collect(), assigned }
}

fn result(name: String, (code, error_message): ApiError) -> TopicResult {
    let error_message = if code == ErrorCode::None { None } else { error_message };
    TopicResult { name, error_code: code.code(), error_message }
}
