//! The producer. `send` validates and buffers a record, and returns a [`Delivery`] for the result.
//!
//! This file holds what runs in the caller's task: it waits for metadata and buffer memory, chooses the
//! partition and appends the record to a batch in the accumulator. The task in `sender.rs` sends the batches.

mod accumulator;
mod batch;
mod completion;
mod delivery;
mod durability;
mod failure;
mod partitioner;
mod rules;
mod sender;
mod session;
mod state;
mod worker;

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use minikafka_model::{PartitionIndex, WallMs};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

pub use accumulator::CloseReport;
pub use delivery::{Delivery, Stored};
pub use failure::{Attempt, AttemptOutcome, GaveUp, PartitionState, Persisted, ProduceError};
pub use partitioner::{murmur2, partition_of_key};

use crate::config::Acks;
use crate::error::Error;
use crate::metadata::{ClusterView, Interest, METADATA_PROPAGATION, TopicView};
pub use crate::record::Record;
use crate::shared::{Shared, known_topic};
use accumulator::Accumulator;
use durability::{Durability, DurabilityCache};
use rules::Rules;
use sender::Sender;
use state::ProducerState;

/// Why a record could not be queued. Nothing was sent.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum EnqueueError {
    /// Larger than `max.request.size` or `buffer.memory`.
    #[error("the record takes up to {size} bytes, more than {key}={limit}")]
    TooLarge {
        /// An upper bound on the record's size in bytes.
        size: usize,
        /// The config key whose limit was exceeded.
        key: &'static str,
        /// The limit in bytes.
        limit: usize,
    },
    /// `buffer.memory` was full for `max.block.ms` (or is full now, for [`Producer::try_send`]).
    #[error("buffer.memory ({limit} bytes) is full of records that are not delivered yet{}", waited(*after))]
    BufferFull {
        /// `buffer.memory`.
        limit: usize,
        /// How long the call waited.
        after: Duration,
    },
    /// The topic's metadata was not available within `max.block.ms`.
    #[error("{error}")]
    Metadata {
        /// The topic.
        topic: String,
        /// The cause of the failure.
        error: Error,
    },
    /// [`Producer::try_send`] has no metadata for the topic. Use [`Producer::send`] for the first record.
    #[error("no metadata for topic {topic} yet")]
    NotKnownYet {
        /// The topic.
        topic: String,
    },
    /// The topic has no such partition.
    #[error("topic {topic} has no partition {partition}, only 0 to {}", count - 1)]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The requested partition.
        partition: PartitionIndex,
        /// The number of partitions in the topic.
        count: usize,
    },
    /// The topic's effective min ISR is below `require.min.insync.replicas`.
    #[error(
        "topic {topic} promises {effective} in-sync replica(s) for acks=all \
         (min.insync.replicas={configured}, {replicas} replica(s)), but \
         require.min.insync.replicas={required}"
    )]
    PromiseTooWeak {
        /// The topic.
        topic: String,
        /// The minimum number of replicas that have an acknowledged record.
        effective: u16,
        /// Its `min.insync.replicas`.
        configured: u16,
        /// The replication factor.
        replicas: u16,
        /// The value of `require.min.insync.replicas`.
        required: u16,
    },
    /// The producer was closed.
    #[error("the producer is closed")]
    Closed,
    /// A plain producer would write outside of any transaction.
    #[error("transactional.id is set, but this producer does not use transactions")]
    NotTransactional,
    /// The custom partitioner panicked, or chose a partition that does not exist.
    #[error("topic {topic}: the custom partitioner {problem}")]
    #[non_exhaustive]
    Partitioner {
        /// The topic.
        topic: String,
        /// What the partitioner did.
        problem: String,
    },
}

/// The end of the `BufferFull` message, which is empty if the call did not wait.
fn waited(after: Duration) -> String {
    if after.is_zero() { String::new() } else { format!(", for {} ms", after.as_millis()) }
}

