//! Runs the baseline or one schedule of faults, and judges the result.
//!
//! The *baseline* runs the application twice without faults. It yields the *reference*: the outputs that
//! each input record should have. Every run with faults is compared with that reference.
//!
//! A run with faults may feed more records than the baseline did. If its verdict depends on those, two longer
//! runs without faults extend the reference. That is unnecessary if every record of the baseline had the same
//! number of outputs, and the additional records have that number too.

use std::cell::RefCell;
use std::time::Instant;

use minikafka_history::Reference;

use crate::coverage::Coverage;
use crate::diagnosis::Evidence;
use crate::error::Error;
use crate::observation::{Layout, Observation};
use crate::options::Options;
use crate::profile::{Profile, Tracking};
use crate::report::{EXPLORE, ScenarioReport, Status};
use crate::runner::{Runner, Traces};
use crate::scenario::Scenario;
use crate::schedule::{Schedule, Step};
use crate::trial::{Plan, Purpose};
use crate::verdict::learn;

const RESET_STATE: &str = "keep the application's state in {dir}, or reset it with --setup";

pub(crate) struct Judge<'a> {
    options: &'a Options,
    runner: Runner<'a>,
    /// Reports progress. It gets the name of a report row, and what its run is waiting for.
    notify: &'a dyn Fn(&str, &str),
    /// The outputs that each record has without a fault, for the default [`Layout`].
    pub(crate) reference: RefCell<Reference>,
    /// Locked while a run extends the reference. A run that waited for it may no longer need to.
    extending: tokio::sync::Mutex<()>,
    pub(crate) coverage: RefCell<Coverage>,
}

/// The unfinished report of one run, with its log and recording.
pub(crate) struct Row {
    started: Instant,
    pub(crate) report: ScenarioReport,
    pub(crate) traces: Traces,
}

impl Row {
    pub(crate) fn new(name: &'static str, summary: &'static str) -> Self {
        let report = ScenarioReport { name, summary, ..ScenarioReport::default() };
        Self { started: Instant::now(), report, traces: Traces::default() }
    }

    /// Completes the report, and saves the evidence if the run needs attention.
    pub(crate) fn finish(
        self,
        options: &Options,
        history: Option<(&Observation, Reference)>,
    ) -> ScenarioReport {
        let Self { started, mut report, traces } = self;
        traces.attach(&mut report, options, history);
        report.duration_ms = started.elapsed().as_millis() as u64;
        report
    }
}

impl<'a> Judge<'a> {
    pub(crate) fn new(options: &'a Options, notify: &'a dyn Fn(&str, &str)) -> Self {
        Self {
            options,
            runner: Runner::new(options),
            notify,
            reference: RefCell::default(),
            extending: tokio::sync::Mutex::default(),
            coverage: RefCell::default(),
        }
    }

    async fn trial(
        &self,
        row: &mut Row,
        purpose: Purpose,
        profile: &Profile,
        reference: &Reference,
    ) -> Result<Observation, Error> {
        let scenario = row.report.name;
        let notify = |text: &str| (self.notify)(scenario, text);
        self.runner
            .run(&Plan { purpose, profile, reference }, &notify, &mut row.report, &mut row.traces)
            .await
    }

    /// Runs the baseline, with one retry if the cluster fails. Returns the profile if it passes.
    pub(crate) async fn baseline(&self, row: &mut Row) -> Option<Profile> {
        let mut result = Box::pin(self.run_twice(row)).await;
        if let Err(failure) = &result
            && failure.is_cluster_failure()
        {
            (self.notify)(row.report.name, &format!("{failure}; repeating the run"));
            row.report.repeated_after = Some(failure.to_string());
            result = Box::pin(self.run_twice(row)).await;
        }

        match result {
            Ok(profile) => return Some(profile),
            Err(_) if row.report.stuck.is_some() => row.report.status = Status::Broken,
            Err(error) => row.report.end_with(&error),
        }
        None
    }

