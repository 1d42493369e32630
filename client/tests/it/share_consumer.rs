//! What an error of the share consumer costs the other records.

use std::time::Duration;

use minikafka_client::{
    AcknowledgeType, BrokerId, ConfigChange, Error, ErrorCode, MorePartitions, PartitionIndex, ShareConsumer,
};
use minikafka_testing::{ApiKey, TestCluster, Then};
use tokio::time::timeout;

use crate::group_fixture::{Fixture, start_cluster, until};
use crate::harness::TIMEOUT;

const NO_CODEC: u8 = 0;
/// Makes an uncompressed batch corrupt.
const GZIP: u8 = 1;
const UNKNOWN: u8 = 7;

async fn from_earliest(cluster: &TestCluster) -> Fixture {
    let f = Fixture::new(cluster.client(), "range").await;
    let earliest = [("share.auto.offset.reset".to_owned(), ConfigChange::Set("earliest".to_owned()))];
    f.client
        .admin()
        .alter_configs(&minikafka_client::ConfigResource::Group(f.name.to_owned()), &earliest, false)
        .await
        .expect("altered");
    f
}

fn leader(f: &Fixture, partition: i32) -> i32 {
    f.client.view().leader(f.name, PartitionIndex(partition)).expect("a leader").id.0
}

/// Starts a cluster in which partition 1 has only an unreadable batch, and the leader of partition 0 answers
/// each ShareFetch after `delay`.
async fn with_late_leader(codec: u8, delay: Duration) -> (TestCluster, Fixture) {
    let cluster = start_cluster(3).await;
    let f = from_earliest(&cluster).await;
    f.write(f.name, 1).await;
    f.set_codec_of_last_batch(1, codec).await;

    assert_ne!(leader(&f, 0), leader(&f, 1));
    cluster.when(ApiKey::ShareFetch).at(leader(&f, 0)).then(Then::Delay(delay));
    (cluster, f)
}

#[tokio::test]
async fn a_share_consumer_outlasts_an_unexpected_error_and_stops_at_a_missing_codec() {
    let cluster = start_cluster(1).await;
    let f = from_earliest(&cluster).await;
    f.make_last_batch_unsupported().await;
    cluster.when(ApiKey::ShareGroupHeartbeat).call(1).then(Then::Refuse(ErrorCode::UnknownServerError));

    let mut consumer = f.client.share_consumer().subscribe([f.name]);
    let mut poll = async || timeout(TIMEOUT, consumer.poll()).await.expect("in time");
    assert_eq!(poll().await.expect_err("refused").kafka_code(), Some(ErrorCode::UnknownServerError));
    assert_eq!(poll().await.expect("the records before the batch").len(), 2);
    assert!(matches!(poll().await, Err(Error::UnsupportedBatch { offset: 2, .. })));
    for _ in 0..2 {
        f.write(f.name, 1).await;
        assert_eq!(poll().await.expect("no second delivery of the batch")[0].record.partition.0, 1);
    }
}

#[tokio::test]
async fn a_missing_codec_costs_each_partition_of_a_response_one_delivery() {
    let cluster = start_cluster(1).await;
    let f = from_earliest(&cluster).await;
    f.write(f.name, 1).await;

    // Returns the highest delivery count of each partition, and accepts the records.
    let deliver_both = async || {
        let mut consumer = f.client.share_consumer().subscribe([f.name]);
        let mut counts = [0, 0];
        while counts.contains(&0) {
            for delivered in timeout(TIMEOUT, consumer.poll()).await.expect("in time").expect("records") {
                let count = &mut counts[delivered.record.partition.0 as usize];
                *count = delivered.delivery_count.max(*count);
                consumer.acknowledge(&delivered, AcknowledgeType::Accept).expect("held");
            }
        }
        consumer.close().await.expect("closed");
        counts
    };
    // The broker has now loaded both share partitions, so they come in one response.
    assert_eq!(deliver_both().await, [1, 1]);

    for partition in [0, 1] {
        f.write(f.name, partition).await;
        f.set_codec_of_last_batch(partition, UNKNOWN).await;
    }
    let mut consumer = f.client.share_consumer().subscribe([f.name]);
    for _ in [0, 1] {
        let polled = timeout(TIMEOUT, consumer.poll()).await.expect("in time");
        assert!(matches!(polled, Err(Error::UnsupportedBatch { .. })), "{polled:?}");
    }
    consumer.close().await.expect("closed");

    for partition in [0, 1] {
        f.set_codec_of_last_batch(partition, NO_CODEC).await;
    }
    assert_eq!(deliver_both().await, [2, 2]);
}

