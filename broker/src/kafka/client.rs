//! The client at the other end of a connection.

use std::net::SocketAddr;
use std::sync::Arc;

use minikafka_report::ClientIdentity;
use minikafka_wire::{ApiKey, RequestFrame};

use super::fetch_size::LibrdkafkaLink;
use super::offload::Offload;
use super::pipeline::Turn;
use super::quota::Throttler;
use super::read_order::ReadOrderOfConnection;
use super::watched_partitions::WatchedByConnection;
use crate::coordinator::ShareConnection;
use crate::diagnostics::{Activity, Clients};

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Who the client is, and what its connection keeps from one request to the next. Handlers receive it, and it
/// names the client in log lines and events.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    /// The listener that the client connected to.
    pub(crate) listener: Arc<str>,
    /// The software name and version from ApiVersions v3 or later.
    pub(crate) software: Option<(String, String)>,
    /// Whether the client is a librdkafka with a short round trip, which gets smaller Fetch responses.
    pub(crate) link: LibrdkafkaLink,
    /// The authenticated identity, such as `User:alice`.
    pub(crate) principal: Arc<str>,
    /// Moves the connection off its network thread for expensive work.
    pub(crate) offload: Offload,
    /// Whether the connection has responded to all earlier requests.
    pub(crate) turn: Turn,
    /// What the diagnostics record about this client.
    pub(crate) activity: Activity,
    /// Whether the TLS and SASL handshakes are over, so that the principal is final.
    pub(crate) handshakes_done: bool,
    /// The quotas of the current request. `None` while the cluster has none.
    pub(crate) throttler: Option<Arc<Throttler>>,
    /// The connection's identity for share sessions. The first request of a share session sets it.
    pub(crate) share_connection: Option<Arc<ShareConnection>>,
    /// The partitions of recent fetches, so that the next fetch can skip those that have not changed.
    pub(crate) watched: WatchedByConnection,
    /// Which partitions to read first when the response budget has no space for all that a fetch requests.
    pub(crate) read_order: ReadOrderOfConnection,
}

impl Client {
    /// The client of a new connection, before any handshake.
    pub(crate) fn anonymous(address: SocketAddr, listener: Arc<str>, offload: Offload) -> Client {
        Client {
            address,
            listener,
            software: None,
            link: LibrdkafkaLink::default(),
            principal: ANONYMOUS.into(),
            offload,
            turn: Turn::default(),
            activity: Activity::default(),
            handshakes_done: false,
            throttler: None,
            share_connection: None,
            watched: Arc::default(),
            read_order: Arc::default(),
        }
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        &*self.principal == ANONYMOUS
    }

    /// The name of the principal, without its type.
    pub(crate) fn user(&self) -> &str {
        self.principal.strip_prefix("User:").unwrap_or(&self.principal)
    }

    /// Counts a request. The first request after the handshakes also adds the client's identity to `clients`.
    pub(crate) fn count_request(&self, clients: &Clients, request: &RequestFrame, size: usize) {
        if !matches!(request.key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            self.activity.identify(clients, || ClientIdentity {
                client_id: request.client_id.clone().unwrap_or_default(),
                host: self.address.ip().to_canonical().to_string(),
                principal: self.principal.to_string(),
                library: self.software.as_ref().map(|(name, _)| name.clone()),
                version: self.software.as_ref().map(|(_, version)| version.clone()),
            });
        }
        self.activity.requested(request.key, size);
    }
}

impl std::fmt::Display for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.software {
            Some((name, version)) => write!(f, "{name} {version} at {}", self.address),
            None => write!(f, "client at {}", self.address),
        }
    }
}
