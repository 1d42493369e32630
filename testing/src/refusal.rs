//! Builds error responses for scripted failures.

use minikafka_model::ErrorCode;
use minikafka_wire::{
    ApiKey, Frame, RequestFrame, Response, WireError, consumer_group_heartbeat, create_topics, delete_topics,
    encode_response, end_txn, fetch, heartbeat, init_producer_id, join_group, list_offsets, metadata,
    offset_commit, offset_for_leader_epoch, produce, sync_group,
};

/// Whether [`refuse`] supports this API.
pub(crate) fn can_be_refused(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::Produce
            | ApiKey::Fetch
            | ApiKey::ListOffsets
            | ApiKey::Metadata
            | ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::InitProducerId
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::OffsetCommit
            | ApiKey::EndTxn
            | ApiKey::JoinGroup
            | ApiKey::SyncGroup
            | ApiKey::Heartbeat
            | ApiKey::ConsumerGroupHeartbeat
    )
}

/// Builds a response that fails every item of the request. Returns `None` for an unsupported API.
pub(crate) fn refuse(request: &RequestFrame, error: ErrorCode) -> Result<Option<Frame>, WireError> {
    let code = error.code();
    let frame = match request.key {
        ApiKey::Produce => answer(request, &produced(&request.decode()?, code)),
        ApiKey::Fetch => answer(request, &fetched(&request.decode()?, request.version, code)),
        ApiKey::ListOffsets => answer(request, &listed(&request.decode()?, code)),
        ApiKey::Metadata => answer(request, &described(&request.decode()?, code)),
        ApiKey::CreateTopics => answer(request, &created(&request.decode()?, code)),
        ApiKey::DeleteTopics => answer(request, &deleted(&request.decode()?, code)),
        ApiKey::OffsetForLeaderEpoch => answer(request, &epochs(&request.decode()?, code)),
        ApiKey::InitProducerId => {
            let response =
                init_producer_id::InitProducerIdResponse { error_code: code, ..Default::default() };
            answer(request, &response)
        }
        ApiKey::OffsetCommit => answer(request, &committed(request.decode()?, code)),
        ApiKey::EndTxn => {
            answer(request, &end_txn::EndTxnResponse { error_code: code, ..Default::default() })
        }
        ApiKey::JoinGroup => {
            answer(request, &join_group::JoinGroupResponse { error_code: code, ..Default::default() })
        }
        ApiKey::SyncGroup => {
            answer(request, &sync_group::SyncGroupResponse { error_code: code, ..Default::default() })
        }
        ApiKey::Heartbeat => {
            answer(request, &heartbeat::HeartbeatResponse { error_code: code, ..Default::default() })
        }
        ApiKey::ConsumerGroupHeartbeat => answer(
            request,
            &consumer_group_heartbeat::ConsumerGroupHeartbeatResponse {
                error_code: code,
                ..Default::default()
            },
        ),
        _ => return Ok(None),
    };
    frame.map(Some)
}

fn answer<R: Response>(request: &RequestFrame, response: &R) -> Result<Frame, WireError> {
    encode_response(request.correlation_id, request.version, response)
}

fn committed(
    request: offset_commit::OffsetCommitRequest,
    error_code: i16,
) -> offset_commit::OffsetCommitResponse {
    let partition = |it: offset_commit::CommitPartition| offset_commit::PartitionResult {
        partition_index: it.partition_index,
        error_code,
    };
    let topic = |it: offset_commit::CommitTopic| offset_commit::TopicResult {
        name: it.name,
        topic_id: it.topic_id,
        partitions: it.partitions.into_iter().map(partition).collect(),
    };
    offset_commit::OffsetCommitResponse {
        topics: request.topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

fn produced(request: &produce::ProduceRequest, code: i16) -> produce::ProduceResponse {
    let partition = |data: &produce::PartitionData| produce::PartitionResponse {
        index: data.index,
        error_code: code,
        base_offset: -1,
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

fn fetched(request: &fetch::FetchRequest, version: i16, code: i16) -> fetch::FetchResponse {
    // Version 7 adds a top-level error code. It is needed because a session fetch may list no partitions.
    if version >= 7 {
        return fetch::FetchResponse { error_code: code, ..Default::default() };
    }
    let partition = |asked: &fetch::FetchPartition| fetch::PartitionResponse {
        partition_index: asked.partition,
        error_code: code,
        high_watermark: -1,
        ..Default::default()
    };
    let topic = |topic: &fetch::FetchTopic| fetch::TopicResponse {
        topic: topic.topic.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    fetch::FetchResponse { responses: request.topics.iter().map(topic).collect(), ..Default::default() }
}

fn listed(request: &list_offsets::ListOffsetsRequest, code: i16) -> list_offsets::ListOffsetsResponse {
    let partition = |asked: &list_offsets::ListOffsetsPartition| list_offsets::PartitionResponse {
        partition_index: asked.partition_index,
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

fn described(request: &metadata::MetadataRequest, code: i16) -> metadata::MetadataResponse {
    let topic = |topic: &metadata::RequestTopic| metadata::MetadataTopic {
        error_code: code,
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        ..Default::default()
    };
    let topics = request.topics.iter().flatten().map(topic).collect();
    metadata::MetadataResponse { topics, error_code: code, ..Default::default() }
}

fn created(request: &create_topics::CreateTopicsRequest, code: i16) -> create_topics::CreateTopicsResponse {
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

fn deleted(request: &delete_topics::DeleteTopicsRequest, code: i16) -> delete_topics::DeleteTopicsResponse {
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

fn epochs(
    request: &offset_for_leader_epoch::OffsetForLeaderEpochRequest,
    code: i16,
) -> offset_for_leader_epoch::OffsetForLeaderEpochResponse {
    let partition =
        |asked: &offset_for_leader_epoch::EpochPartition| offset_for_leader_epoch::EpochEndOffset {
            error_code: code,
            partition: asked.partition,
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
        let asked = produce::ProduceRequest { acks: -1, topic_data: vec![topic], ..Default::default() };
        let bytes = encode_request(7, None, 9, &asked).expect("fits").to_bytes().slice(4..);
        let frame = RequestFrame::parse(bytes).expect("served");
        let refused =
            refuse(&frame, ErrorCode::NotEnoughReplicas).expect("fits").expect("known").to_bytes().slice(4..);
        let answer = decode_response::<produce::ProduceRequest>(&refused, 7, 9).expect("an answer");
        let codes: Vec<(i32, i16)> =
            answer.responses[0].partition_responses.iter().map(|one| (one.index, one.error_code)).collect();
        assert_eq!(codes, [(0, 19), (3, 19)]);
    }

    #[test]
    fn most_client_apis_can_be_refused() {
        let known: Vec<ApiKey> = APIS.iter().map(|api| api.key).filter(|key| can_be_refused(*key)).collect();
        assert_eq!(known.len(), 14, "{known:?}");
    }
}
