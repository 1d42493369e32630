//! The aborted transactions whose markers a segment holds.
//!
//! Reads use the entries in memory. `N.txnindex` stores them, and is synced before the recovery point passes
//! their markers. Kafka's format has no checksum, and a lost entry would expose aborted records, so
//! `N.txncrc` holds one. Unless the two files agree or are both absent, the next start rebuilds the index.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use minikafka_model::Offset;
use minikafka_model::batch::Marker;
use minikafka_model::checksum::{crc32c, crc32c_append};

use super::Segment;
use super::names::SegmentFile;
use super::walk::Place;
use crate::aborted::{AbortedTransaction, ENTRY_BYTES, encode};
use crate::checkpoint::read_derived;
use crate::disk::{File, OpenMode};
use crate::error::{At, DiskOp, LogError, best_effort, unless_damaged};

/// A segment's aborted transactions in memory, and the state of their two files.
#[derive(Debug, Default)]
pub(crate) struct TransactionIndex {
    /// In the order of their markers.
    pub(crate) entries: Vec<AbortedTransaction>,
    /// Whether either file may exist.
    pub(crate) has_files: bool,
    /// The number of entries in `N.txnindex`, and their checksum. `None` if the file must be written again.
    written: Option<(usize, u32)>,
    /// Whether the durable files may differ from the entries.
    unsynced: bool,
    /// Set when compaction has emptied the checksum file before it replaces the segment. The files must not
    /// be written again, or they would pass for those of the replacement after a crash.
    invalidated: bool,
}

impl TransactionIndex {
    /// Replaces all entries. The files must then be written from the start.
    pub(crate) fn replace(&mut self, entries: Vec<AbortedTransaction>) {
        let has_files = self.has_files || !entries.is_empty();
        *self =
            TransactionIndex { entries, has_files, written: None, unsynced: has_files, invalidated: false };
    }

    /// The index of the segment once it is truncated to `end`.
    pub(super) fn prefix(&self, end: Offset) -> TransactionIndex {
        let mut prefix = TransactionIndex { has_files: self.has_files, ..TransactionIndex::default() };
        prefix.replace(self.entries.iter().copied().take_while(|entry| entry.last_offset < end).collect());
        prefix
    }

    pub(crate) fn push(&mut self, entry: AbortedTransaction) {
        self.entries.push(entry);
        self.has_files = true;
        self.unsynced = true;
    }

    pub(crate) fn needs_sync(&self) -> bool {
        self.unsynced && !self.invalidated
    }
}

impl Segment {
    /// Whether the segment has the marker of an aborted transaction. Returns false instead of waiting if the
    /// index is being written.
    pub(crate) fn shows_aborts(&self) -> bool {
        self.aborted.try_lock().is_ok_and(|index| !index.entries.is_empty())
    }

    /// Locks the segment's transaction index.
    pub(crate) fn aborted(&self) -> MutexGuard<'_, TransactionIndex> {
        self.aborted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads the index of a segment that ends at `end`. Returns false if it must be rebuilt.
    pub(crate) fn load_aborted(&self, end: Offset) -> Result<bool, LogError> {
        let mut index = self.aborted();
        if !index.has_files {
            return Ok(true);
        }
        let [bytes, stored_checksum] =
            SegmentFile::TRANSACTIONS.map(|kind| read_derived(&*self.disk, &kind.path(&self.dir, self.base)));
        let Some((bytes, stored_checksum)) = bytes?.zip(stored_checksum?) else { return Ok(false) };

        let checksum = crc32c(&bytes);
        let (chunks, _) = bytes.as_chunks::<ENTRY_BYTES>();
        let entries: Vec<_> = chunks.iter().map(|chunk| AbortedTransaction::decode(chunk).1).collect();
        // Reject a wrong checksum, a marker beyond the segment's end, and an empty index. An empty index is
        // never saved, but an empty file and a zeroed checksum would match, because the CRC of no bytes is 0.
        if stored_checksum != checksum.to_be_bytes()
            || entries.last().is_none_or(|last| last.last_offset >= end)
        {
            return Ok(false);
        }
        if let Some(last) = entries.last()
            && unless_damaged(self.has_marker(last))? == Some(false)
        {
            return Ok(false);
        }
        index.written = Some((entries.len(), checksum));
        index.entries = entries;
        Ok(true)
    }

