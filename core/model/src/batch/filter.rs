//! Removes records from a stored batch, for log compaction.
//!
//! The batch keeps its offset range, leader epoch, producer and sequences, and each record keeps its offset
//! and timestamp.

use bytes::Bytes;

use super::build::put_record;
use super::header::{DELETE_HORIZON_BIT, write_header};
use super::records::RecordError;
use super::{BatchHeader, CompressionType, HEADER_BYTES, MAX_DECOMPRESSED_BYTES, Record, Records};
use crate::WallMs;

const CODEC_BITS: i16 = 0x07;

/// What [`filter_batch`] does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Removes it.
    Remove,
    /// Keeps it.
    Keep,
    /// Keeps it, and sets the batch's delete horizon.
    KeepUntil(WallMs),
}

/// The result of [`filter_batch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filtered {
    /// The batch stays as it is.
    Unchanged,
    /// No record is left.
    Empty,
    /// The header and the bytes of the new batch.
    Rewritten(BatchHeader, Bytes),
}

/// A batch cannot be filtered.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// Its records cannot be decoded.
    #[error(transparent)]
    Decode(#[from] RecordError),
    /// The remaining records cannot be compressed.
    #[error("cannot compress the records: {0}")]
    Compress(#[from] std::io::Error),
}

/// Applies `decide` to each record, once and in order.
///
/// # Errors
/// The records cannot be decoded or compressed.
pub fn filter_batch(
    batch: &Bytes,
    mut decide: impl FnMut(&Record) -> Verdict,
) -> Result<Filtered, FilterError> {
    let original = BatchHeader::parse(batch).map_err(RecordError::from)?;
    let records = Records::of(batch)?;
    let (mut header, mut kept) = (BatchHeader { count: 0, ..original }, Vec::new());
    for record in records.clone() {
        let verdict = decide(&record?);
        if let Verdict::KeepUntil(horizon) = verdict {
            header.attributes |= DELETE_HORIZON_BIT;
            header.base_timestamp = horizon.0;
        }
        kept.push(verdict != Verdict::Remove);
        header.count += i32::from(verdict != Verdict::Remove);
    }
    if header.count == 0 {
        return Ok(Filtered::Empty);
    }
    if header == original {
        return Ok(Filtered::Unchanged);
    }
    let mut bytes = vec![0; HEADER_BYTES];
    header.max_timestamp = -1;
    for (record, _) in records.zip(kept).filter(|(_, kept)| *kept) {
        let Record { offset, timestamp, key, value, headers } = record?;
        header.max_timestamp = header.max_timestamp.max(timestamp);
        let timestamp_delta = timestamp.wrapping_sub(header.base_timestamp);
        let offset_delta = offset.0.wrapping_sub(header.base_offset.0);
        put_record(&mut bytes, timestamp_delta, offset_delta, key.as_deref(), value.as_deref(), &headers);
    }
    // A delete horizon lengthens the timestamp deltas, possibly beyond what readers decompress.
    if bytes.len() - HEADER_BYTES > MAX_DECOMPRESSED_BYTES {
        header.attributes &= !CODEC_BITS;
    }
    let codec = header.compression().map_err(RecordError::UnknownCodec)?;
    if codec != CompressionType::None {
        let compressed = codec.compress(&bytes[HEADER_BYTES..])?;
        bytes.truncate(HEADER_BYTES);
        bytes.extend(compressed);
    }
    let (header, bytes) = seal(&header, bytes);
    Ok(Filtered::Rewritten(header, bytes))
}

/// The batch without its records, as Kafka's cleaner writes it.
pub fn empty_batch(header: &BatchHeader) -> (BatchHeader, Bytes) {
    let attributes = header.attributes & !(CODEC_BITS | DELETE_HORIZON_BIT);
    seal(&BatchHeader { attributes, base_timestamp: -1, count: 0, ..*header }, vec![0; HEADER_BYTES])
}

fn seal(header: &BatchHeader, mut bytes: Vec<u8>) -> (BatchHeader, Bytes) {
    write_header(header, &mut bytes);
    (BatchHeader::parse(&bytes).expect("the header was just written"), bytes.into())
}
