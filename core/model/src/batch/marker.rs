//! The control batch that ends a transaction in one partition (KIP-98).

use bytes::Bytes;

use super::header::{CONTROL_BIT, TRANSACTIONAL_BIT};
use super::{Batch, BatchBuilder, BatchHeader, Checked, CompressionType, ProducerStamp, Record, Records};
use crate::{ProducerEpoch, ProducerId, Sequence, WallMs};

/// A COMMIT or ABORT marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The producer whose transaction ends.
    pub producer: ProducerId,
    /// The producer's epoch from this marker on.
    pub epoch: ProducerEpoch,
    /// Whether the transaction is committed rather than aborted.
    pub commit: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// Reads a complete batch. Returns `None` unless it holds a marker, which compaction may have removed.
    pub fn parse(batch: &Bytes) -> Option<Marker> {
        let header = BatchHeader::parse(batch).ok().filter(BatchHeader::is_control)?;
        Marker::from_record(&header, &Records::of(batch).ok()?.next()?.ok()?)
    }

    /// Reads a record of the batch with this header. Returns `None` unless it is a marker.
    pub fn from_record(header: &BatchHeader, record: &Record) -> Option<Marker> {
        let producer = header.producer_id.filter(|_| header.is_control())?;
        // The key and the value each start with a two-byte version.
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
        let stamp = ProducerStamp { id: self.producer, epoch: self.epoch, sequence: Sequence(-1) };
        let bytes = builder.finish(CompressionType::None, Some(stamp)).expect("nothing is compressed");
        let header = BatchHeader::parse(&bytes).expect("the header was just written");
        Batch::at(bytes, header)
    }
}
