//! The queue of background disk work.

use std::collections::BTreeSet;
use std::path::PathBuf;

use minikafka_model::{Mono, TopicPartition};
use minikafka_storage::Removal;

/// Work on one replica. It is planned when it runs, so duplicates can be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    InspectDamage,
    RetryEpochs,
    SaveEpochs,
    SaveAssignment,
    SyncSealed,
    SyncAll,
    PrepareSegment,
}

/// Files that were renamed and wait for `file.delete.delay.ms`.
#[derive(Debug)]
pub(crate) enum Garbage {
    Files(Removal),
    Directory(PathBuf),
}

#[derive(Debug, Default)]
pub(crate) struct Tasks {
    ready: BTreeSet<(Task, TopicPartition)>,
    postponed: BTreeSet<(Task, TopicPartition)>,
    /// The partitions of the tasks in progress.
    running: BTreeSet<TopicPartition>,
    garbage: Vec<(Mono, Garbage)>,
}

impl Tasks {
    /// Returns whether the task is new. One that has just failed keeps waiting for its retry.
    pub(crate) fn push(&mut self, task: Task, at: TopicPartition) -> bool {
        !self.postponed.contains(&(task, at)) && self.ready.insert((task, at))
    }

    pub(crate) fn postpone(&mut self, task: Task, at: TopicPartition) {
        self.ready.remove(&(task, at));
        self.postponed.insert((task, at));
    }

    pub(crate) fn retry_postponed(&mut self) {
        self.ready.append(&mut self.postponed);
    }

    pub(crate) fn ready(&self) -> BTreeSet<(Task, TopicPartition)> {
        self.ready.clone()
    }

    /// Takes a task, unless it is gone or another of its partition is in progress.
    pub(crate) fn start(&mut self, task: Task, at: TopicPartition) -> bool {
        !self.running.contains(&at) && self.ready.remove(&(task, at)) && self.running.insert(at)
    }

    pub(crate) fn finish(&mut self, at: TopicPartition) {
        self.running.remove(&at);
    }

    pub(crate) fn discard(&mut self, due: Mono, garbage: Garbage) {
        if !matches!(&garbage, Garbage::Files(removal) if removal.is_empty()) {
            self.garbage.push((due, garbage));
        }
    }

    pub(crate) fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }

    /// Makes all garbage due, to free its space.
    pub(crate) fn expedite_garbage(&mut self) {
        self.garbage.iter_mut().for_each(|(due, _)| *due = Mono::default());
    }

    pub(crate) fn take_garbage(&mut self, now: Mono) -> Vec<Garbage> {
        self.garbage.extract_if(.., |(due, _)| *due <= now).map(|(_, garbage)| garbage).collect()
    }
}
