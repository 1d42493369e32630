//! The partitions that a broker leads for share groups.
//!
//! The handlers of ShareFetch and ShareAcknowledge call [`ShareLeader`], which passes each request to the
//! [`SharePartition`] for its group and partition. A `SharePartition` is created by the first fetch, loads
//! its state from the group's coordinator, and is dropped when nothing needs it. Its *position* is the first
//! offset that a fetch may acquire, and its *window* is the range of records in flight.
//! `session_lifecycle.rs` and `turns.rs` have the methods that concern sessions.
//!
//! A fetch has two steps, so that the log is read without a lock on this state:
//! [`ShareLeader::read_position`] says where to read, and [`ShareLeader::acquire_records`] locks the records
//! that are still available.
//!
//! Every `leader_epoch` here is the epoch since which this broker has led the partition without a gap. The
//! partition's current leader epoch can be higher, because reassigning a follower raises it too. The leader
//! stays the same in that case, so the members keep their locks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::SeededBug;
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset, SpareCapacity, TopicPartition};
use minikafka_wire::consumer_offsets::SharePartitionState;

use super::acknowledgements::Acknowledgements;
use super::acquisition::{Acquisition, FetchLimits};
use super::fetched::LogBatch;
use super::partition::{ShareOutput, SharePartition, Shared, StateCall};
use super::session::{Session, SessionKey, SessionPartition};
use super::settings::ShareSettings;
use super::window::ShareCounts;

/// A tick visits every partition, so ticks are at least this far apart.
const MIN_TICK: Duration = Duration::from_millis(10);

/// One share group's sessions and partitions on this broker. It exists while either map has an entry.
#[derive(Debug)]
pub(super) struct Group<W> {
    /// By member id.
    pub(super) sessions: BTreeMap<Arc<str>, Session<W>>,
    /// The partitions that are being fetched, or that still have locks or changes to store.
    pub(super) partitions: BTreeMap<TopicPartition, SharePartition<W>>,
}

/// A broker's part in share groups as a partition leader. `W` identifies a waiting request.
#[derive(Debug)]
pub struct ShareLeader<W> {
    pub(super) groups: BTreeMap<Arc<str>, Group<W>>,
    pub(super) shared: Shared<W>,
    /// The most sessions that this broker accepts.
    pub(super) max_sessions: usize,
    /// The number of sessions in all groups.
    pub(super) sessions: usize,
    /// The sum of the partition counts of all sessions.
    pub(super) session_partitions: usize,
    /// The single timer of all partitions. It may fire when nothing is due any more.
    wake: Option<Mono>,
}

impl<W> ShareLeader<W> {
    /// Creates a leader without sessions. An acknowledgement fails if it is not stored within
    /// `write_timeout`.
    pub fn new(max_sessions: usize, write_timeout: Duration, seeded: Option<SeededBug>) -> ShareLeader<W> {
        ShareLeader {
            groups: BTreeMap::new(),
            shared: Shared {
                outputs: Vec::new(),
                counts: ShareCounts::default(),
                write_timeout,
                seeded,
                last_call: 0,
            },
            max_sessions,
            sessions: 0,
            session_partitions: 0,
            wake: None,
        }
    }

    /// Applies acknowledgements, and completes `request` when they are stored. If the local replica is not
    /// the leader, pass its error as `leader_epoch`.
    pub fn acknowledge_records(
        &mut self,
        now: Mono,
        target: SessionPartition,
        leader_epoch: Result<LeaderEpoch, ErrorCode>,
        settings: &ShareSettings,
        acknowledgements: &Acknowledgements,
        request: W,
    ) {
        let SessionPartition { key, at } = target;
        // The closure takes the request only if the partition can handle it. Otherwise it is failed below.
        let mut request = Some(request);
        let result = self.update(now, &key.group, at, |partition, shared| {
            partition.lead(leader_epoch?, settings, shared)?;
            let request = request.take().expect("it is taken once");
            partition.acknowledge(now, &key.member, acknowledgements, request, shared);
            Ok(())
        });

        // The partition has not taken the request: it is not led here, or has no state in memory.
        if let Some(request) = request {
            let code = result.and_then(Result::err).unwrap_or(ErrorCode::UnknownTopicOrPartition);
            self.shared.complete(request, code);
        }
    }

