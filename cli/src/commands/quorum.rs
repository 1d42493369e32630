//! `minikafka quorum`: shows the leader and the replication state of the controller quorum.

use std::time::{SystemTime, UNIX_EPOCH};

use minikafka_client::{QuorumDescription, QuorumReplica};
use minikafka_command::{Connection, Outcome, Output, connect, print_line, run};
use serde_json::{Value, json};

use super::voters::{self, Change};
use crate::args::Quorum;
use crate::table::Table;

/// Runs a subcommand of `minikafka quorum`.
pub(crate) fn quorum(args: &Quorum) -> Outcome {
    match args {
        Quorum::Status(args) => run(describe(&args.connection, status)),
        Quorum::Replication(args) => run(describe(&args.connection, replication)),
        Quorum::Add(args) => run(voters::change(args, Change::Add)),
        Quorum::Remove(args) => run(voters::change(args, Change::Remove)),
    }
}

/// Prints the state of the quorum as JSON, or formatted by `text`.
async fn describe(connection: &Connection, text: fn(&QuorumDescription) -> String) -> Outcome {
    let client = connect(connection, &[]).await?;
    let quorum = client.admin().describe_quorum().await?;
    print_line(&match connection.output {
        Output::Json => to_json(&quorum).to_string(),
        Output::Table => text(&quorum),
    })
}

/// The Unix time in milliseconds.
fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Returns each member with its role.
fn members(quorum: &QuorumDescription) -> impl Iterator<Item = (&QuorumReplica, &'static str)> {
    let voter = |voter: &QuorumReplica| if Some(voter.id) == quorum.leader { "leader" } else { "follower" };
    let voters = quorum.voters.iter().map(move |replica| (replica, voter(replica)));
    voters.chain(quorum.observers.iter().map(|replica| (replica, "observer")))
}

/// Returns the leader's log end offset if it is known, or else the high watermark.
fn leader_end(quorum: &QuorumDescription) -> i64 {
    let leader = quorum.voters.iter().find(|voter| Some(voter.id) == quorum.leader);
    leader.and_then(|leader| leader.log_end_offset).unwrap_or(quorum.high_watermark)
}

fn status(quorum: &QuorumDescription) -> String {
    let leader = quorum.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
    let end = leader_end(quorum);
    let up_to_date = quorum.voters.iter().filter(|voter| voter.log_end_offset == Some(end)).count();
    let voters = quorum.voters.len();
    format!(
        "Leader: {leader}, in term {}\nCommitted: up to offset {}\nVoters: {voters}, {up_to_date} of them up \
         to date; a majority is {}\nObservers: {}",
        quorum.leader_epoch,
        quorum.high_watermark,
        voters / 2 + 1,
        quorum.observers.len()
    )
}

fn replication(quorum: &QuorumDescription) -> String {
    let now = now();
    let end = leader_end(quorum);
    let age = |time: Option<i64>| {
        time.map_or_else(|| "-".to_owned(), |time| format!("{} ms ago", (now - time).max(0)))
    };
    let number = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let mut table = Table::new(["NODE", "ROLE", "LOG END", "LAG", "LAST FETCH", "CAUGHT UP"]);
    for (replica, role) in members(quorum) {
        table.add_row([
            replica.id.to_string(),
            role.to_owned(),
            number(replica.log_end_offset),
            number(replica.log_end_offset.map(|offset| end - offset)),
            age(replica.last_fetch),
            age(replica.last_caught_up),
        ]);
    }
    table.render()
}

fn to_json(quorum: &QuorumDescription) -> Value {
    let members: Vec<Value> = members(quorum)
        .map(|(replica, role)| {
            json!({
                "id": replica.id.0,
                "role": role,
                "directory_id": replica.directory.map(|id| id.to_string()),
                "log_end_offset": replica.log_end_offset,
                "last_fetch_ms": replica.last_fetch,
                "last_caught_up_ms": replica.last_caught_up,
            })
        })
        .collect();
    json!({
        "schema": 1,
        "leader": quorum.leader.map(|id| id.0),
        "leader_epoch": quorum.leader_epoch,
        "high_watermark": quorum.high_watermark,
        "members": members,
    })
}
