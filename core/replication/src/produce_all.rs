//! Appends the batches that a producer has pipelined, without changing what it sees.
//!
//! Kafka handles a write only in its turn, after it has responded to the connection's earlier requests. Here a
//! write may be appended early, but is never refused early, and its timeout counts from its turn.
//!
//! Batches share a write only if `produce.rs` would accept each of them in turn, and otherwise take that path
//! one by one. So the outcomes are the same, except that a full disk refuses all of them if one does not fit.

use minikafka_model::batch::BatchHeader;
use minikafka_model::{LeaderEpoch, Mono, Now, Offset, Ticket};
use minikafka_storage::{LogError, ProducerVerdict};

use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::{Acks, ProduceRefusal, Produced, Written};
use crate::produce::Produce;
use crate::replica::Replica;
use crate::state::ReplicaState;
use crate::transaction::TransactionRefusal;
use crate::verification::VerificationGuard;

impl Replica {
    /// Like [`Replica::produce_verified`] without a guard, for each write in turn.
    pub fn produce_all(
        &mut self,
        now: Now,
        writes: Vec<Produce>,
        out: &mut Vec<Effect>,
    ) -> Vec<Result<Produced, TransactionRefusal>> {
        let mut rest = writes;
        let mut results = self.produce_early(now, &mut rest, out);
        results.extend(rest.into_iter().map(|write| self.produce_verified(now, write, None, out)));
        results
    }

    /// Whether a write may be appended before its turn. A refusal must wait, because its cause may have passed
    /// by the time that the client can receive it:
    ///
    /// 1. Write `a1` waits for a stalled follower. Behind it, `b1` is refused with NOT_ENOUGH_REPLICAS.
    /// 2. That ISR recovers. The client, which has seen no response, sends `b2`. It is out of order.
    /// 3. `a1` times out. The client raises its epoch because of `b2`, so its retry of `a1` is stored again.
    pub fn accepts_early(&self, write: &Produce, guard: Option<VerificationGuard>) -> bool {
        let (Some((leader, replica)), Ok(batch)) = (self.as_leader(), &write.batch) else { return false };
        leader.is_writable(replica, write.acks)
            && batch.header().size <= replica.log.config().segment_bytes as usize
            && !matches!(replica.log.producers().validate(batch.header()), ProducerVerdict::Refuse(_))
            && self.check_batch(batch.header(), guard).is_ok()
    }

    /// Appends `writes` up to the first that is not [accepted early](Replica::accepts_early), and leaves the
    /// rest in it.
    pub fn produce_early(
        &mut self,
        now: Now,
        writes: &mut Vec<Produce>,
        out: &mut Vec<Effect>,
    ) -> Vec<Result<Produced, TransactionRefusal>> {
        if self.as_leader().is_some_and(|(leader, replica)| leader.accepts_all(replica, now, writes)) {
            return self.produce_together(now, std::mem::take(writes), out);
        }
        let mut rest = std::mem::take(writes).into_iter().peekable();
        let mut results = Vec::new();
        while let Some(write) = rest.next_if(|write| self.accepts_early(write, None)) {
            results.push(self.produce_verified(now, write, None, out));
        }
        writes.extend(rest);
        results
    }

    /// Notes that the timeout of a waiting write has not started. With `acks=all` it then ends in
    /// [`crate::ProduceDone::ExpiredEarly`] instead of a timeout, which is neither reported nor counted.
    pub fn mark_early(&mut self, ticket: Ticket, last_offset: Offset) {
        if let Some(leader) = self.online_mut().and_then(|it| it.role.as_leader_mut()) {
            leader.purgatory.mark_early(ticket, last_offset);
        }
    }

    /// Gives a waiting write with `acks=all` a later deadline. As in Kafka, the append does not count towards the
    /// timeout: a slow disk would otherwise fail each attempt after storing it.
    pub fn postpone_write(&mut self, ticket: Ticket, last_offset: Offset, deadline: Mono) {
        if let Some(leader) = self.online_mut().and_then(|it| it.role.as_leader_mut()) {
            leader.purgatory.postpone(ticket, last_offset, deadline);
        }
    }

