//! Starts and controls a cluster of either system under test: minikafka or Apache Kafka.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use minikafka_client::{Client, Record};
use minikafka_cluster::Signal;
use minikafka_command::{Failure, Kind, Outcome};

use crate::args::{System, TopicShape};
use crate::cluster::{BenchCluster, PerBroker, wait_for};
use crate::kafka::Kafka;
use crate::topic;

/// The time allowed from start-up to the first write.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running cluster.
pub(crate) enum Running {
    Ours(BenchCluster),
    Kafka(Kafka),
}

impl Running {
    /// Starts three brokers and three controllers with the settings in `set`. Also returns when the processes
    /// were started, for measuring the start-up time.
    pub(crate) async fn start(system: System, set: &[(&str, String)]) -> Outcome<(Running, Instant)> {
        Running::start_with(system, 3, set, &mut |_, _| Ok(Vec::new())).await
    }

    /// Like `start`, with a given number of controllers and with settings for individual brokers.
    pub(crate) async fn start_with(
        system: System,
        controllers: u16,
        set: &[(&str, String)],
        per_broker: PerBroker<'_>,
    ) -> Outcome<(Running, Instant)> {
        Ok(match system {
            System::Minikafka => {
                let started = Instant::now();
                (Running::Ours(BenchCluster::start(controllers, set, per_broker).await?), started)
            }
            System::Kafka => {
                let kafka = Kafka::start(controllers, set, per_broker).await?;
                let started = kafka.started;
                (Running::Kafka(kafka), started)
            }
        })
    }

    /// Replaces a broker's process with one that has these overrides. It may not be ready yet.
    pub(crate) async fn restart(&mut self, id: i32, overrides: &[(&str, String)]) -> Outcome {
        match self {
            Running::Ours(cluster) => {
                cluster.signal(id, Signal::TERM)?;
                cluster.wait_for_exit(id).await?;
                cluster.restart(id, overrides).await
            }
            Running::Kafka(kafka) => kafka.spawn(id as u16, overrides).await,
        }
    }

    pub(crate) fn signal(&self, id: i32, signal: Signal) -> Outcome {
        match self {
            Running::Ours(cluster) => cluster.signal(id, signal),
            Running::Kafka(kafka) => kafka.signal(id as u16, signal),
        }
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        match self {
            Running::Ours(cluster) => cluster.pids(),
            Running::Kafka(kafka) => kafka.pids(),
        }
    }

    pub(crate) fn log_dir(&self, id: i32) -> Outcome<PathBuf> {
        Ok(match self {
            Running::Ours(cluster) => cluster.node(id)?.data.clone(),
            Running::Kafka(kafka) => kafka.log_dir(id),
        })
    }

    pub(crate) fn bootstrap(&self) -> &str {
        match self {
            Running::Ours(cluster) => &cluster.bootstrap,
            Running::Kafka(kafka) => &kafka.bootstrap,
        }
    }
}

/// Builds a client with the settings in `set`.
pub(crate) fn client(bootstrap: &str, set: &[(&str, &str)]) -> Outcome<Client> {
    let mut builder = Client::builder().bootstrap(bootstrap);
    for (key, value) in set {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    builder.build().map_err(Failure::usage)
}

pub(crate) async fn wait_for_brokers(client: &Client) -> Outcome {
    wait_for("three brokers", async || Ok(has_three_brokers(client).await)).await
}

async fn has_three_brokers(client: &Client) -> bool {
    client.admin().describe_cluster().await.is_ok_and(|cluster| cluster.nodes.len() == 3)
}

/// Returns the time from process start to the first write acknowledged by three replicas.
pub(crate) async fn first_write(client: &Client, started: Instant) -> Outcome<Duration> {
    let producer = client.producer();
    while started.elapsed() < TIMEOUT {
        let is_ready = has_three_brokers(client).await
            && topic::create_if_missing(client, "first", &TopicShape::default(), &[]).await.is_ok();
        if is_ready {
            producer.send(Record::to("first").value("first")).await?.await?;
            return Ok(started.elapsed());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::of(Kind::TimedOut, "timed out waiting for the cluster to accept its first write"))
}
