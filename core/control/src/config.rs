//! Controller settings.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ControllerId;
use minikafka_model::config::{Resolved, keys};

use crate::config_rules::ConfigRules;
use crate::key_rules::KeyRules;
use crate::seeded::Faults;

/// The controller's settings.
#[derive(Debug, Clone)]
pub struct ControlConfig {
    pub id: ControllerId,
    /// `broker.session.timeout.ms`. Sessions are checked eight times per timeout.
    pub session_timeout: Duration,
    /// `num.partitions`.
    pub default_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i32,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_interval: Duration,
    /// `auto.leader.rebalance.enable`.
    pub auto_rebalance: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub rebalance_interval: Duration,
    /// For how long a client can save up unused `controller_mutation_rate`: `controller.quota.window.num`
    /// times `controller.quota.window.size.seconds`.
    pub mutation_burst: Duration,
    /// The level of `eligible.leader.replicas.version` for a new cluster. An existing cluster keeps its
    /// level.
    pub elr_of_new_cluster: u16,
    /// The highest level of `minikafka.version` for a new cluster. Tests lower it, to get one that is not finalized.
    pub level_of_new_cluster: u16,
    /// `minikafka.auto.finalize.enable`.
    pub auto_finalize: bool,
    /// Validates dynamic configs and resolves their effective values.
    pub rules: Arc<dyn ConfigRules>,
    /// Seeded bugs, enabled only in tests.
    pub faults: Faults,
}

impl ControlConfig {
    /// Reads the settings of controller `id` from its configuration.
    pub fn of(id: ControllerId, config: &Arc<Resolved>) -> ControlConfig {
        let int = |key| i32::try_from(config.get(key)).unwrap_or(i32::MAX);
        ControlConfig {
            session_timeout: config.get(keys::BROKER_SESSION_TIMEOUT_MS),
            default_partitions: int(keys::NUM_PARTITIONS),
            default_replication_factor: int(keys::DEFAULT_REPLICATION_FACTOR),
            delete_topic_enable: config.get(keys::DELETE_TOPIC_ENABLE),
            unclean_interval: config.get(keys::UNCLEAN_LEADER_ELECTION_INTERVAL_MS),
            auto_rebalance: config.get(keys::AUTO_LEADER_REBALANCE_ENABLE),
            rebalance_interval: config.get(keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS),
            mutation_burst: config
                .get(keys::CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS)
                .saturating_mul(int(keys::CONTROLLER_QUOTA_WINDOW_NUM).unsigned_abs()),
            auto_finalize: config.get(keys::MINIKAFKA_AUTO_FINALIZE_ENABLE),
            ..ControlConfig::new(id, Arc::new(KeyRules::new(Arc::clone(config))))
        }
    }

    /// Creates settings with Kafka's defaults.
    pub fn new(id: ControllerId, rules: Arc<dyn ConfigRules>) -> ControlConfig {
        ControlConfig {
            id,
            session_timeout: Duration::from_secs(9),
            default_partitions: 1,
            default_replication_factor: 1,
            delete_topic_enable: true,
            unclean_interval: Duration::from_secs(300),
            auto_rebalance: true,
            rebalance_interval: Duration::from_secs(300),
            mutation_burst: Duration::from_secs(11),
            elr_of_new_cluster: 1,
            level_of_new_cluster: minikafka_metadata::MAX_LEVEL,
            auto_finalize: false,
            rules,
            faults: Faults::default(),
        }
    }
}
