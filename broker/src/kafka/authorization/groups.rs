//! The permissions of requests about groups and committed offsets.

use std::collections::BTreeSet;

use minikafka_model::ErrorCode;
use minikafka_model::acl::Operation::{ClusterAction, Delete, Describe, Read};
use minikafka_model::acl::ResourceType;
use minikafka_wire::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, find_coordinator,
    heartbeat, join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
};

use super::access::Access;
use super::verdict::{Authorize, Verdict, message};
use crate::kafka::cluster_view::topic_key;

/// The first version of FindCoordinator with several keys.
const BATCHED_FIND: i16 = 4;
/// The first version of OffsetFetch with several groups.
const BATCHED_FETCH: i16 = 8;
/// The first version of OffsetFetch with a top-level error.
const FETCH_WITH_ERROR: i16 = 2;
/// The first version of OffsetCommit and OffsetFetch that names topics by id.
const BY_ID: i16 = 10;

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

// What a response has in place of the values that the client may not see.
const NO_NODE: i32 = -1;
const NO_PORT: i32 = -1;
const NO_OFFSET: i64 = -1;
const NO_LEADER_EPOCH: i32 = -1;

impl Authorize for find_coordinator::FindCoordinatorRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let check = |key: &String| match self.key_type {
            GROUP => access.group(Describe, key),
            TRANSACTION => access.transaction(Describe, key),
            _ => access.cluster(ClusterAction),
        };
        if access.version < BATCHED_FIND {
            return Verdict::require(check(&self.key), |response: &mut Self::Response, code| {
                response.error_code = code;
                response.error_message = message(code);
                response.node_id = NO_NODE;
                response.port = NO_PORT;
            });
        }
        Verdict::each(&mut self.coordinator_keys, check, |response: &mut Self::Response, key, error_code| {
            let failed = find_coordinator::Coordinator {
                key,
                error_code,
                node_id: NO_NODE,
                port: NO_PORT,
                ..Default::default()
            };
            response.coordinators.push(failed);
        })
    }
}

impl Authorize for join_group::JoinGroupRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::require(access.group(Read, &self.group_id), |response: &mut Self::Response, code| {
            response.error_code = code;
        })
    }
}

impl Authorize for sync_group::SyncGroupRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::require(access.group(Read, &self.group_id), |response: &mut Self::Response, code| {
            response.error_code = code;
        })
    }
}

impl Authorize for heartbeat::HeartbeatRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::require(access.group(Read, &self.group_id), |response: &mut Self::Response, code| {
            response.error_code = code;
        })
    }
}

impl Authorize for leave_group::LeaveGroupRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::require(access.group(Read, &self.group_id), |response: &mut Self::Response, code| {
            response.error_code = code;
        })
    }
}

/// The coordinator matches a regular expression only against topics that the subscriber may describe.
impl Authorize for consumer_group_heartbeat::ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let check = access
            .group(Read, &self.group_id)
            .and_then(|()| topics.try_for_each(|name| access.topic(Describe, name)));
        Verdict::require(check, |response: &mut Self::Response, code| response.error_code = code)
    }
}

impl Authorize for offset_commit::OffsetCommitRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use offset_commit::{CommitTopic, PartitionResult, TopicResult};
        let group = access.group(Read, &self.group_id);
        // Without topics, `Verdict::each` would deny nothing and the handler would run.
        if group.is_err() && self.topics.is_empty() {
            return Verdict::Deny(Default::default());
        }
        let check = |topic: &CommitTopic| {
            group?;
            access.topic_by_key(Read, &topic_key(access.version >= BY_ID, &topic.name, topic.topic_id))
        };
        Verdict::each(&mut self.topics, check, |response: &mut Self::Response, topic, error_code| {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            let partitions =
                indexes.map(|partition_index| PartitionResult { partition_index, error_code }).collect();
            response.topics.push(TopicResult { name: topic.name, topic_id: topic.topic_id, partitions });
        })
    }
}

/// A topic that the client may not describe gets an error if the request names it, and is omitted otherwise.
impl Authorize for offset_fetch::OffsetFetchRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use offset_fetch::FetchedGroup;
        if access.version < BATCHED_FETCH {
            return fetch_one_group(self, access);
        }

        let without_topics = self.groups.iter().filter(|group| group.topics.is_none());
        let wants_all: BTreeSet<String> = without_topics.map(|group| group.group_id.clone()).collect();
        Verdict::each(
            &mut self.groups,
            |group| access.group(Describe, &group.group_id),
            |response: &mut Self::Response, group, error_code| {
                response.groups.push(FetchedGroup {
                    group_id: group.group_id,
                    topics: Vec::new(),
                    error_code,
                });
            },
        )
        .filter(access, move |response: &mut Self::Response, access| {
            for group in &mut response.groups {
                hide_offsets(&mut group.topics, wants_all.contains(&group.group_id), access);
            }
        })
    }
}

