//! A log directory: its identity, its partitions and its checkpoints.

mod log_start_checksum;
pub(crate) mod names;
mod shutdown_marker;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use minikafka_model::{ClusterId, Offset, PartitionIndex, TopicId, TopicPartition, Uuid, WallMs};
use names::DirectoryKind;
pub use names::{DamagedCopy, KAFKA_METADATA_TOPIC};
use strum::VariantArray;

use crate::checkpoint::{
    CheckpointName, CleanShutdown, FileWrite, LOG_START_CHECKPOINT, META_PROPERTIES, MetaProperties,
    PARTITION_METADATA, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT, offsets_from_text,
    offsets_to_text, partition_metadata_from_text, partition_metadata_to_text, read_text, sync_parent,
};
use crate::config::LogConfig;
use crate::disk::{Disk, EntryKind};
use crate::error::{At, DiskOp, LogError, best_effort};
use crate::guarded_dir::GuardedDir;
use crate::log::{Log, Opening, RecoveryReport};

/// A log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// There is no `meta.properties`.
    #[error("{} is not a log directory: it has no {META_PROPERTIES}", path.display())]
    NotFormatted {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to another cluster.
    #[error("{} belongs to the cluster {found}, not to {expected}", path.display())]
    WrongCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        found: ClusterId,
        /// The cluster id of this process.
        expected: ClusterId,
    },
    /// The directory belongs to another node.
    #[error("{} belongs to the node {found}, not to {expected}: correct node.id, or give this node another directory", path.display())]
    WrongNode {
        /// The directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        found: i32,
        /// `node.id` of this process.
        expected: i32,
    },
    /// The directory holds the metadata log of an Apache Kafka controller.
    #[error(
        "{} is the metadata log of Apache Kafka, which minikafka cannot read: use another directory. The \
         cluster then starts without Kafka's topics and records",
        path.display()
    )]
    KafkaMetadataLog {
        /// The directory.
        path: PathBuf,
    },
    /// A disk operation failed, or a file in the directory cannot be parsed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A partition's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDir {
    /// The topic's name.
    pub topic: String,
    pub partition: PartitionIndex,
    /// The directory.
    pub path: PathBuf,
    /// The topic's id, if `partition.metadata` exists.
    pub topic_id: Option<TopicId>,
}

/// What was found in a log directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The clean shutdown marker, if the last shutdown was clean. Its file is already removed, so a later
    /// crash counts as unclean.
    pub clean: Option<CleanShutdown>,
    /// The path of a clean shutdown marker that does not match these logs, which may therefore lack committed
    /// records. Every start reports it until [`LogDirectory::remove_stale_marker`] is called.
    pub stale_marker: Option<PathBuf>,
    /// The partitions, by name.
    pub partitions: Vec<PartitionDir>,
    /// Directories of deleted partitions, to be removed.
    pub deleted: Vec<PathBuf>,
    /// Directories of stray partitions, which are not assigned to this broker.
    pub stray: Vec<PathBuf>,
}

/// One of the three checkpoints of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, VariantArray)]
pub enum Checkpoint {
    /// `replication-offset-checkpoint`.
    HighWatermark,
    /// `recovery-point-offset-checkpoint`.
    RecoveryPoint,
    /// `log-start-offset-checkpoint`.
    LogStart,
}

impl Checkpoint {
    const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    pub const fn file_name(self) -> &'static str {
        match self {
            Checkpoint::HighWatermark => REPLICATION_CHECKPOINT,
            Checkpoint::RecoveryPoint => RECOVERY_POINT_CHECKPOINT,
            Checkpoint::LogStart => LOG_START_CHECKPOINT,
        }
    }
}

type Offsets = BTreeMap<CheckpointName, Offset>;

/// The in-memory copy of one checkpoint file.
#[derive(Debug, Default)]
struct CheckpointEntries {
    offsets: Offsets,
    /// The file is out of date, because the last write failed.
    dirty: bool,
}

