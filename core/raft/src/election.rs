//! Elections (section 5.2 of the Raft paper) and pre-votes (KIP-996).
//!
//! A leader needs the votes of a majority, and a voter has one vote per term. Two majorities share a voter,
//! so a term has at most one leader.

use std::collections::BTreeMap;

use minikafka_model::{ControllerId, Mono, Term, seeded_bug};

use crate::event::RaftEvent;
use crate::leader::Leader;
use crate::log::RaftLog;
use crate::message::{Message, VoteRefusal, VoteRequest, VoteResponse};
use crate::node::Node;
use crate::raft::{Candidate, ElectionCause, Raft, Role};
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect};

/// What a candidate asks the other voters for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ballot {
    PreVote,
    Vote(ElectionCause),
}

impl Raft {
    /// Finds out whether an election could be won, without entering a new term. Otherwise a voter that is
    /// cut off would raise its term at each timeout, and depose a healthy leader when it returns.
    pub(crate) fn start_pre_vote(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let term = self.term().next();
        out.push(Effect::Event(RaftEvent::PreVoteStarted { term }));
        self.request_votes(now, term, Ballot::PreVote, out);
        self.count_votes(now, log, out)
    }

    /// Enters the next term, votes for this node and requests the other votes. A sole voter wins at once.
    pub(crate) fn start_election(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        cause: ElectionCause,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let term = self.term().next();
        self.node.enter_term(term, Some(self.node.config.id), out);
        let transfer = cause == ElectionCause::Transfer;
        out.push(Effect::Event(RaftEvent::ElectionStarted { term, transfer }));

        self.request_votes(now, term, Ballot::Vote(cause), out);
        self.count_votes(now, log, out)
    }

    /// Becomes a candidate for `term`, and sends a request to every other voter.
    fn request_votes(&mut self, now: Mono, term: Term, ballot: Ballot, out: &mut Vec<Effect>) {
        let pre_vote = ballot == Ballot::PreVote;
        let transfer = ballot == Ballot::Vote(ElectionCause::Transfer);
        let node = &mut self.node;
        let directory = node.config.directory;
        let log = node.view.log_end();

        // A voter whose removal is not committed yet may campaign, but its own vote does not count.
        let mut granted = BTreeMap::new();
        if node.counts_itself() {
            granted.insert(node.config.id, directory);
        }
        self.role = Role::Candidate(Candidate { pre_vote, granted, voted_for_others: Vec::new() });

        // Only a real election gets a longer timeout after failures. Its votes must be synced to disk, which
        // can be slow, while a pre-vote writes nothing.
        let retry = node.config.timers.retry;
        node.reset_election_timer(now, if pre_vote { retry } else { node.with_election_backoff(retry) });

        for to in node.other_voters() {
            let request = VoteRequest {
                term,
                pre_vote,
                log,
                directory,
                expected: node.expected_directory(to),
                transfer,
            };
            out.push(Effect::Send { to, message: Message::VoteRequest(request) });
        }
    }

    /// Decides whether to grant a vote or pre-vote. The error is the reason for refusing it.
    fn check_vote_request(
        &self,
        now: Mono,
        from: ControllerId,
        request: &VoteRequest,
    ) -> Result<(), VoteRefusal> {
        let node = &self.node;
        // A pre-vote names a term that the candidate has yet to enter, so it must be newer than this node's.
        let is_old_term =
            if request.pre_vote { request.term <= node.term() } else { request.term < node.term() };
        if is_old_term {
            return Err(VoteRefusal::OldTerm);
        }

        // A candidate that only has a bad link to the leader must not replace it.
        let has_leader = match &self.role {
            Role::Leader(_) => true,
            Role::Follower(follower) => {
                let since_contact = now.since(follower.last_contact);
                // If the candidate is this node's own leader, it has stepped down.
                follower.leader != from && since_contact < node.config.timers.election_timeout.min
            }
            Role::Unattached | Role::Candidate(_) => false,
        };
        seeded_bug!(node.faults, ForsakesLiveLeader => let has_leader = false);
        if has_leader && !request.transfer {
            return Err(VoteRefusal::HasLeader);
        }

        // A node whose directory was wiped has forgotten its votes and entries (see `membership.rs`).
        let are_members = node.may_vote_for(from, request);
        seeded_bug!(node.faults, WipedVoterVotes => let are_members = true);
        if !are_members {
            return Err(VoteRefusal::NotAdmitted);
        }

        // A committed entry is on a majority, so one of the candidate's voters has it (section 5.4.1).
        // Without this check, voter 3 could miss an entry that 1 and 2 committed, win 2's vote and overwrite
        // the entry. Logs compare by their last term first, and then by length.
        let is_up_to_date = request.log >= node.view.log_end();
        seeded_bug!(node.faults, VotesForShorterLogs => let is_up_to_date = true);
        if !is_up_to_date {
            return Err(VoteRefusal::LogBehind);
        }

        // With a second vote, voter 2 could elect both 1 and 3.
        let has_voted = request.term == node.term() && node.hard.voted_for.is_some_and(|other| other != from);
        seeded_bug!(node.faults, VotesTwice => let has_voted = false);
        if has_voted && !request.pre_vote {
            return Err(VoteRefusal::AlreadyVoted);
        }
        Ok(())
    }

