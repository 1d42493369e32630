//! Runs the syncs that writes wait for (`flush.messages`) on blocking threads, one at a time per partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_log_manager::IoPurpose;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::replicas::ReplicaManager;
use crate::disk_slots::DiskSlots;
use crate::stuck_work::{PoolLimits, STUCK_CHECK_INTERVAL};

/// How many partitions are synced at once. A file system can combine concurrent syncs into one journal
/// commit.
const LIMITS: PoolLimits = PoolLimits { size: 16, max_stuck: 128, purpose: IoPurpose::Serving };

impl ReplicaManager {
    /// Starts the queued syncs, within [`LIMITS`]. It never returns.
    pub(crate) async fn run_flushes(self: Arc<Self>) {
        let slots = DiskSlots::new(LIMITS, &self.diagnostics.disk.stuck_work);
        let mut tasks = JoinSet::new();
        let mut running = BTreeSet::new();
        loop {
            let is_full = loop {
                let Some(slot) = slots.try_take() else { break true };
                let Some(at) = self.flushes.take_except(&running) else { break false };
                let Some(hosted) = self.get(at) else { continue };

                let this = Arc::clone(&self);
                running.insert(at);
                tasks.spawn_blocking(move || {
                    let _slot = slot;
                    this.logs.flush(&*this, at, &hosted);
                    at
                });
            };

            tokio::select! {
                () = self.flushes.changed.notified() => {}
                // A task fails only by a panic, which stops the broker.
                Some(Ok(at)) = tasks.join_next() => {
                    running.remove(&at);
                }
                () = sleep(STUCK_CHECK_INTERVAL), if is_full => {}
            }
        }
    }
}
