//! Keeps the sends to a partition in the order of their first poll, whatever they wait for.
//!
//! tokio wakes the futures that wait for metadata, or for their task's cooperative budget, in no particular
//! order. So a `send` that cannot buffer its record at once takes a [`Place`] in its topic's queue, and
//! buffers the record only when it is first. The queue holds no records: each `send` buffers its own, so a
//! cancelled one stores nothing.
//!
//! Two kinds of `send` must not block the later ones. The first kind names a partition that the topic lacks,
//! and is skipped. The second kind is a future that the application has stopped polling. In this loop, the
//! futures in `sends` are not polled while the body runs, so the send of `marker` would wait for them
//! forever:
//!
//! ```text
//! let mut sends = records.map(|record| producer.send(record)).buffered(100);
//! while sends.next().await.is_some() { producer.send(marker).await; }
//! ```
//!
//! To detect that, a waiting `send` periodically *probes* the earlier ones by waking them. A future that is
//! still being polled then runs, and clears its probe. If all earlier ones leave their probes unanswered for
//! [`UNPOLLED_AFTER`], the waiting `send` overtakes them. The sends of one stream still keep their order,
//! because the stream polls the probed futures first.
//!
//! The loop pays for that once. Each round polls some of its sends again, and so clears their probes. But the
//! queue remembers the *task* whose sends were overtaken. A later send of that task wakes the task's other
//! sends, and yields. If the task then polls it again and none of the others, they are unpolled.

use std::cell::LazyCell;
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::thread::ThreadId;
use std::time::Duration;

use minikafka_model::PartitionIndex;
use tokio::time::{Instant, timeout};

use crate::metadata::MetadataCache;
use crate::record::Record;

/// How long a send waits before it first probes the earlier ones. The interval then doubles up to
/// [`MAX_PROBE_INTERVAL`], since thousands of sends may be waiting for memory.
const FIRST_PROBE_INTERVAL: Duration = Duration::from_millis(50);
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A send counts as not polled if it was woken this long ago and has not run since.
pub(super) const UNPOLLED_AFTER: Duration = Duration::from_millis(200);
/// For how long the queue remembers that a send had to overtake another.
const OVERTAKING_REMEMBERED_FOR: Duration = Duration::from_secs(2);
/// How many of the tasks whose sends were overtaken the queue remembers.
const REMEMBERED_TASKS: usize = 64;

/// Who polls a send: a tokio task, or a thread in `block_on`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Task {
    Spawned(tokio::task::Id),
    Thread(ThreadId),
}

impl Task {
    fn current() -> Task {
        tokio::task::try_id().map_or_else(|| Task::Thread(std::thread::current().id()), Task::Spawned)
    }
}

/// A send that has a place in the queue, as of its last poll.
struct Waiter {
    /// The partition that the record names, if any.
    partition: Option<PartitionIndex>,
    task: Task,
    waker: Waker,
    /// Set when another send probes this one by waking it. The next poll resets it to `None`.
    probe: Option<Probe>,
}

#[derive(Clone, Copy)]
struct Probe {
    /// Orders the probes of a queue, also those of one instant.
    number: u64,
    /// From when on the send counts as unpolled, if it leaves this probe unanswered.
    unpolled_from: Instant,
}

impl Waiter {
    /// Wakes the send, unless it has an unanswered probe, and returns its probe.
    fn probe(&mut self, new: Probe) -> Probe {
        *self.probe.get_or_insert_with(|| {
            self.waker.wake_by_ref();
            new
        })
    }

    /// Whether the send has not run since the probe with this number was made.
    fn has_ignored(&self, number: u64) -> bool {
        self.probe.is_some_and(|probe| probe.number <= number)
    }

    fn is_unpolled_at(&self, moment: Instant) -> bool {
        self.probe.is_some_and(|probe| probe.unpolled_from <= moment)
    }
}

/// The sends to one topic, by the numbers of their places.
type Waiters = BTreeMap<u64, Waiter>;

#[derive(Default)]
struct State {
    /// The number of the newest place.
    last_number: u64,
    /// When a send last overtook one that was not polled.
    last_overtaken_at: Option<Instant>,
    /// The tasks whose sends were overtaken, the latest last.
    overtaken_tasks: VecDeque<Task>,
    /// The number of the newest probe.
    last_probe: u64,
    /// The places of each topic that has any, by number.
    topics: BTreeMap<Arc<str>, Waiters>,
}

