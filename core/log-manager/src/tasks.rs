//! The queue of the work on single replicas that a tick does.

use std::collections::BTreeSet;

use minikafka_model::TopicPartition;

/// Work on one replica. It is planned when it runs, so duplicates can be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    InspectDamage,
    RetryEpochs,
    SaveAssignment,
    PrepareSegment,
    /// Deletes the next group of segments.
    Delete(Deletion),
}

/// Which segments to delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deletion {
    /// Those that exceed the topic's retention, or lie below the log start.
    Expired,
    BelowLogStart,
}

#[derive(Debug, Default)]
pub(crate) struct Tasks {
    ready: BTreeSet<(Task, TopicPartition)>,
    postponed: BTreeSet<(Task, TopicPartition)>,
    /// The partitions of the tasks in progress.
    running: BTreeSet<TopicPartition>,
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

    /// Returns whether any task is ready.
    pub(crate) fn retry_postponed(&mut self) -> bool {
        self.ready.append(&mut self.postponed);
        !self.ready.is_empty()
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
}
