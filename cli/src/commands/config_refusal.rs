//! Rewords a broker's refusal of a config change, and adds a hint on what to do instead.
//!
//! It recognises a refusal by its message. minikafka's brokers use Kafka's wording, because stock tools print
//! it, so this also works on Apache Kafka.

use minikafka_client::{ConfigChange, ConfigResource, Error};
use minikafka_command::Failure;
use minikafka_model::config::{Update, broker_key, redacted};
use minikafka_model::error_text::{ThreadCountRefusal, names_read_only_key, unknown_topic_key};

/// A config key, and what is to happen to it.
type Change = (String, ConfigChange);

/// Adds advice to three kinds of refusal: a read-only key, a thread count that changes too much at once, and
/// a broker key that was set on a topic. Any other error is converted as it is.
pub(super) fn explain(error: Error, resource: &ConfigResource, changes: &[Change]) -> Failure {
    let Error::Broker { error: refusal, .. } = &error else { return error.into() };
    let message = refusal.message.as_deref().unwrap_or_default();
    let plain = |problem: String| Failure::kafka(refusal.code, format!("{resource}: {problem}"));

    if let Some((key, change)) = changes.iter().find(|(key, _)| names_read_only_key(message, key)) {
        return plain(format!("{key} cannot change while a node runs"))
            .hint(how_to_set_at_start(key, change));
    }

    if let Some(ThreadCountRefusal { key, current, wanted }) = ThreadCountRefusal::in_message(message) {
        let limit = if wanted > current { "double" } else { "halve" };
        let steps: Vec<String> = steps(current, wanted).iter().map(u32::to_string).collect();
        return plain(format!("{key} is {current}, and one change can at most {limit} it, as in Kafka"))
            .hint(format!("set it to {}", steps.join(", then to ")));
    }

    if let Some(unknown) = unknown_topic_key(message)
        && let Some((key, change)) = changes.iter().find(|(key, _)| key == unknown)
        && let Some(definition) = broker_key(key)
    {
        let advice = match definition.update {
            Update::ReadOnly => how_to_set_at_start(key, change),
            Update::PerBroker => "set it with --broker ID".to_owned(),
            Update::ClusterWide => "set it with --all-brokers or --broker ID".to_owned(),
        };
        return Failure::from(error).hint(format!("it is a key of nodes, not of topics; {advice}"));
    }
    error.into()
}

/// Returns the hint for a key that only a restart can change, with the syntax for each kind of deployment.
fn how_to_set_at_start(key: &str, change: &ConfigChange) -> String {
    let value = match change {
        ConfigChange::Set(value) => redacted(key, value),
        ConfigChange::Unset => "VALUE",
    };
    let variable = key.replace('_', "__").replace('-', "___").replace('.', "_").to_ascii_uppercase();
    format!(
        "restart the nodes with the new value:\n    \
         a local cluster:    minikafka down, then minikafka up -X {key}={value}\n    \
         a properties file:  {key}={value}\n    \
         a container:        KAFKA_{variable}={value}"
    )
}

/// Returns the values that lead from `current` to `wanted`, where each step at most halves or doubles the
/// value. From 1 to 7, they are 2, 4 and 7.
pub(super) fn steps(mut current: u32, wanted: u32) -> Vec<u32> {
    let mut steps = Vec::new();
    while current != wanted {
        // Doubling 0 would make no progress, so the step from 0 may go to 1.
        current = wanted.clamp(current / 2, current.saturating_mul(2).max(1));
        steps.push(current);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_at_most_doubles_or_halves() {
        assert_eq!(steps(1, 4), [2, 4]);
        assert_eq!(steps(1, 7), [2, 4, 7]);
        assert_eq!(steps(9, 1), [4, 2, 1]);
        assert_eq!(steps(0, 2), [1, 2]);
    }
}
