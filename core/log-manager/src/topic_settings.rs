//! Turns a topic's configuration into the typed settings of its logs, its replicas and the Produce handler.
//!
//! A topic's own value overrides the broker's dynamic defaults, which override its static configuration. The
//! log manager resolves the settings when it opens a log, and whenever one of these changes.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_metadata::{ConfigResource, ReplicationConfig, TRANSACTION_TOPIC};
use minikafka_model::TopicId;
use minikafka_model::batch::{CheckRules, Compression, CompressionType, TimestampType};
use minikafka_model::config::keys::{self, topic};
use minikafka_model::config::{Dynamic, TopicKey};
use minikafka_replication::ReplicaConfig;
use minikafka_storage::{CompactionConfig, LogConfig};

use crate::config::LogManagerConfig;
use crate::metadata::RegisteredImage;

/// The settings of one topic. They can only be resolved from a [`RegisteredImage`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSettings {
    /// How a client's batch is checked.
    pub rules: CheckRules,
    /// Settings of the replicas.
    pub replica: ReplicaConfig,
    /// `segment.jitter.ms`: the most that is randomly subtracted from each log's `segment.ms`.
    segment_jitter_ms: i64,
    /// `flush.ms`: how long a record may wait for a sync.
    pub flush_after: Duration,
    /// Settings of the logs, before the jitter.
    pub log: LogConfig,
    /// `unclean.leader.election.enable`.
    pub(crate) unclean_elections: bool,
    /// `None` unless `cleanup.policy` includes `compact`.
    pub compaction: Option<CompactionConfig>,
}

/// Kafka's default of `flush.messages` and `flush.ms`, which means never.
const NEVER: u64 = i64::MAX as u64;
/// The largest size that Kafka's keys of type `int` can have.
const MAX_BYTES: u32 = i32::MAX as u32;
// Kafka's defaults, as the fallbacks for values that cannot be parsed.
const DEFAULT_INDEX_INTERVAL_BYTES: u32 = 4096;
const DEFAULT_SEGMENT_INDEX_BYTES: u32 = 10 << 20;
const DEFAULT_FILE_DELETE_DELAY_MS: u64 = 60_000;

impl TopicSettings {
    /// The settings that `image` and the broker's own configuration give the topic.
    pub(crate) fn resolve(
        config: &LogManagerConfig,
        image: &RegisteredImage,
        topic: TopicId,
    ) -> TopicSettings {
        let nothing = BTreeMap::new();
        let own = image.configs(ConfigResource::Topic(topic)).map_or(&nothing, |own| &**own);
        let values = TopicValues { config, own, dynamic: image.dynamic_configs(config.broker) };
        let replication = ReplicationConfig::read(|key| values.text(key));
        let log = values.log_config();
        let rules = values.check_rules(&log);

        let is_transaction_state = image.topic_name(topic).is_some_and(|name| &**name == TRANSACTION_TOPIC);
        let cluster_allows_unclean_elections = || {
            image.default_replication_config(&config.defaults, Some(config.broker)).unclean_leader_election
        };
        let straggler_ms = values.unsigned(topic::MINIKAFKA_REPLICA_STRAGGLER_MS).filter(|ms| *ms > 0);
        let replica = ReplicaConfig {
            min_insync_replicas: replication.min_insync_replicas,
            allows_unclean_elections: replication.unclean_leader_election,
            allows_empty_start: is_transaction_state && cluster_allows_unclean_elections(),
            straggler_wait: straggler_ms.map(Duration::from_millis),
            log_append_time: rules.timestamp_type == TimestampType::LogAppendTime,
            ..config.replica.clone()
        };

        TopicSettings {
            rules,
            replica,
            segment_jitter_ms: values.limit(topic::SEGMENT_JITTER_MS).unwrap_or(0),
            flush_after: Duration::from_millis(values.unsigned(topic::FLUSH_MS).unwrap_or(NEVER)),
            unclean_elections: replication.unclean_leader_election,
            compaction: if log.compact { Some(values.compaction_config()) } else { None },
            log,
        }
    }

    /// The settings of one log. Each takes a random share of the jitter, so that logs roll at different
    /// times.
    pub(crate) fn log_config(&self, random: u128) -> LogConfig {
        let max_jitter = u128::try_from(self.segment_jitter_ms.min(self.log.segment_ms)).unwrap_or(0);
        let jitter = (random % (max_jitter + 1)) as i64;
        LogConfig { segment_ms: self.log.segment_ms - jitter, ..self.log.clone() }
    }

    /// `file.delete.delay.ms`.
    pub fn delete_delay(&self) -> Duration {
        Duration::from_millis(self.log.file_delete_delay_ms)
    }
}

/// Reads the effective values of one topic's keys.
///
/// The values were validated when they were set. If a value still cannot be parsed, its fallback is chosen to
/// keep and accept as many records as possible.
struct TopicValues<'a> {
    config: &'a LogManagerConfig,
    /// The values that were set on the topic.
    own: &'a BTreeMap<String, String>,
    /// The broker's defaults that were set at run time.
    dynamic: Dynamic<'a>,
}

