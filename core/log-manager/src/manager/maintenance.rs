//! The schedule of background work, and the tasks that replicas queue.
//!
//! A *tick* is one call of [`LogManager::maintain`]. It does what must happen on time: retention, checkpoints
//! and the reaction to a full disk. It only queues the syncs of records (`syncs.rs`) and the unlinks
//! (`removals.rs`), which a slow disk can delay without limit.
//!
//! If a tick blocks on the disk anyway, the broker starts another tick concurrently. So each job and task is
//! marked while it runs, and the other ticks skip it.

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
/// The shortest pause of a job. With an interval of 0 it could be due again at once, and keep a tick busy.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
/// The time from start-up to the first scrub, unless the scrub interval is shorter.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(5);

/// Periodic work, in the order in which it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    /// Repeats what has failed, watches the free space and advances the repairs.
    Retry,
    /// Queues the syncs that `flush.ms` asks for.
    Flush,
    /// Deletes expired segments.
    Retention,
    /// Checkpoints the high watermarks, and how much metadata has been applied.
    HighWatermarks,
    /// Checkpoints the recovery points and the log start offsets.
    RecoveryPoints,
    /// Forgets producers after `producer.id.expiration.ms`.
    ProducerExpiry,
    /// Frees the memory of indexes that nobody reads.
    IndexEviction,
    /// Reads a part of the logs, to find damage.
    Scrub,
}

/// The schedule of the jobs.
#[derive(Debug)]
pub(super) struct Timers {
    /// When each job runs next. A disabled job has no entry.
    next: BTreeMap<Job, Mono>,
    /// The jobs that a tick is running now.
    running: BTreeSet<Job>,
    /// [`Job::RecoveryPoints`] is due at once. This is not kept in `next`, where the end of a run in progress
    /// would overwrite it.
    wants_recovery_points: bool,
    /// When the retention check in progress was first attempted.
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

    /// Makes the next tick checkpoint the recovery points.
    pub(super) fn checkpoint_recovery_points_next(&mut self) {
        self.wants_recovery_points = true;
    }

    /// Ends the pause between two passes of the scrub, unless it is turned off.
    pub(super) fn scrub_next(&mut self) {
        if let Some(due) = self.next.get_mut(&Job::Scrub) {
            *due = Mono::default();
        }
    }

    /// The jobs that are not running, each with the time when it is due.
    fn waiting(&self) -> impl Iterator<Item = (Job, Mono)> {
        self.next.iter().filter(|(job, _)| !self.running.contains(job)).map(|(job, due)| match job {
            Job::RecoveryPoints if self.wants_recovery_points => (*job, Mono::default()),
            _ => (*job, *due),
        })
    }

    /// Starts the first job that is due and that no other tick is running.
    fn start_due(&mut self, now: Mono) -> Option<Job> {
        let (job, _) = self.waiting().find(|(_, due)| *due <= now)?;
        if job == Job::RecoveryPoints {
            self.wants_recovery_points = false;
        }

        let was_idle = self.running.insert(job);
        debug_assert!(was_idle, "{job:?} runs in one tick at a time");
        Some(job)
    }

    /// Ends a run of `job`, and schedules the next for the time `next`.
    fn finish(&mut self, job: Job, next: Mono) {
        let was_running = self.running.remove(&job);
        debug_assert!(was_running, "{job:?} finishes only after it has started");
        self.next.insert(job, next);
    }
}

