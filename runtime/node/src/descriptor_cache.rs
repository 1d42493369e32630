//! A [`Disk`] whose files share a bounded number of descriptors.
//!
//! When the limit is reached, an idle file is closed, and reopened by its path on its next use. The file to
//! close is chosen by the clock algorithm: a "hand" cycles through the open files, clears the `used` flag of
//! each, and closes the first whose flag was already clear.
//!
//! Callers do not notice that a file was closed:
//!
//! - A rename updates the path under which the file is reopened.
//! - A file that is unlinked or replaced cannot be reopened, so it keeps a descriptor until it is dropped.
//! - Closing does not sync, because a later fsync covers the writes made through any descriptor of the file.
//!
//! Lock order: the states of files by ascending id, then the registry. Dropping a file locks the registry.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;
use std::{fmt, mem};

use bytes::Bytes;
use minikafka_model::WallMs;
use minikafka_storage::{DirEntry, Disk, File, OpenMode};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::io_monitor::{IoKind, IoMonitor};
use crate::os_disk::OsDisk;
use crate::os_file::OsFile;
use crate::platform::sync_file_system;

/// How many times an open closes an idle file and retries, when the process is out of descriptors. One retry
/// is not enough, because a new network connection can take the freed descriptor first.
const OPEN_RETRIES: usize = 16;

/// The operating system's disk, with a limit on the descriptors that idle files hold.
#[derive(Clone)]
pub struct DescriptorCache {
    disk: OsDisk,
    capacity: usize,
    registry: Arc<Mutex<Registry>>,
    /// Set when busy files or concurrent opens have exceeded the capacity. The next operation on a file then
    /// closes the excess.
    over_capacity: Arc<AtomicBool>,
    monitor: Option<Arc<IoMonitor>>,
}

#[derive(Default)]
struct Registry {
    next_id: u64,
    /// All files, by path and id. The files below a directory form one range, which starts at its path.
    by_path: BTreeMap<(Arc<Path>, u64), Weak<CachedFile>>,
    /// The files that hold a descriptor, by id.
    open: BTreeMap<u64, Weak<CachedFile>>,
    /// The id at which the search for an idle file continues.
    clock_hand: u64,
    /// An open directory on each device, for syncing a file that cannot be reopened.
    file_systems: BTreeMap<u64, Arc<std::fs::File>>,
}

impl DescriptorCache {
    /// Creates a disk that exceeds `capacity` descriptors only for files that are in use or unlinked.
    pub fn new(disk: OsDisk, capacity: usize) -> DescriptorCache {
        DescriptorCache {
            disk,
            capacity,
            registry: Arc::default(),
            over_capacity: Arc::default(),
            monitor: None,
        }
    }

    /// Reports every operation to `monitor`, under the current name of its file.
    pub fn monitored(self, monitor: Arc<IoMonitor>) -> DescriptorCache {
        DescriptorCache { monitor: Some(monitor), ..self }
    }

    /// Runs an operation, and reports it to the monitor if there is one.
    fn run<T>(&self, kind: IoKind, path: impl Into<Arc<Path>>, operation: impl FnOnce() -> T) -> T {
        match &self.monitor {
            Some(monitor) => monitor.run(kind, path.into(), operation),
            None => operation(),
        }
    }

    /// Closes idle files until at most `limit` are open. Returns whether that was reached.
    fn shrink_to(&self, limit: usize) -> bool {
        while self.registry.lock().open.len() > limit {
            if !self.close_one() {
                return false;
            }
        }
        true
    }

    /// Opens a descriptor. If the process is out of descriptors, closes an idle file and tries again, as long
    /// as more than `min_open` files are open.
    fn open_descriptor(&self, path: &Path, mode: OpenMode, min_open: usize) -> io::Result<OsFile> {
        // Leave space for the new descriptor.
        self.shrink_to(self.capacity.saturating_sub(1));
        let mut retries = 0..OPEN_RETRIES;
        loop {
            match self.run(IoKind::Open, path, || self.disk.open_file(path, mode)) {
                Err(error)
                    if is_out_of_descriptors(&error)
                        && retries.next().is_some()
                        && self.registry.lock().open.len() > min_open
                        && self.close_one() => {}
                result => return result,
            }
        }
    }

