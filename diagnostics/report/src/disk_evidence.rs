//! What a broker reports about its log directory as a whole.

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

/// The backlog of one broker's disk, and the directories on it that the broker no longer serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskEvidence {
    pub broker: BrokerId,
    /// The partitions whose background sync is queued or running.
    pub syncs: WaitingWork,
    /// The groups of deleted files whose delete delay has passed, and that still have to be removed.
    pub removals: WaitingWork,
    /// The stray directories, or `None` until the broker has looked for them.
    pub strays: Option<StrayDirectories>,
}

/// Background work that the disk has yet to do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WaitingWork {
    pub count: usize,
    /// How long the oldest task has waited. Time before the broker's last start or pause does not count.
    pub oldest_ms: u64,
}

/// The directories named `*-stray`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StrayDirectories {
    pub count: usize,
    pub bytes: u64,
    /// The path of the largest directory, or empty if there is none.
    pub largest: String,
}
