//! Adds "did you mean" to a failure about a topic or a config key. Brokers cannot add this hint, because they
//! use Kafka's error messages.

use minikafka_command::{Connection, Failure, Kind, connect, run};
use minikafka_model::config::{misspelled_key, topic_keys};
use minikafka_model::error_text::unknown_topic_key;
use minikafka_model::text::nearest_name;

pub(crate) fn add_hint(failure: Failure, connection: &Connection) -> Failure {
    let message = failure.message();
    let nearest = if let Some(key) = unknown_topic_key(message) {
        nearest_topic_key(key).map(str::to_owned)
    } else if failure.kind() == Kind::NotFound {
        named_topic(message).and_then(|topic| nearest_topic(topic, connection))
    } else {
        None
    };

    match nearest {
        Some(name) => failure.hint(format!("did you mean {name}?")),
        None => failure,
    }
}

/// Extracts the topic from a message. The client's errors name it only as text, such as `topic orders`.
fn named_topic(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("topic ")?;
    rest.split([' ', ':']).next()
}

/// Returns the topic config that was probably meant. It also tries the key without `log.`, because a broker's
/// `log.retention.ms` is a topic's `retention.ms`.
fn nearest_topic_key(key: &str) -> Option<&'static str> {
    let nearest = |key: &str| misspelled_key(key, topic_keys().map(|it| it.name));
    nearest(key).or_else(|| nearest(key.strip_prefix("log.")?))
}

/// Returns the existing topic with the most similar name. Returns `None` if there is none, if `topic` itself
/// exists, or if the topics cannot be listed.
pub(crate) fn nearest_topic(topic: &str, connection: &Connection) -> Option<String> {
    let topics = run(async { Ok(connect(connection, &[]).await?.admin().list_topics().await?) }).ok()?;
    if topics.iter().any(|it| it == topic) {
        return None;
    }
    nearest_name(topic, topics.iter().map(String::as_str)).map(str::to_owned)
}
