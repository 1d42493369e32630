//! The state that a replica has in either role: its log, its high watermark and the metadata it has applied.
//!
//! ```text
//!             log start          high watermark       log end
//!                 v                    v                 v
//!   (deleted)     |     committed      |   uncommitted   |
//! ```
//!
//! Consumers read committed records only. An election may remove uncommitted ones.

use std::collections::BTreeSet;
use std::ops::Range;

use minikafka_metadata::{FinalLogEnd, PartitionRelease};
use minikafka_model::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, Ticket};
use minikafka_storage::{Appended, Log, SyncUpto};

use crate::config::ReplicaConfig;
use crate::damage::{ReplicaDamage, Severity};
use crate::effect::Effect;
use crate::invariant::invariant;
use crate::metadata::Brokers;
use crate::outcome::{Bounds, Divergence, NotServed};
use crate::seeded::TransactionBug;

/// The part of an online replica that outlasts a change of role.
#[derive(Debug)]
pub(crate) struct ReplicaState {
    /// The broker that holds this replica.
    pub(crate) broker_id: BrokerId,
    pub(crate) config: ReplicaConfig,
    pub(crate) log: Log,
    /// The first offset that this replica does not know to be committed.
    pub(crate) high_watermark: Offset,
    /// The newest leader epoch in the applied metadata.
    pub(crate) leader_epoch: LeaderEpoch,
    /// `None` until the first metadata is applied.
    pub(crate) partition_epoch: Option<PartitionEpoch>,
    /// The registered brokers, which show who may join the ISR.
    pub(crate) brokers: Brokers,
    /// The assigned replicas, in the order of preference.
    pub(crate) replicas: Vec<BrokerId>,
    /// The replicas that a reassignment is adding and that cannot be elected yet.
    pub(crate) adding: BTreeSet<BrokerId>,
    /// The replicas that a reassignment needs in the ISR in order to complete.
    pub(crate) needed_by_reassignment: BTreeSet<BrokerId>,
    /// Whether the ISR in the metadata holds every assigned replica.
    pub(crate) all_in_sync: bool,
    /// Whether the ISR in the metadata holds this replica.
    pub(crate) in_isr: bool,
    /// Consumer fetches that wait for the high watermark to pass their position.
    pub(crate) parked_consumers: BTreeSet<ParkedConsumer>,
    /// Rises when the fetches in flight become obsolete, so that their responses are ignored. It outlives a
    /// change of role. See [`FetchState::generation`](crate::FetchState::generation).
    pub(crate) fetch_generation: u64,
    /// Whether a leader leaves the sync for `flush.messages` to the runtime.
    pub(crate) group_commit: bool,
    /// On a leader with group commit: the offsets of the records that wait for a sync.
    pub(crate) awaiting_sync: Option<Range<Offset>>,
    /// The worst damage that is known in the log.
    pub(crate) damage: Option<ReplicaDamage>,
    /// During a repair: where the committed records of the set-aside log end, and the epoch of the last one.
    pub(crate) set_aside: Option<(LeaderEpoch, Offset)>,
    /// Whether the log may date from before this replica was removed from the partition and added again.
    pub(crate) predates_assignment: bool,
    /// Whether the log that was found at start-up counts as a copy from an unknown source, whatever its
    /// directory says (`compacted_copy.rs`). The first fetch response stores that.
    pub(crate) has_unknown_source: bool,
    /// Whether the replica is known to have stayed assigned while its broker was down.
    /// See [`Replica::mark_assignment_unbroken`](crate::Replica::mark_assignment_unbroken).
    pub(crate) starts_assigned: bool,
    /// Whether the files may be an earlier state of this replica, such as a restored backup. Cleared once the
    /// replica is in sync. See [`Replica::mark_older_copy`](crate::Replica::mark_older_copy).
    pub(crate) is_older_copy: bool,
    /// Set if the log has had a newer version in another data directory. The text explains
    /// that to the operator if the replica is elected. See
    /// [`Replica::mark_superseded`](crate::Replica::mark_superseded).
    pub(crate) superseded: Option<String>,
    /// Whether the replica's newest log was in another directory when this one was opened, and it has not been
    /// in sync since. See `displaced.rs`.
    pub(crate) is_displaced: bool,
    /// Whether the controller has yet to learn that this leader goes on without records that may have been
    /// committed.
    pub(crate) has_given_up_records: bool,
    /// The last time that the partition went on without such records.
    pub(crate) release: Option<PartitionRelease>,
    /// Where the partition's newest log ends, if its last leader has reported that.
    pub(crate) final_log_end: Option<FinalLogEnd>,
    /// If the metadata lists this replica as displaced: the followers whose newest logs have every committed record.
    pub(crate) complete_followers: Option<Vec<BrokerId>>,
    /// The records below this offset may have been restored from a copy. See
    /// [`Replica::mark_records_restored`](crate::Replica::mark_records_restored).
    pub(crate) restored_end: Offset,
    /// Whether the leader comes from an unclean election, and no follower has joined it yet.
    pub(crate) has_unclean_leader: bool,
    /// The bug that a test has enabled.
    pub(crate) transaction_bug: Option<TransactionBug>,
}

