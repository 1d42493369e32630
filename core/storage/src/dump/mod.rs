//! Decodes the files of a log directory for `log dump` and for tests. Field names follow Kafka's dump tool.

mod contents;
mod export;
mod files;
mod merge;
mod outcomes;
mod salvage;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
pub use contents::{
    BatchDump, CheckpointEntry, ControlDump, EpochDump, FileDump, IndexDump, OffsetIndexEntry, ProducerDump,
    RecordDump, TimeIndexEntry, TransactionIndexEntry,
};
pub use export::{ExportCounts, export};
pub use files::{batch_files, is_set_aside, is_torn, partition_of};
pub use merge::Skipped;
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, HEADER_BYTES};
use minikafka_model::config::HIDDEN;
pub use salvage::{SalvageReader, Salvaged, offset_in_name};

use crate::aborted::ENTRY_BYTES as TRANSACTION_ENTRY_BYTES;
use crate::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CleanShutdown, LEADER_EPOCH_CHECKPOINT, LOG_START_CHECKPOINT, META_PROPERTIES,
    MetaProperties, PARTITION_METADATA, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT, epochs_from_text,
    offsets_from_text, partition_metadata_from_text, read_small, read_text,
};
use crate::directory::{KAFKA_METADATA_TOPIC, is_kafka_metadata};
use crate::disk::{Disk, File, OpenMode, read_full};
use crate::error::{At, DiskOp, LogError};
use crate::producer::{SnapshotError, snapshot_from_bytes};
use crate::segment::index::{offsets_from_bytes, times_from_bytes};
use crate::segment::names::SegmentFile;

/// A file cannot be dumped.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// The file is part of an Apache Kafka metadata log.
    #[error(
        "{} belongs to the metadata log of Apache Kafka, whose records minikafka cannot decode",
        path.display()
    )]
    KafkaMetadataLog {
        /// The file.
        path: PathBuf,
    },
    /// The file name is not of a known type.
    #[error(
        "{}: unknown file type; expected one of .log, .torn, .index, .timeindex, .txnindex, .snapshot, the \
         checkpoints, partition.metadata, meta.properties or .kafka_cleanshutdown",
        path.display()
    )]
    UnknownFile {
        /// The file.
        path: PathBuf,
    },
    /// There is no such file.
    #[error("{}: no such file", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The content is invalid for the file's type.
    #[error("{}: {why}", path.display())]
    Bad {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// A producer snapshot cannot be decoded.
    #[error("{}: {error}", path.display())]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// A description of the problem.
        error: SnapshotError,
    },
    /// A disk operation failed, or a text file cannot be parsed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Decodes a file according to its name. If `records` is set, includes the records of every batch.
///
/// # Errors
/// See [`DumpError`]. Damaged batches are reported in the result.
pub fn dump_file(disk: &dyn Disk, path: &Path, records: bool) -> Result<FileDump, DumpError> {
    refuse_kafka_metadata(disk, path)?;
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    match SegmentFile::parse(name) {
        Some((base, SegmentFile::Log)) => {
            let mut batches = Vec::new();
            let invalid_bytes = dump_log(disk, path, records, |batch| batches.push(batch))?;
            Ok(FileDump::Log { starting_offset: base.0, batches, invalid_bytes })
        }
        Some((base, kind)) => dump_side_file(disk, path, base, kind),
        None => dump_text(disk, path, name),
    }
}

/// Fails if the file belongs to a metadata log of Apache Kafka, whose records have another format.
fn refuse_kafka_metadata(disk: &dyn Disk, path: &Path) -> Result<(), DumpError> {
    let foreign = match path.parent() {
        Some(dir) => is_kafka_metadata(disk, dir)?,
        None => false,
    };
    if foreign { Err(DumpError::KafkaMetadataLog { path: path.to_owned() }) } else { Ok(()) }
}

/// Whether the file's directory has the name of a metadata log, `__cluster_metadata-0`.
pub fn is_in_metadata_log(path: &Path) -> bool {
    let dir = path.parent().and_then(Path::file_name).and_then(|name| name.to_str());
    dir.and_then(|name| name.strip_prefix(KAFKA_METADATA_TOPIC)) == Some("-0")
}

