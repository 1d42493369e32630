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
    /// The guarantee was broken.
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
    /// What usually fixes it.
    pub remedy: &'static str,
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
    /// Those that are committed and absent.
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
}

/// The result of a check.
#[derive(Debug, Clone, Serialize)]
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
}

pub(crate) fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

impl ScenarioReport {
    /// The evidence and the remedies, or the reason why there are none.
    pub(crate) fn details(&self) -> Vec<String> {
        let findings = self
            .findings
            .iter()
            .flat_map(|it| [it.evidence.clone(), format!("fix: {} [{}]", it.remedy, it.mistake)]);
        let tail = self.output_tail.iter().map(|line| format!("| {line}"));
        let replay =
            self.recording.iter().map(|path| format!("replay: minikafka ui --replay {}", path.display()));
        let log = self.log.iter().map(|path| format!("output: {}", path.display()));
        self.reason
            .iter()
            .chain(&self.activity)
            .cloned()
            .chain(findings)
            .chain(tail)
            .chain(replay)
            .chain(log)
            .collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "SCENARIO            RESULT          RECORDS  LOST  DUPLICATED  REORDERED   STALL  RESTARTS"
        )?;
        for it in &self.scenarios {
            write!(f, "{:<20}", it.name)?;
            if it.records == 0 {
                let reason = it.reason.as_deref().filter(|_| it.status == Status::NotApplicable);
                writeln!(f, "{}{}", it.status, reason.map(|it| format!(": {it}")).unwrap_or_default())?;
                continue;
            }
            let ScenarioReport { status, records, lost, duplicated, reordered, restarts, .. } = it;
            let stall = seconds(it.longest_stall_ms);
            writeln!(
                f,
                "{status:<14}{records:>9}{lost:>6}{duplicated:>12}{reordered:>11}{stall:>6.1} s{restarts:>10}"
            )?;
        }
        for it in self.scenarios.iter().filter(|it| it.status >= Status::Held && !it.details().is_empty()) {
            writeln!(f, "\n{}: {}", it.name, it.summary)?;
            it.details().iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        let count = |status| self.scenarios.iter().skip(1).filter(|it| it.status == status).count();
        let applicable = self.scenarios.len() - 1 - count(Status::NotApplicable);
        let guarantee = format!("{}{}", self.guarantee, if self.ordered { " in order" } else { "" });
        let of_all = format!("of {applicable} {}", if applicable == 1 { "scenario" } else { "scenarios" });
        match self.verdict {
            _ if self.scenarios[0].status != Status::Held => write!(f, "\nINCONCLUSIVE: the baseline failed"),
            _ if applicable == 0 => write!(f, "\nINCONCLUSIVE: no scenario was applicable"),
            Status::Broken => write!(f, "\n{guarantee} was BROKEN in {} {of_all}", count(Status::Broken)),
            Status::Inconclusive => {
                write!(f, "\nINCONCLUSIVE: {} {of_all} had no verdict", count(Status::Inconclusive))
            }
            Status::Held | Status::NotApplicable => write!(f, "\n{guarantee} held in {applicable} {of_all}"),
        }?;
        writeln!(f, " ({:.0} s, --seed {})", seconds(self.duration_ms), self.seed)
    }
}
