//! The log manager's state, and the entry points that only read it or queue work.
//!
//! Each child module adds the methods for one job. The state has many small locks, so that a thread that
//! serves requests or sends heartbeats does not wait for one that is busy with the disk.

mod apply;
mod assignments;
mod checkpoints;
mod cleaner;
mod cleaner_schedule;
mod clock;
mod copying;
mod departures;
mod displaced;
mod errors;
mod former_directory;
mod logs;
mod lost_metadata;
mod maintenance;
mod name_conflicts;
mod open_logs;
mod outdated_directory;
mod removals;
mod repair;
mod retention;
mod scrub;
mod space;
mod startup;
mod syncs;

pub use cleaner::CleanerStats;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use minikafka_metadata::FinalLogEnd;
use minikafka_model::{
    ClusterId, LeaderEpoch, Mono, PartitionIndex, SteadyClock, TopicPartition, seeded_bug,
};
use minikafka_replication::{Effect, Next};
use minikafka_storage::{DirectoryError, Disk, EpochCheckpoint, Reach, Reserve, SyncUpto};

use crate::backlog::DiskBacklog;
use crate::config::{LogManagerConfig, SeededBug};
use crate::event::{RepairStage, RepairStatus};
use crate::garbage::{Garbage, GarbageQueue};
use crate::incarnation_file::IncarnationFile;
use crate::metadata::{Current, MetadataLease};
use crate::metadata_checkpoint::MetadataCheckpoint;
use crate::runtime::Runtime;
use crate::store::{DirectoryIdentity, Inventory, Store};
use crate::sync_queue::{SyncQueue, SyncTask};
use crate::tasks::{Task, Tasks};
use crate::topic_settings::TopicSettings;
use logs::{Condition, Departure, Hosted, Logs};

/// Manages the logs of one broker. `H` is the runtime's [`Runtime::Handle`].
///
/// One thread calls [`LogManager::apply`], another [`LogManager::maintain`] and a third
/// [`LogManager::clean`]. Any number call [`LogManager::sync_next`] and [`LogManager::remove_next`]. Only
/// these, `release` and [`LogManager::close`] take the main lock, which is held during disk work.
#[derive(Debug)]
pub struct LogManager<H> {
    config: LogManagerConfig,
    /// The log directory and its checkpoints.
    store: Store,
    /// Disk space that is held back, so that checkpoints and deletion still work on a full disk.
    reserve: Arc<Reserve>,
    /// What has been done about a full disk.
    space: Mutex<space::Space>,
    /// The replicas. This is the main lock, which is held while logs are opened, renamed or repaired.
    state: Mutex<State<H>>,
    /// The logs that were found at start-up, until they are open. Readers need not wait for `state`.
    awaiting_metadata: Mutex<Vec<(String, TopicPartition)>>,
    /// What the metadata that is replayed at start-up shows about reassignments in progress.
    assigned_since: Mutex<assignments::AssignedSince>,
    /// The last registration of this broker's id in that metadata.
    last_registration: Mutex<Option<outdated_directory::Registration>>,
    /// The incarnations that have run on this directory.
    incarnations: Mutex<IncarnationFile>,
    /// See [`LogManager::final_log_ends`].
    final_log_ends: Mutex<BTreeMap<TopicPartition, FinalLogEnd>>,
    /// The durable record of how much metadata this broker has applied.
    metadata_checkpoint: Mutex<MetadataCheckpoint>,
    /// When each periodic job runs next.
    timers: Mutex<maintenance::Timers>,
    /// How far the background search for damage has come.
    scrub: Mutex<scrub::Scrub>,
    /// The progress of compaction. It is locked for an entire step, so the metrics have their own lock.
    cleaner: Mutex<cleaner_schedule::Cleaner<H>>,
    cleaner_stats: Mutex<CleanerStats>,
    /// The work on single replicas that waits for [`LogManager::maintain`].
    tasks: Mutex<Tasks>,
    /// The work that waits for [`LogManager::sync_next`].
    syncs: Mutex<SyncQueue<H>>,
    /// The files that wait for [`LogManager::remove_next`].
    garbage: Mutex<GarbageQueue>,
    /// Whether the metadata is current enough to delete records by it.
    lease: Mutex<MetadataLease>,
    /// The repairs in progress, for readers that must not wait for `state`.
    repairs: Mutex<BTreeMap<TopicPartition, RepairStatus>>,
    /// When a lack of space or descriptors was last reported.
    last_warning: Mutex<Option<Mono>>,
    /// The wall clock, guarded against jumps. `None` until its first reading.
    clock: Mutex<Option<SteadyClock>>,
    /// Incremented before any replica gets new settings, so that the cleaner can notice a change without
    /// locking `state`.
    settings_version: AtomicU64,
    scrub_passes: AtomicU64,
    scrubbed_bytes: AtomicU64,
    /// The disk has failed. This is never reset.
    failed: AtomicBool,
    /// Whether the lists in `marked_logs.rs` are durable. See [`LogManager::may_unfence`].
    has_saved_marks: AtomicBool,
    /// Whether `Logs::uncreated` has an entry, for a reader that must not wait for the main lock.
    has_uncreated_logs: AtomicBool,
}

