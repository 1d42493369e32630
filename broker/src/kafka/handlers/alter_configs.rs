//! AlterConfigs and IncrementalAlterConfigs. The broker checks the broker id, security settings, the connection
//! limit and thread pool sizes, and applies log levels. Everything else is forwarded to the active controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_metadata::{ConfigResource as Overridden, Image};
use minikafka_model::config::keys::CORDONED_LOG_DIRS;
use minikafka_model::config::{
    Dynamic, EACH_ONCE, broker_key, check_changed_keys, check_dynamic_broker_value, is_security_key,
    is_store_key,
};
use minikafka_model::error_text::{THREAD_COUNT_REFUSED, UNEXPECTED_BROKER_ID};
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_proto::AdminCommand;
use minikafka_proto::cluster::config_resource::Of;
use minikafka_proto::cluster::{
    AlterConfigs, ChangedResource, ConfigChange, ConfigOperation, ConfigResource, IncrementalAlterConfigs,
    Outcomes, ReplacedResource, TopicConfig,
};
use minikafka_security::tls::ListenerTls;
use minikafka_wire::{alter_configs as legacy, incremental_alter_configs as wire};

use super::config_warnings::warn_for_resource;
use super::describe_configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use super::outcome::{ApiError, of_items};
use super::{group_configs, log_level};
use crate::controller_link::Forwarder;
use crate::settings::BrokerSettings;

/// Thread pool sizes. As in Kafka, one change may at most double or halve them.
const POOLS: [&str; 4] =
    ["background.threads", "num.io.threads", "num.recovery.threads.per.data.dir", "num.replica.fetchers"];

/// The provisional result of a valid group resource, which is not forwarded with the others.
const STORED_SEPARATELY: ApiError = (ErrorCode::None, None);

type Values = BTreeMap<String, String>;

/// Changes individual keys.
pub(crate) async fn incremental(
    request: wire::IncrementalAlterConfigsRequest,
    image: Arc<Image>,
    settings: Arc<BrokerSettings>,
    stores: Arc<[Arc<ListenerTls>]>,
    forwarder: Forwarder,
) -> wire::IncrementalAlterConfigsResponse {
    let broker = Broker { image: &image, settings: &settings, stores: &stores };
    let count = counted(request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())));
    let mut groups = Vec::new();
    let validate = |(index, it): (usize, &wire::ConfigResource)| {
        check_once(&count, it.resource_type, &it.resource_name)?;
        let delete = ConfigOperation::Delete as i8;
        let lacks = |it: &wire::ConfigChange| it.config_operation != delete && it.value.is_none();
        check_changed_keys(it.configs.iter().map(|it| (it.name.as_str(), lacks(it)))).map_err(invalid)?;
        // Kafka returns no message for an unknown operation.
        let changes: Option<Vec<ConfigChange>> = it.configs.iter().map(change).collect();
        if it.resource_type == BROKER_LOGGER {
            let changes = changes.ok_or((ErrorCode::UnknownServerError, None))?;
            return Err(log_level::change(&it.resource_name, &changes, request.validate_only, settings.id));
        }
        let resource = match broker.cordoned_by(it) {
            Some(id) => Target::Broker(Of::Broker(id.0)),
            None => broker.resource(it.resource_type, &it.resource_name)?,
        };
        let Some(changes) = changes else {
            return match resource {
                Target::Broker(_) => Err((ErrorCode::UnknownServerError, None)),
                Target::Topic(_) | Target::Group | Target::ClientMetrics => Ok(None),
            };
        };
        let of = match resource {
            Target::Topic(name) => Of::Topic(name),
            Target::Broker(of) => {
                check_lists(&changes, |key| broker_key(key).is_some())?;
                broker.check_security(&of, &changes)?;
                broker.check_reachable(&changes)?;
                broker.check_cordon(&changes)?;
                of
            }
            Target::Group => {
                reject_list_operations(&changes)?;
                groups.push((
                    index,
                    group_configs::translate(&it.resource_name, &changes, false, &image, &settings.config)?,
                ));
                return Err(STORED_SEPARATELY);
            }
            Target::ClientMetrics => return Err(client_metrics(&it.resource_name, &changes)),
        };
        broker.check_result(&of, changes.iter().map(|it| it.key.as_str()), |values| {
            for it in &changes {
                match (it.operation(), &it.value) {
                    (ConfigOperation::Set, Some(value)) => values.insert(it.key.clone(), value.clone()),
                    (ConfigOperation::Delete, _) => values.remove(&it.key),
                    _ => None,
                };
            }
        })?;
        Ok(Some(ChangedResource { resource: Some(ConfigResource { of: Some(of) }), changes }))
    };
    let validated = request.resources.iter().enumerate().map(validate).collect();
    let validate_only = request.validate_only;
    let command = |resources| IncrementalAlterConfigs { resources, validate_only };
    let mut results = forward_remaining(validated, command, &forwarder).await;
    group_configs::store(groups, validate_only, &mut results, &forwarder).await;
    let setting = [ConfigOperation::Set as i8, ConfigOperation::Append as i8];
    for (resource, (code, _)) in request.resources.iter().zip(&results) {
        if *code == ErrorCode::None && !validate_only {
            for config in resource.configs.iter().filter(|it| setting.contains(&it.config_operation)) {
                let (kind, value) = (resource.resource_type, config.value.as_deref().unwrap_or_default());
                warn_for_resource(&image, kind, &resource.resource_name, &config.name, value);
            }
        }
    }
    let response = |(it, (code, error_message)): (wire::ConfigResource, ApiError)| wire::ResourceResponse {
        error_code: code.code(),
        error_message,
        resource_type: it.resource_type,
        resource_name: it.resource_name,
    };
    wire::IncrementalAlterConfigsResponse {
        responses: request.resources.into_iter().zip(results).map(response).collect(),
        ..wire::IncrementalAlterConfigsResponse::default()
    }
}

