//! Replaces segments with their compacted copy, and finishes a replacement that a crash interrupted.
//!
//! A replacement takes these steps, where `N` is the base offset of the first replaced segment:
//!
//! 1. The compaction round records in the extent file up to where segments may have gaps (`extent.rs`).
//! 2. It writes and syncs `cleaned.tmp`, and gives it the modification time of the last replaced segment.
//! 3. [`Log::swap`] renames `cleaned.tmp` to `N.log.swap`.
//! 4. It renames the other replaced files to `*.deleted`, and `N.log.swap` to `N.log`.
//!
//! A `.swap` file is thus always complete. If start-up finds one, it replaces the segments whose offsets that
//! file covers. Kafka's cleaner leaves `.swap` files too, and `.cleaned` files, which are incomplete and are
//! deleted.
//!
//! The directory is synced before step 3 and after step 4, but not in between. The file system must therefore
//! persist the renames in one directory in order, as a journalling one does.
//!
//! The first dirty offset advances only when the round ends, and is stored in the extent file. Kafka's
//! `cleaner-offset-checkpoint` is not written.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::Offset;

use super::removal::{Removal, remove, retire, segment_files};
use super::torn_tail::unused_path;
use super::{Extent, Leftovers, Log};
use crate::disk::{DirEntry, Disk, OpenMode};
use crate::error::{At, DiskOp, LogError, unless_damaged};
use crate::guarded_dir::GuardedDir;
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
        // The copy overwrites the first segment's `.log` file, so only that segment's two indexes are
        // removed. The later segments lose all their files.
        let old = &self.segments[range.clone()];
        let mut files = SegmentFile::INDEXES.map(|kind| kind.path(&self.dir, copy.base)).to_vec();
        for segment in &old[1..] {
            files.extend(segment_files(segment));
            files.extend(SegmentFile::PRODUCER_STATE.map(|kind| kind.path(&self.dir, segment.base)));
        }

        // If the process crashes once the `.swap` file exists, the next start finishes the replacement.
        let swap = swap_path(&self.dir, copy.base, SegmentFile::Log);
        self.names_changed += 1;
        self.disk.rename(temporary, &swap).at(DiskOp::Rename, temporary)?;
        let outcome = retire(old, &files, |_| self.disk.rename(&swap, &copy.path).at(DiskOp::Rename, &swap));

        // The replacement was undone, so the `.swap` file must go. The next start would apply it, however the
        // log has changed by then. If it cannot be removed, the log must not change any more.
        if outcome.as_ref().is_err_and(LogError::is_resource_exhaustion)
            && let Err(error) = remove(&*self.disk, &swap)
        {
            return Err(LogError::Offline { dir: self.dir.to_path_buf(), cause: error.to_string() });
        }

        let removal = outcome?;
        Arc::make_mut(&mut self.segments).splice(range, [Arc::clone(copy)]);
        Ok(removal)
    }
}

/// Cleans up after an interrupted compaction: deletes the incomplete copies, and puts the complete ones in
/// place of their segments.
pub(super) fn resolve(
    disk: &Arc<dyn Disk>,
    dir: &Arc<GuardedDir>,
    is_clean: bool,
    leftovers: &mut Leftovers,
) -> Result<(), LogError> {
    let mut entries = disk.list(dir).at(DiskOp::List, dir)?;
    if !entries.iter().any(|entry| is_copy(&entry.name)) {
        return Ok(());
    }
    if is_clean {
        set_leftover_swaps_aside(disk, dir, &entries, leftovers)?;
        entries = disk.list(dir).at(DiskOp::List, dir)?;
    }
    let disk = &**disk;

    let finished = finished_copies(&entries);
    for entry in &entries {
        let is_finished = parse_with_suffix(entry, SWAP).is_some_and(|(base, _)| finished.contains(&base));
        // Kafka's cleaner does not update the extent file, which would make the gaps in its copy count as
        // damage. Remove the file in that case. Opening the log creates a new one.
        let is_outdated_extent = Extent::parse(&entry.name)
            .is_some_and(|extent| finished.last().is_some_and(|base| *base >= extent.compacted_below));
        if is_outdated_extent || (is_copy(&entry.name) && !is_finished) {
            remove(disk, &dir.join(&entry.name))?;
        }
    }

    for base in finished {
        finish_swap(disk, dir, &entries, base)?;
    }
    disk.sync_dir(dir).at(DiskOp::SyncDir, dir)
}

