//! The queue of background syncs, from which several threads take their work (`manager/syncs.rs`).
//!
//! The logs take turns, and each turn syncs about one file. A log has one turn at a time, so its syncs stay
//! serial, and a file that hangs occupies one thread.
//!
//! ```text
//! Idle --push--> InLine --start_turn--> Running --end_turn--> Idle, or the end of the line if work is left
//! ```

use std::collections::{BTreeMap, VecDeque};

use minikafka_model::{Mono, TopicPartition};
use minikafka_storage::{SnapshotSync, SyncInProgress};

use crate::backlog::Waiting;
use crate::tasks::Deletion;

/// What to make durable. The files to sync are chosen only when the task starts, so a second request for a
/// task that is still queued can be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SyncTask {
    /// `leader-epoch-checkpoint`.
    Epochs,
    /// The closed segments.
    Sealed,
    /// The entire log.
    All,
    /// The entire log, and then its recovery point in the checkpoint.
    AllAndCheckpoint,
}

/// A task that was requested for one log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(crate) task: SyncTask,
    /// When it was first queued.
    pub(crate) since: Mono,
}

/// A sync that has files left. `H` is the handle of the replica that planned it.
#[derive(Debug)]
pub(crate) struct StartedSync<H> {
    pub(crate) request: Request,
    pub(crate) handle: H,
    pub(crate) sync: SyncInProgress,
}

/// The sync of a producer snapshot, and the deletion of segments that waits for it. Once the segments are
/// gone, a restart can recover the state of their producers only from that snapshot.
#[derive(Debug)]
pub(crate) struct AwaitedSnapshot<H> {
    pub(crate) deletion: Deletion,
    pub(crate) since: Mono,
    pub(crate) handle: H,
    pub(crate) sync: SnapshotSync,
}

/// The work of one turn.
#[derive(Debug)]
pub(crate) enum Turn<H> {
    /// Syncs the producer snapshot that a deletion waits for.
    Snapshot(AwaitedSnapshot<H>),
    /// Plans a task, and syncs its first file.
    Start(Request),
    /// Syncs the next file of a task.
    Continue(StartedSync<H>),
}

/// How a turn has ended.
#[derive(Debug)]
pub(crate) enum TurnEnd<H> {
    /// The work is complete, or has failed for good.
    Done,
    /// Files are left for the log's next turn.
    Unfinished(StartedSync<H>),
    /// The task must start over after the next [`SyncQueue::retry_postponed`].
    Postponed(Request),
    /// The broker no longer hosts the partition.
    NotHosted,
}

/// The unfinished work of one log.
#[derive(Debug)]
struct LogSyncs<H> {
    /// The tasks that have not started, each with the time of its first request.
    queued: BTreeMap<SyncTask, Mono>,
    /// The tasks that wait for [`SyncQueue::retry_postponed`], with the same times.
    postponed: BTreeMap<SyncTask, Mono>,
    /// The task that is between two of its turns.
    started: Option<StartedSync<H>>,
    /// The producer snapshot that retention waits for.
    snapshot: Option<AwaitedSnapshot<H>>,
    /// Retention can request snapshots as fast as a slow disk syncs them, so they get only every second turn.
    last_turn_was_snapshot: bool,
    state: QueueState,
}

/// Where a log stands in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QueueState {
    /// The log has no work, apart from postponed tasks.
    Idle,
    /// The log waits in [`SyncQueue::order`].
    InLine,
    /// The log has its turn. `since` is when its oldest unfinished work was queued.
    Running { since: Mono },
}

impl<H> Default for LogSyncs<H> {
    fn default() -> Self {
        LogSyncs {
            queued: BTreeMap::new(),
            postponed: BTreeMap::new(),
            started: None,
            snapshot: None,
            last_turn_was_snapshot: false,
            state: QueueState::Idle,
        }
    }
}

impl<H> LogSyncs<H> {
    fn has_task(&self) -> bool {
        self.started.is_some() || !self.queued.is_empty()
    }

