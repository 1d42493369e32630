//! One combination: a follower with an empty disk, and the time it takes to fill it.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use minikafka_client::{Client, NewTopic, Record};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::args::{FetchSize, ThreadSpread};
use super::super::figures::LatencyMs;
use super::super::lab::Lab;
use super::super::load::{Amount, Load, News, Values, send};
use super::super::topic;
use super::threads::{fetcher_cpu, machine_cpu};
use crate::failure::{Failure, Kind, Outcome};

/// The broker that catches up, and those it follows.
const FOLLOWER: i32 = 3;
const LEADERS: [i32; 2] = [1, 2];
/// Folders of the topic's partitions begin so.
const TOPIC: &str = "catch-up";
const RECORD_BYTES: usize = 1000;
/// Records of one partition in a row, about a batch.
const IN_A_ROW: u64 = 60;
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Longest time for one catch-up; a fault must not outlive its measurement by much.
const PATIENCE: Duration = Duration::from_secs(300);
/// The steady state: so many records a second for so long.
const STEADY_RATE: f64 = 2000.0;
const STEADY_TIME: Duration = Duration::from_secs(1);
/// How far away the slow source is, and how long it is looked at.
const SLOW_RTT_MS: u64 = 100;
const SLOW_TIME: Duration = Duration::from_secs(5);

/// A combination.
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

/// What one measurement gave.
pub(super) struct Run {
    pub(super) figures: Value,
    /// Each thread with its partitions and its share of a core.
    pub(super) threads: Value,
}

/// The cluster and the topic that is caught up with.
pub(super) struct Bench {
    lab: Lab,
    client: Client,
    partitions: i32,
}

/// Bytes on the follower's disk at a moment, by the leader they come from.
type Sample = (Duration, [u64; 2]);

/// A catch-up as it went.
struct Course {
    samples: Vec<Sample>,
    cpu_percent: f64,
    threads: Vec<(String, u64, f64)>,
}

impl Bench {
    pub(super) async fn start() -> Outcome<Bench> {
        let lab = Lab::start(1, &[("minikafka.lab.faults.enable", "true".to_owned())]).await?;
        let mut builder = Client::builder().bootstrap(&lab.bootstrap);
        for (key, value) in [("linger.ms", "1"), ("batch.size", "65536")] {
            builder = builder.set(key, value).map_err(Failure::usage)?;
        }
        let client = builder.build().map_err(Failure::usage)?;
        Ok(Bench { lab, client, partitions: 0 })
    }

    /// Makes a topic with so many partitions, led by brokers 1 and 2 in turn, and writes what is to be caught up with.
    pub(super) async fn fill(&mut self, partitions: i32, volume_mb: u64) -> Outcome {
        if self.partitions > 0 {
            topic::remove(&self.client, &self.topic()).await?;
        }
        self.partitions = partitions;
        let name = self.topic();
        let led = (0..partitions).map(|p| (p, LEADERS[(p % 2) as usize]));
        let new = led.fold(NewTopic::new(&name), |new, (p, leader)| new.assign(p, [leader, FOLLOWER]));
        for (_, made) in self.client.admin().create_topics(&[new], false).await? {
            made.map_err(|error| Failure::kafka(error.code, &error))?;
        }
        topic::settle(&self.client, &name).await?;
        let topic: std::sync::Arc<str> = name.into();
        let producer = self.client.producer();
        let value = bytes::Bytes::from(vec![b'x'; RECORD_BYTES]);
        let count = volume_mb * 1_000_000 / RECORD_BYTES as u64;
        for index in 0..count {
            let partition = i32::try_from(index / IN_A_ROW % partitions as u64).unwrap_or(0);
            // The report at the end tells whether all were stored.
            drop(producer.send(Record::to(topic.clone()).partition(partition).value(value.clone())).await?);
        }
        let report = producer.close(PATIENCE).await;
        if report.delivered != count {
            return Err(Failure::error(format!("only {} of {count} records were stored", report.delivered)));
        }
        Ok(())
    }

    fn topic(&self) -> String {
        format!("{TOPIC}-{}", self.partitions)
    }

