//! The record accumulator: queued and in-flight batches, sequence numbers and deadlines. It is a state
//! machine without I/O or a clock, driven by the sender task.
//!
//! Retries preserve the order within a partition. With idempotence, up to `max.in.flight` batches are in
//! flight once the first has been stored, and failed batches are resent one at a time, oldest first. Without
//! idempotence one batch per partition is in flight, except with acks=0, which never resends.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::SystemTime;

use minikafka_model::batch::{HEADER_BYTES, ProducerStamp};
use minikafka_model::{BrokerId, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMs};
use tokio::time::Instant;

use super::batch::{Batch, Order};
use super::delivery::{BatchResult, Delivery, Outcome};
use super::failure::{Attempt, AttemptOutcome, GaveUp, PartitionState, Persisted, ProduceError};
use super::partitioner::{Backlog, Sticky};
use super::rules::Rules;
use crate::error::Error;
use crate::metadata::{ClusterView, TopicView};
use crate::record::Record;

/// A leader recognizes the retry of only this many of a producer's latest batches.
const DEDUPLICATED_BATCHES: usize = 5;

/// Id and epoch of an idempotent producer.
pub(crate) type Identity = (ProducerId, ProducerEpoch);

/// How many records were delivered, and how many were not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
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
    pub(super) again: VecDeque<Batch>,
    /// Batches awaiting a response.
    pub(super) in_flight: Vec<InFlight>,
    /// The producer id and epoch of this partition's sequences.
    pub(super) identity: Option<Identity>,
    pub(super) next_sequence: Sequence,
    /// The last [`DEDUPLICATED_BATCHES`] that got their sequences, oldest first.
    latest: VecDeque<Order>,
    /// Whether a batch was stored under this identity. Until then the leader accepts any first sequence, so
    /// pipelined batches could be reordered.
    pub(super) established: bool,
    /// The size of the last batch, used to preallocate the next.
    usual_size: usize,
    /// The sequences have a gap. They restart in a new epoch once nothing is in flight.
    pub(super) raise_epoch: bool,
}

/// The record of an in-flight batch.
#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) order: Order,
    pub(super) count: u32,
    pub(super) created: Instant,
    pub(super) outcome: Arc<Outcome>,
}

/// A request to be sent.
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
    /// The next wake-up time.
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

/// Which batch of a queue is ready to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Again,
    Full,
    Open,
}

/// The partition comes first, so that a lookup compares few names.
type QueueKey = (PartitionIndex, Arc<str>);

/// A ready batch: its leader, its order, its partition and its location in the queue.
type Candidate = (BrokerId, Order, QueueKey, Next);

/// All queued and in-flight batches.
#[derive(Debug)]
pub(crate) struct Accumulator {
    pub(super) rules: Rules,
    pub(super) queues: BTreeMap<QueueKey, Queue>,
    pub(super) identity: Option<Identity>,
    /// The last InitProducerId error.
    pub(super) identity_error: Option<Error>,
    sticky: Sticky,
    next_order: u64,
    /// A lower bound on the creation time of incomplete batches. It spares most searches for expired ones.
    oldest: Option<Instant>,
    /// Batches up to this order do not linger.
    flush_upto: Option<u64>,
    pub(super) in_flight: BTreeMap<BrokerId, usize>,
    pub(super) unresolved: BTreeSet<Order>,
    pub(super) report: CloseReport,
    /// The first failed delivery, which rules out the commit of a transaction.
    pub(super) first_failure: Option<ProduceError>,
    pub(super) min_isr: BTreeMap<Arc<str>, u16>,
}

impl Accumulator {
    pub(crate) fn new(rules: Rules) -> Accumulator {
        Accumulator {
            rules,
            queues: BTreeMap::new(),
            identity: None,
            identity_error: None,
            sticky: Sticky::default(),
            next_order: 1,
            oldest: None,
            flush_upto: None,
            in_flight: BTreeMap::new(),
            unresolved: BTreeSet::new(),
            report: CloseReport::default(),
            first_failure: None,
            min_isr: BTreeMap::new(),
        }
    }

