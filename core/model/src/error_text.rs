//! Recognizes errors that can be told apart only by their message.
//!
//! An error crosses the network as one of Kafka's codes and a message, and some codes have several causes.
//! Kafka's responses have no field for the cause. So each phrase that a program relies on is defined here, beside the function that matches it.
//!
//! The phrases are part of the protocol. Do not reword them: Kafka and the previous release rely on them.

/// Part of the UpdateFeatures error about a node whose supported feature levels the active controller does
/// not know.
pub const LEVEL_NOT_REPORTED: &str = "has not reported yet";

/// Whether UpdateFeatures failed because a node has not reported its feature levels yet, so a retry may
/// succeed. A node that is too old causes the same error code.
pub fn is_level_not_reported(message: &str) -> bool {
    message.contains(LEVEL_NOT_REPORTED)
}

/// Begins Kafka's refusal of a request for the configs of another broker.
pub const UNEXPECTED_BROKER_ID: &str = "Unexpected broker id";

/// Whether a request for a broker's configs was sent to the wrong broker. The code, INVALID_REQUEST, does not
/// show this, because other implementations of the protocol also return it for other reasons.
pub fn is_unexpected_broker_id(message: &str) -> bool {
    message.contains(UNEXPECTED_BROKER_ID)
}

/// Begins the refusal of a diagnostic query by a user who may not describe the cluster.
pub const QUERY_DENIED: &str = "CLUSTER_AUTHORIZATION_FAILED";

/// Whether a diagnostic query failed because the user may not describe the cluster. A query travels in an
/// ApiVersions request, which itself succeeds, so the refusal has no error code.
pub fn is_query_denied(message: &str) -> bool {
    message.starts_with(QUERY_DENIED)
}

/// Precedes the key in Kafka's message for an unknown topic config.
pub(crate) const UNKNOWN_TOPIC_KEY: &str = "Unknown topic config name: ";

/// Returns the config key that was refused because topics have no such key.
pub fn unknown_topic_key(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once(UNKNOWN_TOPIC_KEY)?;
    rest.split([' ', ':']).next()
}

/// Precedes the list of keys in Kafka's message for configs that cannot change at run time.
pub(crate) const READ_ONLY_KEYS: &str = "Cannot update these configs dynamically: ";

/// Whether `key` was refused because it cannot change at run time. The message lists such keys as `[a, b]`.
pub fn names_read_only_key(message: &str, key: &str) -> bool {
    let Some((_, keys)) = message.split_once(READ_ONLY_KEYS) else { return false };
    keys.split(['[', ']', ',', ' ']).any(|refused| refused == key)
}

/// Precedes `KEY=VALUE` in Kafka's message for a [`ThreadCountRefusal`].
pub const THREAD_COUNT_REFUSED: &str = "Dynamic thread count update validation failed for ";

/// A change to the size of a thread pool that is too large for one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThreadCountRefusal<'a> {
    /// The config key of the pool's size.
    pub key: &'a str,
    /// The number of threads in effect.
    pub current: u32,
    /// The number that was refused.
    pub wanted: u32,
}

impl<'a> ThreadCountRefusal<'a> {
    /// Parses an error message. Returns `None` if the error has another cause.
    pub fn in_message(message: &'a str) -> Option<Self> {
        let (_, rest) = message.split_once(THREAD_COUNT_REFUSED)?;
        let (setting, rest) = rest.split_once(',')?;
        let (key, wanted) = setting.split_once('=')?;
        let (_, rest) = rest.split_once("the current value ")?;
        let current = rest.split(' ').next()?;
        Some(Self { key, current: current.parse().ok()?, wanted: wanted.parse().ok()? })
    }
}

// The messages are spelt out, so that rewording a constant fails a test.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_released_nodes_are_recognized() {
        assert!(is_level_not_reported("Broker 2 is down or has not reported yet. Run the new release"));
        assert!(!is_level_not_reported("Broker 2 only supports levels up to 1. Run the new release"));

        assert!(is_query_denied(
            "CLUSTER_AUTHORIZATION_FAILED: explain and trace need Describe on the cluster"
        ));
        assert!(!is_query_denied("TOPIC_AUTHORIZATION_FAILED: records need Read on the topic"));
    }

    #[test]
    fn kafkas_refusals_of_config_requests_are_recognized() {
        assert!(is_unexpected_broker_id("Unexpected broker id, expected 1 or empty string, but received 2"));
        assert_eq!(unknown_topic_key("Unknown topic config name: retention"), Some("retention"));

        let read_only = "Cannot update these configs dynamically: [node.id, log.dirs]";
        assert!(names_read_only_key(read_only, "log.dirs"));
        assert!(!names_read_only_key(read_only, "log.dir"));
        assert_eq!(unknown_topic_key(read_only), None);

        let too_many = "Dynamic thread count update validation failed for num.io.threads=20, value should not be \
                        greater than double the current value 8 for configuration Invalid dynamic configuration";
        let expected = ThreadCountRefusal { key: "num.io.threads", current: 8, wanted: 20 };
        assert_eq!(ThreadCountRefusal::in_message(too_many), Some(expected));
    }
}
