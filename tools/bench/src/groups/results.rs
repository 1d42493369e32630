//! The results of the group benchmark, as JSON, a table and Markdown.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::subject::HEARTBEAT_MS;
use crate::args::System;
use crate::metrics::{format_metric, spread};

const HEADER: [&str; 4] = ["metric", "minikafka", "Apache Kafka", "ratio"];

#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    pub(super) schema: u8,
    pub(super) bench: String,
    pub(super) machine: Value,
    pub(super) kafka_version: String,
    pub(super) command: String,
    pub(super) metrics: Vec<Metric>,
}

/// The runs of one measurement. Runs with the same index are a pair.
#[derive(Serialize, Deserialize)]
pub(super) struct Metric {
    name: String,
    higher_is_better: bool,
    minikafka: Vec<f64>,
    kafka: Vec<f64>,
}

impl Metric {
    pub(super) fn cost(name: impl Into<String>) -> Metric {
        Metric { name: name.into(), higher_is_better: false, minikafka: Vec::new(), kafka: Vec::new() }
    }

    pub(super) fn rate(name: &str) -> Metric {
        Metric { higher_is_better: true, ..Metric::cost(name) }
    }

    pub(super) fn add(&mut self, system: System, value: f64) {
        match system {
            System::Minikafka => self.minikafka.push(value),
            System::Kafka => self.kafka.push(value),
        }
    }

    pub(super) fn row(&self) -> [String; 4] {
        let ratio =
            |(ours, kafka): (&f64, &f64)| if self.higher_is_better { ours / kafka } else { kafka / ours };
        let ratios: Vec<f64> = self.minikafka.iter().zip(&self.kafka).map(ratio).collect();
        let disagree = ratios.iter().any(|ratio| *ratio < 1.0) && ratios.iter().any(|ratio| *ratio > 1.0);
        let remark = if disagree { ", inconclusive" } else { "" };
        [
            self.name.clone(),
            summary(&self.minikafka, 0),
            summary(&self.kafka, 0),
            summary(&ratios, 2) + remark,
        ]
    }
}

fn summary(runs: &[f64], digits: usize) -> String {
    let runs: Vec<Value> = runs.iter().copied().map(Value::from).collect();
    if runs.is_empty() { "-".to_owned() } else { format_metric(&spread(&runs), "", digits) }
}

impl Results {
    pub(super) fn table(&self) -> String {
        comfy_table::Table::new()
            .load_style(comfy_table::presets::NOTHING)
            .set_header(HEADER)
            .add_rows(self.metrics.iter().map(Metric::row))
            .trim_fmt()
    }

    pub(crate) fn markdown(&self) -> String {
        let Results { kafka_version, command, .. } = self;
        let rows: String =
            self.metrics.iter().map(|metric| format!("| {} |\n", metric.row().join(" | "))).collect();
        format!(
            "\n## Consumer groups compared with Apache Kafka {kafka_version}\n\n\
             `{command}`\n\n\
             Both clusters run at once, each with three controllers, three brokers and\n\
             min.insync.replicas=2. After a warm-up, the minikafka client measures them alternately. The\n\
             ratio is taken per pair of runs, and above 1 it favours minikafka.\n\n\
             - Memory is that of the largest broker, with the offsets topic and no load yet. Kafka has\n  \
             its default heap of 1 GiB.\n\
             - Each committer has its own group and connection, and commits one offset at a time.\n\
             - A rebalance lasts from the last member joining until all are assigned. It includes\n  \
             waiting for heartbeats, which are {HEARTBEAT_MS} ms apart.\n\
             - Loading lasts from a leader election of the partition that holds all the offsets until the\n  \
             new coordinator returns them.\n\n\
             | {} |\n|---|---|---|---|\n{rows}",
            HEADER.join(" | ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_paired_and_flagged_when_they_disagree() {
        let ratio = |metric, kafka: [f64; 3]| {
            Metric { minikafka: vec![2.0, 8.0, 4.0], kafka: kafka.into(), ..metric }.row()[3].clone()
        };
        assert_eq!(ratio(Metric::rate(""), [1.0, 2.0, 2.0]), "2.00 (2.00-4.00)");
        assert_eq!(ratio(Metric::cost(""), [4.0, 4.0, 12.0]), "2.00 (0.50-3.00), inconclusive");
    }
}