    /// Whether the segment has the ABORT marker that an index entry names. This detects outdated index files
    /// in a copy of the directory: if a compaction or truncation removes a segment's last abort, its index
    /// files are deleted, but a copy that does not delete files keeps them.
    fn has_marker(&self, entry: &AbortedTransaction) -> Result<bool, LogError> {
        let Some((position, header)) = self.locate_unloaded(entry.last_offset)? else { return Ok(false) };
        if !header.is_control() || header.base_offset != entry.last_offset {
            return Ok(false);
        }
        let marker = Marker::parse(&self.read_batch(Place::of(position, &header), header.size)?);
        Ok(marker.is_some_and(|marker| marker.producer == entry.producer && !marker.commit))
    }

    /// Brings `N.txnindex` up to date if resources allow, without syncing it.
    pub(crate) fn save_aborted(&self) -> Result<(), LogError> {
        best_effort(self.write_aborted(&mut self.aborted())).map(drop)
    }

    /// Makes both files durable. Returns false if they need a sync but may not be written, as in a retired
    /// segment.
    pub(crate) fn sync_aborted(&self) -> Result<bool, LogError> {
        let mut index = self.aborted();
        if !self.may_write(&index) {
            return Ok(!index.needs_sync());
        }
        let mut files = Vec::from_iter(self.write_aborted(&mut index)?);
        if let Some((_, checksum)) = index.written {
            files.push(self.write_file(SegmentFile::TransactionChecksum, 0, &checksum.to_be_bytes())?);
        }

        // Sync without the lock. Entries that are added meanwhile need another sync.
        let count = index.entries.len();
        drop(index);
        let synced = self.sync_files(&files);
        let mut index = self.aborted();
        index.unsynced = synced.is_err() || index.entries.len() > count;
        if synced.is_err() {
            index.written = None;
        }
        synced.map(|()| true)
    }

    /// Durably empties the checksum file, so that the next start rebuilds the index of whichever segment has
    /// this base offset.
    pub(crate) fn invalidate_aborted(&self) -> Result<(), LogError> {
        let mut index = self.aborted();
        if self.retired.load(Ordering::Acquire) {
            return Ok(());
        }
        let file = self.write_file(SegmentFile::TransactionChecksum, 0, &[])?;
        index.has_files = true;
        index.invalidated = true;
        drop(index);
        self.sync_files(&[file])
    }

    fn may_write(&self, index: &TransactionIndex) -> bool {
        index.needs_sync() && !self.retired.load(Ordering::Acquire) && !self.dir.is_read_only()
    }

    /// Appends the entries that the file lacks. An empty index has no files.
    fn write_aborted(&self, index: &mut TransactionIndex) -> Result<Option<Arc<dyn File>>, LogError> {
        if !self.may_write(index) {
            return Ok(None);
        }
        let paths = SegmentFile::TRANSACTIONS.map(|kind| kind.path(&self.dir, self.base));
        let exists = |path: &std::path::Path| self.disk.exists(path).at(DiskOp::List, path);
        if index.entries.is_empty() {
            for path in &paths {
                self.dir.within(|| {
                    if exists(path)? { self.disk.remove_file(path).at(DiskOp::Remove, path) } else { Ok(()) }
                })?;
            }
            return Ok(None);
        }

        // `kept` entries are in the file already. A missing file gets all of them.
        let (kept, checksum) = match index.written.take() {
            Some(written) if exists(&paths[0])? => written,
            _ => (0, 0),
        };
        let bytes = encode(&index.entries[kept..]);
        let file = self.write_file(SegmentFile::TransactionIndex, kept * ENTRY_BYTES, &bytes)?;
        index.written = Some((index.entries.len(), crc32c_append(checksum, &bytes)));
        Ok(Some(file))
    }

    /// Writes to one of the two files, and returns it for a later sync. Writing at position 0 replaces the
    /// file.
    fn write_file(
        &self,
        kind: SegmentFile,
        position: usize,
        bytes: &[u8],
    ) -> Result<Arc<dyn File>, LogError> {
        let path = kind.path(&self.dir, self.base);
        let mode = if position == 0 { OpenMode::Create } else { OpenMode::ReadWrite };
        let file = self.dir.within(|| self.disk.open(&path, mode).at(DiskOp::Open, &path))?;
        if !bytes.is_empty() {
            file.write_at(bytes, position as u64).at(DiskOp::Write, &path)?;
        }
        Ok(file)
    }

    fn sync_files(&self, files: &[Arc<dyn File>]) -> Result<(), LogError> {
        // A failed sync is reported as a failed write, which can be retried. Pages that it has lost do no
        // harm, because a retry writes both files from the start.
        let path = SegmentFile::TransactionIndex.path(&self.dir, self.base);
        files.iter().try_for_each(|file| file.sync()).at(DiskOp::Write, &path)?;
        self.dir.within(|| self.disk.sync_dir(&self.dir).at(DiskOp::SyncDir, &self.dir))
    }
}
