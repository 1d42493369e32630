//! OffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::BTreeSet;
use std::mem::take;

use futures::FutureExt;
use futures::future::join_all;
use minikafka_group::{Body, Caller};
use minikafka_model::{ErrorCode, PartitionIndex};
use minikafka_wire::offset_commit::{
    self, CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse,
};
use minikafka_wire::offset_delete::{self, OffsetDeleteRequest, OffsetDeleteResponse};
use minikafka_wire::offset_fetch::{
    FetchedGroup, FetchedGroupPartition, FetchedGroupTopic, FetchedPartition, FetchedTopic,
    OffsetFetchRequest, OffsetFetchResponse, RequestGroup, RequestGroupTopic, RequestTopic,
};

use crate::coordinator::GroupCoordinator;
use crate::kafka::cluster_view::{ClusterView, topic_key};

/// The first version of OffsetCommit that names topics by id.
const COMMIT_BY_ID: i16 = 10;

/// The first version of OffsetFetch with a top-level error.
const FETCH_WITH_ERROR: i16 = 2;
/// The first version of OffsetFetch with several groups.
const BATCHED_FETCH: i16 = 8;

const NO_ERROR: i16 = ErrorCode::None.code();
/// The committed offset of a partition that has failed.
const NO_OFFSET: i64 = -1;

/// OffsetCommit: commits the offsets of the partitions that exist, and fails the others.
pub(crate) fn commit(
    mut request: OffsetCommitRequest,
    caller: Caller,
    view: &ClusterView<'_>,
    groups: &GroupCoordinator,
) -> impl Future<Output = OffsetCommitResponse> + use<> {
    let mut topics: Vec<_> =
        request.topics.iter_mut().map(|topic| resolve(topic, caller.version >= COMMIT_BY_ID, view)).collect();
    groups.submit::<Vec<ErrorCode>>(take(&mut request.group_id), caller, Body::Commit(request)).map(
        |result| {
            set_codes(&mut topics, &result);
            OffsetCommitResponse { topics, ..Default::default() }
        },
    )
}

/// Sets the error code of each partition that [`resolve`] kept, from the coordinator's result.
pub(super) fn set_codes(
    topics: &mut [offset_commit::TopicResult],
    result: &Result<Vec<ErrorCode>, ErrorCode>,
) {
    let known =
        topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|it| it.error_code == NO_ERROR);
    for (index, partition) in known.enumerate() {
        partition.error_code = result.as_ref().map_or_else(|code| *code, |codes| codes[index]).code();
    }
}

/// Fills in the topic's name and id, and removes its unknown partitions from the request. Returns a result
/// for every requested partition: an error if it was removed, and NONE if it was kept.
pub(super) fn resolve(
    topic: &mut CommitTopic,
    by_id: bool,
    view: &ClusterView<'_>,
) -> offset_commit::TopicResult {
    let known = view.topic(&topic_key(by_id, &topic.name, topic.topic_id));
    let mut result = offset_commit::TopicResult {
        name: take(&mut topic.name),
        topic_id: topic.topic_id,
        partitions: Vec::new(),
    };
    if let Ok(known) = known {
        topic.name = known.name.to_string();
        topic.topic_id = known.id.0;
    }

    topic.partitions.retain(|&CommitPartition { partition_index, .. }| {
        let code = match known {
            Ok(known) if known.partitions.contains_key(&PartitionIndex(partition_index)) => ErrorCode::None,
            Ok(_) => ErrorCode::UnknownTopicOrPartition,
            Err(code) => code,
        };
        result.partitions.push(offset_commit::PartitionResult { partition_index, error_code: code.code() });
        code == ErrorCode::None
    });
    result
}

