//! Drives Raft and the event queue, and performs Raft's effects on the store in order.
//!
//! On a full disk, writes take their space from a reserve, and snapshots keep the log short. A write that
//! still fails for lack of space or descriptors stalls the engine: that effect and those after it wait, and
//! Raft gets no input, until a retry succeeds. To the other voters this looks like a pause, so no vote or
//! acknowledgement gets ahead of the disk.
//!
//! A read that finds damage makes the engine save its image as a snapshot and reopen the directory, which
//! applies the same rules as a start.

mod history;
mod pauses;
mod voters;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_control::{Command, Control, HeartbeatReply, Response};
use minikafka_metadata::{Delta, Image, Position, encode_snapshot};
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, ControllerId, DirectoryId, ErrorCode, Founding, MetadataOffset, Mono,
    Now, Ticket, seeded_bug,
};
use minikafka_raft::{
    self as raft, Broken, Effect, Entry, Message, Payload, Raft, RaftConfig, RaftLog, RoleName, SnapshotInfo,
    Status, VoterChange,
};
use minikafka_storage::{Disk, LogError, Reserve};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::committed::Committed;
use crate::config::EngineConfig;
use crate::directory::Directory;
use crate::error::{MetadataLogError, QuorumError};
use crate::event::{ControllerEvent, QuorumEvent};
use crate::event_queue::{CommandError, EventQueue, Outcome, Request};
use crate::feed::Feed;
use crate::files::FORCE_RECOVERY_FILE;
use crate::metadata_log::MetadataLog;
use crate::recovery::Recovery;
use crate::seeded::SeededBug;
use crate::snapshot::MAX_SNAPSHOT_BYTES;
use crate::store::Store;
use crate::takeover::Takeover;
pub use pauses::Pulse;
use voters::Peers;

/// The wait before a failed write or a recovery probe is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The wait before a failed snapshot is repeated.
const SNAPSHOT_BACKOFF: Duration = Duration::from_secs(5);
/// The reserve grows by its smallest size for this many partitions, each of which may change a few times.
const PARTITIONS_PER_RESERVE: u64 = 512;
/// A log up to this size keeps its segment after a snapshot, because a new one would take as much space.
const DISK_BLOCK_BYTES: u64 = 4096;

/// An input of an engine. `R` identifies the caller of a command.
#[derive(Debug)]
pub enum Input<R> {
    /// A message from another voter.
    Message {
        /// The sender.
        from: ControllerId,
        /// The sender's [`Engine::founding`].
        founding: Option<Founding>,
        message: Message,
    },
    /// A connection to this voter was established.
    PeerOpened(ControllerId),
    /// This voter closed its connection.
    PeerClosed(ControllerId),
    /// Transfer leadership to the voter with the longest log.
    TransferLeadership,
    /// A broker reaches this controller, but not the active one.
    Unreachable { broker: BrokerId, active: ControllerId },
    /// A command from a broker.
    Command(Request<R>),
    /// Adds or removes a voter. The reply comes when that is committed.
    ChangeVoters { change: VoterChange, deadline: Mono, reply: R },
}

/// Something for the runtime to deliver.
#[derive(Debug)]
pub enum Output<R> {
    /// A message to another voter. It may be lost.
    Send {
        /// The receiver.
        to: ControllerId,
        message: Message,
    },
    /// The response to a command.
    Reply {
        /// The caller.
        to: R,
        /// The response.
        outcome: Outcome,
    },
    /// An event for the log and `/v1/events`.
    Event(ControllerEvent),
    /// A committed entry was applied.
    Applied {
        entry: Entry,
        /// What it changed; `None` for Raft's own entries and for those replayed after a start.
        delta: Option<Delta>,
    },
}

/// Counters and gauges of an engine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Commands that are not decided yet.
    pub waiting_commands: usize,
    /// Commands that are decided and not committed.
    pub uncommitted_commands: usize,
    /// How often this controller became active.
    pub activations: u64,
    /// How often damaged files were moved aside.
    pub damage_found: u64,
    /// Whether a write waits for space or file descriptors.
    pub stalled: bool,
    /// Whether the disk has no space to restore the reserve.
    pub disk_full: bool,
}

