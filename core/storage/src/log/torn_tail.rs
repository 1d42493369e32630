//! Saves the bytes that recovery removes in `*.torn` files, if there are batches among them. `cut_tail.rs`
//! saves what a follower removes.
//!
//! Above the recovery point a power loss can leave any page unwritten, so a bad batch ends the log. A flipped
//! bit looks the same, and then the batches after it may be the only copy of acknowledged records.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, HEADER_BYTES};

use super::recovery::TornTail;
use crate::disk::{Disk, OpenMode};
use crate::dump::is_torn;
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::segment::Segment;

/// How much of a segment is read at once, when it is searched or copied.
const CHUNK_BYTES: usize = 1 << 20;
/// The position of the magic byte in a batch.
const MAGIC_POSITION: usize = 16;
const MAGIC: u8 = 2;

/// Saves what follows the log end in `segment`, and the `later` segments, as `*.torn` files. The copy is
/// skipped if there is no space for it, because a log that does not open cannot be shortened to free the
/// disk.
pub(super) fn keep(torn: &mut TornTail, segment: &Segment, later: &[Arc<Segment>]) -> Result<(), LogError> {
    if torn.bytes > 0 && (torn.batches_follow || has_later_header(torn, segment)?) {
        torn.batches_follow = true;
        let path = unused_path(segment, torn.offset)?;
        match best_effort(copy(segment, torn.position, torn.bytes, &path))? {
            Some(()) => torn.kept.push(path),
            None => drop(segment.disk.remove_file(&path)),
        }
    }

    // Newest first, so that a crash leaves no gap between the remaining segments.
    for segment in later.iter().rev().filter(|segment| segment.size() > 0) {
        torn.batches_follow = true;
        let path = unused_path(segment, segment.base)?;
        let renamed = segment.disk.rename(&segment.path, &path).at(DiskOp::Rename, &segment.path);
        if best_effort(renamed)?.is_some() {
            torn.kept.push(path);
        }
    }
    torn.kept.sort();
    Ok(())
}

/// Moves the `*.torn` files of a directory that is about to be deleted to the one that replaces it.
///
/// # Errors
/// A disk operation fails. Some files may have been moved.
pub fn move_torn_files(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), LogError> {
    let mut entries = disk.list(from).at(DiskOp::List, from)?;
    entries.retain(|entry| is_torn(Path::new(&entry.name)));
    if entries.is_empty() {
        return Ok(());
    }

    for entry in entries {
        // If the name `OFFSET.N.SUFFIX` is taken, use the lowest free `N`.
        let mut target = to.join(&entry.name);
        let (offset, numbered) = entry.name.split_once('.').unwrap_or_default();
        let suffix = numbered.split_once('.').map_or(numbered, |(_, suffix)| suffix);
        let mut number = 0_u64;
        while disk.exists(&target).at(DiskOp::List, &target)? {
            target = to.join(format!("{offset}.{number}.{suffix}"));
            number += 1;
        }
        let path = from.join(&entry.name);
        disk.rename(&path, &target).at(DiskOp::Rename, &path)?;
    }
    disk.sync_dir(to).at(DiskOp::SyncDir, to)
}

/// Whether the bytes after the bad batch hold a plausible header. A record value may look like a header, but
/// the only harm is that the bytes are saved needlessly.
fn has_later_header(torn: &TornTail, segment: &Segment) -> Result<bool, LogError> {
    let end = torn.position + torn.bytes;
    for from in (torn.position + 1..end).step_by(CHUNK_BYTES) {
        // The chunks overlap, so that a header on the boundary between two is found.
        let chunk = segment.log.read_bytes_at(from, CHUNK_BYTES + HEADER_BYTES);
        let chunk = chunk.at(DiskOp::Read, &segment.path)?;

        // A plausible header has a later offset within one segment's range, and its batch fits in the file.
        let plausible = |(position, bytes): (u64, &[u8])| {
            bytes[MAGIC_POSITION] == MAGIC
                && BatchHeader::parse_prefix(bytes).is_ok_and(|header| {
                    let distance = header.base_offset.0.saturating_sub(torn.offset.0);
                    (1..=i64::from(i32::MAX)).contains(&distance) && position + header.size as u64 <= end
                })
        };
        if (from..).zip(chunk.windows(HEADER_BYTES)).any(plausible) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a free path `OFFSET.N.torn` in the segment's directory. `N` is the lowest unused number, because a
/// log may be cut at the same offset more than once.
pub(super) fn unused_path(segment: &Segment, offset: Offset) -> Result<PathBuf, LogError> {
    let mut number = 0_u64;
    loop {
        let path = segment.dir.join(format!("{:020}.{number}.torn", offset.0));
        if !segment.disk.exists(&path).at(DiskOp::List, &path)? {
            return Ok(path);
        }
        number += 1;
    }
}

/// Copies `bytes` bytes of the segment's file, from `position` on, to a new file and syncs it.
pub(super) fn copy(segment: &Segment, position: u64, bytes: u64, path: &Path) -> Result<(), LogError> {
    let file = segment.disk.open(path, OpenMode::Create).at(DiskOp::Create, path)?;
    for copied in (0..bytes).step_by(CHUNK_BYTES) {
        let length = (bytes - copied).min(CHUNK_BYTES as u64) as usize;
        let chunk = segment.log.read_bytes_at(position + copied, length);
        file.write_at(&chunk.at(DiskOp::Read, &segment.path)?, copied).at(DiskOp::Write, path)?;
    }
    file.sync().at(DiskOp::Write, path)
}
