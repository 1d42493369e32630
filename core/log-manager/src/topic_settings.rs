//! The settings of one topic as this broker has them: the topic's own values over the cluster's and the broker's.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_metadata::ConfigResource;
use minikafka_model::TopicId;
use minikafka_model::batch::{CheckRules, Compression, CompressionType, TimestampType};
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
    /// `segment.jitter.ms`, of which each log draws its own part.
    segment_jitter_ms: i64,
    /// `flush.ms`: how long a record may wait for a sync.
    pub flush_after: Duration,
    /// Settings of the logs, before the jitter.
    pub log: LogConfig,
    /// `unclean.leader.election.enable`.
    pub(crate) unclean_elections: bool,
    /// `None` unless `cleanup.policy` includes `compact`.
    pub(crate) compaction: Option<CompactionConfig>,
}

/// `flush.messages` from here on means never (Kafka's default is the largest number).
const NEVER: u64 = i64::MAX as u64;

impl TopicSettings {
    /// The settings that `image` and the broker's own configuration give the topic.
    pub(crate) fn resolve(
        config: &LogManagerConfig,
        image: &RegisteredImage,
        topic: TopicId,
    ) -> TopicSettings {
        let nothing = BTreeMap::new();
        let own = image.configs(ConfigResource::Topic(topic)).map_or(&nothing, |own| &**own);
        let dynamic = image.dynamic_configs(config.broker);
        let text = |key: &str| config.defaults.topic_value(key, own, dynamic).and_then(|it| it.value);
        // The values were checked where they came in; one that cannot be read all the same falls back to the widest meaning.
        let number = |key: &str| text(key).and_then(|value| value.trim().parse::<i64>().ok());
        let limit = |key: &str| number(key).filter(|value| *value >= 0);
        let unsigned = |key: &str| limit(key).and_then(|value| u64::try_from(value).ok());
        let policy = text("cleanup.policy").unwrap_or_default();
        let cleans = |wanted: &str| policy.split(',').any(|word| word.trim() == wanted);
        let narrow = |key: &str, default: u32| {
            number(key).and_then(|value| u32::try_from(value).ok()).unwrap_or(default)
        };
        let segment_bytes = number("internal.segment.bytes")
            .and_then(|value| u32::try_from(value).ok())
            .unwrap_or_else(|| narrow("segment.bytes", u32::MAX >> 1));
        let log_append_time = text("message.timestamp.type").as_deref() == Some("LogAppendTime");
        let codec = text("compression.type").and_then(|name| match name.trim() {
            "uncompressed" => Some(CompressionType::None),
            // `producer` is no codec.
            name => name.parse().ok(),
        });
        let producer_expiration_ms = [dynamic.broker, dynamic.all]
            .into_iter()
            .find_map(|values| values?.get("producer.id.expiration.ms")?.trim().parse().ok())
            .unwrap_or(i64::try_from(config.producer_id_expiration.as_millis()).unwrap_or(i64::MAX));
        TopicSettings {
            rules: CheckRules {
                max_message_bytes: narrow("max.message.bytes", u32::MAX >> 1) as usize,
                compacted: cleans("compact"),
                timestamp_type: if log_append_time {
                    TimestampType::LogAppendTime
                } else {
                    TimestampType::CreateTime
                },
                timestamp_before_max_ms: number("message.timestamp.before.max.ms").unwrap_or(i64::MAX),
                timestamp_after_max_ms: number("message.timestamp.after.max.ms").unwrap_or(i64::MAX),
                compression: codec.map(|codec| Compression {
                    codec,
                    level: level_key(codec).and_then(number).and_then(|level| i32::try_from(level).ok()),
                }),
            },
            replica: ReplicaConfig {
                min_insync_replicas: narrow("min.insync.replicas", 1) as usize,
                log_append_time,
                ..config.replica.clone()
            },
            segment_jitter_ms: limit("segment.jitter.ms").unwrap_or(0),
            flush_after: Duration::from_millis(unsigned("flush.ms").unwrap_or(NEVER)),
            unclean_elections: text("unclean.leader.election.enable")
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true")),
            compaction: cleans("compact").then(|| CompactionConfig {
                min_dirty_ratio: text("min.cleanable.dirty.ratio")
                    .and_then(|value| value.trim().parse().ok())
                    .filter(|ratio| (0.0..=1.0).contains(ratio))
                    .unwrap_or(1.0),
                delete_retention_ms: limit("delete.retention.ms").unwrap_or(i64::MAX),
                min_lag_ms: limit("min.compaction.lag.ms").unwrap_or(i64::MAX),
                max_lag_ms: limit("max.compaction.lag.ms").unwrap_or(i64::MAX),
            }),
            log: LogConfig {
                segment_bytes,
                segment_ms: number("segment.ms").unwrap_or(i64::MAX),
                index_interval_bytes: narrow("index.interval.bytes", 4096),
                segment_index_bytes: narrow("segment.index.bytes", 10 << 20),
                retention_ms: limit("retention.ms"),
                retention_bytes: unsigned("retention.bytes"),
                delete: cleans("delete"),
                compact: cleans("compact"),
                file_delete_delay_ms: unsigned("file.delete.delay.ms").unwrap_or(60_000),
                flush_messages: unsigned("flush.messages").filter(|records| *records < NEVER),
                preallocate: text("preallocate").as_deref() == Some("true"),
                producer_expiration_ms,
            },
        }
    }

    /// The settings of one log. Each takes a random share of the jitter, so that logs roll at different times.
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

/// The key of a codec's level, for the codecs that have one here.
const fn level_key(codec: CompressionType) -> Option<&'static str> {
    match codec {
        CompressionType::Gzip => Some("compression.gzip.level"),
        CompressionType::Zstd => Some("compression.zstd.level"),
        CompressionType::None | CompressionType::Snappy | CompressionType::Lz4 => None,
    }
}
