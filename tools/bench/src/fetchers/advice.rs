//! Recommends how many fetcher threads and fetches in flight a follower should use, based on the measured
//! catch-up rates.
//!
//! A *cell* is one measured combination of parameters. Here, a *curve* is the cells that differ only in their
//! threads and their fetches in flight, and so have the same round-trip time, partitions and fetch size. Each
//! curve gets one recommendation: the cheapest settings that are about as fast as the best.

use super::cell::{
    IN_FLIGHT_KEY, PARTITION_BYTES_KEY, RESPONSE_BYTES_KEY, THREADS_KEY, scaled_for_kafka, thread_count,
};
use super::limit::is_disturbed;
use super::results::{Advice, CellResult};
use crate::args::System;
use crate::metrics::LatencyMs;
use crate::paired::Summary;
use crate::table::optional;

/// Rates that differ by at most this fraction count as the same.
const TOLERANCE: f64 = 0.15;
/// A median rate below this fraction of the best is far behind. [`recommended`] uses this limit so that one
/// slow run of a fast setting cannot make a much slower setting look just as good.
const FAR_BEHIND: f64 = 0.75;

/// Whether repeated runs agree: their range is at most [`TOLERANCE`] of their median.
pub(super) fn agree(rates: Summary) -> bool {
    rates.max - rates.min <= TOLERANCE * rates.median
}

/// Returns how many threads per leader can have work. A partition belongs to one thread, and each of the two
/// leaders has half of the partitions.
fn useful_threads(cell: &CellResult) -> u64 {
    cell.partitions.div_ceil(2)
}

/// Whether the cell assigns partitions so that no two share a thread while another thread is idle.
/// minikafka's even assignment always does. Assignment by Kafka's hash guarantees it only if each leader has
/// a single partition.
fn spreads_evenly(cell: &CellResult) -> bool {
    !cell.is_hashed() || useful_threads(cell) == 1
}

/// Formats the steady write latency, with Kafka's if it was measured.
pub(super) fn steady_text(cell: &CellResult) -> String {
    let text = |latency: LatencyMs<Summary>| format!("{:.1} / {:.1}", latency.p50.median, latency.p99.median);
    let kafka = cell.kafka_steady_latency_ms.map(|it| format!("; Kafka {}", text(it)));
    text(cell.figures.steady_latency_ms) + &kafka.unwrap_or_default()
}

fn median_rate(cell: &CellResult, system: System) -> f64 {
    cell.rate(system).map_or(0.0, |rate| rate.median)
}

fn is_noisy(cell: &CellResult, system: System) -> bool {
    !cell.rate(system).is_some_and(agree)
}

/// Formats a cell's rate, with Kafka's if it was measured.
pub(super) fn rate_text(cell: &CellResult) -> String {
    let noise = if is_noisy(cell, System::Minikafka) { ", inconclusive" } else { "" };
    let kafka =
        cell.rate(System::Kafka).map(|rate| format!("; Kafka {rate}, ratio {}", optional(cell.ratio(), 2)));
    format!("{}{noise}{}", optional(cell.rate(System::Minikafka), 0), kafka.unwrap_or_default())
}

/// Groups the cells that were measured under the same conditions, and keeps their order.
pub(super) fn curves(cells: &[CellResult]) -> Vec<Vec<&CellResult>> {
    let mut curves: Vec<Vec<&CellResult>> = Vec::new();
    for cell in cells {
        match curves.iter_mut().find(|curve| curve[0].conditions() == cell.conditions()) {
            Some(curve) => curve.push(cell),
            None => curves.push(vec![cell]),
        }
    }
    curves
}

