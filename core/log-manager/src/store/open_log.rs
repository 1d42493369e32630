//! Opens one log, and classifies it as healthy, damaged or unusable. The log manager calls it on several
//! threads at once.
//!
//! A log is not truncated at its damage, because the files may hold the last copy of the later records. Two
//! marker files in a partition's directory change how it opens:
//!
//! | Marker | Written by | Meaning |
//! |---|---|---|
//! | `accept-data-loss` | The operator | Go on with what is intact. It is removed once it has been obeyed |
//! | `minikafka-restored` | A repair that lost its source | Committed records may be missing at the end |

use minikafka_model::{Offset, TopicId, TopicPartition, WallMs};
use minikafka_replication::Severity;
use minikafka_storage::{
    Checkpoint, DiskOp, Leftovers, Log, LogConfig, LogError, OpenMode, Opening, PARTITION_METADATA,
    PartitionDir, Reach,
};

use super::{ACCEPT_DATA_LOSS, MALFORMED, RESTORED, Store};
use crate::io_error::io_error;

/// How much of a malformed `partition.metadata` is searched for the topic id.
const MAX_METADATA_BYTES: usize = 4096;

/// Where a replica's log comes from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    /// An empty log is created.
    New,
    /// The log is opened from this directory.
    Existing(PartitionDir),
    /// The broker had this log, but its directory is gone.
    Missing,
}

/// The result of opening a log.
#[derive(Debug)]
pub(crate) enum Opened {
    Healthy {
        log: Log,
        /// Recovery had to read segments.
        scanned: bool,
        /// What opening has changed in the log, for the operator.
        change: Option<String>,
        /// The files that the log had deleted, and that were found in its directory again.
        leftovers: Leftovers,
        /// Recovery has truncated batches that followed a bad one.
        cut_batches: bool,
    },
    /// The log is damaged, but its intact part can be read.
    Damaged { log: Log, severity: Severity, reason: String },
    /// The log is so damaged that nothing can be served.
    Unusable { reason: String },
}

impl Opened {
    /// Whether the log counts as recovered in the start-up report. Every damaged log does.
    pub(crate) fn was_scanned(&self) -> bool {
        !matches!(self, Opened::Healthy { scanned: false, .. })
    }

    /// Adds what the restored marker says: the log may lack records at its end, so it takes no writes.
    fn into_restored(self) -> Opened {
        match self {
            Opened::Healthy { log, .. } => Opened::Damaged {
                severity: Severity::Restored,
                reason: restored_reason(log.end_offset()),
                log,
            },
            // A follower may copy a damaged log and take over, unless the log's tail is lost. This log may
            // lack records at its end, so its severity is raised to at least `TailLost`.
            Opened::Damaged { log, severity, reason } => {
                Opened::Damaged { severity: severity.max(Severity::TailLost(log.end_offset())), reason, log }
            }
            unusable @ Opened::Unusable { .. } => unusable,
        }
    }
}

