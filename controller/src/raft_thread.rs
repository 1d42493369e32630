//! The Raft thread: passes queued inputs to the engine, delivers its outputs and publishes its state.
//!
//! It works in rounds. A round handles a batch of inputs, runs the timers, and syncs the log once for all of
//! them. Other threads see the engine's state as a [`PublishedState`], a copy that this thread publishes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};

use minikafka_model::{BrokerEpoch, BrokerId};
use minikafka_quorum::{Engine, Input, Output, Pulse, QuorumError};

use crate::peers::Peers;
use crate::shared::{FromPeers, PublishedState, Reply, Shared, Work};

/// The most inputs that share one sync of the log.
const MAX_INPUTS: usize = 512;

/// The state of the Raft thread, which is the only owner of the engine.
pub(crate) struct RaftThread {
    shared: Arc<Shared>,
    engine: Engine<Reply>,
    peers: Peers,
    /// Whether the engine has been asked to transfer the current leadership.
    transfer_requested: bool,
}

impl RaftThread {
    pub(crate) fn new(shared: Arc<Shared>, engine: Engine<Reply>, peers: Peers) -> RaftThread {
        RaftThread { shared, engine, peers, transfer_requested: false }
    }

    /// Runs until the controller stops or the engine fails.
    pub(crate) fn run(mut self, queue: &Receiver<Work>) -> Result<(), QuorumError> {
        self.deliver();
        if let Some(why) = self.engine.blocked() {
            tracing::warn!("controller {}: {why}", self.shared.id);
        }

        while !self.shared.stop.load(Ordering::Acquire) {
            let now = self.shared.clock.mono();
            let sleep = self.engine.next_wake().since(now).min(Pulse::INTERVAL);
            let first = match queue.recv_timeout(sleep) {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };

            let inputs = first.into_iter().chain(queue.try_iter()).take(MAX_INPUTS);
            let result = self.run_round(inputs);
            self.deliver();
            result?;
        }

        let result = self.engine.close();
        self.deliver();
        result
    }

    /// Handles a batch of inputs, runs the engine's timers, and syncs the log.
    fn run_round(&mut self, inputs: impl Iterator<Item = Work>) -> Result<(), QuorumError> {
        // Inputs come before timers, so that a delay of this thread is not mistaken for a silent peer.
        let crashed = self.handle_inputs(inputs)?;
        self.maybe_transfer_leadership()?;

        // A heartbeat counts from its arrival, even if its command is still queued.
        let now = self.shared.clock.now();
        for (broker, contact) in self.shared.contacts.lock().iter() {
            self.engine.broker_contact(contact.at, *broker, contact.epoch);
        }
        self.report_connections();
        self.engine.poll(now)?;

        // Crashes are reported only after the queued commands have run. A crashed broker's last heartbeat may
        // be among those commands, and would otherwise unfence the broker again.
        for (broker, epoch) in crashed {
            self.engine.broker_crashed(broker, epoch);
        }

        // Entries are sent first, so that the followers sync their copies while the leader syncs its own.
        self.deliver();
        self.engine.sync(self.shared.clock.now())
    }

    /// Passes the inputs to the engine, except for the reports of crashed brokers, which it returns.
    fn handle_inputs(
        &mut self,
        inputs: impl Iterator<Item = Work>,
    ) -> Result<Vec<(BrokerId, BrokerEpoch)>, QuorumError> {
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
        Ok(crashed)
    }

    /// During shutdown, asks the engine to transfer the leadership, once each time this controller is leader.
    fn maybe_transfer_leadership(&mut self) -> Result<(), QuorumError> {
        let should_transfer = self.shared.hand_over.load(Ordering::Acquire) && self.engine.raft().leads();
        if should_transfer && !self.transfer_requested {
            self.engine.handle(self.shared.clock.now(), Input::TransferLeadership)?;
        }
        self.transfer_requested = should_transfer;
        Ok(())
    }

    /// Reports to the engine which feature level each voter supports, and which controllers are reachable.
    fn report_connections(&mut self) {
        let addresses = &self.shared.addresses;
        for voter in self.engine.raft().voters() {
            let max_level = addresses.handshake(voter).map(|handshake| handshake.max_level);
            self.engine.set_voter_level(voter, max_level);
        }

        let mut connected = addresses.connected();
        connected.insert(self.shared.id, self.shared.endpoint.clone());
        self.engine.set_connected(connected);
    }

    /// Sends the engine's messages, responses and events. It publishes the state first, so that a caller who
    /// receives a response can see its effect.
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
                Output::Applied { delta: Some(delta), .. } => self.shared.metrics.count_elections(&delta),
                Output::Applied { delta: None, .. } => {}
            }
        }
    }

    /// Publishes the engine's state, and wakes the tasks that wait for a new status or new metadata.
    fn publish(&self) {
        let shared = &self.shared;
        let id = shared.id;
        let new = Arc::new(PublishedState::of(&self.engine, shared.clock.mono()));
        let old = shared.published.swap(Arc::clone(&new));

        let status_changed = new.quorum.role != old.quorum.role
            || new.quorum.term != old.quorum.term
            || new.quorum.leader != old.quorum.leader
            || new.active != old.active
            || new.caught_up != old.caught_up
            || new.blocked.is_some() != old.blocked.is_some();
        if status_changed {
            shared.notify_status_change();
        }

        // With `force-registration`, the operator lets this controller take its vote back from a host that
        // replaced it. The permission ends once this controller is a caught-up voter again.
        if new.caught_up && self.engine.raft().is_admitted() {
            shared.is_forced.store(false, Ordering::Release);
        }

        let end = shared.feed.end();
        shared.feed_end.send_if_modified(|published| {
            let has_moved = *published != end;
            *published = end;
            has_moved
        });

        if new.stats.activations > old.stats.activations {
            tracing::info!(
                "[QuorumController id={id}] becoming active in term {}, metadata applied up to offset {}",
                new.quorum.term,
                end.0 - 1
            );
        }
        // The log starts where the latest snapshot ends, whether taken here or installed from the leader.
        let start = new.quorum.log_start;
        if start > old.quorum.log_start {
            tracing::info!(
                "[SnapshotGenerator id={id}] wrote the metadata snapshot that ends at offset {start}"
            );
        }
    }
}
