//! Turns the results of the checks on the nodes' reports into observations: the verdict on the topic or group
//! that the user asked about, and the faults of nodes and links.

use super::assign::label_zh;
use crate::catalog::Code;
use crate::evidence::{Evidence, SubjectVerdict};
use crate::explanation::{Cause, Problem};
use crate::finding::{Observation, Origin, Severity};
use crate::subject::Subject;
use crate::text::{Text, some_names_zh};

/// Turns the verdict on the subject into an observation. Returns `None` if the verdict names no fault, or if
/// another rule reports the same cause better.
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

    let mut seen = Text::new(&verdict.problem.text, verdict_subject_zh(evidence, verdict));
    if verdict.problem.cause == Cause::Unknown && is_group(evidence) {
        seen += Text::new(
            " A consumer that uses assign() and never commits leaves no group, and the offsets of an empty one \
                 expire after offsets.retention.minutes.",
            "使用 assign() 且从不提交的消费者不会留下消费者组；空组的 offset 会在 offsets.retention.minutes 之后过期。",
        );
        if evidence.watch.is_some() {
            seen += Text::new(
                " A group also vanishes for a while if its consumer exceeds max.poll.interval.ms before its first commit.",
                "如果消费者在首次提交之前超过了 max.poll.interval.ms，消费者组也会暂时消失。",
            );
        }
    }
    let observation = Observation::new(severity, Code::of(verdict.problem.cause)?, seen);
    let observation = Observation { origin: Origin::Verdict, ..observation };
    Some(match &evidence.subject {
        Subject::Cluster => observation,
        Subject::Topic(topic) => observation.in_topic(topic, verdict.partition),
        Subject::Group(group) => observation.in_group(group),
    })
}

/// The Chinese text of a verdict. The nodes' reports are sentences in English, so this only names what they
/// are about, and the catalog says the rest.
fn verdict_subject_zh(evidence: &Evidence, verdict: &SubjectVerdict) -> String {
    let subject = match (&evidence.subject, verdict.partition) {
        (Subject::Cluster, _) => "整个集群".to_owned(),
        (Subject::Topic(topic), Some(index)) => format!("分区 {topic}-{index}"),
        (Subject::Topic(topic), None) => format!("主题 {topic}"),
        (Subject::Group(group), _) => label_zh(group),
    };
    let has_same_cause = |problem: &&Problem| problem.cause == verdict.problem.cause;
    let nodes = evidence.problems.iter().filter(has_same_cause).filter_map(|problem| problem.node.as_deref());
    format!("涉及：{}。", some_names_zh(&Vec::from_iter(nodes.map(node_zh).chain([subject]))))
}

fn node_zh(node: &str) -> String {
    node.replacen("controller", "控制器", 1)
}

fn is_group(evidence: &Evidence) -> bool {
    matches!(evidence.subject, Subject::Group(_))
}

/// Whether a consumer of the group was refused, which explains why the group does not exist.
fn has_refused_member(evidence: &Evidence) -> bool {
    let mut refused = evidence.refused_clients.iter().filter_map(|client| client.group.as_ref());
    !evidence.groups.refusals.is_empty() || refused.any(|group| evidence.concerns_group(group))
}

/// Turns the faults of nodes and links into observations, except those that the verdict's text already
/// contains.
pub(super) fn problems(evidence: &Evidence) -> Vec<Observation> {
    let verdict_text = verdict(evidence).map(|it| it.seen.en).unwrap_or_default();
    let observe = |problem: &Problem| {
        let is_brief = evidence.brief_delay.as_ref().is_some_and(|delay| delay.text.contains(&problem.text));
        let severity = if is_brief { Severity::Note } else { Severity::Problem };
        let subject = problem.node.as_deref().map_or_else(|| "整个集群".to_owned(), node_zh);
        let seen = Text::new(&problem.text, format!("涉及：{subject}。"));
        let origin = problem.parsed_node().map_or(Origin::Rule, Origin::Node);
        Some(Observation { origin, ..Observation::new(severity, Code::of(problem.cause)?, seen) })
    };
    let unmentioned = evidence.problems.iter().filter(|problem| !verdict_text.contains(&problem.text));
    unmentioned.filter_map(observe).collect()
}
