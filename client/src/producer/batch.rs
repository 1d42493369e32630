//! A producer batch, which is encoded once and reused for retries.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::batch::{BatchBuilder, Header, ProducerStamp, Records, restamp};
use minikafka_model::{BrokerId, PartitionIndex, Uuid, WallMs};
use tokio::time::Instant;

use super::delivery::{Delivery, Outcome};
use crate::config::Compression;
use crate::record::Record;

/// Identifies a batch, and sorts batches in the order in which they must be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Order {
    /// Counts the producer's batches as they are created. The parts of a split batch share its number.
    pub(crate) number: u64,
    /// The index that the first record had in the original batch. It is 0 unless this is a part of a split
    /// batch.
    pub(crate) first_record: u32,
}

/// A batch and its delivery state.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) topic: Arc<str>,
    /// The topic id under which the batch was last sent, or zero.
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) order: Order,
    /// The failed attempts and the result, shared with each record's [`Delivery`].
    pub(crate) outcome: Arc<Outcome>,
    /// When the first record was appended.
    pub(crate) created: Instant,
    /// Bytes of `buffer.memory` that it holds.
    pub(crate) reserved: usize,
    /// The number of attempts that count towards `retries`.
    pub(crate) attempts: u32,
    /// The broker of the latest attempt.
    pub(crate) last_broker: Option<BrokerId>,
    /// The number of consecutive attempts at that broker. The backoff grows with it.
    pub(crate) attempts_at_last_broker: u32,
    /// The end of the retry backoff.
    pub(crate) not_before: Option<Instant>,
    /// The producer id, epoch and first sequence. An idempotent producer sets them at the first attempt.
    pub(crate) stamp: Option<ProducerStamp>,
    content: Content,
    count: u32,
}

#[derive(Debug)]
enum Content {
    /// Records can still be added.
    Open(BatchBuilder),
    /// The batch in wire format, and the producer id, epoch and sequence that its header holds.
    Encoded { bytes: Bytes, stamp: Option<ProducerStamp> },
}

impl Batch {
    /// Creates a batch with the given capacity in bytes.
    pub(crate) fn new(
        topic: Arc<str>,
        partition: PartitionIndex,
        order: Order,
        now: Instant,
        capacity: usize,
    ) -> Batch {
        Batch {
            outcome: Arc::new(Outcome::new(topic.clone(), partition)),
            topic,
            topic_id: Uuid::ZERO,
            partition,
            order,
            created: now,
            reserved: 0,
            attempts: 0,
            last_broker: None,
            attempts_at_last_broker: 0,
            not_before: None,
            stamp: None,
            content: Content::Open(BatchBuilder::with_capacity(capacity)),
            count: 0,
        }
    }

    /// Adds a record that holds `reserved` bytes of buffer memory.
    pub(crate) fn push(&mut self, record: &Record, timestamp: WallMs, reserved: usize) -> Delivery {
        self.reserved += reserved;
        self.push_parts(timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        let index = self.count - 1;
        Delivery::new(self.outcome.clone(), index, timestamp)
    }

    /// Adds a record without creating a delivery or reserving memory. The batch must not be encoded yet.
    fn push_parts(
        &mut self,
        timestamp: WallMs,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
    ) {
        if let Content::Open(builder) = &mut self.content {
            builder.push(timestamp.0, key, value, headers);
            self.count += 1;
        }
    }

    /// The number of records.
    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// The size in bytes: uncompressed until the batch is encoded, and as it is sent afterwards.
    pub(crate) fn size(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.size(),
            Content::Encoded { bytes, .. } => bytes.len(),
        }
    }

    /// Makes the batch part of a transaction. Call it before the first [`Batch::encode`].
    pub(crate) fn set_transactional(&mut self) {
        if let Content::Open(builder) = &mut self.content {
            builder.set_transactional();
        }
    }

