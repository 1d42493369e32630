//! Limits how long a leader that accepts a loss waits for brokers that stay away.
//!
//! A leader without its log, or in a former directory, waits until every follower has reported its log end
//! (`succession.rs`). If the topic allows unclean elections, or the operator has released the partition, it waits
//! for one broker session. A broker that returns gets that time anew, once. Then the most complete replica that is
//! there goes on, as after any unclean election.

use minikafka_model::{BrokerId, Mono, Offset, seeded_bug};

use crate::damage::Severity;
use crate::leader::Leader;
use crate::log_end::LogEnd;
use crate::metadata::Brokers;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

impl Replica {
    /// Whether this leader waits for absent brokers, but only until their session is over.
    pub fn awaits_absent_brokers_briefly(&self, now: Mono) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        replica.awaits_every_follower() && leader.accepts_loss(replica) && leader.awaits_reports(replica, now)
    }

    /// Whether this leader lacks its log, and has given up on all followers. Only an empty log of its own can go on.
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
    /// Whether the log is intact or was never there, so that nothing but the followers' reports is missing.
    pub(crate) fn awaits_every_follower(&self) -> bool {
        self.lacks_log() || self.severity() == Some(Severity::Superseded)
    }

    pub(crate) fn lacks_log(&self) -> bool {
        self.severity() == Some(Severity::TailLost(Offset::ZERO))
    }

    fn is_registered_and_active(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|registration| registration.eligible)
    }
}

impl Leader {
    /// Whether the operator or the topic lets the partition go on without records that it may have committed.
    pub(crate) fn accepts_loss(&self, replica: &ReplicaState) -> bool {
        let all_reports_are_new = self.reported_ends.keys().all(|id| self.new_followers.contains(id));
        let starts_empty = replica.config.allows_empty_start && replica.is_new && all_reports_are_new;
        self.is_released || replica.config.allows_unclean_elections || starts_empty
    }

    /// Whether a follower has yet to report its log end, and this leader has not given up on it.
    pub(crate) fn awaits_reports(&self, replica: &ReplicaState, now: Mono) -> bool {
        self.unreported_followers().into_iter().any(|id| !self.has_given_up_on(replica, id, now))
    }

    /// The log ends that a successor must match. A broker that has reported the newest log and then died is absent too.
    pub(crate) fn counted_reports(&self, replica: &ReplicaState, now: Mono) -> impl Iterator<Item = LogEnd> {
        // A broker that is starting fetches before it is unfenced.
        let counts =
            move |id| replica.is_registered_and_active(id) || !self.has_given_up_on(replica, id, now);
        let counted = self.reported_ends.iter().filter(move |(id, _)| counts(**id));
        counted.map(|(_, end)| *end)
    }

    /// The followers that have not reported, or whose broker has gone since.
    pub(crate) fn absent_followers(&self, replica: &ReplicaState) -> Vec<BrokerId> {
        let is_there =
            |id: &BrokerId| self.reported_ends.contains_key(id) && replica.is_registered_and_active(*id);
        self.followers.keys().copied().filter(|id| !is_there(id)).collect()
    }

    /// Notes the followers that `brokers` shows as active, and the replica's previous registrations did not.
    pub(crate) fn note_returns(&mut self, replica: &ReplicaState, now: Mono, brokers: &Brokers) {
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

    fn has_given_up_on(&self, replica: &ReplicaState, follower: BrokerId, now: Mono) -> bool {
        seeded_bug!(replica.config, AbsentBrokerAwaitedForever => return false);
        let returned_at = self.returned_at.get(&follower).copied();
        seeded_bug!(replica.config, ReturnedBrokerGetsNoTime => let returned_at = None);
        let awaited_since =
            returned_at.map_or(self.seeking_successor_since, |at| at.max(self.seeking_successor_since));

        let session_is_over = now.since(awaited_since) >= replica.config.session_timeout;
        let has_own_limit = replica.severity().is_some_and(Severity::awaits_followers_briefly);
        self.accepts_loss(replica) && session_is_over && !has_own_limit
    }
}
