//! Stores a set of logs that are in doubt, so that a restart does not make them look ordinary.
//!
//! Each log stays in its file until it is in sync, or has been compared with all other replicas.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use minikafka_model::{PartitionIndex, TopicId, TopicPartition};
use minikafka_storage::{Disk, DiskOp, FileWrite, LogError};

use crate::checked_line;
use crate::io_error::io_error;

/// The logs that are older than what the broker has since had in another directory. The metadata marks a former
/// directory only until its broker is unfenced.
pub(crate) const SUPERSEDED_LOGS: &str = "minikafka-superseded-logs";
/// The logs that the broker has started without.
pub(crate) const NEW_LOGS: &str = "minikafka-new-logs";
/// Enough for half a million replicas.
const MAX_BYTES: usize = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct MarkedLogs {
    path: PathBuf,
    /// The logs that are marked now.
    partitions: BTreeSet<TopicPartition>,
    /// What the file lists, or `None` if it is damaged.
    stored: Option<BTreeSet<TopicPartition>>,
}

impl MarkedLogs {
    /// Reads the file `name` of the log directory `dir`. Without it there are no marks.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, name: &str) -> Result<MarkedLogs, LogError> {
        let path = dir.join(name);
        let stored = if disk.exists(&path).map_err(io_error(DiskOp::List, dir))? {
            checked_line::read_up_to(disk, &path, MAX_BYTES)?.and_then(|line| decode(&line))
        } else {
            Some(BTreeSet::new())
        };
        Ok(MarkedLogs { path, partitions: stored.clone().unwrap_or_default(), stored })
    }

    /// Whether the file cannot be read, so that any log may be marked.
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

    /// Whether the next start would find every mark. A damaged file counts, because it marks all logs.
    pub(crate) fn is_durable(&self) -> bool {
        self.stored.as_ref().is_none_or(|stored| stored.is_superset(&self.partitions))
    }

    /// Writes the file if the list has changed, or removes it with the last entry.
    pub(crate) fn save(&mut self, disk: &dyn Disk) -> Result<(), LogError> {
        if self.stored.as_ref() == Some(&self.partitions) {
            return Ok(());
        }

        let path = &self.path;
        if !self.partitions.is_empty() {
            let entries = self.partitions.iter().map(|at| format!("{}:{}", at.topic, at.partition));
            let bytes = checked_line::encode(&entries.collect::<Vec<_>>().join(" "));
            FileWrite { path: path.clone(), bytes }.run(disk)?;
        } else if disk.exists(path).map_err(io_error(DiskOp::List, path))? {
            disk.remove_file(path).map_err(io_error(DiskOp::Remove, path))?;
        }
        self.stored = Some(self.partitions.clone());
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
