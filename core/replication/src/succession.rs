//! Finds a successor for a leader that is alone in the ISR and cannot be trusted with writes.
//!
//! No other replica is eligible, as after a crash of all brokers. Once every follower has reported its log
//! end, the most complete one holds all surviving records (the rule of KIP-966's unclean recovery). The leader
//! adds it to the ISR, and can then resign.

use std::time::Duration;

use minikafka_model::{Mono, Offset};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::follower_fetch::FollowerFetch;
use crate::leader::{Leader, LogEnd};
use crate::replica::Replica;
use crate::state::ReplicaState;

/// How long a leader with a shortened log waits for followers that do not fetch. Kafka would not wait at all,
/// so a broker that stays down must not block the partition.
const FOLLOWER_WAIT: Duration = Duration::from_secs(5);

impl Replica {
    /// Whether this leader has waited long enough for a follower with more records than its shortened log.
    pub fn has_most_complete_log(&self, now: Mono) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        let waited = now.since(leader.seeking_successor_since);
        let all_reported = leader.followers.keys().all(|id| leader.reported_ends.contains_key(id));
        let limit = if leader.reported_ends.values().any(|end| is_more_complete(*end, replica)) {
            // That follower is chosen with its next fetch, unless it has failed.
            FOLLOWER_WAIT * 2
        } else if all_reported {
            Duration::ZERO
        } else {
            FOLLOWER_WAIT
        };
        leader.isr.is_alone() && waited >= limit
    }
}

fn is_more_complete(end: LogEnd, than: &ReplicaState) -> bool {
    let own = log_end(than);
    let is_outdated = than.damage.as_ref().is_some_and(|it| it.severity == Severity::Outdated);
    // A log that retention has emptied has no last epoch to compare.
    let has_later_epoch = own.0.is_some() && end.0 > own.0;
    is_ahead(end, own) || (is_outdated && has_later_epoch)
}

fn is_ahead(end: LogEnd, of: LogEnd) -> bool {
    end > of && end.1 > of.1
}

fn log_end(replica: &ReplicaState) -> LogEnd {
    let end = replica.log.end_offset();
    (replica.log.epochs().epoch_at(Offset(end.0 - 1)), end)
}

impl Leader {
    /// Records a follower's log end, and proposes the follower for the ISR if it is the successor.
    pub(crate) fn consider_successor(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) {
        if fetch.acknowledged != Some(fetch.position) {
            return;
        }
        self.check_set_aside_records(replica, now, fetch, out);
        let Some(severity) = replica.damage.as_ref().map(|damage| damage.severity) else { return };
        let own = log_end(replica);
        // A leader that still serves its log lets a follower under repair copy the batch that it lacks.
        let set_aside = fetch.set_aside.map(|(epoch, end)| (Some(epoch), end));
        let set_aside = set_aside.filter(|end| replica.has_lost_tail() && is_more_complete(*end, replica));
        let reported = (fetch.last_epoch, fetch.position).max(set_aside.unwrap_or((None, Offset::ZERO)));
        let complete = match severity {
            Severity::Unreadable(_) => return,
            Severity::Shortened | Severity::Outdated => is_more_complete(reported, replica),
            Severity::Restored | Severity::ReadOnly => reported >= own && reported.1 >= own.1,
            Severity::TailLost(reached) => reported >= own && reported.1 >= own.1.max(reached),
        };
        self.reported_ends.insert(fetch.broker, reported);
        let ignore_silent =
            severity.awaits_followers() && now.since(self.seeking_successor_since) >= FOLLOWER_WAIT;
        let best = self
            .followers
            .keys()
            .all(|id| self.reported_ends.get(id).map_or(ignore_silent, |other| *other <= reported));
        if self.isr.is_alone() && best && complete {
            let progress = self.followers.entry(fetch.broker).or_default();
            progress.broker_epoch = Some(fetch.broker_epoch);
            progress.caught_up = Some(now);
            self.propose_expansion(replica, now, fetch.broker, fetch.position, out);
        }
    }

    /// A follower under repair has set aside committed records that this log lacks. Without the repair it
    /// would be the leader now, so this one steps back, unless it has already reused those offsets.
    fn check_set_aside_records(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) {
        let Some((epoch, end)) = fetch.set_aside else { return };
        let own = log_end(replica);
        if is_ahead((Some(epoch), end), own)
            && own.1 == self.epoch_start
            && self.isr.is_alone()
            && !self.reported_ends.contains_key(&fetch.broker)
        {
            self.seeking_successor_since = now;
            let reason = format!(
                "the log ends at offset {}, but broker {} has committed records up to {end}",
                own.1, fetch.broker
            );
            replica.mark_damaged(Some(self), reason, Severity::Shortened, out);
        }
    }
}