/// After a clean shutdown, renames the `.swap` files that minikafka wrote to `*.torn`. minikafka finishes
/// each replacement before a clean shutdown, so such a file is left over from a copy of the directory
/// (`leftovers.rs`). Applying it would overwrite the result of a later compaction.
///
/// These files are recognised by a base offset below the extent's `compacted_below`, which Kafka's cleaner
/// does not raise.
fn set_leftover_swaps_aside(
    disk: &Arc<dyn Disk>,
    dir: &Arc<GuardedDir>,
    entries: &[DirEntry],
    leftovers: &mut Leftovers,
) -> Result<(), LogError> {
    let extents = entries.iter().filter_map(|entry| Extent::parse(&entry.name));
    let compacted_below = extents.map(|extent| extent.compacted_below).max();

    for base in finished_copies(entries).into_iter().filter(|base| Some(*base) < compacted_below) {
        let path = swap_path(dir, base, SegmentFile::Log);
        let file = disk.open(&path, OpenMode::Read).at(DiskOp::Open, &path)?;
        let kept = unused_path(&Segment::new(disk, dir, base, file, 0, 0, None), base)?;
        disk.rename(&path, &kept).at(DiskOp::Rename, &path)?;
        leftovers.kept.push(kept);
    }
    Ok(())
}

/// Whether the file is a cleaner's copy, complete or not.
fn is_copy(name: &str) -> bool {
    name.ends_with(CLEANED) || name.ends_with(SWAP)
}

/// The base offset and kind of a segment file whose name has this extra suffix, such as `N.log.swap`.
fn parse_with_suffix(entry: &DirEntry, suffix: &str) -> Option<(Offset, SegmentFile)> {
    SegmentFile::parse(entry.name.strip_suffix(suffix)?)
}

/// The base offsets of the `.swap` segments to apply. Kafka can replace segments with several copies at once,
/// so those from the first incomplete copy on are all left out.
fn finished_copies(entries: &[DirEntry]) -> BTreeSet<Offset> {
    let unfinished = entries.iter().filter_map(|entry| parse_with_suffix(entry, CLEANED));
    let first_unfinished = unfinished.map(|(base, _)| base).min();

    let mut finished = BTreeSet::new();
    for entry in entries {
        if let Some((base, SegmentFile::Log)) = parse_with_suffix(entry, SWAP)
            && first_unfinished.is_none_or(|first| base < first)
        {
            finished.insert(base);
        }
    }
    finished
}

/// Deletes the segments that the copy at `base` covers, and gives its files their final names. The producer
/// snapshots and the transaction index at `base` are not deleted.
fn finish_swap(disk: &dyn Disk, dir: &Path, entries: &[DirEntry], base: Offset) -> Result<(), LogError> {
    let last = last_offset(disk, dir, base)?;
    for entry in entries {
        let Some((old, kind)) = SegmentFile::parse(&entry.name) else { continue };
        let is_covered = last.is_some_and(|last| (base..=last).contains(&old));
        let stays = SegmentFile::PRODUCER_STATE.contains(&kind)
            || (old == base && SegmentFile::TRANSACTIONS.contains(&kind));
        if is_covered && !stays {
            remove(disk, &dir.join(&entry.name))?;
        }
    }

    for entry in entries {
        if let Some((swap_base, kind)) = parse_with_suffix(entry, SWAP)
            && swap_base == base
        {
            let path = kind.path(dir, base);
            disk.rename(&swap_path(dir, base, kind), &path).at(DiskOp::Rename, &path)?;
        }
    }
    Ok(())
}

/// The last offset in a `.swap` segment before any damage, or `None` if it has no readable batch.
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
