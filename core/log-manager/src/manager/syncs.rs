//! Syncs logs in the background, on threads of their own, so that retention and checkpoints do not wait for a
//! slow disk.
//!
//! A sync is planned under the replica's lock and runs without it. The lock is then taken again to advance
//! the recovery point. The logs take *turns* of about one file each (`sync_queue.rs`), so that one with many
//! unsynced segments does not hold up the others.

use minikafka_model::TopicPartition;
use minikafka_replication::Severity;
use minikafka_storage::{Log, LogError, Reach, SyncUpto, Synced};

use super::{Hosted, LogManager, lock};
use crate::runtime::Runtime;
use crate::sync_queue::{AwaitedSnapshot, Request, StartedSync, SyncTask, Turn, TurnEnd};
use crate::tasks::Task;

impl<H: Clone> LogManager<H> {
    /// How many threads could work in [`LogManager::sync_next`] now.
    pub fn ready_syncs(&self) -> usize {
        lock(&self.syncs).in_line()
    }

    /// Whether a background sync of this log has synced some of its files and not the rest.
    pub fn is_in_mid_sync(&self, at: TopicPartition) -> bool {
        lock(&self.syncs).is_between_files(at)
    }

    /// Syncs about one file of the log that has waited longest. Returns false if none waits.
    pub fn sync_next(&self, rt: &impl Runtime<Handle = H>) -> bool {
        let Some((at, turn)) = lock(&self.syncs).start_turn() else { return false };

        let end = match (self.hosted(at), turn) {
            (None, _) => TurnEnd::NotHosted,
            (Some(_), Turn::Snapshot(snapshot)) => self.sync_snapshot(rt, at, &snapshot),
            (Some(hosted), Turn::Start(request)) => self.start_sync(rt, &hosted, request),
            (Some(_), Turn::Continue(started)) => self.continue_sync(rt, at, started),
        };
        lock(&self.syncs).end_turn(at, end);
        true
    }

    /// Syncs a log on the calling thread, for writes that should not wait for their turn.
    pub fn flush(&self, rt: &impl Runtime<Handle = H>, at: TopicPartition, handle: &H) {
        if let Err(error) = sync_now(rt, handle, SyncUpto::End) {
            if error.is_resource_exhaustion() {
                lock(&self.syncs).postpone(at, Request { task: SyncTask::All, since: rt.now().mono });
            }
            self.replica_error(rt, handle, &error);
        }
    }

    /// Queues a background sync, and wakes the disk threads if the log now waits for a turn.
    pub(super) fn queue_sync(&self, rt: &impl Runtime, task: SyncTask, at: TopicPartition) {
        if lock(&self.syncs).push(at, Request { task, since: rt.now().mono }) {
            rt.wake_disk_threads();
        }
    }

    /// Queues a sync of each log once in every `flush.ms`.
    pub(super) fn queue_due_flushes(&self, rt: &impl Runtime) {
        let now = rt.now().mono;
        self.with_logs(|logs| {
            for hosted in logs.hosted.values_mut() {
                if now.since(hosted.last_flush) >= hosted.settings.flush_after {
                    hosted.last_flush = now;
                    self.queue_sync(rt, SyncTask::All, hosted.at);
                }
            }
        });
    }

    /// Makes a producer snapshot durable, and queues the deletion of segments that has waited for that.
    fn sync_snapshot(
        &self,
        rt: &impl Runtime<Handle = H>,
        at: TopicPartition,
        snapshot: &AwaitedSnapshot<H>,
    ) -> TurnEnd<H> {
        match snapshot.sync.run() {
            Ok(()) => self.queue_task(rt, Task::Delete(snapshot.deletion), at),
            Err(error) => self.replica_error(rt, &snapshot.handle, &error),
        }
        TurnEnd::Done
    }

    /// Plans a requested sync from the log's present state, and takes its first step.
    fn start_sync(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>, request: Request) -> TurnEnd<H> {
        let handle = &hosted.handle;
        if !rt.wait_until_available(handle) {
            return TurnEnd::Postponed(request);
        }

        let upto = match request.task {
            SyncTask::Epochs => return self.save_epochs(rt, handle, request),
            SyncTask::Sealed => SyncUpto::Sealed,
            SyncTask::All | SyncTask::AllAndCheckpoint => SyncUpto::End,
        };
        match rt.update(handle, |replica, _| replica.writable_log()?.sync_plan(upto)) {
            Some(plan) => {
                let started = StartedSync { request, handle: handle.clone(), sync: plan.in_steps() };
                self.continue_sync(rt, hosted.at, started)
            }
            // Nothing is left to sync, or the log may not be written.
            None => self.finish_sync(rt, handle, request, None),
        }
    }

