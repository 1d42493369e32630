//! Adds and removes voters, one at a time (KIP-853, and section 4.1 of Ongaro's dissertation).
//!
//! Nodes switch to a new set at different times, each when it appends the entry. That is safe because the old
//! and the new set differ by one voter, so any majority of one overlaps any majority of the other.
//!
//! A new voter starts as an *observer*: a controller of the cluster that connects to the leader and copies
//! the log without having a vote.
//!
//! A node uses a voter set as soon as it has appended it, and must then be able to reach the new voters. So
//! only a *dynamic* set, which holds the voters' endpoints, can be changed. A *static* set has none, and
//! `VoterChange::SetEndpoints` makes it dynamic. The leader stores the endpoint at which it has reached each
//! voter, or the configured endpoint of a voter that is down at that time.

use minikafka_model::{ControllerId, DirectoryId, Mono, seeded_bug};

use crate::entry::Payload;
use crate::leader::{IfEmpty, Leader};
use crate::log::RaftLog;
use crate::node::Node;
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect};
use crate::voter_set::{Endpoints, VoterSet};

/// A change of the voter set. If `directory` is given, the controller must have that directory id. `None`
/// accepts whichever it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoterChange {
    /// Makes an observer a voter.
    Add { id: ControllerId, directory: Option<DirectoryId> },
    /// Makes a voter an observer.
    Remove { id: ControllerId, directory: Option<DirectoryId> },
    /// Stores the endpoint of every voter, which makes a static set dynamic.
    SetEndpoints(Endpoints),
}

/// Why the voters cannot change now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    #[error("this controller is not the active one")]
    NotLeader,
    #[error("the active controller has yet to commit an entry of its term; try again")]
    NewLeader,
    #[error("another change of the voters is not committed yet; try again")]
    ChangePending,
    #[error("the endpoints of the voters are not stored yet; try again")]
    Static,
    #[error("controller {0} is a voter already")]
    Duplicate(ControllerId),
    #[error("controller {0} is not a voter")]
    NotFound(ControllerId),
    #[error("controller {id} has the directory id {found}, not {requested}")]
    OtherDirectory { id: ControllerId, found: DirectoryId, requested: DirectoryId },
    #[error(
        "the active controller has no connection to controller {0}, and the logs of both may say why; it needs the \
         controller role, this cluster's id, controller.quorum.bootstrap.servers and a listener that others can reach"
    )]
    NotConnected(ControllerId),
    #[error("controller {0} has not caught up with the metadata log; try again")]
    Lagging(ControllerId),
    #[error("controller {0} is the only voter; add another first")]
    LastVoter(ControllerId),
    #[error(
        "the voters would be {voters:?}, but {unavailable:?} of them are down or behind, which leaves no \
         majority; start or remove those first"
    )]
    NoMajority { voters: Vec<i32>, unavailable: Vec<i32> },
}

impl Leader {
    /// Appends and replicates the changed voter set. A change that is not allowed is ignored: the runtime
    /// gets the reason beforehand, from `Raft::check_voter_change`.
    pub(crate) fn change_voters(
        &mut self,
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        change: &VoterChange,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if let Ok(voters) = self.voters_after(node, now, change) {
            self.append(node, vec![Payload::Voters(voters)], out);
            self.update_followers(node, now);
            self.broadcast(node, now, log, IfEmpty::Skip, out)?;
        }
        Ok(())
    }

    /// The voter set that `change` would produce, or the reason why it is not allowed.
    pub(crate) fn voters_after(
        &self,
        node: &Node,
        now: Mono,
        change: &VoterChange,
    ) -> Result<VoterSet, VoterChangeError> {
        // A leader that is handing over its role accepts no more entries.
        if self.transfer.is_some() {
            return Err(VoterChangeError::NotLeader);
        }
        check_own_commit(node)?;
        let mut voters = committed_voters(node)?.clone();

        let adds_or_removes = !matches!(change, VoterChange::SetEndpoints(_));
        if adds_or_removes && !voters.is_dynamic() {
            return Err(VoterChangeError::Static);
        }

        match *change {
            VoterChange::SetEndpoints(ref endpoints) => {
                assert!(voters.ids().eq(endpoints.keys().copied()), "each voter has one endpoint");
                let VoterSet(directories, _) = voters;
                return Ok(VoterSet(directories, endpoints.clone()));
            }
            VoterChange::Add { id, directory } => {
                if voters.directory(id).is_some() {
                    return Err(VoterChangeError::Duplicate(id));
                }

                // The observer's responses supply its directory id, and its connection the endpoint.
                let found = self.progress.get(&id).and_then(|progress| progress.directory);
                let found = found.ok_or(VoterChangeError::NotConnected(id))?;
                let endpoint = node.connected.get(&id).ok_or(VoterChangeError::NotConnected(id))?;
                check_directory(id, found, directory)?;

                voters.insert(id, found, endpoint.clone());
                if !self.is_in_sync(node, now, &voters, id) {
                    return Err(VoterChangeError::Lagging(id));
                }
            }
            VoterChange::Remove { id, directory } => {
                let found = voters.directory(id).ok_or(VoterChangeError::NotFound(id))?;
                check_directory(id, found, directory)?;
                if voters.ids().len() == 1 {
                    return Err(VoterChangeError::LastVoter(id));
                }
                voters.remove(id);
            }
        }

        self.check_majority(node, now, &voters)?;
        Ok(voters)
    }

