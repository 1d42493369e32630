//! Applies fetch responses to the consumer's positions.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId};
use minikafka_wire::fetch::{FetchResponse, PartitionResponse};
use tokio::time::Instant;

use super::decode::{Aborted, Fetched};
use super::handler::{FetchEvent, ResponseHandler};
use super::positions::{PartitionKey, Position};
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
}

impl ResponseHandler {
    /// Handles a completed fetch and returns the items for the application.
    pub(super) fn fetched(
        &mut self,
        broker: BrokerId,
        wanted: Vec<FetchTarget>,
        response: Result<FetchResult, Error>,
    ) -> Vec<FetchEvent> {
        let now = Instant::now();
        let pause = now + self.backoff.pause(0);
        let positions = self.positions.clone();
        let mut table = positions.table();
        let mut responded = match response {
            Ok(FetchResult { error: None, parts, hints }) => {
                self.shared.metadata_cache.hint(&hints);
                parts
            }
            other => {
                let error = match other {
                    Ok(FetchResult { error: Some(error), .. }) => {
                        Error::broker(format!("fetching from {broker}"), error)
                    }
                    Ok(_) => return Vec::new(),
                    Err(error) => error,
                };
                tracing::debug!("{error}");
                for wanted in &wanted {
                    let responded = table.responded(&wanted.place, wanted.generation, wanted.request);
                    if let Some(position) = responded {
                        position.near = None;
                        position.not_before = Some(pause);
                    }
                }
                self.shared.metadata_cache.refresh();
                let reported = !error.is_retriable();
                return if reported { vec![FetchEvent::Error(error)] } else { Vec::new() };
            }
        };
        self.responses += 1;
        let mut events = Vec::new();
        for wanted in wanted {
            let part = responded.remove(&wanted.place);
            let responded = table.responded(&wanted.place, wanted.generation, wanted.request);
            let Some(position) = responded else { continue };
            match part {
                Some(part) => events.extend(self.take_part(&wanted, position, part, pause)),
                // The partition did not fit into the response.
                None => position.not_before = Some(pause),
            }
        }
        events
    }

    fn take_part(
        &self,
        wanted: &FetchTarget,
        position: &mut Position,
        part: Part,
        pause: Instant,
    ) -> Option<FetchEvent> {
        let Part { error, high_watermark, last_stable, log_start, aborted, near, bytes } = part;
        if let Some(error) = error {
            return self.take_error(wanted, position, error, log_start, pause);
        }
        let config = &self.shared.config;
        let committed = config.isolation_level == crate::config::IsolationLevel::ReadCommitted;
        position.high_watermark = high_watermark;
        position.end = if committed { last_stable } else { high_watermark };
        position.log_start = log_start;
        if let Some(near) = near {
            position.near = Some((near, Instant::now() + config.metadata_max_age));
        } else if !wanted.near {
            // The leader has served this fetch itself, for example because the replica's broker is gone.
            position.near = None;
        }
        let aborted = if committed { aborted } else { Vec::new() };
        let place = wanted.place.clone();
        match Fetched::new(place, position.generation, &bytes, wanted.at, aborted, config.check_crcs) {
            Ok(Some((fetched, reach))) => {
                position.fetch_at = reach.next;
                position.fetch_epoch = reach.epoch;
                position.buffered += 1;
                position.last_served = self.responses;
                Some(FetchEvent::Records(Box::new(fetched)))
            }
            Ok(None) => None,
            Err(error) => {
                position.not_before = Some(pause);
                Some(FetchEvent::Error(error))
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
        position.not_before = Some(pause);
        let (topic, partition) = (wanted.place.0.to_string(), wanted.place.1.0);
        if error.code == ErrorCode::OffsetOutOfRange {
            return match self.reset() {
                Some(start) => {
                    tracing::info!(
                        "{topic}-{partition}: offset {} is out of range, resetting to {start:?}",
                        wanted.at
                    );
                    position.start = Some(start);
                    None
                }
                None => {
                    // Stop fetching until the application seeks.
                    position.lost = true;
                    Some(FetchEvent::Error(Error::OffsetOutOfRange {
                        topic,
                        partition,
                        offset: wanted.at.0,
                        log_start: log_start.map(|offset| offset.0),
                    }))
                }
            };
        }
        if refreshes_metadata(error.code) || error.code == ErrorCode::UnknownLeaderEpoch {
            self.shared.metadata_cache.refresh();
        }
        // A write may succeed when it is sent again, but a damaged log stays damaged.
        if is_retriable(error.code) && error.code != ErrorCode::CorruptMessage {
            tracing::debug!("{topic}-{partition}: {error}");
            return None;
        }
        Some(FetchEvent::Error(Error::broker(format!("partition {topic}-{partition}"), error)))
    }
}
