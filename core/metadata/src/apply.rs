//! Applies metadata records to an image. Nothing else modifies an image.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::{
    BrokerEpoch, BrokerId, MetadataOffset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};

use crate::broker::BrokerRegistration;
use crate::delta::Delta;
use crate::error::ApplyError;
use crate::image::{Image, Position, TopicImage};
use crate::partition::{PartitionChange, PartitionState};
use crate::record::{BrokerChange, ConfigResource, Record, RegisterBroker};

impl Image {
    /// Applies all records of one log entry and returns the changes.
    ///
    /// # Errors
    /// Returns an error if the entry is inconsistent with this image. The image is then unusable, and the
    /// process must stop.
    pub fn apply(&mut self, at: Position, records: &[Record]) -> Result<Delta, ApplyError> {
        if let Some(applied) = self.position {
            if at.offset <= applied.offset {
                return Err(ApplyError::OutOfOrder { offset: at.offset, applied: applied.offset });
            }
            if at.term < applied.term {
                return Err(ApplyError::TermFell { offset: at.offset, term: at.term, applied: applied.term });
            }
        }

        let mut delta = Delta::default();
        for record in records {
            self.apply_one(at.offset, record, &mut delta)?;
        }
        self.position = Some(at);

        self.check_changed_leaders(at.offset, &delta)?;
        Ok(delta)
    }

    /// Applies one record without advancing the position. The controller uses this while it builds an entry;
    /// the finished entry then goes through [`Image::apply`].
    ///
    /// # Errors
    /// Returns an error if the record is inconsistent with this image.
    pub fn draft(&mut self, at: Position, record: &Record) -> Result<(), ApplyError> {
        self.apply_one(at.offset, record, &mut Delta::default())
    }

    /// Checks that no changed partition has a fenced or unregistered leader. This runs after the last record,
    /// because an entry is atomic and the rule need not hold between its records.
    fn check_changed_leaders(&self, offset: MetadataOffset, delta: &Delta) -> Result<(), ApplyError> {
        for at in delta.partitions.keys() {
            if let Some(state) = self.partition(*at) {
                self.check_leader_alive(state).map_err(|violation| ApplyError::Partition {
                    offset,
                    at: *at,
                    violation,
                })?;
            }
        }
        Ok(())
    }

    /// Applies one record of the entry at `offset`, and notes its changes in `delta`.
    fn apply_one(
        &mut self,
        offset: MetadataOffset,
        record: &Record,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let type_name = record.type_name();
        match record {
            Record::RegisterBroker(registration) => self.register_broker(offset, registration, delta)?,
            Record::BrokerChange(change) => self.change_broker(offset, change, delta)?,
            Record::UnregisterBroker { broker, epoch } => {
                let known = self.known_broker(offset, type_name, *broker, *epoch)?;
                Arc::make_mut(&mut self.brokers).remove(broker);
                // The delta gets the registration before and after the record.
                delta.broker(*broker, Some(known), None);
            }
            Record::FormerDirectories { broker, directories } => {
                Arc::make_mut(&mut self.former_directories).insert(*broker, directories.clone());
            }
            Record::BrokerDirectory { broker, directory } => {
                Arc::make_mut(&mut self.directories).insert(*broker, *directory);
            }

            Record::Topic { id, name } => self.create_topic(offset, *id, name, delta)?,
            Record::RemoveTopic { id } => self.remove_topic(offset, *id, delta)?,
            Record::Partition { at, state } => self.create_partition(offset, *at, state, delta)?,
            Record::PartitionChange(change) => self.change_partition(offset, change, delta)?,
            Record::Displacement { at, displacement } => {
                let before = self.partition(*at).ok_or(ApplyError::UnknownPartition { offset, at: *at })?;
                let after =
                    PartitionState { displacement: displacement.clone(), ..PartitionState::clone(before) };
                self.put_partition(*at, after, delta);
            }
            Record::ClearElr { topic } => self.clear_elr(offset, *topic, delta)?,

            Record::Config { resource, key, value } => {
                if let ConfigResource::Topic(id) = resource {
                    self.known_topic(offset, type_name, *id)?;
                }
                self.set_config(*resource, key, value.as_deref());
                delta.configs.insert(*resource);
            }
            Record::FeatureLevel { name, level } => {
                Arc::make_mut(&mut self.features).insert(name.clone(), *level);
                delta.features.insert(name.clone());
            }
            Record::ProducerIds { next, .. } => self.advance_producer_ids(offset, *next)?,
            // The founding tells apart two clusters that were started under the same cluster id.
            Record::Founding(founding) => self.founding = Some(*founding),
            Record::NoOp => {}

            Record::ClientQuota { entity, kind, value } => {
                Arc::make_mut(&mut self.client_quotas).set(entity, *kind, *value);
            }
            Record::Acl(acl) => Arc::make_mut(&mut self.acls).insert(acl.clone()),
            Record::RemoveAcl(acl) => Arc::make_mut(&mut self.acls).remove(acl),
            Record::ScramCredential { user, mechanism, credential } => {
                let users = Arc::make_mut(&mut self.scram_users);
                users.entry(user.clone()).or_default().insert(*mechanism, credential.clone());
            }
            Record::RemoveScramCredential { user, mechanism } => {
                let users = Arc::make_mut(&mut self.scram_users);
                let credentials = users.entry(user.clone()).or_default();
                credentials.remove(mechanism);
                if credentials.is_empty() {
                    users.remove(user);
                }
            }
        }
        Ok(())
    }

