//! Renders the results of `bench fetchers` as a self-contained HTML page. A *cell* is one measured
//! combination of parameters.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::advice::{agree, by_system, steady_text};
use super::cell::size;
use super::results::{CellResult, Results, SlowSource};
use crate::args::System;
use crate::chart::{Chart, Curve, Line, Point, escape};
use crate::machine::UNOPTIMISED_NOTICE;
use crate::paired::Summary;
use crate::table::optional;

const STYLE: &str = include_str!("../page.css");

/// Splits the cells by partition count and response size, and draws each part.
pub(super) fn charts(cells: &[CellResult]) -> impl Iterator<Item = (Chart, &[CellResult])> {
    cells.chunk_by(|a, b| title(a) == title(b)).map(|cells| (chart(cells), cells))
}

/// Returns the heading of the chart that shows a cell. Consecutive cells with the same heading share a chart.
pub(super) fn title(cell: &CellResult) -> String {
    format!("{} partitions, {}", cell.partitions, cell.fetch_size())
}

/// One section for each chart, with the advice that follows from it.
fn chart_sections(cells: &[CellResult]) -> String {
    let mut body = String::new();
    for (chart, cells) in charts(cells) {
        let mut advice = String::new();
        for (heading, items) in by_system(cells) {
            let items: String = items.iter().map(|it| format!("<li>{}", escape(&it.sentence))).collect();
            let _ = write!(advice, "<h3>{heading}</h3><ul>{items}</ul>");
        }
        let _ = write!(
            body,
            "<section><h2>{}</h2><div class=\"wide\">{}</div>{advice}</section>",
            title(&cells[0]),
            chart.svg(),
        );
    }
    body
}

/// Renders the complete page: an explanation, the charts with their advice, and a table of all cells.
pub(crate) fn page(report: &Results) -> String {
    let cells = &report.cells;
    let body = chart_sections(cells);
    let machine = &report.machine;
    let notice =
        if machine.unoptimised { format!("<p><b>{UNOPTIMISED_NOTICE}</b></p>") } else { String::new() };

    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width\"><title>How many fetcher \
         threads?</title><style>{STYLE}</style><main><h1>How many fetcher threads?</h1>{notice}\
         <p><b>Rule of thumb:</b> add threads while the follower waits for the network, and stop when the \
         CPU is busy. Each thread has \
         one fetch in flight, unless minikafka.replica.fetch.max.in.flight allows more, so</p><p class=\"law\">rate \
         &le; threads with partitions &times; fetches in flight &times; response size / \
         (round trip + service time)</p><p>Each partition adds at most replica.fetch.max.bytes to a response. \
         The longer the round trip and the smaller the responses, the more \
         threads are needed. num.replica.fetchers counts the threads for each leader.</p><p>Here a follower with \
         an empty disk copies up to {} MB from two leaders. The advice names the fewest threads that come within \
         15 % of the best rate. More threads are not advised for a gain that may be noise. \
         Where the CPU is the limit, a machine with more cores may use more threads. {} Bars span \
         the minimum and maximum of the runs ({}).</p>{body}{}{}<p class=\"machine\">{}; {} % CPU \
         steal time; {}. Leaders, follower and controller share \
         the machine; a proxy adds the round-trip time.</p></main></html>\n",
        report.volume_mb,
        line_styles(cells),
        report.repeat,
        slow_source(&report.slow_source),
        table(cells),
        escape(&machine.setup()),
        optional(machine.stolen_percent, 0),
        escape(machine.date()),
    )
}

/// Returns the legend for the line styles that the charts use.
fn line_styles(cells: &[CellResult]) -> String {
    let mut text = "Solid lines are minikafka.".to_owned();
    if cells.iter().any(|cell| cell.is_hashed()) {
        text +=
            " Dashed lines are minikafka assigning partitions by Kafka's hash, which can leave threads idle.";
    }
    if cells.iter().any(|cell| cell.rate(System::Kafka).is_some()) {
        text += " Dotted lines are Apache Kafka.";
    }
    text
}

/// The parameters that decide a curve's colour.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    rtt_ms: u64,
    /// The thread count, if the x-axis shows the fetches in flight instead of the threads.
    threads: Option<u64>,
}

impl std::fmt::Display for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ms", self.rtt_ms)?;
        match self.threads {
            Some(count) if count > 1 => write!(f, ", {count} threads"),
            _ => Ok(()),
        }
    }
}

