//! Runs tonic's clients and servers over a [`Transport`].

use std::future::ready;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use minikafka_explain::Node;
use minikafka_model::ClusterId;
use minikafka_node::Transport;
use minikafka_security::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::transport::server::{Connected, TcpConnectInfo};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::dial::{DialError, Reached, Target, root_cause};
use crate::identity::{identify_channel, identify_http2};

/// A connection for a caller that speaks HTTP/2 itself. Dropping it closes the connection.
#[derive(Debug)]
pub struct Http2 {
    pub requests: h2::client::SendRequest<Bytes>,
    pub pings: h2::PingPong,
    /// Owns the task that drives the connection. That task ends when the connection does.
    pub tasks: JoinSet<()>,
}

impl Target {
    /// Opens a channel on a connection that has passed through `wrap`.
    ///
    /// The channel never reconnects. The peer's identity is checked only once, and a new connection to the
    /// same address might reach a different node.
    pub async fn channel<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        &self,
        configure: impl FnOnce(Endpoint) -> Endpoint,
        wrap: impl Fn(Stream) -> S,
    ) -> Result<Reached<Channel>, DialError> {
        let invalid = |error| DialError::Failed(format!("invalid address '{}': {error}", self.address));
        let endpoint =
            &configure(Endpoint::from_shared(format!("http://{}", self.address)).map_err(invalid)?);
        let handshake = |stream| {
            let mut stream = Some(TokioIo::new(wrap(stream)));
            // The connector hands out the stream once, and fails when tonic tries to reconnect.
            let once = service_fn(move |_: Uri| {
                ready(stream.take().ok_or_else(|| io::Error::other("the connection has closed")))
            });
            async move {
                let channel = endpoint.connect_with_connector(once).await?;
                Ok((channel.clone(), identify_channel(channel).await?))
            }
        };
        self.dial(handshake).await
    }

    /// Starts HTTP/2 on a connection that has passed through `wrap`.
    pub async fn http2<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
        &self,
        settings: &h2::client::Builder,
        wrap: impl Fn(Stream) -> S,
    ) -> Result<Reached<Http2>, DialError> {
        let handshake = |stream| {
            let stream = wrap(stream);
            async move {
                let (requests, mut connection) = settings.handshake(stream).await?;
                let pings = connection.ping_pong().expect("it is taken once");
                let mut tasks = JoinSet::new();
                // The result can be dropped, because each call reports the errors of its connection.
                tasks.spawn(async move { drop(connection.await) });
                let identity = identify_http2(requests.clone(), &self.address).await?;
                Ok((Http2 { requests, pings, tasks }, identity))
            }
        };
        self.dial(handshake).await
    }
}

/// Why there is no connection to a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// Connecting and authenticating took too long.
    #[error("no connection within {0:?}")]
    TimedOut(Duration),
    /// Connecting failed. The message is that of the innermost error, because the outer ones only say
    /// "transport error".
    #[error("{}", root_cause(.0))]
    Failed(tonic::transport::Error),
}

/// Connects to an endpoint without checking which node responds. The endpoint's scheme must be `http` even
/// with TLS, which `transport` adds. Nodes use [`Target`] instead, which confirms the peer.
pub async fn connect(
    endpoint: Endpoint,
    transport: &Transport,
    limit: Duration,
) -> Result<Channel, ConnectError> {
    connect_with(endpoint, transport, limit, |stream| stream).await
}

/// Like [`connect`], and passes each connection of the channel through `wrap`.
pub async fn connect_with<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    endpoint: Endpoint,
    transport: &Transport,
    limit: Duration,
    wrap: impl FnOnce(Stream) -> S + Clone + Send + 'static,
) -> Result<Channel, ConnectError> {
    let transport = transport.clone();
    let connector = service_fn(move |uri: Uri| {
        let transport = transport.clone();
        let wrap = wrap.clone();
        let address = uri.authority().map(ToString::to_string).unwrap_or_default();
        Box::pin(async move { connect_stream(&address, &transport, limit).await.map(wrap).map(TokioIo::new) })
    });
    endpoint.connect_with_connector(connector).await.map_err(ConnectError::Failed)
}

/// Like [`connect`], for a caller that speaks HTTP/2 itself. The error is the message of the innermost cause.
pub async fn connect_stream(address: &str, transport: &Transport, limit: Duration) -> Result<Stream, String> {
    // The handshake below returns no identity, so the node and the cluster id are never compared.
    let anyone = Node::Controller(address.to_owned());
    let target = Target::new(anyone, address, &ClusterId(String::new()), transport, limit);
    let reached = target.dial(|stream| async { Ok((stream, None)) }).await;
    reached.map(|it| it.connection).map_err(|error| error.to_string())
}

/// Adapts the connections that [`Transport::accept`] has authenticated to tonic's server.
pub fn incoming(mut accepted: mpsc::Receiver<Stream>) -> impl futures::Stream<Item = io::Result<Accepted>> {
    futures::stream::poll_fn(move |context| accepted.poll_recv(context).map(|it| it.map(Accepted).map(Ok)))
}

/// A connection from another node.
#[derive(Debug)]
pub struct Accepted(Stream);

impl Connected for Accepted {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.0.tcp().connect_info()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context, buffer: &mut ReadBuf) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        slices: &[io::IoSlice],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
