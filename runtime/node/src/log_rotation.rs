//! Bounds a log file, such as the `server.log` of a node under `up`.
//!
//! The process that writes the file rotates it, between two lines. So no line is lost or split, and the log
//! depends on no other process. A supervisor that renamed the file would leave the node writing to the
//! renamed one.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use minikafka_storage::Disk;
use rustix::fs::OFlags;

use crate::OsDisk;

/// A file of this size is full.
const MAX_BYTES: i64 = 20 << 20;

/// The earlier files of a log, newest first: `server.log.1` and `server.log.2`.
pub fn rotated_logs(path: &Path) -> [PathBuf; 2] {
    ["1", "2"].map(|number| path.with_added_extension(number))
}

/// Rotates the log at `path` if its open file, `current`, is full. That file becomes `PATH.1`, and the new,
/// empty file at `path` is returned.
///
/// # Errors
/// The new file cannot be created, or a rename fails. The caller goes on with `current`, and may try again.
pub fn rotate_if_full(disk: &OsDisk, path: &Path, current: impl AsFd) -> io::Result<Option<File>> {
    if rustix::fs::fstat(current)?.st_size < MAX_BYTES {
        return Ok(None);
    }

    // Create the new file before any rename, because this step fails without space or descriptors. Its name
    // does not end in `.tmp`, because a starting broker would remove it.
    let next_path = path.with_added_extension("next");
    let next = disk.open_with(&next_path, OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND)?;

    let [newer, older] = rotated_logs(path);
    rename_if_present(disk, &newer, &older)?;
    rename_if_present(disk, path, &newer)?;
    disk.rename(&next_path, path)?;
    Ok(Some(next))
}

/// Rotates the file behind standard output and standard error, so that a panic reaches the new one too.
pub(crate) fn rotate_standard_streams(disk: &OsDisk, path: &Path) -> io::Result<()> {
    if let Some(next) = rotate_if_full(disk, path, io::stdout())? {
        rustix::stdio::dup2_stderr(&next)?;
        rustix::stdio::dup2_stdout(&next)?;
    }
    Ok(())
}

fn rename_if_present(disk: &OsDisk, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::{Read, Write};

    use super::*;

    fn fill(mut file: &File, mark: u8) {
        file.write_all(&[mark]).unwrap();
        file.set_len(MAX_BYTES as u64).unwrap();
    }

    fn mark_of(path: PathBuf) -> u8 {
        let mut mark = [0];
        File::open(path).unwrap().read_exact(&mut mark).unwrap();
        mark[0]
    }

    #[test]
    fn the_two_newest_full_files_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("server.log");
        let mut current = File::create(&path).unwrap();

        for mark in 1..=4 {
            assert!(rotate_if_full(&OsDisk::BY_PATH, &path, &current).unwrap().is_none());
            fill(&current, mark);
            current = rotate_if_full(&OsDisk::BY_PATH, &path, &current).unwrap().expect("it is full");
        }
        current.write_all(b"newest").unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"newest");
        assert_eq!(rotated_logs(&path).map(mark_of), [4, 3]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
    }

    #[test]
    fn a_rotation_that_cannot_create_its_file_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("server.log");
        let current = File::create(&path).unwrap();
        fill(&current, 1);
        fs::create_dir(directory.path().join("server.log.next")).unwrap();

        assert!(rotate_if_full(&OsDisk::BY_PATH, &path, &current).is_err());
        assert_eq!(mark_of(path), 1);
    }

    #[test]
    fn a_log_that_was_deleted_is_bounded_too() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("server.log");
        let current = File::create(&path).unwrap();
        fill(&current, 1);
        fs::remove_file(&path).unwrap();

        assert!(rotate_if_full(&OsDisk::BY_PATH, &path, &current).unwrap().is_some());
        assert!(path.exists());
    }
}