/// Returns the cheapest cell of a curve that is about as fast as the best one. Fewer fetches in flight count
/// as cheaper, and then fewer threads.
fn recommended<'a>(curve: &[&'a CellResult], system: System) -> &'a CellResult {
    // Once each partition has its own thread, further threads are idle, and a cell with more is faster only
    // by chance. Ignore such cells. With Kafka's hash, spare threads can still separate partitions that
    // collide, so that limit applies only if each leader has one partition.
    let with_thread_per_partition =
        curve.iter().filter(|cell| cell.threads >= useful_threads(cell) && spreads_evenly(cell));
    let max_threads = with_thread_per_partition.map(|cell| cell.threads).min().unwrap_or(u64::MAX);
    let candidates = curve.iter().filter(|cell| cell.threads <= max_threads);

    let rates = candidates.clone().filter_map(|cell| cell.rate(system));
    let best = rates.clone().map(|rate| rate.median).fold(0.0, f64::max);
    // The highest rate that some cell reached in every one of its runs.
    let highest_minimum = rates.map(|rate| rate.min).fold(0.0, f64::max);
    let cheapest = |is_enough: &dyn Fn(Summary) -> bool| {
        let sufficient = candidates.clone().filter(|cell| cell.rate(system).is_some_and(is_enough));
        sufficient.copied().min_by_key(|cell| (cell.in_flight, cell.threads)).unwrap_or(curve[0])
    };

    // First find the cheapest cell whose median is near the best. Its gain over a cheaper cell counts only if
    // its slowest run beats every run of that cell. For example, 700-780 MB/s with two threads is no gain
    // over 650-720 MB/s with one, so one thread is recommended.
    let near_best = cheapest(&|rate| rate.median >= best * (1.0 - TOLERANCE));
    let slowest_run = near_best.rate(system).unwrap_or_default().min;
    // That slowest run may be an outlier. So a cheaper cell still loses if it is far behind the best, and
    // some cell beat it in every run.
    let is_clearly_beaten = |rate: Summary| rate.median < best * FAR_BEHIND && rate.max < highest_minimum;
    cheapest(&|rate| rate.max >= slowest_run && !is_clearly_beaten(rate))
}

/// Whether measuring again could change the advice, because there are several contenders and the runs of one
/// of them disagree. The contenders are the advised cell and each cell whose fastest run is near the best
/// rate.
fn is_uncertain(advised: &CellResult, curve: &[&CellResult], system: System) -> bool {
    let best = curve.iter().map(|cell| median_rate(cell, system)).fold(0.0, f64::max);
    let may_suffice =
        |cell: &CellResult| cell.rate(system).is_some_and(|rate| rate.max >= best * (1.0 - TOLERANCE));
    let contenders =
        Vec::from_iter(curve.iter().filter(|cell| std::ptr::eq(**cell, advised) || may_suffice(cell)));
    contenders.len() > 1 && contenders.iter().any(|cell| is_noisy(cell, system))
}

/// Whether `cell` is the recommended cell of its curve. Returns false if the curve has only one cell, or if
/// other programs disturbed the measurement.
pub(super) fn is_advised(cell: &CellResult, curve: &[&CellResult], system: System) -> bool {
    let is_best = std::ptr::eq(recommended(curve, system), cell);
    is_best && curve.len() > 1 && disturbing_load(curve).is_none()
}

/// Whether the cells of a curve differ in `value`.
fn varies(curve: &[&CellResult], value: fn(&CellResult) -> u64) -> bool {
    curve.iter().any(|cell| value(cell) != value(curve[0]))
}

/// Returns the settings of a cell as `key=value`, with the keys of `system`. It leaves out the settings for
/// which only one value was measured.
fn compared_settings(cell: &CellResult, curve: &[&CellResult], system: System) -> Vec<String> {
    let mut settings = Vec::new();
    if varies(curve, |it| it.threads) {
        settings.push(format!("{THREADS_KEY}={}", cell.threads));
    }

    // One fetch in flight is the default, so it is mentioned only if there is nothing else to advise.
    let mentions_in_flight = cell.in_flight > 1 || settings.is_empty();
    if mentions_in_flight && varies(curve, |it| it.in_flight) {
        let scaled = |key, bytes| format!("{key}={}", scaled_for_kafka(bytes, cell.in_flight));
        match system {
            System::Minikafka => settings.push(format!("{IN_FLIGHT_KEY}={}", cell.in_flight)),
            System::Kafka => settings.extend([
                scaled(PARTITION_BYTES_KEY, cell.partition_bytes),
                scaled(RESPONSE_BYTES_KEY, cell.response_bytes),
            ]),
        }
    }
    settings
}

