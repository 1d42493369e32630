//! ShareFetch and ShareAcknowledge: settle the records that a member holds, and lock new ones for it.
//!
//! Both requests (KIP-932) enter the member's share session, apply their acknowledgements
//! (`share_request.rs`), and wait until the group's coordinator has stored them. ShareFetch then reads
//! (`share_read.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{Either, ready};
use minikafka_group::share::{CLOSE_SESSION, OPEN_SESSION};
use minikafka_model::{ErrorCode, PartitionIndex, TopicId, TopicPartition, Uuid};
use minikafka_wire::share_acknowledge::{self, ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use minikafka_wire::share_fetch::{PartitionResponse, ShareFetchRequest, ShareFetchResponse, TopicResponse};
use tokio::time::Instant;

use super::fetch::FetchHandler;
use super::share_read::read;
use super::share_request::{Pending, Responses, SessionFields, ShareRequest};
use crate::coordinator::SharePartitionManager;
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;

fn partition(topic: Uuid, index: i32) -> TopicPartition {
    TopicPartition { topic: TopicId(topic), partition: PartitionIndex(index) }
}

/// A ShareFetch that has updated its session and applied its acknowledgements.
struct StartedFetch {
    share: ShareRequest,
    /// The partitions to read, in that order.
    partitions: Vec<TopicPartition>,
    pending: Pending,
}

/// Handles ShareFetch. The session update and the acknowledgements are applied before this returns, which
/// keeps them in request order. The future waits until the acknowledgements are stored, and then reads.
pub(crate) fn fetch(
    mut request: ShareFetchRequest,
    client: &mut Client,
    access: Option<&Access>,
    shares: &Arc<SharePartitionManager>,
    handler: &Arc<FetchHandler>,
) -> impl Future<Output = ShareFetchResponse> + use<> {
    // Allow one byte even under the smallest quota, because a fetch with `max_bytes` 0 never gets a batch.
    let quota_bytes = client.throttler.as_ref().map_or(i32::MAX, |throttler| throttler.max_fetch_bytes());
    request.max_bytes = request.max_bytes.min(quota_bytes.max(1));

    let started = start_fetch(&request, client, access, shares, handler);
    let StartedFetch { share, partitions, pending } = match started {
        Ok(started) => started,
        Err(code) => {
            return Either::Left(ready(ShareFetchResponse { error_code: code.code(), ..Default::default() }));
        }
    };

    let arrived = Instant::now();
    let offload = client.offload.clone();
    Either::Right(async move {
        // Wait for the acknowledgements before reading. The read locks records, and those locks could expire
        // while this request waits for a stalled coordinator.
        let acknowledged = wait_until_stored(pending).await;
        let mut responses = read(&share, &partitions, &request, arrived, &offload).await;
        if request.max_records > 0 && request.max_bytes > 0 {
            add_idle_partitions(&share, &mut responses);
        }

        let node_endpoints = share.finish(acknowledged, &mut responses);
        let topics = by_topic(responses).map(|(topic_id, partitions)| TopicResponse { topic_id, partitions });
        ShareFetchResponse {
            throttle_time_ms: share.throttle_time_ms(),
            acquisition_lock_timeout_ms: share.settings.lock_duration.as_millis() as i32,
            responses: topics.collect(),
            node_endpoints,
            ..Default::default()
        }
    })
}

/// Adds an empty response for each partition that has joined the session or recovered from an error since it
/// was last reported. That tells the member that the partition can be read.
fn add_idle_partitions(share: &ShareRequest, responses: &mut Responses) {
    let no_error = ErrorCode::None.code();
    let failed = responses.iter().filter(|(_, response)| response.error_code != no_error).map(|(at, _)| *at);
    for at in share.shares.update(|leader, _| leader.take_unreported(&share.key, failed)) {
        responses.entry(at).or_default();
    }
}

/// Validates the request, applies its acknowledgements, and updates the partitions of its session.
fn start_fetch(
    request: &ShareFetchRequest,
    client: &mut Client,
    access: Option<&Access>,
    shares: &Arc<SharePartitionManager>,
    handler: &Arc<FetchHandler>,
) -> Result<StartedFetch, ErrorCode> {
    let epoch = request.share_session_epoch;
    let named = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|entry| {
            (partition(topic.topic_id, entry.partition_index), &entry.acknowledgement_batches[..])
        })
    });
    let acknowledged = named.clone().filter(|(_, batches)| !batches.is_empty());

    // A request that opens a session must not acknowledge, and one that renews locks must not fetch.
    let opens_and_acknowledges = epoch == OPEN_SESSION && acknowledged.clone().next().is_some();
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    let renews_and_fetches = request.is_renew_ack && limits != [0; 4];
    if opens_and_acknowledges || renews_and_fetches {
        return Err(ErrorCode::InvalidRequest);
    }

    let session =
        SessionFields { group: request.group_id.as_deref(), member: request.member_id.as_deref(), epoch };
    let share = ShareRequest::enter(session, client, access, shares, handler)?;
    let pending = share.acknowledge(acknowledged, request.is_renew_ack, epoch);
    if epoch == CLOSE_SESSION {
        return Ok(StartedFetch { share, partitions: Vec::new(), pending });
    }

    let added: Vec<_> = named.map(|(at, _)| at).collect();
    let forgotten: Vec<_> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| partition(topic.topic_id, *index)))
        .collect();
    let mut partitions =
        shares.update(|leader, now| leader.change_session(now, &share.key, &added, &forgotten))?;
    rotate_by_epoch(&mut partitions, epoch);
    Ok(StartedFetch { share, partitions, pending })
}

