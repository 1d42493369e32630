//! Keeps a partition from going on while its committed records may all be on disks that are not mounted.
//!
//! A log is *new* if its broker has started without the one that it had, until it is in sync. Its end says nothing
//! about the broker's previous directory, so a succession must not rest on such logs:
//!
//! 1. Brokers 1 and 2 commit `x` while broker 3 is down. All stop, and start without their volumes.
//! 2. Broker 3 gets its volume back. It has the newest log of the three, and takes over.
//! 3. Brokers 1 and 2 get theirs back, and truncate `x`.
//!
//! With `min.insync.replicas` of two or more, every committed record is on two replicas. While at most one log is
//! new, another has it. Otherwise the leader waits, until directories return or the operator gives them up.
//!
//! One new log alone never blocks a partition, because that is how a failed disk is replaced. But the last of several
//! is no such disk. With a minimum of one it may hide the only copy, so the leader goes on waiting for it.

use std::fmt;

use minikafka_model::{BrokerId, seeded_bug};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::leader::Leader;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// The replicas of a partition that are on new directories, if they are too many to go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewDirectories {
    /// In ascending order.
    pub brokers: Vec<BrokerId>,
    /// Whether no replica has kept its directory.
    pub is_every_replica: bool,
    /// The brokers that are not there to report. If there are any, the partition waits for them however few are new.
    pub absent: Vec<BrokerId>,
}

/// Which partitions the operator lets go on without the previous directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseScope {
    /// None. The outcome only says whether a partition waits.
    Nothing,
    /// Those whose replicas are all on new directories.
    AllReplicasNew,
    /// Also those that go on with the log of another replica, which may be behind, or without an absent broker.
    Any,
}

/// What [`Replica::release`] has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Release {
    /// The most complete replica takes over with its next fetch.
    Released,
    /// It goes on waiting, because the scope is [`ReleaseScope::Nothing`].
    Waiting,
    /// The leader takes no writes because its own log is damaged or incomplete, which no release changes.
    Damaged,
    /// These followers have not reported yet, so it is unknown what their directories hold.
    Unreported(Vec<BrokerId>),
    /// A replica has kept its directory, and the scope does not cover that.
    OutOfScope(NewDirectories),
}

impl Replica {
    /// Records that the broker has started without this log, so that it is new until it is in sync.
    pub fn mark_new(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.is_new = true;
        }
    }

    /// Whether [`Replica::mark_new`] still applies.
    pub fn is_new(&self) -> bool {
        self.state().is_some_and(|replica| replica.is_new)
    }

    /// The new directories that keep this leader from going on.
    pub fn awaited_directories(&self) -> Option<NewDirectories> {
        let (leader, replica) = self.as_leader()?;
        leader.describe_wait(replica)
    }

    /// The new directories with which this leader goes on, because the operator or the topic accepts the loss.
    pub fn accepted_directories(&self) -> Option<NewDirectories> {
        let (leader, replica) = self.as_leader()?;
        if !leader.accepts_loss(replica) {
            return None;
        }
        leader.new_directories(replica).or_else(|| leader.new_directories_and_absent_brokers(replica))
    }

    /// Stops waiting for the previous directories. Returns `None` if this replica does not wait for any.
    ///
    /// No log is cut: the newest one takes over, as in any succession.
    pub fn release(&mut self, scope: ReleaseScope, out: &mut Vec<Effect>) -> Option<Release> {
        let mut release = None;
        self.run_as_leader(out, |leader, replica, _| release = leader.give_up_directories(replica, scope));
        release
    }
}

impl Leader {
    pub(crate) fn awaited_directories(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        seeded_bug!(replica.config, NewLogsTakeOver => return None);
        let has_successor = !self.isr.is_alone();
        if has_successor || self.accepts_loss(replica) { None } else { self.new_directories(replica) }
    }

    /// Like [`Leader::awaited_directories`], for the operator: a leader without its log also waits for absent brokers.
    pub(crate) fn describe_wait(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        if !self.isr.is_alone() || self.accepts_loss(replica) {
            return None;
        }
        self.awaited_directories(replica).or_else(|| self.new_directories_and_absent_brokers(replica))
    }

    fn new_directories_and_absent_brokers(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        let absent = self.absent_followers(replica);
        // A former directory has an explanation of its own.
        if !replica.is_new || !replica.lacks_log() || absent.is_empty() {
            return None;
        }
        let mut brokers = self.brokers_with_new_logs(replica);
        brokers.retain(|id| !absent.contains(id));
        Some(NewDirectories { brokers, is_every_replica: false, absent })
    }

