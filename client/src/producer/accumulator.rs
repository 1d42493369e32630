//! The record accumulator: queued and in-flight batches, sequence numbers and deadlines. It is a state
//! machine without I/O or a clock, driven by the sender task.
//!
//! Retries preserve the order within a partition. With idempotence, up to `max.in.flight` batches are in
//! flight once the first has been stored, and failed batches are resent one at a time, oldest first. Without
//! idempotence one batch per partition is in flight, except with acks=0, which never resends.
//!
//! ```text
//! append ──► open ──► full ──► in_flight ──► delivered or failed (completion.rs)
//!             │                 ▲   │  ▲
//!             └── linger.ms ────┘   ▼  │
//!                                 to_retry
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use minikafka_model::batch::{HEADER_BYTES, ProducerStamp};
use minikafka_model::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, Uuid, WallMs};
use tokio::time::Instant;

use super::batch::{Batch, Order};
use super::delivery::{BatchResult, Delivery, Outcome};
use super::failure::{Attempt, AttemptOutcome, GaveUp, LastKnown, Persisted, ProduceError};
use super::line::Line;
use super::meters::Meters;
use super::partitioner::{Backlog, Sticky};
use super::retry_log::{LogLine, ROUTINE_WAIT, RetryLog};
use super::rules::Rules;
use crate::error::Error;
use crate::metadata::{ClusterView, TopicView};
use crate::metrics::Metrics;
use crate::record::Record;

/// How many of a producer's latest batches a leader remembers per partition, to recognize their retries.
const DEDUPLICATED_BATCHES: usize = 5;

/// The producer id and epoch under which an idempotent producer numbers its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

impl Identity {
    pub(super) fn of(stamp: ProducerStamp) -> Identity {
        Identity { id: stamp.id, epoch: stamp.epoch }
    }

    /// The same id in the next epoch, or `None` if the epochs are used up and a new id is needed.
    pub(super) fn with_next_epoch(self) -> Option<Identity> {
        let epoch = self.epoch.0.checked_add(1)?;
        Some(Identity { id: self.id, epoch: ProducerEpoch(epoch) })
    }
}

/// How many records were delivered, and how many were not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CloseReport {
    /// Records that are stored (with acks=0: that were sent).
    pub delivered: u64,
    /// Records whose delivery failed.
    pub failed: u64,
    /// Records abandoned when the close timeout expired. Their errors report whether they may be stored.
    pub given_up: u64,
}

/// The batches of one partition.
#[derive(Debug)]
pub(super) struct Queue {
    /// The batch that accepts new records.
    pub(super) open: Option<Batch>,
    /// Closed batches that have not been sent.
    pub(super) full: VecDeque<Batch>,
    /// Batches awaiting a retry, oldest first.
    pub(super) to_retry: VecDeque<Batch>,
    /// Batches awaiting a response.
    pub(super) in_flight: Vec<InFlight>,
    /// The topic's id as of the last call of `Accumulator::plan`, or zero if it is unknown.
    pub(super) topic_id: Uuid,
    /// The producer id and epoch of this partition's sequences.
    pub(super) identity: Option<Identity>,
    /// The sequence number to assign to the first record of the next batch.
    pub(super) next_sequence: Sequence,
    /// The last [`DEDUPLICATED_BATCHES`] batches that were given sequences, oldest first.
    recently_sequenced: VecDeque<Order>,
    /// Whether the leader has stored a batch under this producer id and epoch. Until then it accepts any
    /// sequence as the first, so it would not notice reordered batches, and only one may be in flight.
    pub(super) established: bool,
    /// The size of the last batch, used to preallocate the next.
    last_batch_size: usize,
    /// Whether a batch with sequence numbers has failed since the last epoch bump, which may leave a gap.
    pub(super) has_lost_batch: bool,
    /// The sequences have a gap. They restart in a new epoch once nothing is in flight.
    pub(super) needs_epoch_bump: bool,
}

/// What is kept of a batch while a broker's worker task owns it, so that it can still time out.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) order: Order,
    /// The number of records.
    pub(super) count: u32,
    /// Bytes of `buffer.memory` that it holds.
    reserved: usize,
    pub(super) created: Instant,
    pub(super) outcome: Arc<Outcome>,
}