    /// Appends a record. Returns its delivery and whether to wake the sender. Calls `now` only for a new
    /// batch.
    pub(crate) fn append(
        &mut self,
        record: &Record,
        partition: PartitionIndex,
        timestamp: WallMs,
        size: usize,
        now: impl FnOnce() -> Instant,
    ) -> (Delivery, bool) {
        let batch_size = self.rules.batch_size;
        let queue = self.queues.entry((partition, record.topic.clone())).or_insert_with(Queue::new);
        let mut wake_sender = false;
        if let Some(open) = queue.open.take_if(|open| open.size() + size > batch_size) {
            queue.close_batch(open);
            wake_sender = true;
        }
        let open = queue.open.get_or_insert_with(|| {
            let order = (self.next_order, 0);
            self.next_order += 1;
            self.unresolved.insert(order);
            wake_sender = true;
            let capacity = (queue.usual_size + queue.usual_size / 8).min(batch_size).max(HEADER_BYTES + size);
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

    /// Chooses the partition for a record of `size` bytes that has neither a partition nor a key.
    pub(crate) fn sticky_partition(
        &mut self,
        record: &Record,
        topic: &TopicView,
        size: usize,
    ) -> PartitionIndex {
        let batch_size = self.rules.batch_size;
        let backlog = |partition| {
            let queue = self.queues.get(&(partition, record.topic.clone()));
            queue.map_or_else(Backlog::default, |queue| Backlog {
                open: queue.open.as_ref().is_some_and(|open| open.size() + size <= batch_size),
                closed: queue.full.len() + queue.again.len(),
            })
        };
        self.sticky.choose(topic, size, batch_size, backlog, |below| fastrand::usize(0..below))
    }

    /// Whether every broker that was written to has as many requests in flight as it may have.
    pub(crate) fn is_saturated(&self) -> bool {
        !self.in_flight.is_empty() && self.in_flight.values().all(|count| *count >= self.rules.max_in_flight)
    }

    /// Makes all queued batches ready and returns the order to wait for.
    pub(crate) fn flush(&mut self) -> Order {
        let upto = self.next_order - 1;
        self.flush_upto = Some(upto);
        (upto, u32::MAX)
    }

    /// Whether all batches up to this order have completed.
    pub(crate) fn is_resolved(&self, upto: Order) -> bool {
        self.unresolved.first().is_none_or(|first| *first > upto)
    }

    /// Returns the number of records that have neither been delivered nor failed.
    pub(crate) fn waiting(&self) -> u64 {
        let count = |batch: &Batch| u64::from(batch.count());
        let queues = self.queues.values().map(|queue| {
            let batches = queue.again.iter().chain(&queue.full).chain(&queue.open).map(count).sum::<u64>();
            let under_way = queue.in_flight.iter().filter(|flight| !flight.outcome.is_settled());
            batches + under_way.map(|flight| u64::from(flight.count)).sum::<u64>()
        });
        queues.sum()
    }

    /// Returns the delivery counts.
    pub(crate) fn report(&self) -> CloseReport {
        self.report
    }

    /// Stores a topic's effective min ISR for error messages.
    pub(crate) fn durability(&mut self, topic: &str, min_isr: u16) {
        self.min_isr.insert(topic.into(), min_isr);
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

    /// Fails the queued batches because no producer id can be had. Returns the bytes of memory freed.
    pub(crate) fn fail_queued(&mut self, error: &Error, view: &ClusterView) -> usize {
        let mut queued = Vec::new();
        for queue in self.queues.values_mut() {
            queued.extend(queue.again.drain(..).chain(queue.full.drain(..)).chain(queue.open.take()));
        }
        for batch in &queued {
            let outcome = AttemptOutcome::NotSent(error.clone());
            batch.outcome.note(Attempt { at: SystemTime::now(), broker: None, outcome });
            self.fail(batch, GaveUp::Refused, view);
        }
        queued.iter().map(|batch| batch.reserved).sum()
    }

    /// Plans at most one request per broker. Repeat it until it has no jobs or the brokers are saturated.
    pub(crate) fn plan(&mut self, view: &ClusterView, now: Instant, short_of_memory: bool) -> Plan {
        let mut plan = Plan::default();
        let waiting = self.unresolved.len();
        plan.released += self.expire(view, now);
        plan.wake_at = self
            .oldest
            .filter(|_| !self.unresolved.is_empty())
            .map(|oldest| oldest + self.rules.delivery_timeout);
        plan.expired = self.unresolved.len() < waiting;
        let mut candidates: Vec<Candidate> = Vec::new();
        for (key, queue) in &mut self.queues {
            raise_epoch(queue, &mut self.identity);
            let leader = || view.leader(&key.1, key.0).map(|leader| leader.id);
            let rules = &self.rules;
            let Some(next) = next_of(queue, rules, self.flush_upto, now, leader, short_of_memory, &mut plan)
            else {
                continue;
            };
            let Some(batch) = peek(queue, next) else { continue };
            if self.rules.idempotent && self.identity.is_none() {
                plan.needs_identity = true;
                continue;
            }
            match leader() {
                Some(leader) if self.in_flight.get(&leader) >= Some(&self.rules.max_in_flight) => {}
                Some(leader) => candidates.push((leader, batch.order, key.clone(), next)),
                None => {
                    let outcome = AttemptOutcome::NoLeader;
                    batch.outcome.note(Attempt { at: SystemTime::now(), broker: None, outcome });
                    plan.needs_leader = true;
                }
            }
        }
        candidates.sort_unstable_by_key(|(leader, order, ..)| (*leader, *order));
        for candidates in candidates.chunk_by(|a, b| a.0 == b.0) {
            plan.jobs.extend(self.fill(candidates[0].0, candidates));
        }
        plan
    }

    /// Fills a request for one broker, oldest batches first.
    fn fill(&mut self, broker: BrokerId, candidates: &[Candidate]) -> Option<Job> {
        let mut batches: Vec<Batch> = Vec::with_capacity(candidates.len());
        let mut bytes = 0;
        for &(_, _, ref key, next) in candidates {
            let Some(queue) = self.queues.get_mut(key) else { continue };
            let Some(size) = peek(queue, next).map(Batch::size) else { continue };
            if bytes > 0 && bytes + size > self.rules.max_request_size {
                break;
            }
            bytes += size;
            let taken = match next {
                Next::Again => queue.again.pop_front(),
                Next::Full => queue.full.pop_front(),
                Next::Open => queue.open.take(),
            };
            if let Some(batch) = taken {
                batches.push(begin(queue, batch, broker, self.identity));
            }
        }
        let deadline = batches.iter().map(|batch| batch.created).min()? + self.rules.delivery_timeout;
        *self.in_flight.entry(broker).or_default() += 1;
        Some(Job { broker, batches, deadline })
    }

    /// Fails batches older than `delivery.timeout.ms` and returns the bytes of buffer memory freed.
    fn expire(&mut self, view: &ClusterView, now: Instant) -> usize {
        let timeout = self.rules.delivery_timeout;
        let expired = |created: Instant| created + timeout <= now;
        if self.oldest.is_some_and(|oldest| !expired(oldest)) {
            return 0;
        }
        let why = GaveUp::Deadline { limit: self.rules.delivery_timeout };
        let is_late = |batch: &Batch| expired(batch.created);
        let mut late: Vec<Batch> = Vec::new();
        let mut under_way: Vec<FailedBatch> = Vec::new();
        for ((partition, topic), queue) in &mut self.queues {
            for batches in [&mut queue.again, &mut queue.full] {
                let count = batches.iter().take_while(|batch| is_late(batch)).count();
                late.extend(batches.drain(..count));
            }
            late.extend(queue.open.take_if(|batch| is_late(batch)));
            // In-flight batches fail now. Their responses later update the sequences and free the memory.
            let flights = queue.in_flight.iter().filter(|flight| expired(flight.created));
            under_way.extend(
                flights
                    .filter(|flight| !flight.outcome.is_settled())
                    .map(|flight| FailedBatch::in_flight(topic, *partition, flight)),
            );
        }
        for batch in &late {
            if batch.outcome.history().is_empty()
                && let Some(error) = self.identity_error.clone()
            {
                let outcome = AttemptOutcome::NotSent(error);
                batch.outcome.note(Attempt { at: SystemTime::now(), broker: None, outcome });
            }
            self.fail(batch, why.clone(), view);
        }
        for failing in &under_way {
            let broker = view.partition(&failing.topic, failing.partition).and_then(|known| known.leader);
            let after = self.rules.delivery_timeout;
            let waited = |what: &str| Error::TimedOut { what: what.to_owned(), after, last: None };
            let outcome = if failing.outcome.give_up() {
                AttemptOutcome::NoAnswer(waited("the Produce response"))
            } else {
                AttemptOutcome::NotSent(waited("connecting to the leader"))
            };
            failing.outcome.note(Attempt { at: SystemTime::now(), broker, outcome });
            self.fail_batch(failing, why.clone(), view);
        }
        self.oldest = self.queues.values().filter_map(Queue::oldest).min();
        late.iter().map(|batch| batch.reserved).sum()
    }

    pub(super) fn state_of(
        &self,
        view: &ClusterView,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<PartitionState> {
        PartitionState::of(view, topic, partition, self.min_isr.get(topic).copied())
    }

    /// Reclaims the sequences of a batch that was definitely not stored.
    pub(super) fn take_back_sequences(&mut self, batch: &Batch) {
        if batch.outcome.history().persisted() == Persisted::No
            && let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone()))
        {
            reclaim_sequences(queue, batch);
        }
    }

    /// Fails a batch and reclaims its sequences if that leaves no gap.
    pub(super) fn fail(&mut self, batch: &Batch, why: GaveUp, view: &ClusterView) {
        self.take_back_sequences(batch);
        self.fail_batch(&FailedBatch::batch(batch), why, view);
    }

    fn fail_batch(&mut self, failing: &FailedBatch, why: GaveUp, view: &ClusterView) {
        let FailedBatch { topic, partition, order, count, outcome } = failing;
        let state = self.state_of(view, topic, *partition);
        let closed = why == GaveUp::Closed;
        let error = ProduceError::new(topic.clone(), *partition, why, outcome.history(), state);
        self.first_failure.get_or_insert_with(|| error.clone());
        if outcome.complete(BatchResult::Failed(error)) {
            let counter = if closed { &mut self.report.given_up } else { &mut self.report.failed };
            *counter += u64::from(*count);
        }
        self.unresolved.remove(order);
    }

    /// Fails all incomplete batches because the producer is closed.
    pub(crate) fn close(&mut self, view: &ClusterView) {
        let mut left: Vec<FailedBatch> = Vec::new();
        for ((partition, topic), queue) in &mut self.queues {
            for flight in queue.in_flight.drain(..) {
                let is_sent = flight.outcome.give_up();
                let why = if is_sent { AttemptOutcome::NoAnswer } else { AttemptOutcome::NotSent };
                let outcome = why(Error::Closed);
                let broker = view.partition(topic, *partition).and_then(|known| known.leader);
                flight.outcome.note(Attempt { at: SystemTime::now(), broker, outcome });
                left.push(FailedBatch::in_flight(topic, *partition, &flight));
            }
            let waiting = queue.again.drain(..).chain(queue.full.drain(..)).chain(queue.open.take());
            left.extend(waiting.map(|batch| FailedBatch::batch(&batch)));
        }
        for failing in &left {
            self.fail_batch(failing, GaveUp::Closed, view);
        }
    }
}

/// The details needed to fail a batch.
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

    fn in_flight(topic: &Arc<str>, partition: PartitionIndex, flight: &InFlight) -> FailedBatch {
        let InFlight { order, count, outcome, .. } = flight;
        FailedBatch {
            topic: topic.clone(),
            partition,
            order: *order,
            count: *count,
            outcome: outcome.clone(),
        }
    }
}

/// Marks a batch as in flight and assigns sequences if needed.
fn begin(queue: &mut Queue, mut batch: Batch, broker: BrokerId, identity: Option<Identity>) -> Batch {
    if batch.stamp.is_none()
        && let Some(identity) = identity
    {
        let (id, epoch) = *queue.identity.get_or_insert(identity);
        batch.stamp = Some(ProducerStamp { id, epoch, sequence: queue.next_sequence });
        // The record count always fits an `i32`.
        queue.next_sequence = queue.next_sequence.plus(batch.count().cast_signed());
        if queue.latest.len() == DEDUPLICATED_BATCHES {
            queue.latest.pop_front();
        }
        queue.latest.push_back(batch.order);
    }
    batch.tries += 1;
    batch.tries_there = if batch.tried == Some(broker) { batch.tries_there + 1 } else { 1 };
    batch.tried = Some(broker);
    batch.outcome.begin_attempt();
    batch.not_before = None;
    queue.in_flight.push(InFlight {
        order: batch.order,
        count: batch.count(),
        created: batch.created,
        outcome: batch.outcome.clone(),
    });
    batch
}

/// Reclaims a failed batch's sequences if no later ones were assigned.
pub(super) fn reclaim_sequences(queue: &mut Queue, batch: &Batch) {
    if let Some(stamp) = batch.stamp
        && queue.identity == Some((stamp.id, stamp.epoch))
        && stamp.sequence.plus(batch.count().cast_signed()) == queue.next_sequence
    {
        queue.next_sequence = stamp.sequence;
    }
}

/// Restarts the sequences in the next epoch once nothing is in flight. An idempotent producer may bump its
/// epoch locally (KIP-360).
fn raise_epoch(queue: &mut Queue, identity: &mut Option<Identity>) {
    if !queue.raise_epoch || !queue.in_flight.is_empty() {
        return;
    }
    queue.raise_epoch = false;
    if queue.identity == *identity {
        *identity =
            identity.and_then(|(id, epoch)| epoch.0.checked_add(1).map(|next| (id, ProducerEpoch(next))));
        if let Some((id, epoch)) = identity {
            tracing::info!("producer {id}: resetting sequences in epoch {epoch}");
        }
    }
    queue.identity = *identity;
    queue.next_sequence = Sequence(0);
    queue.latest.clear();
    queue.established = false;
    queue.again.iter_mut().for_each(|batch| batch.stamp = None);
}

/// Returns the queue's ready batch, if any, and updates the plan's wake-up time.
fn next_of(
    queue: &Queue,
    rules: &Rules,
    flush_upto: Option<u64>,
    now: Instant,
    leader: impl FnOnce() -> Option<BrokerId>,
    short_of_memory: bool,
    plan: &mut Plan,
) -> Option<Next> {
    let mut wake =
        |moment: Instant| plan.wake_at = Some(plan.wake_at.map_or(moment, |known| known.min(moment)));
    if queue.raise_epoch {
        return None;
    }
    if let Some(first) = queue.again.front() {
        if !queue.in_flight.is_empty() {
            return None;
        }
        // Skip the backoff if the leader has changed.
        let leader_changed = leader().is_some_and(|leader| Some(leader) != first.tried);
        return match first.not_before {
            Some(moment) if moment > now && !leader_changed => {
                wake(moment);
                None
            }
            _ => Some(Next::Again),
        };
    }
    let most = if rules.pipelines(queue.established) { rules.max_in_flight } else { 1 };
    if queue.in_flight.len() >= most || queue.would_outrun_retry() {
        return None;
    }
    if !queue.full.is_empty() {
        return Some(Next::Full);
    }
    let open = queue.open.as_ref()?;
    let due = open.created + rules.linger;
    if due <= now || short_of_memory || flush_upto.is_some_and(|upto| open.order.0 <= upto) {
        return Some(Next::Open);
    }
    wake(due);
    None
}

fn peek(queue: &Queue, next: Next) -> Option<&Batch> {
    match next {
        Next::Again => queue.again.front(),
        Next::Full => queue.full.front(),
        Next::Open => queue.open.as_ref(),
    }
}

impl Queue {
    fn new() -> Queue {
        Queue {
            open: None,
            full: VecDeque::new(),
            again: VecDeque::new(),
            in_flight: Vec::new(),
            identity: None,
            next_sequence: Sequence(0),
            latest: VecDeque::new(),
            established: false,
            usual_size: 0,
            raise_epoch: false,
        }
    }

    /// Whether one more batch would make the leader forget one that is still in flight. Counting those is not enough:
    ///
    /// 1. The old leader replicates a batch, but is slow to respond that it no longer leads.
    /// 2. The new leader stores five more, one after the other.
    /// 3. It refuses the retry as out of order, and the batch is stored again in the next epoch.
    fn would_outrun_retry(&self) -> bool {
        self.latest.len() == DEDUPLICATED_BATCHES
            && self.in_flight.iter().any(|flight| flight.order <= self.latest[0])
    }

    /// Closes a batch to further records.
    fn close_batch(&mut self, batch: Batch) {
        self.usual_size = batch.size();
        self.full.push_back(batch);
    }

    /// The creation time of the oldest incomplete batch.
    fn oldest(&self) -> Option<Instant> {
        let waiting = self.again.front().into_iter().chain(self.full.front()).chain(&self.open);
        let unsettled = self.in_flight.iter().filter(|flight| !flight.outcome.is_settled());
        waiting.map(|batch| batch.created).chain(unsettled.map(|flight| flight.created)).min()
    }
}