/// The state that is rebuilt when the directory is opened.
#[derive(Debug)]
struct Voter {
    store: Store,
    raft: Raft,
    committed: Committed,
    recovery: Option<Recovery>,
    /// That of the leader which sent the first entries. It keeps other leaders out until these are committed.
    source_founding: Option<Founding>,
    /// The received part of the leader's snapshot.
    incoming_snapshot: Vec<u8>,
    needs_sync: bool,
}

impl Voter {
    fn open(
        directory: &Directory,
        rng: &mut StdRng,
        now: Now,
        events: &mut Vec<QuorumEvent>,
    ) -> Result<Voter, QuorumError> {
        let (store, vote) = directory.open(rng, now.wall, events)?;
        let config = &directory.config;
        let checkpoint = store.checkpoint.get();
        let raft_config = RaftConfig {
            id: config.id,
            directory: checkpoint.voter_id,
            voters: config.voters.clone(),
            timers: config.timers,
            limits: config.limits,
            seed: rng.random(),
        };
        let mut raft = Raft::new(raft_config, vote, &store.log, now.mono)?;
        raft.protect_committed(checkpoint.committed_end.unwrap_or(MetadataOffset::ZERO));
        if checkpoint.damaged_dir.is_some() {
            raft.forbid_bootstrap();
        }
        let committed = Committed::new(&checkpoint.meta().cluster, &store.log)?;
        let recovery = Recovery::requested(directory, &store)?;
        Ok(Voter {
            store,
            raft,
            committed,
            recovery,
            source_founding: None,
            incoming_snapshot: Vec::new(),
            needs_sync: false,
        })
    }
}

/// A step that can be repeated if it fails for lack of space or descriptors.
#[derive(Debug)]
enum Task {
    Effect(Effect),
    Sync,
    SaveCommit,
    Snapshot,
    FinishRecovery,
    Reopen,
}

#[derive(Debug)]
struct Stall {
    cause: String,
    retry_at: Mono,
}

/// One controller. After its inputs, and at [`Engine::next_wake`], the runtime calls [`Engine::poll`] and
/// [`Engine::sync`] and delivers [`Engine::take_outputs`]. Every error that it returns is fatal.
#[derive(Debug)]
pub struct Engine<R> {
    directory: Directory,
    reserve: Arc<Reserve>,
    /// The earliest time at which the reserve is resized and restored again.
    next_restore: Mono,
    /// The metadata for which the size of the reserve was last computed.
    sized_at: Option<MetadataOffset>,
    rng: StdRng,
    voter: Voter,
    queue: EventQueue<R>,
    feed: Arc<Feed>,
    tasks: VecDeque<Task>,
    stall: Option<Stall>,
    takeover: Takeover,
    peers: Peers,
    outputs: Vec<Output<R>>,
    /// When the oldest change that is in no snapshot was applied.
    changed_since: Option<Mono>,
    snapshot_retry_at: Mono,
    /// A much later poll shows that the process was paused, or has waited for its disk.
    poll_due: Mono,
    stats: Stats,
}

impl<R> Engine<R> {
    /// Opens the metadata directory, formatting it if it is new. `seed` must differ at each start.
    ///
    /// # Errors
    /// The directory does not match the configuration, a sole voter is damaged, or the disk fails.
    pub fn open(
        disk: &Arc<dyn Disk>,
        config: EngineConfig,
        seed: u128,
        now: Now,
    ) -> Result<Self, QuorumError> {
        Engine::start(Directory { disk: Arc::clone(disk), config, bug: None }, seed, now)
    }

