//! Describes and alters topic, broker and group configs.

use std::fmt::Display;
use std::sync::Arc;

use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::describe_configs::{self, DescribeConfigsRequest, DescribeConfigsResponse};
use minikafka_wire::incremental_alter_configs::{self, IncrementalAlterConfigsRequest};
use minikafka_wire::list_config_resources::ListConfigResourcesRequest;

use super::handle::{Admin, RetryPolicy};
use crate::connection::{Connection, Lane};
use crate::deadline::one_call;
use crate::error::{BrokerError, Error};

/// A resource that has configs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ConfigResource {
    /// A topic.
    Topic(String),
    /// A broker. Requests go directly to it.
    Broker(BrokerId),
    /// The dynamic defaults of all brokers.
    ClusterDefault,
    /// The log levels of a broker. Requests go directly to it.
    BrokerLogger(BrokerId),
    /// A group, which need not exist.
    Group(String),
}

// The protocol's resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const GROUP: i8 = 32;

// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

impl ConfigResource {
    /// The resource type and name on the wire.
    fn to_wire(&self) -> (i8, String) {
        match self {
            ConfigResource::Topic(name) => (TOPIC, name.clone()),
            ConfigResource::Broker(id) => (BROKER, id.to_string()),
            ConfigResource::ClusterDefault => (BROKER, String::new()),
            ConfigResource::BrokerLogger(id) => (BROKER_LOGGER, id.to_string()),
            ConfigResource::Group(id) => (GROUP, id.clone()),
        }
    }

    /// The broker that must get the requests, or `None` if any broker will do.
    fn owner(&self) -> Option<BrokerId> {
        match self {
            ConfigResource::Broker(id) | ConfigResource::BrokerLogger(id) => Some(*id),
            ConfigResource::Topic(_) | ConfigResource::ClusterDefault | ConfigResource::Group(_) => None,
        }
    }
}

impl Display for ConfigResource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ConfigResource::Topic(name) => write!(f, "topic {name}"),
            ConfigResource::Broker(id) => write!(f, "broker {id}"),
            ConfigResource::ClusterDefault => f.write_str("all brokers"),
            ConfigResource::BrokerLogger(id) => write!(f, "the loggers of broker {id}"),
            ConfigResource::Group(id) => write!(f, "group {id}"),
        }
    }
}

/// Where a value comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigSource {
    /// Set on the topic.
    Topic,
    /// Set dynamically on one broker.
    DynamicBroker,
    /// Set dynamically as the default for all brokers.
    DynamicDefaultBroker,
    /// From the broker's configuration file.
    StaticBroker,
    /// Built in.
    #[default]
    Default,
    /// A log level.
    BrokerLogger,
    /// Set on the group.
    Group,
    /// A source that this client does not recognize.
    Other(i8),
}

impl ConfigSource {
    fn from_wire(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::Topic,
            2 => ConfigSource::DynamicBroker,
            3 => ConfigSource::DynamicDefaultBroker,
            4 => ConfigSource::StaticBroker,
            5 => ConfigSource::Default,
            6 => ConfigSource::BrokerLogger,
            8 => ConfigSource::Group,
            other => ConfigSource::Other(other),
        }
    }
}

/// The value that one source defines for a config.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigSynonym {
    /// The name of the key in this source.
    pub name: String,
    /// The value in this source.
    pub value: Option<String>,
    /// The source that defines the value.
    pub source: ConfigSource,
}

/// A config key with its effective value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// The value, or `None` if it is sensitive or the key has no value.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: ConfigSource,
    /// Whether it cannot be changed while the broker runs.
    pub read_only: bool,
    /// Whether it is secret.
    pub sensitive: bool,
    /// Every source that defines a value, highest precedence first.
    pub synonyms: Vec<ConfigSynonym>,
}