/// Replaces all keys of a resource.
pub(crate) async fn replace(
    request: legacy::AlterConfigsRequest,
    image: Arc<Image>,
    settings: Arc<BrokerSettings>,
    stores: Arc<[Arc<ListenerTls>]>,
    forwarder: Forwarder,
) -> legacy::AlterConfigsResponse {
    let broker = Broker { image: &image, settings: &settings, stores: &stores };
    let count = counted(request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())));
    let mut groups = Vec::new();
    let validate = |(index, it): (usize, &legacy::ConfigResource)| {
        check_once(&count, it.resource_type, &it.resource_name)?;
        check_changed_keys(it.configs.iter().map(|it| (it.name.as_str(), it.value.is_none())))
            .map_err(invalid)?;
        let of = match broker.resource(it.resource_type, &it.resource_name)? {
            Target::Topic(name) => Of::Topic(name),
            Target::Broker(of) => {
                let changes = as_changes(&it.configs);
                broker.check_security(&of, &changes)?;
                broker.check_reachable(&changes)?;
                broker.check_cordon(&changes)?;
                of
            }
            Target::Group => {
                groups.push((
                    index,
                    group_configs::translate(
                        &it.resource_name,
                        &as_changes(&it.configs),
                        true,
                        &image,
                        &settings.config,
                    )?,
                ));
                return Err(STORED_SEPARATELY);
            }
            Target::ClientMetrics => return Err(client_metrics(&it.resource_name, &as_changes(&it.configs))),
        };
        let given = it.configs.iter().filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
        broker.check_result(&of, it.configs.iter().map(|it| it.name.as_str()), |values| {
            *values = given.collect();
        })?;
        let values =
            it.configs.iter().map(|it| TopicConfig { name: it.name.clone(), value: it.value.clone() });
        Ok(Some(ReplacedResource {
            resource: Some(ConfigResource { of: Some(of) }),
            values: values.collect(),
        }))
    };
    let validated = request.resources.iter().enumerate().map(validate).collect();
    let validate_only = request.validate_only;
    let mut results =
        forward_remaining(validated, |resources| AlterConfigs { resources, validate_only }, &forwarder).await;
    group_configs::store(groups, validate_only, &mut results, &forwarder).await;
    for (resource, (code, _)) in request.resources.iter().zip(&results) {
        if *code == ErrorCode::None && !validate_only {
            for config in &resource.configs {
                let (kind, value) = (resource.resource_type, config.value.as_deref().unwrap_or_default());
                warn_for_resource(&image, kind, &resource.resource_name, &config.name, value);
            }
        }
    }
    let response =
        |(it, (code, error_message)): (legacy::ConfigResource, ApiError)| legacy::ResourceResponse {
            error_code: code.code(),
            error_message,
            resource_type: it.resource_type,
            resource_name: it.resource_name,
        };
    legacy::AlterConfigsResponse {
        responses: request.resources.into_iter().zip(results).map(response).collect(),
        ..legacy::AlterConfigsResponse::default()
    }
}

