//! What a leader knows in one leader epoch: the ISR, the progress of its followers and the waiting writes.
//!
//! Its rules are in `produce.rs`, `follower_fetch.rs`, `high_watermark.rs`, `isr_change.rs` and `straggler/`.
//!
//! Two groups of fields serve rules that Kafka does not have:
//!
//! - A *straggler* is a follower that delays writes for longer than `minikafka.replica.straggler.ms`. The
//!   leader removes it from the ISR, and *holds* it out for a while.
//! - A *read-only leader* has a damaged or missing log. It collects its followers' log ends to find one that
//!   can take over (`succession.rs`).

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{BrokerId, LeaderEpoch, Mono, Offset, PartitionEpoch};

use crate::batch_cache::BatchCache;
use crate::effect::{Effect, StreamId};
use crate::isr::Isr;
use crate::log_end::LogEnd;
use crate::metadata::PartitionMetadata;
use crate::outcome::{ProduceDone, Written};
use crate::progress::{CaughtUpSamples, Progress};
use crate::purgatory::Purgatory;
use crate::state::ReplicaState;
use crate::straggler_holds::Holds;
use crate::verification::RecentMarkers;
use crate::watched_writes::WatchedWrites;

/// The maximum number of parked streams per follower.
const MAX_PARKED_STREAMS: usize = 8;

/// The leader role of a replica.
#[derive(Debug)]
pub(crate) struct Leader {
    /// The first leader epoch of this *leadership*: the unbroken run of epochs that this process has led. The
    /// epoch can rise without a change of leader, as when a reassignment removes a follower.
    pub(crate) since: LeaderEpoch,
    /// The log end offset when the epoch `since` began.
    pub(crate) leadership_start: Offset,
    /// The log end offset when the current epoch began.
    pub(crate) epoch_start: Offset,
    /// False until the epoch's start offset is on disk.
    pub(crate) accepts_writes: bool,
    pub(crate) isr: Isr,
    /// Every other assigned replica, in the ISR or not.
    pub(crate) followers: BTreeMap<BrokerId, Progress>,
    /// Where the log ended at recent times, which shows when a member was last caught up.
    pub(crate) samples: CaughtUpSamples,
    /// The followers that the high watermark does not wait for, unless they are in the ISR: throttled ones
    /// whose last fetch did not reach the log end, and those that have not fetched since their registration
    /// changed or their hold ended.
    pub(crate) throttled: BTreeSet<BrokerId>,
    /// The appended writes whose response waits for the high watermark or for a sync.
    pub(crate) purgatory: Purgatory,
    /// The waiting writes that are timed in order to detect stragglers.
    pub(crate) watched_writes: WatchedWrites,
    /// The stragglers that may not join the ISR yet.
    pub(crate) holds: Holds,
    /// A follower that has delayed writes to several other partitions. It is removed from this ISR too, once
    /// no other ISR change is pending.
    pub(crate) common_straggler: Option<BrokerId>,
    /// The last transaction marker of recent producers, so that a late write cannot reopen a transaction.
    pub(crate) markers: RecentMarkers,
    /// Batches of this epoch that some in-sync replica still lacks.
    pub(crate) batch_cache: BatchCache,
    /// Follower streams that wait for this partition to change, in ascending order.
    pub(crate) parked_streams: Vec<ParkedStream>,
    /// When the ISR is next checked for lagging members.
    pub(crate) next_isr_check: Mono,
    /// Whether the ISR check has been postponed once already. See
    /// [`Replica::postpone_late_isr_check`](crate::Replica::postpone_late_isr_check).
    pub(crate) is_isr_check_postponed: bool,
    /// When the pending ISR change was proposed.
    pub(crate) isr_proposed_at: Mono,
    /// The partition epoch of the last NOT_ENOUGH_REPLICAS event, so that retries do not flood the event log.
    pub(crate) min_isr_reported_in: Option<PartitionEpoch>,
    /// The storage error, if the last write failed for lack of space.
    pub(crate) disk_full: Option<String>,
    /// On a read-only leader: the last epoch and log end of each follower.
    pub(crate) reported_ends: BTreeMap<BrokerId, LogEnd>,
    /// On a read-only leader: when each follower first reported or was unfenced.
    pub(crate) returned_at: BTreeMap<BrokerId, Mono>,
    /// On a read-only leader: since when it has waited for the followers to report their log ends.
    pub(crate) seeking_successor_since: Mono,
    /// On a read-only leader: the followers that have reported that they are displaced.
    pub(crate) displaced_followers: BTreeSet<BrokerId>,
    /// On a read-only leader: whether the operator has allowed the partition to resume without the records in
    /// the missing data directories.
    pub(crate) is_released: bool,
}

/// A follower's stream that waits for the partition to change. Sorts by follower first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ParkedStream {
    pub(crate) follower: BrokerId,
    pub(crate) stream: StreamId,
}

