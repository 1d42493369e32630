//! The client of the diagnostics service (`Witness` in the protobuf definition). It holds one connection to
//! each node, for the duration of one diagnostic request such as `explain`.
//!
//! A node that does not respond is itself a diagnostic result. The [`NoResponse`] errors therefore record how
//! far the attempt got: no reaction at all, a refused connection, a failed handshake, or a connection on
//! which the response is late.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all, select_ok};
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, ClusterId, TraceId};
use minikafka_node::{ClusterVersions, NodeSecurity, NodeVersion, Transport};
use minikafka_proto::PROTOCOL_LEVEL;
use minikafka_proto::witness::witness_client::WitnessClient;
use minikafka_proto::witness::witness_server::Witness;
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, TracedPartition};
use minikafka_report::{
    AddressFault, NoResponse, Node, NodeClient, PartitionQuery, RelayedQuery, Reply, Step, TracedSpan,
    Versioned, encode, query_node,
};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::dial::{DialError, Target};
use crate::response_timeout::{ResponseTimeout, repeat_after_pause};
use crate::route::{NoRoute, Route};
use crate::witness::address_fault;

/// How long one query waits for a node that shows no sign of life.
pub const DIAGNOSTICS_TIMEOUT: Duration = Duration::from_millis(500);
/// The time limit for connecting. It is longer than [`DIAGNOSTICS_TIMEOUT`], because the connection attempt
/// outlives the query that started it. A later query can then still reach a node that is merely slow.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connected node may take to respond. It may have thousands of partitions to report.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long [`NodeClient::pause`] sleeps. The caller pauses between repeated queries, for example while it
/// waits for a broker's heartbeat to reach the controllers.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The largest response that is decoded. With the default limit of 4 MiB, a node with a large trace or many
/// partitions would look silent.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// A node to query.
#[derive(Debug, Clone)]
pub struct Peer {
    node: Node,
    /// Its addresses, as `host:port`.
    addresses: Vec<String>,
    transport: Transport,
    /// Why there is no address.
    no_route: Option<String>,
}

impl Peer {
    pub fn broker(id: BrokerId, route: Result<Route, NoRoute>) -> Peer {
        match route {
            Ok(Route { address, transport }) => Peer::broker_at(id, vec![address], transport),
            Err(error) => Peer {
                no_route: Some(error.to_string()),
                ..Peer::broker_at(id, Vec::new(), Transport::default())
            },
        }
    }

    /// A broker that is queried at the first of `addresses` to respond.
    pub fn broker_at(id: BrokerId, addresses: Vec<String>, transport: Transport) -> Peer {
        Peer { node: Node::Broker(id), addresses, transport, no_route: None }
    }

    pub fn controller(name: String, mut addresses: Vec<String>, security: &NodeSecurity) -> Peer {
        let node = Node::Controller(name);
        // Also try the address at which this controller was last reached. After a redirect it may differ from
        // the configured one.
        addresses.extend(security.controllers.dialer().last_address(&node.to_string()));
        addresses.dedup();
        Peer { node, addresses, transport: security.controllers.clone(), no_route: None }
    }
}

/// Connects to a node when it is first queried. Dropping it closes all connections.
pub struct NodeConnections {
    connections: Vec<Connection>,
    cluster: ClusterId,
    /// The querying node and its own service, which is called without a connection.
    local: Option<(Node, Arc<dyn Witness>)>,
    broker_listener: Option<String>,
}

/// The connection to one peer, which is opened on first use.
struct Connection {
    peer: Peer,
    timeout: Arc<ResponseTimeout>,
    cluster: ClusterId,
    attempt: Mutex<Option<Attempt>>,
}

/// An attempt to connect, shared by all queries that wait for it.
type Attempt = Shared<BoxFuture<'static, Result<Channel, NoResponse>>>;

impl std::fmt::Debug for NodeConnections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.connections.iter().map(|it| &it.peer)).finish()
    }
}

impl NodeConnections {
    pub fn new(peers: Vec<Peer>, cluster: &ClusterId) -> NodeConnections {
        let connections = peers.into_iter().map(|peer| Connection::new(peer, cluster)).collect();
        NodeConnections { connections, cluster: cluster.clone(), local: None, broker_listener: None }
    }

    /// Makes queries for `node`, which is the querying node itself, call `service` directly. A node cannot
    /// always connect to its own advertised address, for example in a container with a published port.
    #[must_use]
    pub fn with_local(self, node: Node, service: impl Witness) -> NodeConnections {
        NodeConnections { local: Some((node, Arc::new(service))), ..self }
    }

    /// Sets this node's `inter.broker.listener.name`. It only appears in explanations.
    #[must_use]
    pub fn with_broker_listener(self, name: &str) -> NodeConnections {
        NodeConnections { broker_listener: Some(name.to_owned()), ..self }
    }

