//! The lifecycle and the write path of one partition's coordinator, which is called a *shard*.
//!
//! ```text
//! Inactive -- the replica leads --> Loading -- the log end --> Active
//!                                    ^   | error                 | error
//!                            backoff |   v                       |
//!                                    Failed <--------------------+
//! ```
//!
//! Every phase returns to `Inactive` when the leadership ends, in the replica or in the metadata. The runtime
//! submits requests, polls the shard, and takes its outputs after each call.
//!
//! The state machine runs ahead of the log. It has applied all of these records:
//!
//! ```text
//!     high watermark   the replica's end        `log.end`
//! committed | replicating | `delayed` | `batches` |
//! ```
//!
//! A request can wait twice. It is *parked* until the state machine has a response, as a JoinGroup waits for
//! the other members. That response may then be *held* until the records before it are committed.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::batch::{BatchHeader, Records, split_batches};
use minikafka_model::group::CoordinatorState;
use minikafka_model::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, PartitionIndex, SpareCapacity, Ticket, TopicId,
    TopicPartition, Uuid, seeded_bug,
};

use crate::batches::{Unwritten, pack};
use crate::context::{Context, Outcome};
use crate::held::{Held, HeldResponses};
use crate::log::{Append, LeaderLog, PartitionLog, ShardError};
use crate::machine::StateMachine;
use crate::seeded::SeededBug;

/// The delay before a failed shard loads again. It doubles until an append succeeds or the epoch changes.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// The settings of a shard.
#[derive(Debug, Clone)]
pub struct ShardConfig<C> {
    /// The state machine's settings.
    pub machine: C,
    /// How long a response waits for the high watermark. Its records may still commit afterwards.
    pub write_timeout: Duration,
    /// A random number, from which the state machine derives ids.
    pub seed: u64,
    /// A bug to enable, in tests.
    pub seeded: Option<SeededBug>,
}

/// Something for the runtime to send or log.
pub enum Output<S: StateMachine, W> {
    /// The result of a request. Each request gets exactly one.
    Respond(W, Result<S::Response, ErrorCode>),
    /// An event of the state machine.
    Event(S::Event),
    /// The shard became active, after loading for this long.
    Loaded(Duration),
    /// The shard dropped its state.
    Unloaded(ShardError),
}

enum Phase<S: StateMachine> {
    /// The local replica does not lead, or no poll has noticed yet that it does.
    Inactive,
    /// Each poll replays a part of the log.
    Loading {
        loader: S::Loader,
        /// The offset to read next.
        next: Offset,
        /// When the load began.
        since: Mono,
    },
    /// The state machine serves requests.
    Active(S),
    /// A load or a write has failed. The next load begins at `retry`, or with a new leadership.
    Failed { reason: String, retry: Mono },
}

/// The coordinator of one partition. `W` identifies the receiver of a response.
pub struct Shard<S: StateMachine, W> {
    config: ShardConfig<S::Config>,
    phase: Phase<S>,
    /// The log as last seen, except that `end` also counts the records in `batches` and `delayed`.
    log: LeaderLog,
    /// The log end offset when the load began. The load replays the records below it.
    loaded_end: Offset,
    /// When the high watermark last advanced or was at the log end.
    last_progress: Mono,
    /// The records of the operations since the last flush.
    batches: Vec<Unwritten>,
    /// Batches that wait for the checkpoint of the next leader epoch.
    delayed: VecDeque<Append>,
    /// The number of the next request.
    next_ticket: u64,
    /// The requests for which the state machine has no response yet.
    parked: BTreeMap<Ticket, W>,
    /// The responses that wait for the high watermark.
    held: HeldResponses<S::Response, W>,
    /// How long the next failure delays the reload.
    backoff: Duration,
    /// The outputs that the runtime has not taken yet.
    outputs: Vec<Output<S, W>>,
}

