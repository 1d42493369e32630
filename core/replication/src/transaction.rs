//! A leader's rules for transactional writes and markers (KIP-98, KIP-890). Followers check nothing.
//!
//! A *marker* is the control batch with which the coordinator commits or aborts a transaction. Before a write
//! opens a transaction in this partition, the leader takes a *guard* and verifies the transaction with the
//! coordinator. The guard shows afterwards whether a marker has ended the transaction in the meantime.
//!
//! `v2` stands for transaction version 2, in which every marker raises the producer's epoch.

use minikafka_model::batch::{BatchHeader, Marker, ProducerStamp};
use minikafka_model::{Mono, Now, Offset, ProducerEpoch, ProducerId, Sequence, Ticket, seeded_bug};
use minikafka_storage::{ProducerEntry, ProducerRefusal, ProducerVerdict};

use crate::effect::Effect;
use crate::leader::Leader;
use crate::outcome::{Acks, NotServed, Produced, TransactionRefusal};
use crate::produce::{AppendOrigin, Produce};
use crate::read::Isolation;
use crate::replica::{Online, Replica, Role};
use crate::seeded::TransactionBug;
use crate::state::ReplicaState;
use crate::verification::{GuardStatus, VerificationGuard};

/// The coordinator epoch of a producer that has no marker in the partition.
const NO_COORDINATOR_EPOCH: i32 = -1;

/// One marker to append.
#[derive(Debug, Clone, Copy)]
pub struct WriteMarker {
    pub marker: Marker,
    /// Whether it ends a transaction of version 2.
    pub v2: bool,
    /// The required acknowledgements.
    pub acks: Acks,
    /// Identifies the request if it has to wait.
    pub ticket: Ticket,
    /// When the wait fails with REQUEST_TIMED_OUT.
    pub deadline: Mono,
}

impl Replica {
    /// Takes the guard for a transactional batch. Call it before contacting the coordinator.
    ///
    /// # Errors
    /// The replica does not lead, or the producer is fenced.
    pub fn begin_verification(
        &mut self,
        stamp: ProducerStamp,
        v2: bool,
    ) -> Result<VerificationGuard, TransactionRefusal> {
        // While this batch waits for the coordinator, the producer's next one must not overtake it.
        self.batch_refused(stamp);

        let (_, replica) = self.writable_leader()?;
        let entry = replica.unfenced_producer(stamp.id, stamp.epoch)?;
        Ok(VerificationGuard {
            producer: stamp.id,
            epoch: stamp.epoch,
            leader_epoch: replica.leader_epoch,
            log_end: replica.log.end_offset(),
            v2,
            coordinator_epoch: entry
                .and_then(|entry| entry.coordinator_epoch)
                .unwrap_or(NO_COORDINATOR_EPOCH),
            ongoing: is_ongoing(entry, stamp.epoch),
        })
    }

    /// Checks that a write with this guard may be appended now.
    ///
    /// # Errors
    /// The transaction has ended, the producer is fenced, or the leader has changed.
    pub fn check_guard(&self, guard: VerificationGuard) -> Result<(), TransactionRefusal> {
        let (leader, replica) = self.writable_leader()?;
        replica.unfenced_producer(guard.producer, guard.epoch)?;
        seeded_bug!(replica, TransactionBug::GuardNotChecked => return Ok(()));

        // This leader remembers only the markers that it has written itself.
        let is_from_earlier_leadership = guard.leader_epoch < leader.since;
        if is_from_earlier_leadership {
            return Err(TransactionRefusal::GuardExpired);
        }

        match leader.markers.status_of(&guard) {
            GuardStatus::Valid => Ok(()),
            GuardStatus::TransactionEnded => Err(TransactionRefusal::NotOngoing),
            GuardStatus::Expired => Err(TransactionRefusal::GuardExpired),
        }
    }

    /// Checks a batch against its producer's transaction. A transactional batch must belong to an open or
    /// verified transaction, and any other batch must not come from a producer with an open one.
    ///
    /// `Ok` does not mean that the batch will be appended. A duplicate, a wrong sequence or a write to a
    /// follower passes here, so that the append gives its usual response.
    pub(crate) fn check_batch(
        &self,
        batch: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), TransactionRefusal> {
        let Ok((_, replica)) = self.writable_leader() else { return Ok(()) };
        let involves_transaction = batch.is_transactional()
            || replica.log.oldest_unstable_transaction(replica.high_watermark).is_some();
        if !involves_transaction {
            return Ok(());
        }

        let producers = replica.log.producers();
        if producers.validate(batch) != ProducerVerdict::Accept {
            return Ok(());
        }

        let entry = batch.producer_id.and_then(|id| producers.entries().get(&id));
        if batch.is_transactional() {
            return self.check_transactional_batch(batch, entry, guard);
        }

        let has_open_transaction = entry.is_some_and(|entry| entry.transaction_start.is_some());
        match batch.producer_id {
            Some(producer) if has_open_transaction => Err(TransactionRefusal::NotTransactional(producer)),
            _ => Ok(()),
        }
    }

