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
const THREAD_POOL_KEYS: [&str; 4] =
    ["background.threads", "num.io.threads", "num.recovery.threads.per.data.dir", "num.replica.fetchers"];

/// The placeholder result of a valid group resource. Group configs are forwarded in a command of their own,
/// by `group_configs::store`, which overwrites this with the real result.
const STORED_SEPARATELY: ApiError = (ErrorCode::None, None);

/// The dynamic configs of a broker or of the cluster, by key.
type Values = BTreeMap<String, String>;

/// The changes to each group, with the index of its resource in the request.
type GroupChanges = Vec<(usize, Vec<ConfigChange>)>;

/// The result of validating one resource:
///
/// - `Ok(Some(resource))`: forward it to the controller.
/// - `Ok(None)`: one of its changes has an unknown operation. See [`forward_remaining`].
/// - `Err(result)`: do not forward it, and respond with `result`. The code is NONE if the resource was
///   handled successfully in another way, as with a log level.
type Validated<R> = Result<Option<R>, ApiError>;

/// Handles IncrementalAlterConfigs, which changes individual keys.
pub(crate) async fn incremental(
    request: wire::IncrementalAlterConfigsRequest,
    image: Arc<Image>,
    settings: Arc<BrokerSettings>,
    stores: Arc<[Arc<ListenerTls>]>,
    forwarder: Forwarder,
) -> wire::IncrementalAlterConfigsResponse {
    let broker = Broker { image: &image, settings: &settings, stores: &stores };
    let count = occurrences(request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())));
    let mut groups = Vec::new();
    let validate_only = request.validate_only;
    let validate = |(index, resource): (usize, &wire::ConfigResource)| {
        check_not_repeated(&count, resource.resource_type, &resource.resource_name)?;
        validate_incremental(&broker, index, resource, validate_only, &mut groups)
    };
    let validated = request.resources.iter().enumerate().map(validate).collect();

    let command = |resources| IncrementalAlterConfigs { resources, validate_only };
    let mut results = forward_remaining(validated, command, &forwarder).await;
    group_configs::store(groups, validate_only, &mut results, &forwarder).await;

    let adding_ops = [ConfigOperation::Set as i8, ConfigOperation::Append as i8];
    for (resource, (code, _)) in request.resources.iter().zip(&results) {
        if *code == ErrorCode::None && !validate_only {
            for config in resource.configs.iter().filter(|it| adding_ops.contains(&it.config_operation)) {
                let value = config.value.as_deref().unwrap_or_default();
                let name = &resource.resource_name;
                warn_for_resource(&image, resource.resource_type, name, &config.name, value);
            }
        }
    }

    let response =
        |(resource, (code, error_message)): (wire::ConfigResource, ApiError)| wire::ResourceResponse {
            error_code: code.code(),
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        };
    wire::IncrementalAlterConfigsResponse {
        responses: request.resources.into_iter().zip(results).map(response).collect(),
        ..wire::IncrementalAlterConfigsResponse::default()
    }
}

/// Validates one resource of IncrementalAlterConfigs. A log level is changed here, and a group's changes are
/// added to `groups`.
fn validate_incremental(
    broker: &Broker<'_>,
    index: usize,
    resource: &wire::ConfigResource,
    validate_only: bool,
    groups: &mut GroupChanges,
) -> Validated<ChangedResource> {
    let name = &resource.resource_name;
    let delete = ConfigOperation::Delete as i8;
    let lacks_value = |it: &wire::ConfigChange| it.config_operation != delete && it.value.is_none();
    check_changed_keys(resource.configs.iter().map(|it| (it.name.as_str(), lacks_value(it))))
        .map_err(invalid)?;

    // Kafka returns no message for an unknown operation.
    let changes: Option<Vec<ConfigChange>> = resource.configs.iter().map(parse_change).collect();
    if resource.resource_type == BROKER_LOGGER {
        let changes = changes.ok_or((ErrorCode::UnknownServerError, None))?;
        return Err(log_level::change(name, &changes, validate_only, broker.settings.id));
    }

    let target = match broker.cordon_target(resource) {
        Some(id) => Target::Broker(Of::Broker(id.0)),
        None => broker.resource(resource.resource_type, name)?,
    };
    let Some(changes) = changes else {
        return match target {
            Target::Broker(_) => Err((ErrorCode::UnknownServerError, None)),
            Target::Topic(_) | Target::Group | Target::ClientMetrics => Ok(None),
        };
    };

    let of = match target {
        Target::Topic(name) => Of::Topic(name),
        Target::Broker(of) => {
            check_list_keys_known(&changes, |key| broker_key(key).is_some())?;
            broker.check_changes(&of, &changes)?;
            of
        }
        Target::Group => {
            reject_list_operations(&changes)?;
            let stored =
                group_configs::translate(name, &changes, false, broker.image, &broker.settings.config)?;
            groups.push((index, stored));
            return Err(STORED_SEPARATELY);
        }
        Target::ClientMetrics => return Err(client_metrics_result(name, &changes)),
    };

    let keys = changes.iter().map(|it| it.key.as_str());
    broker.check_resulting_config(&of, keys, |values| set_and_delete(&changes, values))?;
    Ok(Some(ChangedResource { resource: Some(ConfigResource { of: Some(of) }), changes }))
}

