//! Tracks the other controllers: their ids, their endpoints, and which of them are connected.
//!
//! The voters are *static* if they come from `controller.quorum.voters`, and *dynamic* if their endpoints are
//! stored in the log.
//!
//! Two controllers talk over two one-way streams. Each opens an *outgoing* stream to the other, which is the
//! other's *incoming* stream.
//!
//! The network tasks record these streams here, and the Raft thread polls the address book in every iteration
//! of its loop. The changes are not sent through that thread's queue, because the queue drops inputs when it
//! is full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use minikafka_model::ControllerId;
use minikafka_raft::{Endpoints, Raft};
use parking_lot::Mutex;

/// What a peer reported about itself in the first message of its stream.
#[derive(Debug)]
pub(crate) struct Handshake {
    /// Its highest level of `minikafka.version`.
    pub(crate) max_level: u16,
    /// `host:port` of its controller listener.
    pub(crate) endpoint: String,
    /// Whether its voters come from the log.
    pub(crate) dynamic_voters: bool,
}

/// The endpoints and open streams of the other controllers, shared by the Raft and network threads.
#[derive(Debug)]
pub(crate) struct AddressBook(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `controller.quorum.voters`.
    configured: Endpoints,
    /// The voters and endpoints of the newest voter set in the log. Empty if the voters are static.
    stored: Endpoints,
    /// The voters of the last committed voter set. A removed voter stays a peer until its removal is
    /// committed, because the quorum may need it until then.
    committed_voters: BTreeSet<ControllerId>,
    /// The controllers that `discovery.rs` has found, each with the address at which it responded.
    discovered: Endpoints,
    /// The leader that a bootstrap server has named, while this controller looks for one. At most one entry.
    discovered_leader: Endpoints,
    /// The handshake of each incoming stream. The stream holds the only lasting strong reference, so an entry
    /// cannot be upgraded once its stream has closed.
    incoming: BTreeMap<ControllerId, Weak<Handshake>>,
    /// The endpoint of each outgoing stream. As with `incoming`, the stream holds the strong reference.
    outgoing: BTreeMap<ControllerId, Weak<str>>,
}

impl State {
    /// The voters and their endpoints: from the log, else from the configuration, else from discovery.
    fn voters(&self) -> Endpoints {
        if !self.stored.is_empty() {
            return self.stored.clone();
        }
        if !self.configured.is_empty() {
            return self.configured.clone();
        }

        // For static voters, the log has ids but no endpoints. An undiscovered voter gets an empty endpoint.
        let discovered = |id: &ControllerId| (*id, self.discovered.get(id).cloned().unwrap_or_default());
        self.committed_voters.iter().map(discovered).collect()
    }

    fn is_dynamic(&self) -> bool {
        self.configured.is_empty() || !self.stored.is_empty()
    }

    fn handshake(&self, id: ControllerId) -> Option<Arc<Handshake>> {
        self.incoming.get(&id)?.upgrade()
    }
}

/// Whether the stream that owns this entry is still open.
fn is_open<T: ?Sized>(stream: &Weak<T>) -> bool {
    stream.strong_count() > 0
}

impl AddressBook {
    pub(crate) fn new(configured: Endpoints, raft: &Raft) -> AddressBook {
        let book = AddressBook(Mutex::new(State { configured, ..State::default() }));
        book.update_voters(raft);
        book
    }

    /// Copies the latest and the committed voters from Raft.
    pub(crate) fn update_voters(&self, raft: &Raft) {
        let mut state = self.0.lock();
        state.stored = raft.latest_voters().map(|set| set.voters.endpoints().clone()).unwrap_or_default();
        state.committed_voters = raft.committed_voters().iter().flat_map(|set| set.voters.ids()).collect();
    }

    pub(crate) fn voters(&self) -> Endpoints {
        self.0.lock().voters()
    }

    /// Whether a voter was added or removed by an entry that is not committed.
    pub(crate) fn has_uncommitted_voter_change(&self) -> bool {
        let state = self.0.lock();
        !state.stored.is_empty() && !state.stored.keys().eq(&state.committed_voters)
    }

    /// The voters in the log, or none if they are static.
    pub(crate) fn stored_voters(&self) -> Endpoints {
        self.0.lock().stored.clone()
    }