/// The phases of a log manager, in their order.
#[derive(Debug)]
enum State<H> {
    /// The directory has been listed. No log is open, because the topics' settings are not known yet.
    AwaitingMetadata(Box<Inventory>),
    Running(Box<Logs<H>>),
    /// The broker has shut down, or has refused its first metadata.
    Closed,
}

/// Locks a mutex, and ignores poisoning: a panic stops the node anyway.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<H: Clone> LogManager<H> {
    /// Opens a formatted log directory. The logs in it stay closed until the first [`LogManager::apply`].
    ///
    /// # Errors
    /// Returns an error if the directory belongs to another node or cluster, or cannot be read.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        cluster: Option<&ClusterId>,
        config: LogManagerConfig,
        now: Mono,
    ) -> Result<LogManager<H>, DirectoryError> {
        let reserve = Reserve::for_logs(disk, path, config.reserve_bytes);
        let (store, inventory) = Store::open(reserve.disk(), path, cluster, &config)?;

        reserve.set_extra_bytes(space::checkpoint_bytes(&config, inventory.partitions.len()));
        // The last process may have reserved more to compact the internal topics, whose sizes are not known
        // yet.
        reserve.keep_held_bytes();
        reserve.check(now);

        let incarnations = IncarnationFile::read(&*store.disk, path)?;
        let checkpoint = MetadataCheckpoint::read(&*store.disk, path, store.identity.previous_epoch)?;

        // The `*-delete` directories are removed without delay: their deletion was decided before the
        // restart, and a controller on this disk may need the space.
        let mut garbage = GarbageQueue::default();
        for path in &inventory.deleted {
            garbage.push(now, Garbage::Directory(path.clone()));
        }

        let found = inventory.partitions.values().filter_map(|dir| {
            Some((dir.topic.clone(), TopicPartition { topic: dir.topic_id?, partition: dir.partition }))
        });
        Ok(LogManager {
            awaiting_metadata: Mutex::new(found.collect()),
            timers: Mutex::new(maintenance::Timers::new(&config, now)),
            config,
            store,
            reserve,
            space: Mutex::default(),
            state: Mutex::new(State::AwaitingMetadata(Box::new(inventory))),
            incarnations: Mutex::new(incarnations),
            final_log_ends: Mutex::default(),
            metadata_checkpoint: Mutex::new(checkpoint),
            assigned_since: Mutex::default(),
            last_registration: Mutex::default(),
            scrub: Mutex::default(),
            cleaner: Mutex::new(cleaner_schedule::Cleaner::new(now)),
            cleaner_stats: Mutex::new(CleanerStats { last_search: now, ..CleanerStats::default() }),
            tasks: Mutex::default(),
            syncs: Mutex::default(),
            garbage: Mutex::new(garbage),
            lease: Mutex::default(),
            repairs: Mutex::default(),
            last_warning: Mutex::default(),
            clock: Mutex::default(),
            settings_version: AtomicU64::new(0),
            scrub_passes: AtomicU64::new(0),
            scrubbed_bytes: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            has_uncreated_logs: AtomicBool::new(false),
            has_saved_marks: AtomicBool::new(false),
        })
    }

    /// The identity of the log directory, which the broker registers with.
    pub fn identity(&self) -> &DirectoryIdentity {
        &self.store.identity
    }

    /// The logs that were found at start-up, with their topic names, until the first metadata opens them.
    pub fn awaiting_metadata(&self) -> Vec<(String, TopicPartition)> {
        lock(&self.awaiting_metadata).clone()
    }

    /// The directory of a partition's log.
    pub fn directory_of(&self, topic: &str, partition: PartitionIndex) -> PathBuf {
        self.store.path_of(topic, partition)
    }

    /// Whether the disk has failed.
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// The repair of this replica, if one is in progress.
    pub fn repair_status(&self, at: TopicPartition) -> Option<RepairStatus> {
        lock(&self.repairs).get(&at).cloned()
    }

    /// The replicas whose repair is blocked.
    pub fn blocked_repairs(&self) -> Vec<TopicPartition> {
        let repairs = lock(&self.repairs);
        repairs.iter().filter(|(_, repair)| repair.stage == RepairStage::Blocked).map(|(at, _)| *at).collect()
    }

    /// The number of replicas that are damaged or still copying.
    pub fn repairs_in_progress(&self) -> usize {
        lock(&self.repairs).len()
    }

    /// How far the background syncs and unlinks are behind.
    pub fn backlog(&self, now: Mono) -> DiskBacklog {
        let syncs = lock(&self.syncs).backlog(now);
        let removals = lock(&self.garbage).backlog(now);
        DiskBacklog { syncs, removals }
    }

    /// Renews the metadata lease. Call it when the active controller has just confirmed that this broker has
    /// applied all committed metadata.
    pub fn metadata_is_current(&self, now: Mono) {
        lock(&self.lease).confirm(now);
    }

    /// Returns a proof if this replica has the committed metadata: the lease is current, and no update waits
    /// for it. Call it under the replica's lock, because the wait for that lock has no limit.
    fn current_for(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) -> Option<Current> {
        let is_behind = rt.updates(&hosted.handle).is_behind();
        seeded_bug!(self.config, DeletionBeforeQueuedUpdate => let is_behind = false);
        if is_behind { None } else { lock(&self.lease).current(rt.now().mono) }
    }

    /// Performs [`Effect::WriteEpochs`]: writes a replica's `leader-epoch-checkpoint` on the calling thread,
    /// without its lock. Returns the next step for the replica's fetcher, and effects to perform. After a
    /// failure, [`LogManager::maintain`] has the replica try again.
    pub fn write_epochs(
        &self,
        rt: &impl Runtime<Handle = H>,
        handle: &H,
        leader_epoch: LeaderEpoch,
        checkpoint: &EpochCheckpoint,
    ) -> (Next, Vec<Effect>) {
        let result = checkpoint.run();
        let now = rt.now();
        let Err(error) = result else {
            return rt.lock(handle, |replica, out| replica.epochs_written(now, leader_epoch, out));
        };

        self.replica_error(rt, handle, &error);
        rt.lock(handle, |replica, out| {
            lock(&self.tasks).postpone(Task::RetryEpochs, replica.partition());
            replica.epochs_not_written(now.mono, error.to_string(), out)
        })
    }

    /// Queues the background work for a replica's `SaveEpochs`, `SyncDue`, `RemoveFiles` or `LogFailed`.
    ///
    /// # Panics
    /// Panics on any other effect.
    pub fn schedule(&self, rt: &impl Runtime, at: TopicPartition, settings: &TopicSettings, effect: Effect) {
        match effect {
            Effect::SaveEpochs(_) => self.queue_sync(rt, SyncTask::Epochs, at),
            Effect::SyncDue(SyncUpto::Sealed) => self.queue_sync(rt, SyncTask::Sealed, at),
            Effect::SyncDue(SyncUpto::End) => self.queue_sync(rt, SyncTask::All, at),
            Effect::RemoveFiles(removal) => {
                self.discard(rt, settings.delete_delay(), Garbage::Files(removal));
            }
            Effect::LogFailed { error, reach: Reach::Directory } => self.fail(rt, &error),
            Effect::LogFailed { error, reach } => {
                if reach == Reach::Call {
                    self.warn(rt, error);
                }
                self.queue_task(rt, Task::InspectDamage, at);
            }
            other => unreachable!("{other:?} is for the runtime to perform"),
        }
    }

    /// Queues the creation of the files for a log's next segment.
    pub fn prepare_next_segment(&self, rt: &impl Runtime, at: TopicPartition) {
        self.queue_task(rt, Task::PrepareSegment, at);
    }

    /// Queues a task for [`LogManager::maintain`].
    fn queue_task(&self, rt: &impl Runtime, task: Task, at: TopicPartition) {
        if lock(&self.tasks).push(task, at) {
            rt.wake();
        }
    }

    /// Checks the invariants of a partition that a step has changed. Does nothing in a release build.
    fn assert_consistent(&self, logs: &Logs<H>, at: TopicPartition) {
        if cfg!(debug_assertions) {
            logs.assert_consistent(at, &lock(&self.repairs));
        }
    }

    /// Runs `work` under the main lock, so no metadata is applied meanwhile. Returns `None` if the logs are
    /// not open, or the disk has failed.
    fn with_logs<T>(&self, work: impl FnOnce(&mut Logs<H>) -> T) -> Option<T> {
        match &mut *lock(&self.state) {
            State::Running(logs) if !self.has_failed() => Some(work(logs)),
            _ => None,
        }
    }

    /// A clone of a replica's entry, for work without the main lock.
    fn hosted(&self, at: TopicPartition) -> Option<Hosted<H>> {
        self.with_logs(|logs| logs.hosted.get(&at).cloned())?
    }

    /// Clones of all entries. Empty if the logs are not open, or the disk has failed.
    fn all_hosted(&self) -> Vec<Hosted<H>> {
        self.with_logs(|logs| logs.hosted.values().cloned().collect()).unwrap_or_default()
    }
}
