//! The log manager's [`Runtime`], on one thread.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::{
    LogEvent, LogManager, LogManagerConfig, NewReplica, ReplicaUpdate, Runtime, TopicSettings, UpdateQueue,
};
use minikafka_model::{BrokerId, DirectoryId, LeaderEpoch, Now, TopicPartition, Uuid};
use minikafka_replication::{Effect, IsrProposal, Replica, StragglerTally};
use minikafka_storage::{
    DirectoryError, EpochCheckpoint, Log, LogDirectory, MetaProperties, SimDisk, SyncUpto,
};

use super::stalls::Stalls;
use crate::context::{Context, Timer, Timers};
use crate::setup::{Bug, DATA_DIR, cluster_id, ms, node_config};

pub(crate) struct Hosted {
    /// Distinguishes this replica from earlier ones of the same partition and broker.
    pub(crate) instance: u64,
    pub(crate) at: TopicPartition,
    pub(crate) replica: RefCell<Replica>,
    pub(crate) settings: RefCell<Arc<TopicSettings>>,
    pub(crate) updates: UpdateQueue,
}

pub(crate) type Handle = Rc<Hosted>;

/// Work that the broker does once the log manager has returned.
pub(super) enum Deferred {
    Effect(Handle, Effect),
    Propose(TopicPartition, IsrProposal),
    Event(LogEvent),
}

pub(crate) struct SimRuntime {
    cx: Rc<Context>,
    pub(crate) logs: LogManager<Handle>,
    pub(crate) replicas: RefCell<BTreeMap<TopicPartition, Handle>>,
    pub(super) deferred: RefCell<VecDeque<Deferred>>,
    pub(super) timers: Timers,
    pub(crate) stalls: Stalls,
    stragglers: RefCell<StragglerTally>,
}

fn config(cx: &Context, broker: BrokerId) -> LogManagerConfig {
    let mut config = LogManagerConfig {
        broker,
        defaults: node_config(cx.setup.config.straggler_wait),
        replica: cx.setup.config.clone(),
        high_watermark_checkpoint_interval: cx.millis(1000..4000),
        recovery_point_checkpoint_interval: cx.millis(1000..6000),
        flush_interval: ms(1000),
        retention_check_interval: ms(500),
        initial_task_delay: ms(500),
        producer_id_expiration: Duration::from_secs(24 * 3600),
        producer_id_expiration_interval: ms(5000),
        recovery_threads: 1,
        scrub_interval: ms(1500),
        scrub_bytes_per_second: 1 << 20,
        index_eviction_interval: ms(300),
        new_logs_per_step: 1,
        spare_descriptors: 1,
        reserve_bytes: 2048,
        seeded: None,
    };
    if let Some(Bug::LogManager(bug)) = cx.bug {
        config.seeded = Some(bug);
    }
    #[cfg(feature = "seeded-bugs")]
    if let Some(Bug::Replication(bug)) = cx.bug {
        config.replica.seeded = Some(bug);
    }
    config
}

impl SimRuntime {
    pub(super) fn open(cx: &Rc<Context>, id: BrokerId, disk: &SimDisk) -> Result<SimRuntime, DirectoryError> {
        #[cfg(feature = "seeded-bugs")]
        if cx.bug == Some(Bug::SnapshotKeepsLastBatchOnly) {
            disk.seed_last_batch_only();
        }
        let path = Path::new(DATA_DIR);
        if LogDirectory::read_meta(disk, path)?.is_none() {
            let directory = DirectoryId(Uuid(cx.random()));
            LogDirectory::format(
                disk,
                path,
                &MetaProperties { cluster: cluster_id(), node: id.0, directory },
            )?;
        }
        Ok(SimRuntime {
            cx: Rc::clone(cx),
            logs: LogManager::open(
                Arc::new(disk.clone()),
                path,
                Some(&cluster_id()),
                config(cx, id),
                cx.now(),
            )?,
            replicas: RefCell::default(),
            deferred: RefCell::default(),
            timers: Timers::default(),
            stalls: Stalls::default(),
            // A simulated broker leads only a few partitions.
            stragglers: StragglerTally::with_threshold(2).into(),
        })
    }

    pub(crate) fn get(&self, at: TopicPartition) -> Option<Handle> {
        self.replicas.borrow().get(&at).cloned()
    }

    pub(super) fn next_deferred(&self) -> Option<Deferred> {
        self.deferred.borrow_mut().pop_front()
    }

    fn share_straggler(&self, at: TopicPartition, effect: &Effect) {
        let Effect::Emit(event) = effect else { return };
        let now = self.cx.now();
        let Some(straggler) = self.stragglers.borrow_mut().record(now, at, event) else { return };
        let handles: Vec<Handle> = self.replicas.borrow().values().cloned().collect();
        for handle in handles {
            self.update(&handle, |replica, out| replica.hold_straggler(now, straggler, out));
        }
    }

    pub(super) fn write_epochs(&self, handle: &Handle, epoch: LeaderEpoch, checkpoint: &EpochCheckpoint) {
        let (_, effects) = self.logs.write_epochs(self, handle, epoch, checkpoint);
        effects.into_iter().for_each(|effect| self.perform_one(handle, effect));
    }

