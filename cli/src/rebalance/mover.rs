//! Carries out a drain or a balance: plans the reassignments, starts them, and waits until they have ended.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_client::{Admin, ConfigResource, FactorChange};
use minikafka_command::reassignment::{Assignment, current_assignment, name, topics};
use minikafka_command::{Failure, Outcome, call_each, errln};
use minikafka_model::ErrorCode;
use tokio::time::sleep;

use super::planner::Goal;
use super::report::{Event, Plan, Progress, Waiting};
use super::snapshot::Snapshot;
use super::{racks, throttle};
use crate::args::MoveOptions;
use crate::commands::{missed_targets, progress};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The most partitions in one request. Its metadata then stays well below the controller's size limit.
pub(super) const PARTITIONS_PER_REQUEST: usize = 10_000;

/// Moves partitions towards one [`Goal`].
pub(super) struct Mover<'a> {
    pub(super) admin: &'a Admin,
    pub(super) goal: &'a Goal,
    pub(super) options: &'a MoveOptions,
    /// Whether the controller has accepted a reassignment from this command.
    pub(super) has_moved: Cell<bool>,
}

impl<'a> Mover<'a> {
    pub(super) fn new(admin: &'a Admin, goal: &'a Goal, options: &'a MoveOptions) -> Mover<'a> {
        Mover { admin, goal, options, has_moved: Cell::new(false) }
    }

    /// Prints what [`Mover::run`] would do.
    pub(super) async fn dry_run(&self, snapshot: &Snapshot) -> Outcome {
        let targets = snapshot.plan(self.goal)?;
        let partitions = snapshot.moves_to_await(self.goal).len();
        if partitions > 0 {
            Waiting { partitions }.print(self.options.connection.output)?;
        }
        self.announce(snapshot, &targets).await.map(drop)
    }

    /// Moves partitions until the goal is reached, and returns the number of new replicas. The replication
    /// throttle is cleared even if a move fails, and the error of the move takes precedence.
    pub(super) async fn run(&self) -> Outcome<usize> {
        let moved = self.move_all().await;
        let cleared = throttle::clear(self.admin).await;
        let new_replicas = moved?;
        cleared?;
        Ok(new_replicas)
    }

    /// Plans and moves in rounds, and returns the number of new replicas.
    async fn move_all(&self) -> Outcome<usize> {
        let mut new_replicas = 0;
        loop {
            let snapshot = Snapshot::read(self.admin, self.goal).await?;
            let targets = snapshot.plan(self.goal)?;

            // Reassignments that are already in progress must end first. The plan is then made again.
            let awaited = snapshot.moves_to_await(self.goal);
            if !awaited.is_empty() {
                Waiting { partitions: awaited.len() }.print(self.options.connection.output)?;
                self.throttle(&awaited).await?;
                self.wait(&awaited).await?;
                continue;
            }
            if targets.is_empty() {
                return Ok(new_replicas);
            }

            new_replicas += self.announce(&snapshot, &targets).await?;
            self.throttle(&targets).await?;
            self.start(&snapshot, &targets).await?;
            self.wait(&targets).await?;

            // A drain plans again, to check that no replica is left on its brokers. A balance stops after one
            // round, because it would never end while topics are created and deleted.
            if matches!(self.goal, Goal::Balance { .. }) {
                return Ok(new_replicas);
            }
        }
    }

    /// Prints the plan, and returns how many replicas it copies.
    async fn announce(&self, snapshot: &Snapshot, targets: &Assignment) -> Outcome<usize> {
        let warnings = racks::warnings(snapshot, targets, self.goal);
        let plan = Plan::new(snapshot, targets, self.options.dry_run, warnings);
        plan.print(self.options.connection.output)?;
        for warning in &plan.warnings {
            errln!("warning: {warning}");
        }
        self.warn_of_min_isr(snapshot, targets).await;
        Ok(plan.new_replicas)
    }

    /// Warns of topics that will refuse writes during the move.
    ///
    /// The minimum ISR is capped at the number of replicas, which includes those that are still copying. With
    /// one replica and `min.insync.replicas=2`, a move raises the minimum from 1 to 2 while the ISR stays at
    /// 1.
    async fn warn_of_min_isr(&self, snapshot: &Snapshot, targets: &Assignment) {
        let factors = smallest_factors(snapshot, targets);
        let keys = &["min.insync.replicas".to_owned()];
        let resources =
            Vec::from_iter(factors.keys().map(|topic| ConfigResource::Topic((*topic).to_owned())));
        let configs =
            call_each(&resources, |resource| self.admin.describe_configs(resource, Some(keys))).await;

        for ((topic, factor), described) in factors.into_iter().zip(configs) {
            // A topic whose configuration cannot be read gets no warning.
            let Ok(entries) = described else { continue };
            let minimum = entries.into_iter().find_map(|entry| entry.value?.parse::<usize>().ok());
            if let Some(minimum) = minimum
                && minimum > factor
            {
                errln!(
                    "warning: {topic} has {factor} replica(s) and min.insync.replicas={minimum}, so producers \
                     must retry until the new replicas are in sync; `minikafka configs set {topic} \
                     min.insync.replicas={factor}` avoids that"
                );
            }
        }
    }

    /// Throttles the replication for these moves, if `--throttle` was given.
    async fn throttle(&self, targets: &Assignment) -> Outcome {
        if let Some(rate) = self.options.throttle {
            throttle::set(self.admin, targets, rate).await?;
        }
        Ok(())
    }

    /// Submits the reassignments. It fails if the controller refuses one, unless that partition was deleted.
    async fn start(&self, snapshot: &Snapshot, targets: &Assignment) -> Outcome {
        let moves = targets.iter().map(|(partition, replicas)| (partition.clone(), Some(replicas.clone())));
        let (growing, others): (Vec<_>, Vec<_>) =
            moves.partition(|(partition, _)| targets[partition].len() > snapshot.assignment[partition].len());

        // For the moves that are not meant to add replicas, the controller checks that the replication factor
        // stays the same. Otherwise a plan from stale metadata could change it.
        let mut results = Vec::new();
        for moves in others.chunks(PARTITIONS_PER_REQUEST) {
            results.extend(self.admin.alter_reassignments(moves, FactorChange::Refuse).await?);
        }
        for moves in growing.chunks(PARTITIONS_PER_REQUEST) {
            results.extend(self.admin.alter_reassignments(moves, FactorChange::Allow).await?);
        }
        if results.iter().any(|(_, result)| result.is_ok()) {
            self.has_moved.set(true);
        }

        for (partition, result) in results {
            if let Err(error) = result
                && error.code != ErrorCode::UnknownTopicOrPartition
            {
                let failure = Failure::kafka(error.code, format!("{}: {error}", name(&partition)));
                return Err(failure.hint("any other moves continue; repeat the command to plan again"));
            }
        }
        Ok(())
    }

    /// Prints the progress until the reassignments have ended. Fails if a partition still exists but does not
    /// have its target replicas.
    async fn wait(&self, targets: &Assignment) -> Outcome {
        let mut last_shown = None;
        loop {
            let mut ongoing = self.admin.list_reassignments(None).await?;
            ongoing.retain(|partition, _| targets.contains_key(partition));
            if ongoing.is_empty() {
                break;
            }

            let reassignments = progress(self.admin, ongoing).await?;
            let current = Progress { partitions: targets.len(), reassignments };
            if last_shown.as_ref() != Some(&current) {
                current.print(self.options.connection.output)?;
                last_shown = Some(current);
            }
            sleep(POLL_INTERVAL).await;
        }

        // A reassignment also ends when another client cancels or replaces it, or deletes its topic.
        let missed = missed_targets(self.admin, targets).await?;
        let existing = current_assignment(self.admin, &topics(targets)).await?;
        if let Some(partition) = missed.iter().find(|partition| existing.contains_key(partition)) {
            let text = format!("another client cancelled or replaced the move of {}", name(partition));
            return Err(Failure::error(text).hint("repeat the command to plan again"));
        }
        Ok(())
    }
}

/// For each topic, the smallest present replication factor among its partitions that get a new replica.
fn smallest_factors<'a>(snapshot: &Snapshot, targets: &'a Assignment) -> BTreeMap<&'a str, usize> {
    let mut factors = BTreeMap::new();
    for (partition, after) in targets {
        let (topic, _) = partition;
        let before = &snapshot.assignment[partition];
        let gets_new_replica = after.iter().any(|id| !before.contains(id));
        if gets_new_replica {
            let factor = factors.entry(topic.as_str()).or_insert(usize::MAX);
            *factor = before.len().min(*factor);
        }
    }
    factors
}
