//! The reasons for rejecting a client's batch, with Kafka's error codes and messages.

use std::fmt;

use crate::{ErrorCode, Offset, Sequence};

use super::records::RecordError;
use super::{DecompressError, MAX_DECOMPRESSED_BYTES};

/// Why a client's batch was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchRefusal {
    /// The data is not exactly one complete batch.
    #[error("{bytes} bytes are not exactly one record batch (the first takes {first})")]
    NotOneBatch {
        /// Bytes sent.
        bytes: usize,
        /// The size of the first batch, or 0 if it is incomplete.
        first: usize,
    },
    /// A message format that Kafka has dropped.
    #[error("message format {magic} is no longer supported; use format 2")]
    OldFormat {
        /// 0 or 1.
        magic: i8,
    },
    /// An unknown message format.
    #[error("Invalid magic found in record: {magic}")]
    UnknownFormat {
        /// The magic byte.
        magic: i8,
    },
    /// The base offset is not 0.
    #[error("the batch was sent with base offset {sent}; clients send 0")]
    BaseOffset {
        /// The value that the client sent.
        sent: Offset,
    },
    /// Larger than `max.message.bytes`.
    #[error("the batch takes {size} bytes{}, more than max.message.bytes={limit}",
        if *recompressed { " after recompression" } else { "" })]
    TooLarge {
        /// Its size, header included.
        size: usize,
        limit: usize,
        /// Whether the limit was exceeded only after recompression.
        recompressed: bool,
    },
    /// The checksum does not match.
    #[error("the checksum of the batch does not match its contents")]
    BadChecksum,
    #[error("the batch is compressed by the unknown codec {number}")]
    UnknownCodec {
        /// The unknown codec id (5 to 7).
        number: u8,
    },
    /// The payload cannot be decompressed within the size limit.
    #[error(transparent)]
    Undecompressable(DecompressError),
    /// A record is malformed.
    #[error(transparent)]
    Unreadable(RecordError),
    /// A record of a compressed batch is larger than `max.decompressed.message.bytes`.
    #[error(transparent)]
    RecordTooLarge(RecordError),
    /// The header's count and offsets do not agree, or there is no record.
    #[error("the batch announces {announced} records and takes {offsets} offsets")]
    Count {
        /// The record count in the header.
        announced: i32,
        /// The number of offsets implied by the last offset delta.
        offsets: i64,
    },
    /// The number of records differs from the header's count.
    #[error(transparent)]
    CountOfRecords(RecordError),
    /// Only brokers may write control records.
    #[error("clients may not write control records")]
    ControlRecords,
    /// An idempotent producer sent a negative sequence.
    #[error("an idempotent producer sent the sequence {sequence}")]
    NegativeSequence {
        /// The value that the client sent.
        sequence: Sequence,
    },
    /// Offsets within the batch are not 0, 1, 2, ...
    #[error("record {index} of the batch has the offset {found} within it")]
    InnerOffset {
        /// The record's index in the batch.
        index: i32,
        /// The record's offset delta.
        found: i64,
    },
    /// Some records break the topic's rules.
    #[error("{0}")]
    Records(FaultyRecords),
    /// The topic's codec could not compress the records.
    #[error("the records could not be recompressed: {0}")]
    NotCompressed(String),
}

/// The records of a batch that break their topic's rules.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FaultyRecords {
    /// The first invalid records, with their indexes in the batch.
    pub first: Vec<(i32, RecordFault)>,
    /// The total number of invalid records.
    pub total: usize,
    /// Whether any fault concerns a timestamp, which makes the error INVALID_TIMESTAMP.
    bad_timestamp: bool,
}

/// The maximum number of record errors in a response, which bounds its size.
const MAX_REPORTED_RECORDS: usize = 1000;

impl FaultyRecords {
    /// Counts an invalid record, and keeps its fault unless the list is full.
    pub(super) fn note(&mut self, index: i32, fault: RecordFault) {
        // Every fault other than a missing key concerns the timestamp.
        self.bad_timestamp |= fault != RecordFault::NoKey;
        self.total += 1;
        if self.first.len() < MAX_REPORTED_RECORDS {
            self.first.push((index, fault));
        }
    }
}

/// Names the rule that the first invalid record breaks.
impl fmt::Display for FaultyRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            1 => f.write_str("1 record of the batch is refused")?,
            total => write!(f, "{total} records of the batch are refused")?,
        }

        match self.first.first() {
            None => Ok(()),
            Some((_, RecordFault::NoKey)) => {
                f.write_str(": a record has no key, which cleanup.policy=compact requires")
            }
            Some((_, RecordFault::Timestamp { timestamp, latest, .. })) if timestamp > latest => write!(
                f,
                ": the timestamp {timestamp} is later than message.timestamp.after.max.ms allows ({latest}); \
                 timestamps are in milliseconds"
            ),
            Some((_, RecordFault::Timestamp { timestamp, earliest, .. })) => write!(
                f,
                ": the timestamp {timestamp} is earlier than message.timestamp.before.max.ms allows ({earliest}); \
                 timestamps are in milliseconds"
            ),
            Some((_, RecordFault::StampedAsBroker { .. })) => {
                f.write_str(": only the broker may set the timestamp type LogAppendTime")
            }
        }
    }
}

