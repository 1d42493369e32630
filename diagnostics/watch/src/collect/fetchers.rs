//! Builds the body of `/v1/fetchers`.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use minikafka_explain::{Bottleneck, FetcherList, list_fetchers};
use minikafka_report::{BrokerFetchers, BrokerQuery, NodeClient};
use serde_json::Value;

use super::roll_call::Nodes;

/// Lists the fetcher threads of all brokers, and what limits the followers that are behind.
pub fn fetchers(client: &dyn NodeClient) -> BoxFuture<'_, Value> {
    Box::pin(async move {
        let (mut list, bottlenecks) = query_fetchers(&Nodes::brief_roll_call(client).await).await;
        list.behind = bottlenecks.iter().map(Bottleneck::worded).collect();
        serde_json::to_value(list).unwrap_or_default()
    })
}

/// Queries all brokers. The list does not have the bottlenecks yet.
pub(super) async fn query_fetchers(nodes: &Nodes<'_>) -> (FetcherList, Vec<Bottleneck>) {
    let responses = nodes.query_brokers::<BrokerFetchers>(&BrokerQuery::Fetchers).await;
    let mut reports = BTreeMap::new();
    let mut unreported = Vec::new();
    for (id, response) in nodes.brokers().zip(&responses) {
        match response {
            Ok(report) => _ = reports.insert(id, report),
            Err(reason) => unreported.push(reason.clone()),
        }
    }

    let (threads, bottlenecks) = list_fetchers(&reports);
    (FetcherList { behind: Vec::new(), threads, unreported }, bottlenecks)
}
