//! The part of `minikafka leader elect` that releases partitions which wait for lost data.
//!
//! If a partition's replicas restart on new, empty data directories, the partition stays unavailable rather
//! than lose its records: it *waits* for the previous directories to return. To *release* it is to end that
//! wait, and accept the loss.
//!
//! An `ElectLeaders` request cannot do that. The partition has a leader, so the controller would respond that
//! no election is needed. The command sends a minikafka-specific query to every broker instead.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use minikafka_client::{BrokerError, Client, ClusterNode};
use minikafka_command::{Brokers, Declined, Failure, Outcome, Permission};
use minikafka_model::acl::Operation;
use minikafka_model::{ErrorCode, PartitionIndex};
use minikafka_report::release::{ROUTE, ReleasedPartition};

use crate::args::LeaderElect;

/// Brokers that have just started need a few seconds to register, and then to report their logs.
const STARTUP_WAIT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The outcome for each partition, by topic and index.
pub(super) type Elections = BTreeMap<(String, PartitionIndex), Result<(), BrokerError>>;

/// Releases the waiting partitions for `--type empty`, and retries for up to [`STARTUP_WAIT`]. A selected
/// partition without a leader gets an error, because no broker can tell whether it waits.
pub(super) async fn release_empty(
    args: &LeaderElect,
    client: &Client,
    brokers: &Brokers,
) -> Outcome<Elections> {
    let deadline = Instant::now() + STARTUP_WAIT;
    let mut elections = Elections::new();
    loop {
        // List the leaderless partitions before the query. Otherwise a partition that is leaderless during
        // the query, and gets a leader right after it, would appear in neither result.
        let leaderless = leaderless_partitions(args, client).await?;
        let mut should_retry = !leaderless.is_empty();
        // Keep the releases of earlier rounds, but not their errors, which this round finds again if they
        // remain.
        elections.retain(|_, result| result.is_ok());
        for partition in leaderless {
            elections
                .insert(partition, Err(leader_error("it has no leader; start the brokers of its replicas")));
        }

        for response in query_brokers(args, client, brokers, "empty").await? {
            for partition in response? {
                should_retry |= partition.is_retriable;
                let result =
                    partition.refusal.as_deref().map_or(Ok(()), |refusal| Err(leader_error(refusal)));
                elections.insert((partition.topic, PartitionIndex(partition.partition)), result);
            }
        }

        if !should_retry || Instant::now() >= deadline {
            return Ok(elections);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Releases the waiting partitions for `--type unclean`, and returns those that were released. Brokers that
/// fail are skipped: they may be down or be Apache Kafka.
pub(super) async fn release_unclean(args: &LeaderElect, client: &Client, brokers: &Brokers) -> Elections {
    let responses = query_brokers(args, client, brokers, "unclean").await.unwrap_or_default();
    let released = responses.into_iter().flatten().flatten().filter(|partition| partition.refusal.is_none());
    released.map(|partition| ((partition.topic, PartitionIndex(partition.partition)), Ok(()))).collect()
}

fn leader_error(reason: &str) -> BrokerError {
    let code = ErrorCode::EligibleLeadersNotAvailable;
    BrokerError::new(code, Some(reason.to_owned()))
}

async fn leaderless_partitions(
    args: &LeaderElect,
    client: &Client,
) -> Outcome<Vec<(String, PartitionIndex)>> {
    let names = if args.all { client.admin().list_topics().await? } else { args.topics.names() };
    let is_selected = |index: PartitionIndex| args.partition.is_empty() || args.partition.contains(&index.0);

    let mut leaderless = Vec::new();
    for topic in client.admin().describe_topics(&names).await? {
        let selected = topic.partitions.values().filter(|it| it.leader.is_none() && is_selected(it.index));
        leaderless.extend(selected.map(|partition| (topic.name.clone(), partition.index)));
    }
    Ok(leaderless)
}

/// Sends the release query to every broker that is not fenced, and returns one result for each broker.
async fn query_brokers(
    args: &LeaderElect,
    client: &Client,
    brokers: &Brokers,
    election: &str,
) -> Outcome<Vec<Outcome<Vec<ReleasedPartition>>>> {
    let mut params = vec![("type", election.to_owned())];
    if !args.all {
        params.push(("topics", args.topics.names().join(",")));
    }
    if !args.partition.is_empty() {
        params.push(("partitions", Vec::from_iter(args.partition.iter().map(i32::to_string)).join(",")));
    }

    let query = async |node: &ClusterNode| {
        let response = brokers.at(&node.broker.address.to_string()).query_async(ROUTE, &params).await;
        response.map_err(|failure| describe_failure(node, &failure))
    };
    let nodes = client.admin().describe_cluster().await?.nodes;
    Ok(join_all(nodes.values().filter(|node| node.fenced != Some(true)).map(query)).await)
}

fn describe_failure(node: &ClusterNode, failure: &Failure) -> Failure {
    if failure.why_declined() == Some(Declined::Denied) {
        let denied = Failure::kafka(ErrorCode::ClusterAuthorizationFailed, failure.message());
        return denied.needing(&[Permission::cluster(Operation::Alter)]);
    }
    Failure::error(format!("broker {} has released nothing: {}", node.broker.id, failure.message()))
        .hint("--type empty needs every broker to be reachable")
}
