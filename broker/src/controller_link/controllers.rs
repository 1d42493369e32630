//! Finds the active controller and keeps a connection to it.
//!
//! The broker presumes one controller to be active, and sends every request there. If that controller is a
//! standby, its response names the active one, and the broker follows this redirect. If it does not respond,
//! the broker tries the other known addresses in turn.
//!
//! Every request also carries the broker's *founding*, which identifies one initial start of a quorum.
//! Controllers that all restart with empty disks keep the cluster id but get a new founding, so they can tell
//! that this broker belongs to an earlier cluster, and refuse it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use minikafka_metadata::MAX_LEVEL;
use minikafka_model::{ClusterId, ControllerId, DirectoryId, ErrorCode};
use minikafka_node::net::split_host_port;
use minikafka_node::{ClusterIdentity, Count, Direction, FaultKind, Faults, IdleTimeout, Transport};
use minikafka_proto::cluster::cluster_client::ClusterClient;
use minikafka_proto::cluster::{
    AdminResponse, AllocateProducerIdsResponse, AlterPartitionResponse, Caller, ConfirmMetadataRequest,
    ConfirmMetadataResponse, HeartbeatResponse, RegisterBrokerResponse, Status,
};
use minikafka_proto::window::window_for;
use minikafka_proto::{PROTOCOL_LEVEL, RELEASE, encode_founding};
use minikafka_report::Node;
use minikafka_rpc::Target;
use minikafka_security::Resolver;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response};

use super::second_cluster::SecondCluster;
use crate::error_code::HasErrorCode;
use crate::grpc_limits::PEER_TIMEOUT;
use crate::settings::BrokerSettings;

/// The timeout for each round trip of the first connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long callers wait for a connection before they try the next controller. The attempt to connect
/// continues in the background.
const CONNECT_WAIT: Duration = Duration::from_millis(500);
/// Delay before trying the next controller.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// A quiet controller is pinged after this time, so that a healthy connection always carries bytes.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A connection is dropped if it delivers no bytes for a third of the session timeout, within these bounds,
/// because a paused controller leaves its TCP connections open. The upper bound leaves a ping two seconds for
/// its round trip. Any bytes count, since the response to a ping can queue behind metadata on a slow link.
const MIN_IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a message from a controller.
const MESSAGE_LIMIT: usize = 72 << 20;

/// The peer id of a controller whose id is not known yet.
const UNKNOWN_PEER: i32 = -1;

/// A client of one controller.
pub(crate) type Client = ClusterClient<Channel>;

/// A controller address, from the configuration, the quorum or a redirect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voter {
    /// `None` for a bootstrap address.
    pub(crate) id: Option<ControllerId>,
    /// `host:port`.
    pub(crate) address: String,
}

impl Voter {
    /// The id by which injected faults select this controller.
    pub(super) fn peer_id(&self) -> i32 {
        self.id.map_or(UNKNOWN_PEER, |id| id.0)
    }
}

/// A controller call that ended without a response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The deadline passed. The request may or may not have been applied.
    #[error("no active controller responded in time ({last}); the request may or may not have been applied")]
    TimedOut {
        /// The error of the last attempt.
        last: String,
    },
    /// The broker is stopping, or the forwarding queue is full.
    #[error("the broker is stopping or has too many pending controller requests")]
    Stopping,
}

/// A response whose status shows whether its sender is the active controller.
pub(crate) trait HasStatus {
    fn status(&self) -> Option<&Status>;
}

macro_rules! impl_has_status {
    ($($type:ty),*) => { $(impl HasStatus for $type {
        fn status(&self) -> Option<&Status> {
            self.status.as_ref()
        }
    })* };
}
impl_has_status!(
    RegisterBrokerResponse,
    HeartbeatResponse,
    AlterPartitionResponse,
    AllocateProducerIdsResponse,
    AdminResponse,
    ConfirmMetadataResponse
);

/// This broker's connection to the controller quorum.
#[derive(Debug)]
pub(crate) struct Controllers {
    /// The controller addresses in this broker's settings.
    configured: Vec<Voter>,
    /// The voters that the quorum has named, and then the other configured addresses.
    voters: ArcSwap<Vec<Voter>>,
    /// This broker's identity in requests, except for the founding, which can change.
    caller: Caller,
    faults: Arc<Faults>,
    transport: Transport,
    /// How long a connection may deliver no bytes before it is dropped.
    idle_timeout: Duration,
    /// An estimate of the round-trip time to the controllers. Each heartbeat or registration response from
    /// the active controller sets it. In between, it is raised if connecting to any controller suggests a
    /// longer time.
    round_trip: Arc<Mutex<Duration>>,
    current: Mutex<ActiveSearch>,
    pub(super) second_cluster: SecondCluster,
}

