//! Creates and deletes the topic of a benchmark.

use std::time::Duration;

use minikafka_client::{Client, NewTopic, OffsetSpec};
use minikafka_command::{Failure, Outcome};
use minikafka_model::ErrorCode;

use crate::args::TopicShape;

/// How long to wait until every partition has a leader and a full ISR.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Creates the topic if it is missing and returns whether it did. Configs in `shape` override `configs`.
pub(crate) async fn create_if_missing(
    client: &Client,
    name: &str,
    shape: &TopicShape,
    configs: &[(&str, &str)],
) -> Outcome<bool> {
    let admin = client.admin();
    let brokers = admin.describe_cluster().await?.nodes.len();
    let default_factor = i16::try_from(brokers).unwrap_or(i16::MAX).min(3);
    let factor = shape.replication_factor.unwrap_or(default_factor);
    let mut topic = NewTopic::new(name).partitions(shape.partitions).replication_factor(factor);
    let min_isr = (factor >= 3).then_some(("min.insync.replicas", "2"));
    for (key, value) in configs.iter().copied().chain(min_isr) {
        if !shape.topic_config.iter().any(|(known, _)| known == key) {
            topic = topic.config(key, value);
        }
    }
    topic.configs.extend(shape.topic_config.iter().cloned());
    let created = match admin.create_topics(&[topic], false).await?.into_iter().next() {
        Some((_, Ok(_))) => true,
        Some((_, Err(error))) if error.code == ErrorCode::TopicAlreadyExists => false,
        Some((_, Err(error))) => return Err(Failure::kafka(error.code, format!("topic {name}: {error}"))),
        None => return Err(Failure::error(format!("the broker's response omits topic {name}"))),
    };
    wait_until_in_sync(client, name).await?;
    // The metadata lists a large topic before its logs exist. This lookup is retried until they do.
    offsets(client, name, OffsetSpec::Earliest).await?;
    Ok(created)
}

/// Waits until every partition has a leader and all its replicas are in sync.
pub(crate) async fn wait_until_in_sync(client: &Client, name: &str) -> Outcome {
    let poll = async {
        loop {
            let topics = client.admin().describe_topics([name]).await?;
            let is_in_sync = topics.iter().any(|topic| {
                let all_in_sync = topic.partitions.values().all(|partition| {
                    partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
                });
                !topic.partitions.is_empty() && all_in_sync
            });
            if is_in_sync {
                return Outcome::Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(SYNC_TIMEOUT, poll).await.unwrap_or_else(|_| {
        Err(Failure::error(format!(
            "not all replicas of topic {name} are in sync after {} s",
            SYNC_TIMEOUT.as_secs()
        ))
        .after_timeout())
    })
}

pub(crate) async fn remove(client: &Client, name: &str) -> Outcome {
    for (_, result) in client.admin().delete_topics([name]).await? {
        result.map_err(|error| Failure::kafka(error.code, format!("topic {name}: {error}")))?;
    }
    Ok(())
}

/// Returns the offset that `spec` selects in every partition, or 0 where there is none.
pub(crate) async fn offsets(client: &Client, name: &str, spec: OffsetSpec) -> Outcome<Vec<i64>> {
    let topics = client.admin().describe_topics([name]).await?;
    let partitions = topics.iter().flat_map(|topic| topic.partitions.keys());
    let wanted: Vec<_> = partitions.map(|index| (name.to_owned(), index.0, spec)).collect();
    let found = client.admin().list_offsets(&wanted).await;
    found.into_iter().map(|(_, found)| Ok(found?.offset.map_or(0, |offset| offset.0))).collect()
}
