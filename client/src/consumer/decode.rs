//! Decodes fetched batches, skipping records before the position and those hidden by the isolation level.
//!
//! The fetcher only splits a response into batches ([`Fetched::new`]), to learn where the next fetch begins.
//! Each poll of the application then takes a [`Fetched::step`], which verifies and decompresses a batch when
//! it reaches it.
//!
//! Under `read_committed`, the broker still sends aborted records. It lists the producer and the first offset
//! of each aborted transaction, and that producer's batches are hidden from there to its abort marker.

use std::collections::{BTreeSet, VecDeque};
use std::mem::discriminant;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use minikafka_model::batch::{
    BatchHeader, DecompressError, Header, RecordFormatError, Records, TimestampType, split_batches,
};
use minikafka_model::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, WallMs};

use crate::error::Error;

/// A topic name and partition index.
pub(crate) type PartitionKey = (Arc<str>, PartitionIndex);

/// A record that was read.
///
/// Its key, value and headers share the memory of a whole fetch response. To keep one for long, copy it with
/// [`Bytes::copy_from_slice`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// Tells a recreated topic from the deleted one of that name. `None` if the broker does not report ids.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset.
    pub offset: Offset,
    /// The create time or log append time, depending on the topic's configuration.
    pub timestamp: WallMs,
    /// Whether the producer or the broker set the timestamp.
    pub timestamp_type: TimestampType,
    /// Epoch of the leader that appended it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The key.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Headers in order.
    pub headers: Vec<Header>,
}

impl ConsumerRecord {
    /// Creates an empty record, for a test of code that takes records. Assign the other fields afterwards.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32, offset: i64) -> ConsumerRecord {
        ConsumerRecord {
            topic: topic.into(),
            topic_id: None,
            partition: PartitionIndex(partition),
            offset: Offset(offset),
            timestamp: WallMs(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    /// Returns the value of the last header with this name, or `None` if there is none or its value is null.
    pub fn header(&self, name: &str) -> Option<&Bytes> {
        self.headers.iter().rev().find(|header| header.key == name)?.value.as_ref()
    }
}

/// An aborted transaction and its first offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Aborted {
    pub(super) producer: ProducerId,
    pub(super) first: Offset,
}

/// The records of one partition in a fetch response.
#[derive(Debug)]
pub(super) struct Fetched {
    place: PartitionKey,
    topic_id: Option<TopicId>,
    /// The bytes of all its batches.
    pub(super) size: usize,
    /// The batches that have not been opened yet.
    batches: VecDeque<Bytes>,
    /// The fetch offset. The first batch may begin before it.
    from: Offset,
    check_crcs: bool,
    /// The aborted transactions that reading has not reached, by first offset. Empty for `read_uncommitted`.
    aborted: VecDeque<Aborted>,
    /// The producers whose aborted transaction has begun, and whose marker has not been read yet.
    in_aborted_transaction: BTreeSet<ProducerId>,
    /// The remaining records and the header of the open batch.
    current: Option<(Records, BatchHeader)>,
    /// Where reading continues after an unreadable batch whose error has been returned.
    skipped: Option<Reach>,
    /// The last offset of the messages in an old format that precede the batches.
    legacy_end: Option<Offset>,
}

/// The end of a batch: the offset after its last record, and its leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reach {
    pub(super) next: Offset,
    pub(super) epoch: Option<LeaderEpoch>,
}

impl Reach {
    fn after(header: &BatchHeader) -> Reach {
        Reach { next: header.last_offset().next(), epoch: header.leader_epoch }
    }

    /// Like [`Reach::after`], for a batch that may be corrupt. A damaged last offset could point beyond
    /// intact batches, and skip them. So it is trusted only if the record count or the CRC confirms it.
    fn after_unverified(header: &BatchHeader, batch: &Bytes) -> Reach {
        let offsets = i64::from(header.last_offset_delta) + 1;
        let count = i64::from(header.count);
        if offsets == count || header.verify(batch).is_ok() {
            return Reach::after(header);
        }

        // Either field may be the damaged one, so take the smaller, but always advance.
        Reach { next: header.base_offset.plus(offsets.min(count).max(1)), epoch: header.leader_epoch }
    }
}

