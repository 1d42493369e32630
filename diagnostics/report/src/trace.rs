//! The steps that a node records for a traced write.
//!
//! A node of the previous release ignores an unknown field, but cannot read a list with an unknown kind of step.

use std::fmt;

use minikafka_model::{BrokerId, Offset};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::node::Node;

/// Something that happened to a traced batch, or to its partition meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The time of the step, in microseconds since 1970 by the clock of the node that saw it.
    pub time_us: i64,
    /// The node that recorded the step.
    #[serde(serialize_with = "write_node", deserialize_with = "read_node")]
    pub node: Node,
    /// The topic's name.
    pub topic: String,
    pub partition: i32,
    /// The base offset of the step's batch. It is `None` before the append, and for a controller's step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<Offset>,
    /// The kind of step and its details.
    #[serde(flatten)]
    pub what: StepKind,
}

/// In JSON, a step's node is a name such as `broker 2`.
fn write_node<S: Serializer>(node: &Node, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(node)
}

fn read_node<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Node, D::Error> {
    let name = String::deserialize(deserializer)?;
    Node::parse(&name).ok_or_else(|| D::Error::custom(format!("'{name}' is not the name of a node")))
}

/// The kind of a trace step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum StepKind {
    /// The leader received the batch from the producer.
    Received {
        /// The size of the batch.
        bytes: usize,
        /// The number of records in the batch.
        records: i32,
    },
    /// The batch was rejected and not written.
    Refused {
        /// Kafka's name of the error.
        error: String,
        /// The reason for the rejection.
        why: String,
    },
    /// The leader appended the batch to its log.
    Appended {
        /// Offset of its first record.
        base_offset: Offset,
        /// Offset of its last record.
        last_offset: Offset,
        /// Whether this was a retry of a batch that is already in the log.
        duplicate: bool,
        /// The in-sync replicas at that moment, the leader included.
        isr: Vec<BrokerId>,
        /// Whether the leader still records the batch's steps when it reports this one. Only then does a
        /// missing step show that something has not happened.
        #[serde(default)]
        followed: bool,
    },
    /// The leader sent the batch to a follower.
    FetchedBy {
        follower: BrokerId,
        /// The fetch offset.
        position: Offset,
    },
    /// A follower appended the batch to its log.
    Replicated {
        follower: BrokerId,
        /// The follower's log end after the append.
        log_end: Offset,
    },
    /// The leader learned that a follower has the batch.
    AcknowledgedBy { follower: BrokerId },
    /// The high watermark passed the batch.
    Committed {
        /// The new high watermark.
        high_watermark: Offset,
    },
    /// The leader responded to the producer.
    Answered {
        /// Kafka's name of the error; none for a success.
        error: Option<String>,
    },
    /// The controller changed the partition.
    Decided {
        /// A description of the change.
        text: String,
    },
}

impl fmt::Display for StepKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepKind::Received { bytes, records: 1 } => write!(f, "received 1 record in {bytes} bytes"),
            StepKind::Received { bytes, records } => write!(f, "received {records} records in {bytes} bytes"),
            StepKind::Refused { error, why } => write!(f, "rejected with {error}: {why}"),
            StepKind::Appended { base_offset, last_offset, duplicate: false, .. } => {
                write!(f, "appended at offsets {base_offset} to {last_offset}")
            }
            StepKind::Appended { base_offset, last_offset, duplicate: true, .. } => {
                write!(f, "duplicate of the batch at offsets {base_offset} to {last_offset}")
            }
            StepKind::FetchedBy { follower, position } => {
                write!(f, "sent to broker {follower}, which fetches from offset {position}")
            }
            StepKind::Replicated { follower, log_end } => {
                write!(f, "appended by follower {follower}, whose log ends at {log_end} now")
            }
            StepKind::AcknowledgedBy { follower } => write!(f, "acknowledged by broker {follower}"),
            StepKind::Committed { high_watermark } => {
                write!(f, "committed: the high watermark is {high_watermark}")
            }
            StepKind::Answered { error: None } => f.write_str("responded with success"),
            StepKind::Answered { error: Some(error) } => write!(f, "responded with {error}"),
            StepKind::Decided { text } => f.write_str(text),
        }
    }
}
