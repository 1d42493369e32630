//! The leader's replication state for one voter.

use std::collections::VecDeque;

use minikafka_model::{DirectoryId, MetadataOffset, Mono};

use crate::log::SnapshotInfo;

#[derive(Debug, Clone)]
pub(crate) struct Progress {
    /// The paper's `nextIndex`: the next entry to send.
    pub(crate) next: MetadataOffset,
    /// The paper's `matchIndex`: the end offset that the voter has acknowledged as durable.
    pub(crate) matched: MetadataOffset,
    /// Equal to ours up to here, durable or not.
    pub(crate) received: MetadataOffset,
    /// Sequence numbers of the non-empty append requests in flight.
    pub(crate) in_flight: VecDeque<u64>,
    /// The voter's log position is unknown, so only one append is in flight at a time.
    pub(crate) probing: bool,
    /// That of the entry before `next`, so that the heartbeats to a voter which is down read no file.
    probe_checksum: Option<u32>,
    pub(crate) directory: Option<DirectoryId>,
    /// The send time of the newest acknowledged request.
    pub(crate) contact: Option<Mono>,
    pub(crate) caught_up: Option<Mono>,
    pub(crate) last_sent: Mono,
    pub(crate) snapshot: Option<SnapshotSend>,
}

#[derive(Debug, Clone)]
pub(crate) struct SnapshotSend {
    pub(crate) info: SnapshotInfo,
    pub(crate) position: u64,
    pub(crate) sent: Mono,
}

impl Progress {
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

    /// A voter with a new directory has none of the entries that it acknowledged before.
    pub(crate) fn set_directory(&mut self, directory: DirectoryId, now: Mono) {
        if self.directory.is_some_and(|known| known != directory) {
            *self = Progress::new(MetadataOffset::ZERO, now);
        }
        self.directory = Some(directory);
    }

    pub(crate) fn record_response(&mut self, sequence: u64, sent_at: Mono) {
        self.contact = Some(self.contact.map_or(sent_at, |known| known.max(sent_at)));
        while self.in_flight.front().is_some_and(|first| *first <= sequence) {
            self.in_flight.pop_front();
        }
    }

    /// The `start_checksum` of the next request.
    pub(crate) fn start_checksum(&mut self, read: impl FnOnce() -> Option<u32>) -> Option<u32> {
        self.probe_checksum = if self.probing { self.probe_checksum.or_else(read) } else { None };
        self.probe_checksum
    }

    /// Starts again from `next`, one message at a time until the position is found.
    pub(crate) fn probe(&mut self, next: MetadataOffset) {
        self.next = next;
        self.probing = true;
        self.probe_checksum = None;
        self.in_flight.clear();
    }
}