    /// Adds a run of the baseline to `reference`, and reports a stall in `row`.
    fn learn_baseline(
        &self,
        row: &mut Row,
        reference: &mut Reference,
        run: &Observation,
    ) -> Result<(), Error> {
        if let Some(stall) = &run.stall {
            row.report.findings.push(stall.without_output(self.options));
            row.report.stuck = Some(stall.details(run));
        }
        learn(reference, run, self.options)
    }

    /// Runs the same input twice without a fault, to learn the profile and the reference.
    async fn run_twice(&self, row: &mut Row) -> Result<Profile, Error> {
        let options = self.options;
        let mut reference = Reference::default();
        let first = self.trial(row, Purpose::Baseline, &Profile::default(), &reference).await?;
        self.learn_baseline(row, &mut reference, &first)?;

        let again = Purpose::Reference(first.judged.clone(), Layout::default());
        let mut second = self.trial(row, again.clone(), &first.profile, &reference).await;
        let overlaps = |it: &Observation| it.judged.start < first.judged.end;
        // An application that remembers ids across runs drops the repeated input as duplicates, so the second
        // run has no output for it. In that case, stop sharing ids between runs and try again. That is
        // possible only if all records have the same number of outputs, whatever their ids.
        let may_deduplicate =
            second.as_ref().map_or_else(|error| matches!(error, Error::NoOutput(_)), |it| !overlaps(it));
        if may_deduplicate && !reference.totals_vary() && self.runner.shared_ids.take().is_some() {
            second = self.trial(row, again, &first.profile, &reference).await;
        }
        let second = second?;
        self.learn_baseline(row, &mut reference, &second)?;
        if reference.first_confirmed().is_none() {
            return Err(Error::Inconclusive(format!(
                "the second run skipped all records of the first; {RESET_STATE}"
            )));
        }
        self.reference.replace(reference);

        let mut profile = first.profile;
        let acknowledged = first.history.acknowledged_in(first.judged.clone()).count();
        profile.acknowledges_all = options.feed.is_some() && acknowledged == first.judged.len();
        profile.targets.keep_stable_names(&second.profile.targets, options);
        profile.pace.peak = profile.pace.peak.max(second.profile.pace.peak);

        let unused = options.outputs.iter().find(|it| !profile.written.contains(*it));
        let remarks = [
            unused.map(|topic| format!("nothing was written to {topic}, so no fault is aimed at it")),
            (profile.tracking == Tracking::Output).then(|| {
                "the application commits no offsets, so it is judged by its output alone".to_owned()
            }),
        ];
        row.report.status = Status::Held;
        row.report.reason = remarks.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"));
        Ok(profile)
    }

    /// Runs one schedule and returns its report, with the observation if the run came to its end.
    pub(crate) async fn run(
        &self,
        mut row: Row,
        schedule: &Schedule,
        profile: &Profile,
    ) -> (ScenarioReport, Option<Observation>) {
        let options = self.options;
        let known = self.reference.borrow().clone();
        let observed = self.trial(&mut row, Purpose::Faults(schedule.clone()), profile, &known).await;

        // Leave out the steps that never began. They did not contribute to the result, and if the user
        // repeated the schedule with them, they could restart a stuck application and hide the finding.
        let begun = observed.as_ref().map_or(schedule.steps.len(), |observation| observation.steps.len());
        let schedule = &schedule.truncated(begun);

        let mut history = None;
        match &observed {
            Ok(observation) => {
                self.coverage.borrow_mut().add(schedule, observation, &profile.targets);
                history = Some((observation, self.evaluate(&mut row, schedule, observation, profile).await));
            }
            Err(error) => row.report.end_with(error),
        }

        row.report.schedule = Some(schedule.to_string());
        if row.report.needs_attention() {
            row.report.repeat = Some(options.invocation.repeat(schedule, options.seed));
        }
        (row.finish(options, history), observed.ok())
    }

