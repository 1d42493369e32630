//! Moves partitions until a goal is reached.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_client::{Admin, ConfigResource};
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
/// Keeps a request well below the limit for the metadata that it adds.
pub(super) const PARTITIONS_PER_REQUEST: usize = 10_000;

pub(super) struct Mover<'a> {
    pub(super) admin: &'a Admin,
    pub(super) goal: &'a Goal,
    pub(super) options: &'a MoveOptions,
    /// Whether the controller has accepted one of its moves.
    pub(super) has_moved: Cell<bool>,
}

impl<'a> Mover<'a> {
    pub(super) fn new(admin: &'a Admin, goal: &'a Goal, options: &'a MoveOptions) -> Mover<'a> {
        Mover { admin, goal, options, has_moved: Cell::new(false) }
    }

    /// Prints what [`Mover::run`] would do.
    pub(super) async fn dry_run(&self, snapshot: &Snapshot) -> Outcome {
        let targets = snapshot.plan(self.goal)?;
        let partitions = snapshot.awaited(self.goal).len();
        if partitions > 0 {
            Waiting { partitions }.print(self.options.connection.output)?;
        }
        self.announce(snapshot, &targets).await.map(drop)
    }

    /// Returns how many replicas it had copied.
    pub(super) async fn run(&self) -> Outcome<usize> {
        let moved = self.move_all().await;
        let cleared = throttle::clear(self.admin).await;
        let new_replicas = moved?;
        cleared?;
        Ok(new_replicas)
    }

    async fn move_all(&self) -> Outcome<usize> {
        let mut new_replicas = 0;
        loop {
            let snapshot = Snapshot::read(self.admin, self.goal).await?;
            let targets = snapshot.plan(self.goal)?;
            let awaited = snapshot.awaited(self.goal);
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
            // A drain checks that nothing is left. A balance would never end while topics come and go.
            if matches!(self.goal, Goal::Balance { .. }) {
                return Ok(new_replicas);
            }
        }
    }

    /// Prints the plan, and returns how many replicas it copies.
    async fn announce(&self, snapshot: &Snapshot, targets: &Assignment) -> Outcome<usize> {
        let plan =
            Plan::new(snapshot, targets, self.options.dry_run, racks::warnings(snapshot, targets, self.goal));
        plan.print(self.options.connection.output)?;
        for warning in &plan.warnings {
            errln!("warning: {warning}");
        }
        self.warn_of_min_isr(snapshot, targets).await;
        Ok(plan.new_replicas)
    }

    /// The minimum ISR is capped at the number of replicas, which includes those that are still copying.
    async fn warn_of_min_isr(&self, snapshot: &Snapshot, targets: &Assignment) {
        let mut factors = BTreeMap::new();
        for (key, after) in targets {
            let before = &snapshot.assignment[key];
            if after.iter().any(|id| !before.contains(id)) {
                let factor = factors.entry(&key.0).or_insert(usize::MAX);
                *factor = before.len().min(*factor);
            }
        }
        let key = &["min.insync.replicas".to_owned()];
        let resources = Vec::from_iter(factors.keys().map(|it| ConfigResource::Topic((*it).clone())));
        let configs = call_each(&resources, |it| self.admin.describe_configs(it, Some(key))).await;
        for ((topic, factor), entries) in factors.into_iter().zip(configs) {
            let minimum = entries.into_iter().flatten().find_map(|it| it.value?.parse::<usize>().ok());
            if let Some(minimum) = minimum.filter(|it| *it > factor) {
                errln!(
                    "warning: {topic} has {factor} replica(s) and min.insync.replicas={minimum}, so producers \
                     must retry until the new replicas are in sync; `minikafka configs set {topic} \
                     min.insync.replicas={factor}` avoids that"
                );
            }
        }
    }

    async fn throttle(&self, targets: &Assignment) -> Outcome {
        if let Some(rate) = self.options.throttle {
            throttle::set(self.admin, targets, rate).await?;
        }
        Ok(())
    }

    async fn start(&self, snapshot: &Snapshot, targets: &Assignment) -> Outcome {
        let moves = targets.iter().map(|(key, ids)| (key.clone(), Some(ids.clone())));
        let (growing, others): (Vec<_>, Vec<_>) =
            moves.partition(|(key, _)| targets[key].len() > snapshot.assignment[key].len());
        let mut results = Vec::new();
        // The controller checks the size, so that a plan from stale metadata cannot change it.
        for moves in others.chunks(PARTITIONS_PER_REQUEST) {
            results.extend(self.admin.alter_reassignments_keeping_factor(moves).await?);
        }
        for moves in growing.chunks(PARTITIONS_PER_REQUEST) {
            results.extend(self.admin.alter_reassignments(moves).await?);
        }
        if results.iter().any(|(_, result)| result.is_ok()) {
            self.has_moved.set(true);
        }
        results.into_iter().try_for_each(|(key, result)| match result {
            Err(error) if error.code != ErrorCode::UnknownTopicOrPartition => {
                let failure = Failure::kafka(error.code, format!("{}: {error}", name(&key)));
                Err(failure.hint("any other moves continue; repeat the command to plan again"))
            }
            _ => Ok(()),
        })
    }

    /// Shows the progress until each partition has its target or is deleted.
    async fn wait(&self, targets: &Assignment) -> Outcome {
        let mut shown = None;
        loop {
            let mut ongoing = self.admin.list_reassignments(None).await?;
            ongoing.retain(|key, _| targets.contains_key(key));
            if ongoing.is_empty() {
                break;
            }
            let now =
                Progress { partitions: targets.len(), reassignments: progress(self.admin, ongoing).await? };
            if shown.as_ref() != Some(&now) {
                now.print(self.options.connection.output)?;
                shown = Some(now);
            }
            sleep(POLL_INTERVAL).await;
        }
        let missed = missed_targets(self.admin, targets).await?;
        let existing = current_assignment(self.admin, &topics(targets)).await?;
        missed.iter().find(|key| existing.contains_key(key)).map_or(Ok(()), |key| {
            let text = format!("another client cancelled or replaced the move of {}", name(key));
            Err(Failure::error(text).hint("repeat the command to plan again"))
        })
    }
}
