//! Adds the catalog's texts to a finding, and words what was seen.

use crate::evidence::Evidence;
use crate::finding::{Finding, Origin};
use crate::findings::{Translation, WordedFinding};
use crate::text::{Text, Wording};

impl Finding {
    pub(crate) fn into_worded(self, evidence: &Evidence) -> WordedFinding {
        let entry = self.code.entry();
        let seen = Text::sentences(&self.seen);
        let (summary, effect) = (self.code.summary(), self.code.effect());
        let follower = match &self.origin {
            Origin::Node(node) => node.broker_id(),
            Origin::Rule | Origin::Verdict => self.follower,
        };
        let (fix, command) = match evidence.bottlenecks_of(self.code, follower.as_slice()).as_deref() {
            Some([bottleneck]) => (bottleneck.text(), bottleneck.command()),
            _ => (self.code.fix(evidence.product), self.command),
        };

        WordedFinding {
            code: entry.code.to_owned(),
            severity: self.severity,
            step: entry.step,
            summary: summary.english().to_owned(),
            seen: seen.english().to_owned(),
            effect: effect.english().to_owned(),
            fix: fix.english().to_owned(),
            command,
            group: self.group,
            topic: self.topic,
            partition: self.partition,
            partitions: self.partitions,
            routine: self.routine,
            caused_by: self.caused_by.map(|code| code.entry().code.to_owned()),
            incident: self.incident,
            is_verdict: self.origin == Origin::Verdict,
            zh: Translation {
                summary: summary.chinese().to_owned(),
                seen: seen.chinese().to_owned(),
                effect: effect.chinese().to_owned(),
                fix: fix.chinese().to_owned(),
            },
        }
    }
}
