//! What a broker remembers of the metadata, and reports when it registers. If the controllers have lost
//! metadata, this report tells them which producer ids and epochs they must not use again.

use minikafka_model::{BrokerEpoch, Founding, PartitionEpoch, ProducerId};

use crate::image::{Image, Position};

/// How many producer ids are skipped after a loss of metadata. The margin is large, because a broker that is
/// down may have seen higher ids than any that was reported.
pub const SKIPPED_PRODUCER_IDS: i64 = 1_000_000_000;

/// The last entry that a broker has applied, and the highest numbers that were in use by then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UsedIds {
    /// The position of the last applied entry. No broker epoch is above its offset.
    pub applied: Position,
    /// The CRC-32 of the last applied entry's records, unless that entry came in a snapshot. The position
    /// alone does not identify the entry, because a restored quorum repeats offsets and terms.
    pub checksum: Option<u32>,
    /// The epoch of the broker's own registration.
    pub broker_epoch: BrokerEpoch,
    /// The highest partition epoch of any partition. No leader epoch is above it.
    pub partition_epoch: PartitionEpoch,
    pub next_producer_id: ProducerId,
    /// The identity that the cluster got when it was created, which distinguishes two clusters with the same
    /// cluster id. Releases before 0.4.0 do not store it.
    pub founding: Option<Founding>,
}

impl UsedIds {
    /// Collects the numbers that are in use in `image`. `checksum` is the CRC-32 of the image's last entry,
    /// and `broker_epoch` is the epoch of this broker's registration. Returns `None` for an empty image.
    pub fn of(image: &Image, checksum: Option<u32>, broker_epoch: BrokerEpoch) -> Option<UsedIds> {
        let epochs = image.partitions().map(|(_, state)| state.partition_epoch);
        Some(UsedIds {
            applied: image.position()?,
            checksum,
            broker_epoch,
            partition_epoch: epochs.max().unwrap_or(PartitionEpoch::ZERO),
            next_producer_id: image.next_producer_id(),
            founding: image.founding(),
        })
    }
}

/// Whether the controllers lack metadata that a broker has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetadataLoss {
    /// No loss has been detected.
    Unknown,
    /// The controllers have lost metadata, so the broker must not start.
    Found,
    /// The operator lets the broker start despite the loss.
    Accepted,
}

/// What a registering broker reports of its earlier incarnations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerHistory {
    pub used: UsedIds,
    pub loss: MetadataLoss,
}