/// The result of advancing through the fetched data.
#[derive(Debug)]
pub(super) enum Step {
    /// A record, and the offset after it.
    Record(ConsumerRecord, Offset),
    /// A batch has been read to its end, or skipped. The position moves to the end of the batch, which may
    /// lie beyond the last returned record.
    Passed(Reach),
    /// Nothing is left.
    End,
}

impl Fetched {
    /// Splits the bytes into batches, and returns them with the point at which the next fetch begins. Returns
    /// `None` if no complete batch reaches `from`, and an error if damage prevents any progress.
    pub(super) fn new(
        place: PartitionKey,
        topic_id: Option<TopicId>,
        bytes: &Bytes,
        from: Offset,
        mut aborted: Vec<Aborted>,
        check_crcs: bool,
    ) -> Result<Option<(Fetched, Reach)>, Error> {
        let damaged = |reason: String| damaged(&place, from, reason);
        let legacy = legacy_prefix(bytes, from);
        let legacy_end = legacy.map(|prefix| prefix.last_offset);
        let legacy_size = legacy.map_or(0, |prefix| prefix.size);

        let mut batches = VecDeque::new();
        let mut reach = legacy_end.map(|last| Reach { next: last.next(), epoch: None });
        let mut last_before_position = None;
        for batch in split_batches(bytes.slice(legacy_size..)) {
            let (header, batch) = match batch.and_then(|batch| Ok((BatchHeader::parse(&batch)?, batch))) {
                Ok(parsed) => parsed,
                // Deliver what is readable. The next fetch starts at the problem.
                Err(_) if reach.is_some() => break,
                Err(error) => return Err(damaged(error.to_string())),
            };

            // After compaction, a broker may return a batch that ends before the position.
            let after = Reach::after_unverified(&header, &batch);
            if after.next <= from {
                last_before_position = Some((header, batch));
                continue;
            }
            reach = Some(after);
            batches.push_back(batch);
        }

        // If a batch only seems to end before the position because it is corrupt, the broker will keep
        // returning it. Without an error, the partition would stall silently.
        if reach.is_none()
            && let Some((header, batch)) = last_before_position
        {
            header.verify(&batch).map_err(|error| damaged(error.to_string()))?;
        }

        let Some(reach) = reach else { return Ok(None) };
        aborted.sort_by_key(|transaction| transaction.first);
        let fetched = Fetched {
            place,
            topic_id,
            size: batches.iter().map(Bytes::len).sum(),
            batches,
            from,
            check_crcs,
            aborted: aborted.into(),
            in_aborted_transaction: BTreeSet::new(),
            current: None,
            skipped: None,
            legacy_end,
        };
        Ok(Some((fetched, reach)))
    }

    /// Returns the next record or batch boundary. After an error, call [`Fetched::skip_batch`] to move past
    /// the unreadable batch.
    pub(super) fn step(&mut self) -> Result<Step, Error> {
        if let Some(last) = self.legacy_end.take() {
            self.skipped = Some(Reach { next: last.next(), epoch: None });
            return Err(Error::UnsupportedFormat {
                topic: self.place.0.to_string(),
                partition: self.place.1.0,
                first: self.from.0,
                last: last.0,
            });
        }
        if let Some(next) = self.skipped.take() {
            return Ok(Step::Passed(next));
        }

        loop {
            if let Some((records, header)) = &mut self.current {
                match records.next() {
                    Some(Ok(record)) if record.offset < self.from => continue,
                    Some(Ok(record)) => {
                        let next = record.offset.next();
                        let record = ConsumerRecord {
                            topic: self.place.0.clone(),
                            topic_id: self.topic_id,
                            partition: self.place.1,
                            offset: record.offset,
                            timestamp: WallMs(record.timestamp),
                            timestamp_type: header.timestamp_type(),
                            leader_epoch: header.leader_epoch,
                            key: record.key,
                            value: record.value,
                            headers: record.headers,
                        };
                        return Ok(Step::Record(record, next));
                    }
                    Some(Err(error)) => {
                        return Err(damaged(&self.place, header.base_offset, error.to_string()));
                    }
                    None => {
                        let next = Reach::after(header);
                        self.current = None;
                        return Ok(Step::Passed(next));
                    }
                }
            }

            // No batch is open, so open the next.
            let Some(batch) = self.batches.pop_front() else { return Ok(Step::End) };
            let (header, records) = self.open(&batch).inspect_err(|_| {
                self.skipped =
                    BatchHeader::parse(&batch).ok().map(|header| Reach::after_unverified(&header, &batch));
            })?;
            match records {
                Some(records) => self.current = Some((records, header)),
                None => return Ok(Step::Passed(Reach::after(&header))),
            }
        }
    }

