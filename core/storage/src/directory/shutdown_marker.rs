//! Writes the clean shutdown marker, and checks at start-up that it belongs to the logs beside it.
//!
//! The marker holds a checksum of the recovery points at the shutdown. If they no longer match, for example
//! because the logs were replaced with an older backup, the marker is *stale*, and the logs may lack
//! committed records.

use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use minikafka_model::BrokerEpoch;

use super::{Checkpoint, LogDirectory, Offsets};
use crate::checkpoint::{CLEAN_SHUTDOWN_FILE, CleanShutdown, offsets_to_text, read_text};
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError};

/// The name to which a stale marker is renamed. Under its original name, it would count as valid again once
/// the recovery points match its checksum. The new name is hidden like the original, so that the file also
/// survives `rm -r DIR/*`.
const STALE_MARKER_FILE: &str = ".minikafka-stale-shutdown";

impl LogDirectory {
    /// Writes the clean shutdown marker. Call it last, once all logs are closed and all checkpoints written
    /// successfully.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn mark_clean(&self, broker_epoch: Option<BrokerEpoch>) -> Result<(), LogError> {
        let path = self.path.join(CLEAN_SHUTDOWN_FILE);
        let file = self.disk.open(&path, OpenMode::Create).at(DiskOp::Create, &path)?;

        let checkpoints = self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner);
        let points = offsets_to_text(&checkpoints[&Checkpoint::RecoveryPoint].offsets);
        let text = CleanShutdown { broker_epoch }.to_text_for(&points);

        file.write_at(text.as_bytes(), 0).at(DiskOp::Write, &path)?;
        file.sync().at(DiskOp::Sync, &path)?;
        self.disk.sync_dir(&self.path).at(DiskOp::SyncDir, &self.path)
    }

    /// Removes the stale marker, if there is one. Call it once no replica would truncate its log to match the
    /// logs in this directory.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn remove_stale_marker(&self) -> Result<(), LogError> {
        let Some(path) = find_stale(&*self.disk, &self.path)? else { return Ok(()) };
        self.disk.remove_file(&path).at(DiskOp::Remove, &path)
    }
}

/// Reads and removes the marker. Returns `None` if it is missing, malformed or stale. A stale marker is
/// renamed to `STALE_MARKER_FILE` instead of being removed.
pub(super) fn take(
    disk: &dyn Disk,
    dir: &Path,
    recovery_points: &Offsets,
) -> Result<Option<CleanShutdown>, LogError> {
    let path = dir.join(CLEAN_SHUTDOWN_FILE);
    let text = match read_text(disk, &path) {
        Ok(None) => return Ok(None),
        Ok(Some(text)) => Some(text),
        Err(LogError::Malformed { .. }) => None,
        Err(error) => return Err(error),
    };
    let marker = match text.as_ref().map(|text| CleanShutdown::from_text(&path, text)) {
        Some(Ok(marker)) => Some(marker),
        Some(Err(error @ LogError::NewerFormat { .. })) => return Err(error),
        Some(Err(_)) | None => None,
    };

    let is_stale = text.is_some_and(|text| CleanShutdown::is_stale(&text, &offsets_to_text(recovery_points)));
    if is_stale {
        disk.rename(&path, &dir.join(STALE_MARKER_FILE)).at(DiskOp::Rename, &path)?;
    } else {
        disk.remove_file(&path).at(DiskOp::Remove, &path)?;
    }
    disk.sync_dir(dir).at(DiskOp::SyncDir, dir)?;
    Ok(if is_stale { None } else { marker })
}

/// Returns the path of the stale marker that [`take`] has set aside in `dir`, if there is one.
pub(super) fn find_stale(disk: &dyn Disk, dir: &Path) -> Result<Option<PathBuf>, LogError> {
    let path = dir.join(STALE_MARKER_FILE);
    Ok(disk.exists(&path).at(DiskOp::List, dir)?.then_some(path))
}
