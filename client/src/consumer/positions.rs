//! The consumer's position in each partition, shared by the application and the fetcher. A seek, truncation
//! or assignment increments the partition's generation, which invalidates buffered and in-flight data.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minikafka_model::{BrokerId, LeaderEpoch, Offset, PartitionIndex, WallMs};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::progress::Progress;
use crate::config::OffsetReset;
use crate::coordinator::{CommittedOffset, Offsets, TopicPartition};

/// Fetching of a partition pauses while this many of its responses are buffered.
pub(super) const MAX_BUFFERED: usize = 2;

/// Where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At the log start offset.
    Earliest,
    /// At the end of the committed records.
    Latest,
    /// At this offset.
    At(Offset),
    /// At the first record with this timestamp or a later one.
    Time(WallMs),
}

impl Start {
    /// Where `auto.offset.reset` starts. `None` leaves it to the application.
    pub(crate) fn of_policy(policy: OffsetReset) -> Option<Start> {
        match policy {
            OffsetReset::Earliest => Some(Start::Earliest),
            OffsetReset::Latest => Some(Start::Latest),
            OffsetReset::None => None,
        }
    }
}

/// A topic name and partition index.
pub(super) type PartitionKey = (Arc<str>, PartitionIndex);

/// The fetch state of a partition.
#[derive(Debug)]
pub(super) struct Position {
    pub(super) generation: u64,
    /// Offset of the next record that the application gets, once known.
    pub(super) next: Option<Offset>,
    /// Epoch of the last record that the application got.
    pub(super) last_epoch: Option<LeaderEpoch>,
    pub(super) progress: Progress,
    /// A start position that has not been resolved to an offset yet.
    pub(super) start: Option<Start>,
    /// The next offset to fetch, after the buffered records.
    pub(super) fetch_at: Offset,
    /// Epoch of the last batch before `fetch_at`.
    pub(super) fetch_epoch: Option<LeaderEpoch>,
    /// The latest leader epoch against which `fetch_at` was validated.
    pub(super) validated: Option<LeaderEpoch>,
    pub(super) paused: bool,
    /// The offset is out of range and the application must seek.
    pub(super) lost: bool,
    /// The broker with a request in flight for this partition.
    pub(super) requested: Option<BrokerId>,
    /// The id of that request. Responses to earlier requests are ignored.
    pub(super) request: u64,
    pub(super) buffered: usize,
    /// The number of the last response that had records for this partition, or 0.
    pub(super) last_served: u64,
    /// The end of the retry backoff.
    pub(super) not_before: Option<Instant>,
    /// When the partition was first found missing from the metadata.
    pub(super) missing_since: Option<Instant>,
    /// Offsets from the last response.
    pub(super) high_watermark: Option<Offset>,
    pub(super) end: Option<Offset>,
    pub(super) log_start: Option<Offset>,
    /// The preferred read replica and when that preference expires.
    pub(super) near: Option<(BrokerId, Instant)>,
}

impl Position {
    pub(super) fn new(generation: u64, start: Start) -> Position {
        let mut position = Position {
            generation,
            next: None,
            last_epoch: None,
            progress: Progress::default(),
            start: Some(start),
            fetch_at: Offset::ZERO,
            fetch_epoch: None,
            validated: None,
            paused: false,
            lost: false,
            requested: None,
            request: 0,
            buffered: 0,
            last_served: 0,
            not_before: None,
            missing_since: None,
            high_watermark: None,
            end: None,
            log_start: None,
            near: None,
        };
        if let Start::At(offset) = start {
            position.move_to(offset, None);
        }
        position
    }

    /// Records a request to `broker` and returns its id.
    pub(super) fn send_request(&mut self, broker: BrokerId) -> u64 {
        self.requested = Some(broker);
        self.request += 1;
        self.request
    }

    /// Whether the request in flight went to a broker that no longer serves the partition and may be stalled.
    pub(super) fn is_request_stale(&self, leader: Option<BrokerId>) -> bool {
        let is_near = |broker| self.near.is_some_and(|(near, _)| near == broker);
        self.requested
            .is_some_and(|requested| leader.is_some_and(|leader| leader != requested) && !is_near(requested))
    }

    /// Moves to an offset and invalidates fetched data.
    pub(super) fn move_to(&mut self, offset: Offset, epoch: Option<LeaderEpoch>) {
        self.start = None;
        self.next = Some(offset);
        self.last_epoch = epoch;
        self.fetch_at = offset;
        self.fetch_epoch = epoch;
        self.end = None;
        self.progress.moved_to(offset, epoch);
    }

    /// Returns the position in the form of a commit, if it is known.
    fn to_commit(&self) -> Option<CommittedOffset> {
        Some(CommittedOffset { leader_epoch: self.last_epoch, ..self.next?.into() })
    }