    /// Moves past the batch for which [`Fetched::step`] has just returned an error, and returns the end of
    /// that batch.
    pub(super) fn skip_batch(&mut self) -> Option<Reach> {
        if let Some(reach) = self.skipped.take() {
            return Some(reach);
        }

        // The batch could be opened, and the error was in one of its records.
        let (_, header) = self.current.take()?;
        Some(Reach::after(&header))
    }

    /// Verifies and decompresses a batch. Returns its header, and its records unless it is hidden or empty.
    fn open(&mut self, batch: &Bytes) -> Result<(BatchHeader, Option<Records>), Error> {
        let header =
            BatchHeader::parse(batch).map_err(|error| damaged(&self.place, self.from, error.to_string()))?;
        let base_offset = header.base_offset;

        // `is_hidden` also tracks where aborted transactions begin. It runs before the CRC check, so that
        // this tracking includes damaged batches.
        let is_hidden = self.is_hidden(&header, batch);
        if self.check_crcs
            && let Err(error) = header.verify(batch)
        {
            // The damaged batch may be the abort marker. Treat it as one, or the producer's later
            // transactions would all be hidden.
            if header.is_control()
                && let Some(producer) = header.producer_id
            {
                self.in_aborted_transaction.remove(&producer);
            }
            return Err(damaged(&self.place, base_offset, error.to_string()));
        }

        // Compaction leaves empty batches, which may name a codec although they have no payload.
        if is_hidden || header.count == 0 {
            return Ok((header, None));
        }

        // A codec that this build lacks, or a batch too large to decompress, is not reported as corruption.
        let records = Records::of(batch).map_err(|error| match error {
            RecordFormatError::UnknownCodec(_)
            | RecordFormatError::Decompress(DecompressError::LeftOut(_) | DecompressError::TooLarge(_)) => {
                Error::UnsupportedBatch {
                    topic: self.place.0.to_string(),
                    partition: self.place.1.0,
                    offset: base_offset.0,
                    reason: error.to_string(),
                }
            }
            _ => damaged(&self.place, base_offset, error.to_string()),
        })?;
        Ok((header, Some(records)))
    }

    /// Whether the application must not see a batch. Control batches are always hidden, and aborted batches
    /// are hidden under `read_committed`. Call it for each batch in order, because it tracks where aborted
    /// transactions begin and end.
    fn is_hidden(&mut self, header: &BatchHeader, batch: &Bytes) -> bool {
        while let Some(transaction) =
            self.aborted.pop_front_if(|transaction| transaction.first <= header.last_offset())
        {
            self.in_aborted_transaction.insert(transaction.producer);
        }

        let Some(producer) = header.producer_id else { return header.is_control() };
        if header.is_control() {
            if is_abort_marker(batch) {
                self.in_aborted_transaction.remove(&producer);
            }
            return true;
        }
        header.is_transactional() && self.in_aborted_transaction.contains(&producer)
    }
}

/// Fails if `bytes` hold only the beginning of a batch. Where the broker must return a whole one, that means a
/// damaged length, and fetching it again at once would never end.
pub(super) fn require_whole_batch(place: &PartitionKey, bytes: &Bytes, from: Offset) -> Result<(), Error> {
    if bytes.is_empty() || split_batches(bytes.clone()).next().is_some() {
        return Ok(());
    }
    Err(damaged(place, from, format!("its length exceeds the {} bytes of the response", bytes.len())))
}

