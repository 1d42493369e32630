//! The schedule of background work, and the tasks that replicas queue.
//!
//! Disk work is planned under a replica's lock and carried out without it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{Mono, TopicPartition};
use minikafka_replication::Severity;
use minikafka_storage::{Log, LogError, Reach, SyncUpto};

use super::{Hosted, LogManager, lock};
use crate::config::LogManagerConfig;
use crate::runtime::Runtime;
use crate::tasks::{Garbage, Task};

/// How often failed operations and resignations are retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(5);

/// Periodic work, in the order in which it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Retry,
    Flush,
    Retention,
    HighWatermarks,
    RecoveryPoints,
    ProducerExpiry,
    Scrub,
}

/// When each job runs next.
#[derive(Debug)]
pub(super) struct Timers {
    next: BTreeMap<Job, Mono>,
    running: BTreeSet<Job>,
    /// See [`Timers::checkpoint_recovery_points_next`].
    wants_recovery_points: bool,
    /// When the retention check became due that has yet to complete.
    retention_due: Option<Mono>,
}

impl Timers {
    pub(super) fn new(config: &LogManagerConfig, now: Mono) -> Timers {
        let first = [
            (Job::Retry, RETRY_INTERVAL),
            (Job::Flush, config.flush_interval),
            (Job::Retention, config.initial_task_delay),
            (Job::HighWatermarks, config.high_watermark_checkpoint_interval),
            (Job::RecoveryPoints, config.recovery_point_checkpoint_interval),
            (Job::ProducerExpiry, config.producer_id_expiration_interval),
            (Job::Scrub, config.scrub_interval.min(FIRST_SCRUB_DELAY)),
        ];
        let enabled =
            first.into_iter().filter(|(job, _)| *job != Job::Scrub || config.scrub_bytes_per_second > 0);
        let next = enabled.map(|(job, delay)| (job, now.after(delay))).collect();
        Timers { next, running: BTreeSet::new(), wants_recovery_points: false, retention_due: None }
    }

    /// Has the recovery points checkpointed in the next tick, after its queued syncs.
    pub(super) fn checkpoint_recovery_points_next(&mut self) {
        self.wants_recovery_points = true;
    }

    fn waiting(&self) -> impl Iterator<Item = (Job, Mono)> {
        self.next.iter().filter(|(job, _)| !self.running.contains(job)).map(|(job, at)| match job {
            Job::RecoveryPoints if self.wants_recovery_points => (*job, Mono::default()),
            _ => (*job, *at),
        })
    }

    fn due(&mut self, now: Mono) -> Vec<Job> {
        let due = self.waiting().filter(|(_, at)| *at <= now).map(|(job, _)| job).collect();
        self.wants_recovery_points = false;
        due
    }

    /// Returns false if the job is running already.
    fn start(&mut self, job: Job) -> bool {
        self.running.insert(job)
    }

    fn finish(&mut self, job: Job, next: Mono) {
        self.running.remove(&job);
        self.next.insert(job, next);
    }
}

impl<H: Clone> LogManager<H> {
    /// Runs the queued tasks and the periodic jobs that are due. Returns when to call it next.
    ///
    /// If a call waits for a slow file, another may run beside it, and does all the other work.
    pub fn tick(&self, rt: &impl Runtime<Handle = H>) -> Mono {
        let now = rt.now().mono;
        let due = lock(&self.timers).due(now);
        if due.contains(&Job::Retry) {
            lock(&self.tasks).retry_postponed();
        }
        let tasks = lock(&self.tasks).ready();
        for (task, at) in tasks {
            if lock(&self.tasks).start(task, at) {
                self.run_queued_task(rt, task, at);
                lock(&self.tasks).finish(at);
            }
        }
        for job in due {
            if lock(&self.timers).start(job) {
                let pause = self.run_job(rt, job).max(MIN_INTERVAL);
                lock(&self.timers).finish(job, rt.now().mono.after(pause));
            }
        }
        lock(&self.timers).waiting().map(|(_, at)| at).min().unwrap_or(now.after(RETRY_INTERVAL)).max(now)
    }

    fn run_queued_task(&self, rt: &impl Runtime<Handle = H>, task: Task, at: TopicPartition) {
        let Some(hosted) = self.hosted(at) else { return };
        if !rt.wait_until_available(&hosted.handle) {
            return lock(&self.tasks).postpone(task, at);
        }
        if let Err(error) = self.run_task(rt, &hosted, task) {
            if error.is_resource_exhaustion() {
                lock(&self.tasks).postpone(task, at);
            }
            self.replica_error(rt, &hosted.handle, &error);
        }
    }

    /// Syncs a log on the calling thread, for writes that should not wait for the next tick.
    pub fn flush(&self, rt: &impl Runtime<Handle = H>, at: TopicPartition, handle: &H) {
        if let Err(error) = sync(rt, handle, SyncUpto::End) {
            if error.is_resource_exhaustion() {
                lock(&self.tasks).postpone(Task::SyncAll, at);
            }
            self.replica_error(rt, handle, &error);
        }
    }

