//! What a broker reports about its log directory as a whole.

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskEvidence {
    pub broker: BrokerId,
    /// The partitions whose background sync is queued or running.
    #[serde(default)]
    pub syncs: WaitingWork,
    /// The groups of deleted files whose delete delay has passed.
    #[serde(default)]
    pub removals: WaitingWork,
    /// `None` until the broker has looked for them.
    #[serde(default)]
    pub strays: Option<StrayDirectories>,
}

/// Background work that the disk has yet to do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WaitingWork {
    pub count: usize,
    /// How long the oldest has waited, since the broker last started or was paused.
    pub oldest_ms: u64,
}

/// The directories named `*-stray`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StrayDirectories {
    pub count: usize,
    pub bytes: u64,
    /// The path of the largest, or empty if there is none.
    pub largest: String,
}
