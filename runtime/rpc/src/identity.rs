//! The first call on every connection between nodes, which asks the peer for its cluster, node id and highest
//! feature level.

use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use minikafka_metadata::{OlderRelease, check_release};
use minikafka_model::Founding;
use minikafka_proto::PROTOCOL_LEVEL;
use minikafka_proto::witness::witness_client::WitnessClient;
use minikafka_proto::witness::{FactsRequest, FactsResponse};
use minikafka_report::{IdentityQuery, Node, PartitionQuery, encode};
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
/// A name that no topic can have.
const NO_SUCH_TOPIC: &str = "?";

/// The JSON with which a node says who it is.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) node: Node,
    /// Tells apart clusters that were created with the same id.
    pub(crate) founding: Option<Founding>,
    /// The node's `minikafka.cluster.copy.name`.
    pub(crate) copy_name: Option<String>,
    /// The highest level of `minikafka.version` that it supports. Release 0.7.0 says that only with its state.
    pub(crate) max_level: Option<u16>,
}

/// Who the peer is, unless its release is too old to work with.
pub(crate) type Identified = Result<Identity, OlderRelease>;

/// Identifies the peer that `call` reaches.
async fn identify<F>(call: impl Fn(FactsRequest) -> F) -> Result<Identified, BoxError>
where
    F: Future<Output = Result<FactsResponse, BoxError>>,
{
    #[derive(Deserialize)]
    struct State {
        max_level: u16,
    }

    let question = encode(&IdentityQuery { identity: true });
    let identity: Identity = match call(FactsRequest { question, ..FactsRequest::default() }).await {
        Ok(response) => serde_json::from_str(&response.facts)?,
        // A node without feature levels takes this for a request from another cluster.
        Err(error)
            if error.downcast_ref().is_some_and(|it: &Status| it.code() == Code::FailedPrecondition) =>
        {
            return Ok(Err(OlderRelease { max_level: 0 }));
        }
        Err(error) => return Err(error),
    };

    let max_level = match identity.max_level {
        Some(max_level) => max_level,
        None => {
            // The response to a query without a topic lists partitions, and so has no bound.
            let question = encode(&PartitionQuery::new(NO_SUCH_TOPIC, 0));
            let request = FactsRequest {
                cluster_id: identity.cluster.clone(),
                protocol_level: PROTOCOL_LEVEL,
                question,
            };
            serde_json::from_str::<State>(&call(request).await?.facts)?.max_level
        }
    };
    Ok(check_release(max_level).map(|()| identity))
}

/// Identifies the peer of a tonic channel.
pub(crate) async fn identify_channel(channel: Channel) -> Result<Identified, BoxError> {
    let client = WitnessClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    identify(|request| {
        let mut client = client.clone();
        async move { Ok(client.facts(request).await?.into_inner()) }
    })
    .await
}

/// Identifies the peer of a bare HTTP/2 connection.
pub(crate) async fn identify_http2(
    client: &SendRequest<Bytes>,
    address: &str,
) -> Result<Identified, BoxError> {
    identify(|request| call_http2(client.clone(), address, request)).await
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
    use std::future::ready;

    use super::*;

    /// Identifies a node that gives its level only with its state.
    async fn identify_at_level(max_level: u16) -> Identified {
        let respond = |request: FactsRequest| {
            let facts = match request.cluster_id.as_str() {
                "" => r#"{"cluster":"c","node":{"broker":2},"founding":null,"copy_name":null}"#.to_owned(),
                "c" if request.question.contains(r#""topic":"""#) => panic!("a query for all partitions"),
                "c" => format!(r#"{{"max_level":{max_level},"broker":{{}}}}"#),
                other => panic!("a request for the cluster {other}"),
            };
            ready(Ok(FactsResponse { facts }))
        };
        identify(respond).await.expect("it responds")
    }

    #[tokio::test]
    async fn the_previous_release_is_accepted_and_those_before_it_are_not() {
        assert_eq!(identify_at_level(3).await.expect("0.7.0").node.to_string(), "broker 2");
        assert_eq!(identify_at_level(2).await.expect_err("0.6.0"), OlderRelease { max_level: 2 });

        let refuse = |_| ready(Err(Status::failed_precondition("another cluster").into()));
        assert_eq!(identify(refuse).await.expect("it responds").expect_err("0.2.0").max_level, 0);
    }

    #[tokio::test]
    async fn a_server_that_is_no_node_is_not_accepted() {
        assert!(identify(|_| ready(Err(Status::unimplemented("").into()))).await.is_err());
    }
}
