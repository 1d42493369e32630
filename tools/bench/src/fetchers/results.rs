//! The results of `bench fetchers`, as they are written to JSON and read for a report.
//!
//! The benchmark measures *catch-ups*, in which an empty follower copies a topic from two leaders. A *cell*
//! is one combination of the parameters, such as the number of fetcher threads and the round-trip time.

use serde::{Deserialize, Serialize};

use super::cell::{CatchUp, DEFAULT_PARTITION_BYTES, Thread, size};
use crate::args::{System, ThreadSpread};
use crate::machine::Machine;
use crate::metrics::LatencyMs;
use crate::paired::{Ratio, Summary};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Results {
    pub(super) schema: u8,
    pub(super) bench: String,
    pub(super) command: Option<String>,
    pub(super) machine: Machine,
    pub(super) kafka_version: Option<String>,
    pub(super) volume_mb: u64,
    pub(super) repeat: u16,
    pub(super) cells: Vec<CellResult>,
    pub(super) slow_source: SlowSource,
    /// The advice for minikafka. It is not read back, because a report derives its advice from the cells
    /// again.
    #[serde(skip_deserializing)]
    pub(super) recommendations: Vec<Advice>,
    #[serde(skip_deserializing)]
    pub(super) kafka_recommendations: Vec<Advice>,
}

/// One combination of parameters, and what was measured under it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct CellResult {
    pub(super) threads: u64,
    #[serde(default = "one_in_flight")]
    pub(super) in_flight: u64,
    pub(super) rtt_ms: u64,
    pub(super) partitions: u64,
    pub(super) response_bytes: u64,
    #[serde(default = "default_partition_bytes")]
    pub(super) partition_bytes: u64,
    pub(super) spread: ThreadSpread,
    pub(super) figures: Figures,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kafka_steady_latency_ms: Option<LatencyMs<Summary>>,
    /// The fetcher threads of minikafka's last run.
    pub(super) threads_of: Vec<Thread>,
    #[serde(default)]
    pub(super) runs: Rates,
    pub(super) limit: Limit,
    /// How busy other programs kept the machine, both before and after the runs. Neither cluster counts.
    #[serde(default)]
    pub(super) other_load_percent: f64,
}

fn one_in_flight() -> u64 {
    1
}

fn default_partition_bytes() -> u64 {
    DEFAULT_PARTITION_BYTES
}

impl CellResult {
    pub(super) fn rate(&self, system: System) -> Option<Summary> {
        match system {
            System::Minikafka => Some(self.figures.mb_per_s),
            System::Kafka => Summary::of(&self.runs.kafka),
        }
    }

    /// Returns minikafka's rate divided by Kafka's, if Kafka was measured.
    pub(super) fn ratio(&self) -> Option<Ratio> {
        Ratio::of(&self.runs.minikafka, &self.runs.kafka)
    }

    /// Whether minikafka assigned the partitions to threads by Kafka's hash.
    pub(super) fn is_hashed(&self) -> bool {
        self.spread == ThreadSpread::Kafka
    }

    /// Names the parameters other than threads and fetches in flight.
    pub(super) fn conditions(&self) -> String {
        let fetch_size = self.fetch_size();
        let hash = if self.is_hashed() { ", Kafka's hash" } else { "" };
        format!("{} ms, {} partitions, {fetch_size}{hash}", self.rtt_ms, self.partitions)
    }

    /// Describes the size limit of a response, and the limit per partition unless that is the default.
    pub(super) fn fetch_size(&self) -> String {
        let responses = format!("{} responses", size(self.response_bytes));
        if self.partition_bytes == DEFAULT_PARTITION_BYTES {
            return responses;
        }
        format!("{responses} with {} per partition", size(self.partition_bytes))
    }

    /// One run of minikafka with 96 partitions and small responses.
    #[cfg(test)]
    pub(super) fn example(threads: u64, rtt_ms: u64, mb_per_s: f64) -> CellResult {
        let figures = Figures { mb_per_s: Summary::of(&[mb_per_s]).unwrap(), ..Figures::default() };
        CellResult {
            threads,
            in_flight: 1,
            rtt_ms,
            partitions: 96,
            response_bytes: 256 << 10,
            partition_bytes: DEFAULT_PARTITION_BYTES,
            figures,
            ..CellResult::default()
        }
    }
}

/// The medians and ranges of minikafka's runs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Figures {
    pub(super) mb_per_s: Summary,
    #[serde(default)]
    volume_mb: Summary,
    /// The round-trip time that the proxy really added. Results of 0.5.0 and before lack it.
    #[serde(default)]
    pub(super) measured_rtt_ms: Summary,
    pub(super) cpu_percent: Summary,
    pub(super) busiest_thread_percent: Summary,
    pub(super) threads_with_partitions: Summary,
    pub(super) steady_latency_ms: LatencyMs<Summary>,
}

impl Figures {
    pub(super) fn of(runs: &[CatchUp], steady: &[LatencyMs]) -> Figures {
        Figures {
            mb_per_s: Summary::by(runs, CatchUp::mb_per_s),
            volume_mb: Summary::by(runs, |run| run.volume_mb() as f64),
            measured_rtt_ms: Summary::by(runs, |run| run.measured_rtt.as_secs_f64() * 1000.0),
            cpu_percent: Summary::by(runs, |run| run.cpu_percent),
            busiest_thread_percent: Summary::by(runs, CatchUp::busiest_thread_percent),
            threads_with_partitions: Summary::by(runs, |run| run.threads.len() as f64),
            steady_latency_ms: LatencyMs::spread(steady),
        }
    }
}

/// The MB/s of every run. Runs with the same index are a pair.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Rates {
    pub(super) minikafka: Vec<f64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) kafka: Vec<f64>,
}

/// minikafka's bottleneck.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Limit {
    /// The bottleneck's name, such as `CPU` or `round trip`.
    pub(super) short: String,
    pub(super) sentence: String,
}

/// A catch-up without a delay, and one with `rtt_ms` on the first leader.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct SlowSource {
    pub(super) rtt_ms: u64,
    /// The rates without any delay.
    pub(super) near: LeaderRates,
    /// The rates while the first leader is delayed.
    pub(super) slow: LeaderRates,
}

/// The MB/s from each leader.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LeaderRates {
    #[serde(rename = "1")]
    pub(super) first: f64,
    #[serde(rename = "2")]
    pub(super) second: f64,
}

/// The recommendation for the cells that differ only in their threads and fetches in flight.
#[derive(Serialize)]
pub(super) struct Advice {
    pub(super) conditions: String,
    /// The recommended `num.replica.fetchers`: the fewest threads that are about as fast as the best cell.
    pub(super) threads: u64,
    /// The fewest fetches in flight with which some thread count is about as fast as the best cell.
    pub(super) in_flight: u64,
    /// Whether other programs competed for the cores. If so, `threads` and `in_flight` only describe this
    /// run, and are no advice.
    pub(super) disturbed: bool,
    pub(super) sentence: String,
}
