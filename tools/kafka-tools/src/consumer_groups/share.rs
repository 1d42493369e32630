//! `kafka-share-groups.sh`: lists, describes and deletes share groups, and resets their offsets. It reuses
//! the partition selection, reset plans and tables of `kafka-consumer-groups.sh`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_client::{Admin, ErrorCode, GroupDescription, GroupListing};
use minikafka_command::call_each;

use super::describe::assignment;
use super::output::{Table, failed, or_dash, print_error};
use super::{DEFAULT_TIMEOUT_MS, plan_file, reset, selection};
use crate::connect::{Settings, block_on};
use crate::java::Exception;
use crate::options::{Opt, ParsedOptions, Takes, flag, value};
use crate::tool::{Stop, check_conflicts, err, finish, help_or_version, out, out_lines, require};

const OPTIONS: &[Opt] = &[
    flag("all-groups", "Apply to all share groups."),
    flag("all-topics", "Reset all topics for which the group has offsets."),
    value("bootstrap-server", "String: server to connect to", "REQUIRED: brokers to connect to."),
    value("command-config", "String: command config property file", "Client configuration file."),
    flag("delete", "Delete groups and their offsets."),
    flag("delete-offsets", "Delete one group's offsets of some topics."),
    flag("describe", "Describe groups and their lag."),
    flag("dry-run", "Only show the result of a reset."),
    flag("execute", "Apply the result of a reset."),
    flag("export", "Print the result of a reset as CSV."),
    value("from-file", "String: path to CSV file", "Reset to the offsets in a CSV file."),
    value("group", "String: group id", "A share group."),
    flag("list", "List share groups."),
    flag("members", "With --describe: show the members."),
    flag("offsets", "With --describe: show offsets and lag (the default)."),
    flag("reset-offsets", "Reset the offsets of an inactive group."),
    Opt { name: "state", takes: Takes::OptionalValue("String"), help: "Show the state, or list only these." },
    value("timeout", "Long: timeout (ms)", "Timeout of each call (default: 30000)."),
    flag("to-current", "Reset to the start offsets."),
    value("to-datetime", "String: datetime", "Reset to a time: YYYY-MM-DDThh:mm:ss.sss."),
    flag("to-earliest", "Reset to the log start."),
    flag("to-latest", "Reset to the log end."),
    value("to-offset", "Long: offset", "Reset to an offset."),
    value("topic", "String: topic", "A topic. For a reset, optionally with partitions: orders:0,1."),
    flag("verbose", "With --describe: add epochs."),
];

const ABOUT: &str = "This tool helps to list, describe, delete and manage the offsets of share groups.";
const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];
const SCENARIOS: [&str; 6] =
    ["from-file", "to-current", "to-datetime", "to-earliest", "to-latest", "to-offset"];
const STATES: [&str; 3] = ["Dead", "Stable", "Empty"];
const NOT_FOUND: &str = "org.apache.kafka.common.errors.GroupIdNotFoundException";

/// Runs the tool and returns its exit code. As in Kafka, the code is 0 even after a failed admin call.
pub(crate) fn main(arguments: &[String]) -> u8 {
    let args = match ParsedOptions::read(OPTIONS, arguments) {
        Ok(args) => args,
        Err(exception) => {
            err(format_args!("Exception in thread \"main\" {exception}"));
            return 1;
        }
    };
    match help_or_version(&args, ABOUT).and_then(|()| run(&args)) {
        Err(Stop::Thrown(exception) | Stop::Caused(exception, _)) => {
            print_error(format_args!("Executing share group command failed due to {}", exception.message()));
            err(exception);
            0
        }
        result => finish(&args, result),
    }
}

fn usage(text: impl Into<String>) -> Result<(), Stop> {
    Err(Stop::Usage(text.into()))
}

fn run(args: &ParsedOptions) -> Result<(), Stop> {
    let [action] = ACTIONS.into_iter().filter(|action| args.has(action)).collect::<Vec<_>>()[..] else {
        return usage(format!("Command must include exactly one action: --{}.", ACTIONS.join(", --")));
    };
    check(args, action)?;

    let timeout = Duration::from_millis(args.number("timeout")?.unwrap_or(DEFAULT_TIMEOUT_MS).into());
    let settings = Settings::admin(args, "adminclient-1")?.with_timeout(timeout);
    block_on(async {
        let admin = settings.admin_client()?.admin();
        match action {
            "list" => list(&admin, args).await,
            "describe" => describe(&admin, args).await,
            "delete" => delete(&admin, args).await,
            "delete-offsets" => delete_offsets(&admin, args).await,
            _ => reset_offsets(&admin, args).await,
        }
    })
}

