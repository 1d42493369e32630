//! Packs the records of many operations into few batches.

use bytes::Bytes;
use minikafka_model::WallMs;
use minikafka_model::batch::BatchBuilder;

/// A key, and a value unless the record is a tombstone.
pub(crate) type KeyValue = (Bytes, Option<Bytes>);

/// Adds the records of one operation. They share a batch unless together they exceed `max_bytes`.
pub(crate) fn pack(batches: &mut Vec<BatchBuilder>, records: &[KeyValue], now: WallMs, max_bytes: usize) {
    let size = |(key, value): &KeyValue| BatchBuilder::size_of_record(Some(key), value.as_deref(), &[]);
    for (index, record) in records.iter().enumerate() {
        let needed = if index == 0 { records.iter().map(size).sum() } else { size(record) };
        if batches.last().is_none_or(|batch| batch.size() + needed > max_bytes) {
            batches.push(BatchBuilder::with_capacity(needed.min(max_bytes)));
        }
        let batch = batches.last_mut().expect("a batch is open");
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
        assert_eq!(batches.iter().map(BatchBuilder::count).collect::<Vec<_>>(), [3, 2, 4, 2]);
    }
}
