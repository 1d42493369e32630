//! Validates the batches that producers send, and recompresses them if the topic requires another codec.
//!
//! The checks run in the same order as Kafka's, so that a batch with several faults gets the same error code.
//! Compressed records are checked as a stream, without holding all the decompressed bytes in memory.

use std::io::{self, BufRead, Write};

use bytes::{Bytes, BytesMut};

use crate::{TraceId, WallMs};

use super::decompressor::Decompressor;
use super::header::{HEADER_BYTES, NO_TIMESTAMP, set_max_timestamp, write_header};
use super::records::RecordError;
use super::refusal::{BatchRefusal, FaultyRecords, RecordFault};
use super::scan::{RecordSummary, scan};
use super::{
    Batch, BatchError, BatchHeader, Checked, CompressionType, DecompressError, MAX_DECOMPRESSED_BYTES,
    Received, TimestampType,
};

/// The topic settings that apply to produced batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckRules {
    /// `max.message.bytes`: the largest batch, header included.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`: the largest record of a compressed batch. [`MAX_DECOMPRESSED_BYTES`]
    /// limits the whole batch, regardless of this value.
    pub max_decompressed_record_bytes: usize,
    /// `cleanup.policy` includes `compact`, so every record needs a key.
    pub compacted: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how old a producer's timestamp may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far ahead of the broker's clock a timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// `compression.type`, or `None` for `producer`, which keeps the batch's codec.
    pub compression: Option<Compression>,
}

impl Default for CheckRules {
    /// Kafka's defaults.
    fn default() -> CheckRules {
        CheckRules {
            max_message_bytes: 1_048_588,
            max_decompressed_record_bytes: 2_147_483_639,
            compacted: false,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compression: None,
        }
    }
}

/// A codec and its compression level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Compression {
    pub codec: CompressionType,
    /// `compression.gzip.level` or `compression.zstd.level`, or `None` for the default. Other codecs ignore
    /// it.
    pub level: Option<i32>,
}

impl Batch<Received> {
    /// Parses exactly one batch from a client.
    ///
    /// # Errors
    /// The bytes are not exactly one version 2 batch.
    pub fn from_client(bytes: Bytes) -> Result<Batch<Received>, BatchRefusal> {
        let header = header_of_one_batch(&bytes)?;
        Ok(Batch::from_parts(bytes, header))
    }

    /// Validates the batch at broker time `now`, corrects its maximum timestamp and recompresses it if the
    /// topic requires another codec. Only the offset, epoch and log append time remain to be assigned.
    ///
    /// # Errors
    /// Returns the refusal of the first check that fails, in Kafka's order.
    pub fn check(mut self, rules: &CheckRules, now: WallMs) -> Result<Batch<Checked>, BatchRefusal> {
        let mut unlimited = usize::MAX;
        Batch::check_parts(&mut self.bytes, self.header, rules, now, &mut unlimited)
    }

    /// Like [`Batch::from_client`] and [`Batch::check`], but decompresses at most `budget` bytes, and subtracts
    /// the decompressed bytes from `budget`. It takes an accepted batch out of `bytes`, and leaves a refused one.
    ///
    /// # Errors
    /// As for those. [`BatchRefusal::is_over_budget`] tells whether a larger budget may help.
    pub fn check_within(
        bytes: &mut Bytes,
        rules: &CheckRules,
        now: WallMs,
        budget: &mut usize,
    ) -> Result<Batch<Checked>, BatchRefusal> {
        let header = header_of_one_batch(bytes)?;
        Batch::check_parts(bytes, header, rules, now, budget)
    }

