//! Decides which brokers run, and whether another sample could change the answer.
//!
//! A broker that this machine cannot reach is not thereby down. It counts as down once the cluster misses it too, and as
//! running if it has fetched from a controller or a leader since the first failed attempt.

use std::collections::BTreeMap;
use std::fmt;

use minikafka_model::BrokerId;
use minikafka_model::group::GroupState;

use super::brokers::{NoConnection, ObservedBroker};
use super::cluster::{GroupLookup, ObservedCluster};
use super::groups::ObservedGroup;
use super::partitions::{LAGGING_MS, ObservedPartition};
use super::quorum::QuorumState;
use crate::evidence::{AddressFailure, Subject};
use crate::silence::MAX_OVERDUE_MS;
use crate::time::ms_between;

/// Even a slow election has ended by then.
const SETTLED_SILENCE_MS: u64 = 8000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerState {
    Responding,
    /// It runs, but takes no requests from this machine.
    Running,
    /// It is in the ISR of a partition with a leader, but is not listed on this client's listener.
    WithoutListener,
    /// It does not respond, and a controller or a leader misses it too.
    Missed,
    /// Neither it nor any controller responds, while other brokers do.
    PresumedDown,
    /// It has replicas, but is not listed.
    Fenced,
    /// It does not respond, and nothing else is known.
    Unknown,
}

impl BrokerState {
    pub(super) fn is_down(self) -> bool {
        matches!(self, BrokerState::Missed | BrokerState::PresumedDown | BrokerState::Fenced)
    }
}

/// The state of the nodes at the last sample.
pub(super) struct Assessment<'a> {
    pub(super) cluster: &'a ObservedCluster,
    pub(super) quorum: QuorumState,
    pub(super) brokers: BTreeMap<BrokerId, BrokerState>,
}

impl<'a> Assessment<'a> {
    pub(super) fn of(cluster: &'a ObservedCluster) -> Assessment<'a> {
        let quorum = cluster.quorum.state(cluster.now);
        let mut brokers = BTreeMap::new();
        for metadata in cluster.topics.values().flat_map(|it| it.partitions.values()).map(|it| &it.metadata) {
            for id in metadata.replicas.iter().filter(|id| !cluster.brokers.contains_key(id)) {
                let state = brokers.entry(*id).or_insert(BrokerState::Fenced);
                if metadata.isr.contains(id) && (metadata.leader.is_some() || metadata.lacks_listener) {
                    *state = BrokerState::WithoutListener;
                }
            }
        }
        for (id, broker) in &cluster.brokers {
            brokers.insert(*id, listed_state(cluster, quorum, *id, broker));
        }
        Assessment { cluster, quorum, brokers }
    }

    pub(super) fn state(&self, id: BrokerId) -> BrokerState {
        self.brokers.get(&id).copied().unwrap_or(BrokerState::Unknown)
    }

    pub(super) fn brokers_in(&self, state: BrokerState) -> Vec<BrokerId> {
        self.brokers.keys().copied().filter(|id| self.state(*id) == state).collect()
    }

    /// Whether a broker in an unknown state has more likely failed than its address is wrong.
    pub(super) fn may_have_just_failed(&self, id: BrokerId) -> bool {
        let has_responded = self.cluster.brokers.get(&id).is_some_and(|broker| broker.has_responded);
        let others_respond = self.cluster.brokers.values().any(ObservedBroker::responds);
        self.state(id) == BrokerState::Unknown
            && (has_responded || (others_respond && self.cluster.quorum.is_unanswered()))
    }

    fn has_undecided_broker(&self) -> bool {
        let listed = &self.cluster.brokers;
        // A broker that restarts fetches metadata before it listens. That cannot explain the failure of every address.
        let may_be_starting = listed.values().any(|broker| broker.address_failure().is_none());
        self.brokers.iter().any(|(id, state)| match state {
            BrokerState::Unknown | BrokerState::WithoutListener => true,
            BrokerState::Running => {
                may_be_starting
                    && matches!(listed[id].address_failure(), None | Some(AddressFailure::Unreachable(_)))
            }
            _ => false,
        })
    }

    fn has_undecided_quorum(&self) -> bool {
        match self.quorum {
            QuorumState::Late => true,
            QuorumState::Silent(ms) => ms < SETTLED_SILENCE_MS && !self.cluster.quorum.is_unsupported,
            QuorumState::Active => self.cluster.quorum.late_voters().next().is_some(),
            QuorumState::Unknown => false,
        }
    }

    /// A new leader is in the metadata before it serves, and a new coordinator loads.
    fn awaits_leader(&self) -> bool {
        let is_unserved = |topic: &str, partition: &ObservedPartition| {
            let is_lasting =
                partition.withholds_end() && self.cluster.has_min_isr(topic, partition) == Some(false);
            let responds =
                partition.metadata.leader.is_some_and(|id| self.state(id) == BrokerState::Responding);
            responds && partition.offsets().is_none() && !is_lasting
        };
        matches!(self.cluster.group_lookup, GroupLookup::Loading(_))
            || self.cluster.watched().any(|(topic, _, partition)| is_unserved(topic, partition))
    }

    /// Whether records wait for the ISR, and it is not known yet for whom. Under steady writes some record always waits,
    /// so after the first sample it must be the same one.
    pub(super) fn has_unexplained_wait(&self, topic: &str, partition: &ObservedPartition) -> bool {
        let has_uncommitted =
            partition.withholds_end() || partition.offsets().is_some_and(|it| it.log_end > it.high_watermark);
        let is_to_blame = |id: &BrokerId| self.state(*id).is_down() || partition.lagging_ms(*id).is_some();
        has_uncommitted
            && (partition.is_new || partition.unreplicated_ms() > 0)
            && self.cluster.has_min_isr(topic, partition) != Some(false)
            && !partition.metadata.isr.iter().any(is_to_blame)
    }

    fn has_blocking_transaction(&self, partition: &ObservedPartition) -> bool {
        let is_blocked = partition.offsets().is_some_and(|it| it.last_stable < it.high_watermark);
        is_blocked && (partition.is_new || partition.unstable_ms() > 0)
    }

    fn has_follower_catching_up(&self, partition: &ObservedPartition) -> bool {
        let mut outside_isr =
            partition.metadata.replicas.iter().filter(|id| !partition.metadata.isr.contains(id));
        partition.metadata.leader.is_some()
            && outside_isr.any(|id| self.state(*id) == BrokerState::Responding)
    }

    fn may_be_in_trouble(&self, group: &ObservedGroup) -> bool {
        let has_lag = group.positions().any(|((topic, index), committed)| {
            self.cluster.partition(topic, *index).is_some_and(|partition| {
                partition
                    .offsets()
                    .is_some_and(|it| Some(it.last_stable) > committed.or(partition.latest.log_start))
            })
        });
        // An empty group may be between two joins, or belong to a consumer that uses assign().
        let is_subject = matches!(self.cluster.subject, Subject::Group(_));
        has_lag || group.latest.is_rebalancing() || (is_subject && group.latest.state == GroupState::Empty)
    }
}

fn listed_state(
    cluster: &ObservedCluster,
    quorum: QuorumState,
    id: BrokerId,
    broker: &ObservedBroker,
) -> BrokerState {
    let Some((since, reason)) = &broker.failure else { return BrokerState::Responding };
    let followed = || cluster.watched().filter(|(_, _, partition)| partition.metadata.isr.contains(&id));

    let has_replicated = followed().any(|(_, _, partition)| partition.replicated_after >= Some(*since));
    let holds_up_writes = followed().any(|(topic, _, partition)| {
        partition.unreplicated_ms() >= LAGGING_MS
            && cluster.has_min_isr(topic, partition).unwrap_or(!partition.is_under_replicated())
            && !partition.has_member_behind()
    });
    // Some broker has given the metadata, and some process has refused the handshake.
    let is_only_broker = cluster.brokers.len() == 1 && broker.address_failure().is_some();
    let has_refused = matches!(reason, NoConnection::Failed(AddressFailure::Rejected(_)));
    let is_overdue = *reason != NoConnection::Late || ms_between(*since, cluster.now) > MAX_OVERDUE_MS;
    let others_respond = cluster.brokers.values().any(ObservedBroker::responds);

    if cluster.quorum.misses(id.0) && !has_replicated {
        BrokerState::Missed
    } else if cluster.quorum.has_heard_since(id.0, *since) || is_only_broker || has_refused {
        BrokerState::Running
    } else if holds_up_writes && is_overdue {
        BrokerState::Missed
    } else if has_replicated {
        BrokerState::Running
    } else if matches!(quorum, QuorumState::Silent(_)) && is_overdue && others_respond {
        BrokerState::PresumedDown
    } else {
        BrokerState::Unknown
    }
}

/// What another sample may tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenQuestion {
    Brokers,
    Quorum,
    Leaders,
    Replication,
    Followers,
    Transactions,
    Groups,
}

