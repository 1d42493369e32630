//! Prints a snapshot of the metadata. A snapshot has no batches, and its records have no offsets or times.

use std::io::{self, Write};
use std::path::Path;

use minikafka_metadata::decode_each;
use minikafka_node::OsDisk;
use minikafka_quorum::MetadataLogError;
use minikafka_quorum::dump::SnapshotFile;
use minikafka_storage::dump::DumpError;
use minikafka_storage::is_kafka_metadata;
use serde::{Serialize, Serializer};

use super::RecordLine;
use super::directory::{TopicNames, resolve};
use super::json::Item;

/// A verified snapshot. Everything in it is committed.
#[derive(Debug)]
pub struct SnapshotDump {
    file: SnapshotFile,
    names: TopicNames,
}

impl SnapshotDump {
    /// Reads a `.checkpoint` file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is damaged, or has another format, such as Kafka's.
    pub fn read(path: &Path) -> Result<SnapshotDump, DumpError> {
        if !path.exists() {
            return Err(DumpError::Missing { path: path.to_owned() });
        }
        if let Some(log_dir) = resolve(path).as_deref().and_then(Path::parent)
            && is_kafka_metadata(&OsDisk::BY_PATH, log_dir)?
        {
            return Err(DumpError::KafkaMetadataLog { path: path.to_owned() });
        }

        let file = SnapshotFile::read(&OsDisk::BY_PATH, path).map_err(|error| {
            // Leave out the path, because `DumpError::Bad` already prints it.
            let why = match error {
                MetadataLogError::File { source, .. } => source.to_string(),
                MetadataLogError::Malformed { what, .. } => what,
                MetadataLogError::Log(error) => error.to_string(),
            };
            DumpError::Bad { path: path.to_owned(), why }
        })?;
        let mut names = TopicNames::default();
        names.learn(&file.records);
        Ok(SnapshotDump { file, names })
    }

    /// The line that precedes the records.
    pub fn title(&self) -> String {
        format!("Snapshot end offset: {}, epoch: {}", self.file.end, self.file.last_term)
    }

    fn items(&self) -> impl Iterator<Item = Item> {
        let records = decode_each(&self.file.records).map(|record| Item::of(record, &self.names));
        std::iter::once(Item::voters(&self.file.voters)).chain(records)
    }

    /// Writes a line for the voters and for each record.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn write_text(&self, out: &mut impl Write, line: RecordLine) -> io::Result<()> {
        let prefix = if line == RecordLine::WithCommit { "| committed: true" } else { "|" };
        (0..).zip(self.items()).try_for_each(|(index, item)| item.write_line(out, prefix, index, line))
    }
}

impl Serialize for SnapshotDump {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(tag = "kind", rename = "metadata-snapshot", rename_all = "camelCase")]
        struct Fields<'a> {
            end_offset: i64,
            epoch: i32,
            cluster_id: &'a str,
            committed: bool,
            #[serde(serialize_with = "items")]
            metadata: &'a SnapshotDump,
        }

        fn items<S: Serializer>(snapshot: &&SnapshotDump, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(snapshot.items())
        }

        let SnapshotFile { end, last_term, cluster, .. } = &self.file;
        Fields {
            end_offset: end.0,
            epoch: last_term.0,
            cluster_id: &cluster.0,
            committed: true,
            metadata: self,
        }
        .serialize(serializer)
    }
}
