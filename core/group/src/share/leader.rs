//! The share sessions of a broker, and the partitions that it leads for them.
//!
//! A fetch has two steps, so that the log is read without a lock on this state: [`ShareLeader::read_position`]
//! says where to read, and [`ShareLeader::acquire_records`] locks the records that are still available.
//!
//! Every `leader_epoch` here is the first epoch of the replica's unbroken leadership. Moving a follower raises
//! the partition's epoch but not that one, and so ends no lock.

use std::collections::{BTreeMap, BTreeSet};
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
use super::record_state::Lock;
use super::settings::ShareSettings;
use super::window::ShareCounts;
use crate::limits::{MAX_SHARE_MEMBER_ID_BYTES, MAX_SHARE_SESSION_PARTITIONS, MAX_STRING_BYTES};

/// The session epoch of a fetch that opens a session, or replaces the member's earlier one.
pub const OPEN_SESSION: i32 = 0;
/// The session epoch of the last request.
pub const CLOSE_SESSION: i32 = -1;

/// A tick visits every partition, so ticks are at least this far apart.
const MIN_TICK: Duration = Duration::from_millis(10);

/// The sender of a ShareFetch or ShareAcknowledge request.
#[derive(Debug, Clone)]
pub struct SessionKey {
    group: Arc<str>,
    member: Arc<str>,
    connection: u64,
}

impl SessionKey {
    /// Validates the ids. `connection` is unique on this broker.
    ///
    /// # Errors
    /// INVALID_REQUEST if an id is null or too long, or the member id is empty.
    pub fn new(group: Option<&str>, member: Option<&str>, connection: u64) -> Result<SessionKey, ErrorCode> {
        let group = group.filter(|id| id.len() <= MAX_STRING_BYTES);
        let member = member.filter(|id| (1..=MAX_SHARE_MEMBER_ID_BYTES).contains(&id.len()));
        let (group, member) = group.zip(member).ok_or(ErrorCode::InvalidRequest)?;
        Ok(SessionKey { group: group.into(), member: member.into(), connection })
    }

    /// The share group.
    pub fn group(&self) -> &str {
        &self.group
    }
}

/// The partition of a session that a request is about.
#[derive(Debug, Clone, Copy)]
pub struct SessionPartition<'a> {
    /// The sender.
    pub key: &'a SessionKey,
    /// The partition.
    pub at: TopicPartition,
}

#[derive(Debug)]
struct Session<W> {
    /// The connection of the last request. The session ends with it.
    connection: u64,
    next_epoch: i32,
    partitions: BTreeSet<TopicPartition>,
    /// Those that the next response names even without records: they are new, or last had an error.
    unreported: BTreeSet<TopicPartition>,
    parked: Option<W>,
    /// The broker's count of acquired records when the member last got some. The lowest has the next turn.
    last_served: i64,
    /// Whether its fetch waits for records, and claims its turn.
    is_queued: bool,
    /// Whether its fetch has left records to another member.
    has_yielded: bool,
}

#[derive(Debug)]
struct Group<W> {
    sessions: BTreeMap<Arc<str>, Session<W>>,
    partitions: BTreeMap<TopicPartition, SharePartition<W>>,
}

/// A broker's part in share groups as a partition leader. `W` identifies a waiting request.
#[derive(Debug)]
pub struct ShareLeader<W> {
    groups: BTreeMap<Arc<str>, Group<W>>,
    shared: Shared<W>,
    max_sessions: usize,
    sessions: usize,
    session_partitions: usize,
    wake: Option<Mono>,
}

impl<W> ShareLeader<W> {
    /// An acknowledgement fails if it is not stored within `write_timeout`.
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