    fn check_parts(
        bytes: &mut Bytes,
        header: BatchHeader,
        rules: &CheckRules,
        now: WallMs,
        budget: &mut usize,
    ) -> Result<Batch<Checked>, BatchRefusal> {
        if header.base_offset.0 != 0 {
            return Err(BatchRefusal::BaseOffset { sent: header.base_offset });
        }
        if header.size > rules.max_message_bytes {
            let limit = rules.max_message_bytes;
            return Err(BatchRefusal::TooLarge { size: header.size, limit, recompressed: false });
        }
        header.verify(bytes).map_err(|_| BatchRefusal::BadChecksum)?;
        let codec = header.compression().map_err(|number| BatchRefusal::UnknownCodec { number })?;
        check_header(&header)?;

        let payload = &bytes[HEADER_BYTES..header.size];
        let limit = MAX_DECOMPRESSED_BYTES.min(*budget);
        let decompress =
            || Decompressor::strict(codec, payload, limit).map_err(BatchRefusal::Undecompressable);
        let (max_timestamp, trace) = if codec == CompressionType::None {
            // `max.decompressed.message.bytes` does not apply to uncompressed records.
            check_records(&header, &mut &*payload, usize::MAX, rules, now)?
        } else {
            let mut records = decompress()?;
            let result =
                check_records(&header, &mut records, rules.max_decompressed_record_bytes, rules, now);
            if matches!(result, Err(BatchRefusal::RecordTooLarge(_))) {
                // `max.decompressed.message.bytes` exists to save the work of decompression, so do not
                // decompress the rest of the batch.
                records.stop();
            }
            // To `check_records`, a decompression error looks like truncated records. `finish` returns the
            // real error, which therefore takes precedence over `result`.
            records.finish(budget).map_err(BatchRefusal::Undecompressable)?;
            result?
        };

        // Recompress only if the topic names a codec, and the batch has a different one.
        let target = rules.compression.filter(|target| target.codec != codec);
        let checked = match target {
            None => Ok(with_max_timestamp(std::mem::take(bytes), header, max_timestamp, rules)),
            Some(target) if codec != CompressionType::None => {
                recompress(&header, decompress()?, /* plain_size */ None, target, max_timestamp, rules)
            }
            // The batch is uncompressed. If it were stored compressed, no reader could decode it, because
            // readers stop decompressing at `MAX_DECOMPRESSED_BYTES`.
            Some(_) if payload.len() > MAX_DECOMPRESSED_BYTES => {
                Err(BatchRefusal::Undecompressable(DecompressError::TooLarge(MAX_DECOMPRESSED_BYTES)))
            }
            Some(target) => {
                recompress(&header, payload, Some(payload.len() as u64), target, max_timestamp, rules)
            }
        }?;
        bytes.clear();

        let needs_append_time = rules.timestamp_type == TimestampType::LogAppendTime;
        Ok(Batch { trace, needs_append_time, ..checked })
    }
}

/// Parses the header of a client's payload, which must be exactly one version 2 batch.
fn header_of_one_batch(bytes: &[u8]) -> Result<BatchHeader, BatchRefusal> {
    match BatchHeader::parse(bytes) {
        Ok(header) if header.size == bytes.len() => Ok(header),
        Ok(header) => Err(BatchRefusal::NotOneBatch { bytes: bytes.len(), first: header.size }),
        Err(BatchError::BadMagic(magic @ (0 | 1))) => Err(BatchRefusal::OldFormat { magic }),
        Err(BatchError::BadMagic(magic)) => Err(BatchRefusal::UnknownFormat { magic }),
        Err(_) => Err(BatchRefusal::NotOneBatch { bytes: bytes.len(), first: 0 }),
    }
}

/// Runs the checks that need only the header.
fn check_header(header: &BatchHeader) -> Result<(), BatchRefusal> {
    let offsets = i64::from(header.last_offset_delta) + 1;
    if header.count <= 0 || offsets != i64::from(header.count) {
        return Err(BatchRefusal::Count { announced: header.count, offsets });
    }
    if header.is_control() {
        return Err(BatchRefusal::ControlRecords);
    }
    if header.producer_id.is_some() && header.base_sequence.0 < 0 {
        return Err(BatchRefusal::NegativeSequence { sequence: header.base_sequence });
    }
    Ok(())
}

/// Checks every record. Returns the maximum timestamp (-1 if there is none) and the trace id.
fn check_records(
    header: &BatchHeader,
    records: &mut impl BufRead,
    max_record_bytes: usize,
    rules: &CheckRules,
    now: WallMs,
) -> Result<(i64, Option<TraceId>), BatchRefusal> {
    let mut max_timestamp = NO_TIMESTAMP;
    let mut trace = None;
    let mut offset_error = None;
    let mut faults = FaultyRecords::default();
    let scanned = scan(header, records, max_record_bytes, |index, record| {
        max_timestamp = max_timestamp.max(record.timestamp);
        trace = trace.or(record.trace);
        if record.offset_delta != i64::from(index) && offset_error.is_none() {
            offset_error = Some(BatchRefusal::InnerOffset { index, found: record.offset_delta });
        }
        if let Some(fault) = record_fault(header, rules, now, record) {
            faults.note(index, fault);
        }
    });

    scanned.map_err(|error| match error {
        RecordError::Fewer { .. } | RecordError::More { .. } => BatchRefusal::CountOfRecords(error),
        RecordError::TooLarge { .. } => BatchRefusal::RecordTooLarge(error),
        other => BatchRefusal::Unreadable(other),
    })?;
    if faults.total > 0 {
        return Err(BatchRefusal::Records(faults));
    }
    // The offset deltas must be 0, 1, 2 and so on. Kafka accepts other deltas, but they are rejected here
    // because they would mislead consumers.
    if let Some(refusal) = offset_error {
        return Err(refusal);
    }
    Ok((max_timestamp, trace))
}

