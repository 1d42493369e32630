//! The first call on every connection between nodes, which asks the peer for its cluster and node id.
//!
//! The call is a diagnostics query with an empty cluster id. A node of release 0.2.0 refuses such a query, so
//! its identity remains unknown.

use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use minikafka_explain::Node;
use minikafka_model::{ClusterId, Founding};
use minikafka_node::ClusterIdentity;
use prost::Message;
use serde::{Deserialize, Serialize};
use tonic::Code;
use tonic::codegen::http;
use tonic::transport::Channel;
use tower::BoxError;

use crate::witness::witness_client::WitnessClient;
use crate::witness::{FactsRequest, FactsResponse};

/// The diagnostics query that requests the peer's identity.
const QUERY: &str = r#"{"identity":true}"#;
/// The HTTP/2 path of the gRPC method that takes the query.
const PATH: &str = "/minikafka.witness.v1.Witness/Facts";
/// A gRPC message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;
const NOT_COMPRESSED: u8 = 0;
const MAX_RESPONSE_BYTES: usize = 8 << 10;

/// The JSON with which a node says who it is.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) node: Node,
    /// Tells apart clusters that were created with the same id. Absent before 0.4.0.
    pub(crate) founding: Option<Founding>,
    /// The node's `minikafka.cluster.copy.name`. Absent before 0.4.0.
    pub(crate) copy_name: Option<String>,
}

/// Builds the response of `node` to an identity query. Returns `None` for any other request.
pub fn identify(
    request: &FactsRequest,
    cluster: &ClusterId,
    node: Node,
    own: &ClusterIdentity,
) -> Option<FactsResponse> {
    let identity = (request.question == QUERY).then(|| Identity {
        cluster: cluster.0.clone(),
        node,
        founding: own.founding(),
        copy_name: own.copy_name().map(str::to_owned),
    })?;
    Some(FactsResponse { facts: serde_json::to_string(&identity).unwrap_or_default() })
}

fn request() -> FactsRequest {
    FactsRequest { question: QUERY.to_owned(), ..FactsRequest::default() }
}

/// Parses the peer's response. Returns `None` for a peer that refuses or does not implement the query.
fn parse_identity(result: Result<FactsResponse, tonic::Status>) -> Result<Option<Identity>, BoxError> {
    match result {
        Ok(response) => Ok(Some(serde_json::from_str(&response.facts)?)),
        Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::Unimplemented) => Ok(None),
        Err(status) => Err(status.into()),
    }
}

/// Requests the peer's identity over a tonic channel.
pub(crate) async fn identify_channel(channel: Channel) -> Result<Option<Identity>, BoxError> {
    let mut client = WitnessClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    parse_identity(client.facts(request()).await.map(tonic::Response::into_inner))
}

/// Requests the peer's identity over a bare HTTP/2 connection, and does the gRPC framing itself.
pub(crate) async fn identify_http2(
    client: SendRequest<Bytes>,
    address: &str,
) -> Result<Option<Identity>, BoxError> {
    let head = http::Request::post(format!("http://{address}{PATH}"))
        .header(http::header::TE, "trailers")
        .header(http::header::CONTENT_TYPE, "application/grpc")
        .body(())?;
    let mut message = vec![NOT_COMPRESSED];
    message.put_u32(request().encoded_len() as u32);
    request().encode(&mut message)?;
    let (response, mut body) = client.ready().await?.send_request(head, false)?;
    body.send_data(message.into(), true)?;

    let mut response = response.await?;
    if let Some(refusal) = tonic::Status::from_header_map(response.headers()) {
        return parse_identity(Err(refusal));
    }
    let mut message = Vec::new();
    while message.len() <= MAX_RESPONSE_BYTES
        && let Some(data) = response.body_mut().data().await
    {
        message.extend(data?);
    }
    let message = message.get(PREFIX_BYTES..).ok_or("the peer is not a minikafka node")?;
    parse_identity(Ok(FactsResponse::decode(message)?))
}
