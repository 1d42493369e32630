//! The offsets that the groups of one coordinator partition have committed.
//!
//! A commit changes this table at once, before its record is replicated. OffsetFetch must not return a value
//! that a failover could still lose, so the table also keeps what each record above the high watermark
//! replaced:
//!
//! ```text
//!                   high watermark
//! log         commit 5    |    commit 6    commit 7
//! replaced                |    5           6
//! ```
//!
//! Here `get` returns 7, and `at_high_watermark` returns 5. An offset of an open transaction is *pending*,
//! and enters the table only with its commit marker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;

use minikafka_model::Offset;
use minikafka_model::batch::{Marker, ProducerStamp};
use minikafka_wire::consumer_offsets::OffsetCommit;
use minikafka_wire::embedded;

use crate::operation::Operation;
use crate::pending::PendingOffsets;
use crate::record::{Key, OFFSET, newest_version};

/// The retention time of a request, or expiry time of an offset, that means "use the broker's retention".
pub(crate) const BROKER_RETENTION: i64 = -1;

/// The only value version that has an expiry time.
const VERSION_WITH_EXPIRY: i16 = 1;

/// The offsets of one topic, sorted by partition. This takes far less memory than a map.
type TopicOffsets = Vec<(i32, OffsetCommit)>;

/// The value that a record above the high watermark replaced.
#[derive(Debug)]
struct Replaced {
    /// The offset of that record in the coordinator's log.
    record: Offset,
    group: Arc<str>,
    topic: Arc<str>,
    partition: i32,
    value: Option<OffsetCommit>,
}

/// Offsets by topic and partition. `None` means that there is no offset.
pub(crate) type View<'a> = BTreeMap<(&'a str, i32), Option<&'a OffsetCommit>>;

/// The offset table of one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    /// The latest values, by group and topic.
    groups: BTreeMap<String, BTreeMap<String, TopicOffsets>>,
    /// The values that the records above the high watermark replaced, in log order.
    replaced: VecDeque<Replaced>,
    /// The offsets of open transactions.
    pub(crate) pending: PendingOffsets,
}

/// Like `entry().or_default()`, but allocates a key only to insert it.
fn entry<'a, V: Default>(map: &'a mut BTreeMap<String, V>, key: &str) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.to_owned(), V::default());
    }
    map.get_mut(key).expect("the key was just inserted")
}

/// The position of a partition's offset, or where to insert it.
fn search(offsets: &TopicOffsets, partition: i32) -> Result<usize, usize> {
    offsets.binary_search_by_key(&partition, |(index, _)| *index)
}

impl Offsets {
    /// Sets or removes an offset in memory, and returns the previous value. The last record of a key wins, so
    /// the offsets that are now pending for this partition will not take effect.
    pub(crate) fn apply(
        &mut self,
        group: &str,
        topic: &str,
        partition: i32,
        value: Option<OffsetCommit>,
    ) -> Option<OffsetCommit> {
        self.pending.supersede(group, topic, partition, value.is_none());
        self.set(group, topic, partition, value)
    }

