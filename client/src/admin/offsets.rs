//! Looks up offsets and leader epoch end offsets at partition leaders.
//!
//! [`Admin::list_offsets`] first batches its lookups, with one request for each leader and kind of lookup. A
//! lookup that is in no batch, or that fails there, is then sent on its own, with retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture, FutureExt, OptionFuture};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, WallMs};
use minikafka_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use minikafka_wire::offset_for_leader_epoch::{EpochPartition, EpochTopic, OffsetForLeaderEpochRequest};
use tokio::time::Instant;

use super::handle::Admin;
use crate::backoff::Backoff;
use crate::config::IsolationLevel;
use crate::connection::{Connection, Lane};
use crate::deadline::{call_started, one_call, remaining, within};
use crate::error::{BrokerError, Error};
use crate::metadata::{ClusterView, Interest, PartitionView};
use crate::shared::Shared;

/// The `replica_id` of a client, as opposed to a follower.
const CLIENT_REPLICA_ID: i32 = -1;
/// The `current_leader_epoch` with which the broker skips its check of the epoch.
const NO_EPOCH: i32 = -1;
/// The first ListOffsets version that has an isolation level.
const FIRST_WITH_ISOLATION: i16 = 2;

/// The offset to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark, or the last stable offset for `read_committed`.
    Latest,
    /// The record with the greatest timestamp (from ListOffsets version 7).
    MaxTimestamp,
    /// The first record at or after this timestamp.
    Time(WallMs),
    /// The log start offset on the leader's own disk (from version 8).
    EarliestLocal,
    /// The last offset in tiered storage (from version 9).
    LatestTiered,
    /// The first offset not yet uploaded to tiered storage (from version 11).
    EarliestPendingUpload,
}

impl OffsetSpec {
    /// The first ListOffsets version with this lookup. Older brokers mistake its code for a timestamp.
    const fn min_version(self) -> i16 {
        match self.code() {
            -3 => 7,  // MaxTimestamp
            -4 => 8,  // EarliestLocal
            -5 => 9,  // LatestTiered
            -6 => 11, // EarliestPendingUpload
            _ => 0,
        }
    }

    /// The `timestamp` that stands for this lookup in a request. Kafka defines the negative values.
    const fn code(self) -> i64 {
        match self {
            OffsetSpec::Latest => -1,
            OffsetSpec::Earliest => -2,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::EarliestLocal => -4,
            OffsetSpec::LatestTiered => -5,
            OffsetSpec::EarliestPendingUpload => -6,
            OffsetSpec::Time(WallMs(millis)) => millis,
        }
    }
}

/// The result of an offset lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundOffset {
    /// The offset, or `None` if every record is older than the requested timestamp.
    pub offset: Option<Offset>,
    /// The record's timestamp, for lookups by time.
    pub timestamp: Option<WallMs>,
    /// Epoch of the leader that appended the record.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// The end of a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct EpochEnd {
    /// The largest epoch at or below the requested one, if the leader has any.
    pub epoch: Option<LeaderEpoch>,
    /// The end offset of the epoch (exclusive).
    pub end_offset: Option<Offset>,
}

/// A topic name and partition index.
pub(crate) type PartitionKey = (String, PartitionIndex);

/// Returns `value` if `error_code` is 0, and otherwise an error that names the partition.
pub(super) fn partition_result<T>(key: &PartitionKey, error_code: i16, value: T) -> Result<T, Error> {
    let (topic, partition) = key;
    BrokerError::check(error_code, None)
        .map(|()| value)
        .map_err(|error| Error::broker(format!("partition {topic}-{partition}"), error))
}

/// Sends one ListOffsets request, with the cached leader epoch of each partition.
pub(crate) async fn request_offsets(
    connection: &Connection,
    requested: &[(PartitionKey, OffsetSpec, Option<LeaderEpoch>)],
    isolation: IsolationLevel,
    wait: Duration,
) -> Result<Vec<(PartitionKey, Result<FoundOffset, Error>)>, Error> {
    if requested.is_empty() {
        return Ok(Vec::new());
    }

    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for ((topic, partition), spec, epoch) in requested {
        topics.entry(topic).or_default().push(ListOffsetsPartition {
            partition_index: partition.0,
            current_leader_epoch: epoch.map_or(NO_EPOCH, |epoch| epoch.0),
            timestamp: spec.code(),
        });
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic { name: name.to_owned(), partitions })
        .collect();
    let request = ListOffsetsRequest {
        replica_id: CLIENT_REPLICA_ID,
        isolation_level: isolation.code(),
        topics,
        timeout_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
    };

    let for_isolation = if isolation == IsolationLevel::ReadCommitted { FIRST_WITH_ISOLATION } else { 0 };
    let min_version = requested.iter().map(|(_, spec, _)| spec.min_version()).fold(for_isolation, i16::max);
    let version = connection.version_in::<ListOffsetsRequest>(min_version, i16::MAX)?;
    let response = connection.exchange(version, &request, wait).await?;

    let mut found = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let key = (topic.name.clone(), PartitionIndex(partition.partition_index));
            let value = FoundOffset {
                offset: (partition.offset >= 0).then_some(Offset(partition.offset)),
                timestamp: (partition.timestamp >= 0).then_some(WallMs(partition.timestamp)),
                leader_epoch: (partition.leader_epoch >= 0).then_some(LeaderEpoch(partition.leader_epoch)),
            };
            let result = partition_result(&key, partition.error_code, value);
            found.push((key, result));
        }
    }
    Ok(found)
}

