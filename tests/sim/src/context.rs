//! What all nodes share: the clock, the RNG, and the outputs of the current step.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use fastrand::Rng;
use minikafka_history::{RecordId, ShareHistory, TransactionHistory};
use minikafka_log_manager::LogEvent;
use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Now, Offset, TopicPartition, WallMs};
use minikafka_replication::{ReplicaEvent, StreamId};

use crate::coverage::{Coverage, Event};
use crate::message::{Message, Node};
use crate::records::Record;
use crate::setup::{Bug, Setup, Workload};

const TRACE_LINES: usize = 50_000;

/// A failed check, described for the person who debugs it.
pub(crate) type Violation = String;
pub(crate) type Checked<T = ()> = Result<T, Violation>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The main timer of a client, of a controller or of a broker's lifecycle.
    Tick,
    /// A controller's fsync completes.
    Sync,
    /// One that has kept it from all other work completes.
    SlowSync,
    Feed,
    Coordinator,
    TransactionCoordinator,
    Shares,
    /// A leader gets round to a write that its coordinator has confirmed.
    Verified(StreamId),
    LogManager,
    /// A broker's disk finishes one background sync or unlink.
    DiskThreads,
    /// The sync for which the writes of a partition wait.
    Flush(TopicPartition),
    Cleaner,
    Replica(TopicPartition),
    /// The fetcher thread notices that a replica has changed its role.
    UpdateFetcher(TopicPartition),
    Fetcher(BrokerId),
    Serve(StreamId),
    EpochsWritten(u64),
    /// The next step of the task that updates the replica with this instance number.
    QueuedUpdate(u64),
    SlowCheckpoint(u64),
    /// A broker's stalls end, and it can apply metadata again.
    DiskRecovered,
    CreateLogs,
    /// A connection tries again the write that its replica has held.
    HeldWrite(StreamId),
    CallTimeout(u64),
    PlannedStop,
}

/// What a node reports to the checker.
#[derive(Debug)]
pub(crate) enum Observation {
    /// The process would exit with this error.
    Exit(String),
    /// The broker exits because it has seen its successor.
    Replaced,
    /// The broker exits because the controllers lack metadata that it has applied.
    MetadataWentBack(String),
    Committed(minikafka_raft::Entry),
    /// A consumer at this position got OFFSET_OUT_OF_RANGE, because the log ends before it.
    BeyondLogEnd(TopicPartition, Offset),
    /// A request for the group coordinator of this partition got NOT_COORDINATOR.
    NotCoordinator(TopicPartition),
    Log(TopicPartition, LogEvent),
    Replica(TopicPartition, ReplicaEvent),
    Follower(TopicPartition, FollowerEvent),
    Client(TopicPartition, ClientEvent),
    /// A response from the coordinator that leads `at` in `epoch`.
    Group {
        at: TopicPartition,
        group: &'static str,
        epoch: LeaderEpoch,
        seen: GroupObservation,
    },
}

