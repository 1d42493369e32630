//! What the Raft thread and the request handlers share.
//!
//! Only the Raft thread touches the engine. The handlers send it [`Work`] through a queue, and read its state
//! from a [`PublishedState`], an immutable copy that the thread replaces in every round.
//!
//! Voters that all start with empty directories *found* a new cluster, so two clusters can have the same
//! cluster id. The *founding*, a time and a random id, tells them apart. Nodes of another founding are
//! refused, and in one case that makes this controller's brokers refuse clients: see [`Shared::suspension`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use arc_swap::ArcSwap;
use minikafka_control::Duplicate;
use minikafka_metadata::Image;
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, ControllerId, DirectoryId, Founding, MetadataOffset, Mono, Term, WallMs,
};
use minikafka_node::{Clock, ClusterIdentity, EventRing, Faults};
use minikafka_quorum::{
    Claimant, ControllerEvent, Engine, Feed, Outcome, Pulse, QuorumEvent, Request, Stats,
};
use minikafka_raft::{Message, Status, VoterChange, VotersAt};
use minikafka_report::{RefusalReason, RefusedNode, WaitingDuplicate};
use minikafka_watch::StopLeases;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::address_book::AddressBook;
use crate::counters::ControllerMetrics;
use crate::refusals::{OwnQuorum, Refusals, describe_mismatch};

/// The capacity of the Raft thread's queue. When it is full, peer messages are dropped and commands rejected.
pub(crate) const WORK_QUEUE_CAPACITY: usize = 8192;
/// How long the last heartbeat of an unregistered broker is kept. The broker may have a registration that
/// this controller has not applied yet.
const UNREGISTERED_CONTACT_LIFETIME: Duration = Duration::from_secs(60);

/// The channel for the outcome of one command.
pub(crate) type Reply = oneshot::Sender<Outcome>;

/// An event from the transport for the Raft thread.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all of them are messages")]
pub(crate) enum FromPeers {
    /// A Raft message, with its sender and the sender's founding.
    Message(ControllerId, Option<Founding>, Message),
    /// A connection to this peer was established.
    Opened(ControllerId),
    /// The peer's process closed its connection.
    Closed(ControllerId),
}

/// An input for the Raft thread.
#[derive(Debug)]
pub(crate) enum Work {
    /// A message or connection event from another controller.
    Peer(FromPeers),
    /// A command from a broker.
    Command(Request<Reply>),
    /// Adds or removes a voter.
    ChangeVoters { change: VoterChange, deadline: Mono, reply: Reply },
    /// This incarnation of a broker appears to have exited.
    BrokerCrashed(BrokerId, BrokerEpoch),
    /// This broker cannot reach the active controller.
    Unreachable { broker: BrokerId, active: ControllerId },
    /// Only wakes the thread, so that it reads `Shared::stop` and `Shared::hand_over`.
    Wake,
}

/// The sending end of the Raft thread's queue.
#[derive(Debug, Clone)]
pub(crate) struct WorkQueue(pub(crate) SyncSender<Work>);

impl WorkQueue {
    /// Queues work without blocking. Returns false, and drops it, if the queue is full or the thread is gone.
    pub(crate) fn try_send(&self, work: Work) -> bool {
        self.0.try_send(work).is_ok()
    }

    /// Wakes the Raft thread. If the queue is full, the queued work wakes it anyway.
    pub(crate) fn wake(&self) {
        self.try_send(Work::Wake);
    }
}

/// A broker's latest heartbeat, recorded on arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Contact {
    pub(crate) epoch: BrokerEpoch,
    /// The quorum's term at that time.
    pub(crate) term: Term,
    /// When it arrived.
    pub(crate) at: Mono,
    /// The same moment on the wall clock, for DescribeQuorum.
    pub(crate) wall: WallMs,
    pub(crate) directory: DirectoryId,
    /// The last metadata entry that the broker had applied, if any.
    pub(crate) applied: Option<MetadataOffset>,
    /// When it was last known to have applied all that was committed.
    pub(crate) caught_up: Option<WallMs>,
}

/// The state of the engine at one moment.
#[derive(Debug)]
pub(crate) struct PublishedState {
    /// Shows whether the Raft thread has stalled since it published this state.
    pub(crate) pulse: Pulse,
    pub(crate) quorum: Status,
    /// Whether this controller leads the quorum and accepts commands.
    pub(crate) active: bool,
    /// Whether this controller knows a leader, and has committed everything that the leader is known to have
    /// committed.
    pub(crate) caught_up: bool,
    /// Why the controller takes no part in the quorum, if the Raft status does not show the reason.
    pub(crate) blocked: Option<String>,
    /// Describes the missing resource, if the disk is full or a write waits for file descriptors.
    pub(crate) shortage: Option<String>,
    pub(crate) directory: DirectoryId,
    /// The newest set of voters that is known to be committed.
    pub(crate) committed_voters: Option<VotersAt>,
    /// The processes that keep trying to register with the id of a registered broker, including those that
    /// may only be that broker's restart. Empty unless this controller is active.
    pub(crate) duplicates: Vec<Duplicate>,
    pub(crate) stats: Stats,
    /// The committed metadata.
    pub(crate) image: Image,
    /// The time remaining in each broker's session, while this controller is active.
    pub(crate) sessions: BTreeMap<BrokerId, Option<Duration>>,
    /// When leaderships next move back to the preferred replicas, while this controller is active.
    pub(crate) next_rebalance: Option<Mono>,
}

