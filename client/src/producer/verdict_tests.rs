//! Tests that the producer's verdicts are true and arrive in time.

use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use minikafka_model::ErrorCode;
use minikafka_wire::ApiKey;
use tokio::time::{Instant, sleep};

use super::{EnqueueError, GaveUp, Persisted, Record, SendFailure};
use crate::Error;
use crate::scripted::{Action, Scripted, TOPIC, eventually};

const REQUIRE_TWO: (&str, &str) = ("require.min.insync.replicas", "2");
const SHORT_AGE: (&str, &str) = ("metadata.max.age.ms", "400");

fn record() -> Record {
    Record::to(TOPIC).value(vec![b'x'; 1000])
}

#[tokio::test(start_paused = true)]
async fn a_changed_min_isr_is_noticed_while_idle_and_right_after_a_repair() {
    let broker = Scripted::start(1).await;
    let producer = broker.client(&[REQUIRE_TWO, SHORT_AGE]).producer();
    producer.send_and_wait(record()).await.expect("stored");
    sleep(Duration::from_secs(1)).await;
    producer.try_send(&record()).expect("renewed in the background").await.expect("stored");

    broker.model().min_insync_replicas = 1;
    sleep(Duration::from_millis(400)).await;
    let lookups = broker.calls(ApiKey::DescribeConfigs);
    for result in join_all((0..50).map(|_| producer.send(record()))).await {
        assert!(matches!(result, Err(EnqueueError::PromiseTooWeak { .. })), "{result:?}");
    }
    assert!(broker.calls(ApiKey::DescribeConfigs) <= lookups + 2);

    broker.model().min_insync_replicas = 2;
    sleep(Duration::from_millis(3)).await;
    producer.send_and_wait(record()).await.expect("repaired");
}

#[tokio::test(start_paused = true)]
async fn a_small_isr_makes_an_idle_producer_watch_the_minimum_until_it_recovers() {
    let broker = Scripted::start(3).await;
    let client = broker.client(&[REQUIRE_TWO]);
    let producer = client.producer();
    producer.send_and_wait(record()).await.expect("stored");
    let lookups_within = async |seconds| {
        let before = broker.calls(ApiKey::DescribeConfigs);
        client.refresh();
        sleep(Duration::from_secs(seconds)).await;
        broker.calls(ApiKey::DescribeConfigs) - before
    };
    assert_eq!(lookups_within(10).await, 0);

    broker.model().in_sync = 2;
    assert_eq!(lookups_within(10).await, 1);
    broker.model().in_sync = 1;
    assert!((8..=11).contains(&lookups_within(60).await));
    broker.model().in_sync = 3;
    assert!(lookups_within(60).await <= 1);

    broker.model().in_sync = 1;
    lookups_within(1).await;
    broker.model().min_insync_replicas = 1;
    sleep(Duration::from_secs(3)).await;
    let error = producer.send_and_wait(record()).await.expect_err("too weak");
    assert!(matches!(error.failure(), SendFailure::Enqueue(EnqueueError::PromiseTooWeak { .. })), "{error}");
    assert!(!error.is_record_at_fault());
}

