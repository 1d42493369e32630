//! Validates, stores and describes the configs of groups.
//!
//! The metadata has no resource type for groups. A group's config is stored among the cluster-wide broker
//! defaults, under the *stored name* `group/ID/KEY` (see [`GroupKey::stored_name`]).

use std::collections::BTreeSet;

use minikafka_group::share::StartAt;
use minikafka_metadata::{ConfigResource, Image};
use minikafka_model::ErrorCode;
use minikafka_model::config::{Check, ConfigSource, GroupKey, GroupValue, Kind, Resolved, broker_key};
use minikafka_proto::cluster::config_resource::Of;
use minikafka_proto::cluster::{
    self, ChangedResource, ConfigChange, ConfigOperation, IncrementalAlterConfigs,
};
use minikafka_wire::describe_configs::{ConfigEntry, ConfigSynonym};

use super::outcome::{ApiError, of_items};
use crate::controller_link::Forwarder;

/// Kafka's number for the source DYNAMIC_GROUP_CONFIG.
const GROUP_SOURCE: i8 = 8;

/// Each session timeout with the heartbeat interval that it must exceed.
const TIMEOUTS_AND_INTERVALS: [(GroupKey, GroupKey); 2] = [
    (GroupKey::SESSION_TIMEOUT, GroupKey::HEARTBEAT_INTERVAL),
    (GroupKey::SHARE_SESSION_TIMEOUT, GroupKey::SHARE_HEARTBEAT_INTERVAL),
];

/// Returns the groups that have a config.
pub(super) fn configured(image: &Image) -> BTreeSet<&str> {
    let stored = image.configs(ConfigResource::ClusterDefault).into_iter().flat_map(|values| values.keys());
    stored.filter_map(|name| GroupKey::group_of(name)).collect()
}

/// The value that is set for this group, if any.
fn group_override<'a>(key: &GroupKey, group: &str, image: &'a Image) -> Option<&'a str> {
    image.config(ConfigResource::ClusterDefault, &key.stored_name(group))
}

/// Whether DescribeConfigs lists the key. An internal key is listed only if it is set for the group.
pub(super) fn is_listed(key: &GroupKey, group: &str, image: &Image) -> bool {
    broker_key(key.default).is_none_or(|default| default.is_described())
        || group_override(key, group, image).is_some()
}

/// Describes the built-in default of a group key, for keys whose default does not come from a broker key.
pub(super) fn built_in(key: &GroupKey, with_synonyms: bool) -> ConfigEntry {
    let name = key.name.to_owned();
    let value = Some(key.default.to_owned());
    let source = ConfigSource::Default.code();
    let synonyms = with_synonyms.then(|| ConfigSynonym { name: name.clone(), value: value.clone(), source });
    let kind = if key.value == GroupValue::Boolean { Kind::Boolean } else { Kind::String };
    ConfigEntry {
        name,
        value,
        config_source: source,
        synonyms: Vec::from_iter(synonyms),
        config_type: kind.code(),
        documentation: None,
        ..ConfigEntry::default()
    }
}

/// Describes a group's key, given the entry of the broker key that supplies its default.
pub(super) fn describe(key: &GroupKey, group: &str, image: &Image, default: ConfigEntry) -> ConfigEntry {
    let mut entry = ConfigEntry { name: key.name.to_owned(), read_only: false, ..default };
    if let Some(value) = group_override(key, group, image) {
        entry.value = Some(value.to_owned());
        entry.config_source = GROUP_SOURCE;
        if !entry.synonyms.is_empty() {
            entry.synonyms.insert(
                0,
                ConfigSynonym { name: entry.name.clone(), value: entry.value.clone(), source: GROUP_SOURCE },
            );
        }
    }
    entry
}

