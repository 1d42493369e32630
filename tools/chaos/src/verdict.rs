//! The result of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use minikafka_history::{Anomaly, Findings, TransactionReport};
use serde::Serialize;

use crate::options::FaultKind;

/// The overall result.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// Faults were injected, writes were verified, and nothing went wrong.
    Passed,
    /// The run found a problem.
    Failed,
    /// The run found no problem, but it was aborted, injected no fault or verified no write.
    #[default]
    Inconclusive,
}

/// What a run did and what it found.
#[derive(Debug, Default, Clone, Serialize)]
#[non_exhaustive]
pub struct Verdict {
    /// The overall result.
    pub outcome: Outcome,
    /// The seed of the schedule.
    pub seed: u64,
    /// The duration of the run, including start-up and the final check.
    pub elapsed_ms: u64,
    /// The number of faults that were injected.
    pub faults: u64,
    /// The number of injected faults of each kind.
    pub faults_by_kind: BTreeMap<FaultKind, u64>,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Acknowledged writes that were read back. The others were lost, or expired or were deleted first.
    pub verified: u64,
    /// Records that consumers received, including repeated reads.
    pub consumed: u64,
    /// Acknowledged offset commits.
    pub group_commits: u64,
    /// Assignments that group members received.
    pub group_assignments: u64,
    /// Records whose acceptance or rejection by the share group was confirmed.
    pub share_settled: u64,
    /// Records that retention deleted.
    pub expired: u64,
    /// Reassignments that the controller accepted.
    pub reassignments: u64,
    /// Topics that were deleted under load.
    pub topics_deleted: u64,
    /// Replicas whose files were checked at the end.
    pub replicas_checked: u64,
    /// Rounds of maintenance that no client noticed. A round that an overloaded machine disrupted counts
    /// neither here nor as a finding.
    pub unnoticed_maintenance: u64,
    /// The findings of the history checker, with an entry for every kind.
    pub anomalies: BTreeMap<Anomaly, Findings>,
    /// The counts and findings of the transactional workload, if it ran.
    pub transactions: Option<TransactionReport>,
    /// Committed records of scratch topics whose last intact copy a node deleted.
    pub deleted_copies: Findings,
    /// Offsets of committed records of scratch topics that were assigned again.
    pub reused_offsets: Findings,
    /// Errors, duplicates, stalls and ISR shrinks that maintenance caused repeatedly, and leaders that a
    /// sleep or a shared disk stall moved repeatedly.
    pub disruptions: Findings,
    /// Writes that failed for good, and consumer errors that no retry resolves.
    pub fatal_client_errors: Findings,
    /// Nodes that exited on their own, or failed during a controlled shutdown.
    pub node_exits: Findings,
    /// Recoveries that timed out, and damage that was still on disk at the end.
    pub recovery_failures: Findings,
    /// Why the run ended before its final check, if the cluster was not at fault.
    pub aborted: Option<String>,
    /// Whether a second stop signal aborted the run.
    pub interrupted: bool,
    /// The directory with the logs and the data, if it was kept.
    pub directory: Option<PathBuf>,
}

impl Verdict {
    /// Every category of findings, with its name in the printed verdict.
    fn findings(&self) -> impl Iterator<Item = (String, &Findings)> {
        let transactions = self.transactions.iter().flat_map(|report| &report.anomalies);
        let transactions = transactions.map(|(kind, findings)| (kind.to_string(), findings));
        self.anomalies.iter().map(|(kind, findings)| (kind.to_string(), findings)).chain(transactions).chain(
            [
                ("deleted copies".to_owned(), &self.deleted_copies),
                ("reused offsets".to_owned(), &self.reused_offsets),
                ("disruptions".to_owned(), &self.disruptions),
                ("fatal client errors".to_owned(), &self.fatal_client_errors),
                ("nodes that exited".to_owned(), &self.node_exits),
                ("failures to recover".to_owned(), &self.recovery_failures),
            ],
        )
    }

    pub(crate) fn has_findings(&self) -> bool {
        self.findings().any(|(_, findings)| findings.count > 0)
    }

