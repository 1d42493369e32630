//! Formats a report as text for a terminal.

use std::cmp::Reverse;
use std::fmt;

use crate::report::{AcceptedFinding, EXPLORE, Finding, Report, ScenarioReport, Status, seconds};
use crate::targets::ANY;

const FAULTS_PER_LINE: usize = 5;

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
            Status::Broken if self.is_only_stuck() => "STUCK".to_owned(),
            Status::Held if !self.warnings.is_empty() => "held, WARNING".to_owned(),
            status => status.to_string(),
        }
    }

    /// Whether a stall is the only finding, in every broken run.
    fn is_only_stuck(&self) -> bool {
        let mut broken_runs = self.runs.iter().filter(|run| run.status == Status::Broken);
        self.stuck.is_some() && self.findings.len() == 1 && broken_runs.all(Self::is_only_stuck)
    }

    /// The evidence and the remedies of each run, worst first, or the reason why there are none.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut runs: Vec<_> = self
            .runs
            .iter()
            .filter(|run| run.status != Status::NotApplicable || run.needs_attention())
            .collect();
        if runs.is_empty() {
            return self.details_of_run();
        }
        runs.sort_by_key(|run| Reverse(run.status));
        let paragraphs: Vec<_> =
            runs.into_iter().map(Self::details_of_run).filter(|it| !it.is_empty()).collect();
        paragraphs.join(&String::new())
    }

    /// The lines about one run: its findings, the application's last activity, and how to repeat it.
    fn details_of_run(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.reason.iter().chain(&self.activity).cloned().collect();
        if let Some(failure) = &self.repeated_after {
            lines.push(format!("the run was repeated after this failure: {failure}"));
        }

        lines.extend(self.findings.iter().chain(&self.warnings).flat_map(Finding::lines));
        for AcceptedFinding { finding, reason, .. } in &self.accepted {
            lines.extend([finding.evidence.clone(), format!("accepted [{}]: {reason}", finding.mistake)]);
        }
        if self.pending > 0 {
            lines.push(format!(
                "after {}, --pending lists {} records without output",
                self.schedule.as_deref().unwrap_or(self.name),
                self.pending
            ));
        }

        if let Some(stuck) = &self.stuck {
            lines.push("its last requests, apart from fetches and heartbeats that succeeded:".to_owned());
            lines.extend(stuck.last_requests.iter().map(|it| format!("  {it}")));
        }
        if !self.output_at_fault.is_empty() {
            lines.push("its output from the time of the fault:".to_owned());
        }
        lines.extend(self.output_at_fault.iter().chain(&self.output_tail).map(|line| format!("| {line}")));

        if let Some(command) = &self.repeat {
            lines.push(format!("repeat: {command}"));
        }
        if let Some(path) = &self.recording {
            lines.push(format!("replay: minikafka ui --replay {}", path.display()));
        }
        if let Some(path) = &self.log {
            lines.push(format!("output: {}", path.display()));
        }
        lines
    }

    /// The scenario's line in the table.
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
    /// The verdict of the entire check in one sentence.
    fn summary(&self) -> String {
        // The first row is the baseline.
        let scenarios = self.scenarios.get(1..).unwrap_or_default();
        let count = |is_selected: &dyn Fn(&ScenarioReport) -> bool| {
            scenarios.iter().filter(|it| is_selected(it)).count()
        };
        let applicable = count(&|it| it.status != Status::NotApplicable);
        let stuck = count(&|it| it.status == Status::Broken && it.stuck.is_some());
        let broken = count(&|it| it.status == Status::Broken && !it.is_only_stuck());
        let warned = count(&|it| !it.warnings.is_empty());
        let accepted = count(&|it| it.status == Status::Accepted);

        let guarantee = format!("{}{}", self.guarantee, if self.ordered { " in order" } else { "" });
        let of_all = format!("of {applicable} {}", if applicable == 1 { "scenario" } else { "scenarios" });
        match self.verdict {
            Status::Broken if scenarios.is_empty() => {
                "the application was STUCK without any fault".to_owned()
            }
            Status::Broken if broken + stuck == 0 => format!("FAILED by a WARNING in {warned} {of_all}"),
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
            _ => {
                let mut parts = vec![format!("{guarantee} held in {applicable} {of_all}")];
                if accepted > 0 {
                    parts.push(format!("apart from accepted findings in {accepted}"));
                }
                if warned > 0 {
                    parts.push(format!("with a WARNING in {warned}"));
                }
                parts.join(", ")
            }
        }
    }

    fn write_targets(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nFaults that reached each target:")?;
        for target in &self.targets {
            let remark = if target.name == ANY { " (its name varies)" } else { "" };
            let lines: Vec<_> =
                target.faults.chunks(FAULTS_PER_LINE).map(|faults| faults.join(", ")).collect();
            let faults = if lines.is_empty() { "none".to_owned() } else { lines.join(",\n    ") };
            writeln!(f, "  {} {}{remark}: {faults}", target.kind, target.name)?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "SCENARIO              RESULT          RECORDS  LOST  DUPLICATED  REORDERED   STALL  RESTARTS"
        )?;
        for scenario in &self.scenarios {
            writeln!(f, "{}", scenario.row())?;
        }

        for scenario in
            self.scenarios.iter().filter(|it| it.status >= Status::Held && !it.details().is_empty())
        {
            writeln!(f, "\n{}: {}", scenario.name, scenario.summary)?;
            for line in scenario.details() {
                writeln!(f, "{}", format!("  {line}").trim_end())?;
            }
        }

        if self.scenarios.iter().any(|it| it.lost > 0 && !it.status.passes()) {
            writeln!(
                f,
                "\nMissing output had {} s to arrive. If the application retries later, raise --drain or use --pending.",
                seconds(self.drain_ms)
            )?;
        }
        if let Some(explored) = self.scenarios.iter().find(|it| it.name == EXPLORE) {
            let missed = explored.runs.iter().filter(|run| run.status == Status::NotApplicable).count();
            writeln!(
                f,
                "\nSchedules explored: {}, of which {missed} had a fault that missed.",
                explored.runs.len()
            )?;
        }

        if !self.targets.is_empty() {
            self.write_targets(f)?;
        }
        if !self.no_longer_found.is_empty() {
            writeln!(f, "\nAccepted, but no longer found:")?;
            self.no_longer_found.iter().try_for_each(|entry| writeln!(f, "  {entry}"))?;
        }
        if self.verdict == Status::Held && !self.untested.is_empty() {
            writeln!(f, "\nNot tested:")?;
            self.untested.iter().try_for_each(|it| writeln!(f, "  {} ({})", it.risk, it.flag))?;
        }

        writeln!(f, "\n{} ({:.0} s, --seed {})", self.summary(), seconds(self.duration_ms), self.seed)
    }
}
