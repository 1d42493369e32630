//! Scripted runs, for delays and counts that are too small for the general limits of `checker.rs`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use minikafka_group::Body;
use tokio::time::{Instant, sleep, timeout};

use super::events::{Event, perform};
use super::groups::GROUP;
use super::log::Replication;
use super::world::{BROKERS, COPIES, DENIED, INPUT, OUTPUTS, Sim, client};
use super::{chance, millis, pick};
use crate::{ErrorCode, Group, OffsetSpec, Record, Start, TransactionError};

const SECOND: Duration = Duration::from_secs(1);

fn run(scenario: impl AsyncFn(&Sim) + Copy) {
    for seed in 0..3 {
        assert_eq!(super::run(seed, scenario).violation, None, "seed {seed}");
    }
}

/// Starts a member that reads and discards, and waits until it has caught up.
async fn member(sim: &Sim, settings: &[(&str, &str)]) -> Group {
    let common = [("group.id", GROUP), ("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")];
    let settings =
        Vec::from_iter(common.iter().chain(settings).map(|(key, value)| (*key, (*value).to_owned())));
    let consumer = client("m", &settings).group_consumer().subscribe([INPUT]).expect("valid settings");
    let group = consumer.group();
    sim.lock().checker.members.insert("m".to_owned(), group.clone());
    tokio::spawn(consumer.count());
    group.caught_up().await;
    group
}

fn record(id: u64) -> Record {
    Record::to(OUTPUTS[0]).partition(0).value(id.to_be_bytes().to_vec())
}

fn widen(sim: &Sim, partitions: usize) {
    let mut world = sim.lock();
    while world.partitions(INPUT).len() < partitions {
        world.add_partition(INPUT);
    }
}

#[test]
fn a_commit_that_finds_the_member_expelled_makes_it_rejoin() {
    run(async |sim| {
        let group = member(sim, &[("heartbeat.interval.ms", "20000")]).await;
        let expelled = group.member_id();
        perform(sim, Event::Expulsion, &[]);
        group.commit().await.expect_err("it is no member");

        sleep(2 * SECOND).await;
        assert!(group.member_id().is_some() && group.member_id() != expelled);
    });
}

