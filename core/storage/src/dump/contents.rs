//! Decoded file contents, serialized to JSON with Kafka's field names.
//!
//! Values are shown as they are stored. As in Kafka's formats, -1 stands for an absent id, epoch, sequence
//! number, offset or timestamp, and for the size of a null key or value.

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, Marker, Record, Records, TimestampType};
use serde::Serialize;

use crate::producer::SnapshotEntry;

/// The only record batch format that a log holds.
const MAGIC: i8 = 2;

/// The decoded contents of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case", rename_all_fields = "camelCase")]
pub enum FileDump {
    /// `.log`.
    Log {
        /// The base offset in the file's name.
        starting_offset: i64,
        /// The batches, in the order of the file.
        batches: Vec<BatchDump>,
        /// The number of trailing bytes that do not form a batch.
        invalid_bytes: u64,
    },
    /// `.index`.
    Index(IndexDump<OffsetIndexEntry>),
    /// `.timeindex`.
    TimeIndex(IndexDump<TimeIndexEntry>),
    /// `.txnindex`.
    TransactionIndex(IndexDump<TransactionIndexEntry>),
    /// `.snapshot`.
    Snapshot {
        /// The producers, in the order of the file.
        producers: Vec<ProducerDump>,
    },
    /// `leader-epoch-checkpoint`.
    LeaderEpochs {
        /// The epochs, in increasing order.
        epochs: Vec<EpochDump>,
    },
    /// One of the checkpoints with an offset per partition.
    Offsets {
        /// The entries, sorted by topic and partition.
        entries: Vec<CheckpointEntry>,
    },
    /// `partition.metadata`.
    PartitionMetadata {
        /// The topic id, in Kafka's text form.
        topic_id: String,
    },
    /// `meta.properties`.
    MetaProperties {
        /// `cluster.id`.
        cluster_id: String,
        /// `node.id`.
        node_id: i32,
        /// `directory.id`.
        directory_id: String,
    },
    /// `.kafka_cleanshutdown`.
    CleanShutdown {
        /// Epoch of the broker's previous incarnation.
        broker_epoch: Option<i64>,
    },
}

/// The used entries of an index file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct IndexDump<Entry> {
    /// The entries in the order of the file, without the zeros that pad a preallocated index.
    pub entries: Vec<Entry>,
}

/// An entry of `.index`. Its offset is absolute, not relative to the segment's base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OffsetIndexEntry {
    pub offset: i64,
    pub position: u32,
}

/// An entry of `.timeindex`. Its offset is absolute, not relative to the segment's base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TimeIndexEntry {
    pub timestamp: i64,
    pub offset: i64,
}

/// An entry of `.txnindex`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TransactionIndexEntry {
    pub version: i16,
    pub producer_id: i64,
    pub first_offset: i64,
    pub last_offset: i64,
    pub last_stable_offset: i64,
}

impl TransactionIndexEntry {
    pub(super) fn of(bytes: &[u8]) -> TransactionIndexEntry {
        let (version, entry) = crate::aborted::AbortedTransaction::decode(bytes);
        TransactionIndexEntry {
            version,
            producer_id: entry.producer.0,
            first_offset: entry.first_offset.0,
            last_offset: entry.last_offset.0,
            last_stable_offset: entry.last_stable_offset.0,
        }
    }
}

/// A producer of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ProducerDump {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub current_txn_first_offset: Option<i64>,
    pub last_timestamp: i64,
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub last_offset: i64,
    pub offset_delta: i32,
    pub timestamp: i64,
}

impl ProducerDump {
    pub(super) fn of(entry: &SnapshotEntry) -> ProducerDump {
        let batch = entry.last_batch.as_ref();
        ProducerDump {
            producer_id: entry.producer.0,
            producer_epoch: entry.epoch.0,
            coordinator_epoch: entry.coordinator_epoch.unwrap_or(-1),
            current_txn_first_offset: entry.transaction_start.map(|offset| offset.0),
            last_timestamp: entry.last_timestamp,
            first_sequence: batch.map_or(-1, |batch| batch.first_sequence().0),
            last_sequence: batch.map_or(-1, |batch| batch.last_sequence.0),
            last_offset: batch.map_or(-1, |batch| batch.last_offset.0),
            offset_delta: batch.map_or(0, |batch| batch.offset_delta),
            timestamp: batch.map_or(-1, |batch| batch.timestamp),
        }
    }
}

/// An entry of `leader-epoch-checkpoint`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EpochDump {
    pub epoch: i32,
    pub start_offset: i64,
}

