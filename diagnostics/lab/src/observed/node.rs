//! The latest information about one node.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::BrokerId;
use minikafka_model::group::GroupSummary;
use minikafka_report::{BrokerFetchers, NodeDiagnostics, NodeReport};
use minikafka_watch::{BrokerReport, ControllerReport, Led as LedPartition, NodeCondition, Report};
use serde::{Deserialize, Serialize};

use crate::view::{Fault, Role, State};

/// A node whose last report is older than this is silent.
const MAX_REPORT_AGE_MS: u64 = 2000;
/// Growth between two overviews shows that a partition is being written to now only if they are less than
/// this far apart. After a longer gap, the writes may have stopped long ago.
const MAX_GROWTH_GAP_MS: u64 = MAX_REPORT_AGE_MS;

/// The time span over which the append rate of a partition is averaged.
const RATE_WINDOW_MS: u64 = 4000;
/// If two overviews are at least this far apart, the append rates are reset.
const RATE_RESET_GAP_MS: u64 = 30_000;
/// A partition's rate is forgotten once it has decayed below this.
const MIN_RECORDS_PER_S: f64 = 0.01;

/// The state of a node's process, according to its supervisor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Process {
    Running(u32),
    Paused(u32),
    Stopping(u32),
    /// The process has exited. The text names the signal or the exit code.
    Exited(String),
}

impl Process {
    pub const CLEAN_EXIT: &str = "exit code 0";

    pub fn pid(&self) -> Option<u32> {
        match *self {
            Self::Running(pid) | Self::Paused(pid) | Self::Stopping(pid) => Some(pid),
            Self::Exited(_) => None,
        }
    }
}

/// A node's latest report, and the rates that are derived from its successive reports.
///
/// An *overview* is the part of a broker's report that lists its partitions and groups. Not every report has
/// one.
#[derive(Debug, Default)]
pub struct ObservedNode {
    pub role: Role,
    /// The state of the process. `None` if the node has no supervisor, or the supervisor is unreachable.
    pub process: Option<Process>,
    /// When the lab will resume or start the process.
    pub returns_at: Option<u64>,
    /// Why the last poll failed.
    pub error: Option<String>,
    /// When the last successful poll was sent. Its report shows everything that had happened by then.
    pub requested_at: Option<u64>,
    pub(super) report: Report,
    /// When `report` arrived.
    pub(super) seen_at: Option<u64>,
    /// The process that sent `report`.
    seen_pid: Option<u32>,
    /// The offsets and the size of each partition that the broker leads, as of its last overview.
    pub led: BTreeMap<String, LedPartition>,
    /// The moving average of the append rate, for each partition in `led` that has grown lately.
    pub records_per_s: BTreeMap<String, f64>,
    /// The time span that `records_per_s` covers.
    averaged_ms: u64,
    /// The groups that the broker coordinates, as of its last overview.
    pub groups: Vec<GroupSummary>,
    /// The partitions that are being written to: their log end advanced between the last two overviews. Empty
    /// if those were `MAX_GROWTH_GAP_MS` or more apart.
    pub(super) growing: BTreeSet<String>,
    /// The broker's fetcher threads, as of its last overview.
    pub(super) fetchers: Option<BrokerFetchers>,
    /// The slow links and disks that the next process of the node starts with.
    pub lasting_faults: Vec<Fault>,
    /// When the last overview arrived.
    overview_at: u64,
}

impl ObservedNode {
    pub fn broker(&self) -> Option<&BrokerReport> {
        self.report.roles.broker.as_ref()
    }

    pub(super) fn controller(&self) -> Option<&ControllerReport> {
        self.report.roles.controller.as_ref()
    }

    /// Why the node's broker cannot append, if it lacks disk space or file descriptors.
    pub(super) fn shortage(&self) -> Option<&str> {
        self.broker()?.condition.diagnostics.broker.as_ref()?.shortage.as_deref()
    }

    /// Whether a partition that the node leads waits for previous data directories.
    pub(super) fn awaits_directory(&self, key: &str) -> bool {
        let broker = self.broker().and_then(|it| it.condition.diagnostics.broker.as_ref());
        broker.is_some_and(|it| it.service.awaited_directories.contains_key(key))
    }

    /// The node's defaults for `min.insync.replicas` and `unclean.leader.election.enable`.
    pub(super) fn topic_defaults(&self) -> (Option<usize>, Option<bool>) {
        (self.broker().map(|it| it.default_min_isr), self.controller().map(|it| it.default_unclean))
    }

    /// Whether the last poll succeeded and is recent.
    pub fn responds(&self, now: u64) -> bool {
        self.error.is_none() && self.seen_at.is_some_and(|at| now < at + MAX_REPORT_AGE_MS)
    }

    /// The injected faults. The last report has them, unless its process has exited since.
    pub(super) fn faults(&self, now: u64) -> Vec<Fault> {
        let has_exited = match self.process.as_ref().map(Process::pid) {
            Some(Some(pid)) => self.seen_pid.is_some_and(|seen| seen != pid),
            Some(None) => true,
            None => false,
        };
        if has_exited {
            return self.lasting_faults.clone();
        }
        self.report.faults.iter().map(|fault| Fault::reported(fault, self.seen_at.unwrap_or(now))).collect()
    }