impl ConfigEntry {
    fn from_wire(entry: describe_configs::ConfigEntry) -> ConfigEntry {
        let synonyms = entry.synonyms.into_iter().map(|synonym| ConfigSynonym {
            name: synonym.name,
            value: synonym.value,
            source: ConfigSource::from_wire(synonym.source),
        });
        ConfigEntry {
            name: entry.name,
            value: entry.value,
            source: ConfigSource::from_wire(entry.config_source),
            read_only: entry.read_only,
            sensitive: entry.is_sensitive,
            synonyms: synonyms.collect(),
        }
    }
}

/// A change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets the value on this resource.
    Set(String),
    /// Removes the value, so that the next source applies.
    Unset,
}

impl ConfigChange {
    fn to_wire(&self, key: &str) -> incremental_alter_configs::ConfigChange {
        let (config_operation, value) = match self {
            ConfigChange::Set(value) => (SET, Some(value.clone())),
            ConfigChange::Unset => (DELETE, None),
        };
        incremental_alter_configs::ConfigChange { name: key.to_owned(), config_operation, value }
    }
}

impl Admin {
    /// Atomically changes individual configs of a resource. With `validate_only`, nothing is changed.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out or is rejected.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[(String, ConfigChange)],
        validate_only: bool,
    ) -> Result<(), Error> {
        self.alter(resource, resource.owner(), changes, validate_only).await
    }

    /// Keeps new replicas off a broker by setting `cordoned.log.dirs=*` (KIP-1066). With minikafka, the broker
    /// may be down. [`Admin::uncordon_broker`] lifts the cordon.
    ///
    /// # Errors
    /// As [`Admin::alter_configs`].
    pub async fn cordon_broker(&self, id: BrokerId) -> Result<(), Error> {
        self.change_cordon(id, ConfigChange::Set("*".to_owned())).await
    }

    /// Unsets a broker's dynamic `cordoned.log.dirs`. With minikafka, the broker may be down.
    ///
    /// # Errors
    /// As [`Admin::alter_configs`].
    pub async fn uncordon_broker(&self, id: BrokerId) -> Result<(), Error> {
        self.change_cordon(id, ConfigChange::Unset).await
    }

    /// Sends the change to any broker, which works even if broker `id` is down. If the change is rejected as
    /// an invalid request, it is sent to broker `id` itself.
    async fn change_cordon(&self, id: BrokerId, change: ConfigChange) -> Result<(), Error> {
        one_call(async {
            let resource = ConfigResource::Broker(id);
            let changes = [("cordoned.log.dirs".to_owned(), change)];
            match self.alter(&resource, None, &changes, false).await {
                // In Apache Kafka, only the broker itself accepts the change.
                Err(error) if error.kafka_code() == Some(ErrorCode::InvalidRequest) => {
                    self.alter_configs(&resource, &changes, false).await
                }
                result => result,
            }
        })
        .await
    }

    /// Sends the changes to `broker`, or to any broker.
    async fn alter(
        &self,
        resource: &ConfigResource,
        broker: Option<BrokerId>,
        changes: &[(String, ConfigChange)],
        validate_only: bool,
    ) -> Result<(), Error> {
        let (resource_type, resource_name) = resource.to_wire();
        let configs = changes.iter().map(|(key, change)| change.to_wire(key)).collect();
        let resources =
            vec![incremental_alter_configs::ConfigResource { resource_type, resource_name, configs }];
        let request = &IncrementalAlterConfigsRequest { resources, validate_only };
        self.any_broker("changing configs", RetryPolicy::Mutating, |connection, left| async move {
            let connection = self.route(broker, connection, Lane::Admin).await?;
            let response = connection.call(request, left).await?;
            let result =
                response.responses.into_iter().next().ok_or_else(|| omitted(&connection, resource))?;
            BrokerError::check(result.error_code, result.error_message)
                .map_err(|error| Error::broker(resource, error))
        })
        .await
    }

    /// Returns the given configs of a resource, or all of them if `keys` is `None`.
    ///
    /// # Errors
    /// The request fails or is rejected, with `UNKNOWN_TOPIC_OR_PARTITION` for a missing topic.
    pub async fn describe_configs(
        &self,
        resource: &ConfigResource,
        keys: Option<&[String]>,
    ) -> Result<Vec<ConfigEntry>, Error> {
        let request = &describe_request(resource, keys.map(<[String]>::to_vec));
        self.any_broker("describing configs", RetryPolicy::ReadOnly, |connection, left| async move {
            let connection = self.route(resource.owner(), connection, Lane::Control).await?;
            entries_of(&connection, resource, connection.call(request, left).await?)
        })
        .await
    }

    /// Returns the ids of the groups that have a config set, whether or not they exist (KIP-1142).
    ///
    /// # Errors
    /// The request fails or is rejected. It requires Kafka 4.1.
    pub async fn list_configured_groups(&self) -> Result<Vec<String>, Error> {
        self.any_broker("listing group configs", RetryPolicy::ReadOnly, |connection, left| async move {
            let version = connection.version_in::<ListConfigResourcesRequest>(1, i16::MAX)?;
            let request = ListConfigResourcesRequest { resource_types: vec![GROUP] };
            let response = connection.exchange(version, &request, left).await?;
            BrokerError::check(response.error_code, None)
                .map_err(|error| Error::broker("group configs", error))?;
            Ok(response.config_resources.into_iter().map(|resource| resource.resource_name).collect())
        })
        .await
    }

    /// Connects to `broker`, or returns `any` if there is none.
    async fn route(
        &self,
        broker: Option<BrokerId>,
        any: Arc<Connection>,
        lane: Lane,
    ) -> Result<Arc<Connection>, Error> {
        match broker {
            Some(id) => self.shared.find_broker(id, lane).await,
            None => Ok(any),
        }
    }
}

