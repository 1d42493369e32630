//! Guards a log's directory against being renamed during operations that run outside the log's lock. The
//! guard also tells those operations where compaction may have left gaps in the offsets (`log/extent.rs`).

use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};

use minikafka_model::Offset;

use crate::disk::Disk;
use crate::error::{Damage, LogError};

/// A partition directory. The holder of the log's lock uses it as a path; other code must use
/// [`GuardedDir::within`].
///
/// Deleting a partition renames its directory, and a new topic of the same name reuses the path. Without the
/// guard, a late sync, epoch checkpoint or index load would look like a disk failure or modify the new log's
/// files.
#[derive(Debug)]
pub(crate) struct GuardedDir {
    path: PathBuf,
    /// Whether the directory is closed for a rename. Operations in progress hold the read lock.
    closed: RwLock<bool>,
    /// Held during a sync; see [`GuardedDir::lock_sync`].
    syncing: Mutex<()>,
    contiguous_from: AtomicI64,
    compacted_below: AtomicI64,
    read_only: bool,
}

impl GuardedDir {
    pub(crate) fn new(path: &Path) -> GuardedDir {
        GuardedDir {
            path: path.to_owned(),
            closed: RwLock::new(false),
            syncing: Mutex::new(()),
            contiguous_from: AtomicI64::new(0),
            compacted_below: AtomicI64::new(0),
            read_only: false,
        }
    }

    /// Marks the directory as read-only. This is for a damaged log, whose files must stay as they are.
    pub(crate) fn read_only(self) -> GuardedDir {
        GuardedDir { read_only: true, ..self }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// The offset from which each segment ends where the next begins. Kafka's cleaner does not ensure that.
    pub(crate) fn contiguous_from(&self) -> Offset {
        Offset(self.contiguous_from.load(Ordering::Acquire))
    }

    pub(crate) fn set_contiguous_from(&self, offset: Offset) {
        self.contiguous_from.store(offset.0, Ordering::Release);
    }

    /// The offset below which compaction may have removed records, here or on the leader.
    pub(crate) fn compacted_below(&self) -> Offset {
        Offset(self.compacted_below.load(Ordering::Acquire))
    }

    pub(crate) fn set_compacted_below(&self, offset: Offset) {
        self.compacted_below.store(offset.0, Ordering::Release);
    }

    /// The highest offset at which a batch may follow a gap within a segment.
    pub(crate) fn gaps_until(&self) -> Offset {
        self.contiguous_from().max(self.compacted_below())
    }

    /// Lowers both `contiguous_from` and `compacted_below` to at most `end`, so that no gap is allowed above
    /// it.
    pub(crate) fn limit_gaps(&self, end: Offset) {
        self.contiguous_from.fetch_min(end.0, Ordering::AcqRel);
        self.compacted_below.fetch_min(end.0, Ordering::AcqRel);
    }

    /// Excludes other syncs of this log. Linux reports a writeback error to only one of two concurrent syncs
    /// of a descriptor, and the other would raise the recovery point over the lost pages.
    pub(crate) fn lock_sync(&self) -> MutexGuard<'_, ()> {
        self.syncing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs an operation during which the directory cannot be renamed. Calls must not nest.
    pub(crate) fn within<T>(&self, work: impl FnOnce() -> Result<T, LogError>) -> Result<T, LogError> {
        let closed = self.closed.read().unwrap_or_else(PoisonError::into_inner);
        if *closed { Err(LogError::Deleted { dir: self.path.clone() }) } else { work() }
    }

    /// Turns a "not found" error into [`LogError::Unreadable`] if the log directory still exists. A file or
    /// partition directory that someone else removed is damage to this log, not a failed disk.
    pub(crate) fn classify(&self, disk: &dyn Disk, error: LogError) -> LogError {
        match error {
            LogError::Io { path, source, .. }
                if source.kind() == io::ErrorKind::NotFound
                    && self.path.parent().is_some_and(|parent| !matches!(disk.exists(parent), Ok(false))) =>
            {
                let why = "the file or its directory is missing".to_owned();
                LogError::Unreadable(Damage { path, position: 0, offset: Offset::ZERO, why })
            }
            error => error,
        }
    }

    /// Waits for running operations and rejects new ones, so that the directory can be renamed.
    pub(crate) fn close(&self) {
        *self.closed.write().unwrap_or_else(PoisonError::into_inner) = true;
    }
}

impl Deref for GuardedDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}