/// Sends one OffsetForLeaderEpoch request, with each partition's current epoch and the epoch to look up.
pub(crate) async fn request_epoch_ends(
    connection: &Connection,
    requested: &[(PartitionKey, Option<LeaderEpoch>, LeaderEpoch)],
    wait: Duration,
) -> Result<Vec<(PartitionKey, Result<EpochEnd, Error>)>, Error> {
    if requested.is_empty() {
        return Ok(Vec::new());
    }

    let mut topics: BTreeMap<&str, Vec<EpochPartition>> = BTreeMap::new();
    for ((topic, partition), current, epoch) in requested {
        topics.entry(topic).or_default().push(EpochPartition {
            partition: partition.0,
            current_leader_epoch: current.map_or(NO_EPOCH, |epoch| epoch.0),
            leader_epoch: epoch.0,
        });
    }
    let topics = topics
        .into_iter()
        .map(|(topic, partitions)| EpochTopic { topic: topic.to_owned(), partitions })
        .collect();
    let request = OffsetForLeaderEpochRequest { replica_id: CLIENT_REPLICA_ID, topics };
    let response = connection.call(&request, wait).await?;

    let mut found = Vec::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let key = (topic.topic.clone(), PartitionIndex(partition.partition));
            let value = EpochEnd {
                epoch: (partition.leader_epoch >= 0).then_some(LeaderEpoch(partition.leader_epoch)),
                end_offset: (partition.end_offset >= 0).then_some(Offset(partition.end_offset)),
            };
            let result = partition_result(&key, partition.error_code, value);
            found.push((key, result));
        }
    }
    Ok(found)
}

impl Admin {
    /// Looks up offsets at the partition leaders, respecting `isolation.level`. Retriable errors are retried
    /// for up to `default.api.timeout.ms`.
    pub async fn list_offsets(
        &self,
        requested: &[(String, i32, OffsetSpec)],
    ) -> Vec<((String, i32), Result<FoundOffset, Error>)> {
        let isolation = self.isolation;
        let limit = self.shared.config.default_api_timeout;
        let deadline = call_started() + limit;
        let batched = &batched_requests(&self.shared, requested, isolation, deadline).await;

        let lookups = requested.iter().map(|(topic, partition, spec)| async move {
            let key = (topic.clone(), PartitionIndex(*partition));
            let batched_request = batched.get(&(key.clone(), spec.code()));
            let result = match OptionFuture::from(batched_request.cloned()).await {
                Some(found) if found.contains_key(&key) => Ok(found[&key]),
                _ => find_offset(&self.shared, &key, *spec, isolation, deadline, limit).await,
            };
            ((topic.clone(), *partition), result)
        });
        future::join_all(lookups).await
    }

    /// Returns the end offset of a leader epoch in the leader's log (KIP-101).
    ///
    /// # Errors
    /// The partition has no leader, or the request times out or is rejected.
    pub async fn epoch_end(
        &self,
        topic: &str,
        partition: i32,
        epoch: LeaderEpoch,
    ) -> Result<EpochEnd, Error> {
        one_call(async {
            let key = (topic.to_owned(), PartitionIndex(partition));
            let limit = self.shared.config.default_api_timeout;
            let (leader, _) = self.shared.leader(topic, key.1, limit).await?;
            let connection =
                within("connecting to the leader", limit, self.shared.broker(leader.id, Lane::Control))
                    .await??;
            let requested = [(key.clone(), None, epoch)];
            let responses = request_epoch_ends(
                &connection,
                &requested,
                self.shared.config.request_timeout.min(remaining(limit)),
            )
            .await?;
            responses.into_iter().next().map_or_else(|| Err(left_out(&key, leader.id)), |(_, result)| result)
        })
        .await
    }
}

/// A request that several lookups await. It returns the offsets that were found.
type BatchedRequest<'a> = future::Shared<BoxFuture<'a, Arc<BTreeMap<PartitionKey, FoundOffset>>>>;

