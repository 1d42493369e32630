//! The rule for replicas on the wrong directory: a partition whose newest log may be in another directory waits,
//! until that log is there or the operator *releases* the partition.
//!
//! A replica is *displaced* if its broker runs on another directory than the one with its newest log. It makes no
//! difference whether that is an empty directory, a former one or an older copy. The rule matters only when the
//! leader is displaced, which happens when no other replica can be elected:
//!
//! | The other replicas have | Leader on its current directory | On an empty or former one, or an older copy |
//! |---|---|---|
//! | A member of the ISR or the ELR | Leads or follows as usual | Follows that member, and copies its log |
//! | Every committed record between them | Leads | The newest of all logs leads, once all have reported |
//! | Perhaps less, or there are none | Leads | The partition waits |
//!
//! The others have every record if fewer replicas than `min.insync.replicas` are displaced, counting the leader, and
//! one of the rest was in the ISR until nothing more could be committed. The minimum alone proves nothing, because it
//! may have been raised since. If the leader may have committed alone, a log must reach the end that the leader has
//! reported at its clean shutdown.
//!
//! The end of a displaced log says nothing about what the other directory holds. If it counted:
//!
//! 1. Brokers 1 and 2 commit `x` while broker 3 is down. All stop, and start without their volumes.
//! 2. Broker 3 gets its volume back. It has the newest log of the three, and takes over.
//! 3. Brokers 1 and 2 get theirs back, and truncate `x`.
//!
//! A leader that *accepts a loss*, because of a release or because the topic allows unclean elections, does not
//! wait for directories. `succession.rs` compares the logs, and `absent_brokers.rs` limits the wait for reports.

use std::fmt;

use minikafka_metadata::FinalLogEnd;
use minikafka_model::{BrokerId, seeded_bug};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::leader::Leader;
use crate::log_end::LogEnd;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// The most copies of a committed record that the rule relies on. A higher minimum ISR proves no more, because a
/// reassignment may have raised it since a record was committed on only two replicas.
const MAX_ASSURED_COPIES: usize = 2;

/// The displaced replicas and the absent brokers that a leader waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingLogs {
    /// The brokers whose replica is displaced, in ascending order.
    pub brokers: Vec<BrokerId>,
    /// Whether every replica is displaced.
    pub is_every_replica: bool,
    /// The brokers that have not reported their log end, or have become inactive since. If there are any, the
    /// partition waits for them however few replicas are displaced.
    pub absent: Vec<BrokerId>,
}

/// Which partitions the operator lets go on without the previous directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseScope {
    /// No partition is released. The outcome only says whether a partition waits.
    Nothing,
    /// Only partitions whose replicas are all displaced are released.
    AllDisplaced,
    /// Every waiting partition is released. It may go on with the log of a replica that is behind, or without
    /// an absent broker.
    Any,
}

/// What [`Replica::release`] has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Release {
    /// The partition no longer waits. The most complete replica takes over with its next fetch.
    Released,
    /// The partition keeps waiting, because the scope is [`ReleaseScope::Nothing`].
    Waiting,
    /// The leader takes no writes because its own log is damaged or incomplete, which no release changes.
    Damaged,
    /// These followers have not reported yet, so it is unknown what their directories hold.
    Unreported(Vec<BrokerId>),
    /// A replica has kept its directory, and the scope does not cover that.
    OutOfScope(MissingLogs),
}

impl Replica {
    /// Records that the replica's newest log is in another directory. That lasts until the replica is in sync.
    pub fn mark_displaced(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.is_displaced = true;
        }
    }

    /// Whether [`Replica::mark_displaced`] still applies.
    pub fn is_displaced(&self) -> bool {
        self.state().is_some_and(|replica| replica.is_displaced)
    }

    /// The end of the log, if it is intact and this replica does not lead.
    pub fn final_log_end(&self) -> Option<FinalLogEnd> {
        let LogEnd { last_epoch, offset } = LogEnd::of(self.writable_log()?);
        if self.is_leader() { None } else { Some(FinalLogEnd { last_epoch, offset }) }
    }

    /// Records that this replica leads, or is about to, without records that may have been committed. The
    /// controller learns that with the next ISR change.
    pub fn mark_records_given_up(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.has_given_up_records = true;
        }
    }

    /// The directories and absent brokers that keep the partition from resuming, if this replica leads.
    pub fn awaited_directories(&self) -> Option<MissingLogs> {
        let (leader, replica) = self.as_leader()?;
        leader.describe_wait(replica)
    }

    /// The directories and absent brokers that this leader does not wait for, because it accepts a loss.
    pub fn accepted_directories(&self) -> Option<MissingLogs> {
        let (leader, replica) = self.as_leader()?;
        leader.accepted_directories(replica)
    }

    /// Stops waiting for the previous directories. Returns `None` if this replica does not wait for any.
    ///
    /// The release itself truncates no log. The replica with the newest log then takes over as usual.
    pub fn release(&mut self, scope: ReleaseScope, out: &mut Vec<Effect>) -> Option<Release> {
        let mut release = None;
        self.run_as_leader(out, |leader, replica, _| release = leader.give_up_directories(replica, scope));
        release
    }
}