    /// Checks that a majority of the new set is in sync.
    ///
    /// The new set applies at once, and nothing can undo it without a majority of its own:
    ///
    /// 1. Voter 3 of 1, 2 and 3 is dead. The operator removes voter 2.
    /// 2. Voter 1 now needs voter 3 to commit anything.
    fn check_majority(&self, node: &Node, now: Mono, voters: &VoterSet) -> Result<(), VoterChangeError> {
        let unavailable: Vec<i32> =
            voters.ids().filter(|id| !self.is_in_sync(node, now, voters, *id)).map(|id| id.0).collect();
        let available = voters.ids().len() - unavailable.len();
        if available > unavailable.len() {
            return Ok(());
        }
        Err(VoterChangeError::NoMajority { voters: voters.ids().map(|id| id.0).collect(), unavailable })
    }

    /// Whether this member of `voters` would acknowledge a new entry promptly.
    fn is_in_sync(&self, node: &Node, now: Mono, voters: &VoterSet, id: ControllerId) -> bool {
        // The leader tracks no progress for itself, and is always in sync.
        let Some(progress) = self.progress.get(&id) else { return id == node.config.id };

        let is_recent = |time: Mono| now.since(time) < node.config.timers.election_timeout.min;
        let is_responding = !progress.probing && progress.contact.is_some_and(is_recent);
        let has_caught_up = progress.received >= node.committed || progress.caught_up.is_some_and(is_recent);
        is_responding && has_caught_up && progress.directory == voters.directory(id)
    }
}

/// Checks that the leader has committed an entry of its own term.
///
/// An earlier leader may have appended a change that this log lacks:
///
/// 1. Voter 1 of 1 to 4 appends the removal of 4, and is cut off before anyone has it.
/// 2. Voter 2 is elected and removes 1. It commits that with voter 4, as two of 2, 3 and 4.
/// 3. Voter 3 elects 1, as two of 1, 2 and 3. The committed entry is overwritten.
///
/// Once an entry of the new term is on a majority of the old set, voter 1 cannot win.
fn check_own_commit(node: &Node) -> Result<(), VoterChangeError> {
    seeded_bug!(node.faults, VoterChangeBeforeOwnCommit => return Ok(()));
    let has_committed = node.view.term_before(node.committed) == Some(node.term());
    if has_committed { Ok(()) } else { Err(VoterChangeError::NewLeader) }
}

/// The latest voter set, or an error if it is not committed yet.
///
/// Two changes together allow majorities that do not overlap:
///
/// 1. Voter 1 of 1, 2 and 3 is cut off. It removes 2 and then 3, and commits alone.
/// 2. Voters 2 and 3 elect a leader, and commit other entries at the same offsets.
fn committed_voters(node: &Node) -> Result<&VoterSet, VoterChangeError> {
    let latest = node.latest_voters().expect("a leader's log has a voter set");
    seeded_bug!(node.faults, OverlappingVoterChanges => return Ok(&latest.voters));
    if latest.offset < node.committed { Ok(&latest.voters) } else { Err(VoterChangeError::ChangePending) }
}

/// Checks that the controller has the directory id that the request names, if it names one.
fn check_directory(
    id: ControllerId,
    found: DirectoryId,
    requested: Option<DirectoryId>,
) -> Result<(), VoterChangeError> {
    match requested {
        Some(requested) if requested != found => {
            Err(VoterChangeError::OtherDirectory { id, found, requested })
        }
        _ => Ok(()),
    }
}
