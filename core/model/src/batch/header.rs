//! Reads and writes the 61-byte record batch header. All fields are big-endian:
//!
//! ```text
//!  0..8   base offset      21..23  attributes           43..51  producer id
//!  8..12  length           23..27  last offset delta    51..53  producer epoch
//! 12..16  leader epoch     27..35  base timestamp       53..57  base sequence
//! 16      magic (2)        35..43  max timestamp        57..61  record count
//! 17..21  CRC-32C
//! ```

use crate::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMs};

use super::CompressionType;

/// The size of the header of a version 2 batch.
pub const HEADER_BYTES: usize = 61;
/// The size of the base offset and length fields, which the length excludes.
pub const PREFIX_BYTES: usize = 12;
/// The timestamp of a record or batch that has none.
pub(super) const NO_TIMESTAMP: i64 = -1;
/// The producer epoch of a batch without a producer id.
pub(super) const NO_PRODUCER_EPOCH: ProducerEpoch = ProducerEpoch(-1);
/// The base sequence of a batch without a producer id, and of a transaction marker.
pub(super) const NO_SEQUENCE: Sequence = Sequence(-1);
/// The only supported format version.
const MAGIC: i8 = 2;

/// The position from which the CRC-32C (Castagnoli) covers a batch.
const CRC_FROM: usize = 21;

// The flags in the attributes.
const TIMESTAMP_TYPE_BIT: i16 = 0x08;
pub(super) const TRANSACTIONAL_BIT: i16 = 0x10;
pub(super) const CONTROL_BIT: i16 = 0x20;
pub(super) const DELETE_HORIZON_BIT: i16 = 0x40;

/// The source of the record timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer.
    CreateTime,
    /// The broker, at the append.
    LogAppendTime,
}

/// Why bytes are not a valid version 2 batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The data is shorter than a header or than the declared length.
    #[error("a record batch is cut short: {have} bytes of {want}")]
    CutShort {
        /// The bytes available.
        have: usize,
        /// The bytes required.
        want: usize,
    },
    /// The length field is invalid.
    #[error("a record batch has an invalid length of {0} bytes")]
    BadLength(i32),
    /// An unsupported format version.
    #[error("a record batch has magic {0}; only 2 is supported")]
    BadMagic(i8),
    /// The checksum does not match.
    #[error(
        "a record batch at offset {base_offset} is damaged: CRC-32C {stored:08x} is stored, {computed:08x} \
         computed"
    )]
    BadCrc {
        base_offset: i64,
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the data.
        computed: u32,
    },
}

/// The fields that precede the records of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The total size in bytes.
    pub size: usize,
    /// The epoch of the leader that appended it, or `None` in a batch from a client.
    pub leader_epoch: Option<LeaderEpoch>,
    /// CRC-32C as stored.
    pub crc: u32,
    /// All attribute bits.
    pub attributes: i16,
    /// The last record's offset relative to the base offset.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in milliseconds. It is normally the first record's
    /// timestamp, but holds the delete horizon if the batch has one.
    pub base_timestamp: i64,
    /// Largest timestamp, in milliseconds; -1 stands for none.
    pub max_timestamp: i64,
    /// The producer id, if the producer is idempotent.
    pub producer_id: Option<ProducerId>,
    /// The producer's epoch, or -1 if the batch has no producer id.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the first record, or -1 if the batch has none.
    pub base_sequence: Sequence,
    /// Number of records.
    pub count: i32,
}

/// Copies the `N` bytes that start at `position`.
fn array<const N: usize>(bytes: &[u8], position: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[position..position + N]);
    out
}

/// Computes the CRC-32C that belongs in bytes 17..21 of a batch.
pub fn crc_of(batch: &[u8]) -> u32 {
    crate::checksum::crc32c(&batch[CRC_FROM..])
}

impl BatchHeader {
    /// Reads the batch size from the length field. Returns `None` for fewer than twelve bytes.
    ///
    /// # Errors
    /// The length field is invalid.
    pub fn size_of(bytes: &[u8]) -> Result<Option<usize>, BatchError> {
        if bytes.len() < PREFIX_BYTES {
            return Ok(None);
        }
        let length = i32::from_be_bytes(array(bytes, 8));
        match usize::try_from(length) {
            Ok(length) if length >= HEADER_BYTES - PREFIX_BYTES => Ok(Some(length + PREFIX_BYTES)),
            _ => Err(BatchError::BadLength(length)),
        }
    }

