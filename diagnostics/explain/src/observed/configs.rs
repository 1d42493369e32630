//! The topic and broker settings that the rules need, as DescribeConfigs returns them. Only the keys listed
//! here are requested, so no secret is ever read.

use std::collections::BTreeMap;
use std::str::FromStr;

use minikafka_model::BrokerId;
use minikafka_report::{CleanupSettings, CompactionSettings};

/// The settings to request for each topic.
pub const TOPIC_KEYS: &[&str] = &[
    "cleanup.policy",
    "confluent.placement.constraints",
    "delete.retention.ms",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
    "unclean.leader.election.enable",
];

/// The settings to request for each broker.
pub const BROKER_KEYS: &[&str] = &[
    "auto.create.topics.enable",
    "broker.session.timeout.ms",
    "default.replication.factor",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "log.cleaner.enable",
    "log.retention.check.interval.ms",
    "num.partitions",
    "offsets.commit.timeout.ms",
    "offsets.retention.minutes",
    "offsets.topic.replication.factor",
    "replica.lag.time.max.ms",
    "socket.request.max.bytes",
    "zookeeper.session.timeout.ms",
];

/// The settings of one topic or broker. The map is empty if they could not be read, and a value is `None` if
/// the broker hides it.
#[derive(Debug, Clone, Default)]
pub struct Configs(pub BTreeMap<String, Option<String>>);

/// Stands in for settings that were not read.
pub(super) static UNKNOWN: Configs = Configs(BTreeMap::new());

impl Configs {
    /// Parses a setting. Returns `None` if it is missing, hidden or malformed.
    pub(super) fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        debug_assert!(TOPIC_KEYS.contains(&key) || BROKER_KEYS.contains(&key), "{key} is not requested");
        self.0.get(key)?.as_ref()?.trim().to_ascii_lowercase().parse().ok()
    }

    /// Whether a comma-separated setting contains `item`.
    pub(super) fn has_item(&self, key: &str, item: &str) -> bool {
        self.get::<String>(key).is_some_and(|list| list.split(',').any(|it| it.trim() == item))
    }

    /// Whether a topic's list of throttled replicas includes the replica of `partition` on `broker`.
    pub(super) fn lists_replica(&self, key: &str, partition: i32, broker: BrokerId) -> bool {
        self.has_item(key, "*") || self.has_item(key, &format!("{partition}:{broker}"))
    }

    /// Reads the retention and compaction settings of a topic. `broker` has the settings of its leader.
    /// Returns `None` if a required setting is unknown.
    pub(super) fn cleanup(&self, broker: &Configs) -> Option<CleanupSettings> {
        self.get::<String>("cleanup.policy")?;
        let compaction = if self.has_item("cleanup.policy", "compact") {
            Some(CompactionSettings {
                is_enabled: broker.get("log.cleaner.enable").unwrap_or(true),
                min_dirty_ratio: self.get("min.cleanable.dirty.ratio")?,
                min_lag_ms: self.get("min.compaction.lag.ms")?,
                max_lag_ms: self.get("max.compaction.lag.ms").unwrap_or(i64::MAX),
                delete_retention_ms: self.get("delete.retention.ms")?,
            })
        } else {
            None
        };

        // A negative retention means that there is no limit, and becomes `None`.
        Some(CleanupSettings {
            deletes: self.has_item("cleanup.policy", "delete"),
            retention_ms: Some(self.get::<i64>("retention.ms")?).filter(|ms| *ms >= 0),
            retention_bytes: self.get::<i64>("retention.bytes")?.try_into().ok(),
            retention_check_interval_ms: broker.get("log.retention.check.interval.ms").unwrap_or(0),
            segment_ms: self.get("segment.ms")?,
            segment_bytes: self.get("segment.bytes")?,
            compaction,
        })
    }
}
