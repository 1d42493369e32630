//! The log directory as files: lists it at start-up, reads its checkpoints, and renames and marks the
//! partitions' directories for the log manager. `open_log.rs` opens the logs in them.
//!
//! | Directory | Content |
//! |---|---|
//! | `TOPIC-PARTITION` | A replica's log |
//! | `*-damaged` | A log that a repair has set aside, until the new copy is complete |
//! | `*-delete` | A deleted log, until it is unlinked |
//! | `*-stray` | A log that is not used but may be the last copy, until the operator removes it |
//!
//! The checkpoints also serve as evidence: an entry without a directory shows that a log was lost.

mod open_log;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use minikafka_model::{
    BrokerEpoch, ClusterId, DirectoryId, Offset, PartitionIndex, TopicId, TopicPartition, seeded_bug,
};
use minikafka_storage::{
    Checkpoint, CheckpointName, DamagedCopy, DirectoryError, Disk, DiskOp, File, Leftovers, LogDirectory,
    LogError, META_PROPERTIES, OpenMode, PARTITION_METADATA, PartitionDir, RECOVERY_POINT_CHECKPOINT,
    move_torn_files,
};

use crate::config::{LogManagerConfig, SeededBug};
use crate::event::LogEvent;
use crate::io_error::io_error;
use crate::marked_logs::{MarkedLogs, NEW_LOGS, RESTORED_LOGS, SUPERSEDED_LOGS};
pub(crate) use open_log::{Opened, Source, restored_reason, shortened_reason};

/// An operator creates this file in a partition's directory to have the log truncated at its first damage.
pub const ACCEPT_DATA_LOSS: &str = "accept-data-loss";
/// Marks a replica that became the leader in the middle of a repair, because the leader that it was copying
/// from was lost. Its log may lack committed records, so it takes no writes.
const RESTORED: &str = "minikafka-restored";
/// The extension of a file that was set aside because it cannot be parsed.
const MALFORMED: &str = "malformed";
/// How many bits of a damaged topic id may be wrong. One damaged base64 digit changes at most six, while two
/// random ids differ in about sixty.
const MAX_DAMAGED_ID_BITS: u32 = 6;

/// What a broker's registration says about its log directory.
#[derive(Debug, Clone)]
pub struct DirectoryIdentity {
    /// The cluster that the directory belongs to.
    pub cluster: ClusterId,
    /// The directory's own id, from `meta.properties`.
    pub directory: DirectoryId,
    /// The broker epoch of the last process, if it shut down cleanly and left logs.
    pub previous_epoch: Option<BrokerEpoch>,
}

/// The contents of the directory at start-up. No log is open yet.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// Whether the last process shut down cleanly.
    pub(crate) clean: bool,
    /// Whether the directory may be an older copy: its shutdown marker is stale, so files were removed or
    /// replaced after the last clean shutdown.
    ///
    /// A follower with such a log serves no consumer until it is in sync. It is fully truncated if the leader
    /// has compacted past its end, because it may have missed a tombstone or a transaction marker.
    pub(crate) is_older_copy: bool,
    /// The logs of which the broker has had a newer version in another log directory.
    pub(crate) superseded: MarkedLogs,
    /// The logs that the broker has started without, and that have not been in sync since.
    pub(crate) new_logs: MarkedLogs,
    /// The logs with restored records that are not known to be committed.
    pub(crate) restored: MarkedLogs,
    /// The `TOPIC-PARTITION` directories.
    pub(crate) partitions: BTreeMap<CheckpointName, PartitionDir>,
    /// The `*-delete` directories.
    pub(crate) deleted: Vec<PathBuf>,
    /// The `*-damaged` directories.
    pub(crate) damaged: Vec<DamagedCopy>,
    /// The events to emit once a `Runtime` is available.
    pub(crate) events: Vec<LogEvent>,
}

/// The open log directory.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: LogDirectory,
    pub(crate) identity: DirectoryIdentity,
    /// Whether names that differ only in letter case are the same file.
    pub(crate) ignores_case: bool,
}

