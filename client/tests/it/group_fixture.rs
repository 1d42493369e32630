//! A group and a topic for each rebalance protocol.

use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::join_all;
use futures::{Stream, StreamExt};
use minikafka_client::{
    Client, ClientBuilder, ConsumerRecord, Error, GroupConsumer, NewTopic, RebalanceKind, Record,
};
use minikafka_model::batch::{BatchHeader, crc_of};
use minikafka_testing::TestCluster;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::harness::long_timers;

pub(crate) const MANUAL: (&str, &str) = ("enable.auto.commit", "false");
pub(crate) const STORE: (&str, &str) = ("enable.auto.offset.store", "false");
pub(crate) const LATEST: (&str, &str) = ("auto.offset.reset", "latest");
pub(crate) const OFTEN: (&str, &str) = ("auto.commit.interval.ms", "20");
pub(crate) const PROTOCOLS: [&str; 3] = ["range", "cooperative-sticky", "consumer"];

/// A group and a topic of the same name. The first of its two partitions has three records.
#[derive(Clone)]
pub(crate) struct Fixture {
    pub(crate) name: &'static str,
    pub(crate) protocol: &'static str,
    pub(crate) builder: ClientBuilder,
    pub(crate) client: Client,
    /// The callbacks of all members that changed something, with the number of partitions.
    pub(crate) events: Arc<Mutex<Vec<(RebalanceKind, usize)>>>,
}

pub(crate) async fn start_cluster(nodes: i32) -> TestCluster {
    let settings = include_str!("group_fixture.properties").lines().filter_map(|line| line.split_once('='));
    let builder = settings.fold(long_timers().nodes(nodes), |builder, (key, value)| builder.set(key, value));
    builder.start().await.expect("started")
}

/// Runs a test under each protocol. MINIKAFKA_TEST_BOOTSTRAP names a local broker to use, such as Apache Kafka,
/// which needs the settings of `group_fixture.properties`.
pub(crate) async fn on_any_broker(test: impl AsyncFn(Fixture)) {
    match std::env::var("MINIKAFKA_TEST_BOOTSTRAP") {
        Ok(servers) => run_all(&Client::builder().bootstrap(servers), test).await,
        Err(_) => each_protocol(|_| (), test).await,
    }
}

pub(crate) async fn each_protocol(script: impl FnOnce(&TestCluster), test: impl AsyncFn(Fixture)) {
    let cluster = start_cluster(1).await;
    script(&cluster);
    run_all(&cluster.client(), test).await;
}

/// Gives each protocol its own cluster, for a test that causes faults.
pub(crate) async fn with_own_cluster(test: impl AsyncFn(Fixture, &mut TestCluster)) {
    join_all(PROTOCOLS.map(async |protocol| {
        let mut cluster = start_cluster(1).await;
        let fixture = Fixture::new(cluster.client(), protocol).await;
        fixture.finish(Box::pin(test(fixture.clone(), &mut cluster))).await;
    }))
    .await;
}

async fn run_all(builder: &ClientBuilder, test: impl AsyncFn(Fixture)) {
    join_all(PROTOCOLS.map(async |protocol| {
        let fixture = Fixture::new(builder.clone(), protocol).await;
        fixture.finish(Box::pin(test(fixture.clone()))).await;
    }))
    .await;
}

pub(crate) fn with(builder: ClientBuilder, settings: &[(&str, &str)]) -> ClientBuilder {
    settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value).expect("valid"))
}

