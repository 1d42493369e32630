//! Connects to a node and confirms its identity.
//!
//! A host name can have several IP addresses, and an address can come to belong to a different node. So
//! [`Target::dial`] tries the addresses that DNS gives, plus the one that last worked, with staggered starts.
//! On each connection it asks the peer who it is, and it keeps the first connection to the expected node.
//! Addresses are remembered, so only the first connection to a host must wait for DNS.
//!
//! Equal cluster ids do not prove that two nodes belong to the same cluster. Two more values must match:
//!
//! - The *founding* identifies the creation of a cluster. It tells apart clusters that were created
//!   separately with the same id.
//! - The *copy name* (`minikafka.cluster.copy.name`) tells a restored copy of a cluster from its original.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::ops::DerefMut;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use minikafka_model::{ClusterId, Founding, FoundingMismatch};
use minikafka_node::net::split_host_port;
use minikafka_node::{AddressError, DialHistory, OtherHost, Transport};
use minikafka_report::Node;
use minikafka_security::{LookupBudget, ResolveError, Resolver, Stream};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tower::BoxError;

use crate::identity::{Identified, Identity};
use crate::response_timeout::ResponseTimeout;

/// How long one IP address is tried alone before the next is tried in parallel (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// How long a dial waits for the first look-up of a name. The look-up continues after this timeout, so a
/// later dial can use its result.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long each step of [`Target::await_candidates`] waits for DNS.
const SHORT_LOOKUP_WAIT: LookupBudget =
    LookupBudget { first: ATTEMPT_DELAY, refresh: Duration::from_millis(100) };
/// Takes only the addresses that the resolver already has.
const NO_LOOKUP_WAIT: LookupBudget = LookupBudget { first: Duration::ZERO, refresh: Duration::ZERO };
/// The longest wait for a TCP connection. The kernel retransmits a lost SYN with exponential backoff, so a
/// longer wait would delay reconnecting after a network partition has healed.
const MAX_TCP_TIMEOUT: Duration = Duration::from_secs(3);

/// Why there is no connection to a node.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum DialError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error("no connection to {0} within {1:?}")]
    TimedOut(SocketAddr, Duration),
    /// No process listens there.
    #[error("connection refused by {0}")]
    Refused(SocketAddr),
    #[error("{0}")]
    Failed(String),
}

/// A node to connect to.
#[derive(Debug, Clone)]
pub struct Target {
    pub address: String,
    node: Node,
    cluster: ClusterId,
    transport: Transport,
    /// The initial time limit for connecting and for each handshake. [`DialHistory::time_limit`] raises it
    /// after timeouts.
    initial_limit: Duration,
    /// If set, the only IP address to try.
    socket: Option<SocketAddr>,
    accepts_any_controller: bool,
    /// A timeout that is notified of each TCP connection that is made.
    observer: Option<Arc<ResponseTimeout>>,
}

/// A connection to a [`Target`].
#[derive(Debug)]
pub struct Reached<T> {
    pub connection: T,
    pub socket: SocketAddr,
    /// The node that has responded.
    pub node: Node,
}

impl Target {
    /// Describes `node` of `cluster` as a target. `address` is `host:port`. `limit` is for connecting and for
    /// each handshake, and grows after timeouts.
    pub fn new(
        node: Node,
        address: &str,
        cluster: &ClusterId,
        transport: &Transport,
        limit: Duration,
    ) -> Target {
        Target {
            address: address.to_owned(),
            node,
            cluster: cluster.clone(),
            transport: transport.clone(),
            initial_limit: limit,
            socket: None,
            accepts_any_controller: false,
            observer: None,
        }
    }

    /// Connects only to this IP address, whatever DNS says.
    #[must_use]
    pub fn only_at(self, socket: SocketAddr) -> Target {
        Target { socket: Some(socket), ..self }
    }

    /// Accepts a connection to a different controller if no address leads to the expected one. That
    /// controller then redirects the caller, or refuses it with a reason that both sides log.
    #[must_use]
    pub fn or_any_controller(self) -> Target {
        Target { accepts_any_controller: true, ..self }
    }

    /// Notifies `observer` of each TCP connection that is made.
    pub(crate) fn reporting_to(self, observer: Arc<ResponseTimeout>) -> Target {
        Target { observer: Some(observer), ..self }
    }

