//! An in-memory disk for tests and the simulator. It tracks synced data and simulates crashes and I/O errors.
//!
//! - A crash of the process keeps what was written. The files that were open cannot be used afterwards.
//! - A power loss keeps what was synced, and [`Unsynced`] says how much of the rest. Names are durable only
//!   after `sync_dir`.
//! - A failed sync drops the dirty pages. A later sync reports success, but does not make them durable.

mod fault;
mod tree;

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minikafka_model::WallMs;

use crate::disk::{DirEntry, Disk, EntryKind, File, OpenMode};
use fault::Faults;
pub use fault::{SimFault, SimOp};
use tree::{Node, Tree};

/// What a power loss leaves of the changes that were not synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsynced {
    /// No unsynced change survives.
    Lost,
    /// A random prefix of each file's changes survives, and the last of them may be cut at a random byte. A
    /// random prefix of the changes to names survives too. The value is the seed.
    Torn(u64),
    /// Random writes are lost while later ones survive, as when pages reach the disk out of order. The value
    /// is the seed.
    Reordered(u64),
}

/// A change to a file's content.
#[derive(Debug, Clone)]
enum Change {
    Write { at: u64, bytes: Vec<u8> },
    SetLen(u64),
}

/// The bytes of a file; zeros at the end take no memory, so that a preallocated index is cheap.
#[derive(Debug, Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    len: u64,
}

impl Content {
    fn of(bytes: &[u8]) -> Content {
        Content { bytes: bytes.to_vec(), len: bytes.len() as u64 }
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Write { at, bytes } => {
                let at = *at as usize;
                let end = at + bytes.len();
                if self.bytes.len() < end {
                    self.bytes.resize(end, 0);
                }
                self.bytes[at..end].copy_from_slice(bytes);
                self.len = self.len.max(end as u64);
            }
            Change::SetLen(len) => {
                self.bytes.truncate(*len as usize);
                self.len = *len;
            }
        }
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> usize {
        let len = self.len.saturating_sub(at).min(buffer.len() as u64) as usize;
        let known = self.bytes.get(at as usize..).unwrap_or_default();
        let known = &known[..known.len().min(len)];
        buffer[..known.len()].copy_from_slice(known);
        buffer[known.len()..len].fill(0);
        len
    }

    fn to_vec(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        bytes.resize(self.len as usize, 0);
        bytes
    }
}

/// A file, whatever its name.
#[derive(Debug, Default)]
struct Inode {
    /// What reads see.
    live: Content,
    /// What is sure to survive a power loss.
    durable: Content,
    /// The changes since the last sync, oldest first.
    pending: Vec<Change>,
    /// How far [`File::allocate`] has reserved space.
    allocated: u64,
}

impl Inode {
    fn used(&self) -> u64 {
        self.allocated.max(self.live.bytes.len() as u64)
    }

    fn change(&mut self, change: Change) {
        if let Change::SetLen(len) = change {
            self.allocated = self.allocated.min(len);
        }
        self.live.apply(&change);
        self.pending.push(change);
    }

    fn sync(&mut self) {
        for change in self.pending.drain(..) {
            self.durable.apply(&change);
        }
    }
}

#[derive(Debug, Default)]
struct State {
    inodes: Vec<Inode>,
    tree: Tree,
    faults: Faults,
    /// Counts crashes. A file that was opened in an earlier incarnation is unusable.
    incarnation: u64,
    capacity: Option<u64>,
    short_reads: bool,
    modified: Option<WallMs>,
    #[cfg(feature = "seeded-bugs")]
    last_batch_only: bool,
}

impl State {
    fn used(&self) -> u64 {
        self.tree.files().map(|(_, id)| self.inodes[id].used()).sum()
    }

    /// Whether a file cannot take space up to `end`.
    fn is_full(&self, id: usize, end: u64) -> bool {
        let grows = end.saturating_sub(self.inodes[id].used());
        self.capacity.is_some_and(|capacity| grows > 0 && self.used() + grows > capacity)
    }

    /// The index in `inodes` of the file at `path`.
    fn file(&self, path: &Path) -> io::Result<usize> {
        match self.tree.get(path) {
            Some(Node::File(id)) => Ok(*id),
            Some(Node::Directory) => Err(io::Error::from(io::ErrorKind::IsADirectory)),
            None => Err(io::Error::from(io::ErrorKind::NotFound)),
        }
    }
}

