//! Runs brokers in the test process against a mock controller.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use minikafka_broker::{Broker, BrokerSettings};
use minikafka_model::TopicId;
use minikafka_node::load_config_text;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::controller::{CLUSTER, Controller};

/// How long a test waits for a condition.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A controller and some brokers.
pub(crate) struct Cluster {
    pub(crate) controller: Controller,
    brokers: Vec<Option<Broker>>,
    pub(crate) directories: Vec<TempDir>,
    adjust: fn(&mut BrokerSettings),
}

impl Cluster {
    /// Starts brokers 1 to `count` and waits until they are unfenced.
    pub(crate) async fn start(count: usize) -> Cluster {
        Cluster::with(count, |_| {}).await
    }

    /// Like [`Cluster::start`], with adjusted settings.
    pub(crate) async fn with(count: usize, adjust: fn(&mut BrokerSettings)) -> Cluster {
        minikafka_node::init_telemetry("warn", minikafka_node::LogFormat::Text);
        let controller = Controller::start().await;
        let directories = (0..count).map(|_| tempfile::tempdir().expect("a directory")).collect();
        let mut cluster = Cluster { controller, brokers: Vec::new(), directories, adjust };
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
        let text = format!(
            "process.roles=broker\nnode.id={}\nminikafka.cluster.id={CLUSTER}\nlog.dirs={}\n\
             listeners=PLAINTEXT://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={}\nminikafka.http.listen=127.0.0.1:0\n\
             minikafka.lab.faults.enable=true\nbroker.heartbeat.interval.ms=200\n\
             broker.session.timeout.ms=1500\nreplica.lag.time.max.ms=2000\nreplica.fetch.backoff.ms=100\n\
             request.timeout.ms=5000\n",
            index + 1,
            directory.display(),
            self.controller.address(),
        );
        let loaded = load_config_text("test", &text, [], &[]).expect("a valid configuration");
        let mut settings =
            BrokerSettings::from_config(Arc::new(loaded.resolved)).expect("valid broker settings");
        (self.adjust)(&mut settings);
        Broker::start(settings).expect("it starts")
    }

    pub(crate) fn broker(&self, id: i32) -> &Broker {
        self.brokers[id as usize - 1].as_ref().expect("it runs")
    }

    /// Returns the address of a broker's Kafka listener.
    pub(crate) fn address(&self, id: i32) -> SocketAddr {
        self.broker(id).addresses().listeners["PLAINTEXT"]
    }

    /// Creates a topic with one partition.
    pub(crate) async fn topic(&self, name: &str, replicas: &[i32]) -> TopicId {
        let id = self.controller.create(name, &[replicas]);
        until("every replica has taken its role", async || {
            let taken = |it: serde_json::Value| it["takes_writes"] == true || it["role"] == "follower";
            let known = |it: &serde_json::Value| !it["leader"].is_null();
            replicas.iter().all(|broker| self.replica(*broker, name, 0).filter(known).is_some_and(taken))
        })
        .await;
        id
    }

    /// Connects to a broker.
    pub(crate) async fn client(&self, id: i32) -> Client {
        Client::connect(self.address(id)).await
    }

    /// Stops a broker with a controlled shutdown.
    pub(crate) async fn stop(&mut self, id: i32) {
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

    /// Waits for a condition on the controller's metadata.
    pub(crate) async fn until(&self, what: &str, holds: impl Fn(&minikafka_metadata::Image) -> bool) {
        until(what, async || holds(&self.controller.image())).await;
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
        for broker in self.brokers.drain(..).flatten() {
            // Stopping blocks, so it runs outside the test's runtime.
            let _joined = std::thread::spawn(move || broker.stop()).join();
        }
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
