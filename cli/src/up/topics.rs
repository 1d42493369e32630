//! Creates the topics of `up --topic`, and checks the minimum ISR that topics inherit.

use std::time::{Duration, Instant};

use minikafka_client::{Admin, Client, ClientBuilder, ConfigResource, ErrorCode, NewTopic, TopicView};
use minikafka_cluster::Cluster;
use minikafka_command::{Failure, Outcome};
use minikafka_request_rules::LAB_CLIENT_ID;

use super::settings::{MIN_ISR, Settings};
/// The replication factor of the topics, if there are enough brokers. With this many replicas, a topic also
/// gets `min.insync.replicas=2`, unless `-X` sets that key.
const MAX_REPLICAS: u16 = 3;
/// How long the new partitions may take to get their leaders.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the lookup of the stored minimum, which only serves a warning.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns a client builder with the credentials of the cluster's admin.
pub(super) fn client(cluster: &Cluster) -> Outcome<ClientBuilder> {
    let mut settings = cluster.client_settings().iter();
    settings
        .try_fold(Client::builder(), |client, (key, value)| client.set(key, value))
        .map_err(Failure::error)
}

fn admin(cluster: &Cluster) -> Outcome<Admin> {
    let client = client(cluster)?.bootstrap(cluster.bootstrap()).client_id(LAB_CLIENT_ID);
    Ok(client.build().map_err(Failure::error)?.admin())
}

/// Returns a warning if `-X min.insync.replicas` has no effect. A cluster stores the value of its first start
/// as a dynamic default, which overrides the nodes' files.
pub(super) async fn overridden_minimum(cluster: &Cluster, settings: &Settings) -> Option<String> {
    let given: i32 = settings.given().get(MIN_ISR)?.trim().parse().ok()?;
    let admin = admin(cluster).ok()?;
    let lookup = admin.describe_configs(&ConfigResource::ClusterDefault, None);
    let defaults = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?.ok()?;
    let stored: i32 = defaults.into_iter().find(|entry| entry.name == MIN_ISR)?.value?.trim().parse().ok()?;
    (stored != given).then(|| {
        format!(
            "-X {MIN_ISR}={given} has no effect, because the cluster has stored {stored} as its default. To change \
             that, run `minikafka configs set --all-brokers {MIN_ISR}={given}`"
        )
    })
}

/// Creates the topics, given as name and partition count, and waits until every new partition has a leader. A
/// topic that exists is left as it is.
pub(super) async fn create(cluster: &Cluster, settings: &Settings, topics: &[(String, i32)]) -> Outcome {
    if topics.is_empty() {
        return Ok(());
    }
    let admin = admin(cluster)?;

    let replicas = cluster.spec().shape.brokers.min(MAX_REPLICAS);
    let has_minimum = settings.given().contains_key(MIN_ISR);
    let new_topic = |(name, partitions): &(String, i32)| {
        let topic = NewTopic::new(name).partitions(*partitions).replication_factor(replicas as i16);
        let needs_minimum = replicas == MAX_REPLICAS && !has_minimum;
        if needs_minimum { topic.config(MIN_ISR, "2") } else { topic }
    };
    let new_topics: Vec<NewTopic> = topics.iter().map(new_topic).collect();

    let mut created = Vec::new();
    for (name, result) in admin.create_topics(&new_topics, false).await? {
        match result {
            Ok(_) => created.push(name),
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {}
            Err(error) => return Err(Failure::usage(format!("--topic {name:?}: {error}"))),
        }
    }
    if created.is_empty() { Ok(()) } else { wait_for_leaders(&admin, &created).await }
}

async fn wait_for_leaders(admin: &Admin, names: &[String]) -> Outcome {
    let has_leaders = |topic: &TopicView| {
        topic.error.is_none() && topic.partitions.values().all(|partition| partition.leader.is_some())
    };
    let started = Instant::now();
    loop {
        if admin.describe_topics(names).await.is_ok_and(|topics| topics.iter().all(has_leaders)) {
            return Ok(());
        }
        if started.elapsed() >= TIMEOUT {
            return Err(Failure::error(format!("the new topics have no leaders after {TIMEOUT:?}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