    /// Runs `handshake` at each of the node's IP addresses, and returns the first connection to that node.
    pub(crate) async fn dial<T, F>(&self, handshake: impl Fn(Stream) -> F) -> Result<Reached<T>, DialError>
    where
        F: Future<Output = Result<(T, Identified), BoxError>>,
    {
        let invalid = || DialError::Failed(format!("invalid address '{}': expected HOST:PORT", self.address));
        let (host, port) = split_host_port(&self.address).ok_or_else(invalid)?;
        let mut untried = self.await_candidates(host, port).await?;
        let limit = self.history().time_limit(self.initial_limit);

        let started = Instant::now();
        let mut attempts = FuturesUnordered::new();
        let mut running = BTreeSet::new();
        let mut failures = BTreeMap::new();
        // A connection to a different controller, which is used only if the expected node is not found.
        let mut substitute = None;
        loop {
            // The next address is tried when an attempt has failed, or none has finished within the delay.
            if let Some(socket) = untried.pop_front() {
                let attempt = self.attempt(host, socket, limit, &handshake);
                attempts.push(async move { (socket, attempt.await) });
                running.insert(socket);
            }

            let Ok(finished) = timeout(ATTEMPT_DELAY, attempts.next()).await else {
                self.check_address(host, &failures);
                // The running attempts are still waiting. Meanwhile DNS may have changed, or the node may
                // have started at an address that failed earlier, so queue all other addresses again.
                if untried.is_empty() && started.elapsed() < limit {
                    untried = self.candidates(host, port, NO_LOOKUP_WAIT).await.unwrap_or_default();
                    untried.retain(|socket| !running.contains(socket));
                }
                continue;
            };
            // `None` means that no attempt is running and no address is left to try.
            let Some((socket, result)) = finished else { break };
            running.remove(&socket);

            let failure = match result {
                Ok((_, Err(older))) => {
                    AddressError::OlderRelease(format!("the node at {socket} is too old: {older}")).into()
                }
                Ok((connection, Ok(found))) if !self.is_expected(&found) => {
                    if self.accepts_substitute(&found) {
                        substitute = Some(Reached { connection, socket, node: found.node.clone() });
                    }
                    match self.describe_second_cluster(&found) {
                        Some(text) => AddressError::SecondCluster(text).into(),
                        None => self.wrong_peer(self.describe(&found), socket),
                    }
                }
                Ok((connection, Ok(found))) => {
                    self.history().connected(socket);
                    Resolver::system().connected(host);
                    return Ok(Reached { connection, socket, node: found.node });
                }
                Err(failure) => failure,
            };
            failures.insert(socket, failure);
        }

        // No address has confirmed the expected node.
        let cause = self.check_address(host, &failures).map(DialError::Address);
        substitute.ok_or_else(|| cause.or(failures.into_values().next()).expect("an address was tried"))
    }

    /// Locks the record of earlier connections to this node at this address.
    fn history(&self) -> impl DerefMut<Target = DialHistory> {
        self.transport.dialer().history(&self.node.to_string(), &self.address)
    }

    /// Waits until the name has IP addresses. The error is recorded after each short wait, so that `explain`
    /// sees the cause even if the caller gives up early.
    async fn await_candidates(&self, host: &str, port: u16) -> Result<VecDeque<SocketAddr>, AddressError> {
        let deadline = Instant::now() + FIRST_LOOKUP_TIMEOUT.max(self.initial_limit);
        loop {
            let error = match self.candidates(host, port, SHORT_LOOKUP_WAIT).await {
                Ok(candidates) => return Ok(candidates),
                Err(error) => error,
            };
            self.history().set_error(Some(AddressError::Unresolved(error.clone())));
            if !matches!(error, ResolveError::Pending(_)) || Instant::now() >= deadline {
                return Err(AddressError::Unresolved(error));
            }
        }
    }

    /// The IP addresses to try, in order.
    async fn candidates(
        &self,
        host: &str,
        port: u16,
        budget: LookupBudget,
    ) -> Result<VecDeque<SocketAddr>, ResolveError> {
        if let Some(socket) = self.socket {
            return Ok([socket].into());
        }
        let resolved = Resolver::system().resolve(host, port, budget).await?;
        Ok(self.history().candidates(resolved).into())
    }

    /// Connects to one IP address: TCP, then the transport's security, then `handshake`. Each step has its
    /// own timeout.
    async fn attempt<T, F: Future<Output = Result<T, BoxError>>>(
        &self,
        host: &str,
        socket: SocketAddr,
        limit: Duration,
        handshake: impl Fn(Stream) -> F,
    ) -> Result<T, DialError> {
        let timed_out = |limit| {
            self.history().timed_out(limit);
            DialError::TimedOut(socket, limit)
        };
        let failed = |error: io::Error| match error.get_ref().and_then(|it| it.downcast_ref::<OtherHost>()) {
            Some(other) => self.wrong_peer(format!("another host ({other})"), socket),
            None if error.kind() == io::ErrorKind::ConnectionRefused => DialError::Refused(socket),
            None => DialError::Failed(error.to_string()),
        };
        let tcp_limit = limit.min(MAX_TCP_TIMEOUT);
        let tcp = timeout(tcp_limit, TcpStream::connect(socket)).await;
        let tcp = tcp.map_err(|_| timed_out(tcp_limit))?.map_err(failed)?;
        tcp.set_nodelay(true).map_err(failed)?;
        if let Some(observer) = &self.observer {
            observer.on_accepted();
        }
        let secured = timeout(limit, Box::pin(self.transport.connect(host, tcp))).await;
        let stream = secured.map_err(|_| timed_out(limit))?.map_err(failed)?;
        let result = timeout(limit, Box::pin(handshake(stream))).await.map_err(|_| timed_out(limit))?;
        result.map_err(|error| DialError::Failed(root_cause(&*error)))
    }

