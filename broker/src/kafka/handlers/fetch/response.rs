//! Builds a Fetch response, and applies the client's quota and session to it.

use std::collections::BTreeSet;

use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, TopicPartition};
use minikafka_replication::Isolation;
use minikafka_wire::fetch::{
    AbortedTransaction, EpochEndOffset, FetchPartition, FetchRequest, FetchResponse, FetchTopic,
    LeaderIdAndEpoch, NodeEndpoint, PartitionResponse, TopicResponse,
};

use super::request::Fetch;
use crate::error_code::HasErrorCode;
use crate::kafka::cluster_view::{ClusterView, TopicKey};
use crate::kafka::fetch_sessions::{Context, NO_SESSION, RequestedPartition, TOPIC_IDS, by_topic};
use crate::replica_manager::{LogOffsets, ReadResult};

/// First version that names the new leader of a partition that has moved (KIP-951).
const SENDS_LEADERS: i16 = 16;
/// The value of an offset that the broker cannot report.
const UNKNOWN_OFFSET: i64 = -1;

/// The partitions of a response, each with what the client has requested for it.
pub(super) type Responses<'a> = Vec<(&'a RequestedPartition, PartitionResponse)>;

impl Fetch {
    /// A successful response with only the offsets. Its list of aborted transactions is empty for a
    /// `read_committed` consumer, and null for any other.
    pub(super) fn without_records(&self, offsets: LogOffsets) -> PartitionResponse {
        let is_read_committed = self.isolation() == Isolation::ReadCommitted;
        PartitionResponse {
            high_watermark: offsets.high_watermark.0,
            last_stable_offset: offsets.last_stable.0,
            log_start_offset: offsets.log_start.0,
            aborted_transactions: if is_read_committed { Some(Vec::new()) } else { None },
            ..PartitionResponse::default()
        }
    }

    /// Translates the result of a read, and counts it in the metrics if it has failed.
    pub(super) fn partition_response(&self, at: TopicPartition, result: ReadResult) -> PartitionResponse {
        match result {
            ReadResult::Records { records, aborted, bounds, last_stable, has_lost_tail, .. } => {
                let mut response = self.without_records(LogOffsets::new(bounds, last_stable));
                if has_lost_tail {
                    // Committed records may be missing at the end of this log, so the real offsets are
                    // unknown. Given the local offsets, a consumer would wrongly report no lag, or the end of
                    // the partition.
                    response.high_watermark = UNKNOWN_OFFSET;
                    response.last_stable_offset = UNKNOWN_OFFSET;
                }

                if let Some(listed) = &mut response.aborted_transactions {
                    listed.extend(aborted.iter().map(|transaction| AbortedTransaction {
                        producer_id: transaction.producer.0,
                        first_offset: transaction.first_offset.0,
                    }));
                }
                PartitionResponse { records: records.into(), ..response }
            }
            ReadResult::Diverging { divergence, bounds, last_stable } => PartitionResponse {
                diverging_epoch: EpochEndOffset {
                    epoch: divergence.epoch.0,
                    end_offset: divergence.end_offset.0,
                },
                aborted_transactions: PartitionResponse::default().aborted_transactions,
                ..self.without_records(LogOffsets::new(bounds, last_stable))
            },
            ReadResult::OutOfRange | ReadResult::Corrupt | ReadResult::Refused(_) | ReadResult::NotHosted => {
                if let Some(hosted) = self.handler.replicas.get(at) {
                    hosted.traffic.failed_reads.one();
                }
                failed(result.code())
            }
        }
    }

    /// Adds leader addresses to errors, and omits partitions that are unchanged in the session.
    pub(super) fn finish(&self, mut responses: Responses<'_>) -> FetchResponse {
        if let Some(throttler) = &self.throttler {
            *throttler.next_partition().lock() = self.first_left_out(&responses);
        }

        let image = self.handler.metadata.image();
        self.count_bytes_out(&image, &responses);
        let node_endpoints = self.add_leader_hints(&image, &mut responses);
        let session_id = self.update_session(&mut responses);

        let responses = by_topic(responses.into_iter().map(|(wanted, response)| (&wanted.topic, response)));
        FetchResponse { session_id, responses, node_endpoints, ..FetchResponse::default() }
    }

    /// Opens or updates the session, and returns its id. An incremental response keeps only what has changed.
    fn update_session(&self, responses: &mut Responses<'_>) -> i32 {
        match &self.context {
            Context::Full(wanted) => {
                let by_id = self.responder.version >= TOPIC_IDS;
                let sent = responses.iter().map(|(_, response)| response);
                self.handler.sessions.open(self.handler.clock.mono(), by_id, wanted, sent)
            }
            Context::Incremental { id, session, .. } => {
                let mut session = session.lock();
                responses.retain(|(wanted, response)| session.record_response(&wanted.topic, response));
                *id
            }
            Context::Sessionless(_) | Context::Refused(_) => NO_SESSION,
        }
    }

