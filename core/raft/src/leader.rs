//! The leader role: replicates entries and advances the commit offset (sections 5.3 and 5.4 of the Raft paper).

use std::collections::BTreeMap;

use bytes::Bytes;
use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Mono, Ticket, seeded_bug};

use crate::entry::{Entry, Payload};
use crate::event::RaftEvent;
use crate::log::RaftLog;
use crate::message::{AppendRequest, AppendResponse, Conflict, Message};
use crate::node::Node;
use crate::progress::Progress;
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect, RefusedProposal};
use crate::voter_set::VoterSet;

/// What a leader does when it has no entries to send to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfEmpty {
    SendHeartbeat,
    Skip,
}

#[derive(Debug, Clone)]
pub(crate) struct Leader {
    /// One for each other voter, and for each observer.
    pub(crate) progress: BTreeMap<ControllerId, Progress>,
    /// The sequence number of the last request.
    pub(crate) sequence: u64,
    elected_at: Mono,
    uncommitted_bytes: usize,
    pub(crate) transfer: Option<Transfer>,
    /// Whether it has started the transfer that follows its removal.
    is_leaving: bool,
}

/// A leadership transfer in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transfer {
    pub(crate) to: ControllerId,
    deadline: Mono,
    timeout_now_sent: bool,
}

impl Leader {
    /// Starts a term with an entry. A leader commits older entries only through one of its own term, so
    /// without it they would wait for the next proposal. A cluster's very first entry is its voter set.
    pub(crate) fn elected(
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        votes: BTreeMap<ControllerId, DirectoryId>,
        out: &mut Vec<Effect>,
    ) -> Result<Leader, Broken> {
        assert_eq!(node.hard.voted_for, Some(node.config.id), "a leader has voted for itself");
        out.push(Effect::Event(RaftEvent::Elected {
            term: node.term(),
            votes: votes.keys().copied().collect(),
        }));
        let mut leader = Leader {
            progress: BTreeMap::new(),
            sequence: 0,
            elected_at: now,
            uncommitted_bytes: 0,
            transfer: None,
            is_leaving: false,
        };
        leader.update_followers(node, now);
        let first = Some(if node.trusted_voters().is_none() {
            Payload::Voters(VoterSet::new(votes))
        } else {
            Payload::NoOp
        });
        seeded_bug!(node.faults, NoEntryAtStart => let first = first.filter(|it| *it != Payload::NoOp));
        if let Some(first) = first {
            leader.append(node, vec![first], out);
        }
        leader.broadcast(node, now, log, IfEmpty::SendHeartbeat, out)?;
        Ok(leader)
    }

    /// Starts and stops replicating, after a change of the voters or of the connections.
    pub(crate) fn update_followers(&mut self, node: &Node, now: Mono) {
        let mut followers = node.voters();
        followers.extend(node.connected.keys());
        followers.remove(&node.config.id);
        self.progress.retain(|id, _| followers.contains(id));
        for id in followers {
            self.progress.entry(id).or_insert_with(|| Progress::new(node.view.end(), now));
        }
    }

    fn followers(&self) -> Vec<ControllerId> {
        self.progress.keys().copied().collect()
    }

    pub(crate) fn check_proposal(&self, node: &Node, bytes: usize) -> Result<(), RefusedProposal> {
        if let Some(transfer) = self.transfer {
            return Err(RefusedProposal::Transferring { to: transfer.to });
        }
        if self.uncommitted_bytes + bytes > node.config.limits.uncommitted_bytes {
            return Err(RefusedProposal::Busy);
        }
        Ok(())
    }

    pub(crate) fn propose(
        &mut self,
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        ticket: Ticket,
        payloads: Vec<Bytes>,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if let Err(why) = self.check_proposal(node, payloads.iter().map(Bytes::len).sum()) {
            out.push(Effect::Refused { ticket, why });
            return Ok(());
        }
        let first = node.view.end();
        self.append(node, payloads.into_iter().map(Payload::Command).collect(), out);
        out.push(Effect::Proposed { ticket, first, end: node.view.end(), term: node.term() });
        self.broadcast(node, now, log, IfEmpty::Skip, out)
    }

    pub(crate) fn append(&mut self, node: &mut Node, payloads: Vec<Payload>, out: &mut Vec<Effect>) {
        self.uncommitted_bytes += payloads.iter().map(Payload::len).sum::<usize>();
        let entry = |(payload, offset)| Entry { offset: MetadataOffset(offset), term: node.term(), payload };
        let entries: Vec<Entry> = payloads.into_iter().zip(node.view.end().0..).map(entry).collect();
        node.view.append(&entries);
        out.push(Effect::Append(entries));
        out.push(Effect::Sync);
    }

