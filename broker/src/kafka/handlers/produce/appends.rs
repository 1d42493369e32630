//! Appends the batches of Produce requests, on a network thread for as long as that is cheap.
//!
//! A connection calls [`append_together`] for the requests that have arrived together, and then
//! [`Appends::start`] for each of them in order:
//!
//! ```text
//!               request 1   request 2   request 3
//! partition A      a1          a2          a3       `append_together`: one lock and one disk write
//! partition B                  b2                   `start` of request 2
//! ```
//!
//! A request's *turn* comes when the connection has responded to all earlier requests. That is when Kafka
//! would handle it. A batch that is appended before its request's turn is *early*.
//!
//! If a replica cannot accept an early batch, it hands the batch back instead of failing it, because the
//! cause may be gone by the turn. The batch is then *held*: the request waits for its turn, and tries again.
//! No later request starts on the connection meanwhile, so batches stay in order.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::batch::{CheckRules, CompressionType};
use minikafka_model::{ErrorCode, TopicPartition, WallMs};
use minikafka_replication::Acks;
use tokio::sync::SemaphorePermit;

use super::response::ResponseBuilder;
use super::slot::{Slot, State};
use crate::kafka::batch_budget::{BatchBudget, INLINE_BYTES};
use crate::kafka::offload::{Offload, TIME_SLICE, Work};
use crate::kafka::pipeline::Turn;
use crate::kafka::reply::{CloseReason, Reply};
use crate::partition::Partition;
use crate::replica_manager::{ValidatedWrite, WriteOutcome};

/// How many bytes of a request's refused batches are decompressed on the blocking pool, to find their trace ids.
const OFFLOADED_TRACE_SEARCH_BYTES: usize = 16 << 20;

/// The position of a batch among the requests that append together. Positions sort by partition, and then in
/// request order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BatchPosition {
    at: TopicPartition,
    request: usize,
    slot: usize,
}

/// Appends the batches that several requests have for the same partition in one write, in request order.
///
/// It stops after a time slice, and within a partition at the first expensive or held batch.
/// [`Appends::start`] of each request then appends what is left.
pub(crate) fn append_together(requests: &mut [Appends]) {
    let [first, _, ..] = requests else { return };
    let handler = Arc::clone(&first.builder.handler);
    let positions = positions_by_partition(requests);

    let started = Instant::now();
    let now = handler.clock.wall();
    let shared_partitions = positions.chunk_by(|a, b| a.at == b.at).filter(|positions| positions.len() > 1);
    for (partitions_done, positions) in shared_partitions.enumerate() {
        if partitions_done > 0 && started.elapsed() >= TIME_SLICE {
            break;
        }

        let Some(hosted) = handler.replicas.get(positions[0].at) else { continue };
        // Too many threads are blocked on this partition's lock already. Leave its batches to
        // `Appends::start`, which waits asynchronously.
        if hosted.is_crowded() {
            continue;
        }
        let writes = take_cheap_writes(requests, positions, &hosted, now, started);
        if writes.is_empty() {
            continue;
        }

        let results = handler.replicas.write(&hosted, writes);
        for (position, result) in positions.iter().zip(results) {
            requests[position.request].slots[position.slot].state = result.into();
        }
    }
}

/// Returns the sorted positions of the batches that have passed all checks so far.
fn positions_by_partition(requests: &[Appends]) -> Vec<BatchPosition> {
    let mut positions = Vec::with_capacity(requests.iter().map(|appends| appends.slots.len()).sum());
    for (request, appends) in requests.iter().enumerate() {
        for (index, slot) in appends.slots.iter().enumerate() {
            if let (State::Payload(_), Some(at)) = (&slot.state, slot.at) {
                positions.push(BatchPosition { at, request, slot: index });
            }
        }
    }

    positions.sort_unstable();
    positions
}

/// Validates one partition's batches in order, and takes them out of their slots. Stops at the first batch
/// that is too expensive for a network thread, because later batches must not overtake it.
fn take_cheap_writes(
    requests: &mut [Appends],
    positions: &[BatchPosition],
    hosted: &Partition,
    now: WallMs,
    slice_started: Instant,
) -> Vec<ValidatedWrite> {
    let rules = hosted.settings().rules;
    let mut writes = Vec::with_capacity(positions.len());

    for position in positions {
        let Some(mut write) = requests[position.request].take_write(position.slot, &rules, now) else {
            break;
        };
        // The requests share one `Turn`, which describes the first of them. The others are always early,
        // because the first has no response yet.
        write.is_early |= position.request > 0;
        let is_uncompressed =
            write.batch.as_ref().is_ok_and(|batch| batch.header().compression() == Ok(CompressionType::None));
        writes.push(write);

        // Each request's budget allows a little decompression on this thread. Over many requests that adds
        // up, so the elapsed time is checked too.
        if !is_uncompressed && slice_started.elapsed() >= TIME_SLICE {
            break;
        }
    }
    writes
}

