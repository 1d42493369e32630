//! What a leader reports about one log. Offsets are plain numbers, because the rules calculate with them.

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::catch_up::ReplicationThrottle;
use crate::node::FollowerDiagnostics;

/// The offsets of a leader's log, their recent history, and the state of its followers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogEvidence {
    pub partition: i32,
    /// `min.insync.replicas`, limited to the number of replicas. 0 if it is unknown.
    pub min_isr: usize,
    pub log_start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    pub log_end: i64,
    pub bytes: u64,
    /// How long records have waited above the high watermark.
    pub unreplicated_ms: u64,
    /// How long records have waited above the last stable offset.
    pub unstable_ms: u64,
    /// Earlier last stable offsets, oldest first.
    pub history: Vec<OffsetSample>,
    /// The followers outside the ISR.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub followers: Vec<FollowerDiagnostics>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub isr_departures: Vec<IsrDepartures>,
    /// A replication throttle that is set for one of its replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub throttle: Option<ReplicationThrottle>,
    /// The log's segments. They are reported only if the query is about this topic, or if the oldest segment
    /// has a timestamp in the future.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub segments: Option<Segments>,
    /// The ages of the records. They replace `segments` in a client's view, which shows no segments.
    #[serde(skip)]
    pub ages: Option<RecordAges>,
}

/// An offset in a partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The age of a log's first record, and of its largest timestamp. Both can be negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordAges {
    pub first_ms: Option<i64>,
    pub latest_ms: Option<i64>,
}

/// The last stable offset at an earlier time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetSample {
    pub ms_ago: u64,
    pub offset: i64,
}

impl LogEvidence {
    /// A lower bound on how long the record at `offset` has been readable: the age of the oldest sample in
    /// which the last stable offset had passed it.
    pub fn readable_for_ms(&self, offset: i64) -> u64 {
        self.history.iter().find(|sample| sample.offset > offset).map_or(0, |sample| sample.ms_ago)
    }

    /// A lower bound on the last stable offset `ms_ago` milliseconds ago, or `None` if the history does not
    /// reach back that far.
    pub fn last_stable_at_least(&self, ms_ago: u64) -> Option<i64> {
        self.history.iter().rfind(|sample| sample.ms_ago >= ms_ago).map(|sample| sample.offset)
    }

    /// An upper bound on the last stable offset `ms_ago` milliseconds ago.
    pub fn last_stable_at_most(&self, ms_ago: u64) -> i64 {
        self.history
            .iter()
            .find(|sample| sample.ms_ago <= ms_ago)
            .map_or(self.last_stable, |sample| sample.offset)
    }
}

/// How often a replica has left the ISR in the last minutes, other than in a reassignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrDepartures {
    pub broker: BrokerId,
    pub count: usize,
    pub first_ms_ago: u64,
    pub last_ms_ago: u64,
}

/// The segments of a log that has records. Ages come from the records' timestamps, so they can be negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Segments {
    pub count: usize,
    pub bytes: u64,
    pub oldest_bytes: u64,
    /// The offset after the oldest segment.
    pub oldest_end: i64,
    /// The age of the oldest segment's first batch.
    pub first_age_ms: Option<i64>,
    /// The age of the oldest segment's largest timestamp.
    pub latest_age_ms: Option<i64>,
    /// The base offset of the active segment.
    pub active_base: i64,
    pub active_bytes: u64,
    pub active_age_ms: i64,
    /// The bytes of the closed segments that have not been compacted.
    pub dirty_bytes: u64,
    /// The age of the largest timestamp in the first closed segment that has not been compacted.
    pub dirty_age_ms: Option<i64>,
    /// The time until tombstones may be removed, if compaction has kept any.
    pub tombstones_left_ms: Option<i64>,
}

/// The settings that decide when a topic's records are deleted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CleanupSettings {
    /// Whether `cleanup.policy` has `delete`.
    pub deletes: bool,
    pub retention_ms: Option<i64>,
    pub retention_bytes: Option<u64>,
    /// `log.retention.check.interval.ms`, or 0 if it is unknown.
    pub retention_check_interval_ms: u64,
    pub segment_ms: i64,
    pub segment_bytes: u64,
    /// Set if `cleanup.policy` has `compact`.
    pub compaction: Option<CompactionSettings>,
}

/// The settings that decide when a topic is compacted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompactionSettings {
    /// `log.cleaner.enable`.
    pub is_enabled: bool,
    pub min_dirty_ratio: f64,
    pub min_lag_ms: i64,
    pub max_lag_ms: i64,
    pub delete_retention_ms: i64,
}
