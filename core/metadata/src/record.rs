//! The records of the metadata log. The types numbered below 1000 have Kafka's numbers and names, but their
//! payloads are in minikafka's own format.

use minikafka_model::acl::Acl;
use minikafka_model::scram::{ScramCredential, ScramMechanism};
use minikafka_model::{
    BrokerEpoch, BrokerId, DirectoryId, Founding, IncarnationId, PartitionIndex, ProducerId, TopicId,
    TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::broker::{FormerDirectory, Listener};
use crate::directory::{BrokerDirectory, Displacement};
use crate::partition::{PartitionChange, PartitionState};
use crate::quota::{QuotaEntity, QuotaType, QuotaValue};

/// The feature whose level is the version of the metadata format.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature whose level 2 tells clients to use the transaction protocol of KIP-890.
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// The internal topic that stores the state of transactional ids.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The feature that enables eligible leader replicas (ELR, KIP-966). Level 0 is off, and level 1 is on.
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// The resource that a dynamic config applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConfigResource {
    /// All brokers that have no value of their own (Kafka: the broker resource with an empty name).
    ClusterDefault,
    Broker(BrokerId),
    Topic(TopicId),
}

/// A broker registers, or amends its registration under the same incarnation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterBroker {
    pub broker: BrokerId,
    /// The epoch of this registration.
    pub epoch: BrokerEpoch,
    /// A random id that the broker process chooses when it starts.
    pub incarnation: IncarnationId,
    /// The broker's endpoints.
    pub listeners: Vec<Listener>,
    pub rack: Option<String>,
    /// The broker's log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// Whether the broker is fenced after this record.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown after this record.
    pub in_controlled_shutdown: bool,
}

/// A registered broker changes its state. Absent fields keep their values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerChange {
    pub broker: BrokerId,
    /// The epoch of the registration that changes.
    pub epoch: BrokerEpoch,
    /// Whether the broker is fenced from now on.
    pub fenced: Option<bool>,
    /// Whether the broker is in controlled shutdown from now on.
    pub in_controlled_shutdown: Option<bool>,
    /// The log directories that are online now.
    pub log_dirs: Option<Vec<DirectoryId>>,
}

/// One change to the metadata. Each entry of the metadata log holds a list of records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    RegisterBroker(RegisterBroker),
    /// A broker is fenced or unfenced, begins its controlled shutdown, or loses a log directory.
    BrokerChange(BrokerChange),
    /// A broker is removed.
    UnregisterBroker {
        broker: BrokerId,
        /// The epoch of the removed registration.
        epoch: BrokerEpoch,
    },
    /// Creates a topic. Its partition records follow.
    Topic {
        id: TopicId,
        name: String,
    },
    /// Creates a partition.
    Partition {
        at: TopicPartition,
        state: PartitionState,
    },
    PartitionChange(PartitionChange),
    /// A topic is deleted, with its partitions and its configuration.
    RemoveTopic {
        id: TopicId,
    },
    /// A dynamic configuration value is set, or removed if `value` is `None`.
    Config {
        /// The configured resource.
        resource: ConfigResource,
        key: String,
        value: Option<String>,
    },
    /// A feature has this level from now on.
    FeatureLevel {
        name: String,
        /// The level; 0 is off.
        level: u16,
    },
    /// Producer ids below `next` have been allocated.
    ProducerIds {
        /// The broker that got the block.
        broker: BrokerId,
        epoch: BrokerEpoch,
        /// The first id of the next block.
        next: ProducerId,
    },
    /// Changes nothing, but advances the offset of the log.
    NoOp,
    /// Clears the ELR and the last known leader of every partition in one topic, or in all topics. It is
    /// written when `min.insync.replicas` changes, or ELR is switched off.
    ClearElr {
        /// The topic, or `None` for all topics.
        topic: Option<TopicId>,
    },
    /// Creates an ACL.
    Acl(Acl),
    /// Deletes an ACL.
    RemoveAcl(Acl),
    /// Creates or replaces a SCRAM credential.
    ScramCredential {
        /// The user name, without `User:`.
        user: String,
        /// The mechanism that the credential is for.
        mechanism: ScramMechanism,
        /// The salt and the derived keys.
        credential: ScramCredential,
    },
    /// Deletes a SCRAM credential.
    RemoveScramCredential {
        /// The user name, without `User:`.
        user: String,
        /// The mechanism that the credential is for.
        mechanism: ScramMechanism,
    },
    /// Sets a client quota, or removes it if `value` is `None`.
    ClientQuota {
        entity: QuotaEntity,
        kind: QuotaType,
        value: Option<QuotaValue>,
    },
    /// Gives the cluster a random id, which distinguishes it from another cluster that was started with the
    /// same cluster id. It is written once.
    Founding(Founding),
    /// Replaces the list of log directories that this broker id has used in the past.
    FormerDirectories {
        broker: BrokerId,
        /// The directories, oldest first.
        directories: Vec<FormerDirectory>,
    },
    /// Describes the log directory with which a broker has just registered.
    BrokerDirectory {
        broker: BrokerId,
        directory: BrokerDirectory,
    },
    /// Replaces what is known about where a partition's newest log is.
    Displacement {
        at: TopicPartition,
        displacement: Displacement,
    },
}

