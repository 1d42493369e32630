//! Runs a check: the baseline (without faults), then the scenarios or `--schedule`, then `--explore`.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::accepted::no_longer_found;
use crate::aim::Aim;
use crate::error::Error;
use crate::explore::Explorer;
use crate::jobs::Jobs;
use crate::judge::{Judge, Row};
use crate::options::Options;
use crate::profile::Profile;
use crate::report::{BASELINE, EXPLORE, Report, SCHEDULE, ScenarioReport, Status};
use crate::runner::remove_evidence;
use crate::scenario::Scenario;
use crate::schedule::{Schedule, Step};
use crate::untested::untested;
use crate::verdict::overall;

/// A progress event of a running check.
#[derive(Debug, Clone, Copy)]
pub enum Progress<'a> {
    /// A row of the report is complete.
    Finished(&'a ScenarioReport),
    /// What a scenario is waiting for.
    Notice { scenario: &'a str, text: &'a str },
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
    let mut names = vec![BASELINE];
    names.extend(options.scenarios.iter().map(|it| it.name()));
    names.extend(options.schedule.as_ref().map(|_| SCHEDULE));
    names.extend(options.explore.map(|_| EXPLORE));
    for name in &names {
        remove_evidence(options, name);
    }

    let on_progress = RefCell::new(on_progress);
    let notify = |scenario: &str, text: &str| on_progress.borrow_mut()(Progress::Notice { scenario, text });
    let check = Check {
        options,
        judge: Judge::new(options, &notify),
        on_progress: &|progress| on_progress.borrow_mut()(progress),
        jobs: Jobs::new(options.jobs, &notify),
        rows: RefCell::default(),
        known_losses: RefCell::default(),
    };
    let outcome = Box::pin(check.run(interrupt)).await;

    let mut scenarios = check.rows.take();
    scenarios.sort_by_key(|row| names.iter().position(|name| *name == row.name));
    let mut report = Report {
        verdict: overall(&scenarios, options.fail_on_warning),
        guarantee: if options.exactly_once { "exactly-once" } else { "at-least-once" },
        ordered: options.ordered,
        seed: options.seed,
        duration_ms: started.elapsed().as_millis() as u64,
        drain_ms: options.drain.as_millis() as u64,
        fail_on_warning: options.fail_on_warning,
        no_longer_found: no_longer_found(options, &scenarios),
        scenarios,
        ..Report::default()
    };
    match outcome {
        Ok(Some(profile)) => {
            let coverage = check.judge.coverage.take();
            let aim = Aim { options, profile: &profile };
            report.targets = coverage.reports(&profile.targets, options);
            report.untested = untested(aim, &coverage, &check.judge.reference.take(), &report.scenarios);
        }
        Ok(None) => {}
        Err(Interrupted) => {
            report.interrupted = true;
            report.verdict = report.verdict.max(Status::Inconclusive);
        }
    }
    report
}

struct Interrupted;

/// The state of a running check.
struct Check<'a> {
    options: &'a Options,
    judge: Judge<'a>,
    on_progress: &'a dyn Fn(Progress<'_>),
    jobs: Jobs<'a>,
    /// The finished rows of the report, in the order in which they ended.
    rows: RefCell<Vec<ScenarioReport>>,
    /// The steps that lose records by an accepted mistake, which the exploration leaves out.
    known_losses: RefCell<Vec<Step>>,
}

