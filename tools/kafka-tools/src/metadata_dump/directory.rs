//! Finds the files of a metadata log, and reads what the other files know about one of them.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use minikafka_metadata::{CodecError, Record, decode_each};
use minikafka_model::batch::Records;
use minikafka_model::{MetadataOffset, TopicId};
use minikafka_node::OsDisk;
use minikafka_quorum::dump::{self, EntryError, LOG_DIR, SnapshotFile, decode_entry};
use minikafka_raft::Payload;
use minikafka_storage::dump::{DumpError, SegmentReader, StoredBatch, is_in_metadata_log};

/// The advice for someone who looks in the wrong place. In Kafka, brokers have a copy too.
pub const WHERE_THE_LOG_IS: &str = "Only controllers store the metadata log. Under `up`, print it with `minikafka log \
    dump minikafka-data/controller-101`, or `minikafka-data/node-1` with --combined";

/// The snapshots and then the segments of the metadata log in a controller's directory, or in the log's own.
pub fn metadata_files(directory: &Path) -> Vec<PathBuf> {
    let is_log_dir = directory.canonicalize().is_ok_and(|resolved| resolved.ends_with(LOG_DIR));
    let log_dir = if is_log_dir { directory.to_owned() } else { directory.join(LOG_DIR) };
    [files_in(&log_dir, "checkpoint"), files_in(&log_dir, "log")].concat()
}

/// The directories of the controllers in a cluster's data directory.
pub fn metadata_logs_in(directory: &Path) -> Vec<PathBuf> {
    let mut nodes = sorted_entries(directory);
    nodes.retain(|node| node.join(LOG_DIR).is_dir());
    nodes
}

fn sorted_entries(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn files_in(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = sorted_entries(directory);
    files.retain(|file| file.extension().is_some_and(|own| own == extension) && file.is_file());
    files
}

/// The path without links and relative parts, if the file is in the directory of a metadata log.
pub(super) fn resolve(file: &Path) -> Option<PathBuf> {
    file.canonicalize().ok().filter(|resolved| is_in_metadata_log(resolved))
}

/// Whether a segment belongs to a metadata log. One that was copied elsewhere is recognized by its first entries.
pub(crate) fn is_metadata_segment(file: &Path) -> Result<bool, DumpError> {
    let resolved = resolve(file);
    let mut reader = SegmentReader::open(&OsDisk, resolved.as_deref().unwrap_or(file))?;
    if resolved.is_some() || is_in_metadata_log(file) {
        return Ok(true);
    }

    // A topic's record can look like an empty entry by chance, but hardly like a list of records.
    let mut is_likely = false;
    while let Some(batch) = reader.next_batch()? {
        let has_term = has_term_as_key(&batch);
        match decode_entry(&batch.bytes).map(|entry| entry.payload) {
            Ok(Payload::Command(records)) if is_list_of_records(&records) => return Ok(true),
            Ok(Payload::Voters(_)) | Err(EntryError::Batch(_)) => is_likely |= has_term,
            Ok(Payload::NoOp) => {}
            _ if has_term => {}
            _ => return Ok(false),
        }
    }
    Ok(is_likely)
}

fn has_term_as_key(batch: &StoredBatch) -> bool {
    let Some(term) = batch.header.leader_epoch.filter(|epoch| epoch.0 > 0) else { return false };
    let record = Records::of(&batch.bytes).ok().and_then(|records| records.without_headers().next()?.ok());
    record.and_then(|record| record.key).is_some_and(|key| key[..] == term.0.to_be_bytes())
}

fn is_list_of_records(bytes: &[u8]) -> bool {
    decode_each(bytes).last().is_some_and(|last| !matches!(last, Err(CodecError::Truncated { .. })))
}

/// The offset below which the controller that owns a segment has seen every entry committed, or why it is unknown.
pub(super) fn committed_end(segment: &Path) -> Result<MetadataOffset, String> {
    let resolved = resolve(segment);
    let Some(directory) = resolved.as_deref().and_then(|file| file.parent()?.parent()) else {
        return Err("the segment is not in a controller's directory".to_owned());
    };
    let end = dump::committed_end(&OsDisk, directory).map_err(|error| error.to_string())?;
    end.ok_or_else(|| format!("no quorum-checkpoint in {} has a commit offset", directory.display()))
}

/// The name of each topic id. Only the record that creates a topic has its name.
#[derive(Debug, Default)]
pub(super) struct TopicNames(HashMap<TopicId, String>);

impl TopicNames {
    /// Collects the names from the snapshots and the earlier segments beside a segment. A file that cannot be read
    /// only leaves names unknown.
    pub(super) fn before(segment: &Path) -> TopicNames {
        let mut names = TopicNames::default();
        let Some(segment) = resolve(segment) else { return names };
        let Some(log_dir) = segment.parent() else { return names };

        for file in files_in(log_dir, "checkpoint") {
            if let Ok(snapshot) = SnapshotFile::read(&OsDisk, &file) {
                names.learn(&snapshot.records);
            }
        }
        for file in files_in(log_dir, "log").iter().filter(|file| **file < segment) {
            let Ok(mut reader) = SegmentReader::open(&OsDisk, file) else { continue };
            while let Ok(Some(batch)) = reader.next_batch() {
                if let Ok(Payload::Command(records)) = decode_entry(&batch.bytes).map(|entry| entry.payload) {
                    names.learn(&records);
                }
            }
        }
        names
    }

    /// Adds the topics that some encoded records create.
    pub(super) fn learn(&mut self, records: &[u8]) {
        for record in decode_each(records) {
            if let Ok(Record::Topic { id, name }) = record {
                self.0.insert(id, name);
            }
        }
    }

    pub(super) fn get(&self, id: TopicId) -> Option<&str> {
        self.0.get(&id).map(String::as_str)
    }
}
