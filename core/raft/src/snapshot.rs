//! Chunked snapshot transfer to a voter whose log ends before the leader's starts (section 7 of the Raft paper).

use std::cmp::Ordering;

use minikafka_model::{ControllerId, Mono, seeded_bug};

use crate::event::RaftEvent;
use crate::follower::Follower;
use crate::leader::{IfEmpty, Leader};
use crate::log::{LogReadError, RaftLog, SnapshotInfo};
use crate::message::{Message, SnapshotRequest, SnapshotResponse};
use crate::node::Node;
use crate::progress::SnapshotSend;
use crate::seeded::SeededBug;
use crate::step::{Broken, Effect};

/// An unacknowledged chunk is resent after this many heartbeats.
const RESEND_HEARTBEATS: u32 = 2;

impl Leader {
    /// Sends the next chunk of the newest snapshot.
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
        let resend = node.config.timers.heartbeat * RESEND_HEARTBEATS;
        let progress = self.progress.get_mut(&to).expect("snapshots go to followers");
        progress.last_sent = now;
        if let Some(sending) = &progress.snapshot
            && sending.sent != Mono(0)
            && now.since(sending.sent) < resend
        {
            return Ok(());
        }
        let newest = log
            .snapshot()
            .ok_or_else(|| LogReadError(format!("the log starts at {} without a snapshot", log.start())))?;
        let sending = match &mut progress.snapshot {
            Some(sending) if sending.info == newest => sending,
            other => {
                out.push(Effect::Event(RaftEvent::SendingSnapshot {
                    to,
                    end: newest.end,
                    size: newest.size,
                }));
                other.insert(SnapshotSend { info: newest, position: 0, sent: Mono(0) })
            }
        };
        let chunk = log.snapshot_chunk(sending.info.end, sending.position, chunk_bytes)?;
        sending.sent = now;
        self.sequence += 1;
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

    pub(crate) fn handle_snapshot_response(
        &mut self,
        node: &Node,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        response: &SnapshotResponse,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        // It may have been removed since the request.
        let Some(progress) = self.progress.get_mut(&from) else { return Ok(()) };
        progress.set_directory(response.directory, now);
        progress.record_response(response.sequence, response.sent_at);
        let Some(sending) = progress.snapshot.as_mut().filter(|it| it.info.end == response.end) else {
            return Ok(());
        };
        if response.done {
            progress.snapshot = None;
            progress.probe(response.end.min(node.view.end()));
            return self.replicate_to(node, now, log, from, IfEmpty::SendHeartbeat, out);
        }
        if response.next_position >= sending.info.size {
            // The follower is installing the snapshot. It responds to a later chunk with `done`.
            sending.position = 0;
            sending.sent = now;
            return Ok(());
        }
        sending.position = response.next_position;
        sending.sent = Mono(0);
        self.send_snapshot_chunk(node, now, log, from, out)
    }
}

impl Follower {
    /// Stores a chunk. Returns the next byte that it needs, and whether it needs the snapshot no longer.
    pub(crate) fn receive_snapshot(
        &mut self,
        node: &mut Node,
        request: &SnapshotRequest,
        out: &mut Vec<Effect>,
    ) -> (u64, bool) {
        if request.sequence > self.sequence {
            self.sequence = request.sequence;
            self.sent_at = request.sent_at;
            self.leader_committed = None;
        }
        let info = &request.info;
        if self.covers(node, info, out) {
            return (info.size, true);
        }
        let mut position =
            self.receiving.take().filter(|(known, _)| known == info).map_or(0, |(_, next)| next);
        if request.position == position && position < info.size {
            out.push(Effect::WriteSnapshot { info: info.clone(), position, chunk: request.chunk.clone() });
            position += request.chunk.len() as u64;
            if position >= info.size {
                out.push(Effect::InstallSnapshot(info.clone()));
            }
        }
        self.receiving = Some((info.clone(), position));
        (position, false)
    }

    /// Whether the log already covers a snapshot. A log that contains the snapshot's last entry matches the
    /// leader's up to there. It is kept because later entries may have been acknowledged.
    fn covers(&mut self, node: &mut Node, info: &SnapshotInfo, out: &mut Vec<Effect>) -> bool {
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

    pub(crate) fn acknowledge_snapshot(&mut self, node: &Node, info: &SnapshotInfo, out: &mut Vec<Effect>) {
        self.receiving = None;
        self.verified = info.end;
        let message = node.snapshot_response(info, info.size, true, self.sequence, self.sent_at);
        out.push(Effect::Send { to: self.leader, message });
    }

    pub(crate) fn discard_snapshot(&mut self, info: &SnapshotInfo) {
        self.receiving.take_if(|(known, _)| known == info);
    }
}

impl Node {
    /// Whether a snapshot and the committed entries cannot be parts of one log, whose terms never fall.
    pub(crate) fn is_contradicted_by(&self, snapshot: &SnapshotInfo) -> bool {
        let known = snapshot.end.clamp(self.view.start(), self.known_committed().max(self.view.start()));
        let Some(term) = self.view.term_before(known) else { return false };
        match snapshot.end.cmp(&known) {
            Ordering::Less => snapshot.last_term > term,
            Ordering::Equal => snapshot.last_term != term,
            Ordering::Greater => snapshot.last_term < term,
        }
    }

    /// The snapshot has replaced the log and the state.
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
        next_position: u64,
        done: bool,
        sequence: u64,
        sent_at: Mono,
    ) -> Message {
        let term = self.term();
        let end = info.end;
        let directory = self.config.directory;
        Message::SnapshotResponse(SnapshotResponse {
            term,
            end,
            next_position,
            done,
            directory,
            sequence,
            sent_at,
        })
    }
}
