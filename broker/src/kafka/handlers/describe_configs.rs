//! DescribeConfigs: lists the configs of topics, groups and this broker, with their sources (KIP-226).

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::{ConfigResource, Image, STATIC_CORDON};
use minikafka_model::ErrorCode;
use minikafka_model::config::{
    ConfigSource, Dynamic, GroupKey, KeyDef, Synonym, TopicValue, Update, broker_key, broker_keys,
    without_listener,
};
use minikafka_model::error_text::UNEXPECTED_BROKER_ID;
use minikafka_wire::describe_configs::{
    self as wire, ConfigEntry, ConfigResult, ConfigSynonym, DescribeConfigsRequest, DescribeConfigsResponse,
};

use super::group_configs;
use super::outcome::INVALID_REQUEST_MESSAGE;
use crate::kafka::cluster_view::check_topic_name;
use crate::settings::BrokerSettings;

// Kafka's codes for the types of config resources.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// Kafka's code for the source DYNAMIC_BROKER_LOGGER_CONFIG.
const LOGGER_SOURCE: i8 = 6;
/// Kafka's code for the config type STRING.
const STRING_TYPE: i8 = 2;

/// How many repeated resources one request may have. A repeat takes only a few bytes in the request, but
/// causes up to hundreds of entries in the response.
const MAX_REPEATS: usize = 100;
/// The longest string that Kafka's clients decode.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// The keys that are described like unknown ones, because Kafka's broker leaves them to its authorizer.
const AUTHORIZER_KEYS: [&str; 2] = ["allow.everyone.if.no.acl.found", "super.users"];
/// The keys for which Kafka lists no default among the synonyms.
const THROTTLE_RATES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// The error code and message of a resource that cannot be described.
type ResourceError = (ErrorCode, String);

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

    let mut seen = BTreeSet::new();
    let mut repeats = 0;
    let response = |resource: wire::ConfigResource| {
        // "1" and "01" name the same broker.
        let name = match (resource.resource_type, resource.resource_name.parse::<i32>()) {
            (BROKER, Ok(id)) => id.to_string(),
            _ => resource.resource_name.clone(),
        };
        let is_repeated = !seen.insert((resource.resource_type, name));
        if is_repeated {
            repeats += 1;
        }

        let entries = if !all_known {
            Err(invalid_request(INVALID_REQUEST_MESSAGE))
        } else if is_repeated && repeats > MAX_REPEATS {
            Err(invalid_request("The request repeats this resource. Name it once."))
        } else {
            resource_configs(&resource, image, settings, extras)
        };
        resource_result(resource, entries)
    };
    DescribeConfigsResponse {
        results: request.resources.into_iter().map(response).collect(),
        ..DescribeConfigsResponse::default()
    }
}

fn invalid_request(message: &str) -> ResourceError {
    (ErrorCode::InvalidRequest, message.to_owned())
}

/// Returns all configs of a resource.
fn resource_configs(
    resource: &wire::ConfigResource,
    image: &Image,
    settings: &BrokerSettings,
    extras: Extras,
) -> Result<Vec<ConfigEntry>, ResourceError> {
    let name = &resource.resource_name;
    match resource.resource_type {
        TOPIC => topic_configs(name, image, settings, extras),
        BROKER => broker_configs(name, image, settings, extras),
        BROKER_LOGGER => loggers(name, settings),
        CLIENT_METRICS if name.is_empty() => {
            Err(invalid_request("Client metrics subscription name must not be empty"))
        }
        CLIENT_METRICS => Ok(Vec::new()),
        GROUP if name.is_empty() => Err(invalid_request("Group name must not be empty")),
        GROUP => Ok(describe_group(name, image, settings, extras)),
        _ => Err(invalid_request(INVALID_REQUEST_MESSAGE)),
    }
}