impl PublishedState {
    pub(crate) fn of(engine: &Engine<Reply>, now: Mono) -> PublishedState {
        let mut sessions = BTreeMap::new();
        if engine.is_active() {
            for id in engine.image().brokers().keys() {
                sessions.insert(*id, engine.control().session_left(*id, now));
            }
        }

        PublishedState {
            pulse: engine.pulse(now),
            quorum: engine.status(),
            active: engine.is_active(),
            caught_up: engine.raft().is_caught_up(),
            blocked: engine.blocked(),
            shortage: engine.shortage(),
            directory: engine.directory_id(),
            committed_voters: engine.raft().committed_voters().cloned(),
            duplicates: engine.control().possible_duplicates(now),
            stats: engine.stats(),
            image: engine.image().clone(),
            sessions,
            next_rebalance: engine.control().next_rebalance(),
        }
    }
}

/// State shared by the request handlers and the Raft thread.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) id: ControllerId,
    pub(crate) cluster: ClusterId,
    pub(crate) identity: Arc<ClusterIdentity>,
    /// A random number that distinguishes this start of the controller from earlier ones.
    pub(crate) incarnation: u32,
    /// Whether the operator lets this controller take its vote back from the host that replaced it
    /// (`force-registration`). Cleared once it has the vote.
    pub(crate) is_forced: AtomicBool,
    /// The directory ids in `minikafka.force.registration.over`.
    pub(crate) forced_over: Vec<DirectoryId>,
    pub(crate) refusals: Mutex<Refusals>,
    /// The leases that `safe-to-stop` has taken for nodes that are about to stop.
    pub(crate) stop_leases: Mutex<StopLeases>,
    /// `host:port` at which the other controllers can reach this one.
    pub(crate) endpoint: String,
    pub(crate) addresses: AddressBook,
    pub(crate) clock: Clock,
    /// The state that the Raft thread published last.
    pub(crate) published: ArcSwap<PublishedState>,
    /// Counts status changes, to wake the tasks that wait for one: a change of role, term, leader or
    /// readiness, or the start of a suspension.
    pub(crate) status_changes: watch::Sender<u64>,
    /// The committed metadata entries that brokers follow.
    pub(crate) feed: Arc<Feed>,
    /// The end offset of the feed. A change wakes the brokers' streams.
    pub(crate) feed_end: watch::Sender<MetadataOffset>,
    /// The broker of each open metadata stream.
    pub(crate) metadata_followers: Mutex<Vec<BrokerId>>,
    /// The latest heartbeat of each broker.
    pub(crate) contacts: Mutex<BTreeMap<BrokerId, Contact>>,
    /// The applied metadata offset that each broker reported to this controller.
    pub(crate) confirmed: watch::Sender<BTreeMap<BrokerId, MetadataOffset>>,
    pub(crate) events: EventRing<ControllerEvent>,
    pub(crate) metrics: ControllerMetrics,
    pub(crate) faults: Arc<Faults>,
    /// The error with which the Raft thread has exited, if any.
    pub(crate) failed: watch::Sender<Option<String>>,
    /// Asks the Raft thread to transfer leadership whenever this controller leads.
    pub(crate) hand_over: AtomicBool,
    /// Asks the Raft thread to exit.
    pub(crate) stop: AtomicBool,
    /// Shutdown has begun. The controller may still serve, but reports that it is not ready.
    pub(crate) stopping: AtomicBool,
}

impl Shared {
    /// Stores an event in the event ring, and logs it.
    pub(crate) fn emit(&self, event: ControllerEvent) {
        match &event {
            ControllerEvent::Quorum(QuorumEvent { reason: QuorumEvent::PAUSED, .. }) => {
                self.events.warn(self.clock.wall(), event);
            }
            _ => self.events.emit(self.clock.wall(), event),
        }
    }

    /// Refuses a node of another founding, and records the attempt in `refusals`. `claimant` identifies the
    /// node and its role. The error gives both foundings and the remedy. A node without a founding, which is
    /// new, passes.
    pub(crate) fn check_founding(
        &self,
        claimant: Claimant,
        founding: Option<Founding>,
    ) -> Result<(), String> {
        let own = self.identity.founding();
        if let Some(founding) = founding
            && Some(founding) != own
        {
            let was_serving = self.suspension().is_none();
            self.refusals.lock().claims.record(self.clock.mono(), claimant, founding);
            if was_serving && self.suspension().is_some() {
                // The metadata streams wake up, and report the suspension to the brokers.
                self.notify_status_change();
            }
        }

        Founding::check(own, founding).map_err(|mismatch| describe_mismatch(mismatch, self.id, claimant))
    }

