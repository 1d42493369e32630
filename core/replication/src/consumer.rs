//! Consumer requests: Fetch, ListOffsets and OffsetForLeaderEpoch.

use minikafka_model::{LeaderEpoch, Offset, Ticket, WallMs};

use crate::follower_fetch::Place;
use crate::read::Plan;
use crate::replica::{Online, Role};
use crate::{Bounds, Divergence, NotServed, OffsetLookup, ReadLimit, ReadPlan, SeededBug};

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// It reads up to the high watermark.
    ReadUncommitted,
    /// It reads up to the last stable offset, and skips aborted transactions.
    ReadCommitted,
}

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

/// The result of a consumer fetch.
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
    /// The reader holds records that this log does not.
    Diverging(Divergence, Bounds),
    /// OFFSET_OUT_OF_RANGE (1).
    OutOfRange(Bounds),
    /// The replica cannot serve the request.
    Refused(NotServed),
}

/// The offset that a ListOffsets request looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -2 and -4: the log start offset.
    Earliest,
    /// -1: the high watermark, or the last stable offset for `read_committed`.
    Latest,
    /// -3: the record with the largest timestamp.
    MaxTimestamp,
    /// The first record with a timestamp not below this one.
    AtOrAfter(WallMs),
}

/// The result of ListOffsets.
#[derive(Debug, Clone)]
pub enum ListOffsetsResult {
    /// The log must be searched. Run the lookup without the lock; it returns one of the other variants.
    Lookup(OffsetLookup),
    /// A matching offset was found.
    At {
        /// The offset.
        offset: Offset,
        /// The record's timestamp, for the lookups by time.
        timestamp: Option<WallMs>,
        /// The leader epoch at that offset.
        leader_epoch: Option<LeaderEpoch>,
    },
    /// No committed record matches.
    NotFound,
    /// OFFSET_NOT_AVAILABLE (78): the high watermark has not reached the start of this leader's epoch, so the
    /// result could be lower than one the previous leader returned (KIP-207).
    NotAvailable,
    /// The replica cannot serve the request.
    Refused(NotServed),
}

/// The result of OffsetForLeaderEpoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EpochEndResult {
    /// The largest epoch not above the requested one, and its end offset. The latest epoch ends at the log
    /// end, not at the high watermark.
    Found(Divergence),
    /// The epoch is not in the epoch history.
    Unknown,
    /// The replica cannot serve the request.
    Refused(NotServed),
}

impl Online {
    fn readable_end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset(),
        }
    }

    /// Plans a consumer fetch on a leader or, if the request allows it, on a follower.
    pub(crate) fn consumer_fetch(&self, ask: &ConsumerFetch, isolation: Isolation) -> ConsumerFetchResult {
        if let Err(refused) = self.fence(ask.leader_epoch) {
            return ConsumerFetchResult::Refused(refused);
        }
        if !matches!(self.role, Role::Leader(_)) && !ask.follower_may_serve {
            return ConsumerFetchResult::Refused(NotServed::NotLeader);
        }
        let bounds = self.bounds();
        match self.place(ask.position, ask.last_epoch) {
            Place::Within => {}
            // The consumer's position is right and this log is wrong: it must not reset its offset.
            _ if self.has_lost_tail() && ask.position >= bounds.log_start => {
                return ConsumerFetchResult::Refused(NotServed::Offline);
            }
            Place::Diverging(divergence) => return ConsumerFetchResult::Diverging(divergence, bounds),
            Place::OutOfRange => return ConsumerFetchResult::OutOfRange(bounds),
        }
        let upto = if self.context.config.has(SeededBug::ReadAboveHighWatermark) {
            bounds.log_end
        } else {
            self.readable_end(isolation)
        };
        if ask.position < upto {
            let plan =
                Plan::Consumer { reader: self.log.reader(), from: ask.position, upto, limit: ask.limit };
            ConsumerFetchResult::Read { plan: ReadPlan(plan), bounds }
        } else {
            ConsumerFetchResult::Empty { bounds }
        }
    }

    /// Parks the caller until the high watermark passes `position`. Returns false if it already has.
    pub(crate) fn park(&mut self, ticket: Ticket, position: Offset) -> bool {
        if position < self.high_watermark {
            return false;
        }
        self.parked_consumers.insert((position, ticket));
        true
    }

    pub(crate) fn list_offsets(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        any_role: bool,
        isolation: Isolation,
    ) -> ListOffsetsResult {
        if let Err(refused) = self.fence(leader_epoch) {
            return ListOffsetsResult::Refused(refused);
        }
        let leader = match &self.role {
            Role::Leader(leader) => Some(leader),
            _ if any_role => None,
            _ => return ListOffsetsResult::Refused(NotServed::NotLeader),
        };
        let behind_epoch_start = leader.is_some_and(|leader| self.high_watermark < leader.epoch_start);
        let upto = self.readable_end(isolation);
        let at_or_after = match spec {
            OffsetSpec::Earliest => {
                let offset = self.log.start_offset();
                let leader_epoch = self.log.epochs().epoch_at(offset);
                return ListOffsetsResult::At { offset, timestamp: None, leader_epoch };
            }
            OffsetSpec::Latest if behind_epoch_start => return ListOffsetsResult::NotAvailable,
            OffsetSpec::Latest => {
                let leader_epoch = Some(self.leader_epoch());
                return ListOffsetsResult::At { offset: upto, timestamp: None, leader_epoch };
            }
            OffsetSpec::MaxTimestamp => None,
            OffsetSpec::AtOrAfter(time) => Some(time),
        };
        ListOffsetsResult::Lookup(OffsetLookup {
            reader: self.log.reader(),
            at_or_after,
            upto,
            behind_epoch_start,
        })
    }

    pub(crate) fn end_of_epoch(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> EpochEndResult {
        if let Err(refused) = self.fence(leader_epoch) {
            return EpochEndResult::Refused(refused);
        }
        if !matches!(self.role, Role::Leader(_)) {
            return EpochEndResult::Refused(NotServed::NotLeader);
        }
        if self.has_lost_tail() {
            return EpochEndResult::Refused(NotServed::Offline);
        }
        self.log_end_offset_for(epoch).map_or(EpochEndResult::Unknown, EpochEndResult::Found)
    }
}
