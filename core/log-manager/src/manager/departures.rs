//! Removes the replicas that are no longer assigned to this broker, after a topic deletion or a reassignment.
//!
//! ```text
//! hosted --> leaving --+--> renamed to *-delete --> unlinked after file.delete.delay.ms
//!                      +--> renamed to *-stray, which only the operator removes
//! ```
//!
//! The rename frees the name for a new log. If it fails, or the replica still waits for a disk operation,
//! the directory stays in `leaving`, and log maintenance tries again.

use std::collections::BTreeSet;
use std::path::PathBuf;

use minikafka_metadata::Recovery;
use minikafka_model::{PartitionIndex, TopicPartition, Uuid};
use minikafka_storage::{CheckpointName, LogError};

use super::{Departure, Hosted, LogManager, Logs, lock};
use crate::event::LogEvent;
use crate::garbage::Garbage;
use crate::runtime::Runtime;

impl<H: Clone> LogManager<H> {
    /// Stops hosting these partitions, and renames their directories.
    pub(super) fn remove_replicas(
        &self,
        rt: &impl Runtime<Handle = H>,
        logs: &mut Logs<H>,
        partitions: &[TopicPartition],
    ) {
        if partitions.is_empty() {
            return;
        }

        rt.remove(partitions);
        for at in partitions {
            logs.uncreated.remove(at);
            if let Some(hosted) = logs.hosted.remove(at) {
                self.remove_replica(rt, logs, &hosted);
            }
            self.assert_consistent(logs, *at);
        }
        self.rename_leaving(rt, logs);
    }

    /// Ends one replica, forgets its state, and decides what becomes of its files.
    fn remove_replica(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>, hosted: &Hosted<H>) {
        hosted.remove(rt);
        let delay = hosted.settings.delete_delay();

        // With a name conflict, the directory of this name belongs to another topic.
        let has_directory = logs.name_conflicts.remove(&hosted.at).is_none();
        if has_directory {
            logs.closing.push(hosted.clone());
            // `Recovering` means that the leader came from an unclean election, and may lack records. A
            // reassignment to that leader completes all the same, so this log may be the last copy of those
            // records.
            let may_be_last_copy =
                logs.image.partition(hosted.at).is_some_and(|state| state.recovery == Recovery::Recovering);
            let departure = if may_be_last_copy { Departure::Stray } else { Departure::Delete(delay) };
            logs.leaving.entry(hosted.name()).or_insert(departure);
        }

        logs.being_added.remove(&hosted.at);
        logs.unhealthy.remove(&hosted.at);
        logs.unverified.remove(&hosted.at);
        lock(&self.repairs).remove(&hosted.at);

        // A repair in progress has set earlier logs aside.
        let topic_exists = logs.image.topic(hosted.at.topic).is_some();
        for path in logs.copying.remove(&hosted.at).unwrap_or_default().paths().cloned() {
            if topic_exists {
                // Nothing has shown that the remaining replicas have these records.
                logs.orphaned_copies.push(path);
            } else {
                self.discard(rt, delay, Garbage::Directory(path));
            }
        }
    }

    /// Renames the leaving directories that are no longer in use. Deleted logs and strays are each renamed in
    /// one batch, which shares the sync of the log directory and the checkpoint writes.
    pub(super) fn rename_leaving(&self, rt: &impl Runtime<Handle = H>, logs: &mut Logs<H>) {
        self.rename_orphaned_copies(rt, logs);

        logs.closing.retain(|hosted| rt.is_stalled(&hosted.handle));
        let in_use: BTreeSet<_> = logs.closing.iter().map(Hosted::name).collect();
        let mut deleted = Vec::new();
        let mut delays = Vec::new();
        let mut strays = Vec::new();
        for (name, departure) in logs.leaving.iter().filter(|(name, _)| !in_use.contains(name)) {
            match *departure {
                Departure::Delete(delay) => {
                    deleted.push(name.clone());
                    delays.push(delay);
                }
                Departure::Stray => strays.push(name.clone()),
            }
        }

        let results = self.store.directory.delete_partitions(&with_random_ids(rt, &deleted));
        for (index, path) in self.successful_renames(rt, results) {
            self.discard(rt, delays[index], Garbage::Directory(path));
            logs.leaving.remove(&deleted[index]);
        }

        if !strays.is_empty() {
            self.rename_strays(rt, logs, &strays);
        }
    }

    /// Renames the `*-damaged` directories of unassigned replicas to `*-stray`. Failures stay listed.
    fn rename_orphaned_copies(&self, rt: &impl Runtime, logs: &mut Logs<H>) {
        for copy in std::mem::take(&mut logs.orphaned_copies) {
            match self.store.keep_as_stray(&copy) {
                Ok(path) => {
                    let reason =
                        format!("{} belongs to no assigned replica and can be deleted", path.display());
                    rt.emit(LogEvent::FileSetAside { reason });
                }
                Err(error) => {
                    self.directory_error(rt, &error);
                    logs.orphaned_copies.push(copy);
                }
            }
        }
    }

    /// Renames these directories to `*-stray`, and reports each. Failures stay in `leaving`.
    fn rename_strays(&self, rt: &impl Runtime, logs: &mut Logs<H>, strays: &[CheckpointName]) {
        // Remove the checkpoint entries first. The next start would take an entry without a directory for a
        // lost log.
        let dropped = self.store.update_checkpoints(strays);
        let results = dropped.and_then(|()| self.store.directory.set_strays(&with_random_ids(rt, strays)));

        for (index, path) in self.successful_renames(rt, results) {
            let (topic, partition) = strays[index].clone();
            let path = path.display().to_string();
            rt.emit(LogEvent::StrayLog { topic, partition: partition.0, path });
            logs.leaving.remove(&strays[index]);
        }
    }

    /// Reports the failures among a batch of renames. Returns the index and new path of each success.
    fn successful_renames(
        &self,
        rt: &impl Runtime,
        results: Result<Vec<Result<PathBuf, LogError>>, LogError>,
    ) -> Vec<(usize, PathBuf)> {
        let report = |error: &LogError| self.directory_error(rt, error);
        let results = results.inspect_err(report).unwrap_or_default().into_iter().enumerate();
        results.filter_map(|(index, path)| Some((index, path.inspect_err(report).ok()?))).collect()
    }
}

/// Adds the id that makes each directory's new name unique.
fn with_random_ids<'a>(
    rt: &impl Runtime,
    names: &'a [CheckpointName],
) -> Vec<(&'a str, PartitionIndex, Uuid)> {
    names.iter().map(|(topic, partition)| (topic.as_str(), *partition, Uuid(rt.random()))).collect()
}
