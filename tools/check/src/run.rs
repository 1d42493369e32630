//! Runs the baseline and then the scenarios, and collects their reports.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::pin::pin;
use std::time::Instant;

use futures::{StreamExt, stream};
use minikafka_history::Reference;

use crate::diagnosis::Evidence;
use crate::error::Error;
use crate::observation::{Layout, Observation, Remark};
use crate::options::Options;
use crate::profile::{Profile, Tracking};
use crate::report::{Report, ScenarioReport, Status};
use crate::runner::{Runner, Traces, evidence_files};
use crate::scenario::Scenario;
use crate::script::check_applicable;
use crate::trial::{Plan, Purpose};
use crate::untested::untested;
use crate::verdict::{learn, overall};

const BASELINE: &str = "baseline";
const RESET_STATE: &str = "keep the application's state in {dir}, or reset it with --setup";

/// News from a running check.
#[derive(Debug, Clone, Copy)]
pub enum Progress<'a> {
    Finished(&'a ScenarioReport),
    /// What a scenario is waiting for.
    Notice {
        scenario: &'a str,
        text: &'a str,
    },
}

/// Runs a check, and passes each scenario to `on_progress` when it ends.
///
/// It must run in a single-threaded runtime on the main thread. Dropping the future ends all processes.
pub async fn run(options: &Options, mut on_progress: impl FnMut(&ScenarioReport)) -> Report {
    let on_progress = |progress: Progress<'_>| {
        if let Progress::Finished(report) = progress {
            on_progress(report);
        }
    };
    run_until(options, on_progress, std::future::pending()).await
}

/// Like [`run()`]. After `interrupt`, it ends all processes and reports the scenarios that have finished.
pub async fn run_until(
    options: &Options,
    on_progress: impl FnMut(Progress<'_>),
    interrupt: impl Future<Output = ()>,
) -> Report {
    let started = Instant::now();
    // The evidence of an earlier run would pass for that of this one.
    for name in options.scenarios.iter().map(|it| it.name()).chain([BASELINE]) {
        evidence_files(options, name).iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
    let on_progress = RefCell::new(on_progress);
    let check = Check {
        options,
        runner: Runner::new(options),
        on_progress: &|progress| on_progress.borrow_mut()(progress),
        reference: RefCell::default(),
        extending: tokio::sync::Mutex::default(),
        reports: RefCell::default(),
        remarks: RefCell::default(),
    };
    let (profile, interrupted) = match Box::pin(check.run(interrupt)).await {
        Ok(profile) => (profile, false),
        Err(Interrupted) => (None, true),
    };
    let mut scenarios = check.reports.take();
    scenarios.sort_by_key(|report| options.scenarios.iter().position(|it| it.name() == report.name));
    let verdict = overall(scenarios.get(1..).unwrap_or_default());
    let untested =
        profile.map(|it| untested(options, &it, &check.remarks.take(), &check.reference.take(), &scenarios));
    Report {
        verdict: if interrupted { verdict.max(Status::Inconclusive) } else { verdict },
        guarantee: if options.exactly_once { "exactly-once" } else { "at-least-once" },
        ordered: options.ordered,
        seed: options.seed,
        duration_ms: started.elapsed().as_millis() as u64,
        scenarios,
        drain_ms: options.drain.as_millis() as u64,
        interrupted,
        untested: untested.unwrap_or_default(),
    }
}

struct Interrupted;

struct Check<'a> {
    options: &'a Options,
    runner: Runner<'a>,
    on_progress: &'a dyn Fn(Progress<'_>),
    /// For the default [`Layout`].
    reference: RefCell<Reference>,
    /// Locked while a scenario adds runs to the reference, which may spare the next one its own.
    extending: tokio::sync::Mutex<()>,
    reports: RefCell<Vec<ScenarioReport>>,
    remarks: RefCell<Vec<Remark>>,
}

/// A row of the report in the making.
struct Row {
    started: Instant,
    report: ScenarioReport,
    traces: Traces,
}

impl Row {
    fn new(name: &'static str, summary: &'static str) -> Self {
        let report = ScenarioReport { name, summary, ..ScenarioReport::default() };
        Self { started: Instant::now(), report, traces: Traces::default() }
    }
}

