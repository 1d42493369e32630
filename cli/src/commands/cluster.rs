//! `minikafka cluster info`: shows the cluster id, the brokers and the release of each node.

use std::time::Duration;

use futures::{StreamExt, future, stream};
use minikafka_client::{ClusterDescription, ClusterNode};
use minikafka_command::{Connection, Outcome, Output, connect, print_line, printable, run};
use minikafka_model::BrokerId;
use minikafka_node::ClusterVersions;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::args::ClusterInfo;
use crate::table::Table;

/// How long to wait for the nodes' versions. After that, the output leaves them out.
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(3);
/// How many brokers are asked at once, so that one paused broker does not delay the result.
const CONCURRENT_QUERIES: usize = 3;

/// Prints the cluster id, the brokers and the nodes' versions.
pub(crate) fn info(args: &ClusterInfo) -> Outcome {
    run(async {
        let started = Instant::now();
        let client = connect(&args.connection, &[]).await?;
        let cluster = client.admin().describe_cluster().await?;
        let left = args.connection.timeout.unwrap_or(Duration::MAX).saturating_sub(started.elapsed());
        let versions =
            timeout(left.min(VERSIONS_TIMEOUT), versions(&args.connection, &cluster)).await.ok().flatten();
        print_line(&match args.connection.output {
            Output::Table => {
                table(&cluster, versions.as_ref())
                    + &versions.as_ref().map(versions_table).unwrap_or_default()
            }
            Output::Json => to_json(&cluster, versions.as_ref()).to_string(),
        })
    })
}

/// Asks the brokers for the versions of all nodes, and returns the first response. Every unfenced broker is
/// tried, because during an upgrade only some support the query. Apache Kafka does not support it at all.
pub(crate) async fn versions(
    connection: &Connection,
    cluster: &ClusterDescription,
) -> Option<ClusterVersions> {
    // The query reads `--command-config` again, which is impossible if that is a pipe.
    if connection.command_config.as_ref().is_some_and(|path| !path.is_file()) {
        return None;
    }
    let brokers = connection.brokers().ok()?;
    let running = cluster.nodes.values().filter(|node| node.fenced != Some(true));
    let queries = running.map(|node| {
        let broker = brokers.at(&node.broker.address.to_string());
        async move { broker.query_async::<ClusterVersions>("versions", &[]).await.ok() }
    });
    stream::iter(queries).buffer_unordered(CONCURRENT_QUERIES).filter_map(future::ready).next().await
}

fn versions_table(versions: &ClusterVersions) -> String {
    let mut table = Table::new(["NODE", "RELEASE", "HIGHEST LEVEL"]);
    for node in &versions.nodes {
        let (release, level) = match node.release.as_deref().zip(node.max_level) {
            Some((release, level)) => (release, level.to_string()),
            None => ("no response", "-".to_owned()),
        };
        table.add_row([node.node.as_str(), release, level.as_str()]);
    }
    let founding =
        versions.founding.as_ref().map(|id| format!("Founding: {}\n", printable(id))).unwrap_or_default();
    format!("\n\n{founding}Finalized minikafka.version: {}\n{}", versions.finalized_level, table.render())
}

fn state(node: &ClusterNode) -> &'static str {
    match node.fenced {
        Some(true) => "fenced",
        Some(false) => "running",
        None => "known",
    }
}

/// Whether a broker is cordoned, or `None` if the cluster has not reported its cordons.
fn is_cordoned(id: BrokerId, versions: Option<&ClusterVersions>) -> Option<bool> {
    Some(versions?.cordoned.contains(&id.0))
}

fn table(cluster: &ClusterDescription, versions: Option<&ClusterVersions>) -> String {
    let mut table = Table::new(["BROKER", "ADDRESS", "RACK", "STATE"]);
    for (id, node) in &cluster.nodes {
        let cordon = if is_cordoned(*id, versions) == Some(true) { ", cordoned" } else { "" };
        table.add_row([
            id.to_string(),
            node.broker.address.to_string(),
            node.broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
            format!("{}{cordon}", state(node)),
        ]);
    }
    format!("Cluster: {}\n{}", cluster.cluster_id.as_deref().unwrap_or("unknown"), table.render())
}

fn to_json(cluster: &ClusterDescription, versions: Option<&ClusterVersions>) -> Value {
    let brokers: Vec<Value> = cluster
        .nodes
        .iter()
        .map(|(id, node)| {
            json!({
                "id": id.0,
                "address": node.broker.address.to_string(),
                "rack": node.broker.rack,
                "fenced": node.fenced,
                "cordoned": is_cordoned(*id, versions),
            })
        })
        .collect();
    json!({
        "schema": 1,
        "cluster_id": cluster.cluster_id,
        "controller": cluster.controller.map(|id| id.0),
        "brokers": brokers,
        "versions": versions,
    })
}