/// A waiting consumer fetch. Sorts by position first, which is the order of waking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ParkedConsumer {
    pub(crate) position: Offset,
    pub(crate) ticket: Ticket,
}

/// How the log of a follower or consumer compares with this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FetchPosition {
    /// Its log is a prefix of this one.
    Valid,
    /// Its log ends in records that this one does not have.
    Diverging(Divergence),
    /// Its position is outside this log, or its last epoch is newer than any in this log.
    OutOfRange,
}

impl ReplicaState {
    /// The state before any metadata is applied. `high_watermark` is from [`Log::initial_high_watermark`].
    pub(crate) fn new(
        broker_id: BrokerId,
        config: ReplicaConfig,
        log: Log,
        high_watermark: Offset,
    ) -> ReplicaState {
        ReplicaState {
            broker_id,
            config,
            log,
            high_watermark,
            leader_epoch: LeaderEpoch::ZERO,
            partition_epoch: None,
            brokers: Brokers::new(),
            replicas: Vec::new(),
            adding: BTreeSet::new(),
            needed_by_reassignment: BTreeSet::new(),
            all_in_sync: false,
            in_isr: false,
            parked_consumers: BTreeSet::new(),
            fetch_generation: 0,
            group_commit: false,
            awaiting_sync: None,
            damage: None,
            set_aside: None,
            predates_assignment: false,
            has_unknown_source: false,
            starts_assigned: false,
            is_older_copy: false,
            superseded: None,
            is_displaced: false,
            has_given_up_records: false,
            release: None,
            final_log_end: None,
            complete_followers: None,
            restored_end: Offset::ZERO,
            has_unclean_leader: false,
            transaction_bug: None,
        }
    }

    /// Rejects a request from another leader epoch (KIP-320): one side has missed an election. A request
    /// without an epoch passes.
    ///
    /// Without this check, a deposed leader could take a fetch that was meant for the new leader as an
    /// acknowledgement. The follower's records at those offsets may not be the deposed leader's.
    pub(crate) fn check_leader_epoch(&self, requested: Option<LeaderEpoch>) -> Result<(), NotServed> {
        let ours = self.leader_epoch;
        match requested {
            Some(requested) if requested < ours => Err(NotServed::FencedEpoch { ours }),
            Some(requested) if requested > ours => Err(NotServed::UnknownEpoch { ours }),
            Some(_) | None => Ok(()),
        }
    }

    /// Compares this log with one that ends at `fetch_offset` with a record of `last_epoch` (KIP-595).
    ///
    /// Only one leader writes in an epoch, so two logs that hold the same offset in the same epoch are equal
    /// up to there. Offsets alone prove nothing. Both of these logs end at 3:
    ///
    /// ```text
    /// offset      0      1      2
    /// leader      a/1    b/1    d/2     epoch 1 ends at offset 2
    /// follower    a/1    b/1    c/1     fetches from 3 with last epoch 1: diverging
    /// ```
    pub(crate) fn validate_fetch_position(
        &self,
        fetch_offset: Offset,
        last_epoch: Option<LeaderEpoch>,
    ) -> FetchPosition {
        if fetch_offset < self.log.start_offset() {
            return FetchPosition::OutOfRange;
        }

        if let Some(last_epoch) = last_epoch {
            let Some(ours) = self.end_offset_for_epoch(last_epoch) else { return FetchPosition::OutOfRange };
            if ours.epoch < last_epoch || ours.end_offset < fetch_offset {
                return FetchPosition::Diverging(ours);
            }
        }

        if fetch_offset > self.log.end_offset() { FetchPosition::OutOfRange } else { FetchPosition::Valid }
    }

    /// The largest epoch in this log that is not above `epoch`, and where it ends. `None` if this log has no
    /// epochs, or only older ones.
    pub(crate) fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<Divergence> {
        self.log.end_offset_for(epoch).map(|(epoch, end_offset)| Divergence { epoch, end_offset })
    }

    /// `min.insync.replicas`, capped at the number of replicas.
    pub(crate) fn effective_min_isr(&self) -> usize {
        self.config.min_insync_replicas.min(self.replicas.len())
    }

