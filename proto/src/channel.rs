//! Runs tonic's clients and servers over a [`Transport`].

use std::error::Error;
use std::future::ready;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioIo;
use minikafka_node::Transport;
use minikafka_security::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tonic::transport::server::{Connected, TcpConnectInfo};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, ServiceExt, service_fn};

/// Why there is no connection to a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// Connecting and authenticating took too long.
    #[error("no connection within {0:?}")]
    TimedOut(Duration),
    /// The message is that of the innermost error, because the outer ones only say "transport error".
    #[error("{}", root_cause(.0))]
    Failed(tonic::transport::Error),
}

fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Connects to another node. The endpoint's scheme is `http` whatever the transport.
///
/// `limit` is for the connection and its handshake, and grows after timeouts. The look-up has its own.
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
        let (transport, wrap) = (transport.clone(), wrap.clone());
        Box::pin(async move { open(uri, &transport, limit).await.map(wrap).map(TokioIo::new) })
    });
    endpoint.connect_with_connector(connector).await.map_err(ConnectError::Failed)
}

/// Connects to another node for a caller that speaks HTTP/2 itself. The error is its innermost cause.
pub async fn connect_stream(address: &str, transport: &Transport, limit: Duration) -> Result<Stream, String> {
    let uri = format!("http://{address}").parse().map_err(|error| format!("invalid address: {error}"))?;
    open(uri, transport, limit).await.map_err(|error| root_cause(&*error))
}

async fn open(uri: Uri, transport: &Transport, initial_limit: Duration) -> Result<Stream, BoxError> {
    let dialer = transport.dialer();
    let address = uri.authority().map_or("", |it| it.as_str());
    let resolved = dialer.resolve(address).await?;
    let limit = dialer.time_limit(address, initial_limit);
    let mut tcp = HttpConnector::new_with_resolver(service_fn(move |_: Name| {
        ready(io::Result::Ok(resolved.clone().into_iter()))
    }));
    tcp.set_nodelay(true);
    // The connector divides this among the addresses.
    tcp.set_connect_timeout(Some(limit));
    let started = Instant::now();
    let connecting = async {
        let socket = tcp.oneshot(uri.clone()).await?.into_inner();
        Ok::<_, BoxError>(transport.connect(uri.host().unwrap_or_default(), socket).await?)
    };
    match timeout(limit, connecting).await {
        Ok(Ok(stream)) => {
            dialer.connected(address);
            Ok(stream)
        }
        Ok(Err(error)) if started.elapsed() < limit => Err(error),
        Ok(Err(_)) | Err(_) => {
            dialer.timed_out(address, limit);
            Err(ConnectError::TimedOut(limit).into())
        }
    }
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
