//! What the stream delivers around pauses, seeks, errors and unreadable batches.

use std::time::Duration;

use bytes::BytesMut;
use futures::StreamExt;
use minikafka_model::batch::crc_of;
use minikafka_model::{ErrorCode, Offset};
use minikafka_wire::ApiKey;
use tokio::time::{sleep, timeout};

use super::{Consumer, ConsumerBuilder, Start};
use crate::Error;
use crate::scripted::{Action, Scripted, TOPIC, eventually};

const NO_RESET: (&str, &str) = ("auto.offset.reset", "none");
const A_WHILE: Duration = Duration::from_millis(100);
const CODEC_AT: usize = 22;
const LAST_OFFSET_DELTA_AT: usize = 23;

/// The first of its two partitions has three batches of two records.
async fn broker() -> Scripted {
    let broker = Scripted::start(2).await;
    (0..3).for_each(|_| broker.append(0, &["a", "b"]));
    broker
}

fn both(broker: &Scripted, settings: &[(&str, &str)]) -> ConsumerBuilder {
    broker.client(settings).consumer().assign(TOPIC, 0, at(0)).assign(TOPIC, 1, at(0))
}

fn at(offset: i64) -> Start {
    Start::At(Offset(offset))
}

fn change_batch(broker: &Scripted, index: usize, change: impl FnOnce(&mut [u8])) {
    let batch = &mut broker.model().logs[0].batches[index];
    let mut bytes = BytesMut::from(&batch[..]);
    change(&mut bytes);
    *batch = bytes.freeze();
}

/// Returns all items until the stream is silent, with errors as `!`.
async fn drain(consumer: &mut Consumer) -> String {
    let mut items = Vec::new();
    while let Ok(item) = timeout(A_WHILE, consumer.next()).await {
        let item = item.expect("the stream goes on");
        items.push(item.map_or("!".to_owned(), |record| format!("{}:{}", record.partition, record.offset)));
        assert!(items.len() < 20, "{items:?}");
    }
    items.join(" ")
}

#[tokio::test(start_paused = true)]
async fn a_pause_within_a_batch_keeps_the_rest_without_fetching_it_again() {
    let broker = broker().await;
    let mut consumer = both(&broker, &[]).start();
    consumer.next().await;
    consumer.positions().pause(TOPIC, 0);
    broker.append(1, &["x"]);
    assert_eq!(drain(&mut consumer).await, "1:0");

    let fetched = consumer.metrics().total.bytes;
    let positions = consumer.positions();
    let reader = tokio::spawn(async move { (consumer.next().await, drain(&mut consumer).await) });
    sleep(A_WHILE).await;
    positions.resume(TOPIC, 0);
    let (_, rest) = timeout(10 * A_WHILE, reader).await.expect("woken").expect("no panic");
    assert_eq!(rest, "0:2 0:3 0:4 0:5");
    assert_eq!(positions.metrics().total.bytes, fetched);
}

