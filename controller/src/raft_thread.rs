//! The Raft thread: passes queued inputs to the engine, delivers its outputs and publishes its state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use minikafka_model::Mono;
use minikafka_quorum::{Engine, Input, Output, QuorumError};

use crate::peers::Peers;
use crate::shared::{FromPeers, Picture, Reply, Shared, Work};

/// The most inputs that share one sync of the log.
const MAX_INPUTS: usize = 512;
const MAX_SLEEP: Duration = Duration::from_millis(500);

pub(crate) struct RaftThread {
    shared: Arc<Shared>,
    engine: Engine<Reply>,
    peers: Peers,
    transfer_requested: bool,
    /// When the sessions were last checked.
    last_poll: Mono,
}

impl RaftThread {
    pub(crate) fn new(shared: Arc<Shared>, engine: Engine<Reply>, peers: Peers) -> RaftThread {
        let last_poll = shared.clock.mono();
        RaftThread { shared, engine, peers, transfer_requested: false, last_poll }
    }

    /// Runs until the controller stops or the engine fails.
    pub(crate) fn run(mut self, queue: &Receiver<Work>) -> Result<(), QuorumError> {
        self.deliver();
        if let Some(why) = self.engine.blocked() {
            tracing::warn!("controller {}: {why}", self.shared.id);
        }
        while !self.shared.stop.load(Ordering::Acquire) {
            let now = self.shared.clock.mono();
            let sleep = self.engine.next_wake().since(now).min(MAX_SLEEP);
            let first = match queue.recv_timeout(sleep) {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };
            let result = self.round(
                first.into_iter().chain(queue.try_iter()).take(MAX_INPUTS),
                self.last_poll.after(sleep),
            );
            self.deliver();
            result?;
        }
        let result = self.engine.close();
        self.deliver();
        result
    }

    /// Inputs come before timers, so that a delay of this thread is not mistaken for a silent peer.
    fn round(&mut self, inputs: impl Iterator<Item = Work>, due: Mono) -> Result<(), QuorumError> {
        let mut crashed = Vec::new();
        for work in inputs {
            let input = match work {
                Work::Peer(FromPeers::Message(from, founding, message)) => {
                    Input::Message { from, founding, message }
                }
                Work::Peer(FromPeers::Opened(peer)) => Input::PeerOpened(peer),
                Work::Peer(FromPeers::Closed(peer)) => Input::PeerClosed(peer),
                Work::Command(request) => Input::Command(request),
                Work::ChangeVoters { change, deadline, reply } => {
                    Input::ChangeVoters { change, deadline, reply }
                }
                Work::BrokerCrashed(broker, epoch) => {
                    crashed.push((broker, epoch));
                    continue;
                }
                Work::Unreachable { broker, active } => Input::Unreachable { broker, active },
                Work::Wake => continue,
            };
            self.engine.handle(self.shared.clock.now(), input)?;
        }
        let transfer = self.shared.hand_over.load(Ordering::Acquire) && self.engine.raft().leads();
        if transfer && !self.transfer_requested {
            self.engine.handle(self.shared.clock.now(), Input::TransferLeadership)?;
        }
        self.transfer_requested = transfer;
        let now = self.shared.clock.now();
        for (broker, contact) in self.shared.contacts.lock().iter() {
            self.engine.broker_contact(contact.at, *broker, contact.epoch);
        }
        self.renew_sessions_after_pause(due, now.mono);
        self.last_poll = now.mono;
        self.report_connections();
        self.engine.poll(now)?;
        // After the queued commands, or the broker's last heartbeat would unfence it again.
        crashed.into_iter().for_each(|(broker, epoch)| self.engine.broker_crashed(broker, epoch));
        // The followers sync their copies while the leader syncs its own.
        self.deliver();
        self.engine.sync(self.shared.clock.now())
    }

    /// A controller that was paused could receive no heartbeat, so it starts all sessions again, as a newly active
    /// one does. Otherwise the brokers of a paused virtual machine would all be fenced when it resumes. The pause may
    /// begin anywhere in a round, also in its sync.
    fn renew_sessions_after_pause(&mut self, due: Mono, now: Mono) {
        let late = now.since(due);
        if !self.engine.is_active() || late < self.engine.control().config().session_timeout / 2 {
            return;
        }

        tracing::warn!(
            "controller {} was paused or waited for its disk for {} ms, so the sessions of all brokers start again",
            self.shared.id,
            late.as_millis()
        );
        let brokers: Vec<_> = self.engine.image().brokers().values().map(|it| (it.id, it.epoch)).collect();
        for (broker, epoch) in brokers {
            self.engine.broker_contact(now, broker, epoch);
        }
    }

    fn report_connections(&mut self) {
        let addresses = &self.shared.addresses;
        for voter in self.engine.raft().voters() {
            self.engine.set_voter_level(voter, addresses.handshake(voter).map(|it| it.max_level));
        }
        let mut connected = addresses.connected();
        connected.insert(self.shared.id, self.shared.endpoint.clone());
        self.engine.set_connected(connected);
    }

    /// Publishes the state first, so that a caller who receives a response can see its effect.
    fn deliver(&mut self) {
        self.shared.identity.set_founding(self.engine.founding());
        self.shared.addresses.update_voters(self.engine.raft());
        self.peers.update();
        self.publish();
        for output in self.engine.take_outputs() {
            match output {
                Output::Send { to, message } => self.peers.send(to, &message),
                // The caller may have stopped waiting.
                Output::Reply { to, outcome } => drop(to.send(outcome)),
                Output::Event(event) => self.shared.emit(event),
                Output::Applied { delta: Some(delta), .. } => self.shared.metrics.committed(&delta),
                Output::Applied { delta: None, .. } => {}
            }
        }
    }

    fn publish(&self) {
        let (shared, id) = (&self.shared, self.shared.id);
        let new = Arc::new(Picture::of(&self.engine, shared.clock.mono()));
        let old = shared.picture.swap(Arc::clone(&new));
        let role = |it: &Picture| {
            (it.quorum.role, it.quorum.term, it.quorum.leader, it.active, it.caught_up, it.blocked.is_some())
        };
        if role(&old) != role(&new) {
            shared.turns.send_modify(|turn| *turn += 1);
        }
        if new.caught_up && self.engine.raft().is_admitted() {
            shared.is_forced.store(false, Ordering::Release);
        }
        let end = shared.feed.end();
        shared.feed_end.send_if_modified(|known| std::mem::replace(known, end) != end);
        if new.stats.activations > old.stats.activations {
            tracing::info!(
                "[QuorumController id={id}] becoming active in term {}, metadata applied up to offset {}",
                new.quorum.term,
                end.0 - 1
            );
        }
        let start = new.quorum.log_start;
        if start > old.quorum.log_start {
            tracing::info!(
                "[SnapshotGenerator id={id}] wrote the metadata snapshot that ends at offset {start}"
            );
        }
    }
}