    /// Grants or refuses a vote, and responds. A pre-vote changes no state on this node.
    pub(crate) fn handle_vote_request(
        &mut self,
        now: Mono,
        from: ControllerId,
        request: &VoteRequest,
        out: &mut Vec<Effect>,
    ) {
        let refusal = self.check_vote_request(now, from, request).err();
        let term = request.term;
        let pre_vote = request.pre_vote;

        // After these refusals this node keeps its own term, so a candidate cannot depose a leader that a
        // majority can reach.
        let keeps_term = matches!(refusal, Some(VoteRefusal::HasLeader | VoteRefusal::OldTerm));
        if !pre_vote && !keeps_term {
            self.adopt_term(now, term, from, out);
        }

        match refusal {
            Some(why) => {
                out.push(Effect::Event(RaftEvent::VoteRefused { candidate: from, term, pre_vote, why }));
            }
            None if pre_vote => {}
            None => {
                self.node.vote_for(from, out);
                self.become_unattached(now);
            }
        }

        let response = VoteResponse {
            term: if refusal.is_none() { term } else { self.term() },
            pre_vote,
            refusal,
            directory: self.node.config.directory,
            log_is_empty: self.node.view.log_end().is_empty(),
            committed: self.node.committed,
        };
        out.push(Effect::Send { to: from, message: Message::VoteResponse(response) });
    }

    /// Counts a voter's response, if this node is still a candidate in the same kind of round.
    pub(crate) fn handle_vote_response(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        response: &VoteResponse,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        // Only a refusal carries the voter's own term. A grant echoes the requested term, which a pre-vote
        // must not enter.
        if response.refusal.is_some() {
            self.adopt_term(now, response.term, from, out);
        }

        match &mut self.role {
            Role::Candidate(candidate) if candidate.pre_vote == response.pre_vote => {
                candidate.record_vote(&mut self.node, now, from, response)?;
                self.count_votes(now, log, out)
            }
            // The response belongs to a round that is over.
            _ => Ok(()),
        }
    }

    /// With enough pre-votes, starts the election. With enough votes, becomes the leader.
    fn count_votes(&mut self, now: Mono, log: &dyn RaftLog, out: &mut Vec<Effect>) -> Result<(), Broken> {
        let Role::Candidate(candidate) = &self.role else { unreachable!("only a candidate counts votes") };
        if candidate.granted.len() < self.node.votes_needed() {
            return Ok(());
        }
        if candidate.pre_vote {
            return self.start_election(now, log, ElectionCause::Timeout, out);
        }

        self.node.reset_election_backoff();
        let leader = Leader::elected(&mut self.node, now, log, candidate.granted.clone(), out)?;
        self.role = Role::Leader(leader);
        Ok(())
    }
}

impl Candidate {
    /// Records a voter's response. Fails if a voter that grants its vote has committed entries beyond the
    /// end of this log, which this node would overwrite as the leader.
    fn record_vote(
        &mut self,
        node: &mut Node,
        now: Mono,
        from: ControllerId,
        response: &VoteResponse,
    ) -> Result<(), Broken> {
        let requested_term = if self.pre_vote { node.term().next() } else { node.term() };
        let is_granted = response.refusal.is_none() && response.term == requested_term;
        // A candidate without a voter set in its log is bootstrapping a new cluster. It counts only voters
        // whose logs are empty too, because a voter with entries shows that a cluster already exists.
        let is_bootstrap = node.trusted_voters().is_none();
        let log_is_acceptable = !is_bootstrap || response.log_is_empty;
        if is_granted && node.counts(from, response.directory) && log_is_acceptable {
            if response.committed > node.view.end() {
                return Err(Broken::LostCommitted { peer: from, end: response.committed });
            }
            self.granted.insert(from, response.directory);
        }

        self.voted_for_others.retain(|voter| *voter != from);
        if response.refusal == Some(VoteRefusal::AlreadyVoted) {
            self.voted_for_others.push(from);
        }

        // If a voter has voted for another candidate, the vote is probably split. The candidate then moves
        // its next pre-vote forward instead of waiting for the full timeout, and can still win in the
        // meantime. It does so only in the first term with a split vote. Otherwise two candidates could keep
        // abandoning their elections before a slow voter has synced its vote.
        let is_split = !self.pre_vote && !self.voted_for_others.is_empty();
        if is_split {
            let first_split_term = *node.first_split_vote.get_or_insert(requested_term);
            if first_split_term == requested_term {
                node.campaign_soon(now);
            }
        }
        Ok(())
    }
}

impl Node {
    /// Records this node's vote, and has it saved before the response is sent. A voter that forgot its vote
    /// in a restart could vote again.
    fn vote_for(&mut self, candidate: ControllerId, out: &mut Vec<Effect>) {
        let previous = self.hard.voted_for.replace(candidate);
        seeded_bug!(self.faults, VoteNotSaved => return);
        if previous != Some(candidate) {
            // The same request may have brought a new term, whose save is still in `out`. Nothing has been
            // sent in that term, so one save can store both the term and the vote.
            out.retain(|effect| !matches!(effect, Effect::SaveVote(_)));
            out.push(Effect::SaveVote(self.hard.clone()));
        }
    }
}
