//! Schedules the next tick of each replica.

use std::collections::BTreeSet;

use minikafka_model::{Mono, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Holds at most one deadline per replica.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    due: Mutex<BTreeSet<(Mono, TopicPartition)>>,
    /// Notified when a new earliest deadline is set.
    earlier: Notify,
}

impl Timers {
    /// Moves a replica's deadline from `old` to `new`, and wakes the timer task if `new` is the earliest.
    pub(crate) fn arm(&self, partition: TopicPartition, old: Option<Mono>, new: Option<Mono>) {
        let mut due = self.due.lock();
        let earliest = due.first().map(|(deadline, _)| *deadline);

        if let Some(old) = old {
            due.remove(&(old, partition));
        }
        let Some(new) = new else { return };
        due.insert((new, partition));
        drop(due);

        if earliest.is_none_or(|earliest| new < earliest) {
            self.earlier.notify_one();
        }
    }

    /// Returns the earliest deadline.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.due.lock().first().map(|(at, _)| *at)
    }

    /// Removes and returns the replicas whose deadlines have passed.
    pub(crate) fn take_due(&self, now: Mono) -> Vec<TopicPartition> {
        let mut due = self.due.lock();
        let mut taken = Vec::new();
        while let Some((at, partition)) = due.first().copied()
            && at <= now
        {
            due.pop_first();
            taken.push(partition);
        }
        taken
    }

    /// Completes when a new earliest deadline is set.
    pub(crate) async fn earlier(&self) {
        self.earlier.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    #[test]
    fn timers_fire_once_in_deadline_order() {
        let at = |p| TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(p) };
        let timers = Timers::default();
        timers.arm(at(1), None, Some(Mono(50)));
        timers.arm(at(2), None, Some(Mono(20)));
        timers.arm(at(1), Some(Mono(50)), Some(Mono(10)));
        assert_eq!(timers.next(), Some(Mono(10)));
        assert_eq!(timers.take_due(Mono(20)), [at(1), at(2)]);
        timers.arm(at(2), Some(Mono(20)), None);
        assert_eq!(timers.next(), None);
    }
}
