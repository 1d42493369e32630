//! Appends the batches of Produce requests, on a network thread for as long as that is cheap.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::batch::{CheckRules, CompressionType};
use minikafka_model::{ErrorCode, TopicPartition, WallMs};
use minikafka_replication::Acks;
use tokio::sync::SemaphorePermit;

use super::response::ResponseBuilder;
use super::slot::{Slot, State};
use crate::kafka::batch_budget::BatchBudget;
use crate::kafka::offload::{Offload, TIME_SLICE, Work};
use crate::kafka::pipeline::Turn;
use crate::kafka::reply::{CloseReason, Reply};
use crate::replica_manager::{Write, WriteOutcome};

/// Gives each partition that several requests write to one append, in request order. What is left after a time
/// slice, or from an expensive or held batch on, is appended by [`Appends::start`] of each request in order.
pub(crate) fn append_together(requests: &mut [Appends]) {
    let [first, _, ..] = requests else { return };
    let handler = Arc::clone(&first.builder.handler);
    let mut batches = Vec::with_capacity(requests.iter().map(|it| it.slots.len()).sum());
    for (request, appends) in requests.iter().enumerate() {
        let valid = appends.slots.iter().enumerate().filter(|(_, it)| matches!(it.state, State::Payload(..)));
        batches.extend(valid.filter_map(|(slot, it)| Some((it.at?, request, slot))));
    }
    batches.sort_unstable();
    let (started, now) = (Instant::now(), handler.clock.wall());
    let shared = batches.chunk_by(|a, b| a.0 == b.0).filter(|it| it.len() > 1);
    for (_, batches) in
        shared.enumerate().take_while(|(done, _)| *done == 0 || started.elapsed() < TIME_SLICE)
    {
        let Some(hosted) = handler.replicas.get(batches[0].0).filter(|it| !it.is_crowded()) else { continue };
        let (rules, mut writes) = (hosted.settings().rules, Vec::with_capacity(batches.len()));
        for &(_, request, slot) in batches {
            let Some(mut write) = requests[request].take_write(slot, &rules, now) else { break };
            write.is_early |= request > 0;
            // A request may decompress a little on this thread, but many of them add up.
            let is_compressed = write
                .batch
                .as_ref()
                .map_or(true, |it| it.header().compression() != Ok(CompressionType::None));
            writes.push(write);
            if is_compressed && started.elapsed() >= TIME_SLICE {
                break;
            }
        }
        if !writes.is_empty() {
            for (&(_, request, slot), started) in
                batches.iter().zip(handler.replicas.write_all(&hosted, writes))
            {
                requests[request].slots[slot].state = started.into();
            }
        }
    }
}

/// Why a request has stopped before its last batch.
enum Pause {
    /// The time slice is over, or the batch is too expensive for a network thread.
    Busy,
    /// The batch waits for the request's turn, or for the disk of its partition.
    Held(TopicPartition),
}

/// Validates and appends the batches of a request, in order.
pub(crate) struct Appends {
    pub(super) slots: Vec<Slot>,
    /// The slots before this one are done.
    next: usize,
    /// The timeouts of the slots before this one are deferred.
    deferred: usize,
    acks: Option<Acks>,
    timeout: Duration,
    budget: BatchBudget,
    builder: ResponseBuilder,
    pub(super) turn: Turn,
}

impl Appends {
    pub(super) fn new(
        slots: Vec<Slot>,
        acks: Option<Acks>,
        timeout: Duration,
        builder: ResponseBuilder,
        turn: Turn,
    ) -> Appends {
        let size = |slot: &Slot| if let State::Payload(records) = &slot.state { records.len() } else { 0 };
        let budget = BatchBudget::new(slots.iter().map(size).sum());
        Appends { slots, next: 0, deferred: 0, acks, timeout, budget, builder, turn }
    }

    pub(crate) fn has_response(&self) -> bool {
        self.acks != Some(Acks::None)
    }