/// An open log directory. The `node` crate manages its lock file.
#[derive(Debug)]
pub struct LogDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    meta: MetaProperties,
    /// Whether a valid clean shutdown marker was found when the directory was opened.
    clean: bool,
    /// The logs that [`LogDirectory::restore_damaged`] has put back since the start. The clean shutdown
    /// marker does not cover them.
    restored: Mutex<BTreeSet<PathBuf>>,
    /// The entries of each checkpoint. The lock is held while a checkpoint file is written.
    checkpoints: Mutex<BTreeMap<Checkpoint, CheckpointEntries>>,
    /// The directories of opened logs, so that a rename can wait for operations in progress.
    guards: Mutex<BTreeMap<PathBuf, Arc<GuardedDir>>>,
}

impl LogDirectory {
    /// Reads the directory's identity. Returns `None` if it has no `meta.properties`.
    ///
    /// # Errors
    /// The file is malformed or of a newer version, or a disk operation fails.
    pub fn read_meta(disk: &dyn Disk, path: &Path) -> Result<Option<MetaProperties>, LogError> {
        let file = path.join(META_PROPERTIES);
        read_text(disk, &file)?.map(|text| MetaProperties::from_text(&file, &text)).transpose()
    }

    /// Creates the directory and its `meta.properties`.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn format(disk: &dyn Disk, path: &Path, meta: &MetaProperties) -> Result<(), LogError> {
        disk.create_dir(path).at(DiskOp::CreateDir, path)?;
        FileWrite { path: path.join(META_PROPERTIES), bytes: meta.to_text().into_bytes() }.run(disk)?;
        sync_parent(disk, path)
    }

    /// Opens a log directory: verifies its identity, removes the clean shutdown marker, reads the checkpoints
    /// and lists the partitions.
    ///
    /// # Errors
    /// See [`DirectoryError`]. As in Kafka, a malformed checkpoint is an error, because its values cannot be
    /// recovered.
    pub fn open(
        disk: &Arc<dyn Disk>,
        path: &Path,
        cluster: Option<&ClusterId>,
        node: i32,
    ) -> Result<(LogDirectory, Contents), DirectoryError> {
        let meta = LogDirectory::verify_identity(&**disk, path, cluster, node)?;
        let mut contents = list(&**disk, path)?;
        let checkpoints = LogDirectory::read_checkpoints(&**disk, path)?;

        let recovery_points = &checkpoints[&Checkpoint::RecoveryPoint].offsets;
        contents.clean = shutdown_marker::take(&**disk, path, recovery_points)?;
        contents.stale_marker = shutdown_marker::find_stale(&**disk, path)?;

        let directory = LogDirectory {
            disk: Arc::clone(disk),
            path: path.to_owned(),
            meta,
            clean: contents.clean.is_some(),
            checkpoints: Mutex::new(checkpoints),
            guards: Mutex::default(),
            restored: Mutex::default(),
        };
        Ok((directory, contents))
    }

    /// Reads `meta.properties`, and checks that it names this node and, if one is given, this cluster.
    fn verify_identity(
        disk: &dyn Disk,
        path: &Path,
        cluster: Option<&ClusterId>,
        node: i32,
    ) -> Result<MetaProperties, DirectoryError> {
        let Some(meta) = LogDirectory::read_meta(disk, path)? else {
            return Err(DirectoryError::NotFormatted { path: path.to_owned() });
        };
        if let Some(expected) = cluster.filter(|expected| **expected != meta.cluster) {
            return Err(DirectoryError::WrongCluster {
                path: path.to_owned(),
                found: meta.cluster,
                expected: expected.clone(),
            });
        }
        if meta.node != node {
            return Err(DirectoryError::WrongNode {
                path: path.to_owned(),
                found: meta.node,
                expected: node,
            });
        }
        Ok(meta)
    }

    /// Reads every checkpoint. A missing file counts as an empty checkpoint.
    fn read_checkpoints(
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<BTreeMap<Checkpoint, CheckpointEntries>, DirectoryError> {
        let mut checkpoints = BTreeMap::new();
        for checkpoint in Checkpoint::ALL {
            let file = path.join(checkpoint.file_name());
            let text = read_text(disk, &file)?;
            let offsets = text.as_ref().map_or(Ok(Offsets::new()), |text| offsets_from_text(&file, text))?;
            if let (Checkpoint::LogStart, Some(text)) = (checkpoint, &text) {
                log_start_checksum::verify(disk, &file, text)?;
            }
            checkpoints.insert(checkpoint, CheckpointEntries { offsets, dirty: false });
        }
        Ok(checkpoints)
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory's identity.
    pub fn meta(&self) -> &MetaProperties {
        &self.meta
    }

    /// Whether a checkpoint lists any partition.
    pub fn has_entries(&self, checkpoint: Checkpoint) -> bool {
        let checkpoints = self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner);
        checkpoints.get(&checkpoint).is_some_and(|it| !it.offsets.is_empty())
    }

    /// The partitions that any checkpoint lists.
    pub fn checkpointed_names(&self) -> BTreeSet<CheckpointName> {
        let checkpoints = self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner);
        checkpoints.values().flat_map(|it| it.offsets.keys().cloned()).collect()
    }

    /// Looks up a checkpointed offset.
    pub fn checkpointed(
        &self,
        checkpoint: Checkpoint,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<Offset> {
        let checkpoints = self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner);
        checkpoints.get(&checkpoint)?.offsets.get(&(topic.to_owned(), partition)).copied()
    }

    /// Opens the log of a directory that [`LogDirectory::open`] found. Several logs may be opened at once.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_partition(
        &self,
        dir: &PartitionDir,
        config: LogConfig,
        now: WallMs,
    ) -> Result<(Log, RecoveryReport), LogError> {
        self.open_log(&dir.path, config, self.opening(dir, now))
    }

    /// Opens a damaged log for reading, without changing it.
    ///
    /// # Errors
    /// As [`Log::open_damaged`].
    pub fn open_damaged_partition(
        &self,
        dir: &PartitionDir,
        config: LogConfig,
        now: WallMs,
    ) -> Result<Log, LogError> {
        let log = Log::open_damaged(&self.disk, &dir.path, config, self.opening(dir, now))?;
        self.track(&log);
        Ok(log)
    }

    /// The offset at which a log ended when the broker shut down cleanly. `None` after a crash. Call it before
    /// the log is used, because the answer is the checkpointed recovery point.
    pub fn end_at_shutdown(&self, dir: &PartitionDir) -> Option<Offset> {
        let opening = self.opening(dir, WallMs(0));
        if opening.clean { opening.recovery_point } else { None }
    }

    /// Collects what the checkpoints and the clean shutdown marker say about a partition's log.
    fn opening(&self, dir: &PartitionDir, now: WallMs) -> Opening {
        let stored = |checkpoint| self.checkpointed(checkpoint, &dir.topic, dir.partition);
        let restored = self.restored.lock().unwrap_or_else(PoisonError::into_inner).contains(&dir.path);
        Opening {
            clean: self.clean && !restored,
            // `Log::open` skips its check for missing segments if the log has no checkpoint at all. Default
            // to 0, so that the check always runs.
            recovery_point: stored(Checkpoint::RecoveryPoint).or(Some(Offset::ZERO)),
            start_offset: stored(Checkpoint::LogStart),
            high_watermark: stored(Checkpoint::HighWatermark),
            now,
        }
    }

    /// Creates a partition directory with `partition.metadata` and an empty log. Checkpoint entries of an
    /// earlier partition of the same name are dropped first, so that they never apply to the new one.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn create_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: TopicId,
        config: LogConfig,
        now: WallMs,
    ) -> Result<Log, LogError> {
        self.create_or_recover_partition(topic, partition, id, config, now).map(|(log, _)| log)
    }

    /// Like [`LogDirectory::create_partition`], for a directory that may have segments. Because the
    /// checkpoint entries are dropped, the log is verified from its start and truncated at the first damage.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn create_or_recover_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: TopicId,
        config: LogConfig,
        now: WallMs,
    ) -> Result<(Log, RecoveryReport), LogError> {
        self.forget(&[(topic, partition)])?;
        let path = self.path.join(names::dir_name(topic, partition));
        self.disk.create_dir(&path).at(DiskOp::CreateDir, &path)?;
        self.write_topic_id(&path, id)?;
        sync_parent(&*self.disk, &path)?;

        let opening =
            Opening { clean: false, recovery_point: None, start_offset: None, high_watermark: None, now };
        self.open_log(&path, config, opening)
    }

    fn open_log(
        &self,
        path: &Path,
        config: LogConfig,
        opening: Opening,
    ) -> Result<(Log, RecoveryReport), LogError> {
        let (mut log, report) = Log::open(&self.disk, path, config, opening)?;
        log.enable_start_file();
        self.track(&log);
        Ok((log, report))
    }

    /// Remembers the guard of a log's directory, which must be closed before the directory is renamed.
    fn track(&self, log: &Log) {
        let mut guards = self.guards.lock().unwrap_or_else(PoisonError::into_inner);
        guards.insert(log.dir().to_owned(), Arc::clone(log.guarded_dir()));
    }

    /// Writes `partition.metadata` into a directory.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn write_topic_id(&self, dir: &Path, id: TopicId) -> Result<(), LogError> {
        let path = dir.join(PARTITION_METADATA);
        FileWrite { path, bytes: partition_metadata_to_text(id).into_bytes() }.run(&*self.disk)
    }

    /// Renames a partition directory for deletion and drops its checkpoint entries. `id` makes the name
    /// unique. Returns the new path, to be passed to [`LogDirectory::remove_directory`] later.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn delete_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: Uuid,
    ) -> Result<PathBuf, LogError> {
        self.set_aside(topic, partition, id, "delete")
    }

    /// Like [`LogDirectory::delete_partition`] for many partitions, with one sync of the directory and one
    /// write of each checkpoint. Returns the result of each rename, in order.
    ///
    /// # Errors
    /// The sync or a checkpoint write fails.
    pub fn delete_partitions(
        &self,
        partitions: &[(&str, PartitionIndex, Uuid)],
    ) -> Result<Vec<Result<PathBuf, LogError>>, LogError> {
        self.set_all_aside(partitions, "delete")
    }

    /// Renames the directory of a stray partition. It is kept for an operator to inspect.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn set_stray(&self, topic: &str, partition: PartitionIndex, id: Uuid) -> Result<PathBuf, LogError> {
        self.set_aside(topic, partition, id, "stray")
    }

    /// Like [`LogDirectory::set_stray`] for many partitions. Returns the result of each rename, in order.
    ///
    /// # Errors
    /// The sync or a checkpoint write fails.
    pub fn set_strays(
        &self,
        partitions: &[(&str, PartitionIndex, Uuid)],
    ) -> Result<Vec<Result<PathBuf, LogError>>, LogError> {
        self.set_all_aside(partitions, "stray")
    }

    /// Renames the directory of a damaged replica, so that a new copy can take its place.
    ///
    /// # Errors
    /// The rename or the checkpoint update fails.
    pub fn set_damaged(&self, topic: &str, partition: PartitionIndex, id: Uuid) -> Result<PathBuf, LogError> {
        self.set_aside(topic, partition, id, names::DAMAGED)
    }

    /// Undoes [`LogDirectory::set_damaged`]. The partition's current directory becomes a stray one, whose
    /// path is returned. The checkpoints must already hold the offsets of `damaged`.
    ///
    /// # Errors
    /// A rename or the sync fails.
    pub fn restore_damaged(
        &self,
        damaged: &Path,
        topic: &str,
        key: TopicPartition,
        id: Uuid,
    ) -> Result<PathBuf, LogError> {
        let path = self.path.join(names::dir_name(topic, key.partition));
        self.restored.lock().unwrap_or_else(PoisonError::into_inner).insert(path.clone());
        let stray = self.rename_aside(topic, key.partition, id, "stray")?;
        self.disk.rename(damaged, &path).at(DiskOp::Rename, damaged)?;
        best_effort(self.disk.sync_dir(&self.path).at(DiskOp::SyncDir, &self.path))?;
        Ok(stray)
    }

    /// Lists the directories that [`LogDirectory::set_damaged`] has left.
    ///
    /// # Errors
    /// The log directory cannot be listed.
    pub fn damaged_copies(&self) -> Result<Vec<DamagedCopy>, LogError> {
        let entries = self.disk.list(&self.path).at(DiskOp::List, &self.path)?;
        Ok(entries.iter().filter_map(|entry| DamagedCopy::parse(&self.path, &entry.name)).collect())
    }

    /// Renames a partition's directory to a name that ends in `suffix`, and drops its checkpoint entries.
    fn set_aside(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: Uuid,
        suffix: &str,
    ) -> Result<PathBuf, LogError> {
        let to = self.rename_aside(topic, partition, id, suffix)?;
        self.commit_renames(&[(topic, partition)]).map(|()| to)
    }

    /// Like [`LogDirectory::set_aside`] for many partitions. Returns the result of each rename, in order.
    fn set_all_aside(
        &self,
        partitions: &[(&str, PartitionIndex, Uuid)],
        suffix: &str,
    ) -> Result<Vec<Result<PathBuf, LogError>>, LogError> {
        let mut results = Vec::new();
        let mut renamed = Vec::new();
        for &(topic, partition, id) in partitions {
            let result = self.rename_aside(topic, partition, id, suffix);
            if result.is_ok() {
                renamed.push((topic, partition));
            }
            results.push(result);
        }
        if !renamed.is_empty() {
            self.commit_renames(&renamed)?;
        }
        Ok(results)
    }

    /// Waits for the operations in a partition's directory, and renames it if it exists. Returns the new
    /// path. The rename is not synced.
    fn rename_aside(
        &self,
        topic: &str,
        partition: PartitionIndex,
        id: Uuid,
        suffix: &str,
    ) -> Result<PathBuf, LogError> {
        let path = self.path.join(names::dir_name(topic, partition));
        let to = names::set_aside_path(&self.path, topic, partition, id, suffix);
        let dir = self.guards.lock().unwrap_or_else(PoisonError::into_inner).remove(&path);
        if let Some(dir) = dir {
            dir.close();
        }
        if self.disk.exists(&path).at(DiskOp::List, &path)? {
            self.disk.rename(&path, &to).at(DiskOp::Rename, &path)?;
        }
        Ok(to)
    }

    /// Makes renames durable, and drops the checkpoint entries of the renamed partitions. The sync comes
    /// first, so that a crash cannot bring a log back without its checkpoint entries.
    fn commit_renames(&self, renamed: &[(&str, PartitionIndex)]) -> Result<(), LogError> {
        let synced = self.disk.sync_dir(&self.path).at(DiskOp::SyncDir, &self.path);
        let forgotten = self.forget(renamed);
        match synced.and(forgotten) {
            // A lack of space must not fail a deletion, which is how a full disk is freed. The entries are
            // already dropped in memory, and the next checkpoint write saves that.
            Err(error) if !error.is_resource_exhaustion() => Err(error),
            _ => Ok(()),
        }
    }

    /// Removes a directory that was set aside.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn remove_directory(&self, dir: &Path) -> Result<(), LogError> {
        match self.disk.remove_dir(dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error).at(DiskOp::Remove, dir),
            _ => Ok(()),
        }
    }

    /// Merges `entries` into a checkpoint. An offset of `None` removes the partition. Partitions that are not
    /// listed, such as offline replicas, keep their offsets. The iterator runs under the checkpoint's lock,
    /// and the file is written only if it changes.
    ///
    /// # Errors
    /// A disk operation fails. Unless space or file descriptors ran out, take the directory offline.
    pub fn save(
        &self,
        checkpoint: Checkpoint,
        entries: impl IntoIterator<Item = (CheckpointName, Option<Offset>)>,
    ) -> Result<(), LogError> {
        let mut checkpoints = self.checkpoints.lock().unwrap_or_else(PoisonError::into_inner);
        let known = checkpoints.entry(checkpoint).or_default();
        for (name, offset) in entries {
            let before = match offset {
                Some(offset) => known.offsets.insert(name, offset),
                None => known.offsets.remove(&name),
            };
            known.dirty |= before != offset;
        }

        if known.dirty {
            let path = self.path.join(checkpoint.file_name());
            let write = FileWrite { path, bytes: offsets_to_text(&known.offsets).into_bytes() };
            if checkpoint == Checkpoint::LogStart {
                log_start_checksum::record(&*self.disk, &write)?;
            }
            write.run(&*self.disk)?;
            known.dirty = false;
        }
        Ok(())
    }

    /// Drops partitions from all checkpoints. Each is updated in memory even if a write fails.
    fn forget(&self, partitions: &[(&str, PartitionIndex)]) -> Result<(), LogError> {
        let removals = || partitions.iter().map(|&(topic, partition)| ((topic.to_owned(), partition), None));
        Checkpoint::ALL.map(|checkpoint| self.save(checkpoint, removals())).into_iter().collect()
    }
}

