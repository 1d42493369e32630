//! The connections between nodes: plain TCP or mutual TLS.
//!
//! A gRPC server sees only connections that passed [`Transport::accept`], so no method needs a check of its
//! own. Clients often have certificates from the same CA as the nodes. Both ends therefore also require that
//! the peer presents this node's own certificate, or one with a subject in `minikafka.node.subjects`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use minikafka_security::rustls::server::Acceptor;
use minikafka_security::rustls::{self, CertificateError, ClientConfig, ServerConfig};
use minikafka_security::tls::{self, ClientAuth, HandshakeError, ListenerTls};
use minikafka_security::{PendingHandshakes, SetupError, Stream};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::cluster_identity::ClusterIdentity;
use crate::dialer::Dialer;
use crate::net::{Listener, host_port};
use crate::warning_limiter::WarningLimiter;

const ALPN_HTTP2: &[u8] = b"h2";
/// The start of `PRI * HTTP/2.0`. As the length of a Kafka frame it would be 1.3 GB.
const HTTP2_PREFACE: &[u8] = b"PRI ";
/// The record type of a TLS handshake, which is the first byte of a TLS connection.
pub(crate) const TLS_HANDSHAKE: u8 = 22;
/// How many bytes of a TLS connection are inspected. A longer ClientHello is not from a node.
const MAX_HELLO_BYTES: usize = 4096;
/// The longest pause between two peeks at the start of a connection. Peeking leaves the socket readable, so
/// further bytes must be polled for.
const MAX_PEEK_BACKOFF: Duration = Duration::from_millis(500);
/// How many distinct failures are logged in one period of the [`WarningLimiter`]. Each is logged once.
const MAX_LOGGED_FAILURES: usize = 64;

/// The end of the messages about an X.509 v1 certificate, whether it is this node's or a peer's.
const X509_V1_PROBLEM: &str =
    "is X.509 v1, which cannot identify a node; issue it again with a subjectAltName";

/// Secures the connections to and from one kind of listener. The default is plaintext.
#[derive(Clone, Default)]
pub struct Transport {
    mutual: Option<Arc<MutualTls>>,
    dialer: Arc<Dialer>,
    identity: Arc<ClusterIdentity>,
}

struct MutualTls {
    stores: Arc<ListenerTls>,
    /// `minikafka.node.subjects`: the certificate subjects that count as nodes.
    subjects: Vec<String>,
    pending: PendingHandshakes,
    warnings: WarningLimiter,
}

#[derive(Debug, thiserror::Error)]
enum PeerError {
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(
        "the certificate of {0:?} is not a node's; to admit it, add its subject to minikafka.node.subjects"
    )]
    NotANode(String),
    #[error("the certificate of {0:?} {X509_V1_PROBLEM}")]
    Version1(String),
    #[error(transparent)]
    Setup(#[from] SetupError),
}

/// The inner error of [`Transport::connect`] if the peer's certificate is for another host.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OtherHost(String);

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_secure() { "mutual TLS" } else { "plaintext" })
    }
}

impl Transport {
    pub(crate) fn mutual_tls(stores: ListenerTls, subjects: Vec<String>) -> Result<Self, SetupError> {
        if stores.current().certificate().is_some_and(tls::is_version_1) {
            tracing::warn!("no other node can connect: this node's certificate {X509_V1_PROBLEM}");
        }
        let mutual = MutualTls {
            stores: Arc::new(stores),
            subjects,
            pending: PendingHandshakes::default(),
            warnings: WarningLimiter::new(MAX_LOGGED_FAILURES, 1),
        };

        // Build both configurations and discard them, so that unusable stores fail now and not at the first
        // connection.
        mutual.server().and(mutual.client())?;
        Ok(Self { mutual: Some(Arc::new(mutual)), ..Self::default() })
    }

    pub(crate) fn with_identity(self, identity: &Arc<ClusterIdentity>) -> Self {
        Self { identity: Arc::clone(identity), ..self }
    }

    /// Makes this transport share what `other` knows about the cluster and its addresses.
    pub(crate) fn beside(self, other: &Transport) -> Self {
        Self { mutual: self.mutual, ..other.clone() }
    }

    /// Which cluster the peers must belong to.
    pub fn identity(&self) -> &Arc<ClusterIdentity> {
        &self.identity
    }

    /// What this transport has learned about the addresses of other nodes.
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// The key store and trust store, unless this is plaintext.
    pub fn stores(&self) -> Option<Arc<ListenerTls>> {
        self.mutual.as_ref().map(|mutual| Arc::clone(&mutual.stores))
    }

    /// Whether peers are authenticated.
    pub fn is_secure(&self) -> bool {
        self.mutual.is_some()
    }

