//! Rebuilds groups and offsets from the log, when a broker becomes the leader of a partition of
//! `__consumer_offsets`.
//!
//! Replay keeps only the latest value of each key, and the groups are assembled at the end. The result is
//! therefore the same whichever older records compaction has removed (KAFKA-17306, KAFKA-19862).

use std::collections::BTreeMap;

use bytes::Bytes;
use minikafka_model::ProducerId;
use minikafka_model::batch::Marker;
use minikafka_wire::codec::Codec;
use minikafka_wire::consumer_offsets::{
    ConsumerGroupMetadata, CurrentAssignment, GroupItemKey, GroupKey, GroupMetadata, MemberMetadata,
    OffsetKey, ResolvedRegex, ShareGroupMetadata, ShareMemberMetadata, SharePartitionKey, ShareUpdateKey,
    TargetAssignment, TargetAssignmentMetadata,
};
use minikafka_wire::{WireError, embedded};

use crate::classic::ClassicGroup;
use crate::consumer::partitions::{Partition, from_ids};
use crate::consumer::{ConsumerGroup, Member, Pattern, Progress};
use crate::group::Group;
use crate::offsets::Offsets;
use crate::record::{
    CLASSIC_GROUP, CONSUMER_GROUP, CURRENT, LEGACY_OFFSET, MEMBER, OFFSET, REGEX, SHARE_GROUP, SHARE_MEMBER,
    SHARE_PARTITION, SHARE_UPDATE, TARGET, TARGET_EPOCH, newest_version,
};
use crate::share::{ShareGroup, ShareMember, StateRecords};

/// A record of `__consumer_offsets` that cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The key or the value is malformed.
    #[error(transparent)]
    Malformed(#[from] WireError),
    /// The value was written by a newer release.
    #[error("record type {kind} has the unknown version {version}; upgrade this broker")]
    UnknownVersion {
        /// The record type.
        kind: i16,
        /// The value's version.
        version: i16,
    },
}

/// The latest value of each key that has been replayed.
#[derive(Debug, Default)]
pub struct Loader {
    offsets: Offsets,
    groups: BTreeMap<String, GroupRecords>,
}

/// The latest records of one group id, with one field per record type.
#[derive(Debug, Default, PartialEq)]
struct GroupRecords {
    /// An entire classic group.
    classic: Option<GroupMetadata>,
    /// The epoch of a consumer group. The fields down to `regexes` count only if this is present.
    consumer: Option<ConsumerGroupMetadata>,
    target_epoch: Option<TargetAssignmentMetadata>,
    /// The members' metadata. This map, `targets` and `current` are keyed by member id.
    members: BTreeMap<String, MemberMetadata>,
    targets: BTreeMap<String, TargetAssignment>,
    current: BTreeMap<String, CurrentAssignment>,
    /// The matching topics of each regular expression.
    regexes: BTreeMap<String, ResolvedRegex>,
    /// The epoch of a share group. The remaining fields count only if this is present.
    share: Option<ShareGroupMetadata>,
    share_members: BTreeMap<String, ShareMemberMetadata>,
    share_states: BTreeMap<Partition, StateRecords>,
}

/// Decodes a value of the record type `kind`. A tombstone gives `None`.
fn decode<T: Codec>(kind: i16, value: Option<Bytes>) -> Result<Option<T>, ReplayError> {
    let Some(value) = value else { return Ok(None) };
    let version = embedded::version(&value)?;
    let newest = newest_version(kind);
    if !(0..=newest).contains(&version) {
        return Err(ReplayError::UnknownVersion { kind, version });
    }

    // Only the newest version of each type is flexible.
    let is_flexible = version == newest;
    Ok(Some(embedded::decode(&value, is_flexible)?))
}

/// Sets the value of the member or regular expression that `key` names. A tombstone removes it.
fn set_item<T>(items: &mut BTreeMap<String, T>, key: &Bytes, value: Option<T>) -> Result<(), WireError> {
    let GroupItemKey { item, .. } = embedded::decode(key, false)?;
    match value {
        Some(value) => items.insert(item, value),
        None => items.remove(&item),
    };
    Ok(())
}

impl Loader {
    /// Applies or discards the offsets of the transaction that the marker ends.
    pub(crate) fn replay_marker(&mut self, marker: Marker) {
        self.offsets.end_transaction(marker, None);
    }

    /// Replays a record. `producer` is set if the record is part of a transaction.
    pub(crate) fn replay(
        &mut self,
        key: &Bytes,
        value: Option<Bytes>,
        producer: Option<ProducerId>,
    ) -> Result<(), ReplayError> {
        // The version of a key is the type of its record.
        match embedded::version(key)? {
            kind @ (LEGACY_OFFSET | OFFSET) => self.replay_offset(kind, key, value, producer),
            kind @ (CLASSIC_GROUP
            | CONSUMER_GROUP
            | MEMBER..=CURRENT
            | REGEX
            | SHARE_MEMBER
            | SHARE_GROUP
            | SHARE_PARTITION
            | SHARE_UPDATE) => self.replay_group(kind, key, value),
            // Other types belong to streams groups, or to a newer release.
            _ => Ok(()),
        }
    }

