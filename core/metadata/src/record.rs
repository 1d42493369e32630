//! The records of the metadata log. Type numbers below 1000 and their names are Kafka's; the payload is our own.

use minikafka_model::acl::Acl;
use minikafka_model::scram::{ScramCredential, ScramMechanism};
use minikafka_model::{
    BrokerEpoch, BrokerId, DirectoryId, Founding, IncarnationId, PartitionIndex, ProducerId, TopicId,
    TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::broker::{FormerDirectory, Listener};
use crate::partition::{PartitionChange, PartitionState};
use crate::quota::{QuotaEntity, QuotaType, QuotaValue};

/// Feature: the version of the metadata format.
pub const METADATA_VERSION: &str = "metadata.version";
/// The feature whose level 2 tells clients to use the transaction protocol of KIP-890.
pub const TRANSACTION_VERSION: &str = "transaction.version";
/// The internal topic that stores the state of transactional ids.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// Feature: eligible leader replicas (KIP-966); level 0 is off, 1 is on.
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
    /// Drawn by the process at its start.
    pub incarnation: IncarnationId,
    /// The broker's endpoints.
    pub listeners: Vec<Listener>,
    pub rack: Option<String>,
    /// Its log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// Whether it is fenced after this.
    pub fenced: bool,
    /// Whether it is in controlled shutdown after this.
    pub in_controlled_shutdown: bool,
}

/// A registered broker changes its state. A field that is absent stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerChange {
    pub broker: BrokerId,
    /// The epoch of the registration that is meant.
    pub epoch: BrokerEpoch,
    /// Fenced or unfenced.
    pub fenced: Option<bool>,
    /// Controlled shutdown begins or is over.
    pub in_controlled_shutdown: Option<bool>,
    /// The log directories that are online now.
    pub log_dirs: Option<Vec<DirectoryId>>,
}

/// One fact of the metadata log.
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
    /// A dynamic configuration value is set, or removed where `value` is absent.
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
    /// Nothing; shows that the log moves.
    NoOp,
    /// The ELR and the last known leader of one topic, or of all, are forgotten (min.insync.replicas was
    /// changed).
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
    /// Sets a client quota, or removes it where `value` is absent.
    ClientQuota {
        entity: QuotaEntity,
        kind: QuotaType,
        value: Option<QuotaValue>,
    },
    /// Gives the cluster the id of its founding, once.
    Founding(Founding),
    /// Replaces the former directories of a broker id.
    FormerDirectories {
        broker: BrokerId,
        /// The oldest comes first.
        directories: Vec<FormerDirectory>,
    },
}

impl Record {
    /// Kafka's type number for this record.
    pub const fn type_number(&self) -> u16 {
        match self {
            Record::RegisterBroker(_) => 0,
            Record::UnregisterBroker { .. } => 1,
            Record::Topic { .. } => 2,
            Record::Partition { .. } => 3,
            Record::Config { .. } => 4,
            Record::PartitionChange(_) => 5,
            Record::RemoveTopic { .. } => 9,
            Record::ScramCredential { .. } => 11,
            Record::FeatureLevel { .. } => 12,
            Record::ClientQuota { .. } => 14,
            Record::ProducerIds { .. } => 15,
            Record::BrokerChange(_) => 17,
            Record::Acl(_) => 18,
            Record::RemoveAcl(_) => 19,
            Record::NoOp => 20,
            Record::RemoveScramCredential { .. } => 22,
            Record::ClearElr { .. } => 28,
            Record::Founding(_) => 1000,
            Record::FormerDirectories { .. } => 1001,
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
            Record::Partition { at, .. } | Record::PartitionChange(PartitionChange { at, .. }) => {
                Some(at.topic)
            }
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
            | Record::NoOp => None,
        }
    }

    /// The partition this record is about, if it is about one.
    pub const fn partition(&self) -> Option<PartitionIndex> {
        match self {
            Record::Partition { at, .. } | Record::PartitionChange(PartitionChange { at, .. }) => {
                Some(at.partition)
            }
            _ => None,
        }
    }
}

/// Kafka's name of a record type, including those that this program does not keep.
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
        _ => return None,
    })
}
