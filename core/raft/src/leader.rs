//! The leader role: replicates entries and advances the commit offset (sections 5.3 and 5.4 of the Raft
//! paper), and transfers the leadership.
//!
//! The leader first *probes* a follower, with one batch of entries at a time, until it knows where their logs
//! match. Then it *pipelines*: it sends further batches without waiting for responses.
//!
//! Not every follower *counts* towards a majority. Observers do not, nor do voters whose directory was wiped.
//! A leader that has appended its own removal does not count itself. `membership.rs` has these rules.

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

/// The state that a node has only while it leads. It lasts for one term.
#[derive(Debug, Clone)]
pub(crate) struct Leader {
    /// The replication progress of each other voter, and of each observer.
    pub(crate) progress: BTreeMap<ControllerId, Progress>,
    /// The sequence number of the last request.
    pub(crate) sequence: u64,
    /// When this node was elected. Check-quorum uses it as the last contact of a follower that has not
    /// responded yet.
    elected_at: Mono,
    /// The payload bytes that this leader has appended and not yet committed.
    uncommitted_bytes: usize,
    /// The leadership transfer in progress. Proposals are refused meanwhile, so that the successor can catch
    /// up.
    pub(crate) transfer: Option<Transfer>,
    /// Whether this leader was removed from the voters, and has started to transfer its leadership.
    is_leaving: bool,
}

/// A leadership transfer in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transfer {
    /// The successor.
    pub(crate) to: ControllerId,
    /// When the leader gives up the transfer.
    deadline: Mono,
    /// Whether the successor has been sent `TimeoutNow`, which makes it campaign.
    timeout_now_sent: bool,
}

/// Orders the voters that could take over. The fields are compared from top to bottom, and the greatest wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SuccessorRank {
    is_preferred: bool,
    matched: MetadataOffset,
    last_contact: Option<Mono>,
}

impl Leader {
    /// Creates the state of a newly elected leader, and appends and sends the first entry of its term.
    ///
    /// A leader commits older entries only through an entry of its own term. Without this first entry, they
    /// would wait for the next proposal. The entry is a no-op, or the voter set if the cluster is new.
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

        let is_bootstrap = node.trusted_voters().is_none();
        let first = if is_bootstrap { Payload::Voters(VoterSet::new(votes)) } else { Payload::NoOp };
        seeded_bug!(node.faults, NoEntryAtStart => if !is_bootstrap { return leader.broadcast(node, now, log, IfEmpty::SendHeartbeat, out).map(|()| leader) });
        leader.append(node, vec![first], out);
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

    /// Checks that a proposal with this many payload bytes can be appended.
    pub(crate) fn check_proposal(&self, node: &Node, bytes: usize) -> Result<(), RefusedProposal> {
        if let Some(transfer) = self.transfer {
            return Err(RefusedProposal::Transferring { to: transfer.to });
        }
        if self.uncommitted_bytes + bytes > node.config.limits.uncommitted_bytes {
            return Err(RefusedProposal::Busy);
        }
        Ok(())
    }

    /// Appends one entry per payload and sends them to the followers, or refuses the entire proposal.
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

    /// Appends entries of this term to the leader's own log, and requests a sync. It sends nothing.
    pub(crate) fn append(&mut self, node: &mut Node, payloads: Vec<Payload>, out: &mut Vec<Effect>) {
        self.uncommitted_bytes += payloads.iter().map(Payload::len).sum::<usize>();

        let mut entries = Vec::with_capacity(payloads.len());
        let mut offset = node.view.end();
        for payload in payloads {
            entries.push(Entry { offset, term: node.term(), payload });
            offset = offset.next();
        }

        node.view.append(&entries);
        out.push(Effect::Append(entries));
        out.push(Effect::Sync);
    }

    /// Sends every follower the entries that it lacks.
    pub(crate) fn broadcast(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        if_empty: IfEmpty,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        for to in self.followers() {
            self.replicate_to(node, now, log, to, if_empty, out)?;
        }
        Ok(())
    }

    /// Sends a follower the entries that it lacks, as far as the limit on requests in flight allows. If the
    /// log starts after the follower's position, it sends a snapshot chunk instead.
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
        // The transport may report a connection to an observer before that observer is in `progress`.
        let Some(progress) = self.progress.get_mut(&to) else { return Ok(()) };