/// Visits each batch of a `.log` file and returns the number of trailing bytes that do not form a batch. A
/// batch with a bad checksum is reported as invalid and skipped by its length.
///
/// Payloads are hidden if the path [is in a metadata log](is_in_metadata_log), whose records hold passwords
/// and SCRAM keys.
///
/// # Errors
/// A disk operation fails, or the file is missing.
pub fn dump_log(
    disk: &dyn Disk,
    path: &Path,
    records: bool,
    mut each: impl FnMut(BatchDump),
) -> Result<u64, DumpError> {
    let mut segment = SegmentReader::open(disk, path)?;
    let has_secrets = is_in_metadata_log(path);
    while let Some(stored) = segment.next_batch()? {
        let mut batch = BatchDump::of(stored.position, &stored.header, &stored.bytes, records);
        if has_secrets {
            batch.hide_payloads();
        }
        each(batch);
    }
    Ok(segment.remaining())
}

/// A batch as it is in a `.log` file. Its checksum has not been verified.
pub struct StoredBatch {
    pub position: u64,
    pub header: BatchHeader,
    pub bytes: Bytes,
}

/// Omits the bytes, which may hold passwords.
impl fmt::Debug for StoredBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredBatch").field("position", &self.position).finish_non_exhaustive()
    }
}

/// Reads a `.log` file one batch at a time, up to the size that it had when it was opened.
#[derive(Debug)]
pub struct SegmentReader {
    path: PathBuf,
    file: Arc<dyn File>,
    size: u64,
    position: u64,
}

impl SegmentReader {
    /// Opens a segment for reading.
    ///
    /// # Errors
    /// A disk operation fails, the file is missing, or it is in a metadata log of Apache Kafka.
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<SegmentReader, DumpError> {
        refuse_kafka_metadata(disk, path)?;
        let file = match disk.open(path, OpenMode::Read) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(DumpError::Missing { path: path.to_owned() });
            }
            opened => opened.at(DiskOp::Open, path)?,
        };
        let size = file.size().at(DiskOp::Read, path)?;
        Ok(SegmentReader { path: path.to_owned(), file, size, position: 0 })
    }

    /// Returns the next batch, or `None` if the remaining bytes do not begin with a complete one.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn next_batch(&mut self) -> Result<Option<StoredBatch>, DumpError> {
        if self.remaining() < HEADER_BYTES as u64 {
            return Ok(None);
        }
        let position = self.position;
        let mut head = [0; HEADER_BYTES];
        read_full(&*self.file, &mut head, position).at(DiskOp::Read, &self.path)?;
        let Ok(header) = BatchHeader::parse_prefix(&head) else { return Ok(None) };
        if header.size as u64 > self.remaining() {
            return Ok(None);
        }

        let bytes = self.file.read_bytes_at(position, header.size).at(DiskOp::Read, &self.path)?;
        if bytes.len() < header.size {
            return Ok(None);
        }
        self.position += header.size as u64;
        Ok(Some(StoredBatch { position, header, bytes }))
    }

    /// The number of bytes after the last batch that was returned.
    pub fn remaining(&self) -> u64 {
        self.size - self.position
    }
}

