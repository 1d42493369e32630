//! DescribeTopicPartitions: describes topics in pages, including eligible leader replicas (KIP-966).

use std::collections::BTreeSet;

use minikafka_metadata::{PartitionState, TopicImage};
use minikafka_model::topic::is_internal;
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex};
use minikafka_wire::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, PartitionResult, TopicResult,
};

use super::metadata::{NO_NODE, TOPIC_OPERATIONS};
use crate::kafka::authorization::Access;
use crate::kafka::cluster_view::{ClusterView, check_topic_name};

/// Returns one page of partitions, starting at the request's cursor. `page_limit`
/// (`max.request.partition.size.limit`) caps the page size that the client requests.
pub(crate) fn handle(
    request: &DescribeTopicPartitionsRequest,
    view: &ClusterView<'_>,
    access: Option<&Access>,
    page_limit: usize,
) -> DescribeTopicPartitionsResponse {
    // The topics are listed by name, beginning with the cursor's.
    let wants_all = request.topics.is_empty();
    let from = request.cursor.as_ref().map_or("", |cursor| &cursor.topic_name);
    let names: BTreeSet<&str> = if wants_all {
        view.image.topics_by_name().map(|topic| &*topic.name).filter(|name| *name >= from).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.as_str()).filter(|name| *name >= from).collect()
    };

    let is_invalid = |cursor: &Cursor| cursor.partition_index < 0 || (!wants_all && !names.contains(from));
    if request.cursor.as_ref().is_some_and(is_invalid) {
        return refused(request);
    }

    let wanted = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut page = Page { topics: Vec::new(), left: wanted.clamp(1, page_limit.max(1)), next: None };
    for name in names.into_iter().filter(|name| access.is_none_or(|access| access.can_see_topic(name))) {
        let first = match &request.cursor {
            Some(cursor) if cursor.topic_name == name => cursor.partition_index,
            _ => 0,
        };
        page.add(name, first, view);
        if page.next.is_some() {
            break;
        }
    }

    DescribeTopicPartitionsResponse {
        topics: page.topics,
        next_cursor: page.next,
        ..DescribeTopicPartitionsResponse::default()
    }
}

/// Builds the response to an invalid cursor.
fn refused(request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| TopicResult {
        error_code: ErrorCode::InvalidRequest.code(),
        name: Some(topic.name.clone()),
        ..TopicResult::default()
    });
    DescribeTopicPartitionsResponse { topics: topics.collect(), ..DescribeTopicPartitionsResponse::default() }
}

/// The response while it is being filled.
struct Page {
    topics: Vec<TopicResult>,
    /// How many more partitions fit.
    left: usize,
    /// Where the next page begins, once this one is full.
    next: Option<Cursor>,
}

impl Page {
    /// Adds a topic's partitions from number `first` on, as far as they fit. Sets `next` if some do not.
    fn add(&mut self, name: &str, first: i32, view: &ClusterView<'_>) {
        let cursor = |partition_index| Some(Cursor { topic_name: name.to_owned(), partition_index });
        if self.left == 0 {
            self.next = cursor(0);
            return;
        }
        let Some(topic) = view.image.topic_by_name(name) else {
            self.topics.push(unknown(name));
            return;
        };
        let mut rest = topic.partitions.range(PartitionIndex(first)..);
        let partitions: Vec<PartitionResult> =
            rest.by_ref().take(self.left).map(|(index, state)| partition(*index, state, view)).collect();
        self.left -= partitions.len();
        self.next = rest.next().and_then(|(index, _)| cursor(index.0));
        self.topics.push(described(topic, partitions));
    }
}

/// The result for a topic that does not exist.
fn unknown(name: &str) -> TopicResult {
    let code = match check_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    TopicResult {
        error_code: code.code(),
        name: Some(name.to_owned()),
        is_internal: is_internal(name),
        topic_authorized_operations: TOPIC_OPERATIONS,
        ..TopicResult::default()
    }
}

fn described(topic: &TopicImage, partitions: Vec<PartitionResult>) -> TopicResult {
    TopicResult {
        name: Some(topic.name.to_string()),
        topic_id: topic.id.0,
        is_internal: is_internal(&topic.name),
        partitions,
        topic_authorized_operations: TOPIC_OPERATIONS,
        ..TopicResult::default()
    }
}

fn partition(index: PartitionIndex, state: &PartitionState, view: &ClusterView<'_>) -> PartitionResult {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let leader = state.leader.filter(|id| !view.offline(*id));
    PartitionResult {
        partition_index: index.0,
        leader_id: leader.map_or(NO_NODE, |id| id.0),
        leader_epoch: state.leader_epoch.0,
        replica_nodes: ids(&state.replicas),
        isr_nodes: ids(&state.isr),
        eligible_leader_replicas: Some(ids(&state.elr)),
        last_known_elr: Some(state.last_known_elr.iter().map(|id| id.0).collect()),
        offline_replicas: state.replicas.iter().filter(|id| view.offline(**id)).map(|id| id.0).collect(),
        ..PartitionResult::default()
    }
}
