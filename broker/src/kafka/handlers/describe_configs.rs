//! DescribeConfigs: lists the configs of topics, groups and this broker, with their sources (KIP-226).

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::{ConfigResource, Image, STATIC_CORDON};
use minikafka_model::ErrorCode;
use minikafka_model::config::{
    ConfigSource, Dynamic, GroupKey, KeyDef, Resolved, Synonym, TopicValue, Update, broker_key, is_store_key,
};
use minikafka_wire::describe_configs::{
    self as wire, ConfigEntry, ConfigResult, ConfigSynonym, DescribeConfigsRequest, DescribeConfigsResponse,
};

use super::group_configs;
use super::outcome::INVALID_REQUEST_MESSAGE;
use crate::kafka::cluster_view::check_topic_name;
use crate::settings::BrokerSettings;

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// How often one request may name a resource again. Each few bytes of it cause up to hundreds of entries.
const MAX_REPEATS: usize = 100;
/// The longest string that Kafka's clients decode.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

type Refused = (ErrorCode, String);

/// The optional parts of the response.
#[derive(Clone, Copy)]
struct Extras {
    synonyms: bool,
    documentation: bool,
}

/// Describes each resource independently.
pub(crate) fn handle(
    request: DescribeConfigsRequest,
    image: &Image,
    settings: &BrokerSettings,
) -> DescribeConfigsResponse {
    let extras = Extras { synonyms: request.include_synonyms, documentation: request.include_documentation };
    // As in Kafka, an unknown resource type fails the entire request.
    let known = |kind| matches!(kind, TOPIC | BROKER | BROKER_LOGGER | CLIENT_METRICS | GROUP);
    let all_known = request.resources.iter().all(|resource| known(resource.resource_type));
    let (mut seen, mut repeats) = (BTreeSet::new(), 0);
    let response = |resource: wire::ConfigResource| {
        let name = match (resource.resource_type, resource.resource_name.parse::<i32>()) {
            (BROKER, Ok(id)) => id.to_string(),
            _ => resource.resource_name.clone(),
        };
        let repeated = !seen.insert((resource.resource_type, name));
        repeats += usize::from(repeated);
        let entries = match resource.resource_type {
            _ if !all_known => Err((ErrorCode::InvalidRequest, INVALID_REQUEST_MESSAGE.to_owned())),
            _ if repeated && repeats > MAX_REPEATS => Err((
                ErrorCode::InvalidRequest,
                "The request repeats this resource. Name it once.".to_owned(),
            )),
            TOPIC => of_topic(&resource.resource_name, image, settings, extras),
            BROKER => of_broker(&resource.resource_name, image, settings, extras),
            BROKER_LOGGER => loggers(&resource.resource_name, settings),
            CLIENT_METRICS if resource.resource_name.is_empty() => Err((
                ErrorCode::InvalidRequest,
                "Client metrics subscription name must not be empty".to_owned(),
            )),
            GROUP if resource.resource_name.is_empty() => {
                Err((ErrorCode::InvalidRequest, "Group name must not be empty".to_owned()))
            }
            GROUP => Ok(of_group(&resource.resource_name, image, settings, extras)),
            CLIENT_METRICS => Ok(Vec::new()),
            _ => Err((ErrorCode::InvalidRequest, INVALID_REQUEST_MESSAGE.to_owned())),
        };
        let (code, message, mut configs) = match entries {
            Ok(configs) => (ErrorCode::None, String::new(), configs),
            Err((code, message)) => (code, message, Vec::new()),
        };
        if let Some(wanted) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
            let wanted: BTreeSet<&String> = wanted.iter().collect();
            configs.retain(|entry| wanted.contains(&entry.name));
        }
        for ConfigEntry { name, value, synonyms, .. } in &mut configs {
            let synonyms = synonyms.iter_mut().flat_map(|it| it.value.iter_mut().chain([&mut it.name]));
            synonyms.chain(value).chain([name]).for_each(abbreviate);
        }
        ConfigResult {
            error_code: code.code(),
            error_message: Some(message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
            configs,
        }
    };
    DescribeConfigsResponse {
        results: request.resources.into_iter().map(response).collect(),
        ..DescribeConfigsResponse::default()
    }
}