/// An attempt to connect. It has its own task, because it may need longer than any caller can wait.
#[derive(Debug, Clone)]
struct ConnectAttempt {
    started: Instant,
    result: Shared<BoxFuture<'static, Result<Connection, String>>>,
}

/// The state of the search for the active controller.
#[derive(Debug)]
struct ActiveSearch {
    /// The controller that is presumed to be active.
    voter: Voter,
    /// The connection to `voter`, once it is established.
    connection: Option<Connection>,
    /// The attempts to connect whose results no caller has used yet, by address. They are forgotten when the
    /// active controller responds.
    dials: BTreeMap<String, ConnectAttempt>,
    /// The addresses that are not among the known voters, but that a redirect named and a connection has
    /// reached. With them, the broker still finds the quorum after every configured host has been replaced.
    learned_addresses: BTreeMap<ControllerId, String>,
    /// Another address of `voter`, to try if there is no connection to this one.
    alternative: Option<String>,
    /// The position of the next controller to try, among the known voters followed by `learned_addresses`.
    next: usize,
    /// Incremented on each change of controller, so that a late failure cannot discard a newer connection.
    generation: u64,
}

/// A connected controller.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    pub(crate) voter: Voter,
    /// The bytes that have arrived on this connection.
    pub(crate) received: Arc<Count>,
    /// The value of [`ActiveSearch::generation`] when this connection was handed out.
    generation: u64,
}

impl Controllers {
    /// Creates the client without connecting. The settings must name a controller, in
    /// `controller.quorum.voters` or `controller.quorum.bootstrap.servers`.
    pub(crate) fn new(
        settings: &BrokerSettings,
        cluster: &ClusterId,
        directory: DirectoryId,
        faults: Arc<Faults>,
        transport: Transport,
        second_cluster: SecondCluster,
    ) -> Controllers {
        let voters: Vec<Voter> =
            settings.controllers.iter().map(|it| Voter { id: it.id, address: it.address.clone() }).collect();
        let caller = Caller {
            cluster_id: cluster.0.clone(),
            node_id: settings.id.0,
            directory_id: directory.0.to_bytes().to_vec().into(),
            protocol_level: PROTOCOL_LEVEL,
            max_feature_level: MAX_LEVEL.into(),
            release: RELEASE.to_owned(),
            ..Caller::default()
        };

        // When the active controller fails, a slow DNS look-up of the next one could outlast the session.
        for (host, _) in voters.iter().filter_map(|voter| split_host_port(&voter.address)) {
            Resolver::system().prefetch(host);
        }

        let voter = voters.first().cloned().unwrap_or(Voter { id: None, address: String::new() });
        let current = Mutex::new(ActiveSearch::new(voter));
        Controllers {
            configured: voters.clone(),
            voters: ArcSwap::from_pointee(voters),
            caller,
            faults,
            transport,
            idle_timeout: (settings.session_timeout / 3).clamp(MIN_IDLE_TIMEOUT, MAX_IDLE_TIMEOUT),
            round_trip: Arc::default(),
            current,
            second_cluster,
        }
    }

    /// Returns the identity to put in a request, with the broker's current founding.
    pub(crate) fn caller(&self) -> Option<Caller> {
        Some(Caller { founding: encode_founding(self.identity().founding()), ..self.caller.clone() })
    }

    pub(super) fn identity(&self) -> &ClusterIdentity {
        self.transport.identity()
    }

    /// Returns a connection to the presumed active controller, connecting if necessary. After a failure, the
    /// next call tries another address.
    pub(crate) async fn connect(&self) -> Result<Connection, String> {
        let (address, generation, dial) = {
            let mut current = self.current.lock();
            if current.voter.id.is_some_and(|id| self.faults.is_cut_from_controller(id.0)) {
                current.rotate(&self.voters());
                return Err("dropped by an injected fault".to_owned());
            }
            if let Some(connection) = &current.connection {
                return Ok(connection.clone());
            }

            // All callers share one attempt per address.
            let voter = current.voter.clone();
            let dial =
                current.dials.entry(voter.address.clone()).or_insert_with(|| self.dial(&voter)).clone();
            (voter.address, current.generation, dial)
        };

        let finished = match timeout_at(dial.started + CONNECT_WAIT, dial.result).await {
            Ok(result) => Some(result.map(|connection| Connection { generation, ..connection })),
            Err(_still_connecting) => None,
        };

        // Another task may have moved on to a different controller during the wait.
        let mut current = self.current.lock();
        if current.generation == generation {
            if finished.is_some() {
                current.dials.remove(&address);
            }
            match &finished {
                Some(Ok(connection)) => current.adopt_connection(connection.clone(), &self.voters()),
                Some(Err(_)) | None => current.rotate(&self.voters()),
            }
        }

        let result = finished.unwrap_or_else(|| Err("no connection yet".to_owned()));
        result.map_err(|error| format!("controller at {address}: {error}"))
    }

