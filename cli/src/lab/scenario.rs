//! `minikafka lab scenario`: runs a guided scenario, and prints its steps as they finish.

use std::time::Duration;

use minikafka_cluster::{StopSignals, supervisor_pid};
use minikafka_command::{Failure, Kind, Outcome, Output, errln, print_line, printable};
use minikafka_lab::{StepResult, Text, scenarios, text};
use minikafka_lab_engine::{Lab, Progress, Status};
use minikafka_model::text::nearest_name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::server::LabServer;
use super::temporary::TemporaryCluster;
use crate::args::{LabAddress, LabScenario, Language};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The controller ids with which the scenarios are listed. Any would do: names and titles do not depend on
/// them.
const VOTERS: [i32; 3] = [101, 102, 103];

#[derive(Deserialize)]
struct Listing {
    scenarios: Vec<Description>,
}

/// The texts of a scenario. They come from the lab, because they depend on the roles of its cluster's nodes.
#[derive(Serialize, Deserialize)]
struct Description {
    name: String,
    title: Text,
    steps: Vec<Text>,
    conclusion: Text,
}

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    scenario: &'a Description,
    results: &'a [Option<StepResult>],
    notes: &'a [Text],
}

pub(super) async fn run(args: &LabScenario, address: &LabAddress, output: Output) -> Outcome {
    let Some(name) = &args.name else { return list(args.lang, output) };
    let known = scenarios(&VOTERS);
    if known.iter().all(|it| it.name != name) {
        let nearest = nearest_name(name, known.iter().map(|it| it.name));
        let guess = nearest.map(|it| format!("did you mean {it}? ")).unwrap_or_default();
        return Err(Failure::of(Kind::NotFound, format!("there is no scenario {name:?}"))
            .hint(format!("{guess}`minikafka lab scenario` lists them")));
    }

    let mut signals = StopSignals::install()?;
    let running = if args.combined { None } else { running_lab(address).await? };
    let work = async {
        if let Some(server) = &running {
            errln!("using the running lab cluster; `minikafka lab heal` restores it afterwards");
            return run_and_print(Runner::Remote(server), name, args.lang, output).await;
        }
        errln!("using a temporary cluster, with a session timeout of 4 s and a lag limit of 6 s");
        let cluster = TemporaryCluster::start(args.combined).await?;
        run_and_print(Runner::Local(&cluster.lab), name, args.lang, output).await
    };
    tokio::select! {
        outcome = Box::pin(work) => return outcome,
        () = signals.recv() => {}
    }

    let interrupted = Failure::of(Kind::Interrupted, "interrupted");
    let Some(server) = &running else { return Err(interrupted) };
    server.cancel_scenario().await?;
    Err(interrupted.hint("nodes may still be down; `minikafka lab heal` restores the cluster"))
}

fn list(language: Language, output: Output) -> Outcome {
    let all = scenarios(&VOTERS);
    if output == Output::Json {
        return print_line(&serde_json::to_string(&all).map_err(Failure::error)?);
    }
    all.iter().try_for_each(|scenario| {
        let title = localized(&scenario.title, language);
        let chapter = scenario.chapter.map(|number| text!(" (chapter {number})", "（第 {number} 章）"));
        let chapter = chapter.map(|text| localized(&text, language)).unwrap_or_default();
        print_line(&format!("{:<20} {title}{chapter}", scenario.name))
    })
}

/// Returns the server that `--ui` or `--address-file` names. Without those flags, returns the server of the
/// cluster in the data directory, if that cluster runs with `--lab`.
async fn running_lab(address: &LabAddress) -> Outcome<Option<LabServer>> {
    let is_named = address.ui.is_some() || address.address_file.is_some();
    if !is_named && supervisor_pid(&address.data_dir)?.is_none() {
        return Ok(None);
    }
    let server = LabServer::find(address)?;
    Ok((is_named || fetch_meta_row(&server, "cluster").await?["lab"] == true).then_some(server))
}

/// Fetches one row of the `meta` table in the server's snapshot.
async fn fetch_meta_row(server: &LabServer, row: &str) -> Outcome<Value> {
    Ok(server.get::<Value>("/v1/snapshot").await?["tables"]["meta"][row].clone())
}

