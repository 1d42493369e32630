//! The first call on every connection between nodes, which asks the peer for its cluster, node id, release
//! and highest feature level.

use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use minikafka_metadata::{OlderRelease, check_release};
use minikafka_model::Founding;
use minikafka_proto::witness::witness_client::WitnessClient;
use minikafka_proto::witness::{FactsRequest, FactsResponse};
use minikafka_report::{IdentityQuery, Node, encode};
use prost::Message;
use serde::{Deserialize, Serialize};
use tonic::codegen::http;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::BoxError;

/// The HTTP/2 path of the gRPC method that takes the query.
const PATH: &str = "/minikafka.witness.v1.Witness/Facts";
/// A gRPC message starts with a compression flag and its length.
const PREFIX_BYTES: usize = 5;
const NOT_COMPRESSED: u8 = 0;
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The JSON with which a node says who it is.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) node: Node,
    /// Tells apart clusters that were created with the same id.
    pub(crate) founding: Option<Founding>,
    /// The node's `minikafka.cluster.copy.name`.
    pub(crate) copy_name: Option<String>,
    /// The highest level of `minikafka.version` that it supports. The releases before 0.8.0 leave it out.
    pub(crate) max_level: Option<u16>,
    /// Its release, such as `0.9.0`. Release 0.8.0 leaves it out.
    pub(crate) release: Option<String>,
}

/// Who the peer is, unless its release is too old to work with.
pub(crate) type Identified = Result<Identity, OlderRelease>;

fn query() -> FactsRequest {
    FactsRequest { question: encode(&IdentityQuery { identity: true }), ..FactsRequest::default() }
}

/// Reads the peer's response to [`query`].
fn identify(response: Result<FactsResponse, BoxError>) -> Result<Identified, BoxError> {
    let identity: Identity = match response {
        Ok(response) => serde_json::from_str(&response.facts)?,
        // A node without feature levels takes the query for a request from another cluster.
        Err(error)
            if error.downcast_ref().is_some_and(|it: &Status| it.code() == Code::FailedPrecondition) =>
        {
            return Ok(Err(OlderRelease));
        }
        Err(error) => return Err(error),
    };
    Ok(identity.max_level.ok_or(OlderRelease).and_then(check_release).map(|()| identity))
}

/// Identifies the peer of a tonic channel.
pub(crate) async fn identify_channel(channel: Channel) -> Result<Identified, BoxError> {
    let mut client = WitnessClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    identify(client.facts(query()).await.map(tonic::Response::into_inner).map_err(BoxError::from))
}

/// Identifies the peer of a bare HTTP/2 connection.
pub(crate) async fn identify_http2(
    client: &SendRequest<Bytes>,
    address: &str,
) -> Result<Identified, BoxError> {
    identify(call_http2(client.clone(), address, query()).await)
}

/// Makes one call, and does the gRPC framing itself.
async fn call_http2(
    client: SendRequest<Bytes>,
    address: &str,
    request: FactsRequest,
) -> Result<FactsResponse, BoxError> {
    let head = http::Request::post(format!("http://{address}{PATH}"))
        .header(http::header::TE, "trailers")
        .header(http::header::CONTENT_TYPE, "application/grpc")
        .body(())?;
    let mut message = vec![NOT_COMPRESSED];
    message.put_u32(request.encoded_len() as u32);
    request.encode(&mut message)?;
    let (response, mut body) = client.ready().await?.send_request(head, false)?;
    body.send_data(message.into(), true)?;

    let mut response = response.await?;
    if let Some(refusal) = Status::from_header_map(response.headers()) {
        return Err(refusal.into());
    }
    let mut message = Vec::new();
    while message.len() <= MAX_RESPONSE_BYTES
        && let Some(data) = response.body_mut().data().await
    {
        let data = data?;
        response.body_mut().flow_control().release_capacity(data.len())?;
        message.extend(data);
    }
    let message = message.get(PREFIX_BYTES..).ok_or("the peer is not a minikafka node")?;
    Ok(FactsResponse::decode(message)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Identifies broker 2, whose response ends with these fields.
    fn identify_with(fields: &str) -> Identified {
        let json =
            format!(r#"{{"cluster":"c","node":{{"broker":2}},"founding":null,"copy_name":null{fields}}}"#);
        identify(Ok(FactsResponse { facts: json })).expect("it responds")
    }

    #[test]
    fn the_previous_release_is_accepted_and_those_before_it_are_not() {
        let current = identify_with(r#","max_level":4,"release":"0.9.0""#).expect("0.9.0");
        assert_eq!(current.release.as_deref(), Some("0.9.0"));
        assert_eq!(identify_with(r#","max_level":3"#).expect("0.8.0").node.to_string(), "broker 2");
        assert_eq!(identify_with("").expect_err("0.7.0"), OlderRelease);

        let refusal = Err(Status::failed_precondition("another cluster").into());
        assert_eq!(identify(refusal).expect("it responds").expect_err("0.2.0"), OlderRelease);
    }

    #[test]
    fn a_server_that_is_no_node_is_not_accepted() {
        assert!(identify(Err(Status::unimplemented("").into())).is_err());
    }
}
