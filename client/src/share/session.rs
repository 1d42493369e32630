//! A member's share session with one broker, and the records that it holds there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::batch::TimestampType;
use minikafka_model::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Uuid};
use minikafka_wire::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest};
use minikafka_wire::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, PartitionResponse, ShareFetchRequest,
};

use crate::admin::millis;
use crate::connection::{OwnLane, Request};
use crate::consumer::{ConsumerRecord, decode_all};
use crate::coordinator::{by_topic, flatten};
use crate::error::{BrokerError, Error};
use crate::shared::Shared;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// The acknowledge type of an offset without a record.
const GAP: i8 = 0;
/// A record that the application has not acknowledged.
const UNDECIDED: i8 = -1;

/// A topic id and a partition index.
pub(super) type Key = (Uuid, i32);

/// What should happen to a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// It was processed.
    Accept = 1,
    /// Deliver it again, unless it has reached the group's delivery limit.
    Release = 2,
    /// It cannot be processed, and is not delivered again.
    Reject = 3,
}

/// A record that is locked for this member.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumerRecord,
    /// Whether the producer or the broker set its timestamp.
    pub timestamp_type: TimestampType,
    /// How often it has been delivered to the group, including this time.
    pub delivery_count: i16,
    /// When the fetch that acquired it was sent.
    pub requested: Instant,
    /// The lock lasts at least until then, unless the connection ends or the partition's leader changes.
    pub locked_until: Instant,
    /// The epoch of the leader that holds the lock. Apache Kafka always reports 0.
    pub lock_epoch: LeaderEpoch,
    topic_id: Uuid,
}

/// What all sessions of a member use.
pub(super) struct Link {
    pub(super) shared: Arc<Shared>,
    pub(super) lane: Arc<OwnLane>,
    pub(super) member_id: String,
    pub(super) max_records: i32,
}

/// The response to a fetch, before it is decoded.
pub(super) struct Acquired {
    partitions: Vec<(Uuid, PartitionResponse)>,
    requested: Instant,
    locked_until: Instant,
}

pub(super) struct Session {
    link: Arc<Link>,
    pub(super) broker: BrokerId,
    epoch: i32,
    partitions: BTreeSet<Key>,
    /// The acquired ranges, with a type for each offset.
    held: BTreeMap<Key, Vec<AcknowledgementBatch>>,
}

impl Session {
    pub(super) fn new(link: Arc<Link>, broker: BrokerId) -> Session {
        Session { link, broker, epoch: OPEN_EPOCH, partitions: BTreeSet::new(), held: BTreeMap::new() }
    }

    pub(super) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn is_unused(&self) -> bool {
        self.held.is_empty() && self.partitions.is_empty()
    }

    /// Returns false if the session does not hold the record.
    pub(super) fn mark(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> bool {
        let Offset(offset) = record.record.offset;
        let slot = self.held.get_mut(&(record.topic_id, record.record.partition.0)).and_then(|ranges| {
            let index = ranges.partition_point(|range| range.last_offset < offset);
            let range = ranges.get_mut(index)?;
            range.acknowledge_types.get_mut(usize::try_from(offset - range.first_offset).ok()?)
        });
        slot.map(|slot| *slot = kind as i8).is_some()
    }

    /// Accepts the undecided records and fetches from `wanted`. Returns the results of both.
    pub(super) async fn fetch(
        &mut self,
        wanted: BTreeSet<Key>,
    ) -> (Result<(), Error>, Result<Acquired, Error>) {
        let mut named = self.take_acknowledgements(AcknowledgeType::Accept);
        let has_acknowledgements = !named.is_empty();
        wanted.difference(&self.partitions).for_each(|key| _ = named.entry(*key).or_default());
        let known: BTreeSet<Key> = self.partitions.iter().chain(named.keys()).copied().collect();
        let forgotten = by_topic(known.difference(&wanted).copied());
        let partitions = named.into_iter().map(|((topic, partition_index), acknowledgement_batches)| {
            (topic, FetchPartition { partition_index, acknowledgement_batches, ..Default::default() })
        });
        let (config, max_records) = (Arc::clone(&self.link.shared.config), self.link.max_records);
        let request = ShareFetchRequest {
            group_id: Some(config.group_id.clone()),
            member_id: Some(self.link.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: millis(config.fetch_max_wait),
            min_bytes: config.fetch_min_bytes.try_into().unwrap_or(i32::MAX),
            max_bytes: config.fetch_max_bytes.try_into().unwrap_or(i32::MAX),
            max_records,
            batch_size: max_records,
            topics: by_topic(partitions)
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions })
                .collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
            ..Default::default()
        };
        self.partitions = wanted;
        let sent = Instant::now();
        let response =
            self.call(&request, config.fetch_max_wait, |it| (it.error_code, it.error_message.clone()));
        let response = match response.await {
            Ok(response) => response,
            Err(error) => {
                return (if has_acknowledgements { Err(error.clone()) } else { Ok(()) }, Err(error));
            }
        };
        let lock = Duration::from_millis(response.acquisition_lock_timeout_ms.max(0).unsigned_abs().into());
        let partitions: Vec<_> =
            flatten(response.responses.into_iter().map(|it| (it.topic_id, it.partitions))).collect();
        let acknowledged = partitions.iter().try_for_each(|(topic, it)| {
            self.check(
                (*topic, it.partition_index),
                it.acknowledge_error_code,
                it.acknowledge_error_message.clone(),
            )
        });
        (acknowledged, Ok(Acquired { partitions, requested: sent, locked_until: sent + lock }))
    }

