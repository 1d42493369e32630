//! `minikafka bench compare`: the same load on a cluster of ours and on Apache Kafka, one after the other.

use std::time::{Duration, Instant};

use minikafka_client::{Client, Record};
use serde_json::{Map, Value, json};

use super::args::{Compare, System, TopicShape};
use super::brokers::BrokerProcesses;
use super::figures::{spread, told};
use super::kafka::{self, Kafka};
use super::lab::{self, Lab};
use super::load::{Amount, Load, Values};
use super::produce::one_run;
use super::{machine, topic, warm};
use crate::failure::{Failure, Kind, Outcome, answer};

/// Before idle memory is looked at.
const IDLE: Duration = Duration::from_secs(3);
/// How long a cluster may take to its first write.
const PATIENCE: Duration = Duration::from_secs(120);
const TOPIC: &str = "load";

/// One load.
struct Row {
    name: &'static str,
    record_bytes: usize,
    client: &'static [(&'static str, &'static str)],
    window: Option<u16>,
    /// Records a second.
    rate: Option<f64>,
}

const fn full_speed(
    name: &'static str,
    record_bytes: usize,
    client: &'static [(&'static str, &'static str)],
) -> Row {
    Row { name, record_bytes, client, window: None, rate: None }
}

const ROWS: [Row; 9] = [
    full_speed("1 KiB records, batches of 16 KiB", 1024, &[("batch.size", "16384"), ("linger.ms", "2")]),
    full_speed("1 KiB records, batches of 64 KiB", 1024, &[("batch.size", "65536"), ("linger.ms", "2")]),
    full_speed("1 KiB records, batches of 256 KiB", 1024, &[("batch.size", "262144"), ("linger.ms", "2")]),
    full_speed("100 B records, batches of 16 KiB", 100, &[("batch.size", "16384"), ("linger.ms", "2")]),
    full_speed("100 B records, batches of 64 KiB", 100, &[("batch.size", "65536"), ("linger.ms", "2")]),
    Row {
        name: "one 1 KiB record at a time, acks=all",
        record_bytes: 1024,
        client: &[("linger.ms", "0")],
        window: Some(1),
        rate: None,
    },
    Row {
        name: "one 1 KiB record at a time, acks=1",
        record_bytes: 1024,
        client: &[("linger.ms", "0"), ("acks", "1")],
        window: Some(1),
        rate: None,
    },
    Row {
        name: "50 MB/s of 1000 B records, linger 1 ms",
        record_bytes: 1000,
        client: &[("linger.ms", "1")],
        window: None,
        rate: Some(50e3),
    },
    Row {
        name: "100 MB/s of 1000 B records, linger 1 ms",
        record_bytes: 1000,
        client: &[("linger.ms", "1")],
        window: None,
        rate: Some(100e3),
    },
];

/// Measures each system and tells.
pub(super) fn compare(asked: &Compare) -> Outcome {
    let watch = machine::Watch::begin();
    lab::run(async {
        let mut systems = Map::new();
        for system in &asked.systems {
            eprintln!("== {}", system.in_words());
            systems.insert(system.name().to_owned(), measure(asked, *system).await?);
        }
        let report = json!({
            "schema": 1,
            "bench": "compare",
            "machine": machine::describe(watch),
            "repeat": asked.repeat,
            "seconds": asked.duration.as_secs_f64(),
            "kafka_version": kafka::VERSION,
            "systems": systems,
        });
        if asked.json { answer(&report.to_string()) } else { answer(&table(&report)) }
    })
}

/// A cluster that runs.
enum Running {
    Ours(Lab),
    Kafka(Kafka),
}

impl Running {
    async fn start(system: System, set: &[(&str, String)]) -> Outcome<(Running, Instant)> {
        Ok(match system {
            System::Minikafka => {
                let begun = Instant::now();
                (Running::Ours(Lab::start(3, set).await?), begun)
            }
            System::Kafka => {
                let kafka = Kafka::start(set).await?;
                let begun = kafka.started;
                (Running::Kafka(kafka), begun)
            }
        })
    }

    fn bootstrap(&self) -> &str {
        match self {
            Running::Ours(lab) => &lab.bootstrap,
            Running::Kafka(kafka) => &kafka.bootstrap,
        }
    }
}