impl<S: StateMachine, W> Shard<S, W> {
    /// Creates an inactive shard.
    pub fn new(config: ShardConfig<S::Config>) -> Self {
        Shard {
            config,
            phase: Phase::Inactive,
            log: LeaderLog {
                // These placeholders match no leadership. The first load replaces them.
                at: TopicPartition { topic: TopicId(Uuid::ZERO), partition: PartitionIndex::ZERO },
                epoch: LeaderEpoch(-1),
                current_leader: (BrokerId(-1), LeaderEpoch(-1)),
                high_watermark: Offset(0),
                end: Offset(0),
                max_batch_bytes: 0,
                segment_bytes: 0,
            },
            loaded_end: Offset(0),
            last_progress: Mono(0),
            batches: Vec::new(),
            delayed: VecDeque::new(),
            next_ticket: 0,
            parked: BTreeMap::new(),
            held: HeldResponses::new(),
            backoff: MIN_BACKOFF,
            outputs: Vec::new(),
        }
    }

    /// Returns the latest state, which includes uncommitted changes.
    ///
    /// # Errors
    /// The shard is not active.
    pub fn machine(&self) -> Result<&S, ErrorCode> {
        match &self.phase {
            Phase::Active(machine) => Ok(machine),
            Phase::Loading { .. } => Err(ErrorCode::CoordinatorLoadInProgress),
            Phase::Inactive | Phase::Failed { .. } => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Whether the shard is in the `Inactive` phase: the replica does not lead, or no load has begun yet.
    pub fn is_inactive(&self) -> bool {
        matches!(self.phase, Phase::Inactive)
    }

    /// Runs an operation. Its records are appended by the next [`Shard::poll`].
    pub fn submit(&mut self, now: Now, image: &Image, waiter: W, request: S::Request) {
        if let Err(code) = self.machine().and_then(|_| self.log.check_not_replaced(image)) {
            self.respond(waiter, Err(code));
            return;
        }

        // Every request starts out parked, so that immediate and late results take the same path.
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.parked.insert(ticket, waiter);

        let mut cx = self.context(now, image);
        if let Phase::Active(machine) = &mut self.phase {
            let result = machine.handle(ticket, request, &mut cx);
            cx.complete(ticket, result);
        }
        if let Err(error) = self.finish_operation(cx) {
            self.fail(now.mono, error);
        }
    }

    /// Runs an operation and appends its records at once.
    ///
    /// Transactional records and markers need this. The caller checks each of them against the replica's
    /// producer state, so every earlier one must already be in the log. If the replica delays such a batch
    /// while it checkpoints a new leader epoch, further calls fail with COORDINATOR_LOAD_IN_PROGRESS and must
    /// be retried.
    pub fn submit_and_append(
        &mut self,
        now: Now,
        image: &Image,
        log: &mut impl PartitionLog,
        waiter: W,
        request: S::Request,
    ) {
        if self.delayed.iter().any(|append| append.content.is_transactional()) {
            self.respond(waiter, Err(ErrorCode::CoordinatorLoadInProgress));
            return;
        }

        self.submit(now, image, waiter, request);
        if self.log.check_not_replaced(image).is_ok()
            && let Err(error) = self.advance(now, image, log)
        {
            self.fail(now.mono, error);
        }
    }

    /// Follows the replica's role, loads one step, runs timers, appends batches and releases responses. Call
    /// it at [`Shard::next_wake`], and when the role, the high watermark or the metadata changes.
    pub fn poll(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) {
        let Some(leader) = log.leader().filter(|leader| leader.check_not_replaced(image).is_ok()) else {
            self.resign();
            return;
        };

        let is_new_leadership = leader.epoch != self.log.epoch;
        if is_new_leadership {
            self.backoff = MIN_BACKOFF;
        }
        let is_load_due = match self.phase {
            Phase::Inactive => true,
            Phase::Failed { retry, .. } => retry <= now.mono,
            Phase::Loading { .. } | Phase::Active(_) => false,
        };
        if is_load_due || is_new_leadership {
            self.resign();
            self.begin_load(now.mono, leader);
        }

        if let Err(error) = self.load_step(now, image, log).and_then(|()| self.advance(now, image, log)) {
            self.fail(now.mono, error);
        }
    }

    /// Drops the state, and fails all waiting requests with NOT_COORDINATOR.
    pub fn resign(&mut self) {
        if !self.is_inactive() {
            self.unload(Phase::Inactive, ShardError::NotLeader);
        }
    }

    /// When [`Shard::poll`] has work to do. The time may be in the past.
    pub fn next_wake(&self) -> Option<Mono> {
        match &self.phase {
            Phase::Inactive => None,
            Phase::Failed { retry, .. } => Some(*retry),
            Phase::Active(machine) if self.batches.is_empty() => {
                let timer = machine.next_wake();
                Some(self.held.next_deadline().map_or(timer, |deadline| deadline.min(timer)))
            }
            // There is more to load, or a batch to append.
            Phase::Loading { .. } | Phase::Active(_) => Some(Mono(0)),
        }
    }

    /// Returns the high watermark that the shard last saw, if it is active and has uncommitted records.
    pub fn lagging_high_watermark(&self) -> Option<Offset> {
        let is_waiting = self.machine().is_ok() && !self.is_committed(self.log.end);
        if is_waiting { Some(self.log.high_watermark) } else { None }
    }

    /// Takes the outputs of the preceding calls.
    pub fn outputs(&mut self) -> impl Iterator<Item = Output<S, W>> {
        self.held.release_spare_capacity();
        self.outputs.release_spare_capacity();
        self.outputs.drain(..)
    }

    /// Returns the diagnostic state.
    pub fn state(&self, now: Mono) -> CoordinatorState {
        match &self.phase {
            Phase::Inactive => CoordinatorState::NotCoordinator,
            Phase::Loading { next, .. } => {
                CoordinatorState::Loading { remaining: self.loaded_end.since(*next) }
            }
            Phase::Failed { reason, .. } => CoordinatorState::Failed { reason: reason.clone() },
            Phase::Active(_) => CoordinatorState::Active {
                uncommitted_records: self.log.end.since(self.log.high_watermark),
                waiting_responses: self.held.len(),
                stalled_ms: self.stalled_for(now).as_millis() as u64,
            },
        }
    }

    /// Whether every record below `end` is committed.
    fn is_committed(&self, end: Offset) -> bool {
        end <= self.log.high_watermark
    }

    /// How long the high watermark has stood still while records were waiting for it.
    fn stalled_for(&self, now: Mono) -> Duration {
        if self.is_committed(self.log.end) { Duration::ZERO } else { now.since(self.last_progress) }
    }

    /// Creates the context of the next operation, with no outputs yet.
    fn context<'a>(&self, now: Now, image: &'a Image) -> Context<'a, S::Response, S::Event> {
        let (_, leader_epoch) = self.log.current_leader;
        Context {
            now,
            image,
            epoch: self.log.epoch,
            leader_epoch,
            high_watermark: self.log.high_watermark,
            max_batch_bytes: self.log.max_batch_bytes,
            segment_bytes: self.log.segment_bytes,
            load_committed: self.is_committed(self.loaded_end),
            stalled: self.stalled_for(now.mono) > self.config.write_timeout,
            seeded: self.config.seeded,
            first_offset: self.log.end,
            records: Vec::new(),
            transactional: None,
            responses: Vec::new(),
            events: Vec::new(),
            failure: None,
        }
    }

