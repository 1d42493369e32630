//! Renders the results as a self-contained HTML page.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::Value;

use super::advice::{agree, by_system, in_flight, kafka_rate, rate, ratio, steady_text};
use crate::chart::{Chart, Curve, Line, Point, escape};
use crate::paired::Summary;
use crate::table::optional;

const STYLE: &str = include_str!("../page.css");

/// Splits the cells by partition count and response size, and draws each part.
pub(crate) fn charts(cells: &[Value]) -> impl Iterator<Item = (Chart, &[Value])> {
    cells.chunk_by(|a, b| title(a) == title(b)).map(|cells| (chart(cells), cells))
}

fn title(cell: &Value) -> String {
    format!(
        "{} partitions, responses of at most {}",
        number(cell, "partitions"),
        size(number(cell, "response_bytes"))
    )
}

pub(crate) fn page(report: &Value) -> String {
    let cells = report["cells"].as_array().map_or(&[][..], Vec::as_slice);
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
    let machine = &report["machine"];
    let text = |name: &str| escape(&machine[name].to_string().replace('"', ""));
    format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width\"><title>How many fetcher \
         threads?</title><style>{STYLE}</style><main><h1>How many fetcher threads?</h1><p><b>Rule of thumb:</b> \
         add threads while the follower waits for the network, and stop when the CPU is busy. Each thread has \
         one fetch in flight, unless minikafka.replica.fetch.max.in.flight allows more, so</p><p class=\"law\">rate \
         &le; threads with partitions &times; fetches in flight &times; response size / \
         (round trip + service time)</p><p>The longer the round trip and the smaller the responses, the more \
         threads are needed. num.replica.fetchers counts the threads for each leader.</p><p>Here a follower with \
         an empty disk copies up to {} MB from two leaders. The advice names the fewest threads within 15 % of \
         the best rate. Where the CPU is the limit, a machine with more cores may use more threads. {} Bars span \
         the minimum and maximum of the runs ({}).</p>{body}{}{}<p class=\"machine\">{}, {} cores, {} \
         GiB, kernel {}; {} % CPU steal time; minikafka {}; {} UTC. Leaders, follower and controller share \
         the machine; a proxy adds the round-trip time.</p></main></html>\n",
        number(report, "volume_mb"),
        line_styles(cells),
        number(report, "repeat"),
        slow_source(&report["slow_source"]),
        table(cells),
        text("processor"),
        text("cores"),
        text("memory_gib"),
        text("kernel"),
        text("stolen_percent"),
        text("version"),
        text("at").split(',').next().unwrap_or_default(),
    )
}

/// Explains only the line styles that the charts use.
fn line_styles(cells: &[Value]) -> String {
    let mut text = "Solid lines are minikafka.".to_owned();
    if cells.iter().any(|cell| cell["spread"] == "kafka") {
        text +=
            " Dashed lines are minikafka assigning partitions by Kafka's hash, which can leave threads idle.";
    }
    if cells.iter().any(|cell| kafka_rate(cell).is_some()) {
        text += " Dotted lines are Apache Kafka.";
    }
    text
}

fn number(cell: &Value, name: &str) -> u64 {
    cell[name].as_u64().unwrap_or(0)
}

fn figure(cell: &Value, path: &str) -> f64 {
    cell.pointer(&format!("/figures/{path}")).and_then(Value::as_f64).unwrap_or(0.0)
}

fn size(bytes: u64) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{} KiB", bytes >> 10) }
}

/// The curves of one colour.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    rtt_ms: u64,
    threads: Option<u64>,
}

impl std::fmt::Display for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ms", self.rtt_ms)?;
        self.threads.filter(|count| *count > 1).map_or(Ok(()), |count| write!(f, ", {count} threads"))
    }
}

