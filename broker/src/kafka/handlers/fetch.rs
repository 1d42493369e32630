//! Fetch: serves records to consumers, with or without a session, and waits if too few bytes are available.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_metadata::quota::QuotaType;
use minikafka_model::acl::Operation;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use minikafka_node::Clock;
use minikafka_replication::{ConsumerFetch, Isolation, NotServed, ReadLimit};
use minikafka_storage::ReadStop;
use minikafka_wire::Records;
use minikafka_wire::fetch::{
    AbortedTransaction, EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchTopic,
    LeaderIdAndEpoch, NodeEndpoint, PartitionResponse, TopicResponse,
};
use tokio::time::{Instant, timeout_at};

use crate::diagnostics::Diagnostics;
use crate::error_code::HasErrorCode;
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::fetch_sessions::{Context, FetchSessions, RequestedPartition, by_topic};
use crate::kafka::quota::Throttler;
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::metadata_cache::MetadataCache;
use crate::replica_manager::{ReadRequest, ReadResult, ReplicaManager};

/// First version that allows fetching from a follower (KIP-392).
const FOLLOWERS_SERVE: i16 = 11;
const BY_ID: i16 = 13;
/// First version that has the replica id in `ReplicaState` (KIP-903).
const REPLICA_STATE: i16 = 15;
const SENDS_LEADERS: i16 = 16;
/// Limit on unsent response bytes over all connections. Each fetch may exceed it by one batch.
pub(super) const UNSENT_LIMIT: usize = 256 << 20;
/// Upper limit on `max_wait_ms`.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);
/// Added to `max_wait_ms`, which a client has rounded down from its own deadline.
const WAIT_ROUNDING: Duration = Duration::from_millis(1);

/// The components that Fetch requests use.
#[derive(Debug)]
pub(crate) struct FetchHandler {
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) sessions: Arc<FetchSessions>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    /// Response bytes that clients have not read yet, over all connections.
    pub(crate) unsent: Arc<AtomicUsize>,
    /// `fetch.max.bytes`.
    pub(crate) max_bytes: usize,
    /// Whether `replica.selector.class` redirects consumers to their rack.
    pub(crate) rack_aware: bool,
}

/// A request in progress.
struct Fetch {
    responder: Responder,
    listener: Arc<str>,
    handler: Arc<FetchHandler>,
    request: FetchRequest,
    context: Context,
    access: Option<Access>,
    /// Set if the client has a `consumer_byte_rate`.
    throttler: Option<Arc<Throttler>>,
    /// Set if the request has a replica id. Only the leader serves it, and only to one of its followers.
    follower: Option<BrokerId>,
    has_waited: bool,
}

/// The result of reading every partition once.
#[derive(Default)]
struct Round {
    responses: Vec<PartitionResponse>,
    /// The offset to wait at, for each partition that was read.
    wait_at: Vec<(TopicPartition, Offset)>,
    bytes: usize,
    /// The bytes that count towards `min_bytes`.
    available: usize,
    /// Respond immediately, because of an error, a diverging epoch or records in a later segment.
    immediate: bool,
}

