//! The levels of `minikafka.version`, the feature that holds back new kinds of data during an upgrade.
//!
//! Nodes always read every kind that they know, but write a kind only once its level is finalized. To add a
//! level, give it a constant and an accessor here, and raise [`MAX_LEVEL`].

use crate::image::Image;

/// The feature's name. At level 0, nodes write only what release 0.2.0 reads.
pub const MINIKAFKA_VERSION: &str = "minikafka.version";
/// From this level on, an acknowledgement in a share group is stored as a change to the previous state.
pub const SHARE_UPDATES_LEVEL: u16 = 1;
/// From this level on, one partition change may skip epochs.
const EPOCH_SKIPS_LEVEL: u16 = 1;
/// From this level on, [`KRAFT_VERSION`] may be raised.
pub const DYNAMIC_VOTERS_LEVEL: u16 = 1;
/// Kafka's feature for a quorum whose voters can change (KIP-853).
pub const KRAFT_VERSION: &str = "kraft.version";
/// From this level on, the metadata has the brokers' former log directories, and the *founding* id, which
/// tells apart two clusters that were created with the same cluster id.
pub const IDENTITY_LEVEL: u16 = 2;
/// From this level on, a leaderless partition keeps its entire ELR when its minimum ISR is lowered to 1. That
/// is unsafe with a controller of an earlier release: after electing one member, which then commits alone, it
/// would leave the others eligible.
const WHOLE_ELR_LEVEL: u16 = 3;
/// The highest level that this release supports. It supports all lower ones too.
pub const MAX_LEVEL: u16 = WHOLE_ELR_LEVEL;
/// The highest level of the previous release, the only one from which there is a rolling upgrade.
const PREVIOUS_RELEASE_LEVEL: u16 = 3;

/// Checks that a node which supports the levels up to `max_level` can work with this one. The finalized level
/// says nothing about that: a cluster of the previous release may never have been finalized.
///
/// # Errors
/// The node runs a release before the previous one.
pub fn check_release(max_level: u16) -> Result<(), OlderRelease> {
    if max_level < PREVIOUS_RELEASE_LEVEL { Err(OlderRelease { max_level }) } else { Ok(()) }
}

/// A node runs a release from which there is no rolling upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it supports {MINIKAFKA_VERSION} only up to {max_level}, so it runs a release before 0.7.0. Roll the cluster to \
     0.7.0 first, or stop all nodes and start them with the new release"
)]
pub struct OlderRelease {
    /// The highest level that the node supports.
    pub max_level: u16,
}

impl Image {
    /// The finalized level of `minikafka.version`. It never falls.
    pub fn level(&self) -> u16 {
        self.feature(MINIKAFKA_VERSION)
    }

    /// Whether updates of share state may be written.
    pub fn share_updates_enabled(&self) -> bool {
        self.level() >= SHARE_UPDATES_LEVEL
    }

    /// Whether a partition change may skip epochs.
    pub fn epoch_skips_enabled(&self) -> bool {
        self.level() >= EPOCH_SKIPS_LEVEL
    }

    /// Whether the founding and the former directories of brokers may be written.
    pub fn identity_enabled(&self) -> bool {
        self.level() >= IDENTITY_LEVEL
    }

    /// Whether the ELR may have several members while the minimum ISR is one.
    pub fn whole_elr_enabled(&self) -> bool {
        self.level() >= WHOLE_ELR_LEVEL
    }

    /// Whether voter sets may have endpoints, and may change.
    pub fn voter_changes_enabled(&self) -> bool {
        self.feature(KRAFT_VERSION) >= 1
    }

    /// Checks that a node which supports the levels up to `max_level` may join the cluster.
    ///
    /// # Errors
    /// Returns an error if the cluster has finalized a higher level.
    pub fn check_node_level(&self, max_level: u16) -> Result<(), NodeTooOld> {
        let finalized = self.level();
        if max_level < finalized { Err(NodeTooOld { max_level, finalized }) } else { Ok(()) }
    }
}

/// A node does not support the finalized level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it supports {MINIKAFKA_VERSION} up to {max_level}, but the cluster has finalized level {finalized}; start \
     it with a newer release"
)]
pub struct NodeTooOld {
    /// The highest level that the node supports.
    pub max_level: u16,
    /// The level that the cluster has finalized.
    pub finalized: u16,
}