    /// Charges the records to the client's quota. If they exceed it, nothing is charged, and this returns an
    /// empty response with a throttle time to send instead. The fetch session is not updated in that case, so
    /// the next response still contains the changes that were withheld.
    pub(super) fn throttled(&self, responses: &Responses<'_>) -> Option<FetchResponse> {
        let throttler = self.throttler.as_ref()?;
        let bytes = responses.iter().map(|(_, response)| response.records.len()).sum();
        let Err(throttle_time_ms) = throttler.try_charge_fetch(bytes) else { return None };

        let session_id = if let Context::Incremental { id, .. } = self.context { id } else { NO_SESSION };
        Some(FetchResponse { throttle_time_ms, session_id, ..FetchResponse::default() })
    }

    /// Moves the `served` partitions to the back of the connection's read order, so that the others are read
    /// first the next time the response budget cannot hold them all.
    pub(super) fn update_read_order(&self, served: &[TopicPartition]) {
        self.read_order.lock().record(served, |at| self.handler.replicas.get(at).is_some());
    }

    /// The first partition that has records, but got no space in the response.
    ///
    /// Under a quota, the next fetch starts at this partition. The client's own rotation is not enough.
    /// Without a session, it rotates its partitions with each request. If the quota refuses every second
    /// request, the same half of the partitions would always come first in the responses that have records.
    fn first_left_out(&self, responses: &Responses<'_>) -> Option<(TopicKey, i32)> {
        let (wanted, _) = responses.iter().find(|(wanted, response)| {
            let end = match self.isolation() {
                Isolation::ReadCommitted => response.last_stable_offset,
                Isolation::ReadUncommitted => response.high_watermark,
            };
            response.records.is_empty() && wanted.params.fetch_offset < end
        })?;
        Some((wanted.topic.clone(), wanted.params.partition))
    }

    /// Adds the record bytes to the topics' metrics. They are counted here and not when they are read,
    /// because a quota may still discard the records after the read.
    fn count_bytes_out(&self, image: &Image, responses: &Responses<'_>) {
        let view = ClusterView { image, listener: &self.listener };
        for (wanted, response) in responses.iter().filter(|(_, response)| !response.records.is_empty()) {
            let at = view.partition(&wanted.topic, wanted.params.partition).ok();
            if let Some(hosted) = at.and_then(|at| self.handler.replicas.get(at)) {
                hosted.traffic.bytes_out.add(response.records.len() as u64);
            }
        }
    }

    /// Names the leader in the error of each partition that has moved, and returns those leaders' addresses.
    /// That saves the client a Metadata request.
    fn add_leader_hints(&self, image: &Image, responses: &mut Responses<'_>) -> Vec<NodeEndpoint> {
        if self.responder.version < SENDS_LEADERS {
            return Vec::new();
        }

        let view = ClusterView { image, listener: &self.listener };
        let moved = [ErrorCode::NotLeaderOrFollower.code(), ErrorCode::FencedLeaderEpoch.code()];
        let mut leaders = BTreeSet::new();
        for (wanted, response) in responses {
            if moved.contains(&response.error_code)
                && let Ok(at) = view.partition(&wanted.topic, wanted.params.partition)
                && let Some((leader, epoch)) = view.leader(at)
            {
                response.current_leader = LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 };
                leaders.insert(leader);
            }
        }

        // Followers get broker addresses from the metadata.
        if self.follower.is_some() {
            return Vec::new();
        }
        let endpoint = |id| {
            let (broker, listener) = view.endpoint(id)?;
            Some(NodeEndpoint {
                node_id: broker.id.0,
                host: listener.host.clone(),
                port: i32::from(listener.port),
                rack: broker.rack.clone(),
            })
        };
        leaders.into_iter().filter_map(endpoint).collect()
    }
}

/// Fails the entire request. Before version 13, each partition repeats the error.
pub(super) fn failed_request(request: &FetchRequest, version: i16, code: ErrorCode) -> FetchResponse {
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
        responses: if version < TOPIC_IDS { request.topics.iter().map(topic).collect() } else { Vec::new() },
        ..FetchResponse::default()
    }
}

pub(super) fn failed(code: ErrorCode) -> PartitionResponse {
    PartitionResponse { error_code: code.code(), high_watermark: UNKNOWN_OFFSET, ..Default::default() }
}
