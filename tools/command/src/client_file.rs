//! Selects the settings of a `--command-config` file that apply to a command.
//!
//! One file often serves producers, consumers and admin tools. Each of Kafka's clients ignores the keys of the
//! others, even where they would conflict.

/// The kind of client that a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientKind {
    /// A client that neither writes nor reads records.
    #[default]
    Admin,
    /// A client that writes records outside transactions.
    Producer,
    /// A client that reads records.
    Consumer,
}

/// The prefixes of the keys that only a producer uses.
const PRODUCER_KEYS: &[&str] = &[
    "acks",
    "batch.size",
    "buffer.memory",
    "compression.",
    "delivery.timeout.ms",
    "enable.idempotence",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.",
    "max.request.size",
    "partitioner",
    "require.min.insync.replicas",
    "retries",
];
/// The prefixes of the keys that only a consumer uses.
const CONSUMER_KEYS: &[&str] = &[
    "auto.commit.",
    "auto.offset.reset",
    "fetch.",
    "group.",
    "heartbeat.",
    "max.partition.fetch.bytes",
    "max.poll.",
    "partition.assignment.strategy",
    "session.timeout.ms",
];

impl ClientKind {
    /// Whether a setting in a file applies to this kind of client. No kind uses `transactional.id`.
    pub fn uses(self, key: &str) -> bool {
        let key = minikafka_client::canonical_key(key);
        let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        key != "transactional.id"
            && (self == ClientKind::Producer || !is_in(PRODUCER_KEYS))
            && (self == ClientKind::Consumer || !is_in(CONSUMER_KEYS))
    }
}
