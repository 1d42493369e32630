//! Reads single files of a metadata directory without changing them, for the tools that print them.

use std::path::Path;

use bytes::Bytes;
use minikafka_metadata::split_snapshot;
use minikafka_model::batch::BatchHeader;
use minikafka_model::{ClusterId, Founding, MetadataOffset, Term};
use minikafka_raft::{Entry, VoterSet};
use minikafka_storage::{Disk, DiskOp, OpenMode};

use crate::checkpoint::Checkpoint;
use crate::entry;
pub use crate::entry::EntryError;
use crate::error::{At, MetadataLogError};
pub use crate::files::LOG_DIR;
use crate::snapshot::{self, MAX_SNAPSHOT_BYTES};

/// Verifies and decodes the entry in a batch, whatever its offset.
///
/// # Errors
/// The batch is damaged, or is not an entry that this version knows.
pub fn decode_entry(batch: &Bytes) -> Result<Entry, EntryError> {
    let offset = MetadataOffset(BatchHeader::parse(batch)?.base_offset.0);
    Ok(entry::decode(batch, offset)?.entry)
}

/// What a controller has seen committed.
#[derive(Debug)]
pub struct Commit {
    /// The controller knows every entry below this offset to be committed.
    pub end: MetadataOffset,
    /// The identity of the cluster that wrote those entries, as opposed to another with the same cluster id.
    pub founding: Option<Founding>,
}

/// Reads the checkpoint of a metadata directory. Returns `None` if there is no checkpoint, or if it comes
/// from a release that did not store the commit offset.
///
/// # Errors
/// The checkpoint cannot be read.
pub fn read_commit(disk: &dyn Disk, directory: &Path) -> Result<Option<Commit>, MetadataLogError> {
    let Some(checkpoint) = Checkpoint::read(disk, directory)? else { return Ok(None) };
    Ok(checkpoint.committed_end.map(|end| Commit { end, founding: checkpoint.founding }))
}

/// A snapshot whose checksums match. Its records are still encoded, so they may be of a newer version.
#[derive(Debug)]
pub struct SnapshotFile {
    /// The offset after the last entry that it contains.
    pub end: MetadataOffset,
    /// The term of that entry.
    pub last_term: Term,
    pub cluster: ClusterId,
    pub voters: VoterSet,
    pub records: Bytes,
}

impl SnapshotFile {
    /// Reads and verifies a snapshot, which may have been renamed.
    ///
    /// # Errors
    /// A disk operation fails, or the file is damaged, too large or of another format.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<SnapshotFile, MetadataLogError> {
        let file = disk.open(path, OpenMode::Read).at(DiskOp::Open, path)?;
        let size = file.size().at(DiskOp::Read, path)?;
        if size > MAX_SNAPSHOT_BYTES {
            let what =
                format!("it has {size} bytes, and a metadata snapshot has at most {MAX_SNAPSHOT_BYTES}");
            return Err(MetadataLogError::unsupported(path, what));
        }
        let bytes = file.read_bytes_at(0, size as usize).at(DiskOp::Read, path)?;

        let damaged = |what: &str| MetadataLogError::damaged(path, format!("the snapshot {what}"));
        let (voters, image) = snapshot::split(path, &bytes, damaged)?;
        let (cluster, last, records) =
            split_snapshot(&image).map_err(|error| MetadataLogError::unsupported(path, error))?;

        // An image to which nothing was applied has no position, so the file name takes precedence.
        let named = path.file_name().and_then(|name| snapshot::parse_name(name.to_str()?));
        let (last_term, end) = named.unwrap_or((last.term, MetadataOffset(last.offset.0.saturating_add(1))));
        Ok(SnapshotFile { end, last_term, cluster, voters: voters.voters, records })
    }
}
