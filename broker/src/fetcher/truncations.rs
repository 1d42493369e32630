//! Truncates the logs of followers in the background, so that the fetcher threads keep fetching.
//!
//! A truncation first copies and syncs the tail that it removes. After a leader change, hundreds of
//! partitions may need to truncate at once, and their fetcher's other partitions must not wait for them. So a
//! partition leaves its fetch session until it is truncated, and then rejoins it at the new fetch position.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_log_manager::IoPurpose;
use minikafka_model::{Now, TopicPartition};
use minikafka_replication::{Effect, Next, Replica};
use parking_lot::Mutex;

use super::state::FetcherContext;
use crate::disk_slots::DiskSlots;
use crate::partition::Partition;
use crate::stuck_work::{PoolLimits, StuckWork};

/// The truncations of a broker that run at once. The disk combines syncs that arrive together.
const LIMITS: PoolLimits = PoolLimits { size: 8, max_stuck: 128, purpose: IoPurpose::Serving };

/// The truncations of all fetchers of this broker.
#[derive(Debug)]
pub(crate) struct Truncations {
    /// The partitions whose truncation waits or runs. No fetcher starts to fetch them.
    pending: Mutex<BTreeSet<TopicPartition>>,
    slots: Arc<DiskSlots>,
}

impl Truncations {
    pub(crate) fn new(stuck_work: &Arc<StuckWork>) -> Truncations {
        Truncations { pending: Mutex::default(), slots: DiskSlots::new(LIMITS, stuck_work) }
    }

    pub(super) fn is_pending(&self, at: TopicPartition) -> bool {
        self.pending.lock().contains(&at)
    }
}

/// A guard that hands a partition back to its fetcher when it is dropped, even if the thread that began the
/// truncation has stopped.
struct Pending {
    context: Arc<FetcherContext>,
    at: TopicPartition,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.context.truncations.pending.lock().remove(&self.at);
        self.context.replicas.fetcher_updates.put(self.at);
    }
}

/// Runs `input`, which may truncate the replica, on the blocking pool of the calling fetcher thread. That
/// thread waits for its pool when it stops, so no truncation is still running when the logs are closed.
pub(super) fn start(
    context: &Arc<FetcherContext>,
    hosted: Arc<Partition>,
    input: impl FnOnce(&mut Replica, Now, &mut Vec<Effect>) -> Next + Send + 'static,
) {
    context.truncations.pending.lock().insert(hosted.at);
    let pending = Pending { context: Arc::clone(context), at: hosted.at };

    tokio::spawn(async move {
        let context = Arc::clone(&pending.context);
        let slot = context.truncations.slots.take().await;
        let truncate = move || {
            // The closure owns the slot, because a hung truncation outlives this task if the fetcher is
            // replaced.
            let _slot = slot;
            let FetcherContext { replicas, clock, .. } = &*pending.context;
            let (next, effects) = replicas.input(&hosted, |replica, out| input(replica, clock.now(), out));
            (replicas.perform(&hosted, effects).unwrap_or(next), pending)
        };
        let outcome = tokio::task::spawn_blocking(truncate).await;

        // After a failed truncation, the partition stays pending until `retry_at`. Otherwise the same fetch
        // would get the same response at once.
        if let Ok((Next::AskAt(_, retry_at), _pending)) = outcome {
            tokio::time::sleep(retry_at.since(context.clock.mono())).await;
        }
    });
}
