//! The records that hold one partition's delivery state: a snapshot, and the updates that follow it.
//!
//! The nth update after a snapshot has slot n in its key. Compaction therefore keeps every update that is still
//! needed, and the number of keys is bounded, because the updates after the next snapshot use the slots again.

use std::collections::BTreeMap;

use minikafka_wire::consumer_offsets::{DeliveryRange, SharePartitionState};

use crate::consumer::partitions::Partition;
use crate::operation::Operation;
use crate::record::Key;

/// The updates between two snapshots.
const MAX_UPDATES: i16 = 500;
/// Sizes are counted in ranges. A record in a batch of its own takes about this much without any.
const RECORD_OVERHEAD: usize = 8;
/// A snapshot is due when the updates are this many times as large.
const UPDATES_TO_SNAPSHOT_RATIO: usize = 16;

/// Whether offsets are settled, and their delivery count.
type Delivery = (bool, i16);
const UNDELIVERED: Delivery = (false, 0);

#[derive(Debug, Default, PartialEq)]
pub(crate) struct StoredState {
    pub(crate) state: SharePartitionState,
    /// The size of the latest record of each slot, even if a snapshot has superseded it.
    slots: BTreeMap<i16, usize>,
    next_slot: i16,
}

impl StoredState {
    /// Stores a later version of the state, as an update if that is worthwhile and every broker can read it.
    pub(super) fn update(&mut self, op: &mut Operation, key: Partition, new: SharePartitionState) {
        let ranges = combine(&self.state.ranges, &new.ranges, new.start_offset, |old, new| {
            (old != new).then(|| new.unwrap_or(UNDELIVERED))
        });
        let size = ranges.len() + RECORD_OVERHEAD;
        let earlier: usize = self.slots.range(..self.next_slot).map(|(_, size)| size).sum();
        let is_worthwhile = 2 * ranges.len() < new.ranges.len()
            && earlier + size <= UPDATES_TO_SNAPSHOT_RATIO * new.ranges.len();
        if !is_worthwhile || self.next_slot >= MAX_UPDATES || !op.cx.image.share_updates_enabled() {
            return self.replace(op, key, new);
        }
        op.write(Key::ShareUpdate(key, self.next_slot), &SharePartitionState { ranges, ..new });
        self.slots.insert(self.next_slot, size);
        self.next_slot += 1;
        self.state = new;
    }

    /// Stores a snapshot. Large updates are deleted, because their slots may never be used again.
    pub(super) fn replace(&mut self, op: &mut Operation, key: Partition, new: SharePartitionState) {
        op.write(Key::SharePartition(key), &new);
        for (slot, _) in self.slots.extract_if(.., |_, size| *size > 2 * RECORD_OVERHEAD) {
            op.tombstone(Key::ShareUpdate(key, slot));
        }
        self.next_slot = 0;
        self.state = new;
    }

    /// The tombstones may take several batches. If only the first ones commit, an earlier state remains.
    pub(super) fn delete(self, op: &mut Operation, key: Partition) {
        self.slots.keys().rev().for_each(|slot| op.tombstone(Key::ShareUpdate(key, *slot)));
        op.tombstone(Key::SharePartition(key));
    }
}

/// The records of one partition that a load has read so far.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct StateRecords {
    snapshot: Option<SharePartitionState>,
    /// The updates that follow the snapshot in the log, by slot.
    updates: BTreeMap<i16, SharePartitionState>,
    slots: BTreeMap<i16, usize>,
}

impl StateRecords {
    pub(crate) fn replay_snapshot(&mut self, snapshot: SharePartitionState) {
        self.snapshot = Some(snapshot);
        self.updates.clear();
    }

    pub(crate) fn replay_update(&mut self, slot: i16, update: SharePartitionState) {
        self.slots.insert(slot, update.ranges.len() + RECORD_OVERHEAD);
        self.updates.insert(slot, update);
    }

    pub(crate) fn remove_update(&mut self, slot: i16) {
        self.slots.remove(&slot);
        self.updates.remove(&slot);
    }

    pub(crate) fn assemble(self) -> Option<StoredState> {
        let next_slot = self.updates.keys().next_back().map_or(0, |slot| slot.saturating_add(1));
        let state = self.updates.into_values().fold(self.snapshot?, |state, update| {
            let ranges = combine(&state.ranges, &update.ranges, update.start_offset, |old, new| {
                new.or(old).filter(|it| *it != UNDELIVERED)
            });
            SharePartitionState { ranges, ..update }
        });
        Some(StoredState { state, slots: self.slots, next_slot })
    }
}

/// Gives each offset from `start` on what `select` makes of its entries in two ascending lists.
fn combine(
    mut old: &[DeliveryRange],
    mut new: &[DeliveryRange],
    start: i64,
    select: impl Fn(Option<Delivery>, Option<Delivery>) -> Option<Delivery>,
) -> Vec<DeliveryRange> {
    let mut combined = Vec::<DeliveryRange>::new();
    let mut first_offset = start;
    while first_offset < i64::MAX {
        let (in_old, old_end) = seek(&mut old, first_offset);
        let (in_new, new_end) = seek(&mut new, first_offset);
        let end_offset = old_end.min(new_end);
        if let Some((settled, delivery_count)) = select(in_old, in_new) {
            let continued = combined.last_mut().filter(|last| {
                (last.end_offset, last.settled, last.delivery_count)
                    == (first_offset, settled, delivery_count)
            });
            match continued {
                Some(last) => last.end_offset = end_offset,
                None => combined.push(DeliveryRange { first_offset, end_offset, settled, delivery_count }),
            }
        }
        first_offset = end_offset;
    }
    combined
}

/// Drops the ranges below `offset`. Returns its entry, and the next offset that may have another.
fn seek(ranges: &mut &[DeliveryRange], offset: i64) -> (Option<Delivery>, i64) {
    loop {
        match *ranges {
            [] => return (None, i64::MAX),
            [range, rest @ ..] if range.end_offset <= offset => *ranges = rest,
            [range, ..] if offset < range.first_offset => return (None, range.first_offset),
            [range, ..] => return (Some((range.settled, range.delivery_count)), range.end_offset),
        }
    }
}