    /// Lets the follower catch up once, then looks at the steady state.
    pub(super) async fn measure(&mut self, cell: &Cell) -> Outcome<Run> {
        let course = self.catch_up(&cell.settings(), [cell.rtt_ms; 2], PATIENCE).await?;
        let sums: Vec<(f64, f64)> = course
            .samples
            .iter()
            .map(|(at, bytes)| (at.as_secs_f64(), (bytes[0] + bytes[1]) as f64))
            .collect();
        let steady = self.steady().await?;
        self.clear_faults().await?;
        let busiest = course.threads.iter().map(|(.., busy)| *busy).fold(0.0, f64::max);
        let figures = json!({
            "mb_per_s": slope(&sums) / 1e6,
            "cpu_percent": course.cpu_percent,
            "busiest_thread_percent": busiest,
            "threads_with_partitions": course.threads.len(),
            "steady_latency_ms": steady,
        });
        let thread = |(name, partitions, busy): &(String, u64, f64)| json!({"thread": name, "partitions": partitions, "busy_percent": busy.round()});
        Ok(Run { figures, threads: course.threads.iter().map(thread).collect() })
    }

    /// What a far leader does to the partitions of a near one: bytes a second by leader, with both near and with the first far away.
    pub(super) async fn slow_source(&mut self) -> Outcome<Value> {
        let settings = [
            ("num.replica.fetchers", "2".to_owned()),
            ("replica.fetch.response.max.bytes", FetchSize::Small.response_bytes().to_string()),
        ];
        let mut found = json!({"rtt_ms": SLOW_RTT_MS});
        for (name, delays) in [("near", [0, 0]), ("slow", [SLOW_RTT_MS, 0])] {
            let course = self.catch_up(&settings, delays, SLOW_TIME).await?;
            self.clear_faults().await?;
            for (index, leader) in LEADERS.iter().enumerate() {
                let bytes: Vec<(f64, f64)> = course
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
            self.lab.clear_fault(leader, None).await?;
        }
        Ok(())
    }

    /// Empties the follower's disk, starts it again and follows its progress. The delays stay.
    async fn catch_up(
        &mut self,
        set: &[(&str, String)],
        delays: [u64; 2],
        limit: Duration,
    ) -> Outcome<Course> {
        self.lab.signal(FOLLOWER, Signal::TERM)?;
        self.lab.gone(FOLLOWER).await?;
        let data = self.lab.node(FOLLOWER)?.data.clone();
        remove_partitions(&data)?;
        let fault = |action: &str, delay_ms: u64| {
            json!({
                "kind": "replication", "peer": FOLLOWER.to_string(), "direction": "out",
                "action": action, "delay_ms": delay_ms, "for_ms": (3 * PATIENCE).as_millis() as u64,
            })
        };
        let mut held = Vec::new();
        for (leader, delay) in LEADERS.into_iter().zip(delays) {
            held.push((leader, self.lab.fault(leader, &fault("hold", 0)).await?));
            if delay > 0 {
                self.lab.fault(leader, &fault("delay", delay)).await?;
            }
        }
        self.lab.restart(FOLLOWER, set).await?;
        self.all_are_fetched().await?;
        let mut wanted = [0, 0];
        for (index, leader) in LEADERS.into_iter().enumerate() {
            wanted[index] = log_bytes(&self.lab.node(leader)?.data)[index];
        }
        let pid = self.lab.pid(FOLLOWER)?;
        let (threads_before, machine_before, begun) = (fetcher_cpu(pid), machine_cpu(), Instant::now());
        for (leader, hold) in held {
            self.lab.clear_fault(leader, Some(hold)).await?;
        }
        let mut samples = vec![(Duration::ZERO, [0, 0])];
        while samples.last().is_some_and(|(at, bytes)| *at < limit && *bytes != wanted) {
            tokio::time::sleep(LOOK_EVERY).await;
            samples.push((begun.elapsed(), log_bytes(&data)));
        }
        if limit == PATIENCE && begun.elapsed() >= limit {
            return Err(Failure::of(
                Kind::TimedOut,
                format!("the follower has not caught up after {limit:?}"),
            ));
        }
        let took = begun.elapsed().as_secs_f64();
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
        Ok(Course { samples, cpu_percent, threads: threads.collect() })
    }

    /// The follower's threads with their partitions.
    async fn fetchers(&self) -> Outcome<Vec<(String, u64)>> {
        let state = self.lab.state(FOLLOWER).await?;
        let thread = |it: &Value| Some((it["thread"].as_str()?.to_owned(), it["partitions"].as_u64()?));
        Ok(state["fetchers"].as_array().into_iter().flatten().filter_map(thread).collect())
    }

    async fn all_are_fetched(&self) -> Outcome {
        let begun = Instant::now();
        let wanted = u64::try_from(self.partitions).unwrap_or(0);
        while self.fetchers().await?.iter().map(|(_, partitions)| partitions).sum::<u64>() < wanted {
            if begun.elapsed() > PATIENCE {
                return Err(Failure::of(Kind::TimedOut, "the follower does not fetch every partition"));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// How long writes to both replicas take, with the follower in sync and the delays as they are.
    async fn steady(&self) -> Outcome<Value> {
        let name = self.topic();
        topic::settle(&self.client, &name).await?;
        let load = Load {
            topic: name.into(),
            values: Values::Same(vec![b'x'; RECORD_BYTES].into()),
            amount: Amount::For(STEADY_TIME),
            rate: Some(STEADY_RATE),
            window: None,
        };
        let news = News::default();
        send(&self.client.producer(), &load, &news).await?;
        let seen = news.take();
        match seen.first_error {
            Some(error) => Err(error.into()),
            None => serde_json::to_value(LatencyMs::from(&seen.latencies)).map_err(Failure::error),
        }
    }
}

/// Units a second between a tenth and nine tenths of the way: neither the start nor the last partition counts.
fn slope(course: &[(f64, f64)]) -> f64 {
    let end = course.last().map_or(0.0, |(_, bytes)| *bytes);
    let at = |part: f64| course.iter().find(|(_, bytes)| *bytes >= end * part).copied().unwrap_or_default();
    let ((from, first), (to, last)) = (at(0.1), at(0.9));
    if to > from { (last - first) / (to - from) } else { 0.0 }
}

/// The folders of this topic's partitions with their numbers.
fn partition_folders(data: &Path) -> Vec<(std::path::PathBuf, usize)> {
    let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
    let folder = |entry: std::fs::DirEntry| {
        let name = entry.file_name();
        let partition = name.to_str()?.strip_prefix(TOPIC)?.rsplit_once('-')?.1.parse().ok()?;
        Some((entry.path(), partition))
    };
    entries.filter_map(folder).collect()
}

fn remove_partitions(data: &Path) -> Outcome {
    for (folder, _) in partition_folders(data) {
        std::fs::remove_dir_all(&folder)
            .map_err(|error| Failure::error(format!("{}: {error}", folder.display())))?;
    }
    Ok(())
}

/// Bytes of records on the disk, by the leader of their partition.
fn log_bytes(data: &Path) -> [u64; 2] {
    let mut bytes = [0, 0];
    for (folder, partition) in partition_folders(data) {
        let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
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
        // A second of nothing, ten steps of 10 in a tenth of a second each, and a late last one.
        let mut course = vec![(0.0, 0.0), (1.0, 0.0)];
        course.extend((1..=9).map(|step| (1.0 + f64::from(step) / 10.0, f64::from(step) * 10.0)));
        course.push((5.0, 100.0));
        assert!((slope(&course) - 100.0).abs() < 1e-6);
        assert!(slope(&[]).abs() < f64::EPSILON);
    }

    #[test]
    fn bytes_are_told_by_leader() {
        let data = tempfile::tempdir().expect("a folder");
        for (partition, bytes) in [(0, 5), (1, 7), (2, 10)] {
            let folder = data.path().join(format!("{TOPIC}-12-{partition}"));
            std::fs::create_dir(&folder).expect("made");
            std::fs::write(folder.join("0.log"), vec![0; bytes]).expect("written");
            std::fs::write(folder.join("0.index"), [0; 100]).expect("written");
        }
        assert_eq!(log_bytes(data.path()), [15, 7]);
        remove_partitions(data.path()).expect("removed");
        assert_eq!(log_bytes(data.path()), [0, 0]);
    }
}
