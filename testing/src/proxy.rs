//! A proxy in front of each broker that forwards, drops, rejects or delays client requests as scripted.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_node::Shutdown;
use minikafka_node::net::Listener;
use minikafka_wire::produce::ProduceRequest;
use minikafka_wire::{ApiKey, RequestFrame};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use crate::refusal;
use crate::script::{Script, Then};

/// The maximum number of in-flight requests per connection.
const MAX_IN_FLIGHT: usize = 256;

/// The broker's current address, or `None` while it is stopped.
pub(crate) type Upstream = Arc<Mutex<Option<SocketAddr>>>;

/// A bound proxy that is not serving yet. Its address is stable across broker restarts.
#[derive(Debug)]
pub(crate) struct Proxy {
    broker: i32,
    listener: std::net::TcpListener,
    address: SocketAddr,
    upstream: Upstream,
}

/// The next response on a connection, in request order.
enum Expected {
    /// A response from the broker.
    Answer(Option<Then>),
    /// A scripted response.
    Own(Bytes),
}

impl Proxy {
    pub(crate) fn bind(broker: i32) -> io::Result<Proxy> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        Ok(Proxy { broker, listener, address, upstream: Upstream::default() })
    }

    /// Where clients connect.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the handle for updating the broker's address.
    pub(crate) fn upstream(&self) -> Upstream {
        Arc::clone(&self.upstream)
    }

    /// Accepts connections until shutdown.
    pub(crate) async fn open(self, script: Arc<Script>, stop: Shutdown) {
        let Proxy { broker, listener, upstream, .. } = self;
        let listener = match Listener::from_std(listener) {
            Ok(listener) => listener,
            Err(error) => return tracing::error!("the proxy of broker {broker} failed: {error}"),
        };
        loop {
            let (client, _) = tokio::select! {
                accepted = listener.accept() => accepted,
                () = stop.wait() => return,
            };
            // The broker is stopped, so close the connection.
            let Some(upstream) = *upstream.lock() else { continue };
            let (script, stop) = (Arc::clone(&script), stop.clone());
            tokio::spawn(async move {
                tokio::select! {
                    // Any error closes both connections, which is how the peers learn of it.
                    _ = serve(client, broker, upstream, &script) => {}
                    () = stop.wait() => {}
                }
            });
        }
    }
}

async fn serve(client: TcpStream, broker: i32, upstream: SocketAddr, script: &Script) -> io::Result<()> {
    let server = TcpStream::connect(upstream).await?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
    let (expected, queue) = mpsc::channel(MAX_IN_FLIGHT);
    tokio::try_join!(
        forward_requests(from_client, to_server, expected, broker, script),
        answer(from_server, to_client, queue)
    )?;
    Ok(())
}

/// Forwards requests to the broker.
async fn forward_requests(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    expected: mpsc::Sender<Expected>,
    broker: i32,
    script: &Script,
) -> io::Result<()> {
    let lost = || io::Error::from(io::ErrorKind::ConnectionAborted);
    loop {
        let frame = read_frame(&mut from).await?;
        // Malformed requests are left for the broker to reject.
        let request = RequestFrame::parse(frame.clone()).ok();
        let then = request.as_ref().and_then(|request| script.decide(request.key, broker));
        match (then, &request) {
            (Some(Then::LoseRequest), _) => return Err(lost()),
            (Some(Then::Refuse(error)), Some(request)) => {
                let own = refusal::refuse(request, error).map_err(io::Error::other)?.ok_or_else(lost)?;
                if expects_response(request) {
                    expected.send(Expected::Own(own.to_bytes())).await.map_err(|_| lost())?;
                }
                continue;
            }
            _ => {}
        }
        if request.as_ref().is_none_or(expects_response) {
            expected.send(Expected::Answer(then)).await.map_err(|_| lost())?;
        }
        to.write_u32(u32::try_from(frame.len()).map_err(io::Error::other)?).await?;
        to.write_all(&frame).await?;
    }
}

/// Whether a response is expected. Produce with acks=0 has none.
fn expects_response(request: &RequestFrame) -> bool {
    request.key != ApiKey::Produce || request.decode::<ProduceRequest>().is_ok_and(|write| write.acks != 0)
}

/// Forwards responses in request order.
async fn answer(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut queue: mpsc::Receiver<Expected>,
) -> io::Result<()> {
    loop {
        let mut probe = [0];
        let expected = tokio::select! {
            // A request is registered before its response can arrive.
            biased;
            expected = queue.recv() => expected,
            idle = from.peek(&mut probe) => match idle? {
                0 => return Err(io::ErrorKind::ConnectionReset.into()),
                _ => continue,
            }
        };
        let then = match expected.ok_or(io::ErrorKind::ConnectionReset)? {
            Expected::Own(frame) => {
                to.write_all(&frame).await?;
                continue;
            }
            Expected::Answer(then) => then,
        };
        let frame = read_frame(&mut from).await?;
        match then {
            Some(Then::LoseAnswer) => return Err(io::ErrorKind::ConnectionAborted.into()),
            Some(Then::AnswerLate(by)) => tokio::time::sleep(by).await,
            _ => {}
        }
        to.write_u32(u32::try_from(frame.len()).map_err(io::Error::other)?).await?;
        to.write_all(&frame).await?;
    }
}

/// Reads a length-prefixed frame. The length is trusted, because only tests connect.
async fn read_frame(from: &mut OwnedReadHalf) -> io::Result<Bytes> {
    let length = from.read_u32().await?;
    let mut frame = vec![0; length as usize];
    from.read_exact(&mut frame).await?;
    Ok(frame.into())
}
