//! A loopback TCP proxy that can be redirected, cut or slowed down, for test clusters and benchmarks.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::net::Listener;
use crate::threads::block_on_thread;

const REQUEST_BUFFER_BYTES: usize = 8 << 10;
const RESPONSE_BUFFER_BYTES: usize = 256 << 10;
const MAX_DELAYED_READS: usize = 1024;

/// The settings that the [`Proxy`] handle publishes to its thread.
#[derive(Debug, Clone, Copy, Default)]
struct Route {
    target: Option<SocketAddr>,
    /// The round-trip time, or `None` while requests are held.
    rtt: Option<Duration>,
    /// The number of [`Proxy::cut_until`] calls in progress.
    active_cuts: u32,
    /// `Proxy::disconnect` increments this, which closes all current connections.
    generation: u64,
    stopped: bool,
}

/// The sum and the number of the delays that requests have had.
#[derive(Debug, Clone, Default)]
struct Delays(Arc<Mutex<(Duration, u32)>>);

impl Delays {
    fn record(&self, delay: Duration) {
        let (sum, count) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(next) = count.checked_add(1) {
            *sum += delay;
            *count = next;
        }
    }

    fn take_mean(&self) -> Option<Duration> {
        let (sum, count) = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        sum.checked_div(count)
    }
}

/// Forwards connections from a free loopback port until it is stopped or dropped.
///
/// It has its own thread. On a busy machine, Raft messages that queued behind the caller's tasks would wait
/// long enough to cause elections.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    route: watch::Sender<Route>,
    delays: Delays,
    thread: Option<JoinHandle<()>>,
}

impl Proxy {
    /// Starts a proxy that has no target yet.
    ///
    /// # Errors
    /// Ports, threads or file descriptors are exhausted.
    pub fn start() -> io::Result<Proxy> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let (route, routes) = watch::channel(Route { rtt: Some(Duration::ZERO), ..Route::default() });
        let delays = Delays::default();
        let recorded = delays.clone();
        let thread = block_on_thread("proxy", move || async move {
            match Listener::from_std(listener) {
                Ok(listener) => serve(listener, routes, recorded).await,
                Err(error) => tracing::error!("the proxy at {address} failed: {error}"),
            }
        })?;
        Ok(Proxy { address, route, delays, thread: Some(thread) })
    }

    /// Starts a proxy for a loopback port.
    ///
    /// # Errors
    /// As [`Proxy::start`].
    pub fn to_port(port: u16) -> io::Result<Proxy> {
        let proxy = Proxy::start()?;
        proxy.set_target(Some((Ipv4Addr::LOCALHOST, port).into()));
        Ok(proxy)
    }

    /// The address to which clients connect.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the address to which new connections are forwarded. Without a target they are closed at once.
    pub fn set_target(&self, target: Option<SocketAddr>) {
        self.route.send_modify(|route| route.target = target);
    }

    /// Adds a round-trip time. All of it is added to the requests, so responses need no queue.
    pub fn set_rtt(&self, rtt: Duration) {
        self.route.send_modify(|route| route.rtt = Some(rtt));
    }

    /// Returns the mean delay that was really added since the last call, or `None` if no request was delayed.
    /// Timers round up, so the result is about a millisecond more than the configured round-trip time.
    pub fn take_measured_rtt(&self) -> Option<Duration> {
        self.delays.take_mean()
    }

    /// Holds requests until the next call to [`Proxy::set_rtt`].
    pub fn hold(&self) {
        self.route.send_modify(|route| route.rtt = None);
    }

    /// Closes the current connections, with the requests that they hold.
    pub fn disconnect(&self) {
        self.route.send_modify(|route| route.generation += 1);
    }

    /// Closes all connections, old and new, until `end` completes. Cuts may overlap.
    pub async fn cut_until(&self, end: impl Future<Output = ()>) {
        self.route.send_modify(|route| route.active_cuts += 1);
        end.await;
        self.route.send_modify(|route| route.active_cuts -= 1);
    }

    /// Stops the proxy, and blocks until its port and all connections are closed.
    pub fn stop(&mut self) {
        self.route.send_modify(|route| route.stopped = true);
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread of the proxy at {} panicked", self.address);
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn serve(listener: Listener, mut routes: watch::Receiver<Route>, delays: Delays) {
    loop {
        let (client, _) = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = routes.wait_for(|route| route.stopped) => return,
        };
        let Route { target: Some(target), generation, .. } = *routes.borrow() else { continue };
        let forwarding = forward(client, target, routes.clone(), delays.clone());
        let mut routes = routes.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = routes.wait_for(|route| route.active_cuts > 0 || route.generation != generation) => {}
                // Any error closes both connections, which is how the peers learn of it.
                _ = forwarding => {}
            }
        });
    }
}

