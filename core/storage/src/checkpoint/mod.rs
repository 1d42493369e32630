//! Kafka's text checkpoints and properties files. Each is replaced atomically.

mod clean_shutdown;
mod epochs;
mod meta_properties;
mod offsets;
mod partition_metadata;
mod text;

pub use clean_shutdown::{CLEAN_SHUTDOWN_FILE, CleanShutdown};
pub use epochs::LEADER_EPOCH_CHECKPOINT;
pub(crate) use epochs::{epochs_from_text, epochs_to_text};
pub use meta_properties::{META_PROPERTIES, MetaProperties};
pub use offsets::{CheckpointName, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT};
pub(crate) use offsets::{offsets_from_text, offsets_to_text};
pub use partition_metadata::PARTITION_METADATA;
pub(crate) use partition_metadata::{partition_metadata_from_text, partition_metadata_to_text};
pub(crate) use text::{entries, malformed, parse_int};

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError};

/// The size limit for a file that is read into memory at once. A larger file is not read.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Whether a write is synced, or left in the page cache.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Durability {
    Synced,
    Cached,
}

/// An atomic replacement of a file. The content is written to a temporary file, which is synced and renamed
/// into place. The directory is then synced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileWrite {
    pub path: PathBuf,
    /// The complete new content of the file.
    pub bytes: Vec<u8>,
}

impl FileWrite {
    /// The path of the temporary file, which is the final path with `.tmp` appended.
    fn temporary(&self) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(".tmp");
        PathBuf::from(name)
    }

    /// Writes and syncs the temporary file.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn stage(&self, disk: &dyn Disk) -> Result<(), LogError> {
        self.write_temporary(disk, Durability::Synced)
    }

    /// Writes the temporary file, and syncs it if `durability` says so. A failed write removes the file.
    pub(crate) fn write_temporary(&self, disk: &dyn Disk, durability: Durability) -> Result<(), LogError> {
        let path = self.temporary();
        let file = disk.open(&path, OpenMode::Create).at(DiskOp::Create, &path)?;
        // A retry writes the whole file again, so a failed sync is no worse than a failed write.
        let written = file.write_at(&self.bytes, 0).and_then(|()| match durability {
            Durability::Synced => file.sync(),
            Durability::Cached => Ok(()),
        });
        if written.is_err() {
            // Free the space. If the removal fails too, the next start removes the file.
            let _ = disk.remove_file(&path);
        }
        written.at(DiskOp::Write, &path)
    }

    /// Renames the staged file into place. [`Disk::sync_dir`] of the directory makes it durable.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn publish(&self, disk: &dyn Disk) -> Result<(), LogError> {
        disk.rename(&self.temporary(), &self.path).at(DiskOp::Rename, &self.path)
    }

    /// Replaces the file durably: stages it, publishes it and syncs its directory.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn run(&self, disk: &dyn Disk) -> Result<(), LogError> {
        self.stage(disk)?;
        self.publish(disk)?;
        sync_parent(disk, &self.path)
    }
}

/// Syncs the directory that contains `path`, which makes the name durable.
pub(crate) fn sync_parent(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    let dir = path.parent().unwrap_or(Path::new("/"));
    disk.sync_dir(dir).at(DiskOp::SyncDir, dir)
}

/// Reads a file of at most `MAX_FILE_BYTES`. Returns `None` if it does not exist.
pub(crate) fn read_small(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(LogError::Io { op: DiskOp::Open, path: path.to_owned(), source }),
    };
    let size = file.size().at(DiskOp::Read, path)?;
    if size > MAX_FILE_BYTES {
        return Err(malformed(path, 1, format!("the file is too large ({size} bytes)")));
    }
    file.read_bytes_at(0, size as usize).at(DiskOp::Read, path).map(|bytes| Some(bytes.to_vec()))
}

/// As [`read_small`], for a file that can be derived from the log: an oversized one counts as missing.
pub(crate) fn read_derived(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
    match read_small(disk, path) {
        Err(LogError::Malformed { .. }) => Ok(None),
        outcome => outcome,
    }
}

/// Reads a small text file. Returns `None` if it does not exist.
pub(crate) fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, LogError> {
    let Some(bytes) = read_small(disk, path)? else { return Ok(None) };
    String::from_utf8(bytes).map(Some).map_err(|error| {
        let valid_prefix = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid_prefix.iter().filter(|byte| **byte == b'\n').count() + 1;
        malformed(path, line, "the line is not UTF-8")
    })
}
