//! Sends a snapshot to a follower whose log ends before the leader's starts (section 7 of the Raft paper).
//!
//! The leader sends one chunk at a time, and each response names the byte that the follower needs next. After
//! the last chunk, the follower's runtime validates and installs the snapshot. The follower then responds
//! with `done`, and replication continues from the snapshot's end.
//!
//! While a response is overdue, the leader sends empty chunks as heartbeats instead of repeating the chunk.
//! The original may still be on its way, and on a slow link its copies would pile up faster than they arrive.

use std::cmp::Ordering;

use bytes::Bytes;
use minikafka_model::{ControllerId, Mono, Term, seeded_bug};

use crate::event::RaftEvent;
use crate::follower::Follower;
use crate::leader::{IfEmpty, Leader};
use crate::log::{LogReadError, RaftLog, SnapshotInfo};
use crate::message::{Message, SnapshotRequest, SnapshotResponse};
use crate::node::Node;
use crate::progress::SnapshotSend;
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect};

/// The number of heartbeat intervals after which the response to a chunk is overdue.
const RESEND_HEARTBEATS: u32 = 2;

/// A snapshot that is arriving from the leader.
#[derive(Debug, Clone)]
pub(crate) struct IncomingSnapshot {
    /// The leader's term. Another leader's snapshot of the same entries may have other bytes.
    term: Term,
    info: SnapshotInfo,
    /// The byte position at which the next chunk must start.
    next_position: u64,
}

/// What a follower reports about a snapshot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DownloadStatus {
    /// The position of the next byte that it needs.
    pub(crate) next_position: u64,
    /// Whether it has installed the snapshot, or already had its entries.
    pub(crate) done: bool,
}

impl Leader {
    /// Sends the next chunk of the newest snapshot, or an empty chunk if the response to the previous one is
    /// overdue.
    pub(crate) fn send_snapshot_chunk(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        to: ControllerId,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        let term = node.term();
        let chunk_bytes = node.config.limits.snapshot_chunk_bytes;
        let resend_after = node.config.timers.heartbeat * RESEND_HEARTBEATS;

        let progress = self.progress.get_mut(&to).expect("snapshots go to followers");
        progress.last_sent = now;
        if let Some(sending) = &progress.snapshot
            && sending.sent != SnapshotSend::NOT_SENT
            && now.since(sending.sent) < resend_after
        {
            return Ok(());
        }

        let newest = log
            .snapshot()
            .ok_or_else(|| LogReadError(format!("the log starts at {} without a snapshot", log.start())))?;
        let sending = match &mut progress.snapshot {
            Some(sending) if sending.info == newest => sending,
            // No transfer is running, or a newer snapshot has replaced the one that was being sent.
            slot => {
                out.push(Effect::Event(RaftEvent::SendingSnapshot {
                    to,
                    end: newest.end,
                    size: newest.size,
                }));
                slot.insert(SnapshotSend {
                    info: newest,
                    position: 0,
                    sent: SnapshotSend::NOT_SENT,
                    chunk_sequence: 0,
                })
            }
        };

        self.sequence += 1;
        let chunk = if sending.sent == SnapshotSend::NOT_SENT {
            sending.chunk_sequence = self.sequence;
            log.snapshot_chunk(sending.info.end, sending.position, chunk_bytes)?
        } else {
            Bytes::new()
        };
        sending.sent = now;

        let request = SnapshotRequest {
            term,
            info: sending.info.clone(),
            position: sending.position,
            chunk,
            sequence: self.sequence,
            sent_at: now,
        };
        out.push(Effect::Send { to, message: Message::SnapshotRequest(request) });
        Ok(())
    }

    /// Sends the chunk that the follower needs next, or returns to sending entries if it is done.
    pub(crate) fn handle_snapshot_response(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        response: &SnapshotResponse,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if !self.has_sent(response.sequence, response.sent_at, now) {
            return Ok(());
        }
        // The follower may have been removed since the request.
        let Some(progress) = self.progress.get_mut(&from) else { return Ok(()) };
        progress.set_directory(response.directory, now);
        progress.record_response(response.sequence, response.sent_at);

        let Some(sending) = &mut progress.snapshot else { return Ok(()) };
        let is_for_other_snapshot = sending.info.end != response.end;
        if is_for_other_snapshot {
            return Ok(());
        }

        if response.done {
            progress.snapshot = None;
            progress.probe(response.end.min(node.view.end()));
            return self.replicate_to(node, now, log, from, IfEmpty::SendHeartbeat, out);
        }
        let predates_last_chunk = response.sequence < sending.chunk_sequence;
        if predates_last_chunk {
            return Ok(());
        }
        if response.next_position >= sending.info.size {
            // The follower has every byte and is installing the snapshot. If no `done` arrives in time, an
            // empty chunk follows. That prompts another `done`, or restarts a rejected transfer.
            sending.position = 0;
            sending.sent = now;
            return Ok(());
        }

        sending.position = response.next_position;
        sending.sent = SnapshotSend::NOT_SENT;
        self.send_snapshot_chunk(node, now, log, from, out)
    }
}