/// OffsetFetch: returns the committed offsets of each group. An older request, which names a single group, is
/// served as a batch of one.
pub(crate) fn fetch(
    request: OffsetFetchRequest,
    caller: &Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = OffsetFetchResponse> + use<> {
    let OffsetFetchRequest { group_id, topics, groups: mut wanted, require_stable } = request;
    let version = caller.version;
    if version < BATCHED_FETCH {
        let topic = |topic: RequestTopic| RequestGroupTopic {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        };
        let topics = topics.clone().map(|topics| topics.into_iter().map(topic).collect());
        wanted.push(RequestGroup { group_id, topics, ..Default::default() });
    }
    let mut seen = BTreeSet::new();
    wanted.retain(|group| seen.insert(group.group_id.clone()));

    let fetches = wanted.into_iter().map(|group| fetch_group(group, require_stable, caller, groups));
    join_all(fetches).map(move |mut groups| {
        if version < BATCHED_FETCH
            && let Some(group) = groups.pop()
        {
            single_group_response(group, topics, version)
        } else {
            OffsetFetchResponse { groups, ..Default::default() }
        }
    })
}

/// Submits the fetch immediately, and returns a future of its result.
fn fetch_group(
    mut request: RequestGroup,
    require_stable: bool,
    caller: &Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = FetchedGroup> + use<> {
    let group_id = take(&mut request.group_id);
    groups.submit(group_id.clone(), caller.clone(), Body::Fetch { request, require_stable }).map(|result| {
        let (code, topics) = match result {
            Ok(topics) => (ErrorCode::None, topics),
            // Older Java consumers treat COORDINATOR_NOT_AVAILABLE as fatal in this response.
            Err(ErrorCode::CoordinatorNotAvailable) => (ErrorCode::NotCoordinator, Vec::new()),
            Err(code) => (code, Vec::new()),
        };
        FetchedGroup { group_id, topics, error_code: code.code() }
    })
}

/// Builds the response of a version with a single group. In a version without a top-level error, each
/// requested partition carries the group's error.
fn single_group_response(
    group: FetchedGroup,
    requested: Option<Vec<RequestTopic>>,
    version: i16,
) -> OffsetFetchResponse {
    let error_code = group.error_code;
    let topics = if error_code != NO_ERROR && version < FETCH_WITH_ERROR {
        requested.into_iter().flatten().map(|topic| failed_topic(topic, error_code)).collect()
    } else {
        group.topics.into_iter().map(single_group_topic).collect()
    };
    OffsetFetchResponse { topics, error_code, ..Default::default() }
}

fn single_group_topic(topic: FetchedGroupTopic) -> FetchedTopic {
    let partition = |partition: FetchedGroupPartition| FetchedPartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
    };
    FetchedTopic { name: topic.name, partitions: topic.partitions.into_iter().map(partition).collect() }
}

fn failed_topic(topic: RequestTopic, error_code: i16) -> FetchedTopic {
    let partition = |partition_index| FetchedPartition {
        partition_index,
        committed_offset: NO_OFFSET,
        metadata: Some(String::new()),
        error_code,
        ..Default::default()
    };
    FetchedTopic {
        name: topic.name,
        partitions: topic.partition_indexes.into_iter().map(partition).collect(),
    }
}

/// OffsetDelete: deletes committed offsets. The coordinator returns one code per partition, in request order.
pub(crate) fn delete(
    request: OffsetDeleteRequest,
    caller: Caller,
    groups: &GroupCoordinator,
) -> impl Future<Output = OffsetDeleteResponse> + use<> {
    let flatten = |topic: offset_delete::RequestTopic| {
        (topic.name, topic.partitions.iter().map(|it| it.partition_index).collect())
    };
    let topics: Vec<(String, Vec<i32>)> = request.topics.into_iter().map(flatten).collect();
    groups.submit::<Vec<ErrorCode>>(request.group_id, caller, Body::DeleteOffsets(topics.clone())).map(
        |result| {
            let mut codes = match result {
                Ok(codes) => codes.into_iter().map(ErrorCode::code),
                Err(code) => return OffsetDeleteResponse { error_code: code.code(), ..Default::default() },
            };
            let partition = |(partition_index, error_code)| offset_delete::PartitionResult {
                partition_index,
                error_code,
            };
            let topics = topics.into_iter().map(|(name, indexes)| offset_delete::TopicResult {
                name,
                partitions: indexes.into_iter().zip(&mut codes).map(partition).collect(),
            });
            OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
        },
    )
}