    pub(crate) fn broadcast(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        if_empty: IfEmpty,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        self.followers().into_iter().try_for_each(|to| self.replicate_to(node, now, log, to, if_empty, out))
    }

    /// Sends a voter the entries that it lacks.
    pub(crate) fn replicate_to(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        to: ControllerId,
        mut if_empty: IfEmpty,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let limits = node.config.limits;
        let view = &node.view;
        // The transport may report a connection to an observer before it is listed.
        let Some(progress) = self.progress.get_mut(&to) else { return Ok(()) };
        loop {
            let start = progress.next;
            let Some(start_term) = view.term_before(start).filter(|_| start >= view.start()) else {
                return self.send_snapshot_chunk(node, now, log, to, out);
            };
            let window = if progress.probing { 1 } else { limits.in_flight };
            let entries = if progress.in_flight.len() < window && start < view.end() {
                view.entries(log, start, limits.append_bytes)?
            } else {
                Vec::new()
            };
            if entries.is_empty() && if_empty == IfEmpty::Skip {
                return Ok(());
            }
            self.sequence += 1;
            let pipelined = !entries.is_empty() && !progress.probing;
            if !entries.is_empty() {
                progress.in_flight.push_back(self.sequence);
            }
            if pipelined {
                progress.next = MetadataOffset(start.0 + entries.len() as i64);
            }
            progress.last_sent = now;
            if_empty = IfEmpty::Skip;
            let term = node.term();
            let committed = node.committed;
            let sequence = self.sequence;
            let start_checksum = progress.start_checksum(|| view.checksum_before(log, start));
            let request = AppendRequest {
                term,
                start,
                start_term,
                start_checksum,
                entries,
                committed,
                sequence,
                sent_at: now,
            };
            out.push(Effect::Send { to, message: Message::AppendRequest(request) });
            if !pipelined {
                return Ok(());
            }
        }
    }

    pub(crate) fn handle_append_response(
        &mut self,
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        response: &AppendResponse,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let end = node.view.end();
        // It may have been removed since the request.
        let Some(progress) = self.progress.get_mut(&from) else { return Ok(()) };
        progress.set_directory(response.directory, now);
        progress.record_response(response.sequence, response.sent_at);
        match response.conflict {
            // Go back by a term at a time, instead of by an entry.
            Some(Conflict { term, offset }) => {
                let own = term.and_then(|term| node.view.end_of_term(term)).map(|own| own.min(progress.next));
                let next = own.unwrap_or(offset).max(progress.matched).min(end);
                progress.probe(if next < progress.next { next } else { offset.min(progress.next) });
            }
            None => {
                progress.received = progress.received.max(response.received.min(end));
                progress.matched = progress.matched.max(response.durable.min(end));
                progress.probing = false;
                progress.next = progress.next.max(progress.received);
                if response.received >= end {
                    progress.caught_up = Some(response.sent_at);
                }
            }
        }
        // Without a majority the entry could not commit, and would only keep the old directory from returning.
        if let Some((voters, old)) = node.set_to_admit(from, response.directory)
            && self.reachable_voters(node, now) >= node.majority()
        {
            out.push(Effect::Event(RaftEvent::AdmittingVoter { voter: from, old, new: response.directory }));
            self.append(node, vec![Payload::Voters(voters)], out);
        }
        let committed_before = node.committed;
        self.advance_commit(node, out);
        self.continue_transfer(node, out);
        if node.committed > committed_before {
            // Followers also serve metadata to brokers, so send them the new commit offset immediately.
            return self.broadcast(node, now, log, IfEmpty::SendHeartbeat, out);
        }
        self.replicate_to(node, now, log, from, IfEmpty::Skip, out)
    }

    /// Commits what a majority holds durably, if its last entry is of this term (KAFKA-12619).
    ///
    /// An older entry can be on a majority and still be overwritten, as in figure 8 of the paper:
    ///
    /// 1. Voter 1 writes `a` in term 1, and voter 3 writes `b` at the same offset in term 2. Neither is copied.
    /// 2. Voter 1 leads term 3 and copies `a` to voter 2. A majority has `a`.
    /// 3. Voter 1 dies. Voter 3 wins, because its log ends in a later term than voter 2's, and overwrites `a`.
    ///
    /// Once an entry of term 3 is on a majority, voter 3 cannot win.
    pub(crate) fn advance_commit(&mut self, node: &mut Node, out: &mut Vec<Effect>) {
        let own = node.durable;
        seeded_bug!(node.faults, CountsBeforeSync => let own = node.view.end());
        let counted =
            self.progress.iter().filter(|(id, it)| it.directory.is_some_and(|dir| node.counts(**id, dir)));
        let mut ends: Vec<_> =
            counted.map(|(_, it)| it.matched).chain(node.counts_itself().then_some(own)).collect();
        ends.sort_unstable();
        let Some(on_majority) = ends.into_iter().nth_back(node.majority() - 1) else { return };

        let is_of_this_term = node.view.term_before(on_majority) == Some(node.term());
        seeded_bug!(node.faults, CommitsOldTerms => let is_of_this_term = true);
        if on_majority > node.committed && is_of_this_term {
            node.commit(on_majority, out);
            self.uncommitted_bytes = node.view.entries_bytes_from(on_majority);
        }
    }

