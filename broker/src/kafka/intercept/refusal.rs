//! Builds the error response for a request that a fault injection rule fails as a whole.
//!
//! [`refuse`] picks the builder for the API. Each builder repeats the request's topics, partitions or keys,
//! and gives every one the error code. `partial.rs` uses some of them to fail only a part of a request.

use minikafka_model::ErrorCode;
use minikafka_wire::{
    ApiKey, Frame, RequestFrame, Response, WireError, add_offsets_to_txn, add_partitions_to_txn,
    consumer_group_heartbeat, create_topics, delete_topics, encode_response, end_txn, fetch,
    find_coordinator, heartbeat, init_producer_id, join_group, leave_group, list_offsets, metadata,
    offset_commit, offset_fetch, offset_for_leader_epoch, produce, share_acknowledge, share_fetch,
    share_group_heartbeat, sync_group, txn_offset_commit,
};

use super::subject::decode;

// What an error response has in place of an offset, or of a coordinator's id and port.
pub(super) const NO_OFFSET: i64 = -1;
const NO_NODE: i32 = -1;
const NO_PORT: i32 = -1;

/// Builds a response that fails every item of the request. Only a Metadata response uses `brokers`.
///
/// # Panics
/// If [`minikafka_request_rules::can_fail`] is false for the API. Such a rule is never installed.
pub(super) fn refuse(
    request: &RequestFrame,
    error: ErrorCode,
    brokers: Vec<metadata::MetadataBroker>,
) -> Result<Frame, WireError> {
    let code = error.code();
    // For the APIs whose response needs only a top-level error code.
    macro_rules! top_level {
        ($module:ident :: $response:ident) => {
            encode(request, &$module::$response { error_code: code, ..Default::default() })
        };
    }
    match request.key {
        ApiKey::Produce => encode(request, &produce_error(&decode(request)?, code)),
        ApiKey::Fetch => encode(request, &fetch_error(&decode(request)?, request.version, code)),
        ApiKey::ListOffsets => encode(request, &list_offsets_error(&decode(request)?, code)),
        ApiKey::Metadata => encode(request, &metadata_error(&decode(request)?, brokers, code)),
        ApiKey::CreateTopics => encode(request, &create_error(&decode(request)?, code)),
        ApiKey::DeleteTopics => encode(request, &delete_error(&decode(request)?, code)),
        ApiKey::OffsetForLeaderEpoch => encode(request, &leader_epoch_error(&decode(request)?, code)),
        ApiKey::OffsetCommit => encode(request, &offset_commit_error(&decode(request)?, code)),
        ApiKey::TxnOffsetCommit => encode(request, &txn_offset_commit_error(&decode(request)?, code)),
        ApiKey::OffsetFetch => encode(request, &offset_fetch_error(decode(request)?, request.version, code)),
        ApiKey::FindCoordinator => encode(request, &find_coordinator_error(decode(request)?, code)),
        ApiKey::AddPartitionsToTxn => encode(request, &add_partitions_to_txn_error(decode(request)?, code)),
        ApiKey::InitProducerId => top_level!(init_producer_id::InitProducerIdResponse),
        ApiKey::AddOffsetsToTxn => top_level!(add_offsets_to_txn::AddOffsetsToTxnResponse),
        ApiKey::EndTxn => top_level!(end_txn::EndTxnResponse),
        ApiKey::JoinGroup => top_level!(join_group::JoinGroupResponse),
        ApiKey::SyncGroup => top_level!(sync_group::SyncGroupResponse),
        ApiKey::Heartbeat => top_level!(heartbeat::HeartbeatResponse),
        ApiKey::LeaveGroup => top_level!(leave_group::LeaveGroupResponse),
        ApiKey::ConsumerGroupHeartbeat => {
            top_level!(consumer_group_heartbeat::ConsumerGroupHeartbeatResponse)
        }
        ApiKey::ShareGroupHeartbeat => top_level!(share_group_heartbeat::ShareGroupHeartbeatResponse),
        ApiKey::ShareFetch => top_level!(share_fetch::ShareFetchResponse),
        ApiKey::ShareAcknowledge => top_level!(share_acknowledge::ShareAcknowledgeResponse),
        other => panic!("a rule fails {other}, which has no error response"),
    }
}

fn encode<R: Response>(request: &RequestFrame, response: &R) -> Result<Frame, WireError> {
    encode_response(request.correlation_id, request.version, response)
}

