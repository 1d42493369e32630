//! The API of release 0.2.0. This file is frozen: if it stops compiling, fix the library.
//!
//! The release has the same exhaustive structs and enums as d5705a1, whose module pins them. This one pins the
//! newtypes, the fields and variants of the types that may grow, and the methods that the release added.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use minikafka_client::acl::{InvalidAcl, Operation, PatternFilter, PatternType, ResourceType};
use minikafka_client::{
    AbortCause, AcknowledgeType, ActiveProducer, Admin, Broker, BrokerId, Client, CommittedOffset,
    ConfigError, ConsumerRecord, EnqueueError, Error, GaveUp, GroupDescription, GroupListing, GroupMember,
    GroupProtocol, LeaderEpoch, OfferedVersions, Offset, PartitionIndex, PartitionLag, ProducerEpoch,
    ProducerId, QuotaEntity, QuotaFilter, Rebalance, RebalanceKind, ResetTo, ScramCredentialInfo,
    ScramMechanism, ShareConsumer, ShareConsumerBuilder, ShareGroupOffset, ShareRecord, TopicId,
    TopicPartition, TransactionDescription, TransactionError, TransactionFilter, TransactionListing, WallMs,
};
use minikafka_testing::{FaultSpec, KafkaApi, NodePanic, StartError, TestCluster};

/// Compiles only while each struct has at least these public fields.
macro_rules! public_fields {
    ($($name:ident { $($field:ident: $kind:ty),* $(,)? })*) => {$(
        const _: fn($name) = |value| { $(let _: $kind = value.$field;)* };
    )*};
}

/// Compiles only while each enum has at least these variants, each with exactly these fields.
macro_rules! variants {
    ($($name:ident { $($variant:ident $(($($item:tt)*))? $({ $($field:tt)* })?),* $(,)? })*) => {$(
        const _: fn($name) -> bool =
            |value| matches!(value, $($name::$variant $(($($item)*))? $({ $($field)* })?)|*);
    )*};
}

const _: fn(i32) -> BrokerId = BrokerId;
const _: fn(i32) -> LeaderEpoch = LeaderEpoch;
const _: fn(i64) -> Offset = Offset;
const _: fn(i32) -> PartitionIndex = PartitionIndex;
const _: fn(i16) -> ProducerEpoch = ProducerEpoch;
const _: fn(i64) -> ProducerId = ProducerId;
const _: fn(i64) -> WallMs = WallMs;
const _: fn(TopicId) -> u128 = |TopicId(uuid)| uuid.0;
const _: TopicPartition = (String::new(), 0_i32);

public_fields! {
    ActiveProducer {
        id: ProducerId, epoch: ProducerEpoch, last_sequence: Option<i32>, last_timestamp: WallMs,
        coordinator_epoch: Option<i32>, transaction_start: Option<Offset>,
    }
    CommittedOffset { offset: Offset, leader_epoch: Option<LeaderEpoch>, metadata: String }
    GroupDescription {
        id: String, protocol: GroupProtocol, is_share_group: bool, state: String, assignor: String,
        coordinator: Broker, epoch: Option<i32>, target_epoch: Option<i32>, members: Vec<GroupMember>,
    }
    GroupListing {
        id: String, group_type: String, protocol_type: String, state: String, coordinator: BrokerId,
    }
    GroupMember {
        id: String, instance_id: Option<String>, client_id: String, host: String, protocol: GroupProtocol,
        epoch: Option<i32>, assignment: BTreeSet<TopicPartition>,
        target_assignment: Option<BTreeSet<TopicPartition>>,
    }
    NodePanic { id: i32, message: String }
    OfferedVersions {
        features: BTreeMap<String, i16>, supported_features: BTreeMap<String, (i16, i16)>,
        features_epoch: Option<i64>,
    }
    PartitionLag {
        topic: String, partition: i32, committed: Option<CommittedOffset>, end_offset: Option<Offset>,
        member_id: Option<String>,
    }
    Rebalance { kind: RebalanceKind, partitions: BTreeSet<TopicPartition>, generation: i32 }
    ScramCredentialInfo { user: String, mechanism: ScramMechanism, iterations: u32 }
    ShareGroupOffset { start_offset: Option<Offset>, leader_epoch: Option<LeaderEpoch>, lag: Option<i64> }
    ShareRecord {
        record: ConsumerRecord, delivery_count: i16, requested: Instant, locked_until: Instant,
        lock_epoch: LeaderEpoch,
    }
    TransactionDescription {
        coordinator: BrokerId, producer_id: ProducerId, producer_epoch: ProducerEpoch, state: String,
        timeout: Duration, started: Option<WallMs>, partitions: BTreeSet<TopicPartition>,
    }
    TransactionFilter {
        states: Vec<String>, producer_ids: Vec<ProducerId>, older_than: Option<Duration>,
        pattern: Option<String>,
    }
    TransactionListing { id: String, coordinator: BrokerId, producer_id: ProducerId, state: String }
}

