//! Logs warnings for accepted settings that are risky or have no effect. Kafka's responses have no field for
//! warnings.

use minikafka_metadata::Image;
use minikafka_model::config::{Scope, setting_risk, setting_warning};

use super::describe_configs::{BROKER, TOPIC};
use crate::settings::THROTTLE_MARKER_PREFIX;

pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// Warns about one setting of a topic.
pub(super) fn warn_for_topic(topic: &str, replication_factor: Option<usize>, key: &str, value: &str) {
    let warning =
        setting_warning(Scope::Topic, key, value).or_else(|| setting_risk(key, value, replication_factor));
    if let Some(warning) = warning {
        tracing::warn!("topic {topic}: {warning}");
    }
}

/// Warns about one setting of a resource in an AlterConfigs or IncrementalAlterConfigs request.
pub(super) fn warn_for_resource(image: &Image, resource_type: i8, name: &str, key: &str, value: &str) {
    let (scope, label) = match resource_type {
        TOPIC => {
            let partition = image.topic_by_name(name).and_then(|topic| topic.partitions.values().next());
            return warn_for_topic(name, partition.map(|it| it.replicas.len()), key, value);
        }
        BROKER if name.is_empty() => (Scope::ClusterDefault, "all brokers"),
        // The keys with this prefix are markers that `minikafka cluster` sets for its own throttles.
        BROKER if !key.starts_with(THROTTLE_MARKER_PREFIX) => (Scope::Broker, "broker "),
        _ => return,
    };
    if let Some(warning) = setting_warning(scope, key, value).or_else(|| setting_risk(key, value, None)) {
        tracing::warn!("{label}{name}: {warning}");
    }
}
