//! The consumer against a scripted broker.

use futures::StreamExt;
use minikafka_model::{LeaderEpoch, Offset};
use minikafka_wire::ApiKey;

use super::{Consumer, Start};
use crate::Error;
use crate::scripted::{Action, Scripted, TOPIC, eventually};

async fn next(consumer: &mut Consumer) -> (i64, String) {
    let record = consumer.next().await.expect("the stream goes on").expect("a record");
    let value = record.value.expect("a value");
    (record.offset.0, String::from_utf8_lossy(&value).into_owned())
}

#[tokio::test(start_paused = true)]
async fn records_come_in_order_and_the_end_is_noticed() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a", "b"]);
    broker.append(0, &["c"]);
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await, (0, "a".to_owned()));
    let positions = consumer.positions();
    assert_eq!(positions.lag(TOPIC, 0), Some(2));
    assert_eq!(next(&mut consumer).await, (1, "b".to_owned()));
    assert_eq!(next(&mut consumer).await, (2, "c".to_owned()));
    tokio::select! {
        record = consumer.next() => panic!("{record:?}"),
        () = positions.caught_up() => {}
    }
    assert_eq!(positions.position(TOPIC, 0), Some(Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn a_seek_drops_what_is_buffered() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a", "b", "c"]);
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::At(Offset(1))).start();
    assert_eq!(next(&mut consumer).await.0, 1);
    assert!(consumer.positions().seek(TOPIC, 0, Start::At(Offset(0))));
    assert_eq!(next(&mut consumer).await.0, 0);
    assert_eq!(next(&mut consumer).await.0, 1);
}

#[tokio::test(start_paused = true)]
async fn reading_resumes_after_failures() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a"]);
    broker.script(ApiKey::ListOffsets, [1], Action::Refuse(6));
    broker.script(ApiKey::Fetch, [1], Action::Refuse(6));
    broker.script(ApiKey::Fetch, [2], Action::Close);
    broker.script(ApiKey::Fetch, [3], Action::Refuse(56));
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await, (0, "a".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn an_offset_out_of_range_follows_the_policy() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a"]);
    let earliest = broker.client(&[("auto.offset.reset", "earliest")]);
    let mut consumer = earliest.consumer().assign(TOPIC, 0, Start::At(Offset(99))).start();
    assert_eq!(next(&mut consumer).await.0, 0);
    let none = broker.client(&[("auto.offset.reset", "none")]);
    let mut consumer = none.consumer().assign(TOPIC, 0, Start::At(Offset(99))).start();
    let error = consumer.next().await.expect("the stream goes on").expect_err("nowhere to go");
    assert!(matches!(error, Error::OffsetOutOfRange { offset: 99, log_start: Some(0), .. }), "{error}");
    consumer.positions().seek(TOPIC, 0, Start::Earliest);
    assert_eq!(next(&mut consumer).await.0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_is_not_awaited_once_another_leads() {
    let [old, new] = Scripted::pair().await;
    for broker in [&old, &new] {
        broker.append(0, &["a"]);
    }
    let client = old.client(&[("request.timeout.ms", "3600000"), ("delivery.timeout.ms", "7200000")]);
    let mut consumer = client.consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await.0, 0);
    old.script(ApiKey::Fetch, 1..100_000, Action::ServeWithoutResponse);
    let served = old.calls(ApiKey::Fetch);
    eventually("the old leader is silent", || old.calls(ApiKey::Fetch) > served).await;
    for broker in [&old, &new] {
        let mut model = broker.model();
        (model.leader, model.leader_epoch) = (2, 4);
    }
    new.append(0, &["b"]);
    // The overdue response triggers a metadata refresh long before the request times out.
    let record = tokio::time::timeout(std::time::Duration::from_secs(120), next(&mut consumer)).await;
    assert_eq!(record.expect("the consumer finds the new leader"), (1, "b".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_batch_does_not_affect_others() {
    let broker = Scripted::start(1).await;
    for value in ["a", "b", "c", "d"] {
        broker.append(0, &[value]);
    }
    for damaged in [1, 3] {
        let batch = &mut broker.model().logs[0].batches[damaged];
        let mut bytes = bytes::BytesMut::from(&batch[..]);
        *bytes.last_mut().expect("not empty") ^= 1;
        *batch = bytes.freeze();
    }
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await.0, 0);
    let error = consumer.next().await.expect("the stream goes on").expect_err("damaged");
    assert!(matches!(error, Error::Corrupt { offset: 1, .. }), "{error}");
    let positions = consumer.positions();
    assert_eq!(positions.position(TOPIC, 0), Some(Offset(1)));
    assert!(positions.skip_batch(TOPIC, 0));
    assert_eq!(next(&mut consumer).await, (2, "c".to_owned()));
    assert!(consumer.next().await.expect("the stream goes on").is_err());
    assert!(positions.skip_batch(TOPIC, 0));
    tokio::select! {
        record = consumer.next() => panic!("{record:?}"),
        () = positions.caught_up() => {}
    }
}

#[tokio::test(start_paused = true)]
async fn truncation_of_consumed_records_is_reported() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a"]);
    broker.append(0, &["b"]);
    broker.append(0, &["c"]);
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest).start();
    for expected in 0..3 {
        assert_eq!(next(&mut consumer).await.0, expected);
    }
    {
        // An unclean election: the new leader's log diverges after one record.
        let mut model = broker.model();
        model.logs[0].truncate(1);
        model.leader_epoch = 4;
        model.epoch_end = Some((3, 1));
    }
    broker.append(0, &["B"]);
    let error = consumer.next().await.expect("the stream goes on").expect_err("truncated");
    match error {
        Error::LogTruncation { offset: 3, epoch: 3, end_offset: 1, .. } => {}
        other => panic!("{other}"),
    }
    let record = consumer.next().await.expect("the stream goes on").expect("a record");
    assert_eq!((record.offset, record.leader_epoch), (Offset(1), Some(LeaderEpoch(4))));
}

#[tokio::test(start_paused = true)]
async fn a_leader_change_without_truncation_is_silent() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a"]);
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await.0, 0);
    broker.model().leader_epoch = 5;
    broker.append(0, &["b"]);
    assert_eq!(next(&mut consumer).await, (1, "b".to_owned()));
    assert!(broker.calls(ApiKey::OffsetForLeaderEpoch) >= 1, "the position was checked");
}