/// The sends of one producer that wait to buffer their records.
pub(super) struct SendQueue {
    metadata: Arc<MetadataCache>,
    state: Mutex<State>,
    /// The number of places. While it is zero, a send takes no lock.
    length: AtomicUsize,
}

impl SendQueue {
    pub(super) fn new(metadata: Arc<MetadataCache>) -> SendQueue {
        SendQueue { metadata, state: Mutex::default(), length: AtomicUsize::new(0) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether no send to this topic has a place.
    pub(super) fn is_empty_for(&self, topic: &str) -> bool {
        self.length.load(Ordering::Acquire) == 0 || !self.state().topics.contains_key(topic)
    }

    /// Whether a send has recently had to overtake one that was not polled. If so, a send should not join the
    /// queue merely to yield to the runtime: the application may leave it unpolled there, and the next send
    /// would again wait for [`UNPOLLED_AFTER`].
    pub(super) fn has_found_unpolled_sends(&self) -> bool {
        self.state()
            .last_overtaken_at
            .is_some_and(|overtaken_at| overtaken_at.elapsed() < OVERTAKING_REMEMBERED_FOR)
    }

    fn new_probe(&self) -> Probe {
        let mut state = self.state();
        state.last_probe += 1;
        Probe { number: state.last_probe, unpolled_from: Instant::now() + UNPOLLED_AFTER }
    }

    fn remember_overtaken(&self, task: Task) {
        let mut state = self.state();
        state.last_overtaken_at = Some(Instant::now());
        state.overtaken_tasks.retain(|other| *other != task);
        if state.overtaken_tasks.len() == REMEMBERED_TASKS {
            state.overtaken_tasks.pop_front();
        }
        state.overtaken_tasks.push_back(task);
    }

    /// Takes the last place in the queue of the record's topic.
    pub(super) fn join<'a>(&'a self, record: &'a Record) -> Place<'a> {
        let waiter = Waiter {
            partition: record.partition,
            task: Task::current(),
            waker: Waker::noop().clone(),
            probe: None,
        };
        let mut state = self.state();
        state.last_number += 1;
        let number = state.last_number;
        state.topics.entry(record.topic.clone()).or_default().insert(number, waiter);
        self.length.fetch_add(1, Ordering::Release);
        Place { queue: self, topic: &record.topic, number }
    }
}

/// A send's place in its topic's queue. Dropping it, even on cancellation, lets the next send continue.
pub(super) struct Place<'a> {
    queue: &'a SendQueue,
    topic: &'a str,
    number: u64,
}

impl Place<'_> {
    /// Runs `waiting`, which is everything that the send waits for. Each poll stores the current waker and
    /// clears the probe, which shows later sends that this one is still polled.
    pub(super) async fn track_polls<T>(&self, waiting: impl Future<Output = T>) -> T {
        let mut waiting = pin!(waiting);
        std::future::poll_fn(|context| {
            let mut state = self.queue.state();
            let waiters = state.topics.get_mut(self.topic);
            let waiter =
                waiters.and_then(|waiters| waiters.get_mut(&self.number)).expect("it has this place");
            waiter.waker.clone_from(context.waker());
            waiter.task = Task::current();
            waiter.probe = None;
            drop(state);

            waiting.as_mut().poll(context)
        })
        .await
    }

    /// Waits until no earlier send blocks this one. It needs no deadline, because earlier sends time out
    /// before this one would. It must run inside [`Place::track_polls`], which stores the waker.
    pub(super) async fn wait_for_turn(&self) {
        let task = Task::current();
        let was_overtaken = self.queue.state().overtaken_tasks.contains(&task);
        if was_overtaken && !self.is_first() {
            self.find_unpolled_of(task).await;
        }

        let mut probe_interval = FIRST_PROBE_INTERVAL;
        while !self.is_first() {
            let unblocked = std::future::poll_fn(|_| {
                if self.are_all_earlier_unpolled_at(Instant::now()) { Poll::Ready(()) } else { Poll::Pending }
            });
            if timeout(probe_interval, unblocked).await.is_err() {
                self.probe_earlier();
                probe_interval = MAX_PROBE_INTERVAL.min(2 * probe_interval);
            } else if self.is_first() || self.may_overtake().await {
                return;
            }
        }
    }

