//! Finds the partitions that wait for previous data directories, although every node is ready.

use std::time::{Duration, Instant};

use minikafka_cluster::{Cluster, Node};
use serde::Deserialize;

/// A broker has this file while it has logs that it started without, and that have not been in sync since.
const NEW_LOGS: &str = "minikafka-new-logs";
/// How long the replicas get to report to their leaders. After one replaced disk, nothing waits by then.
const REPORT_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Deserialize)]
struct Answer {
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    code: String,
    seen: String,
}

/// Returns what `explain` says of such partitions, which includes the command that releases them. It takes no time
/// unless a broker has started without its logs.
pub(super) async fn describe(cluster: &Cluster) -> Vec<String> {
    let with_new_logs = || cluster.nodes().iter().find(|node| node.data.join(NEW_LOGS).exists());
    let deadline = Instant::now() + REPORT_TIME;
    while let Some(broker) = with_new_logs() {
        if Instant::now() >= deadline {
            return offline_replicas(cluster, broker).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Vec::new()
}

async fn offline_replicas(cluster: &Cluster, broker: &Node) -> Vec<String> {
    match cluster.http(broker).get::<Answer>("/v1/explain?cluster=true").await {
        Ok(Answer { findings }) => {
            let offline = findings.into_iter().filter(|finding| finding.code == "replica_offline");
            offline.map(|finding| finding.seen).collect()
        }
        Err(error) => vec![format!(
            "Broker {} has started without its logs, and cannot say whether partitions wait for them ({error}). Run \
             `minikafka explain`.",
            broker.id
        )],
    }
}
