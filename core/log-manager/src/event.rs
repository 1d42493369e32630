//! What the log manager reports: its events, and the status of each repair.
//!
//! The broker writes an event's `Display` text to its log, and serves the serialized form over HTTP.

use std::fmt;

use minikafka_model::{BrokerId, Mono, Offset, PartitionIndex, TopicPartition};
use minikafka_storage::Leftovers;
use serde::Serialize;

/// An event of the log directory or of one log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum LogEvent {
    /// The logs were opened at start-up.
    Recovery { logs: usize, recovered: usize, clean: bool, took_ms: u64 },
    /// Recovery changed a log while opening it.
    LogRecovered { topic: String, partition: i32, reason: String },
    /// Opening a log found files that the log had deleted earlier, and set them aside or removed them. This
    /// happens if a live directory is copied twice to one place, for example by `rsync` without `--delete`:
    /// the copy keeps the segments that the log deleted between the two passes.
    LeftoversFound { topic: String, partition: i32, reason: String },
    /// A log's `*.unconfirmed.torn` files were deleted, because the disk is full. Such a file holds a *tail*:
    /// batches that a follower truncated from its log without knowing them to be committed.
    TailsDeleted { topic: String, partition: i32, bytes: u64 },
    /// An `*.unconfirmed.torn` file was deleted, because it lay below the log start or was too old.
    TailExpired { topic: String, partition: i32, path: String, reason: String },
    /// A malformed checkpoint or `partition.metadata` was renamed, or damaged files were left over.
    FileSetAside { reason: String },
    /// A directory that the metadata does not assign to this broker was renamed.
    StrayLog { topic: String, partition: i32, path: String },
    /// Retention deleted a segment.
    SegmentDeleted { topic: String, partition: i32, base_offset: Offset, bytes: u64, reason: String },
    /// A timestamp in the future keeps the oldest segment, and so all later ones, from expiring.
    FutureTimestamp { topic: String, partition: i32, base_offset: Offset, timestamp: i64 },
    /// The broker has started with compacted topics. `topics` names the first few.
    CompactedTopics { count: usize, topics: Vec<String>, cleaner_enabled: bool },
    /// A compaction round completed.
    LogCompacted {
        topic: String,
        partition: i32,
        end_offset: Offset,
        removed_records: u64,
        bytes_before: u64,
        bytes_after: u64,
        took_ms: u64,
    },
    /// A compaction round failed. Only the first of a log's consecutive failures is reported.
    CompactionFailed { topic: String, partition: i32, reason: String },
    /// An operation lacked disk space, quota or file descriptors, and will be retried.
    StorageUnavailable { reason: String },
    /// The disk has space again, or descriptors are available.
    StorageAvailable,
    /// The wall clock has jumped, as it does after a sleep. Data expires by the new time after
    /// `trusted_in_ms`.
    ClockJumped { by_ms: i64, trusted_in_ms: u64 },
    /// A replica stays offline, because the disk ignores letter case and another topic has its directory.
    DirectoryNameTaken { topic: String, partition: i32, reason: String },
    /// Damage was found in a replica's log.
    ReplicaDamaged { topic: String, partition: i32, reason: String },
    /// The repair cannot start, because no other replica can lead. The damaged replica keeps its files.
    RepairBlocked { topic: String, partition: i32, reason: String },
    /// The damaged files were set aside.
    RepairStarted { topic: String, partition: i32, leader: Option<BrokerId>, path: String },
    /// The leader that a repair copied from was lost, and the damaged files were put back. `path` holds the
    /// incomplete copy.
    RepairAbandoned { topic: String, partition: i32, path: String },
    /// The replica is healthy again.
    RepairCompleted { topic: String, partition: i32, reason: String },
    /// The broker has started on a former directory or an older copy, and this many replicas have their newest log
    /// in another directory.
    LogsDisplaced { logs: usize, is_copy: bool },
    /// The broker ran on data directory A, then on a replacement B, and has now started on A again. The logs
    /// in A lack whatever the broker wrote to B, and the cluster is not finalized, so it is unknown which do.
    FormerDirectory { directory: String },
    /// The data directory was last used in `last_broker_epoch`, but the broker may have registered in another
    /// epoch between that one and this start. So the directory may be an old copy, such as a restored backup,
    /// that lacks what the broker wrote in that epoch. An interrupted start leaves the same gap.
    OutdatedDirectory { last_broker_epoch: i64 },
    /// A leader goes on with a log that lacks committed records, or may lack them.
    RecordsLost { topic: String, partition: i32, reason: String },
}

