//! Finds out which nodes respond, before `explain` sends its real queries.
//!
//! One HTTP request causes several rounds of queries to all nodes. If each round waited for a dead node, the
//! timeouts would add up. So the request begins with a *roll call*, which probes every node and remembers the
//! failures. Later queries to those nodes fail at once.
//!
//! The *asking node* is the one that serves the HTTP request. Its own network may be at fault, so a failed
//! probe alone never marks a node as down:
//!
//! - If the asking node cannot connect, it asks other nodes to relay its queries.
//! - If they cannot connect either, a broker's heartbeats to the controller may still show that it runs. The
//!   fault is then attributed to the broker's address.
//! - A node that accepts the connection but does not respond is *silent*, and treated as down, only if the
//!   reports of the other nodes confirm that. Otherwise it is *late*: it may just be overloaded, and nothing
//!   is concluded about it.
//! - Without an active controller nobody sees heartbeats. A node is then silent only if it has responded to none of
//!   several probes, and does not replicate either.

use std::sync::OnceLock;

use futures::future::join_all;
use minikafka_explain::{Doubt, Heartbeats, heartbeats_of, is_heard_by_replica, is_silence_confirmed};
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, PartitionIndex};
use minikafka_report::{
    AddressFault, AddressFaultKind, BrokerQuery, NoResponse, Node, NodeClient, NodeDiagnostics, NodeReport,
    PartitionQuery, RelayedQuery, Reply, Versioned, encode, query_node,
};
use serde::de::DeserializeOwned;

use super::to_report;

/// How long it takes until the controllers consider a broker's heartbeat overdue, if the broker was paused
/// just before the request.
const UNTIL_MISSED_MS: u64 = 4700;
/// The most nodes that are tried as a relay to an unreachable node.
const MAX_RELAYS: usize = 3;

/// Without an active controller, a node is silent only after it has been late for this long.
const UNWITNESSED_MS: u64 = 1500;

/// All nodes after a roll call, each with the way to reach it or the reason why it did not respond.
pub(super) struct Nodes<'a> {
    pub(super) client: &'a dyn NodeClient,
    contacts: Vec<Contact>,
    /// One fault for each running broker that the asking broker can reach only through a relay.
    cut_links: Vec<AddressFault>,
}

/// What the roll call has found out about one node.
struct Contact {
    node: Node,
    /// The node that relays queries to `node`, if the asking node cannot reach it directly.
    relay: Option<Node>,
    /// Why the node failed to respond. Once this is set, queries to the node fail at once.
    failure: OnceLock<NoResponse>,
    /// Whether it has responded to a probe, or is the asking node.
    has_responded: bool,
}

/// The nodes' responses to one [`PartitionQuery`].
pub(super) struct Reports {
    /// The nodes that have responded or are treated as down. The diagnosis sees only these.
    pub(super) known: Vec<NodeReport>,
    /// The nodes that did not respond in time, but that may be running.
    pub(super) late: Vec<NodeReport>,
}

impl Contact {
    /// Whether the node accepted the connection but did not respond, and is not yet confirmed to be silent.
    fn is_late(&self) -> bool {
        self.failure.get().is_some_and(|failure| failure.is_late)
    }

    /// Whether the node has failed for another reason than being late, such as a refused connection.
    fn is_out_of_reach(&self) -> bool {
        self.failure.get().is_some_and(|failure| !failure.is_late)
    }

    /// Probes a broker again, after its heartbeat has shown that it runs. It may have restarted since the
    /// first probe, so its address is blamed only if this probe fails too. Returns the time taken in ms.
    async fn probe_running_broker(&mut self, client: &dyn NodeClient) -> u64 {
        let query = encode(&PartitionQuery::without_partition());
        let reply: Reply<Versioned<NodeDiagnostics>> = query_node(client, &self.node, &query).await;

        self.failure = OnceLock::new();
        if let Err(mut failure) = reply.result {
            if !failure.is_late && failure.fault.is_none() {
                failure.fault = Some(unreachable_fault(&self.node, &failure));
            }
            self.failure = OnceLock::from(failure);
        }
        reply.took_ms
    }
}

