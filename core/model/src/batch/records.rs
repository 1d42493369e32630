//! Decodes the records of a batch. Allocations are bounded by the input size.

use bytes::Bytes;

use crate::Offset;

use super::{
    BatchError, BatchHeader, CompressionType, DecompressError, HEADER_BYTES, MAX_DECOMPRESSED_BYTES,
    TimestampType,
};

/// The records of a batch cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The batch header is invalid.
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("records are compressed by the unknown codec {0}")]
    UnknownCodec(u8),
    /// The payload does not decompress.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// There are fewer records than the header declares.
    #[error("the batch announces {announced} records and ends after {found}")]
    Fewer {
        /// The record count in the header.
        announced: i32,
        /// The number of complete records.
        found: i32,
    },
    /// Bytes remain after the last declared record.
    #[error("{left} bytes are left over after the {announced} announced records")]
    More {
        /// The record count in the header.
        announced: i32,
        /// Bytes left.
        left: usize,
    },
    /// A record exceeds the limit of its topic.
    #[error(
        "record {index} of the batch takes {size} bytes, more than max.decompressed.message.bytes={limit}"
    )]
    TooLarge {
        /// The record's index in the batch.
        index: i32,
        /// Its size, without its length field.
        size: usize,
        limit: usize,
    },
    /// A record is malformed.
    #[error("record {index} of the batch is malformed: {what}")]
    Malformed {
        /// The record's index in the batch.
        index: i32,
        /// What is wrong with the record.
        what: &'static str,
    },
}

/// A header of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Its key, UTF-8 by convention.
    pub key: Bytes,
    /// Its value; may be null.
    pub value: Option<Bytes>,
}

/// One record of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    /// Its timestamp in milliseconds.
    pub timestamp: i64,
    /// Its key; may be null.
    pub key: Option<Bytes>,
    /// Its value; null is a tombstone.
    pub value: Option<Bytes>,
    /// Its headers, in order.
    pub headers: Vec<Header>,
}

/// A record without its headers, which borrows from its [`Records`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordRef<'a> {
    pub offset: Offset,
    /// Its timestamp in milliseconds.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// An iterator over the decompressed records of a batch.
#[derive(Debug, Clone)]
pub struct Records {
    pub(super) header: BatchHeader,
    /// The decompressed bytes of all records.
    plain: Bytes,
    /// How many headers of each record are kept.
    max_headers: usize,
    progress: Progress,
}

/// How far the records of a batch have been read.
#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    /// Where the next record starts in the decompressed bytes.
    position: usize,
    records_read: i32,
    /// Whether a record was malformed, which ends the iteration.
    failed: bool,
}

impl Records {
    /// Returns the records of the batch at the start of `batch`. They are decompressed to at most
    /// [`MAX_DECOMPRESSED_BYTES`].
    ///
    /// # Errors
    /// The batch is truncated or cannot be decompressed.
    pub fn of(batch: &Bytes) -> Result<Records, RecordError> {
        let header = BatchHeader::parse(batch)?;
        let codec = header.compression().map_err(RecordError::UnknownCodec)?;
        let packed = batch.slice(HEADER_BYTES..header.size);
        let plain = match codec {
            CompressionType::None => packed,
            _ => codec.decompress(&packed, MAX_DECOMPRESSED_BYTES)?.into(),
        };
        Ok(Records { header, plain, max_headers: usize::MAX, progress: Progress::default() })
    }

    /// Leaves [`Record::headers`] empty, to save memory: a decoded header takes up to 32 times its encoded
    /// size.
    #[must_use]
    pub fn without_headers(self) -> Records {
        self.with_first_headers(0)
    }

    /// Keeps at most `count` headers of each record.
    #[must_use]
    pub fn with_first_headers(self, count: usize) -> Records {
        Records { max_headers: count, ..self }
    }

    /// The decompressed bytes of all records.
    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// Iterates over the remaining records without counting references to their bytes, which is faster.
    pub fn borrowed(&self) -> impl Iterator<Item = Result<RecordRef<'_>, RecordError>> {
        let mut progress = self.progress;
        std::iter::from_fn(move || progress.next(&self.header, &self.plain, |_, _, _| {}))
    }
}

