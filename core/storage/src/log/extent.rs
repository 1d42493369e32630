//! Records which offsets the segments must cover, so that lost data can be distinguished from retention or
//! compaction.
//!
//! The record is the name of an empty file. A rename is atomic and works on a full disk.

use std::io;
use std::path::{Path, PathBuf};

use minikafka_model::{Offset, WallMs};

use super::Log;
use super::removal::remove;
use crate::disk::OpenMode;
use crate::error::{At, DiskOp, LogError};

const PREFIX: &str = "minikafka-extent-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// The oldest segment starts at or below this offset.
    pub(super) first: Offset,
    /// From this offset on, each segment ends where the next begins.
    pub(super) contiguous_from: Offset,
    /// Below this offset, segments may have gaps before their last batch.
    pub(super) compacted_below: Offset,
    /// The leader's high watermark when this log last copied compacted data. The records that superseded the
    /// missing ones lie below it.
    pub(super) superseding_below: Offset,
    pub(super) cleaned: Cleaned,
}

/// The result of the last completed compaction round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cleaned {
    /// No key occurs twice below this offset.
    pub(super) first_dirty: Offset,
    /// The earliest delete horizon of the tombstones below it.
    pub(super) next_horizon: Option<WallMs>,
}

impl Cleaned {
    pub(super) const NOTHING: Cleaned = Cleaned { first_dirty: Offset::ZERO, next_horizon: None };
}

impl Extent {
    pub(super) fn parse(name: &str) -> Option<Extent> {
        let numbers = name.strip_prefix(PREFIX)?.split('-').map(|number| number.parse().ok());
        let [first, contiguous_from, compacted_below, first_dirty, horizon, superseding_below] =
            match numbers.collect::<Option<Vec<i64>>>()?[..] {
                [first, contiguous_from] => [first, contiguous_from, 0, 0, 0, 0],
                [first, contiguous_from, compacted, dirty, horizon] => {
                    [first, contiguous_from, compacted, dirty, horizon, 0]
                }
                ref all => all.try_into().ok()?,
            };
        Some(Extent {
            first: Offset(first),
            contiguous_from: Offset(contiguous_from),
            compacted_below: Offset(compacted_below),
            superseding_below: Offset(superseding_below),
            cleaned: Cleaned {
                first_dirty: Offset(first_dirty),
                next_horizon: (horizon > 0).then_some(WallMs(horizon)),
            },
        })
    }

    pub(super) fn path(self, dir: &Path) -> PathBuf {
        let Extent { first, contiguous_from, compacted_below, superseding_below, cleaned } = self;
        let mut name = format!("{PREFIX}{first}-{contiguous_from}");
        if compacted_below > Offset::ZERO {
            let horizon = cleaned.next_horizon.map_or(0, |horizon| horizon.0.max(1));
            name += &format!("-{compacted_below}-{}-{horizon}", cleaned.first_dirty);
            if superseding_below > Offset::ZERO {
                name += &format!("-{superseding_below}");
            }
        }
        dir.join(name)
    }
}

impl Log {
    /// The extent of the log as it is in memory.
    pub(super) fn current_extent(&self) -> Extent {
        Extent {
            first: self.first_segment(),
            contiguous_from: self.dir.contiguous_from(),
            compacted_below: self.dir.compacted_below(),
            superseding_below: self.superseding_below,
            cleaned: self.cleaned,
        }
    }

    pub(super) fn save_cleaned(&mut self, cleaned: Cleaned) -> Result<(), LogError> {
        self.save_extent(Extent { cleaned, ..self.current_extent() })?;
        self.cleaned = cleaned;
        Ok(())
    }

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

    /// Records the base of the oldest segment. If resources are lacking, an outdated record is removed,
    /// unless the log has gaps that would then count as damage.
    pub(super) fn save_first_segment(&mut self, first: Offset) -> Result<(), LogError> {
        let error = match self.save_extent(Extent { first, ..self.current_extent() }) {
            Err(error) if error.is_resource_exhaustion() => error,
            outcome => return outcome,
        };
        let Some(old) = self.extent else { return Ok(()) };
        if self.dir.gaps_until() > self.first_segment() {
            return if first > self.first_segment() { Err(error) } else { Ok(()) };
        }
        remove(&*self.disk, &old.path(&self.dir))?;
        self.extent = None;
        Ok(())
    }
}