    /// Forwards a query on behalf of a node that cannot reach `relayed.relay_to` itself, and returns the
    /// response.
    ///
    /// # Errors
    /// The destination is not one of the peers, or does not respond.
    pub fn relay(self, relayed: RelayedQuery) -> BoxFuture<'static, Result<FactsResponse, Status>> {
        Box::pin(async move {
            match self.query_json(&relayed.relay_to, &relayed.query).await {
                Ok(facts) => Ok(FactsResponse { facts }),
                Err(failure) => Err(Status::unavailable(failure.reason)),
            }
        })
    }

    /// Asks every node for its version. This needs no active controller.
    pub fn versions<'a>(&'a self, image: &'a Image) -> BoxFuture<'a, ClusterVersions> {
        Box::pin(async move {
            let query = &encode(&PartitionQuery::without_partition());
            let version = |node: Node| async move {
                let response = query_node::<Versioned<Value>>(self, &node, query).await.result.ok();
                let max_level = response.as_ref().map(|it| it.max_level);
                NodeVersion { node: node.to_string(), max_level, release: response.map(|it| it.release) }
            };
            ClusterVersions {
                finalized_level: image.level(),
                founding: image.founding().filter(|it| it.has_id()).map(|it| it.to_string()),
                cordoned: image
                    .brokers()
                    .keys()
                    .filter(|id| image.is_cordoned(**id))
                    .map(|id| id.0)
                    .collect(),
                nodes: join_all(self.nodes().into_iter().map(version)).await,
            }
        })
    }

    /// The local service, if `node` is the querying node itself.
    fn local_service(&self, node: &Node) -> Option<&dyn Witness> {
        self.local.as_ref().filter(|(own, _)| own == node).map(|(_, service)| &**service)
    }

    /// Returns a gRPC client for `node`, after connecting if necessary.
    async fn client(&self, node: &Node) -> Result<WitnessClient<Channel>, NoResponse> {
        let connection = self.connections.iter().find(|it| it.peer.node == *node);
        let connection = connection.ok_or_else(|| NoResponse::failed("no address is known".to_owned()))?;
        let channel = repeat_after_pause(DIAGNOSTICS_TIMEOUT, || connection.channel()).await?;
        Ok(WitnessClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES))
    }

    /// Sends a query in JSON to `node`, and returns its JSON response.
    async fn query_json(&self, node: &Node, query: &str) -> Result<String, NoResponse> {
        let request = Request::new(FactsRequest {
            cluster_id: self.cluster.0.clone(),
            protocol_level: PROTOCOL_LEVEL,
            question: query.to_owned(),
        });
        let response = match self.local_service(node) {
            Some(service) => await_response(service.facts(request)).await?,
            None => await_response(self.client(node).await?.facts(request)).await?,
        };
        Ok(response.facts)
    }

    /// Requests the steps that `node` has recorded for a traced write, and returns them as JSON.
    async fn query_steps(
        &self,
        node: &Node,
        trace: TraceId,
        spans: &[TracedSpan],
    ) -> Result<String, NoResponse> {
        let partition = |span: &TracedSpan| TracedPartition {
            topic: span.topic.clone(),
            partition: span.partition,
            from_ms: span.from_ms,
            to_ms: span.to_ms,
        };
        let request = Request::new(StepsRequest {
            cluster_id: self.cluster.0.clone(),
            protocol_level: PROTOCOL_LEVEL,
            trace_id: trace.0.to_be_bytes().to_vec().into(),
            partitions: spans.iter().map(partition).collect(),
        });
        let response = match self.local_service(node) {
            Some(service) => await_response(service.steps(request)).await?,
            None => await_response(self.client(node).await?.steps(request)).await?,
        };
        Ok(response.steps)
    }
}

impl NodeClient for NodeConnections {
    fn nodes(&self) -> Vec<Node> {
        self.connections.iter().map(|it| it.peer.node.clone()).collect()
    }

    fn query<'a>(&'a self, node: &'a Node, query: &'a str) -> BoxFuture<'a, Reply<String>> {
        Box::pin(async move {
            let started = Instant::now();
            let result = self.query_json(node, query).await;
            Reply { took_ms: started.elapsed().as_millis() as u64, result }
        })
    }

    fn own_node(&self) -> Option<Node> {
        self.local.as_ref().map(|(node, _)| node.clone())
    }

    fn broker_listener(&self) -> Option<String> {
        self.broker_listener.clone()
    }

    fn pause(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async {
            tokio::time::sleep(POLL_INTERVAL).await;
            Some(POLL_INTERVAL.as_millis() as u64)
        })
    }

    fn steps<'a>(
        &'a self,
        node: &'a Node,
        trace: TraceId,
        spans: &'a [TracedSpan],
    ) -> BoxFuture<'a, Option<Vec<Step>>> {
        Box::pin(async move {
            let json = self.query_steps(node, trace, spans).await.ok()?;
            serde_json::from_str(&json).ok()
        })
    }
}