/// A Produce request to be sent, with at most one batch per partition.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) broker: BrokerId,
    pub(crate) batches: Vec<Batch>,
    /// The earliest delivery deadline of the batches.
    pub(crate) deadline: Instant,
}

/// The actions for the sender to perform.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) jobs: Vec<Job>,
    /// When to plan again, because a linger time, a backoff or a delivery timeout ends.
    pub(crate) wake_at: Option<Instant>,
    /// A batch is waiting for a leader.
    pub(crate) needs_leader: bool,
    /// A batch is waiting for a producer id.
    pub(crate) needs_identity: bool,
    /// Bytes of buffer memory that became free.
    pub(crate) released: usize,
    /// Whether any batch expired.
    pub(crate) expired: bool,
}

impl Plan {
    fn wake_no_later_than(&mut self, moment: Instant) {
        self.wake_at = Some(self.wake_at.map_or(moment, |planned| planned.min(moment)));
    }
}

/// Which batch of a queue is ready to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BatchSource {
    Retry,
    Full,
    Open,
}

/// Identifies a partition's queue. The partition comes first, so that a lookup compares few topic names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueKey {
    partition: PartitionIndex,
    pub(super) topic: Arc<str>,
}

impl QueueKey {
    pub(super) fn of(batch: &Batch) -> QueueKey {
        QueueKey { partition: batch.partition, topic: batch.topic.clone() }
    }
}

impl fmt::Display for QueueKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A batch that may be sent to its leader, and where it is queued.
struct ReadyBatch {
    leader: BrokerId,
    order: Order,
    key: QueueKey,
    next: BatchSource,
}

/// All queued and in-flight batches.
#[derive(Debug)]
pub(crate) struct Accumulator {
    pub(super) rules: Rules,
    pub(super) queues: BTreeMap<QueueKey, Queue>,
    /// The producer id and its latest epoch. `None` without idempotence, and while an id is awaited.
    pub(super) identity: Option<Identity>,
    /// The last InitProducerId error.
    pub(super) identity_error: Option<Error>,
    /// The partitioner for records that may go to any partition.
    pub(super) sticky: Sticky,
    /// The number that the next new batch gets, in whichever partition. The first is 1.
    next_batch_number: u64,
    /// Empty unless the producer waits in line.
    pub(super) line: Line,
    /// A lower bound on when the timeouts of incomplete batches have started. It lets `expire` skip most scans.
    oldest: Option<Instant>,
    /// The number of the newest batch at the last flush. Batches up to this number ignore `linger.ms`.
    flush_upto: Option<u64>,
    /// The number of requests in flight to each broker.
    pub(super) in_flight: BTreeMap<BrokerId, usize>,
    /// The batches that have neither been delivered nor failed. A flush waits for them.
    pub(super) unresolved: BTreeSet<Order>,
    /// The record counts since the producer was started.
    pub(super) report: CloseReport,
    pub(super) meters: Meters,
    pub(super) retry_log: RetryLog,
    /// The first failed delivery, which rules out the commit of a transaction.
    pub(super) first_failure: Option<ProduceError>,
    /// The topics that meet `require.min.insync.replicas`, as checked by `min_isr.rs`. The batches of other
    /// topics are held back. `None` if that key is not set.
    pub(super) strong_topics: Option<BTreeSet<Arc<str>>>,
    /// The effective `min.insync.replicas` by topic, and when it was requested. It is used in error messages.
    pub(super) min_isr: BTreeMap<Arc<str>, (u16, Instant)>,
    /// When the cached metadata was requested.
    pub(super) metadata_requested: Option<Instant>,
}

impl Accumulator {
    pub(crate) fn new(rules: Rules) -> Accumulator {
        Accumulator {
            rules,
            queues: BTreeMap::new(),
            identity: None,
            identity_error: None,
            sticky: Sticky::default(),
            next_batch_number: 1,
            line: Line::default(),
            oldest: None,
            flush_upto: None,
            in_flight: BTreeMap::new(),
            unresolved: BTreeSet::new(),
            report: CloseReport::default(),
            meters: Meters::default(),
            retry_log: RetryLog::default(),
            first_failure: None,
            strong_topics: None,
            min_isr: BTreeMap::new(),
            metadata_requested: None,
        }
    }

