//! The API that release 0.5.0 (fa26557) added. This file is frozen: if it stops compiling, fix the library.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{
    ClientBuilder, Consumer, ConsumerRecord, Error, Group, GroupConsumer, Metrics, OAuthToken,
    PartitionMetrics, PartitionStream, PartitionStreams, Persisted, Positions, Producer, Record, SendError,
    SendFailure, ShareConsumer, Stored, TransactionalProducer,
};

const LIMIT: Duration = Duration::from_secs(1);

const _: fn(&Positions, &str, i32) -> bool = Positions::skip_batch;
const _: fn(&Error) -> bool = Error::is_token_unavailable;
const _: fn(SendError) -> Box<dyn std::error::Error + Send + Sync> = |error| error.into();

const _: fn(&Consumer) -> Metrics = Consumer::metrics;
const _: fn(&Group) -> Metrics = Group::metrics;
const _: fn(&GroupConsumer) -> Metrics = GroupConsumer::metrics;
const _: fn(&Positions) -> Metrics = Positions::metrics;
const _: fn(&Producer) -> Metrics = Producer::metrics;
const _: fn(&TransactionalProducer) -> Metrics = TransactionalProducer::metrics;

const _: fn(Error) -> Option<(String, i32)> = |error| match error {
    Error::UnsupportedBatch { topic, partition, .. } => Some((topic, partition)),
    _ => None,
};

const _: fn(Error) -> Option<(String, Duration)> = |error| match error {
    Error::RuntimeBlocked { group, blocked, .. } => Some((group, blocked)),
    _ => None,
};

const _: fn(ClientBuilder) -> ClientBuilder = |builder| {
    builder.oauth_token_provider(|| async { Ok::<_, std::io::Error>(OAuthToken::new("token", LIMIT)) })
};

#[expect(dead_code, reason = "it only has to compile")]
async fn send(producer: &Producer, record: Record) -> Result<Stored, Record> {
    producer.send_and_wait(record).await.map_err(|error: SendError| {
        let _: (&Record, Persisted, bool) = (error.record(), error.persisted(), error.is_retriable());
        let _: bool = match error.failure() {
            SendFailure::Enqueue(cause) => cause.is_retriable(),
            SendFailure::Delivery(cause) => cause.is_retriable(),
            _ => false,
        };
        error.into_record()
    })
}

#[expect(dead_code, reason = "it only has to compile")]
async fn read_each_partition(consumer: GroupConsumer, is_hurried: bool) -> Result<(), Error> {
    let mut partitions: PartitionStreams = consumer.into_partitions()?;
    let group: Group = partitions.group();
    group.subscribe(["orders"])?;
    group.subscribe_matching(|topic: &str| topic.starts_with("orders"));

    while let Some(partition) = partitions.next().await {
        let mut partition: PartitionStream = partition?;
        let _: (&str, i32) = (partition.topic(), partition.partition());
        let _: Option<Result<ConsumerRecord, Error>> = partition.next().await;
    }

    group.unsubscribe();
    if is_hurried { partitions.close_within(LIMIT).await } else { partitions.close().await }
}

#[expect(dead_code, reason = "it only has to compile")]
async fn close(group: GroupConsumer, share: ShareConsumer) -> Result<(), Error> {
    group.close_within(LIMIT).await?;
    share.close_within(LIMIT).await
}

#[test]
fn metrics_keep_their_fields() {
    let metrics = Metrics::default();
    assert_eq!(metrics.partition("orders", 0), None);

    let Metrics { total, topics, .. } = metrics;
    assert_eq!(topics, BTreeMap::<String, BTreeMap<i32, PartitionMetrics>>::new());
    assert_eq!([total.records, total.bytes, total.errors, total.retries, total.queued_bytes], [0_u64; 5]);
    assert_eq!([total.records_per_second, total.bytes_per_second], [0.0_f64; 2]);
    assert_eq!(total.lag, None::<u64>);
}
