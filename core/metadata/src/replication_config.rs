//! The effective settings of a topic that decide its ISR and its elections.
//!
//! The metadata stores a value as the user wrote it, such as `True` or ` 2`, and does not hold the defaults
//! from the nodes' configuration files. The stored text therefore must not be compared directly. The
//! controller, the brokers and the diagnostics all read these settings through this module.

use std::collections::BTreeMap;

use minikafka_model::config::keys::topic;
use minikafka_model::config::{Dynamic, Resolved, TopicKey};
use minikafka_model::{BrokerId, TopicId};

use crate::image::Image;
use crate::record::ConfigResource;

/// A topic's effective replication settings, parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// `min.insync.replicas`, which may exceed the replication factor. A partition's leader applies it.
    pub min_insync_replicas: usize,
    /// `unclean.leader.election.enable`. The active controller applies it.
    pub unclean_leader_election: bool,
    /// Whether `minikafka.replica.straggler.ms` is above 0, so that a leader removes a slow follower from the
    /// ISR before `replica.lag.time.max.ms` has passed.
    pub removes_stragglers: bool,
}

impl ReplicationConfig {
    /// Parses the settings. `effective` returns a key's value in the canonical form of
    /// [`Resolved::topic_value`].
    pub fn read(effective: impl Fn(TopicKey) -> Option<String>) -> ReplicationConfig {
        let min_insync_replicas = effective(topic::MIN_INSYNC_REPLICAS).and_then(|text| text.parse().ok());
        let unclean_leader_election = effective(topic::UNCLEAN_LEADER_ELECTION_ENABLE);
        ReplicationConfig {
            min_insync_replicas: min_insync_replicas.unwrap_or(1),
            unclean_leader_election: unclean_leader_election.as_deref() == Some("true"),
            removes_stragglers: effective(topic::MINIKAFKA_REPLICA_STRAGGLER_MS).is_some_and(|ms| ms != "0"),
        }
    }

    /// The effective minimum ISR: `min.insync.replicas`, capped at the number of replicas of the partition.
    pub fn min_isr(self, replicas: usize) -> usize {
        self.min_insync_replicas.min(replicas)
    }
}

impl Image {
    /// A topic's settings. Each comes from the first source that has it: the topic's overrides, the cluster's
    /// dynamic default, the configuration of `node`, or the built-in default.
    pub fn replication_config(&self, topic: TopicId, node: &Resolved) -> ReplicationConfig {
        self.resolve_replication(self.overrides(ConfigResource::Topic(topic)), node, None)
    }

    /// The settings of a topic without overrides, on `node`. If `broker` is given, its own dynamic values
    /// count too.
    pub fn default_replication_config(&self, node: &Resolved, broker: Option<BrokerId>) -> ReplicationConfig {
        self.resolve_replication(None, node, broker)
    }

    /// Takes each setting from the first source that has it: `topic_overrides`, the dynamic values of
    /// `broker`, those of the cluster, and the configuration of `node`.
    fn resolve_replication(
        &self,
        topic_overrides: Option<&BTreeMap<String, String>>,
        node: &Resolved,
        broker: Option<BrokerId>,
    ) -> ReplicationConfig {
        let no_overrides = BTreeMap::new();
        let topic_overrides = topic_overrides.unwrap_or(&no_overrides);
        let dynamic = Dynamic {
            broker: broker.and_then(|id| self.overrides(ConfigResource::Broker(id))),
            all: self.overrides(ConfigResource::ClusterDefault),
        };
        ReplicationConfig::read(|key| node.topic_value(key.name(), topic_overrides, dynamic)?.value)
    }

    fn overrides(&self, resource: ConfigResource) -> Option<&BTreeMap<String, String>> {
        self.configs(resource).map(|values| &**values)
    }
}
