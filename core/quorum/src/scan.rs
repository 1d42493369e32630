//! Verifies the segments of a metadata log without changing them, and then applies the safe repairs.
//!
//! The rules are stricter than those for a partition: offsets have no gaps, and every term is checked.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use minikafka_model::batch::{BatchError, BatchHeader, HEADER_BYTES};
use minikafka_model::{MetadataOffset, Term};
use minikafka_raft::{Entry, Payload, VotersAt};
use minikafka_storage::{Disk, DiskOp, LEADER_EPOCH_CHECKPOINT, OpenMode};

use crate::entry::{self, EntryError};
use crate::error::{At, MetadataLogError, catch_damage};
use crate::event::QuorumEvent;
use crate::files;
use crate::snapshot::Snapshot;

/// The first place in a segment that is not the expected entry.
#[derive(Debug)]
pub(crate) struct Defect {
    error: MetadataLogError,
    /// The number of bytes from there to the end of the segment.
    bytes: usize,
    /// Whether those bytes look like an interrupted write.
    incomplete: bool,
}

/// The intact part of a log.
#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) dir: PathBuf,
    pub(crate) snapshot: Option<Snapshot>,
    /// The entries after the snapshot, up to the first defect.
    pub(crate) entries: Vec<Entry>,
    pub(crate) defect: Option<Defect>,
    /// The base offset and the intact content of each segment that is needed.
    segments: Vec<(MetadataOffset, Bytes)>,
    /// Damage to entries that the snapshot contains, and the segment that has it.
    covered: Option<(PathBuf, MetadataLogError)>,
}

impl Scan {
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Scan, MetadataLogError> {
        Scan::after(disk, dir, Snapshot::newest(disk, dir)?)
    }

    /// The newest intact part of the log in a metadata directory, or of one that was moved aside there. A log that
    /// starts at zero makes up for a damaged snapshot.
    pub(crate) fn salvage(disk: &dyn Disk, root: &Path) -> Result<Scan, MetadataLogError> {
        let read = |parent: &Path| {
            let dir = parent.join(files::LOG_DIR);
            Scan::after(disk, &dir, catch_damage(Snapshot::newest(disk, &dir))?.unwrap_or_default())
        };
        let mut best = read(root)?;
        for number in files::damaged_dirs(disk, root)? {
            let scan = read(&files::damaged_dir(root, number))?;
            if (scan.last_term(), scan.end()) > (best.last_term(), best.end()) {
                best = scan;
            }
        }
        Ok(best)
    }

    pub(crate) fn last_voters(&self) -> Option<VotersAt> {
        let in_entries = self.entries.iter().rev().find_map(|entry| match &entry.payload {
            Payload::Voters(voters) => Some(VotersAt { offset: entry.offset, voters: voters.clone() }),
            Payload::NoOp | Payload::Command(_) => None,
        });
        in_entries.or_else(|| Some(self.snapshot.as_ref()?.info.voters.clone()))
    }

    /// Reads the entries that follow a snapshot.
    pub(crate) fn after(
        disk: &dyn Disk,
        dir: &Path,
        snapshot: Option<Snapshot>,
    ) -> Result<Scan, MetadataLogError> {
        let entries = Vec::new();
        let segments = Vec::new();
        let mut scan = Scan { dir: dir.to_owned(), snapshot, entries, defect: None, segments, covered: None };
        let bases = segment_bases(disk, dir)?;
        let first = bases.partition_point(|base| *base <= scan.start()).saturating_sub(1);
        for &base in &bases[first..] {
            let path = segment_path(dir, base);
            let bytes = files::read(disk, &path)?.unwrap_or_default();
            if base > scan.start() && base != scan.end() {
                let why =
                    format!("the segment starts at offset {base}, so entries or a snapshot are missing");
                let error = damage(&path, 0, scan.end(), why);
                scan.defect = Some(Defect { error, bytes: bytes.len(), incomplete: false });
                break;
            }
            if !scan.read_segment(&path, base, &bytes)? {
                break;
            }
        }
        Ok(scan)
    }

