//! The control batch that ends a transaction in one partition (KIP-98).
//!
//! It holds one record, whose key and value each start with a two-byte version. The key continues with a
//! two-byte type (0 for ABORT, 1 for COMMIT), and the value with the four-byte coordinator epoch.

use bytes::Bytes;

use super::header::{CONTROL_BIT, NO_SEQUENCE, TRANSACTIONAL_BIT};
use super::{Batch, BatchBuilder, BatchHeader, Checked, CompressionType, ProducerStamp, Record, Records};
use crate::{ProducerEpoch, ProducerId, WallMs};

/// A COMMIT or ABORT marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The producer whose transaction ends.
    pub producer: ProducerId,
    /// The producer's epoch from this marker on.
    pub epoch: ProducerEpoch,
    /// Whether the transaction is committed rather than aborted.
    pub commit: bool,
    /// The leader epoch of the transaction coordinator's partition of `__transaction_state`.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// Reads the marker of a complete batch. Returns `None` if there is none, as in a data batch or in a
    /// control batch that compaction has emptied.
    pub fn parse(batch: &Bytes) -> Option<Marker> {
        let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_control)?;
        Marker::from_record(&header, &Records::of(batch).ok()?.next()?.ok()?)
    }

    /// Reads a record of the batch with this header. Returns `None` unless it is a marker.
    pub fn from_record(header: &BatchHeader, record: &Record) -> Option<Marker> {
        if !header.is_control() {
            return None;
        }
        let producer = header.producer_id?;

        let commit = match record.key.as_ref()?.get(2..4)? {
            [0, 0] => false,
            [0, 1] => true,
            _ => return None,
        };
        let coordinator_epoch = i32::from_be_bytes(record.value.as_ref()?.get(2..6)?.try_into().ok()?);
        Some(Marker { producer, epoch: header.producer_epoch, commit, coordinator_epoch })
    }

    /// Encodes the marker for a leader's log.
    #[allow(clippy::missing_panics_doc, reason = "an uncompressed batch always encodes")]
    pub fn to_batch(&self, now: WallMs) -> Batch<Checked> {
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());

        let mut builder = BatchBuilder::new();
        builder.flags = TRANSACTIONAL_BIT | CONTROL_BIT;
        builder.push(now.0, Some(&[0, 0, 0, u8::from(self.commit)]), Some(&value), &[]);
        let stamp = ProducerStamp { id: self.producer, epoch: self.epoch, sequence: NO_SEQUENCE };
        let bytes = builder.finish(CompressionType::None, Some(stamp)).expect("nothing is compressed");
        let header = BatchHeader::parse(&bytes).expect("the header was just written");
        Batch::from_parts(bytes, header)
    }
}
