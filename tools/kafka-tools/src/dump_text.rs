//! Formats the contents of log files as `kafka-dump-log.sh` does.

use std::fmt::Write;

use minikafka_storage::dump::{BatchDump, FileDump, ProducerDump, RecordDump, TransactionIndexEntry};

/// Formats a number as Java's `OptionalLong` does.
fn optional(number: Option<i64>) -> String {
    number.map_or_else(|| "OptionalLong.empty".to_owned(), |number| format!("OptionalLong[{number}]"))
}

/// The parts of a record to print.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordText {
    /// Metadata, key and value.
    All,
    /// Metadata only, such as the offset and sizes.
    Metadata,
    /// Key and value only.
    Data,
}

/// Formats a batch without its records.
pub(crate) fn batch_line(batch: &BatchDump) -> String {
    let BatchDump { base_offset, last_offset, count, base_sequence, last_sequence, .. } = batch;
    let BatchDump { producer_id, producer_epoch, partition_leader_epoch, is_transactional, .. } = batch;
    let BatchDump { is_control, position, timestamp_type, timestamp, size, magic, .. } = batch;
    let BatchDump { compresscodec, crc, isvalid, .. } = batch;
    let horizon = optional(batch.delete_horizon_ms);
    format!(
        "baseOffset: {base_offset} lastOffset: {last_offset} count: {count} baseSequence: {base_sequence} \
         lastSequence: {last_sequence} producerId: {producer_id} producerEpoch: {producer_epoch} \
         partitionLeaderEpoch: {partition_leader_epoch} isTransactional: {is_transactional} isControl: \
         {is_control} deleteHorizonMs: {horizon} position: {position} {timestamp_type}: {timestamp} size: \
         {size} magic: {magic} compresscodec: {compresscodec} crc: {crc} isvalid: {isvalid}\n"
    )
}

/// Formats a batch and its records.
pub fn batch_text(batch: &BatchDump, show: RecordText) -> String {
    let mut text = batch_line(batch);
    for record in batch.records.iter().flatten() {
        text.push_str(&record_text(record, batch.timestamp_type, show));
    }
    if let Some(error) = &batch.records_error {
        writeln!(text, "| {error}").expect("writing to a String cannot fail");
    }
    text
}

/// Formats a batch and its records as JSON. It is here because the caller's crate is built without optimisation.
pub fn batch_json(batch: &BatchDump) -> String {
    serde_json::to_string(batch).expect("all keys are strings")
}

/// Formats what precedes a record's key and value.
pub(crate) fn record_metadata(record: &RecordDump, timestamp_type: &str) -> String {
    let RecordDump { offset, timestamp, key_size, value_size, sequence, header_keys, .. } = record;
    format!(
        " offset: {offset} {timestamp_type}: {timestamp} keySize: {key_size} valueSize: {value_size} \
         sequence: {sequence} headerKeys: [{}]",
        header_keys.join(",")
    )
}

fn record_text(record: &RecordDump, timestamp_type: &str, show: RecordText) -> String {
    let mut text = "|".to_owned();
    if show != RecordText::Data {
        text.push_str(&record_metadata(record, timestamp_type));
    }
    if let Some(control) = &record.control {
        let (marker, epoch) = (control.end_txn_marker, control.coordinator_epoch);
        write!(text, " endTxnMarker: {marker} coordinatorEpoch: {epoch}")
            .expect("writing to a String cannot fail");
    } else if show != RecordText::Metadata {
        for (name, value) in [("key", &record.key), ("payload", &record.payload)] {
            if let Some(value) = value {
                write!(text, " {name}: {value}").expect("writing to a String cannot fail");
            }
        }
    }
    text.push('\n');
    text
}

/// Formats the contents of a file.
pub fn dump_text(dump: &FileDump) -> String {
    match dump {
        FileDump::Log { batches, .. } => {
            batches.iter().map(|batch| batch_text(batch, RecordText::All)).collect()
        }
        FileDump::Index(index) => {
            lines(&index.entries, |entry| format!("offset: {} position: {}", entry.offset, entry.position))
        }
        FileDump::TimeIndex(index) => {
            lines(&index.entries, |entry| format!("timestamp: {} offset: {}", entry.timestamp, entry.offset))
        }
        FileDump::TransactionIndex(index) => lines(&index.entries, aborted_transaction),
        FileDump::Snapshot { producers } => lines(producers, producer_state),
        FileDump::LeaderEpochs { epochs } => {
            lines(epochs, |entry| format!("epoch: {} startOffset: {}", entry.epoch, entry.start_offset))
        }
        FileDump::Offsets { entries } => lines(entries, |entry| {
            format!("topic: {} partition: {} offset: {}", entry.topic, entry.partition, entry.offset)
        }),
        FileDump::PartitionMetadata { topic_id } => format!("topicId: {topic_id}\n"),
        FileDump::MetaProperties { cluster_id, node_id, directory_id } => {
            format!("clusterId: {cluster_id} nodeId: {node_id} directoryId: {directory_id}\n")
        }
        FileDump::CleanShutdown { broker_epoch } => format!("brokerEpoch: {}\n", optional(*broker_epoch)),
    }
}

/// Formats each entry on a line of its own.
fn lines<T>(entries: &[T], line: impl Fn(&T) -> String) -> String {
    entries.iter().map(|entry| line(entry) + "\n").collect()
}

fn aborted_transaction(entry: &TransactionIndexEntry) -> String {
    format!(
        "version: {} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
        entry.version, entry.producer_id, entry.first_offset, entry.last_offset, entry.last_stable_offset
    )
}

fn producer_state(producer: &ProducerDump) -> String {
    format!(
        "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
         lastTimestamp: {} firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} \
         timestamp: {}",
        producer.producer_id,
        producer.producer_epoch,
        producer.coordinator_epoch,
        optional(producer.current_txn_first_offset),
        producer.last_timestamp,
        producer.first_sequence,
        producer.last_sequence,
        producer.last_offset,
        producer.offset_delta,
        producer.timestamp
    )
}