/// Builds a resource's result. If the request names keys, only their entries are kept.
fn resource_result(
    resource: wire::ConfigResource,
    entries: Result<Vec<ConfigEntry>, ResourceError>,
) -> ConfigResult {
    let (code, message, mut configs) = match entries {
        Ok(configs) => (ErrorCode::None, String::new(), configs),
        Err((code, message)) => (code, message, Vec::new()),
    };
    if let Some(wanted) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
        let wanted: BTreeSet<&String> = wanted.iter().collect();
        configs.retain(|entry| wanted.contains(&entry.name));
    }

    for ConfigEntry { name, value, synonyms, .. } in &mut configs {
        abbreviate(name);
        value.iter_mut().for_each(abbreviate);
        for synonym in synonyms {
            abbreviate(&mut synonym.name);
            synonym.value.iter_mut().for_each(abbreviate);
        }
    }

    ConfigResult {
        error_code: code.code(),
        error_message: Some(message),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs,
    }
}

/// Shortens a name or value that is too long for clients to decode. Earlier releases could store those.
fn abbreviate(text: &mut String) {
    if text.len() > MAX_STRING_BYTES {
        *text = format!("{text:.255}... ({} bytes)", text.len());
    }
}

/// The dynamic configs of this broker, and the cluster's defaults.
fn dynamic<'a>(image: &'a Image, settings: &BrokerSettings) -> Dynamic<'a> {
    Dynamic {
        broker: image.configs(ConfigResource::Broker(settings.id)).map(|values| &**values),
        all: image.configs(ConfigResource::ClusterDefault).map(|values| &**values),
    }
}

fn topic_configs(
    name: &str,
    image: &Image,
    settings: &BrokerSettings,
    extras: Extras,
) -> Result<Vec<ConfigEntry>, ResourceError> {
    check_topic_name(name).map_err(|message| (ErrorCode::InvalidTopicException, message))?;
    let id = image.topic_id(name).ok_or((ErrorCode::UnknownTopicOrPartition, String::new()))?;
    let no_overrides = BTreeMap::new();
    let overrides = image.configs(ConfigResource::Topic(id)).map_or(&no_overrides, |overrides| &**overrides);
    let values = settings.config.topic_values(overrides, dynamic(image, settings));
    let entry = |config: TopicValue| ConfigEntry {
        read_only: false,
        synonyms: if extras.synonyms { synonyms(&config.synonyms) } else { Vec::new() },
        ..entry(config.key, config.value, config.source, extras)
    };
    Ok(values.into_iter().map(entry).collect())
}

fn describe_group(name: &str, image: &Image, settings: &BrokerSettings, extras: Extras) -> Vec<ConfigEntry> {
    let layers = broker_layers(image, settings);
    let describe = |key: &GroupKey| {
        let default = match broker_key(key.default) {
            Some(default) => describe_broker_key(default.name, &layers, extras),
            None => group_configs::built_in(key, extras.synonyms),
        };
        group_configs::describe(key, name, image, default)
    };
    GroupKey::ALL.iter().filter(|key| group_configs::is_listed(key, name, image)).map(describe).collect()
}

/// The broker settings from one source.
struct Layer<'a> {
    source: ConfigSource,
    values: BTreeMap<&'a str, &'a str>,
}

/// Returns this broker's settings, highest precedence first.
fn broker_layers<'a>(image: &'a Image, settings: &'a BrokerSettings) -> [Layer<'a>; 4] {
    // Group configs and the controller's cordon marker are stored as broker configs, but are not listed.
    let stored = |values: Option<&'a BTreeMap<String, String>>| {
        let values = values.into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
        values.filter(|(name, _)| GroupKey::group_of(name).is_none() && *name != STATIC_CORDON).collect()
    };
    let dynamic = dynamic(image, settings);

    // Static `minikafka.*` keys are left out. `/v1/config` lists them.
    let mut explicit: BTreeMap<_, _> =
        settings.config.explicit().filter(|(name, _)| !name.starts_with("minikafka.")).collect();
    if let Some(&id) = explicit.get("node.id") {
        explicit.insert("broker.id", id);
    }

    let with_default = broker_keys().filter(|key| !THROTTLE_RATES.contains(&key.name));
    let defaults = with_default.filter_map(|key| Some((key.name, key.default?))).collect();
    [
        Layer { source: ConfigSource::DynamicBroker, values: stored(dynamic.broker) },
        Layer { source: ConfigSource::DynamicDefaultBroker, values: stored(dynamic.all) },
        Layer { source: ConfigSource::StaticBroker, values: explicit },
        Layer { source: ConfigSource::Default, values: defaults },
    ]
}

