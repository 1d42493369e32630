//! Truncates the logs of followers in the background, so that the fetcher threads keep fetching.
//!
//! A truncation first copies and syncs the tail that it removes. After a leader change, hundreds of
//! partitions may need to truncate at once, and their fetcher's other partitions must not wait for them. So a
//! partition leaves its fetch session until it is truncated, and then rejoins it at the new fetch position.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_log_manager::IoPurpose;
use minikafka_model::{Now, TopicPartition};
use minikafka_node::Clock;
use minikafka_replication::{Effect, Next, Replica};
use parking_lot::Mutex;

use crate::disk_slots::DiskSlots;
use crate::partition::Partition;
use crate::replica_manager::ReplicaManager;
use crate::stuck_work::{PoolLimits, StuckWork};

/// The truncations of a broker that run at once. The disk combines syncs that arrive together.
const LIMITS: PoolLimits = PoolLimits { size: 8, max_stuck: 128, purpose: IoPurpose::Serving };

/// The truncations of all fetchers of this broker.
#[derive(Debug)]
pub(crate) struct Truncations {
    /// The partitions whose truncation waits or runs. No fetcher starts to fetch them.
    pending: Mutex<BTreeSet<TopicPartition>>,
    slots: Arc<DiskSlots>,
    replicas: Arc<ReplicaManager>,
    clock: Clock,
}

impl Truncations {
    pub(crate) fn new(
        replicas: Arc<ReplicaManager>,
        clock: Clock,
        stuck_work: &Arc<StuckWork>,
    ) -> Arc<Truncations> {
        Arc::new(Truncations {
            pending: Mutex::default(),
            slots: DiskSlots::new(LIMITS, stuck_work),
            replicas,
            clock,
        })
    }

    /// Runs `input`, which may truncate the replica, on the blocking pool of the calling fetcher thread. That
    /// thread waits for its pool when it stops, so no truncation is still running when the logs are closed.
    pub(super) fn start(
        self: &Arc<Self>,
        hosted: Arc<Partition>,
        input: impl FnOnce(&mut Replica, Now, &mut Vec<Effect>) -> Next + Send + 'static,
    ) {
        self.pending.lock().insert(hosted.at);
        let pending = Pending { truncations: Arc::clone(self), at: hosted.at };

        tokio::spawn(async move {
            let slot = pending.truncations.slots.take().await;
            let truncate = move || {
                // The closure owns the slot, because a hung truncation outlives this task if the fetcher is
                // replaced.
                let _slot = slot;
                let Truncations { replicas, clock, .. } = &*pending.truncations;
                let (next, effects) =
                    replicas.input(&hosted, |replica, out| input(replica, clock.now(), out));
                (replicas.perform(&hosted, effects).unwrap_or(next), pending)
            };
            let outcome = tokio::task::spawn_blocking(truncate).await;

            // After a failed truncation, the partition stays pending until `retry_at`. Otherwise the same fetch
            // would get the same response at once.
            if let Ok((Next::FetchAt(_, retry_at), pending)) = outcome {
                tokio::time::sleep(retry_at.since(pending.truncations.clock.mono())).await;
            }
        });
    }

    pub(super) fn is_pending(&self, at: TopicPartition) -> bool {
        self.pending.lock().contains(&at)
    }
}

/// A guard that hands a partition back to its fetcher when it is dropped, even if the thread that began the
/// truncation has stopped.
struct Pending {
    truncations: Arc<Truncations>,
    at: TopicPartition,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.truncations.pending.lock().remove(&self.at);
        self.truncations.replicas.fetcher_updates.put(self.at);
    }
}
