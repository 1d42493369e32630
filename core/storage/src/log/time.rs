//! Finds records by their timestamp, for ListOffsets.
//!
//! Timestamps need not rise with the offsets, so a search uses the largest timestamp of each segment and
//! batch to skip those that cannot match.

use std::cmp::Reverse;
use std::sync::Arc;

use minikafka_model::batch::Records;
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use super::LogReader;
use super::read::{each_header, segments_from};
use crate::error::{LogError, unless_damaged};
use crate::segment::Segment;
use crate::segment::walk::Place;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// A record found by its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeHit {
    pub timestamp: WallMs,
    pub offset: Offset,
    /// Epoch of its batch.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl TimeHit {
    /// Whether this record is at least as good a result for [`LogReader::max_timestamp`] as the given one.
    /// The larger timestamp wins, and among equal ones the lower offset.
    fn is_as_good_as(self, timestamp: WallMs, offset: Offset) -> bool {
        self.timestamp > timestamp || (self.timestamp == timestamp && self.offset <= offset)
    }
}

impl LogReader {
    /// The first record, by offset, whose timestamp is not below `time`.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn lookup_time(&self, time: WallMs) -> Result<Option<TimeHit>, LogError> {
        self.unless_truncated(self.find_time(time))
    }

    /// The first record, by offset, with the largest timestamp of the log (`-3` in ListOffsets).
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn max_timestamp(&self) -> Result<Option<TimeHit>, LogError> {
        self.unless_truncated(self.find_largest())
    }

    /// Searches the segments in offset order, skipping those whose timestamps are all below `time`.
    fn find_time(&self, time: WallMs) -> Result<Option<TimeHit>, LogError> {
        for (index, segment) in self.segments.iter().enumerate() {
            let next = self.segments.get(index + 1).map_or(self.end, |next| next.base);
            if next <= self.start {
                continue;
            }

            let is_too_old = match unless_damaged(segment.largest())? {
                Some(largest) => largest.is_none_or(|largest| largest.timestamp < time.0),
                // A damaged segment is searched, because the record may precede the damage.
                None => false,
            };
            if is_too_old {
                // A read-only log is damaged, so the wanted record may be in a gap after this segment.
                if segment.dir.is_read_only() {
                    segment.check_reaches(next)?;
                }
                continue;
            }

            let from = segment.before_time(time)?.max(self.start);
            let found = self.search(segment, from, |timestamp| timestamp >= time.0)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Searches the segments in descending order of their largest timestamp, until none can have a better
    /// record. That timestamp is only an upper bound, because its record may be compacted or deleted.
    fn find_largest(&self) -> Result<Option<TimeHit>, LogError> {
        let mut bounds = Vec::new();
        for segment in segments_from(&self.segments, self.start) {
            bounds.extend(segment.largest()?.map(|largest| (largest, segment)));
        }
        bounds.sort_by_key(|(largest, _)| Reverse(largest.timestamp));

        let mut best: Option<TimeHit> = None;
        for (largest, segment) in bounds {
            if best.is_some_and(|best| best.is_as_good_as(largest.time(), segment.base)) {
                break;
            }

            let from = segment.absolute(largest.relative).max(self.start);
            let mut hit = self.search(segment, from, |timestamp| timestamp >= largest.timestamp)?;
            if hit.is_none() {
                hit = self.largest_remaining(segment)?;
            }
            if let Some(hit) = hit
                && best.is_none_or(|best| hit.is_as_good_as(best.timestamp, best.offset))
            {
                best = Some(hit);
            }
        }
        Ok(best)
    }

    /// Searches a segment whose largest timestamp belonged to a record that was compacted or deleted.
    fn largest_remaining(&self, segment: &Arc<Segment>) -> Result<Option<TimeHit>, LogError> {
        let mut largest = NO_TIMESTAMP;
        let mut from = None;
        each_header(std::slice::from_ref(segment), self.start, |_, _, header| {
            if header.count > 0 && header.base_offset < self.end && header.max_timestamp > largest {
                largest = header.max_timestamp;
                from = Some(header.base_offset);
            }
            Ok(true)
        })?;

        let Some(from) = from else { return Ok(None) };
        self.search(segment, from, |timestamp| timestamp >= largest)
    }

    /// The first record of the segment from `from` on, not below the log start, whose timestamp is `wanted`.
    /// A batch is decoded only if its largest timestamp is `wanted`.
    fn search(
        &self,
        segment: &Segment,
        from: Offset,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<TimeHit>, LogError> {
        let Some((position, first)) = segment.locate(from)? else { return Ok(None) };
        let mut scan = segment.batches_from(Place::of(position, &first));
        while scan.place().offset < self.end
            && let Some((position, header, bytes)) = self.next_batch(segment, &mut scan)?
        {
            if !wanted(header.max_timestamp) {
                continue;
            }

            let damaged = |why: String| segment.unreadable(Place::of(position, &header), why);
            for record in Records::of(&bytes).map_err(|error| damaged(error.to_string()))?.without_headers() {
                let record = record.map_err(|error| damaged(error.to_string()))?;
                if record.offset >= self.start && wanted(record.timestamp) {
                    let timestamp = WallMs(record.timestamp);
                    let offset = record.offset;
                    return Ok(Some(TimeHit { timestamp, offset, leader_epoch: header.leader_epoch }));
                }
            }
        }
        Ok(None)
    }
}
