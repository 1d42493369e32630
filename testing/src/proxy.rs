//! A TCP proxy in front of each broker, which keeps the broker's address the same across restarts.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use minikafka_node::Shutdown;
use minikafka_node::net::Listener;
use parking_lot::Mutex;
use tokio::net::TcpStream;

/// The broker's current address, or `None` while it is stopped.
pub(crate) type Upstream = Arc<Mutex<Option<SocketAddr>>>;

/// A bound proxy that is not serving yet.
#[derive(Debug)]
pub(crate) struct Proxy {
    broker: i32,
    listener: std::net::TcpListener,
    address: SocketAddr,
    upstream: Upstream,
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
    pub(crate) async fn open(self, stop: Shutdown) {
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
            let stop = stop.clone();
            tokio::spawn(async move {
                tokio::select! {
                    // Any error closes both connections, which is how the peers learn of it.
                    _ = forward(client, upstream) => {}
                    () = stop.wait() => {}
                }
            });
        }
    }
}

async fn forward(mut client: TcpStream, upstream: SocketAddr) -> io::Result<(u64, u64)> {
    let mut server = TcpStream::connect(upstream).await?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await
}