/// Fails if an option that the action needs is missing, or if options conflict.
fn check(args: &ParsedOptions, action: &str) -> Result<(), Stop> {
    require(args, &["bootstrap-server"])?;
    check_conflicts(args, "group", &["all-groups", "list"])?;
    check_conflicts(args, "topic", &["list", "describe", "delete"])?;

    match action {
        "describe" | "delete" if !args.has("group") && !args.has("all-groups") => {
            usage(format!("Option [{action}] takes one of these options: [all-groups], [group]"))
        }
        "delete-offsets" if !args.has("group") || !args.has("topic") => {
            usage("Option [delete-offsets] takes the following options: [group], [topic]")
        }
        "reset-offsets" if args.has("dry-run") == args.has("execute") => {
            usage("Option [reset-offsets] takes the option: [execute] or [dry-run]")
        }
        "reset-offsets" if !args.has("group") => usage("Option [reset-offsets] takes the option: [group]"),
        "reset-offsets" if !SCENARIOS.iter().any(|name| args.has(name)) => {
            usage(format!("Option [reset-offsets] takes one of these options: [{}]", SCENARIOS.join("], [")))
        }
        _ => Ok(()),
    }
}

async fn all_groups(admin: &Admin) -> Result<Vec<GroupListing>, Exception> {
    let groups = admin.list_groups().await.map_err(failed("listGroups"))?;
    Ok(groups.into_iter().filter(|group| group.group_type == "share").collect())
}

/// Returns the group ids that `--all-groups` or `--group` selects.
async fn selected(admin: &Admin, args: &ParsedOptions) -> Result<BTreeSet<String>, Exception> {
    if args.has("all-groups") {
        return Ok(all_groups(admin).await?.into_iter().map(|group| group.id).collect());
    }
    Ok(args.values("group").into_iter().map(str::to_owned).collect())
}

async fn list(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let text = args.value("state")?.unwrap_or_default();
    let states: Vec<&str> = text.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    let has = |names: &[&str], state: &str| names.iter().any(|name| name.eq_ignore_ascii_case(state));
    if !states.iter().all(|state| has(&STATES, state)) {
        return usage(format!("Invalid state list '{text}'. Valid states are: {}", STATES.join(", ")));
    }

    let mut groups = all_groups(admin).await?;
    groups.retain(|group| states.is_empty() || has(&states, &group.state));
    if !args.has("state") {
        groups.iter().for_each(|group| out(&group.id));
        return Ok(());
    }
    let mut table = Table::new(&groups);
    table.column("GROUP", 15, |group| &group.id);
    table.column("STATE", 0, |group| &group.state);
    table.print();
    Ok(())
}

/// Describes a group, and fails if it is not a share group.
async fn description(admin: &Admin, id: &str) -> Result<GroupDescription, Exception> {
    match admin.describe_group(id).await.map_err(failed("describeShareGroups"))? {
        group if group.is_share_group => Ok(group),
        _ => Err(Exception::new(NOT_FOUND, format!("Group {id} is not a share group.")).in_a_future()),
    }
}

async fn describe(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    if ["members", "offsets", "state"].iter().filter(|view| args.has(view)).count() > 1 {
        return usage("Option [describe] takes at most one of these options: [members], [offsets], [state]");
    }
    let verbose = args.has("verbose");
    for id in selected(admin, args).await? {
        let group = description(admin, &id).await?;
        if group.members.is_empty() && (args.has("members") || args.has("state")) {
            err(format_args!("\nShare group '{id}' has no active members."));
        }
        if args.has("state") {
            state(&group, verbose);
        } else if !args.has("members") {
            offsets(admin, &id, verbose).await?;
        } else if !group.members.is_empty() {
            members(&group, verbose);
        }
    }
    Ok(())
}

/// Prints the start offset and the lag of each partition.
async fn offsets(admin: &Admin, id: &str, verbose: bool) -> Result<(), Exception> {
    let rows = Vec::from_iter(admin.share_group_offsets(id).await.map_err(failed("listShareGroupOffsets"))?);
    out("");
    if rows.is_empty() {
        out(format_args!("Share group '{id}' has no offset information."));
        return Ok(());
    }
    let mut table = Table::new(&rows);
    table.column("GROUP", 15, |_| id);
    table.column("TOPIC", 15, |((topic, _), _)| topic);
    table.column("PARTITION", 10, |((_, index), _)| index);
    if verbose {
        table.column("LEADER-EPOCH", 13, |(_, it)| or_dash(it.leader_epoch));
    }
    table.column("START-OFFSET", 13, |(_, it)| or_dash(it.start_offset));
    table.column("LAG", 0, |(_, it)| or_dash(it.lag));
    table.print();
    Ok(())
}

/// Prints a row for each member, with its assignment.
fn members(group: &GroupDescription, verbose: bool) {
    let mut table = Table::new(&group.members);
    table.column("GROUP", 15, |_| &group.id);
    table.column("CONSUMER-ID", 15, |member| &member.id);
    table.column("HOST", 15, |member| &member.host);
    table.column("CLIENT-ID", 15, |member| &member.client_id);
    table.column("#PARTITIONS", 12, |member| member.assignment.len());
    if verbose {
        table.column("MEMBER-EPOCH", 13, |member| or_dash(member.epoch));
    }
    table.column("ASSIGNMENT", 0, |member| assignment(&member.assignment));
    out("");
    table.print();
}