    /// Changes only the table, and returns the previous value.
    fn set(
        &mut self,
        group: &str,
        topic: &str,
        partition: i32,
        value: Option<OffsetCommit>,
    ) -> Option<OffsetCommit> {
        let topics = entry(&mut self.groups, group);
        let offsets = entry(topics, topic);
        let previous = match (search(offsets, partition), value) {
            (Ok(index), Some(value)) => Some(mem::replace(&mut offsets[index].1, value)),
            (Ok(index), None) => Some(offsets.remove(index).1),
            (Err(index), Some(value)) => {
                offsets.insert(index, (partition, value));
                None
            }
            (Err(_), None) => None,
        };

        // `topics_of` and `group_ids` list the keys, so no empty entry may stay.
        if offsets.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.groups.remove(group);
        }
        previous
    }

    /// Sets or removes an offset, and writes its record.
    pub(crate) fn write(
        &mut self,
        op: &mut Operation,
        topic: &Arc<str>,
        partition: i32,
        value: Option<OffsetCommit>,
    ) {
        let encode = |value: &OffsetCommit| match value.expire_timestamp {
            BROKER_RETENTION => embedded::encode(value, newest_version(OFFSET), true),
            _ => embedded::encode(value, VERSION_WITH_EXPIRY, false),
        };
        let record = op.cx.next_offset();
        op.write_encoded(Key::Offset(topic, partition), value.as_ref().map(encode).transpose());

        let previous = self.apply(op.group_id, topic, partition, value);
        let group = Arc::clone(op.group_id);
        let topic = Arc::clone(topic);
        self.remember(Replaced { record, group, topic, partition, value: previous });
    }

    /// Keeps a replaced value until the high watermark has passed the record that replaced it.
    fn remember(&mut self, replaced: Replaced) {
        debug_assert!(
            self.replaced.back().is_none_or(|last| last.record <= replaced.record),
            "replaced offsets are kept in log order"
        );
        self.replaced.push_back(replaced);
    }

    /// Writes an offset that takes effect if the producer's transaction commits.
    pub(crate) fn write_pending(
        &mut self,
        op: &mut Operation,
        producer: ProducerStamp,
        topic: &Arc<str>,
        partition: i32,
        value: OffsetCommit,
    ) {
        let key = Key::Offset(topic, partition).encode(op.group_id);
        match (key, embedded::encode(&value, newest_version(OFFSET), true)) {
            (Ok(key), Ok(value)) => op.cx.write_transactional(producer, &key, &value),
            (Err(error), _) | (_, Err(error)) => op.cx.abort(error),
        }
        self.pending.insert(producer.id, (Arc::clone(op.group_id), Arc::clone(topic), partition), value);
    }

    /// Applies a marker: a commit moves the producer's pending offsets into the table, and an abort drops
    /// them. `record` is the marker's offset in the log, or `None` during a replay.
    pub(crate) fn end_transaction(&mut self, marker: Marker, record: Option<Offset>) {
        for ((group, topic, partition), value) in self.pending.end(marker.producer, marker.commit) {
            let previous = self.set(&group, &topic, partition, Some(value));
            if let Some(record) = record {
                self.remember(Replaced { record, group, topic, partition, value: previous });
            }
        }
    }

    /// Deletes the group's committed and pending offsets that pass `test`, and returns their number.
    pub(crate) fn delete_where(
        &mut self,
        op: &mut Operation,
        test: impl Fn(&str, i32, &OffsetCommit) -> bool,
    ) -> usize {
        let all = self.of_group(op.group_id).chain(self.pending.of_group(op.group_id));
        let selected = all.filter(|(topic, partition, value)| test(topic, *partition, value));
        let keys: BTreeSet<_> = selected.map(|(topic, partition, _)| (Arc::from(topic), partition)).collect();

        // Removing from the back of a topic's list moves the fewest entries.
        for (topic, partition) in keys.iter().rev() {
            self.write(op, topic, *partition, None);
        }
        keys.len()
    }

    /// The latest offset, whose record may be above the high watermark.
    pub(crate) fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&OffsetCommit> {
        let offsets = self.groups.get(group)?.get(topic)?;
        let (_, value) = &offsets[search(offsets, partition).ok()?];
        Some(value)
    }

    /// The latest offsets of a group, sorted by topic and partition.
    pub(crate) fn of_group(&self, group: &str) -> impl Iterator<Item = (&str, i32, &OffsetCommit)> {
        let topics = self.groups.get(group).into_iter().flatten();
        topics.flat_map(|(topic, offsets)| {
            offsets.iter().map(move |(index, value)| (topic.as_str(), *index, value))
        })
    }

    /// The topics in which a group has an offset. Pending offsets do not count.
    pub(crate) fn topics_of(&self, group: &str) -> impl Iterator<Item = &str> {
        self.groups.get(group).into_iter().flat_map(BTreeMap::keys).map(String::as_str)
    }

    /// Returns the values at the high watermark of those offsets that have been written since.
    pub(crate) fn at_high_watermark(&self, group: &str) -> View<'_> {
        let mut view = View::new();
        for replaced in self.replaced.iter().filter(|replaced| *replaced.group == *group) {
            // Of several writes to a partition, the first replaced the value at the high watermark.
            view.entry((&*replaced.topic, replaced.partition)).or_insert(replaced.value.as_ref());
        }
        view
    }

    /// Forgets the values that records below the high watermark have replaced.
    pub(crate) fn committed(&mut self, high_watermark: Offset) {
        const SPARE_CAPACITY: usize = 256;

        let committed = self.replaced.partition_point(|replaced| replaced.record < high_watermark);
        self.replaced.drain(..committed);
        if self.replaced.is_empty() {
            self.replaced.shrink_to(SPARE_CAPACITY);
        }
    }

    /// The number of changes to the table since the load that are above the high watermark.
    pub(crate) fn uncommitted(&self) -> usize {
        self.replaced.len()
    }

    /// The groups that have offsets, including pending ones. An id may be repeated.
    pub(crate) fn group_ids(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str).chain(self.pending.group_ids())
    }

    /// The number of offsets of all groups, without the pending ones.
    pub(crate) fn count(&self) -> usize {
        self.groups.values().flat_map(BTreeMap::values).map(Vec::len).sum()
    }
}