    /// Records that `file` holds a descriptor.
    fn mark_open(&self, registry: &mut Registry, file: &CachedFile) {
        registry.open.insert(file.id, file.this.clone());
        if registry.open.len() > self.capacity {
            self.over_capacity.store(true, Ordering::Release);
        }
    }

    /// Closes a file that was not used since the clock hand last passed it. Returns whether there was one.
    fn close_one(&self) -> bool {
        let open = self.registry.lock().open.len();
        // Two rounds are needed: the first may only clear the `used` flags.
        (0..2 * open).filter_map(|_| self.advance_clock()).any(|file| {
            let Some(mut state) = file.state.try_lock() else { return false };
            let idle = !mem::take(&mut state.used) && !state.unlinked;
            // Each operation in progress holds a further reference to the descriptor.
            let closed = state.descriptor.take_if(|it| idle && Arc::strong_count(it) == 1).is_some();
            if closed {
                self.registry.lock().open.remove(&file.id);
            }
            closed
        })
    }

    /// Moves the clock hand to the next open file, wrapping around, and returns that file.
    fn advance_clock(&self) -> Option<Arc<CachedFile>> {
        let Registry { open, clock_hand, .. } = &mut *self.registry.lock();
        let (id, file) = open.range(*clock_hand..).next().or_else(|| open.first_key_value())?;
        *clock_hand = id + 1;
        file.upgrade()
    }

    /// The files at or below any of the `roots`, by id, which is the order in which they must be locked.
    fn files_below<'a>(&self, roots: impl Iterator<Item = &'a Path>) -> BTreeMap<u64, Arc<CachedFile>> {
        let mut files = BTreeMap::new();
        for root in roots {
            let registry = self.registry.lock();
            let below = registry.by_path.range((Arc::<Path>::from(root), 0)..);
            let below = below.take_while(|((path, _), _)| path.starts_with(root));
            files.extend(below.filter_map(|((_, id), file)| Some((*id, file.upgrade()?))));
        }
        files
    }

    /// Runs an operation that unlinks everything at or below `target` and, for a rename, moves `source`
    /// there. Then updates the paths of the cached files.
    ///
    /// Only the affected files are locked during the operation, so I/O on other files does not wait for it.
    fn unlink_or_rename(
        &self,
        target: &Path,
        source: Option<&Path>,
        operation: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let files = self.files_below(source.into_iter().chain([target]));
        let mut locked: Vec<_> = files.values().map(|file| (file, file.state.lock())).collect();
        locked.retain(|(_, state)| !state.unlinked);

        // A file that loses its name cannot be reopened, so it gets its descriptor now.
        for (file, state) in locked.iter_mut().filter(|(_, state)| state.path.starts_with(target)) {
            match file.open_locked(state) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }

        operation()?;

        for (file, state) in &mut locked {
            if let Some(rest) = source.and_then(|source| state.path.strip_prefix(source).ok()) {
                let moved: Arc<Path> =
                    if rest == Path::new("") { target.into() } else { target.join(rest).into() };
                let mut registry = self.registry.lock();
                registry.by_path.remove(&(mem::replace(&mut state.path, Arc::clone(&moved)), file.id));
                registry.by_path.insert((moved, file.id), file.this.clone());
            } else {
                state.unlinked = state.path.starts_with(target);
            }
        }
        Ok(())
    }
}

impl fmt::Debug for DescriptorCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DescriptorCache").field("capacity", &self.capacity).finish_non_exhaustive()
    }
}

impl Disk for DescriptorCache {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        // If the process is out of descriptors, a new file may shrink the cache only to half of its capacity.
        // Most new files are short-lived, and network connections take the descriptors that they free.
        // Without this floor the cache could drain, and have no file left to close in order to reopen
        // another.
        let descriptor = self.open_descriptor(path, mode, self.capacity / 2)?;
        let identity = self.run(IoKind::Inspect, path, || Identity::of(&descriptor))?;
        let path = Arc::<Path>::from(path);
        let state = State {
            path: Arc::clone(&path),
            descriptor: Some(Arc::new(descriptor)),
            used: true,
            unlinked: false,
        };

