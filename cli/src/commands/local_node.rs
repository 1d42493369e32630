//! Finds a node on this machine and queries it over HTTP on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use minikafka_cluster::{Http, HttpError};
use minikafka_command::{Failure, Kind, Outcome, bare_address};
use serde_json::Value;

use crate::args::{CONTAINER_HTTP, LocalNode};

/// The offset from the first broker's Kafka port to its HTTP port under `minikafka up`.
const HTTP_PORT_OFFSET: u16 = 200;

/// Fetches `path` from the node given by `--at`, or else from the first default port that responds.
pub(crate) fn get(node: &LocalNode, path: &str) -> Outcome<Value> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let ports = ports(node)?;
    for port in &ports {
        match runtime.block_on(Http::new(*port).get(path)) {
            Err(HttpError::NoResponse { .. }) => {}
            response => return response.map_err(|error| failure(&error)),
        }
    }
    let ports: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    Err(Failure::of(Kind::CannotConnect, format!("no node responded over HTTP on {}", ports.join(", ")))
        .hint(
            "pass the minikafka.http.listen address of a running node with --at; `up` prints these addresses",
        ))
}

/// Parses `--at`. Any host that is not a loopback address is replaced by 127.0.0.1.
pub(super) fn address(at: &str) -> Outcome<SocketAddr> {
    let port = port(at).ok_or_else(|| Failure::usage(format!("--at {at}: expected HOST:PORT or a port")))?;
    let loopback = bare_address(at).parse::<SocketAddr>().ok().filter(|address| address.ip().is_loopback());
    Ok(loopback.unwrap_or((Ipv4Addr::LOCALHOST, port).into()))
}

fn port(address: &str) -> Option<u16> {
    bare_address(address).rsplit(':').next()?.parse().ok()
}

fn ports(node: &LocalNode) -> Outcome<Vec<u16>> {
    if let Some(at) = &node.at {
        return Ok(vec![address(at)?.port()]);
    }
    // Any broker in the bootstrap list may be down, so all are candidates.
    let kafka = node.bootstrap.split(',').filter_map(port);
    let mut ports: Vec<u16> = kafka.filter_map(|port| port.checked_add(HTTP_PORT_OFFSET)).collect();
    // Under `up`, broker i serves Kafka on P+2i and HTTP on P+200+i.
    if let [first] = ports[..] {
        ports.extend([first + 1, first + 2]);
    }
    ports.extend(port(CONTAINER_HTTP));
    Ok(ports)
}

fn failure(error: &HttpError) -> Failure {
    let HttpError::Status { status: 400, body, .. } = error else { return Failure::error(error) };
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    Failure::usage(body["error"].as_str().unwrap_or("the node rejected the request"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidate_ports_follow_the_flags() {
        let at = |at: Option<&str>, bootstrap: &str| {
            ports(&LocalNode { at: at.map(str::to_owned), bootstrap: bootstrap.to_owned() }).ok()
        };
        assert_eq!(at(Some("127.0.0.1:7"), "x:1"), Some(vec![7]));
        assert_eq!(at(Some("8"), "x:1"), Some(vec![8]));
        assert_eq!(at(Some("host"), "x:1"), None);
        assert_eq!(at(None, "127.0.0.1:9092"), Some(vec![9292, 9293, 9294, 9644]));
        assert_eq!(at(None, "a:9092,b:9094"), Some(vec![9292, 9294, 9644]));
    }

    #[test]
    fn a_bad_request_is_a_usage_error() {
        let of = |status, body: &str| {
            failure(&HttpError::Status { url: String::new(), status, body: body.into() })
        };
        assert_eq!(of(400, r#"{"error":"no"}"#).kind(), Kind::Usage);
        assert_eq!(of(404, "").kind(), Kind::Error);
    }
}
