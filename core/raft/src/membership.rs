//! Determines which voters count towards a majority, and which nodes may vote and campaign.
//!
//! Raft assumes that a voter never loses its disk. To detect a disk that was wiped or replaced, a voter set
//! records each voter's directory id as well as its node id. A node consults two sets:
//!
//! - The *latest* set is the newest one in the log, committed or not. It says who the voters are.
//! - The *trusted* set is the newest one that is known to be committed or, before any is, the first one in
//!   the log. It says which directory each voter must have.
//!
//! A voter whose directory differs from the trusted one was wiped. It neither votes nor campaigns, and its
//! acknowledgements do not count. The leader *admits* it again by appending a voter set with the new
//! directory, which a majority must commit without that voter.
//!
//! The first entry of every log is a voter set. To *bootstrap* a cluster is to elect the leader that writes
//! this entry. That election needs the vote of every configured voter, each with an empty log. A wiped
//! majority therefore cannot create a second cluster while any voter still has its log.

use std::collections::BTreeSet;

use minikafka_model::{ControllerId, DirectoryId, seeded_bug};

use crate::event::RaftEvent;
use crate::message::VoteRequest;
use crate::node::Node;
use crate::seeded::SeededBug;
use crate::step::Effect;
use crate::voter_set::{VoterSet, VotersAt};

impl Node {
    /// The newest voter set known to be committed, or else the first in the log. `None` if the log has none.
    ///
    /// Two sets are known to be committed. One is `hard.voters`, which is saved to disk together with the
    /// term and the vote. The other is the second newest set in the log, because a leader appends a set only
    /// after the previous one is committed.
    pub(crate) fn trusted_voters(&self) -> Option<&VotersAt> {
        newer_set(self.hard.voters.as_ref(), self.view.previous_voters())
    }

    /// The newest voter set, committed or not.
    pub(crate) fn latest_voters(&self) -> Option<&VotersAt> {
        newer_set(self.hard.voters.as_ref(), self.view.last_voters())
    }

    /// The ids in the latest set, or the configured ones while there is none.
    pub(crate) fn voters(&self) -> BTreeSet<ControllerId> {
        match self.latest_voters() {
            Some(set) => set.voters.ids().collect(),
            None => self.config.voters.clone(),
        }
    }

    pub(crate) fn other_voters(&self) -> Vec<ControllerId> {
        self.voters().into_iter().filter(|id| *id != self.config.id).collect()
    }

    /// The number of voters that form a majority of the latest set.
    pub(crate) fn majority(&self) -> usize {
        let voter_count = match self.latest_voters() {
            Some(set) => set.voters.ids().len(),
            None => self.config.voters.len(),
        };
        voter_count / 2 + 1
    }

    /// The number of votes that win an election: a majority, or all of them to bootstrap a cluster.
    pub(crate) fn votes_needed(&self) -> usize {
        seeded_bug!(self.faults, FoundsWithMajority => return self.majority());
        if self.trusted_voters().is_none() { self.config.voters.len() } else { self.majority() }
    }

    /// Whether this node may campaign: the quorum knows it by its current directory, or it may bootstrap a
    /// new cluster. A voter may still campaign while its removal is not committed, because it may be the only
    /// one that can win:
    ///
    /// 1. Voter 1 leads voters 1 and 2. It appends its own removal, and restarts before voter 2 has that
    ///    entry.
    /// 2. Voter 2 needs the vote of 1, but has the shorter log. Only 1 can be elected.
    pub(crate) fn is_admitted(&self) -> bool {
        seeded_bug!(self.faults, LeavingVoterNeverCampaigns => if !self.counts_itself() { return false });
        match self.trusted_voters() {
            Some(_) => self.expected_directory(self.config.id) == Some(self.config.directory),
            None => self.may_bootstrap,
        }
    }

