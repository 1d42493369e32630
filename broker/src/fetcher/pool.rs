//! Assigns partitions to fetcher threads, and starts and stops the threads.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{JoinHandle, ThreadId};
use std::time::{Duration, Instant};

use minikafka_model::{BrokerId, TopicPartition};
use minikafka_node::block_on_thread;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::inbox::{Command, Inbox};
use super::spread;
use super::state::{Fetcher, FetcherContext};
use crate::metrics::FetcherMetrics;
use crate::settings::Spread;

/// Pause before another attempt to start a thread.
const START_BACKOFF: Duration = Duration::from_millis(500);
/// The most partitions that get a thread of their own for a slow disk, and for how long after their last stall.
const MAX_ISOLATED: usize = 8;
const ISOLATION: Duration = Duration::from_secs(30);

/// Identifies a fetcher thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    source: BrokerId,
    index: usize,
}

impl Key {
    fn is_shared(self) -> bool {
        self.index < spread::MAX_THREADS
    }
}

/// A snapshot of one fetcher thread.
#[derive(Debug, Clone)]
pub(crate) struct FetcherStatus {
    /// The leader it fetches from.
    pub(crate) source: BrokerId,
    /// The index among the threads of the same source.
    pub(crate) index: usize,
    /// How many partitions it fetches.
    pub(crate) partitions: usize,
    pub(crate) traffic: Arc<FetcherMetrics>,
    /// The thread exited unexpectedly.
    pub(crate) ended: bool,
}

#[derive(Debug)]
struct Running {
    inbox: Arc<Inbox>,
    traffic: Arc<FetcherMetrics>,
    partitions: usize,
    thread: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Threads {
    running: BTreeMap<Key, Running>,
    assigned: BTreeMap<TopicPartition, Key>,
    /// Partitions whose thread failed to start.
    unassigned: BTreeSet<TopicPartition>,
    /// Partitions with a slow disk: the index of their own thread, and their last stall.
    isolated: BTreeMap<TopicPartition, (usize, Instant)>,
    /// Threads that are stopping and have not been joined.
    stopping: Vec<JoinHandle<()>>,
    stopped: bool,
}

/// The fetcher threads of this broker.
#[derive(Debug)]
pub(crate) struct ReplicaFetcherManager {
    context: Arc<FetcherContext>,
    spread: Spread,
    threads: Mutex<(usize, Threads)>,
    /// Held from reading a partition's leader until it is assigned, so that an older leader never wins.
    routing: Mutex<()>,
    start_failed: Notify,
}

impl ReplicaFetcherManager {
    /// Creates a manager without threads. A thread starts when it gets its first partition.
    pub(crate) fn new(context: Arc<FetcherContext>) -> ReplicaFetcherManager {
        let per_source = context.settings.replica_fetchers.clamp(1, spread::MAX_THREADS);
        let spread = context.settings.fetcher_spread;
        ReplicaFetcherManager {
            context,
            spread,
            threads: Mutex::new((per_source, Threads::default())),
            routing: Mutex::default(),
            start_failed: Notify::new(),
        }
    }

    /// Returns the partition's leader if the local replica is a follower.
    fn source_of(&self, at: TopicPartition) -> Option<BrokerId> {
        let hosted = self.context.replicas.get(at).filter(|it| !it.is_suspended())?;
        let (leader, _) = hosted.summary().leader?;
        (leader != self.context.id).then_some(leader)
    }

    /// Updates a partition's assignment after its leader or fetch position changed.
    fn route(&self, at: TopicPartition) {
        let _routing = self.routing.lock();
        let source = self.source_of(at);
        let mut guard = self.threads.lock();
        let (per_source, threads) = &mut *guard;
        if threads.stopped {
            return;
        }
        let current = threads.assigned.get(&at).copied();
        match (current, source) {
            (Some(key), Some(source)) if key.source == source => threads.send(key, Command::Fetch(at)),
            (current, source) => {
                if let Some(key) = current {
                    threads.unassign(at, key);
                }
                if let Some(source) = source {
                    let index = self.index_for(at, source, *per_source, threads);
                    self.assign(at, Key { source, index }, threads);
                }
            }
        }
    }

