//! The parts of the metadata image that the runtime passes to a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_metadata::{BrokerRegistration, Displacement, Image, PartitionState};
use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};
use minikafka_storage::LogConfig;

use crate::config::ReplicaConfig;
use crate::seeded::SeededBug;

/// Everything that one metadata image says about a replica. A replica takes it only as a whole, because the
/// rules for committing hold for each image, but not for a mix of two:
///
/// 1. Leader 1 is alone in an ISR that needs two members, so record `x` waits. Broker 1 freezes.
/// 2. Broker 2 is elected from the ELR, without `x`. The operator lowers `min.insync.replicas` to 1.
/// 3. Broker 1 wakes up. With the new minimum and its old role, it would acknowledge `x`, and then truncate it.
#[derive(Debug, Clone)]
pub struct ReplicaMetadata {
    /// The partition's leader, ISR and assignment.
    pub partition: PartitionMetadata,
    /// The brokers' registrations, which show who may join the ISR.
    pub brokers: Arc<Brokers>,
    /// The topic's settings for replication.
    pub config: ReplicaConfig,
    /// The topic's settings for the log.
    pub log_config: LogConfig,
}

impl ReplicaMetadata {
    /// Enables a seeded bug for this update. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.config.seed_bug(bug);
    }
}

/// The committed metadata of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// The assigned replicas in their order, those being added or removed included.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas. Their order carries no meaning.
    pub isr: BTreeSet<BrokerId>,
    /// The replicas that a reassignment is adding and that cannot be elected yet.
    pub adding: BTreeSet<BrokerId>,
    /// The replicas that a reassignment needs in the ISR in order to complete.
    pub needed_by_reassignment: BTreeSet<BrokerId>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Whether the leader came from an unclean election and has not reported itself recovered yet.
    pub recovery: Recovery,
    /// The replicas whose newest log is in another directory, and the last release.
    pub displacement: Displacement,
}

/// `LeaderRecoveryState` of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The normal state.
    Recovered,
    /// After an unclean election, until the leader's next ISR proposal.
    Recovering,
}

/// The committed broker metadata that a leader needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerMetadata {
    /// The epoch of its current registration.
    pub epoch: BrokerEpoch,
    /// Whether the broker may join an ISR: it is neither fenced nor in controlled shutdown (KIP-841).
    pub eligible: bool,
}

/// The registered brokers. A broker that is absent is not eligible.
pub type Brokers = BTreeMap<BrokerId, BrokerMetadata>;

impl From<&PartitionState> for PartitionMetadata {
    fn from(state: &PartitionState) -> PartitionMetadata {
        let electable = |id: &BrokerId| {
            state.isr.contains(id) || state.elr.contains(id) || state.last_known_elr == Some(*id)
        };
        PartitionMetadata {
            adding: state.adding.iter().copied().filter(|id| !electable(id)).collect(),
            needed_by_reassignment: needed_by_reassignment(state),
            replicas: state.replicas.clone(),
            isr: state.isr_set(),
            displacement: state.displacement.clone(),
            leader: state.leader,
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            recovery: match state.recovery {
                minikafka_metadata::Recovery::Recovered => Recovery::Recovered,
                minikafka_metadata::Recovery::Recovering => Recovery::Recovering,
            },
        }
    }
}

/// The replicas that must be in the ISR before a reassignment can complete; empty if none is running.
///
/// A reassignment first waits for its new replicas. If it is still running after they have all joined, it
/// waits for the replicas that stay.
fn needed_by_reassignment(state: &PartitionState) -> BTreeSet<BrokerId> {
    let new_replicas_have_joined = state.adding.iter().all(|id| state.isr.contains(id));
    if state.is_reassigning() && new_replicas_have_joined {
        state.replicas.iter().copied().filter(|id| !state.removing.contains(id)).collect()
    } else {
        state.adding.iter().copied().collect()
    }
}

impl From<&BrokerRegistration> for BrokerMetadata {
    fn from(registration: &BrokerRegistration) -> BrokerMetadata {
        BrokerMetadata { epoch: registration.epoch, eligible: registration.is_active() }
    }
}

/// The registered brokers of an image.
pub fn brokers_of(image: &Image) -> Brokers {
    image
        .brokers()
        .iter()
        .map(|(id, registration)| (*id, BrokerMetadata::from(registration.as_ref())))
        .collect()
}
