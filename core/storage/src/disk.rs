//! The file system interface of the log. The `node` crate implements it with system calls, and
//! [`SimDisk`](crate::SimDisk) in memory.

use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

/// How a file is opened. All modes but `Read` also allow writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading only.
    Read,
    /// Opens an existing file for reading and writing.
    ReadWrite,
    /// Creates the file, or truncates it if it exists.
    Create,
    /// Creates the file, and fails if it exists.
    CreateNew,
}

/// The type of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    /// A plain file.
    File,
    Directory,
}

/// One name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name, without its directory. Names that are not UTF-8 are left out of listings.
    pub name: String,
    /// The entry's type.
    pub kind: EntryKind,
}

/// A file system. Its errors are those of the operating system. A full disk must be reported as
/// [`io::ErrorKind::StorageFull`].
///
/// Creating, renaming or removing a file is durable only after [`Disk::sync_dir`] of its directory. The
/// content of a file is durable only after [`File::sync`].
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens a file.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// Lists the entries of a directory, sorted by name.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Whether there is a file or directory of that name.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Renames a file or directory; a file of the new name is replaced in one step.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and any missing parents. Succeeds if it already exists.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn create_dir(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and its contents.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// Returns the operating system's I/O error. Only resource exhaustion may be retried.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns a file's modification time, or `None` if it is unknown.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn modified(&self, path: &Path) -> io::Result<Option<minikafka_model::WallMs>>;

    /// Gives `to` the modification time of `from`. A disk without a time for each file does nothing.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn copy_modified(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Ok(())
    }

    /// A seeded bug: logs on this disk restore only the last batch of each producer from a snapshot.
    #[cfg(feature = "seeded-bugs")]
    fn restores_last_batch_only(&self) -> bool {
        false
    }
}

/// An open file. All positions are bytes from its start; several threads may use it at once.
pub trait File: Send + Sync + fmt::Debug {
    /// Returns the file's size in bytes.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn size(&self) -> io::Result<u64>;

    /// Reads up to `buffer.len()` bytes. Short reads are allowed; 0 means end of file.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize>;

    /// Reads `len` bytes into a new buffer, or fewer at the end of the file. An implementation can override
    /// this to avoid zeroing the buffer.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn read_bytes_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        let mut buffer = vec![0; len];
        let filled = read_full(self, &mut buffer, at)?;
        buffer.truncate(filled);
        Ok(Bytes::from(buffer))
    }

    /// Writes all bytes.
    ///
    /// # Errors
    /// Returns the operating system's I/O error; a part of the bytes may have been written.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;

    /// Writes all slices in order, with one vectored call if possible. The slices are consumed.
    ///
    /// # Errors
    /// Returns the operating system's I/O error; a part of the bytes may have been written.
    fn write_vectored_at(&self, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()>;

    /// Truncates the file or extends it with zeros, sparsely if the file system supports that.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves space up to `len` bytes without changing the size. This is a hint, which a disk may ignore.
    ///
    /// # Errors
    /// Returns the operating system's I/O error.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// A hint that `range`, which lies beyond the end of the file, will be appended soon. A file system
    /// that appends faster to allocated blocks may allocate them. Neither size nor content changes.
    fn allocate_ahead(&self, _range: Range<u64>) {}

    /// Frees the space that is allocated beyond the end. No write may run concurrently.
    fn release_ahead(&self) {}

    /// Makes content and size durable.
    ///
    /// # Errors
    /// Returns the operating system's I/O error. A failure must never be retried: the dirty pages may be
    /// gone.
    fn sync(&self) -> io::Result<()>;
}

/// Reads until `buffer` is full or the file ends. Returns the number of bytes read.
///
/// # Errors
/// Returns the operating system's I/O error.
pub fn read_full<F: File + ?Sized>(file: &F, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], at + filled as u64) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}
