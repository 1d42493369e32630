//! Stores a list of logs that the broker has doubts about, so that the doubts outlast a restart. A log on the
//! list is *marked*. There are three lists, each in a file of its own: the *superseded* logs
//! (`manager/former_directory.rs`), the *new* logs (`manager/displaced.rs`) and the *restored* logs.
//!
//! Each log stays in its file until it is in sync, or has been compared with all other replicas.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use minikafka_model::{DirectoryId, PartitionIndex, TopicId, TopicPartition};
use minikafka_storage::{Disk, DiskOp, FileWrite, LogError};

use crate::checked_line;
use crate::io_error::io_error;

/// The file of the logs that are older than what the broker has since had in another directory. It is needed
/// because the metadata marks a former directory only until its broker is unfenced.
pub(crate) const SUPERSEDED_LOGS: &str = "minikafka-superseded-logs";
/// The file of the logs that the broker has started without.
pub(crate) const NEW_LOGS: &str = "minikafka-new-logs";
/// The file of the logs that have grown while the broker was stopped, because files were copied over them.
pub(crate) const RESTORED_LOGS: &str = "minikafka-restored-logs";
/// The partition index of the *owner entry*, which records the log directory in which the marks were made.
/// The entry has the form of a mark, with the directory id in place of the topic id. That keeps the file
/// readable for release 0.6.0, which takes it for the mark of a log that it does not have, and drops it.
const OWNER_INDEX: PartitionIndex = PartitionIndex(-1);
/// The size limit of a file, which is enough for half a million replicas.
const MAX_BYTES: usize = 16 << 20;

/// A set of marked logs, and the file that stores it. Changes reach the file with [`MarkedLogs::save`].
#[derive(Debug, Default)]
pub(crate) struct MarkedLogs {
    path: PathBuf,
    /// The logs that are marked now.
    partitions: BTreeSet<TopicPartition>,
    /// What the file lists, or `None` if it is damaged.
    stored: Option<BTreeSet<TopicPartition>>,
    /// The entry with [`OWNER_INDEX`], if the marks are bound to a directory.
    owner: Option<TopicPartition>,
    /// The owner entry in the file, if it differs from `owner` because the directory's id has changed.
    foreign_owner: Option<TopicPartition>,
}

impl MarkedLogs {
    /// Reads the file `name` of the log directory `dir`. A missing file means no marks.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<MarkedLogs, LogError> {
        let path = dir.join(name);
        let stored = if disk.exists(&path).map_err(io_error(DiskOp::List, dir))? {
            checked_line::read_up_to(disk, &path, MAX_BYTES)?.and_then(|line| decode(&line))
        } else {
            Some(BTreeSet::new())
        };
        Ok(MarkedLogs {
            path,
            partitions: stored.clone().unwrap_or_default(),
            stored,
            owner: None,
            foreign_owner: None,
        })
    }

    /// Binds the marks to `directory`, the id in `meta.properties`. Marks that were made under another id
    /// keep that id as their `foreign_owner`.
    pub(crate) fn bind_to(&mut self, directory: DirectoryId) {
        let own = TopicPartition { topic: TopicId(directory.0), partition: OWNER_INDEX };
        let stored = self.partitions.iter().copied().find(|at| at.partition == OWNER_INDEX);
        self.partitions.retain(|at| at.partition != OWNER_INDEX);
        self.owner = Some(own);
        self.foreign_owner = stored.filter(|stored| *stored != own);
    }

    /// Drops the marks if they were made under another directory id. That happens when an operator copies a
    /// broker's previous directory into its new one, which replaces `meta.properties` but leaves this file:
    ///
    /// 1. Three brokers start on new volumes, and mark their logs as new.
    /// 2. They are stopped, and get their data with `cp -a old/. new`.
    /// 3. Every log is complete. With the marks, the leaders would wait for data that is already there.
    pub(crate) fn drop_if_foreign(&mut self) {
        if self.foreign_owner.take().is_some() {
            self.partitions.clear();
        }
    }

    /// Whether the file is damaged, so that it is unknown which logs were marked.
    pub(crate) fn is_damaged(&self) -> bool {
        self.stored.is_none()
    }

    pub(crate) fn contains(&self, at: TopicPartition) -> bool {
        self.partitions.contains(&at)
    }

    pub(crate) fn extend(&mut self, partitions: &BTreeSet<TopicPartition>) {
        self.partitions.extend(partitions);
    }

    pub(crate) fn retain(&mut self, is_marked: impl FnMut(&TopicPartition) -> bool) {
        self.partitions.retain(is_marked);
    }

    /// Whether the next start would find every current mark. That is true of a damaged file too, because the
    /// start then marks all logs.
    pub(crate) fn is_durable(&self) -> bool {
        self.stored.as_ref().is_none_or(|stored| stored.is_superset(&self.partitions))
    }

    /// Writes the file if the list has changed, or removes the file if the list is empty.
    pub(crate) fn save(&mut self, disk: &dyn Disk) -> Result<(), LogError> {
        let mut listed = self.partitions.clone();
        if listed.is_empty() {
            self.foreign_owner = None;
        } else {
            listed.extend(self.foreign_owner.or(self.owner));
        }
        if self.stored.as_ref() == Some(&listed) {
            return Ok(());
        }

        let path = &self.path;
        if !listed.is_empty() {
            let entries = listed.iter().map(|at| format!("{}:{}", at.topic, at.partition));
            let bytes = checked_line::encode(&entries.collect::<Vec<_>>().join(" "));
            FileWrite { path: path.clone(), bytes }.run(disk)?;
        } else if disk.exists(path).map_err(io_error(DiskOp::List, path))? {
            disk.remove_file(path).map_err(io_error(DiskOp::Remove, path))?;
        }
        self.stored = Some(listed);
        Ok(())
    }
}

