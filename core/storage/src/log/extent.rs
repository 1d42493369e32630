//! The *extent* of a log: which offsets its segments must cover, and where compaction may have left gaps.
//! With it, start-up can distinguish lost data from data that retention or compaction has removed.
//!
//! The extent is stored in the name of an empty file in the partition's directory (see [`Extent::path`]). It
//! is updated by a rename, which is atomic and works on a full disk. Retention renames the file before it
//! deletes segments, so that they never look lost.
//!
//! A log without an extent file, such as one that Kafka wrote, gets one when it is opened. Its
//! `contiguous_from` is then 0, which allows no gaps. If Kafka's cleaner may have left gaps, because the
//! topic is compacted or the log directory has a `cleaner-offset-checkpoint`, it is the log end instead.

use std::io;
use std::path::{Path, PathBuf};

use minikafka_model::{Offset, WallMs};

use super::Log;
use super::removal::remove;
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError};

const PREFIX: &str = "minikafka-extent-";

/// The offsets that a log's segments must cover, and where they may have gaps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// The oldest segment starts at or below this offset.
    pub(super) first: Offset,
    /// From this offset on, each segment ends where the next begins.
    pub(super) contiguous_from: Offset,
    /// Below this offset, segments may have gaps before their last batch.
    pub(super) compacted_below: Offset,
    /// Compaction removes a record because a later record has the same key. Those later records, and the
    /// markers that committed them, lie below this offset or below `compacted_below`. Truncating below either
    /// may therefore lose a key altogether.
    ///
    /// This offset is taken from the high watermark when a follower fetches compacted data or when a
    /// compaction round relies on transaction markers above the range that it compacts.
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
    /// The inverse of [`Extent::path`]. `None` if this is not the name of an extent file.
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
                next_horizon: if horizon > 0 { Some(WallMs(horizon)) } else { None },
            },
        })
    }

    /// This extent, with gaps allowed wherever `other` allows them too.
    pub(super) fn allowing_gaps_of(self, other: Extent) -> Extent {
        Extent {
            contiguous_from: self.contiguous_from.max(other.contiguous_from),
            compacted_below: self.compacted_below.max(other.compacted_below),
            ..self
        }
    }

    /// The path of the file that records this extent. The name has two numbers, five once the log is
    /// compacted, and six if `superseding_below` is set too:
    ///
    /// ```text
    /// minikafka-extent-FIRST-CONTIGUOUS_FROM[-COMPACTED_BELOW-FIRST_DIRTY-HORIZON[-SUPERSEDING_BELOW]]
    /// ```
    pub(super) fn path(self, dir: &Path) -> PathBuf {
        let Extent { first, contiguous_from, compacted_below, superseding_below, cleaned } = self;
        let mut name = format!("{PREFIX}{first}-{contiguous_from}");
        if compacted_below > Offset::ZERO {
            // 0 stands for no horizon, so a real one is written as at least 1.
            let horizon = cleaned.next_horizon.map_or(0, |horizon| horizon.0.max(1));
            name += &format!("-{compacted_below}-{}-{horizon}", cleaned.first_dirty);
            if superseding_below > Offset::ZERO {
                name += &format!("-{superseding_below}");
            }
        }
        dir.join(name)
    }
}

/// Renames an empty file that stores its data in its name. Creates `new` if there is no `old` file.
pub(super) fn rename_or_create(disk: &dyn Disk, old: Option<&Path>, new: &Path) -> Result<(), LogError> {
    if let Some(old) = old {
        match disk.rename(old, new) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => return renamed.at(DiskOp::Rename, new),
        }
    }
    disk.open(new, OpenMode::Create).at(DiskOp::Create, new)?;
    Ok(())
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

    /// Records how far the log is compacted, in the extent file and in memory.
    pub(super) fn save_cleaned(&mut self, cleaned: Cleaned) -> Result<(), LogError> {
        self.save_extent(Extent { cleaned, ..self.current_extent() })?;
        self.cleaned = cleaned;
        Ok(())
    }

    /// Renames or creates the extent file. The change is durable with the next sync of the directory.
    pub(super) fn save_extent(&mut self, extent: Extent) -> Result<(), LogError> {
        if self.extent == Some(extent) {
            return Ok(());
        }

        let old_path = self.extent.map(|old| old.path(&self.dir));
        rename_or_create(&*self.disk, old_path.as_deref(), &extent.path(&self.dir))?;
        self.extent = Some(extent);
        self.names_changed += 1;
        Ok(())
    }

    /// Records `first` as the base offset of the oldest segment.
    ///
    /// If the rename fails for lack of space or file descriptors, the outdated extent file is removed
    /// instead, so that retention can go on. That is not done for a log that may have gaps, which would count
    /// as damage without the file.
    pub(super) fn save_first_segment(&mut self, first: Offset) -> Result<(), LogError> {
        let error = match self.save_extent(Extent { first, ..self.current_extent() }) {
            Err(error) if error.is_resource_exhaustion() => error,
            outcome => return outcome,
        };

        let Some(old) = self.extent else { return Ok(()) };
        let may_have_gaps = self.dir.gaps_until() > self.first_segment();
        if may_have_gaps {
            // The old extent file stays, so the caller must not delete the segments that it covers.
            return if first > self.first_segment() { Err(error) } else { Ok(()) };
        }

        remove(&*self.disk, &old.path(&self.dir))?;
        self.extent = None;
        Ok(())
    }
}