    /// Describes where to connect for `voter`. Any controller of this cluster is accepted at that address.
    fn target(&self, voter: &Voter) -> Target {
        let node = Node::Controller(voter.id.map_or_else(|| voter.address.clone(), |id| id.to_string()));
        let cluster = ClusterId(self.caller.cluster_id.clone());
        Target::new(node, &voter.address, &cluster, &self.transport, CONNECT_TIMEOUT).or_any_controller()
    }

    /// Starts to connect to `voter` in a task of its own.
    fn dial(&self, voter: &Voter) -> ConnectAttempt {
        let started = Instant::now();
        let connecting = connect(self.target(voter), voter.clone(), self.idle_timeout);
        let round_trip = Arc::clone(&self.round_trip);

        let task = tokio::spawn(async move {
            let connection = connecting.await?;
            // A connection takes at least two round trips: TCP's, and the check of the peer's identity.
            let mut longest = round_trip.lock();
            *longest = longest.max(started.elapsed() / 2);
            Ok(connection)
        });

        let result = task.map(|joined| joined.map_err(|error| error.to_string())?);
        ConnectAttempt { started, result: result.boxed().shared() }
    }

    /// Returns the current estimate of the round-trip time to the controllers.
    pub(super) fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    /// Describes a failure to connect to a controller's address, if one has been recorded.
    pub(crate) fn address_error(&self) -> Option<String> {
        self.transport.dialer().failures().first().map(|(_, failure)| failure.error.to_string())
    }

    /// Whether a controller has just been refused for its release.
    pub(super) fn is_any_too_old(&self) -> bool {
        self.transport.dialer().older_release().is_some()
    }

    /// Moves on to the next controller, unless another task has already done so since `generation`.
    pub(crate) fn rotate(&self, generation: u64) {
        let mut current = self.current.lock();
        if current.generation != generation {
            return;
        }
        current.rotate(&self.voters());
    }

    /// Drops this connection and moves on to the next controller.
    pub(crate) fn disconnect(&self, connection: &Connection) {
        self.rotate(connection.generation);
    }

    /// Follows a redirect to the active controller, or moves on to the next controller if `status` leads to
    /// no other address.
    pub(crate) fn redirected(&self, connection: &Connection, status: &Status) {
        let active = status.active_controller.map(ControllerId);

        // The configured address comes first, because brokers may reach a controller under another name than
        // the controllers do.
        let configured = active.and_then(|id| self.configured.iter().find(|voter| voter.id == Some(id)));
        let mut addresses = Vec::from_iter(configured.map(|voter| voter.address.clone()));
        addresses.push(status.active_endpoint.clone());
        addresses.retain(|address| !address.is_empty() && *address != connection.voter.address);
        addresses.dedup();

        // The configured address is outdated if the controller has changed hosts. If the broker has already
        // reached it at a new address, try that one first: the sort is stable, and `false` sorts before
        // `true`.
        let learned_address = active.and_then(|id| self.current.lock().learned_addresses.get(&id).cloned());
        addresses.sort_by_key(|address| Some(address) != learned_address.as_ref());

        let mut addresses = addresses.into_iter();
        let Some(address) = addresses.next() else { return self.rotate(connection.generation) };
        let mut current = self.current.lock();
        if current.generation == connection.generation {
            current.presume_active(Voter { id: active, address });
            current.alternative = addresses.next();
        }
    }

    /// Whether `status` is a refusal by a controller of another founding: a second cluster that was started
    /// under the same cluster id. Either result is reported to [`SecondCluster`], which decides whether the
    /// broker must exit.
    pub(super) fn is_foreign(&self, connection: &Connection, status: &Status) -> bool {
        // A controller puts its founding into the status only if it differs from the request's.
        if status.founding.is_empty() {
            self.second_cluster.record_own_controller();
            return false;
        }
        self.second_cluster.record_refusal(&connection.voter.address, self.voters().len(), &status.message);
        true
    }

    pub(super) fn voters(&self) -> Arc<Vec<Voter>> {
        self.voters.load_full()
    }

