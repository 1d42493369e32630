//! The record of which fetcher threads run, and which partitions each of them owns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{JoinHandle, ThreadId};
use std::time::{Duration, Instant};

use minikafka_model::{BrokerId, Mono, TopicPartition};
use minikafka_report::{AppendRate, ThreadFigures};

use super::inbox::{Command, Inbox};
use super::spread;
use crate::metrics::FetcherMetrics;

/// The most partitions that have a thread of their own, if their operations are stuck (`stuck_work.rs`).
const MAX_ISOLATED_IF_STUCK: usize = 64;
/// For how long the rate before a resize is compared with the present one.
const RESIZE_KEPT_FOR: Duration = Duration::from_mins(2);
/// How long the rate takes to become steady after a resize.
const RESIZE_SETTLES_IN: Duration = Duration::from_secs(2);

/// Identifies a fetcher thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) source: BrokerId,
    pub(super) index: usize,
}

impl Key {
    /// Whether this is one of the `num.replica.fetchers` threads. Higher indexes are for isolated partitions.
    pub(super) fn is_shared(self) -> bool {
        self.index < spread::MAX_THREADS
    }
}

/// The manager's handle to a thread.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) inbox: Arc<Inbox>,
    pub(super) traffic: Arc<FetcherMetrics>,
    /// How many partitions it owns.
    pub(super) partitions: usize,
    pub(super) thread: JoinHandle<()>,
}

/// A partition's claim to a thread of its own.
#[derive(Debug)]
pub(super) struct Isolation {
    /// The index of the partition's own thread.
    pub(super) index: usize,
    pub(super) last_stall: Instant,
}

/// What the threads have appended around a change of their number.
#[derive(Debug)]
pub(super) struct Resize {
    at: Mono,
    before: AppendRate,
    /// The first bytes per second that were reported after it.
    after: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Threads {
    /// `num.replica.fetchers`: the most shared threads for each source.
    pub(super) per_source: usize,
    pub(super) running: BTreeMap<Key, Running>,
    /// The owner of each partition.
    pub(super) assigned: BTreeMap<TopicPartition, Key>,
    /// Partitions whose thread failed to start.
    pub(super) unassigned: BTreeSet<TopicPartition>,
    /// Partitions with a slow disk.
    pub(super) isolated: BTreeMap<TopicPartition, Isolation>,
    /// Threads that are stopping and have not been joined.
    pub(super) stopping: Vec<JoinHandle<()>>,
    /// The last resize, if the threads were waiting for the disk before it.
    pub(super) resize: Option<Resize>,
    /// The broker is shutting down, so no thread may start.
    pub(super) stopped: bool,
}

impl Threads {
    /// Starts the figures of all threads again, and remembers what their disk took. A count that has lasted only
    /// a moment, as on the way from 1 to 8, does not replace the measurement before it.
    pub(super) fn restart_figures(&mut self, now: Mono) {
        let figures = Vec::from_iter(self.running.values().map(|running| running.traffic.figures(now)));
        if figures.iter().all(ThreadFigures::is_measured) {
            self.resize =
                AppendRate::of(figures.into_iter()).map(|before| Resize { at: now, before, after: None });
        }
        self.resize.iter_mut().for_each(|resize| resize.after = None);
        for running in self.running.values() {
            running.traffic.times.lock().restart_figures(now);
        }
    }

    /// What the disk took before the last resize, while that can be compared with the `present` figures. A rate
    /// that differs by a third from the first one after the resize shows that something else has changed.
    pub(super) fn earlier_appends(&mut self, now: Mono, present: &[ThreadFigures]) -> Option<AppendRate> {
        let resize = self.resize.as_mut().filter(|it| now.since(it.at) < RESIZE_KEPT_FOR)?;
        let rate = AppendRate::of(present.iter().copied())?.bytes_per_s;
        if now.since(resize.at) >= RESIZE_SETTLES_IN {
            resize.after.get_or_insert(rate);
        }
        resize.after.is_none_or(|after| after.abs_diff(rate) <= after / 3).then_some(resize.before)
    }

