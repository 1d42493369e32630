//! `minikafka consume`: prints the records of a topic, alone or as a member of a group.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{
    Admin, Client, ConsumerRecord, Error, Group, GroupConsumer, OffsetSpec, Positions, Start,
};
use minikafka_command::{
    ClientKind, Failure, Interrupts, Kind, LEAVE_GRACE, Outcome, Written, connect_as, errln, run, run_member,
    written,
};
use minikafka_model::{ErrorCode, Offset, WallMs};

use super::record_printer::Printer;
use crate::args::{Consume, Position};

/// The default of `--timeout` for a read to the end. It outlasts a failover.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a read without an end looks for added partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// Consumes until a limit from the flags is reached or the user interrupts.
pub(crate) fn consume(args: &Consume) -> Outcome {
    let printer = Printer::new(args)?;
    if matches!(args.to, Some(Position::Beginning | Position::BeforeEnd(_) | Position::Time(_))) {
        return Err(Failure::usage("--to takes end or an offset"));
    }
    if let Some(group) = &args.group {
        return run_member(LEAVE_GRACE, async |interrupts| join(args, group, &printer, interrupts).await)
            .map_err(Failure::error)?;
    }
    run(async {
        // Report an out-of-range offset instead of resetting it.
        let extra = settings(args, &[("auto.offset.reset", "none")]);
        let client = connect_as(&args.connection, ClientKind::Consumer, &extra).await?;
        read(args, &client, &printer).await
    })
}

fn start(args: &Consume) -> Position {
    args.from.unwrap_or_else(|| {
        match args.connection.setting("auto.offset.reset").map(|it| it.trim().to_lowercase()).as_deref() {
            Some("earliest" | "smallest" | "beginning") => Position::Beginning,
            _ => Position::End,
        }
    })
}

fn settings<'a>(args: &'a Consume, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let isolation = args.isolation_level.as_deref().map(|level| ("isolation.level", level));
    [&[("allow.auto.create.topics", "false")], isolation.as_slice(), more].concat()
}

async fn read(args: &Consume, client: &Client, printer: &Printer) -> Outcome {
    let partitions = partitions(args, client).await?;
    let starts = starts(args, client, &partitions).await?;
    let ends = ends(args, client, &partitions).await?;
    let mut builder = client.consumer();
    for (partition, start) in starts {
        builder = builder.assign(args.topic.name(), partition, start);
    }
    let mut consumer = builder.start();
    let positions = consumer.positions();
    if args.partition.is_empty() && args.to.is_none() && !args.exit_eof {
        tokio::spawn(assign_added(client.admin(), args.topic.name().clone(), positions.clone()));
    }
    let mut out = io::BufWriter::new(io::stdout());
    let mut left = args.max.unwrap_or(u64::MAX);
    while left > 0 {
        let next = tokio::select! {
            biased;
            next = consumer.next() => next,
            () = positions.reached(args.topic.name(), &ends), if !ends.is_empty() => break,
            () = positions.caught_up(), if args.exit_eof => break,
            // No record is ready, so flush the output before waiting.
            () = std::future::ready(()), if !out.buffer().is_empty() => {
                if written(out.flush())? == Written::Closed {
                    return Ok(());
                }
                continue;
            }
            failure = stalled(args, client) => return Err(failure),
        };
        let record = match next {
            Some(Ok(record)) => record,
            Some(Err(error)) if is_skipped(&error) => {
                errln!("note: {error}; continuing from there");
                continue;
            }
            Some(Err(error)) => {
                // Print the records that were read before the error.
                let _ = out.flush();
                return Err(explained(args, client, error).await);
            }
            None => break,
        };
        if ends.get(&record.partition.0).is_some_and(|end| record.offset >= *end) {
            // Its later records would hide that another partition has stalled.
            positions.pause(&record.topic, record.partition.0);
            continue;
        }
        if written(out.write_all(&printer.line(&record).await))? == Written::Closed {
            return Ok(());
        }
        left -= 1;
    }
    written(out.flush()).map(|_| ())
}

/// Reads the partitions that are added to the topic from their beginning.
async fn assign_added(admin: Admin, topic: String, positions: Positions) {
    loop {
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
        let Ok(found) = admin.describe_topics(std::slice::from_ref(&topic)).await else { continue };
        let count = found.first().map_or(0, |it| it.partitions.len());
        for partition in positions.assigned().len()..count {
            positions.assign(&topic, partition as i32, Start::Earliest);
        }
    }
}

