//! Starts either system under test.

use std::time::{Duration, Instant};

use minikafka_client::{Client, Record};
use minikafka_command::{Failure, Kind, Outcome};

use crate::args::{System, TopicShape};
use crate::cluster::BenchCluster;
use crate::kafka::Kafka;
use crate::topic;

/// The time allowed from start-up to the first write.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A running cluster.
pub(crate) enum Running {
    Ours(BenchCluster),
    Kafka(Kafka),
}

impl Running {
    pub(crate) async fn start(system: System, set: &[(&str, String)]) -> Outcome<(Running, Instant)> {
        Ok(match system {
            System::Minikafka => {
                let started = Instant::now();
                (Running::Ours(BenchCluster::start(3, set).await?), started)
            }
            System::Kafka => {
                let kafka = Kafka::start(set).await?;
                let started = kafka.started;
                (Running::Kafka(kafka), started)
            }
        })
    }

    pub(crate) fn bootstrap(&self) -> &str {
        match self {
            Running::Ours(cluster) => &cluster.bootstrap,
            Running::Kafka(kafka) => &kafka.bootstrap,
        }
    }
}

pub(crate) fn client(bootstrap: &str, set: &[(&str, &str)]) -> Outcome<Client> {
    let mut builder = Client::builder().bootstrap(bootstrap);
    for (key, value) in set {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    builder.build().map_err(Failure::usage)
}

/// Returns the time from process start to the first write acknowledged by three replicas.
pub(crate) async fn first_write(client: &Client, started: Instant) -> Outcome<Duration> {
    let producer = client.producer();
    while started.elapsed() < TIMEOUT {
        let three = client.admin().describe_cluster().await.is_ok_and(|cluster| cluster.nodes.len() == 3);
        if three && topic::create_if_missing(client, "first", &TopicShape::default(), &[]).await.is_ok() {
            producer.send(Record::to("first").value("first")).await?.await?;
            return Ok(started.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err(Failure::of(Kind::TimedOut, "timed out waiting for the cluster to accept its first write"))
}
