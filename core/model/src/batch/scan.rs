//! Scans a client's records for validation in one pass, without copying keys or values.

use super::records::{Cursor, RecordError};
use super::{BatchHeader, TimestampType};
use crate::TraceId;

/// The record fields that validation needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordFacts {
    /// The record's offset delta.
    pub(super) offset_delta: i64,
    /// The timestamp in milliseconds.
    pub(super) timestamp: i64,
    /// The key length, or `None` for null.
    pub(super) key: Option<usize>,
    /// The value length, or `None` for null.
    pub(super) value: Option<usize>,
    /// The trace id, if the record is sampled.
    pub(super) trace: Option<TraceId>,
}

/// Calls `visit` with each record and its index, in order.
///
/// # Errors
/// A record is malformed or the count is wrong. Earlier records have already been visited.
pub(super) fn scan(
    header: &BatchHeader,
    plain: &[u8],
    mut visit: impl FnMut(i32, RecordFacts),
) -> Result<(), RecordError> {
    let announced = header.count.max(0);
    let mut cursor = Cursor { bytes: plain, at: 0 };
    for index in 0..announced {
        let fewer = RecordError::Fewer { announced, found: index };
        if cursor.at == plain.len() {
            return Err(fewer);
        }
        let malformed = |what| RecordError::Malformed { index, what };
        let length = cursor.varint().ok_or(malformed("its length is not a valid varint"))?;
        let length = usize::try_from(length).map_err(|_| malformed("its length is negative"))?;
        let Some(end) = cursor.at.checked_add(length).filter(|end| *end <= plain.len()) else {
            return Err(fewer);
        };
        let mut record = Cursor { bytes: &plain[..end], at: cursor.at };
        let facts = facts(header, &mut record).map_err(malformed)?;
        if record.at != end {
            return Err(malformed("bytes are left over at its end"));
        }
        visit(index, facts);
        cursor.at = end;
    }
    match plain.len() - cursor.at {
        0 => Ok(()),
        left => Err(RecordError::More { announced, left }),
    }
}

fn facts(header: &BatchHeader, cursor: &mut Cursor<'_>) -> Result<RecordFacts, &'static str> {
    cursor.byte().ok_or("it has no attributes")?;
    let timestamp_delta = cursor.varint().ok_or("its timestamp is not a valid varint")?;
    let offset_delta = cursor.varint().ok_or("its offset is not a valid varint")?;
    let key = skip(cursor, "its key is cut short")?;
    let value = skip(cursor, "its value is cut short")?;
    let headers = cursor.varint().ok_or("its header count is not a valid varint")?;
    if headers < 0 {
        return Err("its header count is out of range");
    }
    // Each iteration consumes at least two bytes or fails, so a huge count is harmless.
    let mut trace = None;
    for _ in 0..headers {
        let key = skip(cursor, "a header's key is cut short")?.ok_or("a header has no key")?;
        let names_trace = cursor.bytes[..cursor.at].ends_with(TraceId::HEADER.as_bytes());
        let value = skip(cursor, "a header's value is cut short")?;
        if key == TraceId::HEADER.len() && names_trace {
            trace = value.and_then(|length| TraceId::sampled(&cursor.bytes[cursor.at - length..cursor.at]));
        }
    }
    let timestamp = match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    };
    Ok(RecordFacts { offset_delta, timestamp, key, value, trace })
}

fn skip(cursor: &mut Cursor<'_>, cut: &'static str) -> Result<Option<usize>, &'static str> {
    let length = cursor.varint().ok_or(cut)?;
    if length < 0 {
        return Ok(None);
    }
    let length = usize::try_from(length).map_err(|_| cut)?;
    cursor.at = cursor.at.checked_add(length).filter(|end| *end <= cursor.bytes.len()).ok_or(cut)?;
    Ok(Some(length))
}
