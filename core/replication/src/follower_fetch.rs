//! Serves a follower's fetch: checks epochs and divergence, records progress, then reads or parks.

use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset};

use crate::read::Plan;
use crate::replica::{Online, Role};
use crate::{
    Bounds, Divergence, Effect, NotServed, ReadLimit, ReadPlan, Reason, ReplicaEvent, SeededBug, StreamId,
};

/// A follower's fetch of one partition, as built by [`LeaderSession`](crate::LeaderSession).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower's broker id.
    pub broker: BrokerId,
    /// The follower's broker epoch.
    pub broker_epoch: BrokerEpoch,
    /// The stream that carries the fetch.
    pub stream: StreamId,
    /// The leader epoch it follows.
    pub leader_epoch: LeaderEpoch,
    /// The offset to read from.
    pub position: Offset,
    /// Epoch of the batch before `position`; none while the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log end offset. Present for a new request, absent for a wake-up.
    pub acknowledged: Option<Offset>,
    /// Its log start.
    pub log_start: Offset,
    /// Its last append lacked disk space or file descriptors.
    pub cannot_append: bool,
    /// See [`FetchState::set_aside`](crate::FetchState::set_aside).
    pub set_aside: Option<(LeaderEpoch, Offset)>,
    /// The high watermark and log start offset last sent on this stream.
    pub told: Option<(Offset, Offset)>,
    /// Whether a change to only those offsets may be delayed until there are records to send.
    pub marks_may_wait: bool,
    /// The read limit. Zero bytes only records the follower's progress.
    pub limit: ReadLimit,
}

/// The result of a follower fetch.
#[derive(Debug)]
pub enum FollowerFetchResult {
    /// Records are available. Run the plan after releasing the lock.
    Read {
        /// The read to perform.
        plan: ReadPlan,
        /// The current log bounds.
        bounds: Bounds,
    },
    /// There are records, and the limit was zero.
    Later,
    /// No records, but the high watermark or the log start moved.
    News {
        /// The current log bounds.
        bounds: Bounds,
    },
    /// Nothing to send now: [`Effect::WakeStream`] will come.
    Parked {
        /// The high watermark or the log start moved, and may wait.
        untold: bool,
    },
    /// The logs diverge: the follower must truncate and fetch again.
    Diverging(Divergence),
    /// OFFSET_OUT_OF_RANGE (1).
    OutOfRange,
    /// The replica cannot serve the request.
    Refused(NotServed),
}

