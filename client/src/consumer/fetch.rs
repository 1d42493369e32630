//! One Fetch on the wire: builds the request, sends it, and indexes the response by partition.
//!
//! `fetcher.rs` spawns a task for each fetch, and `response.rs` applies the result. Nothing here touches the
//! positions. The consumer uses no fetch session, so every request names all of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::{BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, Uuid};
use minikafka_wire::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionResponse};

use super::decode::{Aborted, PartitionKey};
use super::fetch_size;
use crate::config::ClientConfig;
use crate::connection::OwnLane;
use crate::error::{BrokerError, Error};
use crate::metadata::{Broker, LeaderHint, broker_from_wire, node};
use crate::shared::Shared;

/// First version of Fetch that names topics by id.
const FIRST_WITH_IDS: i16 = 13;

/// The state of a partition when its fetch was sent.
#[derive(Debug, Clone)]
pub(super) struct FetchTarget {
    pub(super) key: PartitionKey,
    /// The position's generation. The response is ignored if a seek or an assignment has changed it.
    pub(super) generation: u64,
    /// The request's id. The response is ignored if the partition has sent another.
    pub(super) request: u64,
    pub(super) offset: Offset,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    pub(super) topic_id: Option<TopicId>,
    /// Whether the fetch went to the preferred read replica instead of the leader.
    pub(super) is_to_follower: bool,
    /// The number of the last response that gave this partition its full share of records. The partition with
    /// the lowest number goes first in the request, so that none starves.
    pub(super) last_served: u64,
}

/// A fetch response, indexed by partition.
#[derive(Debug)]
pub(super) struct FetchResult {
    /// An error of the entire request.
    pub(super) error: Option<BrokerError>,
    pub(super) partitions: BTreeMap<PartitionKey, PartitionData>,
    pub(super) hints: Vec<LeaderHint>,
}

/// One partition of a fetch response.
#[derive(Debug)]
pub(super) struct PartitionData {
    pub(super) error: Option<BrokerError>,
    pub(super) high_watermark: Option<Offset>,
    pub(super) last_stable: Option<Offset>,
    pub(super) log_start: Option<Offset>,
    pub(super) aborted: Vec<Aborted>,
    pub(super) preferred_read_replica: Option<BrokerId>,
    pub(super) records: Bytes,
    /// Whether the partition had less space than `max.partition.fetch.bytes`, because the partitions before
    /// it had nearly filled the response.
    pub(super) is_leftover: bool,
    /// Whether no partition before it has records. The broker then returns its first batch whole (KIP-74).
    pub(super) is_first: bool,
}

/// Sends one Fetch for `targets`, in their order, over the consumer's own connection to `broker`.
pub(super) async fn fetch(
    shared: &Shared,
    broker: BrokerId,
    lane: &OwnLane,
    targets: &[FetchTarget],
    max_wait: Duration,
) -> Result<FetchResult, Error> {
    let config = &shared.config;
    let connection = shared.broker(broker, lane.lane()).await?;
    let has_all_ids = targets.iter().all(|target| target.topic_id.is_some());
    let max_version = if has_all_ids { i16::MAX } else { FIRST_WITH_IDS - 1 };
    let version = connection.version_of::<FetchRequest>(max_version)?;

    let max_bytes = fetch_size::max_bytes(config, connection.round_trip());
    let request = build_request(config, targets, max_wait, max_bytes);
    let response = connection.exchange(version, &request, config.request_timeout + max_wait).await?;

    let mut result = FetchResult::from_wire(response, targets);
    result.mark_leftovers(targets, max_bytes.saturating_sub(config.max_partition_fetch_bytes));
    Ok(result)
}

