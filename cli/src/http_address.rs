//! Finds the address and the token with which commands reach the HTTP server of a node or of the web UI.

use std::net::{SocketAddr, ToSocketAddrs};

use minikafka_command::{Failure, Outcome};

/// Resolves `host:port`, preferring IPv4.
pub(crate) fn resolve(address: &str) -> Outcome<SocketAddr> {
    let resolved = address.to_socket_addrs().ok().and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
    resolved.ok_or_else(|| Failure::usage(format!("cannot resolve {address:?}; expected HOST:PORT")))
}

/// Reads the nodes' `minikafka.http.token` from the environment. There is no flag for it, because other users
/// can see a command line.
pub(crate) fn http_token() -> Option<String> {
    let variables = ["MINIKAFKA_HTTP_TOKEN", "KAFKA_MINIKAFKA_HTTP_TOKEN"];
    // The token is trimmed, as nodes do, because one that comes from a file often ends in a newline.
    let values = variables.into_iter().filter_map(|name| std::env::var(name).ok());
    values.map(|token| token.trim().to_owned()).find(|token| !token.is_empty())
}
