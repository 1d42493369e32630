//! Converts broker requests and responses to and from protobuf; `admin_codec` covers admin commands. The
//! conversions are here because `proto` must not depend on `core/control`.

use minikafka_control::{
    AlterPartition, AlteredPartition, BrokerIdentity, Heartbeat, IsrMember, NewIsr, RegisterBroker,
};
use minikafka_metadata::FinalLogEnd;
use minikafka_metadata::{Listener, Recovery};
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, Offset,
    PartitionEpoch, PartitionIndex, TopicId, TopicPartition, Uuid, WallMs,
};
use minikafka_proto::cluster as wire;

/// The reason a request could not be decoded.
pub(crate) type DecodeError = String;

/// Decodes a UUID. `field` names it in the error.
pub(crate) fn uuid(bytes: &[u8], field: &str) -> Result<Uuid, DecodeError> {
    let array: [u8; 16] =
        bytes.try_into().map_err(|_| format!("{field} has {} bytes, expected 16", bytes.len()))?;
    Ok(Uuid::from_bytes(array))
}

pub(crate) fn id_bytes(id: Uuid) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(&id.to_bytes())
}

/// Decodes a `directory_id` field.
pub(crate) fn directory(bytes: &[u8]) -> Result<DirectoryId, DecodeError> {
    uuid(bytes, "directory_id").map(DirectoryId)
}

pub(crate) fn directories(ids: &[bytes::Bytes]) -> Result<Vec<DirectoryId>, DecodeError> {
    ids.iter().map(|id| directory(id)).collect()
}

fn partition(topic_id: &[u8], index: i32) -> Result<TopicPartition, DecodeError> {
    Ok(TopicPartition { topic: TopicId(uuid(topic_id, "topic_id")?), partition: PartitionIndex(index) })
}

/// The highest level of `minikafka.version` that the caller supports, or 0 without a caller.
pub(crate) fn max_level(caller: Option<&wire::Caller>) -> u16 {
    caller.map_or(0, |caller| u16::try_from(caller.max_feature_level).unwrap_or(u16::MAX))
}

pub(crate) fn decode_registration(
    broker: BrokerId,
    cluster: &ClusterId,
    request: wire::RegisterBrokerRequest,
) -> Result<RegisterBroker, DecodeError> {
    let listeners = request.listeners.into_iter().map(decode_listener).collect::<Result<_, DecodeError>>()?;
    let dirs = request.log_dirs.iter().map(|dir| uuid(dir, "log_dirs").map(DirectoryId));
    let stored_incarnations = request.stored_incarnations.map(|stored| {
        stored.ids.iter().map(|id| uuid(id, "stored_incarnations").map(IncarnationId)).collect()
    });

    Ok(RegisterBroker {
        stored_incarnations: stored_incarnations.transpose()?,
        broker,
        cluster: cluster.clone(),
        incarnation: IncarnationId(uuid(&request.incarnation_id, "incarnation_id")?),
        listeners,
        rack: request.rack,
        log_dirs: dirs.collect::<Result<_, DecodeError>>()?,
        previous_epoch: request.previous_broker_epoch.map(BrokerEpoch),
        is_forced: request.forced,
        forced_over: directories(&request.forced_over)?,
        last_ran: request.last_ran_ms.map(WallMs),
        history: request.history.map(Into::into),
        max_level: max_level(request.caller.as_ref()),
    })
}

fn decode_listener(listener: wire::Listener) -> Result<Listener, DecodeError> {
    let port = u16::try_from(listener.port)
        .map_err(|_| format!("listener {} has the invalid port {}", listener.name, listener.port))?;
    Ok(Listener {
        name: listener.name,
        host: listener.host,
        port,
        security_protocol: listener.security_protocol,
    })
}

/// The offset of the last metadata entry that the broker has applied. A broker that has applied nothing sends
/// a negative offset, which becomes `None`.
pub(crate) fn applied_offset(request: &wire::HeartbeatRequest) -> Option<MetadataOffset> {
    if request.metadata_offset < 0 { None } else { Some(MetadataOffset(request.metadata_offset)) }
}

pub(crate) fn decode_heartbeat(
    broker: BrokerId,
    request: &wire::HeartbeatRequest,
) -> Result<Heartbeat, DecodeError> {
    let dirs = request.offline_log_dirs.iter().map(|dir| uuid(dir, "offline_log_dirs").map(DirectoryId));
    let hung = request.hung_replicas.iter().map(|replica| partition(&replica.topic_id, replica.partition));
    let final_log_ends = request.final_log_ends.iter().map(|end| {
        let at = partition(&end.topic_id, end.partition)?;
        Ok((at, FinalLogEnd { last_epoch: end.last_epoch.map(LeaderEpoch), offset: Offset(end.offset) }))
    });

    Ok(Heartbeat {
        final_log_ends: final_log_ends.collect::<Result<_, DecodeError>>()?,
        from: BrokerIdentity { broker, epoch: BrokerEpoch(request.broker_epoch) },
        metadata_offset: applied_offset(request),
        want_fence: request.want_fence,
        want_shut_down: request.want_shutdown,
        offline_log_dirs: dirs.collect::<Result<_, DecodeError>>()?,
        cannot_append: request.cannot_append,
        statically_cordoned: request.statically_cordoned,
        hung_replicas: hung.collect::<Result<_, DecodeError>>()?,
        hangs_seen_after: request.hangs_seen_after.map(Into::into),
        probed_after: request.probed_after.map(Into::into),
        ignores_case: request.ignores_case,
        max_level: max_level(request.caller.as_ref()),
    })
}

pub(crate) fn decode_alter_partition(
    broker: BrokerId,
    request: wire::AlterPartitionRequest,
) -> Result<AlterPartition, DecodeError> {
    Ok(AlterPartition {
        from: BrokerIdentity { broker, epoch: BrokerEpoch(request.broker_epoch) },
        items: request.items.into_iter().map(decode_new_isr).collect::<Result<_, DecodeError>>()?,
    })
}

fn decode_new_isr(item: wire::AlterPartitionItem) -> Result<NewIsr, DecodeError> {
    let member = |member: wire::IsrMember| IsrMember {
        broker: BrokerId(member.broker_id),
        epoch: member.broker_epoch.map(BrokerEpoch),
    };
    Ok(NewIsr {
        at: partition(&item.topic_id, item.partition)?,
        leader_epoch: LeaderEpoch(item.leader_epoch),
        partition_epoch: PartitionEpoch(item.partition_epoch),
        isr: item.new_isr.into_iter().map(member).collect(),
        recovering: item.recovering,
        releases: item.releases,
    })
}

/// Encodes the partition's state after an ISR change, or only the error code if the change has failed.
pub(crate) fn encode_altered_partition(altered: AlteredPartition) -> wire::AlterPartitionResult {
    let mut result = wire::AlterPartitionResult {
        topic_id: id_bytes(altered.at.topic.0),
        partition: altered.at.partition.0,
        ..wire::AlterPartitionResult::default()
    };

    match altered.outcome {
        Ok(state) => {
            result.leader = state.leader.map(|id| id.0);
            result.leader_epoch = state.leader_epoch.0;
            result.partition_epoch = state.partition_epoch.0;
            result.isr = state.isr.iter().map(|id| id.0).collect();
            result.recovering = state.recovery == Recovery::Recovering;
            result.below_min_isr = state.is_below_min_isr;
        }
        Err(code) => result.error_code = code.code().into(),
    }
    result
}
