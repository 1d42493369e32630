//! The interface for validating configuration keys.

use std::collections::BTreeMap;
use std::fmt;

use minikafka_metadata::Record;
use minikafka_model::ErrorCode;
use minikafka_model::config::{ConfigSource, Resolved};

use crate::command::NamedResource;

/// One effective configuration value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// The value, or `None` if the key has no value or the value is secret.
    pub value: Option<String>,
    /// Whether the value is fixed while the cluster runs.
    pub read_only: bool,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether the value is secret.
    pub sensitive: bool,
}

/// A rejected configuration value, with Kafka's error code and message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigRefusal {
    /// `INVALID_CONFIG` or `INVALID_REQUEST`.
    pub code: ErrorCode,
    /// The error message.
    pub message: String,
}

/// Validates and resolves values using the key definitions and this node's static configuration.
pub trait ConfigRules: fmt::Debug + Send + Sync {
    /// Validates the value of a topic config.
    ///
    /// # Errors
    /// Returns an error if the key is unknown or the value is invalid.
    fn check_topic(&self, key: &str, value: &str) -> Result<(), ConfigRefusal>;

    /// Validates a dynamic value for one broker or, if `one_broker` is false, for all. `None` deletes it.
    ///
    /// # Errors
    /// Returns an error if the key is read-only or the value is invalid. Unknown keys are accepted.
    fn check_broker(&self, key: &str, value: Option<&str>, one_broker: bool) -> Result<(), ConfigRefusal>;

    /// The built-in value of a list key, from which an append or a subtraction starts. `None` for other keys.
    fn default_list(&self, resource: &NamedResource, key: &str) -> Option<&'static str>;

    /// Returns the effective value of a topic config. In order of precedence, that is the topic's override,
    /// the cluster's dynamic default, this node's static value, or the built-in default. `cluster` is keyed
    /// by broker config names, such as `log.cleanup.policy` for `cleanup.policy`.
    fn topic_value(
        &self,
        key: &str,
        topic: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Option<String>;

    /// All effective values of a topic, sorted by name, for the CreateTopics response.
    fn topic_entries(
        &self,
        topic: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Vec<ConfigEntry>;

    /// The static configuration of this node, if the rules are based on one.
    fn node_config(&self) -> Option<&Resolved> {
        None
    }

    /// The records that this node's configuration adds to a new cluster, such as its first credentials.
    fn initial_records(&self) -> &[Record] {
        &[]
    }
}
