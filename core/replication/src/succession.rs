//! Finds a follower to take over from a leader whose log is damaged or may lack committed records.
//!
//! Such a leader is elected when no other replica is eligible, as after a crash of all brokers. It is alone
//! in the ISR, and takes no writes. Each follower *reports* its log end with its first fetch. Once all have
//! reported, the newest of the logs holds every surviving record (the rule of KIP-966's unclean recovery).
//! The leader adds that follower, its *successor*, to the ISR, and can then resign.
//!
//! What a successor needs depends on the leader's damage (`damage.rs`). `log_end.rs` has the comparisons.
//!
//! | The leader's log | The successor's log must |
//! |---|---|
//! | `Shortened` by a crash | Be longer, and not end in an earlier epoch |
//! | `Outdated`: it may be an older copy | Be longer in that sense, or end in a later epoch |
//! | `Superseded`: its newest version is in another directory | Do the same, or reach the leader's log end |
//! | `ReadOnly`, or `Restored` by a repair | Reach the leader's log end |
//! | `TailLost` | Also reach the offset at which the leader's log once ended |
//!
//! The comparisons use only epochs that have records, because opening a log drops the others.
//! An unclean election after which nothing was written therefore leaves no trace in them, and a leader with
//! an older copy can reverse that election when it hands over.
//!
//! # How long the leader waits
//!
//! A leader with a shortened or outdated log waits for `FOLLOWER_WAIT`, or twice that if a follower reports
//! more records and then fails. Meanwhile reads and writes fail with `KAFKA_STORAGE_ERROR`, offset lookups
//! with `OFFSET_NOT_AVAILABLE`, and a coordinator's requests with `COORDINATOR_LOAD_IN_PROGRESS`. It then
//! goes on with its own log, and a follower that returns later truncates its log to match.
//!
//! A leader with a superseded log waits without a time limit. Meanwhile it serves the records that it knows
//! to be committed.
//!
//! Two other modules adjust the wait. If the topic or the operator allows records to be lost, the leader
//! waits for an absent broker for only one session (`absent_brokers.rs`). And no successor is chosen while
//! too many replicas have their newest logs in other directories (`displaced.rs`).

use std::time::Duration;

use minikafka_model::{BrokerId, Mono, seeded_bug};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::follower_fetch::FollowerFetch;
use crate::leader::Leader;
use crate::log_end::LogEnd;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// How long a leader with a shortened or outdated log waits for followers that do not fetch. The limit keeps
/// a broker that stays down from blocking the partition. Kafka does not wait at all.
const FOLLOWER_WAIT: Duration = Duration::from_secs(5);

impl Replica {
    /// Whether this leader may go on with its own log: it is alone in the ISR, and has waited long enough for
    /// a follower with a more complete log to take over.
    pub fn has_most_complete_log(&self, now: Mono) -> bool {
        let Some((leader, replica)) = self.as_leader() else { return false };
        let follower_has_more = leader.counted_reports(replica, now).any(|end| replica.yields_to(end));
        let all_have_reported = !leader.awaits_reports(replica, now);
        let has_no_time_limit = replica.severity() == Some(Severity::Superseded);
        seeded_bug!(replica.config, FormerDirectoryStopsWaiting => let has_no_time_limit = false);
        if has_no_time_limit {
            let awaits_directories = leader.awaited_directories(replica).is_some();
            return leader.isr.is_alone() && all_have_reported && !follower_has_more && !awaits_directories;
        }

        let wait = if follower_has_more {
            // That follower is chosen with its next fetch, unless it has failed.
            FOLLOWER_WAIT * 2
        } else if all_have_reported {
            Duration::ZERO
        } else {
            FOLLOWER_WAIT
        };
        leader.isr.is_alone() && now.since(leader.seeking_successor_since) >= wait
    }
}

impl ReplicaState {
    /// Whether a follower's log has records that this one has lost.
    ///
    /// A crash only removes records. An outdated log may also have a tail that a later leader has replaced,
    /// so a follower whose log ends in a later epoch is then more complete even if its log is shorter.
    fn is_less_complete_than(&self, follower: LogEnd) -> bool {
        let own = LogEnd::of(&self.log);
        let is_outdated = self.severity().is_some_and(Severity::may_have_replaced_tail);
        seeded_bug!(self.config, OlderCopyComparedByLength => let is_outdated = false);
        seeded_bug!(self.config, EmptiedFollowerIgnored => if follower.last_epoch.is_none() { return false });
        seeded_bug!(self.config, EmptiedLeaderYields => if own.last_epoch.is_none() { return true });

        if is_outdated { follower.is_newer_than(own) } else { follower.is_ahead_of(own) }
    }

    /// Whether this replica lets a follower with this log end take over. Normally the follower must have
    /// records that this log lacks.
    ///
    /// If this log is in a former data directory, an equal log end is enough. Records may have been deleted
    /// while that directory was out of use, and only the follower knows which.
    pub(crate) fn yields_to(&self, follower: LogEnd) -> bool {
        self.is_less_complete_than(follower)
            || (self.superseded.is_some() && follower.reaches(LogEnd::of(&self.log)))
    }