impl Follower {
    /// Stores a chunk if it is the next one, and has the runtime install the snapshot after the last.
    pub(crate) fn receive_snapshot(
        &mut self,
        node: &mut Node,
        request: &SnapshotRequest,
        out: &mut Vec<Effect>,
    ) -> DownloadStatus {
        let is_newest_request = request.sequence > self.sequence;
        if is_newest_request {
            self.sequence = request.sequence;
            self.sent_at = request.sent_at;
            self.leader_committed = None;
        }

        let info = &request.info;
        let is_covered = self.commit_if_covered(node, info, out);
        if is_covered {
            return DownloadStatus { next_position: info.size, done: true };
        }

        let term = node.term();
        let mut position = match node.receiving.take() {
            Some(incoming) if incoming.term == term && incoming.info == *info => incoming.next_position,
            _ => 0,
        };
        let is_next_chunk = request.position == position && position < info.size;
        if is_next_chunk {
            out.push(Effect::WriteSnapshot { info: info.clone(), position, chunk: request.chunk.clone() });
            position += request.chunk.len() as u64;
            if position >= info.size {
                out.push(Effect::InstallSnapshot(info.clone()));
            }
        }

        node.receiving = Some(IncomingSnapshot { term, info: info.clone(), next_position: position });
        DownloadStatus { next_position: position, done: false }
    }

    /// Returns whether this node already has the snapshot's entries, and commits them if so.
    ///
    /// A log that contains the snapshot's last entry matches the leader's up to there. It is kept because
    /// later entries may have been acknowledged.
    fn commit_if_covered(&mut self, node: &mut Node, info: &SnapshotInfo, out: &mut Vec<Effect>) -> bool {
        if info.end <= node.committed {
            return true;
        }

        seeded_bug!(node.faults, SnapshotDropsEntries => return false);
        let has_last_entry = info.end > node.view.start()
            && node.view.term_before(info.end) == Some(info.last_term)
            && node.durable >= info.end;
        if has_last_entry {
            self.verified = self.verified.max(info.end);
            node.commit(info.end, out);
        }
        has_last_entry
    }

    /// Reports to the leader that the snapshot is installed.
    pub(crate) fn acknowledge_snapshot(&mut self, node: &Node, info: &SnapshotInfo, out: &mut Vec<Effect>) {
        self.verified = info.end;

        let download = DownloadStatus { next_position: info.size, done: true };
        let message = node.snapshot_response(info, download, self.sequence, self.sent_at);
        out.push(Effect::Send { to: self.leader, message });
    }
}

impl Node {
    /// Forgets a snapshot that failed validation, so that its transfer starts again from the first byte.
    pub(crate) fn discard_snapshot(&mut self, info: &SnapshotInfo) {
        if self.receiving.as_ref().is_some_and(|incoming| incoming.info == *info) {
            self.receiving = None;
        }
    }

    /// Whether a snapshot and this node's committed entries cannot be parts of the same log. Terms never fall
    /// along a log: if entry 10 is committed in term 5, no snapshot can end with entry 20 in term 4.
    pub(crate) fn is_contradicted_by(&self, snapshot: &SnapshotInfo) -> bool {
        // Compare with the committed entry of known term that is nearest to the snapshot's last entry.
        let log_start = self.view.start();
        let committed = self.known_committed().max(log_start);
        let nearest_end = snapshot.end.clamp(log_start, committed);
        let Some(term) = self.view.term_before(nearest_end) else { return false };

        match snapshot.end.cmp(&nearest_end) {
            Ordering::Less => snapshot.last_term > term,
            Ordering::Equal => snapshot.last_term != term,
            Ordering::Greater => snapshot.last_term < term,
        }
    }

    /// Continues from the snapshot's end, after the runtime has replaced the log and the state by it.
    pub(crate) fn install_snapshot(&mut self, info: &SnapshotInfo, out: &mut Vec<Effect>) {
        self.view.install(info);
        self.committed = info.end;
        self.durable = info.end;
        self.hard.voters = Some(info.voters.clone());

        out.push(Effect::SaveVote(self.hard.clone()));
        out.push(Effect::Event(RaftEvent::InstalledSnapshot { end: info.end, last_term: info.last_term }));
    }

    pub(crate) fn snapshot_response(
        &self,
        info: &SnapshotInfo,
        download: DownloadStatus,
        sequence: u64,
        sent_at: Mono,
    ) -> Message {
        Message::SnapshotResponse(SnapshotResponse {
            term: self.term(),
            end: info.end,
            next_position: download.next_position,
            done: download.done,
            directory: self.config.directory,
            sequence,
            sent_at,
        })
    }
}
