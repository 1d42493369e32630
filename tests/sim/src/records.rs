//! Encodes and decodes the workload's records. Each batch holds one, whose value starts with its id.

use bytes::Bytes;
use minikafka_history::RecordId;
use minikafka_model::batch::{
    BatchBuilder, BatchHeader, CompressionType, HEADER_BYTES, ProducerStamp, Records, split_batches,
};
use minikafka_model::{LeaderEpoch, Offset, WallMs};
use minikafka_storage::{Log, LogError, ReadLimit};

/// A record as it is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    pub(crate) offset: Offset,
    pub(crate) epoch: Option<LeaderEpoch>,
    pub(crate) timestamp: WallMs,
    pub(crate) id: RecordId,
}

/// The producer of tombstones. Having no value, they keep their sequence in the key.
pub(crate) const DELETER: u16 = 1001;

pub(crate) fn is_tombstone(id: RecordId) -> bool {
    id.producer == DELETER
}

/// Most records share a few keys. Every seventh has one that seldom recurs.
pub(crate) fn key(id: RecordId) -> u8 {
    if id.sequence.is_multiple_of(7) || is_tombstone(id) {
        id.sequence as u8
    } else {
        (id.sequence % 5) as u8
    }
}

pub(crate) fn encode(id: RecordId, timestamp: WallMs, stamp: Option<ProducerStamp>, padding: usize) -> Bytes {
    let mut value = (u64::from(id.producer) << 32 | u64::from(id.sequence)).to_be_bytes().to_vec();
    value.resize(value.len() + padding, 0);
    let mut builder = BatchBuilder::new();
    builder.push(timestamp.0, Some(&[key(id)]), (!is_tombstone(id)).then_some(&value[..]), &[]);
    builder.finish(CompressionType::None, stamp).expect("nothing is compressed")
}

pub(crate) fn decode(batches: Bytes) -> impl Iterator<Item = Record> {
    split_batches(batches)
        .filter(|batch| !batch.as_ref().is_ok_and(|batch| batch.len() == HEADER_BYTES))
        .map(|batch| batch.ok().as_ref().and_then(decode_batch).expect("a log served a malformed batch"))
}

/// The records of all intact batches in a file, wherever they start.
pub(crate) fn salvage(file: &Bytes) -> Vec<Record> {
    let (mut position, mut records) = (0, Vec::new());
    while position + HEADER_BYTES <= file.len() {
        let header = BatchHeader::parse_prefix(&file[position..]).ok();
        let batch = header.filter(|it| position + it.size <= file.len()).and_then(|header| {
            let batch = file.slice(position..position + header.size);
            header.verify(&batch).is_ok().then_some(batch)
        });
        position += batch.as_ref().map_or(1, Bytes::len);
        records.extend(batch.as_ref().and_then(decode_batch));
    }
    records
}

fn decode_batch(batch: &Bytes) -> Option<Record> {
    let header = BatchHeader::parse(batch).ok()?;
    let record = Records::of(batch).ok()?.next()?.ok()?;
    let id = match record.value {
        Some(value) => {
            let value = u64::from_be_bytes(*value.first_chunk()?);
            RecordId { producer: (value >> 32) as u16, sequence: value as u32 }
        }
        None => RecordId { producer: DELETER, sequence: (*record.key?.first()?).into() },
    };
    Some(Record {
        offset: record.offset,
        epoch: header.leader_epoch,
        timestamp: WallMs(header.max_timestamp),
        id,
    })
}

/// Reads the records that the log holds in `from..upto`.
pub(crate) fn read(log: &Log, from: Offset, upto: Offset) -> Result<Vec<Record>, LogError> {
    let reader = log.reader();
    let (mut next, mut records) = (from.max(reader.start_offset()), Vec::new());
    while next < upto {
        let read = reader.read(next, ReadLimit { max_bytes: 1 << 20, upto, at_least_one: true })?;
        let Some(end) = read.end else { break };
        records.extend(decode(read.records));
        next = end;
    }
    Ok(records)
}
