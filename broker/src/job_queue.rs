//! Runs a partition's jobs in order on a separate task, so that the caller never waits for the disk.

use std::collections::VecDeque;
use std::fmt;
use std::mem::Discriminant;
use std::sync::Arc;

use minikafka_log_manager::ReplicaUpdate;
use minikafka_model::SpareCapacity;
use parking_lot::Mutex;

/// The kind of metadata update that a job applies. A newer update makes a waiting one of the same kind
/// obsolete.
type UpdateKind = Discriminant<ReplicaUpdate>;
type Job = Box<dyn FnOnce() + Send>;

/// A queue of jobs that run one at a time. It has a task only while it has jobs.
#[derive(Default, Clone)]
pub(crate) struct JobQueue(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    jobs: VecDeque<(Option<UpdateKind>, Job)>,
    /// Whether a task that `push` returned is still draining the queue.
    has_task: bool,
}

impl fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobQueue").finish_non_exhaustive()
    }
}

impl JobQueue {
    /// Whether every job has finished.
    pub(crate) fn is_idle(&self) -> bool {
        !self.0.lock().has_task
    }

    /// Queues a job, and drops any waiting job with the same key. The caller must spawn any returned task.
    #[must_use]
    pub(crate) fn push(&self, key: Option<UpdateKind>, job: Job) -> Option<impl Future<Output = ()> + use<>> {
        let mut state = self.0.lock();
        if key.is_some() {
            state.jobs.retain(|(waiting, _)| *waiting != key);
        }
        state.jobs.push_back((key, job));

        // A task that is already draining the queue will run this job too.
        if state.has_task {
            return None;
        }
        state.has_task = true;
        let drain = Drain(Some(self.clone()));
        Some(async move { drain.for_each(|job| job()) })
    }
}

/// Yields the queue's jobs until it is empty. At that point it clears `has_task` and lets go of the queue,
/// because the next `push` starts a new task, and this one must not take that task's jobs.
struct Drain(Option<JobQueue>);

impl Iterator for Drain {
    type Item = Job;

    fn next(&mut self) -> Option<Job> {
        // The handle is put back below, but only if there was a job.
        let queue = self.0.take()?;
        let mut state = queue.0.lock();
        state.has_task = !state.jobs.is_empty();
        state.jobs.release_spare_capacity();
        let (_, job) = state.jobs.pop_front()?;
        drop(state);
        self.0 = Some(queue);
        Some(job)
    }
}

impl Drop for Drain {
    /// Discards the jobs of a task that is cancelled, as when the broker stops. They refer to their
    /// partition, which owns this queue and would otherwise never be freed.
    fn drop(&mut self) {
        self.for_each(drop);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn jobs_run_in_order_and_a_key_keeps_only_its_last() {
        let queue = JobQueue::default();
        let (sender, done) = std::sync::mpsc::channel();
        let push = |key, number| {
            let sender = sender.clone();
            queue.push(key, Box::new(move || sender.send(number).unwrap()))
        };
        let key = Some(std::mem::discriminant(&ReplicaUpdate::Removal));
        let task = push(key, 1).unwrap();
        assert!([push(None, 2), push(None, 3), push(key, 4)].iter().all(Option::is_none));
        assert!(!queue.is_idle());
        task.await;
        assert_eq!(Vec::from_iter(done.try_iter()), [2, 3, 4]);
        assert!(queue.is_idle());
    }
}