    /// Checks that a transactional batch has a valid guard or, without a guard, continues an open
    /// transaction. `entry` is the state of its producer, if the partition has any.
    fn check_transactional_batch(
        &self,
        batch: &BatchHeader,
        entry: Option<&ProducerEntry>,
        guard: Option<VerificationGuard>,
    ) -> Result<(), TransactionRefusal> {
        let epoch = batch.producer_epoch;
        let own_guard =
            guard.filter(|guard| Some(guard.producer) == batch.producer_id && guard.epoch == epoch);
        let Some(guard) = own_guard else {
            return if is_ongoing(entry, epoch) { Ok(()) } else { Err(TransactionRefusal::NotOngoing) };
        };

        // With version 2, a producer that is new to the partition must start at sequence 0.
        if guard.v2 && entry.is_none() && batch.base_sequence != Sequence(0) {
            return Err(TransactionRefusal::Producer(ProducerRefusal::OutOfOrder {
                producer: guard.producer,
                epoch,
                first: batch.base_sequence,
                expected: Sequence(0),
            }));
        }
        self.check_guard(guard)
    }

    /// Appends a batch of a local coordinator, whose producer epoch and sequence are not checked.
    pub fn produce_as_coordinator(&mut self, now: Now, produce: Produce, out: &mut Vec<Effect>) -> Produced {
        self.append(now, produce, AppendOrigin::Coordinator, out)
    }

    /// Checks that a marker may be appended now. Repeating one is harmless (KAFKA-19999).
    ///
    /// # Errors
    /// The replica does not lead, or the producer epoch or coordinator epoch is outdated.
    pub fn check_marker(&self, marker: &Marker, v2: bool) -> Result<(), TransactionRefusal> {
        let (_, replica) = self.writable_leader()?;
        let entry = replica.unfenced_producer(marker.producer, marker.epoch)?;

        // A version 2 marker carries a higher epoch than the transaction that it ends, so a transaction that
        // is open in the marker's epoch is a later one. `i16::MAX` is exempt, as it cannot be raised.
        let is_last_epoch = marker.epoch.0 == i16::MAX;
        if v2 && is_ongoing(entry, marker.epoch) && !is_last_epoch {
            return Err(TransactionRefusal::LateMarker(marker.producer, marker.epoch));
        }

        match entry.and_then(|entry| entry.coordinator_epoch) {
            Some(current) if marker.coordinator_epoch < current => {
                Err(TransactionRefusal::CoordinatorFenced { epoch: marker.coordinator_epoch, current })
            }
            _ => Ok(()),
        }
    }

    /// Appends a marker, which invalidates the guards of its transaction.
    ///
    /// # Errors
    /// As [`Replica::check_marker`].
    pub fn write_marker(
        &mut self,
        now: Now,
        write: WriteMarker,
        out: &mut Vec<Effect>,
    ) -> Result<Produced, TransactionRefusal> {
        let WriteMarker { marker, v2, acks, ticket, deadline } = write;
        self.check_marker(&marker, v2)?;

        let (_, replica) = self.writable_leader()?;
        let offset = replica.log.end_offset();
        let produce =
            Produce { batch: Ok(marker.to_batch(now.wall)), acks, required_isr: 0, ticket, deadline };
        let produced = self.produce_as_coordinator(now, produce, out);

        // The log end shows whether the marker was appended. `produced` does not, because a write can fail
        // after its append, in the sync for `flush.messages`.
        if let Some(Online { role: Role::Leader(leader), state }) = self.online_mut()
            && state.log.end_offset() > offset
        {
            leader.markers.record(&marker, v2, offset);
        }
        Ok(produced)
    }

    /// The offset up to which `read_committed` consumers read, or `None` when offline.
    pub fn last_stable_offset(&self) -> Option<Offset> {
        self.state().map(|replica| replica.readable_end(Isolation::ReadCommitted))
    }

    /// Whether the ISR holds every assigned replica, according to the metadata.
    pub fn all_replicas_in_sync(&self) -> bool {
        self.state().is_some_and(|replica| replica.all_in_sync)
    }

    /// The leader and its state, or the error for a replica that does not lead or cannot change its log.
    fn writable_leader(&self) -> Result<(&Leader, &ReplicaState), TransactionRefusal> {
        let error = match self.as_leader() {
            Some((leader, replica)) if !replica.is_read_only() => return Ok((leader, replica)),
            Some(_) => NotServed::Offline,
            None if self.online().is_some() => NotServed::NotLeader,
            None => self.unavailable_error(),
        };
        Err(TransactionRefusal::NotServed(error))
    }
}

/// Whether the producer has a transaction open in this partition, in exactly this epoch.
fn is_ongoing(entry: Option<&ProducerEntry>, epoch: ProducerEpoch) -> bool {
    entry.is_some_and(|entry| entry.transaction_start.is_some() && entry.epoch == epoch)
}

impl ReplicaState {
    /// The producer's state, or `None` if the partition has none. Fails if the log has a newer epoch of the
    /// producer, which fences `epoch`.
    fn unfenced_producer(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<Option<&ProducerEntry>, TransactionRefusal> {
        match self.log.producers().entries().get(&producer) {
            Some(&ProducerEntry { epoch: current, .. }) if epoch < current => {
                Err(TransactionRefusal::Producer(ProducerRefusal::StaleEpoch { producer, epoch, current }))
            }
            entry => Ok(entry),
        }
    }
}