/// Applies the SET and DELETE operations among `changes`.
fn set_and_delete(changes: &[ConfigChange], values: &mut Values) {
    for change in changes {
        match (change.operation(), &change.value) {
            (ConfigOperation::Set, Some(value)) => values.insert(change.key.clone(), value.clone()),
            (ConfigOperation::Delete, _) => values.remove(&change.key),
            _ => None,
        };
    }
}

/// Handles AlterConfigs, which replaces all keys of a resource.
pub(crate) async fn replace(
    request: legacy::AlterConfigsRequest,
    image: Arc<Image>,
    settings: Arc<BrokerSettings>,
    stores: Arc<[Arc<ListenerTls>]>,
    forwarder: Forwarder,
) -> legacy::AlterConfigsResponse {
    let broker = Broker { image: &image, settings: &settings, stores: &stores };
    let count = occurrences(request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())));
    let mut groups = Vec::new();
    let validate = |(index, resource): (usize, &legacy::ConfigResource)| {
        check_not_repeated(&count, resource.resource_type, &resource.resource_name)?;
        validate_replacement(&broker, index, resource, &mut groups)
    };
    let validated = request.resources.iter().enumerate().map(validate).collect();

    let validate_only = request.validate_only;
    let command = |resources| AlterConfigs { resources, validate_only };
    let mut results = forward_remaining(validated, command, &forwarder).await;
    group_configs::store(groups, validate_only, &mut results, &forwarder).await;

    for (resource, (code, _)) in request.resources.iter().zip(&results) {
        if *code == ErrorCode::None && !validate_only {
            for config in &resource.configs {
                let value = config.value.as_deref().unwrap_or_default();
                let name = &resource.resource_name;
                warn_for_resource(&image, resource.resource_type, name, &config.name, value);
            }
        }
    }

    let response =
        |(resource, (code, error_message)): (legacy::ConfigResource, ApiError)| legacy::ResourceResponse {
            error_code: code.code(),
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name,
        };
    legacy::AlterConfigsResponse {
        responses: request.resources.into_iter().zip(results).map(response).collect(),
        ..legacy::AlterConfigsResponse::default()
    }
}

/// Validates one resource of AlterConfigs. A group's changes are added to `groups`.
fn validate_replacement(
    broker: &Broker<'_>,
    index: usize,
    resource: &legacy::ConfigResource,
    groups: &mut GroupChanges,
) -> Validated<ReplacedResource> {
    let legacy::ConfigResource { resource_name: name, configs, .. } = resource;
    check_changed_keys(configs.iter().map(|it| (it.name.as_str(), it.value.is_none()))).map_err(invalid)?;

    let of = match broker.resource(resource.resource_type, name)? {
        Target::Topic(name) => Of::Topic(name),
        Target::Broker(of) => {
            broker.check_changes(&of, &as_changes(configs))?;
            of
        }
        Target::Group => {
            let changes = as_changes(configs);
            let stored =
                group_configs::translate(name, &changes, true, broker.image, &broker.settings.config)?;
            groups.push((index, stored));
            return Err(STORED_SEPARATELY);
        }
        Target::ClientMetrics => return Err(client_metrics_result(name, &as_changes(configs))),
    };

    let given = configs.iter().filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
    let keys = configs.iter().map(|it| it.name.as_str());
    broker.check_resulting_config(&of, keys, |values| *values = given.collect())?;

    let values = configs.iter().map(|it| TopicConfig { name: it.name.clone(), value: it.value.clone() });
    Ok(Some(ReplacedResource { resource: Some(ConfigResource { of: Some(of) }), values: values.collect() }))
}

/// How often a request names each resource, by type and name.
type Counts<'a> = BTreeMap<(i8, &'a str), usize>;

fn occurrences<'a>(resources: impl Iterator<Item = (i8, &'a str)>) -> Counts<'a> {
    let mut count = Counts::new();
    resources.for_each(|resource| *count.entry(resource).or_default() += 1);
    count
}