    /// Returns whether the log can continue in the next segment.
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
                Err(EntryError::Payload(error)) => return Err(MetadataLogError::unsupported(path, error)),
                Err(why) => {
                    let error = damage(path, position, self.end(), why);
                    self.defect = Some(Defect { error, bytes: rest.len(), incomplete: is_incomplete(&rest) });
                }
            }
        }
        self.segments.push(if self.covered.is_some() && self.segments.is_empty() {
            (self.start(), bytes.slice(first..position))
        } else {
            (base, bytes.slice(..position))
        });
        Ok(self.defect.is_none())
    }

    /// The position of the first entry after the snapshot. `None` if the segment does not lead there, which
    /// happens after a crash while a snapshot from the leader replaces the log.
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
                Err(_) if position == bytes.len() => return None,
                Err(why) => {
                    self.covered = Some((path.to_owned(), damage(path, position, offset, why)));
                    let found = |at: &usize| {
                        bytes[*at..].starts_with(&start.0.to_be_bytes())
                            && entry::decode(&bytes.slice(*at..), start).is_ok()
                    };
                    return Some((position..bytes.len()).find(found).unwrap_or(bytes.len()));
                }
            }
        }
        if term != self.last_term() {
            let error = damage(path, position, start, "the term before it differs from the snapshot's");
            // Entries of an older term can only be left from the log that the snapshot was replacing.
            let next = entry::decode(&bytes.slice(position..), start);
            let incomplete = position == bytes.len() || next.is_ok_and(|it| it.entry.term < self.last_term());
            self.defect = Some(Defect { error, bytes: bytes.len() - position, incomplete });
            return None;
        }
        Some(position)
    }

    fn read_entry(&mut self, bytes: &Bytes) -> Result<usize, EntryError> {
        let entry::Decoded { entry, size, term_verified } = entry::decode(bytes, self.end())?;
        // Every term but the first starts with a no-op, and no other entry is one.
        let starts_term = entry.payload == Payload::NoOp || entry.offset == MetadataOffset::ZERO;
        if entry.term < self.last_term() || (!term_verified && starts_term != (entry.term > self.last_term()))
        {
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

    /// The first defect, or else this reason to believe that the log ends too early.
    pub(crate) fn into_damage(self, why: impl Display) -> MetadataLogError {
        let (path, position) = self.last_segment();
        let at_end = damage(&path, position, self.end(), why);
        self.defect.map(|defect| defect.error).or(self.covered.map(|(_, error)| error)).unwrap_or(at_end)
    }

    fn last_segment(&self) -> (PathBuf, usize) {
        let (base, size) =
            self.segments.last().map_or((self.start(), 0), |(base, bytes)| (*base, bytes.len()));
        (segment_path(&self.dir, base), size)
    }

    /// Requires every entry below `synced_end`.
    pub(crate) fn require(self, synced_end: MetadataOffset) -> Result<Scan, MetadataLogError> {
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
        let mut positions = index.as_chunks::<8>().0.iter().map(|entry| u64::from_be_bytes(*entry) as u32);
        let epochs = files::read(disk, &self.dir.join(LEADER_EPOCH_CHECKPOINT))?.unwrap_or_default();
        let contradicts = |line: &str| {
            let (term, offset) = line.split_once(' ')?;
            let term = Term(term.parse().ok()?);
            let offset = offset.parse::<i64>().ok()?;
            let entry = self.entries.get(usize::try_from(offset.checked_sub(self.start().0)?).ok()?);
            let unexplained = offset > self.end().0 || (self.defect.is_none() && term > self.last_term());
            Some(entry.map_or(unexplained, |entry| entry.term != term))
        };
        if self.defect.as_ref().is_some_and(|defect| !defect.incomplete)
            || (self.covered.is_some() && self.entries.is_empty())
            || segment_bases(disk, &self.dir)?.last().is_some_and(|base| *base > self.end())
            || positions.any(|position| position as usize > size)
            || String::from_utf8_lossy(&epochs).lines().any(|line| contradicts(line) == Some(true))
        {
            return Err(
                self.into_damage("the log ends, but its index or epoch checkpoint lists other entries")
            );
        }
        Ok(self)
    }

    /// The event reason and text for each repair that [`Scan::repair`] makes.
    pub(crate) fn repairs(&self) -> impl Iterator<Item = (&'static str, String)> {
        let torn = self.defect.iter().map(|Defect { error, bytes, .. }| {
            ("torn-tail", format!("truncated {bytes} bytes of an unsynced tail of the metadata log: {error}"))
        });
        torn.chain(self.covered.iter().map(|(_, error)| {
            (QuorumEvent::COVERED, format!("dropped damaged entries that the snapshot contains: {error}"))
        }))
    }

    /// Reduces the segments on disk to the intact part. The caller has verified that nothing synced is lost.
    pub(crate) fn repair(&self, disk: &dyn Disk) -> Result<(), MetadataLogError> {
        if let (Some((damaged, _)), Some((base, bytes))) = (&self.covered, self.segments.first()) {
            files::replace(disk, &segment_path(&self.dir, *base), bytes)?;
            disk.rename(damaged, &damaged.with_added_extension("damaged")).at(DiskOp::Rename, damaged)?;
        }
        for base in segment_bases(disk, &self.dir)?.into_iter().rev() {
            if self.segments.iter().all(|(needed, _)| *needed != base) {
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

fn damage(path: &Path, position: usize, offset: MetadataOffset, why: impl Display) -> MetadataLogError {
    MetadataLogError::damaged(path, format!("at offset {offset} (byte {position}): {why}"))
}

/// Whether the bytes are zeros or the first part of a batch, rather than a batch with a damaged length.
fn is_incomplete(bytes: &[u8]) -> bool {
    if bytes.len() < HEADER_BYTES || bytes.iter().all(|byte| *byte == 0) {
        return true;
    }
    let Err(BatchError::CutShort { want, .. }) = BatchHeader::parse(bytes) else { return false };
    // The only record starts with its own length, a zigzag varint.
    let mut length = 0;
    for (index, byte) in bytes[HEADER_BYTES..].iter().take(5).enumerate() {
        length |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return (HEADER_BYTES + index + 1) as u64 + length / 2 == want as u64;
        }
    }
    bytes.len() < HEADER_BYTES + 5
}

fn segment_path(dir: &Path, base: MetadataOffset) -> PathBuf {
    dir.join(format!("{:020}.log", base.0))
}

fn segment_bases(disk: &dyn Disk, dir: &Path) -> Result<Vec<MetadataOffset>, MetadataLogError> {
    let base = |name: &String| {
        let stem = name.strip_suffix(".log").filter(|stem| stem.len() == 20 && stem.starts_with('0'))?;
        stem.parse().ok().map(MetadataOffset)
    };
    Ok(files::list(disk, dir)?.iter().filter_map(base).collect())
}
