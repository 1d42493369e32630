//! The log manager's state, and its entry points for threads that must not wait.

mod apply;
mod assignments;
mod checkpoints;
mod cleaner;
mod clock;
mod copying;
mod former_directory;
mod lost_metadata;
mod maintenance;
mod name_conflicts;
mod removals;
mod repair;
mod retention;
mod scrub;
mod space;
mod syncs;

pub use cleaner::CleanerStats;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use minikafka_model::{
    BrokerId, ClusterId, LeaderEpoch, Mono, Offset, PartitionIndex, SteadyClock, TopicPartition,
};
use minikafka_replication::{Effect, Next, Severity};
use minikafka_storage::{
    CheckpointName, Damage, DirectoryError, Disk, EpochCheckpoint, LogError, OpenMode, Reach, Reserve,
    SyncUpto,
};

use crate::backlog::DiskBacklog;
use crate::config::LogManagerConfig;
use crate::event::{LogEvent, RepairStage, RepairStatus};
use crate::garbage::{Garbage, GarbageQueue};
use crate::metadata::{MetadataLease, RegisteredImage};
use crate::metadata_checkpoint::MetadataCheckpoint;
use crate::repair::Copying;
use crate::runtime::Runtime;
use crate::store::{DirectoryIdentity, Inventory, Source, Store};
use crate::superseded_logs::SupersededLogs;
use crate::sync_queue::{SyncQueue, SyncTask};
use crate::tasks::{Task, Tasks};
use crate::topic_settings::TopicSettings;

/// Lack of space or descriptors is reported at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Manages the logs of one broker. `H` is the runtime's [`Runtime::Handle`].
///
/// One thread calls [`LogManager::apply`], another [`LogManager::maintain`] and a third [`LogManager::clean`]. Any
/// number call [`LogManager::sync_next`] and [`LogManager::remove_next`]. Only these and [`LogManager::close`] take
/// the lock that is held during disk work.
#[derive(Debug)]
pub struct LogManager<H> {
    config: LogManagerConfig,
    store: Store,
    reserve: Arc<Reserve>,
    space: Mutex<space::Space>,
    state: Mutex<State<H>>,
    awaiting_metadata: Mutex<Vec<(String, TopicPartition)>>,
    assigned_since: Mutex<assignments::AssignedSince>,
    metadata_checkpoint: Mutex<MetadataCheckpoint>,
    timers: Mutex<maintenance::Timers>,
    scrub: Mutex<scrub::Scrub>,
    cleaner: Mutex<cleaner::Cleaner<H>>,
    cleaner_stats: Mutex<CleanerStats>,
    tasks: Mutex<Tasks>,
    syncs: Mutex<SyncQueue<H>>,
    garbage: Mutex<GarbageQueue>,
    lease: Mutex<MetadataLease>,
    repairs: Mutex<BTreeMap<TopicPartition, RepairStatus>>,
    last_warning: Mutex<Option<Mono>>,
    /// Starts with the first tick.
    clock: Mutex<Option<SteadyClock>>,
    /// Rises before any replica gets new settings.
    settings_version: AtomicU64,
    scrub_passes: AtomicU64,
    scrubbed_bytes: AtomicU64,
    failed: AtomicBool,
    /// See [`LogManager::may_unfence`].
    has_saved_marks: AtomicBool,
}

#[derive(Debug)]
enum State<H> {
    AwaitingMetadata(Inventory),
    Running(Box<Logs<H>>),
    Closed,
}

/// The replicas, with the metadata that assigns them.
#[derive(Debug)]
struct Logs<H> {
    broker: BrokerId,
    image: RegisteredImage,
    hosted: BTreeMap<TopicPartition, Hosted<H>>,
    /// Replicas that are not fully working.
    unhealthy: BTreeMap<TopicPartition, Condition>,
    /// The replicas that have set their damaged files aside.
    copying: BTreeMap<TopicPartition, Copying>,
    /// The logs that were written under lost metadata, until they lead or have been copied again.
    unverified: BTreeSet<TopicPartition>,
    /// While a stale shutdown marker exists: the replicated logs, until they lead or have caught up.
    older_copies: Option<BTreeSet<TopicPartition>>,
    /// In a former directory: the replicated logs, for as long.
    superseded: SupersededLogs,
    /// Damaged files of replicas that are no longer assigned, until they are renamed to `*-stray`.
    orphaned_copies: Vec<PathBuf>,
    /// Directories that could not be renamed yet. Their names are not free for new logs.
    leaving: BTreeMap<CheckpointName, Departure>,
    /// The replicas of those among them that still wait for a disk operation.
    closing: Vec<Hosted<H>>,
    /// The hosted replicas that have no directory, because another topic's has the same name, and why.
    name_conflicts: BTreeMap<TopicPartition, String>,
    /// The replicas that a reassignment is adding, each with the leader epoch in its assignment checkpoint.
    being_added: BTreeMap<TopicPartition, Option<LeaderEpoch>>,
}

#[derive(Debug, Clone)]
struct Hosted<H> {
    at: TopicPartition,
    topic: Arc<str>,
    handle: H,
    settings: Arc<TopicSettings>,
    last_flush: Mono,
    /// When this process created the log, unless it found it.
    created_at: Option<Mono>,
}

impl<H> Hosted<H> {
    fn name(&self) -> CheckpointName {
        (self.topic.to_string(), self.at.partition)
    }
}

#[derive(Debug, Clone)]
enum Condition {
    /// The log could not be opened for lack of space, descriptors or a free name. This never leads to repair.
    Unopened(Source),
    /// `fetched_in` is the last leader epoch in which this process may have fetched the partition.
    Damaged { reason: String, fetched_in: Option<LeaderEpoch> },
}

