//! Tests of writes, reads, replication and failover.

use std::time::Duration;

use bytes::Bytes;
use minikafka_model::batch::{BatchBuilder, CompressionType};
use minikafka_model::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use minikafka_node::{Action, Direction, FaultKind, FaultSpec, Scrape};
use minikafka_proto::replica::replica_client::ReplicaClient;
use minikafka_proto::{PROTOCOL_LEVEL, replica};
use minikafka_wire::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionResponse};
use minikafka_wire::produce::{self, ProduceRequest};
use tokio_stream::StreamExt;

use crate::client::{Client, TIMEOUT_MS};
use crate::cluster::{Cluster, until};
use crate::controller::CLUSTER;

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for value in values {
        builder.push(1_700_000_000_000, None, Some(value.as_bytes()), &[]);
    }
    builder.build(CompressionType::None, None).expect("plain")
}

async fn produce(
    client: &mut Client,
    topic: TopicId,
    acks: i16,
    timeout_ms: i32,
    records: Bytes,
) -> produce::PartitionResponse {
    let request = ProduceRequest {
        acks,
        timeout_ms,
        topic_data: vec![produce::TopicData {
            topic_id: topic.0,
            partition_data: vec![produce::PartitionData { index: 0, records: Some(records) }],
            ..produce::TopicData::default()
        }],
        ..ProduceRequest::default()
    };
    let response = client.call(13, &request).await;
    response.responses[0].partition_responses[0].clone()
}

