//! The lifecycle and the write path of one partition's coordinator.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::batch::{BatchHeader, Records, split_batches};
use minikafka_model::group::CoordinatorState;
use minikafka_model::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, SpareCapacity, Ticket, seeded_bug,
};

use crate::batches::{Unwritten, pack};
use crate::context::{Context, Outcome};
use crate::log::{Append, LeaderLog, PartitionLog, ShardError};
use crate::machine::StateMachine;
use crate::seeded::SeededBug;

/// The delay before a failed shard loads again. It doubles until an append succeeds or the epoch changes.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// The size of the held responses above which further ones fail at once.
const MAX_HELD_BYTES: usize = 16 << 20;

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
    Inactive,
    Loading { loader: S::Loader, next: Offset, since: Mono },
    Active(S),
    Failed { reason: String, retry: Mono },
}

/// A response that waits for the high watermark to reach `offset`.
struct Held<R, W> {
    offset: Offset,
    deadline: Mono,
    waiter: W,
    response: R,
}

/// The coordinator of one partition. `W` identifies the receiver of a response.
pub struct Shard<S: StateMachine, W> {
    config: ShardConfig<S::Config>,
    phase: Phase<S>,
    /// The log as last seen, except that `end` also counts the records in `batches` and `delayed`.
    log: LeaderLog,
    loaded_end: Offset,
    /// When the high watermark last advanced or was at the log end.
    progressed: Mono,
    batches: Vec<Unwritten>,
    /// Batches that wait for the checkpoint of the next leader epoch.
    delayed: VecDeque<Append>,
    next_ticket: u64,
    parked: BTreeMap<Ticket, W>,
    /// Ordered by both offset and deadline.
    held: VecDeque<Held<S::Response, W>>,
    held_bytes: usize,
    backoff: Duration,
    outputs: Vec<Output<S, W>>,
}

