//! A write on the leader: it is checked, appended and then acknowledged as its `acks` setting requires.
//!
//! The two errors of `acks=all` differ in what they leave behind. NOT_ENOUGH_REPLICAS comes before the
//! append, so nothing is stored. REQUEST_TIMED_OUT comes after it, so the record may still be committed.

use std::time::Duration;

use minikafka_model::batch::{Assigned, Batch, BatchRefusal, Checked, ProducerStamp};
use minikafka_model::{Mono, Now, Offset, Ticket, WallMs, seeded_bug};
use minikafka_storage::{LogError, ProducerVerdict, Reach};

use crate::effect::Effect;
use crate::event::ReplicaEvent;
use crate::invariant::invariant;
use crate::leader::Leader;
use crate::outcome::{
    Acks, NotServed, ProduceDone, ProduceRefusal, Produced, TooFewReplicas, TransactionRefusal, Written,
};
use crate::progress::Progress;
use crate::reason::{LaggingReplica, Reason, UncommittedWrite};
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;
use crate::verification::VerificationGuard;

/// Extra time for an acks=1 write to be synced. Kafka ignores its timeout, so a client may send 0.
const SYNC_GRACE: Duration = Duration::from_secs(30);

/// One batch to append.
#[derive(Debug)]
pub struct Produce {
    /// The result of validating the batch outside the lock. An error is reported only if earlier checks pass.
    pub batch: Result<Batch<Checked>, BatchRefusal>,
    /// The required acknowledgements.
    pub acks: Acks,
    /// With acks=all, how many in-sync replicas the producer requires, or 0 (`required_isr.rs`).
    pub required_isr: usize,
    /// Identifies the request if it has to wait.
    pub ticket: Ticket,
    /// When an acks=all write fails with REQUEST_TIMED_OUT.
    pub deadline: Mono,
}

impl Produce {
    pub(crate) fn terms(&self) -> Terms {
        let Produce { acks, required_isr, ticket, deadline, .. } = *self;
        Terms { acks, required_isr, ticket, deadline }
    }
}

/// The fields of a [`Produce`] that decide its response once the batch is in the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Terms {
    pub(crate) acks: Acks,
    pub(crate) required_isr: usize,
    pub(crate) ticket: Ticket,
    pub(crate) deadline: Mono,
}

/// A batch from a client's Produce request.
#[derive(Debug)]
pub struct ClientWrite {
    pub produce: Produce,
    /// Only a batch that opens a transaction needs one (`verification.rs`).
    pub guard: Option<VerificationGuard>,
    /// Whether earlier requests of its connection have no response yet (`pipelining.rs`).
    pub is_early: bool,
}

/// Who wrote a batch, like Kafka's `AppendOrigin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendOrigin {
    Client,
    /// A coordinator has already applied its records, so neither their size nor their sequence is checked.
    Coordinator,
}

impl Replica {
    /// Takes the writes of one connection in order, and returns a result for each that it has taken. An error
    /// means that the batch breaks a rule for transactions.
    ///
    /// A write that cannot be decided yet is *held* (`pipelining.rs`): it stays in `writes`, with all behind
    /// it. Pass it again once its request's turn has come and no [epoch
    /// checkpoint](Replica::awaits_epoch_checkpoint) is pending.
    pub fn produce(
        &mut self,
        now: Now,
        writes: &mut Vec<ClientWrite>,
        out: &mut Vec<Effect>,
    ) -> Vec<Result<Produced, TransactionRefusal>> {
        if self.can_produce_together(now, writes) {
            return self.produce_together(now, std::mem::take(writes), out);
        }

        let mut results = Vec::with_capacity(writes.len());
        let mut rest = std::mem::take(writes).into_iter().peekable();
        while let Some(write) = rest.next_if(|write| !self.must_hold(write)) {
            results.push(self.produce_one(now, write, out));
        }
        writes.extend(rest);
        results
    }

    /// Checks one batch against the rules for transactions, and appends it.
    fn produce_one(
        &mut self,
        now: Now,
        ClientWrite { produce, guard, is_early }: ClientWrite,
        out: &mut Vec<Effect>,
    ) -> Result<Produced, TransactionRefusal> {
        if let Ok(batch) = &produce.batch {
            self.check_batch(batch.header(), guard)?;
        }

        let ticket = produce.ticket;
        let produced = self.append(now, produce, AppendOrigin::Client, out);
        if is_early && let Produced::Waiting(written) = produced {
            self.mark_early(ticket, written.last_offset);
        }
        Ok(produced)
    }

