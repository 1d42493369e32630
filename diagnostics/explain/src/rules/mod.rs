//! Turns evidence into findings. The rules follow a record from the client's connection to its deletion, and
//! each [`Stage`] of that path has a module.
//!
//! A rule returns [`Finding`]s, each of which is either a problem or a note about normal behaviour.
//!
//! A rule reports only what the evidence shows, so it also runs on incomplete evidence. Each rule declares
//! the kinds of evidence that it needs. If the collector could not get all of one kind, the rule's stage is
//! reported as not checked, and never as healthy.

mod assign;
mod cleanup_settings;
mod connect;
mod consume;
mod delete;
mod disks;
mod losses;
mod nodes;
mod past;
mod readable;
mod remarks;
mod replicate;
mod write;

pub use consume::positions_to_read;

use crate::cause::Cause;
use crate::evidence::Evidence;
use crate::finding::Finding;
use crate::findings::{Findings, NotChecked, Severity};
use crate::incident::describe_incidents;
use crate::opening::explains;
use crate::stage::Stage;
use crate::subject::EvidenceKind::{
    Addresses, Failures, GroupHistory, Groups, IsrHistory, Logs, Losses, Metadata, Moves, Nodes, Refusals,
    Segments, Transactions,
};
use crate::subject::{EvidenceKind, Subject};

/// The most findings in one answer.
const MAX_FINDINGS: usize = 1000;
/// A refusal is a problem for this long, and then a note.
const CURRENT_MS: u64 = 60_000;
/// The notes that an answer about the whole cluster keeps, because they may announce a problem. Nearly every
/// topic and group has some other note, which would bury these.
const CLUSTER_NOTES: [Cause; 23] = [
    Cause::InstanceIdShared,
    Cause::MemberSilent,
    Cause::ProducerRefused,
    Cause::GroupIdShared,
    Cause::MemberRemoved,
    Cause::DeadlineTooShort,
    Cause::RecordsLost,
    Cause::RecordsMaybeLost,
    Cause::TailTruncated,
    Cause::LeaderWasMissing,
    Cause::WritesRefused,
    Cause::WritesTimedOut,
    Cause::CommitsFailed,
    Cause::RequestRefused,
    Cause::Unknown,
    Cause::MembersKeepLeaving,
    Cause::CommittedOneShort,
    Cause::OffsetNotMoving,
    Cause::CatchingUp,
    Cause::PartitionMoving,
    Cause::ThrottleLeft,
    Cause::StrayDirectories,
    Cause::LargestTopic,
];

/// One check, with the step that it belongs to and the kinds of evidence that it needs.
struct Rule {
    step: Stage,
    needs: &'static [EvidenceKind],
    check: fn(&Evidence) -> Vec<Finding>,
}

