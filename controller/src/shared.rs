//! State that the Raft thread and the request handlers share outside the queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use arc_swap::ArcSwap;
use minikafka_control::Duplicate;
use minikafka_explain::{RefusalReason, RefusedNode};
use minikafka_metadata::Image;
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, ControllerId, DirectoryId, Founding, MetadataOffset, Mono, WallMs,
};
use minikafka_node::{Clock, ClusterIdentity, EventRing, Faults};
use minikafka_quorum::{Claimant, ControllerEvent, Engine, Feed, Outcome, Request, Stats};
use minikafka_raft::{Message, Status, VoterChange, VotersAt};
use minikafka_watch::StopLeases;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::address_book::AddressBook;
use crate::counters::ControllerMetrics;
use crate::refusals::{OwnQuorum, Refusals, describe_mismatch};

/// The capacity of the Raft thread's queue. When it is full, peer messages are dropped and commands rejected.
pub(crate) const QUEUE: usize = 8192;

/// The Raft thread publishes a picture twice a second. After this long without one it is stalled, usually by its disk.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(3);

/// The channel for the outcome of one command.
pub(crate) type Reply = oneshot::Sender<Outcome>;

/// An event from the transport for the Raft thread.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all of them are messages")]
pub(crate) enum FromPeers {
    /// A message from a peer of this founding.
    Message(ControllerId, Option<Founding>, Message),
    /// A connection to this peer was established.
    Opened(ControllerId),
    /// The peer's process closed its connection.
    Closed(ControllerId),
}

/// Something for the Raft thread.
#[derive(Debug)]
pub(crate) enum Work {
    /// From a voter.
    Peer(FromPeers),
    /// A command from a broker.
    Command(Request<Reply>),
    /// Adds or removes a voter.
    ChangeVoters { change: VoterChange, deadline: Mono, reply: Reply },
    /// This incarnation of a broker appears to have exited.
    BrokerCrashed(BrokerId, BrokerEpoch),
    /// This broker cannot reach the active controller.
    Unreachable { broker: BrokerId, active: ControllerId },
    /// Look at the flags.
    Wake,
}

/// The Raft thread's queue, for everyone else.
#[derive(Debug, Clone)]
pub(crate) struct WorkQueue(pub(crate) SyncSender<Work>);

impl WorkQueue {
    /// Queues work. False where the queue is full or the thread has ended: the work is lost.
    pub(crate) fn put(&self, work: Work) -> bool {
        self.0.try_send(work).is_ok()
    }
}

/// A broker's latest heartbeat, recorded on arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Contact {
    pub(crate) epoch: BrokerEpoch,
    pub(crate) at: Mono,
    pub(crate) wall: WallMs,
    pub(crate) directory: DirectoryId,
    /// How far it had applied the metadata.
    pub(crate) applied: Option<MetadataOffset>,
    /// When it was last known to have applied all that was committed.
    pub(crate) caught_up: Option<WallMs>,
}

/// The state of the engine at one moment.
#[derive(Debug)]
pub(crate) struct Picture {
    pub(crate) taken_at: Mono,
    pub(crate) quorum: Status,
    /// It leads and decides.
    pub(crate) active: bool,
    /// Whether its commit offset is the leader's.
    pub(crate) caught_up: bool,
    /// Why the controller takes no part in the quorum.
    pub(crate) blocked: Option<String>,
    /// What it lacks, if its disk is full or a write waits for file descriptors.
    pub(crate) shortage: Option<String>,
    pub(crate) directory: DirectoryId,
    pub(crate) committed_voters: Option<VotersAt>,
    /// The processes that want the id of another broker, while this controller is active.
    pub(crate) duplicates: Vec<Duplicate>,
    pub(crate) stats: Stats,
    pub(crate) image: Image,
    /// The time remaining in each broker's session, while this controller is active.
    pub(crate) sessions: BTreeMap<BrokerId, Option<Duration>>,
}

impl Picture {
    pub(crate) fn of(engine: &Engine<Reply>, now: Mono) -> Picture {
        let brokers = engine.image().brokers().keys().filter(|_| engine.is_active());
        Picture {
            taken_at: now,
            quorum: engine.status(),
            active: engine.is_active(),
            caught_up: engine.raft().is_caught_up(),
            blocked: engine.blocked(),
            shortage: engine.shortage(),
            directory: engine.directory_id(),
            committed_voters: engine.raft().committed_voters().cloned(),
            duplicates: engine.control().duplicates(now),
            stats: engine.stats(),
            image: engine.image().clone(),
            sessions: brokers.map(|id| (*id, engine.control().session_left(*id, now))).collect(),
        }
    }
}

