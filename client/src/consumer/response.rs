//! Applies fetch responses to the consumer's positions.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId};
use minikafka_wire::fetch::{FetchResponse, PartitionResponse};
use tokio::time::Instant;

use super::decode::{Aborted, Fetched, PartitionKey};
use super::handler::ResponseHandler;
use super::position::{FetchEvent, Position, Start};
use super::table::Table;
use crate::error::{BrokerError, Error, is_retriable, refreshes_metadata};
use crate::metadata::{LeaderHint, broker_from_wire, node};

/// The state of a partition when its fetch was sent.
#[derive(Debug, Clone)]
pub(super) struct FetchTarget {
    pub(super) place: PartitionKey,
    pub(super) generation: u64,
    pub(super) request: u64,
    pub(super) at: Offset,
    pub(super) leader_epoch: Option<LeaderEpoch>,
    pub(super) topic_id: Option<TopicId>,
    /// Whether the fetch went to a follower.
    pub(super) near: bool,
    pub(super) last_served: u64,
}

/// One partition of a fetch response.
#[derive(Debug)]
struct Part {
    error: Option<BrokerError>,
    high_watermark: Option<Offset>,
    last_stable: Option<Offset>,
    log_start: Option<Offset>,
    aborted: Vec<Aborted>,
    near: Option<BrokerId>,
    bytes: Bytes,
    /// Whether it had less space than `max.partition.fetch.bytes`, because of the partitions before it.
    is_leftover: bool,
}

/// A fetch response, indexed by partition.
#[derive(Debug)]
pub(super) struct FetchResult {
    error: Option<BrokerError>,
    parts: BTreeMap<PartitionKey, Part>,
    hints: Vec<LeaderHint>,
}

fn offset(number: i64) -> Option<Offset> {
    (number >= 0).then_some(Offset(number))
}

impl Part {
    fn from_wire(response: PartitionResponse) -> Part {
        let aborted = response.aborted_transactions.unwrap_or_default();
        let aborted = aborted.into_iter().map(|transaction| Aborted {
            producer: ProducerId(transaction.producer_id),
            first: Offset(transaction.first_offset),
        });
        Part {
            error: BrokerError::from_wire(response.error_code, None),
            high_watermark: offset(response.high_watermark),
            last_stable: offset(response.last_stable_offset),
            log_start: offset(response.log_start_offset),
            aborted: aborted.collect(),
            near: node(response.preferred_read_replica),
            bytes: response.records.into_bytes(),
            is_leftover: false,
        }
    }
}

impl FetchResult {
    pub(super) fn from_wire(response: FetchResponse, wanted: &[FetchTarget]) -> FetchResult {
        let brokers: Vec<_> = response
            .node_endpoints
            .iter()
            .filter_map(|node| broker_from_wire(node.node_id, &node.host, node.port, node.rack.as_deref()))
            .collect();
        let (mut parts, mut hints) = (BTreeMap::new(), Vec::new());
        let names: BTreeMap<TopicId, &Arc<str>> =
            wanted.iter().filter_map(|wanted| Some((wanted.topic_id?, &wanted.place.0))).collect();
        for topic in response.responses {
            let by_id = names.get(&TopicId(topic.topic_id)).copied().cloned();
            let name = by_id.unwrap_or_else(|| topic.topic.as_str().into());
            for partition in topic.partitions {
                let index = PartitionIndex(partition.partition_index);
                let current = &partition.current_leader;
                if let Some(leader) = node(current.leader_id)
                    && current.leader_epoch >= 0
                {
                    hints.push(LeaderHint {
                        topic: name.to_string(),
                        partition: index,
                        leader,
                        epoch: LeaderEpoch(current.leader_epoch),
                        broker: brokers.iter().find(|known| known.id == leader).cloned(),
                    });
                }
                parts.insert((name.clone(), index), Part::from_wire(partition));
            }
        }
        FetchResult { error: BrokerError::from_wire(response.error_code, None), parts, hints }
    }

    /// Marks the partitions that follow more than `nearly_full` bytes. If a few small batches at the end of a
    /// response counted as its turn, a partition could stay at the end of every request.
    pub(super) fn mark_leftovers(&mut self, wanted: &[FetchTarget], nearly_full: usize) {
        let mut bytes = 0;
        for target in wanted {
            if let Some(part) = self.parts.get_mut(&target.place) {
                part.is_leftover = bytes > nearly_full;
                bytes += part.bytes.len();
            }
        }
    }
}

