//! Serves a consumer's fetch of one partition. The replica checks the leader epoch and the fetch offset, and
//! plans a read of committed records. A fetch with nothing to read can be parked until there are some.

use minikafka_model::{LeaderEpoch, Offset, Ticket, seeded_bug};

use crate::outcome::{Bounds, Divergence, NotServed};
use crate::read::{Isolation, Plan, ReadLimit, ReadPlan};
use crate::replica::Replica;
use crate::seeded::{SeededBug, TransactionBug};
use crate::state::{FetchPosition, ParkedConsumer, ReplicaState};

/// A consumer's fetch of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerFetch {
    /// The consumer's current leader epoch. `None` skips the check.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The fetch offset.
    pub position: Offset,
    /// Epoch of the record before `position` (Fetch v12 and later), checked against the epoch history.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether a follower may serve the fetch. Kafka allows it from Fetch v11, even without a replica
    /// selector.
    pub follower_may_serve: bool,
    /// How much may be read.
    pub limit: ReadLimit,
}

/// The outcome of a consumer's fetch of one partition.
#[derive(Debug)]
pub enum ConsumerFetchResult {
    /// Committed records are available. Run the plan after releasing the lock.
    Read {
        /// The read to perform.
        plan: ReadPlan,
        /// The current log bounds.
        bounds: Bounds,
    },
    /// Nothing to read yet; [`Replica::park`](crate::Replica::park) waits for it.
    Empty {
        /// The current log bounds.
        bounds: Bounds,
    },
    /// The consumer has read records that this log does not have.
    Diverging(Divergence, Bounds),
    /// OFFSET_OUT_OF_RANGE (1).
    OutOfRange(Bounds),
    /// The replica cannot serve the request.
    Refused(NotServed),
}

impl Replica {
    /// Plans a consumer's fetch on a leader or, if the request allows it, on a follower.
    pub fn consumer_fetch(&self, fetch: &ConsumerFetch, isolation: Isolation) -> ConsumerFetchResult {
        let replica = match self.readable_state(fetch.leader_epoch, fetch.follower_may_serve) {
            Ok(replica) => replica,
            Err(error) => return ConsumerFetchResult::Refused(error),
        };
        if !self.is_leader() && replica.must_redirect_to_leader(fetch.position) {
            return ConsumerFetchResult::Refused(NotServed::NotLeader);
        }

        // A leader whose log was cut short by a crash, or may be an old copy, first waits a few seconds for a
        // follower with a more complete log to take over. It serves no consumer meanwhile.
        // Nor does a displaced one that is handing over, because its successor may have other records.
        let is_handing_over =
            replica.is_displaced && self.as_leader().is_some_and(|(it, _)| !it.isr.is_alone());
        let may_be_replaced =
            replica.awaits_followers_briefly() || (is_handing_over && replica.is_read_only());
        seeded_bug!(replica.config, ReadWhileAwaitingFollowers => let may_be_replaced = false);
        if may_be_replaced {
            return ConsumerFetchResult::Refused(NotServed::Offline);
        }

        let bounds = replica.bounds();
        // If this log has lost records at its end, the consumer's position may well be right. An error about
        // the position would make the consumer reset its offset.
        let may_have_lost_position = replica.has_lost_tail() && fetch.position >= bounds.log_start;
        match replica.validate_fetch_position(fetch.position, fetch.last_epoch) {
            FetchPosition::Valid => {}
            FetchPosition::Diverging(_) | FetchPosition::OutOfRange if may_have_lost_position => {
                return ConsumerFetchResult::Refused(NotServed::Offline);
            }
            FetchPosition::Diverging(divergence) => {
                return ConsumerFetchResult::Diverging(divergence, bounds);
            }
            FetchPosition::OutOfRange => return ConsumerFetchResult::OutOfRange(bounds),
        }

        let upto = replica.readable_end(isolation);
        seeded_bug!(replica.config, ReadAboveHighWatermark => let upto = bounds.log_end);
        if fetch.position >= upto {
            // An empty response says that the consumer has read everything. An application that loads a topic
            // to its end would then start without the records that this log has lost.
            if replica.has_lost_tail() {
                return ConsumerFetchResult::Refused(NotServed::Offline);
            }
            return ConsumerFetchResult::Empty { bounds };
        }

        let plan =
            Plan::Consumer { reader: replica.log.reader(), from: fetch.position, upto, limit: fetch.limit };
        ConsumerFetchResult::Read { plan: ReadPlan(plan), bounds }
    }

    /// Parks a consumer fetch until the high watermark passes `position`, the log is shortened at either end,
    /// or the role changes. [`Effect::WakeFetch`](crate::Effect::WakeFetch) signals that. Returns false if
    /// the fetch was not parked, and the caller should retry it immediately.
    pub fn park(&mut self, ticket: Ticket, position: Offset) -> bool {
        let Some(online) = self.online_mut() else { return false };
        let has_committed_records = position < online.state.high_watermark;
        if has_committed_records {
            return false;
        }

        online.state.parked_consumers.insert(ParkedConsumer { position, ticket });
        true
    }

    /// Checks the leader epoch and then the role for a consumer's request.
    pub(crate) fn readable_state(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        follower_may_serve: bool,
    ) -> Result<&ReplicaState, NotServed> {
        let replica = self.state().ok_or_else(|| self.unavailable_error())?;
        replica.check_leader_epoch(leader_epoch)?;
        if self.is_leader() || follower_may_serve { Ok(replica) } else { Err(NotServed::NotLeader) }
    }
}

impl ReplicaState {
    /// Whether this follower may lack committed records, and must therefore send the consumer to the leader.
    ///
    /// A consumer that sends no leader epoch keeps fetching from a former leader. If that replica has lost
    /// records, OFFSET_OUT_OF_RANGE would reset a valid position, and an empty response would tell the
    /// consumer that it has read the entire partition.
    fn must_redirect_to_leader(&self, position: Offset) -> bool {
        let may_lack_position = !self.in_isr && position >= self.high_watermark;
        seeded_bug!(self.config, LaggingFollowerResetsConsumer => let may_lack_position = false);
        seeded_bug!(self.config, OlderCopyServesAsFollower => return may_lack_position);
        self.is_older_copy || may_lack_position
    }

    /// The first offset that a consumer may not read.
    ///
    /// Consumers stop at the high watermark. An election can replace a record `x` above it with a record `y`
    /// at the same offset. A consumer that had read `x` would have seen a write that was never committed, and
    /// would skip `y`.
    pub(crate) fn readable_end(&self, isolation: Isolation) -> Offset {
        seeded_bug!(self, TransactionBug::ReadAboveLastStableOffset => return self.high_watermark);
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.log.last_stable_offset(self.high_watermark),
        }
    }
}
