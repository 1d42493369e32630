//! Actions that a replica returns to the runtime, which performs them in order after releasing the lock.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, Ticket};
use minikafka_storage::{EpochCheckpoint, Reach, Removal, SyncUpto};

use crate::event::ReplicaEvent;
use crate::outcome::ProduceDone;

/// Identifies a *stream*, which carries one fetch session of a follower to this broker. The runtime assigns
/// ids and never reuses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// An action for the runtime to perform.
#[derive(Debug)]
pub enum Effect {
    /// Complete a pending write.
    Produced {
        /// The waiting request.
        ticket: Ticket,
        /// The outcome of the write.
        done: ProduceDone,
    },
    /// Retry a parked consumer fetch. The replica has already unparked it.
    WakeFetch {
        /// The waiting request.
        ticket: Ticket,
    },
    /// Mark this partition ready in the stream's [`LeaderSession`](crate::LeaderSession).
    WakeStream { stream: StreamId },
    /// Send AlterPartition and pass the response to
    /// [`Replica::handle_isr_response`](crate::Replica::handle_isr_response).
    ProposeIsr(IsrProposal),
    /// Drop this partition's ISR proposal, if it has not been sent yet.
    WithdrawIsr,
    /// Write `leader-epoch-checkpoint` (without the lock), then call
    /// [`Replica::epochs_written`](crate::Replica::epochs_written) with the leader epoch.
    WriteEpochs {
        /// The leader epoch in which the write was requested.
        leader_epoch: LeaderEpoch,
        /// What to write.
        checkpoint: EpochCheckpoint,
    },
    /// Write `leader-epoch-checkpoint` in the background; nothing waits for it.
    SaveEpochs(EpochCheckpoint),
    /// Remove files that a truncation left behind.
    RemoveFiles(Removal),
    /// Sync the log, after a segment roll or because of `flush.messages`. With group commit, then call
    /// [`Replica::log_synced`](crate::Replica::log_synced).
    SyncDue(SyncUpto),
    /// The fetch state changed other than through a fetch response. Add the result of
    /// [`Replica::restart_fetch`](crate::Replica::restart_fetch) to the fetcher's session, or remove the
    /// partition from the session if the result is `None`.
    FetchStateChanged,
    /// Record and log this event.
    Emit(ReplicaEvent),
    /// A log operation failed. Depending on `reach` it can be retried, the replica needs repair, or every
    /// replica in the directory must go offline.
    LogFailed {
        /// The storage error message.
        error: String,
        /// The scope of the failure.
        reach: Reach,
    },
}

/// An ISR change to send to the controller (AlterPartition).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The proposer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on. The controller rejects the change if it is stale.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR, with the broker epoch at which each member was in sync. `None` skips the check.
    pub isr: BTreeMap<BrokerId, Option<BrokerEpoch>>,
    /// Whether the partition goes on without records that may have been committed, which the controller records.
    pub releases: bool,
}

impl IsrProposal {
    /// The proposal with which a damaged or offline replica leaves the ISR and the ELR: an empty ISR.
    pub fn resignation(leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch) -> IsrProposal {
        IsrProposal { leader_epoch, partition_epoch, isr: BTreeMap::new(), releases: false }
    }

    /// The proposal with which a displaced leader, alone in its ISR, makes the log that it has now the newest.
    pub fn release(
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    ) -> IsrProposal {
        IsrProposal { leader_epoch, partition_epoch, isr: BTreeMap::from([(leader, None)]), releases: true }
    }
}

/// The controller's response to an ISR proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IsrResponse {
    /// Accepted and committed (or nothing had to change).
    Accepted {
        /// The committed ISR.
        isr: BTreeSet<BrokerId>,
        /// The partition's leader epoch.
        leader_epoch: LeaderEpoch,
        /// The partition epoch of that ISR.
        partition_epoch: PartitionEpoch,
        /// Whether that ISR is below `min.insync.replicas` as the controller knows it.
        is_below_min_isr: bool,
    },
    /// INELIGIBLE_REPLICA or OPERATION_NOT_ATTEMPTED: nothing changed, so revert to the committed ISR.
    NotApplied,
    /// The outcome is unknown until newer metadata arrives, so the change stays pending and is not resent
    /// (UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION,
    /// INVALID_REQUEST, NEW_LEADER_ELECTED).
    AwaitMetadata,
    /// Any other error, including a timeout or a lost connection: retry the same change.
    TryAgain,
}

impl IsrResponse {
    /// Classifies an AlterPartition error code.
    pub const fn of_code(code: ErrorCode) -> IsrResponse {
        match code {
            ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica => IsrResponse::NotApplied,
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected => IsrResponse::AwaitMetadata,
            _ => IsrResponse::TryAgain,
        }
    }
}
