//! Reads records below the high watermark for consumers, and waits for new ones.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, Ticket, TopicPartition};
use minikafka_replication::{
    Bounds, ConsumerFetch, ConsumerFetchResult, Divergence, Isolation, NotServed, ReadPlan,
};
use minikafka_storage::{AbortedTransaction, LogError, ReadStop};
use tokio::sync::Notify;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;
use crate::partition::Partition;

/// One partition of a consumer's fetch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRequest {
    pub(crate) at: TopicPartition,
    pub(crate) params: ConsumerFetch,
    pub(crate) isolation: Isolation,
}

/// The result of reading one partition.
#[derive(Debug)]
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
        let result = self.execute_read(&hosted, request);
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

    fn execute_read(&self, hosted: &Arc<Partition>, request: &ReadRequest) -> ReadResult {
        let (result, last_stable) = {
            let replica = &hosted.lock().replica;
            (
                replica.consumer_fetch_with(&request.params, request.isolation),
                replica.last_stable_offset().unwrap_or(Offset::ZERO),
            )
        };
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
        self.get(at).and_then(|hosted| hosted.lock().replica.leader_since()).is_some_and(|it| it <= epoch)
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
        }
    }
}

/// Wakes a delayed Fetch or DeleteRecords request when one of its partitions changes.
pub(crate) struct PartitionWatcher {
    replicas: Arc<ReplicaManager>,
    ticket: Ticket,
    changed: Arc<Notify>,
    parked: Vec<Arc<Partition>>,
}

impl PartitionWatcher {
    /// Watches for the high watermark to pass `position` or for a role change. Returns false if the caller
    /// should read again immediately.
    pub(crate) fn park(&mut self, at: TopicPartition, position: Offset) -> bool {
        let Some(hosted) = self.replicas.get(at) else { return false };
        let parked = hosted.lock().replica.park(self.ticket, position);
        self.parked.push(hosted);
        parked
    }

    /// Waits for a change, then stops watching all partitions.
    pub(crate) async fn changed(&mut self) {
        self.changed.notified().await;
        self.unwatch();
    }

    fn unwatch(&mut self) {
        for hosted in self.parked.drain(..) {
            hosted.lock().replica.forget(self.ticket);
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
