//! Formats the results of `bench fetchers` for a terminal: the advice, a small table for each response size,
//! and with `--verbose` every figure. `advice.rs` defines *cell* and *curve*.

use std::collections::BTreeSet;
use std::time::Duration;

use super::advice::{by_system, curves, is_advised, rate_text, steady_text};
use super::cell::{size, thread_count};
use super::page::title;
use super::results::{CellResult, Results, SlowSource};
use crate::args::System;

const WIDTH: usize = 100;
/// The most curves in one table. More would not fit into [`WIDTH`] beside the column of settings.
const MAX_COLUMNS: usize = 5;
const ADVICE_LEGEND: &str = "\
* marks the advice: the fewest threads per leader that come within 15 % of the best rate. More
threads are not advised for a gain that may be noise.";
const VERBOSE_HINT: &str = "--verbose has the ranges, CPU use, write latency and bottlenecks.";

pub(super) fn text(results: &Results, is_verbose: bool) -> String {
    let mut paragraphs = Vec::new();
    for (heading, advice) in by_system(&results.cells) {
        let sentences = Vec::from_iter(advice.iter().map(|advice| wrap(&advice.sentence)));
        paragraphs.push(format!("{heading}:\n{}", sentences.join("\n")));
    }

    for cells in results.cells.chunk_by(|a, b| title(a) == title(b)) {
        for system in [System::Minikafka, System::Kafka] {
            let mut curves = curves(cells);
            curves.retain(|curve| curve[0].rate(system).is_some());
            paragraphs.extend(curves.chunks(MAX_COLUMNS).map(|curves| rates_table(curves, system)));
        }
    }

    let has_mark = paragraphs.iter().any(|paragraph| paragraph.contains('*'));
    paragraphs.push(if is_verbose {
        format!("{}\n{}", details_table(&results.cells), slow_source_text(&results.slow_source))
    } else if has_mark {
        format!("{ADVICE_LEGEND}\n{VERBOSE_HINT}")
    } else {
        VERBOSE_HINT.to_owned()
    });
    paragraphs.join("\n\n")
}

/// Formats an estimated time for a progress line: in tens of seconds up to 90 s, and otherwise in minutes.
pub(super) fn roughly(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..=90 => format!("{} s", seconds.max(1).next_multiple_of(10)),
        seconds => format!("{} min", (seconds + 30) / 60),
    }
}

/// Breaks a sentence into lines, and indents those after the first.
fn wrap(sentence: &str) -> String {
    let options = textwrap::Options::new(WIDTH).subsequent_indent("    ").break_words(false);
    textwrap::fill(sentence, options.word_splitter(textwrap::WordSplitter::NoHyphenation))
}

/// Formats a table of median rates, with a row for each setting and a column for each curve.
fn rates_table(curves: &[Vec<&CellResult>], system: System) -> String {
    let mut table = comfy_table::Table::new();
    let column = |cell: &CellResult| {
        format!("{} ms{}", cell.rtt_ms, if cell.is_hashed() { ",\nKafka's hash" } else { "" })
    };
    let header = std::iter::once(String::new()).chain(curves.iter().map(|curve| column(curve[0])));
    table.load_style(comfy_table::presets::NOTHING).set_header(header);

    let setting = |cell: &CellResult| (cell.in_flight, cell.threads);
    let settings = BTreeSet::from_iter(curves.iter().flatten().map(|cell| setting(cell)));
    let varies_window = settings.iter().any(|(in_flight, _)| *in_flight > 1);
    for row @ (in_flight, threads) in settings {
        let rate = |curve: &Vec<&CellResult>| {
            let cell = curve.iter().find(|cell| setting(cell) == row)?;
            let mark = if is_advised(cell, curve, system) { " *" } else { "" };
            Some(format!("{:.0}{mark}", cell.rate(system)?.median))
        };
        let window = if varies_window { format!(" x {in_flight}") } else { String::new() };
        let name = thread_count(threads) + &window;
        table
            .add_row(std::iter::once(name).chain(curves.iter().map(|curve| rate(curve).unwrap_or_default())));
    }

    let legend = if varies_window { " (threads x in flight)" } else { "" };
    format!("MB/s of {}: {}{legend}\n{}", system.to_text(), title(curves[0][0]), table.trim_fmt())
}

/// Formats the table of `--verbose`, with one row for each cell.
fn details_table(cells: &[CellResult]) -> String {
    let mut table = comfy_table::Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header([
        "threads",
        "in flight",
        "round trip",
        "partitions",
        "response",
        "spread",
        "MB/s",
        "CPU %",
        "busiest thread %",
        "threads with partitions",
        "steady p50 / p99 ms",
        "limited by",
    ]);
    for cell in cells {
        table.add_row([
            cell.threads.to_string(),
            cell.in_flight.to_string(),
            format!("{} ms", cell.rtt_ms),
            cell.partitions.to_string(),
            size(cell.response_bytes),
            cell.spread.value().to_owned(),
            rate_text(cell),
            cell.figures.cpu_percent.with_range(0),
            cell.figures.busiest_thread_percent.with_range(0),
            cell.figures.threads_with_partitions.with_range(0),
            steady_text(cell),
            cell.limit.short.clone(),
        ]);
    }
    table.to_string()
}

fn slow_source_text(measured: &SlowSource) -> String {
    format!(
        "One slow source, measured apart with 2 threads, 1 fetch in flight and 256 KiB responses:\n\
         with a {} ms delay on broker 1: partitions of broker 2 catch up at {:.0} MB/s ({:.0} without the \
         delay), those of broker 1 at {:.0} MB/s ({:.0} without)",
        measured.rtt_ms, measured.slow.second, measured.near.second, measured.slow.first, measured.near.first,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::ThreadSpread;

    #[test]
    fn the_advice_comes_first_and_everything_fits() {
        let mut results = Results::default();
        for (rtt_ms, in_flight, threads) in
            (0..12).flat_map(|rtt| [(rtt, 1, 1), (rtt, 1, 64), (rtt, 64, 1), (rtt, 64, 64)])
        {
            let mut cell = CellResult::example(threads, rtt_ms * 100, 100.0 * (threads * in_flight) as f64);
            cell.runs.kafka = vec![50.0];
            results.cells.push(CellResult { in_flight, spread: ThreadSpread::Kafka, ..cell });
        }

        let text = text(&results, false);
        assert!(text.starts_with("For minikafka:\n0 ms, 96 partitions"), "{text}");
        assert!(text.lines().all(|line| line.len() <= WIDTH), "{text}");
        assert!(text.contains(" 1 thread x 1 ") && text.contains("409600 *"), "{text}");
        assert!(!text.contains("busiest thread") && super::text(&results, true).contains("busiest thread"));
    }
}