/// Lists Kafka's public keys and every key that is set. An empty resource name stands for the whole cluster,
/// and lists only the dynamic cluster-wide defaults.
fn broker_configs(
    name: &str,
    image: &Image,
    settings: &BrokerSettings,
    extras: Extras,
) -> Result<Vec<ConfigEntry>, ResourceError> {
    let mut layers = Vec::from(broker_layers(image, settings));
    let mut names = BTreeSet::new();
    if name.is_empty() {
        layers.retain(|layer| layer.source == ConfigSource::DynamicDefaultBroker);
    } else {
        check_own_id(name, settings)?;
        names.extend(broker_keys().filter(|key| key.is_described()).map(|key| key.name));
    }

    let set = layers.iter().filter(|layer| layer.source != ConfigSource::Default);
    names.extend(set.flat_map(|layer| layer.values.keys().copied()));
    Ok(names.into_iter().map(|name| describe_broker_key(name, &layers, extras)).collect())
}

/// Checks that the resource name is this broker's id.
fn check_own_id(name: &str, settings: &BrokerSettings) -> Result<(), ResourceError> {
    let refused = |message| Err((ErrorCode::InvalidRequest, message));
    match name.parse::<i32>() {
        Ok(id) if id == settings.id.0 => Ok(()),
        Ok(id) => refused(format!(
            "{UNEXPECTED_BROKER_ID}, expected {} or empty string, but received {id}",
            settings.id
        )),
        Err(_) => refused(format!("Broker id must be an integer, but it is: {name}")),
    }
}

/// Describes a broker key, with or without a listener's prefix. An unknown key counts as sensitive.
fn describe_broker_key(name: &str, layers: &[Layer<'_>], extras: Extras) -> ConfigEntry {
    let base = without_listener(name);
    let key = broker_key(base).filter(|key| !AUTHORIZER_KEYS.contains(&key.name));
    let is_sensitive = key.is_none_or(KeyDef::is_secret);

    let names = if name == base { &[name][..] } else { &[name, base][..] };
    let found = layers.iter().flat_map(|layer| {
        names.iter().filter_map(move |name| Some((*name, *layer.values.get(name)?, layer.source)))
    });
    // `found` has the values in order of precedence. For a key with a listener's prefix, the prefixed value
    // wins over the plain key from any source, so the plain values before the first prefixed one are skipped.
    let found: Vec<_> = found.skip_while(|(found, ..)| *found != name).collect();
    let (value, source) = match found.first() {
        Some(&(_, value, source)) => (Some(value.to_owned()), source),
        None => (None, ConfigSource::Default),
    };

    let synonym = |&(name, value, source): &(&str, &str, ConfigSource)| ConfigSynonym {
        name: name.to_owned(),
        value: (!is_sensitive).then(|| value.to_owned()),
        source: source.code(),
    };
    let described = match key {
        Some(key) => entry(key, value, source, extras),
        None => ConfigEntry { config_source: source.code(), is_sensitive, ..ConfigEntry::default() },
    };
    ConfigEntry {
        name: name.to_owned(),
        read_only: broker_key(name).is_none_or(|key| key.update == Update::ReadOnly),
        synonyms: if extras.synonyms { found.iter().map(synonym).collect() } else { Vec::new() },
        ..described
    }
}

/// Builds the entry of a known key, without synonyms. A secret value is left out.
fn entry(key: &KeyDef, value: Option<String>, source: ConfigSource, extras: Extras) -> ConfigEntry {
    ConfigEntry {
        name: key.name.to_owned(),
        value: if key.is_secret() { None } else { value.map(|value| key.canonical(&value)) },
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
        .map(|synonym| ConfigSynonym {
            name: synonym.name.to_owned(),
            value: Some(synonym.value.clone()),
            source: synonym.source.code(),
        })
        .collect()
}

/// Reports the single log level of the process as Kafka's `root` logger.
fn loggers(name: &str, settings: &BrokerSettings) -> Result<Vec<ConfigEntry>, ResourceError> {
    check_own_id(name, settings)?;
    let level = tracing::level_filters::LevelFilter::current();
    let root = ConfigEntry {
        name: "root".to_owned(),
        value: Some(level.to_string().to_uppercase()),
        config_source: LOGGER_SOURCE,
        config_type: STRING_TYPE,
        ..ConfigEntry::default()
    };
    Ok(vec![root])
}
