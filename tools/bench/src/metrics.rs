//! The metrics of a run, and their median and range over several runs.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::brokers::{BrokerProcesses, cpu_seconds};
use crate::latency::Latencies;

/// Latencies in milliseconds.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct LatencyMs {
    pub(crate) mean: f64,
    pub(crate) p50: f64,
    pub(crate) p95: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
    pub(crate) max: f64,
}

impl From<&Latencies> for LatencyMs {
    fn from(seen: &Latencies) -> LatencyMs {
        LatencyMs {
            mean: seen.mean_ms(),
            p50: seen.quantile_ms(0.5),
            p95: seen.quantile_ms(0.95),
            p99: seen.quantile_ms(0.99),
            p999: seen.quantile_ms(0.999),
            max: seen.max_ms(),
        }
    }
}

/// CPU seconds for each gigabyte (10^9 bytes) of values.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct CpuPerGb {
    pub(crate) client: f64,
    /// The total of all local brokers.
    pub(crate) brokers: f64,
    /// By broker id.
    pub(crate) broker: BTreeMap<i32, f64>,
}

/// The metrics of one run.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Metrics {
    pub(crate) records: u64,
    /// The total size of the values.
    pub(crate) bytes: u64,
    pub(crate) seconds: f64,
    pub(crate) records_per_s: f64,
    /// Throughput of values, in 10^6 bytes per second.
    pub(crate) mb_per_s: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latency_ms: Option<LatencyMs>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cpu_s_per_gb: Option<CpuPerGb>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) per_batch: Option<PerBatch>,
    /// The CPU time of all brokers, in percent of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) brokers_cpu_percent: Option<f64>,
}

/// The mean size of a batch, and the CPU microseconds that it costs.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct PerBatch {
    records: f64,
    client_cpu_us: f64,
    brokers_cpu_us: f64,
}

impl Metrics {
    pub(crate) fn new(records: u64, bytes: u64, took: Duration) -> Metrics {
        let seconds = took.as_secs_f64().max(1e-9);
        Metrics {
            records,
            bytes,
            seconds,
            records_per_s: records as f64 / seconds,
            mb_per_s: bytes as f64 / 1e6 / seconds,
            latency_ms: None,
            cpu_s_per_gb: None,
            per_batch: None,
            brokers_cpu_percent: None,
        }
    }

    /// The totals and the rates of two runs together.
    pub(crate) fn followed_by(&self, next: &Metrics) -> Metrics {
        let took = Duration::from_secs_f64(self.seconds + next.seconds);
        Metrics::new(self.records + next.records, self.bytes + next.bytes, took)
    }

    pub(crate) fn set_records_per_batch(&mut self, records: f64) {
        let kilobytes = records * self.bytes as f64 / self.records.max(1) as f64 / 1e3;
        // One second for each gigabyte is one microsecond for each kilobyte.
        self.per_batch = self.cpu_s_per_gb.as_ref().map(|cpu| PerBatch {
            records,
            client_cpu_us: cpu.client * kilobytes,
            brokers_cpu_us: cpu.brokers * kilobytes,
        });
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} MB/s, {:.0} records/s", self.mb_per_s, self.records_per_s)?;
        if let Some(LatencyMs { p50, p99, max, .. }) = self.latency_ms {
            write!(f, "; p50 {p50:.3}, p99 {p99:.3}, max {max:.1} ms")?;
        }
        if let Some(percent) = self.brokers_cpu_percent {
            write!(f, "; brokers' CPU {percent:.1} % of a core")?;
        }
        if let Some(CpuPerGb { brokers, client, .. }) = self.cpu_s_per_gb {
            write!(f, "; CPU s/GB: brokers {brokers:.2}, client {client:.2}")?;
        }
        Ok(())
    }
}

/// Measures the CPU time used since it was started.
pub(crate) struct CpuClock<'a> {
    processes: &'a BrokerProcesses,
    client_pid: u32,
    client: f64,
    brokers: BTreeMap<i32, f64>,
}

impl CpuClock<'_> {
    pub(crate) fn start(processes: &BrokerProcesses) -> CpuClock<'_> {
        CpuClock::with_client(processes, std::process::id())
    }

    pub(crate) fn with_client(processes: &BrokerProcesses, client_pid: u32) -> CpuClock<'_> {
        let client = cpu_seconds(client_pid).unwrap_or(0.0);
        CpuClock { processes, client_pid, client, brokers: processes.cpu() }
    }

    /// Returns the CPU time used so far, divided by `bytes` in GB.
    pub(crate) fn per_gb(&self, bytes: u64) -> CpuPerGb {
        let gigabytes = (bytes as f64 / 1e9).max(1e-9);
        let used = |id: &i32, now: f64| now - self.brokers.get(id).copied().unwrap_or(0.0);
        let broker: BTreeMap<i32, f64> =
            self.processes.cpu().iter().map(|(id, now)| (*id, used(id, *now) / gigabytes)).collect();
        let client = cpu_seconds(self.client_pid).map_or(0.0, |now| now - self.client) / gigabytes;
        CpuPerGb { client, brokers: broker.values().sum(), broker }
    }
}

/// Replaces each number by its median, minimum and maximum. All runs must have the same fields.
pub(crate) fn spread(runs: &[Value]) -> Value {
    match runs.first() {
        Some(Value::Object(fields)) => {
            let field = |name: &String| {
                let values: Vec<Value> = runs.iter().filter_map(|run| run.get(name).cloned()).collect();
                (name.clone(), spread(&values))
            };
            Value::Object(fields.keys().map(field).collect::<Map<String, Value>>())
        }
        Some(Value::Number(_)) => {
            let mut numbers: Vec<f64> = runs.iter().filter_map(Value::as_f64).collect();
            numbers.sort_by(f64::total_cmp);
            json!({"median": median(&numbers), "min": numbers.first(), "max": numbers.last()})
        }
        _ => Value::Null,
    }
}

/// Formats one metric as `median (min-max)`.
pub(crate) fn format_metric(spread: &Value, path: &str, digits: usize) -> String {
    let number =
        |which: &str| spread.pointer(&format!("{path}/{which}")).and_then(Value::as_f64).unwrap_or(0.0);
    format!("{:.digits$} ({:.digits$}-{:.digits$})", number("median"), number("min"), number("max"))
}

pub(crate) fn median(sorted: &[f64]) -> f64 {
    let (half, odd) = (sorted.len() / 2, sorted.len() % 2 == 1);
    match sorted {
        [] => 0.0,
        _ if odd => sorted[half],
        _ => f64::midpoint(sorted[half - 1], sorted[half]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_has_its_own_median() {
        let runs = [
            json!({"a": 3.0, "b": {"c": 1}}),
            json!({"a": 1.0, "b": {"c": 5}}),
            json!({"a": 2.0, "b": {"c": 3}}),
        ];
        let wanted = json!({
            "a": {"median": 2.0, "min": 1.0, "max": 3.0},
            "b": {"c": {"median": 3.0, "min": 1.0, "max": 5.0}},
        });
        assert_eq!(spread(&runs), wanted);
        assert!((median(&[1.0, 2.0]) - 1.5).abs() < f64::EPSILON);
    }
}
