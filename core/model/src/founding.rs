//! Tells apart two clusters that have the same cluster id.
//!
//! Unlike Kafka's, minikafka's controllers need no format step. Whenever all configured voters start with
//! empty directories, they create a new cluster under the configured cluster id. That event is called a
//! *founding*.
//!
//! A founding can happen twice by accident, for example if the controllers restart without their volumes. The
//! two metadata logs are then unrelated, but both begin at term 1. Raft takes entries with the same offset
//! and term to be identical, so it would join the start of one log to the end of the other. To prevent that,
//! nodes compare their [`Founding`] before they exchange entries, votes or records.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Uuid, WallMs};

/// The identity of one founding of a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Founding {
    /// The wall-clock time at which the cluster was created. It is 0 if the cluster began without a founding
    /// id, which makes it older than all others.
    pub time: WallMs,
    /// A random id. If the cluster began without a founding id, this is zero until it is given one.
    pub id: Uuid,
}

impl Founding {
    /// The founding of a cluster that has no founding id yet. Founding ids were introduced with level 2 of
    /// the feature `minikafka.version`. A cluster that was created at a lower level gets its id once it has
    /// finalized level 2.
    pub const WITHOUT_ID: Founding = Founding::new(Uuid::ZERO, WallMs(0));

    /// Creates a founding from its parts.
    pub const fn new(id: Uuid, time: WallMs) -> Founding {
        Founding { time, id }
    }

    /// Whether the founding has an id, unlike [`Founding::WITHOUT_ID`].
    pub fn has_id(self) -> bool {
        self.id != Uuid::ZERO
    }

    /// Whether two foundings certainly belong to different clusters.
    ///
    /// The ids are compared only if both foundings have one. A node without an id may belong to an upgraded
    /// cluster, and just not have received the metadata entry that assigned the id. The times are always
    /// compared: such a node has the time 0, so it still differs from any cluster that was created with an
    /// id.
    pub fn differs_from(self, other: Founding) -> bool {
        self.time != other.time || (self.has_id() && other.has_id() && self.id != other.id)
    }

    /// Whether this founding happened before `other`.
    pub fn is_older_than(self, other: Founding) -> bool {
        self.time < other.time
    }

    /// Checks that two nodes belong to the same founding. A node that is new or runs an older release has no
    /// founding, and may join any cluster.
    ///
    /// # Errors
    /// The foundings differ. The two nodes must then exchange no entries, votes or records.
    pub fn check(own: Option<Founding>, other: Option<Founding>) -> Result<(), FoundingMismatch> {
        match own.zip(other) {
            Some((own, other)) if own.differs_from(other) => Err(FoundingMismatch { own, other }),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Founding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_id() { self.id.fmt(f) } else { f.write_str("(no id yet)") }
    }
}

/// Two nodes belong to different foundings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FoundingMismatch {
    /// The founding of the node that makes the comparison.
    pub own: Founding,
    /// The founding of its peer.
    pub other: Founding,
}

impl FoundingMismatch {
    /// What an operator should do.
    pub const REMEDY: &str = "Controllers that start on empty directories found a second cluster: stop its nodes, and \
         check their mounts, log.dirs and list of controllers (\"A second cluster\" in docs/operating/lost-quorum.md)";

    /// Returns a message that names both nodes and both foundings, and says which founding is older.
    pub fn describe(self, own_node: impl fmt::Display, other_node: impl fmt::Display) -> String {
        let FoundingMismatch { own, other } = self;
        let (other_age, own_age) = match other.time.cmp(&own.time) {
            std::cmp::Ordering::Less => ("older ", "newer "),
            std::cmp::Ordering::Equal => ("", ""),
            std::cmp::Ordering::Greater => ("newer ", "older "),
        };
        format!(
            "{other_node} belongs to the {other_age}founding {other} of this cluster id, and {own_node} to the \
             {own_age}founding {own}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_an_id_fits_only_a_cluster_that_began_without_one() {
        let founded = |id| Some(Founding::new(Uuid(id), WallMs(5)));
        let upgraded = |id| Some(Founding::new(Uuid(id), WallMs(0)));
        let cases = [
            (founded(1), founded(1), true),
            (founded(1), founded(2), false),
            (upgraded(1), upgraded(2), false),
            (upgraded(1), Some(Founding::WITHOUT_ID), true),
            (founded(1), Some(Founding::WITHOUT_ID), false),
            (founded(1), None, true),
        ];
        for (a, b, fits) in cases {
            assert_eq!(
                [Founding::check(a, b).is_ok(), Founding::check(b, a).is_ok()],
                [fits; 2],
                "{a:?} {b:?}"
            );
        }
    }
}