/// Varies which partition is read first, so that one partition cannot use up the limits of every fetch.
///
/// `epoch % partitions.len()` would not do. ShareAcknowledge advances the epoch too, so a member that
/// alternates the two requests would always start at the same one of two partitions. The fractional parts of
/// the multiples of the golden ratio are spread evenly, even if only every n-th multiple is used.
fn rotate_by_epoch(partitions: &mut [TopicPartition], epoch: i32) {
    /// 0.618..., in units of 2^-32.
    const GOLDEN_FRACTION: u32 = 0x9E37_79B9;

    let fraction = u64::from(epoch.unsigned_abs().wrapping_mul(GOLDEN_FRACTION));
    let first = ((fraction * partitions.len() as u64) >> 32) as usize;
    partitions.rotate_left(first);
}

/// Handles ShareAcknowledge. The acknowledgements are applied before this returns, and the future waits until
/// they are stored.
pub(crate) fn acknowledge(
    request: &ShareAcknowledgeRequest,
    client: &mut Client,
    access: Option<&Access>,
    shares: &Arc<SharePartitionManager>,
    handler: &Arc<FetchHandler>,
) -> impl Future<Output = ShareAcknowledgeResponse> + use<> {
    let epoch = request.share_session_epoch;
    let session =
        SessionFields { group: request.group_id.as_deref(), member: request.member_id.as_deref(), epoch };
    let share = match epoch {
        // Only ShareFetch can open a session.
        OPEN_SESSION => Err(ErrorCode::InvalidShareSessionEpoch),
        _ => ShareRequest::enter(session, client, access, shares, handler),
    };

    let acknowledged = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|entry| {
            (partition(topic.topic_id, entry.partition_index), &entry.acknowledgement_batches[..])
        })
    });
    let started = share.map(|share| (share.acknowledge(acknowledged, request.is_renew_ack, epoch), share));

    async move {
        let (pending, share) = match started {
            Ok(started) => started,
            Err(code) => return ShareAcknowledgeResponse { error_code: code.code(), ..Default::default() },
        };
        let mut responses = Responses::new();
        let node_endpoints = share.finish(wait_until_stored(pending).await, &mut responses);

        // The results have ShareFetch's form, which has separate error fields for acknowledgements.
        let partition = |response: PartitionResponse| share_acknowledge::PartitionResponse {
            partition_index: response.partition_index,
            error_code: response.acknowledge_error_code,
            error_message: response.acknowledge_error_message,
            current_leader: response.current_leader,
        };
        let topics = by_topic(responses).map(|(topic_id, partitions)| share_acknowledge::TopicResponse {
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        });
        ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: share.settings.lock_duration.as_millis() as i32,
            responses: topics.collect(),
            node_endpoints,
            ..Default::default()
        }
    }
}

/// Waits until the acknowledgements are stored or have failed.
async fn wait_until_stored(pending: Pending) -> Vec<(TopicPartition, ErrorCode)> {
    let mut codes = Vec::with_capacity(pending.len());
    for (at, result) in pending {
        let code = match result {
            Ok(receiver) => receiver.await.unwrap_or(ErrorCode::NotLeaderOrFollower),
            Err(code) => code,
        };
        codes.push((at, code));
    }
    codes
}

/// Groups the responses by topic id, and gives each its partition index.
fn by_topic(responses: Responses) -> impl Iterator<Item = (Uuid, Vec<PartitionResponse>)> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (at, response) in responses {
        let response = PartitionResponse { partition_index: at.partition.0, ..response };
        topics.entry(at.topic.0).or_default().push(response);
    }
    topics.into_iter()
}