/// Dumps an index or a producer snapshot of the segment that begins at `base`.
fn dump_side_file(
    disk: &dyn Disk,
    path: &Path,
    base: Offset,
    kind: SegmentFile,
) -> Result<FileDump, DumpError> {
    let bytes = read_small(disk, path)?.ok_or_else(|| DumpError::Missing { path: path.to_owned() })?;
    let bad = |why: &str| DumpError::Bad { path: path.to_owned(), why: why.to_owned() };
    let absolute = |relative: u32| base.0.saturating_add(i64::from(relative));

    match kind {
        SegmentFile::Index => {
            let entries = offsets_from_bytes(&bytes).map_err(bad)?;
            let entry = |entry: &crate::segment::index::OffsetEntry| OffsetIndexEntry {
                offset: absolute(entry.relative),
                position: entry.position,
            };
            Ok(FileDump::Index(IndexDump { entries: entries.iter().map(entry).collect() }))
        }
        SegmentFile::TimeIndex => {
            let entries = times_from_bytes(&bytes).map_err(bad)?;
            let entry = |entry: &crate::segment::index::TimeEntry| TimeIndexEntry {
                timestamp: entry.timestamp,
                offset: absolute(entry.relative),
            };
            Ok(FileDump::TimeIndex(IndexDump { entries: entries.iter().map(entry).collect() }))
        }
        SegmentFile::TransactionIndex => {
            let (chunks, []) = bytes.as_chunks::<TRANSACTION_ENTRY_BYTES>() else {
                return Err(bad("its size is not a multiple of 34"));
            };
            let entries = chunks.iter().map(|chunk| TransactionIndexEntry::of(chunk)).collect();
            Ok(FileDump::TransactionIndex(IndexDump { entries }))
        }
        SegmentFile::Snapshot => {
            let entries = snapshot_from_bytes(&bytes)
                .map_err(|error| DumpError::Snapshot { path: path.to_owned(), error })?;
            Ok(FileDump::Snapshot { producers: entries.iter().map(ProducerDump::of).collect() })
        }
        SegmentFile::Log | SegmentFile::Window | SegmentFile::TransactionChecksum => {
            Err(DumpError::UnknownFile { path: path.to_owned() })
        }
    }
}

/// Dumps a text file, whose `name` determines its format. A file with an unknown name is not read.
fn dump_text(disk: &dyn Disk, path: &Path, name: &str) -> Result<FileDump, DumpError> {
    let text = || read_text(disk, path)?.ok_or_else(|| DumpError::Missing { path: path.to_owned() });
    match name {
        LEADER_EPOCH_CHECKPOINT => {
            let history = epochs_from_text(path, &text()?)?;
            let entry =
                |entry: &crate::EpochEntry| EpochDump { epoch: entry.epoch.0, start_offset: entry.start.0 };
            Ok(FileDump::LeaderEpochs { epochs: history.entries().iter().map(entry).collect() })
        }
        REPLICATION_CHECKPOINT | RECOVERY_POINT_CHECKPOINT | LOG_START_CHECKPOINT => {
            let entry = |((topic, partition), offset): (crate::CheckpointName, Offset)| CheckpointEntry {
                topic,
                partition: partition.0,
                offset: offset.0,
            };
            Ok(FileDump::Offsets {
                entries: offsets_from_text(path, &text()?)?.into_iter().map(entry).collect(),
            })
        }
        PARTITION_METADATA => Ok(FileDump::PartitionMetadata {
            topic_id: partition_metadata_from_text(path, &text()?)?.to_string(),
        }),
        META_PROPERTIES => {
            let meta = MetaProperties::from_text(path, &text()?)?;
            Ok(FileDump::MetaProperties {
                cluster_id: meta.cluster.0,
                node_id: meta.node,
                directory_id: meta.directory.to_string(),
            })
        }
        CLEAN_SHUTDOWN_FILE => {
            let mark = CleanShutdown::from_text(path, &text()?)?;
            Ok(FileDump::CleanShutdown { broker_epoch: mark.broker_epoch.map(|epoch| epoch.0) })
        }
        _ => Err(DumpError::UnknownFile { path: path.to_owned() }),
    }
}

/// Describes a single batch, for tests and tools.
impl BatchDump {
    /// Describes the batch that begins at `position` in its file.
    pub fn of(position: u64, header: &BatchHeader, batch: &Bytes, records: bool) -> BatchDump {
        contents::dump_batch(position, header, batch, records)
    }

    /// Hides the payloads. In a damaged batch, a wrong length can move a payload into a key or a header, so
    /// those are hidden too.
    pub fn hide_payloads(&mut self) {
        for record in self.records.iter_mut().flatten() {
            record.payload.iter_mut().for_each(|payload| HIDDEN.clone_into(payload));
            if !self.isvalid {
                record.key.iter_mut().chain(&mut record.header_keys).for_each(|key| HIDDEN.clone_into(key));
            }
        }
    }
}