    /// Appends a record of up to `size` bytes to the open batch. Calls `now` only for a new batch.
    ///
    /// Returns the record's delivery and whether to wake the sender, which must send a batch that became full
    /// and set the linger timer for a new one.
    pub(crate) fn append(
        &mut self,
        record: &Record,
        partition: PartitionIndex,
        timestamp: WallMs,
        size: usize,
        now: impl FnOnce() -> Instant,
    ) -> (Delivery, bool) {
        let batch_size = self.rules.batch_size_for(size);
        let key = QueueKey { partition, topic: record.topic.clone() };
        let queue = self.queues.entry(key).or_insert_with(Queue::new);
        let mut wake_sender = false;

        if let Some(open) = queue.open.take_if(|open| open.size() + size > batch_size) {
            queue.close_batch(open);
            wake_sender = true;
        }

        wake_sender |= queue.open.is_none();
        let open = queue.open.get_or_insert_with(|| {
            let order = Order { number: self.next_batch_number, first_record: 0 };
            self.next_batch_number += 1;
            self.unresolved.insert(order);

            // Preallocate an eighth more than the previous batch has needed.
            let expected_size = (queue.last_batch_size + queue.last_batch_size / 8).min(batch_size);
            let capacity = expected_size.max(HEADER_BYTES + size);
            Batch::new(record.topic.clone(), partition, order, now(), capacity)
        });
        let delivery = open.push(record, timestamp, size);

        // The batch is full if a record like this one would not fit.
        if open.size() + size > batch_size
            && let Some(open) = queue.open.take()
        {
            queue.close_batch(open);
            wake_sender = true;
        }
        (delivery, wake_sender)
    }

    /// Chooses the partition for a record of `size` bytes that may go to any, such as one without a key.
    pub(crate) fn sticky_partition(
        &mut self,
        record: &Record,
        topic: &TopicView,
        size: usize,
    ) -> PartitionIndex {
        let batch_size = self.rules.batch_size_for(size);
        let backlog = |partition| {
            let queue = self.queues.get(&QueueKey { partition, topic: record.topic.clone() });
            queue.map_or_else(Backlog::default, |queue| Backlog {
                open: queue.open.as_ref().is_some_and(|open| open.size() + size <= batch_size),
                closed: queue.full.len() + queue.to_retry.len(),
            })
        };
        self.sticky.choose(topic, size, batch_size, backlog, |below| fastrand::usize(0..below))
    }

    /// Whether every broker that was written to has as many requests in flight as it may have.
    pub(crate) fn is_saturated(&self) -> bool {
        !self.in_flight.is_empty() && self.in_flight.values().all(|count| *count >= self.rules.max_in_flight)
    }

    /// Ends the linger time of all existing batches. Returns the value to pass to [`Self::is_resolved`].
    pub(crate) fn flush(&mut self) -> Order {
        let latest = self.next_batch_number - 1;
        self.flush_upto = Some(latest);
        // This covers every part into which the latest batch may yet be split.
        Order { number: latest, first_record: u32::MAX }
    }

    /// Whether all batches up to this order have completed.
    pub(crate) fn is_resolved(&self, upto: Order) -> bool {
        self.unresolved.first().is_none_or(|first| *first > upto)
    }

    /// Returns the number of records that have neither been delivered nor failed.
    pub(crate) fn waiting(&self) -> u64 {
        self.queues.values().map(Queue::unresolved_records).sum()
    }

    /// Returns the delivery counts.
    pub(crate) fn report(&self) -> CloseReport {
        self.report
    }

    pub(crate) fn metrics(&mut self, now: Instant) -> Metrics {
        let queued = self
            .queues
            .iter()
            .filter(|(_, queue)| !queue.is_empty())
            .map(|(key, queue)| ((key.partition, key.topic.clone()), queue.reserved_bytes()));
        self.meters.snapshot(&queued.collect(), now)
    }

    /// Returns the lines about retries that are due. The caller logs them once it has released the lock.
    pub(super) fn take_log_lines(&mut self, now: Instant) -> Vec<LogLine> {
        self.retry_log.take_lines(now, |key| self.queues.get(key).is_some_and(|queue| !queue.is_empty()))
    }

    /// Applies the result of InitProducerId.
    pub(crate) fn identify(&mut self, result: Result<Identity, Error>) {
        match result {
            Ok(identity) => {
                self.identity = Some(identity);
                self.identity_error = None;
            }
            Err(error) => self.identity_error = Some(error),
        }
    }

