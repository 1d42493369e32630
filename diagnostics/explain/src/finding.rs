//! The findings that the rules in `rules/` produce. Commands and the web UI render them, and draw no
//! conclusions of their own. The fixed texts of each finding code come from the *catalog* (`catalog.rs`).

use minikafka_model::BrokerId;
use minikafka_report::Node;
use serde::{Deserialize, Serialize};

use crate::catalog::Code;
use crate::explanation::Cause;
use crate::partition_evidence::Partition;
use crate::stage::Stage;
use crate::subject::{EvidenceKind, Product};
use crate::text::Text;

/// How serious a finding is. Problems sort before notes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Problem,
    /// Normal behaviour that may still be the answer to the question.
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
    /// A one-line title. It is the same for every finding with this code, as are `effect` and `fix`.
    pub summary: String,
    /// What was seen in this case, with the names and numbers.
    pub seen: String,
    pub effect: String,
    pub fix: String,
    /// A command that applies the fix, or shows more.
    pub command: Option<String>,
    pub group: Option<String>,
    /// The topic of the worst partition concerned. `partition` is its index.
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// How many partitions are concerned, or 0 if that is not counted.
    pub partitions: usize,
    /// Whether this is a note that a healthy cluster has too, and that is shown only on request. Unless a rule
    /// has decided that, [`Findings::arrange`] does.
    pub routine: Option<bool>,
    /// The code of the finding that causes this one.
    pub caused_by: Option<String>,
    /// The index in [`Findings::incidents`] of the incident that it belongs to.
    pub incident: Option<usize>,
    /// The Chinese texts.
    pub zh: Translation,
}

/// The texts of a [`Finding`] in Chinese.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Translation {
    pub summary: String,
    /// Where the English text is a node's own report, this only names what the report is about.
    pub seen: String,
    pub effect: String,
    pub fix: String,
}

/// The faults that hit one partition together, and their consequences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Incident {
    /// What is broken, with all of its nodes.
    pub cause: String,
    /// What now happens to writes, then to groups, transactions and reassignments.
    pub effects: Vec<String>,
    /// The settings without which the cluster would have tolerated the fault.
    pub settings: Vec<String>,
    pub fix: String,
    pub command: Option<String>,
    /// Whether writes or offset commits fail.
    pub stops_writes: bool,
}

/// Steps that could not be examined, or not completely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NotChecked {
    pub evidence: EvidenceKind,
    pub steps: Vec<Stage>,
    pub reason: String,
    /// Whether the Kafka protocol never shows this evidence. Such a gap says nothing about the cluster.
    pub inherent: bool,
}

/// A fact that is not a finding, but may be relevant to the symptom that the user describes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Remark {
    /// One of this type's constants.
    pub about: String,
    pub text: String,
}

impl Remark {
    pub const LOSSES: &str = "losses";
    pub const PARTITIONS: &str = "partitions";
    pub const LAST_RECORD: &str = "last_record";
    pub const TRANSACTIONAL_IDS: &str = "transactional_ids";

    pub(crate) fn new(about: &str, text: String) -> Remark {
        Remark { about: about.to_owned(), text }
    }
}

/// All that the rules say about a subject. These are fields of `/v1/explain`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Findings {
    /// The worst comes first, and the notes last.
    pub findings: Vec<Finding>,
    /// The faults of nodes and links with all that follows from them, the worst first.
    pub incidents: Vec<Incident>,
    /// How many findings were cut off the end of a long list.
    pub omitted_findings: usize,
    /// The steps whose rules had all their evidence.
    pub checked: Vec<Stage>,
    pub not_checked: Vec<NotChecked>,
    /// The code of the finding that answers the question, which is the first in `reading_order`. `None` if
    /// the verdict itself is the answer.
    pub opening: Option<String>,
    /// The indexes of the findings that a short answer shows, each cause before its effects.
    pub reading_order: Vec<usize>,
    pub remarks: Vec<Remark>,
}