/// An entry of a checkpoint of offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckpointEntry {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// A batch of `.log`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BatchDump {
    pub base_offset: i64,
    pub last_offset: i64,
    pub count: i32,
    pub base_sequence: i32,
    pub last_sequence: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub partition_leader_epoch: i32,
    pub is_transactional: bool,
    pub is_control: bool,
    pub delete_horizon_ms: Option<i64>,
    pub position: u64,
    /// `CreateTime` or `LogAppendTime`.
    pub timestamp_type: &'static str,
    /// The largest timestamp of the batch's records.
    pub timestamp: i64,
    pub size: usize,
    pub magic: i8,
    pub compresscodec: String,
    pub crc: u32,
    pub isvalid: bool,
    /// The records, if the caller requested them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<RecordDump>>,
    /// Why not all records could be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records_error: Option<String>,
}

/// A record of a batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordDump {
    pub offset: i64,
    pub timestamp: i64,
    /// The key's size in bytes, or -1 for a null key.
    pub key_size: i64,
    /// The value's size in bytes, or -1 for a null value.
    pub value_size: i64,
    pub sequence: i32,
    pub header_keys: Vec<String>,
    /// The key as text. Here and in `payload`, invalid UTF-8 is replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control: Option<ControlDump>,
}

/// A transaction marker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ControlDump {
    /// `COMMIT` or `ABORT`.
    pub end_txn_marker: &'static str,
    pub coordinator_epoch: i32,
}

/// The sequence number of the record `delta` offsets into a batch, or -1 if the batch has none.
fn sequence_at(header: &BatchHeader, delta: i32) -> i32 {
    if header.base_sequence.0 < 0 { -1 } else { header.base_sequence.plus(delta).0 }
}

/// Describes the batch that begins at `position` in its file.
pub(super) fn dump_batch(
    position: u64,
    header: &BatchHeader,
    batch: &Bytes,
    with_records: bool,
) -> BatchDump {
    let codec = match header.compression() {
        Ok(codec) => codec.to_string(),
        Err(number) => format!("unknown({number})"),
    };
    let isvalid = header.verify(batch).is_ok();
    let (records, records_error) = if with_records { records_of(header, batch) } else { (None, None) };

    BatchDump {
        base_offset: header.base_offset.0,
        last_offset: header.last_offset().0,
        count: header.count,
        base_sequence: header.base_sequence.0,
        last_sequence: sequence_at(header, header.last_offset_delta),
        producer_id: header.producer_id.map_or(-1, |id| id.0),
        producer_epoch: header.producer_epoch.0,
        partition_leader_epoch: header.leader_epoch.map_or(-1, |epoch| epoch.0),
        is_transactional: header.is_transactional(),
        is_control: header.is_control(),
        delete_horizon_ms: header.delete_horizon().map(|horizon| horizon.0),
        position,
        timestamp_type: match header.timestamp_type() {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        },
        timestamp: header.max_timestamp,
        size: header.size,
        magic: MAGIC,
        compresscodec: codec,
        crc: header.crc,
        isvalid,
        records,
        records_error,
    }
}

/// Decodes a batch's records up to the first bad one. Returns them, and the error if there was one.
fn records_of(header: &BatchHeader, batch: &Bytes) -> (Option<Vec<RecordDump>>, Option<String>) {
    let mut dump = Vec::new();
    let records = match Records::of(batch) {
        Ok(records) => records,
        Err(error) => return (Some(dump), Some(error.to_string())),
    };
    for record in records {
        match record {
            Ok(record) => dump.push(dump_record(header, &record)),
            Err(error) => return (Some(dump), Some(error.to_string())),
        }
    }
    (Some(dump), None)
}

fn dump_record(header: &BatchHeader, record: &Record) -> RecordDump {
    let text =
        |bytes: &Option<Bytes>| bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
    let control = Marker::from_record(header, record).map(|marker| ControlDump {
        end_txn_marker: if marker.commit { "COMMIT" } else { "ABORT" },
        coordinator_epoch: marker.coordinator_epoch,
    });
    let delta = record.offset.0.wrapping_sub(header.base_offset.0) as i32;

    RecordDump {
        offset: record.offset.0,
        timestamp: record.timestamp,
        key_size: size(&record.key),
        value_size: size(&record.value),
        sequence: sequence_at(header, delta),
        header_keys: record
            .headers
            .iter()
            .map(|header| String::from_utf8_lossy(&header.key).into_owned())
            .collect(),
        key: if header.is_control() { None } else { text(&record.key) },
        payload: if header.is_control() { None } else { text(&record.value) },
        control,
    }
}
