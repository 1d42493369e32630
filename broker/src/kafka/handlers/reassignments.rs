//! AlterPartitionReassignments and ListPartitionReassignments: forwarded to the active controller (KIP-455).

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::{
    ListReassignments, OngoingReassignment, PartitionName, ReassignPartitions, Reassignment, Replicas,
};
use minikafka_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, PartitionResponse,
    ReassignableTopic, TopicResponse,
};
use minikafka_wire::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartition, OngoingTopic,
};

use super::outcome::{ApiError, api_error, of_items};
use crate::controller_link::Forwarder;

/// Starts or cancels each reassignment independently.
pub(crate) async fn alter(
    request: AlterPartitionReassignmentsRequest,
    forwarder: Forwarder,
) -> AlterPartitionReassignmentsResponse {
    let topics = request.topics;
    let may_change_factor = request.allow_replication_factor_change;
    let partitions: Vec<Reassignment> = topics.iter().flat_map(reassignments).collect();
    let count = partitions.len();
    let command = ReassignPartitions { partitions, allow_replication_factor_change: may_change_factor };

    let result = forwarder.forward(command, request.timeout_ms).await;
    let (code, message) = result.as_ref().err().map_or((ErrorCode::None, None), api_error);

    // For a request without topics, Kafka returns the schema's default values.
    let error_message = if topics.is_empty() { message.or(Some(String::new())) } else { message };
    let mut outcomes = of_items(count, result).into_iter();
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: may_change_factor || topics.is_empty(),
        error_code: code.code(),
        error_message,
        responses: topics.into_iter().map(|topic| response(topic, &mut outcomes)).collect(),
        ..AlterPartitionReassignmentsResponse::default()
    }
}

/// Converts a topic's entries for the controller. An entry without replicas cancels a reassignment.
fn reassignments(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    topic.partitions.iter().map(|partition| Reassignment {
        at: Some(PartitionName { topic: topic.name.clone(), partition: partition.partition_index }),
        replicas: partition.replicas.clone().map(|brokers| Replicas { brokers }),
    })
}

/// Builds a topic's response from the next `outcomes`, one for each of its partitions.
fn response(topic: ReassignableTopic, outcomes: &mut impl Iterator<Item = ApiError>) -> TopicResponse {
    let results =
        topic.partitions.iter().zip(outcomes).map(|(partition, (code, error_message))| PartitionResponse {
            partition_index: partition.partition_index,
            error_code: code.code(),
            error_message,
        });
    TopicResponse { name: topic.name, partitions: results.collect() }
}

/// Lists ongoing reassignments. As in Kafka, the request's timeout is ignored.
pub(crate) async fn list(
    request: ListPartitionReassignmentsRequest,
    forwarder: Forwarder,
) -> ListPartitionReassignmentsResponse {
    let all = request.topics.is_none();
    let named = request.topics.into_iter().flatten().flat_map(|topic| {
        let name = topic.name;
        let indexes = topic.partition_indexes.into_iter();
        indexes.map(move |partition| PartitionName { topic: name.clone(), partition })
    });
    match forwarder.forward_with_max_timeout(ListReassignments { partitions: named.collect(), all }).await {
        Ok(result) => ListPartitionReassignmentsResponse {
            topics: by_topic(result.partitions),
            ..ListPartitionReassignmentsResponse::default()
        },
        Err(error) => {
            let (code, error_message) = api_error(&error);
            ListPartitionReassignmentsResponse {
                error_code: code.code(),
                error_message,
                ..ListPartitionReassignmentsResponse::default()
            }
        }
    }
}

/// Groups partitions by topic. The controller returns them ordered by topic.
fn by_topic(partitions: Vec<OngoingReassignment>) -> Vec<OngoingTopic> {
    let mut topics: Vec<OngoingTopic> = Vec::new();
    for ongoing in partitions {
        let partition = OngoingPartition {
            partition_index: ongoing.partition,
            replicas: ongoing.replicas,
            adding_replicas: ongoing.adding,
            removing_replicas: ongoing.removing,
        };
        match topics.last_mut().filter(|topic| topic.name == ongoing.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(OngoingTopic { name: ongoing.topic, partitions: vec![partition] }),
        }
    }
    topics
}
