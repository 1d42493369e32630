//! The results of the group benchmark, as JSON, a table and Markdown.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::subject::HEARTBEAT_MS;
use crate::args::System;
use crate::paired::{Ratio, Summary};
use crate::table::{Table, optional};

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

    pub(super) fn row(&self) -> Vec<String> {
        let [ours, kafka] = [&self.minikafka, &self.kafka].map(|runs| optional(Summary::of(runs), 0));
        let ratio = Ratio::lead(&self.minikafka, &self.kafka, self.higher_is_better);
        vec![self.name.clone(), ours, kafka, optional(ratio, 2)]
    }
}

impl Results {
    pub(super) fn table(&self) -> Table {
        Table {
            header: vec!["metric", "minikafka", "Apache Kafka", "ratio"],
            rows: self.metrics.iter().map(Metric::row).collect(),
        }
    }

    pub(crate) fn markdown(&self) -> String {
        format!(
            "## Consumer groups\n\n{}\n\
             Memory is that of the largest broker, with the offsets topic. Each committer has its own group\n\
             and connection, and commits one offset at a time. A rebalance lasts from the last join until\n\
             all members are assigned, with heartbeats {HEARTBEAT_MS} ms apart. Loading lasts from a leader\n\
             election until the new coordinator returns the offsets.\n",
            self.table().markdown()
        )
    }
}
