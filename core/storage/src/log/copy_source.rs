//! Keeps the source of an unfinished copy in the partition's directory, as the name of an empty file.
//!
//! The log only stores it. The follower decides what the source is and what follows from it.

use std::path::{Path, PathBuf};

use minikafka_model::{BrokerId, LeaderEpoch};

use super::Log;
use super::extent::rename_or_create;
use super::removal::remove;
use crate::error::{LogError, best_effort};

const PREFIX: &str = "minikafka-copied-from-";
const UNKNOWN: &str = "unknown";

/// Where the records of a log come from, while it is a copy that has not reached the high watermark yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopySource {
    /// All of them come from one broker's log.
    Leader {
        /// That broker.
        broker: BrokerId,
        /// The last leader epoch in which the copy was continued.
        epoch: LeaderEpoch,
    },
    /// They come from several logs, or nothing says from which.
    Unknown,
}

impl CopySource {
    /// The inverse of [`CopySource::path`]. `None` if this is not the name of a source file.
    pub(super) fn parse(name: &str) -> Option<CopySource> {
        let source = name.strip_prefix(PREFIX)?;
        if source == UNKNOWN {
            return Some(CopySource::Unknown);
        }

        let (broker, epoch) = source.split_once('-')?;
        Some(CopySource::Leader {
            broker: BrokerId(broker.parse().ok()?),
            epoch: LeaderEpoch(epoch.parse().ok()?),
        })
    }

    fn path(self, dir: &Path) -> PathBuf {
        match self {
            CopySource::Leader { broker, epoch } => dir.join(format!("{PREFIX}{broker}-{epoch}")),
            CopySource::Unknown => dir.join(format!("{PREFIX}{UNKNOWN}")),
        }
    }
}

impl Log {
    /// The source of this log, if it is an unfinished copy.
    pub fn copy_source(&self) -> Option<CopySource> {
        self.copy_source
    }

    /// Sets the source, or ends the copy with `None`. Call it before each append from that source: if space
    /// or file descriptors are lacking, only the next call saves it.
    ///
    /// Only a compacted log gets a file, which saves a new broker one sync for each of its other logs.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn set_copy_source(&mut self, source: Option<CopySource>) -> Result<(), LogError> {
        self.copy_source = source;

        let to_save = if self.config.compact { source } else { None };
        if self.saved_copy_sources == to_save.as_slice() {
            return Ok(());
        }
        best_effort(self.modify(|log| log.save_copy_source(to_save))).map(drop)
    }

    /// Adopts the source files that the directory has when the log is opened. There are several if a crash
    /// has interrupted a change, or if some are left over in a copy of the directory.
    pub(super) fn load_copy_source(&mut self, saved: Vec<CopySource>) {
        self.copy_source = match saved[..] {
            [] => None,
            [only] => Some(only),
            _ => Some(CopySource::Unknown),
        };
        self.saved_copy_sources = saved;
    }

    /// Makes the new file durable, and then removes the others. Their removal need not be durable, because
    /// a file too many at most causes a second copy.
    fn save_copy_source(&mut self, source: Option<CopySource>) -> Result<(), LogError> {
        if let Some(source) = source {
            rename_or_create(&*self.disk, None, &source.path(&self.dir))?;
            self.names_changed += 1;
            self.sync_directory()?;
        }

        for old in self.saved_copy_sources.iter().filter(|old| Some(**old) != source) {
            remove(&*self.disk, &old.path(&self.dir))?;
        }
        self.saved_copy_sources = Vec::from_iter(source);
        Ok(())
    }
}
