//! The results of `bench failover`, as JSON, text and Markdown.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::args::Event;
use crate::machine::Machine;
use crate::paired::median;
use crate::table::{Entry, Table};

#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    pub(super) schema: u8,
    pub(super) bench: String,
    pub(super) machine: Machine,
    #[serde(default)]
    pub(super) command: String,
    #[serde(default)]
    pub(super) node_config: Vec<(String, String)>,
    pub(super) results: Vec<EventResult>,
}

/// The distribution of each metric over the trials of one event.
#[derive(Serialize, Deserialize)]
pub(super) struct EventResult {
    event: String,
    /// The system that was measured. Only the events that delay a follower have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) system: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) straggler_ms: Option<u16>,
    without_writes_ms: Distribution,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_created_ms: Option<Distribution>,
    #[serde(skip_serializing_if = "Option::is_none")]
    write_p99_ms: Option<Distribution>,
    #[serde(skip_serializing_if = "Option::is_none")]
    longest_write_ms: Option<Distribution>,
}

/// The quantiles of some times in milliseconds, with the sorted times themselves.
#[derive(Serialize, Deserialize)]
pub(super) struct Distribution {
    trials: usize,
    median: f64,
    p90: f64,
    pub(super) p99: f64,
    min: f64,
    pub(super) max: f64,
    values: Vec<f64>,
}

/// The measurements of one trial. Which optional ones it has depends on the event.
#[derive(Clone, Default, Serialize)]
pub(super) struct Trial {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) topic_created_ms: Option<f64>,
    /// The longest gap between acknowledged writes.
    pub(super) without_writes_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) write_p99_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) longest_write_ms: Option<f64>,
}

/// Converts a time to milliseconds, rounded to two decimals.
pub(super) fn millis(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e5).round() / 100.0
}

impl Distribution {
    pub(super) fn of(mut values: Vec<f64>) -> Distribution {
        values.sort_by(f64::total_cmp);
        let quantile = |part: f64| {
            let rank = (values.len() as f64 * part).ceil() as usize;
            values.get(rank.max(1) - 1).copied().unwrap_or_default()
        };
        Distribution {
            trials: values.len(),
            median: median(&values),
            p90: quantile(0.9),
            p99: quantile(0.99),
            min: quantile(0.0),
            max: quantile(1.0),
            values,
        }
    }

    fn text(&self) -> String {
        let Distribution { median, p90, p99, max, .. } = self;
        format!("median {median:.0}, p90 {p90:.0}, p99 {p99:.0}, max {max:.0}")
    }
}

impl EventResult {
    pub(super) fn of(event: Event, trials: &[Trial]) -> EventResult {
        let if_measured = |metric: fn(&Trial) -> Option<f64>| {
            trials.iter().map(metric).collect::<Option<Vec<f64>>>().map(Distribution::of)
        };
        EventResult {
            event: event.name().to_owned(),
            system: None,
            straggler_ms: None,
            without_writes_ms: Distribution::of(trials.iter().map(|trial| trial.without_writes_ms).collect()),
            topic_created_ms: if_measured(|trial| trial.topic_created_ms),
            write_p99_ms: if_measured(|trial| trial.write_p99_ms),
            longest_write_ms: if_measured(|trial| trial.longest_write_ms),
        }
    }

    /// Returns the text that follows the event's name, such as ` on minikafka, straggler.ms=30`.
    fn subject(&self) -> String {
        let system = self.system.as_ref().map(|name| format!(" on {name}"));
        let setting = self.straggler_ms.map(|ms| format!(", straggler.ms={ms}"));
        system.into_iter().chain(setting).collect()
    }

    pub(super) fn to_text(&self, event: Event) -> String {
        let event = event.to_text();
        if let (Some(p99), Some(longest)) = (&self.write_p99_ms, &self.longest_write_ms) {
            let [p99, longest] = [p99, longest].map(|times| match times.trials {
                1 => format!("{:.1} ms", times.median),
                _ => format!("{:.1} ms ({:.1} to {:.1})", times.median, times.min, times.max),
            });
            return format!("{event}{}: p99 {p99}, longest write {longest}", self.subject());
        }

        let mut text =
            format!("{event}: ms without an acknowledged write: {}", self.without_writes_ms.text());
        if let Some(times) = &self.topic_created_ms {
            text.push_str(&format!("; ms to create a topic after the kill: {}", times.text()));
        }
        text
    }

    /// Returns the metrics that were measured, each with its name in the report.
    fn metrics(&self) -> impl Iterator<Item = (&'static str, &Distribution)> {
        let all = [
            ("longest gap between writes", Some(&self.without_writes_ms)),
            ("time to create a topic", self.topic_created_ms.as_ref()),
            ("p99 of the writes", self.write_p99_ms.as_ref()),
            ("longest write", self.longest_write_ms.as_ref()),
        ];
        all.into_iter().filter_map(|(name, times)| Some((name, times?)))
    }
}

/// Renders one section of the report from the results of several commands.
pub(crate) fn markdown(all: &[Results]) -> String {
    let mut rows = Vec::new();
    for Results { node_config, results, .. } in all {
        let configs: String = node_config.iter().map(|(key, value)| format!(", `{key}={value}`")).collect();
        for result in results {
            let event = format!("{}{}{configs}", result.event, result.subject());
            for (name, times) in result.metrics() {
                let mut row = vec![Entry::Text(event.clone()), Entry::Text(name.to_owned())];
                let figures = [times.trials as f64, times.median, times.p90, times.max];
                row.extend(figures.map(|it| Entry::figure(Some(it), 0)));
                rows.push(row);
            }
        }
    }
    let header = vec!["event", "metric", "trials", "median ms", "p90 ms", "max ms"];
    format!(
        "## Failover\n\n\
         {}\nA leader or the active controller fails while three partitions receive single records with \
         acks=all.\n",
        Table { header, rows }.markdown()
    )
}
