//! The write side of the active segment: creates its file, indexes the appended batches, and allocates disk
//! blocks ahead of them.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, WallMs};

use super::Segment;
use super::index::{OFFSET_ENTRY_BYTES, TIME_ENTRY_BYTES};
use super::names::SegmentFile;
use crate::config::LogConfig;
use crate::disk::{Disk, File, OpenMode};
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::guarded_dir::GuardedDir;

/// Index entries are written in groups of this size, which is one page of the offset index. Each group opens
/// both files. Entries that are lost in a crash are rebuilt by recovery.
const INDEX_BACKLOG: usize = 512;
/// Blocks are allocated ahead by this fraction of the segment's size, which bounds the space that an idle
/// log can waste.
const AHEAD_DIVISOR: u64 = 8;
/// The bounds of the amount that is allocated ahead. Below the lower bound, nothing is allocated.
const AHEAD_BYTES: Range<u64> = 512 << 10..4 << 20;
/// This much of a segment's end is not allocated ahead. A full segment is short by less than one batch, so
/// its roll then has no blocks to free. With the mount option `discard`, freeing them would hold the log's
/// lock until the disk has also discarded the segments that retention is deleting.
const UNALLOCATED_END_BYTES: u64 = 2 << 20;
const PREPARED_LOG: &str = "prepared.log";

/// Proof that the file of the next segment was created ahead of the roll. Holds no descriptor.
#[derive(Debug)]
pub struct PreparedSegment(());

/// Creates the file of the next segment. Run it without the log's lock.
#[derive(Debug)]
pub struct SegmentPreparation {
    disk: Arc<dyn Disk>,
    dir: Arc<GuardedDir>,
    config: LogConfig,
}

impl PreparedSegment {
    /// Removes the file with its preallocated space. If that fails, the next preparation reuses it.
    pub(crate) fn discard(self, disk: &dyn Disk, dir: &Path) {
        let PreparedSegment(()) = self;
        let _ = disk.remove_file(&dir.join(PREPARED_LOG));
    }
}

/// Whether a file belongs to a prepared segment.
pub(crate) fn is_prepared(name: &str) -> bool {
    name.starts_with("prepared.")
}

impl SegmentPreparation {
    pub(crate) fn new(disk: &Arc<dyn Disk>, dir: &Arc<GuardedDir>, config: &LogConfig) -> SegmentPreparation {
        SegmentPreparation { disk: Arc::clone(disk), dir: Arc::clone(dir), config: config.clone() }
    }

    /// Creates the file. Pass the result to [`Log::install_next`](crate::Log::install_next).
    ///
    /// # Errors
    /// A disk operation fails, or the log was deleted meanwhile.
    pub fn run(&self) -> Result<PreparedSegment, LogError> {
        self.dir
            .within(|| create_log_file(&*self.disk, &self.dir.join(PREPARED_LOG), &self.config))
            .map_err(|error| self.dir.classify(&*self.disk, error))?;
        Ok(PreparedSegment(()))
    }
}

/// Creates an empty segment file, and reserves its space if that is configured and available.
pub(crate) fn create_log_file(
    disk: &dyn Disk,
    path: &Path,
    config: &LogConfig,
) -> Result<Arc<dyn File>, LogError> {
    let file = disk.open(path, OpenMode::Create).at(DiskOp::Create, path)?;
    if config.preallocate
        && best_effort(file.allocate(u64::from(config.segment_bytes)).at(DiskOp::Write, path))?.is_none()
    {
        // Free what was allocated, because a partial allocation would hold all the space that is left.
        best_effort(file.set_len(0).at(DiskOp::SetLen, path))?;
    }
    Ok(file)
}

/// Creates an empty segment, from the prepared file if there is one. Resource exhaustion leaves no segment
/// file behind.
pub(crate) fn create_segment(
    disk: &Arc<dyn Disk>,
    dir: &Arc<GuardedDir>,
    base: Offset,
    config: &LogConfig,
    prepared: Option<PreparedSegment>,
) -> Result<Arc<Segment>, LogError> {
    let from = dir.join(PREPARED_LOG);
    let path = SegmentFile::Log.path(dir, base);
    let file = match prepared.map(|_| disk.open(&from, OpenMode::ReadWrite)) {
        Some(Ok(file)) => disk.rename(&from, &path).at(DiskOp::Rename, &path).map(|()| file)?,
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
            return Err(error).at(DiskOp::Open, &from);
        }
        _ => create_log_file(&**disk, &path, config)?,
    };
    let indexes = Some(Default::default());
    Ok(Arc::new(Segment::new(disk, dir, base, file, 0, config.index_interval_bytes, indexes)))
}

