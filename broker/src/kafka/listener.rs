//! Accepts connections. Every listener serves the Kafka protocol. Only the inter-broker listener also serves
//! gRPC, which it detects by the HTTP/2 preface or by ALPN.
//!
//! Ports are bound at start-up, but connections are refused until the metadata has caught up. Followers are
//! served from then on. Kafka clients wait until the broker is unfenced: before that it would report a
//! cluster without itself, and a sole broker would refuse to create a topic.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use minikafka_node::net::{self, BoundSocket, Listener};
use minikafka_node::{IdleTimeout, Shutdown, WarningLimiter};
use minikafka_report::ClientRefusal;
use minikafka_security::Stream;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::authentication::{ListenerSecurity, serve_secured};
use super::client::Client;
use super::connection::{ConnectionEnd, serve};
use super::connection_quota::{ConnectionQuota, Permit};
use super::dispatch::KafkaApis;
use super::frame_reader::FrameEnd;
use super::offload::Offload;
use super::reply::CloseReason;
use crate::diagnostics::RefusedAt;
use crate::settings::ListenerSettings;

/// How many pairs of client host and reason a listener warns about in one period of its [`WarningLimiter`].
const MAX_LOGGED_FAILURES: usize = 256;
/// How many times a listener warns about each pair in that period.
const MAX_LOGGED_REPEATS: usize = 5;

/// A listener that is bound but does not accept connections yet.
#[derive(Debug)]
pub(crate) struct BoundListener {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    socket: BoundSocket,
}

/// A listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listener {name} cannot listen on {at} (listeners): {source}")]
pub(crate) struct BindError {
    name: String,
    at: String,
    source: io::Error,
}

impl BoundListener {
    /// Binds the port. Port 0 lets the operating system choose.
    pub(crate) fn bind(settings: &ListenerSettings) -> Result<BoundListener, BindError> {
        let name = settings.name.clone();
        let (host, port) = &settings.bind;
        let at = net::host_port(host, *port);
        match net::bind(&at) {
            Ok(socket) => Ok(BoundListener { name, address: socket.address(), socket }),
            Err(source) => Err(BindError { name, at, source }),
        }
    }

    /// Starts listening. Fails if another process has started listening on the port since it was bound.
    pub(crate) fn open(self) -> Result<OpenListener, BindError> {
        let BoundListener { name, address, socket } = self;
        match socket.listen() {
            Ok(socket) => Ok(OpenListener { name, socket }),
            Err(source) => Err(BindError { name, at: address.to_string(), source }),
        }
    }
}

/// A listener that accepts connections.
#[derive(Debug)]
pub(crate) struct OpenListener {
    name: String,
    socket: Listener,
}

/// What the connections of one listener share.
pub(crate) struct Acceptor {
    dispatch: Arc<KafkaApis>,
    grpc: Option<mpsc::Sender<Stream>>,
    quota: ConnectionQuota,
    /// `None` on a PLAINTEXT listener.
    security: Option<ListenerSecurity>,
    /// Whether this process has ever been unfenced.
    started: watch::Receiver<bool>,
    warnings: WarningLimiter,
}

/// Accepts connections, and serves them until `stop`.
pub(crate) async fn accept_all(listener: OpenListener, acceptor: Arc<Acceptor>, stop: Shutdown) {
    let OpenListener { name, socket } = listener;
    let name: Arc<str> = name.into();
    let scheduler = &acceptor.dispatch.replicas.scheduler;
    // Dropping the set closes the connections.
    let mut connections = JoinSet::new();
    // Set while the controller orders this broker to refuse clients. That happens if an older cluster with
    // the same id claims the controller as a voter, which suggests that this cluster was created by mistake.
    let mut suspension = acceptor.dispatch.gate.suspension();

    loop {
        let (stream, address) = tokio::select! {
            accepted = socket.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            Ok(()) = suspension.changed() => {
                if suspension.borrow().is_some() {
                    connections.abort_all();
                }
                continue;
            }
            () = stop.wait() => return,
        };

        // A secured listener bounds its handshakes itself, and counts only authenticated clients.
        let permit = if acceptor.security.is_none() { acceptor.quota.try_acquire() } else { None };
        let acceptor = Arc::clone(&acceptor);
        let offload = Offload::new(Arc::clone(&acceptor.dispatch.workers));
        let client = Client::anonymous(address, Arc::clone(&name), offload.clone());
        let connection = async move { acceptor.handle(stream, client, permit).await };
        // The task is polled on the blocking pool while it does expensive work or the disk is slow.
        connections.spawn(scheduler.isolate_while(connection, move || offload.begin_poll()));
    }
}

impl Acceptor {
    /// Creates the acceptor of a listener. `grpc` receives its gRPC connections, and is set only for the
    /// inter-broker listener.
    pub(crate) fn new(
        dispatch: Arc<KafkaApis>,
        grpc: Option<mpsc::Sender<Stream>>,
        security: Option<ListenerSecurity>,
        started: watch::Receiver<bool>,
    ) -> Acceptor {
        let quota = ConnectionQuota::new(
            Arc::clone(&dispatch.settings),
            Arc::clone(&dispatch.metadata),
            Arc::clone(&dispatch.diagnostics.metrics.connections),
            grpc.is_some(),
        );
        let warnings = WarningLimiter::new(MAX_LOGGED_FAILURES, MAX_LOGGED_REPEATS);
        Acceptor { dispatch, grpc, quota, security, started, warnings }
    }

