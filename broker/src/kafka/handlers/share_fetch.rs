//! ShareFetch and ShareAcknowledge: settle the records that a member holds, and lock new ones for it.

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
use super::share_request::{Pending, Responses, ShareRequest};
use crate::coordinator::SharePartitionManager;
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;

fn partition(topic: Uuid, index: i32) -> TopicPartition {
    TopicPartition { topic: TopicId(topic), partition: PartitionIndex(index) }
}

pub(crate) fn fetch(
    mut request: ShareFetchRequest,
    client: &mut Client,
    access: Option<&Access>,
    components: (&Arc<SharePartitionManager>, &Arc<FetchHandler>),
) -> impl Future<Output = ShareFetchResponse> + use<> {
    let quota_bytes = client.throttler.as_ref().map_or(i32::MAX, |it| it.max_fetch_bytes());
    request.max_bytes = request.max_bytes.min(quota_bytes.max(1));
    let (share, partitions, pending) = match start_fetch(&request, client, access, components) {
        Ok(started) => started,
        Err(code) => {
            return Either::Left(ready(ShareFetchResponse { error_code: code.code(), ..Default::default() }));
        }
    };
    let arrived = Instant::now();
    let offload = client.offload.clone();
    Either::Right(async move {
        // Locks that were taken first could expire while the response waits for a stalled coordinator.
        let acknowledged = results(pending).await;
        let mut responses = read(&share, &partitions, &request, arrived, &offload).await;
        if request.max_records > 0 && request.max_bytes > 0 {
            add_idle_partitions(&share, &mut responses);
        }

        let node_endpoints = share.finish(acknowledged, &mut responses);
        let topics = by_topic(responses).map(|(topic_id, partitions)| TopicResponse { topic_id, partitions });
        ShareFetchResponse {
            throttle_time_ms: share.charge(0),
            acquisition_lock_timeout_ms: share.settings.lock_duration.as_millis() as i32,
            responses: topics.collect(),
            node_endpoints,
            ..Default::default()
        }
    })
}

/// Tells the member that a partition can be read, once after it has joined the session or had an error.
fn add_idle_partitions(share: &ShareRequest, responses: &mut Responses) {
    let failed = responses.iter().filter(|(_, response)| response.error_code != 0).map(|(at, _)| *at);
    for at in share.shares.update(|leader, _| leader.take_unreported(&share.key, failed)) {
        responses.entry(at).or_default();
    }
}

/// Updates the session and applies the acknowledgements. Returns the partitions to read.
fn start_fetch(
    request: &ShareFetchRequest,
    client: &mut Client,
    access: Option<&Access>,
    components: (&Arc<SharePartitionManager>, &Arc<FetchHandler>),
) -> Result<(ShareRequest, Vec<TopicPartition>, Pending), ErrorCode> {
    let epoch = request.share_session_epoch;
    let named = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| (partition(topic.topic_id, it.partition_index), &it.acknowledgement_batches[..]))
    });
    let acknowledged = named.clone().filter(|(_, batches)| !batches.is_empty());
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    if (epoch == OPEN_SESSION && acknowledged.clone().next().is_some())
        || (request.is_renew_ack && limits != [0; 4])
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let ids = (request.group_id.as_deref(), request.member_id.as_deref());
    let share = ShareRequest::enter(ids, epoch, client, access, components)?;
    let added: Vec<_> = named.map(|(at, _)| at).collect();
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten = forgotten.flat_map(|it| it.partitions.iter().map(|index| partition(it.topic_id, *index)));
    let pending = share.acknowledge(acknowledged, request.is_renew_ack, epoch);
    if epoch == CLOSE_SESSION {
        return Ok((share, Vec::new(), pending));
    }
    let forgotten: Vec<_> = forgotten.collect();
    let mut partitions =
        share.shares.update(|it, now| it.change_session(now, &share.key, &added, &forgotten))?;
    // Otherwise the first partition could use up the limits of every fetch. ShareAcknowledge advances the
    // epoch too, so a remainder could skip partitions for ever. Multiples of the golden ratio reach them all.
    let fraction = u64::from(epoch.unsigned_abs().wrapping_mul(0x9E37_79B9));
    let first = ((fraction * partitions.len() as u64) >> 32) as usize;
    partitions.rotate_left(first);
    Ok((share, partitions, pending))
}

pub(crate) fn acknowledge(
    request: &ShareAcknowledgeRequest,
    client: &mut Client,
    access: Option<&Access>,
    components: (&Arc<SharePartitionManager>, &Arc<FetchHandler>),
) -> impl Future<Output = ShareAcknowledgeResponse> + use<> {
    let (ids, epoch) =
        ((request.group_id.as_deref(), request.member_id.as_deref()), request.share_session_epoch);
    let acknowledged = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| (partition(topic.topic_id, it.partition_index), &it.acknowledgement_batches[..]))
    });
    let share = match epoch {
        OPEN_SESSION => Err(ErrorCode::InvalidShareSessionEpoch),
        _ => ShareRequest::enter(ids, epoch, client, access, components),
    };
    let started = share.map(|share| (share.acknowledge(acknowledged, request.is_renew_ack, epoch), share));
    async move {
        let (pending, share) = match started {
            Ok(started) => started,
            Err(code) => return ShareAcknowledgeResponse { error_code: code.code(), ..Default::default() },
        };
        let mut responses = Responses::new();
        let node_endpoints = share.finish(results(pending).await, &mut responses);
        let partition = |it: PartitionResponse| share_acknowledge::PartitionResponse {
            partition_index: it.partition_index,
            error_code: it.acknowledge_error_code,
            error_message: it.acknowledge_error_message,
            current_leader: it.current_leader,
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
async fn results(pending: Pending) -> Vec<(TopicPartition, ErrorCode)> {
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

fn by_topic(responses: Responses) -> impl Iterator<Item = (Uuid, Vec<PartitionResponse>)> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (at, response) in responses {
        topics
            .entry(at.topic.0)
            .or_default()
            .push(PartitionResponse { partition_index: at.partition.0, ..response });
    }
    topics.into_iter()
}