/// The lab that runs the scenario.
#[derive(Clone, Copy)]
enum Runner<'a> {
    Local(&'a Lab),
    Remote(&'a LabServer),
}

impl Runner<'_> {
    /// Lists the scenarios. The lab first polls the nodes, because the steps depend on their roles.
    async fn scenarios(self) -> Outcome<Vec<Description>> {
        match self {
            Self::Local(lab) => {
                lab.view().await;
                let described = lab.list_scenarios().into_iter().map(|it| Description {
                    name: it.name.to_owned(),
                    title: it.title,
                    steps: it.steps.into_iter().map(|step| step.text).collect(),
                    conclusion: it.conclusion,
                });
                Ok(described.collect())
            }
            Self::Remote(server) => {
                fetch_meta_row(server, "cluster").await?;
                Ok(server.get::<Listing>("/v1/lab/scenarios").await?.scenarios)
            }
        }
    }

    async fn start(self, name: &str) -> Outcome {
        match self {
            Self::Local(lab) => lab.start_scenario(name).map_err(Failure::error),
            Self::Remote(server) => {
                let path = format!("/v1/lab/scenarios/{name}");
                server.post::<Value>(&path, &serde_json::Map::new()).await.map(drop)
            }
        }
    }

    /// Returns the progress of the running scenario. Each call also keeps the lab polling the nodes.
    async fn progress(self) -> Outcome<Progress> {
        match self {
            Self::Local(lab) => {
                lab.view().await;
                Ok(lab.scenario_progress())
            }
            Self::Remote(server) => {
                Progress::deserialize(fetch_meta_row(server, "scenario").await?).map_err(Failure::error)
            }
        }
    }
}

/// Starts a scenario and polls its progress. It prints each step's text when the step begins, and a drawing
/// of the replicas' logs when the step ends.
async fn run_and_print(runner: Runner<'_>, name: &str, language: Language, output: Output) -> Outcome {
    let scenario = runner.scenarios().await?.into_iter().find(|it| it.name == name).ok_or_else(|| {
        Failure::of(Kind::NotFound, format!("the running cluster has no scenario {name:?}"))
            .hint("restart it with this version of minikafka")
    })?;
    let print = |text: &str| if output == Output::Table { print_line(text) } else { Ok(()) };
    runner.start(name).await?;
    print(&localized(&scenario.title, language))?;

    // How many steps have had their text printed, and how many their drawing.
    let mut announced = 0;
    let mut drawn = 0;
    // Each run of a scenario has its own topic, so a change of topic means that somebody has restarted the
    // scenario.
    let mut topic = None;
    let progress = loop {
        let progress = runner.progress().await?;
        if progress.name != name || (topic.is_some() && topic != progress.topic) {
            return Err(Failure::error("another scenario was started on this cluster"));
        }
        topic.clone_from(&progress.topic);
        for (index, step) in scenario.steps.iter().enumerate().take(progress.step + 1) {
            if index == announced {
                print(&format!("\n{}. {}", index + 1, localized(step, language)))?;
                announced += 1;
            }
            if index == drawn
                && let Some(result) = progress.results.get(index)
            {
                let drawing = result.as_ref().map(StepResult::to_string).unwrap_or_default();
                drawing.lines().try_for_each(|line| print(&format!("   {}", printable(line))))?;
                drawn += 1;
            }
        }
        if progress.status != Status::Running {
            break progress;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    print("")?;
    progress.notes.iter().try_for_each(|note| print(&localized(note, language)))?;
    if progress.status != Status::Passed {
        let reason = progress.error.as_deref().unwrap_or("the scenario was cancelled");
        return Err(Failure::error(format!("step {}: {}", progress.step + 1, printable(reason))).hint(
            "an overloaded machine or another action on the cluster can change the course of a scenario",
        ));
    }
    if output == Output::Table {
        return print_line(&localized(&scenario.conclusion, language));
    }
    let report = Report { scenario: &scenario, results: &progress.results, notes: &progress.notes };
    print_line(&serde_json::to_string(&report).map_err(Failure::error)?)
}

fn localized(text: &Text, language: Language) -> String {
    printable(match language {
        Language::En => &text.en,
        Language::Zh => &text.zh,
    })
}