#[tokio::test]
async fn a_share_consumer_delivers_the_records_around_an_unreadable_batch() {
    let cluster = start_cluster(1).await;
    for codec in [GZIP, UNKNOWN] {
        let f = from_earliest(&cluster).await;
        f.set_codec_of_last_batch(0, codec).await;
        f.write(f.name, 0).await;

        let mut consumer = f.client.share_consumer().subscribe([f.name]);
        let mut poll = async || timeout(TIMEOUT, consumer.poll()).await.expect("in time");
        let records = poll().await.expect("the readable records");
        let offsets: Vec<i64> = records.iter().map(|delivered| delivered.record.offset.0).collect();
        assert_eq!(offsets, [0, 1, 3]);

        // New records must not hide the error.
        f.write(f.name, 0).await;
        match (codec, poll().await) {
            (GZIP, Err(Error::Corrupt { offset: 2, .. })) => {}
            (UNKNOWN, Err(Error::UnsupportedBatch { offset: 2, .. })) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_share_consumer_that_exits_at_an_error_costs_no_other_record_a_delivery() {
    // With three brokers, the other partition has a fetch of its own.
    for brokers in [1, 3] {
        let cluster = start_cluster(brokers).await;
        let f = from_earliest(&cluster).await;
        f.make_last_batch_unsupported().await;

        // Partition 1 has a new record at each poll.
        let mut unseen = 0;
        let mut poll = async |consumer: &mut ShareConsumer, write: bool| {
            if write {
                f.write(f.name, 1).await;
                unseen += 1;
            }
            let records = timeout(TIMEOUT, consumer.poll()).await.expect("in time")?;
            for delivered in records.iter().filter(|delivered| delivered.record.partition.0 == 1) {
                assert_eq!(delivered.delivery_count, 1, "with {brokers} brokers: {delivered:?}");
                unseen -= 1;
            }
            Ok::<_, Error>(unseen)
        };

        let mut first = f.client.share_consumer().subscribe([f.name]);
        while poll(&mut first, true).await.is_ok() {}
        first.close().await.expect("closed");

        f.set_codec_of_last_batch(0, NO_CODEC).await;
        let mut second = f.client.share_consumer().subscribe([f.name]);
        let mut left = poll(&mut second, true).await.expect("records");
        while left > 0 {
            left = poll(&mut second, false).await.expect("records");
        }
    }
}

/// Runs an application that exits at its first error, and another after the `unreadable` partitions are
/// repaired. Returns the delivery counts with which they saw the three records of partition 0.
async fn counts_after_an_exit(cluster: &TestCluster, f: &Fixture, unreadable: &[i32]) -> Vec<i16> {
    let mut counts = Vec::new();
    let mut first = f.client.share_consumer().subscribe([f.name]);
    while let Ok(records) = timeout(TIMEOUT, first.poll()).await.expect("in time") {
        counts.extend(records.iter().map(|delivered| delivered.delivery_count));
    }
    if let Err(error) = first.close().await {
        assert!(unreadable.len() > 1 && matches!(error, Error::Corrupt { .. }), "{error:?}");
    }

    cluster.clear_rules();
    for partition in unreadable {
        f.set_codec_of_last_batch(*partition, NO_CODEC).await;
    }
    let mut second = f.client.share_consumer().subscribe([f.name]);
    while counts.len() < 3 {
        let records = timeout(TIMEOUT, second.poll()).await.expect("in time").expect("records");
        let healthy = records.iter().filter(|delivered| delivered.record.partition.0 == 0);
        counts.extend(healthy.map(|delivered| delivered.delivery_count));
    }
    counts
}

#[tokio::test]
async fn an_error_waits_for_the_records_that_another_broker_has_acquired() {
    for codec in [GZIP, UNKNOWN] {
        let (cluster, f) = with_late_leader(codec, Duration::from_secs(1)).await;
        assert_eq!(counts_after_an_exit(&cluster, &f, &[1]).await, [1, 1, 1], "with codec {codec}");
    }
}

#[tokio::test]
async fn the_errors_of_two_brokers_wait_for_the_records_of_the_third() {
    let (cluster, f) = with_late_leader(GZIP, Duration::from_secs(1)).await;
    let mut brokers = [1, 2, 3];
    brokers.sort_by_key(|broker| [leader(&f, 0), leader(&f, 1)].contains(broker));
    let assignment = Some(vec![brokers.map(BrokerId).to_vec()]);
    let more = MorePartitions { topic: f.name.to_owned(), total: 3, assignment };
    f.client.admin().create_partitions(&[more], false).await.expect("a response").remove(0).1.expect("added");
    until(async || f.client.view().leader(f.name, PartitionIndex(2)).is_some()).await;
    f.write(f.name, 2).await;
    f.set_codec_of_last_batch(2, GZIP).await;

    assert_eq!(counts_after_an_exit(&cluster, &f, &[1, 2]).await, [1, 1, 1]);
}

#[tokio::test]
async fn closing_returns_an_error_that_no_poll_has_returned() {
    let cluster = start_cluster(1).await;
    let f = from_earliest(&cluster).await;
    f.make_last_batch_unsupported().await;

    let mut consumer = f.client.share_consumer().subscribe([f.name]);
    let records = timeout(TIMEOUT, consumer.poll()).await.expect("in time");
    assert_eq!(records.expect("the records before the batch").len(), 2);
    assert!(matches!(consumer.close().await, Err(Error::UnsupportedBatch { offset: 2, .. })));
}

#[tokio::test]
async fn a_hung_broker_holds_back_neither_an_error_nor_the_other_partitions() {
    let (_cluster, f) = with_late_leader(GZIP, Duration::from_secs(3600)).await;
    let patient = f.client(&[("request.timeout.ms", "3600000"), ("delivery.timeout.ms", "7200000")]);

    let mut consumer = patient.share_consumer().subscribe([f.name]);
    let mut poll = async || timeout(TIMEOUT, consumer.poll()).await.expect("in time");
    assert!(matches!(poll().await, Err(Error::Corrupt { partition: 1, .. })));

    f.set_codec_of_last_batch(1, NO_CODEC).await;
    assert_eq!(poll().await.expect("the repaired batch")[0].record.partition.0, 1);
}