impl TopicValues<'_> {
    fn log_config(&self) -> LogConfig {
        let policies = self.text(topic::CLEANUP_POLICY).unwrap_or_default();
        let has_policy = |wanted: &str| policies.split(',').any(|policy| policy.trim() == wanted);
        let segment_bytes =
            self.size(topic::INTERNAL_SEGMENT_BYTES).or_else(|| self.size(topic::SEGMENT_BYTES));

        LogConfig {
            segment_bytes: segment_bytes.unwrap_or(MAX_BYTES),
            segment_ms: self.number(topic::SEGMENT_MS).unwrap_or(i64::MAX),
            index_interval_bytes: self
                .size(topic::INDEX_INTERVAL_BYTES)
                .unwrap_or(DEFAULT_INDEX_INTERVAL_BYTES),
            segment_index_bytes: self.size(topic::SEGMENT_INDEX_BYTES).unwrap_or(DEFAULT_SEGMENT_INDEX_BYTES),
            retention_ms: self.limit(topic::RETENTION_MS),
            retention_bytes: self.unsigned(topic::RETENTION_BYTES),
            delete: has_policy("delete"),
            compact: has_policy("compact"),
            file_delete_delay_ms: self
                .unsigned(topic::FILE_DELETE_DELAY_MS)
                .unwrap_or(DEFAULT_FILE_DELETE_DELAY_MS),
            flush_messages: self.unsigned(topic::FLUSH_MESSAGES).filter(|records| *records < NEVER),
            preallocate: self.text(topic::PREALLOCATE).as_deref() == Some("true"),
            producer_expiration_ms: self.producer_expiration_ms(),
        }
    }

    /// `producer.id.expiration.ms`, a broker key that no topic can override.
    fn producer_expiration_ms(&self) -> i64 {
        let static_ms = i64::try_from(self.config.producer_id_expiration.as_millis()).unwrap_or(i64::MAX);
        [self.dynamic.broker, self.dynamic.all]
            .into_iter()
            .find_map(|values| values?.get(keys::PRODUCER_ID_EXPIRATION_MS.name())?.trim().parse().ok())
            .unwrap_or(static_ms)
    }

    /// The rules for checking a client's batch.
    fn check_rules(&self, log: &LogConfig) -> CheckRules {
        let max_bytes = |key| self.size(key).unwrap_or(MAX_BYTES) as usize;
        let timestamp_type = match self.text(topic::MESSAGE_TIMESTAMP_TYPE).as_deref() {
            Some("LogAppendTime") => TimestampType::LogAppendTime,
            _ => TimestampType::CreateTime,
        };

        CheckRules {
            max_message_bytes: max_bytes(topic::MAX_MESSAGE_BYTES),
            max_decompressed_record_bytes: max_bytes(topic::MAX_DECOMPRESSED_MESSAGE_BYTES),
            compacted: log.compact,
            timestamp_type,
            timestamp_before_max_ms: self.number(topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS).unwrap_or(i64::MAX),
            timestamp_after_max_ms: self.number(topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS).unwrap_or(i64::MAX),
            compression: self.compression(),
        }
    }

    /// How batches are stored. `None` for `compression.type=producer`, which names no codec.
    fn compression(&self) -> Option<Compression> {
        let codec = match self.text(topic::COMPRESSION_TYPE)?.trim() {
            "uncompressed" => CompressionType::None,
            name => name.parse().ok()?,
        };
        let level = level_key(codec).and_then(|key| i32::try_from(self.number(key)?).ok());
        Some(Compression { codec, level })
    }

    fn compaction_config(&self) -> CompactionConfig {
        let ratio = self.text(topic::MIN_CLEANABLE_DIRTY_RATIO).and_then(|value| value.trim().parse().ok());
        CompactionConfig {
            min_dirty_ratio: ratio.filter(|ratio| (0.0..=1.0).contains(ratio)).unwrap_or(1.0),
            delete_retention_ms: self.limit(topic::DELETE_RETENTION_MS).unwrap_or(i64::MAX),
            min_lag_ms: self.limit(topic::MIN_COMPACTION_LAG_MS).unwrap_or(i64::MAX),
            max_lag_ms: self.limit(topic::MAX_COMPACTION_LAG_MS).unwrap_or(i64::MAX),
        }
    }

    fn text(&self, key: TopicKey) -> Option<String> {
        self.config.defaults.topic_value(key.name(), self.own, self.dynamic)?.value
    }

    fn number(&self, key: TopicKey) -> Option<i64> {
        self.text(key)?.trim().parse().ok()
    }

    /// Reads a limit. Returns `None` for a negative value, with which Kafka means no limit.
    fn limit(&self, key: TopicKey) -> Option<i64> {
        self.number(key).filter(|value| *value >= 0)
    }

    fn unsigned(&self, key: TopicKey) -> Option<u64> {
        u64::try_from(self.number(key)?).ok()
    }

    /// A size in bytes, or `None` if it does not fit 32 bits.
    fn size(&self, key: TopicKey) -> Option<u32> {
        u32::try_from(self.number(key)?).ok()
    }
}

/// The key of a codec's level, for the codecs that have one here.
const fn level_key(codec: CompressionType) -> Option<TopicKey> {
    match codec {
        CompressionType::Gzip => Some(topic::COMPRESSION_GZIP_LEVEL),
        CompressionType::Zstd => Some(topic::COMPRESSION_ZSTD_LEVEL),
        CompressionType::None | CompressionType::Snappy | CompressionType::Lz4 => None,
    }
}
