//! The controller's part in diagnostic queries, such as `/v1/explain`. It has two roles:
//!
//! - For an HTTP request, the controller queries every node of the cluster and combines their reports.
//! - As the gRPC service `Witness`, it reports its own state to another node that runs such a query.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::Query;
use minikafka_metadata::BrokerRegistration;
use minikafka_model::config::Resolved;
use minikafka_model::{Mono, TraceId};
use minikafka_node::NodeSecurity;
use minikafka_node::net::host_port;
use minikafka_proto::witness::witness_server::Witness;
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, StepsResponse, TracedPartition};
use minikafka_quorum::ControllerEvent;
use minikafka_raft::{VoterStatus, Waiting};
use minikafka_report::{
    BrokerLiveness, ControllerDiagnostics, Node, NodeCommand, NodeDiagnostics, NodeQuery, NodeRequest,
    PartitionQuery, QuorumDiagnostics, QuorumWait, Step, StepKind,
};
use minikafka_rpc::witness::{
    check_caller, identity_response, node_response, read_request, response, steps_response,
};
use minikafka_rpc::{NodeConnections, Peer, Route};
use minikafka_watch::collect::describe_partition;
use minikafka_watch::{Metadata, StopError, StopQuery, StopVerdict, collect, decide_stop};
use serde_json::Value;
use tonic::{Request, Response, Status};

use crate::shared::{PublishedState, Shared};

/// How many of a partition's newest events are searched for a trace.
const MAX_TRACED_EVENTS: usize = 100;

/// Serves diagnostic queries about this controller.
#[derive(Debug, Clone)]
pub(crate) struct DiagnosticsService {
    pub(crate) shared: Arc<Shared>,
    pub(crate) config: Arc<Resolved>,
    /// The brokers' gRPC listener (`inter.broker.listener.name`), if it is configured on the controllers.
    pub(crate) broker_listener: String,
    pub(crate) security: NodeSecurity,
    /// A voter that has not kept up with the leader for this long is out of sync.
    pub(crate) voter_timeout: Duration,
}

impl DiagnosticsService {
    /// Queries every node, including this one, and returns the explanation.
    pub(crate) async fn explain(self, query: Query) -> Result<Value, String> {
        let published = self.shared.published.load_full();
        collect::explain(&self.connections(), &published.image, &self.config, &query).await
    }

    /// Collects what the nodes know about their Kafka clients.
    pub(crate) async fn clients(self) -> Value {
        collect::clients(&self.connections()).await
    }

    /// Lists the fetcher threads of all brokers.
    pub(crate) async fn fetchers(self) -> Value {
        collect::fetchers(&self.connections()).await
    }

    /// Collects the events of all nodes. `params` are those of the HTTP request.
    pub(crate) async fn timeline(self, params: &BTreeMap<String, String>) -> Value {
        serde_json::to_value(collect::timeline(&self.connections(), params).await).unwrap_or_default()
    }

    /// Collects the trace of a write from all nodes.
    pub(crate) async fn trace(self, trace: TraceId) -> Value {
        let collected = collect::trace(&self.connections(), trace).await;
        serde_json::to_value(collected).unwrap_or_default()
    }

    /// Queries the nodes to decide whether one is safe to stop. `params` are those of the HTTP request.
    pub(crate) async fn safe_to_stop(
        &self,
        params: &BTreeMap<String, String>,
    ) -> Result<StopVerdict, StopError> {
        let query = StopQuery::parse(self.shared.id.0, params)?;
        let metadata = || Metadata::summarize(None, &self.shared.published.load().image, &self.config);
        decide_stop(query, &self.connections(), &metadata).await
    }

    /// The connections through which a query reaches all nodes. This controller is queried in process.
    fn connections(&self) -> NodeConnections {
        NodeConnections::new(self.peers(), &self.shared.cluster)
            .with_local(Node::Controller(self.shared.id.to_string()), self.clone())
            .with_broker_listener(&self.broker_listener)
    }

    /// The nodes to query: all registered brokers and all voters.
    fn peers(&self) -> Vec<Peer> {
        let published = self.shared.published.load();
        let to_peer = |broker: &Arc<BrokerRegistration>| {
            match Route::to(broker, &self.broker_listener, &self.security) {
                // A dedicated controller need not know the brokers' listeners. It then tries each of them, and
                // the client listeners refuse the connection.
                Err(_) if !self.config.roles().broker => {
                    let addresses = broker.advertised().map(|it| host_port(&it.host, it.port)).collect();
                    Peer::broker_at(broker.id, addresses, self.security.brokers.clone())
                }
                route => Peer::broker(broker.id, route),
            }
        };

        let voters = self.shared.addresses.voters().into_iter();
        let voters =
            voters.map(|(id, address)| Peer::controller(id.to_string(), vec![address], &self.security));
        published.image.brokers().values().map(to_peer).chain(voters).collect()
    }

    /// This controller's part of a write's trace: its events about these partitions, such as elections and
    /// ISR changes, within the time range that is given for each partition.
    fn trace_steps(&self, partitions: &[TracedPartition]) -> Vec<Step> {
        let mut steps = Vec::new();
        for traced in partitions {
            let events = self.shared.events.newest(MAX_TRACED_EVENTS, |event| match event {
                ControllerEvent::Control(event) => event
                    .partition()
                    .is_some_and(|(topic, index)| **topic == *traced.topic && index.0 == traced.partition),
                ControllerEvent::Quorum(_) => false,
            });

            for event in events {
                if (traced.from_ms..=traced.to_ms).contains(&event.time_ms) {
                    steps.push(Step {
                        time_us: event.time_ms * 1000,
                        node: Node::Controller(self.shared.id.to_string()),
                        topic: traced.topic.clone(),
                        partition: traced.partition,
                        offset: None,
                        what: StepKind::Decided { text: event.text },
                    });
                }
            }
        }
        steps
    }

