//! A [`Disk`] wrapper that enforces a [`Reserve`]. It derives a [`Priority`] from each file's name. When the
//! disk is full, the priority decides whether a write may use the reserved space or fails.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::WallMs;

use super::{Reserve, Shortage};
use crate::checkpoint::{CLEAN_SHUTDOWN_FILE, LEADER_EPOCH_CHECKPOINT};
use crate::disk::{DirEntry, Disk, File, OpenMode};

/// How important a file's writes are when space is short.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    /// May use the reserve.
    Essential,
    /// A segment. Appends never use the reserve, but creating the file may: retention can delete the active
    /// segment only after it has created the next one.
    Records,
    /// Can be skipped or done later: indexes, producer snapshots, compacted copies and new partitions.
    Deferrable,
}

impl Priority {
    /// Classifies a file of a broker's log directory by its name.
    pub(super) fn in_log_directory(path: &Path) -> Priority {
        let ends_with = |endings: &[&str]| endings.iter().any(|ending| name(path).ends_with(ending));
        if ends_with(&[".log", "segment.tmp"]) {
            Priority::Records
        } else if ends_with(&["-checkpoint.tmp", "-checksum.tmp", CLEAN_SHUTDOWN_FILE]) {
            Priority::Essential
        } else {
            Priority::Deferrable
        }
    }
}

/// Whether compaction needs this file: the compacted copy of a segment, or a transaction index. The other
/// indexes and the producer snapshots can be left out, and must not use up the space for the copy.
pub(super) fn is_needed_for_compaction(path: &Path) -> bool {
    name(path) == "cleaned.tmp" || name(path).contains(".txn")
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Forwards every operation to the underlying disk. When space is short, the file's priority decides whether
/// an operation uses the reserve or is refused.
#[derive(Debug)]
pub(super) struct ReservingDisk(pub(super) Arc<Reserve>);

impl Disk for ReservingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let reserve = &self.0;
        let priority = self.0.priority(path);
        let open = || reserve.disk.open(path, mode);
        // Creating a file needs space, even though it writes 0 bytes. It may use the reserve, unless the file
        // is deferrable and no compaction needs it.
        let opened = match (mode, priority) {
            (OpenMode::Read, _) => return open(),
            (_, Priority::Deferrable) if reserve.is_lent_to(path) => reserve.run_for_compaction(0, open),
            (OpenMode::ReadWrite, _) | (_, Priority::Deferrable) => open(),
            (OpenMode::Create | OpenMode::CreateNew, _) => reserve.run_essential(0, open),
        };
        // Appends need segment files and the epoch checkpoint, so a failure here counts as a failed append.
        let file = opened.inspect_err(|error| {
            if priority == Priority::Records || name(path).starts_with(LEADER_EPOCH_CHECKPOINT) {
                reserve.append_failed(error, 0);
            }
        })?;
        Ok(Arc::new(ReservingFile { file, path: path.to_owned(), reserve: Arc::clone(reserve), priority }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.run_essential(0, || self.0.disk.rename(from, to))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let create = || self.0.disk.create_dir(path);
        match self.0.priority(path) {
            Priority::Essential => self.0.run_essential(0, create),
            Priority::Records | Priority::Deferrable => {
                self.0.check_may_write(Priority::Deferrable).and_then(|()| create())
            }
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.disk.list(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.disk.exists(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.disk.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.disk.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.disk.sync_dir(dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Option<WallMs>> {
        self.0.disk.modified(path)
    }

    fn copy_modified(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.disk.copy_modified(from, to)
    }

    #[cfg(feature = "seeded-bugs")]
    fn restores_last_batch_only(&self) -> bool {
        self.0.disk.restores_last_batch_only()
    }
}

/// A writable file of a [`ReservingDisk`].
#[derive(Debug)]
struct ReservingFile {
    file: Arc<dyn File>,
    path: PathBuf,
    reserve: Arc<Reserve>,
    priority: Priority,
}

impl ReservingFile {
    /// Runs a write of `bytes` according to the file's priority. `write` is retried if it may use the
    /// reserve.
    fn write(&self, bytes: usize, mut write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        if self.priority == Priority::Essential {
            return self.reserve.run_essential(bytes as u64, write);
        }
        if self.priority == Priority::Deferrable && self.reserve.is_lent_to(&self.path) {
            return self.reserve.run_for_compaction(bytes as u64, write);
        }
        self.reserve.check_may_write(self.priority).and_then(|()| write()).inspect_err(|error| {
            if self.priority == Priority::Records {
                self.reserve.append_failed(error, bytes as u64);
            }
        })
    }

    /// Whether space may be allocated ahead of writes, which needs a complete reserve and a disk that is not
    /// full.
    fn may_preallocate(&self) -> bool {
        self.reserve.shortage() != Some(Shortage::Space)
            && self.reserve.check_may_write(Priority::Deferrable).is_ok()
    }
}

impl File for ReservingFile {
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write(bytes.len(), || self.file.write_at(bytes, at))
    }

    fn write_vectored_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
        self.write(parts.iter().map(|part| part.len()).sum(), || match self.priority {
            // These writes may be retried and an attempt consumes the slices, so each gets a copy.
            Priority::Essential | Priority::Deferrable => {
                self.file.write_vectored_at(&mut parts.to_vec(), at)
            }
            Priority::Records => self.file.write_vectored_at(parts, at),
        })
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.may_preallocate() { self.file.allocate(len) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn allocate_ahead(&self, range: Range<u64>) {
        if self.may_preallocate() {
            self.file.allocate_ahead(range);
        }
    }

    fn release_ahead(&self) {
        self.file.release_ahead();
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buffer, at)
    }

    fn read_bytes_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        self.file.read_bytes_at(at, len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