    pub(super) fn perform_one(&self, handle: &Handle, effect: Effect) {
        self.share_straggler(handle.at, &effect);
        match effect {
            Effect::WriteEpochs { leader_epoch, checkpoint } => {
                // Scripted schedules have no slow checkpoints.
                if self.cx.workload.writes_continuously && self.cx.chance(25) {
                    self.stalls.delay_checkpoint(&self.cx, (Rc::clone(handle), leader_epoch, checkpoint));
                } else {
                    self.write_epochs(handle, leader_epoch, &checkpoint);
                }
            }
            Effect::SyncDue(SyncUpto::End) => {
                self.timers.set(
                    &self.cx,
                    self.cx.now().after(self.cx.millis(0..30)),
                    Timer::Flush(handle.at),
                );
            }
            Effect::SaveEpochs(_)
            | Effect::SyncDue(SyncUpto::Sealed)
            | Effect::RemoveFiles(_)
            | Effect::LogFailed { .. } => {
                self.logs.schedule(self, handle.at, &handle.settings.borrow(), effect);
            }
            _ => self.deferred.borrow_mut().push_back(Deferred::Effect(Rc::clone(handle), effect)),
        }
    }
}

impl Runtime for SimRuntime {
    type Handle = Handle;

    fn now(&self) -> Now {
        self.cx.clocks()
    }

    fn random(&self) -> u128 {
        self.cx.random()
    }

    fn add(&self, replicas: Vec<NewReplica>) -> Vec<Handle> {
        let add = |NewReplica { replica, settings, .. }| {
            let (instance, at) = (self.cx.next_id(), replica.partition());
            let mut updates = UpdateQueue::default();
            if let Some(Bug::LogManager(bug)) = self.cx.bug {
                updates.seed_bug(bug);
            }
            let handle =
                Rc::new(Hosted { instance, at, replica: replica.into(), settings: settings.into(), updates });
            #[cfg(feature = "seeded-bugs")]
            if let Some(Bug::Transaction(bug)) = self.cx.bug {
                handle.replica.borrow_mut().seed_transaction_bug(bug);
            }
            self.replicas.borrow_mut().insert(at, Rc::clone(&handle));
            handle
        };
        replicas.into_iter().map(add).collect()
    }

    fn remove(&self, partitions: &[TopicPartition]) {
        self.replicas.borrow_mut().retain(|at, _| !partitions.contains(at));
    }

    fn configure(&self, handle: &Handle, settings: Arc<TopicSettings>) {
        handle.settings.replace(settings);
    }

    fn lock<T>(
        &self,
        handle: &Handle,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>) {
        let (mut replica, mut effects) = (handle.replica.borrow_mut(), Vec::new());
        let result = input(&mut replica, &mut effects);
        if let Some(wake) = replica.next_wake() {
            self.timers.set(&self.cx, wake, Timer::Replica(handle.at));
        }
        if replica.writable_log().is_some_and(Log::needs_next_segment) {
            self.logs.prepare_next_segment(self, handle.at);
        }
        (result, effects)
    }

    fn updates<'a>(&self, handle: &'a Handle) -> &'a UpdateQueue {
        &handle.updates
    }

    fn try_apply(&self, handle: &Handle, update: ReplicaUpdate) -> Result<Vec<Effect>, ReplicaUpdate> {
        let ((), effects) = self.lock(handle, |replica, out| update.apply(self.now(), replica, out));
        Ok(effects)
    }

    fn apply_queued(&self, handle: &Handle) {
        self.stalls.start_task(&self.cx, handle);
    }

    /// Its waiting writes fail only when the stall ends.
    fn suspend_removed(&self, _: &Handle) {}

    fn waits_for_disk(&self, handle: &Handle) -> bool {
        self.stalls.contains(handle.at)
    }

    fn can_lock(&self, handle: &Handle) -> bool {
        handle.updates.is_idle()
    }

    /// On a real broker, an update can be queued between this check and the caller's turn at the lock.
    fn wait_until_available(&self, handle: &Handle) -> bool {
        handle.updates.is_idle() || self.cx.chance(30)
    }

    fn perform(&self, effects: Vec<(Handle, Vec<Effect>)>) {
        for (handle, effects) in effects {
            effects.into_iter().for_each(|effect| self.perform_one(&handle, effect));
        }
    }

    /// Clients cannot see a step in progress, so there is nothing to publish early.
    fn leaders_ready(&self) {}

    fn propose(&self, at: TopicPartition, proposal: IsrProposal) {
        self.deferred.borrow_mut().push_back(Deferred::Propose(at, proposal));
    }

    fn wake(&self) {
        self.timers.set(&self.cx, self.cx.now().after(self.cx.millis(0..30)), Timer::LogManager);
    }

    fn wake_disk_threads(&self) {
        self.timers.set(&self.cx, self.cx.now().after(self.cx.millis(0..30)), Timer::DiskThreads);
    }

    fn emit(&self, event: LogEvent) {
        self.deferred.borrow_mut().push_back(Deferred::Event(event));
    }

    fn directory_failed(&self, reason: &str) {
        self.cx.exit(reason);
    }

    fn parallel<T: Sync, U: Send>(&self, items: &[T], _: usize, work: impl Fn(&T) -> U + Sync) -> Vec<U> {
        items.iter().map(work).collect()
    }
}
