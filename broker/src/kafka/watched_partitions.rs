//! What a connection remembers of its partitions from one Fetch request to the next.
//!
//! A consumer of many quiet partitions repeats almost the same request. A partition that had nothing to read
//! is *idle*. The connection remembers the offsets that it returned for the partition, and stays subscribed
//! to its replica after the response. Until the replica reports a change, an identical fetch is answered from
//! the remembered offsets, without taking the replica's lock.
//!
//! This works without a fetch session (KIP-227), because librdkafka does not use sessions.

use std::sync::Arc;

use foldhash::HashMap;
use minikafka_model::{LeaderEpoch, Offset, TopicPartition};
use minikafka_replication::{AvailableBytes, ConsumerFetch, Isolation};
use parking_lot::Mutex;

use crate::replica_manager::{Inspection, LogOffsets, PartitionWatcher, ReadRequest, ReplicaManager};

/// Holds a connection's watched partitions between its requests. It is empty while a request uses them, so an
/// overlapping request starts afresh.
pub(crate) type WatchedByConnection = Arc<Mutex<Option<WatchedPartitions>>>;

/// A connection's entries are discarded when it has more than twice as many as the request has partitions,
/// plus this margin. The margin is for clients that leave out the partitions whose buffers are full.
const SPARE_ENTRIES: usize = 64;

/// The partitions that a connection has fetched, and which of them are idle.
#[derive(Debug)]
pub(crate) struct WatchedPartitions {
    replicas: Arc<ReplicaManager>,
    /// Learns from the replicas which partitions have changed.
    pub(crate) watcher: PartitionWatcher,
    /// The partitions in the order in which they were first fetched. Clients mostly keep that order, so the
    /// entry after the last one used is tried first. A lookup in `positions` would miss the CPU cache.
    entries: Vec<Entry>,
    /// The position of each partition in `entries`.
    positions: HashMap<TopicPartition, usize>,
    /// The position of the entry to try first: the one after the last entry used.
    next_position: usize,
    /// The number of the current request.
    request: u64,
}

#[derive(Debug)]
struct Entry {
    at: TopicPartition,
    /// The number of the last request with this partition.
    request: u64,
    /// The partition's index in that request.
    index: usize,
    /// The fetch that found nothing, and the offsets that it got. Cleared when the partition changes.
    idle: Option<(IdleFetch, LogOffsets)>,
}

/// The parameters of a fetch that decide whether it finds nothing. Its size limit is not among them.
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
    /// Takes the connection's state out of `kept`, for a request that reads `partitions` partitions. The
    /// handler puts it back when it responds.
    ///
    /// Entries are never removed one by one. If there are far more than the request needs, all are discarded
    /// and the request starts with an empty state.
    pub(crate) fn take(
        kept: &WatchedByConnection,
        replicas: &Arc<ReplicaManager>,
        partitions: usize,
    ) -> WatchedPartitions {
        let kept = kept.lock().take();
        let kept = kept.filter(|watched| watched.entries.len() <= 2 * partitions + SPARE_ENTRIES);
        let mut watched = kept.unwrap_or_else(|| WatchedPartitions {
            replicas: Arc::clone(replicas),
            watcher: replicas.watch_partitions(),
            entries: Vec::new(),
            positions: HashMap::default(),
            next_position: 0,
            request: 0,
        });

        watched.request += 1;
        watched.watcher.set_waiting(false);
        // The partitions that have changed since the last request are no longer idle.
        watched.take_changed();
        watched
    }

    /// Finds a partition's entry, and records that the partition is at `index` in the current request.
    /// Returns `None` if it has no entry yet.
    fn claim_entry(&mut self, at: TopicPartition, index: usize) -> Option<&mut Entry> {
        let is_next = self.entries.get(self.next_position).is_some_and(|entry| entry.at == at);
        let position = if is_next { self.next_position } else { *self.positions.get(&at)? };
        self.next_position = position + 1;

        let entry = &mut self.entries[position];
        debug_assert_eq!(entry.at, at, "a partition's place holds its own entry");
        entry.request = self.request;
        entry.index = index;
        Some(entry)
    }

    /// Returns the remembered offsets if an identical fetch found nothing and the partition has not changed.
    pub(crate) fn still_idle(&mut self, index: usize, request: &ReadRequest) -> Option<LogOffsets> {
        let entry = self.claim_entry(request.at, index)?;
        let (idle_fetch, offsets) = entry.idle.as_ref()?;
        if *idle_fetch == IdleFetch::of(request) { Some(*offsets) } else { None }
    }

    /// Finds out what a read of the partition at `index` of the request would return, and watches the
    /// partition.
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

        if let Some(entry) = self.claim_entry(request.at, index) {
            entry.idle = idle;
        } else {
            self.positions.insert(request.at, self.entries.len());
            self.entries.push(Entry { at: request.at, request: self.request, index, idle });
            debug_assert_eq!(self.positions.len(), self.entries.len(), "each partition has one entry");
        }
        found
    }

    /// Marks the partitions that have changed as no longer idle. Returns the indexes of those in the current
    /// request, which must be inspected again.
    pub(crate) fn take_changed(&mut self) -> Vec<usize> {
        let mut indexes = Vec::new();
        for at in self.watcher.take_changed() {
            if let Some(position) = self.positions.get(&at) {
                let entry = &mut self.entries[*position];
                entry.idle = None;
                if entry.request == self.request {
                    indexes.push(entry.index);
                }
            }
        }
        indexes
    }
}