pub(super) fn offset_commit_error(
    request: &offset_commit::OffsetCommitRequest,
    error_code: i16,
) -> offset_commit::OffsetCommitResponse {
    let partition = |partition: &offset_commit::CommitPartition| offset_commit::PartitionResult {
        partition_index: partition.partition_index,
        error_code,
    };
    let topic = |topic: &offset_commit::CommitTopic| offset_commit::TopicResult {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    offset_commit::OffsetCommitResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(super) fn txn_offset_commit_error(
    request: &txn_offset_commit::TxnOffsetCommitRequest,
    error_code: i16,
) -> txn_offset_commit::TxnOffsetCommitResponse {
    let partition = |partition: &txn_offset_commit::CommitPartition| txn_offset_commit::PartitionResult {
        partition_index: partition.partition_index,
        error_code,
    };
    let topic = |topic: &txn_offset_commit::CommitTopic| txn_offset_commit::TopicResult {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    txn_offset_commit::TxnOffsetCommitResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

fn offset_fetch_error(
    request: offset_fetch::OffsetFetchRequest,
    version: i16,
    error_code: i16,
) -> offset_fetch::OffsetFetchResponse {
    let partition = |partition_index| offset_fetch::FetchedPartition {
        partition_index,
        committed_offset: NO_OFFSET,
        error_code,
        ..Default::default()
    };
    let topic = |topic: offset_fetch::RequestTopic| offset_fetch::FetchedTopic {
        name: topic.name,
        partitions: topic.partition_indexes.into_iter().map(partition).collect(),
    };
    let group = |group: offset_fetch::RequestGroup| offset_fetch::FetchedGroup {
        group_id: group.group_id,
        topics: Vec::new(),
        error_code,
    };

    // Version 2 adds the top-level error code, which replaces the errors of the partitions.
    let failed_topics = if version < 2 { request.topics } else { None };
    offset_fetch::OffsetFetchResponse {
        topics: failed_topics.into_iter().flatten().map(topic).collect(),
        error_code,
        groups: request.groups.into_iter().map(group).collect(),
        ..Default::default()
    }
}

fn find_coordinator_error(
    request: find_coordinator::FindCoordinatorRequest,
    error_code: i16,
) -> find_coordinator::FindCoordinatorResponse {
    let coordinator = |key| find_coordinator::Coordinator {
        key,
        node_id: NO_NODE,
        port: NO_PORT,
        error_code,
        ..Default::default()
    };
    find_coordinator::FindCoordinatorResponse {
        error_code,
        node_id: NO_NODE,
        port: NO_PORT,
        coordinators: request.coordinator_keys.into_iter().map(coordinator).collect(),
        ..Default::default()
    }
}

fn add_partitions_to_txn_error(
    request: add_partitions_to_txn::AddPartitionsToTxnRequest,
    code: i16,
) -> add_partitions_to_txn::AddPartitionsToTxnResponse {
    let partition = |partition_index| add_partitions_to_txn::PartitionResult {
        partition_index,
        partition_error_code: code,
    };
    let topic = |topic: add_partitions_to_txn::RequestTopic| add_partitions_to_txn::TopicResult {
        name: topic.name,
        results_by_partition: topic.partitions.into_iter().map(partition).collect(),
    };
    add_partitions_to_txn::AddPartitionsToTxnResponse {
        error_code: code,
        results_by_topic_v3_and_below: request.v3_and_below_topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

pub(super) fn produce_error(request: &produce::ProduceRequest, code: i16) -> produce::ProduceResponse {
    let partition = |data: &produce::PartitionData| produce::PartitionResponse {
        index: data.index,
        error_code: code,
        base_offset: NO_OFFSET,
        ..Default::default()
    };
    let topic = |topic: &produce::TopicData| produce::TopicResponse {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partition_responses: topic.partition_data.iter().map(partition).collect(),
    };
    produce::ProduceResponse {
        responses: request.topic_data.iter().map(topic).collect(),
        ..Default::default()
    }
}

fn fetch_error(request: &fetch::FetchRequest, version: i16, code: i16) -> fetch::FetchResponse {
    // Version 7 adds a top-level error code. It is needed because a session fetch may list no partitions.
    if version >= 7 {
        return fetch::FetchResponse { error_code: code, ..Default::default() };
    }
    let partition = |requested: &fetch::FetchPartition| fetch::PartitionResponse {
        partition_index: requested.partition,
        error_code: code,
        high_watermark: NO_OFFSET,
        ..Default::default()
    };
    let topic = |topic: &fetch::FetchTopic| fetch::TopicResponse {
        topic: topic.topic.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    fetch::FetchResponse { responses: request.topics.iter().map(topic).collect(), ..Default::default() }
}

pub(super) fn list_offsets_error(
    request: &list_offsets::ListOffsetsRequest,
    code: i16,
) -> list_offsets::ListOffsetsResponse {
    let partition = |requested: &list_offsets::ListOffsetsPartition| list_offsets::PartitionResponse {
        partition_index: requested.partition_index,
        error_code: code,
        ..Default::default()
    };
    let topic = |topic: &list_offsets::ListOffsetsTopic| list_offsets::TopicResponse {
        name: topic.name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    list_offsets::ListOffsetsResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

fn metadata_error(
    request: &metadata::MetadataRequest,
    brokers: Vec<metadata::MetadataBroker>,
    code: i16,
) -> metadata::MetadataResponse {
    let topic = |topic: &metadata::RequestTopic| metadata::MetadataTopic {
        error_code: code,
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    let topics = request.topics.iter().flatten().map(topic).collect();
    metadata::MetadataResponse { brokers, topics, error_code: code, ..Default::default() }
}

fn create_error(
    request: &create_topics::CreateTopicsRequest,
    code: i16,
) -> create_topics::CreateTopicsResponse {
    let topic = |topic: &create_topics::CreatableTopic| create_topics::TopicResult {
        name: topic.name.clone(),
        error_code: code,
        ..Default::default()
    };
    create_topics::CreateTopicsResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

fn delete_error(
    request: &delete_topics::DeleteTopicsRequest,
    code: i16,
) -> delete_topics::DeleteTopicsResponse {
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Default::default()));
    let by_state = request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
    let result = |(name, topic_id)| delete_topics::TopicResult {
        name,
        topic_id,
        error_code: code,
        ..Default::default()
    };
    delete_topics::DeleteTopicsResponse {
        responses: by_name.chain(by_state).map(result).collect(),
        ..Default::default()
    }
}

fn leader_epoch_error(
    request: &offset_for_leader_epoch::OffsetForLeaderEpochRequest,
    code: i16,
) -> offset_for_leader_epoch::OffsetForLeaderEpochResponse {
    let partition =
        |requested: &offset_for_leader_epoch::EpochPartition| offset_for_leader_epoch::EpochEndOffset {
            error_code: code,
            partition: requested.partition,
            ..Default::default()
        };
    let topic = |topic: &offset_for_leader_epoch::EpochTopic| offset_for_leader_epoch::TopicResult {
        topic: topic.topic.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    };
    offset_for_leader_epoch::OffsetForLeaderEpochResponse {
        topics: request.topics.iter().map(topic).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use minikafka_wire::{APIS, decode_response, encode_request};

    use super::*;

    #[test]
    fn every_partition_gets_the_error() {
        let partition = |index| produce::PartitionData { index, records: None };
        let topic = produce::TopicData {
            name: "t".to_owned(),
            partition_data: vec![partition(0), partition(3)],
            ..Default::default()
        };
        let requested = produce::ProduceRequest { acks: -1, topic_data: vec![topic], ..Default::default() };
        let bytes = encode_request(7, None, 9, &requested).expect("fits").to_bytes().slice(4..);
        let frame = RequestFrame::parse(bytes).expect("served");
        let refused =
            refuse(&frame, ErrorCode::NotEnoughReplicas, Vec::new()).expect("fits").to_bytes().slice(4..);
        let response = decode_response::<produce::ProduceRequest>(&refused, 7, 9).expect("an answer");
        let codes: Vec<(i32, i16)> =
            response.responses[0].partition_responses.iter().map(|one| (one.index, one.error_code)).collect();
        assert_eq!(codes, [(0, 19), (3, 19)]);
    }

    #[test]
    fn every_api_that_a_rule_may_fail_has_a_response() {
        let failing: Vec<_> = APIS.iter().filter(|api| minikafka_request_rules::can_fail(api.key)).collect();
        assert_eq!(failing.len(), 23);
        for api in failing {
            // A header without a client id, then a body of zeros.
            let mut bytes = [api.key.code().to_be_bytes(), api.versions.min.to_be_bytes()].concat();
            bytes.extend([0, 0, 0, 7, 0xff, 0xff].into_iter().chain([0; 64]));
            let frame = RequestFrame::parse(bytes.into()).expect("served");
            assert!(refuse(&frame, ErrorCode::NotCoordinator, Vec::new()).is_ok(), "{}", api.key);
        }
    }
}
