//! Keeps a partition from resuming while its committed records may all be on disks that are not mounted.
//!
//! A broker that starts without its volume runs on a *new directory*, and has none of its previous logs. Each
//! of its logs counts as *new* until that replica is back in sync. The end of a new log says nothing about
//! what the previous directory holds.
//!
//! A leader that cannot trust its own log hands over to the follower with the newest one (`succession.rs`).
//! That choice must not be based on new logs. Otherwise:
//!
//! 1. Brokers 1 and 2 commit `x` while broker 3 is down. All stop, and start without their volumes.
//! 2. Broker 3 gets its volume back. It has the newest log of the three, and takes over.
//! 3. Brokers 1 and 2 get theirs back, and truncate `x`.
//!
//! With `min.insync.replicas` of two or more, every committed record is on two replicas. So while at most one
//! log is new, one of the other logs still has each record. With more new logs, the leader waits until the
//! previous directories return, or until the operator *releases* the partition and so gives up their records.
//! A leader that *accepts a loss*, because of a release or because the topic allows unclean elections, does
//! not wait for directories.
//!
//! If only one log was ever new, the partition does not wait, because that is what replacing a failed disk
//! looks like. But if several logs were new and all except one have their directories back, the last is
//! probably an unmounted volume too. With `min.insync.replicas=1` it may hold the only copy of a record, so
//! the leader keeps waiting for it.
//!
//! A sole replica has no other log to fall back on, so it waits whenever it lacks its own.

use std::fmt;

use minikafka_model::{BrokerId, seeded_bug};

use crate::damage::Severity;
use crate::effect::Effect;
use crate::leader::Leader;
use crate::replica::Replica;
use crate::seeded::SeededBug;
use crate::state::ReplicaState;

/// The replicas of a partition that are on new directories, and the absent brokers, that a leader waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewDirectories {
    /// The brokers whose log is new, in ascending order.
    pub brokers: Vec<BrokerId>,
    /// Whether no replica has kept its directory.
    pub is_every_replica: bool,
    /// The brokers that have not reported their log end, or have become inactive since. If there are any, the
    /// partition waits for them even if only one log is new.
    pub absent: Vec<BrokerId>,
}

/// Which partitions the operator lets go on without the previous directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseScope {
    /// No partition is released. The outcome only says whether a partition waits.
    Nothing,
    /// Only partitions whose replicas are all on new directories are released.
    AllReplicasNew,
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
    OutOfScope(NewDirectories),
}

impl Replica {
    /// Records that the broker has started without this log. The log counts as new until it is in sync.
    pub fn mark_new(&mut self) {
        if let Some(online) = self.online_mut() {
            online.state.is_new = true;
        }
    }

    /// Whether [`Replica::mark_new`] still applies.
    pub fn is_new(&self) -> bool {
        self.state().is_some_and(|replica| replica.is_new)
    }

    /// The new directories and absent brokers that keep the partition from resuming, if this replica leads.
    pub fn awaited_directories(&self) -> Option<NewDirectories> {
        let (leader, replica) = self.as_leader()?;
        leader.describe_wait(replica)
    }

