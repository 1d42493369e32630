//! Prints a segment of the metadata log, one entry at a time.

use std::io::{self, Write};
use std::path::Path;

use minikafka_command::printable;
use minikafka_metadata::decode_each;
use minikafka_model::Term;
use minikafka_node::OsDisk;
use minikafka_quorum::dump::{EntryError, decode_entry};
use minikafka_raft::Payload;
use minikafka_storage::dump::{BatchDump, DumpError, SegmentReader};
use serde::{Serialize, Serializer};

use super::RecordLine;
use super::commit::{CommitBounds, is_intact};
use super::directory::TopicNames;
use super::json::Item;
use super::recognize::is_metadata_segment;
use crate::dump_text::{batch_line, record_metadata};

/// An open segment of a metadata log.
#[derive(Debug)]
pub struct MetadataSegment {
    reader: SegmentReader,
    names: TopicNames,
    /// How far the segment is committed, or why the files around it do not show that.
    committed: Result<CommitBounds, String>,
    /// The offset that the next entry should have. No checksum covers a batch's offset, so it is compared.
    next_offset: Option<i64>,
    /// The warning about the first returned entry that is not known to be committed.
    commit_warning: Option<String>,
}

impl MetadataSegment {
    /// Opens a segment. Returns `None` if it belongs to a topic.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or is part of a metadata log that Apache Kafka wrote.
    pub fn open(file: &Path) -> Result<Option<MetadataSegment>, DumpError> {
        if !is_metadata_segment(file)? {
            return Ok(None);
        }

        let committed = CommitBounds::of(file);
        Ok(Some(MetadataSegment {
            reader: SegmentReader::open(&OsDisk::BY_PATH, file)?,
            names: TopicNames::before(file),
            committed,
            next_offset: file.file_stem().and_then(|stem| stem.to_str()?.parse().ok()),
            commit_warning: None,
        }))
    }

    /// Returns the next entry, which may be damaged.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn next_entry(&mut self) -> Result<Option<EntryDump<'_>>, DumpError> {
        let Some(stored) = self.reader.next_batch()? else { return Ok(None) };
        let mut batch = BatchDump::of(stored.position, &stored.header, &stored.bytes, true);
        batch.hide_payloads();
        let payload = decode_entry(&stored.bytes).map(|entry| entry.payload);
        if let Ok(Payload::Command(records)) = &payload {
            self.names.learn(records);
        }

        let offset = batch.base_offset;
        let expected = self.next_offset.unwrap_or(offset);
        self.next_offset = expected.checked_add(1);
        let warning = self.commit_warning_for(expected, offset, is_intact(&payload));
        let is_committed = warning.is_none();
        self.commit_warning = self.commit_warning.take().or(warning);
        Ok(Some(EntryDump { batch, is_committed, payload, names: &self.names }))
    }

    /// The number of bytes after the last entry that was returned.
    pub fn remaining(&self) -> u64 {
        self.reader.remaining()
    }

    /// Returns a warning if any entry that was returned so far is not known to be committed.
    pub fn commit_warning(&self) -> Option<String> {
        self.commit_warning.clone()
    }

    /// Returns a warning if an entry is not known to be committed, or `None` if it is. `offset` is the offset
    /// in the entry's header, and `expected` is the one that its position in the segment implies.
    fn commit_warning_for(&self, expected: i64, offset: i64, is_intact: bool) -> Option<String> {
        Some(match &self.committed {
            Err(why) => format!("The files cannot tell which entries are committed: {why}"),
            Ok(committed) if expected >= committed.end => format!(
                "This controller has not seen the entries from offset {expected} on committed. They take effect only \
                 if a majority of the controllers stores them"
            ),
            Ok(_) if offset != expected => {
                format!("The entry at offset {expected} is missing or has a damaged offset")
            }
            Ok(_) if !is_intact => format!("The entry at offset {offset} is damaged"),
            Ok(committed) if offset >= committed.confirmed_end => format!(
                "Neither leader-epoch-checkpoint nor a snapshot confirms the terms from offset {offset} on. The \
                 segment may be a copy whose entries were replaced"
            ),
            Ok(_) => return None,
        })
    }
}

/// One entry, which is a batch of one record. That record's value holds all the metadata records
/// that the controller wrote for one operation, such as the creation of a topic.
#[derive(Debug)]
pub struct EntryDump<'a> {
    /// The batch, with its payload hidden.
    pub batch: BatchDump,
    /// Whether the entry is known to be committed. `false` means unknown: the quorum may have committed the
    /// entry without this controller learning of it.
    is_committed: bool,
    payload: Result<Payload, EntryError>,
    names: &'a TopicNames,
}

impl EntryDump<'_> {
    /// Returns an item for each metadata record, or a single item for a Raft entry or an error.
    fn items(&self) -> Box<dyn Iterator<Item = Item> + '_> {
        let only = match &self.payload {
            Ok(Payload::Command(records)) => {
                return Box::new(decode_each(records).map(|record| Item::of(record, self.names)));
            }
            Ok(Payload::NoOp) => Item::leader_change(Term(self.batch.partition_leader_epoch)),
            Ok(Payload::Voters(voters)) => Item::voters(voters),
            Err(EntryError::Payload(error)) => Item::Error { error: error.to_string() },
            Err(error) => Item::Error { error: format!("the entry is damaged: {error}") },
        };
        Box::new(std::iter::once(only))
    }

    /// Writes the line of the batch, and a line for each metadata record.
    ///
    /// # Errors
    /// Returns an error if writing to `out` fails.
    pub fn write_text(&self, out: &mut impl Write, line: RecordLine) -> io::Result<()> {
        out.write_all(batch_line(&self.batch).as_bytes())?;

        let mut prefix = "|".to_owned();
        let record = self.batch.records.iter().flatten().next();
        if line != RecordLine::PayloadOnly
            && let Some(record) = record
        {
            prefix += &printable(&record_metadata(record, self.batch.timestamp_type));
        }
        if line == RecordLine::WithCommit {
            prefix += if self.is_committed { " committed: true" } else { " committed: unknown" };
        }

        self.items().try_for_each(|item| item.write_line(out, &prefix, self.batch.base_offset, line))
    }
}

/// Serializes the usual fields of a batch, then `committed` (true or null) and the records as `metadata`.
impl Serialize for EntryDump<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields<'a> {
            #[serde(flatten)]
            batch: &'a BatchDump,
            committed: Option<bool>,
            #[serde(serialize_with = "items")]
            metadata: &'a EntryDump<'a>,
        }

        fn items<S: Serializer>(entry: &&EntryDump<'_>, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(entry.items())
        }

        Fields { batch: &self.batch, committed: self.is_committed.then_some(true), metadata: self }
            .serialize(serializer)
    }
}