    /// Writes the log's current `leader-epoch-checkpoint`.
    fn save_epochs(&self, rt: &impl Runtime<Handle = H>, handle: &H, request: Request) -> TurnEnd<H> {
        let checkpoint = rt.update(handle, |replica, _| replica.writable_log().map(Log::epoch_checkpoint));
        match checkpoint.map(|checkpoint| checkpoint.run()) {
            Some(Err(error)) => self.sync_failed(rt, handle, request, &error),
            Some(Ok(())) | None => TurnEnd::Done,
        }
    }

    /// Syncs the next file of a plan.
    fn continue_sync(
        &self,
        rt: &impl Runtime<Handle = H>,
        at: TopicPartition,
        mut started: StartedSync<H>,
    ) -> TurnEnd<H> {
        match started.sync.step() {
            Ok(None) => TurnEnd::Unfinished(started),
            Ok(Some(synced)) => {
                // The sync has met a segment in the middle of its removal. A new plan completes it.
                if synced.is_partial() {
                    self.queue_sync(rt, started.request.task, at);
                }
                self.finish_sync(rt, &started.handle, started.request, Some(synced))
            }
            Err(error) => {
                stop_writes_if_damaged(rt, &started.handle, &error);
                self.sync_failed(rt, &started.handle, started.request, &error)
            }
        }
    }

    /// Reports the result to the replica, and has the recovery point checkpointed if the request asks for it.
    fn finish_sync(
        &self,
        rt: &impl Runtime<Handle = H>,
        handle: &H,
        request: Request,
        synced: Option<Synced>,
    ) -> TurnEnd<H> {
        report_synced(rt, handle, synced);
        if request.task == SyncTask::AllAndCheckpoint {
            lock(&self.timers).checkpoint_recovery_points_next();
            rt.wake();
        }
        TurnEnd::Done
    }

    /// Handles the error of a sync. Only a lack of space or descriptors is temporary, so only that is
    /// retried.
    fn sync_failed(
        &self,
        rt: &impl Runtime<Handle = H>,
        handle: &H,
        request: Request,
        error: &LogError,
    ) -> TurnEnd<H> {
        self.replica_error(rt, handle, error);
        if error.is_resource_exhaustion() { TurnEnd::Postponed(request) } else { TurnEnd::Done }
    }
}

/// Syncs a log on the calling thread. It waits for at most one file of a background sync.
pub(super) fn sync_now<R: Runtime>(rt: &R, handle: &R::Handle, upto: SyncUpto) -> Result<(), LogError> {
    loop {
        let plan = rt.update(handle, |replica, _| replica.writable_log()?.sync_plan(upto));
        let outcome = plan.map(|plan| plan.run()).transpose();
        let synced = outcome.inspect_err(|error| stop_writes_if_damaged(rt, handle, error))?;
        report_synced(rt, handle, synced);

        // A partial sync has met a segment in the middle of its removal. A new plan completes it.
        if !synced.is_some_and(|synced| synced.is_partial()) {
            return Ok(());
        }
    }
}

/// Advances the recovery point, and completes the writes that waited for that.
fn report_synced<R: Runtime>(rt: &R, handle: &R::Handle, synced: Option<Synced>) {
    let now = rt.now().mono;
    rt.update(handle, |replica, out| {
        replica.with_log(out, |log, _| Ok(synced.map(|synced| log.synced(synced))));
        replica.log_synced(now, out);
    });
}

/// Makes the replica read-only if `error` means that its log is damaged. No later sync can succeed either, so
/// the writes that wait for a sync must fail.
fn stop_writes_if_damaged<R: Runtime>(rt: &R, handle: &R::Handle, error: &LogError) {
    if error.reach() == Reach::Replica {
        rt.update(handle, |replica, out| replica.mark_damaged(error.to_string(), Severity::ReadOnly, out));
    }
}
