//! Asks the node beside us over HTTP, which nodes speak on loopback only.

use minikafka_cluster::{Http, HttpError};
use serde_json::Value;

use crate::args::Beside;
use crate::failure::{Failure, Kind, Outcome};

/// `up` gives the HTTP of its first broker this distance from its Kafka port.
const FROM_KAFKA: u16 = 200;

/// The JSON behind this path, from the node named, else from the first that answers where nodes usually listen.
///
/// # Errors
/// Nobody answers; the node finds something wrong with the question.
pub(crate) fn ask(node: &Beside, path: &str) -> Outcome<Value> {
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
    Err(Failure::of(Kind::CannotConnect, format!("no node answers over HTTP on {}", ports.join(", ")))
        .hint("name it with --at (minikafka.http.listen of a living node; `up` prints them)"))
}

fn ports(node: &Beside) -> Outcome<Vec<u16>> {
    let port = |address: &str| address.rsplit(':').next().and_then(|port| port.parse::<u16>().ok());
    if let Some(at) = &node.at {
        let named =
            port(at).ok_or_else(|| Failure::usage(format!("--at {at}: HOST:PORT or a port is wanted")))?;
        return Ok(vec![named]);
    }
    // Every broker of the bootstrap list may have a living node beside it.
    let kafka = node.bootstrap.split(',').filter_map(port);
    let mut ports: Vec<u16> = kafka.filter_map(|port| port.checked_add(FROM_KAFKA)).collect();
    // Broker i of `up` speaks Kafka at P+2i and HTTP at P+200+i.
    if let [first] = ports[..] {
        ports.extend([first + 1, first + 2]);
    }
    ports.extend(port(crate::container::HTTP));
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
    fn where_nodes_are_looked_for() {
        let at = |at: Option<&str>, bootstrap: &str| {
            ports(&Beside { at: at.map(str::to_owned), bootstrap: bootstrap.to_owned() }).ok()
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
