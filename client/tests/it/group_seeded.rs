//! Applications that pause, resume, seek, cancel, abort, join and leave at random, while brokers fail.
//!
//! The seed fixes their choices, but not the timing. MINIKAFKA_TEST_SEED selects another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use futures::StreamExt;
use futures::future::join_all;
use minikafka_client::{
    Error, GroupConsumer, GroupMetadata, Offset, Record, Start, TransactionError, TransactionalProducer,
};
use minikafka_testing::{ApiKey, ErrorCode, TestCluster, Then};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::group_fixture::{Fixture, PROTOCOLS, start_cluster, until, with};
use crate::harness::TIMEOUT;

const STEPS: usize = 250;

/// What a member may expect of a partition until its next rebalance.
#[derive(Default)]
struct Expectation {
    is_paused: bool,
    next: Option<i64>,
}

struct Member {
    consumer: GroupConsumer,
    expected: Arc<Mutex<BTreeMap<i32, Expectation>>>,
    /// The input of its next transaction, as partitions and offsets.
    batch: Option<(GroupMetadata, Vec<(i32, i64)>)>,
}

struct Application {
    label: String,
    fixture: Fixture,
    rng: Rng,
    members: Vec<Member>,
    /// With a producer it processes exactly once, and without one at least once.
    producer: Option<TransactionalProducer>,
    /// The end of each partition.
    ends: [i64; 2],
    unprocessed: BTreeSet<(i32, i64)>,
    has_met_unsupported_batch: bool,
}

impl Application {
    async fn start(
        cluster: &TestCluster,
        seed: u64,
        protocol: &'static str,
        policy: &str,
        is_exactly_once: bool,
    ) -> Application {
        let mut fixture = Fixture::new(cluster.client(), protocol).await;
        let label = format!("seed {seed}, {protocol}, {policy}, exactly once: {is_exactly_once}");
        let auto_commit = (!is_exactly_once).to_string();
        let settings = [
            ("auto.offset.reset", policy),
            ("enable.auto.commit", &auto_commit),
            ("auto.commit.interval.ms", "200"),
            ("fetch.max.wait.ms", "100"),
            ("metadata.max.age.ms", "300000"),
        ];
        fixture.builder = with(fixture.builder, &settings);

        let mut application = Application {
            rng: Rng::with_seed(label.bytes().fold(seed, |hash, byte| hash.rotate_left(5) ^ u64::from(byte))),
            label,
            fixture,
            members: Vec::new(),
            producer: None,
            ends: [3, 0],
            unprocessed: if policy == "earliest" { [(0, 0), (0, 1), (0, 2)].into() } else { [].into() },
            has_met_unsupported_batch: false,
        };
        if is_exactly_once {
            let client = application.fixture.client(&[("transactional.id", application.fixture.name)]);
            application.producer = Some(client.transactional_producer().await.expect("started"));
        }

        application.join();
        let positions = application.members[0].consumer.group().positions();
        until(async || (0..2).all(|index| positions.position(application.fixture.name, index).is_some()))
            .await;
        application
    }

    fn join(&mut self) {
        let expected: Arc<Mutex<BTreeMap<_, _>>> = Arc::default();
        let shared = expected.clone();
        let builder = self.fixture.client(&[]).group_consumer().on_rebalance(move |event, _| {
            shared.lock().retain(|index, _| event.partitions.iter().all(|changed| changed.1 != *index));
            async {}
        });
        let consumer = builder.subscribe([self.fixture.name]).expect("subscribed");
        self.members.push(Member { consumer, expected, batch: None });
    }

    async fn write(&mut self, partition: i32, count: u8) {
        self.fixture.fill(partition, count.into(), 10).await;
        let end = &mut self.ends[partition as usize];
        self.unprocessed.extend((*end..).take(count.into()).map(|offset| (partition, offset)));
        *end += i64::from(count);
    }

