//! Tests the consumer of assigned partitions against a real broker.

use std::collections::BTreeSet;

use futures::StreamExt;
use minikafka_client::{ClientBuilder, NewTopic, Record, Start};
use minikafka_model::Offset;
use tokio::time::timeout;

use crate::harness::{TIMEOUT, create_topic, long_timers};

#[tokio::test]
async fn partitions_take_turns_when_a_fetch_holds_only_one_batch() {
    const BATCHES: usize = 20;
    let cluster = long_timers().start().await.expect("it starts");
    let builder = cluster.client().set("linger.ms", "0").and_then(|it| it.set("fetch.max.bytes", "1"));
    let client = builder.and_then(ClientBuilder::build).expect("a client");
    for name in ["a", "b"] {
        create_topic(&cluster, NewTopic::new(name).partitions(3)).await;
    }

    // The empty partition stays first in every request, and must not pull its topic along.
    let mut consumer = client.consumer().assign("a", 0, Start::At(Offset::ZERO));
    let filled = [("a", 1), ("a", 2), ("b", 0), ("b", 1), ("b", 2)];
    let producer = client.producer();
    for (topic, partition) in filled {
        for _ in 0..BATCHES {
            let record = Record::to(topic).partition(partition).value("v");
            let delivery = producer.send(record).await.expect("queued");
            timeout(TIMEOUT, delivery).await.expect("in time").expect("stored");
        }
        consumer = consumer.assign(topic, partition, Start::At(Offset::ZERO));
    }

    let records = consumer.start().take(BATCHES).map(|record| record.expect("a record"));
    let read = records.map(|record| (record.topic, record.partition)).collect::<BTreeSet<_>>();
    let read = timeout(TIMEOUT, read).await.expect("in time");
    assert_eq!(read.len(), filled.len(), "the first {BATCHES} records came from {read:?}");
}
