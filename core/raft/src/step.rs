//! The inputs and effects of a Raft node.

use bytes::Bytes;
use minikafka_model::{ControllerId, MetadataOffset, Term, Ticket};

use crate::{Entry, HardState, Message, RaftEvent, RoleName, SnapshotInfo, VoterChange};

/// An input to a Raft node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// Time passed (the time is an argument of `step`).
    Tick,
    /// A message arrived from a voter.
    Message {
        /// The sender.
        from: ControllerId,
        message: Message,
    },
    /// Proposes one entry per payload, in order. The same step returns `Proposed` or `Refused`.
    Propose {
        /// Identifies the proposal in the `Proposed` or `Refused` effect.
        ticket: Ticket,
        /// The commands, each of which becomes one entry.
        payloads: Vec<Bytes>,
    },
    /// Appends a new voter set, unless [`Raft::check_voter_change`](crate::Raft::check_voter_change) fails.
    ChangeVoters(VoterChange),
    /// Everything before `end` is durable in the log.
    Persisted {
        /// The log's end when the sync began.
        end: MetadataOffset,
        /// The term of the last entry before `end`. It shows whether the synced entries have been truncated
        /// and replaced since.
        last_term: Term,
    },
    /// The given voter closed or reset its connection. A timeout does not count.
    PeerClosed(ControllerId),
    /// A connection to the given voter was established.
    PeerOpened(ControllerId),
    /// Transfer leadership to the given voter or, by default, the most up-to-date one.
    TransferLeadership {
        /// The target of the transfer.
        to: Option<ControllerId>,
    },
    /// Campaign at once although the leader is alive, as if it had transferred its leadership.
    TakeOver,
    /// The runtime has deleted the entries before `start`, because a durable snapshot covers them.
    Trimmed {
        /// The new first offset.
        start: MetadataOffset,
    },
    /// The snapshot of an `InstallSnapshot` effect is durable. The log is now empty, and starts at the
    /// snapshot's end.
    SnapshotInstalled(SnapshotInfo),
    /// The snapshot of an `InstallSnapshot` effect failed validation and was discarded.
    SnapshotRejected(SnapshotInfo),
}

/// An action for the runtime. Effects must be performed in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Persist this state (write, sync, rename) before performing any later effect.
    SaveVote(HardState),
    /// Remove all entries from `to` on.
    Truncate {
        /// The new end.
        to: MetadataOffset,
    },
    /// Write these entries at the end of the log. They need not be durable yet.
    Append(Vec<Entry>),
    /// Make the log durable soon, and then report `Persisted`. One sync can serve many of these effects.
    Sync,
    /// Send a message to a voter. Delivery is not guaranteed.
    Send {
        /// The recipient.
        to: ControllerId,
        message: Message,
    },
    /// Everything before `end` is committed and may be applied.
    Committed {
        /// The offset after the last committed entry.
        end: MetadataOffset,
    },
    /// Role, term or known leader changed.
    RoleChanged {
        /// The role now.
        role: RoleName,
        /// The term now.
        term: Term,
        /// The leader, if known.
        leader: Option<ControllerId>,
    },
    /// A proposal was appended as the entries `first..end` of `term`. They are committed once `Committed`
    /// reaches `end` while this node still leads `term`. If it steps down first, the outcome is unknown.
    Proposed {
        /// Identifies the proposal.
        ticket: Ticket,
        /// The offset of the proposal's first entry.
        first: MetadataOffset,
        /// The offset after its last entry.
        end: MetadataOffset,
        /// The leader's term.
        term: Term,
    },
    /// A proposal was not appended: it certainly has no effect.
    Refused {
        /// Identifies the proposal.
        ticket: Ticket,
        /// The reason.
        why: RefusedProposal,
    },
    /// Write a chunk of a snapshot that is being received. A chunk at `position` 0 starts the snapshot again.
    WriteSnapshot {
        /// Identifies the snapshot.
        info: SnapshotInfo,
        /// The byte position within the snapshot.
        position: u64,
        chunk: Bytes,
    },
    /// All bytes of the snapshot were written: check it, make it durable, replace the log and the state by
    /// it, and report `SnapshotInstalled` or `SnapshotRejected`.
    InstallSnapshot(SnapshotInfo),
    /// Record this event.
    Event(RaftEvent),
    /// An invariant was violated, or the log cannot be read. The node has halted and ignores further input.
    /// After a violated invariant, the process should exit.
    Halt(Broken),
}

/// Why a proposal was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusedProposal {
    /// This node is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<ControllerId>,
    },
    /// Leadership is being transferred.
    Transferring {
        /// The target of the transfer.
        to: ControllerId,
    },
    /// The uncommitted entries would exceed [`Limits::uncommitted_bytes`](crate::Limits::uncommitted_bytes).
    Busy,
}

/// Why a node has halted: a violated invariant, or an unreadable log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Broken {
    /// A leader's request contradicts an entry that this node knows to be committed.
    #[error("leader {leader} of term {term} contradicts the committed entry {offset}")]
    CommittedConflict {
        /// The leader that sent the conflicting entry.
        leader: ControllerId,
        term: Term,
        /// The offset of the committed entry.
        offset: MetadataOffset,
    },
    /// A leader's snapshot belongs to another history than the committed entries.
    #[error(
        "the snapshot of leader {leader} up to offset {end} contradicts what this controller has committed"
    )]
    Diverged { leader: ControllerId, end: MetadataOffset },
    /// Two leaders in one term.
    #[error("controller {other} acts as leader of term {term}, which this node leads")]
    TwoLeaders { other: ControllerId, term: Term },
    /// A peer that granted its vote has committed entries beyond the end of this candidate's log.
    #[error("controller {peer} holds {end} committed entries, more than the log of the leader")]
    LostCommitted {
        /// The peer that reported the entries.
        peer: ControllerId,
        /// The peer's committed end offset.
        end: MetadataOffset,
    },
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] crate::LogReadError),
}
