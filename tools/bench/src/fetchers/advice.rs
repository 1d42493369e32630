//! Recommends a thread count and a window for each curve, and summarizes the curves in a table.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::cell::{IN_FLIGHT_KEY, PARTITION_BYTES};
use crate::args::System;
use crate::paired::{Ratio, Summary};
use crate::table::{Table, optional};

/// Rates that differ by at most this fraction count as the same.
const TOLERANCE: f64 = 0.15;

/// Whether repeated runs agree with each other.
pub(super) fn agree(rates: Summary) -> bool {
    rates.max - rates.min <= TOLERANCE * rates.median
}

/// The recommendation for the cells that differ only in their threads and fetches in flight.
#[derive(Serialize)]
pub(super) struct Advice {
    conditions: String,
    /// The fewest threads whose rate is within the tolerance of the best.
    threads: u64,
    /// The fewest fetches in flight with which any thread count gets there.
    in_flight: u64,
    pub(super) sentence: String,
}

pub(super) fn conditions(cell: &Value) -> String {
    let kib = cell["response_bytes"].as_u64().unwrap_or(0) / 1024;
    let hash = if cell["spread"] == "kafka" { ", Kafka's hash" } else { "" };
    format!("{} ms, {} partitions, {kib} KiB responses{hash}", cell["rtt_ms"], cell["partitions"])
}

fn threads(cell: &Value) -> u64 {
    cell["threads"].as_u64().unwrap_or(0)
}

pub(super) fn in_flight(cell: &Value) -> u64 {
    cell["in_flight"].as_u64().unwrap_or(1)
}

/// A partition belongs to one thread, and each of the two leaders has half of them.
fn useful_threads(cell: &Value) -> u64 {
    cell["partitions"].as_u64().map_or(u64::MAX, |count| count.div_ceil(2))
}

/// Formats the steady write latency, with Kafka's if it was measured.
pub(super) fn steady_text(cell: &Value) -> String {
    let text =
        |latency: &Value| ["p50", "p99"].map(|it| optional(latency[it]["median"].as_f64(), 1)).join(" / ");
    let kafka = cell.get("kafka_steady_latency_ms").map(|it| format!("; Kafka {}", text(it)));
    text(&cell["figures"]["steady_latency_ms"]) + &kafka.unwrap_or_default()
}

pub(super) fn rate(cell: &Value) -> Option<Summary> {
    Summary::deserialize(&cell["figures"]["mb_per_s"]).ok()
}

fn rate_of(cell: &Value, system: System) -> Option<Summary> {
    if system == System::Kafka { kafka_rate(cell) } else { rate(cell) }
}

fn median(cell: &Value, system: System) -> f64 {
    rate_of(cell, system).map_or(0.0, |rate| rate.median)
}

fn is_noisy(cell: &Value, system: System) -> bool {
    !rate_of(cell, system).is_some_and(agree)
}

fn limit(cell: &Value) -> &str {
    cell["limit"]["short"].as_str().unwrap_or_default()
}

pub(super) fn runs(cell: &Value, system: &str) -> Vec<f64> {
    Vec::deserialize(&cell["runs"][system]).unwrap_or_default()
}

pub(super) fn kafka_rate(cell: &Value) -> Option<Summary> {
    Summary::of(&runs(cell, "kafka"))
}

pub(super) fn ratio(cell: &Value) -> Option<Ratio> {
    Ratio::of(&runs(cell, "minikafka"), &runs(cell, "kafka"))
}

/// Formats a cell's rate, with Kafka's if it was measured.
pub(super) fn rate_text(cell: &Value) -> String {
    let noise = if is_noisy(cell, System::Minikafka) { ", inconclusive" } else { "" };
    let kafka = kafka_rate(cell).map(|rate| format!("; Kafka {rate}, ratio {}", optional(ratio(cell), 2)));
    format!("{}{noise}{}", optional(rate(cell), 0), kafka.unwrap_or_default())
}

fn curves(cells: &[Value]) -> Vec<Vec<&Value>> {
    let mut curves: Vec<Vec<&Value>> = Vec::new();
    for cell in cells {
        match curves.iter_mut().find(|curve| conditions(curve[0]) == conditions(cell)) {
            Some(curve) => curve.push(cell),
            None => curves.push(vec![cell]),
        }
    }
    curves
}