    fn respond(&mut self, waiter: W, result: Result<S::Response, ErrorCode>) {
        self.outputs.push(Output::Respond(waiter, result));
    }

    /// Queues the records, events and responses of an operation.
    fn finish_operation(&mut self, mut cx: Context<'_, S::Response, S::Event>) -> Result<(), ShardError> {
        debug_assert!(self.machine().is_ok(), "only an active shard runs operations");
        debug_assert_eq!(cx.first_offset, self.log.end, "records get the offsets that their operation saw");
        if let Some(error) = cx.failure.take() {
            return Err(error);
        }

        // If no record was waiting, a stall can begin only now. The idle time before a write does not count.
        if self.is_committed(self.log.end) {
            self.last_progress = cx.now.mono;
        }

        pack(&mut self.batches, &cx.records, cx.now.wall, self.log.max_batch_bytes);
        let transactional_records = cx.transactional.as_ref().map_or(0, Unwritten::count);
        self.log.end = cx.next_offset().plus(transactional_records);
        self.batches.extend(cx.transactional);

        self.outputs.extend(cx.events.into_iter().map(Output::Event));
        for (ticket, result) in cx.responses {
            self.complete(cx.now.mono, ticket, result);
        }
        Ok(())
    }

    /// Sends or holds the result of a parked request, or leaves the request parked.
    fn complete(&mut self, now: Mono, ticket: Ticket, result: Result<Outcome<S::Response>, ErrorCode>) {
        // Even an operation that wrote nothing may have read the uncommitted change of an earlier operation.
        let all_committed = self.is_committed(self.log.end);
        seeded_bug!(self.config.seeded, RespondBeforeCommit => let all_committed = true);

        let (result, must_wait) = match result {
            Ok(Outcome::Parked) => return,
            Ok(Outcome::AfterCommit(response)) => (Ok(response), !all_committed),
            Ok(Outcome::Now(response)) => (Ok(response), false),
            Err(code) => (Err(code), false),
        };

        let waiter = self.parked.remove(&ticket).expect("a request is completed only once");
        match result {
            Ok(response) if must_wait => self.hold(now, waiter, response),
            result => self.respond(waiter, result),
        }
    }