/// Decodes all records of a response at once, for the share consumer. Returns them with the first error of
/// each kind.
///
/// It continues after an unreadable batch. The broker counts a delivery for every record in the response, so
/// the readable ones would otherwise reach the delivery limit without ever reaching the application.
pub(crate) fn decode_all(
    place: PartitionKey,
    topic_id: Option<TopicId>,
    bytes: &Bytes,
    check_crcs: bool,
) -> (Vec<ConsumerRecord>, Vec<Error>) {
    let mut records = Vec::new();
    let mut errors = Vec::new();
    let mut fetched = match Fetched::new(place, topic_id, bytes, Offset::ZERO, Vec::new(), check_crcs) {
        Ok(Some((fetched, _))) => fetched,
        Ok(None) => return (records, errors),
        Err(error) => return (records, vec![error]),
    };

    loop {
        match fetched.step() {
            Ok(Step::Record(record, _)) => records.push(record),
            Ok(Step::Passed(_)) => {}
            Ok(Step::End) => return (records, errors),
            Err(error) => {
                fetched.skip_batch();
                let is_new_kind = errors.iter().all(|earlier| discriminant(earlier) != discriminant(&error));
                if is_new_kind {
                    errors.push(error);
                }
            }
        }
    }
}

/// The messages with magic 0 or 1 at the start of a response, which this client cannot decode.
#[derive(Clone, Copy)]
struct LegacyPrefix {
    last_offset: Offset,
    /// In bytes.
    size: usize,
}

/// Finds the old-format messages at the start of `bytes`, so that they can be reported and skipped together.
/// The scan stops at a message that is incomplete, or has an implausible offset.
fn legacy_prefix(bytes: &[u8], from: Offset) -> Option<LegacyPrefix> {
    // Every format begins with an offset and a length, and has its magic byte here.
    const MAGIC_AT: usize = 16;

    let mut rest = bytes;
    let mut last_offset = None;
    while matches!(rest.get(MAGIC_AT), Some(0 | 1)) {
        let mut message = rest;
        let offset = message.get_i64();
        let length = message.get_u32() as usize;
        if length > message.len() || !(from.0..i64::MAX).contains(&offset) {
            break;
        }
        rest = &message[length..];
        last_offset = Some(Offset(offset));
    }

    Some(LegacyPrefix { last_offset: last_offset?, size: bytes.len() - rest.len() })
}

/// Whether a control batch is an abort marker. The key of its record is a version and a type, of two bytes
/// each, and type 0 is an abort.
fn is_abort_marker(batch: &Bytes) -> bool {
    let first = Records::of(batch).ok().and_then(|mut records| records.next()?.ok());
    first.and_then(|record| record.key).is_some_and(|key| key.get(2..4) == Some(&[0, 0]))
}

