//! The interface through which Raft reads the metadata log and its snapshot. Raft never writes to them
//! itself: it returns effects, which the runtime performs.

use bytes::Bytes;
use minikafka_model::{MetadataOffset, Term};

use crate::Entry;

/// The log or a snapshot could not be read. Raft halts, because a voter cannot work without its log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the metadata log cannot be read: {0}")]
pub struct LogReadError(pub String);

/// Read-only view of the log on disk, given to every [`crate::Raft::step`].
pub trait RaftLog {
    /// Offset of the first entry in the log. Earlier entries are only in the snapshot.
    fn start(&self) -> MetadataOffset;

    /// Offset after the last entry written (synced or not).
    fn end(&self) -> MetadataOffset;

    /// Reads the entry at `from`, and as many later ones as fit in `max_bytes` of content. The first entry is
    /// returned even if it is larger.
    ///
    /// # Errors
    /// The log cannot be read or `from` is before its start.
    fn entries(&self, from: MetadataOffset, max_bytes: usize) -> Result<Vec<Entry>, LogReadError>;

    /// The newest snapshot. If [`RaftLog::start`] is above zero, a snapshot must exist and end at or after
    /// that offset.
    fn snapshot(&self) -> Option<SnapshotInfo>;

    /// Reads at most `max_bytes` of the snapshot that ends at offset `end`, starting at the byte `position`.
    ///
    /// # Errors
    /// The snapshot does not exist or cannot be read.
    fn snapshot_chunk(
        &self,
        end: MetadataOffset,
        position: u64,
        max_bytes: usize,
    ) -> Result<Bytes, LogReadError>;
}

/// Describes a snapshot of the state after all entries before `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// Offset after the last entry it contains.
    pub end: MetadataOffset,
    /// Term of the last entry it contains.
    pub last_term: Term,
    /// The size of the snapshot in bytes.
    pub size: u64,
    /// The voter set as of `end`, with its offset.
    pub voters: crate::VotersAt,
}