impl EnqueueError {
    /// Whether sending the record again may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            EnqueueError::BufferFull { .. } | EnqueueError::NotKnownYet { .. } => true,
            EnqueueError::Metadata { error, .. } => error.is_retriable(),
            _ => false,
        }
    }

    /// Returns the broker's error code, if any.
    pub fn kafka_code(&self) -> Option<minikafka_model::ErrorCode> {
        match self {
            EnqueueError::Metadata { error, .. } => error.kafka_code(),
            _ => None,
        }
    }
}

/// Writes records to topics. Clones share the same buffer and connections.
///
/// When the last clone is dropped, buffered records are still sent as long as the runtime is running. Use
/// [`Producer::close`] to wait for them.
///
/// Records of a partition are stored in `send` order. With idempotence (the default), retries create no
/// duplicates.
#[derive(Clone)]
pub struct Producer {
    core: Arc<ProducerState>,
    /// When the last clone drops it, the sender task flushes and exits.
    _stop: Arc<DropGuard>,
}

impl Producer {
    pub(crate) fn start(shared: Arc<Shared>) -> Producer {
        let rules = Rules::of(&shared.config);
        Producer::with_rules(shared, rules)
    }

    /// Creates a producer and spawns its sender task.
    fn with_rules(shared: Arc<Shared>, rules: Rules) -> Producer {
        let core = Arc::new(ProducerState {
            memory: Semaphore::new(shared.config.buffer_memory.min(Semaphore::MAX_PERMITS)),
            accumulator: Mutex::new(Accumulator::new(rules)),
            rules,
            wake: Notify::new(),
            resolved: Notify::new(),
            memory_waiters: AtomicUsize::new(0),
            durability_cache: DurabilityCache::default(),
            closing: AtomicBool::new(false),
            shared,
        });

        let stop = CancellationToken::new();
        tokio::spawn(Sender::new(core.clone()).run(stop.clone()));
        Producer { core, _stop: Arc::new(stop.drop_guard()) }
    }

    /// Buffers a record and returns a future for its delivery. Waits up to `max.block.ms` for topic metadata
    /// and for space in `buffer.memory`.
    ///
    /// # Errors
    /// The record cannot be queued; see [`EnqueueError`]. Nothing was sent.
    pub async fn send(&self, record: Record) -> Result<Delivery, EnqueueError> {
        // Yield periodically. Otherwise a send loop on a single-threaded runtime starves the sender until the
        // buffer is full.
        tokio::task::coop::consume_budget().await;
        let size = self.validate(&record)?;

        // The view is a snapshot, so it is taken again after each wait. The first wait sets the deadline.
        let mut view = self.core.shared.metadata_cache.view();
        let mut deadline = None;
        if self.writable_topic(&view, &record.topic).is_none() {
            deadline = Some(Instant::now() + self.core.shared.config.max_block);
            self.await_metadata(&record.topic).await?;
            view = self.core.shared.metadata_cache.view();
        }
        if let Some(partition) = record.partition
            && view.partition(&record.topic, partition).is_none()
        {
            let deadline =
                *deadline.get_or_insert_with(|| Instant::now() + self.core.shared.config.max_block);
            self.await_partition(&record.topic, partition, deadline).await;
            view = self.core.shared.metadata_cache.view();
        }
        self.check_durability(&record.topic)?;

        if !self.try_reserve(size) {
            self.reserve(size, deadline).await?;
            view = self.core.shared.metadata_cache.view();
        }

        let Some(topic) = view.topic(&record.topic) else {
            self.core.release(size);
            return Err(EnqueueError::NotKnownYet { topic: record.topic.to_string() });
        };
        self.append(topic, &record, size)
    }

