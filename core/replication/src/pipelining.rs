//! Appends the batches that a producer has pipelined, with the results that it would get one at a time.
//!
//! Kafka starts on a Produce request only after it has responded to the connection's earlier requests. That
//! moment is the request's *turn*. This broker may append a write *early*, while earlier requests still wait
//! for replication. Two rules keep the client from seeing a difference:
//!
//! - A write that would be refused is not handled early. It is *held* until its turn, and checked again then.
//! - The timeout of an early write counts from its turn, not from its append.
//!
//! Several batches for one partition can also share one disk write, if `produce.rs` would accept each of
//! them. Otherwise they go through `produce.rs` one by one. The outcomes are the same either way, except that
//! a full disk refuses all batches of a shared write if one does not fit.

use minikafka_model::batch::{Batch, BatchHeader};
use minikafka_model::{LeaderEpoch, Mono, Now, Offset, Ticket};
use minikafka_storage::{LogError, ProducerVerdict};

use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::{Acks, ProduceRefusal, Produced, TransactionRefusal, Written};
use crate::produce::{ClientWrite, Produce, Terms};
use crate::replica::Replica;
use crate::state::ReplicaState;

/// What is needed to respond to a write once its batch is in the log.
struct PendingResponse {
    written: Written,
    terms: Terms,
    is_early: bool,
}

impl Replica {
    /// Whether a write must come back later. A new leader holds every write until its epoch is on disk, so
    /// that clients see no error for that moment.
    pub(crate) fn must_hold(&self, write: &ClientWrite) -> bool {
        self.awaits_epoch_checkpoint() || (write.is_early && !self.accepts_early(write))
    }

    /// Whether a write may be appended while earlier requests of its connection have no response yet. That is
    /// allowed only if the write would be accepted.
    ///
    /// Responses are sent in order, so the client would learn of an early refusal late, perhaps after its
    /// cause has passed. That can duplicate records. With writes to partitions `a` and `b`:
    ///
    /// 1. Write `a1` waits for a stalled follower. Behind it, `b1` is refused with NOT_ENOUGH_REPLICAS.
    /// 2. The ISR of `b` recovers. The client, which has seen no response, sends `b2`, which is out of order.
    /// 3. `a1` times out. The client raises its epoch because of `b2`, so its retry of `a1` is stored again.
    fn accepts_early(&self, ClientWrite { produce: write, guard, .. }: &ClientWrite) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        let Ok(batch) = &write.batch else { return false };