impl LogEvent {
    pub(crate) fn leftovers_found(topic: &str, partition: PartitionIndex, leftovers: &Leftovers) -> LogEvent {
        LogEvent::LeftoversFound {
            topic: topic.to_owned(),
            partition: partition.0,
            reason: leftovers.to_string(),
        }
    }

    pub(crate) fn records_lost(topic: &str, at: TopicPartition, reason: String) -> LogEvent {
        LogEvent::RecordsLost { topic: topic.to_owned(), partition: at.partition.0, reason }
    }

    /// The topic and the partition that the event is about, or `None` if it is not about a single log.
    fn partition(&self) -> Option<(&str, i32)> {
        match self {
            Self::LogCompacted { topic, partition, .. }
            | Self::CompactionFailed { topic, partition, .. }
            | Self::RecordsLost { topic, partition, .. }
            | Self::LogRecovered { topic, partition, .. }
            | Self::LeftoversFound { topic, partition, .. }
            | Self::TailsDeleted { topic, partition, .. }
            | Self::TailExpired { topic, partition, .. }
            | Self::StrayLog { topic, partition, .. }
            | Self::DirectoryNameTaken { topic, partition, .. }
            | Self::SegmentDeleted { topic, partition, .. }
            | Self::FutureTimestamp { topic, partition, .. }
            | Self::ReplicaDamaged { topic, partition, .. }
            | Self::RepairBlocked { topic, partition, .. }
            | Self::RepairStarted { topic, partition, .. }
            | Self::RepairAbandoned { topic, partition, .. }
            | Self::RepairCompleted { topic, partition, .. } => Some((topic, *partition)),
            _ => None,
        }
    }
}

