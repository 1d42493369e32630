//! Reads a replica's segments from disk, without the broker's storage code and without repairing anything.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use minikafka_history::RecordId;
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, RecordFormatError, Records, split_batches};

use crate::damage::files_with_suffix;
use crate::recorder::Codec;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("cannot read {0}: {1}")]
    Io(PathBuf, io::Error),
    #[error("{0} is damaged and was not repaired: {1}")]
    Damaged(PathBuf, RecordFormatError),
}

pub(crate) struct ReplicaLog {
    /// The base offset of the first segment.
    pub(crate) start: Offset,
    pub(crate) records: Vec<(Offset, RecordId)>,
}

pub(crate) fn read(directory: &Path, codec: Codec) -> Result<ReplicaLog, ReadError> {
    let (mut start, mut records) = (None, Vec::new());
    for path in
        files_with_suffix(directory, ".log").map_err(|error| ReadError::Io(directory.to_owned(), error))?
    {
        let Some(base) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()) else { continue };
        start.get_or_insert(base);
        let segment = fs::read(&path).map_err(|error| ReadError::Io(path.clone(), error))?;
        decode(segment.into(), codec, &mut records).map_err(|error| ReadError::Damaged(path, error))?;
    }
    Ok(ReplicaLog { start: Offset(start.unwrap_or(0)), records })
}

fn decode(
    segment: Bytes,
    codec: Codec,
    records: &mut Vec<(Offset, RecordId)>,
) -> Result<(), RecordFormatError> {
    for batch in split_batches(segment) {
        let batch = batch?;
        BatchHeader::parse(&batch)?.verify(&batch)?;
        for record in Records::of(&batch)? {
            let record = record?;
            records.push((record.offset, codec.decode(record.value.as_deref())));
        }
    }
    Ok(())
}