/// Returns what is wrong with the key or the timestamp of a record, if anything.
fn record_fault(
    header: &BatchHeader,
    rules: &CheckRules,
    now: WallMs,
    record: RecordSummary,
) -> Option<RecordFault> {
    if rules.compacted && record.key.is_none() {
        return Some(RecordFault::NoKey);
    }
    let RecordSummary { offset_delta, timestamp, key, value, .. } = record;
    let offset = header.base_offset.0.wrapping_add(offset_delta);
    if rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        let age = now.0.wrapping_sub(timestamp);
        let out_of_range =
            age > rules.timestamp_before_max_ms || age.wrapping_neg() > rules.timestamp_after_max_ms;
        return out_of_range.then_some(RecordFault::Timestamp {
            offset,
            timestamp,
            earliest: now.0.wrapping_sub(rules.timestamp_before_max_ms),
            latest: now.0.wrapping_add(rules.timestamp_after_max_ms),
        });
    }

    // Only the broker may mark a batch as `LogAppendTime`.
    (header.timestamp_type() == TimestampType::LogAppendTime).then_some(RecordFault::StampedAsBroker {
        offset,
        timestamp,
        key: key.unwrap_or(0),
        value: value.unwrap_or(0),
    })
}

/// Sets the header's maximum timestamp to the `largest` timestamp of the records, and corrects its timestamp
/// type, as Kafka does.
fn with_max_timestamp(bytes: Bytes, header: BatchHeader, largest: i64, rules: &CheckRules) -> Batch<Checked> {
    let topic_type = rules.timestamp_type;
    let is_correct = header.max_timestamp == largest && header.timestamp_type() == TimestampType::CreateTime;
    // With `LogAppendTime`, `Batch::assign` overwrites both fields later.
    if topic_type == TimestampType::LogAppendTime || is_correct {
        return Batch::from_parts(bytes, header);
    }
    let mut bytes = bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    set_max_timestamp(&mut bytes, topic_type, largest);
    let header = BatchHeader::parse(&bytes).unwrap_or(header);
    Batch::from_parts(bytes.freeze(), header)
}

/// A writer that counts all bytes, but keeps them only up to a limit. This bounds the memory for a batch that
/// turns out too large, while the error can still report its full size.
struct CappedBuffer {
    bytes: BytesMut,
    /// The number of bytes written, including those that were not kept.
    size: usize,
    limit: usize,
}

impl Write for CappedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size += bytes.len();
        if self.size <= self.limit {
            self.bytes.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Recompresses the records with the topic's codec.
fn recompress(
    header: &BatchHeader,
    records: impl BufRead,
    plain_size: Option<u64>,
    target: Compression,
    max_timestamp: i64,
    rules: &CheckRules,
) -> Result<Batch<Checked>, BatchRefusal> {
    const CODEC_AND_TIMESTAMP_BITS: i16 = 0x0f;

    let out = CappedBuffer {
        bytes: BytesMut::zeroed(HEADER_BYTES),
        size: HEADER_BYTES,
        limit: rules.max_message_bytes,
    };
    let CappedBuffer { mut bytes, size, .. } = target
        .codec
        .compress_stream(target.level, records, plain_size, out)
        .map_err(|e| BatchRefusal::NotCompressed(e.to_string()))?;
    if size > rules.max_message_bytes {
        return Err(BatchRefusal::TooLarge { size, limit: rules.max_message_bytes, recompressed: true });
    }

    let attributes = (header.attributes & !CODEC_AND_TIMESTAMP_BITS) | target.codec.attributes();
    let header = BatchHeader { attributes, max_timestamp, ..*header };
    write_header(&header, &mut bytes);
    let bytes = bytes.freeze();
    let header = BatchHeader::parse(&bytes).unwrap_or(header);
    Ok(Batch::from_parts(bytes, header))
}