    async fn step(&mut self) {
        let index = self.rng.usize(..self.members.len());
        let partition = self.rng.i32(0..2);
        match self.rng.u8(..100) {
            0..8 => self.write(partition, 6).await,
            8..14 => self.set_paused(index, partition, true),
            14..24 => self.set_paused(index, partition, false),
            // A seek backwards would repeat committed output.
            24..28 => self.seek_back(index, partition, if self.producer.is_some() { 0 } else { 2 }),
            28..34 => self.end_transaction(index, false).await,
            34..38 => self.end_transaction(index, true).await,
            38..42 => self.change_members(index).await,
            _ => self.poll(index).await,
        }
    }

    fn set_paused(&self, index: usize, partition: i32, is_paused: bool) {
        let member = &self.members[index];
        let positions = member.consumer.group().positions();
        if is_paused {
            positions.pause(self.fixture.name, partition);
        } else {
            positions.resume(self.fixture.name, partition);
        }
        member.expected.lock().entry(partition).or_default().is_paused = is_paused;
    }

    fn seek_back(&self, index: usize, partition: i32, by: i64) {
        let member = &self.members[index];
        let positions = member.consumer.group().positions();
        if let Some(position) = positions.position(self.fixture.name, partition) {
            let target = (position.0 - by).max(0);
            positions.seek(self.fixture.name, partition, Start::At(Offset(target)));
            member.expected.lock().entry(partition).or_default().next = Some(target);
        }
    }

    /// Most polls that find no record are cancelled.
    async fn poll(&mut self, index: usize) {
        let member = &mut self.members[index];
        let Ok(item) = timeout(Duration::from_millis(self.rng.u64(..60)), member.consumer.next()).await
        else {
            return;
        };
        let record = match item.expect("no fault ends the stream") {
            Ok(record) => record,
            Err(error) => {
                self.has_met_unsupported_batch |= matches!(error, Error::UnsupportedBatch { .. });
                return;
            }
        };

        let id @ (partition, offset) = (record.partition.0, record.offset.0);
        let expected = member
            .expected
            .lock()
            .insert(partition, Expectation { is_paused: false, next: Some(offset + 1) });
        let expected = expected.unwrap_or_default();
        assert!(!expected.is_paused, "{}: {id:?} came from a paused partition", self.label);
        assert_eq!(offset, expected.next.unwrap_or(offset), "{}: a gap in partition {partition}", self.label);

        if self.producer.is_some() {
            member.batch.get_or_insert_with(|| (member.consumer.group().metadata(), Vec::new())).1.push(id);
        } else {
            self.unprocessed.remove(&id);
        }
    }

    async fn end_transaction(&mut self, index: usize, wants_commit: bool) {
        let member = &mut self.members[index];
        let (Some(producer), Some((metadata, batch))) = (&mut self.producer, member.batch.take()) else {
            return;
        };
        let name = self.fixture.name;
        let offsets =
            batch.iter().map(|(index, offset)| ((name.to_owned(), *index), Offset(offset + 1).into()));

        let attempt = async {
            producer.begin()?;
            producer.send(Record::to("output").value(format!("{batch:?}"))).await?;
            producer.send_offsets(&offsets.collect(), &metadata).await?;
            if wants_commit { producer.commit().await } else { Ok(()) }
        };
        match attempt.await {
            Ok(()) if wants_commit => {
                for id in batch {
                    assert!(self.unprocessed.remove(&id), "{}: {id:?} was committed twice", self.label);
                }
            }
            Ok(()) | Err(TransactionError::Abortable(_)) => {
                producer.abort().await.expect("aborted");
                member.consumer.group().rewind().await.expect("rewound");
                member.expected.lock().values_mut().for_each(|expected| expected.next = None);
            }
            Err(error) => panic!("{}: {error}", self.label),
        }
    }

    async fn change_members(&mut self, index: usize) {
        // With `latest`, another member cannot know where a partition without a commit began.
        if !self.check_commits().await {
            return;
        }
        if self.members.len() == 1 {
            return self.join();
        }

        let leaving = self.members.remove(index);
        if self.rng.bool() {
            tokio::spawn(leaving.consumer.close());
        }
    }

    /// Returns whether both partitions have a commit.
    async fn check_commits(&self) -> bool {
        let committed = [self.fixture.committed_in(0).await, self.fixture.committed_in(1).await];
        let passed =
            self.unprocessed.iter().find(|(index, offset)| Some(*offset) < committed[*index as usize]);
        assert_eq!(passed, None, "{}: the commit of {committed:?} has passed a record", self.label);
        committed.iter().all(Option::is_some)
    }