/// Builds one curve per round-trip time, assignment strategy and system. If the fetches in flight vary,
/// they take the x-axis, and each thread count has its own curves.
fn chart(cells: &[Value]) -> Chart {
    let by_window = cells.iter().any(|cell| in_flight(cell) != in_flight(&cells[0]));
    let mut curves: BTreeMap<(Group, Line), Vec<Point>> = BTreeMap::new();
    for cell in cells {
        let line = if cell["spread"] == "kafka" { Line::Dashed } else { Line::Solid };
        let kafka = kafka_rate(cell).filter(|_| cell["spread"] == cells[0]["spread"]);
        for (line, rate) in [(line, rate(cell)), (Line::Dotted, kafka)] {
            if let Some(Summary { median, min, max }) = rate {
                let threads = number(cell, "threads");
                let point = Point {
                    x: if by_window { in_flight(cell) } else { threads },
                    y: median,
                    least: min,
                    most: max,
                };
                let group = Group { rtt_ms: number(cell, "rtt_ms"), threads: by_window.then_some(threads) };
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
    Chart {
        x_label: if by_window {
            "fetches in flight; for Kafka, times the fetch size"
        } else {
            "num.replica.fetchers"
        }
        .to_owned(),
        y_label: format!("MB/s, logarithmic; {}", title(&cells[0])),
        curves: drawn,
    }
}

fn slow_source(found: &Value) -> String {
    let rate = |path: &str| found.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
    format!(
        "<section><h2>One slow source</h2><p>Each leader has fetcher threads of its own. With leader 1 {} \
         ms away, its partitions catch up with {:.0} MB/s instead of {:.0}; those of leader 2 with {:.0}, \
         compared with {:.0} without the delay.</p></section>",
        number(found, "rtt_ms"),
        rate("/slow/1"),
        rate("/near/1"),
        rate("/slow/2"),
        rate("/near/2"),
    )
}

fn table(cells: &[Value]) -> String {
    let has_kafka = cells.iter().any(|cell| kafka_rate(cell).is_some());
    let rate_text = |rate: Option<Summary>| {
        format!("{}{}", optional(rate, 0), if rate.is_none_or(agree) { "" } else { " ?" })
    };
    let mut rows = String::new();
    for cell in cells {
        let spread = escape(cell["spread"].as_str().unwrap_or_default());
        let kafka = if has_kafka {
            format!("<td>{}<td>{}", rate_text(kafka_rate(cell)), optional(ratio(cell), 2))
        } else {
            String::new()
        };
        let _ = write!(
            rows,
            "<tr><td>{}<td>{}<td>{} ms<td>{}<td>{}<td>{spread}<td>{}{kafka}<td>{:.0}<td>{:.0}<td>{:.0} of {}\
             <td>{}<td class=\"text\">{}",
            number(cell, "threads"),
            in_flight(cell),
            number(cell, "rtt_ms"),
            number(cell, "partitions"),
            size(number(cell, "response_bytes")),
            rate_text(rate(cell)),
            figure(cell, "cpu_percent/median"),
            figure(cell, "busiest_thread_percent/median"),
            figure(cell, "threads_with_partitions/median"),
            2 * number(cell, "threads"),
            steady_text(cell),
            escape(cell["limit"]["sentence"].as_str().unwrap_or_default()),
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
    use serde_json::json;

    use super::*;

    #[test]
    fn the_page_is_self_contained() {
        let one = |value: f64| json!({"median": value, "min": value, "max": value});
        let cell = |threads: u64, rate: f64| {
            json!({
                "threads": threads,
                "rtt_ms": 20,
                "partitions": 96,
                "response_bytes": 262_144,
                "spread": "even",
                "figures": {"mb_per_s": one(rate), "threads_with_partitions": one(2.0 * threads as f64)},
                "limit": {"short": "round trip", "sentence": "a < b"},
            })
        };
        let report =
            json!({"cells": [cell(1, 21.0), cell(8, 160.0)], "machine": {}, "volume_mb": 256, "repeat": 1});
        let page = page(&report);
        assert!(page.contains("use num.replica.fetchers=8") && page.contains("a &lt; b"));
        assert!(
            !page.contains("Apache Kafka") && !page.contains("Dashed"),
            "the page shows measured results only"
        );
        assert!(!page.contains("http://") && !page.contains("https://") && !page.contains("<script"));
    }
}
