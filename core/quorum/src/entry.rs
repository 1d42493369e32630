//! The format of a Raft entry on disk: a record batch with one record.
//!
//! The entry's offset is the batch's base offset, and its term is the batch's leader epoch. The batch CRC
//! covers neither. So readers compare the offset with the one they expect, and the record's key repeats the
//! term. The record's value is the payload's kind (one byte) and its content. Entries of format version 1
//! have no key.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};
use minikafka_model::batch::{
    Batch, BatchBuilder, BatchError, BatchHeader, CompressionType, Records, Replicated,
};
use minikafka_model::{MetadataOffset, Offset, Term, WallMs};
use minikafka_raft::{Entry, LogReadError, Payload, PayloadError};
use minikafka_storage::{LogReader, ReadLimit};

/// The bytes of a batch header that hold the base offset.
const BASE_OFFSET: Range<usize> = 0..8;
/// The bytes of a batch header that hold the leader epoch.
const LEADER_EPOCH: Range<usize> = 12..16;

/// Why bytes are not the expected entry.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Payload(#[from] PayloadError),
    #[error("the batch has offset {0}")]
    Offset(Offset),
    #[error("the batch has the wrong term")]
    Term,
    #[error("the batch has no readable record")]
    Record,
}

/// An entry that [`decode`] has read from a batch.
pub(crate) struct Decoded {
    pub(crate) entry: Entry,
    /// The size of the batch in bytes.
    pub(crate) size: usize,
    /// Whether the CRC covers the term.
    pub(crate) term_verified: bool,
}

/// Builds the batch of an entry, with `now` as its timestamp.
pub(crate) fn encode(entry: &Entry, now: WallMs) -> std::io::Result<Batch<Replicated>> {
    let term = entry.term.0.to_be_bytes();
    let value = [&[entry.payload.kind()][..], &entry.payload.content()].concat();
    let mut builder = BatchBuilder::new();
    builder.push(now.0, Some(&term), Some(&value), &[]);
    let mut batch = BytesMut::from(builder.finish(CompressionType::None, None)?);

    // Both fields are outside the CRC, so they can be set afterwards.
    batch[BASE_OFFSET].copy_from_slice(&entry.offset.0.to_be_bytes());
    batch[LEADER_EPOCH].copy_from_slice(&term);
    Batch::from_leader(batch.freeze()).map_err(std::io::Error::other)
}

/// Verifies and decodes the entry at the start of `bytes`, which must have this offset.
pub(crate) fn decode(bytes: &Bytes, offset: MetadataOffset) -> Result<Decoded, EntryError> {
    let header = BatchHeader::parse(bytes)?;
    // The offset after the largest one would overflow.
    if header.base_offset.0 != offset.0 || offset.0 == i64::MAX {
        return Err(EntryError::Offset(header.base_offset));
    }
    header.verify(bytes)?;

    let term = Term(header.leader_epoch.ok_or(EntryError::Term)?.0);
    let record = Records::of(&bytes.slice(..header.size)).ok().and_then(|mut records| records.next()?.ok());
    let record = record.ok_or(EntryError::Record)?;
    if record.key.as_ref().is_some_and(|key| key[..] != term.0.to_be_bytes()) {
        return Err(EntryError::Term);
    }

    let mut value = record.value.filter(|value| !value.is_empty()).ok_or(EntryError::Record)?;
    let payload = Payload::from_parts(value.get_u8(), value)?;
    let entry = Entry { offset, term, payload };
    Ok(Decoded { entry, size: header.size, term_verified: record.key.is_some() })
}

/// Reads and verifies as many entries of `from..upto` as fit in `max_bytes`, but always the first one.
///
/// # Errors
/// The log cannot be read there, or is damaged.
pub fn read_entries(
    log: &LogReader,
    from: MetadataOffset,
    upto: MetadataOffset,
    max_bytes: usize,
) -> Result<Vec<Entry>, LogReadError> {
    let failed = |offset, why: &dyn std::fmt::Display| LogReadError(format!("at offset {offset}: {why}"));
    let limit = ReadLimit { max_bytes, upto: Offset(upto.0), at_least_one: true };
    let mut bytes = log.read(Offset(from.0), limit).map_err(|error| failed(from, &error))?.records;

    let mut entries = Vec::new();
    let mut offset = from;
    while !bytes.is_empty() {
        let decoded = decode(&bytes, offset).map_err(|error| failed(offset, &error))?;
        bytes.advance(decoded.size);
        entries.push(decoded.entry);
        offset = offset.next();
    }
    Ok(entries)
}
