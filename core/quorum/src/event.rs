//! The typed events of a controller: what `/v1/events` shows and the log prints.

use std::fmt;

use minikafka_control::ControlEvent;
use minikafka_model::ControllerId;
use minikafka_raft::RaftEvent;
use serde::Serialize;

/// Any event of a controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum ControllerEvent {
    /// The active controller decided something.
    Control(ControlEvent),
    /// Something happened in the quorum, or to this controller.
    Quorum(QuorumEvent),
}

/// An event of the quorum, or of this controller's storage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct QuorumEvent {
    /// Its kind: `quorum_election`, `quorum_truncation`, `quorum_snapshot`, `quorum_vote`, `quorum_voters`,
    /// `quorum_leader`, `quorum_storage`, `shutdown`, `refusal`.
    pub kind: &'static str,
    /// A machine-readable reason code.
    pub reason: &'static str,
    /// The controller that reports it.
    pub controller: ControllerId,
    /// The text for the log.
    #[serde(skip)]
    pub sentence: String,
}

impl QuorumEvent {
    /// The reason when synced state was lost.
    pub(crate) const DAMAGED: &str = "damaged";
    /// The reason when the damage was confined to entries that a snapshot contains.
    pub(crate) const COVERED: &str = "covered-by-snapshot";
    /// The reason when the controller has not run for a while.
    pub const PAUSED: &str = "paused";

    pub(crate) fn storage(controller: ControllerId, reason: &'static str, sentence: String) -> QuorumEvent {
        QuorumEvent { kind: "quorum_storage", reason, controller, sentence }
    }

    pub(crate) fn takeover(controller: ControllerId, active: ControllerId, brokers: &[i32]) -> QuorumEvent {
        let sentence =
            format!("Taking over from controller {active}: the brokers {brokers:?} cannot reach it");
        QuorumEvent { kind: "quorum_election", reason: "unreachable-for-brokers", controller, sentence }
    }

    /// Whether it reports damaged files. A torn tail after a crash is not damage.
    pub(crate) fn is_damage(&self) -> bool {
        [QuorumEvent::DAMAGED, QuorumEvent::COVERED].contains(&self.reason)
    }

    /// Converts an event of Raft.
    pub fn of(controller: ControllerId, event: &RaftEvent) -> QuorumEvent {
        let kind = match event {
            RaftEvent::PreVoteStarted { .. }
            | RaftEvent::ElectionStarted { .. }
            | RaftEvent::Elected { .. }
            | RaftEvent::SteppedDown { .. }
            | RaftEvent::TransferStarted { .. }
            | RaftEvent::TransferGivenUp { .. } => "quorum_election",
            RaftEvent::Following { .. } | RaftEvent::LeaderLost { .. } => "quorum_leader",
            RaftEvent::VoteRefused { .. } => "quorum_vote",
            RaftEvent::Truncated { .. } => "quorum_truncation",
            RaftEvent::VotersCommitted { .. } | RaftEvent::AdmittingVoter { .. } => "quorum_voters",
            RaftEvent::SendingSnapshot { .. } | RaftEvent::InstalledSnapshot { .. } => "quorum_snapshot",
        };
        QuorumEvent { kind, reason: event.reason(), controller, sentence: event.to_string() }
    }
}

impl fmt::Display for ControllerEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ControllerEvent::Control(event) => event.fmt(f),
            ControllerEvent::Quorum(event) => {
                write!(f, "[RaftManager id={}] {}", event.controller, event.sentence)
            }
        }
    }
}
