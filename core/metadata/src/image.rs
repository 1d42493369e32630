//! The *image*: all cluster metadata as of one position in the log.
//!
//! A clone is cheap, because it shares all data. A change copies only the maps that it touches.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::scram::{ScramCredential, ScramMechanism};
use minikafka_model::{
    BrokerId, ClusterId, Founding, MetadataOffset, PartitionIndex, ProducerId, Term, TopicId, TopicPartition,
};

use crate::authorizer::Acls;
use crate::broker::{BrokerRegistration, FormerDirectory};
use crate::directory::BrokerDirectory;
use crate::error::Violation;
use crate::partition::PartitionState;
use crate::quota::ClientQuotas;
use crate::record::{ConfigResource, ELIGIBLE_LEADER_REPLICAS, METADATA_VERSION};

/// The position of an entry in the metadata log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The entry's offset, which Raft calls its index.
    pub offset: MetadataOffset,
    /// The term of the controller that wrote the entry.
    pub term: Term,
}

/// A topic with its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// The topic's partitions, numbered from 0 without a gap.
    pub partitions: BTreeMap<PartitionIndex, Arc<PartitionState>>,
}

/// The cluster's metadata. Equal logs give equal images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    pub(crate) cluster: ClusterId,
    /// `None` until a `FoundingRecord` is applied. [`Image::founding`] also covers clusters without one.
    pub(crate) founding: Option<Founding>,
    /// The last applied entry.
    pub(crate) position: Option<Position>,
    /// The finalized level of each feature, by name.
    pub(crate) features: Arc<BTreeMap<String, u16>>,
    pub(crate) brokers: Arc<BTreeMap<BrokerId, Arc<BrokerRegistration>>>,
    /// The log directories that each broker id had before, the oldest first.
    pub(crate) former_directories: Arc<BTreeMap<BrokerId, Vec<FormerDirectory>>>,
    /// The log directory of each broker id's latest registration.
    pub(crate) directories: Arc<BTreeMap<BrokerId, BrokerDirectory>>,
    pub(crate) topics: Arc<BTreeMap<TopicId, Arc<TopicImage>>>,
    /// An index of `topics` by name.
    pub(crate) names: Arc<BTreeMap<Arc<str>, TopicId>>,
    /// The dynamic configs. No inner map is empty.
    pub(crate) configs: Arc<BTreeMap<ConfigResource, Arc<BTreeMap<String, String>>>>,
    /// The first producer id that has not been allocated to a broker.
    pub(crate) next_producer_id: ProducerId,
    pub(crate) acls: Arc<Acls>,
    /// The SCRAM credentials by user name. No inner map is empty.
    pub(crate) scram_users: Arc<BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>>>,
    pub(crate) client_quotas: Arc<ClientQuotas>,
}

impl Image {
    /// Creates the image of a cluster before its first entry.
    pub fn empty(cluster: ClusterId) -> Image {
        Image {
            cluster,
            founding: None,
            position: None,
            features: Arc::default(),
            brokers: Arc::default(),
            former_directories: Arc::default(),
            directories: Arc::default(),
            topics: Arc::default(),
            names: Arc::default(),
            configs: Arc::default(),
            next_producer_id: ProducerId(0),
            acls: Arc::default(),
            scram_users: Arc::default(),
            client_quotas: Arc::default(),
        }
    }

    /// The cluster's id.
    pub fn cluster(&self) -> &ClusterId {
        &self.cluster
    }

    /// The founding of the quorum that this metadata belongs to, or `None` before the first records. It tells
    /// apart two clusters that were started under the same cluster id. A cluster that has records but no
    /// `FoundingRecord` gets [`Founding::WITHOUT_ID`].
    pub fn founding(&self) -> Option<Founding> {
        let has_records = self.feature(METADATA_VERSION) > 0;
        match self.founding {
            None if has_records => Some(Founding::WITHOUT_ID),
            founding => founding,
        }
    }

    /// The position of the last applied entry, if any.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// The offset of the last applied entry, if any.
    pub fn offset(&self) -> Option<MetadataOffset> {
        self.position.map(|at| at.offset)
    }

    /// Advances the position past a Raft control entry, which holds no metadata.
    pub fn advance(&mut self, to: Position) {
        if self.position < Some(to) {
            self.position = Some(to);
        }
    }

    /// The level of a feature, or 0 if it was never set.
    pub fn feature(&self, name: &str) -> u16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// All features that were set, by name.
    pub fn features(&self) -> &BTreeMap<String, u16> {
        &self.features
    }

    /// Whether eligible leader replicas (KIP-966) are kept.
    pub fn elr_enabled(&self) -> bool {
        self.feature(ELIGIBLE_LEADER_REPLICAS) >= 1
    }

    /// All registered brokers, fenced ones included.
    pub fn brokers(&self) -> &BTreeMap<BrokerId, Arc<BrokerRegistration>> {
        &self.brokers
    }

