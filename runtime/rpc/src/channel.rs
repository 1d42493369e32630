//! Runs tonic's clients and servers over a [`Transport`](minikafka_node::Transport).

use std::future::ready;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use minikafka_security::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::transport::server::{Connected, TcpConnectInfo};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

use crate::dial::{DialError, Reached, Target};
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
                Ok((channel.clone(), Box::pin(identify_channel(channel)).await?))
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
                let identity = Box::pin(identify_http2(&requests, &self.address)).await?;
                Ok((Http2 { requests, pings, tasks }, identity))
            }
        };
        self.dial(handshake).await
    }
}

/// Adapts the connections that `Transport::accept` has authenticated to tonic's server.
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
