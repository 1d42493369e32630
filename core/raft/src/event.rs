//! Raft events, which the runtime logs and keeps in the node's event buffer.

use std::fmt;

use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Term};

use crate::VoteRefusal;

/// A change in the state of the quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaftEvent {
    /// This node started a pre-vote.
    PreVoteStarted {
        /// The term that this node would lead.
        term: Term,
    },
    /// This node started an election.
    ElectionStarted {
        term: Term,
        /// Whether the old leader requested it.
        transfer: bool,
    },
    /// This node was elected leader.
    Elected {
        term: Term,
        /// The voters that voted for it.
        votes: Vec<ControllerId>,
    },
    /// This node stepped down as leader.
    SteppedDown {
        /// The term it led.
        term: Term,
        /// The reason.
        why: StepDown,
    },
    /// This node follows a leader.
    Following { leader: ControllerId, term: Term },
    /// The leader went silent, or its process closed the connection.
    LeaderLost {
        leader: ControllerId,
        term: Term,
        /// True if the leader closed the connection, and false if the election timer expired.
        closed: bool,
    },
    /// This node refused a vote.
    VoteRefused {
        /// The rejected candidate.
        candidate: ControllerId,
        /// The requested term.
        term: Term,
        /// Whether it was a pre-vote.
        pre_vote: bool,
        /// The reason.
        why: VoteRefusal,
    },
    /// This node removed uncommitted entries that conflict with the leader's log.
    Truncated {
        /// The log end offset before the truncation.
        from: MetadataOffset,
        /// The log end offset after the truncation.
        to: MetadataOffset,
        leader: ControllerId,
    },
    /// A voter set was committed.
    VotersCommitted { offset: MetadataOffset, voters: crate::VoterSet },
    /// A voter has returned with a new directory, and the leader has appended a voter set that admits it.
    AdmittingVoter {
        voter: ControllerId,
        /// Its former directory.
        old: DirectoryId,
        new: DirectoryId,
    },
    /// Leadership is being transferred.
    TransferStarted {
        /// The target of the transfer.
        to: ControllerId,
    },
    /// The transfer did not happen in time.
    TransferGivenUp {
        /// The target of the transfer.
        to: ControllerId,
    },
    /// A snapshot is being sent to a voter whose log ends before the leader's log starts.
    SendingSnapshot {
        /// The voter that receives the snapshot.
        to: ControllerId,
        /// The offset after the snapshot's last entry.
        end: MetadataOffset,
        /// The size of the snapshot in bytes.
        size: u64,
    },
    /// The state was replaced by a snapshot of the leader.
    InstalledSnapshot {
        /// The offset after the snapshot's last entry.
        end: MetadataOffset,
        /// The term of that entry.
        last_term: Term,
    },
}

/// Why a leader stepped down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepDown {
    /// A peer has a newer term.
    NewerTerm {
        /// The peer that reported the term.
        peer: ControllerId,
        term: Term,
    },
    /// No contact with a majority for the check-quorum time.
    NoMajority {
        /// Voters in contact, this node included.
        reachable: usize,
        /// Voters needed.
        needed: usize,
    },
    /// The leader has been removed from the voters.
    Removed,
}

impl RaftEvent {
    /// A machine-readable reason code.
    pub fn reason(&self) -> &'static str {
        match self {
            RaftEvent::PreVoteStarted { .. } => "pre-vote-started",
            RaftEvent::ElectionStarted { .. } => "election-started",
            RaftEvent::Elected { .. } => "elected",
            RaftEvent::SteppedDown { why: StepDown::NewerTerm { .. }, .. } => "newer-term",
            RaftEvent::SteppedDown { why: StepDown::NoMajority { .. }, .. } => "no-majority",
            RaftEvent::SteppedDown { why: StepDown::Removed, .. } => "removed",
            RaftEvent::Following { .. } => "following",
            RaftEvent::LeaderLost { closed: true, .. } => "leader-closed",
            RaftEvent::LeaderLost { closed: false, .. } => "leader-silent",
            RaftEvent::VoteRefused { .. } => "vote-refused",
            RaftEvent::Truncated { .. } => "truncated",
            RaftEvent::VotersCommitted { .. } => "voters-committed",
            RaftEvent::AdmittingVoter { .. } => "admitting-voter",
            RaftEvent::TransferStarted { .. } => "transfer-started",
            RaftEvent::TransferGivenUp { .. } => "transfer-given-up",
            RaftEvent::SendingSnapshot { .. } => "sending-snapshot",
            RaftEvent::InstalledSnapshot { .. } => "installed-snapshot",
        }
    }
}

fn comma_separated(list: &[ControllerId]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for RaftEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RaftEvent::PreVoteStarted { term } => {
                write!(f, "started a pre-vote for term {term}")
            }
            RaftEvent::ElectionStarted { term, transfer: false } => {
                write!(f, "started an election in term {term}")
            }
            RaftEvent::ElectionStarted { term, transfer: true } => {
                write!(f, "started an election in term {term} for a leadership transfer")
            }
            RaftEvent::Elected { term, votes } => {
                write!(f, "was elected leader of term {term} by the voters {}", comma_separated(votes))
            }
            RaftEvent::SteppedDown { term, why: StepDown::NewerTerm { peer, term: newer } } => {
                write!(f, "stepped down as leader of term {term}: controller {peer} is at term {newer}")
            }
            RaftEvent::SteppedDown { term, why: StepDown::NoMajority { reachable, needed } } => write!(
                f,
                "stepped down as leader of term {term}: in contact with {reachable} voters (itself \
                 included), {needed} are needed"
            ),
            RaftEvent::SteppedDown { term, why: StepDown::Removed } => {
                write!(f, "stepped down as leader of term {term}: it is no longer a voter")
            }
            RaftEvent::Following { leader, term } => {
                write!(f, "follows controller {leader}, leader of term {term}")
            }
            RaftEvent::LeaderLost { leader, term, closed: true } => {
                write!(f, "leader {leader} of term {term} closed its connection")
            }
            RaftEvent::LeaderLost { leader, term, closed: false } => {
                write!(f, "leader {leader} of term {term} stopped responding")
            }
            RaftEvent::VoteRefused { candidate, term, pre_vote, why } => write!(
                f,
                "refused its {} to controller {candidate} for term {term}: {}",
                if *pre_vote { "pre-vote" } else { "vote" },
                why.word()
            ),
            RaftEvent::Truncated { from, to, leader } => write!(
                f,
                "truncated the uncommitted end of the metadata log from {from} to {to} to match leader \
                 {leader}"
            ),
            RaftEvent::VotersCommitted { offset, voters } => {
                write!(f, "the voter set at offset {offset} is committed: {voters}")
            }
            RaftEvent::AdmittingVoter { voter, old, new } => write!(
                f,
                "voter {voter} came back with the directory {new} instead of {old}: it neither votes nor \
                 counts until its new \
                 directory is committed"
            ),
            RaftEvent::TransferStarted { to } => write!(f, "is transferring leadership to controller {to}"),
            RaftEvent::TransferGivenUp { to } => {
                write!(f, "controller {to} did not take over in time; leadership transfer cancelled")
            }
            RaftEvent::SendingSnapshot { to, end, size } => {
                write!(f, "sends controller {to} the snapshot that ends at {end} ({size} bytes)")
            }
            RaftEvent::InstalledSnapshot { end, last_term } => {
                write!(f, "installed the leader's snapshot that ends at {end} (term {last_term})")
            }
        }
    }
}
