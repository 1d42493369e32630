//! Gives the log manager the broker's locks, clocks and threads.

use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::{LogEvent, NewReplica, ReplicaUpdate, Runtime, TopicSettings, UpdateQueue};
use minikafka_model::{Now, Offset, TopicPartition};
use minikafka_replication::{Effect, IsrProposal, Replica};
use minikafka_storage::Reach;

use super::replicas::ReplicaManager;
use crate::event::NodeEvent;
use crate::partition::Partition;

/// How long a pass over all logs waits for a stalled log. If it gives up, a later pass tries that log again.
const MAINTENANCE_WAIT: Duration = Duration::from_secs(1);
/// How long `can_lock` waits for a stalled replica. A slow background sync also makes a partition count as
/// stalled, but unlike a slow append, it leaves the lock available within this time.
const LOCK_WAIT: Duration = Duration::from_millis(10);

impl Runtime for ReplicaManager {
    type Handle = Arc<Partition>;

    fn now(&self) -> Now {
        self.clock.now()
    }

    fn random(&self) -> u128 {
        rand::random()
    }

    /// Wraps each replica in a partition, and makes the partitions visible to requests.
    fn add(&self, replicas: Vec<NewReplica>) -> Vec<Self::Handle> {
        let partitions = replicas.into_iter().map(|new| {
            let traffic = self.diagnostics.metrics.topic(&new.topic);
            let directory = self.logs.directory_of(&new.topic, new.replica.partition().partition);
            Arc::new(Partition::new(new, traffic, directory, Arc::clone(&self.diagnostics.disk.io)))
        });
        let partitions: Vec<_> = partitions.collect();
        self.partitions.add(partitions.iter().cloned());
        partitions
    }

    fn remove(&self, partitions: &[TopicPartition]) {
        self.partitions.remove(partitions);
    }

    fn configure(&self, hosted: &Self::Handle, settings: Arc<TopicSettings>) {
        hosted.set_settings(settings);
    }

    /// Applies an input to the replica itself, even if that means waiting for a hung disk.
    fn lock<T>(
        &self,
        hosted: &Self::Handle,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>) {
        self.input_locked(hosted, hosted.lock_original(), input)
    }

    fn updates<'a>(&self, hosted: &'a Self::Handle) -> &'a UpdateQueue {
        &hosted.updates
    }

    fn try_apply(&self, hosted: &Self::Handle, update: ReplicaUpdate) -> Result<Vec<Effect>, ReplicaUpdate> {
        let Some(core) = hosted.try_lock().filter(|locked| !locked.is_stand_in) else { return Err(update) };
        let ((), effects) =
            self.input_locked(hosted, core, |replica, out| update.apply(self.clock.now(), replica, out));
        Ok(effects)
    }

    fn apply_queued(&self, hosted: &Self::Handle) {
        self.apply_updates_later(hosted);
    }

    /// The disk watchdog looks partitions up in the metadata, so it would never suspend a removed one.
    fn suspend_removed(&self, hosted: &Self::Handle) {
        self.suspend_with(hosted, Replica::removed(hosted.at));
    }

    fn waits_for_disk(&self, hosted: &Self::Handle) -> bool {
        // Trying the lock reveals a stall that has only just begun.
        hosted.is_stalled() || hosted.try_lock().is_none()
    }

    fn can_lock(&self, hosted: &Self::Handle) -> bool {
        hosted.updates.is_idle() && hosted.lock_within(LOCK_WAIT).is_some()
    }

    /// Reads the high watermark without the replica's lock. `None` if the log is offline or read-only.
    fn high_watermark(&self, hosted: &Self::Handle) -> Option<Offset> {
        let summary = hosted.summary();
        if !summary.is_writable {
            return None;
        }
        summary.bounds.map(|bounds| bounds.high_watermark)
    }

    /// Waits for the replica's lock to be free. Returns false if the replica is suspended, stays stalled for
    /// [`MAINTENANCE_WAIT`], or has metadata changes queued.
    fn wait_until_available(&self, hosted: &Self::Handle) -> bool {
        hosted.lock_within(MAINTENANCE_WAIT).is_some() && hosted.updates.is_idle()
    }

    /// Performs the effects. The epoch checkpoints of stalled partitions may finish in the background.
    fn perform(&self, effects: Vec<(Self::Handle, Vec<Effect>)>) {
        self.perform_all(effects, Partition::is_stalled);
    }

    fn leaders_ready(&self) {
        self.metadata.publish_to_clients();
    }

    /// Queues a request to give up the leadership, unless the partition has an unsent ISR proposal.
    fn propose(&self, at: TopicPartition, proposal: IsrProposal) {
        self.isr_queue.put_if_absent(at, proposal);
    }

    fn wake(&self) {
        self.maintenance_due.notify_one();
    }

    fn wake_disk_threads(&self) {
        self.disk_work_due.notify_one();
    }

    fn emit(&self, event: LogEvent) {
        self.diagnostics.metrics.count_log_event(&event);
        if let LogEvent::StrayLog { .. }
        | LogEvent::FileSetAside { .. }
        | LogEvent::RepairCompleted { .. }
        | LogEvent::RepairAbandoned { .. } = event
        {
            self.diagnostics.strays.survey_now();
        }

        match event {
            // Routine, and frequent enough to push everything else out of the event ring.
            LogEvent::SegmentDeleted { .. } | LogEvent::LogCompacted { .. } => tracing::info!("{event}"),
            LogEvent::FutureTimestamp { .. } => tracing::warn!("{event}"),
            event => self.diagnostics.emit(event),
        }
    }

    /// Takes every replica offline, and wakes the task that waits for this failure.
    fn directory_failed(&self, reason: &str) {
        self.diagnostics.emit(NodeEvent::LogDirectoryOffline { reason: reason.to_owned() });
        for hosted in self.partitions.all() {
            let reason = format!("its log directory failed: {reason}");
            self.deliver(&hosted, |replica, out| replica.fail(reason, Reach::Replica, out));
        }
        self.directory_failure.send_replace(Some(reason.to_owned()));
    }

    /// Maps `items` on up to `threads` threads. The results keep the order of the items.
    fn parallel<T: Sync, U: Send>(
        &self,
        items: &[T],
        threads: usize,
        work: impl Fn(&T) -> U + Sync,
    ) -> Vec<U> {
        let run = |chunk: &[T]| chunk.iter().map(&work).collect::<Vec<U>>();
        if items.len() <= 1 || threads <= 1 {
            return run(items);
        }

        std::thread::scope(|scope| {
            // A chunk whose thread cannot start comes back as the error, and runs on this thread.
            let spawn =
                |chunk| std::thread::Builder::new().spawn_scoped(scope, move || run(chunk)).or(Err(chunk));
            let chunk_size = items.len().div_ceil(threads);
            let workers: Vec<_> = items.chunks(chunk_size).map(spawn).collect();

            let results = workers.into_iter().flat_map(|worker| match worker {
                Ok(worker) => worker.join().expect("a log worker thread panicked"),
                Err(chunk) => run(chunk),
            });
            results.collect()
        })
    }
}
