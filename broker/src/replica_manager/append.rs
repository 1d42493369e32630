//! Appends producers' batches to the leader's log.
//!
//! ```text
//! ValidatedWrite ──► the replica ──► AppendResult::Done ─────────────────────► WriteOutcome
//!       ▲                            AppendResult::Waiting ──► DelayedWrite ──► WriteOutcome
//!       └─────────────────────────── AppendResult::Held
//! ```
//!
//! The replica's own input and output are `ClientWrite` and `Produced`, in `core/replication/src/produce.rs`.
//!
//! Kafka handles a connection's requests one at a time: a request's *turn* comes when all earlier ones have
//! their responses. To pipeline writes, this broker may append a batch *early*, before its turn. The client
//! must see no difference, which takes two rules:
//!
//! - An early write that the replica would refuse is not failed, because the cause may be gone when its turn
//!   comes. The replica *holds* it: it goes back to the caller, who tries it again in its turn.
//! - A write's timeout counts from its turn, so an early write has only a provisional deadline. If that
//!   passes, the write ends with `ExpiredEarly` instead of a timeout, and the caller makes it wait again with
//!   [`ReplicaManager::resume_write`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::batch::{Batch, BatchRefusal, Checked, Marker, ProducerStamp};
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Offset, Ticket, TopicPartition, TraceId};
use minikafka_replication::{
    Acks, ClientWrite, Effect, NotServed, Produce, ProduceDone, ProduceRefusal, Produced, Replica,
    TransactionRefusal, VerificationGuard, WriteMarker, Written,
};
use tokio::sync::oneshot;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;
use crate::partition::Partition;

/// A client's batch for one partition, ready for its replica.
#[derive(Debug)]
pub(crate) struct ValidatedWrite {
    /// The batch, or why it is invalid. It was validated without the replica's lock, but its error is
    /// reported under the lock so that errors keep Kafka's precedence.
    pub(crate) batch: Result<Batch<Checked>, BatchRefusal>,
    pub(crate) acks: Acks,
    /// How many in-sync replicas the producer requires, or 0.
    required_isr: usize,
    pub(crate) timeout: Duration,
    /// For a transactional batch, the result of [`ReplicaManager::begin_verification`].
    pub(crate) guard: Option<VerificationGuard>,
    /// Whether the connection has yet to respond to earlier requests.
    pub(crate) is_early: bool,
    /// Whether this write was held before. Its arrival is then already in the trace, and is not recorded
    /// again.
    was_held: bool,
}

impl ValidatedWrite {
    pub(crate) fn new(
        batch: Result<Batch<Checked>, BatchRefusal>,
        acks: Acks,
        required_isr: usize,
        timeout: Duration,
        guard: Option<VerificationGuard>,
        is_early: bool,
    ) -> ValidatedWrite {
        ValidatedWrite { batch, acks, required_isr, timeout, guard, is_early, was_held: false }
    }

    /// The trace id of a valid batch.
    pub(crate) fn trace(&self) -> Option<TraceId> {
        self.batch.as_ref().ok().and_then(Batch::trace)
    }
}

/// The fields of a [`ValidatedWrite`] that are still needed after the replica has taken its batch.
struct WriteContext {
    ticket: Ticket,
    trace: Option<TraceId>,
    stamp: Option<ProducerStamp>,
    records: i32,
    bytes: usize,
    required_isr: usize,
    timeout: Duration,
    is_early: bool,
}

impl WriteContext {
    /// Reassembles a write that the replica has not taken, so that the caller can try it again later.
    fn hold(&self, ClientWrite { produce, guard, is_early }: ClientWrite) -> AppendResult {
        let write = ValidatedWrite::new(
            produce.batch,
            produce.acks,
            self.required_isr,
            self.timeout,
            guard,
            is_early,
        );
        AppendResult::Held(Box::new(ValidatedWrite { was_held: true, ..write }))
    }
}

/// A batch that is in the log and waits for the in-sync replicas.
#[derive(Debug)]
pub(crate) struct DelayedWrite {
    /// Receives the result.
    pub(crate) done: oneshot::Receiver<ProduceDone>,
    ticket: Ticket,
    last_offset: Offset,
    required_isr: usize,
    /// The first epoch of the leadership that appended the batch. A later leadership may have replaced it.
    leader_since: LeaderEpoch,
}