    /// One broker's registration.
    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// The log directories that a broker id had before, the oldest first. The list remains after the broker
    /// is unregistered.
    pub fn former_directories(&self, id: BrokerId) -> &[FormerDirectory] {
        self.former_directories.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The log directory with which a broker id has last registered. `None` if that was before the cluster began
    /// to [track directories](Image::tracks_directories). It remains after the broker is unregistered.
    pub fn directory(&self, id: BrokerId) -> Option<BrokerDirectory> {
        self.directories.get(&id).copied()
    }

    /// Whether the broker is registered, unfenced and not in controlled shutdown.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| broker.is_active())
    }

    /// All topics by id.
    pub fn topics(&self) -> &BTreeMap<TopicId, Arc<TopicImage>> {
        &self.topics
    }

    /// All topics in the order of their names.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// A topic by its id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.names.get(name).and_then(|id| self.topics.get(id))
    }

    /// The id of the topic of this name.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.names.get(name).copied()
    }

    /// The name of the topic of this id.
    pub fn topic_name(&self, id: TopicId) -> Option<&Arc<str>> {
        self.topics.get(&id).map(|topic| &topic.name)
    }

    pub fn partition(&self, at: TopicPartition) -> Option<&Arc<PartitionState>> {
        self.topics.get(&at.topic)?.partitions.get(&at.partition)
    }

    /// Every partition, in the order of topic id and index.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionState>)> {
        self.partitions_of(None)
    }

    /// The partitions of one topic, or of all topics for `None`.
    pub fn partitions_of(
        &self,
        topic: Option<TopicId>,
    ) -> impl Iterator<Item = (TopicPartition, &Arc<PartitionState>)> {
        let topics = match topic {
            Some(id) => self.topics.range(id..=id),
            None => self.topics.range(..),
        };
        topics.flat_map(|(_, topic)| {
            let partitions = topic.partitions.iter();
            partitions.map(|(index, state)| (TopicPartition { topic: topic.id, partition: *index }, state))
        })
    }

    /// The dynamic configuration of a resource, if it has any.
    pub fn configs(&self, resource: ConfigResource) -> Option<&Arc<BTreeMap<String, String>>> {
        self.configs.get(&resource)
    }

    /// One dynamic configuration value.
    pub fn config(&self, resource: ConfigResource, key: &str) -> Option<&str> {
        self.configs.get(&resource)?.get(key).map(String::as_str)
    }

    /// The first producer id that has not been allocated to a broker.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// Returns the ACLs. Images share the allocation until an ACL changes.
    pub fn acls(&self) -> &Arc<Acls> {
        &self.acls
    }

    /// Returns the SCRAM credentials by user name. Every listed user has at least one.
    pub fn scram_users(&self) -> &BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>> {
        &self.scram_users
    }

    /// Returns a user's credential for one mechanism.
    pub fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.scram_users.get(user)?.get(&mechanism)
    }

    /// Returns the client quotas. Images share the allocation until a quota changes.
    pub fn client_quotas(&self) -> &Arc<ClientQuotas> {
        &self.client_quotas
    }

    /// Checks the invariants of the entire image (docs/internals/invariants.md, M2): every partition is
    /// valid, and no leader or ISR member is fenced or unregistered. This is meant for tests and simulations;
    /// `apply` checks only what an entry changes.
    ///
    /// # Errors
    /// Returns the first partition that breaks a rule, with that rule.
    pub fn check(&self) -> Result<(), (TopicPartition, Violation)> {
        for (at, state) in self.partitions() {
            state.check().map_err(|violation| (at, violation))?;
            self.check_leader_alive(state).map_err(|violation| (at, violation))?;
            self.check_isr_alive(state).map_err(|violation| (at, violation))?;
        }
        Ok(())
    }

    /// Checks that the leader, if there is one, is registered and unfenced.
    pub(crate) fn check_leader_alive(&self, state: &PartitionState) -> Result<(), Violation> {
        match state.leader {
            Some(leader) if self.is_fenced_or_unregistered(leader) => Err(Violation::LeaderNotAlive(leader)),
            _ => Ok(()),
        }
    }

    /// Checks that no ISR member is fenced or unregistered.
    fn check_isr_alive(&self, state: &PartitionState) -> Result<(), Violation> {
        // As in Kafka, without ELR the last ISR member of a leaderless partition stays listed when it is
        // fenced. Nothing else says which replica has every committed record.
        let keeps_last_member = state.leader.is_none() && state.isr.len() == 1 && !self.elr_enabled();
        if keeps_last_member {
            return Ok(());
        }

        match state.isr.iter().find(|id| self.is_fenced_or_unregistered(**id)) {
            Some(id) => Err(Violation::FencedInIsr(*id)),
            None => Ok(()),
        }
    }

    fn is_fenced_or_unregistered(&self, id: BrokerId) -> bool {
        self.broker(id).is_none_or(|broker| broker.fenced)
    }
}
