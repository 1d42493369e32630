//! The checks of a Produce request that need no replica.

use std::collections::BTreeMap;

use minikafka_model::ErrorCode;
use minikafka_model::acl::Operation;
use minikafka_wire::produce::{TopicData, TopicResponse};

use super::slot::{Slot, State};
use crate::kafka::authorization::Access;
use crate::kafka::cluster_view::{ClusterView, is_internal, topic_key};
use crate::kafka::payload::{Payload, payload};

const BY_ID: i16 = 13;
/// First version that may carry zstd.
const ZSTD: i16 = 7;
/// Up to this many partitions are compared in pairs, which needs no allocation.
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
    let mut slots = Vec::with_capacity(topic_data.iter().map(|it| it.partition_data.len()).sum());
    let mut topics = Vec::with_capacity(topic_data.len());
    let mut scan = TransactionScan { known_id: has_transactional_id, open: true, refused: None };
    for (topic, data) in topic_data.into_iter().enumerate() {
        let key = topic_key(version >= BY_ID, &data.name, data.topic_id);
        let allowed = access.map_or(Ok(()), |access| access.topic_by_key(Operation::Write, &key));
        let internal = view.topic(&key).is_ok_and(|topic| is_internal(&topic.name));
        let partition_responses = Vec::with_capacity(data.partition_data.len());
        topics.push(TopicResponse { name: data.name, topic_id: data.topic_id, partition_responses });
        for partition in data.partition_data {
            let at = allowed.and_then(|()| view.partition(&key, partition.index));
            let payload = payload(partition.records);
            scan.inspect(&payload);
            let state = match (at, payload) {
                (Err(code), _) => State::Failed(code, None),
                (Ok(_), Payload::Batch(records, header)) => {
                    if version < ZSTD && header.is_unknown_codec() {
                        scan.refuse(ErrorCode::UnknownServerError, None);
                        State::Failed(ErrorCode::UnknownServerError, None)
                    } else if version < ZSTD && header.is_zstd() {
                        State::Failed(ErrorCode::UnsupportedCompressionType, None)
                    } else if internal {
                        State::Failed(ErrorCode::InvalidTopicException, None)
                    } else {
                        State::Payload(records)
                    }
                }
                (Ok(_), Payload::Invalid) => State::Failed(ErrorCode::InvalidRecord, None),
                (Ok(_), Payload::Corrupt(message) | Payload::Unreadable(message)) => {
                    State::Failed(ErrorCode::CorruptMessage, Some(message))
                }
            };
            slots.push(Slot { topic, index: partition.index, at: at.ok(), guard: None, state });
        }
    }
    merge_repeated(&topics, &mut slots);
    if let Some((code, message)) = scan.refused {
        slots.iter_mut().for_each(|slot| slot.state = State::Failed(code, message.clone()));
    }
    (topics, slots)
}

/// Before any other check, Kafka scans the first batch of each payload until it finds a transactional one. An
/// unreadable payload during that scan fails the entire request.
struct TransactionScan {
    known_id: bool,
    /// Whether the scan is still running.
    open: bool,
    refused: Option<(ErrorCode, Option<String>)>,
}

impl TransactionScan {
    fn inspect(&mut self, payload: &Payload) {
        if !self.open {
            return;
        }
        match payload {
            Payload::Unreadable(message) => {
                self.open = false;
                // Overrides errors of earlier partitions, because Kafka scans before it checks them.
                self.refused = Some((ErrorCode::CorruptMessage, Some(message.clone())));
            }
            Payload::Batch(_, header) if header.is_transactional() => {
                self.open = false;
                if !self.known_id {
                    self.refused = Some((ErrorCode::TransactionalIdAuthorizationFailed, None));
                }
            }
            Payload::Batch(..) | Payload::Invalid | Payload::Corrupt(_) => {}
        }
    }

    /// Fails the entire request, unless it has already failed.
    fn refuse(&mut self, code: ErrorCode, message: Option<String>) {
        self.refused.get_or_insert((code, message));
    }
}

/// Gives a topic or partition that appears twice a single entry in the response, and rejects that partition.
/// Kafka silently drops the earlier records instead.
fn merge_repeated(topics: &[TopicResponse], slots: &mut Vec<Slot>) {
    let is_new = |(at, slot): (usize, &Slot)| slots[..at].iter().all(|earlier| earlier.index != slot.index);
    if topics.len() == 1 && slots.len() <= FEW_PARTITIONS && slots.iter().enumerate().all(is_new) {
        return;
    }
    let mut first = BTreeMap::new();
    let places =
        topics.iter().enumerate().map(|(at, it)| *first.entry((&it.name, it.topic_id)).or_insert(at));
    let places: Vec<usize> = places.collect();
    let mut is_repeated = BTreeMap::new();
    slots.retain_mut(|slot| {
        slot.topic = places[slot.topic];
        !*is_repeated.entry((slot.topic, slot.index)).and_modify(|it| *it = true).or_insert(false)
    });
    for slot in slots.iter_mut().filter(|it| it.at.is_some() && is_repeated[&(it.topic, it.index)]) {
        let message = "The same partition appears more than once in this request.".to_owned();
        slot.state = State::Failed(ErrorCode::InvalidRecord, Some(message));
    }
}
