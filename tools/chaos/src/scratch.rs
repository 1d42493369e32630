//! Scratch topics, which are created for a single severe fault and check what survives it.
//!
//! Most faults destroy data on only one node at a time, so every topic must recover from them. A fault that
//! goes further, such as damaging two replicas, may leave a partition unavailable for good. It therefore gets
//! a topic of its own, for which only two rules are checked:
//!
//! - No node deletes the last intact copy of a committed record. A copy in a directory that a broker has
//!   renamed to set it aside still counts.
//! - No offset of a committed record is assigned to a new record.
//!
//! Both rules are waived if the topic allows unclean elections and its leader was fenced, because an unclean
//! election may then have been needed. After a power loss of all nodes, they cover only the records that were
//! written with `flush.messages=1`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use minikafka_client::{ConfigChange, ConfigResource, ErrorCode, NewTopic, Offset, Record};
use minikafka_cluster::Node;

use crate::damage::files_with_suffix;
use crate::error::Error;
use crate::health::{Monitor, Pending, Snapshot, poll, require};
use crate::replica_log::salvage;
use crate::workload::accepted;

/// Small segments, so that a repair takes several fetches.
const CONFIGS: [(&str, &str); 3] = [
    ("internal.segment.bytes", "100000"),
    ("retention.ms", "-1"),
    ("unclean.leader.election.enable", "false"),
];
/// How long to keep looking for a record's copy. A scan of the disks can miss one while a broker renames its
/// directory.
const COPY_TIMEOUT: Duration = Duration::from_secs(2);
const COPY_ATTEMPTS: u32 = 10;
/// The unit in which `stat` counts the blocks of a file.
const BLOCK_BYTES: u64 = 512;
/// The timeout of a write to a partition whose repair is blocked, and which may therefore never accept it.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The records to write to each partition: how many, how large, and how many in a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Records {
    pub(crate) count: u64,
    pub(crate) bytes: usize,
    pub(crate) per_batch: usize,
}

impl Records {
    pub(crate) const fn small(count: u64) -> Self {
        Self { count, bytes: 500, per_batch: 20 }
    }

    /// The size of a batch, with an allowance for the header of each record and for that of the batch.
    fn batch_bytes(self) -> usize {
        self.per_batch * (self.bytes + 16) + 100
    }
}

/// A record's partition, its offset, and the number at the start of its value.
type WrittenRecord = (i32, Offset, u64);

/// A scratch topic, with the records that must survive in it.
pub(crate) struct Scratch<'a> {
    monitor: &'a Monitor<'a>,
    pub(crate) name: String,
    partitions: i32,
    /// How many records were sent. Each value begins with its record's number in this count.
    sent: u64,
    /// The committed records that must still have a copy.
    required: BTreeSet<WrittenRecord>,
    /// The end offset of each partition's committed records. No lower offset may be assigned again.
    committed_ends: BTreeMap<i32, Offset>,
    /// The violations of the first rule: each has the number of records without a copy, and a description.
    deleted: Vec<(u64, String)>,
    /// The violations of the second rule: each has the number of reused offsets, and a description.
    reused: Vec<(u64, String)>,
}