impl Store {
    /// Opens or creates a log. Damage is returned as `Ok`. An error is a failed disk, or a lack of space or
    /// descriptors.
    pub(crate) fn open_log(
        &self,
        topic: &str,
        at: TopicPartition,
        source: &Source,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<Opened, LogError> {
        match source {
            Source::New => {
                let log =
                    self.directory.create_partition(topic, at.partition, at.topic, config.clone(), now)?;
                let leftovers = Leftovers::default();
                Ok(Opened::Healthy { log, scanned: false, change: None, leftovers, cut_batches: false })
            }
            Source::Missing => {
                let dir = PartitionDir { topic_id: None, ..self.dir_of(topic, at) };
                self.open_damaged_log(&dir, config, now, format!("{} is missing", dir.path.display()), None)
            }
            Source::Existing(dir) => self.open_by_markers(topic, dir, at, config, now),
        }
    }

    /// Opens an existing directory in the way that its marker files ask for.
    fn open_by_markers(
        &self,
        topic: &str,
        dir: &PartitionDir,
        at: TopicPartition,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<Opened, LogError> {
        let is_restored = self.exists(&dir.path.join(RESTORED))?;
        let accepts_loss = self.exists(&dir.path.join(ACCEPT_DATA_LOSS))?;
        if !accepts_loss {
            let opened = self.open_existing(dir, at, config, now)?;
            return Ok(if is_restored { opened.into_restored() } else { opened });
        }

        if is_restored {
            // The operator accepts losing the records that only the repair's source had. No need to truncate.
            self.remove_marker(&dir.path, ACCEPT_DATA_LOSS)?;
            self.clear_restored(&dir.path)?;
            return self.open_existing(dir, at, config, now);
        }

        let start = self.directory.checkpointed(Checkpoint::LogStart, topic, at.partition);
        let (mut log, report) =
            self.directory.create_or_recover_partition(topic, at.partition, at.topic, config.clone(), now)?;
        // Deleted records stay deleted.
        log.advance_start(start.unwrap_or(Offset::ZERO).min(log.end_offset()))?;
        self.remove_marker(&dir.path, ACCEPT_DATA_LOSS)?;

        let change = format!("Found {ACCEPT_DATA_LOSS}: the log now ends at offset {}", log.end_offset());
        let leftovers = report.leftovers;
        Ok(Opened::Healthy { log, scanned: true, change: Some(change), leftovers, cut_batches: false })
    }

    /// Checks the directory's topic id, and opens its log, with recovery if it was not closed cleanly.
    fn open_existing(
        &self,
        dir: &PartitionDir,
        at: TopicPartition,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<Opened, LogError> {
        if dir.topic_id.is_none() && !self.malformed_file_has_id(dir, at.topic)? {
            return self.open_empty_substitute(dir, at.topic, config, now);
        }
        if dir.topic_id != Some(at.topic) {
            // The stored id is damaged, but differs so little from this topic's that the records must be its
            // own. They can be served, while the replica is repaired.
            let reason = format!("partition.metadata in {} is damaged", dir.path.display());
            return self.open_damaged_log(dir, config, now, reason, None);
        }

        match self.directory.open_partition(dir, config.clone(), now) {
            Ok((log, report)) => {
                // These files are obsolete. If their removal fails, the next start tries again.
                let _ = report.removal.run(&*self.disk);
                let cut_batches = report.torn.as_ref().is_some_and(|torn| torn.batches_follow);
                let change = report.torn.map(|torn| format!("Truncated the log after a crash: {torn}"));
                let scanned = report.scanned_segments > 0;
                Ok(Opened::Healthy { log, scanned, change, leftovers: report.leftovers, cut_batches })
            }
            Err(error) if error.reach() == Reach::Replica => {
                let damaged_at = match &error {
                    LogError::Damaged { damage, .. } | LogError::Unreadable(damage) => Some(damage.offset),
                    _ => None,
                };
                self.open_damaged_log(dir, config, now, error.to_string(), damaged_at)
            }
            Err(error) => Err(error),
        }
    }

    /// Whether a malformed `partition.metadata` still has this topic id, with at most one wrong byte.
    fn malformed_file_has_id(&self, dir: &PartitionDir, topic: TopicId) -> Result<bool, LogError> {
        let path = dir.path.join(PARTITION_METADATA).with_added_extension(MALFORMED);
        let file = self.disk.open(&path, OpenMode::Read);
        let text = match file.and_then(|file| file.read_bytes_at(0, MAX_METADATA_BYTES)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            text => text.map_err(io_error(DiskOp::Read, &path))?,
        };

        let id = topic.to_string().into_bytes();
        let wrong_bytes = |window: &[u8]| window.iter().zip(&id).filter(|(a, b)| a != b).count();
        Ok(text.windows(id.len()).any(|window| wrong_bytes(window) <= 1))
    }

    /// Handles a directory without a usable topic id. Its records may be those of a deleted topic of the same
    /// name, so they are not served. The replica gets an empty log instead, opened from a subdirectory that
    /// does not exist. With that log it can still hand its leadership to a follower.
    fn open_empty_substitute(
        &self,
        dir: &PartitionDir,
        topic: TopicId,
        config: &LogConfig,
        now: WallMs,
    ) -> Result<Opened, LogError> {
        let opening =
            Opening { clean: false, recovery_point: None, start_offset: None, high_watermark: None, now };
        Ok(Opened::Damaged {
            log: Log::open_damaged(&self.disk, &dir.path.join("withheld"), config.clone(), opening)?,
            severity: Severity::TailLost(self.checkpointed_end(&(dir.topic.clone(), dir.partition))),
            reason: format!(
                "partition.metadata in {} is missing or damaged, so its records are not known to belong to \
                 topic id {topic} and are not served",
                dir.path.display()
            ),
        })
    }

    /// Opens a damaged log for reading. `damaged_at` is the offset of the bad batch, if one is known.
    ///
    /// The log end is trusted only if it reaches the checkpoints and lies beyond that batch. Otherwise the
    /// tail counts as lost.
    fn open_damaged_log(
        &self,
        dir: &PartitionDir,
        config: &LogConfig,
        now: WallMs,
        reason: String,
        damaged_at: Option<Offset>,
    ) -> Result<Opened, LogError> {
        let checkpointed = self.checkpointed_end(&(dir.topic.clone(), dir.partition));
        match self.directory.open_damaged_partition(dir, config.clone(), now) {
            Ok(log) => {
                let is_complete = log.end_offset() >= checkpointed
                    && damaged_at.is_some_and(|offset| offset < log.end_offset());
                let severity =
                    if is_complete { Severity::ReadOnly } else { Severity::TailLost(checkpointed) };
                let reason = match damaged_at {
                    Some(offset) => format!("{reason}; {}", log.records_after_damage(offset, checkpointed)),
                    None => reason,
                };
                Ok(Opened::Damaged { log, severity, reason })
            }
            Err(error) if error.reach() == Reach::Replica => Ok(Opened::Unusable { reason }),
            Err(error) => Err(error),
        }
    }
}

/// Why a [`Severity::Restored`] log that ends at `end` takes no writes.
pub(crate) fn restored_reason(end: Offset) -> String {
    format!(
        "the source of its repair was lost and may have committed records from offset {end} on; to write at \
         those offsets again, set unclean.leader.election.enable=true on the topic. If its own files are damaged too, it \
         also needs accept-data-loss"
    )
}

/// Describes a log that has lost committed records.
pub(crate) fn shortened_reason(end: Offset, high_watermark: Offset) -> String {
    format!("the log ends at offset {end}, below its high watermark {high_watermark}")
}
