//! Measures a follower's catch-up from an empty disk for one combination of parameters.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use minikafka_client::{Client, NewTopic, Record};
use minikafka_cluster::Signal;
use minikafka_command::{Failure, Kind, Outcome};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::threads::{fetcher_cpu, machine_cpu};
use crate::args::{FetchSize, ThreadSpread};
use crate::cluster::BenchCluster;
use crate::load::{Amount, Collector, Load, Values, send};
use crate::metrics::LatencyMs;
use crate::topic;

/// The broker that catches up.
const FOLLOWER: i32 = 3;
const LEADERS: [i32; 2] = [1, 2];
/// The prefix of the topic name, and so of the partition directories.
const TOPIC: &str = "catch-up";
const RECORD_BYTES: usize = 1000;
/// Consecutive records per partition, which fill about one batch.
const IN_A_ROW: u64 = 60;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The timeout of one catch-up. It also bounds the lifetime of injected faults.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The records per second and the duration of the steady-state measurement.
const STEADY_RATE: f64 = 2000.0;
const STEADY_TIME: Duration = Duration::from_secs(1);
/// The round-trip time and the duration of the slow-leader measurement.
const SLOW_RTT_MS: u64 = 100;
const SLOW_TIME: Duration = Duration::from_secs(5);

/// One combination of parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cell {
    pub(super) threads: u16,
    pub(super) rtt_ms: u64,
    pub(super) partitions: i32,
    pub(super) size: FetchSize,
    pub(super) spread: ThreadSpread,
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cell { threads, rtt_ms, partitions, size, spread } = self;
        let (kib, spread) = (size.response_bytes() / 1024, spread.value());
        write!(f, "{threads} threads, {rtt_ms} ms, {partitions} partitions, {kib} KiB, spread {spread}")
    }
}

impl Cell {
    pub(super) fn to_json(self) -> Value {
        json!({
            "threads": self.threads,
            "rtt_ms": self.rtt_ms,
            "partitions": self.partitions,
            "response_bytes": self.size.response_bytes(),
            "spread": self.spread.value(),
        })
    }

    fn settings(self) -> [(&'static str, String); 3] {
        [
            ("num.replica.fetchers", self.threads.to_string()),
            ("replica.fetch.response.max.bytes", self.size.response_bytes().to_string()),
            ("minikafka.replica.fetcher.spread", self.spread.value().to_owned()),
        ]
    }
}

/// The result of one run.
pub(super) struct Run {
    pub(super) metrics: Value,
    /// The partition count and CPU use of each thread.
    pub(super) threads: Value,
}

/// The cluster and the topic under test.
pub(super) struct Bench {
    cluster: BenchCluster,
    client: Client,
    partitions: i32,
}

/// The elapsed time and the bytes on the follower's disk, per leader.
type Sample = (Duration, [u64; 2]);

/// The samples taken during one catch-up.
struct CatchUp {
    samples: Vec<Sample>,
    cpu_percent: f64,
    threads: Vec<(String, u64, f64)>,
}

impl Bench {
    pub(super) async fn start() -> Outcome<Bench> {
        let cluster = BenchCluster::start(1, &[("minikafka.lab.faults.enable", "true".to_owned())]).await?;
        let mut builder = Client::builder().bootstrap(&cluster.bootstrap);
        for (key, value) in [("linger.ms", "1"), ("batch.size", "65536")] {
            builder = builder.set(key, value).map_err(Failure::usage)?;
        }
        let client = builder.build().map_err(Failure::usage)?;
        Ok(Bench { cluster, client, partitions: 0 })
    }

    pub(super) fn bootstrap(&self) -> &str {
        &self.cluster.bootstrap
    }

    /// Creates and fills a topic whose partitions are led alternately by brokers 1 and 2.
    pub(super) async fn fill(&mut self, partitions: i32, volume_mb: u64) -> Outcome {
        if self.partitions > 0 {
            topic::remove(&self.client, &self.topic()).await?;
        }
        self.partitions = partitions;
        let name = self.topic();
        let led = (0..partitions).map(|p| (p, LEADERS[(p % 2) as usize]));
        let new = led.fold(NewTopic::new(&name), |new, (p, leader)| new.assign(p, [leader, FOLLOWER]));
        for (_, created) in self.client.admin().create_topics(&[new], false).await? {
            created.map_err(|error| Failure::kafka(error.code, &error))?;
        }
        topic::wait_until_in_sync(&self.client, &name).await?;
        let topic: std::sync::Arc<str> = name.into();
        let producer = self.client.producer();
        let value = bytes::Bytes::from(vec![b'x'; RECORD_BYTES]);
        let count = volume_mb * 1_000_000 / RECORD_BYTES as u64;
        for index in 0..count {
            let partition = i32::try_from(index / IN_A_ROW % partitions as u64).unwrap_or(0);
            // Delivery is checked once, when the producer closes.
            drop(producer.send(Record::to(topic.clone()).partition(partition).value(value.clone())).await?);
        }
        let report = producer.close(TIMEOUT).await;
        if report.delivered != count {
            return Err(Failure::error(format!("only {} of {count} records were stored", report.delivered)));
        }
        Ok(())
    }