/// The result of passing a write to its replica.
#[derive(Debug)]
pub(crate) enum AppendResult {
    /// The write has finished.
    Done(WriteOutcome),
    Waiting(DelayedWrite),
    /// Nothing was appended. Try again in the request's turn, after [`ReplicaManager::until_writable`].
    Held(Box<ValidatedWrite>),
}

impl AppendResult {
    /// `delayed` is set if the replica has made the write wait.
    fn new(produced: Result<Produced, TransactionRefusal>, delayed: Option<DelayedWrite>) -> AppendResult {
        if let Some(delayed) = delayed {
            return AppendResult::Waiting(delayed);
        }

        AppendResult::Done(match produced {
            Ok(Produced::Done(written) | Produced::Waiting(written)) => WriteOutcome::Written(written),
            Ok(Produced::TooFewCopies(written)) => {
                WriteOutcome::Waited(ProduceDone::TooFewAfterAppend(written))
            }
            Ok(Produced::Refused(refusal)) => WriteOutcome::Refused(refusal),
            Err(refusal) => WriteOutcome::TransactionRefused(refusal),
        })
    }
}

/// The result of a write.
#[derive(Debug)]
pub(crate) enum WriteOutcome {
    /// `acks` was satisfied without waiting.
    Written(Written),
    /// The result after waiting for the in-sync replicas.
    Waited(ProduceDone),
    /// Nothing was written.
    Refused(ProduceRefusal),
    /// Nothing was written, because of the state of the transaction.
    TransactionRefused(TransactionRefusal),
    /// This broker hosts no replica of the partition.
    NotHosted,
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteOutcome::Written(_) => f.write_str("it was written"),
            WriteOutcome::Waited(done) => done.fmt(f),
            WriteOutcome::Refused(refusal) => refusal.fmt(f),
            WriteOutcome::TransactionRefused(refusal) => refusal.fmt(f),
            WriteOutcome::NotHosted => f.write_str("this broker hosts no replica of the partition"),
        }
    }
}

impl ReplicaManager {
    /// Starts the verification of a transactional batch, before its coordinator is asked. The returned guard
    /// records the current log position, so that the append can be refused if a marker ends the transaction
    /// in between. `v2` means transaction version 2 (KIP-890).
    pub(crate) async fn begin_verification(
        &self,
        at: TopicPartition,
        stamp: ProducerStamp,
        v2: bool,
    ) -> Result<VerificationGuard, TransactionRefusal> {
        let hosted = self.partitions.get(at).ok_or(TransactionRefusal::NotServed(NotServed::NotLeader))?;
        hosted.until_not_crowded().await;
        let replica = &mut hosted.lock().replica;
        hosted.remember_if_refused(stamp);
        replica.begin_verification(stamp, v2)
    }

    /// Reports a batch that was refused before it reached its replica. See [`Replica::batch_refused`].
    pub(crate) async fn batch_refused(&self, at: TopicPartition, stamp: ProducerStamp) {
        let Some(hosted) = self.partitions.get(at) else { return };
        hosted.until_not_crowded().await;
        let replica = &mut hosted.lock().replica;
        hosted.remember_if_refused(stamp);
        replica.batch_refused(stamp);
    }

    /// Passes a connection's batches to their replica, and returns one result for each. The replica appends
    /// them in order, with one disk write if it can. If it holds one, it holds all later ones too.
    pub(crate) fn write(
        &self,
        hosted: &Arc<Partition>,
        writes: impl IntoIterator<Item = ValidatedWrite>,
    ) -> Vec<AppendResult> {
        let now = self.clock.now();
        let (mut writes, contexts): (Vec<_>, Vec<_>) =
            writes.into_iter().map(|write| self.prepare_write(hosted, now.mono, write)).unzip();

        let (attempts, effects) = self.append(hosted, |replica, out| {
            // Read this before appending. A disk error on a later batch can end the leadership while earlier
            // batches are already waiting, and they must still be registered, because their results are among
            // the effects.
            let leader_since = replica.leader_since();
            let outputs = replica.produce(now, &mut writes, out);
            outputs
                .into_iter()
                .zip(&contexts)
                .map(|(produced, context)| {
                    if let (Ok(Produced::Refused(_)), Some(stamp)) = (&produced, context.stamp) {
                        hosted.remember_if_refused(stamp);
                    }
                    if let Some(trace) = context.trace {
                        let tracer = &self.diagnostics.tracer;
                        tracer.record_produce(
                            hosted,
                            replica,
                            leader_since,
                            trace,
                            &produced,
                            context.ticket,
                        );
                    }
                    let delayed =
                        self.add_to_purgatory_with_timeout(hosted, replica, leader_since, &produced, context);
                    (produced, delayed)
                })
                .collect::<Vec<_>>()
        });

        // The replica has left in `writes` the batches that it did not take.
        let (taken, held) = contexts.split_at(attempts.len());
        debug_assert_eq!(held.len(), writes.len(), "each write is either taken or held: {:?}", hosted.at);
        let mut results = Vec::with_capacity(contexts.len());
        for (context, (produced, delayed)) in taken.iter().zip(attempts) {
            results.push(self.finish_append(hosted, context, produced, delayed));
        }
        for (context, write) in held.iter().zip(writes) {
            results.push(context.hold(write));
        }

        self.perform(hosted, effects);
        results
    }

