//! The two sparse indexes of a segment, their file formats, and the rule by which they are filled.
//!
//! The offset index maps an offset to a byte position, and the time index maps a timestamp to an offset. A
//! batch gets an entry once more than `index.interval.bytes` have been appended since the previous entry.

use bytes::Buf;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, WallMs};

use super::walk::Place;
use crate::error::{Damage, LogError};

/// Bytes of an entry of `.index`.
pub(crate) const OFFSET_ENTRY_BYTES: usize = 8;
/// Bytes of an entry of `.timeindex`.
pub(crate) const TIME_ENTRY_BYTES: usize = 12;

/// An entry of `.index`: the batch at `position` ends with the offset `base + relative`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    /// Last offset of the batch, less the base of the segment.
    pub(crate) relative: u32,
    /// Where the batch begins in the file.
    pub(crate) position: u32,
}

/// An entry of `.timeindex`: up to the batch that ends with `base + relative`, `timestamp` is the largest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    /// In milliseconds since 1970.
    pub(crate) timestamp: i64,
    /// Last offset of the batch that holds it, less the base of the segment.
    pub(crate) relative: u32,
}

impl TimeEntry {
    /// The timestamp.
    pub(crate) fn time(&self) -> WallMs {
        WallMs(self.timestamp)
    }
}

/// The size limit of a preallocated index file, rounded down to complete entries.
pub(crate) fn preallocated(bytes: u32, entry: usize) -> u64 {
    u64::from(bytes) / entry as u64 * entry as u64
}

/// A damaged range of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) damage: Damage,
    /// The next intact batch, if one could be located.
    pub(crate) resume: Option<Place>,
}

/// How many entries the index files hold, and the size in bytes that they are padded to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) offsets: usize,
    pub(crate) times: usize,
    pub(crate) preallocated: u32,
}

/// Both indexes of a segment in memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    pub(crate) offsets: Vec<OffsetEntry>,
    pub(crate) times: Vec<TimeEntry>,
    /// The largest timestamp of the segment; may not have an entry yet.
    pub(crate) largest: Option<TimeEntry>,
    /// The damage that a rebuild found, in file order.
    pub(crate) holes: Vec<Hole>,
    /// `None` if the files must be written from the start.
    pub(crate) saved: Option<Saved>,
}

impl Indexes {
    /// Fails with the first damage that a rebuild found, if there is any.
    pub(crate) fn check_intact(&self) -> Result<(), LogError> {
        self.holes.first().map_or(Ok(()), |hole| Err(LogError::Unreadable(hole.damage.clone())))
    }

    /// Indexes the batch at `position`: updates the largest timestamp, and adds entries if they are due.
    /// `bytes_since_entry` counts the bytes before this batch since the last entry, and is updated.
    pub(crate) fn batch(
        &mut self,
        base: Offset,
        position: u64,
        header: &BatchHeader,
        bytes_since_entry: &mut u64,
        interval: u32,
    ) {
        let relative = header.last_offset().since(base) as u32;
        if header.max_timestamp >= 0
            && self.largest.is_none_or(|known| header.max_timestamp > known.timestamp)
        {
            self.largest = Some(TimeEntry { timestamp: header.max_timestamp, relative });
        }
        if *bytes_since_entry > u64::from(interval) {
            self.offsets.push(OffsetEntry { relative, position: position as u32 });
            self.close_times();
            *bytes_since_entry = 0;
        }
        *bytes_since_entry += header.size as u64;
    }

    /// Gives the largest timestamp an entry, if it has none.
    pub(crate) fn close_times(&mut self) {
        if let Some(largest) = self.largest
            && self.times.last().is_none_or(|last| largest.timestamp > last.timestamp)
        {
            self.times.push(largest);
        }
    }

    /// The last entry of the offset index that is at or below `relative`.
    pub(crate) fn before(&self, relative: u32) -> Option<OffsetEntry> {
        let count = self.offsets.partition_point(|entry| entry.relative <= relative);
        self.offsets[..count].last().copied()
    }

    /// The last entry of the time index that is at or below `timestamp`.
    pub(crate) fn before_time(&self, timestamp: WallMs) -> Option<TimeEntry> {
        let count = self.times.partition_point(|entry| entry.time() <= timestamp);
        self.times[..count].last().copied()
    }

    /// Drops what lies at or after the segment's new end, which is the offset `relative` at byte `position`.
    pub(crate) fn truncate(&mut self, relative: u32, position: u64) {
        self.offsets.retain(|entry| entry.relative < relative && u64::from(entry.position) < position);
        self.times.retain(|entry| entry.relative < relative);
        self.largest = self.times.last().copied();
        self.holes.retain(|hole| hole.damage.position < position);
        self.saved = None;
    }
}

/// Encodes entries as they are stored in `.index`.
pub(crate) fn offsets_to_bytes(entries: &[OffsetEntry]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * OFFSET_ENTRY_BYTES);
    for entry in entries {
        bytes.extend(entry.relative.to_be_bytes());
        bytes.extend(entry.position.to_be_bytes());
    }
    bytes
}

/// Encodes entries as they are stored in `.timeindex`.
pub(crate) fn times_to_bytes(entries: &[TimeEntry]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * TIME_ENTRY_BYTES);
    for entry in entries {
        bytes.extend(entry.timestamp.to_be_bytes());
        bytes.extend(entry.relative.to_be_bytes());
    }
    bytes
}

/// Decodes the entries of an `.index` file, up to the zeros that pad a preallocated one.
///
/// # Errors
/// A description of the problem.
pub(crate) fn offsets_from_bytes(bytes: &[u8]) -> Result<Vec<OffsetEntry>, &'static str> {
    let (chunks, []) = bytes.as_chunks::<OFFSET_ENTRY_BYTES>() else {
        return Err("its size is not a multiple of 8");
    };
    let mut entries: Vec<OffsetEntry> = Vec::new();
    for chunk in chunks {
        let mut chunk = chunk.as_slice();
        let entry = OffsetEntry { relative: chunk.get_u32(), position: chunk.get_u32() };
        if entry.relative == 0 && entry.position == 0 {
            break;
        }
        if entries
            .last()
            .is_some_and(|last| entry.relative <= last.relative || entry.position <= last.position)
        {
            return Err("its entries are not in increasing order");
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// Decodes the entries of a `.timeindex` file, up to the zeros that pad a preallocated one.
///
/// # Errors
/// A description of the problem.
pub(crate) fn times_from_bytes(bytes: &[u8]) -> Result<Vec<TimeEntry>, &'static str> {
    let (chunks, []) = bytes.as_chunks::<TIME_ENTRY_BYTES>() else {
        return Err("its size is not a multiple of 12");
    };
    let mut entries: Vec<TimeEntry> = Vec::new();
    for chunk in chunks {
        let mut chunk = chunk.as_slice();
        let entry = TimeEntry { timestamp: chunk.get_i64(), relative: chunk.get_u32() };
        if entry.timestamp == 0 && entry.relative == 0 {
            break;
        }
        if entries
            .last()
            .is_some_and(|last| entry.timestamp <= last.timestamp || entry.relative <= last.relative)
        {
            return Err("its entries are not in increasing order");
        }
        entries.push(entry);
    }
    Ok(entries)
}
