//! The findings that the nodes' own reports have led to: the verdict on the subject, and the faults of nodes and links.

use crate::catalog::Code;
use crate::evidence::{Evidence, Subject};
use crate::explanation::{Cause, Problem};
use crate::finding::{Observation, Severity};

pub(super) fn verdict(evidence: &Evidence) -> Option<Observation> {
    let verdict = evidence.verdict.as_ref()?;
    let severity = match verdict.problem.cause {
        // The rules for addresses, groups and refused writes know more about these.
        Cause::AddressUnreachable
        | Cause::AddressShared
        | Cause::GroupEmpty
        | Cause::MemberSilent
        | Cause::WaitingForJoin
        | Cause::WaitingForSync
        | Cause::WaitingForRevocation
        | Cause::ClientWritesFail => return None,
        Cause::Unknown if !evidence.groups.expiries.is_empty() && is_group(evidence) => return None,
        Cause::Unknown if is_group(evidence) && has_refused_member(evidence) => return None,
        Cause::InternalTopic => Severity::Note,
        cause if evidence.brief_delay.as_ref().is_some_and(|delay| delay.cause == cause) => Severity::Note,
        _ => Severity::Problem,
    };

    let mut seen = verdict.problem.text.clone();
    if verdict.problem.cause == Cause::Unknown && is_group(evidence) {
        seen += " A consumer that uses assign() and never commits leaves no group, and the offsets of an empty one \
                 expire after offsets.retention.minutes.";
        if evidence.watch.is_some() {
            seen += " A group also vanishes for a while if its consumer exceeds max.poll.interval.ms before its first commit.";
        }
    }
    let observation = Observation::new(severity, Code::of(verdict.problem.cause)?, seen);
    Some(match &evidence.subject {
        Subject::Cluster => observation,
        Subject::Topic(topic) => observation.in_topic(topic, verdict.partition),
        Subject::Group(group) => observation.in_group(group),
    })
}

fn is_group(evidence: &Evidence) -> bool {
    matches!(evidence.subject, Subject::Group(_))
}

/// Then the group is missing because of that refusal.
fn has_refused_member(evidence: &Evidence) -> bool {
    let mut refused = evidence.refused_clients.iter().filter_map(|client| client.group.as_ref());
    !evidence.groups.refusals.is_empty() || refused.any(|group| evidence.concerns_group(group))
}

/// Leaves out what the verdict has said already.
pub(super) fn problems(evidence: &Evidence) -> Vec<Observation> {
    let said = verdict(evidence).map(|it| it.seen).unwrap_or_default();
    let observe = |problem: &Problem| {
        let is_brief = evidence.brief_delay.as_ref().is_some_and(|delay| delay.text.contains(&problem.text));
        let severity = if is_brief { Severity::Note } else { Severity::Problem };
        Some(Observation::new(severity, Code::of(problem.cause)?, problem.text.clone()))
    };
    evidence.problems.iter().filter(|problem| !said.contains(&problem.text)).filter_map(observe).collect()
}