    /// Adopts the voters that the quorum has announced (KIP-853). The configured addresses stay, except those
    /// of removed voters, because this broker may reach the controllers under other names.
    pub(super) fn set_dynamic_voters(&self, endpoints: &BTreeMap<ControllerId, String>) {
        for (host, _) in endpoints.values().filter_map(|endpoint| split_host_port(endpoint)) {
            Resolver::system().prefetch(host);
        }

        let announced =
            endpoints.iter().map(|(id, address)| Voter { id: Some(*id), address: address.clone() });
        let others = self.configured.iter().filter(|voter| {
            let was_removed = voter.id.is_some_and(|id| !endpoints.contains_key(&id));
            let is_announced = endpoints.values().any(|address| *address == voter.address);
            !was_removed && !is_announced
        });
        let voters: Vec<Voter> = announced.chain(others.cloned()).collect();

        if !voters.is_empty() {
            self.voters.store(Arc::new(voters));
            self.current.lock().learned_addresses.retain(|id, address| endpoints.get(id) == Some(address));
        }
    }

    /// Sends a request to one voter over a new connection, and returns the status of its response, if any.
    /// If that voter is the active controller, later calls go to it.
    pub(super) async fn probe(&self, voter: &Voter, request: ConfirmMetadataRequest) -> Option<Status> {
        let peer = voter.peer_id();
        // The injected faults that delay or drop heartbeats apply to a probe too.
        self.faults.pass(FaultKind::Heartbeats, peer, Direction::Out).await.ok()?;
        let mut client = connect(self.target(voter), voter.clone(), self.idle_timeout).await.ok()?.client;
        let status = client.confirm_metadata(request).await.ok()?.into_inner().status?;
        self.faults.pass(FaultKind::Heartbeats, peer, Direction::In).await.ok()?;

        let mut current = self.current.lock();
        let is_active = response_error(Some(&status)).is_none();
        if is_active && current.voter.address != voter.address {
            current.presume_active(voter.clone());
            current.alternative = None;
        }
        Some(status)
    }

    /// Calls the active controller, retrying until the deadline. `call` may run several times.
    /// `kind` selects the injected faults that apply to the call.
    pub(crate) async fn call<T, C>(
        &self,
        kind: Option<FaultKind>,
        deadline: Instant,
        call: C,
    ) -> Result<T, CallError>
    where
        T: HasStatus,
        C: AsyncFn(Client) -> Result<Response<T>, tonic::Status>,
    {
        let mut last = "no controller was reached".to_owned();
        loop {
            let attempt = timeout_at(deadline, self.attempt(kind, &call)).await;
            match attempt {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => last = error,
                Err(_) => return Err(CallError::TimedOut { last }),
            }
            if timeout_at(deadline, sleep(RETRY_BACKOFF)).await.is_err() {
                return Err(CallError::TimedOut { last });
            }
        }
    }

    /// Runs `call` once on the presumed active controller. If the call fails or that controller is not the
    /// active one, the next attempt goes to another address.
    async fn attempt<T, C>(&self, kind: Option<FaultKind>, call: &C) -> Result<T, String>
    where
        T: HasStatus,
        C: AsyncFn(Client) -> Result<Response<T>, tonic::Status>,
    {
        let connection = self.connect().await?;
        let peer = connection.voter.peer_id();
        let sent = Instant::now();
        let blocked = |_| "dropped by an injected fault".to_owned();

        if let Some(kind) = kind {
            self.faults.pass(kind, peer, Direction::Out).await.map_err(blocked)?;
        }
        let response = match call(connection.client.clone()).await {
            Ok(response) => response.into_inner(),
            Err(status) => {
                self.disconnect(&connection);
                return Err(format!("controller at {}: {}", connection.voter.address, status.message()));
            }
        };
        if let Some(kind) = kind {
            self.faults.pass(kind, peer, Direction::In).await.map_err(blocked)?;
        }

        if let Some(status) = response.status()
            && self.is_foreign(&connection, status)
        {
            self.disconnect(&connection);
            return Err(format!("controller at {}: {}", connection.voter.address, status.message));
        }
        if let Some(status) = response.status()
            && status.error_code == i32::from(ErrorCode::NotController.code())
        {
            self.redirected(&connection, status);
            return Err(format!("controller at {} is not active", connection.voter.address));
        }

        // The active controller has responded, so the pending connection attempts are not needed.
        self.current.lock().dials.clear();
        // Only heartbeats and registrations pass `FaultKind::Heartbeats`. Their duration is the round-trip
        // estimate.
        if kind == Some(FaultKind::Heartbeats) {
            *self.round_trip.lock() = sent.elapsed();
        }
        Ok(response)
    }
}

