//! `minikafka lab status`: the cluster's health, and each node with its faults.

use minikafka_command::{Failure, Outcome, Output, print_line, printable};
use minikafka_lab::view::Fault;
use minikafka_report::Elapsed;
use serde::Serialize;
use serde_json::Value;

use super::snapshot::{Snapshot, cell, items};
use crate::table::Table;

/// A *straggler* is a follower that has delayed writes for longer than `minikafka.replica.straggler.ms`. Its
/// leader removes it from the ISR, and keeps it out for a while. This describes one such follower.
#[derive(Serialize)]
struct StragglerHold<'a> {
    topic: &'a str,
    partition: &'a Value,
    broker: &'a Value,
    remaining_ms: u64,
}

impl Snapshot {
    /// Lists the followers that are being kept out of an ISR, for the partitions whose details the server
    /// has.
    fn holds(&self) -> Vec<StragglerHold<'_>> {
        let mut holds = Vec::new();
        for (key, detail) in &self.tables.details {
            let Some(row) = self.tables.partitions.get(key) else { continue };
            holds.extend(items(&detail["replicas"]).filter_map(|replica| {
                Some(StragglerHold {
                    topic: row["topic"].as_str()?,
                    partition: &row["partition"],
                    broker: &replica["broker"],
                    remaining_ms: replica["held_until_ms"].as_u64()?.saturating_sub(self.time_ms),
                })
            }));
        }
        holds
    }
}

/// The JSON output of `lab status`.
#[derive(Serialize)]
struct Status<'a> {
    ui: &'a str,
    health: &'a Value,
    cluster: &'a Value,
    nodes: Vec<&'a Value>,
    partitions: Vec<&'a Value>,
    producing_to: Option<&'a str>,
    holds: Vec<StragglerHold<'a>>,
}

fn fault_name(fault: &Value) -> String {
    let kind = cell(&fault["kind"]);
    let delay = fault["delay_ms"].as_u64().filter(|ms| *ms > 0).map(|ms| format!("{ms} ms"));
    let rate = fault["bytes_per_s"].as_u64().map(|bytes| format!("{bytes} B/s"));
    let slowness: Vec<String> = delay.into_iter().chain(rate).collect();
    match fault["peer"].as_str() {
        Some(peer) if peer.starts_with(Fault::CONTROLLER_PREFIX) => format!("{kind} ({peer})"),
        Some(peer) if kind == "replication" && !slowness.is_empty() => {
            let peer = if peer == "*" { "all" } else { peer };
            format!("slow link to {peer} ({})", slowness.join(", "))
        }
        Some(peer) if kind == "replication" && peer != "*" => format!("cut from {peer}"),
        _ if kind == "disk" && !slowness.is_empty() => format!("slow disk ({})", slowness.join(", ")),
        _ => kind,
    }
}

impl Snapshot {
    fn time_until(&self, time_ms: &Value) -> Option<Elapsed> {
        Some(Elapsed(time_ms.as_u64()?.saturating_sub(self.time_ms)))
    }

    /// A node's faults, each with its end. Those of one action end together, and share it.
    fn describe_faults(&self, node: &Value) -> String {
        let faults = Vec::from_iter(items(&node["faults"]));
        let end = |fault: &Value| fault["ends_at_ms"].as_u64().unwrap_or_default();
        let mut parts =
            Vec::from_iter(faults.chunk_by(|one, next| end(one).abs_diff(end(next)) < 100).map(|faults| {
                let names = Vec::from_iter(faults.iter().map(|fault| fault_name(fault))).join(", ");
                format!("{names}: ends in {}", Elapsed(end(faults[0]).saturating_sub(self.time_ms)))
            }));

        match (self.time_until(&node["returns_at_ms"]), node["state"].as_str()) {
            (Some(left), Some("paused")) => parts.push(format!("resumes in {left}")),
            (Some(left), _) => parts.push(format!("starts in {left}")),
            (None, Some("exited")) => parts.push("down until it is started".to_owned()),
            (None, _) => {}
        }
        parts.join("; ")
    }

    /// Says when the partitions that another broker leads get their preferred leaders back, if there are any.
    fn describe_preferred_leaders(&self) -> Option<String> {
        let rows = self.tables.partitions.values();
        let moved = Vec::from_iter(
            rows.filter(|row| !row["leader"].is_null() && row["leader"] != row["replicas"][0]),
        );
        if moved.is_empty() {
            return None;
        }

        let are_in_sync = moved.iter().all(|row| items(&row["isr"]).any(|id| *id == row["replicas"][0]));
        Some(match self.time_until(&self.tables.meta["cluster"]["rebalance_at_ms"]) {
            Some(left) if are_in_sync => {
                format!("return in {left}, or now with `minikafka leader elect --all`")
            }
            Some(left) => format!("return at the first check that finds them in sync; the next is in {left}"),
            None => "no active controller reports an automatic rebalance".to_owned(),
        })
    }
}

pub(super) fn print_status(ui: &str, snapshot: &Snapshot, output: Output) -> Outcome {
    let tables = &snapshot.tables;
    let holds = snapshot.holds();
    let health = &tables.meta["health"];
    let cluster = &tables.meta["cluster"];
    if output == Output::Json {
        let nodes = tables.nodes.values().collect();
        let partitions = tables.partitions.values().collect();
        let producing_to = tables.producer_topic();
        let status = Status { ui, health, cluster, nodes, partitions, producing_to, holds };
        return print_line(&serde_json::to_string(&status).map_err(Failure::error)?);
    }

    let mut table = Table::new(["NODE", "ROLE", "STATE", "PID", "LEADS", "FAULTS"]);
    for node in tables.nodes.values() {
        let cells = ["id", "role", "state", "pid", "leads"].map(|field| cell(&node[field]));
        table.add_row(cells.into_iter().chain([snapshot.describe_faults(node)]));
    }

    let status = cell(&health["status"]);
    let active = cell(&cluster["quorum"]["active"]);
    let producer = tables.producer_topic().map(|topic| format!("the lab's producer writes to {topic}\n"));
    let producer = producer.unwrap_or_default();
    let problem = health["problem"].as_str().map(|text| format!("problem: {}\n", printable(text)));
    let problem = problem.unwrap_or_default();
    let holds: String = holds.iter().map(describe_hold).collect();
    let preferred = snapshot.describe_preferred_leaders().map(|text| format!("preferred leaders: {text}\n"));
    let preferred = preferred.unwrap_or_default();
    print_line(&format!(
        "status: {status}\n{problem}{holds}{preferred}active controller: {active}\nweb UI: {ui}\n{producer}{}",
        table.render()
    ))
}

fn describe_hold(hold: &StragglerHold<'_>) -> String {
    let StragglerHold { topic, partition, broker, remaining_ms } = hold;
    let left = Elapsed(*remaining_ms);
    format!("straggler: broker {broker} is held out of the ISR of {topic}-{partition} for another {left}\n")
}
