//! Produce requests that arrive together are appended together, which must not show in their order.

use bytes::Bytes;
use minikafka_model::batch::{BatchBuilder, CompressionType, ProducerStamp};
use minikafka_model::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TopicId};
use minikafka_node::{Action, Direction, FaultKind, FaultSpec};
use minikafka_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use minikafka_wire::produce::{PartitionData, ProduceRequest, TopicData};
use minikafka_wire::{Request, encode_request};

use crate::client::TIMEOUT_MS;
use crate::cluster::{Cluster, until};

fn encoded<R: Request>(version: i16, request: &R) -> Bytes {
    encode_request(0, None, version, request).expect("it fits").to_bytes()
}

fn produce(topic: TopicId, acks: i16, sequence: i32, codec: CompressionType, bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(1, None, Some(&vec![0; bytes]), &[]);
    let stamp = ProducerStamp { id: ProducerId(7), epoch: ProducerEpoch(0), sequence: Sequence(sequence) };
    let partition_data = vec![PartitionData { index: 0, records: builder.finish(codec, Some(stamp)).ok() }];
    let topic_data = vec![TopicData { topic_id: topic.0, partition_data, ..TopicData::default() }];
    encoded(13, &ProduceRequest { acks, timeout_ms: TIMEOUT_MS, topic_data, ..ProduceRequest::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicates_gaps_and_expensive_batches_keep_their_place() {
    let cluster = Cluster::start(2).await;
    let (topic, mut client) = (cluster.topic("t", &[1, 2]).await, cluster.client(1).await);
    let small = |sequence| produce(topic, -1, sequence, CompressionType::None, 10);
    // It decompresses to more than a network thread may.
    let expensive = produce(topic, -1, 2, CompressionType::Zstd, 900_000);
    client.raw(&[small(0), small(1), expensive, small(3), small(1), small(5), small(4)].concat()).await;
    let gap = ErrorCode::OutOfOrderSequenceNumber.code();
    for expected in [(0, 0), (0, 1), (0, 2), (0, 3), (0, 1), (gap, -1), (0, 4)] {
        let response = client.response::<ProduceRequest>(0, 13).await;
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!((partition.error_code, partition.base_offset), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_request_sees_the_writes_and_closing_loses_none() {
    let cluster = Cluster::start(1).await;
    let (topic, mut client) = (cluster.topic("t", &[1]).await, cluster.client(1).await);
    let write = |sequence| produce(topic, 1, sequence, CompressionType::None, 10);
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..ListOffsetsPartition::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".to_owned(), partitions }];
    let latest = encoded(2, &ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() });
    client.raw(&[write(0), write(1), latest].concat()).await;
    for _ in 0..2 {
        client.response::<ProduceRequest>(0, 13).await;
    }
    assert_eq!(client.response::<ListOffsetsRequest>(0, 2).await.topics[0].partitions[0].offset, 2);

    // A negative length ends the connection.
    client.raw(&[write(2), write(3), Bytes::from_static(&[0xff; 4])].concat()).await;
    // The broker may respond to the two writes before it reads that length.
    let mut responses = 0;
    while client.frame().await.is_some() {
        responses += 1;
    }
    assert!(responses <= 2, "{responses} responses");
    until("all four are stored", async || {
        cluster.replica(1, "t", 0).is_some_and(|it| it["log_end_offset"] == 4)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_applied_after_a_failed_write_with_acks_zero() {
    let cluster = Cluster::start(1).await;
    let (topic, mut client) = (cluster.topic("t", &[1]).await, cluster.client(1).await);
    client
        .raw(&[0, 5, 1].map(|sequence| produce(topic, 0, sequence, CompressionType::None, 10)).concat())
        .await;
    assert_eq!(client.frame().await, None);
    assert_eq!(cluster.replica(1, "t", 0).expect("a replica")["log_end_offset"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_does_not_wait_for_the_slow_appends_of_later_requests() {
    let (cluster, mut requests) = (Cluster::start(1).await, Vec::new());
    for name in 0..20 {
        requests.push(produce(cluster.topic(&name.to_string(), &[1]).await, 1, 0, CompressionType::None, 10));
    }
    let slow = FaultSpec {
        kind: FaultKind::Disk,
        peer: "*".to_owned(),
        direction: Direction::Both,
        action: Action::Slow,
        delay_ms: 500,
        bytes_per_s: None,
        for_ms: 60_000,
    };
    cluster.broker(1).faults().set(slow).expect("a valid fault");
    let mut client = cluster.client(1).await;
    client.raw(&requests.concat()).await;
    client.response::<ProduceRequest>(0, 13).await;
    assert_eq!(cluster.replica(1, "19", 0).expect("a replica")["log_end_offset"], 0);
    // The shutdown waits for the remaining appends.
    cluster.broker(1).faults().clear(None);
}