    /// Fails the queued batches of `topic`, or of all topics if it is `None`. `cause` is the error of a
    /// request that they depended on, such as InitProducerId. Returns the bytes of buffer memory freed.
    pub(crate) fn fail_queued(
        &mut self,
        topic: Option<&str>,
        why: &GaveUp,
        cause: Option<&Error>,
        view: &ClusterView,
    ) -> usize {
        let queues = self.queues.iter_mut().filter(|(key, _)| topic.is_none_or(|topic| *key.topic == *topic));
        let queued = Vec::from_iter(queues.flat_map(|(_, queue)| queue.drain_queued()));

        for batch in &queued {
            if let Some(error) = cause {
                batch.outcome.add_attempt(Attempt::ended_now(None, AttemptOutcome::NotSent(error.clone())));
            }
            self.fail(batch, why.clone(), view);
        }
        queued.iter().map(|batch| batch.reserved).sum()
    }

    /// Fails the expired batches and plans at most one request per broker. Call it again until the plan has
    /// no jobs or the brokers are saturated. `short_of_memory` means that a `send` is waiting for buffer
    /// memory.
    pub(crate) fn plan(&mut self, view: &ClusterView, now: Instant, short_of_memory: bool) -> Plan {
        let mut plan = Plan::default();

        let unresolved_before = self.unresolved.len();
        plan.released += self.expire(view, now);
        plan.expired = self.unresolved.len() < unresolved_before;
        if !self.unresolved.is_empty() {
            plan.wake_at = self.oldest.map(|oldest| oldest + self.rules.delivery_timeout);
        }

        let mut ready = self.ready_batches(view, now, short_of_memory, &mut plan);
        ready.sort_unstable_by_key(|batch| (batch.leader, batch.order));
        for same_leader in ready.chunk_by(|a, b| a.leader == b.leader) {
            plan.jobs.extend(self.fill_request(same_leader[0].leader, same_leader));
        }
        plan
    }

    /// Finds the batch, if any, that each partition may send now. It first performs a partition's pending
    /// epoch bump. If a batch must wait for a timer, a producer id or a leader, it records that in `plan`.
    fn ready_batches(
        &mut self,
        view: &ClusterView,
        now: Instant,
        short_of_memory: bool,
        plan: &mut Plan,
    ) -> Vec<ReadyBatch> {
        let rules = &self.rules;
        let mut ready = Vec::new();
        for (key, queue) in &mut self.queues {
            queue.maybe_bump_epoch(&mut self.identity);
            if queue.is_empty() {
                continue;
            }
            if let Some(topic) = view.topic(&key.topic) {
                queue.update_topic_id(topic);
            }

            let find_leader = || view.leader(&key.topic, key.partition).map(|leader| leader.id);
            let next = queue.next_to_send(rules, self.flush_upto, now, find_leader, short_of_memory, plan);
            let Some(next) = next else { continue };
            let Some(batch) = queue.peek(next) else { continue };

            let is_overdue = || now >= batch.created + ROUTINE_WAIT;
            if rules.idempotent && self.identity.is_none() {
                if let Some(error) = &self.identity_error
                    && is_overdue()
                {
                    let attempt = Attempt::ended_now(None, AttemptOutcome::NotSent(error.clone()));
                    self.retry_log.waiting(key, &attempt, now);
                }
                plan.needs_identity = true;
                continue;
            }
            let Some(leader) = find_leader() else {
                let attempt = Attempt::ended_now(None, AttemptOutcome::NoLeader);
                if is_overdue() {
                    self.retry_log.waiting(key, &attempt, now);
                }
                batch.outcome.add_attempt(attempt);
                plan.needs_leader = true;
                continue;
            };

            let awaits_min_isr_check =
                self.strong_topics.as_ref().is_some_and(|strong| !strong.contains(&key.topic));
            let is_saturated = self.in_flight.get(&leader).is_some_and(|count| *count >= rules.max_in_flight);
            if !awaits_min_isr_check && !is_saturated {
                ready.push(ReadyBatch { leader, order: batch.order, key: key.clone(), next });
            }
        }
        ready
    }

