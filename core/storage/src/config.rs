//! The settings of one log.

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// The settings of a log. Each field names the topic or broker config that it comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it would grow beyond this size.
    pub segment_bytes: u32,
    /// `segment.ms`, minus the random jitter of up to `segment.jitter.ms` that the caller has chosen.
    pub segment_ms: i64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: the maximum size of an index file. The active segment's index files are
    /// preallocated to this size.
    pub segment_index_bytes: u32,
    /// `retention.ms`; `None` keeps records for ever.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`; `None` is no limit.
    pub retention_bytes: Option<u64>,
    /// Whether `cleanup.policy` names `delete`. Retention by time and size applies only if it does.
    pub delete: bool,
    /// Whether `cleanup.policy` names `compact`.
    pub compact: bool,
    /// `file.delete.delay.ms`: how long a deleted file stays with the suffix `.deleted`.
    pub file_delete_delay_ms: u64,
    /// `flush.messages`: a sync is due after this many records. `None` leaves syncing to the OS.
    pub flush_messages: Option<u64>,
    /// `preallocate`: whether to reserve a segment's disk space when the segment is created.
    pub preallocate: bool,
    /// `producer.id.expiration.ms`.
    pub producer_expiration_ms: i64,
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            retention_ms: Some(7 * DAY_MS),
            retention_bytes: None,
            delete: true,
            compact: false,
            file_delete_delay_ms: 60_000,
            flush_messages: None,
            preallocate: false,
            producer_expiration_ms: DAY_MS,
        }
    }
}

/// The topic settings that control compaction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`, from 0 to 1.
    pub min_dirty_ratio: f64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`. A broker default can make it larger than `max_lag_ms`, in which case this
    /// minimum takes precedence.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_lag_ms: i64,
}

// The ratio is never NaN.
impl Eq for CompactionConfig {}
