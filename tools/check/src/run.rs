//! Runs the baseline and then the scenarios, and turns each trial into a report.

use std::path::PathBuf;
use std::time::Instant;

use futures::{StreamExt, stream};

use crate::application::{Launcher, Log};
use crate::diagnosis::Evidence;
use crate::error::Error;
use crate::options::Options;
use crate::profile::{Profile, describe_requests, intermediate_topic};
use crate::report::{Report, ScenarioReport, Status};
use crate::scenario::Scenario;
use crate::scenario_cluster::ScenarioCluster;
use crate::script::check_applicable;
use crate::trial::Trial;

const BASELINE: &str = "baseline";

/// Runs a check, and passes each scenario to `on_progress` when it ends.
///
/// It must run in a single-threaded runtime on the main thread. Dropping the future ends all processes.
pub async fn run(options: &Options, mut on_progress: impl FnMut(&ScenarioReport)) -> Report {
    let started = Instant::now();
    // The evidence of an earlier run would pass for that of this one.
    for name in options.scenarios.iter().map(|it| it.name()).chain([BASELINE]) {
        evidence_files(options, name).iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
    let (baseline, profile) = run_scenario(options, None, &Profile::default()).await;
    on_progress(&baseline);
    let mut scenarios = Vec::new();
    if baseline.status == Status::Held {
        let runs = options.scenarios.iter().map(|it| Box::pin(run_scenario(options, Some(*it), &profile)));
        let reports = stream::iter(runs).buffer_unordered(options.jobs).map(|(report, _)| report);
        scenarios = reports.inspect(&mut on_progress).collect().await;
        scenarios.sort_by_key(|report| options.scenarios.iter().position(|it| it.name() == report.name));
    }
    let verdict = verdict(&scenarios);
    scenarios.insert(0, baseline);
    Report {
        verdict,
        guarantee: if options.exactly_once { "exactly-once" } else { "at-least-once" },
        ordered: options.ordered,
        seed: options.seed,
        duration_ms: started.elapsed().as_millis() as u64,
        scenarios,
    }
}

/// The worst result of the scenarios after the baseline. If none was applicable, nothing has been shown.
fn verdict(scenarios: &[ScenarioReport]) -> Status {
    let worst = scenarios.iter().map(|it| it.status).max();
    worst.filter(|it| *it != Status::NotApplicable).unwrap_or(Status::Inconclusive)
}

fn evidence_files(options: &Options, name: &str) -> [PathBuf; 2] {
    ["jsonl", "log"].map(|extension| options.report_dir.join(format!("{name}.{extension}")))
}

async fn run_scenario(
    options: &Options,
    scenario: Option<Scenario>,
    profile: &Profile,
) -> (ScenarioReport, Profile) {
    let started = Instant::now();
    let mut report = ScenarioReport {
        name: scenario.map_or(BASELINE, Scenario::name),
        summary: scenario.map_or("The application runs without faults", Scenario::summary),
        ..ScenarioReport::default()
    };
    let observed =
        Box::pin(run_trial(options, scenario, profile, &mut report)).await.unwrap_or_else(|error| {
            report.end_with(&error);
            Profile::default()
        });
    report.duration_ms = started.elapsed().as_millis() as u64;
    (report, observed)
}

/// Fails only if the application was not started.
async fn run_trial(
    options: &Options,
    scenario: Option<Scenario>,
    profile: &Profile,
    report: &mut ScenarioReport,
) -> Result<Profile, Error> {
    scenario.map_or(Ok(()), |it| check_applicable(it, profile))?;
    let directory = tempfile::Builder::new().prefix("minikafka-check-").tempdir()?;
    let cluster = ScenarioCluster::start(options, scenario, directory.path()).await?;
    let log = Log::default();
    let launcher = Launcher {
        options,
        bootstrap: cluster.bootstrap(),
        oauth: cluster.oauth(),
        directory: directory.path().to_owned(),
        log: log.clone(),
    };
    let trial = Trial::new(profile, &cluster, launcher);
    let seed = options.seed.wrapping_add(scenario.map_or(0, |it| it as u64 + 1));
    let result = Box::pin(trial.run(seed, scenario.map(|it| Box::pin(trial.perform(it))))).await;
    report.longest_stall_ms = trial.records.longest_stall.get().as_millis() as u64;
    (report.restarts, report.crashes) = (trial.starts.get().saturating_sub(1), trial.crashes.get());
    let has_started = trial.starts.get() > 0;
    drop(trial);
    cluster.lab.collect_requests().await;
    match &result {
        Ok(judgement) => cluster
            .lab
            .requests(|requests| report.evaluate(&Evidence { options, scenario, judgement, requests })),
        Err(error) => report.end_with(error),
    }
    if report.status > Status::Held && has_started {
        if report.status == Status::Inconclusive {
            report.activity = Some(cluster.lab.requests(describe_requests));
            report.output_tail = log.tail();
        }
        report.findings.iter().for_each(|it| cluster.lab.note(&it.evidence));
        report.save(options, cluster.lab.recording(), log.text());
    }
    Ok(result.map(|judgement| judgement.profile).unwrap_or_default())
}

impl ScenarioReport {
    fn end_with(&mut self, error: &Error) {
        (self.status, self.reason) = match error {
            Error::Stuck(finding) => {
                self.findings.push(finding.clone());
                (Status::Broken, None)
            }
            Error::NotApplicable(_) => (Status::NotApplicable, Some(error.to_string())),
            _ => (Status::Inconclusive, Some(error.to_string())),
        };
    }

    fn evaluate(&mut self, evidence: &Evidence<'_>) {
        let (options, found) = (evidence.options, &evidence.judgement.report);
        self.records = evidence.judgement.records;
        [self.lost, self.duplicated, self.reordered, self.aborted, self.uncommitted] =
            [&found.lost, &found.duplicated, &found.reordered, &found.aborted, &found.uncommitted]
                .map(Vec::len);
        let first = |numbers: &[u32], is_required: bool| numbers.first().copied().filter(|_| is_required);
        let topic_of = |number: &u32| intermediate_topic(evidence.requests, options, *number);
        let lost = found.lost.iter().filter(|number| topic_of(number).is_none());
        let lost: Vec<_> = lost.map(|number| evidence.lost(*number)).collect();
        self.lost = lost.len();
        self.findings.extend(lost.iter().flatten().next().cloned());
        self.findings
            .extend(first(&found.duplicated, options.exactly_once).map(|it| evidence.duplicated(it)));
        self.findings.extend(first(&found.aborted, options.exactly_once).map(|it| evidence.aborted(it)));
        self.findings.extend(first(&found.reordered, options.ordered).map(|it| evidence.reordered(it)));
        let (uncommitted, limit) = (self.uncommitted, options.timeout);
        let reason = if !self.findings.is_empty() {
            if evidence.scenario.is_some() {
                self.status = Status::Broken;
                return;
            }
            // The usual remedies do not apply to a filter, for example.
            let evidence = self.findings.drain(..).map(|it| it.evidence).collect::<Vec<_>>().join("; ");
            format!("the guarantee does not hold even without a fault: {evidence}")
        } else if !lost.is_empty() {
            "a write that succeeded with acks=all is missing from the output; this is a bug in minikafka"
                .to_owned()
        } else if let Some(topic) = found.lost.iter().find_map(topic_of) {
            format!(
                "records went to topic {topic}, and not from there to the output within {limit:?} (--timeout); \
                 name it with --dead-letter if they may stay there"
            )
        } else if uncommitted > 0 {
            format!(
                "the offsets of {uncommitted} input records were not committed within {limit:?} (--timeout)"
            )
        } else {
            self.status = Status::Held;
            let mut unused =
                options.outputs.iter().filter(|it| !evidence.judgement.profile.written.contains(*it));
            self.reason = unused
                .next()
                .filter(|_| evidence.scenario.is_none())
                .map(|topic| format!("nothing was written to {topic}, so no fault is aimed at it"));
            return;
        };
        self.end_with(&Error::Inconclusive(reason));
    }

    fn save(&mut self, options: &Options, recording: String, log: String) {
        let [recording_file, log_file] = evidence_files(options, self.name);
        let saved = std::fs::create_dir_all(&options.report_dir)
            .and_then(|()| std::fs::write(&recording_file, recording))
            .and_then(|()| std::fs::write(&log_file, log));
        match saved {
            Ok(()) => (self.recording, self.log) = (Some(recording_file), Some(log_file)),
            Err(error) => {
                let problem =
                    format!("cannot save the recording in {}: {error}", options.report_dir.display());
                self.reason =
                    Some(self.reason.take().map_or_else(|| problem.clone(), |it| format!("{it}; {problem}")));
            }
        }
    }
}

#[cfg(test)]
#[path = "run_tests.rs"]
mod tests;
