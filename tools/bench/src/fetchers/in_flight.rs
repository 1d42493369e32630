//! The table that compares numbers of fetches in flight.

use serde_json::Value;

use super::advice::{conditions, in_flight, kafka_rate, rate, ratio, runs};
use crate::metrics::format_metric;
use crate::paired::Ratio;
use crate::table::{Table, optional};

/// `None` if every cell has one fetch in flight.
pub(crate) fn in_flight_table(cells: &[Value]) -> Option<Table> {
    let row = |cell: &Value| {
        let is_alike =
            |other: &&Value| conditions(other) == conditions(cell) && other["threads"] == cell["threads"];
        let default = cells.iter().filter(is_alike).find(|other| in_flight(other) == 1);
        let over_default =
            |system| default.and_then(|it| Ratio::of(&runs(cell, "minikafka"), &runs(it, system)));
        let latency = |of: Option<&Value>| {
            of.map_or("-".to_owned(), |it| {
                ["/p50", "/p99"].map(|path| format_metric(it, path, 1)).join(" / ")
            })
        };
        vec![
            conditions(cell),
            format!("{} x {}", cell["threads"], in_flight(cell)),
            optional(rate(cell), 0),
            optional(over_default("minikafka"), 2),
            optional(over_default("kafka"), 2),
            optional(kafka_rate(cell), 0),
            optional(ratio(cell), 2),
            latency(cell.pointer("/figures/steady_latency_ms")),
            latency(cell.get("kafka_steady_latency_ms")),
        ]
    };
    let header = vec![
        "conditions",
        "threads x in flight",
        "minikafka MB/s",
        "over one in flight",
        "over Kafka at equal settings",
        "Kafka MB/s at equal bytes",
        "over that",
        "write p50 / p99 ms",
        "Kafka's",
    ];
    cells
        .iter()
        .any(|cell| in_flight(cell) > 1)
        .then(|| Table { header, rows: cells.iter().map(row).collect() })
}
