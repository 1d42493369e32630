//! Removes records from a stored batch, for log compaction.
//!
//! The batch keeps its offset range, leader epoch, producer and sequences, and each record keeps its offset
//! and timestamp.

use bytes::Bytes;

use super::build::varint_len;
use super::compression::CODEC_BITS;
use super::header::{DELETE_HORIZON_BIT, NO_TIMESTAMP, write_header};
use super::records::{Cursor, RecordError, put_varint};
use super::{BatchHeader, CompressionType, HEADER_BYTES, MAX_DECOMPRESSED_BYTES, RecordRef, Records};
use crate::WallMs;

/// What [`filter_batch`] does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Remove,
    Keep,
    /// Keeps the record, and sets the batch's delete horizon (KIP-534) to this time. The horizon is left out
    /// if it would make the batch too large to decompress.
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

/// Rebuilds a batch from the records that `decide` keeps. `decide` sees each record once, in order.
///
/// # Errors
/// The records cannot be decoded or compressed.
pub fn filter_batch(
    records: &Records,
    mut decide: impl FnMut(&RecordRef<'_>) -> Verdict,
) -> Result<Filtered, FilterError> {
    let original = records.header;
    let plain = records.plain();

    let mut header = BatchHeader { count: 0, ..original };
    let mut keep_flags = Vec::new();
    let mut max_timestamp = NO_TIMESTAMP;
    for record in records.borrowed() {
        let record = record?;
        let verdict = decide(&record);
        if let Verdict::KeepUntil(horizon) = verdict {
            header.attributes |= DELETE_HORIZON_BIT;
            header.base_timestamp = horizon.0;
        }
        let is_kept = verdict != Verdict::Remove;
        keep_flags.push(is_kept);
        if is_kept {
            header.count += 1;
            max_timestamp = record.timestamp.max(max_timestamp);
        }
    }

    if header.count == 0 {
        return Ok(Filtered::Empty);
    }
    // `header` differs from `original` only if a record was removed or the delete horizon has changed.
    if header == original {
        return Ok(Filtered::Unchanged);
    }

    // The header stores a delete horizon in the field of the base timestamp. Record timestamps are deltas
    // from that field, so every delta must change by the opposite amount for the record to keep its time.
    let timestamp_shift = original.base_timestamp.wrapping_sub(header.base_timestamp);
    let mut bytes = copy_records(plain, &keep_flags, timestamp_shift);
    // The shifted deltas can take more bytes as varints. If the records then exceed the size that readers are
    // willing to decompress, build the batch again without the new delete horizon.
    if bytes.len() - HEADER_BYTES > MAX_DECOMPRESSED_BYTES {
        header = BatchHeader { count: header.count, ..original };
        if header == original {
            return Ok(Filtered::Unchanged);
        }
        // Free the oversized copy before making another.
        drop(bytes);
        bytes = copy_records(plain, &keep_flags, 0);
    }

    header.max_timestamp = max_timestamp;
    compress_and_finish(&header, bytes)
}

/// Completes a batch from the result of [`copy_records`], with the codec that `header` names.
fn compress_and_finish(header: &BatchHeader, mut bytes: Vec<u8>) -> Result<Filtered, FilterError> {
    let codec = header.compression().map_err(RecordError::UnknownCodec)?;
    if codec != CompressionType::None {
        let compressed = codec.compress(&bytes[HEADER_BYTES..])?;
        bytes.truncate(HEADER_BYTES);
        bytes.extend(compressed);
    }
    let (header, bytes) = finish_batch(header, bytes);
    Ok(Filtered::Rewritten(header, bytes))
}

/// Returns space for a batch header, followed by the records whose entry in `keep_flags` is true. Adds
/// `timestamp_shift` to the timestamp delta of each.
fn copy_records(plain: &[u8], keep_flags: &[bool], timestamp_shift: i64) -> Vec<u8> {
    const VALID: &str = "the records were decoded before";
    let mut out = vec![0; HEADER_BYTES];
    let mut cursor = Cursor { bytes: plain, position: 0 };
    for keep in keep_flags {
        let length = cursor.varint().expect(VALID) as usize;
        let end = cursor.position + length;
        if *keep {
            let attributes = cursor.byte().expect(VALID);
            let delta = cursor.varint().expect(VALID).wrapping_add(timestamp_shift);
            let rest = &plain[cursor.position..end];
            // The new length covers the attributes byte, the new delta and the unchanged rest.
            put_varint(&mut out, (1 + varint_len(delta) + rest.len()) as i64);
            out.push(attributes);
            put_varint(&mut out, delta);
            out.extend_from_slice(rest);
        }
        cursor.position = end;
    }
    out
}

/// Returns the batch without its records, as Kafka's cleaner writes it.
pub fn empty_batch(header: &BatchHeader) -> (BatchHeader, Bytes) {
    let attributes = header.attributes & !(CODEC_BITS | DELETE_HORIZON_BIT);
    finish_batch(
        &BatchHeader { attributes, base_timestamp: NO_TIMESTAMP, count: 0, ..*header },
        vec![0; HEADER_BYTES],
    )
}

/// Writes the header at the start of `bytes`. Returns the header with its final size and checksum, and the
/// batch.
fn finish_batch(header: &BatchHeader, mut bytes: Vec<u8>) -> (BatchHeader, Bytes) {
    write_header(header, &mut bytes);
    (BatchHeader::parse(&bytes).expect("the header was just written"), bytes.into())
}
