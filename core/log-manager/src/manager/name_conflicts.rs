//! Keeps two topics out of one directory on a disk that ignores letter case, as a Mac's does.
//!
//! `Orders-0` and `orders-0` are the same directory there. The controller refuses the second topic if it
//! knows of such a disk. A replica that arrives anyway, for example by a reassignment, stays offline and
//! touches no file until the name is free.

use std::collections::BTreeMap;

use minikafka_metadata::Image;
use minikafka_model::{PartitionIndex, TopicPartition};
use minikafka_storage::{CheckpointName, KAFKA_METADATA_TOPIC, PartitionDir};

use super::{LogManager, Logs};
use crate::event::LogEvent;
use crate::runtime::Runtime;
use crate::store::Source;

/// The topic that owns each directory, by the partition's name in lower case.
#[derive(Debug)]
struct DirectoryOwners(BTreeMap<(String, PartitionIndex), String>);

impl DirectoryOwners {
    /// Starts with the metadata log's name taken, because a controller may use the same log directory.
    fn new() -> DirectoryOwners {
        let mut owners = DirectoryOwners(BTreeMap::new());
        owners.claim(KAFKA_METADATA_TOPIC, PartitionIndex::ZERO);
        owners
    }

    /// Gives a directory to `topic`, or returns the other topic that has it.
    fn claim(&mut self, topic: &str, partition: PartitionIndex) -> Option<&str> {
        let owner = self.0.entry((topic.to_ascii_lowercase(), partition)).or_insert_with(|| topic.to_owned());
        if owner == topic { None } else { Some(owner.as_str()) }
    }
}

impl<H: Clone> Logs<H> {
    /// The names in use: by hosted replicas, and by removed ones whose directories have not been renamed yet.
    fn directory_owners(&self) -> DirectoryOwners {
        let mut owners = DirectoryOwners::new();
        for hosted in self.hosted.values().filter(|hosted| !self.name_conflicts.contains_key(&hosted.at)) {
            owners.claim(&hosted.topic, hosted.at.partition);
        }
        for (topic, partition) in self.leaving.keys() {
            owners.claim(topic, *partition);
        }
        owners
    }

    /// Forgets the conflicts whose other topic has left the directory.
    pub(super) fn release_free_names(&mut self) {
        if self.name_conflicts.is_empty() {
            return;
        }

        // Of several replicas that wait for one name, the first claims it and the others keep waiting.
        let mut owners = self.directory_owners();
        let hosted = &self.hosted;
        self.name_conflicts.retain(|at, _| owners.claim(&hosted[at].topic, at.partition).is_some());
    }
}

impl<H: Clone> LogManager<H> {
    /// Whether this disk treats names that differ only in letter case as the same.
    pub fn ignores_case(&self) -> bool {
        self.store.ignores_case
    }

    /// Gives each directory that two topics have shared back to the topic whose exact name it has. In
    /// releases up to 0.3.0, the second topic wrote its own id into the directory, and the next start took
    /// the records of the first topic for a stray log.
    pub(super) fn reclaim_shared_directories(
        &self,
        rt: &impl Runtime,
        image: &Image,
        found: &mut BTreeMap<CheckpointName, PartitionDir>,
    ) {
        if !self.ignores_case() {
            return;
        }

        for dir in found.values_mut() {
            let Some(labelled) = dir.topic_id.and_then(|id| image.topic_name(id)) else { continue };
            let is_shared = **labelled != dir.topic && labelled.eq_ignore_ascii_case(&dir.topic);
            if !is_shared {
                continue;
            }
            let Some(owner) = image.topic_id(&dir.topic) else { continue };

            // If this fails, the next start does it again.
            if let Err(error) = self.store.directory.write_topic_id(&dir.path, owner) {
                self.directory_error(rt, &error);
            }
            dir.topic_id = Some(owner);
            let reason = format!("The log was shared with topic {labelled}, and may hold records of both");
            rt.emit(LogEvent::LogRecovered { topic: dir.topic.clone(), partition: dir.partition.0, reason });
        }
    }

    /// Records which of the logs that are about to be opened would get the directory of another topic.
    pub(super) fn find_name_conflicts(
        &self,
        rt: &impl Runtime,
        logs: &mut Logs<H>,
        sources: &[(TopicPartition, Source)],
    ) {
        if !self.ignores_case() {
            return;
        }

        let mut owners = logs.directory_owners();
        // A directory that exists belongs to the topic whose exact name it has, so existing logs claim first.
        let (existing, new): (Vec<_>, Vec<_>) =
            sources.iter().partition(|(_, source)| matches!(source, Source::Existing(_)));
        for (at, _) in existing.into_iter().chain(new) {
            let Some(topic) = logs.image.topic_name(at.topic) else { continue };
            let Some(owner) = owners.claim(topic, at.partition) else { continue };

            let reason = format!(
                "the disk of {} ignores letter case, and the directory {owner}-{} belongs to topic {owner}. Delete \
                 one of the two topics, or move this replica to another broker",
                self.store.directory.path().display(),
                at.partition
            );
            logs.name_conflicts.insert(*at, reason.clone());
            rt.emit(LogEvent::DirectoryNameTaken {
                topic: topic.to_string(),
                partition: at.partition.0,
                reason,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_belongs_to_the_first_spelling() {
        let mut owners = DirectoryOwners::new();
        assert_eq!(owners.claim("orders", PartitionIndex(0)), None);
        assert_eq!(owners.claim("Orders", PartitionIndex(0)), Some("orders"));
        assert_eq!(owners.claim("orders", PartitionIndex(0)), None);
        assert_eq!(owners.claim("Orders", PartitionIndex(1)), None);
        assert_eq!(owners.claim("__Cluster_Metadata", PartitionIndex(0)), Some("__cluster_metadata"));
    }
}
