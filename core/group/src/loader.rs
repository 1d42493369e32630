//! Rebuilds groups and offsets from the log.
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

#[derive(Debug, Default, PartialEq)]
struct GroupRecords {
    classic: Option<GroupMetadata>,
    consumer: Option<ConsumerGroupMetadata>,
    target_epoch: Option<TargetAssignmentMetadata>,
    members: BTreeMap<String, MemberMetadata>,
    targets: BTreeMap<String, TargetAssignment>,
    current: BTreeMap<String, CurrentAssignment>,
    regexes: BTreeMap<String, ResolvedRegex>,
    share: Option<ShareGroupMetadata>,
    share_members: BTreeMap<String, ShareMemberMetadata>,
    share_states: BTreeMap<Partition, StateRecords>,
}

fn decode<T: Codec>(kind: i16, value: Option<Bytes>) -> Result<Option<T>, ReplayError> {
    let Some(value) = value else { return Ok(None) };
    let version = embedded::version(&value)?;
    let newest = newest_version(kind);
    if !(0..=newest).contains(&version) {
        return Err(ReplayError::UnknownVersion { kind, version });
    }
    Ok(Some(embedded::decode(&value, version == newest)?))
}

fn set_item<T>(items: &mut BTreeMap<String, T>, key: &Bytes, value: Option<T>) -> Result<(), WireError> {
    let GroupItemKey { item, .. } = embedded::decode(key, false)?;
    match value {
        Some(value) => items.insert(item, value),
        None => items.remove(&item),
    };
    Ok(())
}

impl Loader {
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
        match embedded::version(key)? {
            kind @ (LEGACY_OFFSET | OFFSET) => {
                let OffsetKey { group, topic, partition } = embedded::decode(key, false)?;
                match (producer, decode(kind, value)?) {
                    (Some(producer), Some(value)) => {
                        self.offsets.pending.insert(producer, (group.into(), topic.into(), partition), value);
                    }
                    (_, value) => drop(self.offsets.apply(&group, &topic, partition, value)),
                }
            }
            kind @ (CLASSIC_GROUP
            | CONSUMER_GROUP
            | MEMBER..=CURRENT
            | REGEX
            | SHARE_MEMBER
            | SHARE_GROUP
            | SHARE_PARTITION
            | SHARE_UPDATE) => {
                let GroupKey { group } = embedded::decode(key, false)?;
                let records = self.groups.entry(group.clone()).or_default();
                // Without the copy, a member's metadata would keep the entire read buffer alive.
                records.replay(kind, key, value.map(|value| Bytes::copy_from_slice(&value)))?;
                if *records == GroupRecords::default() {
                    self.groups.remove(&group);
                }
            }
            // Other types belong to streams groups, or to a newer release.
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> (Offsets, impl Iterator<Item = (String, Group)>) {
        for id in self.offsets.group_ids() {
            self.groups.entry(id.to_owned()).or_default();
        }
        (self.offsets, self.groups.into_iter().map(|(id, records)| (id, records.assemble())))
    }
}

impl GroupRecords {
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
            _ => set_item(&mut self.regexes, key, decode(kind, value)?)?,
        }
        Ok(())
    }

    fn assemble(self) -> Group {
        if let Some(ShareGroupMetadata { epoch, metadata_hash, unstarted }) = self.share {
            let members =
                self.share_members.into_iter().map(|(id, it)| (id, ShareMember::from(it))).collect();
            let states = self.share_states.into_iter().filter_map(|(key, it)| Some((key, it.assemble()?)));
            return Group::Share(ShareGroup {
                epoch,
                metadata_hash,
                members,
                states: states.collect(),
                unstarted: from_ids(&unstarted),
                hashed_version: None,
            });
        }
        let Some(ConsumerGroupMetadata { epoch, metadata_hash }) = self.consumer else {
            return Group::Classic(self.classic.map(ClassicGroup::from_record).unwrap_or_default());
        };
        let member = |(id, metadata): (String, _)| {
            let target = self.targets.get(&id).map(|it| from_ids(&it.topic_partitions)).unwrap_or_default();
            let progress = self.current.get(&id).map(Progress::from_record).unwrap_or_default();
            (id, Member { metadata, target, progress, ..Member::default() })
        };
        Group::Consumer(ConsumerGroup {
            epoch,
            metadata_hash,
            assignment_epoch: self.target_epoch.map_or(0, |it| it.assignment_epoch),
            members: self.members.into_iter().map(member).collect(),
            patterns: self.regexes.into_iter().map(|(regex, it)| (regex, Pattern::from_record(it))).collect(),
            ..ConsumerGroup::default()
        })
    }
}
