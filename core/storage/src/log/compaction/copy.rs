//! Writes the compacted copy of consecutive segments.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, Filtered, HEADER_BYTES, empty_batch};

use super::backlog::Source;
use crate::config::LogConfig;
use crate::disk::{File, OpenMode};
use crate::error::{At, DiskOp, LogError};
use crate::segment::Segment;
use crate::segment::index::Indexes;
use crate::segment::names::SegmentFile;

/// Bounds the renames that one swap makes under the log's lock.
const MAX_SOURCES: usize = 32;

pub(super) fn temporary_path(dir: &Path) -> PathBuf {
    dir.join("cleaned.tmp")
}

/// Describes what a copy holds.
#[derive(Debug, Clone, Default)]
struct Contents {
    size: u64,
    indexes: Indexes,
    since_index_entry: u64,
    first_timestamp: Option<i64>,
    /// The latest batch, if it was left out.
    omitted: Option<BatchHeader>,
    removed_records: u64,
    rewritten: bool,
}

#[derive(Debug)]
pub(super) struct SegmentCopy {
    /// The number of segments that are completely copied.
    pub(super) sources: usize,
    base: Offset,
    config: LogConfig,
    path: PathBuf,
    file: Arc<dyn File>,
    unwritten: Vec<u8>,
    contents: Contents,
    /// The contents at the end of the last complete source.
    complete: Contents,
}

impl SegmentCopy {
    pub(super) fn create(first: &Segment, config: &LogConfig) -> Result<SegmentCopy, LogError> {
        let path = temporary_path(&first.dir);
        Ok(SegmentCopy {
            sources: 0,
            base: first.base,
            config: config.clone(),
            file: first.dir.within(|| first.disk.open(&path, OpenMode::Create).at(DiskOp::Create, &path))?,
            path,
            unwritten: Vec::new(),
            contents: Contents::default(),
            complete: Contents::default(),
        })
    }

    /// Adds what is left of a batch.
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

    fn push_omitted_header(&mut self) {
        if let Some((header, bytes)) = self.contents.omitted.as_ref().map(empty_batch) {
            self.push(&header, &bytes);
        }
    }

    fn push(&mut self, header: &BatchHeader, bytes: &[u8]) {
        let (contents, interval) = (&mut self.contents, self.config.index_interval_bytes);
        contents.indexes.batch(self.base, contents.size, header, &mut contents.since_index_entry, interval);
        if header.count > 0 {
            contents.first_timestamp.get_or_insert(header.max_timestamp);
        }
        contents.size += bytes.len() as u64;
        contents.omitted = None;
        self.unwritten.extend_from_slice(bytes);
    }

    /// Writes the added batches, and returns their size.
    pub(super) fn write(&mut self) -> Result<u64, LogError> {
        let bytes = self.unwritten.len() as u64;
        if bytes > 0 {
            self.file.write_at(&self.unwritten, self.contents.size - bytes).at(DiskOp::Write, &self.path)?;
            self.unwritten.clear();
        }
        Ok(bytes)
    }

    pub(super) fn end_source(&mut self) {
        self.sources += 1;
        self.complete.clone_from(&self.contents);
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        self.contents.size + bytes + HEADER_BYTES as u64 <= u64::from(self.config.segment_bytes)
    }

    /// Whether the current source turned out not to fit beside the earlier ones.
    pub(super) fn overflows(&self) -> bool {
        self.sources > 0 && !self.has_space_for(0)
    }

    /// Whether to try merging the next segment into this copy. Its compacted size is not known yet.
    pub(super) fn accepts(&self, Source { segment, end }: &Source) -> Result<bool, LogError> {
        if self.sources == MAX_SOURCES
            || end.since(self.base) > i64::from(i32::MAX)
            || !self.has_space_for(segment.size().min(u64::from(self.config.segment_bytes) / 2))
        {
            return Ok(false);
        }
        // Retention goes by a segment's newest record, so repeated merging would keep old records for ever.
        if let Some(retention_ms) = self.config.retention_ms.filter(|_| self.config.delete)
            && let Some(first) = self.contents.first_timestamp
            && let Some(latest) = segment.latest_time()?
            && latest.0.saturating_sub(first) > retention_ms.min(self.config.segment_ms)
        {
            return Ok(false);
        }
        // A segment with Kafka's index of aborted transactions keeps its name, and so the index.
        let index = SegmentFile::TransactionIndex.path(&segment.dir, segment.base);
        Ok(!segment.disk.exists(&index).at(DiskOp::List, &index)?)
    }

    pub(super) fn removed_records(&self) -> u64 {
        self.complete.removed_records
    }

    /// Ends the copy after its last complete source and syncs it. Returns `None` if it equals `first`.
    pub(super) fn finish(mut self, first: &Segment) -> Result<Option<Segment>, LogError> {
        self.contents = std::mem::take(&mut self.complete);
        // A segment always ends where the next begins. That preserves the log end (KAFKA-17076), and
        // distinguishes a lost or shortened file from a compacted one.
        self.push_omitted_header();
        self.write()?;
        let Contents { size, mut indexes, rewritten, .. } = self.contents;
        if self.sources == 1 && !rewritten && size == first.size() {
            return Ok(None);
        }
        self.file.set_len(size).at(DiskOp::SetLen, &self.path)?;
        // The file is discarded after a failure, so lost pages are no worse than a failed write.
        self.file.sync().at(DiskOp::Write, &self.path)?;
        indexes.close_times();
        let interval = self.config.index_interval_bytes;
        Ok(Some(Segment::new(&first.disk, &first.dir, self.base, self.file, size, interval, Some(indexes))))
    }
}