    /// Waits while the partition's leader writes the checkpoint of a new epoch, or while too many threads
    /// wait for its lock.
    pub(crate) async fn until_writable(&self, at: TopicPartition) {
        let Some(hosted) = self.get(at) else { return };
        hosted.until_not_crowded().await;

        loop {
            // Created before the check, so that a checkpoint that finishes right after it is not missed.
            let written = self.epochs_written.notified();
            let awaits_checkpoint =
                hosted.try_lock().is_some_and(|locked| locked.replica.awaits_epoch_checkpoint());
            if !awaits_checkpoint {
                return;
            }
            written.await;
        }
    }

    /// Makes a waiting write's deadline provisional, so that it ends with `ExpiredEarly` instead of a
    /// timeout. The caller needs this while the same request still has other batches to append.
    pub(crate) fn defer_timeout(&self, at: TopicPartition, write: &DelayedWrite) {
        if let Some(hosted) = self.get(at) {
            hosted.lock().replica.mark_early(write.ticket, write.last_offset);
        }
    }

    /// Lets a write that has expired early wait until a later deadline, under the same ticket. It finishes
    /// at once if it has been committed, or the leadership has ended, in the meantime.
    pub(crate) fn resume_write(
        &self,
        at: TopicPartition,
        expired: &DelayedWrite,
        written: Written,
        deadline: Mono,
    ) -> AppendResult {
        let DelayedWrite { ticket, leader_since, required_isr, .. } = *expired;
        let Some(hosted) = self.get(at) else { return AppendResult::Done(WriteOutcome::NotHosted) };
        let now = self.clock.mono();

        let result = self.with_replica(&hosted, |replica, _| {
            match replica.resume_write(now, leader_since, written, required_isr, ticket, deadline) {
                Some(produced) => {
                    let delayed =
                        self.add_to_purgatory(&hosted, Some(leader_since), &produced, ticket, required_isr);
                    AppendResult::new(Ok(produced), delayed)
                }
                None => AppendResult::Done(WriteOutcome::Waited(ProduceDone::LeadershipLost(written))),
            }
        });

        if let AppendResult::Done(outcome) = &result {
            self.diagnostics.tracer.record_response(&hosted, ticket, outcome.code());
        }
        result
    }

