//! Delayed deletion of files that are no longer part of a log.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::Disk;
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::segment::Segment;
use crate::segment::names::{SegmentFile, deleted};

/// The files of a segment in the order of their removal, except for the optional checksum file that
/// [`segment_files`] adds.
const SEGMENT_FILES: [SegmentFile; 4] =
    [SegmentFile::Index, SegmentFile::TimeIndex, SegmentFile::TransactionIndex, SegmentFile::Log];

/// Maps the old path to the new path for each file that leaves a log but is kept.
pub(super) type NewNames = BTreeMap<PathBuf, PathBuf>;

/// Renamed files to delete after `file.delete.delay.ms`. Any that remain are deleted at the next startup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "files stay on the disk until they are removed"]
pub struct Removal {
    /// The files.
    pub paths: Vec<PathBuf>,
}

impl Removal {
    /// Whether there is no file to remove.
    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Adds the files of another removal.
    pub fn join(&mut self, other: Removal) {
        self.paths.extend(other.paths);
    }

    /// Removes the files; one that is gone already is no error.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn run(&self, disk: &dyn Disk) -> Result<(), LogError> {
        self.paths.iter().try_for_each(|path| remove(disk, path))
    }

    /// Renames a file for later removal, or removes it at once if there is no space for the longer name.
    pub(super) fn take(&mut self, disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
        match best_effort(rename_if_present(disk, path, deleted(path)))? {
            Some(renamed) => self.paths.extend(renamed),
            None => remove(disk, path)?,
        }
        Ok(())
    }

    /// Marks a segment as no longer part of the log, and renames its files for removal. After resource
    /// exhaustion its batches are still in place.
    pub(super) fn take_segment(&mut self, segment: &Segment) -> Result<(), LogError> {
        segment.set_retired(true);
        let files = segment_files(segment);
        let (indexes_and_log, checksum) = files.split_at(SEGMENT_FILES.len());

        for path in indexes_and_log {
            if let Err(error) = self.take(&*segment.disk, path) {
                segment.set_retired(false);
                return Err(error);
            }
        }

        for path in checksum {
            best_effort(self.take(&*segment.disk, path))?;
        }
        Ok(())
    }
}

/// Marks segments as no longer part of the log, renames `files` for removal, and then runs `commit`, the step
/// that cannot be undone. `commit` is told whether any of the files existed. If a step fails for lack of
/// space or file descriptors, the renames and the marks are undone.
pub(super) fn retire(
    segments: &[Arc<Segment>],
    files: &[PathBuf],
    commit: impl FnOnce(bool) -> Result<(), LogError>,
) -> Result<Removal, LogError> {
    retire_keeping(segments, files, &NewNames::new(), commit)
}

/// Like [`retire`], but the `kept` files get their new names at once, so that no crash can delete them.
pub(super) fn retire_keeping(
    segments: &[Arc<Segment>],
    files: &[PathBuf],
    kept: &NewNames,
    commit: impl FnOnce(bool) -> Result<(), LogError>,
) -> Result<Removal, LogError> {
    let Segment { disk, dir, .. } = &*segments[0];
    segments.iter().for_each(|segment| segment.set_retired(true));

    let mut renamed = Vec::new();
    let outcome = files.iter().try_for_each(|path| {
        let to = kept.get(path).cloned().unwrap_or_else(|| deleted(path));
        if let Some(to) = rename_if_present(&**disk, path, to)? {
            renamed.push((path, to));
        }
        Ok(())
    });
    let Err(error) = outcome.and_then(|()| commit(!renamed.is_empty())) else {
        let removed = renamed.into_iter().filter(|(path, _)| !kept.contains_key(*path));
        return Ok(Removal { paths: removed.map(|(_, to)| to).collect() });
    };

    if error.is_resource_exhaustion() {
        for (path, to) in renamed.iter().rev() {
            if let Err(error) = disk.rename(to, path).at(DiskOp::Rename, to) {
                return Err(LogError::Offline { dir: dir.to_path_buf(), cause: error.to_string() });
            }
        }
        segments.iter().for_each(|segment| segment.set_retired(false));
    }
    Err(error)
}

/// Lists the files of a segment in the order of their removal. The indexes come before the `.log` file, so
/// that none outlives its batches. The checksum of the transaction index comes last, so that a crash cannot
/// leave a segment that seems to have no aborts.
pub(super) fn segment_files(segment: &Segment) -> Vec<PathBuf> {
    let checksum = if segment.aborted().has_files { Some(SegmentFile::TransactionChecksum) } else { None };
    SEGMENT_FILES.into_iter().chain(checksum).map(|kind| kind.path(&segment.dir, segment.base)).collect()
}

/// Returns the file's new path, or `None` if it does not exist.
fn rename_if_present(disk: &dyn Disk, path: &Path, to: PathBuf) -> Result<Option<PathBuf>, LogError> {
    match disk.rename(path, &to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        renamed => renamed.at(DiskOp::Rename, path).map(|()| Some(to)),
    }
}

/// Removes a file; one that is gone already is no error.
pub(super) fn remove(disk: &dyn Disk, path: &Path) -> Result<(), LogError> {
    match disk.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error).at(DiskOp::Remove, path),
        _ => Ok(()),
    }
}
