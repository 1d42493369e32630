//! The queue of background work on single replicas. Any thread adds to it, and each tick of log maintenance
//! (`manager/maintenance.rs`) runs what is ready.
//!
//! Ticks overlap when one waits for the disk. A partition runs one task at a time, so the tasks of a hung log
//! hold up only one tick.

use std::collections::BTreeSet;

use minikafka_model::TopicPartition;

/// Work on one replica. A task reads the replica's state only when it runs, so duplicates can be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    /// Starts a repair if the replica is damaged or offline.
    InspectDamage,
    /// Repeats a failed write of `leader-epoch-checkpoint`.
    RetryEpochs,
    /// Stores the leader epoch in which a reassignment is adding the replica.
    SaveAssignment,
    /// Creates the files of the next segment ahead of the roll.
    PrepareSegment,
    /// Deletes the next group of segments.
    Delete(Deletion),
}

/// Which segments to delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deletion {
    /// Those that exceed the topic's retention, or lie below the log start.
    Expired,
    /// Only those below the log start, which needs no current metadata.
    BelowLogStart,
}

/// The queue. It holds each task at most once for each partition.
#[derive(Debug, Default)]
pub(crate) struct Tasks {
    /// The tasks for the next tick.
    ready: BTreeSet<(Task, TopicPartition)>,
    /// The tasks that have failed or could not run, until their retry. None of them is also ready.
    postponed: BTreeSet<(Task, TopicPartition)>,
    /// The partitions of the tasks in progress.
    running: BTreeSet<TopicPartition>,
}

impl Tasks {
    /// Queues a task, and returns whether it is new. A task that has just failed keeps waiting for its retry.
    pub(crate) fn push(&mut self, task: Task, at: TopicPartition) -> bool {
        !self.postponed.contains(&(task, at)) && self.ready.insert((task, at))
    }

    /// Holds a task back until [`Tasks::retry_postponed`], so that a lasting failure causes no busy loop.
    pub(crate) fn postpone(&mut self, task: Task, at: TopicPartition) {
        self.ready.remove(&(task, at));
        self.postponed.insert((task, at));
    }

    /// Makes the postponed tasks ready. Returns whether any task is ready now.
    pub(crate) fn retry_postponed(&mut self) -> bool {
        self.ready.append(&mut self.postponed);
        !self.ready.is_empty()
    }

    /// A copy of the ready tasks, for one tick to work through without holding the queue's lock.
    pub(crate) fn ready(&self) -> BTreeSet<(Task, TopicPartition)> {
        self.ready.clone()
    }

    /// Marks a task as running. Returns false if it is no longer ready, or another task of its partition is
    /// in progress.
    pub(crate) fn start(&mut self, task: Task, at: TopicPartition) -> bool {
        if self.running.contains(&at) {
            return false;
        }

        let was_ready = self.ready.remove(&(task, at));
        if was_ready {
            debug_assert!(!self.postponed.contains(&(task, at)), "a postponed task waits for its retry");
            self.running.insert(at);
        }
        was_ready
    }

    /// Ends the running task of a partition.
    pub(crate) fn finish(&mut self, at: TopicPartition) {
        let was_running = self.running.remove(&at);
        debug_assert!(was_running, "a task finishes only after it has started");
    }
}
