//! Simulates two disk faults without needing privileges: a limited capacity, and power loss.
//!
//! With fault injection enabled, a node accesses its data directory through a layer that enforces the
//! capacity and keeps a journal of unsynced changes. The capacity and the journal are files in a subdirectory
//! of the data directory. They outlast the process, so [`DiskFaults`] can use them while the node is down.
//! Python tests use `tests/harness/disk_faults.py`.
//!
//! **Capacity.** A broker and a controller in one process share the capacity, and DescribeLogDirs reports it.
//! On a full disk, both writes and preallocation fail with ENOSPC. A deleted file frees its space once it is
//! closed.
//!
//! **Power loss.** It drops unsynced changes, including those of earlier processes that were killed. It can
//! undo only the last 256 creations, renames and removals. It never restores a removed file that is larger
//! than 1/4096 of the real disk's free space.

mod capacity;
mod journal;
mod layer;
mod power_loss;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use minikafka_storage::{Disk, EntryKind};
use rustix::fs::FileType;
use serde::{Deserialize, Serialize};

pub(crate) use capacity::limited_space;
pub(crate) use layer::Volumes;
pub use power_loss::{PowerLoss, PowerLossReport};

use crate::os_file::STAT_BLOCK_BYTES;
use crate::platform::creation_time_ns;
use crate::{OsDisk, VolumeSpace};

/// The subdirectory that holds the capacity, the journal and the removed files that are kept.
const STATE_DIRECTORY: &str = ".minikafka-faults";
/// The unit of allocation, and of writeback.
const BLOCK: u64 = 4096;

/// Controls the disk faults of one data directory, from any process.
#[derive(Debug, Clone)]
pub struct DiskFaults {
    directory: PathBuf,
}

impl DiskFaults {
    /// Opens the data directory of a node, which may be running.
    ///
    /// # Errors
    /// The last node in this directory ran without fault injection.
    pub fn open(directory: &Path) -> io::Result<DiskFaults> {
        if fs::exists(directory.join(STATE_DIRECTORY))? {
            return Ok(DiskFaults { directory: directory.to_owned() });
        }
        let message = "it is not the data directory of a node with minikafka.lab.faults.enable=true";
        Err(io::Error::new(io::ErrorKind::NotFound, message))
    }

    /// The bytes that the node's files take.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn used(&self) -> io::Result<u64> {
        capacity::used(&self.directory)
    }

    /// The capacity and the free space, if there is a limit.
    pub fn space(&self) -> Option<VolumeSpace> {
        limited_space(&self.directory)
    }

    /// Limits the bytes that the node's files may take, from its next write on. `None` lifts the limit.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn set_capacity(&self, bytes: Option<u64>) -> io::Result<()> {
        capacity::Capacity::open(&OsDisk::BY_PATH, &self.directory)?
            .update(|_| bytes.map(capacity::Limit::Total))
    }

    /// Limits the capacity to what the files take at the node's next write, plus `bytes`.
    ///
    /// The node counts the used space itself. A count from this process could miss a concurrent write. The
    /// files would then exceed the capacity, which cannot happen on a real disk.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn leave_free(&self, bytes: u64) -> io::Result<()> {
        capacity::Capacity::open(&OsDisk::BY_PATH, &self.directory)?
            .update(|_| Some(capacity::Limit::Free(bytes)))
    }

    /// Drops changes that were not synced. Whatever remains counts as synced afterwards.
    ///
    /// # Errors
    /// The node is running, or an I/O operation fails.
    pub fn lose_power(&self, loss: PowerLoss) -> io::Result<PowerLossReport> {
        self.lose_power_except(loss, |_| false)
    }

    /// Like [`DiskFaults::lose_power`], as if the kernel had just written back some entries of the data
    /// directory, with everything below them. `spared` selects those by name.
    ///
    /// # Errors
    /// The node is running, or an I/O operation fails.
    pub fn lose_power_except(
        &self,
        loss: PowerLoss,
        spared: impl Fn(&str) -> bool,
    ) -> io::Result<PowerLossReport> {
        let spared =
            |relative: &Path| relative.iter().next().and_then(|name| name.to_str()).is_some_and(&spared);
        power_loss::apply(&self.directory, loss, spared)
    }
}

/// Removes the fault state that an earlier process has left, for a node that starts without fault injection.
/// Such a node does not record its syncs, so a later power loss would use the old journal to drop synced
/// data.
pub(crate) fn disable(disk: &OsDisk, directory: &Path) -> io::Result<()> {
    if_found(disk.remove_dir(&directory.join(STATE_DIRECTORY))).map(drop)
}

/// Identifies a file across renames: its inode number and, because those are reused, its creation time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct FileId(u64, u64);

impl FileId {
    fn at(disk: &OsDisk, path: &Path) -> Option<FileId> {
        FileStat::at(disk, path).ok().map(|stat| stat.id)
    }
}

/// What the faults need to know about a file. Reading it takes no descriptor.
#[derive(Debug, Clone, Copy)]
struct FileStat {
    id: FileId,
    is_regular: bool,
    len: u64,
    /// The bytes that the file takes on disk, which may differ from its length.
    allocated: u64,
}

impl FileStat {
    #[allow(clippy::unnecessary_cast, reason = "the types of these fields differ between systems")]
    fn at(disk: &OsDisk, path: &Path) -> io::Result<FileStat> {
        let stat = disk.stat(path)?;
        let (directory, relative) = disk.resolve(path)?;
        Ok(FileStat {
            id: FileId(stat.st_ino as u64, creation_time_ns(directory, relative).unwrap_or(0)),
            is_regular: FileType::from_raw_mode(stat.st_mode).is_file(),
            len: stat.st_size as u64,
            allocated: stat.st_blocks as u64 * STAT_BLOCK_BYTES,
        })
    }
}

/// Visits the files below a directory, apart from the state directory and those that vanish meanwhile.
fn walk(disk: &OsDisk, directory: &Path, visit: &mut impl FnMut(&Path, FileStat)) -> io::Result<()> {
    for entry in if_found(disk.list(directory))?.into_iter().flatten() {
        let path = directory.join(&entry.name);
        if entry.kind != EntryKind::Directory {
            if let Some(stat) = if_found(FileStat::at(disk, &path))?.filter(|stat| stat.is_regular) {
                visit(&path, stat);
            }
        } else if entry.name != STATE_DIRECTORY {
            walk(disk, &path, visit)?;
        }
    }
    Ok(())
}

/// Turns a `NotFound` error into `None`.
fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
