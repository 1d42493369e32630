//! Recommends a thread count for each curve, and summarizes the curves in a table.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::args::System;
use crate::paired::{Ratio, Summary};
use crate::table::{Table, optional};

/// Rates that differ by at most this fraction count as the same.
const TOLERANCE: f64 = 0.15;

/// Whether repeated runs agree with each other.
pub(super) fn agree(rates: Summary) -> bool {
    rates.max - rates.min <= TOLERANCE * rates.median
}

/// The recommendation for the cells that differ only in their thread count.
#[derive(Serialize)]
pub(super) struct Advice {
    conditions: String,
    /// The fewest threads whose rate is within the tolerance of the best.
    threads: u64,
    pub(super) sentence: String,
}

fn conditions(cell: &Value) -> String {
    let kib = cell["response_bytes"].as_u64().unwrap_or(0) / 1024;
    let hash = if cell["spread"] == "kafka" { ", Kafka's hash" } else { "" };
    format!("{} ms, {} partitions, {kib} KiB responses{hash}", cell["rtt_ms"], cell["partitions"])
}

fn threads(cell: &Value) -> u64 {
    cell["threads"].as_u64().unwrap_or(0)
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

fn runs(cell: &Value, system: &str) -> Vec<f64> {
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

fn curves(cells: &[Value]) -> impl Iterator<Item = &[Value]> {
    cells.chunk_by(|a, b| conditions(a) == conditions(b))
}

fn recommended(curve: &[Value], system: System) -> &Value {
    let enough = curve.iter().map(|cell| median(cell, system)).fold(0.0, f64::max) * (1.0 - TOLERANCE);
    let fast_enough = curve.iter().filter(|cell| median(cell, system) >= enough);
    fast_enough.min_by_key(|cell| threads(cell)).unwrap_or(&curve[0])
}

/// Advises on each curve that was measured for the system. Only minikafka's bottleneck is known.
pub(super) fn advise(cells: &[Value], system: System) -> Vec<Advice> {
    let advice = |curve: &[Value]| {
        let cell = recommended(curve, system);
        let (conditions, count) = (conditions(cell), threads(cell));
        let mut sentence =
            format!("{conditions}: use num.replica.fetchers={count} ({:.0} MB/s", median(cell, system));
        if let Some(one) = curve.iter().find(|other| threads(other) == 1 && count > 1) {
            sentence += &format!(" against {:.0} with one thread", median(one, system));
        }
        if system == System::Minikafka {
            sentence += &format!(", limited by {}", limit(cell));
        }
        sentence.push(')');
        let may_grow = system == System::Kafka || limit(cell) == "round trip";
        if may_grow && curve.iter().all(|other| threads(other) <= count) {
            sentence.push_str("; more threads or larger responses may be faster still");
        }
        if curve.iter().any(|cell| is_noisy(cell, system)) {
            sentence.push_str("; uncertain, because some repeats differ by more than 15 %");
        }
        Advice { conditions, threads: count, sentence }
    };
    curves(cells).filter(|curve| rate_of(&curve[0], system).is_some()).map(advice).collect()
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
    let row = |curve: &[Value]| {
        let each = |text: &dyn Fn(&Value) -> Option<String>| {
            curve.iter().map(text).collect::<Option<Vec<_>>>().map_or("-".to_owned(), |all| all.join(" / "))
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
        rows: curves(cells).map(row).collect(),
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
    fn each_system_gets_its_own_advice() {
        let cells = [(1, 700.0, 215.0), (8, 711.0, 488.0)].map(|(threads, ours, kafka)| {
            let rate = Summary { median: ours, min: ours, max: ours };
            json!({"threads": threads, "figures": {"mb_per_s": rate}, "runs": {"kafka": [kafka]}})
        });
        let found: Vec<_> = by_system(&cells).map(|(heading, advice)| (heading, advice[0].threads)).collect();
        assert_eq!(found, [("For minikafka", 1), ("For Apache Kafka", 8)]);
    }
}