    /// Makes a response wait until all records written so far are committed. The request fails instead if the
    /// held responses already take too much memory.
    fn hold(&mut self, now: Mono, waiter: W, response: S::Response) {
        let bytes = S::response_bytes(&response);
        if self.held.has_space_for(bytes) {
            let deadline = now.after(self.config.write_timeout);
            self.held.push(Held { offset: self.log.end, deadline, bytes, waiter, response });
        } else {
            self.respond(waiter, Err(ErrorCode::CoordinatorNotAvailable));
        }
    }

    /// Starts to replay the log up to its end. Stopping at the high watermark would lose writes:
    ///
    /// 1. Leader 1 acknowledges an offset commit, once follower 2 has it.
    /// 2. Broker 1 dies before broker 2 has learnt the new high watermark.
    /// 3. Broker 2 leads, and the acknowledged record is above its high watermark.
    fn begin_load(&mut self, now: Mono, leader: LeaderLog) {
        debug_assert!(self.batches.is_empty() && self.delayed.is_empty(), "no write outlives its state");
        debug_assert_eq!(self.parked.len() + self.held.len(), 0, "no request waits across a load");

        self.log = leader;
        self.loaded_end = leader.end;
        seeded_bug!(self.config.seeded, LoadToHighWatermark => self.loaded_end = leader.high_watermark);
        self.phase = Phase::Loading { loader: S::Loader::default(), next: Offset(0), since: now };
    }

    /// If the shard is loading, replays the next batches, and activates it at the log end.
    fn load_step(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) -> Result<(), ShardError> {
        let Phase::Loading { loader, next, since } = &mut self.phase else { return Ok(()) };

        let batches = log.read(*next)?;
        let exhausted = batches.is_empty();
        for batch in split_batches(batches) {
            let batch = batch?;
            let header = BatchHeader::parse(&batch)?;
            for record in Records::of(&batch)? {
                let record = record?;
                let offset = record.offset;
                if (*next..self.loaded_end).contains(&offset) {
                    S::replay(loader, &header, record)
                        .map_err(|error| ShardError::Replay(offset, error.into()))?;
                }
            }
            *next = header.next_offset();
        }
        if !exhausted && *next < self.loaded_end {
            return Ok(());
        }

        self.outputs.push(Output::Loaded(now.mono.since(*since)));
        let loader = mem::take(loader);
        self.activate(now, image, loader)
    }

    /// Ends a load: builds the state machine from the replayed records, and lets it serve requests.
    fn activate(&mut self, now: Now, image: &Image, loader: S::Loader) -> Result<(), ShardError> {
        self.last_progress = now.mono;
        // With the same seed, the state machine would generate the ids of its previous load again.
        self.config.seed = self.config.seed.wrapping_add(1);

        let mut cx = self.context(now, image);
        self.phase = Phase::Active(S::activate(loader, &self.config.machine, self.config.seed, &mut cx));
        self.finish_operation(cx)
    }

