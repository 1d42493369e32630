//! Reads records below the high watermark for consumers.
//!
//! A read has two phases. Under its lock, the replica validates the fetch and returns a *plan* of what to
//! read. The plan then runs without the lock, so that the disk read delays no append. A partition with a slow
//! disk is read on another thread instead (`background_read.rs`).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use minikafka_model::{LeaderEpoch, Offset, TopicPartition};
use minikafka_node::IoKind;
use minikafka_replication::{AvailableBytes, Bounds, ConsumerFetchResult, Isolation, NotServed, ReadPlan};
use minikafka_storage::{LogError, ReadStop};

use super::read_request::{ReadRequest, ReadResult};
use super::replicas::ReplicaManager;
use super::watcher::{PartitionWatcher, lock_if_quick};
use crate::partition::{Partition, ReplicaGuard};

/// The offsets of a partition that a response reports.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogOffsets {
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) last_stable: Offset,
}

impl LogOffsets {
    pub(crate) fn new(bounds: Bounds, last_stable: Offset) -> LogOffsets {
        LogOffsets { log_start: bounds.log_start, high_watermark: bounds.high_watermark, last_stable }
    }

    /// The offset below which a consumer with this isolation level may read.
    pub(crate) fn readable_end(self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadCommitted => self.last_stable,
            Isolation::ReadUncommitted => self.high_watermark,
        }
    }
}

/// What a read of one partition would find.
#[derive(Debug)]
pub(crate) enum Inspection {
    /// There are no records to read until the watcher reports a change.
    Idle(LogOffsets),
    /// There are records to read. `recent_size` is their size if they are near the log end and so very likely
    /// in memory. See [`ReadPlan::recent_size`].
    Readable { recent_size: Option<usize> },
    /// The result is known already: an error, a divergence, or what a background read has found so far.
    Read(ReadResult),
}

/// The replica's decision about a fetch, and its last stable offset at that moment.
struct PlannedRead {
    result: ConsumerFetchResult,
    last_stable: Offset,
    has_lost_tail: bool,
}

impl ReplicaManager {
    /// Checks a fetch, counts its new bytes and watches the partition, without reading the records.
    pub(crate) fn inspect(
        &self,
        request: &ReadRequest,
        available: &mut AvailableBytes,
        watcher: &mut PartitionWatcher,
    ) -> Inspection {
        let Some(hosted) = self.partitions.get(request.at) else {
            return Inspection::Read(ReadResult::NotHosted);
        };
        let Some(mut locked) = lock_for_read(&hosted, request) else {
            watcher.poll(request.at);
            *available = AvailableBytes::Uncounted;
            return Inspection::Read(self.read_in_background(&hosted, request));
        };

        if let Some(bounds) = locked.replica.bounds() {
            // Watching the high watermark suffices for `read_committed` too, because the last stable offset
            // moves only with it.
            watcher.park_locked(&hosted, &mut locked, bounds.high_watermark);
        }

        match plan_read(locked, request) {
            PlannedRead { result: ConsumerFetchResult::Empty { bounds }, last_stable, .. } => {
                Inspection::Idle(LogOffsets::new(bounds, last_stable))
            }
            PlannedRead { result: ConsumerFetchResult::Read { plan, .. }, .. } => {
                available.update(&plan);
                Inspection::Readable { recent_size: plan.recent_size() }
            }
            failed => Inspection::Read(self.run_plan(&hosted, failed, request)),
        }
    }

    /// Reads without waiting for new records. A partition with a slow disk may be read in the background.
    pub(crate) fn read(&self, request: &ReadRequest) -> ReadResult {
        let Some(hosted) = self.partitions.get(request.at) else { return ReadResult::NotHosted };
        match lock_for_read(&hosted, request) {
            Some(locked) => self.execute_read(&hosted, locked, request),
            None => self.read_in_background(&hosted, request),
        }
    }

    /// Whether [`ReplicaManager::read`] would load a segment's indexes on the calling thread.
    pub(crate) fn must_load_indexes(&self, request: &ReadRequest) -> bool {
        let Some(hosted) = self.partitions.get(request.at) else { return false };
        let Some(locked) = lock_for_read(&hosted, request) else { return false };
        locked.replica.log().is_some_and(|log| log.reader().must_load_indexes(request.params.position))
    }

    /// Plans a read under the replica's lock, and runs it after releasing the lock.
    pub(super) fn execute_read(
        &self,
        hosted: &Arc<Partition>,
        locked: ReplicaGuard<'_>,
        request: &ReadRequest,
    ) -> ReadResult {
        self.run_plan(hosted, plan_read(locked, request), request)
    }

