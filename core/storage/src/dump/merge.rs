//! Reads several files of one partition as one sequence of batches, in the order in which they were written.
//!
//! Batches are ordered by leader epoch, and within an epoch by offset. For a single log that is simply offset
//! order. Batches that were truncated into a `*.torn` file come before those that later took their offsets.
//! Here `a/1` is the batch `a` with leader epoch 1:
//!
//! ```text
//! offset     0      1      2
//! log        a/1    d/2    e/2      merged: a, b, c, d, e
//! *.torn            b/1    c/1
//! ```
//!
//! A file is open only while it is being read, and only one batch of it is in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use minikafka_model::batch::BatchHeader;
use minikafka_model::{LeaderEpoch, Offset};

use super::salvage::{SalvageReader, Salvaged, offset_in_name};
use super::{DumpError, StoredBatch};
use crate::disk::Disk;

/// A batch's leader epoch, base offset and checksum. The checksum keeps the batches of unrelated logs apart.
pub(super) type BatchKey = (Option<LeaderEpoch>, Offset, u32);

fn key_of(header: &BatchHeader) -> BatchKey {
    (header.leader_epoch, header.base_offset, header.crc)
}

/// Why a file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// To export its records.
    Export,
    /// Only to learn how transactions ended.
    Markers,
}

/// A file to read.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) purpose: Purpose,
    /// The key of the file's first intact batch, or `None` if it has none.
    pub(super) first: Option<BatchKey>,
    /// The file's size when it was first opened. An export reads its files more than once, and stops here
    /// each time, so that it sees the same batches even if a broker appends.
    size: u64,
}

impl Source {
    /// Notes a file's current size and its first intact batch. The file does not stay open.
    pub(super) fn open(disk: &dyn Disk, path: &Path, purpose: Purpose) -> Result<Source, DumpError> {
        let mut reader = SalvageReader::open(disk, path)?;
        let first = loop {
            match reader.next_part_in_order()? {
                Some(Salvaged::Intact(batch)) => break Some(key_of(&batch.header)),
                Some(Salvaged::Damaged(_) | Salvaged::Invalid { .. }) => {}
                None => break None,
            }
        };
        Ok(Source { path: path.to_owned(), purpose, first, size: reader.size() })
    }
}

/// Bytes whose records cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Skipped {
    pub path: PathBuf,
    pub position: u64,
    pub bytes: u64,
    /// A description of the problem.
    pub why: String,
}

/// An intact batch of the merged files.
#[derive(Debug)]
pub(super) struct Merged<'a> {
    pub(super) batch: StoredBatch,
    pub(super) source: &'a Source,
    /// No transaction marker is missing between this offset and the batch. The offset is the end of the
    /// previous intact batch in the same file, or the offset in the file's name. If damage in between may
    /// have destroyed a marker, it is the batch's own base offset.
    pub(super) complete_from: Offset,
    /// Whether the same batch was just returned from another file.
    pub(super) is_duplicate: bool,
}

/// An open file and its next batch.
struct Cursor {
    reader: SalvageReader,
    batch: StoredBatch,
    complete_from: Offset,
}

/// A k-way merge of the batches of several files.
pub(super) struct Merge<'a> {
    disk: &'a dyn Disk,
    sources: &'a [Source],
    /// The unfinished files, ordered by their next batch, purpose and index in `sources`. A file's cursor is
    /// `None` until the file is opened.
    queue: BTreeMap<(Option<BatchKey>, Purpose, usize), Option<Cursor>>,
    /// Identifies the batch that was returned last, in order to recognise duplicates.
    previous: Option<(BatchKey, Purpose)>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(disk: &'a dyn Disk, sources: &'a [Source]) -> Merge<'a> {
        let queue =
            sources.iter().enumerate().map(|(index, source)| ((source.first, source.purpose, index), None));
        Merge { disk, sources, queue: queue.collect(), previous: None }
    }

    /// Whether a file that is being exported has batches left.
    pub(super) fn has_more_to_export(&self) -> bool {
        self.queue.keys().any(|(_, purpose, _)| *purpose == Purpose::Export)
    }

    /// Returns the next intact batch, and reports the damage that it passes.
    pub(super) fn next(&mut self, skipped: &mut dyn FnMut(Skipped)) -> Result<Option<Merged<'a>>, DumpError> {
        while let Some(((_, _, index), cursor)) = self.queue.pop_first() {
            let source = &self.sources[index];
            // A file is opened only when its first batch is the next in order.
            let Some(Cursor { reader, batch, complete_from }) = cursor else {
                let mut reader = match SalvageReader::open(self.disk, &source.path) {
                    // Retention may delete a segment of the live log at any time.
                    Err(DumpError::Missing { .. }) if source.purpose == Purpose::Markers => continue,
                    opened => opened?,
                };
                reader.limit_to(source.size);
                self.advance(index, reader, offset_in_name(&source.path), skipped)?;
                continue;
            };

            self.advance(index, reader, Some(batch.header.next_offset()), skipped)?;
            let identity = Some((key_of(&batch.header), source.purpose));
            let is_duplicate = std::mem::replace(&mut self.previous, identity) == identity;
            return Ok(Some(Merged { batch, source, complete_from, is_duplicate }));
        }
        Ok(None)
    }

    /// Queues a file's next intact batch. `from` is the offset that its reader has reached, if that is known.
    fn advance(
        &mut self,
        index: usize,
        mut reader: SalvageReader,
        mut from: Option<Offset>,
        skipped: &mut dyn FnMut(Skipped),
    ) -> Result<(), DumpError> {
        let source = &self.sources[index];
        let mut skip = |position, bytes, why: &str| {
            skipped(Skipped { path: source.path.clone(), position, bytes, why: why.to_owned() });
        };

        while let Some(part) = reader.next_part_in_order()? {
            match part {
                Salvaged::Intact(batch) => {
                    let key = (Some(key_of(&batch.header)), source.purpose, index);
                    let complete_from = from.unwrap_or(batch.header.base_offset);
                    self.queue.insert(key, Some(Cursor { reader, batch, complete_from }));
                    break;
                }
                Salvaged::Damaged(StoredBatch { position, header, .. }) => {
                    // The damaged batch may have been a marker, unless it looks like a batch of records.
                    let is_data = !header.is_control() && header.count > 0;
                    if !is_data {
                        from = None;
                    }
                    skip(position, header.size as u64, "the batch has a wrong checksum");
                }
                Salvaged::Invalid { position, bytes } => {
                    from = None;
                    skip(position, bytes, "they are not a complete batch");
                }
            }
        }
        Ok(())
    }
}
