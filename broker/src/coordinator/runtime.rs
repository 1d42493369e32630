//! Runs the coordinators of an internal topic, such as `__consumer_offsets`. Each partition that this broker
//! leads has its own coordinator state machine, called a *shard*.
//!
//! A request is applied to its shard on the connection's task, under the shard's lock. A separate task per
//! shard then appends the resulting records. That task is scheduled behind the other ready connections, so a
//! busier broker writes larger batches without any linger timer.
//!
//! A shard's lock is always taken before its replica's lock, and is held during an append. While the
//! partition's disk is slow (*stalled*), requests therefore go into the partition's job queue instead of
//! blocking on the lock. If the disk hangs and the controller replaces the replica, the partition is
//! *suspended*, and its requests fail with NOT_COORDINATOR.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::OptionFuture;
use minikafka_coordinator::{Output, Shard, ShardConfig, ShardError, StateMachine};
use minikafka_metadata::Image;
use minikafka_model::group::{OFFSETS_TOPIC, coordinator_partition};
use minikafka_model::{BrokerId, ErrorCode, Mono, Now, Offset, TopicPartition};
use minikafka_node::Clock;
use minikafka_replication::{Replica, TransactionRefusal};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::{Notify, oneshot};

use crate::metadata_cache::MetadataCache;
use crate::partition::Partition;
use crate::replica_manager::{CoordinatorLog, ReplicaManager};

/// How often a shard checks a replica that the metadata names as the leader but that cannot lead yet.
const LEADER_CHECK: Duration = Duration::from_millis(100);

type Completion<S> = Result<<S as StateMachine>::Response, ErrorCode>;
type LocalShard<S> = Shard<S, oneshot::Sender<Completion<S>>>;

/// A shard, and what its task shares with the requests for it.
pub(super) struct Slot<S: StateMachine> {
    shard: Mutex<LocalShard<S>>,
    /// Makes the shard's task poll the shard.
    wake: Notify,
    /// How many operations wait in the partition's job queue. A later operation must not overtake them.
    queued: AtomicU64,
}

/// What a shard waits for after a poll.
struct NextPoll {
    /// When the shard has work to do. The time may be in the past.
    due: Mono,
    /// The high watermark that the shard last saw, if it waits for a higher one.
    lagging_high_watermark: Option<Offset>,
}

/// The shards of one internal topic on this broker.
pub(super) struct CoordinatorRuntime<S: StateMachine> {
    /// This broker.
    pub(super) broker: BrokerId,
    /// The name of the internal topic.
    pub(super) topic: &'static str,
    /// The settings of every shard, except that each gets its own random seed.
    pub(super) config: ShardConfig<S::Config>,
    pub(super) clock: Clock,
    pub(super) metadata: Arc<MetadataCache>,
    pub(super) replicas: Arc<ReplicaManager>,
    /// Handles an event of a state machine. It is called under the shard's lock.
    pub(super) on_event: Box<dyn Fn(S::Event) + Send + Sync>,
    /// One slot for each partition that this broker led at the last [`CoordinatorRuntime::follow_metadata`].
    pub(super) slots: RwLock<BTreeMap<TopicPartition, Arc<Slot<S>>>>,
    /// The longest time that a shard has taken to load, for the metrics.
    pub(super) longest_load_ms: AtomicU64,
}