variants! {
    AbortCause { Enqueue(_), Delivery(_), Request(_), Cancelled }
    AcknowledgeType { Accept, Release, Reject }
    ConfigError {
        UnknownKey { key: _, nearest: _ }, BadValue { key: _, value: _, problem: _ }, Conflict(_), File(_),
    }
    EnqueueError {
        TooLarge { size: _, key: _, limit: _ }, BufferFull { limit: _, after: _ },
        Metadata { topic: _, error: _ }, NotKnownYet { topic: _ },
        NoSuchPartition { topic: _, partition: _, count: _ },
        PromiseTooWeak { topic: _, effective: _, configured: _, replicas: _, required: _ }, Closed,
        NotTransactional,
    }
    Error {
        Config(_), Unreachable { attempts: _ }, Disconnected { address: _, reason: _ },
        Protocol { address: _, reason: _ }, Unsupported { address: _, api: _, ours: _, theirs: _ },
        Broker { subject: _, error: _ }, TimedOut { what: _, after: _, last: _ },
        OffsetOutOfRange { topic: _, partition: _, offset: _, log_start: _ },
        LogTruncation { topic: _, partition: _, offset: _, epoch: _, end_offset: _ },
        Corrupt { topic: _, partition: _, offset: _, reason: _ },
        UnsupportedFormat { topic: _, partition: _, first: _, last: _ },
        NoCommittedOffset { topic: _, partition: _ }, Authentication { address: _, reason: _, code: _, .. },
        Closed,
    }
    GaveUp { Refused, Deadline { limit: _ }, Retries, Closed, Unsendable(_) }
    GroupProtocol { Classic, Consumer }
    InvalidAcl { Code(_), EmptyName, ClusterName, Principal(_), EmptyHost, Subnet(_), TooLong }
    KafkaApi {
        Produce, Fetch, ListOffsets, Metadata, OffsetCommit, OffsetFetch, FindCoordinator, JoinGroup,
        Heartbeat, LeaveGroup, SyncGroup, DescribeGroups, ListGroups, SaslHandshake, ApiVersions,
        CreateTopics, DeleteTopics, DeleteRecords, InitProducerId, OffsetForLeaderEpoch, AddPartitionsToTxn,
        AddOffsetsToTxn, EndTxn, WriteTxnMarkers, TxnOffsetCommit, DescribeAcls, CreateAcls, DeleteAcls,
        DescribeConfigs, AlterConfigs, AlterReplicaLogDirs, DescribeLogDirs, SaslAuthenticate,
        CreatePartitions, CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken,
        DescribeDelegationToken, DeleteGroups, ElectLeaders, IncrementalAlterConfigs,
        AlterPartitionReassignments, ListPartitionReassignments, OffsetDelete, DescribeClientQuotas,
        AlterClientQuotas, DescribeUserScramCredentials, AlterUserScramCredentials, DescribeQuorum,
        UpdateFeatures, DescribeCluster, DescribeProducers, UnregisterBroker, DescribeTransactions,
        ListTransactions, ConsumerGroupHeartbeat, ConsumerGroupDescribe, ListConfigResources,
        DescribeTopicPartitions, ShareGroupHeartbeat, ShareGroupDescribe, ShareFetch, ShareAcknowledge,
        DescribeShareGroupOffsets, AlterShareGroupOffsets, DeleteShareGroupOffsets,
    }
    Operation {
        All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs,
        IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit,
    }
    PatternFilter { Any, Match, Literal, Prefixed }
    PatternType { Literal, Prefixed }
    RebalanceKind { Assigned, Revoked, Lost }
    ResetTo { Earliest, BeforeEnd(_), Current, Offset(_), Shift(_), Time(_) }
    ResourceType { Topic, Group, Cluster, TransactionalId, DelegationToken, User }
    StartError { Config(_), Node { id: _, reason: _ }, Io(_) }
    TransactionError { Abortable(_), Retriable(_), Fenced(_), Fatal(_), IllegalState(_) }
}

#[expect(dead_code, reason = "it only has to compile")]
async fn share_groups(client: &Client) -> Result<(), Error> {
    let builder: ShareConsumerBuilder = client.share_consumer().max_records(1_u16);
    let mut consumer: ShareConsumer = builder.subscribe(["jobs"]);
    let records: Vec<ShareRecord> = consumer.poll().await?;
    consumer.acknowledge(&records[0], AcknowledgeType::Accept)?;
    consumer.commit().await?;
    consumer.close().await?;

    let admin = client.admin();
    let _: BTreeMap<TopicPartition, ShareGroupOffset> = admin.share_group_offsets("queue").await?;
    admin.alter_share_group_offsets("queue", &BTreeMap::<TopicPartition, Offset>::new()).await?;
    admin.delete_share_group_offsets("queue", &["jobs".to_owned()]).await?;
    Ok(())
}

#[expect(dead_code, reason = "it only has to compile")]
async fn quotas(admin: &Admin) -> Result<(), Error> {
    let entity = QuotaEntity::user(Some("alice")).with("client-id", None);
    let _: Option<(&str, Option<&str>)> = QuotaEntity::client_id(None).components().next();
    let filter = QuotaFilter::default().with("user", None).with_any("client-id").strict();
    let _: BTreeMap<QuotaEntity, BTreeMap<String, f64>> = admin.describe_client_quotas(&filter).await?;
    admin.alter_client_quotas(&entity, &[("producer_byte_rate", Some(1024.0))], false).await
}

#[expect(dead_code, reason = "it only has to compile")]
async fn groups_and_records(admin: &Admin, members: &[GroupMember]) -> Result<Offset, Error> {
    let positions: BTreeMap<TopicPartition, CommittedOffset> = admin.group_positions("billing").await?;
    admin.remove_group_members("billing", members, "a reset").await?;
    admin.reset_group("billing", &positions).await?;
    admin.delete_records("orders", 0, Offset(1)).await
}

#[expect(dead_code, reason = "it only has to compile")]
fn apis_and_faults(cluster: &TestCluster, offered: &OfferedVersions) {
    let _ = cluster.when(KafkaApi::ShareFetch);
    let _: Option<(i16, i16)> = offered.of(KafkaApi::ShareFetch).map(|it| (it.min, it.max));
    let fault = cluster.faults(1).list().remove(0);
    let _: (u64, FaultSpec, u64, u64) = (fault.id, fault.spec, fault.expires_in_ms, fault.bitten);
}