impl ResponseHandler {
    /// Applies a completed fetch.
    pub(super) fn fetched(
        &mut self,
        broker: BrokerId,
        wanted: Vec<FetchTarget>,
        response: Result<FetchResult, Error>,
    ) {
        let pause = Instant::now() + self.backoff.pause(0);
        let mut table = self.positions.table();
        let mut parts = match response {
            Ok(FetchResult { error: None, parts, hints }) => {
                self.shared.metadata_cache.hint(&hints);
                parts
            }
            Ok(FetchResult { error: Some(error), .. }) => {
                let error = Error::broker(format!("fetching from {broker}"), error);
                return self.fetch_failed(&mut table, &wanted, error, pause);
            }
            Err(error) => return self.fetch_failed(&mut table, &wanted, error, pause),
        };

        if table.is_partitioned && parts.values().filter(|part| !part.bytes.is_empty()).count() > 1 {
            // A slow partition would otherwise keep the whole response in memory.
            parts.values_mut().for_each(|part| part.bytes = Bytes::copy_from_slice(&part.bytes));
        }

        self.responses += 1;
        for wanted in wanted {
            let Some(position) = table.responded(&wanted.place, wanted.generation, wanted.request) else {
                continue;
            };
            let Some(part) = parts.remove(&wanted.place) else {
                // The partition did not fit into the response.
                position.not_before = Some(pause);
                continue;
            };

            // The id in the metadata is not enough, because a lagging broker may still name an older topic.
            let topic_exists =
                part.error.as_ref().is_none_or(|error| error.code == ErrorCode::OffsetOutOfRange);
            if topic_exists && position.is_of_another_topic(wanted.topic_id) {
                position.forget_topic();
                self.restart_in_new_topic(&mut table, &wanted, part.log_start);
            } else if let Some(event) = self.take_part(&wanted, position, part, pause) {
                table.push(&wanted.place, event);
            }
        }
    }

    fn fetch_failed(&self, table: &mut Table, wanted: &[FetchTarget], error: Error, pause: Instant) {
        tracing::debug!("{error}");
        for wanted in wanted {
            if let Some(position) = table.responded(&wanted.place, wanted.generation, wanted.request) {
                position.near = None;
                position.retry_at(pause);
            }
        }

        self.shared.metadata_cache.refresh();
        if !error.is_retriable() {
            table.push_error(error);
        }
    }

    /// All records of a recreated topic are newer than the consumer, so even `latest` must not skip them.
    fn restart_in_new_topic(&self, table: &mut Table, wanted: &FetchTarget, log_start: Option<Offset>) {
        let (topic, partition) = &wanted.place;
        tracing::warn!(
            "{topic}-{partition}: the topic was recreated, so offset {} no longer applies",
            wanted.at
        );
        if self.reset().is_some() {
            table.restart(wanted.place.clone(), Some(Start::Earliest));
        } else {
            table.restart(wanted.place.clone(), None);
            table.push(&wanted.place, out_of_range(wanted, log_start));
        }
    }

    fn take_part(
        &self,
        wanted: &FetchTarget,
        position: &mut Position,
        part: Part,
        pause: Instant,
    ) -> Option<FetchEvent> {
        let Part { error, high_watermark, last_stable, log_start, aborted, near, bytes, is_leftover } = part;
        if let Some(error) = error {
            return self.take_error(wanted, position, error, log_start, pause);
        }
        let config = &self.shared.config;
        let committed = config.isolation_level == crate::config::IsolationLevel::ReadCommitted;
        position.topic_id = wanted.topic_id.or(position.topic_id);
        position.end = if committed { last_stable } else { high_watermark };
        position.listed_end = None;
        if let Some(near) = near {
            position.near = Some((near, Instant::now() + config.metadata_max_age));
        } else if !wanted.near {
            // The leader has served this fetch itself, for example because the replica's broker is gone.
            position.near = None;
        }
        let aborted = if committed { aborted } else { Vec::new() };
        let place = wanted.place.clone();
        match Fetched::new(place, &bytes, wanted.at, aborted, config.check_crcs) {
            Ok(Some((fetched, reach))) => {
                position.fetch_at = reach.next;
                position.fetch_epoch = reach.epoch;
                position.meter.counters.bytes += fetched.size as u64;
                if !is_leftover {
                    position.last_served = self.responses;
                }
                Some(FetchEvent::Records(Box::new(fetched)))
            }
            Ok(None) => None,
            Err(error) => {
                position.retry_at(pause);
                position.recurring(error)
            }
        }
    }

    fn take_error(
        &self,
        wanted: &FetchTarget,
        position: &mut Position,
        error: BrokerError,
        log_start: Option<Offset>,
        pause: Instant,
    ) -> Option<FetchEvent> {
        position.near = None;
        if wanted.near && error.code == ErrorCode::OffsetOutOfRange {
            // A follower may lag, so only the leader can declare an offset out of range (KIP-392).
            return None;
        }
        position.retry_at(pause);

        let (topic, partition) = &wanted.place;
        if error.code == ErrorCode::OffsetOutOfRange {
            // The buffered records come first, or a commit of the new position would pass them.
            if !position.buffer.is_empty() {
                return None;
            }
            position.reset(self.reset());
            let Some(start) = position.start else { return Some(out_of_range(wanted, log_start)) };
            tracing::info!(
                "{topic}-{partition}: offset {} is out of range, resetting to {start:?}",
                wanted.at
            );
            return None;
        }

        if refreshes_metadata(error.code) || error.code == ErrorCode::UnknownLeaderEpoch {
            self.shared.metadata_cache.refresh();
        }
        // A write may succeed when it is sent again, but a damaged log stays damaged.
        if is_retriable(error.code) && error.code != ErrorCode::CorruptMessage {
            tracing::debug!("{topic}-{partition}: {error}");
            return None;
        }
        position.recurring(Error::broker(format!("partition {topic}-{partition}"), error))
    }
}

fn out_of_range(wanted: &FetchTarget, log_start: Option<Offset>) -> FetchEvent {
    FetchEvent::Error(Error::OffsetOutOfRange {
        topic: wanted.place.0.to_string(),
        partition: wanted.place.1.0,
        offset: wanted.at.0,
        log_start: log_start.map(|offset| offset.0),
    })
}