#[derive(Debug, Clone, Copy)]
enum Departure {
    /// The broker saw the deletion or reassignment: the files are removed after this delay.
    Delete(Duration),
    /// The metadata merely does not mention the log, or it may be the last copy of some records: the files are kept.
    Stray,
}

/// A panic stops the node, so poisoning carries no information.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<H: Clone> LogManager<H> {
    /// Opens a formatted log directory. The logs in it stay closed until the first [`LogManager::apply`].
    ///
    /// # Errors
    /// The directory belongs to another node or cluster, or cannot be read.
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
        // The sizes of the internal topics are not known yet.
        reserve.keep_held_bytes();
        reserve.check(now);
        let checkpoint = MetadataCheckpoint::read(&*store.disk, path, store.identity.previous_epoch)?;
        let mut garbage = GarbageQueue::default();
        // Their deletion was decided before the restart, and a controller on this disk may need the space.
        inventory.deleted.iter().for_each(|path| garbage.push(now, Garbage::Directory(path.clone())));
        let found = inventory.partitions.values().filter_map(|it| {
            Some((it.topic.clone(), TopicPartition { topic: it.topic_id?, partition: it.partition }))
        });
        Ok(LogManager {
            awaiting_metadata: Mutex::new(found.collect()),
            timers: Mutex::new(maintenance::Timers::new(&config, now)),
            config,
            store,
            reserve,
            space: Mutex::default(),
            state: Mutex::new(State::AwaitingMetadata(inventory)),
            metadata_checkpoint: Mutex::new(checkpoint),
            assigned_since: Mutex::default(),
            scrub: Mutex::default(),
            cleaner: Mutex::new(cleaner::Cleaner::new(now)),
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
            has_saved_marks: AtomicBool::new(false),
        })
    }

    /// What the broker registers with.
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
        repairs.iter().filter(|(_, it)| it.stage == RepairStage::Blocked).map(|(at, _)| *at).collect()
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

    /// The active controller has just confirmed that everything committed has been applied.
    pub fn metadata_is_current(&self, now: Mono) {
        lock(&self.lease).confirm(now);
    }

    /// Performs [`Effect::WriteEpochs`]. The result is for the replica's fetcher.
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

    /// Takes over `SaveEpochs`, `SyncDue`, `RemoveFiles` and `LogFailed`.
    ///
    /// # Panics
    /// On any other effect.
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
                self.push(rt, Task::InspectDamage, at);
            }
            other => unreachable!("{other:?} is for the runtime to perform"),
        }
    }

    /// Has the files of a log's next segment created in the background.
    pub fn prepare_next_segment(&self, rt: &impl Runtime, at: TopicPartition) {
        self.push(rt, Task::PrepareSegment, at);
    }

    /// Handles the error of a read, or of other work done outside the replica's lock.
    pub fn replica_error(&self, rt: &impl Runtime<Handle = H>, handle: &H, error: &LogError) {
        let severity = match error {
            LogError::Unreadable(damage) => self.severity_of(rt, handle, damage),
            // The directory was removed under the running broker. The disk and the other logs are fine.
            LogError::Io { source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
                Severity::ReadOnly
            }
            _ if error.reach() == Reach::Replica => Severity::ReadOnly,
            _ => return self.directory_error(rt, error),
        };
        rt.update(handle, |replica, out| replica.mark_damaged(error.to_string(), severity, out));
    }

    /// A log whose active segment was emptied or cut under the running broker has lost its tail.
    fn severity_of(&self, rt: &impl Runtime<Handle = H>, handle: &H, damage: &Damage) -> Severity {
        let size = self.store.disk.open(&damage.path, OpenMode::Read).and_then(|file| file.size());
        if size.is_ok_and(|size| size <= damage.position)
            && let Some(reader) = rt.update(handle, |replica, _| replica.log().map(|log| log.reader()))
            && matches!(reader.verify(Offset(reader.end_offset().0 - 1), 1), Err(LogError::Unreadable(_)))
        {
            return Severity::TailLost(reader.end_offset());
        }
        Severity::Unreadable(damage.offset)
    }

    fn directory_error(&self, rt: &impl Runtime, error: &LogError) {
        if error.is_resource_exhaustion() {
            self.expedite_garbage(rt);
            self.warn(rt, error.to_string());
        } else if error.reach() == Reach::Directory {
            self.fail(rt, &error.to_string());
        }
    }

    fn fail(&self, rt: &impl Runtime, reason: &str) {
        if !self.failed.swap(true, Ordering::AcqRel) {
            rt.directory_failed(reason);
        }
    }

    fn warn(&self, rt: &impl Runtime, reason: String) {
        let now = rt.now().mono;
        let mut last = lock(&self.last_warning);
        if last.is_none_or(|last| now.since(last) >= WARNING_INTERVAL) {
            *last = Some(now);
            rt.emit(LogEvent::StorageUnavailable { reason });
        }
    }

    fn push(&self, rt: &impl Runtime, task: Task, at: TopicPartition) {
        if lock(&self.tasks).push(task, at) {
            rt.wake();
        }
    }

    /// Runs `work` while no metadata is being applied. Returns `None` unless the logs are open.
    fn with_logs<T>(&self, work: impl FnOnce(&mut Logs<H>) -> T) -> Option<T> {
        match &mut *lock(&self.state) {
            State::Running(logs) if !self.has_failed() => Some(work(logs)),
            _ => None,
        }
    }

    fn hosted(&self, at: TopicPartition) -> Option<Hosted<H>> {
        self.with_logs(|logs| logs.hosted.get(&at).cloned())?
    }

    fn all_hosted(&self) -> Vec<Hosted<H>> {
        self.with_logs(|logs| logs.hosted.values().cloned().collect()).unwrap_or_default()
    }
}
