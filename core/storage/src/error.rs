//! Log errors and the scope of each failure.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use minikafka_model::Offset;

/// A disk operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskOp {
    Open,
    Create,
    Read,
    Write,
    SetLen,
    Sync,
    SyncDir,
    List,
    Rename,
    Remove,
    CreateDir,
}

impl fmt::Display for DiskOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskOp::Open => "open",
            DiskOp::Create => "create",
            DiskOp::Read => "read",
            DiskOp::Write => "write",
            DiskOp::SetLen => "resize",
            DiskOp::Sync => "sync",
            DiskOp::SyncDir => "sync the directory",
            DiskOp::List => "list",
            DiskOp::Rename => "rename",
            DiskOp::Remove => "remove",
            DiskOp::CreateDir => "create the directory",
        })
    }
}

/// The location and nature of corruption in a log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why} at byte {position}, where offset {offset} is expected", path.display())]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// The byte position from which the file is unreadable.
    pub position: u64,
    /// The offset expected there.
    pub offset: Offset,
    /// A description of the problem.
    pub why: String,
}

/// The scope of an error's impact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Only this call has failed. The log stays usable.
    Call,
    /// The replica is damaged, and becomes read-only or goes offline. The other replicas are not affected.
    Replica,
    /// All replicas in the log directory go offline. A broker has only one directory, so the process exits.
    Directory,
}

/// An operation on a log failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A disk operation failed. Unless [`LogError::is_resource_exhaustion`], the log directory has failed.
    #[error("cannot {op} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        op: DiskOp,
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// No space is left. The file was cut back to its previous end; the log is as it was before the batch.
    #[error("no space left for {wanted} bytes in {}", path.display())]
    OutOfSpace {
        /// The file.
        path: PathBuf,
        /// Bytes that were to be written.
        wanted: u64,
    },
    /// Bytes below the recovery point are damaged or missing: the replica must get them from elsewhere.
    #[error("the log is damaged (recovery point {recovery_point}): {damage}")]
    Damaged {
        /// The offset below which the log had been synced.
        recovery_point: Offset,
        /// The corruption that was found.
        damage: Damage,
    },
    /// A read found bytes that are not a valid batch.
    #[error("unreadable log: {0}")]
    Unreadable(Damage),
    /// The offset asked for is not in the log.
    #[error("offset {asked} is outside of {start} to {end}")]
    OutOfRange {
        /// The requested offset.
        asked: Offset,
        /// First offset in the log.
        start: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// A batch starts before the log end offset.
    #[error("cannot append a batch at offset {base}: the log end offset is {end}")]
    NotBehindEnd {
        base: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// A batch has invalid offsets or an invalid size.
    #[error("a batch at offset {base} cannot be stored: {why}")]
    BadBatch {
        base: Offset,
        /// A description of the problem.
        why: &'static str,
    },
    /// The log was truncated during a read outside the lock. Retry with a new reader.
    #[error("the log was truncated during the read")]
    Truncated,
    /// The partition was deleted during an operation outside the lock. The operation had no effect and needs
    /// no handling.
    #[error("the log in {} was deleted", dir.display())]
    Deleted {
        /// Its directory, which may have become another log's.
        dir: PathBuf,
    },
    /// A file has a newer format than this version knows.
    #[error("{} has format version {found}; this version reads up to {known}", path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: i64,
        /// The newest version known here.
        known: i64,
    },
    /// A text file, such as a checkpoint, cannot be parsed.
    #[error("{}, line {line}: {why}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// A description of the problem.
        why: String,
    },
    /// An earlier write or sync failed; nothing more is done with this log.
    #[error("the log in {} is offline after an earlier disk error: {cause}", dir.display())]
    Offline {
        /// Its directory.
        dir: PathBuf,
        /// The earlier error. Another thread has received it, and may report it only after this one.
        cause: String,
    },
}

/// `ENFILE` and `EMFILE`, for which [`io::ErrorKind`] has no variant. The numbers are the same on every Unix.
pub(crate) const ENFILE: i32 = 23;
pub(crate) const EMFILE: i32 = 24;

/// Whether an error is a lack of space, quota or file descriptors. Such an error needs no repair of the log.
pub fn is_resource_exhaustion(error: &io::Error) -> bool {
    is_out_of_space(error) || matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl LogError {
    /// Whether the operation failed for lack of space, quota or file descriptors. The log is consistent, and
    /// the operation can be retried.
    ///
    /// A failed sync of log data never counts, whatever its cause: the kernel may have dropped the dirty
    /// pages, and a second sync would report success.
    pub fn is_resource_exhaustion(&self) -> bool {
        match self {
            LogError::OutOfSpace { .. } => true,
            LogError::Io { op, source, .. } => *op != DiskOp::Sync && is_resource_exhaustion(source),
            _ => false,
        }
    }

    /// What the error affects.
    pub fn reach(&self) -> Reach {
        match self {
            LogError::Io { .. } if self.is_resource_exhaustion() => Reach::Call,
            LogError::Io { .. } | LogError::Offline { .. } => Reach::Directory,
            LogError::Damaged { .. }
            | LogError::Unreadable(_)
            | LogError::NewerFormat { .. }
            | LogError::Malformed { .. } => Reach::Replica,
            LogError::OutOfSpace { .. }
            | LogError::OutOfRange { .. }
            | LogError::NotBehindEnd { .. }
            | LogError::BadBatch { .. }
            | LogError::Truncated
            | LogError::Deleted { .. } => Reach::Call,
        }
    }
}

/// Turns resource exhaustion into `None`, for work that can be skipped or done later.
pub(crate) fn best_effort<T>(outcome: Result<T, LogError>) -> Result<Option<T>, LogError> {
    match outcome {
        Err(error) if error.is_resource_exhaustion() => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Turns [`LogError::Unreadable`] into `None`.
pub(crate) fn unless_damaged<T>(outcome: Result<T, LogError>) -> Result<Option<T>, LogError> {
    match outcome {
        Err(LogError::Unreadable(_)) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Adds the operation and the path to an I/O error.
pub(crate) trait At<T> {
    fn at(self, op: DiskOp, path: &Path) -> Result<T, LogError>;
}

impl<T> At<T> for io::Result<T> {
    fn at(self, op: DiskOp, path: &Path) -> Result<T, LogError> {
        self.map_err(|source| LogError::Io { op, path: path.to_owned(), source })
    }
}
