//! Converts admin commands and their results to and from protobuf.
//!
//! Brokers forward their clients' admin requests in this form. Decoding checks only the structure, and the
//! controller's state machine validates the values.

use minikafka_control::{
    AlterClientQuotas, AlterConfigs, Assignment, Command, ConfigEntry, ConfigOp, CreatePartitions,
    CreateTopics, CreatedTopic, DeleteTopics, DeletedTopic, ElectLeaders, ElectedPartition, ElectionKind,
    FeatureUpdate, IncrementalAlterConfigs, NamedResource, NewPartitions, NewTopic, OngoingReassignment,
    PartitionName, QuotaAlteration, QuotaClient, ReassignPartitions, Reassignment, Refusal, Response,
    ScramChange, TopicResult, TopicSelector, UpdateFeatures, UpgradeType,
};
use minikafka_metadata::quota::QuotaValue;
use minikafka_model::acl::{Acl, AclFilter, RawAcl};
use minikafka_model::scram::{ScramCredential, ScramMechanism};
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, TopicId, Uuid};
use minikafka_proto::cluster as wire;
use minikafka_proto::cluster::{admin_request, admin_response, config_resource};

use crate::cluster_codec::{DecodeError, id_bytes, uuid};

/// In CreateTopics, a partition count or replication factor that selects the cluster's default.
const USE_DEFAULT: i32 = -1;
/// The partition count and replication factor in the response for a topic that was not created.
const UNKNOWN_COUNT: i32 = -1;

/// A decoded admin request: a command for the controller's state machine, or a request about the quorum,
/// which bypasses the state machine.
#[expect(clippy::large_enum_variant, reason = "it only carries one request to its handler")]
pub(crate) enum Operation {
    Command(Command),
    DescribeQuorum,
    ChangeVoters(wire::ChangeVoters),
}

/// Decodes an admin request. `request_id` is the same in every attempt of a request, so that a retry of
/// CreateTopics succeeds for the topics that an earlier attempt has created.
pub(crate) fn decode_request(
    request: admin_request::Command,
    request_id: Option<u64>,
) -> Result<Operation, DecodeError> {
    use admin_request::Command as Request;
    let command = match request {
        Request::CreateTopics(request) => match request_id {
            Some(request_id) => {
                Command::CreateTopicsOnce { request_id, command: decode_create_topics(request) }
            }
            None => Command::CreateTopics(decode_create_topics(request)),
        },
        Request::DeleteTopics(request) => Command::DeleteTopics(decode_delete_topics(request)?),
        Request::CreatePartitions(request) => Command::CreatePartitions(decode_create_partitions(request)),
        Request::ElectLeaders(request) => Command::ElectLeaders(ElectLeaders {
            kind: if request.unclean { ElectionKind::Unclean } else { ElectionKind::Preferred },
            partitions: decode_selection(request.partitions, request.all),
        }),
        Request::ReassignPartitions(request) => Command::ReassignPartitions(decode_reassignments(request)?),
        Request::ListReassignments(request) => {
            Command::ListReassignments(decode_selection(request.partitions, request.all))
        }
        Request::IncrementalAlterConfigs(request) => {
            Command::IncrementalAlterConfigs(decode_incremental_alter_configs(request)?)
        }
        Request::AlterConfigs(request) => Command::AlterConfigs(decode_alter_configs(request)?),
        Request::UnregisterBroker(request) => Command::UnregisterBroker(BrokerId(request.broker_id)),
        Request::UpdateFeatures(request) => Command::UpdateFeatures(decode_update_features(request)?),
        Request::CreateAcls(request) => {
            Command::CreateAcls(request.acls.into_iter().map(RawAcl::from).collect())
        }
        Request::DeleteAcls(request) => {
            Command::DeleteAcls(request.filters.into_iter().map(RawAcl::from).collect())
        }
        Request::AlterScramCredentials(request) => {
            Command::AlterScramCredentials(request.changes.into_iter().map(decode_scram_change).collect())
        }
        Request::AlterClientQuotas(request) => Command::AlterClientQuotas(AlterClientQuotas {
            entries: request.entries.into_iter().map(decode_quota_alteration).collect(),
            validate_only: request.validate_only,
        }),
        Request::DescribeQuorum(_) => return Ok(Operation::DescribeQuorum),
        Request::ChangeVoters(request) => return Ok(Operation::ChangeVoters(request)),
    };
    Ok(Operation::Command(command))
}