    /// Checks a write, appends it and decides when to respond. Only a leader accepts it.
    pub(crate) fn append(
        &mut self,
        now: Now,
        produce: Produce,
        origin: AppendOrigin,
        out: &mut Vec<Effect>,
    ) -> Produced {
        let produced = self.run(out, |role, replica, out| {
            let refusal = match role.as_leader_mut() {
                Some(leader) => match leader.check_writable(replica, now.mono, &produce, out) {
                    Ok(()) => return leader.append_records(replica, now, produce, origin, out),
                    Err(refusal) => refusal,
                },
                None => ProduceRefusal::NotServed(NotServed::NotLeader),
            };

            // The producer will retry this batch, and its next pipelined batch must not overtake it.
            if let Ok(batch) = &produce.batch {
                replica.log.batch_refused(batch.header());
            }
            Ok(Produced::Refused(refusal))
        });

        // There is no result if the replica has no log, or the log failed during this write.
        produced.unwrap_or_else(|| Produced::Refused(ProduceRefusal::NotServed(self.unavailable_error())))
    }

    /// Records that a batch was refused with a retriable error before it reached this replica.
    ///
    /// A producer that the log does not know may start at any sequence. Without this record, its next
    /// pipelined batch would be accepted as its first, ahead of the retry.
    pub fn batch_refused(&mut self, stamp: ProducerStamp) {
        if let Some(online) = self.online_mut() {
            online.state.log.batch_delayed(stamp);
        }
    }

    /// Explains why a record is not committed. `None` if this replica is no longer the leader.
    pub fn explain_uncommitted(&self, now: Mono, last_offset: Offset) -> Option<UncommittedWrite> {
        self.as_leader().map(|(leader, replica)| leader.explain_uncommitted(replica, now, last_offset))
    }
}

impl ReplicaState {
    /// Stamps a batch with its offsets, the leader epoch and, with `LogAppendTime`, the current time. Also
    /// returns the position to report to the producer. Nothing is appended yet.
    pub(crate) fn assign(
        &self,
        now: Now,
        batch: Batch<Checked>,
        base_offset: Offset,
    ) -> (Batch<Assigned>, Written) {
        // The batch was checked outside the replica's lock, perhaps by the settings of another image.
        let is_stamped = self.config.log_append_time || batch.needs_append_time();
        let log_append_time = is_stamped.then_some(now.wall);
        let batch = batch.assign(base_offset, self.leader_epoch, log_append_time);

        let last_offset = batch.header().last_offset();
        let log_start_offset = self.log.start_offset();
        (batch, Written { base_offset, last_offset, log_append_time, log_start_offset, duplicate: false })
    }
}

impl Leader {
    /// Checks that this leader can take a write: its log is writable, its epoch is on disk and, for
    /// `acks=all`, the ISR has at least `min.insync.replicas` members, and as many as the producer requires.
    ///
    /// "All" means the ISR, which can shrink to the leader alone. Without a minimum, one lost disk would then
    /// lose acknowledged records.
    ///
    /// Only the committed ISR is counted. A dead follower is a member until the controller has removed it, so
    /// until then writes pass this check, and time out.
    fn check_writable(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        &Produce { acks, required_isr, .. }: &Produce,
        out: &mut Vec<Effect>,
    ) -> Result<(), ProduceRefusal> {
        if replica.is_read_only() {
            return Err(ProduceRefusal::NotServed(NotServed::Offline));
        }

        // A new leader takes writes only once the start of its epoch is on disk.
        if !self.accepts_writes {
            return Err(match self.disk_full.clone() {
                Some(why) => ProduceRefusal::NotWritten { why },
                None => ProduceRefusal::NotServed(NotServed::NotLeader),
            });
        }

        if acks == Acks::All && self.is_isr_too_small(replica, required_isr) {
            let details = self.describe_small_isr(replica, now, required_isr);

            // One event per partition epoch, so that retries do not flood the event log.
            let partition_epoch = self.isr.partition_epoch();
            if self.min_isr_reported_in != Some(partition_epoch) {
                self.min_isr_reported_in = Some(partition_epoch);
                out.push(Effect::Emit(ReplicaEvent::Refusal {
                    reason: Reason::IsrTooSmall,
                    few: details.clone(),
                }));
            }
            return Err(ProduceRefusal::NotEnoughReplicas(details));
        }
        Ok(())
    }

