//! `kafka-log-dirs.sh`: prints the brokers' log directories and the size of each replica, as JSON.

use std::collections::BTreeSet;

use minikafka_client::{Admin, LogDir};
use minikafka_model::BrokerId;
use serde::Serialize;

use crate::connect::{Settings, block_on};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, flag, numbers, value};
use crate::tool::{Stop, out, require, run_tool};

const OPTIONS: &[Opt] = &[
    value(
        "bootstrap-server",
        "String: The server (s) to use for bootstrapping",
        "REQUIRED: brokers to connect to.",
    ),
    value("broker-list", "String: Broker list", "Only these brokers: 0,1,2."),
    value("command-config", "String: Admin client property file", "Client configuration file."),
    flag("describe", "Show the log directories of the brokers."),
    value("topic-list", "String: Topic list", "Only these topics: topic1,topic2."),
];

/// The JSON output, with fields in Kafka's order.
#[derive(Serialize)]
struct Report {
    brokers: Vec<BrokerEntry>,
    version: u8,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerEntry {
    broker: i32,
    log_dirs: Vec<DirEntry>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DirEntry {
    partitions: Vec<PartitionEntry>,
    error: Option<String>,
    log_dir: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionEntry {
    partition: String,
    size: i64,
    offset_lag: i64,
    is_future: bool,
}

/// Runs the tool and returns its exit code.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let about = "This tool helps to query log directory usage on the specified brokers.";
    run_tool(OPTIONS, about, arguments, |args| {
        require(args, &["bootstrap-server", "describe"])?;
        let settings = Settings::admin(args, "log-dirs-tool")?;
        block_on(async {
            let admin = settings.admin_client()?.admin();
            describe(args, &admin).await
        })
    })
}

fn list(ids: &BTreeSet<i32>) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<String>>().join(",")
}

/// Returns the brokers of `--broker-list`, or else every live broker. Fails if a listed broker is not live.
async fn selected_brokers(args: &ParsedOptions, admin: &Admin) -> Result<BTreeSet<i32>, Stop> {
    let cluster = admin.describe_cluster().await;
    let cluster = cluster.map_err(|error| Exception::of_call("listNodes", &error).in_a_future())?;
    let live = cluster.nodes.iter().filter(|(_, node)| node.fenced != Some(true));
    let live: BTreeSet<i32> = live.map(|(id, _)| id.0).collect();

    let wanted = match args.value("broker-list")?.filter(|text| !text.is_empty()) {
        Some(text) => numbers(text.trim_end_matches(','), ',')?.into_iter().collect(),
        None => live.clone(),
    };
    let missing: BTreeSet<i32> = wanted.difference(&live).copied().collect();
    if !missing.is_empty() {
        return Err(Stop::Terse(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            list(&missing),
            list(&live)
        )));
    }
    Ok(wanted)
}

async fn describe(args: &ParsedOptions, admin: &Admin) -> Result<(), Stop> {
    let wanted = selected_brokers(args, admin).await?;
    out("Querying brokers for log directories information");

    let topics: Option<Vec<&str>> =
        args.value("topic-list")?.filter(|text| !text.is_empty()).map(|text| text.split(',').collect());
    let mut report = Report { brokers: Vec::new(), version: 1 };
    for id in &wanted {
        let dirs = admin.describe_log_dirs(BrokerId(*id)).await;
        let dirs = dirs.map_err(|error| Exception::of_call("describeLogDirs", &error).in_a_future())?;
        let log_dirs = dirs.into_iter().map(|dir| of_dir(dir, topics.as_deref())).collect();
        report.brokers.push(BrokerEntry { broker: *id, log_dirs });
    }

    out(format_args!("Received log directory information from brokers {}", list(&wanted)));
    out(serde_json::to_string(&report).expect("the output is serializable"));
    Ok(())
}

/// Converts a directory for the output. With `topics`, it keeps only the replicas of those topics.
fn of_dir(dir: LogDir, topics: Option<&[&str]>) -> DirEntry {
    let replicas = dir.replicas.into_iter();
    let wanted =
        replicas.filter(|replica| topics.is_none_or(|topics| topics.contains(&replica.topic.as_str())));
    DirEntry {
        partitions: wanted
            .map(|replica| PartitionEntry {
                partition: format!("{}-{}", replica.topic, replica.partition),
                size: replica.size,
                offset_lag: replica.offset_lag,
                is_future: replica.is_future,
            })
            .collect(),
        error: dir.error.as_ref().map(|error| Exception::of_broker(error).to_string()),
        log_dir: dir.path,
    }
}
