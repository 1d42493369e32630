//! The leader's side of a follower's fetch. The fetch doubles as the acknowledgement: a follower that
//! fetches from offset N has everything below N.

use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset, seeded_bug};

use crate::effect::{Effect, StreamId};
use crate::event::ReplicaEvent;
use crate::follower::LeaderBounds;
use crate::leader::Leader;
use crate::outcome::{Bounds, Divergence, NotServed};
use crate::read::{Plan, ReadLimit, ReadPlan};
use crate::reason::Reason;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::{FetchPosition, ReplicaState};

/// A follower's fetch of one partition, as built by [`LeaderSession`](crate::LeaderSession).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower's broker id.
    pub broker: BrokerId,
    /// The follower's broker epoch.
    pub broker_epoch: BrokerEpoch,
    /// The stream that carries the fetch.
    pub stream: StreamId,
    /// The leader epoch that the follower knows.
    pub leader_epoch: LeaderEpoch,
    /// The offset to read from. It is beyond the follower's log end while records are in flight.
    pub position: Offset,
    /// Epoch of the batch before `position`; none while the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log end offset. `None` if the replica has seen this request before, as after a wake-up.
    pub acknowledged: Option<Offset>,
    pub log_start: Offset,
    /// Whether the follower's last append failed for lack of disk space or file descriptors.
    pub cannot_append: bool,
    /// See [`FetchState::set_aside`](crate::FetchState::set_aside).
    pub set_aside: Option<(LeaderEpoch, Offset)>,
    /// Whether the follower's newest log is in another directory. See [`Replica::mark_displaced`].
    pub is_displaced: bool,
    /// The high watermark and log start offset last sent on this stream.
    pub told: Option<(Offset, Offset)>,
    /// Whether the leader may delay sending a new high watermark or log start offset (the two *marks*) until
    /// it has records to send with them.
    pub marks_may_wait: bool,
    /// The read limit. With zero bytes, the fetch only records the follower's progress.
    pub limit: ReadLimit,
}

/// The outcome of a follower's fetch of one partition.
#[derive(Debug)]
pub enum FollowerFetchResult {
    /// Records are available. Run the plan after releasing the lock.
    Read {
        /// The read to perform.
        plan: ReadPlan,
        /// The current log bounds.
        bounds: Bounds,
    },
    /// Records are available, but the read limit was zero. The session reads them later.
    Later {
        /// The current log bounds.
        bounds: Bounds,
        /// Whether the follower has caught up lately. Writes then wait for it even outside the ISR.
        was_caught_up: bool,
    },
    /// An offset update: no records, but the high watermark or the log start moved.
    News {
        /// The current log bounds.
        bounds: Bounds,
    },
    /// There is nothing to send now. [`Effect::WakeStream`] follows when the partition changes.
    Parked {
        /// Whether the high watermark or the log start has moved, and has yet to be sent.
        untold: bool,
    },
    /// The logs diverge: the follower must truncate and fetch again.
    Diverging(Divergence),
    /// OFFSET_OUT_OF_RANGE (1).
    OutOfRange,
    /// The replica cannot serve the request.
    Refused(NotServed),
}

