//! Loads, rebuilds and saves the indexes of a segment.
//!
//! The files are a cache. They are open only while they are read or written, a write that meets resource
//! exhaustion is skipped, and every entry is checked against its batch before it is used.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{PoisonError, RwLockWriteGuard};

use minikafka_model::Offset;

use super::Segment;
use super::index::{
    Hole, Indexes, OFFSET_ENTRY_BYTES, OffsetEntry, Saved, TIME_ENTRY_BYTES, offsets_from_bytes,
    offsets_to_bytes, preallocated, times_from_bytes, times_to_bytes,
};
use super::names::SegmentFile;
use super::walk::Place;
use crate::checkpoint::read_derived;
use crate::disk::OpenMode;
use crate::error::{At, DiskOp, LogError, best_effort, unless_damaged};

impl Segment {
    pub(super) fn lock_indexes(&self) -> RwLockWriteGuard<'_, Option<Indexes>> {
        self.indexes.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the indexes, which must be loaded. Those of the active segment always are.
    pub(crate) fn change_indexes<T>(&self, change: impl FnOnce(&mut Indexes) -> T) -> T {
        change(self.lock_indexes().get_or_insert_default())
    }

    pub(crate) fn set_indexes(&self, indexes: Indexes) {
        *self.lock_indexes() = Some(indexes);
    }

    /// Sets whether the segment is *retired*, which means no longer part of the log. A retired segment leaves
    /// its index files alone, because their names may belong to its replacement. Taking both locks waits for
    /// any thread that is writing those files.
    pub(crate) fn set_retired(&self, retired: bool) {
        let _locks = (self.lock_indexes(), self.aborted());
        self.retired.store(retired, Ordering::Release);
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Fails if another program has unlinked the segment's file. Reads would not notice, because it is open.
    pub(crate) fn check_linked(&self) -> Result<(), LogError> {
        let _indexes = self.indexes.read().unwrap_or_else(PoisonError::into_inner);
        if self.retired.load(Ordering::Acquire)
            || self.dir.within(|| self.disk.exists(&self.path).at(DiskOp::List, &self.path))?
        {
            return Ok(());
        }
        Err(self.unreadable(self.start(), "the file is missing"))
    }

    /// Reads the indexes, which are loaded or rebuilt on first use.
    pub(crate) fn with_indexes<T>(&self, read: impl FnOnce(&Indexes) -> T) -> Result<T, LogError> {
        self.indexes_used.store(true, Ordering::Release);
        if let Some(indexes) = &*self.indexes.read().unwrap_or_else(PoisonError::into_inner) {
            return Ok(read(indexes));
        }
        let mut guard = self.lock_indexes();
        if guard.is_none() {
            *guard = self.load()?;
        }
        if guard.is_none() {
            self.rebuild(&mut guard)?;
        }
        Ok(read(guard.get_or_insert_default()))
    }

    /// Reads an index file. Returns `None` if it is missing or oversized, or the segment is retired.
    fn read_index_file(&self, kind: SegmentFile) -> Result<Option<Vec<u8>>, LogError> {
        // The name may now belong to the segment that replaced this one.
        if self.retired.load(Ordering::Acquire) {
            return Ok(None);
        }
        self.dir.within(|| read_derived(&*self.disk, &kind.path(&self.dir, self.base)))
    }

    fn read_offset_index(&self) -> Result<Option<Vec<OffsetEntry>>, LogError> {
        Ok(self.read_index_file(SegmentFile::Index)?.and_then(|bytes| offsets_from_bytes(&bytes).ok()))
    }

    /// The last entry of the offset index file, without loading the rest.
    pub(super) fn last_stored_offset(&self) -> Result<Option<OffsetEntry>, LogError> {
        let path = SegmentFile::Index.path(&self.dir, self.base);
        let file = match self.disk.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.at(DiskOp::Open, &path)?,
        };
        let position = file.size().at(DiskOp::Read, &path)?.saturating_sub(OFFSET_ENTRY_BYTES as u64);
        let bytes = file.read_bytes_at(position, OFFSET_ENTRY_BYTES).at(DiskOp::Read, &path)?;
        Ok(offsets_from_bytes(&bytes).unwrap_or_default().pop())
    }