    /// Marks the other sends of this task as unpolled at once, if the task polls this one without them. It
    /// tries the oldest alone first, so that a stream that is being polled does not wake all its sends for each.
    async fn find_unpolled_of(&self, task: Task) {
        let is_other =
            |(number, waiter): &(&u64, &mut Waiter)| **number != self.number && waiter.task == task;
        for count in [1, usize::MAX] {
            let probe = self.queue.new_probe();
            self.with_waiters(|waiters| {
                waiters.filter(is_other).take(count).for_each(|(_, waiter)| _ = waiter.probe(probe));
            });
            yield_in_order().await;
            let is_ignored = self.with_waiters(|waiters| {
                waiters.filter(is_other).take(count).all(|(_, waiter)| waiter.has_ignored(probe.number))
            });
            if !is_ignored {
                return;
            }
        }

        let now = Instant::now();
        self.with_waiters(|waiters| {
            let probes = waiters.filter(is_other).filter_map(|(_, waiter)| waiter.probe.as_mut());
            probes.for_each(|probe| probe.unpolled_from = now.min(probe.unpolled_from));
        });
        // A send of another task may wait for nothing else.
        self.wake_next();
    }

    /// Yields once, and returns whether the earlier sends, which were unpolled, still have not run. They may
    /// belong to the same task as this one and already be woken, with the task about to poll them next.
    async fn may_overtake(&self) -> bool {
        let last_probe = self.queue.state().last_probe;
        yield_in_order().await;

        let mut tasks = Vec::new();
        let may_overtake = self.with_waiters(|waiters| {
            waiters.take_while(|(number, _)| **number < self.number).all(|(_, waiter)| {
                if !tasks.contains(&waiter.task) && tasks.len() < REMEMBERED_TASKS {
                    tasks.push(waiter.task);
                }
                waiter.has_ignored(last_probe)
            })
        });
        if may_overtake {
            tasks.into_iter().for_each(|task| self.queue.remember_overtaken(task));
        }
        may_overtake
    }

    fn is_first(&self) -> bool {
        self.with_waiters(|waiters| waiters.next().is_none_or(|(number, _)| *number >= self.number))
    }

    /// Whether every earlier send counts as unpolled at `moment`. That is also true if there is none.
    fn are_all_earlier_unpolled_at(&self, moment: Instant) -> bool {
        self.with_waiters(|waiters| {
            waiters
                .take_while(|(number, _)| **number < self.number)
                .all(|(_, waiter)| waiter.is_unpolled_at(moment))
        })
    }

    /// Wakes the earlier sends that have no unanswered probe, to find out whether they are still polled.
    fn probe_earlier(&self) {
        let new = self.queue.new_probe();
        self.with_waiters(|waiters| {
            for (index, (_, waiter)) in waiters.take_while(|(number, _)| **number < self.number).enumerate() {
                let age = new.unpolled_from - waiter.probe(new).unpolled_from;

                // If the first send's probe is new, it may still be polled, and then the others are merely
                // waiting for it. Probe them only once the first has left its probe unanswered.
                if index == 0 && age < FIRST_PROBE_INTERVAL {
                    break;
                }
            }
        });
    }

    /// Wakes the oldest send. Those with an unanswered probe are skipped, because they are woken already.
    fn wake_next(&self) {
        self.with_waiters(|mut waiters| {
            let next = (&mut waiters).find(|(_, waiter)| waiter.probe.is_none());
            next.map(|(_, waiter)| waiter.waker.wake_by_ref())
        });
    }

    /// Gives `action` the topic's sends in their order, except those to a partition that the topic lacks.
    fn with_waiters<T>(&self, action: impl FnOnce(&mut dyn Iterator<Item = (&u64, &mut Waiter)>) -> T) -> T {
        let view = LazyCell::new(|| self.queue.metadata.view());
        let is_missing = |partition| {
            view.topic(self.topic).is_some_and(|topic| !topic.partitions.contains_key(&partition))
        };

        let mut state = self.queue.state();
        let waiters = state.topics.get_mut(self.topic).into_iter().flatten();
        action(&mut waiters.filter(|(_, waiter)| !waiter.partition.is_some_and(is_missing)))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        let waiters = state.topics.get_mut(self.topic).expect("it has this place");
        waiters.remove(&self.number);
        if waiters.is_empty() {
            state.topics.remove(self.topic);
        }
        self.queue.length.fetch_sub(1, Ordering::Release);
        drop(state);
        self.wake_next();
    }
}

/// Yields once, so that the futures that are already awake run first. `tokio::task::yield_now` is not
/// suitable, because several futures that call it resume in reverse order.
async fn yield_in_order() {
    let mut has_yielded = false;
    let yielding = std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    });
    yielding.await;
}