impl Progress {
    /// Reads the next record. `visit_header` gets the number of its headers, and the key and value of each.
    #[inline]
    fn next<'a>(
        &mut self,
        header: &BatchHeader,
        plain: &'a [u8],
        visit_header: impl FnMut(usize, &'a [u8], Option<&'a [u8]>),
    ) -> Option<Result<RecordRef<'a>, RecordError>> {
        if self.failed {
            return None;
        }
        let next = self.read_record(header, plain, visit_header).transpose();
        self.failed = matches!(next, Some(Err(_)));
        next
    }

    #[inline]
    fn read_record<'a>(
        &mut self,
        header: &BatchHeader,
        plain: &'a [u8],
        visit_header: impl FnMut(usize, &'a [u8], Option<&'a [u8]>),
    ) -> Result<Option<RecordRef<'a>>, RecordError> {
        let announced = header.count.max(0);
        if self.records_read == announced {
            let left = plain.len() - self.position;
            return if left == 0 { Ok(None) } else { Err(RecordError::More { announced, left }) };
        }

        let index = self.records_read;
        let too_few = || RecordError::Fewer { announced, found: index };
        if self.position == plain.len() {
            return Err(too_few());
        }

        let malformed = |what| RecordError::Malformed { index, what };
        let mut prefix = Cursor { bytes: plain, position: self.position };
        let length = prefix.varint().ok_or(malformed("its length is not a valid varint"))?;
        let length = usize::try_from(length).map_err(|_| malformed("its length is negative"))?;
        let end =
            prefix.position.checked_add(length).filter(|end| *end <= plain.len()).ok_or_else(too_few)?;

        let mut cursor = Cursor { bytes: &plain[..end], position: prefix.position };
        let record = read_body(header, &mut cursor, visit_header).map_err(malformed)?;
        if cursor.position != end {
            return Err(malformed("bytes are left over at its end"));
        }
        self.position = end;
        self.records_read += 1;
        Ok(Some(record))
    }
}

/// Decodes the fields that follow a record's length. The error says what is malformed.
#[inline]
fn read_body<'a>(
    header: &BatchHeader,
    cursor: &mut Cursor<'a>,
    mut visit_header: impl FnMut(usize, &'a [u8], Option<&'a [u8]>),
) -> Result<RecordRef<'a>, &'static str> {
    cursor.byte().ok_or("it has no attributes")?;
    let timestamp_delta = cursor.varint().ok_or("its timestamp is not a valid varint")?;
    let offset_delta = cursor.varint().ok_or("its offset is not a valid varint")?;
    let offset_delta = i32::try_from(offset_delta).map_err(|_| "its offset is out of range")?;
    let key = read_nullable(cursor, "its key is cut short")?;
    let value = read_nullable(cursor, "its value is cut short")?;

    let count = cursor.varint().ok_or("its header count is not a valid varint")?;
    // A header takes at least two bytes, for the lengths of its key and value. Rejecting a count that
    // cannot fit in the remaining bytes bounds the visitor's allocation.
    let max_count = ((cursor.bytes.len() - cursor.position) / 2) as i64;
    if !(0..=max_count).contains(&count) {
        return Err("its header count is out of range");
    }
    for _ in 0..count {
        let key = read_nullable(cursor, "a header's key is cut short")?.ok_or("a header has no key")?;
        let value = read_nullable(cursor, "a header's value is cut short")?;
        visit_header(count as usize, key, value);
    }

    let timestamp = match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    };
    let offset = Offset(header.base_offset.0.wrapping_add(i64::from(offset_delta)));
    Ok(RecordRef { offset, timestamp, key, value })
}

/// Reads a key or a value, which is null if its length is negative. If the field is incomplete, the error
/// is the message `truncated`.
#[inline]
fn read_nullable<'a>(
    cursor: &mut Cursor<'a>,
    truncated: &'static str,
) -> Result<Option<&'a [u8]>, &'static str> {
    let length = cursor.varint().ok_or(truncated)?;
    if length < 0 {
        return Ok(None);
    }
    let length = usize::try_from(length).map_err(|_| truncated)?;
    let bytes = cursor.bytes[cursor.position..].get(..length).ok_or(truncated)?;
    cursor.position += length;
    Ok(Some(bytes))
}

