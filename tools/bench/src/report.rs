//! `minikafka bench report`: renders JSON results as Markdown.

use std::fmt::Write;

use minikafka_command::{Failure, Outcome, print_line, read_text};
use serde::Deserialize;
use serde_json::Value;

use crate::args::Report;
use crate::groups;
use crate::metrics::format_metric;

const HEAD: &str = "# Performance

`minikafka bench report` generates this page from the results in [performance/](performance/).
`tests/performance/run` repeats the measurements.

Each figure is a median, with the minimum and maximum in parentheses. 1 MB is 10^6 bytes of record values.
The load generator, brokers and controllers share one machine, so ratios and CPU time are more meaningful
than absolute rates. At a fixed rate, latency is measured from the time at which a record was scheduled.
";

/// Reads the files and prints the page.
pub(crate) fn report(args: &Report) -> Outcome {
    let mut page = HEAD.to_owned();
    for path in &args.files {
        let named = |error: String| Failure::usage(format!("{}: {error}", path.display()));
        let text = read_text(path).map_err(|error| named(error.to_string()))?;
        let one: Value = serde_json::from_str(&text).map_err(|error| named(error.to_string()))?;
        page.push_str(&section(&one).ok_or_else(|| {
            named("expected the --json output of bench compare, failover, fetchers or groups".to_owned())
        })?);
    }
    print_line(page.trim_end())
}

fn section(found: &Value) -> Option<String> {
    let text = match found["bench"].as_str()? {
        "compare" => compare(found),
        "failover" => failover(found),
        "fetchers" => fetchers(found),
        "groups" => groups::Results::deserialize(found).ok()?.markdown(),
        "stock-client" => stock_client(found),
        _ => return None,
    };
    Some(text + &machine(&found["machine"]))
}

fn machine(machine: &Value) -> String {
    if machine.is_null() {
        return String::new();
    }
    let text = |name: &str| machine[name].to_string().replace('"', "");
    format!(
        "\n{}, {} cores, {} GiB, kernel {}; {} % CPU steal time; minikafka {}; {} UTC.\n",
        text("processor"),
        text("cores"),
        text("memory_gib"),
        text("kernel"),
        text("stolen_percent"),
        text("version"),
        text("at").split(',').next().unwrap_or_default()
    )
}

/// A system that is slower by this factor has not sustained the rate, so its latencies are meaningless.
const BEHIND: f64 = 1.1;

fn compare(found: &Value) -> String {
    let (ours, kafka) = (&found["systems"]["minikafka"], &found["systems"]["kafka"]);
    let seconds = found["seconds"].as_f64().unwrap_or(0.0);
    let mut text = format!(
        "\n## Writes compared with Apache Kafka {}\n\n\
         `minikafka bench compare --repeat {} --duration {seconds}s --json` runs each system in turn with \
         three controllers and three brokers. One producer (the minikafka client) writes to six partitions \
         with three replicas, acks=all and min.insync.replicas=2. Measurement starts once retention is \
         deleting segments. Kafka is also warmed up until its throughput stops rising; its results depend \
         strongly on JIT compilation. A ratio above 1 favours minikafka.\n\n\
         | workload | metric | minikafka | Apache Kafka | ratio |\n|---|---|---|---|---|\n",
        found["kafka_version"].as_str().unwrap_or_default(),
        found["repeat"],
    );
    for (name, row) in ours["rows"].as_object().into_iter().flatten() {
        let other = &kafka["rows"][name];
        let is_paced = name.contains("MB/s");
        let is_single = name.contains("at a time");
        let metrics: &[(&str, &str, usize, bool)] = if is_paced || is_single {
            &[("p50 ms", "/latency_ms/p50", 2, true), ("p99 ms", "/latency_ms/p99", 2, true)]
        } else {
            &[
                ("MB/s", "/mb_per_s", 0, false),
                ("records/s", "/records_per_s", 0, false),
                ("CPU s/GB of the brokers", "/cpu_s_per_gb/brokers", 2, true),
            ]
        };
        if is_paced && ratio(row, other, "/mb_per_s", false).is_some_and(|times| times > BEHIND) {
            let kept = format_metric(other, "/mb_per_s", 0);
            let (p50, p99) =
                (format_metric(row, "/latency_ms/p50", 2), format_metric(row, "/latency_ms/p99", 2));
            let _ = writeln!(
                text,
                "| {name} | p50 and p99 ms | {p50}, {p99} | does not keep up: {kept} MB/s | - |"
            );
            continue;
        }
        for (unit, path, digits, less_is_better) in metrics {
            let (one, two) = (format_metric(row, path, *digits), format_optional(other, path, *digits));
            let _ = writeln!(
                text,
                "| {name} | {unit} | {one} | {two} | {} |",
                times(row, other, path, *less_is_better)
            );
        }
    }
    for (name, path, digits) in [
        ("start to the first acknowledged write, s", "/start/first_write_s", 2),
        ("memory of an idle broker, MB", "/start/idle_broker_mb", 0),
    ] {
        let (one, two) = (format_metric(ours, path, digits), format_optional(kafka, path, digits));
        let _ = writeln!(text, "| {name} | | {one} | {two} | {} |", times(ours, kafka, path, true));
    }
    text
}

