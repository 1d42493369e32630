//! Replaces segments with their compacted copy, and finishes a replacement that a crash interrupted.
//!
//! A `.swap` file is complete and replaces the segments whose offsets it covers. Kafka's `.cleaned` files are
//! incomplete.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::Offset;

use super::removal::{Removal, remove, retire, segment_files};
use super::{Extent, Log};
use crate::disk::{Disk, OpenMode};
use crate::error::{At, DiskOp, LogError, unless_damaged};
use crate::segment::Segment;
use crate::segment::names::SegmentFile;
use crate::segment::walk::{HeaderWalk, NEVER, Place};

const CLEANED: &str = ".cleaned";
const SWAP: &str = ".swap";

fn swap_path(dir: &Path, base: Offset, kind: SegmentFile) -> PathBuf {
    dir.join(format!("{:020}.{}{SWAP}", base.0, kind.suffix()))
}

impl Log {
    /// Replaces closed segments with `copy`, whose synced file is at `temporary`. It only renames files.
    /// Existing readers go on with the old segments.
    pub(super) fn swap(
        &mut self,
        range: Range<usize>,
        copy: &Arc<Segment>,
        temporary: &Path,
    ) -> Result<Removal, LogError> {
        let old = &self.segments[range.clone()];
        let mut files = SegmentFile::INDEXES.map(|kind| kind.path(&self.dir, copy.base)).to_vec();
        for segment in &old[1..] {
            files.extend(segment_files(segment));
            files.extend(SegmentFile::PRODUCER_STATE.map(|kind| kind.path(&self.dir, segment.base)));
        }
        let swap = swap_path(&self.dir, copy.base, SegmentFile::Log);
        self.names_changed += 1;
        self.disk.rename(temporary, &swap).at(DiskOp::Rename, temporary)?;
        let outcome = retire(old, &files, |_| self.disk.rename(&swap, &copy.path).at(DiskOp::Rename, &swap));
        // The next start would apply a leftover file, whatever has happened to the log since.
        if outcome.as_ref().is_err_and(LogError::is_resource_exhaustion)
            && remove(&*self.disk, &swap).is_err()
        {
            return Err(LogError::Offline { dir: self.dir.to_path_buf() });
        }
        let removal = outcome?;
        Arc::make_mut(&mut self.segments).splice(range, [Arc::clone(copy)]);
        Ok(removal)
    }
}

/// Removes what was not finished and finishes what was.
pub(super) fn resolve(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let entries = disk.list(dir).at(DiskOp::List, dir)?;
    if !entries.iter().any(|entry| entry.name.ends_with(CLEANED) || entry.name.ends_with(SWAP)) {
        return Ok(());
    }
    let with = |suffix: &'static str| {
        entries.iter().filter_map(move |entry| SegmentFile::parse(entry.name.strip_suffix(suffix)?))
    };
    // A compaction of several segments into several: those of which a part was not finished are all dropped.
    let unfinished = with(CLEANED).map(|(base, _)| base).min();
    let finished: BTreeSet<Offset> = with(SWAP)
        .filter(|(base, kind)| {
            *kind == SegmentFile::Log && unfinished.is_none_or(|unfinished| *base < unfinished)
        })
        .map(|(base, _)| base)
        .collect();
    for entry in &entries {
        let of_finished =
            |name: &str| SegmentFile::parse(name).is_some_and(|(base, _)| finished.contains(&base));
        let keep = entry.name.strip_suffix(SWAP).is_some_and(of_finished);
        // Kafka's cleaner does not update the extent.
        let outdated =
            Extent::parse(&entry.name).is_some_and(|it| finished.last() >= Some(&it.compacted_below));
        if outdated || ((entry.name.ends_with(CLEANED) || entry.name.ends_with(SWAP)) && !keep) {
            remove(disk, &dir.join(&entry.name))?;
        }
    }
    for base in &finished {
        let last = last_offset(disk, dir, *base)?;
        for entry in &entries {
            if let Some((old, kind)) = SegmentFile::parse(&entry.name)
                && !SegmentFile::PRODUCER_STATE.contains(&kind)
                && !(old == *base && SegmentFile::TRANSACTIONS.contains(&kind))
                && old >= *base
                && last.is_some_and(|last| old <= last)
            {
                remove(disk, &dir.join(&entry.name))?;
            }
        }
        for (_, kind) in with(SWAP).filter(|(swap, _)| swap == base) {
            let path = kind.path(dir, *base);
            let from = swap_path(dir, *base, kind);
            disk.rename(&from, &path).at(DiskOp::Rename, &path)?;
        }
    }
    disk.sync_dir(dir).at(DiskOp::SyncDir, dir)
}

/// Last offset of a finished segment.
fn last_offset(disk: &dyn Disk, dir: &Path, base: Offset) -> Result<Option<Offset>, LogError> {
    let path = swap_path(dir, base, SegmentFile::Log);
    let file = disk.open(&path, OpenMode::Read).at(DiskOp::Open, &path)?;
    let size = file.size().at(DiskOp::Read, &path)?;
    let mut walk = HeaderWalk::new(&*file, &path, base, NEVER, size, Place { position: 0, offset: base });
    let mut last = None;
    while let Some(Some((_, header))) = unless_damaged(walk.next())? {
        last = Some(header.last_offset());
    }
    Ok(last)
}
