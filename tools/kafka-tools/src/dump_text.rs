//! Formats the contents of log files as `kafka-dump-log.sh` does.

use std::fmt::Write;

use minikafka_storage::dump::{BatchDump, FileDump, RecordDump};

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
    let mut lines: Vec<String> = Vec::new();
    match dump {
        FileDump::Log { batches, .. } => {
            return batches.iter().map(|batch| batch_text(batch, RecordText::All)).collect();
        }
        FileDump::Index(index) => {
            lines.extend(
                index.entries.iter().map(|e| format!("offset: {} position: {}", e.offset, e.position)),
            );
        }
        FileDump::TimeIndex(index) => {
            lines.extend(
                index.entries.iter().map(|e| format!("timestamp: {} offset: {}", e.timestamp, e.offset)),
            );
        }
        FileDump::TransactionIndex(index) => lines.extend(index.entries.iter().map(|e| {
            format!(
                "version: {} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
                e.version, e.producer_id, e.first_offset, e.last_offset, e.last_stable_offset
            )
        })),
        FileDump::Snapshot { producers } => lines.extend(producers.iter().map(|p| {
            format!(
                "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
                 lastTimestamp: {} firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} \
                 timestamp: {}",
                p.producer_id,
                p.producer_epoch,
                p.coordinator_epoch,
                optional(p.current_txn_first_offset),
                p.last_timestamp,
                p.first_sequence,
                p.last_sequence,
                p.last_offset,
                p.offset_delta,
                p.timestamp
            )
        })),
        FileDump::LeaderEpochs { epochs } => {
            lines
                .extend(epochs.iter().map(|e| format!("epoch: {} startOffset: {}", e.epoch, e.start_offset)));
        }
        FileDump::Offsets { entries } => {
            let line = |topic: &str, partition: i32, offset: i64| {
                format!("topic: {topic} partition: {partition} offset: {offset}")
            };
            lines.extend(entries.iter().map(|e| line(&e.topic, e.partition, e.offset)));
        }
        FileDump::PartitionMetadata { topic_id } => lines.push(format!("topicId: {topic_id}")),
        FileDump::MetaProperties { cluster_id, node_id, directory_id } => {
            lines.push(format!("clusterId: {cluster_id} nodeId: {node_id} directoryId: {directory_id}"));
        }
        FileDump::CleanShutdown { broker_epoch } => {
            lines.push(format!("brokerEpoch: {}", optional(*broker_epoch)));
        }
    }
    lines.into_iter().map(|line| line + "\n").collect()
}
