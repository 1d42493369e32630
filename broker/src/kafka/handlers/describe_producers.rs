//! DescribeProducers: lists the producers of a partition and their open transactions (KIP-664). Any replica
//! responds.

use std::collections::BTreeSet;

use minikafka_model::{ErrorCode, TopicPartition};
use minikafka_wire::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResult, ProducerState, TopicResult,
};

use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::partition::Partitions;

/// The error message for an unknown topic. As in Kafka, an unknown partition of a known topic gets none.
const UNKNOWN_TOPIC: &str = "This server does not host this topic-partition.";

pub(crate) fn handle(
    request: DescribeProducersRequest,
    view: &ClusterView<'_>,
    partitions: &Partitions,
) -> DescribeProducersResponse {
    let mut response = DescribeProducersResponse::default();
    let mut seen = BTreeSet::new();
    for topic in request.topics {
        let key = TopicKey::Name(topic.name.as_str().into());
        let mut results = Vec::new();
        for partition_index in topic.partition_indexes {
            let result = PartitionResult { partition_index, ..PartitionResult::default() };
            let at = view.partition(&key, partition_index);
            // A repeated partition is described once. Otherwise a small request could cause a huge response.
            if at.is_ok_and(|at| !seen.insert(at)) {
                continue;
            }
            results.push(match at.and_then(|at| producers(at, partitions)) {
                Ok(active_producers) => PartitionResult { active_producers, ..result },
                Err(code) => {
                    let error_message = view.topic(&key).is_err().then(|| UNKNOWN_TOPIC.to_owned());
                    PartitionResult { error_code: code.code(), error_message, ..result }
                }
            });
        }
        response.topics.push(TopicResult { name: topic.name, partitions: results });
    }
    response
}

/// Lists the producers that the local replica knows. Kafka's protocol has -1 for each value that is absent.
fn producers(at: TopicPartition, partitions: &Partitions) -> Result<Vec<ProducerState>, ErrorCode> {
    let hosted = partitions.get(at).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let replica = &hosted.lock().replica;
    let entries = replica.log().ok_or(ErrorCode::KafkaStorageError)?.producers().entries();
    let states = entries.iter().map(|(id, entry)| ProducerState {
        producer_id: id.0,
        producer_epoch: entry.epoch.0.into(),
        last_sequence: entry.last_sequence().map_or(-1, |sequence| sequence.0),
        last_timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch.unwrap_or(-1),
        current_txn_start_offset: entry.transaction_start.map_or(-1, |offset| offset.0),
    });
    Ok(states.collect())
}
