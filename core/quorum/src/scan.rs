//! Verifies the segments of a metadata log without changing them, and then applies the safe repairs.
//!
//! The rules are stricter than those for a partition: offsets have no gaps, and every term is checked.
//!
//! ```text
//!                start            end
//! 0   1   ?   3 │ 4   5   6   7 │ ?   9
//!   the snapshot│    intact     │ └── a *defect*: the log ends here, whatever follows
//!         └── *covered* damage: nothing is lost, because the snapshot contains this entry
//! ```
//!
//! A defect is a harmless torn tail only if nothing from there on was synced. `directory.rs` checks that with
//! [`Scan::require_entries_below`] or [`Scan::require_plausible`], before [`Scan::repair`] cuts it off.
//!
//! # Leftover segments
//!
//! A directory that was copied twice, without deleting files in the second pass, can hold a stale segment:
//!
//! 1. The first pass copies the segments that start at offsets 0 and 8.
//! 2. The node truncates its log to offset 6, which deletes segment 8. Then segment 0 grows to offset 12.
//! 3. The second pass updates segment 0. The copy still has segment 8, which now overlaps segment 0.
//!
//! The scan passes over such a *leftover* segment, and the repair deletes it.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use minikafka_metadata::Position;
use minikafka_model::batch::{BatchError, BatchHeader, HEADER_BYTES};
use minikafka_model::{MetadataOffset, Term};
use minikafka_raft::{Entry, Payload, VotersAt};
use minikafka_storage::{Disk, DiskOp, LEADER_EPOCH_CHECKPOINT, OpenMode};

use crate::entry::{self, EntryError};
use crate::error::{At, MetadataLogError, catch_damage};
use crate::event::QuorumEvent;
use crate::files;
use crate::snapshot::Snapshot;

/// The longest encoding of a record's length.
const MAX_VARINT_BYTES: usize = 5;
/// The size of an entry in an offset index.
const INDEX_ENTRY_BYTES: usize = 8;
/// The number of digits of the base offset in a segment's file name.
const NAME_DIGITS: usize = 20;

/// The first place in a segment that is not the expected entry.
#[derive(Debug)]
pub(crate) struct Defect {
    /// Names the file, the position and what is wrong.
    error: MetadataLogError,
    /// The number of bytes from there to the end of the segment.
    bytes: usize,
    /// Whether those bytes look like an interrupted write.
    incomplete: bool,
}

/// A segment as it will be after the repair.
#[derive(Debug)]
struct Segment {
    base: MetadataOffset,
    intact: Bytes,
}

/// Damage to entries that the snapshot contains.
#[derive(Debug)]
struct CoveredDamage {
    segment: PathBuf,
    error: MetadataLogError,
}

/// The reason and the text of the event that reports a repair.
pub(crate) struct Repair {
    pub(crate) reason: &'static str,
    pub(crate) text: String,
}

/// The intact part of a log.
#[derive(Debug)]
pub(crate) struct Scan {
    /// The directory of the segments.
    pub(crate) dir: PathBuf,
    /// The snapshot that the entries follow. Without one, they start at offset 0.
    pub(crate) snapshot: Option<Snapshot>,
    /// The entries after the snapshot, up to the first defect.
    pub(crate) entries: Vec<Entry>,
    /// The defect that ended the scan early, if any.
    pub(crate) defect: Option<Defect>,
    /// The segments to keep, in order. The repair deletes all others.
    segments: Vec<Segment>,
    /// Damage to entries that the snapshot also contains. It can only be in the first of `segments`, because
    /// the later ones begin after the snapshot.
    covered: Option<CoveredDamage>,
}

