//! Measures a part of a log without reading its records.

use std::ops::Range;
use std::sync::Arc;

use minikafka_model::Offset;

use super::read::{LogReader, each_header, segments_from};
use crate::error::LogError;
use crate::segment::Segment;

/// The number of batch headers that [`LogReader::count_reads`] samples. It assumes that later batches have
/// similar sizes.
const MAX_HEADERS: usize = 1024;

impl LogReader {
    /// The segment that holds all of these offsets, if one does.
    fn segment_of(&self, offsets: &Range<Offset>) -> Option<&Arc<Segment>> {
        let (segment, later) = segments_from(&self.segments, offsets.start).split_first()?;
        match later.first() {
            Some(next) if next.base < offsets.end => None,
            _ => Some(segment),
        }
    }

    /// Whether one read could return all of these offsets.
    pub fn is_in_one_segment(&self, offsets: Range<Offset>) -> bool {
        self.segment_of(&offsets).is_some()
    }

    /// The segment and byte range of these offsets, if they are among the newest batches, whose positions a
    /// segment keeps in memory.
    pub(super) fn recent_positions(&self, offsets: Range<Offset>) -> Option<(&Arc<Segment>, Range<u64>)> {
        let segment = self.segment_of(&offsets)?;
        let start = segment.recent_position(offsets.start)?;
        let end = segment.recent_position(offsets.end)?;
        Some((segment, start..end))
    }

    /// The size of the batches with these offsets, if they are among the newest. It never reads the disk.
    pub fn recent_size(&self, offsets: Range<Offset>) -> Option<usize> {
        let (_, positions) = self.recent_positions(offsets)?;
        Some(positions.end.saturating_sub(positions.start) as usize)
    }

    /// The size of the batches with these offsets, within the first one's segment. It may read a few headers.
    ///
    /// # Errors
    /// Returns [`LogError::Unreadable`] for damage, or an I/O error.
    pub fn size_of(&self, offsets: Range<Offset>) -> Result<usize, LogError> {
        let segment = &segments_from(&self.segments, offsets.start)[0];
        let position_of = |offset| match segment.recent_position(offset) {
            Some(position) => Ok(position),
            None => {
                segment.locate(offset).map(|found| found.map_or(segment.size(), |(position, _)| position))
            }
        };
        Ok(position_of(offsets.end)?.saturating_sub(position_of(offsets.start)?) as usize)
    }

    /// Estimates how many reads it takes to get from `from` to the log end. Each read returns at least one
    /// batch, and otherwise at most `max_bytes` from `max_segments` segments. Only batch headers are
    /// examined.
    ///
    /// # Errors
    /// Returns [`LogError::Unreadable`] for damage, or an I/O error.
    pub fn count_reads(&self, from: Offset, max_bytes: u64, max_segments: usize) -> Result<u64, LogError> {
        // Sample the first batches: the segment and the size of each.
        let mut batches = Vec::new();
        let mut position_reached = 0;
        each_header(&self.segments, from.max(self.start), |segment, position, header| {
            batches.push((segment.base, header.size as u64));
            position_reached = position + header.size as u64;
            Ok(batches.len() < MAX_HEADERS)
        })?;
        let Some(&(last_segment, _)) = batches.last() else { return Ok(0) };

        // Pack them into reads. `bytes` and `segments` describe the read that is being filled.
        let mut full_reads = 0_u64;
        let mut full_bytes = 0;
        let mut bytes = 0;
        let mut segments = Vec::new();
        for (segment, size) in batches {
            segments.push(segment);
            segments.dedup();
            if bytes > 0 && (bytes + size > max_bytes || segments.len() > max_segments) {
                full_reads += 1;
                full_bytes += std::mem::take(&mut bytes);
                segments = vec![segment];
            }
            bytes += size;
        }

        // Estimate the rest from the average size of the full reads.
        let stored: u64 =
            segments_from(&self.segments, last_segment).iter().map(|segment| segment.size()).sum();
        let remaining: u64 = bytes + stored.saturating_sub(position_reached);
        let bytes_per_read = full_bytes.checked_div(full_reads).unwrap_or(max_bytes).max(bytes);
        Ok(full_reads + remaining.div_ceil(bytes_per_read))
    }
}
