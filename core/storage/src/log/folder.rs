//! The folder of a log, for those who work in it without the lock of the log: its name may go to another log meanwhile.

use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{PoisonError, RwLock};

use minikafka_model::Offset;

use crate::disk::Disk;
use crate::error::{Damage, LogError};

/// A partition's folder. It is used as its path by whoever has the log; all others go through [`LogFolder::within`].
///
/// A deleted partition's folder is renamed, and a new topic of the same name gets a folder of the same path. A sync, an epoch checkpoint
/// or an index that is loaded late would else fail there as if the disk did, or change the files of the new log.
#[derive(Debug)]
pub(crate) struct LogFolder {
    path: PathBuf,
    given_up: RwLock<bool>,
    contiguous_from: AtomicI64,
    read_only: bool,
}

impl LogFolder {
    pub(crate) fn new(path: &Path) -> LogFolder {
        LogFolder {
            path: path.to_owned(),
            given_up: RwLock::new(false),
            contiguous_from: AtomicI64::new(0),
            read_only: false,
        }
    }

    /// For a damaged log, whose files must stay as they are.
    pub(crate) fn read_only(self) -> LogFolder {
        LogFolder { read_only: true, ..self }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// The offset from which the log has no gaps. Below it, Kafka's cleaner may have removed batches.
    pub(crate) fn contiguous_from(&self) -> Offset {
        Offset(self.contiguous_from.load(Ordering::Acquire))
    }

    pub(crate) fn set_contiguous_from(&self, offset: Offset) {
        self.contiguous_from.store(offset.0, Ordering::Release);
    }

    /// Works with names in the folder, which stays where it is until that is done. Not to be nested.
    pub(crate) fn within<T>(&self, work: impl FnOnce() -> Result<T, LogError>) -> Result<T, LogError> {
        let given_up = self.given_up.read().unwrap_or_else(PoisonError::into_inner);
        if *given_up { Err(LogError::Deleted { dir: self.path.clone() }) } else { work() }
    }

    /// A file or partition directory that was removed from outside is damage of this log, not a failed disk,
    /// as long as the log directory exists.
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

    /// Waits for those who are at work, and lets nobody in any more: the folder can be renamed.
    pub(crate) fn give_up(&self) {
        *self.given_up.write().unwrap_or_else(PoisonError::into_inner) = true;
    }
}

impl Deref for LogFolder {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}
