//! Writes `leader-epoch-checkpoint` outside the log's lock. An older version never replaces a newer one.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use super::Log;
use super::failure::FirstFailure;
use crate::checkpoint::{FileWrite, LEADER_EPOCH_CHECKPOINT, epochs_to_text};
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError, Reach};
use crate::guarded_dir::GuardedDir;

/// Tracks which version of the epoch history is on disk. A log shares it with its checkpoints in flight.
#[derive(Debug, Default)]
pub(super) struct EpochFile {
    /// Counts the changes of the history.
    version: AtomicU64,
    /// The newest version on disk.
    written: AtomicU64,
    /// Held during a write, so that writes cannot overtake each other. Nothing waits for it under the log's
    /// lock.
    writing: Mutex<()>,
}

impl EpochFile {
    /// Records that the history in memory has changed, which makes the file outdated.
    pub(super) fn changed(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    fn is_current(&self) -> bool {
        self.written.load(Ordering::Acquire) == self.version.load(Ordering::Acquire)
    }
}

/// A snapshot of the epoch history, to be written to its file. Run it without the log's lock. Several
/// checkpoints may be in flight at once.
#[derive(Debug)]
pub struct EpochCheckpoint {
    disk: Arc<dyn Disk>,
    dir: Arc<GuardedDir>,
    file: Arc<EpochFile>,
    /// Takes the log offline after a disk failure.
    failure: FirstFailure,
    /// The version of the history that `write` holds.
    version: u64,
    write: FileWrite,
}

impl EpochCheckpoint {
    /// The path and content of the file, for callers that write many checkpoints together instead of calling
    /// [`EpochCheckpoint::run`] on each.
    pub fn write(&self) -> &FileWrite {
        &self.write
    }

    /// Replaces the file atomically and durably. Does nothing if this version or a newer one is already on
    /// disk, or if the log was deleted.
    ///
    /// # Errors
    /// A disk operation fails. After resource exhaustion it can be run again.
    pub fn run(&self) -> Result<(), LogError> {
        match self.dir.within(|| self.run_within()) {
            Err(LogError::Deleted { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    /// Like [`EpochCheckpoint::run`], for callers that already hold the guard that keeps the directory from
    /// being renamed.
    pub(super) fn run_within(&self) -> Result<(), LogError> {
        let _exclusive = self.file.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.file.written.load(Ordering::Acquire) >= self.version {
            return Ok(());
        }

        let outcome = if self.dir.is_read_only() { Ok(()) } else { self.write.run(&*self.disk) };
        let outcome = outcome.map_err(|error| self.dir.classify(&*self.disk, error));
        match &outcome {
            Ok(()) => self.file.written.store(self.version, Ordering::Release),
            Err(error) if error.reach() == Reach::Directory => self.failure.record(error),
            Err(_) => {}
        }
        outcome
    }
}

impl Log {
    /// Takes a snapshot of the epoch history, which can be written to its file without the log's lock.
    pub fn epoch_checkpoint(&self) -> EpochCheckpoint {
        EpochCheckpoint {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&self.dir),
            file: Arc::clone(&self.epoch_file),
            failure: self.failure.clone(),
            version: self.epoch_file.version.load(Ordering::Acquire),
            write: FileWrite {
                path: epoch_path(&self.dir),
                bytes: epochs_to_text(&self.epochs).into_bytes(),
            },
        }
    }

    /// Whether `leader-epoch-checkpoint` is up to date with the history in memory.
    pub fn epoch_checkpoint_is_current(&self) -> bool {
        self.epoch_file.is_current()
    }
}

/// Creates an empty checkpoint file for a log without epochs, as Kafka does.
///
/// This matters when the directory is copied over an earlier copy. The empty file overwrites the checkpoint
/// of a deleted topic of the same name, which would otherwise make that topic's leftover segments pass for a
/// restored log (`leftovers.rs`).
pub(super) fn create_if_missing(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let path = epoch_path(dir);
    match disk.open(&path, OpenMode::CreateNew) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        created => created.map(drop).at(DiskOp::Create, &path),
    }
}

pub(super) fn epoch_path(dir: &Path) -> std::path::PathBuf {
    dir.join(LEADER_EPOCH_CHECKPOINT)
}
