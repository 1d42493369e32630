//! A member's share session with one broker, and the records that it holds there.
//!
//! The broker remembers the session's partitions, so a ShareFetch names only changes and acknowledgements.
//! Its response has entire batches, and the ranges of offsets in them that this member has *acquired*. The
//! session *holds* each acquired offset until its next request acknowledges it, even one without a record:
//!
//! ```text
//! acquired offset   10       11          12         13
//! record            yes      compacted   yes        yes
//! held as           Reject   GAP         UNDECIDED  UNDECIDED    after the application has rejected 10
//! sent as           Reject   GAP         Accept     Accept
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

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
/// Stands for a record that the application has not acknowledged. It is never sent.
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
    /// How often it has been delivered to the group, including this time.
    pub delivery_count: i16,
    /// When the fetch that acquired it was sent.
    pub requested: Instant,
    /// The lock lasts at least until this time, unless the connection ends or the partition's leader changes.
    pub locked_until: Instant,
    /// The epoch of the leader that holds the lock. Apache Kafka always reports 0.
    pub lock_epoch: LeaderEpoch,
    topic_id: Uuid,
}

/// The connections and settings that all sessions of a member share.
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

/// The two results of a ShareFetch, which can fail independently.
pub(super) struct FetchOutcome {
    pub(super) acknowledged: Result<(), Error>,
    pub(super) acquired: Result<Acquired, Error>,
}

/// What becomes of a session after a ShareAcknowledge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Afterwards {
    Continue,
    Close,
}

/// The client's side of a share session with one broker.
pub(super) struct Session {
    link: Arc<Link>,
    pub(super) broker: BrokerId,
    /// The epoch of the next request. `OPEN_EPOCH` opens a new session.
    epoch: i32,
    /// The partitions that the broker has in this session.
    partitions: BTreeSet<Key>,
    /// The acquired ranges in offset order, with an acknowledge type for each offset or one for an entire
    /// range.
    held: BTreeMap<Key, Vec<AcknowledgementBatch>>,
}

impl Session {
    pub(super) fn new(link: Arc<Link>, broker: BrokerId) -> Session {
        Session { link, broker, epoch: OPEN_EPOCH, partitions: BTreeSet::new(), held: BTreeMap::new() }
    }

    pub(super) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether the session has neither records to acknowledge nor partitions to remove.
    pub(super) fn is_unused(&self) -> bool {
        self.held.is_empty() && self.partitions.is_empty()
    }

    /// Sets a record's acknowledge type. Returns `false` if the session does not hold the record.
    pub(super) fn mark(&mut self, record: &ShareRecord, kind: AcknowledgeType) -> bool {
        let Some(held_type) = self.held_type(record) else { return false };
        *held_type = kind as i8;
        true
    }

    /// The acknowledge type that is held for a record, or `None` if the session does not hold it.
    fn held_type(&mut self, record: &ShareRecord) -> Option<&mut i8> {
        let Offset(offset) = record.record.offset;
        let ranges = self.held.get_mut(&(record.topic_id, record.record.partition.0))?;
        let index = ranges.partition_point(|range| range.last_offset < offset);
        let range = ranges.get_mut(index)?;
        range.acknowledge_types.get_mut(usize::try_from(offset - range.first_offset).ok()?)
    }

