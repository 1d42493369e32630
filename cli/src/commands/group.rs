//! `minikafka group`: list, describe, reset and delete.

use std::collections::BTreeSet;

use minikafka_client::{Admin, Error, GroupListing, PartitionLag, ResetTo, TopicPartition};
use minikafka_command::{
    Failure, Kind, Outcome, Output, call_each, connect, errln, print_line, printable, run,
};
use minikafka_model::{ErrorCode, Offset, WallMs};
use serde::Serialize;

use crate::args::{Group, GroupDelete, GroupReset, Position};
use crate::table::Table;

/// The JSON output of every subcommand: the schema version, and the fields of `body`.
#[derive(Serialize)]
struct Document<T> {
    schema: u8,
    #[serde(flatten)]
    body: T,
}

#[derive(Serialize)]
struct List {
    groups: Vec<Summary>,
}

/// A row of `group list`. `members` and `lag` are `None` if the group could not be described.
#[derive(Serialize)]
struct Summary {
    group: String,
    protocol: String,
    state: String,
    coordinator: i32,
    members: Option<usize>,
    lag: Option<i64>,
}

/// The output of `group describe`.
#[derive(Serialize)]
struct Description {
    group: String,
    protocol: String,
    state: String,
    coordinator: i32,
    assignor: String,
    epoch: Option<i32>,
    /// The total lag of the partitions with a commit. `None` if there are none, or if any lag is unknown.
    lag: Option<i64>,
    members: Vec<Member>,
    partitions: Vec<Progress>,
}

#[derive(Serialize)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    epoch: Option<i32>,
    partitions: usize,
}

/// How far a group has read one partition.
#[derive(Serialize)]
struct Progress {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    member: Option<String>,
}

#[derive(Serialize)]
struct Reset<'a> {
    group: &'a str,
    committed: bool,
    partitions: Vec<Move>,
}

/// How `group reset` changes the offset of one partition.
#[derive(Serialize)]
struct Move {
    topic: String,
    partition: i32,
    previous_offset: Option<i64>,
    offset: i64,
}

/// The output of `group delete`. If `topics` is not empty, only the offsets in those topics were deleted.
#[derive(Serialize)]
struct Deletion<'a> {
    deleted: Vec<&'a String>,
    topics: &'a [String],
}

pub(crate) fn group(args: &Group) -> Outcome {
    run(async {
        let admin = connect(args.connection(), &[]).await?.admin();
        let output = args.connection().output;
        match args {
            Group::List(_) => list(&admin, output).await,
            Group::Describe(args) => describe(&admin, &args.group, output).await,
            Group::Reset(args) => reset(&admin, args, output).await,
            Group::Delete(args) => delete(&admin, args, output).await,
        }
    })
}

async fn list(admin: &Admin, output: Output) -> Outcome {
    let listings = admin.list_groups().await?;
    let details = call_each(&listings, |listing| async move {
        let (group, timeout) = description(admin, &listing.id).await?;
        timeout.map_or(Ok((group.members.len(), group.lag)), Err)
    })
    .await;
    // Only a retriable error fails the command, after the list is printed. Any other error means that the
    // group has been deleted meanwhile or cannot be described.
    let timeout = details.iter().filter_map(|it| it.as_ref().err()).find(|it| it.is_retriable()).cloned();

    let summary = |(listing, details): (GroupListing, Option<(usize, Option<i64>)>)| Summary {
        group: listing.id,
        protocol: listing.group_type,
        state: listing.state,
        coordinator: listing.coordinator.0,
        members: details.map(|(members, _)| members),
        lag: details.and_then(|(_, lag)| lag),
    };
    let groups: Vec<Summary> =
        listings.into_iter().zip(details.into_iter().map(Result::ok)).map(summary).collect();

    print(output, &summary_table(&groups), List { groups })?;
    timeout.map_or(Ok(()), |error| Err(error.into()))
}

fn summary_table(groups: &[Summary]) -> String {
    let rows = groups.iter().map(|summary| {
        [
            summary.group.clone(),
            summary.protocol.clone(),
            summary.state.clone(),
            summary.coordinator.to_string(),
            cell(summary.members),
            cell(summary.lag),
        ]
    });
    table(["GROUP", "PROTOCOL", "STATE", "COORDINATOR", "MEMBERS", "LAG"], rows)
}