        let mut registry = self.registry.lock();
        let device = identity.device;
        // Keep one directory open on each device, for the fallback in `CachedFile::sync`.
        if let Entry::Vacant(entry) = registry.file_systems.entry(device)
            && let Some(Ok(directory)) =
                path.parent().map(|parent| self.disk.open_with(parent, OFlags::RDONLY))
            && directory.metadata().is_ok_and(|metadata| metadata.dev() == device)
        {
            entry.insert(Arc::new(directory));
        }

        registry.next_id += 1;
        let file = Arc::new_cyclic(|this| CachedFile {
            this: Weak::clone(this),
            cache: self.clone(),
            id: registry.next_id,
            identity,
            reopen_mode: if mode == OpenMode::Read { mode } else { OpenMode::ReadWrite },
            state: Mutex::new(state),
            sync_error: Mutex::new(None),
        });
        registry.by_path.insert((path, file.id), file.this.clone());
        self.mark_open(&mut registry, &file);
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.unlink_or_rename(to, Some(from), || {
            self.run(IoKind::Rename, from, || self.disk.rename(from, to))
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.unlink_or_rename(path, None, || self.run(IoKind::Remove, path, || self.disk.remove_file(path)))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.unlink_or_rename(path, None, || self.run(IoKind::Remove, path, || self.disk.remove_dir(path)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.run(IoKind::Inspect, dir, || self.disk.list(dir))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.run(IoKind::Inspect, path, || self.disk.exists(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.run(IoKind::Open, path, || self.disk.create_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.run(IoKind::Sync, dir, || self.disk.sync_dir(dir))
    }

    fn copy_modified(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(IoKind::Inspect, from, || self.disk.copy_modified(from, to))
    }

    fn modified(&self, path: &Path) -> io::Result<Option<WallMs>> {
        self.run(IoKind::Inspect, path, || self.disk.modified(path))
    }
}

fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Tells a file from another one that has taken its name.
#[derive(Debug, Clone, Copy)]
struct Identity {
    device: u64,
    inode: u64,
    /// `None` if the file system does not record it.
    created: Option<SystemTime>,
}

impl Identity {
    fn of(file: &OsFile) -> io::Result<Identity> {
        let metadata = file.0.metadata()?;
        Ok(Identity { device: metadata.dev(), inode: metadata.ino(), created: metadata.created().ok() })
    }

    /// Inode numbers are reused, but only by a file that is created later. An earlier creation time is no
    /// sign of another file: macOS moves it back with the modification time, which compaction sets.
    fn is_same_file_as(self, reopened: Identity) -> bool {
        self.device == reopened.device && self.inode == reopened.inode && reopened.created <= self.created
    }
}

/// A file that is open for its user, though its descriptor may be closed.
#[derive(Debug)]
struct CachedFile {
    this: Weak<CachedFile>,
    cache: DescriptorCache,
    id: u64,
    identity: Identity,
    reopen_mode: OpenMode,
    state: Mutex<State>,
    /// The error of a failed sync. The kernel reports a failed writeback to only one sync, and the next one
    /// would succeed although data was lost. So all later syncs repeat this error. It stays locked during a
    /// sync.
    sync_error: Mutex<Option<String>>,
}

#[derive(Debug)]
struct State {
    path: Arc<Path>,
    /// `None` while the cache has closed the file.
    descriptor: Option<Arc<OsFile>>,
    /// Whether the file was used since the clock hand last passed it.
    used: bool,
    /// Whether the file has lost its name. It then keeps its descriptor, because it cannot be reopened.
    unlinked: bool,
}

impl CachedFile {
    /// Runs an operation on the descriptor. The outer error means that the file could not be reopened.
    fn run<T>(&self, kind: IoKind, operation: impl FnOnce(&OsFile) -> T) -> io::Result<T> {
        let descriptor = self.descriptor()?;
        let path = Arc::clone(&self.state.lock().path);
        Ok(self.cache.run(kind, path, || operation(&descriptor)))
    }

    /// Returns the descriptor, and closes idle files if the cache is over its capacity.
    fn descriptor(&self) -> io::Result<Arc<OsFile>> {
        let descriptor = self.open_locked(&mut self.state.lock())?;
        let DescriptorCache { capacity, over_capacity, .. } = &self.cache;
        if over_capacity.load(Ordering::Relaxed)
            && over_capacity.swap(false, Ordering::AcqRel)
            && !self.cache.shrink_to(*capacity)
        {
            over_capacity.store(true, Ordering::Release);
        }
        Ok(descriptor)
    }

    /// Returns the descriptor, and reopens the file if it was closed.
    fn open_locked(&self, state: &mut State) -> io::Result<Arc<OsFile>> {
        state.used = true;
        if let Some(descriptor) = &state.descriptor {
            return Ok(Arc::clone(descriptor));
        }
        let file = self.cache.open_descriptor(&state.path, self.reopen_mode, 0)?;
        if !self.identity.is_same_file_as(Identity::of(&file)?) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "another process has replaced the file"));
        }
        self.cache.mark_open(&mut self.cache.registry.lock(), self);
        Ok(Arc::clone(state.descriptor.insert(Arc::new(file))))
    }
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        let mut registry = self.cache.registry.lock();
        registry.by_path.remove(&(Arc::clone(&self.state.get_mut().path), self.id));
        registry.open.remove(&self.id);
    }
}

impl File for CachedFile {
    fn size(&self) -> io::Result<u64> {
        self.run(IoKind::Inspect, OsFile::size)?
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.run(IoKind::Read, |file| file.read_at(buffer, at))?
    }

    fn read_bytes_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        self.run(IoKind::Read, |file| file.read_bytes_at(at, len))?
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.run(IoKind::Write, |file| file.write_at(bytes, at))?
    }

    fn write_vectored_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        self.run(IoKind::Write, |file| file.write_vectored_at(parts, at))?
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.run(IoKind::Resize, |file| file.set_len(len))?
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.run(IoKind::Resize, |file| file.allocate(len))?
    }