impl<S> CoordinatorRuntime<S>
where
    S: StateMachine<Config: Clone + Send + Sync, Loader: Send, Request: Send, Response: Send, Event: Send>
        + Send
        + 'static,
{
    /// Returns the partition that stores `key`, if the topic exists.
    pub(super) fn partition_of(&self, key: &str, image: &Image) -> Option<TopicPartition> {
        let topic = image.topic_by_name(self.topic)?;
        Some(TopicPartition {
            topic: topic.id,
            partition: coordinator_partition(key, topic.partitions.len()),
        })
    }

    /// Returns the partitions that this broker leads according to the metadata, in ascending order.
    pub(super) fn led_partitions(&self) -> Vec<TopicPartition> {
        let image = self.metadata.load();
        let Some(topic) = image.topic_by_name(self.topic) else { return Vec::new() };
        let led = topic.partitions.iter().filter(|(_, state)| state.leader == Some(self.broker));
        led.map(|(index, _)| TopicPartition { topic: topic.id, partition: *index }).collect()
    }

    /// Returns a partition's slot. A shard counts as loading if the metadata names this broker as its leader
    /// and [`CoordinatorRuntime::follow_metadata`] has yet to start it.
    fn slot(&self, at: TopicPartition) -> Result<Arc<Slot<S>>, ErrorCode> {
        match self.slots.read().get(&at) {
            Some(slot) => Ok(Arc::clone(slot)),
            None if self.led_partitions().contains(&at) => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Returns the local replica that stores a shard, unless it is missing or suspended.
    fn hosted(&self, at: TopicPartition) -> Result<Arc<Partition>, ErrorCode> {
        let hosted = self.replicas.get(at).ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        if hosted.is_suspended() { Err(ErrorCode::NotCoordinator) } else { Ok(hosted) }
    }

    /// Reads a shard under its lock. Waits for a slow disk, unless the partition is suspended.
    pub(super) fn inspect<T>(
        &self,
        at: TopicPartition,
        read: impl FnOnce(&LocalShard<S>) -> T,
    ) -> Result<T, ErrorCode> {
        let slot = self.slot(at)?;
        let shard = self.hosted(at)?.lock_unless_suspended(&slot.shard).ok_or(ErrorCode::NotCoordinator)?;
        Ok(read(&shard))
    }

    /// Reads a shard for diagnostics, without waiting for a slow disk. A shard that waits for the disk counts
    /// as loading.
    pub(super) fn try_inspect<T>(
        &self,
        at: TopicPartition,
        read: impl FnOnce(&LocalShard<S>) -> T,
    ) -> Result<T, ErrorCode> {
        let slot = self.slot(at)?;
        let hosted = self.hosted(at)?;
        let shard = hosted.lock_unless_stalled(&slot.shard).ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        Ok(read(&shard))
    }

    /// Runs an operation, or queues it behind a slow disk. The future only waits for the result.
    pub(super) fn submit(
        self: &Arc<Self>,
        at: TopicPartition,
        request: S::Request,
    ) -> Result<impl Future<Output = Completion<S>> + use<S>, ErrorCode> {
        let slot = self.slot(at)?;
        let hosted = self.hosted(at)?;
        let (sender, receiver) = oneshot::channel();

        let is_queue_empty = slot.queued.load(Ordering::Acquire) == 0;
        if is_queue_empty && let Some(shard) = hosted.lock_unless_stalled(&slot.shard) {
            self.run_operation(at, &slot, shard, sender, request);
        } else {
            slot.queued.fetch_add(1, Ordering::AcqRel);
            let this = Arc::clone(self);
            let slot = Arc::clone(&slot);
            let partition = Arc::clone(&hosted);
            self.replicas.enqueue(&hosted, move || {
                if let Some(shard) = partition.lock_unless_suspended(&slot.shard) {
                    this.run_operation(at, &slot, shard, sender, request);
                }
                let was_queued = slot.queued.fetch_sub(1, Ordering::AcqRel);
                assert!(was_queued > 0, "an operation is counted before it is queued");
            });
        }

        Ok(await_result(hosted, receiver))
    }

    /// Runs an operation on a locked shard, and wakes the shard's task if that moves its next poll.
    fn run_operation(
        &self,
        at: TopicPartition,
        slot: &Slot<S>,
        mut shard: MutexGuard<'_, LocalShard<S>>,
        sender: oneshot::Sender<Completion<S>>,
        request: S::Request,
    ) {
        // An inactive shard would respond with NOT_COORDINATOR. If its replica is about to lead, that
        // contradicts FindCoordinator, which already names this broker, and librdkafka does not retry an
        // OffsetFetch after that error. Report that the shard is loading instead.
        let is_about_to_load = shard.is_inactive()
            && self.replicas.get(at).is_some_and(|hosted| hosted.summary().expects_writes)
            && self.metadata.load().partition(at).is_some_and(|state| state.leader == Some(self.broker));
        if is_about_to_load {
            let _ = sender.send(Err(ErrorCode::CoordinatorLoadInProgress));
            return;
        }

        let previous_wake = shard.next_wake();
        let now = self.clock.now();
        shard.submit(now, &self.metadata.load(), sender, request);
        // If this operation was slow, the scheduler moves tasks to the blocking pool for a while, because
        // they may have to wait for a shard's lock.
        self.replicas.diagnostics.disk.record_coordinator_operation(now.mono, self.clock.mono());
        self.deliver_outputs(at, &mut shard);

        if shard.next_wake() != previous_wake {
            slot.wake.notify_one();
        }
    }

    /// Runs an operation that writes a transactional batch or a marker, if `check` passes. Only the shard
    /// writes to its partition, so the result of the check stays valid while the shard's lock is held.
    pub(super) fn submit_checked(
        &self,
        at: TopicPartition,
        request: S::Request,
        check: &dyn Fn(&Replica) -> Result<(), TransactionRefusal>,
    ) -> Result<impl Future<Output = Completion<S>> + use<S>, ErrorCode> {
        let slot = self.slot(at)?;
        let hosted = self.replicas.get(at).ok_or(ErrorCode::NotCoordinator)?;
        let mut log = CoordinatorLog { replicas: &self.replicas, at, append_started: None };
        let (sender, receiver) = oneshot::channel();

        let mut shard = hosted.lock_unless_suspended(&slot.shard).ok_or(ErrorCode::NotCoordinator)?;
        check(&hosted.lock().replica).map_err(|refusal| refusal.code())?;
        shard.submit_and_append(self.clock.now(), &self.metadata.load(), &mut log, sender, request);
        self.deliver_outputs(at, &mut shard);
        drop(shard);

        // Applies any injected disk delay, which must happen outside the shard's lock.
        log.finish_appends();
        slot.wake.notify_one();
        Ok(await_result(hosted, receiver))
    }

    /// Visits the shards for a client's listing, and waits for a slow disk. Fails with
    /// COORDINATOR_LOAD_IN_PROGRESS if the list would be incomplete.
    pub(super) fn list(&self, mut visit: impl FnMut(&S)) -> Result<(), ErrorCode> {
        for at in self.led_partitions() {
            let visited = self.inspect(at, |shard| shard.machine().map(&mut visit)).and_then(|inner| inner);
            // A damaged or restored replica may lack committed records at the end of its log
            // (`has_lost_tail`), so its shard's list cannot be trusted either.
            let is_loading = visited == Err(ErrorCode::CoordinatorLoadInProgress);
            if is_loading || self.hosted(at).is_err() || self.replicas.has_lost_tail(at) {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
        }
        Ok(())
    }

    /// Visits the active shards that are not stalled. Returns one code for each partition that this broker
    /// leads: NONE if its shard was visited, or else an error.
    pub(super) fn read_all(&self, mut visit: impl FnMut(&S)) -> Vec<ErrorCode> {
        let mut read = |at| self.try_inspect(at, |shard| shard.machine().map(&mut visit))?;
        self.led_partitions().into_iter().map(|at| read(at).err().unwrap_or(ErrorCode::None)).collect()
    }

    /// Starts and stops shards after a metadata change, and lets the remaining shards see the change.
    pub(super) fn follow_metadata(self: &Arc<Self>) {
        let led_partitions = self.led_partitions();
        let mut slots = self.slots.write();

        // Wake every shard's task. A task whose slot has been removed resigns its shard and exits.
        slots.retain(|at, slot| {
            slot.wake.notify_one();
            led_partitions.binary_search(at).is_ok()
        });

        for at in led_partitions {
            slots.entry(at).or_insert_with(|| self.start_shard(at));
        }
    }

    /// Creates an inactive shard, and starts the task that polls it.
    fn start_shard(self: &Arc<Self>, at: TopicPartition) -> Arc<Slot<S>> {
        let shard = Shard::new(ShardConfig { seed: rand::random(), ..self.config.clone() });
        let slot =
            Arc::new(Slot { shard: Mutex::new(shard), wake: Notify::new(), queued: AtomicU64::new(0) });

        // The task may block on the disk, so it runs through the scheduler.
        let task = Arc::clone(self).drive(at, Arc::clone(&slot));
        tokio::spawn(self.replicas.scheduler.isolate(task));
        slot
    }

    /// Polls a shard until its slot is removed or replaced, and then fails the requests that still wait.
    async fn drive(self: Arc<Self>, at: TopicPartition, slot: Arc<Slot<S>>) {
        let mut log = CoordinatorLog { replicas: &self.replicas, at, append_started: None };
        // Fires once, when the high watermark advances or the replica's role changes.
        let mut watcher = None;
        let mut timer = std::pin::pin!(tokio::time::sleep(LEADER_CHECK));

        while self.slot(at).is_ok_and(|current| Arc::ptr_eq(&current, &slot)) {
            let now = self.clock.now();
            let next = self.poll_shard(now, &slot, &mut log);
            // Applies any injected disk delay, which must happen outside the shard's lock.
            log.finish_appends();

            // The shard needs the high watermark to advance, so ask the replica for a wake-up. `park` returns
            // false if the replica has already changed since the poll, and the shard is then polled again.
            let mut has_replica_changed = false;
            if watcher.is_none()
                && let Some(high_watermark) = next.lagging_high_watermark
            {
                let mut new_watcher = self.replicas.watch_partitions();
                if new_watcher.park(at, high_watermark) {
                    watcher = Some(new_watcher);
                } else {
                    has_replica_changed = true;
                }
            }
            if next.due <= now.mono || has_replica_changed {
                tokio::task::yield_now().await;
                continue;
            }

            // An early poll is harmless, and cheaper than moving the timer after every write.
            let due = self.clock.instant(next.due);
            if timer.is_elapsed() || due < timer.deadline() {
                timer.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(watcher.as_mut().map(|it| it.changed())) => watcher = None,
                () = slot.wake.notified() => {}
                () = &mut timer => {}
            }
        }

        let mut shard = slot.shard.lock();
        shard.resign();
        self.deliver_outputs(at, &mut shard);
    }

    /// Polls a shard once under its lock, which appends its records, and delivers its outputs.
    fn poll_shard(&self, now: Now, slot: &Slot<S>, log: &mut CoordinatorLog<'_>) -> NextPoll {
        let mut shard = slot.shard.lock();
        shard.poll(now, &self.metadata.load(), log);

        // Report only the time before the first append as coordinator work, because slow coordinator work
        // marks the broker as slow for 10 s. A slow append is the disk's fault and is tracked separately: it
        // counts only until the next fast append.
        let work_ended = log.append_started.unwrap_or_else(|| self.clock.mono());
        self.replicas.diagnostics.disk.record_coordinator_operation(now.mono, work_ended);

        self.deliver_outputs(log.at, &mut shard);
        NextPoll {
            due: shard.next_wake().unwrap_or(now.mono.after(LEADER_CHECK)),
            lagging_high_watermark: shard.lagging_high_watermark(),
        }
    }

    /// Sends a shard's responses, handles its events, and logs when it loads or unloads.
    fn deliver_outputs(&self, at: TopicPartition, shard: &mut LocalShard<S>) {
        let topic = self.topic;
        let index = at.partition;
        for output in shard.outputs() {
            match output {
                Output::Respond(sender, result) => {
                    if matches!(result, Err(ErrorCode::CoordinatorNotAvailable)) {
                        self.record_failed_commit(at);
                    }
                    // The client may have disconnected.
                    drop(sender.send(result));
                }
                Output::Event(event) => (self.on_event)(event),
                Output::Loaded(took) => {
                    self.longest_load_ms.fetch_max(took.as_millis() as u64, Ordering::Relaxed);
                    tracing::info!("Loaded the coordinator of {topic}-{index} in {} ms", took.as_millis());
                }
                Output::Unloaded(ShardError::NotLeader) => {
                    tracing::info!("Unloaded the coordinator of {topic}-{index}");
                }
                Output::Unloaded(error) => {
                    tracing::error!("The coordinator of {topic}-{index} failed and will reload: {error}");
                }
            }
        }
    }

    /// Records for diagnostics that a write to `__consumer_offsets` was not committed. Ignores other topics.
    fn record_failed_commit(&self, at: TopicPartition) {
        if self.topic == OFFSETS_TOPIC
            && let Some(hosted) = self.replicas.get(at)
        {
            self.replicas.diagnostics.commit_failed(&hosted);
        }
    }
}

/// Waits for the result of an operation. Fails with NOT_COORDINATOR if the partition is suspended first, or
/// if the operation is dropped without a result.
async fn await_result<T>(
    hosted: Arc<Partition>,
    result: oneshot::Receiver<Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    match hosted.unless_suspended(result).await {
        Some(Ok(result)) => result,
        Some(Err(_)) | None => Err(ErrorCode::NotCoordinator),
    }
}
