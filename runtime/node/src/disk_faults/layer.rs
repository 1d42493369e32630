//! A [`Disk`] wrapper that simulates a limited capacity, and records unsynced changes in the [`Journal`] so
//! that a power loss can be simulated later.
//!
//! Space is counted in blocks. The count assumes that a file has no holes, which holds because a node fills
//! all its files from the front.
//!
//! Lock order: [`Inode::length`], then [`Volume::state`].

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use minikafka_model::WallMs;
use minikafka_storage::{DirEntry, Disk, File, OpenMode};
use parking_lot::Mutex;
use rustix::io::Errno;

use super::capacity::{Capacity, Limit, used_by};
use super::journal::Journal;
use super::{BLOCK, FileId, FileStat, STATE_DIRECTORY};
use crate::OsDisk;

/// How soon a full disk notices files that another process has deleted.
const RECOUNT_INTERVAL: Duration = Duration::from_millis(100);

/// The data directories of one node. Roles that use the same directory share its capacity and journal.
#[derive(Debug, Default)]
pub(crate) struct Volumes(Mutex<BTreeMap<PathBuf, Weak<Volume>>>);

impl Volumes {
    /// Puts the fault layer around the disk of a data directory. The layer keeps its own files through `real`.
    pub(crate) fn wrap(
        &self,
        inner: Arc<dyn Disk>,
        real: &OsDisk,
        directory: &Path,
    ) -> io::Result<Arc<dyn Disk>> {
        let mut volumes = self.0.lock();
        let volume = match volumes.get(directory).and_then(Weak::upgrade) {
            Some(volume) => volume,
            None => Arc::new(Volume::open(real, directory)?),
        };
        volumes.insert(directory.to_owned(), Arc::downgrade(&volume));
        Ok(Arc::new(FaultyDisk { inner, volume }))
    }
}

/// One data directory, which acts as a disk of its own.
#[derive(Debug)]
struct Volume {
    disk: OsDisk,
    directory: PathBuf,
    capacity: Capacity,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    journal: Journal,
    open: BTreeMap<FileId, Weak<Inode>>,
    /// The space in use at the last count, plus what was taken since.
    used: u64,
    /// When `used` was last counted from the files. `None` forces a new count.
    counted_at: Option<Instant>,
    /// Whether space may have been freed since the last count. Freed space is not subtracted from `used`, so
    /// only a new count finds it.
    freed_since_count: bool,
}

/// What the handles of one file share.
#[derive(Debug)]
struct Inode {
    id: FileId,
    /// The bytes in the file's blocks. It is changed only with the state of the volume locked.
    allocated: AtomicU64,
    /// Locked while the file is changed.
    length: Mutex<Length>,
    /// Locked during a sync.
    syncing: Mutex<()>,
}

#[derive(Debug)]
struct Length {
    current: u64,
    /// The lowest length since the last sync began. That sync covers only the bytes below this position.
    /// Later bytes were appended, or truncated and written again, after it began.
    lowest_since_sync: u64,
}

impl Volume {
    fn open(disk: &OsDisk, directory: &Path) -> io::Result<Volume> {
        disk.create_dir(&directory.join(STATE_DIRECTORY))?;
        let state = State {
            journal: Journal::open(disk, directory)?,
            open: BTreeMap::new(),
            used: 0,
            counted_at: None,
            freed_since_count: false,
        };
        let capacity = Capacity::open(disk, directory)?;
        Ok(Volume { disk: disk.clone(), directory: directory.to_owned(), capacity, state: Mutex::new(state) })
    }