    /// Whether the peer is the wanted node, in the same cluster, founding and copy.
    fn is_expected(&self, found: &Identity) -> bool {
        let is_same_node = match (&self.node, &found.node) {
            // A bootstrap address stands for any controller.
            (Node::Controller(name), Node::Controller(_)) if *name == self.address => true,
            (expected, found) => expected == found,
        };
        is_same_node && found.cluster == self.cluster.0 && self.describe_second_cluster(found).is_none()
    }

    /// Whether both sides have the same `minikafka.cluster.copy.name`, which marks a restored copy of a
    /// cluster.
    fn is_same_copy(&self, found: &Identity) -> bool {
        found.copy_name.as_deref() == self.transport.identity().copy_name()
    }

    /// If the peer has this cluster's id but a different founding or copy name, returns an error message with
    /// the remedy. Otherwise returns `None`.
    fn describe_second_cluster(&self, found: &Identity) -> Option<String> {
        if found.cluster != self.cluster.0 {
            return None;
        }
        let own = self.transport.identity();
        let peer = || format!("{} at {}", self.describe(found), self.address);
        if !self.is_same_copy(found) {
            let name = |name: Option<&str>| name.map_or("not set".to_owned(), |name| format!("{name:?}"));
            return Some(format!(
                "minikafka.cluster.copy.name is {} on {}, and {} on the caller. Give all nodes of a restored copy the \
                 same value, and only the copy's addresses. Change nothing on the original",
                name(found.copy_name.as_deref()),
                peer(),
                name(own.copy_name())
            ));
        }

        let mismatch = Founding::check(own.founding(), found.founding).err()?;
        Some(format!("{}. {}", mismatch.describe("the caller", peer()), FoundingMismatch::REMEDY))
    }

    /// Whether to fall back to the unexpected peer `found` if the expected node is not reached. This requires
    /// [`Target::or_any_controller`], and a peer that is a controller. Of the controllers outside this
    /// cluster:
    ///
    /// - One with a different cluster id is accepted only if this address has never worked. The configuration
    ///   is then wrong, and that controller's refusal explains the mistake best.
    /// - One with a different founding is accepted, because it must also learn that the caller exists.
    /// - One with a different copy name is never accepted. A restored copy runs beside its original on
    ///   purpose, and must not disturb it.
    fn accepts_substitute(&self, found: &Identity) -> bool {
        self.accepts_any_controller
            && self.is_same_copy(found)
            && matches!(found.node, Node::Controller(_))
            && (found.cluster == self.cluster.0 || !self.history().has_worked())
    }

    fn describe(&self, found: &Identity) -> String {
        let node = found.node.to_string().escape_debug().to_string();
        if found.cluster == self.cluster.0 { node } else { format!("{node} of cluster {:?}", found.cluster) }
    }

    fn wrong_peer(&self, found: String, socket: SocketAddr) -> DialError {
        AddressError::WrongPeer { expected: self.node.to_string(), found, socket }.into()
    }

    /// Returns the error if the address itself explains the failures so far: either a wrong peer has
    /// responded, or DNS has a problem with `host`, so that the IP addresses may be outdated.
    ///
    /// The result is stored in the [`DialHistory`] for `explain`, unless [`Target::only_at`] has fixed the IP
    /// address.
    fn check_address(&self, host: &str, failures: &BTreeMap<SocketAddr, DialError>) -> Option<AddressError> {
        let wrong_peer = failures.values().find_map(|failure| match failure {
            DialError::Address(error) => Some(error.clone()),
            _ => None,
        });
        if self.socket.is_some() {
            return wrong_peer;
        }
        let failure = failures.values().next().map_or("no response".to_owned(), ToString::to_string);
        let error =
            wrong_peer.or_else(|| Some(AddressError::Outdated(Resolver::system().problem(host)?, failure)));
        self.history().set_error(error.clone());
        error
    }
}

/// The innermost error, because the outer ones only say "transport error".
fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