type Counts<'a> = BTreeMap<(i8, &'a str), usize>;

fn counted<'a>(resources: impl Iterator<Item = (i8, &'a str)>) -> Counts<'a> {
    let mut count = Counts::new();
    resources.for_each(|resource| *count.entry(resource).or_default() += 1);
    count
}

fn check_once(count: &Counts<'_>, kind: i8, name: &str) -> Result<(), ApiError> {
    match count.get(&(kind, name)) {
        Some(2..) => Err(invalid(EACH_ONCE.to_owned())),
        _ => Ok(()),
    }
}

/// Forwards the resources that have no local result, and returns all results in request order. An `Ok(None)`,
/// which stands for an unknown operation, fails every resource that would be forwarded.
async fn forward_remaining<R, C: AdminCommand<Answer = Outcomes>>(
    validated: Vec<Result<Option<R>, ApiError>>,
    command: impl FnOnce(Vec<R>) -> C,
    forwarder: &Forwarder,
) -> Vec<ApiError> {
    let (mut results, mut resources) = (Vec::new(), Vec::new());
    let unknown = (ErrorCode::UnknownServerError, None);
    if validated.iter().any(|it| matches!(it, Ok(None))) {
        return validated.into_iter().map(|it| it.err().unwrap_or(unknown.clone())).collect();
    }
    for it in validated {
        match it {
            Ok(resource) => {
                resources.extend(resource);
                results.push(None);
            }
            Err(here) => results.push(Some(here)),
        }
    }
    let count = resources.len();
    let response = match count {
        0 => Vec::new(),
        _ => of_items(count, forwarder.forward_with_max_timeout(command(resources)).await),
    };
    let mut response = response.into_iter();
    results.into_iter().map(|here| here.or_else(|| response.next()).unwrap_or(unknown.clone())).collect()
}

/// Returns `None` for an unknown operation.
fn change(it: &wire::ConfigChange) -> Option<ConfigChange> {
    let operation = ConfigOperation::try_from(i32::from(it.config_operation)).ok()?;
    Some(ConfigChange { key: it.name.clone(), operation: operation.into(), value: it.value.clone() })
}

/// Rejects APPEND and SUBTRACT on unknown keys.
fn check_lists(changes: &[ConfigChange], known: impl Fn(&str) -> bool) -> Result<(), ApiError> {
    let list =
        |it: &&ConfigChange| matches!(it.operation(), ConfigOperation::Append | ConfigOperation::Subtract);
    match changes.iter().filter(list).find(|it| !known(&it.key)) {
        Some(it) => Err((ErrorCode::InvalidConfig, Some(format!("Unknown config name: {}", it.key)))),
        None => Ok(()),
    }
}

fn as_changes(values: &[legacy::ConfigValue]) -> Vec<ConfigChange> {
    let operation = ConfigOperation::Set.into();
    values
        .iter()
        .map(|it| ConfigChange { key: it.name.clone(), operation, value: it.value.clone() })
        .collect()
}