impl Fixture {
    pub(crate) async fn new(builder: ClientBuilder, protocol: &'static str) -> Fixture {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name: &str =
            format!("{}-{}-{protocol}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed)).leak();
        let settings = [
            (
                if protocol == "consumer" { "group.protocol" } else { "partition.assignment.strategy" },
                protocol,
            ),
            ("group.id", name),
            ("auto.offset.reset", "earliest"),
            ("heartbeat.interval.ms", "50"),
            ("metadata.max.age.ms", "200"),
        ];
        let builder = with(builder, &settings);
        let client = builder.clone().build().expect("valid");

        let fixture = Fixture { name, protocol, builder, client, events: Arc::default() };
        fixture.create_topic().await;
        for _ in 0..3 {
            fixture.write(name, 0).await;
        }
        fixture
    }

    async fn finish(&self, test: impl Future<Output = ()>) {
        // Shorter than the session timeout, so that no test passes by waiting for an expiry.
        let finished = timeout(Duration::from_secs(40), test).await;
        assert!(finished.is_ok(), "{} timed out after {:?}", self.name, self.events.lock());
    }

    pub(crate) async fn create_topic(&self) {
        let admin = self.client.admin();
        let created = admin.create_topics(&[NewTopic::new(self.name).partitions(2)], false).await;
        created.expect("a response").remove(0).1.expect("created");
        until(async || admin.list_topics().await.expect("listed").iter().any(|name| name == self.name)).await;
    }

    pub(crate) fn client(&self, settings: &[(&str, &str)]) -> Client {
        with(self.builder.clone(), settings).build().expect("valid")
    }

    pub(crate) fn join(&self, settings: &[(&str, &str)]) -> GroupConsumer {
        let events = self.events.clone();
        let builder = self.client(settings).group_consumer().on_rebalance(move |event, _| {
            if !event.partitions.is_empty() {
                events.lock().push((event.kind, event.partitions.len()));
            }
            async {}
        });
        builder.subscribe([self.name]).expect("subscribed")
    }

    pub(crate) async fn write(&self, topic: &str, partition: i32) {
        let record = Record::to(topic).partition(partition).value("v");
        self.client.producer().send_and_wait(record).await.expect("stored");
    }

    /// Writes records of `size` bytes to the fixture's topic.
    pub(crate) async fn fill(&self, partition: i32, count: usize, size: usize) {
        let producer = self.client.producer();
        let record = Record::to(self.name).partition(partition).value(vec![b'v'; size]);
        for stored in join_all((0..count).map(|_| producer.send_and_wait(record.clone()))).await {
            stored.expect("stored");
        }
    }

    /// Gives the last batch of partition 0 a codec that no client has, and a valid checksum. No broker would accept
    /// it, and the tests are built with all real codecs, so it changes the file of each replica.
    pub(crate) async fn make_last_batch_unsupported(&self) {
        self.set_codec_of_last_batch(0, 7).await;
    }

    pub(crate) async fn set_codec_of_last_batch(&self, partition: i32, codec: u8) {
        const CRC_AT: usize = 17;
        const CODEC_AT: usize = 22;
        for broker in self.client.view().brokers.keys() {
            let directory =
                self.client.admin().describe_log_dirs(*broker).await.expect("described").remove(0);
            let path = format!("{}/{}-{partition}/{:020}.log", directory.path, self.name, 0);
            let mut log = std::fs::read(&path).expect("a segment");

            let mut last = 0..0;
            while let Ok(header) = BatchHeader::parse(&log[last.end..]) {
                last = last.end..last.end + header.size;
            }
            let batch = &mut log[last.clone()];
            batch[CODEC_AT] = (batch[CODEC_AT] & !7) | codec;
            let crc = crc_of(batch);
            batch[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
            let file = std::fs::File::options().write(true).open(path).expect("opened");
            file.write_all_at(batch, last.start as u64).expect("written");
        }
    }

    pub(crate) async fn committed(&self) -> Option<i64> {
        self.committed_in(0).await
    }

    pub(crate) async fn committed_in(&self, partition: i32) -> Option<i64> {
        let offsets = self.client.admin().group_offsets(self.name).await.expect("fetched");
        offsets.get(&(self.name.to_owned(), partition)).map(|committed| committed.offset.0)
    }

    pub(crate) async fn members(&self) -> usize {
        self.client.admin().describe_group(self.name).await.expect("described").members.len()
    }

    pub(crate) fn count(&self, kind: RebalanceKind) -> usize {
        self.events.lock().iter().filter(|event| event.0 == kind).count()
    }
}

pub(crate) trait Records: Stream<Item = Result<ConsumerRecord, Error>> + Unpin {}
impl<S: Stream<Item = Result<ConsumerRecord, Error>> + Unpin> Records for S {}

pub(crate) async fn next(records: &mut impl Records) -> i64 {
    next_record(records).await.offset.0
}

pub(crate) async fn next_record(records: &mut impl Records) -> ConsumerRecord {
    records.next().await.expect("not ended").expect("a record")
}

pub(crate) async fn next_error(records: &mut impl Records) -> Error {
    records.next().await.expect("not ended").expect_err("an error")
}

pub(crate) async fn all_records(records: &mut impl Records) -> [ConsumerRecord; 3] {
    [next_record(records).await, next_record(records).await, next_record(records).await]
}

/// Polls a stream that must yield nothing until `step` is complete.
pub(crate) async fn silent_during<T>(records: &mut impl Records, step: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        item = records.next() => panic!("unexpected {item:?}"),
        result = Box::pin(step) => result,
    }
}

pub(crate) async fn until(condition: impl AsyncFn() -> bool) {
    while !condition().await {
        sleep(Duration::from_millis(20)).await;
    }
}