fn format_optional(spread: &Value, path: &str, digits: usize) -> String {
    if spread.pointer(path).is_some() { format_metric(spread, path, digits) } else { "-".to_owned() }
}

/// Returns the ratio of the medians, oriented so that a value above 1 favours `ours`.
fn ratio(ours: &Value, other: &Value, path: &str, less_is_better: bool) -> Option<f64> {
    let median = |spread: &Value| spread.pointer(&format!("{path}/median"))?.as_f64();
    let (ours, other) = (median(ours)?, median(other)?);
    let ratio = if less_is_better { other / ours } else { ours / other };
    ratio.is_finite().then_some(ratio)
}

fn times(ours: &Value, other: &Value, path: &str, less_is_better: bool) -> String {
    ratio(ours, other, path, less_is_better).map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.1}"))
}

fn failover(found: &Value) -> String {
    let mut text = "\n## Failover\n\n\
        `minikafka bench failover --json` writes one record at a time to each of three partitions with \
        acks=all, and stops or kills a node. Times are in milliseconds.\n\n\
        | event | metric | trials | median | p90 | p99 | max |\n|---|---|---|---|---|---|---|\n"
        .to_owned();
    for result in found["results"].as_array().into_iter().flatten() {
        for (field, name) in [
            ("without_writes_ms", "longest gap between writes"),
            ("topic_created_ms", "time to create a topic"),
        ] {
            let part = |which: &str| result[field][which].as_f64();
            if let Some(median) = part("median") {
                let number = |which: &str| part(which).unwrap_or(0.0);
                let _ = writeln!(
                    text,
                    "| {} | {name} | {} | {median:.0} | {:.0} | {:.0} | {:.0} |",
                    result["event"].as_str().unwrap_or_default(),
                    result[field]["trials"],
                    number("p90"),
                    number("p99"),
                    number("max"),
                );
            }
        }
    }
    text
}

fn stock_client(found: &Value) -> String {
    let text = |name: &str| found[name].as_str().unwrap_or_default();
    format!(
        "\n## Writes from a standard client\n\n\
         `tests/performance/stock_client.py`: {} with its defaults and acks=all, {} B records, {} runs of \
         {} s, with the same cluster and topic layout.\n\n\
         {} MB/s, {} records/s.\n",
        text("client"),
        found["record_bytes"],
        found["repeat"],
        found["seconds"],
        format_metric(&found["spread"], "/mb_per_s", 0),
        format_metric(&found["spread"], "/records_per_s", 0),
    )
}

fn fetchers(found: &Value) -> String {
    let mut text = format!(
        "\n## Fetcher threads\n\n\
         `minikafka bench fetchers --repeat {} --volume {}` measures how fast a follower with an empty \
         disk replicates {} MB from two leaders. See also the [charts](performance/fetchers.html).\n\n\
         | threads | round trip | partitions | response size | spread | MB/s | limited by |\n\
         |---|---|---|---|---|---|---|\n",
        found["repeat"], found["volume_mb"], found["volume_mb"],
    );
    for cell in found["cells"].as_array().into_iter().flatten() {
        let _ = writeln!(
            text,
            "| {} | {} ms | {} | {} KiB | {} | {} | {} |",
            cell["threads"],
            cell["rtt_ms"],
            cell["partitions"],
            cell["response_bytes"].as_u64().unwrap_or(0) / 1024,
            cell["spread"].as_str().unwrap_or_default(),
            format_metric(&cell["figures"], "/mb_per_s", 0),
            cell["limit"]["short"].as_str().unwrap_or_default(),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_comparison_shows_ratios() {
        let one = |value: f64| json!({"median": value, "min": value, "max": value});
        let system = |rate: f64| {
            json!({
                "start": {"first_write_s": one(100.0 / rate)},
                "rows": {"1 KiB": {"mb_per_s": one(rate)}}
            })
        };
        let found =
            json!({"bench": "compare", "systems": {"minikafka": system(300.0), "kafka": system(100.0)}});
        let text = section(&found).expect("known");
        assert!(text.contains("| 1 KiB | MB/s | 300 (300-300) | 100 (100-100) | 3.0 |"), "{text}");
        assert!(text.contains("write, s | | 0.33 (0.33-0.33) | 1.00 (1.00-1.00) | 3.0 |"), "{text}");
        assert!(section(&json!({"bench": "wonder"})).is_none());
    }
}