    /// This controller's own view of the quorum, the brokers and the partition in `query`.
    ///
    /// Only the active controller reports broker sessions.
    pub(crate) fn diagnostics(&self, query: &PartitionQuery) -> ControllerDiagnostics {
        let published = self.shared.published.load();
        let now = self.shared.clock.mono();
        let contacts = self.shared.contacts.lock();
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);

        let liveness = |broker: &Arc<BrokerRegistration>| BrokerLiveness {
            id: broker.id,
            fenced: broker.fenced,
            // A heartbeat from an earlier term is ignored, because the broker may have sent later ones to
            // another controller.
            heard_ms_ago: contacts
                .get(&broker.id)
                .filter(|contact| contact.epoch == broker.epoch && contact.term == published.quorum.term)
                .map(|contact| ms(now.since(contact.at))),
            session_left_ms: published.sessions.get(&broker.id).copied().flatten().map(ms),
        };

        ControllerDiagnostics {
            id: self.shared.id,
            active: published.active,
            term: published.quorum.term,
            voters: self.shared.addresses.voters().len(),
            metadata_offset: published.image.offset(),
            partition: describe_partition(&published.image, &self.config, query),
            brokers: published.image.brokers().values().map(liveness).collect(),
            shortage: published.shortage.clone(),
            quorum: self.quorum(&published, now),
            refused_nodes: self.shared.refused_nodes(),
            waiting_duplicates: self.shared.waiting_duplicates(),
            stop_leases: self.shared.stop_leases.lock().current(now),
            metadata_followers: self.shared.metadata_followers.lock().clone(),
        }
    }

    /// Describes the quorum. A voter is in sync if it keeps up with the log, and if Raft counts its vote,
    /// which requires that it runs with the directory named in the committed voter set. Only the leader knows
    /// whether the other voters keep up.
    fn quorum(&self, published: &PublishedState, now: Mono) -> QuorumDiagnostics {
        let quorum = &published.quorum;
        let is_recent = |time: Option<Mono>| time.is_some_and(|at| now.since(at) <= self.voter_timeout);
        let keeps_up = |voter: &VoterStatus| {
            if voter.id == quorum.id {
                return published.caught_up
                    && published.blocked.is_none()
                    && self.shared.stalled_for().is_none();
            }
            let has_all_committed = voter.match_end.is_some_and(|end| end >= quorum.committed);
            is_recent(voter.last_contact) && (has_all_committed || is_recent(voter.last_caught_up))
        };
        let in_sync = quorum.voters.iter().filter(|voter| voter.counts && keeps_up(voter));

        let session: Duration = self.config.get(minikafka_model::config::keys::BROKER_SESSION_TIMEOUT_MS);
        QuorumDiagnostics {
            session_timeout_ms: session.as_millis().try_into().ok(),
            voters: quorum.voters.iter().map(|voter| voter.id).collect(),
            in_sync: in_sync.map(|voter| voter.id).collect(),
            observers: quorum.observers.iter().map(|observer| observer.id).collect(),
            changing: self.shared.addresses.has_uncommitted_voter_change(),
            stopping: self.shared.is_stopping(),
            incarnation: self.shared.incarnation,
            waiting: match &quorum.waiting {
                _ if published.blocked.is_some() => Some(QuorumWait::Other),
                Some(Waiting::FirstStart { missing }) => {
                    Some(QuorumWait::FirstStart { missing: missing.clone() })
                }
                Some(Waiting::Admission { .. }) => Some(QuorumWait::Other),
                Some(Waiting::Majority { .. } | Waiting::Observer) | None => None,
            },
        }
    }
}

#[tonic::async_trait]
impl Witness for DiagnosticsService {
    async fn facts(&self, request: Request<FactsRequest>) -> Result<Response<FactsResponse>, Status> {
        let Shared { id, cluster, identity, clock, stop_leases, .. } = &*self.shared;
        let response = match read_request(request.get_ref(), cluster)? {
            NodeRequest::Identity => identity_response(cluster, Node::Controller(id.to_string()), identity),
            NodeRequest::Relay(relayed) => self.connections().relay(relayed).await?,
            NodeRequest::Query(NodeQuery::State(query)) => {
                let controller = Some(DiagnosticsService::diagnostics(self, &query));
                node_response(&NodeDiagnostics { broker: None, controller }, &self.security)
            }
            NodeRequest::Query(NodeQuery::Events(query)) => {
                // This thread also serves heartbeats.
                let history = self.shared.events.history().clone();
                let select = move || response(&history.read(|it| it.select(&query)));
                let selected = tokio::task::spawn_blocking(select).await;
                selected.map_err(|_| Status::unavailable("the controller is stopping"))?
            }
            NodeRequest::Command(NodeCommand::TakeLease(lease)) => {
                response(&stop_leases.lock().take(clock.mono(), *id, &lease))
            }
            NodeRequest::Query(NodeQuery::Broker(_))
            | NodeRequest::Command(NodeCommand::AnnounceStop(_) | NodeCommand::Release(_)) => {
                return Err(Status::invalid_argument("only a broker serves this request"));
            }
        };
        Ok(Response::new(response))
    }

    /// Returns this controller's part of a write's trace: its changes to the partitions involved.
    async fn steps(&self, request: Request<StepsRequest>) -> Result<Response<StepsResponse>, Status> {
        let request = request.get_ref();
        check_caller(&request.cluster_id, request.protocol_level, &self.shared.cluster)?;
        Ok(Response::new(steps_response(&self.trace_steps(&request.partitions))))
    }
}
