//! Handles produce results: completes, retries or fails each batch.

use std::time::{Duration, SystemTime};

use minikafka_model::{BrokerId, ErrorCode, Offset, WallMs};
use tokio::time::Instant;

use super::accumulator::{Accumulator, Queue, reclaim_sequences};
use super::batch::Batch;
use super::delivery::BatchResult;
use super::failure::{Attempt, AttemptOutcome, GaveUp};
use crate::config::Acks;
use crate::error::{BrokerError, Error, is_retriable, refreshes_metadata};
use crate::metadata::ClusterView;

/// The backoff is divided by this after a leader change.
const ELECTION_PART: u32 = 8;

/// The result of sending one batch.
#[derive(Debug, Clone)]
pub(crate) enum BatchResponse {
    /// The batch was stored.
    Stored {
        /// Offset of its first record, unless acks=0.
        base: Option<Offset>,
        /// The broker's timestamp, with `LogAppendTime`.
        append_time: Option<WallMs>,
    },
    /// The batch was rejected. A base offset means that it was appended before the error.
    Refused {
        /// The error.
        error: BrokerError,
        /// The base offset in the response.
        base: Option<Offset>,
    },
    /// The request was sent, but no response arrived.
    NoAnswer(Error),
    /// It was not sent.
    NotSent(Error),
    /// The records could not be encoded.
    Unsendable(String),
}

/// A completed request.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) broker: BrokerId,
    pub(crate) batches: Vec<(Batch, BatchResponse)>,
}

/// The effects of a completed request.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Settled {
    /// The cached metadata may be stale.
    pub(crate) refresh: bool,
    /// Bytes of buffer memory that became free.
    pub(crate) released: usize,
}

/// What to do with a batch that was not stored.
enum RetryDecision {
    Again { pause: bool },
    Split,
    GiveUp(GaveUp),
}