#[tokio::test(start_paused = true)]
async fn only_a_record_that_is_refused_for_itself_is_at_fault() {
    for (code, records, is_at_fault) in [
        (ErrorCode::MessageTooLarge, 1, true),
        // The client has set the timestamp.
        (ErrorCode::InvalidTimestamp, 1, false),
        (ErrorCode::InvalidRecord, 1, true),
        // The broker does not say which of them is invalid.
        (ErrorCode::InvalidRecord, 2, false),
        (ErrorCode::TopicAuthorizationFailed, 1, false),
        (ErrorCode::NotEnoughReplicas, 1, false),
    ] {
        let broker = Scripted::start(1).await;
        broker.script(ApiKey::Produce, [1], Action::Refuse(code.code()));
        let producer = broker.client(&[("retries", "0"), ("linger.ms", "50")]).producer();
        for result in join_all((0..records).map(|_| producer.send_and_wait(record()))).await {
            assert_eq!(result.expect_err("refused").is_record_at_fault(), is_at_fault, "{code} {records}");
        }
    }

    let broker = Scripted::start(1).await;
    broker.script(ApiKey::Produce, [1], Action::Refuse(ErrorCode::InvalidTimestamp.code()));
    let producer = broker.client(&[("max.request.size", "500")]).producer();
    for record in [record(), Record::to(TOPIC).timestamp(1), Record::to("bad name")] {
        let error = producer.send_and_wait(record).await.expect_err("refused");
        assert!(error.is_record_at_fault(), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_new_metadata_shows_that_a_partition_is_missing() {
    let broker = Scripted::start(1).await;
    let producer = broker.client(&[]).producer();
    let to_missing = || producer.send_and_wait(Record::to(TOPIC).partition(9));
    let error = to_missing().await.expect_err("refused");
    assert!(!error.is_retriable() && !error.is_record_at_fault(), "{error}");

    broker.script(ApiKey::Metadata, 1..10_000, Action::ServeWithoutResponse);
    let error = to_missing().await.expect_err("timed out");
    assert!(error.is_retriable() && !error.is_record_at_fault(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_expired_min_isr_accepts_no_write() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::DescribeConfigs, 2..1000, Action::Close);
    let producer = broker.client(&[REQUIRE_TWO, SHORT_AGE, ("max.block.ms", "200")]).producer();
    producer.send_and_wait(record()).await.expect("stored");
    sleep(Duration::from_millis(401)).await;

    assert!(matches!(producer.try_send(&record()), Err(EnqueueError::NotKnownYet { .. })));
    let error = producer.send(record()).await.expect_err("not known");
    assert!(matches!(error, EnqueueError::Metadata { error: Error::TimedOut { last: Some(_), .. }, .. }));
}

#[tokio::test(start_paused = true)]
async fn a_lost_lookup_is_retried_and_serves_even_without_a_metadata_age() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::DescribeConfigs, 1..3, Action::Close);
    let producer =
        broker.client(&[REQUIRE_TWO, ("metadata.max.age.ms", "0"), ("max.block.ms", "500")]).producer();
    producer.send_and_wait(record()).await.expect("stored");
    sleep(Duration::from_millis(500)).await;
    producer.try_send(&record()).expect("queued").await.expect("stored");
}

#[tokio::test(start_paused = true)]
async fn metadata_and_the_min_isr_share_one_deadline() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::Metadata, [1], Action::ServeLate(200));
    broker.script(ApiKey::DescribeConfigs, 1..10, Action::ServeLate(1000));
    let producer = broker.client(&[REQUIRE_TWO, ("max.block.ms", "300")]).producer();
    let begun = Instant::now();
    producer.send(record()).await.expect_err("too slow");
    assert_eq!(begun.elapsed(), Duration::from_millis(300));
}

