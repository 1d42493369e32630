//! Opens a TCP connection to a name or address: every address of a name is tried, in the resolver's order.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use minikafka_security::{LookupBudget, ResolveError, Resolver, is_tls_record};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

use crate::config::Address;
use crate::error::{ConnectFailure, Error};

/// TCP keepalive time, which lets the kernel detect an unreachable peer on an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// How long one address is tried alone before the next is tried in parallel (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// How long to wait for DNS before falling back to the addresses from the name's previous look-up.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);

/// Looks up all host names concurrently. Returns when one has resolved, all have failed, or `limit` is over.
pub(super) async fn resolve_any(addresses: &[Address], limit: Duration) {
    let resolver = Resolver::system();
    let budget = LookupBudget { first: limit, refresh: Duration::ZERO };
    let mut lookups = FuturesUnordered::new();
    for address in addresses {
        resolver.prefetch(&address.host);
        lookups.push(resolver.resolve(&address.host, address.port, budget));
    }
    while let Some(Err(_)) = lookups.next().await {}
}

/// Resolves the host and connects to it. `limit` applies to the look-up, and again to connecting. The error
/// lists the failure for each address.
pub(super) async fn open(address: &Address, limit: Duration) -> Result<TcpStream, Error> {
    let connected = resolve_and_connect(address, limit).await;
    connected.map_err(|reason| Error::unreachable(address, ConnectFailure::Network, reason))
}

async fn resolve_and_connect(address: &Address, limit: Duration) -> Result<TcpStream, String> {
    let budget = LookupBudget { first: limit, refresh: REFRESH_TIMEOUT };
    let resolved = Resolver::system().resolve(&address.host, address.port, budget).await;
    let ips = resolved.map_err(|error| match error {
        ResolveError::Failed(_, reason) => format!("cannot resolve the host name: {reason}"),
        pending => pending.to_string(),
    })?;
    match tokio::time::timeout(limit, connect_to_any(&address.host, ips.into_iter())).await {
        Ok(Ok(stream)) => prepare(&stream).map(|()| stream).map_err(|error| error.to_string()),
        Ok(Err(reason)) => Err(reason),
        Err(_) => Err(format!("no connection within {} ms", limit.as_millis())),
    }
}

/// Returns the first connection that succeeds. The next address is tried as soon as an attempt fails, or
/// after [`ATTEMPT_DELAY`] without a result.
async fn connect_to_any(host: &str, mut ips: impl Iterator<Item = SocketAddr>) -> Result<TcpStream, String> {
    let mut reasons: Vec<String> = Vec::new();
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.extend(ips.next().map(|ip| async move { (ip, TcpStream::connect(ip).await) }));
        let Ok(finished) = tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await else { continue };
        match finished {
            Some((_, Ok(stream))) => return Ok(stream),
            Some((ip, Err(error))) if ip.ip().to_string() == host => reasons.push(error_text(&error)),
            Some((ip, Err(error))) => reasons.push(format!("{ip}: {}", error_text(&error))),
            None => break,
        }
    }
    Err(if reasons.is_empty() { "the name has no address".to_owned() } else { reasons.join(", ") })
}

fn error_text(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        _ => error.to_string(),
    }
}

/// Disables Nagle's algorithm and enables TCP keepalive.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

#[derive(Debug, thiserror::Error)]
#[error("protocol mismatch: the listener uses TLS; set security.protocol to SSL or SASL_SSL")]
struct UnexpectedTls;

/// Reads the first two bytes of a response, and fails if they start a TLS alert instead.
pub(super) async fn read_start(from: &mut (impl AsyncRead + Unpin)) -> io::Result<[u8; 2]> {
    let start = from.read_u16().await?.to_be_bytes();
    if is_tls_record(&start) { Err(io::Error::other(UnexpectedTls)) } else { Ok(start) }
}

/// Returns the reason if an error of [`read_start`] means that the listener uses TLS and this client does not.
pub(super) fn tls_mismatch(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(UnexpectedTls::to_string)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_silent_address_does_not_block_the_next() -> io::Result<()> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let (silent, good) = (socket.listen(1)?, TcpListener::bind("127.0.0.1:0").await?);
        let ips = [silent.local_addr()?, good.local_addr()?];
        // The kernel ignores connection attempts once the backlog is full.
        let mut backlog = Vec::new();
        while let Ok(Ok(stream)) = timeout(ATTEMPT_DELAY, TcpStream::connect(ips[0])).await {
            backlog.push(stream);
        }
        let stream = timeout(Duration::from_secs(10), connect_to_any("host", ips.into_iter())).await?;
        assert_eq!(stream.expect("connected").peer_addr()?, ips[1]);
        Ok(())
    }
}
