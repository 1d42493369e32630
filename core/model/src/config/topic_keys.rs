//! The topic keys of Kafka 4.4 and of minikafka, sorted by name. [`table`](super::table) explains the
//! notation.
//!
//! A row without `.text(...)` uses the description of the broker key with the same name.

use super::key::Check::{Any, AtLeast, Between, EachOf, Fraction, GzipLevel, OneOf, Throttled};
use super::key::Kind::{Boolean, Double, Int, List, Long, String};
use super::key::{Check, Kind, Update};
use super::table::Effect::{Ignored, Implemented};
use super::table::Unit::{Hours, Minutes, Same};
use super::table::{self, Effect, Row, key_table};

/// Starts a row. Every topic key can change at run time, so there is no column for that.
const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    check: Check,
    effect: Effect,
) -> Row {
    table::key(name, kind, default, check, Update::ClusterWide, effect)
}

key_table! {
    key("cleanup.policy", List, Some("delete"), EachOf(&["compact", "delete"]), Implemented)
        .default_from(&[("log.cleanup.policy", Same)])
        .text("delete removes old segments by retention; without it they are kept. compact keeps the latest \
               record of each key, and rejects records without a key.")
        => CLEANUP_POLICY: TopicKey;
    key("compression.gzip.level", Int, Some("-1"), GzipLevel, Implemented)
        .default_from(&[("compression.gzip.level", Same)])
        => COMPRESSION_GZIP_LEVEL: TopicKey;
    key("compression.lz4.level", Int, Some("9"), Between(1, 17), Ignored)
        .default_from(&[("compression.lz4.level", Same)]);
    key("compression.type", String, Some("producer"),
        OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Implemented)
        .default_from(&[("compression.type", Same)])
        => COMPRESSION_TYPE: TopicKey;
    key("compression.zstd.level", Int, Some("3"), Between(-131_072, 22), Implemented)
        .default_from(&[("compression.zstd.level", Same)])
        => COMPRESSION_ZSTD_LEVEL: TopicKey;
    key("delete.retention.ms", Long, Some("86400000"), AtLeast(0), Implemented)
        .default_from(&[("log.cleaner.delete.retention.ms", Same)])
        .text("How long a tombstone stays in a compacted topic.")
        => DELETE_RETENTION_MS: TopicKey;
    key("errors.deadletterqueue.group.enable", Boolean, Some("false"), Any, Ignored)
        .text("Whether share groups may use the topic as a dead-letter queue.");
    key("file.delete.delay.ms", Long, Some("60000"), AtLeast(0), Implemented)
        .default_from(&[("log.segment.delete.delay.ms", Same)])
        .text("How long the files of deleted segments remain on disk, so that reads in progress can finish. \
               Compaction deletes its old files at once.")
        => FILE_DELETE_DELAY_MS: TopicKey;
    key("flush.messages", Long, Some("9223372036854775807"), AtLeast(1), Implemented)
        .default_from(&[("log.flush.interval.messages", Same)])
        .text("The log is synced once this many records are unsynced, before the write is acknowledged. By \
               default, durability relies on replication.")
        => FLUSH_MESSAGES: TopicKey;
    key("flush.ms", Long, Some("9223372036854775807"), AtLeast(0), Implemented)
        .default_from(&[("log.flush.interval.ms", Same), ("log.flush.scheduler.interval.ms", Same)])
        .text("The log is synced when this long has passed since the last sync. Checked every \
               log.flush.scheduler.interval.ms.")
        => FLUSH_MS: TopicKey;
    key("follower.replication.throttled.replicas", List, Some(""), Throttled, Implemented)
        .text("The replicas throttled as followers: partition:broker pairs, or * for all.");
    key("index.interval.bytes", Int, Some("4096"), AtLeast(0), Implemented)
        .default_from(&[("log.index.interval.bytes", Same)])
        .text("The bytes of records between two entries of the offset index.")
        => INDEX_INTERVAL_BYTES: TopicKey;
    key("internal.segment.bytes", Int, None, Any, Implemented)
        .text("segment.bytes without its lower limit, for tests.")
        => INTERNAL_SEGMENT_BYTES: TopicKey;
    key("leader.replication.throttled.replicas", List, Some(""), Throttled, Implemented)
        .text("The replicas throttled as leaders: partition:broker pairs, or * for all.");
    key("local.retention.bytes", Long, Some("-2"), AtLeast(-2), Ignored)
        .default_from(&[("log.local.retention.bytes", Same)])
        .text("How many bytes of a tiered log stay on the broker's disk.");
    key("local.retention.ms", Long, Some("-2"), AtLeast(-2), Ignored)
        .default_from(&[("log.local.retention.ms", Same)])
        .text("How long the records of a tiered log stay on the broker's disk.");
    key("max.compaction.lag.ms", Long, Some("9223372036854775807"), AtLeast(1), Implemented)
        .default_from(&[("log.cleaner.max.compaction.lag.ms", Same)])
        .text("The age of an uncompacted record at which compaction starts, whatever the dirty ratio.")
        => MAX_COMPACTION_LAG_MS: TopicKey;
    key("max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2_147_483_639), Implemented)
        .default_from(&[("max.decompressed.message.bytes", Same)])
        => MAX_DECOMPRESSED_MESSAGE_BYTES: TopicKey;
    key("max.message.bytes", Int, Some("1048588"), AtLeast(0), Implemented)
        .default_from(&[("message.max.bytes", Same)])
        .text("The maximum size of a batch, both as sent and as stored. A larger one fails with \
               MESSAGE_TOO_LARGE. Fetches are not limited by it.")
        => MAX_MESSAGE_BYTES: TopicKey;
    key("message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0), Implemented)
        .default_from(&[("log.message.timestamp.after.max.ms", Same)])
        .text("How far ahead of the broker's clock a producer's timestamp may be.")
        => MESSAGE_TIMESTAMP_AFTER_MAX_MS: TopicKey;
    key("message.timestamp.before.max.ms", Long, Some("9223372036854775807"), AtLeast(0), Implemented)
        .default_from(&[("log.message.timestamp.before.max.ms", Same)])
        .text("How far behind the broker's clock a producer's timestamp may be.")
        => MESSAGE_TIMESTAMP_BEFORE_MAX_MS: TopicKey;
    key("message.timestamp.type", String, Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]),
        Implemented)
        .default_from(&[("log.message.timestamp.type", Same)])
        .text("CreateTime keeps the producer's timestamps; LogAppendTime replaces them with the broker's \
               time.")
        => MESSAGE_TIMESTAMP_TYPE: TopicKey;
    key("min.cleanable.dirty.ratio", Double, Some("0.5"), Fraction(0.0, 1.0), Implemented)
        .default_from(&[("log.cleaner.min.cleanable.ratio", Same)])
        .text("The uncompacted fraction of a log at which compaction starts.")
        => MIN_CLEANABLE_DIRTY_RATIO: TopicKey;
    key("min.compaction.lag.ms", Long, Some("0"), AtLeast(0), Implemented)
        .default_from(&[("log.cleaner.min.compaction.lag.ms", Same)])
        .text("The shortest time that a record remains uncompacted.")
        => MIN_COMPACTION_LAG_MS: TopicKey;
    key("min.insync.replicas", Int, Some("1"), AtLeast(1), Implemented)
        .default_from(&[("min.insync.replicas", Same)])
        => MIN_INSYNC_REPLICAS: TopicKey;
    key("minikafka.replica.straggler.ms", Int, Some("0"), AtLeast(0), Implemented)
        .default_from(&[("minikafka.replica.straggler.ms", Same)])
        => MINIKAFKA_REPLICA_STRAGGLER_MS: TopicKey;
    key("preallocate", Boolean, Some("false"), Any, Implemented)
        .default_from(&[("log.preallocate", Same)])
        .text("Whether disk space is reserved when a segment is created.")
        => PREALLOCATE: TopicKey;
    key("remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), Ignored)
        .default_from(&[("log.remote.copy.lag.bytes", Same)])
        .text("How many bytes accumulate before they are copied to remote storage.");
    key("remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), Ignored)
        .default_from(&[("log.remote.copy.lag.ms", Same)])
        .text("How long records wait before they are copied to remote storage.");
    key("remote.log.copy.disable", Boolean, Some("false"), Any, Ignored)
        .text("Stops copying segments to remote storage.");
    key("remote.log.delete.on.disable", Boolean, Some("false"), Any, Ignored)
        .text("Whether remote segments are deleted when tiered storage is disabled.");
    key("remote.storage.enable", Boolean, Some("false"), Any, Ignored)
        .text("Enables tiered storage for the topic.");
    key("retention.bytes", Long, Some("-1"), Any, Implemented)
        .default_from(&[("log.retention.bytes", Same)])
        .text("The oldest segments are deleted as long as this many bytes of the partition remain; -1 for no \
               limit.")
        => RETENTION_BYTES: TopicKey;
    key("retention.ms", Long, Some("604800000"), AtLeast(-1), Implemented)
        .default_from(&[("log.retention.ms", Same), ("log.retention.minutes", Minutes),
                        ("log.retention.hours", Hours)])
        .text("A segment is deleted when its newest record is older than this; -1 for no limit.")
        => RETENTION_MS: TopicKey;
    key("segment.bytes", Int, Some("1073741824"), AtLeast(1_048_576), Implemented)
        .default_from(&[("log.segment.bytes", Same)])
        .text("The maximum size of a segment file.")
        => SEGMENT_BYTES: TopicKey;
    key("segment.index.bytes", Int, Some("10485760"), AtLeast(4), Implemented)
        .default_from(&[("log.index.size.max.bytes", Same)])
        .text("The maximum size of each index file. The log rolls when an index is full.")
        => SEGMENT_INDEX_BYTES: TopicKey;
    key("segment.jitter.ms", Long, Some("0"), AtLeast(0), Implemented)
        .default_from(&[("log.roll.jitter.ms", Same), ("log.roll.jitter.hours", Hours)])
        .text("The maximum random time subtracted from segment.ms, so that logs do not all roll at once.")
        => SEGMENT_JITTER_MS: TopicKey;
    key("segment.ms", Long, Some("604800000"), AtLeast(1), Implemented)
        .default_from(&[("log.roll.ms", Same), ("log.roll.hours", Hours)])
        .text("The log rolls when the active segment spans more than this time, even if it is not full.")
        => SEGMENT_MS: TopicKey;
    key("unclean.leader.election.enable", Boolean, Some("false"), Any, Implemented)
        .default_from(&[("unclean.leader.election.enable", Same)])
        => UNCLEAN_LEADER_ELECTION_ENABLE: TopicKey;
}
