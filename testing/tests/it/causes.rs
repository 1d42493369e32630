//! Checks that the client's error distinguishes four causes of a failed acks=all write.

use std::time::Duration;

use minikafka_client::{Client, NewTopic, Persisted, ProduceError, Producer, Record};
use minikafka_model::Offset;
use minikafka_testing::{Action, Direction, ErrorCode, FaultKind, FaultSpec, TestCluster};

/// Longer than any timeout configured here.
const TIMEOUT: Duration = Duration::from_secs(30);
const TOPIC: &str = "orders";

struct Fixture {
    cluster: TestCluster,
    client: Client,
    producer: Producer,
}

/// Starts three nodes and a topic with a min ISR of 2. Writes two records to fill the client's caches.
async fn fixture(replicas: &[i32], settings: &[(&str, &str)]) -> Fixture {
    let cluster = TestCluster::start(3).await.expect("it starts");
    let builder = settings.iter().try_fold(cluster.client(), |builder, (key, value)| builder.set(key, value));
    let builder = builder.and_then(|builder| builder.set("linger.ms", "0")).expect("known keys");
    let client = builder.build().expect("a client");
    let topic = NewTopic::new(TOPIC).assign(0, replicas.iter().copied()).config("min.insync.replicas", "2");
    for (_, made) in client.admin().create_topics(&[topic], false).await.expect("answered") {
        made.expect("created");
    }
    // The first write starts fetchers and allocates producer ids, so it must not run under the short timeout.
    write(&cluster.client().build().expect("a client").producer()).await.expect("all is well");
    let producer = client.producer();
    write(&producer).await.expect("all is well");
    Fixture { cluster, client, producer }
}

async fn write(producer: &Producer) -> Result<(), ProduceError> {
    let delivery = producer.send(Record::to(TOPIC).value("v")).await.expect("queued");
    tokio::time::timeout(TIMEOUT, delivery).await.expect("a result in time").map(|_| ())
}

/// Builds a fault on outgoing traffic.
fn fault(kind: FaultKind, peer: &str, action: Action, delay_ms: u64) -> FaultSpec {
    let for_ms = 2 * TIMEOUT.as_millis() as u64;
    FaultSpec { kind, peer: peer.to_owned(), direction: Direction::Out, action, delay_ms, for_ms }
}

async fn isr(client: &Client) -> Vec<i32> {
    let topics = client.admin().describe_topics(&[TOPIC.to_owned()]).await.expect("described");
    let partition = topics[0].partitions.values().next().expect("partition 0");
    // Members are listed in the order in which they joined.
    let mut isr: Vec<i32> = partition.isr.iter().map(|id| id.0).collect();
    isr.sort_unstable();
    isr
}

async fn until_isr_is(client: &Client, wanted: &[i32]) {
    let waiting = async {
        while isr(client).await != wanted {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.expect("the ISR changes in time");
}

#[tokio::test]
async fn the_isr_is_too_small() {
    // An attempt that is in flight at the deadline may be stored. With a jitter of 20 %, this backoff puts
    // the only retry at least 700 ms before the deadline.
    let settings =
        [("delivery.timeout.ms", "2800"), ("retry.backoff.ms", "1750"), ("retry.backoff.max.ms", "1750")];
    let Fixture { cluster, client, producer } = fixture(&[1, 2, 3], &settings).await;
    for peer in ["2", "3"] {
        cluster.faults(1).set(fault(FaultKind::Replication, peer, Action::Hold, 0)).expect("fits");
    }
    // Followers of an idle partition never fall out of sync, so write a record.
    write(&producer).await.expect_err("not replicated");
    until_isr_is(&client, &[1]).await;
    let error = write(&producer).await.expect_err("one copy is too few");
    assert_eq!(error.kafka_code(), Some(ErrorCode::NotEnoughReplicas), "{error}");
    assert_eq!(error.persisted(), Persisted::No, "{error}");
    assert!(error.to_string().contains("too few in-sync replicas: nothing is stored"), "{error}");
    cluster.faults(1).clear(None);
    until_isr_is(&client, &[1, 2, 3]).await;
    write(&producer).await.expect("all is well again");
}

#[tokio::test]
async fn the_isr_is_frozen() {
    let Fixture { cluster, client, producer } = fixture(&[1, 2, 3], &[("delivery.timeout.ms", "1500")]).await;
    // The leader cannot tell the controllers that broker 3 has stopped copying.
    cluster.faults(1).set(fault(FaultKind::Isr, "*", Action::Drop, 0)).expect("fits");
    cluster.faults(1).set(fault(FaultKind::Replication, "3", Action::Hold, 0)).expect("fits");
    let error = write(&producer).await.expect_err("broker 3 counts and does not copy");
    assert_eq!(error.kafka_code(), Some(ErrorCode::RequestTimedOut), "{error}");
    assert_eq!(error.persisted(), Persisted::Maybe, "{error}");
    assert!(error.to_string().contains("the ISR did not change"), "{error}");
    let known = error.last_known().expect("the partition is known");
    assert_eq!((known.leader.map(|id| id.0), known.isr.len()), (Some(1), 3), "{error}");
    assert_eq!(isr(&client).await.len(), 3);
}

#[tokio::test]
async fn there_is_no_leader() {
    let Fixture { mut cluster, client, producer } = fixture(&[2], &[("delivery.timeout.ms", "4000")]).await;
    cluster.crash(2).await;
    let gone = async {
        while client.admin().describe_topics(&[TOPIC.to_owned()]).await.expect("described")[0]
            .partitions
            .values()
            .any(|partition| partition.leader.is_some())
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.expect("the session of broker 2 ends");
    let error = write(&producer).await.expect_err("no leader");
    assert_eq!(error.persisted(), Persisted::No, "{error}");
    assert!(error.to_string().contains("the partition has no leader"), "{error}");
    cluster.restart(2).await.expect("it starts again");
    write(&producer).await.expect("its leader is back");
}

#[tokio::test]
async fn a_follower_is_alive_but_slow() {
    let Fixture { cluster, client, producer } = fixture(&[1, 2, 3], &[("delivery.timeout.ms", "700")]).await;
    // Within replica.lag.time.max.ms, so that the follower stays in the ISR.
    cluster.faults(1).set(fault(FaultKind::Replication, "3", Action::Delay, 1000)).expect("fits");
    let error = write(&producer).await.expect_err("the copy comes too late");
    assert_eq!(error.kafka_code(), Some(ErrorCode::RequestTimedOut), "{error}");
    assert_eq!(error.persisted(), Persisted::Maybe, "{error}");
    // The record reported as `Maybe` was in fact stored.
    let mut consumer = client.consumer().assign(TOPIC, 0, minikafka_client::Start::At(Offset(2))).start();
    let next = futures::StreamExt::next(&mut consumer);
    let record =
        tokio::time::timeout(TIMEOUT, next).await.expect("in time").expect("goes on").expect("a record");
    assert_eq!(record.offset.0, 2);
    assert_eq!(isr(&client).await.len(), 3);
}
