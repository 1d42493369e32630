//! Tracks which faults have hit each of the application's topics, groups and transactional ids (its
//! *targets*), over all runs. The report lists this, and explains why the remaining targets were not tested.

use std::collections::{BTreeMap, BTreeSet};

use crate::fault_target::Target;
use crate::observation::{Observation, Remark};
use crate::options::Options;
use crate::report::{TargetReport, Untested};
use crate::scenario::Scenario;
use crate::schedule::{Schedule, Step};
use crate::targets::Targets;

#[derive(Default)]
pub(crate) struct Coverage {
    /// The names of the faults that have hit each target.
    hits: BTreeMap<Target, BTreeSet<&'static str>>,
    /// The topics that the application has written in any run with faults.
    written: BTreeSet<String>,
    pub(crate) remarks: Vec<Remark>,
}

/// Returns the targets that a step has tested. Besides the step's own target and fallback topic:
///
/// - A fault in a topic's content, such as a tombstone, also tests the groups that consume the topic.
/// - A fault of a group also tests the group's transactional id, if it has exactly one.
fn reached_by(step: &Step, targets: &Targets) -> Vec<Target> {
    use Scenario as S;
    let mut reached = Vec::from_iter(step.target.clone());
    reached.extend(step.fallback.clone().map(Target::Topic));
    match (&step.target, step.fault) {
        (
            Some(Target::Topic(topic)),
            S::Backlog | S::PartitionsAdded | S::AbortedInput | S::Tombstone | S::MalformedInput,
        ) => {
            reached.extend(targets.groups_of(topic).map(|(name, _)| Target::Group(name.clone())));
        }
        (Some(Target::Group(name)), _) => {
            if let [only] = Vec::from_iter(&targets.groups[name].transactional_ids)[..] {
                reached.push(Target::TransactionalId(only.clone()));
            }
        }
        _ => {}
    }
    reached
}

impl Coverage {
    /// Records the steps of a finished run whose faults have hit.
    pub(crate) fn add(&mut self, schedule: &Schedule, run: &Observation, targets: &Targets) {
        self.remarks.extend(run.remark);
        self.written.extend(run.profile.targets.written.keys().cloned());

        for (step, _) in schedule.steps.iter().zip(&run.steps).filter(|(_, begun)| begun.has_hit) {
            for target in reached_by(step, targets) {
                self.hits.entry(target).or_default().insert(step.fault.name());
            }
        }
    }

    /// Everything that the application has used in any run, and the topics that the check creates.
    fn all_targets(&self, targets: &Targets, options: &Options) -> BTreeSet<Target> {
        let used =
            targets.written.keys().chain(&targets.written_once).chain(&targets.read).chain(&self.written);
        let topics = used.chain(options.topics().map(|(name, _)| name)).cloned().map(Target::Topic);
        let groups = targets.groups.keys().cloned().map(Target::Group);
        let transactional_ids = targets.transactional_ids.iter().cloned().map(Target::TransactionalId);
        topics.chain(groups).chain(transactional_ids).collect()
    }

    pub(crate) fn reports(&self, targets: &Targets, options: &Options) -> Vec<TargetReport> {
        let report = |target: Target| {
            let has_hit = |fault: &&str| self.hits.get(&target).is_some_and(|hits| hits.contains(fault));
            let faults = Scenario::ALL.into_iter().map(Scenario::name).filter(has_hit).collect();
            TargetReport { kind: target.kind(), name: target.name().clone(), faults }
        };
        self.all_targets(targets, options).into_iter().map(report).collect()
    }

    /// Lists the targets that no fault has hit. It also lists the written topics that neither the check nor
    /// the application reads, because a lost record would go unnoticed there.
    pub(crate) fn untested(&self, targets: &Targets, options: &Options) -> Vec<Untested> {
        let mut untested = Vec::new();
        for target in self.all_targets(targets, options).into_iter().filter(|it| !self.hits.contains_key(it))
        {
            let (why, flag) = self.why_not_hit(&target, targets, options);
            untested.push(Untested { risk: format!("{target}, {why}"), flag });
        }
        for topic in targets.written.keys() {
            if !options.is_destination(topic) && !targets.read.contains(topic) {
                untested.push(Untested {
                    risk: format!("losses in topic {topic}, which the check does not read"),
                    flag: "--output",
                });
            }
        }
        untested
    }

    /// Returns why no fault has reached the target, and the flag or action that would test it.
    fn why_not_hit(
        &self,
        target: &Target,
        targets: &Targets,
        options: &Options,
    ) -> (&'static str, &'static str) {
        const OWN_TEST: &str = "a test of your own";
        const OTHER_TEMPLATE: &str = "a --template that leads there";
        let left_out = ("which no fault has reached", "run all scenarios");
        let has_tried_all_topics = options.scenarios.contains(&Scenario::WriteRejected);

        match target {
            Target::Topic(name) if targets.written.contains_key(name) && has_tried_all_topics => {
                ("which it writes too seldom for a fault to hit", OTHER_TEMPLATE)
            }
            Target::Topic(name) if targets.written.contains_key(name) || *name == options.input => left_out,
            Target::Topic(name) if targets.written_once.contains(name) => {
                ("which it writes only at its start, or only in one run", OWN_TEST)
            }
            Target::Topic(name) if self.written.contains(name) => {
                let flag =
                    if options.creates(name) { "fallback-rejected" } else { "--dead-letter or --topic" };
                ("which it writes only after a failure", flag)
            }
            Target::Topic(name) if targets.read.contains(name) => {
                ("which it reads, but which got no record", OTHER_TEMPLATE)
            }
            Target::Topic(_) => ("which it has never written", OTHER_TEMPLATE),
            Target::Group(name) if targets.groups[name].topics.is_empty() => {
                ("which commits nothing without a fault", OWN_TEST)
            }
            Target::Group(_) | Target::TransactionalId(_) => left_out,
        }
    }
}