    /// Returns the time until the job is due again.
    fn run_job(&self, rt: &impl Runtime<Handle = H>, job: Job) -> Duration {
        let config = &self.config;
        let or_retry = |result: Result<(), LogError>, interval: Duration| {
            let result = result.inspect_err(|error| self.directory_error(rt, error));
            if result.is_ok() { interval } else { RETRY_INTERVAL }
        };
        match job {
            Job::Retry => {
                // A jump is noticed only between two readings.
                self.expiry_time(rt);
                self.manage_space(rt);
                self.remove_garbage(rt);
                self.with_logs(|logs| {
                    self.retry_unopened(rt, logs);
                    self.advance_repairs(rt, logs, |_| true);
                    self.forget_compared_logs(rt, logs);
                    self.queue_assignment_checkpoints(rt, logs);
                });
                RETRY_INTERVAL
            }
            Job::Flush => {
                self.flush_old(rt);
                config.flush_interval
            }
            Job::Retention => {
                let due = *lock(&self.timers).retention_due.get_or_insert(rt.now().mono);
                if self.apply_retention(rt, due) {
                    lock(&self.timers).retention_due = None;
                    self.until_next_expiry(rt, config.retention_check_interval)
                } else {
                    self.delete_below_log_starts(rt);
                    RETRY_INTERVAL
                }
            }
            Job::HighWatermarks => {
                if let Some(image) = self.with_logs(|logs| logs.image.clone()) {
                    self.checkpoint_metadata(rt, &image);
                    self.with_logs(|logs| self.checkpoint_history(rt, logs));
                }
                let result = self.checkpoint_high_watermarks(rt, &self.all_hosted());
                or_retry(result, config.high_watermark_checkpoint_interval)
            }
            Job::RecoveryPoints => {
                let result = self.checkpoint_recovery_points(rt, &self.all_hosted());
                or_retry(result, config.recovery_point_checkpoint_interval)
            }
            Job::ProducerExpiry if self.expire_producers(rt) => {
                self.until_next_expiry(rt, config.producer_id_expiration_interval)
            }
            Job::ProducerExpiry => RETRY_INTERVAL,
            Job::Scrub => self.scrub_step(rt),
        }
    }

    pub(super) fn run_task(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        task: Task,
    ) -> Result<(), LogError> {
        match task {
            Task::InspectDamage => {
                self.with_logs(|logs| self.inspect(rt, logs, hosted.at));
            }
            Task::RetryEpochs => rt.update(&hosted.handle, |replica, out| replica.retry_epochs(out)),
            Task::SaveEpochs => {
                let checkpoint =
                    rt.update(&hosted.handle, |replica, _| replica.writable_log().map(Log::epoch_checkpoint));
                if let Some(checkpoint) = checkpoint {
                    checkpoint.run()?;
                }
            }
            Task::SaveAssignment => self.checkpoint_assignment(rt, hosted),
            Task::SyncSealed => sync(rt, &hosted.handle, SyncUpto::Sealed)?,
            Task::SyncAll => sync(rt, &hosted.handle, SyncUpto::End)?,
            Task::PrepareSegment => {
                let plan = hosted.with_log(rt, |log| log.needs_next_segment().then(|| log.next_segment()));
                if let Some(plan) = plan.flatten() {
                    let prepared = plan.run()?;
                    hosted.with_log(rt, |log| log.install_next(prepared));
                }
            }
        }
        Ok(())
    }

    /// Queues a sync for each log whose last one is older than `flush.ms`.
    fn flush_old(&self, rt: &impl Runtime) {
        let now = rt.now().mono;
        self.with_logs(|logs| {
            for hosted in logs.hosted.values_mut() {
                if now.since(hosted.last_flush) >= hosted.settings.flush_after {
                    hosted.last_flush = now;
                    self.push(rt, Task::SyncAll, hosted.at);
                }
            }
        });
    }

    fn remove_garbage(&self, rt: &impl Runtime) {
        let now = rt.now().mono;
        let due = lock(&self.tasks).take_garbage(now);
        for garbage in due {
            let result = match &garbage {
                Garbage::Files(removal) => removal.run(&*self.store.disk),
                Garbage::Directory(path) => self.store.remove_directory(path),
            };
            if let Err(error) = result {
                self.warn(rt, error.to_string());
                lock(&self.tasks).discard(now, garbage);
            }
        }
    }
}

fn sync<R: Runtime>(rt: &R, handle: &R::Handle, upto: SyncUpto) -> Result<(), LogError> {
    let plan = rt.update(handle, |replica, _| replica.writable_log()?.sync_plan(upto));
    let synced = plan.map(|plan| plan.run()).transpose().inspect_err(|error| {
        // No later sync can succeed either, so the writes that wait for one must fail.
        if error.reach() == Reach::Replica {
            rt.update(handle, |replica, out| {
                replica.mark_damaged(error.to_string(), Severity::ReadOnly, out);
            });
        }
    })?;
    let now = rt.now().mono;
    rt.update(handle, |replica, out| {
        replica.with_log(out, |log, _| Ok(synced.map(|synced| log.synced(synced))));
        replica.log_synced(now, out);
    });
    Ok(())
}

impl<H> Hosted<H> {
    /// Runs `work` under the replica's lock. Returns `None` if the log is offline, read-only, removed
    /// or [unavailable](Runtime::wait_until_available).
    pub(super) fn with_log<T>(
        &self,
        rt: &impl Runtime<Handle = H>,
        work: impl FnOnce(&mut Log) -> T,
    ) -> Option<T> {
        if !rt.wait_until_available(&self.handle) {
            return None;
        }
        rt.update(&self.handle, |replica, out| replica.with_log(out, |log, _| Ok(work(log))))
    }
}