#[test]
fn a_static_member_survives_a_coordinator_that_moves_during_its_first_rebalance() {
    run(async |sim| {
        let settings = [("group.id", GROUP.to_owned()), ("group.instance.id", "a".to_owned())];
        let start = || client("m", &settings).group_consumer().subscribe([INPUT]).expect("valid settings");
        let predecessor = start();
        sleep(5 * SECOND).await;
        predecessor.close().await.expect("it has nothing to commit");
        sim.lock().call_coordinator::<()>(Body::Rebalance).expect("the group exists");

        // The coordinator has issued a new member id, but stores it only with the assignment.
        let successor = start();
        let syncing = async {
            while sim.lock().coordinator.describe().group_state != "CompletingRebalance" {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(5 * SECOND, syncing).await.expect("it joins");
        let next = sim.lock().coordinator.broker % 3 + 1;
        sim.lock().coordinator.move_to(next);

        sleep(5 * SECOND).await;
        assert!(successor.group().member_id().is_some());
    });
}

#[test]
fn the_further_partitions_of_a_recreated_topic_are_assigned() {
    run(async |sim| {
        let group = member(sim, &[]).await;
        perform(sim, Event::RecreatedTopic, &[]);
        widen(sim, 4);

        sleep(10 * SECOND).await;
        assert_eq!(group.positions().assigned().len(), 4);
    });
}

#[test]
fn a_member_that_never_commits_reads_a_recreated_topic_once() {
    run(async |sim| {
        let group = member(sim, &[("auto.offset.reset", "latest")]).await;
        perform(sim, Event::RecreatedTopic, &[]);
        sim.lock().append_input(20);
        sleep(10 * SECOND).await;
        let records = sim.lock().partitions(INPUT).iter().map(|it| it.ids.len() as u64).sum::<u64>();
        assert_eq!(group.metrics().total.records, records);

        sim.lock().call_coordinator::<()>(Body::Rebalance).expect("the group exists");
        sleep(10 * SECOND).await;
        assert_eq!(group.metrics().total.records, records);
    });
}

#[test]
fn sends_that_are_not_polled_do_not_block_their_topic_and_keep_their_order() {
    const MARKER: u64 = 1 << 32;
    run(async |sim| {
        sim.lock().add_partition(OUTPUTS[0]);
        let producer = client("writer", &[]).producer();
        let mut sends =
            futures::stream::iter(0..1000).map(|id| producer.send(record(id))).buffered(300).enumerate();
        while let Some((index, sent)) = sends.next().await {
            drop(sent.expect("buffered"));
            if index % 100 == 0 {
                // The checker expects rising ids in partition 0.
                let marker = producer.send_and_wait(record(MARKER + index as u64).partition(1));
                timeout(2 * SECOND, marker).await.expect("it passes them").expect("stored");
            }
        }
        producer.flush().await;
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, Vec::from_iter(0..1000));
    });
}

/// Sends the ids to one partition, and after each a marker to another.
async fn send_with_markers(
    producer: crate::Producer,
    partition: i32,
    marker_partition: i32,
    pause: Duration,
) {
    let sends = futures::stream::iter(0..500).map(|id| producer.send(record(id).partition(partition)));
    let mut sends = sends.buffered(100).enumerate();
    while let Some((index, sent)) = sends.next().await {
        drop(sent.expect("buffered"));
        drop(producer.send(record(index as u64).partition(marker_partition)).await.expect("buffered"));
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

#[test]
fn a_loop_that_leaves_its_sends_unpolled_pays_for_overtaking_once() {
    super::run_seeds(async |sim| {
        (0..3).for_each(|_| sim.lock().add_partition(OUTPUTS[0]));
        let producer = client("writer", &[]).producer();
        let pause = pick(&[Duration::ZERO, Duration::ZERO, 3 * SECOND]);
        let started = Instant::now();
        let other = chance(50).then(|| tokio::spawn(send_with_markers(producer.clone(), 2, 3, pause)));
        send_with_markers(producer.clone(), 0, 1, pause).await;
        if let Some(other) = other {
            other.await.expect("no panic");
            producer.flush().await;
            assert_eq!(sim.lock().partitions(OUTPUTS[0])[2].ids, Vec::from_iter(0..500));
        } else {
            producer.flush().await;
        }

        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, Vec::from_iter(0..500));
        assert!(started.elapsed() < 500 * pause + 2 * SECOND, "{:?}", started.elapsed());
    });
}

#[test]
fn a_stream_that_is_polled_now_and_then_keeps_its_order() {
    super::run_seeds(async |sim| {
        sim.lock().add_partition(OUTPUTS[0]);
        let settings = [("buffer.memory", pick(&["1000", "8000", "33554432"]).to_owned())];
        let producer = client("writer", &settings).producer();
        let marker_percent = pick(&[2, 30, 100]);

        let sends = futures::stream::iter(0..400).map(|id| producer.send(record(id)));
        let mut sends = sends.buffered(pick(&[2, 40, 200])).enumerate();
        while let Some((index, sent)) = sends.next().await {
            drop(sent.expect("buffered"));
            if chance(marker_percent) {
                drop(producer.send(record(index as u64).partition(1)).await.expect("buffered"));
            } else if chance(5) {
                sleep(millis(500)).await;
            }
        }
        producer.flush().await;
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, Vec::from_iter(0..400));
    });
}

#[test]
fn a_send_that_another_task_has_left_unpolled_is_passed() {
    run(async |sim| {
        let producer = client("writer", &[]).producer();
        let mut abandoned = Box::pin(producer.send(record(1)));
        assert!(futures::poll!(&mut abandoned).is_pending());

        let spawn_send = |id| {
            let producer = producer.clone();
            tokio::spawn(async move { producer.send_and_wait(record(id)).await.expect("stored") })
        };
        let later = futures::future::try_join_all((2..200).map(spawn_send));
        timeout(SECOND, later).await.expect("they pass").expect("no panic");
        drop(abandoned);
        producer.flush().await;
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, Vec::from_iter(2..200));
    });
}

#[test]
fn a_send_that_is_polled_late_is_not_passed() {
    run(async |sim| {
        let producer = client("writer", &[]).producer();
        let mut first = Box::pin(producer.send(record(1)));
        assert!(futures::poll!(&mut first).is_pending());

        // It is far back among the futures of its task that are ready.
        let late = async {
            sleep(Duration::from_millis(150)).await;
            first.await
        };
        let (first, second) = tokio::join!(late, producer.send(record(2)));
        first.expect("buffered").await.expect("stored");
        second.expect("buffered").await.expect("stored");
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, [1, 2]);
    });
}

