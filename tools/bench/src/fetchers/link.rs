//! A TCP proxy in front of a leader's replication listener, which adds the same delay to either system.
//!
//! The whole round-trip time is added to the follower's requests, so responses need no queue.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use minikafka_command::errln;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

const BUFFER_BYTES: usize = 256 << 10;
const QUEUED_READS: usize = 1024;

/// The round-trip time, or `None` while requests are held.
type Delay = Option<Duration>;

/// A proxy on its own thread, which ends when this value is dropped.
pub(super) struct Link {
    pub(super) port: u16,
    delay: watch::Sender<Delay>,
    disconnect: Arc<Notify>,
}

impl Link {
    /// Starts forwarding from a free loopback port to the loopback port `target`.
    pub(super) fn open(target: u16) -> io::Result<Link> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let (delay, receiver) = watch::channel(Some(Duration::ZERO));
        let disconnect = Arc::new(Notify::new());
        let closing = Arc::clone(&disconnect);
        std::thread::spawn(move || {
            if let Err(error) = runtime.block_on(accept(listener, target, receiver, closing)) {
                errln!("the proxy for port {target} failed: {error}");
            }
        });
        Ok(Link { port, delay, disconnect })
    }

    /// Holds requests until the next call to `set_rtt`.
    pub(super) fn hold(&self) {
        self.delay.send_replace(None);
    }

    /// Closes the current connections, with the requests that they hold.
    pub(super) fn disconnect(&self) {
        self.disconnect.notify_waiters();
    }

    pub(super) fn set_rtt(&self, millis: u64) {
        self.delay.send_replace(Some(Duration::from_millis(millis)));
    }
}

async fn accept(
    listener: std::net::TcpListener,
    target: u16,
    mut delay: watch::Receiver<Delay>,
    disconnect: Arc<Notify>,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let forwarding = forward(accepted?.0, target, delay.clone());
                let closed = Arc::clone(&disconnect).notified_owned();
                tokio::spawn(async move {
                    tokio::select! {
                        _ = forwarding => {}
                        () = closed => {}
                    }
                });
            }
            changed = delay.changed() => if changed.is_err() {
                return Ok(());
            },
        }
    }
}

/// Forwards one connection until either end closes it.
async fn forward(mut follower: TcpStream, target: u16, mut delay: watch::Receiver<Delay>) -> io::Result<()> {
    let mut leader = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
    follower.set_nodelay(true)?;
    leader.set_nodelay(true)?;
    let (mut from_follower, mut to_follower) = follower.split();
    let (from_leader, mut to_leader) = leader.split();
    let (queue, mut queued) = mpsc::channel(QUEUED_READS);
    let receive = async {
        loop {
            let mut bytes = Vec::with_capacity(8192);
            if from_follower.read_buf(&mut bytes).await? == 0
                || queue.send((Instant::now(), bytes)).await.is_err()
            {
                return Ok(());
            }
        }
    };
    let deliver = async {
        while let Some((received, bytes)) = queued.recv().await {
            let rtt = delay.wait_for(Option::is_some).await.map_err(io::Error::other)?.unwrap_or_default();
            if !rtt.is_zero() {
                tokio::time::sleep_until(received + rtt).await;
            }
            to_leader.write_all(&bytes).await?;
        }
        Ok(())
    };
    let mut from_leader = BufReader::with_capacity(BUFFER_BYTES, from_leader);
    tokio::select! {
        result = receive => result,
        result = deliver => result,
        result = tokio::io::copy_buf(&mut from_leader, &mut to_follower) => result.map(drop),
    }
}