impl Online {
    /// One partition of a follower's fetch.
    pub(crate) fn follower_fetch(
        &mut self,
        now: Mono,
        ask: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> FollowerFetchResult {
        if let Err(refused) = self.fence_follower(ask, out) {
            return FollowerFetchResult::Refused(refused);
        }
        self.consider_successor(now, ask, out);
        match self.place(ask.position, ask.last_epoch) {
            // A follower may hold the only copy of records that this log has lost.
            _ if self.has_lost_tail() => return FollowerFetchResult::Refused(NotServed::Offline),
            Place::Within => {}
            _ if self.is_read_only() => return FollowerFetchResult::Refused(NotServed::Offline),
            Place::Diverging(divergence) => {
                if self.context.config.has(SeededBug::DivergingCounts) {
                    self.note_progress(now, ask, out);
                }
                return FollowerFetchResult::Diverging(divergence);
            }
            Place::OutOfRange => return FollowerFetchResult::OutOfRange,
        }
        self.note_progress(now, ask, out);
        if let Role::Leader(leader) = &mut self.role {
            leader.throttled.remove(&ask.broker);
        }
        let bounds = self.bounds();
        if ask.position < bounds.log_end {
            if ask.limit.max_bytes == 0 && !ask.limit.at_least_one {
                return FollowerFetchResult::Later;
            }
            let recent = match &self.role {
                Role::Leader(leader) => leader.recent.read(ask.position, ask.limit),
                Role::Follower(_) => None,
            };
            let plan = recent.map_or_else(
                || self.plan_read(ask.position, bounds.log_end, ask.limit),
                |read| ReadPlan(Plan::BatchCache(read)),
            );
            return FollowerFetchResult::Read { plan, bounds };
        }
        let untold = ask.told != Some((bounds.high_watermark, bounds.log_start));
        if untold && !ask.marks_may_wait {
            return FollowerFetchResult::News { bounds };
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.park_stream(ask.broker, ask.stream, out);
        }
        FollowerFetchResult::Parked { untold }
    }

    /// Checks the leader epoch, leadership, assignment and broker epoch, in that order.
    fn fence_follower(&mut self, ask: &FollowerFetch, out: &mut Vec<Effect>) -> Result<(), NotServed> {
        let fencing = |reason, our_epoch| {
            Effect::Emit(ReplicaEvent::Fencing {
                reason,
                broker: ask.broker,
                their_epoch: ask.leader_epoch,
                our_epoch,
                broker_epoch: ask.broker_epoch,
            })
        };
        let ours = self.leader_epoch();
        if !self.context.config.has(SeededBug::FetchNotFenced)
            && let Err(refused) = self.fence(Some(ask.leader_epoch))
        {
            out.push(fencing(Reason::LeaderEpochsDiffer, ours));
            return Err(refused);
        }
        let Role::Leader(leader) = &self.role else { return Err(NotServed::NotLeader) };
        let Some(progress) = leader.progress.get(&ask.broker) else {
            // The follower may have applied a newer assignment than this leader (KAFKA-13837).
            return Err(NotServed::UnknownEpoch { ours });
        };
        let registered = self.context.brokers.get(&ask.broker).map(|facts| facts.epoch);
        let earlier_life =
            registered.max(progress.broker_epoch).is_some_and(|epoch| ask.broker_epoch < epoch);
        if earlier_life && !self.context.config.has(SeededBug::JoinWithoutBrokerEpoch) {
            out.push(fencing(Reason::EarlierLife, ours));
            return Err(NotServed::NotLeader);
        }
        Ok(())
    }

    /// Records the progress of a follower whose log is a verified prefix of this one.
    fn note_progress(&mut self, now: Mono, ask: &FollowerFetch, out: &mut Vec<Effect>) {
        let log_end = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else { return };
        leader.samples.take(now, log_end, self.context.config.lag_time_max);
        let Some(acknowledged) = ask.acknowledged else { return };
        let Some(progress) = leader.progress.get_mut(&ask.broker) else { return };
        if progress.broker_epoch != Some(ask.broker_epoch) {
            // The broker restarted, so the previous incarnation's progress no longer counts.
            progress.acknowledged = None;
            if progress.broker_epoch.is_some() {
                progress.caught_up = None;
            }
        }
        progress.broker_epoch = Some(ask.broker_epoch);
        progress.asked = Some(now);
        progress.cannot_append = ask.cannot_append && acknowledged < log_end;
        let cannot_append = progress.cannot_append;
        let begins_later = progress.log_start.replace(ask.log_start) != Some(ask.log_start);
        // Within one incarnation and leader epoch a verified log only grows. A late request from an old
        // stream must not lower the offset.
        let before = progress.acknowledged;
        progress.acknowledged = before.max(Some(acknowledged));
        let moved = progress.acknowledged != before;
        leader.refresh_caught_up(ask.broker);
        if begins_later {
            // A DeleteRecords request may be waiting for the low watermark.
            self.wake_consumers(out);
        }
        if moved || cannot_append {
            self.raise_high_watermark(now, out);
        }
        if cannot_append {
            self.remove_unable_member(now, ask.broker, out);
        }
        self.maybe_expand(now, ask.broker, out);
    }

    /// Compares this log with that of a reader whose records end at `position` in `last_epoch`.
    pub(crate) fn place(&self, position: Offset, last_epoch: Option<LeaderEpoch>) -> Place {
        if let Some(last_epoch) = last_epoch {
            let Some(found) = self.log_end_offset_for(last_epoch) else { return Place::OutOfRange };
            if position < self.log.start_offset() {
                return Place::OutOfRange;
            }
            if found.epoch < last_epoch || found.end_offset < position {
                return Place::Diverging(found);
            }
        }
        if position < self.log.start_offset() || position > self.log.end_offset() {
            Place::OutOfRange
        } else {
            Place::Within
        }
    }
}

/// How a reader's position relates to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Within,
    Diverging(Divergence),
    OutOfRange,
}
