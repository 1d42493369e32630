//! The API that release 0.3.0 (0828301) added. This file is frozen: if it stops compiling, fix the library.

use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use minikafka_client::{
    Address, Admin, BrokerError, BrokerId, Client, ClientBuilder, Connector, Consumer, ConsumerRecord,
    EnqueueError, Error, Group, GroupConsumer, GroupDescription, Offset, OffsetStore, PartitionLag,
    QuorumReplica, Record, ShareRecord, TimestampType, TopicView, VoterEndpoint, canonical_key,
};
use minikafka_testing::{KafkaApi, StartError, TestCluster};

// The one exhaustive type that the release added.
const _: fn(TimestampType) = |value| match value {
    TimestampType::CreateTime | TimestampType::LogAppendTime => {}
};

const _: fn(ShareRecord) -> TimestampType = |record| record.timestamp_type;
const _: fn(&Consumer) -> Option<TimestampType> = Consumer::timestamp_type;
const _: fn(&GroupConsumer) -> Option<TimestampType> = GroupConsumer::timestamp_type;
const _: fn(BrokerError) -> Box<dyn std::error::Error + Send + Sync> = |error| error.into();
const _: [KafkaApi; 2] = [KafkaApi::AddRaftVoter, KafkaApi::RemoveRaftVoter];

const _: fn(Error) -> Option<(String, i32, i64)> = |error| match error {
    Error::StaleRecord { topic, partition, offset, .. } => Some((topic, partition, offset)),
    _ => None,
};

const _: fn(EnqueueError) -> Option<(String, String)> = |error| match error {
    EnqueueError::Partitioner { topic, problem, .. } => Some((topic, problem)),
    _ => None,
};

#[expect(dead_code, reason = "it only has to compile")]
fn partitioner(builder: ClientBuilder) -> impl Clone + Send + Sync + UnwindSafe + RefUnwindSafe {
    builder.partitioner(|_: &Record, _: &TopicView| Some(0_i32))
}

#[expect(dead_code, reason = "it only has to compile")]
async fn stored_offsets(
    consumer: &GroupConsumer,
    group: &Group,
    record: &ConsumerRecord,
) -> Result<impl Clone + Send + Sync + use<>, Error> {
    let store: OffsetStore = consumer.offset_store()?;
    let (): () = store.store(record)?;
    let (): () = group.commit_record(record).await?;
    Ok(store)
}

#[expect(dead_code, reason = "it only has to compile")]
async fn voters(admin: &Admin, observer: QuorumReplica, endpoints: &[VoterEndpoint]) -> Result<(), Error> {
    let Some(directory) = observer.directory else { return Ok(()) };
    let (): () = admin.add_raft_voter(observer.id, directory, endpoints).await?;
    admin.remove_raft_voter(observer.id, directory).await
}

#[expect(dead_code, reason = "it only has to compile")]
async fn administer(admin: &Admin, group: &GroupDescription) -> Result<(), Error> {
    let _: (Vec<PartitionLag>, Option<Error>) = admin.group_lag_and_timeout(group).await?;
    let before = BTreeMap::from([(0_i32, Offset(1))]);
    let _: BTreeMap<i32, Result<Offset, Error>> = admin.delete_topic_records("orders", &before).await?;
    admin.cordon_broker(BrokerId(1)).await
}

#[expect(dead_code, reason = "it only has to compile")]
async fn waits(cluster: &TestCluster, addresses: &[Address]) -> Result<(), StartError> {
    let (): () = Connector::await_names(addresses, Duration::ZERO).await;
    cluster.wait_for_metadata().await
}

#[tokio::test]
async fn the_client_keeps_the_keys_of_librdkafka() -> Result<(), Box<dyn std::error::Error>> {
    let mut builder = Client::builder().quiet();
    for (alias, key, value) in [
        ("metadata.broker.list", "bootstrap.servers", "127.0.0.1:1"),
        ("request.required.acks", "acks", "-1"),
        ("message.send.max.retries", "retries", "7"),
        ("max.in.flight", "max.in.flight.requests.per.connection", "3"),
        ("queue.buffering.max.ms", "linger.ms", "0.5"),
        ("message.timeout.ms", "delivery.timeout.ms", "60000"),
        ("queue.buffering.max.kbytes", "buffer.memory", "4096"),
        ("message.max.bytes", "max.request.size", "100000"),
        ("compression.codec", "compression.type", "none"),
        ("fetch.wait.max.ms", "fetch.max.wait.ms", "100"),
        ("fetch.message.max.bytes", "max.partition.fetch.bytes", "100000"),
        ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms", "1000"),
        ("partitioner", "partitioner", "consistent_random"),
        ("enable.auto.offset.store", "enable.auto.offset.store", "false"),
    ] {
        assert_eq!(canonical_key(alias), key);
        builder = builder.set(alias, value)?;
    }

    let client = builder.set("statistics.interval.ms", "1000")?.build()?;
    assert_eq!((client.config().retries, client.config().buffer_memory), (7, 4096 << 10));

    let warnings: &[String] = client.warnings();
    assert!(matches!(warnings, [only] if only.contains("statistics.interval.ms")), "{warnings:?}");
    Ok(())
}