impl Accumulator {
    /// Handles a completed request.
    pub(crate) fn complete(&mut self, done: Done, view: &ClusterView, now: Instant) -> Settled {
        if let Some(count) = self.in_flight.get_mut(&done.broker) {
            *count = count.saturating_sub(1);
        }
        let mut settled = Settled::default();
        // No batch of the request is in flight any more, whatever its result.
        for (batch, _) in &done.batches {
            if let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone())) {
                queue.in_flight.retain(|flight| flight.order != batch.order);
            }
        }
        for (batch, reported) in done.batches {
            self.complete_batch(done.broker, batch, reported, view, now, &mut settled);
        }
        settled
    }

    fn complete_batch(
        &mut self,
        broker: BrokerId,
        mut batch: Batch,
        reported: BatchResponse,
        view: &ClusterView,
        now: Instant,
        settled: &mut Settled,
    ) {
        let outcome = match reported {
            BatchResponse::Stored { base, append_time } => {
                if self.rules.acks == Acks::None {
                    self.fail_overtaken(&batch, view, settled);
                }
                return self.stored(&batch, BatchResult::Stored { base, append_time }, settled);
            }
            BatchResponse::Refused { error, .. } if error.code == ErrorCode::DuplicateSequenceNumber => {
                return self.stored(&batch, BatchResult::Stored { base: None, append_time: None }, settled);
            }
            BatchResponse::Refused { error, base } => {
                let may_be_stored = base.is_some() || appended_before(error.code);
                AttemptOutcome::Refused { error, may_be_stored }
            }
            BatchResponse::NoAnswer(error) => AttemptOutcome::NoAnswer(error),
            BatchResponse::NotSent(error) => AttemptOutcome::NotSent(error),
            BatchResponse::Unsendable(reason) => {
                settled.released += batch.reserved;
                self.fail(&batch, GaveUp::Unsendable(reason), view);
                return;
            }
        };
        settled.refresh |= match &outcome {
            AttemptOutcome::Refused { error, .. } => refreshes_metadata(error.code),
            _ => true,
        };
        let retry_decision = self.retry_decision(&mut batch, &outcome);
        let pause_for = self.pause_after(&batch, &outcome);
        batch.outcome.note(Attempt { at: SystemTime::now(), broker: Some(broker), outcome });
        match retry_decision {
            // The batch expired in flight and keeps that result.
            _ if batch.outcome.is_settled() => {
                settled.released += batch.reserved;
                self.take_back_sequences(&batch);
            }
            RetryDecision::Again { pause } => {
                batch.not_before = pause.then(|| now + pause_for);
                self.put_back(batch);
            }
            RetryDecision::Split => self.split(batch, view, settled),
            RetryDecision::GiveUp(why) => {
                settled.released += batch.reserved;
                self.fail(&batch, why, view);
            }
        }
    }

    /// Without sequences, a batch that found no connection cannot be sent once a later one has found one.
    fn fail_overtaken(&mut self, sent: &Batch, view: &ClusterView, settled: &mut Settled) {
        let Some(queue) = self.queues.get_mut(&(sent.partition, sent.topic.clone())) else { return };
        let count = queue.again.partition_point(|it| it.order < sent.order);
        let overtaken: Vec<Batch> = queue.again.drain(..count).collect();
        for batch in overtaken {
            settled.released += batch.reserved;
            self.fail(&batch, GaveUp::Retries, view);
        }
    }

    /// The backoff, which grows with consecutive failures at the same broker.
    fn pause_after(&self, batch: &Batch, outcome: &AttemptOutcome) -> Duration {
        let pause = self.rules.backoff.pause(batch.tries_there.saturating_sub(1));
        // An election or a transaction marker usually reaches all brokers within milliseconds.
        let clears_soon = matches!(outcome, AttemptOutcome::Refused { error, .. }
            if matches!(error.code, ErrorCode::NotLeaderOrFollower | ErrorCode::ConcurrentTransactions));
        // Retrying sooner must not mean giving up sooner, as it would with few `retries`.
        let short = pause / ELECTION_PART;
        let retries_left = self.rules.retries.saturating_sub(batch.tries);
        if clears_soon && short.saturating_mul(retries_left) >= self.rules.delivery_timeout {
            short
        } else {
            pause
        }
    }

    fn stored(&mut self, batch: &Batch, verdict: BatchResult, settled: &mut Settled) {
        settled.released += batch.reserved;
        if batch.outcome.complete(verdict) {
            self.report.delivered += u64::from(batch.count());
        }
        self.unresolved.remove(&batch.order);
        let stamp = batch.stamp.map(|stamp| (stamp.id, stamp.epoch));
        if let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone()))
            && stamp.is_some()
            && queue.identity == stamp
        {
            queue.established = true;
        }
    }

    /// As in the Java client, neither a split nor a wait for a connection uses up a retry.
    fn retry_decision(&mut self, batch: &mut Batch, outcome: &AttemptOutcome) -> RetryDecision {
        let error = match outcome {
            AttemptOutcome::Refused { error, .. }
                if matches!(error.code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
                    && batch.count() > 1 =>
            {
                return RetryDecision::Split;
            }
            AttemptOutcome::Refused { error, .. } => Some(error),
            AttemptOutcome::NotSent(error) if error.is_retriable() && self.rules.retries > 0 => {
                batch.tries -= 1;
                return RetryDecision::Again { pause: true };
            }
            AttemptOutcome::NotSent(Error::Unsupported { .. }) => {
                return RetryDecision::GiveUp(GaveUp::Refused);
            }
            _ => None,
        };
        if self.rules.acks == Acks::None {
            // The outcome of the earlier attempt cannot be determined.
            return RetryDecision::GiveUp(GaveUp::Retries);
        }
        if batch.tries > self.rules.retries {
            return RetryDecision::GiveUp(if self.rules.retries == 0 {
                GaveUp::Refused
            } else {
                GaveUp::Retries
            });
        }
        let Some(error) = error else { return RetryDecision::Again { pause: true } };
        match error.code {
            ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::UnknownProducerId
                if batch.stamp.is_some() =>
            {
                self.out_of_order(batch)
            }
            code if is_retriable(code) => RetryDecision::Again { pause: true },
            _ => RetryDecision::GiveUp(GaveUp::Refused),
        }
    }

    /// Handles a sequence gap. If earlier batches await a retry, they will fill it. Otherwise no later batch
    /// of this epoch can be stored, so the sequences must restart. In a transaction, that takes an abort.
    fn out_of_order(&mut self, batch: &Batch) -> RetryDecision {
        let again = RetryDecision::Again { pause: false };
        let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone())) else { return again };
        let stamp = batch.stamp.map(|stamp| (stamp.id, stamp.epoch));
        let earlier = queue.again.iter().map(|other| other.order);
        let earlier = earlier.chain(queue.in_flight.iter().map(|flight| flight.order));
        if stamp == queue.identity && earlier.min().is_none_or(|first| first > batch.order) {
            if self.rules.transactions.is_some() {
                return RetryDecision::GiveUp(GaveUp::Refused);
            }
            queue.raise_epoch = true;
        }
        again
    }

    fn put_back(&mut self, batch: Batch) {
        if let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone())) {
            insert(queue, batch);
        }
    }

    /// Splits an oversized batch and queues both halves.
    fn split(&mut self, mut batch: Batch, view: &ClusterView, settled: &mut Settled) {
        let Some(mut halves) = batch.split(self.rules.compression) else {
            settled.released += batch.reserved;
            self.fail(&batch, GaveUp::Refused, view);
            return;
        };
        tracing::info!("{}-{}: splitting a batch that was too large", batch.topic, batch.partition);
        let Some(queue) = self.queues.get_mut(&(batch.partition, batch.topic.clone())) else { return };
        if let Some(mut stamp) = batch.stamp.filter(|_| self.rules.transactions.is_some()) {
            // A transaction cannot restart its sequences, so the halves keep those of the batch.
            for half in &mut halves {
                half.stamp = Some(stamp);
                stamp.sequence = stamp.sequence.plus(half.count().cast_signed());
            }
        } else {
            reclaim_sequences(queue, &batch);
        }
        self.unresolved.remove(&batch.order);
        let outcomes = [halves[0].outcome.clone(), halves[1].outcome.clone()];
        for half in halves {
            self.unresolved.insert(half.order);
            insert(queue, half);
        }
        batch.outcome.complete(BatchResult::Split { at: batch.count() / 2, halves: outcomes });
    }
}

/// Inserts a batch into the retry queue in send order.
fn insert(queue: &mut Queue, batch: Batch) {
    let at = queue.again.partition_point(|other| other.order < batch.order);
    queue.again.insert(at, batch);
}

/// Whether a leader can return this code after appending the batch.
fn appended_before(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::UnknownServerError
            | ErrorCode::KafkaStorageError
            | ErrorCode::NetworkException
    )
}
