//! The query for a node's state, as far as it concerns a hypothetical write.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The `acks` setting of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Acks {
    /// The producer waits until every in-sync replica has the record.
    #[default]
    All,
    /// The producer waits until the leader has the record.
    Leader,
    /// The producer does not wait.
    None,
}

/// A hypothetical write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionQuery {
    /// The topic's name.
    pub topic: String,
    pub partition: i32,
    pub acks: Acks,
    /// How long the broker may take (the producer's `request.timeout.ms`).
    pub timeout_ms: u64,
    /// The size of the batch in bytes, if it is to be checked against the limits.
    pub size: Option<u64>,
    /// The idempotent producer state to check, if any.
    pub producer: ProducerParams,
}

/// An idempotent producer's id, epoch and sequence. Set all or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ProducerParams {
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    /// The sequence number of its next record.
    pub sequence: Option<i32>,
}

/// The clients' usual `request.timeout.ms`.
pub const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// Partition indexes that no topic has. They select what a query without a topic reports.
const ALL_REPLICAS_INDEX: i32 = -1;
const HEALTH_INDEX: i32 = -2;

impl PartitionQuery {
    /// Creates a query for a write with `acks=all` and the clients' usual timeout.
    pub fn new(topic: &str, partition: i32) -> PartitionQuery {
        PartitionQuery {
            topic: topic.to_owned(),
            partition,
            acks: Acks::All,
            timeout_ms: DEFAULT_TIMEOUT_MS,
            size: None,
            producer: ProducerParams::default(),
        }
    }

    /// Asks only for the nodes' own state. The topic name is empty, so it matches no topic.
    pub fn without_partition() -> PartitionQuery {
        PartitionQuery::new("", 0)
    }

    /// Like [`PartitionQuery::without_partition`], but also asks brokers for their
    /// [`ServiceDiagnostics`](crate::ServiceDiagnostics), which locks each replica.
    pub fn all_replicas() -> PartitionQuery {
        PartitionQuery::new("", ALL_REPLICAS_INDEX)
    }

    /// Like [`PartitionQuery::without_partition`], but also asks leaders for the ISR members that lag. Unlike
    /// [`PartitionQuery::all_replicas`], it waits for no lock.
    pub fn health() -> PartitionQuery {
        PartitionQuery::new("", HEALTH_INDEX)
    }

    /// Parses query parameters. Only `topic` is required.
    ///
    /// # Errors
    /// Returns a message that names the invalid parameter.
    pub fn from_words(words: &BTreeMap<String, String>) -> Result<PartitionQuery, String> {
        let topic = words.get("topic").ok_or("topic is missing: ?topic=NAME&partition=N")?;
        let mut query = PartitionQuery::new(topic, 0);
        for (key, value) in words {
            match key.as_str() {
                "topic" => {}
                "partition" => query.partition = number(key, value)?,
                "timeout_ms" => query.timeout_ms = number(key, value)?,
                "size" => query.size = Some(number(key, value)?),
                "producer_id" => query.producer.producer_id = Some(number(key, value)?),
                "producer_epoch" => query.producer.producer_epoch = Some(number(key, value)?),
                "sequence" => query.producer.sequence = Some(number(key, value)?),
                "acks" => {
                    query.acks = match value.as_str() {
                        "all" | "-1" => Acks::All,
                        "1" => Acks::Leader,
                        "0" => Acks::None,
                        _ => return Err(format!("acks must be all, 1 or 0, not '{value}'")),
                    }
                }
                _ => return Err(format!("unknown parameter '{key}'")),
            }
        }
        Ok(query)
    }
}

fn number<T: FromStr>(key: &str, value: &str) -> Result<T, String> {
    value.parse().map_err(|_| format!("{key} is not a number in the valid range: '{value}'"))
}