        leader.is_writable(replica, write)
            && batch.header().size <= replica.log.config().segment_bytes as usize
            && !matches!(replica.log.producers().validate(batch.header()), ProducerVerdict::Refuse(_))
            && self.check_batch(batch.header(), *guard).is_ok()
    }

    /// Notes that a waiting write was appended before its turn, so that its timeout has not started and its
    /// deadline is provisional. If a write with `acks=all` reaches that deadline, it ends in
    /// [`crate::ProduceDone::ExpiredEarly`], which is neither reported nor counted as a timeout.
    pub fn mark_early(&mut self, ticket: Ticket, last_offset: Offset) {
        if let Some(online) = self.online_mut()
            && let Some(leader) = online.role.as_leader_mut()
        {
            leader.purgatory.mark_early(ticket, last_offset);
        }
    }

    /// Gives a waiting write with `acks=all` a later deadline. As in Kafka, the append does not count towards
    /// the timeout: a slow disk would otherwise fail each attempt after storing it.
    pub fn postpone_write(&mut self, ticket: Ticket, last_offset: Offset, deadline: Mono) {
        if let Some(online) = self.online_mut()
            && let Some(leader) = online.role.as_leader_mut()
        {
            leader.purgatory.postpone(ticket, last_offset, deadline);
        }
    }

    /// Lets a write that ended in [`crate::ProduceDone::ExpiredEarly`] wait again, until its real `deadline`.
    /// If the ISR is below the minimum, the write times out at the next tick instead, because Kafka would
    /// respond at once.
    ///
    /// `leader_since` is the value that [`Replica::leader_since`] had when the write was appended. Returns
    /// `None` if this replica has not led without a break since then, because another leader may have
    /// replaced the record.
    pub fn resume_write(
        &mut self,
        now: Mono,
        leader_since: LeaderEpoch,
        written: Written,
        required_isr: usize,
        ticket: Ticket,
        deadline: Mono,
    ) -> Option<Produced> {
        let online = self.online_mut()?;
        let leader = online.role.as_leader_mut()?;
        if online.state.is_read_only() || leader.since != leader_since {
            return None;
        }

        let deadline = if leader.is_under_min_isr(&online.state) { now } else { deadline };
        let terms = Terms { acks: Acks::All, required_isr, ticket, deadline };
        Some(leader.acknowledge_or_delay(&online.state, now, written, terms))
    }

    /// Whether there are several writes, and they can share one disk write.
    pub(crate) fn can_produce_together(&self, now: Now, writes: &[ClientWrite]) -> bool {
        writes.len() > 1
            && self
                .as_leader()
                .is_some_and(|(leader, replica)| leader.can_append_together(replica, now, writes))
    }

    /// Appends writes that have passed [`Replica::can_produce_together`] with one disk write. If that fails,
    /// each of them gets the same refusal.
    pub(crate) fn produce_together(
        &mut self,
        now: Now,
        writes: Vec<ClientWrite>,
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
    /// Whether this leader expects to take a write, whatever its batch holds.
    fn is_writable(&self, replica: &ReplicaState, write: &Produce) -> bool {
        self.accepts_writes
            && self.disk_full.is_none()
            && !replica.is_read_only()
            && !(write.acks == Acks::All && self.is_isr_too_small(replica, write.required_isr))
    }

    /// Whether the writes can share one disk write: none would be refused or be a duplicate, no transaction
    /// is involved, and all fit the active segment.
    fn can_append_together(&self, replica: &ReplicaState, now: Now, writes: &[ClientWrite]) -> bool {
        let log = &replica.log;
        let writes = || writes.iter().map(|write| &write.produce);
        let headers = || writes().filter_map(|write| write.batch.as_ref().ok()).map(|batch| batch.header());
        let Some(first) = headers().next() else { return false };

        let all_are_writable = writes().all(|write| write.batch.is_ok() && self.is_writable(replica, write));
        if !all_are_writable {
            return false;
        }

        // The rules in `transaction.rs` check one batch at a time.
        let involves_transaction = log.oldest_unstable_transaction(replica.high_watermark).is_some()
            || headers().any(BatchHeader::is_transactional);
        if involves_transaction {
            return false;
        }

        // The producer state can validate only the first batch. Each later one must continue its predecessor.
        let are_in_sequence = log.producers().validate(first) == ProducerVerdict::Accept
            && headers().zip(headers().skip(1)).all(|(previous, next)| continues_sequence(previous, next));
        if !are_in_sequence {
            return false;
        }

        // `fits_active_segment` needs to know which timestamps the batches will have.
        let needs_append_time =
            writes().any(|write| write.batch.as_ref().is_ok_and(Batch::needs_append_time));
        if needs_append_time && !replica.config.log_append_time {
            return false;
        }

        // Across a segment roll, a full disk could store only some of the batches.
        log.fits_active_segment(headers(), replica.config.log_append_time, now.wall)
    }

    /// Gives the batches consecutive offsets, appends them together, and completes or delays each write.
    ///
    /// The inner error refuses all writes and leaves the log as it was. The outer error means that the log
    /// has failed.
    fn append_all(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        writes: Vec<ClientWrite>,
        out: &mut Vec<Effect>,
    ) -> Result<Result<Vec<Produced>, ProduceRefusal>, LogError> {
        let mut batches = Vec::with_capacity(writes.len());
        let mut responses = Vec::with_capacity(writes.len());
        let mut next_offset = replica.log.end_offset();
        for ClientWrite { produce, is_early, .. } in writes {
            let terms = produce.terms();
            let (batch, written) =
                replica.assign(now, produce.batch.expect("every batch is valid"), next_offset);
            next_offset = batch.header().next_offset();
            batches.push(batch);
            responses.push(PendingResponse { written, terms, is_early });
        }

        if let Err(refusal) = self.append_to_log(replica, now, &batches, out)? {
            return Ok(Err(refusal));
        }

        let results = responses.into_iter().map(|PendingResponse { written, terms, is_early }| {
            let produced = self.acknowledge_or_delay(replica, now.mono, written, terms);
            if is_early {
                self.purgatory.mark_early(terms.ticket, written.last_offset);
            }
            produced
        });
        Ok(Ok(results.collect()))
    }
}

/// Whether both batches have no producer id, or `next` continues the sequence of `previous`.
fn continues_sequence(previous: &BatchHeader, next: &BatchHeader) -> bool {
    let continues = next.producer_epoch == previous.producer_epoch
        && next.base_sequence == previous.last_sequence().plus(1);
    next.producer_id == previous.producer_id && (next.producer_id.is_none() || continues)
}
