//! Names in the metadata directory, and operations on whole files.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use minikafka_storage::{Disk, DiskOp, OpenMode};

use crate::error::{At, MetadataLogError};

/// An operator creates this file in the metadata directory to restart a lost quorum from that directory.
pub const FORCE_RECOVERY_FILE: &str = "force-recovery";
/// The directory of the log and its snapshots.
pub const LOG_DIR: &str = "__cluster_metadata-0";
/// Damaged files are kept in directories with this prefix and a number. A broker ignores such names.
const DAMAGED_PREFIX: &str = "metadata-damaged.";
/// If a leader's snapshot lacks topics that this controller had, the old metadata is kept in this directory.
pub(crate) const REPLACED_DIR: &str = "metadata-replaced";
/// The extension of a file that is being written. It is not `tmp`, because a starting broker removes `*.tmp`
/// from a directory that it shares with the controller.
pub(crate) const STAGED: &str = "new";

pub(crate) fn damaged_dir(directory: &Path, number: u32) -> PathBuf {
    directory.join(format!("{DAMAGED_PREFIX}{number}"))
}

/// The numbers of the directories of damaged files.
pub(crate) fn damaged_dirs(disk: &dyn Disk, directory: &Path) -> Result<Vec<u32>, MetadataLogError> {
    let names = list(disk, directory)?;
    Ok(names.iter().filter_map(|name| name.strip_prefix(DAMAGED_PREFIX)?.parse().ok()).collect())
}

/// Turns "not found" into `None`.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, MetadataLogError> {
    disk.exists(path).at(DiskOp::List, path)
}

/// Lists the names in a directory, sorted. A missing directory gives an empty list.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, MetadataLogError> {
    let entries = if_found(disk.list(dir)).at(DiskOp::List, dir)?;
    Ok(entries.into_iter().flatten().map(|entry| entry.name).collect())
}

/// The content of a file; `None` if it is missing.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Bytes>, MetadataLogError> {
    let Some(file) = if_found(disk.open(path, OpenMode::Read)).at(DiskOp::Open, path)? else {
        return Ok(None);
    };
    let size = file.size().at(DiskOp::Read, path)?;
    file.read_bytes_at(0, size as usize).at(DiskOp::Read, path).map(Some)
}

/// Removes a file, if it exists.
pub(crate) fn remove(disk: &dyn Disk, path: &Path) -> Result<(), MetadataLogError> {
    if_found(disk.remove_file(path)).at(DiskOp::Remove, path).map(drop)
}

pub(crate) fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), MetadataLogError> {
    disk.sync_dir(dir).at(DiskOp::SyncDir, dir)
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<(), MetadataLogError> {
    let staged = path.with_added_extension(STAGED);
    let file = disk.open(&staged, OpenMode::Create).at(DiskOp::Create, &staged)?;

    // A failed sync is normally fatal, because the kernel may have dropped the dirty pages. Here it counts as
    // a failed write, because a retry writes every byte again.
    let written = file.write_at(bytes, 0).and_then(|()| file.sync()).at(DiskOp::Write, &staged);
    drop(file);
    if written.is_err() {
        // Remove the partial file to free its space, because the disk may be full.
        drop(disk.remove_file(&staged));
        return written;
    }

    disk.rename(&staged, path).at(DiskOp::Rename, path)?;
    path.parent().map_or(Ok(()), |dir| sync_dir(disk, dir))
}