    /// If the shard is active, runs its timers, appends its batches and releases the responses that are due.
    fn advance(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) -> Result<(), ShardError> {
        let mut cx = self.context(now, image);
        let Phase::Active(machine) = &mut self.phase else { return Ok(()) };
        machine.tick(&mut cx);
        self.finish_operation(cx)?;

        self.flush(log)?;
        self.follow_log(now.mono, log)?;
        self.release_responses(now.mono);
        Ok(())
    }

    /// After a flush, checks that the log is still the one that the state describes, and adopts its high
    /// watermark and its limits.
    fn follow_log(&mut self, now: Mono, log: &impl PartitionLog) -> Result<(), ShardError> {
        debug_assert!(self.batches.is_empty(), "after a flush, every record is appended or delayed");

        // If the leadership has changed, the log may have been truncated and rewritten. Its high watermark
        // then does not show that this shard's records are committed.
        let leader = log.leader().filter(|leader| leader.epoch == self.log.epoch);
        let leader = leader.ok_or(ShardError::NotLeader)?;
        let appended_end = self.delayed.front().map_or(self.log.end, |append| append.offset);
        if leader.end != appended_end {
            return Err(ShardError::LogChanged);
        }

        if let Phase::Active(machine) = &mut self.phase
            && leader.high_watermark > self.log.high_watermark
        {
            machine.committed(leader.high_watermark);
            self.last_progress = now;
        }
        self.log = LeaderLog { end: self.log.end, ..leader };
        Ok(())
    }

    /// Sends the held responses whose records are committed, and fails those that have timed out. A timeout
    /// rolls nothing back, because the records may still commit.
    fn release_responses(&mut self, now: Mono) {
        while let Some(held) = self.held.pop_committed(self.log.high_watermark) {
            self.respond(held.waiter, Ok(held.response));
        }
        while let Some(held) = self.held.pop_expired(now) {
            self.respond(held.waiter, Err(ErrorCode::CoordinatorNotAvailable));
        }

        debug_assert!(
            self.held.len() == 0 || !self.is_committed(self.log.end),
            "a response is held only while a record is uncommitted"
        );
    }

    /// Appends the batches in order. While the replica checkpoints a leader epoch, they stay in `delayed` for
    /// the next flush.
    fn flush(&mut self, log: &mut impl PartitionLog) -> Result<(), ShardError> {
        // `log.end` already counts these records.
        let unwritten: i64 = self.batches.iter().map(Unwritten::count).sum();
        let mut offset = self.log.end.plus(-unwritten);
        for batch in self.batches.drain(..) {
            debug_assert!(
                self.delayed.back().is_none_or(|last| last.epoch == self.log.epoch && last.offset < offset),
                "batches are appended in offset order, in the leadership that wrote them"
            );
            let next_offset = offset.plus(batch.count());
            self.delayed.push_back(Append { epoch: self.log.epoch, offset, content: batch.finish()? });
            offset = next_offset;
        }

        while let Some(append) = self.delayed.pop_front() {
            match log.append(append) {
                Ok(()) => self.backoff = MIN_BACKOFF,
                Err(ShardError::AwaitsCheckpoint(append)) => {
                    self.delayed.push_front(*append);
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Drops the state, which may have changes that the log lacks, and schedules a reload after a backoff.
    fn fail(&mut self, now: Mono, error: ShardError) {
        self.unload(Phase::Failed { reason: error.to_string(), retry: now.after(self.backoff) }, error);
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
    }

    /// Drops the state and its unwritten records. The waiting requests fail with NOT_COORDINATOR, which makes
    /// their clients look up the coordinator and retry.
    fn unload(&mut self, next: Phase<S>, error: ShardError) {
        self.phase = next;
        self.batches.clear();
        self.delayed.clear();

        let parked = mem::take(&mut self.parked).into_values();
        for waiter in self.held.drain_waiters().chain(parked) {
            self.outputs.push(Output::Respond(waiter, Err(ErrorCode::NotCoordinator)));
        }
        self.outputs.push(Output::Unloaded(error));
    }
}