/// Shortens a name or value that an earlier release stored and that would make the response unreadable.
fn abbreviate(text: &mut String) {
    if text.len() > MAX_STRING_BYTES {
        *text = format!("{text:.255}... ({} bytes)", text.len());
    }
}

fn dynamic<'a>(image: &'a Image, settings: &BrokerSettings) -> Dynamic<'a> {
    Dynamic {
        broker: image.configs(ConfigResource::Broker(settings.id)).map(|values| &**values),
        all: image.configs(ConfigResource::ClusterDefault).map(|values| &**values),
    }
}

fn of_topic(
    name: &str,
    image: &Image,
    settings: &BrokerSettings,
    extras: Extras,
) -> Result<Vec<ConfigEntry>, Refused> {
    check_topic_name(name).map_err(|message| (ErrorCode::InvalidTopicException, message))?;
    let id = image.topic_id(name).ok_or((ErrorCode::UnknownTopicOrPartition, String::new()))?;
    let nothing = BTreeMap::new();
    let own = image.configs(ConfigResource::Topic(id)).map_or(&nothing, |own| &**own);
    let values = settings.config.topic_values(own, dynamic(image, settings));
    let entry = |it: TopicValue| ConfigEntry {
        read_only: false,
        synonyms: if extras.synonyms { synonyms(&it.synonyms) } else { Vec::new() },
        ..entry(it.key, it.value, it.source, extras)
    };
    Ok(values.into_iter().map(entry).collect())
}

fn of_group(name: &str, image: &Image, settings: &BrokerSettings, extras: Extras) -> Vec<ConfigEntry> {
    let describe = |key: &GroupKey| {
        let default = match broker_key(key.default) {
            Some(default) => of_broker_key(default, &settings.config, dynamic(image, settings), extras),
            None => group_configs::built_in(key, extras.synonyms),
        };
        group_configs::describe(key, name, image, default)
    };
    GroupKey::ALL.iter().map(describe).collect()
}

fn of_broker(
    name: &str,
    image: &Image,
    settings: &BrokerSettings,
    extras: Extras,
) -> Result<Vec<ConfigEntry>, Refused> {
    if name.is_empty() {
        let all = image.configs(ConfigResource::ClusterDefault);
        let set = all.into_iter().flat_map(|values| values.iter());
        return Ok(set
            .filter(|(key, _)| GroupKey::group_of(key).is_none())
            .map(|(key, value)| set_live(key, value, ConfigSource::DynamicDefaultBroker, extras))
            .collect());
    }
    own_name(name, settings)?;
    let dynamic = dynamic(image, settings);
    let config = &settings.config;
    let is_set =
        |name: &str| [dynamic.broker, dynamic.all].into_iter().flatten().any(|it| it.contains_key(name));
    let described = config.entries().filter(|(key, _)| key.is_described() || is_set(key.name));
    let known = described.map(|(key, _)| of_broker_key(key, config, dynamic, extras));
    let set = dynamic.broker.into_iter().flat_map(|values| values.iter());
    let unknown = set.filter(|(key, _)| broker_key(key).is_none() && *key != STATIC_CORDON);
    let unknown = unknown.map(|(key, value)| set_live(key, value, ConfigSource::DynamicBroker, extras));
    let per_listener =
        config.listener_entries().filter(|(name, ..)| !is_set(name)).map(|(name, key, value)| ConfigEntry {
            name: name.to_owned(),
            ..entry(key, value.text().map(str::to_owned), ConfigSource::StaticBroker, extras)
        });
    Ok(known.chain(per_listener).chain(unknown).collect())
}