/// Wraps a command so that it is charged to the mutation quota of `client`, if the request names a client.
pub(crate) fn on_behalf_of(client: Option<wire::QuotaClient>, command: Command) -> Command {
    let Some(wire::QuotaClient { user, client_id, strict }) = client else { return command };
    Command::OnBehalfOf { client: QuotaClient { user, client_id, strict }, command: Box::new(command) }
}

/// Separates a response from its throttle time in milliseconds.
pub(crate) fn without_throttle_time(response: Response) -> (Response, i32) {
    match response {
        Response::Throttled { time, response } => {
            (*response, i32::try_from(time.as_millis()).unwrap_or(i32::MAX))
        }
        other => (other, 0),
    }
}

/// Encodes the response to an admin command. Returns the response itself as the error if it belongs to
/// another kind of command, or is `Refused` or `Throttled`, which the caller must have handled.
pub(crate) fn encode_response(response: Response) -> Result<admin_response::Answer, Response> {
    use admin_response::Answer as Reply;
    let outcomes = |outcomes: Vec<wire::Outcome>| Reply::Outcomes(wire::Outcomes { outcomes });

    Ok(match response {
        Response::CreatedTopics(topics) => Reply::CreatedTopics(wire::CreatedTopics {
            topics: topics.into_iter().map(encode_created_topic).collect(),
        }),
        Response::DeletedTopics(topics) => Reply::DeletedTopics(wire::DeletedTopics {
            topics: topics.into_iter().map(encode_deleted_topic).collect(),
        }),
        Response::CreatedPartitions(topics) => Reply::TopicOutcomes(wire::TopicOutcomes {
            topics: topics.into_iter().map(encode_topic_result).collect(),
        }),
        Response::Elected(partitions) => Reply::PartitionOutcomes(wire::PartitionOutcomes {
            partitions: partitions.into_iter().map(encode_election).collect(),
        }),
        Response::Reassigned(partitions) => {
            outcomes(partitions.into_iter().map(|result| encode_outcome(result.outcome)).collect())
        }
        Response::Reassignments(partitions) => {
            let partitions = partitions.into_iter().map(encode_reassignment).collect();
            Reply::Reassignments(wire::Reassignments { partitions })
        }
        Response::AlteredConfigs(resources) => {
            outcomes(resources.into_iter().map(|result| encode_outcome(result.outcome)).collect())
        }
        // These succeed or are refused as a whole.
        Response::Unregistered | Response::ChangedVoters | Response::UpdatedFeatures(_) => {
            outcomes(Vec::new())
        }
        Response::CreatedAcls(results)
        | Response::AlteredScramCredentials(results)
        | Response::AlteredClientQuotas(results) => {
            outcomes(results.into_iter().map(encode_outcome).collect())
        }
        Response::DeletedAcls(filters) => Reply::DeletedAcls(wire::DeletedAcls {
            filters: filters.into_iter().map(encode_deleted_acls).collect(),
        }),
        other @ (Response::Refused(_)
        | Response::Throttled { .. }
        | Response::Registered(_)
        | Response::Heartbeat(_)
        | Response::AlteredPartitions(_)
        | Response::ProducerIds { .. }
        | Response::Background(_)) => return Err(other),
    })
}

fn encode_outcome(outcome: Result<(), Refusal>) -> wire::Outcome {
    match outcome {
        Ok(()) => wire::Outcome { error_code: ErrorCode::None.code().into(), message: None },
        Err(refusal) => wire::Outcome { error_code: refusal.code.code().into(), message: refusal.message },
    }
}

fn decode_brokers(brokers: Vec<i32>) -> Vec<BrokerId> {
    brokers.into_iter().map(BrokerId).collect()
}

fn encode_brokers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn decode_partition_name(name: wire::PartitionName) -> PartitionName {
    PartitionName { topic: name.topic, partition: PartitionIndex(name.partition) }
}

/// The partitions to which a command applies. `None` stands for all of them.
fn decode_selection(partitions: Vec<wire::PartitionName>, all: bool) -> Option<Vec<PartitionName>> {
    if all { None } else { Some(partitions.into_iter().map(decode_partition_name).collect()) }
}

/// Returns `None` for [`USE_DEFAULT`]. The controller validates other values.
fn unless_default(count: i32) -> Option<i32> {
    if count == USE_DEFAULT { None } else { Some(count) }
}

fn decode_create_topics(request: wire::CreateTopics) -> CreateTopics {
    let topics = request.topics.into_iter().map(decode_new_topic).collect();
    CreateTopics { topics, validate_only: request.validate_only }
}