/// Describes a group with its lag. If a timeout has left some lag unknown, that error is returned too.
async fn description(admin: &Admin, id: &str) -> Result<(Description, Option<Error>), Error> {
    let group = admin.describe_group(id).await?;
    let minikafka_client::GroupLag { partitions: lags, timeout, .. } = admin.group_lag(&group).await?;
    let lag = total_lag(&lags);

    let partitions = lags.into_iter().map(|partition| Progress {
        lag: partition.lag(),
        topic: partition.topic,
        partition: partition.partition,
        committed_offset: partition.committed.map(|committed| committed.offset.0),
        end_offset: partition.end_offset.map(|offset| offset.0),
        member: partition.member_id,
    });
    let members = group.members.into_iter().map(|member| Member {
        id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.host,
        epoch: member.epoch,
        partitions: member.assignment.len(),
    });
    let description = Description {
        group: group.id,
        protocol: if group.is_share_group { "share".to_owned() } else { group.protocol.to_string() },
        state: group.state,
        coordinator: group.coordinator.id.0,
        assignor: group.assignor,
        epoch: group.epoch,
        lag,
        members: members.collect(),
        partitions: partitions.collect(),
    };
    Ok((description, timeout))
}

/// Sums the lag of the partitions with a commit. Returns `None` if there are none, or if any lag is unknown.
fn total_lag(partitions: &[PartitionLag]) -> Option<i64> {
    let mut total: Option<i64> = None;
    for partition in partitions.iter().filter(|it| it.committed.is_some()) {
        let lag = partition.lag()?.max(0);
        total = Some(total.unwrap_or(0).saturating_add(lag));
    }
    total
}

async fn describe(admin: &Admin, id: &str, output: Output) -> Outcome {
    let (group, _) = description(admin, id).await.map_err(|error| failure(id, error))?;
    let Description { state, protocol, coordinator, .. } = &group;
    let mut parts = vec![printable(&format!(
        "Group {id}: {state}, {protocol} protocol, coordinator {coordinator}, lag {}",
        cell(group.lag)
    ))];
    if !group.members.is_empty() {
        parts.push(member_table(&group.members));
    }
    parts.push(progress_table(&group));
    print(output, &parts.join("\n\n"), group)
}

fn member_table(members: &[Member]) -> String {
    let rows = members.iter().map(|member| {
        [
            member.id.clone(),
            cell(member.instance_id.as_ref()),
            member.client_id.clone(),
            member.host.clone(),
            member.partitions.to_string(),
        ]
    });
    table(["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"], rows)
}

fn progress_table(group: &Description) -> String {
    let rows = group.partitions.iter().map(|progress| {
        [
            progress.topic.clone(),
            progress.partition.to_string(),
            cell(progress.committed_offset),
            cell(progress.end_offset),
            cell(progress.lag),
            cell(progress.member.as_ref()),
        ]
    });
    if group.protocol == "share" {
        // A share group has start offsets instead of commits, and no member owns a partition alone.
        let rows = rows.map(|[columns @ .., _member]| columns);
        table(["TOPIC", "PARTITION", "START", "END", "LAG"], rows)
    } else {
        table(["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"], rows)
    }
}

fn reset_target(args: &GroupReset) -> ResetTo {
    match args.to {
        Some(Position::Beginning) => ResetTo::Earliest,
        Some(Position::End) => ResetTo::BeforeEnd(0),
        Some(Position::BeforeEnd(count)) => ResetTo::BeforeEnd(count),
        Some(Position::Offset(offset)) => ResetTo::Offset(Offset(offset)),
        Some(Position::Time(millis)) => ResetTo::Time(WallMs(millis)),
        None => ResetTo::Shift(args.shift.unwrap_or(0)),
    }
}

async fn reset(admin: &Admin, args: &GroupReset, output: Output) -> Outcome {
    let group = &args.group;
    let failed = |error| failure(group, error);
    let previous = admin.group_positions(group).await.map_err(failed)?;
    let selected = if args.topic.is_empty() {
        previous.keys().cloned().collect()
    } else {
        partitions(admin, &args.topic, &args.partition).await?
    };
    if selected.is_empty() {
        return Err(Failure::of(
            Kind::NotFound,
            format!("group {} has no committed offsets", printable(group)),
        )
        .hint("name a topic with --topic"));
    }

    let is_unknown = |error: Error| error.kafka_code() == Some(ErrorCode::GroupIdNotFound);
    let is_new = previous.is_empty() && admin.describe_group(group).await.is_err_and(is_unknown);

    let target = reset_target(args);
    let targets = selected.into_iter().map(|key| (key, target)).collect();
    let plan = admin.plan_offset_reset(group, &targets).await?;
    if !args.dry_run {
        admin.reset_group(group, &plan).await.map_err(failed)?;
    }

    if is_new && args.dry_run {
        errln!("note: group {group} does not exist, and the reset would create it");
    } else if is_new {
        errln!("note: group {group} did not exist, and was created; `minikafka group list` shows the others");
    }

    let partitions: Vec<Move> = plan
        .into_iter()
        .map(|(key, new)| Move {
            previous_offset: previous.get(&key).map(|old| old.offset.0),
            topic: key.0,
            partition: key.1,
            offset: new.offset.0,
        })
        .collect();
    let rows = partitions.iter().map(|Move { topic, partition, previous_offset, offset }| {
        [topic.clone(), partition.to_string(), cell(*previous_offset), offset.to_string()]
    });
    let result = if args.dry_run { "Dry run: nothing was committed." } else { "Committed the new offsets." };
    let text = format!("{}\n{result}", table(["TOPIC", "PARTITION", "PREVIOUS", "NEW"], rows));
    print(output, &text, Reset { group, committed: !args.dry_run, partitions })
}

