//! Creates the topics of `up --topic`.

use std::time::{Duration, Instant};

use minikafka_client::{Client, ClientBuilder, ErrorCode, NewTopic};
use minikafka_cluster::Cluster;
use minikafka_command::{Failure, Outcome};
use minikafka_request_rules::LAB_CLIENT_ID;

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A client with the permissions of the cluster's admin.
pub(super) fn client(cluster: &Cluster) -> Outcome<ClientBuilder> {
    let mut settings = cluster.client_settings().iter();
    settings
        .try_fold(Client::builder(), |client, (key, value)| client.set(key, value))
        .map_err(Failure::error)
}

/// Returns when every partition has a leader. A topic that exists is left as it is.
pub(super) async fn create(cluster: &Cluster, topics: &[(String, i32)]) -> Outcome {
    if topics.is_empty() {
        return Ok(());
    }
    let client = client(cluster)?.bootstrap(cluster.bootstrap()).client_id(LAB_CLIENT_ID);
    let admin = client.build().map_err(Failure::error)?.admin();
    let replicas = cluster.spec().shape.brokers.min(3) as i16;
    let has_minimum = cluster.spec().settings.iter().any(|(key, _)| key == "min.insync.replicas");
    let new_topic = |(name, partitions): &(String, i32)| {
        let topic = NewTopic::new(name).partitions(*partitions).replication_factor(replicas);
        if replicas == 3 && !has_minimum { topic.config("min.insync.replicas", "2") } else { topic }
    };
    let mut created = Vec::new();
    for (name, result) in
        admin.create_topics(&topics.iter().map(new_topic).collect::<Vec<_>>(), false).await?
    {
        match result {
            Ok(_) => created.push(name),
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
            Err(error) => return Err(Failure::usage(format!("--topic {name:?}: {error}"))),
        }
    }
    let started = Instant::now();
    while !created.is_empty() {
        let described = admin.describe_topics(&created).await.map(|topics| {
            let is_led =
                |it: &minikafka_client::TopicView| it.partitions.values().all(|it| it.leader.is_some());
            topics.iter().all(|topic| topic.error.is_none() && is_led(topic))
        });
        match described {
            Ok(true) => break,
            _ if started.elapsed() < TIMEOUT => tokio::time::sleep(POLL_INTERVAL).await,
            _ => return Err(Failure::error(format!("the new topics have no leaders after {TIMEOUT:?}"))),
        }
    }
    Ok(())
}
