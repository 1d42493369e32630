//! Converts admin commands and their results to and from protobuf.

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

use crate::cluster_codec::{Bad, id_bytes, uuid};

/// An admin request. Those about the quorum bypass the controller's state machine.
#[expect(clippy::large_enum_variant, reason = "it only carries one request to its handler")]
pub(crate) enum Operation {
    Command(Command),
    DescribeQuorum,
    ChangeVoters(wire::ChangeVoters),
}

pub(crate) fn command(it: admin_request::Command, request_id: Option<u64>) -> Result<Operation, Bad> {
    use admin_request::Command as Request;
    let command = match it {
        Request::CreateTopics(it) => match request_id {
            Some(request_id) => Command::CreateTopicsOnce { request_id, command: create_topics(it) },
            None => Command::CreateTopics(create_topics(it)),
        },
        Request::DeleteTopics(it) => Command::DeleteTopics(delete_topics(it)?),
        Request::CreatePartitions(it) => Command::CreatePartitions(create_partitions(it)),
        Request::ElectLeaders(it) => Command::ElectLeaders(ElectLeaders {
            kind: if it.unclean { ElectionKind::Unclean } else { ElectionKind::Preferred },
            partitions: named(it.partitions, it.all),
        }),
        Request::ReassignPartitions(it) => Command::ReassignPartitions(reassign_partitions(it)?),
        Request::ListReassignments(it) => Command::ListReassignments(named(it.partitions, it.all)),
        Request::IncrementalAlterConfigs(it) => Command::IncrementalAlterConfigs(change_configs(it)?),
        Request::AlterConfigs(it) => Command::AlterConfigs(replace_configs(it)?),
        Request::UnregisterBroker(it) => Command::UnregisterBroker(BrokerId(it.broker_id)),
        Request::UpdateFeatures(it) => Command::UpdateFeatures(update_features(it)?),
        Request::CreateAcls(it) => Command::CreateAcls(it.acls.into_iter().map(RawAcl::from).collect()),
        Request::DeleteAcls(it) => Command::DeleteAcls(it.filters.into_iter().map(RawAcl::from).collect()),
        Request::AlterScramCredentials(it) => {
            Command::AlterScramCredentials(it.changes.into_iter().map(scram_change).collect())
        }
        Request::AlterClientQuotas(it) => Command::AlterClientQuotas(AlterClientQuotas {
            entries: it.entries.into_iter().map(quota_alteration).collect(),
            validate_only: it.validate_only,
        }),
        Request::DescribeQuorum(_) => return Ok(Operation::DescribeQuorum),
        Request::ChangeVoters(it) => return Ok(Operation::ChangeVoters(it)),
    };
    Ok(Operation::Command(command))
}

/// Subjects a command to the mutation quota of its client.
pub(crate) fn on_behalf_of(client: Option<wire::QuotaClient>, command: Command) -> Command {
    let Some(wire::QuotaClient { user, client_id, strict }) = client else { return command };
    Command::OnBehalfOf { client: QuotaClient { user, client_id, strict }, command: Box::new(command) }
}

/// Separates a response from its throttle time in milliseconds.
pub(crate) fn without_throttle_time(it: Response) -> (Response, i32) {
    match it {
        Response::Throttled { time, response } => {
            (*response, i32::try_from(time.as_millis()).unwrap_or(i32::MAX))
        }
        other => (other, 0),
    }
}

/// Wraps an admin response in its envelope. Any other response is returned unchanged.
pub(crate) fn response(it: Response) -> Result<admin_response::Answer, Response> {
    use admin_response::Answer as Reply;
    let outcomes = |outcomes: Vec<wire::Outcome>| Reply::Outcomes(wire::Outcomes { outcomes });
    Ok(match it {
        Response::CreatedTopics(topics) => {
            Reply::CreatedTopics(wire::CreatedTopics { topics: topics.into_iter().map(created).collect() })
        }
        Response::DeletedTopics(topics) => {
            Reply::DeletedTopics(wire::DeletedTopics { topics: topics.into_iter().map(deleted).collect() })
        }
        Response::CreatedPartitions(topics) => {
            Reply::TopicOutcomes(wire::TopicOutcomes { topics: topics.into_iter().map(grown).collect() })
        }
        Response::Elected(partitions) => Reply::PartitionOutcomes(wire::PartitionOutcomes {
            partitions: partitions.into_iter().map(elected).collect(),
        }),
        Response::Reassigned(partitions) => {
            outcomes(partitions.into_iter().map(|it| outcome(it.outcome)).collect())
        }
        Response::Reassignments(partitions) => {
            let partitions = partitions.into_iter().map(ongoing).collect();
            Reply::Reassignments(wire::Reassignments { partitions })
        }
        Response::AlteredConfigs(resources) => {
            outcomes(resources.into_iter().map(|it| outcome(it.outcome)).collect())
        }
        Response::Unregistered | Response::ChangedVoters | Response::UpdatedFeatures(_) => {
            outcomes(Vec::new())
        }
        Response::CreatedAcls(results)
        | Response::AlteredScramCredentials(results)
        | Response::AlteredClientQuotas(results) => outcomes(results.into_iter().map(outcome).collect()),
        Response::DeletedAcls(filters) => {
            Reply::DeletedAcls(wire::DeletedAcls { filters: filters.into_iter().map(deleted_acls).collect() })
        }
        other @ (Response::Refused(_)
        | Response::Throttled { .. }
        | Response::Registered(_)
        | Response::Heartbeat(_)
        | Response::AlteredPartitions(_)
        | Response::ProducerIds { .. }
        | Response::Background(_)) => return Err(other),
    })
}