/// Suggests what to try beyond the measured values, for a follower that waits for the network. The text is a
/// clause to append to the advice.
fn next_step(cell: &CellResult, curve: &[&CellResult], system: System) -> Option<String> {
    let is_largest = |value: fn(&CellResult) -> u64| curve.iter().all(|other| value(other) <= value(cell));
    let partitions_per_thread = useful_threads(cell).div_ceil(cell.threads.max(1));
    // Suggest the size limit that a fetch reaches first: that of the response, or that of each partition.
    let fills_response = cell.response_bytes <= partitions_per_thread.saturating_mul(cell.partition_bytes);
    let size_key = if fills_response { RESPONSE_BYTES_KEY } else { PARTITION_BYTES_KEY };
    let keys = match system {
        System::Minikafka => format!("{IN_FLIGHT_KEY} or {size_key}"),
        System::Kafka => size_key.to_owned(),
    };

    if !is_largest(|it| it.in_flight) {
        // More fetches in flight were measured and did not help.
        None
    } else if partitions_per_thread == 1 && spreads_evenly(cell) {
        Some(format!("; with one partition each, more threads cannot help, but a higher {keys} may"))
    } else if is_largest(|it| it.threads) && fills_response {
        Some(format!("; more threads or a higher {keys} may be faster still"))
    } else {
        // For minikafka, the caller has checked that the round trip is the bottleneck. Kafka's bottleneck is
        // not measured, so suggest larger fetches only where the network is the likely cause: the benchmark
        // added a delay, or the best cell has the most threads.
        let may_gain = system == System::Minikafka || is_largest(|it| it.threads) || cell.rtt_ms > 0;
        may_gain.then(|| format!("; a higher {keys} may be faster still"))
    }
}

/// The highest load of other programs that has slowed a cell of the curve.
fn disturbing_load(curve: &[&CellResult]) -> Option<f64> {
    curve.iter().filter(|cell| is_disturbed(cell)).map(|cell| cell.other_load_percent).reduce(f64::max)
}

/// Returns the advice for each curve that was measured on `system`. A bottleneck is known only for minikafka.
pub(super) fn advise(cells: &[CellResult], system: System) -> Vec<Advice> {
    let advice = |curve: &Vec<&CellResult>| {
        let cell = recommended(curve, system);
        Advice {
            conditions: cell.conditions(),
            threads: cell.threads,
            in_flight: cell.in_flight,
            disturbed: disturbing_load(curve).is_some(),
            sentence: format!("{}: {}", cell.conditions(), advice_text(cell, curve, system)),
        }
    };
    curves(cells).iter().filter(|curve| curve[0].rate(system).is_some()).map(advice).collect()
}

/// Formats the advice to use the settings of `cell`, which is the recommended cell of its curve.
fn advice_text(cell: &CellResult, curve: &[&CellResult], system: System) -> String {
    if let Some(load) = disturbing_load(curve) {
        return format!(
            "no advice, because other programs used {load:.0} % of the CPU; close them and measure again"
        );
    }

    let mut figures = format!("{:.0} MB/s", median_rate(cell, system));
    let is_default = |cell: &CellResult| (cell.threads, cell.in_flight) == (1, 1);
    if let Some(one) = curve.iter().find(|other| is_default(other) && !is_default(cell)) {
        let what = if cell.in_flight > 1 { "the defaults" } else { "1 thread" };
        figures += &format!(" against {:.0} with {what}", median_rate(one, system));
    }
    let limit = match system {
        System::Minikafka => format!(", limited by {}", cell.limit.short),
        System::Kafka => String::new(),
    };

    let settings = compared_settings(cell, curve, system);
    let mut text = if settings.is_empty() {
        format!("{figures} with {}{limit}", thread_count(cell.threads))
    } else {
        format!("use {} ({figures}{limit})", settings.join(" and "))
    };
    if system == System::Kafka || cell.limit.short == "round trip" {
        text.extend(next_step(cell, curve, system));
    }
    if !varies(curve, |it| it.threads) && useful_threads(cell) > 1 {
        text.push_str("; for advice on threads, measure several counts with --threads 1,2,4,8");
    }
    if is_uncertain(cell, curve, system) {
        // Suggest about twice as many runs, at least seven, and an odd number.
        let repeat = 2 * cell.runs.minikafka.len().max(3) + 1;
        text += &format!(
            "; uncertain, because some runs differ by more than 15 %: measure again with --repeat {repeat}"
        );
    }
    text
}