/// Returns the given partitions of each topic, or all of them if none is given.
async fn partitions(admin: &Admin, topics: &[String], only: &[i32]) -> Outcome<BTreeSet<TopicPartition>> {
    let mut selected = BTreeSet::new();
    let distinct = Vec::from_iter(BTreeSet::from_iter(topics.iter().cloned()));
    for topic in admin.describe_topics(&distinct).await? {
        if let Some(code) = topic.error {
            return Err(Failure::kafka(code, format!("topic {}: {code}", topic.name)));
        }
        let indexes: Vec<i32> = if only.is_empty() {
            topic.partitions.keys().map(|index| index.0).collect()
        } else {
            only.to_vec()
        };
        selected.extend(indexes.into_iter().map(|index| (topic.name.clone(), index)));
    }
    Ok(selected)
}

async fn delete(admin: &Admin, args: &GroupDelete, output: Output) -> Outcome {
    let selected = partitions(admin, &args.topic, &[]).await?;
    let results = call_each(&args.groups, |group| delete_one(admin, group, &args.topic, &selected)).await;

    // The first failure becomes the command's result, so only the others are reported here.
    let mut deleted = Vec::new();
    let mut outcome = Ok(());
    for (group, result) in args.groups.iter().zip(results) {
        match result {
            Ok(()) => deleted.push(group),
            Err(error) if outcome.is_ok() => outcome = Err(failure(group, error)),
            Err(error) => {
                let _ = failure(group, error).report(output);
            }
        }
    }

    let what = if args.topic.is_empty() {
        String::new()
    } else {
        format!("the offsets of {} from ", args.topic.join(", "))
    };
    let text: String =
        deleted.iter().map(|group| format!("Deleted {what}group {}.\n", printable(group))).collect();
    print(output, &text, Deletion { deleted, topics: &args.topic }).and(outcome)
}

/// Deletes a group or, if `topics` are named, only its offsets in them. `selected` has their partitions.
async fn delete_one(
    admin: &Admin,
    group: &str,
    topics: &[String],
    selected: &BTreeSet<TopicPartition>,
) -> Result<(), Error> {
    if topics.is_empty() {
        return admin.delete_group(group).await;
    }

    let results = match admin.delete_group_offsets(group, selected).await {
        // It may be a share group, whose offsets have an API of their own.
        Err(error) if error.kafka_code() == Some(ErrorCode::GroupIdNotFound) => admin
            .delete_share_group_offsets(group, topics)
            .await
            .map_err(|share_error| if share_error.kafka_code().is_some() { share_error } else { error })?,
        results => results?.into_iter().map(|((topic, _), result)| (topic, result)).collect(),
    };
    results.into_iter().try_for_each(|(topic, result)| {
        result.map_err(|error| Error::Broker {
            subject: format!("group {}, topic {topic}", printable(group)),
            error,
        })
    })
}

/// Converts an error, with plain words and a hint if the group does not exist or still has members.
fn failure(group: &str, error: Error) -> Failure {
    match error.kafka_code() {
        Some(code @ ErrorCode::GroupIdNotFound) => {
            Failure::kafka(code, format!("group {} does not exist", printable(group)))
                .hint("`minikafka group list` shows the groups")
        }
        Some(
            code
            @ (ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::GroupSubscribedToTopic),
        ) => Failure::kafka(code, format!("group {} has active members", printable(group)))
            .hint("stop them first; `minikafka group describe` lists them"),
        _ => Failure::from(error).about_group(group),
    }
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn table<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    // Other clients choose the ids, so replace control characters before they reach the terminal.
    let rows = rows.map(|row| row.map(|text| text.replace(char::is_control, "\u{fffd}")));
    let mut table = Table::new(header);
    rows.into_iter().for_each(|row| table.add_row(row));
    table.render()
}

fn print(output: Output, text: &str, body: impl Serialize) -> Outcome {
    match output {
        Output::Table if text.is_empty() => Ok(()),
        Output::Table => print_line(text),
        Output::Json => {
            print_line(&serde_json::to_string(&Document { schema: 1, body }).map_err(Failure::error)?)
        }
    }
}
