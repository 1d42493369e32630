//! Runs a partition's jobs in order on a separate task, so that the caller never waits for the disk.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use minikafka_model::SpareCapacity;
use parking_lot::Mutex;

type Job = Box<dyn FnOnce() + Send>;

/// A queue of jobs that run one at a time. It has a task only while it has jobs.
#[derive(Default, Clone)]
pub(crate) struct JobQueue(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// Whether a task that `push` returned is still draining the queue.
    has_task: bool,
}

impl fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobQueue").finish_non_exhaustive()
    }
}

impl JobQueue {
    /// Queues a job. The caller must spawn any returned task.
    #[must_use]
    pub(crate) fn push(&self, job: Job) -> Option<impl Future<Output = ()> + use<>> {
        let mut state = self.0.lock();
        state.jobs.push_back(job);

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
        let job = state.jobs.pop_front()?;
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
    async fn jobs_run_in_order_on_one_task_at_a_time() {
        let queue = JobQueue::default();
        let (sender, done) = std::sync::mpsc::channel();
        let push = |number| {
            let sender = sender.clone();
            queue.push(Box::new(move || sender.send(number).unwrap()))
        };
        let task = push(1).unwrap();
        assert!([push(2), push(3)].iter().all(Option::is_none));
        task.await;
        assert_eq!(Vec::from_iter(done.try_iter()), [1, 2, 3]);
        assert!(push(4).is_some());
    }
}
