//! The records that hold one partition's delivery state: a snapshot, and the updates that follow it.
//!
//! A share group's state lists ranges of offsets that are settled (never to be delivered again) or have a
//! delivery count. The partition's leader always sends all of them. To keep the log small, the coordinator
//! writes an *update* where it can, which has only the ranges that have changed.
//!
//! The topic is compacted, so updates with the same key would replace each other. Each update therefore has a
//! *slot* number in its key, counted from 0 after each snapshot. Compaction keeps every update that is still
//! needed, and the number of keys stays bounded, because the updates after the next snapshot reuse the slots.
//!
//! ```text
//! written     snapshot  slot 0  slot 1  slot 2  snapshot  slot 0
//! compacted                     slot 1  slot 2  snapshot  slot 0
//! applied                                       snapshot  slot 0
//! ```

use std::collections::BTreeMap;

use minikafka_wire::consumer_offsets::{DeliveryRange, SharePartitionState};

use crate::consumer::partitions::Partition;
use crate::operation::Operation;
use crate::record::Key;

/// The most updates between two snapshots.
const MAX_UPDATES: i16 = 500;
/// The size of a record without any ranges, in a batch of its own. All sizes in this file are counted in
/// ranges, so this overhead is about as large as 8 ranges.
const RECORD_OVERHEAD: usize = 8;
/// A snapshot is due when the updates since the last one are this many times as large as a new snapshot.
const UPDATES_TO_SNAPSHOT_RATIO: usize = 16;
/// An update above this size is deleted when a snapshot supersedes it.
const LARGE_UPDATE: usize = 2 * RECORD_OVERHEAD;

/// The state that all offsets of a stored range have: whether they are settled, and their delivery count.
#[derive(Clone, Copy, PartialEq)]
struct Delivery {
    settled: bool,
    count: i16,
}

/// Offsets that are not settled and have no deliveries. A snapshot leaves them out. An update lists them, to
/// erase what an earlier record said.
const UNDELIVERED: Delivery = Delivery { settled: false, count: 0 };

impl Delivery {
    fn of(range: &DeliveryRange) -> Delivery {
        Delivery { settled: range.settled, count: range.delivery_count }
    }
}

/// One partition's delivery state on the coordinator, and which update records it has in the log.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct StoredState {
    /// The snapshot with all updates applied.
    pub(crate) state: SharePartitionState,
    /// The size of the latest update record in each slot. This includes updates that a snapshot has
    /// superseded, because they stay in the log until they are overwritten or deleted.
    slots: BTreeMap<i16, usize>,
    /// The slot of the next update. The lower slots hold the updates since the latest snapshot.
    next_slot: i16,
}

impl StoredState {
    /// Stores a later version of the state. It writes an update if that has less than half as many ranges as
    /// a snapshot, no snapshot is due, and every broker's release can read updates. Otherwise it writes a
    /// snapshot.
    pub(super) fn update(&mut self, op: &mut Operation, key: Partition, new: SharePartitionState) {
        let ranges = changed_ranges(&self.state, &new);
        let size = ranges.len() + RECORD_OVERHEAD;
        let earlier_updates: usize = self.slots.range(..self.next_slot).map(|(_, size)| size).sum();

        let saves_half = 2 * ranges.len() < new.ranges.len();
        let is_snapshot_due = self.next_slot >= MAX_UPDATES
            || earlier_updates + size > UPDATES_TO_SNAPSHOT_RATIO * new.ranges.len();
        if !saves_half || is_snapshot_due {
            self.replace(op, key, new);
            return;
        }

        debug_assert_eq!(new.state_epoch, self.state.state_epoch, "a state epoch begins with a snapshot");
        op.write(Key::ShareUpdate(key, self.next_slot), &SharePartitionState { ranges, ..new });
        self.slots.insert(self.next_slot, size);
        self.next_slot += 1;
        self.state = new;
    }

    /// Stores a snapshot. Large updates are deleted, because their slots may never be used again.
    pub(super) fn replace(&mut self, op: &mut Operation, key: Partition, new: SharePartitionState) {
        op.write(Key::SharePartition(key), &new);
        for (slot, _) in self.slots.extract_if(.., |_, size| *size > LARGE_UPDATE) {
            op.tombstone(Key::ShareUpdate(key, slot));
        }
        self.next_slot = 0;
        self.state = new;
    }

    /// Deletes all records, from the last update back to the snapshot. The tombstones may take several
    /// batches. If only the first ones commit, what remains is then a state that once existed.
    pub(super) fn delete(self, op: &mut Operation, key: Partition) {
        for slot in self.slots.keys().rev() {
            op.tombstone(Key::ShareUpdate(key, *slot));
        }
        op.tombstone(Key::SharePartition(key));
    }
}

/// The records of one partition that a load has read so far.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct StateRecords {
    snapshot: Option<SharePartitionState>,
    /// The updates that follow the snapshot in the log, by slot.
    updates: BTreeMap<i16, SharePartitionState>,
    /// The size of each slot's record. Superseded ones stay listed, so that they can be deleted later.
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

    /// Applies the updates to the snapshot. Without a snapshot there is no state.
    pub(crate) fn assemble(self) -> Option<StoredState> {
        let next_slot = self.updates.keys().next_back().map_or(0, |slot| slot.saturating_add(1));
        let mut state = self.snapshot?;
        for update in self.updates.values() {
            state = apply_update(&state, update);
        }
        Some(StoredState { state, slots: self.slots, next_slot })
    }
}

/// The ranges of the update that leads from `old` to `new`.
fn changed_ranges(old: &SharePartitionState, new: &SharePartitionState) -> Vec<DeliveryRange> {
    combine(&old.ranges, &new.ranges, new.start_offset, |before, after| {
        if before == after { None } else { Some(after.unwrap_or(UNDELIVERED)) }
    })
}

/// The state after an update. Offsets that the update does not list stay as they were.
fn apply_update(state: &SharePartitionState, update: &SharePartitionState) -> SharePartitionState {
    let ranges = combine(&state.ranges, &update.ranges, update.start_offset, |before, changed| {
        changed.or(before).filter(|delivery| *delivery != UNDELIVERED)
    });
    SharePartitionState { ranges, ..*update }
}

/// Merges two ascending lists of ranges, from the offset `start` on. The offsets are cut into pieces at every
/// range boundary of either list. For each piece, `select` gets its state in `old` and in `new` (`None` where
/// a list has no range), and returns its state in the result, or `None` to leave it out. Adjacent pieces with
/// the same state are joined.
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

        if let Some(delivery) = select(in_old, in_new) {
            let Delivery { settled, count: delivery_count } = delivery;
            match combined.last_mut() {
                Some(last) if last.end_offset == first_offset && Delivery::of(last) == delivery => {
                    last.end_offset = end_offset;
                }
                _ => combined.push(DeliveryRange { first_offset, end_offset, settled, delivery_count }),
            }
        }
        first_offset = end_offset;
    }
    combined
}

/// Drops the ranges that end at or before `offset`. Returns the state of that offset (`None` if no range
/// covers it), and the offset at which that state ends.
fn seek(ranges: &mut &[DeliveryRange], offset: i64) -> (Option<Delivery>, i64) {
    loop {
        match *ranges {
            [] => return (None, i64::MAX),
            [range, rest @ ..] if range.end_offset <= offset => *ranges = rest,
            [range, ..] if offset < range.first_offset => return (None, range.first_offset),
            [range, ..] => return (Some(Delivery::of(range)), range.end_offset),
        }
    }
}