impl Finding {
    pub(crate) fn has_cause(&self, cause: Cause) -> bool {
        Code::of(cause).is_some_and(|code| code.entry().code == self.code)
    }
}

impl Findings {
    /// The text of the remark with this [`Remark::about`], if there is one.
    pub fn remark(&self, about: &str) -> Option<&str> {
        self.remarks.iter().find(|remark| remark.about == about).map(|remark| remark.text.as_str())
    }

    pub fn problems(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Problem)
    }

    pub fn notes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.severity == Severity::Note)
    }
}

/// A finding as a rule produces it, before `into_finding` adds the catalog's texts.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    pub(crate) code: Code,
    pub(crate) severity: Severity,
    pub(crate) seen: Text,
    pub(crate) command: Option<String>,
    pub(crate) group: Option<String>,
    pub(crate) topic: Option<String>,
    pub(crate) partition: Option<i32>,
    pub(crate) partitions: usize,
    pub(crate) routine: Option<bool>,
    pub(crate) origin: Origin,
    /// The follower that the observation is about, if any. Only a fault of that broker can explain it.
    pub(crate) follower: Option<BrokerId>,
    pub(crate) caused_by: Option<Code>,
    pub(crate) incident: Option<usize>,
}

/// Where an observation comes from, which decides how its cause is found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Rule,
    /// The verdict on the subject.
    Verdict,
    /// A fault of this node.
    Node(Node),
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
            routine: None,
            origin: Origin::Rule,
            follower: None,
            caused_by: None,
            incident: None,
        }
    }

    pub(crate) fn problem(code: Code, seen: Text) -> Observation {
        Observation::new(Severity::Problem, code, seen)
    }

    pub(crate) fn note(code: Code, seen: Text) -> Observation {
        Observation::new(Severity::Note, code, seen)
    }

    /// Sets the partition that is described, and the number of partitions with the same finding. A `count` of
    /// 0 means that they were not counted.
    pub(crate) fn at(self, worst: Partition<'_>, count: usize) -> Observation {
        Observation { partitions: count, ..self.in_topic(worst.topic, Some(worst.index)) }
    }

    pub(crate) fn in_topic(self, topic: &str, partition: Option<i32>) -> Observation {
        Observation { topic: Some(topic.to_owned()), partition, ..self }
    }

    pub(crate) fn of_follower(self, id: BrokerId) -> Observation {
        Observation { follower: Some(id), ..self }
    }

    pub(crate) fn in_group(self, group: &str) -> Observation {
        Observation { group: Some(group.to_owned()), ..self }
    }

    pub(crate) fn with_command(self, command: String) -> Observation {
        Observation { command: Some(command), ..self }
    }

    /// Sets whether a note is routine, and so shown only on request. Without this call, `opening.rs` decides
    /// from the finding's code. A problem is never routine.
    pub(crate) fn routine_if(self, is_routine: bool) -> Observation {
        Observation { routine: Some(is_routine && self.severity == Severity::Note), ..self }
    }

    /// Converts the observation to a finding by adding the catalog's texts for its code.
    pub(crate) fn into_finding(self, product: Product) -> Finding {
        let entry = self.code.entry();
        let (fix, chinese_fix) = self.code.fix_on(product).unwrap_or((entry.fix, entry.chinese_fix));

        Finding {
            code: entry.code.to_owned(),
            severity: self.severity,
            step: entry.step,
            summary: entry.summary.to_owned(),
            seen: self.seen.en,
            effect: entry.effect.to_owned(),
            fix: fix.to_owned(),
            command: self.command,
            group: self.group,
            topic: self.topic,
            partition: self.partition,
            partitions: self.partitions,
            routine: self.routine,
            caused_by: self.caused_by.map(|code| code.entry().code.to_owned()),
            incident: self.incident,
            zh: Translation {
                summary: entry.chinese_summary.to_owned(),
                seen: self.seen.zh,
                effect: entry.chinese_effect.to_owned(),
                fix: chinese_fix.to_owned(),
            },
        }
    }
}