    /// Puts the verdict on a run into `row`. Returns the reference that the verdict rests on.
    async fn evaluate(
        &self,
        row: &mut Row,
        schedule: &Schedule,
        observation: &Observation,
        profile: &Profile,
    ) -> Reference {
        let options = self.options;
        let step = schedule.steps.last().expect("a schedule has a step");
        let mut without_fault = Row::new(row.report.name, "");
        let extended = self.reference_for(&mut without_fault, step.fault, observation, profile).await;

        // Without a reference, losses and duplicates cannot be judged, but stalls and reordering still can.
        let reference = extended.as_ref().cloned().unwrap_or_default();
        let report = &mut row.report;
        let evidence = Evidence { options, scenario: step.fault, observation, reference: &reference };
        report.evaluate(&evidence, &schedule.steps);
        if let Err(error) = extended
            && report.status != Status::Broken
        {
            report.end_with(&error);
            row.traces = without_fault.traces;
        }

        // A fault that never hit normally makes the run inconclusive. It is merely not applicable if the
        // schedule is random, and so may pick a moment at which the fault cannot hit, or if the application
        // rarely writes to the target topic.
        let only_missed_target = report.status == Status::Inconclusive && report.reason == observation.missed;
        if only_missed_target && (report.name == EXPLORE || is_seldom_written(step, observation, profile)) {
            report.status = Status::NotApplicable;
        }
        reference
    }

    /// Returns a reference by which `observation` can be judged. If the current reference covers too few
    /// records, it first runs the scenario's input twice without the fault.
    async fn reference_for(
        &self,
        row: &mut Row,
        scenario: Scenario,
        observation: &Observation,
        profile: &Profile,
    ) -> Result<Reference, Error> {
        let options = self.options;
        let reference_if_sufficient = || {
            let reference = &*self.reference.borrow();
            let evidence = Evidence { options, scenario, observation, reference };
            if evidence.needs_longer_reference() { None } else { Some(reference.clone()) }
        };
        if let Some(reference) = reference_if_sufficient() {
            return Ok(reference);
        }

        // Another scenario may extend the reference while this one waits for the lock.
        let _extending = self.extending.lock().await;
        if let Some(reference) = reference_if_sufficient() {
            return Ok(reference);
        }

        (self.notify)(row.report.name, "running the same input without the fault");
        // An aborted transaction or an added partition moves records to other offsets and partitions. A
        // reference for such input is of no use to the other scenarios, so it is not kept.
        let is_shared = observation.layout == Layout::default();
        let mut reference = if is_shared { self.reference.borrow().clone() } else { Reference::default() };
        let mut profile = profile.clone();
        profile.pace.peak = profile.pace.peak.max(observation.profile.pace.peak);
        for _ in 0..2 {
            let purpose = Purpose::Reference(observation.judged.clone(), observation.layout);
            let run = self.trial(row, purpose, &profile, &reference).await?;
            learn(&mut reference, &run, options)?;
        }

        if self.runner.shared_ids.get().is_none() && reference.totals_vary() {
            return Err(Error::Inconclusive(format!(
                "the number of outputs varies, and each run needs other ids; {RESET_STATE}"
            )));
        }
        if is_shared {
            self.reference.replace(reference.clone());
        }
        Ok(reference)
    }
}

/// Whether the step's topic was written in the baseline, but got no write at all after the fault began.
fn is_seldom_written(step: &Step, run: &Observation, profile: &Profile) -> bool {
    let Some(topic) = step.topic().filter(|topic| profile.targets.written.contains_key(*topic)) else {
        return false;
    };
    let first = run.steps.last().map_or(0, |step| step.first_record);
    let began_ms = run.fed_ms.range(first..).next().map_or(0, |(_, time)| *time);
    !run.requests.iter().any(|it| it.acks.is_some() && it.time_ms >= began_ms && it.topics.contains(topic))
}
