//! Binding and accepting for every listener of a node: Kafka, gRPC and HTTP.

use std::fmt::Display;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// Connections that the kernel queues until they are accepted.
const BACKLOG: u32 = 1024;
/// Pause after a failed `accept`, which usually means that file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Formats `host:port`, with brackets around an IPv6 literal.
pub fn host_port(host: &str, port: impl Display) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// The inverse of [`host_port`].
pub fn split_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

/// A socket that has its port but refuses connections until [`BoundSocket::listen`].
#[derive(Debug)]
pub struct BoundSocket {
    socket: TcpSocket,
    address: SocketAddr,
}

/// Binds `host:port`, `[ipv6]:port` or `:port`. Port 0 picks a free port.
///
/// Without a host the socket accepts IPv4 and IPv6 on all interfaces, or IPv4 alone on a machine that has no
/// IPv6. A host name is bound at the first of its addresses that this machine has.
///
/// # Errors
/// The address is malformed, does not resolve, is in use or belongs to another machine.
pub fn bind(address: &str) -> io::Result<BoundSocket> {
    match address.strip_prefix(':').and_then(|port| port.parse::<u16>().ok()) {
        Some(port) => {
            bind_first([(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()])
        }
        None => bind_first(address.to_socket_addrs()?),
    }
}

/// Binds the first of `candidates` that this machine has.
fn bind_first(candidates: impl IntoIterator<Item = SocketAddr>) -> io::Result<BoundSocket> {
    let mut last_error = io::Error::new(io::ErrorKind::AddrNotAvailable, "the host name has no address");
    for address in candidates {
        match bind_one(address) {
            // Stop at a port in use. Binding another address would send some clients to the other process.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => last_error = error,
            result => return result,
        }
    }
    Err(last_error)
}

/// Fails if a bind would succeed although another process serves the address. On macOS such a bind would
/// silently take over the new connections of a Kafka that listens on all interfaces.
///
/// # Errors
/// The address is in use.
pub fn check_not_served(address: SocketAddr) -> io::Result<()> {
    const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

    let may_take_over = crate::platform::BINDS_BESIDE_WILDCARD && address.port() != 0;
    if may_take_over && std::net::TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}

fn bind_one(address: SocketAddr) -> io::Result<BoundSocket> {
    check_not_served(address)?;
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        SockRef::from(&socket).set_only_v6(false)?;
    }
    // Connections of the previous process may still be in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(BoundSocket { address: socket.local_addr()?, socket })
}

impl BoundSocket {
    /// The bound address, with the port that was picked.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts listening. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Another process started to listen on the port in the meantime.
    pub fn listen(self) -> io::Result<Listener> {
        Ok(Listener { socket: self.socket.listen(BACKLOG)?, address: self.address })
    }
}

/// A listening socket that outlasts failures of `accept`.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
}

impl Listener {
    /// Takes over a socket that already listens. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The runtime cannot register the socket.
    pub fn from_std(socket: std::net::TcpListener) -> io::Result<Listener> {
        socket.set_nonblocking(true)?;
        Ok(Listener { address: socket.local_addr()?, socket: TcpListener::from_std(socket)? })
    }

    /// The address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next connection and sets `TCP_NODELAY` on it. Cancel safe.
    pub async fn accept(&self) -> (TcpStream, SocketAddr) {
        let mut logged = false;
        loop {
            match self.socket.accept().await {
                Ok((stream, peer)) => {
                    // This fails only on a broken connection, which the first read reports.
                    let _ = stream.set_nodelay(true);
                    return (stream, SocketAddr::new(peer.ip().to_canonical(), peer.port()));
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !std::mem::replace(&mut logged, true) {
                        tracing::warn!("cannot accept connections on {}, retrying: {error}", self.address);
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

/// A loopback port for a node whose address must be known before it starts.
///
/// On Linux the kernel assigns the port to no other socket while this value lives, and [`bind`] can still
/// take it. Other systems do not allow that, so there the port was merely free at creation.
#[derive(Debug)]
pub struct ReservedPort {
    port: u16,
    _socket: Option<BoundSocket>,
}

impl ReservedPort {
    /// Picks a free port on 127.0.0.1.
    ///
    /// # Errors
    /// No port or file descriptor is available.
    pub fn new() -> io::Result<ReservedPort> {
        let socket = bind("127.0.0.1:0")?;
        let port = socket.address.port();
        Ok(ReservedPort { port, _socket: crate::platform::SHARES_BOUND_PORTS.then_some(socket) })
    }

    /// The port number.
    pub fn port(&self) -> u16 {
        self.port
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_empty_host_accepts_every_family_of_the_machine() {
        let listener = bind(":0").and_then(BoundSocket::listen).expect("listens");
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for host in std::iter::once("127.0.0.1").chain(has_ipv6.then_some("::1")) {
            let _client = TcpStream::connect(host_port(host, listener.address().port())).await.expect(host);
            assert_eq!(listener.accept().await.1.ip().to_string(), host);
        }
    }

    #[test]
    fn falls_back_from_an_unavailable_address_but_not_from_a_port_in_use() {
        let ipv4 = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let unavailable = "[2001:db8::1]:0".parse().expect("an address");
        assert!(bind_first([unavailable, ipv4]).expect("bound").address().is_ipv4());
        let taken = std::net::TcpListener::bind(ipv4).expect("bound");
        let error = bind_first([taken.local_addr().expect("an address"), ipv4]).expect_err("in use");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