impl Scan {
    /// Reads the newest snapshot and the entries after it. A damaged snapshot is an error, but a damaged
    /// entry only ends the scan.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Scan, MetadataLogError> {
        Scan::read_after_snapshot(disk, dir, Snapshot::newest(disk, dir)?)
    }

    /// Like [`Scan::read`], for a log that is known to reach `synced_end`.
    ///
    /// A scan that ends earlier may have begun in a leftover segment, so this tries to begin in each earlier
    /// segment too. In the module's example, a snapshot that ends at offset 9 makes the scan begin in the
    /// stale segment 8, although the log is in segment 0.
    pub(crate) fn read_reaching(
        disk: &dyn Disk,
        dir: &Path,
        synced_end: MetadataOffset,
    ) -> Result<Scan, MetadataLogError> {
        let scan = Scan::read(disk, dir)?;
        if scan.end() >= synced_end {
            return Ok(scan);
        }

        let segments_in_snapshot = segment_bases(disk, dir)?.partition_point(|base| *base <= scan.start());
        for segments_back in 1..segments_in_snapshot {
            let other = Scan::read_segments(disk, dir, scan.snapshot.clone(), segments_back)?;
            if other.end() >= synced_end && other.last_term() >= scan.last_term() {
                return Ok(other);
            }
        }
        Ok(scan)
    }

    /// Scans the current log of a metadata directory and those that were moved aside as damaged, and returns
    /// the most up-to-date one. A damaged snapshot is ignored, because the segments can make up for it if
    /// they start at offset 0.
    pub(crate) fn salvage(disk: &dyn Disk, root: &Path) -> Result<Scan, MetadataLogError> {
        let read = |parent: &Path| {
            let dir = parent.join(files::LOG_DIR);
            Scan::read_after_snapshot(
                disk,
                &dir,
                catch_damage(Snapshot::newest(disk, &dir))?.unwrap_or_default(),
            )
        };

        let mut best = read(root)?;
        for number in files::damaged_dirs(disk, root)? {
            let scan = read(&files::damaged_dir(root, number))?;
            // As in Raft's elections, the later term wins, and then the longer log.
            if (scan.last_term(), scan.end()) > (best.last_term(), best.end()) {
                best = scan;
            }
        }
        Ok(best)
    }

    /// The newest voter set in the entries or the snapshot, committed or not.
    pub(crate) fn last_voters(&self) -> Option<VotersAt> {
        let in_entries = self.entries.iter().rev().find_map(|entry| match &entry.payload {
            Payload::Voters(voters) => Some(VotersAt { offset: entry.offset, voters: voters.clone() }),
            Payload::NoOp | Payload::Command(_) => None,
        });
        in_entries.or_else(|| Some(self.snapshot.as_ref()?.info.voters.clone()))
    }

    /// Reads the entries that follow a snapshot.
    fn read_after_snapshot(
        disk: &dyn Disk,
        dir: &Path,
        snapshot: Option<Snapshot>,
    ) -> Result<Scan, MetadataLogError> {
        Scan::read_segments(disk, dir, snapshot, 0)
    }

    /// Reads the entries that follow a snapshot, beginning `segments_back` segments before the last one that
    /// starts at or before the snapshot's end.
    fn read_segments(
        disk: &dyn Disk,
        dir: &Path,
        snapshot: Option<Snapshot>,
        segments_back: usize,
    ) -> Result<Scan, MetadataLogError> {
        let entries = Vec::new();
        let segments = Vec::new();
        let mut scan = Scan { dir: dir.to_owned(), snapshot, entries, defect: None, segments, covered: None };

        // With `segments_back` at 0, the scan begins with the segment in which the snapshot ends.
        let bases = segment_bases(disk, dir)?;
        let first = bases.partition_point(|base| *base <= scan.start()).saturating_sub(1 + segments_back);
        for &base in &bases[first..] {
            // Skip a segment that starts among the entries already read. See "Leftover segments" above.
            let is_left_over = !scan.segments.is_empty() && base < scan.end();
            if is_left_over {
                continue;
            }

            let path = segment_path(dir, base);
            let bytes = files::read(disk, &path)?.unwrap_or_default();

            let continues_log = base <= scan.start() || base == scan.end();
            if !continues_log {
                let why =
                    format!("the segment starts at offset {base}, so entries or a snapshot are missing");
                let error = damage(&path, 0, scan.end(), why);
                scan.defect = Some(Defect { error, bytes: bytes.len(), incomplete: false });
                break;
            }

            let may_continue = scan.read_segment(&path, base, &bytes)?;
            if !may_continue {
                break;
            }
        }
        Ok(scan)
    }

    /// Adds a segment's entries up to the first defect. Returns whether the log can continue in the next one.
    fn read_segment(
        &mut self,
        path: &Path,
        base: MetadataOffset,
        bytes: &Bytes,
    ) -> Result<bool, MetadataLogError> {
        let Some(first) = self.skip_snapshot(path, base, bytes) else { return Ok(false) };

        let mut position = first;
        while position < bytes.len() && self.defect.is_none() {
            let rest = bytes.slice(position..);
            match self.read_entry(&rest) {
                Ok(size) => position += size,
                // Its CRC matches, so a newer release wrote it. It must not be cut off as damage.
                Err(EntryError::Payload(error)) => return Err(MetadataLogError::unsupported(path, error)),
                Err(why) => {
                    let error = damage(path, position, self.end(), why);
                    self.defect =
                        Some(Defect { error, bytes: rest.len(), incomplete: looks_like_torn_write(&rest) });
                }
            }
        }

        // A segment with covered damage is rewritten to begin at the snapshot's end.
        let has_covered_damage = self.covered.is_some() && self.segments.is_empty();
        self.segments.push(if has_covered_damage {
            Segment { base: self.start(), intact: bytes.slice(first..position) }
        } else {
            Segment { base, intact: bytes.slice(..position) }
        });
        Ok(self.defect.is_none())
    }

    /// Returns the byte position of the first entry after the snapshot. Returns `None` if the segment ends
    /// before the snapshot does or disagrees with it, which happens after a crash while a snapshot from the
    /// leader replaces the log.
    fn skip_snapshot(&mut self, path: &Path, base: MetadataOffset, bytes: &Bytes) -> Option<usize> {
        let start = self.start();
        let mut position = 0;
        let mut term = self.last_term();

        for offset in (base.0..start.0).map(MetadataOffset) {
            match entry::decode(&bytes.slice(position..), offset) {
                Ok(decoded) => {
                    position += decoded.size;
                    term = decoded.entry.term;
                }
                // The segment ends before the snapshot does.
                Err(_) if position == bytes.len() => return None,
                Err(why) => {
                    let error = damage(path, position, offset, why);
                    self.covered = Some(CoveredDamage { segment: path.to_owned(), error });
                    return Some(find_entry(bytes, position, start).unwrap_or(bytes.len()));
                }
            }
        }

        // The entries that follow belong to the snapshot only if both agree on the term of its last entry.
        if term != self.last_term() {
            let error = damage(path, position, start, "the term before it differs from the snapshot's");
            // An entry with an older term than the snapshot's cannot follow it. It is left from the log that
            // the snapshot was replacing when the node crashed, so it may be cut off like a torn tail.
            let next = entry::decode(&bytes.slice(position..), start);
            let is_left_over = next.is_ok_and(|next| next.entry.term < self.last_term());
            let incomplete = position == bytes.len() || is_left_over;
            self.defect = Some(Defect { error, bytes: bytes.len() - position, incomplete });
            return None;
        }
        Some(position)
    }

    /// Verifies and adds the entry at the start of `bytes`, and returns its size.
    fn read_entry(&mut self, bytes: &Bytes) -> Result<usize, EntryError> {
        let entry::Decoded { entry, size, term_verified } = entry::decode(bytes, self.end())?;

        // In format version 1 the CRC does not cover the term, so it is checked for plausibility instead. A
        // leader begins its term with a no-op entry, and writes no other no-ops. So an entry must have a
        // higher term than the one before it if, and only if, it is a no-op or the first entry of the log.
        let starts_term = entry.payload == Payload::NoOp || entry.offset == MetadataOffset::ZERO;
        let has_higher_term = entry.term > self.last_term();
        let is_term_credible = term_verified || starts_term == has_higher_term;
        if entry.term < self.last_term() || !is_term_credible {
            return Err(EntryError::Term);
        }

        self.entries.push(entry);
        Ok(size)
    }

    pub(crate) fn start(&self) -> MetadataOffset {
        self.snapshot.as_ref().map_or(MetadataOffset::ZERO, |snapshot| snapshot.info.end)
    }

    pub(crate) fn end(&self) -> MetadataOffset {
        self.entries.last().map_or(self.start(), |entry| entry.offset.next())
    }

    pub(crate) fn last_term(&self) -> Term {
        let snapshot = self.snapshot.as_ref().map_or(Term(0), |snapshot| snapshot.info.last_term);
        self.entries.last().map_or(snapshot, |entry| entry.term)
    }

    /// The error for a log that ends too early. It names the damage that the scan has found, which is the
    /// likely cause. If the scan found none, it gives `why` and the end of the log.
    pub(crate) fn into_damage(self, why: impl Display) -> MetadataLogError {
        if let Some(defect) = self.defect {
            return defect.error;
        }
        if let Some(covered) = self.covered {
            return covered.error;
        }

        let (path, position) = self.last_segment();
        damage(&path, position, self.end(), why)
    }

    /// The path and the intact size of the last segment, or of the empty one with which the log would start.
    fn last_segment(&self) -> (PathBuf, usize) {
        match self.segments.last() {
            Some(segment) => (segment_path(&self.dir, segment.base), segment.intact.len()),
            None => (segment_path(&self.dir, self.start()), 0),
        }
    }

    /// Fails unless the log has every entry below `synced_end`.
    pub(crate) fn require_entries_below(self, synced_end: MetadataOffset) -> Result<Scan, MetadataLogError> {
        if self.end() < synced_end {
            return Err(self.into_damage(format!("the log is missing from here to offset {synced_end}")));
        }
        Ok(self)
    }

    /// Verifies a log whose synced end is unknown against its offset index and its epoch checkpoint. Only an
    /// incomplete last batch passes as a torn tail.
    pub(crate) fn require_plausible(self, disk: &dyn Disk) -> Result<Scan, MetadataLogError> {
        let (path, size) = self.last_segment();
        let index = files::read(disk, &path.with_extension("index"))?.unwrap_or_default();
        let epochs = files::read(disk, &self.dir.join(LEADER_EPOCH_CHECKPOINT))?.unwrap_or_default();

        let is_worse_than_torn = self.defect.as_ref().is_some_and(|defect| !defect.incomplete);
        // Damage is known to end within the snapshot only if an intact entry follows it.
        let has_unbounded_damage = self.covered.is_some() && self.entries.is_empty();
        if is_worse_than_torn
            || has_unbounded_damage
            || self.has_segment_beyond_end(disk)?
            || index_points_beyond(&index, size)
            || self.contradicts_epoch_checkpoint(&epochs)
        {
            return Err(
                self.into_damage("the log ends, but its index or epoch checkpoint lists other entries")
            );
        }
        Ok(self)
    }

    fn has_segment_beyond_end(&self, disk: &dyn Disk) -> Result<bool, MetadataLogError> {
        Ok(segment_bases(disk, &self.dir)?.last().is_some_and(|base| *base > self.end()))
    }

    /// Whether `leader-epoch-checkpoint`, which lists the first offset of each term, describes another log.
    fn contradicts_epoch_checkpoint(&self, content: &[u8]) -> bool {
        String::from_utf8_lossy(content).lines().filter_map(parse_term_start).any(|first| {
            let distance = first.offset.0.checked_sub(self.start().0);
            let Some(index) = distance.and_then(|distance| usize::try_from(distance).ok()) else {
                // The term began within the snapshot.
                return false;
            };

            match self.entries.get(index) {
                Some(entry) => entry.term != first.term,
                None if first.offset > self.end() => true,
                // The checkpoint lists a term that begins at the log's end. If that is a new term, its first
                // entry is missing, which only a torn write at that place explains.
                None => first.term > self.last_term() && self.defect.is_none(),
            }
        })
    }

    /// Describes the damage that [`Scan::repair`] removes.
    pub(crate) fn repairs(&self) -> impl Iterator<Item = Repair> {
        let torn = self.defect.iter().map(|Defect { error, bytes, .. }| Repair {
            reason: "torn-tail",
            text: format!("truncated {bytes} bytes of an unsynced tail of the metadata log: {error}"),
        });
        let covered = self.covered.iter().map(|CoveredDamage { error, .. }| Repair {
            reason: QuorumEvent::COVERED,
            text: format!("dropped damaged entries that the snapshot contains: {error}"),
        });
        torn.chain(covered)
    }

    /// Reduces the segments on disk to the intact part. The caller has verified that nothing synced is lost.
    pub(crate) fn repair(&self, disk: &dyn Disk) -> Result<(), MetadataLogError> {
        // The intact entries are durable in a new segment before the damaged one is renamed.
        if let Some(CoveredDamage { segment: damaged, .. }) = &self.covered
            && let Some(first) = self.segments.first()
        {
            files::replace(disk, &segment_path(&self.dir, first.base), &first.intact)?;
            disk.rename(damaged, &damaged.with_added_extension("damaged")).at(DiskOp::Rename, damaged)?;
        }

        // This removes the segments after the intact part, and those that the snapshot has replaced.
        for base in segment_bases(disk, &self.dir)?.into_iter().rev() {
            if self.segments.iter().all(|needed| needed.base != base) {
                files::remove(disk, &segment_path(&self.dir, base))?;
            }
        }
        files::sync_dir(disk, &self.dir)?;

        if self.defect.is_some() && !self.segments.is_empty() {
            let (path, size) = self.last_segment();
            let file = disk.open(&path, OpenMode::ReadWrite).at(DiskOp::Open, &path)?;
            file.set_len(size as u64).at(DiskOp::SetLen, &path)?;
            file.sync().at(DiskOp::Sync, &path)?;
        }
        Ok(())
    }
}