    /// Whether this voter's votes and acknowledgements count. They do not if its directory was wiped, because
    /// Raft assumes that a voter keeps its disk. Otherwise:
    ///
    /// 1. Voters 1 and 2 commit an entry that voter 3 has not received.
    /// 2. Voter 2 returns with an empty disk, and votes for 3.
    /// 3. Voter 3 leads, and removes the committed entry from voter 1.
    ///
    /// `directory` must match both the latest and the trusted set. While a change of directory is not
    /// committed, neither the old nor the new one counts: the host with the old one may still be running.
    pub(crate) fn counts(&self, voter: ControllerId, directory: DirectoryId) -> bool {
        seeded_bug!(self.faults, WipedVoterCounts => return true);
        let Some(latest) = self.latest_voters() else { return self.config.voters.contains(&voter) };
        latest.voters.directory(voter) == Some(directory) && self.expected_directory(voter) == Some(directory)
    }

    /// Whether this node's own vote and log count towards a majority.
    pub(crate) fn counts_itself(&self) -> bool {
        self.counts(self.config.id, self.config.directory)
    }

    /// Whether this voter and the candidate belong to the same quorum, neither having been wiped.
    pub(crate) fn may_vote_for(&self, candidate: ControllerId, request: &VoteRequest) -> bool {
        // `expected` is the directory that the candidate's log records for this voter.
        let Some(expected) = request.expected else {
            // A candidate with an empty log bootstraps a cluster, so the voter's log must be empty too.
            return self.view.log_end().is_empty() && self.may_bootstrap;
        };

        // If this node's log is behind the candidate's, it may lack the entry that made either of them a
        // voter. This node then skips the check against its own voter set, and relies on the candidate's.
        let candidate_is_ahead = request.log > self.view.log_end();
        seeded_bug!(self.faults, VotesOnlyAmongKnownVoters => let candidate_is_ahead = self.view.log_end().is_empty());
        let both_are_known_voters =
            self.is_admitted() && self.expected_directory(candidate) == Some(request.directory);
        expected == self.config.directory && (candidate_is_ahead || both_are_known_voters)
    }

    /// The directory that this node trusts the voter to have. A voter that is being added is not in the
    /// trusted set yet, so its directory comes from the latest set.
    pub(crate) fn expected_directory(&self, voter: ControllerId) -> Option<DirectoryId> {
        if let Some(directory) = self.trusted_voters()?.voters.directory(voter) {
            return Some(directory);
        }
        self.latest_voters()?.voters.directory(voter)
    }

    /// If a newer voter set has been committed, saves it in the `HardState`, so that this node still trusts
    /// the set after a restart.
    pub(crate) fn save_committed_voters(&mut self, out: &mut Vec<Effect>) {
        let Some(set) = self.view.voters_below(self.committed) else { return };
        let is_stored = self.hard.voters.as_ref().is_some_and(|stored| stored.offset >= set.offset);
        if is_stored {
            return;
        }

        let set = set.clone();
        out.push(Effect::Event(RaftEvent::VotersCommitted {
            offset: set.offset,
            voters: set.voters.clone(),
        }));
        self.hard.voters = Some(set);
        out.push(Effect::SaveVote(self.hard.clone()));
    }

    /// Returns the voter set that admits a voter's new directory, together with the voter's old directory.
    ///
    /// Returns `None` if the node is not a voter, its directory is unchanged, or another change must be
    /// committed first.
    pub(crate) fn voter_set_admitting(
        &self,
        voter: ControllerId,
        directory: DirectoryId,
    ) -> Option<(VoterSet, DirectoryId)> {
        let last = self.view.last_voters()?;
        let old = last.voters.directory(voter)?;
        let is_change_pending = last.offset >= self.committed;
        if old == directory || is_change_pending {
            return None;
        }

        let mut set = last.voters.clone();
        set.set_directory(voter, directory);
        Some((set, old))
    }
}

/// The set with the higher offset, or the only one that is present.
fn newer_set<'a>(stored: Option<&'a VotersAt>, in_log: Option<&'a VotersAt>) -> Option<&'a VotersAt> {
    match (stored, in_log) {
        (Some(stored), Some(in_log)) if stored.offset > in_log.offset => Some(stored),
        _ => in_log.or(stored),
    }
}