    /// The greatest entry of the offset index file that is not above `relative`, without loading the rest.
    pub(super) fn stored_offset_before(&self, relative: u32) -> Result<Option<OffsetEntry>, LogError> {
        let path = SegmentFile::Index.path(&self.dir, self.base);
        let file = match self.disk.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.at(DiskOp::Open, &path)?,
        };

        // Binary search, with one small read for each step.
        let mut found = None;
        let mut range = 0..file.size().at(DiskOp::Read, &path)? / OFFSET_ENTRY_BYTES as u64;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            let bytes = file.read_bytes_at(middle * OFFSET_ENTRY_BYTES as u64, OFFSET_ENTRY_BYTES);
            match offsets_from_bytes(&bytes.at(DiskOp::Read, &path)?).unwrap_or_default().pop() {
                // A preallocated index ends in zeros.
                Some(entry) if entry.position > 0 && entry.relative <= relative => {
                    found = Some(entry);
                    range.start = middle + 1;
                }
                _ => range.end = middle,
            }
        }
        Ok(found)
    }

    /// The indexes in the files, or `None` if they cannot be used.
    pub(crate) fn load(&self) -> Result<Option<Indexes>, LogError> {
        let times =
            self.read_index_file(SegmentFile::TimeIndex)?.and_then(|bytes| times_from_bytes(&bytes).ok());
        let Some(offsets) = self.read_offset_index()? else { return Ok(None) };
        let Some(times) = times else { return Ok(None) };
        let largest = times.last().copied();
        // Reject a time index that has lost its last entries. If the segment's largest timestamp is known,
        // the last entry must equal it. Otherwise the only detectable case is an empty index for a segment
        // that has batches.
        let has_lost_times = if self.largest_known.load(Ordering::Acquire) {
            largest != *self.evicted_largest()
        } else {
            times.is_empty() && self.size() > 0
        };
        if has_lost_times || offsets.last().is_some_and(|last| u64::from(last.position) >= self.size()) {
            return Ok(None);
        }

        let saved = Some(Saved { offsets: offsets.len(), times: times.len(), preallocated: 0 });
        let indexes = Indexes { largest, offsets, times, saved, holes: Vec::new() };
        // The last time entry must also point to a batch with that timestamp.
        Ok(unless_damaged(self.place_of_time(&indexes, indexes.largest))?.map(|_| indexes))
    }

    /// Rebuilds the indexes from the intact batches. Returns the offset after the last of them.
    pub(crate) fn rebuild_indexes(&self) -> Result<Offset, LogError> {
        self.rebuild(&mut self.lock_indexes())
    }

    /// Rebuilds the indexes in `slot`, which the caller has locked. The old offset entries only help to find
    /// the next intact batch after damage.
    fn rebuild(&self, slot: &mut Option<Indexes>) -> Result<Offset, LogError> {
        let hints = match slot {
            Some(old) => old.offsets.clone(),
            None => self.read_offset_index()?.unwrap_or_default(),
        };

        let mut indexes = Indexes::default();
        let mut since_entry = 0;
        let mut scan = self.batches_from(self.start());
        loop {
            match scan.next() {
                Ok(Some((position, header, _))) => {
                    indexes.batch(self.base, position, &header, &mut since_entry, self.interval);
                }
                Ok(None) => break,
                Err(LogError::Unreadable(damage)) => {
                    let resume = self.next_intact(scan.place(), &hints)?;
                    indexes.holes.push(Hole { damage, resume });
                    let Some(resume) = resume else { break };
                    scan = self.batches_from(resume);
                }
                Err(error) => return Err(error),
            }
        }

        indexes.close_times();
        // The largest timestamp stays unknown if there is damage, because a damaged batch may have it.
        if indexes.holes.is_empty() {
            self.largest_known.store(true, Ordering::Release);
        }
        self.save(slot.insert(indexes), 0)?;
        Ok(scan.place().offset)
    }

    /// Finds the first intact batch after a damaged one, by the damaged batch's length or by an index entry.
    /// The bytes are not searched, because a record value may look like a batch.
    pub(crate) fn next_intact(
        &self,
        damaged: Place,
        hints: &[OffsetEntry],
    ) -> Result<Option<Place>, LogError> {
        let later =
            hints.iter().map(|entry| u64::from(entry.position)).filter(|start| *start > damaged.position);
        for position in self.announced_end(damaged.position)?.into_iter().chain(later) {
            let place = Place { position, offset: Offset(damaged.offset.0.saturating_add(1)) };
            if let Some(Some((_, header, _))) = unless_damaged(self.batches_from(place).allow_gaps().next())?
            {
                return Ok(Some(Place::of(position, &header)));
            }
        }
        Ok(None)
    }

    /// Writes the entries that the files lack, and pads each file to `preallocate` bytes.
    pub(crate) fn save_indexes(&self, preallocate: u32) -> Result<(), LogError> {
        self.lock_indexes().as_mut().map_or(Ok(()), |indexes| self.save(indexes, preallocate))
    }

    /// Completes and trims the index files, for a roll or a clean shutdown.
    pub(crate) fn seal(&self) -> Result<(), LogError> {
        std::mem::take(&mut *self.recent());
        self.change_indexes(Indexes::close_times);
        self.save_indexes(0)
    }

    /// Brings both files up to date with `indexes`. It writes nothing for a segment that is retired,
    /// read-only or damaged.
    fn save(&self, indexes: &mut Indexes, preallocate: u32) -> Result<(), LogError> {
        let target =
            Saved { offsets: indexes.offsets.len(), times: indexes.times.len(), preallocated: preallocate };
        let frozen = self.retired.load(Ordering::Acquire) || self.dir.is_read_only();
        if frozen || !indexes.holes.is_empty() || indexes.saved == Some(target) {
            return Ok(());
        }

        self.indexes_synced.store(false, Ordering::Release);
        // Unless both writes succeed, the files' contents are unknown, and the next save replaces them.
        let saved = indexes.saved.take();

        // Updates one index file, which already has `kept` entries. `encode(n)` gives the bytes of the
        // entries from the index `n` on. If the file is missing or its contents are unknown, it is written
        // from the start.
        let write =
            |kind: SegmentFile, entry_bytes: usize, kept: usize, encode: &dyn Fn(usize) -> Vec<u8>| {
                let path = kind.path(&self.dir, self.base);
                let (file, kept) = match saved.map(|_| self.disk.open(&path, OpenMode::ReadWrite)) {
                    Some(Ok(file)) => (file, kept),
                    Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(error).at(DiskOp::Open, &path);
                    }
                    _ => (self.disk.open(&path, OpenMode::Create).at(DiskOp::Create, &path)?, 0),
                };

                let position = (kept * entry_bytes) as u64;
                let bytes = encode(kept);
                if !bytes.is_empty() {
                    file.write_at(&bytes, position).at(DiskOp::Write, &path)?;
                }
                if saved.is_none_or(|saved| saved.preallocated != preallocate) {
                    let len = preallocated(preallocate, entry_bytes).max(position + bytes.len() as u64);
                    file.set_len(len).at(DiskOp::SetLen, &path)?;
                }
                Ok(())
            };

        let Saved { offsets, times, .. } = saved.unwrap_or_default();
        let written = self.dir.within(|| {
            write(SegmentFile::Index, OFFSET_ENTRY_BYTES, offsets, &|from| {
                offsets_to_bytes(&indexes.offsets[from..])
            })?;
            write(SegmentFile::TimeIndex, TIME_ENTRY_BYTES, times, &|from| {
                times_to_bytes(&indexes.times[from..])
            })
        });
        indexes.saved =
            best_effort(written.map_err(|error| self.dir.classify(&*self.disk, error)))?.map(|()| target);
        Ok(())
    }
}