/// What appends need to know about the active segment.
#[derive(Debug)]
pub(crate) struct Tail {
    /// Index entries added since the last attempt to write them.
    backlog: usize,
    /// The bytes appended since the last index entry.
    bytes_since_entry: u64,
    /// The largest timestamp of the first batch that has one. `segment.ms` counts from it.
    pub(crate) first_timestamp: Option<WallMs>,
    /// When this process made the segment active.
    pub(crate) created: WallMs,
    /// The file has bytes of a failed write after its last batch.
    pub(crate) partial_write: bool,
    /// The position up to which blocks were requested ahead of the appends.
    allocated: u64,
}

impl Tail {
    /// Creates the state for an empty segment.
    pub(crate) fn new(now: WallMs) -> Tail {
        Tail {
            backlog: 0,
            bytes_since_entry: 0,
            first_timestamp: None,
            created: now,
            partial_write: false,
            allocated: 0,
        }
    }

    /// Creates the state for a segment that may already have batches. Writes nothing.
    pub(crate) fn resume(segment: &Segment, now: WallMs) -> Result<Tail, LogError> {
        // Appends rely on loaded indexes.
        segment.with_indexes(|_| ())?;
        segment.largest()?;
        Ok(Tail { first_timestamp: segment.first_timestamp()?, ..Tail::new(now) })
    }

    /// Returns the range for [`File::allocate_ahead`] after a write that has ended at `size`, if one is due.
    pub(crate) fn next_allocation(&mut self, size: u64, segment_bytes: u32) -> Option<Range<u64>> {
        let ahead = (size / AHEAD_DIVISOR).min(AHEAD_BYTES.end);
        let end = (size + ahead).min(u64::from(segment_bytes).saturating_sub(UNALLOCATED_END_BYTES));
        let start = self.allocated.max(size);
        // Renewing at half the distance keeps the next writes within the allocated range.
        let is_due = ahead >= AHEAD_BYTES.start && start < (size + ahead / 2).min(end);
        if !is_due {
            return None;
        }
        self.allocated = end;
        Some(start..end)
    }

    /// Indexes batches that were just written at the end of the segment, and makes them visible to readers.
    pub(crate) fn appended<'a>(
        &mut self,
        segment: &Segment,
        config: &LogConfig,
        headers: impl Iterator<Item = &'a BatchHeader>,
    ) -> Result<(), LogError> {
        segment.change_indexes(|indexes| {
            let mut position = segment.size();
            let entries_before = indexes.offsets.len();
            let mut recent = segment.recent();
            for header in headers {
                if self.first_timestamp.is_none() && header.max_timestamp >= 0 {
                    self.first_timestamp = Some(WallMs(header.max_timestamp));
                }
                indexes.batch(
                    segment.base,
                    position,
                    header,
                    &mut self.bytes_since_entry,
                    config.index_interval_bytes,
                );
                recent.add_boundary(segment.relative(header.base_offset), position);
                position += header.size as u64;
                recent.add_boundary(segment.relative(header.next_offset()), position);
            }

            self.backlog += indexes.offsets.len() - entries_before;
            // Under the lock of the indexes, so that a concurrent rebuild sees both changes or neither.
            segment.set_size(position);
        });

        if self.backlog < INDEX_BACKLOG {
            return Ok(());
        }
        self.backlog = 0;
        segment.save_indexes(config.segment_index_bytes)
    }

    /// Removes what a failed write left in the file.
    pub(crate) fn discard_partial_write(&mut self, segment: &Segment) -> Result<(), LogError> {
        if self.partial_write {
            segment.log.set_len(segment.size()).at(DiskOp::SetLen, &segment.path)?;
            self.partial_write = false;
        }
        Ok(())
    }

    /// How many more entries fit in both index files. The time index keeps one for the end of the segment.
    pub(crate) fn free_index_entries(&self, segment: &Segment, config: &LogConfig) -> u64 {
        let bytes = u64::from(config.segment_index_bytes);
        let (offsets, times) = segment.change_indexes(|indexes| (indexes.offsets.len(), indexes.times.len()));
        let free_offsets = (bytes / OFFSET_ENTRY_BYTES as u64).saturating_sub(offsets as u64);
        free_offsets.min((bytes / TIME_ENTRY_BYTES as u64).saturating_sub(times as u64 + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocations_are_contiguous_and_bounded_by_the_size_and_the_segment() {
        const SEGMENT: u32 = 100 << 20;
        let mut tail = Tail::new(WallMs(0));
        let mut ranges = Vec::new();
        for size in (0..u64::from(SEGMENT) + (1 << 20)).step_by(60_000) {
            if let Some(range) = tail.next_allocation(size, SEGMENT) {
                assert!(size >= 4 << 20 && size <= range.start && range.end - size <= size / 8, "{range:?}");
                ranges.push(range);
            }
        }
        assert!(ranges.windows(2).all(|pair| pair[0].end == pair[1].start));
        let largest_default_batch = (1 << 20) + 12;
        let unallocated = u64::from(SEGMENT) - ranges.last().expect("a range").end;
        assert!((largest_default_batch..=2 << 20).contains(&unallocated), "{unallocated} bytes");
        assert!(ranges.len() < 100, "{} system calls", ranges.len());
    }
}
