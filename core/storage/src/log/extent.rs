//! Records which offsets the segments must cover, so that lost data can be distinguished from retention or
//! compaction.
//!
//! The record is the name of an empty file. A rename is atomic and works on a full disk.

use std::io;
use std::path::{Path, PathBuf};

use minikafka_model::Offset;

use super::Log;
use super::removal::remove;
use crate::disk::OpenMode;
use crate::error::{At, DiskOp, LogError, best_effort};

const PREFIX: &str = "minikafka-extent-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// The oldest segment starts at or below this offset.
    pub(super) first: Offset,
    /// No offset from this one on is missing.
    pub(super) contiguous_from: Offset,
}

impl Extent {
    pub(super) fn parse(name: &str) -> Option<Extent> {
        let (first, contiguous_from) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Extent {
            first: Offset(first.parse().ok()?),
            contiguous_from: Offset(contiguous_from.parse().ok()?),
        })
    }

    pub(super) fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{PREFIX}{}-{}", self.first, self.contiguous_from))
    }
}

impl Log {
    pub(super) fn save_extent(&mut self, extent: Extent) -> Result<(), LogError> {
        if self.extent == Some(extent) {
            return Ok(());
        }
        let path = extent.path(&self.dir);
        let renamed = self.extent.map(|old| self.disk.rename(&old.path(&self.dir), &path));
        match renamed {
            Some(Ok(())) => {}
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
                return Err(error).at(DiskOp::Rename, &path);
            }
            _ => drop(self.disk.open(&path, OpenMode::Create).at(DiskOp::Create, &path)?),
        }
        self.extent = Some(extent);
        self.names_changed += 1;
        Ok(())
    }

    /// Records the base of the oldest segment. If resources are lacking, an outdated record is removed.
    pub(super) fn save_first_segment(&mut self, first: Offset) -> Result<(), LogError> {
        let extent = Extent { first, contiguous_from: self.dir.contiguous_from() };
        if best_effort(self.save_extent(extent))?.is_none()
            && let Some(old) = self.extent
        {
            remove(&*self.disk, &old.path(&self.dir))?;
            self.extent = None;
        }
        Ok(())
    }
}
