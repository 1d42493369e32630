//! Snapshot files, `<end offset>-<term>.checkpoint`. A leader sends the same bytes to a follower.
//!
//! ```text
//! magic (8) │ offset of the voter set (8) │ its length (4) │ voter set │ encoded image │ CRC-32 (4)
//! ```
//!
//! The CRC covers everything before it. `engine/snapshots.rs` decides when a snapshot is taken.

use std::path::Path;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_metadata::{Image, Position, decode_snapshot};
use minikafka_model::{MetadataOffset, Term};
use minikafka_raft::{SnapshotInfo, VoterSet, VotersAt};
use minikafka_storage::Disk;

use crate::error::MetadataLogError;
use crate::files;

/// The first bytes of a snapshot file. The last of them is the format version.
const MAGIC: &[u8; 8] = b"mkquor\n\x01";
/// The size of the magic, plus the offset and the length of the voter set.
const HEADER_BYTES: usize = MAGIC.len() + size_of::<i64>() + size_of::<u32>();
/// The largest snapshot accepted from a leader.
pub(crate) const MAX_SNAPSHOT_BYTES: u64 = 1 << 30;

/// A snapshot file in memory.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    /// The snapshot's description for Raft.
    pub(crate) info: SnapshotInfo,
    /// The whole file.
    pub(crate) bytes: Bytes,
    /// The part of the file that is the encoded image.
    pub(crate) image: Bytes,
}

impl Snapshot {
    /// Builds the file for the encoded image of the entries before `end`, in memory.
    pub(crate) fn new(end: MetadataOffset, last_term: Term, voters: &VotersAt, image: &[u8]) -> Snapshot {
        let set = voters.voters.encode();
        let mut out = BytesMut::from(&MAGIC[..]);
        out.put_i64(voters.offset.0);
        out.put_u32(set.len() as u32);
        out.put_slice(&set);

        let image_range = out.len()..out.len() + image.len();
        out.put_slice(image);
        let checksum = crc32fast::hash(&out);
        out.put_u32(checksum);

        let bytes = out.freeze();
        let info = SnapshotInfo { end, last_term, size: bytes.len() as u64, voters: voters.clone() };
        Snapshot { info, image: bytes.slice(image_range), bytes }
    }

    /// Verifies the bytes of the snapshot file in `dir` that ends at `end`, and decodes its image.
    pub(crate) fn parse(
        dir: &Path,
        end: MetadataOffset,
        last_term: Term,
        bytes: Bytes,
    ) -> Result<(Snapshot, Image), MetadataLogError> {
        let path = dir.join(file_name(end, last_term));
        let damaged =
            |what: &str| MetadataLogError::damaged(&path, format!("the snapshot up to offset {end} {what}"));
        let (voters, image) = split(&path, &bytes, damaged)?;
        let decoded = decode_snapshot(&image).map_err(|error| MetadataLogError::unsupported(&path, error))?;

        let last = Position { offset: MetadataOffset(end.0.saturating_sub(1)), term: last_term };
        // An image to which nothing was applied has no position to compare.
        if !decoded.features().is_empty() && decoded.position() != Some(last) {
            return Err(damaged("does not match its name"));
        }

        let info = SnapshotInfo { end, last_term, size: bytes.len() as u64, voters };
        Ok((Snapshot { info, bytes, image }, decoded))
    }

    /// Reads and verifies the newest snapshot in a directory. Snapshots are ordered by term, then by offset.
    pub(crate) fn newest(disk: &dyn Disk, dir: &Path) -> Result<Option<Snapshot>, MetadataLogError> {
        let newest = files::list(disk, dir)?.iter().filter_map(|name| parse_name(name)).max();
        let Some((term, end)) = newest else { return Ok(None) };
        let bytes = files::read(disk, &dir.join(file_name(end, term)))?.unwrap_or_default();
        Ok(Some(Snapshot::parse(dir, end, term, bytes)?.0))
    }

    /// Writes the file durably, and then removes all other snapshots and half-written files.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), MetadataLogError> {
        let own = file_name(self.info.end, self.info.last_term);
        files::replace(disk, &dir.join(&own), &self.bytes)?;

        for name in files::list(disk, dir)? {
            if name != own && (parse_name(&name).is_some() || name.ends_with(files::STAGED)) {
                files::remove(disk, &dir.join(name))?;
            }
        }
        Ok(())
    }
}

/// Verifies the checksum of a snapshot file, and returns its voters and its encoded image.
pub(crate) fn split(
    path: &Path,
    bytes: &Bytes,
    damaged: impl Fn(&str) -> MetadataLogError,
) -> Result<(VotersAt, Bytes), MetadataLogError> {
    let (covered, checksum) = bytes
        .split_last_chunk()
        .filter(|(covered, _)| covered.len() >= HEADER_BYTES)
        .ok_or_else(|| damaged("is truncated"))?;
    if crc32fast::hash(covered) != u32::from_be_bytes(*checksum) {
        return Err(damaged("does not match its checksum"));
    }

    // The checksum matches, so an unknown magic or voter set is another format, and not damage.
    let mut rest = covered.strip_prefix(MAGIC).ok_or_else(|| {
        MetadataLogError::unsupported(path, "it is not a metadata snapshot that this version reads")
    })?;
    let offset = MetadataOffset(rest.get_i64());
    let length = rest.get_u32() as usize;
    let (set, image) = rest.split_at_checked(length).ok_or_else(|| damaged("is truncated"))?;
    let voters = VoterSet::decode(set).map_err(|error| MetadataLogError::unsupported(path, error))?;
    Ok((VotersAt { offset, voters }, bytes.slice_ref(image)))
}

fn file_name(end: MetadataOffset, term: Term) -> String {
    format!("{:020}-{:010}.checkpoint", end.0, term.0)
}

/// The last term and the end offset in the name of a snapshot file; `None` for any other file.
pub(crate) fn parse_name(name: &str) -> Option<(Term, MetadataOffset)> {
    let (end, term) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some((Term(term.parse().ok()?), MetadataOffset(end.parse().ok()?)))
}