    fn topic(&self) -> String {
        format!("{TOPIC}-{}", self.partitions)
    }

    /// Measures one catch-up and then the steady state.
    pub(super) async fn measure(&mut self, cell: &Cell) -> Outcome<Run> {
        let progress = self.catch_up(&cell.settings(), [cell.rtt_ms; 2], TIMEOUT).await?;
        let sums: Vec<(f64, f64)> = progress
            .samples
            .iter()
            .map(|(at, bytes)| (at.as_secs_f64(), (bytes[0] + bytes[1]) as f64))
            .collect();
        let steady = self.steady().await?;
        self.clear_faults().await?;
        let busiest = progress.threads.iter().map(|(.., busy)| *busy).fold(0.0, f64::max);
        let metrics = json!({
            "mb_per_s": slope(&sums) / 1e6,
            "cpu_percent": progress.cpu_percent,
            "busiest_thread_percent": busiest,
            "threads_with_partitions": progress.threads.len(),
            "steady_latency_ms": steady,
        });
        let thread = |(name, partitions, busy): &(String, u64, f64)| {
            json!({
                "thread": name,
                "partitions": partitions,
                "busy_percent": busy.round()
            })
        };
        Ok(Run { metrics, threads: progress.threads.iter().map(thread).collect() })
    }

    /// Measures the catch-up rate per leader with and without a delay on the first leader.
    pub(super) async fn slow_source(&mut self) -> Outcome<Value> {
        let settings = [
            ("num.replica.fetchers", "2".to_owned()),
            ("replica.fetch.response.max.bytes", FetchSize::Small.response_bytes().to_string()),
        ];
        let mut found = json!({"rtt_ms": SLOW_RTT_MS});
        for (name, delays) in [("near", [0, 0]), ("slow", [SLOW_RTT_MS, 0])] {
            let progress = self.catch_up(&settings, delays, SLOW_TIME).await?;
            self.clear_faults().await?;
            for (index, leader) in LEADERS.iter().enumerate() {
                let bytes: Vec<(f64, f64)> = progress
                    .samples
                    .iter()
                    .map(|(at, bytes)| (at.as_secs_f64(), bytes[index] as f64))
                    .collect();
                found[name][leader.to_string()] = json!(slope(&bytes) / 1e6);
            }
        }
        Ok(found)
    }

    async fn clear_faults(&self) -> Outcome {
        for leader in LEADERS {
            self.cluster.clear_fault(leader, None).await?;
        }
        Ok(())
    }

    /// Restarts the follower with an empty disk and samples its progress. The delays remain active.
    async fn catch_up(
        &mut self,
        set: &[(&str, String)],
        delays: [u64; 2],
        limit: Duration,
    ) -> Outcome<CatchUp> {
        self.cluster.signal(FOLLOWER, Signal::TERM)?;
        self.cluster.wait_for_exit(FOLLOWER).await?;
        let data = self.cluster.node(FOLLOWER)?.data.clone();
        remove_partitions(&data)?;
        let fault = |action: &str, delay_ms: u64| {
            json!({
                "kind": "replication", "peer": FOLLOWER.to_string(), "direction": "out",
                "action": action, "delay_ms": delay_ms, "for_ms": (3 * TIMEOUT).as_millis() as u64,
            })
        };
        let mut held = Vec::new();
        for (leader, delay) in LEADERS.into_iter().zip(delays) {
            held.push((leader, self.cluster.fault(leader, &fault("hold", 0)).await?));
            if delay > 0 {
                self.cluster.fault(leader, &fault("delay", delay)).await?;
            }
        }
        self.cluster.restart(FOLLOWER, set).await?;
        self.all_are_fetched().await?;
        let mut wanted = [0, 0];
        for (index, leader) in LEADERS.into_iter().enumerate() {
            wanted[index] = log_bytes(&self.cluster.node(leader)?.data)[index];
        }
        let pid = self.cluster.pid(FOLLOWER)?;
        let (threads_before, machine_before, started) = (fetcher_cpu(pid), machine_cpu(), Instant::now());
        for (leader, hold) in held {
            self.cluster.clear_fault(leader, Some(hold)).await?;
        }
        let mut samples = vec![(Duration::ZERO, [0, 0])];
        while samples.last().is_some_and(|(at, bytes)| *at < limit && *bytes != wanted) {
            tokio::time::sleep(POLL_INTERVAL).await;
            samples.push((started.elapsed(), log_bytes(&data)));
        }
        if limit == TIMEOUT && started.elapsed() >= limit {
            return Err(Failure::of(
                Kind::TimedOut,
                format!("the follower has not caught up after {limit:?}"),
            ));
        }
        let took = started.elapsed().as_secs_f64();
        let (busy, all) = machine_cpu();
        let cpu_percent =
            100.0 * (busy - machine_before.0) as f64 / ((all - machine_before.1) as f64).max(1.0);
        let after = fetcher_cpu(pid);
        let threads = self.fetchers().await?.into_iter().map(|(name, partitions)| {
            let used =
                |seen: &std::collections::BTreeMap<String, f64>| seen.get(&name).copied().unwrap_or(0.0);
            let busy = 100.0 * (used(&after) - used(&threads_before)) / took;
            (name, partitions, busy)
        });
        Ok(CatchUp { samples, cpu_percent, threads: threads.collect() })
    }