const RULES: &[Rule] = &[
    Rule { step: Stage::Nodes, needs: &[Nodes], check: nodes::problems },
    Rule { step: Stage::Connect, needs: &[Addresses], check: connect::separate_clusters },
    Rule { step: Stage::Connect, needs: &[Addresses], check: connect::failed_addresses },
    Rule { step: Stage::Connect, needs: &[Metadata], check: connect::shared_addresses },
    Rule { step: Stage::Connect, needs: &[Refusals], check: connect::refused_clients },
    Rule { step: Stage::Connect, needs: &[], check: connect::denied_subject },
    Rule { step: Stage::Write, needs: &[Refusals], check: write::missing_topics },
    Rule { step: Stage::Write, needs: &[Metadata, Nodes], check: write::no_leader },
    Rule { step: Stage::Write, needs: &[Metadata, Logs], check: write::isr_too_small },
    Rule { step: Stage::Write, needs: &[Refusals], check: write::failed_writes },
    Rule { step: Stage::Write, needs: &[Refusals, Failures], check: past::failures },
    Rule { step: Stage::Write, needs: &[Refusals], check: past::leader_gaps },
    Rule { step: Stage::Write, needs: &[Refusals], check: write::fenced_producers },
    Rule { step: Stage::Write, needs: &[Logs], check: write::uneven_partitions },
    Rule { step: Stage::Write, needs: &[Logs], check: write::empty_topics },
    Rule { step: Stage::Replicate, needs: &[Refusals, Losses], check: losses::dropped_records },
    Rule { step: Stage::Replicate, needs: &[Metadata], check: replicate::out_of_sync },
    Rule { step: Stage::Replicate, needs: &[Logs], check: replicate::followers },
    Rule { step: Stage::Replicate, needs: &[Logs, IsrHistory], check: replicate::isr_changes },
    Rule { step: Stage::Replicate, needs: &[Moves, Logs], check: replicate::moves_and_throttles },
    Rule { step: Stage::Replicate, needs: &[Logs], check: disks::sync_backlogs },
    Rule { step: Stage::BecomeReadable, needs: &[Logs], check: readable::above_high_watermark },
    Rule { step: Stage::BecomeReadable, needs: &[Logs, Transactions], check: readable::transactions },
    Rule { step: Stage::BeAssigned, needs: &[Metadata], check: assign::missing_coordinators },
    Rule { step: Stage::BeAssigned, needs: &[Groups, GroupHistory], check: assign::refusals },
    Rule { step: Stage::BeAssigned, needs: &[Groups, GroupHistory], check: assign::rebalances },
    Rule { step: Stage::BeAssigned, needs: &[Groups, Metadata], check: assign::assignments },
    Rule { step: Stage::BeConsumed, needs: &[Groups, GroupHistory], check: consume::expired_offsets },
    Rule { step: Stage::BeConsumed, needs: &[Groups, Logs], check: consume::starting_points },
    Rule { step: Stage::BeConsumed, needs: &[Groups, Logs], check: consume::progress },
    Rule { step: Stage::BeConsumed, needs: &[], check: losses::of_group },
    Rule { step: Stage::BeDeleted, needs: &[Logs, Segments], check: delete::retention },
    Rule { step: Stage::BeDeleted, needs: &[Logs, Segments], check: delete::compaction },
    Rule { step: Stage::BeDeleted, needs: &[Logs], check: delete::sizes },
    Rule { step: Stage::BeDeleted, needs: &[Logs], check: disks::removal_backlogs },
    Rule { step: Stage::BeDeleted, needs: &[Logs], check: disks::strays },
];

impl Rule {
    /// Whether the rule runs for this subject. The rules for replication and deletion are skipped for a
    /// group, which neither of them affects.
    fn applies_to(&self, subject: &Subject) -> bool {
        let is_about_storage = matches!(self.step, Stage::Replicate | Stage::BeDeleted);
        !(is_about_storage && matches!(subject, Subject::Group(_)))
    }
}

/// Runs all rules.
pub fn evaluate(evidence: &Evidence) -> Findings {
    let rules = Vec::from_iter(RULES.iter().filter(|rule| rule.applies_to(&evidence.subject)));
    let mut findings = Vec::from_iter(rules.iter().flat_map(|rule| (rule.check)(evidence)));
    findings.sort_by_key(|it| {
        (it.severity, rank(&evidence.subject, it.code), it.code, std::cmp::Reverse(it.partitions))
    });
    put_verdict_first(evidence, &mut findings);
    let incidents = describe_incidents(evidence, &mut findings);

    if evidence.subject == Subject::Cluster {
        drop_notes_of_single_subjects(&mut findings);
    }
    let omitted_findings = findings.len().saturating_sub(MAX_FINDINGS);
    findings.truncate(MAX_FINDINGS);

    let steps_needing = |kind| {
        let mut steps =
            Vec::from_iter(rules.iter().filter(|rule| rule.needs.contains(&kind)).map(|rule| rule.step));
        steps.dedup();
        steps
    };
    let not_checked = Vec::from_iter(evidence.gaps.iter().map(|gap| NotChecked {
        evidence: gap.evidence,
        steps: steps_needing(gap.evidence),
        reason: gap.reason.clone(),
        inherent: gap.is_inherent,
    }));
    let mut checked = Vec::from_iter(rules.iter().map(|rule| rule.step));
    checked.dedup();
    checked.retain(|step| not_checked.iter().all(|gap| !gap.steps.contains(step)));

    let findings = findings.into_iter().map(|it| it.into_worded(evidence)).collect();
    let remarks = remarks::all(evidence);
    let mut findings = Findings {
        findings,
        incidents,
        omitted_findings,
        checked,
        not_checked,
        remarks,
        ..Findings::default()
    };
    findings.arrange(&evidence.subject);
    findings
}