/// Returns the advice under a heading for each measured system.
pub(super) fn by_system(cells: &[CellResult]) -> impl Iterator<Item = (&'static str, Vec<Advice>)> {
    let all = [("For minikafka", System::Minikafka), ("For Apache Kafka", System::Kafka)];
    all.into_iter().map(|(heading, system)| (heading, advise(cells, system))).filter(|(_, it)| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fewest_threads_near_the_best_rate_are_recommended() {
        let cell = |(rtt, threads, rate, noise): (u64, u64, f64, f64)| {
            let mut cell = CellResult::example(threads, rtt, rate);
            cell.figures.mb_per_s.max += noise;
            cell
        };
        let near = [(0, 1, 500.0, 70.0), (0, 2, 900.0, 0.0), (0, 4, 1000.0, 0.0)].map(cell);
        let far = [(20, 1, 25.0, 4.0), (20, 2, 50.0, 0.0), (20, 4, 100.0, 0.0)].map(cell);
        let noisy = [(2, 1, 700.0, 200.0), (2, 2, 1000.0, 0.0), (2, 4, 1000.0, 0.0)].map(cell);
        let advice = advise(&[near, far, noisy].concat(), System::Minikafka);
        let found: Vec<_> = advice.iter().map(|it| (it.threads, it.sentence.contains("uncertain"))).collect();
        assert_eq!(found, [(2, false), (4, false), (2, true)]);
    }

    #[test]
    fn one_partition_per_leader_needs_more_bytes_in_flight_and_no_threads() {
        let cell = |(threads, in_flight, rate): (u64, u64, f64)| {
            let mut cell = CellResult::example(threads, 20, rate);
            cell.runs.kafka = vec![rate];
            cell.limit.short = "round trip".to_owned();
            CellResult { partitions: 2, in_flight, response_bytes: 10 << 20, ..cell }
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
    fn other_programs_prevent_advice_only_where_the_cores_ran_out() {
        for (other_load, cpu, is_advised) in [(50.0, 100.0, false), (50.0, 70.0, true), (3.0, 100.0, true)] {
            let mut cells = [1, 8].map(|threads| CellResult::example(threads, 20, 17.0));
            cells[1].other_load_percent = other_load;
            cells[1].figures.cpu_percent.median = cpu;

            let Advice { disturbed, sentence, .. } = &advise(&cells, System::Minikafka)[0];
            assert_eq!((!disturbed, sentence.contains("use num.replica.fetchers")), (is_advised, is_advised));
        }
    }

    #[test]
    fn more_threads_need_a_gain_beyond_the_spread() {
        for (fastest_with_one, expected) in [(720.0, 1), (695.0, 2)] {
            let cell = |(threads, min, median, max)| {
                let mut cell = CellResult::example(threads, 2, median);
                cell.figures.mb_per_s = Summary { median, min, max };
                cell
            };
            let cells =
                [(1, 650.0, 685.0, fastest_with_one), (2, 700.0, 744.0, 780.0), (4, 790.0, 820.0, 830.0)];
            assert_eq!(advise(&cells.map(cell), System::Minikafka)[0].threads, expected);
        }
    }

    #[test]
    fn one_slow_run_does_not_hide_a_gain_that_more_threads_confirm() {
        let cell = |(threads, min, median, max)| {
            let mut cell = CellResult::example(threads, 20, median);
            cell.figures.mb_per_s = Summary { median, min, max };
            cell
        };
        let cells = [(2, 851.0, 867.0, 898.0), (4, 773.0, 1302.0, 1325.0), (8, 1430.0, 1454.0, 1513.0)];
        assert_eq!(advise(&cells.map(cell), System::Minikafka)[0].threads, 4);
    }

    #[test]
    fn advice_that_one_slow_run_has_decided_is_uncertain() {
        let mut cells =
            [(1, 450.0), (2, 1000.0)].map(|(threads, rate)| CellResult::example(threads, 2, rate));
        cells[1].figures.mb_per_s.min = 400.0;
        assert!(advise(&cells, System::Minikafka)[0].sentence.ends_with("measure again with --repeat 7"));
    }

    #[test]
    fn one_measured_thread_count_is_no_advice() {
        let mut cell = CellResult::example(2, 20, 40.0);
        cell.runs.kafka = vec![40.0];
        cell.limit.short = "round trip".to_owned();
        assert!(!is_advised(&cell, &[&cell], System::Minikafka));

        for system in [System::Minikafka, System::Kafka] {
            let text = advice_text(&cell, &[&cell], system);
            assert!(text.starts_with("40 MB/s with 2 threads") && !text.contains(THREADS_KEY), "{text}");
            assert!(text.contains(RESPONSE_BYTES_KEY) && text.contains("--threads 1,2,4,8"), "{text}");
        }
    }

    #[test]
    fn each_system_gets_its_own_advice() {
        let cells = [(1, 700.0, 215.0), (8, 711.0, 488.0)].map(|(threads, ours, kafka)| {
            let mut cell = CellResult::example(threads, 0, ours);
            cell.runs.kafka = vec![kafka];
            cell
        });
        let found: Vec<_> = by_system(&cells).map(|(heading, advice)| (heading, advice[0].threads)).collect();
        assert_eq!(found, [("For minikafka", 1), ("For Apache Kafka", 8)]);
    }
}
