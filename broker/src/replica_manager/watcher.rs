//! Wakes a delayed request when one of its partitions changes, and reports which partitions have changed.
//!
//! To *park* a request in a replica is to register it there for one wake-up, which comes when the high
//! watermark advances or the replica's role changes. Parking takes the replica's lock, so it could block on a
//! partition with a slow disk. Such a partition is *polled* instead: it is reported as changed after every
//! [`POLL_INTERVAL`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use foldhash::{HashMap, HashSet};
use minikafka_model::{Offset, Ticket, TopicPartition};
use minikafka_node::IoKind;

use super::purgatory::FetchWakes;
use super::replicas::ReplicaManager;
use crate::partition::{LockedReplica, Partition, ReplicaGuard};

/// How often a waiting request looks at a partition whose disk is slow.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Watches the partitions of one request or connection. Dropping it unregisters it from the replicas.
#[derive(Debug)]
pub(crate) struct PartitionWatcher {
    replicas: Arc<ReplicaManager>,
    ticket: Ticket,
    wakes: Arc<FetchWakes>,
    /// Every replica in which this watcher may be parked.
    parked: HashMap<TopicPartition, Arc<Partition>>,
    /// The partitions that cannot wake this watcher, and so count as changed after each poll interval.
    polled: HashSet<TopicPartition>,
}

impl ReplicaManager {
    /// Creates a watcher without partitions.
    pub(crate) fn watch_partitions(self: &Arc<Self>) -> PartitionWatcher {
        let ticket = self.purgatory.ticket();
        PartitionWatcher {
            replicas: Arc::clone(self),
            ticket,
            wakes: self.purgatory.fetch(ticket),
            parked: HashMap::default(),
            polled: HashSet::default(),
        }
    }
}

/// Locks the replica, or returns `None` if the lock or a read would wait for a slow disk.
pub(super) fn lock_if_quick(hosted: &Partition) -> Option<ReplicaGuard<'_>> {
    let locked = hosted.try_lock()?;
    // The stand-in for a hung replica has no log, and refuses a read at once.
    let is_quick = locked.is_stand_in || hosted.slow_time(IoKind::Read).is_none();
    if is_quick { Some(locked) } else { None }
}

impl PartitionWatcher {
    /// Watches for the high watermark to pass `position` or for a role change. Returns false if the caller
    /// should read again immediately.
    pub(crate) fn park(&mut self, at: TopicPartition, position: Offset) -> bool {
        let Some(hosted) = self.replicas.get(at) else { return false };
        self.poll_if_read_in_background(at);

        let Some(mut locked) = lock_if_quick(&hosted).filter(|locked| !locked.is_stand_in) else {
            self.poll(at);
            return true;
        };
        self.park_locked(&hosted, &mut locked, position)
    }

    /// Like [`PartitionWatcher::park`], for a caller that has the replica's lock.
    pub(super) fn park_locked(
        &mut self,
        hosted: &Arc<Partition>,
        locked: &mut LockedReplica,
        position: Offset,
    ) -> bool {
        // Count this watcher once in `Partition::watchers`. A replica that was removed and added again is a
        // new `Partition` with its own counter, so the objects are compared, and not just their keys.
        let previous = self.parked.insert(hosted.at, Arc::clone(hosted));
        let is_counted = previous.is_some_and(|known| Arc::ptr_eq(&known, hosted));
        if !is_counted {
            hosted.watchers.fetch_add(1, Ordering::Relaxed);
        }

        locked.replica.park(self.ticket, position)
    }

    /// Makes the partition count as changed after [`POLL_INTERVAL`] at the latest.
    pub(super) fn poll(&mut self, at: TopicPartition) {
        self.polled.insert(at);
    }

    /// If the partition is being read in the background, polls it and returns true. The caller's last read
    /// may then have returned nothing although there are records, and no wake-up would come for them.
    pub(crate) fn poll_if_read_in_background(&mut self, at: TopicPartition) -> bool {
        let is_slow = self.replicas.slow_reads.has_partition(at);
        if is_slow {
            self.poll(at);
        }
        is_slow
    }

    /// Waits until a partition may have changed. The unchanged partitions stay watched.
    pub(crate) async fn woken(&self) {
        if self.polled.is_empty() {
            self.wakes.notify.notified().await;
        } else {
            let _unchanged = tokio::time::timeout(POLL_INTERVAL, self.wakes.notify.notified()).await;
        }
    }

    /// Returns the changed and the polled partitions. They are not watched until they are parked again.
    pub(crate) fn take_changed(&mut self) -> HashSet<TopicPartition> {
        let mut changed = std::mem::take(&mut self.polled);
        changed.extend(self.wakes.changed.lock().drain());
        changed
    }

    /// Waits for a change. The caller then parks all of its partitions again.
    pub(crate) async fn changed(&mut self) {
        self.woken().await;
        self.polled.clear();
    }

    /// Sets whether the metrics count this watcher as a delayed request.
    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.wakes.is_between_requests.store(!is_waiting, Ordering::Relaxed);
    }
}

impl Drop for PartitionWatcher {
    fn drop(&mut self) {
        let ticket = self.ticket;
        self.replicas.purgatory.forget_fetch(ticket);

        for hosted in self.parked.values() {
            hosted.watchers.fetch_sub(1, Ordering::Relaxed);
            self.replicas.when_unlocked(hosted, move |_, _, mut locked| locked.replica.forget(ticket));
        }
    }
}