    /// Moves a broker's ready batches, oldest first, into a request of up to `max.request.size`, and counts
    /// it as in flight. Returns `None` if there is no batch.
    fn fill_request(&mut self, broker: BrokerId, ready: &[ReadyBatch]) -> Option<Job> {
        let mut batches: Vec<Batch> = Vec::with_capacity(ready.len());
        let mut bytes = 0;
        for candidate in ready {
            let Some(queue) = self.queues.get_mut(&candidate.key) else { continue };
            let Some(size) = queue.peek(candidate.next).map(Batch::size) else { continue };
            // The first batch is taken whatever its size, or it would never be sent.
            if bytes > 0 && bytes + size > self.rules.max_request_size {
                break;
            }

            bytes += size;
            if let Some(mut batch) = queue.take(candidate.next) {
                queue.begin_attempt(&mut batch, broker, self.identity);
                batches.push(batch);
            }
        }

        let oldest = batches.iter().map(|batch| self.line.timeout_start(batch.order, batch.created)).min()?;
        let deadline = oldest + self.rules.delivery_timeout;
        *self.in_flight.entry(broker).or_default() += 1;
        Some(Job { broker, batches, deadline })
    }

    /// Fails batches older than `delivery.timeout.ms` and returns the bytes of buffer memory freed.
    fn expire(&mut self, view: &ClusterView, now: Instant) -> usize {
        let timeout = self.rules.delivery_timeout;
        if self.oldest.is_some_and(|oldest| oldest + timeout > now) {
            return 0;
        }
        let is_expired = |order, created| self.line.timeout_start(order, created) + timeout <= now;

        let mut queued: Vec<Batch> = Vec::new();
        let mut in_flight: Vec<FailedBatch> = Vec::new();
        for (key, queue) in &mut self.queues {
            for batches in [&mut queue.to_retry, &mut queue.full] {
                let count = batches.iter().take_while(|batch| is_expired(batch.order, batch.created)).count();
                queued.extend(batches.drain(..count));
            }
            queued.extend(queue.open.take_if(|batch| is_expired(batch.order, batch.created)));
            for sent in &queue.in_flight {
                if is_expired(sent.order, sent.created) && !sent.outcome.is_settled() {
                    in_flight.push(FailedBatch::in_flight(key, sent));
                }
            }
        }

        for batch in &queued {
            self.expire_queued(batch, view);
        }
        for batch in &in_flight {
            self.expire_in_flight(batch, view);
        }

        self.find_oldest();
        queued.iter().map(|batch| batch.reserved).sum()
    }

    pub(super) fn find_oldest(&mut self) {
        self.oldest = self.queues.values().filter_map(|queue| queue.oldest(&self.line)).min();
    }

    /// Fails a batch that timed out in its queue. If it was never attempted, its error says whether it was
    /// waiting for a producer id or for the topic's `min.insync.replicas`.
    fn expire_queued(&mut self, batch: &Batch, view: &ClusterView) {
        let awaits_min_isr_check =
            self.strong_topics.as_ref().is_some_and(|strong| !strong.contains(&batch.topic));
        let check_timed_out = awaits_min_isr_check.then(|| Error::TimedOut {
            what: format!("fetching min.insync.replicas of topic {}", batch.topic),
            after: self.rules.delivery_timeout,
            last: None,
        });
        if batch.outcome.history().is_empty()
            && let Some(error) = self.identity_error.clone().or(check_timed_out)
        {
            batch.outcome.add_attempt(Attempt::ended_now(None, AttemptOutcome::NotSent(error)));
        }
        self.fail(batch, GaveUp::Deadline { limit: self.rules.delivery_timeout }, view);
    }

    /// Fails a batch that timed out in flight. It stays in `Queue::in_flight` until its request completes,
    /// which updates the sequences and frees the memory.
    fn expire_in_flight(&mut self, batch: &FailedBatch, view: &ClusterView) {
        let limit = self.rules.delivery_timeout;
        let leader = view.partition(&batch.topic, batch.partition).and_then(|known| known.leader);
        let timed_out = |what: &str| Error::TimedOut { what: what.to_owned(), after: limit, last: None };

        let was_sent = batch.outcome.give_up();
        let outcome = if was_sent {
            AttemptOutcome::NoAnswer(timed_out("the Produce response"))
        } else {
            AttemptOutcome::NotSent(timed_out("connecting to the leader"))
        };
        batch.outcome.add_attempt(Attempt::ended_now(leader, outcome));
        self.fail_deliveries(batch, GaveUp::Deadline { limit }, view);
    }

