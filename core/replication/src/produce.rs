//! Appends a producer's batch on the leader.

use std::time::Duration;

use minikafka_model::batch::{Batch, BatchRefusal, Checked};
use minikafka_model::{Mono, Now, Offset, Ticket, WallMs};
use minikafka_storage::{Appended, LogError, ProducerVerdict, Reach, SyncUpto};

use crate::acks::Waiter;
use crate::leader::Leader;
use crate::replica::{Context, Online, Role};
use crate::{
    Acks, Behind, Effect, Late, NotServed, ProduceDone, ProduceRefusal, Produced, Progress, Reason,
    ReplicaEvent, SeededBug, TooFewReplicas, Written,
};

/// Extra time for an acks=1 write to be synced. Kafka ignores its timeout, so a client may send 0.
const SYNC_GRACE: Duration = Duration::from_secs(30);

/// One batch to append.
#[derive(Debug)]
pub struct Produce {
    /// The result of validating the batch outside the lock. An error is reported only if earlier checks pass.
    pub batch: Result<Batch<Checked>, BatchRefusal>,
    /// The required acknowledgements.
    pub acks: Acks,
    /// Identifies the request if it has to wait.
    pub ticket: Ticket,
    /// When an acks=all write fails with REQUEST_TIMED_OUT.
    pub deadline: Mono,
}

impl Online {
    /// Runs the checks in Kafka's order, appends the batch and registers a waiter if needed.
    pub(crate) fn produce(
        &mut self,
        now: Now,
        produce: Produce,
        check_producer: bool,
        out: &mut Vec<Effect>,
    ) -> Result<Produced, LogError> {
        let batch = match self.admit(now.mono, &produce, out) {
            Ok(()) => match produce.batch {
                Ok(batch) => batch,
                Err(refusal) => return Ok(Produced::Refused(ProduceRefusal::Batch(refusal))),
            },
            Err(refusal) => {
                if let Ok(batch) = &produce.batch {
                    self.log.batch_refused(batch.header());
                }
                return Ok(Produced::Refused(refusal));
            }
        };
        let (size, limit) = (batch.header().size, self.log.config().segment_bytes as usize);
        // A coordinator has already applied its records, so an oversized batch gets a segment of its own.
        if check_producer && size > limit {
            return Ok(Produced::Refused(ProduceRefusal::LargerThanSegment { size, limit }));
        }
        let verdict = if !check_producer || self.context.config.has(SeededBug::SequenceNotChecked) {
            ProducerVerdict::Accept
        } else {
            self.log.producers().validate(batch.header())
        };
        let written = match verdict {
            ProducerVerdict::Accept => match self.append_as_leader(now, batch, out) {
                Ok(written) => written,
                Err(error) if error.reach() == Reach::Call => {
                    let why = error.to_string();
                    if let Role::Leader(leader) = &mut self.role {
                        leader.no_room = Some(why.clone());
                    }
                    return Ok(Produced::Refused(ProduceRefusal::NotWritten { why }));
                }
                Err(error) => return Err(error),
            },
            ProducerVerdict::Duplicate(known) => Written {
                base_offset: known.base_offset(),
                last_offset: known.last_offset,
                log_append_time: self.context.config.log_append_time.then_some(WallMs(known.timestamp)),
                log_start_offset: self.log.start_offset(),
                duplicate: true,
            },
            ProducerVerdict::Refuse(refusal) => {
                let log_start_offset = self.log.start_offset();
                return Ok(Produced::Refused(ProduceRefusal::Producer { refusal, log_start_offset }));
            }
        };
        if !written.duplicate {
            if let Role::Leader(leader) = &mut self.role {
                leader.wake_streams(out);
            }
            self.raise_high_watermark(now.mono, out);
        }
        Ok(self.answer_or_wait(written, produce.acks, produce.ticket, produce.deadline))
    }

    /// Checks leadership and, for acks=all, the minimum ISR.
    fn admit(&mut self, now: Mono, produce: &Produce, out: &mut Vec<Effect>) -> Result<(), ProduceRefusal> {
        let read_only = self.is_read_only();
        let Role::Leader(leader) = &mut self.role else {
            return Err(ProduceRefusal::NotServed(NotServed::NotLeader));
        };
        if read_only {
            return Err(ProduceRefusal::NotServed(NotServed::Offline));
        }
        if !leader.admitted {
            return Err(match leader.no_room.clone() {
                Some(why) => ProduceRefusal::NotWritten { why },
                None => ProduceRefusal::NotServed(NotServed::NotLeader),
            });
        }
        if produce.acks == Acks::All && leader.below_min_isr(&self.context) {
            let few = leader.too_few(now, &self.context);
            if leader.refusal_reported != Some(leader.isr.partition_epoch()) {
                leader.refusal_reported = Some(leader.isr.partition_epoch());
                let event = ReplicaEvent::Refusal { reason: Reason::IsrTooSmall, few: few.clone() };
                out.push(Effect::Emit(event));
            }
            return Err(ProduceRefusal::NotEnoughReplicas(few));
        }
        Ok(())
    }