impl Leader {
    /// The directories that keep this leader from resuming. `None` if a follower has already been chosen
    /// to take over, the leader accepts a loss, or too few replicas are displaced.
    pub(crate) fn awaited_directories(&self, replica: &ReplicaState) -> Option<MissingLogs> {
        seeded_bug!(replica.config, NewLogsTakeOver => return None);
        // A read-only leader adds a follower to the ISR only to hand over to it.
        let has_successor = !self.isr.is_alone();
        if has_successor || self.accepts_loss(replica) { None } else { self.too_many_displaced(replica) }
    }

    /// See [`Replica::accepted_directories`].
    pub(crate) fn accepted_directories(&self, replica: &ReplicaState) -> Option<MissingLogs> {
        if !self.accepts_loss(replica) {
            return None;
        }
        self.too_many_displaced(replica).or_else(|| self.describe_absent_brokers(replica))
    }

    /// What this leader waits for, as reported to the operator: [`Leader::awaited_directories`] or, if it
    /// is displaced, the absent brokers.
    pub(crate) fn describe_wait(&self, replica: &ReplicaState) -> Option<MissingLogs> {
        if !self.isr.is_alone() || self.accepts_loss(replica) {
            return None;
        }
        self.awaited_directories(replica).or_else(|| self.describe_absent_brokers(replica))
    }

    /// The absent brokers that a displaced leader waits for, and the displaced replicas among the others. `None`
    /// if no broker is absent, or this leader is not displaced.
    fn describe_absent_brokers(&self, replica: &ReplicaState) -> Option<MissingLogs> {
        let absent = self.absent_followers(replica);
        if !replica.is_displaced || !replica.awaits_every_follower() || absent.is_empty() {
            return None;
        }
        let mut brokers = self.displaced_replicas(replica);
        brokers.retain(|id| !absent.contains(id));
        Some(MissingLogs { brokers, is_every_replica: false, absent })
    }

    /// The displaced replicas, if they may have the only copies of a committed record. `None` also if the partition
    /// could not resume anyway, because a follower has not reported its log end or no log could be used.
    fn too_many_displaced(&self, replica: &ReplicaState) -> Option<MissingLogs> {
        let is_comparing_all_logs = match replica.severity()? {
            _ if replica.awaits_every_follower() => true,
            severity @ Severity::TailLost(_) => {
                self.reported_ends.values().any(|end| replica.can_be_replaced_by(*end, severity))
            }
            // With other damage, either this log is the one that last led the partition, or the leader waits for
            // its followers for only a few seconds.
            _ => false,
        };
        // The replicas that a reassignment is adding have held no committed record.
        let holders = Vec::from_iter(replica.replicas.iter().filter(|id| !replica.adding.contains(id)));
        let all_have_reported = self.unreported_followers().iter().all(|id| !holders.contains(&id));
        if !is_comparing_all_logs || !all_have_reported || self.has_found_final_log(replica) {
            return None;
        }

        let mut brokers = self.displaced_replicas(replica);
        brokers.retain(|id| holders.contains(&id));
        let assured_copies =
            replica.config.min_insync_replicas.min(holders.len()).clamp(1, MAX_ASSURED_COPIES);
        seeded_bug!(replica.config, SingleCopyIgnored => let assured_copies = holders.len().min(MAX_ASSURED_COPIES));
        seeded_bug!(replica.config, FirstReturnedDirectoryTakesOver => let assured_copies = holders.len());
        let has_complete_follower =
            replica.complete_followers.as_ref().is_none_or(|ids| ids.iter().any(|id| !brokers.contains(id)));
        seeded_bug!(replica.config, SingleCopyIgnored => let has_complete_follower = true);
        if brokers.len() < assured_copies && has_complete_follower {
            return None;
        }

        let is_every_replica = brokers.len() == holders.len();
        Some(MissingLogs { brokers, is_every_replica, absent: Vec::new() })
    }