    /// Returns the registration that a record refers to. `record` is the type name for the error.
    fn known_broker(
        &self,
        offset: MetadataOffset,
        record: &'static str,
        broker: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<Arc<BrokerRegistration>, ApplyError> {
        let known = self.brokers.get(&broker).ok_or(ApplyError::UnknownBroker { offset, record, broker })?;
        if known.epoch != epoch {
            return Err(ApplyError::BrokerEpoch { offset, record, broker, epoch, known: known.epoch });
        }
        Ok(Arc::clone(known))
    }

    /// Returns the topic that a record refers to. `record` is the type name for the error.
    fn known_topic(
        &self,
        offset: MetadataOffset,
        record: &'static str,
        id: TopicId,
    ) -> Result<&Arc<TopicImage>, ApplyError> {
        self.topics.get(&id).ok_or(ApplyError::UnknownTopic { offset, record, id })
    }

    /// Adds or replaces a registration. The broker epoch must rise, unless an incarnation amends its own
    /// registration.
    fn register_broker(
        &mut self,
        offset: MetadataOffset,
        record: &RegisterBroker,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let before = self.brokers.get(&record.broker).cloned();
        if let Some(known) = &before {
            let is_amendment = known.incarnation == record.incarnation && known.epoch == record.epoch;
            if !is_amendment && record.epoch <= known.epoch {
                return Err(ApplyError::BrokerEpoch {
                    offset,
                    record: "RegisterBrokerRecord",
                    broker: record.broker,
                    epoch: record.epoch,
                    known: known.epoch,
                });
            }
        }

        let after = Arc::new(BrokerRegistration {
            id: record.broker,
            epoch: record.epoch,
            incarnation: record.incarnation,
            listeners: record.listeners.clone(),
            rack: record.rack.clone(),
            log_dirs: record.log_dirs.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
        });
        Arc::make_mut(&mut self.brokers).insert(record.broker, Arc::clone(&after));
        delta.broker(record.broker, before, Some(after));
        Ok(())
    }

    /// Updates the fields that `change` has, in the registration with the same broker epoch.
    fn change_broker(
        &mut self,
        offset: MetadataOffset,
        change: &BrokerChange,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let before =
            self.known_broker(offset, "BrokerRegistrationChangeRecord", change.broker, change.epoch)?;
        let mut after = BrokerRegistration::clone(&before);
        after.fenced = change.fenced.unwrap_or(before.fenced);
        after.in_controlled_shutdown = change.in_controlled_shutdown.unwrap_or(before.in_controlled_shutdown);
        if let Some(dirs) = &change.log_dirs {
            after.log_dirs.clone_from(dirs);
        }

        let after = Arc::new(after);
        Arc::make_mut(&mut self.brokers).insert(change.broker, Arc::clone(&after));
        delta.broker(change.broker, Some(before), Some(after));
        Ok(())
    }

    /// Adds a topic without partitions. Both its id and its name must be unused.
    fn create_topic(
        &mut self,
        offset: MetadataOffset,
        id: TopicId,
        name: &str,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        if self.topics.contains_key(&id) || self.names.contains_key(name) {
            return Err(ApplyError::TopicExists { offset, id, name: name.to_owned() });
        }

        let name: Arc<str> = name.into();
        Arc::make_mut(&mut self.names).insert(Arc::clone(&name), id);
        let topic = TopicImage { id, name, partitions: BTreeMap::new() };
        Arc::make_mut(&mut self.topics).insert(id, Arc::new(topic));
        delta.topics_created.insert(id);
        Ok(())
    }

    /// Removes a topic with its partitions and its dynamic configuration.
    fn remove_topic(
        &mut self,
        offset: MetadataOffset,
        id: TopicId,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let unknown = ApplyError::UnknownTopic { offset, record: "RemoveTopicRecord", id };
        let topic = Arc::make_mut(&mut self.topics).remove(&id).ok_or(unknown)?;
        Arc::make_mut(&mut self.names).remove(&topic.name);
        Arc::make_mut(&mut self.configs).remove(&ConfigResource::Topic(id));
        delta.topic_deleted(topic);
        Ok(())
    }

    /// Adds the next partition of a topic. Partitions are numbered from 0 without a gap.
    fn create_partition(
        &mut self,
        offset: MetadataOffset,
        at: TopicPartition,
        state: &PartitionState,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let topic = self.known_topic(offset, "PartitionRecord", at.topic)?;
        let expected = topic.partitions.keys().next_back().map_or(PartitionIndex::ZERO, |last| last.next());
        if at.partition != expected {
            return Err(ApplyError::PartitionOutOfTurn { offset, at, expected });
        }
        state.check().map_err(|violation| ApplyError::Partition { offset, at, violation })?;
        self.put_partition(at, state.clone(), delta);
        Ok(())
    }

    /// Applies a change to an existing partition. `onto` checks its epochs and the resulting state.
    fn change_partition(
        &mut self,
        offset: MetadataOffset,
        change: &PartitionChange,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        let before =
            self.partition(change.at).ok_or(ApplyError::UnknownPartition { offset, at: change.at })?;
        let after = change.onto(before).map_err(|violation| ApplyError::Partition {
            offset,
            at: change.at,
            violation,
        })?;
        self.put_partition(change.at, after, delta);
        Ok(())
    }

    /// Stores a partition's state and notes it in the delta. The caller has already found the topic.
    fn put_partition(&mut self, at: TopicPartition, state: PartitionState, delta: &mut Delta) {
        let topic = Arc::make_mut(&mut self.topics).get_mut(&at.topic).expect("the caller found the topic");
        let after = Arc::new(state);
        let before = Arc::make_mut(topic).partitions.insert(at.partition, Arc::clone(&after));
        delta.partition(at, before, after);
    }

    /// Raises the first unallocated producer id. If it fell, two producers could get the same id.
    fn advance_producer_ids(&mut self, offset: MetadataOffset, next: ProducerId) -> Result<(), ApplyError> {
        if next < self.next_producer_id {
            return Err(ApplyError::ProducerIdsFell { offset, from: self.next_producer_id.0, to: next.0 });
        }
        self.next_producer_id = next;
        Ok(())
    }

    /// Sets a dynamic config, or removes it for `None`. A resource without configs has no entry.
    fn set_config(&mut self, resource: ConfigResource, key: &str, value: Option<&str>) {
        let configs = Arc::make_mut(&mut self.configs);
        let map = Arc::make_mut(configs.entry(resource).or_default());
        match value {
            Some(value) => map.insert(key.to_owned(), value.to_owned()),
            None => map.remove(key),
        };
        if map.is_empty() {
            configs.remove(&resource);
        }
    }

    /// Clears the ELR and the last known leader in one topic, or in all topics for `None`. Each affected
    /// partition gets a new partition epoch, as with any other change.
    fn clear_elr(
        &mut self,
        offset: MetadataOffset,
        only: Option<TopicId>,
        delta: &mut Delta,
    ) -> Result<(), ApplyError> {
        if let Some(id) = only {
            self.known_topic(offset, "ClearElrRecord", id)?;
        }

        let affected: Vec<(TopicPartition, PartitionState)> = self
            .partitions_of(only)
            .filter(|(_, state)| !state.elr.is_empty() || state.last_known_elr.is_some())
            .map(|(at, state)| (at, PartitionState::clone(state)))
            .collect();
        for (at, mut state) in affected {
            state.elr.clear();
            state.last_known_elr = None;
            state.partition_epoch = state.partition_epoch.next();
            state.check().map_err(|violation| ApplyError::Partition { offset, at, violation })?;
            self.put_partition(at, state, delta);
        }
        Ok(())
    }
}