fn build_request(
    config: &ClientConfig,
    targets: &[FetchTarget],
    max_wait: Duration,
    max_bytes: usize,
) -> FetchRequest {
    let partition = |target: &FetchTarget| FetchPartition {
        partition: target.key.1.0,
        // With -1, the broker does not check the epoch.
        current_leader_epoch: target.leader_epoch.map_or(-1, |epoch| epoch.0),
        fetch_offset: target.offset.0,
        partition_max_bytes: saturating_i32(config.max_partition_fetch_bytes),
        ..FetchPartition::default()
    };

    // To keep the order, a topic can appear more than once, as in the Java client's requests.
    let topics = targets.chunk_by(|a, b| a.key.0 == b.key.0).map(|same_topic| FetchTopic {
        topic: same_topic[0].key.0.to_string(),
        topic_id: same_topic[0].topic_id.map_or(Uuid::ZERO, |TopicId(id)| id),
        partitions: same_topic.iter().map(partition).collect(),
    });

    FetchRequest {
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: saturating_i32(config.fetch_min_bytes),
        max_bytes: saturating_i32(max_bytes),
        isolation_level: config.isolation_level.code(),
        topics: topics.collect(),
        rack_id: config.client_rack.clone(),
        ..FetchRequest::default()
    }
}

impl FetchResult {
    fn from_wire(response: FetchResponse, targets: &[FetchTarget]) -> FetchResult {
        let brokers: Vec<_> = response
            .node_endpoints
            .iter()
            .filter_map(|node| broker_from_wire(node.node_id, &node.host, node.port, node.rack.as_deref()))
            .collect();
        // From version 13, a response has only the ids of its topics.
        let names: BTreeMap<TopicId, &Arc<str>> =
            targets.iter().filter_map(|target| Some((target.topic_id?, &target.key.0))).collect();

        let mut partitions = BTreeMap::new();
        let mut hints = Vec::new();
        for topic in response.responses {
            let by_id = names.get(&TopicId(topic.topic_id)).copied().cloned();
            let name = by_id.unwrap_or_else(|| topic.topic.as_str().into());
            for partition in topic.partitions {
                hints.extend(leader_hint(&name, &partition, &brokers));
                let key = (name.clone(), PartitionIndex(partition.partition_index));
                partitions.insert(key, PartitionData::from_wire(partition));
            }
        }

        FetchResult { error: BrokerError::from_wire(response.error_code, None), partitions, hints }
    }

    /// Sets `is_first`, and `is_leftover` for each partition after more than `nearly_full` bytes of records.
    ///
    /// A broker fills a response in request order, and a partition that was served moves to the end of the
    /// next request. A marked partition does not count as served. Otherwise it could stay at the end of every
    /// request, and only ever get a few small batches.
    fn mark_leftovers(&mut self, targets: &[FetchTarget], nearly_full: usize) {
        let mut bytes_before = 0;
        for target in targets {
            if let Some(data) = self.partitions.get_mut(&target.key) {
                data.is_first = bytes_before == 0;
                data.is_leftover = bytes_before > nearly_full;
                bytes_before += data.records.len();
            }
        }
    }
}

impl PartitionData {
    fn from_wire(response: PartitionResponse) -> PartitionData {
        let aborted = response.aborted_transactions.unwrap_or_default();
        let aborted = aborted.into_iter().map(|transaction| Aborted {
            producer: ProducerId(transaction.producer_id),
            first: Offset(transaction.first_offset),
        });

        PartitionData {
            error: BrokerError::from_wire(response.error_code, None),
            high_watermark: known_offset(response.high_watermark),
            last_stable: known_offset(response.last_stable_offset),
            log_start: known_offset(response.log_start_offset),
            aborted: aborted.collect(),
            preferred_read_replica: node(response.preferred_read_replica),
            records: response.records.into_bytes(),
            is_leftover: false,
            is_first: false,
        }
    }
}

/// The current leader, if the response names it. The retry then need not wait for new metadata (KIP-951).
fn leader_hint(topic: &str, partition: &PartitionResponse, brokers: &[Broker]) -> Option<LeaderHint> {
    let current = &partition.current_leader;
    let leader = node(current.leader_id)?;
    if current.leader_epoch < 0 {
        return None;
    }

    Some(LeaderHint {
        topic: topic.to_owned(),
        partition: PartitionIndex(partition.partition_index),
        leader,
        epoch: LeaderEpoch(current.leader_epoch),
        broker: brokers.iter().find(|broker| broker.id == leader).cloned(),
    })
}

fn known_offset(number: i64) -> Option<Offset> {
    (number >= 0).then_some(Offset(number))
}

fn saturating_i32(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}