    fn start(mut directory: Directory, seed: u128, now: Now) -> Result<Self, QuorumError> {
        let bytes = directory.config.reserve_bytes;
        seeded_bug!(directory.bug, NoReserve => let bytes = 0);
        let reserve = Reserve::for_metadata(directory.disk, &directory.config.directory, bytes);
        directory.disk = reserve.disk();
        let mut rng = StdRng::from_seed(std::array::from_fn(|index| seed.to_le_bytes()[index % 16]));
        let mut events = Vec::new();
        let voter = Voter::open(&directory, &mut rng, now, &mut events)?;
        let config = &directory.config;
        let control = Control::new(config.control.clone());
        let mut engine = Engine {
            queue: EventQueue::new(control, config.limits.uncommitted_bytes),
            directory,
            reserve,
            next_restore: now.mono,
            sized_at: None,
            rng,
            voter,
            feed: Arc::default(),
            tasks: VecDeque::new(),
            stall: None,
            takeover: Takeover::default(),
            peers: Peers::default(),
            outputs: Vec::new(),
            changed_since: None,
            snapshot_retry_at: now.mono,
            poll_due: now.mono,
            stats: Stats::default(),
        };
        engine.feed.reset(engine.log());
        events.into_iter().for_each(|event| engine.emit(event));
        engine.resize_reserve();
        engine.restore_reserve(now.mono);
        Ok(engine)
    }

