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
use crate::kafka::fetch_sessions::{Context, RequestedPartition, by_topic};
use crate::replica_manager::{LogOffsets, ReadResult};

const BY_ID: i16 = 13;
const SENDS_LEADERS: i16 = 16;

pub(super) type Responses<'a> = Vec<(&'a RequestedPartition, PartitionResponse)>;

impl Fetch {
    pub(super) fn without_records(&self, offsets: LogOffsets) -> PartitionResponse {
        PartitionResponse {
            high_watermark: offsets.high_watermark.0,
            last_stable_offset: offsets.last_stable.0,
            log_start_offset: offsets.log_start.0,
            aborted_transactions: (self.isolation() == Isolation::ReadCommitted).then(Vec::new),
            ..PartitionResponse::default()
        }
    }

    pub(super) fn partition_response(&self, at: TopicPartition, result: ReadResult) -> PartitionResponse {
        match result {
            ReadResult::Records { records, aborted, bounds, last_stable, has_lost_tail, .. } => {
                let mut response = self.without_records(LogOffsets::new(bounds, last_stable));
                if has_lost_tail {
                    // They are unknown. A consumer that reached them would report no lag, or the partition's end.
                    response.high_watermark = -1;
                    response.last_stable_offset = -1;
                }
                if let Some(listed) = &mut response.aborted_transactions {
                    listed.extend(aborted.iter().map(|it| AbortedTransaction {
                        producer_id: it.producer.0,
                        first_offset: it.first_offset.0,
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
                self.handler.replicas.get(at).inspect(|hosted| hosted.traffic.failed_reads.one());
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
        let session_id = match &self.context {
            Context::Full(wanted) => {
                let by_id = self.responder.version >= BY_ID;
                self.handler.sessions.open(
                    self.handler.clock.mono(),
                    by_id,
                    wanted,
                    responses.iter().map(|(_, it)| it),
                )
            }
            Context::Incremental { id, session, .. } => {
                let mut session = session.lock();
                responses.retain(|(wanted, response)| session.record_response(&wanted.topic, response));
                *id
            }
            Context::Sessionless(_) | Context::Refused(_) => 0,
        };
        let responses = by_topic(responses.into_iter().map(|(wanted, response)| (&wanted.topic, response)));
        FetchResponse { session_id, responses, node_endpoints, ..FetchResponse::default() }
    }

    /// Returns an empty response if the records exceed the client's quota. A session stays as it is.
    pub(super) fn throttled(&self, responses: &Responses<'_>) -> Option<FetchResponse> {
        let throttler = self.throttler.as_ref()?;
        let throttle_time_ms =
            throttler.try_charge_fetch(responses.iter().map(|(_, it)| it.records.len()).sum()).err()?;
        let session_id = if let Context::Incremental { id, .. } = self.context { id } else { 0 };
        Some(FetchResponse { throttle_time_ms, session_id, ..FetchResponse::default() })
    }

    /// Notes whose turn it was, so that the next response starts with the other partitions.
    pub(super) fn record_turns(&self, served: &[TopicPartition]) {
        self.read_order.lock().record(served, |at| self.handler.replicas.get(at).is_some());
    }

    /// The first partition that has records, but got no space in the response.
    ///
    /// Under a quota, the next fetch starts there. A client without a session rotates its partitions with each
    /// request, so if every second request is refused, the same half of them would always come first.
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

    /// Only records that are sent count. A quota may discard what was read.
    fn count_bytes_out(&self, image: &Image, responses: &Responses<'_>) {
        let view = ClusterView { image, listener: &self.listener };
        for (wanted, response) in responses.iter().filter(|it| !it.1.records.is_empty()) {
            let at = view.partition(&wanted.topic, wanted.params.partition).ok();
            if let Some(hosted) = at.and_then(|at| self.handler.replicas.get(at)) {
                hosted.traffic.bytes_out.add(response.records.len() as u64);
            }
        }
    }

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
        let endpoint = |id| {
            let (broker, at) = view.endpoint(id)?;
            let (host, port) = (at.host.clone(), i32::from(at.port));
            Some(NodeEndpoint { node_id: broker.id.0, host, port, rack: broker.rack.clone() })
        };
        // Followers get broker addresses from the metadata.
        leaders.into_iter().filter(|_| self.follower.is_none()).filter_map(endpoint).collect()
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
        responses: if version < BY_ID { request.topics.iter().map(topic).collect() } else { Vec::new() },
        ..FetchResponse::default()
    }
}

pub(super) fn failed(code: ErrorCode) -> PartitionResponse {
    PartitionResponse { error_code: code.code(), high_watermark: -1, ..PartitionResponse::default() }
}
