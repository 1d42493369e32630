//! Reads records below the high watermark for consumers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use minikafka_model::batch::split_batches;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use minikafka_node::IoKind;
use minikafka_replication::{
    AvailableBytes, Bounds, ConsumerFetch, ConsumerFetchResult, Divergence, Isolation, NotServed, ReadLimit,
    ReadPlan,
};
use minikafka_storage::{AbortedTransaction, LogError, ReadStop};

use super::replicas::ReplicaManager;
use super::watcher::{PartitionWatcher, lock_if_quick};
use crate::error_code::HasErrorCode;
use crate::partition::{Partition, ReplicaGuard};

/// One partition of a consumer's fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadRequest {
    pub(crate) at: TopicPartition,
    pub(crate) params: ConsumerFetch,
    pub(crate) isolation: Isolation,
    /// Whether the fetch has no other partition, so that it can wait for a slow disk.
    pub(crate) is_alone: bool,
}

/// The result of reading one partition.
#[derive(Debug, Clone)]
pub(crate) enum ReadResult {
    /// Zero or more batches and, for `read_committed`, the aborted transactions among them.
    Records {
        records: Vec<Bytes>,
        aborted: Vec<AbortedTransaction>,
        stop: ReadStop,
        bounds: Bounds,
        last_stable: Offset,
    },
    /// The consumer has read records that this log does not contain.
    Diverging { divergence: Divergence, bounds: Bounds, last_stable: Offset },
    /// The offset is outside the log.
    OutOfRange,
    /// The replica cannot serve the request.
    Refused(NotServed),
    /// This broker hosts no replica of the partition.
    NotHosted,
}

impl ReadResult {
    /// Drops the batches that a read with this limit would not have returned.
    pub(crate) fn within(mut self, limit: ReadLimit) -> ReadResult {
        if let ReadResult::Records { records, stop, .. } = &mut self
            && records.iter().map(Bytes::len).sum::<usize>() > limit.max_bytes
        {
            let mut bytes = 0;
            for batch in std::mem::take(records).into_iter().flat_map(split_batches).map_while(Result::ok) {
                bytes += batch.len();
                if bytes > limit.max_bytes && !(limit.at_least_one && records.is_empty()) {
                    *stop = ReadStop::SizeLimit;
                    break;
                }
                records.push(batch);
            }
        }
        self
    }
}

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
    /// No records, until the watcher reports a change.
    Idle(LogOffsets),
    /// Records. See [`ReadPlan::recent_size`].
    Readable { recent_size: Option<usize> },
    /// The result itself: an error, or what a read in the background has so far.
    Read(ReadResult),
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
        let Some(mut locked) = lock_for(&hosted, request) else {
            watcher.poll(request.at);
            *available = AvailableBytes::Uncounted;
            return Inspection::Read(self.read_in_background(&hosted, request));
        };
        if let Some(bounds) = locked.replica.bounds() {
            // The last stable offset too advances only with the high watermark.
            watcher.park_locked(&hosted, &mut locked, bounds.high_watermark);
        }
        match plan(locked, request) {
            (ConsumerFetchResult::Empty { bounds }, last_stable) => {
                Inspection::Idle(LogOffsets::new(bounds, last_stable))
            }
            (ConsumerFetchResult::Read { plan, .. }, _) => {
                available.update(&plan);
                Inspection::Readable { recent_size: plan.recent_size() }
            }
            failed => Inspection::Read(self.run_plan(&hosted, failed, request)),
        }
    }

    /// Reads without waiting. The read is planned under the replica's lock and runs outside it.
    pub(crate) fn read(&self, request: &ReadRequest) -> ReadResult {
        let Some(hosted) = self.partitions.get(request.at) else { return ReadResult::NotHosted };
        match lock_for(&hosted, request) {
            Some(locked) => self.execute_read(&hosted, locked, request),
            None => self.read_in_background(&hosted, request),
        }
    }

    pub(super) fn execute_read(
        &self,
        hosted: &Arc<Partition>,
        locked: ReplicaGuard<'_>,
        request: &ReadRequest,
    ) -> ReadResult {
        self.run_plan(hosted, plan(locked, request), request)
    }

    fn run_plan(
        &self,
        hosted: &Arc<Partition>,
        (result, last_stable): (ConsumerFetchResult, Offset),
        request: &ReadRequest,
    ) -> ReadResult {
        let run = |plan: ReadPlan| {
            if hosted.watchers.load(Ordering::Relaxed) > 1 {
                self.shared_reads.with_cache(|cache| plan.run_with(request.isolation, Some(cache)))
            } else {
                plan.run_with(request.isolation, None)
            }
        };
        match result {
            ConsumerFetchResult::Read { plan, bounds } => match run(plan) {
                Ok((read, aborted)) => ReadResult::Records {
                    records: read.batches,
                    aborted,
                    stop: read.stop,
                    bounds,
                    last_stable,
                },
                Err(error) => {
                    self.read_failed(hosted, &error);
                    ReadResult::Refused(NotServed::Offline)
                }
            },
            ConsumerFetchResult::Empty { bounds } => ReadResult::Records {
                records: Vec::new(),
                aborted: Vec::new(),
                stop: ReadStop::End,
                bounds,
                last_stable,
            },
            ConsumerFetchResult::Diverging(divergence, bounds) => {
                ReadResult::Diverging { divergence, bounds, last_stable }
            }
            ConsumerFetchResult::OutOfRange(_) => ReadResult::OutOfRange,
            ConsumerFetchResult::Refused(refused) => ReadResult::Refused(refused),
        }
    }

    /// Whether this broker has led the partition without a gap from `epoch` on.
    pub(crate) fn has_led_since(&self, at: TopicPartition, epoch: LeaderEpoch) -> bool {
        self.get(at).and_then(|hosted| hosted.summary().leader_since).is_some_and(|it| it <= epoch)
    }

    /// Reports a failed read: damage starts a repair, and a disk error takes the directory offline.
    pub(crate) fn read_failed(&self, hosted: &Arc<Partition>, error: &LogError) {
        self.logs.replica_error(self, hosted, error);
    }
}

/// Returns `None` if the partition must be read in the background.
fn lock_for<'a>(hosted: &'a Partition, request: &ReadRequest) -> Option<ReplicaGuard<'a>> {
    let is_busy = hosted.is_crowded() || (hosted.slow_time(IoKind::Read).is_some() && hosted.is_stalled());
    if request.is_alone && !is_busy { Some(hosted.lock()) } else { lock_if_quick(hosted) }
}

/// Also returns the last stable offset, and releases the lock.
fn plan(locked: ReplicaGuard<'_>, request: &ReadRequest) -> (ConsumerFetchResult, Offset) {
    let result = locked.replica.consumer_fetch_with(&request.params, request.isolation);
    let last_stable = locked.replica.last_stable_offset().unwrap_or(Offset::ZERO);
    drop(locked);
    (result, last_stable)
}

impl HasErrorCode for ReadResult {
    fn code(&self) -> ErrorCode {
        match self {
            ReadResult::Records { .. } | ReadResult::Diverging { .. } => ErrorCode::None,
            ReadResult::OutOfRange => ErrorCode::OffsetOutOfRange,
            ReadResult::Refused(refused) => HasErrorCode::code(refused),
            ReadResult::NotHosted => ErrorCode::NotLeaderOrFollower,
        }
    }
}
