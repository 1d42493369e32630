//! ListOffsets: finds the earliest offset, the latest offset, or the first offset at or after a timestamp.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, LeaderEpoch, WallMs};
use minikafka_replication::{Isolation, ListOffsetsResult, OffsetSpec};
use minikafka_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, PartitionResponse, TopicResponse,
};

use crate::error_code::HasErrorCode;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::offload::Work;
use crate::replica_manager::ReplicaManager;

/// The meaning of the request's timestamp field.
enum Query {
    Spec(OffsetSpec),
    /// A tiered storage query, which returns neither an offset nor an error.
    Tier,
    /// Fails the partition with UNSUPPORTED_VERSION.
    Unsupported,
}

fn query(timestamp: i64, version: i16) -> Query {
    match timestamp {
        -1 => Query::Spec(OffsetSpec::Latest),
        -2 => Query::Spec(OffsetSpec::Earliest),
        -3 if version >= 7 => Query::Spec(OffsetSpec::MaxTimestamp),
        -4 if version >= 8 => Query::Spec(OffsetSpec::Earliest),
        -5 if version >= 9 => Query::Tier,
        -6 if version >= 11 => Query::Tier,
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

pub(crate) async fn handle(
    request: ListOffsetsRequest,
    version: i16,
    client: Client,
    image: Arc<Image>,
    replicas: Arc<ReplicaManager>,
) -> ListOffsetsResponse {
    let view = ClusterView { image: &image, listener: &client.listener };
    let mut offloaded = None;
    let reader = match request.replica_id {
        -1 if request.isolation_level == 1 => Reader::Consumer(Isolation::ReadCommitted),
        -1 => Reader::Consumer(Isolation::ReadUncommitted),
        -2 => Reader::Debugger,
        _ => Reader::Replica,
    };
    let known_isolation = matches!(request.isolation_level, 0 | 1);
    let mut seen: BTreeMap<(String, i32), bool> = BTreeMap::new();
    for topic in &request.topics {
        for wanted in &topic.partitions {
            let twice = seen.entry((topic.name.clone(), wanted.partition_index));
            twice.and_modify(|twice| *twice = true).or_insert(false);
        }
    }
    let mut topics: Vec<TopicResponse> = Vec::new();
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    for topic in request.topics {
        let key = TopicKey::Name(topic.name.as_str().into());
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let found = if known_isolation {
                // A duplicate partition gets a single response.
                match seen.remove(&(topic.name.clone(), wanted.partition_index)) {
                    None => continue,
                    Some(true) => failed(ErrorCode::InvalidRequest),
                    Some(false) => {
                        // A search by time decompresses a batch.
                        let mut permit = None;
                        if matches!(
                            query(wanted.timestamp, version),
                            Query::Spec(OffsetSpec::AtOrAfter(_) | OffsetSpec::MaxTimestamp)
                        ) {
                            (offloaded, permit) = Some(client.offload.start(Work::Codec).await).unzip();
                        }
                        let found = look_up(&key, wanted, version, reader, &view, &replicas);
                        drop(permit);
                        found
                    }
                }
            } else {
                failed(ErrorCode::UnknownServerError)
            };
            partitions.push(PartitionResponse { partition_index: wanted.partition_index, ..found });
        }
        if known_isolation && partitions.is_empty() {
            continue;
        }
        match places.get(&topic.name).and_then(|at| topics.get_mut(*at)) {
            Some(known) if known_isolation => known.partitions.extend(partitions),
            _ => {
                places.insert(topic.name.clone(), topics.len());
                topics.push(TopicResponse { name: topic.name, partitions });
            }
        }
    }
    drop(offloaded);
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

fn failed(code: ErrorCode) -> PartitionResponse {
    PartitionResponse { error_code: code.code(), ..PartitionResponse::default() }
}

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
    let epoch = (wanted.current_leader_epoch != -1).then_some(LeaderEpoch(wanted.current_leader_epoch));
    let spec = match query {
        Query::Spec(spec) => spec,
        // Query anyway, so that leadership and epoch errors are still reported.
        Query::Tier | Query::Unsupported => OffsetSpec::Earliest,
    };
    let isolation =
        if let Reader::Consumer(isolation) = reader { isolation } else { Isolation::ReadUncommitted };
    let (result, log_end) = {
        let core = hosted.lock();
        let result = core.replica.list_offsets_with(epoch, spec, reader == Reader::Debugger, isolation);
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
    let result = match (&result, log_end) {
        (ListOffsetsResult::At { .. } | ListOffsetsResult::NotAvailable, Some(offset))
            if !matches!(reader, Reader::Consumer(_)) && spec == OffsetSpec::Latest =>
        {
            let leader_epoch = view_epoch(&result).or(epoch);
            ListOffsetsResult::At { offset, timestamp: None, leader_epoch }
        }
        _ => result,
    };
    // Clients before version 5 do not know OFFSET_NOT_AVAILABLE.
    let code = match result.code() {
        ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
        code => code,
    };
    match result {
        ListOffsetsResult::At { offset, timestamp, leader_epoch } => PartitionResponse {
            timestamp: timestamp.map_or(-1, |time| time.0),
            offset: offset.0,
            leader_epoch: leader_epoch.map_or(-1, |epoch| epoch.0),
            ..PartitionResponse::default()
        },
        ListOffsetsResult::NotFound
        | ListOffsetsResult::NotAvailable
        | ListOffsetsResult::Lookup(_)
        | ListOffsetsResult::Refused(_) => failed(code),
    }
}

fn view_epoch(result: &ListOffsetsResult) -> Option<LeaderEpoch> {
    match result {
        ListOffsetsResult::At { leader_epoch, .. } => *leader_epoch,
        ListOffsetsResult::NotFound
        | ListOffsetsResult::NotAvailable
        | ListOffsetsResult::Lookup(_)
        | ListOffsetsResult::Refused(_) => None,
    }
}
