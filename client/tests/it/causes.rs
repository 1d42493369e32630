//! Checks that the client's error distinguishes four causes of a failed acks=all write.

use std::time::Duration;

use minikafka_client::{Client, NewTopic, Persisted, ProduceError, Producer, Record};
use minikafka_model::{Offset, PartitionIndex};
use minikafka_testing::{Action, Direction, ErrorCode, FaultKind, FaultSpec, TestCluster};

use crate::harness::{TIMEOUT, create_topic, long_timers, short_timers, until_all_know};

const TOPIC: &str = "orders";

fn client(cluster: &TestCluster, settings: &[(&str, &str)]) -> Client {
    let settings = [("linger.ms", "0"), ("retry.backoff.ms", "5")].iter().chain(settings);
    let builder =
        settings.fold(cluster.client(), |builder, (key, value)| builder.set(key, value).expect(key));
    builder.build().expect("a client")
}

/// Creates the topic with a min ISR of 2, and replicates one record. Returns a client with the default timeouts.
async fn prepare(cluster: &TestCluster, replicas: &[i32]) -> Client {
    let topic = NewTopic::new(TOPIC).assign(0, replicas.iter().copied()).config("min.insync.replicas", "2");
    create_topic(cluster, topic).await;
    let client = client(cluster, &[]);
    write(&client.producer()).await.expect("all is well");
    until_isr_is(cluster, &client, replicas).await;
    client
}

/// Makes a write that the broker times out. The client normally waits only 10 % longer than the broker, so its
/// clock is slowed down meanwhile. The nodes have their own runtimes and keep real time.
async fn timed_out_write(cluster: &TestCluster, retries: &str) -> ProduceError {
    tokio::time::pause();
    let slow_clock = async {
        loop {
            // A paused clock does not advance by itself during a blocking task.
            let real_time = tokio::task::spawn_blocking(|| std::thread::sleep(Duration::from_millis(20)));
            real_time.await.expect("it sleeps");
            tokio::time::advance(Duration::from_millis(1)).await;
        }
    };
    let producer = client(cluster, &[("request.timeout.ms", "400"), ("retries", retries)]).producer();
    let result = tokio::select! {
        result = write(&producer) => result,
        never = slow_clock => never,
    };
    tokio::time::resume();
    result.expect_err("an in-sync replica lacks the record")
}

async fn write(producer: &Producer) -> Result<(), ProduceError> {
    let delivery = producer.send(Record::to(TOPIC).value("v")).await.expect("queued");
    tokio::time::timeout(TIMEOUT, delivery).await.expect("a result in time").map(|_| ())
}

/// Builds a fault on outgoing traffic.
fn fault(kind: FaultKind, peer: &str, action: Action, delay_ms: u64) -> FaultSpec {
    let for_ms = 2 * TIMEOUT.as_millis() as u64;
    FaultSpec {
        kind,
        peer: peer.to_owned(),
        direction: Direction::Out,
        action,
        delay_ms,
        bytes_per_s: None,
        for_ms,
    }
}

async fn isr(client: &Client) -> Vec<i32> {
    let topics = client.admin().describe_topics([TOPIC]).await.expect("described");
    let partition = topics[0].partitions.values().next().expect("partition 0");
    // Members are listed in the order in which they joined.
    let mut isr: Vec<i32> = partition.isr.iter().map(|id| id.0).collect();
    isr.sort_unstable();
    isr
}

async fn until_isr_is(cluster: &TestCluster, client: &Client, wanted: &[i32]) {
    until_all_know(cluster, &format!("the ISR is {wanted:?}"), async || isr(client).await == wanted).await;
}

