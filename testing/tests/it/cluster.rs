//! Tests the embedded cluster through its public API. The client's tests use its request rules.

use std::time::{Duration, Instant};

use minikafka_client::{ProduceError, Producer, Record};
use minikafka_testing::{FaultKind, TestCluster};

/// How long a test waits for one step. Only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn producer(cluster: &TestCluster) -> Producer {
    cluster.client().build().expect("a client").producer()
}

async fn send(producer: &Producer, value: &'static str) -> Result<i64, ProduceError> {
    let delivery = producer.send(Record::to("t").partition(0).value(value)).await.expect("queued");
    let stored = tokio::time::timeout(TIMEOUT, delivery).await.expect("a result in time")?;
    Ok(stored.offset.expect("acks=all tells it").0)
}

#[tokio::test]
async fn three_nodes_start_serve_and_lose_one() {
    let begun = Instant::now();
    let mut cluster = TestCluster::builder().nodes(3).start().await.expect("it starts");
    println!("three nodes were ready after {} ms", begun.elapsed().as_millis());
    let client = cluster.client().build().expect("a client");
    let producer = client.producer();
    for round in 0..2 {
        let stored = producer.send(Record::to("made-by-itself").key("k").value("v")).await.expect("queued");
        let stored = tokio::time::timeout(TIMEOUT, stored).await.expect("in time").expect("stored");
        assert_eq!(stored.offset.map(|offset| offset.0), Some(round));
        if round == 0 {
            let view = client.view();
            let leader = view.leader("made-by-itself", stored.partition).expect("it has one").id.0;
            cluster.stop(leader).await;
        }
    }
}

/// Runs a test in another process, because the variable applies to all threads.
#[test]
fn the_temporary_directory_may_have_any_name() {
    let directory = tempfile::TempDir::with_prefix(r"a, b\c=${env:HOME} ").expect("a directory");
    let output = std::process::Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", "cluster::a_node_restarts_with_its_records_after_an_expected_panic"])
        .env("TMPDIR", directory.path())
        .output()
        .expect("it runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
}

#[tokio::test]
async fn an_unknown_key_is_named() {
    let error = TestCluster::builder().set("min.insync.replica", "1").start().await.expect_err("no such key");
    assert!(error.to_string().contains("min.insync.replicas"), "{error}");
}

#[tokio::test]
async fn a_panic_fails_its_own_cluster_only() {
    let mut cluster = TestCluster::builder().start().await.expect("it starts");
    let other = TestCluster::start(1).await.expect("it starts");
    cluster.faults(1).inject_panic(FaultKind::Heartbeats);
    let stopped = async {
        while cluster.check().is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, stopped).await.expect("the panic is reported");
    let error = cluster.restart(1).await.expect_err("the panic was not expected");
    assert!(error.to_string().ends_with("injected panic in heartbeats"), "{error}");
    let failure = std::thread::spawn(|| drop(cluster)).join().expect_err("the drop fails the test");
    assert!(failure.downcast_ref::<String>().is_some_and(|it| it.contains("node 1 stopped")));
    assert_eq!(send(&producer(&other).await, "v").await.expect("stored"), 0);
}

#[tokio::test]
async fn a_node_restarts_with_its_records_after_an_expected_panic() {
    let mut cluster = TestCluster::builder().start().await.expect("it starts");
    let producer = producer(&cluster).await;
    assert_eq!(send(&producer, "before").await.expect("stored"), 0);
    cluster.faults(1).inject_panic(FaultKind::Metadata);
    let panic = tokio::time::timeout(TIMEOUT, cluster.expect_panic(1)).await.expect("it panics");
    assert!(panic.message.ends_with("injected panic in metadata"), "{panic}");
    cluster.restart(1).await.expect("it starts");
    assert_eq!(send(&producer, "after").await.expect("stored"), 1);
}