    /// Whether a broker is registered, unfenced and not shutting down, so that it may join an ISR (KIP-841).
    pub(crate) fn is_eligible(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|registration| registration.eligible)
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds {
            log_start: self.log.start_offset(),
            high_watermark: self.high_watermark,
            log_end: self.log.end_offset(),
        }
    }

    /// Panics unless log start <= high watermark <= log end.
    pub(crate) fn assert_offset_order(&self) {
        let Bounds { log_start, high_watermark, log_end } = self.bounds();
        invariant!(
            "I1",
            log_start <= high_watermark,
            "log start {log_start} > high watermark {high_watermark}"
        );
        invariant!("I2", high_watermark <= log_end, "high watermark {high_watermark} > log end {log_end}");
    }

    /// The effect that writes `leader-epoch-checkpoint` and reports back.
    pub(crate) fn write_epochs(&self) -> Effect {
        Effect::WriteEpochs { leader_epoch: self.leader_epoch, checkpoint: self.log.epoch_checkpoint() }
    }

    /// Schedules the work after an append. Returns the first new offset if `flush.messages` needs a sync.
    pub(crate) fn after_append(&self, appended: Option<Appended>, out: &mut Vec<Effect>) -> Option<Offset> {
        let appended = appended?;
        if appended.epochs_changed {
            out.push(Effect::SaveEpochs(self.log.epoch_checkpoint()));
        }
        if appended.rolled {
            out.push(Effect::SyncDue(SyncUpto::Sealed));
        }
        appended.sync_due.then_some(appended.base_offset)
    }

    /// Makes the runtime retry every parked consumer fetch.
    pub(crate) fn wake_all_consumers(&mut self, out: &mut Vec<Effect>) {
        let parked = std::mem::take(&mut self.parked_consumers);
        out.extend(parked.into_iter().map(|consumer| Effect::WakeFetch { ticket: consumer.ticket }));
    }

    /// Wakes the parked consumers that are affected by what has changed since `before`.
    ///
    /// A truncation or a move of the log start wakes all of them, because their positions may be out of range
    /// and the offsets that they have seen are outdated.
    pub(crate) fn wake_consumers_after_change(&mut self, before: Bounds, out: &mut Vec<Effect>) {
        let start_has_moved = self.log.start_offset() != before.log_start;
        let was_truncated = self.log.end_offset() < before.log_end;
        if start_has_moved || was_truncated {
            self.wake_all_consumers(out);
        }
        self.wake_consumers_below_high_watermark(out);
    }

    /// Wakes the parked consumers whose position the high watermark has passed.
    pub(crate) fn wake_consumers_below_high_watermark(&mut self, out: &mut Vec<Effect>) {
        while let Some(ParkedConsumer { position, ticket }) = self.parked_consumers.first().copied()
            && position < self.high_watermark
        {
            self.parked_consumers.pop_first();
            out.push(Effect::WakeFetch { ticket });
        }
    }

    /// Whether damage forbids changes to the log. Every kind does, except an unreadable batch.
    pub(crate) fn is_read_only(&self) -> bool {
        self.damage.as_ref().is_some_and(|damage| damage.severity >= Severity::Shortened)
    }

    pub(crate) fn severity(&self) -> Option<Severity> {
        self.damage.as_ref().map(|damage| damage.severity)
    }

    /// Whether this log may lack committed records, so that a leader compares it with its followers' logs
    /// before it takes writes. It becomes writable unless a follower has a more complete one.
    pub(crate) fn awaits_followers(&self) -> bool {
        self.severity().is_some_and(Severity::awaits_followers)
    }

    /// Whether the wait for a more complete follower ends within seconds. Clients do not read the log
    /// meanwhile, because an unclean election may have given even its committed offsets to other records.
    pub(crate) fn awaits_followers_briefly(&self) -> bool {
        self.severity().is_some_and(Severity::awaits_followers_briefly)
    }

    /// Whether the damage is of a kind that may have removed committed records from the end of the log.
    pub(crate) fn has_lost_tail(&self) -> bool {
        self.awaits_followers() || matches!(self.severity(), Some(Severity::Restored | Severity::TailLost(_)))
    }

    /// Whether the state of the log allows this replica to fetch as a follower.
    ///
    /// A read-only log cannot append. A log with an unreadable batch can, but fetches only during the leader
    /// epoch in which the damage was found. Once the controller has removed the replica from the ISR, it
    /// therefore cannot catch up and rejoin until it is repaired.
    pub(crate) fn may_fetch(&self) -> bool {
        !self.is_read_only() && self.damage.as_ref().is_none_or(|damage| damage.found_in == self.leader_epoch)
    }

    /// Whether a test has enabled this bug.
    pub(crate) fn has(&self, bug: TransactionBug) -> bool {
        cfg!(feature = "seeded-bugs") && self.transaction_bug == Some(bug)
    }
}