    /// Checks and advances the epoch of a session, or opens one. A member that opens its session again keeps
    /// its locks. After [`CLOSE_SESSION`], apply the acknowledgements and call [`ShareLeader::close`].
    ///
    /// # Errors
    /// The session is missing, has another epoch or would exceed the limit.
    pub fn enter(&mut self, now: Mono, key: &SessionKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == OPEN_SESSION && self.session(key).is_none() {
            if self.sessions >= self.max_sessions {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let new = || Group { sessions: BTreeMap::new(), partitions: BTreeMap::new() };
            let session = Session {
                connection: 0,
                next_epoch: 0,
                partitions: BTreeSet::new(),
                unreported: BTreeSet::new(),
                parked: None,
                last_served: 0,
                is_queued: false,
                has_yielded: false,
            };
            let group = self.groups.entry(Arc::clone(&key.group)).or_insert_with(new);
            group.sessions.insert(Arc::clone(&key.member), session);
            self.sessions += 1;
        }
        let session = self.session(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if ![OPEN_SESSION, CLOSE_SESSION, session.next_epoch].contains(&epoch) {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.connection = key.connection;
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        if epoch == OPEN_SESSION {
            let old = Vec::from_iter(session.partitions.iter().copied());
            self.change_session(now, key, &[], &old)?;
        }
        Ok(())
    }

    /// Adds and removes partitions, and returns those of the session. They need not exist or be led here,
    /// because the client's metadata may be newer.
    ///
    /// # Errors
    /// The sessions would have too many partitions. This one is closed.
    pub fn change_session(
        &mut self,
        now: Mono,
        key: &SessionKey,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
    ) -> Result<Vec<TopicPartition>, ErrorCode> {
        let group = self.groups.get_mut(&key.group).ok_or(ErrorCode::ShareSessionNotFound)?;
        let session = group.sessions.get_mut(&key.member).ok_or(ErrorCode::ShareSessionNotFound)?;
        let before = session.partitions.len();
        for at in added.iter().filter(|at| !session.partitions.contains(at)).collect::<Vec<_>>() {
            session.partitions.insert(*at);
            session.unreported.insert(*at);
            if let Some(partition) = group.partitions.get_mut(at) {
                partition.revalidate();
            }
        }
        for at in forgotten {
            session.partitions.remove(at);
            session.unreported.remove(at);
        }
        self.session_partitions = self.session_partitions + session.partitions.len() - before;
        let partitions = Vec::from_iter(session.partitions.iter().copied());
        for at in forgotten {
            self.update(now, &key.group, *at, |_, _| ());
        }
        if self.session_partitions > MAX_SHARE_SESSION_PARTITIONS {
            self.close(now, key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(partitions)
    }

    /// Returns the partitions that a fetch's response names even if they have neither records nor an error: those
    /// that are new in the session, and those that failed last time. `failed` are the ones that fail this time.
    pub fn take_unreported(
        &mut self,
        key: &SessionKey,
        failed: impl Iterator<Item = TopicPartition>,
    ) -> BTreeSet<TopicPartition> {
        let Some(session) = self.session(key) else { return BTreeSet::new() };
        let failed = failed.filter(|at| session.partitions.contains(at)).collect();
        std::mem::replace(&mut session.unreported, failed)
    }

    /// Ends a session, and releases the member's records.
    pub fn close(&mut self, now: Mono, key: &SessionKey) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        let Some(session) = group.sessions.remove(&key.member) else { return };
        self.sessions -= 1;
        self.session_partitions -= session.partitions.len();
        self.shared.outputs.extend(session.parked.map(|it| ShareOutput::Complete(it, ErrorCode::None)));
        for at in Vec::from_iter(group.partitions.keys().copied()) {
            self.update(now, &key.group, at, |partition, shared| {
                let window = partition.window.as_mut()?;
                let settings = &partition.settings;
                Some(window.release_where(|lock| lock.member == key.member, settings, &mut shared.counts))
            });
        }
        self.drop_if_unused(&key.group);
    }

    /// Closes the sessions of a connection that has ended.
    pub fn disconnect(&mut self, now: Mono, connection: u64) {
        let mut keys = Vec::new();
        for (id, group) in &self.groups {
            for (member, _) in group.sessions.iter().filter(|(_, it)| it.connection == connection) {
                keys.push(SessionKey { group: Arc::clone(id), member: Arc::clone(member), connection });
            }
        }
        for key in &keys {
            self.close(now, key);
        }
    }

    /// Applies acknowledgements, and completes `request` when they are stored. `leader_epoch` is the replica's.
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
        let mut request = Some(request);
        let result = self.update(now, &key.group, at, |partition, shared| {
            partition.lead(leader_epoch?, settings, shared)?;
            let request = request.take().expect("it is taken once");
            partition.acknowledge(now, &key.member, acknowledgements, request, shared);
            Ok(())
        });
        if let Some(request) = request {
            let code = result.and_then(Result::err).unwrap_or(ErrorCode::UnknownTopicOrPartition);
            self.shared.outputs.push(ShareOutput::Complete(request, code));
        }
    }

    /// Completes `request` when a partition of the session has another position. Call it before reading.
    /// Returns false if the session has ended or moved to another connection.
    pub fn park(&mut self, key: &SessionKey, request: W) -> bool {
        let Some(session) = self.session(key).filter(|it| it.connection == key.connection) else {
            return false;
        };
        session.parked = Some(request);
        true
    }

    /// Makes members that were served more recently yield to this one, until [`ShareLeader::dequeue`].
    pub fn enqueue(&mut self, key: &SessionKey) {
        if let Some(session) = self.session(key) {
            session.is_queued = true;
        }
    }

    /// Ends the wait of a fetch, and wakes those that have yielded.
    pub fn dequeue(&mut self, key: &SessionKey) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        for (member, session) in &mut group.sessions {
            session.is_queued &= *member != key.member;
            if std::mem::take(&mut session.has_yielded) {
                self.shared
                    .outputs
                    .extend(session.parked.take().map(|it| ShareOutput::Complete(it, ErrorCode::None)));
            }
        }
    }

    /// Whether the member may acquire records now, or must leave them to one that has waited longer. Otherwise
    /// the fetch whose acknowledgements free the window would always fill it again. With `overtake`, the others
    /// have not used their turn in time, and lose it until their next fetch.
    pub fn take_turn(&mut self, target: SessionPartition, overtake: bool) -> bool {
        let SessionPartition { key, at } = target;
        let Some(group) = self.groups.get_mut(&key.group) else { return true };
        let last_served = group.sessions.get(&key.member).map_or(0, |it| it.last_served);
        let mut ahead = group
            .sessions
            .values_mut()
            .filter(|it| it.is_queued && it.last_served < last_served && it.partitions.contains(&at));
        if overtake {
            for session in ahead {
                session.is_queued = false;
            }
            return true;
        }
        let must_yield = ahead.next().is_some();
        if let Some(session) = self.session(key) {
            session.has_yielded |= must_yield;
        }
        !must_yield
    }

    /// Returns those of `partitions` for which no [`ShareLeader::read_position`] has started a load.
    pub fn unloaded(&self, key: &SessionKey, partitions: &[TopicPartition]) -> Vec<TopicPartition> {
        let group = self.groups.get(&key.group);
        partitions
            .iter()
            .copied()
            .filter(|at| group.is_some_and(|it| !it.partitions.contains_key(at)))
            .collect()
    }

    /// Returns where to read, and the expected size of a record. It is `None` while the state is being loaded
    /// or too many records are in flight.
    ///
    /// # Errors
    /// The partition has a later leader.
    pub fn read_position(
        &mut self,
        now: Mono,
        target: SessionPartition,
        leader_epoch: LeaderEpoch,
        settings: &ShareSettings,
    ) -> Result<Option<(Offset, Option<usize>)>, ErrorCode> {
        let SessionPartition { key, at } = target;
        let Some(group) = self.fetching(key, at) else { return Ok(None) };
        group.partitions.entry(at).or_insert_with(|| SharePartition::new(leader_epoch, *settings));
        let position = self.update(now, &key.group, at, |partition, shared| {
            partition.lead(leader_epoch, settings, shared)?;
            Ok(partition.position().map(|offset| (offset, partition.record_bytes)))
        });
        position.unwrap_or(Ok(None))
    }

    /// Locks records of the batches that were read at `from` in `leader_epoch`. It may get none: they may be
    /// markers, or another member may have been faster.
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
        if self.fetching(key, at).is_none() {
            return Acquisition::default();
        }
        let acquired = self.update(now, &key.group, at, |partition, shared| {
            partition.serving().filter(|_| partition.leader_epoch == leader_epoch)?;
            let offsets =
                batches.iter().map(|it| it.offsets.end.since(it.offsets.start)).sum::<i64>() as usize;
            partition.record_bytes =
                batches.iter().map(|it| it.bytes.len()).sum::<usize>().checked_div(offsets);
            let window = partition.window.as_mut()?;
            let expires = now.after(partition.settings.lock_duration);
            let lock = Lock { member: Arc::clone(&key.member), expires };
            let acquired = window.acquire(&lock, from, batches, limits, &partition.settings);
            shared.counts.acquired += acquired.count;
            Some(acquired)
        });
        let acquired = acquired.flatten().unwrap_or_default();
        let total = self.shared.counts.acquired;
        if let Some(session) = self.session(key).filter(|_| acquired.count > 0) {
            session.last_served = total;
        }
        acquired
    }

    /// Moves the position into the log, after a read found it out of range.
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

    /// Handles the result of a call, which has the state after a load. A call without a result times out.
    pub fn complete(
        &mut self,
        now: Mono,
        call: &StateCall,
        result: Result<Option<SharePartitionState>, ErrorCode>,
    ) {
        self.complete_with(now, call, result, &[]);
    }

    /// Like [`ShareLeader::complete`], and checks a loaded state against the first offset of each leader epoch
    /// of the log, to notice an unclean election.
    pub fn complete_with(
        &mut self,
        now: Mono,
        call: &StateCall,
        result: Result<Option<SharePartitionState>, ErrorCode>,
        epochs: &[(LeaderEpoch, Offset)],
    ) {
        self.update(now, &call.group, call.at, |it, shared| {
            it.complete(now, call.id, result, epochs, shared);
        });
    }

    /// Expires locks and waits, and repeats failed calls.
    pub fn tick(&mut self, now: Mono) {
        if self.wake.take_if(|wake| *wake <= now).is_none() {
            return;
        }
        let groups = self.groups.iter();
        let all = groups.flat_map(|(id, group)| group.partitions.keys().map(|at| (Arc::clone(id), *at)));
        for (id, at) in all.collect::<Vec<_>>() {
            self.update(now, &id, at, |_, _| ());
        }
        self.wake = self.wake.map(|wake| wake.max(now.after(MIN_TICK)));
    }

    /// When to call [`ShareLeader::tick`].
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
        (self.shared.counts, self.sessions, self.groups.values().map(|it| it.partitions.len()).sum())
    }