    /// Handles one input.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn handle(&mut self, now: Now, input: Input<R>) -> Result<(), QuorumError> {
        let input = match input {
            Input::Message { from, founding, message } => {
                if !self.admit_message(founding, &message) {
                    return Ok(());
                }
                raft::Input::Message { from, message }
            }
            Input::PeerOpened(peer) => raft::Input::PeerOpened(peer),
            Input::PeerClosed(peer) => raft::Input::PeerClosed(peer),
            Input::TransferLeadership => raft::Input::TransferLeadership { to: None },
            Input::Unreachable { broker, active } => {
                if !self.should_take_over(now.mono, broker, active) {
                    return Ok(());
                }
                self.emit(QuorumEvent::takeover(
                    self.directory.config.id,
                    active,
                    &self.takeover.reporters(),
                ));
                raft::Input::TakeOver
            }
            Input::ChangeVoters { change, deadline, reply } => {
                return self.change_voters(now, change, deadline, reply);
            }
            Input::Command(request) => {
                match self.stall.as_ref().map(|stall| self.stalled_outcome(&request.command, &stall.cause)) {
                    Some(outcome) => self.queue.replies.push((request.reply, outcome)),
                    None => self.queue.push(request),
                }
                return Ok(());
            }
        };
        match (&mut self.voter.recovery, input) {
            _ if self.stall.is_some() => {}
            (Some(recovery), raft::Input::Message { from, message }) => recovery.receive(from, &message),
            (Some(_), _) => {}
            (None, input) => self.step(now, input),
        }
        self.run_tasks(now)
    }

    /// Records the arrival of a heartbeat, so that a busy or stalled controller fences no live broker.
    pub fn broker_contact(&mut self, arrived: Mono, broker: BrokerId, epoch: BrokerEpoch) {
        self.queue.control.contact(arrived, broker, epoch);
    }

    /// Fences this incarnation of a broker at the next poll, if this controller is active.
    pub fn broker_crashed(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        self.queue.control.broker_crashed(broker, epoch);
    }

    /// Runs the timers and decides the waiting commands.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn poll(&mut self, now: Now) -> Result<(), QuorumError> {
        self.renew_sessions_after_pause(now.mono);
        self.poll_recovery(now.mono);
        self.poll_voters(now)?;
        if self.is_running() && self.raft().deadline() <= now.mono {
            self.step(now, raft::Input::Tick);
        }
        self.run_tasks(now)?;
        self.queue.expire(now.mono);
        if self.is_active() && self.is_running() && self.raft().accepts_proposals().is_ok() {
            let next = Position { offset: self.raft().log_end(), term: self.raft().term() };
            let batch = self.queue.decide(now, next, self.raft().committed(), &self.feed, &mut self.rng);
            self.outputs.extend(batch.events.into_iter().map(ControllerEvent::Control).map(Output::Event));
            if !batch.entries.is_empty() {
                self.step(now, raft::Input::Propose { ticket: Ticket::ZERO, payloads: batch.entries });
                self.run_tasks(now)?;
            }
        }
        let complete = self.is_active() && self.is_running();
        self.feed.set_complete_at(self.raft().leadership_confirmed_at(now.mono).filter(|_| complete));
        self.expect_next_poll(now.mono);
        Ok(())
    }

    /// Whether appended entries wait for [`Engine::sync`].
    pub fn needs_sync(&self) -> bool {
        self.voter.needs_sync && self.is_running()
    }

    /// Makes the appended entries durable, and writes a snapshot if one is due.
    ///
    /// # Errors
    /// The disk fails or an invariant is broken.
    pub fn sync(&mut self, now: Now) -> Result<(), QuorumError> {
        while self.needs_sync() {
            self.tasks.push_back(Task::Sync);
            self.run_tasks(now)?;
        }
        let config = &self.directory.config;
        let bytes = self.voter.committed.bytes_since_snapshot;
        let interval = config.snapshot_interval;
        // The interval counts from the first change, so that a broker which restarts can still replay the latest ones.
        self.changed_since = if bytes > 0 { self.changed_since.or(Some(now.mono)) } else { None };
        let aged =
            !interval.is_zero() && self.changed_since.is_some_and(|since| now.mono.since(since) >= interval);
        // Replacing a log that is longer than the snapshot gives space back to the reserve.
        let frees_space = self.stats.disk_full
            && bytes > 0
            && self.log().size() > self.snapshot_size() + config.reserve_bytes / 4;
        let due = aged || bytes >= config.snapshot_bytes || frees_space;
        if self.is_running() && now.mono >= self.snapshot_retry_at && due {
            match self.snapshot(now) {
                // The log still has the entries, so the controller carries on.
                Err(error) if error.is_resource_exhaustion() => {
                    self.snapshot_retry_at = now.mono.after(SNAPSHOT_BACKOFF);
                    self.report("snapshot-postponed", format!("postponed a metadata snapshot: {error}"));
                }
                other => other?,
            }
            self.step(now, raft::Input::Trimmed { start: self.log().start() });
        }
        if self.is_running() {
            self.tasks.push_back(Task::SaveCommit);
        }
        self.run_tasks(now)?;
        self.restore_reserve(now.mono);
        Ok(())
    }

    /// Fails the open commands and syncs the log, for a clean stop.
    ///
    /// # Errors
    /// The disk fails.
    pub fn close(&mut self) -> Result<(), QuorumError> {
        self.queue.resign();
        if self.stall.is_some() {
            return Ok(());
        }
        let store = &mut self.voter.store;
        match store.sync().and_then(|()| store.checkpoint.sync()).map_err(QuorumError::from) {
            Err(error) if error.is_resource_exhaustion() => Ok(()),
            other => other,
        }
    }

    /// Takes the outputs that have accumulated.
    pub fn take_outputs(&mut self) -> Vec<Output<R>> {
        self.outputs.extend(self.queue.replies.drain(..).map(|(to, outcome)| Output::Reply { to, outcome }));
        std::mem::take(&mut self.outputs)
    }

    /// The latest time for the next [`Engine::poll`]. It can be in the past.
    pub fn next_wake(&self) -> Mono {
        let next = match (&self.stall, &self.voter.recovery) {
            (Some(stall), _) => stall.retry_at,
            (None, Some(recovery)) => recovery.next_probe,
            (None, None) => {
                let decision = self.queue.next_decision().filter(|_| self.raft().accepts_proposals().is_ok());
                decision.into_iter().chain(self.queue.next_deadline()).fold(self.raft().deadline(), Mono::min)
            }
        };
        if self.reserve.is_complete() { next } else { next.min(self.next_restore) }
    }

    /// The Raft state machine. While the engine is stalled it can be ahead of the disk.
    pub fn raft(&self) -> &Raft {
        &self.voter.raft
    }

    /// Raft's status. A stalled voter names no leader, because the others may have elected a new one.
    pub fn status(&self) -> Status {
        let status = self.raft().status();
        if self.is_detached() { Status { role: RoleName::Follower, leader: None, ..status } } else { status }
    }

    /// Why this controller takes no part in the quorum, if Raft's status does not say so.
    pub fn blocked(&self) -> Option<String> {
        if let Some(stall) = &self.stall {
            return Some(stall.cause.clone());
        }
        let marker = || self.directory.path(FORCE_RECOVERY_FILE);
        if let Some(recovery) = &self.voter.recovery {
            let missing: Vec<_> = recovery.missing(&self.directory).iter().map(|id| id.0).collect();
            if missing.is_empty() && recovery.has_nothing {
                return Some(format!(
                    "forced recovery has no metadata to keep here. Stop all controllers, delete {}, put back the \
                     files of the one with the most metadata, and request the recovery there",
                    marker().display()
                ));
            }
            return Some(format!(
                "forced recovery waits until the voters {missing:?} run with an empty metadata log and \
                 without a {FORCE_RECOVERY_FILE} file; to cancel it, delete {} and restart",
                marker().display()
            ));
        }
        let is_observer =
            self.raft().is_caught_up() && !self.raft().voters().contains(&self.directory.config.id);
        let was_damaged = self.voter.store.checkpoint.get().damaged_dir.is_some();
        (was_damaged && !self.raft().is_admitted() && !is_observer).then(|| {
            format!(
                "its metadata was damaged, and it waits for a majority of intact voters to admit it again; \
                 without such a majority, see docs/operating/lost-quorum.md ({FORCE_RECOVERY_FILE})"
            )
        })
    }

    /// Describes what is lacking, if a write waits or the reserve is in use.
    pub fn shortage(&self) -> Option<String> {
        let path = self.directory.config.directory.display();
        match &self.stall {
            Some(stall) => Some(stall.cause.clone()),
            None => {
                self.stats.disk_full.then(|| format!("the disk of {path} is full, and its reserve is in use"))
            }
        }
    }

    /// The metadata log.
    pub fn log(&self) -> &MetadataLog {
        &self.voter.store.log
    }

    /// The committed metadata.
    pub fn image(&self) -> &Image {
        &self.voter.committed.image
    }

    /// The committed entries for brokers.
    pub fn feed(&self) -> &Arc<Feed> {
        &self.feed
    }

    /// The state machine that decides commands.
    pub fn control(&self) -> &Control {
        &self.queue.control
    }

    /// Whether this is the active controller.
    pub fn is_active(&self) -> bool {
        self.queue.control.is_active() && !self.is_detached()
    }

    /// The cluster that the directory belongs to.
    pub fn cluster_id(&self) -> &ClusterId {
        self.image().cluster()
    }

    /// This voter's directory id. It changes when synced state is lost.
    #[expect(clippy::misnamed_getters, reason = "the quorum knows this directory by the voter id")]
    pub fn directory_id(&self) -> DirectoryId {
        self.voter.store.checkpoint.get().voter_id
    }

    /// Counters and gauges.
    pub fn stats(&self) -> Stats {
        let (waiting_commands, uncommitted_commands) = self.queue.lengths();
        Stats { waiting_commands, uncommitted_commands, stalled: self.stall.is_some(), ..self.stats }
    }

    fn should_take_over(&mut self, now: Mono, broker: BrokerId, active: ControllerId) -> bool {
        let Voter { raft, committed, .. } = &self.voter;
        let config = &self.directory.config;
        let can_win = self.is_running() && raft.is_admitted() && raft.is_caught_up();
        if !can_win || raft.leads() || raft.leader() != Some(active) {
            return false;
        }
        self.takeover.record(now, raft.term(), broker);
        let unfenced = committed.image.brokers().values().filter(|it| !it.fenced).map(|it| it.id);
        let rank = raft.voters().iter().filter(|id| **id != active && **id < config.id).count();
        self.takeover.is_due(now, unfenced, rank as u32)
    }

    /// Whether Raft receives inputs.
    fn is_running(&self) -> bool {
        self.stall.is_none() && self.voter.recovery.is_none()
    }

    fn is_detached(&self) -> bool {
        self.stall.is_some() && !self.is_sole_voter()
    }

    fn emit(&mut self, event: QuorumEvent) {
        self.stats.damage_found += u64::from(event.is_damage());
        self.outputs.push(Output::Event(ControllerEvent::Quorum(event)));
    }

    fn report(&mut self, reason: &'static str, text: String) {
        self.emit(QuorumEvent::storage(self.directory.config.id, reason, text));
    }

    fn snapshot_size(&self) -> u64 {
        self.log().snapshot_image().map_or(0, |(info, _)| info.size)
    }

    /// The next snapshot must fit beside the last one, and take at most half of the reserve.
    fn resize_reserve(&mut self) {
        let partitions: usize = self.image().topics().values().map(|topic| topic.partitions.len()).sum();
        let changes = self.directory.config.reserve_bytes * partitions as u64 / PARTITIONS_PER_RESERVE;
        self.reserve.set_extra_bytes(changes + 2 * self.snapshot_size());
        self.sized_at = self.image().offset();
    }

    fn restore_reserve(&mut self, now: Mono) {
        if now < self.next_restore {
            return;
        }
        self.next_restore = now.after(RETRY_BACKOFF);
        if self.sized_at != self.image().offset() {
            self.resize_reserve();
        }
        let full = !self.reserve.is_complete() && !self.reserve.restore();
        if std::mem::replace(&mut self.stats.disk_full, full) != full {
            match self.shortage().filter(|_| full) {
                Some(shortage) => self.report("disk-full", shortage),
                None => self.report("reserve-restored", "the reserved disk space is restored".to_owned()),
            }
        }
    }

    fn step(&mut self, now: Now, input: raft::Input) {
        let effects = self.voter.raft.step(now.mono, &self.voter.store.log, input);
        self.tasks.extend(effects.into_iter().map(Task::Effect));
    }

    fn run_tasks(&mut self, now: Now) -> Result<(), QuorumError> {
        if self.stall.as_ref().is_some_and(|stall| now.mono < stall.retry_at) {
            return Ok(());
        }
        while let Some(task) = self.tasks.pop_front() {
            match self.run_task(now, &task) {
                Err(error) if error.is_resource_exhaustion() => {
                    self.tasks.push_front(task);
                    self.begin_stall(now.mono, &error);
                    return Ok(());
                }
                Err(QuorumError::Read(error)) => {
                    self.report("read-failed", format!("{error}; verifying the metadata directory"));
                    self.queue.resign();
                    self.tasks = [Task::Snapshot, Task::Reopen].into();
                }
                other => other?,
            }
        }
        if self.stall.take().is_some() {
            self.report("resumed", "the metadata directory is writable again".to_owned());
        }
        Ok(())
    }

    fn begin_stall(&mut self, now: Mono, error: &QuorumError) {
        let cause = format!("controller {} cannot write its metadata: {error}", self.directory.config.id);
        if self.stall.is_none() {
            self.report(
                "stalled",
                format!("{cause}; retrying until space or file descriptors are available"),
            );
        }
        let sole = self.is_sole_voter();
        self.queue.fail(
            if sole { ErrorCode::RequestTimedOut } else { ErrorCode::NotController },
            &cause,
            |_| true,
        );
        self.stall = Some(Stall { cause, retry_at: now.after(RETRY_BACKOFF) });
    }

    /// A sole voter cannot be replaced, so it keeps responding to heartbeats, from the committed metadata.
    fn stalled_outcome(&self, command: &Command, cause: &str) -> Outcome {
        let code = match command {
            _ if self.is_detached() => ErrorCode::NotController,
            Command::Heartbeat(heartbeat) => match self.image().broker(heartbeat.from.broker) {
                Some(broker) if self.is_active() && broker.epoch == heartbeat.from.epoch => {
                    return Ok(Response::Heartbeat(HeartbeatReply {
                        caught_up: heartbeat.metadata_offset >= Some(broker.registered_at()),
                        fenced: broker.fenced,
                        should_shut_down: false,
                        probe_request: None,
                    }));
                }
                _ => ErrorCode::RequestTimedOut,
            },
            // Brokers retry their own requests after this code.
            Command::RegisterBroker(_) | Command::AlterPartition(_) | Command::AllocateProducerIds(_) => {
                ErrorCode::RequestTimedOut
            }
            _ => ErrorCode::KafkaStorageError,
        };
        Err(CommandError::not_done(code, cause))
    }

    fn poll_recovery(&mut self, now: Mono) {
        let directory = self.directory_id();
        let stalled = self.stall.is_some();
        let due = |recovery: &&mut Recovery| !stalled && recovery.next_probe <= now;
        let Some(recovery) = self.voter.recovery.as_mut().filter(due) else { return };
        recovery.next_probe = now.after(RETRY_BACKOFF);
        if recovery.missing(&self.directory).is_empty() && !recovery.has_nothing {
            return self.tasks.extend([Task::FinishRecovery, Task::Reopen]);
        }
        let config = &self.directory.config;
        let others = config.voters.iter().filter(|id| **id != config.id);
        self.outputs.extend(others.map(|&to| Output::Send { to, message: Recovery::probe(directory) }));
    }

    fn run_task(&mut self, now: Now, task: &Task) -> Result<(), QuorumError> {
        match task {
            Task::Effect(effect) => self.perform(now, effect)?,
            Task::Sync => {
                self.voter.store.sync()?;
                self.voter.needs_sync = false;
                let end = self.log().end();
                let last_term = self.log().last_term();
                self.step(now, raft::Input::Persisted { end, last_term });
            }
            Task::SaveCommit => self.save_commit()?,
            Task::Snapshot => self.snapshot(now)?,
            Task::FinishRecovery => {
                if let Some(recovery) = &self.voter.recovery {
                    let event = recovery.finish(&self.directory, &mut self.voter.store, now.wall)?;
                    self.emit(event);
                }
            }
            Task::Reopen => {
                let mut events = Vec::new();
                let opened = Voter::open(&self.directory, &mut self.rng, now, &mut events);
                events.into_iter().for_each(|event| self.emit(event));
                self.voter = opened?;
                self.feed.reset(self.log());
            }
        }
        Ok(())
    }

    fn perform(&mut self, now: Now, effect: &Effect) -> Result<(), QuorumError> {
        let voter = &mut self.voter;
        match effect {
            Effect::SaveVote(state) => voter.store.save_vote(state)?,
            Effect::Truncate { to } => {
                voter.store.truncate(*to, now.wall)?;
                voter.committed.truncated(*to);
            }
            Effect::Append(entries) => {
                voter.store.append(entries, now.wall)?;
                voter.committed.appended(entries);
                // Raft's own entries take offsets between the decisions.
                for entry in entries.iter().filter(|entry| !matches!(entry.payload, Payload::Command(_))) {
                    self.queue.control.advance(Position { offset: entry.offset, term: entry.term });
                }
            }
            Effect::Sync => voter.needs_sync = true,
            Effect::Send { to, message } => {
                self.outputs.push(Output::Send { to: *to, message: message.clone() });
            }
            Effect::Committed { end } => {
                voter.committed.apply(*end, &voter.store.log, |entry, delta| {
                    self.feed.publish(&entry, now.wall);
                    self.outputs.push(Output::Applied { entry, delta });
                })?;
                self.queue.committed(*end);
                self.activate_if_due(now.mono);
            }
            // After a refused proposal the decisions start again from the committed state.
            Effect::RoleChanged { .. } | Effect::Refused { .. } => {
                self.queue.resign();
                if voter.raft.leads() {
                    self.queue.elected(voter.raft.term());
                    self.activate_if_due(now.mono);
                }
            }
            Effect::Proposed { .. } => {}
            Effect::WriteSnapshot { info, position, chunk } => {
                if info.size > MAX_SNAPSHOT_BYTES {
                    return Err(QuorumError::SnapshotTooLarge { size: info.size, limit: MAX_SNAPSHOT_BYTES });
                }
                voter.incoming_snapshot.truncate(*position as usize);
                voter.incoming_snapshot.extend_from_slice(chunk);
            }
            Effect::InstallSnapshot(info) => self.install(now, info)?,
            Effect::Event(event) => self.emit(QuorumEvent::of(self.directory.config.id, event)),
            Effect::Halt(Broken::Log(error)) => return Err(error.clone().into()),
            Effect::Halt(broken @ (Broken::CommittedConflict { .. } | Broken::Diverged { .. })) => {
                return Err(QuorumError::OtherHistory(broken.to_string()));
            }
            Effect::Halt(broken) => return Err(QuorumError::Broken(broken.clone())),
        }
        Ok(())
    }

    /// A leader becomes active once an entry of its own term is committed, and with it all earlier ones.
    fn activate_if_due(&mut self, now: Mono) {
        let Voter { raft, committed, .. } = &self.voter;
        let Some(at) = committed.image.position() else { return };
        if raft.leads() && self.queue.awaits_activation(at.term) && !committed.has_uncommitted_commands() {
            let last = Position { offset: MetadataOffset(raft.log_end().0 - 1), term: raft.term() };
            self.queue.activate(now, committed.image.clone(), last);
            self.stats.activations += 1;
        }
    }

    fn install(&mut self, now: Now, info: &SnapshotInfo) -> Result<(), QuorumError> {
        let bytes = Bytes::copy_from_slice(&self.voter.incoming_snapshot);
        let input = if let Some((snapshot, image)) = self.log().verify_snapshot(info, bytes) {
            let committed = Committed::at(self.cluster_id(), image, info.end)?;
            self.check_snapshot(&committed.image)?;
            self.voter.store.install(snapshot, now.wall)?;
            self.voter.committed = committed;
            self.feed.reset(self.log());
            raft::Input::SnapshotInstalled(info.clone())
        } else {
            self.report(
                "snapshot-rejected",
                "the leader's snapshot is not valid; fetching it again".to_owned(),
            );
            raft::Input::SnapshotRejected(info.clone())
        };
        self.voter.incoming_snapshot = Vec::new();
        self.step(now, input);
        Ok(())
    }

    /// Writes a snapshot of the committed state, unless nothing was applied since the last one.
    fn snapshot(&mut self, now: Now) -> Result<(), QuorumError> {
        let Voter { store, raft, committed, .. } = &mut self.voter;
        let voters = raft.committed_voters().filter(|voters| voters.offset < committed.applied);
        let last = committed.image.position().filter(|_| committed.bytes_since_snapshot > 0);
        let (Some(voters), Some(last)) = (voters, last) else { return Ok(()) };
        store.sync()?;
        let image = encode_snapshot(&committed.image);
        if !self.reserve.can_afford(image.len() as u64) {
            let path = self.directory.config.directory.clone();
            let wanted = image.len() as u64;
            return Err(MetadataLogError::from(LogError::OutOfSpace { path, wanted }).into());
        }
        store.log.take_snapshot(committed.applied, last.term, voters, &image, now.wall)?;
        committed.bytes_since_snapshot = 0;
        self.changed_since = None;
        // A timed snapshot leaves a short log, from which forced recovery can replace a damaged snapshot.
        let is_long = store.log.size() > self.directory.config.snapshot_bytes.max(DISK_BLOCK_BYTES);
        let must_trim = is_long || self.stats.disk_full;
        let trimmed = if must_trim { store.log.delete_active_segment(now.wall) } else { Ok(()) };
        self.feed.reset(&store.log);
        Ok(trimmed?)
    }
}

#[cfg(feature = "seeded-bugs")]
impl<R> Engine<R> {
    /// Opens an engine with a planted bug.
    ///
    /// # Errors
    /// As [`Engine::open`].
    pub fn open_with_bug(
        disk: &Arc<dyn Disk>,
        config: EngineConfig,
        seed: u128,
        now: Now,
        bug: SeededBug,
    ) -> Result<Self, QuorumError> {
        Engine::start(Directory { disk: Arc::clone(disk), config, bug: Some(bug) }, seed, now)
    }

    /// Plants a bug in Raft until the directory is next opened.
    pub fn plant_raft(&mut self, bug: raft::SeededBug) {
        self.voter.raft.plant(bug);
    }
}
