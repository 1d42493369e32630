//! Finds the files of a metadata log, and collects the topic names that a segment needs from the other files.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use minikafka_metadata::{Record, decode_each};
use minikafka_model::TopicId;
use minikafka_node::OsDisk;
use minikafka_quorum::dump::{LOG_DIR, SnapshotFile, decode_entry};
use minikafka_raft::Payload;
use minikafka_storage::dump::{SegmentReader, is_in_metadata_log};

/// The advice for a user who looks for the metadata log on a broker, where Kafka keeps a copy.
pub const WHERE_THE_LOG_IS: &str = "Only controllers store the metadata log. Under `up`, print it with `minikafka log \
    dump minikafka-data/controller-101`, or `minikafka-data/node-1` with --combined";

/// Lists the snapshots and then the segments of a metadata log. `directory` is a controller's directory, or
/// the log directory inside it.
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

/// Lists the files with this extension, sorted by name. An unreadable directory counts as empty.
pub(super) fn files_in(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = sorted_entries(directory);
    files.retain(|file| file.extension().is_some_and(|own| own == extension) && file.is_file());
    files
}

/// Returns the canonical path of `file`, or `None` if it is missing or not in a metadata log's directory.
pub(super) fn resolve(file: &Path) -> Option<PathBuf> {
    file.canonicalize().ok().filter(|resolved| is_in_metadata_log(resolved))
}

/// The topic names by id. Only the record that creates a topic has its name. Later records use the id.
#[derive(Debug, Default)]
pub(super) struct TopicNames(HashMap<TopicId, String>);

impl TopicNames {
    /// Collects the names from the snapshots and the earlier segments in the directory of `segment`. Files
    /// that cannot be read are skipped.
    pub(super) fn before(segment: &Path) -> TopicNames {
        let mut names = TopicNames::default();
        let Some(segment) = resolve(segment) else { return names };
        let Some(log_dir) = segment.parent() else { return names };

        for file in files_in(log_dir, "checkpoint") {
            if let Ok(snapshot) = SnapshotFile::read(&OsDisk::BY_PATH, &file) {
                names.learn(&snapshot.records);
            }
        }
        for file in files_in(log_dir, "log").iter().filter(|file| **file < segment) {
            let Ok(mut reader) = SegmentReader::open(&OsDisk::BY_PATH, file) else { continue };
            while let Ok(Some(batch)) = reader.next_batch() {
                if let Ok(Payload::Command(records)) = decode_entry(&batch.bytes).map(|entry| entry.payload) {
                    names.learn(&records);
                }
            }
        }
        names
    }

    /// Decodes `records`, and adds the name of each topic that they create.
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
