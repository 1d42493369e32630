//! The transactional producer against a real coordinator. Every test runs under both transaction protocols.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use minikafka_client::TransactionError::{Abortable, Fatal, Fenced, IllegalState, Retriable};
use minikafka_client::{
    AbortCause, Client, ClientBuilder, EnqueueError, GroupMetadata, NewTopic, Offset, Record, Start,
    TransactionalProducer,
};
use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};
use tokio::time::{sleep, timeout};

use crate::harness::{create_topic, long_timers};

/// A topic, a group and a transactional id of the same name.
struct Fixture<'a> {
    name: &'static str,
    cluster: &'a TestCluster,
}

async fn each_protocol(test: impl AsyncFn(&Fixture<'_>)) {
    let builder = long_timers()
        .set("offsets.topic.num.partitions", "1")
        .set("transaction.state.log.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    let cluster = &builder.start().await.expect("started");
    for name in ["1", "2"] {
        let fixture = Fixture { name, cluster };
        let topic = NewTopic::new(name).partitions(1).config("max.message.bytes", "1000");
        create_topic(cluster, topic).await;
        println!("transaction version {name}");
        timeout(Duration::from_secs(120), Box::pin(test(&fixture))).await.expect("finished");
        cluster.clear_rules();
    }
}

impl Fixture<'_> {
    fn client(&self, settings: &[(&str, &str)]) -> Client {
        let names = ["transactional.id", "group.id", "max.transaction.version"].map(|key| (key, self.name));
        let reading = [
            ("isolation.level", "read_committed"),
            ("auto.offset.reset", "earliest"),
            ("enable.auto.commit", "false"),
            ("heartbeat.interval.ms", "50"),
        ];
        let set =
            |builder: ClientBuilder, (key, value): &(&str, &str)| builder.set(key, value).expect("valid");
        names.iter().chain(&reading).chain(settings).fold(self.cluster.client(), set).build().expect("valid")
    }

    async fn producer(&self, settings: &[(&str, &str)]) -> TransactionalProducer {
        self.client(settings).transactional_producer().await.expect("initialized")
    }

    /// Begins a transaction with one buffered record.
    async fn begin(&self, producer: &mut TransactionalProducer, value: &str) {
        producer.begin().expect("ready");
        producer.send(Record::to(self.name).value(value.to_owned())).await.expect("queued");
    }

    /// Commits a last record, and returns the values that are visible before it.
    async fn visible(&self, producer: &mut TransactionalProducer) -> Vec<String> {
        self.begin(producer, "end").await;
        producer.commit().await.expect("committed");
        let consumer = self.client(&[]).consumer().assign(self.name, 0, Start::Earliest).start();
        let values = consumer.map(|record| record.expect("read").value.expect("a value"));
        let values = values.map(|value| String::from_utf8_lossy(&value).into_owned());
        values.take_while(|value| std::future::ready(value != "end")).collect().await
    }

    fn offsets(&self, offset: i64) -> BTreeMap<(String, i32), minikafka_client::CommittedOffset> {
        [((self.name.to_owned(), 0), Offset(offset).into())].into()
    }
}

#[tokio::test]
async fn records_and_offsets_commit_or_abort_together() {
    each_protocol(async |f| {
        let added = f.cluster.when(ApiKey::AddPartitionsToTxn).then(Then::Delay(Duration::ZERO));
        let mut producer = f.producer(&[]).await;
        for (offset, value) in [(1, "kept"), (2, "dropped")] {
            f.begin(&mut producer, value).await;
            producer.send_offsets(&f.offsets(offset), &GroupMetadata::new(f.name)).await.expect("sent");
            producer.flush().await.expect("delivered");
            if value == "kept" { producer.commit().await } else { producer.abort().await }.expect("ended");
        }
        f.begin(&mut producer, "still buffered").await;
        producer.abort().await.expect("aborted");
        producer.begin().expect("ready");
        producer.commit().await.expect("an empty transaction commits");
        assert_eq!(f.visible(&mut producer).await, ["kept"]);
        assert_eq!(f.client(&[]).admin().stable_group_offsets(f.name).await.expect("fetched"), f.offsets(1));
        assert_eq!(added.hits() > 0, f.name == "1");
    })
    .await;
}

#[tokio::test]
async fn a_fenced_producer_neither_writes_nor_commits() {
    each_protocol(async |f| {
        let mut first = f.producer(&[]).await;
        f.begin(&mut first, "first").await;
        first.flush().await.expect("delivered");
        let mut second = f.producer(&[]).await;
        assert!(matches!(first.commit().await, Err(Fenced(_))));
        assert!(matches!(first.begin(), Err(Fenced(_))));

        f.begin(&mut second, "second").await;
        second.flush().await.expect("delivered");
        let mut third = f.producer(&[]).await;
        second.send(Record::to(f.name).value("late")).await.expect("queued");
        let error = second.commit().await.expect_err("the write fails");
        assert_eq!(error.kafka_code(), Some(ErrorCode::InvalidProducerEpoch));
        assert!(matches!(second.abort().await, Err(Fenced(_))));
        assert_eq!(f.visible(&mut third).await, [""; 0]);
    })
    .await;
}

#[tokio::test]
async fn a_failed_or_cancelled_write_rules_out_the_commit() {
    each_protocol(async |f| {
        let mut producer = f.producer(&[]).await;
        for code in [ErrorCode::InvalidRecord, ErrorCode::OutOfOrderSequenceNumber] {
            f.begin(&mut producer, "stored").await;
            producer.flush().await.expect("delivered");
            f.cluster.when(ApiKey::Produce).call(1).then(Then::Refuse(code));
            producer.send(Record::to(f.name).value("refused")).await.expect("queued");
            assert_eq!(producer.commit().await.expect_err("incomplete").kafka_code(), Some(code));
            producer.abort().await.expect("aborted");
        }
        producer.begin().expect("ready");
        producer.send(Record::to(f.name).partition(9)).await.expect_err("no such partition");
        assert!(matches!(producer.commit().await, Err(Abortable(_))));
        producer.abort().await.expect("aborted");

        f.begin(&mut producer, "without its offsets").await;
        assert!(producer.send_offsets(&f.offsets(1), &GroupMetadata::new(f.name)).now_or_never().is_none());
        assert!(matches!(producer.commit().await, Err(Abortable(AbortCause::Cancelled))));
        producer.abort().await.expect("aborted");
        assert_eq!(f.visible(&mut producer).await, [""; 0]);
    })
    .await;
}

#[tokio::test]
async fn lost_responses_and_split_batches_leave_each_record_once() {
    each_protocol(async |f| {
        let lost = [ApiKey::InitProducerId, ApiKey::Produce, ApiKey::EndTxn]
            .map(|api| f.cluster.when(api).call(1).then(Then::LoseAnswer));
        let mut producer = f.producer(&[("batch.size", "2000")]).await;
        let values: Vec<_> = (0..30).map(|number| format!("{number:300}")).collect();
        f.begin(&mut producer, &values[0]).await;
        producer.flush().await.expect("delivered");
        for value in &values[1..] {
            producer.send(Record::to(f.name).value(value.clone())).await.expect("queued");
        }
        producer.commit().await.expect("committed");
        assert_eq!(f.visible(&mut producer).await, values);
        assert_eq!(lost.map(|rule| rule.hits()), [1; 3]);
    })
    .await;
}

#[tokio::test]
async fn a_commit_with_an_unknown_outcome_can_only_be_repeated() {
    each_protocol(async |f| {
        let mut producer = f.producer(&[]).await;
        f.begin(&mut producer, "kept").await;
        let lost = f.cluster.when(ApiKey::EndTxn).then(Then::LoseAnswer);
        while lost.hits() == 0 {
            timeout(Duration::from_millis(100), producer.commit()).await.expect_err("no response");
        }
        assert!(matches!(producer.abort().await, Err(IllegalState(_))));
        assert!(matches!(producer.begin(), Err(IllegalState(_))));
        f.cluster.clear_rules();
        producer.commit().await.expect("committed");
        let mut consumer = f.client(&[]).consumer().assign(f.name, 0, Start::Earliest).start();
        assert_eq!(consumer.next().await.expect("endless").expect("read").value, Some("kept".into()));
    })
    .await;
}

#[tokio::test]
async fn offsets_from_before_a_rebalance_are_rejected_and_read_again() {
    each_protocol(async |f| {
        let mut producer = f.producer(&[]).await;
        f.visible(&mut producer).await;
        let join = || f.client(&[]).group_consumer().subscribe([f.name]).expect("valid");
        let mut consumer = join();
        let (group, not_joined) = (consumer.group(), consumer.group().metadata());
        let first = consumer.next().await.expect("endless").expect("read");
        group.rewind().await.expect("rewound");
        assert_eq!(consumer.next().await.expect("endless").expect("read"), first);

        let (before, other) = (group.metadata(), join());
        while other.group().member_id().is_none() {
            let _ = consumer.next().now_or_never();
            sleep(Duration::from_millis(10)).await;
        }
        for (member, code) in
            [(before, ErrorCode::IllegalGeneration), (not_joined, ErrorCode::UnknownMemberId)]
        {
            producer.begin().expect("ready");
            let error = producer.send_offsets(&f.offsets(1), &member).await.expect_err("stale");
            assert_eq!(error.kafka_code(), Some(code));
            producer.abort().await.expect("aborted");
        }
        assert_eq!(group.committed().await.expect("fetched"), BTreeMap::new());
    })
    .await;
}

#[tokio::test]
async fn errors_say_what_to_do() {
    each_protocol(async |f| {
        let plain = f.client(&[]).producer().send(Record::to(f.name)).await;
        assert!(matches!(plain, Err(EnqueueError::NotTransactional)));
        let mut producer = f.producer(&[]).await;
        assert!(matches!(producer.send(Record::to(f.name)).await, Err(IllegalState(_))));
        f.begin(&mut producer, "refused").await;
        f.cluster.when(ApiKey::EndTxn).call(1).then(Then::Refuse(ErrorCode::TransactionAbortable));
        assert!(matches!(producer.commit().await, Err(Abortable(_))));
        producer.abort().await.expect("aborted");

        for setting in [("transactional.id", ""), ("transaction.timeout.ms", "900001")] {
            let error = f.client(&[setting]).transactional_producer().await.expect_err("invalid");
            assert!(matches!(&error, Fatal(cause) if cause.to_string().contains(setting.0)), "{error}");
        }
        f.cluster.when(ApiKey::InitProducerId).then(Then::Refuse(ErrorCode::CoordinatorLoadInProgress));
        let result = f.client(&[("default.api.timeout.ms", "100")]).transactional_producer().await;
        assert!(matches!(result, Err(Retriable(_))));
    })
    .await;
}
