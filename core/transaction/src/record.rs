//! Encodes and decodes the records of `__transaction_state`.
//!
//! The key is a transactional id, and the value its entire state, so compaction need keep only the last
//! record. An absent time, producer id or epoch is stored as -1.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{PartitionIndex, ProducerId, WallMs};
use minikafka_wire::transaction_state::{TransactionKey, TransactionValue};
use minikafka_wire::{WireError, embedded};

use crate::message::TransactionContext;
use crate::state::{Producer, Transaction, TransactionState};

/// The first two bytes of a key.
const KEY_TYPE: i16 = 0;
/// The value version that is written. It is the only flexible one.
const VERSION: i16 = 1;
/// The `client_transaction_version` of a transaction that ends with an epoch change (KIP-890).
const TRANSACTION_V2: i16 = 2;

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

/// Writes the state of an id, or a tombstone for `None`. An encoding error rolls the shard back.
pub(crate) fn write(cx: &mut TransactionContext, id: &str, transaction: Option<&Transaction>) {
    let key = embedded::encode(&TransactionKey { transactional_id: id.to_owned() }, KEY_TYPE, false);
    match (key, transaction.map(encode).transpose()) {
        (Ok(key), Ok(value)) => cx.write(key, value),
        (Err(error), _) | (_, Err(error)) => cx.abort(error),
    }
}

fn encode(transaction: &Transaction) -> Result<Bytes, WireError> {
    let is_empty = transaction.state == TransactionState::Empty;
    let value = TransactionValue {
        producer_id: transaction.producer.id.0,
        producer_epoch: transaction.producer.epoch.0,
        timeout_ms: transaction.timeout_ms,
        status: transaction.state as i8,
        partitions: if is_empty { None } else { Some(transaction.topics()) },
        last_update_timestamp_ms: transaction.updated.0,
        start_timestamp_ms: transaction.started.map_or(-1, |time| time.0),
        previous_producer_id: transaction.previous.map_or(-1, |previous| previous.id.0),
        last_producer_epoch: transaction.previous.map_or(-1, |previous| previous.epoch.0),
        next_producer_id: transaction.next_id.map_or(-1, |id| id.0),
        client_transaction_version: if transaction.v2 { TRANSACTION_V2 } else { 0 },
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

/// Decodes the state of an id. An unknown version or state fails the load, because skipping the record would
/// leave the id in an outdated state.
pub(crate) fn decode_value(value: &Bytes) -> Result<Transaction, ReplayError> {
    let stored: TransactionValue = match embedded::version(value)? {
        version @ 0..=VERSION => embedded::decode(value, version == VERSION)?,
        version => return Err(ReplayError::UnknownVersion(version)),
    };

    let state = TransactionState::ALL.into_iter().find(|state| *state as i8 == stored.status);
    let partitions = stored.partitions.into_iter().flatten().flat_map(|topic| {
        let name = Arc::from(topic.topic);
        topic.partitions.into_iter().map(move |index| (Arc::clone(&name), PartitionIndex(index)))
    });
    let previous = Producer::new(stored.previous_producer_id, stored.last_producer_epoch);

    Ok(Transaction {
        producer: Producer::new(stored.producer_id, stored.producer_epoch),
        state: state.ok_or(ReplayError::UnknownState(stored.status))?,
        timeout_ms: stored.timeout_ms,
        started: (stored.start_timestamp_ms >= 0).then_some(WallMs(stored.start_timestamp_ms)),
        partitions: partitions.collect(),
        updated: WallMs(stored.last_update_timestamp_ms),
        previous: (stored.last_producer_epoch >= 0).then_some(previous),
        next_id: (stored.next_producer_id >= 0).then_some(ProducerId(stored.next_producer_id)),
        v2: stored.client_transaction_version >= TRANSACTION_V2,
    })
}
