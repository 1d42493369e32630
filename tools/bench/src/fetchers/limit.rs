//! Identifies the bottleneck of a follower's catch-up, for one *cell* (one measured combination of
//! parameters).
//!
//! Each fetch takes a network round trip plus the *service time*, in which the leader reads the records and
//! the follower writes them. In that time, a fetcher thread receives at most one response for each fetch in
//! flight. More threads or more fetches in flight therefore raise the rate, until a resource such as the CPU
//! is saturated.

use super::cell::size;
use super::results::{CellResult, Limit};

/// The utilization at which a resource counts as saturated.
pub(super) const FULL_PERCENT: f64 = 88.0;
/// The round trip is the bottleneck once the rate reaches this fraction of [`Measured::ceiling`]. At one
/// half, a fetch spends as long on the network as on everything else.
const NEAR_CEILING: f64 = 0.5;

/// Other programs disturb a measurement once they use this share of the machine's CPU. A lower load changes a
/// rate by less than the 15 % within which the advice treats rates as equal.
pub(super) const OTHER_LOAD_PERCENT: f64 = 15.0;

/// Whether other programs took CPU time that the catch-up would have used.
pub(super) fn is_disturbed(cell: &CellResult) -> bool {
    cell.other_load_percent >= OTHER_LOAD_PERCENT && cell.figures.cpu_percent.median >= FULL_PERCENT
}

/// The measurements of one cell.
#[derive(Debug, Clone, Copy)]
struct Measured {
    /// The configured threads for each of the two leaders.
    threads: f64,
    /// The number of threads that have partitions, over both leaders.
    active_threads: f64,
    rtt_s: f64,
    /// The bytes that one thread can have in flight.
    in_flight_bytes: f64,
    /// The catch-up rate in bytes per second.
    rate: f64,
    /// The CPU use of the machine, over all cores.
    cpu_percent: f64,
    /// The CPU use of the busiest fetcher thread, in percent of one core.
    busiest_percent: f64,
}

impl Measured {
    fn of(cell: &CellResult) -> Measured {
        let active_threads = cell.figures.threads_with_partitions.median.max(1.0);
        let partitions_per_thread = (cell.partitions as f64 / active_threads).max(1.0);
        Measured {
            threads: cell.threads as f64,
            active_threads,
            rtt_s: cell.figures.measured_rtt_ms.median.max(cell.rtt_ms as f64) / 1000.0,
            // A response is limited both in total and for each of the thread's partitions.
            in_flight_bytes: cell.in_flight as f64
                * (cell.response_bytes as f64).min(partitions_per_thread * cell.partition_bytes as f64),
            rate: cell.figures.mb_per_s.median * 1e6,
            cpu_percent: cell.figures.cpu_percent.median,
            busiest_percent: cell.figures.busiest_thread_percent.median,
        }
    }

    /// Returns the maximum bytes per second that the round-trip time allows.
    fn ceiling(&self) -> f64 {
        if self.rtt_s > 0.0 { self.active_threads * self.in_flight_bytes / self.rtt_s } else { f64::INFINITY }
    }

    /// Returns the bottleneck's short name, and a sentence that explains it.
    fn limit(&self) -> (&'static str, String) {
        let bytes = size(self.in_flight_bytes as u64);
        let Measured { active_threads, rate, .. } = *self;
        let fetch_ms = 1000.0 * active_threads * self.in_flight_bytes / rate.max(1.0);
        // Check the CPU first. Busy cores also slow down the proxy that simulates the network, which
        // lengthens the measured round trip and would make it look like the bottleneck.
        if self.cpu_percent >= FULL_PERCENT {
            let sentence = format!("the cores of the machine are {:.0} % busy", self.cpu_percent);
            ("CPU", sentence)
        } else if rate >= self.ceiling() * NEAR_CEILING {
            let sentence = format!(
                "{active_threads} threads x {bytes} in flight / {:.1} ms allow {:.0} MB/s; the rest is \
                 service time",
                self.rtt_s * 1000.0,
                self.ceiling() / 1e6
            );
            ("round trip", sentence)
        } else if self.busiest_percent >= FULL_PERCENT {
            ("one thread", format!("the busiest fetcher thread uses {:.0} % of a core", self.busiest_percent))
        } else {
            let sentence = format!(
                "no resource is saturated: each of {active_threads} threads waits {fetch_ms:.1} ms for \
                 {bytes}, mostly for leaders and disk"
            );
            ("service time", sentence)
        }
    }

    /// Returns the number of configured threads without a partition.
    fn idle_threads(&self) -> f64 {
        // The follower has `threads` threads for each of the two leaders.
        (2.0 * self.threads - self.active_threads).max(0.0)
    }
}

/// Names the bottleneck of a cell, and mentions any threads that had no partition.
pub(super) fn explain(cell: &CellResult) -> Limit {
    let measured = Measured::of(cell);
    let (short, mut sentence) = match measured.limit() {
        ("CPU", _) if is_disturbed(cell) => {
            ("other programs", format!("other programs use {:.0} % of the machine", cell.other_load_percent))
        }
        limit => limit,
    };
    if measured.idle_threads() > 0.0 {
        sentence.push_str(&format!(
            "; {} of {} threads hold no partition",
            measured.idle_threads(),
            2.0 * measured.threads
        ));
    }
    Limit { short: short.to_owned(), sentence }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(threads: u64, active_threads: u16, rtt_ms: u64, mb_per_s: f64, cpu: f64) -> (String, String) {
        let mut cell = CellResult::example(threads, rtt_ms, mb_per_s);
        cell.figures.cpu_percent.median = cpu;
        cell.figures.busiest_thread_percent.median = 20.0;
        cell.figures.threads_with_partitions.median = active_threads.into();
        let Limit { short, sentence } = explain(&cell);
        (short, sentence)
    }

    #[test]
    fn the_measured_delay_counts() {
        let mut cell = CellResult::example(1, 2, 118.0);
        cell.figures.threads_with_partitions.median = 2.0;
        cell.figures.measured_rtt_ms.median = 3.2;
        assert_eq!(explain(&cell).short, "round trip");
    }

    #[test]
    fn each_bottleneck_is_identified() {
        let (short, sentence) = limit(1, 2, 20, 21.0, 30.0);
        assert_eq!(short, "round trip");
        assert!(sentence.contains("2 threads x 256 KiB in flight / 20.0 ms allow 26 MB/s"), "{sentence}");
        assert_eq!(limit(8, 16, 0, 500.0, 97.0).0, "CPU");
        assert_eq!(limit(1, 2, 0, 100.0, 60.0).0, "service time");
        let (_, sentence) = limit(2, 2, 20, 21.0, 30.0);
        assert!(sentence.ends_with("2 of 4 threads hold no partition"), "{sentence}");
    }
}