impl ActiveSearch {
    fn new(voter: Voter) -> ActiveSearch {
        ActiveSearch {
            voter,
            connection: None,
            dials: BTreeMap::new(),
            learned_addresses: BTreeMap::new(),
            alternative: None,
            // The search starts with the first voter, so the second one is next.
            next: 1,
            generation: 0,
        }
    }

    /// Adopts a new connection, and remembers its address if none of the `known` voters has it.
    fn adopt_connection(&mut self, connection: Connection, known: &[Voter]) {
        assert_eq!(connection.generation, self.generation, "the connection is to an abandoned controller");

        let Voter { id, address } = &connection.voter;
        if let Some(id) = id {
            if known.iter().any(|voter| voter.address == *address) {
                self.learned_addresses.remove(id);
            } else {
                self.learned_addresses.insert(*id, address.clone());
            }
        }

        self.alternative = None;
        self.connection = Some(connection);
    }

    /// Gives up on the current address. The same controller's alternative address is tried next, if there is
    /// one. Otherwise the search goes round the `known` voters and the learned addresses.
    fn rotate(&mut self, known: &[Voter]) {
        if let Some(address) = self.alternative.take() {
            return self.presume_active(Voter { id: self.voter.id, address });
        }

        let learned = self
            .learned_addresses
            .iter()
            .map(|(id, address)| Voter { id: Some(*id), address: address.clone() });
        let voters: Vec<Voter> = known.iter().cloned().chain(learned).collect();

        // After a redirect, the next voter in turn may be the one that has just failed. If that controller is
        // paused, a second attempt times out too, and the new active controller fences this broker meanwhile.
        if voters[self.next % voters.len()].address == self.voter.address {
            self.next += 1;
        }
        self.presume_active(voters[self.next % voters.len()].clone());
        self.next = (self.next + 1) % voters.len();
    }

    /// Presumes that `voter` is the active controller, and drops the current connection.
    fn presume_active(&mut self, voter: Voter) {
        self.voter = voter;
        self.connection = None;
        self.generation += 1;
    }
}

/// Opens a gRPC channel to a controller. The caller sets the connection's `generation`.
async fn connect(target: Target, mut voter: Voter, idle_timeout: Duration) -> Result<Connection, String> {
    let window = window_for(MESSAGE_LIMIT);
    let configure = |endpoint: Endpoint| {
        endpoint
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PEER_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(window)
            // A metadata stream that is not being read leaves space for the responses to heartbeats.
            .initial_connection_window_size(2 * window)
    };
    let received = Arc::new(Count::default());
    // The connection fails once no bytes have arrived for `idle_timeout`.
    let watch = |stream| IdleTimeout::new(stream, idle_timeout).reads_only().counting(Arc::clone(&received));
    let reached = target.channel(configure, watch).await.map_err(|it| it.to_string())?;

    // Use the id that the controller reports: a bootstrap address has no id, and an address may have passed
    // to a different controller.
    if let Node::Controller(id) = reached.node {
        voter.id = id.parse().ok().map(ControllerId);
    }
    let client = ClusterClient::new(reached.connection).max_decoding_message_size(MESSAGE_LIMIT);
    Ok(Connection { client, voter, received, generation: 0 })
}

/// Wraps a message in a request with a gRPC timeout.
pub(crate) fn with_deadline<T>(message: T, within: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(within);
    request
}

/// Decodes the error code in a controller's response. An unknown number becomes UNKNOWN_SERVER_ERROR.
pub(super) fn decode_error_code(code: i32) -> ErrorCode {
    i16::try_from(code).ok().and_then(ErrorCode::from_code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Extracts the error from a controller's response.
pub(crate) fn response_error(status: Option<&Status>) -> Option<(ErrorCode, String)> {
    let status = status?;
    match decode_error_code(status.error_code) {
        ErrorCode::None => None,
        code => Some((code, status.message.clone())),
    }
}

impl HasErrorCode for CallError {
    fn code(&self) -> ErrorCode {
        match self {
            CallError::TimedOut { .. } => ErrorCode::RequestTimedOut,
            CallError::Stopping => ErrorCode::NotController,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controller_that_failed_is_not_tried_again_at_once() {
        let voters = ["a", "b", "c"].map(|address| Voter { id: None, address: address.to_owned() });
        for (failed, next) in voters.iter().flat_map(|voter| (0..3).map(move |next| (voter, next))) {
            let mut current = ActiveSearch { next, ..ActiveSearch::new(failed.clone()) };
            current.rotate(&voters);
            assert_ne!(current.voter, *failed);
        }
    }
}
