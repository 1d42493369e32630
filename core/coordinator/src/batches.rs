//! Packs the records of many operations into few batches.
//!
//! The shard (`shard.rs`) packs the records after each operation, and appends the batches at its next poll. A
//! batch is replicated entirely or not at all, so an operation whose records share one batch is atomic.

use bytes::Bytes;
use minikafka_model::WallMs;
use minikafka_model::batch::{BatchBuilder, CompressionType, Marker, ProducerStamp};

use crate::log::{Content, ShardError};

/// A key, and a value unless the record is a tombstone.
pub(crate) type KeyValue = (Bytes, Option<Bytes>);

/// A batch that has yet to be appended.
#[derive(Debug)]
pub(crate) enum Unwritten {
    /// Records, with their producer if they are transactional.
    Records(BatchBuilder, Option<ProducerStamp>),
    /// A transaction marker, and whether it raises the producer's epoch (KIP-890).
    Marker(Marker, bool),
}

impl Unwritten {
    /// The number of offsets that the batch will take.
    pub(crate) fn count(&self) -> i64 {
        match self {
            Unwritten::Records(batch, _) => batch.count().into(),
            Unwritten::Marker(..) => 1,
        }
    }

    /// Whether non-transactional records of `bytes` may join this batch.
    fn accepts(&self, bytes: usize, max_bytes: usize) -> bool {
        match self {
            Unwritten::Records(batch, None) => batch.size() + bytes <= max_bytes,
            Unwritten::Records(_, Some(_)) | Unwritten::Marker(..) => false,
        }
    }

    /// Encodes the batch for its append.
    pub(crate) fn finish(self) -> Result<Content, ShardError> {
        match self {
            Unwritten::Records(mut batch, producer) => {
                if producer.is_some() {
                    batch.set_transactional();
                }
                let batch = batch.finish(CompressionType::None, producer);
                batch.map(Content::Records).map_err(|error| ShardError::Encode(error.into()))
            }
            Unwritten::Marker(marker, v2) => Ok(Content::Marker(marker, v2)),
        }
    }
}

/// Adds the records of one operation. They share a batch unless together they exceed `max_bytes`.
pub(crate) fn pack(batches: &mut Vec<Unwritten>, records: &[KeyValue], now: WallMs, max_bytes: usize) {
    let size = |(key, value): &KeyValue| BatchBuilder::size_of_record(Some(key), value.as_deref(), &[]);
    for (index, record) in records.iter().enumerate() {
        // The first record needs space for all the records, so that the operation does not begin in a batch
        // that has space for only a part of it.
        let needed = if index == 0 { records.iter().map(size).sum() } else { size(record) };
        if !batches.last().is_some_and(|last| last.accepts(needed, max_bytes)) {
            batches.push(Unwritten::Records(BatchBuilder::with_capacity(needed.min(max_bytes)), None));
        }

        let Some(Unwritten::Records(batch, _)) = batches.last_mut() else { unreachable!("a batch is open") };
        let (key, value) = record;
        batch.push(now.0, Some(key), value.as_deref(), &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_split_only_if_it_exceeds_a_batch() {
        let mut batches = Vec::new();
        for count in [1, 2, 2, 0, 6] {
            pack(&mut batches, &vec![(Bytes::from(vec![0; 1000]), None); count], WallMs(0), 4500);
        }
        assert_eq!(batches.iter().map(Unwritten::count).collect::<Vec<_>>(), [3, 2, 4, 2]);
    }
}
