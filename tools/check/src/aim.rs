//! Chooses the runs of each scenario.
//!
//! A scenario first runs once for each *target* of its fault: a topic, group or transactional id that the
//! application used in the baseline, the run without faults. Each run has only one target, because faults can
//! hide each other. Suppose that an application checks its writes to topic A but not those to topic B. If
//! both failed at once, the error from A would make it exit, and its restart would also rewrite what B had
//! lost.
//!
//! A run that passes may get harsher *follow-up* runs at the same target. For example, if the application
//! committed records whose output did not exist yet, the run is repeated with a kill at that moment.

use std::time::Duration;

use crate::error::Error;
use crate::fault_target::Target;
use crate::observation::Observation;
use crate::options::Options;
use crate::profile::{ACKS_ALL, Profile, Tracking};
use crate::scenario::Scenario;
use crate::schedule::{Interruption, Schedule, Step};
use crate::targets::{Group, Targets, Writes};

/// The longest timeout that applications commonly pass to the producer's `flush`.
const LONGEST_FLUSH: Duration = Duration::from_secs(30);
/// How long the input flows before the follow-up rebalance, so that the application is busy.
const BUSY_REBALANCE_DELAY: Duration = Duration::from_millis(300);

const NO_WRITES: &str = "the application writes to no topic";
const NO_COMMITS: &str = "the application commits no offsets";
const NO_MEMBERS: &str = "the application joins no group";
const NO_INPUT: &str = "with --feed, the check itself writes to no topic";

/// Chooses the targets of faults from the `profile` that the baseline has shown.
#[derive(Clone, Copy)]
pub(crate) struct Aim<'a> {
    pub(crate) options: &'a Options,
    pub(crate) profile: &'a Profile,
}

