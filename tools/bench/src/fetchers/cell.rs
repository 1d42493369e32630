//! A *cell* is one combination of the benchmark's parameters. It is measured in *catch-ups*, in which an
//! empty follower copies a topic from two leaders.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::args::{System, ThreadSpread};
use crate::cluster::Overrides;

pub(super) const IN_FLIGHT_KEY: &str = "minikafka.replica.fetch.max.in.flight";
pub(super) const PARTITION_BYTES_KEY: &str = "replica.fetch.max.bytes";
pub(super) const RESPONSE_BYTES_KEY: &str = "replica.fetch.response.max.bytes";
pub(super) const SPREAD_KEY: &str = "minikafka.replica.fetcher.spread";
pub(super) const THREADS_KEY: &str = "num.replica.fetchers";
pub(super) const DEFAULT_PARTITION_BYTES: u64 = 1 << 20;

/// One combination of parameters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cell {
    pub(super) threads: u16,
    /// How many fetches each thread may have in flight.
    pub(super) in_flight: u16,
    pub(super) rtt_ms: u64,
    pub(super) partitions: i32,
    pub(super) response_bytes: u64,
    /// The limit for one partition in a response.
    pub(super) partition_bytes: u64,
    pub(super) spread: ThreadSpread,
}

pub(super) fn thread_count(count: u64) -> String {
    format!("{count} thread{}", if count == 1 { "" } else { "s" })
}

/// Formats a size in the largest unit that shows it exactly.
pub(super) fn size(bytes: u64) -> String {
    for (unit, name) in [(1 << 20, "MiB"), (1 << 10, "KiB")] {
        if bytes >= unit && bytes.is_multiple_of(unit) {
            return format!("{} {name}", bytes / unit);
        }
    }
    format!("{bytes} B")
}

/// Scales a fetch size limit so that Kafka gets the bytes of `in_flight` fetches in one. The result is
/// capped, because Kafka's setting is a Java `int`.
pub(super) fn scaled_for_kafka(bytes: u64, in_flight: u64) -> u64 {
    bytes.saturating_mul(in_flight).min(i32::MAX as u64)
}

impl Cell {
    pub(super) fn differs_only_in_threads(&self, other: &Cell) -> bool {
        let rest =
            |cell: &Cell| (cell.in_flight, cell.rtt_ms, cell.partitions, cell.response_bytes, cell.spread);
        rest(self) == rest(other)
    }

    /// Names every parameter but the threads.
    pub(super) fn curve_name(&self) -> String {
        let Cell { in_flight, rtt_ms, partitions, response_bytes, spread, .. } = self;
        let size = size(*response_bytes);
        let window = if *in_flight > 1 { format!(", {in_flight} in flight") } else { String::new() };
        let hash = if *spread == ThreadSpread::Kafka { ", Kafka's hash" } else { "" };
        format!("{rtt_ms} ms, {partitions} partitions, {size}{window}{hash}")
    }

    /// Returns the follower's settings that take a restart to change.
    pub(super) fn static_settings(self, system: System) -> Overrides {
        match system {
            System::Minikafka => vec![
                (RESPONSE_BYTES_KEY, self.response_bytes.to_string()),
                (IN_FLIGHT_KEY, self.in_flight.to_string()),
                (SPREAD_KEY, self.spread.value().to_owned()),
            ],
            System::Kafka => {
                let scaled = |bytes| scaled_for_kafka(bytes, self.in_flight.into()).to_string();
                vec![
                    (RESPONSE_BYTES_KEY, scaled(self.response_bytes)),
                    (PARTITION_BYTES_KEY, scaled(self.partition_bytes)),
                ]
            }
        }
    }
}

/// A fetcher thread of the follower.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Thread {
    /// The name of the thread.
    pub(super) thread: String,
    pub(super) partitions: u64,
    #[serde(skip)]
    pub(super) cpu_seconds: f64,
    /// The thread's CPU use during the catch-up, in percent of one core.
    pub(super) busy_percent: f64,
}

/// The samples taken during one catch-up.
pub(super) struct CatchUp {
    /// The elapsed time and the bytes on the follower's disk, per leader.
    pub(super) samples: Vec<(Duration, [u64; 2])>,
    /// Whether the whole topic was copied.
    pub(super) is_complete: bool,
    /// How busy the machine was, over all cores.
    pub(super) cpu_percent: f64,
    /// The delay that the proxies really added.
    pub(super) measured_rtt: Duration,
    pub(super) threads: Vec<Thread>,
}

impl CatchUp {
    pub(super) fn mb_per_s(&self) -> f64 {
        self.mb_per_s_of(|bytes| bytes[0] + bytes[1])
    }

    /// Returns the rate of the bytes that `select` takes from each sample, such as those of one leader.
    pub(super) fn mb_per_s_of(&self, select: impl Fn([u64; 2]) -> u64) -> f64 {
        let progress = self.samples.iter().map(|(time, bytes)| (time.as_secs_f64(), select(*bytes) as f64));
        slope(&progress.collect::<Vec<_>>()) / 1e6
    }

    pub(super) fn volume_mb(&self) -> u64 {
        self.samples.last().map_or(0, |(_, bytes)| (bytes[0] + bytes[1]) / 1_000_000)
    }

    pub(super) fn busiest_thread_percent(&self) -> f64 {
        self.threads.iter().map(|it| it.busy_percent).fold(0.0, f64::max)
    }
}

/// Returns bytes per second, given samples of `(seconds, bytes)`. It measures between 10 % and 90 % of the
/// total, to exclude start-up and the last partition.
fn slope(progress: &[(f64, f64)]) -> f64 {
    let end = progress.last().map_or(0.0, |(_, bytes)| *bytes);
    let first_reaching = |part: f64| progress.iter().find(|(_, bytes)| *bytes >= end * part).copied();
    let (from_s, from_bytes) = first_reaching(0.1).unwrap_or_default();
    let (to_s, to_bytes) = first_reaching(0.9).unwrap_or_default();
    if to_s > from_s { (to_bytes - from_bytes) / (to_s - from_s) } else { 0.0 }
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
}