    /// Decides the outcome. A run passes only if it found nothing and checked something.
    pub(crate) fn decide(&self) -> Outcome {
        let has_checked = self.faults > 0 && self.verified > 0 && self.replicas_checked > 0;
        if self.has_findings() {
            Outcome::Failed
        } else if self.aborted.is_some() || !has_checked {
            Outcome::Inconclusive
        } else {
            Outcome::Passed
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, faults, acknowledged, verified, expired, reassignments, topics_deleted, .. } = self;
        writeln!(f, "seed {seed}: {faults} faults in {} s", self.elapsed_ms / 1000)?;
        writeln!(f, "writes: {acknowledged} acknowledged, {verified} verified, {expired} expired")?;
        writeln!(f, "groups: {} commits, {} assignments", self.group_commits, self.group_assignments)?;
        writeln!(f, "share group: {} records accepted or rejected", self.share_settled)?;
        if let Some(TransactionReport { committed, aborted, unknown, .. }) = &self.transactions {
            writeln!(f, "transactions: {committed} committed, {aborted} aborted, {unknown} unknown")?;
        }
        write!(f, "reassignments: {reassignments}, topics deleted: {topics_deleted}, ")?;
        writeln!(f, "replicas checked on disk: {}", self.replicas_checked)?;
        if let Some(rounds) = self.faults_by_kind.get(&FaultKind::Maintenance) {
            writeln!(f, "maintenance: {} of {rounds} rounds went unnoticed", self.unnoticed_maintenance)?;
        }

        for (name, findings) in self.findings() {
            writeln!(f, "  {name:<20} {}", findings.count)?;
            for line in findings.examples.iter().flat_map(|text| text.lines()) {
                writeln!(f, "    {line}")?;
            }
        }

        if let Some(directory) = &self.directory {
            writeln!(f, "logs and data: {}", directory.display())?;
        }
        match (self.outcome, &self.aborted) {
            (Outcome::Passed, _) => f.write_str("PASSED"),
            (Outcome::Failed, _) => f.write_str("FAILED"),
            (Outcome::Inconclusive, Some(reason)) => write!(f, "INCONCLUSIVE: {reason}"),
            (Outcome::Inconclusive, None) => {
                f.write_str("INCONCLUSIVE: no fault was injected or no write verified")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_passes_only_if_it_checked_something_and_found_nothing() {
        let outcome = |change: fn(&mut Verdict)| {
            let mut verdict = Verdict { faults: 1, verified: 1, replicas_checked: 1, ..Verdict::default() };
            change(&mut verdict);
            verdict.decide()
        };
        assert_eq!(outcome(|_| ()), Outcome::Passed);
        assert_eq!(outcome(|v| v.faults = 0), Outcome::Inconclusive);
        assert_eq!(outcome(|v| v.verified = 0), Outcome::Inconclusive);
        assert_eq!(outcome(|v| v.replicas_checked = 0), Outcome::Inconclusive);
        assert_eq!(outcome(|v| v.aborted = Some(String::new())), Outcome::Inconclusive);
        assert_eq!(outcome(|v| v.anomalies.entry(Anomaly::Lost).or_default().add(1, "")), Outcome::Failed);
        assert_eq!(outcome(|v| v.fatal_client_errors.add(1, "")), Outcome::Failed);
        let hanging = |v: &mut Verdict| {
            let mut history = minikafka_history::TransactionHistory::default();
            history.offsets_unstable();
            v.transactions = Some(history.check());
        };
        assert_eq!(outcome(hanging), Outcome::Failed);
        assert_eq!(outcome(|v| v.deleted_copies.add(1, "")), Outcome::Failed);
        assert_eq!(outcome(|v| v.reused_offsets.add(1, "")), Outcome::Failed);
        assert_eq!(outcome(|v| v.disruptions.add(1, "")), Outcome::Failed);
        assert_eq!(outcome(|v| v.node_exits.add(1, "")), Outcome::Failed);
        assert_eq!(outcome(|v| v.recovery_failures.add(1, "")), Outcome::Failed);
    }
}