async fn join(args: &Consume, group: &str, printer: &Printer, mut interrupts: Interrupts) -> Outcome {
    let reset = match start(args) {
        Position::Beginning => "earliest",
        Position::End => "latest",
        _ => {
            return Err(Failure::usage("with --group, --from takes beginning or end")
                .hint("`minikafka group reset` moves a group to any position"));
        }
    };
    let extra = settings(args, &[("auto.offset.reset", reset), ("group.id", group)]);
    let interrupted = || Err(Failure::of(Kind::Interrupted, "interrupted"));
    let setup = async {
        let client = connect_as(&args.connection, ClientKind::Consumer, &extra).await?;
        Outcome::Ok((partitions(args, &client).await?.len(), client))
    };
    let (count, client) = tokio::select! {
        _ = interrupts.recv() => return interrupted(),
        ready = setup => ready?,
    };
    let mut consumer = client.group_consumer().subscribe([args.topic.name()])?;
    let member = consumer.group();
    let outcome = tokio::select! {
        biased;
        _ = interrupts.recv() => interrupted(),
        outcome = read_as_member(args, &client, &mut consumer, printer) => outcome,
        () = owned_by_others(&client, &member, args.topic.name(), count), if args.exit_eof => Ok(()),
    };
    let closed = consumer.close().await.map_err(Failure::from);
    let outcome = match outcome {
        Err(failure) if failure.kind() != Kind::Interrupted => Err(failure),
        outcome => closed.and(outcome),
    };
    outcome.map_err(|failure| failure.about_group(group))
}

/// Returns when the group has settled with all `count` partitions on other members. An empty assignment
/// alone proves nothing, because incremental rebalances start with one.
async fn owned_by_others(client: &Client, member: &Group, topic: &str, count: usize) {
    loop {
        tokio::time::sleep(client.config().fetch_max_wait.max(client.config().retry_backoff)).await;
        let Some(id) = member.member_id().filter(|_| member.positions().assigned().is_empty()) else {
            continue;
        };
        let Ok(group) = client.admin().describe_group(&client.config().group_id).await else { continue };
        let (ours, others): (Vec<_>, Vec<_>) = group.members.iter().partition(|other| other.id == id);
        let owned =
            others.iter().flat_map(|other| &other.assignment).filter(|(name, _)| name == topic).count();
        if group.state == "Stable" && !ours.is_empty() && owned >= count {
            return;
        }
    }
}

async fn read_as_member(
    args: &Consume,
    client: &Client,
    consumer: &mut GroupConsumer,
    printer: &Printer,
) -> Outcome {
    let (group, mut out) = (consumer.group(), io::stdout());
    let mut left = args.max.unwrap_or(u64::MAX);
    while left > 0 {
        let next = tokio::select! {
            biased;
            next = consumer.next() => next,
            () = group.caught_up(), if args.exit_eof => None,
            failure = member_stalled(args, client, &group), if args.exit_eof => return Err(failure),
        };
        let record = match next {
            Some(Ok(record)) => record,
            Some(Err(error)) if is_skipped(&error) || (error.is_retriable() && !args.exit_eof) => {
                errln!("note: {error}; continuing");
                continue;
            }
            Some(Err(error)) => return Err(error.into()),
            None => break,
        };
        let mut unprinted = Unprinted { group: &group, record: Some(&record) };
        let printed = out.write_all(&printer.line(&record).await).and_then(|()| out.flush());
        if printed.is_err() {
            return written(printed).map(drop);
        }
        unprinted.release();
        left -= 1;
    }
    Ok(())
}

/// Keeps a record from being committed if printing fails, or if an interrupt ends the wait for its schema.
struct Unprinted<'a> {
    group: &'a Group,
    record: Option<&'a ConsumerRecord>,
}

impl Unprinted<'_> {
    fn release(&mut self) {
        self.record = None;
    }
}

impl Drop for Unprinted<'_> {
    fn drop(&mut self) {
        if let Some(record) = self.record {
            self.group.positions().seek(&record.topic, record.partition.0, Start::At(record.offset));
        }
    }
}

/// Fails a read that should reach the end of the log when nothing has arrived for `--timeout`.
async fn stalled(args: &Consume, client: &Client) -> Failure {
    if !args.exit_eof && args.to != Some(Position::End) {
        return std::future::pending().await;
    }
    let limit = args.connection.timeout.unwrap_or(STALL_TIMEOUT);
    // An empty partition may wait for the fetch in flight and then for its own.
    tokio::time::sleep(limit + 2 * client.config().fetch_max_wait).await;
    Failure::of(
        Kind::TimedOut,
        format!(
            "topic {} was not read to its end: no record arrived for {} ms",
            args.topic.name(),
            limit.as_millis()
        ),
    )
}