/// The error for damage at a byte `position` of a segment, where the entry with `offset` belongs.
fn damage(path: &Path, position: usize, offset: MetadataOffset, why: impl Display) -> MetadataLogError {
    MetadataLogError::damaged(path, format!("at offset {offset} (byte {position}): {why}"))
}

/// Searches for the intact entry with this offset, from byte `from` on. It tries every position, because the
/// length of a damaged batch cannot be trusted. A batch begins with its offset.
fn find_entry(bytes: &Bytes, from: usize, offset: MetadataOffset) -> Option<usize> {
    (from..bytes.len()).find(|&position| {
        bytes[position..].starts_with(&offset.0.to_be_bytes())
            && entry::decode(&bytes.slice(position..), offset).is_ok()
    })
}

/// Whether an offset index lists a batch beyond the segment's intact size. The last four of an index entry's
/// eight bytes are its position.
fn index_points_beyond(index: &[u8], size: usize) -> bool {
    let (entries, _) = index.as_chunks::<INDEX_ENTRY_BYTES>();
    let mut positions = entries.iter().map(|entry| u64::from_be_bytes(*entry) as u32);
    positions.any(|position| position as usize > size)
}

/// Parses a line `TERM OFFSET` of the epoch checkpoint; `None` for its header and for malformed lines.
fn parse_term_start(line: &str) -> Option<Position> {
    let (term, offset) = line.split_once(' ')?;
    Some(Position { offset: MetadataOffset(offset.parse().ok()?), term: Term(term.parse().ok()?) })
}

