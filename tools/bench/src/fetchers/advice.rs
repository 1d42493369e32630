//! Recommends a thread count for each curve, and summarizes the curves in a table.

use serde::{Deserialize, Serialize};
use serde_json::Value;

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

fn median(cell: &Value) -> f64 {
    rate(cell).map_or(0.0, |rate| rate.median)
}

fn is_noisy(cell: &Value) -> bool {
    !rate(cell).is_some_and(agree)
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

fn ratio(cell: &Value) -> Option<Ratio> {
    Ratio::of(&runs(cell, "minikafka"), &runs(cell, "kafka"))
}

/// Formats a cell's rate, with Kafka's if it was measured.
pub(super) fn rate_text(cell: &Value) -> String {
    let noise = if is_noisy(cell) { ", inconclusive" } else { "" };
    let kafka = kafka_rate(cell).map(|rate| format!("; Kafka {rate}, ratio {}", optional(ratio(cell), 2)));
    format!("{}{noise}{}", optional(rate(cell), 0), kafka.unwrap_or_default())
}

fn curves(cells: &[Value]) -> impl Iterator<Item = &[Value]> {
    cells.chunk_by(|a, b| conditions(a) == conditions(b))
}

fn recommended(curve: &[Value]) -> &Value {
    let enough = curve.iter().map(median).fold(0.0, f64::max) * (1.0 - TOLERANCE);
    curve.iter().filter(|cell| median(cell) >= enough).min_by_key(|cell| threads(cell)).unwrap_or(&curve[0])
}

pub(super) fn advise(cells: &[Value]) -> Vec<Advice> {
    let advice = |curve: &[Value]| {
        let cell = recommended(curve);
        let (conditions, count) = (conditions(cell), threads(cell));
        let mut sentence = format!(
            "{conditions}: use num.replica.fetchers={count} ({:.0} MB/s, limited by {})",
            median(cell),
            limit(cell)
        );
        if limit(cell) == "round trip" && curve.iter().all(|other| threads(other) <= count) {
            sentence.push_str("; more threads or larger responses may be faster still");
        }
        if curve.iter().any(is_noisy) {
            sentence.push_str("; uncertain, because some repeats differ by more than 15 %");
        }
        Advice { conditions, threads: count, sentence }
    };
    curves(cells).map(advice).collect()
}

/// Returns one row per curve. A question mark follows an inconclusive figure.
pub(crate) fn overview(cells: &[Value]) -> Table {
    let mark = |inconclusive: bool| if inconclusive { "?" } else { "" };
    let rate_text = |rate: Summary| format!("{:.0}{}", rate.median, mark(!agree(rate)));
    let row = |curve: &[Value]| {
        let each = |text: &dyn Fn(&Value) -> Option<String>| {
            curve.iter().map(text).collect::<Option<Vec<_>>>().map_or("-".to_owned(), |all| all.join(" / "))
        };
        let best = recommended(curve);
        vec![
            conditions(best),
            each(&|cell| Some(threads(cell).to_string())),
            each(&|cell| rate(cell).map(rate_text)),
            each(&|cell| kafka_rate(cell).map(rate_text)),
            each(&|cell| ratio(cell).map(|it| format!("{:.2}{}", it.0.median, mark(it.is_inconclusive())))),
            format!("{} ({})", threads(best), limit(best)),
        ]
    };
    Table {
        header: vec![
            "conditions",
            "threads",
            "minikafka MB/s",
            "Kafka MB/s",
            "ratio",
            "threads needed (limit)",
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
        let advice = advise(&[near, far].concat());
        let found: Vec<_> = advice.iter().map(|it| (it.threads, it.sentence.contains("uncertain"))).collect();
        assert_eq!(found, [(2, false), (4, true)]);
    }
}