/// Rejects APPEND and SUBTRACT on a resource that has no list keys.
fn reject_list_operations(changes: &[ConfigChange]) -> Result<(), ApiError> {
    for it in changes {
        let word = match it.operation() {
            ConfigOperation::Append => "APPEND",
            ConfigOperation::Subtract => "SUBTRACT",
            ConfigOperation::Set | ConfigOperation::Delete => continue,
        };
        let text = format!("Can't {word} to key {} because its type is not LIST.", it.key);
        return Err((ErrorCode::InvalidConfig, Some(text)));
    }
    Ok(())
}

/// Client metrics are not supported, so every key is unknown. Deleting an unknown key succeeds.
fn client_metrics(name: &str, changes: &[ConfigChange]) -> ApiError {
    if let Err(error) = reject_list_operations(changes) {
        return error;
    }
    match changes.iter().find(|it| it.operation() != ConfigOperation::Delete) {
        _ if name.is_empty() => invalid("Subscription name can't be empty".to_owned()),
        None => (ErrorCode::None, None),
        Some(it) => invalid(format!("Unknown client metrics configuration: {}", it.key)),
    }
}

fn invalid(message: String) -> ApiError {
    (ErrorCode::InvalidRequest, Some(message))
}

/// A parsed config resource.
enum Target {
    Topic(String),
    /// One broker or all of them.
    Broker(Of),
    Group,
    ClientMetrics,
}

/// This broker's current configuration.
struct Broker<'a> {
    image: &'a Image,
    settings: &'a BrokerSettings,
    stores: &'a [Arc<ListenerTls>],
}

