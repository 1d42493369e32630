//! Distinguishes two cases at start-up: the broker restarted during a reassignment, or the replica was moved
//! away and back while the broker was down.
//!
//! In both cases the broker starts with a log on disk, for a replica that the metadata lists as being added.
//! After a plain restart it can continue to copy into that log. After a move away and back, the log may have
//! missed transaction markers and tombstones that the leader has compacted away since.
//!
//! To tell them apart, a replica that is being added stores the last leader epoch in which it was assigned,
//! in its *assignment checkpoint*. A starting broker replays the metadata log to find the leader epoch in
//! which the current assignment began, and compares the two. This works because removing a replica raises the
//! leader epoch:
//!
//! ```text
//! leader epoch    4         5          6
//! restart         stored    assigned   assigned    since 4: the copy continues
//! away and back   stored    removed    assigned    since 6: the log predates the assignment
//! ```
//!
//! In two cases a restart looks like a removal, and the copy may start over: release 0.3.0 began the copy, or
//! both an election and a metadata snapshot occurred while the broker was down.

use std::collections::BTreeMap;

use minikafka_metadata::{Delta, PartitionState};
use minikafka_model::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use minikafka_storage::FileWrite;

use super::{Hosted, LogManager, Logs, lock};
use crate::checked_line;
use crate::runtime::Runtime;
use crate::tasks::Task;

/// The file in a log's directory that holds the last leader epoch in which the replica was assigned.
const ASSIGNMENT_CHECKPOINT: &str = "minikafka-assignment-checkpoint";

/// For each replica that is being added: the leader epoch since which it is known to have been assigned.
#[derive(Debug, Default)]
pub(super) struct AssignedSince(BTreeMap<TopicPartition, LeaderEpoch>);

impl AssignedSince {
    /// Follows one change of a partition. The epoch is kept only if broker `me` was provably assigned
    /// throughout.
    fn replay(
        &mut self,
        me: BrokerId,
        at: TopicPartition,
        before: Option<&PartitionState>,
        after: &PartitionState,
    ) {
        if !after.adding.contains(&me) {
            self.0.remove(&at);
            return;
        }

        // A snapshot skips changes, and a removal may be among them. A removal is ruled out if no change was
        // skipped, or if the leader epoch is the same.
        let hides_no_removal = |before: &PartitionState| {
            before.partition_epoch.next() == after.partition_epoch
                || before.leader_epoch == after.leader_epoch
        };
        let continues = self.0.contains_key(&at) && before.is_some_and(hides_no_removal);
        if !continues {
            self.0.insert(at, after.leader_epoch);
        }
    }
}

impl<H: Clone> LogManager<H> {
    /// Takes note of a metadata change that precedes the first [`LogManager::apply`].
    pub fn replay(&self, delta: &Delta) {
        self.replay_registration(delta);

        let mut assigned_since = lock(&self.assigned_since);
        for (at, change) in &delta.partitions {
            assigned_since.replay(self.config.broker, *at, change.before.as_deref(), &change.after);
        }
    }

    /// Whether a log that was found at start-up is known to belong to the reassignment in progress.
    /// It consumes what the replay has found, so only the first call for a partition can return true.
    pub(super) fn continues_assignment(&self, topic: &str, at: TopicPartition) -> bool {
        let Some(since) = lock(&self.assigned_since).0.remove(&at) else { return false };
        let path = self.store.path_of(topic, at.partition).join(ASSIGNMENT_CHECKPOINT);
        let line = checked_line::read(&*self.store.disk, &path).ok().flatten();
        line.and_then(|line| decode(&line, at.topic)).is_some_and(|stored| stored >= since)
    }

    /// Queues a write of each assignment checkpoint that is out of date.
    pub(super) fn queue_assignment_checkpoints(&self, rt: &impl Runtime, logs: &Logs<H>) {
        for (at, stored) in &logs.being_added {
            if *stored != logs.image.partition(*at).map(|state| state.leader_epoch) {
                self.queue_task(rt, Task::SaveAssignment, *at);
            }
        }
    }