/// Removes the notes that matter only to somebody who asks about one topic or group. A note stays if it is
/// one of [`CLUSTER_NOTES`], or explains a problem.
fn drop_notes_of_single_subjects(findings: &mut Vec<Finding>) {
    let problems = findings.iter().filter(|it| it.severity == Severity::Problem);
    let problems = Vec::from_iter(problems.map(|it| (it.code, it.group.clone())));
    findings.retain(|it| {
        let explains_problem =
            || problems.iter().any(|(code, group)| explains(it.code, *code) && *group == it.group);
        it.severity == Severity::Problem || CLUSTER_NOTES.contains(&it.code) || explains_problem()
    });
}

/// The sort key of a code among the findings of one severity. For a topic or group, the faults that stop its
/// records come first, because programs treat the first finding as the worst.
fn rank(subject: &Subject, code: Cause) -> usize {
    const FIRST: [Cause; 9] = [
        Cause::SeparateClusters,
        Cause::RecordsLost,
        Cause::RecordsMaybeLost,
        Cause::TailTruncated,
        Cause::AddressUnreachable,
        Cause::AddressShared,
        Cause::NoLeader,
        Cause::RecordsInvisible,
        Cause::IsrTooSmall,
    ];
    match subject {
        Subject::Cluster => 0,
        // Refused connections come last. They name no topic or group, so they may be another application's.
        Subject::Topic(_) | Subject::Group(_)
            if matches!(code, Cause::HandshakeFailed | Cause::ConnectionLimit | Cause::RequestRefused) =>
        {
            FIRST.len() + 1
        }
        _ => FIRST.iter().position(|first| *first == code).unwrap_or(FIRST.len()),
    }
}

/// Inserts the verdict before the other findings of its severity, because it answers the user's question
/// directly. It replaces the first finding with the same code, which says the same in fewer words.
fn put_verdict_first(evidence: &Evidence, findings: &mut Vec<Finding>) {
    let Some(mut verdict) = nodes::verdict(evidence) else { return };
    if let Some(index) = findings.iter().position(|it| it.code == verdict.code) {
        let replaced = findings.remove(index);
        verdict.partitions = replaced.partitions;
    }

    // Address faults stay in front of the verdict, because a client that reaches the wrong broker fails
    // before the verdict applies. Codes compare in the order of the catalog, which has these faults near its
    // top.
    let precedes = |it: &Finding| {
        it.severity < verdict.severity || (it.severity == verdict.severity && it.code <= Cause::AddressShared)
    };
    findings.insert(findings.partition_point(precedes), verdict);
}

impl Findings {
    /// Adds the findings about advertised addresses, which only a client can try. `local` has the results of
    /// its attempts. A node's findings are complete except for these, and list the addresses as not checked.
    /// Call [`Findings::arrange`] afterwards.
    pub fn add_addresses(&mut self, local: &Evidence) {
        let mut found = evaluate(local);
        found.findings.retain(|it| it.step == Stage::Connect);
        self.findings.retain(|old| found.findings.iter().all(|new| new.code != old.code));
        self.findings.splice(0..0, found.findings);
        self.findings.sort_by_key(|it| it.severity);

        self.not_checked.retain(|gap| gap.evidence != Addresses);
        self.not_checked.extend(found.not_checked);
        if self.not_checked.iter().all(|gap| !gap.steps.contains(&Stage::Connect)) {
            self.checked.push(Stage::Connect);
            self.checked.sort();
            self.checked.dedup();
        }
    }
}

/// Returns `Problem` for an event within the last `CURRENT_MS`, and `Note` for an older event.
fn severity_after(ms_ago: u64) -> Severity {
    if ms_ago < CURRENT_MS { Severity::Problem } else { Severity::Note }
}