    /// Returns the name and partition count of each fetcher thread.
    async fn fetchers(&self) -> Outcome<Vec<(String, u64)>> {
        let state = self.cluster.state(FOLLOWER).await?;
        let thread = |it: &Value| Some((it["thread"].as_str()?.to_owned(), it["partitions"].as_u64()?));
        Ok(state["fetchers"].as_array().into_iter().flatten().filter_map(thread).collect())
    }

    async fn all_are_fetched(&self) -> Outcome {
        let started = Instant::now();
        let wanted = u64::try_from(self.partitions).unwrap_or(0);
        while self.fetchers().await?.iter().map(|(_, partitions)| partitions).sum::<u64>() < wanted {
            if started.elapsed() > TIMEOUT {
                return Err(Failure::of(Kind::TimedOut, "the follower does not fetch every partition"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Measures write latency under the current delays, once the follower is in sync.
    async fn steady(&self) -> Outcome<Value> {
        let name = self.topic();
        topic::wait_until_in_sync(&self.client, &name).await?;
        let load = Load {
            topic: name.into(),
            values: Values::Same(vec![b'x'; RECORD_BYTES].into()),
            amount: Amount::For(STEADY_TIME),
            rate: Some(STEADY_RATE),
            window: None,
        };
        let collector = Collector::default();
        send(&self.client.producer(), &load, &collector).await?;
        let seen = collector.take();
        match seen.first_error {
            Some(error) => Err(error.into()),
            None => serde_json::to_value(LatencyMs::from(&seen.latencies)).map_err(Failure::error),
        }
    }
}

/// Returns the rate between 10 % and 90 % of the total, to exclude start-up and the last partition.
fn slope(progress: &[(f64, f64)]) -> f64 {
    let end = progress.last().map_or(0.0, |(_, bytes)| *bytes);
    let at = |part: f64| progress.iter().find(|(_, bytes)| *bytes >= end * part).copied().unwrap_or_default();
    let ((from, first), (to, last)) = (at(0.1), at(0.9));
    if to > from { (last - first) / (to - from) } else { 0.0 }
}

/// Returns the directory and index of each partition of the topic.
fn partition_dirs(data: &Path) -> Vec<(std::path::PathBuf, usize)> {
    let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
    let directory = |entry: std::fs::DirEntry| {
        let name = entry.file_name();
        let partition = name.to_str()?.strip_prefix(TOPIC)?.rsplit_once('-')?.1.parse().ok()?;
        Some((entry.path(), partition))
    };
    entries.filter_map(directory).collect()
}

fn remove_partitions(data: &Path) -> Outcome {
    for (directory, _) in partition_dirs(data) {
        std::fs::remove_dir_all(&directory)
            .map_err(|error| Failure::error(format!("{}: {error}", directory.display())))?;
    }
    Ok(())
}

/// Returns the log bytes on disk, per leader.
fn log_bytes(data: &Path) -> [u64; 2] {
    let mut bytes = [0, 0];
    for (directory, partition) in partition_dirs(data) {
        let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let logs = files.filter(|file| file.path().extension().is_some_and(|ending| ending == "log"));
        bytes[partition % 2] += logs.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>();
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_start_nor_end_count() {
        // One idle second, then steps of 10 every 0.1 s, and a late final step.
        let mut progress = vec![(0.0, 0.0), (1.0, 0.0)];
        progress.extend((1..=9).map(|step| (1.0 + f64::from(step) / 10.0, f64::from(step) * 10.0)));
        progress.push((5.0, 100.0));
        assert!((slope(&progress) - 100.0).abs() < 1e-6);
        assert!(slope(&[]).abs() < f64::EPSILON);
    }

    #[test]
    fn bytes_are_counted_per_leader() {
        let data = tempfile::tempdir().expect("a directory");
        for (partition, bytes) in [(0, 5), (1, 7), (2, 10)] {
            let directory = data.path().join(format!("{TOPIC}-12-{partition}"));
            std::fs::create_dir(&directory).expect("made");
            std::fs::write(directory.join("0.log"), vec![0; bytes]).expect("written");
            std::fs::write(directory.join("0.index"), [0; 100]).expect("written");
        }
        assert_eq!(log_bytes(data.path()), [15, 7]);
        remove_partitions(data.path()).expect("removed");
        assert_eq!(log_bytes(data.path()), [0, 0]);
    }
}