fn outcome(it: Result<(), Refusal>) -> wire::Outcome {
    let (error_code, message) = coded(it);
    wire::Outcome { error_code, message }
}

fn coded(it: Result<(), Refusal>) -> (i32, Option<String>) {
    match it {
        Ok(()) => (ErrorCode::None.code().into(), None),
        Err(refusal) => (refusal.code.code().into(), refusal.message),
    }
}

fn ids(brokers: Vec<i32>) -> Vec<BrokerId> {
    brokers.into_iter().map(BrokerId).collect()
}

fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn name(it: wire::PartitionName) -> PartitionName {
    PartitionName { topic: it.topic, partition: PartitionIndex(it.partition) }
}

fn named(partitions: Vec<wire::PartitionName>, all: bool) -> Option<Vec<PartitionName>> {
    (!all).then(|| partitions.into_iter().map(name).collect())
}

/// -1 selects the default. The controller validates other values.
fn unless_default(count: i32) -> Option<i32> {
    (count != -1).then_some(count)
}

fn create_topics(it: wire::CreateTopics) -> CreateTopics {
    let topic = |topic: wire::CreateTopic| NewTopic {
        name: topic.name,
        partitions: unless_default(topic.partitions),
        replication_factor: unless_default(topic.replication_factor),
        assignments: topic
            .assignments
            .into_iter()
            .map(|it| Assignment { partition: PartitionIndex(it.partition), brokers: ids(it.brokers) })
            .collect(),
        configs: topic.configs.into_iter().map(|it| (it.name, it.value)).collect(),
    };
    CreateTopics { topics: it.topics.into_iter().map(topic).collect(), validate_only: it.validate_only }
}

fn created(it: CreatedTopic) -> wire::CreatedTopic {
    match it.outcome {
        Ok(metadata) => wire::CreatedTopic {
            name: it.name,
            topic_id: id_bytes(metadata.id.0),
            error_code: ErrorCode::None.code().into(),
            message: None,
            partitions: metadata.partitions,
            replication_factor: metadata.replication_factor,
            configs: metadata.configs.into_iter().map(config_entry).collect(),
        },
        Err(refusal) => wire::CreatedTopic {
            name: it.name,
            error_code: refusal.code.code().into(),
            message: refusal.message,
            partitions: -1,
            replication_factor: -1,
            ..wire::CreatedTopic::default()
        },
    }
}

fn config_entry(it: ConfigEntry) -> wire::ConfigEntry {
    wire::ConfigEntry {
        name: it.name,
        value: it.value,
        read_only: it.read_only,
        source: i32::from(it.source.code()),
        sensitive: it.sensitive,
    }
}

fn delete_topics(it: wire::DeleteTopics) -> Result<DeleteTopics, Bad> {
    let topic = |topic: wire::DeleteTopic| {
        let id = topic.topic_id.map(|id| uuid(&id, "topic_id").map(TopicId)).transpose()?;
        Ok(TopicSelector { name: topic.name, id })
    };
    Ok(DeleteTopics { topics: it.topics.into_iter().map(topic).collect::<Result<_, Bad>>()? })
}

fn deleted(it: DeletedTopic) -> wire::DeletedTopic {
    let (error_code, message) = coded(it.outcome);
    let topic_id = id_bytes(it.id.map_or(Uuid::ZERO, |id| id.0));
    wire::DeletedTopic { name: it.name, topic_id, error_code, message }
}

fn create_partitions(it: wire::CreatePartitions) -> CreatePartitions {
    let topic = |it: wire::NewPartitions| NewPartitions {
        topic: it.topic,
        count: it.count,
        assignments: it.assigned.then(|| it.assignments.into_iter().map(|it| ids(it.brokers)).collect()),
    };
    CreatePartitions { topics: it.topics.into_iter().map(topic).collect(), validate_only: it.validate_only }
}

fn grown(it: TopicResult) -> wire::TopicOutcome {
    wire::TopicOutcome { topic: it.name, outcome: Some(outcome(it.outcome)) }
}

