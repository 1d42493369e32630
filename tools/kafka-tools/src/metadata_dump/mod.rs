//! Prints the controllers' metadata log and its snapshots, for `log dump` and `kafka-dump-log.sh`.
//!
//! The log holds passwords and SCRAM keys, so raw bytes are never printed. `json.rs` names each field that
//! may be shown, and an entry is decoded only if its checksum matches.

mod commit;
mod directory;
mod json;
mod recognize;
mod segment;
mod snapshot;

pub use directory::{WHERE_THE_LOG_IS, metadata_files, metadata_logs_in};
pub use recognize::holds_metadata;
pub(crate) use recognize::is_metadata_segment;
pub use segment::{EntryDump, MetadataSegment};
pub use snapshot::SnapshotDump;

/// What is printed before the record on each line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordLine {
    /// The offset, time and sizes, as in Kafka.
    Kafka,
    /// The offset, time and sizes, and whether the record is committed.
    WithCommit,
    /// Nothing, as with `--skip-record-metadata`. Raft's own entries are then empty lines.
    PayloadOnly,
}