    /// Replays the record of an offset. An offset in a transaction is pending until its marker, but a
    /// tombstone always applies at once.
    fn replay_offset(
        &mut self,
        kind: i16,
        key: &Bytes,
        value: Option<Bytes>,
        producer: Option<ProducerId>,
    ) -> Result<(), ReplayError> {
        let OffsetKey { group, topic, partition } = embedded::decode(key, false)?;
        match (producer, decode(kind, value)?) {
            (Some(producer), Some(value)) => {
                self.offsets.pending.insert(producer, (group.into(), topic.into(), partition), value);
            }
            (_, value) => {
                self.offsets.apply(&group, &topic, partition, value);
            }
        }
        Ok(())
    }

    /// Replays a record that is not an offset, and forgets the group if that deletes its last record.
    fn replay_group(&mut self, kind: i16, key: &Bytes, value: Option<Bytes>) -> Result<(), ReplayError> {
        // Every type of key starts with the group id.
        let GroupKey { group } = embedded::decode(key, false)?;
        let records = self.groups.entry(group.clone()).or_default();
        // Without the copy, a member's metadata would keep the entire read buffer alive.
        records.replay(kind, key, value.map(|value| Bytes::copy_from_slice(&value)))?;

        let is_deleted = *records == GroupRecords::default();
        if is_deleted {
            self.groups.remove(&group);
        }
        Ok(())
    }

    /// Returns the offsets, and each group with its id. An id that has only offsets, such as that of a
    /// consumer which uses `assign()`, becomes an empty classic group.
    pub(crate) fn finish(mut self) -> (Offsets, impl Iterator<Item = (String, Group)>) {
        for id in self.offsets.group_ids() {
            self.groups.entry(id.to_owned()).or_default();
        }
        (self.offsets, self.groups.into_iter().map(|(id, records)| (id, records.assemble())))
    }
}

impl GroupRecords {
    /// Sets or removes the one value that the record's type and key name.
    fn replay(&mut self, kind: i16, key: &Bytes, value: Option<Bytes>) -> Result<(), ReplayError> {
        match kind {
            CLASSIC_GROUP => self.classic = decode(kind, value)?,
            CONSUMER_GROUP => self.consumer = decode(kind, value)?,
            TARGET_EPOCH => self.target_epoch = decode(kind, value)?,
            MEMBER => set_item(&mut self.members, key, decode(kind, value)?)?,
            TARGET => set_item(&mut self.targets, key, decode(kind, value)?)?,
            CURRENT => set_item(&mut self.current, key, decode(kind, value)?)?,

            SHARE_GROUP => self.share = decode(kind, value)?,
            SHARE_MEMBER => set_item(&mut self.share_members, key, decode(kind, value)?)?,
            SHARE_PARTITION => {
                let SharePartitionKey { topic_id, partition, .. } = embedded::decode(key, false)?;
                let key = (topic_id, partition);
                match decode(kind, value)? {
                    Some(state) => self.share_states.entry(key).or_default().replay_snapshot(state),
                    None => drop(self.share_states.remove(&key)),
                }
            }
            SHARE_UPDATE => {
                let ShareUpdateKey { topic_id, partition, slot, .. } = embedded::decode(key, false)?;
                let key = (topic_id, partition);
                if let Some(update) = decode(kind, value)? {
                    self.share_states.entry(key).or_default().replay_update(slot, update);
                } else if let Some(records) = self.share_states.get_mut(&key) {
                    records.remove_update(slot);
                }
            }

            // Of the types that `Loader::replay` passes on, only `REGEX` is left.
            _ => set_item(&mut self.regexes, key, decode(kind, value)?)?,
        }
        Ok(())
    }

    /// Builds the group, whose timers have yet to be started. Without the epoch record of a share or consumer
    /// group, it is a classic one.
    fn assemble(mut self) -> Group {
        if let Some(metadata) = self.share.take() {
            Group::Share(self.into_share_group(&metadata))
        } else if let Some(metadata) = self.consumer.take() {
            Group::Consumer(self.into_consumer_group(&metadata))
        } else {
            Group::Classic(self.classic.map(ClassicGroup::from_record).unwrap_or_default())
        }
    }

    fn into_share_group(self, group: &ShareGroupMetadata) -> ShareGroup {
        let members = self.share_members.into_iter().map(|(id, record)| (id, ShareMember::from(record)));
        let states =
            self.share_states.into_iter().filter_map(|(key, records)| Some((key, records.assemble()?)));
        ShareGroup {
            epoch: group.epoch,
            metadata_hash: group.metadata_hash,
            members: members.collect(),
            states: states.collect(),
            unstarted: from_ids(&group.unstarted),
            hashed_version: None,
        }
    }

    /// Builds a consumer group with one member for each metadata record. A member may have no target or
    /// current assignment yet.
    fn into_consumer_group(self, group: &ConsumerGroupMetadata) -> ConsumerGroup {
        let members = self.members.into_iter().map(|(id, metadata)| {
            let target =
                self.targets.get(&id).map(|record| from_ids(&record.topic_partitions)).unwrap_or_default();
            let progress = self.current.get(&id).map(Progress::from_record).unwrap_or_default();
            (id, Member { metadata, target, progress, ..Member::default() })
        });
        let patterns = self.regexes.into_iter().map(|(regex, record)| (regex, Pattern::from_record(record)));

        ConsumerGroup {
            epoch: group.epoch,
            metadata_hash: group.metadata_hash,
            assignment_epoch: self.target_epoch.map_or(0, |record| record.assignment_epoch),
            members: members.collect(),
            patterns: patterns.collect(),
            ..ConsumerGroup::default()
        }
    }
}