/// Prepares one ListOffsets request for each leader and kind of lookup, if it would have more than one
/// partition. The result maps each batched lookup, as (partition, [`OffsetSpec::code`]), to its request. A
/// request is sent when it is first awaited.
async fn batched_requests<'a>(
    shared: &'a Shared,
    requested: &[(String, i32, OffsetSpec)],
    isolation: IsolationLevel,
    deadline: Instant,
) -> BTreeMap<(PartitionKey, i64), BatchedRequest<'a>> {
    // Waiting for metadata and the batched requests each get a quarter of the time, which leaves at least
    // half for the lookups that are then tried on their own.
    let time_limit = deadline.saturating_duration_since(Instant::now()) / 4;
    let cache = &shared.metadata_cache;
    requested.iter().for_each(|(topic, ..)| cache.track(topic, Interest::Lookup));
    let is_described =
        |view: &ClusterView| requested.iter().all(|(topic, ..)| view.topics.contains_key(topic));
    let check = |view: &ClusterView| if is_described(view) { Ok(()) } else { Err(None) };
    let _ = cache.find(String::new, Instant::now(), time_limit, check).await;

    let view = cache.view();
    let mut groups: BTreeMap<_, BTreeMap<PartitionKey, _>> = BTreeMap::new();
    for (topic, partition, spec) in requested {
        let key = (topic.clone(), PartitionIndex(*partition));
        if let Some(PartitionView { leader: Some(leader), leader_epoch, .. }) = view.partition(topic, key.1) {
            groups
                .entry((*leader, spec.code()))
                .or_default()
                .insert(key.clone(), (key, *spec, *leader_epoch));
        }
    }

    let mut requests = BTreeMap::new();
    for ((leader, code), group) in groups.into_iter().filter(|(_, group)| group.len() > 1) {
        let (keys, lookups): (Vec<_>, Vec<_>) = group.into_iter().unzip();
        let send = async move {
            let connection = shared.broker(leader, Lane::Control).await?;
            request_offsets(&connection, &lookups, isolation, shared.config.request_timeout).await
        };
        let found = within("finding offsets", time_limit, send).map(|response| {
            let results = response.flatten().unwrap_or_default().into_iter();
            Arc::new(results.filter_map(|(key, result)| Some((key, result.ok()?))).collect())
        });

        let request = found.boxed().shared();
        requests.extend(keys.into_iter().map(|key| ((key, code), request.clone())));
    }
    requests
}

/// Looks up one offset, with retries until `deadline`. `limit` is the timeout that the error then reports.
async fn find_offset(
    shared: &Shared,
    key: &PartitionKey,
    spec: OffsetSpec,
    isolation: IsolationLevel,
    deadline: Instant,
    limit: Duration,
) -> Result<FoundOffset, Error> {
    let config = &shared.config;
    let backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);

    let mut last: Option<Error> = None;
    for failures in 0.. {
        let attempt = find_offset_once(shared, key, spec, isolation, deadline);
        match tokio::time::timeout_at(deadline, attempt).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) if !error.is_retriable() => return Err(error),
            Ok(Err(error)) => {
                if error.refreshes_metadata() {
                    shared.metadata_cache.refresh();
                }
                last = Some(error);
            }
            Err(_) => break,
        }

        let pause = backoff.pause(failures);
        if Instant::now() + pause >= deadline {
            break;
        }
        tokio::time::sleep(pause).await;
    }

    let what = format!("finding an offset of {}-{}", key.0, key.1);
    Err(match last {
        Some(error @ Error::TimedOut { .. }) => error,
        last => Error::TimedOut { what, after: limit, last: last.map(Box::new) },
    })
}

async fn find_offset_once(
    shared: &Shared,
    key: &PartitionKey,
    spec: OffsetSpec,
    isolation: IsolationLevel,
    deadline: Instant,
) -> Result<FoundOffset, Error> {
    let left = deadline.saturating_duration_since(Instant::now());
    let (leader, partition) = shared.leader(&key.0, key.1, left).await?;
    let connection = shared.broker(leader.id, Lane::Control).await?;
    let requested = [(key.clone(), spec, partition.leader_epoch)];
    let wait = shared.config.request_timeout.min(left);
    let responses = request_offsets(&connection, &requested, isolation, wait).await?;
    responses.into_iter().next().map_or_else(|| Err(left_out(key, leader.id)), |(_, result)| result)
}

/// The error for a partition that a response omits.
pub(super) fn left_out(key: &PartitionKey, broker: BrokerId) -> Error {
    let message = Some(format!("the response from broker {broker} omits this partition"));
    let error = BrokerError::from_wire(ErrorCode::UnknownServerError.code(), message);
    Error::broker(format!("partition {}-{}", key.0, key.1), error.expect("not zero"))
}
