//! Which other controllers there are, where they listen, and which are connected.
//!
//! The Raft thread reads this in every round. Its queue would not do, because that drops its input when it is full.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use minikafka_model::ControllerId;
use minikafka_raft::{Endpoints, Raft};
use parking_lot::Mutex;

/// What a controller said about itself when it connected.
#[derive(Debug)]
pub(crate) struct Handshake {
    /// Its highest level of `minikafka.version`.
    pub(crate) max_level: u16,
    pub(crate) endpoint: String,
    pub(crate) dynamic_voters: bool,
}

#[derive(Debug)]
pub(crate) struct AddressBook(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// `controller.quorum.voters`.
    configured: Endpoints,
    /// The voters in the log, unless they are static.
    stored: Endpoints,
    /// A voter whose removal is not committed may still be needed.
    committed_voters: BTreeSet<ControllerId>,
    /// Which controller has responded at each bootstrap server.
    discovered: Endpoints,
    /// The leader that they have named, if one is needed.
    discovered_leader: Endpoints,
    /// These two last as long as their streams.
    incoming: BTreeMap<ControllerId, Weak<Handshake>>,
    outgoing: BTreeMap<ControllerId, Weak<str>>,
}

impl State {
    /// The endpoint of a static voter that is neither configured nor discovered is empty.
    fn voters(&self) -> Endpoints {
        let discovered = |id: &ControllerId| (*id, self.discovered.get(id).cloned().unwrap_or_default());
        let complete = [&self.stored, &self.configured].into_iter().find(|it| !it.is_empty());
        complete.cloned().unwrap_or_else(|| self.committed_voters.iter().map(discovered).collect())
    }

    fn is_dynamic(&self) -> bool {
        self.configured.is_empty() || !self.stored.is_empty()
    }

    fn handshake(&self, id: ControllerId) -> Option<Arc<Handshake>> {
        self.incoming.get(&id)?.upgrade()
    }
}

impl AddressBook {
    pub(crate) fn new(configured: Endpoints, raft: &Raft) -> AddressBook {
        let book = AddressBook(Mutex::new(State { configured, ..State::default() }));
        book.update_voters(raft);
        book
    }

    pub(crate) fn update_voters(&self, raft: &Raft) {
        let mut state = self.0.lock();
        state.stored = raft.latest_voters().map(|set| set.voters.endpoints().clone()).unwrap_or_default();
        state.committed_voters = raft.committed_voters().iter().flat_map(|set| set.voters.ids()).collect();
    }

    pub(crate) fn voters(&self) -> Endpoints {
        self.0.lock().voters()
    }

    /// Whether a voter was added or removed by an entry that is not committed.
    pub(crate) fn is_changing(&self) -> bool {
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
        self.voters()
            .remove(&id)
            .filter(|it| !it.is_empty())
            .or_else(|| self.connected().remove(&id))
            .unwrap_or_default()
    }

    /// The controllers to connect to. A response travels on the responder's own stream, so they include all that
    /// have connected to this one.
    pub(crate) fn peers(&self) -> BTreeSet<ControllerId> {
        let state = self.0.lock();
        let callers = state.incoming.keys().filter(|id| state.handshake(**id).is_some());
        state
            .voters()
            .keys()
            .chain(&state.committed_voters)
            .chain(callers)
            .chain(state.discovered_leader.keys())
            .copied()
            .collect()
    }

    /// Whether a controller has connected to this one, but cannot be reached in return.
    pub(crate) fn has_unreached_caller(&self) -> bool {
        let state = self.0.lock();
        let is_reached = |id| state.outgoing.get(id).is_some_and(|it| it.strong_count() > 0);
        state.incoming.iter().any(|(id, it)| it.strong_count() > 0 && !is_reached(id))
    }

    /// The endpoints at which a controller may be, the most likely first.
    pub(crate) fn candidates(&self, id: ControllerId) -> Vec<String> {
        let state = self.0.lock();
        let handshake = state.handshake(id).filter(|it| it.dynamic_voters || state.is_dynamic());
        let mut candidates = Vec::from_iter(handshake.map(|it| it.endpoint.clone()));
        for source in [&state.stored, &state.configured, &state.discovered, &state.discovered_leader] {
            candidates.extend(source.get(&id).filter(|it| !candidates.contains(it)).cloned());
        }
        candidates
    }

    pub(crate) fn record_discovered(&self, id: ControllerId, endpoint: String) {
        self.0.lock().discovered.insert(id, endpoint);
    }

    pub(crate) fn set_discovered_leader(&self, leader: Option<(ControllerId, String)>) {
        self.0.lock().discovered_leader = leader.into_iter().collect();
    }

    pub(crate) fn handshake(&self, id: ControllerId) -> Option<Arc<Handshake>> {
        self.0.lock().handshake(id)
    }

    /// Records an incoming stream, until the result is dropped or the controller connects again.
    #[must_use]
    pub(crate) fn record_incoming(&self, id: ControllerId, handshake: Handshake) -> Arc<Handshake> {
        let handshake = Arc::new(handshake);
        let incoming = &mut self.0.lock().incoming;
        incoming.retain(|_, it| it.strong_count() > 0);
        incoming.insert(id, Arc::downgrade(&handshake));
        handshake
    }

    /// Records an outgoing stream, until the result is dropped.
    #[must_use]
    pub(crate) fn record_outgoing(&self, id: ControllerId, endpoint: &str) -> Arc<str> {
        let endpoint = Arc::from(endpoint);
        let outgoing = &mut self.0.lock().outgoing;
        outgoing.retain(|_, it| it.strong_count() > 0);
        outgoing.insert(id, Arc::downgrade(&endpoint));
        endpoint
    }

    /// The endpoints of the outgoing streams.
    pub(crate) fn connected(&self) -> Endpoints {
        self.0.lock().outgoing.iter().filter_map(|(id, it)| Some((*id, it.upgrade()?.to_string()))).collect()
    }
}