impl<'a> Scratch<'a> {
    /// Creates the topic `scratch-{number}`. `assignment` has the replicas of each partition.
    pub(crate) async fn create(
        monitor: &'a Monitor<'a>,
        number: u32,
        assignment: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> Result<Self, Error> {
        let name = format!("scratch-{number}");
        monitor.recorder.lock().scratch.insert(name.clone());
        let configs: BTreeMap<_, _> = CONFIGS.iter().chain(configs).copied().collect();
        let topic = configs.into_iter().fold(NewTopic::new(&name), |it, (key, value)| it.config(key, value));
        let request =
            [(0..).zip(assignment).fold(topic, |it, (index, ids)| it.assign(index, ids.iter().copied()))];
        let already_done = Some(ErrorCode::TopicAlreadyExists);
        poll(monitor.timeout, async || {
            accepted(monitor.admin.create_topics(&request, false).await, already_done)
        })
        .await?;
        let partitions = assignment.len() as i32;
        Ok(Self {
            monitor,
            name,
            partitions,
            sent: 0,
            required: BTreeSet::new(),
            committed_ends: BTreeMap::new(),
            deleted: Vec::new(),
            reused: Vec::new(),
        })
    }

    /// Writes to some partitions with `acks=all`. Every record must be acknowledged, and must keep a copy
    /// from then on.
    pub(crate) async fn fill(&mut self, partitions: &[i32], records: Records) -> Result<(), Error> {
        let timeout = self.monitor.timeout;
        let written = self.write(partitions, records, "all", timeout).await?;
        if written.len() < partitions.len() * records.count as usize {
            return Err(Error::NotRecovered { timeout, reason: format!("{} takes no writes", self.name) });
        }
        for (partition, offset, number) in written {
            self.required.insert((partition, offset, number));
            let end = self.committed_ends.entry(partition).or_insert(offset);
            *end = offset.next().max(*end);
        }
        Ok(())
    }

    /// Writes to some partitions, and returns the records that were acknowledged in time. Unlike with
    /// [`Self::fill`], the cluster need not keep them.
    pub(crate) async fn write(
        &mut self,
        partitions: &[i32],
        records: Records,
        acks: &str,
        timeout: Duration,
    ) -> Result<Vec<WrittenRecord>, Error> {
        let timeout_ms = timeout.as_millis().min(i32::MAX as u128);
        let client = self.monitor.workload.client(&[
            ("acks", acks),
            ("batch.size", &records.batch_bytes().to_string()),
            ("delivery.timeout.ms", &(timeout_ms + 500).to_string()),
            ("enable.idempotence", if acks == "all" { "true" } else { "false" }),
            ("linger.ms", "500"),
            ("request.timeout.ms", &timeout_ms.min(5000).to_string()),
        ])?;
        let producer = client.producer();

        let mut written = Vec::new();
        let write = async {
            let mut deliveries = Vec::new();
            for partition in (0..records.count).flat_map(|_| partitions.iter().copied()) {
                self.sent += 1;
                let mut value = self.sent.to_be_bytes().to_vec();
                value.resize(records.bytes, b'.');
                let delivery = producer.send(Record::to(&*self.name).partition(partition).value(value)).await;
                deliveries.extend(delivery.ok().map(|delivery| (partition, self.sent, delivery)));
            }

            // The flush gives up early, to leave time for collecting what was acknowledged.
            let _ = tokio::time::timeout(timeout.mul_f64(0.9), producer.flush()).await;
            for (partition, number, delivery) in deliveries {
                if let Some(offset) = delivery.await.ok().and_then(|stored| stored.offset) {
                    written.push((partition, offset, number));
                }
            }
        };
        let _ = tokio::time::timeout(timeout, write).await;
        Ok(written)
    }

    /// Sends one request to set a config, or to remove it if `value` is `None`.
    pub(crate) async fn try_configure(&self, key: &str, value: Option<&str>) -> Result<(), Pending> {
        let change = value.map_or(ConfigChange::Unset, |value| ConfigChange::Set(value.to_owned()));
        let resource = ConfigResource::Topic(self.name.clone());
        Ok(self.monitor.admin.alter_configs(&resource, &[(key.to_owned(), change)], false).await?)
    }

    pub(crate) async fn configure(&self, key: &str, value: Option<&str>) -> Result<(), Error> {
        poll(self.monitor.timeout, async || self.try_configure(key, value).await).await
    }

    /// Fails unless every partition has a leader, a full ISR and no repair.
    pub(crate) async fn check_health(&self, snapshot: &Snapshot) -> Result<(), Pending> {
        let view = self.monitor.admin.describe_all_topics().await?;
        let topic =
            view.topics.get(&self.name).ok_or_else(|| Pending(format!("{} is unknown", self.name)))?;
        topic.partitions.values().try_for_each(|partition| snapshot.check_partition(&self.name, partition))
    }

    pub(crate) async fn wait_until_healthy(&self) -> Result<(), Error> {
        let Monitor { cluster, timeout, .. } = self.monitor;
        poll(*timeout, async || self.check_health(&Snapshot::fetch(cluster).await?).await).await
    }

    /// A node's directories of a partition: the current one, and those that were renamed.
    pub(crate) fn directories(&self, node: &Node, partition: i32) -> Vec<PathBuf> {
        let name = format!("{}-{partition}", self.name);
        let mut paths = files_with_suffix(&node.data, "").unwrap_or_default();
        paths.retain(|path| path.file_stem().is_some_and(|stem| *stem == *name));
        paths
    }

    /// The files in a node's [`Self::directories`] of a partition.
    pub(crate) fn files(&self, node: &Node, partition: i32) -> impl Iterator<Item = PathBuf> {
        let directories = self.directories(node, partition).into_iter();
        directories.flat_map(|directory| files_with_suffix(&directory, "").unwrap_or_default())
    }

    /// The intact records on all disks. Files that a node is about to remove do not count.
    fn records_on_disk(&self) -> BTreeSet<WrittenRecord> {
        let mut copies = BTreeSet::new();
        let nodes = self.monitor.cluster.nodes().iter();
        for (node, partition) in nodes.flat_map(|node| (0..self.partitions).map(move |index| (node, index))) {
            for path in self.files(node, partition) {
                let name = path.strip_prefix(&node.data).unwrap_or(&path).to_string_lossy();
                let holds_records = name.contains(".log") || name.ends_with(".torn");
                let is_being_deleted = name.contains("-delete/") || name.ends_with(".deleted");
                if holds_records && !is_being_deleted {
                    salvage(fs::read(&path).unwrap_or_default().into(), |record| {
                        let number = record.value.as_deref().and_then(<[u8]>::first_chunk);
                        copies.extend(
                            number.map(|bytes| (partition, record.offset, u64::from_be_bytes(*bytes))),
                        );
                    });
                }
            }
        }
        copies
    }

    /// Stops requiring the records whose last copy a fault has just destroyed.
    pub(crate) fn forget_destroyed(&mut self) {
        let copies = self.records_on_disk();
        self.required.retain(|record| copies.contains(record));
    }

    /// Stops requiring the records that the operator is about to delete.
    pub(crate) fn forget_before(&mut self, end: Offset) {
        self.required.retain(|(_, offset, _)| *offset >= end);
    }

    /// Reports the committed records that have no copy left.
    pub(crate) async fn check_copies(&mut self) {
        let mut missing = self.required.clone();
        for _ in 0..COPY_ATTEMPTS {
            missing = &missing - &self.records_on_disk();
            if missing.is_empty() {
                return;
            }
            tokio::time::sleep(COPY_TIMEOUT / COPY_ATTEMPTS).await;
        }
        if let (Some((partition, first, _)), Some((_, last, _))) = (missing.first(), missing.last()) {
            let text = format!("{}-{partition}: no disk has the records from {first} to {last}", self.name);
            self.deleted.push((missing.len() as u64, text));
        }
        self.required = &self.required - &missing;
    }

    /// Appends a record to each partition, and reports it if it gets the offset of an earlier committed
    /// record. Every partition must accept the write, unless `blocked` says that a repair is blocked.
    pub(crate) async fn check_offsets(&mut self, blocked: bool) -> Result<(), Error> {
        let partitions: Vec<i32> = (0..self.partitions).collect();
        let timeout = if blocked { PROBE_TIMEOUT } else { self.monitor.timeout };
        let written = self.write(&partitions, Records::small(1), "1", timeout).await?;
        for (partition, offset, _) in &written {
            if let Some(end) = self.committed_ends.get(partition).filter(|end| offset < *end) {
                let text =
                    format!("{}-{partition}: a write got offset {offset} of {end} committed", self.name);
                self.reused.push((end.0.abs_diff(offset.0), text));
            }
        }
        if !blocked && written.len() < partitions.len() {
            return Err(Error::NotRecovered { timeout, reason: format!("{} takes no writes", self.name) });
        }
        Ok(())
    }

    /// Sends one request to delete the topic.
    pub(crate) async fn try_delete(&self) -> Result<(), Pending> {
        let response = self.monitor.admin.delete_topics([&self.name]).await;
        accepted(response, Some(ErrorCode::UnknownTopicOrPartition))
    }

    pub(crate) fn has_findings(&self) -> bool {
        !self.deleted.is_empty() || !self.reused.is_empty()
    }

    /// Drops the findings, because the loss was allowed.
    pub(crate) fn discard_findings(&mut self) {
        self.deleted.clear();
        self.reused.clear();
    }

    /// Deletes the topic. If a rule was violated, it keeps the topic instead, because its files are evidence.
    pub(crate) async fn finish(self) -> Result<(), Error> {
        if !self.has_findings() {
            poll(self.monitor.timeout, async || self.try_delete().await).await?;
            self.monitor.recorder.lock().scratch.remove(&self.name);
        }
        Ok(())
    }

    /// Removes a node's stray directories of the first partition. A broker sets a partition aside as a stray
    /// if it restarted and never saw the topic's deletion.
    pub(crate) fn delete_strays(&self, node: &Node) {
        let strays =
            self.directories(node, 0).into_iter().filter(|it| it.to_string_lossy().ends_with("-stray"));
        strays.for_each(|directory| drop(fs::remove_dir_all(directory)));
    }

    /// Fails while a node has more than `limit` bytes of the first partition.
    pub(crate) fn check_size(&self, node: &Node, limit: u64) -> Result<(), Pending> {
        let size: u64 =
            self.files(node, 0).filter_map(|path| Some(path.metadata().ok()?.blocks() * BLOCK_BYTES)).sum();
        require(
            size <= limit,
            format_args!("{node} does not free its disk: {}-0 has {size} bytes", self.name),
        )
    }
}

/// Adds the findings to the verdict, also if the run ends early.
impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        let verdict = &mut self.monitor.recorder.lock().verdict;
        self.deleted.iter().for_each(|(count, text)| verdict.deleted_copies.add(*count, text));
        self.reused.iter().for_each(|(count, text)| verdict.reused_offsets.add(*count, text));
    }
}