impl Store {
    /// Opens and lists the directory, and decides whether the last shutdown counts as clean.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        cluster: Option<&ClusterId>,
        config: &LogManagerConfig,
    ) -> Result<(Store, Inventory), DirectoryError> {
        // Read these before the clean shutdown marker is removed, because a failed start should leave the
        // marker in place.
        let superseded = MarkedLogs::read(&*disk, path, SUPERSEDED_LOGS)?;
        let mut new_logs = MarkedLogs::read(&*disk, path, NEW_LOGS)?;
        let restored = MarkedLogs::read(&*disk, path, RESTORED_LOGS)?;

        // Each pass renames one malformed file that the broker can do without.
        let mut events = Vec::new();
        let mut lost_recovery_points = false;
        let (directory, contents) = loop {
            match LogDirectory::open(&disk, path, cluster, config.broker.0) {
                Err(DirectoryError::Log(error)) => {
                    let Some(file) = dispensable_file(&error) else { return Err(error.into()) };
                    let renamed = disk.rename(file, &file.with_added_extension(MALFORMED));
                    renamed.map_err(io_error(DiskOp::Rename, file))?;
                    if file.ends_with(RECOVERY_POINT_CHECKPOINT) {
                        lost_recovery_points = true;
                    }
                    events.push(LogEvent::FileSetAside { reason: error.to_string() });
                }
                opened => break opened?,
            }
        };

        if let Some(marker) = &contents.stale_marker {
            let reason = format!(
                "the clean shutdown marker, as {}, because the recovery points have changed since. The logs may \
                 be an older copy, so they are compared with the other replicas",
                marker.display()
            );
            events.push(LogEvent::FileSetAside { reason });
            seeded_bug!(config, StaleMarkerForgotten => directory.remove_stale_marker()?);
        }

        // The recovery points show how long each log was at the shutdown. Without them a log that has lost
        // its end would look complete, so the shutdown does not count as clean.
        let clean = if lost_recovery_points { None } else { contents.clean };
        let identity = identity_of(&directory, clean.as_ref().and_then(|marker| marker.broker_epoch), config);
        new_logs.bind_to(identity.directory);
        let partitions = contents.partitions.into_iter().map(|dir| ((dir.topic.clone(), dir.partition), dir));
        let mut inventory = Inventory {
            clean: clean.is_some(),
            is_older_copy: contents.stale_marker.is_some(),
            superseded,
            new_logs,
            restored,
            partitions: partitions.collect(),
            deleted: contents.deleted,
            damaged: directory.damaged_copies()?,
            events,
        };

        // Only a disk that ignores letter case finds `meta.properties` under this name.
        let upper_case = path.join(META_PROPERTIES.to_ascii_uppercase());
        let ignores_case = disk.exists(&upper_case).map_err(io_error(DiskOp::List, &upper_case))?;

        let store = Store { disk, directory, identity, ignores_case };
        store.forget_deleted_partitions(&inventory)?;
        store.remove_leftover_markers(&mut inventory)?;
        Ok((store, inventory))
    }

    /// Removes the [`RESTORED`] markers after a clean shutdown. A log with that marker is never closed
    /// cleanly, so the broker had already removed them. They can reappear if an operator copies the log
    /// directory twice, once while the broker runs and once after it has stopped, without deleting files in
    /// the second pass.
    fn remove_leftover_markers(&self, inventory: &mut Inventory) -> Result<(), LogError> {
        if !inventory.clean {
            return Ok(());
        }

        for dir in inventory.partitions.values() {
            let marker = dir.path.join(RESTORED);
            if self.exists(&marker)? {
                self.remove_marker(&dir.path, RESTORED)?;
                let leftovers = Leftovers { kept: Vec::new(), removed: vec![marker] };
                inventory.events.push(LogEvent::leftovers_found(&dir.topic, dir.partition, &leftovers));
            }
        }
        Ok(())
    }

    /// Drops the checkpoint entries of deleted partitions. They remain if the disk was too full to rewrite
    /// the checkpoints, and an entry without a directory would be taken for a lost log.
    fn forget_deleted_partitions(&self, inventory: &Inventory) -> Result<(), LogError> {
        let deleted = inventory.deleted.iter().filter_map(|path| name_before_deletion(path));
        let not_recreated: Vec<_> = deleted.filter(|name| !inventory.partitions.contains_key(name)).collect();
        match self.update_checkpoints(&not_recreated) {
            // The entries are gone from memory, which is enough to start.
            Err(error) if error.is_resource_exhaustion() => Ok(()),
            result => result,
        }
    }

    /// Drops partitions from the checkpoints, at least in memory, and writes those that are out of date. All
    /// three are attempted, and the first error is returned.
    pub(crate) fn update_checkpoints(&self, dropped: &[CheckpointName]) -> Result<(), LogError> {
        let save =
            |checkpoint| self.directory.save(checkpoint, dropped.iter().map(|name| (name.clone(), None)));
        let results = [Checkpoint::RecoveryPoint, Checkpoint::HighWatermark, Checkpoint::LogStart].map(save);
        results.into_iter().collect()
    }

    /// Removes a `*-delete` or `*-damaged` directory. If the checkpoints cannot be written, they may still
    /// list its partition. The directory is then only emptied: that frees its space, and its name tells the
    /// next start that the partition was deleted rather than lost.
    pub(crate) fn remove_directory(&self, path: &Path) -> Result<(), LogError> {
        let Err(error) = self.update_checkpoints(&[]) else { return self.directory.remove_directory(path) };

        for entry in self.disk.list(path).map_err(io_error(DiskOp::List, path))? {
            let file = path.join(entry.name);
            self.disk.remove_file(&file).map_err(io_error(DiskOp::Remove, &file))?;
        }
        Err(error)
    }

    /// Whether the checkpoints show that a partition of this name had records here.
    pub(crate) fn had_records(&self, name: &CheckpointName) -> bool {
        self.checkpointed_end(name) > Offset::ZERO
    }

    /// Whether the checkpoints list a partition of this name.
    pub(crate) fn had_log(&self, name: &CheckpointName) -> bool {
        let (topic, partition) = name;
        self.had_records(name)
            || self.directory.checkpointed(Checkpoint::HighWatermark, topic, *partition).is_some()
    }

    /// The offset that the log is known to have reached.
    fn checkpointed_end(&self, (topic, partition): &CheckpointName) -> Offset {
        let offset = |checkpoint| self.directory.checkpointed(checkpoint, topic, *partition);
        offset(Checkpoint::RecoveryPoint).max(offset(Checkpoint::HighWatermark)).unwrap_or(Offset::ZERO)
    }

    /// The checkpointed high watermark.
    pub(crate) fn committed_end(&self, topic: &str, at: TopicPartition) -> Offset {
        self.directory.checkpointed(Checkpoint::HighWatermark, topic, at.partition).unwrap_or(Offset::ZERO)
    }

    /// Whether the operator has put [`ACCEPT_DATA_LOSS`] into a directory.
    pub(crate) fn accepts_loss(&self, dir: &PartitionDir) -> bool {
        self.exists(&dir.path.join(ACCEPT_DATA_LOSS)).unwrap_or(false)
    }

    /// Whether a directory may hold this topic rather than a deleted one of the same name.
    pub(crate) fn may_hold(&self, dir: &PartitionDir, topic: TopicId) -> bool {
        match dir.topic_id {
            Some(found) => differing_bits(found, topic) <= MAX_DAMAGED_ID_BITS,
            // A crash during creation leaves a directory without an id, but also without records.
            None => self.had_records(&(dir.topic.clone(), dir.partition)),
        }
    }

    /// Renames a `*-damaged` directory to `*-stray`, which only an operator removes.
    pub(crate) fn keep_as_stray(&self, copy: &Path) -> Result<PathBuf, LogError> {
        let mut stray = renamed_copy(copy, "-stray");
        if !self.exists(copy)? {
            return Ok(stray);
        }

        // The name may be taken already (see `has_been_renamed`), so look for a free one.
        let mut id = 0_u128;
        while self.exists(&stray)? {
            stray.set_extension(format!("{id:032x}-stray"));
            id += 1;
        }
        self.disk.rename(copy, &stray).map_err(io_error(DiskOp::Rename, copy))?;
        Ok(stray)
    }

    /// Whether a `*-damaged` directory also exists as `*-stray` or `*-delete`, the names that it gets when
    /// its repair ends. The repair is then over, and the `*-damaged` one is a leftover from copying the log
    /// directory twice without deleting files.
    pub(crate) fn has_been_renamed(&self, copy: &Path) -> bool {
        ["-stray", "-delete"].iter().any(|suffix| self.exists(&renamed_copy(copy, suffix)).unwrap_or(false))
    }

    /// Moves the `*.torn` files of a `*-damaged` directory to the partition's current one.
    pub(crate) fn take_over_torn_files(
        &self,
        copy: &Path,
        topic: &str,
        at: TopicPartition,
    ) -> Result<(), LogError> {
        move_torn_files(&*self.disk, copy, &self.path_of(topic, at.partition))
    }

    /// Renames a `*-damaged` directory to `*-delete`, so that a restart before its removal does not resume a
    /// repair that has ended. Returns the path to remove. If the rename fails, that is the old path: removal
    /// frees space, so it must not depend on the rename.
    pub(crate) fn mark_deleted(&self, copy: &Path) -> PathBuf {
        let deleted = renamed_copy(copy, "-delete");
        if self.disk.rename(copy, &deleted).is_err() {
            return copy.to_owned();
        }

        // If the sync fails, the worst case is that a power loss undoes the rename and the repair resumes.
        let _unsynced = self.disk.sync_dir(self.directory.path());
        deleted
    }

    pub(crate) fn path_of(&self, topic: &str, partition: PartitionIndex) -> PathBuf {
        self.directory.path().join(format!("{topic}-{partition}"))
    }

    /// Describes the directory that a partition should have, without looking at the disk.
    pub(crate) fn dir_of(&self, topic: &str, at: TopicPartition) -> PartitionDir {
        let path = self.path_of(topic, at.partition);
        PartitionDir { topic: topic.to_owned(), partition: at.partition, path, topic_id: Some(at.topic) }
    }

    pub(crate) fn exists(&self, path: &Path) -> Result<bool, LogError> {
        self.disk.exists(path).map_err(io_error(DiskOp::List, path))
    }

    /// Durably puts the [`RESTORED`] marker into `dir`, if that directory exists.
    pub(crate) fn mark_restored(&self, dir: &Path) -> Result<(), LogError> {
        let marker = dir.join(RESTORED);
        if !self.exists(&marker)? {
            if !self.exists(dir)? {
                return Ok(());
            }
            self.disk.open(&marker, OpenMode::Create).map_err(io_error(DiskOp::Create, &marker))?;
        }
        self.disk.sync_dir(dir).map_err(io_error(DiskOp::SyncDir, dir))
    }

    /// Durably undoes [`Store::mark_restored`].
    pub(crate) fn clear_restored(&self, dir: &Path) -> Result<(), LogError> {
        if self.exists(&dir.join(RESTORED))? {
            self.remove_marker(dir, RESTORED)?;
        }
        Ok(())
    }

    /// Durably removes a marker file, which must exist.
    fn remove_marker(&self, dir: &Path, name: &str) -> Result<(), LogError> {
        let marker = dir.join(name);
        self.disk.remove_file(&marker).map_err(io_error(DiskOp::Remove, &marker))?;
        self.disk.sync_dir(dir).map_err(io_error(DiskOp::SyncDir, dir))
    }

    /// Holds up to `count` descriptors until the result is dropped, so that opening logs cannot take them.
    pub(crate) fn reserve_descriptors(&self, count: usize) -> Vec<Arc<dyn File>> {
        let path = self.directory.path().join(META_PROPERTIES);
        (0..count).map_while(|_| self.disk.open(&path, OpenMode::Read).ok()).collect()
    }
}