    /// Encodes the batch with its current producer id, epoch and sequence. Only the first call compresses. A
    /// retry reuses those bytes, with a new header if the epoch was bumped.
    ///
    /// # Errors
    /// Returns an error if the records cannot be compressed.
    pub(crate) fn encode(&mut self, compression: Compression) -> Result<Bytes, String> {
        let encoded = match &mut self.content {
            Content::Encoded { bytes, stamp } if *stamp == self.stamp => return Ok(bytes.clone()),
            Content::Encoded { bytes, .. } => restamp(bytes, self.stamp),
            Content::Open(builder) => std::mem::take(builder)
                .finish(compression.codec(), self.stamp)
                .map_err(|error| format!("the records cannot be compressed: {error}"))?,
        };
        self.content = Content::Encoded { bytes: encoded.clone(), stamp: self.stamp };
        Ok(encoded)
    }

    /// Copies the records of an oversized batch into two new batches, which take over its buffer memory. The
    /// caller redirects the deliveries. Returns `None` for a single record, or if encoding or decoding fails.
    pub(crate) fn split(&mut self, compression: Compression) -> Option<[Batch; 2]> {
        let middle = self.count / 2;
        if middle == 0 {
            return None;
        }
        let bytes = self.encode(compression).ok()?;

        // The halves keep the history of failed attempts, and the creation time that sets their deadline.
        let half_from = |index: u32| {
            let order = Order { first_record: self.order.first_record + index, ..self.order };
            let half = Batch::new(self.topic.clone(), self.partition, order, self.created, 0);
            half.outcome.set_history(self.outcome.history());
            half
        };
        let mut first = half_from(0);
        let mut second = half_from(middle);
        for (index, record) in (0_u32..).zip(Records::of(&bytes).ok()?) {
            let record = record.ok()?;
            let half = if index < middle { &mut first } else { &mut second };
            half.push_parts(
                WallMs(record.timestamp),
                record.key.as_deref(),
                record.value.as_deref(),
                &record.headers,
            );
        }

        // The halves' reservations must add up to the original.
        first.reserved = self.reserved / 2;
        second.reserved = self.reserved - first.reserved;
        self.reserved = 0;
        Some([first, second])
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::batch::BatchHeader;
    use minikafka_model::{ProducerEpoch, ProducerId, Sequence};

    use super::*;

    fn batch(values: &[&'static str]) -> Batch {
        let order = Order { number: 1, first_record: 0 };
        let mut batch = Batch::new("t".into(), PartitionIndex(0), order, Instant::now(), 0);
        for value in values {
            drop(batch.push(&Record::to("t").value(*value).header("h", "x"), WallMs(7), 10));
        }
        batch
    }

    fn values(bytes: &Bytes) -> Vec<Bytes> {
        let records = Records::of(bytes).expect("a batch");
        records.map(|record| record.expect("a record").value.expect("a value")).collect()
    }

    #[tokio::test]
    async fn a_new_stamp_changes_the_header_alone() {
        let mut batch = batch(&["a", "b"]);
        let plain = batch.encode(Compression::Lz4).expect("encoded");
        batch.stamp =
            Some(ProducerStamp { id: ProducerId(9), epoch: ProducerEpoch(1), sequence: Sequence(5) });
        let stamped = batch.encode(Compression::Lz4).expect("encoded");
        assert_eq!(values(&plain), values(&stamped));
        let header = BatchHeader::parse(&stamped).expect("a header");
        header.verify(&stamped).expect("the checksum fits");
        assert_eq!((header.producer_id, header.base_sequence), (Some(ProducerId(9)), Sequence(5)));
    }

    #[tokio::test]
    async fn halves_hold_everything_in_order() {
        let mut whole = batch(&["a", "b", "c"]);
        let [mut first, mut second] = whole.split(Compression::Gzip).expect("three records");
        assert_eq!(values(&first.encode(Compression::None).expect("encoded")), ["a"]);
        assert_eq!(values(&second.encode(Compression::None).expect("encoded")), ["b", "c"]);
        assert!(whole.order <= first.order && first.order < second.order);
        assert_eq!(first.reserved + second.reserved, 30);
        assert!(batch(&["alone"]).split(Compression::None).is_none());
    }
}