/// Parses `TOPIC_ID:PARTITION` entries, separated by spaces.
fn decode(line: &str) -> Option<BTreeSet<TopicPartition>> {
    let decode_entry = |entry: &str| {
        let (topic, index) = entry.split_once(':')?;
        Some(TopicPartition {
            topic: TopicId(topic.parse().ok()?),
            partition: PartitionIndex(index.parse().ok()?),
        })
    };
    line.split(' ').map(decode_entry).collect()
}

#[cfg(test)]
mod tests {
    use minikafka_model::Uuid;
    use minikafka_storage::{SimDisk, SimFault};

    use super::*;

    #[test]
    fn marks_lapse_with_the_directorys_id_and_not_otherwise() {
        let disk = SimDisk::new();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let at = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex::ZERO };
        let start_as = |id, is_copy| {
            let mut logs = MarkedLogs::read(&disk, dir, NEW_LOGS).unwrap();
            logs.bind_to(DirectoryId(Uuid(id)));
            if is_copy {
                logs.drop_if_foreign();
            }
            logs.save(&disk).unwrap();
            logs
        };

        // As release 0.6.0 writes them, without an id.
        let mut unbound = MarkedLogs::read(&disk, dir, NEW_LOGS).unwrap();
        unbound.extend(&[at].into());
        unbound.save(&disk).unwrap();

        assert!(start_as(1, false).contains(at));
        assert!(start_as(1, true).contains(at));
        assert!(start_as(2, false).contains(at));
        assert!(!start_as(2, true).contains(at));
        assert!(!disk.exists(&dir.join(NEW_LOGS)).unwrap());
    }

    #[test]
    fn the_marks_of_many_logs_outlast_a_full_disk_and_a_restart() {
        let disk = SimDisk::new();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let restart = || MarkedLogs::read(&disk, dir, SUPERSEDED_LOGS).unwrap();
        let at = |index| TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex(index) };

        let mut logs = restart();
        logs.extend(&(0..10_000).map(at).collect());
        disk.set_exhausted(Some(SimFault::NoSpace));
        assert!(logs.save(&disk).is_err() && !logs.is_durable());
        disk.set_exhausted(None);
        logs.save(&disk).unwrap();
        assert!(logs.is_durable() && restart().contains(at(9999)));

        disk.flip_bit(&logs.path, 5, 0).unwrap();
        assert!(restart().is_damaged());
        logs.retain(|_| false);
        logs.save(&disk).unwrap();
        assert!(!disk.exists(&logs.path).unwrap());
    }
}