    /// Returns how many of the `wanted` bytes fit into the free blocks.
    fn available(&self, state: &mut State, wanted: u64) -> u64 {
        let Some(limit) = self.capacity.get() else {
            state.counted_at = None;
            return wanted;
        };
        let is_relative = matches!(limit, Limit::Free(_));
        let seems_full = state.used.saturating_add(wanted) > limit.total(state.used);
        let is_stale = |counted: Instant| state.freed_since_count || counted.elapsed() > RECOUNT_INTERVAL;
        // Counting walks the whole directory, so count again only if the last count would refuse the write
        // and may be outdated. A relative limit always needs a fresh count as its base.
        let needs_count =
            is_relative || state.counted_at.is_none_or(|counted| seems_full && is_stale(counted));
        if needs_count {
            // An open file keeps its blocks, even if it has been removed.
            let open = state.open.iter().filter_map(|(id, inode)| Some((*id, inode.upgrade()?)));
            let open: BTreeMap<_, _> =
                open.map(|(id, it)| (id, it.allocated.load(Ordering::Relaxed))).collect();
            if let Ok(closed) = used_by(&self.disk, &self.directory, |id| !open.contains_key(&id)) {
                state.used = closed + open.values().sum::<u64>();
                state.counted_at = Some(Instant::now());
                state.freed_since_count = false;
            }
        }
        if is_relative {
            // Turn "N bytes free" into a fixed total. If this fails, the next write tries again.
            let _ = self.capacity.update(|limit| limit.map(|it| Limit::Total(it.total(state.used))));
        }
        wanted.min(limit.total(state.used).saturating_sub(state.used) / BLOCK * BLOCK)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path).unwrap_or(false)
    }

    /// Records that `path` is about to be created, or fails with ENOSPC. A new name takes no space, but needs
    /// a free block.
    fn record_creation(&self, state: &mut State, path: &Path) -> io::Result<()> {
        if self.available(state, BLOCK) == 0 {
            return Err(Errno::NOSPC.into());
        }
        state.journal.record_creation(path);
        Ok(())
    }
}

#[derive(Debug)]
struct FaultyDisk {
    inner: Arc<dyn Disk>,
    volume: Arc<Volume>,
}

impl FaultyDisk {
    fn remove(&self, path: &Path, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut state = self.volume.state.lock();
        if self.volume.exists(path) {
            state.journal.record_removal(path);
            state.freed_since_count = true;
        }
        remove()
    }
}

impl Disk for FaultyDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut state = self.volume.state.lock();
        let is_new =
            matches!(mode, OpenMode::Create | OpenMode::CreateNew) && !self.volume.disk.exists(path)?;
        if is_new {
            self.volume.record_creation(&mut state, path)?;
        }
        let truncates = mode == OpenMode::Create && !is_new;
        let inner = self.inner.open(path, if truncates { OpenMode::ReadWrite } else { mode })?;
        let FileStat { id, len, allocated, .. } = FileStat::at(&self.volume.disk, path)?;
        if is_new {
            state.journal.set_tail(id, None);
        }

        let shared = if is_new { None } else { state.open.get(&id).and_then(Weak::upgrade) };
        let inode = shared.unwrap_or_else(|| {
            Arc::new(Inode {
                id,
                allocated: AtomicU64::new(allocated),
                length: Mutex::new(Length { current: len, lowest_since_sync: len }),
                syncing: Mutex::new(()),
            })
        });
        state.open.insert(id, Arc::downgrade(&inode));
        drop(state);
        let file = FaultyFile { inner, inode: Some(inode), volume: Arc::clone(&self.volume) };
        if truncates {
            file.set_len(0)?;
        }
        Ok(Arc::new(file))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = self.inner.list(dir)?;
        entries.retain(|entry| entry.name != STATE_DIRECTORY);
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.volume.state.lock();
        state.journal.record_rename(from, to);
        state.freed_since_count |= self.volume.exists(to);
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove(path, || self.inner.remove_file(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.volume.state.lock();
        let missing = path
            .ancestors()
            .take_while(|it| it.starts_with(&self.volume.directory) && !self.volume.exists(it));
        for directory in missing.collect::<Vec<_>>().into_iter().rev() {
            self.volume.record_creation(&mut state, directory)?;
        }
        self.inner.create_dir(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.remove(path, || self.inner.remove_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The sync covers only the changes that were recorded before it began.
        let end = self.volume.state.lock().journal.next_id();
        self.inner.sync_dir(dir)?;
        self.volume.state.lock().journal.sync_dir_before(dir, end);
        Ok(())
    }

    fn modified(&self, path: &Path) -> io::Result<Option<WallMs>> {
        self.inner.modified(path)
    }

    fn copy_modified(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.copy_modified(from, to)
    }
}

/// A file whose growth is limited and journaled. It ignores [`File::allocate_ahead`], like a real disk that
/// has little space.
#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn File>,
    /// `None` only during the drop.
    inode: Option<Arc<Inode>>,
    volume: Arc<Volume>,
}

/// What [`FaultyFile::reserve`] takes if too few blocks are free.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reservation {
    AsMuchAsFits,
    AllOrNothing,
}