impl Replica {
    /// Serves one partition of a follower's fetch.
    pub fn follower_fetch(
        &mut self,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> FollowerFetchResult {
        let served = self.run(out, |role, replica, out| {
            let checked = replica.check_leader_epoch(Some(fetch.leader_epoch));
            seeded_bug!(replica.config, FetchNotFenced => let checked = Ok(()));
            if let Err(error) = checked {
                out.push(fencing_event(replica, fetch, Reason::LeaderEpochsDiffer));
                return Ok(FollowerFetchResult::Refused(error));
            }
            let Some(leader) = role.as_leader_mut() else {
                return Ok(FollowerFetchResult::Refused(NotServed::NotLeader));
            };

            let result = leader.serve_follower(replica, now, fetch, out);
            Ok(result.unwrap_or_else(FollowerFetchResult::Refused))
        });
        served.unwrap_or_else(|| FollowerFetchResult::Refused(self.unavailable_error()))
    }

    /// Returns the log start and end offsets together, for a follower that is out of range.
    pub fn bounds_for_follower(&self, leader_epoch: LeaderEpoch) -> Result<LeaderBounds, NotServed> {
        let replica = self.state().ok_or_else(|| self.unavailable_error())?;
        replica.check_leader_epoch(Some(leader_epoch))?;
        if replica.is_read_only() {
            return Err(NotServed::Offline);
        }
        if !self.is_leader() {
            return Err(NotServed::NotLeader);
        }

        Ok(LeaderBounds { log_start: replica.log.start_offset(), log_end: replica.log.end_offset() })
    }
}

impl Leader {
    /// Checks a fetch, records the follower's progress and decides what to send.
    ///
    /// The fetch offset counts only if the follower's log is a prefix of this one (KAFKA-13141). A follower
    /// with a leftover tail from an old epoch has a high offset but not this leader's records. Counting it
    /// would commit records that it does not have.
    fn serve_follower(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> Result<FollowerFetchResult, NotServed> {
        self.check_follower(replica, fetch, out)?;
        // A leader with a damaged log looks for a follower that can take over.
        self.consider_successor(replica, now, fetch, out);

        let position = replica.validate_fetch_position(fetch.position, fetch.last_epoch);
        // A damaged leader must not make a follower truncate, because the follower may hold the only copy of
        // the records that this log has lost. So it responds with a storage error instead of a divergence or
        // OFFSET_OUT_OF_RANGE.
        let would_truncate = position != FetchPosition::Valid;
        if replica.has_lost_tail() || (replica.is_read_only() && would_truncate) {
            return Err(NotServed::Offline);
        }

        Ok(match position {
            FetchPosition::Valid => {
                self.update_follower_state(replica, now, fetch, out);
                self.throttled.remove(&fetch.broker);
                self.read_or_park(replica, now, fetch, out)
            }
            FetchPosition::Diverging(divergence) => {
                seeded_bug!(replica.config, DivergingCounts => self.update_follower_state(replica, now, fetch, out));
                FollowerFetchResult::Diverging(divergence)
            }
            FetchPosition::OutOfRange => FollowerFetchResult::OutOfRange,
        })
    }

    /// Checks that the sender is an assigned replica in its newest incarnation (KIP-903). A delayed fetch
    /// from before a restart describes a log that may no longer exist.
    fn check_follower(
        &self,
        replica: &ReplicaState,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> Result<(), NotServed> {
        // The follower may have applied a newer assignment than this leader (KAFKA-13837).
        let progress = self
            .followers
            .get(&fetch.broker)
            .ok_or(NotServed::UnknownEpoch { ours: replica.leader_epoch })?;

        seeded_bug!(replica.config, JoinWithoutBrokerEpoch => return Ok(()));
        let registered = replica.brokers.get(&fetch.broker).map(|broker| broker.epoch);
        let newest_known = registered.max(progress.broker_epoch);
        let is_earlier_incarnation = newest_known.is_some_and(|newest| fetch.broker_epoch < newest);
        if is_earlier_incarnation {
            out.push(fencing_event(replica, fetch, Reason::EarlierLife));
            return Err(NotServed::NotLeader);
        }
        Ok(())
    }

    /// Records how far a follower has come, which may commit records and let it join the ISR.
    fn update_follower_state(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) {
        let log_end = replica.log.end_offset();
        self.samples.record(now, log_end, replica.config.lag_time_max);

        // A fetch that is served again after a wake-up says nothing new about the follower.
        let Some(acknowledged) = fetch.acknowledged else { return };
        let progress = self.followers.get_mut(&fetch.broker).expect("only assigned followers are served");
        progress.set_broker_epoch(fetch.broker_epoch);
        let before = *progress;

        // A late request from an old stream must not lower the offset. Within one incarnation and leader epoch
        // a valid log only grows, unless a follower that is still catching up starts a compacted copy again.
        let is_member = self.isr.maximal_contains(fetch.broker);
        let is_catching_up = !is_member && before.acknowledged < Some(replica.high_watermark);
        progress.acknowledged = before.acknowledged.filter(|_| !is_catching_up).max(Some(acknowledged));
        progress.log_start = Some(fetch.log_start);
        progress.record_fetch(now, acknowledged..fetch.position, log_end);
        progress.cannot_append = fetch.cannot_append && acknowledged < log_end;

        // The leader keeps samples of where its log ended at recent times. An ISR member that has reached a
        // sample counts as caught up at that time. Other followers do not (see `refresh_caught_up`).
        seeded_bug!(replica.config, NewReplicaCreditedWithPast => let is_member = true);
        if is_member {
            progress.refresh_caught_up(&self.samples);
        }
        let after = *progress;

        if after.log_start != before.log_start {
            // A DeleteRecords request may be waiting for the low watermark.
            replica.wake_all_consumers(out);
        }
        // The high watermark stops waiting for a follower outside the ISR once it cannot append.
        if after.acknowledged != before.acknowledged || after.cannot_append {
            self.maybe_increment_high_watermark(replica, now, out);
        }
        if after.cannot_append {
            self.maybe_remove_full_follower(replica, now, fetch.broker, out);
        }
        self.maybe_expand_isr(replica, now, fetch.broker, out);
        self.handle_stragglers(replica, now, out);
    }

    /// Plans a read up to the log end, or reports a new high watermark or log start. With nothing to send, it
    /// parks the stream until the partition changes.
    fn read_or_park(
        &mut self,
        replica: &ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) -> FollowerFetchResult {
        let bounds = replica.bounds();
        let from = fetch.position;
        let limit = fetch.limit;

        if from < bounds.log_end {
            let may_read = limit.max_bytes > 0 || limit.at_least_one;
            if !may_read {
                let was_caught_up =
                    self.followers[&fetch.broker].caught_up_within(now, replica.config.lag_time_max);
                return FollowerFetchResult::Later { bounds, was_caught_up };
            }

            let plan = match self.batch_cache.read(from, limit) {
                Some(cached) => Plan::BatchCache(cached),
                None => Plan::Log { reader: replica.log.reader(), from, upto: bounds.log_end, limit },
            };
            return FollowerFetchResult::Read { plan: ReadPlan(plan), bounds };
        }

        let offsets_changed = fetch.told != Some((bounds.high_watermark, bounds.log_start));
        if offsets_changed && !fetch.marks_may_wait {
            return FollowerFetchResult::News { bounds };
        }

        self.park_stream(fetch.broker, fetch.stream, out);
        FollowerFetchResult::Parked { untold: offsets_changed }
    }
}

/// Reports a fetch that was refused because of its leader epoch or broker epoch.
fn fencing_event(replica: &ReplicaState, fetch: &FollowerFetch, reason: Reason) -> Effect {
    Effect::Emit(ReplicaEvent::Fencing {
        reason,
        broker: fetch.broker,
        their_epoch: fetch.leader_epoch,
        our_epoch: replica.leader_epoch,
        broker_epoch: fetch.broker_epoch,
    })
}