impl Aim<'_> {
    fn targets(&self) -> &Targets {
        &self.profile.targets
    }

    fn topics(&self, is_selected: impl Fn(&Writes) -> bool) -> Vec<Option<Target>> {
        let topics = self.targets().written.iter().filter(|(_, writes)| is_selected(writes));
        topics.map(|(name, _)| Some(Target::Topic(name.clone()))).collect()
    }

    fn groups(&self, is_selected: impl Fn(&Group) -> bool) -> Vec<Option<Target>> {
        let groups = self.targets().groups.iter().filter(|(_, group)| is_selected(group));
        groups.map(|(name, _)| Some(Target::Group(name.clone()))).collect()
    }

    fn transactional_ids(&self, is_selected: impl Fn(&String) -> bool) -> Vec<Option<Target>> {
        let ids = self.targets().transactional_ids.iter().filter(|id| is_selected(id));
        ids.map(|id| Some(Target::TransactionalId(id.clone()))).collect()
    }

    fn committing_groups(&self) -> Vec<Option<Target>> {
        self.groups(|group| !group.topics.is_empty())
    }

    /// The targets whose commits a fault can hit: the committing groups, and the transactional ids without a
    /// group. A transaction that carries offsets is hit through its group.
    fn committers(&self) -> Vec<Option<Target>> {
        let has_group =
            |id: &String| self.targets().groups.values().any(|it| it.transactional_ids.contains(id));
        [self.committing_groups(), self.transactional_ids(|id| !has_group(id))].concat()
    }

    /// Returns one step for each target of the fault. Fails with the reason if the fault has no target.
    pub(crate) fn steps(&self, fault: Scenario) -> Result<Vec<Step>, Error> {
        if fault == Scenario::FallbackRejected {
            return self.fallback_steps();
        }
        let targets = self.targets_of(fault);
        if targets.is_empty() {
            return Err(Error::NotApplicable(self.why_no_target(fault)));
        }
        Ok(targets.into_iter().map(|target| Step::new(fault, target)).collect())
    }

    /// The possible values of [`Step::target`] for a fault. `None` stands for a run that names no target.
    fn targets_of(&self, fault: Scenario) -> Vec<Option<Target>> {
        use Scenario as S;
        let all_topics = self.topics(|_| true);
        let gets_responses = |writes: &Writes| writes.acks.iter().any(|acks| *acks != 0);
        let input = Vec::from_iter(self.options.input_topic().map(|name| Some(Target::Topic(name.clone()))));

        match fault {
            S::WriteRejected | S::LeaderKilled | S::LeaderMoved | S::Throttled | S::WriteHeld | S::Outage => {
                all_topics
            }
            S::WriteRetried => self.topics(gets_responses),
            S::TooFewReplicas => self.topics(|writes| writes.acks.contains(&ACKS_ALL)),
            S::ResponseLost => [self.topics(gets_responses), self.committers()].concat(),
            S::CoordinatorMoved | S::KillBeforeCommit => self.committers(),
            S::CommitFailed => [self.committing_groups(), self.transactional_ids(|_| true)].concat(),
            S::Rebalance => self.groups(|group| group.has_members && !group.is_share_group()),
            S::Zombie => self.groups(|group| {
                let can_be_replaced = group.has_members || self.profile.transactional;
                can_be_replaced && !group.topics.is_empty() && !group.is_share_group()
            }),
            S::KillBeforeWrite if self.options.results.is_none() => all_topics,
            S::KillBeforeWrite if self.committing_groups().is_empty() => [all_topics, vec![None]].concat(),
            S::KillBeforeWrite => [all_topics, self.committing_groups()].concat(),
            S::Sigterm => [vec![None], all_topics].concat(),
            S::Backlog => [input, self.inner_topics(|_, _| true)].concat(),
            S::PartitionsAdded => {
                // An application that creates a topic may rely on its number of partitions, as Kafka Streams does.
                let may_grow =
                    |topic: &String, group: &Group| self.options.creates(topic) && group.has_members;
                [input, self.inner_topics(may_grow)].concat()
            }
            S::AbortedInput if self.profile.tracking == Tracking::ShareGroup => Vec::new(),
            S::AbortedInput | S::Tombstone | S::MalformedInput => input,
            S::FallbackRejected if self.options.destination.is_some() => [all_topics, vec![None]].concat(),
            S::FallbackRejected => all_topics,
            S::RollingRestart
            | S::ClusterOutage
            | S::BrokerDownAtStart
            | S::TokenExpired
            | S::DestinationFailed
            | S::KillWhileBlocked => vec![None],
        }
    }

    /// The topics that the application writes and consumes, and whose groups all pass `is_selected`.
    fn inner_topics(&self, is_selected: impl Fn(&String, &Group) -> bool) -> Vec<Option<Target>> {
        let targets = self.targets();
        let topics = targets
            .inner_topics()
            .filter(|topic| targets.groups_of(topic).all(|(_, it)| is_selected(topic, it)));
        topics.map(|name| Some(Target::Topic(name.clone()))).collect()
    }

    /// Explains to the user why a fault has no target.
    fn why_no_target(&self, fault: Scenario) -> &'static str {
        use Scenario as S;
        let targets = self.targets();
        match fault {
            S::ResponseLost => "no write or commit gets a response",
            S::CoordinatorMoved | S::CommitFailed | S::KillBeforeCommit => NO_COMMITS,
            S::Rebalance | S::Zombie if targets.has_share_group() => "a share consumer owns no partition",
            S::Zombie if targets.groups.values().any(|group| group.has_members) => NO_COMMITS,
            S::Rebalance | S::Zombie => NO_MEMBERS,
            S::Backlog | S::PartitionsAdded if targets.read.is_empty() => "the application reads no topic",
            S::Backlog | S::PartitionsAdded if targets.inner_topics().next().is_none() => NO_COMMITS,
            S::PartitionsAdded => {
                "the application subscribes to no topic that the check has created (--topic)"
            }
            S::AbortedInput if self.options.feed.is_none() => "isolation is a setting of the share group",
            S::AbortedInput | S::Tombstone | S::MalformedInput => NO_INPUT,
            S::WriteRetried if !targets.written.is_empty() => "writes with acks=0 are never retried",
            S::TooFewReplicas if !targets.written.is_empty() => {
                "only writes with acks=all need in-sync replicas"
            }
            _ if !targets.written_once.is_empty() => "the application writes to topics only at its start",
            _ => NO_WRITES,
        }
    }

    /// Returns the steps of `fallback-rejected`, which pair each target with each possible fallback topic.
    ///
    /// A fallback is where the application may send a record after its normal write has failed: a dead-letter
    /// topic, or any other topic named in a flag that got no records in the baseline.
    fn fallback_steps(&self) -> Result<Vec<Step>, Error> {
        let others = self.options.other_topics.iter().map(|(name, _)| name).chain(&self.options.outputs);
        let unused = others.filter(|topic| !self.targets().written.contains_key(*topic));
        let fallbacks: Vec<_> = self.options.dead_letters.iter().chain(unused).collect();
        if fallbacks.is_empty() {
            return Err(Error::NotApplicable("no --dead-letter or --topic is kept for failures"));
        }
        if !self.may_reject_for_long() {
            return Err(Error::NotApplicable("a share group gives up on a record that keeps failing"));
        }

        let mut steps = Vec::new();
        for target in self.targets_of(Scenario::FallbackRejected) {
            let step = Step::new(Scenario::FallbackRejected, target);
            let others = fallbacks.iter().filter(|topic| step.topic() != Some(topic));
            steps.extend(others.map(|topic| Step { fallback: Some((*topic).clone()), ..step.clone() }));
        }
        if steps.is_empty() {
            return Err(Error::NotApplicable("without --break, no write of the application can fail first"));
        }
        Ok(steps)
    }

    /// Whether writes may be rejected for a long time without forcing a loss. A share group archives a record
    /// after `share.delivery.count.limit` attempts, whatever its consumer does.
    pub(crate) fn may_reject_for_long(&self) -> bool {
        !self.targets().has_share_group()
    }

    /// Returns the follow-up runs for a `step` whose run has passed. `passed` is that run's observation.
    ///
    /// A step that already has an interruption gets no follow-ups, and one with a duration or a delay gets at
    /// most the kill. This keeps follow-ups from generating each other without end.
    pub(crate) fn follow_ups(&self, step: &Step, passed: &Observation) -> Vec<Step> {
        use Scenario as S;
        let mut steps = Vec::new();
        if step.interruption.is_some() {
            return steps;
        }
        // The application committed ahead of its output, so a kill at that moment may lose records. The first
        // run has no kill, because the restart after it would hide that an application is stuck.
        if passed.was_ahead && step.fault.interruptions().contains(&Interruption::Kill) {
            steps.push(step.with(Interruption::Kill));
        }
        if step.duration.is_some() || step.after.is_some() {
            return steps;
        }

        let commit_wait = self.profile.commit_wait();
        let rejection = Step::new(S::WriteRejected, step.target.clone());
        match step.fault {
            S::KillBeforeWrite if step.topic().is_some() => {
                // The second run leaves the write unanswered until a `flush` has timed out, or for `--outage`
                // if that is longer.
                steps.push(step.lasting((LONGEST_FLUSH + commit_wait).max(self.options.outage)));
            }
            S::Rebalance => steps.push(Step { after: Some(BUSY_REBALANCE_DELAY), ..step.clone() }),
            // The application survived one rejected write by retrying it. Its retry loop may still give up
            // after a number of attempts, on SIGTERM, or when it loses its partitions, so try all three.
            S::WriteRejected if self.has_retried_in_place(passed) && self.may_reject_for_long() => {
                steps.push(rejection.lasting(self.options.outage));
                steps.push(rejection.lasting(commit_wait).with(Interruption::Sigterm));
                steps.push(rejection.lasting(commit_wait).with(Interruption::Rebalance));
            }
            // The code that runs when partitions are revoked seldom expects its last write to fail.
            S::Outage | S::DestinationFailed => {
                steps.push(step.lasting(commit_wait).with(Interruption::Rebalance));
            }
            // A client that reconnects for ever may still give up on its first connection.
            S::ClusterOutage => steps.push(step.with(Interruption::Start)),
            // Reject writes to the target for longer, with a working fallback. If the fallback is a retry
            // topic, its consumer then has to handle a failing write too.
            S::FallbackRejected if step.topic().is_some() => {
                steps.push(rejection.lasting(self.options.outage));
            }
            S::KillWhileBlocked => {
                steps.push(
                    Step::new(S::DestinationFailed, None).lasting(commit_wait).with(Interruption::Sigterm),
                );
            }
            _ => {}
        }

        // A scenario that the user has skipped must not come back as a follow-up or an interruption.
        let is_skipped = |scenario| self.options.skipped.contains(&scenario);
        steps.retain(|it| !is_skipped(it.fault));
        if is_skipped(S::Sigterm) {
            steps.retain(|it| it.interruption != Some(Interruption::Sigterm));
        }
        if is_skipped(S::Rebalance) || self.targets_of(S::Rebalance).is_empty() {
            steps.retain(|it| it.interruption != Some(Interruption::Rebalance));
        }
        steps
    }

    /// Whether the application recovered in `run` without a restart, and without writing to a topic that it
    /// did not use in the baseline, such as a dead-letter topic.
    fn has_retried_in_place(&self, run: &Observation) -> bool {
        let is_usual = |topic| self.targets().written.contains_key(topic);
        run.instances.len() == 1 && run.profile.targets.written.keys().all(is_usual)
    }

    /// Validates the value of `--schedule` against the baseline's targets. Fills in an omitted target if the
    /// fault has only one possible target.
    pub(crate) fn resolve(&self, schedule: &Schedule) -> Result<Schedule, Error> {
        let mut schedule = schedule.clone();
        for step in &mut schedule.steps {
            if step.interruption == Some(Interruption::Rebalance) {
                self.steps(Scenario::Rebalance)?;
            }
            let possible = self.steps(step.fault)?;
            if let [only] = &possible[..] {
                step.target = step.target.take().or_else(|| only.target.clone());
                step.fallback = step.fallback.take().or_else(|| only.fallback.clone());
            }
            if !possible.iter().any(|it| it.target == step.target && it.fallback == step.fallback) {
                let choices: Vec<_> = possible.iter().map(Step::to_string).collect();
                return Err(Error::Inconclusive(format!(
                    "{step} names no target that the baseline has shown; use {}",
                    choices.join(" or ")
                )));
            }
        }
        Ok(schedule)
    }
}

#[cfg(test)]
#[path = "aim_tests.rs"]
mod tests;