        loop {
            let start = progress.next;
            let start_term = match view.term_before(start) {
                Some(term) if start >= view.start() => term,
                _ => return self.send_snapshot_chunk(node, now, log, to, out),
            };

            let max_in_flight = if progress.probing { 1 } else { limits.in_flight };
            let can_send_entries = progress.in_flight.len() < max_in_flight && start < view.end();
            let entries =
                if can_send_entries { view.entries(log, start, limits.append_bytes)? } else { Vec::new() };
            let is_heartbeat = entries.is_empty();
            if is_heartbeat && if_empty == IfEmpty::Skip {
                return Ok(());
            }

            self.sequence += 1;
            progress.last_sent = now;
            if !is_heartbeat {
                progress.in_flight.push_back(self.sequence);
            }
            // Pipelining assumes that the follower accepts the entries. A probe waits for the response.
            let is_pipelined = !is_heartbeat && !progress.probing;
            if is_pipelined {
                progress.next = MetadataOffset(start.0 + entries.len() as i64);
            }

            let start_checksum = progress.start_checksum(|| view.checksum_before(log, start));
            let request = AppendRequest {
                term: node.term(),
                start,
                start_term,
                start_checksum,
                entries,
                committed: node.committed,
                sequence: self.sequence,
                sent_at: now,
            };
            out.push(Effect::Send { to, message: Message::AppendRequest(request) });

            if !is_pipelined {
                return Ok(());
            }
            // That request also serves as the heartbeat.
            if_empty = IfEmpty::Skip;
        }
    }

    /// Whether this leader could have sent, in its current term, the request that a response echoes. The term
    /// in the response does not prove that:
    ///
    /// 1. A request that this node sent as the leader of term 1 is delayed, and the node wins term 3.
    /// 2. The follower rejects the request, with its own term 3 and without a conflict.
    /// 3. That would pass for a match and end the probing, before the checksums of both logs are compared.
    pub(crate) fn has_sent(&self, sequence: u64, sent_at: Mono, now: Mono) -> bool {
        sequence <= self.sequence && (self.elected_at..=now).contains(&sent_at)
    }

    /// Updates the follower's progress, commits what a majority has, and sends the next entries.
    pub(crate) fn handle_append_response(
        &mut self,
        node: &mut Node,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        response: &AppendResponse,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if !self.has_sent(response.sequence, response.sent_at, now) {
            return Ok(());
        }
        // The follower may have been removed since the request.
        let Some(progress) = self.progress.get_mut(&from) else { return Ok(()) };
        progress.set_directory(response.directory, now);
        progress.record_response(response.sequence, response.sent_at);
        match response.conflict {
            Some(conflict) => {
                let next = next_after_conflict(node, progress, conflict);
                progress.probe(next);
            }
            None => progress.record_match(response, node.view.end()),
        }

        self.maybe_readmit_voter(node, now, from, response.directory, out);

        let committed_before = node.committed;
        self.advance_commit(node, out);
        self.continue_transfer(node, out);

        if node.committed > committed_before {
            // Followers also serve metadata to brokers, so send them the new commit offset immediately.
            return self.broadcast(node, now, log, IfEmpty::SendHeartbeat, out);
        }
        self.replicate_to(node, now, log, from, IfEmpty::Skip, out)
    }

    /// If a voter has returned with a new directory, appends a voter set with that directory. The voter
    /// counts again once the set is committed.
    fn maybe_readmit_voter(
        &mut self,
        node: &mut Node,
        now: Mono,
        voter: ControllerId,
        directory: DirectoryId,
        out: &mut Vec<Effect>,
    ) {
        let Some((voters, old)) = node.voter_set_admitting(voter, directory) else { return };

        // Append the new set only if a majority is reachable. Otherwise it could not be committed, and yet
        // the voter's old directory would stop counting, so bringing that directory back would no longer
        // restore the quorum.
        if self.reachable_voters(node, now) >= node.majority() {
            out.push(Effect::Event(RaftEvent::AdmittingVoter { voter, old, new: directory }));
            self.append(node, vec![Payload::Voters(voters)], out);
        }
    }

    /// Commits what a majority holds durably, if its last entry is of this term (KAFKA-12619).
    ///
    /// An older entry can be on a majority and still be overwritten, as in figure 8 of the paper:
    ///
    /// 1. Voter 1 writes `a` in term 1, and voter 3 writes `b` at the same offset in term 2. Neither is
    ///    copied.
    /// 2. Voter 1 leads term 3 and copies `a` to voter 2. A majority has `a`.
    /// 3. Voter 1 dies. Voter 3 wins, because its log ends in a later term than voter 2's, and
    ///    overwrites `a`.
    ///
    /// Once an entry of term 3 is on a majority, voter 3 cannot win.
    pub(crate) fn advance_commit(&mut self, node: &mut Node, out: &mut Vec<Effect>) {
        let own_end = node.durable;
        seeded_bug!(node.faults, CountsBeforeSync => let own_end = node.view.end());
        let mut durable_ends: Vec<MetadataOffset> =
            self.counted_followers(node).map(|(_, progress)| progress.matched).collect();
        if node.counts_itself() {
            durable_ends.push(own_end);
        }
        let Some(on_majority) = reached_by_majority(durable_ends, node.majority()) else { return };

        let is_of_this_term = node.view.term_before(on_majority) == Some(node.term());
        seeded_bug!(node.faults, CommitsOldTerms => let is_of_this_term = true);
        if on_majority > node.committed && is_of_this_term {
            node.commit(on_majority, out);
            self.uncommitted_bytes = node.view.tail_bytes_from(on_majority);
        }
    }

    /// The followers that count towards a majority, judged by the directory id in their last response.
    fn counted_followers(&self, node: &Node) -> impl Iterator<Item = (&ControllerId, &Progress)> {
        self.progress.iter().filter(move |(id, progress)| {
            progress.directory.is_some_and(|directory| node.counts(**id, directory))
        })
    }

    /// The number of voters that have responded within the check-quorum time, including this node if it
    /// counts.
    pub(crate) fn reachable_voters(&self, node: &Node, now: Mono) -> usize {
        let mut reachable = if node.counts_itself() { 1 } else { 0 };
        for (&id, progress) in &self.progress {
            // Until its first response, a voter is assumed to have been reachable and intact at the election.
            // A new leader would otherwise step down at once.
            let last_contact = progress.contact.unwrap_or(self.elected_at);
            let directory = progress.directory.or(node.expected_directory(id));

            let is_recent = now.since(last_contact) < node.config.timers.check_quorum;
            if is_recent && directory.is_some_and(|directory| node.counts(id, directory)) {
                reachable += 1;
            }
        }
        reachable
    }

    /// The latest time at which a majority still followed this leader; `None` until a majority has responded.
    pub(crate) fn confirmed_at(&self, node: &Node, now: Mono) -> Option<Mono> {
        let mut contacts: Vec<Mono> = self
            .counted_followers(node)
            .filter_map(|(_, progress)| progress.contact)
            .filter(|contact| *contact <= now)
            .collect();
        if node.counts_itself() {
            contacts.push(now);
        }
        reached_by_majority(contacts, node.majority())
    }

    /// Gives up a leadership transfer that has timed out, and sends the heartbeats that are due.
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

        // Without followers there are no heartbeats, and `election_deadline` schedules the next tick.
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

    /// Resumes probing at the end of what the peer is known to have received, because the requests in flight
    /// are lost with the connection.
    pub(crate) fn peer_closed(&mut self, peer: ControllerId) {
        if let Some(progress) = self.progress.get_mut(&peer) {
            progress.probe(progress.received);
        }
    }

    /// Transfers the leadership to `preferred` if that voter counts and has responded, or else to the most
    /// up-to-date voter.
    pub(crate) fn start_transfer(
        &mut self,
        node: &Node,
        now: Mono,
        preferred: Option<ControllerId>,
        out: &mut Vec<Effect>,
    ) {
        let successor = self
            .counted_followers(node)
            .filter(|(_, progress)| progress.contact.is_some())
            .max_by_key(|(id, progress)| SuccessorRank {
                is_preferred: Some(**id) == preferred,
                matched: progress.matched,
                last_contact: progress.contact,
            });
        let Some((&to, _)) = successor else { return };

        let deadline = now.after(node.config.timers.transfer);
        self.transfer = Some(Transfer { to, deadline, timeout_now_sent: false });
        out.push(Effect::Event(RaftEvent::TransferStarted { to }));
        self.continue_transfer(node, out);
    }

    /// Hands over after this leader's removal from the voters. Only the first call starts a transfer.
    ///
    /// Returns whether the leader may step down: the successor has been sent `TimeoutNow`, the transfer has
    /// timed out, or there is no successor.
    pub(crate) fn leave(&mut self, node: &Node, now: Mono, out: &mut Vec<Effect>) -> bool {
        if !self.is_leaving {
            self.is_leaving = true;
            self.start_transfer(node, now, None, out);
        }
        self.transfer.is_none_or(|transfer| transfer.timeout_now_sent)
    }

    /// Makes the successor campaign as soon as it has the entire log. Any earlier, voters could refuse it
    /// because its log is behind.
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