/// Starts the system as often as each load is measured, and puts the loads on the last one.
async fn measure(asked: &Compare, system: System) -> Outcome<Value> {
    let (key, value) = warm::BROKER_CONFIG;
    let (mut starts, mut rows) = (Vec::new(), Value::Null);
    for number in 1..=asked.repeat {
        let (running, begun) = Running::start(system, &[(key, value.to_owned())]).await?;
        let measured = async {
            starts.push(first_moments(&running, begun).await?);
            if number == asked.repeat {
                rows = put_loads(asked, system, &running).await?;
            }
            Outcome::Ok(())
        };
        let measured = measured.await;
        drop(running);
        measured?;
    }
    Ok(json!({"start": spread(&starts), "rows": rows}))
}

/// The time to the first write, and the memory of a broker that has nothing to do.
async fn first_moments(running: &Running, begun: Instant) -> Outcome<Value> {
    let client = client(running.bootstrap(), &[])?;
    let first_write = first_write(&client, begun).await?.as_secs_f64();
    tokio::time::sleep(IDLE).await;
    let idle = BrokerProcesses::of(&client).await?.resident_mb();
    eprintln!("first acknowledged write {first_write:.2} s after the start, {:.0} MB", idle.unwrap_or(0.0));
    Ok(json!({"first_write_s": first_write, "idle_broker_mb": idle}))
}

async fn put_loads(asked: &Compare, system: System, running: &Running) -> Outcome<Value> {
    let mut rows = Map::new();
    let mut is_warm = system == System::Minikafka;
    for row in
        ROWS.iter().filter(|row| asked.only.as_ref().is_none_or(|part| row.name.contains(part.as_str())))
    {
        let client = client(running.bootstrap(), row.client)?;
        let load = Load {
            topic: TOPIC.into(),
            values: Values::Same(vec![b'x'; row.record_bytes].into()),
            amount: Amount::For(asked.duration),
            rate: row.rate,
            window: row.window,
        };
        // Each load has a topic of its own, so that the one before leaves nothing to be deleted beside it.
        topic::make(&client, TOPIC, &TopicShape::default(), &warm::TOPIC_CONFIGS).await?;
        let producer = client.producer();
        if !std::mem::replace(&mut is_warm, true) {
            warm::until_steady(&producer, &load).await?;
        }
        warm::warm_up(&client, &producer, &load).await?;
        let mut runs = Vec::new();
        for _ in 0..asked.repeat {
            let figures = one_run(&client, &producer, &load, None).await?;
            runs.push(serde_json::to_value(figures).map_err(Failure::error)?);
        }
        topic::remove(&client, TOPIC).await?;
        let spread = spread(&runs);
        eprintln!(
            "{}: {} MB/s, {} records/s, p50 {} ms, p99 {} ms, brokers {} CPU s/GB",
            row.name,
            told(&spread, "/mb_per_s", 1),
            told(&spread, "/records_per_s", 0),
            told(&spread, "/latency_ms/p50", 2),
            told(&spread, "/latency_ms/p99", 2),
            told(&spread, "/cpu_s_per_gb/brokers", 2),
        );
        rows.insert(row.name.to_owned(), spread);
    }
    Ok(rows.into())
}

fn client(bootstrap: &str, set: &[(&str, &str)]) -> Outcome<Client> {
    let mut builder = Client::builder().bootstrap(bootstrap);
    for (key, value) in set {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    builder.build().map_err(Failure::usage)
}

/// From the start of the processes to the first acknowledged write to three replicas.
async fn first_write(client: &Client, begun: Instant) -> Outcome<Duration> {
    let producer = client.producer();
    while begun.elapsed() < PATIENCE {
        let three = client.admin().describe_cluster().await.is_ok_and(|cluster| cluster.nodes.len() == 3);
        if three && topic::make(client, "first", &TopicShape::default(), &[]).await.is_ok() {
            producer.send(Record::to("first").value("first")).await?.await?;
            return Ok(begun.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Err(Failure::of(Kind::TimedOut, "the cluster took no write"))
}

fn table(report: &Value) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(["system", "load", "MB/s", "records/s", "p50 ms", "p99 ms", "broker CPU s/GB"]);
    for (system, found) in report["systems"].as_object().into_iter().flatten() {
        for (name, spread) in found["rows"].as_object().into_iter().flatten() {
            table.add_row([
                system.clone(),
                name.clone(),
                told(spread, "/mb_per_s", 1),
                told(spread, "/records_per_s", 0),
                told(spread, "/latency_ms/p50", 2),
                told(spread, "/latency_ms/p99", 2),
                told(spread, "/cpu_s_per_gb/brokers", 2),
            ]);
        }
    }
    table.to_string()
}
