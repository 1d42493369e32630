//! Computes the effective configuration of a topic.
//!
//! A key takes the first value that exists among: the value set on the topic, this broker's dynamic value,
//! the dynamic default of all brokers, the broker's static value, and the built-in default. As in Kafka's
//! DescribeConfigs, these candidates are called *synonyms*, because a broker key can have another name than
//! the topic key that it supplies: `log.retention.hours` is a synonym of `retention.ms`.

use std::collections::BTreeMap;
use std::fmt;

use super::effect::ignored_value;
use super::key::{BadValue, KeyDef};
use super::layers::nearest_key;
use super::resolved::{Dynamic, Resolved};
use super::table::{Row, Unit};
use super::{topic_key, topic_keys, topic_row};
use crate::error_text::UNKNOWN_TOPIC_KEY;

/// Where an effective value comes from; the numbers are those of DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// The topic's own value.
    Topic = 1,
    /// A broker's dynamic value.
    DynamicBroker = 2,
    /// The dynamic default of all brokers.
    DynamicDefaultBroker = 3,
    /// The node's file, environment or command line.
    StaticBroker = 4,
    /// Built in.
    Default = 5,
}

impl ConfigSource {
    /// The number in DescribeConfigs.
    pub const fn code(self) -> i8 {
        self as i8
    }
}

/// One of the settings that can supply a topic's value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    /// The topic or broker key.
    pub name: &'static str,
    /// The value, in the unit of that key.
    pub value: String,
    /// Where it was set.
    pub source: ConfigSource,
}

/// The value of a topic's key.
#[derive(Debug, Clone, PartialEq)]
pub struct TopicValue {
    pub key: &'static KeyDef,
    /// The effective value in [canonical](KeyDef::canonical) form, or `None` for null.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: ConfigSource,
    /// The settings that supply a value, highest precedence first.
    pub synonyms: Vec<Synonym>,
}

/// A rejected topic setting. The message matches Kafka's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicRefusal {
    /// No such key.
    UnknownKey {
        /// The key as written.
        key: String,
    },
    /// An invalid value.
    BadValue(BadValue),
}

impl fmt::Display for TopicRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TopicRefusal::UnknownKey { key } => write!(f, "{UNKNOWN_TOPIC_KEY}{key}"),
            TopicRefusal::BadValue(error) => error.fmt(f),
        }
    }
}

impl TopicRefusal {
    /// Returns the known key that an unknown key most likely misspells.
    pub fn nearest(&self) -> Option<&'static str> {
        match self {
            TopicRefusal::UnknownKey { key } => nearest_key(key),
            TopicRefusal::BadValue(_) => None,
        }
    }
}

/// Validates a topic setting.
///
/// # Errors
/// The key is unknown or the value is invalid.
pub fn check_topic(key: &str, value: &str) -> Result<(), TopicRefusal> {
    let definition = topic_key(key).ok_or_else(|| TopicRefusal::UnknownKey { key: key.to_owned() })?;
    definition.check(value).map_err(TopicRefusal::BadValue)
}

impl Resolved {
    /// Returns the effective value of a topic key, or `None` if there is no such key. `own` holds the values
    /// that are set on the topic itself.
    pub fn topic_value(
        &self,
        key: &str,
        own: &BTreeMap<String, String>,
        dynamic: Dynamic<'_>,
    ) -> Option<TopicValue> {
        let row = topic_row(key)?;
        let definition = &row.definition;
        let mut synonyms = self.synonyms(row, own, dynamic);
        // Skip values that minikafka ignores, such as `log.roll.ms=0`, so that the next synonym applies.
        synonyms.retain(|(synonym, _)| ignored_value(synonym.name, &synonym.value).is_none());

        let value = match synonyms.first() {
            Some((synonym, unit)) => Some(definition.canonical(&to_millis(&synonym.value, *unit))),
            None => definition.default.map(str::to_owned),
        };

        let synonyms =
            listed_synonyms(synonyms.into_iter().map(|(synonym, _)| synonym).collect(), row.broker_defaults);
        let source = synonyms.first().map_or(ConfigSource::Default, |primary| primary.source);
        Some(TopicValue { key: definition, value, source, synonyms })
    }

    /// Returns every setting that can supply the value of a topic key, highest precedence first.
    fn synonyms(
        &self,
        row: &Row,
        own: &BTreeMap<String, String>,
        dynamic: Dynamic<'_>,
    ) -> Vec<(Synonym, Unit)> {
        let mut synonyms = Vec::new();
        let name = row.definition.name;
        if let Some(value) = own.get(name) {
            synonyms.push((Synonym { name, value: value.clone(), source: ConfigSource::Topic }, Unit::Same));
        }

        for source in [
            ConfigSource::DynamicBroker,
            ConfigSource::DynamicDefaultBroker,
            ConfigSource::StaticBroker,
            ConfigSource::Default,
        ] {
            for &(name, unit) in row.broker_defaults {
                if let Some(value) = self.broker_value_from(source, name, dynamic) {
                    synonyms.push((Synonym { name, value: value.to_owned(), source }, unit));
                }
            }
        }
        synonyms
    }