    /// The new directories and absent brokers that this leader does not wait for, because it accepts a loss.
    pub fn accepted_directories(&self) -> Option<NewDirectories> {
        let (leader, replica) = self.as_leader()?;
        if !leader.accepts_loss(replica) {
            return None;
        }
        leader.too_many_new_logs(replica).or_else(|| leader.describe_absent_brokers(replica))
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
    /// The new directories that keep this leader from resuming. `None` if a follower has already been chosen
    /// to take over, the leader accepts a loss, or too few logs are new.
    pub(crate) fn awaited_directories(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        seeded_bug!(replica.config, NewLogsTakeOver => return None);
        // A read-only leader adds a follower to the ISR only to hand over to it.
        let has_successor = !self.isr.is_alone();
        if has_successor || self.accepts_loss(replica) { None } else { self.too_many_new_logs(replica) }
    }

    /// What this leader waits for, as reported to the operator: [`Leader::awaited_directories`] or, if it
    /// lacks its own log, the absent brokers.
    pub(crate) fn describe_wait(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        if !self.isr.is_alone() || self.accepts_loss(replica) {
            return None;
        }
        self.awaited_directories(replica).or_else(|| self.describe_absent_brokers(replica))
    }

    /// The absent brokers that a leader without its log waits for, and the new logs among the other replicas.
    /// `None` if no broker is absent, or this leader has a log.
    fn describe_absent_brokers(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        let absent = self.absent_followers(replica);
        // A leader in a former directory also waits for absent brokers, but `status.rs` explains that wait.
        if !replica.is_new || !replica.lacks_log() || absent.is_empty() {
            return None;
        }
        let mut brokers = self.brokers_with_new_logs(replica);
        brokers.retain(|id| !absent.contains(id));
        Some(NewDirectories { brokers, is_every_replica: false, absent })
    }

    /// The replicas with new logs, if there are enough of them to block the partition. `None` also if the
    /// partition could not resume anyway, because a follower has not reported its log end or no replica has a
    /// log that could be used.
    fn too_many_new_logs(&self, replica: &ReplicaState) -> Option<NewDirectories> {
        // The replicas that a reassignment is adding do not count: they can only copy from this one.
        let is_sole_replica = self.followers.keys().all(|id| replica.adding.contains(id));
        if is_sole_replica && replica.is_new && replica.lacks_log() {
            let brokers = vec![replica.broker_id];
            return Some(NewDirectories { brokers, is_every_replica: true, absent: Vec::new() });
        }

        let has_usable_log = match replica.severity()? {
            Severity::Superseded => true,
            severity @ Severity::TailLost(_) => {
                self.reported_ends.values().any(|end| replica.can_be_replaced_by(*end, severity))
            }
            // New logs do not block a leader with other damage. Either its log is the one that last led the
            // partition, or it waits for its followers for only a few seconds.
            _ => false,
        };
        if !has_usable_log || !self.unreported_followers().is_empty() {
            return None;
        }

        let brokers = self.brokers_with_new_logs(replica);
        let may_be_replaced_disk = !self.has_seen_several_new_logs;
        seeded_bug!(replica.config, LastNewLogTakenForReplacedDisk => let may_be_replaced_disk = true);
        // The number of new logs that blocks the partition; the module documentation explains both cases. A
        // minimum ISR above two does not raise the number: a reassignment may have raised the minimum since
        // the records were committed on only two replicas.
        let blocking_count = if may_be_replaced_disk || replica.effective_min_isr() > 1 { 2 } else { 1 };
        seeded_bug!(replica.config, FirstReturnedDirectoryTakesOver => let blocking_count = replica.replicas.len());
        if brokers.len() < blocking_count {
            return None;
        }

        let is_every_replica = brokers.len() == replica.replicas.len();
        Some(NewDirectories { brokers, is_every_replica, absent: Vec::new() })
    }

    /// Notes whether a follower's log is new.
    pub(crate) fn record_new_log(&mut self, replica: &ReplicaState, follower: BrokerId, is_new: bool) {
        if is_new {
            self.new_followers.insert(follower);
        } else {
            self.new_followers.remove(&follower);
        }
        if self.brokers_with_new_logs(replica).len() > 1 {
            self.has_seen_several_new_logs = true;
        }
    }

    /// The brokers whose log is known to be new, in ascending order. This leader may be one of them.
    fn brokers_with_new_logs(&self, replica: &ReplicaState) -> Vec<BrokerId> {
        let followers = self.followers.keys().filter(|id| self.new_followers.contains(id));
        let mut brokers = Vec::from_iter(followers.copied());
        if replica.is_new {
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
            ReleaseScope::AllReplicasNew => {
                let unreported = self.unreported_followers();
                if replica.is_new && replica.is_read_only() && !unreported.is_empty() {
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

impl NewDirectories {
    /// The brokers in a sentence, as `broker 3` or `brokers 1, 2 and 3`.
    pub fn names(&self) -> String {
        format_brokers(&self.brokers)
    }

    /// Names the directories and brokers whose records are given up if the loss is accepted.
    pub fn describe_loss(&self) -> String {
        let directories = format!("the previous data directories of {}", self.names());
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
impl fmt::Display for NewDirectories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.absent.is_empty() {
            return write!(
                f,
                "this broker has started on a new data directory, so the partition waits for {}, which may have the \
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
                "broker {broker} is still on a new data directory, and its previous one may have the only copies of \
                 committed records. Restart it on that: check log.dirs and its mount. If it is gone for good, run \
                 `minikafka leader elect {election}`"
            );
        }

        let holders = if self.is_every_replica {
            "any records are only in their previous ones"
        } else {
            "their previous ones may have the only copies of committed records"
        };
        write!(
            f,
            "{} have started on new data directories, so {holders}. Restart them on those: check log.dirs and \
             its mount. If those are gone for good, run `minikafka leader elect {election}`",
            self.names()
        )
    }
}
