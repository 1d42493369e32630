//! Configuration: the tables of keys, validation, and the effective values for nodes and topics.
//!
//! [`resolve`] merges the settings from a file, the environment and the command line, and reports all
//! problems at once. [`Resolved::get`] reads one of the typed [`keys`], and [`Resolved::topic_value`]
//! resolves a key for a topic.
//!
//! Each key is one row of `broker_keys.rs`, `minikafka_keys.rs` or `topic_keys.rs`, in the notation of
//! `table.rs`.

mod broker_keys;
mod changes;
mod documentation;
mod effect;
mod group_keys;
mod key;
pub mod keys;
mod layers;
mod listeners;
mod minikafka_keys;
mod resolved;
mod risks;
mod security;
mod source;
mod syntax;
mod table;
mod topic;
mod topic_keys;
mod typed_key;

pub use changes::{EACH_ONCE, check_changed_keys, check_compaction_lags, check_dynamic_broker_value};
pub use documentation::{documentation, reference};
pub use effect::{
    RACK_AWARE_SELECTOR, STANDARD_AUTHORIZER, STORE_KEYS, Scope, UNSECURED_VALIDATOR, is_security_key,
    is_store_key, min_isr_warning, setting_warning, topic_no_effect,
};
pub use group_keys::{GroupKey, GroupValue};
pub use key::{BadValue, Check, KeyDef, Kind, Update};
pub use layers::{Given, Problem, Resolution, nearest_key, resolve};
pub use listeners::{Listener, Roles, Voter};
pub use resolved::{Dynamic, Resolved, Value};
pub use risks::{quorum_risk, setting_risk};
pub use security::SecurityProtocol;
pub use source::{Note, Source};
pub use syntax::{
    check_pem_value, is_key_like, log_dirs_value, misspelled_key, split_address, split_log_dirs,
};
use table::{Row, find_row};
pub use topic::{ConfigSource, Synonym, TopicRefusal, TopicValue, check_topic};
pub use typed_key::{Key, List, Setting, Text, TopicKey};

/// Returns the broker and controller keys: Kafka's, then minikafka's, each sorted by name.
pub fn broker_keys() -> impl Iterator<Item = &'static KeyDef> {
    broker_keys::ROWS.iter().chain(minikafka_keys::ROWS).map(|row| &row.definition)
}

/// Returns the topic keys, sorted by name.
pub fn topic_keys() -> impl Iterator<Item = &'static KeyDef> {
    topic_keys::ROWS.iter().map(|row| &row.definition)
}

/// Looks up a broker or controller key.
pub fn broker_key(name: &str) -> Option<&'static KeyDef> {
    broker_row(name).map(|row| &row.definition)
}

/// Looks up a topic key.
pub fn topic_key(name: &str) -> Option<&'static KeyDef> {
    topic_row(name).map(|row| &row.definition)
}

fn broker_row(name: &str) -> Option<&'static Row> {
    find_row(broker_keys::ROWS, name).or_else(|| find_row(minikafka_keys::ROWS, name))
}

fn topic_row(name: &str) -> Option<&'static Row> {
    find_row(topic_keys::ROWS, name)
}

impl KeyDef {
    /// Whether DescribeConfigs lists the key even if it is not set.
    pub fn is_described(&self) -> bool {
        let is_internal = broker_row(self.name).is_some_and(|row| row.is_internal);
        !self.name.starts_with("minikafka.") && !is_internal
    }
}

/// Returns the `KEY` of `listener.name.LISTENER.[MECHANISM.]KEY`. Any other name is returned unchanged.
pub fn without_listener(name: &str) -> &str {
    syntax::ListenerKey::parse(name).map_or(name, |prefixed| prefixed.key)
}

/// The text that is shown in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// Whether the value of a broker, topic or stored group key must not be shown. As in Kafka, this includes
/// unknown keys.
pub fn is_secret(name: &str) -> bool {
    if GroupKey::from_stored_name(name).is_some() {
        return false;
    }
    let name = without_listener(name);
    broker_key(name).or_else(|| topic_key(name)).is_none_or(KeyDef::is_secret)
}

/// Returns the value of a key for a log or other output: [`HIDDEN`] if it [is secret](is_secret).
pub fn redacted<'a>(name: &str, value: &'a str) -> &'a str {
    if is_secret(name) { HIDDEN } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_sorted_and_their_defaults_are_values() {
        for table in [broker_keys::ROWS, minikafka_keys::ROWS, topic_keys::ROWS] {
            assert!(table.is_sorted_by(|a, b| a.definition.name < b.definition.name));
            for Row { definition: key, .. } in table {
                match key.default {
                    // An empty default means unset, and need not be a valid value.
                    None | Some("") => {}
                    Some(default) => key.check(default).unwrap_or_else(|error| panic!("{error}")),
                }
            }
        }
        for (broker, _) in topic_keys::ROWS.iter().flat_map(|row| row.broker_defaults) {
            assert!(broker_key(broker).is_some(), "{broker}");
        }
    }

    #[test]
    fn error_messages_match_kafka() {
        let refusal = |key: &str, value: &str| {
            topic_key(key)
                .or_else(|| broker_key(key))
                .expect("a key")
                .check(value)
                .expect_err("bad")
                .to_string()
        };
        assert_eq!(
            refusal("min.insync.replicas", "zero"),
            "Invalid value zero for configuration min.insync.replicas: Not a number of type INT"
        );
        assert_eq!(
            refusal("cleanup.policy", "shred"),
            "Invalid value shred for configuration cleanup.policy: String must be one of: compact, delete"
        );
        assert_eq!(
            refusal("num.replica.fetchers", "0"),
            "Invalid value 0 for configuration num.replica.fetchers: Value must be at least 1"
        );
        assert!(refusal("segment.bytes", "99999999999").ends_with("Not a number of type INT"));
        assert!(refusal("min.cleanable.dirty.ratio", "1.5").ends_with("Value must be no more than 1"));
        assert!(
            refusal("min.cleanable.dirty.ratio", "99999999999")
                .starts_with("Invalid value 9.9999999999E10 for")
        );
        assert!(refusal("flush.ms", " x ").starts_with("Invalid value  x  for"), "as it was written");
        assert!(refusal("segment.bytes", " 007 ").starts_with("Invalid value 7 for"), "as it was read");
        assert_eq!(
            refusal("cleanup.policy", "compact,"),
            "Configuration 'cleanup.policy' values must not be empty."
        );
        let throttled = "follower.replication.throttled.replicas";
        assert!(refusal(throttled, "*,1:1").starts_with("Invalid value [*, 1:1] for"));
    }

    #[test]
    fn values_have_a_canonical_form() {
        let canonical = |key, value| topic_key(key).expect("a key").canonical(value);
        assert_eq!(canonical("cleanup.policy", " compact , delete,compact"), "compact,delete");
        assert_eq!(
            (canonical("flush.ms", "+5"), canonical("preallocate", "FALSE")),
            ("5".to_owned(), "false".to_owned())
        );
        assert_eq!(canonical("min.cleanable.dirty.ratio", "1e-5"), "1.0E-5");
    }
}