fn damaged(place: &PartitionKey, offset: Offset, reason: String) -> Error {
    Error::Corrupt { topic: place.0.to_string(), partition: place.1.0, offset: offset.0, reason }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use minikafka_model::batch::{BatchBuilder, CompressionType};

    use super::*;

    /// Builds a batch as a leader would return it.
    fn batch(base: i64, epoch: i32, values: &[&str]) -> BytesMut {
        let mut builder = BatchBuilder::new();
        values.iter().for_each(|value| builder.push(1, None, Some(value.as_bytes()), &[]));
        let bytes = builder.build(CompressionType::None, None).expect("a batch");
        let mut bytes = BytesMut::from(&bytes[..]);
        bytes[..8].copy_from_slice(&base.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        bytes
    }

    fn place() -> PartitionKey {
        (Arc::from("t"), PartitionIndex(0))
    }

    fn decode(bytes: impl Into<Bytes>, from: i64) -> (Vec<(i64, String)>, Option<Reach>) {
        let fetched =
            Fetched::new(place(), None, &bytes.into(), Offset(from), Vec::new(), true).expect("batches");
        let Some((mut fetched, reach)) = fetched else { return (Vec::new(), None) };
        let mut seen = Vec::new();
        loop {
            match fetched.step().expect("good records") {
                Step::Record(record, next) => {
                    assert_eq!(next, record.offset.next());
                    let value = record.value.expect("a value");
                    seen.push((record.offset.0, String::from_utf8_lossy(&value).into_owned()));
                }
                Step::Passed(_) => {}
                Step::End => return (seen, Some(reach)),
            }
        }
    }

    #[test]
    fn only_records_from_the_position_on() {
        let mut bytes = batch(10, 2, &["a", "b", "c"]);
        bytes.extend_from_slice(&batch(13, 3, &["d"]));
        let (seen, reach) = decode(bytes.freeze(), 11);
        assert_eq!(seen, [(11, "b".to_owned()), (12, "c".to_owned()), (13, "d".to_owned())]);
        assert_eq!(reach, Some(Reach { next: Offset(14), epoch: Some(LeaderEpoch(3)) }));
    }

    #[test]
    fn a_trailing_partial_batch_is_refetched() {
        let mut bytes = batch(0, 0, &["a"]);
        let second = batch(1, 0, &["b"]);
        bytes.extend_from_slice(&second[..second.len() - 1]);
        let (seen, reach) = decode(bytes.freeze(), 0);
        assert_eq!(seen.len(), 1);
        assert_eq!(reach.map(|reach| reach.next), Some(Offset(1)));
        assert_eq!(decode(second.freeze().slice(..20), 1).1, None);
    }

    #[test]
    fn corruption_is_reported_with_its_offset() {
        let mut bytes = batch(7, 0, &["abc"]);
        let last = bytes.len() - 2;
        bytes[last] ^= 1;
        let fetched = Fetched::new(place(), None, &bytes.freeze(), Offset(7), Vec::new(), true);
        let (mut fetched, _) = fetched.expect("whole").expect("one batch");
        let error = fetched.step().expect_err("damaged");
        assert!(matches!(error, Error::Corrupt { offset: 7, partition: 0, .. }), "{error}");
    }

    #[test]
    fn old_message_formats_are_reported_once_and_skipped() {
        let message = |offset: i64| [&offset.to_be_bytes()[..], &14_i32.to_be_bytes(), &[0; 14]].concat();
        let bytes = [message(3), message(4), batch(5, 0, &["a"]).to_vec(), message(6)].concat();
        let fetched = Fetched::new(place(), None, &bytes.into(), Offset(3), Vec::new(), true);
        let (mut fetched, reach) = fetched.expect("readable").expect("not empty");
        assert_eq!(reach.next, Offset(6));
        assert!(matches!(fetched.step(), Err(Error::UnsupportedFormat { first: 3, last: 4, .. })));
        assert!(matches!(fetched.step(), Ok(Step::Passed(Reach { next: Offset(5), .. }))));
        assert!(matches!(fetched.step(), Ok(Step::Record(_, Offset(6)))));
    }

    #[test]
    fn gaps_and_empty_batches_of_a_compacted_log_are_passed() {
        let compacted = |mut batch: BytesMut, codec: u8, count: u8| {
            if count == 0 {
                batch.truncate(61);
                batch[8..12].copy_from_slice(&49_i32.to_be_bytes());
            }
            // The batch keeps the range of its original ten offsets.
            (batch[22], batch[26], batch[60]) = (codec, 9, count);
            let crc = minikafka_model::batch::crc_of(&batch);
            batch[17..21].copy_from_slice(&crc.to_be_bytes());
            batch
        };
        for codec in 0..=4 {
            let bytes =
                [compacted(batch(10, 1, &["a"]), 0, 1), compacted(batch(30, 2, &["b"]), codec, 0)].concat();
            let end = Some(Reach { next: Offset(40), epoch: Some(LeaderEpoch(2)) });
            assert_eq!(decode(bytes.clone(), 4), (vec![(10, "a".to_owned())], end));
            assert_eq!(decode(bytes, 15), (Vec::new(), end));
        }
    }
}