    /// Returns those of `partitions` for which no [`ShareLeader::read_position`] has started a load.
    pub fn unloaded(&self, key: &SessionKey, partitions: &[TopicPartition]) -> Vec<TopicPartition> {
        let Some(group) = self.groups.get(&key.group) else { return Vec::new() };
        partitions.iter().copied().filter(|at| !group.partitions.contains_key(at)).collect()
    }

    /// Returns the offset at which to read, and the expected size of a record. The first call starts to load
    /// the partition's state.
    ///
    /// Returns `None` while the state is being loaded or too many records are in flight, and if the session
    /// no longer fetches the partition.
    ///
    /// # Errors
    /// Returns NOT_LEADER_OR_FOLLOWER if the partition has a later leader.
    pub fn read_position(
        &mut self,
        now: Mono,
        target: SessionPartition,
        leader_epoch: LeaderEpoch,
        settings: &ShareSettings,
    ) -> Result<Option<(Offset, Option<usize>)>, ErrorCode> {
        let SessionPartition { key, at } = target;
        let Some(group) = self.group_if_fetching(key, at) else { return Ok(None) };
        group.partitions.entry(at).or_insert_with(|| SharePartition::new(leader_epoch, *settings));

        let position = self.update(now, &key.group, at, |partition, shared| {
            partition.lead(leader_epoch, settings, shared)?;
            Ok(partition.position().map(|offset| (offset, partition.record_bytes)))
        });
        position.unwrap_or(Ok(None))
    }

    /// Locks records of the batches that were read at `from` in `leader_epoch`. The result may be empty: the
    /// batches may be markers, or another member may have been faster.
    pub fn acquire_records(
        &mut self,
        now: Mono,
        target: SessionPartition,
        leader_epoch: LeaderEpoch,
        from: Offset,
        batches: &[LogBatch],
        limits: FetchLimits,
    ) -> Acquisition {
        let SessionPartition { key, at } = target;
        if self.group_if_fetching(key, at).is_none() {
            return Acquisition::default();
        }

        let acquired = self.update(now, &key.group, at, |partition, shared| {
            // In another leadership, the log may have other records at these offsets.
            if partition.leader_epoch != leader_epoch {
                return Acquisition::default();
            }
            let acquired = partition.acquire(now, &key.member, from, batches, limits);
            shared.counts.acquired += acquired.count;
            acquired
        });
        let acquired = acquired.unwrap_or_default();

        // Fetches take turns in the order of `last_served` (`turns.rs`). The broker's total of acquired
        // records only grows, so storing it puts this member behind all others.
        let total = self.shared.counts.acquired;
        if acquired.count > 0
            && let Some(session) = self.session(key)
        {
            session.last_served = total;
        }
        acquired
    }

    /// Drops the part of the window that is outside `log`, the range of offsets that the log has. Call it
    /// after a read found the position out of range.
    pub fn fit_to_log(
        &mut self,
        now: Mono,
        target: SessionPartition,
        leader_epoch: LeaderEpoch,
        log: Range<Offset>,
    ) {
        let SessionPartition { key, at } = target;
        self.update(now, &key.group, at, |partition, _| {
            if partition.leader_epoch == leader_epoch
                && let Some(window) = &mut partition.window
            {
                window.fit(log);
            }
        });
    }

    /// Handles the coordinator's response to a call: the state for a load, and `None` for a write. A call
    /// that gets no response times out, and is repeated.
    pub fn complete(
        &mut self,
        now: Mono,
        call: &StateCall,
        result: Result<Option<SharePartitionState>, ErrorCode>,
    ) {
        self.complete_with(now, call, result, &[]);
    }

    /// Like [`ShareLeader::complete`], but also detects that an unclean election has replaced records which a
    /// loaded state refers to. `epochs` has the first offset of each leader epoch of the log.
    pub fn complete_with(
        &mut self,
        now: Mono,
        call: &StateCall,
        result: Result<Option<SharePartitionState>, ErrorCode>,
        epochs: &[(LeaderEpoch, Offset)],
    ) {
        self.update(now, &call.group, call.at, |partition, shared| {
            partition.complete(now, call.id, result, epochs, shared);
        });
    }