/// Prints one row with the group's coordinator and state.
fn state(group: &GroupDescription, verbose: bool) {
    let mut table = Table::new(std::slice::from_ref(group));
    table.column("GROUP", 15, |group| &group.id);
    table.column("COORDINATOR (ID)", 25, |it| format!("{}  ({})", it.coordinator.address, it.coordinator.id));
    table.column("STATE", 15, |group| &group.state);
    if verbose {
        table.column("GROUP-EPOCH", 12, |group| or_dash(group.epoch));
        table.column("ASSIGNMENT-EPOCH", 17, |group| or_dash(group.target_epoch));
    }
    table.column("#MEMBERS", 0, |group| group.members.len());
    out("");
    table.print();
}

/// Fails unless `listed` has an empty share group with this id.
fn check_deletable(listed: &[GroupListing], id: &str) -> Result<(), Exception> {
    match listed.iter().find(|group| group.id == id) {
        None => Err(Exception::new(NOT_FOUND, format!("Group '{id}' is not a share group."))),
        Some(group) if group.state != "Empty" => Err(Exception::new(
            "org.apache.kafka.common.errors.GroupNotEmptyException",
            format!("Share group '{id}' is not EMPTY."),
        )),
        Some(_) => Ok(()),
    }
}

async fn delete(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let listed = all_groups(admin).await?;
    let mut empty = Vec::new();
    let mut failures = Vec::new();
    for id in selected(admin, args).await? {
        match check_deletable(&listed, &id) {
            Ok(()) => empty.push(id),
            Err(exception) => failures.push((id, exception)),
        }
    }

    let results = call_each(&empty, |id| admin.delete_group(id)).await;
    let mut deleted = Vec::new();
    for (id, result) in empty.into_iter().zip(results) {
        match result {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(error) => failures.push((id, Exception::of_call("deleteShareGroups", &error))),
        }
    }

    let deleted = deleted.join(", ");
    if failures.is_empty() {
        out(format_args!("Deletion of requested share groups ({deleted}) was successful."));
        return Ok(());
    }
    print_error("Deletion of some share groups failed:");
    for (id, exception) in failures {
        out(format_args!("* Group '{id}' could not be deleted due to: {exception}"));
    }
    if !deleted.is_empty() {
        out_lines(format_args!("\nThese share groups were deleted successfully: {deleted}"));
    }
    Ok(())
}

async fn delete_offsets(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let group = args.value("group")?.unwrap_or_default();
    let topics = Vec::from_iter(BTreeSet::from_iter(args.values("topic").into_iter().map(str::to_owned)));
    let rows: Vec<_> = match admin.delete_share_group_offsets(group, &topics).await {
        Ok(results) => results
            .into_iter()
            .map(|(topic, it)| (topic, it.err().as_ref().map(Exception::of_broker)))
            .collect(),
        Err(error) => {
            let exception = Exception::of_call("deleteShareGroupOffsets", &error);
            print_error(exception.message());
            topics.into_iter().map(|topic| (topic, Some(exception.clone()))).collect()
        }
    };
    let mut table = Table::new(&rows);
    table.column("TOPIC", 15, |(topic, _)| topic);
    table.column("STATUS", 0, |(_, error)| {
        error.as_ref().map_or("Successful".to_owned(), |it| format!("Error: {}", it.message()))
    });
    out("");
    table.print();
    Ok(())
}

/// Computes and prints new start offsets for an empty group. With `--execute`, it also applies them.
async fn reset_offsets(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    let id = args.value("group")?.unwrap_or_default();
    // A reset creates a missing group.
    let is_missing = admin
        .describe_group(id)
        .await
        .is_err_and(|error| error.kafka_code() == Some(ErrorCode::GroupIdNotFound));
    if !is_missing && !description(admin, id).await?.members.is_empty() {
        return Err(Stop::Terse(format!("Share group '{id}' is not empty.")));
    }

    let targets: BTreeMap<_, _> = match reset::scenario(args, &SCENARIOS)? {
        None => {
            let mut plans =
                plan_file::read(args.value("from-file")?.unwrap_or_default(), &[id.to_owned()], true)?;
            plans.remove(id).unwrap_or_default()
        }
        Some(target) if args.has("all-topics") => {
            let offsets = admin.share_group_offsets(id).await.map_err(failed("listShareGroupOffsets"))?;
            offsets.into_keys().map(|key| (key, target)).collect()
        }
        Some(target) if args.has("topic") => {
            selection::partitions(admin, args).await?.into_iter().map(|key| (key, target)).collect()
        }
        Some(_) => return usage("Option [reset-offsets] takes one of these options: [all-topics], [topic]"),
    };

    let plan = admin.plan_offset_reset(id, &targets).await.map_err(failed("listOffsets"))?;
    let plan: BTreeMap<_, _> = plan.into_iter().map(|(key, new)| (key, new.offset)).collect();
    if args.has("execute") && !plan.is_empty() {
        admin.alter_share_group_offsets(id, &plan).await.map_err(failed("alterShareGroupOffsets"))?;
    }

    let rows: Vec<_> =
        plan.into_iter().map(|((topic, index), new)| (id.to_owned(), topic, index, new)).collect();
    reset::print_plan(&rows, args.has("export"), true);
    Ok(())
}