#[derive(Debug)]
pub(crate) enum GroupObservation {
    Committed(i64),
    Fetched(i64),
    /// The member has owned each of these topics from the given time until `until`.
    Owned {
        since: BTreeMap<String, Mono>,
        until: Mono,
        generation: i32,
    },
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum FollowerEvent {
    /// A leader accepted a fetch.
    Served { follower: BrokerId, broker_epoch: BrokerEpoch, leader_epoch: LeaderEpoch },
    /// The response to a fetch of this epoch changed the follower's log or high watermark.
    Applied(LeaderEpoch),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum ClientEvent {
    Sent {
        id: RecordId,
        idempotent: bool,
    },
    Acknowledged(Offset, RecordId),
    Rejected(RecordId),
    /// The oldest unacknowledged write was out of sequence for the leader of this epoch.
    OutOfSequence(RecordId, Option<LeaderEpoch>),
    Consumed(Record),
    /// A fetch had no records in this range.
    Skipped {
        from: Offset,
        to: Offset,
    },
    Seek,
}

pub(crate) enum Output {
    Send(Node, Message),
    Timer(Mono, Timer),
}

pub(crate) struct Context {
    pub(crate) setup: Setup,
    pub(crate) workload: Workload,
    pub(crate) bug: Option<Bug>,
    pub(crate) clock: Cell<Mono>,
    /// How long each sync of a controller takes. With zero, it takes a few milliseconds.
    pub(crate) controller_sync_time: Cell<Duration>,
    pub(crate) outputs: RefCell<Vec<Output>>,
    pub(crate) observations: RefCell<Vec<Observation>>,
    pub(crate) transactions: RefCell<TransactionHistory>,
    pub(crate) shares: RefCell<ShareHistory>,
    pub(crate) coverage: RefCell<Coverage>,
    pub(crate) trace: RefCell<VecDeque<String>>,
    rng: RefCell<Rng>,
    last_id: Cell<u64>,
}

pub(crate) fn wall_clock(at: Mono) -> WallMs {
    WallMs(1_700_000_000_000 + (at.0 / 1000) as i64)
}

impl Context {
    pub(crate) fn new(setup: &Setup, workload: Workload, bug: Option<Bug>) -> Context {
        Context {
            setup: setup.clone(),
            workload,
            bug,
            clock: Cell::default(),
            controller_sync_time: Cell::default(),
            outputs: RefCell::default(),
            observations: RefCell::default(),
            transactions: RefCell::default(),
            shares: RefCell::default(),
            coverage: RefCell::default(),
            trace: RefCell::default(),
            // Forking decorrelates consecutive seeds.
            rng: RefCell::new(Rng::with_seed(setup.seed).fork()),
            last_id: Cell::default(),
        }
    }

    pub(crate) fn now(&self) -> Mono {
        self.clock.get()
    }

    pub(crate) fn clocks(&self) -> Now {
        Now { mono: self.now(), wall: wall_clock(self.now()) }
    }

    /// A number that is unique within the run.
    pub(crate) fn next_id(&self) -> u64 {
        self.last_id.replace(self.last_id.get() + 1)
    }

    pub(crate) fn random(&self) -> u128 {
        self.rng.borrow_mut().u128(..)
    }

    pub(crate) fn range(&self, range: Range<u64>) -> u64 {
        self.rng.borrow_mut().u64(range)
    }

    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.range(0..100) < percent
    }

    pub(crate) fn millis(&self, range: Range<u64>) -> Duration {
        Duration::from_micros(self.range(range.start * 1000..range.end * 1000))
    }

    /// Picks one of `items`, which must not be empty.
    pub(crate) fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.range(0..items.len() as u64) as usize].clone()
    }

    pub(crate) fn shuffled<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        self.rng.borrow_mut().shuffle(&mut items);
        items
    }

    pub(crate) fn send(&self, to: Node, message: Message) {
        self.outputs.borrow_mut().push(Output::Send(to, message));
    }

    pub(crate) fn after(&self, delay: Duration, timer: Timer) {
        self.outputs.borrow_mut().push(Output::Timer(self.now().after(delay), timer));
    }

    pub(crate) fn observe(&self, observation: Observation) {
        self.observations.borrow_mut().push(observation);
    }

    pub(crate) fn exit(&self, error: impl fmt::Display) {
        self.observe(Observation::Exit(error.to_string()));
    }

    pub(crate) fn count(&self, event: Event) {
        *self.coverage.borrow_mut().events.entry(event).or_default() += 1;
    }

    pub(crate) fn log(&self, line: fmt::Arguments<'_>) {
        if self.setup.trace {
            let mut trace = self.trace.borrow_mut();
            if trace.len() == TRACE_LINES {
                trace.pop_front();
            }
            trace.push_back(format!("{:>10.6} {line}", self.now().0 as f64 / 1e6));
        }
    }
}

/// The pending timers of one process. Only the earliest of each kind counts.
#[derive(Default)]
pub(crate) struct Timers(RefCell<BTreeMap<Timer, Mono>>);

impl Timers {
    pub(crate) fn set(&self, cx: &Context, at: Mono, timer: Timer) {
        let (at, mut pending) = (at.max(cx.now()), self.0.borrow_mut());
        if pending.get(&timer).is_none_or(|pending| at < *pending) {
            pending.insert(timer, at);
            cx.outputs.borrow_mut().push(Output::Timer(at, timer));
        }
    }

    pub(crate) fn fired(&self, cx: &Context, timer: Timer) {
        let mut pending = self.0.borrow_mut();
        if pending.get(&timer).is_some_and(|at| *at <= cx.now()) {
            pending.remove(&timer);
        }
    }
}

/// What a node handles in one step.
#[derive(Debug)]
pub(crate) enum Input {
    Message(Node, Message),
    Timer(Timer),
    /// SIGTERM.
    Terminate,
}