#[tokio::test(start_paused = true)]
async fn a_paused_partition_is_not_fetched() {
    let broker = Scripted::start(2).await;
    broker.append(0, &["a"]);
    broker.append(1, &["x"]);
    let builder = broker.client(&[]).consumer();
    let mut consumer = builder.assign(TOPIC, 0, Start::Earliest).assign(TOPIC, 1, Start::Earliest).start();
    consumer.positions().pause(TOPIC, 0);
    let record = consumer.next().await.expect("the stream goes on").expect("a record");
    assert_eq!(record.partition.0, 1);
    consumer.positions().resume(TOPIC, 0);
    let record = consumer.next().await.expect("the stream goes on").expect("a record");
    assert_eq!(record.partition.0, 0);
}

#[tokio::test(start_paused = true)]
async fn the_preferred_read_replica_is_used() {
    let [leader, follower] = Scripted::pair().await;
    leader.model().redirects_reads = true;
    follower.append(0, &["a"]);
    let near = leader.client(&[("client.rack", "b")]);
    let mut consumer = near.consumer().assign(TOPIC, 0, Start::At(Offset(0))).start();
    assert_eq!(next(&mut consumer).await, (0, "a".to_owned()));
    assert_eq!(consumer.positions().near_replica(TOPIC, 0).map(|id| id.0), Some(2));
    // When the follower stops, the consumer falls back to the leader.
    leader.append(0, &["a", "b"]);
    leader.model().redirects_reads = false;
    drop(follower);
    assert_eq!(next(&mut consumer).await, (1, "b".to_owned()));
    assert_eq!(consumer.positions().near_replica(TOPIC, 0), None);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_read_replica_does_not_reset_the_position() {
    let [leader, follower] = Scripted::pair().await;
    leader.append(0, &["a", "b", "c"]);
    leader.model().redirects_reads = true;
    let near = leader.client(&[("client.rack", "b"), ("auto.offset.reset", "earliest")]);
    let mut consumer = near.consumer().assign(TOPIC, 0, Start::At(Offset(2))).start();
    eventually("the follower was asked", || follower.calls(ApiKey::Fetch) > 0).await;
    leader.model().redirects_reads = false;
    assert_eq!(next(&mut consumer).await, (2, "c".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn truncation_discards_buffered_records() {
    let broker = Scripted::start(1).await;
    broker.append(0, &["a"]);
    let client = broker.client(&[]);
    let mut consumer = client.consumer().assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(next(&mut consumer).await.0, 0);
    let positions = consumer.positions();
    let place = (TOPIC.into(), minikafka_model::PartitionIndex(0));
    broker.append(0, &["b"]);
    eventually("b is buffered", || positions.table().partitions[&place].fetch_at.offset == Offset(2)).await;
    {
        let mut model = broker.model();
        model.logs[0].truncate(1);
        model.leader_epoch = 4;
        model.epoch_end = Some((3, 1));
    }
    broker.append(0, &["B"]);
    client.refresh();
    eventually("the position was checked", || {
        positions.table().partitions[&place].validated == Some(LeaderEpoch(4))
    })
    .await;
    // No consumed record was truncated, so there is no error.
    assert_eq!(next(&mut consumer).await, (1, "B".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_is_not_polled_while_a_busy_one_is_drained() {
    let broker = Scripted::start(2).await;
    let builder = broker.client(&[]).consumer().assign(TOPIC, 0, Start::Earliest);
    let mut consumer = builder.assign(TOPIC, 1, Start::Earliest).start();
    let positions = consumer.positions();
    let busy = (TOPIC.into(), minikafka_model::PartitionIndex(0));
    for count in 1..=2 {
        broker.append(0, &["busy"]);
        eventually("it is buffered", || positions.table().partitions[&busy].buffer.len() == count).await;
    }
    eventually("no fetch", || positions.table().partitions.values().all(|it| it.requested.is_none())).await;
    broker.append(1, &["idle"]);
    for expected in ["busy", "busy", "idle"] {
        assert_eq!(next(&mut consumer).await.1, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_left_of_a_response_is_not_a_partitions_turn() {
    let broker = Scripted::start(3).await;
    broker.model().limits_fetches = true;
    let large = "x".repeat(800);
    for _ in 0..100 {
        broker.append(0, &[&large]);
        broker.append(1, &[&large]);
        broker.append(2, &["small"]);
    }

    // A response has space for one large batch and a small one, or for 13 small ones.
    let client = broker.client(&[("fetch.max.bytes", "1000"), ("max.partition.fetch.bytes", "1000")]);
    let start = Start::At(Offset(0));
    let mut consumer = (0..3).fold(client.consumer(), |it, index| it.assign(TOPIC, index, start)).start();
    let mut counts = [0; 3];
    while counts[0] < 5 {
        let record = consumer.next().await.expect("the stream goes on").expect("a record");
        counts[usize::try_from(record.partition.0).expect("an index")] += 1;
    }
    assert!(counts[2] > 30, "{counts:?}");
}
