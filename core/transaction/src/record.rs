//! Encodes and decodes the records of `__transaction_state`.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{PartitionIndex, ProducerId, WallMs};
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};
use minikafka_wire::{WireError, embedded};

use crate::message::TransactionContext;
use crate::state::{Producer, Transaction, TransactionState};

const KEY_TYPE: i16 = 0;
const VERSION: i16 = 1;

/// A record of `__transaction_state` that cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The key or the value is malformed.
    #[error(transparent)]
    Malformed(#[from] WireError),
    /// The value was written by a newer release.
    #[error("the value has the unknown version {0}; upgrade this broker")]
    UnknownVersion(i16),
    /// The state was written by a newer release.
    #[error("the transaction has the unknown state {0}; upgrade this broker")]
    UnknownState(i8),
}

/// Writes the state of an id, or its tombstone.
pub(crate) fn write(cx: &mut TransactionContext, id: &str, transaction: Option<&Transaction>) {
    let key = embedded::encode(&TransactionKey { transactional_id: id.to_owned() }, KEY_TYPE, false);
    match (key, transaction.map(encode).transpose()) {
        (Ok(key), Ok(value)) => cx.write(key, value),
        (Err(error), _) | (_, Err(error)) => cx.abort(error),
    }
}

fn encode(it: &Transaction) -> Result<Bytes, WireError> {
    let value = TransactionValue {
        producer_id: it.producer.id.0,
        producer_epoch: it.producer.epoch.0,
        timeout_ms: it.timeout_ms,
        status: it.state as i8,
        partitions: (it.state != TransactionState::Empty).then(|| it.topics()),
        last_update_timestamp_ms: it.updated.0,
        start_timestamp_ms: it.started.map_or(-1, |time| time.0),
        previous_producer_id: it.previous.map_or(-1, |previous| previous.id.0),
        last_producer_epoch: it.previous.map_or(-1, |previous| previous.epoch.0),
        next_producer_id: it.next_id.map_or(-1, |id| id.0),
        client_transaction_version: if it.v2 { 2 } else { 0 },
    };
    embedded::encode(&value, VERSION, true)
}

/// Returns the transactional id, or `None` for a record type of a newer release.
pub(crate) fn decode_key(key: &Bytes) -> Result<Option<Arc<str>>, ReplayError> {
    if embedded::version(key)? != KEY_TYPE {
        return Ok(None);
    }
    Ok(Some(embedded::decode::<TransactionKey>(key, false)?.transactional_id.into()))
}

pub(crate) fn decode_value(value: &Bytes) -> Result<Transaction, ReplayError> {
    let it: TransactionValue = match embedded::version(value)? {
        version @ 0..=VERSION => embedded::decode(value, version == VERSION)?,
        version => return Err(ReplayError::UnknownVersion(version)),
    };
    let state = TransactionState::ALL.into_iter().find(|state| *state as i8 == it.status);
    let partitions = it.partitions.into_iter().flatten().flat_map(|topic| {
        let name = Arc::from(topic.topic);
        topic.partitions.into_iter().map(move |index| (Arc::clone(&name), PartitionIndex(index)))
    });
    Ok(Transaction {
        producer: Producer::new(it.producer_id, it.producer_epoch),
        state: state.ok_or(ReplayError::UnknownState(it.status))?,
        timeout_ms: it.timeout_ms,
        started: (it.start_timestamp_ms >= 0).then_some(WallMs(it.start_timestamp_ms)),
        partitions: partitions.collect(),
        updated: WallMs(it.last_update_timestamp_ms),
        previous: (it.last_producer_epoch >= 0)
            .then_some(Producer::new(it.previous_producer_id, it.last_producer_epoch)),
        next_id: (it.next_producer_id >= 0).then_some(ProducerId(it.next_producer_id)),
        v2: it.client_transaction_version >= 2,
    })
}