    /// Whether the voters come from the log, as they do for a controller that is joining.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.0.lock().is_dynamic()
    }

    /// The endpoint that brokers are given for a controller. It is empty if none is known.
    pub(crate) fn endpoint(&self, id: ControllerId) -> String {
        match self.voters().remove(&id) {
            Some(endpoint) if !endpoint.is_empty() => endpoint,
            _ => self.connected().remove(&id).unwrap_or_default(),
        }
    }

    /// The controllers to connect to, which may include this one. A response travels on the responder's own
    /// outgoing stream, so every controller that has connected to this one is a peer, even if it is no voter.
    pub(crate) fn peers(&self) -> BTreeSet<ControllerId> {
        let state = self.0.lock();
        let incoming_peers = state.incoming.keys().filter(|id| state.handshake(**id).is_some());

        let mut peers: BTreeSet<ControllerId> = state.voters().into_keys().collect();
        peers.extend(&state.committed_voters);
        peers.extend(incoming_peers);
        peers.extend(state.discovered_leader.keys());
        peers
    }

    /// Whether some controller has an open stream to this one, while this one has no stream back. That
    /// controller then receives no responses, and its current address may have to be discovered.
    pub(crate) fn has_one_way_connection(&self) -> bool {
        let state = self.0.lock();
        let is_reached = |id| state.outgoing.get(id).is_some_and(is_open);
        state.incoming.iter().any(|(id, stream)| is_open(stream) && !is_reached(id))
    }

    /// The endpoints to try when connecting to a controller, the most likely first.
    pub(crate) fn candidates(&self, id: ControllerId) -> Vec<String> {
        let state = self.0.lock();
        let mut candidates: Vec<String> = Vec::new();

        // The peer advertises an endpoint in its handshake. If both sides have static voters, it is ignored
        // in favour of `controller.quorum.voters`.
        if let Some(handshake) = state.handshake(id)
            && (handshake.dynamic_voters || state.is_dynamic())
        {
            candidates.push(handshake.endpoint.clone());
        }

        for source in [&state.stored, &state.configured, &state.discovered, &state.discovered_leader] {
            if let Some(endpoint) = source.get(&id)
                && !candidates.contains(endpoint)
            {
                candidates.push(endpoint.clone());
            }
        }
        candidates
    }

    /// Records that controller `id` has responded at the bootstrap server `endpoint`.
    pub(crate) fn record_discovered(&self, id: ControllerId, endpoint: String) {
        self.0.lock().discovered.insert(id, endpoint);
    }

    /// Records the id and the endpoint of the leader that a bootstrap server has named. `None` forgets it.
    pub(crate) fn set_discovered_leader(&self, leader: Option<(ControllerId, String)>) {
        self.0.lock().discovered_leader = leader.into_iter().collect();
    }

    /// The handshake of a controller's incoming stream, or `None` if it has no open one.
    pub(crate) fn handshake(&self, id: ControllerId) -> Option<Arc<Handshake>> {
        self.0.lock().handshake(id)
    }

    /// Records an incoming stream. The entry lasts until the result is dropped or the peer connects again.
    #[must_use]
    pub(crate) fn record_incoming(&self, id: ControllerId, handshake: Handshake) -> Arc<Handshake> {
        let handshake = Arc::new(handshake);
        let incoming = &mut self.0.lock().incoming;
        incoming.retain(|_, stream| is_open(stream));
        incoming.insert(id, Arc::downgrade(&handshake));
        handshake
    }

    /// Records an outgoing stream. The entry lasts until the result is dropped.
    #[must_use]
    pub(crate) fn record_outgoing(&self, id: ControllerId, endpoint: &str) -> Arc<str> {
        let endpoint = Arc::from(endpoint);
        let outgoing = &mut self.0.lock().outgoing;
        outgoing.retain(|_, stream| is_open(stream));
        outgoing.insert(id, Arc::downgrade(&endpoint));
        endpoint
    }

    /// The endpoints of the open outgoing streams.
    pub(crate) fn connected(&self) -> Endpoints {
        let mut connected = Endpoints::new();
        for (id, stream) in &self.0.lock().outgoing {
            if let Some(endpoint) = stream.upgrade() {
                connected.insert(*id, endpoint.to_string());
            }
        }
        connected
    }
}