    /// As [`Producer::send`], without waiting.
    ///
    /// # Errors
    /// Fails as `send` does, and also when `send` would wait.
    pub fn try_send(&self, record: &Record) -> Result<Delivery, EnqueueError> {
        let size = self.validate(record)?;

        let view = self.core.shared.metadata_cache.view();
        let Some(topic) = self.writable_topic(&view, &record.topic) else {
            // Fetch what is missing in the background, so that a later call can succeed.
            self.core.shared.metadata_cache.track(&record.topic, Interest::Write);
            if view.topic(&record.topic).is_some() {
                self.fetch_durability_once(&record.topic);
            }
            return Err(EnqueueError::NotKnownYet { topic: record.topic.to_string() });
        };
        self.check_durability(&record.topic)?;

        if !self.try_reserve(size) {
            let limit = self.core.shared.config.buffer_memory;
            return Err(EnqueueError::BufferFull { limit, after: Duration::ZERO });
        }
        self.append(topic, record, size)
    }

    /// Sends all buffered records, ignoring `linger.ms`, and waits until each is delivered or has failed.
    pub async fn flush(&self) {
        let upto = self.core.accumulator().flush();
        self.core.wake.notify_one();

        loop {
            // Register before the check, so that a batch that completes in between is not missed.
            let resolved = self.core.resolved.notified();
            tokio::pin!(resolved);
            resolved.as_mut().enable();
            if self.core.accumulator().is_resolved(upto) {
                return;
            }
            resolved.await;
        }
    }

    /// Stops accepting records, flushes for up to `within` and fails the rest. Returns the total counts.
    pub async fn close(self, within: Duration) -> CloseReport {
        self.core.closing.store(true, Ordering::Release);
        // After a timeout, the remaining records are counted as given up.
        let _ = tokio::time::timeout(within, self.flush()).await;

        let view = self.core.shared.metadata_cache.view();
        let mut accumulator = self.core.accumulator();
        accumulator.close(&view);
        let report = accumulator.report();
        drop(accumulator);

        // Wake the clones that are waiting.
        self.core.memory.close();
        self.core.resolved.notify_waiters();
        report
    }

    /// Returns the number of records that have neither been delivered nor failed.
    pub fn waiting(&self) -> u64 {
        self.core.accumulator().waiting()
    }

    /// Checks that the producer takes records and that this one is not too large. Returns the bytes of
    /// buffer memory that it needs.
    fn validate(&self, record: &Record) -> Result<usize, EnqueueError> {
        if self.core.closing.load(Ordering::Acquire) {
            return Err(EnqueueError::Closed);
        }
        let config = &self.core.shared.config;
        if !config.transactional_id.is_empty() && self.core.rules.transactions.is_none() {
            return Err(EnqueueError::NotTransactional);
        }

        let size = record.size();
        for (key, limit) in
            [("max.request.size", config.max_request_size), ("buffer.memory", config.buffer_memory)]
        {
            if size > limit {
                return Err(EnqueueError::TooLarge { size, key, limit });
            }
        }
        Ok(size)
    }