/// The type numbers of the records that this program reads and writes. They are stored on disk.
pub(crate) mod record_type {
    pub(crate) const REGISTER_BROKER: u16 = 0;
    pub(crate) const UNREGISTER_BROKER: u16 = 1;
    pub(crate) const TOPIC: u16 = 2;
    pub(crate) const PARTITION: u16 = 3;
    pub(crate) const CONFIG: u16 = 4;
    pub(crate) const PARTITION_CHANGE: u16 = 5;
    pub(crate) const REMOVE_TOPIC: u16 = 9;
    pub(crate) const SCRAM_CREDENTIAL: u16 = 11;
    pub(crate) const FEATURE_LEVEL: u16 = 12;
    pub(crate) const CLIENT_QUOTA: u16 = 14;
    pub(crate) const PRODUCER_IDS: u16 = 15;
    pub(crate) const BROKER_CHANGE: u16 = 17;
    pub(crate) const ACL: u16 = 18;
    pub(crate) const REMOVE_ACL: u16 = 19;
    pub(crate) const NO_OP: u16 = 20;
    pub(crate) const REMOVE_SCRAM_CREDENTIAL: u16 = 22;
    pub(crate) const CLEAR_ELR: u16 = 28;
    pub(crate) const FOUNDING: u16 = 1000;
    pub(crate) const FORMER_DIRECTORIES: u16 = 1001;
    pub(crate) const BROKER_DIRECTORY: u16 = 1002;
    pub(crate) const DISPLACEMENT: u16 = 1003;

    pub(crate) const ALL: &[u16] = &[
        REGISTER_BROKER,
        UNREGISTER_BROKER,
        TOPIC,
        PARTITION,
        CONFIG,
        PARTITION_CHANGE,
        REMOVE_TOPIC,
        SCRAM_CREDENTIAL,
        FEATURE_LEVEL,
        CLIENT_QUOTA,
        PRODUCER_IDS,
        BROKER_CHANGE,
        ACL,
        REMOVE_ACL,
        NO_OP,
        REMOVE_SCRAM_CREDENTIAL,
        CLEAR_ELR,
        FOUNDING,
        FORMER_DIRECTORIES,
        BROKER_DIRECTORY,
        DISPLACEMENT,
    ];
}