    /// Expires record locks, times out acknowledgements, and repeats failed calls to the coordinator.
    pub fn tick(&mut self, now: Mono) {
        if self.wake.take_if(|wake| *wake <= now).is_none() {
            return;
        }

        // The timer is now unset, and each partition sets it again.
        let groups = self.groups.iter();
        let all = groups.flat_map(|(id, group)| group.partitions.keys().map(|at| (Arc::clone(id), *at)));
        for (id, at) in all.collect::<Vec<_>>() {
            self.refresh(now, &id, at);
        }
        self.wake = self.wake.map(|wake| wake.max(now.after(MIN_TICK)));
    }

    /// Returns when to call [`ShareLeader::tick`] next.
    pub fn next_wake(&self) -> Option<Mono> {
        self.wake
    }

    /// Takes the outputs of the preceding calls.
    pub fn outputs(&mut self) -> impl Iterator<Item = ShareOutput<W>> {
        self.shared.outputs.release_spare_capacity();
        self.shared.outputs.drain(..)
    }

    /// Returns the counters, and the numbers of sessions and of partitions with state in memory.
    pub fn statistics(&self) -> (ShareCounts, usize, usize) {
        let partitions = self.groups.values().map(|group| group.partitions.len()).sum();
        (self.shared.counts, self.sessions, partitions)
    }

    pub(super) fn session(&mut self, key: &SessionKey) -> Option<&mut Session<W>> {
        self.groups.get_mut(&key.group)?.sessions.get_mut(&key.member)
    }

    /// Returns the sender's group, if its session is still on this connection and includes this partition. A
    /// fetch that has waited must not lock records for a session that has ended or moved.
    fn group_if_fetching(&mut self, key: &SessionKey, at: TopicPartition) -> Option<&mut Group<W>> {
        let session = self.session(key)?;
        let is_fetching = session.connection == key.connection && session.partitions.contains(&at);
        if is_fetching { self.groups.get_mut(&key.group) } else { None }
    }

    /// Runs [`Self::update`] without a change, which handles the partition's timeouts and drops it if it is
    /// unused.
    pub(super) fn refresh(&mut self, now: Mono, id: &Arc<str>, at: TopicPartition) {
        self.update(now, id, at, |_, _| ());
    }

    /// Changes a partition of the group `id`, and does what must follow any change: wakes fetches, calls the
    /// coordinator, sets the timer and drops what is unused. Returns `None` if the partition is not in
    /// memory.
    pub(super) fn update<T>(
        &mut self,
        now: Mono,
        id: &Arc<str>,
        at: TopicPartition,
        change: impl FnOnce(&mut SharePartition<W>, &mut Shared<W>) -> T,
    ) -> Option<T> {
        let Group { sessions, partitions } = self.groups.get_mut(id)?;
        let partition = partitions.get_mut(&at)?;
        let shared = &mut self.shared;

        let before = partition.position();
        // The timer can be late, and no request may use a lock that has expired.
        partition.expire_locks(now, &mut shared.counts);
        let result = change(partition, shared);
        partition.assert_invariants();

        // Wake the waiting fetches if records have become available without a new write to the log. The
        // position goes from `None` to `Some` after a load or when a full window has space again, and it
        // moves back when records are released. New writes need no check here, because the log wakes those
        // fetches.
        let has_more_to_offer = match (before, partition.position()) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(before), Some(after)) => after < before,
        };
        let mut fetchers =
            sessions.values_mut().filter(|session| session.partitions.contains(&at)).peekable();
        let is_fetched = fetchers.peek().is_some();
        if has_more_to_offer {
            for session in fetchers {
                session.wake_fetch(shared);
            }
        }

        if !is_fetched && partition.is_idle() {
            partitions.remove(&at);
            self.drop_if_unused(id);
        } else {
            let wake = partition.drive(now, id, at, is_fetched, shared);
            self.wake = wake.into_iter().chain(self.wake).min();
        }
        Some(result)
    }

    /// Forgets the group `id` if it has neither sessions nor partitions here.
    pub(super) fn drop_if_unused(&mut self, id: &str) {
        if self.groups.get(id).is_some_and(|group| group.sessions.is_empty() && group.partitions.is_empty()) {
            self.groups.remove(id);
        }
    }
}
