//! The offsets that open transactions have written.
//!
//! Of the committed records with one key, the last in the log applies, whatever the order of the markers.
//! That is also the record that compaction keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_model::ProducerId;
use minikafka_wire::consumer_offsets::OffsetCommit;

/// A group, a topic and a partition.
pub(crate) type PendingKey = (Arc<str>, Arc<str>, i32);

#[derive(Debug)]
struct Write {
    producer: ProducerId,
    value: OffsetCommit,
    /// Whether a later record with this key has been committed.
    superseded: bool,
}

#[derive(Debug, Default)]
pub(crate) struct PendingOffsets {
    /// The last write of each producer, in log order.
    writes: BTreeMap<PendingKey, Vec<Write>>,
    keys: BTreeMap<ProducerId, BTreeSet<PendingKey>>,
}

impl PendingOffsets {
    pub(crate) fn insert(&mut self, producer: ProducerId, key: PendingKey, value: OffsetCommit) {
        self.keys.entry(producer).or_default().insert(key.clone());
        let writes = self.writes.entry(key).or_default();
        writes.retain(|it| it.producer != producer);
        writes.push(Write { producer, value, superseded: false });
    }

    /// Accounts for a record outside any transaction.
    pub(crate) fn supersede(&mut self, group: &str, topic: &str, partition: i32, tombstone: bool) {
        if self.writes.is_empty() {
            return;
        }
        let key = (group.into(), topic.into(), partition);
        if tombstone {
            self.writes.remove(&key);
        }
        self.writes.get_mut(&key).into_iter().flatten().for_each(|it| it.superseded = true);
    }

    /// Ends a producer's transaction, and returns the offsets that take effect.
    pub(crate) fn end(&mut self, producer: ProducerId, commit: bool) -> Vec<(PendingKey, OffsetCommit)> {
        let keys = self.keys.remove(&producer).unwrap_or_default();
        let take = |key| {
            let writes = self.writes.get_mut(&key)?;
            let index = writes.iter().position(|it| it.producer == producer)?;
            let write = writes.remove(index);
            writes[..index].iter_mut().for_each(|it| it.superseded |= commit);
            if writes.is_empty() {
                self.writes.remove(&key);
            }
            (commit && !write.superseded).then_some((key, write.value))
        };
        keys.into_iter().filter_map(take).collect()
    }

    /// Returns the last pending value for each of a group's partitions.
    pub(crate) fn of_group(&self, group: &Arc<str>) -> impl Iterator<Item = (&str, i32, &OffsetCommit)> {
        let from = self.writes.range((Arc::clone(group), Arc::default(), i32::MIN)..);
        from.take_while(move |(key, _)| key.0 == *group)
            .filter_map(|((_, topic, partition), writes)| Some((&**topic, *partition, &writes.last()?.value)))
    }

    pub(crate) fn group_ids(&self) -> impl Iterator<Item = &str> {
        self.writes.keys().map(|key| &*key.0)
    }
}
