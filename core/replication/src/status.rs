//! Takes a snapshot of a replica for diagnostics: its role, its offsets and what it is waiting for.
//!
//! Two kinds of wait are specific to this project. A *straggler* is a follower that has delayed writes, and
//! that the leader *holds* out of the ISR for a while (`straggler/`). A leader whose log is missing or out of
//! date is read-only until it has compared log ends with its followers (`succession.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{BrokerId, LeaderEpoch, Mono, PartitionEpoch};

use crate::damage::Severity;
use crate::displaced::MissingLogs;
use crate::follower::Follower;
use crate::leader::Leader;
use crate::outcome::Bounds;
use crate::progress::Progress;
use crate::replica::{Availability, Replica, Role};
use crate::state::ReplicaState;

/// A replica's current role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RoleName {
    Leader,
    /// It follows, or waits for a leader.
    Follower,
    /// Its log is not usable.
    Offline,
}

/// A replica's diagnostic state, as shown by `/v1/state`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub role: RoleName,
    /// The log bounds, or `None` when offline.
    pub bounds: Option<Bounds>,
    /// The newest leader epoch applied.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The newest partition epoch applied.
    pub partition_epoch: Option<PartitionEpoch>,
    pub leader: Option<BrokerId>,
    /// On a leader: the committed ISR.
    pub isr: Vec<BrokerId>,
    /// On a leader: `min.insync.replicas`, capped at the number of replicas.
    pub min_isr: Option<usize>,
    /// On a leader: the pending ISR change and when it was proposed.
    pub isr_change: Option<(Vec<BrokerId>, Mono)>,
    /// On a leader: its followers.
    pub followers: Vec<(BrokerId, Progress)>,
    /// On a leader: the followers outside the maximal ISR that may join as soon as they have caught up.
    /// Writes wait for them too if they have caught up recently.
    pub joining: Vec<BrokerId>,
    /// On a leader: the stragglers outside the ISR, and when each may return.
    pub held: BTreeMap<BrokerId, Mono>,
    /// On a leader: the followers that were held and have not returned to the ISR, even if the hold is over.
    pub stragglers: Vec<BrokerId>,
    /// On a leader: for each follower that could be removed as a straggler, how long it may delay a write.
    pub straggler_waits: BTreeMap<BrokerId, Duration>,
    /// On a leader: when it next checks for lagging followers.
    pub next_isr_check: Option<Mono>,
    /// Whether it is a leader that accepts writes, which requires its epoch's start offset to be on disk.
    pub takes_writes: bool,
    /// On a leader: the number of writes that wait for the high watermark or a sync.
    pub waiting_writes: usize,
    /// On a follower: the distance from its log end to the leader's last reported high watermark.
    pub lag: Option<u64>,
    /// On a follower: why it does not fetch.
    pub not_fetching: Option<String>,
    /// Why it is offline, or why its log is read-only.
    pub offline_reason: Option<String>,
    /// On a leader: the storage error, if the last write failed because the disk is full.
    pub no_room: Option<String>,
    /// On a leader: the directories that keep it from going on. See [`Replica::awaited_directories`].
    pub awaited_directories: Option<MissingLogs>,
}

impl Replica {
    /// A snapshot of this replica. The fields that do not apply to its role are empty.
    pub fn status(&self) -> ReplicaStatus {
        let mut status = ReplicaStatus {
            role: RoleName::Offline,
            bounds: self.bounds(),
            leader_epoch: None,
            partition_epoch: None,
            leader: self.leader().map(|(leader, _)| leader),
            isr: Vec::new(),
            min_isr: None,
            isr_change: None,
            followers: Vec::new(),
            joining: Vec::new(),
            held: BTreeMap::new(),
            stragglers: Vec::new(),
            straggler_waits: BTreeMap::new(),
            next_isr_check: self.next_isr_check(),
            takes_writes: self.leads(),
            waiting_writes: 0,
            lag: None,
            not_fetching: None,
            offline_reason: None,
            no_room: None,
            awaited_directories: None,
        };

        match &self.availability {
            Availability::Offline { reason } => status.offline_reason = Some(reason.clone()),
            Availability::Removed => {
                status.offline_reason = Some("the replica was removed from this broker".to_owned());
            }
            Availability::Online(online) => {
                let replica = &online.state;
                let has_metadata = replica.partition_epoch.is_some();
                if has_metadata {
                    status.leader_epoch = Some(replica.leader_epoch);
                }
                if replica.is_read_only() {
                    status.offline_reason = damage_reason(replica);
                }

                match &online.role {
                    Role::Leader(leader) => status.describe_leader(leader, replica),
                    Role::Follower(follower) => status.describe_follower(follower, replica),
                }
            }
        }
        status
    }
}