/// What is wrong with one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordFault {
    /// No key, on a compacted topic.
    NoKey,
    /// The producer's timestamp is too old or too far ahead.
    Timestamp {
        /// The record's offset as the client wrote it.
        offset: i64,
        /// Its timestamp in milliseconds.
        timestamp: i64,
        /// The earliest allowed timestamp.
        earliest: i64,
        /// The latest allowed timestamp.
        latest: i64,
    },
    /// The client set the timestamp type to `LogAppendTime`.
    StampedAsBroker {
        /// The record's offset as the client wrote it.
        offset: i64,
        /// Its timestamp in milliseconds.
        timestamp: i64,
        /// The size of its key in bytes.
        key: usize,
        /// The size of its value in bytes.
        value: usize,
    },
}

impl RecordFault {
    /// Returns Kafka's message. `partition` is `topic-index`.
    pub fn message(&self, partition: &dyn fmt::Display) -> String {
        match self {
            RecordFault::NoKey => {
                format!("Compacted topic cannot accept message without key in topic partition {partition}")
            }
            RecordFault::Timestamp { offset, timestamp, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {offset} is out of range. \
                 The timestamp should be within [{earliest}, {latest}]"
            ),
            RecordFault::StampedAsBroker { offset, timestamp, key, value } => format!(
                "Invalid timestamp type in message DefaultRecord(offset={offset}, timestamp={timestamp}, \
                 key={key} bytes, \
                 value={value} bytes). Producer should not set timestamp type to LogAppendTime."
            ),
        }
    }
}

impl BatchRefusal {
    /// The error code that Kafka returns in this case.
    pub const fn code(&self) -> ErrorCode {
        match self {
            BatchRefusal::NotOneBatch { .. }
            | BatchRefusal::OldFormat { .. }
            | BatchRefusal::BaseOffset { .. }
            | BatchRefusal::Count { .. }
            | BatchRefusal::CountOfRecords(_)
            | BatchRefusal::RecordTooLarge(_)
            | BatchRefusal::ControlRecords
            | BatchRefusal::NegativeSequence { .. }
            | BatchRefusal::InnerOffset { .. }
            | BatchRefusal::Records(FaultyRecords { bad_timestamp: false, .. }) => ErrorCode::InvalidRecord,
            BatchRefusal::UnknownFormat { .. } | BatchRefusal::BadChecksum => ErrorCode::CorruptMessage,
            BatchRefusal::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchRefusal::Records(FaultyRecords { bad_timestamp: true, .. }) => ErrorCode::InvalidTimestamp,
            BatchRefusal::UnknownCodec { .. }
            | BatchRefusal::Undecompressable(_)
            | BatchRefusal::Unreadable(_)
            | BatchRefusal::NotCompressed(_) => ErrorCode::UnknownServerError,
        }
    }

    /// Whether decompression stopped at the budget that the caller passed to `Batch::check_within`. Such a
    /// batch may pass with a larger budget, unlike one that exceeds [`MAX_DECOMPRESSED_BYTES`].
    pub const fn is_over_budget(&self) -> bool {
        matches!(self, BatchRefusal::Undecompressable(DecompressError::TooLarge(..MAX_DECOMPRESSED_BYTES)))
    }

    /// Whether the response includes the log start offset. Kafka returns -1 for framing, size and checksum
    /// errors.
    pub const fn shows_log_start(&self) -> bool {
        match self {
            BatchRefusal::NotOneBatch { .. }
            | BatchRefusal::OldFormat { .. }
            | BatchRefusal::UnknownFormat { .. }
            | BatchRefusal::TooLarge { .. }
            | BatchRefusal::BadChecksum => false,
            BatchRefusal::BaseOffset { .. }
            | BatchRefusal::UnknownCodec { .. }
            | BatchRefusal::Undecompressable(_)
            | BatchRefusal::Unreadable(_)
            | BatchRefusal::Count { .. }
            | BatchRefusal::CountOfRecords(_)
            | BatchRefusal::RecordTooLarge(_)
            | BatchRefusal::ControlRecords
            | BatchRefusal::NegativeSequence { .. }
            | BatchRefusal::InnerOffset { .. }
            | BatchRefusal::Records(_)
            | BatchRefusal::NotCompressed(_) => true,
        }
    }

    /// The response's `RecordErrors` as index and message. `partition` is `topic-index`.
    pub fn record_errors(&self, partition: &dyn fmt::Display) -> Vec<(i32, String)> {
        let BatchRefusal::Records(faults) = self else { return Vec::new() };
        faults.first.iter().map(|(index, fault)| (*index, fault.message(partition))).collect()
    }

    /// The response's `ErrorMessage`, which Kafka sets only for invalid records and unknown formats.
    pub fn error_message(&self, partition: &dyn fmt::Display) -> Option<String> {
        match self {
            BatchRefusal::UnknownFormat { .. } => Some(self.to_string()),
            BatchRefusal::Records(faults) if faults.bad_timestamp => {
                Some("One or more records have been rejected due to invalid timestamp".to_owned())
            }
            BatchRefusal::Records(faults) => {
                let shown: Vec<String> = faults
                    .first
                    .iter()
                    .take(3)
                    .map(|(index, fault)| {
                        format!("RecordError(batchIndex={index}, message='{}')", fault.message(partition))
                    })
                    .collect();
                Some(format!(
                    "One or more records have been rejected due to {} record errors in total, and only \
                     showing the first three errors at most: [{}]",
                    faults.total,
                    shown.join(", ")
                ))
            }
            _ => None,
        }
    }
}
