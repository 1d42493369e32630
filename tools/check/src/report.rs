//! The result of a check.

use std::cmp::Reverse;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

/// The names of the report's rows that are not scenarios.
pub(crate) const BASELINE: &str = "baseline";
pub(crate) const EXPLORE: &str = "explore";
pub(crate) const SCHEDULE: &str = "schedule";

/// The result of a scenario or of the entire check, best first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The scenario's trigger cannot occur in this application.
    NotApplicable,
    /// The guarantee held.
    Held,
    /// The guarantee was broken only by findings that `--accept` excuses. The check as a whole then holds.
    Accepted,
    /// The baseline failed, input stayed uncommitted, or a fault missed.
    #[default]
    Inconclusive,
    /// The guarantee was broken, or the application is stuck.
    Broken,
}

impl Status {
    pub(crate) fn passes(self) -> bool {
        self <= Self::Accepted
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::NotApplicable => "not applicable",
            Self::Held => "held",
            Self::Accepted => "accepted",
            Self::Inconclusive => "INCONCLUSIVE",
            Self::Broken => "BROKEN",
        })
    }
}

/// A mistake of the application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// A stable name, such as `delivery-error-ignored`.
    pub mistake: &'static str,
    /// What happened to one record.
    pub evidence: String,
    /// The fix for the mistake, if `candidates` is empty.
    pub remedy: &'static str,
    /// The possible fixes, if the evidence does not prove one.
    pub candidates: &'static [&'static str],
}

/// A finding or warning that `--accept` has set aside.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AcceptedFinding {
    #[serde(flatten)]
    pub finding: Finding,
    /// The entry that matched, and its reason.
    pub entry: String,
    pub reason: String,
}

/// Something that the application uses, and the faults that were aimed at it and hit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TargetReport {
    /// `topic`, `group` or `transactional-id`.
    pub kind: &'static str,
    /// The target's name, or `*` if that differs from run to run.
    pub name: String,
    pub faults: Vec<&'static str>,
}

/// An application that has stopped advancing on a healthy cluster, while input waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stuck {
    /// The input records that waited.
    pub waiting: u32,
    /// How long nothing advanced.
    pub stalled_ms: u64,
    pub cured_by_restart: bool,
    /// Its last writes, commits, group changes and failed requests, oldest first.
    pub last_requests: Vec<String>,
}

/// A risk that the check has not tested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Untested {
    pub risk: String,
    /// What to change to test it.
    pub flag: &'static str,
}

/// The result of one run, or of a scenario. A scenario has the result of its worst run.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ScenarioReport {
    /// The scenario's name, or `baseline`, `explore` or `schedule`.
    pub name: &'static str,
    /// What happened to the application.
    pub summary: &'static str,
    /// The result.
    pub status: Status,
    /// Why it is inconclusive or not applicable, or a warning of a baseline that held.
    pub reason: Option<String>,
    /// The input records that had to be in the output.
    pub records: u32,
    /// The input records that are committed and lack output.
    pub lost: usize,
    /// The records that are in the output too often.
    pub duplicated: usize,
    /// The records that are out of their key's order.
    pub reordered: usize,
    /// The records of aborted transactions that are in the output.
    pub aborted: usize,
    /// The records whose offsets were not committed at the deadline.
    pub uncommitted: usize,
    /// The longest time in which the application had input and wrote nothing new.
    pub longest_stall_ms: u64,
    /// How often the application was started again.
    pub restarts: u32,
    /// How often it exited by itself.
    pub crashes: u32,
    /// The time that the scenario took.
    pub duration_ms: u64,
    /// The mistakes that broke the guarantee.
    pub findings: Vec<Finding>,
    /// For an inconclusive scenario: what the brokers saw of the application.
    pub activity: Option<String>,
    /// For an inconclusive scenario or a failed baseline: the end of the application's output.
    pub output_tail: Vec<String>,
    /// The file that the web UI replays.
    pub recording: Option<PathBuf>,
    /// The file with the application's output.
    pub log: Option<PathBuf>,
    /// Set if the scenario is broken because the application is stuck.
    pub stuck: Option<Stuck>,
    /// What went wrong without breaking the guarantee.
    pub warnings: Vec<Finding>,
    /// If the application is stuck or there are warnings: its output from the time of the fault.
    pub output_at_fault: Vec<String>,
    /// The records of `--feed` whose request timed out or broke off. They may or may not be in the output.
    pub unknown: u32,
    /// The records that lack output, and that the command of `--pending` lists.
    pub pending: usize,
    pub accepted: Vec<AcceptedFinding>,
    /// The faults of the run, as a value for `--schedule`.
    pub schedule: Option<String>,
    /// If the run did not pass or has warnings: the command that repeats it.
    pub repeat: Option<String>,
    /// All runs of a scenario.
    pub runs: Vec<ScenarioReport>,
    /// Whether it is inconclusive because the check's own cluster failed.
    pub cluster_failed: bool,
    /// If the run is a second attempt: how the check's own cluster failed in the first.
    pub repeated_after: Option<String>,
}

/// The result of a check.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Report {
    /// The worst result of a scenario.
    pub verdict: Status,
    /// `at-least-once` or `exactly-once`.
    pub guarantee: &'static str,
    /// Whether the order of each key was required too.
    pub ordered: bool,
    /// The value for `--seed`.
    pub seed: u64,
    /// The time that the check took.
    pub duration_ms: u64,
    /// The baseline, then the scenarios if it passed.
    pub scenarios: Vec<ScenarioReport>,
    /// How long the check waited for missing output (`--drain`).
    pub drain_ms: u64,
    /// Whether a signal ended the check. It then has only the scenarios that had finished.
    pub interrupted: bool,
    pub untested: Vec<Untested>,
    pub targets: Vec<TargetReport>,
    /// The entries of `--accept` whose findings did not occur.
    pub no_longer_found: Vec<String>,
    /// Whether a warning makes the verdict `broken`.
    pub fail_on_warning: bool,
}

pub(crate) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl ScenarioReport {
    /// Whether harsher runs at the same target may follow this one. They may not after an accepted loss or
    /// stall. The same mistake would recur in them, perhaps diagnosed under another name, and would hide
    /// every other finding.
    pub(crate) fn allows_follow_ups(&self) -> bool {
        matches!(self.status, Status::Held | Status::Accepted) && self.lost == 0 && self.stuck.is_none()
    }

    /// Whether the run has failed or has warnings, so that its evidence is kept.
    pub(crate) fn needs_attention(&self) -> bool {
        !self.status.passes() || !self.warnings.is_empty()
    }

    /// Combines the runs of a scenario into its row of the report. The row is a copy of the worst run, with
    /// the warnings and accepted findings of all runs. Returns `None` if there are no runs.
    pub(crate) fn of_runs(runs: Vec<Self>) -> Option<Self> {
        // Of two runs with the same status, one with warnings is worse. `min_by_key` with `Reverse` picks the
        // first of equally bad runs, where `max_by_key` would pick the last.
        let worst = runs.iter().min_by_key(|run| Reverse((run.status, !run.warnings.is_empty())))?.clone();
        Some(Self {
            duration_ms: runs.iter().map(|run| run.duration_ms).sum(),
            warnings: runs.iter().flat_map(|run| run.warnings.clone()).collect(),
            accepted: runs.iter().flat_map(|run| run.accepted.clone()).collect(),
            runs,
            ..worst
        })
    }
}
