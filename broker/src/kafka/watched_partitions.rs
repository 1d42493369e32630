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

use crate::replica_manager::{Inspection, LogOffsets, PartitionWatcher, ReadRequest, ReplicaManager};

/// Holds the partitions between requests. A request that overlaps another starts without any.
pub(crate) type WatchedByConnection = Arc<Mutex<Option<WatchedPartitions>>>;

/// How many entries beyond twice those of a request are kept. Clients leave out partitions with full buffers.
const SPARE_ENTRIES: usize = 64;

#[derive(Debug)]
pub(crate) struct WatchedPartitions {
    replicas: Arc<ReplicaManager>,
    pub(crate) watcher: PartitionWatcher,
    /// In the order in which they were first fetched. Clients mostly keep that order, so the entry after the
    /// last one used is tried before `places`, which would miss the processor's cache.
    entries: Vec<Entry>,
    places: HashMap<TopicPartition, usize>,
    next_place: usize,
    /// Counts the requests.
    request: u64,
}

#[derive(Debug)]
struct Entry {
    at: TopicPartition,
    /// The last request with this partition, and its index there.
    request: u64,
    index: usize,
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
            entries: Vec::new(),
            places: HashMap::default(),
            next_place: 0,
            request: 0,
        });
        watched.request += 1;
        watched.watcher.set_waiting(false);
        watched.take_changed();
        watched
    }

    /// Notes the index of a known partition in the current request.
    fn visit(&mut self, at: TopicPartition, index: usize) -> Option<&mut Entry> {
        let is_next = self.entries.get(self.next_place).is_some_and(|it| it.at == at);
        let place = if is_next { self.next_place } else { *self.places.get(&at)? };
        self.next_place = place + 1;
        let entry = &mut self.entries[place];
        entry.request = self.request;
        entry.index = index;
        Some(entry)
    }

    /// The offsets of a partition that has not changed since the same fetch found nothing in it.
    pub(crate) fn still_idle(&mut self, index: usize, request: &ReadRequest) -> Option<LogOffsets> {
        let entry = self.visit(request.at, index)?;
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
        let idle = match found {
            Inspection::Idle(offsets) => Some((IdleFetch::of(request), offsets)),
            Inspection::Readable { .. } | Inspection::Read(_) => None,
        };
        if let Some(entry) = self.visit(request.at, index) {
            entry.idle = idle;
        } else {
            self.places.insert(request.at, self.entries.len());
            self.entries.push(Entry { at: request.at, request: self.request, index, idle });
        }
        found
    }

    /// The indexes in the current request of the partitions that must be inspected again.
    pub(crate) fn take_changed(&mut self) -> Vec<usize> {
        let mut indexes = Vec::new();
        for at in self.watcher.take_changed() {
            if let Some(place) = self.places.get(&at) {
                let entry = &mut self.entries[*place];
                entry.idle = None;
                indexes.extend((entry.request == self.request).then_some(entry.index));
            }
        }
        indexes
    }
}