    /// The voters that have responded within the check-quorum time, and this node if it is one.
    pub(crate) fn reachable_voters(&self, node: &Node, now: Mono) -> usize {
        let is_reachable = |(id, progress): &(&ControllerId, &Progress)| {
            now.since(progress.contact.unwrap_or(self.elected_at)) < node.config.timers.check_quorum
                && progress
                    .directory
                    .or(node.expected_directory(**id))
                    .is_some_and(|directory| node.counts(**id, directory))
        };
        usize::from(node.counts_itself()) + self.progress.iter().filter(is_reachable).count()
    }

    /// The latest time at which a majority still followed this leader.
    pub(crate) fn confirmed_at(&self, node: &Node, now: Mono) -> Option<Mono> {
        let contact = |(id, progress): (&ControllerId, &Progress)| {
            let counts = node.counts(*id, progress.directory?);
            progress.contact.filter(|at| counts && *at <= now)
        };
        let mut contacts: Vec<Mono> =
            self.progress.iter().filter_map(contact).chain(node.counts_itself().then_some(now)).collect();
        contacts.sort_unstable();
        contacts.into_iter().nth_back(node.majority() - 1)
    }

    /// Gives up a late transfer, and sends the heartbeats that are due.
    pub(crate) fn tick(
        &mut self,
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let timers = node.config.timers;
        if let Some(transfer) = self.transfer.take_if(|transfer| now >= transfer.deadline) {
            out.push(Effect::Event(RaftEvent::TransferGivenUp { to: transfer.to }));
        }
        // A sole voter has no heartbeats to wake it.
        if self.progress.is_empty() {
            node.election_deadline = now.after(timers.check_quorum);
        }
        for to in self.followers() {
            if now.since(self.progress[&to].last_sent) >= timers.heartbeat {
                self.replicate_to(node, now, log, to, IfEmpty::SendHeartbeat, out)?;
            }
        }
        Ok(())
    }

    /// Requests in flight are lost with the connection.
    pub(crate) fn peer_closed(&mut self, peer: ControllerId) {
        if let Some(progress) = self.progress.get_mut(&peer) {
            progress.probe(progress.received);
        }
    }

    /// Transfers the leadership to `preferred` if that can lead, or else to the most up-to-date voter.
    pub(crate) fn start_transfer(
        &mut self,
        node: &Node,
        now: Mono,
        preferred: Option<ControllerId>,
        out: &mut Vec<Effect>,
    ) {
        let can_lead = |(id, progress): &(&ControllerId, &Progress)| {
            progress.contact.is_some()
                && progress.directory.is_some_and(|directory| node.counts(**id, directory))
        };
        let candidates = self.progress.iter().filter(can_lead);
        if let Some((&to, _)) =
            candidates.max_by_key(|(id, it)| (Some(**id) == preferred, it.matched, it.contact))
        {
            let deadline = now.after(node.config.timers.transfer);
            self.transfer = Some(Transfer { to, deadline, timeout_now_sent: false });
            out.push(Effect::Event(RaftEvent::TransferStarted { to }));
            self.continue_transfer(node, out);
        }
    }

    /// Tries one transfer. Returns whether it is over.
    pub(crate) fn leave(&mut self, node: &Node, now: Mono, out: &mut Vec<Effect>) -> bool {
        if !std::mem::replace(&mut self.is_leaving, true) {
            self.start_transfer(node, now, None, out);
        }
        self.transfer.is_none_or(|transfer| transfer.timeout_now_sent)
    }

    /// The successor campaigns as soon as it has the entire log, so that no voter refuses it.
    fn continue_transfer(&mut self, node: &Node, out: &mut Vec<Effect>) {
        if let Some(transfer) = &mut self.transfer
            && !transfer.timeout_now_sent
            && self.progress[&transfer.to].matched == node.view.end()
        {
            transfer.timeout_now_sent = true;
            out.push(Effect::Send { to: transfer.to, message: Message::TimeoutNow { term: node.term() } });
        }
    }
}