impl fmt::Display for LogEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((topic, partition)) = self.partition() {
            write!(f, "[Partition {topic}-{partition}] ")?;
        }

        match self {
            // A new data directory has no clean-shutdown marker either.
            Self::Recovery { logs: 0, took_ms, .. } => write!(f, "Loaded 0 logs in {took_ms}ms"),
            Self::Recovery { logs, recovered, clean, took_ms } => {
                let how = if *clean { "a clean" } else { "an unclean" };
                write!(
                    f,
                    "Loaded {logs} logs in {took_ms}ms after {how} shutdown; {recovered} were recovered"
                )
            }
            Self::FileSetAside { reason } => write!(f, "Set aside: {reason}"),
            Self::StorageUnavailable { reason } => write!(f, "Storage is unavailable, retrying: {reason}"),
            Self::StorageAvailable => f.write_str("Storage is available again"),

            Self::ClockJumped { by_ms, trusted_in_ms } => {
                let direction = if *by_ms < 0 { "back" } else { "ahead" };
                write!(f, "The clock jumped {direction} by {} s", by_ms.unsigned_abs() / 1000)?;
                if *trusted_in_ms > 0 {
                    let seconds = trusted_in_ms.div_ceil(1000);
                    write!(
                        f,
                        ". In case it is wrong, data expires by the earlier time for another {seconds} s"
                    )?;
                }
                Ok(())
            }

            Self::CompactedTopics { count, topics, cleaner_enabled } => {
                let more = if *count > topics.len() { ", ..." } else { "" };
                let effect = if *cleaner_enabled {
                    "Superseded records and records without a key are removed from them; \
                     log.cleaner.enable=false prevents that"
                } else {
                    "They are not compacted, because log.cleaner.enable=false"
                };
                let topics = topics.join(", ");
                write!(f, "Topics with cleanup.policy=compact ({count}): {topics}{more}. {effect}")
            }
            Self::LogCompacted {
                end_offset, removed_records, bytes_before, bytes_after, took_ms, ..
            } => write!(
                f,
                "Compacted up to offset {end_offset} in {took_ms}ms: removed {removed_records} records, \
                 {bytes_before} bytes became {bytes_after}"
            ),
            Self::CompactionFailed { reason, .. } => {
                write!(f, "Compaction failed and will be retried: {reason}")
            }

            Self::LogsDisplaced { logs, is_copy } => write!(
                f,
                "This broker has run elsewhere since it last used its log directory, so this is {}. Replicas whose \
                 newest log is in the other one: {logs}. Each copies from its leader, or waits if no other replica \
                 is known to have every record",
                if *is_copy { "an outdated copy of the directory" } else { "a former directory" }
            ),
            Self::FormerDirectory { directory } => write!(
                f,
                "The log directory {directory} is a former directory of this broker, so its logs may be outdated. \
                 Each leads only after it has caught up, or all other replicas have reported"
            ),
            Self::OutdatedDirectory { last_broker_epoch } => write!(
                f,
                "The log directory was last used in broker epoch {last_broker_epoch}, and this broker may have \
                 registered since. Either a start was interrupted, or this is an outdated copy of the directory. \
                 Nothing shows which. Each log leads after it has caught up, or has waited a few seconds for the other \
                 replicas, so an outdated one may reuse offsets"
            ),
            Self::RecordsLost { reason, .. } => write!(f, "Committed records may be lost: {reason}"),
            Self::LogRecovered { reason, .. } | Self::LeftoversFound { reason, .. } => f.write_str(reason),
            Self::TailsDeleted { bytes, .. } => {
                write!(f, "Deleted {bytes} bytes of *.unconfirmed.torn files, because the disk is full")
            }
            Self::TailExpired { path, reason, .. } => write!(f, "Deleted {path}, because {reason}"),
            Self::StrayLog { path, .. } => {
                write!(f, "The log is not assigned to this broker; moved it to {path}")
            }
            Self::DirectoryNameTaken { reason, .. } => write!(f, "The replica is offline: {reason}"),

            Self::SegmentDeleted { base_offset, bytes, reason, .. } => {
                write!(f, "Deleting segment {base_offset} of {bytes} bytes: {reason}")
            }
            Self::FutureTimestamp { base_offset, timestamp, .. } => write!(
                f,
                "Segment {base_offset} has the future timestamp {timestamp}, so retention.ms deletes neither it nor \
                 a later one before then"
            ),

            Self::ReplicaDamaged { reason, .. } => write!(f, "The replica is damaged: {reason}"),
            Self::RepairBlocked { reason, .. } => write!(f, "The replica {}: {reason}", RepairStage::Blocked),
            Self::RepairStarted { path, .. } => {
                write!(f, "Moved the damaged files to {path}; copying from the leader")
            }
            Self::RepairAbandoned { path, .. } => write!(
                f,
                "The source of the repair is lost; restored the damaged files and moved the incomplete \
                 copy to {path}"
            ),
            Self::RepairCompleted { reason, .. } => write!(f, "The replica is repaired: {reason}"),
        }
    }
}

/// How far the repair of a replica has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairStage {
    /// Waiting for the controller to commit that the replica cannot be elected.
    Resigning,
    /// No other eligible replica is available.
    Blocked,
    /// Copying from the leader.
    Copying,
}

impl fmt::Display for RepairStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RepairStage::Resigning => "is damaged and waits for the controller to remove it from the ISR",
            RepairStage::Blocked => {
                "is damaged, and no other eligible replica is available. It keeps its files and serves what is \
                 intact (see \"A blocked repair\" in docs/operating/damage.md)"
            }
            RepairStage::Copying => "was damaged and is being repaired from the leader",
        })
    }
}

/// A repair in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RepairStatus {
    /// The current stage.
    pub stage: RepairStage,
    /// The damage that was found.
    pub reason: String,
    /// When the stage began.
    #[serde(skip)]
    pub since: Mono,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_without_logs_reports_no_unclean_shutdown() {
        let text = |logs| LogEvent::Recovery { logs, recovered: 0, clean: false, took_ms: 3 }.to_string();
        assert_eq!(text(0), "Loaded 0 logs in 3ms");
        assert!(text(2).contains("after an unclean shutdown"));
    }
}