async fn forward(
    mut client: TcpStream,
    target: SocketAddr,
    routes: watch::Receiver<Route>,
    delays: Delays,
) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, mut to_client) = client.split();
    let (from_server, to_server) = server.split();
    let responses = async {
        let mut from_server = BufReader::with_capacity(RESPONSE_BUFFER_BYTES, from_server);
        tokio::io::copy_buf(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await
    };
    tokio::try_join!(forward_requests(from_client, to_server, routes, delays), responses).map(drop)
}

/// Copies the client's bytes to the server, each after the round-trip time.
///
/// It reads ahead while nothing is due, so that the delays overlap. It does not read during a write, so that
/// a slow server still holds up its client.
async fn forward_requests(
    mut client: ReadHalf<'_>,
    mut server: WriteHalf<'_>,
    mut routes: watch::Receiver<Route>,
    delays: Delays,
) -> io::Result<()> {
    let mut queue = VecDeque::<(Instant, Vec<u8>)>::new();
    let mut buffer = vec![0; REQUEST_BUFFER_BYTES];
    let mut is_open = true;
    while is_open || !queue.is_empty() {
        tokio::select! {
            biased;
            Some(bytes) = pop_when_due(&mut queue, &mut routes, &delays) => server.write_all(&bytes).await?,
            read = client.read(&mut buffer), if is_open && queue.len() < MAX_DELAYED_READS => match read? {
                0 => is_open = false,
                count => queue.push_back((Instant::now(), buffer[..count].to_vec())),
            },
            else => break,
        }
    }
    server.shutdown().await
}

/// Waits until the oldest bytes in the queue are due, and takes them. Returns `None` if the queue is empty.
async fn pop_when_due(
    queue: &mut VecDeque<(Instant, Vec<u8>)>,
    routes: &mut watch::Receiver<Route>,
    delays: &Delays,
) -> Option<Vec<u8>> {
    let received = queue.front()?.0;
    let rtt = routes.wait_for(|route| route.rtt.is_some()).await.ok()?.rtt?;
    // Skip the timer if the bytes are already due, because it rounds up to the next millisecond.
    if received.elapsed() < rtt {
        tokio::time::sleep_until(received + rtt).await;
        delays.record(received.elapsed());
    }
    queue.pop_front().map(|(_, bytes)| bytes)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    async fn start() -> (Proxy, TcpListener) {
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        (Proxy::to_port(server.local_addr().unwrap().port()).unwrap(), server)
    }

    async fn connect(proxy: &Proxy) -> TcpStream {
        TcpStream::connect(proxy.address()).await.unwrap()
    }

    #[tokio::test]
    async fn a_cut_closes_connections_until_it_ends() {
        let (proxy, server) = start().await;
        for byte in [1, 2] {
            let mut client = connect(&proxy).await;
            let (mut accepted, _) = server.accept().await.unwrap();
            accepted.write_u8(byte).await.unwrap();
            assert_eq!(client.read_u8().await.unwrap(), byte);
            let both_fail = async {
                assert!(client.read_u8().await.is_err());
                assert!(connect(&proxy).await.read_u8().await.is_err());
            };
            proxy.cut_until(both_fail).await;
        }
    }

    #[tokio::test]
    async fn a_delayed_request_is_answered_after_a_half_close() {
        let (proxy, server) = start().await;
        let rtt = Duration::from_millis(20);
        proxy.set_rtt(rtt);
        let mut client = connect(&proxy).await;
        let sent = Instant::now();
        client.write_u8(1).await.unwrap();
        client.shutdown().await.unwrap();
        let (mut accepted, _) = server.accept().await.unwrap();
        assert_eq!(accepted.read_to_end(&mut Vec::new()).await.unwrap(), 1);
        assert!(sent.elapsed() >= rtt);
        accepted.write_u8(2).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 2);
    }

    #[tokio::test]
    async fn the_added_round_trip_is_measured() {
        let (proxy, server) = start().await;
        proxy.set_rtt(Duration::from_millis(200));
        let mut client = connect(&proxy).await;
        client.write_u8(1).await.unwrap();
        server.accept().await.unwrap().0.read_u8().await.unwrap();

        assert!(proxy.take_measured_rtt() >= Some(Duration::from_millis(200)));
        assert_eq!(proxy.take_measured_rtt(), None);
    }

    #[tokio::test]
    async fn a_disconnect_discards_held_requests() {
        let (proxy, server) = start().await;
        proxy.hold();
        let mut client = connect(&proxy).await;
        client.write_u8(1).await.unwrap();
        let (mut accepted, _) = server.accept().await.unwrap();
        proxy.disconnect();
        assert!(accepted.read_u8().await.is_err());
    }

    #[tokio::test]
    async fn without_a_target_connections_are_closed() {
        let proxy = Proxy::start().unwrap();
        assert!(connect(&proxy).await.read_u8().await.is_err());
    }
}