/// Rejects a resource that the request names more than once.
fn check_not_repeated(count: &Counts<'_>, kind: i8, name: &str) -> Result<(), ApiError> {
    match count.get(&(kind, name)) {
        Some(2..) => Err(invalid(EACH_ONCE.to_owned())),
        _ => Ok(()),
    }
}

/// Forwards the resources that have no local result, and returns all results in request order. An `Ok(None)`,
/// which stands for an unknown operation, fails every resource that would be forwarded.
async fn forward_remaining<R, C: AdminCommand<Answer = Outcomes>>(
    validated: Vec<Validated<R>>,
    command: impl FnOnce(Vec<R>) -> C,
    forwarder: &Forwarder,
) -> Vec<ApiError> {
    let unknown = (ErrorCode::UnknownServerError, None);
    if validated.iter().any(|it| matches!(it, Ok(None))) {
        return validated.into_iter().map(|it| it.err().unwrap_or(unknown.clone())).collect();
    }

    let mut results = Vec::new();
    let mut resources = Vec::new();
    for entry in validated {
        match entry {
            Ok(resource) => {
                resources.extend(resource);
                results.push(None);
            }
            Err(local) => results.push(Some(local)),
        }
    }

    // The controller's results fill the gaps between the local ones, in order.
    let count = resources.len();
    let response = match count {
        0 => Vec::new(),
        _ => of_items(count, forwarder.forward_with_max_timeout(command(resources)).await),
    };
    let mut response = response.into_iter();
    results.into_iter().map(|local| local.or_else(|| response.next()).unwrap_or(unknown.clone())).collect()
}

/// Converts a change for the controller. Returns `None` for an unknown operation.
fn parse_change(change: &wire::ConfigChange) -> Option<ConfigChange> {
    let operation = ConfigOperation::try_from(i32::from(change.config_operation)).ok()?;
    Some(ConfigChange { key: change.name.clone(), operation: operation.into(), value: change.value.clone() })
}

/// Rejects APPEND and SUBTRACT on unknown keys.
fn check_list_keys_known(changes: &[ConfigChange], known: impl Fn(&str) -> bool) -> Result<(), ApiError> {
    let list =
        |it: &&ConfigChange| matches!(it.operation(), ConfigOperation::Append | ConfigOperation::Subtract);
    match changes.iter().filter(list).find(|it| !known(&it.key)) {
        Some(it) => Err((ErrorCode::InvalidConfig, Some(format!("Unknown config name: {}", it.key)))),
        None => Ok(()),
    }
}

/// Turns the values of an AlterConfigs request into SET operations.
fn as_changes(values: &[legacy::ConfigValue]) -> Vec<ConfigChange> {
    let operation = ConfigOperation::Set.into();
    values
        .iter()
        .map(|it| ConfigChange { key: it.name.clone(), operation, value: it.value.clone() })
        .collect()
}

/// Rejects APPEND and SUBTRACT on a resource that has no list keys.
fn reject_list_operations(changes: &[ConfigChange]) -> Result<(), ApiError> {
    for change in changes {
        let word = match change.operation() {
            ConfigOperation::Append => "APPEND",
            ConfigOperation::Subtract => "SUBTRACT",
            ConfigOperation::Set | ConfigOperation::Delete => continue,
        };
        let text = format!("Can't {word} to key {} because its type is not LIST.", change.key);
        return Err((ErrorCode::InvalidConfig, Some(text)));
    }
    Ok(())
}