    fn session(&mut self, key: &SessionKey) -> Option<&mut Session<W>> {
        self.groups.get_mut(&key.group)?.sessions.get_mut(&key.member)
    }

    /// A fetch that has waited must not lock records for a session that has ended or moved.
    fn fetching(&mut self, key: &SessionKey, at: TopicPartition) -> Option<&mut Group<W>> {
        self.session(key).filter(|it| it.connection == key.connection && it.partitions.contains(&at))?;
        self.groups.get_mut(&key.group)
    }

    /// Changes a partition. Then wakes fetches, starts a call, sets the timer and drops what is unused.
    fn update<T>(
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
        partition.expire_locks(now, &mut shared.counts);
        let result = change(partition, shared);
        // A fetch that waits at the end of the log is woken by the log.
        let is_earlier = partition.position().is_some_and(|after| before.is_none_or(|before| after < before));
        let mut fetchers = sessions.values_mut().filter(|it| it.partitions.contains(&at)).peekable();
        let is_fetched = fetchers.peek().is_some();
        if is_earlier {
            for session in fetchers {
                if let Some(request) = session.parked.take() {
                    shared.outputs.push(ShareOutput::Complete(request, ErrorCode::None));
                }
            }
        }
        if !is_fetched && partition.is_idle() {
            partitions.remove(&at);
            self.drop_if_unused(id);
        } else {
            self.wake = partition.drive(now, id, at, is_fetched, shared).into_iter().chain(self.wake).min();
        }
        Some(result)
    }

    fn drop_if_unused(&mut self, id: &str) {
        if self.groups.get(id).is_some_and(|it| it.sessions.is_empty() && it.partitions.is_empty()) {
            self.groups.remove(id);
        }
    }
}