    /// Whether one of the logs is known to have all that the last leader had.
    fn has_found_final_log(&self, replica: &ReplicaState) -> bool {
        if !replica.is_displaced {
            return false;
        }
        let Some(FinalLogEnd { last_epoch, offset }) = replica.final_log_end else { return false };
        let mut ends = self.reported_ends.values().copied().chain([LogEnd::of(&replica.log)]);
        ends.any(|end| end.reaches(LogEnd { last_epoch, offset }))
    }

    /// Notes whether a follower is displaced.
    pub(crate) fn record_displacement(&mut self, follower: BrokerId, is_displaced: bool) {
        if is_displaced {
            self.displaced_followers.insert(follower);
        } else {
            self.displaced_followers.remove(&follower);
        }
    }

    /// The brokers whose replica is known to be displaced, in ascending order. This leader may be one of them.
    fn displaced_replicas(&self, replica: &ReplicaState) -> Vec<BrokerId> {
        let followers = self.followers.keys().filter(|id| self.displaced_followers.contains(id));
        let mut brokers = Vec::from_iter(followers.copied());
        if replica.is_displaced {
            brokers.push(replica.broker_id);
            brokers.sort_unstable();
        }
        brokers
    }

    /// Releases the partition if it waits and `scope` covers it. See [`Replica::release`].
    fn give_up_directories(&mut self, replica: &ReplicaState, scope: ReleaseScope) -> Option<Release> {
        if !self.isr.is_alone() {
            return None;
        }
        let awaited = self.awaited_directories(replica);
        let awaits_absent = replica.awaits_every_follower() && !self.absent_followers(replica).is_empty();
        let waits = awaited.is_some() || awaits_absent;
        // A released partition has no working leader until the follower that takes over has fetched.
        // Repeating the release during that time succeeds again.
        let is_handing_over = self.is_released && replica.is_read_only();

        match scope {
            ReleaseScope::Nothing if waits => return Some(Release::Waiting),
            ReleaseScope::Any if waits || is_handing_over => {}
            // The partition waits for no directory or broker, so there is nothing to release.
            ReleaseScope::Nothing | ReleaseScope::Any => {
                return replica.is_read_only().then_some(Release::Damaged);
            }
            ReleaseScope::AllDisplaced => {
                let unreported = self.unreported_followers();
                if replica.is_displaced && replica.is_read_only() && !unreported.is_empty() {
                    return Some(Release::Unreported(unreported));
                }
                let directories = awaited?;
                if !directories.is_every_replica {
                    return Some(Release::OutOfScope(directories));
                }
            }
        }
        self.is_released = true;
        Some(Release::Released)
    }
}

impl MissingLogs {
    /// The brokers in a sentence, as `broker 3` or `brokers 1, 2 and 3`.
    pub fn names(&self) -> String {
        format_brokers(&self.brokers)
    }

    /// Names the directories and brokers whose records are given up if the loss is accepted.
    pub fn describe_loss(&self) -> String {
        let directories = format!("the other data directories of {}", self.names());
        if self.absent.is_empty() {
            directories
        } else {
            format!("{directories}, or on {}", format_brokers(&self.absent))
        }
    }
}

/// Formats broker ids for a sentence, as `broker 3` or `brokers 1, 2 and 3`.
fn format_brokers(brokers: &[BrokerId]) -> String {
    let mut ids = Vec::from_iter(brokers.iter().map(BrokerId::to_string));
    let last = ids.pop().unwrap_or_default();
    if ids.is_empty() { format!("broker {last}") } else { format!("brokers {} and {last}", ids.join(", ")) }
}

/// Tells the operator why the partition waits, and how to bring the records back or give them up.
impl fmt::Display for MissingLogs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.absent.is_empty() {
            return write!(
                f,
                "this broker has started without its newest log, so the partition waits for {}, which may have the \
                 only copies of committed records. To go on without those, run `minikafka leader elect TOPIC -p \
                 PARTITION --type unclean`",
                format_brokers(&self.absent)
            );
        }

        let election =
            if self.is_every_replica { "--all --type empty" } else { "TOPIC -p PARTITION --type unclean" };
        if let [broker] = self.brokers[..] {
            return write!(
                f,
                "broker {broker} has its newest log in another data directory, which may have the only copies of \
                 committed records. Restart it on that: check log.dirs and its mount. If it is gone for good, run \
                 `minikafka leader elect {election}`"
            );
        }
        write!(
            f,
            "{} have their newest logs in other data directories, which may have the only copies of committed \
             records. Restart them on those: check log.dirs and its mount. If those are gone for good, run \
             `minikafka leader elect {election}`",
            self.names()
        )
    }
}
