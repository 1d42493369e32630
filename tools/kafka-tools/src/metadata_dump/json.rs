//! Metadata records as the JSON of Kafka 4.4's `--cluster-metadata-decoder`.
//!
//! Names, versions, field order and sentinels are Kafka's. Fields that Kafka lacks come last. Records are
//! destructured without `..` or `_ =>`, so a new record type or field does not compile until someone has
//! decided whether it is secret.

use std::io::{self, Write};

use minikafka_command::printable;
use minikafka_metadata::quota::{QuotaEntity, QuotaType, QuotaValue};
use minikafka_metadata::{
    BrokerChange, CodecError, ConfigResource, DirectoryVersion, Displacement, FormerDirectory, Listener,
    PartitionChange, PartitionState, Record, Recovery, RegisterBroker,
};
use minikafka_model::acl::Acl;
use minikafka_model::config::{GroupKey, HIDDEN, SecurityProtocol, redacted};
use minikafka_model::scram::ScramCredential;
use minikafka_model::{BrokerEpoch, BrokerId, DirectoryId, Term, TopicPartition, Uuid};
use minikafka_raft::VoterSet;
use serde::{Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

use super::RecordLine;
use super::directory::TopicNames;
use crate::java::decimal;

// Kafka's codes of `ConfigResource.Type`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
/// Kafka's `DirectoryId.UNASSIGNED`.
const UNASSIGNED: DirectoryId = DirectoryId(Uuid(1));
const NO_LEADER: BrokerId = BrokerId(-1);

/// A JSON object that keeps the order of its fields.
#[derive(Debug, Default)]
pub(super) struct Object(Vec<(&'static str, Box<RawValue>)>);

impl Object {
    fn field(mut self, name: &'static str, value: impl Serialize) -> Object {
        self.0.push((name, to_raw_value(&value).expect("numbers, strings and lists are valid JSON")));
        self
    }

    /// Adds a field unless it is `None`, as Kafka leaves out a tagged field that has its default value.
    fn optional(self, name: &'static str, value: Option<impl Serialize>) -> Object {
        match value {
            Some(value) => self.field(name, value),
            None => self,
        }
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

fn object() -> Object {
    Object::default()
}

/// A record's type, version and fields, as Kafka prints them.
#[derive(Debug, Serialize)]
pub(super) struct Message {
    #[serde(rename = "type")]
    name: &'static str,
    /// The record version that Kafka uses for these fields. It is not the version that minikafka stores.
    version: u8,
    data: Object,
}

/// One line of a dump.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Item {
    Record(Message),
    /// One of Raft's own entries, which are control records in Kafka.
    Control {
        /// The text that Kafka's tool prints before the data, such as `LeaderChange:`.
        #[serde(skip)]
        label: &'static str,
        #[serde(flatten)]
        message: Message,
    },
    /// Bytes that cannot be decoded. The message never quotes them, because they may hold a secret.
    Error {
        error: String,
    },
}

impl Item {
    pub(super) fn of(record: Result<Record, CodecError>, names: &TopicNames) -> Item {
        match record {
            Ok(record) => Item::Record(message(&record, names)),
            Err(error) => Item::Error { error: error.to_string() },
        }
    }

    /// The item for the first entry of a term. Unlike Kafka's record, that entry does not store the leader.
    pub(super) fn leader_change(term: Term) -> Item {
        let data = object().field("version", 0).field("leaderEpoch", term);
        Item::Control { label: "LeaderChange:", message: Message { name: "LEADER_CHANGE", version: 0, data } }
    }

    pub(super) fn voters(set: &VoterSet) -> Item {
        let VoterSet(directories, endpoints) = set;
        let voters = directories.iter().map(|(id, directory)| {
            let endpoints = Vec::from_iter(endpoints.get(id).map(|address| voter_endpoint(address)));
            object()
                .field("voterId", id)
                .field("voterDirectoryId", directory.to_string())
                .field("endpoints", endpoints)
        });
        let data = object().field("version", 0).field("voters", Vec::from_iter(voters));
        Item::Control { label: "KRaftVoters", message: Message { name: "KRAFT_VOTERS", version: 0, data } }
    }

    /// Writes the item after `prefix`. [`printable`] uses JSON's escapes, so the payload stays JSON.
    pub(super) fn write_line(
        &self,
        out: &mut impl Write,
        prefix: &str,
        offset: i64,
        line: RecordLine,
    ) -> io::Result<()> {
        let text = match self {
            Item::Record(message) => format!("payload: {}", serde_json::to_string(message)?),
            Item::Control { .. } if line == RecordLine::PayloadOnly => return writeln!(out),
            Item::Control { label, message } => format!("{label} {}", serde_json::to_string(&message.data)?),
            Item::Error { error } => format!("payload: Error at {offset}, skipping. {error}"),
        };
        writeln!(out, "{prefix} {}", printable(&text))
    }
}

/// Splits `host:port` into two fields. The port is -1 if the address has none.
fn voter_endpoint(address: &str) -> Object {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<i32>().ok()?)));
    let (host, port) = parts.unwrap_or((address, -1));
    object().field("host", host).field("port", port)
}

/// The type, version and fields that a record is printed with.
fn message(record: &Record, names: &TopicNames) -> Message {
    let (name, version, data) = match record {
        Record::RegisterBroker(registration) => ("REGISTER_BROKER_RECORD", 4, register_broker(registration)),
        Record::BrokerChange(change) => {
            let (version, data) = broker_change(change);
            ("BROKER_REGISTRATION_CHANGE_RECORD", version, data)
        }
        Record::UnregisterBroker { broker, epoch } => {
            ("UNREGISTER_BROKER_RECORD", 0, object().field("brokerId", broker).field("brokerEpoch", epoch))
        }
        Record::Topic { id, name } => {
            ("TOPIC_RECORD", 0, object().field("name", name).field("topicId", id.to_string()))
        }
        Record::Partition { at, state } => ("PARTITION_RECORD", 2, partition(*at, state, names)),
        Record::PartitionChange(change) => ("PARTITION_CHANGE_RECORD", 2, partition_change(change, names)),
        Record::RemoveTopic { id } => {
            let data = object().field("topicId", id.to_string()).field("topicName", names.get(*id));
            ("REMOVE_TOPIC_RECORD", 0, data)
        }
        Record::Config { resource, key, value } => {
            ("CONFIG_RECORD", 0, config(*resource, key, value.as_deref(), names))
        }
        Record::FeatureLevel { name, level } => {
            ("FEATURE_LEVEL_RECORD", 0, object().field("name", name).field("featureLevel", level))
        }
        Record::ProducerIds { broker, epoch, next } => {
            // In a snapshot, this record names no broker and has the broker epoch 0. A real broker epoch is
            // the offset of the broker's registration, which is never 0, because that offset holds the first
            // voter set. Kafka prints -1 for both fields in this case.
            let (broker, epoch) = if *epoch == BrokerEpoch(0) { (-1, -1) } else { (broker.0, epoch.0) };
            let data = object().field("brokerId", broker).field("brokerEpoch", epoch);
            ("PRODUCER_IDS_RECORD", 0, data.field("nextProducerId", next))
        }
        Record::NoOp => ("NO_OP_RECORD", 0, object()),
        Record::ClearElr { topic } => {
            let data = object()
                .field("topicName", topic.map_or(Some(""), |id| names.get(id)))
                .optional("topicId", topic.map(|id| id.to_string()));
            ("CLEAR_ELR_RECORD", 0, data)
        }
        Record::Acl(entry) => ("ACCESS_CONTROL_ENTRY_RECORD", 0, acl(entry)),
        Record::RemoveAcl(entry) => ("REMOVE_ACCESS_CONTROL_ENTRY_RECORD", 0, acl(entry)),
        Record::ScramCredential { user, mechanism, credential } => {
            let ScramCredential { salt: _, stored_key: _, server_key: _, iterations } = credential;
            let data = object()
                .field("name", user)
                .field("mechanism", mechanism.code())
                .field("salt", HIDDEN)
                .field("storedKey", HIDDEN)
                .field("serverKey", HIDDEN)
                .field("iterations", iterations);
            ("USER_SCRAM_CREDENTIAL_RECORD", 0, data)
        }
        Record::RemoveScramCredential { user, mechanism } => {
            let data = object().field("name", user).field("mechanism", mechanism.code());
            ("REMOVE_USER_SCRAM_CREDENTIAL_RECORD", 0, data)
        }
        Record::ClientQuota { entity, kind, value } => {
            ("CLIENT_QUOTA_RECORD", 0, client_quota(entity, *kind, *value))
        }
        Record::Founding(founding) => {
            let data =
                object().field("foundingId", founding.id.to_string()).field("timestamp", founding.time.0);
            ("FOUNDING_RECORD", 0, data)
        }
        Record::FormerDirectories { broker, directories } => {
            let directories = directories.iter().map(|FormerDirectory { id, was_duplicate }| {
                object().field("directoryId", id.to_string()).field("wasDuplicate", was_duplicate)
            });
            let data = object().field("brokerId", broker).field("directories", Vec::from_iter(directories));
            ("FORMER_DIRECTORIES_RECORD", 0, data)
        }
        Record::BrokerDirectory { broker, directory } => {
            let data = directory_version(object().field("brokerId", broker), directory.version)
                .field("kind", format!("{:?}", directory.kind))
                .field("isVerified", directory.is_verified);
            ("BROKER_DIRECTORY_RECORD", 0, data)
        }
        Record::Displacement { at, displacement: state } => {
            ("DISPLACEMENT_RECORD", 0, displacement(*at, state, names))
        }
    };
    Message { name, version, data }
}

fn directory_version(data: Object, version: DirectoryVersion) -> Object {
    data.field("directoryId", version.id.to_string())
        .field("incarnationId", version.incarnation.map(|id| id.to_string()))
}

fn displacement(id: TopicPartition, displacement: &Displacement, names: &TopicNames) -> Object {
    let Displacement { replicas, complete_followers, release, final_log_end } = displacement;
    let replicas = replicas
        .iter()
        .map(|replica| directory_version(object().field("brokerId", replica.broker), replica.left_in));
    object()
        .field("partitionId", id.partition)
        .field("topicId", id.topic.to_string())
        .field("topicName", names.get(id.topic))
        .field("displacedReplicas", Vec::from_iter(replicas))
        .field("completeFollowers", complete_followers)
        .field("releasedInLeaderEpoch", release.as_ref().map(|release| release.leader_epoch))
        .field("notRejoined", release.as_ref().map(|release| &release.not_rejoined))
        .field("finalLogEndEpoch", final_log_end.and_then(|end| end.last_epoch))
        .field("finalLogEndOffset", final_log_end.map(|end| end.offset))
}

fn register_broker(registration: &RegisterBroker) -> Object {
    let RegisterBroker {
        broker,
        epoch,
        incarnation,
        listeners,
        rack,
        log_dirs,
        fenced,
        in_controlled_shutdown,
    } = registration;
    let endpoints = listeners.iter().map(|Listener { name, host, port, security_protocol }| {
        object()
            .field("name", name)
            .field("host", host)
            .field("port", port)
            .field("securityProtocol", protocol_id(security_protocol))
    });
    object()
        .field("brokerId", broker)
        .field("incarnationId", incarnation.to_string())
        .field("brokerEpoch", epoch)
        .field("endPoints", Vec::from_iter(endpoints))
        .field("rack", rack)
        .field("fenced", fenced)
        .field("inControlledShutdown", in_controlled_shutdown)
        .field("logDirs", directory_ids(log_dirs))
}

/// Kafka's id of a security protocol, or -1 for an unknown name.
fn protocol_id(name: &str) -> i16 {
    match SecurityProtocol::from_name(name) {
        Some(SecurityProtocol::Plaintext) => 0,
        Some(SecurityProtocol::Ssl) => 1,
        Some(SecurityProtocol::SaslPlaintext) => 2,
        Some(SecurityProtocol::SaslSsl) => 3,
        None => -1,
    }
}

/// Returns the lowest version that has the changed fields, and the fields.
fn broker_change(change: &BrokerChange) -> (u8, Object) {
    let BrokerChange { broker, epoch, fenced, in_controlled_shutdown, log_dirs } = change;
    let version = match (log_dirs, in_controlled_shutdown) {
        (Some(_), _) => 2,
        (None, Some(_)) => 1,
        (None, None) => 0,
    };
    let sign = |is_set: bool| if is_set { 1 } else { -1 };
    let data = object()
        .field("brokerId", broker)
        .field("brokerEpoch", epoch)
        .optional("fenced", fenced.map(sign))
        .optional("inControlledShutdown", in_controlled_shutdown.map(sign))
        .optional("logDirs", log_dirs.as_deref().map(directory_ids));
    (version, data)
}

fn partition(id: TopicPartition, state: &PartitionState, names: &TopicNames) -> Object {
    let PartitionState {
        replicas,
        directories,
        isr,
        leader,
        leader_epoch,
        partition_epoch,
        recovery,
        adding,
        removing,
        elr,
        last_known_elr,
        // It has a record of its own.
        displacement: _,
    } = state;
    let unrecovered = (*recovery != Recovery::Recovered).then_some(recovery_state(*recovery));

    object()
        .field("partitionId", id.partition)
        .field("topicId", id.topic.to_string())
        .field("replicas", replicas)
        .field("isr", isr)
        .field("removingReplicas", removing)
        .field("addingReplicas", adding)
        .field("leader", leader.unwrap_or(NO_LEADER))
        .optional("leaderRecoveryState", unrecovered)
        .field("leaderEpoch", leader_epoch)
        .field("partitionEpoch", partition_epoch)
        .field("directories", replica_directories(directories))
        .optional("eligibleLeaderReplicas", (!elr.is_empty()).then_some(elr))
        .optional("lastKnownElr", last_known_elr.map(|broker| [broker]))
        .field("topicName", names.get(id.topic))
}

fn partition_change(change: &PartitionChange, names: &TopicNames) -> Object {
    let PartitionChange {
        at,
        partition_epoch,
        leader_epoch,
        leader,
        isr,
        replicas,
        directories,
        recovery,
        adding,
        removing,
        elr,
        last_known_elr,
    } = change;
    object()
        .field("partitionId", at.partition)
        .field("topicId", at.topic.to_string())
        .optional("isr", isr.as_ref())
        .optional("leader", leader.map(|leader| leader.unwrap_or(NO_LEADER)))
        .optional("replicas", replicas.as_ref())
        .optional("removingReplicas", removing.as_ref())
        .optional("addingReplicas", adding.as_ref())
        .optional("leaderRecoveryState", recovery.map(recovery_state))
        .optional("directories", directories.as_deref().map(replica_directories))
        .optional("eligibleLeaderReplicas", elr.as_ref())
        .optional("lastKnownElr", last_known_elr.as_ref().map(Option::as_slice))
        .field("leaderEpoch", leader_epoch)
        .field("partitionEpoch", partition_epoch)
        .field("topicName", names.get(at.topic))
}

fn recovery_state(recovery: Recovery) -> i8 {
    match recovery {
        Recovery::Recovered => 0,
        Recovery::Recovering => 1,
    }
}

fn directory_ids(directories: &[DirectoryId]) -> Vec<String> {
    directories.iter().map(DirectoryId::to_string).collect()
}

fn replica_directories(directories: &[Option<DirectoryId>]) -> Vec<String> {
    directories.iter().map(|directory| directory.unwrap_or(UNASSIGNED).to_string()).collect()
}

/// The fields of a config record, with any secret in its value hidden.
fn config(resource: ConfigResource, key: &str, value: Option<&str>, names: &TopicNames) -> Object {
    let fields = |resource_type: i8, resource_name: Option<&str>, name: &str| {
        object()
            .field("resourceType", resource_type)
            .field("resourceName", resource_name)
            .field("name", name)
            .field("value", value.map(|value| hide_url_credentials(redacted(key, value))))
    };
    match resource {
        ConfigResource::Topic(id) => fields(TOPIC, names.get(id), key).field("topicId", id.to_string()),
        ConfigResource::Broker(id) => fields(BROKER, Some(&id.to_string()), key),
        // A group's config is stored as a cluster default, under `group/GROUP/KEY`.
        ConfigResource::ClusterDefault => match GroupKey::group_of(key).zip(key.rsplit('/').next()) {
            Some((group, name)) => fields(GROUP, Some(group), name),
            None => fields(BROKER, Some(""), key),
        },
    }
}

/// Hides the user and password of URLs. A password may contain any character unescaped, so everything from
/// the first `://` to the last `@` is replaced.
fn hide_url_credentials(value: &str) -> String {
    let parts = value.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or_else(|| value.to_owned(), |(scheme, host)| format!("{scheme}://{HIDDEN}@{host}"))
}

/// The fields of an ACL. Unlike in Kafka, an ACL has no id, so a removal also lists all the fields.
fn acl(acl: &Acl) -> Object {
    let Acl { resource_type, pattern_type, name, principal, host, operation, permission } = acl;
    object()
        .field("resourceType", resource_type.code())
        .field("resourceName", name)
        .field("patternType", pattern_type.code())
        .field("principal", principal)
        .field("host", host)
        .field("operation", operation.code())
        .field("permissionType", permission.code())
}

fn client_quota(entity: &QuotaEntity, kind: QuotaType, value: Option<QuotaValue>) -> Object {
    let mut components: Vec<_> = entity.components().collect();
    components.sort_unstable();
    let components = components
        .into_iter()
        .map(|(entity_type, name)| object().field("entityType", entity_type).field("entityName", name));

    // JSON has no NaN or infinity, which become null.
    let number = RawValue::from_string(decimal(value.map_or(0.0, |value| value.0))).ok();
    object()
        .field("entity", Vec::from_iter(components))
        .field("key", kind.key())
        .field("value", number)
        .field("remove", value.is_none())
}