fn decode_new_topic(topic: wire::CreateTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| Assignment {
        partition: PartitionIndex(assignment.partition),
        brokers: decode_brokers(assignment.brokers),
    });
    NewTopic {
        name: topic.name,
        partitions: unless_default(topic.partitions),
        replication_factor: unless_default(topic.replication_factor),
        assignments: assignments.collect(),
        configs: topic.configs.into_iter().map(|config| (config.name, config.value)).collect(),
    }
}

fn encode_created_topic(topic: CreatedTopic) -> wire::CreatedTopic {
    match topic.outcome {
        Ok(metadata) => wire::CreatedTopic {
            name: topic.name,
            topic_id: id_bytes(metadata.id.0),
            error_code: ErrorCode::None.code().into(),
            message: None,
            partitions: metadata.partitions,
            replication_factor: metadata.replication_factor,
            configs: metadata.configs.into_iter().map(encode_config_entry).collect(),
        },
        Err(refusal) => wire::CreatedTopic {
            name: topic.name,
            error_code: refusal.code.code().into(),
            message: refusal.message,
            partitions: UNKNOWN_COUNT,
            replication_factor: UNKNOWN_COUNT,
            ..wire::CreatedTopic::default()
        },
    }
}

fn encode_config_entry(entry: ConfigEntry) -> wire::ConfigEntry {
    wire::ConfigEntry {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        source: i32::from(entry.source.code()),
        sensitive: entry.sensitive,
    }
}

fn decode_delete_topics(request: wire::DeleteTopics) -> Result<DeleteTopics, DecodeError> {
    let decode_topic = |topic: wire::DeleteTopic| {
        let id = match topic.topic_id {
            Some(bytes) => Some(TopicId(uuid(&bytes, "topic_id")?)),
            None => None,
        };
        Ok(TopicSelector { name: topic.name, id })
    };

    let topics = request.topics.into_iter().map(decode_topic).collect::<Result<_, DecodeError>>()?;
    Ok(DeleteTopics { topics })
}

fn encode_deleted_topic(topic: DeletedTopic) -> wire::DeletedTopic {
    let wire::Outcome { error_code, message } = encode_outcome(topic.outcome);
    let topic_id = id_bytes(topic.id.map_or(Uuid::ZERO, |id| id.0));
    wire::DeletedTopic { name: topic.name, topic_id, error_code, message }
}

fn decode_create_partitions(request: wire::CreatePartitions) -> CreatePartitions {
    let topics = request.topics.into_iter().map(decode_new_partitions).collect();
    CreatePartitions { topics, validate_only: request.validate_only }
}

fn decode_new_partitions(partitions: wire::NewPartitions) -> NewPartitions {
    // Protobuf cannot tell an empty list from an absent one, so a flag says whether the client gave a list.
    let assignments = if partitions.assigned {
        Some(partitions.assignments.into_iter().map(|replicas| decode_brokers(replicas.brokers)).collect())
    } else {
        None
    };
    NewPartitions { topic: partitions.topic, count: partitions.count, assignments }
}

fn encode_topic_result(topic: TopicResult) -> wire::TopicOutcome {
    wire::TopicOutcome { topic: topic.name, outcome: Some(encode_outcome(topic.outcome)) }
}

fn encode_election(election: ElectedPartition) -> wire::PartitionOutcome {
    let outcome = Some(encode_outcome(election.outcome));
    wire::PartitionOutcome { topic: election.at.topic, partition: election.at.partition.0, outcome }
}

fn decode_reassignments(request: wire::ReassignPartitions) -> Result<ReassignPartitions, DecodeError> {
    let decode = |reassignment: wire::Reassignment| {
        let partition = reassignment.at.ok_or("the reassignment has no partition")?;
        let replicas = reassignment.replicas.map(|replicas| decode_brokers(replicas.brokers));
        Ok(Reassignment { at: decode_partition_name(partition), replicas })
    };

    Ok(ReassignPartitions {
        partitions: request.partitions.into_iter().map(decode).collect::<Result<_, DecodeError>>()?,
        allow_replication_factor_change: request.allow_replication_factor_change,
    })
}

fn encode_reassignment(ongoing: OngoingReassignment) -> wire::OngoingReassignment {
    wire::OngoingReassignment {
        topic: ongoing.topic,
        partition: ongoing.partition.0,
        replicas: encode_brokers(&ongoing.replicas),
        adding: encode_brokers(&ongoing.adding),
        removing: encode_brokers(&ongoing.removing),
    }
}

