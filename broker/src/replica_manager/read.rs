//! Reads records below the high watermark for consumers, and waits for new ones.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, Ticket, TopicPartition};
use minikafka_node::IoKind;
use minikafka_replication::{
    Bounds, ConsumerFetch, ConsumerFetchResult, Divergence, Isolation, NotServed, ReadPlan,
};
use minikafka_storage::{AbortedTransaction, LogError, ReadStop};
use tokio::sync::Notify;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;
use crate::partition::{Partition, ReplicaGuard};

/// How often a waiting request looks at a partition whose disk is slow.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One partition of a consumer's fetch.
#[derive(Debug, Clone, Copy)]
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

impl ReplicaManager {
    /// Reads without waiting. The read is planned under the replica's lock and runs outside it.
    pub(crate) fn read(&self, request: &ReadRequest) -> ReadResult {
        self.read_counting(request, true)
    }

    /// Without `counts_bytes`, the caller adds the records to `bytes_out` if it sends them.
    pub(crate) fn read_counting(&self, request: &ReadRequest, counts_bytes: bool) -> ReadResult {
        let Some(hosted) = self.partitions.get(request.at) else { return ReadResult::NotHosted };
        let is_busy =
            hosted.is_crowded() || (hosted.slow_time(IoKind::Read).is_some() && hosted.is_stalled());
        let locked = if request.is_alone && !is_busy { Some(hosted.lock()) } else { lock_if_quick(&hosted) };
        let result = match locked {
            Some(locked) => self.execute_read(&hosted, locked, request),
            None => self.read_in_background(&hosted, request),
        };
        hosted.traffic.reads.one();
        match &result {
            ReadResult::Records { records, .. } if counts_bytes => {
                hosted.traffic.bytes_out.add(records.iter().map(|bytes| bytes.len() as u64).sum());
            }
            ReadResult::Records { .. } | ReadResult::Diverging { .. } => {}
            ReadResult::OutOfRange | ReadResult::Refused(_) | ReadResult::NotHosted => {
                hosted.traffic.failed_reads.one();
            }
        }
        result
    }

    pub(super) fn execute_read(
        &self,
        hosted: &Arc<Partition>,
        locked: ReplicaGuard<'_>,
        request: &ReadRequest,
    ) -> ReadResult {
        let result = locked.replica.consumer_fetch_with(&request.params, request.isolation);
        let last_stable = locked.replica.last_stable_offset().unwrap_or(Offset::ZERO);
        drop(locked);
        let run = |plan: ReadPlan| match request.isolation {
            Isolation::ReadUncommitted => plan.run().map(|read| (read, Vec::new())),
            Isolation::ReadCommitted => plan.run_committed(),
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

    /// Creates a watcher for partition changes. Dropping it unregisters it from the replicas.
    pub(crate) fn watch_partitions(self: &Arc<Self>) -> PartitionWatcher {
        let ticket = self.purgatory.ticket();
        PartitionWatcher {
            replicas: Arc::clone(self),
            ticket,
            changed: self.purgatory.fetch(ticket),
            parked: Vec::new(),
            polls: false,
        }
    }
}

/// Returns `None` if the lock or a read would wait for a slow disk.
fn lock_if_quick(hosted: &Partition) -> Option<ReplicaGuard<'_>> {
    hosted.try_lock().filter(|it| it.is_stand_in || hosted.slow_time(IoKind::Read).is_none())
}

/// Wakes a delayed Fetch or DeleteRecords request when one of its partitions changes.
pub(crate) struct PartitionWatcher {
    replicas: Arc<ReplicaManager>,
    ticket: Ticket,
    changed: Arc<Notify>,
    parked: Vec<Arc<Partition>>,
    /// Whether a partition could not be watched.
    polls: bool,
}

impl PartitionWatcher {
    /// Watches for the high watermark to pass `position` or for a role change. Returns false if the caller
    /// should read again immediately.
    pub(crate) fn park(&mut self, at: TopicPartition, position: Offset) -> bool {
        let Some(hosted) = self.replicas.get(at) else { return false };
        // The last read may have passed over records that are there already.
        self.polls |= self.replicas.slow_reads.has_partition(at);
        let locked = lock_if_quick(&hosted).filter(|it| !it.is_stand_in);
        let Some(parked) = locked.map(|mut it| it.replica.park(self.ticket, position)) else {
            self.polls = true;
            return true;
        };
        self.parked.push(hosted);
        parked
    }

    /// Waits for a change, then stops watching all partitions.
    pub(crate) async fn changed(&mut self) {
        if self.polls {
            let _unchanged = tokio::time::timeout(POLL_INTERVAL, self.changed.notified()).await;
        } else {
            self.changed.notified().await;
        }
        self.unwatch();
    }

    fn unwatch(&mut self) {
        self.polls = false;
        let ticket = self.ticket;
        for hosted in self.parked.drain(..) {
            if let Some(mut locked) = hosted.try_lock().filter(|it| !it.is_stand_in) {
                locked.replica.forget(ticket);
            } else {
                let waker = Arc::clone(&self.changed);
                self.replicas.deliver(&hosted, move |replica, _| {
                    replica.forget(ticket);
                    // The request may have parked again meanwhile.
                    waker.notify_one();
                });
            }
        }
    }
}

impl Drop for PartitionWatcher {
    fn drop(&mut self) {
        self.unwatch();
        self.replicas.purgatory.forget_fetch(self.ticket);
    }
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
