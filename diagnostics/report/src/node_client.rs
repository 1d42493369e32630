//! How a query reaches the nodes. `runtime/rpc` implements this over gRPC, and the simulator in memory.

use futures::future::BoxFuture;
use minikafka_model::TraceId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::{AddressFault, Node};
use crate::trace::Step;

/// The connections to all nodes, for the duration of one request. The asking node is among them.
pub trait NodeClient: Sync {
    /// The brokers and controllers to query.
    fn nodes(&self) -> Vec<Node>;

    /// Sends a query as JSON, and returns the response.
    fn query<'a>(&'a self, node: &'a Node, query: &'a str) -> BoxFuture<'a, Reply<String>>;

    /// The asking node.
    fn own_node(&self) -> Option<Node> {
        None
    }

    /// The asking node's `inter.broker.listener.name`.
    fn broker_listener(&self) -> Option<String> {
        None
    }

    /// Waits briefly, and returns the time taken in ms. A client without a clock returns `None` at once.
    fn pause(&self) -> BoxFuture<'_, Option<u64>> {
        Box::pin(async { None })
    }

    /// Fetches a broker's steps of a trace, or a controller's changes to the partitions in `spans`. The
    /// result is `None` if the node gives no usable response.
    fn steps<'a>(
        &'a self,
        node: &'a Node,
        trace: TraceId,
        spans: &'a [TracedSpan],
    ) -> BoxFuture<'a, Option<Vec<Step>>>;
}

/// The result of one query, and how long it took.
#[derive(Debug, Clone)]
pub struct Reply<T> {
    pub took_ms: u64,
    pub result: Result<T, NoResponse>,
}

/// Why a query got no usable response.
#[derive(Debug, Clone)]
pub struct NoResponse {
    pub reason: String,
    /// Whether the node's host has accepted the connection, so that the process exists and may only be late.
    pub is_late: bool,
    /// Whether nothing has come back, not even a refused connection. Both a cut network and a dead host look
    /// like that.
    pub is_unanswered: bool,
    /// Whether the connection was accepted, and then failed in its TLS or gRPC handshake.
    pub has_failed_handshake: bool,
    /// Set if the node's address is to blame.
    pub fault: Option<AddressFault>,
}

impl NoResponse {
    /// A failure that the node or its host has reported.
    pub fn failed(reason: String) -> NoResponse {
        NoResponse { reason, is_late: false, is_unanswered: false, has_failed_handshake: false, fault: None }
    }
}

/// The time from the first to the last step that a traced write took in one partition.
#[derive(Debug, Clone)]
pub struct TracedSpan {
    pub topic: String,
    pub partition: i32,
    pub from_ms: i64,
    pub to_ms: i64,
}

/// Sends a query to one node, and parses the response.
pub async fn query_node<T: DeserializeOwned>(client: &dyn NodeClient, node: &Node, query: &str) -> Reply<T> {
    let Reply { took_ms, result } = client.query(node, query).await;
    let malformed = |error| NoResponse::failed(format!("malformed response: {error}"));
    Reply { took_ms, result: result.and_then(|json| serde_json::from_str(&json).map_err(malformed)) }
}

/// Encodes a query as JSON.
pub fn encode(query: &impl Serialize) -> String {
    serde_json::to_string(query).unwrap_or_default()
}
