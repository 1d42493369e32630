//! Atomic counters and histograms, and their encoding for `/metrics`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use minikafka_model::metric::{Kind, Metric, TimeUnit};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// The `Content-Type` of [`Scrape::text`].
pub const METRICS_TEXT: &str = prometheus_text::CONTENT_TYPE;

/// A counter. An increment costs one atomic operation.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Adds one.
    pub fn one(&self) {
        self.add(1);
    }

    /// Adds `more`.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Upper bounds of the buckets of [`Times`], in microseconds.
const BOUNDS_US: [u64; 21] = [
    1, 5, 10, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// A lock-free histogram of durations.
#[derive(Debug, Default)]
pub struct Times {
    buckets: [Count; BOUNDS_US.len() + 1],
    sum_ns: Count,
}

impl Times {
    /// Records a duration.
    pub fn took(&self, span: Duration) {
        let ns = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| *bound * 1000 < ns);
        self.buckets[bucket].one();
        self.sum_ns.add(ns);
    }

    /// The current counts, with the bounds and the sum converted to `unit`.
    fn histogram(&self, unit: TimeUnit) -> Value {
        let per_us = match unit {
            TimeUnit::Milliseconds => 1e-3,
            TimeUnit::Seconds => 1e-6,
        };
        let bounds = BOUNDS_US.iter().map(|bound| *bound as f64 * per_us).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(self.buckets.iter().map(Count::get)).collect();
        Value::Histogram { sum: self.sum_ns.get() as f64 * per_us / 1000.0, buckets }
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Value {
    Integer(i64),
    Float(f64),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

/// The samples of one metric, each with its label names and values.
#[derive(Debug)]
struct Family {
    metric: &'static Metric,
    samples: Vec<(Vec<(&'static str, String)>, Value)>,
}

/// A snapshot of metrics. Several roles of a process can add to it.
#[derive(Debug, Default)]
pub struct Scrape {
    families: BTreeMap<&'static str, Family>,
}

impl Scrape {
    /// Adds an integer gauge or counter.
    pub fn put(&mut self, metric: &'static Metric, labels: &[&dyn fmt::Display], value: impl TryInto<i64>) {
        self.sample(metric, labels, Value::Integer(value.try_into().unwrap_or(i64::MAX)));
    }

    /// Adds a duration in seconds.
    pub fn seconds(&mut self, metric: &'static Metric, labels: &[&dyn fmt::Display], span: Duration) {
        self.sample(metric, labels, Value::Float(span.as_secs_f64()));
    }

    /// Adds a percentage as a ratio between 0 and 1.
    pub fn ratio(&mut self, metric: &'static Metric, labels: &[&dyn fmt::Display], percent: u8) {
        self.sample(metric, labels, Value::Float(f64::from(percent) / 100.0));
    }

    /// Adds a histogram, unless it is empty.
    pub fn times(&mut self, metric: &'static Metric, labels: &[&dyn fmt::Display], times: &Times) {
        if let Kind::Times(unit) = metric.kind
            && times.buckets.iter().any(|bucket| bucket.get() > 0)
        {
            self.sample(metric, labels, times.histogram(unit));
        }
    }

    fn sample(&mut self, metric: &'static Metric, labels: &[&dyn fmt::Display], value: Value) {
        debug_assert_eq!(labels.len(), metric.labels.len(), "labels of {}", metric.name);
        let labels = metric.labels.iter().copied().zip(labels.iter().map(ToString::to_string)).collect();
        let family =
            self.families.entry(metric.name).or_insert_with(|| Family { metric, samples: Vec::new() });
        family.samples.push((labels, value));
    }

    /// Encodes the metrics in the Prometheus text format.
    pub fn text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        // Writing to a string cannot fail. Metrics that cannot be encoded are omitted.
        if let Err(error) = prometheus_text::encode(&mut text, &registry) {
            tracing::error!("the metrics cannot be written: {error}");
        }
        text
    }
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { metric, samples } in self.families.values() {
            let kind = match metric.kind {
                Kind::Gauge => MetricType::Gauge,
                Kind::Counter => MetricType::Counter,
                Kind::Times(_) => MetricType::Histogram,
            };
            let mut family = encoder.encode_descriptor(metric.name, metric.meaning, None, kind)?;
            for (labels, value) in samples {
                if labels.is_empty() {
                    encode(&mut family, metric.kind, value)?;
                } else {
                    encode(&mut family.encode_family(labels)?, metric.kind, value)?;
                }
            }
        }
        Ok(())
    }
}

fn encode(encoder: &mut MetricEncoder<'_>, kind: Kind, value: &Value) -> fmt::Result {
    match (value, kind) {
        (Value::Integer(number), Kind::Counter) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(&u64::try_from(*number).unwrap_or(0), None)
        }
        (Value::Float(number), Kind::Counter) => encoder.encode_counter::<NoLabelSet, _, u64>(number, None),
        (Value::Integer(number), _) => encoder.encode_gauge(number),
        (Value::Float(number), _) => encoder.encode_gauge(number),
        (Value::Histogram { sum, buckets }, _) => {
            let count = buckets.iter().map(|(_, count)| count).sum();
            encoder.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
        }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::metric::{broker, controller};

    use super::*;

    #[test]
    fn a_scrape_as_text() {
        let mut scrape = Scrape::default();
        scrape.put(&broker::LEADERS, &[], 3);
        scrape.put(&broker::LOG_END, &[&"a\"b", &0], 7_i64);
        scrape.put(&broker::LOG_END, &[&"other", &1], 8_u64);
        scrape.put(&controller::UNCLEAN_ELECTIONS, &[], 2);
        scrape.seconds(&broker::FETCHER_BUSY, &[&"x", &1], Duration::from_millis(1500));
        let text = scrape.text();
        for line in [
            "# TYPE kafka_server_replicamanager_leadercount gauge",
            "kafka_server_replicamanager_leadercount 3",
            "kafka_log_log_logendoffset{topic=\"a\\\"b\",partition=\"0\"} 7",
            "kafka_log_log_logendoffset{topic=\"other\",partition=\"1\"} 8",
            "# TYPE kafka_controller_controllerstats_uncleanleaderelections_total counter",
            "kafka_controller_controllerstats_uncleanleaderelections_total 2",
            "minikafka_fetcher_busy_seconds_total{clientId=\"x\",source=\"1\"} 1.5",
        ] {
            assert!(text.lines().any(|it| it == line), "{line} is missing in:\n{text}");
        }
        assert_eq!(
            text.matches("# TYPE kafka_log_log_logendoffset ").count(),
            1,
            "a family is declared once"
        );
    }

    #[test]
    fn times_fall_into_their_buckets() {
        let times = Times::default();
        for us in [1, 900, 1000, 1001, 60_000_000] {
            times.took(Duration::from_micros(us));
        }
        let mut scrape = Scrape::default();
        scrape.times(&broker::REQUEST_TOTAL, &[&"Produce"], &times);
        scrape.times(&broker::REQUEST_LOCAL, &[&"Produce"], &Times::default());
        let text = scrape.text();
        for (bound, count) in [("0.001", 1), ("0.5", 1), ("1", 3), ("2.5", 4), ("30000", 4), ("+Inf", 5)] {
            let line = format!(
                "kafka_network_requestmetrics_totaltimems_bucket{{request=\"Produce\",le=\"{bound}\"}} {count}"
            );
            assert!(text.lines().any(|it| it == line), "{line} is missing in:\n{text}");
        }
        assert!(text.contains("_count{request=\"Produce\"} 5") && !text.contains("localtimems"), "{text}");
    }
}