async fn fetch(client: &mut Client, topic: TopicId, offset: i64, max_wait_ms: i32) -> PartitionResponse {
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 10 << 20,
        topics: vec![FetchTopic {
            topic_id: topic.0,
            partitions: vec![FetchPartition {
                fetch_offset: offset,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    client.call(17, &request).await.responses[0].partitions[0].clone()
}

fn fault(kind: FaultKind, action: Action) -> FaultSpec {
    FaultSpec {
        kind,
        peer: "*".to_owned(),
        direction: Direction::Both,
        action,
        delay_ms: 0,
        bytes_per_s: None,
        for_ms: 600_000,
    }
}

pub(crate) fn first(topic: TopicId) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(0) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicated_records_are_acknowledged_and_readable() {
    let cluster = Cluster::start(3).await;
    let id = cluster.topic("t", &[1, 2, 3]).await;
    let mut client = cluster.client(1).await;
    for n in 0..20 {
        let response = produce(&mut client, id, -1, TIMEOUT_MS, batch(&["one", "two"])).await;
        assert_eq!((response.error_code, response.base_offset), (0, n * 2));
    }
    let read = fetch(&mut client, id, 0, 1000).await;
    assert_eq!((read.error_code, read.high_watermark), (0, 40));
    assert!(read.records.len() > 20 * 61);
    until("the followers know the high watermark", async || {
        [2, 3].iter().all(|broker| {
            cluster
                .replica(*broker, "t", 0)
                .is_some_and(|it| it["high_watermark"] == 40 && it["log_end_offset"] == 40)
        })
    })
    .await;
    // A consumer may read from a follower (version 11 and later); a producer may not write to one.
    let mut follower = cluster.client(2).await;
    assert_eq!(fetch(&mut follower, id, 38, 1000).await.error_code, 0);
    let refused = produce(&mut follower, id, -1, TIMEOUT_MS, batch(&["x"])).await;
    assert_eq!((refused.error_code, refused.current_leader.leader_id), (6, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_fetch_is_woken_by_a_write() {
    let cluster = Cluster::start(2).await;
    let id = cluster.topic("t", &[1, 2]).await;
    let mut reader = cluster.client(1).await;
    // Its wait would outlast the client's timeout.
    let reading = tokio::spawn(async move { fetch(&mut reader, id, 0, 3_600_000).await });
    until("the fetch waits", async || {
        let mut scrape = Scrape::default();
        cluster.broker(1).surface().metrics(&mut scrape);
        scrape.text().contains(r#"purgatorysize{delayedOperation="Fetch"} 1"#)
    })
    .await;
    let mut writer = cluster.client(1).await;
    assert_eq!(produce(&mut writer, id, 1, TIMEOUT_MS, batch(&["x"])).await.error_code, 0);
    let read = reading.await.expect("read");
    assert_eq!((read.error_code, read.high_watermark), (0, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_follower_leaves_the_isr_and_comes_back() {
    let cluster = Cluster::with(2, |settings| settings.replica_lag_time_max = Duration::from_secs(1)).await;
    let id = cluster.topic("t", &[1, 2]).await;
    // The ISR must not shrink before the write has timed out.
    cluster.broker(1).faults().set(fault(FaultKind::Isr, Action::Hold)).expect("it fits");
    cluster.broker(2).faults().set(fault(FaultKind::Fetching, Action::Stop)).expect("it fits");
    let mut client = cluster.client(1).await;
    let waiting = produce(&mut client, id, -1, 200, batch(&["x"])).await;
    assert_eq!((waiting.error_code, waiting.base_offset), (7, 0), "the follower does not fetch");
    cluster.broker(1).faults().clear(None);
    cluster
        .until("the follower leaves the ISR", |image| {
            image.partition(first(id)).is_some_and(|it| it.isr.len() == 1)
        })
        .await;
    assert_eq!(produce(&mut client, id, -1, TIMEOUT_MS, batch(&["y"])).await.error_code, 0);
    cluster.broker(2).faults().clear(None);
    cluster.until_in_sync("t", &[1, 2]).await;
    assert_eq!(produce(&mut client, id, -1, TIMEOUT_MS, batch(&["z"])).await.base_offset, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreplicated_records_are_truncated_after_a_leader_change() {
    let cluster = Cluster::start(2).await;
    let id = cluster.topic("t", &[1, 2]).await;
    let (mut one, mut two) = (cluster.client(1).await, cluster.client(2).await);
    assert_eq!(produce(&mut one, id, -1, TIMEOUT_MS, batch(&["both"])).await.error_code, 0);
    cluster.broker(2).faults().set(fault(FaultKind::Replication, Action::Drop)).expect("it fits");
    assert_eq!(produce(&mut one, id, 1, TIMEOUT_MS, batch(&["lost", "lost too"])).await.base_offset, 1);
    cluster.controller.elect(first(id), 2);
    until("broker 2 leads", async || cluster.replica(2, "t", 0).is_some_and(|it| it["takes_writes"] == true))
        .await;
    cluster.broker(2).faults().clear(None);
    assert_eq!(produce(&mut two, id, -1, TIMEOUT_MS, batch(&["kept"])).await.base_offset, 1);
    until("broker 1 has what broker 2 has", async || {
        cluster.replica(1, "t", 0).is_some_and(|it| it["log_end_offset"] == 2 && it["role"] == "follower")
    })
    .await;
    let events = cluster.broker(1).surface().events(0, 1000);
    assert!(events.iter().any(|event| event["kind"] == "truncation" && event["from"] == 3), "{events:?}");
    let stale = produce(&mut one, id, 1, TIMEOUT_MS, batch(&["late"])).await;
    assert_eq!(
        (stale.error_code, stale.current_leader.leader_id, stale.current_leader.leader_epoch),
        (6, 2, 1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_was_stopped_comes_back_and_catches_up() {
    let mut cluster = Cluster::start(2).await;
    let id = cluster.topic("t", &[1, 2]).await;
    let mut client = cluster.client(1).await;
    assert_eq!(produce(&mut client, id, -1, TIMEOUT_MS, batch(&["x"])).await.error_code, 0);
    cluster.stop(2).await;
    assert_eq!(produce(&mut client, id, 1, TIMEOUT_MS, batch(&["y"])).await.error_code, 0);
    cluster.restart(2).await;
    until("broker 2 has everything", async || {
        cluster.replica(2, "t", 0).is_some_and(|it| it["log_end_offset"] == 2)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stock_grpc_client_can_read_a_large_fetch() {
    let cluster = Cluster::start(2).await;
    let id = cluster.topic("t", &[1, 2]).await;
    let mut client = cluster.client(1).await;
    let records = batch(&[&"x".repeat(900_000)]);
    for _ in 0..5 {
        assert_eq!(produce(&mut client, id, -1, TIMEOUT_MS, records.clone()).await.error_code, 0);
    }
    let hello = replica::Hello {
        cluster_id: CLUSTER.into(),
        broker_id: 2,
        directory_id: vec![1; 16].into(),
        protocol_level: PROTOCOL_LEVEL,
        broker_epoch: cluster.controller.image().broker(BrokerId(2)).expect("registered").epoch.0,
        fetcher_id: 9,
        release: String::new(),
    };
    let topic_id = replica::PartitionKey::from(first(id)).topic_id;
    let request = replica::FetchRequest {
        hello: Some(hello),
        partitions: vec![replica::FetchPartition { topic_id, ..Default::default() }],
        max_bytes: 5 << 20,
        max_partition_bytes: 5 << 20,
        // Without a wait, a read that takes over 100 ms would go into the next response.
        max_wait_ms: 60_000,
        ..Default::default()
    };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut follower = ReplicaClient::connect(format!("http://{}", cluster.address(1))).await.expect("open");
    let mut responses = follower.fetch(requests).await.expect("accepted").into_inner();
    // The first message only announces the response.
    for (batches, is_last) in [(0, false), (1, false), (1, false), (1, false), (1, false), (1, true)] {
        let message = responses.message().await.expect("within the default limit").expect("a message");
        let bytes: usize = message.partitions.iter().flat_map(|it| &it.batches).map(Bytes::len).sum();
        assert_eq!((bytes, message.last, message.times.is_some()), (batches * records.len(), is_last, true));
    }
}