impl Broker<'_> {
    /// Parses a resource. The error is returned to the client.
    fn resource(&self, kind: i8, name: &str) -> Result<Target, ApiError> {
        match kind {
            TOPIC => Ok(Target::Topic(name.to_owned())),
            BROKER if name.is_empty() => Ok(Target::Broker(Of::AllBrokers(true))),
            BROKER => self.own_id(name).map(|id| Target::Broker(Of::Broker(id))),
            GROUP => Ok(Target::Group),
            CLIENT_METRICS => Ok(Target::ClientMetrics),
            _ => Err(invalid(format!("Unknown resource type {kind}"))),
        }
    }

    /// Returns the registered broker for which a change only sets `cordoned.log.dirs=*`. Any broker accepts
    /// that, so that one which is down can be cordoned.
    fn cordoned_by(&self, resource: &wire::ConfigResource) -> Option<BrokerId> {
        let [only] = resource.configs.as_slice() else { return None };
        let cordons = resource.resource_type == BROKER
            && only.name == CORDONED_LOG_DIRS.name()
            && only.config_operation == ConfigOperation::Set as i8
            && only.value.as_deref() == Some("*");
        let id = BrokerId(resource.resource_name.parse().ok()?);
        (cordons && self.image.broker(id).is_some()).then_some(id)
    }

    /// Rejects cordoned directories that this broker does not have. The controller does not know their paths.
    fn check_cordon(&self, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let adds = |it: &&ConfigChange| {
            it.key == CORDONED_LOG_DIRS.name()
                && matches!(it.operation(), ConfigOperation::Set | ConfigOperation::Append)
        };
        let dirs = changes.iter().filter(adds).flat_map(|it| it.value().split(',')).map(str::trim);
        let dirs: Vec<_> = dirs.filter(|dir| !dir.is_empty()).collect();
        self.settings.config.check_cordoned_dirs(&dirs).map_err(invalid)
    }

    /// Parses a broker id, which must be this broker's.
    fn own_id(&self, name: &str) -> Result<i32, ApiError> {
        let me = self.settings.id.0;
        match name.parse::<i32>() {
            Ok(id) if id == me => Ok(id),
            Ok(id) => Err(invalid(format!("{UNEXPECTED_BROKER_ID}, expected {me}, but received {id}"))),
            Err(_) => Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
        }
    }

    /// Rejects most security settings if this broker is secured. The controller knows only whether it is itself.
    fn check_security(&self, resource: &Of, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let one_broker = matches!(resource, Of::Broker(_));
        let set = changes.iter().filter(|it| it.operation() != ConfigOperation::Delete);
        for change in set.filter(|it| is_security_key(&it.key)) {
            // What Kafka refuses too gets Kafka's error.
            check_dynamic_broker_value(&change.key, change.value(), one_broker).map_err(invalid)?;
            let allowed = self.settings.config.check_dynamic_security(&change.key);
            allowed.map_err(|text| (ErrorCode::InvalidConfig, Some(text)))?;
        }
        Ok(())
    }

    /// Rejects a connection limit that no client could undo. With several listeners, the inter-broker
    /// listener stays open.
    fn check_reachable(&self, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let closes = |it: &ConfigChange| {
            it.key == "max.connections"
                && it.operation() == ConfigOperation::Set
                && it.value.as_deref().is_some_and(|value| value.trim().parse() == Ok(0))
        };
        if self.settings.listeners.len() > 1 || !changes.iter().any(closes) {
            return Ok(());
        }
        let text = format!(
            "max.connections=0 would close the only listener of broker {}, and no client could undo it. Use a \
             higher value, or give the inter-broker traffic a listener of its own.",
            self.settings.id
        );
        Err((ErrorCode::InvalidConfig, Some(text)))
    }

    /// Loads the stores of each listener whose keys are set or have changed.
    fn check_stores(&self, keys: &[&str], before: Option<&Values>, after: &Values) -> Result<(), ApiError> {
        let set = keys.iter().copied().filter(|key| is_store_key(key) && after.contains_key(*key));
        if let Some(key) = set.clone().find(|key| !self.stores.iter().any(|it| it.uses(key)))
            && self.settings.config.is_secured()
        {
            let text = format!("{key} names no TLS listener that serves clients or brokers");
            return Err((ErrorCode::InvalidConfig, Some(text)));
        }
        let removed = before.into_iter().flat_map(Values::keys).filter(|key| !after.contains_key(*key));
        let touched = set.chain(removed.map(String::as_str));
        let mut stores = self.stores.iter().filter(|it| touched.clone().any(|key| it.uses(key)));
        stores.try_for_each(|it| it.validate(after)).map_err(|error| invalid(error.to_string()))
    }

    /// Checks the values that `change`, which names `keys`, would leave: the stores must load, and each thread
    /// pool may at most double or halve.
    fn check_result<'k>(
        &self,
        resource: &Of,
        keys: impl Iterator<Item = &'k str>,
        change: impl FnOnce(&mut Values),
    ) -> Result<(), ApiError> {
        let of = |resource| self.image.configs(resource).map(|values| &**values);
        let (own, all) = (Overridden::Broker(self.settings.id), Overridden::ClusterDefault);
        let before = Dynamic { broker: of(own), all: of(all) };
        let changed = |of: Option<&Values>| {
            let mut values = of.cloned().unwrap_or_default();
            change(&mut values);
            values
        };
        let values;
        let after = match resource {
            Of::Topic(_) => return Ok(()),
            Of::Broker(_) => {
                values = changed(before.broker);
                self.check_stores(&keys.collect::<Vec<_>>(), before.broker, &values)?;
                Dynamic { broker: Some(&values), ..before }
            }
            Of::AllBrokers(_) => {
                values = changed(before.all);
                Dynamic { all: Some(&values), ..before }
            }
        };
        for key in POOLS {
            let (now, then) =
                (self.settings.config.int_now(key, before), self.settings.config.int_now(key, after));
            let problem = match then {
                // The controller rejects sizes below 1.
                ..1 => continue,
                _ if then < now / 2 => format!("value should be at least half the current value {now}"),
                _ if then > now * 2 => {
                    format!("value should not be greater than double the current value {now}")
                }
                _ => continue,
            };
            return Err(invalid(format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {THREAD_COUNT_REFUSED}{key}={then}, \
                 {problem} for configuration Invalid dynamic configuration"
            )));
        }
        Ok(())
    }
}