    /// Reads the planned records, if any. The consumers of one partition share a cache of the log end.
    fn run_plan(
        &self,
        hosted: &Arc<Partition>,
        PlannedRead { result, last_stable, has_lost_tail }: PlannedRead,
        request: &ReadRequest,
    ) -> ReadResult {
        let run = |plan: ReadPlan| {
            let has_other_consumers = hosted.watchers.load(Ordering::Relaxed) > 1;
            if has_other_consumers {
                self.shared_reads.with_cache(|cache| plan.run(request.isolation, Some(cache)))
            } else {
                plan.run(request.isolation, None)
            }
        };

        let without_records = |bounds, stop| ReadResult::Records {
            records: Vec::new(),
            aborted: Vec::new(),
            stop,
            bounds,
            last_stable,
            has_lost_tail,
        };
        let limit = request.params.limit;

        match result {
            ConsumerFetchResult::Read { bounds, .. } if limit.max_bytes == 0 && !limit.at_least_one => {
                without_records(bounds, ReadStop::SizeLimit)
            }
            ConsumerFetchResult::Read { plan, bounds } => match run(plan) {
                Ok((read, aborted)) => ReadResult::Records {
                    records: read.batches.into_iter().map(shrink_buffer).collect(),
                    aborted,
                    stop: read.stop,
                    bounds,
                    last_stable,
                    has_lost_tail,
                },
                Err(error) => self.client_read_failed(hosted, request.at, &error),
            },
            ConsumerFetchResult::Empty { bounds } => without_records(bounds, ReadStop::End),
            ConsumerFetchResult::Diverging(divergence, bounds) => {
                ReadResult::Diverging { divergence, bounds, last_stable }
            }
            ConsumerFetchResult::OutOfRange(_) => ReadResult::OutOfRange,
            ConsumerFetchResult::Refused(refused) => ReadResult::Refused(refused),
        }
    }

    /// Whether this broker has led the partition without a gap from `epoch` on.
    pub(crate) fn has_led_since(&self, at: TopicPartition, epoch: LeaderEpoch) -> bool {
        self.get(at).and_then(|hosted| hosted.summary().leader_since).is_some_and(|since| since <= epoch)
    }

    /// Whether the local replica may lack committed records at its end.
    pub(crate) fn has_lost_tail(&self, at: TopicPartition) -> bool {
        self.get(at).is_some_and(|hosted| hosted.summary().has_lost_tail)
    }

    /// Reports a failed read: damage starts a repair, and a disk error takes the directory offline.
    pub(crate) fn read_failed(&self, hosted: &Arc<Partition>, error: &LogError) {
        self.logs.replica_error(self, hosted, error);
    }

    /// Reports a client's failed read, and returns the result for that client.
    ///
    /// Clients silently retry KAFKA_STORAGE_ERROR, which is right if another replica is about to take over.
    /// If the log is damaged and no other replica can be elected, they would retry forever, so they get
    /// CORRUPT_MESSAGE instead.
    pub(crate) fn client_read_failed(
        &self,
        hosted: &Arc<Partition>,
        at: TopicPartition,
        error: &LogError,
    ) -> ReadResult {
        self.read_failed(hosted, error);

        let is_damage = matches!(error, LogError::Unreadable(_) | LogError::Damaged { .. });
        if is_damage && hosted.summary().leader_since.is_some() && !self.has_other_candidate(at) {
            ReadResult::Corrupt
        } else {
            ReadResult::Refused(NotServed::Offline)
        }
    }

    /// Whether a broker other than the leader could be elected now.
    fn has_other_candidate(&self, at: TopicPartition) -> bool {
        let image = self.metadata.image();
        let Some(state) = image.partition(at) else { return true };
        let mut others = state.isr.iter().chain(&state.elr).filter(|id| Some(**id) != state.leader);
        others.any(|id| image.broker(*id).is_some_and(|broker| !broker.fenced))
    }
}

/// Frees the rest of the buffer that the records were read into, if it is large.
///
/// A read fills a buffer up to its size limit, and then drops an incomplete last batch and the batches that
/// the consumer may not see. Without shrinking, a response could hold a megabyte for each small batch, and
/// the response memory budget would not count it. The buffer shrinks if the unused part exceeds a quarter of
/// the records' size.
fn shrink_buffer(records: Bytes) -> Bytes {
    match records.try_into_mut() {
        Ok(buffer) if buffer.capacity() - buffer.len() > buffer.len() / 4 => {
            Vec::from(buffer).into_boxed_slice().into()
        }
        Ok(buffer) => buffer.freeze(),
        // The tail cache shares only buffers that were read to their exact size.
        Err(shared) => shared,
    }
}

/// Locks the replica for a read. Returns `None` if the partition must be read in the background.
///
/// Only a fetch without other partitions may wait for a slow disk, because it delays nothing else. Even that
/// fetch does not wait if too many threads wait for the lock already (`is_crowded`), or if the partition's
/// reads are slow and a slow disk operation is in progress.
fn lock_for_read<'a>(hosted: &'a Partition, request: &ReadRequest) -> Option<ReplicaGuard<'a>> {
    let is_busy = hosted.is_crowded() || (hosted.slow_time(IoKind::Read).is_some() && hosted.is_stalled());
    if request.is_alone && !is_busy { Some(hosted.lock()) } else { lock_if_quick(hosted) }
}

/// Asks the replica to validate the fetch and plan the read, and then releases the replica's lock.
fn plan_read(locked: ReplicaGuard<'_>, request: &ReadRequest) -> PlannedRead {
    let result = locked.replica.consumer_fetch(&request.params, request.isolation);
    let last_stable = locked.replica.last_stable_offset().unwrap_or(Offset::ZERO);
    let has_lost_tail = locked.replica.has_lost_tail();
    drop(locked);
    PlannedRead { result, last_stable, has_lost_tail }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_little_more_memory_than_their_size() {
        for (size, capacity) in [(100, 100), (700_000, 700_000), (990_000, 1_000_000)] {
            let records = Bytes::from(vec![7; 1_000_000]).slice(..size);
            let kept = shrink_buffer(records).try_into_mut().expect("nothing shares the buffer");
            assert_eq!((&kept[..], kept.capacity()), (&vec![7; size][..], capacity));
        }
    }
}