    /// Returns a topic's metadata if everything that a write needs is known.
    fn writable_topic<'a>(&self, view: &'a ClusterView, topic: &str) -> Option<&'a TopicView> {
        let metadata = view.topic(topic)?;
        if self.must_fetch_min_isr(topic) { None } else { Some(metadata) }
    }

    /// Whether `require.min.insync.replicas` applies, and the topic's own setting is not known yet.
    fn must_fetch_min_isr(&self, topic: &str) -> bool {
        let config = &self.core.shared.config;
        config.acks == Acks::All
            && config.require_min_insync_replicas.is_some()
            && self.core.durability_cache.get(topic).is_none()
    }

    /// Waits for a topic's metadata and, if required, its min ISR. Each may take up to `max.block.ms`.
    async fn await_metadata(&self, topic: &str) -> Result<(), EnqueueError> {
        let ProducerState { shared, durability_cache, .. } = &*self.core;
        let max_block = shared.config.max_block;
        let metadata_error = |error: Error| EnqueueError::Metadata { topic: topic.to_owned(), error };

        shared.metadata_cache.track(topic, Interest::Write);
        let what = || format!("finding topic {topic}");
        let found = shared.metadata_cache.find(what, max_block, |view| known_topic(view, topic).map(|_| ()));
        found.await.map_err(metadata_error)?;

        if self.must_fetch_min_isr(topic) {
            let Ok(fetched) = tokio::time::timeout(max_block, durability_cache.fetch(shared, topic)).await
            else {
                let what = format!("fetching min.insync.replicas of topic {topic}");
                return Err(metadata_error(Error::TimedOut { what, after: max_block, last: None }));
            };
            let durability = fetched.map_err(metadata_error)?;
            self.core.accumulator().set_min_isr(topic, durability.effective());
        }
        Ok(())
    }

    /// Fetches a topic's min ISR in the background, unless an earlier call has done so.
    fn fetch_durability_once(&self, topic: &str) {
        if self.core.durability_cache.claim_check(topic) {
            tokio::spawn(refresh_durability(self.core.clone(), topic.to_owned()));
        }
    }

    /// Refuses a topic whose effective min ISR is below `require.min.insync.replicas`. It decides by the
    /// cached value, and refreshes a stale one in the background.
    fn check_durability(&self, topic: &str) -> Result<(), EnqueueError> {
        let config = &self.core.shared.config;
        let Some(required) = config.require_min_insync_replicas else { return Ok(()) };
        let Some(durability) = self.core.durability_cache.get(topic) else {
            return Err(EnqueueError::NotKnownYet { topic: topic.to_owned() });
        };
        if self.core.durability_cache.claim_refresh(topic, config.metadata_max_age) {
            tokio::spawn(refresh_durability(self.core.clone(), topic.to_owned()));
        }

        let Durability { configured, replicas } = durability;
        let effective = durability.effective();
        if effective >= required {
            return Ok(());
        }
        Err(EnqueueError::PromiseTooWeak {
            topic: topic.to_owned(),
            effective,
            configured,
            replicas,
            required,
        })
    }

    /// Reserves buffer memory without waiting. Returns whether it succeeded.
    fn try_reserve(&self, size: usize) -> bool {
        let permits = u32::try_from(size).unwrap_or(u32::MAX);
        let Ok(permit) = self.core.memory.try_acquire_many(permits) else { return false };
        // The sender adds the permits back when the record's batch completes.
        permit.forget();
        true
    }

    /// Refreshes the metadata until a partition appears or it is clear that it was not just added.
    async fn await_partition(&self, topic: &str, partition: PartitionIndex, deadline: Instant) {
        let cache = &self.core.shared.metadata_cache;
        let mut updates = cache.subscribe();
        let started = Instant::now();
        // Wait for two refreshes: the next to complete may have started before the partition was added.
        let conclusive_refresh = updates.borrow().tries + 2;

        let settled = updates.wait_for(|state| {
            // This runs at once and after each refresh, so each refresh requests the next.
            cache.refresh();
            let exists = state.view.partition(topic, partition).is_some();
            exists || (state.tries >= conclusive_refresh && started.elapsed() >= METADATA_PROPAGATION)
        });
        // The caller reports a partition that is still missing.
        let _ = tokio::time::timeout_at(deadline, settled).await;
    }

    /// Waits for buffer memory, until `deadline` or for `max.block.ms` from now.
    async fn reserve(&self, size: usize, deadline: Option<Instant>) -> Result<(), EnqueueError> {
        let ProducerState { memory, memory_waiters, wake, shared, .. } = &*self.core;
        let deadline = deadline.unwrap_or_else(|| Instant::now() + shared.config.max_block);
        let permits = u32::try_from(size).unwrap_or(u32::MAX);

        // While a caller waits, the sender ignores `linger.ms`, which frees memory sooner.
        let _waiter = MemoryWaiter::register(memory_waiters);
        wake.notify_one();

        match tokio::time::timeout_at(deadline, memory.acquire_many(permits)).await {
            Ok(Ok(permit)) => {
                permit.forget();
                Ok(())
            }
            Ok(Err(_closed)) => Err(EnqueueError::Closed),
            Err(_elapsed) => Err(EnqueueError::BufferFull {
                limit: shared.config.buffer_memory,
                after: shared.config.max_block,
            }),
        }
    }

    /// Chooses the partition and adds the record to its batch. The caller has reserved `size` bytes of
    /// buffer memory, which are released on an error.
    fn append(&self, topic: &TopicView, record: &Record, size: usize) -> Result<Delivery, EnqueueError> {
        let partition = self.fixed_partition(record, topic).inspect_err(|_| self.core.release(size))?;
        let timestamp = record.timestamp.unwrap_or_else(wall_clock);

        let mut accumulator = self.core.accumulator();
        let partition = partition.unwrap_or_else(|| accumulator.sticky_partition(record, topic, size));
        let (delivery, wake_sender) = accumulator.append(record, partition, timestamp, size, Instant::now);
        drop(accumulator);

        if wake_sender {
            self.core.wake.notify_one();
            // Errors and a warning report the min ISR. Checking here takes a lock per batch, not per record.
            if self.core.rules.acks == Acks::All {
                self.fetch_durability_once(&record.topic);
            }
        }
        Ok(delivery)
    }

    /// Returns the partition that the record names, or else the choice of the custom partitioner, or else
    /// that of the configured one. `None` leaves the choice to the sticky partitioner.
    fn fixed_partition(
        &self,
        record: &Record,
        topic: &TopicView,
    ) -> Result<Option<PartitionIndex>, EnqueueError> {
        let count = topic.partitions.len();
        if let Some(partition) = record.partition {
            return if topic.partitions.contains_key(&partition) {
                Ok(Some(partition))
            } else {
                self.core.shared.metadata_cache.refresh();
                Err(EnqueueError::NoSuchPartition { topic: topic.name.clone(), partition, count })
            };
        }

        let Shared { config, extras, custom_partitioner, .. } = &*self.core.shared;
        let failed = |problem| EnqueueError::Partitioner { topic: topic.name.clone(), problem };
        if let Some(custom) = custom_partitioner
            && let Some(partition) = custom.choose(record, topic).map_err(failed)?
        {
            return Ok(Some(partition));
        }

        let key = if config.partitioner_ignore_keys { None } else { record.key.as_deref() };
        Ok(extras.partitioner.choose(key, i32::try_from(count).unwrap_or(i32::MAX)))
    }
}

