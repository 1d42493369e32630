//! The threads that run the log manager's background work.
//!
//! A *tick* is one call of the log manager's `maintain`, which does whatever is due: checkpoints, retention,
//! the background check for damaged logs (the scrub), and their repair. Syncs and unlinks have threads of
//! their own, so that a slow disk delays no tick. All of these threads are named `log-maintenance`.
//! Compaction runs on `log-cleaner` (`log_cleaner.rs`).

use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::IoPurpose;
use minikafka_model::{BrokerEpoch, Mono};
use minikafka_node::{Clock, Shutdown, in_background};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, sleep_until, timeout};

use crate::diagnostics::log_history;
use crate::disk_slots::{DiskSlots, Slot};
use crate::log_cleaner::LogCleaner;
use crate::metadata_cache::MetadataCache;
use crate::partition::Logs;
use crate::replica_manager::ReplicaManager;
use crate::stuck_work::{PoolLimits, STUCK_CHECK_INTERVAL};

/// A tick that takes this long is assumed to be blocked on the disk, and another one is started in parallel.
const SLOW_TICK: Duration = Duration::from_millis(500);
/// How many ticks may be blocked on the disk.
const TICKS: PoolLimits = PoolLimits { size: 16, max_stuck: 128, purpose: IoPurpose::Serving };
/// While any tick is blocked, a new one runs at least this often, to pick up the work that the blocked one
/// has not reached.
const BLOCKED_TICK_INTERVAL: Duration = Duration::from_millis(250);
/// How many logs are synced at once, each by one thread. A file system can combine concurrent syncs into one
/// journal commit.
const SYNCS: PoolLimits = PoolLimits { size: 16, max_stuck: 128, purpose: IoPurpose::Bulk };
/// How many threads unlink files at once. With the mount option `discard`, an unlink waits for the disk once
/// for each extent, so four threads cannot keep up with a full load on small segments.
const REMOVALS: PoolLimits = PoolLimits { size: 16, max_stuck: 128, purpose: IoPurpose::Bulk };

#[derive(Debug, Clone)]
pub(crate) struct LogMaintenance {
    pub(crate) clock: Clock,
    /// How long a disk operation may take before it counts as hung.
    pub(crate) io_timeout: Duration,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) replicas: Arc<ReplicaManager>,
}

impl LogMaintenance {
    /// Runs until `stop` is requested.
    pub(crate) async fn run(self, stop: Shutdown) {
        let mut cleaner =
            LogCleaner::new(Arc::clone(&self.logs), Arc::clone(&self.replicas), self.io_timeout);
        tokio::select! {
            () = self.maintain(&stop) => {}
            () = self.run_disk_threads(&stop) => {}
            () = self.sample_history() => {}
            () = cleaner.run() => {}
        }
        cleaner.stop();
    }

    async fn sample_history(&self) {
        loop {
            log_history::sample(&self.replicas.partitions, &self.metadata.image(), self.clock.mono());
            sleep(log_history::SAMPLE_INTERVAL).await;
        }
    }

    /// Runs a tick whenever one is due or the log manager has new work, until `stop` is requested.
    async fn maintain(&self, stop: &Shutdown) {
        let ticks = self.slots(TICKS);
        while !stop.requested() {
            let Some(mut next) = self.tick(ticks.take().await).await else { continue };
            if !ticks.is_idle() {
                next = next.min(self.clock.mono().after(BLOCKED_TICK_INTERVAL));
            }

            tokio::select! {
                biased;
                () = stop.wait() => return,
                () = self.replicas.wait_for_maintenance() => {}
                () = sleep_until(self.clock.instant(next)) => {}
            }
        }
    }

    /// Runs one tick, and returns the time at which the next is due. If the tick takes longer than
    /// [`SLOW_TICK`], it is left running and `None` is returned, so that the caller starts another and the
    /// remaining jobs keep their intervals.
    async fn tick(&self, slot: Slot) -> Option<Mono> {
        let this = self.clone();
        let tick = spawn_blocking(move || {
            let _slot = slot;
            in_background(|| this.logs.maintain(&*this.replicas))
        });
        timeout(SLOW_TICK, tick).await.ok()?.ok()
    }

    /// Starts threads for the syncs and unlinks that are ready. It never returns.
    async fn run_disk_threads(&self, stop: &Shutdown) {
        let syncs = self.slots(SYNCS);
        let removals = self.slots(REMOVALS);
        let mut threads = JoinSet::new();
        while !stop.requested() {
            let ready_syncs = self.logs.ready_syncs();
            for slot in (0..ready_syncs).map_while(|_| syncs.try_take()) {
                threads.spawn_blocking(self.worker(slot, stop, Logs::sync_next));
            }
            let ready_removals = self.logs.ready_removals(self.clock.mono(), REMOVALS.size);
            for slot in (0..ready_removals).map_while(|_| removals.try_take()) {
                threads.spawn_blocking(self.worker(slot, stop, Logs::remove_next));
            }

            tokio::select! {
                () = self.replicas.disk_work_due.notified() => {}
                // A thread fails only by a panic, which stops the broker.
                Some(_) = threads.join_next() => {}
                () = sleep(STUCK_CHECK_INTERVAL), if ready_syncs + ready_removals > 0 => {}
            }
        }
        // Returning would cancel `maintain` in the middle of a tick, so leave it to that future to end `run`.
        std::future::pending::<()>().await;
    }

    fn slots(&self, limits: PoolLimits) -> Arc<DiskSlots> {
        DiskSlots::new(limits, &self.replicas.diagnostics.disk.stuck_work)
    }

    /// Returns a closure that repeats `step` until it finds nothing to do, or the broker stops. Nothing is
    /// lost by stopping, because closing a log syncs it, and the next start removes leftover files.
    fn worker(
        &self,
        slot: Slot,
        stop: &Shutdown,
        step: fn(&Logs, &ReplicaManager) -> bool,
    ) -> impl FnOnce() + use<> {
        let this = self.clone();
        let stop = stop.clone();
        move || in_background(|| slot.repeat(|| !stop.requested() && step(&this.logs, &this.replicas)))
    }

    /// Closes the logs and, if all are intact, writes the clean-shutdown marker. All writers must have
    /// stopped.
    pub(crate) fn close_logs(&self, epoch: Option<BrokerEpoch>) {
        match self.logs.close(&*self.replicas, epoch) {
            Ok(true) => tracing::info!("Closed all logs"),
            Ok(false) => {
                tracing::warn!("Not all logs are intact or recovered; the next start checks them");
            }
            Err(error) => tracing::error!("Cannot close the logs cleanly: {error}"),
        }
    }
}