    /// Lets the next batch reuse the sequences of a failed one, but only if the failed batch was definitely
    /// not stored. If it was stored, the leader could mistake the next batch for its duplicate, and drop it.
    pub(super) fn reclaim_sequences_if_not_stored(&mut self, batch: &Batch) {
        if batch.outcome.history().persisted() == Persisted::No
            && let Some(queue) = self.queues.get_mut(&QueueKey::of(batch))
        {
            queue.reclaim_sequences(batch);
        }
    }

    /// Fails a batch and reclaims its sequences if that is safe. The caller releases its buffer memory.
    pub(super) fn fail(&mut self, batch: &Batch, why: GaveUp, view: &ClusterView) {
        if let Some(queue) = self.queues.get_mut(&QueueKey::of(batch)) {
            queue.has_lost_batch |= batch.stamp.is_some();
        }
        self.reclaim_sequences_if_not_stored(batch);
        self.fail_deliveries(&FailedBatch::batch(batch), why, view);
    }

    /// Resolves a batch's deliveries with an error and counts its records, unless it already has a result.
    fn fail_deliveries(&mut self, batch: &FailedBatch, why: GaveUp, view: &ClusterView) {
        let FailedBatch { topic, partition, order, count, outcome } = batch;
        let min_isr = self.min_isr.get(topic).copied();
        let state = LastKnown::of(view, self.metadata_requested, topic, *partition, min_isr);
        let is_closing = why == GaveUp::Closed;
        let error = ProduceError::new(topic.clone(), *partition, why, outcome.history(), state);
        self.first_failure.get_or_insert_with(|| error.clone());

        let is_first_result = outcome.complete(BatchResult::Failed(error));
        if is_first_result {
            let counter = if is_closing { &mut self.report.given_up } else { &mut self.report.failed };
            *counter += u64::from(*count);
            self.meters.of(topic, *partition).errors += u64::from(*count);
        }
        self.unresolved.remove(order);
    }

    /// Fails all incomplete batches because the producer is closed.
    pub(crate) fn close(&mut self, view: &ClusterView) {
        let mut incomplete: Vec<FailedBatch> = Vec::new();
        for (key, queue) in &mut self.queues {
            for sent in queue.in_flight.drain(..) {
                let was_sent = sent.outcome.give_up();
                let outcome = if was_sent {
                    AttemptOutcome::NoAnswer(Error::Closed)
                } else {
                    AttemptOutcome::NotSent(Error::Closed)
                };
                let leader = view.partition(&key.topic, key.partition).and_then(|known| known.leader);
                sent.outcome.add_attempt(Attempt::ended_now(leader, outcome));
                incomplete.push(FailedBatch::in_flight(key, &sent));
            }
            incomplete.extend(queue.drain_queued().map(|batch| FailedBatch::batch(&batch)));
        }

        for batch in &incomplete {
            self.fail_deliveries(batch, GaveUp::Closed, view);
        }
    }
}

/// The details needed to fail a batch, whether it is queued or in flight.
struct FailedBatch {
    topic: Arc<str>,
    partition: PartitionIndex,
    order: Order,
    count: u32,
    outcome: Arc<Outcome>,
}

impl FailedBatch {
    fn batch(batch: &Batch) -> FailedBatch {
        let Batch { topic, partition, order, outcome, .. } = batch;
        FailedBatch {
            topic: topic.clone(),
            partition: *partition,
            order: *order,
            count: batch.count(),
            outcome: outcome.clone(),
        }
    }

    fn in_flight(key: &QueueKey, sent: &InFlight) -> FailedBatch {
        FailedBatch {
            topic: key.topic.clone(),
            partition: key.partition,
            order: sent.order,
            count: sent.count,
            outcome: sent.outcome.clone(),
        }
    }
}

impl Queue {
    fn new() -> Queue {
        Queue {
            open: None,
            full: VecDeque::new(),
            to_retry: VecDeque::new(),
            in_flight: Vec::new(),
            topic_id: Uuid::ZERO,
            identity: None,
            next_sequence: Sequence(0),
            recently_sequenced: VecDeque::new(),
            established: false,
            last_batch_size: 0,
            has_lost_batch: false,
            needs_epoch_bump: false,
        }
    }

