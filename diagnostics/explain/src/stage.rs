//! The steps by which findings are ordered.

use serde::{Deserialize, Serialize};

/// A step in a record's life, from the producer's connection to the record's deletion. The nodes come first,
/// because every step needs them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    Nodes,
    Connect,
    Write,
    Replicate,
    BecomeReadable,
    BeAssigned,
    BeConsumed,
    BeDeleted,
    /// A step that a later release has added.
    #[serde(other)]
    Other,
}

impl Stage {
    /// What is examined in this step.
    pub fn noun(self) -> &'static str {
        match self {
            Stage::Nodes => "nodes",
            Stage::Connect => "connections",
            Stage::Write => "writes",
            Stage::Replicate => "replication",
            Stage::BecomeReadable => "readability",
            Stage::BeAssigned => "group membership",
            Stage::BeConsumed => "consumption",
            Stage::BeDeleted => "deletion",
            Stage::Other => "other steps",
        }
    }
}
