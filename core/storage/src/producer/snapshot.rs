//! Encodes and decodes Kafka's producer snapshot, `<offset>.snapshot`. All numbers are big endian.
//!
//! The header is a version (i16), a CRC-32C (u32) of everything after it, and the number of producers (i32).
//! Each producer then takes 46 bytes:
//!
//! | Field | Type | If absent |
//! |---|---|---|
//! | Producer id | i64 | |
//! | Producer epoch | i16 | |
//! | Last sequence | i32 | -1 |
//! | Last offset | i64 | -1 |
//! | Offset delta | i32 | 0 |
//! | Last timestamp | i64 | |
//! | Coordinator epoch | i32 | -1 |
//! | First offset of the open transaction | i64 | -1 |

use bytes::Buf;
use minikafka_model::checksum::crc32c;
use minikafka_model::{Offset, ProducerEpoch, ProducerId, Sequence};

use super::ProducerBatch;

/// The version written, and the only one read.
pub const SNAPSHOT_VERSION: i16 = 1;
const HEAD_BYTES: usize = 10;
/// The position of the CRC.
const CRC_POSITION: usize = 2;
/// The first byte that the CRC covers.
const CRC_FROM: usize = 6;
const ENTRY_BYTES: usize = 46;

/// One producer in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotEntry {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    /// The producer's newest batch, or `None` if only its markers are known.
    pub last_batch: Option<ProducerBatch>,
    /// Timestamp of its newest batch or marker.
    pub last_timestamp: i64,
    /// Epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: Option<i32>,
    /// First offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

/// A snapshot that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The snapshot has an unsupported version.
    #[error("unsupported producer snapshot version {0}, expected {SNAPSHOT_VERSION}")]
    Version(i16),
    /// The size does not match the number of producers in the header.
    #[error("a producer snapshot of {size} bytes cannot hold {count} producers")]
    Size {
        /// The size of the snapshot in bytes.
        size: usize,
        /// The number of producers in the header.
        count: i32,
    },
    /// The snapshot is shorter than its header.
    #[error("a producer snapshot of {0} bytes is truncated")]
    CutShort(usize),
    /// The checksum does not match the content.
    #[error("a producer snapshot is damaged: CRC-32C {stored:08x} is stored, {computed:08x} computed")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the content.
        computed: u32,
    },
}

/// Decodes the content of a snapshot file.
///
/// # Errors
/// The bytes are truncated, damaged or of another version.
pub fn snapshot_from_bytes(bytes: &[u8]) -> Result<Vec<SnapshotEntry>, SnapshotError> {
    if bytes.len() < HEAD_BYTES {
        return Err(SnapshotError::CutShort(bytes.len()));
    }

    let (mut header, entries) = bytes.split_at(HEAD_BYTES);
    let version = header.get_i16();
    if version != SNAPSHOT_VERSION {
        return Err(SnapshotError::Version(version));
    }
    let stored = header.get_u32();
    let computed = crc32c(&bytes[CRC_FROM..]);
    if stored != computed {
        return Err(SnapshotError::Crc { stored, computed });
    }
    let count = header.get_i32();
    if i64::from(count) * ENTRY_BYTES as i64 != entries.len() as i64 {
        return Err(SnapshotError::Size { size: bytes.len(), count });
    }
    Ok(entries.as_chunks().0.iter().map(entry_from_bytes).collect())
}

/// Decodes one producer.
fn entry_from_bytes(bytes: &[u8; ENTRY_BYTES]) -> SnapshotEntry {
    let mut bytes = bytes.as_slice();
    let producer = ProducerId(bytes.get_i64());
    let epoch = ProducerEpoch(bytes.get_i16());
    let last_sequence = Sequence(bytes.get_i32());
    let last_offset = Offset(bytes.get_i64());
    let offset_delta = bytes.get_i32();
    let last_timestamp = bytes.get_i64();
    let coordinator_epoch = bytes.get_i32();
    let transaction_start = bytes.get_i64();

    let last_batch = ProducerBatch { last_sequence, last_offset, offset_delta, timestamp: last_timestamp };
    SnapshotEntry {
        producer,
        epoch,
        last_batch: (last_offset.0 >= 0).then_some(last_batch),
        last_timestamp,
        coordinator_epoch: (coordinator_epoch >= 0).then_some(coordinator_epoch),
        transaction_start: (transaction_start >= 0).then_some(Offset(transaction_start)),
    }
}

/// Encodes producers as the content of a snapshot file.
pub fn snapshot_to_bytes(entries: &[SnapshotEntry]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + entries.len() * ENTRY_BYTES);
    bytes.extend(SNAPSHOT_VERSION.to_be_bytes());
    // The CRC is filled in last.
    bytes.extend([0; 4]);
    bytes.extend((entries.len() as i32).to_be_bytes());
    for entry in entries {
        let batch = entry.last_batch.as_ref();
        bytes.extend(entry.producer.0.to_be_bytes());
        bytes.extend(entry.epoch.0.to_be_bytes());
        bytes.extend(batch.map_or(-1, |batch| batch.last_sequence.0).to_be_bytes());
        bytes.extend(batch.map_or(-1, |batch| batch.last_offset.0).to_be_bytes());
        bytes.extend(batch.map_or(0, |batch| batch.offset_delta).to_be_bytes());
        bytes.extend(entry.last_timestamp.to_be_bytes());
        bytes.extend(entry.coordinator_epoch.unwrap_or(-1).to_be_bytes());
        bytes.extend(entry.transaction_start.map_or(-1, |offset| offset.0).to_be_bytes());
    }
    let crc = crc32c(&bytes[CRC_FROM..]);
    bytes[CRC_POSITION..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
    bytes
}