    /// Notes the topic's current id. If it has changed, the queue is no longer `established`: the leader of a
    /// recreated topic knows no sequence of this producer, and accepts any as the first.
    fn update_topic_id(&mut self, topic: &TopicView) {
        let id = topic.id.map_or(Uuid::ZERO, |TopicId(id)| id);
        if id != self.topic_id {
            self.established = false;
        }
        self.topic_id = id;
    }

    /// Marks a batch as in flight to `broker`. A retry keeps its sequences, by which the leader recognizes a
    /// duplicate.
    fn begin_attempt(&mut self, batch: &mut Batch, broker: BrokerId, producer: Option<Identity>) {
        if batch.stamp.is_none()
            && let Some(producer) = producer
        {
            self.assign_sequences(batch, producer);
        }

        batch.topic_id = self.topic_id;
        batch.attempts += 1;
        if batch.last_broker == Some(broker) {
            batch.attempts_at_last_broker += 1;
        } else {
            batch.last_broker = Some(broker);
            batch.attempts_at_last_broker = 1;
        }
        batch.outcome.begin_attempt();
        batch.not_before = None;

        self.in_flight.push(InFlight {
            order: batch.order,
            count: batch.count(),
            reserved: batch.reserved,
            created: batch.created,
            outcome: batch.outcome.clone(),
        });
    }

    /// Gives a batch the partition's next sequences, one for each record.
    fn assign_sequences(&mut self, batch: &mut Batch, producer: Identity) {
        // A partition stays in its epoch, even if another partition has bumped the producer's since.
        let Identity { id, epoch } = *self.identity.get_or_insert(producer);
        batch.stamp = Some(ProducerStamp { id, epoch, sequence: self.next_sequence });
        // The record count always fits an `i32`.
        self.next_sequence = self.next_sequence.plus(batch.count().cast_signed());

        if self.recently_sequenced.len() == DEDUPLICATED_BATCHES {
            self.recently_sequenced.pop_front();
        }
        self.recently_sequenced.push_back(batch.order);
    }

    /// Rewinds the next sequence to the start of a failed batch, if no later sequences were assigned. That
    /// avoids a gap, which would require an epoch bump.
    pub(super) fn reclaim_sequences(&mut self, batch: &Batch) {
        if let Some(stamp) = batch.stamp
            && self.identity == Some(Identity::of(stamp))
            && stamp.sequence.plus(batch.count().cast_signed()) == self.next_sequence
        {
            self.next_sequence = stamp.sequence;
        }
    }

    /// After a gap, restarts the sequences in a new epoch once nothing is in flight. An idempotent producer
    /// may bump its epoch locally (KIP-360).
    fn maybe_bump_epoch(&mut self, producer: &mut Option<Identity>) {
        if !self.needs_epoch_bump || !self.in_flight.is_empty() {
            return;
        }
        self.needs_epoch_bump = false;
        self.has_lost_batch = false;

        // Bump the producer's epoch only if this partition is still in it. Otherwise another partition has
        // bumped it already, and this one simply moves to that epoch.
        if self.identity == *producer {
            *producer = producer.and_then(Identity::with_next_epoch);
            if let Some(Identity { id, epoch }) = *producer {
                tracing::info!("producer {id}: resetting sequences in epoch {epoch}");
            }
        }

        self.identity = *producer;
        self.next_sequence = Sequence(0);
        self.recently_sequenced.clear();
        self.established = false;
        for batch in &mut self.to_retry {
            batch.stamp = None;
        }
    }