    /// Whether the position has reached the end offset of the last response.
    fn is_at_end(&self) -> bool {
        match (self.next, self.end) {
            (Some(next), Some(end)) => self.buffered == 0 && next >= end,
            _ => false,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) partitions: BTreeMap<PartitionKey, Position>,
    generation: u64,
}

impl Table {
    /// Returns the partition's state if its generation matches.
    pub(super) fn current(&mut self, place: &PartitionKey, generation: u64) -> Option<&mut Position> {
        self.partitions.get_mut(place).filter(|position| position.generation == generation)
    }

    /// Completes the request in flight and returns the partition's state, unless the response is stale.
    pub(super) fn responded(
        &mut self,
        place: &PartitionKey,
        generation: u64,
        request: u64,
    ) -> Option<&mut Position> {
        let position = self.current(place, generation).filter(|position| position.request == request)?;
        position.requested = None;
        Some(position)
    }

    /// Replaces a partition's state, except that it stays paused and keeps its stored offset.
    fn restart(&mut self, place: PartitionKey, start: Start) -> &mut Position {
        let (paused, mut progress) =
            self.partitions.remove(&place).map(|before| (before.paused, before.progress)).unwrap_or_default();
        if let Start::At(offset) = start {
            progress.moved_to(offset, None);
        }
        let position = Position { paused, progress, ..Position::new(self.next_generation(), start) };
        self.partitions.entry(place).or_insert(position)
    }

    pub(super) fn next_generation(&mut self) -> u64 {
        self.generation += 1;
        self.generation
    }
}

/// A handle to a consumer's positions. It is cheap to clone and can be used while the stream is read.
#[derive(Debug, Clone, Default)]
pub struct Positions {
    pub(super) shared: Arc<SharedTable>,
}

#[derive(Debug, Default)]
pub(super) struct SharedTable {
    table: Mutex<Table>,
    /// Wakes the fetcher.
    pub(super) wake: Notify,
    /// Signals that records were consumed or a response arrived.
    pub(super) progress: Notify,
}

impl Positions {
    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.shared.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, topic: &str, partition: i32, change: impl FnOnce(&mut Position) -> T) -> Option<T> {
        let place = (Arc::from(topic), PartitionIndex(partition));
        let changed = self.table().partitions.get_mut(&place).map(change);
        self.shared.wake.notify_one();
        changed
    }

    /// Assigns a partition, or seeks if it is already assigned.
    pub fn assign(&self, topic: &str, partition: i32, start: Start) {
        self.table().restart((Arc::from(topic), PartitionIndex(partition)), start);
        self.shared.wake.notify_one();
    }

    /// Assigns a partition at its committed offset, or else according to `policy`.
    pub(crate) fn assign_committed(
        &self,
        (topic, partition): &TopicPartition,
        committed: Option<&CommittedOffset>,
        policy: OffsetReset,
    ) {
        let mut table = self.table();
        let position = table.restart((Arc::from(topic.as_str()), PartitionIndex(*partition)), Start::Latest);
        position.start = Start::of_policy(policy);
        position.progress.stored = committed.cloned();
        match committed {
            Some(committed) => position.move_to(committed.offset, committed.leader_epoch),
            None => position.lost = position.start.is_none(),
        }
        self.shared.wake.notify_one();
    }

    /// Whether a partition has neither a position nor a start to resolve.
    pub(crate) fn is_unset(&self, (topic, partition): &TopicPartition) -> bool {
        self.change(topic, *partition, |position| position.next.is_none() && position.start.is_none())
            == Some(true)
    }

    /// Returns the known positions in the form of a commit.
    pub(crate) fn to_offsets(&self) -> Offsets {
        self.offsets(Position::to_commit)
    }

    /// Returns the stored offsets in the form of a commit.
    pub(crate) fn stored(&self) -> Offsets {
        self.offsets(|position| position.progress.to_commit(position.to_commit()))
    }

    /// Marks a record as processed, and returns its partition's stored offset unless the record is stale.
    pub(crate) fn store(
        &self,
        place: &(Arc<str>, PartitionIndex),
        offset: Offset,
        epoch: Option<LeaderEpoch>,
    ) -> Option<CommittedOffset> {
        let mut table = self.table();
        let position = table.partitions.get_mut(place)?;
        position.progress.store(offset, epoch, position.next?).cloned()
    }

    /// Replaces the stored offsets of assigned partitions.
    pub(crate) fn set_stored(&self, offsets: &Offsets) {
        for ((topic, partition), offset) in offsets {
            self.change(topic, *partition, |position| position.progress.stored = Some(offset.clone()));
        }
    }

