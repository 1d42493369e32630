//! ListOffsets: finds the earliest offset, the latest offset, or the first offset at or after a timestamp.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, LeaderEpoch, WallMs};
use minikafka_replication::{Isolation, ListOffsetsResult, OffsetSpec};
use minikafka_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, PartitionResponse, TopicResponse,
};

use super::fetch::{READ_COMMITTED, READ_UNCOMMITTED};
use crate::error_code::HasErrorCode;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::offload::Work;
use crate::replica_manager::ReplicaManager;

/// The first version whose clients know OFFSET_NOT_AVAILABLE.
const KNOWS_NOT_AVAILABLE: i16 = 5;

// The negative timestamps that stand for a special offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The leader epoch in a request or response if it is unknown.
const NO_EPOCH: i32 = -1;

/// The meaning of the request's timestamp field.
enum Query {
    Spec(OffsetSpec),
    /// A tiered storage query, which returns neither an offset nor an error.
    Tier,
    /// Fails the partition with UNSUPPORTED_VERSION.
    Unsupported,
}

/// Interprets a timestamp. A special value is valid only from the request version that introduced it.
fn query(timestamp: i64, version: i16) -> Query {
    match timestamp {
        LATEST => Query::Spec(OffsetSpec::Latest),
        EARLIEST => Query::Spec(OffsetSpec::Earliest),
        MAX_TIMESTAMP if version >= 7 => Query::Spec(OffsetSpec::MaxTimestamp),
        EARLIEST_LOCAL if version >= 8 => Query::Spec(OffsetSpec::Earliest),
        LATEST_TIERED if version >= 9 => Query::Tier,
        EARLIEST_PENDING_UPLOAD if version >= 11 => Query::Tier,
        time if time >= 0 => Query::Spec(OffsetSpec::AtOrAfter(WallMs(time))),
        _ => Query::Unsupported,
    }
}

/// The kind of caller, derived from the request's replica id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// -1: served by the leader, up to the high watermark or the last stable offset.
    Consumer(Isolation),
    /// -2: served by any replica, up to its log end offset.
    Debugger,
    /// Any other id: served by the leader, up to its log end offset.
    Replica,
}

impl Reader {
    fn of(request: &ListOffsetsRequest) -> Reader {
        match request.replica_id {
            -1 if request.isolation_level == READ_COMMITTED => Reader::Consumer(Isolation::ReadCommitted),
            -1 => Reader::Consumer(Isolation::ReadUncommitted),
            -2 => Reader::Debugger,
            _ => Reader::Replica,
        }
    }

    fn isolation(self) -> Isolation {
        match self {
            Reader::Consumer(isolation) => isolation,
            Reader::Debugger | Reader::Replica => Isolation::ReadUncommitted,
        }
    }
}

/// Looks up the offset of each partition. A partition that appears twice gets a single entry in the response,
/// with INVALID_REQUEST. An unknown isolation level fails every entry of the request, repeated or not.
pub(crate) async fn handle(
    request: ListOffsetsRequest,
    version: i16,
    client: Client,
    image: Arc<Image>,
    replicas: Arc<ReplicaManager>,
) -> ListOffsetsResponse {
    let view = ClusterView { image: &image, listener: &client.listener };
    // Keeps the connection on the blocking pool from the first search by time until the last partition.
    let mut offloaded = None;
    let reader = Reader::of(&request);
    let is_isolation_valid = matches!(request.isolation_level, READ_UNCOMMITTED | READ_COMMITTED);
    let mut occurrences = count_partitions(&request);

    let mut topics: Vec<TopicResponse> = Vec::new();
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    for topic in request.topics {
        let key = TopicKey::Name(topic.name.as_str().into());
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let found = if is_isolation_valid {
                // The first mention of a partition removes its count, so that later ones are skipped.
                match occurrences.remove(&(topic.name.clone(), wanted.partition_index)) {
                    None => continue,
                    Some(2..) => failed(ErrorCode::InvalidRequest),
                    Some(_) if searches_by_time(wanted, version) => {
                        // The search decompresses a batch.
                        let (guard, _permit) = client.offload.start(Work::Codec).await;
                        offloaded = Some(guard);
                        look_up(&key, wanted, version, reader, &view, &replicas)
                    }
                    Some(_) => look_up(&key, wanted, version, reader, &view, &replicas),
                }
            } else {
                failed(ErrorCode::UnknownServerError)
            };
            partitions.push(PartitionResponse { partition_index: wanted.partition_index, ..found });
        }

        // The partitions of a repeated topic join its first entry.
        if is_isolation_valid && partitions.is_empty() {
            continue;
        }
        match positions.get(&topic.name).and_then(|position| topics.get_mut(*position)) {
            Some(earlier) if is_isolation_valid => earlier.partitions.extend(partitions),
            _ => {
                positions.insert(topic.name.clone(), topics.len());
                topics.push(TopicResponse { name: topic.name, partitions });
            }
        }
    }

    drop(offloaded);
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