/// Like [`stalled`], but a rebalance does not count, because it waits for other members.
async fn member_stalled(args: &Consume, client: &Client, group: &Group) -> Failure {
    loop {
        tokio::time::sleep(client.config().retry_backoff).await;
        let assigned = group.positions().assigned();
        if !assigned.is_empty() {
            let failure = stalled(args, client).await;
            if group.positions().assigned() == assigned {
                return failure;
            }
        }
    }
}

/// Whether the consumer has moved past the problem.
fn is_skipped(error: &Error) -> bool {
    matches!(error, Error::LogTruncation { end_offset: 0.., .. } | Error::UnsupportedFormat { .. })
}

/// Converts an error, adding the valid range if an offset was out of range.
async fn explained(args: &Consume, client: &Client, error: Error) -> Failure {
    let Error::OffsetOutOfRange { partition, .. } = error else { return error.into() };
    let first = offsets(args, client, &[partition], OffsetSpec::Earliest).await;
    let last = offsets(args, client, &[partition], OffsetSpec::Latest).await;
    let failure = Failure::from(error);
    match (first, last) {
        (Ok(first), Ok(last)) => {
            let of = |found: &BTreeMap<i32, Offset>| found.get(&partition).copied().unwrap_or(Offset::ZERO);
            failure.hint(format!("the log begins at {} and ends before {}", of(&first), of(&last)))
        }
        _ => failure,
    }
}

async fn partitions(args: &Consume, client: &Client) -> Outcome<Vec<i32>> {
    let topics = client.admin().describe_topics(std::slice::from_ref(args.topic.name())).await?;
    let topic =
        topics.into_iter().next().ok_or_else(|| Failure::error("the broker's response omits the topic"))?;
    match topic.error {
        Some(ErrorCode::UnknownTopicOrPartition) => {
            let code = ErrorCode::UnknownTopicOrPartition;
            return Err(Failure::kafka(code, format!("topic {} does not exist", args.topic.name())));
        }
        Some(ErrorCode::LeaderNotAvailable) | None => {}
        Some(code) => return Err(Failure::kafka(code, format!("topic {}: {code}", args.topic.name()))),
    }
    let all: Vec<i32> = topic.partitions.keys().map(|partition| partition.0).collect();
    if args.partition.is_empty() {
        return Ok(all);
    }
    match args.partition.iter().find(|partition| !all.contains(partition)) {
        Some(missing) => {
            let text = format!(
                "topic {} has no partition {missing}, only 0 to {}",
                args.topic.name(),
                all.len().saturating_sub(1)
            );
            Err(Failure::of(Kind::NotFound, text))
        }
        None => Ok(args.partition.clone()),
    }
}

async fn offsets(
    args: &Consume,
    client: &Client,
    partitions: &[i32],
    spec: OffsetSpec,
) -> Outcome<BTreeMap<i32, Offset>> {
    let wanted: Vec<(String, i32, OffsetSpec)> =
        partitions.iter().map(|partition| (args.topic.name().clone(), *partition, spec)).collect();
    let mut found = BTreeMap::new();
    for ((_, partition), result) in client.admin().list_offsets(&wanted).await {
        found.insert(partition, result?.offset.unwrap_or(Offset::ZERO));
    }
    Ok(found)
}

async fn starts(args: &Consume, client: &Client, partitions: &[i32]) -> Outcome<BTreeMap<i32, Start>> {
    let everywhere = |start: Start| Ok(partitions.iter().map(|partition| (*partition, start)).collect());
    match start(args) {
        Position::Beginning => everywhere(Start::Earliest),
        Position::End => everywhere(Start::Latest),
        Position::Offset(offset) => everywhere(Start::At(Offset(offset))),
        Position::Time(millis) => everywhere(Start::Time(WallMs(millis))),
        Position::BeforeEnd(count) => {
            let first = offsets(args, client, partitions, OffsetSpec::Earliest).await?;
            let last = offsets(args, client, partitions, OffsetSpec::Latest).await?;
            Ok(last
                .into_iter()
                .map(|(partition, end)| {
                    let from = end.plus(-count).max(first.get(&partition).copied().unwrap_or(Offset::ZERO));
                    (partition, Start::At(from))
                })
                .collect())
        }
    }
}

async fn ends(args: &Consume, client: &Client, partitions: &[i32]) -> Outcome<BTreeMap<i32, Offset>> {
    match args.to {
        Some(Position::End) => offsets(args, client, partitions, OffsetSpec::Latest).await,
        Some(Position::Offset(offset)) => {
            Ok(partitions.iter().map(|partition| (*partition, Offset(offset))).collect())
        }
        _ => Ok(BTreeMap::new()),
    }
}
