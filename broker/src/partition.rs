//! The partitions that this broker hosts, each with its replica behind its own lock.
//!
//! An append holds that lock across a disk operation, so a bad disk affects a partition in two stages:
//!
//! - While an operation is slow, the partition is *stalled*. Its own requests wait, and tasks that also serve
//!   other partitions skip it.
//! - If the operation hangs and the controller replaces the replica, the partition is *suspended*. Requests
//!   then lock a *stand-in* instead: a replica without a log, which refuses them so that their clients look
//!   for the new leader.
//!
//! The `lock_*` methods differ in how long they wait during a stall, and in whether they may return the
//! stand-in.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use foldhash::{HashMap, HashSet};
use minikafka_explain::LogHistory;
use minikafka_log_manager::{LogManager, NewReplica, TopicSettings, UpdateQueue};
use minikafka_metadata::Image;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{BrokerId, LeaderEpoch, Mono, Offset, Ticket, TopicPartition};
use minikafka_node::{IoKind, IoMonitor};
use minikafka_replication::{Bounds, Effect, Replica, ReplicaStatus, RoleName};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::job_queue::JobQueue;
use crate::metrics::TopicMetrics;

/// How long a lock is normally held, unless its holder waits for the disk.
const SHORT_HOLD: Duration = Duration::from_micros(200);
/// How often a thread that waits for a lock checks whether to give up.
const RECHECK_INTERVAL: Duration = Duration::from_millis(20);
/// With this many threads waiting for one partition, further requests wait without a thread.
const MAX_WAITING_THREADS: usize = 4;
/// The most producers whose refused batch is remembered during a suspension. The oldest is dropped first.
const MAX_REFUSED_PRODUCERS: usize = 1024;
/// Why a suspended replica is offline.
pub(crate) const HUNG: &str = "its disk does not respond";

/// A hosted partition.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) at: TopicPartition,
    pub(crate) topic: Arc<str>,
    /// The counters of the partition's topic.
    pub(crate) traffic: Arc<TopicMetrics>,
    /// How many connections and requests watch the partition for new records.
    pub(crate) watchers: AtomicUsize,
    /// The metadata that has arrived during a stall.
    pub(crate) updates: UpdateQueue,
    /// Other work that was queued by a task that serves many partitions and so cannot wait for this one's
    /// disk.
    pub(crate) jobs: JobQueue,
    pub(crate) write_audit: WriteAudit,
    /// Samples of the replica's offsets, for `explain`. This lock is never held while another is taken.
    pub(crate) history: Mutex<LogHistory>,
    /// The replica itself, as opposed to `stand_in`.
    core: Mutex<LockedReplica>,
    /// How many threads are blocked on a lock because the partition is stalled.
    waiting_threads: AtomicUsize,
    /// The queue of requests that wait without a thread. A tokio mutex is granted in order of arrival.
    waiting_requests: tokio::sync::Mutex<()>,
    summary: Mutex<Summary>,
    settings: ArcSwap<TopicSettings>,
    /// The directory of the log, by which `io` finds its disk operations.
    directory: PathBuf,
    io: Arc<IoMonitor>,
    /// Whether requests go to `stand_in`. It changes only under the lock of `stand_in`.
    is_suspended: AtomicBool,
    became_suspended: Notify,
    stand_in: Mutex<LockedReplica>,
    /// The first batch of each producer that the stand-in has refused.
    refused: Mutex<Vec<ProducerStamp>>,
}

/// The state behind a partition's lock.
#[derive(Debug)]
pub(crate) struct LockedReplica {
    pub(crate) replica: Replica,
    /// The deadline currently scheduled for the replica's timer.
    pub(crate) armed: Option<Mono>,
    pub(crate) is_stand_in: bool,
}

pub(crate) type ReplicaGuard<'a> = MutexGuard<'a, LockedReplica>;

/// A copy of the replica's state after its last *input*, which is any call into its state machine. It can be
/// read without the replica's lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) leader: Option<(BrokerId, LeaderEpoch)>,
    /// The epoch since which this broker has led without a gap. `None` if it does not lead.
    pub(crate) leader_since: Option<LeaderEpoch>,
    /// `None` if the replica has no log.
    pub(crate) bounds: Option<Bounds>,
    pub(crate) last_stable: Option<Offset>,
    /// Whether committed records may be missing at the end of the log. See [`Replica::has_lost_tail`].
    pub(crate) has_lost_tail: bool,
    /// Whether the replica has a log whose files may be changed.
    pub(crate) is_writable: bool,
    /// Whether the replica leads, and its log is writable or is expected to become so.
    pub(crate) expects_writes: bool,
}

