//! Reads and verifies batches, without the log's lock.
//!
//! A truncation can replace the bytes under a running read. The log therefore counts its truncations, and a
//! reader discards its result if the count has changed since the reader was created.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{LeaderEpoch, Offset};

use crate::epoch_history::EpochHistory;
use crate::error::{At, Damage, DiskOp, LogError};
use crate::segment::Segment;
use crate::segment::walk::{BatchScan, Place, check_large};

/// Where a read stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimit {
    /// The limit in bytes.
    pub max_bytes: usize,
    /// Only batches that lie entirely below this offset are returned. It is usually the high watermark or the
    /// log end.
    pub upto: Offset,
    /// Return the first batch even if it alone has more than `max_bytes`.
    pub at_least_one: bool,
}

/// The result of a read: consecutive complete batches from one segment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadRecords {
    /// The batches; the first one may begin before the offset asked for.
    pub records: Bytes,
    /// Offset after the last record; none if nothing was read.
    pub end: Option<Offset>,
    /// Epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The result of one step of [`LogReader::verify`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verified {
    /// Where the next step starts. At or above [`LogReader::end_offset`] when the whole log was verified.
    pub next: Offset,
    /// Bytes verified in this step.
    pub bytes: u64,
}

/// A log as it was at one moment, to be read without its lock. Cheap to clone; holds the files open.
#[derive(Debug, Clone)]
pub struct LogReader {
    pub(super) segments: Arc<Vec<Arc<Segment>>>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) epochs: EpochHistory,
    /// In a read-only log: the damage that hides which transactions are open or aborted.
    pub(super) transactions_lost: Option<Arc<Damage>>,
    /// The log's count of truncations when this reader was created.
    pub(super) generation: u64,
    /// The log's own counter of truncations.
    pub(super) current: Arc<AtomicU64>,
}

impl LogReader {
    /// First offset that may be read.
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// Log end offset.
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Whether the log was truncated after this reader was created, so that its data may have been replaced.
    pub fn is_stale(&self) -> bool {
        self.current.load(Ordering::Acquire) != self.generation
    }

    /// Whether a read at this offset must first load its segment's indexes, which can take long.
    pub fn must_load_indexes(&self, offset: Offset) -> bool {
        match segments_from(&self.segments, offset) {
            [closed, _next, ..] => !closed.has_indexes_loaded(),
            _active => false,
        }
    }

    /// Frees the indexes of the closed segments in which nothing was looked up since the last call. It never
    /// waits.
    pub fn evict_idle_indexes(&self) {
        let closed = &self.segments[..self.segments.len() - 1];
        closed.iter().for_each(|segment| segment.evict_idle_indexes());
    }

    /// Reads batches from the one that holds `from`, or the first after it. A read stays within one segment,
    /// and is empty at the log end.
    ///
    /// Every batch is checked: its CRC, its offsets and its leader epoch. A read stops before a damaged
    /// batch, and fails only if its first batch is damaged.
    ///
    /// # Errors
    /// Returns [`LogError::OutOfRange`] if `from` is outside the log, [`LogError::Unreadable`] for damage,
    /// [`LogError::Truncated`] if the log was truncated meanwhile, or an I/O error.
    pub fn read(&self, from: Offset, limit: ReadLimit) -> Result<ReadRecords, LogError> {
        if from < self.start || from > self.end {
            return Err(LogError::OutOfRange { asked: from, start: self.start, end: self.end });
        }
        let upto = limit.upto.min(self.end);
        if from >= upto {
            return Ok(ReadRecords::default());
        }

        let limit = ReadLimit { upto, ..limit };
        self.unless_truncated(self.read_segments(from, limit))
    }

    /// Verifies about `max_bytes` of batches, and at least one, from `from` or from the log start if that is
    /// higher.
    ///
    /// # Errors
    /// [`LogError::Unreadable`] for damage; otherwise as [`LogReader::read`], but never out of range.
    pub fn verify(&self, from: Offset, max_bytes: usize) -> Result<Verified, LogError> {
        let from = from.clamp(self.start, self.end);
        let read = self.read(from, ReadLimit { max_bytes, upto: self.end, at_least_one: true })?;
        let next = read.end.unwrap_or(self.end);

        // A file that was deleted from outside can still be read through its open descriptor.
        let mut visited =
            segments_from(&self.segments, from).iter().take_while(|segment| segment.base <= next);
        self.unless_truncated(visited.try_for_each(|segment| segment.check_linked()))?;
        Ok(Verified { next, bytes: read.records.len() as u64 })
    }

    /// Discards a result if the log was truncated during the read.
    pub(super) fn unless_truncated<T>(&self, outcome: Result<T, LogError>) -> Result<T, LogError> {
        if self.is_stale() { Err(LogError::Truncated) } else { outcome }
    }