/// Counts a caller as waiting for buffer memory until it is dropped, so a cancelled `send` stops counting.
struct MemoryWaiter<'a> {
    waiters: &'a AtomicUsize,
}

impl<'a> MemoryWaiter<'a> {
    fn register(waiters: &'a AtomicUsize) -> MemoryWaiter<'a> {
        waiters.fetch_add(1, Ordering::Relaxed);
        MemoryWaiter { waiters }
    }
}

impl Drop for MemoryWaiter<'_> {
    fn drop(&mut self) {
        self.waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Fetches a topic's min ISR, and warns if acks=all guarantees no more than acks=1.
async fn refresh_durability(core: Arc<ProducerState>, topic: String) {
    // While ZooKeeper is down, each such request holds one of the broker's few threads. A warning is not worth that.
    let has_own_minimum = core.shared.config.require_min_insync_replicas.is_some();
    if !has_own_minimum
        && core.shared.metadata_cache.any().await.is_ok_and(|it| it.offered().uses_zookeeper())
    {
        return;
    }

    match core.durability_cache.fetch(&core.shared, &topic).await {
        Ok(durability) => {
            core.accumulator().set_min_isr(&topic, durability.effective());

            let followers_are_optional = durability.effective() == 1 && durability.replicas > 1;
            if followers_are_optional && !has_own_minimum {
                tracing::warn!(
                    "topic {topic} has min.insync.replicas=1: acks=all may succeed with the leader as the \
                     only copy"
                );
            }
        }
        Err(error) => {
            tracing::debug!("min.insync.replicas of {topic} is not known: {error}");
            // Keep the claim during the backoff, or the very next batch would repeat the request.
            tokio::time::sleep(core.shared.config.retry_backoff_max).await;
            core.durability_cache.release_check(&topic);
        }
    }
}

fn wall_clock() -> WallMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Producer").field("waiting", &self.waiting()).finish_non_exhaustive()
    }
}
