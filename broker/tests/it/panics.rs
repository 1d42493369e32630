//! Tests of a panic in a broker that is embedded as a library.

use minikafka_node::FaultKind;
use tokio::net::TcpStream;

use crate::cluster::{Cluster, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_stops_one_broker_and_leaves_no_clean_shutdown_marker() {
    let mut cluster = Cluster::start(2).await;
    cluster.broker(1).faults().inject_panic(FaultKind::Heartbeats);
    for address in [cluster.address(1), cluster.broker(1).addresses().http.expect("configured")] {
        until("the listener is closed", async || TcpStream::connect(address).await.is_err()).await;
    }
    let reason = cluster.broker(1).failed().await;
    assert!(reason.ends_with("injected panic in heartbeats"), "{reason}");
    assert_eq!(cluster.broker(1).wait_ready().await, Err(reason));
    assert_eq!(cluster.broker(2).wait_ready().await, Ok(()));

    cluster.stop_after_panic(1).await;
    cluster.stop(2).await;
    for (id, clean) in [(1, false), (2, true)] {
        assert_eq!(cluster.directories[id as usize - 1].path().join(".kafka_cleanshutdown").exists(), clean);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[should_panic(expected = "injected panic in heartbeats")]
async fn a_panic_that_no_assertion_sees_fails_the_test() {
    let cluster = Cluster::start(1).await;
    cluster.broker(1).faults().inject_panic(FaultKind::Heartbeats);
    cluster.broker(1).failed().await;
}