    pub(crate) fn notify_status_change(&self) {
        self.status_changes.send_modify(|changes| *changes += 1);
    }

    /// The nodes that keep being refused, because they have another founding or another node's id.
    pub(crate) fn refused_nodes(&self) -> Vec<RefusedNode> {
        let published = self.published.load();
        let is_sole_voter = published.quorum.voters.iter().map(|voter| voter.id).eq([self.id]);
        let own = OwnQuorum { id: self.id, founding: self.identity.founding(), is_sole_voter };
        self.refusals.lock().list(self.clock.mono(), own, &published.duplicates)
    }

    /// The processes that would take another node's id if that node stopped.
    pub(crate) fn waiting_duplicates(&self) -> Vec<WaitingDuplicate> {
        self.refusals.lock().waiting_duplicates(self.clock.mono(), &self.published.load().duplicates)
    }

    /// Why the brokers must refuse clients, or `None` if they may serve them. They must refuse while this
    /// controller is a sole voter, and an older cluster with the same id names it as one of its voters.
    pub(crate) fn suspension(&self) -> Option<String> {
        let claimant =
            self.refused_nodes().into_iter().find(|node| node.reason == RefusalReason::OlderCluster)?;
        Some(claimant.text)
    }

    /// How long the Raft thread has been stalled, if it is.
    pub(crate) fn stalled_for(&self) -> Option<Duration> {
        self.published.load().pulse.stalled_for(self.clock.mono())
    }

    /// Whether the Raft thread is stalled and the quorum has other voters. Those may have elected a new
    /// leader, so the published state cannot be trusted.
    pub(crate) fn may_be_left_behind(&self) -> bool {
        self.published.load().pulse.may_be_left_behind(self.clock.mono())
    }

    /// Waits until every active broker has applied the metadata committed so far, except those that have
    /// never reported an offset here. `timeout` bounds the wait for a broker that is down but not yet fenced.
    pub(crate) async fn wait_for_brokers_to_apply(&self, timeout: Duration) {
        let committed = self.feed.end();
        let all_have_applied = |confirmed: &BTreeMap<BrokerId, MetadataOffset>| {
            let published = self.published.load();
            let mut active = published.image.brokers().iter().filter(|(_, broker)| broker.is_active());
            active.all(|(id, _)| confirmed.get(id).is_none_or(|applied| applied.next() >= committed))
        };

        let mut confirmed = self.confirmed.subscribe();
        let _in_time = tokio::time::timeout(timeout, confirmed.wait_for(all_have_applied)).await;
    }

    /// Records a broker's heartbeat, unless one with a later broker epoch is already recorded.
    ///
    /// It also sets `contact.caught_up`: to the present if the broker has applied all committed metadata, and
    /// otherwise to the value from its previous heartbeat in the same broker epoch.
    pub(crate) fn record_contact(&self, broker: BrokerId, mut contact: Contact) {
        let mut contacts = self.contacts.lock();
        let published = self.published.load();
        forget_departed(&mut contacts, contact.at, |id| published.image.broker(id).is_some());

        let committed = published.quorum.committed;
        let previous = contacts.get(&broker);

        contact.caught_up = match (contact.applied, previous) {
            (Some(applied), _) if applied.next() >= committed => Some(contact.wall),
            (_, Some(previous)) if previous.epoch == contact.epoch => previous.caught_up,
            _ => None,
        };

        let is_stale = previous.is_some_and(|previous| previous.epoch > contact.epoch);
        if !is_stale {
            contacts.insert(broker, contact);
        }
    }

    /// Whether shutdown has begun.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }
}

/// Forgets each broker that is not registered and has also stopped sending heartbeats.
fn forget_departed(
    contacts: &mut BTreeMap<BrokerId, Contact>,
    now: Mono,
    is_registered: impl Fn(BrokerId) -> bool,
) {
    contacts
        .retain(|id, contact| now.since(contact.at) < UNREGISTERED_CONTACT_LIFETIME || is_registered(*id));
}

#[cfg(test)]
mod tests {
    use minikafka_model::Uuid;

    use super::*;

    #[test]
    fn only_a_silent_and_unregistered_broker_is_forgotten() {
        let now = Mono(0).after(UNREGISTERED_CONTACT_LIFETIME);
        let contact = |at| Contact {
            epoch: BrokerEpoch(1),
            term: Term(1),
            at,
            wall: WallMs(0),
            directory: DirectoryId(Uuid(1)),
            applied: None,
            caught_up: None,
        };
        let mut contacts = BTreeMap::from(
            [(1, Mono(0)), (2, Mono(0)), (3, now)].map(|(id, at)| (BrokerId(id), contact(at))),
        );

        forget_departed(&mut contacts, now, |id| id == BrokerId(1));
        assert_eq!(Vec::from_iter(contacts.into_keys()), [BrokerId(1), BrokerId(3)]);
    }
}
