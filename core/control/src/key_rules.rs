//! Validates configuration using the key definitions and this node's static configuration.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::command::NamedResource;
use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::config::{
    Dynamic, Kind, Resolved, broker_key, check_dynamic_broker_value, check_topic, topic_key,
};

use crate::config_rules::{ConfigEntry, ConfigRefusal, ConfigRules};

/// [`ConfigRules`] for the keys defined in `minikafka_model`. Error codes and messages match Kafka 4.4.
#[derive(Debug, Clone)]
pub struct KeyRules {
    config: Arc<Resolved>,
    initial_records: Vec<Record>,
}

impl KeyRules {
    /// The rules of the node with this configuration.
    pub fn new(config: Arc<Resolved>) -> KeyRules {
        KeyRules { config, initial_records: Vec::new() }
    }

    /// Sets the result of [`ConfigRules::initial_records`].
    #[must_use]
    pub fn with_initial_records(self, initial_records: Vec<Record>) -> KeyRules {
        KeyRules { initial_records, ..self }
    }
}

impl ConfigRules for KeyRules {
    fn node_config(&self) -> Option<&Resolved> {
        Some(&self.config)
    }

    fn initial_records(&self) -> &[Record] {
        &self.initial_records
    }

    fn check_topic(&self, key: &str, value: &str) -> Result<(), ConfigRefusal> {
        check_topic(key, value)
            .map_err(|refusal| ConfigRefusal { code: ErrorCode::InvalidConfig, message: refusal.to_string() })
    }

    /// Validates a dynamic value for one broker, or for all. Deleting a key (`None`) is always allowed.
    fn check_broker(&self, key: &str, value: Option<&str>, one_broker: bool) -> Result<(), ConfigRefusal> {
        let Some(value) = value else { return Ok(()) };
        check_dynamic_broker_value(key, value, one_broker)
            .map_err(|message| ConfigRefusal { code: ErrorCode::InvalidRequest, message })?;
        self.config
            .check_dynamic_security(key)
            .map_err(|message| ConfigRefusal { code: ErrorCode::InvalidConfig, message })
    }

    /// The built-in value of a list key, which may be empty. `None` if the key is unknown or not a list.
    fn default_list(&self, resource: &NamedResource, key: &str) -> Option<&'static str> {
        let definition = match resource {
            NamedResource::Topic(_) => topic_key(key),
            NamedResource::Broker(_) | NamedResource::ClusterDefault => broker_key(key),
        };
        match definition {
            Some(definition) if definition.kind == Kind::List => Some(definition.default.unwrap_or_default()),
            _ => None,
        }
    }

    /// A key's effective value: the topic's override, the cluster's dynamic default, this node's static value
    /// or the built-in default, in that order. The overrides of single brokers do not count.
    fn topic_value(
        &self,
        key: &str,
        topic: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Option<String> {
        let dynamic = Dynamic { broker: None, all: Some(cluster) };
        self.config.topic_value(key, topic, dynamic)?.value
    }

    /// All effective values of a topic for the CreateTopics response, with secret values left out.
    fn topic_entries(
        &self,
        topic: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Vec<ConfigEntry> {
        let dynamic = Dynamic { broker: None, all: Some(cluster) };
        self.config
            .topic_values(topic, dynamic)
            .into_iter()
            .map(|value| ConfigEntry {
                name: value.key.name.to_owned(),
                value: if value.key.is_secret() { None } else { value.value },
                read_only: false,
                source: value.source,
                sensitive: value.key.is_secret(),
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::config::{ConfigSource, Given, GroupKey, STANDARD_AUTHORIZER, Source, resolve};

    use super::*;

    fn rules(settings: &[(&str, &str)]) -> KeyRules {
        let given = settings.iter().map(|(key, value)| Given {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
            source: Source::CommandLine,
        });
        KeyRules::new(Arc::new(resolve(given).resolved))
    }

    fn text(result: Result<(), ConfigRefusal>) -> (i16, String) {
        result.map_or_else(|refusal| (refusal.code.code(), refusal.message), |()| (0, String::new()))
    }

    /// The expected errors were recorded from Kafka 4.4 (oracle cases create.config.* and configs.inc.*).
    #[test]
    fn refusals_are_kafkas() {
        let rules = rules(&[]);
        let topic = |key, value| text(rules.check_topic(key, value));
        assert_eq!(topic("no.such.key", "1"), (40, "Unknown topic config name: no.such.key".into()));
        assert_eq!(
            topic("log.retention.ms", "1"),
            (40, "Unknown topic config name: log.retention.ms".into())
        );
        assert_eq!(
            topic("retention.ms", "soon"),
            (40, "Invalid value soon for configuration retention.ms: Not a number of type LONG".into())
        );
        assert_eq!(
            topic("min.insync.replicas", "0"),
            (40, "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1".into())
        );
        assert_eq!(
            topic("unclean.leader.election.enable", "maybe"),
            (
                40,
                "Invalid value maybe for configuration unclean.leader.election.enable: Expected value to be \
                 either true or false"
                    .into()
            )
        );
        assert_eq!(
            topic("segment.bytes", "13"),
            (40, "Invalid value 13 for configuration segment.bytes: Value must be at least 1048576".into())
        );
        assert_eq!(
            topic("compression.type", "rar"),
            (
                40,
                "Invalid value rar for configuration compression.type: String must be one of: uncompressed, \
                 zstd, lz4, snappy, gzip, producer"
                    .into()
            )
        );
        let broker = |key, value, one| text(rules.check_broker(key, Some(value), one));
        assert_eq!(
            broker("node.id", "5", true),
            (42, "Cannot update these configs dynamically: [node.id]".into())
        );
        assert_eq!(
            broker("listeners", "x", false),
            (
                42,
                "Cannot update these configs at default cluster level, broker id must be specified: \
                 [listeners]"
                    .into()
            )
        );
        assert_eq!(
            broker("message.max.bytes", "abc", false),
            (42, "Invalid value abc for configuration message.max.bytes: Not a number of type INT".into())
        );
        assert_eq!(broker("no.such", "x", true), (0, String::new()));
    }

    #[test]
    fn the_name_of_a_group_does_not_make_its_config_a_security_setting() {
        let rules = rules(&[("authorizer.class.name", STANDARD_AUTHORIZER)]);
        let code = |key: &str| text(rules.check_broker(key, Some("50000"), false)).0;
        assert_eq!(code("ssl.client.auths"), 40);
        for group in ["auth-service", "a/ssl.b", "listener.name.a.sasl.b"] {
            assert_eq!(code(&GroupKey::SESSION_TIMEOUT.stored_name(group)), 0, "{group}");
        }
    }

    #[test]
    fn the_controllers_own_file_counts() {
        let rules = rules(&[("min.insync.replicas", "2")]);
        let none = BTreeMap::new();
        assert_eq!(rules.topic_value("min.insync.replicas", &none, &none).as_deref(), Some("2"));
        let entries = rules.topic_entries(&none, &none);
        assert_eq!(entries.len(), 37, "as many as Kafka 4.4 answers");
        let entry = entries.iter().find(|entry| entry.name == "min.insync.replicas").expect("a topic key");
        assert_eq!(entry.source, ConfigSource::StaticBroker);
        let broker = |key| rules.default_list(&NamedResource::ClusterDefault, key);
        assert_eq!((broker("log.cleanup.policy"), broker("num.io.threads")), (Some("delete"), None));
    }
}
