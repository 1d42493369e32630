//! Runs brokers in the test process against a mock controller.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use minikafka_broker::{Broker, BrokerSettings};
use minikafka_model::TopicId;
use minikafka_node::net::ReservedPort;
use minikafka_node::{PanicScope, load_config_text};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::client::{Client, TIMEOUT};
use crate::controller::{CLUSTER, Controller};

/// A controller and some brokers. A broker that panics or fails makes the test fail.
pub(crate) struct Cluster {
    pub(crate) controller: Controller,
    brokers: Vec<Option<Broker>>,
    pub(crate) directories: Vec<TempDir>,
    /// Each broker's Kafka and HTTP port, which no other test may get while the broker is stopped.
    ports: Vec<[ReservedPort; 2]>,
    adjust: fn(&mut BrokerSettings),
    /// The threads of each broker, across its restarts.
    panics: Vec<PanicScope>,
}

impl Cluster {
    /// Starts brokers 1 to `count` and waits until they are unfenced.
    pub(crate) async fn start(count: usize) -> Cluster {
        Cluster::with(count, |_| {}).await
    }

    /// Like [`Cluster::start`], with adjusted settings.
    pub(crate) async fn with(count: usize, adjust: fn(&mut BrokerSettings)) -> Cluster {
        // The test runner captures the log of this test's threads, and prints it after a failure.
        let _already_set = tracing_subscriber::fmt().with_test_writer().with_thread_names(true).try_init();
        let controller = Controller::start().await;
        let directories = (0..count).map(|_| tempfile::tempdir().expect("a directory")).collect();
        let ports = (0..count).map(|_| [(); 2].map(|()| ReservedPort::new().expect("a port"))).collect();
        let panics = (0..count).map(|_| PanicScope::current_or_new()).collect();
        let mut cluster = Cluster { controller, brokers: Vec::new(), directories, ports, adjust, panics };

        for index in 0..count {
            let broker = cluster.boot(index);
            cluster.brokers.push(Some(broker));
        }
        for broker in cluster.brokers.iter().flatten() {
            timeout(TIMEOUT, broker.wait_ready()).await.expect("in time").expect("it starts");
        }
        cluster
            .until("all brokers see each other", |image| {
                image.brokers().values().filter(|broker| !broker.fenced).count() == count
            })
            .await;
        cluster
    }

    fn boot(&self, index: usize) -> Broker {
        let directory = self.directories[index].path();
        let [kafka, http] = self.ports[index].each_ref().map(ReservedPort::port);
        let text = format!(
            "process.roles=broker\nnode.id={}\nminikafka.cluster.id={CLUSTER}\nlog.dirs={}\n\
             listeners=PLAINTEXT://127.0.0.1:{kafka}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={}\nminikafka.http.listen=127.0.0.1:{http}\n\
             minikafka.lab.faults.enable=true\nbroker.heartbeat.interval.ms=200\n\
             replica.lag.time.max.ms=600000\nreplica.fetch.backoff.ms=100\n",
            index + 1,
            directory.display(),
            self.controller.address(),
        );
        let loaded = load_config_text("test", &text, [], &[]).expect("a valid configuration");
        let mut settings =
            BrokerSettings::from_config(Arc::new(loaded.resolved)).expect("valid broker settings");
        (self.adjust)(&mut settings);

        let _entered = self.panics[index].enter();
        Broker::start(settings).expect("it starts")
    }

    pub(crate) fn broker(&self, id: i32) -> &Broker {
        self.brokers[id as usize - 1].as_ref().expect("it runs")
    }

    /// Returns the address of a broker's Kafka listener.
    pub(crate) fn address(&self, id: i32) -> SocketAddr {
        self.broker(id).addresses().listeners["PLAINTEXT"]
    }

    /// Creates a topic with one partition, and waits until it is in sync.
    pub(crate) async fn topic(&self, name: &str, replicas: &[i32]) -> TopicId {
        let id = self.controller.create(name, &[replicas]);
        self.until_in_sync(name, replicas).await;
        id
    }