    /// The new logs, if only their number stands between this leader and the end of its succession.
    fn new_directories(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        let could_go_on = match replica.severity()? {
            Severity::Superseded => true,
            severity @ Severity::TailLost(_) => {
                self.reported_ends.values().any(|end| replica.can_be_replaced_by(*end, severity))
            }
            // These logs were the last leader's own, or wait only for a few seconds.
            _ => false,
        };
        if !could_go_on || !self.unreported_followers().is_empty() {
            return None;
        }

        let brokers = self.brokers_with_new_logs(replica);
        let may_be_replaced_disk = !self.has_seen_several_new_logs;
        seeded_bug!(replica.config, LastNewLogTakenForReplacedDisk => let may_be_replaced_disk = true);
        // A minimum above two proves nothing: it may have risen with a reassignment since the records were committed.
        let too_many = if may_be_replaced_disk || replica.effective_min_isr() > 1 { 2 } else { 1 };
        seeded_bug!(replica.config, FirstReturnedDirectoryTakesOver => let too_many = replica.replicas.len());
        let is_every_replica = brokers.len() == replica.replicas.len();
        (brokers.len() >= too_many).then_some(NewDirectories {
            brokers,
            is_every_replica,
            absent: Vec::new(),
        })
    }

    /// Notes whether a follower's log is new.
    pub(crate) fn record_new_log(&mut self, replica: &ReplicaState, follower: BrokerId, is_new: bool) {
        if is_new {
            self.new_followers.insert(follower);
        } else {
            self.new_followers.remove(&follower);
        }
        self.has_seen_several_new_logs |= self.brokers_with_new_logs(replica).len() > 1;
    }

    fn brokers_with_new_logs(&self, replica: &ReplicaState) -> Vec<BrokerId> {
        let followers = self.followers.keys().filter(|id| self.new_followers.contains(id));
        let mut brokers = Vec::from_iter(followers.copied());
        if replica.is_new {
            brokers.push(replica.broker_id);
            brokers.sort_unstable();
        }
        brokers
    }

    fn give_up_directories(&mut self, replica: &ReplicaState, scope: ReleaseScope) -> Option<Release> {
        if !self.isr.is_alone() {
            return None;
        }
        let awaited = self.awaited_directories(replica);
        let awaits_absent = replica.awaits_every_follower() && !self.absent_followers(replica).is_empty();
        let waits = awaited.is_some() || awaits_absent;

        match scope {
            ReleaseScope::Nothing if waits => return Some(Release::Waiting),
            // Until its successor has fetched, a partition that was released still has no working leader.
            ReleaseScope::Any if waits || (self.is_released && replica.is_read_only()) => {}
            ReleaseScope::Nothing | ReleaseScope::Any => {
                return replica.is_read_only().then_some(Release::Damaged);
            }
            ReleaseScope::AllReplicasNew => {
                let unreported = self.unreported_followers();
                if replica.is_new && replica.is_read_only() && !unreported.is_empty() {
                    return Some(Release::Unreported(unreported));
                }
                let new = awaited?;
                if !new.is_every_replica {
                    return Some(Release::OutOfScope(new));
                }
            }
        }
        self.is_released = true;
        Some(Release::Released)
    }
}

impl NewDirectories {
    /// The brokers in a sentence, as `broker 3` or `brokers 1, 2 and 3`.
    pub fn names(&self) -> String {
        names(&self.brokers)
    }

    /// What the partition goes on without, if the loss is accepted.
    pub fn describe_loss(&self) -> String {
        let directories = format!("the previous data directories of {}", self.names());
        if self.absent.is_empty() {
            directories
        } else {
            format!("{directories}, or on {}", names(&self.absent))
        }
    }
}

fn names(brokers: &[BrokerId]) -> String {
    let mut ids = Vec::from_iter(brokers.iter().map(BrokerId::to_string));
    let last = ids.pop().unwrap_or_default();
    if ids.is_empty() { format!("broker {last}") } else { format!("brokers {} and {last}", ids.join(", ")) }
}

/// Says why the partition waits, and the two ways out.
impl fmt::Display for NewDirectories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.absent.is_empty() {
            return write!(
                f,
                "this broker has started on a new data directory, so the partition waits for {}, which may have the \
                 only copies of committed records. To go on without those, run `minikafka leader elect TOPIC -p \
                 PARTITION --type unclean`",
                names(&self.absent)
            );
        }
        if let [broker] = self.brokers[..] {
            return write!(
                f,
                "broker {broker} is still on a new data directory, and its previous one may have the only copies of \
                 committed records. Restart it on that: check log.dirs and its mount. If it is gone for good, run \
                 `minikafka leader elect TOPIC -p PARTITION --type unclean`"
            );
        }

        let (holders, election) = if self.is_every_replica {
            ("any records are only in their previous ones", "--all --type empty")
        } else {
            (
                "their previous ones may have the only copies of committed records",
                "TOPIC -p PARTITION --type unclean",
            )
        };
        write!(
            f,
            "{} have started on new data directories, so {holders}. Restart them on those: check log.dirs and \
             its mount. If those are gone for good, run `minikafka leader elect {election}`",
            self.names()
        )
    }
}
