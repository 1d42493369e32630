//! Writes the compacted copy of consecutive segments, its *sources*, or only measures it in a dry run.
//!
//! Whether another source fits is known only once it is filtered. The copy therefore remembers its contents
//! after each complete source, and goes back to them if the next one overflows.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, Filtered, HEADER_BYTES, empty_batch};

use super::backlog::Source;
use super::error::CompactionError;
use crate::config::LogConfig;
use crate::disk::{File, OpenMode};
use crate::error::{At, DiskOp, LogError};
use crate::log::roll_plan::MAX_SEGMENT_BYTES;
use crate::segment::Segment;
use crate::segment::index::Indexes;

/// Bounds the renames that one swap makes under the log's lock.
const MAX_SOURCES: usize = 32;

/// Where a copy is written until it replaces its sources.
pub(super) fn temporary_path(dir: &Path) -> PathBuf {
    dir.join("cleaned.tmp")
}

/// Describes what a copy holds.
#[derive(Debug, Clone, Default)]
struct Contents {
    /// In bytes, including those that are not written yet.
    size: u64,
    indexes: Indexes,
    /// The bytes added since the last index entry.
    since_index_entry: u64,
    /// The largest timestamp of the first batch that has records.
    first_timestamp: Option<i64>,
    /// The header of the latest batch, if all its records were removed and it was not added. If the copy ends
    /// here, it is added as an empty batch to preserve the segment's end offset.
    omitted: Option<BatchHeader>,
    removed_records: u64,
    /// Whether any batch was encoded again, with fewer records or a delete horizon.
    rewritten: bool,
}

/// A compacted segment that is being written, and will replace one or more sources.
#[derive(Debug)]
pub(super) struct SegmentCopy {
    /// The number of segments that are completely copied.
    pub(super) sources: usize,
    base: Offset,
    config: LogConfig,
    path: PathBuf,
    /// `None` in a dry run.
    file: Option<Arc<dyn File>>,
    /// The batches added since the last write.
    unwritten: Vec<u8>,
    /// Everything added so far.
    contents: Contents,
    /// The contents at the end of the last complete source.
    complete: Contents,
}

impl SegmentCopy {
    /// Starts a copy that has no file and only counts.
    pub(super) fn dry_run(dir: &Path, base: Offset, config: &LogConfig) -> SegmentCopy {
        SegmentCopy {
            sources: 0,
            base,
            config: config.clone(),
            file: None,
            path: temporary_path(dir),
            unwritten: Vec::new(),
            contents: Contents::default(),
            complete: Contents::default(),
        }
    }

    /// Starts a real copy, in the temporary file, whose first source is `first`.
    pub(super) fn create(first: &Segment, config: &LogConfig) -> Result<SegmentCopy, LogError> {
        let copy = SegmentCopy::dry_run(&first.dir, first.base, config);
        let file = first
            .dir
            .within(|| first.disk.open(&copy.path, OpenMode::Create).at(DiskOp::Create, &copy.path))?;
        Ok(SegmentCopy { file: Some(file), ..copy })
    }

    pub(super) fn size(&self) -> u64 {
        self.contents.size
    }

    /// The bytes that have reached the file.
    pub(super) fn written(&self) -> u64 {
        self.contents.size - self.unwritten.len() as u64
    }

    /// Whether any record was removed or given a delete horizon.
    pub(super) fn changes_records(&self) -> bool {
        self.contents.rewritten || self.contents.removed_records > 0
    }

    /// Whether the copy would equal `first`, if it ended here.
    pub(super) fn equals(&self, first: &Segment) -> bool {
        // `finish` would restore the header of an omitted last batch.
        let last_header = if self.contents.omitted.is_some() { HEADER_BYTES as u64 } else { 0 };
        self.sources == 1 && !self.changes_records() && self.size() + last_header == first.size()
    }

    /// Adds what is left of a batch. A batch without records is left out, unless `keep_header` is set.
    pub(super) fn add(&mut self, header: &BatchHeader, bytes: &[u8], filtered: Filtered, keep_header: bool) {
        match filtered {
            Filtered::Unchanged => self.push(header, bytes),
            Filtered::Rewritten(new, bytes) => {
                self.contents.removed_records += (header.count - new.count) as u64;
                self.contents.rewritten = true;
                self.push(&new, &bytes);
            }
            Filtered::Empty => {
                self.contents.removed_records += header.count as u64;
                self.contents.omitted = Some(*header);
                if keep_header {
                    self.push_omitted_header();
                }
            }
        }
    }