impl Summary {
    fn of(replica: &Replica) -> Summary {
        Summary {
            leader: replica.leader(),
            leader_since: replica.leader_since(),
            bounds: replica.bounds(),
            last_stable: replica.last_stable_offset(),
            has_lost_tail: replica.has_lost_tail(),
            is_writable: replica.writable_log().is_some(),
            expects_writes: replica.expects_writes(),
        }
    }
}

/// Asserts that a replica completes each of its waiting writes exactly once. It is empty in release builds.
///
/// It is updated under the replica's lock. The purgatory cannot check this: it receives results after the
/// lock is released, and fails the writes of a hung replica that may still complete them later.
#[derive(Debug, Default)]
pub(crate) struct WriteAudit {
    waiting: Mutex<HashSet<Ticket>>,
}

impl WriteAudit {
    /// Records that the replica has made a write wait.
    pub(crate) fn record_waiting(&self, ticket: Ticket) {
        if cfg!(debug_assertions) {
            self.waiting.lock().insert(ticket);
        }
    }

    /// Checks the effects of one input. `is_leader` is the replica's role after it.
    pub(crate) fn check_input(&self, at: TopicPartition, is_leader: bool, effects: &[Effect]) {
        if !cfg!(debug_assertions) {
            return;
        }

        let mut waiting = self.waiting.lock();
        for effect in effects {
            if let Effect::Produced { ticket, done } = effect {
                let was_waiting = waiting.remove(ticket);
                debug_assert!(
                    was_waiting,
                    "a write is completed once, but {ticket:?} does not wait on {at:?} and got {done:?}"
                );
            }
        }
        debug_assert!(
            is_leader || waiting.is_empty(),
            "a leader completes its writes when it steps down, but {at:?} forgot {waiting:?}"
        );
    }
}

impl Partition {
    pub(crate) fn new(
        NewReplica { topic, replica, settings }: NewReplica,
        traffic: Arc<TopicMetrics>,
        directory: PathBuf,
        io: Arc<IoMonitor>,
    ) -> Partition {
        let at = replica.partition();
        Partition {
            at,
            topic,
            traffic,
            watchers: AtomicUsize::new(0),
            updates: UpdateQueue::default(),
            jobs: JobQueue::default(),
            write_audit: WriteAudit::default(),
            history: Mutex::default(),
            waiting_threads: AtomicUsize::new(0),
            waiting_requests: tokio::sync::Mutex::default(),
            summary: Mutex::new(Summary::of(&replica)),
            core: Mutex::new(LockedReplica { replica, armed: None, is_stand_in: false }),
            settings: ArcSwap::new(settings),
            directory,
            io,
            is_suspended: AtomicBool::new(false),
            became_suspended: Notify::new(),
            stand_in: Mutex::new(LockedReplica {
                replica: Replica::removed(at),
                armed: None,
                is_stand_in: true,
            }),
            refused: Mutex::default(),
        }
    }

