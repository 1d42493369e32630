//! Lets the consumers at the end of a log share one read.
//!
//! The cache holds only bytes that a read has verified, by segment and position. Those never change:
//! truncation and compaction replace the segment.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use minikafka_model::Offset;

use super::consumer_read::batches;
use super::read::{LogReader, ReadLimit, ReadRecords};
use crate::error::LogError;
use crate::segment::Segment;

/// The size at which the whole cache is emptied. That costs few misses, because the consumers that share an
/// entry read it within milliseconds of each other.
const MAX_BYTES: usize = 16 << 20;
/// What an entry costs beside its records.
const ENTRY_BYTES: usize = 256;

/// The recent reads of all logs of a broker. The broker clears the cache shortly after it was used.
#[derive(Debug, Default)]
pub struct TailCache(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    reads: BTreeMap<ReadKey, CachedRead>,
    /// The memory that counts against [`MAX_BYTES`].
    bytes: usize,
}

/// Identifies a cached read. Keys sort by segment, and then by where the read ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReadKey {
    segment_address: usize,
    /// The byte position after the read.
    end: u64,
}

/// The verified result of one read.
#[derive(Debug)]
struct CachedRead {
    /// Keeps the address in the key from being reused by another segment.
    _segment: Weak<Segment>,
    read: ReadRecords,
}

impl TailCache {
    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees all entries.
    pub fn clear(&self) {
        *self.entries() = Entries::default();
    }

    /// Finds a cached read that includes the byte `position` and ends at or before `end`. Returns its part
    /// from `position` on.
    fn get(&self, segment: &Arc<Segment>, position: u64, end: u64) -> Option<ReadRecords> {
        let segment_address = Arc::as_ptr(segment).addr();
        let first = ReadKey { segment_address, end: position + 1 };
        let last = ReadKey { segment_address, end };
        let entries = self.entries();
        let (key, CachedRead { read, .. }) = entries.reads.range(first..=last).next()?;

        // The subtraction fails if that read begins after `position`.
        let skipped = read.records.len().checked_sub((key.end - position) as usize)?;
        Some(ReadRecords { records: read.records.slice(skipped..), ..*read })
    }

    /// Caches a read that began at the byte `position` of the segment.
    fn insert(&self, segment: &Arc<Segment>, position: u64, read: &ReadRecords) {
        let bytes = read.records.len() + ENTRY_BYTES;
        if bytes > MAX_BYTES {
            return;
        }

        let mut entries = self.entries();
        if entries.bytes + bytes > MAX_BYTES {
            *entries = Entries::default();
        }

        entries.bytes += bytes;
        let key = ReadKey {
            segment_address: Arc::as_ptr(segment).addr(),
            end: position + read.records.len() as u64,
        };
        entries.reads.insert(key, CachedRead { _segment: Arc::downgrade(segment), read: read.clone() });
    }
}

impl LogReader {
    /// Returns everything from `from` to `limit.upto` in consecutive parts, and reads only what the cache
    /// lacks. Returns `None` if the batches are not recent, exceed the limit, or include an empty or damaged
    /// one. The caller then uses [`LogReader::read_for_consumer`].
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn read_tail(
        &self,
        mut from: Offset,
        limit: ReadLimit,
        cache: &TailCache,
    ) -> Result<Option<Vec<ReadRecords>>, LogError> {
        let Some((segment, mut unread)) = self.recent_positions(from..limit.upto) else { return Ok(None) };
        if from < self.start || unread.is_empty() || unread.end - unread.start > limit.max_bytes as u64 {
            return Ok(None);
        }

        let mut parts = Vec::new();
        while !unread.is_empty() {
            let part = if let Some(cached) = cache.get(segment, unread.start, unread.end) {
                cached
            } else {
                let read = match self.read(from, limit) {
                    Err(LogError::Unreadable(_)) => return Ok(None),
                    read => read?,
                };
                let is_complete = read.records.len() as u64 == unread.end - unread.start;
                if !is_complete || !batches(&read.records).all(|(header, _)| header.count > 0) {
                    return Ok(None);
                }
                cache.insert(segment, unread.start, &read);
                read
            };

            unread.start += part.records.len() as u64;
            from = part.end.expect("the part has a batch");
            parts.push(part);
        }
        self.unless_truncated(Ok(Some(parts)))
    }
}