    /// If the latest batch was left out, adds it as an empty batch with the same offsets.
    fn push_omitted_header(&mut self) {
        if let Some((header, bytes)) = self.contents.omitted.as_ref().map(empty_batch) {
            self.push(&header, &bytes);
        }
    }

    /// Indexes and counts a batch and, except in a dry run, buffers it for the next write.
    fn push(&mut self, header: &BatchHeader, bytes: &[u8]) {
        let contents = &mut self.contents;
        let interval = self.config.index_interval_bytes;
        contents.indexes.batch(self.base, contents.size, header, &mut contents.since_index_entry, interval);
        if header.count > 0 {
            contents.first_timestamp.get_or_insert(header.max_timestamp);
        }
        contents.size += bytes.len() as u64;
        contents.omitted = None;

        if self.file.is_some() {
            self.unwritten.extend_from_slice(bytes);
        }
    }

    /// Writes the added batches, and returns their size.
    pub(super) fn write(&mut self) -> Result<u64, CompactionError> {
        // A later source that overflows is left for the next copy, but the first must fit.
        if self.sources == 0 && self.size() > MAX_SEGMENT_BYTES {
            return Err(CompactionError::TooLarge(self.base));
        }

        let bytes = self.unwritten.len() as u64;
        if bytes > 0
            && let Some(file) = &self.file
        {
            file.write_at(&self.unwritten, self.written()).at(DiskOp::Write, &self.path)?;
            self.unwritten.clear();
        }
        Ok(bytes)
    }

    /// Records that the current source is completely copied, so the copy may end here.
    pub(super) fn end_source(&mut self) {
        self.sources += 1;
        self.complete.clone_from(&self.contents);
    }

    /// Whether `bytes` more fit in `segment.bytes`, leaving space for the empty batch that may end the copy.
    fn has_space_for(&self, bytes: u64) -> bool {
        self.contents.size + bytes + HEADER_BYTES as u64 <= u64::from(self.config.segment_bytes)
    }

    /// Whether the current source turned out not to fit beside the earlier ones.
    pub(super) fn overflows(&self) -> bool {
        self.sources > 0 && !self.has_space_for(0)
    }

    /// Whether to try merging the next segment into this copy. Its compacted size is not known yet.
    pub(super) fn accepts(&self, Source { segment, end }: &Source) -> Result<bool, LogError> {
        let expected_bytes = segment.size().min(u64::from(self.config.segment_bytes) / 2);
        let exceeds_index_range = end.since(self.base) > i64::from(i32::MAX);
        if self.sources == MAX_SOURCES || exceeds_index_range || !self.has_space_for(expected_bytes) {
            return Ok(false);
        }

        // Retention goes by a segment's newest record, so repeated merging would keep old records for ever.
        // This check limits the delay to the smaller of `retention.ms` and `segment.ms`.
        if self.config.delete
            && let Some(retention_ms) = self.config.retention_ms
            && let Some(first) = self.contents.first_timestamp
            && let Some(latest) = segment.latest_time()?
            && latest.0.saturating_sub(first) > retention_ms.min(self.config.segment_ms)
        {
            return Ok(false);
        }
        Ok(true)
    }

    /// The number of records removed from the completely copied sources.
    pub(super) fn removed_records(&self) -> u64 {
        self.complete.removed_records
    }

    /// Ends the copy after its last complete source and syncs it.
    pub(super) fn finish(mut self, first: &Segment) -> Result<Segment, CompactionError> {
        self.contents = std::mem::take(&mut self.complete);
        // A segment always ends where the next begins. That preserves the log end (KAFKA-17076), and
        // distinguishes a lost or shortened file from a compacted one.
        self.push_omitted_header();
        self.write()?;

        // Setting the length removes what was written of a source that did not fit.
        let Contents { size, mut indexes, .. } = self.contents;
        let file = self.file.expect("a dry run is never finished");
        file.set_len(size).at(DiskOp::SetLen, &self.path)?;
        // The file is discarded after a failure, so lost pages are no worse than a failed write.
        file.sync().at(DiskOp::Write, &self.path)?;

        indexes.close_times();
        let interval = self.config.index_interval_bytes;
        Ok(Segment::new(&first.disk, &first.dir, self.base, file, size, interval, Some(indexes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_cannot_outgrow_its_index() {
        let mut copy = SegmentCopy::dry_run(Path::new("/t-0"), Offset(7), &LogConfig::default());
        copy.contents.size = MAX_SEGMENT_BYTES;
        assert!(copy.write().is_ok());
        copy.contents.size += 1;
        assert!(matches!(copy.write(), Err(CompactionError::TooLarge(Offset(7)))));
    }
}