    /// Reads the header of the batch that begins at the first byte. More bytes may follow it.
    ///
    /// # Errors
    /// The bytes do not start with a complete version 2 batch. The checksum is not verified.
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let header = BatchHeader::parse_prefix(bytes)?;
        if bytes.len() < header.size {
            return Err(BatchError::CutShort { have: bytes.len(), want: header.size });
        }
        Ok(header)
    }

    /// Parses the header without requiring the records.
    ///
    /// # Errors
    /// The bytes do not begin with the header of a version 2 batch.
    pub fn parse_prefix(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        let size = BatchHeader::size_of(bytes)?;
        if bytes.len() < HEADER_BYTES {
            return Err(BatchError::CutShort { have: bytes.len(), want: size.unwrap_or(HEADER_BYTES) });
        }
        let size = size.unwrap_or(HEADER_BYTES);
        let magic = i8::from_be_bytes([bytes[16]]);
        if magic != MAGIC {
            return Err(BatchError::BadMagic(magic));
        }

        let leader_epoch = i32::from_be_bytes(array(bytes, 12));
        let producer_id = i64::from_be_bytes(array(bytes, 43));
        Ok(BatchHeader {
            base_offset: Offset(i64::from_be_bytes(array(bytes, 0))),
            size,
            leader_epoch: (leader_epoch >= 0).then_some(LeaderEpoch(leader_epoch)),
            crc: u32::from_be_bytes(array(bytes, 17)),
            attributes: i16::from_be_bytes(array(bytes, 21)),
            last_offset_delta: i32::from_be_bytes(array(bytes, 23)),
            base_timestamp: i64::from_be_bytes(array(bytes, 27)),
            max_timestamp: i64::from_be_bytes(array(bytes, 35)),
            producer_id: (producer_id >= 0).then_some(ProducerId(producer_id)),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(array(bytes, 51))),
            base_sequence: Sequence(i32::from_be_bytes(array(bytes, 53))),
            count: i32::from_be_bytes(array(bytes, 57)),
        })
    }

    /// Compares the stored checksum with the bytes of this batch.
    ///
    /// # Errors
    /// [`BatchError::BadCrc`].
    pub fn verify(&self, batch: &[u8]) -> Result<(), BatchError> {
        let computed = crc_of(&batch[..self.size]);
        if computed == self.crc {
            return Ok(());
        }
        Err(BatchError::BadCrc { base_offset: self.base_offset.0, stored: self.crc, computed })
    }

    /// The offset of the last record (inclusive). Saturates if the header is corrupt.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.last_offset_delta)))
    }

    /// Offset after the last record.
    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.saturating_add(1))
    }

    /// Sequence of the last record of an idempotent producer.
    pub fn last_sequence(&self) -> Sequence {
        self.base_sequence.plus(self.last_offset_delta)
    }

    /// Returns the compression codec.
    ///
    /// # Errors
    /// Returns the codec id if it is unknown (5 to 7).
    pub fn compression(&self) -> Result<CompressionType, u8> {
        CompressionType::from_attributes(self.attributes)
    }

    /// The source of the record timestamps.
    pub const fn timestamp_type(&self) -> TimestampType {
        if self.attributes & TIMESTAMP_TYPE_BIT == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// The time from which compaction may remove the batch's tombstones (KIP-534).
    pub fn delete_horizon(&self) -> Option<WallMs> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(WallMs(self.base_timestamp))
    }

    /// Whether the batch is part of a transaction.
    pub const fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch contains control records (transaction markers).
    pub const fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }
}

/// Overwrites the base offset and the leader epoch. The checksum covers neither, so it stays valid.
pub(super) fn set_offset_and_epoch(batch: &mut [u8], base: Offset, epoch: LeaderEpoch) {
    batch[0..8].copy_from_slice(&base.0.to_be_bytes());
    batch[12..16].copy_from_slice(&epoch.0.to_be_bytes());
}

/// Overwrites the timestamp type and the maximum timestamp, and updates the checksum.
pub(super) fn set_max_timestamp(batch: &mut [u8], kind: TimestampType, millis: i64) {
    let mut attributes = i16::from_be_bytes(array(batch, 21));
    attributes = match kind {
        TimestampType::CreateTime => attributes & !TIMESTAMP_TYPE_BIT,
        TimestampType::LogAppendTime => attributes | TIMESTAMP_TYPE_BIT,
    };
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&millis.to_be_bytes());
    set_crc(batch);
}

pub(super) fn set_crc(batch: &mut [u8]) {
    let crc = crc_of(batch);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Writes the header and checksum into the first [`HEADER_BYTES`] bytes. The records must be in place.
pub(super) fn write_header(header: &BatchHeader, batch: &mut [u8]) {
    let length = (batch.len() - PREFIX_BYTES) as i32;
    batch[0..8].copy_from_slice(&header.base_offset.0.to_be_bytes());
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[12..16].copy_from_slice(&header.leader_epoch.map_or(-1, |e| e.0).to_be_bytes());
    batch[16] = MAGIC as u8;
    batch[21..23].copy_from_slice(&header.attributes.to_be_bytes());
    batch[23..27].copy_from_slice(&header.last_offset_delta.to_be_bytes());
    batch[27..35].copy_from_slice(&header.base_timestamp.to_be_bytes());
    batch[35..43].copy_from_slice(&header.max_timestamp.to_be_bytes());
    batch[43..51].copy_from_slice(&header.producer_id.map_or(-1, |id| id.0).to_be_bytes());
    batch[51..53].copy_from_slice(&header.producer_epoch.0.to_be_bytes());
    batch[53..57].copy_from_slice(&header.base_sequence.0.to_be_bytes());
    batch[57..61].copy_from_slice(&header.count.to_be_bytes());
    set_crc(batch);
}
