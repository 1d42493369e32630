//! Finds the files that hold a partition's batches, by their names.

use std::path::{Path, PathBuf};

use minikafka_model::PartitionIndex;

use super::DumpError;
use crate::checkpoint::{PARTITION_METADATA, partition_metadata_from_text, read_text};
use crate::directory::names::{self, DamagedCopy, DirectoryKind};
use crate::disk::Disk;
use crate::error::{At, DiskOp};
use crate::segment::names::SegmentFile;

/// Whether the file's name is that of batches which were cut from a log.
pub fn is_torn(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "torn")
}

/// Whether the directory's name is that of a `*-stray` or `*-damaged` one.
pub fn is_set_aside(dir: &Path) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    names::parse(name) == DirectoryKind::Stray || DamagedCopy::parse(dir, name).is_some()
}

/// The topic and partition in the name of a directory, which may be set aside.
pub fn partition_of(dir: &Path) -> Option<(String, PartitionIndex)> {
    let name = if is_set_aside(dir) { dir.file_stem() } else { dir.file_name() };
    match names::parse(name?.to_str()?) {
        DirectoryKind::Partition(topic, partition) => Some((topic, partition)),
        _ => None,
    }
}

/// The segments and `*.torn` files of a directory, by their offsets.
///
/// # Errors
/// The directory cannot be listed.
pub fn batch_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<PathBuf>, DumpError> {
    let holds_batches = |name: &str| {
        matches!(SegmentFile::parse(name), Some((_, SegmentFile::Log))) || is_torn(Path::new(name))
    };
    let entries = disk.list(dir).at(DiskOp::List, dir)?;
    Ok(entries.iter().filter(|entry| holds_batches(&entry.name)).map(|entry| dir.join(&entry.name)).collect())
}

/// The directory that has taken the place of a set-aside one, unless that is of another topic of the same name.
pub(super) fn live_directory(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
    let topic_id = |dir: &Path| {
        let path = dir.join(PARTITION_METADATA);
        partition_metadata_from_text(&path, &read_text(disk, &path).ok()??).ok()
    };
    let live = dir.with_extension("");
    (is_set_aside(dir) && topic_id(dir)? == topic_id(&live)?).then_some(live)
}