/// Describes one dynamic value. Kafka accepts unknown keys and treats them as sensitive.
fn set_live(key: &str, value: &str, source: ConfigSource, extras: Extras) -> ConfigEntry {
    let known =
        broker_key(key).or_else(|| broker_key(key.splitn(4, '.').nth(3).filter(|_| is_store_key(key))?));
    let value = Some(value.to_owned()).filter(|_| known.is_some_and(|key| !key.is_secret()));
    let synonym = ConfigSynonym { name: key.to_owned(), value: value.clone(), source: source.code() };
    let synonyms = if extras.synonyms { vec![synonym] } else { Vec::new() };
    match known {
        Some(known) => ConfigEntry { name: key.to_owned(), synonyms, ..entry(known, value, source, extras) },
        None => ConfigEntry {
            name: key.to_owned(),
            config_source: source.code(),
            is_sensitive: true,
            synonyms,
            ..ConfigEntry::default()
        },
    }
}

/// Checks that the resource name is this broker's id.
fn own_name(name: &str, settings: &BrokerSettings) -> Result<(), Refused> {
    let refused = |message| Err((ErrorCode::InvalidRequest, message));
    match name.parse::<i32>() {
        Ok(id) if id == settings.id.0 => Ok(()),
        Ok(id) => refused(format!(
            "Unexpected broker id, expected {} or empty string, but received {id}",
            settings.id
        )),
        Err(_) => refused(format!("Broker id must be an integer, but it is: {name}")),
    }
}

fn of_broker_key(
    key: &'static KeyDef,
    config: &Resolved,
    dynamic: Dynamic<'_>,
    extras: Extras,
) -> ConfigEntry {
    let mut places: Vec<Synonym> = Vec::new();
    let mut put = |value: Option<&str>, source| {
        places.extend(value.map(|value| Synonym { name: key.name, value: value.to_owned(), source }));
    };
    let in_map = |values: Option<&BTreeMap<String, String>>| values.and_then(|it| it.get(key.name)).cloned();
    put(in_map(dynamic.broker).as_deref(), ConfigSource::DynamicBroker);
    put(in_map(dynamic.all).as_deref(), ConfigSource::DynamicDefaultBroker);
    // `broker.id` is an alias of `node.id`.
    let given = if key.name == "broker.id" { "node.id" } else { key.name };
    if config.is_given(given) {
        put(config.text(given), ConfigSource::StaticBroker);
    }
    put(key.default, ConfigSource::Default);
    let (value, source) = match places.first() {
        Some(first) => (Some(first.value.clone()), first.source),
        None => (None, ConfigSource::Default),
    };
    ConfigEntry {
        read_only: key.update == Update::ReadOnly,
        synonyms: if extras.synonyms && !key.is_secret() { synonyms(&places) } else { Vec::new() },
        ..entry(key, value, source, extras)
    }
}

fn entry(key: &KeyDef, value: Option<String>, source: ConfigSource, extras: Extras) -> ConfigEntry {
    ConfigEntry {
        name: key.name.to_owned(),
        value: value.filter(|_| !key.is_secret()).map(|value| key.canonical(&value)),
        read_only: false,
        config_source: source.code(),
        is_sensitive: key.is_secret(),
        synonyms: Vec::new(),
        config_type: key.kind.code(),
        documentation: extras.documentation.then(|| documentation(key)),
    }
}

fn documentation(key: &KeyDef) -> String {
    match key.default {
        Some(default) => format!("{} ({}), by default {default}", key.name, key.kind.name()),
        None => format!("{} ({}), without a default", key.name, key.kind.name()),
    }
}

fn synonyms(places: &[Synonym]) -> Vec<ConfigSynonym> {
    places
        .iter()
        .map(|it| ConfigSynonym {
            name: it.name.to_owned(),
            value: Some(it.value.clone()),
            source: it.source.code(),
        })
        .collect()
}

/// Reports the single log level of the process as Kafka's `root` logger.
fn loggers(name: &str, settings: &BrokerSettings) -> Result<Vec<ConfigEntry>, Refused> {
    own_name(name, settings)?;
    let level = tracing::level_filters::LevelFilter::current();
    let root = ConfigEntry {
        name: "root".to_owned(),
        value: Some(level.to_string().to_uppercase()),
        config_source: 6,
        config_type: 2,
        ..ConfigEntry::default()
    };
    Ok(vec![root])
}