    /// The state to display. What the supervisor knows takes precedence over the last report.
    pub(super) fn state(&self, now: u64, fenced: bool) -> State {
        match (&self.process, self.broker()) {
            (Some(Process::Exited(_)), _) => State::Exited,
            (Some(Process::Paused(_)), _) => State::Paused,
            (Some(Process::Stopping(_)), _) => State::Stopping,
            // The last report is from an earlier process, so the new one has not responded yet.
            (Some(Process::Running(pid)), _) if self.seen_pid.is_some_and(|seen| seen != *pid) => {
                State::Starting
            }
            _ if !self.responds(now) => State::Silent,
            (_, Some(broker)) if broker.stopping => State::Stopping,
            (_, Some(broker)) if !broker.registered => State::Starting,
            _ if fenced => State::Fenced,
            _ => State::Running,
        }
    }

    /// Stores a new report. If it has an overview, also updates the rates.
    pub(super) fn update(&mut self, now: u64, mut report: Report) {
        if let Some(broker) = &mut report.roles.broker
            && let Some(led) = broker.led.take()
        {
            // At least 1 ms, because the rates divide by it.
            let elapsed = now.saturating_sub(self.overview_at).max(1);
            let appended_records = self.records_appended_since_overview(&led);
            self.growing.clear();
            if elapsed < MAX_GROWTH_GAP_MS {
                self.growing.extend(appended_records.keys().cloned());
            }
            self.update_append_rates(appended_records, elapsed);
            self.led = led;
            self.groups = std::mem::take(&mut broker.groups);
            self.fetchers = broker.fetcher_threads.take();
            self.overview_at = now;
        }

        self.role = match (&report.roles.broker, &report.roles.controller) {
            (Some(_), Some(_)) => Role::Combined,
            (None, Some(_)) => Role::Controller,
            (_, None) => Role::Broker,
        };
        self.seen_pid = self.process.as_ref().and_then(Process::pid);
        self.report = report;
        self.seen_at = Some(now);
        self.error = None;
    }

    /// How many records each partition in `led` has gained since the last overview. Omits the partitions that
    /// gained none, or that the broker did not lead then.
    fn records_appended_since_overview(&self, led: &BTreeMap<String, LedPartition>) -> BTreeMap<String, i64> {
        let growth = led.iter().filter_map(|(key, current)| {
            let previous = self.led.get(key)?;
            let records = current.log_end - previous.log_end;
            (records > 0).then(|| (key.clone(), records))
        });
        growth.collect()
    }

    /// Updates the moving averages with the records that each partition has gained in the last `elapsed`
    /// milliseconds.
    fn update_append_rates(&mut self, appended_records: BTreeMap<String, i64>, elapsed: u64) {
        if elapsed >= RATE_RESET_GAP_MS {
            self.records_per_s.clear();
            self.averaged_ms = 0;
            return;
        }

        // The new interval is weighted by its share of the averaged span. That span starts at zero and grows
        // up to the window, so the first rates are not diluted by time that was never observed. An interval
        // that fills the window by itself gets the weight 1, and so replaces the old average.
        let fills_window = elapsed >= RATE_WINDOW_MS;
        self.averaged_ms =
            if fills_window { elapsed } else { (self.averaged_ms + elapsed).min(RATE_WINDOW_MS) };
        let weight = elapsed as f64 / self.averaged_ms as f64;
        self.records_per_s.values_mut().for_each(|rate| *rate *= 1.0 - weight);
        for (key, records) in appended_records {
            *self.records_per_s.entry(key).or_default() += weight * records as f64 * 1000.0 / elapsed as f64;
        }
        self.records_per_s.retain(|_, rate| *rate >= MIN_RECORDS_PER_S);
    }
}

/// Converts the latest reports into the input of `explain`, which has one report for each role of each node.
///
/// `select` receives a role's `partitions`, which are its diagnostics for each watched partition, and its general
/// condition. It picks the part that the caller needs. That part becomes the `response` field of the role's
/// report. For a node that does not respond, `response` holds the error instead.
///
/// Returns `None` if a node that responds has not reported the selected part yet.
pub(super) fn node_reports(
    nodes: &BTreeMap<i32, ObservedNode>,
    now: u64,
    select: impl Fn(&BTreeMap<String, NodeDiagnostics>, &NodeCondition) -> Option<NodeCondition>,
) -> Option<Vec<NodeReport>> {
    let mut reports = Vec::new();
    for (&id, observed) in nodes {
        let mut roles = Vec::new();
        if observed.role != Role::Controller {
            let part = observed.broker().and_then(|it| select(&it.partitions, &it.condition));
            roles.push((minikafka_report::Node::Broker(BrokerId(id)), part));
        }
        if observed.role != Role::Broker {
            let part = observed.controller().and_then(|it| select(&it.partitions, &it.condition));
            roles.push((minikafka_report::Node::Controller(id.to_string()), part));
        }

        let age_ms = now.saturating_sub(observed.seen_at.unwrap_or(now));
        for (node, part) in roles {
            reports.push(if observed.responds(now) {
                let NodeCondition { diagnostics, address_faults } = part?;
                NodeReport { node, age_ms, response: Ok(diagnostics), address_faults }
            } else {
                let error = observed.error.clone().unwrap_or_else(|| "no response".to_owned());
                NodeReport { node, age_ms, response: Err(error), address_faults: Vec::new() }
            });
        }
    }
    Some(reports)
}