/// Why a request has stopped before its last batch.
enum StopReason {
    /// The time slice is over, or the batch is too expensive for a network thread.
    Busy,
    /// The batch waits for the request's turn, or for its partition to become writable.
    Held(TopicPartition),
}

/// Validates and appends the batches of a request, in order.
pub(crate) struct Appends {
    /// One slot for each partition, in request order.
    pub(super) slots: Vec<Slot>,
    /// The slots before this index have been appended, or have failed.
    next: usize,
    /// The slots before this index have had their timeouts deferred by [`Appends::defer_timeouts`].
    timeouts_deferred_until: usize,
    /// The request's `acks`, or `None` if its value is invalid.
    acks: Option<Acks>,
    /// How many in-sync replicas the producer requires, or 0.
    required_isr: usize,
    timeout: Duration,
    /// How much the request may still decompress.
    budget: BatchBudget,
    builder: ResponseBuilder,
    pub(super) turn: Turn,
}

impl Appends {
    pub(super) fn new(
        slots: Vec<Slot>,
        acks: Option<Acks>,
        required_isr: usize,
        timeout: Duration,
        builder: ResponseBuilder,
        turn: Turn,
    ) -> Appends {
        let size = |slot: &Slot| if let State::Payload(records) = &slot.state { records.len() } else { 0 };
        let budget = BatchBudget::new(slots.iter().map(size).sum());
        Appends {
            slots,
            next: 0,
            timeouts_deferred_until: 0,
            acks,
            required_isr,
            timeout,
            budget,
            builder,
            turn,
        }
    }

    pub(crate) fn has_response(&self) -> bool {
        self.acks != Some(Acks::None)
    }

    /// Appends batches on the current thread until one is expensive or held, or the time slice ends.
    ///
    /// If batches remain, the reply is deferred. It appends them on the blocking pool, one time slice at a
    /// time. At a held batch, it waits until the batch can be written, and then calls this method again.
    pub(crate) fn start(mut self, offload: &Offload) -> Result<Reply, CloseReason> {
        let Err(mut stop_reason) = self.append_for_one_slice(None) else { return self.finish(INLINE_BYTES) };

        let offload = offload.clone();
        Ok(Reply::Deferred(Box::pin(async move {
            loop {
                self.defer_timeouts();
                if let StopReason::Held(at) = stop_reason {
                    self.turn.wait().await;
                    // As in Kafka, this wait has no timeout. A log accepts any sequence number from a
                    // producer that it does not know. If this batch timed out, the producer's next batch
                    // could be appended first, and the retry of this one would be mistaken for a duplicate.
                    self.builder.handler.replicas.until_writable(at).await;
                    return self.start(&offload);
                }

                // Each slice queues for a new permit, so that other connections can run in between.
                let (offloaded, permit) = offload.start(Work::Codec).await;
                match self.append_for_one_slice(Some(permit)) {
                    Ok(()) => return Ok(self.finish(OFFLOADED_TRACE_SEARCH_BYTES)?.holding(offloaded)),
                    Err(next) => stop_reason = next,
                }
            }
        })))
    }

    /// Defers the timeouts of the batches that have been appended so far. A request's timeout starts after
    /// its last append, so its earlier batches must not time out until then.
    fn defer_timeouts(&mut self) {
        for slot in &self.slots[self.timeouts_deferred_until..self.next] {
            if let (State::Waiting(delayed), Some(at)) = (&slot.state, slot.at) {
                self.builder.handler.replicas.defer_timeout(at, delayed);
            }
        }
        self.timeouts_deferred_until = self.next;
    }