#[tokio::test(start_paused = true)]
async fn a_denied_lookup_is_repeated_only_for_a_write_that_needs_it() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::DescribeConfigs, 1..3, Action::Refuse(ErrorCode::TopicAuthorizationFailed.code()));
    let backoff = ("retry.backoff.max.ms", "50");
    let strict = broker.client(&[REQUIRE_TWO, backoff]).producer();
    let error = strict.send(record()).await.expect_err("denied");
    assert!(error.to_string().starts_with("DescribeConfigs of topic t: TOPIC_AUTH"), "{error}");

    let plain = broker.client(&[backoff]).producer();
    for _ in 0..5 {
        plain.send_and_wait(record()).await.expect("stored");
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(broker.calls(ApiKey::DescribeConfigs), 2);
    strict.send_and_wait(record()).await.expect("allowed now");
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_may_be_stored_is_not_split() {
    for limit in [500, 3000] {
        let broker = Scripted::start(1).await;
        broker.script(ApiKey::Produce, [1], Action::ServeAndClose);
        let producer = broker.client(&[("linger.ms", "50"), ("retry.backoff.ms", "50")]).producer();
        let lower_limit = async {
            eventually("it is stored", || broker.calls(ApiKey::Produce) == 1).await;
            broker.model().max_message_bytes = limit;
        };
        let (results, ()) =
            tokio::join!(join_all((0..4).map(|_| producer.send_and_wait(record()))), lower_limit);
        for result in results {
            assert_eq!(result.expect_err("too large").persisted(), Persisted::Maybe);
        }

        producer.send_and_wait(Record::to(TOPIC).value("small")).await.expect("stored");
        assert_eq!(broker.values(0).len(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn the_halves_of_a_batch_keep_its_attempts() {
    let broker = Scripted::start(1).await;
    broker.model().max_message_bytes = 500;
    let producer = broker.client(&[("linger.ms", "50")]).producer();
    for result in join_all((0..2).map(|_| producer.send_and_wait(record()))).await {
        let error = result.expect_err("too large");
        assert!(matches!(error.failure(), SendFailure::Delivery(error) if error.attempts().len() == 2));
        assert_eq!(error.persisted(), Persisted::No);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_attempt_decides_whether_an_error_is_retriable() {
    let denied = Action::Refuse(ErrorCode::TopicAuthorizationFailed.code());
    for (retries, is_retriable) in [("0", true), ("1", false)] {
        let broker = Scripted::start(1).await;
        broker.script(ApiKey::Produce, [1], Action::Close);
        broker.script(ApiKey::Produce, [2], denied);
        let result = broker.client(&[("retries", retries)]).producer().send_and_wait(record()).await;
        assert_eq!(result.expect_err("failed").is_retriable(), is_retriable);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_send_returns_its_record_and_is_counted() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::Produce, [1], Action::Refuse(ErrorCode::NotEnoughReplicas.code()));
    broker.script(ApiKey::Produce, [2], Action::Refuse(ErrorCode::InvalidRecord.code()));
    let producer = broker.client(&[]).producer();
    for record in [record().key("k").header("h", "v"), Record::to("bad name").value("xxx")] {
        let error = producer.send_and_wait(record.clone()).await.expect_err("refused");
        assert!(!format!("{error:?}").contains("xxx"));
        assert_eq!(error.into_record(), record);
    }

    let delivery = producer.try_send(&record()).expect("queued");
    assert_eq!(producer.metrics().total.queued_bytes, record().size() as u64);
    delivery.await.expect("stored");
    let metrics = producer.metrics();
    let total = metrics.total;
    assert_eq!((total.records, total.errors, total.retries, total.queued_bytes), (1, 1, 1, 0));
    assert_eq!(total.bytes, broker.model().logs[0].batches[0].len() as u64);
    assert_eq!(metrics.partition(TOPIC, 0), Some(&total));
}

#[test]
fn nothing_hangs_when_the_runtime_is_gone() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let (client, producer, deliveries) = runtime().expect("a runtime").block_on(async {
        let broker = Scripted::start(1).await;
        broker.script(ApiKey::Produce, [1], Action::ServeWithoutResponse);
        let client = broker.client(&[]);
        let producer = client.producer();
        let sent = producer.send(record()).await.expect("queued");
        eventually("it is in flight", || broker.calls(ApiKey::Produce) == 1).await;
        let queued = producer.send(record()).await.expect("queued");
        (client, producer, [(sent, Persisted::Maybe), (queued, Persisted::No)])
    });

    for (delivery, persisted) in deliveries {
        let error = delivery.now_or_never().expect("complete").expect_err("failed");
        assert_eq!((error.gave_up(), error.persisted()), (&GaveUp::Closed, persisted));
    }
    runtime().expect("a runtime").block_on(async {
        assert!(matches!(producer.send(record()).await, Err(EnqueueError::Closed)));
        producer.flush().await;
        let result = client.producer().send(Record::to("other")).await;
        assert!(matches!(result, Err(EnqueueError::Metadata { error: Error::Closed, .. })), "{result:?}");
    });
}

#[tokio::test(start_paused = true)]
async fn a_weak_topic_is_refused_without_waiting_for_memory() {
    let broker = Scripted::start(1).await;
    broker.script(ApiKey::Produce, 1..100, Action::ServeWithoutResponse);
    let producer = broker.client(&[REQUIRE_TWO, SHORT_AGE, ("buffer.memory", "1500")]).producer();
    let _fills_the_buffer = producer.send(record()).await.expect("buffered");

    broker.model().min_insync_replicas = 1;
    sleep(Duration::from_millis(400)).await;
    let result = tokio::time::timeout(Duration::from_secs(1), producer.send(record())).await;
    assert!(matches!(result, Ok(Err(EnqueueError::PromiseTooWeak { .. }))), "{result:?}");
}