impl FaultyFile {
    fn inode(&self) -> &Inode {
        self.inode.as_ref().expect("the file is open")
    }

    /// Reserves blocks for the file up to position `end`, and returns the total bytes that it then holds.
    fn reserve(&self, state: &mut State, end: u64, mode: Reservation) -> u64 {
        let held = self.inode().allocated.load(Ordering::Relaxed);
        let wanted = end.next_multiple_of(BLOCK).saturating_sub(held);
        let free = if wanted == 0 { 0 } else { self.volume.available(state, wanted) };
        let taken = if mode == Reservation::AsMuchAsFits || free == wanted { free } else { 0 };
        state.used += taken;
        self.inode().allocated.store(held + taken, Ordering::Relaxed);
        held + taken
    }

    /// Records in the journal that the bytes from position `from` on are unsynced. If the file already has an
    /// unsynced tail, that tail includes them.
    fn record_growth(&self, state: &mut State, from: u64) {
        if !state.journal.tails.contains_key(&self.inode().id) {
            state.journal.set_tail(self.inode().id, Some(from));
        }
    }
}

impl Drop for FaultyFile {
    fn drop(&mut self) {
        let mut state = self.volume.state.lock();
        // When the last handle closes, the blocks of a removed file become free.
        if let Some(inode) = mem::take(&mut self.inode).and_then(Arc::into_inner) {
            if state.open.get(&inode.id).is_some_and(|known| known.strong_count() == 0) {
                state.open.remove(&inode.id);
            }
            state.freed_since_count |= inode.allocated.into_inner() > 0;
        }
    }
}

impl File for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, at)
    }

    fn read_bytes_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        self.inner.read_bytes_at(at, len)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_vectored_at(&mut [IoSlice::new(bytes)], at)
    }

    fn write_vectored_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        let end = at + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        if end == at {
            return Ok(());
        }
        let mut length = self.inode().length.lock();
        let mut state = self.volume.state.lock();
        let write_end = self.reserve(&mut state, end, Reservation::AsMuchAsFits).min(end);
        if write_end > at.max(length.current) {
            self.record_growth(&mut state, length.current);
            length.current = write_end;
        }
        drop(state);
        if write_end == end {
            return self.inner.write_vectored_at(parts, at);
        }
        // The disk is full. Like a real one, it takes the bytes that fit and then fails.
        let fitting = parts.iter().flat_map(|part| part.iter().copied());
        let fitting: Vec<u8> = fitting.take(write_end.saturating_sub(at) as usize).collect();
        self.inner.write_at(&fitting, at)?;
        Err(Errno::NOSPC.into())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let inode = self.inode();
        let mut length = inode.length.lock();
        let mut state = self.volume.state.lock();
        if len > length.current {
            self.record_growth(&mut state, length.current);
        }
        self.inner.set_len(len)?;
        if len <= length.current {
            // A truncation is durable at once, and frees the blocks beyond the end.
            if state.journal.tails.get(&inode.id).is_some_and(|start| len <= *start) {
                state.journal.set_tail(inode.id, None);
            }
            let kept = len.next_multiple_of(BLOCK);
            state.freed_since_count |= inode.allocated.fetch_min(kept, Ordering::Relaxed) > kept;
        }
        *length = Length { current: len, lowest_since_sync: length.lowest_since_sync.min(len) };
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let _length = self.inode().length.lock();
        if self.reserve(&mut self.volume.state.lock(), len, Reservation::AllOrNothing) < len {
            return Err(Errno::NOSPC.into());
        }
        self.inner.allocate(len)
    }

    fn release_ahead(&self) {
        let _ = self.size().and_then(|size| self.set_len(size));
    }

    fn sync(&self) -> io::Result<()> {
        let inode = self.inode();
        let _syncing = inode.syncing.lock();
        let mut length = inode.length.lock();
        length.lowest_since_sync = length.current;
        drop(length);
        self.inner.sync()?;
        let length = inode.length.lock();
        // Bytes that were appended during the sync remain unsynced.
        let unsynced = (length.lowest_since_sync < length.current).then_some(length.lowest_since_sync);
        self.volume.state.lock().journal.set_tail(inode.id, unsynced);
        Ok(())
    }
}