    async fn work_until(&mut self, is_done: fn(&Application) -> bool) {
        let deadline = Instant::now() + 2 * TIMEOUT;
        loop {
            for index in 0..self.members.len() {
                (0..2).for_each(|partition| self.set_paused(index, partition, false));
                for _ in 0..20 {
                    self.poll(index).await;
                }
                self.end_transaction(index, true).await;
            }

            self.check_commits().await;
            if is_done(self) {
                return;
            }
            assert!(Instant::now() < deadline, "{}: stalled before {:?}", self.label, self.unprocessed);
        }
    }

    /// Ends the first partition with a batch that cannot be read, and one that no member may reach.
    async fn meet_unsupported_batch(&mut self) {
        let admin = self.fixture.client.admin();
        until(async || {
            let topics = admin.describe_topics([self.fixture.name]).await.expect("described");
            topics[0].partitions.values().all(|partition| partition.isr.len() == 3)
        })
        .await;
        self.write(0, 1).await;
        self.fixture.make_last_batch_unsupported().await;
        self.write(0, 1).await;

        // The batch may have been fetched before it was changed.
        (0..self.members.len()).for_each(|index| self.seek_back(index, 0, 0));
        self.work_until(|application| application.has_met_unsupported_batch).await;
        join_all(self.members.drain(..).map(|member| member.consumer.close())).await;
        self.check_commits().await;
        assert_eq!(self.unprocessed.len(), 2, "{}", self.label);
    }
}

async fn cause_faults(cluster: &mut TestCluster, mut rng: Rng) {
    let faults = [
        (ApiKey::Fetch, Then::LoseAnswer),
        (ApiKey::Fetch, Then::Refuse(ErrorCode::NotLeaderOrFollower)),
        (ApiKey::Produce, Then::LoseAnswer),
        (ApiKey::OffsetCommit, Then::LoseAnswer),
        (ApiKey::OffsetFetch, Then::Refuse(ErrorCode::NotCoordinator)),
        (ApiKey::SyncGroup, Then::LoseAnswer),
        (ApiKey::Heartbeat, Then::Refuse(ErrorCode::UnknownServerError)),
        (ApiKey::Heartbeat, Then::Refuse(ErrorCode::IllegalGeneration)),
        (ApiKey::ConsumerGroupHeartbeat, Then::LoseAnswer),
        (ApiKey::ConsumerGroupHeartbeat, Then::Refuse(ErrorCode::FencedMemberEpoch)),
        (ApiKey::EndTxn, Then::LoseAnswer),
    ];
    for _ in 0..2 {
        for _ in 0..20 {
            let (api, fault) = faults[rng.usize(..faults.len())];
            cluster.when(api).call(1).then(fault);
            sleep(Duration::from_millis(150)).await;
        }

        let node = rng.i32(1..=3);
        cluster.stop(node).await;
        cluster.restart(node).await.expect("restarted");
    }
    cluster.clear_rules();
}

#[tokio::test]
async fn no_record_is_lost_or_delivered_out_of_turn() {
    let seed = std::env::var("MINIKAFKA_TEST_SEED").map_or(1, |text| text.parse().expect("a number"));
    let mut cluster = start_cluster(3).await;
    let kinds = [("earliest", false), ("earliest", true), ("latest", false), ("latest", true)];
    let starting = PROTOCOLS.into_iter().flat_map(|protocol| {
        kinds.map(|(policy, is_exactly_once)| {
            Application::start(&cluster, seed, protocol, policy, is_exactly_once)
        })
    });
    let mut applications = timeout(TIMEOUT, join_all(starting)).await.expect("started in time");

    let runs = applications.iter_mut().map(async |application| {
        for _ in 0..STEPS {
            application.step().await;
        }
        application.work_until(|application| application.unprocessed.is_empty()).await;
    });
    tokio::join!(join_all(runs), cause_faults(&mut cluster, Rng::with_seed(seed)));

    let endings = join_all(applications.iter_mut().map(Application::meet_unsupported_batch));
    timeout(3 * TIMEOUT, endings).await.expect("ended in time");
}
