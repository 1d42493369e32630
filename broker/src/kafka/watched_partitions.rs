//! What a connection remembers of its partitions from one Fetch request to the next.
//!
//! A consumer of many quiet partitions repeats almost the same request. A partition that had nothing to read stays
//! parked in its replica. Until that reports a change, the same fetch gets the same offsets without a lock. This
//! needs no fetch session, which librdkafka does not use.

use std::sync::Arc;

use foldhash::HashMap;
use minikafka_model::{LeaderEpoch, Offset, TopicPartition};
use minikafka_replication::{AvailableBytes, ConsumerFetch, Isolation};
use parking_lot::Mutex;

use crate::metrics::TopicMetrics;
use crate::replica_manager::{
    Inspection, LogOffsets, PartitionWatcher, ReadRequest, ReadResult, ReplicaManager,
};

/// Holds the partitions between requests. A request that overlaps another starts without any.
pub(crate) type WatchedByConnection = Arc<Mutex<Option<WatchedPartitions>>>;

/// How many entries beyond twice those of a request are kept. Clients leave out partitions with full buffers.
const SPARE_ENTRIES: usize = 64;

#[derive(Debug)]
pub(crate) struct WatchedPartitions {
    replicas: Arc<ReplicaManager>,
    pub(crate) watcher: PartitionWatcher,
    entries: HashMap<TopicPartition, Entry>,
    /// Counts the requests.
    request: u64,
}

#[derive(Debug)]
struct Entry {
    /// The last request with this partition, and its index there.
    request: u64,
    index: usize,
    traffic: Arc<TopicMetrics>,
    idle: Option<(IdleFetch, LogOffsets)>,
}

/// All of a fetch that decides whether it finds nothing.
#[derive(Debug, PartialEq, Eq)]
struct IdleFetch {
    position: Offset,
    leader_epoch: Option<LeaderEpoch>,
    last_epoch: Option<LeaderEpoch>,
    follower_may_serve: bool,
    isolation: Isolation,
}

impl IdleFetch {
    fn of(request: &ReadRequest) -> IdleFetch {
        let ConsumerFetch { leader_epoch, position, last_epoch, follower_may_serve, limit: _ } =
            request.params;
        IdleFetch { position, leader_epoch, last_epoch, follower_may_serve, isolation: request.isolation }
    }
}

impl Entry {
    /// A partition counts as fetched once in each request.
    fn visit(&mut self, request: u64, index: usize) {
        if std::mem::replace(&mut self.request, request) != request {
            self.traffic.reads.one();
        }
        self.index = index;
    }
}

impl WatchedPartitions {
    /// Starts a request with so many partitions.
    pub(crate) fn take(
        kept: &WatchedByConnection,
        replicas: &Arc<ReplicaManager>,
        partitions: usize,
    ) -> WatchedPartitions {
        let kept = kept.lock().take();
        let kept = kept.filter(|it| it.entries.len() <= 2 * partitions + SPARE_ENTRIES);
        let mut watched = kept.unwrap_or_else(|| WatchedPartitions {
            replicas: Arc::clone(replicas),
            watcher: replicas.watch_partitions(),
            entries: HashMap::default(),
            request: 0,
        });
        watched.request += 1;
        watched.watcher.set_waiting(false);
        watched.take_changed();
        watched
    }

    /// The offsets of a partition that has not changed since the same fetch found nothing in it.
    pub(crate) fn still_idle(&mut self, index: usize, request: &ReadRequest) -> Option<LogOffsets> {
        let entry = self.entries.get_mut(&request.at)?;
        entry.visit(self.request, index);
        entry.idle.as_ref().filter(|(fetch, _)| *fetch == IdleFetch::of(request)).map(|(_, offsets)| *offsets)
    }

    /// Inspects the partition at `index` of the request, and watches it.
    pub(crate) fn inspect(
        &mut self,
        index: usize,
        request: &ReadRequest,
        available: &mut AvailableBytes,
    ) -> Inspection {
        let found = self.replicas.inspect(request, available, &mut self.watcher);
        let Some(hosted) = self.replicas.get(request.at) else {
            return Inspection::Read(ReadResult::NotHosted);
        };
        let new = || Entry { request: 0, index, traffic: Arc::clone(&hosted.traffic), idle: None };
        let entry = self.entries.entry(request.at).or_insert_with(new);
        entry.visit(self.request, index);
        // The replica may have left this broker and returned.
        entry.traffic.clone_from(&hosted.traffic);
        entry.idle = match found {
            Inspection::Idle(offsets) => Some((IdleFetch::of(request), offsets)),
            Inspection::Readable { .. } | Inspection::Read(_) => None,
        };
        found
    }

    /// The indexes in the current request of the partitions that must be inspected again.
    pub(crate) fn take_changed(&mut self) -> Vec<usize> {
        let mut indexes = Vec::new();
        for at in self.watcher.take_changed() {
            if let Some(entry) = self.entries.get_mut(&at) {
                entry.idle = None;
                indexes.extend((entry.request == self.request).then_some(entry.index));
            }
        }
        indexes
    }
}
