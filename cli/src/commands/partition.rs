//! `minikafka partition`: moves partitions between brokers and shows their progress.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use minikafka_client::{Admin, FactorChange, Reassignment};
use minikafka_command::reassignment::{
    Assignment, Partition, Plan, PlanEntry, clear_throttles, current_assignment, join, live_brokers, name,
    set_throttles, topics,
};
use minikafka_command::{
    Failure, Kind, Outcome, Output, call_each, connect, errln, print_line, read_text, run,
};
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::args::{self, PartitionReassign};

const BYTES_PER_MB: f64 = 1e6;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a broker's metadata may lag behind the controller's.
const METADATA_DELAY: Duration = Duration::from_secs(5);

/// Runs `partition reassign` or `partition reassignments`.
pub(crate) fn partition(args: &args::Partition) -> Outcome {
    run(async {
        match args {
            args::Partition::Reassign(args) => reassign(args).await,
            args::Partition::Reassignments(connection) => {
                let client = connect(connection, &[]).await?;
                let ongoing = client.admin().list_reassignments(None).await?;
                let moves = progress(&client.admin(), ongoing).await?;
                print(connection.output, &moves, "No reassignment is in progress.")
            }
        }
    })
}

/// Starts or cancels the moves, prints their progress until they end, and then removes the throttles.
async fn reassign(args: &PartitionReassign) -> Outcome {
    let client = connect(&args.connection, &[]).await?;
    let admin = &client.admin();
    let output = args.connection.output;
    let targets = validated_targets(admin, args).await?;

    if let Some(rate) = args.throttle {
        set_throttles(admin, &targets, rate).await?;
    }
    let changed = start_or_cancel(admin, &targets, args.cancel).await?;

    let mut shown = Vec::new();
    let other_moves = loop {
        let ongoing = admin.list_reassignments(None).await?.into_iter();
        let (ours, others): (BTreeMap<_, _>, _) = ongoing.partition(|(key, _)| targets.contains_key(key));
        if ours.is_empty() {
            break others;
        }
        let moves = progress(admin, ours).await?;
        if moves != shown {
            print(output, &moves, "")?;
            shown = moves;
        }
        if args.no_wait {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    };

    if args.throttle.is_some() || args.cancel {
        if other_moves.is_empty() {
            clear_throttles(admin, &topics(&targets)).await?;
        } else {
            errln!("Throttles stay while other partitions move. Repeat this command later to remove them.");
        }
    }

    if args.cancel {
        return print(output, &[], &format!("Cancelled {changed} reassignment(s)."));
    }
    if let Some(key) = missed_targets(admin, &targets).await?.first() {
        let why = "another client cancelled or replaced the reassignment, or deleted the topic";
        return Err(Failure::error(format!("{} did not move: {why}", name(key))));
    }
    print(output, &[], &format!("Reassigned {changed} partition(s)."))
}

/// Starts or cancels the reassignments, and returns how many the controller has accepted.
async fn start_or_cancel(admin: &Admin, targets: &Assignment, cancel: bool) -> Outcome<usize> {
    // In AlterPartitionReassignments, a partition without target replicas has its reassignment cancelled.
    let moves = targets.iter().map(|(key, ids)| (key.clone(), if cancel { None } else { Some(ids.clone()) }));
    let mut changed = 0;
    for (key, result) in admin.alter_reassignments(&moves.collect::<Vec<_>>(), FactorChange::Allow).await? {
        match result {
            Ok(()) => changed += 1,
            Err(error) if error.code == ErrorCode::NoReassignmentInProgress => {}
            Err(error) => {
                let failure = Failure::kafka(error.code, format!("{}: {error}", name(&key)));
                return Err(failure.hint("any other moves and throttles stay in effect; --cancel ends them"));
            }
        }
    }
    Ok(changed)
}

/// Returns the selected partitions and their new replicas, after checking that all of them exist.
async fn validated_targets(admin: &Admin, args: &PartitionReassign) -> Outcome<Assignment> {
    let plan = match &args.file {
        Some(path) => read_plan(path)?,
        None => plan_from_flags(admin, args).await?,
    };
    let targets = plan.targets().map_err(Failure::usage)?;

    let current = current_assignment(admin, &topics(&targets)).await?;
    if let Some(key) = targets.keys().find(|key| !current.contains_key(key)) {
        return Err(not_found(&format!("partition {}", name(key))));
    }
    let brokers = admin.describe_cluster().await?.nodes;
    if !args.cancel
        && let Some(id) = targets.values().flatten().find(|id| !brokers.contains_key(id))
    {
        return Err(
            not_found(&format!("broker {id}")).hint(format!("the brokers are {}", join(brokers.keys())))
        );
    }
    Ok(targets)
}

fn read_plan(path: &Path) -> Outcome<Plan> {
    let invalid = |error: String| Failure::usage(format!("{}: {error}", path.display()));
    let text = read_text(path).map_err(|error| invalid(error.to_string()))?;
    serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))
}

