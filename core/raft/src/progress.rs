//! The leader's replication state for one follower: how much of the log it has, and what to send it next.

use std::collections::VecDeque;

use minikafka_model::{DirectoryId, MetadataOffset, Mono};

use crate::log::SnapshotInfo;
use crate::message::AppendResponse;

/// What the leader knows about one voter or observer.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    /// The paper's `nextIndex`: the next entry to send.
    pub(crate) next: MetadataOffset,
    /// The paper's `matchIndex`: the end offset that the voter has acknowledged as durable.
    pub(crate) matched: MetadataOffset,
    /// Up to this offset the voter's log equals the leader's, but it may not be durable yet.
    pub(crate) received: MetadataOffset,
    /// Sequence numbers of the non-empty append requests in flight.
    pub(crate) in_flight: VecDeque<u64>,
    /// Whether the leader is still looking for the offset at which the logs match. Only one append is in
    /// flight at a time meanwhile.
    pub(crate) probing: bool,
    /// The checksum of the entry before `next`. It is cached while probing, so that the heartbeats to a voter
    /// which is down read no file.
    probe_checksum: Option<u32>,
    /// The directory id in the voter's last response; `None` before the first.
    pub(crate) directory: Option<DirectoryId>,
    /// The send time of the newest acknowledged request.
    pub(crate) contact: Option<Mono>,
    /// The send time of the last request whose response showed that the voter had the leader's entire log.
    pub(crate) caught_up: Option<Mono>,
    /// When the leader last sent a request, or held back a snapshot chunk. The heartbeat interval starts
    /// here.
    pub(crate) last_sent: Mono,
    /// Set while the voter is being sent a snapshot.
    pub(crate) snapshot: Option<SnapshotSend>,
}

/// A snapshot transfer in progress.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotSend {
    pub(crate) info: SnapshotInfo,
    /// The byte position of the chunk to send, or to send again.
    pub(crate) position: u64,
    /// When the wait for a response began, or `NOT_SENT`.
    pub(crate) sent: Mono,
    /// The sequence number of the last request that carried a chunk.
    pub(crate) chunk_sequence: u64,
}

impl SnapshotSend {
    /// The value of `sent` while no response is awaited, so that a chunk may be sent at once.
    pub(crate) const NOT_SENT: Mono = Mono(0);
}

impl Progress {
    /// Starts probing at `end`, with nothing known about the voter's log.
    pub(crate) fn new(end: MetadataOffset, now: Mono) -> Progress {
        Progress {
            next: end,
            matched: MetadataOffset::ZERO,
            received: MetadataOffset::ZERO,
            in_flight: VecDeque::new(),
            probing: true,
            probe_checksum: None,
            directory: None,
            contact: None,
            caught_up: None,
            last_sent: now,
            snapshot: None,
        }
    }

    /// Records the directory id from a response. A new id resets the progress: the voter was wiped, and has
    /// none of the entries that it acknowledged before.
    pub(crate) fn set_directory(&mut self, directory: DirectoryId, now: Mono) {
        if self.directory.is_some_and(|known| known != directory) {
            *self = Progress::new(MetadataOffset::ZERO, now);
        }
        self.directory = Some(directory);
    }

    /// Records the contact, and stops waiting for this request and all earlier ones, whose responses may have
    /// been lost. `sequence` and `sent_at` are those of the request.
    pub(crate) fn record_response(&mut self, sequence: u64, sent_at: Mono) {
        self.contact = Some(self.contact.map_or(sent_at, |known| known.max(sent_at)));
        while self.in_flight.front().is_some_and(|first| *first <= sequence) {
            self.in_flight.pop_front();
        }
    }

    /// Records that the voter has accepted a request, which ends probing. The offsets never decrease, because
    /// responses may arrive out of order.
    pub(crate) fn record_match(&mut self, response: &AppendResponse, leader_end: MetadataOffset) {
        self.received = self.received.max(response.received.min(leader_end));
        self.matched = self.matched.max(response.durable.min(leader_end));
        self.probing = false;
        self.next = self.next.max(self.received);

        if response.received >= leader_end {
            self.caught_up = Some(response.sent_at);
        }
    }

    /// The checksum of the entry before `next`, which the voter compares with its own. Only probes carry it.
    /// `read` computes it if it is not cached.
    pub(crate) fn start_checksum(&mut self, read: impl FnOnce() -> Option<u32>) -> Option<u32> {
        if !self.probing {
            self.probe_checksum = None;
        } else if self.probe_checksum.is_none() {
            self.probe_checksum = read();
        }
        self.probe_checksum
    }

    /// Starts probing at `next`, with one request at a time until the logs are found to match.
    pub(crate) fn probe(&mut self, next: MetadataOffset) {
        self.next = next;
        self.probing = true;
        self.probe_checksum = None;
        self.in_flight.clear();
    }
}
