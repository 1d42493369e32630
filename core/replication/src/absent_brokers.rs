//! Limits how long a leader waits for absent brokers when losing records is allowed.
//!
//! A replica can be elected although its log is missing, or is *superseded*: its broker has had a newer
//! version in another data directory. Such a leader takes no writes until every follower has
//! reported its log end in a fetch, because any of them may have the only copy of a committed record
//! (`succession.rs`). A broker that never returns would block the partition forever.
//!
//! The leader *accepts a loss* if the topic allows unclean elections, or if the operator has *released* the
//! partition with `minikafka leader elect`. It then waits for each absent broker for only one
//! `broker.session.timeout.ms`. The first time that a broker returns, its timeout starts again so that it has
//! time to report. After the wait, the most complete replica that is present leads, as after any unclean
//! election.

use minikafka_model::{BrokerId, Mono, Offset, seeded_bug};

use crate::damage::Severity;
use crate::leader::Leader;
use crate::log_end::LogEnd;
use crate::metadata::Brokers;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Whether this leader is still waiting for absent brokers, and will give up on them after
    /// `broker.session.timeout.ms` because it accepts a loss.
    pub fn awaits_absent_brokers_briefly(&self, now: Mono) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        replica.awaits_every_follower() && leader.accepts_loss(replica) && leader.awaits_reports(replica, now)
    }

    /// Whether this leader lacks its log, and has given up on all followers. The partition can then continue
    /// only with a new, empty log on this broker.
    pub fn is_left_without_log(&self, now: Mono) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        replica.lacks_log()
            && leader.isr.is_alone()
            && leader.accepts_loss(replica)
            && !leader.awaits_reports(replica, now)
            && leader.counted_reports(replica, now).next().is_none()
    }
}

impl ReplicaState {
    /// Whether this replica, as a leader, needs a report from every follower. That is so if its log is
    /// missing, or is intact but superseded.
    pub(crate) fn awaits_every_follower(&self) -> bool {
        self.lacks_log() || self.severity() == Some(Severity::Superseded)
    }

    /// Whether the entire log is missing, which is recorded as a tail that was lost from offset 0.
    pub(crate) fn lacks_log(&self) -> bool {
        self.severity() == Some(Severity::TailLost(Offset::ZERO))
    }
}

impl Leader {
    /// Whether the partition may resume without records that may have been committed. The operator can allow
    /// that by releasing the partition, and the topic's settings by allowing unclean elections or an empty
    /// start.
    pub(crate) fn accepts_loss(&self, replica: &ReplicaState) -> bool {
        // `allows_empty_start` applies only if this leader and every follower that has reported have started
        // without their logs.
        let is_empty = |id, end: &LogEnd| self.displaced_followers.contains(id) && end.offset == Offset::ZERO;
        let all_are_empty = replica.is_displaced
            && replica.log.end_offset() == Offset::ZERO
            && self.reported_ends.iter().all(|(id, end)| is_empty(id, end));
        let starts_empty = replica.config.allows_empty_start && all_are_empty;
        self.is_released || replica.config.allows_unclean_elections || starts_empty
    }

    /// Whether a follower has yet to report its log end, and this leader has not given up on it.
    pub(crate) fn awaits_reports(&self, replica: &ReplicaState, now: Mono) -> bool {
        self.unreported_followers().into_iter().any(|id| !self.has_given_up_on(replica, id, now))
    }

    /// The followers' reported log ends that take part in the choice of a successor.
    ///
    /// A report is left out once its broker is inactive (fenced, shutting down or unregistered) and this
    /// leader has given up on it. Otherwise a broker that reports the newest log and then dies would block
    /// the partition.
    pub(crate) fn counted_reports(&self, replica: &ReplicaState, now: Mono) -> impl Iterator<Item = LogEnd> {
        // A starting broker fetches before it is unfenced, so an inactive broker's report counts at first.
        let counts = move |id| replica.is_eligible(id) || !self.has_given_up_on(replica, id, now);
        let counted = self.reported_ends.iter().filter(move |(id, _)| counts(**id));
        counted.map(|(_, end)| *end)
    }

    /// The followers that have not reported their log end, or whose broker has become inactive since.
    pub(crate) fn absent_followers(&self, replica: &ReplicaState) -> Vec<BrokerId> {
        let is_present = |id: &BrokerId| self.reported_ends.contains_key(id) && replica.is_eligible(*id);
        self.followers.keys().copied().filter(|id| !is_present(id)).collect()
    }

    /// Records the time at which followers come back, which restarts their timeout. `brokers` holds the new
    /// registrations. A follower has come back if its registration has changed and is now active. Only its
    /// first return is recorded, and only on a read-only leader.
    pub(crate) fn record_returned_followers(&mut self, replica: &ReplicaState, now: Mono, brokers: &Brokers) {
        if !replica.is_read_only() {
            return;
        }
        for id in self.followers.keys() {
            let is_active = brokers.get(id).is_some_and(|registration| registration.eligible);
            if is_active && brokers.get(id) != replica.brokers.get(id) {
                self.returned_at.entry(*id).or_insert(now);
            }
        }
    }

    /// Whether this leader no longer waits for the follower: it accepts a loss, and
    /// `broker.session.timeout.ms` has passed since the wait began or the follower returned.
    fn has_given_up_on(&self, replica: &ReplicaState, follower: BrokerId, now: Mono) -> bool {
        seeded_bug!(replica.config, AbsentBrokerAwaitedForever => return false);
        let returned_at = self.returned_at.get(&follower).copied();
        seeded_bug!(replica.config, ReturnedBrokerGetsNoTime => let returned_at = None);
        let awaited_since =
            returned_at.map_or(self.seeking_successor_since, |time| time.max(self.seeking_successor_since));

        let session_is_over = now.since(awaited_since) >= replica.config.session_timeout;
        // The wait of a shortened or outdated log is limited in `succession.rs` instead.
        let is_limited_elsewhere = replica.severity().is_some_and(Severity::awaits_followers_briefly);
        self.accepts_loss(replica) && session_is_over && !is_limited_elsewhere
    }
}