    /// Checks the batch and its producer's sequence, in Kafka's order, and appends it.
    ///
    /// A producer that got no response sends its batch again. Its sequence number identifies the duplicate,
    /// which is not appended but waits for the first copy to be committed.
    fn append_records(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        produce: Produce,
        origin: AppendOrigin,
        out: &mut Vec<Effect>,
    ) -> Result<Produced, LogError> {
        let refuse = |refusal| Ok(Produced::Refused(refusal));
        let terms = produce.terms();
        let batch = match produce.batch {
            Ok(batch) => batch,
            Err(invalid) => return refuse(ProduceRefusal::Batch(invalid)),
        };

        let size = batch.header().size;
        let limit = replica.log.config().segment_bytes as usize;
        let verdict = match origin {
            AppendOrigin::Client if size > limit => {
                return refuse(ProduceRefusal::LargerThanSegment { size, limit });
            }
            AppendOrigin::Client => replica.log.producers().validate(batch.header()),
            AppendOrigin::Coordinator => ProducerVerdict::Accept,
        };
        seeded_bug!(replica.config, SequenceNotChecked => let verdict = ProducerVerdict::Accept);

        let log_start_offset = replica.log.start_offset();
        let written = match verdict {
            ProducerVerdict::Accept => {
                let (batch, written) = replica.assign(now, batch, replica.log.end_offset());
                match self.append_to_log(replica, now, &[batch], out)? {
                    Ok(()) => written,
                    Err(refusal) => return refuse(refusal),
                }
            }
            ProducerVerdict::Duplicate(first) => Written {
                base_offset: first.base_offset(),
                last_offset: first.last_offset,
                log_append_time: replica.config.log_append_time.then_some(WallMs(first.timestamp)),
                log_start_offset,
                duplicate: true,
            },
            ProducerVerdict::Refuse(refusal) => {
                return refuse(ProduceRefusal::Producer { refusal, log_start_offset });
            }
        };

        if origin == AppendOrigin::Coordinator {
            // A coordinator waits for the high watermark by itself, so a slow follower delays its write
            // whatever the `acks` are. The write is therefore timed to detect such followers (`straggler/`).
            self.watch_write(replica, now.mono, written.last_offset);
        }
        Ok(self.acknowledge_or_delay(replica, now.mono, written, terms))
    }

    /// Appends batches that fit one segment and wakes the followers. A full disk refuses all of them.
    ///
    /// The inner error is such a refusal, which leaves the log as it was. The outer error means that the log
    /// has failed.
    pub(crate) fn append_to_log(
        &mut self,
        replica: &mut ReplicaState,
        now: Now,
        batches: &[Batch<Assigned>],
        out: &mut Vec<Effect>,
    ) -> Result<Result<(), ProduceRefusal>, LogError> {
        // A follower that reaches the present log end was caught up until this append.
        self.samples.record(now.mono, replica.log.end_offset(), replica.config.lag_time_max);

        let appended = match replica.log.append(batches, now.wall) {
            Ok(appended) => appended,
            Err(error) if error.reach() == Reach::Call => {
                self.disk_full = Some(error.to_string());
                return Ok(Err(ProduceRefusal::NotWritten { why: error.to_string() }));
            }
            Err(error) => return Err(error),
        };

        let log_end = replica.log.end_offset();
        let assigned = batches.last().map(|batch| batch.header().next_offset());
        invariant!("I7", Some(log_end) == assigned, "the log ends at {log_end}, not at {assigned:?}");
        self.disk_full = None;

        if !self.followers.is_empty() {
            for batch in batches {
                self.batch_cache.appended(batch);
            }
        }
        if let Some(first_unsynced) = replica.after_append(appended, out) {
            replica.flush_as_leader(first_unsynced, out)?;
        }

        self.wake_streams(out);
        // A leader that is alone in its ISR commits at once.
        self.maybe_increment_high_watermark(replica, now.mono, out);
        Ok(Ok(()))
    }

