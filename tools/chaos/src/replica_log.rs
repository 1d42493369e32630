//! Reads a replica's segments from disk, without the broker's storage code and without repairing anything.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use minikafka_history::{RecordId, TransactionalRecord};
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, Marker, Record, RecordFormatError, Records, split_batches};

use crate::damage::files_with_suffix;
use crate::recorder::Codec;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("cannot read {0}: {1}")]
    Io(PathBuf, io::Error),
    #[error("{0} is damaged and was not repaired: {1}")]
    Damaged(PathBuf, RecordFormatError),
    #[error("{0} lacks the marker for the transactional record at offset {1}")]
    NoMarker(PathBuf, Offset),
}

pub(crate) struct ReplicaLog {
    /// The base offset of the first segment.
    pub(crate) start: Offset,
    pub(crate) records: Vec<(Offset, RecordId)>,
}

pub(crate) fn read(directory: &Path, codec: Codec) -> Result<ReplicaLog, ReadError> {
    let mut records = Vec::new();
    let start =
        visit(directory, |_, record| records.push((record.offset, codec.decode(record.value.as_deref()))))?;
    Ok(ReplicaLog { start, records })
}

/// The records that this replica would show to a `read_committed` consumer, in a log without open
/// transactions. `None` if the broker was killed while the cleaner swapped segments.
pub(crate) fn read_committed(
    directory: &Path,
) -> Result<Option<Vec<(Offset, TransactionalRecord)>>, ReadError> {
    if files_with_suffix(directory, ".swap").is_ok_and(|files| !files.is_empty()) {
        return Ok(None);
    }
    let (mut committed, mut open) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    visit(directory, |header, record| match Marker::from_record(header, &record) {
        Some(marker) => {
            committed.extend(open.remove(&header.producer_id).filter(|_| marker.commit).unwrap_or_default());
        }
        None => {
            let id = TransactionalRecord::from_bytes(record.value.as_deref().unwrap_or_default());
            open.entry(header.producer_id).or_default().push((record.offset, id));
        }
    })?;
    if let Some((offset, _)) = open.into_values().flatten().next() {
        return Err(ReadError::NoMarker(directory.to_owned(), offset));
    }
    committed.sort();
    Ok(Some(committed))
}

/// Visits every record, and returns the base offset of the first segment.
fn visit(directory: &Path, mut each: impl FnMut(&BatchHeader, Record)) -> Result<Offset, ReadError> {
    let mut start = None;
    for path in
        files_with_suffix(directory, ".log").map_err(|error| ReadError::Io(directory.to_owned(), error))?
    {
        let Some(base) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) else { continue };
        start.get_or_insert(base);
        let segment = fs::read(&path).map_err(|error| ReadError::Io(path.clone(), error))?;
        split_batches(segment.into())
            .try_for_each(|batch| decode(&batch?, &mut each))
            .map_err(|error| ReadError::Damaged(path, error))?;
    }
    Ok(Offset(start.unwrap_or(0)))
}

/// Visits the records of the intact batches in a file, including those that follow damage.
pub(crate) fn salvage(mut file: Bytes, mut each: impl FnMut(Record)) {
    while !file.is_empty() {
        let size = BatchHeader::size_of(&file).ok().flatten().filter(|size| *size <= file.len());
        let intact = size.filter(|size| decode(&file.slice(..*size), &mut |_, record| each(record)).is_ok());
        file = file.slice(intact.unwrap_or(1)..);
    }
}

fn decode(batch: &Bytes, each: &mut impl FnMut(&BatchHeader, Record)) -> Result<(), RecordFormatError> {
    let header = BatchHeader::parse(batch)?;
    header.verify(batch)?;
    for record in Records::of(batch)? {
        each(&header, record?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use minikafka_history::TransactionId;
    use minikafka_model::batch::{BatchBuilder, CompressionType, ProducerStamp};
    use minikafka_model::{ProducerEpoch, ProducerId, Sequence, WallMs};

    use super::*;

    fn record(number: u32) -> TransactionalRecord {
        TransactionalRecord { transaction: TransactionId { producer: 0, number }, index: 0 }
    }

    fn data(number: u32) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.set_transactional();
        builder.push(0, None, Some(&record(number).to_bytes()), &[]);
        let stamp = ProducerStamp { id: ProducerId(1), epoch: ProducerEpoch(0), sequence: Sequence(0) };
        builder.finish(CompressionType::None, Some(stamp)).unwrap()
    }

    fn marker(commit: bool) -> Bytes {
        let marker =
            Marker { producer: ProducerId(1), epoch: ProducerEpoch(0), commit, coordinator_epoch: 0 };
        marker.to_batch(WallMs(0)).into_bytes()
    }

    fn segment(batches: &[Bytes]) -> Vec<u8> {
        (0i64..)
            .zip(batches)
            .flat_map(|(offset, batch)| [&offset.to_be_bytes(), &batch[8..]].concat())
            .collect()
    }

    #[test]
    fn batches_after_a_damaged_length_still_count_as_copies() {
        let mut file = segment(&[data(0), data(1), data(2)]);
        file[data(0).len() + 9] ^= 1;
        let mut offsets = Vec::new();
        salvage(file.into(), |record| offsets.push(record.offset.0));
        assert_eq!(offsets, [0, 2]);
    }

    #[test]
    fn the_next_marker_decides_a_record() {
        let directory = tempfile::tempdir().unwrap();
        let read = |batches: &[Bytes]| {
            fs::write(directory.path().join("0.log"), segment(batches)).unwrap();
            read_committed(directory.path())
        };
        let committed = read(&[data(0), marker(false), data(1), marker(true)]).unwrap();
        assert_eq!(committed, Some(vec![(Offset(2), record(1))]));
        assert!(matches!(read(&[marker(true), data(0)]), Err(ReadError::NoMarker(_, Offset(1)))));
    }
}
