//! Appends the batches of Produce requests, on a network thread for as long as that is cheap.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::batch::{CheckRules, CompressionType};
use minikafka_model::{ErrorCode, WallMs};
use minikafka_replication::Acks;

use super::response::ResponseBuilder;
use super::slot::{Slot, State};
use crate::kafka::batch_budget::BatchBudget;
use crate::kafka::offload::{Offload, TIME_SLICE, Work};
use crate::kafka::reply::{CloseReason, Reply};
use crate::replica_manager::{Write, WriteOutcome};

/// Gives each partition that several requests write to one append, in request order. What is left after a time
/// slice, or from an expensive batch on, is appended by [`Appends::start`] of each request in turn.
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
        let Some(hosted) = handler.replicas.get(batches[0].0) else { continue };
        let (rules, mut writes) = (hosted.settings().rules, Vec::with_capacity(batches.len()));
        for &(_, request, slot) in batches {
            let Some(write) = requests[request].take_write(slot, &rules, now) else { break };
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

/// Validates and appends the batches of a request, in order.
pub(crate) struct Appends {
    pub(super) slots: Vec<Slot>,
    /// The slots before this one are done.
    next: usize,
    acks: Option<Acks>,
    timeout: Duration,
    budget: BatchBudget,
    builder: ResponseBuilder,
}

impl Appends {
    pub(super) fn new(
        slots: Vec<Slot>,
        acks: Option<Acks>,
        timeout: Duration,
        builder: ResponseBuilder,
    ) -> Appends {
        let size = |slot: &Slot| if let State::Payload(records, _) = &slot.state { records.len() } else { 0 };
        let budget = BatchBudget::new(slots.iter().map(size).sum());
        Appends { slots, next: 0, acks, timeout, budget, builder }
    }

    pub(crate) fn has_response(&self) -> bool {
        self.acks != Some(Acks::None)
    }

    /// Appends what is cheap, and leaves the network thread for the rest.
    pub(crate) fn start(mut self, offload: &Offload) -> Result<Reply, CloseReason> {
        if self.append_for_one_slice(true) {
            return self.finish();
        }
        let offload = offload.clone();
        Ok(Reply::Deferred(Box::pin(async move {
            loop {
                // Other connections get their turn between two batches.
                let (offloaded, _permit) = offload.start(Work::Codec).await;
                if self.append_for_one_slice(false) {
                    return Ok(self.finish()?.holding(offloaded));
                }
            }
        })))
    }

    /// Returns whether all slots are done.
    fn append_for_one_slice(&mut self, inline: bool) -> bool {
        let mut started = None;
        while let Some(slot) = self.slots.get(self.next) {
            if let State::Payload(..) = slot.state {
                let now = Instant::now();
                if now >= *started.get_or_insert(now) + TIME_SLICE || !self.append_next(inline) {
                    return false;
                }
            }
            self.next += 1;
        }
        true
    }

    /// Returns false if the batch is too expensive to validate `inline`.
    fn append_next(&mut self, inline: bool) -> bool {
        let (slot, handler) = (&mut self.slots[self.next], &self.builder.handler);
        let State::Payload(records, guard) = &mut slot.state else { return true };
        slot.state = match (self.acks, slot.at.and_then(|at| handler.replicas.get(at))) {
            (None, _) => State::Failed(ErrorCode::InvalidRequiredAcks, None),
            (_, None) => State::Ended(WriteOutcome::NotHosted),
            (Some(acks), Some(hosted)) => {
                let (rules, now) = (hosted.settings().rules, handler.clock.wall());
                let validated = if inline {
                    let Some(validated) = self.budget.check_inline(records, &rules, now) else {
                        return false;
                    };
                    Ok(validated)
                } else {
                    self.budget.check(std::mem::take(records), &rules, now)
                };
                match validated.map(|batch| Write { batch, acks, timeout: self.timeout }) {
                    Ok(write) => handler.replicas.write_verified(&hosted, write, *guard).into(),
                    Err(over) => State::Failed(ErrorCode::MessageTooLarge, Some(over.to_string())),
                }
            }
        };
        true
    }

    /// Validates the batch of a slot, unless that is too expensive for a network thread.
    fn take_write(&mut self, slot: usize, rules: &CheckRules, now: WallMs) -> Option<Write> {
        let State::Payload(records, _) = &mut self.slots[slot].state else { return None };
        Some(Write {
            acks: self.acks?,
            timeout: self.timeout,
            batch: self.budget.check_inline(records, rules, now)?,
        })
    }

    fn finish(self) -> Result<Reply, CloseReason> {
        let has_response = self.has_response();
        let Appends { slots, builder, .. } = self;
        let responder = builder.responder;
        if !has_response {
            return builder.finish_without_response(&slots);
        }
        if slots.iter().any(|slot| matches!(slot.state, State::Waiting(_))) {
            return Ok(responder.later(builder.wait(slots)));
        }
        responder.now(&builder.response(slots))
    }
}