fn decode_resource(resource: Option<wire::ConfigResource>) -> Result<NamedResource, DecodeError> {
    let owner = resource.and_then(|resource| resource.of).ok_or("the config change has no resource")?;
    Ok(match owner {
        config_resource::Of::Topic(name) => NamedResource::Topic(name),
        config_resource::Of::Broker(id) => NamedResource::Broker(BrokerId(id)),
        config_resource::Of::AllBrokers(_) => NamedResource::ClusterDefault,
    })
}

fn decode_incremental_alter_configs(
    request: wire::IncrementalAlterConfigs,
) -> Result<IncrementalAlterConfigs, DecodeError> {
    let decode = |changed: wire::ChangedResource| {
        let resource = decode_resource(changed.resource)?;
        let changes = changed.changes.into_iter().map(decode_config_change).collect();
        Ok((resource, changes))
    };

    Ok(IncrementalAlterConfigs {
        resources: request.resources.into_iter().map(decode).collect::<Result<_, DecodeError>>()?,
        validate_only: request.validate_only,
    })
}

/// Returns the config key and the operation on it.
fn decode_config_change(change: wire::ConfigChange) -> (String, ConfigOp) {
    let operation = match change.operation() {
        wire::ConfigOperation::Set => ConfigOp::Set(change.value),
        wire::ConfigOperation::Delete => ConfigOp::Delete,
        wire::ConfigOperation::Append => ConfigOp::Append(change.value),
        wire::ConfigOperation::Subtract => ConfigOp::Subtract(change.value),
    };
    (change.key, operation)
}

fn decode_alter_configs(request: wire::AlterConfigs) -> Result<AlterConfigs, DecodeError> {
    let decode = |replaced: wire::ReplacedResource| {
        let resource = decode_resource(replaced.resource)?;
        let values = replaced.values.into_iter().map(|config| (config.name, config.value)).collect();
        Ok((resource, values))
    };

    Ok(AlterConfigs {
        resources: request.resources.into_iter().map(decode).collect::<Result<_, DecodeError>>()?,
        validate_only: request.validate_only,
    })
}

fn decode_update_features(request: wire::UpdateFeatures) -> Result<UpdateFeatures, DecodeError> {
    let decode = |update: wire::FeatureUpdate| {
        // The numbers are those of Kafka's UpdateFeatures request.
        let kind = match update.upgrade_type {
            1 => UpgradeType::Upgrade,
            2 => UpgradeType::SafeDowngrade,
            3 => UpgradeType::UnsafeDowngrade,
            _ => UpgradeType::Unknown,
        };
        let level =
            i16::try_from(update.level).map_err(|_| format!("invalid feature level {}", update.level))?;
        Ok(FeatureUpdate { name: update.feature, level, kind })
    };

    Ok(UpdateFeatures {
        updates: request.updates.into_iter().map(decode).collect::<Result<_, DecodeError>>()?,
        validate_only: request.validate_only,
    })
}

/// Encodes the result of one DeleteAcls filter: the ACLs that it has deleted, or its error.
fn encode_deleted_acls(result: Result<Vec<Acl>, Refusal>) -> wire::AclFilterOutcome {
    match result {
        Ok(acls) => wire::AclFilterOutcome {
            deleted: acls.into_iter().map(|acl| RawAcl::from(AclFilter::from(acl)).into()).collect(),
            outcome: Some(encode_outcome(Ok(()))),
        },
        Err(refusal) => {
            wire::AclFilterOutcome { deleted: Vec::new(), outcome: Some(encode_outcome(Err(refusal))) }
        }
    }
}

/// Decodes a change of a SCRAM credential. An unknown mechanism becomes `None`, and a change without a
/// credential is a deletion.
fn decode_scram_change(change: wire::ScramChange) -> ScramChange {
    ScramChange {
        user: change.user,
        mechanism: i8::try_from(change.mechanism).ok().and_then(ScramMechanism::from_code),
        credential: change.credential.map(|credential| ScramCredential {
            salt: credential.salt.into(),
            stored_key: credential.stored_key.into(),
            server_key: credential.server_key.into(),
            iterations: credential.iterations,
        }),
    }
}

fn decode_quota_alteration(alteration: wire::QuotaAlteration) -> QuotaAlteration {
    QuotaAlteration {
        entity: alteration.entity.into_iter().map(|part| (part.entity_type, part.name)).collect(),
        ops: alteration.ops.into_iter().map(|op| (op.key, op.value.map(QuotaValue))).collect(),
    }
}
