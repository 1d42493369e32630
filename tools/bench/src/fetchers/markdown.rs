//! The report's sections on fetcher threads and on fetches in flight. `advice.rs` defines *cell* and *curve*.

use super::advice::{curves, is_advised};
use super::page::charts;
use super::results::{CellResult, Results};
use crate::args::System;
use crate::chart::Chart;
use crate::metrics::LatencyMs;
use crate::paired::Summary;
use crate::table::{Entry, Table};

const IN_FLIGHT_METHOD: &str = "\
An empty follower copies from two leaders, with several values of `minikafka.replica.fetch.max.in.flight`. Kafka
always has one fetch in flight, so it gets a fetch that many times as large. Once the follower is in sync, one
idempotent producer writes 2,000 records a second with acks=all and linger.ms=1. Each partition has two replicas.
";

impl Results {
    pub(crate) fn has_several_in_flight(&self) -> bool {
        self.cells.iter().any(|cell| cell.in_flight > 1)
    }

    /// Renders the section on fetcher threads. `plot` stores a chart and returns the Markdown that shows it.
    pub(crate) fn threads_markdown(&self, mut plot: impl FnMut(&Chart) -> String) -> String {
        let Results { volume_mb, repeat, cells, .. } = self;
        let plots: String = charts(cells).map(|(chart, _)| plot(&chart)).collect();
        let table = Table {
            header: vec![
                "round trip and fetch size",
                "threads per leader",
                "minikafka MB/s",
                "Kafka MB/s",
                "ratio",
            ],
            rows: curves(cells)
                .iter()
                .flat_map(|curve| curve.iter().map(|cell| threads_row(cell, curve)))
                .collect(),
        };

        let kafka = if self.kafka_version.is_some() {
            "Both systems fetch through the same delaying proxy, even at 0 ms. Kafka's follower stays warm\n\
             between runs, and the partitions are placed so that its hash uses every thread.\n"
        } else {
            ""
        };
        format!(
            "## Fetcher threads\n\n{plots}\n{}\n\
             An empty follower copies up to {volume_mb} MB from two leaders. Runs of each row: {repeat}. Bold marks the\n\
             fewest threads that come within 15 % of the best rate, or fewer if the gain may be noise.\n\
             {kafka}[Details](performance/fetchers.html) have the CPU use and the bottleneck of each row.\n",
            table.markdown(),
        )
    }

    /// Renders the section on fetches in flight, with one row for each cell.
    pub(crate) fn in_flight_markdown(&self) -> String {
        let row = |cell: &CellResult| {
            vec![
                Entry::Text(cell.conditions()),
                Entry::Text(format!("{} x {}", cell.threads, cell.in_flight)),
                Entry::figure(cell.rate(System::Minikafka), 0),
                Entry::figure(cell.rate(System::Kafka), 0),
                Entry::Ratio(cell.ratio()),
                write_latency(Some(cell.figures.steady_latency_ms)),
                write_latency(cell.kafka_steady_latency_ms),
            ]
        };
        let header = vec![
            "round trip and fetch size",
            "threads x in flight",
            "minikafka MB/s",
            "Kafka MB/s",
            "ratio",
            "minikafka's writes, p50 / p99 ms",
            "Kafka's writes, p50 / p99 ms",
        ];
        let table = Table { header, rows: self.cells.iter().map(row).collect() };
        format!("## Fetches in flight\n\n{}\n{IN_FLIGHT_METHOD}", table.markdown())
    }
}

/// Builds a cell's row, with an advised rate in bold. Only the first row of a curve names its conditions.
fn threads_row(cell: &CellResult, curve: &[&CellResult]) -> Vec<Entry> {
    let rate = |system| match cell.rate(system) {
        Some(rate) if is_advised(cell, curve, system) => Entry::Text(format!("**{rate}**")),
        rate => Entry::figure(rate, 0),
    };
    let is_first = std::ptr::eq(cell, curve[0]);
    vec![
        Entry::Text(if is_first { cell.conditions() } else { String::new() }),
        Entry::Text(cell.threads.to_string()),
        rate(System::Minikafka),
        rate(System::Kafka),
        Entry::Ratio(cell.ratio()),
    ]
}

fn write_latency(latency: Option<LatencyMs<Summary>>) -> Entry {
    Entry::Text(latency.map(|it| format!("{:.0} / {:.0}", it.p50.median, it.p99.median)).unwrap_or_default())
}