    /// Sends the acknowledgements. The last request of a session releases the undecided records.
    pub(super) async fn acknowledge(&mut self, is_last: bool) -> Result<(), Error> {
        let undecided = if is_last { AcknowledgeType::Release } else { AcknowledgeType::Accept };
        let named = self.take_acknowledgements(undecided);
        if self.epoch == OPEN_EPOCH || (named.is_empty() && !is_last) {
            return Ok(());
        }
        let partitions = named.into_iter().map(|((topic, partition_index), acknowledgement_batches)| {
            (topic, AcknowledgePartition { partition_index, acknowledgement_batches })
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.link.shared.config.group_id.clone()),
            member_id: Some(self.link.member_id.clone()),
            share_session_epoch: if is_last { CLOSE_EPOCH } else { self.epoch },
            is_renew_ack: false,
            topics: by_topic(partitions)
                .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                .collect(),
        };
        let response =
            self.call(&request, Duration::ZERO, |it| (it.error_code, it.error_message.clone())).await?;
        flatten(response.responses.into_iter().map(|it| (it.topic_id, it.partitions))).try_for_each(
            |(topic, it)| self.check((topic, it.partition_index), it.error_code, it.error_message),
        )
    }

    /// Decodes a response, and holds its records. Returns them with the first error of any partition.
    pub(super) fn hold(&mut self, acquired: Acquired) -> (Vec<ShareRecord>, Result<(), Error>) {
        let (mut records, mut result) = (Vec::new(), Ok(()));
        let Acquired { partitions, requested, locked_until } = acquired;
        for (topic_id, response) in partitions {
            let key = (topic_id, response.partition_index);
            result = result.and(self.check(key, response.error_code, response.error_message));
            if response.acquired_records.is_empty() {
                continue;
            }
            let place = (self.topic_name(topic_id).into(), PartitionIndex(key.1));
            let decoded =
                decode_all(place, &response.records.into_bytes(), self.link.shared.config.check_crcs);
            // Unreadable records are released, so that they reach the delivery limit.
            let missing = if decoded.is_ok() { GAP } else { AcknowledgeType::Release as i8 };
            result = result.and(decoded.as_ref().map(drop).map_err(Error::clone));
            let mut decoded = decoded.unwrap_or_default().into_iter().peekable();
            for range in response.acquired_records {
                let mut types = Vec::new();
                while let Some((record, timestamp_type)) =
                    decoded.next_if(|(it, _)| it.offset.0 <= range.last_offset)
                {
                    let Ok(index) = usize::try_from(record.offset.0 - range.first_offset) else { continue };
                    types.resize(index, missing);
                    types.push(UNDECIDED);
                    let lock_epoch = LeaderEpoch(response.current_leader.leader_epoch);
                    let delivery_count = range.delivery_count;
                    records.push(ShareRecord {
                        record,
                        timestamp_type,
                        delivery_count,
                        requested,
                        locked_until,
                        lock_epoch,
                        topic_id,
                    });
                }
                // The offsets after the last record need only one type, however many they are.
                let end = range.first_offset + types.len() as i64;
                let batches = [(range.first_offset, end - 1, types), (end, range.last_offset, vec![missing])];
                for (first_offset, last_offset, acknowledge_types) in
                    batches.into_iter().filter(|it| it.0 <= it.1)
                {
                    let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types };
                    self.held.entry(key).or_default().push(batch);
                }
            }
        }
        (records, result)
    }

    fn take_acknowledgements(
        &mut self,
        undecided: AcknowledgeType,
    ) -> BTreeMap<Key, Vec<AcknowledgementBatch>> {
        for types in self.held.values_mut().flatten().map(|it| &mut it.acknowledge_types) {
            types.iter_mut().filter(|kind| **kind == UNDECIDED).for_each(|kind| *kind = undecided as i8);
            if types.iter().all(|kind| *kind == types[0]) {
                types.truncate(1);
            }
        }
        std::mem::take(&mut self.held)
    }

    /// After a failure or a cancellation the session's epoch is unknown, so the next fetch opens another.
    async fn call<R: Request>(
        &mut self,
        request: &R,
        wait: Duration,
        error: impl FnOnce(&R::Response) -> (i16, Option<String>),
    ) -> Result<R::Response, Error> {
        let (epoch, partitions) =
            (std::mem::replace(&mut self.epoch, OPEN_EPOCH), std::mem::take(&mut self.partitions));
        let Link { shared, lane, .. } = &*self.link;
        let connection = shared.broker(self.broker, lane.lane()).await?;
        let response = connection.call(request, shared.config.request_timeout + wait).await?;
        let (code, message) = error(&response);
        BrokerError::check(code, message)
            .map_err(|error| Error::broker(format!("the share session on broker {}", self.broker), error))?;
        (self.epoch, self.partitions) = (epoch.checked_add(1).unwrap_or(1), partitions);
        Ok(response)
    }

    fn topic_name(&self, id: Uuid) -> String {
        let view = self.link.shared.metadata_cache.view();
        let topic = view.topics.values().find(|topic| topic.id.is_some_and(|it| it.0 == id));
        topic.map_or_else(|| id.to_string(), |topic| topic.name.clone())
    }

    fn check(&self, (topic, index): Key, code: i16, message: Option<String>) -> Result<(), Error> {
        BrokerError::check(code, message)
            .map_err(|error| Error::broker(format!("partition {}-{index}", self.topic_name(topic)), error))
    }
}