    /// Sends the acknowledgements, accepting the undecided records, and fetches from `wanted`.
    pub(super) async fn fetch(&mut self, wanted: BTreeSet<Key>) -> FetchOutcome {
        let has_acknowledgements = self.holds_records();
        let request = self.next_fetch_request(wanted);

        let sent = Instant::now();
        let max_wait = self.link.shared.config.fetch_max_wait;
        let call =
            self.call(&request, max_wait, |response| (response.error_code, response.error_message.clone()));
        let response = match call.await {
            Ok(response) => response,
            Err(error) => {
                let acknowledged = if has_acknowledgements { Err(error.clone()) } else { Ok(()) };
                return FetchOutcome { acknowledged, acquired: Err(error) };
            }
        };

        let topics = response.responses.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        let partitions: Vec<_> = flatten(topics).collect();
        let acknowledged = partitions.iter().try_for_each(|(topic_id, partition)| {
            let key = (*topic_id, partition.partition_index);
            self.check(key, partition.acknowledge_error_code, partition.acknowledge_error_message.clone())
        });

        // The locks began at some time after `sent`, so they last at least this long.
        let lock = Duration::from_millis(response.acquisition_lock_timeout_ms.max(0).unsigned_abs().into());
        let acquired = Acquired { partitions, requested: sent, locked_until: sent + lock };
        FetchOutcome { acknowledged, acquired: Ok(acquired) }
    }