    /// Sends a command to the owner of its partition.
    pub(super) fn send(&self, owner: Key, command: Command) {
        debug_assert!(
            self.running.contains_key(&owner),
            "an owner must be running, but {command:?} goes to the stopped {owner:?}"
        );
        if let Some(running) = self.running.get(&owner) {
            running.inbox.put(command);
        }
    }

    /// Returns the key of the fetcher that runs on this OS thread, if any.
    pub(super) fn key_of(&self, thread: ThreadId) -> Option<Key> {
        let (key, _) = self.running.iter().find(|(_, running)| running.thread.thread().id() == thread)?;
        Some(*key)
    }

    /// Returns the index of the partition's isolated thread, or else a free index. `None` if all are taken.
    pub(super) fn isolation_index(&self, at: TopicPartition) -> Option<usize> {
        if let Some(isolation) = self.isolated.get(&at) {
            return Some(isolation.index);
        }

        let is_free = |index: &usize| self.isolated.values().all(|isolation| isolation.index != *index);
        (spread::MAX_THREADS..spread::MAX_THREADS + MAX_ISOLATED_IF_STUCK).find(is_free)
    }

    /// Records the owner of a partition that has none. Two owners would keep invalidating each other's
    /// fetches.
    pub(super) fn set_owner(&mut self, at: TopicPartition, owner: Key) {
        let previous = self.assigned.insert(at, owner);
        debug_assert!(
            previous.is_none(),
            "a partition has one fetcher at a time, but {at:?} has {previous:?} and {owner:?}"
        );
    }

    /// Removes a partition from its thread, and stops the thread if it has no partitions left.
    pub(super) fn unassign(&mut self, at: TopicPartition, owner: Key) {
        let previous = self.assigned.remove(&at);
        debug_assert_eq!(previous, Some(owner), "only its owner gives up a partition: {at:?}");
        self.send(owner, Command::Remove(at));

        let Some(running) = self.running.get_mut(&owner) else { return };
        running.partitions -= 1;
        if running.partitions == 0 {
            self.stop_thread(owner);
        }
    }

    /// Tells a thread to stop. It may be blocked on the disk, so this does not wait for it.
    pub(super) fn stop_thread(&mut self, key: Key) {
        debug_assert_eq!(
            self.assigned.iter().find(|(_, owner)| **owner == key),
            None,
            "a fetcher hands over its partitions before it stops"
        );
        if let Some(running) = self.running.remove(&key) {
            running.inbox.put(Command::Stop);
            self.stopping.retain(|thread| !thread.is_finished());
            self.stopping.push(running.thread);
        }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
    const OLD: Key = Key { source: BrokerId(1), index: 0 };
    const NEW: Key = Key { source: BrokerId(2), index: 0 };

    fn owned_by_old() -> Threads {
        let thread = std::thread::spawn(|| {});
        let running = Running { inbox: Arc::default(), traffic: Arc::default(), partitions: 1, thread };
        let mut threads = Threads::default();
        threads.running.insert(OLD, running);
        threads.set_owner(AT, OLD);
        threads
    }

    #[test]
    fn handing_over_the_last_partition_stops_the_old_owner() {
        let mut threads = owned_by_old();
        let inbox = Arc::clone(&threads.running[&OLD].inbox);
        threads.unassign(AT, OLD);
        threads.set_owner(AT, NEW);
        assert_eq!(inbox.take(), None);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "one fetcher at a time")]
    fn a_second_owner_panics() {
        owned_by_old().set_owner(AT, NEW);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "only its owner gives up")]
    fn unassigning_from_another_thread_panics() {
        owned_by_old().unassign(AT, NEW);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "before it stops")]
    fn stopping_an_owner_panics() {
        owned_by_old().stop_thread(OLD);
    }
}