/// Builds one curve per round-trip time, assignment strategy and system. If the fetches in flight vary,
/// they take the x-axis, and each thread count has its own curves.
fn chart(cells: &[CellResult]) -> Chart {
    let by_window = cells.iter().any(|cell| cell.in_flight != cells[0].in_flight);
    let mut curves: BTreeMap<(Group, Line), Vec<Point>> = BTreeMap::new();
    for cell in cells {
        let line = if cell.is_hashed() { Line::Dashed } else { Line::Solid };
        // Kafka gets one curve, however many assignment strategies minikafka has.
        let kafka = if cell.spread == cells[0].spread { cell.rate(System::Kafka) } else { None };
        let x = if by_window { cell.in_flight } else { cell.threads };
        let group = Group { rtt_ms: cell.rtt_ms, threads: by_window.then_some(cell.threads) };
        for (line, rate) in [(line, cell.rate(System::Minikafka)), (Line::Dotted, kafka)] {
            if let Some(Summary { median, min, max }) = rate {
                let point = Point { x, y: median, min, max };
                curves.entry((group, line)).or_default().push(point);
            }
        }
    }

    let mut colors: Vec<Group> = curves.keys().map(|(group, _)| *group).collect();
    colors.dedup();
    let color = |group: Group| colors.iter().position(|known| *known == group).unwrap_or(0);
    let drawn: Vec<Curve> = curves
        .into_iter()
        .map(|((group, line), points)| Curve {
            name: match line {
                Line::Solid => format!("{group}, minikafka"),
                Line::Dashed => format!("{group}, minikafka, hashed"),
                Line::Dotted => format!("{group}, Apache Kafka"),
            },
            color: color(group),
            line,
            points,
        })
        .collect();

    let x_label =
        if by_window { "fetches in flight; for Kafka, times the fetch size" } else { "num.replica.fetchers" };
    Chart {
        x_label: x_label.to_owned(),
        y_label: format!("MB/s, logarithmic; {}", title(&cells[0])),
        curves: drawn,
    }
}

/// Renders the section that shows how a delay on one leader affects the rates from both leaders.
fn slow_source(measured: &SlowSource) -> String {
    format!(
        "<section><h2>One slow source</h2><p>Each leader has fetcher threads of its own. With leader 1 {} \
         ms away, its partitions catch up with {:.0} MB/s instead of {:.0}; those of leader 2 with {:.0}, \
         compared with {:.0} without the delay.</p></section>",
        measured.rtt_ms, measured.slow.first, measured.near.first, measured.slow.second, measured.near.second,
    )
}

/// Renders the section with one table row for each cell.
fn table(cells: &[CellResult]) -> String {
    let has_kafka = cells.iter().any(|cell| cell.rate(System::Kafka).is_some());
    let rate_text = |rate: Option<Summary>| {
        let doubt = if rate.is_none_or(agree) { "" } else { " ?" };
        format!("{}{doubt}", optional(rate, 0))
    };

    let mut rows = String::new();
    for cell in cells {
        let spread = escape(cell.spread.value());
        let kafka = if has_kafka {
            format!("<td>{}<td>{}", rate_text(cell.rate(System::Kafka)), optional(cell.ratio(), 2))
        } else {
            String::new()
        };
        let _ = write!(
            rows,
            "<tr><td>{}<td>{}<td>{} ms<td>{}<td>{}<td>{spread}<td>{}{kafka}<td>{:.0}<td>{:.0}<td>{:.0} of {}\
             <td>{}<td class=\"text\">{}",
            cell.threads,
            cell.in_flight,
            cell.rtt_ms,
            cell.partitions,
            size(cell.response_bytes),
            rate_text(cell.rate(System::Minikafka)),
            cell.figures.cpu_percent.median,
            cell.figures.busiest_thread_percent.median,
            cell.figures.threads_with_partitions.median,
            // The follower has `cell.threads` threads for each of the two leaders.
            cell.threads.saturating_mul(2),
            steady_text(cell),
            escape(&cell.limit.sentence),
        );
    }

    let kafka = if has_kafka { "<th>Kafka MB/s<th>ratio" } else { "" };
    format!(
        "<section><h2>Every combination</h2><div class=\"wide\"><table><tr><th>threads<th>in flight<th>round trip\
         <th>partitions<th>response<th>spread<th>minikafka MB/s{kafka}<th>CPU %<th>busiest thread %<th>threads with \
         partitions<th>steady write p50 / p99 ms<th class=\"text\">bottleneck{rows}</table></div><p>A question \
         mark follows a rate whose runs differ by more than 15 %. The columns from CPU on describe minikafka. \
         Steady write: acks=all at 2000 records a second once the follower was in sync, from the moment each \
         record was due.</p></section>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_self_contained() {
        let mut cells = vec![CellResult::example(1, 20, 21.0), CellResult::example(8, 20, 160.0)];
        cells[0].limit.sentence = "a < b".to_owned();
        let report = Results { cells, ..Results::default() };
        let page = page(&report);
        assert!(page.contains("use num.replica.fetchers=8") && page.contains("a &lt; b"));
        assert!(
            !page.contains("Apache Kafka") && !page.contains("Dashed"),
            "the page shows measured results only"
        );
        assert!(!page.contains("http://") && !page.contains("https://") && !page.contains("<script"));
    }
}
