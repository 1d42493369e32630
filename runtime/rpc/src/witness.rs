//! Reads the requests of the diagnostics service, and builds its responses. Queries and results travel as
//! JSON inside the protobuf messages.

use minikafka_metadata::MAX_LEVEL;
use minikafka_model::{ClusterId, TraceId};
use minikafka_node::{AddressError, AddressFailure, ClusterIdentity, NodeSecurity};
use minikafka_proto::witness::{FactsRequest, FactsResponse, StepsRequest, StepsResponse};
use minikafka_proto::{PROTOCOL_LEVEL, RELEASE};
use minikafka_report::{
    AddressFault, AddressFaultKind, Node, NodeDiagnostics, NodeRequest, Step, Versioned, encode,
};
use serde::Serialize;
use tonic::Status;

use crate::identity::Identity;

/// Converts the dialer's failure to reach a peer into the form that `explain` reports.
pub(crate) fn address_fault((peer, failure): (String, AddressFailure)) -> Option<AddressFault> {
    let kind = match failure.error {
        AddressError::Unresolved(_) => AddressFaultKind::Unresolved,
        AddressError::Outdated(..) => AddressFaultKind::Outdated,
        AddressError::WrongPeer { .. } | AddressError::SecondCluster(_) | AddressError::OlderRelease(_) => {
            AddressFaultKind::WrongPeer
        }
    };
    let failing_ms = failure.first.elapsed().as_millis() as u64;
    let is_second_cluster = matches!(failure.error, AddressError::SecondCluster(_));
    Some(AddressFault {
        peer: Node::parse(&peer)?,
        kind,
        text: failure.error.to_string(),
        failing_ms,
        is_second_cluster,
        is_older_release: matches!(failure.error, AddressError::OlderRelease(_)),
        has_failed_handshake: false,
    })
}

/// Checks the caller's cluster id and protocol level.
///
/// # Errors
/// Returns a status with both sides' values if they differ.
pub fn check_caller(cluster_id: &str, protocol_level: u32, cluster: &ClusterId) -> Result<(), Status> {
    if cluster_id == cluster.0 && protocol_level == PROTOCOL_LEVEL {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "request from cluster '{cluster_id}' at protocol level {protocol_level}; this is cluster \
         '{cluster}' at level {PROTOCOL_LEVEL}"
    )))
}

/// Parses a request of `Witness.Facts`. Only a caller of this `cluster` may ask for more than the node's identity.
///
/// # Errors
/// The caller is refused by [`check_caller`], or the request is of no known kind.
pub fn read_request(request: &FactsRequest, cluster: &ClusterId) -> Result<NodeRequest, Status> {
    let parsed = NodeRequest::parse(&request.question);
    if !matches!(parsed, Ok(NodeRequest::Identity)) {
        check_caller(&request.cluster_id, request.protocol_level, cluster)?;
    }
    parsed.map_err(|error| Status::invalid_argument(format!("malformed explain request: {error}")))
}

/// Encodes a result as a response.
pub fn response(result: &impl Serialize) -> FactsResponse {
    FactsResponse { facts: encode(result) }
}

/// The response of `node` to [`NodeRequest::Identity`].
pub fn identity_response(cluster: &ClusterId, node: Node, own: &ClusterIdentity) -> FactsResponse {
    response(&Identity {
        cluster: cluster.0.clone(),
        node,
        founding: own.founding(),
        copy_name: own.copy_name().map(str::to_owned),
        max_level: Some(MAX_LEVEL),
        release: Some(RELEASE.to_owned()),
    })
}

/// The trace id in a request, or `None` if the field is shorter than 16 bytes.
pub fn read_trace(request: &StepsRequest) -> Option<TraceId> {
    request.trace_id.first_chunk().map(|bytes| TraceId(u128::from_be_bytes(*bytes)))
}

/// Encodes a node's state as a response, with its version and the addresses at which it fails to reach others.
pub fn node_response(diagnostics: &NodeDiagnostics, security: &NodeSecurity) -> FactsResponse {
    let address_faults = address_faults(security);
    let release = env!("CARGO_PKG_VERSION").to_owned();
    response(&Versioned { release, max_level: MAX_LEVEL, address_faults, state: diagnostics })
}

/// The addresses at which this node fails to reach others.
pub fn address_faults(security: &NodeSecurity) -> Vec<AddressFault> {
    let failures = [&security.brokers, &security.controllers].map(|it| it.dialer().failures());
    failures.into_iter().flatten().filter_map(address_fault).collect()
}

/// Encodes the steps of a traced write as a response.
pub fn steps_response(steps: &[Step]) -> StepsResponse {
    StepsResponse { steps: serde_json::to_string(steps).unwrap_or_default() }
}
