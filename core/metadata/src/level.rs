//! The levels of `minikafka.version`, the feature that holds back new kinds of data during an upgrade.
//!
//! Nodes always read every kind that they know, but write a kind only once its level is finalized. To add a
//! level, give it a constant and an accessor here, and raise [`MAX_LEVEL`].

use crate::image::Image;

/// The feature's name.
pub const MINIKAFKA_VERSION: &str = "minikafka.version";
/// Kafka's feature for a quorum whose voters can change (KIP-853).
pub const KRAFT_VERSION: &str = "kraft.version";
/// The highest level of the previous release, the only one from which there is a rolling upgrade. That release
/// reads everything that the levels up to this one once held back, so they make no difference any more.
pub const PREVIOUS_RELEASE_LEVEL: u16 = 3;
/// From this level on, the metadata says which log directory has the newest log of each replica.
const DIRECTORIES_LEVEL: u16 = 4;
/// The highest level that this release supports. It supports all lower ones too.
pub const MAX_LEVEL: u16 = DIRECTORIES_LEVEL;

/// Checks that a node which supports the levels up to `max_level` can work with this one. The finalized level
/// says nothing about that: a cluster of the previous release may never have been finalized.
///
/// Release 0.7.0 passes, because it has the levels of 0.8.0. Only a node that dials it can tell them apart.
///
/// # Errors
/// The node runs a release before the previous one.
pub fn check_release(max_level: u16) -> Result<(), OlderRelease> {
    if max_level < PREVIOUS_RELEASE_LEVEL { Err(OlderRelease) } else { Ok(()) }
}

/// A node runs a release from which there is no rolling upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it runs a release before 0.8.0. Roll the cluster to 0.8.0 first, or stop all nodes and start them with the \
     new release"
)]
pub struct OlderRelease;

impl Image {
    /// The finalized level of `minikafka.version`. It never falls.
    pub fn level(&self) -> u16 {
        self.feature(MINIKAFKA_VERSION)
    }

    /// Whether the records of `directory.rs` may be written.
    pub fn tracks_directories(&self) -> bool {
        self.level() >= DIRECTORIES_LEVEL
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
