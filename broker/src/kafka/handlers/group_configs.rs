//! Validates, stores and describes the configs of groups. [`GroupKey`] explains where they are stored.

use std::collections::BTreeSet;

use minikafka_metadata::{ConfigResource, Image};
use minikafka_model::ErrorCode;
use minikafka_model::config::{GroupKey, Resolved};
use minikafka_proto::cluster::config_resource::Of;
use minikafka_proto::cluster::{
    self, ChangedResource, ConfigChange, ConfigOperation, IncrementalAlterConfigs,
};
use minikafka_wire::describe_configs::{ConfigEntry, ConfigSynonym};

use super::outcome::{ApiError, of_items};
use crate::controller_link::Forwarder;

/// Kafka's number for the source DYNAMIC_GROUP_CONFIG.
const GROUP_SOURCE: i8 = 8;

/// Returns the groups that have a config.
pub(super) fn configured(image: &Image) -> BTreeSet<&str> {
    let stored = image.configs(ConfigResource::ClusterDefault).into_iter().flat_map(|values| values.keys());
    stored.filter_map(|name| GroupKey::group_of(name)).collect()
}

fn own_value<'a>(key: &GroupKey, group: &str, image: &'a Image) -> Option<&'a str> {
    image.config(ConfigResource::ClusterDefault, &key.stored_name(group))
}

/// Describes a group's key, given the entry of the broker key that supplies its default.
pub(super) fn describe(key: &GroupKey, group: &str, image: &Image, default: ConfigEntry) -> ConfigEntry {
    let mut entry = ConfigEntry { name: key.name.to_owned(), read_only: false, ..default };
    if let Some(value) = own_value(key, group, image) {
        (entry.value, entry.config_source) = (Some(value.to_owned()), GROUP_SOURCE);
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
    let touched = |key: &GroupKey| replace || changes.iter().any(|it| it.key == key.name);
    let new_value = |key: &GroupKey| set().find(|it| it.key == key.name)?.value.as_deref().map(str::trim);
    let mut translated = Vec::new();
    for key in GroupKey::ALL.iter().filter(|key| touched(key)) {
        let value = new_value(key).map(|text| parse(key, text, config)).transpose().map_err(invalid)?;
        let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
        translated.push(ConfigChange {
            key: key.stored_name(group),
            operation: operation.into(),
            value: value.map(|it| it.to_string()),
        });
    }
    let effective = |key: &GroupKey| {
        let text = if touched(key) { new_value(key) } else { own_value(key, group, image) };
        text.and_then(|text| text.parse().ok()).unwrap_or_else(|| config.int(key.default))
    };
    let (session, heartbeat) = (GroupKey::SESSION_TIMEOUT, GroupKey::HEARTBEAT_INTERVAL);
    if effective(&session) <= effective(&heartbeat) {
        return Err(invalid(format!("{} must be greater than {}", session.name, heartbeat.name)));
    }
    Ok(translated)
}

fn parse(key: &GroupKey, text: &str, config: &Resolved) -> Result<i64, String> {
    let (name, min, max) = (key.name, config.int(key.min), config.int(key.max));
    match text.parse::<i32>().map(i64::from) {
        Err(_) => Err(format!("Invalid value {text} for configuration {name}: Not a number of type INT")),
        Ok(value) if value < min => {
            Err(format!("{name} must be greater than or equal to {} ({min})", key.min))
        }
        Ok(value) if value > max => Err(format!("{name} must be less than or equal to {} ({max})", key.max)),
        Ok(value) => Ok(value),
    }
}

/// Stores the translated changes of each group, and sets the result at its index.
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
