//! The schedule of background work, and the tasks that replicas queue.
//!
//! A tick does what must happen on time: retention, checkpoints and the reaction to a full disk. It only queues
//! the syncs of records (`syncs.rs`) and the unlinks (`removals.rs`), which a slow disk can delay without limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{Mono, TopicPartition};
use minikafka_storage::{Log, LogError};

use super::{Hosted, LogManager, lock};
use crate::config::LogManagerConfig;
use crate::runtime::Runtime;
use crate::tasks::Task;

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
    IndexEviction,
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
            (Job::IndexEviction, config.index_eviction_interval),
            (Job::Scrub, config.scrub_interval.min(FIRST_SCRUB_DELAY)),
        ];
        let enabled =
            first.into_iter().filter(|(job, _)| *job != Job::Scrub || config.scrub_bytes_per_second > 0);
        let next = enabled.map(|(job, delay)| (job, now.after(delay))).collect();
        Timers { next, running: BTreeSet::new(), wants_recovery_points: false, retention_due: None }
    }

    /// Has the recovery points checkpointed in the next tick.
    pub(super) fn checkpoint_recovery_points_next(&mut self) {
        self.wants_recovery_points = true;
    }

    fn waiting(&self) -> impl Iterator<Item = (Job, Mono)> {
        self.next.iter().filter(|(job, _)| !self.running.contains(job)).map(|(job, at)| match job {
            Job::RecoveryPoints if self.wants_recovery_points => (*job, Mono::default()),
            _ => (*job, *at),
        })
    }

    /// Starts the first job that is due and that no other tick is running.
    fn start_due(&mut self, now: Mono) -> Option<Job> {
        let (job, _) = self.waiting().find(|(_, at)| *at <= now)?;
        if job == Job::RecoveryPoints {
            self.wants_recovery_points = false;
        }
        self.running.insert(job);
        Some(job)
    }

    fn finish(&mut self, job: Job, next: Mono) {
        self.running.remove(&job);
        self.next.insert(job, next);
    }
}

impl<H: Clone> LogManager<H> {
    /// Runs one tick: the queued tasks, and the periodic jobs that are due. Returns when to call it next.
    ///
    /// If a call waits for the disk, another may run beside it, and does all the other work.
    pub fn maintain(&self, rt: &impl Runtime<Handle = H>) -> Mono {
        let now = rt.now().mono;
        let tasks = lock(&self.tasks).ready();
        for (task, at) in tasks {
            if lock(&self.tasks).start(task, at) {
                self.run_task(rt, task, at);
                lock(&self.tasks).finish(at);
            }
        }

        let start_due = || lock(&self.timers).start_due(now);
        while let Some(job) = start_due() {
            let pause = self.run_job(rt, job).max(MIN_INTERVAL);
            lock(&self.timers).finish(job, rt.now().mono.after(pause));
        }
        lock(&self.timers).waiting().map(|(_, at)| at).min().unwrap_or(now.after(RETRY_INTERVAL)).max(now)
    }

    /// Like [`LogManager::maintain`], and also does all syncs and unlinks on the calling thread.
    #[deprecated(note = "call `maintain`, and `sync_next` and `remove_next` on other threads")]
    pub fn tick(&self, rt: &impl Runtime<Handle = H>) -> Mono {
        let next = self.maintain(rt);
        while self.sync_next(rt) || self.remove_next(rt) {}
        next
    }

    fn run_task(&self, rt: &impl Runtime<Handle = H>, task: Task, at: TopicPartition) {
        let Some(hosted) = self.hosted(at) else { return };
        if !rt.wait_until_available(&hosted.handle) {
            return lock(&self.tasks).postpone(task, at);
        }

        match task {
            Task::InspectDamage => {
                self.with_logs(|logs| self.inspect(rt, logs, at));
            }
            Task::RetryEpochs => rt.update(&hosted.handle, |replica, out| replica.retry_epochs(out)),
            Task::SaveAssignment => self.checkpoint_assignment(rt, &hosted),
            Task::PrepareSegment => {
                if let Err(error) = hosted.prepare_segment(rt) {
                    if error.is_resource_exhaustion() {
                        lock(&self.tasks).postpone(task, at);
                    }
                    self.replica_error(rt, &hosted.handle, &error);
                }
            }
            Task::Delete(deletion) => self.continue_deletion(rt, &hosted, deletion),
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
                self.retry_postponed(rt);
                self.manage_space(rt);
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
            Job::IndexEviction => {
                self.evict_idle_indexes(rt);
                config.index_eviction_interval
            }
            Job::Scrub => self.scrub_step(rt),
        }
    }

    /// Queues again all work that has failed or had to wait.
    fn retry_postponed(&self, rt: &impl Runtime) {
        if lock(&self.tasks).retry_postponed() {
            rt.wake();
        }

        lock(&self.syncs).retry_postponed();
        if self.ready_syncs() > 0 {
            rt.wake_disk_threads();
        }

        lock(&self.garbage).retry_failed();
        self.wake_for_due_garbage(rt);
    }

    fn evict_idle_indexes(&self, rt: &impl Runtime<Handle = H>) {
        for hosted in self.all_hosted().iter().filter(|hosted| rt.can_lock(&hosted.handle)) {
            if let Some(reader) = rt.update(&hosted.handle, |replica, _| replica.log().map(Log::reader)) {
                reader.evict_idle_indexes();
            }
        }
    }
}

impl<H> Hosted<H> {
    /// Creates the file of the next segment without the lock, if the log needs one.
    fn prepare_segment(&self, rt: &impl Runtime<Handle = H>) -> Result<(), LogError> {
        let plan = self.with_log(rt, |log| log.needs_next_segment().then(|| log.next_segment()));
        if let Some(plan) = plan.flatten() {
            let prepared = plan.run()?;
            self.with_log(rt, |log| log.install_next(prepared));
        }
        Ok(())
    }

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