fn recommended<'a>(curve: &[&'a Value], system: System) -> &'a Value {
    // Threads without a partition are faster only by chance. Kafka's hash may need some, to separate partitions.
    let sufficient = curve.iter().filter(|it| {
        threads(it) >= useful_threads(it) && (it["spread"] != "kafka" || useful_threads(it) == 1)
    });
    let most = sufficient.map(|cell| threads(cell)).min().unwrap_or(u64::MAX);
    let candidates = curve.iter().filter(|cell| threads(cell) <= most);
    let enough = candidates.clone().map(|cell| median(cell, system)).fold(0.0, f64::max) * (1.0 - TOLERANCE);
    let fast_enough = candidates.filter(|cell| median(cell, system) >= enough);
    fast_enough.min_by_key(|cell| (in_flight(cell), threads(cell))).unwrap_or(&curve[0])
}

/// The settings of a cell, as the system names them.
fn settings(cell: &Value, system: System) -> String {
    let window = match (in_flight(cell), system) {
        (1, _) => String::new(),
        (count, System::Minikafka) => format!(" and {IN_FLIGHT_KEY}={count}"),
        (count, System::Kafka) => format!(
            ", replica.fetch.max.bytes={} and replica.fetch.response.max.bytes={}",
            count.saturating_mul(PARTITION_BYTES),
            count.saturating_mul(cell["response_bytes"].as_u64().unwrap_or(0))
        ),
    };
    format!("num.replica.fetchers={}{window}", threads(cell))
}

/// What to try beyond the measured values, for a follower that waits for the network.
fn next_step(cell: &Value, curve: &[&Value], system: System) -> Option<String> {
    let is_largest = |value: fn(&Value) -> u64| curve.iter().all(|other| value(other) <= value(cell));
    let partitions_per_thread = useful_threads(cell).div_ceil(threads(cell).max(1));
    let fills_response =
        cell["response_bytes"].as_u64() <= Some(partitions_per_thread.saturating_mul(PARTITION_BYTES));
    let key = match system {
        System::Minikafka => IN_FLIGHT_KEY,
        System::Kafka if fills_response => "replica.fetch.response.max.bytes",
        System::Kafka => "replica.fetch.max.bytes",
    };
    if !is_largest(in_flight) {
        None
    } else if partitions_per_thread == 1 && (cell["spread"] != "kafka" || useful_threads(cell) == 1) {
        Some(format!("; with one partition each, more threads cannot help, but a higher {key} may"))
    } else if is_largest(threads) && fills_response {
        Some(format!("; more threads or a higher {key} may be faster still"))
    } else {
        (system == System::Minikafka || is_largest(threads))
            .then(|| format!("; a higher {key} may be faster still"))
    }
}

/// Advises on each curve that was measured for the system. Only minikafka's bottleneck is known.
pub(super) fn advise(cells: &[Value], system: System) -> Vec<Advice> {
    let advice = |curve: &Vec<&Value>| {
        let cell = recommended(curve, system);
        let (conditions, count) = (conditions(cell), threads(cell));
        let mut sentence =
            format!("{conditions}: use {} ({:.0} MB/s", settings(cell, system), median(cell, system));
        let is_default = |cell: &Value| (threads(cell), in_flight(cell)) == (1, 1);
        if let Some(one) = curve.iter().find(|other| is_default(other) && !is_default(cell)) {
            let what = if in_flight(cell) > 1 { "the defaults" } else { "one thread" };
            sentence += &format!(" against {:.0} with {what}", median(one, system));
        }
        if system == System::Minikafka {
            sentence += &format!(", limited by {}", limit(cell));
        }
        sentence.push(')');
        if system == System::Kafka || limit(cell) == "round trip" {
            sentence.extend(next_step(cell, curve, system));
        }
        if curve.iter().any(|cell| is_noisy(cell, system)) {
            sentence.push_str("; uncertain, because some repeats differ by more than 15 %");
        }
        Advice { conditions, threads: count, in_flight: in_flight(cell), sentence }
    };
    curves(cells).iter().filter(|curve| rate_of(curve[0], system).is_some()).map(advice).collect()
}

/// Returns the advice under a heading for each measured system.
pub(super) fn by_system(cells: &[Value]) -> impl Iterator<Item = (&'static str, Vec<Advice>)> {
    let all = [("For minikafka", System::Minikafka), ("For Apache Kafka", System::Kafka)];
    all.into_iter().map(|(heading, system)| (heading, advise(cells, system))).filter(|(_, it)| !it.is_empty())
}