/// Whether a directory is the metadata log of Apache Kafka. Both Kafka's and minikafka's are named
/// `__cluster_metadata-0`, but only Kafka's contains `partition.metadata`.
///
/// # Errors
/// A disk operation fails.
pub fn is_kafka_metadata(disk: &dyn Disk, dir: &Path) -> Result<bool, LogError> {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if names::parse(name) != DirectoryKind::KafkaMetadata {
        return Ok(false);
    }
    let path = dir.join(PARTITION_METADATA);
    disk.exists(&path).at(DiskOp::List, &path)
}

/// Classifies the subdirectories of a log directory, and removes its leftover `*.tmp` files.
fn list(disk: &dyn Disk, dir: &Path) -> Result<Contents, DirectoryError> {
    let mut contents = Contents::default();
    for entry in disk.list(dir).at(DiskOp::List, dir)? {
        let path = dir.join(&entry.name);
        if entry.kind != EntryKind::Directory {
            if entry.name.ends_with(".tmp") {
                disk.remove_file(&path).at(DiskOp::Remove, &path)?;
            }
            continue;
        }
        match names::parse(&entry.name) {
            DirectoryKind::Partition(topic, partition) => {
                let file = path.join(PARTITION_METADATA);
                let text = read_text(disk, &file)?;
                let topic_id = text.map(|text| partition_metadata_from_text(&file, &text)).transpose()?;
                contents.partitions.push(PartitionDir { topic, partition, path, topic_id });
            }
            // A `-future` directory is left from Kafka's move of a replica between log directories. It is not
            // used, and is removed like a deleted one.
            DirectoryKind::Deleted | DirectoryKind::Future => contents.deleted.push(path),
            DirectoryKind::Stray => contents.stray.push(path),
            DirectoryKind::KafkaMetadata if is_kafka_metadata(disk, &path)? => {
                return Err(DirectoryError::KafkaMetadataLog { path });
            }
            DirectoryKind::KafkaMetadata | DirectoryKind::Other => {}
        }
    }
    Ok(contents)
}

#[cfg(test)]
mod tests;