/// Removes one group's offsets in the topics that the client may not describe. `wants_all` is whether the
/// request names no topics for the group.
fn hide_offsets(topics: &mut Vec<offset_fetch::FetchedGroupTopic>, wants_all: bool, access: &Access) {
    use offset_fetch::{FetchedGroupPartition, FetchedGroupTopic};
    let key = |it: &FetchedGroupTopic| topic_key(access.version >= BY_ID, &it.name, it.topic_id);
    if wants_all {
        topics.retain(|it| access.topic_name(&key(it)).is_ok_and(|name| access.can_see_topic(name)));
    }

    for topic in topics.iter_mut() {
        let Err(code) = access.topic_by_key(Describe, &key(topic)) else { continue };
        for partition in &mut topic.partitions {
            *partition = FetchedGroupPartition {
                partition_index: partition.partition_index,
                committed_offset: NO_OFFSET,
                committed_leader_epoch: NO_LEADER_EPOCH,
                metadata: Some(String::new()),
                error_code: code.code(),
            };
        }
    }

    // As in Kafka, the topics that failed come last.
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    let unknown = ErrorCode::UnknownTopicId.code();
    topics.sort_by_key(|topic| {
        topic.partitions.first().is_some_and(|it| [denied, unknown].contains(&it.error_code))
    });
}

/// Authorizes an OffsetFetch request of a version that has only one group.
fn fetch_one_group(
    request: &mut offset_fetch::OffsetFetchRequest,
    access: &Access,
) -> Verdict<offset_fetch::OffsetFetchResponse> {
    use offset_fetch::{FetchedPartition, FetchedTopic, OffsetFetchResponse, RequestTopic};
    let fail = |response: &mut OffsetFetchResponse, topic: RequestTopic, error_code| {
        let partitions = topic.partition_indexes.into_iter().map(|partition_index| FetchedPartition {
            partition_index,
            committed_offset: NO_OFFSET,
            committed_leader_epoch: NO_LEADER_EPOCH,
            metadata: Some(String::new()),
            error_code,
        });
        response.topics.push(FetchedTopic { name: topic.name, partitions: partitions.collect() });
    };
    match (access.group(Describe, &request.group_id), &mut request.topics) {
        (Ok(()), Some(topics)) => Verdict::each(topics, |topic| access.topic(Describe, &topic.name), fail),
        (Ok(()), None) => Verdict::Allow.filter(access, |response: &mut OffsetFetchResponse, access| {
            response.topics.retain(|topic| access.can_see_topic(&topic.name));
        }),
        (denied, topics) => Verdict::require(denied, |response: &mut OffsetFetchResponse, code| {
            response.error_code = code;
            if access.version < FETCH_WITH_ERROR {
                topics.take().into_iter().flatten().for_each(|topic| fail(response, topic, code));
            }
        }),
    }
}

impl Authorize for offset_delete::OffsetDeleteRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use offset_delete::{OffsetDeleteResponse, PartitionResult, TopicResult};
        if let Err(code) = access.group(Delete, &self.group_id) {
            return Verdict::Deny(OffsetDeleteResponse { error_code: code.code(), ..Default::default() });
        }
        Verdict::each(
            &mut self.topics,
            |topic| access.topic(Read, &topic.name),
            |response: &mut Self::Response, topic, error_code| {
                let indexes = topic.partitions.iter().map(|it| it.partition_index);
                let partitions =
                    indexes.map(|partition_index| PartitionResult { partition_index, error_code });
                response.topics.push(TopicResult { name: topic.name, partitions: partitions.collect() });
            },
        )
    }
}

impl Authorize for list_groups::ListGroupsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        if access.allows_cluster(Describe) {
            return Verdict::Allow;
        }
        Verdict::Allow.filter(access, |response: &mut Self::Response, access| {
            response.groups.retain(|group| access.allows(Describe, ResourceType::Group, &group.group_id));
        })
    }
}

impl Authorize for describe_groups::DescribeGroupsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use describe_groups::DescribedGroup;
        Verdict::each(
            &mut self.groups,
            |id| access.group(Describe, id),
            |response: &mut Self::Response, group_id, error_code| {
                response.groups.push(DescribedGroup { group_id, error_code, ..Default::default() });
            },
        )
        .filter(access, |response: &mut Self::Response, access| {
            for group in &mut response.groups {
                access.narrow(&mut group.authorized_operations, ResourceType::Group, &group.group_id);
            }
        })
    }
}

impl Authorize for consumer_group_describe::ConsumerGroupDescribeRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use consumer_group_describe::DescribedGroup;
        const HIDDEN: &str =
            "The group has described topic(s) that the client is not authorized to describe.";
        Verdict::each(
            &mut self.group_ids,
            |id| access.group(Describe, id),
            |response: &mut Self::Response, group_id, error_code| {
                response.groups.push(DescribedGroup { group_id, error_code, ..Default::default() });
            },
        )
        .filter(access, |response: &mut Self::Response, access| {
            for group in &mut response.groups {
                access.narrow(&mut group.authorized_operations, ResourceType::Group, &group.group_id);
                let assignments = group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
                let hidden = assignments
                    .flat_map(|it| &it.topic_partitions)
                    .any(|it| access.topic(Describe, &it.topic_name).is_err());
                if hidden {
                    *group = DescribedGroup {
                        group_id: std::mem::take(&mut group.group_id),
                        error_code: ErrorCode::TopicAuthorizationFailed.code(),
                        error_message: Some(HIDDEN.to_owned()),
                        ..Default::default()
                    };
                }
            }
        })
    }
}

impl Authorize for delete_groups::DeleteGroupsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::each(
            &mut self.groups_names,
            |id| access.group(Delete, id),
            |response: &mut Self::Response, group_id, error_code| {
                response.results.push(delete_groups::GroupResult {
                    group_id,
                    error_code,
                    error_message: None,
                });
            },
        )
    }
}