    /// Locks the replica, or its stand-in once it is suspended. Never hold the lock across an await, and
    /// never hold two at once.
    pub(crate) fn lock(&self) -> ReplicaGuard<'_> {
        // Both attempts fail only if the suspension ends between them.
        loop {
            if let Some(guard) = self.lock_unless_suspended(&self.core).or_else(|| self.stand_in()) {
                return guard;
            }
        }
    }

    /// Like [`Partition::lock`], but returns `None` instead of waiting for the disk.
    pub(crate) fn try_lock(&self) -> Option<ReplicaGuard<'_>> {
        self.lock_unless_stalled(&self.core).or_else(|| self.stand_in())
    }

    /// Whether the leader removes slow followers from the ISR early (`minikafka.replica.straggler.ms`).
    pub(crate) fn removes_stragglers(&self) -> bool {
        self.settings().replica.straggler_wait.is_some()
    }

    /// Locks the replica itself if its lock is free, and never waits.
    pub(crate) fn lock_if_free(&self) -> Option<ReplicaGuard<'_>> {
        self.core.try_lock()
    }

    /// Locks the replica itself. Returns `None` if it is suspended, or still stalled after `timeout`.
    pub(crate) fn lock_within(&self, timeout: Duration) -> Option<ReplicaGuard<'_>> {
        let started = Instant::now();
        self.lock_unless(&self.core, || started.elapsed() >= timeout && self.is_stalled())
    }

    /// Locks the replica itself, however long that takes. For inputs that must not be lost.
    pub(crate) fn lock_original(&self) -> ReplicaGuard<'_> {
        self.core.lock()
    }

    /// Takes a lock that may be held across an operation on this partition's files. Waits through a stall,
    /// and returns `None` once the partition is suspended.
    pub(crate) fn lock_unless_suspended<'a, T>(&self, mutex: &'a Mutex<T>) -> Option<MutexGuard<'a, T>> {
        if let Some(guard) = self.lock_unless_stalled(mutex) {
            return Some(guard);
        }

        // The wait may be long, so it counts towards `is_crowded`.
        self.waiting_threads.fetch_add(1, Ordering::Relaxed);
        let guard = self.lock_unless(mutex, || false);
        self.waiting_threads.fetch_sub(1, Ordering::Relaxed);
        guard
    }

    /// Whether so many threads are blocked on the lock that further requests must wait without a thread.
    /// Otherwise the clients of one slow file could occupy all threads.
    pub(crate) fn is_crowded(&self) -> bool {
        self.waiting_threads.load(Ordering::Relaxed) >= MAX_WAITING_THREADS
    }

    /// Waits, without blocking a thread, until the lock is not crowded. Requests leave in order of arrival.
    pub(crate) async fn until_not_crowded(&self) {
        if self.is_crowded() {
            let _first = self.waiting_requests.lock().await;
            while self.is_crowded() {
                tokio::time::sleep(RECHECK_INTERVAL).await;
            }
        }
    }

    /// Takes a lock without waiting for the disk. Returns `None` if the partition is suspended, or if it is
    /// stalled and another thread has the lock.
    pub(crate) fn lock_unless_stalled<'a, T>(&self, mutex: &'a Mutex<T>) -> Option<MutexGuard<'a, T>> {
        self.lock_unless(mutex, || self.is_stalled())
    }

    /// Waits for the lock in short attempts. Returns `None` if the partition is suspended, or if `give_up`
    /// returns true after a failed attempt.
    fn lock_unless<'a, T>(
        &self,
        mutex: &'a Mutex<T>,
        give_up: impl Fn() -> bool,
    ) -> Option<MutexGuard<'a, T>> {
        let mut timeout = SHORT_HOLD;
        while !self.is_suspended() {
            match mutex.try_lock_for(timeout) {
                // The suspension began during this attempt.
                Some(_) if self.is_suspended() => break,
                Some(guard) => return Some(guard),
                None if give_up() => break,
                None => timeout = RECHECK_INTERVAL,
            }
        }
        None
    }

    /// Locks the stand-in. Returns `None` unless the partition is suspended.
    fn stand_in(&self) -> Option<ReplicaGuard<'_>> {
        // Check under the lock, so that `try_resume` cannot end the suspension in between.
        let stand_in = self.stand_in.lock();
        if self.is_suspended() { Some(stand_in) } else { None }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.io.is_stalled(&self.directory)
    }

    /// How long this kind of operation takes on the partition's files, if it is slow.
    pub(crate) fn slow_time(&self, kind: IoKind) -> Option<Duration> {
        self.io.slow_time(kind, &self.directory)
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// Waits for `future`, unless the partition is suspended first.
    pub(crate) async fn unless_suspended<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        // Created before the check, so that a suspension right after it is not missed.
        let became_suspended = self.became_suspended.notified();
        if self.is_suspended() {
            return None;
        }
        tokio::select! {
            biased;
            output = future => Some(output),
            () = became_suspended => None,
        }
    }

    /// Suspends the partition, so that requests go to `stand_in`. Returns false if the partition was
    /// suspended already.
    pub(crate) fn suspend(&self, stand_in: Replica) -> bool {
        let mut locked = self.stand_in.lock();
        locked.replica = stand_in;
        let was_suspended = self.is_suspended.swap(true, Ordering::AcqRel);
        self.became_suspended.notify_waiters();
        !was_suspended
    }

    /// Ends the suspension, so that requests reach the real replica again. Returns false, and does nothing,
    /// if the replica is stalled or locked, or has queued metadata changes and so may not know yet that
    /// another broker leads.
    pub(crate) fn try_resume(&self) -> bool {
        // Holding this lock keeps the stand-in from refusing another batch while `refused` is handed over.
        let _no_more_refusals = self.stand_in.lock();
        if self.is_stalled() || !self.updates.is_idle() {
            return false;
        }
        let Some(mut core) = self.core.try_lock() else { return false };

        for stamp in std::mem::take(&mut *self.refused.lock()) {
            core.replica.batch_refused(stamp);
        }
        self.is_suspended.store(false, Ordering::Release);
        true
    }

    /// Remembers the first batch of each producer and epoch that the stand-in refuses. Call it for each
    /// refused batch, under the lock. It does nothing unless the partition is suspended.
    ///
    /// A producer that the log does not know may start at any sequence. If its batch 0 is refused and the
    /// partition then resumes, its pipelined batch 1 would be accepted ahead of the retry. To prevent that,
    /// `try_resume` passes the remembered batches to [`Replica::batch_refused`].
    pub(crate) fn remember_if_refused(&self, stamp: ProducerStamp) {
        if !self.is_suspended() {
            return;
        }

        let mut refused = self.refused.lock();
        let is_known = refused.iter().any(|known| known.id == stamp.id && known.epoch == stamp.epoch);
        if !is_known {
            if refused.len() == MAX_REFUSED_PRODUCERS {
                refused.remove(0);
            }
            refused.push(stamp);
        }
    }

    pub(crate) fn summary(&self) -> Summary {
        *self.summary.lock()
    }

    /// Updates the summary after an input. It always describes the replica itself, never the stand-in.
    pub(crate) fn publish_summary(&self, locked: &LockedReplica) {
        if !locked.is_stand_in {
            *self.summary.lock() = Summary::of(&locked.replica);
        }
    }

    /// Returns the status and the last stable offset, without waiting for the disk. A suspended replica is
    /// offline. During a stall, the status lacks the followers and takes its ISR from `image`.
    pub(crate) fn status(&self, image: &Image) -> (ReplicaStatus, Option<Offset>) {
        if let Some(locked) = self.lock_unless_stalled(&self.core) {
            return (locked.replica.status(), locked.replica.last_stable_offset());
        }

        let Summary { leader, leader_since, bounds, last_stable, .. } = self.summary();
        let offline = ReplicaStatus { bounds, ..Replica::offline(self.at, HUNG.to_owned()).status() };
        if self.is_suspended() {
            return (offline, last_stable);
        }
        let Some(state) = image.partition(self.at) else { return (offline, last_stable) };

        let status = ReplicaStatus {
            role: if leader_since.is_some() { RoleName::Leader } else { RoleName::Follower },
            leader: leader.map(|(id, _)| id),
            leader_epoch: leader.map(|(_, epoch)| epoch),
            partition_epoch: Some(state.partition_epoch),
            isr: state.isr.clone(),
            min_isr: Some(self.settings().replica.min_insync_replicas.min(state.replicas.len())),
            takes_writes: leader_since.is_some(),
            offline_reason: None,
            ..offline
        };
        (status, last_stable)
    }

    /// Returns the topic's current settings.
    pub(crate) fn settings(&self) -> Arc<TopicSettings> {
        self.settings.load_full()
    }

    pub(crate) fn set_settings(&self, settings: Arc<TopicSettings>) {
        self.settings.store(settings);
    }
}

