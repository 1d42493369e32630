//! Reads for consumers, which leave out the empty batches that compaction keeps for recovery and followers.
//!
//! Not every client copes with them. KafkaJS does not advance over a response without records, and kafka-go
//! fails on two empty batches in a row. So an empty batch is sent only if nothing readable follows it, when
//! it is needed to move the consumer to the end of the log.

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, Marker};
use minikafka_model::{LeaderEpoch, Offset, WallMs};

use super::read::{LogReader, ReadLimit, ReadRecords, segments_from};
use crate::error::LogError;

/// The read size while passing over empty batches.
const SKIP_STEP_BYTES: usize = 16 << 10;
/// The leader epoch that is stored in a batch which has none.
const NO_LEADER_EPOCH: LeaderEpoch = LeaderEpoch(-1);
/// The most empty batches that one read passes over. If more follow, it returns one of them.
pub(super) const MAX_SKIPPED_BATCHES: usize = 100_000;

/// What ended a consumer's read. It decides whether the fetch waits for more.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadStop {
    /// Nothing more is readable.
    #[default]
    End,
    /// Nothing more is readable, and the result is a single empty batch.
    EmptyEnd,
    /// The read reached its size limit in the last readable segment.
    SizeLimit,
    /// The read was in an older segment. A later one is readable, but a read never crosses into it.
    OlderSegment,
}

impl LogReader {
    /// Like [`LogReader::read`], but leaves out empty batches, and starts at the first batch with records in
    /// whichever segment that is. An empty batch is returned only if the consumer needs it in order to
    /// advance, as when it is the last batch below `limit.upto`.
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn read_for_consumer(
        &self,
        mut from: Offset,
        limit: ReadLimit,
    ) -> Result<(ReadRecords, ReadStop), LogError> {
        let upto = limit.upto.min(self.end);
        let mut read = self.read(from, limit)?;

        // If the read found only empty batches, read again after the last of their run.
        if read.end.is_some() && has_only_empty_batches(&read.records) {
            let (last, bytes) = self.last_empty_batch(read.records, upto)?;
            from = last.next_offset();
            read = self.read(from, limit)?;

            // Without `at_least_one`, an empty result can also mean that the next batch is too large.
            let at_end = read.end.is_none() && (from >= upto || limit.at_least_one);
            if at_end {
                // `join` turns an empty control batch into a marker, which has a record.
                let stop = if last.is_control() { ReadStop::End } else { ReadStop::EmptyEnd };
                return Ok((join([(last, &bytes[..])]), stop));
            }
        }

        let Some(end) = read.end else { return Ok((read, self.stop_before(from, upto))) };
        let stop = if end >= upto { ReadStop::End } else { self.stop_before(from, upto) };
        if batches(&read.records).all(|(header, _)| header.count > 0) {
            return Ok((read, stop));
        }

        // Drop the empty batches, except a last one that the consumer needs in order to advance.
        let keep_last = end >= upto || has_only_empty_batches(&read.records);
        let keep = |header: &BatchHeader| header.count > 0 || (keep_last && header.next_offset() == end);
        Ok((join(batches(&read.records).filter(|(header, _)| keep(header))), stop))
    }

    /// Follows a run of empty batches, of which `records` is the beginning, and returns the last one. It
    /// stops early once it has passed [`MAX_SKIPPED_BATCHES`].
    fn last_empty_batch(&self, mut records: Bytes, upto: Offset) -> Result<(BatchHeader, Bytes), LogError> {
        let limit = ReadLimit { max_bytes: SKIP_STEP_BYTES, upto, at_least_one: false };
        let mut last = None;
        let mut skipped = 0;
        loop {
            let empty = batches(&records).take_while(|(header, _)| header.count == 0);
            let Some((index, (header, bytes))) = empty.enumerate().last() else { break };
            last = Some((header, records.slice_ref(bytes)));
            skipped += index + 1;
            if skipped >= MAX_SKIPPED_BATCHES {
                break;
            }
            records = self.read(header.next_offset(), limit)?.records;
        }
        Ok(last.expect("the run is not empty"))
    }

    /// Why a read from `from` has not reached `upto`.
    fn stop_before(&self, from: Offset, upto: Offset) -> ReadStop {
        match segments_from(&self.segments, from).get(1) {
            Some(next) if next.base < upto => ReadStop::OlderSegment,
            _ if from < upto => ReadStop::SizeLimit,
            _ => ReadStop::End,
        }
    }
}

/// The batches that a read has returned.
pub(super) fn batches(mut records: &[u8]) -> impl Iterator<Item = (BatchHeader, &[u8])> {
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(records).ok()?;
        Some((header, records.split_off(..header.size)?))
    })
}

fn has_only_empty_batches(records: &[u8]) -> bool {
    batches(records).all(|(header, _)| header.count == 0)
}

/// Copies batches into one result, with a substitute for each expired marker.
fn join<'a>(batches: impl IntoIterator<Item = (BatchHeader, &'a [u8])>) -> ReadRecords {
    let mut records = Vec::new();
    let mut last = None;
    for (header, bytes) in batches {
        match expired_marker(&header) {
            Some(marker) => records.extend_from_slice(&marker),
            None => records.extend_from_slice(bytes),
        }
        last = Some(header);
    }

    ReadRecords {
        records: records.into(),
        end: last.map(|header| header.next_offset()),
        last_epoch: last.and_then(|header| header.leader_epoch),
    }
}

/// An ABORT marker to send in place of a control batch that compaction has emptied, or `None` for any other
/// batch. librdkafka needs it, because its position advances only over records. ABORT is right whatever the
/// real outcome was, because no record of the transaction is left.
fn expired_marker(header: &BatchHeader) -> Option<Bytes> {
    let is_expired_marker = header.is_control() && header.count == 0;
    if !is_expired_marker {
        return None;
    }

    let producer = header.producer_id?;
    let marker = Marker { producer, epoch: header.producer_epoch, commit: false, coordinator_epoch: 0 };
    let epoch = header.leader_epoch.unwrap_or(NO_LEADER_EPOCH);
    Some(marker.to_batch(WallMs(header.max_timestamp)).assign(header.base_offset, epoch, None).into_bytes())
}
