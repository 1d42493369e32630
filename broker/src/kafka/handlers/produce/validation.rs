//! The checks of a Produce request that need no replica: permissions, whether the partitions exist, and the
//! framing of each payload. A request with several faults gets the error that Kafka would report.

use std::collections::BTreeMap;

use minikafka_model::ErrorCode;
use minikafka_model::acl::Operation;
use minikafka_model::topic::is_internal;
use minikafka_wire::produce::{TopicData, TopicResponse};

use super::slot::{Slot, State};
use crate::kafka::authorization::Access;
use crate::kafka::cluster_view::{ClusterView, topic_key};
use crate::kafka::payload::{Payload, payload};

/// First version that identifies topics by id.
const BY_ID: i16 = 13;
/// First version that may carry zstd.
const ZSTD: i16 = 7;
/// Up to this many partitions are checked for repeats by comparing them in pairs, which needs no allocation.
const FEW_PARTITIONS: usize = 8;

/// Whether this broker's metadata has every partition of the request.
pub(super) fn all_exist(topic_data: &[TopicData], version: i16, view: &ClusterView<'_>) -> bool {
    topic_data.iter().all(|data| {
        let key = topic_key(version >= BY_ID, &data.name, data.topic_id);
        data.partition_data.iter().all(|partition| view.partition(&key, partition.index).is_ok())
    })
}

/// Runs the checks that need no replica, in Kafka's order. Returns the topics of the response, which have no
/// results yet, and a slot for each partition.
pub(super) fn validate(
    topic_data: Vec<TopicData>,
    has_transactional_id: bool,
    version: i16,
    view: &ClusterView<'_>,
    access: Option<&Access>,
) -> (Vec<TopicResponse>, Vec<Slot>) {
    let mut slots = Vec::with_capacity(topic_data.iter().map(|data| data.partition_data.len()).sum());
    let mut topics = Vec::with_capacity(topic_data.len());
    let mut scan = TransactionScan { has_transactional_id, is_running: true, request_error: None };

    for (topic, data) in topic_data.into_iter().enumerate() {
        let key = topic_key(version >= BY_ID, &data.name, data.topic_id);
        let allowed = access.map_or(Ok(()), |access| access.topic_by_key(Operation::Write, &key));
        let is_internal_topic = view.topic(&key).is_ok_and(|topic| is_internal(&topic.name));
        let partition_responses = Vec::with_capacity(data.partition_data.len());
        topics.push(TopicResponse { name: data.name, topic_id: data.topic_id, partition_responses });

        for partition in data.partition_data {
            let at = allowed.and_then(|()| view.partition(&key, partition.index));
            let payload = payload(partition.records);
            scan.inspect(&payload);

            let refusal = match at {
                Ok(_) => check_batch(&payload, version, is_internal_topic, &mut scan),
                Err(code) => Some(code),
            };
            let state = initial_state(payload);
            let mut slot =
                Slot { topic, index: partition.index, at: at.ok(), guard: None, state, refused: None };
            if let Some(code) = refusal {
                slot.refuse(State::Failed(code, None));
            }
            slots.push(slot);
        }
    }

    merge_repeated(&topics, &mut slots);
    if let Some((code, message)) = scan.request_error {
        for slot in &mut slots {
            slot.refuse(State::Failed(code, message.clone()));
        }
    }
    (topics, slots)
}

fn initial_state(payload: Payload) -> State {
    match payload {
        Payload::Batch(records, _) => State::Payload(records),
        Payload::Invalid => State::Failed(ErrorCode::InvalidRecord, None),
        Payload::Corrupt(message) | Payload::Unreadable(message) => {
            State::Failed(ErrorCode::CorruptMessage, Some(message))
        }
    }
}

/// Returns the error, if any, of a well-framed batch for a partition that exists, and to which the client may
/// write.
fn check_batch(
    payload: &Payload,
    version: i16,
    is_internal_topic: bool,
    scan: &mut TransactionScan,
) -> Option<ErrorCode> {
    let Payload::Batch(_, attributes) = payload else { return None };

    if version < ZSTD && attributes.is_unknown_codec() {
        // Kafka looks the codec up to rule out zstd, and an unknown one then fails the entire request.
        scan.fail_request(ErrorCode::UnknownServerError);
        Some(ErrorCode::UnknownServerError)
    } else if version < ZSTD && attributes.is_zstd() {
        Some(ErrorCode::UnsupportedCompressionType)
    } else if is_internal_topic {
        Some(ErrorCode::InvalidTopicException)
    } else {
        None
    }
}

/// Before any other check, Kafka scans the first batch of each payload until it finds a transactional one. An
/// unreadable payload during that scan fails the entire request.
struct TransactionScan {
    /// Whether the request has a transactional id. If the client may not use the id, authorization has
    /// already removed it.
    has_transactional_id: bool,
    /// False once the scan has found a transactional or unreadable batch.
    is_running: bool,
    /// The code and message with which every partition of the request fails.
    request_error: Option<(ErrorCode, Option<String>)>,
}

impl TransactionScan {
    fn inspect(&mut self, payload: &Payload) {
        if !self.is_running {
            return;
        }

        match payload {
            Payload::Unreadable(message) => {
                self.is_running = false;
                // Overrides errors of earlier partitions, because Kafka scans before it checks them.
                self.request_error = Some((ErrorCode::CorruptMessage, Some(message.clone())));
            }
            Payload::Batch(_, attributes) if attributes.is_transactional() => {
                self.is_running = false;
                if !self.has_transactional_id {
                    self.request_error = Some((ErrorCode::TransactionalIdAuthorizationFailed, None));
                }
            }
            Payload::Batch(..) | Payload::Invalid | Payload::Corrupt(_) => {}
        }
    }

    /// Fails the entire request, unless it has already failed.
    fn fail_request(&mut self, code: ErrorCode) {
        self.request_error.get_or_insert((code, None));
    }
}

/// Gives a topic or partition that appears twice a single entry in the response, and rejects that partition.
/// Kafka silently drops the earlier records instead.
fn merge_repeated(topics: &[TopicResponse], slots: &mut Vec<Slot>) {
    // Most requests have a few different partitions of one topic.
    let is_new = |(position, slot): (usize, &Slot)| {
        slots[..position].iter().all(|earlier| earlier.index != slot.index)
    };
    if topics.len() == 1 && slots.len() <= FEW_PARTITIONS && slots.iter().enumerate().all(is_new) {
        return;
    }

    // For each topic entry, the position of the first entry of the same topic.
    let mut first_by_topic = BTreeMap::new();
    let mut first_positions = Vec::with_capacity(topics.len());
    for (position, topic) in topics.iter().enumerate() {
        first_positions.push(*first_by_topic.entry((&topic.name, topic.topic_id)).or_insert(position));
    }

    // Keep only the first slot of each partition, under the first entry of its topic.
    let mut occurrences = BTreeMap::<_, u32>::new();
    slots.retain_mut(|slot| {
        slot.topic = first_positions[slot.topic];
        let count = occurrences.entry((slot.topic, slot.index)).or_default();
        *count += 1;
        *count == 1
    });

    // An unknown or unauthorized partition keeps that error.
    for slot in
        slots.iter_mut().filter(|slot| slot.at.is_some() && occurrences[&(slot.topic, slot.index)] > 1)
    {
        let message = "The same partition appears more than once in this request.".to_owned();
        slot.refuse(State::Failed(ErrorCode::InvalidRecord, Some(message)));
    }
}
