//! Decides in which order a fetch session serves its ready partitions.
//!
//! If everything fits in a response, the order hardly matters. If not, a single queue would make a write wait
//! for a read of every backlog on the stream, which on a narrow link outlasts `replica.lag.time.max.ms`. So
//! each partition waits in one of three [lanes](Lane), and these rules choose among them:
//!
//! 1. The lanes are served by urgency, each up to a third of the response. They share evenly what is left.
//! 2. Within a lane, the partition whose last read is the oldest goes first, as in Kafka (KIP-74).
//! 3. One read can take a whole response, and only the first may exceed the size limits. So the lanes that
//!    were blocked take turns at *opening* a response with that first read.
//! 4. After a slow response with a backlog, the next one leaves the backlog out if it has other records.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use minikafka_model::{Mono, Offset, TopicPartition};

use crate::outcome::Bounds;

/// A response that takes this long is slow. Leaving the backlog out of the next one costs a round trip, which
/// is then a small price. After quicker responses it could halve the rate at which a distant follower copies.
const SLOW_RESPONSE: Duration = Duration::from_secs(1);

/// The number of responses from which the wait of the partitions in sync is estimated.
const RECENT_RESPONSES: usize = 8;

/// How urgently a partition needs its next read. The most urgent lane is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// No earlier response has left any of its records behind.
    CaughtUp,
    /// It has records left, but none below the high watermark, so writes may be waiting for this follower.
    /// A member of the ISR is never further behind than this. A follower that has just dropped out of the
    /// ISR also gets its next read here, because the high watermark waits for its return.
    InSync,
    /// The follower lacks committed records, so it is not in the ISR.
    Backlog,
}

impl Lane {
    const ALL: [Lane; 3] = [Lane::CaughtUp, Lane::InSync, Lane::Backlog];

    /// The lane of a partition whose next read starts at `position`.
    pub(crate) fn at(position: Offset, bounds: Bounds) -> Lane {
        if position >= bounds.log_end {
            Lane::CaughtUp
        } else if position >= bounds.high_watermark {
            Lane::InSync
        } else {
            Lane::Backlog
        }
    }
}

/// A partition's position within its lane. The lowest is served first. The number is the session's count of
/// reads at the partition's last read, or when it joined the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Its next batch did not fit in a response, and may fit only as the first.
    Oversized(u64),
    Regular(u64),
}

/// Where a partition waits whenever it is ready.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub(crate) lane: Lane,
    rank: Rank,
}

/// The ready partitions of one lane, and what the lane has got of the current response.
#[derive(Debug, Default)]
struct Queue {
    ready: BTreeSet<(Rank, TopicPartition)>,
    /// The size of its records in the response.
    bytes: usize,
    /// The number of its partitions with records in the response.
    reads: usize,
    /// The number of its partitions whose batch did not fit in the response.
    oversized: usize,
}

impl Queue {
    /// The number of partitions for which the response had no space.
    fn left_out(&self) -> usize {
        self.ready.len() + self.oversized
    }

    /// Whether the lane might never advance unless it opens a response.
    fn is_blocked(&self) -> bool {
        self.oversized > 0 || (self.reads == 0 && !self.ready.is_empty())
    }
}

/// How many further responses it takes to serve the partitions that did not fit in the last one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueuedResponses {
    /// For all of them.
    pub all: usize,
    /// For those that are in sync.
    pub in_sync: usize,
}

/// The ready partitions of a fetch session.
#[derive(Debug, Default)]
pub(crate) struct ServingOrder {
    /// Indexed by [`Lane`].
    queues: [Queue; 3],
    /// The number of reads and new partitions so far.
    clock: u64,
    /// The blocked lane that opens the current response.
    opener: Option<Lane>,
    /// The lane of the current response's first read.
    opened_by: Option<Lane>,
    /// For each of the latest responses, how many more like it the partitions in sync would have needed.
    recent_in_sync_waits: VecDeque<usize>,
    /// When the backlog had its first turn in the current response.
    backlog_turn_at: Option<Mono>,
    /// The same time for the previous response, if that had records of the backlog.
    previous_backlog_at: Option<Mono>,
}

impl ServingOrder {
    /// The place of a partition that joins the session. It ranks behind the others, because a throttled
    /// partition joins again for each read.
    pub(crate) fn new_place(&mut self) -> Place {
        Place { lane: Lane::CaughtUp, rank: self.last_rank() }
    }

    fn last_rank(&mut self) -> Rank {
        self.clock += 1;
        Rank::Regular(self.clock)
    }

    pub(crate) fn insert(&mut self, partition: TopicPartition, place: Place) {
        self.queue_mut(place.lane).ready.insert((place.rank, partition));
    }

    /// Removes a partition, if it is ready.
    pub(crate) fn remove(&mut self, partition: TopicPartition, place: Place) {
        self.queue_mut(place.lane).ready.remove(&(place.rank, partition));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queues.iter().all(|queue| queue.ready.is_empty())
    }

