//! CreatePartitions: forwarded to the active controller.

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::{CreatePartitions, NewPartitions, Replicas};
use minikafka_wire::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, PartitionsTopic, TopicResult,
};

use super::outcome::{ApiError, api_error, of_item};
use crate::controller_link::Forwarder;

/// The controller does all validation.
pub(crate) async fn handle(
    request: CreatePartitionsRequest,
    forwarder: Forwarder,
) -> CreatePartitionsResponse {
    let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let command = CreatePartitions {
        topics: request.topics.into_iter().map(to_grow).collect(),
        validate_only: request.validate_only,
    };
    let results = match forwarder.forward(command, request.timeout_ms).await {
        Ok(response) => response.topics.into_iter().map(|it| result(it.topic, of_item(it.outcome))).collect(),
        Err(error) => names.into_iter().map(|name| result(name, api_error(&error))).collect(),
    };
    CreatePartitionsResponse { results, ..CreatePartitionsResponse::default() }
}

fn to_grow(topic: PartitionsTopic) -> NewPartitions {
    let assigned = topic.assignments.is_some();
    let replicas = topic.assignments.into_iter().flatten().map(|it| Replicas { brokers: it.broker_ids });
    NewPartitions { topic: topic.name, count: topic.count, assignments: replicas.collect(), assigned }
}

fn result(name: String, (code, error_message): ApiError) -> TopicResult {
    // A successful result has no message.
    let error_message = error_message.filter(|_| code != ErrorCode::None);
    TopicResult { name, error_code: code.code(), error_message }
}