    fn append_as_leader(
        &mut self,
        now: Now,
        batch: Batch<Checked>,
        out: &mut Vec<Effect>,
    ) -> Result<Written, LogError> {
        let base_offset = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else { unreachable!("admitted only on a leader") };
        leader.samples.take(now.mono, base_offset, self.context.config.lag_time_max);
        let log_append_time = self.context.config.log_append_time.then_some(now.wall);
        let last_offset = Offset(base_offset.0 + i64::from(batch.header().last_offset_delta));
        let batch = batch.assign(base_offset, leader.epoch, log_append_time);
        let appended = self.log.append(std::slice::from_ref(&batch), now.wall)?;
        leader.no_room = None;
        if !leader.progress.is_empty() {
            leader.recent.appended(batch);
        }
        self.after_append(appended, out)?;
        let log_start_offset = self.log.start_offset();
        Ok(Written { base_offset, last_offset, log_append_time, log_start_offset, duplicate: false })
    }

    /// Schedules the work that follows an append.
    pub(crate) fn after_append(
        &mut self,
        appended: Option<Appended>,
        out: &mut Vec<Effect>,
    ) -> Result<(), LogError> {
        let Some(appended) = appended else { return Ok(()) };
        if appended.epochs_changed {
            out.push(Effect::SaveEpochs(self.log.epoch_checkpoint()));
        }
        if appended.rolled {
            out.push(Effect::SyncDue(SyncUpto::Sealed));
        }
        if appended.sync_due {
            self.flush(appended.base_offset, out)?;
        }
        Ok(())
    }

    fn answer_or_wait(&mut self, written: Written, acks: Acks, ticket: Ticket, deadline: Mono) -> Produced {
        let committed = written.last_offset < self.high_watermark;
        let flushed = written.last_offset < self.flushed_end();
        let Role::Leader(leader) = &mut self.role else { unreachable!("admitted only on a leader") };
        if acks == Acks::Leader && !flushed {
            let deadline = deadline.after(SYNC_GRACE);
            leader.waiters.add_unflushed(ticket, Waiter { written, leader_epoch: leader.epoch, deadline });
            return Produced::Waiting(written);
        }
        if acks != Acks::All || committed || self.context.config.has(SeededBug::AckOnAppend) {
            // NOT_ENOUGH_REPLICAS_AFTER_APPEND is impossible: the ISR was checked under the same lock.
            return Produced::Done(written);
        }
        leader.waiters.add(ticket, Waiter { written, leader_epoch: leader.epoch, deadline });
        Produced::Waiting(written)
    }

    /// Fails expired writes with REQUEST_TIMED_OUT. Their records stay in the log.
    pub(crate) fn expire_writes(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let high_watermark = self.high_watermark;
        let Role::Leader(leader) = &mut self.role else { return };
        let expired = leader.waiters.expired(now);
        if let Some((_, waiter)) = expired.last() {
            let late = leader.late(now, waiter.written.last_offset, high_watermark, &self.context);
            out.push(Effect::Emit(ReplicaEvent::Timeout(late)));
        }
        for (ticket, waiter) in expired {
            out.push(Effect::Produced { ticket, done: ProduceDone::TimedOut(waiter.written) });
        }
    }
}

impl Leader {
    /// Collects the details of a NOT_ENOUGH_REPLICAS error.
    fn too_few(&self, now: Mono, context: &Context) -> TooFewReplicas {
        let outside = self.progress.iter().filter(|(broker, _)| !self.isr.committed().contains(broker));
        TooFewReplicas {
            isr: self.isr.committed().iter().copied().collect(),
            needed: self.needed(context),
            configured: context.config.min_insync_replicas,
            missing: outside.map(|(broker, progress)| Behind::of(*broker, progress, now)).collect(),
        }
    }

    /// What keeps the record at `last_offset` from being committed.
    pub(crate) fn late(
        &self,
        now: Mono,
        last_offset: Offset,
        high_watermark: Offset,
        context: &Context,
    ) -> Late {
        let lacks = |progress: &Progress| progress.acknowledged.is_none_or(|end| end <= last_offset);
        let lacking = self
            .progress
            .iter()
            .filter(|(broker, progress)| self.isr.may_contain(**broker) && lacks(progress))
            .map(|(broker, progress)| Behind::of(*broker, progress, now))
            .collect();
        Late {
            reason: if self.below_min_isr(context) { Reason::IsrTooSmall } else { Reason::MembersLackIt },
            last_offset,
            high_watermark,
            lacking,
            members: self.isr.committed().len(),
            needed: self.needed(context),
            isr_change_waits_ms: self
                .isr
                .in_flight()
                .then(|| u64::try_from(now.since(self.isr_proposed_at).as_millis()).unwrap_or(u64::MAX)),
        }
    }
}