impl Record {
    /// The type number with which this record is stored. Numbers below 1000 are the same as in Kafka.
    pub const fn type_number(&self) -> u16 {
        match self {
            Record::RegisterBroker(_) => record_type::REGISTER_BROKER,
            Record::UnregisterBroker { .. } => record_type::UNREGISTER_BROKER,
            Record::Topic { .. } => record_type::TOPIC,
            Record::Partition { .. } => record_type::PARTITION,
            Record::Config { .. } => record_type::CONFIG,
            Record::PartitionChange(_) => record_type::PARTITION_CHANGE,
            Record::RemoveTopic { .. } => record_type::REMOVE_TOPIC,
            Record::ScramCredential { .. } => record_type::SCRAM_CREDENTIAL,
            Record::FeatureLevel { .. } => record_type::FEATURE_LEVEL,
            Record::ClientQuota { .. } => record_type::CLIENT_QUOTA,
            Record::ProducerIds { .. } => record_type::PRODUCER_IDS,
            Record::BrokerChange(_) => record_type::BROKER_CHANGE,
            Record::Acl(_) => record_type::ACL,
            Record::RemoveAcl(_) => record_type::REMOVE_ACL,
            Record::NoOp => record_type::NO_OP,
            Record::RemoveScramCredential { .. } => record_type::REMOVE_SCRAM_CREDENTIAL,
            Record::ClearElr { .. } => record_type::CLEAR_ELR,
            Record::Founding(_) => record_type::FOUNDING,
            Record::FormerDirectories { .. } => record_type::FORMER_DIRECTORIES,
            Record::BrokerDirectory { .. } => record_type::BROKER_DIRECTORY,
            Record::Displacement { .. } => record_type::DISPLACEMENT,
        }
    }

    /// Kafka's name of the type.
    pub const fn type_name(&self) -> &'static str {
        match type_name_of(self.type_number()) {
            Some(name) => name,
            None => "unknown",
        }
    }

    /// The topic this record is about, if it is about one.
    pub const fn topic(&self) -> Option<TopicId> {
        match self {
            Record::Topic { id, .. } | Record::RemoveTopic { id } => Some(*id),
            Record::Partition { at, .. }
            | Record::Displacement { at, .. }
            | Record::PartitionChange(PartitionChange { at, .. }) => Some(at.topic),
            Record::Config { resource: ConfigResource::Topic(id), .. } => Some(*id),
            Record::ClearElr { topic } => *topic,
            Record::RegisterBroker(_)
            | Record::BrokerChange(_)
            | Record::UnregisterBroker { .. }
            | Record::Config { .. }
            | Record::FeatureLevel { .. }
            | Record::ProducerIds { .. }
            | Record::Acl(_)
            | Record::RemoveAcl(_)
            | Record::ScramCredential { .. }
            | Record::RemoveScramCredential { .. }
            | Record::ClientQuota { .. }
            | Record::Founding(_)
            | Record::FormerDirectories { .. }
            | Record::BrokerDirectory { .. }
            | Record::NoOp => None,
        }
    }

    /// The partition this record is about, if it is about one.
    pub const fn partition(&self) -> Option<PartitionIndex> {
        match self {
            Record::Partition { at, .. }
            | Record::Displacement { at, .. }
            | Record::PartitionChange(PartitionChange { at, .. }) => Some(at.partition),
            _ => None,
        }
    }
}

/// Kafka's name of a record type, including the types that this program does not support.
pub(crate) const fn type_name_of(number: u16) -> Option<&'static str> {
    Some(match number {
        0 => "RegisterBrokerRecord",
        1 => "UnregisterBrokerRecord",
        2 => "TopicRecord",
        3 => "PartitionRecord",
        4 => "ConfigRecord",
        5 => "PartitionChangeRecord",
        7 => "FenceBrokerRecord",
        8 => "UnfenceBrokerRecord",
        9 => "RemoveTopicRecord",
        10 => "DelegationTokenRecord",
        11 => "UserScramCredentialRecord",
        12 => "FeatureLevelRecord",
        14 => "ClientQuotaRecord",
        15 => "ProducerIdsRecord",
        17 => "BrokerRegistrationChangeRecord",
        18 => "AccessControlEntryRecord",
        19 => "RemoveAccessControlEntryRecord",
        20 => "NoOpRecord",
        21 => "ZkMigrationStateRecord",
        22 => "RemoveUserScramCredentialRecord",
        23 => "BeginTransactionRecord",
        24 => "EndTransactionRecord",
        25 => "AbortTransactionRecord",
        26 => "RemoveDelegationTokenRecord",
        27 => "RegisterControllerRecord",
        28 => "ClearElrRecord",
        1000 => "FoundingRecord",
        1001 => "FormerDirectoriesRecord",
        1002 => "BrokerDirectoryRecord",
        1003 => "DisplacementRecord",
        _ => return None,
    })
}