/// An in-memory [`Disk`]. Clones share the same files.
#[derive(Debug, Clone, Default)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

/// How many of the `pending` changes survive a power loss. Without an RNG, none does.
fn count_surviving(random: Option<&mut fastrand::Rng>, pending: usize) -> usize {
    random.map_or(0, |random| random.u64(..=pending as u64)) as usize
}

impl SimDisk {
    /// An empty disk.
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Simulates a process crash. Written data stays, open files become unusable and faults are cleared.
    pub fn process_crash(&self) {
        let state = &mut *self.state();
        state.incarnation += 1;
        state.faults.clear();
    }

    /// Simulates a power loss. Synced data survives, and `unsynced` determines how much of the rest does.
    pub fn power_loss(&self, unsynced: Unsynced) {
        let state = &mut *self.state();
        state.incarnation += 1;
        state.faults.clear();

        let mut random = match unsynced {
            Unsynced::Lost => None,
            Unsynced::Torn(seed) | Unsynced::Reordered(seed) => Some(fastrand::Rng::with_seed(seed)),
        };
        for inode in &mut state.inodes {
            // Each write is lost with a chance of 1 in 8, so a later one can survive an earlier one.
            if let (Unsynced::Reordered(_), Some(random)) = (unsynced, &mut random) {
                inode.pending.retain(|change| matches!(change, Change::SetLen(_)) || random.u8(..8) > 0);
                inode.sync();
            }

            // The oldest changes survive, and the last of those may be only partly written.
            let keep = count_surviving(random.as_mut(), inode.pending.len());
            let torn = random.as_mut().is_some_and(fastrand::Rng::bool);
            for (index, change) in inode.pending.drain(..).enumerate().take(keep) {
                match (change, &mut random) {
                    (Change::Write { at, mut bytes }, Some(random)) if torn && index + 1 == keep => {
                        bytes.truncate(random.u64(..=bytes.len() as u64) as usize);
                        inode.durable.apply(&Change::Write { at, bytes });
                    }
                    (change, _) => inode.durable.apply(&change),
                }
            }
            inode.pending.clear();
            inode.live.clone_from(&inode.durable);
        }

        state.tree.power_loss(|pending| count_surviving(random.as_mut(), pending));
    }

    /// Makes the `nth` operation from now fail, where 1 is the next. With [`SimFault::Crash`], all later ones
    /// fail too.
    pub fn fail_op(&self, nth: u64, fault: SimFault) {
        self.state().faults.fail_op(nth, fault);
    }

    /// Makes the next operation of this kind fail.
    pub fn fail_next(&self, op: SimOp, fault: SimFault) {
        self.state().faults.fail_next(op, fault);
    }

    /// Cancels the scheduled faults and ends a crash. A shortage from `set_exhausted` stays.
    pub fn clear_faults(&self) {
        self.state().faults.clear();
    }

    /// Number of operations so far.
    pub fn ops(&self) -> u64 {
        self.state().faults.op_count()
    }

    /// Bytes that the files take.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// Limits the bytes that the files may take. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// Fails every operation that needs space ([`SimFault::NoSpace`], [`SimFault::Quota`]) or a descriptor
    /// ([`SimFault::NoDescriptors`]) until it is called with `None`. Like the capacity, it outlasts a crash.
    pub fn set_exhausted(&self, fault: Option<SimFault>) {
        self.state().faults.exhausted = fault;
    }

    /// Seeds the bug described at [`Disk::restores_last_batch_only`].
    #[cfg(feature = "seeded-bugs")]
    pub fn seed_last_batch_only(&self) {
        self.state().last_batch_only = true;
    }

    /// Makes every read return at most half of the requested bytes, rounded up.
    pub fn set_short_reads(&self, short: bool) {
        self.state().short_reads = short;
    }

    /// Sets the time that [`Disk::modified`] returns for every file.
    pub fn set_modified(&self, at: Option<WallMs>) {
        self.state().modified = at;
    }

    /// The content of a file.
    ///
    /// # Errors
    /// There is no such file.
    pub fn content(&self, path: &Path) -> io::Result<Vec<u8>> {
        let state = self.state();
        Ok(state.inodes[state.file(path)?].live.to_vec())
    }

