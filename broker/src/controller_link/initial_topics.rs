//! Creates the topics of `minikafka.create.topics` when the broker starts. A topic that cannot be created
//! causes only a warning.

use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::ErrorCode;
use minikafka_model::config::keys;
use minikafka_proto::cluster::{CreateTopic, CreateTopics, TopicConfig};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::controllers::decode_error_code;
use super::forwarder::Forwarder;
use crate::metadata_cache::MetadataCache;
use crate::settings::BrokerSettings;

/// How long a topic waits for enough brokers. The brokers of a new cluster start at about the same time.
const BROKERS_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// Leaves the number of partitions or replicas to the controller.
const DEFAULT: i32 = -1;

#[derive(Debug, PartialEq, thiserror::Error)]
#[error(
    "Cannot create topic {0:?}: expected NAME:PARTITIONS:REPLICAS, such as orders:3:1 or users:1:1:compact"
)]
struct Malformed(String);

/// Returns the topics of `minikafka.create.topics`. Automatic topic creation uses these entries if a client
/// asks for a listed topic before the broker has created it.
///
/// That client is waiting, so the replication factor is limited to the available brokers. A topic whose entry
/// the controller has refused is left out, so that it is created with the defaults.
pub(crate) fn initial_topics(settings: &BrokerSettings, image: &Image) -> Vec<CreateTopic> {
    let list = settings.config.get(keys::MINIKAFKA_CREATE_TOPICS).unwrap_or_default();
    let mut topics: Vec<_> = entries(list).iter().filter_map(|entry| parse(entry).ok()).collect();
    topics.retain(|topic| !settings.refused_initial_topics.lock().contains(&topic.name));
    for topic in &mut topics {
        topic.replication_factor = topic.replication_factor.min(image.uncordoned_brokers() as i32);
    }
    topics
}

/// Creates the topics in `list` once this broker is unfenced.
///
/// `is_creating` is cleared as soon as each topic has been tried once. Topics that wait for more brokers must
/// not delay this broker's readiness, because the other brokers may be started only when it is ready.
pub(super) async fn create_initial_topics(
    list: String,
    settings: Arc<BrokerSettings>,
    forwarder: Forwarder,
    metadata: Arc<MetadataCache>,
    mut unfenced: watch::Receiver<bool>,
    is_creating: watch::Sender<bool>,
) {
    let mut pending = Vec::new();
    for entry in entries(&list) {
        match parse(&entry) {
            Ok(topic) => pending.push(topic),
            Err(error) => tracing::warn!("{error}"),
        }
    }
    if unfenced.wait_for(|unfenced| *unfenced).await.is_err() {
        return;
    }

    let deadline = Instant::now() + BROKERS_TIMEOUT;
    loop {
        let is_first_round = *is_creating.borrow();
        for topic in std::mem::take(&mut pending) {
            let name = &topic.name;
            // A replication factor of 0 gets the same error as too few brokers, but waiting cannot fix it.
            let may_wait = topic.replication_factor != 0 && Instant::now() < deadline;
            match create(&forwarder, &topic).await {
                Ok(()) => tracing::info!("Created topic {name:?}"),
                Err((ErrorCode::TopicAlreadyExists, _)) => warn_if_smaller(&metadata.image(), &topic),
                Err((ErrorCode::InvalidReplicationFactor, reason)) if may_wait => {
                    if is_first_round {
                        tracing::info!(
                            "Waiting up to {BROKERS_TIMEOUT:?} to create topic {name:?}: {reason}"
                        );
                    }
                    pending.push(topic);
                }
                Err((_, reason)) => {
                    tracing::warn!("Cannot create topic {name:?}: {reason}");
                    settings.refused_initial_topics.lock().push(topic.name);
                }
            }
        }

        is_creating.send_replace(false);
        if pending.is_empty() {
            return;
        }
        sleep(RETRY_BACKOFF).await;
    }
}

/// Warns if a listed topic already exists with fewer partitions or replicas than its entry asks for.
fn warn_if_smaller(image: &Image, listed: &CreateTopic) {
    let Some(existing) = image.topic_by_name(&listed.name) else { return };
    let partitions = existing.partitions.len() as i32;
    let replicas = existing.partitions.values().map(|it| it.replicas.len() as i32).min().unwrap_or_default();

    if partitions < listed.partitions || replicas < listed.replication_factor {
        tracing::warn!(
            "Topic {0:?} exists as {0}:{partitions}:{replicas}, with fewer partitions or replicas than \
             listed; add partitions or reassign it, or lower its entry",
            listed.name
        );
    }
}

