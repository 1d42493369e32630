//! Responses of the active controller.

use std::time::Duration;

use minikafka_metadata::Recovery;
use minikafka_model::acl::Acl;
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerTime, ErrorCode, LeaderEpoch, PartitionEpoch, PartitionIndex,
    ProducerId, TopicId, TopicPartition,
};

use crate::command::{NamedResource, PartitionName};
use crate::config_rules::ConfigEntry;

/// A Kafka error code with its message, as clients see them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    /// The error message, if Kafka sends one.
    pub message: Option<String>,
}

impl Refusal {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: Some(message.into()) }
    }

    /// Creates an error without a message.
    pub fn bare(code: ErrorCode) -> Refusal {
        Refusal { code, message: None }
    }
}

/// The response to a command, sent once the decision's records are committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    /// The entire command was rejected. No metadata changed, except that a refused registration may skip
    /// producer ids and epochs (see `lost_metadata.rs`).
    Refused(Refusal),
    /// The broker epoch assigned to a registration.
    Registered(BrokerEpoch),
    /// The response to a heartbeat.
    Heartbeat(HeartbeatReply),
    /// AlterPartition results, in request order.
    AlteredPartitions(Vec<AlteredPartition>),
    /// An allocated block of producer ids.
    ProducerIds {
        /// The first id of the block.
        first: ProducerId,
        /// The number of ids.
        count: u32,
    },
    /// CreateTopics results, one per requested name.
    CreatedTopics(Vec<CreatedTopic>),
    /// DeleteTopics results.
    DeletedTopics(Vec<DeletedTopic>),
    /// CreatePartitions results.
    CreatedPartitions(Vec<TopicResult>),
    /// ElectLeaders results.
    Elected(Vec<ElectedPartition>),
    /// AlterPartitionReassignments results.
    Reassigned(Vec<ReassignedPartition>),
    /// The ongoing reassignments.
    Reassignments(Vec<OngoingReassignment>),
    /// AlterConfigs or IncrementalAlterConfigs results.
    AlteredConfigs(Vec<ResourceResult>),
    /// A broker was removed.
    Unregistered,
    /// A voter was added or removed.
    ChangedVoters,
    /// UpdateFeatures results. If any update fails, the response is [`Response::Refused`] instead.
    UpdatedFeatures(Vec<FeatureResult>),
    /// A periodic task ran.
    Background(Background),
    /// CreateAcls results, in request order.
    CreatedAcls(Vec<Result<(), Refusal>>),
    /// The ACLs that each filter deleted, in request order.
    DeletedAcls(Vec<Result<Vec<Acl>, Refusal>>),
    /// The results of credential changes, in request order.
    AlteredScramCredentials(Vec<Result<(), Refusal>>),
    /// The results of quota changes, in request order.
    AlteredClientQuotas(Vec<Result<(), Refusal>>),
    /// The response to a client that has exceeded its `controller_mutation_rate`.
    Throttled {
        /// How long the client must wait.
        time: Duration,
        response: Box<Response>,
    },
}

/// The task that produced a decision which is not the response to a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Background {
    /// Wrote a no-op entry, so that no broker gets an epoch that lost metadata had used.
    BrokerEpochSkipped,
    /// Wrote the feature levels of a new cluster.
    NewCluster,
    /// Fenced a broker whose session had ended.
    Fenced(BrokerId),
    /// Looked for leaders of leaderless partitions where unclean elections are allowed.
    UncleanElections,
    /// Moved leaderships back to preferred leaders.
    PreferredElections,
    /// Finalized the highest level of `minikafka.version`.
    Finalized,
}

/// The response to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// The broker has applied its own registration.
    pub caught_up: bool,
    pub fenced: bool,
    /// The broker may shut down.
    pub should_shut_down: bool,
    /// Set while any replica's disk hangs. It asks the broker to make a test write, and to check its own
    /// replicas again (see `hung_replicas.rs`).
    pub probe_request: Option<ControllerTime>,
}

/// The state of a partition after an accepted proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionOutcome {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Vec<BrokerId>,
    /// Whether the leader is recovering.
    pub recovery: Recovery,
    /// Whether the ISR is below `min.insync.replicas`, of which the leader may know an older value.
    pub is_below_min_isr: bool,
}

/// The result of one ISR proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlteredPartition {
    pub at: TopicPartition,
    /// The new state or an error. `NEW_LEADER_ELECTED` means that the proposal was accepted and completed a
    /// reassignment that changed the leader.
    pub outcome: Result<PartitionOutcome, ErrorCode>,
}

/// The result of creating one topic, or of validating its creation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    /// The topic's metadata, or an error.
    pub outcome: Result<NewTopicMetadata, Refusal>,
}

/// The metadata returned for a created topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopicMetadata {
    pub id: TopicId,
    /// Its number of partitions.
    pub partitions: i32,
    pub replication_factor: i32,
    /// Its effective configuration.
    pub configs: Vec<ConfigEntry>,
}

/// The result of deleting one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    /// The topic's name. `None` if the deletion has failed and the request gave no name.
    pub name: Option<String>,
    /// The topic's id. `None` if the deletion has failed and the request gave no id.
    pub id: Option<TopicId>,
    /// Success or an error.
    pub outcome: Result<(), Refusal>,
}

/// A result for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicResult {
    pub name: String,
    /// Success or an error.
    pub outcome: Result<(), Refusal>,
}

/// A result of an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectedPartition {
    pub at: PartitionName,
    /// Success or an error.
    pub outcome: Result<(), Refusal>,
}

/// A result of a reassignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReassignedPartition {
    pub at: PartitionName,
    /// Success or an error.
    pub outcome: Result<(), Refusal>,
}

/// A reassignment that has begun and is not complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OngoingReassignment {
    /// The topic's name.
    pub topic: String,
    pub partition: PartitionIndex,
    /// All replicas at the moment.
    pub replicas: Vec<BrokerId>,
    /// The replicas being added.
    pub adding: Vec<BrokerId>,
    /// The replicas being removed.
    pub removing: Vec<BrokerId>,
}

/// A result of a change of configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceResult {
    pub resource: NamedResource,
    /// Success or an error.
    pub outcome: Result<(), Refusal>,
}

/// A result of a feature update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureResult {
    /// The feature.
    pub name: String,
    /// The level after the update.
    pub level: u16,
}
