//! Detects brokers whose process has exited (`minikafka.fast.failover.enable`).
//!
//! The controller keeps an idle HTTP/2 connection to each unfenced broker. When a process exits, its kernel
//! closes that connection and refuses the next. A pause or packet loss causes only silence, which is left to
//! the session timeout. Standby controllers watch too, so that a broker which dies together with the active
//! controller is fenced right after the election.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::BrokerRegistration;
use minikafka_node::Transport;
use minikafka_security::Stream;
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::shared::{Shared, Work, WorkQueue};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between attempts to reach a broker for the first time.
const REACH_BACKOFF: Duration = Duration::from_secs(1);
/// The pause between probes after a connection has closed.
const PROBE_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) struct CrashDetector {
    pub(crate) shared: Arc<Shared>,
    pub(crate) queue: WorkQueue,
    /// `inter.broker.listener.name`.
    pub(crate) listener: String,
    pub(crate) transport: Transport,
}

impl CrashDetector {
    /// Keeps one task running for each unfenced broker epoch.
    pub(crate) async fn run(self) {
        let mut metadata = self.shared.feed_end.subscribe();
        let mut tasks = BTreeMap::new();
        loop {
            let mut previous = std::mem::take(&mut tasks);
            for broker in self.shared.picture.load().image.brokers().values().filter(|it| !it.fenced) {
                let key = (broker.id, broker.epoch);
                let start = || AbortOnDropHandle::new(tokio::spawn(self.clone().watch(Arc::clone(broker))));
                tasks.insert(key, previous.remove(&key).unwrap_or_else(start));
            }
            drop(previous);
            if metadata.changed().await.is_err() {
                return;
            }
        }
    }

    /// Each report needs a new successful connection. An address that only this controller cannot reach
    /// therefore never fences a live broker repeatedly.
    async fn watch(self, broker: Arc<BrokerRegistration>) {
        let id = broker.id;
        let Some(listener) = broker.listener(&self.listener) else {
            return tracing::warn!(
                "no fast failover for broker {id}, which has no listener {}; set \
                 inter.broker.listener.name on the controllers",
                self.listener
            );
        };
        let (host, port) = (listener.host.as_str(), listener.port);
        let mut warned = false;
        loop {
            match connect(&self.transport, host, (host, port)).await {
                Ok(connection) => {
                    let address = connection.address;
                    tracing::info!("Watching broker {id} with broker epoch {} at {address}", broker.epoch);
                    self.wait_for_crash(host, connection).await;
                    // If the queue is full, the session timeout applies.
                    self.queue.put(Work::BrokerCrashed(id, broker.epoch));
                }
                Err(error) if !std::mem::replace(&mut warned, true) => {
                    tracing::warn!("no fast failover for broker {id} until {host}:{port} responds: {error}");
                }
                Err(_) => {}
            }
            sleep(REACH_BACKOFF).await;
        }
    }

    /// Returns once the connection's address refuses a new one while this controller is active.
    async fn wait_for_crash(&self, host: &str, connection: Connection) {
        let address = connection.address;
        connection.closed().await;
        loop {
            match connect(&self.transport, host, address).await {
                Ok(connection) => connection.closed().await,
                Err(error) => {
                    if error.kind() == io::ErrorKind::ConnectionRefused && self.shared.picture.load().active {
                        return;
                    }
                }
            }
            sleep(PROBE_BACKOFF).await;
        }
    }
}

struct Connection {
    /// The resolved address. The host name may point elsewhere later.
    address: SocketAddr,
    http2: h2::client::Connection<Stream>,
    /// Dropping this would close the connection.
    _requests: h2::client::SendRequest<bytes::Bytes>,
}

impl Connection {
    /// Responds to the broker's pings until the connection ends, with or without an error.
    async fn closed(mut self) {
        let _ = (&mut self.http2).await;
    }
}

/// Connects and exchanges a ping, because a proxy accepts connections even if it cannot reach the broker.
async fn connect(transport: &Transport, host: &str, address: impl ToSocketAddrs) -> io::Result<Connection> {
    let attempt = async {
        let stream = TcpStream::connect(address).await?;
        let address = stream.peer_addr()?;
        let stream = transport.connect(host, stream).await?;
        let (requests, mut http2) = h2::client::handshake(stream).await.map_err(io::Error::other)?;
        let mut pings = http2.ping_pong().expect("the connection is new");
        tokio::select! {
            pong = pings.ping(h2::Ping::opaque()) => pong.map_err(io::Error::other)?,
            _ = &mut http2 => return Err(io::ErrorKind::ConnectionAborted.into()),
        };
        Ok(Connection { address, http2, _requests: requests })
    };
    timeout(CONNECT_TIMEOUT, attempt).await?
}
