//! `minikafka bench compare`: runs the same workloads on minikafka and on Apache Kafka.

use std::time::{Duration, Instant};

use minikafka_command::{Failure, Outcome, explained, print_line};
use serde_json::{Map, Value, json};

use crate::args::{Compare, System, TopicShape};
use crate::brokers::BrokerProcesses;
use crate::cluster;
use crate::kafka;
use crate::load::{Amount, Load, Values};
use crate::metrics::{format_metric, spread};
use crate::produce::one_run;
use crate::system::{Running, client, first_write};
use crate::{machine, topic, warmup};

/// The wait before idle memory is measured.
const IDLE: Duration = Duration::from_secs(3);
const TOPIC: &str = "load";

struct Workload {
    name: &'static str,
    record_bytes: usize,
    client: &'static [(&'static str, &'static str)],
    window: Option<u16>,
    /// Records per second.
    rate: Option<f64>,
}

const fn full_speed(
    name: &'static str,
    record_bytes: usize,
    client: &'static [(&'static str, &'static str)],
) -> Workload {
    Workload { name, record_bytes, client, window: None, rate: None }
}

const WORKLOADS: [Workload; 9] = [
    full_speed("1 KiB records, batches of 16 KiB", 1024, &[("batch.size", "16384"), ("linger.ms", "2")]),
    full_speed("1 KiB records, batches of 64 KiB", 1024, &[("batch.size", "65536"), ("linger.ms", "2")]),
    full_speed("1 KiB records, batches of 256 KiB", 1024, &[("batch.size", "262144"), ("linger.ms", "2")]),
    full_speed("100 B records, batches of 16 KiB", 100, &[("batch.size", "16384"), ("linger.ms", "2")]),
    full_speed("100 B records, batches of 64 KiB", 100, &[("batch.size", "65536"), ("linger.ms", "2")]),
    Workload {
        name: "one 1 KiB record at a time, acks=all",
        record_bytes: 1024,
        client: &[("linger.ms", "0")],
        window: Some(1),
        rate: None,
    },
    Workload {
        name: "one 1 KiB record at a time, acks=1",
        record_bytes: 1024,
        client: &[("linger.ms", "0"), ("acks", "1")],
        window: Some(1),
        rate: None,
    },
    Workload {
        name: "50 MB/s of 1000 B records, linger 1 ms",
        record_bytes: 1000,
        client: &[("linger.ms", "1")],
        window: None,
        rate: Some(50e3),
    },
    Workload {
        name: "100 MB/s of 1000 B records, linger 1 ms",
        record_bytes: 1000,
        client: &[("linger.ms", "1")],
        window: None,
        rate: Some(100e3),
    },
];

pub(crate) fn compare(args: &Compare) -> Outcome {
    let watch = machine::CpuBaseline::begin();
    cluster::run(async {
        let mut systems = Map::new();
        for system in &args.systems {
            eprintln!("== {}", system.to_text());
            systems.insert(system.name().to_owned(), measure(args, *system).await?);
        }
        let report = json!({
            "schema": 1,
            "bench": "compare",
            "machine": machine::describe(watch),
            "repeat": args.repeat,
            "seconds": args.duration.as_secs_f64(),
            "kafka_version": kafka::VERSION,
            "systems": systems,
        });
        if args.json { print_line(&report.to_string()) } else { print_line(&table(&report)) }
    })
}

/// Measures start-up `--repeat` times and runs the workloads on the last cluster.
async fn measure(args: &Compare, system: System) -> Outcome<Value> {
    let (key, value) = warmup::BROKER_CONFIG;
    let (mut starts, mut rows) = (Vec::new(), Value::Null);
    for number in 1..=args.repeat {
        let (running, started) = Running::start(system, &[(key, value.to_owned())]).await?;
        let measured = async {
            starts.push(measure_startup(&running, started).await?);
            if number == args.repeat {
                rows = run_workloads(args, system, &running).await?;
            }
            Outcome::Ok(())
        };
        let measured = explained(measured.await, running.bootstrap()).await;
        drop(running);
        measured?;
    }
    Ok(json!({"start": spread(&starts), "rows": rows}))
}

/// Measures the time to the first write and the memory of an idle broker.
async fn measure_startup(running: &Running, started: Instant) -> Outcome<Value> {
    let client = client(running.bootstrap(), &[])?;
    let first_write = first_write(&client, started).await?.as_secs_f64();
    tokio::time::sleep(IDLE).await;
    let idle = BrokerProcesses::of(&client).await?.resident_mb();
    eprintln!("first acknowledged write {first_write:.2} s after the start, {:.0} MB", idle.unwrap_or(0.0));
    Ok(json!({"first_write_s": first_write, "idle_broker_mb": idle}))
}

async fn run_workloads(args: &Compare, system: System, running: &Running) -> Outcome<Value> {
    let mut rows = Map::new();
    let mut is_warm = system == System::Minikafka;
    for row in
        WORKLOADS.iter().filter(|row| args.only.as_ref().is_none_or(|part| row.name.contains(part.as_str())))
    {
        let client = client(running.bootstrap(), row.client)?;
        let load = Load {
            topic: TOPIC.into(),
            values: Values::Same(vec![b'x'; row.record_bytes].into()),
            amount: Amount::For(args.duration),
            rate: row.rate,
            window: row.window,
        };
        // The topic is recreated so that retention of the previous workload's data does not affect this one.
        topic::create_if_missing(&client, TOPIC, &TopicShape::default(), &warmup::TOPIC_CONFIGS).await?;
        let producer = client.producer();
        if !std::mem::replace(&mut is_warm, true) {
            warmup::until_steady(&producer, &load).await?;
        }
        warmup::warm_up(&client, &producer, &load).await?;
        let mut runs = Vec::new();
        for _ in 0..args.repeat {
            let metrics = one_run(&client, &producer, &load, None).await?;
            runs.push(serde_json::to_value(metrics).map_err(Failure::error)?);
        }
        topic::remove(&client, TOPIC).await?;
        let spread = spread(&runs);
        eprintln!(
            "{}: {} MB/s, {} records/s, p50 {} ms, p99 {} ms, brokers {} CPU s/GB",
            row.name,
            format_metric(&spread, "/mb_per_s", 1),
            format_metric(&spread, "/records_per_s", 0),
            format_metric(&spread, "/latency_ms/p50", 2),
            format_metric(&spread, "/latency_ms/p99", 2),
            format_metric(&spread, "/cpu_s_per_gb/brokers", 2),
        );
        rows.insert(row.name.to_owned(), spread);
    }
    Ok(rows.into())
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
                format_metric(spread, "/mb_per_s", 1),
                format_metric(spread, "/records_per_s", 0),
                format_metric(spread, "/latency_ms/p50", 2),
                format_metric(spread, "/latency_ms/p99", 2),
                format_metric(spread, "/cpu_s_per_gb/brokers", 2),
            ]);
        }
    }
    table.to_string()
}