/// Waits up to [`CALL_TIMEOUT`] for the response to a call, and describes a failure for the operator.
async fn await_response<T>(
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, NoResponse> {
    match timeout(CALL_TIMEOUT, response).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) if status.code() == tonic::Code::InvalidArgument => {
            Err(NoResponse::failed("its release does not know this query".to_owned()))
        }
        Ok(Err(status)) => Err(NoResponse::failed(status.message().to_owned())),
        Err(_) => Err(NoResponse {
            is_late: true,
            ..NoResponse::failed(format!("no response within {CALL_TIMEOUT:?}"))
        }),
    }
}

impl Connection {
    fn new(peer: Peer, cluster: &ClusterId) -> Connection {
        let timeout = Arc::new(ResponseTimeout::new(DIAGNOSTICS_TIMEOUT));
        Connection { peer, timeout, cluster: cluster.clone(), attempt: Mutex::new(None) }
    }

    /// Returns the attempt that is under way or has succeeded. After a failure it starts a new attempt, as
    /// the node may have restarted.
    fn attempt(&self) -> Attempt {
        let mut attempt = self.attempt.lock();
        attempt.take_if(|attempt| matches!(attempt.peek(), Some(Err(_))));
        attempt.get_or_insert_with(|| self.connect_to_any_address()).clone()
    }

    /// Tries all of the peer's addresses in parallel. The first connection wins.
    fn connect_to_any_address(&self) -> Attempt {
        let Connection { peer, timeout, cluster, .. } = self;
        let transport = &peer.transport;
        let attempts = Vec::from_iter(peer.addresses.iter().map(|address| {
            let target = Target::new(peer.node.clone(), address, cluster, transport, CONNECT_TIMEOUT);
            connect(target.reporting_to(Arc::clone(timeout)), transport.is_secure(), Arc::clone(timeout))
                .boxed()
        }));

        let no_route = peer.no_route.clone();
        let channel = async move {
            if attempts.is_empty() {
                return Err(NoResponse::failed(no_route.unwrap_or_else(|| "no address is known".to_owned())));
            }
            select_ok(attempts).await.map(|(channel, _)| channel)
        };
        channel.boxed().shared()
    }

    /// Waits for the connection until the [`ResponseTimeout`] expires.
    async fn channel(&self) -> Result<Channel, NoResponse> {
        let outcome = self.timeout.run(self.attempt()).await;
        let mut failure = match outcome {
            Ok(Ok(channel)) => return Ok(channel),
            Ok(Err(failure)) => failure,
            Err(_) if let Some(fault) = self.known_address_fault() => NoResponse::failed(fault.text),
            Err(elapsed) if self.timeout.was_accepted() => {
                NoResponse { is_late: true, ..NoResponse::failed(format!("no response within {elapsed:?}")) }
            }
            Err(elapsed) => unanswered(&self.peer.addresses.join(" or "), elapsed),
        };
        failure.fault = self.known_address_fault();
        Err(failure)
    }

    /// Returns what a recent connection attempt has found wrong with one of the peer's addresses, such as a
    /// name that does not resolve or a different node that responds there.
    fn known_address_fault(&self) -> Option<AddressFault> {
        let node = self.peer.node.to_string();
        let dialer = self.peer.transport.dialer();
        let failure =
            self.peer.addresses.iter().find_map(|address| dialer.history(&node, address).failure())?;
        address_fault((node, failure))
    }
}

/// Connects to one address. Reports a completed TLS handshake to `timeout`, which then allows more time.
async fn connect(
    target: Target,
    is_secure: bool,
    timeout: Arc<ResponseTimeout>,
) -> Result<Channel, NoResponse> {
    let on_connected = |stream| {
        // With TLS, this closure runs after the handshake, which proves that the peer's process is running. A
        // plain TCP connection does not: the kernel also accepts it for a paused process.
        if is_secure {
            timeout.on_response();
        }
        stream
    };
    let address = &target.address;
    match target.channel(|endpoint| endpoint, on_connected).await {
        Ok(reached) => Ok(reached.connection),
        Err(DialError::TimedOut(_, limit)) if !timeout.was_accepted() => Err(unanswered(address, limit)),
        Err(DialError::TimedOut(_, limit)) => {
            Err(NoResponse::failed(format!("no response within {limit:?}")))
        }
        Err(DialError::Refused(_)) if !is_secure => {
            Err(NoResponse::failed(format!("cannot connect to {address}")))
        }
        Err(error) => Err(NoResponse {
            has_failed_handshake: matches!(error, DialError::Failed(_)) && timeout.was_accepted(),
            ..NoResponse::failed(format!("cannot connect to {address}: {error}"))
        }),
    }
}

/// The failure for an address that has neither accepted nor refused a TCP connection.
fn unanswered(address: &str, limit: Duration) -> NoResponse {
    NoResponse {
        is_unanswered: true,
        ..NoResponse::failed(format!("no response from {address} within {limit:?}"))
    }
}