impl Leader {
    /// Creates the state for the start of a leader epoch. A new leader knows nothing about its followers'
    /// logs until they fetch in its epoch.
    pub(crate) fn new(replica: &ReplicaState, now: Mono, metadata: &PartitionMetadata) -> Leader {
        let followers = metadata
            .replicas
            .iter()
            .filter(|id| **id != replica.broker_id)
            .map(|id| (*id, Progress::at_epoch_start(metadata.isr.contains(id), now)))
            .collect();

        Leader {
            since: metadata.leader_epoch,
            leadership_start: replica.log.end_offset(),
            epoch_start: replica.log.end_offset(),
            accepts_writes: false,
            isr: Isr::committed_at(metadata.isr.clone(), metadata.partition_epoch),
            followers,
            samples: CaughtUpSamples::default(),
            throttled: BTreeSet::new(),
            purgatory: Purgatory::default(),
            watched_writes: WatchedWrites::default(),
            holds: Holds::default(),
            common_straggler: None,
            markers: RecentMarkers::default(),
            batch_cache: BatchCache::new(metadata.leader_epoch, &replica.config.recent),
            parked_streams: Vec::new(),
            next_isr_check: now.after(replica.config.isr_check_interval()),
            is_isr_check_postponed: false,
            isr_proposed_at: now,
            min_isr_reported_in: None,
            disk_full: None,
            reported_ends: BTreeMap::new(),
            returned_at: BTreeMap::new(),
            seeking_successor_since: now,
            displaced_followers: BTreeSet::new(),
            is_released: false,
        }
    }

    /// Carries over the state that outlasts an epoch when the same process also leads the next one: the
    /// waiting writes, the recent transaction markers and the tracking of stragglers.
    pub(crate) fn inherit(&mut self, previous: &mut Leader) {
        self.since = previous.since;
        self.leadership_start = previous.leadership_start;
        self.purgatory = std::mem::take(&mut previous.purgatory);
        self.markers = std::mem::take(&mut previous.markers);
        self.holds = std::mem::take(&mut previous.holds);

        // Every follower must report its log end again, so its time to acknowledge a write starts over.
        self.watched_writes = std::mem::take(&mut previous.watched_writes);
        self.watched_writes.restart_waits();
    }

    /// Wakes the followers' parked fetches and withdraws a pending ISR change, because both are valid in only
    /// one leader epoch.
    pub(crate) fn end_epoch(&mut self, out: &mut Vec<Effect>) {
        self.wake_streams(out);
        if self.isr.in_flight() {
            out.push(Effect::WithdrawIsr);
        }
    }

    /// Whether only the pending write of `leader-epoch-checkpoint` keeps this leader from accepting writes.
    pub(crate) fn awaits_checkpoint(&self, replica: &ReplicaState) -> bool {
        !self.accepts_writes && self.disk_full.is_none() && !replica.is_read_only()
    }

    /// Whether the ISR is below `min.insync.replicas`. Only the committed ISR counts, because the controller
    /// may yet reject a pending addition.
    pub(crate) fn is_under_min_isr(&self, replica: &ReplicaState) -> bool {
        self.isr.committed().len() < replica.effective_min_isr()
    }

    /// Completes every waiting write with the error `outcome`. Their records stay in the log.
    pub(crate) fn fail_waiting_writes(&mut self, outcome: fn(Written) -> ProduceDone, out: &mut Vec<Effect>) {
        for (ticket, written) in self.purgatory.take_all() {
            out.push(Effect::Produced { ticket, done: outcome(written) });
        }
    }

    /// Parks a follower's stream until the partition changes. A follower can briefly have several: after a
    /// partition moves between streams, the old stream's request may be served last, and the new stream must
    /// still be woken.
    pub(crate) fn park_stream(&mut self, follower: BrokerId, stream: StreamId, out: &mut Vec<Effect>) {
        let parked = &mut self.parked_streams;
        let entry = ParkedStream { follower, stream };
        if let Err(index) = parked.binary_search(&entry) {
            parked.insert(index, entry);
        }

        let streams_of_follower = parked.iter().filter(|other| other.follower == follower).count();
        if streams_of_follower > MAX_PARKED_STREAMS
            && let Some(index) =
                parked.iter().position(|other| other.follower == follower && other.stream != stream)
        {
            // The oldest stream is probably closed. If not, it fetches and parks again.
            let oldest = parked.remove(index);
            out.push(Effect::WakeStream { stream: oldest.stream });
        }
    }

    /// Unparks every follower stream, so that its session serves this partition again.
    pub(crate) fn wake_streams(&mut self, out: &mut Vec<Effect>) {
        out.extend(self.parked_streams.drain(..).map(|parked| Effect::WakeStream { stream: parked.stream }));
    }
}
