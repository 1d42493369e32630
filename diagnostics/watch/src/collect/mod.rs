//! Queries all nodes of the cluster for `/v1/explain`, `/v1/clients`, `/v1/fetchers`, `/v1/timeline` and
//! `/v1/trace`. Any node can serve these requests, and is then called the *asking node*.
//!
//! This module decides which nodes to query, and in which order. A [`NodeClient`] carries the queries and
//! keeps the time, and the rules of `minikafka_explain` draw the conclusions.

mod clients;
mod evidence;
mod explain;
mod fetchers;
mod layout;
mod roll_call;
mod survey;
mod timeline;
mod trace;

pub use clients::clients;
pub use explain::{describe_partition, explain, partition_state};
pub use fetchers::fetchers;
use futures::future::{BoxFuture, join_all};
use minikafka_report::{
    NoResponse, Node, NodeClient, NodeDiagnostics, NodeReport, PartitionQuery, Reply, Versioned, encode,
    query_node,
};
pub use timeline::{PartialNode, Timeline, TimelineEntry, merge as merge_timeline, timeline};
pub use trace::trace;

/// Queries all nodes once and concurrently. A late node is not queried again.
pub fn reports<'a>(client: &'a dyn NodeClient, query: &'a PartitionQuery) -> BoxFuture<'a, Vec<NodeReport>> {
    Box::pin(async move {
        let query = &encode(query);
        let report =
            |node: Node| async move { to_report(node.clone(), query_node(client, &node, query).await) };
        join_all(client.nodes().into_iter().map(report)).await
    })
}

/// Converts a node's reply, or its failure, into the form that the rules of `minikafka_explain` take.
fn to_report(node: Node, reply: Reply<Versioned<NodeDiagnostics>>) -> NodeReport {
    let (response, address_faults) = match reply.result {
        Ok(Versioned { state, address_faults, .. }) => (Ok(state), address_faults),
        Err(NoResponse { reason, fault, .. }) => (Err(reason), Vec::from_iter(fault)),
    };
    NodeReport { node, age_ms: reply.took_ms, response, address_faults }
}
