//! Tracks the transactions that hold back the last stable offset.

use std::collections::{BTreeMap, VecDeque};

use minikafka_model::{Offset, ProducerId};

/// A transaction that is open, or whose marker the high watermark has not passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnstableTransaction {
    pub producer: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its marker, or `None` while it is open.
    pub marker: Option<Offset>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Transactions {
    /// By first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// Those that were the oldest open one when they ended. No other can be the oldest unstable one.
    ended: VecDeque<UnstableTransaction>,
}

impl Transactions {
    pub(super) fn begin(&mut self, producer: ProducerId, first_offset: Offset) {
        self.open.insert(first_offset, producer);
    }

    pub(super) fn end(&mut self, first_offset: Offset, marker: Offset) {
        if let Some(oldest) = self.oldest_open().filter(|it| it.first_offset == first_offset) {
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

    pub(crate) fn oldest_unstable(&self, high_watermark: Offset) -> Option<UnstableTransaction> {
        let stable = self.ended.partition_point(|it| it.marker < Some(high_watermark));
        self.ended.get(stable).copied().or_else(|| self.oldest_open())
    }

    pub(crate) fn forget_stable(&mut self, high_watermark: Offset) {
        while self.ended.front().is_some_and(|it| it.marker < Some(high_watermark)) {
            self.ended.pop_front();
        }
        // Recovery adds the transactions of whole segments.
        self.ended.shrink_to(self.ended.len().max(16) * 4);
    }
}