/// Returns the result of changing a client metrics resource. Client metrics are not supported, so every key
/// is unknown. Deleting an unknown key succeeds.
fn client_metrics_result(name: &str, changes: &[ConfigChange]) -> ApiError {
    if let Err(error) = reject_list_operations(changes) {
        return error;
    }
    if name.is_empty() {
        return invalid("Subscription name can't be empty".to_owned());
    }
    match changes.iter().find(|it| it.operation() != ConfigOperation::Delete) {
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
            BROKER => self.parse_own_id(name).map(|id| Target::Broker(Of::Broker(id))),
            GROUP => Ok(Target::Group),
            CLIENT_METRICS => Ok(Target::ClientMetrics),
            _ => Err(invalid(format!("Unknown resource type {kind}"))),
        }
    }

    /// If the resource's only change is `cordoned.log.dirs=*` for a registered broker, returns that broker.
    /// Any broker accepts this change, so that a broker can be cordoned while it is down.
    fn cordon_target(&self, resource: &wire::ConfigResource) -> Option<BrokerId> {
        let [only] = resource.configs.as_slice() else { return None };
        let cordons = resource.resource_type == BROKER
            && only.name == CORDONED_LOG_DIRS.name()
            && only.config_operation == ConfigOperation::Set as i8
            && only.value.as_deref() == Some("*");
        let id = BrokerId(resource.resource_name.parse().ok()?);
        (cordons && self.image.broker(id).is_some()).then_some(id)
    }

    /// Checks the changes to the configs of one broker or of all.
    fn check_changes(&self, resource: &Of, changes: &[ConfigChange]) -> Result<(), ApiError> {
        self.check_security(resource, changes)?;
        self.check_reachable(changes)?;
        self.check_cordon(changes)
    }

    /// Rejects cordoned directories that this broker does not have. The controller does not know their paths.
    fn check_cordon(&self, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let adds = |change: &&ConfigChange| {
            change.key == CORDONED_LOG_DIRS.name()
                && matches!(change.operation(), ConfigOperation::Set | ConfigOperation::Append)
        };
        let dirs = changes.iter().filter(adds).flat_map(|it| it.value().split(',')).map(str::trim);
        let dirs: Vec<_> = dirs.filter(|dir| !dir.is_empty()).collect();
        self.settings.config.check_cordoned_dirs(&dirs).map_err(invalid)
    }

    /// Parses a broker id, which must be this broker's.
    fn parse_own_id(&self, name: &str) -> Result<i32, ApiError> {
        let me = self.settings.id.0;
        match name.parse::<i32>() {
            Ok(id) if id == me => Ok(id),
            Ok(id) => Err(invalid(format!("{UNEXPECTED_BROKER_ID}, expected {me}, but received {id}"))),
            Err(_) => Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
        }
    }

    /// On a secured broker, rejects the security settings that cannot change at run time. The controller
    /// cannot check this, because it knows only its own security settings.
    fn check_security(&self, resource: &Of, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let one_broker = matches!(resource, Of::Broker(_));
        let set = changes.iter().filter(|it| it.operation() != ConfigOperation::Delete);
        for change in set.filter(|it| is_security_key(&it.key)) {
            // Kafka's own check comes first, so that a value that Kafka also refuses gets Kafka's error.
            check_dynamic_broker_value(&change.key, change.value(), one_broker).map_err(invalid)?;
            let allowed = self.settings.config.check_dynamic_security(&change.key);
            allowed.map_err(|text| (ErrorCode::InvalidConfig, Some(text)))?;
        }
        Ok(())
    }

    /// Rejects `max.connections=0` on a broker with one listener, because no client could connect to undo it.
    /// With several listeners, the inter-broker listener stays open.
    fn check_reachable(&self, changes: &[ConfigChange]) -> Result<(), ApiError> {
        let closes = |change: &ConfigChange| {
            change.key == "max.connections"
                && change.operation() == ConfigOperation::Set
                && change.value.as_deref().is_some_and(|value| value.trim().parse() == Ok(0))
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

    /// Checks that a change leaves the TLS stores loadable, for each listener whose store keys it sets or
    /// removes. `keys` are those in the request. `before` and `after` are this broker's dynamic configs.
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

    /// Applies `change` to a copy of the resource's configs, and checks the result: the TLS stores must load,
    /// and each thread pool may at most double or halve. `keys` are those that the request names.
    fn check_resulting_config<'k>(
        &self,
        resource: &Of,
        keys: impl Iterator<Item = &'k str>,
        change: impl FnOnce(&mut Values),
    ) -> Result<(), ApiError> {
        let overrides = |resource| self.image.configs(resource).map(|values| &**values);
        let before = Dynamic {
            broker: overrides(Overridden::Broker(self.settings.id)),
            all: overrides(Overridden::ClusterDefault),
        };
        let changed = |current: Option<&Values>| {
            let mut values = current.cloned().unwrap_or_default();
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
        self.check_pool_sizes(before, after)
    }

    /// Rejects a thread pool that would grow to more than double, or shrink to less than half.
    fn check_pool_sizes(&self, before: Dynamic<'_>, after: Dynamic<'_>) -> Result<(), ApiError> {
        for key in THREAD_POOL_KEYS {
            let old = self.settings.config.int_now(key, before);
            let new = self.settings.config.int_now(key, after);
            let problem = match new {
                // The controller rejects sizes below 1.
                ..1 => continue,
                _ if new < old / 2 => format!("value should be at least half the current value {old}"),
                _ if new > old * 2 => {
                    format!("value should not be greater than double the current value {old}")
                }
                _ => continue,
            };
            return Err(invalid(format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {THREAD_COUNT_REFUSED}{key}={new}, \
                 {problem} for configuration Invalid dynamic configuration"
            )));
        }
        Ok(())
    }
}