    /// Applies the updates that the replicas and the metadata publisher queue.
    pub(crate) async fn apply_updates(self: Arc<Self>) {
        let updates = &self.context.replicas.fetcher_updates;
        loop {
            updates.changed().await;
            updates.threads().into_iter().for_each(|threads| self.resize(threads));
            for at in updates.take() {
                self.route(at);
                // This thread also sends the heartbeats.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Routes partitions again whose thread could not start for lack of threads or file descriptors.
    pub(crate) async fn retry_unassigned(self: Arc<Self>) {
        loop {
            self.start_failed.notified().await;
            tokio::time::sleep(START_BACKOFF).await;
            let unassigned = std::mem::take(&mut self.threads.lock().1.unassigned);
            unassigned.into_iter().for_each(|at| self.route(at));
        }
    }

    fn index_for(&self, at: TopicPartition, source: BrokerId, per_source: usize, threads: &Threads) -> usize {
        if let Some((index, _)) = threads.isolated.get(&at) {
            return *index;
        }
        match self.spread {
            Spread::Even => {
                let counts = threads
                    .running
                    .iter()
                    .filter(|(key, _)| key.source == source)
                    .map(|(key, running)| (key.index, running.partitions))
                    .collect();
                spread::fewest(per_source, &counts)
            }
            Spread::Kafka => {
                let topic = self.context.replicas.get(at).map(|hosted| Arc::clone(&hosted.topic));
                spread::kafka(topic.as_deref().unwrap_or_default(), at.partition.0, per_source)
            }
        }
    }

    fn assign(&self, at: TopicPartition, key: Key, threads: &mut Threads) {
        let running = match threads.running.entry(key) {
            Entry::Occupied(running) => running.into_mut(),
            Entry::Vacant(place) => match self.start(key) {
                Ok(running) => place.insert(running),
                Err(error) => {
                    if threads.unassigned.is_empty() {
                        tracing::warn!("cannot start a fetcher for broker {}, retrying: {error}", key.source);
                    }
                    threads.unassigned.insert(at);
                    self.start_failed.notify_one();
                    return;
                }
            },
        };
        running.partitions += 1;
        running.inbox.put(Command::Fetch(at));
        threads.assigned.insert(at, key);
    }

    fn start(&self, key: Key) -> std::io::Result<Running> {
        let inbox = Arc::new(Inbox::default());
        let context = Arc::clone(&self.context);
        let traffic = Arc::new(FetcherMetrics::default());
        let fetcher = Fetcher::new(context, key.source, key.index, Arc::clone(&inbox), Arc::clone(&traffic));
        let name = format!("fetcher-{}-{}", key.source, key.index);
        // Waking a task is cheaper than waking the thread's main future, which polls for I/O first.
        let thread = block_on_thread(&name, move || async move {
            if let Err(error) = tokio::spawn(fetcher.run()).await {
                std::panic::resume_unwind(error.into_panic());
            }
        })?;
        Ok(Running { inbox, traffic, partitions: 0, thread })
    }

    /// Applies a new `num.replica.fetchers` at run time.
    fn resize(&self, per_source: usize) {
        let mut guard = self.threads.lock();
        let (current, threads) = &mut *guard;
        let per_source = per_source.clamp(1, spread::MAX_THREADS);
        if threads.stopped || *current == per_source {
            return;
        }
        *current = per_source;
        let all: Vec<(TopicPartition, Key)> = threads.assigned.iter().map(|(at, key)| (*at, *key)).collect();
        let mut in_turn = spread::RoundRobin::new(per_source);
        for (at, key) in all.into_iter().filter(|(_, key)| key.is_shared()) {
            let index = match self.spread {
                Spread::Even => in_turn.next(key.source),
                Spread::Kafka => self.index_for(at, key.source, per_source, threads),
            };
            if index != key.index {
                threads.unassign(at, key);
                self.assign(at, Key { source: key.source, index }, threads);
            }
        }
    }

    /// Gives a stalled partition a thread of its own, and moves the other partitions off the threads that it blocks:
    /// its fetcher, and the one that runs the operation.
    pub(crate) fn isolate(&self, at: Option<TopicPartition>, blocked: ThreadId) {
        let threads = &mut self.threads.lock().1;
        let is_suspended = at.and_then(|at| self.context.replicas.get(at)).is_none_or(|it| it.is_suspended());
        let mut fetcher = None;
        if let Some(at) = at
            && !is_suspended
        {
            let own = threads.isolated.get(&at).map(|(index, _)| *index);
            let mut indexes = (spread::MAX_THREADS..).take(MAX_ISOLATED);
            let free = indexes.find(|index| threads.isolated.values().all(|(used, _)| used != index));
            // The disk is slow as a whole, and more threads would not help.
            let Some(index) = own.or(free) else { return };
            threads.isolated.insert(at, (index, Instant::now()));
            fetcher = threads.assigned.get(&at).copied();
        }
        let running =
            threads.running.iter().find(|(_, it)| it.thread.thread().id() == blocked).map(|(key, _)| *key);
        for key in fetcher.into_iter().chain(running).filter(|key| key.is_shared()) {
            let moved: Vec<_> = threads.assigned.extract_if(.., |_, it| *it == key).collect();
            threads.stop_thread(key);
            moved.into_iter().for_each(|(at, _)| self.context.replicas.fetcher_updates.put(at));
        }
    }

    /// Returns the partitions whose disk has recovered to the shared threads.
    pub(crate) fn end_isolations(&self) {
        let threads = &mut self.threads.lock().1;
        let ended: Vec<_> =
            threads.isolated.extract_if(.., |_, (_, stall)| stall.elapsed() >= ISOLATION).collect();
        for (at, _) in ended {
            if let Some(key) = threads.assigned.get(&at).copied() {
                threads.unassign(at, key);
                self.context.replicas.fetcher_updates.put(at);
            }
        }
    }

    /// Returns a snapshot of each thread.
    pub(crate) fn snapshot(&self) -> Vec<FetcherStatus> {
        let snapshot = |(key, running): (&Key, &Running)| FetcherStatus {
            source: key.source,
            index: key.index,
            partitions: running.partitions,
            traffic: Arc::clone(&running.traffic),
            ended: running.thread.is_finished(),
        };
        self.threads.lock().1.running.iter().map(snapshot).collect()
    }

    /// Returns the metrics of the thread that fetches this partition, if any.
    pub(crate) fn fetching(&self, at: TopicPartition) -> Option<Arc<FetcherMetrics>> {
        let guard = self.threads.lock();
        let key = guard.1.assigned.get(&at)?;
        guard.1.running.get(key).map(|running| Arc::clone(&running.traffic))
    }

    /// Stops all threads and waits for them.
    pub(crate) fn stop(&self) {
        let stopping = {
            let mut guard = self.threads.lock();
            let threads = &mut guard.1;
            threads.stopped = true;
            threads.assigned.clear();
            let mut stopping = std::mem::take(&mut threads.stopping);
            for (_, running) in std::mem::take(&mut threads.running) {
                running.inbox.put(Command::Stop);
                stopping.push(running.thread);
            }
            stopping
        };
        for thread in stopping {
            if thread.join().is_err() {
                tracing::error!("a fetcher thread has panicked");
            }
        }
    }
}

impl Threads {
    fn send(&self, key: Key, command: Command) {
        if let Some(running) = self.running.get(&key) {
            running.inbox.put(command);
        }
    }

    /// Removes a partition from its thread, and stops the thread if it was the last.
    fn unassign(&mut self, at: TopicPartition, key: Key) {
        self.assigned.remove(&at);
        let Some(running) = self.running.get_mut(&key) else { return };
        running.partitions -= 1;
        running.inbox.put(Command::Remove(at));
        if running.partitions == 0 {
            self.stop_thread(key);
        }
    }

    fn stop_thread(&mut self, key: Key) {
        if let Some(running) = self.running.remove(&key) {
            running.inbox.put(Command::Stop);
            self.stopping.retain(|thread| !thread.is_finished());
            self.stopping.push(running.thread);
        }
    }
}