    /// Takes the next partition for a response of `max_bytes` that still has space.
    pub(crate) fn pop(&mut self, now: Mono, max_bytes: usize) -> Option<TopicPartition> {
        let lane = self.next_lane(now, max_bytes)?;
        if lane == Lane::Backlog {
            self.backlog_turn_at.get_or_insert(now);
        }
        self.pop_from(lane)
    }

    /// Takes the next partition of one lane.
    pub(crate) fn pop_from(&mut self, lane: Lane) -> Option<TopicPartition> {
        self.queue_mut(lane).ready.pop_first().map(|(_, partition)| partition)
    }

    fn next_lane(&self, now: Mono, max_bytes: usize) -> Option<Lane> {
        if self.backlog_yields(now) {
            let in_sync = self.share_among(&[Lane::CaughtUp, Lane::InSync], max_bytes);
            if in_sync.is_some() || self.opened_by.is_some() {
                return in_sync;
            }
        }
        self.share_among(&Lane::ALL, max_bytes)
    }

    /// Chooses the opener if the response has no records yet. Otherwise chooses the most urgent of `lanes`
    /// that has not had its share, or else the one that has got the least.
    fn share_among(&self, lanes: &[Lane], max_bytes: usize) -> Option<Lane> {
        let ready = || lanes.iter().copied().filter(|lane| !self.queue(*lane).ready.is_empty());
        if self.opened_by.is_none() && ready().any(|lane| Some(lane) == self.opener) {
            return self.opener;
        }

        let share = max_bytes / Lane::ALL.len();
        let below_share = ready().find(|lane| self.queue(*lane).bytes < share);
        below_share.or_else(|| ready().min_by_key(|lane| self.queue(*lane).bytes))
    }

    /// Whether the backlog gets this response only if no other lane has records for it.
    ///
    /// A follower acknowledges a response once it has all of it. At 4 MiB/s, a write that shares a response
    /// with 10 MiB of backlog would wait 2.5 s for that. The backlog never yields twice in a row.
    fn backlog_yields(&self, now: Mono) -> bool {
        let previous_was_slow = self.previous_backlog_at.is_some_and(|at| now.since(at) >= SLOW_RESPONSE);
        previous_was_slow && self.queue(Lane::Backlog).reads == 0
    }

    /// Charges a read to the partition's lane, and ranks the partition last. The partition must not be ready.
    pub(crate) fn record_read(&mut self, place: &mut Place, bytes: usize) {
        self.opened_by.get_or_insert(place.lane);
        self.queue_mut(place.lane).reads += 1;
        self.record_bytes(place.lane, bytes);
        place.rank = self.last_rank();
    }

    /// Charges a lane for records in the response.
    pub(crate) fn record_bytes(&mut self, lane: Lane, bytes: usize) {
        self.queue_mut(lane).bytes += bytes;
    }

    /// Ranks a partition first whose batch did not fit. It must not be ready until the next response.
    pub(crate) fn record_oversized(&mut self, place: &mut Place) {
        self.queue_mut(place.lane).oversized += 1;
        if let Rank::Regular(last_read) = place.rank {
            place.rank = Rank::Oversized(last_read);
        }
    }

    /// Ends the current response, and chooses the lane that opens the next.
    pub(crate) fn finish_response(&mut self) -> QueuedResponses {
        let [caught_up, in_sync, backlog] = &self.queues;
        let in_sync_left_out = caught_up.left_out() + in_sync.left_out();
        let for_in_sync = in_sync_left_out.div_ceil((caught_up.reads + in_sync.reads).max(1));
        let for_backlog = backlog.left_out().div_ceil(backlog.reads.max(1));

        let backlog_turn_at = self.backlog_turn_at.take();
        self.previous_backlog_at = if backlog.reads > 0 { backlog_turn_at } else { None };

        let for_in_sync = self.record_in_sync_wait(for_in_sync);
        let queued = QueuedResponses { all: for_in_sync.max(for_backlog), in_sync: for_in_sync };

        // The turn passes on to the less urgent lanes, and then starts again with the most urgent.
        if let Some(opened_by) = self.opened_by.take() {
            self.opener =
                Lane::ALL.into_iter().find(|lane| *lane > opened_by && self.queue(*lane).is_blocked());
        }

        for queue in &mut self.queues {
            queue.bytes = 0;
            queue.reads = 0;
            queue.oversized = 0;
        }
        queued
    }

    /// Returns the wait to report: the longest recent one, unless nothing waits any more. The lanes take turns
    /// at opening a response, so one with many small reads says little about the wait for a large read.
    fn record_in_sync_wait(&mut self, responses: usize) -> usize {
        let recent = &mut self.recent_in_sync_waits;
        recent.push_front(responses);
        recent.truncate(RECENT_RESPONSES);
        if responses == 0 { 0 } else { recent.iter().copied().fold(0, usize::max) }
    }

    fn queue(&self, lane: Lane) -> &Queue {
        &self.queues[lane as usize]
    }

    fn queue_mut(&mut self, lane: Lane) -> &mut Queue {
        &mut self.queues[lane as usize]
    }
}

#[cfg(test)]
#[path = "serving_order_tests.rs"]
mod tests;
