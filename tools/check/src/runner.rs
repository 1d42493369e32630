//! Runs one trial (one run of the application) on a new cluster in a temporary directory. If the trial does
//! not pass, its log, recording and history are saved as evidence.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;

use minikafka_history::Reference;
use minikafka_lab_engine::Lab;
use minikafka_request_rules::RecordIds;

use crate::application::{Codec, Launcher, Log};
use crate::context::Context;
use crate::error::Error;
use crate::observation::Observation;
use crate::options::Options;
use crate::placement::Placement;
use crate::profile::describe_requests;
use crate::report::{BASELINE, ScenarioReport, Status};
use crate::scenario_cluster::ScenarioCluster;
use crate::trial::{Plan, Trial};

/// How often a trial is attempted while `--results` prints record ids of an earlier run. One retry may not be
/// enough, because new 32-bit ids can collide with old ones.
const ID_ATTEMPTS: usize = 8;

pub(crate) struct Runner<'a> {
    options: &'a Options,
    codec: Codec,
    /// The record ids that all runs use, so that their input is identical. `None` once the application has
    /// turned out to keep state from one run to the next. Each run then gets new ids, and can be judged only
    /// if every record has the same number of outputs.
    pub(crate) shared_ids: Cell<Option<RecordIds>>,
}

/// The log and the recording of a trial, which are saved if it does not pass or has warnings.
#[derive(Default)]
pub(crate) struct Traces {
    pub(crate) log: Log,
    /// The lab keeps the recording. `None` if the application was never started.
    lab: Option<Arc<Lab>>,
}

/// The names of the files for each run of a row that does not pass: `outage.log`, then `outage-2.log` and so on.
fn evidence_files(options: &Options, row: &str) -> impl Iterator<Item = [PathBuf; 3]> {
    let names = std::iter::once(row.to_owned()).chain((2_u32..).map(move |number| format!("{row}-{number}")));
    names.map(|name| {
        ["jsonl", "log", "history.json"]
            .map(|extension| options.report_dir.join(format!("{name}.{extension}")))
    })
}

fn is_taken(files: &[PathBuf; 3]) -> bool {
    files.iter().any(|path| path.exists())
}

/// Deletes an earlier check's files for a row, which could be mistaken for the evidence of this check.
pub(crate) fn remove_evidence(options: &Options, row: &str) {
    for path in evidence_files(options, row).take_while(is_taken).flatten() {
        let _ = std::fs::remove_file(path);
    }
}

impl<'a> Runner<'a> {
    pub(crate) fn new(options: &'a Options) -> Self {
        Self { options, codec: Codec::default(), shared_ids: Cell::new(Some(options.new_ids())) }
    }

    /// Runs one trial, and fills in the report's counts. If the results hold ids of an earlier run, it tries
    /// again with new ids.
    pub(crate) async fn run(
        &self,
        plan: &Plan<'_>,
        notify: &dyn Fn(&str),
        report: &mut ScenarioReport,
        traces: &mut Traces,
    ) -> Result<Observation, Error> {
        for _ in 0..ID_ATTEMPTS {
            match Box::pin(self.run_once(plan, notify, report, traces)).await {
                // Switch to new ids, unless the number of outputs varies between records. It may then depend
                // on the id, and new ids would make a correct application differ from the baseline.
                Err(Error::StaleResults) if !plan.reference.totals_vary() => self.shared_ids.set(None),
                result => return result,
            }
        }
        Err(Error::StaleResults)
    }

    /// Starts a cluster in a new directory, and runs the trial on it.
    async fn run_once(
        &self,
        plan: &Plan<'_>,
        notify: &dyn Fn(&str),
        report: &mut ScenarioReport,
        traces: &mut Traces,
    ) -> Result<Observation, Error> {
        let options = self.options;
        let scenario = plan.purpose.first_fault();
        *traces = Traces::default();
        let directory = tempfile::Builder::new().prefix("minikafka-check-").tempdir()?;
        let placement = Placement::new(plan.purpose.steps(), &plan.profile.targets, options);
        let cluster = ScenarioCluster::start(options, scenario, placement, directory.path()).await?;
        if plan.purpose.layout().partition_added_at.is_some() {
            cluster.add_partition(&options.input, options.partitions).await?;
        }

        let launcher = Launcher {
            options,
            bootstrap: cluster.bootstrap(),
            oauth: cluster.oauth(),
            directory: directory.path().to_owned(),
            log: traces.log.clone(),
            host: Cell::new(0),
            free_ports: cluster.free_ports(),
        };
        let ids = self.shared_ids.get().unwrap_or_else(|| options.new_ids());
        let context = Context::new(&cluster, launcher, &self.codec, ids);
        let trial = Trial::new(&context, plan, notify);
        let seed = options.seed.wrapping_add(scenario.map_or(0, |it| it as u64 + 1));
        let result = Box::pin(trial.run(seed, async |step| trial.perform(step).await)).await;

        let starts = trial.supervisor.instances.borrow().len() as u32;
        report.restarts = starts.saturating_sub(1);
        report.crashes = trial.supervisor.crashes.get();
        report.unknown = trial.feeder.unknown.get();
        if let Ok(Observation { history, judged, profile, .. }) = &result {
            report.records = history.acknowledged_in(judged.clone()).count() as u32;
            report.longest_stall_ms = profile.pace.batch_time.as_millis() as u64;
        }
        drop(trial);
        cluster.lab.collect_requests().await;
        traces.lab = (starts > 0).then(|| Arc::clone(&cluster.lab));

        // Report a crashed node explicitly. Healing the cluster restarts the node, which would hide the
        // crash, and an ordinary cluster error would be retried and blamed on the machine's load.
        if let Some(crash) = cluster.crash() {
            let reason = format!("a node of the check has crashed, which is a bug in minikafka: {crash}");
            return Err(Error::Inconclusive(reason));
        }
        result
    }
}

impl Traces {
    /// Adds the evidence to a report that needs it, and saves the files.
    pub(crate) fn attach(
        self,
        report: &mut ScenarioReport,
        options: &Options,
        history: Option<(&Observation, Reference)>,
    ) {
        if !report.needs_attention() {
            return;
        }
        let Some(lab) = self.lab else { return };

        if report.status == Status::Inconclusive {
            report.activity = Some(lab.requests(describe_requests));
            report.output_tail = self.log.tail();
        } else if report.name == BASELINE {
            report.output_tail = self.log.tail();
        } else if report.stuck.is_some() || !report.warnings.is_empty() {
            report.output_at_fault = self.log.at_fault();
        }
        report.findings.iter().for_each(|it| lab.note(&it.evidence));

        let [recording_file, log_file, history_file] = evidence_files(options, report.name)
            .find(|files| !is_taken(files))
            .expect("the names are endless");
        let save = || {
            std::fs::create_dir_all(&options.report_dir)?;
            if let Some((observation, reference)) = history {
                std::fs::write(
                    history_file,
                    serde_json::to_vec(&(observation, reference.limited_to(&observation.judged)))?,
                )?;
            }
            std::fs::write(&recording_file, lab.recording())?;
            std::fs::write(&log_file, self.log.text())
        };
        match save() {
            Ok(()) => {
                report.recording = Some(recording_file);
                report.log = Some(log_file);
            }
            Err(error) => {
                let problem =
                    format!("cannot save the recording in {}: {error}", options.report_dir.display());
                report.reason = Some(match report.reason.take() {
                    Some(reason) => format!("{reason}; {problem}"),
                    None => problem,
                });
            }
        }
    }
}