impl ReplicaStatus {
    fn describe_leader(&mut self, leader: &Leader, replica: &ReplicaState) {
        self.role = RoleName::Leader;
        self.waiting_writes = leader.purgatory.len();
        self.no_room.clone_from(&leader.disk_full);
        self.awaited_directories = leader.describe_wait(replica);
        let lacks_log = replica.is_displaced && replica.is_read_only();
        if let Some(directories) = &self.awaited_directories {
            self.offline_reason = Some(directories.to_string());
        } else if lacks_log || replica.severity() == Some(Severity::Superseded) {
            self.name_awaited_followers(leader, replica);
        }

        self.partition_epoch = Some(leader.isr.partition_epoch());
        self.isr = leader.isr.committed().iter().copied().collect();
        self.min_isr = Some(replica.effective_min_isr());
        if leader.isr.in_flight() {
            let proposed = leader.isr.proposed().into_iter().collect();
            self.isr_change = Some((proposed, leader.isr_proposed_at));
        }

        self.followers = leader.followers.iter().map(|(id, progress)| (*id, *progress)).collect();
        for (id, progress) in &mut self.followers {
            if leader.isr.maximal_contains(*id) {
                // The leader updates a member's caught-up time only when it needs it, so the copy may be old.
                progress.refresh_caught_up(&leader.samples);
            } else if leader.may_join(replica, *id) {
                self.joining.push(*id);
            }
        }

        let is_follower_outside_isr =
            |id: &BrokerId| leader.followers.contains_key(id) && !self.isr.contains(id);
        self.held =
            leader.holds.current().into_iter().filter(|(id, _)| is_follower_outside_isr(id)).collect();
        self.stragglers = leader.absent_stragglers().collect();
        if let Some(wait) = leader.straggler_wait(replica) {
            let removable = leader.followers.keys().filter(|id| !replica.needed_by_reassignment.contains(id));
            self.straggler_waits = removable.map(|id| (*id, wait)).collect();
        }
    }

    /// Adds the brokers that a read-only leader waits for to `offline_reason`. They are the followers that
    /// have not reported their log end or, if all have, those that may take over.
    fn name_awaited_followers(&mut self, leader: &Leader, replica: &ReplicaState) {
        let mut awaited = leader.unreported_followers();
        if awaited.is_empty() {
            awaited.extend(
                leader.reported_ends.iter().filter(|(_, end)| replica.yields_to(**end)).map(|(id, _)| *id),
            );
        }

        let names: Vec<String> = awaited.iter().map(|id| format!("broker {id}")).collect();
        if let Some(reason) = &mut self.offline_reason
            && !names.is_empty()
        {
            *reason = format!("it waits for {}, because {reason}.", names.join(" and "));
        }
    }

    fn describe_follower(&mut self, follower: &Follower, replica: &ReplicaState) {
        self.role = RoleName::Follower;
        self.partition_epoch = replica.partition_epoch;

        if let Some(leader_high_watermark) = follower.leader_high_watermark {
            // A follower that also has uncommitted records is ahead of the high watermark, and has no lag.
            let behind = leader_high_watermark.0 - replica.log.end_offset().0;
            self.lag = Some(u64::try_from(behind).unwrap_or(0));
        }

        self.not_fetching =
            if replica.may_fetch() { follower.not_fetching() } else { damage_reason(replica) };
    }
}

fn damage_reason(replica: &ReplicaState) -> Option<String> {
    replica.damage.as_ref().map(|damage| damage.reason.clone())
}
