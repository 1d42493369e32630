//! Packs the records of many operations into few batches.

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
    Marker(Marker, bool),
}

impl Unwritten {
    pub(crate) fn count(&self) -> i64 {
        match self {
            Unwritten::Records(batch, _) => batch.count().into(),
            Unwritten::Marker(..) => 1,
        }
    }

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
        let needed = if index == 0 { records.iter().map(size).sum() } else { size(record) };
        if !matches!(batches.last(), Some(Unwritten::Records(it, None)) if it.size() + needed <= max_bytes) {
            batches.push(Unwritten::Records(BatchBuilder::with_capacity(needed.min(max_bytes)), None));
        }
        let Some(Unwritten::Records(batch, _)) = batches.last_mut() else { unreachable!("a batch is open") };
        batch.push(now.0, Some(&record.0), record.1.as_deref(), &[]);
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
