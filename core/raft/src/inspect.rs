//! Read-only queries on a Raft node: its role, offsets, voters, next deadline and diagnostic status.

use std::collections::BTreeSet;

use minikafka_model::{ControllerId, MetadataOffset, Mono, Term};

use crate::leader::Leader;
use crate::raft::{Candidate, Raft, Role};
use crate::status::{RoleName, Status, VoterStatus, Waiting};
use crate::step::RefusedProposal;
use crate::voter_change::{VoterChange, VoterChangeError};
use crate::voter_set::VotersAt;

impl Raft {
    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        match &self.role {
            Role::Leader(leader) => Some(leader),
            Role::Unattached | Role::Follower(_) | Role::Candidate(_) => None,
        }
    }

    /// Whether this node is the leader.
    pub fn leads(&self) -> bool {
        self.as_leader().is_some()
    }

    /// The leader, if known.
    pub fn leader(&self) -> Option<ControllerId> {
        match &self.role {
            Role::Leader(_) => Some(self.node.config.id),
            Role::Follower(follower) => Some(follower.leader),
            Role::Unattached | Role::Candidate(_) => None,
        }
    }

    /// The newest term this node has seen.
    pub fn term(&self) -> Term {
        self.node.term()
    }

    /// The end of the entries known to be committed (exclusive).
    pub fn committed(&self) -> MetadataOffset {
        self.node.committed
    }

    /// The offset of the next entry.
    pub fn log_end(&self) -> MetadataOffset {
        self.node.view.end()
    }

    /// The newest voter set known to be committed. A snapshot of the committed state carries this set.
    pub fn committed_voters(&self) -> Option<&VotersAt> {
        self.node.hard.voters.as_ref()
    }

    /// The newest voter set in the log. It applies although it may not be committed.
    pub fn latest_voters(&self) -> Option<&VotersAt> {
        self.node.latest_voters()
    }

    /// The ids in the latest voter set, or the configured ones while the log is empty.
    pub fn voters(&self) -> BTreeSet<ControllerId> {
        self.node.voters()
    }

    /// Checks whether this change would be appended now.
    ///
    /// # Errors
    /// Returns the reason why the change would be refused.
    pub fn check_voter_change(&self, now: Mono, change: &VoterChange) -> Result<(), VoterChangeError> {
        let leader = self.as_leader().ok_or(VoterChangeError::NotLeader)?;
        leader.voters_after(&self.node, now, change)?;
        Ok(())
    }

    /// Whether this node may campaign. An observer may not, nor may a voter that knows it was wiped.
    pub fn is_admitted(&self) -> bool {
        self.node.is_admitted()
    }

    /// When the next `Tick` is due: the earliest heartbeat on a leader with followers, or else the election
    /// deadline.
    pub fn deadline(&self) -> Mono {
        if let Some(leader) = self.as_leader()
            && let Some(oldest_send) = leader.progress.values().map(|progress| progress.last_sent).min()
        {
            return oldest_send.after(self.node.config.timers.heartbeat);
        }
        self.node.election_deadline
    }

    /// Checks whether a proposal would be appended now.
    ///
    /// # Errors
    /// Returns the reason why a proposal would be refused.
    pub fn accepts_proposals(&self) -> Result<(), RefusedProposal> {
        let leader = self.as_leader().ok_or(RefusedProposal::NotLeader { leader: self.leader() })?;
        let smallest_proposal_bytes = 1;
        leader.check_proposal(&self.node, smallest_proposal_bytes)
    }

    /// The latest time at which a majority still followed this leader; `None` on other nodes.
    pub fn leadership_confirmed_at(&self, now: Mono) -> Option<Mono> {
        self.as_leader()?.confirmed_at(&self.node, now)
    }

    /// Whether this node knows a leader, and has committed everything that the leader is known to have
    /// committed.
    pub fn is_caught_up(&self) -> bool {
        let has_leaders_commits = match &self.role {
            Role::Leader(_) => true,
            Role::Follower(follower) => follower.leader_committed.is_some_and(|end| end <= self.committed()),
            Role::Unattached | Role::Candidate(_) => false,
        };
        // A new leader's commit offset is stale until it has committed an entry of its own term.
        has_leaders_commits && self.node.view.term_before(self.committed()) == Some(self.term())
    }

    pub(crate) fn role_name(&self) -> RoleName {
        match &self.role {
            Role::Unattached | Role::Follower(_) => RoleName::Follower,
            Role::Candidate(Candidate { pre_vote: true, .. }) => RoleName::PreCandidate,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
        }
    }

    /// This node's role and offsets, and what it knows about the other controllers.
    pub fn status(&self) -> Status {
        let node = &self.node;
        let voters = node.voters();
        let followers = self.as_leader().into_iter().flat_map(|leader| leader.progress.keys());
        let observers = followers.filter(|id| !voters.contains(id));

        Status {
            id: node.config.id,
            role: self.role_name(),
            term: node.term(),
            leader: self.leader(),
            committed: node.committed,
            log_start: node.view.start(),
            log_end: node.view.end(),
            durable: node.durable,
            voters: voters.iter().map(|id| self.voter_status(*id)).collect(),
            observers: observers.map(|id| self.voter_status(*id)).collect(),
            waiting: self.waiting(),
            transferring_to: self.as_leader().and_then(|leader| leader.transfer).map(|transfer| transfer.to),
        }
    }

    /// Describes a voter or observer. Only a leader knows the progress of other nodes.
    fn voter_status(&self, id: ControllerId) -> VoterStatus {
        let node = &self.node;
        let progress = self.as_leader().and_then(|leader| leader.progress.get(&id));
        let last_contact = progress.and_then(|progress| progress.contact);
        let is_this_node = id == node.config.id;

        let directory = if is_this_node {
            Some(node.config.directory)
        } else {
            progress.and_then(|progress| progress.directory).or(node.expected_directory(id))
        };
        let match_end = if is_this_node {
            Some(node.durable)
        } else if last_contact.is_some() {
            progress.map(|progress| progress.matched)
        } else {
            None
        };

        VoterStatus {
            id,
            directory,
            match_end,
            last_contact,
            last_caught_up: progress.and_then(|progress| progress.caught_up),
            counts: directory.is_some_and(|directory| node.counts(id, directory)),
            snapshot: progress.is_some_and(|progress| progress.snapshot.is_some()),
        }
    }

    /// What this node waits for; `None` if it knows a leader.
    fn waiting(&self) -> Option<Waiting> {
        let node = &self.node;
        if self.leader().is_some() {
            return None;
        }

        if !node.is_admitted() {
            if !node.voters().contains(&node.config.id) {
                return Some(Waiting::Observer);
            }
            // The quorum knows this voter by the directory that it had before it was wiped.
            if let Some(known) = node.expected_directory(node.config.id) {
                return Some(Waiting::Admission { known, own: node.config.directory });
            }
        }

        let mut missing = node.other_voters();
        if let Role::Candidate(candidate) = &self.role {
            missing.retain(|id| !candidate.granted.contains_key(id));
        }
        let is_first_start = node.trusted_voters().is_none() && node.may_bootstrap;
        Some(if is_first_start { Waiting::FirstStart { missing } } else { Waiting::Majority { missing } })
    }
}