impl OpenQuestion {
    /// Whether it concerns only the findings, and not the outcome of a write.
    pub fn is_trend(self) -> bool {
        matches!(self, OpenQuestion::Followers | OpenQuestion::Transactions | OpenQuestion::Groups)
    }
}

impl fmt::Display for OpenQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            OpenQuestion::Brokers => "whether a broker is down or only out of reach",
            OpenQuestion::Quorum => "whether the controllers respond",
            OpenQuestion::Leaders => "whether a new leader takes over",
            OpenQuestion::Replication => "whether records are replicated",
            OpenQuestion::Followers => "whether a follower catches up",
            OpenQuestion::Transactions => "whether a transaction ends",
            OpenQuestion::Groups => "whether the consumers advance",
        })
    }
}

/// Whether a few more seconds will tell if the controllers or a broker have just failed.
pub fn is_about_to_settle(cluster: &ObservedCluster) -> bool {
    let nodes = Assessment::of(cluster);
    match nodes.quorum {
        QuorumState::Late => true,
        QuorumState::Active => nodes.brokers.keys().any(|id| nodes.may_have_just_failed(*id)),
        QuorumState::Silent(_) | QuorumState::Unknown => false,
    }
}

/// The first reason to sample again.
pub fn open_question(cluster: &ObservedCluster) -> Option<OpenQuestion> {
    let nodes = Assessment::of(cluster);
    if nodes.has_undecided_broker() {
        Some(OpenQuestion::Brokers)
    } else if nodes.has_undecided_quorum() {
        Some(OpenQuestion::Quorum)
    } else if nodes.awaits_leader() {
        Some(OpenQuestion::Leaders)
    } else if cluster.watched().any(|(topic, _, partition)| nodes.has_unexplained_wait(topic, partition)) {
        Some(OpenQuestion::Replication)
    } else if cluster.watched().any(|(_, _, partition)| nodes.has_follower_catching_up(partition)) {
        Some(OpenQuestion::Followers)
    } else if cluster.watched().any(|(_, _, partition)| nodes.has_blocking_transaction(partition)) {
        Some(OpenQuestion::Transactions)
    } else if cluster.groups.values().any(|group| group.is_current && nodes.may_be_in_trouble(group)) {
        Some(OpenQuestion::Groups)
    } else {
        None
    }
}