#[tokio::test(start_paused = true)]
async fn a_response_in_flight_obeys_a_pause_a_seek_and_an_unassignment() {
    for (change, expected) in [("pause", ""), ("seek", "0:5"), ("unassign", "")] {
        let broker = broker().await;
        broker.script(ApiKey::Fetch, [1], Action::ServeLate(30));
        let mut consumer = both(&broker, &[]).start();
        eventually("it is in flight", || broker.calls(ApiKey::Fetch) == 1).await;

        let positions = consumer.positions();
        assert!(match change {
            "pause" => positions.pause(TOPIC, 0),
            "seek" => positions.seek(TOPIC, 0, at(5)),
            _ => positions.unassign(TOPIC, 0),
        });
        assert_eq!(drain(&mut consumer).await, expected, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seek_while_paused_is_resolved_and_replaces_the_buffer() {
    let broker = broker().await;
    let mut consumer = both(&broker, &[]).start();
    let positions = consumer.positions();
    consumer.next().await;
    positions.pause(TOPIC, 0);
    positions.seek(TOPIC, 0, Start::Latest);
    eventually("it is resolved", || positions.position(TOPIC, 0) == Some(Offset(6))).await;

    broker.append(0, &["c"]);
    assert_eq!(drain(&mut consumer).await, "");
    positions.resume(TOPIC, 0);
    assert_eq!(drain(&mut consumer).await, "0:6");
}

#[tokio::test(start_paused = true)]
async fn removing_a_full_partition_frees_its_buffer_and_the_others() {
    let broker = broker().await;
    let mut consumer = both(&broker, &[]).start();
    sleep(A_WHILE).await;
    broker.append(0, &["c"]);
    sleep(A_WHILE).await;

    broker.append(1, &["x"]);
    consumer.positions().unassign(TOPIC, 0);
    assert_eq!(consumer.metrics().total.queued_bytes, 0);
    assert_eq!(drain(&mut consumer).await, "1:0");
    consumer.positions().assign(TOPIC, 0, at(6));
    assert_eq!(drain(&mut consumer).await, "0:6");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_offset_concerns_only_its_partition_and_a_seek_withdraws_its_error() {
    let broker = broker().await;
    broker.append(1, &["x"]);
    let mut consumer = both(&broker, &[NO_RESET]).assign(TOPIC, 0, at(99)).start();
    assert_eq!(drain(&mut consumer).await, "! 1:0");
    assert_eq!(consumer.positions().position(TOPIC, 0), Some(Offset(99)));

    consumer.positions().seek(TOPIC, 0, at(98));
    sleep(A_WHILE).await;
    consumer.positions().seek(TOPIC, 0, at(5));
    assert_eq!(drain(&mut consumer).await, "0:5");
}

#[tokio::test(start_paused = true)]
async fn a_reset_waits_for_the_buffered_records() {
    let broker = broker().await;
    broker.script(ApiKey::Fetch, 2..1000, Action::Refuse(ErrorCode::OffsetOutOfRange.code()));
    let mut consumer = both(&broker, &[]).start();
    sleep(A_WHILE).await;
    assert_eq!(consumer.positions().position(TOPIC, 0), Some(Offset(0)));
    assert_eq!(drain(&mut consumer).await, "0:0 0:1 0:2 0:3 0:4 0:5");
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_a_position_delays_no_other() {
    let broker = broker().await;
    broker.append(1, &["x"]);
    broker.script(ApiKey::ListOffsets, 1..1000, Action::Refuse(ErrorCode::OffsetNotAvailable.code()));
    let mut consumer = both(&broker, &[]).assign(TOPIC, 0, Start::Earliest).start();
    assert_eq!(drain(&mut consumer).await, "1:0");

    let total = consumer.metrics().total;
    assert!(total.retries > 0 && total.errors == 0 && total.lag.is_none(), "{total:?}");
}

#[tokio::test(start_paused = true)]
async fn a_denied_topic_leaves_one_error_and_is_read_once_it_is_allowed() {
    let broker = broker().await;
    broker.script(ApiKey::Fetch, 1..6, Action::Refuse(ErrorCode::TopicAuthorizationFailed.code()));
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, at(5)).start();
    sleep(A_WHILE).await;
    assert_eq!(drain(&mut consumer).await, "! 0:5");
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_paused_partition_keeps_growing() {
    let broker = broker().await;
    let mut consumer = both(&broker, &[]).start();
    consumer.next().await;
    consumer.positions().pause(TOPIC, 0);
    consumer.positions().pause(TOPIC, 1);
    sleep(A_WHILE).await;

    let fetches = broker.calls(ApiKey::Fetch);
    broker.append(0, &["c"]);
    eventually("the lag has grown", || consumer.metrics().total.lag == Some(6)).await;
    assert_eq!(broker.calls(ApiKey::Fetch), fetches);
}

#[tokio::test(start_paused = true)]
async fn a_missing_codec_stops_its_partition_until_the_batch_is_skipped() {
    let broker = broker().await;
    change_batch(&broker, 1, |batch| {
        batch[CODEC_AT] = 7;
        let crc = crc_of(batch);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
    });
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, at(2)).start();
    let positions = consumer.positions();
    assert!(!positions.skip_batch(TOPIC, 0));
    let error = consumer.next().await.expect("the stream goes on").expect_err("unsupported");
    assert!(
        matches!(&error, Error::UnsupportedBatch { offset: 2, reason, .. } if reason.contains("codec 7"))
    );

    positions.resume(TOPIC, 0);
    assert_eq!(drain(&mut consumer).await, "");
    // Two attempts, each with one fetch ahead.
    assert!(broker.calls(ApiKey::Fetch) <= 4);
    assert_eq!(positions.position(TOPIC, 0), Some(Offset(2)));
    assert!(positions.skip_batch(TOPIC, 0));
    assert_eq!(positions.position(TOPIC, 0), Some(Offset(4)));
    assert_eq!(drain(&mut consumer).await, "0:4 0:5");
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_batch_holds_up_only_its_partition_and_is_reported_until_it_is_repaired() {
    let broker = broker().await;
    broker.append(1, &["x"]);
    change_batch(&broker, 1, |batch| batch[batch.len() - 2] ^= 1);
    let mut consumer = both(&broker, &[]).start();
    assert_eq!(drain(&mut consumer).await, "0:0 0:1 1:0 !");
    for _ in 0..3 {
        assert!(matches!(consumer.next().await, Some(Err(Error::Corrupt { offset: 2, .. }))));
        assert_eq!(consumer.positions().position(TOPIC, 0), Some(Offset(2)));
    }

    change_batch(&broker, 1, |batch| batch[batch.len() - 2] ^= 1);
    sleep(20 * A_WHILE).await;
    assert_eq!(drain(&mut consumer).await, "0:2 0:3 0:4 0:5");
    assert!(!consumer.positions().skip_batch(TOPIC, 0));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_damaged_in_one_response_is_delivered_without_an_error() {
    const MAGIC_AT: usize = 16;
    const PAYLOAD_AT: usize = 65;
    for (index, byte) in [(0, MAGIC_AT), (0, PAYLOAD_AT), (1, PAYLOAD_AT), (2, LAST_OFFSET_DELTA_AT)] {
        let broker = broker().await;
        change_batch(&broker, index, |batch| batch[byte] ^= 4);
        broker.script(ApiKey::Fetch, [2], Action::ServeLate(30));
        let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, at(0)).start();
        eventually("the second is in flight", || broker.calls(ApiKey::Fetch) == 2).await;

        change_batch(&broker, index, |batch| batch[byte] ^= 4);
        assert_eq!(drain(&mut consumer).await, "0:0 0:1 0:2 0:3 0:4 0:5", "byte {byte} of batch {index}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_last_offset_skips_no_intact_batch() {
    let broker = broker().await;
    change_batch(&broker, 2, |batch| batch[LAST_OFFSET_DELTA_AT + 3] = 3);
    broker.script(ApiKey::Fetch, [1], Action::ServeLate(30));
    let mut consumer = broker.client(&[]).consumer().assign(TOPIC, 0, at(4)).start();
    eventually("it is in flight", || broker.calls(ApiKey::Fetch) == 1).await;

    broker.append(0, &["c", "d", "e"]);
    assert_eq!(drain(&mut consumer).await, "!");
    assert!(consumer.positions().skip_batch(TOPIC, 0));
    assert_eq!(drain(&mut consumer).await, "0:6 0:7 0:8");
}
