//! Appends producers' batches to the leader's log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::StepKind;
use minikafka_model::batch::{Batch, BatchRefusal, Checked, Marker, ProducerStamp};
use minikafka_model::{ErrorCode, Mono, Ticket, TopicPartition, TraceId};
use minikafka_replication::{
    Acks, Effect, NotServed, Produce, ProduceDone, ProduceRefusal, Produced, Replica, TransactionRefusal,
    VerificationGuard, WriteMarker, Written,
};
use tokio::sync::oneshot;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;
use crate::partition::Partition;

/// A client's batch for one partition.
pub(crate) struct Write {
    /// It was validated without the lock, but its error is reported under the lock so that errors keep Kafka's
    /// precedence.
    pub(crate) batch: Result<Batch<Checked>, BatchRefusal>,
    pub(crate) acks: Acks,
    pub(crate) timeout: Duration,
}

/// What metrics and traces need of a [`Write`] after the replica has taken its batch.
struct Received {
    ticket: Ticket,
    trace: Option<TraceId>,
    records: i32,
    bytes: usize,
}

/// The replica's response to a write, and the receiver of its result if it waits.
struct Attempt(Result<Produced, TransactionRefusal>, Option<oneshot::Receiver<ProduceDone>>);

impl From<Attempt> for WriteStart {
    fn from(attempt: Attempt) -> WriteStart {
        WriteStart::Done(match attempt {
            Attempt(_, Some(receiver)) => return WriteStart::Waiting(receiver),
            Attempt(Ok(Produced::Done(written) | Produced::Waiting(written)), _) => {
                WriteOutcome::Written(written)
            }
            Attempt(Ok(Produced::Refused(refusal)), _) => WriteOutcome::Refused(refusal),
            Attempt(Err(refusal), _) => WriteOutcome::TransactionRefused(refusal),
        })
    }
}

/// The state of a write after the append attempt.
#[derive(Debug)]
pub(crate) enum WriteStart {
    /// The write has finished.
    Done(WriteOutcome),
    /// The batch is in the log and is waiting for the in-sync replicas.
    Waiting(oneshot::Receiver<ProduceDone>),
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
    /// Takes the guard for a transactional batch, before its coordinator is asked.
    pub(crate) fn begin_verification(
        &self,
        at: TopicPartition,
        stamp: ProducerStamp,
        v2: bool,
    ) -> Result<VerificationGuard, TransactionRefusal> {
        let hosted = self.partitions.get(at).ok_or(TransactionRefusal::NotServed(NotServed::NotLeader))?;
        hosted.lock().replica.begin_verification(stamp, v2)
    }

    /// Appends one batch. `guard` is that of a transactional batch.
    pub(crate) fn write_verified(
        &self,
        hosted: &Arc<Partition>,
        write: Write,
        guard: Option<VerificationGuard>,
    ) -> WriteStart {
        let now = self.clock.now();
        let (produce, received) = self.receive(hosted, now.mono, write);
        let (attempt, effects) = self.append(hosted, |replica, out| {
            self.register(replica.produce_verified(now, produce, guard, out), received.ticket)
        });
        let started = self.record(hosted, &received, attempt);
        self.perform(hosted, effects);
        started
    }

    /// Appends batches that need no guard in order, with one write if the replica accepts them all.
    pub(crate) fn write_all(&self, hosted: &Arc<Partition>, writes: Vec<Write>) -> Vec<WriteStart> {
        let now = self.clock.now();
        let (produces, received): (Vec<_>, Vec<_>) =
            writes.into_iter().map(|write| self.receive(hosted, now.mono, write)).unzip();
        let (attempts, effects) = self.append(hosted, |replica, out| {
            let results = replica.produce_all(now, produces, out).into_iter().zip(&received);
            results.map(|(produced, received)| self.register(produced, received.ticket)).collect::<Vec<_>>()
        });
        let started =
            attempts.into_iter().zip(&received).map(|(attempt, it)| self.record(hosted, it, attempt));
        let started = started.collect();
        self.perform(hosted, effects);
        started
    }

    /// Appends a transaction marker with acks=all.
    pub(crate) fn write_marker(
        &self,
        at: TopicPartition,
        marker: Marker,
        v2: bool,
        timeout: Duration,
    ) -> WriteStart {
        let Some(hosted) = self.partitions.get(at) else { return WriteStart::Done(WriteOutcome::NotHosted) };
        let (now, ticket) = (self.clock.now(), self.purgatory.ticket());
        let write = WriteMarker { marker, v2, acks: Acks::All, ticket, deadline: now.mono.after(timeout) };
        let (attempt, effects) =
            self.append(&hosted, |replica, out| self.register(replica.write_marker(now, write, out), ticket));
        self.perform(&hosted, effects);
        attempt.into()
    }

    fn receive(&self, hosted: &Partition, now: Mono, write: Write) -> (Produce, Received) {
        let (Write { batch, acks, timeout }, ticket) = (write, self.purgatory.ticket());
        let trace = batch.as_ref().ok().and_then(Batch::trace);
        let (records, bytes) =
            batch.as_ref().map_or((0, 0), |batch| (batch.header().count, batch.header().size));
        if let Some(trace) = trace {
            self.diagnostics.tracer.record(hosted, trace, StepKind::Received { bytes, records });
        }
        (
            Produce { batch, acks, ticket, deadline: now.after(timeout) },
            Received { ticket, trace, records, bytes },
        )
    }

    /// Runs an input that appends, and times it for the disk monitor. The caller must perform the effects.
    fn append<T>(
        &self,
        hosted: &Arc<Partition>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>) {
        let started = self.diagnostics.disk.start_append();
        if let Some(delay) = self.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        let output = self.input(hosted, input);
        self.diagnostics.disk.end_append(started);
        output
    }

    /// Call it under the replica's lock, because another thread may complete the write right afterwards.
    fn register(&self, produced: Result<Produced, TransactionRefusal>, ticket: Ticket) -> Attempt {
        let receiver = matches!(produced, Ok(Produced::Waiting(_))).then(|| self.purgatory.write(ticket));
        Attempt(produced, receiver)
    }

    /// Counts and traces an append.
    fn record(&self, hosted: &Partition, received: &Received, attempt: Attempt) -> WriteStart {
        match &attempt.0 {
            Ok(produced) => hosted.traffic.wrote(produced, (received.records, received.bytes)),
            Err(_) => hosted.traffic.writes.one(),
        }
        if let (Some(trace), Ok(produced)) = (received.trace, &attempt.0) {
            self.diagnostics.tracer.record_produce(hosted, trace, produced, received.ticket);
        }
        attempt.into()
    }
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