/// Returns one row per curve. A question mark follows an inconclusive figure.
pub(crate) fn overview(cells: &[Value]) -> Table {
    let mark = |inconclusive: bool| if inconclusive { "?" } else { "" };
    let rate_text = |rate: Summary| format!("{:.0}{}", rate.median, mark(!agree(rate)));
    let row = |curve: &Vec<&Value>| {
        let each = |text: &dyn Fn(&Value) -> Option<String>| {
            curve
                .iter()
                .copied()
                .map(text)
                .collect::<Option<Vec<_>>>()
                .map_or("-".to_owned(), |all| all.join(" / "))
        };
        let (best, for_kafka) = (recommended(curve, System::Minikafka), recommended(curve, System::Kafka));
        vec![
            conditions(best),
            each(&|cell| Some(threads(cell).to_string())),
            each(&|cell| rate(cell).map(rate_text)),
            each(&|cell| kafka_rate(cell).map(rate_text)),
            each(&|cell| ratio(cell).map(|it| format!("{:.2}{}", it.0.median, mark(it.is_inconclusive())))),
            format!("{} ({})", threads(best), limit(best)),
            kafka_rate(for_kafka).map_or("-".to_owned(), |_| threads(for_kafka).to_string()),
        ]
    };
    Table {
        header: vec![
            "conditions",
            "threads",
            "minikafka MB/s",
            "Kafka MB/s",
            "ratio",
            "minikafka needs (limit)",
            "Kafka needs",
        ],
        rows: curves(cells).iter().map(row).collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_fewest_threads_near_the_best_rate_are_recommended() {
        let cell = |(rtt, threads, rate, noise): (u64, u64, f64, f64)| {
            let rate = Summary { median: rate, min: rate, max: rate + noise };
            json!({"rtt_ms": rtt, "threads": threads, "figures": {"mb_per_s": rate}})
        };
        let near = [(0, 1, 500.0, 70.0), (0, 2, 900.0, 0.0), (0, 4, 1000.0, 0.0)].map(cell);
        let far = [(20, 1, 25.0, 4.0), (20, 2, 50.0, 0.0), (20, 4, 100.0, 0.0)].map(cell);
        let advice = advise(&[near, far].concat(), System::Minikafka);
        let found: Vec<_> = advice.iter().map(|it| (it.threads, it.sentence.contains("uncertain"))).collect();
        assert_eq!(found, [(2, false), (4, true)]);
    }

    #[test]
    fn one_partition_per_leader_needs_more_bytes_in_flight_and_no_threads() {
        let cell = |(threads, in_flight, rate): (u64, u64, f64)| {
            json!({
                "partitions": 2, "threads": threads, "in_flight": in_flight, "response_bytes": 10 << 20,
                "figures": {"mb_per_s": Summary::of(&[rate])}, "runs": {"kafka": [rate]},
                "limit": {"short": "round trip"},
            })
        };
        let cells = [(1, 1, 75.0), (8, 1, 91.0), (1, 8, 600.0)].map(cell);
        for (count, system, expected) in [
            (
                2,
                System::Minikafka,
                "more threads cannot help, but a higher minikafka.replica.fetch.max.in.flight",
            ),
            (2, System::Kafka, "more threads cannot help, but a higher replica.fetch.max.bytes"),
            (3, System::Minikafka, "minikafka.replica.fetch.max.in.flight=8 (600 MB/s against 75"),
            (3, System::Kafka, "replica.fetch.max.bytes=8388608"),
        ] {
            let [Advice { threads, sentence, .. }] = &advise(&cells[..count], system)[..] else {
                panic!("one curve")
            };
            assert!(*threads == 1 && sentence.contains(expected), "{sentence}");
        }
    }

    #[test]
    fn each_system_gets_its_own_advice() {
        let cells = [(1, 700.0, 215.0), (8, 711.0, 488.0)].map(|(threads, ours, kafka)| {
            let rate = Summary { median: ours, min: ours, max: ours };
            json!({"threads": threads, "figures": {"mb_per_s": rate}, "runs": {"kafka": [kafka]}})
        });
        let found: Vec<_> = by_system(&cells).map(|(heading, advice)| (heading, advice[0].threads)).collect();
        assert_eq!(found, [("For minikafka", 1), ("For Apache Kafka", 8)]);
    }
}