/// Builds the identity that the broker registers with. `clean_epoch` is the broker epoch in the clean
/// shutdown marker.
///
/// That epoch keeps this broker eligible to lead, so it counts only if the recovery points are there too. The
/// marker of an older release has no checksum and survives `rm -r DIR/*`, after which the other replicas
/// would truncate to this broker's empty logs.
fn identity_of(
    directory: &LogDirectory,
    clean_epoch: Option<BrokerEpoch>,
    config: &LogManagerConfig,
) -> DirectoryIdentity {
    let can_detect_loss = directory.has_entries(Checkpoint::RecoveryPoint);
    seeded_bug!(config, EmptiedBrokerStaysEligible => let can_detect_loss = true);
    DirectoryIdentity {
        cluster: directory.meta().cluster.clone(),
        directory: directory.meta().directory,
        previous_epoch: if can_detect_loss { clean_epoch } else { None },
    }
}

/// The path of a `*-damaged` directory with another suffix.
fn renamed_copy(copy: &Path, suffix: &str) -> PathBuf {
    let extension = copy.extension().unwrap_or_default().to_string_lossy();
    copy.with_extension(extension.replace("-damaged", suffix))
}

fn differing_bits(TopicId(a): TopicId, TopicId(b): TopicId) -> u32 {
    (a.0 ^ b.0).count_ones()
}

/// Parses `TOPIC-PARTITION.ID-delete`.
fn name_before_deletion(path: &Path) -> Option<CheckpointName> {
    let (topic, partition) = path.file_stem()?.to_str()?.rsplit_once('-')?;
    Some((topic.to_owned(), PartitionIndex(partition.parse().ok()?)))
}

/// The unreadable file behind `error`, if the broker can start without it.
fn dispensable_file(error: &LogError) -> Option<&Path> {
    match error {
        LogError::Malformed { path, .. } if !path.ends_with(META_PROPERTIES) => Some(path),
        // One flipped bit can make the version look newer. A release that really has a new format must also
        // raise the version in `meta.properties`.
        LogError::NewerFormat { path, .. } if path.ends_with(PARTITION_METADATA) => Some(path),
        _ => None,
    }
}