impl Check<'_> {
    /// Returns the profile if the baseline has passed.
    async fn run(&self, interrupt: impl Future<Output = ()>) -> Result<Option<Profile>, Interrupted> {
        let mut interrupt = pin!(interrupt);
        let mut row = Row::new(BASELINE, "The application runs twice without faults");
        let profile = tokio::select! {
            result = Box::pin(self.baseline(&mut row)) => Ok(result.inspect_err(|error| row.report.end_with(error)).ok()),
            () = &mut interrupt => {
                // Whoever gives up on a baseline needs the application's output.
                row.report.end_with(&Error::Inconclusive("interrupted".to_owned()));
                row.report.output_tail = std::mem::take(&mut row.traces).log.tail();
                Err(Interrupted)
            }
        };
        self.finish(row, None);
        let Some(profile) = profile? else { return Ok(None) };
        tokio::select! {
            () = self.scenarios(&profile) => Ok(Some(profile)),
            () = interrupt => Err(Interrupted),
        }
    }

    async fn scenarios(&self, profile: &Profile) {
        let mut scenarios = self.options.scenarios.clone();
        // The long ones start first, so that none runs alone at the end.
        if self.options.jobs > 1 {
            scenarios.sort_by_key(|it| {
                Reverse(matches!(it, Scenario::Backlog | Scenario::Outage | Scenario::ClusterOutage))
            });
        }
        stream::iter(scenarios)
            .for_each_concurrent(self.options.jobs, |it| Box::pin(self.scenario(it, profile)))
            .await;
    }

    async fn trial(
        &self,
        row: &mut Row,
        purpose: Purpose,
        profile: &Profile,
        reference: &Reference,
    ) -> Result<Observation, Error> {
        let scenario = row.report.name;
        let notify = |text: &str| (self.on_progress)(Progress::Notice { scenario, text });
        self.runner
            .run(&Plan { purpose, profile, reference }, &notify, &mut row.report, &mut row.traces)
            .await
    }

    async fn baseline(&self, row: &mut Row) -> Result<Profile, Error> {
        let options = self.options;
        let mut reference = Reference::default();
        let first = self.trial(row, Purpose::Baseline, &Profile::default(), &reference).await?;
        learn(&mut reference, &first, options)?;
        let again = Purpose::Reference(first.judged.clone(), Layout::default());
        let mut second = self.trial(row, again.clone(), &first.profile, &reference).await;
        let overlaps = |it: &Observation| it.judged.start < first.judged.end;
        // An application that drops the ids which it has seen needs new ones in every run.
        let has_dropped_all =
            second.as_ref().map_or_else(|error| matches!(error, Error::NoOutput(_)), |it| !overlaps(it));
        if has_dropped_all && !reference.totals_vary() && self.runner.shared_ids.take().is_some() {
            second = self.trial(row, again, &first.profile, &reference).await;
        }
        let second = second?;
        learn(&mut reference, &second, options)?;
        if reference.first_confirmed().is_none() {
            return Err(Error::Inconclusive(format!(
                "the second run skipped all records of the first; {RESET_STATE}"
            )));
        }
        self.reference.replace(reference);
        let mut profile = first.profile;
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

    async fn scenario(&self, scenario: Scenario, profile: &Profile) {
        let mut row = Row::new(scenario.name(), scenario.summary());
        let known = self.reference.borrow().clone();
        let observed = async {
            check_applicable(scenario, profile)?;
            self.trial(&mut row, Purpose::Scenario(scenario), profile, &known).await
        };
        let observation = match observed.await {
            Ok(observation) => observation,
            Err(error) => {
                row.report.end_with(&error);
                return self.finish(row, None);
            }
        };
        self.remarks.borrow_mut().extend(observation.remark);
        let mut without_fault = Row::new(scenario.name(), "");
        let extended = self.reference_for(&mut without_fault, scenario, &observation, profile).await;
        // Without a reference, only a stuck application and its order can be judged.
        let reference = extended.as_ref().cloned().unwrap_or_default();
        row.report.evaluate(&Evidence {
            options: self.options,
            scenario,
            observation: &observation,
            reference: &reference,
        });
        if let Some(error) = extended.err().filter(|_| row.report.status != Status::Broken) {
            row.report.end_with(&error);
            row.traces = without_fault.traces;
        }
        self.finish(row, Some((&observation, reference)));
    }

    /// Runs the scenario's input twice without its fault, if the verdict depends on that.
    async fn reference_for(
        &self,
        row: &mut Row,
        scenario: Scenario,
        observation: &Observation,
        profile: &Profile,
    ) -> Result<Reference, Error> {
        let options = self.options;
        let sufficient = || {
            let reference = &*self.reference.borrow();
            (!Evidence { options, scenario, observation, reference }.needs_longer_reference())
                .then(|| reference.clone())
        };
        if let Some(reference) = sufficient() {
            return Ok(reference);
        }
        let _extending = self.extending.lock().await;
        if let Some(reference) = sufficient() {
            return Ok(reference);
        }
        (self.on_progress)(Progress::Notice {
            scenario: scenario.name(),
            text: "running the same input without the fault",
        });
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

    fn finish(&self, row: Row, history: Option<(&Observation, Reference)>) {
        let Row { started, mut report, traces } = row;
        traces.attach(&mut report, self.options, history);
        report.duration_ms = started.elapsed().as_millis() as u64;
        (self.on_progress)(Progress::Finished(&report));
        self.reports.borrow_mut().push(report);
    }
}