    /// Writes a replica's assignment checkpoint. A failure is retried. At worst, the replica has to copy the
    /// log from the beginning after a restart.
    pub(super) fn checkpoint_assignment(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) {
        if let Some(epoch) = self.write_assignment(rt, hosted) {
            self.with_logs(|logs| logs.being_added.get_mut(&hosted.at).map(|stored| *stored = Some(epoch)));
        }
    }

    /// Writes all assignment checkpoints at a clean shutdown, which may come before their queued writes.
    pub(super) fn checkpoint_assignments_at_close(&self, rt: &impl Runtime<Handle = H>, logs: &Logs<H>) {
        for hosted in logs.being_added.keys().filter_map(|at| logs.hosted.get(at)) {
            self.write_assignment(rt, hosted);
        }
    }

    /// Stores the replica's leader epoch, and returns it. Returns `None` if the disk cannot take the write,
    /// or the log is not known to belong to the current assignment.
    fn write_assignment(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) -> Option<LeaderEpoch> {
        if self.shortage().is_some() {
            return None;
        }
        let epoch = rt.update(&hosted.handle, |replica, _| replica.assigned_in())?;

        let path = self.store.path_of(&hosted.topic, hosted.at.partition).join(ASSIGNMENT_CHECKPOINT);
        let bytes = checked_line::encode(&format!("{} {epoch}", hosted.at.topic));
        FileWrite { path, bytes }.run(&*self.store.disk).ok()?;
        Some(epoch)
    }
}

impl<H> Logs<H> {
    /// Updates `being_added` for partitions whose metadata has changed.
    pub(super) fn update_being_added(&mut self, changed: impl IntoIterator<Item = TopicPartition>) {
        for at in changed {
            if self.image.partition(at).is_some_and(|state| state.adding.contains(&self.broker)) {
                self.being_added.entry(at).or_default();
            } else {
                self.being_added.remove(&at);
            }
        }
    }
}

/// Parses `TOPIC_ID EPOCH`. The id guards against a write that lands in the directory of a topic that was
/// created again.
fn decode(line: &str, topic: TopicId) -> Option<LeaderEpoch> {
    line.strip_prefix(&format!("{topic} "))?.parse().ok().map(LeaderEpoch)
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionEpoch, PartitionIndex, Uuid};

    use super::*;

    const ME: BrokerId = BrokerId(2);
    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex::ZERO };

    /// Replays states, each a leader epoch, a partition epoch and whether this broker is being added.
    fn assigned_since(states: &[(i32, i32, bool)]) -> Option<i32> {
        let mut since = AssignedSince::default();
        let mut before = None;
        for &(leader_epoch, partition_epoch, is_added) in states {
            let after = PartitionState {
                leader_epoch: LeaderEpoch(leader_epoch),
                partition_epoch: PartitionEpoch(partition_epoch),
                adding: Vec::from_iter(is_added.then_some(ME)),
                ..PartitionState::created(Vec::new(), Vec::new(), Vec::new())
            };
            since.replay(ME, AT, before.as_ref(), &after);
            before = Some(after);
        }
        since.0.get(&AT).map(|epoch| epoch.0)
    }

    #[test]
    fn elections_continue_an_assignment_and_a_possible_removal_ends_it() {
        assert_eq!(assigned_since(&[(4, 0, false), (4, 1, true), (5, 2, true), (6, 3, true)]), Some(4));
        assert_eq!(assigned_since(&[(4, 1, true), (5, 2, false), (5, 3, true)]), Some(5));
        assert_eq!(assigned_since(&[(4, 1, true), (5, 2, false)]), None);
        // Snapshots.
        assert_eq!(assigned_since(&[(4, 1, true), (4, 9, true)]), Some(4));
        assert_eq!(assigned_since(&[(4, 1, true), (5, 3, true)]), Some(5));
    }

    #[test]
    fn the_checkpoint_of_another_topic_does_not_count() {
        let line = format!("{} 4", AT.topic);
        assert_eq!(decode(&line, AT.topic), Some(LeaderEpoch(4)));
        assert_eq!(decode(&line, TopicId(Uuid(8))), None);
    }
}
