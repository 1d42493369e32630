//! Builds the body of `/v1/clients`.

use futures::future::{BoxFuture, join_all};
use minikafka_explain::{diagnose, merge_clients};
use minikafka_report::{BrokerClients, BrokerQuery, NodeClient};
use serde_json::Value;

use super::roll_call::Nodes;

/// Lists the clients of all brokers, with the causes of their stalled writes.
pub fn clients(client: &dyn NodeClient) -> BoxFuture<'_, Value> {
    Box::pin(async move {
        // Do not wait for brokers that are slow to respond, because the list is useful without them.
        let nodes = &Nodes::brief_roll_call(client).await;
        let responses = nodes.query_brokers::<BrokerClients>(&BrokerQuery::Clients(Some(true))).await;
        let mut list = merge_clients(nodes.brokers(), responses.into_iter().flatten().collect());

        // Diagnose each stalled write. If a node that the diagnosis may depend on has not responded in time,
        // the result could be wrong, so the write keeps the message from its own broker.
        let diagnoses = list.stall_queries().into_iter().map(|query| async move {
            let reports = nodes.reports(&query).await;
            if reports.doubt(|_any_broker| true).is_some() {
                return None;
            }
            let diagnosis = diagnose(&query, &reports.known);
            Some((query, diagnosis))
        });
        list.explain_stalls(&Vec::from_iter(join_all(diagnoses).await.into_iter().flatten()));
        serde_json::to_value(list).unwrap_or_default()
    })
}
