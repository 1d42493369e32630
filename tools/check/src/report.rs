//! The result of a check, and its form for a terminal.

use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

/// The result of a scenario or of the entire check, best first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// The scenario's trigger cannot occur in this application.
    NotApplicable,
    /// The guarantee held.
    Held,
    /// The baseline failed, input stayed uncommitted, or a fault missed.
    #[default]
    Inconclusive,
    /// The guarantee was broken, or the application is stuck.
    Broken,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::NotApplicable => "not applicable",
            Self::Held => "held",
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
    /// What fixes it, if there are no candidates.
    pub remedy: &'static str,
    /// The possible fixes, if the evidence does not prove one.
    pub candidates: &'static [&'static str],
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

/// The result of one scenario.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ScenarioReport {
    /// The scenario's name, or `baseline`.
    pub name: &'static str,
    /// What happened to the application.
    pub summary: &'static str,
    /// The result.
    pub status: Status,
    /// Why it is inconclusive or not applicable, or a warning of a baseline that held.
    pub reason: Option<String>,
    /// The input records that had to be in the output.
    pub records: u32,
    /// Those that are committed and lack output.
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
    /// For an inconclusive scenario: the end of the application's output.
    pub output_tail: Vec<String>,
    /// The file that the web UI replays.
    pub recording: Option<PathBuf>,
    /// The file with the application's output.
    pub log: Option<PathBuf>,
    /// Set if the scenario is broken because the application is stuck.
    pub stuck: Option<Stuck>,
    /// What went wrong without breaking the guarantee.
    pub warnings: Vec<Finding>,
    /// With either of these: the application's output from the time of the fault.
    pub output_at_fault: Vec<String>,
    /// The feeds of a producer that timed out or broke off. Their records may be in the output or not.
    pub unknown: u32,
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
    /// How long missing output had to arrive.
    pub drain_ms: u64,
    /// Whether a signal ended the check. It then has only the scenarios that had finished.
    pub interrupted: bool,
    pub untested: Vec<Untested>,
}

pub(crate) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl Finding {
    fn lines(&self) -> Vec<String> {
        let Self { mistake, evidence, remedy, candidates } = self;
        let advice = match candidates {
            [] => format!("fix: {remedy} [{mistake}]"),
            _ => format!("possible fixes [{mistake}]:"),
        };
        [evidence.clone(), advice].into_iter().chain(candidates.iter().map(|it| format!("- {it}"))).collect()
    }
}

impl ScenarioReport {
    /// The result as the table shows it.
    pub fn result(&self) -> String {
        match self.status {
            Status::Broken if self.stuck.is_some() && self.findings.len() == 1 => "STUCK".to_owned(),
            Status::Held if !self.warnings.is_empty() => "held, WARNING".to_owned(),
            status => status.to_string(),
        }
    }

    /// The evidence and the remedies, or the reason why there are none.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.reason.iter().chain(&self.activity).cloned().collect();
        lines.extend(self.findings.iter().chain(&self.warnings).flat_map(Finding::lines));
        if let Some(stuck) = &self.stuck {
            lines.push("its last requests, apart from fetches and heartbeats that succeeded:".to_owned());
            lines.extend(stuck.last_requests.iter().map(|it| format!("  {it}")));
        }
        lines.extend(
            self.output_at_fault.first().map(|_| "its output from the time of the fault:".to_owned()),
        );
        lines.extend(self.output_at_fault.iter().chain(&self.output_tail).map(|line| format!("| {line}")));
        lines.extend(
            self.recording.iter().map(|path| format!("replay: minikafka ui --replay {}", path.display())),
        );
        lines.extend(self.log.iter().map(|path| format!("output: {}", path.display())));
        lines
    }

    fn row(&self) -> String {
        let Self { name, records, lost, duplicated, reordered, restarts, .. } = self;
        let result = self.result();
        let stall = seconds(self.longest_stall_ms);
        match &self.reason {
            Some(reason) if self.status == Status::NotApplicable => format!("{name:<22}{result}: {reason}"),
            _ if *records == 0 => format!("{name:<22}{result}"),
            _ => format!(
                "{name:<22}{result:<14}{records:>9}{lost:>6}{duplicated:>12}{reordered:>11}{stall:>6.1} s{restarts:>10}"
            ),
        }
    }
}

impl Report {
    fn summary(&self) -> String {
        let scenarios = self.scenarios.get(1..).unwrap_or_default();
        let count =
            |is_meant: &dyn Fn(&ScenarioReport) -> bool| scenarios.iter().filter(|it| is_meant(it)).count();
        let applicable = count(&|it| it.status != Status::NotApplicable);
        let stuck = count(&|it| it.stuck.is_some());
        let broken = count(&|it| it.result() == Status::Broken.to_string());
        let warned = count(&|it| !it.warnings.is_empty());
        let guarantee = format!("{}{}", self.guarantee, if self.ordered { " in order" } else { "" });
        let of_all = format!("of {applicable} {}", if applicable == 1 { "scenario" } else { "scenarios" });
        match self.verdict {
            Status::Broken if broken == 0 => format!("the application was STUCK in {stuck} {of_all}"),
            Status::Broken if stuck == 0 => format!("{guarantee} was BROKEN in {broken} {of_all}"),
            Status::Broken => {
                format!("{guarantee} was BROKEN in {broken} {of_all}, and the application STUCK in {stuck}")
            }
            _ if self.interrupted => "INCONCLUSIVE: the check was interrupted".to_owned(),
            _ if self.scenarios.first().is_none_or(|it| it.status != Status::Held) => {
                "INCONCLUSIVE: the baseline failed".to_owned()
            }
            _ if applicable == 0 => "INCONCLUSIVE: no scenario was applicable".to_owned(),
            Status::Inconclusive => format!(
                "INCONCLUSIVE: {} {of_all} had no verdict",
                count(&|it| it.status == Status::Inconclusive)
            ),
            _ if warned > 0 => {
                format!("{guarantee} held in {applicable} {of_all}, with a WARNING in {warned}")
            }
            _ => format!("{guarantee} held in {applicable} {of_all}"),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "SCENARIO              RESULT          RECORDS  LOST  DUPLICATED  REORDERED   STALL  RESTARTS"
        )?;
        self.scenarios.iter().try_for_each(|it| writeln!(f, "{}", it.row()))?;
        for it in self.scenarios.iter().filter(|it| it.status >= Status::Held && !it.details().is_empty()) {
            writeln!(f, "\n{}: {}", it.name, it.summary)?;
            it.details().iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        if self.scenarios.iter().any(|it| it.lost > 0) {
            writeln!(
                f,
                "\nMissing output had {} s to arrive. If the application retries later, raise --drain.",
                seconds(self.drain_ms)
            )?;
        }
        if self.verdict == Status::Held && !self.untested.is_empty() {
            writeln!(f, "\nNot tested:")?;
            self.untested.iter().try_for_each(|it| writeln!(f, "  {} ({})", it.risk, it.flag))?;
        }
        writeln!(f, "\n{} ({:.0} s, --seed {})", self.summary(), seconds(self.duration_ms), self.seed)
    }
}