/// Asks the active controller to create one topic. The error holds its code and the reason.
async fn create(forwarder: &Forwarder, topic: &CreateTopic) -> Result<(), (ErrorCode, String)> {
    let request = CreateTopics { topics: vec![topic.clone()], validate_only: false };
    let response = forwarder.forward_with_max_timeout(request).await;
    let response = response.map_err(|error| (ErrorCode::UnknownServerError, error.to_string()))?;

    let Some(refused) = response.topics.into_iter().find(|it| it.error_code != 0) else { return Ok(()) };
    let code = decode_error_code(refused.error_code);
    Err((code, refused.message.unwrap_or_else(|| code.to_string())))
}

/// Splits the list at commas and line breaks, except for the comma of `users:1:1:compact,delete`.
fn entries(list: &str) -> Vec<String> {
    let is_policy = |word: &str| matches!(word, "compact" | "delete");
    let ends_with_policy = |entry: &str| entry.rsplit_once([':', '=']).is_some_and(|(_, end)| is_policy(end));

    let mut entries: Vec<String> = Vec::new();
    for part in list.split([',', '\n']).map(str::trim).filter(|part| !part.is_empty()) {
        let starts_with_policy = part.split_whitespace().next().is_some_and(is_policy);
        match entries.last_mut() {
            Some(last) if starts_with_policy && ends_with_policy(last) => *last += &format!(",{part}"),
            _ => entries.push(part.to_owned()),
        }
    }
    entries
}

/// Parses `NAME:PARTITIONS:REPLICAS:POLICY`, of which only the name is required. As in wurstmeister's Kafka
/// image, the cleanup policy may be followed by arguments such as `--config retention.ms=1000`.
fn parse(entry: &str) -> Result<CreateTopic, Malformed> {
    let malformed = || Malformed(entry.to_owned());
    let number =
        |field: Option<&str>| field.map_or(Ok(DEFAULT), |text| text.parse().map_err(|_| malformed()));

    let mut fields = entry.splitn(4, ':').map(str::trim);
    let name = fields.next().unwrap_or_default().to_owned();
    let partitions = number(fields.next())?;
    let replication_factor = number(fields.next())?;

    let mut words = fields.next().unwrap_or_default().split_whitespace();
    let config = |key: &str, value: &str| TopicConfig { name: key.to_owned(), value: Some(value.to_owned()) };
    let mut configs = Vec::from_iter(words.next().map(|policy| config("cleanup.policy", policy)));
    for word in words.filter(|word| *word != "--config") {
        let (key, value) = word.trim_start_matches("--config=").split_once('=').ok_or_else(malformed)?;
        configs.retain(|earlier| earlier.name != key);
        configs.push(config(key, value));
    }
    Ok(CreateTopic { name, partitions, replication_factor, configs, ..CreateTopic::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(list: &str) -> Vec<String> {
        let describe = |entry: &String| match parse(entry) {
            Ok(CreateTopic { name, partitions, replication_factor, configs, .. }) => {
                let configs = configs.iter().map(|it| format!(" {}={}", it.name, it.value()));
                format!("{name} {partitions} {replication_factor}{}", configs.collect::<String>())
            }
            Err(_) => "malformed".to_owned(),
        };
        entries(list).iter().map(describe).collect()
    }

    #[test]
    fn lists_are_read_as_people_write_them() {
        assert_eq!(parsed(" a:3:1,\n b , c:2,"), ["a 3 1", "b -1 -1", "c 2 -1"]);
        assert_eq!(
            parsed("a:1:1:compact --config=cleanup.policy=compact,delete"),
            ["a 1 1 cleanup.policy=compact,delete"]
        );
        assert_eq!(
            parsed("a:1:1:compact,delete,b:x:1"),
            ["a 1 1 cleanup.policy=compact,delete", "malformed"]
        );
        assert_eq!(
            parsed("a:1:1:delete --config retention.ms=5 --config=segment.ms=6,b:1:1:delete --other"),
            ["a 1 1 cleanup.policy=delete retention.ms=5 segment.ms=6", "malformed"]
        );
    }
}
