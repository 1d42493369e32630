//! Determines which voters count towards a majority.
//!
//! The voter set (ids with directory ids) is the first entry of every log. Until a log holds one, an election
//! needs every configured voter, each with an empty log. A cluster is therefore bootstrapped only once: a
//! wiped majority cannot create a new one while any voter still has its log.
//!
//! The voters are those of the *latest* set in the log, committed or not. The *trusted* set is the newest one
//! known to be committed, or, before any is known to be, the first one in the log. A voter whose directory is
//! not the trusted one was wiped: it neither votes nor campaigns, and its acknowledgements do not count, until
//! a set with its new directory is committed by a majority without it.

use std::collections::BTreeSet;

use minikafka_model::{ControllerId, DirectoryId, seeded_bug};

use crate::event::RaftEvent;
use crate::message::VoteRequest;
use crate::node::Node;
use crate::seeded::SeededBug;
use crate::step::Effect;
use crate::voter_set::{VoterSet, VotersAt};

impl Node {
    /// A leader appends a set only after the one before it is committed.
    pub(crate) fn trusted_voters(&self) -> Option<&VotersAt> {
        self.hard.voters.iter().chain(self.view.previous_voters()).max_by_key(|set| set.offset)
    }

    pub(crate) fn latest_voters(&self) -> Option<&VotersAt> {
        self.hard.voters.iter().chain(self.view.last_voters()).max_by_key(|set| set.offset)
    }

    pub(crate) fn voters(&self) -> BTreeSet<ControllerId> {
        self.latest_voters().map_or_else(|| self.config.voters.clone(), |set| set.voters.ids().collect())
    }

    pub(crate) fn other_voters(&self) -> Vec<ControllerId> {
        self.voters().into_iter().filter(|id| *id != self.config.id).collect()
    }

    pub(crate) fn majority(&self) -> usize {
        self.latest_voters().map_or(self.config.voters.len(), |set| set.voters.ids().len()) / 2 + 1
    }

    pub(crate) fn votes_needed(&self) -> usize {
        seeded_bug!(self.faults, FoundsWithMajority => return self.majority());
        if self.trusted_voters().is_none() { self.config.voters.len() } else { self.majority() }
    }

    /// Whether this node may campaign. It still may while its removal is not committed:
    ///
    /// 1. Voter 1 leads voters 1 and 2. It appends its own removal, and restarts before voter 2 has that entry.
    /// 2. Voter 2 needs the vote of 1, but has the shorter log. Only 1 can be elected.
    pub(crate) fn is_admitted(&self) -> bool {
        seeded_bug!(self.faults, LeavingVoterNeverCampaigns => if !self.counts_itself() { return false });
        match self.trusted_voters() {
            Some(_) => self.expected_directory(self.config.id) == Some(self.config.directory),
            None => self.may_bootstrap,
        }
    }

    /// Whether this voter's votes and acknowledgements count. Raft assumes that a voter keeps its disk:
    ///
    /// 1. Voters 1 and 2 commit an entry that voter 3 has not received.
    /// 2. Voter 2 returns with an empty disk, and votes for 3.
    /// 3. Voter 3 leads, and removes the committed entry from voter 1.
    ///
    /// The old directory stops counting as soon as the new one is in the log, because its host may still run.
    pub(crate) fn counts(&self, voter: ControllerId, directory: DirectoryId) -> bool {
        seeded_bug!(self.faults, WipedVoterCounts => return true);
        let Some(latest) = self.latest_voters() else { return self.config.voters.contains(&voter) };
        latest.voters.directory(voter) == Some(directory) && self.expected_directory(voter) == Some(directory)
    }

    pub(crate) fn counts_itself(&self) -> bool {
        self.counts(self.config.id, self.config.directory)
    }

    /// Whether this voter and the candidate belong to the same quorum, neither having been wiped.
    pub(crate) fn may_vote_for(&self, candidate: ControllerId, request: &VoteRequest) -> bool {
        let Some(expected) = request.expected else {
            // A candidate with an empty log bootstraps a cluster, so the voter's log must be empty too.
            return self.view.log_end().is_empty() && self.may_bootstrap;
        };
        // This log may lack the entry that added the candidate, or this voter.
        let knows_more = request.log > self.view.log_end();
        seeded_bug!(self.faults, VotesOnlyAmongKnownVoters => let knows_more = self.view.log_end().is_empty());
        let are_admitted =
            self.is_admitted() && self.expected_directory(candidate) == Some(request.directory);
        expected == self.config.directory && (knows_more || are_admitted)
    }

    /// The directory that this node trusts the voter to have. One that is being added is trusted at once.
    pub(crate) fn expected_directory(&self, voter: ControllerId) -> Option<DirectoryId> {
        self.trusted_voters()?
            .voters
            .directory(voter)
            .or_else(|| self.latest_voters()?.voters.directory(voter))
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