/// Reads the partitions, waiting up to `max_wait_ms` for `min_bytes`.
pub(crate) fn handle(
    mut request: FetchRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<FetchHandler>,
) -> Result<Reply, CloseReason> {
    let listener = &client.listener;
    let refused = |code: ErrorCode| {
        responder.now(&FetchResponse { error_code: code.code(), ..FetchResponse::default() })
    };
    let mut context = handler.sessions.enter(handler.clock.mono(), responder.version, &request);
    if let Context::Refused(code) = context {
        return refused(code);
    }
    let replica = match responder.version {
        ..REPLICA_STATE => request.replica_id,
        _ => request.replica_state.replica_id,
    };
    let follower = (replica >= 0).then_some(BrokerId(replica));
    let image = handler.metadata.image();
    let view = ClusterView { image: &image, listener };
    // The isolation level is validated only if a requested partition exists.
    let readable = |it: &RequestedPartition| {
        authorize(access, follower, it).is_ok() && view.partition(&it.topic, it.params.partition).is_ok()
    };
    if !matches!(request.isolation_level, 0 | 1) && context.wanted().iter().any(readable) {
        return responder.now(&failed_request(&request, responder.version, ErrorCode::UnknownServerError));
    }
    let throttler = client.throttler.clone().filter(|it| it.quota(QuotaType::Fetch).is_some());
    if let Some(throttler) = &throttler {
        if let Some((topic, partition)) = &*throttler.next_partition().lock() {
            context.start_at(topic, *partition);
        }
        let limit = throttler.max_fetch_bytes();
        (request.min_bytes, request.max_bytes) = (request.min_bytes.min(limit), request.max_bytes.min(limit));
    }
    let fetch = Fetch {
        follower,
        has_waited: false,
        responder,
        listener: Arc::clone(listener),
        handler: Arc::clone(handler),
        request,
        context,
        access: access.cloned(),
        throttler,
    };
    let round = fetch.round();
    let wait = Duration::from_millis(u64::try_from(fetch.request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    if fetch.enough(&round) || wait.is_zero() {
        let response = fetch.finish(round.responses);
        return responder.now(&response);
    }
    let deadline = Instant::now() + wait + WAIT_ROUNDING;
    Ok(responder.later(fetch.wait(round, deadline)))
}

impl Fetch {
    fn isolation(&self) -> Isolation {
        match (self.request.isolation_level, self.follower) {
            (1, None) => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        }
    }

    fn enough(&self, round: &Round) -> bool {
        let min_bytes = usize::try_from(self.request.min_bytes).unwrap_or(0);
        round.immediate || round.available >= min_bytes || self.context.wanted().is_empty()
    }

    /// Reads each partition once, in order and within the size limits. The first batch may exceed them
    /// (KIP-74).
    fn round(&self) -> Round {
        let image = self.handler.metadata.image();
        let view = ClusterView { image: &image, listener: &self.listener };
        let unsent = UNSENT_LIMIT.saturating_sub(self.handler.unsent.load(Ordering::Relaxed));
        let limit = self.handler.max_bytes.min(unsent);
        let max = self.request.max_bytes.min(i32::try_from(limit).unwrap_or(i32::MAX));
        let mut round = Round::default();
        let access = self.access.as_ref().map(|access| access.in_image(&image));
        for wanted in self.context.wanted() {
            let allowed = authorize(access.as_ref(), self.follower, wanted);
            if allowed.is_ok()
                && let Some(response) = self.redirect(&view, wanted, &mut round)
            {
                round.responses.push(response);
                continue;
            }
            let response = match allowed.and_then(|()| view.partition(&wanted.topic, wanted.params.partition))
            {
                Err(code) => {
                    round.immediate = true;
                    PartitionResponse { aborted_transactions: Some(Vec::new()), ..failed(code) }
                }
                Ok(at) => match self.read(&image, at, wanted, max, round.bytes) {
                    Some(response) => self.partition_response(at, wanted, response, &mut round),
                    None => {
                        round.immediate = true;
                        failed(ErrorCode::UnknownServerError)
                    }
                },
            };
            round.responses.push(PartitionResponse { partition_index: wanted.params.partition, ..response });
        }
        round
    }

    /// Returns a response without records if the consumer should read from a follower in its rack.
    fn redirect(
        &self,
        view: &ClusterView<'_>,
        wanted: &RequestedPartition,
        round: &mut Round,
    ) -> Option<PartitionResponse> {
        let rack = &self.request.rack_id;
        if !self.handler.rack_aware || rack.is_empty() || self.follower.is_some() {
            return None;
        }
        let at = view.partition(&wanted.topic, wanted.params.partition).ok()?;
        let in_rack = |id| view.endpoint(id).is_some_and(|(broker, _)| broker.rack.as_ref() == Some(rack));
        let (replicas, position) = (&self.handler.replicas, Offset(wanted.params.fetch_offset));
        let preferred = replicas.get(at)?.try_lock()?.replica.preferred_read_replica(position, in_rack)?;
        // An empty read validates the consumer's epoch and position.
        let result = replicas.read(&self.read_params(at, wanted, 0, false));
        round.immediate = true;
        Some(PartitionResponse {
            partition_index: wanted.params.partition,
            preferred_read_replica: if matches!(result, ReadResult::Records { .. }) {
                preferred.0
            } else {
                -1
            },
            ..self.partition_response(at, wanted, result, round)
        })
    }

    /// Reads a partition. Returns `None` if records are available but the size limit is negative.
    fn read(
        &self,
        image: &Image,
        at: TopicPartition,
        wanted: &RequestedPartition,
        max: i32,
        read: usize,
    ) -> Option<ReadResult> {
        let left = usize::try_from(max).unwrap_or(0).saturating_sub(read);
        let replicas = &self.handler.replicas;
        let mut request = self.read_params(at, wanted, left, read == 0);
        let mut response = replicas.read_counting(&request, self.throttler.is_none());
        // A fetch that was accepted stays valid while this broker leads each following epoch.
        if let ReadResult::Refused(NotServed::FencedEpoch { ours }) = response
            && self.has_waited
            && replicas.has_led_since(at, LeaderEpoch(wanted.params.current_leader_epoch))
        {
            request.params.leader_epoch = Some(ours);
            response = replicas.read_counting(&request, self.throttler.is_none());
        }
        match &response {
            ReadResult::Refused(_) | ReadResult::NotHosted => {}
            _ if self.follower.is_some_and(|id| !follows(image, at, id)) => {
                // The leader epoch matches, so one of the two brokers has a stale replica assignment.
                return Some(ReadResult::Refused(match LeaderEpoch(wanted.params.current_leader_epoch) {
                    ours if ours.0 >= 0 => NotServed::UnknownEpoch { ours },
                    _ => NotServed::NotLeader,
                }));
            }
            ReadResult::Records { bounds, .. }
                if max.min(wanted.params.partition_max_bytes) < 0
                    && Offset(wanted.params.fetch_offset) < bounds.high_watermark =>
            {
                return None;
            }
            ReadResult::Records { .. } | ReadResult::Diverging { .. } | ReadResult::OutOfRange => {}
        }
        Some(response)
    }

    fn read_params(
        &self,
        at: TopicPartition,
        wanted: &RequestedPartition,
        left: usize,
        at_least_one: bool,
    ) -> ReadRequest {
        let params = &wanted.params;
        let max_bytes = usize::try_from(params.partition_max_bytes).unwrap_or(0).min(left);
        ReadRequest {
            at,
            isolation: self.isolation(),
            is_alone: self.context.wanted().len() == 1,
            params: ConsumerFetch {
                leader_epoch: (params.current_leader_epoch >= 0)
                    .then_some(LeaderEpoch(params.current_leader_epoch)),
                position: Offset(params.fetch_offset),
                last_epoch: (params.last_fetched_epoch >= 0)
                    .then_some(LeaderEpoch(params.last_fetched_epoch)),
                follower_may_serve: self.follower.is_none() && self.responder.version >= FOLLOWERS_SERVE,
                limit: ReadLimit { max_bytes, at_least_one },
            },
        }
    }

    fn partition_response(
        &self,
        at: TopicPartition,
        wanted: &RequestedPartition,
        response: ReadResult,
        round: &mut Round,
    ) -> PartitionResponse {
        let code = response.code();
        let committed = self.isolation() == Isolation::ReadCommitted;
        match response {
            ReadResult::Records { records, aborted, stop, bounds, last_stable } => {
                let aborted = aborted.iter().map(|it| AbortedTransaction {
                    producer_id: it.producer.0,
                    first_offset: it.first_offset.0,
                });
                let records = Records::from(records);
                round.bytes += records.len();
                round.immediate |= stop == ReadStop::OlderSegment;
                round.available += match stop {
                    ReadStop::End | ReadStop::OlderSegment => records.len(),
                    // Kafka fills the limit with a part of the next batch.
                    ReadStop::SizeLimit => {
                        records.len().max(usize::try_from(wanted.params.partition_max_bytes).unwrap_or(0))
                    }
                    // Some clients do not advance over an empty batch. If it came before their deadline,
                    // KafkaJS would fetch in a busy loop, and kafka-go would start again at offset 1.
                    ReadStop::EmptyEnd => 0,
                };
                // The last stable offset advances when the high watermark passes a marker.
                let position = Offset(wanted.params.fetch_offset).max(bounds.high_watermark);
                round.wait_at.push((at, position));
                PartitionResponse {
                    high_watermark: bounds.high_watermark.0,
                    last_stable_offset: last_stable.0,
                    log_start_offset: bounds.log_start.0,
                    aborted_transactions: committed.then(|| aborted.collect()),
                    records,
                    ..PartitionResponse::default()
                }
            }
            ReadResult::Diverging { divergence, bounds, last_stable } => {
                round.immediate = true;
                PartitionResponse {
                    high_watermark: bounds.high_watermark.0,
                    last_stable_offset: last_stable.0,
                    log_start_offset: bounds.log_start.0,
                    diverging_epoch: EpochEndOffset {
                        epoch: divergence.epoch.0,
                        end_offset: divergence.end_offset.0,
                    },
                    ..PartitionResponse::default()
                }
            }
            ReadResult::OutOfRange | ReadResult::Refused(_) | ReadResult::NotHosted => {
                round.immediate = true;
                failed(code)
            }
        }
    }

    /// Reads again whenever a partition changes, until there is enough data or the deadline passes.
    async fn wait(mut self, mut round: Round, deadline: Instant) -> FetchResponse {
        self.has_waited = true;
        let mut waiting = self.handler.replicas.watch_partitions();
        loop {
            let mut parked = true;
            for (at, position) in &round.wait_at {
                parked &= waiting.park(*at, *position);
            }
            let in_time = !parked || timeout_at(deadline, waiting.changed()).await.is_ok();
            if !in_time {
                self.handler.diagnostics.metrics.consumer_fetch_expires.one();
            }
            round = self.round();
            if !in_time || self.enough(&round) {
                drop(waiting);
                return self.finish(round.responses);
            }
            if Instant::now() >= deadline {
                return self.finish(round.responses);
            }
        }
    }

    /// Adds leader addresses to errors, and omits partitions that are unchanged in the session.
    fn finish(&self, mut responses: Vec<PartitionResponse>) -> FetchResponse {
        if let Some(throttled) = self.throttled(&responses) {
            return throttled;
        }
        let image = self.handler.metadata.image();
        if let Some(throttler) = &self.throttler {
            *throttler.next_partition().lock() = self.first_left_out(&responses);
            self.count_bytes_out(&image, &responses);
        }
        let node_endpoints = self.add_leader_hints(&image, &mut responses);
        let now = self.handler.clock.mono();
        let wanted = self.context.wanted();
        let keyed = |responses: Vec<PartitionResponse>| {
            wanted.iter().map(|it| it.topic.clone()).zip(responses).collect::<Vec<_>>()
        };
        let (session_id, responses) = match &self.context {
            Context::Full(_) => {
                let id = self.handler.sessions.open(now, self.responder.version >= BY_ID, wanted, &responses);
                (id, keyed(responses))
            }
            Context::Incremental { id, session, .. } => {
                let mut session = session.lock();
                let mut changed = keyed(responses);
                changed.retain(|(topic, response)| session.record_response(topic, response));
                (*id, changed)
            }
            Context::Sessionless(_) | Context::Refused(_) => (0, keyed(responses)),
        };
        FetchResponse {
            session_id,
            responses: by_topic(responses),
            node_endpoints,
            ..FetchResponse::default()
        }
    }

    /// Returns an empty response if the records exceed the client's quota. A session stays as it is.
    fn throttled(&self, responses: &[PartitionResponse]) -> Option<FetchResponse> {
        let throttler = self.throttler.as_ref()?;
        let throttle_time_ms =
            throttler.try_charge_fetch(responses.iter().map(|it| it.records.len()).sum()).err()?;
        let session_id = if let Context::Incremental { id, .. } = self.context { id } else { 0 };
        Some(FetchResponse { throttle_time_ms, session_id, ..FetchResponse::default() })
    }

    /// The first partition that has records, but got no space in the response.
    ///
    /// Under a quota, the next fetch starts there. A client without a session rotates its partitions with each
    /// request, so if every second request is refused, the same half of them would always come first.
    fn first_left_out(&self, responses: &[PartitionResponse]) -> Option<(TopicKey, i32)> {
        let (wanted, _) = self.context.wanted().iter().zip(responses).find(|(wanted, response)| {
            let end = match self.isolation() {
                Isolation::ReadCommitted => response.last_stable_offset,
                Isolation::ReadUncommitted => response.high_watermark,
            };
            response.records.is_empty() && wanted.params.fetch_offset < end
        })?;
        Some((wanted.topic.clone(), wanted.params.partition))
    }

    /// A quota may discard what was read, so these records are counted only now.
    fn count_bytes_out(&self, image: &Image, responses: &[PartitionResponse]) {
        let view = ClusterView { image, listener: &self.listener };
        for (wanted, response) in
            self.context.wanted().iter().zip(responses).filter(|it| !it.1.records.is_empty())
        {
            let at = view.partition(&wanted.topic, wanted.params.partition).ok();
            if let Some(hosted) = at.and_then(|at| self.handler.replicas.get(at)) {
                hosted.traffic.bytes_out.add(response.records.len() as u64);
            }
        }
    }

    fn add_leader_hints(&self, image: &Image, responses: &mut [PartitionResponse]) -> Vec<NodeEndpoint> {
        if self.responder.version < SENDS_LEADERS {
            return Vec::new();
        }
        let view = ClusterView { image, listener: &self.listener };
        let moved = [ErrorCode::NotLeaderOrFollower.code(), ErrorCode::FencedLeaderEpoch.code()];
        let mut leaders = BTreeSet::new();
        for (wanted, response) in self.context.wanted().iter().zip(responses) {
            if moved.contains(&response.error_code)
                && let Ok(at) = view.partition(&wanted.topic, wanted.params.partition)
                && let Some((leader, epoch)) = view.leader(at)
            {
                response.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
                leaders.insert(leader);
            }
        }
        let endpoint = |id| {
            let (broker, at) = view.endpoint(id)?;
            let (host, port) = (at.host.clone(), i32::from(at.port));
            Some(NodeEndpoint { node_id: broker.id.0, host, port, rack: broker.rack.clone() })
        };
        // Followers get broker addresses from the metadata.
        leaders.into_iter().filter(|_| self.follower.is_none()).filter_map(endpoint).collect()
    }
}

fn authorize(
    access: Option<&Access>,
    follower: Option<BrokerId>,
    wanted: &RequestedPartition,
) -> Result<(), ErrorCode> {
    match (access, follower) {
        (None, _) => Ok(()),
        (Some(access), None) => access.topic_by_key(Operation::Read, &wanted.topic),
        (Some(access), Some(_)) => {
            access.cluster(Operation::ClusterAction).or(Err(ErrorCode::TopicAuthorizationFailed))
        }
    }
}

/// Whether the broker is a follower of the partition.
fn follows(image: &Image, at: TopicPartition, broker: BrokerId) -> bool {
    image.partition(at).is_some_and(|state| state.leader != Some(broker) && state.replicas.contains(&broker))
}

/// Fails the entire request. Before version 13, each partition repeats the error.
fn failed_request(request: &FetchRequest, version: i16, code: ErrorCode) -> FetchResponse {
    let partition = |wanted: &FetchPartition| PartitionResponse {
        partition_index: wanted.partition,
        aborted_transactions: Some(Vec::new()),
        ..failed(code)
    };
    let topic = |topic: &FetchTopic| TopicResponse {
        topic: topic.topic.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
        ..TopicResponse::default()
    };
    FetchResponse {
        error_code: code.code(),
        session_id: request.session_id,
        responses: if version < BY_ID { request.topics.iter().map(topic).collect() } else { Vec::new() },
        ..FetchResponse::default()
    }
}

fn failed(code: ErrorCode) -> PartitionResponse {
    PartitionResponse { error_code: code.code(), high_watermark: -1, ..PartitionResponse::default() }
}