    /// The barrier after a create or a heal: the first replica leads, the others are in the ISR and have fetched
    /// its entire log, and all brokers have the metadata.
    pub(crate) async fn until_in_sync(&self, topic: &str, replicas: &[i32]) {
        until("every replica is in sync", async || {
            let Some(leader) = self.replica(replicas[0], topic, 0) else { return false };
            let list = |name: &str| leader[name].as_array().expect("a list");
            leader["takes_writes"] == true
                && leader["isr_change_in_flight"] == false
                && list("isr").len() == replicas.len()
                && list("followers").iter().all(|it| it["log_end_offset"] == leader["log_end_offset"])
        })
        .await;
        self.until_metadata_is_applied().await;
    }

    async fn until_metadata_is_applied(&self) {
        let committed = self.controller.image().offset().map(|offset| offset.0);
        let applied = |broker: &Broker| broker.surface().state()["broker"]["metadata_offset"].as_i64();
        until("every broker has the metadata", async || {
            self.brokers.iter().flatten().all(|broker| applied(broker) >= committed)
        })
        .await;
    }

    /// Connects to a broker.
    pub(crate) async fn client(&self, id: i32) -> Client {
        Client::connect(self.address(id)).await
    }

    /// Stops a broker with a controlled shutdown.
    pub(crate) async fn stop(&mut self, id: i32) {
        assert_eq!(self.broker(id).failed().now_or_never(), None, "broker {id} has failed");
        self.shut_down(id).await;
    }

    /// Stops a broker whose panic the test has provoked.
    pub(crate) async fn stop_after_panic(&mut self, id: i32) {
        self.panics[id as usize - 1] = PanicScope::current_or_new();
        self.shut_down(id).await;
    }

    async fn shut_down(&mut self, id: i32) {
        let broker = self.brokers[id as usize - 1].take().expect("it runs");
        broker.controlled_shutdown().await;
        tokio::task::spawn_blocking(move || broker.stop()).await.expect("it stops");
    }

    /// Restarts a stopped broker with its existing directory.
    pub(crate) async fn restart(&mut self, id: i32) {
        let broker = self.boot(id as usize - 1);
        timeout(TIMEOUT, broker.wait_ready()).await.expect("in time").expect("it starts");
        self.brokers[id as usize - 1] = Some(broker);
    }

    /// Waits for a condition on the controller's metadata, and until all brokers have that metadata.
    pub(crate) async fn until(&self, what: &str, holds: impl Fn(&minikafka_metadata::Image) -> bool) {
        until(what, async || holds(&self.controller.image())).await;
        self.until_metadata_is_applied().await;
    }

    /// Returns a replica's entry in `/v1/state`.
    pub(crate) fn replica(&self, id: i32, topic: &str, partition: i32) -> Option<serde_json::Value> {
        let state = self.broker(id).surface().state();
        let replicas = state["replicas"].as_array()?;
        replicas.iter().find(|it| it["topic"] == topic && it["partition"] == partition).cloned()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (id, broker) in (1..).zip(&self.brokers) {
                for event in broker.iter().flat_map(|it| it.surface().events(0, usize::MAX)) {
                    eprintln!("broker {id}: {event}");
                }
            }
        }

        let mut failures = Vec::new();
        for broker in self.brokers.drain(..).flatten() {
            failures.extend(broker.failed().now_or_never());
            // Stopping blocks, so it runs outside the test's runtime.
            if std::thread::spawn(move || broker.stop()).join().is_err() {
                failures.push("it panicked while it stopped".to_owned());
            }
        }
        failures.extend(self.panics.iter().filter_map(PanicScope::message).map(str::to_owned));
        assert!(failures.is_empty() || std::thread::panicking(), "a broker has failed: {failures:?}");
    }
}

/// Waits for a condition.
pub(crate) async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let waited = timeout(TIMEOUT, async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    });
    assert!(waited.await.is_ok(), "timed out waiting until: {what}");
}
