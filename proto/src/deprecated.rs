//! The names of earlier releases.
//!
//! Enums, traits, tuple structs and functions are re-exported, because an alias could not replace them in
//! every use.

use minikafka_explain::{NodeReport, PartitionDiagnostics, PartitionQuery, Trace};
use minikafka_metadata::Image;
use minikafka_model::config::resolve;
use minikafka_model::{ClusterId, TraceId};
use minikafka_node::NodeSecurity;

use crate::{Peer, collect_reports, collect_trace, describe_partition};

#[deprecated(note = "renamed to `PartitionFetch`")]
pub type PartitionAsk = crate::PartitionFetch;
#[deprecated(note = "renamed to `DIAGNOSTICS_TIMEOUT`")]
pub use crate::DIAGNOSTICS_TIMEOUT as FACTS_WITHIN;
#[deprecated(note = "renamed to `check_caller`")]
pub use crate::check_caller as check_asker;
#[deprecated(note = "renamed to `diagnostics_response`")]
pub use crate::diagnostics_response as facts_answer;
#[deprecated(note = "renamed to `read_query`")]
pub use crate::read_query as read_question;
#[deprecated(note = "renamed to `read_transaction_query`")]
pub use crate::read_transaction_query as read_transaction_question;
#[deprecated(note = "renamed to `steps_response`")]
pub use crate::steps_response as steps_answer;

#[deprecated(note = "use `describe_partition`, which also reads the node's configuration")]
pub fn partition_diagnostics(image: &Image, query: &PartitionQuery) -> Option<PartitionDiagnostics> {
    describe_partition(image, &resolve([]).resolved, query)
}

#[expect(deprecated)]
pub use partition_diagnostics as partition_facts;

#[deprecated(note = "use `collect_reports`")]
pub async fn hear_witnesses(
    peers: Vec<Peer>,
    cluster: &ClusterId,
    query: &PartitionQuery,
) -> Vec<NodeReport> {
    collect_reports(peers, &NodeSecurity::default(), cluster, query).await
}

#[deprecated(note = "use `collect_trace`")]
pub async fn hear_steps(peers: Vec<Peer>, cluster: &ClusterId, trace: TraceId) -> Trace {
    collect_trace(peers, &NodeSecurity::default(), cluster, trace).await
}

/// The response of a node without a founding, if the request is for its identity.
#[deprecated(note = "use `identify`")]
pub fn identity_response(
    request: &crate::witness::FactsRequest,
    cluster: &ClusterId,
    node: minikafka_explain::Node,
) -> Option<crate::witness::FactsResponse> {
    crate::identify(request, cluster, node, &minikafka_node::ClusterIdentity::default())
}
