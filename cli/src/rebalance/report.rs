//! The output of `cluster drain`, `balance` and `remove`: text, or one JSON object per line.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_command::reassignment::{Assignment, Partition, join};
use minikafka_command::{Failure, Outcome, Output, print_line};
use minikafka_model::{BrokerId, PartitionIndex};
use serde::Serialize;

use super::snapshot::Snapshot;
use crate::commands::Move;
use crate::table::Table;

/// Something that a command reports. Its JSON object has its fields, `schema` and `"event": NAME`.
pub(super) trait Event: Serialize + Sized {
    const NAME: &'static str;

    fn text(&self) -> String;

    fn print(&self, output: Output) -> Outcome {
        #[derive(Serialize)]
        struct Line<T> {
            schema: u32,
            event: &'static str,
            #[serde(flatten)]
            fields: T,
        }
        let line = Line { schema: 1, event: Self::NAME, fields: self };
        print_line(&match output {
            Output::Table => self.text(),
            Output::Json => serde_json::to_string(&line).map_err(Failure::error)?,
        })
    }
}

/// The moves that are about to start, or that a dry run would start.
#[derive(Serialize)]
pub(super) struct Plan {
    dry_run: bool,
    pub(super) new_replicas: usize,
    new_preferred_leaders: usize,
    brokers: BTreeMap<BrokerId, Load>,
    /// The partitions that change, in the format of `partition reassign --file`.
    partitions: Vec<Change>,
    /// Warnings that the plan weakens the spread over racks.
    pub(super) warnings: Vec<String>,
}

/// Indexes into the counts of a [`Load`].
const BEFORE: usize = 0;
const AFTER: usize = 1;

/// A broker's counts before and after the plan.
#[derive(Default, Serialize)]
struct Load {
    replicas: [usize; 2],
    preferred_leaders: [usize; 2],
}

#[derive(Serialize)]
struct Change {
    topic: String,
    partition: PartitionIndex,
    from: Vec<BrokerId>,
    replicas: Vec<BrokerId>,
}

impl Plan {
    pub(super) fn new(
        snapshot: &Snapshot,
        targets: &Assignment,
        dry_run: bool,
        warnings: Vec<String>,
    ) -> Plan {
        let brokers = snapshot.brokers.keys().map(|id| (*id, Load::default())).collect();
        let mut plan = Plan {
            dry_run,
            new_replicas: 0,
            new_preferred_leaders: 0,
            brokers,
            partitions: Vec::new(),
            warnings,
        };

        for (key, before) in &snapshot.assignment {
            let after = targets.get(key).unwrap_or(before);
            plan.add_load(BEFORE, before);
            plan.add_load(AFTER, after);
            if after != before {
                plan.add_change(key, before, after);
            }
        }
        plan
    }

    /// Counts the replicas of one partition. The first is its preferred leader.
    fn add_load(&mut self, when: usize, replicas: &[BrokerId]) {
        for (position, id) in replicas.iter().enumerate() {
            let load = self.brokers.entry(*id).or_default();
            load.replicas[when] += 1;
            if position == 0 {
                load.preferred_leaders[when] += 1;
            }
        }
    }

    fn add_change(&mut self, key: &Partition, before: &[BrokerId], after: &[BrokerId]) {
        self.new_replicas += after.iter().filter(|id| !before.contains(id)).count();
        if after.first() != before.first() {
            self.new_preferred_leaders += 1;
        }
        let (topic, partition) = key.clone();
        self.partitions.push(Change { topic, partition, from: before.to_vec(), replicas: after.to_vec() });
    }
}

impl Event for Plan {
    const NAME: &'static str = "plan";

    fn text(&self) -> String {
        let arrow = |[before, after]: [usize; 2]| format!("{before} -> {after}");
        let mut table = Table::new(["BROKER", "REPLICAS", "PREFERRED LEADERS"]);
        for (id, load) in &self.brokers {
            table.add_row([id.to_string(), arrow(load.replicas), arrow(load.preferred_leaders)]);
        }
        let mut lines = Vec::new();
        if self.dry_run {
            lines.extend(self.partitions.iter().map(|it| {
                format!("{}-{}: {} -> {}", it.topic, it.partition, join(&it.from), join(&it.replicas))
            }));
        }
        lines.push(table.render());
        lines.push(format!(
            "{} {} replica(s) and change {} preferred leader(s).",
            if self.dry_run { "Would copy" } else { "Will copy" },
            self.new_replicas,
            self.new_preferred_leaders
        ));
        lines.join("\n")
    }
}

/// Reports reassignments that were already in progress, and must finish before the planned moves start.
#[derive(Serialize)]
pub(super) struct Waiting {
    pub(super) partitions: usize,
}

impl Event for Waiting {
    const NAME: &'static str = "waiting";

    fn text(&self) -> String {
        format!("{} partition(s) are already moving, and must finish first.", self.partitions)
    }
}

/// How far the moves have come. `partitions` counts all of them, including the complete ones.
#[derive(PartialEq, Serialize)]
pub(super) struct Progress {
    pub(super) partitions: usize,
    /// The moves that are not complete.
    pub(super) reassignments: Vec<Move>,
}

impl Event for Progress {
    const NAME: &'static str = "progress";

    fn text(&self) -> String {
        let moves = &self.reassignments;
        let left = moves.iter().map(|it| it.total_bytes - it.copied_bytes).sum::<i64>() as f64 / 1e6;
        let done = self.partitions - moves.len();
        let text = format!("{done} of {} partition(s) done, {left:.1} MB left", self.partitions);
        let silent = BTreeSet::from_iter(moves.iter().flat_map(|it| &it.unavailable));
        if silent.is_empty() { text } else { format!("{text}, no response from broker {}", join(silent)) }
    }
}

#[derive(Serialize)]
pub(super) struct Done {
    /// The replicas whose copying this run started.
    pub(super) new_replicas: usize,
    pub(super) message: String,
}

impl Event for Done {
    const NAME: &'static str = "done";

    fn text(&self) -> String {
        self.message.clone()
    }
}