    /// Takes the work for a turn: the snapshot, else the started task, else the oldest queued task.
    fn next_turn(&mut self) -> Option<Turn<H>> {
        let must_yield = self.last_turn_was_snapshot && self.has_task();
        let snapshot = if must_yield { None } else { self.snapshot.take() };
        self.last_turn_was_snapshot = snapshot.is_some();

        if let Some(snapshot) = snapshot {
            return Some(Turn::Snapshot(snapshot));
        }
        if let Some(started) = self.started.take() {
            return Some(Turn::Continue(started));
        }

        let (&task, &since) = self.queued.iter().min_by_key(|(_, since)| **since)?;
        self.queued.remove(&task);
        Some(Turn::Start(Request { task, since }))
    }

    /// When the oldest unfinished work was queued.
    fn since(&self) -> Option<Mono> {
        let running = if let QueueState::Running { since } = self.state { Some(since) } else { None };
        let started = self.started.as_ref().map(|started| started.request.since);
        let snapshot = self.snapshot.as_ref().map(|snapshot| snapshot.since);
        let waiting = self.queued.values().chain(self.postponed.values()).copied();
        waiting.chain(running).chain(started).chain(snapshot).min()
    }
}

/// The unfinished syncs of all logs, and the order of their turns. `H` is the runtime's handle of a replica.
#[derive(Debug)]
pub(crate) struct SyncQueue<H> {
    /// Only the logs that have unfinished work.
    logs: BTreeMap<TopicPartition, LogSyncs<H>>,
    /// The logs that wait for a turn.
    order: VecDeque<TopicPartition>,
}

impl<H> Default for SyncQueue<H> {
    fn default() -> Self {
        SyncQueue { logs: BTreeMap::new(), order: VecDeque::new() }
    }
}

impl<H> SyncQueue<H> {
    /// Queues a task. Returns whether the log now waits for a turn, and did not before. A task that has just
    /// failed keeps waiting for its retry.
    pub(crate) fn push(&mut self, at: TopicPartition, Request { task, since }: Request) -> bool {
        let log = self.logs.entry(at).or_default();
        if !log.postponed.contains_key(&task) {
            log.queued.entry(task).or_insert(since);
        }
        self.enqueue_if_ready(at)
    }

    /// Holds a task back until [`SyncQueue::retry_postponed`]. It keeps the time of its earliest request.
    pub(crate) fn postpone(&mut self, at: TopicPartition, Request { task, since }: Request) {
        let log = self.logs.entry(at).or_default();
        let first = log.postponed.entry(task).or_insert(since);
        *first = since.min(*first);
    }

    /// Like [`SyncQueue::push`], for a snapshot. It replaces an earlier one, and takes over its deletion.
    pub(crate) fn push_snapshot(&mut self, at: TopicPartition, mut snapshot: AwaitedSnapshot<H>) -> bool {
        let log = self.logs.entry(at).or_default();
        if let Some(earlier) = &log.snapshot {
            snapshot.since = earlier.since;
            // `Expired` includes the segments below the log start, so it serves both requests.
            if earlier.deletion == Deletion::Expired {
                snapshot.deletion = Deletion::Expired;
            }
        }
        log.snapshot = Some(snapshot);
        self.enqueue_if_ready(at)
    }

    /// Queues all postponed tasks again.
    pub(crate) fn retry_postponed(&mut self) {
        let mut retried = Vec::new();
        for (at, log) in self.logs.iter_mut().filter(|(_, log)| !log.postponed.is_empty()) {
            log.queued.append(&mut log.postponed);
            retried.push(*at);
        }

        for at in retried {
            self.enqueue_if_ready(at);
        }
    }

    /// Gives the next log its turn. It gets no other before [`SyncQueue::end_turn`].
    pub(crate) fn start_turn(&mut self) -> Option<(TopicPartition, Turn<H>)> {
        let at = self.order.pop_front()?;
        let log = self.logs.get_mut(&at).expect("a log in line is in the queue");
        debug_assert_eq!(log.state, QueueState::InLine, "{at:?} has one turn at a time");

        let since = log.since().expect("a log in line has work");
        log.state = QueueState::Running { since };
        Some((at, log.next_turn().expect("a log in line has work")))
    }