    /// Whether a follower with this log may take over.
    pub(crate) fn can_be_replaced_by(&self, follower: LogEnd, severity: Severity) -> bool {
        let own = LogEnd::of(&self.log);
        match severity {
            Severity::Unreadable(_) => false,
            Severity::Shortened | Severity::Outdated | Severity::Superseded => self.yields_to(follower),
            Severity::Restored | Severity::ReadOnly => follower.reaches(own),
            Severity::TailLost(former_end) => follower.reaches(own) && follower.offset >= former_end,
        }
    }

    /// The end of the log with which a follower would lead. A follower under repair has two logs: the new one
    /// that it is filling, and the damaged one that it has set aside and could put back.
    fn reported_end(&self, fetch: &FollowerFetch) -> LogEnd {
        let current = LogEnd { last_epoch: fetch.last_epoch, offset: fetch.position };
        let Some(set_aside) = set_aside_end(fetch) else { return current };
        seeded_bug!(self.config, SetAsideLogComparedByLength => if set_aside.offset <= self.log.end_offset() { return current });

        // The set-aside log counts only if it has records that this leader has lost from its end. A leader
        // that still serves its own log lets the follower complete the repair by fetching instead.
        let is_needed = self.has_lost_tail() && self.is_less_complete_than(set_aside);
        if is_needed && set_aside.is_newer_than(current) { set_aside } else { current }
    }
}

/// The end of the committed records in the log that a follower under repair has set aside, if it reports one.
fn set_aside_end(fetch: &FollowerFetch) -> Option<LogEnd> {
    fetch.set_aside.map(|(epoch, offset)| LogEnd { last_epoch: Some(epoch), offset })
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
        // The fetch's position and epoch describe the follower's log only if it is a new request with no
        // records in flight. A pipelined fetch reads ahead of the follower's log end, and a parked fetch that
        // is served again carries no acknowledged offset.
        let fetches_from_log_end = fetch.acknowledged == Some(fetch.position);
        if !fetches_from_log_end {
            return;
        }
        self.check_set_aside_records(replica, now, fetch, out);
        let severity = match replica.severity() {
            // This leader still takes writes, so followers join the ISR by catching up.
            None | Some(Severity::Unreadable(_)) => return,
            Some(severity) => severity,
        };

        let reported = replica.reported_end(fetch);
        self.reported_ends.insert(fetch.broker, reported);
        self.returned_at.entry(fetch.broker).or_insert(now);
        self.record_displacement(fetch.broker, fetch.is_displaced);

        let is_successor = self.isr.is_alone()
            && self.has_waited_for_reports(replica, now, severity)
            && !self.counted_reports(replica, now).any(|other| other.is_newer_than(reported))
            && replica.can_be_replaced_by(reported, severity)
            && self.awaited_directories(replica).is_none();
        if is_successor {
            // The proposal carries this broker epoch, and the new member must not count as lagging.
            let progress = self.followers.entry(fetch.broker).or_default();
            progress.broker_epoch = Some(fetch.broker_epoch);
            progress.caught_up = Some(now);
            self.propose_expansion(replica, now, fetch.broker, fetch.position, out);
        }
    }

    /// The followers whose log end this leader does not know.
    pub(crate) fn unreported_followers(&self) -> Vec<BrokerId> {
        self.followers.keys().copied().filter(|id| !self.reported_ends.contains_key(id)).collect()
    }

    /// Whether the leader may choose a successor from the reports that it has.
    ///
    /// A follower that has not reported may have the newest log, so the leader normally waits for all of
    /// them. It gives up on such a follower if losing records is allowed. It also gives up after
    /// `FOLLOWER_WAIT` if its own log is shortened or outdated, because it would then use that log anyway.
    fn has_waited_for_reports(&self, replica: &ReplicaState, now: Mono, severity: Severity) -> bool {
        let wait_is_over = now.since(self.seeking_successor_since) >= FOLLOWER_WAIT;
        !self.awaits_reports(replica, now) || (severity.awaits_followers_briefly() && wait_is_over)
    }

    /// Marks this leader's log as shortened if a follower under repair has set aside committed records that
    /// this log lacks. Without the repair, that follower would be the leader now. Nothing changes if this
    /// leader has already reused those offsets.
    fn check_set_aside_records(
        &mut self,
        replica: &mut ReplicaState,
        now: Mono,
        fetch: &FollowerFetch,
        out: &mut Vec<Effect>,
    ) {
        let Some(set_aside) = set_aside_end(fetch) else { return };
        let own = LogEnd::of(&replica.log);
        let has_appended = own.offset != self.epoch_start;
        let is_first_report = !self.reported_ends.contains_key(&fetch.broker);

        if set_aside.is_ahead_of(own) && !has_appended && self.isr.is_alone() && is_first_report {
            self.seeking_successor_since = now;
            let reason = format!(
                "the log ends at offset {}, but broker {} has committed records up to {}",
                own.offset, fetch.broker, set_aside.offset
            );
            replica.mark_damaged(Some(self), reason, Severity::Shortened, out);
        }
    }
}
