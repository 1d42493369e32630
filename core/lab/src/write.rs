//! The settings and the results of the built-in producer.

use minikafka_explain::{Cause, PartitionQuery};
use minikafka_watch::partition_key;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Acks {
    #[serde(rename = "all")]
    All,
    #[serde(rename = "1")]
    Leader,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ProducerConfig {
    pub topic: String,
    pub partition: i32,
    pub acks: Acks,
    pub timeout_ms: u64,
    pub per_second: u64,
    /// A new `min.insync.replicas` for the topic.
    #[serde(skip_serializing)]
    pub min_isr: Option<u16>,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            topic: "lab".into(),
            partition: 0,
            acks: Acks::All,
            timeout_ms: 5000,
            per_second: 2,
            min_isr: None,
        }
    }
}

impl ProducerConfig {
    pub fn key(&self) -> String {
        partition_key(&self.topic, self.partition)
    }

    pub fn interval_ms(&self) -> u64 {
        1000 / self.per_second.max(1)
    }

    #[deprecated(note = "renamed to `query`")]
    pub fn question(&self) -> PartitionQuery {
        self.query()
    }

    /// Describes this producer's next write to `explain`.
    pub fn query(&self) -> PartitionQuery {
        let acks = match self.acks {
            Acks::All => minikafka_explain::Acks::All,
            Acks::Leader => minikafka_explain::Acks::Leader,
        };
        PartitionQuery {
            acks,
            timeout_ms: self.timeout_ms,
            ..PartitionQuery::new(&self.topic, self.partition)
        }
    }
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct Write {
    pub id: u64,
    pub sent_at_ms: u64,
    /// The name of a Kafka error, or one of this type's constants.
    pub outcome: &'static str,
    pub code: Option<i16>,
    pub took_ms: Option<u64>,
    pub offset: Option<i64>,
    pub cause: Option<Cause>,
    pub reason: Option<String>,
}

impl Write {
    pub const PENDING: &str = "pending";
    pub const OK: &str = "ok";
    pub const NOT_SENT: &str = "not_sent";
    pub const NO_RESPONSE: &str = "no_response";
    pub const TIMED_OUT: &str = "REQUEST_TIMED_OUT";
    pub const NOT_ENOUGH_REPLICAS: &str = "NOT_ENOUGH_REPLICAS";
}
