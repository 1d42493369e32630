//! Appends producers' batches to the leader's log.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use minikafka_explain::StepKind;
use minikafka_model::batch::{Batch, BatchRefusal, CheckRules, Checked, Received};
use minikafka_model::{ErrorCode, TopicPartition, WallMs};
use minikafka_replication::{Acks, Produce, ProduceDone, ProduceRefusal, Produced, Written};
use tokio::sync::oneshot;

use super::replicas::ReplicaManager;
use crate::error_code::HasErrorCode;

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
    /// This broker hosts no replica of the partition.
    NotHosted,
}

impl fmt::Display for WriteOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteOutcome::Written(_) => f.write_str("it was written"),
            WriteOutcome::Waited(done) => done.fmt(f),
            WriteOutcome::Refused(refusal) => refusal.fmt(f),
            WriteOutcome::NotHosted => f.write_str("this broker hosts no replica of the partition"),
        }
    }
}

impl ReplicaManager {
    /// Validates and appends one batch. Expensive validation runs before the lock is taken, but its error is
    /// reported under the lock so that errors keep Kafka's precedence.
    pub(crate) fn write(
        &self,
        at: TopicPartition,
        records: Bytes,
        acks: Acks,
        timeout: Duration,
    ) -> WriteStart {
        let Some(hosted) = self.partitions.get(at) else { return WriteStart::Done(WriteOutcome::NotHosted) };
        let now = self.clock.now();
        let settings = hosted.settings();
        let batch = check(&settings.rules, records, now.wall);
        let started = self.diagnostics.disk.start_append();
        if let Some(delay) = self.faults.disk_delay() {
            // An injected disk delay blocks the thread, as a slow disk would.
            std::thread::sleep(delay);
        }
        let ticket = self.purgatory.ticket();
        let receiver = (acks != Acks::None).then(|| self.purgatory.write(ticket));
        let trace = batch.as_ref().ok().and_then(Batch::trace);
        let size = batch.as_ref().map_or((0, 0), |batch| (batch.header().count, batch.header().size));
        if let Some(trace) = trace {
            self.diagnostics.tracer.record(
                &hosted,
                trace,
                StepKind::Received { bytes: size.1, records: size.0 },
            );
        }
        let produce = Produce { batch, acks, ticket, deadline: now.mono.after(timeout) };
        let (produced, effects) = self.input(&hosted, |replica, out| replica.produce(now, produce, out));
        self.diagnostics.disk.end_append(started);
        if let Some(trace) = trace {
            self.diagnostics.tracer.record_produce(&hosted, trace, &produced, ticket);
        }
        self.perform(&hosted, effects);
        hosted.traffic.wrote(&produced, size);
        match (produced, receiver) {
            (Produced::Waiting(_), Some(receiver)) => WriteStart::Waiting(receiver),
            (Produced::Waiting(written) | Produced::Done(written), _) => {
                self.purgatory.forget_write(ticket);
                WriteStart::Done(WriteOutcome::Written(written))
            }
            (Produced::Refused(refusal), _) => {
                self.purgatory.forget_write(ticket);
                WriteStart::Done(WriteOutcome::Refused(refusal))
            }
        }
    }
}

/// Validates the batch against the topic's rules.
fn check(rules: &CheckRules, records: Bytes, now: WallMs) -> Result<Batch<Checked>, BatchRefusal> {
    Batch::<Received>::from_client(records)?.check(rules, now)
}

impl HasErrorCode for WriteOutcome {
    fn code(&self) -> ErrorCode {
        match self {
            WriteOutcome::Written(_) => ErrorCode::None,
            WriteOutcome::Waited(done) => HasErrorCode::code(done),
            WriteOutcome::Refused(refusal) => refusal.code(),
            WriteOutcome::NotHosted => ErrorCode::NotLeaderOrFollower,
        }
    }
}
