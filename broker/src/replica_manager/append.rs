//! Appends producers' batches to the leader's log.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use minikafka_explain::StepKind;
use minikafka_model::batch::{Batch, BatchRefusal, Checked, Marker, ProducerStamp};
use minikafka_model::{ErrorCode, Mono, Ticket, TopicPartition};
use minikafka_replication::{
    Acks, NotServed, Produce, ProduceDone, ProduceRefusal, Produced, TransactionRefusal, VerificationGuard,
    WriteMarker, Written,
};
use tokio::sync::oneshot;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;
use crate::partition::Partition;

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

    /// Appends one batch. It was validated without the lock, but its error is reported under the lock so that
    /// errors keep Kafka's precedence.
    pub(crate) fn write_verified(
        &self,
        hosted: &Arc<Partition>,
        batch: Result<Batch<Checked>, BatchRefusal>,
        acks: Acks,
        timeout: Duration,
        guard: Option<VerificationGuard>,
    ) -> WriteStart {
        let now = self.clock.now();
        let started = self.start_append();
        let ticket = self.purgatory.ticket();
        let receiver = (acks != Acks::None).then(|| self.purgatory.write(ticket));
        let trace = batch.as_ref().ok().and_then(Batch::trace);
        let size = batch.as_ref().map_or((0, 0), |batch| (batch.header().count, batch.header().size));
        if let Some(trace) = trace {
            self.diagnostics.tracer.record(
                hosted,
                trace,
                StepKind::Received { bytes: size.1, records: size.0 },
            );
        }
        let produce = Produce { batch, acks, ticket, deadline: now.mono.after(timeout) };
        let (produced, effects) =
            self.input(hosted, |replica, out| replica.produce_verified(now, produce, guard, out));
        self.diagnostics.disk.end_append(started);
        if let (Some(trace), Ok(produced)) = (trace, &produced) {
            self.diagnostics.tracer.record_produce(hosted, trace, produced, ticket);
        }
        self.perform(hosted, effects);
        match &produced {
            Ok(produced) => hosted.traffic.wrote(produced, size),
            Err(_) => hosted.traffic.writes.one(),
        }
        self.finish_or_wait(produced, ticket, receiver)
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
        let receiver = self.purgatory.write(ticket);
        let write = WriteMarker { marker, v2, acks: Acks::All, ticket, deadline: now.mono.after(timeout) };
        let started = self.start_append();
        let (produced, effects) = self.input(&hosted, |replica, out| replica.write_marker(now, write, out));
        self.diagnostics.disk.end_append(started);
        self.perform(&hosted, effects);
        self.finish_or_wait(produced, ticket, Some(receiver))
    }

    fn start_append(&self) -> Mono {
        let started = self.diagnostics.disk.start_append();
        if let Some(delay) = self.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        started
    }

    fn finish_or_wait(
        &self,
        produced: Result<Produced, TransactionRefusal>,
        ticket: Ticket,
        receiver: Option<oneshot::Receiver<ProduceDone>>,
    ) -> WriteStart {
        let outcome = match (produced, receiver) {
            (Ok(Produced::Waiting(_)), Some(receiver)) => return WriteStart::Waiting(receiver),
            (Ok(Produced::Waiting(written) | Produced::Done(written)), _) => WriteOutcome::Written(written),
            (Ok(Produced::Refused(refusal)), _) => WriteOutcome::Refused(refusal),
            (Err(refusal), _) => WriteOutcome::TransactionRefused(refusal),
        };
        self.purgatory.forget_write(ticket);
        WriteStart::Done(outcome)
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