    fn allocate_ahead(&self, range: Range<u64>) {
        let _only_a_hint = self.run(IoKind::Resize, |file| file.allocate_ahead(range));
    }

    fn release_ahead(&self) {
        let _only_a_hint = self.run(IoKind::Resize, OsFile::release_ahead);
    }

    fn sync(&self) -> io::Result<()> {
        let mut sync_error = self.sync_error.lock();
        if let Some(error) = &*sync_error {
            return Err(io::Error::other(format!("an earlier sync of this file failed: {error}")));
        }
        let result = match self.run(IoKind::Sync, OsFile::sync) {
            // No descriptor is available to reopen the file, so sync its whole file system instead. That is
            // slow, but returning an error would stop the broker.
            Err(error) if is_out_of_descriptors(&error) => {
                let directory = self.cache.registry.lock().file_systems.get(&self.identity.device).cloned();
                directory.and_then(|it| sync_file_system(&it)).ok_or(error)?
            }
            synced => synced?,
        };
        result.inspect_err(|error| *sync_error = Some(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a file. With a capacity of 1, this closes all others.
    fn create(disk: &DescriptorCache, path: &Path, content: &str) -> io::Result<Arc<dyn File>> {
        disk.create_dir(path.parent().expect("an absolute path"))?;
        let file = disk.open(path, OpenMode::Create)?;
        file.write_at(content.as_bytes(), 0).map(|()| file)
    }

    #[test]
    fn closed_files_follow_renames_and_outlive_their_names() -> io::Result<()> {
        let (root, disk) = (tempfile::tempdir()?, DescriptorCache::new(OsDisk::BY_PATH, 1));
        let at = |name: &str| root.path().join(name);
        let names = ["t-1/a", "t-1.x/a", "t-10/a", "source", "replaced", "removed", "gone/a", "last"];
        let files = names.map(|name| create(&disk, &at(name), name).expect("a new file"));
        assert_eq!(disk.registry.lock().open.len(), 1);
        disk.rename(&at("t-1"), &at("moved"))?;
        disk.rename(&at("moved/a"), &at("moved/b"))?;
        disk.rename(&at("t-10"), &at("missing/t-10")).expect_err("the parent is missing");
        disk.rename(&at("source"), &at("replaced"))?;
        disk.remove_file(&at("removed"))?;
        disk.remove_dir(&at("gone"))?;
        for name in ["t-1/a", "source", "removed", "gone/a"] {
            create(&disk, &at(name), "a successor")?;
        }
        for (file, name) in files.into_iter().zip(names) {
            file.sync()?;
            assert_eq!(file.read_bytes_at(0, 100)?, name);
        }
        let registry = disk.registry.lock();
        assert!(registry.open.is_empty() && registry.by_path.is_empty());
        Ok(())
    }

    #[test]
    fn a_file_replaced_from_outside_is_reported_missing() -> io::Result<()> {
        let (root, disk) = (tempfile::tempdir()?, DescriptorCache::new(OsDisk::BY_PATH, 1));
        let (a, b) = (root.path().join("a"), root.path().join("b"));
        let file = create(&disk, &a, "a")?;
        create(&disk, &b, "b")?;
        std::fs::rename(b, &a)?;
        assert_eq!(file.write_at(b"x", 0).map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
        disk.remove_file(&a)
    }

    #[test]
    fn a_file_stays_itself_if_its_creation_time_moves_back_but_not_forward() {
        let at = |seconds| Some(SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds));
        let opened = Identity { device: 1, inode: 7, created: at(100) };
        assert!(opened.is_same_file_as(opened));
        assert!(opened.is_same_file_as(Identity { created: at(99), ..opened }));
        assert!(!opened.is_same_file_as(Identity { created: at(101), ..opened }));
        assert!(!opened.is_same_file_as(Identity { inode: 8, ..opened }));
        assert!(!opened.is_same_file_as(Identity { device: 2, ..opened }));
    }

    #[test]
    fn a_later_sync_repeats_the_error_of_a_failed_one() -> io::Result<()> {
        // This device cannot be synced.
        let file =
            DescriptorCache::new(OsDisk::BY_PATH, 1).open(Path::new("/dev/null"), OpenMode::ReadWrite)?;
        let [first, second] = [(); 2].map(|()| file.sync().expect_err("no regular file").to_string());
        assert_eq!(second, format!("an earlier sync of this file failed: {first}"));
        Ok(())
    }

    #[test]
    fn an_exceeded_capacity_is_restored_without_another_open() -> io::Result<()> {
        let (root, disk) = (tempfile::tempdir()?, DescriptorCache::new(OsDisk::BY_PATH, 2));
        let files = ["a", "b", "c", "d"].map(|it| create(&disk, &root.path().join(it), it).expect("a file"));
        let cached: Vec<_> = disk.registry.lock().by_path.values().filter_map(Weak::upgrade).collect();
        let busy = cached.iter().map(|file| file.descriptor()).collect::<io::Result<Vec<_>>>()?;
        assert_eq!(disk.registry.lock().open.len(), 4);
        drop(busy);
        files[0].size()?;
        assert_eq!(disk.registry.lock().open.len(), 2);
        Ok(())
    }

    #[test]
    fn writes_race_with_renames_and_evictions() -> io::Result<()> {
        let (root, disk) = (tempfile::tempdir()?, DescriptorCache::new(OsDisk::BY_PATH, 2));
        let dir = |n: u32| root.path().join(n.to_string());
        let files = (0..12).map(|n| create(&disk, &dir(0).join(n.to_string()), ""));
        let files = files.collect::<io::Result<Vec<_>>>()?;
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let files = &files;
                scope.spawn(move || {
                    for at in (thread..2000).step_by(4) {
                        files.iter().for_each(|file| file.write_at(b"x", at).expect("the file is found"));
                    }
                });
            }
            (0..500).try_for_each(|n| disk.rename(&dir(n), &dir(n + 1)))
        })?;
        for file in &files {
            assert_eq!(file.read_bytes_at(0, 3000)?, "x".repeat(2000));
        }
        assert!(disk.registry.lock().open.len() <= 2);
        Ok(())
    }
}