impl<H: Clone> LogManager<H> {
    /// Runs one tick: the queued tasks, and the periodic jobs that are due. Returns when to call it next.
    ///
    /// If a call blocks on the disk, a concurrent call may do the remaining work.
    pub fn maintain(&self, rt: &impl Runtime<Handle = H>) -> Mono {
        let now = rt.now().mono;

        // A task that is queued from here on waits for the next tick, so tasks cannot starve the jobs.
        let tasks = lock(&self.tasks).ready();
        for (task, at) in tasks {
            if lock(&self.tasks).start(task, at) {
                self.run_task(rt, task, at);
                lock(&self.tasks).finish(at);
            }
        }

        // The closure releases the lock before the job runs.
        let start_due = || lock(&self.timers).start_due(now);
        while let Some(job) = start_due() {
            let pause = self.run_job(rt, job).max(MIN_INTERVAL);
            lock(&self.timers).finish(job, rt.now().mono.after(pause));
        }

        let next_due = lock(&self.timers).waiting().map(|(_, due)| due).min();
        next_due.unwrap_or(now.after(RETRY_INTERVAL)).max(now)
    }

    /// Runs a task. It is dropped if the replica is gone, and postponed if the replica waits for the disk.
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

    /// Runs a job, and returns the time until it is due again. A job that could not complete is retried soon.
    fn run_job(&self, rt: &impl Runtime<Handle = H>, job: Job) -> Duration {
        let config = &self.config;
        let or_retry = |result: Result<(), LogError>, interval: Duration| {
            let Err(error) = result else { return interval };
            self.directory_error(rt, &error);
            RETRY_INTERVAL
        };

        match job {
            Job::Retry => {
                self.run_retries(rt);
                RETRY_INTERVAL
            }
            Job::Flush => {
                self.queue_due_flushes(rt);
                config.flush_interval
            }
            Job::Retention => self.run_retention(rt),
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
            Job::ProducerExpiry => {
                let is_complete = self.expire_producers(rt);
                if is_complete {
                    self.until_next_expiry(rt, config.producer_id_expiration_interval)
                } else {
                    RETRY_INTERVAL
                }
            }
            Job::IndexEviction => {
                self.evict_idle_indexes(rt);
                config.index_eviction_interval
            }
            Job::Scrub => self.scrub_step(rt),
        }
    }

    /// Runs [`Job::Retry`].
    fn run_retries(&self, rt: &impl Runtime<Handle = H>) {
        // A jump of the clock is noticed only between two readings, so it is read often.
        self.expiry_time(rt);

        self.retry_postponed(rt);
        self.manage_space(rt);
        self.with_logs(|logs| {
            self.retry_unopened(rt, logs);
            self.advance_repairs(rt, logs, |_| true);
            self.unmark_compared_logs(rt, logs);
            self.queue_assignment_checkpoints(rt, logs);
        });
    }

    /// Runs [`Job::Retention`], and returns the time until it is due again.
    fn run_retention(&self, rt: &impl Runtime<Handle = H>) -> Duration {
        let due = *lock(&self.timers).retention_due.get_or_insert(rt.now().mono);
        let is_complete = self.apply_retention(rt, due);
        if !is_complete {
            // The metadata is not current. Segments below the log start can go whatever the settings are.
            self.delete_below_log_starts(rt);
            return RETRY_INTERVAL;
        }

        lock(&self.timers).retention_due = None;
        self.until_next_expiry(rt, self.config.retention_check_interval)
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

    /// Runs [`Job::IndexEviction`]. It skips the replicas whose lock waits for the disk.
    fn evict_idle_indexes(&self, rt: &impl Runtime<Handle = H>) {
        for hosted in self.all_hosted().iter().filter(|hosted| rt.can_lock(&hosted.handle)) {
            if let Some(reader) = rt.update(&hosted.handle, |replica, _| replica.log().map(Log::reader)) {
                reader.evict_idle_indexes();
            }
        }
    }
}

impl<H> Hosted<H> {
    /// Creates the file of the next segment without holding the replica's lock, if the log needs one.
    fn prepare_segment(&self, rt: &impl Runtime<Handle = H>) -> Result<(), LogError> {
        let plan =
            self.with_log(rt, |log| if log.needs_next_segment() { Some(log.next_segment()) } else { None });
        if let Some(plan) = plan.flatten() {
            let prepared = plan.run()?;
            self.with_log(rt, |log| log.install_next(prepared));
        }
        Ok(())
    }
}