/// Returns the offset to probe after a follower has rejected a request. The search goes back one term at a
/// time, instead of one entry at a time.
///
/// `conflict` has the term of the follower's mismatching entry, and the offset at which that term starts in
/// its log. If that log is merely too short, the term is `None` and the offset is the log's end.
fn next_after_conflict(node: &Node, progress: &Progress, conflict: Conflict) -> MetadataOffset {
    // If the leader has entries of that term too, the logs may match up to the last of them.
    let own_term_end = conflict.term.and_then(|term| node.view.end_of_term(term));
    let estimate = match own_term_end {
        Some(term_end) => term_end.min(progress.next),
        None => conflict.offset,
    };
    // What the follower has acknowledged as durable need not be sent again.
    let next = estimate.max(progress.matched).min(node.view.end());

    // Probing the same position would fail again, so the follower's offset is the fallback.
    let moves_back = next < progress.next;
    if moves_back { next } else { conflict.offset.min(progress.next) }
}

/// The greatest value that at least `majority` of `values` reach, or `None` if there are too few values.
/// For 3, 5 and 9 with a majority of two, it is 5.
fn reached_by_majority<T: Ord>(mut values: Vec<T>, majority: usize) -> Option<T> {
    values.sort_unstable();
    values.into_iter().nth_back(majority - 1)
}