/// Whether the bytes are zeros or the first part of a batch, rather than a batch with a damaged length.
fn looks_like_torn_write(bytes: &[u8]) -> bool {
    if bytes.len() < HEADER_BYTES || bytes.iter().all(|byte| *byte == 0) {
        return true;
    }
    let Err(BatchError::CutShort { want, .. }) = BatchHeader::parse(bytes) else { return false };

    // The header announces more bytes than there are. The only record starts with its own length, a zigzag
    // varint. If the two lengths agree, the header is right and the write was interrupted.
    let mut zigzag = 0;
    for (index, byte) in bytes[HEADER_BYTES..].iter().take(MAX_VARINT_BYTES).enumerate() {
        zigzag |= u64::from(byte & 0x7f) << (7 * index);
        let is_last_byte = byte & 0x80 == 0;
        if is_last_byte {
            let record_start = (HEADER_BYTES + index + 1) as u64;
            let record_length = zigzag / 2;
            return record_start + record_length == want as u64;
        }
    }

    // The varint has no last byte: either the write ended within it, or it is too long to be one.
    bytes.len() < HEADER_BYTES + MAX_VARINT_BYTES
}

fn segment_path(dir: &Path, base: MetadataOffset) -> PathBuf {
    dir.join(format!("{:0NAME_DIGITS$}.log", base.0))
}

/// The base offsets of the segment files, in ascending order.
fn segment_bases(disk: &dyn Disk, dir: &Path) -> Result<Vec<MetadataOffset>, MetadataLogError> {
    let base = |name: &String| {
        let stem =
            name.strip_suffix(".log").filter(|stem| stem.len() == NAME_DIGITS && stem.starts_with('0'))?;
        stem.parse().ok().map(MetadataOffset)
    };
    Ok(files::list(disk, dir)?.iter().filter_map(base).collect())
}
