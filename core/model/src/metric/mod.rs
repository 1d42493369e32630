//! The names, labels and help texts of all metrics. `/metrics` exports only these,
//! `docs/reference/metrics.md` is generated from them, and the dashboard and alerts in `docs/grafana` are
//! checked against them.
//!
//! Metrics that Kafka also has keep their meaning and their JMX exporter name, for example
//! `kafka_server_replicamanager_leadercount`. The others start with `minikafka_`.

pub mod broker;
pub mod controller;
pub mod node;

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Goes up and down.
    Gauge,
    /// Increases until the process restarts. Its name ends in `_total`.
    Counter,
    /// A histogram of durations, with `_bucket`, `_sum` and `_count` series.
    Times(TimeUnit),
}

/// The unit of a histogram of times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeUnit {
    /// Kafka's unit.
    Milliseconds,
    /// Prometheus' unit, for the metrics that Kafka does not have.
    Seconds,
}

/// The definition of a metric.
#[derive(Debug, PartialEq, Eq)]
pub struct Metric {
    /// The exported name, without the suffix that the kind adds.
    pub name: &'static str,
    pub kind: Kind,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// The help text.
    pub meaning: &'static str,
}

impl Metric {
    /// Returns the series names as used in queries.
    pub fn series(&self) -> Vec<String> {
        let with = |suffix: &str| format!("{}{suffix}", self.name);
        match self.kind {
            Kind::Gauge => vec![with("")],
            Kind::Counter => vec![with("_total")],
            Kind::Times(_) => vec![with("_bucket"), with("_sum"), with("_count")],
        }
    }
}

/// Declares metrics as constants, and the list of them.
macro_rules! metrics {
    ($($(#[$more:meta])* $constant:ident = $kind:expr, $name:literal [$($label:literal)*] $meaning:literal;)*) => {
        $(
            #[doc = $meaning]
            pub const $constant: $crate::metric::Metric = $crate::metric::Metric {
                name: $name,
                kind: $kind,
                labels: &[$($label),*],
                meaning: $meaning,
            };
        )*
        /// All metrics of this module.
        pub const ALL: &[$crate::metric::Metric] = &[$($constant),*];
    };
}
pub(crate) use metrics;

/// Iterates over all metrics with the role that exports them.
pub fn all() -> impl Iterator<Item = (&'static str, &'static Metric)> {
    let of = |role, list: &'static [Metric]| list.iter().map(move |metric| (role, metric));
    of("every node", node::ALL).chain(of("brokers", broker::ALL)).chain(of("controllers", controller::ALL))
}

const INTRODUCTION: &str = "# Metrics\n\n\
     Generated from the lists in `core/model/src/metric`: `cargo run -p minikafka-model --example \
     metrics > docs/reference/metrics.md`.\n\n\
     A node serves `GET /metrics` in the Prometheus text format on its [HTTP port](http.md), which it \
     has only if `minikafka.http.listen` is set. A combined node exports the \
     metrics of both roles. Names and meanings follow Kafka's JMX exporter, except for those that \
     start with `minikafka_`.\n\n\
     Partition state is reported by the leader. When a partition loses its leader, \
     `UnderReplicatedPartitions` therefore *falls*, and only the controllers' \
     `OfflinePartitionsCount` shows it. See [grafana/](../grafana/) for a dashboard and alert rules.\n\n\
     A broker *hosts* its replicas, and *leads* some of them. The *committed ISR* is the one that the \
     controller has stored. The *effective* `min.insync.replicas` is capped at the replication factor.\n";

/// Generates `docs/reference/metrics.md`.
pub fn reference() -> String {
    let mut page = String::from(INTRODUCTION);
    let mut section = "";
    for (role, metric) in all() {
        if role != section {
            page.push_str(&format!("\n## Of {role}\n\n"));
            page.push_str("| metric | kind | labels | meaning |\n|---|---|---|---|\n");
            section = role;
        }
        page.push_str(&table_row(metric));
    }
    page
}

fn table_row(metric: &Metric) -> String {
    let (suffix, kind) = match metric.kind {
        Kind::Gauge => ("", "gauge"),
        Kind::Counter => ("_total", "counter"),
        Kind::Times(TimeUnit::Milliseconds) => ("", "histogram, ms"),
        Kind::Times(TimeUnit::Seconds) => ("", "histogram, s"),
    };
    format!("| `{}{suffix}` | {kind} | {} | {} |\n", metric.name, metric.labels.join(", "), metric.meaning)
}
