//! Tracks requests from the nodes of another cluster that has the same cluster id, and decides when they show
//! that this controller's own cluster was created by mistake.
//!
//! Whenever all configured voters start with empty disks, they create a new cluster, called a *founding*. So
//! one cluster id can have several foundings. A *claim* is a request from a node of another founding, which
//! takes this controller for a member of its own cluster.
//!
//! Refusing such nodes protects the metadata, but not the clients:
//!
//! 1. A cluster grows from one voter to three. The first one's configuration still lists only itself.
//! 2. That node loses its disk, and founds a second cluster at an address that all clients know.
//! 3. It acknowledges their writes, which are lost when it is emptied and rejoins.
//!
//! So the brokers of a sole voter refuse clients while the active controller of an older founding claims that
//! voter. Other claims stop nothing, because they may come from a forgotten node of a cluster that was
//! discarded on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use minikafka_model::{BrokerId, ControllerId, Founding, FoundingMismatch, Mono};

/// How long a claim lasts after the claimant's last request. This outlasts an election in the other cluster.
const LIFETIME: Duration = Duration::from_secs(5);
/// The most claims that are kept. Beyond that, the least serious is dropped.
const MAX_CLAIMS: usize = 64;

/// A node that treats this controller as a member of its own cluster. The variants are ordered, the most
/// serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claimant {
    /// An active controller that names this one as a voter.
    Leader(ControllerId),
    /// A broker that sends heartbeats, and so serves clients.
    RunningBroker(BrokerId),
    /// Any other controller.
    Controller(ControllerId),
    /// A node with any other request, such as a registration.
    Node(i32),
}

impl Claimant {
    fn node_id(self) -> i32 {
        match self {
            Claimant::Leader(id) | Claimant::Controller(id) => id.0,
            Claimant::RunningBroker(id) => id.0,
            Claimant::Node(id) => id,
        }
    }
}

impl fmt::Display for Claimant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Claimant::Leader(id) | Claimant::Controller(id) => {
                write!(f, "controller {id}")
            }
            Claimant::RunningBroker(id) => write!(f, "broker {id}"),
            Claimant::Node(id) => write!(f, "node {id}"),
        }
    }
}

/// A recent contact from another founding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim {
    pub claimant: Claimant,
    pub mismatch: FoundingMismatch,
}

impl Claim {
    /// Whether the other cluster can acknowledge writes.
    pub fn is_from_live_cluster(&self) -> bool {
        matches!(self.claimant, Claimant::Leader(_) | Claimant::RunningBroker(_))
    }

    /// Whether this claim makes the brokers refuse clients, provided that this controller is the only voter.
    ///
    /// The older founding counts as the real cluster, and its leader shows that it still has a quorum.
    pub fn suspends_sole_voter(&self) -> bool {
        matches!(self.claimant, Claimant::Leader(_)) && self.mismatch.other.is_older_than(self.mismatch.own)
    }
}

/// The founding of each claimant, and the time of its last contact.
#[derive(Debug, Default)]
pub struct Claims(BTreeMap<Claimant, (Founding, Mono)>);

impl Claims {
    /// Records a request from a node of the given founding. It is compared with this controller's founding
    /// only in [`Claims::current`], because a new controller may not have one yet.
    pub fn record(&mut self, now: Mono, claimant: Claimant, founding: Founding) {
        self.0.retain(|_, (_, last)| now.since(*last) < LIFETIME);
        self.0.insert(claimant, (founding, now));
        if self.0.len() > MAX_CLAIMS {
            self.0.pop_last();
        }
    }

    /// Returns one unexpired claim for each node whose founding differs from `own`, the most serious first.
    pub fn current(&self, now: Mono, own: Option<Founding>) -> Vec<Claim> {
        let recent = self.0.iter().filter(|(_, (_, last))| now.since(*last) < LIFETIME);
        let claims = recent.filter_map(|(claimant, (founding, _))| {
            let mismatch = Founding::check(own, Some(*founding)).err()?;
            Some(Claim { claimant: *claimant, mismatch })
        });

        // One process makes several kinds of request. Only its most serious claim is kept.
        let mut nodes = BTreeSet::new();
        claims.filter(|claim| nodes.insert((claim.claimant.node_id(), claim.mismatch.other))).collect()
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{Uuid, WallMs};

    use super::*;

    #[test]
    fn only_the_leader_of_an_older_founding_suspends_a_sole_voter_and_only_while_it_calls() {
        let [older, own, newer] = [1, 2, 3].map(|n: u8| Founding::new(Uuid(n.into()), WallMs(n.into())));
        let leader = Claimant::Leader(ControllerId(2));
        let cases = [
            (leader, older, Some(true)),
            (leader, Founding::WITHOUT_ID, Some(true)),
            (leader, newer, Some(false)),
            (leader, own, None),
            (Claimant::Controller(ControllerId(2)), older, Some(false)),
            (Claimant::RunningBroker(BrokerId(2)), older, Some(false)),
        ];
        for (claimant, founding, suspends) in cases {
            let mut claims = Claims::default();
            claims.record(Mono(0), claimant, founding);
            assert_eq!(claims.current(Mono(0), Some(own)).first().map(Claim::suspends_sole_voter), suspends);
            assert_eq!(claims.current(Mono(0).after(LIFETIME), Some(own)), []);
        }
    }
}