/// Validates changes to a group and translates them to stored names. `replace` also deletes the other keys.
pub(super) fn translate(
    group: &str,
    changes: &[ConfigChange],
    replace: bool,
    image: &Image,
    config: &Resolved,
) -> Result<Vec<ConfigChange>, ApiError> {
    let invalid = |text| (ErrorCode::InvalidConfig, Some(text));
    if group.is_empty() {
        return Err((ErrorCode::InvalidRequest, Some("Default group resources are not allowed.".to_owned())));
    }
    if group.len() > i16::MAX as usize {
        return Err((ErrorCode::InvalidGroupId, None));
    }

    let set = || changes.iter().filter(|it| it.operation() == ConfigOperation::Set);
    if let Some(unknown) = set().find(|it| GroupKey::ALL.iter().all(|key| key.name != it.key)) {
        return Err(invalid(format!("Unknown group config name: {}", unknown.key)));
    }

    // A key that the request touches without setting it is deleted.
    let is_changed = |key: &GroupKey| replace || changes.iter().any(|it| it.key == key.name);
    let new_value = |key: &GroupKey| set().find(|it| it.key == key.name)?.value.as_deref().map(str::trim);
    let mut translated = Vec::new();
    for key in GroupKey::ALL.iter().filter(|key| is_changed(key)) {
        let value = new_value(key).map(|text| parse(key, text, config)).transpose().map_err(invalid)?;
        let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
        translated.push(ConfigChange { key: key.stored_name(group), operation: operation.into(), value });
    }

    // After the change, each session timeout must still exceed its heartbeat interval.
    let effective = |key: &GroupKey| {
        let text = if is_changed(key) { new_value(key) } else { group_override(key, group, image) };
        text.and_then(|text| text.parse().ok()).unwrap_or_else(|| config.int(key.default))
    };
    for (session, heartbeat) in TIMEOUTS_AND_INTERVALS {
        if effective(&session) <= effective(&heartbeat) {
            return Err(invalid(format!("{} must be greater than {}", session.name, heartbeat.name)));
        }
    }
    Ok(translated)
}

/// Validates the value of a key. Returns the text to store, or an error message.
fn parse(key: &GroupKey, text: &str, config: &Resolved) -> Result<String, String> {
    let expected = match key.value {
        GroupValue::Int => return parse_number(key, text, config).map(|it| it.to_string()),
        GroupValue::Boolean if text.to_lowercase().parse::<bool>().is_ok() => return Ok(text.to_lowercase()),
        GroupValue::Boolean => "Expected value to be either true or false".to_owned(),
        GroupValue::OneOf(words) if words.contains(&text) => return Ok(text.to_owned()),
        GroupValue::OneOf(words) => format!("String must be one of: {}", words.join(", ")),
        GroupValue::OffsetReset if StartAt::parse(text).is_some() => return Ok(text.to_owned()),
        GroupValue::OffsetReset => {
            format!(
                "Invalid value `{text}` for configuration {}. The value must be either 'earliest', 'latest' or of \
                 the format 'by_duration:<PnDTnHnMn.nS>'.",
                key.name
            )
        }
    };
    Err(format!("Invalid value {text} for configuration {}: {expected}", key.name))
}

/// Parses an integer, and checks it against the range that the broker's configs allow for the key.
fn parse_number(key: &GroupKey, text: &str, config: &Resolved) -> Result<i64, String> {
    let name = key.name;
    let invalid = |reason: &str| format!("Invalid value {text} for configuration {name}: {reason}");
    let value = i64::from(text.parse::<i32>().map_err(|_| invalid("Not a number of type INT"))?);

    // The fixed minimum of the broker key that supplies the default also applies to the group key.
    if let Some(Check::AtLeast(least) | Check::Between(least, _)) = broker_key(key.default).map(|it| it.check)
        && value < least
    {
        return Err(invalid(&format!("Value must be at least {least}")));
    }

    let min = config.int(key.min);
    let max = config.int(key.max);
    if !(min..=max).contains(&value) {
        return Err(format!("{name} must be in the range {min} to {max} inclusive."));
    }
    Ok(value)
}

/// Stores the translated changes of all groups in one command. Each group comes with the index in `results`
/// that receives the command's result.
pub(super) async fn store(
    groups: Vec<(usize, Vec<ConfigChange>)>,
    validate_only: bool,
    results: &mut [ApiError],
    forwarder: &Forwarder,
) {
    if groups.is_empty() {
        return;
    }
    let (indexes, changes): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
    let resource = Some(cluster::ConfigResource { of: Some(Of::AllBrokers(true)) });
    let resources = vec![ChangedResource { resource, changes: changes.concat() }];
    let response =
        forwarder.forward_with_max_timeout(IncrementalAlterConfigs { resources, validate_only }).await;
    let result = of_items(1, response).remove(0);
    indexes.into_iter().for_each(|index| results[index] = result.clone());
}