    /// Puts a durable file (and the directories above it) on the disk.
    pub fn put(&self, path: &Path, bytes: &[u8]) {
        let state = &mut *self.state();
        if let Some(parent) = path.parent() {
            state.tree.create_dirs(parent);
        }
        state.inodes.push(Inode {
            live: Content::of(bytes),
            durable: Content::of(bytes),
            ..Inode::default()
        });
        state.tree.insert(path.to_owned(), Node::File(state.inodes.len() - 1));
        state.tree.sync_all();
    }

    /// All files with their sizes, in order.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let state = self.state();
        state.tree.files().map(|(path, id)| (path.to_owned(), state.inodes[id].live.len)).collect()
    }

    /// Copies the disk, with all content durable. Open files still refer to the original.
    pub fn copy(&self) -> SimDisk {
        let copy = SimDisk::new();
        for (path, _) in self.files() {
            copy.put(&path, &self.content(&path).unwrap_or_default());
        }
        copy
    }

    /// Flips one bit of a file, to simulate bit rot.
    ///
    /// # Errors
    /// There is no such file or byte.
    pub fn flip_bit(&self, path: &Path, byte: usize, bit: u32) -> io::Result<()> {
        let state = &mut *self.state();
        let inode = state.file(path)?;
        let inode = &mut state.inodes[inode];
        *inode.live.bytes.get_mut(byte).ok_or(io::ErrorKind::UnexpectedEof)? ^= 1 << (bit % 8);
        let flipped = Change::Write { at: byte as u64, bytes: vec![inode.live.bytes[byte]] };
        if inode.pending.is_empty() {
            inode.durable.apply(&flipped);
        } else {
            if let Some(durable) = inode.durable.bytes.get_mut(byte) {
                *durable ^= 1 << (bit % 8);
            }
            inode.pending.push(flipped);
        }
        Ok(())
    }

    /// Durably shortens a file to at most `len` bytes, also for those who have it open.
    ///
    /// # Errors
    /// There is no such file.
    pub fn cut_file(&self, path: &Path, len: u64) -> io::Result<()> {
        let state = &mut *self.state();
        let inode = state.file(path)?;
        let inode = &mut state.inodes[inode];
        inode.change(Change::SetLen(len.min(inode.live.len)));
        inode.sync();
        Ok(())
    }

    /// Durably unlinks a file, regardless of injected faults. Those who have it open can still use it.
    ///
    /// # Errors
    /// There is no such file.
    pub fn lose_file(&self, path: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.file(path)?;
        state.tree.remove(path);
        state.tree.sync_all();
        Ok(())
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let state = &mut *self.state();
        let create = matches!(mode, OpenMode::Create | OpenMode::CreateNew);
        state.faults.check(if create { SimOp::Create } else { SimOp::Open })?;
        let id = match (state.file(path), mode) {
            (Ok(_), OpenMode::CreateNew) => return Err(io::Error::from(io::ErrorKind::AlreadyExists)),
            (Ok(id), OpenMode::Create) => {
                state.inodes[id].change(Change::SetLen(0));
                id
            }
            (Ok(id), _) => id,
            (Err(error), _) if error.kind() == io::ErrorKind::NotFound && create => {
                state.tree.require_parent(path)?;
                state.inodes.push(Inode::default());
                let id = state.inodes.len() - 1;
                state.tree.insert(path.to_owned(), Node::File(id));
                id
            }
            (Err(error), _) => return Err(error),
        };
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            id,
            incarnation: state.incarnation,
            writable: mode != OpenMode::Read,
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let state = &mut *self.state();
        state.faults.check(SimOp::List)?;
        if !matches!(state.tree.get(dir), Some(Node::Directory)) {
            return Err(io::Error::from(io::ErrorKind::NotFound));
        }
        let entry = |(name, node): (String, Node)| DirEntry {
            name,
            kind: if matches!(node, Node::Directory) { EntryKind::Directory } else { EntryKind::File },
        };
        Ok(state.tree.children(dir).map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = &mut *self.state();
        state.faults.check(SimOp::List)?;
        Ok(state.tree.get(path).is_some())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.faults.check(SimOp::Rename)?;
        state.tree.require_parent(to)?;
        state.tree.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.faults.check(SimOp::Remove)?;
        state.file(path)?;
        state.tree.remove(path);
        Ok(())
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.faults.check(SimOp::Create)?;
        state.tree.create_dirs(path);
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.faults.check(SimOp::Remove)?;
        if !matches!(state.tree.get(path), Some(Node::Directory)) {
            return Err(io::Error::from(io::ErrorKind::NotFound));
        }
        state.tree.remove(path);
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let state = &mut *self.state();
        state.faults.check(SimOp::SyncDir)?;
        state.tree.sync_dir(dir);
        Ok(())
    }

    fn modified(&self, path: &Path) -> io::Result<Option<WallMs>> {
        let state = self.state();
        state.file(path)?;
        Ok(state.modified)
    }

    #[cfg(feature = "seeded-bugs")]
    fn restores_last_batch_only(&self) -> bool {
        self.state().last_batch_only
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    id: usize,
    incarnation: u64,
    writable: bool,
}

impl SimFile {
    /// Runs `act` on the disk's state, unless the file was opened before a crash or its mode forbids `op`.
    fn with<T>(&self, op: SimOp, act: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let state = &mut *self.disk.state();
        if state.incarnation != self.incarnation {
            return Err(io::Error::other("the process that opened this file is dead"));
        }
        if !self.writable && matches!(op, SimOp::Write | SimOp::SetLen) {
            return Err(io::Error::from(io::ErrorKind::PermissionDenied));
        }
        act(state)
    }

    /// Writes `bytes`. A failed write leaves the first half of them in the file, on a full disk only if that
    /// fits.
    fn write(&self, state: &mut State, bytes: &[u8], at: u64) -> io::Result<()> {
        let full = state.is_full(self.id, at + bytes.len() as u64);
        let outcome = state.faults.check(SimOp::Write);
        let half = Change::Write { at, bytes: bytes[..bytes.len() / 2].to_vec() };
        match outcome {
            Ok(()) if !full => {
                state.inodes[self.id].change(Change::Write { at, bytes: bytes.to_vec() });
                Ok(())
            }
            Ok(()) => {
                if !state.is_full(self.id, at + bytes.len() as u64 / 2) {
                    state.inodes[self.id].change(half);
                }
                Err(io::Error::from(io::ErrorKind::StorageFull))
            }
            Err(error) => {
                state.inodes[self.id].change(half);
                Err(error)
            }
        }
    }
}

impl File for SimFile {
    fn size(&self) -> io::Result<u64> {
        self.with(SimOp::Read, |state| Ok(state.inodes[self.id].live.len))
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.with(SimOp::Read, |state| {
            state.faults.check(SimOp::Read)?;
            let wanted = if state.short_reads { buffer.len().div_ceil(2) } else { buffer.len() };
            Ok(state.inodes[self.id].live.read(&mut buffer[..wanted], at))
        })
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.with(SimOp::Write, |state| self.write(state, bytes, at))
    }

    fn write_vectored_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        let bytes: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        self.with(SimOp::Write, |state| self.write(state, &bytes, at))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(SimOp::SetLen, |state| {
            state.faults.check(SimOp::SetLen)?;
            state.inodes[self.id].change(Change::SetLen(len));
            Ok(())
        })
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.with(SimOp::Allocate, |state| {
            state.faults.check(SimOp::Allocate)?;
            if state.is_full(self.id, len) {
                return Err(io::Error::from(io::ErrorKind::StorageFull));
            }
            let inode = &mut state.inodes[self.id];
            inode.allocated = inode.allocated.max(len);
            Ok(())
        })
    }

    fn release_ahead(&self) {
        self.disk.state().inodes[self.id].allocated = 0;
    }

    fn sync(&self) -> io::Result<()> {
        self.with(SimOp::Sync, |state| match state.faults.check(SimOp::Sync) {
            Ok(()) => {
                state.inodes[self.id].sync();
                Ok(())
            }
            Err(error) => {
                // A failed sync drops the dirty pages. A crash does not, because the sync never ran.
                if !state.faults.has_crashed() {
                    state.inodes[self.id].pending.clear();
                }
                Err(error)
            }
        })
    }
}

#[cfg(test)]
mod tests;