/// The log manager, with partitions as its replica handles.
pub(crate) type Logs = LogManager<Arc<Partition>>;

type Map = HashMap<TopicPartition, Arc<Partition>>;

/// All hosted partitions. Reads are lock-free, and only the log manager changes the set.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    map: ArcSwap<Map>,
    /// Held while the map is copied and replaced, so that one change cannot undo another.
    changing: Mutex<()>,
}

impl Partitions {
    pub(crate) fn get(&self, at: TopicPartition) -> Option<Arc<Partition>> {
        self.map.load().get(&at).cloned()
    }

    /// Returns all partitions, ordered by topic id and index.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        let mut partitions: Vec<_> = self.map.load().values().cloned().collect();
        partitions.sort_by_key(|hosted| hosted.at);
        partitions
    }

    pub(crate) fn add(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        map.extend(partitions.into_iter().map(|hosted| (hosted.at, hosted)));
        self.map.store(Arc::new(map));
    }

    pub(crate) fn remove(&self, gone: &[TopicPartition]) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        for at in gone {
            map.remove(at);
        }
        // The clone has kept the capacity of the larger map.
        map.shrink_to_fit();
        self.map.store(Arc::new(map));
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};
    use minikafka_replication::{ProduceDone, Written};

    use super::*;

    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
    const WRITTEN: Written = Written {
        base_offset: Offset(0),
        last_offset: Offset(0),
        log_append_time: None,
        log_start_offset: Offset(0),
        duplicate: false,
    };

    fn one_waiting() -> WriteAudit {
        let audit = WriteAudit::default();
        audit.record_waiting(Ticket(1));
        audit
    }

    fn completion(done: ProduceDone) -> [Effect; 1] {
        [Effect::Produced { ticket: Ticket(1), done }]
    }

    #[test]
    fn a_write_that_expired_early_may_wait_again() {
        let audit = one_waiting();
        audit.check_input(AT, true, &[]);
        audit.check_input(AT, true, &completion(ProduceDone::ExpiredEarly(WRITTEN)));
        audit.record_waiting(Ticket(1));
        audit.check_input(AT, false, &completion(ProduceDone::LeadershipLost(WRITTEN)));
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a write is completed once")]
    fn a_second_completion_panics() {
        let audit = one_waiting();
        audit.check_input(AT, true, &completion(ProduceDone::TimedOut(WRITTEN)));
        audit.check_input(AT, true, &completion(ProduceDone::Committed(WRITTEN)));
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "completes its writes when it steps down")]
    fn a_forgotten_write_panics() {
        one_waiting().check_input(AT, false, &[]);
    }
}
