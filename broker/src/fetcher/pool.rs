//! Assigns partitions to fetcher threads, and starts and stops the threads.
//!
//! A partition has at most one owner, a thread that fetches from its leader (the *source*). It is handed over
//! when its leader or `num.replica.fetchers` changes, when the spread has become uneven, and when a slow disk
//! blocks the thread.
//!
//! A hand-over does not wait for the old owner, which may still append until it reads its inbox. That is safe
//! because the new owner starts a new fetch generation, and a replica ignores responses of earlier ones.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use minikafka_log_manager::SlowIo;
use minikafka_model::{BrokerId, TopicPartition};
use minikafka_node::block_on_thread;
use minikafka_report::{BrokerFetchers, FetcherThread, Fetching};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::inbox::{Command, Inbox};
use super::owners::{Isolation, Key, Running, Threads};
use super::spread;
use super::state::{Fetcher, FetcherContext};
use crate::metrics::FetcherMetrics;
use crate::partition::Partition;
use crate::replica_manager::FetcherConfig;
use crate::settings::Spread;

/// Pause before another attempt to start a thread.
const START_BACKOFF: Duration = Duration::from_millis(500);
/// How long the owners must stay the same before the spread is evened out. An election of many partitions
/// arrives in several steps, and the later ones may restore the balance without any move.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The maximum number of *isolated* partitions, which have a thread of their own because their disk is slow.
const MAX_ISOLATED: usize = 8;
/// How long a partition stays isolated after its last stall.
const ISOLATION: Duration = Duration::from_secs(30);

/// Displays a thread's name in Kafka's metrics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ThreadName(Key);

impl fmt::Display for ThreadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaFetcherThread-{}-{}", self.0.index, self.0.source)
    }
}

/// A snapshot of one fetcher thread.
#[derive(Debug, Clone)]
pub(crate) struct FetcherStatus {
    pub(crate) name: ThreadName,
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

/// The fetcher threads of this broker.
#[derive(Debug)]
pub(crate) struct ReplicaFetcherManager {
    context: Arc<FetcherContext>,
    spread: Spread,
    threads: Mutex<Threads>,
    /// Held from reading a partition's leader until the partition is assigned, so that an assignment for an
    /// older leader cannot overwrite a newer one.
    routing: Mutex<()>,
    /// Wakes `retry_unassigned`.
    start_failed: Notify,
    /// Wakes `keep_even`.
    owners_changed: Notify,
}

impl ReplicaFetcherManager {
    /// Creates a manager without threads. A thread starts when it gets its first partition.
    pub(crate) fn new(context: Arc<FetcherContext>) -> ReplicaFetcherManager {
        let per_source = context.settings.replica_fetchers.clamp(1, spread::MAX_THREADS);
        let spread = context.settings.fetcher_spread;
        ReplicaFetcherManager {
            context,
            spread,
            threads: Mutex::new(Threads { per_source, ..Threads::default() }),
            routing: Mutex::default(),
            start_failed: Notify::new(),
            owners_changed: Notify::new(),
        }
    }

    /// Returns the partition's leader if the local replica is a follower and is not suspended for a hung
    /// disk.
    fn source_of(&self, at: TopicPartition) -> Option<BrokerId> {
        let hosted = self.context.replicas.get(at).filter(|hosted| !hosted.is_suspended())?;
        let (leader, _) = hosted.summary().leader?;
        if leader == self.context.id { None } else { Some(leader) }
    }

    /// Updates a partition's assignment after its leader or fetch position changed.
    fn route(&self, at: TopicPartition) {
        let _routing = self.routing.lock();
        let source = self.source_of(at);
        let mut threads = self.threads.lock();
        if threads.stopped {
            return;
        }

        if let Some(owner) = threads.assigned.get(&at).copied() {
            if source == Some(owner.source) {
                // The owner stays, and fetches again from the replica's current position.
                threads.send(owner, Command::Fetch(at));
                return;
            }
            threads.unassign(at, owner);
        }

        if let Some(source) = source {
            let index = self.index_for(at, source, &threads);
            self.assign(at, Key { source, index }, &mut threads);
        }
        self.owners_changed.notify_one();
    }