impl<S: StateMachine, W> Shard<S, W> {
    /// Creates an inactive shard.
    pub fn new(config: ShardConfig<S::Config>) -> Self {
        Shard {
            config,
            phase: Phase::Inactive,
            log: LeaderLog {
                epoch: LeaderEpoch(-1),
                current_leader: (BrokerId(-1), LeaderEpoch(-1)),
                high_watermark: Offset(0),
                end: Offset(0),
                max_batch_bytes: 0,
                segment_bytes: 0,
            },
            loaded_end: Offset(0),
            progressed: Mono(0),
            batches: Vec::new(),
            delayed: VecDeque::new(),
            next_ticket: 0,
            parked: BTreeMap::new(),
            held: VecDeque::new(),
            held_bytes: 0,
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

    /// Whether no load has begun in the current leadership, if there is one.
    pub fn is_inactive(&self) -> bool {
        matches!(self.phase, Phase::Inactive)
    }

    /// Runs an operation. Its records are appended by the next [`Shard::poll`].
    pub fn submit(&mut self, now: Now, image: &Image, waiter: W, request: S::Request) {
        if let Err(code) = self.machine() {
            return self.outputs.push(Output::Respond(waiter, Err(code)));
        }
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.parked.insert(ticket, waiter);
        let mut cx = self.context(now, image);
        if let Phase::Active(machine) = &mut self.phase {
            let result = machine.handle(ticket, request, &mut cx);
            cx.complete(ticket, result);
        }
        if let Err(error) = self.finish(cx) {
            self.fail(now.mono, error);
        }
    }

    /// Runs an operation and appends its records at once. Transactional records and markers need this: the
    /// caller checks each against the replica's producer state, which must include the earlier ones. While
    /// one of them is delayed, the caller has to retry.
    pub fn submit_and_append(
        &mut self,
        now: Now,
        image: &Image,
        log: &mut impl PartitionLog,
        waiter: W,
        request: S::Request,
    ) {
        if self.delayed.iter().any(|append| append.content.is_transactional()) {
            return self.outputs.push(Output::Respond(waiter, Err(ErrorCode::CoordinatorLoadInProgress)));
        }
        self.submit(now, image, waiter, request);
        if let Err(error) = self.advance(now, image, log) {
            self.fail(now.mono, error);
        }
    }

    /// Follows the replica's role, loads one step, runs timers, appends batches and releases responses. Call
    /// it at [`Shard::next_wake`], and when the role, the high watermark or the metadata changes.
    pub fn poll(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) {
        let Some(leader) = log.leader() else { return self.resign() };
        let reload = match self.phase {
            Phase::Inactive => true,
            Phase::Failed { retry, .. } => retry <= now.mono,
            Phase::Loading { .. } | Phase::Active(_) => false,
        };
        if leader.epoch != self.log.epoch {
            self.backoff = MIN_BACKOFF;
        }
        if reload || leader.epoch != self.log.epoch {
            self.resign();
            self.log = leader;
            self.loaded_end = leader.end;
            seeded_bug!(self.config.seeded, LoadToHighWatermark => self.loaded_end = leader.high_watermark);
            self.phase = Phase::Loading { loader: S::Loader::default(), next: Offset(0), since: now.mono };
        }
        if let Err(error) = self.load(now, image, log).and_then(|()| self.advance(now, image, log)) {
            self.fail(now.mono, error);
        }
    }

    /// Drops the state, and fails all waiting requests with NOT_COORDINATOR.
    pub fn resign(&mut self) {
        if !matches!(self.phase, Phase::Inactive) {
            self.unload(Phase::Inactive, ShardError::NotLeader);
        }
    }

    /// When [`Shard::poll`] has work to do. The time may be in the past.
    pub fn next_wake(&self) -> Option<Mono> {
        match &self.phase {
            Phase::Inactive => None,
            Phase::Failed { retry, .. } => Some(*retry),
            Phase::Active(machine) if self.batches.is_empty() => {
                self.held.front().map(|held| held.deadline).into_iter().chain([machine.next_wake()]).min()
            }
            Phase::Loading { .. } | Phase::Active(_) => Some(Mono(0)),
        }
    }

    /// The high watermark that the shard last saw, if it waits for a higher one.
    pub fn lagging_high_watermark(&self) -> Option<Offset> {
        (self.machine().is_ok() && !self.is_committed(self.log.end)).then_some(self.log.high_watermark)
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

    fn is_committed(&self, end: Offset) -> bool {
        end <= self.log.high_watermark
    }

    fn stalled_for(&self, now: Mono) -> Duration {
        if self.is_committed(self.log.end) { Duration::ZERO } else { now.since(self.progressed) }
    }

    fn context<'a>(&self, now: Now, image: &'a Image) -> Context<'a, S::Response, S::Event> {
        let (broker, leader_epoch) = self.log.current_leader;
        Context {
            now,
            image,
            epoch: self.log.epoch,
            leader_epoch,
            broker,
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

    /// Queues the records and responses of an operation.
    fn finish(&mut self, mut cx: Context<'_, S::Response, S::Event>) -> Result<(), ShardError> {
        if let Some(error) = cx.failure.take() {
            return Err(error);
        }
        if self.is_committed(self.log.end) {
            self.progressed = cx.now.mono;
        }
        pack(&mut self.batches, &cx.records, cx.now.wall, self.log.max_batch_bytes);
        self.log.end = cx.next_offset().plus(cx.transactional.as_ref().map_or(0, Unwritten::count));
        self.batches.extend(cx.transactional);
        self.outputs.extend(cx.events.into_iter().map(Output::Event));
        let committed = self.is_committed(self.log.end);
        seeded_bug!(cx.seeded, RespondBeforeCommit => let committed = true);
        for (ticket, result) in cx.responses {
            let mut waiter = || self.parked.remove(&ticket).expect("a request is completed only once");
            match result {
                Ok(Outcome::Parked) => {}
                Ok(Outcome::AfterCommit(response)) if !committed => {
                    let bytes = S::response_bytes(&response);
                    if bytes > 0 && self.held_bytes >= MAX_HELD_BYTES {
                        self.outputs.push(Output::Respond(waiter(), Err(ErrorCode::CoordinatorNotAvailable)));
                        continue;
                    }
                    let in_order = self.held.back().is_none_or(|last| last.offset <= self.log.end);
                    assert!(in_order, "responses are released in the order of their offsets");
                    self.held_bytes += bytes;
                    let deadline = cx.now.mono.after(self.config.write_timeout);
                    self.held.push_back(Held { offset: self.log.end, deadline, waiter: waiter(), response });
                }
                Ok(Outcome::Now(response) | Outcome::AfterCommit(response)) => {
                    self.outputs.push(Output::Respond(waiter(), Ok(response)));
                }
                Err(code) => self.outputs.push(Output::Respond(waiter(), Err(code))),
            }
        }
        Ok(())
    }

    /// Replays the next batches, and activates the shard at the log end.
    fn load(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) -> Result<(), ShardError> {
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
        self.progressed = now.mono;
        self.config.seed = self.config.seed.wrapping_add(1);
        let mut cx = self.context(now, image);
        self.phase = Phase::Active(S::activate(loader, &self.config.machine, self.config.seed, &mut cx));
        self.finish(cx)
    }

    fn advance(&mut self, now: Now, image: &Image, log: &mut impl PartitionLog) -> Result<(), ShardError> {
        let mut cx = self.context(now, image);
        let Phase::Active(machine) = &mut self.phase else { return Ok(()) };
        machine.tick(&mut cx);
        self.finish(cx)?;
        self.flush(log)?;
        // A high watermark from a later leadership says nothing about the records of this one.
        let leader = log.leader().filter(|it| it.epoch == self.log.epoch).ok_or(ShardError::NotLeader)?;
        if leader.end != self.delayed.front().map_or(self.log.end, |append| append.offset) {
            return Err(ShardError::LogChanged);
        }
        if let Phase::Active(machine) = &mut self.phase
            && leader.high_watermark > self.log.high_watermark
        {
            machine.committed(leader.high_watermark);
            self.progressed = now.mono;
        }
        self.log = LeaderLog { end: self.log.end, ..leader };
        while let Some(held) = self.held.pop_front_if(|held| held.offset <= leader.high_watermark) {
            self.held_bytes -= S::response_bytes(&held.response);
            self.outputs.push(Output::Respond(held.waiter, Ok(held.response)));
        }
        while let Some(held) = self.held.pop_front_if(|held| held.deadline <= now.mono) {
            self.held_bytes -= S::response_bytes(&held.response);
            self.outputs.push(Output::Respond(held.waiter, Err(ErrorCode::CoordinatorNotAvailable)));
        }
        Ok(())
    }

    fn flush(&mut self, log: &mut impl PartitionLog) -> Result<(), ShardError> {
        let mut unwritten: i64 = self.batches.iter().map(Unwritten::count).sum();
        for batch in self.batches.drain(..) {
            let offset = self.log.end.plus(-unwritten);
            unwritten -= batch.count();
            self.delayed.push_back(Append { epoch: self.log.epoch, offset, content: batch.finish()? });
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

    fn fail(&mut self, now: Mono, error: ShardError) {
        self.unload(Phase::Failed { reason: error.to_string(), retry: now.after(self.backoff) }, error);
        self.backoff = MAX_BACKOFF.min(self.backoff * 2);
    }

    fn unload(&mut self, next: Phase<S>, error: ShardError) {
        self.phase = next;
        self.batches.clear();
        self.delayed.clear();
        self.held_bytes = 0;
        let held = self.held.drain(..).map(|held| held.waiter);
        for waiter in held.chain(mem::take(&mut self.parked).into_values()) {
            self.outputs.push(Output::Respond(waiter, Err(ErrorCode::NotCoordinator)));
        }
        self.outputs.push(Output::Unloaded(error));
    }
}