impl Iterator for Records {
    type Item = Result<Record, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        let share = |bytes: &[u8]| self.plain.slice_ref(bytes);
        let mut headers = Vec::new();
        let record = self.progress.next(&self.header, &self.plain, |count, key, value| {
            let missing = self.max_headers.min(count) - headers.len();
            if missing > 0 {
                headers.reserve_exact(missing);
                headers.push(Header { key: share(key), value: value.map(share) });
            }
        })?;
        Some(record.map(|RecordRef { offset, timestamp, key, value }| Record {
            offset,
            timestamp,
            key: key.map(share),
            value: value.map(share),
            headers,
        }))
    }
}

/// A read position in a slice. A read beyond the end returns `None`.
pub(super) struct Cursor<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) position: usize,
}

impl Cursor<'_> {
    #[inline]
    pub(super) fn byte(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.position)?;
        self.position += 1;
        Some(byte)
    }

    #[inline(always)]
    pub(super) fn varint(&mut self) -> Option<i64> {
        read_varint(|| self.byte())
    }
}

/// Reads a zig-zag varint of at most ten bytes. Returns `None` if it is incomplete or exceeds 64 bits.
#[inline]
pub(super) fn read_varint(mut next_byte: impl FnMut() -> Option<u8>) -> Option<i64> {
    let mut value: u64 = 0;
    for shift in (0..70).step_by(7) {
        let byte = next_byte()?;
        let bits = u64::from(byte & 0x7f);
        // Nine bytes carry 63 bits, so the tenth may contribute only one.
        if shift == 63 && bits > 1 {
            return None;
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            // Undo the zig-zag encoding, which keeps the sign in the lowest bit.
            return Some((value >> 1) as i64 ^ -((value & 1) as i64));
        }
    }
    None
}

/// Appends a zig-zag varint: 0, -1, 1, -2 become 0, 1, 2, 3, which are written seven bits per byte.
pub(super) fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Splits a record set into batches. A partial batch at the end, which is normal in a fetch response, is
/// skipped. An invalid length ends the iteration with an error.
pub fn split_batches(mut set: Bytes) -> impl Iterator<Item = Result<Bytes, BatchError>> {
    std::iter::from_fn(move || match BatchHeader::size_of(&set) {
        Ok(Some(size)) if size <= set.len() => Some(Ok(set.split_to(size))),
        Ok(_) => None,
        Err(error) => {
            set.clear();
            Some(Err(error))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::BatchBuilder;

    fn batch(values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new();
        values.iter().for_each(|value| builder.push(1, None, Some(value.as_bytes()), &[]));
        builder.build(CompressionType::None, None).expect("built")
    }

    #[test]
    fn a_record_set_is_cut_into_its_batches() {
        let first = batch(&["a"]);
        let second = batch(&["b", "c"]);
        let mut set = first.to_vec();
        set.extend(&second[..]);
        set.extend(&second[..second.len() - 1]);
        let batches: Vec<Bytes> = split_batches(set.into()).map(|batch| batch.expect("whole")).collect();
        assert_eq!(batches, [first, second], "the part at the end is left out");
        let mut nonsense = batch(&["a"]).to_vec();
        nonsense[8..12].copy_from_slice(&(-1_i32).to_be_bytes());
        let walked: Vec<_> = split_batches(nonsense.into()).collect();
        assert!(matches!(walked[..], [Err(BatchError::BadLength(-1))]));
    }

    #[test]
    fn announced_and_found_records_must_agree() {
        for (count, wanted) in [(3, "ends after 2"), (1, "left over")] {
            let mut bytes = batch(&["a", "b"]).to_vec();
            bytes[57..61].copy_from_slice(&i32::to_be_bytes(count));
            let error =
                Records::of(&bytes.into()).expect("a header").find_map(Result::err).expect("an error");
            assert!(error.to_string().contains(wanted), "{error}");
        }
    }

    #[test]
    fn no_bytes_make_the_walk_panic() {
        let good = batch(&["hello", "world"]);
        for at in HEADER_BYTES..good.len() {
            for value in [0, 1, 0x7f, 0x80, 0xff] {
                let mut bytes = good.to_vec();
                bytes[at] = value;
                let walked = Records::of(&bytes.into()).expect("a header").count();
                assert!(walked <= 3);
            }
        }
    }
}
