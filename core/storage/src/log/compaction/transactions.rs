//! What a compaction round knows about transactions.
//!
//! - The records of an undecided transaction, one that may still commit or abort, are left alone.
//! - The records of an aborted transaction are removed.
//! - A marker must stay as long as its transaction has records in the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use minikafka_model::batch::BatchHeader;
use minikafka_model::{Offset, ProducerId};

use crate::aborted::AbortedTransaction;

/// The transactions that may still commit or abort. Their records supersede nothing, and stay as they are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Undecided {
    /// Every transaction that began below this offset is decided, by a marker that is committed and synced.
    pub(super) last_stable: Offset,
    /// The first offset of each open transaction. `None` if a truncation or a power loss could remove a
    /// marker, and so open its transaction again.
    pub(super) open: Option<BTreeMap<ProducerId, Offset>>,
}

impl Undecided {
    /// Whether the batch may belong to an undecided transaction. If `open` is unknown, every transactional
    /// batch from the last stable offset on does.
    pub(super) fn contains(&self, batch: &BatchHeader) -> bool {
        if !batch.is_transactional() {
            return false;
        }
        let Some(producer) = batch.producer_id else { return false };

        let first_offset = match &self.open {
            Some(open) => open.get(&producer),
            None => Some(&self.last_stable),
        };
        first_offset.is_some_and(|first| *first <= batch.base_offset)
    }
}

/// The decided transactions in the segments that a round processes.
#[derive(Debug)]
pub(super) struct Transactions {
    /// The first offset of each aborted transaction, by producer and marker offset.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
    /// The offset below which [`Transactions::observe`] has seen the batches. A round filters some batches
    /// twice, in a dry run and for the copy, and must count them only once.
    observed_end: Offset,
    /// The producers with records since their last marker.
    with_records: BTreeSet<ProducerId>,
    /// The offsets of the markers whose transactions still have records, in ascending order.
    needed_markers: VecDeque<Offset>,
}

impl Transactions {
    pub(super) fn new(aborted: &[AbortedTransaction]) -> Transactions {
        Transactions {
            aborted: aborted
                .iter()
                .map(|entry| ((entry.producer, entry.last_offset), entry.first_offset))
                .collect(),
            observed_end: Offset::ZERO,
            with_records: BTreeSet::new(),
            needed_markers: VecDeque::new(),
        }
    }

    /// Whether the batch holds the records of an aborted transaction.
    pub(super) fn is_aborted(&self, batch: &BatchHeader) -> bool {
        if !batch.is_transactional() || batch.is_control() {
            return false;
        }
        let Some(producer) = batch.producer_id else { return false };

        // Find the producer's next ABORT marker, and see whether its transaction had begun by this batch.
        let next = self.aborted.range((producer, batch.base_offset)..).next();
        next.is_some_and(|((id, _), first)| *id == producer && *first <= batch.base_offset)
    }

    /// Tracks which markers end a transaction that still has records. Call it for every batch from the log
    /// start on, with the batch as it was before the round.
    pub(super) fn observe(&mut self, batch: &BatchHeader) {
        let Some(producer) = batch.producer_id else { return };
        if !batch.is_transactional() || batch.count == 0 || batch.base_offset < self.observed_end {
            return;
        }

        self.observed_end = batch.next_offset();
        if !batch.is_control() {
            self.with_records.insert(producer);
        } else if self.with_records.remove(&producer) {
            self.needed_markers.push_back(batch.base_offset);
        }
    }

    /// Whether the marker's transaction had records when the round began.
    pub(super) fn has_preceding_records(&self, marker: &BatchHeader) -> bool {
        self.needed_markers.binary_search(&marker.base_offset).is_ok()
    }

    /// Frees the state of batches that the round does not read again.
    pub(super) fn forget_below(&mut self, offset: Offset) {
        self.needed_markers.drain(..self.needed_markers.partition_point(|marker| *marker < offset));
    }

    /// Forgets the aborted transaction, if any, whose marker the round has removed.
    pub(super) fn marker_removed(&mut self, marker: &BatchHeader) {
        if let Some(producer) = marker.producer_id {
            self.aborted.remove(&(producer, marker.base_offset));
        }
    }

    /// Whether an entry stays in the transaction index. It is dropped together with its ABORT marker. Without
    /// the marker, consumers would never see the aborted transaction end, and would skip the producer's later
    /// transactions too.
    pub(super) fn keeps_entry(&self, entry: &AbortedTransaction) -> bool {
        self.aborted.contains_key(&(entry.producer, entry.last_offset))
    }
}