impl Check<'_> {
    /// Runs the baseline and then all faults. Returns the profile if the baseline has passed.
    async fn run(&self, interrupt: impl Future<Output = ()>) -> Result<Option<Profile>, Interrupted> {
        let options = self.options;
        let mut interrupt = pin!(interrupt);
        let mut row = Row::new(BASELINE, "The application runs twice without faults");
        let profile = tokio::select! {
            profile = Box::pin(self.judge.baseline(&mut row)) => Ok(profile),
            () = &mut interrupt => {
                // A user who interrupts the baseline probably has an application that does not start, so show
                // the end of its log.
                row.report.end_with(&Error::Inconclusive("interrupted".to_owned()));
                row.report.output_tail = std::mem::take(&mut row.traces).log.tail();
                Err(Interrupted)
            }
        };
        self.add_row(row.finish(options, None));
        let Some(profile) = profile? else { return Ok(None) };

        let aim = Aim { options, profile: &profile };
        let faults = async {
            self.scenarios(aim).await;
            if let Some(schedule) = &options.schedule {
                self.given_schedule(schedule, aim).await;
            }
            if let Some(duration) = options.explore {
                self.explore(duration, aim).await;
            }
        };
        tokio::select! {
            () = Box::pin(faults) => Ok(Some(profile)),
            () = interrupt => Err(Interrupted),
        }
    }

    async fn scenarios(&self, aim: Aim<'_>) {
        use Scenario as S;
        let mut scenarios = self.options.scenarios.clone();
        // The long scenarios start first, so that none runs alone at the end.
        if self.options.jobs > 1 {
            scenarios.sort_by_key(|it| {
                Reverse(matches!(
                    it,
                    S::KillBeforeWrite | S::Rebalance | S::Backlog | S::Outage | S::ClusterOutage
                ))
            });
        }
        join_all(scenarios.into_iter().map(|scenario| self.scenario(scenario, aim))).await;
    }

    async fn scenario(&self, scenario: Scenario, aim: Aim<'_>) {
        let runs = match aim.steps(scenario) {
            Ok(steps) => {
                Ok(join_all(steps.into_iter().map(|step| self.runs_at_target(step, aim))).await.concat())
            }
            Err(error) => Err(error),
        };
        self.add_runs(Row::new(scenario.name(), scenario.summary()), runs);
    }

    /// Performs a scenario's first run at one target, and then its follow-up runs for as long as they pass.
    async fn runs_at_target(&self, first: Step, aim: Aim<'_>) -> Vec<ScenarioReport> {
        let mut job = self.jobs.acquire().await;
        let scenario = first.fault;
        let mut steps = VecDeque::from([first.clone()]);
        let mut runs = Vec::new();
        while let Some(step) = steps.pop_front() {
            let row = || Row::new(scenario.name(), scenario.summary());
            let schedule = Schedule::from(step.clone());
            let (report, observation) =
                job.run(async || self.judge.run(row(), &schedule, aim.profile).await).await;
            match observation {
                Some(observation) if report.allows_follow_ups() => {
                    steps.extend(aim.follow_ups(&step, &observation));
                }
                _ => steps.clear(),
            }
            if report.status == Status::Accepted && !report.allows_follow_ups() {
                self.known_losses.borrow_mut().push(first.clone());
            }
            if let Some(next) = steps.front() {
                let text = &format!("{}, going on with {next}", report.result());
                (self.on_progress)(Progress::Notice { scenario: scenario.name(), text });
            }
            runs.push(report);
        }
        runs
    }

    async fn single_run(&self, row: impl Fn() -> Row, schedule: &Schedule, aim: Aim<'_>) -> ScenarioReport {
        let mut job = self.jobs.acquire().await;
        let (report, _) = job.run(async || self.judge.run(row(), schedule, aim.profile).await).await;
        report
    }

    async fn given_schedule(&self, schedule: &Schedule, aim: Aim<'_>) {
        let row = || Row::new(SCHEDULE, "The faults of --schedule");
        let runs = match aim.resolve(schedule) {
            Ok(schedule) => Ok(vec![self.single_run(row, &schedule, aim).await]),
            Err(error) => Err(error),
        };
        self.add_runs(row(), runs);
    }

    /// Runs random schedules until `duration` has passed or a run is broken. A random fault that never hits
    /// the application does not make the check inconclusive.
    async fn explore(&self, duration: Duration, aim: Aim<'_>) {
        let row = || Row::new(EXPLORE, "Combinations of faults, drawn from the seed");
        let deadline = Instant::now() + duration;
        let explorer = RefCell::new(Explorer::new(aim, &self.known_losses.borrow()));
        let runs = RefCell::new(Vec::<ScenarioReport>::new());

        let job = async || {
            loop {
                let Some(schedule) = explorer.borrow_mut().next() else { return };
                let report = self.single_run(row, &schedule, aim).await;
                let text =
                    &format!("{}: {}", report.schedule.as_deref().unwrap_or_default(), report.result());
                (self.on_progress)(Progress::Notice { scenario: EXPLORE, text });

                runs.borrow_mut().push(report);
                if Instant::now() >= deadline || runs.borrow().iter().any(|run| run.status == Status::Broken)
                {
                    return;
                }
            }
        };
        join_all((0..self.options.jobs.max(1)).map(|_| job())).await;
        self.add_runs(row(), Ok(runs.take()));
    }

    /// Adds the row that sums up `runs`. If there are none, it adds `empty` with the reason.
    fn add_runs(&self, mut empty: Row, runs: Result<Vec<ScenarioReport>, Error>) {
        let no_run = Error::NotApplicable("none of the chosen faults can be combined for this application");
        match runs.and_then(|runs| ScenarioReport::of_runs(runs).ok_or(no_run)) {
            Ok(row) => self.add_row(row),
            Err(error) => {
                empty.report.end_with(&error);
                self.add_row(empty.report);
            }
        }
    }

    fn add_row(&self, row: ScenarioReport) {
        (self.on_progress)(Progress::Finished(&row));
        self.rows.borrow_mut().push(row);
    }
}