    /// Reads from the first segment that has a batch at or after `from`. Offsets that are missing between
    /// segments are damage, unless compaction may have removed them.
    fn read_segments(&self, mut from: Offset, limit: ReadLimit) -> Result<ReadRecords, LogError> {
        let segments = segments_from(&self.segments, from);
        segments[0].check_gap(Place { position: 0, offset: from }, segments[0].base)?;

        for (index, segment) in
            segments.iter().enumerate().take_while(|(_, segment)| segment.base < limit.upto)
        {
            let next = segments.get(index + 1).map_or(self.end, |next| next.base);
            if let Some((position, first)) = segment.locate(from)? {
                return self.read_segment(segment, position, &first, limit);
            }
            segment.check_gap(Place { position: segment.size(), offset: from }, next)?;
            from = next;
        }
        Ok(ReadRecords::default())
    }

    /// Reads the valid batches within the limit, in one piece, from the batch `first` at byte `position` on.
    fn read_segment(
        &self,
        segment: &Segment,
        position: u64,
        first: &BatchHeader,
        limit: ReadLimit,
    ) -> Result<ReadRecords, LogError> {
        let mut read = ReadRecords::default();
        // A batch that seems to straddle `upto` is read all the same, because its header may be damaged.
        if first.base_offset >= limit.upto || (first.size > limit.max_bytes && !limit.at_least_one) {
            return Ok(read);
        }

        // A huge batch is first verified in pieces, so that a damaged length cannot cause a huge allocation.
        let place = Place::of(position, first);
        check_large(&*segment.log, &segment.path, place, first, limit.max_bytes)?;

        let readable_end = segment.recent_position(limit.upto).unwrap_or(segment.size());
        let left = usize::try_from(readable_end.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = left.min(limit.max_bytes).max(first.size);
        let bytes = segment.log.read_bytes_at(position, wanted).at(DiskOp::Read, &segment.path)?;
        if bytes.len() < first.size {
            return Err(segment.unreadable(place, "the file ends"));
        }

        // Verify the batches in the buffer. `len` is the size of those that are returned.
        let gaps_until = segment.dir.gaps_until();
        let end = position + bytes.len() as u64;
        let mut scan = BatchScan::new(&*segment.log, &segment.path, segment.base, gaps_until, end, place)
            .with_buffer(bytes.clone());
        let mut len = 0;
        while scan.place().offset < limit.upto {
            match self.next_batch(segment, &mut scan) {
                Ok(Some((_, header, _))) if header.last_offset() < limit.upto => {
                    len += header.size;
                    read.end = Some(header.next_offset());
                    read.last_epoch = header.leader_epoch;
                }
                Err(error) if len == 0 => return Err(error),
                // The limit cut the batch, or it is damaged and the next read reports that.
                _ => break,
            }
        }
        Ok(ReadRecords { records: bytes.slice(..len), ..read })
    }

    /// Returns the next batch of a scan, after checking its leader epoch and that it stays within its
    /// segment. Use it only for batches below the log end.
    pub(super) fn next_batch(
        &self,
        segment: &Segment,
        scan: &mut BatchScan<'_>,
    ) -> Result<Option<(u64, BatchHeader, Bytes)>, LogError> {
        match scan.next()? {
            Some((position, header, _)) if !self.epochs.matches(&header) => {
                Err(segment.wrong_epoch(position, &header))
            }
            Some((position, header, _)) if self.overlaps_next_segment(segment, &header) => {
                Err(segment.overlap(position, &header))
            }
            batch => Ok(batch),
        }
    }

    /// Whether a batch claims offsets of a later segment. Only compacted data needs this check: the CRC does
    /// not cover the base offset, and in compacted data a corrupt base offset can pass for a gap.
    fn overlaps_next_segment(&self, segment: &Segment, header: &BatchHeader) -> bool {
        header.base_offset <= segment.dir.compacted_below()
            && segments_from(&self.segments, header.last_offset())[0].base > segment.base
    }
}

/// The segment that holds `from`, or the first one, and all later ones.
pub(super) fn segments_from(segments: &[Arc<Segment>], from: Offset) -> &[Arc<Segment>] {
    &segments[segments.partition_point(|segment| segment.base <= from).saturating_sub(1)..]
}

/// Calls `each` with the segment, byte position and header of every batch from the one that holds `from` on,
/// until it returns false.
pub(super) fn each_header(
    segments: &[Arc<Segment>],
    from: Offset,
    mut each: impl FnMut(&Arc<Segment>, u64, &BatchHeader) -> Result<bool, LogError>,
) -> Result<(), LogError> {
    for segment in segments_from(segments, from) {
        let place = if from <= segment.base {
            segment.start()
        } else {
            let Some((position, header)) = segment.locate(from)? else { continue };
            Place::of(position, &header)
        };

        let mut walk = segment.headers_from(place);
        while let Some((position, header)) = walk.next()? {
            if !each(segment, position, &header)? {
                return Ok(());
            }
        }
    }
    Ok(())
}