/// The error for a response that has no result for its resource.
fn omitted(connection: &Connection, subject: impl Display) -> Error {
    Error::Protocol { address: connection.address().clone(), reason: format!("the response omits {subject}") }
}

fn describe_request(resource: &ConfigResource, keys: Option<Vec<String>>) -> DescribeConfigsRequest {
    let (resource_type, resource_name) = resource.to_wire();
    let requested =
        describe_configs::ConfigResource { resource_type, resource_name, configuration_keys: keys };
    DescribeConfigsRequest {
        resources: vec![requested],
        include_synonyms: true,
        include_documentation: false,
    }
}

fn entries_of(
    connection: &Connection,
    subject: impl Display,
    response: DescribeConfigsResponse,
) -> Result<Vec<ConfigEntry>, Error> {
    let result = response.results.into_iter().next().ok_or_else(|| omitted(connection, &subject))?;
    BrokerError::check(result.error_code, result.error_message)
        .map_err(|error| Error::broker(subject, error))?;
    Ok(result.configs.into_iter().map(ConfigEntry::from_wire).collect())
}

const MIN_ISR: &str = "min.insync.replicas";

/// The request with which a producer reads a topic's `min.insync.replicas`.
pub(crate) fn min_isr_request(topic: &str) -> DescribeConfigsRequest {
    describe_request(&ConfigResource::Topic(topic.to_owned()), Some(vec![MIN_ISR.to_owned()]))
}

/// Reads the value from the response to [`min_isr_request`].
pub(crate) fn min_isr_of_response(
    connection: &Connection,
    topic: &str,
    response: DescribeConfigsResponse,
) -> Result<u16, Error> {
    let resource = ConfigResource::Topic(topic.to_owned());
    // Errors name the request, because a producer's user may not expect it, or the ACL that it needs.
    let entries = entries_of(connection, format!("DescribeConfigs of {resource}"), response)?;
    let value = entries.into_iter().find(|entry| entry.name == MIN_ISR).and_then(|entry| entry.value);
    value.and_then(|text| text.parse().ok()).ok_or_else(|| {
        let message = Some(format!("the response omits {MIN_ISR}"));
        let error = BrokerError::from_wire(ErrorCode::InvalidConfig.code(), message).expect("not zero");
        Error::broker(resource, error)
    })
}