    /// Applies the updates that the replicas and the metadata publisher queue.
    pub(crate) async fn apply_updates(self: Arc<Self>) {
        let updates = &self.context.replicas.fetcher_updates;
        loop {
            updates.changed().await;
            if let Some(FetcherConfig { per_source, max_in_flight }) = updates.take_config() {
                self.set_max_in_flight(max_in_flight);
                self.resize(per_source);
            }

            for at in updates.take() {
                self.route(at);
                // Yield, because this task runs on the controller link thread, which also sends the
                // heartbeats.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Retries the partitions whose fetcher could not start for lack of threads or file descriptors.
    pub(crate) async fn retry_unassigned(self: Arc<Self>) {
        loop {
            self.start_failed.notified().await;
            tokio::time::sleep(START_BACKOFF).await;

            let unassigned = std::mem::take(&mut self.threads.lock().unassigned);
            for at in unassigned {
                self.route(at);
            }
        }
    }

    /// Restores the even spread after partitions have left some threads, as in a preferred election.
    pub(crate) async fn keep_even(self: Arc<Self>) {
        loop {
            self.owners_changed.notified().await;
            while tokio::time::timeout(SETTLE_TIME, self.owners_changed.notified()).await.is_ok() {}

            if self.spread == Spread::Even && !self.even_out() {
                self.owners_changed.notify_one();
            }
        }
    }

    /// Evens out the shared threads of every source. Returns `false` if some moves have to wait.
    fn even_out(&self) -> bool {
        let mut threads = self.threads.lock();
        let mut owned = BTreeMap::new();
        for (at, owner) in threads.assigned.iter().filter(|(_, owner)| owner.is_shared()) {
            let of_source = owned.entry(owner.source).or_insert_with(|| vec![Vec::new(); threads.per_source]);
            of_source[owner.index].push((*at, *owner));
        }

        let mut is_even = true;
        for (source, owned) in owned {
            let may_move = self.fetches_promptly(source, &threads);
            for ((at, owner), index) in spread::even_out(&owned) {
                // A partition keeps its thread unless the other one runs.
                let key = Key { source, index };
                if may_move && self.get_or_start(key, &mut threads).is_ok() {
                    threads.unassign(at, owner);
                    self.assign(at, key, &mut threads);
                } else {
                    is_even = false;
                    break;
                }
            }
        }
        is_even
    }

    /// Whether a partition can change between the source's threads and stay in its ISR. It loses the fetches
    /// that are under way, and then waits for those of its new thread and for its own.
    fn fetches_promptly(&self, source: BrokerId, threads: &Threads) -> bool {
        let FetcherContext { settings, clock, max_in_flight, .. } = &*self.context;
        let in_flight = u32::try_from(max_in_flight.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        let limit = settings.replica_fetch_wait + settings.replica_lag_time_max / 4 / in_flight;

        let shared = Key { source, index: 0 }..Key { source, index: spread::MAX_THREADS };
        threads.running.range(shared).all(|(_, running)| running.traffic.requests_within(clock.mono(), limit))
    }

    /// Applies `minikafka.replica.fetch.max.in.flight`. A thread that sees a new value reopens its stream.
    fn set_max_in_flight(&self, max_in_flight: usize) {
        if self.context.max_in_flight.swap(max_in_flight, Ordering::Relaxed) != max_in_flight {
            for running in self.threads.lock().running.values() {
                running.traffic.times.lock().restart_figures(self.context.clock.mono());
                running.inbox.wake();
            }
        }
    }

    /// Chooses which of the source's threads gets the partition.
    fn index_for(&self, at: TopicPartition, source: BrokerId, threads: &Threads) -> usize {
        if let Some(isolation) = threads.isolated.get(&at) {
            return isolation.index;
        }

        match self.spread {
            Spread::Even => {
                let counts = threads
                    .running
                    .iter()
                    .filter(|(key, _)| key.source == source)
                    .map(|(key, running)| (key.index, running.partitions))
                    .collect();
                spread::fewest(threads.per_source, &counts)
            }
            Spread::Kafka => {
                let topic = self.context.replicas.get(at).map(|hosted| Arc::clone(&hosted.topic));
                spread::kafka(topic.as_deref().unwrap_or_default(), at.partition.0, threads.per_source)
            }
        }
    }

    /// Makes a thread the owner of a partition that has none, and starts the thread if necessary. If that
    /// fails, the partition is left to `retry_unassigned`.
    fn assign(&self, at: TopicPartition, key: Key, threads: &mut Threads) {
        debug_assert!(!threads.stopped, "no fetcher gets work after shutdown, but {key:?} gets {at:?}");

        let running = match self.get_or_start(key, threads) {
            Ok(running) => running,
            Err(error) => {
                if threads.unassigned.is_empty() {
                    tracing::warn!("cannot start a fetcher for broker {}, retrying: {error}", key.source);
                }
                threads.unassigned.insert(at);
                self.start_failed.notify_one();
                return;
            }
        };

        running.partitions += 1;
        running.inbox.put(Command::Fetch(at));
        threads.set_owner(at, key);
    }

    /// Returns a thread, and starts it without partitions if it does not run.
    fn get_or_start<'a>(&self, key: Key, threads: &'a mut Threads) -> std::io::Result<&'a mut Running> {
        let place = match threads.running.entry(key) {
            Entry::Occupied(running) => return Ok(running.into_mut()),
            Entry::Vacant(place) => place,
        };

        let inbox = Arc::new(Inbox::default());
        let context = Arc::clone(&self.context);
        let traffic =
            Arc::new(FetcherMetrics::new(context.clock.mono(), context.settings.replica_fetch_wait));
        let fetcher = Fetcher::new(context, key.source, key.index, Arc::clone(&inbox), Arc::clone(&traffic));
        let name = format!("fetcher-{}-{}", key.source, key.index);

        // Waking a task is cheaper than waking the thread's main future, which polls for I/O first.
        let thread = block_on_thread(&name, move || async move {
            if let Err(error) = tokio::spawn(fetcher.run()).await {
                std::panic::resume_unwind(error.into_panic());
            }
        })?;
        Ok(place.insert(Running { inbox, traffic, partitions: 0, thread }))
    }

    /// Applies a new `num.replica.fetchers` at run time, and spreads the partitions again. Isolated
    /// partitions keep their threads.
    fn resize(&self, per_source: usize) {
        let mut threads = self.threads.lock();
        let per_source = per_source.clamp(1, spread::MAX_THREADS);
        if threads.stopped || threads.per_source == per_source {
            return;
        }
        threads.per_source = per_source;
        threads.restart_figures(self.context.clock.mono());

        let mut owners: Vec<(TopicPartition, Key)> =
            threads.assigned.iter().map(|(at, key)| (*at, *key)).collect();
        // Those that are behind come first. Otherwise partitions 0 and 8 would stay together with 2, 4 and 8 threads.
        owners.sort_by_cached_key(|(at, _)| {
            self.context.replicas.get(*at).is_none_or(|it| known_lag(&it) == 0)
        });
        let mut round_robin = spread::RoundRobin::new(per_source);
        for (at, owner) in owners {
            if !owner.is_shared() {
                continue;
            }
            let index = match self.spread {
                Spread::Even => round_robin.next(owner.source),
                Spread::Kafka => self.index_for(at, owner.source, &threads),
            };
            if index != owner.index {
                threads.unassign(at, owner);
                self.assign(at, Key { source: owner.source, index }, &mut threads);
            }
        }

        debug_assert!(
            threads.running.keys().all(|key| !key.is_shared() || key.index < per_source),
            "a resize stops the fetchers beyond {per_source} per source, but these run: {:?}",
            threads.running.keys()
        );
    }

    /// Keeps a slow disk operation from delaying the replication of other partitions. The operation runs on
    /// the thread `blocked`.
    ///
    /// Its partition, if it has one, gets a thread of its own. Up to two shared fetchers are replaced: the
    /// partition's owner, and `blocked` if it is a fetcher.
    pub(crate) fn isolate(&self, operation: &SlowIo, blocked: ThreadId) {
        let mut threads = self.threads.lock();

        // A suspended replica does not fetch, so it needs no thread.
        let mut owner = None;
        if let Some(at) = operation.partition
            && self.context.replicas.get(at).is_some_and(|hosted| !hosted.is_suspended())
        {
            let Some(index) = threads.isolation_index(at) else { return };
            let stuck_work = &self.context.diagnostics.disk.stuck_work;
            let exceeds_limit = !threads.isolated.contains_key(&at) && threads.isolated.len() >= MAX_ISOLATED;
            if exceeds_limit && !stuck_work.is_stuck(operation.purpose, operation.elapsed) {
                // The disk may be slow as a whole, and more threads would not help.
                return;
            }
            threads.isolated.insert(at, Isolation { index, last_stall: Instant::now() });
            owner = threads.assigned.get(&at).copied();
        }

        let blocked_fetcher = threads.key_of(blocked);
        for key in [owner, blocked_fetcher].into_iter().flatten() {
            if key.is_shared() {
                self.replace_thread(key, &mut threads);
            }
        }
    }

    /// Stops a thread, and queues its partitions to be routed again.
    fn replace_thread(&self, key: Key, threads: &mut Threads) {
        let moved: Vec<_> = threads.assigned.extract_if(.., |_, owner| *owner == key).collect();
        debug_assert_eq!(
            moved.len(),
            threads.running.get(&key).map_or(0, |running| running.partitions),
            "a replaced fetcher hands over as many partitions as it owns: {key:?}"
        );
        threads.stop_thread(key);

        for (at, _) in moved {
            self.context.replicas.fetcher_updates.put(at);
        }
    }

    /// Moves an isolated partition back to the shared threads once it has had no stall for `ISOLATION`.
    pub(crate) fn end_isolations(&self) {
        let mut threads = self.threads.lock();
        let recovered: Vec<_> = threads
            .isolated
            .extract_if(.., |_, isolation| isolation.last_stall.elapsed() >= ISOLATION)
            .collect();

        for (at, _) in recovered {
            if let Some(owner) = threads.assigned.get(&at).copied() {
                threads.unassign(at, owner);
                self.context.replicas.fetcher_updates.put(at);
            }
        }
    }

    /// Returns a snapshot of each thread.
    pub(crate) fn snapshot(&self) -> Vec<FetcherStatus> {
        let snapshot = |(key, running): (&Key, &Running)| FetcherStatus {
            name: ThreadName(*key),
            source: key.source,
            index: key.index,
            partitions: running.partitions,
            traffic: Arc::clone(&running.traffic),
            ended: running.thread.is_finished(),
        };
        self.threads.lock().running.iter().map(snapshot).collect()
    }

    /// Describes the settings and the threads. The caller adds what this broker knows as a leader.
    pub(crate) fn report(&self) -> BrokerFetchers {
        let FetcherContext { settings, clock, max_in_flight, replicas, .. } = &*self.context;
        let now = clock.mono();
        let mut threads = self.threads.lock();
        let assigned = threads.assigned.clone();
        let threads_per_leader = threads.per_source;
        let mut described = BTreeMap::new();
        for (key, Running { traffic, .. }) in &threads.running {
            let Fetching { trouble: error, stopped: is_paused, append_ms, .. } = traffic.snapshot(now);
            let thread = FetcherThread {
                leader: key.source,
                index: key.index,
                partitions: BTreeMap::new(),
                error,
                is_paused,
                append_ms,
                figures: traffic.figures(now),
            };
            described.insert(*key, thread);
        }
        let earlier_appends =
            threads.earlier_appends(now, &Vec::from_iter(described.values().map(|it| it.figures)));
        // The replicas are locked without this lock.
        drop(threads);

        for (at, owner) in assigned {
            let (Some(hosted), Some(thread)) = (replicas.get(at), described.get_mut(&owner)) else {
                continue;
            };
            thread
                .partitions
                .entry(hosted.topic.to_string())
                .or_default()
                .push((at.partition.0, known_lag(&hosted)));
        }
        BrokerFetchers {
            threads_per_leader,
            max_in_flight: max_in_flight.load(Ordering::Relaxed),
            max_partition_bytes: settings.replica_fetch_max_bytes as u64,
            max_response_bytes: settings.replica_fetch_response_max_bytes as u64,
            threads: described.into_values().collect(),
            earlier_appends,
            ..BrokerFetchers::default()
        }
    }

    /// Returns Kafka's name for the thread that fetches this partition, if any.
    pub(crate) fn thread_name(&self, at: TopicPartition) -> Option<ThreadName> {
        self.threads.lock().assigned.get(&at).map(|key| ThreadName(*key))
    }

    /// Returns the metrics of the thread that fetches this partition, if any.
    pub(crate) fn fetching(&self, at: TopicPartition) -> Option<Arc<FetcherMetrics>> {
        let threads = self.threads.lock();
        let key = threads.assigned.get(&at)?;
        threads.running.get(key).map(|running| Arc::clone(&running.traffic))
    }

    /// Stops all threads and waits for them.
    pub(crate) fn stop(&self) {
        let stopping = {
            let mut threads = self.threads.lock();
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

/// By how many records the replica was behind the high watermark of the last response. 0 while it is locked.
fn known_lag(hosted: &Partition) -> u64 {
    hosted.lock_if_free().and_then(|locked| locked.replica.status().lag).unwrap_or(0)
}
