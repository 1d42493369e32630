//! The result of the rules. Commands and the web UI render it, and draw no conclusions of their own.

use serde::{Deserialize, Serialize};

use crate::catalog::Code;
use crate::evidence::{EvidenceKind, Partition};
use crate::explanation::Cause;
use crate::stage::Stage;
use crate::text::Text;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Problem,
    /// It is normal, but may be the answer to the question.
    #[serde(other)]
    Note,
}

/// One thing that was seen, what follows from it, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// A stable name, such as `consumer_stuck`.
    pub code: String,
    pub severity: Severity,
    pub step: Stage,
    /// The same for every finding with this code, as are `effect` and `fix`.
    pub summary: String,
    /// The names and numbers.
    pub seen: String,
    pub effect: String,
    pub fix: String,
    /// A command that applies the fix, or shows more.
    pub command: Option<String>,
    pub group: Option<String>,
    /// The worst of the partitions concerned.
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// How many partitions are concerned, or 0 if that is not counted.
    pub partitions: usize,
    /// The Chinese texts.
    pub zh: Translation,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    pub summary: String,
    /// Where the English text is a node's own report, this only names what the report is about.
    #[serde(default)]
    pub seen: String,
    #[serde(default)]
    pub effect: String,
    pub fix: String,
}

/// Steps that could not be examined, or not completely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NotChecked {
    pub evidence: EvidenceKind,
    pub steps: Vec<Stage>,
    pub reason: String,
}

/// All that the rules say about a subject. These are fields of `/v1/explain`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Findings {
    /// The worst comes first, and the notes last.
    pub findings: Vec<Finding>,
    /// The number of further findings.
    pub omitted_findings: usize,
    /// The steps whose rules had all their evidence.
    pub checked: Vec<Stage>,
    pub not_checked: Vec<NotChecked>,
}

impl Finding {
    pub(crate) fn has_cause(&self, cause: Cause) -> bool {
        Code::of(cause).is_some_and(|code| code.entry().code == self.code)
    }
}

impl Findings {
    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Problem)
    }

    pub fn notes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Note)
    }
}

/// A finding as a rule states it. The catalog has the rest.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    pub(crate) code: Code,
    pub(crate) severity: Severity,
    pub(crate) seen: Text,
    command: Option<String>,
    group: Option<String>,
    topic: Option<String>,
    partition: Option<i32>,
    pub(crate) partitions: usize,
}

impl Observation {
    pub(crate) fn new(severity: Severity, code: Code, seen: Text) -> Observation {
        Observation {
            code,
            severity,
            seen,
            command: None,
            group: None,
            topic: None,
            partition: None,
            partitions: 0,
        }
    }

    pub(crate) fn problem(code: Code, seen: Text) -> Observation {
        Observation::new(Severity::Problem, code, seen)
    }

    pub(crate) fn note(code: Code, seen: Text) -> Observation {
        Observation::new(Severity::Note, code, seen)
    }

    /// `worst` stands for `count` partitions.
    pub(crate) fn at(self, worst: Partition<'_>, count: usize) -> Observation {
        Observation { partitions: count, ..self.in_topic(worst.topic, Some(worst.index)) }
    }

    pub(crate) fn in_topic(self, topic: &str, partition: Option<i32>) -> Observation {
        Observation { topic: Some(topic.to_owned()), partition, ..self }
    }

    pub(crate) fn in_group(self, group: &str) -> Observation {
        Observation { group: Some(group.to_owned()), ..self }
    }

    pub(crate) fn with_command(self, command: String) -> Observation {
        Observation { command: Some(command), ..self }
    }

    pub(crate) fn into_finding(self) -> Finding {
        let Observation { code, severity, seen, command, group, topic, partition, partitions } = self;
        let entry = code.entry();
        Finding {
            code: entry.code.to_owned(),
            severity,
            step: entry.step,
            summary: entry.summary.to_owned(),
            seen: seen.en,
            effect: entry.effect.to_owned(),
            fix: entry.fix.to_owned(),
            command,
            group,
            topic,
            partition,
            partitions,
            zh: Translation {
                summary: entry.chinese_summary.to_owned(),
                seen: seen.zh,
                effect: entry.chinese_effect.to_owned(),
                fix: entry.chinese_fix.to_owned(),
            },
        }
    }
}