    /// Appends from `next` on, for at most a time slice. A `permit` from [`Offload::start`] means that this
    /// runs on the blocking pool. The first batch is then validated even if that is expensive.
    fn append_for_one_slice(&mut self, mut permit: Option<SemaphorePermit<'_>>) -> Result<(), StopReason> {
        let mut slice_started = None;
        while let Some(slot) = self.slots.get(self.next) {
            if slot.state.awaits_append()
                && let Some(at) = slot.at
            {
                let now = Instant::now();
                let slice_end = *slice_started.get_or_insert(now) + TIME_SLICE;
                if now >= slice_end {
                    return Err(StopReason::Busy);
                }

                self.slots[self.next].state = self.append_next(at, permit.take())?;
                if let State::Held(_) = self.slots[self.next].state {
                    return Err(StopReason::Held(at));
                }
            }
            self.next += 1;
        }
        Ok(())
    }

    /// Tries to append the batch of the next slot, and returns its new state. On `Err`, the slot is
    /// unchanged.
    fn append_next(
        &mut self,
        at: TopicPartition,
        permit: Option<SemaphorePermit<'_>>,
    ) -> Result<State, StopReason> {
        const NOT_HOSTED: State = State::Ended(WriteOutcome::NotHosted);
        let slot = &mut self.slots[self.next];
        let handler = &self.builder.handler;
        let is_early = !self.turn.has_come();

        let Some(acks) = self.acks else {
            slot.keep_refused_batch();
            return Ok(State::Failed(ErrorCode::InvalidRequiredAcks, None));
        };
        let Some(hosted) = handler.replicas.get(at) else {
            // This broker may host the replica by the request's turn.
            if is_early {
                return Err(StopReason::Held(at));
            }
            slot.keep_refused_batch();
            return Ok(NOT_HOSTED);
        };
        // Too many threads are blocked on this partition's lock already, so wait asynchronously instead.
        if hosted.is_crowded() {
            return Err(StopReason::Held(at));
        }

        let write = if let State::Payload(records) = &mut slot.state {
            let rules = hosted.settings().rules;
            let now = handler.clock.wall();
            let validated = if permit.is_none() {
                Ok(self.budget.check_inline(records, &rules, now).ok_or(StopReason::Busy)?)
            } else {
                self.budget.check(records, &rules, now)
            };
            if !matches!(validated, Ok(Ok(_))) {
                slot.keep_refused_batch();
            }
            match validated {
                Ok(batch) => {
                    ValidatedWrite::new(batch, acks, self.required_isr, self.timeout, slot.guard, is_early)
                }
                Err(over_budget) => {
                    return Ok(State::Failed(ErrorCode::MessageTooLarge, Some(over_budget.to_string())));
                }
            }
        } else {
            // A held batch is validated already. The caller overwrites the placeholder.
            match std::mem::replace(&mut slot.state, NOT_HOSTED) {
                State::Held(mut write) => {
                    write.is_early = is_early;
                    *write
                }
                final_state => return Ok(final_state),
            }
        };

        // Release the permit before the disk write, or the writes to one slow file could take all permits.
        drop(permit);
        Ok(handler.replicas.write(&hosted, [write]).pop().expect("each write has a result").into())
    }

    /// Validates a slot's batch and takes it. Returns `None` if that is too expensive for a network thread.
    fn take_write(&mut self, slot: usize, rules: &CheckRules, now: WallMs) -> Option<ValidatedWrite> {
        let State::Payload(records) = &mut self.slots[slot].state else { return None };
        let acks = self.acks?;
        let batch = self.budget.check_inline(records, rules, now)?;
        if batch.is_err() {
            self.slots[slot].keep_refused_batch();
        }
        Some(ValidatedWrite::new(
            batch,
            acks,
            self.required_isr,
            self.timeout,
            self.slots[slot].guard,
            !self.turn.has_come(),
        ))
    }

    /// Builds the reply once every batch is appended or has failed. It waits for any unacknowledged batch.
    /// The search for the trace ids of refused batches may decompress `search_bytes`.
    fn finish(self, mut search_bytes: usize) -> Result<Reply, CloseReason> {
        debug_assert!(
            !self.slots.iter().any(|slot| slot.state.awaits_append()),
            "each batch is appended or has failed before the reply"
        );

        let has_response = self.has_response();
        let Appends { mut slots, builder, timeout, .. } = self;
        let responder = builder.responder;
        for slot in &mut slots {
            if let Some(batch) = slot.refused.take() {
                builder.trace_refusal(slot, batch, &mut search_bytes);
            }
        }

        if !has_response {
            return builder.finish_without_response(&slots);
        }
        if slots.iter().any(|slot| matches!(slot.state, State::Waiting(_))) {
            return Ok(responder.later(builder.wait(slots, timeout)));
        }
        responder.now(&builder.response(slots))
    }
}