/// State shared by the request handlers and the Raft thread.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) id: ControllerId,
    pub(crate) cluster: ClusterId,
    pub(crate) identity: Arc<ClusterIdentity>,
    /// Tells this process from earlier ones.
    pub(crate) incarnation: u32,
    /// The operator lets it take its vote back from a successor. Cleared once it has.
    pub(crate) is_forced: AtomicBool,
    pub(crate) refusals: Mutex<Refusals>,
    pub(crate) stop_leases: Mutex<StopLeases>,
    /// `host:port` at which the other controllers can reach this one.
    pub(crate) endpoint: String,
    pub(crate) addresses: AddressBook,
    pub(crate) clock: Clock,
    pub(crate) picture: ArcSwap<Picture>,
    /// Rises with each change of role, term, leader or activity, and when clients must be refused.
    pub(crate) turns: watch::Sender<u64>,
    pub(crate) feed: Arc<Feed>,
    /// Wakes the brokers' streams when the feed changes.
    pub(crate) feed_end: watch::Sender<MetadataOffset>,
    pub(crate) contacts: Mutex<BTreeMap<BrokerId, Contact>>,
    /// The applied metadata offset that each broker reported to this controller.
    pub(crate) confirmed: watch::Sender<BTreeMap<BrokerId, MetadataOffset>>,
    pub(crate) events: EventRing<ControllerEvent>,
    pub(crate) metrics: ControllerMetrics,
    pub(crate) faults: Arc<Faults>,
    /// Why the Raft thread has ended, if it was not asked to.
    pub(crate) failed: watch::Sender<Option<String>>,
    pub(crate) hand_over: AtomicBool,
    pub(crate) stop: AtomicBool,
    pub(crate) stopping: AtomicBool,
}

impl Shared {
    /// Keeps an event and writes it to the log.
    pub(crate) fn emit(&self, event: ControllerEvent) {
        self.events.emit(self.clock.wall(), event);
    }

    /// Refuses a node of another founding, and records its claim. The error names both sides and the remedy.
    pub(crate) fn check_founding(
        &self,
        claimant: Claimant,
        founding: Option<Founding>,
    ) -> Result<(), String> {
        let own = self.identity.founding();
        if let Some(founding) = founding.filter(|it| Some(*it) != own) {
            let was_serving = self.suspension().is_none();
            self.refusals.lock().claims.record(self.clock.mono(), claimant, founding);
            if was_serving && self.suspension().is_some() {
                self.turns.send_modify(|turn| *turn += 1);
            }
        }
        Founding::check(own, founding).map_err(|mismatch| describe_mismatch(mismatch, self.id, claimant))
    }

    pub(crate) fn refused_nodes(&self) -> Vec<RefusedNode> {
        let picture = self.picture.load();
        let is_sole_voter = picture.quorum.voters.iter().map(|voter| voter.id).eq([self.id]);
        let own = OwnQuorum { id: self.id, founding: self.identity.founding(), is_sole_voter };
        self.refusals.lock().list(self.clock.mono(), own, &picture.duplicates)
    }

    /// Why the brokers must refuse clients, if they must.
    pub(crate) fn suspension(&self) -> Option<String> {
        self.refused_nodes().into_iter().find(|it| it.reason == RefusalReason::OlderCluster).map(|it| it.text)
    }

    /// How long the Raft thread has been stalled, if it is.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        let taken_at = self.picture.load().taken_at;
        let age = self.clock.mono().since(taken_at);
        (age >= STALL_TIME).then_some(age)
    }

    /// Whether other voters may have gone on without this stalled controller. Its picture then still says that it
    /// leads or is caught up, and brokers that believed it would wait here until its disk returns.
    pub(crate) fn may_be_left_behind(&self) -> bool {
        self.stalled_for().is_some() && self.addresses.voters().keys().any(|voter| *voter != self.id)
    }

    /// Waits until every live broker has applied the metadata committed so far. `within` bounds the delay
    /// caused by a broker that is down but not yet fenced.
    pub(crate) async fn known_everywhere(&self, within: Duration) {
        let committed = self.feed.end();
        let known = |confirmed: &BTreeMap<BrokerId, MetadataOffset>| {
            let picture = self.picture.load();
            let mut living = picture.image.brokers().iter().filter(|(_, broker)| broker.is_active());
            living.all(|(id, _)| confirmed.get(id).is_none_or(|applied| applied.next() >= committed))
        };
        let mut confirmed = self.confirmed.subscribe();
        let _in_time = tokio::time::timeout(within, confirmed.wait_for(known)).await;
    }

    /// A heartbeat arrived.
    pub(crate) fn note_contact(&self, broker: BrokerId, mut contact: Contact) {
        let mut contacts = self.contacts.lock();
        let committed = self.picture.load().quorum.committed;
        let known = contacts.get(&broker).filter(|known| known.epoch == contact.epoch);
        contact.caught_up = match contact.applied {
            Some(applied) if applied.next() >= committed => Some(contact.wall),
            _ => known.and_then(|known| known.caught_up),
        };
        if contacts.get(&broker).is_none_or(|known| known.epoch <= contact.epoch) {
            contacts.insert(broker, contact);
        }
    }

    /// Whether the process is on its way out.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }
}
