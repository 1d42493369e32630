//! Appends the batches that a producer has pipelined with one write.
//!
//! Batches share a write only if `produce.rs` would accept each of them in turn, and otherwise take that path
//! one by one. So the outcomes are the same, except that a full disk refuses all of them if one does not fit.

use minikafka_model::Now;
use minikafka_model::batch::BatchHeader;
use minikafka_storage::{LogError, ProducerVerdict};

use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::{Acks, ProduceRefusal, Produced};
use crate::produce::Produce;
use crate::replica::Replica;
use crate::state::ReplicaState;
use crate::transaction::TransactionRefusal;

impl Replica {
    /// Like [`Replica::produce_verified`] without a guard, for each write in turn.
    pub fn produce_all(
        &mut self,
        now: Now,
        writes: Vec<Produce>,
        out: &mut Vec<Effect>,
    ) -> Vec<Result<Produced, TransactionRefusal>> {
        if !self.as_leader().is_some_and(|(leader, replica)| leader.accepts_all(replica, now, &writes)) {
            return writes.into_iter().map(|write| self.produce_verified(now, write, None, out)).collect();
        }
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
    /// Whether no write would be rejected or be a duplicate, and all fit the active segment. Across a roll, a
    /// full disk could store only some of them.
    fn accepts_all(&self, replica: &ReplicaState, now: Now, writes: &[Produce]) -> bool {
        let log = &replica.log;
        let headers = || writes.iter().filter_map(|it| it.batch.as_ref().ok()).map(|it| it.header());
        let Some(first) = headers().next() else { return false };
        self.accepts_writes
            && !replica.is_read_only()
            && !(self.is_under_min_isr(replica) && writes.iter().any(|it| it.acks == Acks::All))
            && writes.iter().all(|it| it.batch.is_ok())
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
            self.acknowledge_or_delay(replica, written, acks, ticket, deadline)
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