    /// Sends the log to the end of the line if it has more work, and forgets it if nothing is left.
    pub(crate) fn end_turn(&mut self, at: TopicPartition, end: TurnEnd<H>) {
        let log = self.logs.get_mut(&at).expect("a log stays in the queue during its turn");
        debug_assert!(matches!(log.state, QueueState::Running { .. }), "{at:?} has no turn to end");
        log.state = QueueState::Idle;

        match end {
            TurnEnd::Done => {}
            TurnEnd::Unfinished(started) => {
                debug_assert!(log.started.is_none(), "{at:?} has at most one started sync");
                log.started = Some(started);
            }
            TurnEnd::Postponed(request) => self.postpone(at, request),
            // Tasks that are queued may be for a replica that has been added since.
            TurnEnd::NotHosted => log.started = None,
        }

        self.enqueue_if_ready(at);
        if self.logs[&at].since().is_none() {
            self.logs.remove(&at);
        }
    }

    /// Puts an idle log in line if it has work. Returns whether it did.
    fn enqueue_if_ready(&mut self, at: TopicPartition) -> bool {
        let log = self.logs.get_mut(&at).expect("the caller has added the log");
        let has_work = log.has_task() || log.snapshot.is_some();
        if log.state != QueueState::Idle || !has_work {
            return false;
        }

        log.state = QueueState::InLine;
        self.order.push_back(at);
        debug_assert!(self.order.len() <= self.logs.len(), "a log is in line at most once");
        true
    }

    /// How many logs wait for a turn.
    pub(crate) fn in_line(&self) -> usize {
        self.order.len()
    }

    /// Whether the log has a started sync that waits for its next turn.
    pub(crate) fn is_between_files(&self, at: TopicPartition) -> bool {
        self.logs.get(&at).is_some_and(|log| log.started.is_some())
    }

    /// How many logs have unfinished work, and how long the oldest has waited.
    pub(crate) fn backlog(&self, now: Mono) -> Waiting {
        Waiting::since(self.logs.values().filter_map(LogSyncs::since), now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(index) }
    }

    fn request(task: SyncTask, second: u64) -> Request {
        Request { task, since: Mono::default().after(Duration::from_secs(second)) }
    }

    fn start(queue: &mut SyncQueue<()>) -> Option<(i32, SyncTask)> {
        match queue.start_turn()? {
            (at, Turn::Start(request)) => Some((at.partition.0, request.task)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_log_has_one_turn_at_a_time_and_delays_no_other() {
        let mut queue = SyncQueue::default();
        queue.push(partition(0), request(SyncTask::Sealed, 1));
        queue.push(partition(0), request(SyncTask::Epochs, 2));
        assert_eq!(start(&mut queue), Some((0, SyncTask::Sealed)));
        assert!(!queue.push(partition(0), request(SyncTask::Sealed, 3)));
        assert!(queue.push(partition(1), request(SyncTask::Sealed, 3)));
        assert_eq!(start(&mut queue), Some((1, SyncTask::Sealed)));
        assert_eq!(start(&mut queue), None);

        queue.end_turn(partition(0), TurnEnd::Done);
        assert_eq!(start(&mut queue), Some((0, SyncTask::Epochs)));
    }

    #[test]
    fn a_task_is_a_backlog_from_its_first_request_until_it_succeeds() {
        let mut queue = SyncQueue::default();
        let now = request(SyncTask::All, 10).since;
        let waiting = Waiting { count: 1, oldest: Duration::from_secs(9) };
        queue.push(partition(0), request(SyncTask::Sealed, 1));
        queue.push(partition(0), request(SyncTask::Sealed, 2));
        start(&mut queue);
        assert_eq!(queue.backlog(now), waiting);

        queue.end_turn(partition(0), TurnEnd::Postponed(request(SyncTask::Sealed, 1)));
        queue.push(partition(0), request(SyncTask::Sealed, 3));
        assert_eq!(start(&mut queue), None);
        queue.retry_postponed();
        assert_eq!(queue.backlog(now), waiting);

        assert_eq!(start(&mut queue), Some((0, SyncTask::Sealed)));
        queue.end_turn(partition(0), TurnEnd::Done);
        assert!(queue.logs.is_empty());
    }
}