    /// Moves the acknowledgements into a request that changes the session's partitions to `wanted`.
    fn next_fetch_request(&mut self, wanted: BTreeSet<Key>) -> ShareFetchRequest {
        let mut named = self.take_acknowledgements(AcknowledgeType::Accept);
        for added in wanted.difference(&self.partitions) {
            named.entry(*added).or_default();
        }

        // Naming a partition adds it to the session, even if it is named only for its acknowledgements.
        let in_session: BTreeSet<Key> = self.partitions.iter().chain(named.keys()).copied().collect();
        let forgotten = by_topic(in_session.difference(&wanted).copied())
            .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
            .collect();
        self.partitions = wanted;

        let partitions = named.into_iter().map(|((topic, partition_index), acknowledgement_batches)| {
            (topic, FetchPartition { partition_index, acknowledgement_batches, ..Default::default() })
        });
        let config = &self.link.shared.config;
        ShareFetchRequest {
            group_id: Some(config.group_id.clone()),
            member_id: Some(self.link.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: millis(config.fetch_max_wait),
            min_bytes: config.fetch_min_bytes.try_into().unwrap_or(i32::MAX),
            max_bytes: config.fetch_max_bytes.try_into().unwrap_or(i32::MAX),
            max_records: self.link.max_records,
            batch_size: self.link.max_records,
            topics: by_topic(partitions)
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions })
                .collect(),
            forgotten_topics_data: forgotten,
            ..Default::default()
        }
    }

    /// Sends the acknowledgements without a fetch. Undecided records are accepted, or released on closing.
    pub(super) async fn acknowledge(&mut self, afterwards: Afterwards) -> Result<(), Error> {
        let is_last = afterwards == Afterwards::Close;
        let undecided = if is_last { AcknowledgeType::Release } else { AcknowledgeType::Accept };
        let named = self.take_acknowledgements(undecided);
        // Skip the request if it would be empty, or if no session is open: only a fetch can open one.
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
        let response = self
            .call(&request, Duration::ZERO, |response| (response.error_code, response.error_message.clone()))
            .await?;

        let topics = response.responses.into_iter().map(|topic| (topic.topic_id, topic.partitions));
        for (topic_id, partition) in flatten(topics) {
            self.check((topic_id, partition.partition_index), partition.error_code, partition.error_message)?;
        }
        Ok(())
    }

    /// Decodes a response, and holds its records. Returns them with the errors of all partitions.
    pub(super) fn hold(&mut self, acquired: Acquired) -> (Vec<ShareRecord>, Vec<Error>) {
        debug_assert!(!self.holds_records(), "a fetch takes all acknowledgements of the previous one");

        let Acquired { partitions, requested, locked_until } = acquired;
        let mut records = Vec::new();
        let mut errors = Vec::new();
        for (topic_id, response) in partitions {
            let key = (topic_id, response.partition_index);
            errors.extend(self.check(key, response.error_code, response.error_message).err());
            if response.acquired_records.is_empty() {
                continue;
            }

            let partition = (self.topic_name(topic_id).into(), PartitionIndex(response.partition_index));
            let (decoded, unreadable) = decode_all(
                partition,
                Some(minikafka_model::TopicId(topic_id)),
                &response.records.into_bytes(),
                self.link.shared.config.check_crcs,
            );
            // Unreadable records are released, so that they reach the delivery limit.
            let without_record = if unreadable.is_empty() { GAP } else { AcknowledgeType::Release as i8 };
            errors.extend(unreadable);

            let mut decoded = decoded.into_iter().peekable();
            for range in response.acquired_records {
                let mut types = Vec::new();
                while let Some(record) = decoded.next_if(|record| record.offset.0 <= range.last_offset) {
                    // Skip a record before the range: it is in a fetched batch, but was not acquired.
                    let Ok(index) = usize::try_from(record.offset.0 - range.first_offset) else { continue };
                    types.resize(index, without_record);
                    types.push(UNDECIDED);
                    records.push(ShareRecord {
                        record,
                        delivery_count: range.delivery_count,
                        requested,
                        locked_until,
                        lock_epoch: LeaderEpoch(response.current_leader.leader_epoch),
                        topic_id,
                    });
                }

                // The offsets after the last record form a second range, with one type for all of them.
                let after_records = range.first_offset + types.len() as i64;
                self.hold_range(key, range.first_offset, after_records - 1, types);
                self.hold_range(key, after_records, range.last_offset, vec![without_record]);
            }
        }
        (records, errors)
    }

    /// Holds a range of offsets, unless it is empty.
    fn hold_range(&mut self, key: Key, first_offset: i64, last_offset: i64, acknowledge_types: Vec<i8>) {
        if first_offset <= last_offset {
            let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types };
            self.held.entry(key).or_default().push(batch);
        }
    }

    /// Takes all held ranges for a request, and gives the undecided records the type `undecided`.
    fn take_acknowledgements(
        &mut self,
        undecided: AcknowledgeType,
    ) -> BTreeMap<Key, Vec<AcknowledgementBatch>> {
        for types in self.held.values_mut().flatten().map(|range| &mut range.acknowledge_types) {
            types.iter_mut().filter(|kind| **kind == UNDECIDED).for_each(|kind| *kind = undecided as i8);
            // On the wire, a single type applies to the entire range.
            if types.iter().all(|kind| *kind == types[0]) {
                types.truncate(1);
            }
        }
        std::mem::take(&mut self.held)
    }

    /// Sends a request that the broker may hold for `wait`, and advances the epoch. `top_level_error` reads
    /// the error code and message of the response.
    async fn call<R: Request>(
        &mut self,
        request: &R,
        wait: Duration,
        top_level_error: impl FnOnce(&R::Response) -> (i16, Option<String>),
    ) -> Result<R::Response, Error> {
        // After a failure or a cancellation the broker's epoch is unknown, and the next fetch must open
        // another session. So the state is reset now, and restored only on success.
        let epoch = std::mem::replace(&mut self.epoch, OPEN_EPOCH);
        let partitions = std::mem::take(&mut self.partitions);

        let Link { shared, lane, .. } = &*self.link;
        let connection = shared.broker(self.broker, lane.lane()).await?;
        let response = connection.call(request, shared.config.request_timeout + wait).await?;
        let (code, message) = top_level_error(&response);
        BrokerError::check(code, message)
            .map_err(|error| Error::broker(format!("the share session on broker {}", self.broker), error))?;

        // The epoch wraps to 1, because 0 and -1 open and close a session.
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        self.partitions = partitions;
        Ok(response)
    }

    /// The topic's name, or its id as text if the metadata lacks it.
    fn topic_name(&self, id: Uuid) -> String {
        let view = self.link.shared.metadata_cache.view();
        let topic = view.topics.values().find(|topic| topic.id.is_some_and(|known| known.0 == id));
        topic.map_or_else(|| id.to_string(), |topic| topic.name.clone())
    }

    fn check(&self, (topic, index): Key, code: i16, message: Option<String>) -> Result<(), Error> {
        BrokerError::check(code, message)
            .map_err(|error| Error::broker(format!("partition {}-{index}", self.topic_name(topic)), error))
    }
}