impl<'a> Nodes<'a> {
    fn new(client: &'a dyn NodeClient) -> Nodes<'a> {
        let contact = |node| {
            let has_responded = client.own_node().as_ref() == Some(&node);
            Contact { node, relay: None, failure: OnceLock::new(), has_responded }
        };
        Nodes { client, contacts: client.nodes().into_iter().map(contact).collect(), cut_links: Vec::new() }
    }

    /// Like [`Nodes::roll_call`], but does not wait for late nodes.
    pub(super) async fn brief_roll_call(client: &'a dyn NodeClient) -> Nodes<'a> {
        let mut nodes = Nodes::new(client);
        nodes.probe_nodes().await;
        if nodes.count_out_of_reach() > 0 {
            nodes.find_relays().await;
            nodes.await_heartbeats().await;
        }
        if nodes.contacts.iter().any(Contact::is_late) {
            nodes.confirm_silences(None).await;
        }
        nodes
    }

    /// Probes every node, and classifies each failure as the module documentation describes. A late node is
    /// probed again until it responds, the others confirm its silence, or [`UNTIL_MISSED_MS`] has passed.
    pub(super) async fn roll_call(client: &'a dyn NodeClient, image: &Image) -> Nodes<'a> {
        let mut nodes = Nodes::new(client);
        let mut waited_ms = nodes.probe_nodes().await;
        let mut out_of_reach = 0;
        loop {
            // A node that was late at first may fail to connect later, so this is repeated for each new failure.
            if nodes.count_out_of_reach() > out_of_reach {
                nodes.find_relays().await;
                waited_ms += nodes.await_heartbeats().await;
            }
            if !nodes.contacts.iter().any(Contact::is_late) {
                break;
            }

            nodes.confirm_silences((waited_ms >= UNWITNESSED_MS).then_some(image)).await;
            out_of_reach = nodes.count_out_of_reach();

            if waited_ms >= UNTIL_MISSED_MS || !nodes.contacts.iter().any(Contact::is_late) {
                break;
            }
            waited_ms += nodes.probe_nodes().await;
        }
        nodes
    }

    /// Treats the late nodes as down whose silence the others confirm. Without an active controller, that needs the
    /// `image`, which the caller passes once it has waited for [`UNWITNESSED_MS`].
    async fn confirm_silences(&mut self, image: Option<&Image>) {
        // Query the other nodes again, so that their reports are from after the wait.
        let reports = self.fresh_reports().await;
        let has_witness = reports.iter().any(is_active_controller);

        for index in 0..self.contacts.len() {
            let contact = &self.contacts[index];
            let is_missed = contact.is_late() && is_silence_confirmed(&contact.node, &reports);
            let is_silent = match image {
                Some(image) if is_missed && !has_witness => {
                    !contact.has_responded && !self.replicates(&contact.node, image).await
                }
                _ => is_missed && has_witness,
            };
            if is_silent && let Some(failure) = self.contacts[index].failure.get_mut() {
                failure.is_late = false;
            }
        }
    }

    /// Whether a broker fetches from one that responds, or serves its fetches.
    async fn replicates(&self, node: &Node, image: &Image) -> bool {
        let Node::Broker(id) = *node else { return false };
        let responds = |peer: BrokerId| {
            self.contacts.iter().any(|it| it.node == Node::Broker(peer) && it.failure.get().is_none())
        };
        let shared = image.partitions().find(|(_, state)| match state.leader {
            Some(leader) if leader == id => state.replicas.iter().any(|peer| responds(*peer)),
            Some(leader) => responds(leader) && state.replicas.contains(&id),
            None => false,
        });
        let query =
            shared.and_then(|(at, _)| Some(PartitionQuery::new(image.topic_name(at.topic)?, at.partition.0)));
        match query {
            Some(query) => is_heard_by_replica(id, &self.query_all(&query).await.known),
            None => false,
        }
    }

    fn count_out_of_reach(&self) -> usize {
        self.contacts.iter().filter(|contact| contact.is_out_of_reach()).count()
    }

    /// Probes each node that is not out of reach, and records the result. Returns the time taken in ms. That
    /// is at least 1, so that the loop in `roll_call` always reaches its time limit.
    async fn probe_nodes(&mut self) -> u64 {
        let client = self.client;
        let query = &encode(&PartitionQuery::without_partition());
        let candidates = self.contacts.iter_mut().filter(|contact| !contact.is_out_of_reach());
        let probes = candidates.map(|contact| async move {
            let reply: Reply<Versioned<NodeDiagnostics>> =
                send(client, &contact.node, contact.relay.as_ref(), query).await;
            contact.has_responded |= reply.result.is_ok();
            contact.failure = match reply.result {
                Ok(_) => OnceLock::new(),
                Err(failure) => OnceLock::from(failure),
            };
            reply.took_ms
        });
        join_all(probes).await.into_iter().max().unwrap_or(0).max(1)
    }

    /// Queries the general state of all nodes, and leaves out the late ones.
    async fn fresh_reports(&self) -> Vec<NodeReport> {
        self.query_all(&PartitionQuery::without_partition()).await.known
    }

    /// Tries to reach each node that is out of reach through a few of those that have responded. If the
    /// asking node is a broker and needs a relay to a broker in service, that link is noted in `cut_links`.
    async fn find_relays(&mut self) {
        let client = self.client;
        let asking_node = &self.client.own_node();
        let mut relays = self.fresh_reports().await;
        relays.retain(|report| report.response.is_ok() && Some(&report.node) != asking_node.as_ref());
        // Try the active controller first, because every broker in service has a link to it.
        relays.sort_by_key(|report| !is_active_controller(report));
        relays.truncate(MAX_RELAYS);

        let relays = &relays;
        let query = &encode(&PartitionQuery::without_partition());
        let unreached = self.contacts.iter_mut().filter(|contact| contact.is_out_of_reach());
        let attempts = unreached.map(|contact| async move {
            let node = &contact.node;
            let replies =
                join_all(relays.iter().map(|relay| send(client, node, Some(&relay.node), query))).await;
            // Take the first relay that got a response, or else one that may still get one. If there is none, the node
            // stays out of reach.
            let mut replies: Vec<(_, Reply<Versioned<NodeDiagnostics>>)> =
                relays.iter().zip(replies).collect();
            replies.retain(|(_, reply)| reply.result.as_ref().err().is_none_or(|failure| failure.is_late));
            let (relay, reply) = replies.into_iter().min_by_key(|(_, reply)| reply.result.is_err())?;
            let report = match reply.result {
                Ok(report) => report,
                // A refusal is evidence of its own, while packets that get lost leave the node's state open.
                Err(_) if contact.failure.get().is_some_and(|it| !it.is_unanswered) => return None,
                Err(late) => {
                    (contact.relay, contact.failure) = (Some(relay.node.clone()), OnceLock::from(late));
                    return None;
                }
            };

            // Try directly once more, because a slow look-up or a lost packet may only have delayed the first
            // connection. If this succeeds, `?` returns, and the node needs no relay.
            contact.failure = OnceLock::new();
            let failure = query_node::<Versioned<NodeDiagnostics>>(client, node, query).await.result.err()?;
            contact.relay = Some(relay.node.clone());

            // Report a cut link only to a broker that is registered and unfenced. Any other broker may have
            // opened its listener only after the direct attempt.
            let is_in_service = report.state.broker.is_some_and(|it| !it.fenced && !it.service.registering);
            let is_cut = is_in_service && !failure.is_late && failure.fault.is_none();
            let is_asked_by_broker = matches!(asking_node, Some(Node::Broker(_)));
            if is_cut && is_asked_by_broker { Some(unreachable_fault(node, &failure)) } else { None }
        });
        self.cut_links = join_all(attempts).await.into_iter().flatten().collect();
    }

    /// Finds out whether the brokers that no node can reach still run, by waiting for their next heartbeat to
    /// the controller. A broker whose heartbeat arrives is probed again.
    ///
    /// The wait ends when each has sent a heartbeat or is missed by the controllers, or after
    /// [`UNTIL_MISSED_MS`]. Returns the time taken in ms.
    async fn await_heartbeats(&mut self) -> u64 {
        let mut waited_ms = 0;
        loop {
            // Only the active controller knows of heartbeats, so one late response must not rule it out.
            if self.contacts.iter().any(|it| it.is_late() && it.node.broker_id().is_none()) {
                waited_ms += self.probe_nodes().await;
            }
            let reports = self.fresh_reports().await;
            let mut is_any_awaited = false;
            let mut probes = Vec::new();
            for contact in &mut self.contacts {
                // A failure is already explained if the node is late, or its address is to blame.
                let is_unexplained =
                    contact.failure.get().is_some_and(|failure| !failure.is_late && failure.fault.is_none());
                let Node::Broker(id) = contact.node else { continue };
                if !is_unexplained {
                    continue;
                }
                match heartbeats_of(id, waited_ms, &reports) {
                    Heartbeats::Arrive => probes.push(contact.probe_running_broker(self.client)),
                    Heartbeats::Awaited => is_any_awaited = true,
                    Heartbeats::Missing => {}
                }
            }
            waited_ms += join_all(probes).await.into_iter().max().unwrap_or(0);

            if !is_any_awaited || waited_ms >= UNTIL_MISSED_MS {
                return waited_ms;
            }
            let Some(paused_ms) = self.client.pause().await else { return waited_ms };
            waited_ms += paused_ms;
        }
    }

    /// Whether some nodes have failed, and not one of them has sent even a refusal. That suggests that the
    /// asking node itself is cut off from the network.
    pub(super) fn are_all_absences_unanswered(&self) -> bool {
        let own_node = self.client.own_node();
        let others = self.contacts.iter().filter(|contact| Some(&contact.node) != own_node.as_ref());
        let mut failures = others.filter_map(|contact| contact.failure.get()).peekable();
        failures.peek().is_some() && failures.all(|failure| failure.is_unanswered)
    }

    /// Queries one node, through its relay if it has one. If a failure is recorded for the node, the query
    /// returns that failure at once.
    async fn query<T: DeserializeOwned>(&self, node: &Node, query: &str) -> Reply<T> {
        let Some(contact) = self.contacts.iter().find(|contact| contact.node == *node) else {
            return query_node(self.client, node, query).await;
        };
        if let Some(failure) = contact.failure.get() {
            return Reply { took_ms: 0, result: Err(failure.clone()) };
        }

        // If the node is late now, remember that, so that the later rounds do not each wait for a timeout.
        let reply = send(self.client, node, contact.relay.as_ref(), query).await;
        if let Err(late @ NoResponse { is_late: true, .. }) = &reply.result {
            contact.failure.get_or_init(|| late.clone());
        }
        reply
    }

    /// Sends a query to all nodes, and sets the late ones apart.
    ///
    /// A broker that has failed without an explanation counts as late too, unless the controllers miss it. Its
    /// connection may have failed only after the roll call, or that may have run out of time.
    pub(super) async fn reports(&self, query: &PartitionQuery) -> Reports {
        let Reports { known, mut late } = self.query_all(query).await;
        let may_run = |report: &NodeReport| {
            let is_unexplained = report.response.is_err() && report.address_faults.is_empty();
            is_unexplained
                && report
                    .node
                    .broker_id()
                    .is_some_and(|id| heartbeats_of(id, 0, &known) != Heartbeats::Missing)
        };
        let unconfirmed = Vec::from_iter(known.iter().filter(|report| may_run(report)).cloned());

        let mut known = known;
        known.retain(|report| unconfirmed.iter().all(|other| other.node != report.node));
        late.extend(unconfirmed);
        Reports { known, late }
    }

    async fn query_all(&self, query: &PartitionQuery) -> Reports {
        let query = encode(query);
        let asking_node = self.client.own_node();
        let replies = join_all(self.contacts.iter().map(|contact| self.query(&contact.node, &query))).await;

        let mut reports = Reports { known: Vec::new(), late: Vec::new() };
        for (Contact { node, .. }, reply) in self.contacts.iter().zip(replies) {
            let is_late = reply.result.as_ref().is_err_and(|it| it.is_late);
            let mut report = to_report(node.clone(), reply);
            if Some(node) == asking_node.as_ref() {
                report.address_faults.extend(self.cut_links.iter().cloned());
            }

            let list = if is_late { &mut reports.late } else { &mut reports.known };
            list.push(report);
        }
        reports
    }

    /// The nodes that have been late so far.
    pub(super) fn late(&self) -> impl Iterator<Item = &Node> {
        self.contacts.iter().filter(|contact| contact.is_late()).map(|contact| &contact.node)
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.contacts.iter().filter_map(|contact| match &contact.node {
            Node::Broker(id) => Some(*id),
            Node::Controller(_) => None,
        })
    }

    /// Queries one broker. The error is a message for the user that says why there is no response.
    pub(super) async fn query_broker<T: DeserializeOwned>(
        &self,
        id: BrokerId,
        query: &BrokerQuery,
    ) -> Result<T, String> {
        let reply = self.query(&Node::Broker(id), &encode(query)).await;
        reply.result.map_err(|failure| format!("broker {id} did not report ({})", failure.reason))
    }

    /// Queries all brokers. The results are in the order of [`Nodes::brokers`].
    pub(super) async fn query_brokers<T: DeserializeOwned>(
        &self,
        query: &BrokerQuery,
    ) -> Vec<Result<T, String>> {
        join_all(self.brokers().map(|id| self.query_broker(id, query))).await
    }

    /// Sends a query to every node, and returns each one's response or the reason why it gave none.
    pub(super) async fn query_each<T: DeserializeOwned>(
        &self,
        query: &str,
    ) -> Vec<(Node, Result<T, String>)> {
        let responses = self.contacts.iter().map(|Contact { node, .. }| async move {
            (node.clone(), self.query(node, query).await.result.map_err(|failure| failure.reason))
        });
        join_all(responses).await
    }
}

fn is_active_controller(report: &NodeReport) -> bool {
    report.response.iter().flat_map(|node| &node.controller).any(|controller| controller.active)
}

/// Sends a query to `node`, through `relay` if there is one.
async fn send<T: DeserializeOwned>(
    client: &dyn NodeClient,
    node: &Node,
    relay: Option<&Node>,
    query: &str,
) -> Reply<T> {
    match relay {
        Some(relay) => {
            let relayed = RelayedQuery { relay_to: node.clone(), query: query.to_owned() };
            query_node(client, relay, &encode(&relayed)).await
        }
        None => query_node(client, node, query).await,
    }
}

/// Blames a failed connection on the address of a node that is known to run.
fn unreachable_fault(node: &Node, failure: &NoResponse) -> AddressFault {
    AddressFault {
        peer: node.clone(),
        kind: AddressFaultKind::Unreachable,
        text: failure.reason.clone(),
        failing_ms: 0,
        is_second_cluster: false,
        is_older_release: false,
        has_failed_handshake: failure.has_failed_handshake,
    }
}

impl Reports {
    /// Whether late controllers leave the state of the quorum unknown, whatever the brokers have reported.
    pub(super) fn lacks_controllers(&self) -> bool {
        self.doubt(|_broker| false).is_some()
    }

    /// Like [`Reports::doubt`], for a verdict on one partition, which depends on the brokers of its replicas.
    pub(super) fn doubt_about(&self, image: &Image, query: &PartitionQuery) -> Option<Doubt> {
        let state = image
            .topic_by_name(&query.topic)
            .and_then(|it| it.partitions.get(&PartitionIndex(query.partition)));
        self.doubt(|id| state.is_some_and(|state| state.replicas.contains(&id)))
    }

    /// Returns the late nodes on which a verdict would depend, and `None` if these reports
    /// are sufficient. `depends_on` selects the brokers that the verdict needs.
    ///
    /// Late controllers matter only while the state of the quorum is unknown. It is known if the active
    /// controller has responded, and so have more than half of the controllers that are not late.
    pub(super) fn doubt(&self, depends_on: impl Fn(BrokerId) -> bool) -> Option<Doubt> {
        let controllers = || self.known.iter().filter(|report| matches!(report.node, Node::Controller(_)));
        let responding =
            Vec::from_iter(controllers().filter_map(|it| it.response.as_ref().ok()?.controller.as_ref()));
        let knows_quorum =
            responding.iter().any(|it| it.active) && 2 * responding.len() > controllers().count();

        let matters = |report: &&NodeReport| match report.node {
            Node::Broker(id) => depends_on(id),
            Node::Controller(_) => !knows_quorum,
        };
        let late = Vec::from_iter(self.late.iter().filter(matters).map(|report| report.node.clone()));
        if late.is_empty() { None } else { Some(Doubt::Late(late)) }
    }
}
