//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::FutureExt;
use minikafka_group::share::ShareOffset;
use minikafka_group::{Body, Caller};
use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, Offset, PartitionIndex, TopicId, TopicPartition, Uuid};
use minikafka_wire::alter_share_group_offsets::{
    self as alter, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};
use minikafka_wire::delete_share_group_offsets::{
    self as delete, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};
use minikafka_wire::describe_share_group_offsets::{
    self as describe, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupResponse,
    RequestGroup, RequestTopic,
};

use crate::coordinator::{GroupCoordinator, SharePartitionManager};

/// The partitions of a group, each with its start offset if it has one.
type Offsets = Vec<(TopicPartition, Option<ShareOffset>)>;

const UNKNOWN_PARTITION: &str = "This server does not host this topic-partition.";
/// The start offset or lag of a partition that has none.
const UNKNOWN: i64 = -1;

/// The id of a topic, or the zero id if it does not exist.
fn topic_id(image: &Image, name: &str) -> Uuid {
    image.topic_id(name).map_or(Uuid::ZERO, |id| id.0)
}

/// Resolves a partition, if it exists.
fn find_partition(image: &Image, topic: &str, index: i32) -> Option<TopicPartition> {
    let at = TopicPartition { topic: image.topic_id(topic)?, partition: PartitionIndex(index) };
    image.partition(at).map(|_| at)
}

/// Kafka's message for an error of the entire group.
fn group_message(code: ErrorCode, id: &str, groups: &GroupCoordinator) -> Option<String> {
    match code {
        ErrorCode::NonEmptyGroup => Some("The group is not empty.".to_owned()),
        ErrorCode::GroupIdNotFound => {
            // Describing the group fails too, so reuse the message of that error.
            let (_, message) = groups.read(id, |it| it.describe_share(id)).ok()?.err()?;
            Some(message)
        }
        _ => None,
    }
}

/// Returns the start offset and the lag of each group in its partitions.
pub(crate) async fn describe(
    request: DescribeShareGroupOffsetsRequest,
    image: Arc<Image>,
    groups: Arc<GroupCoordinator>,
    shares: Arc<SharePartitionManager>,
) -> DescribeShareGroupOffsetsResponse {
    // Drop repeated groups, or a small request could copy a group's offsets until memory runs out.
    let mut seen = BTreeSet::new();
    let distinct = request.groups.into_iter().filter(|group| seen.insert(group.group_id.clone()));

    // Submit the reads of all groups before waiting for the first.
    let mut submitted = Vec::new();
    for group in distinct {
        let offsets = groups.submit::<Offsets>(group.group_id.clone(), Caller::broker(), Body::ShareOffsets);
        submitted.push((group, offsets));
    }
    let mut stored = Vec::new();
    for (group, offsets) in submitted {
        stored.push((group, offsets.await));
    }

    // The lag of a partition that has a start offset is measured to its high watermark.
    let with_start_offset =
        stored.iter().flat_map(|(_, offsets)| offsets.iter().flatten()).filter(|(_, it)| it.is_some());
    let high_watermarks =
        shares.high_watermarks(BTreeSet::from_iter(with_start_offset.map(|(at, _)| *at)).into_iter()).await;

    let describe = |(RequestGroup { group_id, topics }, offsets): (_, Result<_, ErrorCode>)| match offsets {
        Ok(offsets) => GroupResponse {
            group_id,
            topics: describe_group_topics(topics, offsets, &high_watermarks, &image),
            ..Default::default()
        },
        Err(code) => GroupResponse { group_id, error_code: code.code(), ..Default::default() },
    };
    DescribeShareGroupOffsetsResponse {
        groups: stored.into_iter().map(describe).collect(),
        ..Default::default()
    }
}

/// Describes the requested partitions of one group, or all of its partitions if `requested` is `None`.
fn describe_group_topics(
    requested: Option<Vec<RequestTopic>>,
    offsets: Offsets,
    high_watermarks: &BTreeMap<TopicPartition, Offset>,
    image: &Image,
) -> Vec<describe::TopicResponse> {
    let topics = requested.unwrap_or_else(|| stored_topics(&offsets, image));
    let offsets = BTreeMap::from_iter(offsets);

    let topic = |RequestTopic { topic_name, partitions }| {
        let partition = |partition_index| {
            let at = find_partition(image, &topic_name, partition_index);
            let offset = at.and_then(|at| *offsets.get(&at)?);
            let end = at.and_then(|at| high_watermarks.get(&at));
            // The lag is the number of offsets between the start offset and the high watermark, without those
            // that the group has already settled.
            describe::PartitionResponse {
                partition_index,
                start_offset: offset.map_or(UNKNOWN, |it| it.start_offset.0),
                leader_epoch: offset.map_or(0, |it| it.leader_epoch.0),
                lag: offset
                    .zip(end)
                    .map_or(UNKNOWN, |(it, end)| (end.since(it.start_offset) - it.settled).max(0)),
                ..Default::default()
            }
        };
        let partitions = partitions.into_iter().map(partition).collect();
        describe::TopicResponse { topic_id: topic_id(image, &topic_name), topic_name, partitions }
    };
    topics.into_iter().map(topic).collect()
}

