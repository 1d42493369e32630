//! Looks up offsets in one partition. ListOffsets finds the start of the log, its readable end or a record by
//! timestamp. OffsetForLeaderEpoch finds where a leader epoch ends.

use minikafka_model::{LeaderEpoch, Offset, WallMs, seeded_bug};
use minikafka_storage::{LogError, LogReader, TimeHit};

use crate::outcome::{Divergence, NotServed};
use crate::read::Isolation;
use crate::replica::Replica;
use crate::seeded::SeededBug;

/// The offset that a ListOffsets request looks for. The negative numbers are the special values of the
/// request's timestamp field.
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
        offset: Offset,
        /// The record's timestamp, for the lookups by time.
        timestamp: Option<WallMs>,
        /// The leader epoch at that offset.
        leader_epoch: Option<LeaderEpoch>,
    },
    /// No committed record matches.
    NotFound,
    /// OFFSET_NOT_AVAILABLE (78): the result could be lower than one the previous leader returned (KIP-207).
    /// The high watermark has not reached the start of this leader's epoch, or the log may have lost its
    /// tail.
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

impl Replica {
    /// Handles ListOffsets for one partition. `any_role` lets a follower respond, for debugging.
    pub fn list_offsets(
        &self,
        leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        any_role: bool,
        isolation: Isolation,
    ) -> ListOffsetsResult {
        let replica = match self.readable_state(leader_epoch, any_role) {
            Ok(replica) => replica,
            Err(error) => return ListOffsetsResult::Refused(error),
        };

        // A leader whose log was cut short by a crash, or may be an old copy, first waits a few seconds for a
        // follower with a more complete log to take over. It reports no offsets meanwhile.
        let may_be_replaced = replica.awaits_followers_briefly();
        seeded_bug!(replica.config, OffsetsWhileAwaitingFollowers => let may_be_replaced = false);
        if may_be_replaced {
            return ListOffsetsResult::NotAvailable;
        }

        // A new leader's high watermark may be lower than one that the previous leader has reported, and so may
        // the end of a damaged log. Clients must not see the latest offset go back (KIP-207).
        let behind_epoch_start =
            self.as_leader().is_some_and(|(leader, _)| replica.high_watermark < leader.leadership_start);
        let is_end_unknown = behind_epoch_start || replica.has_lost_tail();
        seeded_bug!(replica.config, OffsetsWhileAwaitingFollowers => let is_end_unknown = behind_epoch_start);
        let upto = replica.readable_end(isolation);

        let at_or_after = match spec {
            OffsetSpec::Earliest => {
                let offset = replica.log.start_offset();
                let leader_epoch = replica.log.epochs().epoch_at(offset);
                return ListOffsetsResult::At { offset, timestamp: None, leader_epoch };
            }
            OffsetSpec::Latest if is_end_unknown => return ListOffsetsResult::NotAvailable,
            OffsetSpec::Latest => {
                let leader_epoch = Some(replica.leader_epoch);
                return ListOffsetsResult::At { offset: upto, timestamp: None, leader_epoch };
            }
            OffsetSpec::MaxTimestamp if replica.has_lost_tail() => return ListOffsetsResult::NotAvailable,
            OffsetSpec::MaxTimestamp => None,
            OffsetSpec::AtOrAfter(time) => Some(time),
        };
        ListOffsetsResult::Lookup(OffsetLookup {
            reader: replica.log.reader(),
            at_or_after,
            upto,
            is_end_unknown,
        })
    }

    /// Returns the first offset of each epoch of the log. Returns `None` if this replica has not led without
    /// a break from the epoch `since` on, or if it has lost the end of its log.
    pub fn epoch_starts(&self, since: LeaderEpoch) -> Option<Vec<(LeaderEpoch, Offset)>> {
        let replica = self.state()?;
        if self.leader_since() != Some(since) || replica.has_lost_tail() {
            return None;
        }

        let entries = replica.log.epochs().entries();
        Some(entries.iter().map(|entry| (entry.epoch, entry.start)).collect())
    }

    /// Handles OffsetForLeaderEpoch: finds where `epoch` ends in the leader's log. `leader_epoch` is the
    /// epoch that the client believes to be current.
    pub fn end_of_epoch(&self, leader_epoch: Option<LeaderEpoch>, epoch: LeaderEpoch) -> EpochEndResult {
        let follower_may_serve = false;
        match self.readable_state(leader_epoch, follower_may_serve) {
            Err(error) => EpochEndResult::Refused(error),
            Ok(replica) if replica.has_lost_tail() => EpochEndResult::Refused(NotServed::Offline),
            Ok(replica) => {
                replica.end_offset_for_epoch(epoch).map_or(EpochEndResult::Unknown, EpochEndResult::Found)
            }
        }
    }
}

/// A timestamp lookup (ListOffsets) on a snapshot of the log.
#[derive(Debug, Clone)]
pub struct OffsetLookup {
    reader: LogReader,
    /// The timestamp to look for. `None` looks for the record with the largest timestamp.
    at_or_after: Option<WallMs>,
    /// The high watermark or the last stable offset.
    upto: Offset,
    /// Whether an earlier leader may have committed records above `upto`.
    is_end_unknown: bool,
}

impl OffsetLookup {
    /// Performs the lookup. A match that the consumer cannot read yet is reported as not found, or as not
    /// available while the end of the partition is unknown.
    ///
    /// # Errors
    /// An I/O error or corrupt data.
    pub fn run(self) -> Result<ListOffsetsResult, LogError> {
        let found = match self.at_or_after {
            Some(time) => self.reader.lookup_time(time),
            None => self.reader.max_timestamp(),
        };
        let found: Option<TimeHit> = match found {
            // The log has changed since the snapshot was taken. The client can retry.
            Err(LogError::Truncated | LogError::Deleted { .. } | LogError::OutOfRange { .. }) => {
                return Ok(ListOffsetsResult::NotAvailable);
            }
            found => found?,
        };

        Ok(match found {
            Some(hit) if hit.offset < self.upto => ListOffsetsResult::At {
                offset: hit.offset,
                timestamp: Some(hit.timestamp),
                leader_epoch: hit.leader_epoch,
            },
            _ if self.is_end_unknown => ListOffsetsResult::NotAvailable,
            _ => ListOffsetsResult::NotFound,
        })
    }
}