    /// Appends a transaction marker with acks=all.
    pub(crate) fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        v2: bool,
        timeout: Duration,
    ) -> AppendResult {
        let Some(hosted) = self.partitions.get(at) else {
            return AppendResult::Done(WriteOutcome::NotHosted);
        };
        let now = self.clock.now();
        let ticket = self.purgatory.ticket();
        let write = WriteMarker { marker, v2, acks: Acks::All, ticket, deadline: now.mono.after(timeout) };

        let (result, effects) = self.append(&hosted, |replica, out| {
            let produced = replica.write_marker(now, write, out);
            let delayed = produced
                .as_ref()
                .ok()
                .and_then(|it| self.add_to_purgatory(&hosted, replica.leader_since(), it, ticket, 0));
            AppendResult::new(produced, delayed)
        });
        self.perform(&hosted, effects);
        result
    }

    /// Gives a write its ticket, traces its arrival, and splits it into the replica's input and its context.
    fn prepare_write(
        &self,
        hosted: &Partition,
        now: Mono,
        write: ValidatedWrite,
    ) -> (ClientWrite, WriteContext) {
        let trace = write.trace();
        let ValidatedWrite { batch, acks, required_isr, timeout, guard, is_early, was_held } = write;
        let ticket = self.purgatory.ticket();
        let stamp = batch.as_ref().ok().and_then(producer_stamp);
        let records = batch.as_ref().map_or(0, |batch| batch.header().count);
        let bytes = batch.as_ref().map_or(0, |batch| batch.header().size);

        if !was_held && let Some(trace) = trace {
            self.diagnostics.tracer.record_arrival(hosted, trace, bytes, records);
        }

        let produce = Produce { batch, acks, required_isr, ticket, deadline: now.after(timeout) };
        let context = WriteContext { ticket, trace, stamp, records, bytes, required_isr, timeout, is_early };
        (ClientWrite { produce, guard, is_early }, context)
    }

    /// Runs an input that appends, after any injected disk delay. The caller must perform the effects.
    fn append<T>(
        &self,
        hosted: &Arc<Partition>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>) {
        self.diagnostics.disk.apply_injected_delay();
        self.input(hosted, input)
    }

    /// Enters the write in the purgatory if the replica has made it wait. `leader_since` is
    /// [`Replica::leader_since`] at its append.
    ///
    /// Call it under the replica's lock, because another thread may complete the write right afterwards.
    fn add_to_purgatory(
        &self,
        hosted: &Partition,
        leader_since: Option<LeaderEpoch>,
        produced: &Produced,
        ticket: Ticket,
        required_isr: usize,
    ) -> Option<DelayedWrite> {
        let Produced::Waiting(written) = *produced else { return None };

        hosted.write_audit.record_waiting(ticket);
        Some(DelayedWrite {
            done: self.purgatory.write(ticket, hosted.at, written),
            ticket,
            last_offset: written.last_offset,
            required_isr,
            leader_since: leader_since.expect("writes wait only on a leader"),
        })
    }

    /// Enters a client's write in the purgatory, and starts its timeout unless it is early. As in Kafka, the
    /// time of the append does not count: a slow disk would otherwise fail each attempt after storing it.
    fn add_to_purgatory_with_timeout(
        &self,
        hosted: &Partition,
        replica: &mut Replica,
        leader_since: Option<LeaderEpoch>,
        produced: &Result<Produced, TransactionRefusal>,
        context: &WriteContext,
    ) -> Option<DelayedWrite> {
        let produced = produced.as_ref().ok()?;
        if let Produced::Waiting(Written { last_offset, .. }) = *produced
            && !context.is_early
        {
            let deadline = self.clock.mono().after(context.timeout);
            replica.postpone_write(context.ticket, last_offset, deadline);
        }

        self.add_to_purgatory(hosted, leader_since, produced, context.ticket, context.required_isr)
    }

    /// Counts an append, traces its response if that is due, and returns the state of its write.
    fn finish_append(
        &self,
        hosted: &Partition,
        context: &WriteContext,
        produced: Result<Produced, TransactionRefusal>,
        delayed: Option<DelayedWrite>,
    ) -> AppendResult {
        match &produced {
            Ok(produced) => hosted.traffic.wrote(produced, (context.records, context.bytes)),
            Err(_) => hosted.traffic.writes.one(),
        }

        // The append hung for so long that the controller has replaced this replica, and the replica does not
        // know that yet. The next leader may lack the batch, so it must not be acknowledged.
        let result = match produced {
            Ok(Produced::Done(written)) if hosted.is_suspended() => {
                AppendResult::Done(WriteOutcome::Waited(ProduceDone::LeadershipLost(written)))
            }
            produced => AppendResult::new(produced, delayed),
        };

        if let (Some(_), AppendResult::Done(outcome)) = (context.trace, &result) {
            self.diagnostics.tracer.record_response(hosted, context.ticket, outcome.code());
        }
        result
    }
}

/// The batch's producer id, epoch and first sequence. `None` if its producer is not idempotent.
fn producer_stamp(batch: &Batch<Checked>) -> Option<ProducerStamp> {
    let header = batch.header();
    Some(ProducerStamp {
        id: header.producer_id?,
        epoch: header.producer_epoch,
        sequence: header.base_sequence,
    })
}

impl HasErrorCode for WriteOutcome {
    fn code(&self) -> ErrorCode {
        match self {
            WriteOutcome::Written(_) => ErrorCode::None,
            WriteOutcome::Waited(done) => HasErrorCode::code(done),
            WriteOutcome::Refused(refusal) => refusal.code(),
            WriteOutcome::TransactionRefused(refusal) => refusal.code(),
            WriteOutcome::NotHosted => ErrorCode::NotLeaderOrFollower,
        }
    }
}
