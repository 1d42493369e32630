//! The `--reset-offsets` action of `kafka-consumer-groups.sh`: computes new offsets for inactive groups,
//! prints them, and with `--execute` commits them.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{Span, SpanRelativeTo, Timestamp};
use minikafka_client::{Admin, ErrorCode, Offset, ResetTo, TopicPartition, WallMs};

use super::output::{Table, failed, print_error};
use super::{plan_file, selection};
use crate::java::Exception;
use crate::options::ParsedOptions;
use crate::tool::{Stop, check_conflicts, err, out};

/// The options that say where to reset to. Exactly one must be given.
const SCENARIOS: [&str; 8] = [
    "shift-by",
    "to-offset",
    "to-earliest",
    "to-current",
    "to-latest",
    "by-duration",
    "to-datetime",
    "from-file",
];
const NO_EXECUTE: &str = "WARN: No action will be performed as the --execute option is missing. In version \
    5.0, this command will require either --dry-run or --execute to be specified. You should add the \
    --dry-run option explicitly if you are scripting this command and want to keep the current default \
    behavior without prompting.";

pub(super) async fn reset(admin: &Admin, args: &ParsedOptions) -> Result<(), Stop> {
    match (args.has("dry-run"), args.has("execute")) {
        (true, true) => {
            return Err(Stop::Usage(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]".to_owned(),
            ));
        }
        (false, false) => err(NO_EXECUTE),
        _ => {}
    }

    let scenario = scenario(args, &SCENARIOS)?;
    let one_group = args.values("group").len() == 1;
    let groups = selection::groups(admin, args).await?;
    let mut plans = match scenario {
        Some(_) => BTreeMap::new(),
        None => plan_file::read(
            args.value("from-file")?.unwrap_or_default(),
            &Vec::from_iter(groups.iter().cloned()),
            one_group,
        )?,
    };

    let mut rows = Vec::new();
    for group in groups {
        if !is_inactive(admin, &group).await? {
            continue;
        }

        let selected = selected_partitions(admin, args, &group).await?;
        let targets = match (scenario, selected) {
            (Some(target), Some(selected)) => selected.into_iter().map(|key| (key, target)).collect(),
            (Some(_), None) => {
                return Err(Stop::Usage(
                    "One of the reset scopes should be defined: --all-topics, --topic.".to_owned(),
                ));
            }
            (None, _) => plans.remove(&group).unwrap_or_else(|| {
                print_error(format_args!("No reset plan for group {group} found"));
                BTreeMap::new()
            }),
        };

        let plan = admin.plan_offset_reset(&group, &targets).await.map_err(failed("listOffsets"))?;
        if args.has("execute") && !plan.is_empty() {
            admin.alter_group_offsets(&group, &plan).await.map_err(failed("alterConsumerGroupOffsets"))?;
        }
        rows.extend(plan.into_iter().map(|((topic, index), new)| (group.clone(), topic, index, new.offset)));
    }

    print_plan(&rows, args.has("export"), one_group);
    Ok(())
}

/// The partitions of `--all-topics` or `--topic`, or `None` if neither is given.
async fn selected_partitions(
    admin: &Admin,
    args: &ParsedOptions,
    group: &str,
) -> Result<Option<BTreeSet<TopicPartition>>, Exception> {
    if args.has("all-topics") {
        let offsets = admin.group_offsets(group).await.map_err(failed("listConsumerGroupOffsets"))?;
        Ok(Some(offsets.into_keys().collect()))
    } else if args.has("topic") {
        Ok(Some(selection::partitions(admin, args).await?))
    } else {
        Ok(None)
    }
}

/// Prints rows of group, topic, partition and new offset. With `one_group`, the CSV omits the group.
pub(super) fn print_plan(rows: &[(String, String, i32, Offset)], as_csv: bool, one_group: bool) {
    if as_csv {
        plan_file::print(rows, one_group);
        out("");
    } else {
        let mut table = Table::new(rows);
        table.column("GROUP", 15, |row| &row.0);
        table.column("TOPIC", 15, |row| &row.1);
        table.column("PARTITION", 10, |row| row.2);
        table.column("NEW-OFFSET", 0, |row| row.3);
        out("");
        table.print();
    }
}

/// Parses the reset option, such as `--to-earliest`. Exactly one of `names` must be given. Returns the target
/// for all partitions, or `None` for `--from-file`.
pub(super) fn scenario(args: &ParsedOptions, names: &[&str]) -> Result<Option<ResetTo>, Stop> {
    let Some(index) = names.iter().position(|name| args.has(name)) else {
        let all = names.join("], [");
        return Err(Stop::Usage(format!(
            "Option '[reset-offsets]' requires one of the following scenarios: [[{all}]]"
        )));
    };
    let name = names[index];
    check_conflicts(args, name, &names[index + 1..])?;
    let text = args.value(name)?.unwrap_or_default();

    let to_time = |time: Result<Timestamp, jiff::Error>| match time {
        Ok(time) => Ok(ResetTo::Time(WallMs(time.as_millisecond()))),
        Err(error) => Err(Stop::Usage(format!("Invalid --{name} '{text}': {error}"))),
    };
    let ago =
        |span: Span| Timestamp::now().checked_sub(span.to_duration(SpanRelativeTo::days_are_24_hours())?);
    Ok(Some(match name {
        "shift-by" => ResetTo::Shift(args.number(name)?.unwrap_or(0)),
        "to-offset" => ResetTo::Offset(Offset(args.number(name)?.unwrap_or(0))),
        "to-earliest" => ResetTo::Earliest,
        "to-current" => ResetTo::Current,
        "to-latest" => ResetTo::BeforeEnd(0),
        "by-duration" => to_time(text.parse().and_then(ago))?,
        // A time without a zone is in UTC.
        "to-datetime" => to_time(format!("{text}Z").parse().or_else(|_| text.parse()))?,
        _ => return Ok(None),
    }))
}

/// Whether the group is empty or does not exist, so that it may be reset. Prints an error if not.
async fn is_inactive(admin: &Admin, id: &str) -> Result<bool, Exception> {
    let state = match admin.describe_group(id).await {
        Err(error) if error.kafka_code() == Some(ErrorCode::GroupIdNotFound) => return Ok(true),
        result => selection::consumer_group(result)?.state,
    };
    if state != "Empty" {
        print_error(format_args!(
            "Assignments can only be reset if the group '{id}' is inactive, but the current state is {state}."
        ));
    }
    Ok(state == "Empty")
}
