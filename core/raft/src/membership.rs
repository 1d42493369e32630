//! Determines which voters count towards a majority.
//!
//! The voter set (ids with directory ids) is the first entry of every log. Until a log holds one, an election
//! needs every configured voter, each with an empty log. A cluster is therefore bootstrapped only once: a
//! wiped majority cannot create a new one while any voter still has its log.
//!
//! The *trusted* set is the newest one known to be committed, or, before any is known to be, the first one in
//! the log. A voter whose directory is not the trusted one was wiped: it neither votes nor campaigns, and its
//! acknowledgements do not count, until a set with its new directory is committed by a majority without it.

use minikafka_model::{ControllerId, DirectoryId, seeded_bug};

use crate::entry::{VoterSet, VotersAt};
use crate::event::RaftEvent;
use crate::message::VoteRequest;
use crate::node::Node;
use crate::seeded::SeededBug;
use crate::step::Effect;

impl Node {
    pub(crate) fn trusted_voters(&self) -> Option<&VotersAt> {
        self.hard.voters.as_ref().or_else(|| self.view.first_voters())
    }

    pub(crate) fn majority(&self) -> usize {
        self.config.voters.len() / 2 + 1
    }

    pub(crate) fn votes_needed(&self) -> usize {
        seeded_bug!(self.faults, FoundsWithMajority => return self.majority());
        if self.trusted_voters().is_none() { self.config.voters.len() } else { self.majority() }
    }

    /// Whether this node may campaign.
    pub(crate) fn is_admitted(&self) -> bool {
        let has_own_directory =
            |set: &VotersAt| set.voters.directory(self.config.id) == Some(self.config.directory);
        self.trusted_voters().map_or(self.may_bootstrap, has_own_directory)
    }

    /// Whether this voter's votes and acknowledgements count. Raft assumes that a voter keeps its disk:
    ///
    /// 1. Voters 1 and 2 commit an entry that voter 3 has not received.
    /// 2. Voter 2 returns with an empty disk, and votes for 3.
    /// 3. Voter 3 leads, and removes the committed entry from voter 1.
    pub(crate) fn counts(&self, voter: ControllerId, directory: DirectoryId) -> bool {
        seeded_bug!(self.faults, WipedVoterCounts => return true);
        self.trusted_voters().is_none_or(|set| set.voters.directory(voter) == Some(directory))
    }

    /// Whether this voter and the candidate belong to the same quorum, neither having been wiped.
    pub(crate) fn may_vote_for(&self, candidate: ControllerId, request: &VoteRequest) -> bool {
        let is_expected = request.expected.is_none_or(|directory| directory == self.config.directory);
        // A candidate with an empty log bootstraps a cluster, so the voter's log must be empty too.
        let would_bootstrap_again = request.log.is_empty() && !self.view.log_end().is_empty();
        // A node without a log may vote for a candidate whose voter set already has its directory.
        let is_admitted =
            self.is_admitted() || (self.trusted_voters().is_none() && request.expected.is_some());
        is_expected && is_admitted && self.counts(candidate, request.directory) && !would_bootstrap_again
    }

    /// The directory that this node trusts the voter to have.
    pub(crate) fn expected_directory(&self, voter: ControllerId) -> Option<DirectoryId> {
        self.trusted_voters().and_then(|set| set.voters.directory(voter))
    }

    /// A newer voter set may have been committed.
    pub(crate) fn learn_committed_voters(&mut self, out: &mut Vec<Effect>) {
        let Some(set) = self.view.voters_below(self.committed) else { return };
        if self.hard.voters.as_ref().is_some_and(|known| known.offset >= set.offset) {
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

    /// The set with this voter's new directory, if the leader should propose it now: one change at a time.
    pub(crate) fn set_to_admit(
        &self,
        voter: ControllerId,
        directory: DirectoryId,
    ) -> Option<(VoterSet, DirectoryId)> {
        let last = self.view.last_voters()?;
        let old = last.voters.directory(voter)?;
        if old == directory || last.offset >= self.committed {
            return None;
        }
        let mut set = last.voters.clone();
        set.0.insert(voter, directory);
        Some((set, old))
    }
}
