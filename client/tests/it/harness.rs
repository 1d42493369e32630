//! Clusters and waits that do not depend on the speed of the machine.

use std::time::Duration;

use minikafka_client::NewTopic;
use minikafka_testing::{ClusterBuilder, TestCluster};
use tokio::time::{sleep, timeout};

/// How long a test waits for one step. Only a hang reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster with the default timers, for a test that waits for a session to expire.
pub(crate) fn short_timers() -> ClusterBuilder {
    // The test runner captures the log of this test's threads, and prints it after a failure.
    let _already_set = tracing_subscriber::fmt().with_test_writer().with_thread_names(true).try_init();
    TestCluster::builder()
}

/// A cluster in which a busy machine causes no fencing, ISR change or election.
pub(crate) fn long_timers() -> ClusterBuilder {
    short_timers()
        .set("broker.session.timeout.ms", "600000")
        .set("replica.lag.time.max.ms", "600000")
        .set("controller.quorum.fetch.timeout.ms", "10000")
        .set("request.timeout.ms", "30000")
}

/// Creates a topic, and waits until every broker has it.
pub(crate) async fn create_topic(cluster: &TestCluster, topic: NewTopic) {
    let admin = cluster.client().build().expect("a client").admin();
    let (name, created) = admin.create_topics(&[topic], false).await.expect("a response").remove(0);
    created.expect("created");
    until_all_know(cluster, "the topic exists", async || {
        admin.list_topics().await.expect("listed").contains(&name)
    })
    .await;
}

/// The barrier after a change: waits until one broker shows it, and then until all have that metadata.
pub(crate) async fn until_all_know(cluster: &TestCluster, what: &str, holds: impl AsyncFn() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(TIMEOUT, waiting).await.is_ok(), "timed out waiting until {what}");
    cluster.wait_for_metadata().await.expect("all brokers follow the metadata");
}
