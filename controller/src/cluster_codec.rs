//! Converts broker requests and responses to and from protobuf; `admin_codec` covers admin commands. The
//! conversions are here because `proto` must not depend on `core/control`.

use minikafka_control::{
    AlterPartition, AlteredPartition, BrokerIdentity, Heartbeat, IsrMember, NewIsr, RegisterBroker,
};
use minikafka_metadata::{Listener, Recovery};
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset,
    PartitionEpoch, PartitionIndex, TopicId, TopicPartition, Uuid,
};
use minikafka_proto::cluster as wire;

/// The reason a request could not be decoded.
pub(crate) type Bad = String;

pub(crate) fn uuid(bytes: &[u8], what: &str) -> Result<Uuid, Bad> {
    let sixteen: [u8; 16] =
        bytes.try_into().map_err(|_| format!("{what} has {} bytes, expected 16", bytes.len()))?;
    Ok(Uuid::from_bytes(sixteen))
}

pub(crate) fn id_bytes(id: Uuid) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(&id.to_bytes())
}

/// The directory a caller names.
pub(crate) fn directory(bytes: &[u8]) -> Result<DirectoryId, Bad> {
    uuid(bytes, "directory_id").map(DirectoryId)
}

fn partition(topic_id: &[u8], index: i32) -> Result<TopicPartition, Bad> {
    Ok(TopicPartition { topic: TopicId(uuid(topic_id, "topic_id")?), partition: PartitionIndex(index) })
}

fn max_level(caller: Option<&wire::Caller>) -> u16 {
    caller.map_or(0, |caller| u16::try_from(caller.max_feature_level).unwrap_or(u16::MAX))
}

pub(crate) fn register_broker(
    broker: BrokerId,
    cluster: &ClusterId,
    it: wire::RegisterBrokerRequest,
) -> Result<RegisterBroker, Bad> {
    let listeners = it
        .listeners
        .into_iter()
        .map(|listener| {
            let port = u16::try_from(listener.port)
                .map_err(|_| format!("listener {} has the invalid port {}", listener.name, listener.port))?;
            let (name, host) = (listener.name, listener.host);
            Ok(Listener { name, host, port, security_protocol: listener.security_protocol })
        })
        .collect::<Result<_, Bad>>()?;
    let dirs = it.log_dirs.iter().map(|dir| uuid(dir, "log_dirs").map(DirectoryId));
    Ok(RegisterBroker {
        broker,
        cluster: cluster.clone(),
        incarnation: IncarnationId(uuid(&it.incarnation_id, "incarnation_id")?),
        listeners,
        rack: it.rack,
        log_dirs: dirs.collect::<Result<_, Bad>>()?,
        previous_epoch: it.previous_broker_epoch.map(BrokerEpoch),
        is_forced: it.forced,
        history: it.history.map(Into::into),
        max_level: max_level(it.caller.as_ref()),
    })
}

pub(crate) fn heartbeat(broker: BrokerId, it: &wire::HeartbeatRequest) -> Result<Heartbeat, Bad> {
    let dirs = it.offline_log_dirs.iter().map(|dir| uuid(dir, "offline_log_dirs").map(DirectoryId));
    let hung = it.hung_replicas.iter().map(|it| partition(&it.topic_id, it.partition));
    Ok(Heartbeat {
        from: BrokerIdentity { broker, epoch: BrokerEpoch(it.broker_epoch) },
        metadata_offset: (it.metadata_offset >= 0).then_some(MetadataOffset(it.metadata_offset)),
        want_fence: it.want_fence,
        want_shut_down: it.want_shutdown,
        offline_log_dirs: dirs.collect::<Result<_, Bad>>()?,
        cannot_append: it.cannot_append,
        statically_cordoned: it.statically_cordoned,
        hung_replicas: hung.collect::<Result<_, Bad>>()?,
        hangs_seen_after: it.hangs_seen_after.map(Into::into),
        probed_after: it.probed_after.map(Into::into),
        ignores_case: it.ignores_case,
        max_level: max_level(it.caller.as_ref()),
    })
}

pub(crate) fn alter_partition(
    broker: BrokerId,
    it: wire::AlterPartitionRequest,
) -> Result<AlterPartition, Bad> {
    let item = |item: wire::AlterPartitionItem| {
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
        })
    };
    Ok(AlterPartition {
        from: BrokerIdentity { broker, epoch: BrokerEpoch(it.broker_epoch) },
        items: it.items.into_iter().map(item).collect::<Result<_, Bad>>()?,
    })
}

pub(crate) fn altered(it: AlteredPartition) -> wire::AlterPartitionResult {
    let mut result = wire::AlterPartitionResult {
        topic_id: id_bytes(it.at.topic.0),
        partition: it.at.partition.0,
        ..wire::AlterPartitionResult::default()
    };
    match it.outcome {
        Ok(state) => {
            result.leader = state.leader.map(|id| id.0);
            result.leader_epoch = state.leader_epoch.0;
            result.partition_epoch = state.partition_epoch.0;
            result.isr = state.isr.iter().map(|id| id.0).collect();
            result.recovering = state.recovery == Recovery::Recovering;
        }
        Err(code) => result.error_code = code.code().into(),
    }
    result
}