/// Gives the chosen partitions of one topic, or all of them, the same replicas.
async fn plan_from_flags(admin: &Admin, args: &PartitionReassign) -> Outcome<Plan> {
    let topic = args.name.as_ref().or(args.topic.as_ref()).expect("clap requires a topic or a file");
    let current = current_assignment(admin, std::slice::from_ref(topic)).await?;
    let existing = current.values().next().ok_or_else(|| not_found(&format!("topic {topic}")))?;
    // A plan needs replicas, but a cancellation ignores them, so those of any partition will do.
    let replicas =
        if args.cancel { existing.clone() } else { args.replicas.iter().copied().map(BrokerId).collect() };

    let entry = |partition| PlanEntry {
        topic: topic.clone(),
        partition,
        replicas: replicas.clone(),
        log_dirs: Vec::new(),
    };
    let partitions = match args.partition.as_slice() {
        [] => current.keys().map(|(_, index)| entry(*index)).collect(),
        chosen => chosen.iter().copied().map(PartitionIndex).map(entry).collect(),
    };
    Ok(Plan { version: None, partitions })
}

fn not_found(what: &str) -> Failure {
    Failure::of(Kind::NotFound, format!("there is no {what}"))
}

/// Returns the partitions whose reassignments ended without reaching their targets. A broker's metadata may
/// still show the old replicas, so a mismatch is checked again for up to [`METADATA_DELAY`].
pub(crate) async fn missed_targets(admin: &Admin, targets: &Assignment) -> Outcome<Vec<Partition>> {
    let deadline = Instant::now() + METADATA_DELAY;
    loop {
        let current = current_assignment(admin, &topics(targets)).await?;
        let missed =
            Vec::from_iter(targets.keys().filter(|key| current.get(key) != targets.get(key)).cloned());
        if missed.is_empty() || Instant::now() >= deadline {
            return Ok(missed);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The progress of one partition's reassignment.
#[derive(PartialEq, Serialize)]
pub(crate) struct Move {
    topic: String,
    partition: PartitionIndex,
    /// The target replicas.
    replicas: Vec<BrokerId>,
    /// The target replicas whose brokers do not respond.
    pub(crate) unavailable: Vec<BrokerId>,
    pub(crate) copied_bytes: i64,
    /// The bytes to copy: the size of the largest replica, times the number of new replicas.
    pub(crate) total_bytes: i64,
}

/// Estimates the progress of each reassignment, by comparing the sizes of its new replicas with the largest
/// one.
pub(crate) async fn progress(
    admin: &Admin,
    ongoing: BTreeMap<Partition, Reassignment>,
) -> Outcome<Vec<Move>> {
    let mut sizes = BTreeMap::<BrokerId, BTreeMap<Partition, i64>>::new();
    let mut brokers = Vec::from_iter(live_brokers(admin).await?.into_keys());
    brokers.retain(|id| ongoing.values().any(|it| it.replicas.contains(id)));
    let results = call_each(&brokers, |id| admin.describe_log_dirs(*id)).await;
    for (id, result) in brokers.into_iter().zip(results) {
        if let Ok(directories) = result {
            let replicas = directories.into_iter().flat_map(|directory| directory.replicas);
            sizes.insert(id, replicas.map(|it| ((it.topic, it.partition), it.size)).collect());
        }
    }

    let moves = ongoing.into_iter().map(|(key, Reassignment { mut replicas, adding, removing, .. })| {
        let size = |id: &BrokerId| sizes.get(id)?.get(&key).copied();
        let total_bytes = replicas.iter().filter_map(size).max().unwrap_or(0) * adding.len() as i64;
        let copied_bytes = adding.iter().filter_map(size).sum();
        replicas.retain(|id| !removing.contains(id));
        let unavailable = replicas.iter().copied().filter(|id| !sizes.contains_key(id)).collect();
        Move { topic: key.0, partition: key.1, replicas, unavailable, copied_bytes, total_bytes }
    });
    Ok(moves.collect())
}

fn print(output: Output, reassignments: &[Move], if_empty: &str) -> Outcome {
    #[derive(Serialize)]
    struct Report<'a> {
        schema: u32,
        reassignments: &'a [Move],
    }
    match output {
        Output::Json => {
            print_line(&serde_json::to_string(&Report { schema: 1, reassignments }).map_err(Failure::error)?)
        }
        Output::Table if reassignments.is_empty() => print_line(if_empty),
        Output::Table => reassignments.iter().try_for_each(|ongoing| {
            // The total is 0 for an empty partition, which must not cause a division by zero.
            let percent = ongoing.copied_bytes * 100 / ongoing.total_bytes.max(1);
            let copied = ongoing.copied_bytes as f64 / BYTES_PER_MB;
            let total = ongoing.total_bytes as f64 / BYTES_PER_MB;
            let waiting = match ongoing.unavailable.as_slice() {
                [] => String::new(),
                ids => format!(", no response from broker {}", join(ids)),
            };
            let target = format!("{}-{} to {}", ongoing.topic, ongoing.partition, join(&ongoing.replicas));
            print_line(&format!("{target}: {percent}% ({copied:.1} of {total:.1} MB){waiting}"))
        }),
    }
}