    fn offsets(&self, offset_of: fn(&Position) -> Option<CommittedOffset>) -> Offsets {
        let table = self.table();
        let known = table.partitions.iter().filter_map(|((topic, partition), position)| {
            Some(((topic.to_string(), partition.0), offset_of(position)?))
        });
        known.collect()
    }

    /// Removes a partition. Returns `false` if it was not assigned.
    pub fn unassign(&self, topic: &str, partition: i32) -> bool {
        let place = (Arc::from(topic), PartitionIndex(partition));
        let removed = self.table().partitions.remove(&place).is_some();
        self.shared.progress.notify_waiters();
        removed
    }

    /// Moves the position. Returns `false` if the partition is not assigned.
    pub fn seek(&self, topic: &str, partition: i32, to: Start) -> bool {
        let place = (Arc::from(topic), PartitionIndex(partition));
        let mut table = self.table();
        let assigned = table.partitions.contains_key(&place);
        if assigned {
            table.restart(place, to);
            self.shared.wake.notify_one();
        }
        assigned
    }

    /// Pauses fetching; buffered records are still delivered. Returns `false` if the partition is not
    /// assigned.
    pub fn pause(&self, topic: &str, partition: i32) -> bool {
        self.change(topic, partition, |position| position.paused = true).is_some()
    }

    /// Resumes fetching. Returns `false` if the partition is not assigned.
    pub fn resume(&self, topic: &str, partition: i32) -> bool {
        self.change(topic, partition, |position| position.paused = false).is_some()
    }

    /// Returns the offset of the next record, if it is known yet.
    pub fn position(&self, topic: &str, partition: i32) -> Option<Offset> {
        let place = (Arc::from(topic), PartitionIndex(partition));
        self.table().partitions.get(&place)?.next
    }

    /// Returns the distance from the position to the visible end offset, or `None` before the first response.
    pub fn lag(&self, topic: &str, partition: i32) -> Option<u64> {
        let place = (Arc::from(topic), PartitionIndex(partition));
        let table = self.table();
        let position = table.partitions.get(&place)?;
        let lag = position.end?.since(position.next?);
        Some(u64::try_from(lag).unwrap_or(0))
    }

    /// Returns the preferred read replica, if the leader selected one for `client.rack` (KIP-392).
    pub fn near_replica(&self, topic: &str, partition: i32) -> Option<BrokerId> {
        let place = (Arc::from(topic), PartitionIndex(partition));
        let (near, until) = self.table().partitions.get(&place)?.near?;
        (until > Instant::now()).then_some(near)
    }

    /// The assigned partitions.
    pub fn assigned(&self) -> Vec<(String, i32)> {
        self.table().partitions.keys().map(|(topic, partition)| (topic.to_string(), partition.0)).collect()
    }

    /// Waits until each given partition has been read up to its offset.
    pub async fn reached(&self, topic: &str, ends: &BTreeMap<i32, Offset>) {
        loop {
            let progress = self.shared.progress.notified();
            tokio::pin!(progress);
            progress.as_mut().enable();
            let has = |(partition, end): (&i32, &Offset)| {
                self.position(topic, *partition).is_some_and(|position| position >= *end)
            };
            if ends.iter().all(has) {
                return;
            }
            progress.await;
        }
    }

    /// Waits until every assigned partition has been read to its last reported end offset.
    pub async fn caught_up(&self) {
        self.caught_up_with(0).await;
    }

    /// Like [`Positions::caught_up`], but also waits until this many partitions are assigned.
    pub(crate) async fn caught_up_with(&self, least: usize) {
        let at_end = |table: &Table| {
            table.partitions.len() >= least && table.partitions.values().all(Position::is_at_end)
        };
        loop {
            let progress = self.shared.progress.notified();
            tokio::pin!(progress);
            progress.as_mut().enable();
            if at_end(&self.table()) {
                return;
            }
            progress.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seek_invalidates_in_flight_fetches() {
        let positions = Positions::default();
        positions.assign("t", 0, Start::At(Offset(5)));
        let place: PartitionKey = (Arc::from("t"), PartitionIndex(0));
        let before = positions.table().partitions[&place].generation;
        assert!(positions.seek("t", 0, Start::At(Offset(2))));
        assert_eq!(positions.position("t", 0), Some(Offset(2)));
        assert!(positions.table().current(&place, before).is_none());
        assert!(!positions.seek("t", 1, Start::Earliest), "not assigned");
    }

    #[test]
    fn lag_is_known_after_the_first_response() {
        let positions = Positions::default();
        positions.assign("t", 0, Start::At(Offset(5)));
        assert_eq!(positions.lag("t", 0), None);
        let place: PartitionKey = (Arc::from("t"), PartitionIndex(0));
        positions.table().partitions.get_mut(&place).expect("assigned").end = Some(Offset(9));
        assert_eq!(positions.lag("t", 0), Some(4));
    }
}