/// Lists a group's partitions by topic, without the topics that no longer exist.
fn stored_topics(offsets: &Offsets, image: &Image) -> Vec<RequestTopic> {
    let by_topic = offsets.chunk_by(|(one, _), (other, _)| one.topic == other.topic);
    let topics = by_topic.filter_map(|entries| {
        let (first, _) = &entries[0];
        let topic_name = image.topic_name(first.topic)?.to_string();
        let partitions = entries.iter().map(|(at, _)| at.partition.0).collect();
        Some(RequestTopic { topic_name, partitions })
    });
    topics.collect()
}

/// Resets the start offsets of the valid partitions. If the group has an error, the response has only that
/// error, and no partitions.
pub(crate) fn alter(
    request: AlterShareGroupOffsetsRequest,
    image: &Image,
    groups: &Arc<GroupCoordinator>,
) -> impl Future<Output = AlterShareGroupOffsetsResponse> + use<> {
    let mut offsets = Vec::new();
    let mut responses = Vec::new();
    for alter::RequestTopic { topic_name, partitions } in request.topics {
        let partition = |alter::RequestPartition { partition_index, start_offset }| {
            let (code, message) = match find_partition(image, &topic_name, partition_index) {
                None => (ErrorCode::UnknownTopicOrPartition, Some(UNKNOWN_PARTITION)),
                Some(_) if start_offset < UNKNOWN => {
                    (ErrorCode::InvalidRequest, Some("StartOffset can't be less than -1."))
                }
                Some(at) => {
                    offsets.push((at, Offset(start_offset)));
                    (ErrorCode::None, None)
                }
            };
            alter::PartitionResponse {
                partition_index,
                error_code: code.code(),
                error_message: message.map(String::from),
            }
        };
        let partitions = partitions.into_iter().map(partition).collect();
        responses.push(alter::TopicResponse {
            topic_id: topic_id(image, &topic_name),
            topic_name,
            partitions,
        });
    }

    let id = request.group_id;
    let groups = Arc::clone(groups);
    groups.submit(id.clone(), Caller::broker(), Body::ResetShareOffsets(offsets)).map(move |result| {
        match result {
            Ok(()) => AlterShareGroupOffsetsResponse { responses, ..Default::default() },
            Err(code) => AlterShareGroupOffsetsResponse {
                error_code: code.code(),
                error_message: group_message(code, &id, &groups),
                ..Default::default()
            },
        }
    })
}

/// Deletes a group's offsets in the requested topics.
pub(crate) fn delete(
    request: DeleteShareGroupOffsetsRequest,
    image: &Image,
    groups: &Arc<GroupCoordinator>,
) -> impl Future<Output = DeleteShareGroupOffsetsResponse> + use<> {
    let topics: Vec<_> =
        request.topics.into_iter().map(|it| (image.topic_id(&it.topic_name), it.topic_name)).collect();

    let id = request.group_id;
    let groups = Arc::clone(groups);
    let body = Body::DeleteShareOffsets(topics.iter().filter_map(|(id, _)| *id).collect());
    groups.submit::<Vec<ErrorCode>>(id.clone(), Caller::broker(), body).map(move |result| {
        let mut codes = match result {
            Ok(codes) => codes.into_iter(),
            Err(code) => {
                let error_message = group_message(code, &id, &groups);
                return DeleteShareGroupOffsetsResponse {
                    error_code: code.code(),
                    error_message,
                    ..Default::default()
                };
            }
        };

        // The coordinator returns one code for each topic that exists.
        let topic = |(topic_id, topic_name): (Option<TopicId>, String)| match topic_id {
            None => not_deleted(topic_name, UNKNOWN_PARTITION),
            Some(TopicId(topic_id)) => match codes.next() {
                Some(ErrorCode::None) => delete::TopicResponse { topic_name, topic_id, ..Default::default() },
                _ => not_deleted(topic_name, "There is no offset information to delete."),
            },
        };
        DeleteShareGroupOffsetsResponse {
            responses: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    })
}

fn not_deleted(topic_name: String, message: &str) -> delete::TopicResponse {
    let error_code = ErrorCode::UnknownTopicOrPartition.code();
    let error_message = Some(message.to_owned());
    delete::TopicResponse { topic_name, topic_id: Uuid::ZERO, error_code, error_message }
}