    /// Authenticates a new connection to the node at `host`. The caller applies a timeout.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> io::Result<Stream> {
        let Some(mutual) = &self.mutual else { return Ok(Stream::Plain(socket)) };
        let host = host.trim_matches(['[', ']']);
        let port = socket.peer_addr()?.port();
        let handshake = async { mutual.require_node(tls::connect(mutual.client()?, host, socket).await?) };
        handshake.await.map_err(|error| {
            mutual.log(&format!("cannot authenticate the node at {}: {error}", host_port(host, port)));
            match error {
                PeerError::Handshake(HandshakeError::Rejected(rustls::Error::InvalidCertificate(
                    CertificateError::NotValidForNameContext { .. },
                ))) => io::Error::other(OtherHost(error.to_string())),
                _ => io::Error::other(error.to_string()),
            }
        })
    }

    /// Authenticates an incoming connection, or logs why it is refused. Each handshake has a timeout, and the
    /// number of unfinished handshakes is limited.
    pub async fn accept(&self, socket: TcpStream, peer: SocketAddr) -> Option<Stream> {
        let Some(mutual) = &self.mutual else { return Some(Stream::Plain(socket)) };
        let handshake = async {
            // A port probe closes without sending anything, which is not worth a warning.
            let has_sent_bytes = socket.peek(&mut [0]).await.is_ok_and(|length| length > 0);
            if !has_sent_bytes {
                return None;
            }
            Some(mutual.accept(socket).await)
        };

        let reason = match mutual.pending.run(peer.ip(), Box::pin(handshake)).await {
            Ok(None) => return None,
            Ok(Some(Ok(stream))) => return Some(stream),
            Ok(Some(Err(error))) => error.to_string(),
            Err(abandoned) => abandoned.to_string(),
        };
        mutual.log(&format!("refused a node connection from {}: {reason}", peer.ip()));
        None
    }

    /// Accepts connections on `listener` forever, and passes each authenticated one to `accepted`.
    pub async fn accept_all(self, listener: Listener, accepted: mpsc::Sender<Stream>) {
        loop {
            let (socket, peer) = listener.accept().await;
            let transport = self.clone();
            let accepted = accepted.clone();
            tokio::spawn(async move { accepted.send(transport.accept(socket, peer).await?).await.ok() });
        }
    }

    /// Distinguishes gRPC from the Kafka protocol on a listener that serves both. It consumes no bytes.
    pub async fn is_grpc(&self, socket: &TcpStream, peer: SocketAddr) -> io::Result<bool> {
        let Some(mutual) = &self.mutual else { return peek_protocol(socket, false).await };
        let detected = mutual.pending.run(peer.ip(), peek_protocol(socket, true)).await;
        detected.map_err(|abandoned| io::Error::other(abandoned.to_string()))?
    }
}

impl MutualTls {
    fn server(&self) -> Result<Arc<ServerConfig>, SetupError> {
        let mut config = self.stores.current().server_config(ClientAuth::Required)?;
        config.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
        Ok(Arc::new(config))
    }

    fn client(&self) -> Result<Arc<ClientConfig>, SetupError> {
        let mut config = self.stores.current().client_config()?;
        config.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
        Ok(Arc::new(config))
    }

    /// Performs the server's side of the handshake, and checks that the peer is a node.
    async fn accept(&self, socket: TcpStream) -> Result<Stream, PeerError> {
        let stream = tls::accept(self.server()?, socket).await?;
        self.require_node(stream)
    }

    /// Returns the stream if the peer's certificate is this node's own or has a listed subject, and is not
    /// X.509 v1.
    fn require_node(&self, stream: Stream) -> Result<Stream, PeerError> {
        let peer = stream.peer_certificate();
        let subject = peer.and_then(tls::subject);
        let is_listed = subject.as_ref().is_some_and(|subject| self.subjects.contains(subject));
        match peer.filter(|peer| is_listed || self.stores.is_own(peer)) {
            None => Err(PeerError::NotANode(subject.unwrap_or_default())),
            Some(peer) if tls::is_version_1(peer) => Err(PeerError::Version1(subject.unwrap_or_default())),
            Some(_) => Ok(stream),
        }
    }

    /// Logs a failure as a warning, unless the same text was logged recently.
    fn log(&self, failure: &str) {
        self.warnings.warn(failure, failure);
    }
}

/// Waits until the first bytes of a connection show its protocol, and returns whether that is gRPC.
async fn peek_protocol(socket: &TcpStream, with_tls: bool) -> io::Result<bool> {
    let mut start = vec![0; if with_tls { MAX_HELLO_BYTES } else { HTTP2_PREFACE.len() }];
    let mut backoff = Duration::from_millis(1);
    loop {
        let closed = socket.ready(Interest::READABLE).await?.is_read_closed();
        let length = socket.peek(&mut start).await?;
        match starts_grpc(&start[..length]) {
            Some(is_grpc) => return Ok(is_grpc),
            None if length == start.len() => return Ok(false),
            None if closed || length == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            None => tokio::time::sleep(backoff).await,
        }
        backoff = MAX_PEEK_BACKOFF.min(2 * backoff);
    }
}

/// Whether a connection that starts with these bytes is gRPC, judged by the HTTP/2 preface or by the ALPN
/// protocols of a TLS ClientHello. Returns `None` if more bytes are needed.
fn starts_grpc(mut start: &[u8]) -> Option<bool> {
    if *start.first()? != TLS_HANDSHAKE {
        return Some(start.get(..HTTP2_PREFACE.len())? == HTTP2_PREFACE);
    }

    // One call of `read_tls` may take only a part of the bytes.
    let mut acceptor = Acceptor::default();
    while let Ok(length) = acceptor.read_tls(&mut start) {
        if length == 0 {
            break;
        }
    }

    let accepted = match acceptor.accept() {
        Ok(Some(accepted)) => accepted,
        // The ClientHello is still incomplete.
        Ok(None) => return None,
        Err(_) => return Some(false),
    };

    let offers = |name: &[u8]| accepted.client_hello().alpn().is_some_and(|mut all| all.any(|it| it == name));
    // A Kafka client that shares its TLS settings with an HTTP client offers both versions.
    Some(offers(ALPN_HTTP2) && !offers(b"http/1.1"))
}