    /// Lets a write that expired early wait until `deadline`. Below the minimum ISR, where Kafka responds at
    /// once, it times out at the next tick.
    ///
    /// `leader_since` is [`Replica::leader_since`] at its append. Returns `None` if that leadership has ended,
    /// because a later one may have replaced the record.
    pub fn resume_write(
        &mut self,
        now: Mono,
        leader_since: LeaderEpoch,
        written: Written,
        ticket: Ticket,
        deadline: Mono,
    ) -> Option<Produced> {
        let online = self.online_mut().filter(|it| !it.state.is_read_only())?;
        let leader = online.role.as_leader_mut().filter(|it| it.since == leader_since)?;
        let deadline = if leader.is_under_min_isr(&online.state) { now } else { deadline };
        Some(leader.acknowledge_or_delay(&online.state, now, written, Acks::All, ticket, deadline))
    }

    fn produce_together(
        &mut self,
        now: Now,
        writes: Vec<Produce>,
        out: &mut Vec<Effect>,
    ) -> Vec<Result<Produced, TransactionRefusal>> {
        let count = writes.len();
        let appended = self.run(out, |role, replica, out| {
            role.as_leader_mut().expect("it has accepted the writes").append_all(replica, now, writes, out)
        });
        let appended = appended.unwrap_or_else(|| Err(ProduceRefusal::NotServed(self.unavailable_error())));
        match appended {
            Ok(results) => results.into_iter().map(Ok).collect(),
            Err(refusal) => vec![Ok(Produced::Refused(refusal)); count],
        }
    }
}

impl Leader {
    fn is_writable(&self, replica: &ReplicaState, acks: Acks) -> bool {
        self.accepts_writes
            && self.disk_full.is_none()
            && !replica.is_read_only()
            && !(acks == Acks::All && self.is_under_min_isr(replica))
    }

    /// Whether no write would be rejected or be a duplicate, and all fit the active segment. Across a roll, a
    /// full disk could store only some of them.
    fn accepts_all(&self, replica: &ReplicaState, now: Now, writes: &[Produce]) -> bool {
        let log = &replica.log;
        let headers = || writes.iter().filter_map(|it| it.batch.as_ref().ok()).map(|it| it.header());
        let Some(first) = headers().next() else { return false };
        writes.iter().all(|it| it.batch.is_ok() && self.is_writable(replica, it.acks))
            && log.oldest_unstable_transaction(replica.high_watermark).is_none()
            && !headers().any(BatchHeader::is_transactional)
            && log.producers().validate(first) == ProducerVerdict::Accept
            && headers().zip(headers().skip(1)).all(|(previous, next)| follows(previous, next))
            && log.fits_active_segment(headers(), replica.config.log_append_time, now.wall)
    }

    fn append_all(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        writes: Vec<Produce>,
        out: &mut Vec<Effect>,
    ) -> Result<Result<Vec<Produced>, ProduceRefusal>, LogError> {
        let mut log_end = replica.log.end_offset();
        let assign = |Produce { batch, acks, ticket, deadline }| {
            let (batch, written) = replica.assign(now, batch.expect("every batch is valid"), log_end);
            log_end = batch.header().next_offset();
            (batch, (written, acks, ticket, deadline))
        };
        let (batches, writes): (Vec<_>, Vec<_>) = writes.into_iter().map(assign).unzip();
        let appended = self.append_to_log(replica, now, &batches, out)?;
        let acknowledge = |(written, acks, ticket, deadline)| {
            self.acknowledge_or_delay(replica, now.mono, written, acks, ticket, deadline)
        };
        Ok(appended.map(|()| writes.into_iter().map(acknowledge).collect()))
    }
}

/// Whether both batches have no producer id, or `next` continues the sequence of `previous`.
fn follows(previous: &BatchHeader, next: &BatchHeader) -> bool {
    let continues = next.producer_epoch == previous.producer_epoch
        && next.base_sequence == previous.last_sequence().plus(1);
    next.producer_id == previous.producer_id && (next.producer_id.is_none() || continues)
}