fn elected(it: ElectedPartition) -> wire::PartitionOutcome {
    let outcome = Some(outcome(it.outcome));
    wire::PartitionOutcome { topic: it.at.topic, partition: it.at.partition.0, outcome }
}

fn reassign_partitions(it: wire::ReassignPartitions) -> Result<ReassignPartitions, Bad> {
    let item = |it: wire::Reassignment| {
        let at = it.at.ok_or("the reassignment has no partition")?;
        Ok(Reassignment { at: name(at), replicas: it.replicas.map(|it| ids(it.brokers)) })
    };
    Ok(ReassignPartitions {
        partitions: it.partitions.into_iter().map(item).collect::<Result<_, Bad>>()?,
        allow_replication_factor_change: it.allow_replication_factor_change,
    })
}

fn ongoing(it: OngoingReassignment) -> wire::OngoingReassignment {
    wire::OngoingReassignment {
        topic: it.topic,
        partition: it.partition.0,
        replicas: numbers(&it.replicas),
        adding: numbers(&it.adding),
        removing: numbers(&it.removing),
    }
}

fn resource(it: Option<wire::ConfigResource>) -> Result<NamedResource, Bad> {
    Ok(match it.and_then(|it| it.of).ok_or("the config change has no resource")? {
        config_resource::Of::Topic(name) => NamedResource::Topic(name),
        config_resource::Of::Broker(id) => NamedResource::Broker(BrokerId(id)),
        config_resource::Of::AllBrokers(_) => NamedResource::ClusterDefault,
    })
}

fn change_configs(it: wire::IncrementalAlterConfigs) -> Result<IncrementalAlterConfigs, Bad> {
    let change = |it: wire::ConfigChange| {
        let (operation, value) = (it.operation(), it.value);
        let operation = match operation {
            wire::ConfigOperation::Set => ConfigOp::Set(value),
            wire::ConfigOperation::Delete => ConfigOp::Delete,
            wire::ConfigOperation::Append => ConfigOp::Append(value),
            wire::ConfigOperation::Subtract => ConfigOp::Subtract(value),
        };
        (it.key, operation)
    };
    let changed = |it: wire::ChangedResource| {
        Ok((resource(it.resource)?, it.changes.into_iter().map(change).collect()))
    };
    Ok(IncrementalAlterConfigs {
        resources: it.resources.into_iter().map(changed).collect::<Result<_, Bad>>()?,
        validate_only: it.validate_only,
    })
}

fn replace_configs(it: wire::AlterConfigs) -> Result<AlterConfigs, Bad> {
    let replaced = |it: wire::ReplacedResource| {
        Ok((resource(it.resource)?, it.values.into_iter().map(|it| (it.name, it.value)).collect()))
    };
    Ok(AlterConfigs {
        resources: it.resources.into_iter().map(replaced).collect::<Result<_, Bad>>()?,
        validate_only: it.validate_only,
    })
}

fn update_features(it: wire::UpdateFeatures) -> Result<UpdateFeatures, Bad> {
    let update = |it: wire::FeatureUpdate| {
        let kind = match it.upgrade_type {
            1 => UpgradeType::Upgrade,
            2 => UpgradeType::SafeDowngrade,
            3 => UpgradeType::UnsafeDowngrade,
            _ => UpgradeType::Unknown,
        };
        let level = i16::try_from(it.level).map_err(|_| format!("the level {} is none", it.level))?;
        Ok(FeatureUpdate { name: it.feature, level, kind })
    };
    Ok(UpdateFeatures {
        updates: it.updates.into_iter().map(update).collect::<Result<_, Bad>>()?,
        validate_only: it.validate_only,
    })
}

fn deleted_acls(it: Result<Vec<Acl>, Refusal>) -> wire::AclFilterOutcome {
    let deleted = it.iter().flatten().map(|acl| RawAcl::from(AclFilter::from(acl.clone())).into()).collect();
    wire::AclFilterOutcome { deleted, outcome: Some(outcome(it.map(drop))) }
}

fn scram_change(it: wire::ScramChange) -> ScramChange {
    ScramChange {
        user: it.user,
        mechanism: i8::try_from(it.mechanism).ok().and_then(ScramMechanism::from_code),
        credential: it.credential.map(|it| ScramCredential {
            salt: it.salt.into(),
            stored_key: it.stored_key.into(),
            server_key: it.server_key.into(),
            iterations: it.iterations,
        }),
    }
}

fn quota_alteration(it: wire::QuotaAlteration) -> QuotaAlteration {
    QuotaAlteration {
        entity: it.entity.into_iter().map(|it| (it.entity_type, it.name)).collect(),
        ops: it.ops.into_iter().map(|it| (it.key, it.value.map(QuotaValue))).collect(),
    }
}