#[tokio::test]
async fn the_isr_is_too_small() {
    let cluster =
        long_timers().nodes(3).set("replica.lag.time.max.ms", "2000").start().await.expect("it starts");
    let producer = client(&cluster, &[("retries", "1"), ("retry.backoff.ms", "500")]).producer();
    let leader_only = client(&cluster, &[("acks", "1")]).producer();
    let client = prepare(&cluster, &[1, 2, 3]).await;
    for peer in ["2", "3"] {
        cluster.faults(1).set(fault(FaultKind::Replication, peer, Action::Hold, 0)).expect("fits");
    }
    // Followers of an idle partition never fall out of sync, so write a record.
    write(&leader_only).await.expect("the leader stores it");
    until_isr_is(&cluster, &client, &[1]).await;
    let error = write(&producer).await.expect_err("one copy is too few");
    assert_eq!(error.kafka_code(), Some(ErrorCode::NotEnoughReplicas), "{error}");
    assert_eq!(error.persisted(), Persisted::No, "{error}");
    assert!(error.to_string().contains("too few in-sync replicas: nothing is stored"), "{error}");
    cluster.faults(1).clear(None);
    until_isr_is(&cluster, &client, &[1, 2, 3]).await;
    write(&producer).await.expect("all is well again");
}

#[tokio::test]
async fn the_isr_is_frozen() {
    let cluster =
        long_timers().nodes(3).set("replica.lag.time.max.ms", "500").start().await.expect("it starts");
    // The leader cannot tell the controllers that broker 3 has stopped copying.
    cluster.faults(1).set(fault(FaultKind::Isr, "*", Action::Drop, 0)).expect("fits");
    let client = prepare(&cluster, &[1, 2, 3]).await;
    cluster.faults(1).set(fault(FaultKind::Replication, "3", Action::Hold, 0)).expect("fits");
    let error = timed_out_write(&cluster, "2").await;
    assert_eq!(error.kafka_code(), Some(ErrorCode::RequestTimedOut), "{error}");
    assert_eq!(error.persisted(), Persisted::Maybe, "{error}");
    assert!(error.to_string().contains("the ISR did not change"), "{error}");
    let known = error.last_known().expect("the partition is known");
    assert_eq!((known.leader.map(|id| id.0), known.isr.len()), (Some(1), 3), "{error}");
    assert_eq!(isr(&client).await.len(), 3);
}

#[tokio::test]
async fn there_is_no_leader() {
    let mut cluster = short_timers().nodes(3).start().await.expect("it starts");
    prepare(&cluster, &[2]).await;
    let client = client(&cluster, &[("metadata.max.age.ms", "100")]);
    let producer = client.producer();
    write(&producer).await.expect("all is well");
    cluster.crash(2).await;
    until_all_know(&cluster, "the session of broker 2 ends", async || {
        client.view().partition(TOPIC, PartitionIndex(0)).is_some_and(|it| it.leader.is_none())
    })
    .await;
    let delivery = producer.send(Record::to(TOPIC).value("v")).await.expect("queued");
    // Skips the client's clock to the deadline. The sleep ends only after the sender has run.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_millis(10)).await;
    tokio::time::advance(client.config().delivery_timeout).await;
    tokio::time::resume();
    let error = delivery.await.expect_err("no leader");
    assert_eq!(error.persisted(), Persisted::No, "{error}");
    assert!(error.to_string().contains("the partition has no leader"), "{error}");
    cluster.restart(2).await.expect("it starts again");
    write(&producer).await.expect("its leader is back");
}

#[tokio::test]
async fn a_follower_is_alive_but_slow() {
    let cluster = long_timers().nodes(3).start().await.expect("it starts");
    let client = prepare(&cluster, &[1, 2, 3]).await;
    // Within replica.lag.time.max.ms, so that the follower stays in the ISR.
    cluster.faults(1).set(fault(FaultKind::Replication, "3", Action::Delay, 3000)).expect("fits");
    let error = timed_out_write(&cluster, "0").await;
    assert_eq!(error.kafka_code(), Some(ErrorCode::RequestTimedOut), "{error}");
    assert_eq!(error.persisted(), Persisted::Maybe, "{error}");
    cluster.faults(1).clear(None);
    // The record reported as `Maybe` was in fact stored.
    let mut consumer = client.consumer().assign(TOPIC, 0, minikafka_client::Start::At(Offset(1))).start();
    let next = futures::StreamExt::next(&mut consumer);
    let record =
        tokio::time::timeout(TIMEOUT, next).await.expect("in time").expect("goes on").expect("a record");
    assert_eq!(record.offset.0, 1);
    assert_eq!(isr(&client).await.len(), 3);
}
