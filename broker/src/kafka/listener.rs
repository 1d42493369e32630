//! Accepts connections. Every listener speaks Kafka; the inter-broker one also takes gRPC, told apart by the HTTP/2 preface, and no
//! other listener ever does.
//!
//! Ports are taken at the start, but connections are refused until the metadata is there: a broker that knows no topics and no brokers
//! yet would tell its clients that there are none.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use minikafka_node::net::{self, BoundSocket, Listener};
use minikafka_node::{IdleTimeout, Shutdown};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::connection::{Client, ConnectionEnd, serve};
use super::connection_quota::{ConnectionQuota, Permit};
use super::dispatch::Dispatch;
use super::frame_reader::FrameEnd;
use super::preface::{Opening, Rewound, tell};
use crate::settings::ListenerSettings;

/// A listener that has its port and refuses connections.
#[derive(Debug)]
pub(crate) struct BoundListener {
    /// Its name.
    pub(crate) name: String,
    /// Where it listens.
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
    /// Takes the port; 0 lets the system choose.
    pub(crate) fn bind(settings: &ListenerSettings) -> Result<BoundListener, BindError> {
        let (name, at) = (settings.name.clone(), net::host_port(&settings.bind.0, settings.bind.1));
        match net::bind(&at) {
            Ok(socket) => Ok(BoundListener { name, address: socket.address(), socket }),
            Err(source) => Err(BindError { name, at, source }),
        }
    }

    /// Connections are welcome from now on.
    ///
    /// # Errors
    /// Another process has begun to listen on the same port in the meantime.
    pub(crate) fn open(self) -> Result<OpenListener, BindError> {
        let BoundListener { name, address, socket } = self;
        match socket.listen() {
            Ok(socket) => Ok(OpenListener { name, socket }),
            Err(source) => Err(BindError { name, at: address.to_string(), source }),
        }
    }
}

/// How far the listeners are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Doors {
    /// Clients and peers are refused.
    Closed,
    /// They are welcome.
    Open,
    /// They never will be.
    Failed(String),
}

/// A listener that takes connections.
#[derive(Debug)]
pub(crate) struct OpenListener {
    name: String,
    socket: Listener,
}

/// What the connections of one listener share.
pub(crate) struct Acceptor {
    dispatch: Arc<Dispatch>,
    grpc: Option<mpsc::Sender<io::Result<Rewound>>>,
    quota: ConnectionQuota,
}

/// Accepts connections until `stop`.
pub(crate) async fn accept_all(listener: OpenListener, acceptor: Arc<Acceptor>, stop: Shutdown) {
    let OpenListener { name, socket } = listener;
    let name: Arc<str> = name.into();
    loop {
        let (stream, address) = tokio::select! {
            accepted = socket.accept() => accepted,
            () = stop.wait() => return,
        };
        let permit = acceptor.quota.try_acquire();
        let (acceptor, stop) = (Arc::clone(&acceptor), stop.clone());
        let client = Client { address, listener: Arc::clone(&name), software: None };
        tokio::spawn(async move {
            tokio::select! {
                () = acceptor.handle(stream, client, permit) => {}
                () = stop.wait() => {}
            }
        });
    }
}

impl Acceptor {
    /// `grpc` receives the gRPC connections. Only the inter-broker listener has one.
    pub(crate) fn new(dispatch: Arc<Dispatch>, grpc: Option<mpsc::Sender<io::Result<Rewound>>>) -> Acceptor {
        let quota = ConnectionQuota::new(Arc::clone(&dispatch.service), grpc.is_some());
        Acceptor { dispatch, grpc, quota }
    }

    async fn handle(&self, stream: TcpStream, client: Client, permit: Option<Permit>) {
        let Some(grpc) = &self.grpc else { return self.serve_kafka(stream, &[], client, permit).await };
        let opening = tokio::select! {
            biased;
            opening = tell(stream) => opening,
            () = self.quota.grace_period(), if permit.is_none() => return self.log_rejection(&client),
            () = sleep(self.dispatch.service.settings.connection_idle) => return,
        };
        match opening {
            Ok(Opening::Http2(stream)) => {
                drop(permit);
                // The gRPC server is gone only when the broker stops.
                let _stopping = grpc.send(Ok(stream)).await;
            }
            Ok(Opening::Kafka(stream, first)) => self.serve_kafka(stream, &first, client, permit).await,
            Err(error) => tracing::debug!("{client}: {error}"),
        }
    }

    async fn serve_kafka(&self, stream: TcpStream, first: &[u8], mut client: Client, permit: Option<Permit>) {
        let Some(_permit) = permit.or_else(|| self.quota.try_acquire()) else {
            return self.log_rejection(&client);
        };
        let settings = &self.dispatch.service.settings;
        let stream = IdleTimeout::new(stream, settings.connection_idle);
        let end = serve(stream, first, settings.request_max_bytes, &mut client, &*self.dispatch).await;
        match &end {
            ConnectionEnd::Frame(FrameEnd::Io(error)) | ConnectionEnd::Write(error)
                if error.kind() == io::ErrorKind::TimedOut =>
            {
                tracing::info!("closed the connection of {client}: {error} (connections.max.idle.ms)");
            }
            ConnectionEnd::Frame(FrameEnd::Closed | FrameEnd::Io(_)) | ConnectionEnd::Write(_) => {
                tracing::debug!("{client}: {end}");
            }
            ConnectionEnd::Frame(FrameEnd::Torn { .. } | FrameEnd::Length { .. })
            | ConnectionEnd::Closed(_) => {
                tracing::warn!("closed the connection of {client}: {end}");
            }
        }
    }

    fn log_rejection(&self, client: &Client) {
        tracing::warn!("refused {}: max.connections ({}) is reached", client.address, self.quota.limit());
    }
}