/// Counts how often the request names each partition.
fn count_partitions(request: &ListOffsetsRequest) -> BTreeMap<(String, i32), usize> {
    let mut counts = BTreeMap::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            *counts.entry((topic.name.clone(), wanted.partition_index)).or_default() += 1;
        }
    }
    counts
}

fn searches_by_time(wanted: &ListOffsetsPartition, version: i16) -> bool {
    let query = query(wanted.timestamp, version);
    matches!(query, Query::Spec(OffsetSpec::AtOrAfter(_) | OffsetSpec::MaxTimestamp))
}

fn failed(code: ErrorCode) -> PartitionResponse {
    PartitionResponse { error_code: code.code(), ..PartitionResponse::default() }
}

/// Looks up the offset of one partition in its local replica.
fn look_up(
    topic: &TopicKey,
    wanted: &ListOffsetsPartition,
    version: i16,
    reader: Reader,
    view: &ClusterView<'_>,
    replicas: &ReplicaManager,
) -> PartitionResponse {
    let query = query(wanted.timestamp, version);
    if matches!(query, Query::Unsupported) {
        return failed(ErrorCode::UnsupportedVersion);
    }
    let at = match view.partition(topic, wanted.partition_index) {
        Ok(at) => at,
        Err(code) => return failed(code),
    };
    let Some(hosted) = replicas.get(at) else { return failed(ErrorCode::NotLeaderOrFollower) };

    let epoch = (wanted.current_leader_epoch != NO_EPOCH).then_some(LeaderEpoch(wanted.current_leader_epoch));
    let spec = match query {
        Query::Spec(spec) => spec,
        // Query anyway, so that leadership and epoch errors are still reported.
        Query::Tier | Query::Unsupported => OffsetSpec::Earliest,
    };
    let isolation = reader.isolation();
    let (result, log_end) = {
        let core = hosted.lock();
        let result = core.replica.list_offsets(epoch, spec, reader == Reader::Debugger, isolation);
        (result, core.replica.bounds().map(|bounds| bounds.log_end))
    };
    if matches!(query, Query::Tier) && !matches!(result, ListOffsetsResult::Refused(_)) {
        return PartitionResponse::default();
    }

    // A timestamp lookup reads the log, so it runs outside the lock.
    let result = match result {
        ListOffsetsResult::Lookup(lookup) => match lookup.run() {
            Ok(result) => result,
            Err(error) => return failed(replicas.client_read_failed(&hosted, at, &error).code()),
        },
        result => result,
    };

    // The replica answers `Latest` as for a consumer, with the high watermark or the last stable offset. Any
    // other reader gets the log end offset instead.
    let wants_log_end = spec == OffsetSpec::Latest && !matches!(reader, Reader::Consumer(_));
    let result = match (&result, log_end) {
        (ListOffsetsResult::At { .. } | ListOffsetsResult::NotAvailable, Some(offset)) if wants_log_end => {
            let leader_epoch = leader_epoch_of(&result).or(epoch);
            ListOffsetsResult::At { offset, timestamp: None, leader_epoch }
        }
        _ => result,
    };
    partition_response(&result, version)
}

fn partition_response(result: &ListOffsetsResult, version: i16) -> PartitionResponse {
    let code = match result.code() {
        ErrorCode::OffsetNotAvailable if version < KNOWS_NOT_AVAILABLE => ErrorCode::LeaderNotAvailable,
        code => code,
    };
    match result {
        ListOffsetsResult::At { offset, timestamp, leader_epoch } => PartitionResponse {
            timestamp: timestamp.map_or(-1, |time| time.0),
            offset: offset.0,
            leader_epoch: leader_epoch.map_or(NO_EPOCH, |epoch| epoch.0),
            ..PartitionResponse::default()
        },
        ListOffsetsResult::NotFound
        | ListOffsetsResult::NotAvailable
        | ListOffsetsResult::Lookup(_)
        | ListOffsetsResult::Refused(_) => failed(code),
    }
}

fn leader_epoch_of(result: &ListOffsetsResult) -> Option<LeaderEpoch> {
    match result {
        ListOffsetsResult::At { leader_epoch, .. } => *leader_epoch,
        ListOffsetsResult::NotFound
        | ListOffsetsResult::NotAvailable
        | ListOffsetsResult::Lookup(_)
        | ListOffsetsResult::Refused(_) => None,
    }
}