    /// Returns which batch may be sent, if any. If a batch waits only for its backoff or linger time, this
    /// sets a wake-up time in `plan`.
    fn next_to_send(
        &self,
        rules: &Rules,
        flush_upto: Option<u64>,
        now: Instant,
        find_leader: impl FnOnce() -> Option<BrokerId>,
        short_of_memory: bool,
        plan: &mut Plan,
    ) -> Option<BatchSource> {
        if self.needs_epoch_bump {
            return None;
        }

        // Retries go first and one at a time, which preserves the order.
        if let Some(retry) = self.to_retry.front() {
            if !self.in_flight.is_empty() {
                return None;
            }
            // A new leader is tried without a backoff.
            let leader_changed = find_leader().is_some_and(|leader| Some(leader) != retry.last_broker);
            if let Some(backoff_end) = retry.not_before
                && backoff_end > now
                && !leader_changed
            {
                plan.wake_no_later_than(backoff_end);
                return None;
            }
            return Some(BatchSource::Retry);
        }

        let max_in_flight = if rules.pipelines(self.established) { rules.max_in_flight } else { 1 };
        if self.in_flight.len() >= max_in_flight || self.would_exceed_deduplication_window() {
            return None;
        }
        if !self.full.is_empty() {
            return Some(BatchSource::Full);
        }

        let open = self.open.as_ref()?;
        let linger_end = open.created + rules.linger;
        let is_flushed = flush_upto.is_some_and(|upto| open.order.number <= upto);
        if linger_end <= now || short_of_memory || is_flushed {
            return Some(BatchSource::Open);
        }
        plan.wake_no_later_than(linger_end);
        None
    }

    fn peek(&self, next: BatchSource) -> Option<&Batch> {
        match next {
            BatchSource::Retry => self.to_retry.front(),
            BatchSource::Full => self.full.front(),
            BatchSource::Open => self.open.as_ref(),
        }
    }

    fn take(&mut self, next: BatchSource) -> Option<Batch> {
        match next {
            BatchSource::Retry => self.to_retry.pop_front(),
            BatchSource::Full => self.full.pop_front(),
            BatchSource::Open => self.open.take(),
        }
    }

    /// Removes all batches that are not in flight, oldest first.
    fn drain_queued(&mut self) -> impl Iterator<Item = Batch> {
        self.to_retry.drain(..).chain(self.full.drain(..)).chain(self.open.take())
    }

    /// Inserts a batch among those that await a retry, in send order.
    pub(super) fn insert_retry(&mut self, batch: Batch) {
        let position = self.to_retry.partition_point(|other| other.order < batch.order);
        self.to_retry.insert(position, batch);
    }

    /// Whether no batch is queued or in flight.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none() && self.full.is_empty() && self.to_retry.is_empty() && self.in_flight.is_empty()
    }

    /// The number of records without a result. A batch that timed out in flight has its result already.
    fn unresolved_records(&self) -> u64 {
        let queued = self.to_retry.iter().chain(&self.full).chain(&self.open);
        let queued_records: u64 = queued.map(|batch| u64::from(batch.count())).sum();

        let in_flight = self.in_flight.iter().filter(|sent| !sent.outcome.is_settled());
        let in_flight_records: u64 = in_flight.map(|sent| u64::from(sent.count)).sum();
        queued_records + in_flight_records
    }

    fn reserved_bytes(&self) -> u64 {
        let queued = self.to_retry.iter().chain(&self.full).chain(&self.open).map(|batch| batch.reserved);
        queued.chain(self.in_flight.iter().map(|sent| sent.reserved)).sum::<usize>() as u64
    }

    /// Whether one more batch would push one that is still in flight out of the five that the leader
    /// remembers for deduplication. Limiting the number in flight is not enough:
    ///
    /// 1. The old leader replicates batch A, but is slow to respond that it no longer leads.
    /// 2. The new leader stores five more batches, one after the other, and so forgets A.
    /// 3. It refuses the retry of A as out of order, and A is stored a second time in the next epoch.
    fn would_exceed_deduplication_window(&self) -> bool {
        self.recently_sequenced.len() == DEDUPLICATED_BATCHES
            && self.in_flight.iter().any(|sent| sent.order <= self.recently_sequenced[0])
    }

    /// Closes a batch to further records.
    fn close_batch(&mut self, batch: Batch) {
        self.last_batch_size = batch.size();
        self.full.push_back(batch);
    }

    /// The creation time of the oldest incomplete batch.
    fn oldest(&self, line: &Line) -> Option<Instant> {
        let waiting = self.to_retry.front().into_iter().chain(self.full.front()).chain(&self.open);
        let unsettled = self.in_flight.iter().filter(|sent| !sent.outcome.is_settled());
        let waiting = waiting.map(|batch| line.timeout_start(batch.order, batch.created));
        waiting.chain(unsettled.map(|sent| line.timeout_start(sent.order, sent.created))).min()
    }
}
