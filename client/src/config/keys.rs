//! The configuration keys, with the names and defaults of the Java client (Kafka 4.4).

use std::time::Duration;

use super::address::Address;
use super::value::{Acks, Compression, GroupProtocol, IsolationLevel, OffsetReset, Partitioner, Value};

/// One configuration key.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ConfigKey {
    /// Kafka's name.
    pub name: &'static str,
    /// The default, as text.
    pub default: &'static str,
    /// A description of the key.
    pub doc: &'static str,
}

/// Generates [`ClientConfig`] and [`KEYS`] from one table. Each row is `field: Type = "key", "default";`, and
/// its doc comment becomes [`ConfigKey::doc`].
macro_rules! keys {
    ($($(#[doc = $doc:literal])+ $field:ident: $kind:ty = $name:literal, $default:literal;)*) => {
        /// The effective configuration, built by [`ClientBuilder`](crate::ClientBuilder).
        #[derive(Debug, Clone, PartialEq)]
        #[non_exhaustive]
        pub struct ClientConfig { $($(#[doc = $doc])+ pub $field: $kind,)* }

        /// Every key this client knows, with its default.
        pub const KEYS: &[ConfigKey] =
            &[$(ConfigKey { name: $name, default: $default, doc: concat!($($doc,)+).trim_ascii() },)*];

        impl Default for ClientConfig {
            fn default() -> ClientConfig {
                ClientConfig { $($field: <$kind>::parse($default).expect("valid default"),)* }
            }
        }

        impl ClientConfig {
            /// Sets one key; `None` if it is not in the table.
            pub(super) fn set_known(&mut self, name: &str, text: &str) -> Option<Result<(), String>> {
                match name {
                    $($name => Some(<$kind>::parse(text).map(|value| self.$field = value)),)*
                    _ => None,
                }
            }

            /// Every key with its value as text, in the order of the table.
            pub fn entries(&self) -> Vec<(&'static ConfigKey, String)> {
                let values = [$(self.$field.show(),)*];
                KEYS.iter().zip(values).collect()
            }
        }
    };
}

keys! {
    /// Comma-separated `host:port` addresses used to discover the cluster.
    bootstrap_servers: Vec<Address> = "bootstrap.servers", "";
    /// The name that identifies this client to brokers.
    client_id: String = "client.id", "minikafka-client";
    /// The client's rack, for fetching from the closest replica.
    client_rack: String = "client.rack", "";
    /// Timeout of one request. If only a shorter `delivery.timeout.ms` is set, a third of that.
    request_timeout: Duration = "request.timeout.ms", "30000";
    /// Timeout of an admin call or lookup, including retries.
    default_api_timeout: Duration = "default.api.timeout.ms", "60000";
    /// Initial delay before retrying a failed request.
    retry_backoff: Duration = "retry.backoff.ms", "100";
    /// Maximum delay before retrying a failed request.
    retry_backoff_max: Duration = "retry.backoff.max.ms", "1000";
    /// Initial delay before reconnecting.
    reconnect_backoff: Duration = "reconnect.backoff.ms", "50";
    /// Maximum delay before reconnecting.
    reconnect_backoff_max: Duration = "reconnect.backoff.max.ms", "1000";
    /// Timeout for establishing a connection.
    connection_setup_timeout: Duration = "socket.connection.setup.timeout.ms", "10000";
    /// Interval at which metadata is refreshed even without errors.
    metadata_max_age: Duration = "metadata.max.age.ms", "300000";
    /// How long after its last write a producer's topic is forgotten. At least 5 s.
    metadata_max_idle: Duration = "metadata.max.idle.ms", "300000";
    /// Let the broker create a missing topic on first use.
    allow_auto_create_topics: bool = "allow.auto.create.topics", "true";
    /// The acknowledgements that a write requires: `all`, `1` or `0`.
    acks: Acks = "acks", "all";
    /// Give each record a sequence number, so that a retry is never stored twice.
    enable_idempotence: bool = "enable.idempotence", "true";
    /// Maximum number of retries within the delivery timeout.
    retries: u32 = "retries", "2147483647";
    /// Maximum number of unacknowledged requests per broker.
    max_in_flight: usize = "max.in.flight.requests.per.connection", "5";
    /// Time after `send` within which a record is delivered or fails.
    delivery_timeout: Duration = "delivery.timeout.ms", "120000";
    /// How long a batch waits for more records.
    linger: Duration = "linger.ms", "5";
    /// Size in bytes at which a batch is sent without lingering. 0 disables batching.
    batch_size: usize = "batch.size", "16384";
    /// Bytes available for undelivered records. `send` waits when they are used up.
    buffer_memory: usize = "buffer.memory", "33554432";
    /// Maximum size of a record, and of a request with more than one batch.
    max_request_size: usize = "max.request.size", "1048576";
    /// Maximum time that `send` waits for metadata and buffer memory.
    max_block: Duration = "max.block.ms", "60000";
    /// How batches are compressed: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    compression: Compression = "compression.type", "none";
    /// How a key chooses its partition, by librdkafka's names.
    partitioner: Partitioner = "partitioner", "murmur2_random";
    /// Spread records over partitions as if none had a key.
    partitioner_ignore_keys: bool = "partitioner.ignore.keys", "false";
    /// Reject writes to topics with a lower effective min ISR. Requires acks=all. Not a Kafka key.
    require_min_insync_replicas: Option<u16> = "require.min.insync.replicas", "";
    /// Identifies a transactional producer across restarts.
    transactional_id: String = "transactional.id", "";
    /// Time after which the coordinator aborts an open transaction.
    transaction_timeout: Duration = "transaction.timeout.ms", "60000";
    /// Below 2, transactions use the protocol from before KIP-890 on any cluster. Not a Kafka key.
    max_transaction_version: u32 = "max.transaction.version", "2";
    /// Minimum number of bytes that the broker waits for before responding to a fetch.
    fetch_min_bytes: usize = "fetch.min.bytes", "1";
    /// Maximum time that the broker waits for `fetch.min.bytes`.
    fetch_max_wait: Duration = "fetch.max.wait.ms", "500";
    /// Maximum bytes per fetch response. The first batch is returned even if it is larger.
    fetch_max_bytes: usize = "fetch.max.bytes", "52428800";
    /// Maximum bytes per partition in a response. The first batch is returned even if it is larger.
    max_partition_fetch_bytes: usize = "max.partition.fetch.bytes", "1048576";
    /// Which records are visible: `read_uncommitted` or `read_committed`.
    isolation_level: IsolationLevel = "isolation.level", "read_uncommitted";
    /// Where to start without a valid position or commit: `earliest`, `latest` or `none`.
    auto_offset_reset: OffsetReset = "auto.offset.reset", "latest";
    /// Check the CRC of every batch read.
    check_crcs: bool = "check.crcs", "true";
    /// The group that `subscribe` joins.
    group_id: String = "group.id", "";
    /// The rebalance protocol: `classic`, or `consumer` (KIP-848).
    group_protocol: GroupProtocol = "group.protocol", "classic";
    /// Makes the consumer a static member, which keeps its partitions across a restart.
    group_instance_id: String = "group.instance.id", "";
    /// The server-side assignor of the `consumer` protocol.
    group_remote_assignor: String = "group.remote.assignor", "";
    /// Classic assignors in order of preference: `range`, `roundrobin`, `cooperative-sticky`.
    assignment_strategy: String = "partition.assignment.strategy", "range,cooperative-sticky";
    /// Time without a heartbeat after which a classic member is removed.
    session_timeout: Duration = "session.timeout.ms", "45000";
    /// Interval between the heartbeats of a classic member.
    heartbeat_interval: Duration = "heartbeat.interval.ms", "3000";
    /// A member leaves its group if its stream is not polled for this long.
    max_poll_interval: Duration = "max.poll.interval.ms", "300000";
    /// Commit processed records periodically, before a revocation and on close.
    enable_auto_commit: bool = "enable.auto.commit", "true";
    /// Interval between automatic commits.
    auto_commit_interval: Duration = "auto.commit.interval.ms", "5000";
    /// If false, only the records given to an offset store count as processed. It is librdkafka's key.
    enable_auto_offset_store: bool = "enable.auto.offset.store", "true";
}

/// Keys of the Java client that this client accepts without effect, each with the reason.
pub(super) const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("auto.include.jmx.reporter", "there is no JMX"),
    ("client.dns.lookup", "every address of a name is tried"),
    ("compression.gzip.level", "the codec's default level is used"),
    ("compression.lz4.level", "the codec's default level is used"),
    ("compression.zstd.level", "the codec's default level is used"),
    ("connections.max.idle.ms", "connections stay open"),
    ("enable.metrics.push", "there is no telemetry API"),
    ("exclude.internal.topics", "a topic filter never matches internal topics"),
    ("interceptor.classes", "there are no Java classes"),
    ("key.deserializer", "keys and values are bytes"),
    ("key.serializer", "keys and values are bytes"),
    ("max.poll.records", "records are returned one at a time"),
    (
        "metadata.recovery.rebootstrap.trigger.ms",
        "the bootstrap servers are used whenever no known broker responds",
    ),
    ("metadata.recovery.strategy", "the bootstrap servers are used whenever no known broker responds"),
    ("metric.reporters", "there are no Java classes"),
    ("metrics.num.samples", "call metrics() on the producer or consumer"),
    ("metrics.recording.level", "call metrics() on the producer or consumer"),
    ("metrics.sample.window.ms", "call metrics() on the producer or consumer"),
    ("partitioner.adaptive.partitioning.enable", "partitions with shorter queues are always preferred"),
    ("partitioner.availability.timeout.ms", "partitions with shorter queues are always preferred"),
    ("partitioner.class", "there are no Java classes; use partitioner, or ClientBuilder::partitioner"),
    ("receive.buffer.bytes", "the kernel sizes its buffers"),
    ("send.buffer.bytes", "the kernel sizes its buffers"),
    ("socket.connection.setup.timeout.max.ms", "the setup timeout does not grow"),
    ("value.deserializer", "keys and values are bytes"),
    ("value.serializer", "keys and values are bytes"),
];

impl ClientConfig {
    /// The keys whose values are not the defaults, with their values.
    pub fn diff_from_default(&self) -> Vec<(&'static str, String)> {
        let defaults = ClientConfig::default().entries();
        let entries = self.entries().into_iter().zip(defaults);
        entries
            .filter(|((_, value), (_, default))| value != default)
            .map(|((key, value), _)| (key.name, value))
            .collect()
    }
}
