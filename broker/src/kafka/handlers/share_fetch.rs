//! ShareFetch and ShareAcknowledge: settle the records that a member holds, and lock new ones for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::{Either, ready};
use minikafka_group::share::{
    Acknowledgements, CLOSE_SESSION, OPEN_SESSION, STATE_TOO_LARGE, SessionKey, ShareSettings,
};
use minikafka_metadata::quota::QuotaType;
use minikafka_model::acl::Operation;
use minikafka_model::{ErrorCode, PartitionIndex, TopicId, TopicPartition, Uuid};
use minikafka_wire::share_acknowledge::{self, ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use minikafka_wire::share_fetch::{
    AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint, PartitionResponse, ShareFetchRequest,
    ShareFetchResponse, TopicResponse,
};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::fetch::FetchHandler;
use super::share_read::read;
use crate::coordinator::SharePartitionManager;
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::quota::Throttler;

pub(super) type Responses = BTreeMap<TopicPartition, PartitionResponse>;
type Pending = Vec<(TopicPartition, Result<oneshot::Receiver<ErrorCode>, ErrorCode>)>;

/// A request that has entered its session.
pub(super) struct ShareRequest {
    pub(super) key: SessionKey,
    pub(super) settings: ShareSettings,
    pub(super) shares: Arc<SharePartitionManager>,
    pub(super) fetch: Arc<FetchHandler>,
    access: Option<Access>,
    throttler: Option<Arc<Throttler>>,
    listener: Arc<str>,
}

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

impl ShareRequest {
    fn enter(
        (group, member): (Option<&str>, Option<&str>),
        epoch: i32,
        client: &mut Client,
        access: Option<&Access>,
        (shares, fetch): (&Arc<SharePartitionManager>, &Arc<FetchHandler>),
    ) -> Result<ShareRequest, ErrorCode> {
        let connection = client.share_connection.get_or_insert_with(|| Arc::new(shares.connect()));
        let key = SessionKey::new(group, member, connection.id)?;
        shares.update(|leader, now| leader.enter(now, &key, epoch))?;
        client.activity.uses_group(key.group());
        Ok(ShareRequest {
            settings: shares.settings(key.group()),
            key,
            shares: Arc::clone(shares),
            fetch: Arc::clone(fetch),
            access: access.cloned(),
            throttler: client.throttler.clone(),
            listener: Arc::clone(&client.listener),
        })
    }

    /// Charges records to `consumer_byte_rate`, and returns the `throttle_time_ms`.
    pub(super) fn charge(&self, bytes: usize) -> i32 {
        self.throttler.as_ref().map_or(0, |it| it.charge(QuotaType::Fetch, bytes as f64))
    }

    /// Checks that a partition exists and that the client may read it, with the latest ACLs.
    pub(super) fn check(&self, at: TopicPartition) -> Result<(), ErrorCode> {
        let (image, topic) = (self.fetch.metadata.image(), TopicKey::Id(at.topic.0));
        self.access
            .iter()
            .try_for_each(|access| access.in_image(&image).topic_by_key(Operation::Read, &topic))?;
        ClusterView { image: &image, listener: &self.listener }.partition(&topic, at.partition.0).map(drop)
    }

    /// Applies the acknowledgements, and then closes the session if this is its last request.
    fn acknowledge<'a>(
        &self,
        partitions: impl Iterator<Item = (TopicPartition, &'a [AcknowledgementBatch])>,
        is_renew: bool,
        epoch: i32,
    ) -> Pending {
        let mut seen = BTreeSet::new();
        let mut start = |at, batches| {
            // Each repetition would visit all records in flight.
            if !seen.insert(at) {
                return Err(ErrorCode::InvalidRequest);
            }
            self.check(at)?;
            let (acknowledgements, (sender, receiver)) =
                (Acknowledgements::new(batches, is_renew)?, oneshot::channel());
            let leadership = (self.shares.leader_since(at), &self.settings);
            self.shares.update(|it, now| {
                it.acknowledge(now, (&self.key, at), leadership, &acknowledgements, sender);
            });
            Ok(receiver)
        };
        let partitions = partitions.filter(|(_, batches)| !batches.is_empty());
        let pending = partitions.map(|(at, batches)| (at, start(at, batches))).collect();
        if epoch == CLOSE_SESSION {
            self.shares.update(|leader, now| leader.close(now, &self.key));
        }
        pending
    }

    /// Adds the results of the acknowledgements, and names the leaders of partitions that have moved.
    fn finish(
        &self,
        acknowledged: Vec<(TopicPartition, ErrorCode)>,
        responses: &mut Responses,
    ) -> Vec<NodeEndpoint> {
        for (at, code) in acknowledged {
            // The error for a repeated partition must not be overwritten.
            let response = responses.entry(at).or_default();
            if code != ErrorCode::None {
                (response.acknowledge_error_code, response.acknowledge_error_message) =
                    (code.code(), message(code));
            }
        }
        let image = self.fetch.metadata.image();
        let (view, mut leaders) = (ClusterView { image: &image, listener: &self.listener }, BTreeSet::new());
        for (at, response) in responses {
            let codes = [response.error_code, response.acknowledge_error_code];
            if codes.contains(&ErrorCode::NotLeaderOrFollower.code()) && response.acquired_records.is_empty()
            {
                let leader = view.leader(*at);
                let (leader_id, leader_epoch) = leader.map_or((-1, -1), |(id, epoch)| (id.0, epoch.0));
                response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                leaders.extend(leader.map(|(id, _)| id));
            }
        }
        let endpoint = |id| {
            let (broker, at) = view.endpoint(id)?;
            let (host, port) = (at.host.clone(), i32::from(at.port));
            Some(NodeEndpoint { node_id: broker.id.0, host, port, rack: broker.rack.clone() })
        };
        leaders.into_iter().filter_map(endpoint).collect()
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

fn message(code: ErrorCode) -> Option<String> {
    let text = match code {
        ErrorCode::InvalidRecordState => {
            "The member does not hold all of these records, or may not renew them. A lock ends after \
             share.record.lock.duration.ms, with its share session, and when the partition's leader changes."
        }
        ErrorCode::CoordinatorNotAvailable => {
            "The group's coordinator did not store the acknowledgements within \
             share.coordinator.write.timeout.ms. They may still take effect."
        }
        ErrorCode::InvalidRequest => {
            "The acknowledgements are malformed, or name records that were not delivered."
        }
        STATE_TOO_LARGE => {
            "The group's state in this partition is too large for __consumer_offsets; see the broker's log. \
             The acknowledgements may still take effect."
        }
        _ => return None,
    };
    Some(text.to_owned())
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