#[test]
fn a_send_that_is_not_polled_keeps_no_memory() {
    run(async |_| {
        let settings = [("buffer.memory", (record(0).size() * 3 / 2).to_string())];
        let producer = client("writer", &settings).producer();
        let other_topic = Record { topic: OUTPUTS[1].into(), ..record(3) };
        drop(producer.send(record(1)).await.expect("buffered"));
        let mut abandoned = Box::pin(producer.send(record(2)));
        assert!(futures::poll!(&mut abandoned).is_pending());

        timeout(SECOND, producer.send_and_wait(other_topic))
            .await
            .expect("it gets the memory")
            .expect("stored");
        abandoned.await.expect("it goes on").await.expect("stored");
    });
}

#[test]
fn a_name_that_no_request_can_hold_is_invalid() {
    run(async |_| {
        let error = client("writer", &[]).producer().send(Record::to("x".repeat(40_000))).await;
        assert_eq!(error.expect_err("too long").kafka_code(), Some(ErrorCode::InvalidTopicException));
    });
}

#[test]
fn sends_to_a_partition_that_was_just_added_keep_their_order() {
    run(async |sim| {
        let producer = client("writer", &[]).producer();
        producer.send_and_wait(record(0)).await.expect("stored");
        let added = sim.lock().partitions(OUTPUTS[0]).len();
        sim.lock().add_partition(OUTPUTS[0]);

        let send = async |id| {
            sleep(Duration::from_millis(id)).await;
            producer.send_and_wait(record(id).partition(added as i32)).await.expect("stored");
        };
        futures::future::join_all((1..300).map(send)).await;
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[added].ids, Vec::from_iter(1..300));
    });
}

#[test]
fn a_transaction_must_abort_if_its_topic_is_recreated_too_weak() {
    run(async |sim| {
        let settings =
            [("transactional.id", "t".to_owned()), ("require.min.insync.replicas", "2".to_owned())];
        let mut producer = client("writer", &settings).transactional_producer().await.expect("started");
        let copy = |id: u64| Record::to(COPIES).partition(0).value(id.to_be_bytes().to_vec());
        producer.begin().expect("it is ready");
        producer.send(copy(1)).await.expect("buffered");
        producer.commit().await.expect("committed");
        sleep(SECOND).await;

        sim.lock().recreate(COPIES, Replication { replicas: 1, in_sync: 1, ..Replication::HEALTHY });
        producer.begin().expect("it is ready");
        producer.send(copy(2)).await.expect("the producer has not noticed yet");
        assert!(matches!(producer.commit().await, Err(TransactionError::Abortable(_))));
        producer.abort().await.expect("aborted");
        assert_eq!(sim.lock().partitions(COPIES)[0].ids, [0; 0]);
    });
}

#[test]
fn try_send_reports_a_denied_topic() {
    run(async |_| {
        let producer = client("writer", &[]).producer();
        let try_send = || producer.try_send(&Record::to(DENIED)).expect_err("it is denied");
        assert!(try_send().is_retriable());

        sleep(SECOND).await;
        assert_eq!(try_send().kafka_code(), Some(ErrorCode::TopicAuthorizationFailed));
        assert!(!try_send().is_retriable());
    });
}

#[test]
fn an_error_tells_the_whole_story_of_a_write() {
    run(async |sim| {
        let settings = [("delivery.timeout.ms", "15000".to_owned())];
        let producer = client("writer", &settings).producer();
        let change = |to| sim.lock().topics.get_mut(OUTPUTS[0]).expect("a topic").replication = to;
        let failure =
            async |id| producer.send(record(id)).await.expect("buffered").await.expect_err("it fails");
        producer.send_and_wait(record(1)).await.expect("stored");

        change(Replication { is_stalled: true, ..Replication::HEALTHY });
        let fencing = async {
            sleep(Duration::from_millis(50)).await;
            change(Replication { in_sync: 1, ..Replication::HEALTHY });
        };
        let (error, ()) = tokio::join!(failure(2), fencing);
        let text = error.to_string();
        let leader = sim.lock().partitions(OUTPUTS[0])[0].leader;
        assert!(text.contains(&format!("ISR {leader}, min ISR 2]; it may be stored")), "{text}");
        assert!(text.contains("NOT_ENOUGH_REPLICAS") && text.contains("REQUEST_TIMED_OUT"), "{text}");

        change(Replication { in_sync: 2, min_isr: 3, ..Replication::HEALTHY });
        let text = failure(3).await.to_string();
        assert!(text.ends_with("min ISR 3]; it is not stored"), "{text}");
    });
}