    /// Serves a Kafka client, or passes a gRPC connection on. `permit` is its slot under `max.connections`.
    async fn handle(&self, stream: TcpStream, client: Client, permit: Option<Permit>) {
        let Some(grpc) = &self.grpc else { return self.serve_kafka(stream, client, permit).await };

        // Only the first bytes show whether the peer is a broker, to which `max.connections` does not apply.
        // So even a connection above the limit stays open until it sends them, or is evicted.
        let is_above_limit = permit.is_none() && self.security.is_none();
        let transport = &self.dispatch.explainer.security.brokers;
        let is_grpc = tokio::select! {
            biased;
            is_grpc = transport.is_grpc(&stream, client.address) => is_grpc,
            () = self.quota.evicted(), if is_above_limit => return self.log_rejection(&client),
            () = sleep(self.dispatch.settings.connection_idle) => return,
        };

        match is_grpc {
            Ok(true) => {
                // Other nodes do not count towards `max.connections`.
                drop(permit);
                let Some(stream) = transport.accept(stream, client.address).await else { return };
                // The gRPC server is gone only when the broker stops.
                let _stopping = grpc.send(stream).await;
            }
            Ok(false) => self.serve_kafka(stream, client, permit).await,
            Err(error) => tracing::debug!("{client}: {error}"),
        }
    }

    /// Waits until the broker has been unfenced, serves the client, and reports how its connection ended.
    async fn serve_kafka(&self, stream: TcpStream, mut client: Client, permit: Option<Permit>) {
        let settings = &self.dispatch.settings;
        let mut started = self.started.clone();
        let unfenced = started.wait_for(|has_started| *has_started);
        if !matches!(timeout(settings.connection_idle, unfenced).await, Ok(Ok(_))) {
            return;
        }
        // While clients are refused, close the connection without a response. The client then tries its next
        // bootstrap server, whereas any response could make it stay with this broker.
        if self.dispatch.gate.is_suspended() {
            return;
        }

        let end = match &self.security {
            Some(security) => {
                Box::pin(serve_secured(security, &self.quota, stream, &mut client, &self.dispatch)).await
            }
            None => {
                let permit = if permit.is_some() { permit } else { self.wait_for_permit(&client).await };
                let Some(_permit) = permit else {
                    return self.log_rejection(&client);
                };
                let stream = IdleTimeout::new(stream, settings.connection_idle);
                serve(stream, &[], settings.request_max_bytes, &mut client, &*self.dispatch).await
            }
        };

        if let Some(kind) = refusal_kind(&end) {
            self.record_refusal(kind, &client, &end.to_string());
        }
        self.log_end(&client, &end);
    }

    /// Waits for a slot under `max.connections`. Returns `None` if the connection must close instead.
    async fn wait_for_permit(&self, client: &Client) -> Option<Permit> {
        let reason = format!("max.connections ({}) is reached, so it has to wait", self.quota.limit());
        self.record_refusal(ClientRefusal::ConnectionLimit, client, &reason);
        self.quota.acquire(client.address).await
    }

    /// Logs how a connection ended. An ordinary disconnect is not a warning. Warnings are rate-limited,
    /// because a refused client keeps reconnecting.
    fn log_end(&self, client: &Client, end: &ConnectionEnd) {
        match end {
            ConnectionEnd::Frame(FrameEnd::Io(error)) | ConnectionEnd::Write(error)
                if error.kind() == io::ErrorKind::TimedOut =>
            {
                tracing::info!("closed the connection of {client}: {error} (connections.max.idle.ms)");
            }
            ConnectionEnd::Frame(FrameEnd::Closed | FrameEnd::Io(_))
            | ConnectionEnd::Write(_)
            | ConnectionEnd::Closed(CloseReason::Injected) => {
                tracing::debug!("{client}: {end}");
            }
            ConnectionEnd::Frame(
                FrameEnd::Truncated { .. } | FrameEnd::Length { .. } | FrameEnd::UnexpectedTls,
            )
            | ConnectionEnd::Closed(_) => {
                let cause = format!("{} {end}", client.address.ip());
                self.warnings.warn(&cause, format_args!("closed the connection of {client}: {end}"));
            }
        }
    }

    /// Keeps the refusal as evidence for `explain`.
    fn record_refusal(&self, kind: ClientRefusal, client: &Client, reason: &str) {
        let refused = &self.dispatch.diagnostics.refused_clients;
        refused.record(kind, client.address.ip(), RefusedAt::Broker, reason);
    }

    /// Warns that a connection was closed because of `max.connections`.
    fn log_rejection(&self, client: &Client) {
        let address = client.address;
        let limit = self.quota.limit();
        let cause = format!("{} max.connections", address.ip());
        self.warnings.warn(&cause, format_args!("refused {address}: max.connections ({limit}) is reached"));
    }
}

/// The kind of refusal to record for `explain`, or `None` if the connection was not refused. A secured
/// listener records failed handshakes itself.
fn refusal_kind(end: &ConnectionEnd) -> Option<ClientRefusal> {
    // A controller that does not know which listener is the inter-broker one tries gRPC on each. The start of
    // its HTTP/2 preface reads as an invalid frame length, but this is not a refused client.
    const HTTP2_PREFACE: i32 = i32::from_be_bytes(*b"PRI ");
    match end {
        ConnectionEnd::Frame(FrameEnd::Length { length: HTTP2_PREFACE, .. }) => None,
        ConnectionEnd::Frame(FrameEnd::UnexpectedTls) => Some(ClientRefusal::Handshake),
        ConnectionEnd::Frame(FrameEnd::Length { .. })
        | ConnectionEnd::Closed(CloseReason::Malformed(_) | CloseReason::NotServed(_)) => {
            Some(ClientRefusal::Request)
        }
        ConnectionEnd::Closed(CloseReason::TooManyConnections(_)) => Some(ClientRefusal::ConnectionLimit),
        _ => None,
    }
}
