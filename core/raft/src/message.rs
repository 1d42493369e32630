//! Messages between voters. Each travels with the sender's id; the transport may lose, delay, repeat and
//! reorder them.

use bytes::Bytes;
use minikafka_model::{DirectoryId, MetadataOffset, Mono, Term};
use strum::VariantArray;

use crate::{Entry, SnapshotInfo};

/// The end of a log. Voters compare two ends by their last term first, and then by their offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// Term of the last entry; `Term(0)` while the log is empty.
    pub last_term: Term,
    /// Offset after the last entry.
    pub end: MetadataOffset,
}

impl LogEnd {
    /// Whether nothing was ever written.
    pub fn is_empty(self) -> bool {
        self.end == MetadataOffset::ZERO
    }
}

/// A message between voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// A vote or pre-vote request.
    VoteRequest(VoteRequest),
    /// The response to a vote or pre-vote request.
    VoteResponse(VoteResponse),
    /// Entries from the leader. A request without entries is a heartbeat.
    AppendRequest(AppendRequest),
    /// The follower's response to an append.
    AppendResponse(AppendResponse),
    /// A chunk of a snapshot.
    SnapshotRequest(SnapshotRequest),
    /// The follower's progress in a snapshot transfer.
    SnapshotResponse(SnapshotResponse),
    /// The leader makes the receiver campaign at once (leadership transfer).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
}

impl Message {
    /// The term that the message carries.
    pub fn term(&self) -> Term {
        match self {
            Message::VoteRequest(request) => request.term,
            Message::VoteResponse(response) => response.term,
            Message::AppendRequest(request) => request.term,
            Message::AppendResponse(response) => response.term,
            Message::SnapshotRequest(request) => request.term,
            Message::SnapshotResponse(response) => response.term,
            Message::TimeoutNow { term } => *term,
        }
    }
}

/// A candidate's request for a vote or pre-vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteRequest {
    /// The term the candidate would lead.
    pub term: Term,
    /// Whether this is a pre-vote, which changes no state at the receiver (KIP-996).
    pub pre_vote: bool,
    /// The end of the candidate's log.
    pub log: LogEnd,
    /// The candidate's directory.
    pub directory: DirectoryId,
    /// The directory that the candidate's log trusts the *receiver* to have; `None` while the candidate's log
    /// is empty.
    pub expected: Option<DirectoryId>,
    /// Set for a leadership transfer, so a voter may grant the vote while in contact with the old leader.
    pub transfer: bool,
}

/// The response to a [`VoteRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteResponse {
    /// The requested term if the vote was granted, otherwise the voter's own term.
    pub term: Term,
    /// Whether the request was a pre-vote.
    pub pre_vote: bool,
    /// Why the vote was refused; `None` if it was granted.
    pub refusal: Option<VoteRefusal>,
    /// The voter's directory id.
    pub directory: DirectoryId,
    /// Whether the voter's log is empty.
    pub log_is_empty: bool,
    /// The end of the entries that the voter knows to be committed.
    pub committed: MetadataOffset,
}

/// Why a vote was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, VariantArray)]
pub enum VoteRefusal {
    /// The request has a stale term.
    OldTerm,
    /// The voter is in contact with a leader.
    HasLeader,
    /// The candidate's log is less up to date than the voter's: its last term is older, or it is shorter.
    LogBehind,
    /// The voter has voted for another candidate in this term.
    AlreadyVoted,
    /// The voter or the candidate is not a member with its current directory, as after a wipe. A wiped node
    /// takes part again once a voter set with its new directory is committed.
    NotAdmitted,
}

impl VoteRefusal {
    /// Every reason with its code on the wire.
    pub const ALL: [(Self, &'static str); Self::VARIANTS.len()] = {
        let mut all = [(Self::VARIANTS[0], ""); Self::VARIANTS.len()];
        let mut index = 0;
        while index < all.len() {
            all[index] = (Self::VARIANTS[index], Self::VARIANTS[index].word());
            index += 1;
        }
        all
    };

    /// The reason code used on the wire and in messages.
    pub const fn word(self) -> &'static str {
        match self {
            VoteRefusal::OldTerm => "old-term",
            VoteRefusal::HasLeader => "has-leader",
            VoteRefusal::LogBehind => "log-behind",
            VoteRefusal::AlreadyVoted => "already-voted",
            VoteRefusal::NotAdmitted => "not-admitted",
        }
    }

    /// Parses a reason code.
    pub fn from_word(word: &str) -> Option<VoteRefusal> {
        VoteRefusal::ALL.iter().find(|(_, code)| *code == word).map(|(refusal, _)| *refusal)
    }
}

/// A request to append the leader's entries from `start` on. Without entries, it is a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendRequest {
    /// The leader's term.
    pub term: Term,
    /// Where the entries begin.
    pub start: MetadataOffset,
    /// Term of the entry just before `start`; `Term(0)` if there is none.
    pub start_term: Term,
    /// The CRC-32 of the entry just before `start`. It is sent only while the leader looks for the follower's
    /// position, and never by releases before 0.4.0.
    pub start_checksum: Option<u32>,
    pub entries: Vec<Entry>,
    /// What the leader knows to be committed (exclusive end).
    pub committed: MetadataOffset,
    /// Increases with every message from this leader. The response echoes it.
    pub sequence: u64,
    /// The send time on the leader's clock. The response echoes it.
    pub sent_at: Mono,
}

/// The follower's response to an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendResponse {
    /// The follower's term. The leader steps down if it is higher than its own.
    pub term: Term,
    /// The offset up to which the follower's log equals the leader's and is synced to disk.
    pub durable: MetadataOffset,
    /// The offset up to which the follower's log equals the leader's, synced or not.
    pub received: MetadataOffset,
    /// Present if the request did not fit the follower's log.
    pub conflict: Option<Conflict>,
    /// The follower's directory.
    pub directory: DirectoryId,
    /// The sequence number of the request.
    pub sequence: u64,
    /// The send time of the request, on the leader's clock.
    pub sent_at: Mono,
}

/// Where the follower's log differs from what the leader assumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conflict {
    /// Term of the follower's entry before the request's start; `None` if its log ends earlier.
    pub term: Option<Term>,
    /// First offset of that term in the follower's log; without a term, the end of its log.
    pub offset: MetadataOffset,
}

/// A chunk of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The leader's term.
    pub term: Term,
    /// Identifies the snapshot.
    pub info: SnapshotInfo,
    /// The byte position of this chunk within the snapshot.
    pub position: u64,
    pub chunk: Bytes,
    /// As in [`AppendRequest`].
    pub sequence: u64,
    /// As in [`AppendRequest`].
    pub sent_at: Mono,
}

/// The follower's progress in a snapshot transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotResponse {
    /// The follower's term.
    pub term: Term,
    /// The end offset of the snapshot, which identifies it.
    pub end: MetadataOffset,
    /// The position of the next byte that the follower needs.
    pub next_position: u64,
    /// Whether the follower has installed the snapshot durably, or already had its entries.
    pub done: bool,
    /// The follower's directory.
    pub directory: DirectoryId,
    /// The sequence number of the request.
    pub sequence: u64,
    /// The send time of the request, on the leader's clock.
    pub sent_at: Mono,
}
