//! `minikafka lab`: sends actions to the UI server, and prints their predictions.

use std::collections::BTreeMap;
use std::time::Duration;

use comfy_table::{Table, presets};
use minikafka_cluster::{Http, HttpError, supervisor_pid, ui_address_file};
use minikafka_command::{Failure, Kind, Outcome, Output, print_line, read_text};
use minikafka_lab::{Action, ActionKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::args::{Lab, LabCommand, Target};

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const START_HINT: &str = "start one with `minikafka up --lab --detach`, or pass its --data-dir or --ui";

#[derive(Deserialize)]
struct Snapshot {
    tables: Tables,
}

/// The rows stay JSON values, because `-o json` prints them as the server sent them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Tables {
    meta: Value,
    nodes: BTreeMap<i32, Value>,
    partitions: BTreeMap<String, Value>,
    actions: BTreeMap<String, Value>,
}

#[derive(Serialize)]
struct Status<'a> {
    ui: &'a str,
    health: &'a Value,
    cluster: &'a Value,
    nodes: Vec<&'a Value>,
    partitions: Vec<&'a Value>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: &Lab) -> Outcome {
    if let LabCommand::Disk(disk) = &args.command {
        return crate::lab_disk::run(disk, args.output);
    }
    let url = url(args)?;
    let (base, key) = url.split_once("#key=").unwrap_or((&url, ""));
    let address = crate::ui::resolve(base.trim_start_matches("http://").trim_end_matches('/'))?;
    let http = &Http::at(address).with_token(Some(key)).with_timeout(TIMEOUT);
    let Some((mut action, target)) = action(&args.command) else {
        return print_status(&url, &tables(http).await?, args.output);
    };
    if let Some(partition) = &target.leader_of {
        action.node = Some(leader(&tables(http).await?, partition)?);
    } else if action.node.is_none() && action.action != ActionKind::Heal {
        return Err(Failure::usage("pass a node id or --leader-of TOPIC:PARTITION"));
    }
    let mut record: Value = http.post_with_key("/v1/lab/actions", key, &action).await.map_err(failure)?;
    while args.wait && items(&record["predictions"]).any(|it| it["status"] == "pending") {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(current) = tables(http).await?.actions.remove(&record["id"].to_string()) else { break };
        record = current;
    }
    print_line(&if args.output == Output::Json { record.to_string() } else { describe(&record) })
}

fn url(args: &Lab) -> Outcome<String> {
    let path = match (&args.ui, &args.address_file) {
        (Some(url), _) => return Ok(url.clone()),
        (None, Some(path)) => path.clone(),
        _ if supervisor_pid(&args.data_dir)?.is_some() => ui_address_file(&args.data_dir),
        _ => {
            let message = format!("no cluster is running in {}", args.data_dir.display());
            return Err(Failure::of(Kind::CannotConnect, message).hint(START_HINT));
        }
    };
    let text =
        read_text(&path).map_err(|it| Failure::error(format!("cannot read {}: {it}", path.display())))?;
    Ok(text.trim().to_owned())
}

fn action(command: &LabCommand) -> Option<(Action, &Target)> {
    let (mut peer, mut delay_ms) = (None, None);
    let (action, target, duration) = match command {
        LabCommand::Status | LabCommand::Disk(_) => return None,
        LabCommand::Kill(target) => (ActionKind::Kill, target, None),
        LabCommand::Stop(target) => (ActionKind::Stop, target, None),
        LabCommand::Resume(target) => (ActionKind::Resume, target, None),
        LabCommand::Start(target) => (ActionKind::Start, target, None),
        LabCommand::Restart(target) => (ActionKind::Restart, target, None),
        LabCommand::Heal(target) => (ActionKind::Heal, target, None),
        LabCommand::Pause(fault) => (ActionKind::Pause, &fault.target, fault.duration),
        LabCommand::StopFetching(fault) => (ActionKind::StopFetching, &fault.target, fault.duration),
        LabCommand::SlowDisk { fault, delay } => {
            delay_ms = delay.map(|it| it.as_millis() as u64);
            (ActionKind::SlowDisk, &fault.target, fault.duration)
        }
        LabCommand::Cut { fault, from } => {
            peer = *from;
            (ActionKind::Cut, &fault.target, fault.duration)
        }
    };
    let for_ms = duration.map(|it| it.as_millis() as u64);
    Some((Action { action, node: target.node, peer, delay_ms, for_ms }, target))
}

async fn tables(http: &Http) -> Outcome<Tables> {
    Ok(http.get::<Snapshot>("/v1/snapshot").await.map_err(failure)?.tables)
}

fn leader(tables: &Tables, partition: &str) -> Outcome<i32> {
    let failed = |kind, problem| Failure::of(kind, format!("partition {partition} {problem}"));
    let row = tables.partitions.get(partition).ok_or_else(|| failed(Kind::NotFound, "does not exist"))?;
    i32::deserialize(&row["leader"]).map_err(|_| failed(Kind::Refused, "has no leader"))
}

fn failure(error: HttpError) -> Failure {
    let HttpError::Status { status, body, .. } = &error else {
        return Failure::of(Kind::CannotConnect, error);
    };
    let kind = match status {
        400 => Kind::Usage,
        404 => Kind::NotFound,
        _ => Kind::Error,
    };
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    body["error"].as_str().map_or_else(|| Failure::error(error), |message| Failure::of(kind, message))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.replace('_', " "),
        other => other.to_string(),
    }
}

fn print_status(ui: &str, tables: &Tables, output: Output) -> Outcome {
    let (health, cluster) = (&tables.meta["health"], &tables.meta["cluster"]);
    if output == Output::Json {
        let (nodes, partitions) = (tables.nodes.values().collect(), tables.partitions.values().collect());
        let status = Status { ui, health, cluster, nodes, partitions };
        return print_line(&serde_json::to_string(&status).map_err(Failure::error)?);
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(["NODE", "ROLE", "STATE", "PID", "LEADS", "FAULTS"]);
    for node in tables.nodes.values() {
        let faults: Vec<_> = items(&node["faults"]).map(|fault| cell(&fault["kind"])).collect();
        let cells = ["id", "role", "state", "pid", "leads"].map(|field| cell(&node[field]));
        table.add_row(cells.into_iter().chain([faults.join(", ")]));
    }
    let (status, active) = (cell(&health["status"]), cell(&cluster["quorum"]["active"]));
    print_line(&format!("status: {status}\nactive controller: {active}\nweb UI: {ui}\n{}", table.trim_fmt()))
}

fn describe(record: &Value) -> String {
    let seconds = |ms: &Value| ms.as_f64().unwrap_or_default() / 1000.0;
    let target = record["node"].as_i64().map_or_else(|| "all nodes".to_owned(), |id| format!("node {id}"));
    let mut lines = vec![format!("{}: {target}", cell(&record["action"]))];
    for it in items(&record["predictions"]) {
        let when = match [0, 1].map(|end| seconds(&it["window_ms"][end])) {
            [_, latest] if it["kind"] == "unchanged" => format!("for {latest:.1} s"),
            [0.0, latest] => format!("within {latest:.1} s"),
            [earliest, latest] => format!("in {earliest:.1}-{latest:.1} s"),
        };
        let result = match (cell(&it["status"]), &it["after_ms"]) {
            (status, _) if status == "pending" => String::new(),
            (status, Value::Null) => format!(": {status}"),
            (status, after) => format!(": {status} after {:.1} s", seconds(after)),
        };
        lines
            .push(format!("  expected {when:<15} {}{result}", it["text"]["en"].as_str().unwrap_or_default()));
    }
    lines.join("\n")
}
