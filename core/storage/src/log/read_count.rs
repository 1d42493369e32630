//! Estimates how many reads it takes to reach the end of a log.

use minikafka_model::Offset;

use super::read::{LogReader, each_header, segments_from};
use crate::error::LogError;

/// The batches after this many are assumed to be of the same sizes.
const MAX_HEADERS: usize = 1024;

impl LogReader {
    /// How many reads lead from an offset to the log end, if each returns at least one batch and otherwise at
    /// most `max_bytes` from `max_segments` segments. Only batch headers are examined.
    ///
    /// # Errors
    /// [`LogError::Unreadable`] or the disk's.
    pub fn count_reads(&self, from: Offset, max_bytes: u64, max_segments: usize) -> Result<u64, LogError> {
        let mut batches = Vec::new();
        let mut position_reached = 0;
        each_header(&self.segments, from.max(self.start), |segment, position, header| {
            batches.push((segment.base, header.size as u64));
            position_reached = position + header.size as u64;
            Ok(batches.len() < MAX_HEADERS)
        })?;
        let Some(&(last_segment, _)) = batches.last() else { return Ok(0) };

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

        let stored: u64 = segments_from(&self.segments, last_segment).iter().map(|it| it.size()).sum();
        let bytes_per_read = full_bytes.checked_div(full_reads).unwrap_or(max_bytes).max(bytes);
        Ok(full_reads + (bytes + stored.saturating_sub(position_reached)).div_ceil(bytes_per_read))
    }
}