    /// Returns the value that one source has for a broker key.
    fn broker_value_from<'a>(
        &'a self,
        source: ConfigSource,
        name: &str,
        dynamic: Dynamic<'a>,
    ) -> Option<&'a str> {
        match source {
            ConfigSource::Topic => None,
            ConfigSource::DynamicBroker => dynamic.broker?.get(name).map(String::as_str),
            ConfigSource::DynamicDefaultBroker => dynamic.all?.get(name).map(String::as_str),
            // An empty value counts: an empty `log.cleanup.policy` turns retention off.
            ConfigSource::StaticBroker => self.is_given(name).then(|| self.text(name).unwrap_or_default()),
            ConfigSource::Default => Resolved::default_of(name),
        }
    }

    /// Returns a topic's effective values, sorted by name. Keys that Kafka does not list are left out unless
    /// they are set, so that a tool can copy the result to Kafka.
    pub fn topic_values(&self, own: &BTreeMap<String, String>, dynamic: Dynamic<'_>) -> Vec<TopicValue> {
        let kafka_lists = |key: &KeyDef| key.is_described() && !key.name.starts_with("internal.");
        topic_keys()
            .filter_map(|key| self.topic_value(key.name, own, dynamic))
            .filter(|value| kafka_lists(value.key) || value.source != ConfigSource::Default)
            .collect()
    }
}

/// Reduces the synonyms to those that Kafka's DescribeConfigs lists.
///
/// The topic's own value is always listed. The broker's entries start at the first one for the primary key,
/// such as `log.retention.ms`. If only a fallback such as `log.retention.hours` is set, no broker entry is
/// listed and the value is reported as a default.
fn listed_synonyms(mut synonyms: Vec<Synonym>, broker_defaults: &[(&str, Unit)]) -> Vec<Synonym> {
    let topic_entries = synonyms.iter().take_while(|synonym| synonym.source == ConfigSource::Topic).count();
    let mut broker_entries = synonyms.split_off(topic_entries);
    let primary = broker_defaults.first().map(|(name, _)| *name);
    let first_listed = broker_entries.iter().position(|synonym| Some(synonym.name) == primary);
    broker_entries.drain(..first_listed.unwrap_or(broker_entries.len()));
    synonyms.extend(broker_entries);
    synonyms
}

/// Converts a value in minutes or hours to milliseconds. A negative number means "no limit" in every unit,
/// and stays as it is.
fn to_millis(value: &str, unit: Unit) -> String {
    let factor = match unit {
        Unit::Same => return value.to_owned(),
        Unit::Minutes => 60_000,
        Unit::Hours => 3_600_000,
    };
    match value.trim().parse::<i64>() {
        Ok(number) if number >= 0 => number.saturating_mul(factor).to_string(),
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Given, Source, resolve};
    use super::*;

    fn resolved(settings: &[(&str, &str)]) -> Resolved {
        let given = settings.iter().map(|(key, value)| Given {
            key: (*key).to_owned(),
            value: (*value).to_owned(),
            source: Source::CommandLine,
        });
        resolve(given).resolved
    }

    fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn chain(value: &TopicValue) -> Vec<String> {
        value.synonyms.iter().map(|s| format!("{}:{}={}", s.source.code(), s.name, s.value)).collect()
    }

    #[test]
    fn the_topic_overrides_dynamic_and_static_defaults() {
        let resolved = resolved(&[("min.insync.replicas", "2")]);
        let all = map(&[("min.insync.replicas", "3")]);
        let dynamic = Dynamic { broker: None, all: Some(&all) };
        let own = map(&[("min.insync.replicas", "1")]);
        let value = resolved.topic_value("min.insync.replicas", &own, dynamic).expect("a topic key");
        assert_eq!((value.value.as_deref(), value.source), (Some("1"), ConfigSource::Topic));
        assert_eq!(
            chain(&value),
            [
                "1:min.insync.replicas=1",
                "3:min.insync.replicas=3",
                "4:min.insync.replicas=2",
                "5:min.insync.replicas=1"
            ]
        );
        let value =
            resolved.topic_value("min.insync.replicas", &map(&[]), Dynamic::default()).expect("a key");
        assert_eq!((value.value.as_deref(), value.source), (Some("2"), ConfigSource::StaticBroker));
    }

    #[test]
    fn hours_and_minutes_become_milliseconds() {
        let plain = resolved(&[]);
        let none = map(&[]);
        let value = plain.topic_value("retention.ms", &none, Dynamic::default()).expect("a key");
        assert_eq!((value.value.as_deref(), value.source), (Some("604800000"), ConfigSource::Default));
        assert_eq!(chain(&value), [""; 0], "Kafka lists no synonym in this case");
        let hours = resolved(&[("log.retention.hours", "1"), ("log.retention.minutes", "2")]);
        let value = hours.topic_value("retention.ms", &none, Dynamic::default()).expect("a key");
        assert_eq!(value.value.as_deref(), Some("120000"), "minutes override hours");
        let millis = resolved(&[("log.retention.hours", "1"), ("log.retention.ms", "5")]);
        let value = millis.topic_value("retention.ms", &none, Dynamic::default()).expect("a key");
        assert_eq!((value.value.as_deref(), value.source), (Some("5"), ConfigSource::StaticBroker));
        assert_eq!(
            chain(&value),
            ["4:log.retention.ms=5", "4:log.retention.hours=1", "5:log.retention.hours=168"]
        );
        let forever = resolved(&[("log.retention.hours", "-1")]);
        let value = forever.topic_value("retention.ms", &none, Dynamic::default()).expect("a key");
        assert_eq!(value.value.as_deref(), Some("-1"));
    }

    #[test]
    fn every_topic_key_has_its_default() {
        let values = resolved(&[]).topic_values(&map(&[]), Dynamic::default());
        for value in &values {
            assert_eq!(value.value.as_deref(), value.key.default, "{}", value.key.name);
        }
        assert!(values.len() > 30);
    }

    #[test]
    fn error_messages_match_kafka() {
        let error = check_topic("no.such.config", "1").expect_err("unknown");
        assert_eq!(error.to_string(), "Unknown topic config name: no.such.config");
        let error = check_topic("min.insync.replica", "1").expect_err("unknown");
        assert_eq!(error.nearest(), Some("min.insync.replicas"));
        check_topic("retention.ms", "-1").expect("for ever");
    }
}
