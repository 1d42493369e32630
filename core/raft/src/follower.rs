//! The follower role: appends the leader's entries and acknowledges them (section 5.3 of the Raft paper).

use minikafka_model::{ControllerId, MetadataOffset, Mono, seeded_bug};

use crate::entry::Entry;
use crate::event::RaftEvent;
use crate::log::RaftLog;
use crate::message::{AppendRequest, AppendResponse, Conflict, Message};
use crate::node::Node;
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect};

/// What a follower knows about its leader in the current term.
#[derive(Debug, Clone)]
pub(crate) struct Follower {
    pub(crate) leader: ControllerId,
    /// When the last request from the leader arrived.
    pub(crate) last_contact: Mono,
    /// The offset up to which this log is known to equal the leader's.
    pub(crate) verified: MetadataOffset,
    /// The commit offset in the leader's newest request; `None` if that was a snapshot chunk.
    pub(crate) leader_committed: Option<MetadataOffset>,
    /// The sequence number of the newest request. Acknowledgements that are sent later echo it.
    /// Zero before the first request: the leader counts from 1.
    pub(crate) sequence: u64,
    /// The send time of the newest request, on the leader's clock.
    pub(crate) sent_at: Mono,
}

impl Follower {
    pub(crate) fn new(leader: ControllerId, now: Mono) -> Follower {
        Follower {
            leader,
            last_contact: now,
            verified: MetadataOffset::ZERO,
            leader_committed: None,
            sequence: 0,
            sent_at: Mono(0),
        }
    }

    /// Handles the paper's AppendEntries: appends the entries if they fit the log, advances the commit offset
    /// and responds.
    ///
    /// The leader's commit offset applies only to the verified part of the log. Entries beyond that part may
    /// be left over from an earlier leader.
    pub(crate) fn append_entries(
        &mut self,
        node: &mut Node,
        log: &dyn RaftLog,
        request: AppendRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if let Some(offset) = committed_conflict(node, log, &request)? {
            return Err(Broken::CommittedConflict { leader: self.leader, term: node.term(), offset });
        }

        let sequence = request.sequence;
        let sent_at = request.sent_at;
        let is_newest_request = sequence > self.sequence;
        if is_newest_request {
            self.sequence = sequence;
            self.sent_at = sent_at;
            self.leader_committed = Some(request.committed);
        }

        let conflict = check_consistency(node, &request);
        if conflict.is_none() {
            let end = MetadataOffset(request.start.0 + request.entries.len() as i64);
            self.append_new(node, request.entries, out);
            self.verified = self.verified.max(end);
            node.commit(request.committed.min(self.verified), out);
        }

        let message = node.append_response(self.verified, conflict, sequence, sent_at);
        out.push(Effect::Send { to: self.leader, message });
        Ok(())
    }

    /// Appends the entries that the log lacks, after removing any that conflict with them. Entries that
    /// match are kept: a delayed request must not cut off later ones, which may have been acknowledged.
    fn append_new(&self, node: &mut Node, entries: Vec<Entry>, out: &mut Vec<Effect>) {
        let view = &node.view;
        let is_known = |entry: &Entry| {
            let is_in_snapshot = entry.offset < view.start();
            let is_in_log =
                entry.offset < view.end() && view.term_before(entry.offset.next()) == Some(entry.term);
            is_in_snapshot || is_in_log
        };
        let new: Vec<Entry> = entries.into_iter().skip_while(is_known).collect();
        let Some(first) = new.first().map(|entry| entry.offset) else { return };

        let replaces_entries = first < view.end();
        if replaces_entries {
            assert!(first >= node.known_committed(), "the committed entry {first} would be removed");
            out.push(Effect::Event(RaftEvent::Truncated {
                from: view.end(),
                to: first,
                leader: self.leader,
            }));
            out.push(Effect::Truncate { to: first });
            node.view.truncate(first);
            node.durable = node.durable.min(first);
        }

        node.view.append(&new);
        out.push(Effect::Append(new));
        out.push(Effect::Sync);
    }

    /// Reports that more of the log is durable.
    pub(crate) fn acknowledge(&self, node: &Node, out: &mut Vec<Effect>) {
        let message = node.append_response(self.verified, None, self.sequence, self.sent_at);
        out.push(Effect::Send { to: self.leader, message });
    }
}

/// Returns the offset of the first committed entry that the request contradicts, if any. Such a conflict
/// halts the node.
///
/// In plain Raft this cannot happen. But a quorum that was restored from a copy uses the same terms again for
/// other entries, so contents are compared as well as terms.
fn committed_conflict(
    node: &Node,
    log: &dyn RaftLog,
    request: &AppendRequest,
) -> Result<Option<MetadataOffset>, Broken> {
    let committed = node.known_committed();

    // Check the entry that precedes the request's entries.
    let checksum_differs =
        |checksum| node.view.checksum_before(log, request.start).is_some_and(|own| own != checksum);
    let contradicts_previous = match node.view.term_before(request.start) {
        // One leader never writes two entries at an offset. If the contents differ within a term, the logs
        // may have diverged anywhere before, so it does not matter whether this entry is committed.
        Some(term) if term == request.start_term => request.start_checksum.is_some_and(checksum_differs),
        // Another term is an ordinary conflict, unless the entry is committed.
        Some(_) => request.start <= committed,
        None => false,
    };
    if contradicts_previous {
        return Ok(Some(MetadataOffset(request.start.0 - 1)));
    }

    let committed_in_log = node.view.start()..committed;
    for entry in request.entries.iter().filter(|entry| committed_in_log.contains(&entry.offset)) {
        let own = node.view.entry_at(log, entry.offset)?;
        if own.as_ref() != Some(entry) {
            return Ok(Some(entry.offset));
        }
    }
    Ok(None)
}

/// Returns `None` if the request's entries can be appended, or else a hint at where the leader should retry.
///
/// The entry before the new ones must have the term that the leader names. By induction, the two logs are
/// then equal up to there. Without this check, a tail from a deposed leader would stay under the new entries.
fn check_consistency(node: &Node, request: &AppendRequest) -> Option<Conflict> {
    // Entries before the log start are in a snapshot, so they are committed and cannot conflict.
    if request.start < node.view.start() {
        return None;
    }
    seeded_bug!(node.faults, TakesEntriesBlindly => if request.start <= node.view.end() { return None });

    match node.view.term_before(request.start) {
        Some(term) if term == request.start_term => None,
        Some(term) => Some(Conflict { term: Some(term), offset: node.view.run_start(request.start) }),
        None => Some(Conflict { term: None, offset: node.view.end() }),
    }
}

impl Node {
    /// Builds a response which says that the log matches the leader's up to `received`, and how much of that
    /// is durable.
    ///
    /// The leader commits by `durable`. If it counted unsynced entries, a power failure could leave a
    /// committed entry on a minority.
    pub(crate) fn append_response(
        &self,
        received: MetadataOffset,
        conflict: Option<Conflict>,
        sequence: u64,
        sent_at: Mono,
    ) -> Message {
        let durable = received.min(self.durable);
        seeded_bug!(self.faults, CountsBeforeSync => let durable = received);

        Message::AppendResponse(AppendResponse {
            term: self.term(),
            durable,
            received,
            conflict,
            directory: self.config.directory,
            sequence,
            sent_at,
        })
    }
}
