//! Tracks the transactions that hold back the last stable offset.

use std::collections::{BTreeMap, VecDeque};

use minikafka_model::{Offset, ProducerId};

/// The capacity of the list of ended transactions is shrunk to this multiple of its length.
const CAPACITY_FACTOR: usize = 4;
/// A shorter list counts as having this length when it is shrunk.
const MIN_SHRINK_LEN: usize = 16;

/// A transaction that is open, or whose marker the high watermark has not passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnstableTransaction {
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its marker, or `None` while it is open.
    pub marker: Option<Offset>,
}

/// The unstable transactions of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Transactions {
    /// The producer of each open transaction, by the transaction's first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// The transactions that were the oldest open one when they ended, in the order of their markers. Other
    /// ended transactions are not kept. Each of them lies within one that began earlier and ends later, so it
    /// never determines the last stable offset.
    ended: VecDeque<UnstableTransaction>,
}

impl Transactions {
    pub(super) fn begin(&mut self, producer: ProducerId, first_offset: Offset) {
        self.open.insert(first_offset, producer);
    }

    /// Records that the transaction which began at `first_offset` has its marker at `marker`.
    pub(super) fn end(&mut self, first_offset: Offset, marker: Offset) {
        if let Some(oldest) = self.oldest_open().filter(|open| open.first_offset == first_offset) {
            self.ended.push_back(UnstableTransaction { marker: Some(marker), ..oldest });
        }
        self.open.remove(&first_offset);
    }

    /// The producer and first offset of each open transaction.
    pub(crate) fn open(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.open.iter().map(|(first_offset, producer)| (*producer, *first_offset))
    }

    pub(crate) fn oldest_open(&self) -> Option<UnstableTransaction> {
        let (&first_offset, &producer) = self.open.first_key_value()?;
        Some(UnstableTransaction { producer, first_offset, marker: None })
    }

    /// The oldest transaction that is open, or whose marker is at or above the high watermark.
    pub(crate) fn oldest_unstable(&self, high_watermark: Offset) -> Option<UnstableTransaction> {
        let stable = self.ended.partition_point(|ended| ended.marker < Some(high_watermark));
        self.ended.get(stable).copied().or_else(|| self.oldest_open())
    }

    /// Drops the ended transactions whose markers are below the high watermark.
    pub(crate) fn forget_stable(&mut self, high_watermark: Offset) {
        while self.ended.front().is_some_and(|ended| ended.marker < Some(high_watermark)) {
            self.ended.pop_front();
        }
        // Give memory back, because recovery adds the transactions of whole segments at once.
        self.ended.shrink_to(self.ended.len().max(MIN_SHRINK_LEN) * CAPACITY_FACTOR);
    }
}