    /// Completes an appended write, or puts it in the purgatory to wait.
    ///
    /// `acks=all` waits for the high watermark. `acks=1` does not, so its record is lost if the leader dies
    /// before the next leader has fetched it.
    pub(crate) fn acknowledge_or_delay(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        written: Written,
        Terms { acks, required_isr, ticket, deadline }: Terms,
    ) -> Produced {
        let is_committed = written.last_offset < replica.high_watermark;
        seeded_bug!(replica.config, AckOnAppend => let is_committed = true);
        match acks {
            Acks::All if !is_committed => {
                self.purgatory.await_commit(ticket, written, deadline, required_isr);
                self.watch_write(replica, now, written.last_offset);
            }
            Acks::All if !self.has_required_copies(written, required_isr) => {
                return Produced::TooFewCopies(written);
            }
            // `flush.messages` requires a sync before this write is acknowledged.
            Acks::Leader if written.last_offset >= replica.flushed_end() => {
                self.purgatory.await_sync(ticket, written, deadline.after(SYNC_GRACE));
            }
            Acks::All | Acks::Leader | Acks::None => return Produced::Done(written),
        }
        Produced::Waiting(written)
    }

    /// Fails expired writes with REQUEST_TIMED_OUT. Their records stay in the log: followers may have copied
    /// them, and a leader never truncates.
    pub(crate) fn expire_writes(&mut self, replica: &ReplicaState, now: Mono, out: &mut Vec<Effect>) {
        // These pipelined writes had only a provisional deadline, so they are not reported as timeouts.
        for (ticket, written) in self.purgatory.take_expired_early(now) {
            out.push(Effect::Produced { ticket, done: ProduceDone::ExpiredEarly(written) });
        }

        let expired = self.purgatory.take_expired(now);
        if let Some((_, newest)) = expired.last() {
            let explanation = self.explain_uncommitted(replica, now, newest.last_offset);
            out.push(Effect::Emit(ReplicaEvent::Timeout(explanation)));
        }
        for (ticket, written) in expired {
            out.push(Effect::Produced { ticket, done: ProduceDone::TimedOut(written) });
        }
    }

    /// The details of a NOT_ENOUGH_REPLICAS error: who is in the ISR, and how far behind the others are.
    fn describe_small_isr(&self, replica: &ReplicaState, now: Mono, required_isr: usize) -> TooFewReplicas {
        let outside = self.followers.iter().filter(|(id, _)| !self.isr.committed().contains(id));
        TooFewReplicas {
            isr: self.isr.committed().iter().copied().collect(),
            needed: replica.effective_min_isr().max(required_isr),
            configured: replica.config.min_insync_replicas,
            required_by_producer: required_isr > replica.effective_min_isr(),
            missing: outside.map(|(id, progress)| LaggingReplica::of(*id, progress, now)).collect(),
        }
    }

    /// Describes what keeps the record at `last_offset` from being committed: the ISR is too small, or
    /// some of its members lack the record.
    ///
    /// Only followers are listed. If the write waits just for the leader's own sync (`flush.messages`), the
    /// reason is `MembersLackIt` and the list is empty.
    fn explain_uncommitted(
        &self,
        replica: &ReplicaState,
        now: Mono,
        last_offset: Offset,
    ) -> UncommittedWrite {
        let lacks_record = |progress: &Progress| progress.acknowledged.is_none_or(|end| end <= last_offset);
        let lacking = self
            .followers
            .iter()
            .filter(|(id, progress)| self.isr.maximal_contains(**id) && lacks_record(progress));
        let pending_for = self.isr.in_flight().then(|| now.since(self.isr_proposed_at));

        UncommittedWrite {
            reason: if self.is_under_min_isr(replica) { Reason::IsrTooSmall } else { Reason::MembersLackIt },
            last_offset,
            high_watermark: replica.high_watermark,
            lacking: lacking.map(|(id, progress)| LaggingReplica::of(*id, progress, now)).collect(),
            members: self.isr.committed().len(),
            needed: replica.effective_min_isr(),
            isr_change_waits_ms: pending_for.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        }
    }
}