#[test]
fn lookups_take_one_request_for_each_leader() {
    const PARTITIONS: i32 = 200;
    // Each broker also gets a handshake and a fetch on up to three connections, and some give metadata.
    let assert_few_requests = |sim: &Sim| {
        let count = std::mem::take(&mut sim.lock().request_count);
        assert!(count <= 8 * BROKERS.len() as u64, "{count} requests");
    };

    run(async |sim| {
        widen(sim, PARTITIONS as usize);
        (0..PARTITIONS).for_each(|index| _ = sim.lock().append_to_input(index as usize));
        let builder = client("reader", &[]).consumer();
        let mut consumer =
            (0..PARTITIONS).fold(builder, |it, index| it.assign(INPUT, index, Start::Earliest)).start();
        consumer.by_ref().take(PARTITIONS as usize).count().await;
        assert_few_requests(sim);

        // Each position is validated in the new epoch.
        sim.lock().partitions(INPUT).iter_mut().for_each(|it| it.elect(it.leader, it.end()));
        (0..PARTITIONS).for_each(|index| _ = sim.lock().append_to_input(index as usize));
        consumer.take(PARTITIONS as usize).count().await;
        assert_few_requests(sim);

        let both_ends =
            |index| [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| (INPUT.to_owned(), index, spec));
        let found = client("admin", &[])
            .admin()
            .list_offsets(&Vec::from_iter((0..PARTITIONS).flat_map(both_ends)))
            .await;
        let offsets = found.into_iter().map(|(_, found)| found.expect("found").offset.expect("an offset").0);
        assert_eq!(Vec::from_iter(offsets), [0, 2].repeat(PARTITIONS as usize));
        assert_few_requests(sim);
    });
}

#[test]
fn a_producer_forgets_an_idle_topic_but_not_its_totals() {
    run(async |sim| {
        let client = client("writer", &[("require.min.insync.replicas", "2".to_owned())]);
        let producer = client.producer();
        let write = async |id| producer.send_and_wait(record(id)).await.expect("stored");
        write(1).await;

        sleep(700 * SECOND).await;
        let metrics = producer.metrics();
        assert!(client.view().topics.is_empty() && metrics.topics.is_empty(), "{metrics:?}");
        assert_eq!(metrics.total.records, 1);

        // Only the metadata is still refreshed.
        sim.lock().request_count = 0;
        sleep(600 * SECOND).await;
        assert_eq!(sim.lock().request_count, 2);

        // Its sequence begins again, and must not pass for a duplicate.
        write(2).await;
        assert_eq!(sim.lock().partitions(OUTPUTS[0])[0].ids, [1, 2]);

        // The first of these joins an open batch.
        drop(producer.send(record(3)).await.expect("buffered"));
        for id in [4, 5] {
            producer.try_send(&record(id)).expect("its topic is kept").await.expect("stored");
            sleep(700 * SECOND).await;
        }
    });
}

#[test]
fn a_consumer_without_a_broker_warns_early_and_once() {
    struct Lines(Arc<Mutex<Vec<u8>>>);
    impl std::io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().expect("no panic").write(bytes)
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    run(async |sim| {
        let log = Arc::new(Mutex::new(Vec::new()));
        let lines = log.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(move || Lines(lines.clone())).finish();
        let _default = tracing::subscriber::set_default(subscriber);

        sim.lock().down_until = Instant::now() + 100 * SECOND;
        let builder = client("m", &[("group.id", GROUP.to_owned())]).group_consumer();
        let mut consumer = builder.subscribe([INPUT]).expect("valid settings");
        for wait in [5 * SECOND, 40 * SECOND] {
            timeout(wait, consumer.next()).await.expect_err("the first error comes later");
            assert_eq!(String::from_utf8_lossy(&log.lock().expect("no panic")).matches("WARN").count(), 1);
        }
    });
}