    /// Appends what is cheap and need not wait, and defers the rest.
    pub(crate) fn start(mut self, offload: &Offload) -> Result<Reply, CloseReason> {
        let Err(mut pause) = self.append_for_one_slice(None) else { return self.finish() };
        let offload = offload.clone();
        Ok(Reply::Deferred(Box::pin(async move {
            loop {
                self.defer_timeouts();
                if let Pause::Held(at) = pause {
                    self.turn.wait().await;
                    // Like Kafka's, this wait has no timeout. If the batch failed, the producer's next one could
                    // become its first in the log, and the retry would pass for a duplicate.
                    self.builder.handler.replicas.until_writable(at).await;
                    return self.start(&offload);
                }
                // Other connections get their turn between two batches.
                let (offloaded, permit) = offload.start(Work::Codec).await;
                match self.append_for_one_slice(Some(permit)) {
                    Ok(()) => return Ok(self.finish()?.holding(offloaded)),
                    Err(next) => pause = next,
                }
            }
        })))
    }

    /// A request's timeout starts after its last append, so the earlier batches must not time out meanwhile.
    fn defer_timeouts(&mut self) {
        for slot in &self.slots[self.deferred..self.next] {
            if let (State::Waiting(delayed), Some(at)) = (&slot.state, slot.at) {
                self.builder.handler.replicas.defer_timeout(at, delayed);
            }
        }
        self.deferred = self.next;
    }

    /// A worker's permit allows one expensive batch.
    fn append_for_one_slice(&mut self, mut permit: Option<SemaphorePermit<'_>>) -> Result<(), Pause> {
        let mut started = None;
        while let Some(slot) = self.slots.get(self.next) {
            if let (State::Payload(_) | State::Held(_), Some(at)) = (&slot.state, slot.at) {
                let now = Instant::now();
                if now >= *started.get_or_insert(now) + TIME_SLICE {
                    return Err(Pause::Busy);
                }
                self.slots[self.next].state = self.append_next(at, permit.take())?;
                if let State::Held(_) = self.slots[self.next].state {
                    return Err(Pause::Held(at));
                }
            }
            self.next += 1;
        }
        Ok(())
    }

    /// Returns the new state of the next slot. After a pause the slot is unchanged.
    fn append_next(
        &mut self,
        at: TopicPartition,
        permit: Option<SemaphorePermit<'_>>,
    ) -> Result<State, Pause> {
        const NOT_HOSTED: State = State::Ended(WriteOutcome::NotHosted);
        let slot = &mut self.slots[self.next];
        let handler = &self.builder.handler;
        let is_early = !self.turn.has_come();
        let Some(acks) = self.acks else { return Ok(State::Failed(ErrorCode::InvalidRequiredAcks, None)) };
        let Some(hosted) = handler.replicas.get(at) else {
            return if is_early { Err(Pause::Held(at)) } else { Ok(NOT_HOSTED) };
        };
        if hosted.is_crowded() {
            return Err(Pause::Held(at));
        }
        let write = if let State::Payload(records) = &mut slot.state {
            let rules = hosted.settings().rules;
            let now = handler.clock.wall();
            let validated = if permit.is_none() {
                Ok(self.budget.check_inline(records, &rules, now).ok_or(Pause::Busy)?)
            } else {
                self.budget.check(std::mem::take(records), &rules, now)
            };
            match validated {
                Ok(batch) => Write::new(batch, acks, self.timeout, is_early),
                Err(over) => return Ok(State::Failed(ErrorCode::MessageTooLarge, Some(over.to_string()))),
            }
        } else {
            match std::mem::replace(&mut slot.state, NOT_HOSTED) {
                State::Held(mut write) => {
                    write.is_early = is_early;
                    *write
                }
                decided => return Ok(decided),
            }
        };
        // Writes that wait for one slow file must not occupy all workers.
        drop(permit);
        Ok(handler.replicas.write_verified(&hosted, write, slot.guard).into())
    }

    /// Validates the batch of a slot, unless that is too expensive for a network thread.
    fn take_write(&mut self, slot: usize, rules: &CheckRules, now: WallMs) -> Option<Write> {
        let State::Payload(records) = &mut self.slots[slot].state else { return None };
        let acks = self.acks?;
        let batch = self.budget.check_inline(records, rules, now)?;
        Some(Write::new(batch, acks, self.timeout, !self.turn.has_come()))
    }

    fn finish(self) -> Result<Reply, CloseReason> {
        let has_response = self.has_response();
        let Appends { slots, builder, timeout, .. } = self;
        let responder = builder.responder;
        if !has_response {
            return builder.finish_without_response(&slots);
        }
        if slots.iter().any(|slot| matches!(slot.state, State::Waiting(_))) {
            return Ok(responder.later(builder.wait(slots, timeout)));
        }
        responder.now(&builder.response(slots))
    }
}
